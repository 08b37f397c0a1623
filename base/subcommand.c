#define _GNU_SOURCE
#include "base/subcommand.h"

#include <ctype.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/input.h"
#include "base/suggest.h"
#include "base/text.h"

/* The syntax is GNU's: flags and words in any order, -- before words that look like flags, the start of a flag's name
 * for all of it. The C library's parser is not used because it prints complaints itself, which say nothing of what to
 * do and cannot be had as JSON. */

enum { SHOWN_MAX = 80 };

/* What every command has. */
static const struct option_spec shared_rows[] = {
    {"json", .fallback = "", "print the result, or the error, as JSON"},
    {"help", .letter = 'h', .fallback = "", "show this help"},
    {"usage", .fallback = "", "list the flags only"}};
enum { SHARED_JSON, SHARED_HELP, SHARED_USAGE, SHARED_COUNT };

/* What other programs call a flag, and ours: the first that the command has. */
static const char *const synonyms[][3] = {{"p|port|host|address|addr|bind", "node", "listen"},
    {"n|u|url|server|nodes|endpoint|endpoints", "node"}, {"d|dir|data-dir|datadir|path", "data"},
    {"a|pass|auth|requirepass", "password-file"}, {"o|output|to", "out", "data"},
    {"f|i|file|input|from", "in", "out"}, {"c|f|file|conf|config-file", "config"}, {"c", "clients"},
    {"db|database", "bucket"}, {"ex|expire", "ttl"}, {"cacert", "ca"}, {"maxmemory", "memory"},
    {"secret|cluster-secret", "cluster-secret-file"}, {"j|o|format|output", "json"}};

/* Abbreviations that a release accepted and that a later flag made ambiguous. They keep their meaning; the first row
 * that fits counts. tests/blackbox/upgrades/interface.py names the rows that a new flag makes necessary. */
static const struct {
    const char *commands; /* NULL: each command that has the flag */
    const char *typed, *flag;
} old_abbreviations[] = {
    {NULL, "n", "name"},
    {NULL, "sc|scr", "scrub"},
    {NULL, "req|requ|requi|requir|require", "requirepass"},
    {"serve|config", "rep|repl", "replicas"},
    {"serve|config", "ac|acc|acce|accep|accept|accept-", "accept-loss"},
    {"serve|config", "da|dat", "data"},
    {"serve|config", "sen|sent|senti|sentin|sentine|sentinel|sentinel-", "sentinel-names"},
    {"serve|config", "red|redi|redis|redis-", "redis-cluster"},
    {"serve|config", "f|fo", "forget-after"},
    {"backup", "s", "salvage"},
    {"export|import", "s", "skip-unsupported"},
    {"bench", "m", "memory"},
    {NULL, "m", "mode"},
    {"bench", "b|bu", "busy"},
    {"bench", "k|ke|key", "keys"},
    {NULL, "k|ke", "key"},
    {"sim", "c", "coverage"},
    {"sim", "r", "runs"},
    {"sim", "t", "ticks"},
    {NULL, "t", "tree"},
    {NULL, "t", "ttl"},
    {"backup|bench|bucket|compact|config|directory|leader|member|move|own|restore|route|serve|"
     "status",
        "u|us", "usage"},
};

struct parser {
    struct command_line line;
    char **next; /* the arguments that are left; ends with NULL */
    bool json;
};

void subcommand_refuse(const struct command_line *line, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    output_vcomplain(line->command->name, NULL, format, arguments);
    va_end(arguments);
    exit(SUBCOMMAND_WRONG_USAGE);
}

bool subcommand_given(const struct command_line *line, const char *name)
{
    int index = option_find(line->command->options, name);
    ASSERT(index >= 0);
    return line->given[index];
}

static int own_rows(const struct subcommand *command)
{
    int count = 0;
    while (command->options != NULL && command->options[count].help != NULL)
        count++;
    ASSERT(count <= SUBCOMMAND_ROWS_MAX);
    return count;
}

const struct option_spec *subcommand_row(const struct subcommand *command, int index)
{
    int own = own_rows(command);
    if (index < own) return &command->options[index];
    index -= own;
    if (own > 0 && option_find(command->options, "json") >= 0) index++;
    return index < SHARED_COUNT ? &shared_rows[index] : NULL;
}

bool subcommand_wants_json(char *const *arguments)
{
    for (; *arguments != NULL && strcmp(*arguments, "--") != 0; arguments++) {
        if (strcmp(*arguments, "--json") == 0 || strcmp(*arguments, "--json=-") == 0) return true;
    }
    return false;
}

/* ---- flags ---- */

static const struct option_spec *row_named(const struct subcommand *command, const char *name)
{
    const struct option_spec *spec;
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        if (spec->name != NULL && strcmp(spec->name, name) == 0) break;
    }
    return spec;
}

static const struct option_spec *row_lettered(const struct subcommand *command, char letter)
{
    const struct option_spec *spec;
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        if (spec->letter == letter) break;
    }
    return spec;
}

/* The first flag of the command that is a synonym of this name; NULL: none. */
static const struct option_spec *synonym_of(const struct subcommand *command, const char *name)
{
    for (size_t i = 0; i < sizeof synonyms / sizeof *synonyms; i++) {
        if (option_word(synonyms[i][0], name) < 0) continue;
        for (size_t j = 1; j < 3 && synonyms[i][j] != NULL; j++) {
            const struct option_spec *spec = row_named(command, synonyms[i][j]);
            if (spec != NULL) return spec;
        }
    }
    return NULL;
}

/* The flag that this name abbreviated in an earlier release; NULL: none. */
static const struct option_spec *old_meaning(const struct subcommand *command, const char *name)
{
    for (size_t i = 0; i < sizeof old_abbreviations / sizeof *old_abbreviations; i++) {
        const char *commands = old_abbreviations[i].commands;
        if (commands != NULL && option_word(commands, command->name) < 0) continue;
        if (option_word(old_abbreviations[i].typed, name) < 0) continue;
        const struct option_spec *spec = row_named(command, old_abbreviations[i].flag);
        if (spec != NULL) return spec;
    }
    return NULL;
}

static const char *flag_meant(const struct subcommand *command, const char *name)
{
    const struct option_spec *spec = synonym_of(command, name);
    if (spec != NULL) return spec->name;
    if (strlen(name) < 2) return NULL; /* one letter is like too many */
    struct suggest suggest;
    suggest_begin(&suggest, name);
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        if (spec->name != NULL) suggest_offer(&suggest, spec->name);
    }
    return suggest_best(&suggest);
}

static const char *advice_on_habit(const struct subcommand *command, const char *typed)
{
    char name[SHOWN_MAX];
    snprintf(name, sizeof name, "%s", typed);
    for (char *at = name; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    for (size_t i = 0; command->habits != NULL && command->habits[i][0] != NULL; i++) {
        if (option_word(command->habits[i][0], name) >= 0) return command->habits[i][1];
    }
    return NULL;
}

[[noreturn]] static void refuse_flag(
    const struct command_line *line, const char *dashes, const char *typed)
{
    /* a value may be in the same argument: "--requirepass SECRET" */
    char first[SHOWN_MAX];
    snprintf(first, sizeof first, "%.*s", (int)strcspn(typed, " \t:\n"), typed);
    const char *name = first;
    if (strcmp(name, typed) != 0 && row_named(line->command, name) != NULL) {
        subcommand_refuse(
            line, "--%s and its value must be two arguments, or be joined by =", name);
    }
    const char *advice = advice_on_habit(line->command, name);
    if (advice != NULL) subcommand_refuse(line, "there is no flag %s%s; %s", dashes, name, advice);
    const char *meant = flag_meant(line->command, name);
    /* -aSECRET of redis-cli, -pSECRET of mysql */
    if (meant == NULL && dashes[1] == '\0' && (name[0] == 'a' || name[0] == 'p')) {
        name = name[0] == 'a' ? "a" : "p";
        meant = flag_meant(line->command, name);
    }
    if (meant != NULL)
        subcommand_refuse(line, "there is no flag %s%s; did you mean --%s?", dashes, name, meant);
    bool free_words = line->command->usage != NULL && line->command->actions == NULL;
    subcommand_refuse(line, "there is no flag %s%s; `duramen %s --help` lists them%s", dashes, name,
        line->command->name, free_words ? ", and what is not a flag may follow --" : "");
}

/* The flag with that name, or the only one that begins so. --json does not take an abbreviation from another flag. */
static const struct option_spec *find_flag(const struct command_line *line, const char *name)
{
    const struct option_spec *found = row_named(line->command, name), *spec;
    if (found == NULL) found = old_meaning(line->command, name);
    if (found != NULL) return found;
    for (int i = 0; name[0] != '\0' && (spec = subcommand_row(line->command, i)) != NULL; i++) {
        if (spec->name == NULL || strncmp(spec->name, name, strlen(name)) != 0) continue;
        if (found != NULL && spec != &shared_rows[SHARED_JSON]) {
            subcommand_refuse(line, "--%s could be --%s or --%s; write the flag in full", name,
                found->name, spec->name);
        }
        if (found == NULL) found = spec;
    }
    if (found == NULL) refuse_flag(line, "--", name);
    return found;
}

static void take_value(
    const struct command_line *line, const struct option_spec *spec, bool flag, const char *text)
{
    struct option_value value;
    const char *advice = value.advice;
    if (spec->take != NULL) {
        advice = spec->take(line->values, text);
    } else if (option_parse(spec, text, &value)) {
        option_store(spec, &value, text, line->values);
        advice = NULL;
    }
    if (advice != NULL) {
        subcommand_refuse(line, "%s%s: '%.120s' is not valid; %s", flag ? "--" : "",
            flag ? spec->name : spec->variable, input_quote(text).text, advice);
    }
}

static bool needs_value(const struct option_spec *spec)
{
    return spec->argument != NULL && spec->kind != OPTION_SWITCH;
}

static bool is_flag(const char *text)
{
    return text[0] == '-' && text[1] != '\0' && text[1] != '.' && !isdigit((unsigned char)text[1]);
}

int subcommand_flag_size(const struct subcommand *command, const char *flag)
{
    if (!is_flag(flag)) return 0;
    char name[SHOWN_MAX];
    size_t size = flag[1] == '-' ? strcspn(flag + 2, "=") : 0;
    snprintf(name, sizeof name, "%.*s", (int)size, flag + 2);
    const struct option_spec *spec =
        flag[1] == '-' ? row_named(command, name) : row_lettered(command, flag[1]);
    if (spec == NULL) return 0;
    return needs_value(spec) && flag[2 + size] == '\0' ? 2 : 1;
}

/* Takes the next argument, unless that is plainly the next flag. A file for JSON is standard output by default. */
static char *next_value(struct parser *parser, const struct option_spec *spec)
{
    static char standard_output[] = "-";
    char *text = *parser->next, name[SHOWN_MAX];
    if (strcmp(spec->name, "json") == 0 && (text == NULL || is_flag(text))) return standard_output;
    bool flag = text != NULL && strncmp(text, "--", 2) == 0;
    if (flag) snprintf(name, sizeof name, "%.*s", (int)strcspn(text + 2, "="), text + 2);
    if (text == NULL || (flag && row_named(parser->line.command, name) != NULL)) {
        subcommand_refuse(&parser->line, "--%s needs a value; write --%s %s", spec->name,
            spec->name, spec->argument);
    }
    return *parser->next++;
}

/* `text`: what stands in the same argument as the flag, or NULL. */
static void take_flag(struct parser *parser, const struct option_spec *spec, char *text)
{
    struct command_line *line = &parser->line;
    const struct subcommand *command = line->command;
    if (text != NULL && spec->argument == NULL)
        subcommand_refuse(line, "--%s takes no value; write it alone", spec->name);
    if (text == NULL && needs_value(spec)) text = next_value(parser, spec);
    /* a whole name may be an old abbreviation, too; the value decides, as in `bench --key 1000` */
    const struct option_spec *old = old_meaning(command, spec->name);
    if (old != NULL && text != NULL && option_parse(old, text, &(struct option_value){0}))
        spec = old;
    if (text == NULL && spec->argument != NULL && *parser->next != NULL &&
        option_word("yes|no", *parser->next) >= 0)
        text = *parser->next++;
    if (strcmp(spec->name, "json") == 0) parser->json = text == NULL || strcmp(text, "-") == 0;
    if (spec == &shared_rows[SHARED_JSON]) return;
    if (spec == &shared_rows[SHARED_HELP] || spec == &shared_rows[SHARED_USAGE]) {
        (spec->letter == 'h' ? subcommand_print_help : subcommand_print_usage)(command);
        exit(EXIT_SUCCESS);
    }
    int index = (int)(spec - command->options);
    line->given[index] = true;
    if (command->take != NULL) {
        command->take(line, index, text);
    } else {
        const char *implied = spec->implied != NULL ? spec->implied : "yes";
        take_value(line, spec, true, text != NULL ? text : implied);
    }
}

/* What stands behind "--". */
static void take_long_flag(struct parser *parser, char *flag)
{
    char name[SHOWN_MAX], *equals = strchr(flag, '=');
    snprintf(name, sizeof name, "%.*s", (int)strcspn(flag, "="), flag);
    take_flag(parser, find_flag(&parser->line, name), equals != NULL ? equals + 1 : NULL);
}

/* What stands behind "-": letters, of which the last may have a value. */
static void take_short_flags(struct parser *parser, char *flags)
{
    const struct subcommand *command = parser->line.command;
    char name[SHOWN_MAX];
    snprintf(name, sizeof name, "%.*s", (int)strcspn(flags, "="), flags);
    if (row_named(command, name) != NULL) refuse_flag(&parser->line, "-", name);
    for (char *at = flags; *at != '\0'; at++) {
        const struct option_spec *spec =
            *at == '?' ? &shared_rows[SHARED_HELP] : row_lettered(command, *at);
        /* -http is not -h */
        if (spec == NULL || (spec == &shared_rows[SHARED_HELP] && at[1] != '\0'))
            refuse_flag(&parser->line, "-", name);
        /* as redis-cli has it: the help, and exit code 0, would pass for success */
        if (*at == 'h' && command->habits != NULL && *parser->next != NULL &&
            !is_flag(*parser->next))
            subcommand_refuse(&parser->line, "-h asks for help; name a host with --node HOST");
        bool valued = needs_value(spec);
        take_flag(parser, spec, valued && at[1] != '\0' ? at + 1 : NULL);
        if (valued) return;
    }
}

static void take_defaults(const struct command_line *line)
{
    for (int i = 0, count = own_rows(line->command); i < count; i++) {
        const struct option_spec *spec = &line->command->options[i];
        if (spec->name == NULL || line->given[i]) continue;
        char *text = spec->variable != NULL ? secure_getenv(spec->variable) : NULL;
        if (text != NULL) text[text_without_end(bytes_of_text(text)).size] = '\0';
        if (text != NULL && text[0] != '\0') {
            take_value(line, spec, false, text);
        } else if (spec->fallback[0] != '\0') {
            take_value(line, spec, true, spec->fallback);
        }
    }
}

/* ---- words ---- */

/* The flag that a lone word was probably meant for; NULL: none. */
static const char *flag_for_word(const struct command_line *line, const char *word)
{
    static const char *const flags[] = {"config", "in", "out", "data", "seed", "node"};
    bool numbered = strpbrk(word, "0123456789") != NULL;
    for (size_t i = strstr(word, ".conf") != NULL ? 0 : 1; i < (numbered ? 6 : 4); i++) {
        if (row_named(line->command, flags[i]) != NULL && !subcommand_given(line, flags[i]))
            return flags[i];
    }
    return NULL;
}

void subcommand_refuse_word(const struct command_line *line, const char *word)
{
    const struct subcommand *command = line->command;
    for (int i = 0, count = own_rows(command); i < count; i++) {
        if (command->options[i].kind != OPTION_SECRET || !line->given[i]) continue;
        subcommand_refuse(line,
            "unexpected argument, which may be a part of --%s; put quotes around anything that has "
            "spaces",
            command->options[i].name);
    }
    struct input_quote quote = input_quote(word);
    word = quote.text;
    const char *advice = advice_on_habit(command, word);
    if (advice != NULL) subcommand_refuse(line, "unexpected argument '%s'; %s", word, advice);
    const char *flag = command->usage == NULL ? flag_for_word(line, word) : NULL;
    if (flag != NULL) {
        subcommand_refuse(line, "unexpected argument '%.*s'; did you mean --%s %.*s?", SHOWN_MAX,
            word, flag, SHOWN_MAX, word);
    }
    struct bytes forms = bytes_of_text(command->usage != NULL ? command->usage : ""), form;
    while (text_line(&forms, &form)) {
        if (command->actions != NULL && !bytes_have_prefix(form, bytes_of_text(line->words[0])))
            continue;
        subcommand_refuse(line, "unexpected argument '%.*s'; write `duramen %s %.*s`%s", SHOWN_MAX,
            word, command->name, (int)form.size, (const char *)form.at,
            command->actions == NULL ? ", with quotes around anything that has spaces" : "");
    }
    subcommand_refuse(line, "unexpected argument '%.*s'; leave it out, or see `duramen %s --help`",
        SHOWN_MAX, word, command->name);
}

void subcommand_only_for(const struct command_line *line, const char *flag, const char *actions)
{
    if (!subcommand_given(line, flag) || option_word(actions, line->words[0]) >= 0) return;
    subcommand_refuse(line, "--%s does not go with %s; leave it out, or use it with `%s %s`", flag,
        line->words[0], line->command->name, actions);
}

static void take_action(struct command_line *line)
{
    static char list[] = "list";
    const struct subcommand *command = line->command;
    if (strcmp(line->words[0], "ls") == 0 && option_word(command->actions, list) >= 0)
        line->words[0] = list;
    line->action = option_word(command->actions, line->words[0]);
    if (line->action < 0) {
        subcommand_refuse(line, "there is no action '%.*s'; %s", SHOWN_MAX,
            input_quote(line->words[0]).text, command->missing);
    }
}

static void check_words(struct command_line *line)
{
    const struct subcommand *command = line->command;
    if (command->actions != NULL && line->word_count > 0) take_action(line);
    if (line->word_count > command->words_most)
        subcommand_refuse_word(line, line->words[command->words_most]);
    if (line->word_count < command->words_least) subcommand_refuse(line, "%s", command->missing);
}

/* Whether the text after two dashes is a value, because it cannot be a flag: a Lua comment, a PEM file. An unknown flag
 * stays an error: `cli DEL key --dry-run` must not delete. */
static bool is_double_dashed_word(const struct subcommand *command, const char *text)
{
    char name[SHOWN_MAX];
    size_t size = strcspn(text, "= \t\r\n");
    bool lines = strchr(text, '\n') != NULL;
    snprintf(name, sizeof name, "%.*s", (int)size, text);
    if (text[0] == '\0' || (row_named(command, name) != NULL && (text[size] == '=' || !lines)))
        return false;
    return lines || !isalnum((unsigned char)text[0]) || (text[size] != '=' && text[size] != '\0');
}

static bool is_dashed_word(const struct command_line *line, const char *text)
{
    const struct subcommand *command = line->command;
    if (command->usage == NULL || command->actions != NULL) return false;
    if (text[1] == '-') return is_double_dashed_word(command, text + 2);
    if (isspace((unsigned char)text[1])) return true;
    if (!command->dashed_words || line->word_count == 0) return false;
    for (int i = 0, count = own_rows(command); i < count; i++) {
        if (command->options[i].letter == text[1] && text[2] == '\0') return false;
    }
    return true;
}

static void take_arguments(struct parser *parser)
{
    struct command_line *line = &parser->line;
    bool ended = false; /* by -- */
    while (*parser->next != NULL) {
        char *text = *parser->next++;
        if (ended || !is_flag(text) || is_dashed_word(line, text)) {
            line->words[line->word_count++] = text;
            line->quoted_count += ended;
        } else if (text[1] != '-') {
            take_short_flags(parser, text + 1);
        } else if (text[2] != '\0') {
            take_long_flag(parser, text + 2);
        } else {
            ended = true;
        }
    }
}

int subcommand_run(const struct subcommand *command, int argc, char **argv)
{
    struct parser parser = {.line = {.command = command}, .next = argv + 1};
    struct command_line *line = &parser.line;
    ASSERT(argc > 0 && argv[argc] == NULL);
    output_set_json(subcommand_wants_json(parser.next));
    line->values = calloc(1, command->values_size + 1);
    line->words = calloc((size_t)argc, sizeof *line->words);
    int code = EXIT_FAILURE;
    if (line->values != NULL && line->words != NULL) {
        take_arguments(&parser);
        output_set_json(parser.json);
        check_words(line);
        if (command->take == NULL) take_defaults(line);
        code = command->run(line);
    } else {
        output_complain(command->name, "no_memory", "%s", err_text(ERR_NOMEM));
    }
    free(line->words);
    free(line->values);
    return code;
}

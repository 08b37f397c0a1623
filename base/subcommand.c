#define _GNU_SOURCE
#include "base/subcommand.h"

#include <argp.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/suggest.h"
#include "base/text.h"

/* Flags are parsed by glibc's argp, which gives --help, --usage and wrapping. Added here: -h, exit status 2, "did you
 * mean", and negative numbers as words. */

enum { ROWS_MAX = 64, HELP_SIZE = 320, KEY_ROW = 0x1000 };

struct parser {
    struct command_line line;
    int count; /* of rows */
    struct argp_option options[ROWS_MAX + 2]; /* the rows, -h, the end */
    char helps[ROWS_MAX][HELP_SIZE];
};

void subcommand_refuse(const struct command_line *line, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    fprintf(stderr, "duramen %s: ", line->command->name);
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
    va_end(arguments);
    exit(SUBCOMMAND_WRONG_USAGE);
}

bool subcommand_given(const struct command_line *line, const char *name)
{
    int index = option_find(line->command->options, name);
    ASSERT(index >= 0);
    return (line->given >> index & 1) != 0;
}

static void describe_rows(struct parser *parser)
{
    const struct option_spec *spec = parser->line.command->options;
    for (; spec != NULL && spec->help != NULL; spec++) {
        int index = parser->count++;
        ASSERT(index < ROWS_MAX);
        struct argp_option *option = &parser->options[index];
        *option =
            (struct argp_option){.name = spec->name, .arg = spec->argument, .doc = spec->help};
        if (spec->name == NULL) continue;
        option->key = spec->letter != 0 ? spec->letter : KEY_ROW + index;
        if (spec->kind == OPTION_SWITCH && spec->argument != NULL)
            option->flags = OPTION_ARG_OPTIONAL;
        if (spec->fallback[0] == '\0' || strstr(spec->help, "default") != NULL) continue;
        snprintf(parser->helps[index], HELP_SIZE, "%s (default %s)", spec->help, spec->fallback);
        option->doc = parser->helps[index];
    }
    parser->options[parser->count] = (struct argp_option){.key = 'h', .flags = OPTION_HIDDEN};
}

/* Returns whether the argument behind --flag is its value. Like getopt, takes a prefix for the name. */
static bool value_follows(const struct parser *parser, const char *flag)
{
    char name[SUGGEST_WORD_MAX + 2];
    size_t size = strcspn(flag, "=");
    if (strncmp("help", flag, size) == 0 || strncmp("usage", flag, size) == 0) return false;
    snprintf(name, sizeof name, "%.*s", (int)size, flag);
    struct suggest suggest;
    suggest_begin(&suggest, name);
    suggest_offer(&suggest, "help");
    const struct argp_option *found = NULL;
    for (const struct argp_option *each = parser->options; each->doc != NULL; each++) {
        if (each->name == NULL) continue;
        suggest_offer(&suggest, each->name);
        if (strncmp(each->name, flag, size) == 0 && (found == NULL || each->name[size] == '\0'))
            found = each;
    }
    if (found != NULL) return found->arg != NULL && found->flags == 0 && flag[size] != '=';
    const char *meant = suggest_best(&suggest);
    if (meant != NULL)
        subcommand_refuse(&parser->line, "there is no flag --%s; did you mean --%s?", name, meant);
    subcommand_refuse(&parser->line, "there is no flag --%s; `duramen %s --help` lists them", name,
        parser->line.command->name);
}

/* Moves the words out of argv, and returns how many arguments are left in it. */
static int take_words(struct parser *parser, int argc, char **argv)
{
    struct command_line *line = &parser->line;
    int left = 1;
    bool ended = false; /* by -- */
    for (int i = 1; i < argc; i++) {
        char *text = argv[i];
        bool word = ended || text[0] != '-' || text[1] == '\0' || text[1] == '.' ||
            isdigit((unsigned char)text[1]);
        if (word && line->command->words_most > 0) {
            line->words[line->word_count++] = text;
            continue;
        }
        argv[left++] = text;
        if (word || text[1] != '-') continue;
        ended = text[2] == '\0';
        if (!ended && value_follows(parser, text + 2) && i + 1 < argc) argv[left++] = argv[++i];
    }
    return left;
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
        subcommand_refuse(line, "%s%s: '%.120s' is no value for %s; %s", flag ? "--" : "",
            flag ? spec->name : spec->variable, text, spec->name, advice);
    }
}

static error_t parse_flag(int key, char *argument, struct argp_state *state)
{
    struct parser *parser = state->input;
    struct command_line *line = &parser->line;
    if (key == 'h') argp_state_help(state, state->out_stream, ARGP_HELP_STD_HELP);
    if (key == ARGP_KEY_ARG) {
        subcommand_refuse(line,
            "'%s' is not a flag; flags take their values as --flag=VALUE or --flag VALUE",
            argument);
    }
    for (int i = 0; i < parser->count; i++) {
        if (parser->options[i].key != key) continue;
        const struct option_spec *spec = &line->command->options[i];
        const char *implied = spec->implied != NULL ? spec->implied : "yes";
        line->given |= UINT64_C(1) << i;
        if (line->command->take != NULL) {
            line->command->take(line, i, argument);
        } else {
            take_value(line, spec, true, argument != NULL ? argument : implied);
        }
        return 0;
    }
    return ARGP_ERR_UNKNOWN;
}

static void take_defaults(const struct parser *parser)
{
    const struct command_line *line = &parser->line;
    for (int i = 0; i < parser->count; i++) {
        const struct option_spec *spec = &line->command->options[i];
        if (spec->name == NULL || (line->given >> i & 1) != 0) continue;
        char *text = spec->variable != NULL ? secure_getenv(spec->variable) : NULL;
        if (text != NULL) text[text_without_end(bytes_of_text(text)).size] = '\0';
        if (text != NULL && text[0] != '\0') {
            take_value(line, spec, false, text);
        } else if (spec->fallback[0] != '\0') {
            take_value(line, spec, true, spec->fallback);
        }
    }
}

static void check_words(struct command_line *line)
{
    const struct subcommand *command = line->command;
    if (line->word_count > command->words_most)
        subcommand_refuse(line, "'%s' is one word too many", line->words[command->words_most]);
    if (line->word_count < command->words_least) subcommand_refuse(line, "%s", command->missing);
    if (command->actions == NULL) return;
    line->action = option_word(command->actions, line->words[0]);
    if (line->action < 0)
        subcommand_refuse(line, "'%s' is not known; %s", line->words[0], command->missing);
}

int subcommand_run(const struct subcommand *command, int argc, char **argv)
{
    struct parser parser = {.line = {.command = command}};
    struct command_line *line = &parser.line;
    const struct argp argp = {
        .options = parser.options, parse_flag, .args_doc = command->usage, .doc = command->doc};
    char name[64];
    snprintf(name, sizeof name, "duramen %s", command->name);
    argv[0] = name;
    argp_err_exit_status = SUBCOMMAND_WRONG_USAGE;
    describe_rows(&parser);
    line->values = calloc(1, command->values_size + 1);
    line->words = calloc((size_t)argc, sizeof *line->words);
    int code = EXIT_FAILURE;
    if (line->values != NULL && line->words != NULL &&
        argp_parse(&argp, take_words(&parser, argc, argv), argv, 0, NULL, &parser) == 0) {
        check_words(line);
        if (command->take == NULL) take_defaults(&parser);
        code = command->run(line);
    } else {
        fprintf(stderr, "%s: %s\n", name, err_text(ERR_NOMEM));
    }
    argv[0] = NULL;
    free(line->words);
    free(line->values);
    return code;
}

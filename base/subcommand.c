#define _GNU_SOURCE
#include "base/subcommand.h"

#include <argp.h>
#include <ctype.h>
#include <stdarg.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/suggest.h"
#include "base/text.h"

/* Flags are parsed by glibc's argp, which gives --usage. Added here: exit status 2, "did you mean", negative numbers as
 * words, and --help: argp's misplaces a line wherever its buffer happens to end. */

enum { ROWS_MAX = 64, HELP_SIZE = 320, KEY_USAGE = 0xfff, KEY_ROW = 0x1000 };
enum { HELP_COLUMN = 29, COLUMNS = 79 };

struct parser {
    struct command_line line;
    int count; /* of rows */
    struct argp_option options[ROWS_MAX + 4]; /* the rows, --help, -?, --usage, the end */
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
    struct argp_option *more = &parser->options[parser->count];
    more[0] = (struct argp_option){.name = "help", .key = 'h'};
    more[1] = (struct argp_option){.key = '?', .flags = OPTION_HIDDEN};
    more[2] = (struct argp_option){.name = "usage", .key = KEY_USAGE};
}

/* Prints lines that begin at `indent`; of the first, `column` places are taken. Indented ones are examples, and stay
 * whole. */
static void print_wrapped(struct bytes text, int column, int indent)
{
    for (struct bytes line; text_line(&text, &line); column = 0) {
        bool whole = line.size > 0 && line.at[0] == ' ';
        while (!whole && line.size > (size_t)(COLUMNS - indent)) {
            const uint8_t *blank = memrchr(line.at, ' ', (size_t)(COLUMNS - indent) + 1);
            if (blank == NULL) break;
            int size = (int)(blank - line.at);
            printf("%*s%.*s\n", indent - column, "", size, (const char *)line.at);
            line = bytes_of(blank + 1, line.size - (size_t)size - 1);
            column = 0;
        }
        printf("%*s%.*s\n", indent - column, "", (int)line.size, (const char *)line.at);
    }
}

static void print_flag(const struct argp_option *option, const char *help)
{
    bool optional = (option->flags & OPTION_ARG_OPTIONAL) != 0;
    int column = option->key < KEY_USAGE ? printf("  -%c, ", option->key) : printf("      ");
    column += printf("--%s", option->name);
    if (option->arg != NULL) column += printf(optional ? "[=%s]" : "=%s", option->arg);
    if (column >= HELP_COLUMN) putchar('\n');
    print_wrapped(bytes_of_text(help), column >= HELP_COLUMN ? 0 : column, HELP_COLUMN);
}

static _Noreturn void print_help(const struct parser *parser)
{
    const struct subcommand *command = parser->line.command;
    struct bytes forms = bytes_of_text(command->usage != NULL ? command->usage : "\n"), form;
    for (const char *head = "Usage:"; text_line(&forms, &form); head = "  or: ") {
        printf("%s duramen %s [OPTION...]%s%.*s\n", head, command->name, form.size > 0 ? " " : "",
            (int)form.size, (const char *)form.at);
    }
    const char *doc = command->doc != NULL ? command->doc : "";
    size_t before = strcspn(doc, "\v");
    print_wrapped(bytes_of(doc, before), 0, 0);
    for (int i = 0; i < parser->count; i++) {
        const struct argp_option *option = &parser->options[i];
        if (option->name == NULL || i == 0) putchar('\n');
        if (option->name == NULL) printf(" %s\n", option->doc);
        if (option->name != NULL) print_flag(option, option->doc);
    }
    if (parser->count == 0) putchar('\n');
    print_flag(&parser->options[parser->count], "this text");
    print_flag(&parser->options[parser->count + 2], "the flags alone");
    if (doc[before] != '\0') {
        putchar('\n');
        print_wrapped(bytes_of_text(doc + before + 1), 0, 0);
    }
    exit(EXIT_SUCCESS);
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
    if (key == 'h' || key == '?') print_help(parser);
    if (key == KEY_USAGE)
        argp_state_help(state, state->out_stream, ARGP_HELP_USAGE | ARGP_HELP_EXIT_OK);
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
        argp_parse(&argp, take_words(&parser, argc, argv), argv, ARGP_NO_HELP, NULL, &parser) ==
            0) {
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

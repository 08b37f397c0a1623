#define _GNU_SOURCE
#include <stdio.h>

#include "base/subcommand.h"
#include "base/text.h"

/* --help and --usage of a subcommand, from its rows. */

enum { HELP_SIZE = 320, HELP_COLUMN = 29, COLUMNS = 79, USAGE_INDENT = 11 };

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

/* "--data=DIR". Returns its length. */
static int flag_form(const struct option_spec *spec, char *target, size_t capacity)
{
    if (spec->argument == NULL) return snprintf(target, capacity, "--%s", spec->name);
    return snprintf(target, capacity, spec->kind == OPTION_SWITCH ? "--%s[=%s]" : "--%s=%s",
        spec->name, spec->argument);
}

static void print_flag(const struct option_spec *spec)
{
    char text[HELP_SIZE];
    flag_form(spec, text, sizeof text);
    int column =
        spec->letter != 0 ? printf("  -%c, %s", spec->letter, text) : printf("      %s", text);
    if (column >= HELP_COLUMN) putchar('\n');
    bool plain = spec->fallback[0] == '\0' || strstr(spec->help, "default") != NULL;
    snprintf(text, sizeof text, "%s (default %s)", spec->help, spec->fallback);
    print_wrapped(
        bytes_of_text(plain ? spec->help : text), column >= HELP_COLUMN ? 0 : column, HELP_COLUMN);
}

void subcommand_print_help(const struct subcommand *command)
{
    struct bytes forms = bytes_of_text(command->usage != NULL ? command->usage : "\n"), form;
    for (const char *head = "Usage:"; text_line(&forms, &form); head = "  or: ") {
        printf("%s duramen %s [OPTION...]%s%.*s\n", head, command->name, form.size > 0 ? " " : "",
            (int)form.size, (const char *)form.at);
    }
    const char *doc = command->doc != NULL ? command->doc : "";
    size_t before = strcspn(doc, "\v");
    print_wrapped(bytes_of(doc, before), 0, 0);
    const struct option_spec *spec;
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        if (spec->name == NULL || i == 0) putchar('\n');
        if (spec->name == NULL) printf(" %s\n", spec->help);
        if (spec->name != NULL) print_flag(spec);
    }
    if (doc[before] != '\0') {
        putchar('\n');
        print_wrapped(bytes_of_text(doc + before + 1), 0, 0);
    }
}

void subcommand_print_usage(const struct subcommand *command)
{
    int column = printf("Usage: duramen %s", command->name);
    const struct option_spec *spec;
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        char text[HELP_SIZE];
        if (spec->name == NULL) continue;
        if (column + flag_form(spec, text, sizeof text) + 3 > COLUMNS)
            column = printf("\n%*s", USAGE_INDENT, "") - 1;
        column += printf(" [%s]", text);
    }
    putchar('\n');
    struct bytes forms = bytes_of_text(command->usage != NULL ? command->usage : ""), form;
    while (text_line(&forms, &form))
        printf("%*s %.*s\n", USAGE_INDENT, "", (int)form.size, (const char *)form.at);
}

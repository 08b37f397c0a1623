#include <stdio.h>
#include <string.h>

#include "server/cli/cli.h"

/* Completions of bash, zsh and fish, written from the subcommands' own tables.
 * scripts/completion/ has the results, for packages; a test compares. */

/* Calls each() for every flag of a command. */
static void each_flag(const struct subcommand *command,
    void (*each)(const struct subcommand *command, const char *name, const char *help))
{
    const struct option_spec *spec;
    for (int i = 0; (spec = subcommand_row(command, i)) != NULL; i++) {
        if (spec->name != NULL && strcmp(spec->name, "usage") != 0)
            each(command, spec->name, spec->help);
    }
}

/* Prints the actions of a command, if it has any, separated by spaces. */
static void print_actions(const struct subcommand *command, const char *before, const char *after)
{
    if (command->actions == NULL) return;
    fputs(before, stdout);
    for (const char *at = command->actions; *at != '\0'; at++)
        putchar(*at == '|' ? ' ' : *at);
    fputs(after, stdout);
}

static void print_word(const struct subcommand *command, const char *name, const char *help)
{
    (void)command;
    (void)help;
    printf(" --%s", name);
}

static void print_bash(void)
{
    puts("# bash completion of duramen; made by `duramen completion bash`\n"
         "_duramen()\n"
         "{\n"
         "    local word=${COMP_WORDS[COMP_CWORD]} command=${COMP_WORDS[1]} words\n"
         "    COMPREPLY=()\n"
         "    if [[ $COMP_CWORD -eq 1 ]]; then");
    printf("        words='");
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        printf("%s ", cli_commands[i]->name);
    puts("help --help --version'\n"
         "    else\n"
         "        case $command in");
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        printf("        %s) words='", command->name);
        print_actions(command, "", "");
        each_flag(command, print_word);
        puts("' ;;");
    }
    puts("        esac\n"
         "    fi\n"
         "    mapfile -t COMPREPLY < <(compgen -W \"$words\" -- \"$word\")\n"
         "}\n"
         "complete -o default -F _duramen duramen");
}

/* Single quotes and brackets mean something in zsh's descriptions. */
static void print_described(const struct subcommand *command, const char *name, const char *help)
{
    (void)command;
    printf(" '--%s", name);
    if (help != NULL) {
        putchar('[');
        for (; *help != '\0'; help++) {
            if (strchr("'[]:`\\", *help) == NULL) putchar(*help);
        }
        putchar(']');
    }
    putchar('\'');
}

static void print_zsh(void)
{
    puts("#compdef duramen\n"
         "# zsh completion of duramen; made by `duramen completion zsh`\n"
         "_duramen() {\n"
         "    local -a commands\n"
         "    commands=(");
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        printf("        '%s:%s'\n", cli_commands[i]->name, cli_commands[i]->summary);
    puts("    )\n"
         "    if (( CURRENT == 2 )); then\n"
         "        _describe command commands\n"
         "        return\n"
         "    fi\n"
         "    local command=$words[2]\n"
         "    shift words\n"
         "    (( CURRENT-- ))\n"
         "    case $command in");
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        printf("    %s) _arguments", command->name);
        each_flag(command, print_described);
        print_actions(command, " '1:action:(", ")'");
        puts(" '*:file:_files' ;;");
    }
    puts("    esac\n"
         "}\n"
         "_duramen \"$@\"");
}

static void print_fish_flag(const struct subcommand *command, const char *name, const char *help)
{
    printf("complete -c duramen -n '__fish_seen_subcommand_from %s' -l %s", command->name, name);
    if (help != NULL) {
        printf(" -d '");
        for (; *help != '\0'; help++) {
            if (*help != '\'' && *help != '\\') putchar(*help);
        }
        putchar('\'');
    }
    putchar('\n');
}

static void print_fish(void)
{
    puts("# fish completion of duramen; made by `duramen completion fish`");
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        printf("complete -c duramen -n __fish_use_subcommand -f -a %s -d '%s'\n", command->name,
            command->summary);
        if (command->actions != NULL)
            printf("complete -c duramen -n '__fish_seen_subcommand_from %s'", command->name);
        print_actions(command, " -f -a '", "'\n");
        each_flag(command, print_fish_flag);
    }
}

static int run_completion(const struct command_line *line)
{
    static void (*const printers[])(void) = {print_bash, print_zsh, print_fish};
    printers[line->action]();
    return CLI_DONE;
}

const struct subcommand cli_completion = {"completion", "print the completions of a shell",
    run_completion, .usage = "bash|zsh|fish", 1, 1, .actions = "bash|zsh|fish",
    .missing = "write which shell: bash, zsh or fish",
    .doc = "Prints the completions of a shell.\vExample:\n"
           "  . <(duramen completion bash)"};

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/common/cli.h"
#include "cli/common/result.h"

/* Completions of bash, zsh and fish, written from the subcommands' own tables.
 * scripts/completion/ has the results, for packages; scripts/reference writes them. */

/* Returns the command's next flag from row *index on, and advances *index; NULL after the last. */
static const struct option_spec *next_flag(const struct subcommand *command, int *index)
{
    const struct option_spec *spec;
    while ((spec = subcommand_row(command, (*index)++)) != NULL) {
        if (spec->name != NULL && strcmp(spec->name, "usage") != 0) break;
    }
    return spec;
}

/* Prints a flag's help without the characters in `special`, which the shell would interpret. */
static void print_help(FILE *out, const char *help, const char *special)
{
    for (; *help != '\0'; help++) {
        if (strchr(special, *help) == NULL) fputc(*help, out);
    }
}

/* Prints the actions of a command, if it has any, separated by spaces. */
static void print_actions(
    FILE *out, const struct subcommand *command, const char *before, const char *after)
{
    if (command->actions == NULL) return;
    fputs(before, out);
    for (const char *at = command->actions; *at != '\0'; at++)
        fputc(*at == '|' ? ' ' : *at, out);
    fputs(after, out);
}

static void print_bash(FILE *out)
{
    fputs("# bash completion of duramen; made by `duramen completion bash`\n"
          "_duramen()\n"
          "{\n"
          "    local word=${COMP_WORDS[COMP_CWORD]} command=${COMP_WORDS[1]} words\n"
          "    COMPREPLY=()\n"
          "    if [[ $COMP_CWORD -eq 1 ]]; then\n",
        out);
    fprintf(out, "        words='");
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        fprintf(out, "%s ", cli_commands[i]->name);
    fputs("help --help --version'\n"
          "    else\n"
          "        case $command in\n",
        out);
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        fprintf(out, "        %s) words='", command->name);
        print_actions(out, command, "", "");
        const struct option_spec *flag;
        for (int row = 0; (flag = next_flag(command, &row)) != NULL;)
            fprintf(out, " --%s", flag->name);
        fputs("' ;;\n", out);
    }
    fputs("        esac\n"
          "    fi\n"
          "    mapfile -t COMPREPLY < <(compgen -W \"$words\" -- \"$word\")\n"
          "}\n"
          "complete -o default -F _duramen duramen\n",
        out);
}

static void print_zsh(FILE *out)
{
    fputs("#compdef duramen\n"
          "# zsh completion of duramen; made by `duramen completion zsh`\n"
          "_duramen() {\n"
          "    local -a commands\n"
          "    commands=(\n",
        out);
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        fprintf(out, "        '%s:%s'\n", cli_commands[i]->name, cli_commands[i]->summary);
    fputs("    )\n"
          "    if (( CURRENT == 2 )); then\n"
          "        _describe command commands\n"
          "        return\n"
          "    fi\n"
          "    local command=$words[2]\n"
          "    shift words\n"
          "    (( CURRENT-- ))\n"
          "    case $command in\n",
        out);
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        fprintf(out, "    %s) _arguments", command->name);
        const struct option_spec *flag;
        for (int row = 0; (flag = next_flag(command, &row)) != NULL;) {
            fprintf(out, " '--%s[", flag->name);
            print_help(out, flag->help, "'[]:`\\");
            fputs("]'", out);
        }
        print_actions(out, command, " '1:action:(", ")'");
        fputs(" '*:file:_files' ;;\n", out);
    }
    fputs("    esac\n"
          "}\n"
          "_duramen \"$@\"\n",
        out);
}

static void print_fish(FILE *out)
{
    fputs("# fish completion of duramen; made by `duramen completion fish`\n", out);
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        const struct subcommand *command = cli_commands[i];
        fprintf(out, "complete -c duramen -n __fish_use_subcommand -f -a %s -d '%s'\n",
            command->name, command->summary);
        if (command->actions != NULL)
            fprintf(out, "complete -c duramen -n '__fish_seen_subcommand_from %s'", command->name);
        print_actions(out, command, " -f -a '", "'\n");
        const struct option_spec *flag;
        for (int row = 0; (flag = next_flag(command, &row)) != NULL;) {
            fprintf(out, "complete -c duramen -n '__fish_seen_subcommand_from %s' -l %s -d '",
                command->name, flag->name);
            print_help(out, flag->help, "'\\");
            fputs("'\n", out);
        }
    }
}

static int run_completion(const struct command_line *line)
{
    static void (*const printers[])(FILE * out) = {print_bash, print_zsh, print_fish};
    if (!output_json()) {
        printers[line->action](stdout);
        return CLI_DONE;
    }
    char *script = NULL;
    size_t size;
    FILE *out = open_memstream(&script, &size);
    if (out != NULL) printers[line->action](out);
    bool whole = out != NULL && output_close(out);
    int code = result_print(
        whole ? json_pack("{ss ss}", "shell", line->words[0], "script", script) : NULL);
    free(script);
    return code;
}

const struct subcommand cli_completion = {"completion", "print the completions of a shell",
    run_completion, .usage = "bash|zsh|fish", 1, 1, .actions = "bash|zsh|fish",
    .missing = "write which shell: bash, zsh or fish",
    .doc = "Prints the completions of a shell.\vExample:\n"
           "  . <(duramen completion bash)"};

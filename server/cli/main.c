#define _GNU_SOURCE
#include <argp.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/suggest.h"
#include "bench/bench.h"
#include "cluster/map/release.h"
#include "server/cli/cli.h"
#include "sim/sim.h"

/* The program: finds the subcommand and hands over. */

static int run_version(const struct command_line *line)
{
    (void)line;
    printf("duramen %s\n", release_own.version);
    return CLI_DONE;
}

static const struct subcommand cli_version = {
    "version", "print the version", run_version, .doc = "Prints the version."};

const struct subcommand *const cli_commands[] = {&cli_serve, &cli_get, &cli_set, &cli_status,
    &cli_member, &cli_leader, &cli_move, &cli_route, &cli_bucket, &cli_own, &cli_directory,
    &cli_backup, &cli_compact, &cli_restore, &cli_verify, &bench_command, &sim_command, &cli_passwd,
    &cli_secret, &cli_cert, &cli_config, &cli_completion, &cli_version, NULL};

static void print_help(FILE *out)
{
    fputs("Usage: duramen COMMAND [FLAG...]\n"
          "A durable key-value store that speaks the Redis protocol and HTTP.\n\n",
        out);
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        fprintf(out, "  %-11s %s\n", cli_commands[i]->name, cli_commands[i]->summary);
    fputs("\n`duramen COMMAND --help` tells the flags of a command.\n"
          "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 data is damaged, 4 durability lost, "
          "5 absent.\n",
        out);
}

static const struct subcommand *find_command(const char *name)
{
    struct suggest suggest;
    suggest_begin(&suggest, name);
    for (size_t i = 0; cli_commands[i] != NULL; i++) {
        if (strcmp(cli_commands[i]->name, name) == 0) return cli_commands[i];
        suggest_offer(&suggest, cli_commands[i]->name);
    }
    suggest_offer(&suggest, "help");
    const char *meant = suggest_best(&suggest);
    if (meant != NULL)
        cli_complain("there is no command '%s'; did you mean '%s'?", name, meant);
    else
        cli_complain("there is no command '%s'; `duramen --help` lists them", name);
    return NULL;
}

struct outer {
    int command; /* index in argv; 0: none */
    bool version;
};

static error_t parse_outer(int key, char *argument, struct argp_state *state)
{
    struct outer *outer = state->input;
    (void)argument;
    switch (key) {
    case 'h':
        outer->command = -1;
        break;
    case 'V':
        outer->version = true;
        break;
    case ARGP_KEY_ARG:
        outer->command = state->next - 1;
        break;
    default:
        return ARGP_ERR_UNKNOWN;
    }
    state->next = state->argc; /* what follows is the command's */
    return 0;
}

/* A process started with 0, 1 or 2 closed would give those numbers to its data files and then print
 * into them. They are opened the wrong way round, so that who reads or writes there still fails. */
static void occupy_standard_streams(void)
{
    for (int fd = 0; fd <= 2; fd++) {
        if (fcntl(fd, F_GETFD) != -1) continue;
        int opened = open("/dev/null", fd == 0 ? O_WRONLY : O_RDONLY);
        if (opened != fd) _exit(CLI_FAILED);
    }
}

/* Output that did not reach its file is a failure like any other. */
static int finish(int code)
{
    if (fflush(stdout) == 0 && !ferror(stdout)) return code;
    cli_complain("standard output cannot be written: %m");
    return code == CLI_DONE ? CLI_FAILED : code;
}

int main(int argc, char **argv)
{
    occupy_standard_streams();
    /* a write that is too large for `ulimit -f` fails, and is reported, like any other */
    signal(SIGXFSZ, SIG_IGN);
    /* whoever started this may ignore the end of children; then ours would be gone before they are waited for */
    signal(SIGCHLD, SIG_DFL);
    static const struct argp_option options[] = {
        {.name = "help", .key = 'h'}, {.name = "version", .key = 'V'}, {0}};
    static const struct argp argp = {.options = options, .parser = parse_outer};
    struct outer outer = {0};
    argp_err_exit_status = CLI_USAGE;
    char program[] = "duramen";
    if (argc > 0) argv[0] = program;
    error_t error = argp_parse(&argp, argc, argv, ARGP_IN_ORDER | ARGP_NO_HELP, NULL, &outer);
    if (error != 0) return CLI_USAGE;
    if (outer.version) return finish(run_version(NULL));
    bool help =
        outer.command < 0 || (outer.command > 0 && strcmp(argv[outer.command], "help") == 0);
    if (help || outer.command == 0) {
        print_help(help ? stdout : stderr);
        return finish(help ? CLI_DONE : CLI_USAGE);
    }

    const struct subcommand *command = find_command(argv[outer.command]);
    if (command == NULL) return CLI_USAGE;
    const char *action = argv[outer.command + 1];
    if (command == &cli_config && action != NULL && strcmp(action, "reload") == 0) {
        command = &cli_config_reload;
        outer.command++;
    }
    return finish(subcommand_run(command, argc - outer.command, argv + outer.command));
}

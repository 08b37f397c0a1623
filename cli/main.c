#define _GNU_SOURCE
#include <ctype.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/input.h"
#include "base/suggest.h"
#include "bench/bench.h"
#include "cli/common/cli.h"
#include "cli/common/result.h"
#include "cli/help_json.h"
#include "cluster/map/release.h"
#include "exec/call/command.h"
#include "server/server.h"
#include "sim/sim.h"
#include "storage/lmdb/lmdb_version.h"

/* The program: finds the subcommand and hands over. */

static int run_version(const struct command_line *line)
{
    (void)line;
    if (output_json()) return result_print(json_pack("{ss}", "version", release_own.version));
    printf("duramen %s\n", release_own.version);
    return CLI_DONE;
}

static const struct subcommand cli_version = {
    "version", "print the version", run_version, .doc = "Prints the version."};

const struct subcommand *const cli_commands[] = {&cli_serve, &cli_get, &cli_set, &cli_put, &cli_del,
    &cli_scan, &cli_watch, &cli_prompt, &cli_status, &cli_top, &cli_member, &cli_leader, &cli_drain,
    &cli_move, &cli_route, &cli_bucket, &cli_own, &cli_directory, &cli_backup, &cli_compact,
    &cli_restore, &cli_verify, &cli_import, &cli_follow, &cli_export, &bench_command, &sim_command,
    &cli_passwd, &cli_secret, &cli_cert, &cli_config, &cli_completion, &cli_version, NULL};

static void print_help(FILE *out)
{
    fputs("Usage: duramen COMMAND [FLAG...]\n"
          "A durable key-value store that speaks the Redis protocol and HTTP.\n\n",
        out);
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        fprintf(out, "  %-11s %s\n", cli_commands[i]->name, cli_commands[i]->summary);
    fputs("\n`duramen COMMAND --help` lists the flags of a command; all take --json.\n"
          "Exit codes: 0 done, 1 failed, 2 wrong usage, 3 data is damaged, 4 durability lost, "
          "5 absent.\n",
        out);
}

static const struct subcommand *command_named(const char *name)
{
    size_t i = 0;
    while (cli_commands[i] != NULL && strcmp(cli_commands[i]->name, name) != 0)
        i++;
    return cli_commands[i];
}

/* The command that was misspelt, or that other programs call so; NULL: none. A command of Redis is no typo. */
static const char *command_meant(const char *typed, bool of_redis)
{
    static const char *const synonyms[][2] = {{"server|start|run|up|daemon|init", "serve"},
        {"join|add", "serve --join"}, {"info|health|ping|cluster|stats", "status"},
        {"delete|rm|remove", "del"}, {"keys|ls|list", "scan"}, {"shell|repl|console", "cli"},
        {"dump|snapshot|save", "backup"}, {"load", "restore"}, {"migrate|replicaof", "follow"},
        {"nodes|node", "member list"}, {"check|fsck", "verify"}, {"monitor", "top"},
        {"password", "passwd"}, {"benchmark", "bench"}, {"reload", "config reload"}};
    char name[SUGGEST_WORD_MAX + 2];
    snprintf(name, sizeof name, "%s", typed);
    for (char *at = name; *at != '\0'; at++)
        *at = (char)tolower((unsigned char)*at);
    for (size_t i = 0; i < sizeof synonyms / sizeof *synonyms; i++) {
        if (option_word(synonyms[i][0], name) >= 0) return synonyms[i][1];
    }
    if (of_redis && command_named(name) == NULL) return NULL;
    struct suggest suggest;
    suggest_begin(&suggest, name);
    for (size_t i = 0; cli_commands[i] != NULL; i++)
        suggest_offer(&suggest, cli_commands[i]->name);
    suggest_offer(&suggest, "help");
    return suggest_best(&suggest);
}

static int refuse_command(const char *name)
{
    server_know_commands();
    bool of_redis = command_find(bytes_of_text(name)) != NULL;
    const char *meant = command_meant(name, of_redis);
    if (option_word("stop|down|shutdown|kill|restart", name) >= 0) {
        cli_complain("there is no command '%s'; stop a node with Ctrl-C, SIGTERM or `systemctl "
                     "stop duramen`",
            name);
    } else if (meant != NULL) {
        cli_complain("there is no command '%s'; did you mean '%s'?", name, meant);
    } else if (of_redis) {
        cli_complain(
            "there is no command '%s'; send those of Redis with `duramen cli %s ...`", name, name);
    } else {
        cli_complain(
            "there is no command '%.80s'; `duramen --help` lists them", input_quote(name).text);
    }
    return CLI_USAGE;
}

/* `flag` begins with "--" and may be abbreviated. */
static bool is_flag(const char *text, const char *letter, const char *flag)
{
    return strcmp(text, letter) == 0 ||
        (strlen(text) > 2 && strncmp(text, flag, strlen(text)) == 0);
}

/* Returns the index of the first word from `first` on that is not plainly the value of a flag, or that is `known`
 * (may be NULL). */
static int find_word(char **argv, int first, bool (*known)(const char *word))
{
    int i = first;
    for (bool value = false; argv[i] != NULL; i++) {
        bool flag = argv[i][0] == '-';
        if (!flag && (!value || (known != NULL && known(argv[i])))) break;
        value = flag && strchr(argv[i], '=') == NULL && strcmp(argv[i], "--json") != 0;
    }
    return i;
}

static bool is_command(const char *word)
{
    return command_named(word) != NULL || strcmp(word, "help") == 0;
}

/* Whether all that stands before argv[index] is flags of that command, and their values. */
static bool follows_its_flags(char **argv, int index)
{
    const struct subcommand *command = command_named(argv[index]);
    int at = 1;
    for (int size = 1; command != NULL && at < index && size > 0; at += size)
        size = subcommand_flag_size(command, argv[at]);
    return command != NULL && at == index;
}

/* A value may be called like a command: `duramen -b config get KEY`. */
static int find_command(char **argv)
{
    for (int i = 1; argv[i] != NULL; i++) {
        if (follows_its_flags(argv, i)) return i;
    }
    return find_word(argv, 1, is_command);
}

/* Takes argv[index] out. Returns the arguments that are left, which begin one place later. */
static char **without(char **argv, int index)
{
    memmove(argv + 1, argv, (size_t)index * sizeof *argv);
    return argv + 1;
}

/* A line without a command. */
static int run_flags(char **argv)
{
    for (char **each = argv + 1; *each != NULL; each++) {
        if (is_flag(*each, "-V", "--version")) return run_version(NULL);
        if (!is_flag(*each, "-h", "--help")) continue;
        print_help(stdout);
        return CLI_DONE;
    }
    if (argv[1] == NULL) {
        print_help(stderr);
    } else if (strcmp(argv[1], "-v") == 0) {
        cli_complain("there is no flag -v; did you mean --version?");
    } else {
        cli_complain("a command is missing; write one first, as in `duramen serve --data DIR`, or "
                     "see `duramen --help`");
    }
    return CLI_USAGE;
}

/* `duramen help [COMMAND]`; argv is without the word help. */
static int run_help(char **argv)
{
    const char *name = argv[find_word(argv, 1, is_command)];
    const struct subcommand *command = name != NULL ? command_named(name) : NULL;
    if (name != NULL && !is_command(name)) return refuse_command(name);
    if (output_json()) return help_print_json(command);
    if (command != NULL) subcommand_print_help(command);
    if (command == NULL) print_help(stdout);
    return CLI_DONE;
}

static int refuse_lmdb(const struct command_line *line)
{
    (void)line;
    cli_complain("this system has %s, which cannot open Duramen's data; install LMDB 0.9, or use "
                 "Duramen's tarball or container image, which include it",
        lmdb_version_if_unusable());
    return CLI_USAGE;
}

/* The command's flags may stand before it, too. */
static int run(int argc, char **argv)
{
    output_set_json(subcommand_wants_json(argv + 1));
    int index = find_command(argv);
    const char *name = argv[index];
    if (name == NULL || is_flag(argv[1], "-V", "--version")) return run_flags(argv);
    if (!is_command(name)) return refuse_command(name);
    argv = without(argv, index);
    argc--;
    const struct subcommand *command = command_named(name);
    if (command == NULL) return run_help(argv);
    index = find_word(argv, 1, NULL);
    if (command == &cli_config && argv[index] != NULL && strcmp(argv[index], "reload") == 0)
        return subcommand_run(&cli_config_reload, argc - 1, without(argv, index));
    struct subcommand chosen = *command;
    if (command == &bench_command) chosen.run = cli_run_bench;
    bool opens_store = command == &cli_serve || command == &cli_verify || command == &cli_restore;
    if (opens_store && lmdb_version_if_unusable() != NULL) chosen.run = refuse_lmdb;
    return subcommand_run(&chosen, argc, argv);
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
    if (output_close(output_results())) return code;
    cli_complain("standard output cannot be written: %m; check where it is redirected to");
    return code == CLI_DONE ? CLI_FAILED : code;
}

int main(int argc, char **argv)
{
    occupy_standard_streams();
    /* a write that is too large for `ulimit -f` fails, and is reported, like any other */
    signal(SIGXFSZ, SIG_IGN);
    /* whoever started this may ignore the end of children; then ours would be gone before they are waited for */
    signal(SIGCHLD, SIG_DFL);
    return argc > 0 ? finish(run(argc, argv)) : CLI_USAGE;
}

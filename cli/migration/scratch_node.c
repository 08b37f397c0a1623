#define _GNU_SOURCE
#include "cli/migration/scratch_node.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <limits.h>
#include <signal.h>
#include <spawn.h>
#include <stdlib.h>
#include <sys/auxv.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/migration/target.h"

static int remove_entry(const char *path, const struct stat *status, int kind, struct FTW *place)
{
    (void)status, (void)kind, (void)place;
    return remove(path);
}

/* Runs the node until standard input ends. The user's DURAMEN_ variables must not reach it. */
[[noreturn]] static void keep(const char *password, uint64_t databases)
{
    char folder[PATH_MAX], secret[CLI_PASSWORD_SIZE + 32], byte;
    struct figure count = figure_of(databases);
    const char *words[] = {"duramen", "serve", "--data", folder, "--databases", count.text,
        "--listen=127.0.0.1:0", "--http=127.0.0.1:0", "--peer=off", "--memory=128MiB",
        "--log-bytes=256MiB", "--log-level=error", NULL};
    char *argv[sizeof words / sizeof *words], *variables[] = {secret, NULL};
    pid_t node;
    memcpy(argv, words, sizeof words);
    snprintf(folder, sizeof folder, "%s/duramen-import-XXXXXX", cli_temporary_folder());
    snprintf(secret, sizeof secret, "DURAMEN_REQUIREPASS=%s", password);
    if (setsid() < 0 || mkdtemp(folder) == NULL) _exit(CLI_FAILED);
    /* the tarball's launcher runs the dynamic loader itself, and gives its own path as argv[0] */
    const char *self = getauxval(AT_BASE) == 0 ? program_invocation_name : "/proc/self/exe";
    if (posix_spawn(&node, self, NULL, NULL, argv, variables) == 0) {
        close(STDOUT_FILENO);
        (void)!read(STDIN_FILENO, &byte, 1); /* a signal ends the node, too */
        (void)kill(node, SIGKILL);
        (void)TEMP_FAILURE_RETRY(waitpid(node, NULL, 0));
    }
    _exit(nftw(folder, remove_entry, 8, FTW_DEPTH | FTW_PHYS) != 0);
}

bool scratch_node_start(struct scratch_node *node, uint64_t databases)
{
    unsigned long long secret[2];
    char ready[256] = "", address[OPTION_ADDRESS_SIZE];
    int in[2], out[2];
    *node = (struct scratch_node){.lifeline = -1};
    if (getrandom(secret, sizeof secret, 0) < 0 || pipe2(in, O_CLOEXEC) != 0 ||
        pipe2(out, O_CLOEXEC) != 0)
        return cli_complain("no temporary node can be started: %m");
    snprintf(node->access.login.password, CLI_PASSWORD_SIZE, "%llx-%llx", secret[0], secret[1]);
    node->keeper = fork();
    if (node->keeper == 0 && (dup2(in[0], STDIN_FILENO) < 0 || dup2(out[1], STDOUT_FILENO) < 0))
        _exit(CLI_FAILED);
    close(in[0]);
    close(out[1]);
    if (node->keeper == 0) {
        close(in[1]);
        keep(node->access.login.password, databases);
    }
    node->lifeline = in[1];
    bool is_ready = read(out[0], ready, sizeof ready - 1) > 0 &&
        sscanf(ready, "ready resp=%95s", address) == 1 &&
        operator_add_node(&node->access, bytes_of_text(address));
    close(out[0]);
    return is_ready ||
        cli_complain("--merge replays commands in a temporary node, which cannot start in %s; set "
                     "TMPDIR to a directory that has free space",
            cli_temporary_folder());
}

void scratch_node_stop(struct scratch_node *node)
{
    if (node->lifeline >= 0) close(node->lifeline);
    if (node->keeper > 0) (void)TEMP_FAILURE_RETRY(waitpid(node->keeper, NULL, 0));
}

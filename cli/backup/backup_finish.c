#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/backup/backup.h"
#include "cli/backup/salvage.h"

/* What follows a verified backup: the operator's command, the cluster's record of the success, the result. */

/* The shell gets the file's path as an argument, never as a part of its text. Returns an errno. */
static int start_command(const char *command, const char *path, pid_t *pid_out)
{
    /* a program's name alone could not get at $1 otherwise */
    bool is_program = command[strcspn(command, " \t\n|&;<>()$`\\\"'=#")] == '\0';
    char *text, shell[] = "sh", flag[] = "-c";
    if (setenv("DURAMEN_BACKUP_FILE", path, 1) != 0 ||
        asprintf(&text, "%s%s", command, is_program ? " \"$1\"" : "") < 0)
        return ENOMEM;
    char *arguments[] = {shell, flag, text, shell, (char *)path, NULL};
    sigset_t none, all;
    sigemptyset(&none);
    sigfillset(&all);
    posix_spawnattr_t attributes;
    posix_spawnattr_init(&attributes);
    posix_spawnattr_setsigmask(&attributes, &none);
    posix_spawnattr_setsigdefault(&attributes, &all);
    posix_spawnattr_setflags(
        &attributes, POSIX_SPAWN_SETSID | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF);
    posix_spawn_file_actions_t files;
    posix_spawn_file_actions_init(&files);
    int error = posix_spawn_file_actions_addopen(&files, STDIN_FILENO, "/dev/null", O_RDONLY, 0);
    /* standard output is for results */
    if (error == 0) error = posix_spawn_file_actions_adddup2(&files, STDERR_FILENO, STDOUT_FILENO);
    if (error == 0)
        error = posix_spawn(pid_out, "/bin/sh", &files, &attributes, arguments, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    free(text);
    return error;
}

/* The process is not reaped, so that its id goes on naming its group. */
static bool ends_within(pid_t pid, double seconds)
{
    enum { STEP_MS = 10 };
    for (double end = cli_now_s() + seconds; cli_now_s() < end; usleep(STEP_MS * 1000)) {
        siginfo_t info = {0};
        if (waitid(P_PID, (id_t)pid, &info, WEXITED | WNOHANG | WNOWAIT) != 0 || info.si_pid != 0)
            return true;
    }
    return false;
}

/* False: `how` says how it has failed. */
static bool run_command(const struct backup_input *input, const char *path, char *how, size_t size)
{
    enum { GRACE_S = 5 };
    pid_t pid = 0;
    int status = 0;
    backup_stop_hold(true);
    int error = start_command(input->after, path, &pid);
    backup_stop_ends(error == 0 ? pid : 0);
    backup_stop_hold(false);
    if (error != 0) {
        snprintf(how, size, "could not be started (%s)", strerror(error));
        return false;
    }
    bool in_time = ends_within(pid, (double)input->after_ms / 1000);
    if (!in_time) {
        kill(-pid, SIGTERM);
        (void)ends_within(pid, GRACE_S);
        kill(-pid, SIGKILL);
    }
    backup_stop_ends(0);
    if (waitpid(pid, &status, 0) != pid) {
        snprintf(how, size, "could not be waited for (%m)");
    } else if (!in_time) {
        snprintf(how, size, "ran longer than --after-timeout and was stopped");
    } else if (WIFSIGNALED(status)) {
        snprintf(how, size, "was killed by signal %d", WTERMSIG(status));
    } else if (WEXITSTATUS(status) != 0) {
        snprintf(how, size, "failed with exit code %d", WEXITSTATUS(status));
    } else {
        return true;
    }
    return false;
}

/* The backup is good whether or not the cluster takes note of it. */
static bool record_success(struct operator_input *input, const struct backup_info *info)
{
    enum { WITHIN_MS = 10000, TIMES = 3 };
    char path[80];
    snprintf(path, sizeof path, "/backup/verified?cluster=%s", info->cluster_id);
    for (int time = 1;; time++) {
        struct client_request request = {.path = path, .post = true, .within_ms = WITHIN_MS};
        enum err err = operator_try(input, &request);
        buffer_deinit(&request.answer);
        if (err == OK) return true;
        if (request.status == 404) return false; /* an older node, which shows no such time */
        if (request.status >= 500 && time < TIMES) continue; /* an election */
        cli_complain("the backup is good, but /status and /metrics will not show its time: %s",
            request.detail);
        return false;
    }
}

static void print_text(const char *name, const struct backup_info *info, const json_t *removed)
{
    printf("%s: %llu entries as of LSN %llu, %s, %schecked\n", name,
        (unsigned long long)info->entries, (unsigned long long)info->end_lsn,
        cli_bytes((double)info->bytes).text, info->encrypted ? "encrypted, " : "");
    JSON_EACH (removed, path) {
        printf("%s: removed\n", json_string_value(path));
    }
}

static int print_json(
    const char *name, const struct backup_info *info, json_t *removed, json_t *kept, bool recorded)
{
    json_t *result = json_pack("{s:o,s:s,s:I,s:I,s:I,s:I,s:I,s:b,s:o,s:b,s:o}", "file",
        result_text(name), "cluster_id", info->cluster_id, "started_ms", (json_int_t)info->wall_ms,
        "keys", (json_int_t)info->keys, "entries", (json_int_t)info->entries, "lsn",
        (json_int_t)info->end_lsn, "bytes", (json_int_t)info->bytes, "encrypted", info->encrypted,
        "removed", removed != NULL ? json_incref(removed) : json_array(), "recorded", recorded,
        "kept", kept != NULL ? json_incref(kept) : json_array());
    return result_print(salvage_add_json(result, &info->losses));
}

int backup_finish(struct backup_input *input, const char *path, const char *name,
    const struct backup_info *info, json_t *removed, json_t *kept)
{
    char how[128];
    if (!output_json()) print_text(name, info, removed);
    fflush(stdout);
    if (salvage_conclude(&info->losses, name) != CLI_DONE) return CLI_FAILED;
    if (input->after != NULL && !run_command(input, path, how, sizeof how)) {
        return cli_fail("after_failed",
            "%s is a good backup, but the --after command %s; fix that, and run it on this file",
            name, how);
    }
    /* what one node has by itself may be old */
    bool recorded = !input->operator.local && !input->operator.salvage &&
                     record_success(&input->operator, info);
    int code = output_json() ? print_json(name, info, removed, kept, recorded) : CLI_DONE;
    fflush(stdout);
    return code;
}

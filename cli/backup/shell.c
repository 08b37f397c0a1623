#define _GNU_SOURCE
#include "cli/backup/shell.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "cli/common/cli.h"

/* The shell gets the file's path as an argument, never as a part of its text. Returns an errno. */
static int start_command(const char *command, const char *path, int out_fd, pid_t *pid_out)
{
    /* a program's name alone could not get at $1 otherwise */
    bool is_program = path != NULL && command[strcspn(command, " \t\n|&;<>()$`\\\"'=#")] == '\0';
    char *text, shell[] = "sh", flag[] = "-c";
    if ((path != NULL && setenv("DURAMEN_BACKUP_FILE", path, 1) != 0) ||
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
    if (error == 0) error = posix_spawn_file_actions_adddup2(&files, out_fd, STDOUT_FILENO);
    if (error == 0)
        error = posix_spawn(pid_out, "/bin/sh", &files, &attributes, arguments, environ);
    posix_spawn_file_actions_destroy(&files);
    posix_spawnattr_destroy(&attributes);
    free(text);
    return error;
}

void shell_start(struct shell *shell, const char *command, const char *path, int out_fd)
{
    shell->began_s = cli_now_s();
    int error = start_command(command, path, out_fd, &shell->pid);
    if (error == 0) return;
    shell->pid = 0;
    snprintf(shell->failure, sizeof shell->failure, "could not be started (%s)", strerror(error));
}

static void reap_command(struct shell *shell)
{
    char *how = shell->failure;
    size_t size = sizeof shell->failure;
    int status = 0;
    if (waitpid(shell->pid, &status, 0) != shell->pid) {
        snprintf(how, size, "could not be waited for (%m)");
    } else if (shell->is_late) {
        snprintf(how, size, "ran longer than %s and was stopped", shell->limit_name);
    } else if (WIFSIGNALED(status)) {
        snprintf(how, size, "was killed by signal %d", WTERMSIG(status));
    } else if (WEXITSTATUS(status) != 0) {
        snprintf(how, size, "failed with exit code %d", WEXITSTATUS(status));
    }
    shell->pid = 0;
}

bool shell_has_ended(struct shell *shell)
{
    enum { GRACE_S = 5 };
    siginfo_t info = {0};
    if (shell->pid == 0) return true;
    /* the process is not reaped yet, so that its id goes on naming its group */
    bool runs = waitid(P_PID, (id_t)shell->pid, &info, WEXITED | WNOHANG | WNOWAIT) == 0 &&
        info.si_pid == 0;
    double late_s = cli_now_s() - shell->began_s - shell->limit_s;
    if (runs && late_s > 0 && !shell->is_late) {
        shell->is_late = true;
        kill(-shell->pid, SIGTERM);
    }
    if (runs && late_s < GRACE_S) return false;
    if (shell->is_late) kill(-shell->pid, SIGKILL);
    reap_command(shell);
    return true;
}

bool shell_wait(struct shell *shell)
{
    while (!shell_has_ended(shell))
        usleep(SHELL_POLL_US);
    return shell->failure[0] == '\0';
}

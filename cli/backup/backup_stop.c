#define _GNU_SOURCE
#include <stdatomic.h>
#include <unistd.h>

#include "base/signals.h"
#include "cli/backup/backup.h"

/* A backup has to be safe against kill -9 anyway, so a stop waits for nothing. It only takes away what would be left
 * behind. A handler gets no argument: hence the state of the process. */

static const int signals[] = {SIGTERM, SIGINT, SIGHUP, 0};
static _Atomic(const char *) partial_path;
static _Atomic(pid_t) command_group;
static atomic_bool stop_is_normal;

static void stop(int number)
{
    if (partial_path != NULL) unlink(partial_path);
    partial_path = NULL;
    if (command_group != 0) kill(-command_group, SIGTERM);
    if (stop_is_normal) _exit(CLI_DONE);
    signal(number, SIG_DFL);
    raise(number);
}

void backup_stop_catch(bool is_normal)
{
    struct sigaction action = {.sa_handler = stop, .sa_mask = signal_set(signals)}, before;
    stop_is_normal = is_normal;
    for (size_t i = 0; signals[i] != 0; i++) {
        /* under nohup, SIGHUP stays ignored */
        if (sigaction(signals[i], NULL, &before) == 0 && before.sa_handler != SIG_IGN)
            sigaction(signals[i], &action, NULL);
    }
}

void backup_stop_hold(bool held)
{
    sigset_t set = signal_set(signals);
    pthread_sigmask(held ? SIG_BLOCK : SIG_UNBLOCK, &set, NULL);
}

void backup_stop_removes(const char *path)
{
    partial_path = path;
}

void backup_stop_ends(pid_t group)
{
    command_group = group;
}

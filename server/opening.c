#define _GNU_SOURCE
#include "server/opening.h"

#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/eventfd.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/logger.h"
#include "server/peer.h"

enum { CRASHES = 2 };

static const int crash_signals[] = {SIGSEGV, SIGBUS, SIGABRT, SIGILL, SIGFPE};
enum { CRASH_SIGNALS = sizeof crash_signals / sizeof *crash_signals };

/* A signal handler has no argument of ours: where it writes, and what it stands before. It is installed once and stays,
 * since others may have been put before it meanwhile. */
static atomic_int mark_fd = -1;
static struct sigaction after[CRASH_SIGNALS];
static pthread_once_t once = PTHREAD_ONCE_INIT;

static void on_crash(int number)
{
    int fd = atomic_exchange(&mark_fd, -1);
    if (fd >= 0) (void)!write(fd, "x", 1);
    for (size_t i = 0; i < CRASH_SIGNALS; i++) {
        if (crash_signals[i] == number) sigaction(number, &after[i], NULL);
    }
    raise(number); /* as if this handler had not been: delivered when it returns */
}

static void install(void)
{
    struct sigaction action = {.sa_handler = on_crash};
    for (size_t i = 0; i < CRASH_SIGNALS; i++)
        sigaction(crash_signals[i], &action, &after[i]);
}

static void watch(void *ctx)
{
    struct opening *opening = ctx;
    struct pollfd wait[] = {
        {.fd = opening->signal_fd, .events = POLLIN}, {.fd = opening->end_fd, .events = POLLIN}};
    while (poll(wait, 2, -1) < 0) {
    }
    if (wait[1].revents != 0) return;
    _exit(SERVER_FAIL(0, "stopped while the data was being opened; nothing is lost"));
}

bool opening_begins(struct opening *opening, const struct folder *folder, int signal_fd)
{
    *opening = (struct opening){.signal_fd = signal_fd};
    snprintf(opening->path, sizeof opening->path, "%s/opening", folder->path);
    struct stat status;
    bool crashed = stat(opening->path, &status) == 0 && status.st_size >= CRASHES;
    int fd = open(opening->path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC | O_NOFOLLOW, 0600);
    /* without the mark, only the operator can tell */
    if (fd < 0)
        log_warn("the file that counts crashed starts cannot be written; check the data "
                 "directory's permissions and free space",
            "path=%s", opening->path);
    atomic_store(&mark_fd, fd);
    pthread_once(&once, install);
    opening->end_fd = eventfd(0, EFD_CLOEXEC);
    struct thread_config config = {.name = "opening", .run = watch, .ctx = opening};
    /* without a watcher, a signal is seen when the data is open */
    if (opening->end_fd >= 0) (void)!thread_start(&opening->watcher, config);
    return crashed;
}

void opening_ends(struct opening *opening)
{
    if (opening->watcher.started && eventfd_write(opening->end_fd, 1) == 0)
        thread_join(&opening->watcher);
    if (opening->end_fd >= 0) close(opening->end_fd);
    int fd = atomic_exchange(&mark_fd, -1);
    if (fd >= 0) close(fd);
    (void)unlink(opening->path); /* absent is as good */
}

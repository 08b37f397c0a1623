#define _GNU_SOURCE
#include "cli/common/guard.h"

#include <ctype.h>
#include <dirent.h>
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/io.h"
#include "base/units.h"
#include "cli/common/cli.h"

/* Three processes: the one that was started (the caller), the guard, the command. What the command starts, and leaves
 * behind, becomes the guard's child (PR_SET_CHILD_SUBREAPER), whatever group or session it has gone to: so the guard
 * can end all of it. If somebody kills the guard, the caller is next in that line, and does the same.
 *
 * With a terminal the command is in the caller's group, which the terminal speaks to; else in one of its own. The guard
 * is always alone in its group, so that it gets what the caller passes on, and nothing else. */

enum {
    STOP_MS = 5000, /* that a command has to end before it is killed */
    LEAST_MS = 10,
    LOOK_MS = 500, /* a machine that slept wakes up within a wait, which did not count that */
};

/* In memory that caller and guard share. */
struct guard {
    atomic_ullong ends_ns;
    atomic_bool over;
    int news; /* eventfd: `over` */
    uint64_t spare_ns;
    pid_t pid; /* the guard's */
    pid_t group; /* the caller's, if it has a terminal; else 0 */
    int signals; /* signalfd, each process's own */
    /* what the guard has seen: */
    bool told; /* the command has ended, with: */
    int status;
    bool stopped; /* as its time was over */
    bool done; /* all that had to end has */
};

struct guard *guard_new(uint64_t spare_ns)
{
    struct guard *guard =
        mmap(NULL, sizeof *guard, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (guard == MAP_FAILED) return NULL;
    *guard = (struct guard){
        .spare_ns = spare_ns < STOP_MS * MILLISECOND ? spare_ns : STOP_MS * MILLISECOND,
        .signals = -1};
    guard->news = eventfd(0, EFD_CLOEXEC);
    return guard;
}

void guard_free(struct guard *guard)
{
    if (guard->news >= 0) close(guard->news);
    if (guard->signals >= 0) close(guard->signals);
    munmap(guard, sizeof *guard);
}

void guard_extend(struct guard *guard, uint64_t ends_ns)
{
    atomic_store(&guard->ends_ns, ends_ns);
}

uint64_t guard_ends_ns(const struct guard *guard)
{
    return atomic_load(&guard->ends_ns);
}

void guard_end(struct guard *guard)
{
    atomic_store(&guard->over, true);
    (void)eventfd_write(guard->news, 1); /* cannot fail: nobody else writes there */
}

/* ---- what is to be ended ---- */

/* The parent that /proc says a process has; 0: it is gone. */
static pid_t parent_of(const char *name)
{
    char path[300], text[512];
    snprintf(path, sizeof path, "/proc/%s/stat", name);
    FILE *file = fopen(path, "re");
    size_t size = file == NULL ? 0 : fread(text, 1, sizeof text - 1, file);
    if (file != NULL) fclose(file);
    text[size] = '\0';
    int parent = 0;
    /* the program's name is in brackets, and may have some itself */
    const char *behind = strrchr(text, ')');
    return behind != NULL && sscanf(behind, ") %*c %d", &parent) == 1 ? parent : 0;
}

static void signal_children(int number)
{
    DIR *folder = opendir("/proc");
    const struct dirent *entry;
    while (folder != NULL && (entry = readdir(folder)) != NULL) {
        if (isdigit((unsigned char)entry->d_name[0]) && parent_of(entry->d_name) == getpid())
            kill((pid_t)strtol(entry->d_name, NULL, 10), number);
    }
    if (folder != NULL) closedir(folder);
}

/* Kills all children, and then theirs, which come to this process. */
static void kill_all(void)
{
    do {
        signal_children(SIGKILL);
    } while (waitpid(-1, NULL, 0) > 0 || errno == EINTR);
}

/* ---- the guard ---- */

struct watch {
    struct guard *guard;
    pid_t command;
    int caller; /* readable when that has ended */
    bool signalled; /* it was sent a signal, which may be why it ends, whatever its status says */
    bool asked; /* to end, by this process, which kills it at: */
    uint64_t kill_ns;
};

/* To the command, and to its group if it has one; or to what is left of it. */
static void pass_on(const struct watch *watch, int number)
{
    if (watch->guard->told) {
        signal_children(number);
    } else {
        kill(watch->guard->group == 0 ? -watch->command : watch->command, number);
    }
}

/* Waits for a signal, the caller's end or the next moment that matters. */
static void pause_for(const struct watch *watch)
{
    const struct guard *guard = watch->guard;
    uint64_t now = clock_now_ns();
    uint64_t next_ns = watch->asked ? watch->kill_ns : guard_ends_ns(guard) - guard->spare_ns;
    uint64_t ms = next_ns > now ? (next_ns - now) / MILLISECOND + 1 : LEAST_MS;
    struct pollfd fds[] = {{.fd = guard->signals, .events = POLLIN},
        {.fd = watch->caller, .events = POLLIN},
        {.fd = watch->asked ? -1 : guard->news, .events = POLLIN}};
    (void)poll(fds, 3, ms < LOOK_MS ? (int)ms : LOOK_MS);
    if (fds[1].revents == 0) return;
    /* nobody renews the right, or passes anything on */
    pass_on(watch, SIGKILL); /* it does not need /proc */
    kill_all();
    _exit(CLI_FAILED);
}

static void take_signals(struct watch *watch)
{
    struct signalfd_siginfo signal;
    while (read(watch->guard->signals, &signal, sizeof signal) == sizeof signal) {
        int number = (int)signal.ssi_signo;
        if (number == SIGCHLD) continue;
        watch->signalled = true;
        pass_on(watch, number);
    }
}

/* Asks all to end, who may do so while nobody else can have the right. To kill them takes a moment, too. */
static void ask_to_end(struct watch *watch)
{
    uint64_t last_ns = guard_ends_ns(watch->guard) - watch->guard->spare_ns / 4;
    watch->asked = true;
    watch->kill_ns = clock_now_ns() + STOP_MS * MILLISECOND;
    if (watch->kill_ns > last_ns) watch->kill_ns = last_ns;
    pass_on(watch, SIGTERM);
}

static void end_in_time(struct watch *watch)
{
    struct guard *guard = watch->guard;
    bool over = atomic_load(&guard->over);
    uint64_t now = clock_now_ns();
    if (!watch->asked && (over || now + guard->spare_ns >= guard_ends_ns(guard))) {
        guard->stopped = true;
        ask_to_end(watch);
    }
    if (watch->asked && (now >= watch->kill_ns || (over && !guard->stopped))) {
        pass_on(watch, SIGKILL);
        signal_children(SIGKILL);
    }
}

/* Collects what has ended. True: the command has; or, if `all`, everything. */
static bool has_ended(const struct watch *watch, bool all)
{
    int status;
    pid_t pid;
    while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
        if (pid != watch->command) continue;
        watch->guard->status = status;
        watch->guard->told = true;
    }
    return all ? pid < 0 && errno == ECHILD : watch->guard->told;
}

static void wait_for(struct watch *watch, bool all)
{
    while (!has_ended(watch, all)) {
        pause_for(watch);
        take_signals(watch);
        end_in_time(watch);
    }
}

/* A command that ends by itself may leave others behind, as it always could. If it was ended, they have to go, too. */
[[noreturn]] static void guard_command(struct watch *watch)
{
    wait_for(watch, false);
    if (watch->asked || watch->signalled || WIFSIGNALED(watch->guard->status)) {
        if (watch->asked) {
            pass_on(watch, SIGTERM);
        } else {
            ask_to_end(watch);
        }
        wait_for(watch, true);
    }
    watch->guard->done = true;
    _exit(CLI_DONE);
}

/* ---- the start ---- */

[[noreturn]] static void run_command(
    const struct guard *guard, char **command, pid_t parent, const sigset_t *mask)
{
    setpgid(0, guard->group);
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    if (getppid() != parent) _exit(CLI_FAILED);
    signal(SIGXFSZ, SIG_DFL);
    sigprocmask(SIG_SETMASK, mask, NULL);
    execvp(command[0], command);
    int code = errno == ENOENT ? 127 : 126;
    cli_complain("%s cannot be run: %m; check its name, its permissions and PATH", command[0]);
    _exit(code);
}

[[noreturn]] static void run_guard(
    struct guard *guard, char **command, pid_t caller, const sigset_t *mask)
{
    struct watch watch = {.guard = guard};
    pid_t self = getpid();
    setpgid(0, 0);
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    watch.caller = (int)syscall(SYS_pidfd_open, caller, 0);
    if (watch.caller < 0 || getppid() != caller) _exit(CLI_FAILED);
    watch.command = fork();
    if (watch.command == 0) run_command(guard, command, self, mask);
    if (watch.command < 0) _exit(CLI_FAILED);
    setpgid(watch.command, guard->group == 0 ? watch.command : guard->group);
    guard_command(&watch);
}

static bool has_terminal(void)
{
    FILE *terminal = fopen("/dev/tty", "re");
    if (terminal == NULL) return false;
    fclose(terminal);
    return true;
}

/* All that would end this process. Not those by which a terminal stops it: then the guard alone looks at the clock. */
static void watched_signals(sigset_t *set)
{
    sigfillset(set);
    for (const int *each =
             (const int[]){SIGTSTP, SIGTTIN, SIGTTOU, SIGCONT, SIGWINCH, SIGURG, SIGPIPE, 0};
        *each != 0; each++)
        sigdelset(set, *each);
}

bool guard_start(struct guard *guard, char **command)
{
    sigset_t watched, before;
    watched_signals(&watched);
    sigprocmask(SIG_BLOCK, &watched, &before);
    guard->signals = signalfd(-1, &watched, SFD_CLOEXEC | SFD_NONBLOCK);
    guard->group = has_terminal() ? getpgrp() : 0;
    prctl(PR_SET_CHILD_SUBREAPER, 1);
    pid_t caller = getpid();
    pid_t pid = guard->news >= 0 && guard->signals >= 0 ? fork() : -1;
    if (pid == 0) run_guard(guard, command, caller, &before);
    guard->pid = pid;
    if (pid > 0) setpgid(pid, pid);
    return pid > 0;
}

/* ---- the caller ---- */

bool guard_wait(struct guard *guard, int *status_out)
{
    struct pollfd ready = {.fd = guard->signals, .events = POLLIN};
    struct signalfd_siginfo signal;
    while (waitpid(guard->pid, NULL, WNOHANG) == 0) {
        (void)poll(&ready, 1, LOOK_MS);
        while (read(guard->signals, &signal, sizeof signal) == sizeof signal) {
            /* the terminal has told the command itself */
            bool passed = guard->group != 0 && signal.ssi_code == SI_KERNEL;
            if (signal.ssi_signo != SIGCHLD && !passed) kill(guard->pid, (int)signal.ssi_signo);
        }
    }
    if (!guard->done) { /* somebody has killed it */
        kill_all();
        return false;
    }
    *status_out = guard->status;
    return !guard->stopped;
}

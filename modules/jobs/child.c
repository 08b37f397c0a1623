/* vfork() and not posix_spawn: only so can a process get its limits before it runs. Until it executes its file, the
 * child uses the memory of this process, whose thread waits: no pages are copied, however many there are, and it leaves
 * its error where this process finds it. No handler of a signal may run in it, so all signals are blocked before, and
 * have no handlers when they are no longer blocked.
 *
 * One epoll instance stands for all that can happen to the child: it writes, it ends, its time is over. Nobody waits
 * at it; a step looks at everything. */

#define _GNU_SOURCE
#include "modules/jobs/child.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/text.h"

enum { PIPE_SIZE = 64 << 10, READS_MAX = 16 };

/* ---- what may be started ---- */

static enum err refuse(char *reason, enum err err, const char *name, const char *sentence)
{
    snprintf(reason, CHILD_REASON_SIZE, "%.80s %s", name, sentence);
    return err;
}

/* About what the system has just refused. */
static enum err refuse_errno(char *reason, const char *name)
{
    enum err err = err_from_errno(errno);
    snprintf(reason, CHILD_REASON_SIZE, "%.80s: %m", name);
    return err;
}

/* Refuses a file or folder that a user other than the node's or root can change. */
static enum err check_owner(const struct stat *status, const char *name, char *reason)
{
    bool trusted = status->st_uid == geteuid() || status->st_uid == 0;
    if (trusted && (status->st_mode & (S_IWGRP | S_IWOTH)) == 0) return OK;
    return refuse(reason, ERR_PERMISSION, name,
        "can be changed by others: it has to belong to the node's user or root (chown), "
        "and only its owner may write it (chmod go-w)");
}

static enum err check_file(int folder, const char *name, char *reason)
{
    struct stat status;
    if (name == NULL || name[0] == '\0' || name[0] == '.' || strchr(name, '/') != NULL ||
        strlen(name) > CHILD_NAME_MAX)
        return refuse(reason, ERR_INVALID, "an executable",
            "is called by its name alone, which has no / and does not begin with a dot");
    if (fstatat(folder, name, &status, AT_SYMLINK_NOFOLLOW) != 0) return refuse_errno(reason, name);
    if (!S_ISREG(status.st_mode))
        return refuse(
            reason, ERR_PERMISSION, name, "is not a regular file (and links are not followed)");
    TRY(check_owner(&status, name, reason));
    if (faccessat(folder, name, X_OK, AT_EACCESS) != 0)
        return refuse(reason, ERR_PERMISSION, name, "cannot be executed (chmod +x)");
    return OK;
}

static enum err open_folder(const struct child_command *command, int *folder_out, char *reason)
{
    struct stat status;
    int folder = open(command->folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0) return refuse_errno(reason, command->folder);
    enum err err = fstat(folder, &status) == 0 ? check_owner(&status, command->folder, reason)
                                               : refuse_errno(reason, command->folder);
    if (err == OK) err = check_file(folder, command->arguments[0], reason);
    if (err != OK) {
        close(folder);
        return err;
    }
    *folder_out = folder;
    return OK;
}

/* ---- the start ---- */

struct start {
    const struct child_command *command;
    int folder, output, changes, errors;
    pid_t parent;
    char path[CHILD_NAME_MAX + 3]; /* from the folder */
    volatile int error; /* an errno value */
};

static void limit(unsigned resource, uint64_t max)
{
    struct rlimit both = {.rlim_cur = max, .rlim_max = max};
    (void)!setrlimit(resource, &both); /* fails only where there is a lower limit already */
}

/* The system shall sooner do without this process than without the node. */
static void stand_back(void)
{
    int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    (void)!write(fd, "1000", 4); /* it is only a wish */
    setpriority(PRIO_PROCESS, 0, 10);
}

/* The last one may take the place of any of the others, which are done with, or be there already. */
static bool take_streams(const struct start *start)
{
    int none = open("/dev/null", O_RDONLY | O_CLOEXEC);
    return none >= 0 && dup2(none, STDIN_FILENO) >= 0 && dup2(start->output, STDOUT_FILENO) >= 0 &&
        dup2(start->errors, STDERR_FILENO) >= 0 && dup2(start->changes, CHILD_CHANGES) >= 0 &&
        fcntl(CHILD_CHANGES, F_SETFD, 0) == 0;
}

/* In the child, which never leaves this function. */
static _Noreturn void become(struct start *start)
{
    const struct child_command *command = start->command;
    struct sigaction plain = {.sa_handler = SIG_DFL};
    sigset_t none;
    sigemptyset(&none);
    for (int number = 1; number < NSIG; number++)
        sigaction(number, &plain, NULL);
    stand_back();
    limit(RLIMIT_CORE, 0);
    bool ready = setpgid(0, 0) == 0 && prctl(PR_SET_PDEATHSIG, SIGKILL) == 0 &&
        prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) == 0 && fchdir(start->folder) == 0 &&
        take_streams(start) && syscall(SYS_close_range, CHILD_CHANGES + 1, ~0U, 0) == 0;
    if (ready && getppid() == start->parent) {
        sigprocmask(SIG_SETMASK, &none, NULL);
        /* at last: this process's memory may be over the limit already, and then not even the stack can grow */
        if (command->memory_max > 0) limit(RLIMIT_AS, command->memory_max);
        execve(start->path, (char *const *)command->arguments, (char *const *)command->environment);
    }
    start->error = errno;
    _exit(127);
}

static pid_t start_process(struct start *start)
{
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_BLOCK, &all, &before);
    pid_t pid = vfork();
    if (pid == 0) become(start);
    int error = errno;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    errno = error;
    return pid;
}

/* ---- why one does not run ---- */

enum { FRONT_SIZE = 4096 };

/* The front of the file; empty if this process cannot read it. */
static struct bytes read_front(int folder, const char *name, char front[FRONT_SIZE])
{
    int fd = openat(folder, name, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    ssize_t size = fd < 0 ? 0 : read(fd, front, FRONT_SIZE);
    if (fd >= 0) close(fd);
    return bytes_of(front, size > 0 ? (size_t)size : 0);
}

static const char *flaw_of(struct bytes front)
{
    struct bytes text;
    bool executable = bytes_have_prefix(front, bytes_of_text("\177ELF"));
    const char *wrong = executable ? NULL : text_open(front, &text);
    if (executable || wrong != NULL) return wrong;
    if (!bytes_have_prefix(text, bytes_of_text("#!"))) return NULL;
    if (text.size < front.size) return "has a byte-order mark before its #!; save it without";
    if (memmem(text.at, text.size, "\r\n", 2) != NULL)
        return "has lines that end with CR LF, as on Windows; save it with LF";
    if (memchr(text.at, '\r', text.size) != NULL)
        return "has lines that end with CR; save it with LF";
    for (size_t i = 0; i < text.size && text.at[i] != '\n'; i++) {
        if (text_blank(bytes_of(text.at + i, text.size - i)) > 1)
            return "has whitespace in its #! line that is not a plain space";
    }
    return NULL;
}

const char *child_flaw(const char *folder, const char *name)
{
    char front[FRONT_SIZE];
    int fd = open(folder, O_PATH | O_DIRECTORY | O_CLOEXEC);
    const char *flaw = fd < 0 ? NULL : flaw_of(read_front(fd, name, front));
    if (fd >= 0) close(fd);
    return flaw;
}

/* The file was there, and the system has refused to run it. */
static enum err refuse_file(const struct start *start, char *reason)
{
    const char *name = start->command->arguments[0];
    char front[FRONT_SIZE];
    struct bytes line = {0}, text = read_front(start->folder, name, front);
    const char *flaw = flaw_of(text);
    bool there = faccessat(start->folder, name, F_OK, 0) == 0;
    errno = start->error;
    if (!there || (errno != ENOENT && errno != ENOEXEC)) return refuse_errno(reason, name);
    if (flaw != NULL) return refuse(reason, ERR_INVALID, name, flaw);
    if (errno == ENOEXEC)
        return refuse(
            reason, ERR_INVALID, name, "is not a program for this machine, and has no #! line");
    if (!bytes_have_prefix(text, bytes_of_text("#!")) || !text_line(&text, &line))
        return refuse(reason, ERR_INVALID, name, "needs a loader that is not there");
    snprintf(reason, CHILD_REASON_SIZE, "%.80s begins with %.*s, which is not there", name,
        line.size < 80 ? (int)line.size : 80, (const char *)line.at);
    return ERR_INVALID;
}

static enum err start_in(struct child *child, struct start start, char *reason)
{
    const struct child_command *command = start.command;
    snprintf(start.path, sizeof start.path, "./%s", command->arguments[0]);
    child->pid = start_process(&start);
    if (child->pid < 0) return refuse_errno(reason, command->arguments[0]);
    if (start.error == 0) return OK;
    waitpid(child->pid, NULL, 0);
    child->pid = 0;
    return refuse_file(&start, reason);
}

/* ---- while it runs ---- */

static bool watch(const struct child *child, int fd)
{
    struct epoll_event event = {.events = EPOLLIN};
    return fd >= 0 && epoll_ctl(child->ready_fd, EPOLL_CTL_ADD, fd, &event) == 0;
}

static bool watch_all(struct child *child, uint32_t time_ms)
{
    struct itimerspec time = {
        .it_value = {.tv_sec = time_ms / 1000, .tv_nsec = time_ms % 1000 * 1000000L}};
    child->ready_fd = epoll_create1(EPOLL_CLOEXEC);
    child->timer_fd = timerfd_create(CLOCK_MONOTONIC, TFD_CLOEXEC | TFD_NONBLOCK);
    return child->ready_fd >= 0 && watch(child, child->timer_fd) &&
        watch(child, child->output_fd) && watch(child, child->changes_fd) &&
        watch(child, child->errors_fd) && timerfd_settime(child->timer_fd, 0, &time, NULL) == 0;
}

static void close_fd(int *fd)
{
    if (*fd >= 0) close(*fd);
    *fd = -1;
}

/* A pipe of which this process reads without waiting. */
static bool open_pipe(int *read_out, int *write_out)
{
    int both[2];
    if (pipe2(both, O_CLOEXEC) != 0) return false;
    *read_out = both[0];
    *write_out = both[1];
    return fcntl(both[0], F_SETFL, O_NONBLOCK) == 0;
}

enum err child_start(
    struct child *child, const struct child_command *command, char reason_out[CHILD_REASON_SIZE])
{
    struct start start = {
        .command = command, .output = -1, .changes = -1, .errors = -1, .parent = getpid()};
    TRY(open_folder(command, &start.folder, reason_out));
    struct child started = {.ready_fd = -1,
        .process_fd = -1,
        .timer_fd = -1,
        .output_fd = -1,
        .changes_fd = -1,
        .errors_fd = -1,
        .output_max = command->output_max,
        .changes_max = command->changes_max};
    enum err err;
    if (!open_pipe(&started.output_fd, &start.output) ||
        !open_pipe(&started.changes_fd, &start.changes) ||
        !open_pipe(&started.errors_fd, &start.errors) || !watch_all(&started, command->time_ms)) {
        err = refuse_errno(reason_out, command->arguments[0]);
    } else if (start.folder <= STDERR_FILENO || start.output <= STDERR_FILENO ||
        start.changes <= STDERR_FILENO || start.errors <= STDERR_FILENO) {
        err = refuse(reason_out, ERR_UNSUPPORTED, command->arguments[0],
            "cannot be started by a node without standard input and output");
    } else {
        err = start_in(&started, start, reason_out);
    }
    if (err == OK) {
        started.process_fd = (int)syscall(SYS_pidfd_open, started.pid, 0);
        if (!watch(&started, started.process_fd))
            err = refuse_errno(reason_out, command->arguments[0]);
    }
    close_fd(&start.folder);
    close_fd(&start.output);
    close_fd(&start.changes);
    close_fd(&start.errors);
    if (err == OK) {
        *child = started;
    } else {
        child_close(&started);
    }
    return err;
}

/* The process is not waited for before all of its group is killed, so that its number is nobody else's. */
static void kill_group(const struct child *child)
{
    kill(-child->pid, SIGKILL);
}

static void end_for(struct child *child, enum child_end end)
{
    if (child->end != CHILD_RUNS) return;
    child->end = end;
    kill_group(child);
}

/* Appends what there is in a pipe, and closes it at its end. No more than a pipe can hold: whoever has left the group
 * may go on writing. */
static void take(int *fd, struct buffer *buffer, size_t max)
{
    for (int reads = 0; *fd >= 0 && reads < READS_MAX && buffer_view(buffer).size <= max; reads++) {
        void *at = buffer_reserve(buffer, PIPE_SIZE);
        ssize_t size = at == NULL ? 0 : read(*fd, at, PIPE_SIZE);
        if (size < 0 && errno == EAGAIN) return;
        if (size > 0) {
            buffer_wrote(buffer, (size_t)size);
        } else {
            close_fd(fd);
        }
    }
}

static void take_limited(struct child *child, int *fd, struct buffer *buffer, size_t max)
{
    take(fd, buffer, max);
    size_t size = buffer_view(buffer).size;
    if (size > max) buffer->size -= size - max;
    if (size <= max && !buffer->failed) return;
    close_fd(fd);
    end_for(child, CHILD_TALKATIVE);
}

static void take_all(struct child *child)
{
    take_limited(child, &child->output_fd, &child->output, child->output_max);
    take_limited(child, &child->changes_fd, &child->changes, child->changes_max);
    take(&child->errors_fd, &child->errors, SIZE_MAX);
    size_t size = buffer_view(&child->errors).size;
    if (size > CHILD_ERRORS_MAX) buffer_consume(&child->errors, size - CHILD_ERRORS_MAX);
}

static bool has_ended(const struct child *child)
{
    siginfo_t ended = {0};
    return waitid(P_PID, (id_t)child->pid, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 &&
        ended.si_pid == child->pid;
}

bool child_step(struct child *child)
{
    uint64_t times;
    if (child->pid == 0) return true;
    take_all(child);
    if (!has_ended(child)) {
        if (read(child->timer_fd, &times, sizeof times) > 0) end_for(child, CHILD_LATE);
        return false;
    }
    int status = 0;
    kill_group(child); /* what it has left behind */
    take_all(child);
    waitpid(child->pid, &status, 0);
    child->pid = 0;
    if (child->end == CHILD_RUNS) {
        child->end = WIFSIGNALED(status) ? CHILD_SIGNALED : CHILD_EXITED;
        child->code = WIFSIGNALED(status) ? WTERMSIG(status) : WEXITSTATUS(status);
    }
    return true;
}

void child_close(struct child *child)
{
    if (child->pid > 0) {
        kill_group(child);
        waitpid(child->pid, NULL, 0);
    }
    child->pid = 0;
    close_fd(&child->ready_fd);
    close_fd(&child->process_fd);
    close_fd(&child->timer_fd);
    close_fd(&child->output_fd);
    close_fd(&child->changes_fd);
    close_fd(&child->errors_fd);
    buffer_deinit(&child->output);
    buffer_deinit(&child->changes);
    buffer_deinit(&child->errors);
}

/* The one source that sees libseccomp. The list is a part of what packaging/duramen.service allows, and every black-box
 * test runs its nodes with a filter that kills (tests/blackbox/lib.py). Several names stand for one call on
 * different machines and C libraries; those that this machine lacks are left out. */

#define _GNU_SOURCE
#include "server/seccomp.h"

#include <asm/termbits.h>
#include <errno.h>
#include <linux/fs.h>
#include <sched.h>
#include <seccomp.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

static const char allowed[] =
    /* files and folders */
    "access chmod close dup dup2 dup3 faccessat faccessat2 fadvise64 fallocate fchmod fchmodat "
    "fchown "
    "fcntl fdatasync flock fstat fstatfs fsync ftruncate getcwd getdents64 lseek lstat mkdir "
    "mkdirat newfstatat open openat pread64 pwrite64 pwritev pwritev2 read readlink readlinkat "
    "readv rename renameat renameat2 rmdir stat statfs statx syncfs umask unlink unlinkat write "
    "writev "
    "io_destroy io_getevents io_setup io_submit "
    /* memory */
    "brk madvise memfd_create mincore mlock mmap mprotect mremap munlock munmap "
    /* the network, and names */
    "accept accept4 bind connect getpeername getsockname getsockopt listen recvfrom recvmsg "
    "sendmmsg sendmsg sendto setsockopt shutdown socketpair "
    /* waiting */
    "clock_nanosleep epoll_create1 epoll_ctl epoll_pwait epoll_pwait2 epoll_wait eventfd2 futex "
    "io_uring_enter io_uring_register io_uring_setup nanosleep pipe2 poll ppoll restart_syscall "
    "timerfd_create timerfd_settime wait4 waitid "
    /* threads and signals */
    "exit exit_group prctl rseq rt_sigaction rt_sigpending rt_sigprocmask rt_sigreturn "
    "sched_getaffinity "
    "sched_setaffinity sched_setscheduler sched_yield set_robust_list setpriority sigaltstack "
    "signalfd4 tgkill "
    "getpriority sched_setattr "
    /* what it asks about itself and the machine */
    "clock_gettime getcpu getegid geteuid getgid getgroups getpid getrandom getrusage gettid "
    "gettimeofday getuid prlimit64 sysinfo time uname";

static bool allow_names(scmp_filter_ctx filter)
{
    bool added = true;
    for (const char *at = allowed; added && *at != '\0'; at += strspn(at, " ")) {
        char name[32];
        int size = (int)strcspn(at, " ");
        snprintf(name, sizeof name, "%.*s", size, at);
        at += size;
        int call = seccomp_syscall_resolve_name(name);
        /* other negative numbers are calls that this machine multiplexes, as ppc64le does sockets, or lacks */
        added = call == __NR_SCMP_ERROR || seccomp_rule_add(filter, SCMP_ACT_ALLOW, call, 0) == 0;
    }
    return added;
}

static bool allow_with(scmp_filter_ctx filter, int call, struct scmp_arg_cmp argument)
{
    return seccomp_rule_add(filter, SCMP_ACT_ALLOW, call, 1, argument) == 0;
}

static bool load_for_all_threads(scmp_filter_ctx filter)
{
    /* Optional: without it, kernels before 5.16 slow a filtered process down against speculation. */
    (void)seccomp_attr_set(filter, SCMP_FLTATR_CTL_SSB, 1);
    return seccomp_attr_set(filter, SCMP_FLTATR_CTL_TSYNC, 1) == 0 && seccomp_load(filter) == 0;
}

/* The flags of clone3 are in memory, where no filter sees them; without it the C library calls clone. So this refusal
 * comes with every new thread. The kernel logs all refusals of a filter or none, so it has a filter of its own. */
static bool refuse_clone3(void)
{
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ALLOW);
    bool loaded = filter != NULL &&
        seccomp_rule_add(filter, SCMP_ACT_ERRNO(ENOSYS), SCMP_SYS(clone3), 0) == 0 &&
        load_for_all_threads(filter);
    seccomp_release(filter);
    return loaded;
}

static bool allow_some_uses(scmp_filter_ctx filter)
{
    /* clone3 is left to the other filter */
    return seccomp_rule_add(filter, SCMP_ACT_ALLOW, SCMP_SYS(clone3), 0) == 0 &&
        allow_with(
            filter, SCMP_SYS(clone), SCMP_A0(SCMP_CMP_MASKED_EQ, CLONE_THREAD, CLONE_THREAD)) &&
        allow_with(filter, SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, FIONREAD, 0)) &&
        allow_with(filter, SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, FS_IOC_GETFLAGS, 0)) &&
        allow_with(filter, SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, FS_IOC_SETFLAGS, 0)) &&
        allow_with(filter, SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, TCGETS, 0)) &&
#ifdef TCGETS2 /* isatty() since glibc 2.42 */
        allow_with(filter, SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, TCGETS2, 0)) &&
#endif
        allow_with(filter, SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_INET, 0)) &&
        allow_with(filter, SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_INET6, 0)) &&
        allow_with(filter, SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_UNIX, 0)) &&
        allow_with(filter, SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_NETLINK, 0));
}

enum err seccomp_confine(bool kills)
{
#if defined(__SANITIZE_ADDRESS__) || defined(__SANITIZE_THREAD__) || !defined(__LP64__)
    const bool fits = false; /* they make further calls, or have other names for them */
#else
    const bool fits = true;
#endif
    scmp_filter_ctx filter =
        fits ? seccomp_init(kills ? SCMP_ACT_KILL_PROCESS : SCMP_ACT_ERRNO(ENOSYS)) : NULL;
    if (filter == NULL) return ERR_UNSUPPORTED;
    (void)seccomp_attr_set(filter, SCMP_FLTATR_CTL_LOG, 1); /* where the kernel can */
    bool loaded = allow_names(filter) && allow_some_uses(filter) && refuse_clone3() &&
        load_for_all_threads(filter);
    seccomp_release(filter);
    return loaded ? OK : ERR_UNSUPPORTED;
}

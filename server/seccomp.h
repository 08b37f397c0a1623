#ifndef SERVER_SECCOMP_H
#define SERVER_SECCOMP_H

#include "base/err.h"

/* From now on no thread can make a system call that a running node has no use for: it starts no program and no process,
 * maps no devices, and traces no process. Such a call fails with ENOSYS, which makes libraries try an older one; with
 * `kills` it ends the process. ERR_UNSUPPORTED: the kernel, or a sanitizer in this build, does not allow it. */
enum err seccomp_confine(bool kills) MUST_CHECK;

#endif

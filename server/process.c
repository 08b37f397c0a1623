#define _GNU_SOURCE
#include "server/process.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <pwd.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/file.h"
#include "base/logger.h"
#include "server/peer.h"
#include "server/seccomp.h"

enum { ENTRY_SIZE = 16 << 10 }; /* of the system's record of a user or group */

/* A dump has the buffers of clients, with their passwords and values, and the keys of TLS. The limit is for the
 * kernel's own dumps; the filter leaves all memory out of those that a handler or debugger makes. */
static int refuse_core_dumps(void)
{
    int fd = open("/proc/self/coredump_filter", O_WRONLY | O_CLOEXEC);
    bool filtered = fd >= 0 && write(fd, "0", 1) == 1;
    if (fd >= 0) close(fd);
    if (setrlimit(RLIMIT_CORE, &(struct rlimit){0}) == 0 &&
        (filtered || prctl(PR_SET_DUMPABLE, 0, 0, 0, 0) == 0))
        return 0;
    return SERVER_FAIL(EXIT_FAILED, "core dumps cannot be switched off: %m");
}

/* ---- the user ---- */

static bool parse_id(const char *text, uint32_t *id_out)
{
    uint64_t id;
    if (!bytes_decimal(bytes_of_text(text), UINT32_MAX - 1, &id)) return false;
    *id_out = (uint32_t)id;
    return true;
}

static bool find_group(const char *name, gid_t *gid_out)
{
    char room[ENTRY_SIZE];
    struct group entry, *found = NULL;
    if (parse_id(name, gid_out)) return true;
    if (getgrnam_r(name, &entry, room, sizeof room, &found) != 0 || found == NULL) return false;
    *gid_out = entry.gr_gid;
    return true;
}

/* USER[:GROUP], by names or numbers. Root's further groups are exchanged for those of the user. */
static int find_user(struct process *process, const char *setting)
{
    char name[256], room[ENTRY_SIZE];
    struct passwd entry, *found = NULL;
    const char *group = strchr(setting, ':');
    snprintf(name, sizeof name, "%.*s", (int)strcspn(setting, ":"), setting);
    bool numeric = parse_id(name, &process->uid);
    if (numeric) {
        (void)getpwuid_r(process->uid, &entry, room, sizeof room, &found);
    } else {
        (void)getpwnam_r(name, &entry, room, sizeof room, &found);
    }
    if (found == NULL && !numeric) {
        return SERVER_FAIL(EXIT_USAGE,
            "--user %s: this machine has no such user; make it with useradd, or give a number",
            setting);
    }
    if (found != NULL) process->uid = entry.pw_uid;
    process->gid = found != NULL ? entry.pw_gid : process->uid;
    if (group != NULL && !find_group(group + 1, &process->gid)) {
        return SERVER_FAIL(EXIT_USAGE,
            "--user %s: this machine has no such group; make it with groupadd, or give a number",
            setting);
    }
    process->leaves_root = process->uid != geteuid();
    if (process->leaves_root && geteuid() != 0) {
        return SERVER_FAIL(EXIT_USAGE,
            "--user %s: only root can become another user; start the node as root, or as that user",
            setting);
    }
    if (!process->leaves_root) return 0;
    if ((found != NULL ? initgroups(entry.pw_name, process->gid) : setgroups(0, NULL)) == 0)
        return 0;
    return SERVER_FAIL(EXIT_FAILED, "--user %s: its groups cannot be set: %m", setting);
}

/* What a later program could get. With `all`, also what this one has. */
static int drop_capabilities(bool all)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];
    /* who lacks the right to this gains nothing by the set either, without new privileges */
    for (int capability = 0; prctl(PR_CAPBSET_READ, capability, 0, 0, 0) >= 0; capability++)
        (void)prctl(PR_CAPBSET_DROP, capability, 0, 0, 0);
    bool read = syscall(SYS_capget, &header, sets) == 0;
    for (size_t i = 0; read && i < _LINUX_CAPABILITY_U32S_3; i++) {
        sets[i].inheritable = 0; /* the ambient ones go with these */
        if (all) sets[i].effective = sets[i].permitted = 0;
    }
    if (read && syscall(SYS_capset, &header, sets) == 0) return 0;
    return SERVER_FAIL(EXIT_FAILED, "capabilities cannot be dropped: %m");
}

/* But for what a new file system has. */
static bool is_empty(DIR *folder)
{
    for (const struct dirent *entry; (entry = readdir(folder)) != NULL;) {
        const char *name = entry->d_name;
        if (strcmp(name, ".") != 0 && strcmp(name, "..") != 0 && strcmp(name, "lost+found") != 0)
            return false;
    }
    return true;
}

/* Nothing that has content changes its owner: a slip in `data` must not give a folder of the system away. */
static int give_folder(const struct process *process, const struct server_config *config)
{
    struct stat status;
    if (mkdir(config->data, 0700) != 0 && errno != EEXIST) return 0; /* who opens it says why */
    DIR *folder = file_list_folder(AT_FDCWD, config->data, O_NOFOLLOW);
    if (folder == NULL) return 0;
    int fd = file_listing_fd(folder), code = 0;
    if (fstat(fd, &status) == 0 && status.st_uid == 0 && (status.st_mode & S_ISVTX) == 0 &&
        is_empty(folder) && fchown(fd, process->uid, process->gid) != 0) {
        code = SERVER_FAIL(EXIT_FAILED, "%s cannot be handed over (chown) to --user %s: %m",
            config->data, config->user);
    }
    closedir(folder);
    return code;
}

int process_begin(struct process *process_out, const struct server_config *config)
{
    *process_out = (struct process){0};
    if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0)
        return SERVER_FAIL(EXIT_FAILED, "no_new_privs cannot be set: %m");
    int code = config->core_dumps ? 0 : refuse_core_dumps();
    if (code != 0 || config->user == NULL) return code;
    code = find_user(process_out, config->user);
    if (code == 0 && process_out->leaves_root) code = give_folder(process_out, config);
    return code == 0 ? drop_capabilities(!process_out->leaves_root) : code;
}

int process_act_as_user(const struct process *process, bool as_user)
{
    if (!process->leaves_root) return 0;
    bool done = as_user ? setegid(process->gid) == 0 && seteuid(process->uid) == 0
                        : seteuid(0) == 0 && setegid(getgid()) == 0;
    return done ? 0 : SERVER_FAIL(EXIT_FAILED, "the user cannot be changed: %m");
}

/* The C library changes the ids of all threads, and the kernel takes their capabilities with root's id. */
static int leave_root(struct process *process, const struct server_config *config)
{
    int death_signal = 0; /* that the starter has asked for: a new id clears it */
    (void)prctl(PR_GET_PDEATHSIG, &death_signal, 0, 0, 0);
    if (setresgid(process->gid, process->gid, process->gid) != 0 ||
        setresuid(process->uid, process->uid, process->uid) != 0)
        return SERVER_FAIL(EXIT_FAILED, "the process cannot switch to --user %s: %m", config->user);
    if (setuid(0) == 0) {
        return SERVER_FAIL(EXIT_FAILED,
            "--user %s: root's capabilities would stay; start the node without securebits",
            config->user);
    }
    (void)prctl(PR_SET_PDEATHSIG, death_signal, 0, 0, 0);
    if (config->core_dumps) (void)prctl(PR_SET_DUMPABLE, 1, 0, 0, 0);
    process->leaves_root = false;
    if (access(config->data, R_OK | W_OK | X_OK) == 0 || errno != EACCES) return 0;
    return SERVER_FAIL(EXIT_USAGE,
        "--user %s may not use %s; make it the owner (chown -R %u %s), and give it access (chmod "
        "+x) to the parent directories",
        config->user, config->data, process->uid, config->data);
}

/* ---- both ---- */

static const char *filter_calls(const struct server_config *config)
{
    if (config->seccomp == SECCOMP_NO) return "off";
    if (config->jobs_dir != NULL && config->jobs_dir[0] != '\0')
        return "off: the executables of jobs-dir would inherit it";
    if (seccomp_confine(config->seccomp == SECCOMP_KILL) != OK) return "not supported here";
    return config->seccomp == SECCOMP_KILL ? "on: forbidden system calls kill the node" : "on";
}

int process_settle(struct process *process, const struct server_config *config)
{
    if (process->filter != NULL) return 0;
    int code = process->leaves_root ? leave_root(process, config) : 0;
    if (code != 0) return code;
    process->filter = filter_calls(config);
    return 0;
}

void process_log(const struct process *process)
{
    log_info(
        "process privileges", "uid=%u gid=%u seccomp=\"%s\"", getuid(), getgid(), process->filter);
}

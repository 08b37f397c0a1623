#define _GNU_SOURCE
#include "server/config/machine.h"

#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { PATH_SIZE = 4200 };

/* The number in the file, or UINT64_MAX: there is none ("max"), or no file. Of a quota and its period, their ratio. */
static uint64_t read_limit(const char *path)
{
    uint64_t limit = UINT64_MAX, period = 0;
    FILE *file = fopen(path, "re");
    if (file == NULL) return UINT64_MAX;
    if (fscanf(file, "%" SCNu64 " %" SCNu64, &limit, &period) < 1) limit = UINT64_MAX;
    fclose(file);
    return period == 0 ? limit : (limit + period - 1) / period;
}

/* The least limit of the group and those around it. In a container the path may be that of the host, of which only the
 * end of the way up is there. */
static uint64_t limit_of_group(const char *root, const char *mount, char *group, const char *name)
{
    uint64_t least = UINT64_MAX;
    for (;;) {
        char path[PATH_SIZE];
        int size = snprintf(path, sizeof path, "%s%s%s/%s", root, mount, group, name);
        uint64_t limit = size > 0 && (size_t)size < sizeof path ? read_limit(path) : UINT64_MAX;
        if (limit < least) least = limit;
        char *end = strrchr(group, '/');
        if (end == NULL) return least;
        *end = '\0';
    }
}

/* A line of /proc/self/cgroup: `0::PATH`, or `N:memory:PATH` of the first version. */
static uint64_t limit_of_line(const char *root, char *line, const char *name)
{
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL) return UINT64_MAX;
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    if (controllers[1] == '\0') return limit_of_group(root, "/sys/fs/cgroup", group, name);
    if (strcmp(controllers + 1, "memory") != 0 || strcmp(name, "memory.max") != 0)
        return UINT64_MAX;
    return limit_of_group(root, "/sys/fs/cgroup/memory", group, "memory.limit_in_bytes");
}

/* Lowers `least` to the limit that the process's control groups have in their file `name`. */
static uint64_t within_groups(const char *root, const char *name, uint64_t least)
{
    char path[PATH_SIZE], line[PATH_SIZE];
    snprintf(path, sizeof path, "%s/proc/self/cgroup", root);
    FILE *file = fopen(path, "re");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        uint64_t limit = limit_of_line(root, line, name);
        if (limit < least) least = limit;
    }
    if (file != NULL) fclose(file);
    return least;
}

uint64_t machine_memory(const char *root)
{
    return within_groups(
        root, "memory.max", (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE));
}

uint32_t machine_cpus(const char *root)
{
    cpu_set_t allowed;
    long cpus = sched_getaffinity(0, sizeof allowed, &allowed) == 0 ? CPU_COUNT(&allowed)
                                                                    : sysconf(_SC_NPROCESSORS_ONLN);
    return (uint32_t)within_groups(root, "cpu.max", (uint64_t)cpus);
}

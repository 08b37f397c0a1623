#include "server/config/machine.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

enum { PATH_SIZE = 4200 };

/* The number in the file, or UINT64_MAX: there is none ("max"), or no file. */
static uint64_t read_limit(const char *path)
{
    uint64_t limit = UINT64_MAX;
    FILE *file = fopen(path, "re");
    if (file == NULL) return UINT64_MAX;
    if (fscanf(file, "%" SCNu64, &limit) != 1) limit = UINT64_MAX;
    fclose(file);
    return limit;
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
static uint64_t limit_of_line(const char *root, char *line)
{
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL) return UINT64_MAX;
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    if (controllers[1] == '\0') return limit_of_group(root, "/sys/fs/cgroup", group, "memory.max");
    if (strcmp(controllers + 1, "memory") != 0) return UINT64_MAX;
    return limit_of_group(root, "/sys/fs/cgroup/memory", group, "memory.limit_in_bytes");
}

uint64_t machine_memory(const char *root)
{
    uint64_t least = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    char path[PATH_SIZE], line[PATH_SIZE];
    snprintf(path, sizeof path, "%s/proc/self/cgroup", root);
    FILE *file = fopen(path, "re");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        uint64_t limit = limit_of_line(root, line);
        if (limit < least) least = limit;
    }
    if (file != NULL) fclose(file);
    return least;
}

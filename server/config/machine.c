#define _GNU_SOURCE
#include "server/config/machine.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/cpus.h"

enum { PATH_SIZE = 4200 };

/* A file of a control group that sets a limit. */
struct limit {
    const char *controller; /* "" in version 2 */
    const char *name;
    const char *period; /* the file with the divisor, if that has one of its own */
    const char *key; /* the word before the limit, in a file of many lines */
    bool rounds_down;
};

/* Reads up to two numbers. The others stay as they are: "max", or no file. */
static void read_numbers(
    const char *folder, const char *name, const char *key, int64_t *first, int64_t *second)
{
    char path[2 * PATH_SIZE], word[64];
    snprintf(path, sizeof path, "%s/%s", folder, name);
    FILE *file = fopen(path, "re");
    if (file == NULL) return;
    while (key != NULL && fscanf(file, "%63s", word) == 1 && strcmp(word, key) != 0) {
    }
    (void)!fscanf(file, "%" SCNd64 " %" SCNd64, first, second);
    fclose(file);
}

/* UINT64_MAX: there is none. Of a quota and its period, their ratio. */
static uint64_t read_limit(const char *folder, const struct limit *kind)
{
    int64_t limit = -1, period = 1;
    read_numbers(folder, kind->name, kind->key, &limit, &period);
    if (kind->period != NULL) read_numbers(folder, kind->period, NULL, &period, &period);
    if (limit <= 0 || period <= 0) return UINT64_MAX;
    return (uint64_t)(kind->rounds_down ? limit / period : (limit - 1) / period + 1);
}

/* The least limit of the group and those around it. In a container the path may be that of the host, of which only the
 * end of the way up is there. */
static uint64_t limit_of_group(const char *root, char *group, const struct limit *kind)
{
    uint64_t least = UINT64_MAX;
    for (;;) {
        char path[PATH_SIZE];
        int size =
            snprintf(path, sizeof path, "%s/sys/fs/cgroup/%s%s", root, kind->controller, group);
        uint64_t limit =
            size > 0 && (size_t)size < sizeof path ? read_limit(path, kind) : UINT64_MAX;
        if (limit < least) least = limit;
        char *end = strrchr(group, '/');
        if (end == NULL) return least;
        *end = '\0';
    }
}

/* A line of /proc/self/cgroup: `0::PATH`, or `N:cpu,cpuacct:PATH` of the first version. */
static uint64_t limit_of_line(const char *root, char *line, const struct limit *kind)
{
    char *controllers = strchr(line, ':');
    char *group = controllers == NULL ? NULL : strchr(controllers + 1, ':');
    if (group == NULL) return UINT64_MAX;
    *group++ = '\0';
    group[strcspn(group, "\n")] = '\0';
    for (char *rest = controllers + 1; rest != NULL;) {
        if (strcmp(strsep(&rest, ","), kind->controller) == 0)
            return limit_of_group(root, group, kind);
    }
    return UINT64_MAX;
}

/* Lowers `least` to the limit that the process's control groups have in that file. */
static uint64_t within_groups(const char *root, struct limit kind, uint64_t least)
{
    char path[PATH_SIZE], line[PATH_SIZE];
    snprintf(path, sizeof path, "%s/proc/self/cgroup", root);
    FILE *file = fopen(path, "re");
    while (file != NULL && fgets(line, sizeof line, file) != NULL) {
        uint64_t limit = limit_of_line(root, line, &kind);
        if (limit < least) least = limit;
    }
    if (file != NULL) fclose(file);
    return least;
}

uint64_t machine_memory(const char *root)
{
    static const struct limit kinds[] = {{"", .name = "memory.max"}, {"", .name = "memory.high"},
        {"memory", .name = "memory.limit_in_bytes"},
        /* of the groups around it that a container does not see */
        {"memory", "memory.stat", .key = "hierarchical_memory_limit"}};
    uint64_t bytes = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    for (size_t i = 0; i < sizeof kinds / sizeof *kinds; i++)
        bytes = within_groups(root, kinds[i], bytes);
    return bytes;
}

static uint32_t cpus_within_quota(const char *root, bool rounds_down)
{
    const struct limit v2 = {"", .name = "cpu.max", .rounds_down = rounds_down};
    const struct limit v1 = {
        "cpu", "cpu.cfs_quota_us", .period = "cpu.cfs_period_us", .rounds_down = rounds_down};
    return cpus_assumed((uint32_t)within_groups(root, v1, within_groups(root, v2, cpus_allowed())));
}

uint32_t machine_cpus(const char *root)
{
    return cpus_within_quota(root, false);
}

uint32_t machine_whole_cpus(const char *root)
{
    return cpus_within_quota(root, true);
}

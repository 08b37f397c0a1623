#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "server/config/machine.h"
#include "tests/temp_folder.h"

TestSuite(machine, .timeout = 600);

static void write_file(const char *root, const char *path, const char *text)
{
    char full[512];
    snprintf(full, sizeof full, "%s%s", root, path);
    for (char *at = full + strlen(root) + 1; (at = strchr(at, '/')) != NULL; at++) {
        *at = '\0';
        (void)mkdir(full, 0700);
        *at = '/';
    }
    FILE *file = fopen(full, "w");
    cr_assert(file != NULL, "%s", full);
    fputs(text, file);
    fclose(file);
}

static int remove_one(const char *path, const struct stat *status, int kind, struct FTW *place)
{
    (void)status;
    (void)kind;
    (void)place;
    return remove(path);
}

Test(machine, the_least_limit_of_all_groups_counts)
{
    char root[256];
    cr_assert(temp_folder(root, sizeof root, "machine"));
    uint64_t all = machine_memory(root);
    cr_assert_gt(all, 64 << 20, "there is no group");
    write_file(root, "/proc/self/cgroup", "3:cpu,memory2:/x\n0::/pods/one\n");
    write_file(root, "/sys/fs/cgroup/pods/one/memory.max", "max\n");
    cr_assert_eq(machine_memory(root), all);
    write_file(root, "/sys/fs/cgroup/pods/memory.max", "50000000\n");
    cr_assert_eq(machine_memory(root), 50000000);
    write_file(root, "/sys/fs/cgroup/pods/one/memory.max", "40000000\n");
    cr_assert_eq(machine_memory(root), 40000000);
    write_file(root, "/sys/fs/cgroup/pods/memory.high", "35000000\n");
    cr_assert_eq(machine_memory(root), 35000000);
    cr_assert_eq(nftw(root, remove_one, 16, FTW_DEPTH | FTW_PHYS), 0);
}

Test(machine, a_quota_limits_the_cpus)
{
    char root[256];
    cr_assert(temp_folder(root, sizeof root, "machine"));
    uint32_t all = machine_cpus(root);
    write_file(root, "/proc/self/cgroup", "0::/pod\n");
    write_file(root, "/sys/fs/cgroup/pod/cpu.max", "max 100000\n");
    cr_assert_eq(machine_cpus(root), all);
    write_file(root, "/sys/fs/cgroup/pod/cpu.max", "50000 100000\n");
    cr_assert_eq(machine_cpus(root), 1);
    write_file(root, "/sys/fs/cgroup/pod/cpu.max", "150000 100000\n");
    cr_assert_eq(machine_cpus(root), all < 2 ? all : 2);
    cr_assert_eq(machine_whole_cpus(root), 1);
    cr_assert_eq(nftw(root, remove_one, 16, FTW_DEPTH | FTW_PHYS), 0);
}

Test(machine, the_first_version_of_groups_has_limits_too)
{
    char root[256];
    cr_assert(temp_folder(root, sizeof root, "machine"));
    write_file(root, "/proc/self/cgroup", "4:memory:/docker/abc\n0::/\n");
    write_file(root, "/sys/fs/cgroup/memory/memory.limit_in_bytes", "30000000\n");
    cr_assert_eq(machine_memory(root), 30000000, "a container sees its group as the root");
    write_file(root, "/sys/fs/cgroup/memory/memory.stat",
        "cache 4096\nhierarchical_memory_limit 20000000\nhierarchical_memsw_limit 10\n");
    cr_assert_eq(machine_memory(root), 20000000, "the limit of a group that it does not see");
    uint32_t all = machine_cpus(root);
    write_file(root, "/proc/self/cgroup", "3:cpuacct,cpu:/docker/abc\n");
    write_file(root, "/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
    write_file(root, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "-1\n");
    cr_assert_eq(machine_cpus(root), all);
    write_file(root, "/sys/fs/cgroup/cpu/cpu.cfs_quota_us", "50000\n");
    cr_assert_eq(machine_cpus(root), 1);
    cr_assert_eq(nftw(root, remove_one, 16, FTW_DEPTH | FTW_PHYS), 0);
}

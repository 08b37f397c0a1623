#define _GNU_SOURCE
#include "base/cpus.h"

#include <sched.h>
#include <stdlib.h>
#include <unistd.h>

uint32_t cpus_assumed(uint32_t found)
{
    const char *text = getenv("DURAMEN_CPUS");
    if (text == NULL) return found;
    char *end;
    unsigned long count = strtoul(text, &end, 10);
    return *end == '\0' && count > 0 && count <= UINT32_MAX ? (uint32_t)count : found;
}

uint32_t cpus_allowed(void)
{
    cpu_set_t mask;
    long count = sched_getaffinity(0, sizeof mask, &mask) == 0 ? CPU_COUNT(&mask)
                                                               : sysconf(_SC_NPROCESSORS_ONLN);
    return cpus_assumed((uint32_t)count);
}

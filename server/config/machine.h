#ifndef SERVER_CONFIG_MACHINE_H
#define SERVER_CONFIG_MACHINE_H

#include <stdint.h>

/* Bytes of memory that this process may use: the machine's, or less where a control group sets a limit. `root` is a
 * prefix for /proc and /sys: "", except in tests. */
uint64_t machine_memory(const char *root);
/* CPUs that this process may use, by its affinity and by the quota of a control group. */
uint32_t machine_cpus(const char *root);
/* The same, with a quota rounded down instead of up: so many threads can run all the time. It may be 0. */
uint32_t machine_whole_cpus(const char *root);

#endif

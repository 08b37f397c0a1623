#ifndef SERVER_CONFIG_MACHINE_H
#define SERVER_CONFIG_MACHINE_H

#include <stdint.h>

/* Bytes of memory that this process may use: the machine's, or less where a control group sets a limit. `root` stands
 * before the paths of /proc and /sys: "", but for tests. */
uint64_t machine_memory(const char *root);

#endif

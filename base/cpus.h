#ifndef BASE_CPUS_H
#define BASE_CPUS_H

#include <stdint.h>

/* Several defaults depend on the number of CPUs: how the WAL is written, the I/O threads, and the pace of TLS
 * handshakes. The environment variable DURAMEN_CPUS replaces that number, so that tests get a large machine's defaults
 * on a small one, and the reverse. */

/* Returns DURAMEN_CPUS if it is a positive number, else `found`. */
uint32_t cpus_assumed(uint32_t found);
/* cpus_assumed() of the CPUs in this thread's affinity mask. */
uint32_t cpus_allowed(void);

#endif

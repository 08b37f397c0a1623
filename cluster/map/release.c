#include "cluster/map/release.h"

/* Protocols:
 *   1  0.2.0
 *   2  0.3.0: numbers of buckets are given out again (cluster/node/numbers.c); a cluster of several nodes is restored
 *      into in steps that are compared; bodies of messages may grow at their end; a node that stops says so
 *   3  0.4.0: versioned get, put and delete are forwarded as commands
 * A program with another table is linked in place of this file: tests/next. */

const struct release release_own = {.lowest = 1, .highest = 3, .version = DURAMEN_VERSION};

const char *release_with(uint16_t protocol)
{
    return protocol < 2 ? "0.2.0" : protocol == 2 ? "0.3.0" : "0.4.0";
}

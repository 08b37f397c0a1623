#include "cluster/map/release.h"

/* Protocols:
 *   1  0.2.0
 *   2  0.3.0: numbers of buckets are given out again (cluster/node/buckets/numbers.c); a cluster of several
 *      nodes is restored
 *      into in steps that are compared; bodies of messages may grow at their end; a node that stops says so
 *   3  0.4.0: versioned get, put and delete are forwarded as commands
 *   4  0.5.0: hashes, lists, sets and sorted sets; longer keys; buckets in one range
 *   5  0.6.0: users with rights; quotas of buckets
 *   6  0.8.0: the features with level 6 in cluster/node/level.h
 *   7  0.9.0: those with level 7
 *   8  0.10.0: those with level 8
 * A program with another table is linked in place of this file: tests/next. */

const struct release release_own = {.lowest = 1, .highest = 8, .version = DURAMEN_VERSION};

const char *release_with(uint16_t protocol)
{
    static const char *const versions[] = {
        "0.2.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.8.0", "0.9.0", "0.10.0"};
    return versions[protocol < 8 ? protocol : 8];
}

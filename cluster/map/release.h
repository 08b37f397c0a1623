#ifndef CLUSTER_MAP_RELEASE_H
#define CLUSTER_MAP_RELEASE_H

#include <stdint.h>

/* The protocol versions that a program supports. Messages, requests and records that an older program would misread
 * have a protocol number, and are not used until all members support it:
 * docs/decisions/0049-the-cluster-has-a-level.md. */

enum { RELEASE_VERSION_MAX = 20, RELEASE_FIRST = 1 };

struct release {
    /* The supported protocols; 0: not reported, which means RELEASE_FIRST. */
    uint16_t lowest, highest;
    char version[RELEASE_VERSION_MAX]; /* "0.3.0"; empty: not reported */
};

/* This program's release. */
extern const struct release release_own;
/* Returns the first release that supports a protocol, which must be one that this program knows. */
const char *release_with(uint16_t protocol);

#endif

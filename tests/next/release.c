#include "cluster/map/release.h"

/* Linked in place of cluster/map/release.c: the next release speaks one more protocol. */

const struct release release_own = {.lowest = 1, .highest = 9, .version = "0.11.0"};

const char *release_with(uint16_t protocol)
{
    static const char *const versions[] = {
        "0.2.0", "0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.8.0", "0.9.0", "0.10.0", "0.11.0"};
    return versions[protocol < 9 ? protocol : 9];
}

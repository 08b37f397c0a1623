#ifndef TESTS_MODULES_LEADERLESS_LAWS_H
#define TESTS_MODULES_LEADERLESS_LAWS_H

#include "modules/leaderless/gossip/record.h"

/* What both say together, in the place of what `*a` had. */
void laws_join(struct buffer *a, struct bytes b);
/* Names the law of merging that these records break; NULL: none. All are sound. */
const char *laws_broken(struct bytes a, struct bytes b, struct bytes c);

#endif

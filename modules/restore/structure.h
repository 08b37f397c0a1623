#ifndef MODULES_RESTORE_STRUCTURE_H
#define MODULES_RESTORE_STRUCTURE_H

#include "storage/kv/range_check.h"

/* The check of collections (types/collection/check.h) over the keys of a range as they are stored. The scrub, `duramen
 * verify` and the simulator use it. A range with an unfinished restore may have pages without a header. Nothing is
 * reported of a staging area: its record in REGROUP_BUCKET, which comes before all pages, names it. */

extern const struct range_checker structure_checker;

#endif

#ifndef MODULES_RESTORE_INDEX_CHECK_H
#define MODULES_RESTORE_INDEX_CHECK_H

#include "storage/kv/range_check.h"

/* The compare() of structure_checker: compares each search index of a range with the keys of its bucket. */
const char *structure_compare_indexes(struct range_check *check, const struct range_reader *reader);

#endif

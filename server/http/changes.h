#ifndef SERVER_HTTP_CHANGES_H
#define SERVER_HTTP_CHANGES_H

#include "base/array.h"
#include "base/buffer.h"

/* What a report says that it has not said before, so that those who follow it get little each time. Pure: text in, text
 * out, and no knowledge of the report's fields but one: `ranges` is an array whose elements count by themselves.
 *
 * Each change is a JSON object with those fields of the report that have another value now, whole; of `ranges` it has
 * the elements that differ. Who has the report of some moment, and puts all later changes over it, has what the
 * newest report says; only numbers of ranges may come later, if there are very many of them. */

enum { CHANGES_COUNTERS_MAX = 128 };

/* A field of the report, or an element of `ranges`. */
struct changes_part {
    uint64_t hash;
    uint64_t words; /* hash of what is not a number */
    struct bytes name; /* of a field, with its quotes; empty for an element of `ranges` */
    struct bytes text; /* the value; both are in the report that is being looked at */
    bool owed; /* has changed since it was last told */
    bool urgent; /* in more than its numbers */
};

/* Zero-initialised is valid: nothing is known yet. */
struct changes {
    ARRAY(struct changes_part) parts;
    size_t next; /* the range whose numbers are told first next time */
};

void changes_deinit(struct changes *changes);

/* `report`: a JSON object. Appends what is new to `out`; *whole_out: there is no telling by parts (the first report, or
 * one with other fields than the last), and the report itself has to be told; nothing was appended.
 * ERR_NOMEM: nothing is known any more, so that the next report is told whole; `out` may have half an object. */
enum err changes_take(
    struct changes *changes, struct bytes report, struct buffer *out, bool *whole_out) MUST_CHECK;

#endif

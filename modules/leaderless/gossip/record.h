#ifndef MODULES_LEADERLESS_GOSSIP_RECORD_H
#define MODULES_LEADERLESS_GOSSIP_RECORD_H

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/err.h"

/* What a replica stores of a key in a bucket without leaders, and how two such records become one. Pure: base only;
 * docs/formats/records.md has the bytes.
 *
 * Replicas take writes in any order, some of them twice, and some only from another replica. So a record is a
 * semilattice (Shapiro and others 2011): record_merge() is commutative, associative and idempotent, and replicas that
 * have heard of the same writes have the same bytes.
 *
 * A record has a register, whose write with the highest stamp wins, and may have items: of a counter, what each node
 * has added; of a set, its members. Clients see one nature of a key at a time (record_type()).
 *
 * Whoever stores and sends records has to keep some promises. Records travel whole. A node tells others only what is
 * on its own disk, because its later writes go on from there. A record is forgotten only when it shows nothing, all
 * replicas have it in that state, and nothing older is under way. One whose stamps are far ahead of the clock is not
 * taken: nothing could be written after it. */

/* When and by whom something was written; no two writes share one. The times of a node rise, over its starts too. */
struct stamp {
    uint64_t time; /* hybrid logical clock: ms since 1970 << 16 | count */
    uint16_t node; /* from 1 */
    uint32_t start; /* which start of the node's folder */
};
enum { STAMP_SIZE = 14 };
/* By time, node, start: less than, equal to or greater than 0. */
int stamp_compare(const struct stamp *a, const struct stamp *b);

enum record_type { RECORD_NOTHING, RECORD_VALUE, RECORD_COUNTER, RECORD_SET };

/* The register. */
struct record {
    struct stamp stamp; /* all zero: it was never written */
    bool gone; /* it was deleted: no value, no expiry */
    int64_t expires_ms; /* 0: never */
    struct bytes value;
    struct bytes items; /* in their stored form; empty: none */
};
/* Borrows from `stored`, and looks at all of it. ERR_CORRUPT. Empty bytes are the record of a key that was never
 * written. */
enum err record_get(struct bytes stored, struct record *record_out) MUST_CHECK;

/* Appends what both say together, and nothing if that is what `a` says already. It may be larger than RECORD_MAX.
 * ERR_CORRUPT, ERR_NOMEM. */
enum err record_merge(struct bytes a, struct bytes b, struct buffer *out) MUST_CHECK;

/* What a client sees at this time: a value that has not expired, else a counter or set that has something, else
 * nothing. Here and below the record is sound: record_get() said so. */
enum record_type record_type(struct bytes stored, int64_t now_ms);
/* The newest stamp in it, of removals too: what has heard of all writes up to there knows all of it. */
struct stamp record_newest(struct bytes stored);

/* Each appends the record that follows from the change, which `stamp` marks; on failure, nothing. The stamp has to be
 * newer than record_newest(stored), or the clock has not heard of that: it is then moved right behind it, so that the
 * change counts, and record_newest() of the result tells where.
 *
 * ERR_INVALID: the key is of another nature; ERR_FULL: a counter would leave the range of its numbers, or a set would
 * be larger than RECORD_MAX; ERR_NOMEM. */
enum { RECORD_MAX = 1 << 20 };
/* Puts a value in the place of whatever there is. What others add meanwhile to a counter or set stays behind it. */
enum err record_write(struct bytes stored, const struct stamp *stamp, struct bytes value,
    int64_t expires_ms, struct buffer *out) MUST_CHECK;
/* Deletes whatever there is, and no more: what others add meanwhile, stays. */
enum err record_clear(
    struct bytes stored, const struct stamp *stamp, struct buffer *out) MUST_CHECK;
/* Appends the record without what was written up to `time`, or nothing if it has no such part. A node's share of a
 * counter stays whole if the node has added to it since. No stamp changes, so all replicas get the same bytes. */
enum err record_flush(struct bytes stored, uint64_t time, struct buffer *out) MUST_CHECK;
enum err counter_add(struct bytes stored, int64_t now_ms, const struct stamp *stamp, int64_t change,
    struct buffer *out) MUST_CHECK;
/* The sum of what all nodes have added; 0 if there is no counter. It stays within the range of its type. */
int64_t counter_value(struct bytes stored);
/* Adds or removes a member; *changed_out: the set has gained or lost it. A member that is there already is added again,
 * to win over a concurrent removal. A removal covers only the additions that this record has seen, and leaves a record
 * without the member as it was. */
enum set_change { SET_ADDS, SET_REMOVES };
enum err set_change(struct bytes stored, int64_t now_ms, const struct stamp *stamp,
    enum set_change kind, struct bytes member, bool *changed_out, struct buffer *out) MUST_CHECK;
/* The node has changed the counter or set: its next change goes on from here, so it must not lose the record while that
 * shows anything. */
bool record_has_part(struct bytes stored, uint16_t node);
/* Appends what is left of the record without what clients do not see: a value that has expired is gone, and what is
 * hidden behind one that has not is removed. Whoever merges that with the record has the same. ERR_NOMEM. */
enum err record_trim(struct bytes stored, int64_t now_ms, struct buffer *out) MUST_CHECK;
/* It has a value that has expired. */
bool record_has_expired(struct bytes stored, int64_t now_ms);
/* Appends a record that shows the same and knows nothing of who has made it, and nothing if it shows nothing: for
 * another cluster, whose nodes have numbers from 1 on, too. `stamp` is of RECORD_NOBODY, whose part no node goes on
 * with; with a newer one it takes the place of what was carried before. ERR_CORRUPT, ERR_NOMEM. */
enum { RECORD_NOBODY = UINT16_MAX };
enum err record_carry(
    struct bytes stored, const struct stamp *stamp, struct buffer *out) MUST_CHECK;
bool set_has(struct bytes stored, struct bytes member);
uint64_t set_count(struct bytes stored);
/* Returns the encoded members, from which set_next() takes one at a time, in byte order. False: none is left. */
struct bytes set_members(struct bytes stored);
bool set_next(struct bytes *members, struct bytes *member_out);

#endif

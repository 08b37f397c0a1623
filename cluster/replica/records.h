#ifndef CLUSTER_REPLICA_RECORDS_H
#define CLUSTER_REPLICA_RECORDS_H

#include "base/bytes.h"
#include "base/err.h"
#include "cluster/raft/raft.h"
#include "wal/wal.h"

/* The payloads of replication's log records (docs/formats/wal.md) and of entries on the wire. Pure codec.
 *
 *   WAL_RECORD_ENTRY:   u64 index | u64 term | u64 commit | u8 kind | u56 term before | data
 *   WAL_RECORD_ENTRIES: for each entry u32 group | u32 size | an ENTRY of that size | zeros to 8
 *   WAL_RECORD_HARD:    u64 term | u64 vote
 *   WAL_RECORD_START:   u64 member | u64 how many starts of its folder | u64 boot
 *
 * `commit` is the group's commit index when the entry was logged, so that a restart knows at once what was
 * committed. A later record with an index at or below an earlier one voids that and what follows it. The term of the
 * entry before is given in a leader's first, so that the log itself shows which entries follow each other; else 0. */

enum entry_kind {
    ENTRY_NOOP = 1, /* a leader's first */
    ENTRY_EFFECTS = 2, /* i64 time of the proposer, then effects (storage/effect.h) */
    ENTRY_CONFIG = 3, /* cluster/raft/raft.h's configuration */
    /* Effects of a transaction that goes on in the next entry: as ENTRY_EFFECTS, and then the u64 index of the
     * transaction's last entry, which is an ENTRY_EFFECTS. They count only if that entry has the same term. */
    ENTRY_PARTIAL = 4,
};

/* Returns the effects in an entry's data; none for other kinds. */
static inline struct bytes entry_effects(uint8_t kind, struct bytes data)
{
    if (kind != ENTRY_EFFECTS && kind != ENTRY_PARTIAL) return bytes_of("", 0);
    return bytes_of(data.at + 8, data.size - (kind == ENTRY_PARTIAL ? 16 : 8));
}

static inline uint64_t partial_last_index(struct bytes data)
{
    return load_u64(data.at + data.size - 8);
}

enum { ENTRY_RECORD_HEADER = 32 };

struct entry_record {
    uint64_t index, term, commit, term_before;
    uint8_t kind;
    struct bytes data; /* borrows */
};

static inline size_t entry_record_size(size_t data)
{
    return ENTRY_RECORD_HEADER + data;
}
/* Writes the header at `at`; data goes behind it. */
void entry_record_encode(uint8_t *at, const struct entry_record *entry);
enum err entry_record_decode(struct bytes payload, struct entry_record *entry_out) MUST_CHECK;

/* One part of an ENTRIES record: writes its frame and header, returns where `data` goes. */
size_t entry_part_size(size_t data);
uint8_t *entry_part_encode(uint8_t *at, uint16_t group, const struct entry_record *entry);
/* Takes the first part off *rest: ERR_NOT_FOUND at the end, ERR_CORRUPT. */
enum err entry_part_next(
    struct bytes *rest, uint16_t *group_out, struct entry_record *entry_out) MUST_CHECK;

/* Takes the next entry off a record of the log, of whichever type: ERR_NOT_FOUND at the end, ERR_CORRUPT. */
enum err entry_record_next(
    struct wal_record *rest, uint16_t *group_out, struct entry_record *entry_out) MUST_CHECK;

/* Entries on the wire, behind the message that appends them. Each: u64 term | u32 size | u8 kind | 3 zero | data |
 * zeros to 8. */
enum {
    ENTRY_WIRE_HEADER = 16,
    ENTRY_RUN_MAX = 1024, /* taken from one message */
    ENTRY_RUN_CONFIGS = 16, /* configurations among them */
};
struct entry_run {
    uint64_t terms[ENTRY_RUN_MAX];
    const struct raft_config *configs[ENTRY_RUN_MAX]; /* into decoded, or NULL */
    struct raft_config decoded[ENTRY_RUN_CONFIGS];
    struct bytes data[ENTRY_RUN_MAX]; /* borrows */
    uint8_t kinds[ENTRY_RUN_MAX];
    uint32_t count, config_count;
};
size_t entry_wire_size(size_t data);
/* Writes the header and the zeros, returns where `data` bytes go. */
uint8_t *entry_wire_encode(uint8_t *at, uint64_t term, uint8_t kind, size_t data);
/* Of `count` entries that are more than a run holds the begin is taken: the answer says how far, and the rest is sent
 * again. What is sound is never refused, for it would come again the same. */
enum err entry_run_decode(struct bytes bytes, uint32_t count, struct entry_run *run_out) MUST_CHECK;

enum { START_RECORD_SIZE = 24 };
struct start_record {
    uint16_t member;
    uint64_t number, boot; /* base/start_history.h */
};
void start_record_encode(uint8_t *at, const struct start_record *start);
enum err start_record_decode(struct bytes payload, struct start_record *start_out) MUST_CHECK;

enum { HARD_RECORD_SIZE = 16 };
void hard_record_encode(uint8_t *at, uint64_t term, uint16_t vote);
enum err hard_record_decode(
    struct bytes payload, uint64_t *term_out, uint16_t *vote_out) MUST_CHECK;

#endif

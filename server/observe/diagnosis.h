#ifndef SERVER_OBSERVE_DIAGNOSIS_H
#define SERVER_OBSERVE_DIAGNOSIS_H

#include <stdint.h>

/* Derives the cluster's health status (*verdict*) from facts about members and ranges. Pure. Fill in a struct
 * diagnosis, pass every range to diagnosis_add(), and call diagnosis_conclude(). docs/operations/status.md explains
 * every reason.
 *
 * The status says what happens to a write through the node that has the facts. A write waits for an election, so
 * transient trouble gets a grace period: the caller keeps a struct diagnosis_memory for each range, and evaluates
 * several times a second. */

enum verdict_state { VERDICT_OK, VERDICT_DEGRADED, VERDICT_NO_WRITES };
enum { VERDICT_TEXT_MAX = 640, VERDICT_NOTE_MAX = 320, VERDICT_NOTES_MAX = 30 };

/* The messages have no initial capital and no full stop. `why` contains no times, and is the same on all nodes that
 * have the same facts. */
struct verdict {
    enum verdict_state state;
    char why[VERDICT_TEXT_MAX];
    char advice[VERDICT_TEXT_MAX]; /* empty: there is nothing to do */
    char notes[VERDICT_NOTES_MAX][VERDICT_NOTE_MAX];
    uint32_t note_count;
    uint32_t ranges_refusing, copies_missing; /* of data ranges */
};

/* Adds a note. */
#define NOTE(verdict, ...)                                                                         \
    text_append((verdict)->notes[verdict_next_note(verdict)], VERDICT_NOTE_MAX, __VA_ARGS__)
uint32_t verdict_next_note(struct verdict *verdict);

/* "OK", "DEGRADED", "NO WRITES"; and as a label: "ok", "degraded", "no_writes". */
const char *verdict_name(enum verdict_state state);
const char *verdict_label(enum verdict_state state);

enum presence {
    PRESENCE_UP,
    PRESENCE_INDIRECT, /* it does not respond to this node, but others do not suspect it yet */
    PRESENCE_SUSPECT,
    PRESENCE_DEAD,
};

/* A member's files of TLS, in the order of enum tls_part: its certificate, its clients' CAs, their revocation lists. */
enum { DIAGNOSIS_TLS_PARTS = 3 };
/* Returns how long before the part expires the operator is warned. */
int64_t diagnosis_tls_notice_s(unsigned part);

struct diagnosis_member {
    const char *name;
    enum presence presence;
    bool joining; /* it has become a member a moment ago, and has not been reached yet */
    bool leaving;
    bool repair_comes; /* it is dead, and its replicas will move to others automatically */
    /* For a member that is up: */
    bool full, stalled; /* its disk takes no writes: it is full; writes do not complete */
    bool damaged, was_damaged; /* stored data fails its checksum; some did since it started */
    bool broken; /* its scrub has found a broken collection */
    uint64_t disk_free, disk_total; /* both 0: unknown */
    uint64_t store_bytes; /* the size of its data */
    unsigned tls_untimely, tls_ending; /* a bit for each part: not valid now; expires soon */
    /* Counted by diagnosis_add(), of data ranges: */
    uint32_t leads, whole, missing;
    bool awaited; /* it is up, and a range needs its replica to become complete */
};

enum { DIAGNOSIS_COPIES_MAX = 24, DIAGNOSIS_NOBODY = 0xffff };

/* A replica that exists or is planned. */
struct diagnosis_copy {
    uint16_t member; /* index; DIAGNOSIS_NOBODY: a member that is unknown here */
    bool voter;
    bool whole; /* complete, as last reported */
};

struct diagnosis_range {
    bool meta; /* range 0: it has no keys of clients */
    bool unused; /* no bucket has keys there, so it refuses no write */
    uint16_t leader; /* index of a member; DIAGNOSIS_NOBODY: none that evaluates writes */
    bool changing; /* its voters are changing */
    uint64_t uncommitted; /* its leader's first entry that awaits a majority; 0: none */
    uint64_t age_ms; /* of `uncommitted` */
    uint32_t wanted; /* the number of replicas that it should have */
    struct diagnosis_copy copies[DIAGNOSIS_COPIES_MAX];
    uint32_t copy_count;
};

/* All zero at first. */
struct diagnosis_memory {
    uint64_t blocked_ms; /* since when it takes no writes; 0: it does */
    uint64_t
        whole_ms; /* when the live voters were last known to be complete; 0: more have come up since */
    uint64_t uncommitted, uncommitted_ms; /* as last reported; and since when it is unchanged */
    uint32_t up; /* live voters at the last evaluation */
};

/* Why a range takes no writes. */
enum blockage {
    BLOCKAGE_NONE,
    BLOCKAGE_MAJORITY, /* too few of its voters respond */
    BLOCKAGE_DISK, /* too few of these can write, or its leader cannot */
    BLOCKAGE_LEADER, /* it has none */
    BLOCKAGE_COMMIT, /* whatever the cause, no majority confirms what its leader sends */
    BLOCKAGES
};

struct diagnosis {
    uint64_t now_ms; /* monotonic, not 0 */
    struct diagnosis_member *members;
    uint32_t member_count;
    uint32_t self; /* index of the node that has the facts */
    uint32_t replicas; /* the setting */
    bool starting; /* the node has just started, and its facts are incomplete */
    bool is_first_start; /* of its data directory */
    bool stopping;
    bool users_unknown; /* the node refuses all commands, because it does not know the users */
    uint32_t moves; /* replicas that are being moved to a member */
    bool moves_paused, repairs_paused;
    /* Counted by diagnosis_add(), of data ranges: */
    uint32_t ranges, used_ranges, copies_missing;
    uint32_t refusing[BLOCKAGES];
    bool meta_short, meta_refuses;
    /* Data ranges that count on this node for a replica that it lacks: */
    uint32_t own_incomplete; /* it votes there */
    uint32_t own_inherited; /* the member that it replaces still votes there */
    uint32_t own_expected; /* the range is short of voters, and is to get one here */
};

/* Returns how many replicas a data range should have, counting the members that are not leaving. */
uint32_t diagnosis_copies(const struct diagnosis *diagnosis);

void diagnosis_add(struct diagnosis *diagnosis, const struct diagnosis_range *range,
    struct diagnosis_memory *memory);
void diagnosis_conclude(const struct diagnosis *diagnosis, struct verdict *verdict_out);

/* Returns whether one more failure would stop writes, counting live members that are not leaving. Writes the
 * warning. */
bool diagnosis_is_fragile(const struct diagnosis *diagnosis, char sentence_out[VERDICT_NOTE_MAX]);

#endif

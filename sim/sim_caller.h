#ifndef SIM_SIM_CALLER_H
#define SIM_SIM_CALLER_H

#include "base/array.h"
#include "exec/dispatch/page.h"
#include "exec/wire/versioned.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_command.h"
#include "sim/sim_door.h"

/* Simulated clients: what sim_workload.c (when and where they act), sim_draw.c (what they ask for) and sim_answer.c
 * (what they are told) share. Nobody else includes this.
 *
 * A client sends some commands at once, its script, and goes on when it has all answers. */

enum {
    CALLERS = 6,
    NOISE_BUCKET = 1,
    MADE_BUCKET =
        16, /* of the mode that the scenario is about; the first one that is made gets this number */
    EPOCH_MS = 1500, /* keys change with time, so that none collects more than a search can order */
    OPERATIONS_MAX = 8,
    PARTS_MAX = 2 * OPERATIONS_MAX,
};

enum part_kind {
    PART_OPERATION, /* the answer is that to one operation */
    PART_STATUS, /* it is OK, or QUEUED */
    PART_EXEC, /* it has those to all operations from `first` on */
    PART_ONCE, /* as PART_OPERATION, but it is sent again until the outcome is known */
    PART_ECHO, /* it was answered before: the answer is the same, and nothing happens */
    PART_ENTRY, /* an operation that goes through exec/wire/versioned.h */
    PART_PAGE, /* keys and values in their order */
    PART_KEYS, /* the answers to commands about all keys */
    PART_SCAN,
    PART_RANDOM,
    PART_RIGHT, /* the epoch of a right, or nothing */
    PART_DEFINED, /* as PART_STATUS; from then on there is the program */
    PART_JOB, /* the id of a job that will run, then what became of it: it is asked for until that is known */
    PART_MERGE, /* that of a key that merges */
    PART_ORDER, /* it follows from those before it: sim_order.c's */
    PART_SUBMITTED, /* the id of a job of a series */
    PART_SUBMITTED_ALL, /* of several, by one transaction */
    PART_SERIES, /* what became of the last one */
    PART_ANY, /* whatever it is */
};

struct part {
    uint8_t kind, first;
};

/* What a client asks of one range exactly once. */
struct once {
    uint64_t id; /* of a client: another one when it is not known what became of the last number */
    uint64_t sequence; /* the last number; 0: none yet */
    char answers[2][24]; /* to it and to the one before, by number */
};

/* An operation that is asked for by versions, as over HTTP. */
struct asked_entry {
    struct op_client client; /* first */
    struct buffer out;
    struct caller *caller;
    const struct operation *operation;
    enum {
        ASKED_NOTHING,
        ASKED_LACKS_ROOM,
        ASKED_ELSEWHERE, /* another node evaluates it */
        ASKED_HELD, /* by its ticket */
        ASKED_TOLD
    } state;
    ticket_t ticket;
    enum answer_error error;
    enum versioned_result result;
    uint64_t version;
    history_value value;
};

enum { PAGE_KEYS = 6 };

struct asked_page {
    struct page *page; /* NULL: none is under way */
    char prefix[KEY_BYTES], after[KEY_BYTES];
    uint32_t left; /* pages that will still be asked for */
    bool told, failed;
    uint32_t shown; /* so many keys are on it: */
    char keys[PAGE_KEYS][KEY_BYTES];
};

struct asked_walk {
    char prefix[KEY_BYTES]; /* of the keys that are asked for */
    uint64_t cursor; /* of SCAN */
    uint32_t switched; /* the bucket's layout when it began */
    uint64_t asked_ns; /* when the current page of SCAN was requested */
    bool
        met_closing; /* a page has waited for the closed bucket, so the scan may have started over */
    uint32_t count;
    bool goes_on; /* there is more: where the connection leads */
    bool shown[RANGES_MAX + 1]; /* by range: its key with the prefix */
};

/* An operation on one of sim_merge.c's keys. */
struct asked_merge {
    uint32_t key, members;
    bool writes, deletes;
    bool
        shows; /* what the read is to show is known, unless there are more than so many writes then: */
    uint32_t seen_writes;
    int64_t number; /* a value's, or what is added */
    bool there; /* when a read began, all replicas had something of the key, */
    bool nothing; /* and it has found nothing */
    bool had_copy, knows_time; /* its machine */
    /* of a write */
    bool was_alone; /* when it began */
    bool sees_all; /* that was written before */
    int64_t found; /* what a deletion has answered */
    uint32_t attempt; /* a register's */
};

enum { ORDER_KEYS = 3 };

/* What a client has written in a bucket that only it uses, as far as it was told. */
struct asked_order {
    uint16_t bucket; /* 0: it has none */
    bool late; /* a write of unknown outcome may still come there, */
    bool lost; /* or one that empties it */
    uint64_t others; /* keys that earlier scripts have left there */
    uint64_t number; /* of the script, in the names of its keys; 0: it is none of these */
    uint32_t first_range;
    uint8_t keys[ORDER_KEYS]; /* enum order_key */
    uint64_t program; /* what the one that was defined last returns; 0: there is none */
};
enum order_key { ORDER_ABSENT, ORDER_PRESENT, ORDER_UNSURE };
#define ORDER_ANY_PROGRAM UINT64_MAX

/* Jobs for one key, each of which adds its number to it. */
struct asked_series {
    char key[KEY_BYTES]; /* empty: there is no series */
    char last[KEY_BYTES]; /* the id of the last that was submitted for sure, */
    uint32_t last_job; /* and its number */
    uint32_t count, rounds,
        waits; /* jobs so far; scripts with more; those that may ask for the end */
    uint64_t certain, possible; /* sets of jobs */
};

struct caller {
    /* looked at all the time */
    bool busy;
    bool arrives; /* what it has sent is there at its machine's next turn */
    bool for_good; /* tries until it is acknowledged */
    bool reading_all; /* its last read of some keys is not answered yet */
    unsigned machine;
    uint64_t next_ns;
    struct connection *connection; /* NULL: none */
    struct workload *workload;
    unsigned number;
    uint16_t range; /* for_good: to be written to */
    uint64_t invoked_ns; /* the last try */
    uint64_t asked_ns; /* the first one */
    uint64_t expiry_acknowledged; /* at the last try */

    struct operation operations[OPERATIONS_MAX];
    struct part parts[PARTS_MAX];
    uint32_t operation_count, part_count, answered;
    struct buffer commands; /* of the script */
    uint16_t bucket; /* of all of them */
    enum history_outcome outcome; /* the worst of the script */
    bool
        holds; /* its connection has the right to the key of its operation, whose value it has read */
    bool watches; /* its connection watches the keys of the operations, whose values it has read: */
    history_value watched[2];
    uint64_t number_own; /* of the key that nobody else uses */

    bool repeats; /* the first operation was not answered: it is sent again */
    bool may_be_done; /* one of these tries had an effect, perhaps */
    bool echoes; /* it was answered, and may be sent again */
    uint32_t tries;
    char job[KEY_BYTES]; /* the id of the one that the first operation is; empty: none yet */
    struct once once[2][RANGES_MAX + 1]; /* by way (RESP, entries) and range */

    struct asked_entry entries[2];
    struct operation
        seen; /* its first key had this version, with `expected` as the value; version 0: nothing seen */
    struct asked_page page;
    struct asked_walk walk;
    struct asked_merge merge;
    struct asked_order order;
    struct asked_series series;
};

struct seen_version {
    uint64_t version, ns;
};

struct workload {
    ARRAY(struct seen_version)
    versions; /* by key of the history: the highest that a client was told */
    struct sim_cluster *cluster;
    struct prng prng;
    struct history history;
    struct caller callers[CALLERS];
    struct caller probes[RANGES_MAX + 1];
    unsigned caller_count; /* with the probes */
    uint64_t wrote_ns[RANGES_MAX + 1]; /* by range: the last acknowledged write */
    bool paused, probing, finishing;
    bool has_program; /* which adds to a number */
    bool has_series; /* the program of series of jobs is defined */
    uint16_t order_buckets; /* that were given to a client for itself */
    uint32_t read_key, read_expiring; /* finishing: keys up to here were read or are being read */
    uint64_t tokens, connections;
    char tags[RANGES_MAX + 1][8];
};

/* ---- sim_draw.c: each replaces the caller's script ---- */

void script_draw(struct caller *caller);
/* A write to the caller's range. */
void script_draw_probe(struct caller *caller);
/* The next keys to be read for the last time; the same ones again while the caller is `reading_all`. */
void script_draw_last_read(struct caller *caller);
/* The caller watches a key: a transaction that writes it if nobody else has. */
void script_draw_exec(struct caller *caller);

/* The caller has the right to a key: writes it as if nobody else could have. */
void script_draw_held(struct caller *caller);
/* A SCAN goes on. */
void script_draw_scan(struct caller *caller);
/* Once more what was not answered (repeats), or what was (echoes). */
void script_draw_again(struct caller *caller);

/* ---- sim_answer.c ---- */

/* An operation ends so; `result` with HISTORY_OK. */
void caller_note(struct caller *caller, const struct operation *operation,
    enum history_outcome outcome, const struct operation_result *result);
/* An operation that is sent until its outcome is known has ended so: HISTORY_OK, or it is to be sent again. */
void caller_note_once(
    struct caller *caller, enum history_outcome outcome, const struct operation_result *result);
/* Nobody asks any more for what was to be sent again. */
void caller_give_up(struct caller *caller);

/* The answer to the next command of the script. */
void caller_take(struct caller *caller, struct bytes answer);
/* There will be no more answers: what became of the rest is not known. */
void caller_lose(struct caller *caller);

/* ---- sim_entry.c: what is not asked for in RESP ---- */

/* Sends the caller's script, if it is of such things. */
bool entries_begin(struct machine *machine, struct caller *caller);
/* Some tickets are not waiting any more; there may be room again. */
void entries_release(struct caller *caller);
void entries_retry(struct machine *machine, struct caller *caller);
/* The end of a turn: takes what may be told. */
void entries_take(struct caller *caller);
/* The process ends. */
void entries_cancel(struct caller *caller);

/* ---- sim_merge.c: keys that merge ---- */

/* Adds an operation to the caller's script. */
void merges_draw(struct caller *caller);
/* Takes the answer off the front; false: that is none. */
bool merges_take(struct caller *caller, struct bytes *answer);
/* The caller wants to know what there is of a key, and its machine has no copy: perhaps nobody tells. Or it has just
 * joined, and nobody has told what time it is. */
bool merges_may_refuse(const struct caller *caller);
/* The operation has ended so. */
void merges_end(struct caller *caller, enum history_outcome outcome);

/* ---- sim_walk.c: commands about all keys ---- */

/* Adds one to the caller's script; the next one of a SCAN. */
void walk_draw(struct caller *caller);
void walk_draw_next(struct caller *caller);
/* Takes the answer off the front; false: that is none. */
bool walk_take(struct caller *caller, enum part_kind kind, struct bytes *answer);

/* ---- sim_order.c: what follows from the order of a client's own commands ---- */

/* Makes the caller's script a pipeline whose answers are known: about all keys, or about programs. False: not now. */
bool order_draw(struct caller *caller, bool programs);
/* Takes the answer to a part off the front, of which `detail` is part.first; false: that is none. */
bool order_take(struct caller *caller, uint32_t detail, struct bytes *answer);
/* It may be answered that there is no program. */
bool order_may_lack(const struct caller *caller, uint32_t detail);
/* What became of it is not known. */
void order_lose(struct caller *caller, uint32_t detail);
/* The script has ended. */
void order_end(struct caller *caller);

/* The next script of a series of jobs, or of a new one. */
void series_draw(struct caller *caller);
/* What the part was to submit was not, or nobody knows. Of other parts: nothing. */
void series_lose(struct caller *caller, const struct part *part, enum history_outcome outcome);
/* These take an answer off the front: the id of a job, those from `first` on, what became of the last. False: that is
 * none. */
bool series_take_id(struct caller *caller, uint32_t job, struct bytes *answer);
bool series_take_ids(struct caller *caller, uint32_t first, struct bytes *answer);
bool series_take_end(struct caller *caller, struct bytes *answer);
/* A script has ended. */
void series_end(struct caller *caller);

#endif

#ifndef MODULES_LEADERLESS_REPLICA_INTERNAL_H
#define MODULES_LEADERLESS_REPLICA_INTERNAL_H

#include "base/array.h"
#include "base/list.h"
#include "base/ring.h"
#include "base/table.h"
#include "modules/leaderless/quorum/quorum.h"
#include "modules/leaderless/replica/leaderless.h"

/* What the module's files share. */

/* Bytes of a key in the local range: the number of its bucket, big-endian, and the user's key. */
enum { LOCAL_KEY_MAX = EFFECT_KEY_MAX };
/* Above all buckets: what a replica notes of a range as a whole. */
enum { LOCAL_NOTES = 0xffff };
/* Of a range's tree. Its notes are the digests of the leaves, by their number; the time of its floor; and from COUNTS
 * on how many keys a bucket has, by that one's number. */
enum { LEAVES = 1024, SUMMED = 0x7ffd, DOUBT, FLOOR, COUNTS };
/* Among the notes of range 0: of what generation all records here are, and one more. */
enum { GENERATION = 0x7ffc };

/* Who is told when a record is durable. */
struct receipt {
    uint16_t node; /* this one: its own operation, or exchange */
    uint16_t range;
    uint16_t kind; /* TELL_STORED or TELL_MERGED */
    bool gossips; /* others hear of it from here alone */
    uint64_t id;
};

/* Who has to say what it has of a key, besides this node. */
enum gossip_needs {
    NEEDS_NOBODY,
    NEEDS_ONE, /* replica that has the key */
    NEEDS_REACHED, /* replicas, all of them */
    NEEDS_ALL, /* members, and each must answer */
};
struct listener;

/* What a client wants of a key, while it is under way. */
struct operation {
    struct table_link by_id;
    struct list_link by_age, in_ended, in_changes; /* the lists of struct leaderless */
    enum node_outcome outcome; /* of one that ended */
    struct leaderless_request *request;
    uint64_t id;
    uint64_t started_ns, again_ns, pause_ms;
    uint64_t started_running_ns; /* by node_running_ns() */
    uint64_t started_awake_ns; /* by node_awake_ns() */
    uint16_t range;
    uint32_t generation; /* there was when it began: node_bucket_state() */
    bool held; /* it begins when the records here are of the present one */
    bool writes;
    bool gossips; /* gossip.c has it: */
    bool member; /* this node is one of the voters, and has what they had */
    bool votes; /* as this node knows, which may have been left out */
    bool removes; /* it removes what it finds, or is to find that */
    bool decided; /* it has heard enough of others */
    uint64_t stored_ns; /* here, since; 0: not yet */
    enum gossip_needs needs;
    struct listener *listeners; /* whom it asks */
    uint32_t listener_count;
    bool starting; /* it is over when the turn ends, not before */
    uint32_t offers; /* of its record to replicas, without those that this one has refused */
    struct quorum core;
    struct buffer record; /* what is written, or the newest that was read */
    struct stamp known; /* of that; all zero: none */
    uint16_t key_size;
    uint8_t key[];
};

/* This node's records come from one generation of numbers of buckets to another: generation.c. */
struct renewal {
    enum { RENEWAL_NONE, RENEWAL_BEGINS, RENEWAL_WALKS, RENEWAL_ENDS } step;
    bool noted; /* of what generation they are */
    uint32_t wanted;
    ticket_t ticket; /* it waits for */
    uint16_t range; /* the walk has come so far: */
    struct node_position position;
    bool found; /* something that goes */
};

/* What is known of a range's records: tend.c. */
struct tended {
    uint64_t floor; /* 0: this replica has not met a majority of the others yet */
    bool floor_known;
    uint64_t met_index; /* of the configuration in which it has met these voters: */
    uint32_t met;
    uint16_t mark_suffix; /* cached by flush_mark_key() */
    bool summed;
    bool doubt, doubt_known;
    uint64_t lost_id; /* exchanges and errands up to this id began before a record was lost here */
    bool written; /* since an errand began */
    bool handed; /* this node has no vote, and nothing that was written until then is here alone */
    uint64_t purged_ns; /* when raising the floor was last begun */
};

/* What another member has said of itself. */
struct acquaintance {
    uint16_t node;
    bool silent; /* it was asked and has not answered, and has said nothing since */
    uint64_t
        start; /* of its folder, as it last said; 0: it has not said in this process what it knows of this node */
    int64_t least_ns, most_ns; /* so far is its clock ahead of this node's */
    uint64_t heard_ns; /* when it last said what its clock says; 0: never */
    /* How far it has said that its own log is durable: an entry of its local range, and in which start. */
    uint64_t durable, durable_start;
    bool coordinates; /* it has sent quorum writes, and may owe other replicas hints */
    /* How often this node has asked the member to compare its keys, and how often the member has asked this node. */
    uint64_t compares_asked, compares_heard;
};

/* Quorum writes that have ended, and that some replica has not confirmed yet: stragglers.c. */
struct stragglers {
    struct table by_id;
    struct list by_age;
    size_t bytes;
};

/* Records that became durable together. */
struct written {
    ticket_t ticket;
    size_t receipts;
};

/* The slow walk over this node's records, within one range: tend.c. */
struct tending {
    uint16_t range; /* 0: it has not begun */
    struct node_position position;
    bool any, dead, parts; /* seen so far: records; deletions to forget; additions of this node */
};

/* The newest configuration of a range that is known here. */
struct replica_set {
    struct quorum_config config;
    bool known;
    bool votes; /* this node does, by the configuration that it has applied */
};

struct telling;

struct leaderless {
    struct node *node;
    uint16_t local; /* the node's own range */
    uint64_t now_ns;
    /* clock.c: the time in the newest stamp given out, without those that followed one far ahead, and with them; and
     * what others were told that no later one has. */
    uint64_t stamped, stamped_most, promised;
    int64_t correction_ns; /* what is added to the wall clock, */
    int64_t wall_offset_ns; /* which is so far ahead of the monotonic one */
    bool noted; /* there are notes of these stamps */
    bool settled; /* this process has heard what time it is, or that nobody says so */
    ARRAY(struct acquaintance) acquaintances;
    uint64_t opened_index; /* the last entry of the local range when this process began */
    bool doubts_all; /* all ranges are in doubt, and not all have noted it yet */
    uint64_t next_id;
    /* records.c: what is written at the end of this turn, and who waits for that */
    struct buffer puts;
    struct list changes; /* operations whose records are written then, too */
    struct buffer drops; /* records that go then */
    struct buffer merged; /* room for one record */
    size_t open_bytes; /* of them in the open transaction */
    RING(struct receipt) receipts;
    RING(struct written) written;
    bool
        late; /* what nobody waits for any more may come to the disk yet: then others have to hear of it */
    /* listing.c: by bucket and range, no record expires before this; NULL, 0: not known. Nor does one of those that are
     * not durable yet. */
    int64_t *expiries_ms[NODE_BUCKETS_MAX];
    int64_t written_expiry_ms;
    /* operation.c */
    struct table operations; /* by id */
    struct list by_age; /* the oldest first */
    struct list ended; /* those that were over at once: told of at the end of the turn */
    struct quorum_config *configs; /* by range, as other replicas have told; index 0: not known */
    uint32_t generation; /* of the numbers of buckets that all records here are of */
    struct renewal renewal;
    struct tended *tended; /* by range: tend.c */
    struct tending tending;
    uint64_t tended_ns;
    int64_t forget_after_ms;
    uint64_t joined; /* most that anybody knows to have joined, as they said in exchanges */
    struct errand *errand; /* NULL: none is under way */
    struct stragglers stragglers;
    struct list exchanges;
    struct list neighbours; /* hints.c */
    uint64_t looked_ns; /* when they were last looked for */
    uint64_t hinted_ns; /* when the last hint came from any member */
    struct list sweeps;
    struct leaderless_stats stats;
};

static inline bool has_passed(const struct leaderless *leaderless, uint64_t since_ns, uint64_t ms)
{
    return leaderless->now_ns - since_ns >= ms * 1000000;
}

static inline struct bytes position_key(const struct node_position *position)
{
    return bytes_of(position->key, position->key_size);
}

/* ---- records.c: this node's replica ---- */

/* Writes the key's name in the local range to `at`, which has room for 2 bytes more, and returns it. */
struct bytes local_key(uint8_t *at, uint16_t bucket, struct bytes key);
/* Returns the position behind all keys of the bucket. */
struct node_position local_behind(const struct leaderless *leaderless, uint16_t bucket);
/* The record as it is durable here; empty: there is none. Borrows until the turn ends. ERR_CORRUPT, ...: it cannot be
 * read, which is not "none". */
enum err local_get(struct leaderless *leaderless, uint16_t range, struct bytes key,
    struct bytes *record_out) MUST_CHECK;
/* Reads the time of the flush mark in the key's bucket and range; 0: there is none. */
enum err local_flushed(
    struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t *time_out) MUST_CHECK;
/* What the record adds to the digest of its leaf; 0: there is none. */
uint64_t local_digest(struct bytes key, struct bytes stored);
/* Whether clients see something of it, whatever the time is. */
bool local_shows(struct bytes stored);
uint32_t local_leaf(struct bytes key);
/* False: it cannot be read. */
bool local_note(struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t *note_out);
/* With what is written and not durable yet; 0: there is none, or it cannot be read. */
uint64_t local_pending_note(struct leaderless *leaderless, uint16_t range, uint32_t number);
/* All leaves of a range, as they are durable. False: some cannot be read. */
bool local_leaves(struct leaderless *leaderless, uint16_t range, uint64_t leaves_out[LEAVES]);
/* Merges the record into what is here, with this turn's other writes. The receipt is given when that is durable, and
 * never if there is no room for it: then it is dropped, and holds up nothing else. */
void local_put(struct leaderless *leaderless, struct bytes key, struct bytes record,
    const struct receipt *receipt);
/* Writes what was put in this turn, and the records of leaderless.changes; then comes operation_stored(). */
void local_ending(struct leaderless *leaderless);

/* Sees to it that hints_miss() comes when everything that is written now is on the disk. False: not now. */
bool local_await(struct leaderless *leaderless);
/* Gives the receipts that are due. */
void local_turn(struct leaderless *leaderless);

/* Begins a transaction for which a full disk has room too: of removals, or of a few notes. False: not now. */
enum { NOTES_BYTES = 256 };
bool local_begin(struct leaderless *leaderless, size_t size);
/* In the open transaction. False: no room. */
bool local_set_note(struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t note);
/* Writes one note in a transaction of its own, and returns as node_txn_end(). */
ticket_t local_write_note(
    struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t note);
/* With this turn's writes the record goes, if it is still the one with this digest. It may be left out. */
void local_forget(struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t digest);

/* ---- tend.c: what nobody needs any more ---- */

/* All that was written up to this time is known to every replica of the range, and what was deleted may be forgotten:
 * what is not there now, and comes with an older stamp, was deleted. In times of stamps; 0: there is none. */
uint64_t floor_of(struct leaderless *leaderless, uint16_t range);
void floor_raise(struct leaderless *leaderless, uint16_t range, uint64_t time);
/* Both have all that one of them had, and `floor` was that of one of them then. */
void tend_met(struct leaderless *leaderless, uint16_t range, uint16_t member, uint64_t floor);
/* What comes with an older stamp, some replica may take for something that was deleted. */
uint64_t tend_forgotten(struct leaderless *leaderless, uint16_t range);
/* Whether a record may be taken from a member without a vote: it may be of a time before this replica was one, and have
 * been deleted since. */
bool tend_takes(struct leaderless *leaderless, uint16_t range, uint16_t from, struct bytes record);
void tend_turn(struct leaderless *leaderless);

/* ---- clock.c: the time in stamps ---- */

enum { CLOCK_BOUND_MS = 500 };
/* Milliseconds since 1970, as most members have them. */
int64_t clock_ms(struct leaderless *leaderless);
/* No stamp should be later than this. */
uint64_t clock_bound(struct leaderless *leaderless);
/* A stamp of this node for a key, newer than `after`. adds: to a counter or set. */
struct stamp stamp_after(struct leaderless *leaderless, const struct stamp *after, bool adds);
/* In the open transaction: notes the stamps given out so far. False: no room. */
bool stamps_keep(struct leaderless *leaderless);
/* All that this node gives out from now on are later than this, in its next processes too. False: not yet; to be asked
 * again. */
bool stamps_promise(struct leaderless *leaderless, uint64_t time);
void clock_open(struct leaderless *leaderless);
/* It is known what time it is, as far as others say so: until then nothing is written in buckets of mode gossip. */
bool clock_is_settled(const struct leaderless *leaderless);
/* Nobody has said so for long enough. */
void clock_settle(struct leaderless *leaderless);
/* Writes down what is known of this node's clock, and returns as node_txn_end(). */
ticket_t clock_keep(struct leaderless *leaderless);
/* Some time a second: compares with what others have told. */
void clock_turn(struct leaderless *leaderless);
/* asks: it is to say the same of itself. */
void clock_tell(struct leaderless *leaderless, uint16_t to, bool asks);
void clock_on_told(struct leaderless *leaderless, uint16_t from, const struct telling *telling);
/* The member has told how far it is: what it has lost since, it will hear of. False: an earlier start of it said so. */
bool clock_note_durable(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling);
/* Returns the entry of a member, which is made if there is none; NULL: no memory. */
struct acquaintance *acquaintance_of(struct leaderless *leaderless, uint16_t node);

/* ---- listing.c ---- */

/* The record is written here. */
void listing_note(
    struct leaderless *leaderless, uint16_t range, uint16_t bucket, struct bytes record);

/* ---- sums.c ---- */

/* False: not now, for lack of room. */
bool sums_ready(struct leaderless *leaderless, uint16_t range);
/* The committed view has sums, too. */
bool sums_are_durable(struct leaderless *leaderless, uint16_t range);

/* ---- doubt.c: replicas that may have lost something ---- */

bool doubt_is(struct leaderless *leaderless, uint16_t range);
void doubt_all(struct leaderless *leaderless, const char *why);
void doubt_end(struct leaderless *leaderless, uint16_t range);
void doubt_turn(struct leaderless *leaderless);

/* ---- operation.c: operations that this node coordinates ---- */

struct bytes operation_key(const struct operation *operation);
/* Tells its owner, now or at the end of the turn, and frees it. */
void operation_finish(
    struct leaderless *leaderless, struct operation *operation, enum node_outcome outcome);
/* The operation has taken `ms`. This node's pauses do not count, nor does its slow disk if it is the only replica. */
bool operation_is_late(
    const struct leaderless *leaderless, const struct operation *operation, uint64_t ms);
/* Returns the configuration that this node has applied. False: it has no vote there. */
bool applied_config(
    const struct leaderless *leaderless, uint16_t range, struct quorum_config *config_out);
struct replica_set replica_set_of(const struct leaderless *leaderless, uint16_t range);
/* index: the configuration that the member had applied when its disk had the record. False: nobody waits for it. */
bool operation_stored(struct leaderless *leaderless, uint64_t id, uint16_t node, uint64_t index);
/* This node's disk has no room for its record. If nobody else may have that, it is over when the turn ends. */
void operation_refused(struct leaderless *leaderless, uint64_t id);
/* Takes in what another one has of the key. */
enum err operation_learn(struct operation *operation, struct bytes record) MUST_CHECK;
/* Another process speaks for this node now. */
void operations_on_start(struct leaderless *leaderless, uint16_t from);
void operations_turn(struct leaderless *leaderless);
/* Ends those in buckets whose numbers others have now. */
void operations_renew(struct leaderless *leaderless);
/* Tells of those that are over; false: there are none. */
bool operations_ending(struct leaderless *leaderless);
void operations_free(struct leaderless *leaderless);

/* ---- stragglers.c: replicas that miss a quorum write ---- */

struct unconfirmed {
    struct table_link by_id; /* that of the operation */
    struct list_link by_age;
    uint64_t since_ns;
    uint16_t nodes[2 * QUORUM_VOTERS_MAX]; /* the replicas that have not confirmed */
    uint16_t count, range, key_size;
    bool stored_here;
    uint8_t key[];
};

/* Takes over from an operation that has sent its record to the replicas, however it ends. False: no memory. */
bool stragglers_add(struct leaderless *leaderless, const struct operation *operation);
void stragglers_on_stored(struct leaderless *leaderless, uint64_t id, uint16_t node);
/* Returns the oldest write if it has waited long enough, or if too many wait; else NULL. */
struct unconfirmed *stragglers_overdue(const struct leaderless *leaderless);
void stragglers_forget(struct stragglers *all, struct unconfirmed *write);
void stragglers_free(struct leaderless *leaderless);

/* ---- gossip.c: buckets of mode gossip ---- */

void gossip_start(struct leaderless *leaderless, struct operation *operation);
void gossip_stored(struct leaderless *leaderless, struct operation *operation);
void gossip_on_record(
    struct leaderless *leaderless, struct operation *operation, uint16_t from, struct bytes record);
void gossip_turn(struct leaderless *leaderless, struct operation *operation);

/* ---- hints.c: what other replicas have not heard of yet ---- */

/* The key's record here is new to all other replicas. */
void hint_written(struct leaderless *leaderless, uint16_t range, struct bytes key);
/* The member has restarted or cannot be reached, so its hints may be lost. It may be NULL. */
void hints_on_lost(struct leaderless *leaderless, struct acquaintance *member);
/* The member has not confirmed the record yet. */
bool hint_waits(struct leaderless *leaderless, uint16_t member, struct bytes key);
/* What the member sent to be merged, with this id, is on the disk: it is told so by hints_confirm(), with others. */
void hint_merged(struct leaderless *leaderless, uint16_t member, uint64_t id);
void hints_confirm(struct leaderless *leaderless);
/* The member says the same. */
void hints_on_merged(struct leaderless *leaderless, uint16_t member, struct bytes ids);
/* Compares all keys with the other replicas soon, because they may differ in a record that has no hint. */
void hints_miss(struct leaderless *leaderless);
void hints_turn(struct leaderless *leaderless);
uint64_t hints_count(const struct leaderless *leaderless);
void hints_free(struct leaderless *leaderless);

/* ---- exchange.c: two replicas of a range tell each other what they lack ---- */

enum exchange_way {
    EXCHANGE_BOTH,
    EXCHANGE_TAKES, /* and gives only what concerns keys that the other one has */
    EXCHANGE_BRINGS
};
/* Asks the member for all that this node lacks in the range, and gives it what it lacks; or does one of the two. When
 * done() comes with true, they have whatever the other one had when this began, and the member gives no stamp up to
 * `least` any more. index: it must have applied this configuration; 0: any. */
struct exchange *exchange_start(struct leaderless *leaderless, uint16_t range, uint16_t member,
    enum exchange_way way, uint64_t least, uint64_t index,
    void (*done)(void *ctx, uint16_t member, bool complete), void *ctx);
void exchange_cancel(struct exchange *exchange);
void exchanges_free(struct leaderless *leaderless);
void exchanges_turn(struct leaderless *leaderless);
void exchange_on_merged(struct leaderless *leaderless, uint64_t id);

/* ---- sweep.c: new voters get what the old ones have ---- */

void sweeps_turn(struct leaderless *leaderless);
void sweeps_free(struct leaderless *leaderless);

/* ---- generation.c: numbers of buckets are given out again ---- */

/* What is stored here under the number is of that bucket, if anything is. */
bool generation_has(const struct leaderless *leaderless, uint16_t bucket);
/* That is so of all. */
bool generation_is_present(const struct leaderless *leaderless);
/* False: the node has started and knows fewer generations than its records have seen. What it takes for a bucket may be
 * another one here. */
bool generation_is_heard(const struct leaderless *leaderless);
/* The message means the same buckets as this node. */
bool generation_takes(const struct leaderless *leaderless, const struct telling *telling);
void generation_open(struct leaderless *leaderless);
void generation_turn(struct leaderless *leaderless);

/* ---- parts of leaderless_check(), beside the structs that they look into ---- */

enum { CHECK_WALK_MAX = 16 }; /* elements of a list that may be long */
void exchanges_check(const struct leaderless *leaderless);
/* Each returns how many exchanges it waits for. */
size_t hints_check(const struct leaderless *leaderless);
size_t sweeps_check(const struct leaderless *leaderless);
size_t tend_check(const struct leaderless *leaderless);

/* ---- message.c ---- */

enum message_kind {
    TELL_ASK = 1, /* the key's stamp, and its record if that is newer than `stamp` */
    TELL_LOOK, /* the same, whatever configuration there is */
    TELL_STAMP, /* the answer */
    TELL_STORE, /* this record */
    TELL_STORED,
    TELL_CONFIG, /* you go by an old configuration: here is the new one */
    TELL_MERGE, /* as STORE, whatever configuration there is */
    TELL_MERGED, /* n * u64 id: all these are on the disk */
    TELL_TREE, /* exchange.c has what these four say */
    TELL_LEAVES,
    TELL_KEYS,
    TELL_RECORDS,
    TELL_FLOOR, /* the range's floor is at the stamp's time */
    TELL_CLOCK, /* the sender's wall clock, in milliseconds */
};

/* What members say to each other about a range. */
struct telling {
    enum message_kind kind;
    /* of an exchange; CLOCK: 1: it is to be answered; MERGE: 1: it goes to all voters, and is confirmed only to who
     * knows them */
    uint8_t way;
    uint16_t range;
    uint64_t id; /* of the operation */
    /* Of the configuration that the sender goes by. LEAVES: how many nodes have ever joined, as far as it knows. */
    uint64_t index;
    struct stamp stamp;
    struct bytes key, record;
    uint16_t
        generation; /* lower half of that of the sender's numbers of buckets; tell() fills it in, as these: */
    /* How far the sender's log is durable, and in which start; tell() fills it in. */
    uint64_t durable;
    uint32_t durable_start;
};
void tell(struct leaderless *leaderless, uint16_t to, const struct telling *telling);
/* To all who have a vote in its range, as far as this node was told. */
void tell_voters(struct leaderless *leaderless, const struct telling *telling);
/* False: it makes no sense. */
bool telling_read(struct bytes message, struct telling *telling_out);

void operation_on_stamp(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling);
void operation_on_config(struct leaderless *leaderless, const struct telling *telling);
/* The configuration that this replica goes by, and no other one; 0: none. */
uint64_t replica_index(struct leaderless *leaderless, uint16_t range);
/* This replica has applied the configuration that the other goes by. If it has a newer one, it says so. */
bool replica_is_current(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling);
void replica_on_ask(struct leaderless *leaderless, uint16_t from, const struct telling *telling);
void replica_on_store(struct leaderless *leaderless, uint16_t from, const struct telling *telling);
void exchange_on_message(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling);

#endif

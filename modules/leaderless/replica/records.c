
#include "base/codec.h"
#include "base/hash.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/leaderless/replica/internal.h"

/* This node's records: what it has written or heard of, merged. They are in the node's local range, under the number of
 * the range that they belong to, so that one walk finds all of a range:
 *
 *   bucket RANGE   u16 bucket, big-endian | key     record
 *                  u16 0xffff | u16 leaf, big-endian   u64: the digests of the leaf's records, added without carry
 *
 * All that comes in a turn is written in one transaction at its end: one entry, one record of the log.
 *
 * A full disk takes what removes something, and nothing else. What it refuses is dropped, since deletions wait behind
 * it; whoever has sent it hears nothing, and tries again. */

enum { PUTS_MAX = 32 << 20, TRANSACTION_BYTES = 8 << 20 };
/* An entry of leaderless.puts is a struct receipt, and the key and the record as texts. */
enum { PUT_HEAD = sizeof(struct receipt) + 2 * sizeof(uint32_t) };

struct bytes local_key(uint8_t *at, uint16_t bucket, struct bytes key)
{
    ASSERT(key.size + 2 <= LOCAL_KEY_MAX);
    return effect_stored_key(at, bucket, key);
}

struct node_position local_behind(const struct leaderless *leaderless, uint16_t bucket)
{
    uint8_t longest[LOCAL_KEY_MAX];
    memset(longest, 0xff, sizeof longest);
    store_u16_be(longest, bucket);
    return node_position_behind(leaderless->local, bytes_of(longest, sizeof longest));
}

static uint16_t range_of(const struct leaderless *leaderless, struct bytes key)
{
    return node_range_of(leaderless->node, NODE_SPREAD, bytes_of(key.at + 2, key.size - 2));
}

/* Another error than ERR_NOMEM: it cannot be read, so nobody knows whether something else is newer. */
static enum err get(struct leaderless *leaderless, enum node_view view, uint16_t range,
    struct bytes key, struct bytes *stored_out)
{
    struct value value;
    enum err err = node_get_in(leaderless->node, view, leaderless->local, range, key, &value);
    *stored_out = err == OK ? value.bytes : bytes_of(NULL, 0);
    return err == ERR_NOT_FOUND ? OK : err;
}

enum err local_get(
    struct leaderless *leaderless, uint16_t range, struct bytes key, struct bytes *record_out)
{
    *record_out = bytes_of(NULL, 0);
    if (!generation_has(leaderless, load_u16_be(key.at))) return OK;
    return get(leaderless, NODE_COMMITTED, range, key, record_out);
}

enum err local_flushed(
    struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t *time_out)
{
    uint8_t name[FLUSH_MARK_KEY_SIZE], at[2 + sizeof name];
    struct bytes mark = local_key(at, load_u16_be(key.at), flush_mark_key(leaderless, range, name));
    struct bytes record;
    TRY(get(leaderless, NODE_PENDING, range, mark, &record));
    *time_out = flush_mark_time(record);
    return OK;
}

/* ---- digests ---- */

/* A stamp stands for a value: no two writes share one. */
uint64_t local_digest(struct bytes key, struct bytes stored)
{
    struct record record;
    if (stored.size == 0 || record_get(stored, &record) != OK) return 0;
    uint8_t stamp[STAMP_SIZE + 1];
    store_u64(stamp, record.stamp.time);
    store_u32(stamp + 8, record.stamp.start);
    store_u16(stamp + 12, record.stamp.node);
    stamp[STAMP_SIZE] = record.gone;
    uint64_t digest = hash64(hash64(0, key), bytes_of(stamp, sizeof stamp));
    return record.items.size == 0 ? digest : hash64(digest, record.items);
}

/* Behind all records of a range: what they add up to. */
static struct bytes note_name(uint8_t at[4], uint32_t number)
{
    store_u16_be(at, LOCAL_NOTES);
    store_u16_be(at + 2, (uint16_t)number);
    return bytes_of(at, 4);
}

/* 0: there is none. */
static uint64_t note_of(struct bytes stored)
{
    return stored.size == sizeof(uint64_t) ? load_u64(stored.at) : 0;
}

bool local_note(struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t *note_out)
{
    uint8_t name[4];
    struct bytes note;
    if (local_get(leaderless, range, note_name(name, number), &note) != OK) return false;
    *note_out = note_of(note);
    return true;
}

uint64_t local_pending_note(struct leaderless *leaderless, uint16_t range, uint32_t number)
{
    uint8_t name[4];
    struct bytes note;
    (void)!get(leaderless, NODE_PENDING, range, note_name(name, number), &note);
    return note_of(note);
}

uint32_t local_leaf(struct bytes key)
{
    return (uint32_t)(hash64(0, key) % LEAVES);
}

static bool take_leaf(void *ctx, struct bytes key, const struct value *value)
{
    uint64_t *leaves = ctx;
    uint32_t number = key.size == 4 ? load_u16_be(key.at + 2) : LEAVES;
    if (number >= LEAVES) return false;
    leaves[number] = note_of(value->bytes);
    return true;
}

bool local_leaves(struct leaderless *leaderless, uint16_t range, uint64_t leaves_out[LEAVES])
{
    bool done;
    if (!sums_ready(leaderless, range) || !sums_are_durable(leaderless, range)) return false;
    uint8_t before[2];
    store_u16_be(before, LOCAL_NOTES);
    struct node_position position =
        node_position_behind(leaderless->local, bytes_of(before, sizeof before));
    memset(leaves_out, 0, LEAVES * sizeof *leaves_out);
    return node_walk(leaderless->node, NODE_COMMITTED, range, &position, LEAVES, &done, take_leaf,
               leaves_out) == OK;
}

bool local_set_note(struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t note)
{
    uint8_t name[4];
    uint8_t *room = node_put_in(
        leaderless->node, leaderless->local, range, note_name(name, number), sizeof note, 0);
    if (room != NULL) store_u64(room, note);
    return room != NULL;
}

bool local_begin(struct leaderless *leaderless, size_t size)
{
    struct node *node = leaderless->node;
    if (!node_serves(node, leaderless->local) || node_admit_removal(node, size) != OK) return false;
    node_txn_begin(node);
    return true;
}

ticket_t local_write_note(
    struct leaderless *leaderless, uint16_t range, uint32_t number, uint64_t note)
{
    if (!local_begin(leaderless, NOTES_BYTES)) return 0;
    return node_txn_end(leaderless->node, local_set_note(leaderless, range, number, note));
}

/* In the open transaction: `toggled` is added to the note without carry, or `added` with it. */
static enum err change_note(struct leaderless *leaderless, uint16_t range, uint32_t number,
    uint64_t toggled, uint64_t added)
{
    uint8_t name[4];
    struct bytes stored;
    TRY(get(leaderless, NODE_PENDING, range, note_name(name, number), &stored));
    uint64_t note = (note_of(stored) ^ toggled) + added;
    return local_set_note(leaderless, range, number, note) ? OK : ERR_NOMEM;
}

bool local_shows(struct bytes stored)
{
    return stored.size > 0 && record_type(stored, 0) != RECORD_NOTHING;
}

/* ---- writing ---- */

struct put {
    struct receipt receipt;
    struct bytes key, record;
    size_t size; /* in leaderless.puts */
};

void local_put(struct leaderless *leaderless, struct bytes key, struct bytes record,
    const struct receipt *receipt)
{
    ASSERT(!receipt->gossips); /* only changes made here are spread from here */
    ASSERT(receipt->kind == 0 || receipt->kind == TELL_STORED || receipt->kind == TELL_MERGED);
    struct buffer *puts = &leaderless->puts;
    size_t size = PUT_HEAD + key.size + record.size;
    /* it comes again */
    if (puts->size - puts->head > PUTS_MAX || !sums_ready(leaderless, range_of(leaderless, key)))
        return;
    if (buffer_reserve(puts, size) == NULL) return;
    codec_put_bytes(puts, bytes_of(receipt, sizeof *receipt));
    codec_put_text(puts, key);
    codec_put_text(puts, record);
}

/* Returns the oldest entry; its size is 0 if the queue is empty. */
static struct put first_put(const struct buffer *puts)
{
    struct codec_reader reader = {.rest = buffer_view(puts)};
    struct put put = {0};
    codec_get_copy(&reader, sizeof put.receipt, &put.receipt);
    put.key = codec_get_text(&reader);
    put.record = codec_get_text(&reader);
    put.size = buffer_view(puts).size - reader.rest.size;
    ASSERT_IF(reader.failed, put.size == 0);
    return put;
}

/* Whether the store may grow by the record, besides what the open transaction has. ERR_AGAIN: it is to be asked again
 * in another one; ERR_BUSY: the disk is full. */
static enum err admit_growth(struct leaderless *leaderless, struct bytes key, struct bytes record)
{
    size_t size = 2 * leaderless->open_bytes + PUT_HEAD + key.size + record.size;
    enum err err = node_admit(leaderless->node, size);
    if (err == OK) return OK;
    if (leaderless->open_bytes > 0) return ERR_AGAIN;
    return err == ERR_FULL ? ERR_BUSY : err == ERR_TOO_LARGE ? err : ERR_AGAIN;
}

/* In the open transaction: `record` takes the place of what is there. ERR_FULL: it has no room for this one;
 * ERR_TOO_LARGE: no transaction has. Unless it `removes`, also as admit_growth(). */
static enum err store(struct leaderless *leaderless, uint16_t range, struct bytes key,
    struct bytes before, struct bytes record, bool removes)
{
    if (record.size > VALUE_SIZE_MAX) return ERR_TOO_LARGE;
    if (!removes) TRY(admit_growth(leaderless, key, record));
    uint64_t change = local_digest(key, before) ^ local_digest(key, record);
    uint64_t more = (uint64_t)local_shows(record) - local_shows(before);
    uint8_t *at = node_put_in(leaderless->node, leaderless->local, range, key, record.size, 0);
    if (at == NULL) return ERR_FULL;
    memcpy(at, record.at, record.size);
    leaderless->tended[range].written = true;
    listing_note(leaderless, range, load_u16_be(key.at), record);
    if (more != 0) TRY(change_note(leaderless, range, COUNTS + load_u16_be(key.at), 0, more));
    return change_note(leaderless, range, local_leaf(key), change, 0);
}

/* In the open transaction. */
static enum err drop(
    struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t digest)
{
    struct bytes stored;
    enum err err = get(leaderless, NODE_PENDING, range, key, &stored);
    if (err != OK || stored.size == 0 || local_digest(key, stored) != digest) return OK;
    uint64_t fewer = local_shows(stored);
    if (!node_delete_in(leaderless->node, leaderless->local, range, key)) return ERR_NOMEM;
    if (fewer != 0) TRY(change_note(leaderless, range, COUNTS + load_u16_be(key.at), 0, -fewer));
    return change_note(leaderless, range, local_leaf(key), digest, 0);
}

enum { DROP_HEAD = 12, DROPS_MAX = 256 << 10 };

void local_forget(struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t digest)
{
    ASSERT(range <= node_ranges(leaderless->node));
    struct buffer *drops = &leaderless->drops;
    if (buffer_view(drops).size > DROPS_MAX || buffer_reserve(drops, DROP_HEAD + key.size) == NULL)
        return;
    codec_put_u64(drops, digest);
    codec_put_u16(drops, range);
    codec_put_u16(drops, (uint16_t)key.size);
    codec_put_bytes(drops, key);
}

static void drop_all(struct leaderless *leaderless)
{
    struct codec_reader reader = {.rest = buffer_view(&leaderless->drops)};
    enum err err = OK;
    if (reader.rest.size == 0 || !local_begin(leaderless, 4 * reader.rest.size)) return;
    while (reader.rest.size > 0 && err == OK) {
        uint64_t digest = codec_get_u64(&reader);
        uint16_t range = codec_get_u16(&reader);
        struct bytes key = codec_get_bytes(&reader, codec_get_u16(&reader));
        ASSERT(!reader.failed);
        /* without its sums a range is not changed */
        if (leaderless->tended[range].summed) err = drop(leaderless, range, key, digest);
    }
    (void)node_txn_end(leaderless->node, err == OK);
    buffer_reset(&leaderless->drops, 0);
}

/* The record is older than the floor, and nothing is here: it was deleted, whatever it says. */
static bool is_below_floor(struct leaderless *leaderless, uint16_t range, struct bytes record)
{
    return record_newest(record).time <= floor_of(leaderless, range);
}

/* What counts of the record: of one that may be forgotten, nothing. Others may have forgotten it already. */
static struct bytes remembered(struct leaderless *leaderless, uint16_t range, struct bytes record)
{
    int64_t now_ms = node_now_ms(leaderless->node);
    bool forgotten =
        record_type(record, now_ms) == RECORD_NOTHING && is_below_floor(leaderless, range, record);
    return forgotten ? (struct bytes){0} : record;
}

/* Nobody can store so much: what clients do not see has to go. */
static enum err trim(struct leaderless *leaderless, struct buffer *record)
{
    struct buffer trimmed = {0};
    TRY(record_trim(buffer_view(record), node_now_ms(leaderless->node), &trimmed));
    buffer_deinit(record);
    *record = trimmed;
    return OK;
}

/* Removes what is older than the flush. The other replicas get the result from a comparison, once it is durable. */
static enum err apply_flush(struct leaderless *leaderless, uint64_t flushed, struct buffer *record)
{
    struct buffer rest = {0};
    if (flushed == 0) return OK;
    TRY(record_flush(buffer_view(record), flushed, &rest));
    if (rest.size == 0) {
        buffer_deinit(&rest);
        return OK;
    }
    buffer_deinit(record);
    *record = rest;
    leaderless->late = true;
    return OK;
}

static enum err merge_put(struct leaderless *leaderless, const struct put *put)
{
    struct buffer *merged = &leaderless->merged;
    struct bytes before;
    uint16_t range = range_of(leaderless, put->key), bucket = load_u16_be(put->key.at);
    if (!generation_has(leaderless, bucket)) /* of a bucket that was dropped nothing is kept */
        return node_bucket_name(leaderless->node, bucket) == NULL ? OK : ERR_CLOSED;
    leaderless->stats.stamps_ahead += record_newest(put->record).time > clock_bound(leaderless);
    uint64_t flushed = 0;
    bool by_quorum = put->receipt.kind == TELL_STORED;
    if (!by_quorum) TRY(local_flushed(leaderless, range, put->key, &flushed));
    TRY(get(leaderless, NODE_PENDING, range, put->key, &before));
    if (before.size == 0 && is_below_floor(leaderless, range, put->record)) {
        /* a write that comes so late has not taken effect, and its client must not hear that it has; what has expired
         * comes from a read, of a replica that still has it */
        bool late =
            by_quorum && record_type(put->record, node_now_ms(leaderless->node)) != RECORD_NOTHING;
        return late ? ERR_CLOSED : OK;
    }
    buffer_reset(merged, 64 << 10);
    TRY(record_merge(remembered(leaderless, range, before), put->record, merged));
    TRY(apply_flush(leaderless, flushed, merged));
    if (buffer_view(merged).size > VALUE_SIZE_MAX) TRY(trim(leaderless, merged));
    struct bytes record = buffer_view(merged);
    /* others may go on writing and deleting keys that this replica has never had room for */
    bool removes = before.size > 0 && !local_shows(put->record);
    if (flush_mark_time(record) != 0) removes = true; /* a full disk must not hold up a flush */
    return record.size == 0 ? OK : store(leaderless, range, put->key, before, record, removes);
}

/* The change may be refused: then request->err says why, and nothing is stored. */
static enum err make_change(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->gossips && operation->writes && operation->decided);
    ASSERT(leaderless->tended[operation->range].summed);
    struct buffer *changed = &leaderless->merged;
    struct leaderless_request *request = operation->request;
    struct bytes key = operation_key(operation), stored;
    uint64_t flushed;
    TRY(local_flushed(leaderless, operation->range, key, &flushed));
    TRY(get(leaderless, NODE_PENDING, operation->range, key, &stored));
    struct bytes before = remembered(leaderless, operation->range, stored);
    if (buffer_view(&operation->record).size > 0 || flushed != 0) {
        TRY(operation_learn(operation, before)); /* with what others have said */
        TRY(apply_flush(leaderless, flushed, &operation->record));
        before = buffer_view(&operation->record);
    }
    struct stamp newest = record_newest(before);
    uint64_t floor = floor_of(leaderless, operation->range);
    if (newest.time < floor) newest.time = floor;
    if (newest.time < flushed) newest.time = flushed;
    if (newest.time < operation->known.time) newest = operation->known;
    struct stamp stamp = stamp_after(leaderless, &newest, request->adds);
    buffer_reset(changed, 64 << 10);
    request->err = request->change(request, before, &stamp, changed);
    struct bytes record = buffer_view(changed);
    if (request->err != OK || bytes_equal(record, before)) return OK;
    return store(leaderless, operation->range, key, stored, record, !local_shows(record));
}

static void keep_receipt(
    struct leaderless *leaderless, const struct receipt *receipt, size_t *count)
{
    struct receipt *kept = RING_ADD(&leaderless->receipts);
    if (kept == NULL) return; /* who waits for it asks again */
    *kept = *receipt;
    (*count)++;
}

/* What could not be written for this reason keeps its place. */
static bool stays(enum err err)
{
    return err == ERR_FULL || err == ERR_NOMEM || err == ERR_AGAIN;
}

/* Takes the next thing that is to be written; ERR_NOT_FOUND: there is none. */
static enum err write_next(
    struct leaderless *leaderless, struct receipt *receipt_out, size_t *size_out)
{
    struct buffer *puts = &leaderless->puts;
    if (puts->size > puts->head) {
        struct put put = first_put(puts);
        enum err err = merge_put(leaderless, &put);
        *receipt_out = put.receipt;
        *size_out = put.size;
        if (!stays(err)) buffer_consume(puts, *size_out);
        return err;
    }
    struct operation *operation = LIST_HEAD_OF(&leaderless->changes, struct operation, in_changes);
    /* the first of the next turn sees to that */
    if (operation == NULL || !leaderless->tended[operation->range].summed) return ERR_NOT_FOUND;
    enum err err = make_change(leaderless, operation);
    *receipt_out = (struct receipt){.node = node_number(leaderless->node),
        .range = operation->range,
        .kind = TELL_STORED,
        .gossips = true,
        .id = operation->id};
    *size_out = leaderless->merged.size;
    if (!stays(err)) list_remove(&operation->in_changes);
    return err;
}

/* Writes what fits one transaction. False: nothing more can be written now. */
static bool write_some(struct leaderless *leaderless)
{
    struct node *node = leaderless->node;
    size_t receipts = 0, size = 0;
    enum err err = OK, room = OK;
    bool wrote = false;
    size_t changes = leaderless->changes.count;
    node_txn_begin(node);
    leaderless->open_bytes = 0;
    while (leaderless->open_bytes < TRANSACTION_BYTES) {
        struct receipt receipt;
        /* not for all that waits: that may be more than there ever is room for */
        room = node_admit_removal(
            node, 2 * (leaderless->open_bytes + first_put(&leaderless->puts).size));
        if (room != OK && (room != ERR_TOO_LARGE || wrote)) break;
        err = write_next(leaderless, &receipt, &size);
        if (err == ERR_NOT_FOUND || stays(err)) break;
        if (err == ERR_BUSY) {
            if (receipt.node == node_number(node) && receipt.kind == TELL_STORED)
                operation_refused(leaderless, receipt.id);
            continue;
        }
        /* who cannot read what it has cannot say that it has this */
        if (err == OK) keep_receipt(leaderless, &receipt, &receipts);
        leaderless->open_bytes += size;
        wrote = true;
    }
    if (wrote && changes != leaderless->changes.count && !stamps_keep(leaderless)) err = ERR_NOMEM;
    if (err == ERR_NOMEM || (err == ERR_FULL && !wrote)) {
        node_txn_abort(node);
        ASSERT(receipts <= leaderless->receipts.count);
        leaderless->receipts.count -= receipts;
        leaderless->puts.head = leaderless->puts.size; /* all of it is asked for again */
        return false;
    }
    ticket_t ticket = node_txn_commit(node);
    if (ticket == 0) ticket = node_read_ticket(node, leaderless->local, NODE_PENDING);
    struct written *written = RING_ADD(&leaderless->written);
    if (written != NULL) *written = (struct written){ticket, receipts};
    if (err == ERR_AGAIN && !wrote) return false;
    return written != NULL && err != ERR_NOT_FOUND && (room == OK || room == ERR_TOO_LARGE);
}

void local_ending(struct leaderless *leaderless)
{
    struct buffer *puts = &leaderless->puts;
    const struct operation *change =
        LIST_HEAD_OF(&leaderless->changes, struct operation, in_changes);
    size_t waiting = buffer_view(puts).size + buffer_view(&leaderless->drops).size;
    if ((waiting == 0 && change == NULL) || !node_serves(leaderless->node, leaderless->local))
        return;
    drop_all(leaderless);
    if (change != NULL) (void)sums_ready(leaderless, change->range);
    while (write_some(leaderless)) {
    }
    if (buffer_view(puts).size == 0) buffer_reset(puts, 256 << 10);
    local_turn(leaderless);
}

bool local_await(struct leaderless *leaderless)
{
    if (!RING_ROOM(&leaderless->written, 1) || !RING_ROOM(&leaderless->receipts, 1)) return false;
    /* any entry will do: those before it are there when it is */
    ticket_t ticket = clock_keep(leaderless);
    if (ticket == 0) return false;
    *RING_AT(&leaderless->written, leaderless->written.count++) = (struct written){ticket, 1};
    *RING_AT(&leaderless->receipts, leaderless->receipts.count++) = (struct receipt){
        .node = node_number(leaderless->node), .kind = TELL_STORED, .gossips = true};
    return true;
}

/* Gives the receipts of what is durable by now. */
static void give_receipts(struct leaderless *leaderless)
{
    struct written *first;
    while ((first = RING_FIRST(&leaderless->written)) != NULL) {
        enum ticket_state state =
            first->ticket == 0 ? TICKET_DONE : node_ticket(leaderless->node, first->ticket);
        if (state == TICKET_WAITING) return;
        size_t count = first->receipts;
        ASSERT(count <= leaderless->receipts.count);
        RING_DROP(&leaderless->written);
        for (; count > 0; count--) {
            struct receipt receipt = *RING_FIRST(&leaderless->receipts);
            RING_DROP(&leaderless->receipts);
            if (state != TICKET_DONE) { /* the sender repeats its request */
                leaderless->late = leaderless->late || receipt.kind == TELL_STORED;
                continue;
            }
            /* not the one of when it came: who has asked for all records since then was not told of this one */
            uint64_t index = replica_index(leaderless, receipt.range);
            bool own = receipt.node == node_number(leaderless->node);
            if (!own && receipt.kind == TELL_MERGED)
                hint_merged(leaderless, receipt.node, receipt.id);
            else if (!own)
                tell(leaderless, receipt.node,
                    &(struct telling){.kind = receipt.kind,
                        .range = receipt.range,
                        .id = receipt.id,
                        .index = index});
            else if (receipt.kind == TELL_MERGED)
                exchange_on_merged(leaderless, receipt.id);
            else if (!operation_stored(leaderless, receipt.id, receipt.node, index) &&
                receipt.gossips)
                hints_miss(leaderless);
        }
    }
}

void local_turn(struct leaderless *leaderless)
{
    give_receipts(leaderless);
    if (leaderless->written.count == 0) leaderless->written_expiry_ms = INT64_MAX;
    hints_confirm(leaderless);
}

#include <stdlib.h>

#include "cluster/codec/wire.h"
#include "cluster/leaderless/internal.h"

/* Two replicas find out where their records of a range differ, by a Merkle tree of one level (as Dynamo: DeCandia and
 * others 2007), and tell each other what they lack. Whoever begins asks, and the other one answers:
 *
 *   TREE      u64 time that no later stamp may have | n * {u16 leaf, u64 digest}, of those that are not 0
 *   LEAVES    a bit for each leaf that is another there
 *
 *   KEYS      behind `key`, those in such leaves, in order:
 *             the bits | u8 end | text last | n * {text key, u64 digest, stamp}
 *   *   RECORDS   up to `key`, in order:
 *             u8 end | n * {u8 EXCHANGE_GIVES, text key, text record} or {u8 EXCHANGE_WANTS or _GONE, text key}
 *
 *
 * until all keys were compared; and sends each record that is wanted (MERGE). Writes go on meanwhile: what is compared
 * was there at the latest when this began.
 *
 * All four say the sender's floor (tend.c). What one has and the other has not, with a stamp below the other's floor,
 * was deleted and forgotten there: it is dropped and not given. In the end both have the higher floor, as each has all
 * that the other had. */

enum {
    BITS = LEAVES / 8,
    KEYS_BYTES = 48 << 10, /* of one message, */
    RECORDS_BYTES = 192 << 10,
    VISITS_MAX = 4096, /* and keys that are looked at for it */
    AGAIN_MS = 250,
    PATIENCE_MS = 5000,
};

enum { EXCHANGE_GIVES = 1, EXCHANGE_WANTS, EXCHANGE_GONE };

struct exchange {
    struct exchange *next;
    uint64_t id;
    uint16_t range, member;
    enum exchange_way way;
    uint64_t least, index;
    bool compares; /* it knows which leaves differ */
    bool end; /* all keys were compared */
    uint32_t merging; /* records on their way to a disk, here or there */
    uint64_t floor; /* the higher one of both, as they were when this began */
    uint64_t asked_ns, heard_ns;
    uint8_t bits[BITS];
    struct buffer after; /* keys up to this one were compared */
    void (*done)(void *ctx, uint16_t member, bool complete);
    void *ctx;
};

static bool has_bit(const uint8_t *bits, struct bytes key)
{
    uint32_t leaf = local_leaf(key);
    return (bits[leaf / 8] >> leaf % 8 & 1) != 0;
}

static void put_stamp(struct buffer *out, const struct stamp *stamp)
{
    forward_put_u64(out, stamp->time);
    forward_put_u32(out, stamp->start);
    forward_put_u16(out, stamp->node);
}

static struct stamp get_stamp(struct forward_reader *reader)
{
    struct stamp stamp = {.time = forward_get_u64(reader)};
    stamp.start = forward_get_u32(reader);
    stamp.node = forward_get_u16(reader);
    return stamp;
}

static void tell_buffer(
    struct leaderless *leaderless, uint16_t to, struct telling telling, struct buffer *record)
{
    telling.record = buffer_view(record);
    if (!record->failed) tell(leaderless, to, &telling);
    buffer_deinit(record);
}

/* ---- walking over this node's records ---- */

struct visit {
    struct leaderless *leaderless;
    uint16_t range;
    enum exchange_way way;
    const uint8_t *bits;
    struct buffer *out;
    size_t bytes_max;
    struct bytes last; /* not beyond this key; none: to the end */
    bool passed; /* beyond it */
    /* of who answers: what the other has, in order */
    struct forward_reader theirs;
    struct bytes their_key;
    uint64_t their_digest;
    struct stamp their_stamp;
    bool has_theirs;
    uint64_t floor, their_floor;
};

/* Visits the range's records behind *position until each() says no. *end_out: that was the end. False: some cannot be
 * read, and must not be taken for absent. */
static bool walk(struct leaderless *leaderless, uint16_t range, struct node_position *position,
    struct bytes after, bool (*each)(void *ctx, struct bytes key, const struct value *value),
    struct visit *visit, bool *end_out)
{
    *position = node_position_behind(leaderless->local, after);
    visit->leaderless = leaderless;
    enum err err = node_walk(
        leaderless->node, NODE_COMMITTED, range, position, VISITS_MAX, end_out, each, visit);
    *end_out = *end_out || visit->passed;
    return err == OK;
}

/* Behind all records of a range are its notes. */
static bool is_note(struct bytes key)
{
    return key.size < 2 || load_u16_be(key.at) == LOCAL_NOTES;
}

/* ---- who asks ---- */

static bool list_key(void *ctx, struct bytes key, const struct value *value)
{
    struct visit *visit = ctx;
    visit->passed = is_note(key);
    if (visit->passed) return false;
    if (!has_bit(visit->bits, key)) return true;
    struct stamp stamp = record_newest(value->bytes);
    forward_put_text(visit->out, key);
    forward_put_u64(visit->out, local_digest(key, value->bytes));
    put_stamp(visit->out, &stamp);
    return buffer_view(visit->out).size < visit->bytes_max;
}

static void ask_keys(struct leaderless *leaderless, struct exchange *exchange)
{
    struct buffer list = {0}, out = {0};
    struct visit visit = {.bits = exchange->bits, .out = &list, .bytes_max = KEYS_BYTES};
    struct node_position position;
    struct bytes after = buffer_view(&exchange->after);
    bool end;
    if (!walk(leaderless, exchange->range, &position, after, list_key, &visit, &end))
        out.failed = true;
    if (buffer_append(&out, exchange->bits, BITS) != OK) out.failed = true;
    forward_put_u8(&out, end);
    forward_put_text(&out, end ? bytes_of(NULL, 0) : bytes_of(position.key, position.key_size));
    struct bytes keys = buffer_view(&list);
    if (list.failed || (keys.size > 0 && buffer_append(&out, keys.at, keys.size) != OK))
        out.failed = true;
    buffer_deinit(&list);
    struct telling telling = {.kind = TELL_KEYS,
        .way = (uint8_t)exchange->way,
        .range = exchange->range,
        .id = exchange->id,
        .index = exchange->index,
        .stamp = {.time = floor_of(leaderless, exchange->range)},
        .key = after};
    tell_buffer(leaderless, exchange->member, telling, &out);
}

static void ask_tree(struct leaderless *leaderless, struct exchange *exchange)
{
    uint64_t leaves[LEAVES];
    struct buffer out = {0};
    exchange->floor = floor_of(leaderless, exchange->range);
    if (!local_leaves(leaderless, exchange->range, leaves)) return;
    forward_put_u64(&out, exchange->least);
    for (uint32_t i = 0; i < LEAVES; i++) {
        if (leaves[i] == 0) continue;
        forward_put_u16(&out, (uint16_t)i);
        forward_put_u64(&out, leaves[i]);
    }
    struct telling telling = {.kind = TELL_TREE,
        .way = (uint8_t)exchange->way,
        .range = exchange->range,
        .id = exchange->id,
        .index = exchange->index,
        .stamp = {.time = exchange->floor}};
    tell_buffer(leaderless, exchange->member, telling, &out);
}

static void ask(struct leaderless *leaderless, struct exchange *exchange)
{
    exchange->asked_ns = leaderless->now_ns;
    if (!generation_is_present(leaderless)) return;
    if (exchange->compares)
        ask_keys(leaderless, exchange);
    else
        ask_tree(leaderless, exchange);
}

struct exchange *exchange_start(struct leaderless *leaderless, uint16_t range, uint16_t member,
    enum exchange_way way, uint64_t least, uint64_t index,
    void (*done)(void *ctx, uint16_t member, bool complete), void *ctx)
{
    struct exchange *exchange = calloc(1, sizeof *exchange);
    if (exchange == NULL) return NULL;
    *exchange = (struct exchange){.next = leaderless->exchanges,
        .id = ++leaderless->next_id,
        .range = range,
        .member = member,
        .way = way,
        .least = least,
        .index = index,
        .heard_ns = leaderless->now_ns,
        .done = done,
        .ctx = ctx};
    leaderless->exchanges = exchange;
    ask(leaderless, exchange);
    return exchange;
}

void exchange_cancel(struct leaderless *leaderless, struct exchange *exchange)
{
    struct exchange **at = &leaderless->exchanges;
    while (*at != exchange)
        at = &(*at)->next;
    *at = exchange->next;
    buffer_deinit(&exchange->after);
    free(exchange);
}

static void finish(struct leaderless *leaderless, struct exchange *exchange, bool complete)
{
    struct exchange ended = *exchange;
    exchange_cancel(leaderless, exchange);
    if (complete && ended.way == EXCHANGE_BOTH)
        tend_met(leaderless, ended.range, ended.member, ended.floor);
    ended.done(ended.ctx, ended.member, complete);
}

static struct exchange *find(const struct leaderless *leaderless, uint64_t id)
{
    struct exchange *exchange = leaderless->exchanges;
    while (exchange != NULL && exchange->id != id)
        exchange = exchange->next;
    return exchange;
}

/* The next keys, when all records so far are on disks. */
static void go_on(struct leaderless *leaderless, struct exchange *exchange)
{
    exchange->heard_ns = leaderless->now_ns;
    if (exchange->merging > 0) return;
    if (exchange->end)
        finish(leaderless, exchange, true);
    else
        ask(leaderless, exchange);
}

void exchange_on_merged(struct leaderless *leaderless, uint64_t id)
{
    struct exchange *exchange = find(leaderless, id);
    if (exchange == NULL || exchange->merging == 0) return;
    exchange->merging--;
    go_on(leaderless, exchange);
}

static void on_leaves(
    struct leaderless *leaderless, struct exchange *exchange, const struct telling *telling)
{
    if (exchange->compares || telling->record.size < BITS) return;
    memcpy(exchange->bits, telling->record.at, BITS);
    if (telling->index > leaderless->joined) leaderless->joined = telling->index;
    if (telling->stamp.time > exchange->floor) exchange->floor = telling->stamp.time;
    exchange->compares = exchange->end = true;
    for (uint32_t i = 0; i < BITS; i++)
        exchange->end = exchange->end && exchange->bits[i] == 0;
    go_on(leaderless, exchange);
}

static void give(struct leaderless *leaderless, struct exchange *exchange, struct bytes key)
{
    struct bytes record;
    if (local_get(leaderless, exchange->range, key, &record) != OK || record.size == 0) return;
    exchange->merging++;
    tell(leaderless, exchange->member,
        &(struct telling){.kind = TELL_MERGE,
            .range = exchange->range,
            .id = exchange->id,
            .key = key,
            .record = record});
}

/* The other one has forgotten the key, and its floor says that this record was deleted. */
static void forget(struct leaderless *leaderless, uint16_t range, struct bytes key, uint64_t floor)
{
    struct bytes record;
    if (local_get(leaderless, range, key, &record) == OK && record.size > 0 &&
        record_newest(record).time <= floor)
        local_forget(leaderless, range, key, local_digest(key, record));
}

static void on_records(
    struct leaderless *leaderless, struct exchange *exchange, const struct telling *telling)
{
    /* an answer to what was asked before, once more */
    bool behind = bytes_compare(telling->key, buffer_view(&exchange->after)) <= 0;
    struct forward_reader reader = {.rest = telling->record};
    bool end = forward_get_u8(&reader) != 0;
    if (!exchange->compares || exchange->merging > 0 || exchange->end || (behind && !end)) return;
    struct receipt receipt = {.node = node_number(leaderless->node),
        .range = exchange->range,
        .kind = TELL_MERGED,
        .id = exchange->id};
    while (reader.rest.size > 0 && !reader.failed) {
        uint8_t what = forward_get_u8(&reader);
        struct bytes key = forward_get_text(&reader);
        struct bytes record =
            what == EXCHANGE_GIVES ? forward_get_text(&reader) : (struct bytes){0};
        if (reader.failed || is_note(key) || key.size > LOCAL_KEY_MAX) return;
        if (what == EXCHANGE_WANTS) {
            give(leaderless, exchange, key);
        } else if (what == EXCHANGE_GONE) {
            forget(leaderless, exchange->range, key, telling->stamp.time);
        } else {
            exchange->merging++;
            local_put(leaderless, key, record, &receipt);
        }
    }
    exchange->end = end;
    buffer_reset(&exchange->after, SIZE_MAX);
    if (buffer_append(&exchange->after, telling->key.at, telling->key.size) != OK)
        exchange->end = false; /* it begins anew when it is late */
    go_on(leaderless, exchange);
}

/* ---- who answers ---- */

static void on_tree(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    uint64_t leaves[LEAVES];
    bool counts[LEAVES]; /* who gives something has it */
    uint8_t bits[BITS] = {0};
    struct forward_reader reader = {.rest = telling->record};
    uint64_t least = forward_get_u64(&reader);
    if (reader.failed || !local_leaves(leaderless, telling->range, leaves)) return;
    if (!stamps_promise(leaderless, least)) return;
    for (uint32_t i = 0; i < LEAVES; i++)
        counts[i] =
            telling->way == EXCHANGE_BOTH || (telling->way == EXCHANGE_TAKES && leaves[i] != 0);
    while (reader.rest.size > 0 && !reader.failed) {
        uint16_t leaf = forward_get_u16(&reader);
        uint64_t digest = forward_get_u64(&reader);
        if (reader.failed || leaf >= LEAVES) return;
        leaves[leaf] ^= digest;
        counts[leaf] = counts[leaf] || telling->way == EXCHANGE_BRINGS;
    }
    for (uint32_t i = 0; i < LEAVES; i++)
        bits[i / 8] |= (uint8_t)((counts[i] && leaves[i] != 0) << i % 8);
    tell(leaderless, from,
        &(struct telling){.kind = TELL_LEAVES,
            .range = telling->range,
            .id = telling->id,
            .index = node_joined(leaderless->node),
            .stamp = {.time = floor_of(leaderless, telling->range)},
            .record = bytes_of(bits, BITS)});
}

static void next_of_theirs(struct visit *visit)
{
    visit->has_theirs = visit->theirs.rest.size > 0;
    if (!visit->has_theirs) return;
    visit->their_key = forward_get_text(&visit->theirs);
    visit->their_digest = forward_get_u64(&visit->theirs);
    visit->their_stamp = get_stamp(&visit->theirs);
    visit->has_theirs = !visit->theirs.failed;
}

static void want(struct visit *visit, struct bytes key)
{
    forward_put_u8(visit->out, EXCHANGE_WANTS);
    forward_put_text(visit->out, key);
}

static void say_gone(struct visit *visit, struct bytes key)
{
    forward_put_u8(visit->out, EXCHANGE_GONE);
    forward_put_text(visit->out, key);
}

/* All that they have up to `key`, and this node has not. */
static void want_before(struct visit *visit, const struct bytes *key)
{
    while (visit->has_theirs && (key == NULL || bytes_compare(visit->their_key, *key) < 0)) {
        if (visit->their_stamp.time <= visit->floor)
            say_gone(visit, visit->their_key);
        else if (visit->way != EXCHANGE_TAKES)
            want(visit, visit->their_key);
        next_of_theirs(visit);
    }
}

static bool compare_key(void *ctx, struct bytes key, const struct value *value)
{
    struct visit *visit = ctx;
    visit->passed = is_note(key) || (visit->last.size > 0 && bytes_compare(key, visit->last) > 0);
    if (visit->passed) return false;
    if (!has_bit(visit->bits, key)) return true;
    want_before(visit, &key);
    bool both = visit->has_theirs && bytes_equal(visit->their_key, key);
    bool same = both && visit->their_digest == local_digest(key, value->bytes);
    struct record record;
    struct stamp stamp = record_newest(value->bytes);
    if (!both && stamp.time <= visit->their_floor) {
        local_forget(visit->leaderless, visit->range, key, local_digest(key, value->bytes));
    } else if (!same && record_get(value->bytes, &record) == OK) {
        int newer = both ? stamp_compare(&stamp, &visit->their_stamp) : 1;
        /* of counters and sets each may have a part */
        bool parts = both && record.items.size > 0;
        if (newer <= 0 || parts) want(visit, key);
        if ((newer >= 0 || parts) && visit->way != EXCHANGE_BRINGS) {
            forward_put_u8(visit->out, EXCHANGE_GIVES);
            forward_put_text(visit->out, key);
            forward_put_text(visit->out, value->bytes);
        }
    }
    if (both) next_of_theirs(visit);
    return buffer_view(visit->out).size < visit->bytes_max;
}

static void on_keys(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct buffer out = {0};
    struct visit visit = {.way = telling->way,
        .out = &out,
        .bytes_max = RECORDS_BYTES,
        .range = telling->range,
        .floor = floor_of(leaderless, telling->range),
        .their_floor = telling->stamp.time};
    struct node_position position;
    if (telling->record.size < BITS) return;
    visit.bits = telling->record.at;
    visit.theirs.rest = bytes_of(telling->record.at + BITS, telling->record.size - BITS);
    bool their_end = forward_get_u8(&visit.theirs) != 0;
    visit.last = forward_get_text(&visit.theirs);
    if (visit.theirs.failed || visit.last.size > LOCAL_KEY_MAX) return;
    next_of_theirs(&visit);
    forward_put_u8(&out, 0);
    bool end;
    if (!walk(leaderless, telling->range, &position, telling->key, compare_key, &visit, &end)) {
        buffer_deinit(&out);
        return;
    }
    struct bytes covered = end ? visit.last : bytes_of(position.key, position.key_size);
    want_before(&visit, end ? NULL : &covered);
    if (!out.failed) out.at[out.head] = end && their_end;
    struct telling answer = {.kind = TELL_RECORDS,
        .range = telling->range,
        .id = telling->id,
        .stamp = {.time = visit.floor},
        .key = covered};
    tell_buffer(leaderless, from, answer, &out);
}

/* ---- */

void exchange_on_message(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    bool asks = telling->kind == TELL_TREE || telling->kind == TELL_KEYS;
    if (asks && telling->index != 0 && !replica_is_current(leaderless, from, telling)) return;
    if (telling->kind == TELL_TREE) on_tree(leaderless, from, telling);
    if (telling->kind == TELL_KEYS) on_keys(leaderless, from, telling);
    struct exchange *exchange = asks ? NULL : find(leaderless, telling->id);
    if (exchange == NULL || exchange->member != from) return;
    if (telling->kind == TELL_LEAVES) on_leaves(leaderless, exchange, telling);
    if (telling->kind == TELL_RECORDS) on_records(leaderless, exchange, telling);
}

void exchanges_turn(struct leaderless *leaderless)
{
    for (struct exchange *exchange = leaderless->exchanges, *next; exchange != NULL;
         exchange = next) {
        next = exchange->next;
        uint64_t silent_ms = (leaderless->now_ns - exchange->heard_ns) / 1000000;
        if (silent_ms >= PATIENCE_MS) {
            finish(leaderless, exchange, false);
            return; /* whoever was told may have ended others */
        }
        bool asks = exchange->merging == 0 && !exchange->end;
        if (asks && leaderless->now_ns - exchange->asked_ns >= AGAIN_MS * UINT64_C(1000000))
            ask(leaderless, exchange);
    }
}

void exchanges_free(struct leaderless *leaderless)
{
    while (leaderless->exchanges != NULL)
        exchange_cancel(leaderless, leaderless->exchanges);
}

#include <stdlib.h>

#include "cluster/node/membership/membership.h"
#include "exec/wire/wire.h"
#include "modules/leaderless/replica/internal.h"

/* Two replicas find out where their records of a range differ, by a Merkle tree of one level (as Dynamo: DeCandia and
 * others 2007), and tell each other what they lack. Whoever begins asks, and the other one answers:
 *
 *   TREE      u64 time that no later stamp may have | n * {u16 leaf, u64 digest}, of those that are not 0
 *   LEAVES    a bit for each leaf that is another there
 *
 *   KEYS      behind `key`, those in such leaves, in order:
 *             the bits | u8 end | text last | n * {text key, u64 digest, stamp}
 *   RECORDS   up to `key`, in order:
 *             u8 end | n * {u8 EXCHANGE_GIVES, text key, text record} or {u8 EXCHANGE_WANTS or _GONE, text key}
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
    struct list_link link;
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
    struct node_position after; /* keys up to this one were compared */
    void (*done)(void *ctx, uint16_t member, bool complete);
    void *ctx;
};

static bool has_bit(const uint8_t *bits, struct bytes key)
{
    uint32_t leaf = local_leaf(key);
    return (bits[leaf / 8] >> leaf % 8 & 1) != 0;
}

/* ---- walking over this node's records ---- */

struct visit {
    struct leaderless *leaderless;
    uint16_t range;
    enum exchange_way way;
    const uint8_t *bits;
    struct buffer *out;
    struct bytes last; /* not beyond this key; none: to the end */
    bool passed; /* beyond it */
    /* of who answers: what the other has, in order */
    struct codec_reader theirs;
    struct bytes their_key;
    uint64_t their_digest;
    struct stamp their_stamp;
    bool has_theirs;
    uint64_t floor, their_floor;
};

/* Visits the range's records behind *position until each() says no. *end_out: that was the end. False: some cannot be
 * read, and must not be taken for absent. */
static bool walk(struct visit *visit, struct node_position *position,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), bool *end_out)
{
    ASSERT(position->only_range == visit->leaderless->local);
    enum err err = node_walk(visit->leaderless->node, NODE_COMMITTED, visit->range, position,
        VISITS_MAX, end_out, each, visit);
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
    codec_put_text(visit->out, key);
    codec_put_u64(visit->out, local_digest(key, value->bytes));
    codec_put_u64(visit->out, stamp.time);
    codec_put_u32(visit->out, stamp.start);
    codec_put_u16(visit->out, stamp.node);
    return buffer_view(visit->out).size < KEYS_BYTES;
}

/* Appends the body of KEYS. False: some records cannot be read, or there is no memory. */
static bool put_keys(struct leaderless *leaderless, struct exchange *exchange, struct buffer *out)
{
    struct buffer list = {0};
    struct visit visit = {
        .leaderless = leaderless, .range = exchange->range, .bits = exchange->bits, .out = &list};
    struct node_position position = exchange->after;
    bool end, whole = walk(&visit, &position, list_key, &end) && !list.failed;
    whole = whole && buffer_append(out, exchange->bits, BITS) == OK;
    codec_put_u8(out, end);
    codec_put_text(out, end ? bytes_of(NULL, 0) : position_key(&position));
    whole = whole && (list.size == 0 || buffer_append(out, list.at, list.size) == OK);
    buffer_deinit(&list);
    return whole;
}

/* Appends the body of TREE. False: some leaves cannot be read. */
static bool put_tree(struct leaderless *leaderless, struct exchange *exchange, struct buffer *out)
{
    ASSERT(exchange->after.key_size == 0); /* leaves are compared before keys */
    uint64_t leaves[LEAVES];
    exchange->floor = floor_of(leaderless, exchange->range);
    if (!local_leaves(leaderless, exchange->range, leaves)) return false;
    codec_put_u64(out, exchange->least);
    for (uint32_t i = 0; i < LEAVES; i++) {
        if (leaves[i] == 0) continue;
        codec_put_u16(out, (uint16_t)i);
        codec_put_u64(out, leaves[i]);
    }
    return true;
}

static void ask(struct leaderless *leaderless, struct exchange *exchange)
{
    ASSERT(exchange->merging == 0 && !exchange->end);
    struct buffer out = {0};
    exchange->asked_ns = leaderless->now_ns;
    if (!generation_is_present(leaderless)) return;
    bool whole = exchange->compares ? put_keys(leaderless, exchange, &out)
                                    : put_tree(leaderless, exchange, &out);
    if (whole && !out.failed)
        tell(leaderless, exchange->member,
            &(struct telling){.kind = exchange->compares ? TELL_KEYS : TELL_TREE,
                .way = (uint8_t)exchange->way,
                .range = exchange->range,
                .id = exchange->id,
                .index = exchange->index,
                .stamp = {.time = floor_of(leaderless, exchange->range)},
                .key = position_key(&exchange->after),
                .record = buffer_view(&out)});
    buffer_deinit(&out);
}

struct exchange *exchange_start(struct leaderless *leaderless, uint16_t range, uint16_t member,
    enum exchange_way way, uint64_t least, uint64_t index,
    void (*done)(void *ctx, uint16_t member, bool complete), void *ctx)
{
    ASSERT(done != NULL);
    ASSERT_IF(least > 0, way != EXCHANGE_BRINGS); /* a floor needs what the member has */
    struct exchange *exchange = calloc(1, sizeof *exchange);
    if (exchange == NULL) return NULL;
    *exchange = (struct exchange){.id = ++leaderless->next_id,
        .range = range,
        .member = member,
        .way = way,
        .least = least,
        .index = index,
        .heard_ns = leaderless->now_ns,
        .after = node_position_behind(leaderless->local, (struct bytes){0}),
        .done = done,
        .ctx = ctx};
    list_prepend(&leaderless->exchanges, &exchange->link);
    ask(leaderless, exchange);
    return exchange;
}

void exchange_cancel(struct exchange *exchange)
{
    ASSERT(list_is_linked(&exchange->link));
    list_remove(&exchange->link);
    free(exchange);
}

static void finish(struct leaderless *leaderless, struct exchange *exchange, bool complete)
{
    ASSERT_IF(complete, exchange->compares && exchange->end && exchange->merging == 0);
    struct exchange ended = *exchange;
    exchange_cancel(exchange);
    complete = complete && ended.id > leaderless->tended[ended.range].lost_id;
    if (complete && ended.way == EXCHANGE_BOTH)
        tend_met(leaderless, ended.range, ended.member, ended.floor);
    ended.done(ended.ctx, ended.member, complete);
}

static struct exchange *find(const struct leaderless *leaderless, uint64_t id)
{
    LIST_EACH (&leaderless->exchanges, struct exchange, link, exchange) {
        if (exchange->id == id) return exchange;
    }
    return NULL;
}

/* The next keys, when all records so far are on disks. */
static void go_on(struct leaderless *leaderless, struct exchange *exchange)
{
    ASSERT(exchange->compares);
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
    ASSERT(exchange->compares && !exchange->end);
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
    bool behind = bytes_compare(telling->key, position_key(&exchange->after)) <= 0;
    struct codec_reader reader = {.rest = telling->record};
    bool end = codec_get_u8(&reader) != 0;
    if (!exchange->compares || exchange->merging > 0 || exchange->end || (behind && !end)) return;
    struct receipt receipt = {.node = node_number(leaderless->node),
        .range = exchange->range,
        .kind = TELL_MERGED,
        .id = exchange->id};
    while (reader.rest.size > 0 && !reader.failed) {
        uint8_t what = codec_get_u8(&reader);
        struct bytes key = codec_get_text(&reader);
        struct bytes record = what == EXCHANGE_GIVES ? codec_get_text(&reader) : (struct bytes){0};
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
    exchange->after = node_position_behind(leaderless->local, telling->key);
    go_on(leaderless, exchange);
}

/* ---- who answers ---- */

static void on_tree(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    uint64_t leaves[LEAVES];
    bool counts[LEAVES]; /* who gives something has it */
    uint8_t bits[BITS] = {0};
    struct codec_reader reader = {.rest = telling->record};
    uint64_t least = codec_get_u64(&reader);
    if (reader.failed || !local_leaves(leaderless, telling->range, leaves)) return;
    if (!stamps_promise(leaderless, least)) return;
    for (uint32_t i = 0; i < LEAVES; i++)
        counts[i] =
            telling->way == EXCHANGE_BOTH || (telling->way == EXCHANGE_TAKES && leaves[i] != 0);
    while (reader.rest.size > 0 && !reader.failed) {
        uint16_t leaf = codec_get_u16(&reader);
        uint64_t digest = codec_get_u64(&reader);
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
    visit->their_key = codec_get_text(&visit->theirs);
    visit->their_digest = codec_get_u64(&visit->theirs);
    visit->their_stamp.time = codec_get_u64(&visit->theirs);
    visit->their_stamp.start = codec_get_u32(&visit->theirs);
    visit->their_stamp.node = codec_get_u16(&visit->theirs);
    visit->has_theirs = !visit->theirs.failed;
}

static void put_verdict(struct visit *visit, uint8_t verdict, struct bytes key)
{
    codec_put_u8(visit->out, verdict);
    codec_put_text(visit->out, key);
}

/* All that they have up to `key`, and this node has not. */
static void want_before(struct visit *visit, const struct bytes *key)
{
    while (visit->has_theirs && (key == NULL || bytes_compare(visit->their_key, *key) < 0)) {
        if (visit->their_stamp.time <= visit->floor)
            put_verdict(visit, EXCHANGE_GONE, visit->their_key);
        else if (visit->way != EXCHANGE_TAKES)
            put_verdict(visit, EXCHANGE_WANTS, visit->their_key);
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
        if (newer <= 0 || parts) put_verdict(visit, EXCHANGE_WANTS, key);
        if ((newer >= 0 || parts) && visit->way != EXCHANGE_BRINGS) {
            put_verdict(visit, EXCHANGE_GIVES, key);
            codec_put_text(visit->out, value->bytes);
        }
    }
    if (both) next_of_theirs(visit);
    return buffer_view(visit->out).size < RECORDS_BYTES;
}

static void on_keys(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct buffer out = {0};
    struct visit visit = {.leaderless = leaderless,
        .way = telling->way,
        .out = &out,
        .range = telling->range,
        .floor = floor_of(leaderless, telling->range),
        .their_floor = telling->stamp.time};
    struct node_position position = node_position_behind(leaderless->local, telling->key);
    visit.theirs.rest = telling->record;
    visit.bits = codec_get_bytes(&visit.theirs, BITS).at;
    bool their_end = codec_get_u8(&visit.theirs) != 0;
    visit.last = codec_get_text(&visit.theirs);
    if (visit.theirs.failed || visit.last.size > LOCAL_KEY_MAX) return;
    next_of_theirs(&visit);
    codec_put_u8(&out, 0);
    bool end, whole = walk(&visit, &position, compare_key, &end);
    struct bytes covered = end ? visit.last : position_key(&position);
    want_before(&visit, end ? NULL : &covered);
    if (whole && !out.failed) {
        out.at[out.head] = end && their_end;
        tell(leaderless, from,
            &(struct telling){.kind = TELL_RECORDS,
                .range = telling->range,
                .id = telling->id,
                .stamp = {.time = visit.floor},
                .key = covered,
                .record = buffer_view(&out)});
    }
    buffer_deinit(&out);
}

/* ---- */

void exchange_on_message(
    struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    ASSERT(telling->kind >= TELL_TREE && telling->kind <= TELL_RECORDS);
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
    LIST_EACH (&leaderless->exchanges, struct exchange, link, exchange) {
        if (has_passed(leaderless, exchange->heard_ns, PATIENCE_MS)) {
            finish(leaderless, exchange, false);
            return; /* whoever was told may have ended others */
        }
        bool asks = exchange->merging == 0 && !exchange->end;
        if (asks && has_passed(leaderless, exchange->asked_ns, AGAIN_MS)) ask(leaderless, exchange);
    }
}

void exchanges_free(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->exchanges, struct exchange, link, exchange)
        exchange_cancel(exchange);
}

void exchanges_check(const struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->exchanges, struct exchange, link, exchange) {
        ASSERT(exchange->id <= leaderless->next_id);
        ASSERT_IF(!exchange->compares, exchange->merging == 0 && !exchange->end);
        ASSERT_IF(exchange->end, exchange->merging > 0); /* else it has ended */
    }
}

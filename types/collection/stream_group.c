#include "base/hash.h"
#include "types/collection/stream_internal.h"

/* The groups of a stream are records of one tree. G and C are the numbers of a group and of a consumer:
 *
 *   key                     value (varints)
 *   0 NAMES name            G
 *   G NAMES name            C
 *   G PENDING id            C, when it was delivered, how often; if released or queued: R, whether it is queued
 *   G PROGRESS              last id, entries read + 1; with a claim queue: queued_end
 *   G CONSUMERS C           seen, active + 1; then the name
 *   G CONSUMERS C id        nothing: it is pending for this consumer
 *   G RELEASED R id         nothing: it was released with the number R, and is not queued
 *   G QUEUED_RELEASED R id  nothing: the same, and it is queued
 *   G QUEUED time id        nothing: it was delivered then, and is queued
 *
 * All that a group has is one run of keys. What a read changes is in two places: the newest pending entries are next to
 * the group's progress, and a consumer is next to its own.
 *
 * Deduplication is stored like a group D without a name, whose consumers are the producers P:
 *
 *   0 PROGRESS              D, duration, iids of each producer, iids added, duplicates
 *   D NAMES name            P
 *   D PENDING id            P; then its name
 *   D CONSUMERS P id        the iid
 *   D IIDS P iid            id */

enum { NO_GROUP = 0 };
enum section { NAMES, PENDING, PROGRESS, CONSUMERS, RELEASED, QUEUED_RELEASED, QUEUED, IIDS };

static struct stream_key key_of(uint64_t group, enum section section)
{
    struct stream_key key = {0};
    stream_key_add(&key, group);
    stream_key_add(&key, section);
    return key;
}

static struct stream_key consumer_key(uint64_t group, uint64_t consumer)
{
    struct stream_key key = key_of(group, CONSUMERS);
    stream_key_add(&key, consumer);
    return key;
}

static struct stream_key with_id(struct stream_key key, struct stream_id id)
{
    stream_key_add_id(&key, id);
    return key;
}

static uint64_t rank_of(struct collection *stream, struct stream_key key)
{
    return stream_record_rank(stream, GROUPS, stream_key_bytes(&key));
}

static uint64_t count_between(
    struct collection *stream, struct stream_key from, struct stream_key end)
{
    uint64_t first = rank_of(stream, from), behind = rank_of(stream, end);
    return collection_expect(stream, first <= behind) ? behind - first : 0;
}

static struct item *find(struct collection *stream, struct stream_key key)
{
    return stream_record_find(stream, GROUPS, stream_key_bytes(&key));
}

/* Of a record that has to be there. `tail_out` may be NULL. */
static bool read_numbers(struct collection *stream, struct item *item, size_t count,
    uint64_t *numbers_out, struct bytes *tail_out)
{
    if (item == NULL) return collection_expect(stream, false);
    if (!parts_read_value(&stream->parts, item)) return false;
    struct bytes rest = item->value;
    if (!collection_expect(stream, stream_numbers_take(&rest, count, numbers_out))) return false;
    if (tail_out != NULL) *tail_out = rest;
    return true;
}

/* Reads `count` numbers, and two more that may follow; `numbers_out` has zeros for these. */
static bool read_extended(
    struct collection *stream, struct item *item, size_t count, uint64_t *numbers_out)
{
    struct bytes tail = {0};
    return read_numbers(stream, item, count, numbers_out, &tail) &&
        (tail.size == 0 ||
            collection_expect(stream, stream_numbers_take(&tail, 2, numbers_out + count)));
}

static void put(struct collection *stream, struct bytes key, struct bytes value)
{
    if (stream_record_find(stream, GROUPS, key) != NULL) {
        stream_record_update(stream, GROUPS, value);
    } else {
        stream_record_insert(stream, GROUPS, key, value);
    }
}

/* A record that has to be there. */
static void drop(struct collection *stream, struct bytes key)
{
    if (collection_expect(stream, stream_record_find(stream, GROUPS, key) != NULL))
        stream_record_remove(stream, GROUPS);
}

/* Adds a record that is only its key, or drops it. */
static void set_mark(struct collection *stream, struct stream_key key, bool present)
{
    if (present) {
        put(stream, stream_key_bytes(&key), bytes_of("", 0));
    } else {
        drop(stream, stream_key_bytes(&key));
    }
}

static struct bytes pack(struct collection *stream, size_t count, const uint64_t *numbers)
{
    return stream_numbers_pack(stream->parts.work, count, numbers, bytes_of("", 0));
}

/* ---- names: of groups under NO_GROUP, of consumers under their group ---- */

static struct bytes with_name(
    struct collection *stream, struct stream_key prefix, struct bytes name)
{
    struct work *work = stream->parts.work;
    uint8_t *at = work_spend(work, name.size / BYTES_PER_COPY_STEP)
        ? work_take(work, prefix.size + name.size)
        : NULL;
    if (at == NULL) return bytes_of("", 0);
    memcpy(at, prefix.at, prefix.size);
    if (name.size > 0) memcpy(at + prefix.size, name.at, name.size);
    return bytes_of(at, prefix.size + name.size);
}

static struct bytes name_key(struct collection *stream, uint64_t group, struct bytes name)
{
    return with_name(stream, key_of(group, NAMES), name);
}

/* These return the name's number; 0: there is none. */

static uint64_t number_in(struct collection *stream, struct item *item)
{
    uint64_t number = 0;
    return item != NULL && read_numbers(stream, item, 1, &number, NULL) &&
            collection_expect(stream, number != 0)
        ? number
        : 0;
}

static uint64_t find_name(struct collection *stream, uint64_t group, struct bytes name)
{
    return number_in(stream, stream_record_find(stream, GROUPS, name_key(stream, group, name)));
}

/* The one behind *name, which has the number `before`; if that is 0 the first. */
static uint64_t next_name(
    struct collection *stream, uint64_t group, uint64_t before, struct bytes *name)
{
    struct stream_key prefix = key_of(group, NAMES);
    struct bytes key = before == 0 ? stream_key_bytes(&prefix) : name_key(stream, group, *name);
    struct item *item = stream_record_from(stream, GROUPS, key, before != 0);
    if (item == NULL || !bytes_have_prefix(item->member, stream_key_bytes(&prefix))) return 0;
    *name = bytes_skip(item->member, prefix.size);
    return number_in(stream, item);
}

static uint64_t add_name(struct collection *stream, uint64_t group, struct bytes name)
{
    uint64_t number = ++stream->stream.numbers;
    put(stream, name_key(stream, group, name), pack(stream, 1, &number));
    return number;
}

static uint64_t count_names(struct collection *stream, uint64_t group)
{
    return count_between(stream, key_of(group, NAMES), key_of(group, PENDING));
}

/* ---- groups ---- */

uint64_t stream_group_count(struct collection *stream)
{
    return count_names(stream, NO_GROUP);
}

/* ENTRIESREAD and XSETID can claim that a group has read more entries than were ever added. */
static int64_t capped_read(const struct collection *stream, int64_t read)
{
    uint64_t added = stream->stream.state.added;
    return read > 0 && (uint64_t)read > added ? (int64_t)added : read;
}

static bool read_progress(struct collection *stream, struct stream_group *group)
{
    uint64_t numbers[5] = {0};
    if (group->number == 0 ||
        !read_extended(stream, find(stream, key_of(group->number, PROGRESS)), 3, numbers))
        return false;
    group->last = (struct stream_id){numbers[0], numbers[1]};
    group->read = capped_read(stream, (int64_t)(numbers[2] - 1));
    group->queued_end = (struct stream_id){numbers[3], numbers[4]};
    return true;
}

bool stream_group_find(struct collection *stream, struct bytes name, struct stream_group *group_out)
{
    *group_out = (struct stream_group){.name = name, .number = find_name(stream, NO_GROUP, name)};
    return read_progress(stream, group_out);
}

uint64_t stream_group_number(struct collection *stream, struct bytes name)
{
    return find_name(stream, NO_GROUP, name);
}

bool stream_group_next(struct collection *stream, struct stream_group *group)
{
    group->number = next_name(stream, NO_GROUP, group->number, &group->name);
    return read_progress(stream, group);
}

void stream_group_put(struct collection *stream, struct stream_group *group)
{
    group->read = capped_read(stream, group->read);
    const uint64_t numbers[] = {group->last.ms, group->last.sequence, (uint64_t)group->read + 1,
        group->queued_end.ms, group->queued_end.sequence};
    size_t count = stream_id_is_zero(group->queued_end) ? 3 : 5;
    if (group->number == 0) group->number = add_name(stream, NO_GROUP, group->name);
    struct stream_key key = key_of(group->number, PROGRESS);
    put(stream, stream_key_bytes(&key), pack(stream, count, numbers));
}

static void cut_group(struct collection *stream, uint64_t group)
{
    uint64_t first = rank_of(stream, key_of(group, NAMES));
    stream_record_cut(stream, GROUPS, first, rank_of(stream, key_of(group + 1, NAMES)));
}

void stream_group_remove(struct collection *stream, const struct stream_group *group)
{
    drop(stream, name_key(stream, NO_GROUP, group->name));
    cut_group(stream, group->number);
}

/* ---- the order of released and queued entries ---- */

static bool has_place(const struct stream_pending *pending)
{
    return pending->queued || pending->consumer == STREAM_NO_CONSUMER;
}

static struct stream_key place_key(uint64_t group, const struct stream_pending *pending)
{
    bool released = pending->consumer == STREAM_NO_CONSUMER;
    uint64_t time_ms = pending->delivered_ms < 0 ? 0 : (uint64_t)pending->delivered_ms;
    struct stream_key key = key_of(group,
        !released             ? QUEUED
            : pending->queued ? QUEUED_RELEASED
                              : RELEASED);
    stream_key_add(&key, released ? pending->release_number : time_ms);
    return with_id(key, pending->id);
}

uint64_t stream_released_count(struct collection *stream, uint64_t group)
{
    return count_between(stream, key_of(group, RELEASED), key_of(group, QUEUED));
}

bool stream_queue_next(struct collection *stream, uint64_t group, struct stream_pending *pending)
{
    struct stream_key key = place_key(group, pending);
    uint64_t numbers[5] = {0};
    const struct item *item = stream_record_from(stream, GROUPS, stream_key_bytes(&key), true);
    if (item == NULL) return false;
    struct bytes rest = item->member;
    for (size_t i = 0; i < 5 && sortable_take(&rest, &numbers[i]); i++)
        continue;
    if (numbers[0] != group) return false;
    struct stream_id id = {numbers[3], numbers[4]};
    return collection_expect(stream, stream_pending_find(stream, group, id, pending));
}

/* ---- consumers ---- */

uint64_t stream_consumer_count(struct collection *stream, uint64_t group)
{
    return count_names(stream, group);
}

bool stream_consumer_of(struct collection *stream, uint64_t group, uint64_t consumer,
    struct stream_consumer *consumer_out)
{
    uint64_t numbers[2] = {0};
    struct bytes name = {0};
    if (!read_numbers(stream, find(stream, consumer_key(group, consumer)), 2, numbers, &name))
        return false;
    *consumer_out = (struct stream_consumer){.name = name,
        .number = consumer,
        .seen_ms = (int64_t)numbers[0],
        .active_ms = (int64_t)(numbers[1] - 1)};
    return true;
}

bool stream_consumer_find(struct collection *stream, uint64_t group, struct bytes name,
    struct stream_consumer *consumer_out)
{
    uint64_t number = find_name(stream, group, name);
    return number != 0 && stream_consumer_of(stream, group, number, consumer_out);
}

bool stream_consumer_next(
    struct collection *stream, uint64_t group, struct stream_consumer *consumer)
{
    uint64_t number = next_name(stream, group, consumer->number, &consumer->name);
    return number != 0 && stream_consumer_of(stream, group, number, consumer);
}

void stream_consumer_put(
    struct collection *stream, uint64_t group, struct stream_consumer *consumer)
{
    const uint64_t numbers[] = {(uint64_t)consumer->seen_ms, (uint64_t)consumer->active_ms + 1};
    if (consumer->number == 0) consumer->number = add_name(stream, group, consumer->name);
    struct stream_key key = consumer_key(group, consumer->number);
    put(stream, stream_key_bytes(&key),
        stream_numbers_pack(stream->parts.work, 2, numbers, consumer->name));
}

void stream_consumer_remove(
    struct collection *stream, uint64_t group, const struct stream_consumer *consumer)
{
    struct stream_key own = consumer_key(group, consumer->number);
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    while (stream_pending_take(stream, group, consumer->number, &span, 0, &pending)) {
        stream_record_remove(stream, GROUPS);
        if (has_place(&pending)) set_mark(stream, place_key(group, &pending), false);
    }
    drop(stream, name_key(stream, group, consumer->name));
    uint64_t first = rank_of(stream, own);
    stream_record_cut(
        stream, GROUPS, first, rank_of(stream, consumer_key(group, consumer->number + 1)));
}

/* ---- pending entries ---- */

uint64_t stream_pending_count(struct collection *stream, uint64_t group, uint64_t consumer)
{
    if (consumer == STREAM_ANY_CONSUMER)
        return count_between(stream, key_of(group, PENDING), key_of(group, PROGRESS));
    return count_between(stream, with_id(consumer_key(group, consumer), STREAM_ID_MIN),
        consumer_key(group, consumer + 1));
}

static bool read_pending(struct collection *stream, struct item *item, struct stream_id id,
    struct stream_pending *pending_out)
{
    uint64_t numbers[5] = {0};
    if (!read_extended(stream, item, 3, numbers)) return false;
    *pending_out = (struct stream_pending){.id = id,
        .consumer = numbers[0],
        .delivered_ms = (int64_t)numbers[1],
        .deliveries = numbers[2],
        .release_number = numbers[3],
        .queued = numbers[4] != 0};
    return true;
}

bool stream_pending_find(struct collection *stream, uint64_t group, struct stream_id id,
    struct stream_pending *pending_out)
{
    struct item *item = find(stream, with_id(key_of(group, PENDING), id));
    return item != NULL && read_pending(stream, item, id, pending_out);
}

/* Leaves the cursor at the entry's PENDING record. */
bool stream_pending_take(struct collection *stream, uint64_t group, uint64_t consumer,
    struct stream_span *span, uint32_t flags, struct stream_pending *pending_out)
{
    bool any = consumer == STREAM_ANY_CONSUMER;
    struct stream_key prefix = any ? key_of(group, PENDING) : consumer_key(group, consumer);
    struct stream_id id;
    struct item *item = stream_record_take(stream, GROUPS, &prefix, span, flags, &id);
    if (item == NULL) return false;
    if (!any) item = find(stream, with_id(key_of(group, PENDING), id));
    return read_pending(stream, item, id, pending_out);
}

void stream_pending_put(
    struct collection *stream, uint64_t group, const struct stream_pending *pending)
{
    const uint64_t numbers[] = {pending->consumer, (uint64_t)pending->delivered_ms,
        pending->deliveries, pending->release_number, pending->queued};
    struct bytes value = pack(stream, has_place(pending) ? 5 : 3, numbers);
    struct stream_key key = with_id(key_of(group, PENDING), pending->id);
    struct stream_pending old = {.consumer = STREAM_NO_CONSUMER};
    if (stream_pending_find(stream, group, pending->id, &old)) {
        stream_record_update(stream, GROUPS, value);
        if (has_place(&old)) set_mark(stream, place_key(group, &old), false);
    } else {
        stream_record_insert(stream, GROUPS, stream_key_bytes(&key), value);
    }
    if (has_place(pending)) set_mark(stream, place_key(group, pending), true);
    if (old.consumer == pending->consumer) return;
    if (old.consumer != STREAM_NO_CONSUMER)
        set_mark(stream, with_id(consumer_key(group, old.consumer), old.id), false);
    if (pending->consumer != STREAM_NO_CONSUMER)
        set_mark(stream, with_id(consumer_key(group, pending->consumer), pending->id), true);
}

bool stream_pending_remove(struct collection *stream, uint64_t group, struct stream_id id)
{
    struct stream_pending pending;
    if (!stream_pending_find(stream, group, id, &pending)) return false;
    stream_record_remove(stream, GROUPS);
    if (pending.consumer != STREAM_NO_CONSUMER)
        set_mark(stream, with_id(consumer_key(group, pending.consumer), id), false);
    if (has_place(&pending)) set_mark(stream, place_key(group, &pending), false);
    return true;
}

void stream_pending_release(
    struct collection *stream, uint64_t group, struct stream_pending *pending)
{
    pending->consumer = STREAM_NO_CONSUMER;
    pending->delivered_ms = 0;
    pending->release_number = ++stream->stream.numbers;
    stream_pending_put(stream, group, pending);
}

/* ---- deduplication ---- */

struct stream_dedup stream_dedup_get(struct collection *stream)
{
    uint64_t numbers[5] = {0, DEDUP_DURATION_USUAL_S, DEDUP_IIDS_USUAL};
    struct item *item = find(stream, key_of(NO_GROUP, PROGRESS));
    if (item != NULL) (void)read_numbers(stream, item, 5, numbers, NULL);
    return (struct stream_dedup){numbers[0], numbers[1], numbers[2], numbers[3], numbers[4]};
}

void stream_dedup_put(struct collection *stream, struct stream_dedup *dedup)
{
    struct stream_key key = key_of(NO_GROUP, PROGRESS);
    if (dedup->number == 0) dedup->number = ++stream->stream.numbers;
    const uint64_t numbers[] = {
        dedup->number, dedup->duration_s, dedup->iids_max, dedup->added, dedup->duplicates};
    put(stream, stream_key_bytes(&key), pack(stream, 5, numbers));
}

void stream_dedup_clear(struct collection *stream, const struct stream_dedup *dedup)
{
    if (dedup->number != 0) cut_group(stream, dedup->number);
}

/* The iids of entries up to this id have expired. */
static struct stream_id last_expired(struct collection *stream, const struct stream_dedup *dedup)
{
    uint64_t now_ms = (uint64_t)stream->parts.work->now_ms, duration_ms = dedup->duration_s * 1000;
    return (struct stream_id){now_ms > duration_ms ? now_ms - duration_ms : 0, UINT64_MAX};
}

static struct bytes iid_key(struct collection *stream, const struct stream_dedup *dedup,
    uint64_t producer, struct bytes iid)
{
    struct stream_key prefix = key_of(dedup->number, IIDS);
    stream_key_add(&prefix, producer);
    return with_name(stream, prefix, iid);
}

/* Removes the iid of this entry, if it has one, and its producer with the last. */
static void forget(struct collection *stream, const struct stream_dedup *dedup, struct stream_id id)
{
    struct bytes name = {0}, iid = {0};
    uint64_t producer = 0;
    struct item *item = find(stream, with_id(key_of(dedup->number, PENDING), id));
    if (item == NULL || !read_numbers(stream, item, 1, &producer, &name)) return;
    stream_record_remove(stream, GROUPS);
    item = find(stream, with_id(consumer_key(dedup->number, producer), id));
    if (!read_numbers(stream, item, 0, NULL, &iid)) return;
    stream_record_remove(stream, GROUPS);
    drop(stream, iid_key(stream, dedup, producer, iid));
    if (stream_pending_count(stream, dedup->number, producer) == 0)
        drop(stream, name_key(stream, dedup->number, name));
}

/* Forgets the oldest iid under the prefix, unless its entry's id is above `last`. */
static bool forget_oldest(struct collection *stream, const struct stream_dedup *dedup,
    struct stream_key prefix, struct stream_id last)
{
    struct stream_span span = {STREAM_ID_MIN, last};
    struct stream_id id;
    if (stream_record_take(stream, GROUPS, &prefix, &span, 0, &id) == NULL) return false;
    forget(stream, dedup, id);
    return true;
}

bool stream_dedup_add(struct collection *stream, struct stream_dedup *dedup, struct bytes producer,
    struct bytes iid, struct stream_id *id)
{
    enum { EXPIRED_MAX = 8 }; /* more than are added, so a backlog shrinks */
    if (dedup->number == 0) stream_dedup_put(stream, dedup);
    struct stream_key by_age = key_of(dedup->number, PENDING);
    struct stream_id expired = last_expired(stream, dedup);
    uint64_t number = find_name(stream, dedup->number, producer), numbers[2] = {0};
    struct item *item = stream_record_find(stream, GROUPS, iid_key(stream, dedup, number, iid));
    if (item != NULL && read_numbers(stream, item, 2, numbers, NULL)) {
        struct stream_id old = {numbers[0], numbers[1]};
        if (stream_id_compare(old, expired) > 0) {
            *id = old;
            return false;
        }
        forget(stream, dedup, old);
    }
    for (int i = 0; i < EXPIRED_MAX && forget_oldest(stream, dedup, by_age, expired); i++)
        continue;
    forget(stream, dedup, *id); /* after XSETID, an id can be given out again */
    number = find_name(stream, dedup->number, producer); /* it may have gone with its last iid */
    if (number != 0 && stream_pending_count(stream, dedup->number, number) >= dedup->iids_max) {
        (void)forget_oldest(stream, dedup, consumer_key(dedup->number, number), STREAM_ID_MAX);
        number = find_name(stream, dedup->number, producer);
    }
    if (number == 0) number = add_name(stream, dedup->number, producer);
    struct work *work = stream->parts.work;
    struct stream_key key = with_id(by_age, *id);
    put(stream, stream_key_bytes(&key), stream_numbers_pack(work, 1, &number, producer));
    key = with_id(consumer_key(dedup->number, number), *id);
    put(stream, stream_key_bytes(&key), work_copy(work, iid));
    put(stream, iid_key(stream, dedup, number, iid),
        pack(stream, 2, (const uint64_t[]){id->ms, id->sequence}));
    return true;
}

void stream_dedup_digest(
    uint64_t count, const struct bytes *strings, uint8_t digest_out[DEDUP_DIGEST_SIZE])
{
    for (uint64_t seed = 0; seed < DEDUP_DIGEST_SIZE / sizeof seed; seed++) {
        uint64_t sum = 0; /* with XOR, two equal pairs would cancel each other */
        for (uint64_t i = 0; i < count; i += 2)
            sum += hash64(hash64(seed, strings[i]), strings[i + 1]);
        store_u64(digest_out + seed * sizeof seed, sum);
    }
}

uint64_t stream_iid_count(struct collection *stream, const struct stream_dedup *dedup)
{
    struct stream_id first = stream_span_behind(last_expired(stream, dedup)).first;
    return count_between(
        stream, with_id(key_of(dedup->number, PENDING), first), key_of(dedup->number, PROGRESS));
}

bool stream_iid_take(struct collection *stream, const struct stream_dedup *dedup, uint64_t producer,
    struct stream_span *span, struct bytes *iid_out, struct stream_id *id_out)
{
    struct stream_key prefix = consumer_key(dedup->number, producer);
    struct item *item = stream_record_take(stream, GROUPS, &prefix, span, 0, id_out);
    return item != NULL && read_numbers(stream, item, 0, NULL, iid_out);
}

uint64_t stream_producer_count(struct collection *stream, const struct stream_dedup *dedup)
{
    return dedup->number == 0 ? 0 : count_names(stream, dedup->number);
}

bool stream_producer_next(
    struct collection *stream, const struct stream_dedup *dedup, struct stream_consumer *producer)
{
    if (dedup->number == 0) return false;
    producer->number = next_name(stream, dedup->number, producer->number, &producer->name);
    return producer->number != 0;
}

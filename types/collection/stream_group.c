#include "base/check.h"
#include "types/collection/stream_internal.h"

/* The groups of a stream are records of one tree. G and C are the numbers of a group and of a consumer:
 *
 *   key                     value (varints)
 *   0 NAMES name            G
 *   G NAMES name            C
 *   G PENDING id            C, when it was delivered, how often
 *   G PROGRESS              last id, entries read + 1
 *   G CONSUMERS C           seen, active + 1; then the name
 *   G CONSUMERS C id        nothing: it is pending for this consumer
 *
 * All that a group has is one run of keys. What a read changes is in two places: the newest pending entries are next to
 * the group's progress, and a consumer is next to its own. */

enum { NO_GROUP = 0 };
enum section { NAMES, PENDING, PROGRESS, CONSUMERS };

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
    return stream_expect(stream, first <= behind) ? behind - first : 0;
}

static struct item *find(struct collection *stream, struct stream_key key)
{
    return stream_record_find(stream, GROUPS, stream_key_bytes(&key));
}

/* Of a record that has to be there. `tail_out` may be NULL. */
static bool read_numbers(struct collection *stream, struct item *item, size_t count,
    uint64_t *numbers_out, struct bytes *tail_out)
{
    if (item == NULL) return stream_expect(stream, false);
    if (!parts_read_value(&stream->parts, item)) return false;
    struct bytes rest = item->value;
    if (!stream_expect(stream, stream_numbers_take(&rest, count, numbers_out))) return false;
    if (tail_out != NULL) *tail_out = rest;
    return true;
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
    if (stream_expect(stream, stream_record_find(stream, GROUPS, key) != NULL))
        stream_record_remove(stream, GROUPS);
}

static struct bytes pack(struct collection *stream, size_t count, const uint64_t *numbers)
{
    return stream_numbers_pack(stream->parts.work, count, numbers, bytes_of("", 0));
}

/* ---- names: of groups under NO_GROUP, of consumers under their group ---- */

static struct bytes name_key(struct collection *stream, uint64_t group, struct bytes name)
{
    struct work *work = stream->parts.work;
    struct stream_key prefix = key_of(group, NAMES);
    uint8_t *at = work_spend(work, name.size / BYTES_PER_COPY_STEP)
        ? work_take(work, prefix.size + name.size)
        : NULL;
    if (at == NULL) return bytes_of("", 0);
    memcpy(at, prefix.at, prefix.size);
    if (name.size > 0) memcpy(at + prefix.size, name.at, name.size);
    return bytes_of(at, prefix.size + name.size);
}

/* These return the name's number; 0: there is none. */

static uint64_t number_in(struct collection *stream, struct item *item)
{
    uint64_t number = 0;
    return item != NULL && read_numbers(stream, item, 1, &number, NULL) &&
            stream_expect(stream, number != 0)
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
    uint64_t numbers[3] = {0};
    if (group->number == 0 ||
        !read_numbers(stream, find(stream, key_of(group->number, PROGRESS)), 3, numbers, NULL))
        return false;
    group->last = (struct stream_id){numbers[0], numbers[1]};
    group->read = capped_read(stream, (int64_t)(numbers[2] - 1));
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
    const uint64_t numbers[] = {group->last.ms, group->last.sequence, (uint64_t)group->read + 1};
    if (group->number == 0) group->number = add_name(stream, NO_GROUP, group->name);
    struct stream_key key = key_of(group->number, PROGRESS);
    put(stream, stream_key_bytes(&key), pack(stream, 3, numbers));
}

void stream_group_remove(struct collection *stream, const struct stream_group *group)
{
    drop(stream, name_key(stream, NO_GROUP, group->name));
    uint64_t first = rank_of(stream, key_of(group->number, NAMES));
    stream_record_cut(stream, GROUPS, first, rank_of(stream, key_of(group->number + 1, NAMES)));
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
    struct stream_id id;
    while (stream_record_take(stream, GROUPS, &own, &span, 0, &id) != NULL) {
        struct stream_key key = with_id(key_of(group, PENDING), id);
        drop(stream, stream_key_bytes(&key));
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
    uint64_t numbers[3] = {0};
    if (!read_numbers(stream, item, 3, numbers, NULL)) return false;
    *pending_out = (struct stream_pending){.id = id,
        .consumer = numbers[0],
        .delivered_ms = (int64_t)numbers[1],
        .deliveries = numbers[2]};
    return true;
}

bool stream_pending_find(struct collection *stream, uint64_t group, struct stream_id id,
    struct stream_pending *pending_out)
{
    struct item *item = find(stream, with_id(key_of(group, PENDING), id));
    return item != NULL && read_pending(stream, item, id, pending_out);
}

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

static void disown(struct collection *stream, uint64_t group, const struct stream_pending *pending)
{
    struct stream_key key = with_id(consumer_key(group, pending->consumer), pending->id);
    drop(stream, stream_key_bytes(&key));
}

void stream_pending_put(
    struct collection *stream, uint64_t group, const struct stream_pending *pending)
{
    const uint64_t numbers[] = {
        pending->consumer, (uint64_t)pending->delivered_ms, pending->deliveries};
    struct stream_key key = with_id(key_of(group, PENDING), pending->id);
    struct stream_pending old;
    if (stream_pending_find(stream, group, pending->id, &old)) {
        stream_record_update(stream, GROUPS, pack(stream, 3, numbers));
        if (old.consumer == pending->consumer) return;
        disown(stream, group, &old);
    } else {
        stream_record_insert(stream, GROUPS, stream_key_bytes(&key), pack(stream, 3, numbers));
    }
    key = with_id(consumer_key(group, pending->consumer), pending->id);
    put(stream, stream_key_bytes(&key), bytes_of("", 0));
}

bool stream_pending_remove(struct collection *stream, uint64_t group, struct stream_id id)
{
    struct stream_pending pending;
    if (!stream_pending_find(stream, group, id, &pending)) return false;
    stream_record_remove(stream, GROUPS);
    disown(stream, group, &pending);
    return true;
}

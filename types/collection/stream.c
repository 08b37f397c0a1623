#include "base/check.h"
#include "types/collection/stream_internal.h"

/* The entries of a stream. The key of each is its id, and the value its fields and values by turns, each a varint size
 * and the bytes. */

const struct stream_state *stream_state(const struct collection *stream)
{
    return &stream->stream.state;
}

void stream_set_state(struct collection *stream, const struct stream_state *state)
{
    struct stream_id first = stream->stream.state.first;
    stream->stream.state = *state;
    stream->stream.state.first = first;
    stream->changed = stream->stream.exists = true;
}

/* ---- reading ---- */

static bool take_string(struct bytes *rest, struct bytes *string_out)
{
    uint64_t size;
    if (!varint_take(rest, &size) || size > rest->size) return false;
    *string_out = bytes_take(rest, size);
    return true;
}

struct bytes stream_entry_string(struct stream_entry *entry)
{
    struct bytes string;
    bool taken = take_string(&entry->packed, &string);
    ASSERT(taken); /* read_entry() has seen it */
    entry->count--;
    return string;
}

static bool read_entry(struct collection *stream, struct item *item, struct stream_entry *entry)
{
    struct bytes string;
    if (!parts_read_value(&stream->parts, item)) return false;
    struct bytes rest = entry->packed = item->value;
    entry->count = 0;
    while (take_string(&rest, &string))
        entry->count++;
    return collection_expect(stream, rest.size == 0 && entry->count > 0 && entry->count % 2 == 0) &&
        work_spend(stream->parts.work, entry->count / 2);
}

bool stream_take(struct collection *stream, struct stream_span *span, uint32_t flags,
    struct stream_entry *entry_out)
{
    /* who waits at the end reads no page */
    if (stream_id_compare(span->first, stream->stream.state.last) > 0) return false;
    struct item *item =
        stream_record_take(stream, ENTRIES, &(struct stream_key){0}, span, flags, &entry_out->id);
    return item != NULL && ((flags & WALK_NO_VALUES) != 0 || read_entry(stream, item, entry_out));
}

static struct item *find_entry(struct collection *stream, struct stream_id id)
{
    struct stream_key key = {0};
    stream_key_add_id(&key, id);
    return stream_record_find(stream, ENTRIES, stream_key_bytes(&key));
}

bool stream_find(struct collection *stream, struct stream_id id, struct stream_entry *entry_out)
{
    struct item *item = find_entry(stream, id);
    if (item == NULL || entry_out == NULL) return item != NULL;
    entry_out->id = id;
    return read_entry(stream, item, entry_out);
}

uint64_t stream_rank(struct collection *stream, struct stream_id id)
{
    struct stream_key key = {0};
    if (stream_id_compare(id, stream->stream.state.first) <= 0) return 0;
    stream_key_add_id(&key, id);
    return stream_record_rank(stream, ENTRIES, stream_key_bytes(&key));
}

/* ---- changing ---- */

/* No bytes: the work has ended. */
static struct bytes pack(struct work *work, uint64_t count, const struct bytes *strings)
{
    uint8_t head[VARINT_MAX];
    size_t size = 0;
    for (uint64_t i = 0; i < count && work->err == OK; i++) {
        size += varint_put(head, strings[i].size) + strings[i].size;
        if (strings[i].size > work->limits.string_size ||
            (size > work->limits.string_size && size > VALUE_SIZE_MAX))
            work_fail(work, ERR_TOO_LARGE);
    }
    uint8_t *packed =
        work_spend(work, count / 2 + size / BYTES_PER_COPY_STEP) ? work_take(work, size) : NULL;
    if (packed == NULL) return bytes_of("", 0);
    uint8_t *at = packed;
    for (uint64_t i = 0; i < count; i++) {
        at += varint_put(at, strings[i].size);
        if (strings[i].size > 0) memcpy(at, strings[i].at, strings[i].size);
        at += strings[i].size;
    }
    return bytes_of(packed, size);
}

void stream_append(
    struct collection *stream, struct stream_id id, uint64_t count, const struct bytes *strings)
{
    struct stream_state *state = &stream->stream.state;
    struct tree *tree = &stream->trees[ENTRIES];
    struct stream_key key = {0};
    ASSERT(stream_id_compare(id, state->last) > 0 && count > 0 && count % 2 == 0);
    if (tree->count == 0) state->first = id;
    state->last = id;
    state->added++;
    stream_key_add_id(&key, id);
    struct bytes packed = pack(stream->parts.work, count, strings);
    tree_seek_position(tree, tree->count);
    stream_record_insert(stream, ENTRIES, stream_key_bytes(&key), packed);
}

static void note_first(struct collection *stream)
{
    struct stream_span all = STREAM_ALL;
    struct stream_entry entry;
    bool any = stream_take(stream, &all, WALK_NO_VALUES, &entry);
    stream->stream.state.first = any ? entry.id : STREAM_ID_MIN;
}

bool stream_remove(struct collection *stream, struct stream_id id, bool deletion)
{
    struct stream_state *state = &stream->stream.state;
    if (find_entry(stream, id) == NULL) return false;
    stream_record_remove(stream, ENTRIES);
    if (deletion && stream_id_compare(id, state->deleted) > 0) state->deleted = id;
    if (stream_id_compare(id, state->first) == 0) note_first(stream);
    return true;
}

void stream_cut(struct collection *stream, uint64_t count)
{
    if (count == 0) return;
    stream_record_cut(stream, ENTRIES, 0, count);
    note_first(stream);
}

/* ---- how far a group has read ----
 *
 * Lag and entries read are unknown where Valkey's are, because clients test for that. A known value comes from ranks,
 * so trimming, XSETID or a wrong ENTRIESREAD cannot make it drift. */

static uint64_t count_behind(struct collection *stream, struct stream_id id)
{
    if (stream_id_compare(id, stream->stream.state.last) >= 0) return 0;
    return stream->trees[ENTRIES].count - stream_rank(stream, stream_span_behind(id).first);
}

/* An entry from this id on may have been deleted. */
static bool has_gap_from(const struct collection *stream, struct stream_id id)
{
    const struct stream_state *state = &stream->stream.state;
    return stream->trees[ENTRIES].count > 0 && !stream_id_is_zero(state->deleted) &&
        stream_id_compare(id, state->deleted) <= 0;
}

int64_t stream_read_up_to(struct collection *stream, struct stream_id id)
{
    const struct stream_state *state = &stream->stream.state;
    uint64_t count = stream->trees[ENTRIES].count;
    int to_last = stream_id_compare(id, state->last);
    int to_first = stream_id_compare(id, state->first);
    if (state->added == 0 || to_last == 0 || (to_last < 0 && count == 0))
        return (int64_t)state->added;
    bool passed = !stream_id_is_zero(id) && stream_id_compare(id, state->deleted) < 0;
    if (to_last > 0 || to_first > 0 || passed || has_gap_from(stream, state->first))
        return STREAM_READ_UNKNOWN;
    return (int64_t)(state->added - count + (to_first == 0));
}

static bool counts_on(const struct collection *stream, const struct stream_group *group)
{
    return group->read != STREAM_READ_UNKNOWN && !has_gap_from(stream, group->last);
}

void stream_group_advance(
    struct collection *stream, struct stream_group *group, struct stream_id id)
{
    const struct stream_state *state = &stream->stream.state;
    bool from_first =
        stream_id_compare(group->last, state->first) < 0 && !has_gap_from(stream, state->first);
    bool known = from_first || counts_on(stream, group) || stream_id_compare(id, state->last) == 0;
    group->read = known ? (int64_t)(state->added - count_behind(stream, id)) : STREAM_READ_UNKNOWN;
    group->last = id;
}

bool stream_group_lag(struct collection *stream, const struct stream_group *group, int64_t *lag_out)
{
    *lag_out = (int64_t)count_behind(stream, group->last);
    return counts_on(stream, group) ||
        stream_read_up_to(stream, group->last) != STREAM_READ_UNKNOWN;
}

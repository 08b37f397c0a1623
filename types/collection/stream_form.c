#include "base/check.h"
#include "types/collection/form.h"
#include "types/collection/stream_internal.h"

/* A stream's value:
 *
 *   small   state | varint size of the leaf of entries | that leaf | the leaf of groups   (an empty leaf has no bytes)
 *   large   the header of any large collection | state
 *   state   varints: first, last and deleted id, two each; entries added; numbers given out
 *
 * Both trees are ranked, so what lies between two keys is counted, and removed, without being read. */

enum {
    STATE_NUMBERS = 8,
    STREAM_STATE_MAX = STATE_NUMBERS * VARINT_MAX,
    /* A read by a group changes records in two places, and most are a few bytes. */
    GROUPS_LEAF_BYTES = LEAF_BYTES / 2,
    GROUPS_LEAVES_KEPT = 4,
};

/* ---- numbers ---- */

void stream_key_add(struct stream_key *key, uint64_t number)
{
    ASSERT(key->size + SORTABLE_MAX <= sizeof key->at);
    key->size += sortable_put(key->at + key->size, number);
}

void stream_key_add_id(struct stream_key *key, struct stream_id id)
{
    stream_key_add(key, id.ms);
    stream_key_add(key, id.sequence);
}

bool stream_numbers_take(struct bytes *rest, size_t count, uint64_t *numbers_out)
{
    for (size_t i = 0; i < count; i++) {
        if (!varint_take(rest, &numbers_out[i])) return false;
    }
    return true;
}

static size_t numbers_put(uint8_t *at, size_t count, const uint64_t *numbers)
{
    size_t size = 0;
    for (size_t i = 0; i < count; i++)
        size += varint_put(at + size, numbers[i]);
    return size;
}

struct bytes stream_numbers_pack(
    struct work *work, size_t count, const uint64_t *numbers, struct bytes tail)
{
    uint8_t *at = work_spend(work, tail.size / BYTES_PER_COPY_STEP)
        ? work_take(work, count * VARINT_MAX + tail.size)
        : NULL;
    if (at == NULL) return bytes_of("", 0);
    size_t size = numbers_put(at, count, numbers);
    if (tail.size > 0) memcpy(at + size, tail.at, tail.size);
    return bytes_of(at, size + tail.size);
}

/* ---- the value ---- */

static void init(struct collection *stream)
{
    stream->stream = (struct stream_head){0};
    stream->trees[GROUPS].ranked = true;
    stream->trees[GROUPS].wide = false;
    stream->trees[GROUPS].leaf_bytes = GROUPS_LEAF_BYTES;
    stream->trees[GROUPS].leaves_kept = GROUPS_LEAVES_KEPT;
}

static bool decode(struct collection *stream, struct bytes rest)
{
    uint64_t numbers[STATE_NUMBERS], size;
    if (!stream_numbers_take(&rest, STATE_NUMBERS, numbers)) return false;
    stream->stream = (struct stream_head){
        .state = {.first = {numbers[0], numbers[1]},
            .last = {numbers[2], numbers[3]},
            .deleted = {numbers[4], numbers[5]},
            .added = numbers[6]},
        .numbers = numbers[7],
        .exists = true,
    };
    if (stream->parts.large) return rest.size == 0;
    return varint_take(&rest, &size) && size <= rest.size &&
        tree_decode_small(&stream->trees[ENTRIES], bytes_of(rest.at, size)) &&
        tree_decode_small(&stream->trees[GROUPS], bytes_skip(rest, size));
}

static size_t encode_state(const struct collection *stream, uint8_t at[STREAM_STATE_MAX])
{
    const struct stream_state *state = &stream->stream.state;
    const uint64_t numbers[STATE_NUMBERS] = {state->first.ms, state->first.sequence, state->last.ms,
        state->last.sequence, state->deleted.ms, state->deleted.sequence, state->added,
        stream->stream.numbers};
    return numbers_put(at, STATE_NUMBERS, numbers);
}

static struct bytes encode(struct collection *stream)
{
    bool large = stream->parts.large;
    const struct page *entries = large ? NULL : stream->trees[ENTRIES].root;
    const struct page *groups = large ? NULL : stream->trees[GROUPS].root;
    size_t entries_size = entries == NULL ? 0 : page_size(entries);
    size_t groups_size = groups == NULL ? 0 : page_size(groups);
    uint8_t *at =
        work_take(stream->parts.work, STREAM_STATE_MAX + VARINT_MAX + entries_size + groups_size);
    if (at == NULL) return bytes_of(NULL, 0);
    size_t size = encode_state(stream, at);
    if (large) return bytes_of(at, size);
    size += varint_put(at + size, entries_size);
    if (entries != NULL) page_encode(entries, at + size);
    if (groups != NULL) page_encode(groups, at + size + entries_size);
    return bytes_of(at, size + entries_size + groups_size);
}

static void append(struct tree *tree, const struct item *item)
{
    tree_seek_position(tree, tree->count);
    tree_insert(tree, (struct item){.member = item->member, .value = item->value, .whole = true});
}

static void become_large(struct collection *stream)
{
    collection_make_large(stream);
    for (struct tree *tree = stream->trees; tree < stream->trees + TREES; tree++) {
        const struct page *leaf = tree->root;
        *tree = (struct tree){.parts = tree->parts, .ranked = true, .leaf_bytes = tree->leaf_bytes};
        for (uint32_t i = 0; leaf != NULL && i < leaf->count; i++) {
            if (!collection_expect(stream, leaf->items[i].whole && leaf->items[i].value_part == 0))
                return;
            append(tree, &leaf->items[i]);
        }
    }
}

/* After a record was added, or has grown. */
static void check_form(struct collection *stream)
{
    size_t size = 0;
    stream->changed = stream->stream.exists = true;
    if (stream->parts.large || stream->parts.work->err != OK) return;
    for (struct tree *tree = stream->trees; tree < stream->trees + TREES; tree++)
        size += tree->root == NULL ? 0 : page_weight(tree->root);
    if (stream->parts.store->new_id != NULL) {
        if (size > LEAF_BYTES) become_large(stream);
    } else if (size > COLLECTION_PLAIN_BYTES ||
        stream->trees[ENTRIES].count + stream->trees[GROUPS].count > COLLECTION_PLAIN_COUNT) {
        work_fail(stream->parts.work, ERR_UNSUPPORTED);
    }
}

/* ---- all records ---- */

static uint64_t parts_size(struct collection *stream, uint64_t samples)
{
    enum { SAMPLES_MAX = 1 << 16 };
    uint64_t size = 0;
    for (struct tree *tree = stream->trees; tree < stream->trees + TREES; tree++) {
        uint64_t seen = 0, bytes = 0;
        const struct item *item;
        tree_seek_position(tree, 0);
        for (; seen < samples && seen < SAMPLES_MAX && (item = tree_next(tree)) != NULL; seen++)
            bytes += ITEM_BYTES + item->member.size + item->value.size;
        if (seen > 0) size += (bytes + seen - 1) / seen * tree->count;
    }
    return size;
}

static bool exists(struct collection *stream)
{
    return stream->stream.exists;
}

const struct value_form stream_form = {.main_tree = ENTRIES,
    .encoding = "stream",
    .init = init,
    .decode = decode,
    .encode = encode,
    .exists = exists,
    .parts_size = parts_size};

/* ---- finding records ---- */

static bool seek(struct collection *stream, int tree, struct bytes key)
{
    if (work_spend(stream->parts.work, STEPS_TO_FIND / 2))
        return tree_seek_near(&stream->trees[tree], key);
    stream->trees[tree].leaf = NULL;
    return false;
}

struct item *stream_record_find(struct collection *stream, int tree, struct bytes key)
{
    if (!seek(stream, tree, key)) return NULL;
    const struct page *leaf = stream->trees[tree].leaf;
    return &leaf->items[leaf->index];
}

struct item *stream_record_from(struct collection *stream, int tree, struct bytes key, bool beyond)
{
    if (seek(stream, tree, key) && beyond) (void)tree_next(&stream->trees[tree]);
    struct item *item = tree_next(&stream->trees[tree]);
    return item != NULL && parts_read_member(&stream->parts, item) ? item : NULL;
}

struct stream_span stream_span_behind(struct stream_id id)
{
    if (stream_id_increment(&id)) return (struct stream_span){id, STREAM_ID_MAX};
    return (struct stream_span){STREAM_ID_MAX, STREAM_ID_MIN};
}

static bool is_within(struct stream_id id, const struct stream_span *span)
{
    return stream_id_compare(span->first, id) <= 0 && stream_id_compare(id, span->last) <= 0;
}

struct item *stream_record_take(struct collection *stream, int tree,
    const struct stream_key *prefix, struct stream_span *span, uint32_t flags,
    struct stream_id *id_out)
{
    bool back = (flags & WALK_BACK) != 0;
    struct stream_key key = *prefix;
    struct stream_id id = {0};
    if (stream_id_compare(span->first, span->last) > 0) return NULL;
    stream_key_add_id(&key, back ? span->last : span->first);
    if (seek(stream, tree, stream_key_bytes(&key)) && back) (void)tree_next(&stream->trees[tree]);
    struct item *item = (back ? tree_previous : tree_next)(&stream->trees[tree]);
    if (item == NULL || item->member.size <= prefix->size ||
        !bytes_have_prefix(item->member, stream_key_bytes(prefix)))
        return NULL;
    struct bytes rest = bytes_skip(item->member, prefix->size);
    bool sound = item->whole && sortable_take(&rest, &id.ms) &&
        sortable_take(&rest, &id.sequence) && rest.size == 0;
    if (!collection_expect(stream, sound) || !is_within(id, span)) return NULL;
    *id_out = id;
    *(back ? &span->last : &span->first) = id;
    if (!(back ? stream_id_decrement(&span->last) : stream_id_increment(&span->first)))
        *span = stream_span_behind(STREAM_ID_MAX);
    return item;
}

uint64_t stream_record_rank(struct collection *stream, int tree, struct bytes key)
{
    (void)seek(stream, tree, key);
    uint64_t rank = tree_position(&stream->trees[tree]);
    return collection_expect(stream, rank <= stream->trees[tree].count) ? rank : 0;
}

/* ---- changing records ---- */

void stream_record_insert(struct collection *stream, int tree, struct bytes key, struct bytes value)
{
    struct item item = {
        .member = work_copy(stream->parts.work, key), .value = value, .whole = true};
    (void)work_spend(stream->parts.work, STEPS_TO_FIND / 2);
    tree_insert(&stream->trees[tree], item);
    check_form(stream);
}

void stream_record_update(struct collection *stream, int tree, struct bytes value)
{
    tree_update(&stream->trees[tree], &(struct item){.value = value});
    check_form(stream);
}

void stream_record_remove(struct collection *stream, int tree)
{
    tree_remove(&stream->trees[tree]);
    stream->changed = true;
}

void stream_record_cut(struct collection *stream, int tree, uint64_t first, uint64_t end)
{
    if (!collection_expect(stream, first <= end) || first == end) return;
    tree_cut(&stream->trees[tree], first, end - first);
    stream->changed = true;
}

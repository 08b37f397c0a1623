#include "types/json/records.h"

#include "base/check.h"
#include "base/progress.h"
#include "types/collection/form.h"

/* A small document's value is its canonical text. A large one's header ends with the varint of its highest container
 * id. A mark is its first byte and the varint of such an id. A container has a higher id than the one that it is in.
 *
 *               member           value
 *   BY_RANK     id | number      a record. The root is the only child of container 0
 *   BY_MEMBER   id | name        the member of that name's record in BY_RANK
 *
 * Ids and numbers in members sort as numbers (sortable.h). So the children of a container are adjacent, and an index
 * is a difference of positions. Members of an object get rising numbers. All items of an array have the number 0, so
 * only their positions order them, and an insertion renumbers nothing.
 *
 * With T as collection_plain_max(), these sizes decide what stays in one piece. Programs mostly write and read whole
 * documents, so the limits are low only for what is edited.
 *
 *                               written whole   edited
 *   a document                  8 T             T
 *   a container in a record     T               T / 8 */

enum {
    SIZE_FACTOR = 8,
    KEY_MAX = 2 * SORTABLE_MAX,
    MARK_MAX = 1 + VARINT_MAX,
    LEAVES_KEPT = 8, /* a path comes back to the leaves of its containers */
    RECORDS_PER_WRITE = 1 << 12,
    SPLICE_SLACK = 256,
};

/* A container that has a mark, but whose children are still one text. */
struct unsplit {
    struct unsplit *next;
    uint64_t id;
    struct bytes text;
};

struct document {
    uint64_t last_id;
    uint32_t edits;
    uint32_t moved_at; /* `edits` after the last one that has added or removed records */
    struct record
        open; /* the last edited record, which the tree lacks; or all of a small document */
    uint8_t *buffer; /* of `open`, if edits may change it in place */
    size_t capacity;
    struct unsplit *unsplit, *last_unsplit; /* in the order of their ids, which no record has yet */
    uint64_t cursor; /* the position of BY_RANK's cursor, plus 1; 0: unknown */
    uint64_t span_id; /* the container that `span` is of; 0: none */
    struct record_span span;
};

static struct document *state_of(const struct collection *document)
{
    ASSERT(document->type == TYPE_JSON);
    return document->state;
}

struct work *json_work(const struct collection *document)
{
    return document->parts.work;
}

uint32_t records_edits(const struct collection *document)
{
    return state_of(document)->edits;
}

bool records_have_moved(const struct collection *document, uint32_t since)
{
    return state_of(document)->moved_at > since;
}

/* ---- keys ---- */

static struct bytes record_key(struct work *work, uint64_t id, uint64_t number)
{
    uint8_t *at = work_take(work, KEY_MAX);
    if (at == NULL) return bytes_of("", 0);
    size_t size = sortable_put(at, id);
    return bytes_of(at, size + sortable_put(at + size, number));
}

/* `at` has room for the key; NULL: it is made in the work's memory. */
static struct bytes name_key(struct work *work, uint8_t *at, uint64_t id, struct bytes name)
{
    if (at == NULL) at = work_take(work, SORTABLE_MAX + name.size);
    if (at == NULL) return bytes_of("", 0);
    size_t size = sortable_put(at, id);
    (void)bytes_put(at + size, name);
    return bytes_of(at, size + name.size);
}

static uint64_t id_of(struct collection *document, struct bytes mark)
{
    struct bytes rest = bytes_skip(mark, 1);
    uint64_t id = 0;
    bool sound = varint_take(&rest, &id) && id > 0 && id <= state_of(document)->last_id;
    return collection_expect(document, sound) ? id : 0;
}

/* Returns BY_RANK, for a call that moves its cursor. */
static struct tree *ranks_of(struct collection *document)
{
    state_of(document)->cursor = 0;
    return &document->trees[BY_RANK];
}

/* Moves the cursor before or behind all children of a container, into a leaf that may have such a child. */
static struct tree *seek_edge(struct collection *document, uint64_t id, int side)
{
    uint8_t at[KEY_MAX];
    size_t size = sortable_put(at, id);
    if (side == BACK) size += sortable_put(at + size, UINT64_MAX);
    (void)tree_seek(ranks_of(document), 0, bytes_of(at, size));
    return ranks_of(document);
}

/* ---- splitting containers ---- */

static bool is_container(struct bytes text)
{
    return text.size > 0 && (text.at[0] == '[' || text.at[0] == '{');
}

/* Returns the record for a value. A container of over `most` bytes gets a mark, and is split later. */
static struct bytes record_for(
    struct collection *document, struct bytes name, struct bytes value, size_t most)
{
    struct document *state = state_of(document);
    struct work *work = json_work(document);
    bool splits = value.size > most && is_container(value);
    if (name.size == 0 && !splits) return value;
    if (!splits && name.at + name.size + 1 == value.at && name.at[name.size] == ':')
        return bytes_of(name.at, name.size + 1 + value.size);
    uint8_t *record = work_take(work, name.size + 1 + (splits ? MARK_MAX : value.size)),
            *at = record;
    struct unsplit *unsplit = splits ? work_take(work, sizeof *unsplit) : NULL;
    if (work->err != OK) return bytes_of("", 0);
    if (name.size > 0) at = bytes_put(bytes_put(at, name), bytes_of_text(":"));
    if (unsplit == NULL) {
        progress_copy(at, value.at, value.size);
        return bytes_of(record, (size_t)(at - record) + value.size);
    }
    *unsplit = (struct unsplit){.id = ++state->last_id, .text = value};
    *(state->unsplit == NULL ? &state->unsplit : &state->last_unsplit->next) = unsplit;
    state->last_unsplit = unsplit;
    *at++ = value.at[0] == '[' ? MARK_ARRAY : MARK_OBJECT;
    return bytes_of(record, (size_t)(at - record) + varint_put(at, unsplit->id));
}

/* Inserts a child at the cursor of BY_RANK. */
static void insert(struct collection *document, uint64_t id, struct bytes key, struct bytes name,
    struct bytes value)
{
    struct tree *names = &document->trees[BY_MEMBER];
    struct bytes record = record_for(document, name, value, collection_plain_max(document));
    if (!work_spend(json_work(document), STEPS_TO_FIND + value.size / BYTES_PER_COPY_STEP)) return;
    tree_insert(ranks_of(document), (struct item){.member = key, .value = record});
    state_of(document)->span_id = 0;
    if (name.size == 0) return;
    struct bytes member = name_key(json_work(document), NULL, id, name);
    if (collection_expect(document, !tree_seek(names, 0, member)))
        tree_insert(names, (struct item){.member = member, .value = key});
}

/* Makes records of the children of all unsplit containers up to this id. They go to the end of the tree, so no position
 * changes. Only a document that is being saved may write pages meanwhile, which bounds the memory. */
static void split_up_to(struct collection *document, uint64_t id, bool is_saving)
{
    struct document *state = state_of(document);
    struct work *work = json_work(document);
    for (; state->unsplit != NULL && state->unsplit->id <= id;
        state->unsplit = state->unsplit->next) {
        const struct unsplit *unsplit = state->unsplit;
        struct tree *ranks = ranks_of(document);
        struct bytes children = json_text_children(unsplit->text), key = {0}, name = {0}, value;
        struct bytes *name_out = unsplit->text.at[0] == '{' ? &name : NULL;
        for (uint64_t i = 0; work->err == OK && json_text_next(&children, name_out, &value); i++) {
            if (i == 0 || name_out != NULL) key = record_key(work, unsplit->id, i);
            tree_seek_position(ranks, ranks->count);
            insert(document, unsplit->id, key, name, value);
            if (is_saving && ranks->count % RECORDS_PER_WRITE == 0) tree_write_leaves(ranks);
        }
    }
}

/* Returns the id of a container whose children are about to be used. */
static uint64_t enter(struct collection *document, struct bytes mark)
{
    uint64_t id = id_of(document, mark);
    split_up_to(document, id, false);
    return id;
}

/* ---- reading ---- */

struct record_span records_span(struct collection *document, struct bytes mark)
{
    struct document *state = state_of(document);
    uint64_t id = enter(document, mark);
    if (id != state->span_id) {
        state->span.end = tree_position(seek_edge(document, id, BACK));
        state->span.first = tree_position(seek_edge(document, id, FRONT));
        state->cursor = state->span.first + 1;
        state->span_id = id;
    }
    bool sound =
        state->span.first <= state->span.end && state->span.end <= document->trees[BY_RANK].count;
    return collection_expect(document, sound) ? state->span : (struct record_span){0};
}

/* NULL: the work has ended. */
static struct item *item_at(struct collection *document, uint64_t position)
{
    struct document *state = state_of(document);
    struct tree *ranks = &document->trees[BY_RANK];
    if (!collection_expect(document, position < ranks->count) ||
        !work_spend(json_work(document), 1))
        return NULL;
    if (state->cursor != position + 1 && work_spend(json_work(document), STEPS_TO_FIND))
        tree_seek_position(ranks, position);
    state->cursor = position + 2;
    struct item *item = tree_next(ranks);
    return collection_expect(document, item != NULL && item->whole) ? item : NULL;
}

static uint64_t number_of(const struct item *item)
{
    struct bytes rest = item->member;
    uint64_t id, number;
    return sortable_take(&rest, &id) && sortable_take(&rest, &number) ? number : 0;
}

struct record records_read(struct collection *document, uint64_t position)
{
    const struct record *open = &state_of(document)->open;
    if (!document->parts.large) return *open;
    struct item *item = item_at(document, position);
    if (item == NULL) return (struct record){.text = bytes_of("", 0)};
    struct record record = {.text = open->text, .position = position, .number = number_of(item)};
    if (open->text.size > 0 && open->position == position) return record;
    bool is_read = parts_read_value(&document->parts, item) &&
        collection_expect(document, item->value.size > 0);
    record.text = is_read ? item->value : bytes_of("", 0);
    return record;
}

/* Moves the cursor of BY_MEMBER to a name. NULL: the object has no such member. */
static const struct item *seek_name(struct collection *document, uint64_t id, struct bytes name)
{
    struct tree *names = &document->trees[BY_MEMBER];
    uint8_t room[SORTABLE_MAX + NEAR_MAX];
    struct bytes key = name_key(json_work(document), name.size <= NEAR_MAX ? room : NULL, id, name);
    if (!tree_seek(names, 0, key)) return NULL;
    const struct item *item = &names->leaf->items[names->leaf->index];
    return collection_expect(document, item->value_part == 0) ? item : NULL;
}

bool records_find(
    struct collection *document, struct bytes mark, struct bytes name, struct record *record_out)
{
    const struct item *item = seek_name(document, enter(document, mark), name);
    if (item == NULL || !collection_expect(document, tree_seek(ranks_of(document), 0, item->value)))
        return false;
    uint64_t position = tree_position(ranks_of(document));
    state_of(document)->cursor = position + 1;
    *record_out = records_read(document, position);
    return record_out->text.size > 0;
}

struct bytes records_value(
    struct collection *document, struct bytes mark, struct bytes record, struct bytes *name_out)
{
    *name_out = bytes_take(&record, mark.at[0] == MARK_OBJECT ? json_text_size(record) : 0);
    if (!collection_expect(document, record.size > (name_out->size > 0))) return bytes_of("", 0);
    struct bytes value = bytes_skip(record, name_out->size > 0);
    /* so no container is inside itself */
    if (is_mark(value) &&
        !collection_expect(document, id_of(document, value) > id_of(document, mark)))
        value.size = 0;
    return value;
}

struct bytes records_keep(struct collection *document, struct bytes text)
{
    const struct document *state = state_of(document);
    bool may_change = (uintptr_t)text.at - (uintptr_t)state->buffer < state->capacity;
    return may_change ? work_copy(json_work(document), text) : text;
}

void records_keep_all(struct collection *document)
{
    state_of(document)->capacity = 0;
}

/* ---- editing ---- */

/* Gives the open record of a large document to the tree. */
static void close_record(struct collection *document)
{
    struct document *state = state_of(document);
    if (state->open.text.size == 0) return;
    tree_seek_position(ranks_of(document), state->open.position);
    tree_update(ranks_of(document), &(struct item){.value = state->open.text});
    state->open.text.size = 0;
    state->capacity = 0;
}

static void note_edit(struct collection *document, bool moves_records)
{
    struct document *state = state_of(document);
    state->edits++;
    if (moves_records) state->moved_at = state->edits;
    document->changed = true;
}

/* Moves a small document of over `most` bytes into pages. */
static void check_form(struct collection *document, size_t most)
{
    struct document *state = state_of(document);
    struct work *work = json_work(document);
    if (document->parts.store->new_id == NULL) {
        if (state->open.text.size > COLLECTION_PLAIN_BYTES) work_fail(work, ERR_UNSUPPORTED);
    } else if (state->open.text.size > most) {
        collection_make_large(document);
        insert(document, 0, record_key(work, 0, 0), bytes_of("", 0), state->open.text);
        state->open.text.size = 0;
        state->capacity = 0;
    }
}

void records_set_root(struct collection *document, struct bytes text)
{
    uint32_t edits = records_edits(document);
    collection_clear(document);
    *state_of(document) = (struct document){.edits = edits, .open.text = text};
    note_edit(document, true);
}

uint8_t *records_begin_splice(
    struct collection *document, const struct json_node *node, struct bytes old, size_t size)
{
    struct document *state = state_of(document);
    struct bytes record = node->record;
    size_t offset = (size_t)(old.at - record.at), total = record.size - old.size + size;
    ASSERT(old.at >= record.at && offset + old.size <= record.size);
    if (state->open.position != node->position) close_record(document);
    if (!work_spend(json_work(document), STEPS_TO_FIND + total / BYTES_PER_COPY_STEP)) return NULL;
    if (record.at != state->buffer || total > state->capacity) {
        /* most records of a large document are edited once */
        size_t capacity = total + (record.at == state->buffer ? SPLICE_SLACK : 0);
        state->buffer = work_take(json_work(document), capacity);
        state->capacity = state->buffer != NULL ? capacity : 0;
        if (state->buffer == NULL) return NULL;
        memcpy(state->buffer, record.at, offset);
    }
    memmove(state->buffer + offset + size, old.at + old.size, total - offset - size);
    state->open =
        (struct record){.text = bytes_of(state->buffer, total), .position = node->position};
    note_edit(document, false);
    return state->buffer + offset;
}

struct bytes records_end_splice(struct collection *document)
{
    struct document *state = state_of(document);
    size_t most = collection_plain_max(document);
    if (!document->parts.large) {
        check_form(document, most);
        return state->open.text;
    }
    struct bytes value = state->open.text, name = bytes_of("", 0);
    size_t first = value.at[0] == '"' ? json_text_size(value) : value.size;
    if (first < value.size) {
        name = bytes_take(&value, first);
        value = bytes_skip(value, 1);
    }
    if (value.size <= most / SIZE_FACTOR || !is_container(value)) return state->open.text;
    state->open.text = record_for(document, name, value, 0);
    state->capacity = 0;
    return bytes_of("", 0);
}

void records_insert_item(
    struct collection *document, struct bytes mark, uint64_t index, struct bytes text)
{
    struct record_span span = records_span(document, mark);
    uint64_t id = id_of(document, mark);
    if (json_work(document)->err != OK) return;
    ASSERT(index <= span.end - span.first);
    close_record(document);
    /* at either end a position could lead into a leaf of the neighbouring container */
    if (index == 0 || span.first + index == span.end) {
        (void)seek_edge(document, id, index == 0 ? FRONT : BACK);
    } else {
        tree_seek_position(ranks_of(document), span.first + index);
    }
    insert(document, id, record_key(json_work(document), id, 0), bytes_of("", 0), text);
    state_of(document)->span_id = id;
    state_of(document)->span.end++;
    note_edit(document, true);
}

void records_add_member(
    struct collection *document, struct bytes mark, struct bytes name, struct bytes text)
{
    struct record_span span = records_span(document, mark);
    const struct item *last = span.first < span.end ? item_at(document, span.end - 1) : NULL;
    uint64_t id = id_of(document, mark);
    struct bytes key = record_key(json_work(document), id, last != NULL ? number_of(last) + 1 : 0);
    close_record(document);
    if (collection_expect(document, !tree_seek(ranks_of(document), 0, key)))
        insert(document, id, key, name, text);
    note_edit(document, true);
}

/* NOLINTNEXTLINE(misc-no-recursion): up to JSON_DEPTH_MAX */
static void remove_children(
    struct collection *document, struct bytes mark, struct record_span span, uint32_t depth)
{
    if (!collection_expect(document, depth <= JSON_DEPTH_MAX)) return;
    for (uint64_t position = span.first; position < span.end; position++) {
        struct item *item = item_at(document, position);
        if (item != NULL && item->value_part != 0 && mark.at[0] == MARK_ARRAY)
            continue; /* no mark is so long */
        if (item == NULL || !parts_read_value(&document->parts, item)) return;
        struct bytes name, value = records_value(document, mark, item->value, &name);
        if (name.size > 0 &&
            collection_expect(document, seek_name(document, id_of(document, mark), name) != NULL))
            tree_remove(&document->trees[BY_MEMBER]);
        /* its records are behind these, whose positions therefore stay */
        if (is_mark(value))
            remove_children(document, value, records_span(document, value), depth + 1);
    }
    if (json_work(document)->err == OK)
        tree_cut(ranks_of(document), span.first, span.end - span.first);
    state_of(document)->span_id = 0;
}

void records_remove(struct collection *document, struct bytes mark, struct record_span span)
{
    close_record(document);
    remove_children(document, mark, span, 0);
    note_edit(document, true);
}

/* ---- the value ---- */

static void init(struct collection *document)
{
    document->trees[BY_RANK].leaves_kept = LEAVES_KEPT;
}

static bool decode(struct collection *document, struct bytes rest)
{
    struct document *state = state_of(document);
    if (document->parts.large) {
        return varint_take(&rest, &state->last_id) && rest.size == 0 &&
            document->trees[BY_RANK].count > 0;
    }
    state->open.text = rest;
    return !is_mark(rest);
}

static struct bytes encode(struct collection *document)
{
    struct document *state = state_of(document);
    if (!document->parts.large) check_form(document, SIZE_FACTOR * collection_plain_max(document));
    if (!document->parts.large) return state->open.text;
    close_record(document);
    split_up_to(document, UINT64_MAX, true);
    uint8_t *at = work_take(json_work(document), VARINT_MAX);
    return bytes_of(at, at != NULL ? varint_put(at, state->last_id) : 0);
}

static bool exists(struct collection *document)
{
    return document->parts.large || state_of(document)->open.text.size > 0;
}

const struct value_form json_form = {.state_size = sizeof(struct document),
    .main_tree = BY_RANK,
    .encoding = "raw",
    .init = init,
    .decode = decode,
    .encode = encode,
    .exists = exists,
    .parts_size = collection_sample_size};

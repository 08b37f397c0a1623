#include "base/progress.h"
#include "types/collection/internal.h"
#include "types/json/records.h"

/* Finds and reads the values of a document. A node is either a part of a record's text, or a mark. */

void json_root(struct collection *document, struct json_node *root_out)
{
    struct record record = records_read(document, 0);
    *root_out = (struct json_node){
        .edits = records_edits(document), .text = record.text, .record = record.text};
}

/* Returns what the node is now; no text: the work has ended. */
/* NOLINTNEXTLINE(misc-no-recursion): as deep as the node */
static struct json_node find_again(struct collection *document, const struct json_node *node)
{
    struct json_node found = {0}, *parent = node->parent;
    if (parent == NULL) {
        json_root(document, &found);
    } else if (!json_refresh(document, parent)) {
        return found;
    } else if (is_mark(parent->text)) {
        (void)collection_expect(document,
            node->name.size > 0 ? json_member(document, parent, node->name, &found)
                                : json_item(document, parent, node->index, &found));
    } else if (collection_expect(document, node->offset < parent->text.size)) {
        found = *parent;
        found.text = bytes_skip(parent->text, node->offset);
        found.text.size = json_text_size(found.text);
        (void)work_spend(json_work(document), 1 + found.text.size / BYTES_PER_COPY_STEP);
    }
    return found;
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the node */
bool json_refresh(struct collection *document, struct json_node *node)
{
    bool is_stale = node->edits != records_edits(document) &&
        (!is_mark(node->text) || records_have_moved(document, node->edits));
    if (is_stale) {
        struct json_node found = find_again(document, node);
        node->text = found.text;
        node->record = found.record;
        node->position = found.position;
    }
    node->edits = records_edits(document);
    return node->text.size > 0 && json_work(document)->err == OK;
}

/* NOLINTNEXTLINE(misc-no-recursion): as deep as the node */
struct json_node *json_keep(struct collection *document, struct json_node *node)
{
    if (node->kept != NULL) return node->kept;
    struct json_node *kept = work_take(json_work(document), sizeof *kept);
    if (kept == NULL) return NULL;
    node->kept = kept;
    *kept = *node;
    if (node->parent != NULL) kept->parent = json_keep(document, node->parent);
    return json_work(document)->err == OK ? kept : NULL;
}

/* NOLINTNEXTLINE(misc-no-recursion): through json_refresh() */
enum json_kind json_kind(struct collection *document, struct json_node *node)
{
    if (!json_refresh(document, node)) return JSON_IS_NULL;
    if (!is_mark(node->text)) return json_text_kind(node->text);
    return node->text.at[0] == MARK_ARRAY ? JSON_IS_ARRAY : JSON_IS_OBJECT;
}

/* ---- children ---- */

static struct json_node child_of(struct json_node *node, uint64_t index)
{
    return (struct json_node){.parent = node,
        .index = index,
        .depth = node->depth + 1,
        .edits = node->edits,
        .record = node->record,
        .position = node->position};
}

static bool child_in_record(struct collection *document, struct json_node *node, uint64_t index,
    struct record record, struct json_node *child_out)
{
    *child_out = child_of(node, node->text.at[0] == MARK_ARRAY ? index : record.number);
    if (node->depth >= JSON_DEPTH_MAX) return work_fail(json_work(document), ERR_CORRUPT);
    child_out->record = record.text;
    child_out->position = record.position;
    child_out->text = records_value(document, node->text, record.text, &child_out->name);
    return child_out->text.size > 0;
}

/* Takes the next child of a container in text. */
static bool take_child(struct collection *document, struct json_walk *walk, struct bytes *name_out,
    struct bytes *value_out)
{
    *name_out = bytes_of("", 0);
    if (walk->children.size == 0 ||
        !json_text_next(
            &walk->children, walk->node->text.at[0] == '{' ? name_out : NULL, value_out))
        return false;
    walk->index++;
    return work_spend(json_work(document), 1 + value_out->size / BYTES_PER_COPY_STEP);
}

/* NOLINTNEXTLINE(misc-no-recursion): through json_refresh() */
struct json_walk json_walk(struct collection *document, struct json_node *node, uint64_t first)
{
    struct json_walk walk = {.node = node};
    struct bytes name, value;
    if (json_kind(document, node) < JSON_IS_ARRAY) return walk;
    if (is_mark(node->text)) {
        struct record_span span = records_span(document, node->text);
        walk.index = first < span.end - span.first ? first : span.end - span.first;
        walk.position = span.first + walk.index;
        walk.end = span.end;
        return walk;
    }
    walk.children = json_text_children(node->text);
    while (walk.index < first && take_child(document, &walk, &name, &value)) {
    }
    return walk;
}

static bool next_child(
    struct collection *document, struct json_walk *walk, struct json_node *child_out)
{
    if (walk->position < walk->end) {
        return child_in_record(document, walk->node, walk->index++,
            records_read(document, walk->position++), child_out);
    }
    *child_out = child_of(walk->node, walk->index);
    if (!take_child(document, walk, &child_out->name, &child_out->text)) return false;
    child_out->offset = (uint32_t)(child_out->text.at - walk->node->text.at);
    return child_out->depth <= JSON_DEPTH_MAX || work_fail(json_work(document), ERR_CORRUPT);
}

bool json_next(struct collection *document, struct json_walk *walk, struct json_node *child_out)
{
    records_keep_all(document); /* the child's name has to last */
    return next_child(document, walk, child_out);
}

uint64_t json_count(struct collection *document, struct json_node *node)
{
    return json_walk(document, node, UINT64_MAX).index;
}

/* NOLINTNEXTLINE(misc-no-recursion): through json_refresh() */
bool json_item(struct collection *document, struct json_node *node, uint64_t index,
    struct json_node *child_out)
{
    if (json_kind(document, node) != JSON_IS_ARRAY) return false;
    struct json_walk walk = json_walk(document, node, index);
    return next_child(document, &walk, child_out);
}

/* NOLINTNEXTLINE(misc-no-recursion): through json_refresh() */
bool json_member(struct collection *document, struct json_node *node, struct bytes quoted_name,
    struct json_node *child_out)
{
    struct record record;
    bool found = false;
    if (json_kind(document, node) != JSON_IS_OBJECT) return false;
    if (is_mark(node->text)) {
        found = records_find(document, node->text, quoted_name, &record) &&
            child_in_record(document, node, 0, record, child_out);
    } else {
        struct json_walk walk = json_walk(document, node, 0);
        while (!found && next_child(document, &walk, child_out))
            found = bytes_equal(child_out->name, quoted_name);
    }
    child_out->name = quoted_name;
    return found;
}

int json_compare(const struct json_node *left, const struct json_node *right)
{
    int order = (left->depth > right->depth) - (left->depth < right->depth);
    while (left->depth > right->depth)
        left = left->parent;
    while (right->depth > left->depth)
        right = right->parent;
    for (; left != right && left->parent != NULL; left = left->parent, right = right->parent) {
        if (left->index != right->index) order = left->index < right->index ? -1 : 1;
    }
    return order;
}

/* ---- text ---- */

struct output {
    uint8_t *at; /* NULL: the bytes are only counted */
    uint64_t size, capacity;
};

static void put(struct output *out, struct bytes text)
{
    if (out->at != NULL && out->size + text.size <= out->capacity)
        progress_copy(out->at + out->size, text.at, text.size);
    out->size += text.size;
}

/* NOLINTNEXTLINE(misc-no-recursion): up to JSON_DEPTH_MAX */
static void put_node(struct collection *document, struct json_node *node, struct output *out)
{
    if (!json_refresh(document, node)) return;
    if (!is_mark(node->text)) {
        put(out, node->text);
        return;
    }
    const char *brackets = node->text.at[0] == MARK_ARRAY ? "[]" : "{}";
    struct json_walk walk = json_walk(document, node, 0);
    put(out, bytes_of(brackets, 1));
    for (struct json_node child; next_child(document, &walk, &child);) {
        if (walk.index > 1) put(out, bytes_of_text(","));
        put(out, bytes_of(child.record.at, child.record.size - child.text.size));
        put_node(document, &child, out);
    }
    put(out, bytes_of(brackets + 1, 1));
}

uint64_t json_size(struct collection *document, struct json_node *node)
{
    struct output out = {0};
    put_node(document, node, &out);
    return out.size;
}

/* NOLINTNEXTLINE(readability-non-const-parameter): put() writes to it */
void json_emit(struct collection *document, struct json_node *node, uint8_t *at, uint64_t size)
{
    struct output out = {.at = at, .capacity = size};
    put_node(document, node, &out);
    if (out.size != size) work_fail(json_work(document), ERR_CORRUPT);
}

struct bytes json_text(struct collection *document, struct json_node *node)
{
    if (!json_refresh(document, node)) return bytes_of_text("null");
    if (!is_mark(node->text)) return records_keep(document, node->text);
    uint64_t size = json_size(document, node);
    uint8_t *at = work_take(json_work(document), size);
    if (at != NULL) json_emit(document, node, at, size);
    return json_work(document)->err == OK ? bytes_of(at, size) : bytes_of_text("null");
}

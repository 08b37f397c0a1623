#include "base/check.h"
#include "base/progress.h"
#include "types/json/records.h"

/* Edits a document. A change inside a record's text is a splice. A container with a mark gains and loses records. */

static struct bytes between(const uint8_t *from, const uint8_t *to)
{
    return bytes_of(from, (size_t)(to - from));
}

/* Replaces `old`, a part of the node's text, by the concatenation of the pieces. */
static void splice(struct collection *document, struct json_node *node, struct bytes old,
    const struct bytes *pieces, size_t count)
{
    const uint64_t position = node->position;
    size_t size = 0;
    for (size_t i = 0; i < count; i++)
        size += pieces[i].size;
    uint8_t *at = records_begin_splice(document, node, old, size);
    if (at == NULL) return;
    for (size_t i = 0; i < count; at += pieces[i++].size)
        progress_copy(at, pieces[i].at, pieces[i].size);
    struct bytes record = records_end_splice(document);
    /* the next edit then need not look for the ends of the containers that it shares with this one */
    for (; record.size > 0 && node != NULL && node->position == position; node = node->parent) {
        node->text = bytes_of(
            record.at + (node->text.at - node->record.at), node->text.size - old.size + size);
        node->record = record;
        node->edits = records_edits(document);
    }
}

/* Removes adjacent children of a container in text, with one comma beside them. */
static void remove_text(struct collection *document, struct json_node *container,
    const uint8_t *from, const uint8_t *to)
{
    struct bytes children = json_text_children(container->text);
    if (to < children.at + children.size) {
        to++;
    } else if (from > children.at) {
        from--;
    }
    splice(document, container, between(from, to), NULL, 0);
}

void json_set_root(struct collection *document, struct bytes text)
{
    ASSERT(text.size > 0);
    records_set_root(document, text);
}

void json_replace(struct collection *document, struct json_node *node, struct bytes text)
{
    if (!json_refresh(document, node)) return;
    if (node->parent == NULL) {
        json_set_root(document, text);
        return;
    }
    if (is_mark(node->text))
        records_remove(document, node->text, records_span(document, node->text));
    splice(document, node, node->text, &text, 1);
}

void json_remove(struct collection *document, struct json_node *node)
{
    struct json_node *parent = node->parent;
    if (!json_refresh(document, node)) return;
    if (parent == NULL) {
        records_set_root(document, bytes_of("", 0));
    } else if (is_mark(parent->text)) {
        records_remove(
            document, parent->text, (struct record_span){node->position, node->position + 1});
    } else {
        size_t name_size = node->name.size > 0 ? node->name.size + 1 : 0;
        remove_text(document, parent, node->text.at - name_size, node->text.at + node->text.size);
    }
}

void json_put(struct collection *document, struct json_node *object, struct bytes quoted_name,
    struct bytes text)
{
    struct json_node member;
    if (json_member(document, object, quoted_name, &member)) {
        json_replace(document, &member, text);
        return;
    }
    if (json_kind(document, object) != JSON_IS_OBJECT) return;
    if (is_mark(object->text)) {
        records_add_member(document, object->text, quoted_name, text);
        return;
    }
    struct bytes children = json_text_children(object->text);
    struct bytes pieces[] = {
        bytes_of(",", children.size > 0), quoted_name, bytes_of_text(":"), text};
    splice(document, object, bytes_skip(children, children.size), pieces,
        sizeof pieces / sizeof *pieces);
}

/* Returns the text from an item of an array in text on. It is empty behind the last item. */
static struct bytes items_from(struct collection *document, struct json_node *array, uint64_t index)
{
    struct bytes all = json_text_children(array->text);
    return bytes_skip(all, all.size - json_walk(document, array, index).children.size);
}

void json_insert(struct collection *document, struct json_node *array, uint64_t index,
    const struct bytes *items, size_t count)
{
    if (json_kind(document, array) != JSON_IS_ARRAY || count == 0) return;
    if (is_mark(array->text)) {
        struct bytes mark = records_keep(document, array->text);
        for (size_t i = 0; i < count && mark.size > 0; i++)
            records_insert_item(document, mark, index + i, items[i]);
        return;
    }
    struct bytes rest = items_from(document, array, index);
    struct bytes *pieces = work_take(json_work(document), (2 * count + 1) * sizeof *pieces);
    if (pieces == NULL) return;
    for (size_t i = 0; i < count; i++) {
        pieces[2 * i] = bytes_of(",", i > 0 || (rest.size == 0 && index > 0));
        pieces[2 * i + 1] = items[i];
    }
    pieces[2 * count] = bytes_of(",", rest.size > 0);
    splice(document, array, bytes_of(rest.at, 0), pieces, 2 * count + 1);
}

void json_cut(struct collection *document, struct json_node *array, uint64_t first, uint64_t count)
{
    if (json_kind(document, array) != JSON_IS_ARRAY || count == 0) return;
    if (is_mark(array->text)) {
        struct record_span all = records_span(document, array->text);
        if (work_error(json_work(document)) != OK) return;
        ASSERT(first + count <= all.end - all.first);
        records_remove(document, array->text,
            (struct record_span){all.first + first, all.first + first + count});
        return;
    }
    struct bytes from = items_from(document, array, first),
                 rest = items_from(document, array, first + count);
    if (from.size > rest.size) remove_text(document, array, from.at, rest.at - (rest.size > 0));
}

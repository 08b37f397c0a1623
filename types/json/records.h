#ifndef TYPES_JSON_RECORDS_H
#define TYPES_JSON_RECORDS_H

#include "types/json/document.h"

/* The stored form of a document, for document.c and edit.c. A *record* is the text of one value, after its name and a
 * colon if it is a member. A small document is one record. In a large one, a record may have a *mark* in place of an
 * array or object, whose children are then records too. Records have positions, and the root's is 0. */

enum { MARK_ARRAY = 1, MARK_OBJECT = 2 }; /* first bytes, which no JSON text begins with */

static inline bool is_mark(struct bytes text)
{
    return text.size > 0 && text.at[0] <= MARK_OBJECT;
}

/* The positions of a container's children. */
struct record_span {
    uint64_t first, end;
};

struct record {
    struct bytes text; /* empty: the work has ended */
    uint64_t position;
    uint64_t number; /* of a member: it grows with the order of members */
};

/* Finds a node again if the document has changed since (document.c). False: the work has ended. */
bool json_refresh(struct collection *document, struct json_node *node);

/* Returns the number of changes so far. Each makes positions and texts that were read before it out of date. */
uint32_t records_edits(const struct collection *document);
/* Returns whether a change behind the first `since` has added or removed records. Only those affect marks. */
bool records_have_moved(const struct collection *document, uint32_t since);
struct record_span records_span(struct collection *document, struct bytes mark);
struct record records_read(struct collection *document, uint64_t position);
/* False: the object has no such member. */
bool records_find(
    struct collection *document, struct bytes mark, struct bytes name, struct record *record_out);
/* Returns the value in a record of that container, and sets its name if it has one. */
struct bytes records_value(
    struct collection *document, struct bytes mark, struct bytes record, struct bytes *name_out);

/* Edits change the last edited record in place. This returns a part of a record in memory that they leave alone. */
struct bytes records_keep(struct collection *document, struct bytes text);
/* Has edits leave all texts alone that were read so far. */
void records_keep_all(struct collection *document);

void records_set_root(struct collection *document, struct bytes text);
/* Replaces `old`, which is a part of the node's record, by `size` bytes. The caller writes them to the result, and then
 * calls records_end_splice(). NULL: the work has ended. */
uint8_t *records_begin_splice(
    struct collection *document, const struct json_node *node, struct bytes old, size_t size);
/* Returns the record's new text, or none if it was split. */
struct bytes records_end_splice(struct collection *document);
/* Inserts an item before the one with this index. */
void records_insert_item(
    struct collection *document, struct bytes mark, uint64_t index, struct bytes text);
/* Appends a member, whose name must be new. */
void records_add_member(
    struct collection *document, struct bytes mark, struct bytes name, struct bytes text);
/* Removes some children of a container, and all that they contain. */
void records_remove(struct collection *document, struct bytes mark, struct record_span span);

#endif

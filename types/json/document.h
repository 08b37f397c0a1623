#ifndef TYPES_JSON_DOCUMENT_H
#define TYPES_JSON_DOCUMENT_H

#include "types/json/text.h"

/* A JSON document: a collection of TYPE_JSON. A small one is stored as its canonical text, and a large one in pages
 * (records.c). This interface hides the difference. As in collection.h, the first error ends the work, and all calls
 * then do nothing and find nothing. */

/* A value in a document. It stays usable across edits inside it or behind it: each function finds it again. */
struct json_node {
    struct json_node *parent; /* NULL: it is the root */
    struct bytes name; /* in an object, with its quotes */
    uint64_t index; /* in an array; in an object, a number that grows with the order of members */
    uint32_t depth; /* the number of its ancestors */

    /* Only for the files that implement this header: */
    uint32_t offset; /* in its parent's text, if that is no mark */
    uint32_t edits; /* of the document, when the next three were set */
    struct bytes text; /* canonical, or the mark of a container in pages */
    struct bytes record; /* the stored text that contains it */
    uint64_t position; /* of that record in the tree */
    struct json_node *kept; /* see json_keep() */
};

/* ---- reading ---- */

struct work *json_work(const struct collection *document);
/* The document must exist. */
void json_root(struct collection *document, struct json_node *root_out);
/* Returns a copy of a node and its ancestors in the work's memory. NULL: the work has ended. */
struct json_node *json_keep(struct collection *document, struct json_node *node);
enum json_kind json_kind(struct collection *document, struct json_node *node);
/* Returns the number of children; 0 for a scalar. */
uint64_t json_count(struct collection *document, struct json_node *node);
/* These find a child, whose `parent` is `node`. The name must last as long as the child.
 * False: there is none, or the node is of another kind. */
bool json_member(struct collection *document, struct json_node *node, struct bytes quoted_name,
    struct json_node *child_out);
bool json_item(struct collection *document, struct json_node *node, uint64_t index,
    struct json_node *child_out);

/* A walk over the children of a node. Walks may nest. An edit ends all of them. */
struct json_walk {
    struct json_node *node;
    uint64_t index;
    struct bytes children; /* of a container in text */
    uint64_t position, end; /* of a container in pages */
};
/* Begins at the child with the position `first`. A scalar has no children. */
struct json_walk json_walk(struct collection *document, struct json_node *node, uint64_t first);
bool json_next(struct collection *document, struct json_walk *walk, struct json_node *child_out);

/* Returns a node's canonical text, which lasts as long as the work. That copies only containers in pages. */
struct bytes json_text(struct collection *document, struct json_node *node);
/* Return the size of that text, and write exactly so many bytes, unless the work ends. They need no memory for it. */
uint64_t json_size(struct collection *document, struct json_node *node);
void json_emit(struct collection *document, struct json_node *node, uint8_t *at, uint64_t size);

/* ---- editing ----
 * All texts are canonical, and must last as long as the work. The caller checks JSON_DEPTH_MAX. */

/* Creates the document, or replaces all of it. */
void json_set_root(struct collection *document, struct bytes text);
void json_replace(struct collection *document, struct json_node *node, struct bytes text);
/* Removing the root clears the document. */
void json_remove(struct collection *document, struct json_node *node);
/* Replaces a member of an object, or adds it at the end. */
void json_put(struct collection *document, struct json_node *object, struct bytes quoted_name,
    struct bytes text);
/* Inserts items into an array before `index`, which may equal its count. */
void json_insert(struct collection *document, struct json_node *array, uint64_t index,
    const struct bytes *items, size_t count);
/* Removes existing items of an array. */
void json_cut(struct collection *document, struct json_node *array, uint64_t first, uint64_t count);

/* Compares two nodes of one selection in document order, where a node precedes its descendants. An edit moves
 * only later nodes, so a command edits its matches from the last to the first. */
int json_compare(const struct json_node *left, const struct json_node *right);

#endif

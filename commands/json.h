#ifndef COMMANDS_JSON_H
#define COMMANDS_JSON_H

#include "exec/call/collections.h"
#include "types/json/path.h"

/* What the JSON commands share. NULL or false: an error reply was or will be written, and the command must return. */

#define NO_KEY_TEXT "could not perform this operation on a key that doesn't exist"
#define NO_PATH_TEXT "Path does not exist"

#define BY_PATH "O(log N) for each name or index in the path; O(N) with wildcards or filters"
#define BY_SIZE "O(N) with N bytes in the values"

/* Masks of enum json_kind. */
enum {
    KINDS_BOOLEAN = 1 << JSON_IS_BOOLEAN,
    KINDS_NUMBER = 1 << JSON_IS_INTEGER | 1 << JSON_IS_FLOAT,
    KINDS_STRING = 1 << JSON_IS_STRING,
    KINDS_ARRAY = 1 << JSON_IS_ARRAY,
    KINDS_OBJECT = 1 << JSON_IS_OBJECT,
    KINDS_ALL = 0xff,
};

/* A path, and what it matches in a document. */
struct selection {
    struct collection *document;
    const struct json_path *path;
    bool is_legacy;
    struct json_matches matches; /* none if the key is absent */
};

struct collection *document_open(struct call *call, struct bytes key);
bool reply_not_document(struct call *call);
/* Replies that a value is not of the kind with this name. */
bool reply_wrong_kind(struct call *call, const char *expected);

/* Returns argument `at`, or without it the legacy path of the root. */
struct bytes path_or_root(const struct call *call, uint32_t at);
/* Begins a selection without a document. */
bool path_argument(struct call *call, struct bytes argument, struct selection *selection_out);
/* Finds up to `most` matches in selection->document. */
bool selection_find(struct call *call, struct selection *selection, size_t most);
bool selection_has(const struct selection *selection, struct json_node *node, uint32_t kinds);

/* Makes a client's JSON canonical. */
bool value_argument(struct call *call, struct bytes argument, struct json_parsed *value_out);
bool index_argument(struct call *call, struct bytes argument, int64_t *index_out);
/* Returns the position of an index, which may count from the end, rounded to the nearest of `count` items; 0 if there
 * are none. */
uint64_t nearest_item(int64_t index, uint64_t count);
/* Replies with a canonical number as an integer or a double. */
void reply_json_number(struct call *call, struct bytes text);

/* Rounds the floats in arrays of numbers to the format of JSON.SET's option FPHA. */
bool round_arrays(struct call *call, struct bytes format_name, struct bytes *text);

#endif

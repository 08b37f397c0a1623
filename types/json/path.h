#ifndef TYPES_JSON_PATH_H
#define TYPES_JSON_PATH_H

#include "types/json/document.h"

/* Paths into documents: JSONPath of RFC 9535 with Redis' extensions, and Redis' legacy paths such as `.a.b`. */

enum { JSON_PATH_ERROR_SIZE = 160 };

struct json_path;

struct json_matches {
    struct json_node **at; /* in the work's memory, as are the nodes */
    size_t count;
};

/* Returns a path in the work's memory; `text` must last as long. NULL: the path is invalid, as `error_out` says with a
 * position; or the work has ended, and `error_out` is empty. */
const struct json_path *json_path_parse(
    struct work *work, struct bytes text, char error_out[JSON_PATH_ERROR_SIZE]);
/* Returns whether this text is a legacy path: it is not `$`, and does not begin with `$.` or `$[`. */
bool json_path_is_legacy(struct bytes text);
bool json_path_is_root(const struct json_path *path);
/* Returns whether each step is one name or one index. */
bool json_path_is_static(const struct json_path *path);
/* Returns the path without its last step. *name_out becomes that step's quoted name, or empty if it is no single name.
 * The path must not be the root. NULL: the work has ended. */
const struct json_path *json_path_parent(
    struct work *work, const struct json_path *path, struct bytes *name_out);
/* Finds up to `most` matches in an existing document. False: the path or a pattern in it would take too long, as
 * `error_out` says; or the work has ended, and `error_out` is empty. */
bool json_path_select(struct collection *document, const struct json_path *path, size_t most,
    struct json_matches *matches_out, char error_out[JSON_PATH_ERROR_SIZE]);

#endif

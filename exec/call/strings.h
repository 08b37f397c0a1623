#ifndef EXEC_CALL_STRINGS_H
#define EXEC_CALL_STRINGS_H

#include "exec/call/call.h"

/* Parts of a string, whether it is one value (*plain*) or in pages (types/collection/paged_string.h).
 *
 * A string that is written whole stays plain up to VALUE_SIZE_MAX. One that is edited goes into pages from a few KiB
 * on, if its bucket, the cluster version and the continuous backup allow that.
 *
 * False and ERR_REPLIED: an error is answered, or will be. */

struct string {
    struct call *call;
    struct bytes key;
    uint64_t size;
    int64_t expires_ms;
    struct collection *pages; /* NULL: it is plain, and has these bytes: */
    const uint8_t *at;
    uint8_t *copy; /* the same, once they may be written */
};

/* As call_get_or_empty(), but reads no page. */
enum err string_open(struct call *call, struct bytes key, struct string *string_out);
/* Returns an empty one without expiry. With string_edit() it replaces whatever the key has. */
struct string string_new(struct call *call, struct bytes key);
/* Returns those of the `size` bytes at `offset` that the string has. They may be in `room`, which has `size` bytes;
 * with NULL they may be in the call's memory, if a reply could be so long. */
struct bytes string_read(const struct string *string, uint64_t offset, size_t size, uint8_t *room);
/* As paged_string_skip_hole(); a plain string has none. */
uint64_t string_skip_hole(const struct string *string, uint64_t offset);
/* Call once before the first write: pads it with zeros to `least` bytes, and reports the keyspace event. */
bool string_edit(struct string *string, const char *event, uint64_t least) MUST_CHECK;
void string_write(const struct string *string, uint64_t offset, struct bytes bytes);

#endif

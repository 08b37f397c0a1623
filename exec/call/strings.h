#ifndef EXEC_CALL_STRINGS_H
#define EXEC_CALL_STRINGS_H

#include "exec/call/call.h"

/* Access to substrings, whether the string is one value (*plain*) or paged (types/collection/paged_string.h).
 *
 * A string that is written in one go stays plain up to VALUE_SIZE_MAX. One that is edited becomes paged from a few KiB
 * on, if its bucket and the cluster version allow that, and unless node_must_log_whole().
 *
 * False or ERR_REPLIED: an error reply was or will be written. */

struct string {
    struct call *call;
    struct bytes key;
    uint64_t size;
    int64_t expires_ms;
    uint64_t version; /* 0: the string is new */
    struct collection *pages; /* NULL: the string is plain, and its bytes are at `at` */
    const uint8_t *at;
    uint8_t *copy; /* the same bytes, once they are writable */
};

/* As call_get_or_empty(), but reads no page. */
enum err string_open(struct call *call, struct bytes key, struct string *string_out);
/* Returns only the size, which is 0 for a key that does not exist. */
bool string_size_of(struct call *call, struct bytes key, uint64_t *size_out) MUST_CHECK;
/* Returns an empty string without expiry. After string_edit() it replaces the key's value. */
struct string string_new(struct call *call, struct bytes key);
/* Returns up to `size` bytes at `offset`, fewer at the end of the string. They may be copied to `room`, a buffer of
 * `size` bytes. If `room` is NULL the call's memory is used, provided that a reply may be so long. */
struct bytes string_read(const struct string *string, uint64_t offset, size_t size, uint8_t *room);
/* Like paged_string_skip_hole(). A plain string has no holes. */
uint64_t string_skip_hole(const struct string *string, uint64_t offset);
/* Call once before the first write: pads the string with zeros to `least` bytes, and reports the keyspace event. */
bool string_edit(struct string *string, const char *event, uint64_t least) MUST_CHECK;
void string_write(const struct string *string, uint64_t offset, struct bytes bytes);

/* Call in the transaction that has just put the header of a paged string. Unless the string is too long for one value,
 * the commit logs a copy if it is watched, and it is put plain instead if node_must_log_whole(). ERR_TOO_LARGE: no room
 * for that. After an error the transaction must be aborted or rolled back. */
enum err string_log_whole(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key,
    const struct value *header) MUST_CHECK;
/* Returns the size of the paged string with this header; 0: the header cannot be read. */
uint64_t string_size_in_header(struct op_host *host, struct bytes header);

#endif

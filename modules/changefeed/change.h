#ifndef MODULES_CHANGEFEED_CHANGE_H
#define MODULES_CHANGEFEED_CHANGE_H

#include "exec/wire/wire.h"
#include "storage/effect.h"

/* The wire format of key changes between nodes, and the position from which a client resumes. Pure.
 *
 *   CHANGES  place, u64 last index, u16 bucket, u8 flags, prefix, marks
 *                 -> u8 result, u8 enum changes_found, u64 version of the table, place, place, u64 time, changes
 *   marks    any number of: u16 bucket, prefix
 *   place    u64 index, u32 effect
 *   change   place, u8 kind, u8 type, u8 ends its entry, u16 bucket, u64 author, key, value */

/* A position in a range's log: before effect number `effect` (from 0) of the entry `index`. */
struct place {
    uint64_t index;
    uint32_t effect;
};

static inline bool place_is_before(struct place a, struct place b)
{
    return a.index < b.index || (a.index == b.index && a.effect < b.effect);
}

enum change_kind { CHANGE_PUT = 1, CHANGE_DELETE, CHANGE_CLEAR };
enum { CHANGE_ALL_BUCKETS = 0xffff };
#define LARGE_STRING_TYPE "large-string"

/* An effect on the keys of clients. The index of its place is the key's version. */
struct change {
    struct place place;
    uint8_t kind;
    uint8_t type; /* of the value that is put: storage/effect.h */
    bool ends_entry;
    uint16_t bucket; /* for a clear, may be CHANGE_ALL_BUCKETS */
    uint64_t author; /* origin client id of the write; 0: unknown */
    struct bytes key;
    struct bytes value; /* if values were requested: of a string, or the header of a PAGED_STRING */
};

/* The type of a put without a value. `duramen watch` up to 0.9.0 would print a value for any "string". */
static inline const char *change_type_name(const struct change *change, bool is_for_cli)
{
    return change->type == PAGED_STRING && is_for_cli ? LARGE_STRING_TYPE : type_name(change->type);
}

static inline struct place change_behind(const struct change *change)
{
    return change->ends_entry ? (struct place){change->place.index + 1, 0}
                              : (struct place){change->place.index, change->place.effect + 1};
}

static inline bool change_concerns(
    const struct change *change, uint16_t bucket, struct bytes prefix)
{
    if (change->kind == CHANGE_CLEAR)
        return change->bucket == bucket || change->bucket == CHANGE_ALL_BUCKETS;
    return change->bucket == bucket && bytes_have_prefix(change->key, prefix);
}

void change_put(struct buffer *out, const struct change *change);
/* Consumes the next change, which borrows from the input. False: there is none. */
bool change_next(struct bytes *rest, struct change *change_out);

/* A request to a range for its changes. */
struct changes_request {
    struct place from; /* index 0: from now on, so the reply only has the current position */
    uint64_t last; /* the last entry to include */
    uint16_t bucket; /* or CHANGE_ALL_BUCKETS, which ignores the prefix */
    bool values;
    bool waits; /* wait for an entry if there is none yet */
    struct bytes prefix;
    /* for node_mark_prefix(); a request from now on waits until they are committed */
    struct bytes marks;
};
void changes_put_mark(struct buffer *marks, uint16_t bucket, struct bytes prefix);
void changes_put_request(struct buffer *out, const struct changes_request *request);
/* `reader` is positioned after the header of the body. */
void changes_get_request(struct codec_reader *reader, struct changes_request *request_out);

enum changes_found {
    CHANGES_ALL, /* all that are committed, or were requested */
    CHANGES_SOME, /* only some, perhaps none: send another request */
    CHANGES_GONE, /* this replica does not have the entries */
};

/* All requested changes between two log positions. */
struct changes_reply {
    uint8_t found;
    uint64_t table; /* node_table_version() of the replying node */
    struct place from, to;
    int64_t time_ms; /* of the last entry that was looked at; 0: none */
    struct bytes changes;
};
enum { CHANGES_REPLY_HEAD = 41 };
/* Writes what is between the result and the changes. */
void changes_put_reply(uint8_t at[CHANGES_REPLY_HEAD], const struct changes_reply *reply);
/* Parses the bytes after FORWARD_DONE. False: they are malformed. After true, all changes can be read. */
bool changes_get_reply(struct bytes bytes, struct changes_reply *reply_out);

/* Like changes_get_reply(), for a whole reply, which may be an error. */
static inline bool changes_get_done(struct bytes bytes, struct changes_reply *reply_out)
{
    return bytes.size > 0 && bytes.at[0] == FORWARD_DONE &&
        changes_get_reply(bytes_skip(bytes, 1), reply_out);
}

/* ---- positions ---- */

/* A position in a bucket's changefeed: a log position for each range that may have its keys. */
struct position {
    uint32_t cluster; /* a checksum of its id */
    uint16_t bucket;
    uint32_t generation; /* of the bucket id */
    uint32_t switched; /* node_bucket_switched(): the layout that the places are of */
    uint16_t first, count; /* of the ranges */
    /* all leaders since then heed marks, so a put without its value calls for a reset */
    bool is_marked;
    struct place *places; /* borrowed */
};

enum { POSITION_RANGES_MAX = 16384 }; /* as many as a cluster may have */

/* Returns the maximum text size of a position with `count` ranges. */
size_t position_size_max(uint32_t count);
/* Appends its text: letters, digits, '-' and '_'. */
void position_write(struct buffer *out, const struct position *position);
/* position_out->places has space for `most` entries, and is left unchanged if there are more. False: the text is not a
 * valid position. */
bool position_read(struct bytes text, uint32_t most, struct position *position_out);

#endif

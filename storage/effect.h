#ifndef STORAGE_EFFECT_H
#define STORAGE_EFFECT_H

#include "base/bytes.h"
#include "base/err.h"
#include "base/hash.h"
#include "base/registry.h"

/* Effects: what an entry of a range does to keys. Absolute, never relative: a
 * command (INCR, SET NX, EXEC) is evaluated once, by the node that leads the range, and what is
 * logged is its result. Applying a record twice therefore changes nothing, and replicas cannot
 * come to different results (docs/decisions/0001-effects-in-the-log.md). A patch keeps both
 * properties, because it applies to only one version of its key.
 *
 * Payload: i64 wall_ms of the proposer, then effects, each at an 8-byte boundary of the payload:
 *   u8 kind | u8 flags | u16 range | u16 bucket | u16 key_size | u32 value_size | u32 zero | i64 expires_ms |
 *   key | value | zero padding to 8
 */
enum effect_kind {
    EFFECT_PUT = 1,
    EFFECT_DELETE = 2,
    EFFECT_CLEAR_BUCKET = 3, /* removes every key of `bucket` in `range` */
    /* These stand for puts, and are only in log entries: storage/patch.h. */
    EFFECT_PATCH = 4, /* of pages */
    EFFECT_PATCH_KEY = 5, /* of a client's key */
};

/* A hint: many such keys come and go between two checkpoints, so it pays to find out that they need no tombstone. */
enum { DELETE_BRIEF = 1 };

enum { EFFECT_HEADER = 24, KEY_SIZE_MAX = 4096, VALUE_SIZE_MAX = 16 << 20 };
/* The longest key of versions before 0.5.0, and of directory buckets. */
enum { KEY_SIZE_SHORT = 400 };
/* Bytes of an effect's key: in a node's local range (cluster/node/node.h) a client's key stands behind its bucket. */
enum { EFFECT_KEY_MAX = KEY_SIZE_MAX + 2 };

/* A key as memtable and bottom store have it: u16 bucket big-endian, then the user's key. */
enum { KEY_SIZE_MAX_STORED = EFFECT_KEY_MAX + 2 };
/* Writes that form of a key of at most EFFECT_KEY_MAX bytes to `at`, which has room for
 * KEY_SIZE_MAX_STORED; the result borrows from `at`. */
struct bytes effect_stored_key(uint8_t *at, uint16_t bucket, struct bytes key);

struct effect {
    uint8_t kind;
    uint8_t flags; /* of the value; of a deletion: DELETE_BRIEF, or 0 */
    uint16_t range;
    uint16_t bucket;
    int64_t expires_ms; /* 0: never */
    struct bytes key; /* as the user gave it */
    struct bytes value;
};

static inline bool effect_is_patch(const struct effect *effect)
{
    return effect->kind == EFFECT_PATCH || effect->kind == EFFECT_PATCH_KEY;
}

/* The flags of a value are its type (base/registry.h), and perhaps VALUE_LARGE: it is a header, and further keys have
 * the elements (types/collection). It and they begin with its id, and that with its hash slot, big-endian. */
enum { VALUE_LARGE = 0x80, VALUE_ID_SIZE = 18, PAGED_STRING = TYPE_STRING | VALUE_LARGE };
/* Of a string or element as clients see it. One of more than VALUE_SIZE_MAX bytes is stored under several keys. */
enum { STRING_SIZE_MAX = 512 << 20 };
/* The flags of a value that a patch could not produce on this node. Readers get ERR_CORRUPT instead. */
enum { VALUE_LOST = 0x7f };

static inline uint8_t value_type(uint8_t flags)
{
    return flags & (VALUE_LARGE - 1);
}

static inline bool type_is_collection(uint8_t type)
{
    return type != TYPE_STRING && type != TYPE_RECORD && type < TYPE_COUNT;
}

/* collection_open() takes a value with these flags: that of a collection, or of a string in pages. */
static inline bool value_is_collection(uint8_t flags)
{
    return flags == PAGED_STRING || type_is_collection(value_type(flags));
}

/* The type in a listing or a change, which has a value only for TYPE_STRING. */
static inline uint8_t value_shown_type(uint8_t flags)
{
    return flags == PAGED_STRING ? flags : value_type(flags);
}

/* A row of REGISTRY_VALUE_TYPES. */
struct value_type {
    const char *name;
    const char *stem; /* of its symbols; for a module's type also the group and ACL category of its commands */
    uint16_t level; /* the cluster version from which it may be stored */
    const char *read_command, *read_arguments; /* the key stands between them */
    const char *module; /* NULL: Redis has the type without a module */
};

enum { MODULE_VERSION = 80800 }; /* of the modules whose commands Duramen has: those of Redis 8.8.0 */

/* Returns the row for a value with these flags. A number without a row gets one that has only a name. */
const struct value_type *value_type_row(uint8_t flags);
/* The word for the type of a value with these flags, as Redis has it. */
const char *type_name(uint8_t flags);
/* The reverse, ignoring case. A name that is no type here gives TYPE_COUNT, which no key has. */
uint8_t type_named(struct bytes name);

/* Encoded size, padding included. */
size_t effect_size(size_t key_size, size_t value_size);
/* Writes header and key at `at`, which has room for effect_size() bytes, and zeroes the padding; returns where
 * value_size bytes of value go. */
uint8_t *effect_encode(uint8_t *at, const struct effect *effect, size_t value_size);
/* Reads one effect from the front of *rest (at first: the payload after its 8 bytes of time) and
 * advances it. ERR_NOT_FOUND at the end, ERR_CORRUPT if it is not an effect. The result borrows from *rest. */
enum err effect_next(struct bytes *rest, struct effect *effect_out) MUST_CHECK;

/* A range's rolling hash after an entry with these effects. */
static inline uint64_t effects_hash(uint64_t before, uint64_t index, struct bytes effects)
{
    return hash64(before + index, effects);
}

#endif

#ifndef BASE_STORED_H
#define BASE_STORED_H

#include "base/bytes.h"
#include "base/registry.h"

/* Decodes the bucket numbers and meta keys of stored records, and returns their rows of the tables in base/registry.h.
 * No other file takes such a number apart. Every function accepts any number, so input needs no check before. */

/* ---- bucket numbers in the data ranges ---- */

enum { STORED_NO_OWNER = NODE_BUCKETS_MAX };

struct stored_bucket {
    uint16_t kind; /* a name of REGISTRY_RECORDS; a number without a row is a kind of its own */
    uint16_t owner; /* the client bucket, or STORED_NO_OWNER */
    bool staged; /* the number is of the owner's second set: docs/formats/store.md#regrouping */
};

/* The values of the table's columns. */
enum on_backup { ON_BACKUP_COPY, ON_BACKUP_SKIP };
enum on_offline_restore {
    ON_OFFLINE_COPY,
    ON_OFFLINE_SKIP,
    ON_OFFLINE_RESET, /* is copied without its attempt, so the regrouping begins again */
};
enum on_online_restore {
    ON_ONLINE_SKIP,
    ON_ONLINE_COPY,
    ON_ONLINE_LAST, /* is copied after all keys, because the node acts on it at once */
    ON_ONLINE_UNWRAP, /* a value in transit is restored as its key */
};
enum on_regroup {
    ON_REGROUP_STAY,
    ON_REGROUP_MOVE, /* has staged numbers. Keys of a hidden kind must begin with a collection's id */
    ON_REGROUP_SHARE, /* every target range gets a copy */
    ON_REGROUP_RECOUNT, /* cluster/node/buckets/usage.c derives it again from the moved records */
};
enum on_flush {
    ON_FLUSH_KEEP,
    ON_FLUSH_CLEAR,
    ON_FLUSH_RECOUNT, /* cluster/node/buckets/use_record.c subtracts the cleared records */
};
enum on_export {
    ON_EXPORT_SKIP,
    ON_EXPORT_KEYS,
    ON_EXPORT_PAGES, /* are read through their keys */
    ON_EXPORT_FUNCTIONS,
    ON_EXPORT_CHECK, /* an unfinished migration stops the export */
};

struct stored_rules {
    enum on_backup backup;
    enum on_offline_restore offline;
    enum on_online_restore online;
    enum on_regroup regroup;
    enum on_flush flush;
    enum on_export export;
    uint32_t
        format; /* the oldest backup format whose release reads the record as it is written today */
};

/* Returns the row of the number's kind. A kind without a row has the first value of each column. */
const struct stored_rules *stored_rules(uint16_t number);

/* Every command decodes numbers, so the table is folded into masks with a bit for each block of numbers. */
/* clang-format off */
/* NOLINTBEGIN(bugprone-macro-parentheses): the rows expand to the terms of one expression */
#define STORED_NOTHING(...)
#define STORED_BIT(number) (UINT64_C(1) << (number) / NODE_BUCKETS_MAX)
#define STORED_OWNED_BIT(name, ...) STORED_BIT(name) |
#define STORED_MOVED_BITS(name, first, backup, offline, online, regroup, ...) \
    (ON_REGROUP_##regroup == ON_REGROUP_MOVE) * (STORED_BIT(name) | STORED_BIT(NODE_STAGED + (name))) |
#define STORED_MOVED_MASK (REGISTRY_RECORDS(STORED_NOTHING, STORED_MOVED_BITS) 0)
#define STORED_OWNED_MASK (REGISTRY_RECORDS(STORED_NOTHING, STORED_OWNED_BIT) STORED_MOVED_MASK)
#define STORED_NAME(name, ...) name,
/* NOLINTEND(bugprone-macro-parentheses) */
/* clang-format on */

static inline struct stored_bucket stored_decode(uint16_t number)
{
    if ((STORED_OWNED_MASK & STORED_BIT(number)) == 0)
        return (struct stored_bucket){.kind = number, .owner = STORED_NO_OWNER};
    uint16_t owner = number % NODE_BUCKETS_MAX;
    return (struct stored_bucket){
        (uint16_t)(number % NODE_STAGED - owner), owner, number >= NODE_STAGED};
}

/* Decodes the number at the front of a stored key, which must have two bytes. */
static inline struct stored_bucket stored_decode_key(struct bytes key)
{
    return stored_decode(load_u16_be(key.at));
}

/* Returns whether the number's row says ON_REGROUP_MOVE. */
static inline bool stored_is_moved(uint16_t number)
{
    return (STORED_MOVED_MASK & STORED_BIT(number)) != 0;
}

/* Returns the staged number for a plain one, and the reverse. The number's kind must have both. */
static inline uint16_t stored_flip(uint16_t number)
{
    return number ^ NODE_STAGED;
}

static inline uint16_t stored_plain(uint16_t number)
{
    return stored_decode(number).staged ? stored_flip(number) : number;
}

/* The kinds that have a bucket for each client bucket, in ascending order. The first is NODE_KEY_BUCKETS. */
static const uint16_t stored_owned_kinds[] = {REGISTRY_RECORDS(STORED_NOTHING, STORED_NAME)};
enum { STORED_OWNED_KINDS = sizeof stored_owned_kinds / sizeof *stored_owned_kinds };

/* Writes all plain and staged numbers of a client bucket, and returns their count. */
enum { STORED_NUMBERS_MAX = 2 * STORED_OWNED_KINDS };
size_t stored_numbers_of(uint16_t owner, uint16_t numbers_out[STORED_NUMBERS_MAX]);

/* ---- keys of the meta range ---- */

#define STORED_META_KIND(name, ...) IS_##name,
enum meta_kind { REGISTRY_META_KEYS(STORED_META_KIND, STORED_META_KIND) IS_META_UNKNOWN };

struct stored_meta {
    enum meta_kind kind;
    struct bytes name; /* the bytes after a prefix */
    enum on_offline_restore offline;
    enum on_online_restore online;
    uint32_t format; /* an offline restore skips the key in an older backup */
};

/* Decodes a stored key, which begins with its bucket. Both restores skip a key without a row. */
struct stored_meta stored_decode_meta(struct bytes key);

#endif

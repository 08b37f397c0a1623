#include "base/stored.h"

#include "base/check.h"

/* The macros here name every column, so a row that lacks one, or has an unknown word, does not compile. */

#define CHECK_SHARED(name, number, backup, offline, online, regroup, flush, export, format)        \
    static_assert(ON_REGROUP_##regroup != ON_REGROUP_MOVE && ON_FLUSH_##flush != ON_FLUSH_CLEAR,   \
        #name " has no owner to move or to be flushed with");                                      \
    static_assert(ON_REGROUP_##regroup != ON_REGROUP_SHARE || (number) == ONCE_BUCKET,             \
        "the mover can merge only replies");
#define CHECK_OWNED(name, ...)                                                                     \
    static_assert((name) % NODE_BUCKETS_MAX == 0, #name " is not aligned");
REGISTRY_RECORDS(CHECK_SHARED, CHECK_OWNED)

#define RULES_CASE(name, number, backup, offline, online, regroup, flush, export, format)          \
    case name: {                                                                                   \
        static const struct stored_rules rules = {ON_BACKUP_##backup, ON_OFFLINE_##offline,        \
            ON_ONLINE_##online, ON_REGROUP_##regroup, ON_FLUSH_##flush, ON_EXPORT_##export,        \
            (format)};                                                                             \
        return &rules;                                                                             \
    }

const struct stored_rules *stored_rules(uint16_t number)
{
    static const struct stored_rules unknown;
    switch (stored_decode(number).kind) {
        REGISTRY_RECORDS(RULES_CASE, RULES_CASE)
    default:
        return &unknown;
    }
}

size_t stored_numbers_of(uint16_t owner, uint16_t numbers_out[STORED_NUMBERS_MAX])
{
    size_t count = 0;
    for (size_t i = 0; i < STORED_OWNED_KINDS; i++) {
        uint16_t number = stored_owned_kinds[i] + owner;
        numbers_out[count++] = number;
        if (stored_is_moved(number)) numbers_out[count++] = stored_flip(number);
    }
    return count;
}

#define META_ROW(name, word, bucket, offline, online, format)                                      \
    {name, bucket##_BUCKET, {IS_##name, {0}, ON_OFFLINE_##offline, ON_ONLINE_##online, (format)}},

struct stored_meta stored_decode_meta(struct bytes key)
{
    static const struct {
        const char *text;
        uint16_t bucket;
        struct stored_meta meta;
    } rows[] = {REGISTRY_META_KEYS(META_ROW, META_ROW)};
    for (size_t i = 0; i < IS_META_UNKNOWN && key.size >= sizeof(uint16_t); i++) {
        struct bytes text = bytes_of_text(rows[i].text), rest = bytes_skip(key, sizeof(uint16_t));
        if (load_u16_be(key.at) != rows[i].bucket || !bytes_have_prefix(rest, text)) continue;
        ASSERT(text.size > 0);
        struct stored_meta meta = rows[i].meta;
        meta.name = bytes_skip(rest, text.size);
        if (meta.name.size == 0 || text.at[text.size - 1] == '/') return meta;
    }
    return (struct stored_meta){.kind = IS_META_UNKNOWN, .offline = ON_OFFLINE_SKIP};
}

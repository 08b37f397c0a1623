#include "exec/call/encoding.h"

#include "types/collection/collection.h"

enum { COMPACT_COUNT_MAX = 1 << 16 };

const struct encoding_limits encoding_defaults = {
    .hash_entries = 512,
    .hash_value = 64,
    .list_size = -2,
    .set_integers = 512,
    .set_entries = 128,
    .set_value = 64,
    .zset_entries = 128,
    .zset_value = 64,
    .stream_entries = 100,
    .stream_bytes = 4096,
};

uint64_t stream_batch(const struct encoding_limits *limits)
{
    return (uint64_t)(limits->stream_entries > 0 ? limits : &encoding_defaults)->stream_entries;
}

/* Begins a walk if there are no more elements than `most`. */
static bool walk_few(struct collection *collection, int64_t most)
{
    uint64_t count = collection_count(collection);
    if (count > (uint64_t)most || count > COMPACT_COUNT_MAX) return false;
    collection_walk(collection, 0, WALK_ANY_ORDER);
    return true;
}

static bool is_compact(struct collection *collection, int64_t count_max, int64_t size_max)
{
    struct element element;
    if (!walk_few(collection, count_max)) return false;
    while (collection_next(collection, &element)) {
        if (element.member.size > (uint64_t)size_max || element.value.size > (uint64_t)size_max ||
            element.expires_ms != 0)
            return false;
    }
    return true;
}

static bool is_of_integers(struct collection *set, int64_t count_max)
{
    struct element element;
    int64_t number;
    if (!walk_few(set, count_max)) return false;
    while (collection_next(set, &element)) {
        if (!bytes_integer(element.member, &number)) return false;
    }
    return true;
}

/* Of an element in a listpack: its type and size, itself, and the size of these for the way back. */
static size_t packed_size(struct bytes element)
{
    int64_t number;
    if (bytes_integer(element, &number)) {
        if (number >= 0 && number < 128) return 2;
        if (number < 0) number = ~number;
        if (number < 1 << 15) return number < 1 << 12 ? 3 : 4;
        if (number <= INT32_MAX) return number < 1 << 23 ? 5 : 6;
        return 10;
    }
    size_t size = element.size + (element.size < 64 ? 1 : element.size < 4096 ? 2 : 5);
    return size + (size < 128 ? 1 : size < 16384 ? 2 : 3);
}

static bool is_compact_list(struct collection *list, int64_t limit)
{
    enum { EMPTY_SIZE = 7, SIZE_WITH_COUNT = 8192 };
    struct element element;
    size_t size = EMPTY_SIZE;
    size_t size_max = limit >= 0 ? SIZE_WITH_COUNT : (size_t)2048 << (limit < -5 ? 5 : -limit);
    if (!walk_few(list, limit < 0 ? COMPACT_COUNT_MAX : limit == 0 ? 1 : limit)) return false;
    while (size <= size_max && collection_next(list, &element))
        size += packed_size(element.value);
    return size <= size_max;
}

const char *encoding_of(struct collection *collection, const struct encoding_limits *limits)
{
    uint8_t type = collection_type(collection);
    if (collection_encoding(collection) != NULL) return collection_encoding(collection);
    if (type == TYPE_LIST)
        return is_compact_list(collection, limits->list_size) ? "listpack" : "quicklist";
    if (type == TYPE_ZSET) {
        bool compact = is_compact(collection, limits->zset_entries, limits->zset_value);
        return compact ? "listpack" : "skiplist";
    }
    if (type == TYPE_SET && is_of_integers(collection, limits->set_integers)) return "intset";
    bool compact = type == TYPE_SET
        ? is_compact(collection, limits->set_entries, limits->set_value)
        : is_compact(collection, limits->hash_entries, limits->hash_value);
    return compact ? "listpack" : "hashtable";
}

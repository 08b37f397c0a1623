#ifndef EXEC_CALL_KEY_SPEC_H
#define EXEC_CALL_KEY_SPEC_H

#include "base/bytes.h"

/* Key specs: the part of a command's row that says which arguments are keys, and what the command does with each.
 * Routing, permissions, client-side caching and COMMAND INFO all read them. Specs also name the other things that need
 * a permission: channels, a bucket, or all keys. */

/* What a command does with a key, and so the permission that its user needs. */
enum key_access {
    ACCESS_METADATA, /* neither returns nor changes the value, as EXISTS; either permission will do */
    ACCESS_READ = 1,
    ACCESS_WRITE = 2, /* changes the value without returning it */
    ACCESS_READ_WRITE = ACCESS_READ | ACCESS_WRITE,
    ACCESS_OVERWRITE = ACCESS_WRITE | 4, /* replaces the value, whatever it was */
    /* The rest need the same permissions as those above, and only give clients more detail. */
    ACCESS_INSERT = ACCESS_WRITE | 8, /* only adds to the value */
    ACCESS_DELETE = ACCESS_WRITE | 16, /* only removes from it */
    ACCESS_READ_INSERT = ACCESS_READ | ACCESS_INSERT,
    ACCESS_READ_DELETE = ACCESS_READ | ACCESS_DELETE,
    ACCESS_CREATE = ACCESS_OVERWRITE | ACCESS_INSERT, /* writes only a key that does not exist */
};

enum spec_target {
    SPEC_NONE,
    SPEC_KEY, /* keys that the command is routed by */
    SPEC_UNROUTED_KEY, /* a key that only needs a permission: the command finds the right node itself */
    SPEC_ALL_KEYS, /* all keys of the bucket */
    SPEC_VISIBLE_KEYS, /* any keys, but the command leaves out those that its user may not see */
    SPEC_BUCKET, /* a bucket's name; a further spec applies to that bucket */
    SPEC_CHANNEL, /* channels; with ACCESS_METADATA they need no permission */
    SPEC_SHARD_CHANNEL, /* channels that cluster clients route by, as if they were keys */
    SPEC_CHANNEL_PATTERN,
};

enum spec_search {
    SEARCH_RANGE, /* the arguments `first` to `last` */
    SEARCH_COUNTED, /* argument `first` is the number of keys, and the keys follow it */
    SEARCH_OPTION, /* the row's find_keys() searches the options, which begin at `first` */
};

struct key_spec {
    enum spec_target target;
    enum key_access access;
    enum spec_search search;
    uint8_t first;
    int8_t last; /* negative: counted from the end */
    uint8_t step;
    uint8_t limit; /* for clients: only the first 1/limit of the arguments found are keys */
    /* For clients: the option that the keys follow. NULL: clients must ask COMMAND GETKEYS. */
    const char *keyword;
};

enum { KEY_SPECS_MAX = 3, KEY_RUNS_MAX = 2 };

/* The specs of a row. `use` is an enum key_access without its prefix. */
#define SPECS(...) .specs = {__VA_ARGS__}
#define NO_KEYS SPECS({0})
#define ONE_KEY(use) SPECS(KEY_AT(1, use))
#define SPEC(what, use, ...) {.target = SPEC_##what, .access = ACCESS_##use, __VA_ARGS__}
#define ARGUMENTS(what, from, to, use) SPEC(what, use, .first = (from), .last = (to), .step = 1)
#define KEY_AT(index, use) ARGUMENTS(KEY, index, index, use)
#define KEY_RANGE(from, to, use) ARGUMENTS(KEY, from, to, use)
#define KEY_PAIRS(from, use) SPEC(KEY, use, .first = (from), .last = -1, .step = 2)
#define KEYS_COUNTED(index, use)                                                                   \
    SPEC(KEY, use, .search = SEARCH_COUNTED, .first = (index), .step = 1)
#define KEY_OPTION(word, from, use, ...)                                                           \
    SPEC(KEY, use, .search = SEARCH_OPTION, .keyword = (word), .first = (from), .step = 1,         \
        __VA_ARGS__)
#define BUCKET_AT(index) ARGUMENTS(BUCKET, index, index, METADATA)
#define ALL_KEYS(use) SPEC(ALL_KEYS, use, )
#define VISIBLE_KEYS SPEC(VISIBLE_KEYS, READ, )

/* The arguments that one spec selects. */
struct key_run {
    uint32_t first, count, step;
    enum key_access access;
};

/* The keys of one call, in the order of its arguments. Borrows the arguments. */
struct key_list {
    const struct bytes *argv; /* of the wrapped command, if there is one */
    uint32_t argc;
    uint32_t count;
    struct key_run runs[KEY_RUNS_MAX];
};

/* Applies a spec to the arguments. A SEARCH_OPTION selects nothing. False: the number of keys is invalid. */
bool key_spec_apply(
    const struct key_spec *spec, uint32_t argc, const struct bytes *argv, struct key_run *run_out);

/* The position in keys->argv of key number `index`. */
static inline uint32_t key_list_position(const struct key_list *keys, uint32_t index)
{
    const struct key_run *run = keys->runs;
    if (index >= run->count) index -= run++->count;
    return run->first + index * run->step;
}

/* Key number `index`. */
static inline struct bytes key_list_at(const struct key_list *keys, uint32_t index)
{
    return keys->argv[key_list_position(keys, index)];
}

/* What the command does with key number `index`. */
static inline enum key_access key_list_access(const struct key_list *keys, uint32_t index)
{
    return keys->runs[index >= keys->runs[0].count].access;
}

#endif

#include "types/bloom/bloom.h"

#include <inttypes.h>
#include <stdio.h>

#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/score.h"

/* The BF commands. Some of Redis' errors begin with no word such as ERR, and so do ours. */

enum { CAPACITY_MAX = 1 << 30, EXPANSION_MAX = 32768, CHUNK_MAX = 16 << 20 };
enum { ONE_ITEM, MANY_ITEMS }; /* variants */

/* For a filter that the command creates. */
struct parameters {
    double error;
    int64_t capacity, expansion;
    bool nonscaling;
};

static const struct parameters defaults = {.error = 0.01, .capacity = 100, .expansion = 2};

/* NULL: an error was answered, also if the key is absent. */
static struct collection *open_existing(struct call *call)
{
    struct collection *filter = call_open(call, call->argv[1], TYPE_BLOOM);
    if (filter == NULL || collection_exists(filter)) return filter;
    reply_error(call, "not found");
    return NULL;
}

static void notify(struct call *call, const struct collection *filter)
{
    call_notify_changed(call, filter, NOTIFY_MODULE, call->command->name);
}

/* ---- creating and adding ---- */

static bool create(struct call *call, struct collection *filter, const struct parameters *wanted)
{
    const double error_max = 0.25;
    return bloom_reserve(filter, wanted->error < error_max ? wanted->error : error_max,
               (uint64_t)wanted->capacity, (uint32_t)wanted->expansion, wanted->nonscaling) ||
        reply_error(call, "could not create filter");
}

static bool is_error_rate(double error)
{
    return error > 0 && error < 1;
}

static bool parse_within(struct bytes text, int64_t min, int64_t max, int64_t *number_out)
{
    return bytes_integer(text, number_out) && *number_out >= min && *number_out <= max;
}

/* For BF.RESERVE, whose errors are more exact than those of BF.INSERT. */
static bool named_argument(
    struct call *call, struct bytes text, const char *name, int min, int max, int64_t *number_out)
{
    if (!bytes_integer(text, number_out)) return reply_error(call, "bad %s", name);
    return (*number_out >= min && *number_out <= max) ||
        reply_error(call, "%s must be in the range [%d, %d]", name, min, max);
}

/* Like Redis, this ignores words that it does not know. */
static bool reserve_arguments(struct call *call, struct parameters *wanted)
{
    if (!score_parse(call->argv[2], &wanted->error)) return reply_error(call, "bad error rate");
    if (!is_error_rate(wanted->error))
        return reply_error(call, "error rate must be in the range (0.000000, 1.000000)");
    if (!named_argument(call, call->argv[3], "capacity", 1, CAPACITY_MAX, &wanted->capacity))
        return false;
    wanted->nonscaling = arguments_have(call->argc, call->argv, 4, "nonscaling");
    uint32_t at = 4;
    while (at < call->argc && !argument_is(call->argv[at], "expansion"))
        at++;
    if (at == call->argc) return true;
    if (at + 1 == call->argc) return reply_error(call, "no expansion");
    if (!named_argument(
            call, call->argv[at + 1], "expansion", 0, EXPANSION_MAX, &wanted->expansion))
        return false;
    if (!wanted->nonscaling || wanted->expansion == 0) return true;
    answer_error_as(&call->answer, "Nonscaling", "filters cannot expand");
    return false;
}

static void run_reserve(struct call *call)
{
    struct parameters wanted = defaults;
    if (call->argc > 7) {
        reply_wrong_arity(call);
        return;
    }
    if (!reserve_arguments(call, &wanted)) return;
    struct collection *filter = call_open(call, call->argv[1], TYPE_BLOOM);
    if (filter == NULL) return;
    if (collection_exists(filter)) {
        reply_error(call, "item exists");
    } else if (create(call, filter, &wanted)) {
        notify(call, filter);
        reply_ok(call);
    }
}

/* Adds the arguments from `first` on. `wanted` is NULL if the filter must exist. */
static void add_items(struct call *call, uint32_t first, const struct parameters *wanted)
{
    struct collection *filter =
        wanted != NULL ? call_open(call, call->argv[1], TYPE_BLOOM) : open_existing(call);
    if (filter == NULL) return;
    if (wanted != NULL && !collection_exists(filter) && !create(call, filter, wanted)) return;
    bool is_many = call->command->variant == MANY_ITEMS;
    size_t array = is_many ? answer_array_begin(&call->answer) : 0;
    enum bloom_added added = BLOOM_PRESENT;
    uint32_t at = first;
    while (at < call->argc && added != BLOOM_FULL && !call_has_failed(call)) {
        added = bloom_add(filter, call->argv[at++]);
        const char *problem =
            added == BLOOM_FULL ? BLOOM_FULL_TEXT : "problem inserting into filter";
        if (added == BLOOM_ADDED || added == BLOOM_PRESENT) {
            answer_boolean(&call->answer, added == BLOOM_ADDED);
        } else if (is_many) { /* the command has not failed: the other items stay */
            resp_error(call->answer.out, "ERR %s", problem);
        } else {
            reply_error(call, "%s", problem);
        }
    }
    if (is_many) answer_array_end(&call->answer, array, at - first);
    notify(call, filter);
}

static void run_add(struct call *call)
{
    add_items(call, 2, &defaults);
}

static void run_insert(struct call *call)
{
    enum { ERROR, CAPACITY, EXPANSION, NOCREATE, NONSCALING, ITEMS };
    static const char *const words[] = {
        "error", "capacity", "expansion", "nocreate", "nonscaling", "items", NULL};
    struct parameters wanted = defaults;
    bool creates = true;
    for (uint32_t at = 2; at < call->argc;) {
        int option = argument_index(call->argv[at++], words);
        bool is_good = true;
        if (option < 0) {
            answer_error_as(&call->answer, "Unknown", "argument received");
            return;
        }
        if (at == call->argc) break;
        if (option == ITEMS) {
            add_items(call, at, creates ? &wanted : NULL);
            return;
        }
        if (option == ERROR) {
            is_good = score_parse(call->argv[at++], &wanted.error) && is_error_rate(wanted.error);
        } else if (option == CAPACITY) {
            is_good = parse_within(call->argv[at++], 1, CAPACITY_MAX, &wanted.capacity);
        } else if (option == EXPANSION) {
            is_good = parse_within(call->argv[at++], 0, EXPANSION_MAX, &wanted.expansion);
        }
        creates = creates && option != NOCREATE;
        wanted.nonscaling = wanted.nonscaling || option == NONSCALING;
        if (is_good) continue;
        answer_error_as(&call->answer, "Bad", "%s", option == ERROR ? "error rate" : words[option]);
        return;
    }
    reply_wrong_arity(call);
}

/* ---- reading ---- */

static void run_exists(struct call *call)
{
    size_t mark = answer_size(&call->answer);
    struct collection *filter = call_open(call, call->argv[1], TYPE_BLOOM);
    if (filter == NULL) {
        if (call->answer.error != ANSWER_WRONG_TYPE) return;
        answer_back(&call->answer, mark); /* in Redis a key of another type just has no items */
    }
    if (call->command->variant == MANY_ITEMS) answer_array(&call->answer, call->argc - 2);
    for (uint32_t at = 2; at < call->argc; at++)
        answer_boolean(&call->answer, filter != NULL && bloom_has(filter, call->argv[at]));
}

static void run_card(struct call *call)
{
    struct collection *filter = call_open(call, call->argv[1], TYPE_BLOOM);
    if (filter != NULL) answer_integer(&call->answer, (int64_t)bloom_shape(filter)->items);
}

static void run_info(struct call *call)
{
    enum { CAPACITY, SIZE, FILTERS, ITEMS, EXPANSION, FIELDS };
    enum { FILTER_BYTES = 32, LAYER_BYTES = 64 }; /* of Redis' structs */
    static const char *const words[] = {"capacity", "size", "filters", "items", "expansion", NULL};
    static const char *const titles[] = {
        "Capacity", "Size", "Number of filters", "Number of items inserted", "Expansion rate"};
    struct answer *answer = &call->answer;
    if (call->argc > 3) {
        reply_wrong_arity(call);
        return;
    }
    struct collection *filter = open_existing(call);
    if (filter == NULL) return;
    const struct bloom_shape *shape = bloom_shape(filter);
    uint64_t values[FIELDS] = {0, FILTER_BYTES, shape->layer_count, shape->items, shape->expansion};
    for (size_t i = 0; i < shape->layer_count; i++) {
        values[CAPACITY] += shape->layers[i].capacity;
        values[SIZE] += LAYER_BYTES + shape->layers[i].bytes;
    }
    int first = call->argc == 3 ? argument_index(call->argv[2], words) : 0;
    int count = call->argc == 3 ? 1 : FIELDS;
    if (first < 0) {
        answer_error_as(answer, "Invalid", "information value");
        return;
    }
    bool has_titles = count > 1 || answer->format->version >= 3;
    (has_titles ? answer_map : answer_array)(answer, (uint64_t)count);
    for (int field = first; field < first + count; field++) {
        if (has_titles) answer_status(answer, titles[field]);
        if (field == EXPANSION && (shape->options & BLOOM_NONSCALING) != 0) {
            answer_null(answer);
        } else {
            answer_integer(answer, (int64_t)values[field]);
        }
    }
}

static void run_debug(struct call *call)
{
    char text[256];
    struct collection *filter = open_existing(call);
    if (filter == NULL) return;
    const struct bloom_shape *shape = bloom_shape(filter);
    answer_array(&call->answer, 1 + shape->layer_count);
    (void)snprintf(text, sizeof text, "size:%" PRIu64, shape->items);
    answer_text(&call->answer, text);
    for (size_t i = 0; i < shape->layer_count; i++) {
        const struct bloom_layer *layer = &shape->layers[i];
        (void)snprintf(text, sizeof text,
            "bytes:%" PRIu64 " bits:%" PRIu64 " hashes:%" PRIu64 " hashwidth:%d capacity:%" PRIu64
            " size:%" PRIu64 " ratio:%g",
            layer->bytes, layer->bits, layer->hashes,
            (shape->options & BLOOM_HASH_64) != 0 ? 64 : 32, layer->capacity, layer->items,
            layer->error);
        answer_text(&call->answer, text);
    }
}

/* ---- chunks. The header has the cursor 1, and a chunk one more than the offset of its end in the array. ---- */

struct spot {
    size_t layer;
    uint64_t offset;
    uint64_t left; /* bytes of the layer from there on; 0: the cursor is outside of the array */
};

static struct spot spot_at(const struct bloom_shape *shape, int64_t cursor)
{
    struct spot spot = {.offset = (uint64_t)cursor - 1};
    while (spot.layer < shape->layer_count && spot.offset >= shape->layers[spot.layer].bytes)
        spot.offset -= shape->layers[spot.layer++].bytes;
    if (spot.layer < shape->layer_count) spot.left = shape->layers[spot.layer].bytes - spot.offset;
    return spot;
}

static void run_scandump(struct call *call)
{
    int64_t cursor;
    struct collection *filter = open_existing(call);
    if (filter == NULL) return;
    if (!bytes_integer(call->argv[2], &cursor)) {
        answer_error_as(&call->answer, "Second", "argument must be numeric");
        return;
    }
    struct spot spot = spot_at(bloom_shape(filter), cursor);
    struct bytes chunk = bytes_of("", 0);
    if (cursor == 0) {
        chunk = bloom_header(filter);
        cursor = 1;
    } else if (spot.left == 0) {
        cursor = 0;
    } else {
        size_t size = call->host->answer_max(call->host->ctx) / 4;
        if (size > CHUNK_MAX) size = CHUNK_MAX;
        if (size > spot.left) size = spot.left;
        uint8_t *at = work_take(call_work(call), size);
        if (at == NULL) return;
        bloom_read(filter, spot.layer, spot.offset, size, at);
        chunk = bytes_of(at, size);
        cursor += (int64_t)size;
    }
    answer_array(&call->answer, 2);
    answer_integer(&call->answer, cursor);
    answer_bytes(&call->answer, chunk);
}

static bool load_chunk(struct call *call, struct collection *filter, int64_t cursor)
{
    struct bytes chunk = call->argv[3];
    if (!collection_exists(filter)) {
        if (cursor != 1) return reply_error(call, "not found");
        return bloom_load_header(filter, chunk) || reply_error(call, "received bad data");
    }
    if (cursor <= 0 || cursor < (int64_t)chunk.size) return reply_error(call, "received bad data");
    struct spot spot = spot_at(bloom_shape(filter), cursor - (int64_t)chunk.size);
    if (spot.left == 0) return reply_error(call, "invalid offset - no link found");
    if (chunk.size > spot.left)
        return reply_error(call, "invalid chunk - Too big for current filter");
    bloom_write(filter, spot.layer, spot.offset, chunk);
    return true;
}

static void run_loadchunk(struct call *call)
{
    int64_t cursor;
    if (!bytes_integer(call->argv[2], &cursor)) {
        reply_error(call, "Second argument must be numeric");
        return;
    }
    struct collection *filter = call_open(call, call->argv[1], TYPE_BLOOM);
    if (filter == NULL || !load_chunk(call, filter, cursor)) return;
    notify(call, filter);
    reply_ok(call);
}

#define PER_ITEM "O(K) for each item, where K is the number of hashes of all layers"
#define PER_LAYER "O(N) where N is the number of layers"
#define PER_BYTE "O(N) where N is the size of the chunk"

const struct command commands_bloom[] = {
    {"bf.add", 3, COMMAND_WRITE, ONE_KEY(INSERT), run_add, "key item", "8.0.0", PER_ITEM,
        "Add an item to a Bloom filter", .kind = KIND_EDIT},
    {"bf.card", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_card, "key", "8.0.0", "O(1)",
        "Get the number of items that were added to a Bloom filter"},
    {"bf.debug", 2, COMMAND_READ, ONE_KEY(READ), run_debug, "key", "8.0.0", PER_LAYER,
        "Describe the layers of a Bloom filter"},
    {"bf.exists", 3, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_exists, "key item", "8.0.0",
        PER_ITEM, "Check whether a Bloom filter may have an item", .kind = KIND_LOOKUP},
    {"bf.info", -2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_info,
        "key [CAPACITY|SIZE|FILTERS|ITEMS|EXPANSION]", "8.0.0", PER_LAYER,
        "Get the capacity and the size of a Bloom filter"},
    {"bf.insert", -4, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(INSERT), run_insert,
        "key [CAPACITY capacity] [ERROR error-rate] [EXPANSION expansion] [NOCREATE] [NONSCALING] "
        "ITEMS item...",
        "8.0.0", PER_ITEM, "Add items to a Bloom filter, with options for a new one",
        .variant = MANY_ITEMS, .kind = KIND_EDIT},
    {"bf.loadchunk", 4, COMMAND_WRITE, ONE_KEY(WRITE), run_loadchunk, "key cursor data", "8.0.0",
        PER_BYTE, "Restore a Bloom filter from the chunks of BF.SCANDUMP"},
    {"bf.madd", -3, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(INSERT), run_add, "key item...", "8.0.0",
        PER_ITEM, "Add items to a Bloom filter", .variant = MANY_ITEMS, .kind = KIND_EDIT},
    {"bf.mexists", -3, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_exists,
        "key item...", "8.0.0", PER_ITEM, "Check which of some items a Bloom filter may have",
        .variant = MANY_ITEMS},
    {"bf.reserve", -4, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(INSERT), run_reserve,
        "key error-rate capacity [EXPANSION expansion] [NONSCALING]", "8.0.0", "O(1)",
        "Create an empty Bloom filter"},
    {"bf.scandump", 3, COMMAND_READ, ONE_KEY(READ), run_scandump, "key cursor", "8.0.0", PER_BYTE,
        "Get a Bloom filter in chunks"},
    {.name = NULL},
};

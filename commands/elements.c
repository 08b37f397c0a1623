#define _GNU_SOURCE
#include "commands/elements.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/progress.h"
#include "commands/increment.h"
#include "exec/call/disk_wait.h"
#include "exec/call/refuse.h"
#include "exec/call/score.h"
#include "exec/call/wait.h"

/* ---- distinct members ---- */

bool distinct_init(struct distinct *distinct, struct call *call, uint64_t most)
{
    struct work *work = call_work(call);
    if (most > UINT32_MAX) most = UINT32_MAX; /* which is too many steps already */
    if (work == NULL || !work_spend(work, most * STEPS_TO_FIND)) return false;
    size_t slots = 2;
    while (slots < 2 * most)
        slots *= 2;
    *distinct = (struct distinct){.mask = (uint32_t)slots - 1, .seed = op_hash_seed(call->host)};
    distinct->members = work_take(work, most * sizeof *distinct->members);
    distinct->slots = work_take(work, slots * sizeof *distinct->slots);
    if (distinct->slots == NULL) return false;
    memset(distinct->slots, 0, slots * sizeof *distinct->slots);
    return true;
}

/* Returns the slot that has the member, or the free one for it. */
static uint32_t slot_of(const struct distinct *distinct, struct bytes member)
{
    uint32_t slot = (uint32_t)hash64(distinct->seed, member) & distinct->mask;
    while (distinct->slots[slot] != 0 &&
        !bytes_equal(distinct->members[distinct->slots[slot] - 1], member))
        slot = (slot + 1) & distinct->mask;
    return slot;
}

uint32_t distinct_find(const struct distinct *distinct, struct bytes member)
{
    uint32_t slot = slot_of(distinct, member);
    return distinct->slots[slot] != 0 ? distinct->slots[slot] - 1 : distinct->count;
}

uint32_t distinct_index(struct distinct *distinct, struct bytes member)
{
    uint32_t slot = slot_of(distinct, member);
    if (distinct->slots[slot] != 0) return distinct->slots[slot] - 1;
    ASSERT(distinct->count <= distinct->mask / 2);
    distinct->members[distinct->count++] = member;
    distinct->slots[slot] = distinct->count;
    return distinct->count - 1;
}

bool distinct_add(struct distinct *distinct, struct bytes member)
{
    uint32_t count = distinct->count;
    return distinct_index(distinct, member) == count;
}

/* ---- answering elements ---- */

void reply_elements(struct call *call, uint64_t count, uint32_t shown)
{
    ((shown & SHOW_PAIR) != 0 ? answer_pairs : answer_array)(&call->answer, count);
}

bool reply_element(struct call *call, size_t mark, const struct element *element, uint32_t shown)
{
    enum { SURELY_SHORT = 16 << 10 };
    if ((shown & SHOW_PAIR) != 0) answer_pair(&call->answer);
    if ((shown & SHOW_MEMBER) != 0) answer_bytes(&call->answer, element->member);
    if ((shown & SHOW_VALUE) != 0) answer_bytes(&call->answer, element->value);
    if ((shown & SHOW_SCORE) != 0) answer_score(call, element->score);
    return answer_size(&call->answer) - mark < SURELY_SHORT || !call_too_long(call, mark);
}

void reply_walk(struct call *call, struct collection *collection, uint64_t most, uint32_t shown)
{
    struct element element;
    size_t mark = answer_size(&call->answer);
    while (most > 0 && collection_next(collection, &element) &&
        reply_element(call, mark, &element, shown))
        most--;
}

bool reply_field(
    struct call *call, struct collection *hash, struct bytes name, struct element *field_out)
{
    bool found = collection_find(hash, name, field_out);
    if (found) {
        answer_bytes(&call->answer, field_out->value);
    } else {
        answer_null(&call->answer);
    }
    return found;
}

/* ---- at random ---- */

static void show_repeating(
    struct call *call, struct collection *collection, uint64_t count, uint32_t shown)
{
    struct element element;
    size_t mark = answer_size(&call->answer);
    if (!work_spend(call_work(call), count)) return;
    while (count > 0 && collection_random(collection, &element) &&
        reply_element(call, mark, &element, shown))
        count--;
}

/* Many of few: one walk, which takes each element with the chance that those still wanted have among those left. */
static void show_selection(
    struct call *call, struct collection *collection, uint64_t count, uint32_t shown)
{
    struct element element;
    size_t mark = answer_size(&call->answer);
    uint64_t left = collection_count(collection);
    collection_walk(collection, 0, (shown & SHOW_VALUE) != 0 ? 0 : WALK_NO_VALUES);
    while (count > 0 && collection_next(collection, &element)) {
        if (call_random(call, left--) >= count) continue;
        if (!reply_element(call, mark, &element, shown)) return;
        count--;
    }
}

/* Few of many: one that was drawn before is rare, and is drawn anew. */
static void show_drawn(
    struct call *call, struct collection *collection, uint64_t count, uint32_t shown)
{
    struct element element;
    struct distinct drawn;
    size_t mark = answer_size(&call->answer);
    if (!distinct_init(&drawn, call, count)) return;
    while (drawn.count < count && collection_random(collection, &element)) {
        if (distinct_add(&drawn, element.member) && !reply_element(call, mark, &element, shown))
            return;
    }
}

/* Replies with `count` different elements, or with all. A negative count allows repetitions. */
static void reply_random(
    struct call *call, struct collection *collection, int64_t count, uint32_t shown)
{
    uint64_t size = collection_count(collection);
    uint64_t wanted = count < 0 ? -(uint64_t)count : (uint64_t)count;
    if (size == 0 || (count > 0 && wanted > size)) wanted = size;
    reply_elements(call, wanted, shown);
    if (count < 0) {
        show_repeating(call, collection, wanted, shown);
    } else if (wanted >= size / STEPS_TO_READ) {
        show_selection(call, collection, wanted, shown);
    } else {
        show_drawn(call, collection, wanted, shown);
    }
}

/* ---- whole commands ---- */

void run_length(struct call *call)
{
    struct collection *collection = call_open(call, call->argv[1], (uint8_t)call->command->variant);
    if (collection != NULL) answer_integer(&call->answer, (int64_t)collection_count(collection));
}

/* Parses count [WITHVALUES|WITHSCORES]. */
static bool parse_random(struct call *call, uint8_t type, int64_t *count_out, uint32_t *shown_out)
{
    *shown_out = SHOW_MEMBER;
    if (type == TYPE_SET && call->argc > 3) return refuse_syntax(call);
    if (!bounded_argument(call, call->argv[2], -INT64_MAX, INT64_MAX, NULL, count_out))
        return false;
    if (call->argc == 3) return true;
    if (call->argc > 4 ||
        !argument_is(call->argv[3], type == TYPE_HASH ? "withvalues" : "withscores")) {
        return refuse_syntax(call);
    }
    *shown_out |= SHOW_PAIR | (type == TYPE_HASH ? SHOW_VALUE : SHOW_SCORE);
    return llabs(*count_out) <= INT64_MAX / 2 || refuse(call, "value is out of range");
}

void run_random_members(struct call *call)
{
    uint8_t type = (uint8_t)call->command->variant;
    struct element element;
    int64_t count = 0;
    uint32_t shown = 0;
    if (call->argc > 2 && !parse_random(call, type, &count, &shown)) return;
    struct collection *collection = call_open(call, call->argv[1], type);
    if (collection == NULL) return;
    if (call->argc > 2) {
        reply_random(call, collection, count, shown);
    } else if (collection_random(collection, &element)) {
        answer_bytes(&call->answer, element.member);
    } else {
        answer_null(&call->answer);
    }
}

void run_remove_members(struct call *call)
{
    uint8_t type = (uint8_t)call->command->variant;
    uint32_t class = type == TYPE_HASH ? NOTIFY_HASH : type == TYPE_SET ? NOTIFY_SET : NOTIFY_ZSET;
    struct collection *collection = call_open(call, call->argv[1], type);
    int64_t removed = 0;
    if (collection == NULL) return;
    for (uint32_t i = 2; i < call->argc; i++)
        removed += collection_remove(collection, call->argv[i]);
    if (removed > 0) call_notify(call, class, call->command->name, call->argv[1]);
    answer_integer(&call->answer, removed);
}

/* ---- sorting ---- */

struct sorting {
    int (*compare)(const void *, const void *);
    size_t comparisons;
};

static int compare_with_progress(const void *one, const void *other, void *ctx)
{
    struct sorting *sorting = ctx;
    progress_count(sorting->comparisons++);
    return sorting->compare(one, other);
}

bool sort_within(struct work *work, void *items, size_t count, size_t size, size_t bytes,
    int (*compare)(const void *, const void *))
{
    enum { COMPARISONS_PER_STEP = 2, BYTES_PER_STEP = 512 };
    if (count < 2) return work_error(work) == OK;
    uint64_t rounds = (uint64_t)(64 - __builtin_clzll(count));
    if (!work_spend(work, rounds * (count / COMPARISONS_PER_STEP + bytes / BYTES_PER_STEP)))
        return false;
    qsort_r(items, count, size, compare_with_progress, &(struct sorting){compare, 0});
    return true;
}

bool find_store_key(const struct command *command, struct key_list *keys)
{
    for (uint32_t i = command->specs[1].first; i + 1 < keys->argc; i++) {
        struct bytes word = keys->argv[i];
        if (argument_is(word, "store") || argument_is(word, "storedist")) {
            keys->runs[1].first = ++i;
            keys->runs[1].count = 1;
        } else if (argument_is(word, "by") || argument_is(word, "get")) {
            i++; /* a pattern, whatever it says */
        }
    }
    return true;
}

/* ---- pops ---- */

/* Seconds, with a fraction. */
static bool timeout_argument(struct call *call, struct bytes argument, int64_t *timeout_ms_out)
{
    long double seconds;
    if (!float_of(argument, &seconds))
        return refuse(call, "timeout is not a float or out of range");
    if (seconds * 1000 > (long double)(INT64_MAX - node_now_ms(call->node))) {
        return refuse(call, "timeout is out of range");
    }
    if (ceill(seconds * 1000) < 0) return refuse(call, "timeout is negative");
    *timeout_ms_out = (int64_t)ceill(seconds * 1000);
    return true;
}

/* Who waits already goes on waiting while a key is of another type. */
static bool is_passed_over(struct call *call, struct bytes key, uint8_t type)
{
    struct value value;
    return call_has_waited(call) && call_look(call, key, &value) == OK &&
        value_type(value.flags) != type;
}

bool multi_pop_arguments(
    struct call *call, uint8_t type, const char *const ends[2], struct multi_pop *pop_out)
{
    int64_t key_count, count = 1;
    uint32_t first = command_has(call->command, COMMAND_BLOCKS) ? 3 : 2;
    if (!bounded_argument(call, call->argv[first - 1], 1, INT64_MAX,
            "numkeys should be greater than 0", &key_count))
        return false;
    uint32_t end = key_count < call->argc - first ? first + (uint32_t)key_count : 0, next = end + 1;
    bool last = end != 0 && argument_is(call->argv[end], ends[1]);
    bool sound = last || (end != 0 && argument_is(call->argv[end], ends[0]));
    if (sound && next + 1 < call->argc && argument_is(call->argv[next], "count")) {
        if (!bounded_argument(
                call, call->argv[next + 1], 1, INT64_MAX, "count should be greater than 0", &count))
            return false;
        next += 2;
    }
    if (!sound || next != call->argc) return refuse_syntax(call);
    *pop_out = (struct multi_pop){{type, first, end, .timeout = 1}, last, (uint64_t)count};
    return true;
}

struct collection *seek_first_filled(
    struct call *call, const struct pop_keys *keys, uint32_t *found_out, bool *none_out)
{
    struct wait_terms terms = {
        .first = keys->first, .count = keys->end - keys->first, .type = keys->type};
    bool blocks = command_has(call->command, COMMAND_BLOCKS);
    *none_out = false;
    if (blocks && !timeout_argument(call, call->argv[keys->timeout], &terms.timeout_ms))
        return NULL;
    for (uint32_t i = keys->first; i < keys->end && !call_is_held(call); i++) {
        if (is_passed_over(call, call->argv[i], keys->type)) continue;
        struct collection *collection = call_open(call, call->argv[i], keys->type);
        *found_out = i;
        if (collection == NULL || collection_count(collection) > 0) return collection;
    }
    *none_out = !blocks || !call_wait(call, &terms);
    return NULL;
}

struct collection *begin_pop(struct call *call, const struct pop_keys *keys, uint64_t length)
{
    uint32_t found;
    bool none;
    struct collection *collection = seek_first_filled(call, keys, &found, &none);
    if (none) answer_null_array(&call->answer);
    if (collection == NULL) return NULL;
    answer_array(&call->answer, length);
    answer_bytes(&call->answer, call->argv[found]);
    return collection;
}

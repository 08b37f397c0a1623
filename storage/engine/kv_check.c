#include "storage/engine/kv_check.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/text.h"
#include "storage/kv/compression.h"
#include "storage/effect.h"
#include "storage/kv/expiry_journal.h"
#include "storage/kv/marker.h"
#include "storage/kv/marking.h"
#include "storage/runs/kv_runs.h"

/* The sum of a range shows that an entry is missing, old or there twice; it does not show that a search
 * would miss one because a branch page leads to the wrong leaf. So the first and the last key of each leaf are
 * searched for as well: all keys between them are found on
 * the same way. A new leaf is recognised by the page that the borrowed key is in.
 *
 * A range with runs is walked twice: its tree alone for the sum and the counts, and then with the runs for the
 * values. */

enum {
    PROGRESS_STEP = 4096,
    PROGRESS_BYTES = 1 << 20,
    PAGE = 4096,
    KEY_MAX = KEY_SIZE_MAX_STORED,
    SHOWN_SIZE = 600
};

struct walk {
    struct kv_check *check;
    const struct kv_ops *ops;
    bool checks_tree, checks_values; /* in this walk of the range */
    bool has_guesses; /* the counts may be too high */
    uint64_t counted; /* keys of the range by its walk */
    uint64_t counted_bucket; /* and of `bucket`, the one the walk is in */
    uint16_t bucket;
    uint16_t range;
    uint64_t expiring; /* values with an expiry, and entries of the index that fit one */
    uint64_t indexed;
    uint64_t steps;
    size_t bytes; /* read since the last progress */
    bool has_markers; /* all of them, and they are to be checked */
    bool stopped;
};

__attribute__((format(printf, 3, 4))) static void found(
    struct kv_check *check, bool missing, const char *format, ...)
{
    char sentence[1500];
    TEXT_FORMAT(sentence, sizeof sentence, format);
    if (check->findings++ < KV_CHECK_FINDINGS_MAX) check->found(check->ctx, missing, sentence);
}

/* bucket and key as a person reads them */
static const char *show_key(struct bytes key, char at[SHOWN_SIZE])
{
    char text[RANGE_KEY_TEXT_SIZE];
    if (key.size < 2) {
        snprintf(at, SHOWN_SIZE, "a key of %zu bytes", key.size);
        return at;
    }
    snprintf(at, SHOWN_SIZE, "bucket %u, key \"%s\"", load_u16_be(key.at),
        range_key_text(bytes_skip(key, 2), text));
    return at;
}

static void go_on(struct walk *walk, uint32_t range)
{
    struct kv_check *check = walk->check;
    walk->bytes = 0;
    if (check->go_on != NULL && !check->go_on(check->ctx, (uint16_t)range, check->values))
        walk->stopped = true;
}

static void search(struct walk *walk, uint16_t range, struct bytes key)
{
    struct kv_check *check = walk->check;
    char shown[SHOWN_SIZE];
    if (walk->ops->has(check->read, range, key, NULL) != OK)
        found(check, true, "range %u, %s: the key is there but a search does not find it", range,
            show_key(key, shown));
}

/* A needless marker only costs a read, and is no damage. */
static void check_marker(struct walk *walk, struct bytes key, const struct value *value)
{
    struct kv_check *check = walk->check;
    char shown[SHOWN_SIZE];
    if (walk->has_markers && marker_is_needed(key, value->flags) &&
        walk->ops->has_marker(check->read, walk->range, key, marker_owner(key, value)) != OK)
        found(check, false, "range %u, %s: the index of large values lacks it", walk->range,
            show_key(key, shown));
}

static bool count_fits(const struct walk *walk, uint64_t stored, uint64_t counted)
{
    return stored >= counted && (walk->has_guesses || stored == counted);
}

static void check_count(struct walk *walk)
{
    struct kv_check *check = walk->check;
    uint64_t count = 0;
    if (walk->counted_bucket == 0) return;
    enum err err = walk->ops->count(check->read, walk->range, walk->bucket, &count);
    if (err == OK && count_fits(walk, count, walk->counted_bucket)) return;
    found(check, true, "range %u, bucket %u has %" PRIu64 " keys, but its count says %" PRIu64,
        walk->range, walk->bucket, walk->counted_bucket, count);
}

/* Buckets whose keys are all gone were not met by the walk: they show in the sum of all counts. */
static void check_counts(struct walk *walk)
{
    struct kv_check *check = walk->check;
    uint64_t total = 0;
    enum err err = walk->ops->counts(check->read, walk->range, kv_add_count, &total);
    if (err == OK && count_fits(walk, total, walk->counted)) return;
    found(check, true, "range %u has %" PRIu64 " keys, but its counts say %" PRIu64, walk->range,
        walk->counted, total);
}

static void count_key(struct walk *walk, struct bytes key)
{
    uint16_t bucket = load_u16_be(key.at);
    if (bucket != walk->bucket) {
        check_count(walk);
        walk->counted_bucket = 0;
        walk->bucket = bucket;
    }
    walk->counted_bucket++;
    walk->counted++;
}

/* `sum`: of the entries that were met. */
static void check_sum(struct walk *walk, uint64_t sum)
{
    struct kv_check *check = walk->check;
    uint64_t expected = 0;
    if (walk->ops->sum == NULL || !walk->checks_tree) return;
    enum err err = walk->ops->sum(check->read, walk->range, &expected);
    if (err != OK)
        found(check, true, "range %u: its checksum cannot be read: %s", walk->range, err_text(err));
    else if (expected != sum)
        found(check, true,
            "range %u: its entries do not add up to what was written: keys are missing, old or "
            "changed",
            walk->range);
}

/* `value` is NULL if it is damaged. */
static void check_value(struct walk *walk, struct bytes key, const struct value *value)
{
    struct kv_check *check = walk->check;
    char shown[SHOWN_SIZE];
    uint16_t range = walk->range;
    if (value != NULL) {
        walk->expiring += walk->checks_tree && value->expires_ms != 0 && !value->is_unindexed;
        check_marker(walk, key, value);
        if (check->visit != NULL && walk->checks_values) check->visit(check->ctx, range, key, value);
        if (check->versions != NULL && value->version > check->versions[range])
            check->versions[range] = value->version;
    } else if (walk->checks_values) {
        check->unreadable++;
        if (check->unreadable_value != NULL) check->unreadable_value(check->ctx, range, key);
        found(check, false, "range %u, %s: the value fails its checksum", range, show_key(key, shown));
    }
    check->values += walk->checks_values;
}

static void walk_range(struct walk *walk, uint16_t range)
{
    struct kv_check *check = walk->check;
    char shown[SHOWN_SIZE];
    uint8_t last[KEY_MAX];
    size_t last_size = 0;
    uintptr_t page = 0;
    uint64_t sum = 0;
    void *cursor;
    walk->range = range;
    walk->bucket = 0;
    walk->counted = walk->counted_bucket = 0;
    if (walk->ops->cursor_open(check->read, range, &cursor) != OK) {
        found(check, true, "range %u cannot be read", range);
        return;
    }
    walk->ops->cursor_skim(cursor, (struct kv_skim){.size = check->value_max});
    struct bytes key = {0};
    struct value value = {0};
    enum err err = walk->ops->cursor_seek(cursor, bytes_of(NULL, 0), &key, &value);
    while (err == OK || err == ERR_CORRUPT) {
        /* A key that did not move on comes from pages in a circle or in disorder. */
        bool moved = key.size >= 2 && key.size <= sizeof last &&
            (last_size == 0 || bytes_compare(key, bytes_of(last, last_size)) > 0);
        if (!moved) break;
        if (page != (uintptr_t)key.at / PAGE) {
            if (last_size > 0) search(walk, range, bytes_of(last, last_size));
            search(walk, range, key);
            page = (uintptr_t)key.at / PAGE;
        }
        memcpy(last, key.at, key.size);
        last_size = key.size;
        sum += kv_entry_sum(key, value.version);
        check_value(walk, key, err == OK ? &value : NULL);
        count_key(walk, key);
        walk->bytes += value.bytes.size;
        if (++walk->steps % PROGRESS_STEP == 0 || walk->bytes >= PROGRESS_BYTES)
            go_on(walk, range);
        if (walk->stopped) break;
        err = walk->ops->cursor_next(cursor, &key, &value);
    }
    walk->ops->cursor_close(cursor);
    if (walk->stopped) return;
    if (err != ERR_NOT_FOUND) {
        found(check, true,
            "range %u: the keys after %s are out of order or cannot be read; the rest of the range "
            "was not checked",
            range, last_size == 0 ? "its start" : show_key(bytes_of(last, last_size), shown));
        return;
    }
    if (last_size > 0) search(walk, range, bytes_of(last, last_size));
    check_count(walk);
    check_counts(walk);
    check_sum(walk, sum);
    if (check->visited != NULL && walk->checks_values) check->visited(check->ctx, range);
}

static void check_lists(struct walk *walk, const struct run_stack *stack)
{
    struct run_source source = runs_source(walk->check->read);
    for (size_t i = 0; i < stack->lists.count; i++) {
        struct run_cursor cursor;
        enum err err = run_resume(&source, stack->lists.at[i], (struct run_position){0}, &cursor);
        while (err == OK)
            err = run_next(&source, &cursor);
        if (err != ERR_NOT_FOUND)
            found(walk->check, false, "range %u, bucket %u: a list of expiries cannot be read",
                stack->range, stack->bucket);
        go_on(walk, stack->range);
    }
}

static void check_range(struct walk *walk, uint16_t range, const struct kv_ops *tree)
{
    struct kv_check *check = walk->check;
    const struct run_set *set = runs_of(check->read);
    size_t first = run_set_place(set, range, 0), end = run_set_place(set, range + 1U, 0);
    walk->ops = tree;
    walk->checks_tree = true;
    walk->checks_values = first == end;
    walk->has_guesses = false;
    walk_range(walk, range);
    if (first == end || walk->stopped) return;
    walk->ops = check->ops;
    walk->checks_tree = false;
    walk->checks_values = true;
    walk->has_guesses = runs_guesses(check->read, range) > 0;
    walk_range(walk, range);
    for (size_t i = first; i < end && check->expiry && !walk->stopped; i++)
        check_lists(walk, &set->stacks.at[i]);
}

static bool check_expiry(void *ctx, uint16_t range, struct bytes key, int64_t expires_ms)
{
    struct walk *walk = ctx;
    struct kv_check *check = walk->check;
    char shown[SHOWN_SIZE];
    struct value value;
    enum err err = range > check->ranges || key.size < 2 || key.size > KEY_MAX
        ? ERR_NOT_FOUND
        : walk->ops->get(check->read, range, key, &value);
    if (err == OK && value.expires_ms == expires_ms && !value.is_unindexed)
        walk->indexed++;
    else if (err != ERR_CORRUPT) /* a damaged value is reported by its range */
        found(check, false, "the expiry index names range %u, %s, which does not expire then",
            range, show_key(key, shown));
    /* An index in a circle would never end. */
    return walk->indexed <= walk->expiring && check->findings < KV_CHECK_FINDINGS_MAX;
}

static void walk_expiry(struct walk *walk)
{
    struct kv_check *check = walk->check;
    if (walk->ops->expired(check->read, (struct kv_expiry){0}, INT64_MAX, check_expiry, walk) !=
        OK)
        found(check, false, "the expiry index cannot be read to its end");
    if (walk->indexed != walk->expiring)
        found(check, false,
            "%" PRIu64 " values expire, but the expiry index has %" PRIu64 " of them",
            walk->expiring, walk->indexed);
}

enum err kv_check(struct kv_check *check)
{
    struct walk walk = {.check = check};
    const struct kv_ops *tree = runs_of(check->read) != NULL ? runs_source(check->read).ops : check->ops;
    uint32_t dictionaries = compression_damage(check->ops->compression(check->kv));
    if (dictionaries > 0)
        found(check, false,
            "compression dictionaries with a damaged copy: %u; a node repairs those whose other "
            "copy is intact",
            dictionaries);
    struct decompressor *decompressor = check->ops->decompressor(check->read);
    walk.has_markers = check->expiry && marking_is_complete(check->ops, check->read);
    decompressor->unpacks = check->visit == NULL && !walk.has_markers ? UNPACK_NONE : UNPACK_ALL;
    for (uint32_t range = 0; range <= check->ranges && !walk.stopped; range++) {
        go_on(&walk, range);
        if (!walk.stopped) check_range(&walk, (uint16_t)range, tree);
    }
    walk.ops = tree;
    decompressor->unpacks = UNPACK_NONE;
    /* after a crash in a checkpoint, the index is exact only once a node has applied its journal */
    if (!walk.stopped && check->expiry && !expiry_journal_exists(check->ops, check->read))
        walk_expiry(&walk);
    decompressor->unpacks = UNPACK_ALL;
    check->complete = !walk.stopped;
    if (check->findings > KV_CHECK_FINDINGS_MAX) {
        uint64_t more = check->findings - KV_CHECK_FINDINGS_MAX;
        char sentence[64];
        snprintf(sentence, sizeof sentence, "more damage, not listed: %" PRIu64, more);
        check->found(check->ctx, false, sentence);
    }
    return check->findings > 0 ? ERR_CORRUPT : OK;
}

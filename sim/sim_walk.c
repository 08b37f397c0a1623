#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/map/map.h"
#include "sim/sim_caller.h"

/* Commands about all keys: KEYS, SCAN, RANDOMKEY and FLUSHDB. They are asked for keys of one name, one in each range,
 * so that it is known which there may be. */

static uint32_t layout_of_bucket(const struct caller *caller)
{
    const struct node *node = caller->workload->cluster->machines[caller->machine].node;
    return node != NULL ? node_bucket_switched(node, 0) : UINT32_MAX;
}

/* ---- asking ---- */

static void send(struct caller *caller, enum part_kind kind, const char *const *words)
{
    command_write_words(&caller->commands, words);
    caller->parts[caller->part_count++] = (struct part){.kind = (uint8_t)kind};
}

static void ask_scan(struct caller *caller)
{
    struct asked_walk *walk = &caller->walk;
    char cursor[24], count[24], pattern[KEY_BYTES + 1];
    snprintf(cursor, sizeof cursor, "%" PRIu64, walk->cursor);
    snprintf(count, sizeof count, "%u", walk->count);
    snprintf(pattern, sizeof pattern, "%s*", walk->prefix);
    walk->asked_ns = caller->workload->cluster->now_ns;
    send(caller, PART_SCAN,
        (const char *[]){"SCAN", cursor, "MATCH", pattern, "COUNT", count, NULL});
}

void walk_draw(struct caller *caller)
{
    static const char types[] = "gca";
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct asked_walk *walk = &caller->walk;
    uint64_t epoch = workload->cluster->now_ns / ((uint64_t)EPOCH_MS * MILLISECOND);
    if (epoch > 0) epoch -= prng_below(prng, 2);
    *walk = (struct asked_walk){
        .count = 1 + (uint32_t)prng_below(prng, 300), .switched = layout_of_bucket(caller)};
    snprintf(walk->prefix, sizeof walk->prefix, "%c%d.%" PRIu64 "{",
        types[prng_below(prng, sizeof types - 1)], (int)prng_below(prng, 2), epoch);
    uint64_t what = prng_below(prng, 10);
    if (what < 5) {
        ask_scan(caller);
    } else if (what < 8) {
        char pattern[KEY_BYTES + 1];
        snprintf(pattern, sizeof pattern, "%s*", walk->prefix);
        send(caller, PART_KEYS, (const char *[]){"KEYS", pattern, NULL});
    } else if (what < 9 || !regrouper_allows_flush(workload->cluster)) {
        send(caller, PART_RANDOM, (const char *[]){"RANDOMKEY", NULL});
    } else {
        caller->bucket = NOISE_BUCKET;
        send(caller, PART_STATUS, (const char *[]){"FLUSHDB", NULL});
    }
}

void walk_draw_next(struct caller *caller)
{
    ask_scan(caller);
}

/* ---- answers ---- */

static void note_there(struct caller *caller, const char *name, bool there)
{
    struct operation operation = {.kind = PRESENT, .key_count = 1};
    struct operation_result result = {.answer = there};
    snprintf(operation.keys[0], KEY_BYTES, "%s", name);
    caller_note(caller, &operation, HISTORY_OK, &result);
}

static void name_key(const struct caller *caller, uint32_t range, char *at)
{
    /* the prefix has the tag's first byte */
    snprintf(at, KEY_BYTES, "%s%s", caller->walk.prefix, caller->workload->tags[range] + 1);
}

/* Takes an array of keys off the front, of which none may come twice, unless a regrouping has restarted the scan. */
static bool take_keys(struct caller *caller, struct bytes *answer)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    struct answer_piece array, key;
    bool may_repeat = caller->walk.goes_on &&
        (caller->walk.met_closing || caller->walk.switched != layout_of_bucket(caller));
    if (!command_take(answer, ANSWER_ARRAY, &array)) return false;
    for (int64_t i = 0; i < array.number; i++) {
        char name[KEY_BYTES];
        if (!command_take(answer, ANSWER_BYTES, &key)) return false;
        uint16_t range = map_range(key.text, cluster->ranges);
        name_key(caller, range, name);
        if (!bytes_equal(key.text, bytes_of_text(name)) ||
            (caller->walk.shown[range] && !may_repeat))
            sim_cluster_violation(cluster, "%.*s is among the keys of '%s', or twice",
                (int)key.text.size, (const char *)key.text.at, caller->walk.prefix);
        caller->walk.shown[range] = true;
    }
    return true;
}

/* All were met: what was there from the first to the last call is among them. */
static void end_walk(struct caller *caller)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    for (uint32_t range = 1; range <= cluster->ranges; range++) {
        char name[KEY_BYTES];
        name_key(caller, range, name);
        note_there(caller, name, caller->walk.shown[range]);
    }
    cluster->result->seen[SIM_SEEN_WALKS]++;
    caller->walk.goes_on = false;
}

static bool take_scan(struct caller *caller, struct bytes *answer)
{
    struct answer_piece piece;
    char cursor[24];
    if (!command_take(answer, ANSWER_ARRAY, &piece) || piece.number != 2 ||
        !command_take(answer, ANSWER_BYTES, &piece) || piece.text.size >= sizeof cursor)
        return false;
    memcpy(cursor, piece.text.at, piece.text.size);
    cursor[piece.text.size] = '\0';
    caller->walk.cursor = strtoull(cursor, NULL, 10);
    if (caller->walk.goes_on &&
        regrouper_closed_since(caller->workload->cluster, caller->walk.asked_ns))
        caller->walk.met_closing = true;
    if (!take_keys(caller, answer)) return false;
    caller->walk.goes_on = caller->walk.cursor != 0;
    if (!caller->walk.goes_on) end_walk(caller);
    return true;
}

/* Of keys that are for everybody, it says that this one was there. */
static bool take_random(struct caller *caller, struct bytes *answer)
{
    struct answer_piece piece;
    char name[KEY_BYTES] = "";
    if (command_take(answer, ANSWER_NOTHING, &piece)) return true;
    if (!command_take(answer, ANSWER_BYTES, &piece) || piece.text.size >= sizeof name) return false;
    memcpy(name, piece.text.at, piece.text.size);
    if (strchr("gca", name[0]) != NULL) note_there(caller, name, true);
    return true;
}

bool walk_take(struct caller *caller, enum part_kind kind, struct bytes *answer)
{
    switch (kind) {
    case PART_SCAN:
        return take_scan(caller, answer);
    case PART_KEYS:
        if (!take_keys(caller, answer)) return false;
        end_walk(caller);
        return true;
    default:
        return take_random(caller, answer);
    }
}

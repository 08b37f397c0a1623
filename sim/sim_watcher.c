#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/hash.h"
#include "cluster/map/map.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "modules/changefeed/changefeed.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_door.h"

/* Changefeeds under faults. Writers change a few keys in every way, and now and then empty their bucket. What replicas
 * apply of that is noted as it happens: the truth of each range, which has all that is ever acknowledged. Watchers come
 * and go through all nodes, some slowly, and resume from the last event that they have heeded. Each event must be the
 * next of its range's truth, and a clear the next of all. At the end they have seen everything, and what they have made
 * of it is what the store has.
 *
 * Edits put strings into pages, also outside the prefix, from where they are copied and renamed into it. Once a watcher
 * has begun in a range, the log must have the whole value of each string under the prefix, until that mark expires. */

enum { WRITERS = 2, WATCHERS = 4, KEYS = 24, BUCKET = 13, THINK_MS = 60, AWAY_MS = 1500 };
enum { PLAIN_STRING_MAX = 100 };
#define PREFIX "w"

struct fact {
    uint64_t index, hash; /* of key and value */
    uint8_t kind;
    bool is_paged; /* the hash has no value */
};

struct truth {
    ARRAY(struct fact) facts;
    uint64_t applied; /* so far it is noted */
    uint64_t committed; /* as the replica at hand has applied */
    uint64_t marked_from; /* the index of the prefix's mark; 0: there is none */
    uint64_t unlogged; /* the index of a put in pages behind that; 0: there is none */
};

struct writer {
    unsigned machine;
    struct connection *connection;
    uint32_t awaited;
    uint64_t next_ns;
};

struct known_key {
    bool known;
    uint64_t version; /* 0: it is absent */
};

struct watcher {
    struct watchers *all;
    unsigned machine;
    struct changefeed *feed;
    struct buffer position;
    uint64_t next_ns; /* it is away, or busy, until then */
    bool is_slow, hops;
    bool is_marked; /* as its position */
    uint32_t switched; /* the layout that it last began in, and the ranges of that: */
    uint16_t first, last;
    size_t seen[RANGES_MAX + 1]; /* facts, by range */
    struct known_key keys[KEYS];
};

struct watchers {
    struct sim_cluster *cluster;
    struct prng prng;
    uint64_t serial;
    bool resting;
    struct truth truths[RANGES_MAX + 1];
    struct writer writers[WRITERS];
    struct watcher at[WATCHERS];
};

static unsigned any_machine(struct watchers *all)
{
    return (unsigned)prng_below(&all->prng, all->cluster->machine_count);
}

static uint64_t in_at_most(struct watchers *all, uint64_t ms)
{
    return all->cluster->now_ns + prng_below(&all->prng, ms * MILLISECOND);
}

/* Neighbours share a range. */
static struct bytes key_of(unsigned number, char text[16])
{
    return bytes_of(text, (size_t)snprintf(text, 16, PREFIX "%c{%u}", 'A' + number, number / 2));
}

static uint64_t hash_of(struct bytes key, uint8_t type, struct bytes value)
{
    return hash64(hash64(type, key), type == TYPE_STRING ? value : bytes_of("", 0));
}

struct watchers *watchers_new(struct sim_cluster *cluster)
{
    struct watchers *all = calloc(1, sizeof *all);
    ASSERT(all != NULL);
    all->cluster = cluster;
    prng_init(&all->prng, prng_next(&cluster->prng));
    for (unsigned i = 0; i < WATCHERS; i++)
        all->at[i] = (struct watcher){.all = all, .is_slow = i == 1, .hops = i >= 2};
    return all;
}

void watchers_free(struct watchers *all)
{
    if (all == NULL) return;
    for (unsigned i = 0; i <= RANGES_MAX; i++)
        free(all->truths[i].facts.at);
    for (unsigned i = 0; i < WATCHERS; i++)
        buffer_deinit(&all->at[i].position);
    free(all);
}

/* ---- the truth ---- */

static bool note_entry(void *ctx, const struct past_entry *entry)
{
    struct truth *truth = ctx;
    struct bytes rest = entry->effects;
    struct effect effect, previous = {0};
    if (entry->index > truth->committed) return false;
    while (!effects_are_staged(entry->effects) && effect_next(&rest, &effect) == OK) {
        bool clears = effect.kind == EFFECT_CLEAR_BUCKET;
        if (previous.bucket == FEED_COPY_BUCKET) {
            effect.flags = TYPE_STRING;
            effect.value = previous.value;
        }
        previous = effect;
        bool is_patch = effect.kind == EFFECT_PATCH_KEY;
        if (is_patch) effect.kind = EFFECT_PUT;
        if (is_patch && effect.flags == TYPE_STRING) effect.flags = PAGED_STRING;
        if (effect.bucket == NUMBERS_BUCKET &&
            bytes_have_prefix(effect.key, bytes_of_text(NUMBERS_WHOLE_PREFIX)))
            truth->marked_from = effect.kind == EFFECT_PUT ? entry->index : 0;
        if (stored_plain(effect.bucket) != BUCKET ||
            (!clears && !bytes_have_prefix(effect.key, bytes_of_text(PREFIX))))
            continue;
        struct fact *fact = ARRAY_ADD(&truth->facts);
        ASSERT(fact != NULL);
        *fact = (struct fact){.index = entry->index,
            .hash = hash_of(effect.key, value_shown_type(effect.flags), effect.value),
            .is_paged = effect.flags == PAGED_STRING,
            .kind = clears                  ? CHANGE_CLEAR
                : effect.kind == EFFECT_PUT ? CHANGE_PUT
                                            : CHANGE_DELETE};
        if (fact->is_paged && truth->marked_from != 0) truth->unlogged = entry->index;
    }
    truth->applied = entry->index;
    return true;
}

/* From memory, where an entry stays for longer than the turn in which it is applied first. */
static void note_applied(struct watchers *all, struct machine *machine)
{
    for (uint16_t range = 1; range <= (uint16_t)all->cluster->ranges; range++) {
        struct truth *truth = &all->truths[range];
        truth->committed = node_applied(machine->node, range);
        (void)!node_past(machine->node, range, truth->applied + 1, false, note_entry, truth);
        if (truth->unlogged == 0) continue;
        sim_cluster_violation(all->cluster,
            "entry %" PRIu64 " of range %u lacks the value of a watched string", truth->unlogged,
            range);
    }
}

/* ---- writers ---- */

static void put_command(struct buffer *out, uint32_t argc, const struct bytes *argv)
{
    resp_array(out, argc);
    for (uint32_t i = 0; i < argc; i++)
        resp_bulk(out, argv[i]);
}

static void draw_command(struct watchers *all, struct buffer *out)
{
    char first[16], second[16], text[600];
    unsigned number = (unsigned)prng_below(&all->prng, KEYS);
    uint64_t what = prng_below(&all->prng, 260);
    memset(text, '.', sizeof text);
    snprintf(text, sizeof text, "%" PRIu64, ++all->serial);
    struct bytes key = key_of(number, first), neighbour = key_of(number ^ 1, second);
    struct bytes value = bytes_of(text, 8 + prng_below(&all->prng, sizeof text - 8));
    if (what == 0 && regrouper_allows_flush(all->cluster)) {
        put_command(out, 1, (struct bytes[]){bytes_of_text("FLUSHDB")});
    } else if (what < 20) {
        put_command(out, 2, (struct bytes[]){bytes_of_text("DEL"), key});
    } else if (what < 40) {
        put_command(out, 4, (struct bytes[]){bytes_of_text("HSET"), key, value, value});
    } else if (what < 50) {
        put_command(
            out, 4, (struct bytes[]){bytes_of_text("PSETEX"), key, bytes_of_text("90"), value});
    } else if (what < 70) {
        put_command(out, 3, (struct bytes[]){bytes_of_text("SET"), bytes_skip(key, 1), value});
    } else if (what < 110) {
        put_command(out, 5, (struct bytes[]){bytes_of_text("MSET"), key, value, neighbour, value});
    } else if (what < 150) {
        struct bytes edited = what < 130 ? key : bytes_skip(key, 1);
        put_command(out, 4,
            (struct bytes[]){bytes_of_text("SETRANGE"), edited, bytes_of_text("120"), value});
    } else if (what < 160) {
        put_command(out, 3, (struct bytes[]){bytes_of_text("RENAME"), bytes_skip(key, 1), key});
    } else if (what < 165) {
        put_command(out, 4,
            (struct bytes[]){
                bytes_of_text("COPY"), bytes_skip(key, 1), key, bytes_of_text("REPLACE")});
    } else if (what < 215) {
        struct bytes renewed = what < 185 ? key : bytes_skip(key, 1);
        put_command(
            out, 3, (struct bytes[]){bytes_of_text("EXPIRE"), renewed, bytes_of_text("900")});
    } else {
        put_command(out, 3, (struct bytes[]){bytes_of_text("SET"), key, value});
    }
}

static void writer_leave(struct watchers *all, struct writer *writer)
{
    connection_leave(writer->connection);
    *writer = (struct writer){.machine = any_machine(all)};
}

static void writer_turn(struct watchers *all, struct writer *writer, struct machine *machine)
{
    enum { FIRST_ID = 1 << 30 };
    if (writer->awaited > 0) connection_retry(writer->connection);
    if (writer->awaited > 0 || all->resting || all->cluster->now_ns < writer->next_ns) return;
    if (prng_chance(&all->prng, 1, 50)) {
        writer_leave(all, writer);
        return;
    }
    if (writer->connection == NULL) {
        writer->connection = connection_new(machine, FIRST_ID + all->serial);
        writer->connection->client.bucket = BUCKET;
    }
    struct buffer commands = {0};
    writer->awaited = 1 + (uint32_t)prng_below(&all->prng, 3);
    for (uint32_t i = 0; i < writer->awaited; i++)
        draw_command(all, &commands);
    writer->next_ns = in_at_most(all, THINK_MS);
    connection_send(writer->connection, buffer_view(&commands));
    buffer_deinit(&commands);
}

/* ---- watchers ---- */

static void watcher_leave(struct watcher *watcher, uint64_t away_ms)
{
    changefeed_close(watcher->feed);
    watcher->feed = NULL;
    watcher->machine = any_machine(watcher->all);
    watcher->next_ns = in_at_most(watcher->all, away_ms);
}

/* It has missed whatever is before the position. That may not be anything that is committed later. */
static void begin_anew(struct watcher *watcher, struct bytes text)
{
    struct watchers *all = watcher->all;
    struct place places[RANGES_MAX];
    struct position position = {.places = places};
    ASSERT(position_read(text, RANGES_MAX, &position));
    watcher->switched = position.switched;
    watcher->is_marked = position.is_marked;
    watcher->first = position.first;
    watcher->last = (uint16_t)(position.first + position.count - 1);
    for (uint16_t range = watcher->first; range <= watcher->last; range++) {
        uint64_t index = places[range - watcher->first].index;
        const struct truth *truth = &all->truths[range];
        size_t *seen = &watcher->seen[range];
        if (position.is_marked && (truth->marked_from == 0 || truth->marked_from >= index)) {
            sim_cluster_violation(
                all->cluster, "a watch begins before its mark in range %u", range);
        }
        if (index > truth->applied + 1)
            sim_cluster_violation(all->cluster, "a watch begins ahead of range %u", range);
        for (*seen = 0; *seen < truth->facts.count; ++*seen) {
            if (truth->facts.at[*seen].index >= index) break;
        }
    }
    memset(watcher->keys, 0, sizeof watcher->keys);
}

static void check_next(struct watcher *watcher, uint16_t range, const struct change *change)
{
    const struct truth *truth = &watcher->all->truths[range];
    size_t seen = watcher->seen[range]++;
    struct fact next = seen < truth->facts.count ? truth->facts.at[seen] : (struct fact){0};
    /* the store may still have had the value of a put in pages */
    uint8_t type = next.is_paged && change->type == TYPE_STRING ? PAGED_STRING : change->type;
    if (change->type == PAGED_STRING && watcher->is_marked)
        sim_cluster_violation(watcher->all->cluster, "a watcher gets a put without its value");
    if (next.kind == change->kind &&
        (change->kind == CHANGE_CLEAR ||
            (next.index == change->place.index &&
                next.hash == hash_of(change->key, type, change->value))))
        return;
    sim_cluster_violation(watcher->all->cluster,
        "a watcher is told \"%s %.*s\" of version %" PRIu64 ", but what is committed next in range "
        "%u is of kind %u and version %" PRIu64,
        change_name(change), (int)change->key.size, change->key.at, change->place.index, range,
        next.kind, next.index);
}

static void heed_change(struct watcher *watcher, const struct changefeed_event *event)
{
    const struct change *change = &event->change;
    if (change->kind != CHANGE_CLEAR) {
        uint16_t own = map_range(change->key, watcher->all->cluster->ranges);
        check_next(watcher, watcher->first == watcher->last ? watcher->first : own, change);
        watcher->keys[(unsigned)(change->key.at[1] - 'A') % KEYS] = (struct known_key){
            .known = true, .version = change->kind == CHANGE_PUT ? event->version : 0};
        return;
    }
    for (uint16_t range = watcher->first; range <= watcher->last; range++)
        check_next(watcher, range, change);
    for (unsigned i = 0; i < KEYS; i++)
        watcher->keys[i] = (struct known_key){.known = true};
}

static void heed(struct watcher *watcher, const struct changefeed_event *event)
{
    struct sim_cluster *cluster = watcher->all->cluster;
    bool resumes = event->kind == EVENT_START && watcher->position.size > 0;
    if (event->kind == EVENT_RESET)
        sim_cluster_note(cluster, "a watch is reset: %s", event->reason);
    if (event->kind == EVENT_RESET || (event->kind == EVENT_START && !resumes))
        begin_anew(watcher, event->position);
    if (event->kind == EVENT_CHANGE) heed_change(watcher, event);
    cluster->result->seen[SIM_SEEN_CHANGES] += event->kind == EVENT_CHANGE;
    cluster->result->seen[SIM_SEEN_RESUMED] += resumes;
    cluster->result->seen[SIM_SEEN_RESETS] += event->kind == EVENT_RESET;
    if (event->position.size == 0) return;
    buffer_reset(&watcher->position, SIZE_MAX);
    ASSERT(buffer_append(&watcher->position, event->position.at, event->position.size) == OK);
}

static void on_ready(void *ctx)
{
    const struct watcher *watcher = ctx;
    machine_wake(&watcher->all->cluster->machines[watcher->machine]);
}

static void watcher_turn(struct watcher *watcher, struct machine *machine)
{
    struct watchers *all = watcher->all;
    struct answer_failure failure;
    struct changefeed_event event;
    if (all->cluster->now_ns < watcher->next_ns) return;
    if (watcher->feed == NULL) {
        watcher->feed = changefeed_open(&(struct changefeed_request){.host = &machine->op,
                                            .bucket = BUCKET,
                                            .prefix = bytes_of_text(PREFIX),
                                            .from = buffer_view(&watcher->position),
                                            .ready = on_ready,
                                            .ctx = watcher},
            &failure);
    }
    if (watcher->feed == NULL || changefeed_failure(watcher->feed) != NULL) {
        watcher_leave(watcher, THINK_MS);
        return;
    }
    while (all->cluster->now_ns >= watcher->next_ns && changefeed_next(watcher->feed, &event)) {
        /* A closed bucket's change may belong to the next layout. Few seeds have enough faults to make a
         * watcher lose an event that way, so the simulator checks the rule itself. */
        if (event.kind == EVENT_CHANGE && node_bucket_closing(machine->node, BUCKET) != 0)
            sim_cluster_violation(all->cluster, "a watcher gets a change of a closed bucket");
        /* the event is lost with the connection */
        if (event.kind == EVENT_STALLED ||
            (watcher->hops && !all->resting && prng_chance(&all->prng, 1, 100))) {
            watcher_leave(watcher, AWAY_MS);
            return;
        }
        heed(watcher, &event);
        if (watcher->is_slow && !all->resting && prng_chance(&all->prng, 1, 20))
            watcher->next_ns = in_at_most(all, AWAY_MS / 2);
    }
}

/* ---- turns ---- */

void watchers_turn(struct machine *machine)
{
    struct watchers *all = machine->cluster->watchers;
    if (all == NULL) return;
    machine->op.plain_string_max = PLAIN_STRING_MAX;
    note_applied(all, machine);
    for (unsigned i = 0; i < WATCHERS && machine->open; i++) {
        if (all->at[i].machine == machine->index) watcher_turn(&all->at[i], machine);
    }
    for (unsigned i = 0; i < WRITERS && machine->open; i++) {
        if (all->writers[i].machine == machine->index) writer_turn(all, &all->writers[i], machine);
    }
}

void watchers_turn_end(struct machine *machine)
{
    struct watchers *all = machine->cluster->watchers;
    struct bytes answer;
    if (all == NULL) return;
    note_applied(all, machine);
    for (unsigned i = 0; i < WRITERS; i++) {
        struct writer *writer = &all->writers[i];
        if (writer->machine != machine->index || writer->awaited == 0) continue;
        connection_release(writer->connection);
        while (writer->awaited > 0 && connection_take(writer->connection, &answer))
            writer->awaited--;
    }
}

void watchers_tend(struct sim_cluster *cluster)
{
    struct watchers *all = cluster->watchers;
    for (unsigned i = 0; all != NULL && i < WATCHERS; i++) {
        struct watcher *watcher = &all->at[i];
        if (watcher->feed == NULL && !machine_serves(&cluster->machines[watcher->machine]))
            watcher->machine = any_machine(all);
    }
    for (unsigned i = 0; all != NULL && i < WRITERS; i++) {
        struct writer *writer = &all->writers[i];
        if (writer->connection == NULL && !machine_serves(&cluster->machines[writer->machine]))
            writer->machine = any_machine(all);
    }
}

void watchers_process_ends(struct machine *machine)
{
    struct watchers *all = machine->cluster->watchers;
    if (all != NULL && machine->node != NULL) note_applied(all, machine);
    for (unsigned i = 0; all != NULL && i < WATCHERS; i++) {
        if (all->at[i].machine == machine->index) watcher_leave(&all->at[i], THINK_MS);
    }
    for (unsigned i = 0; all != NULL && i < WRITERS; i++) {
        if (all->writers[i].machine == machine->index) writer_leave(all, &all->writers[i]);
    }
}

/* ---- the end ---- */

void watchers_rest(struct watchers *all)
{
    all->resting = true;
}

/* What the watcher has made of its events is what the leaders have. */
static bool knows_keys(const struct watcher *watcher)
{
    struct sim_cluster *cluster = watcher->all->cluster;
    struct node *node = cluster->machines[watcher->machine].node;
    for (unsigned i = 0; i < KEYS; i++) {
        char text[16];
        struct bytes key = key_of(i, text);
        struct node_range status;
        struct value value = {0};
        struct machine *leader = cluster_leader(cluster, node_range_of(node, BUCKET, key), &status);
        if (leader == NULL) return false;
        if (node_get(leader->node, NODE_COMMITTED, BUCKET, key, &value) != OK) value.version = 0;
        if (watcher->keys[i].known && watcher->keys[i].version != value.version) return false;
    }
    return true;
}

bool watchers_done(const struct watchers *all, char *why, size_t why_size)
{
    snprintf(why, why_size, "writes are under way");
    for (unsigned i = 0; i < WRITERS; i++) {
        if (all->writers[i].awaited > 0) return false;
    }
    for (unsigned i = 0; i < WATCHERS; i++) {
        const struct watcher *watcher = &all->at[i];
        const struct node *node = all->cluster->machines[watcher->machine].node;
        snprintf(why, why_size, "watcher %u has not begun in the present layout", i);
        if (watcher->feed == NULL || watcher->first == 0 ||
            watcher->switched != node_bucket_switched(node, BUCKET))
            return false;
        for (uint16_t range = watcher->first; range <= watcher->last; range++) {
            size_t count = all->truths[range].facts.count;
            snprintf(why, why_size, "watcher %u has seen %zu of %zu changes of range %u", i,
                watcher->seen[range], count, range);
            if (watcher->seen[range] != count) return false;
        }
        snprintf(why, why_size, "the keys of watcher %u are not those of the store", i);
        if (!knows_keys(watcher)) return false;
    }
    return true;
}

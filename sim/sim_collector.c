#define _GNU_SOURCE
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/map/map.h"
#include "cluster/node/level.h"
#include "resp/reply.h"
#include "sim/shelf.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_command.h"
#include "sim/sim_door.h"
#include "sim/stream_model.h"

/* Collectors: clients that use hashes, lists, sets and sorted sets, each in a bucket of its own, through any machine.
 * In the scenario "streams" each uses one stream instead. Their models (sim/shelf.h, sim/stream_model.h) know every
 * answer, since no outcome stays unknown:
 *
 * - A single write is numbered (DURAMEN.ONCE), and sent until it is answered.
 * - A transaction watches a guard key and writes its own number there. It is tried until the guard has that number; a
 *   try that comes late finds the guard changed.
 * - Half of the transactions also copy keys to a scratch key, which they overwrite, trim and delete. They delete keys
 *   in a script that then fails, too. None of that may change a key, or leave or lose a page.
 * - Who is not told what became of FLUSHDB moves to another bucket.
 *
 * After each write they look into the store: a collection that has become large must have an id that none had before.
 * At the end they read all keys, and then delete them, after which no replica may have a part or a chore. */

enum {
    COLLECTORS = 4,
    FIRST_BUCKET = 2,
    BUCKETS_EACH = 3,
    THINK_MS = 20,
    TRANSACTION_MAX = 4,
    SCRATCH_COMMANDS = 4, /* after each command of a transaction */
};

enum collector_step {
    COLLECTOR_RESTS,
    COLLECTOR_ASKS, /* one command */
    COLLECTOR_READS, /* all of a key */
    COLLECTOR_WATCHES,
    COLLECTOR_COMMITS,
    COLLECTOR_FLUSHES,
    COLLECTOR_DELETES, /* all its keys, by name */
};

struct collector {
    struct collectors *all;
    unsigned which, machine;
    uint16_t range; /* of all its keys, while its bucket is spread */
    uint32_t moves; /* to another bucket */
    struct connection *connection; /* NULL: none */
    enum collector_step step;
    uint32_t awaited; /* answers */
    uint64_t next_ns;
    uint64_t sequence, transaction; /* the numbers of the last of each */
    uint32_t key; /* that is read */
    uint32_t finished; /* keys that were read for the last time; then buckets that were emptied */
    char guard[SHELF_KEY_BYTES], scratch[SHELF_KEY_BYTES];
    bool uses_scratch; /* in its transaction */
    struct shelf shelf;
    struct stream_model
        *stream; /* under the first key of the shelf, which stays empty; NULL: none */
    struct shelf_command commands[TRANSACTION_MAX];
    uint32_t command_count;
};

struct large_id {
    uint8_t at[VALUE_ID_SIZE];
};

struct collectors {
    struct sim_cluster *cluster;
    struct prng prng;
    enum collectors_stage stage;
    bool allowed; /* the cluster has been seen at the level that collections need */
    uint64_t connections;
    uint64_t applied[GROUPS_MAX]; /* the most that any replica ever has */
    ARRAY(struct large_id) ids;
    struct collector at[COLLECTORS];
};

/* The first hash tag from this one on that is of the range. */
static unsigned find_tag(const struct sim_cluster *cluster, uint16_t range, unsigned tag)
{
    for (;; tag++) {
        char text[12];
        snprintf(text, sizeof text, "%u", tag);
        if (map_range(bytes_of_text(text), cluster->ranges) == range) return tag;
    }
}

struct collectors *collectors_new(struct sim_cluster *cluster)
{
    static const uint32_t batches[COLLECTORS] = {4, 20, 80, 80};
    struct collectors *all = calloc(1, sizeof *all);
    ASSERT(all != NULL);
    all->cluster = cluster;
    prng_init(&all->prng, cluster->options->seed + 3);
    for (unsigned i = 0; i < COLLECTORS; i++) {
        struct collector *collector = &all->at[i];
        *collector = (struct collector){.all = all,
            .which = i,
            .machine = i % cluster->member_count,
            .range = (uint16_t)(1 + prng_below(&all->prng, cluster->ranges)),
            .shelf.edits_strings = cluster->nemesis.scenario.large,
            .shelf.batch_max = batches[i]};
        unsigned tag = find_tag(cluster, collector->range, 0);
        snprintf(collector->guard, SHELF_KEY_BYTES, "guard{%u}", tag);
        snprintf(collector->scratch, SHELF_KEY_BYTES, "scratch{%u}", tag);
        for (unsigned key = 0; key < SHELF_KEYS; key++) {
            if (key == SHELF_KEYS - 1) tag = find_tag(cluster, collector->range, tag + 1);
            snprintf(collector->shelf.keys[key].name, SHELF_KEY_BYTES, "k%u{%u}", key, tag);
        }
        if (cluster->nemesis.scenario.streams)
            collector->stream = stream_model_new(collector->shelf.keys[0].name);
    }
    return all;
}

void collectors_free(struct collectors *all)
{
    if (all == NULL) return;
    for (unsigned i = 0; i < COLLECTORS; i++) {
        shelf_deinit(&all->at[i].shelf);
        free(all->at[i].stream);
        for (unsigned k = 0; k < TRANSACTION_MAX; k++)
            shelf_command_deinit(&all->at[i].commands[k]);
    }
    free(all->ids.at);
    free(all);
}

static uint16_t bucket_of(const struct collector *collector)
{
    uint32_t moves = collector->step == COLLECTOR_DELETES ? collector->finished : collector->moves;
    return (uint16_t)(FIRST_BUCKET + collector->which * BUCKETS_EACH + moves);
}

static bool expects_damage(const struct collectors *all)
{
    return all->cluster->nemesis.scenario.rates[SIM_FAULT_ROT_STORE] > 0;
}

/* ---- what it does ---- */

static void begin_read(struct collector *collector, uint32_t key)
{
    collector->key = key;
    collector->step = COLLECTOR_READS;
    static_assert((int)STREAM_MODEL_READS == SHELF_KEYS, "each key stands for one of the reads");
    if (collector->stream != NULL) {
        stream_model_read(collector->stream, key, &collector->commands[0]);
    } else {
        shelf_read(&collector->shelf.keys[key], &collector->commands[0]);
    }
}

static void draw_command(struct collector *collector, struct shelf_command *command)
{
    if (collector->stream != NULL) {
        stream_model_draw(collector->stream, &collector->all->prng, command);
    } else {
        /* a build cannot read what its own transaction has written */
        collector->shelf.is_bulky = command == collector->commands &&
            machines_have_level(collector->all->cluster, LEVEL_BULK);
        shelf_draw(&collector->shelf, &collector->all->prng, command);
    }
}

static void clear_models(struct collector *collector)
{
    shelf_clear(&collector->shelf);
    if (collector->stream != NULL) stream_model_clear(collector->stream);
}

static void begin_work(struct collector *collector)
{
    struct prng *prng = &collector->all->prng;
    collector->command_count = 1;
    if (prng_chance(prng, 1, 10)) {
        begin_read(collector, (uint32_t)prng_below(prng, SHELF_KEYS));
        return;
    }
    if (collector->moves + 1 < BUCKETS_EACH && prng_chance(prng, 1, 150)) {
        collector->step = COLLECTOR_FLUSHES;
        return;
    }
    /* a transaction goes on behind a command that has met damage */
    bool together = !expects_damage(collector->all) && prng_chance(prng, 1, 6);
    if (together) collector->command_count += (uint32_t)prng_below(prng, TRANSACTION_MAX);
    for (uint32_t i = 0; i < collector->command_count; i++)
        draw_command(collector, &collector->commands[i]);
    collector->step = together ? COLLECTOR_WATCHES : COLLECTOR_ASKS;
    collector->transaction += together;
    collector->uses_scratch = together && collector->transaction % 2 == 0 &&
        machines_have_level(collector->all->cluster, LEVEL_LARGE);
    collector->sequence += !together && collector->commands[0].writes;
}

static bool has_finished(const struct collector *collector)
{
    enum collectors_stage stage = collector->all->stage;
    uint32_t all = stage == COLLECTORS_READ ? SHELF_KEYS
        : stage == COLLECTORS_DELETE        ? collector->moves + 1
                                            : 0;
    return collector->step == COLLECTOR_RESTS && collector->finished == all;
}

static void begin(struct collector *collector)
{
    enum collectors_stage stage = collector->all->stage;
    if (stage == COLLECTORS_WORK && collector->all->allowed) begin_work(collector);
    if (has_finished(collector)) return;
    if (stage == COLLECTORS_READ) begin_read(collector, collector->finished);
    if (stage == COLLECTORS_DELETE) collector->step = COLLECTOR_DELETES;
}

/* `front`: words before its own, with NULL at the end. */
static void write_command(
    struct buffer *out, const char *const *front, const struct shelf_command *command)
{
    uint32_t count = 0;
    while (front != NULL && front[count] != NULL)
        count++;
    resp_array(out, count + command->word_count);
    for (uint32_t i = 0; i < count; i++)
        resp_bulk(out, bytes_of_text(front[i]));
    enum err err = buffer_append(out, command->words.at, command->words.size);
    ASSERT(err == OK);
}

/* Writes SCRATCH_COMMANDS commands. A trim of another type fails, and the transaction goes on. */
static void write_scratch(const struct collector *collector, uint32_t index, struct buffer *out)
{
    static const char *const undone =
        "redis.call('del', KEYS[1], KEYS[2]) redis.call('rpush', KEYS[1], 1) error('undone')";
    static const char *const trims = "redis.pcall('ltrim', KEYS[1], 1, 2) "
                                     "redis.pcall('zremrangebyrank', KEYS[1], 1, -2) "
                                     "redis.pcall('xtrim', KEYS[1], 'maxlen', 1)";
    uint64_t choice = collector->transaction / 2 + index;
    const char *key = collector->shelf.keys[choice % SHELF_KEYS].name,
               *scratch = collector->scratch;
    bool keeps = index + 1 < collector->command_count && choice % 3 != 0;
    command_write_words(out, (const char *[]){"COPY", key, scratch, "REPLACE", NULL});
    command_write_words(out, (const char *[]){"EVAL", undone, "2", key, scratch, NULL});
    command_write_words(out, (const char *[]){"EVAL", trims, "1", scratch, NULL});
    command_write_words(out, (const char *[]){keeps ? "EXISTS" : "DEL", scratch, NULL});
}

/* Returns how many commands that are. */
static uint32_t write_step(const struct collector *collector, struct buffer *out)
{
    const struct shelf_key *keys = collector->shelf.keys;
    char client[24], number[24];
    snprintf(
        client, sizeof client, "collector%u", collector->which + COLLECTORS * collector->moves);
    snprintf(number, sizeof number, "%" PRIu64,
        collector->step == COLLECTOR_COMMITS ? collector->transaction : collector->sequence);
    const char *const once[] = {"DURAMEN.ONCE", client, number, NULL};
    switch (collector->step) {
    case COLLECTOR_ASKS:
    case COLLECTOR_READS:
        write_command(out, collector->commands[0].writes ? once : NULL, &collector->commands[0]);
        return 1;
    case COLLECTOR_WATCHES:
        command_write_words(out, (const char *[]){"WATCH", collector->guard, NULL});
        command_write_words(out, (const char *[]){"GET", collector->guard, NULL});
        return 2;
    case COLLECTOR_COMMITS:
        command_write_words(out, (const char *[]){"MULTI", NULL});
        command_write_words(out, (const char *[]){"SET", collector->guard, number, NULL});
        for (uint32_t i = 0; i < collector->command_count; i++) {
            write_command(out, NULL, &collector->commands[i]);
            if (collector->uses_scratch) write_scratch(collector, i, out);
        }
        command_write_words(out, (const char *[]){"EXEC", NULL});
        return 3 + collector->command_count * (collector->uses_scratch ? 1 + SCRATCH_COMMANDS : 1);
    case COLLECTOR_FLUSHES:
        command_write_words(out, (const char *[]){"FLUSHDB", NULL});
        return 1;
    case COLLECTOR_DELETES:
        for (uint32_t i = 0; i < SHELF_KEYS; i++)
            command_write_words(out, (const char *[]){"DEL", keys[i].name, NULL});
        return SHELF_KEYS;
    case COLLECTOR_RESTS:
        break;
    }
    UNREACHABLE();
}

/* The beginning of some RESP, on one line. */
struct excerpt {
    char at[100];
};

static struct excerpt excerpt_of(struct bytes text)
{
    struct excerpt excerpt = {{0}};
    for (size_t i = 0, size = 0; i < text.size && size + 1 < sizeof excerpt.at; i++) {
        if (text.at[i] != '\r') excerpt.at[size++] = (char)(text.at[i] == '\n' ? ' ' : text.at[i]);
    }
    return excerpt;
}

static void ask(struct collector *collector, struct machine *machine)
{
    struct collectors *all = collector->all;
    struct buffer commands = {0};
    /* even numbers speak RESP2 */
    if (collector->connection == NULL) {
        collector->connection =
            connection_new(machine, (UINT64_C(1) << 42) + 2 * ++all->connections);
    }
    collector->connection->client.bucket = bucket_of(collector);
    collector->awaited = write_step(collector, &commands);
    if (all->cluster->options->verbose) {
        sim_cluster_note(all->cluster, "collector %u at m%u: %s", collector->which, machine->index,
            excerpt_of(buffer_view(&commands)).at);
    }
    connection_send(collector->connection, buffer_view(&commands));
    buffer_deinit(&commands);
}

/* ---- ids ---- */

static void note_applied(struct collectors *all, const struct machine *machine)
{
    for (uint16_t range = 1; range <= (uint16_t)all->cluster->ranges; range++) {
        uint64_t applied = engine_range_applied(node_engine(machine->node), range);
        if (applied > all->applied[range]) all->applied[range] = applied;
    }
}

static void check_id(
    struct collector *collector, struct node *node, uint16_t range, struct shelf_key *key)
{
    struct collectors *all = collector->all;
    uint8_t at[2 + SHELF_KEY_BYTES];
    struct large_id found;
    struct value value;
    if (key->elements.count == 0) return; /* what has expired may still be stored */
    struct bytes stored = effect_stored_key(
        at, node_stored_bucket(node, range, bucket_of(collector)), bytes_of_text(key->name));
    if (engine_get(node_engine(node), range, stored, &value) != OK ||
        (value.flags & VALUE_LARGE) == 0)
        return;
    memcpy(found.at, value.bytes.at, VALUE_ID_SIZE);
    node_move_id(found.at, 0); /* so it is the same in every layout */
    if (memcmp(found.at, key->id, VALUE_ID_SIZE) == 0) return;
    memcpy(key->id, found.at, VALUE_ID_SIZE);
    for (size_t i = 0; i < all->ids.count; i++) {
        if (memcmp(all->ids.at[i].at, key->id, VALUE_ID_SIZE) != 0) continue;
        sim_cluster_violation(all->cluster,
            "%s of collector %u has the id of an earlier collection", key->name, collector->which);
    }
    struct large_id *id = ARRAY_ADD(&all->ids);
    ASSERT(id != NULL);
    memcpy(id->at, key->id, VALUE_ID_SIZE);
    all->cluster->result->seen[SIM_SEEN_LARGE]++;
}

/* At the machine that has answered, if it has all that was ever applied. */
static void check_ids(struct collector *collector)
{
    struct node *node = collector->all->cluster->machines[collector->machine].node;
    struct engine *engine = node_engine(node);
    uint16_t range = node_range_of(node, bucket_of(collector), bytes_of_text(collector->guard));
    if (!node_has_bucket(node, range, bucket_of(collector)) ||
        node_bucket_access(node, bucket_of(collector)) != NODE_ACCESS_OPEN ||
        engine_range_applied(engine, range) < collector->all->applied[range])
        return;
    for (uint32_t i = 0; i < SHELF_KEYS; i++)
        check_id(collector, node, range, &collector->shelf.keys[i]);
    engine_read_done(engine);
}

/* ---- what it is told ---- */

static void complain(const struct collector *collector, const struct shelf_command *command,
    struct bytes answer, const char *why)
{
    sim_cluster_violation(collector->all->cluster,
        "collector %u at m%u, step %d, was told '%s' to '%s': %s", collector->which,
        collector->machine, (int)collector->step, excerpt_of(answer).at,
        excerpt_of(buffer_view(&command->words)).at, why);
}

/* Takes one whole answer off the front. */
static struct bytes take_whole(struct bytes *rest)
{
    struct bytes all = *rest;
    struct answer_piece piece;
    for (int64_t left = 1; left > 0 && reply_take(rest, &piece); left--)
        left += piece.type == ANSWER_ARRAY ? piece.number : 0;
    return bytes_of(all.at, all.size - rest->size);
}

static void judge(
    const struct collector *collector, const struct shelf_command *command, struct bytes answer)
{
    struct bytes expected = buffer_view(&command->answer);
    bool right = command->unsure    ? !bytes_have_prefix(answer, bytes_of_text("-"))
        : collector->stream != NULL ? stream_model_matches(expected, answer)
                                    : bytes_equal(answer, expected);
    if (!right) complain(collector, command, answer, excerpt_of(expected).at);
    collector->all->cluster->result->seen[SIM_SEEN_COLLECTED]++;
}

static void take_key(struct collector *collector, struct bytes answer)
{
    struct shelf_key *key = &collector->shelf.keys[collector->key];
    const struct shelf_command *command = &collector->commands[0];
    const char *why = command->answer.size > 0 ? NULL : shelf_judge(key, answer);
    if (command->answer.size > 0) judge(collector, command, answer);
    if (why != NULL) complain(collector, command, answer, why);
    if (collector->all->stage == COLLECTORS_READ && !shelf_is_doomed(key)) collector->finished++;
}

static void leave(struct collector *collector)
{
    connection_leave(collector->connection);
    collector->connection = NULL;
    collector->awaited = 0;
}

/* These two return the next step. */

static enum collector_step take_guard(struct collector *collector, struct bytes answer)
{
    struct answer_piece piece;
    uint64_t number;
    if (!command_take(&answer, ANSWER_BYTES, &piece) ||
        !bytes_decimal(piece.text, UINT64_MAX, &number) || number != collector->transaction)
        return COLLECTOR_COMMITS;
    leave(collector); /* and with that its watch */
    return COLLECTOR_RESTS;
}

static enum collector_step take_exec(const struct collector *collector, struct bytes answer)
{
    struct answer_piece piece;
    if (!command_take(&answer, ANSWER_ARRAY, &piece)) return COLLECTOR_WATCHES;
    (void)take_whole(&answer); /* the guard's */
    for (uint32_t i = 0; i < collector->command_count; i++) {
        judge(collector, &collector->commands[i], take_whole(&answer));
        for (uint32_t k = 0; collector->uses_scratch && k < SCRATCH_COMMANDS; k++)
            (void)take_whole(&answer);
    }
    return COLLECTOR_RESTS;
}

static void move_on(struct collector *collector)
{
    leave(collector);
    collector->machine =
        (unsigned)prng_below(&collector->all->prng, collector->all->cluster->machine_count);
}

/* The last answer of a step. */
static void take_last(struct collector *collector, struct bytes answer)
{
    enum collector_step step = collector->step, next = COLLECTOR_RESTS;
    if (step == COLLECTOR_ASKS) judge(collector, &collector->commands[0], answer);
    if (step == COLLECTOR_READS) take_key(collector, answer);
    if (step == COLLECTOR_WATCHES) next = take_guard(collector, answer);
    if (step == COLLECTOR_COMMITS) next = take_exec(collector, answer);
    if (step == COLLECTOR_FLUSHES) clear_models(collector);
    if (step == COLLECTOR_DELETES) collector->finished++;
    collector->step = next;
    if (next != COLLECTOR_RESTS || step == COLLECTOR_DELETES) return;
    check_ids(collector);
    if (prng_chance(&collector->all->prng, 1, 10)) move_on(collector);
}

/* The step is tried again, elsewhere. */
static void fail(struct collector *collector)
{
    if (collector->step == COLLECTOR_COMMITS) collector->step = COLLECTOR_WATCHES;
    if (collector->step == COLLECTOR_FLUSHES) {
        collector->moves++;
        collector->sequence = 0; /* the client id is new too: the bucket may be in another range */
        clear_models(collector);
        collector->step = COLLECTOR_RESTS;
    }
    move_on(collector);
}

static bool has_reason(const struct collectors *all, enum answer_error error, struct bytes text)
{
    static const char *const damage[] = {"damaged", "cannot be read"};
    for (size_t i = 0; i < 2 && expects_damage(all); i++) {
        if (memmem(text.at, text.size, damage[i], strlen(damage[i])) != NULL) return true;
    }
    return error == ANSWER_UNKNOWN || error == ANSWER_UNAVAILABLE || error == ANSWER_NO_ROOM ||
        error == ANSWER_AGAIN || error == ANSWER_DISCARDED;
}

static void take(struct collector *collector, struct bytes answer)
{
    struct sim_cluster *cluster = collector->all->cluster;
    struct bytes rest = answer, text;
    enum answer_error error = command_take_error(&rest, &text);
    sim_cluster_trace(cluster, 600 + collector->which, answer.size);
    if (cluster->options->verbose) {
        sim_cluster_note(
            cluster, "collector %u is told %s", collector->which, excerpt_of(answer).at);
    }
    if (error == ANSWER_SOUND) {
        if (--collector->awaited == 0) take_last(collector, answer);
        return;
    }
    if (!has_reason(collector->all, error, text))
        complain(collector, &collector->commands[0], answer, "the command is sound");
    /* the copy of a large key may never fit a transaction */
    if (error == ANSWER_DISCARDED) collector->uses_scratch = false;
    fail(collector);
}

/* ---- turns of a machine ---- */

void collectors_turn(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    struct collectors *all = cluster->collectors;
    for (unsigned i = 0; all != NULL && machine->open && i < COLLECTORS; i++) {
        struct collector *collector = &all->at[i];
        if (collector->machine != machine->index) continue;
        if (collector->awaited > 0) {
            connection_retry(collector->connection);
        } else if (cluster->now_ns >= collector->next_ns) {
            collector->next_ns =
                cluster->now_ns + prng_below(&all->prng, (uint64_t)THINK_MS * MILLISECOND);
            if (collector->step == COLLECTOR_RESTS) begin(collector);
            if (collector->step != COLLECTOR_RESTS) ask(collector, machine);
        }
    }
}

void collectors_turn_end(struct machine *machine)
{
    struct collectors *all = machine->cluster->collectors;
    struct bytes answer;
    if (all == NULL) return;
    note_applied(all, machine);
    for (unsigned i = 0; i < COLLECTORS; i++) {
        struct collector *collector = &all->at[i];
        if (collector->machine != machine->index || collector->awaited == 0) continue;
        connection_release(collector->connection);
        while (collector->awaited > 0 && connection_take(collector->connection, &answer))
            take(collector, answer);
    }
}

void collectors_tend(struct sim_cluster *cluster)
{
    struct collectors *all = cluster->collectors;
    if (all == NULL) return;
    all->allowed = all->allowed || machines_have_level(cluster, LEVEL_COLLECTIONS);
    for (unsigned i = 0; i < COLLECTORS; i++) {
        struct collector *collector = &all->at[i];
        if (collector->connection == NULL &&
            !machine_serves(&cluster->machines[collector->machine]))
            move_on(collector);
    }
}

void collectors_process_ends(struct machine *machine)
{
    struct collectors *all = machine->cluster->collectors;
    if (all == NULL) return;
    /* a leader may apply a write, reply, and lose power before its turn ends */
    if (machine->node != NULL) note_applied(all, machine);
    for (unsigned i = 0; i < COLLECTORS; i++) {
        if (all->at[i].machine == machine->index) fail(&all->at[i]);
    }
}

/* ---- the end ---- */

void collectors_enter(struct collectors *all, enum collectors_stage stage)
{
    all->stage = stage;
    for (unsigned i = 0; i < COLLECTORS; i++)
        all->at[i].finished = 0;
}

bool collectors_done(const struct collectors *all)
{
    bool done = true;
    for (unsigned i = 0; i < COLLECTORS; i++)
        done = done && has_finished(&all->at[i]);
    return done;
}

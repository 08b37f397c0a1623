#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "sim/sim_caller.h"

/* What follows from the order of a client's own commands, whatever node it speaks to and whoever leads meanwhile.
 * Nobody else uses these keys, so each answer is known from those before it. */

/* ---- a pipeline in a bucket of the client's own ---- */

enum step {
    STEP_SET,
    STEP_DEL,
    STEP_GET,
    STEP_KEYS,
    STEP_SCAN,
    STEP_COUNT,
    STEP_CLEAR,
    STEP_DEFINE,
    STEP_RUN,
    STEPS,
};

enum { FIRST_BUCKET = 2, NUMBERED_BUCKETS = 16, STEPS_LEAST = 2, STEPS_MOST = 8 };

static void send(
    struct caller *caller, enum part_kind kind, uint32_t detail, const char *const *words)
{
    ASSERT(caller->part_count < PARTS_MAX && detail <= UINT8_MAX);
    command_write_words(&caller->commands, words);
    caller->parts[caller->part_count++] =
        (struct part){.kind = (uint8_t)kind, .first = (uint8_t)detail};
}

static void name_key(const struct caller *caller, uint32_t key, char *at)
{
    const struct workload *workload = caller->workload;
    uint32_t range = 1 + (caller->order.first_range + key) % workload->cluster->ranges;
    snprintf(at, KEY_BYTES, "w%" PRIu64 ".%u%s", caller->order.number, key, workload->tags[range]);
}

static void ask_step(struct caller *caller, enum step step, uint32_t key)
{
    struct asked_order *order = &caller->order;
    char name[KEY_BYTES], pattern[KEY_BYTES], program[KEY_BYTES], text[KEY_BYTES];
    name_key(caller, key, name);
    snprintf(pattern, sizeof pattern, "w%" PRIu64 ".*", order->number);
    snprintf(program, sizeof program, "p%" PRIu64, order->number);
    snprintf(text, sizeof text, "return %u", caller->part_count + 1);
    const char *const *const words[STEPS] = {
        [STEP_SET] = (const char *[]){"SET", name, "x", NULL},
        [STEP_DEL] = (const char *[]){"DEL", name, NULL},
        [STEP_GET] = (const char *[]){"GET", name, NULL},
        [STEP_KEYS] = (const char *[]){"KEYS", pattern, NULL},
        [STEP_SCAN] = (const char *[]){"SCAN", "0", "MATCH", pattern, "COUNT", "10000", NULL},
        [STEP_COUNT] = (const char *[]){"DBSIZE", NULL},
        [STEP_CLEAR] = (const char *[]){"FLUSHDB", NULL},
        [STEP_DEFINE] = (const char *[]){"JOB", "DEFINE", program, text, NULL},
        [STEP_RUN] = (const char *[]){"JOB", "RUN", program, "KEYS", "1", name, NULL},
    };
    send(caller, PART_ORDER, step * ORDER_KEYS + key, words[step]);
}

bool order_draw(struct caller *caller, bool programs)
{
    static const uint8_t keyspace[] = {STEP_SET, STEP_SET, STEP_SET, STEP_DEL, STEP_GET, STEP_KEYS,
        STEP_SCAN, STEP_COUNT, STEP_COUNT, STEP_CLEAR};
    static const uint8_t jobs[] = {STEP_SET, STEP_DEFINE, STEP_DEFINE, STEP_RUN, STEP_RUN};
    struct workload *workload = caller->workload;
    struct prng *prng = &workload->prng;
    struct asked_order *order = &caller->order;
    if (order->bucket == 0 && workload->order_buckets == NUMBERED_BUCKETS - FIRST_BUCKET)
        return false;
    if (order->bucket == 0) order->bucket = (uint16_t)(FIRST_BUCKET + workload->order_buckets++);
    caller->bucket = order->bucket;
    order->number = ++workload->tokens;
    order->first_range = (uint32_t)prng_below(prng, workload->cluster->ranges);
    order->program = 0;
    memset(order->keys, ORDER_ABSENT, sizeof order->keys);
    uint64_t count = STEPS_LEAST + prng_below(prng, STEPS_MOST - STEPS_LEAST + 1);
    for (uint64_t i = 0; i < count; i++) {
        uint8_t step = programs ? jobs[prng_below(prng, sizeof jobs)]
                                : keyspace[prng_below(prng, sizeof keyspace)];
        if (programs && i == 0) step = STEP_DEFINE;
        if (step == STEP_CLEAR && !regrouper_allows_flush(workload->cluster)) step = STEP_DEL;
        ask_step(caller, (enum step)step, (uint32_t)prng_below(prng, ORDER_KEYS));
    }
    return true;
}

static void wrong(const struct caller *caller, const char *what, int64_t shown)
{
    sim_cluster_violation(caller->workload->cluster,
        "m%u answers %s with %" PRId64 ", which is not what the client wrote before it (keys "
        "w%" PRIu64 ".*)",
        caller->machine, what, shown, caller->order.number);
}

/* Each key that is there is among them, and no other. */
static bool take_names(struct caller *caller, struct bytes *answer, bool all)
{
    const struct asked_order *order = &caller->order;
    struct answer_piece array, piece;
    bool shown[ORDER_KEYS] = {0};
    if (!command_take(answer, ANSWER_ARRAY, &array)) return false;
    for (int64_t i = 0; i < array.number; i++) {
        if (!command_take(answer, ANSWER_BYTES, &piece)) return false;
        for (uint32_t key = 0; key < ORDER_KEYS; key++) {
            char name[KEY_BYTES];
            name_key(caller, key, name);
            shown[key] = shown[key] || bytes_equal(piece.text, bytes_of_text(name));
        }
    }
    for (uint32_t key = 0; key < ORDER_KEYS; key++) {
        bool lacks = all && order->keys[key] == ORDER_PRESENT && !shown[key];
        if (lacks || (order->keys[key] == ORDER_ABSENT && shown[key]))
            wrong(caller, all ? "KEYS" : "SCAN", array.number);
    }
    return true;
}

static bool take_page(struct caller *caller, struct bytes *answer)
{
    struct answer_piece piece;
    if (!command_take(answer, ANSWER_ARRAY, &piece) || piece.number != 2 ||
        !command_take(answer, ANSWER_BYTES, &piece))
        return false;
    return take_names(caller, answer, bytes_equal(piece.text, bytes_of_text("0")));
}

static bool take_count(struct caller *caller, struct bytes *answer)
{
    const struct asked_order *order = &caller->order;
    struct answer_piece piece;
    uint64_t least = order->others, most = order->others;
    if (!command_take(answer, ANSWER_INTEGER, &piece)) return false;
    for (uint32_t key = 0; key < ORDER_KEYS; key++) {
        least += order->keys[key] == ORDER_PRESENT;
        most += order->keys[key] != ORDER_ABSENT;
    }
    if ((uint64_t)piece.number < least || (!order->late && (uint64_t)piece.number > most))
        wrong(caller, "DBSIZE", piece.number);
    return true;
}

static void write_key(struct asked_order *order, uint32_t key, enum order_key state)
{
    /* what it was once not told of may still come */
    if (order->keys[key] != ORDER_UNSURE) order->keys[key] = (uint8_t)state;
}

static bool take_write(struct caller *caller, enum step step, uint32_t key, struct bytes *answer)
{
    struct asked_order *order = &caller->order;
    struct answer_piece piece;
    if (step == STEP_DEL) {
        if (!command_take(answer, ANSWER_INTEGER, &piece)) return false;
        if (order->keys[key] != ORDER_UNSURE && piece.number != (order->keys[key] == ORDER_PRESENT))
            wrong(caller, "DEL", piece.number);
        write_key(order, key, ORDER_ABSENT);
        return true;
    }
    if (!command_take(answer, ANSWER_STATUS, &piece)) return false;
    if (step == STEP_SET) write_key(order, key, ORDER_PRESENT);
    if (step == STEP_DEFINE && order->program != ORDER_ANY_PROGRAM)
        order->program = caller->answered;
    if (step != STEP_CLEAR) return true;
    order->others = 0;
    for (uint32_t i = 0; i < ORDER_KEYS; i++)
        write_key(order, i, ORDER_ABSENT);
    return true;
}

static bool take_read(struct caller *caller, enum step step, uint32_t key, struct bytes *answer)
{
    const struct asked_order *order = &caller->order;
    struct answer_piece piece;
    if (step == STEP_RUN) {
        if (!command_take(answer, ANSWER_INTEGER, &piece)) return false;
        if (order->program != ORDER_ANY_PROGRAM && (uint64_t)piece.number != order->program)
            wrong(caller, "JOB RUN", piece.number);
        return true;
    }
    bool there = command_take(answer, ANSWER_BYTES, &piece);
    if (!there && !command_take(answer, ANSWER_NOTHING, &piece)) return false;
    if (order->keys[key] != ORDER_UNSURE && there != (order->keys[key] == ORDER_PRESENT))
        wrong(caller, "GET", there);
    return true;
}

bool order_take(struct caller *caller, uint32_t detail, struct bytes *answer)
{
    enum step step = (enum step)(detail / ORDER_KEYS);
    switch (step) {
    case STEP_KEYS:
        return take_names(caller, answer, true);
    case STEP_SCAN:
        return take_page(caller, answer);
    case STEP_COUNT:
        return take_count(caller, answer);
    case STEP_GET:
    case STEP_RUN:
        return take_read(caller, step, detail % ORDER_KEYS, answer);
    default:
        return take_write(caller, step, detail % ORDER_KEYS, answer);
    }
}

bool order_may_lack(const struct caller *caller, uint32_t detail)
{
    uint64_t program = caller->order.program;
    return detail / ORDER_KEYS == STEP_RUN && (program == 0 || program == ORDER_ANY_PROGRAM);
}

void order_lose(struct caller *caller, uint32_t detail)
{
    struct asked_order *order = &caller->order;
    enum step step = (enum step)(detail / ORDER_KEYS);
    if (step == STEP_DEFINE) order->program = ORDER_ANY_PROGRAM;
    if (step == STEP_SET || step == STEP_DEL) order->keys[detail % ORDER_KEYS] = ORDER_UNSURE;
    if (step == STEP_SET || step == STEP_DEL) order->late = true;
    if (step != STEP_CLEAR) return;
    memset(order->keys, ORDER_UNSURE, sizeof order->keys);
    order->others = 0;
    order->late = order->lost = true;
}

void order_end(struct caller *caller)
{
    struct asked_order *order = &caller->order;
    if (order->number == 0) return;
    for (uint32_t key = 0; key < ORDER_KEYS; key++)
        order->others += order->keys[key] == ORDER_PRESENT;
    order->number = 0;
    if (order->lost) *order = (struct asked_order){0}; /* the bucket may be emptied any time */
}

/* ---- jobs that are submitted one after the other ---- */

enum { AT_ONCE = 12, ROUNDS = 3, WAITS = 30 };

static const char series_program[] = "all = text(get(KEY[1])) .. ARG[1] .. ','\n"
                                     "set KEY[1], all\n"
                                     "return all";

static void ask_job(struct caller *caller, enum part_kind kind)
{
    struct asked_series *series = &caller->series;
    char number[12];
    snprintf(number, sizeof number, "%u", series->count);
    send(caller, kind, series->count++,
        (const char *[]){
            "JOB", "SUBMIT", "series", "KEYS", "1", series->key, "ARGS", number, NULL});
}

static void draw_jobs(struct caller *caller)
{
    struct prng *prng = &caller->workload->prng;
    struct asked_series *series = &caller->series;
    uint64_t count = 1 + prng_below(prng, AT_ONCE);
    uint32_t first = series->count;
    bool together = prng_chance(prng, 1, 3);
    series->rounds--;
    if (together) send(caller, PART_STATUS, 0, (const char *[]){"MULTI", NULL});
    for (uint64_t i = 0; i < count; i++)
        ask_job(caller, together ? PART_STATUS : PART_SUBMITTED);
    if (together) send(caller, PART_SUBMITTED_ALL, first, (const char *[]){"EXEC", NULL});
}

void series_draw(struct caller *caller)
{
    struct workload *workload = caller->workload;
    struct asked_series *series = &caller->series;
    if (!workload->has_series) {
        send(caller, PART_DEFINED, 1,
            (const char *[]){"JOB", "DEFINE", "series", series_program, NULL});
        return;
    }
    if (series->key[0] == '\0') {
        *series = (struct asked_series){
            .rounds = 1 + (uint32_t)prng_below(&workload->prng, ROUNDS), .waits = WAITS};
        snprintf(series->key, KEY_BYTES, "s%" PRIu64 "%s", ++workload->tokens,
            workload->tags[1 + prng_below(&workload->prng, workload->cluster->ranges)]);
    }
    if (series->rounds > 0) {
        draw_jobs(caller);
    } else {
        send(caller, PART_SERIES, 0, (const char *[]){"JOB", "WAIT", series->last, "1000", NULL});
    }
}

static void note_job(struct asked_series *series, uint32_t job, enum history_outcome outcome)
{
    if (outcome != HISTORY_FAILED) series->possible |= UINT64_C(1) << job;
    if (outcome == HISTORY_OK) series->certain |= UINT64_C(1) << job;
}

void series_lose(struct caller *caller, const struct part *part, enum history_outcome outcome)
{
    struct asked_series *series = &caller->series;
    if (part->kind == PART_SUBMITTED) note_job(series, part->first, outcome);
    for (uint32_t i = part->first; part->kind == PART_SUBMITTED_ALL && i < series->count; i++)
        note_job(series, i, outcome);
}

bool series_take_id(struct caller *caller, uint32_t job, struct bytes *answer)
{
    struct asked_series *series = &caller->series;
    struct answer_piece piece;
    if (!command_take(answer, ANSWER_BYTES, &piece) || piece.text.size >= KEY_BYTES) return false;
    snprintf(series->last, KEY_BYTES, "%.*s", (int)piece.text.size, (const char *)piece.text.at);
    series->last_job = job;
    note_job(series, job, HISTORY_OK);
    return true;
}

bool series_take_ids(struct caller *caller, uint32_t first, struct bytes *answer)
{
    struct answer_piece piece;
    uint32_t count = caller->series.count - first;
    if (!command_take(answer, ANSWER_ARRAY, &piece) || piece.number != count) return false;
    for (uint32_t i = 0; i < count; i++) {
        if (!series_take_id(caller, first + i, answer)) return false;
    }
    return true;
}

/* What the last job has found and added: all that came before it, once and in their order. Those of unknown outcome may
 * have come at any time. */
static bool is_in_order(const struct asked_series *series, struct bytes all)
{
    uint64_t seen = 0, number = 0, least = 0;
    for (size_t i = 0; i < all.size; i++) {
        if (all.at[i] != ',') {
            number = number * 10 + (all.at[i] - '0');
            continue;
        }
        uint64_t bit = UINT64_C(1) << (number & 63);
        bool certain = (series->certain & bit) != 0;
        if ((series->possible & ~seen & bit) == 0 || (certain && number < least)) return false;
        if (certain) least = number;
        seen |= bit;
        number = 0;
    }
    uint64_t before = (UINT64_C(2) << series->last_job) - 1;
    return (series->certain & before & ~seen) == 0;
}

bool series_take_end(struct caller *caller, struct bytes *answer)
{
    struct asked_series *series = &caller->series;
    struct answer_piece piece;
    if (command_take(answer, ANSWER_NOTHING, &piece)) return true;
    if (!command_take(answer, ANSWER_ARRAY, &piece) || piece.number != 2 ||
        !command_take(answer, ANSWER_BYTES, &piece) ||
        !bytes_equal(piece.text, bytes_of_text("finished")) ||
        !command_take(answer, ANSWER_BYTES, &piece))
        return false;
    if (!is_in_order(series, piece.text)) {
        sim_cluster_violation(caller->workload->cluster,
            "jobs for %s ran in another order than they were submitted in: %.*s (sure: %" PRIx64
            ", last: %u)",
            series->key, (int)piece.text.size, (const char *)piece.text.at, series->certain,
            series->last_job);
    }
    caller->workload->cluster->result->seen[SIM_SEEN_SERIES]++;
    series->key[0] = '\0';
    return true;
}

void series_end(struct caller *caller)
{
    struct asked_series *series = &caller->series;
    if (series->rounds > 0 || series->key[0] == '\0') return;
    if (series->last[0] == '\0' || series->waits-- == 0) series->key[0] = '\0';
}

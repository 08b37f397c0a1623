#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/node/backup/backup.h"
#include "exec/dispatch/bucket_request.h"
#include "modules/buckets/layout.h"
#include "modules/restore/fill_source.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_door.h"

/* Restores under faults. One cluster, whose clocks are ahead, gets some of everything that a backup can have, and is
 * backed up. Then this is restored into another one, by the steps of `duramen restore --node` (cli/backup/fill.c), of
 * which each may fail and is repeated through any machine. Meanwhile a client looks for the keys, and so moves the
 * rights to those of the directory bucket away from where they hash to; others write keys of their own.
 *
 * Whatever is found at any time is what the other cluster had, or nothing; after the end it is all there. Only large
 * lists may be gone, as their bucket evicts here: the monitor checks that each is whole or leaves no page. */

enum {
    KEYS = 12,
    BATCH = 5, /* entries */
    USED_BEFORE = 10, /* so often a client has looked for keys when the restore begins */
    SESSION_S = 1000,
    TEXT = 120,
};

#define CACHE "7" /* the bucket of the large lists */

static const char *const buckets[] = {"0", "way", "votes", "talk"};
enum { BUCKETS = sizeof buckets / sizeof *buckets, WAY = 1, TALK = 3, MAKES = 4 };

uint32_t restore_numbers(void)
{
    return MAKES;
}

/* ---- one client that asks one thing after the other ---- */

struct talk {
    struct connection *connection; /* NULL: nothing is under way */
    unsigned machine; /* where it asks, or will */
    uint64_t asked; /* commands */
    int answers; /* that have come: of SELECT, then of the command */
    char answer[TEXT]; /* of the last command; empty: it was not answered */
    bool judges; /* the answer to the command at restore.place is to be right */
};

enum filler_step {
    STEP_BEGIN,
    STEP_BUCKETS,
    STEP_LAYOUTS,
    STEP_DATA,
    STEP_CHECK,
    STEP_LARGE,
    STEP_JOBS,
    STEP_END,
    STEP_OVER
};

struct filler {
    enum filler_step step;
    struct source source;
    struct source_room room;
    struct buffer raw; /* what the entries borrow from */
    struct backup_entry *entries;
    uint32_t count;
    uint32_t place, next; /* in the entries: done up to there; the batch under way ends there */
    uint16_t bucket; /* the one that is to be made or gathered next */
    struct bucket_request request;
    struct connection *placer; /* the client of `placing` */
    struct bucket_op *placing;
    uint64_t placings;
    struct fill *fill;
    bool asks; /* something is under way */
    unsigned machine;
};

struct restore {
    struct sim_cluster *cluster;
    struct restored *restored;
    struct prng prng;
    bool makes; /* this is the cluster that is backed up */
    struct talk talk;
    uint32_t place; /* so many of the commands are done that fill the one, or judge the other */
    struct node_backup *backup;
    unsigned backup_machine;
    struct filler filler;
};

void restored_deinit(struct restored *restored)
{
    buffer_deinit(&restored->file);
}

static void leave(struct restore *restore)
{
    struct talk *talk = &restore->talk;
    connection_leave(talk->connection);
    talk->connection = NULL;
    talk->machine = (unsigned)prng_below(&restore->prng, restore->cluster->machine_count);
}

static void put_words(struct buffer *out, const char *text)
{
    uint32_t count = 1;
    for (const char *at = text; *at != '\0'; at++)
        count += *at == ' ';
    buffer_printf(out, "*%" PRIu32 "\r\n", count);
    while (count-- > 0) {
        size_t size = strcspn(text, " ");
        buffer_printf(out, "$%zu\r\n%.*s\r\n", size, (int)size, text);
        text += size + (count > 0);
    }
}

static void ask(struct machine *machine, const char *bucket, const char *command)
{
    struct restore *restore = machine->cluster->restore;
    struct talk *talk = &restore->talk;
    struct buffer text = {0};
    char select[40];
    snprintf(select, sizeof select, "SELECT %s", bucket);
    put_words(&text, select);
    put_words(&text, command);
    talk->answers = 0;
    talk->answer[0] = '\0';
    talk->connection = connection_new(machine, (UINT64_C(1) << 41) + 2 * ++talk->asked);
    connection_send(talk->connection, buffer_view(&text));
    buffer_deinit(&text);
}

/* True: the command was answered; an error counts as no answer. */
static bool is_answered(struct restore *restore)
{
    struct talk *talk = &restore->talk;
    struct bytes answer;
    connection_release(talk->connection);
    while (talk->answers < 2 && connection_take(talk->connection, &answer)) {
        snprintf(talk->answer, sizeof talk->answer, "%.*s", (int)answer.size, (char *)answer.at);
        if (answer.size > 0 && answer.at[0] == '-') talk->answers = 1;
        talk->answers++;
    }
    if (talk->answers < 2) return false;
    leave(restore);
    return true;
}

static int64_t number_of(const char *answer)
{
    return answer[0] == ':' ? strtoll(answer + 1, NULL, 10) : -1;
}

/* ---- the cluster that is backed up ---- */

static void expected_of(uint32_t bucket, uint32_t key, char text[TEXT])
{
    char value[40];
    int size = snprintf(value, sizeof value, "%s-%" PRIu32, buckets[bucket], key);
    snprintf(text, TEXT, "$%d\r\n%s\r\n", size, value);
}

/* The command at this place; returns its bucket, or NULL: that was the last one. */
static const char *fill_command(uint32_t place, char text[TEXT])
{
    static const char *const makes[MAKES] = {"BUCKET CREATE past MODE leader",
        "BUCKET CREATE way MODE directory", "BUCKET CREATE votes MODE quorum",
        "BUCKET CREATE talk MODE gossip"};
    uint32_t key = place < MAKES ? 0 : (place - MAKES) % KEYS;
    uint32_t what = place < MAKES ? 0 : (place - MAKES) / KEYS;
    if (place < MAKES) {
        snprintf(text, TEXT, "%s", makes[place]);
        return "0";
    }
    if (what < BUCKETS) {
        snprintf(text, TEXT, "SET old:%" PRIu32 " %s-%" PRIu32, key, buckets[what], key);
        return buckets[what];
    }
    if (what == BUCKETS) {
        snprintf(text, TEXT, "OWN lock:%" PRIu32 " TTL 1", key);
        return "way";
    }
    if (what == BUCKETS + 1) {
        snprintf(
            text, TEXT, "DURAMEN.ONCE till:%" PRIu32 " 1 INCRBY account:%" PRIu32 " 100", key, key);
        return "0";
    }
    if (what == BUCKETS + 2) {
        snprintf(text, TEXT, "SET old:%" PRIu32 " gone", key);
        return "past";
    }
    if (what == BUCKETS + 3) {
        snprintf(text, TEXT,
            "EVAL redis.call('RPUSH',KEYS[1],string.rep('x',900),string.rep('y',900)) 1 %" PRIu32,
            key);
        return CACHE;
    }
    /* what the dropped bucket has left stands under the number of the new one */
    if (key == 0) {
        snprintf(text, TEXT, "SET session x EX %d", SESSION_S);
    } else {
        snprintf(
            text, TEXT, "%s", key == 1 ? "BUCKET DROP past" : "BUCKET CREATE void MODE leader");
    }
    return what == BUCKETS + 4 && key < 3 ? "0" : NULL;
}

static void take_filled(struct restore *restore)
{
    const char *answer = restore->talk.answer;
    uint64_t epoch = number_of(answer) > 0 ? (uint64_t)number_of(answer) : 0;
    if (answer[0] == '-' && strstr(answer, "there is") == NULL) return; /* once more */
    if (epoch > restore->restored->epoch) restore->restored->epoch = epoch;
    restore->place++;
}

static void close_backup(struct restore *restore)
{
    if (restore->backup != NULL) node_backup_close(restore->backup);
    restore->backup = NULL;
}

static void open_backup(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    if (node_backup_open(machine->node, BACKUP_WHOLE, &restore->backup) != OK) return;
    restore->backup_machine = machine->index;
    restore->restored->time_ms = node_now_ms(machine->node);
    buffer_reset(&restore->restored->file, SIZE_MAX);
}

static void read_backup(struct restore *restore)
{
    enum err err = node_backup_state(restore->backup);
    while (err == OK) {
        uint8_t bytes[4096];
        size_t size = 0;
        err = node_backup_read(restore->backup, bytes, sizeof bytes, &size);
        if (err == OK) err = buffer_append(&restore->restored->file, bytes, size);
    }
    if (err == ERR_AGAIN) return;
    restore->restored->complete = err == ERR_NOT_FOUND;
    close_backup(restore);
}

static void make_turn(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    char command[TEXT];
    const char *bucket = fill_command(restore->place, command);
    if (restore->restored->complete) return;
    if (bucket == NULL) {
        /* whoever reads fetches the right: some values are on their way at the moment of the backup */
        if (restore->backup == NULL) open_backup(machine);
        snprintf(command, sizeof command, "GET old:%u", (unsigned)prng_below(&restore->prng, KEYS));
        bucket = "way";
    }
    if (restore->talk.connection == NULL && restore->talk.machine == machine->index)
        ask(machine, bucket, command);
}

/* ---- the steps of the restore ---- */

static enum err keep_entries(void *ctx, enum backup_kind kind, struct bytes raw)
{
    struct filler *filler = ctx;
    struct backup_range range;
    while (kind == BACKUP_RANGES && backup_range_next(&raw, BACKUP_FORMAT, &range) == OK) {
        if (range.wall_ms > filler->source.time_ms) filler->source.time_ms = range.wall_ms;
    }
    return kind == BACKUP_ENTRIES ? buffer_append(&filler->raw, raw.at, raw.size) : OK;
}

static void learn_source(struct restore *restore)
{
    struct filler *filler = &restore->filler;
    struct backup_header header;
    enum err err =
        backups_read(buffer_view(&restore->restored->file), &header, keep_entries, filler);
    ASSERT(err == OK);
    filler->source.ranges = header.ranges;
    struct bytes rest = buffer_view(&filler->raw);
    struct backup_entry entry;
    while (backup_entry_next(&rest, header.ranges, &entry) == OK)
        filler->count++;
    filler->entries = calloc(filler->count, sizeof *filler->entries);
    ASSERT(filler->entries != NULL);
    rest = buffer_view(&filler->raw);
    for (uint32_t i = 0; i < filler->count; i++) {
        err = backup_entry_next(&rest, header.ranges, &filler->entries[i]);
        if (err == OK) err = source_look(&filler->source, &filler->entries[i]);
        ASSERT(err == OK);
    }
}

/* The machine that was asked has answered, or is gone: the next step is for any. */
static void ask_another(struct restore *restore)
{
    struct filler *filler = &restore->filler;
    fill_free(filler->fill);
    filler->fill = NULL;
    if (filler->placing != NULL) waiter_end(&filler->placing->waiter);
    connection_leave(filler->placer);
    filler->placing = NULL;
    filler->placer = NULL;
    filler->asks = false;
    filler->machine = (unsigned)prng_below(&restore->prng, restore->cluster->machine_count);
}

static void go_on(struct restore *restore, uint64_t done)
{
    struct filler *filler = &restore->filler;
    if (filler->step == STEP_BEGIN) {
        filler->place = (uint32_t)done;
        filler->bucket = NODE_BUCKETS_NUMBERED;
        filler->step = STEP_BUCKETS;
        workload_pause(restore->cluster->workload, false);
    } else if (filler->step == STEP_END) {
        filler->step = STEP_OVER;
        restore->cluster->result->seen[SIM_SEEN_RESTORES]++;
        sim_cluster_note(restore->cluster, "all is restored");
    } else {
        filler->place = filler->next;
        if (filler->place < filler->count) return;
        filler->step++;
        filler->place = 0;
    }
}

static void on_filled(
    void *ctx, const struct answer_failure *failure, const struct fill_answer *answer)
{
    enum { BROKEN_OFF = 30 }; /* so often the command is killed, and given again */
    struct restore *restore = ctx;
    struct filler *filler = &restore->filler;
    /* an answer may be lost, and then the batch is sent again */
    if (failure == NULL) {
        if (filler->step != STEP_LARGE || prng_chance(&restore->prng, 1, 2))
            go_on(restore, answer->done);
    } else {
        sim_cluster_note(restore->cluster, "step %d of the restore at entry %" PRIu32 ": %s",
            (int)filler->step, filler->place, failure->text);
        if (filler->step == STEP_CHECK && failure->error == ANSWER_WRONG) {
            sim_cluster_violation(
                restore->cluster, "what was restored is not there: %s", failure->text);
        }
    }
    bool may = filler->step >= STEP_DATA && filler->step < STEP_END;
    if (may && prng_chance(&restore->prng, 1, BROKEN_OFF)) filler->step = STEP_BEGIN;
    ask_another(restore);
}

static void on_named(
    struct bucket_request *request, const struct answer_failure *failure, uint16_t id)
{
    struct filler *filler =
        (struct filler *)(void *)((char *)request - offsetof(struct filler, request));
    struct restore *restore =
        (struct restore *)(void *)((char *)filler - offsetof(struct restore, filler));
    if (failure == NULL) filler->source.buckets[filler->bucket++].there = id;
    ask_another(restore);
}

static void make_bucket(struct machine *machine, struct filler *filler)
{
    while (
        filler->bucket < NODE_BUCKETS_MAX && filler->source.buckets[filler->bucket].name[0] == '\0')
        filler->bucket++;
    if (filler->bucket == NODE_BUCKETS_MAX) {
        filler->bucket = 0;
        filler->step = STEP_LAYOUTS;
        return;
    }
    const struct source_bucket *bucket = &filler->source.buckets[filler->bucket];
    filler->request = (struct bucket_request){
        .host = &machine->op, .what = BUCKET_MAKE, .settings = bucket->settings, .done = on_named};
    memcpy(filler->request.name, bucket->name, sizeof bucket->name);
    filler->asks = true;
    enum err err = bucket_request_start(&filler->request);
    ASSERT(err == OK);
}

static void on_placed(struct bucket_op *op, const struct answer_failure *failure)
{
    struct restore *restore = ((struct connection *)op->waiter.client)->machine->cluster->restore;
    struct filler *filler = &restore->filler;
    if (failure == NULL) filler->source.buckets[filler->bucket++].is_gathered = true;
    ask_another(restore);
}

static void gather_bucket(struct machine *machine, struct filler *filler)
{
    const struct source_bucket *buckets_there = filler->source.buckets;
    while (filler->bucket < NODE_BUCKETS_MAX && !buckets_there[filler->bucket].settings.together)
        filler->bucket++;
    if (filler->bucket == NODE_BUCKETS_MAX) {
        filler->step = STEP_DATA;
        return;
    }
    const struct source_bucket *bucket = &buckets_there[filler->bucket];
    sim_cluster_note(machine->cluster, "the restore gathers bucket %s", bucket->name);
    filler->asks = true;
    filler->placer = connection_new(machine, (UINT64_C(1) << 41) + 2 * ++filler->placings + 1);
    filler->placing = bucket_place(&filler->placer->client, bytes_of_text(bucket->name),
        LAYOUT_AUTO, bucket->settings.slot, on_placed);
    ASSERT(filler->placing != NULL);
}

static enum err add_entries(struct filler *filler)
{
    enum err err = OK;
    uint32_t end = filler->place + BATCH;
    enum source_part part = filler->step == STEP_LARGE ? SOURCE_LARGE
        : filler->step == STEP_JOBS                    ? SOURCE_JOBS
                                                       : SOURCE_DATA;
    filler->next = end < filler->count ? end : filler->count;
    for (uint32_t i = filler->place; i < filler->next && err == OK; i++) {
        struct backup_entry entry = filler->entries[i];
        err = source_take(&filler->source, part, &entry, &filler->room);
        if (err == OK) {
            err = fill_add(filler->fill, load_u16_be(entry.key.at),
                bytes_of(entry.key.at + 2, entry.key.size - 2), &entry.value);
        } else if (err == ERR_NOT_FOUND) {
            err = OK;
        }
    }
    return err;
}

static void take_step(struct machine *machine)
{
    static const enum fill_step steps[] = {[STEP_BEGIN] = FILL_BEGIN,
        [STEP_DATA] = FILL_PUT,
        [STEP_CHECK] = FILL_CHECK,
        [STEP_LARGE] = FILL_PUT,
        [STEP_JOBS] = FILL_PUT,
        [STEP_END] = FILL_END};
    struct restore *restore = machine->cluster->restore;
    struct filler *filler = &restore->filler;
    if (filler->step == STEP_BUCKETS) make_bucket(machine, filler);
    if (filler->step == STEP_LAYOUTS) gather_bucket(machine, filler);
    if (filler->asks) return;
    struct fill_request request = {.host = &machine->op,
        .id = bytes_of_text("simulated"),
        .done = filler->step == STEP_DATA ? filler->place : filler->count,
        .ranges = filler->source.ranges,
        .time_ms = filler->source.time_ms,
        .epoch = source_epoch(&filler->source),
        .answered = on_filled,
        .ctx = restore};
    filler->asks = true;
    filler->fill = fill_new(&request);
    ASSERT(filler->fill != NULL);
    bool entries = filler->step >= STEP_DATA && filler->step < STEP_END;
    enum err err = entries ? add_entries(filler) : OK;
    if (err == OK) err = fill_start(filler->fill, steps[filler->step]);
    if (err == OK) return;
    if (err == ERR_CLOSED) {
        sim_cluster_note(machine->cluster, "the restore is refused, as a bucket was spread");
        filler->step = STEP_BEGIN;
    }
    if (err == ERR_NOT_FOUND) go_on(restore, 0); /* none of these entries goes over */
    ask_another(restore);
}

/* ---- what clients find ---- */

/* The command at this place; NULL: that was the last one. */
static const char *judge_command(uint32_t place, char text[TEXT])
{
    uint32_t key = place % KEYS, what = place / KEYS;
    if (what < BUCKETS) {
        snprintf(text, TEXT, "GET old:%" PRIu32, key);
        return buckets[what];
    }
    if (what == BUCKETS) {
        snprintf(text, TEXT, "OWN lock:%" PRIu32 " TTL 1", key);
        return "way";
    }
    if (what == BUCKETS + 1) return fill_command(place + MAKES, text); /* the same number again */
    if (what == BUCKETS + 2) {
        snprintf(text, TEXT, "GET old:%" PRIu32, key);
        return "void";
    }
    snprintf(text, TEXT, key == 0 ? "TTL session" : key == 1 ? "BUCKET INFO void" : "TIME");
    return what == BUCKETS + 3 && key < 3 ? "0" : NULL;
}

static void expect(struct restore *restore, bool right, const char *what)
{
    if (!right) {
        sim_cluster_violation(restore->cluster, "after the restore: %s: %.60s (place %" PRIu32 ")",
            what, restore->talk.answer, restore->place);
    }
}

static void check_judged(struct restore *restore)
{
    const char *answer = restore->talk.answer;
    uint32_t key = restore->place % KEYS, what = restore->place / KEYS;
    char expected[TEXT];
    if (answer[0] == '-' && what != BUCKETS + 3) return; /* once more */
    if (what < BUCKETS) {
        expected_of(what, key, expected);
        bool same = strcmp(answer, expected) == 0;
        if (!same && what == TALK && answer[1] == '-') return; /* it comes to all soon */
        expect(restore, same, "a value is lost or wrong");
    } else if (what == BUCKETS) {
        expect(restore, number_of(answer) > (int64_t)restore->restored->epoch, "an old epoch");
    } else if (what == BUCKETS + 1) {
        expect(restore, number_of(answer) == 100, "a numbered write ran twice");
    } else if (what == BUCKETS + 2) {
        expect(restore, answer[1] == '-', "a new bucket has keys of a dropped one");
    } else if (key == 0) {
        int64_t left = number_of(answer);
        expect(restore, left > 0 && left <= SESSION_S, "a key lives longer than it had left");
    } else if (key == 1) {
        expect(restore, answer[0] != '-', "a bucket without keys is gone");
    } else {
        const char *seconds = strchr(answer, '\n'); /* an array: its first text follows its size */
        seconds = seconds == NULL ? NULL : strchr(seconds + 1, '\n');
        int64_t now_ms = seconds == NULL ? 0 : 1000 * (strtoll(seconds + 1, NULL, 10) + 1);
        expect(restore, now_ms >= restore->restored->time_ms, "the time goes back");
    }
    restore->place++;
}

/* A client that has found a key in the directory bucket has moved the right to it. */
static void check_read(struct restore *restore)
{
    const char *answer = restore->talk.answer;
    char expected[TEXT];
    if (answer[0] != '$' || answer[1] == '-') return;
    for (uint32_t i = 0; i < BUCKETS * KEYS; i++) {
        expected_of(i / KEYS, i % KEYS, expected);
        if (strcmp(answer, expected) == 0) return;
    }
    expect(restore, false, "nobody has written this");
}

static void look(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    char command[TEXT];
    bool judges = restore->filler.step == STEP_OVER && !machine->cluster->chaos;
    uint32_t place = (uint32_t)prng_below(&restore->prng, (uint64_t)BUCKETS * KEYS);
    /* most often where it matters who was there first */
    if (prng_chance(&restore->prng, 1, 2)) place = WAY * KEYS + place % KEYS;
    if (judges) place = restore->place;
    const char *bucket = judge_command(place, command);
    /* a bucket that is selected before it is restored would be made, and of another mode */
    uint16_t id;
    bool known =
        bucket != NULL && node_bucket_find(machine->node, bytes_of_text(bucket), &id) == OK;
    if (!known && place / KEYS == WAY) {
        snprintf(command, sizeof command, "BUCKET CREATE way MODE directory");
        bucket = "0";
        known = true;
    }
    if (!judges && prng_chance(&restore->prng, 1, 20)) {
        snprintf(command, sizeof command, "BUCKET SET " CACHE " MAXKEYS 2 EVICTION allkeys-random");
        bucket = "0";
        known = true;
    }
    restore->talk.judges = judges;
    if (known || judges) ask(machine, bucket, command);
    if (known && !judges) machine->cluster->result->seen[SIM_SEEN_LOOKED]++;
}

/* ---- turns ---- */

struct restore *restore_new(struct sim_cluster *cluster, struct restored *restored)
{
    struct restore *restore = calloc(1, sizeof *restore);
    ASSERT(restore != NULL);
    restore->cluster = cluster;
    restore->restored = restored;
    restore->makes = !restored->complete;
    prng_init(&restore->prng, cluster->options->seed + 2);
    if (!restore->makes) learn_source(restore);
    return restore;
}

void restore_free(struct restore *restore)
{
    if (restore == NULL) return;
    ASSERT(restore->backup == NULL && restore->filler.fill == NULL);
    source_deinit(&restore->filler.source);
    buffer_deinit(&restore->filler.room.value);
    buffer_deinit(&restore->filler.raw);
    free(restore->filler.entries);
    free(restore);
}

bool restore_done(const struct restore *restore)
{
    char command[TEXT];
    if (restore->makes) return restore->restored->complete;
    return restore->filler.step == STEP_OVER && judge_command(restore->place, command) == NULL;
}

void restore_turn(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    if (restore == NULL || !machine->open) return;
    struct talk *talk = &restore->talk;
    if (talk->connection != NULL && talk->machine == machine->index)
        connection_retry(talk->connection);
    if (restore->makes) {
        make_turn(machine);
        return;
    }
    struct filler *filler = &restore->filler;
    bool due = filler->step != STEP_OVER && talk->asked > USED_BEFORE;
    if (due && !filler->asks && filler->machine == machine->index) take_step(machine);
    if (talk->connection == NULL && talk->machine == machine->index && !restore_done(restore))
        look(machine);
}

void restore_turn_end(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    if (restore == NULL) return;
    if (restore->backup != NULL && restore->backup_machine == machine->index) read_backup(restore);
    struct talk *talk = &restore->talk;
    if (talk->connection == NULL || talk->machine != machine->index || !is_answered(restore))
        return;
    if (restore->makes) {
        take_filled(restore);
    } else if (talk->judges) {
        check_judged(restore);
    } else {
        check_read(restore);
    }
}

void restore_tend(struct sim_cluster *cluster)
{
    struct restore *restore = cluster->restore;
    if (restore == NULL) return;
    if (restore->talk.connection == NULL &&
        !machine_serves(&cluster->machines[restore->talk.machine]))
        leave(restore);
    if (!restore->filler.asks && !machine_serves(&cluster->machines[restore->filler.machine]))
        ask_another(restore);
}

void restore_process_ends(struct machine *machine)
{
    struct restore *restore = machine->cluster->restore;
    if (restore == NULL) return;
    if (restore->backup != NULL && restore->backup_machine == machine->index) close_backup(restore);
    if (restore->talk.connection != NULL && restore->talk.machine == machine->index) leave(restore);
    struct filler *filler = &restore->filler;
    if (!filler->asks || filler->machine != machine->index) return;
    if (filler->step == STEP_BUCKETS) bucket_request_cancel(&filler->request);
    ask_another(restore);
}

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/crc32c.h"
#include "base/list.h"
#include "base/text.h"
#include "base/thread.h"
#include "cli/backup/backup_key.h"
#include "cli/backup/backup_structure.h"
#include "cli/backup/restore.h"
#include "cli/common/result.h"
#include "cluster/map/map.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "modules/buckets/layout.h"
#include "modules/buckets/reclaim.h"
#include "modules/quota/syntax.h"
#include "modules/restore/fill_source.h"

/* `duramen restore --node`: the file is read several times. First all of it is checked, before anything is written, and
 * it is learnt what there is; then come its data, a comparison of all that with what is in the cluster, the large
 * values, and the jobs and chores that wait. This thread reads batches of entries, and LANES others send them, each
 * until it is acknowledged; batches are absolute puts and may arrive twice.
 *
 * How far it has come is a number of entries, counted in the file's order up to the first that is not acknowledged, and
 * from there on for each further part. It goes with each batch, and the cluster remembers it for the next try. */

enum {
    LANES = 4,
    BATCH_BYTES = 1 << 20, /* a larger value goes by itself */
    /* What is remembered of numbered writes may go to many ranges of a cluster that has more of them. */
    BATCH_BYTES_ONCE = 64 << 10,
    WAITING_BATCHES = 8,
    WAITING_BYTES = 20 << 20, /* more at once would miss the deadlines of a slow disk together */
    PATIENCE_S = 30, /* without any progress */
    TELL_S = 1,
    PATH_SIZE = 400 + KEY_ROOM,
};

struct batch {
    struct list_link link; /* in fill_run.batches */
    struct buffer body;
    uint64_t to; /* entries of the file up to its last one */
    bool done;
    char more[PATH_SIZE -
        200]; /* parameters that say whose value the body is; empty: it has entries */
};

enum pass { PASS_DATA, PASS_CHECK, PASS_LARGE, PASS_JOBS };

struct fill_run {
    const char *node;
    const struct client_login *login;
    struct restore_input *input;
    bool is_older; /* the cluster is below LEVEL_RESTORE_LOCK */
    bool locks; /* clients cannot use the buckets until the end */
    uint64_t version; /* the highest that is stored in the backup */
    bool has_new_ids; /* find_buckets() has changed a bucket's `there` */
    const char *bucket; /* of --bucket */
    struct source_bucket *only; /* with --bucket; it has the name under which it is filled */
    struct backup_info info; /* of the file, as the first pass has checked it */
    char id[64];
    struct source source;
    struct source_room room;
    struct backup_structure structure;
    uint64_t bytes; /* of the whole file */
    char detail[CLIENT_DETAIL_SIZE]; /* why a step of the main thread has failed */
    enum pass pass;
    uint64_t read; /* entries read in this pass */
    uint64_t from; /* entries that were there before this pass */
    struct batch *open; /* is being filled */
    bool terminal;
    double began, shown;
    struct thread lanes[LANES]; /* all share the lock of the first */
    /* under the lock: */
    struct list batches; /* in the file's order, until all before them are acknowledged */
    struct batch *unsent; /* the first that no lane has taken */
    uint64_t waiting_bytes; /* of `batches` */
    uint64_t done, done_bytes;
    uint64_t keys; /* that are there, as they were put */
    double progressed;
    bool ended; /* there will be no further batches */
    bool failed;
    bool told; /* that it waits */
    bool reached; /* some request has got to the node */
    char code[sizeof((struct client_request *)0)->code]; /* of the last refusal */
    char lane_detail[CLIENT_DETAIL_SIZE]; /* why the first lane has given up */
};

static enum source_part part_of(enum pass pass)
{
    return pass == PASS_JOBS ? SOURCE_JOBS : pass == PASS_LARGE ? SOURCE_LARGE : SOURCE_DATA;
}

/* ---- asking ---- */

/* What may pass by itself: nobody answers, no leader, no room. */
static bool worth_another_try(enum err err, long status)
{
    return err == ERR_CLOSED || status == 429 || status == 503 || status == 504;
}

/* Asks until there is an answer, and returns its status; `detail` says why it is not 200. *number_out: the one
 * number of the answer; may be NULL. */
static long ask_patiently(struct fill_run *run, const char *parameters, struct bytes body,
    uint64_t *number_out, char detail[CLIENT_DETAIL_SIZE])
{
    char path[PATH_SIZE];
    snprintf(path, sizeof path, "/restore/%s?%s", run->id, parameters);
    struct client_request request = {.node = run->node,
        .path = path,
        .what = "the restore",
        .login = run->login,
        .post = body.at == NULL,
        .put = body};
    double began = client_running_s();
    for (;;) {
        enum err err = client_send(&request);
        long status = request.status;
        json_t *answer = operator_json(&request);
        if (number_out != NULL)
            *number_out =
                (uint64_t)json_integer_value(json_object_iter_value(json_object_iter(answer)));
        json_decref(answer);
        thread_lock(run->lanes);
        run->reached = run->reached || request.sent;
        thread_unlock(run->lanes);
        if (err == OK) return 200;
        memcpy(detail, request.detail, sizeof request.detail);
        thread_lock(run->lanes);
        double since = run->progressed > began ? run->progressed : began;
        double waited = client_running_s() - since;
        /* who has never reached the node most likely has a wrong address */
        bool gives_up =
            run->failed || !run->reached || !worth_another_try(err, status) || waited > PATIENCE_S;
        if (gives_up && !run->failed) memcpy(run->code, request.code, sizeof run->code);
        bool tells = !gives_up && !run->told && waited > TELL_S;
        if (tells) run->told = true;
        thread_unlock(run->lanes);
        if (gives_up) return status == 200 ? 0 : status;
        if (tells) cli_complain("%s; trying again for %d s", detail, PATIENCE_S);
        usleep(200000);
    }
}

/* Sends a request without a body from the main thread. `number_out` may be NULL. False: run->detail says why. */
__attribute__((format(printf, 3, 4))) static bool ask_step(
    struct fill_run *run, uint64_t *number_out, const char *format, ...)
{
    char parameters[200];
    TEXT_FORMAT(parameters, sizeof parameters, format);
    return ask_patiently(run, parameters, (struct bytes){0}, number_out, run->detail) == 200;
}

/* The step has failed only because the cluster runs an older version. That failure is forgotten. */
static bool is_unknown_step(struct fill_run *run)
{
    if (strcmp(run->code, "bad_query") != 0) return false;
    run->code[0] = run->detail[0] = '\0';
    return true;
}

/* ---- lanes ---- */

static void free_batch(struct batch *batch)
{
    if (batch == NULL) return;
    list_remove(&batch->link);
    buffer_deinit(&batch->body);
    free(batch);
}

/* under the lock: forgets what is acknowledged up to the first that is not */
static void take_progress(struct fill_run *run)
{
    run->progressed = client_running_s();
    LIST_EACH (&run->batches, struct batch, link, batch) {
        if (!batch->done) break;
        run->done = batch->to;
        run->done_bytes += batch->body.size;
        run->waiting_bytes -= batch->body.size;
        free_batch(batch);
    }
}

/* What the cluster is told to be there. */
static uint64_t done_in_all(const struct fill_run *run)
{
    return run->pass == PASS_CHECK ? run->info.entries
                                   : part_of(run->pass) * run->info.entries + run->done;
}

/* Sends a batch, or has it compared; large values both. What is not there as it was put is put once more. */
static bool deliver(struct fill_run *run, const struct batch *batch, uint64_t done,
    char detail[CLIENT_DETAIL_SIZE], uint64_t *keys_out)
{
    char put[PATH_SIZE - 100], check[PATH_SIZE - 80];
    struct bytes body = buffer_view(&batch->body);
    *keys_out = 0;
    snprintf(put, sizeof put, "done=%llu&ranges=%u%s", (unsigned long long)done, run->source.ranges,
        batch->more);
    if (run->pass != PASS_CHECK && ask_patiently(run, put, body, NULL, detail) != 200) return false;
    if (run->pass != PASS_CHECK && run->pass != PASS_LARGE) return true;
    snprintf(check, sizeof check, "%s&check=yes", put);
    long status = ask_patiently(run, check, body, keys_out, detail);
    if (status == 409 && ask_patiently(run, put, body, NULL, detail) == 200)
        status = ask_patiently(run, check, body, keys_out, detail);
    return status == 200;
}

static void lane(void *argument)
{
    struct fill_run *run = argument;
    char detail[CLIENT_DETAIL_SIZE];
    thread_lock(run->lanes);
    while (!run->failed && (run->unsent != NULL || !run->ended)) {
        struct batch *batch = run->unsent;
        if (batch == NULL) {
            thread_wait(run->lanes);
            continue;
        }
        run->unsent = LIST_NEXT_OF(batch, struct batch, link);
        uint64_t keys, done = done_in_all(run);
        thread_unlock(run->lanes);
        bool sent = deliver(run, batch, done, detail, &keys);
        thread_lock(run->lanes);
        batch->done = sent;
        run->keys += keys;
        if (sent) take_progress(run);
        if (!sent && !run->failed) {
            run->failed = true;
            memcpy(run->lane_detail, detail, sizeof detail);
        }
        thread_wake(run->lanes);
    }
    thread_unlock(run->lanes);
}

/* under the lock: waits until something changes, or it is time to show the progress */
static void wait_a_little(struct fill_run *run)
{
    thread_wait_for(run->lanes, 100000000);
    if (!run->terminal || run->info.entries == 0 || !cli_progress_due(&run->shown)) return;
    double part = (double)run->done / (double)run->info.entries;
    double seconds = run->shown - run->began;
    double fresh = (double)(run->done - run->from) / (double)run->info.entries;
    cli_bar(part, (double)run->done_bytes, seconds, fresh > 0 ? seconds * (1 - part) / fresh : 0);
}

/* Gives the open batch to the lanes once there is room. ERR_CLOSED: they have given up. */
static enum err push(struct fill_run *run)
{
    struct batch *batch = run->open;
    if (batch == NULL) return OK;
    run->open = NULL;
    batch->to = run->read;
    thread_lock(run->lanes);
    while (!run->failed && run->batches.count > 0 &&
        (run->batches.count >= WAITING_BATCHES ||
            run->waiting_bytes + batch->body.size > WAITING_BYTES))
        wait_a_little(run);
    bool failed = run->failed;
    if (!failed) {
        list_append(&run->batches, &batch->link);
        if (run->unsent == NULL) run->unsent = batch;
        run->waiting_bytes += batch->body.size;
        thread_wake(run->lanes);
    }
    thread_unlock(run->lanes);
    if (failed) free_batch(batch);
    return failed ? ERR_CLOSED : OK;
}

/* ---- the file ---- */

/* First pass. */
static enum err look(void *ctx, struct bytes raw)
{
    struct fill_run *run = ctx;
    if (run->terminal && cli_progress_due(&run->shown))
        fprintf(stderr, "\rchecked %s\033[K", cli_bytes((double)run->bytes).text);
    TRY(backup_structure_add(&run->structure, raw));
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&raw, UINT16_MAX, &entry)) == OK) {
        run->bytes += entry.value.bytes.size;
        if (entry.value.version > run->version) run->version = entry.value.version;
        TRY(source_look(&run->source, &entry));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

static struct batch *open_batch(struct fill_run *run)
{
    if (run->open == NULL) run->open = calloc(1, sizeof *run->open);
    return run->open;
}

/* A large value is a body of its own; its key stands in the parameters. */
static enum err send_alone(struct fill_run *run, const struct backup_entry *entry)
{
    run->read--; /* what is open ends before this one */
    TRY(push(run));
    run->read++;
    struct batch *batch = open_batch(run);
    if (batch == NULL) return ERR_NOMEM;
    struct bytes value = entry->value.bytes;
    struct bytes key = bytes_of(entry->key.at + 2, entry->key.size - 2);
    snprintf(batch->more, sizeof batch->more,
        "&bucket=%u&expires_ms=%lld&type=%u&key=", load_u16_be(entry->key.at),
        (long long)entry->value.expires_ms, entry->value.flags);
    if (!client_path_add(batch->more, sizeof batch->more, key)) return ERR_CORRUPT;
    TRY(buffer_append(&batch->body, value.at, value.size));
    return push(run);
}

static enum err send_entry(struct fill_run *run, const struct backup_entry *entry)
{
    if (entry->value.bytes.size > BATCH_BYTES) return send_alone(run, entry);
    struct batch *batch = open_batch(run);
    if (batch == NULL) return ERR_NOMEM;
    TRY(backup_entry_append(&batch->body, entry));
    bool once = load_u16_be(entry->key.at) == ONCE_BUCKET;
    return batch->body.size >= (once ? BATCH_BYTES_ONCE : BATCH_BYTES) ? push(run) : OK;
}

/* The others. */
static enum err send_entries(void *ctx, struct bytes raw)
{
    struct fill_run *run = ctx;
    enum source_part part = part_of(run->pass);
    struct backup_entry entry;
    enum err err;
    while ((err = backup_entry_next(&raw, UINT16_MAX, &entry)) == OK) {
        if (run->read++ < run->from) continue;
        err = source_take(&run->source, part, &entry, &run->room);
        if (err == OK) err = send_entry(run, &entry);
        if (err != OK && err != ERR_NOT_FOUND) return err;
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

/* ---- the whole ---- */

/* Numbered buckets are the same everywhere; the others are found by name, and made if wanted. One that is there with
 * another mode is refused. */
static bool find_buckets(struct fill_run *run, bool make)
{
    for (uint32_t id = run->only != NULL ? 0 : NODE_BUCKETS_NUMBERED; id < NODE_BUCKETS_MAX; id++) {
        struct source_bucket *bucket = &run->source.buckets[id];
        const struct bucket_settings *settings = &bucket->settings;
        uint64_t there;
        if (bucket->name[0] == '\0') continue;
        uint32_t kind =
            settings->mode | (uint32_t)settings->policy << 8 | (uint32_t)settings->tree << 16;
        if (!ask_step(
                run, &there, "bucket=%s&kind=%u%s", bucket->name, kind, make ? "" : "&make=no"))
            return false;
        run->has_new_ids = run->has_new_ids || bucket->there != there;
        bucket->there = (uint16_t)there;
    }
    return true;
}

/* Call before the lock, under which no empty database gives up its id. Until then, a database of the backup may lose
 * its id to a later bucket. */
static bool make_buckets(struct fill_run *run)
{
    enum { PASSES_MAX = 2 * NODE_BUCKETS_MAX / RECLAIMED_MAX };
    run->has_new_ids = true;
    for (int pass = 0; pass < PASSES_MAX && run->has_new_ids; pass++) {
        run->has_new_ids = false;
        if (!find_buckets(run, true)) return false;
    }
    return true;
}

/* The databases of a new cluster are gathered. Those of an older version, which does not know the step, are not. */
static bool keep_spread(struct fill_run *run, const char *name)
{
    return name[0] == '\0' || ask_step(run, NULL, "step=spread&bucket=%s", name) ||
        is_unknown_step(run);
}

/* Pages do not name their key, so what was together must be so before any arrives. It gets its old slot, and thus
 * shares a range with the same buckets. The layout that was asked for is set again `last`. */
static bool set_layouts(struct fill_run *run, bool last)
{
    for (uint16_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        struct source_bucket *bucket = &run->source.buckets[id];
        const struct bucket_settings *settings = &bucket->settings;
        const char *name = bucket->name;
        char place[16] = "";
        bool is_auto = settings->layout.wish == LAYOUT_AUTO;
        bool is_database =
            id < NODE_BUCKETS_NUMBERED || database_of_name(bytes_of_text(name), &(uint16_t){0});
        uint16_t slot = is_database ? SHARED_SLOT : map_slot(bytes_of_text(name));
        if (!last && (settings->together || (is_auto && bucket_set_has(&run->source.marked, id))))
            snprintf(place, sizeof place, "&slot=%u", settings->together ? settings->slot : slot);
        if (!last && is_database && is_auto && place[0] == '\0' && !keep_spread(run, name))
            return false;
        if (name[0] == '\0' || settings->mode != BUCKET_LEADER || (is_auto && place[0] == '\0'))
            continue;
        /* FT.CREATE has overtaken a spread, which the cluster was about to give up */
        bool stays = settings->together && bucket->has_index_records &&
            settings->layout.wish == LAYOUT_SPREAD;
        bool is_set = ask_step(run, NULL, "step=layout&bucket=%s&layout=%s%s", name,
            layout_wish_name(stays ? LAYOUT_TOGETHER : settings->layout.wish), place);
        bucket->is_gathered = is_set && settings->together;
        if (is_set) continue;
        /* older versions know only TOGETHER */
        if (strcmp(run->code, "bad_query") != 0 ||
            (!last && settings->together && !ask_step(run, NULL, "step=together&bucket=%s", name)))
            return false;
    }
    return true;
}

/* The backup's quotas are set last, so that they evict nothing before all is compared. The quotas that they will
 * replace are lifted first, for the same reason. */
static bool set_quotas(struct fill_run *run, bool lift)
{
    static const struct bucket_quota none = {.policy = QUOTA_NOEVICTION};
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        const struct source_bucket *bucket = &run->source.buckets[id];
        const struct bucket_quota *quota = &bucket->quota;
        if (!quota_is_set(quota)) continue;
        if (lift) quota = &none;
        if (!ask_step(run, NULL, "step=quota&bucket=%s&max_keys=%lld&max_bytes=%lld&eviction=%s",
                bucket->name, (long long)quota->most.of[QUOTA_KEYS],
                (long long)quota->most.of[QUOTA_BYTES], quota_policy_name(quota->policy)))
            return false;
    }
    return true;
}

/* Clients may still have ETags of the cluster that was backed up. */
static bool raise_versions(struct fill_run *run)
{
    uint64_t raised = !run->is_older;
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX && raised != 0; id++) {
        const struct source_bucket *bucket = &run->source.buckets[id];
        uint64_t floor = backup_version_floor(run->version + bucket->settings.layout.version_base,
            run->source.time_ms, cli_wall_ms());
        if (bucket->name[0] != '\0' && bucket->settings.mode == BUCKET_LEADER &&
            !ask_step(run, &raised, "step=versions&bucket=%s&floor=%llu", bucket->name,
                (unsigned long long)floor))
            return false;
    }
    if (raised == 0)
        fputs("warning: some nodes run an older version, so keep clients away until the restore "
              "has ended, and have them forget their ETags\n",
            stderr);
    return true;
}

/* A bucket keeps its quota if the backup has none for it. */
static bool check_quotas(struct fill_run *run)
{
    for (uint32_t id = 0; id < NODE_BUCKETS_MAX && !run->input->allow_eviction; id++) {
        const struct source_bucket *bucket = &run->source.buckets[id];
        const struct backup_bucket *size = &run->input->buckets[id];
        uint64_t evicts;
        if (bucket->name[0] == '\0' || size->keys == 0 || quota_is_set(&bucket->quota)) continue;
        /* a quota does not count the bucket's number in front of each key */
        uint64_t bytes = size->bytes - size->keys * sizeof(uint16_t);
        if (!ask_step(run, &evicts, "step=evicts&bucket=%s&max_keys=%llu&max_bytes=%llu",
                bucket->name, (unsigned long long)size->keys, (unsigned long long)bytes))
            return is_unknown_step(run);
        if (evicts == 0) continue;
        return text_refuse(run->detail, sizeof run->detail,
            "the quota of bucket %s would evict some of its %llu restored keys (%s), so nothing "
            "was changed; raise the quota, or accept that with --allow-eviction",
            bucket->name, (unsigned long long)size->keys, cli_bytes((double)bytes).text);
    }
    return true;
}

/* Asks whether the restore may begin, and changes nothing. */
static bool check_target(struct fill_run *run)
{
    if (run->only != NULL && run->only->there == BUCKET_ABSENT)
        return true; /* a dry run has not made it */
    if (run->only == NULL && !(find_buckets(run, false) && check_quotas(run))) return false;
    run->is_older = !ask_step(run, NULL, "step=look&lock=yes");
    run->locks = !run->is_older && !run->input->replace;
    return !run->is_older || is_unknown_step(run);
}

/* All ranges join. */
static bool begin(struct fill_run *run)
{
    const struct source *source = &run->source;
    /* in older formats no stream has released entries, claim queues or idempotent ids */
    bool has_new_streams = source->streams && run->info.format > BACKUP_FORMAT_USERS;
    char level[16] = ""; /* nodes before LEVEL_MODULE_TYPES refuse this parameter */
    if (source->type_level >= LEVEL_MODULE_TYPES)
        (void)snprintf(level, sizeof level, "&level=%u", source->type_level);
    if (ask_step(run, &run->from, "step=begin&time_ms=%lld&epoch=%llu%s%s%s%s%s",
            (long long)source->time_ms, (unsigned long long)source_epoch(source),
            source->collections ? "&collections=yes" : "", has_new_streams ? "&streams=yes" : "",
            source->users.size > 0 ? "&users=yes" : "", run->locks ? "&lock=yes" : "", level))
        return true;
    if (run->locks && strcmp(run->code, "unavailable") == 0)
        text_append(run->detail, sizeof run->detail,
            "; clients may get -LOADING until the restore is complete");
    /* what older versions say of parameters that they do not know */
    if (strstr(run->detail, "a restore takes ?step=") != NULL)
        snprintf(run->detail, sizeof run->detail,
            "%s runs an older version, which cannot %s: upgrade it first", run->node,
            source->collections || source->users.size > 0 ? "store all that the backup has"
                                                          : "compare what it is given");
    return false;
}

static enum err send_all(struct fill_run *run, struct backup_info *info)
{
    struct thread_config config = {.name = "restore", .run = lane, .ctx = run};
    struct backup_observer observer = {.ctx = run, .entries = send_entries};
    int started = 0;
    while (started < LANES && thread_start(&run->lanes[started], config) == OK)
        started++;
    enum err err = started == 0
        ? ERR_NOMEM
        : restore_read(run->input, NULL, observer, info, run->detail, sizeof run->detail);
    if (err == OK) err = push(run);
    thread_lock(run->lanes);
    run->ended = true;
    run->failed = run->failed || err != OK;
    thread_wake(run->lanes);
    while (!run->failed && run->batches.count > 0)
        wait_a_little(run);
    thread_unlock(run->lanes);
    for (int i = 0; i < started; i++)
        thread_join(&run->lanes[i]);
    LIST_EACH (&run->batches, struct batch, link, batch)
        free_batch(batch);
    free_batch(run->open);
    if (run->lane_detail[0] == '\0') return run->failed && err == OK ? ERR_CLOSED : err;
    memcpy(run->detail, run->lane_detail, sizeof run->detail);
    return ERR_CLOSED;
}

/* One pass over the file, from an entry on. */
static enum err send_pass(struct fill_run *run, enum pass pass, uint64_t from)
{
    struct backup_info info = {0};
    run->pass = pass;
    run->from = run->done = from;
    run->read = run->done_bytes = 0;
    run->ended = false;
    run->began = cli_now_s();
    run->progressed = client_running_s();
    enum err err = send_all(run, &info);
    if (run->terminal) fputs("\r\033[K", stderr);
    if (err != OK || info.checksum == run->info.checksum) return err;
    return err_explain(ERR_MISMATCH, run->detail, sizeof run->detail,
        "%s was changed while it was read; let nothing write to it", run->input->file);
}

/* An earlier run has compared the keys, and some may have expired since. */
static enum err count_compared(struct fill_run *run)
{
    struct backup_info info;
    TRY(restore_read(run->input, NULL, (struct backup_observer){.now_ms = cli_wall_ms()}, &info,
        run->detail, sizeof run->detail));
    run->keys =
        run->only != NULL ? run->input->buckets[run->only - run->source.buckets].keys : info.keys;
    return OK;
}

/* ---- one bucket: with --replace a new one is filled and compared first, and then takes its place ---- */

static void name_spare(const char *name, char spare[NODE_BUCKET_NAME_MAX + 1])
{
    enum { HASH_SIZE = 9 };
    if (snprintf(spare, NODE_BUCKET_NAME_MAX + 1, FILL_SPARE_PREFIX "%s", name) >
        NODE_BUCKET_NAME_MAX)
        snprintf(spare + NODE_BUCKET_NAME_MAX - HASH_SIZE, HASH_SIZE + 1, ".%08x",
            crc32c(0, name, strlen(name)));
}

/* What an earlier run has left may be of another time. */
static bool drop_spare(struct fill_run *run)
{
    char path[32 + NODE_BUCKET_NAME_MAX];
    uint64_t there;
    if (!ask_step(run, &there, "bucket=%s&make=no", run->only->name)) return false;
    snprintf(path, sizeof path, "/buckets/%s", run->only->name);
    struct client_request request = {
        .node = run->node, .path = path, .login = run->login, .remove = true};
    bool done = there == BUCKET_ABSENT || client_send(&request) == OK || request.status == 404;
    memcpy(run->detail, request.detail, sizeof run->detail);
    buffer_deinit(&request.answer);
    return done;
}

/* False: run->detail says why. */
static bool narrow(struct fill_run *run)
{
    struct restore_input *input = run->input;
    const char *name = run->bucket;
    char whole[sizeof run->id];
    uint64_t switched;
    uint16_t id = 0;
    while (id < NODE_BUCKETS_MAX && strcmp(run->source.buckets[id].name, name) != 0)
        id++;
    if (id == NODE_BUCKETS_MAX || (input->replace && input->buckets[id].keys == 0)) {
        return text_refuse(run->detail, sizeof run->detail,
            "this state has no %sbucket %s, so nothing was changed; choose an earlier one with "
            "--at or --before",
            id == NODE_BUCKETS_MAX ? "" : "keys in ", name);
    }
    source_narrow(&run->source, id);
    run->only = &run->source.buckets[id];
    run->info.users = 0;
    run->info.keys = input->buckets[id].keys;
    if (input->as != NULL) snprintf(run->only->name, sizeof run->only->name, "%s", input->as);
    if (!ask_step(run, &switched, "step=replaced&bucket=%s", run->only->name) &&
        strcmp(run->code, "busy") != 0) {
        if (strcmp(run->code, "bad_query") != 0) return false;
        return text_refuse(run->detail, sizeof run->detail,
            "one bucket can be restored only when all nodes run version 0.8.0; upgrade them");
    }
    if (!find_buckets(run, false) || !check_quotas(run)) return false;
    input->replace = input->replace && run->only->there != BUCKET_ABSENT;
    if (input->replace && bucket_set_has(&run->structure.broken_in, id)) {
        return text_refuse(run->detail, sizeof run->detail,
            "the keys named above are broken in this backup, so bucket %s was not changed; use "
            "another backup, or restore beside it with --as NAME",
            name);
    }
    if (input->replace) name_spare(name, run->only->name);
    if (input->replace) run->only->there = BUCKET_ABSENT;
    if (!input->operator.dry_run &&(
            (input->replace && !drop_spare(run)) || !find_buckets(run, true)))
        return false;
    memcpy(whole, run->id, sizeof whole);
    snprintf(run->id, sizeof run->id, FILL_SCOPE_PREFIX "%u-%u-%.40s", run->only->there, id, whole);
    return true;
}

static bool await_replaced(struct fill_run *run, uint64_t *switched_out)
{
    enum { POLL_US = 100000, POLLS_UNTOLD = 30 };
    for (int polls = 0; !ask_step(run, switched_out, "step=replaced&bucket=%s", run->bucket);
         polls++) {
        if (strcmp(run->code, "busy") != 0) return false;
        if (polls == POLLS_UNTOLD)
            fprintf(stderr,
                "the cluster is moving the keys into place, even if this command ends; `duramen "
                "status` shows the progress, and dropping the bucket %s cancels it\n",
                run->only->name);
        usleep(POLL_US);
    }
    return true;
}

/* The cluster goes on with it if this command ends. A bucket that is replaced has a new switch or a new number. */
static bool replace_bucket(struct fill_run *run)
{
    const char *name = run->bucket;
    uint64_t before, after, there, spare;
    if (run->keys == 0)
        return drop_spare(run) &&
            text_refuse(run->detail, sizeof run->detail,
                "all keys of that state have expired since, so bucket %s was not changed", name);
    if (!await_replaced(run, &before)) return false;
    /* a request that is repeated may find that the first has succeeded */
    bool has_begun = ask_step(run, NULL, "step=replace&bucket=%s", name);
    if (!await_replaced(run, &after) || !ask_step(run, &there, "bucket=%s&make=no", name) ||
        !ask_step(run, &spare, "bucket=%s&make=no", run->only->name))
        return false;
    if (there == run->only->there || (after != before && spare == BUCKET_ABSENT)) return true;
    return has_begun &&
        text_refuse(run->detail, sizeof run->detail,
            "the cluster has aborted the replacement, for lack of disk space or because a bucket "
            "was changed");
}

/* The newest point moves, as does "10min ago", so the same command would restore another state. */
static bool is_newest_point(const struct restore_input *input)
{
    return input->chain.time_ms != 0 && (input->at == NULL || strstr(input->at, "ago") != NULL) &&
        input->before == NULL;
}

static int refuse(struct fill_run *run)
{
    bool holds_keys = strstr(run->detail, "holds keys") != NULL;
    if (holds_keys && run->input->as != NULL)
        snprintf(run->detail, sizeof run->detail,
            "bucket %s holds keys; give --as another name, or drop or flush it", run->input->as);
    return cli_fail(run->code, "%s%s", run->detail,
        holds_keys && is_newest_point(run->input)
            ? ". To resume an interrupted restore, give --at the time that it printed"
            : "");
}

/* All of the file is sound. */
static int fill(struct fill_run *run)
{
    const struct backup_info *checked = &run->info;
    char parameters[64];
    uint64_t entries = checked->entries;
    if (run->bucket != NULL && !narrow(run)) return cli_fail(run->code, "%s", run->detail);
    if (!check_target(run)) return refuse(run);
    if (run->input->operator.dry_run) return restore_finish(run->input, checked, &run->structure);
    if (!make_buckets(run) || !begin(run)) return refuse(run);
    uint64_t from = run->from;
    if (from > 0)
        fprintf(stderr, "resuming after %llu of %llu entries\n",
            (unsigned long long)(from < entries ? from : entries), (unsigned long long)entries);
    bool is_prepared = find_buckets(run, true) && raise_versions(run) && set_layouts(run, false) &&
        set_quotas(run, true);
    enum err err = is_prepared ? OK : ERR_CLOSED;
    if (err == OK && from < entries) err = send_pass(run, PASS_DATA, from);
    /* expiry of large values, jobs and chores change it: once they are there, it was compared */
    if (err == OK && from <= entries) err = send_pass(run, PASS_CHECK, 0);
    for (enum pass pass = PASS_LARGE; pass <= PASS_JOBS && err == OK; pass++) {
        uint64_t before = part_of(pass) * entries, begun = from > before ? from - before : 0;
        if (run->source.parts[part_of(pass)] > 0 && begun < entries)
            err = send_pass(run, pass, begun);
    }
    if (err == OK && from > entries) err = count_compared(run);
    if (err == OK && !(set_quotas(run, false) && set_layouts(run, true))) err = ERR_CLOSED;
    snprintf(parameters, sizeof parameters, "step=end&done=%llu%s",
        SOURCE_PARTS * (unsigned long long)entries, run->locks ? "&lock=yes" : "");
    /* with the last request, for they may not allow another */
    struct bytes users = checked->users > 0 ? buffer_view(&run->source.users) : (struct bytes){0};
    if (err != OK || ask_patiently(run, parameters, users, NULL, run->detail) != 200 ||
        (run->input->replace && !replace_bucket(run))) {
        bool needs_time = is_newest_point(run->input);
        cli_complain("the restore is not complete%s: %s; run the same command again to resume%s%s",
            run->locks ? ", and clients get -LOADING until it is" : "",
            run->detail[0] != '\0' ? run->detail : err_text(err), needs_time ? ", with --at " : "",
            needs_time ? time_text(run->input->chain.time_ms).text : "");
        return err == ERR_CORRUPT ? CLI_DAMAGED : CLI_FAILED;
    }
    restore_note_times(run->input, checked);
    if (checked->users > 0)
        fprintf(stderr,
            "the backup's %llu users are restored, and replace those of the same names\n",
            (unsigned long long)checked->users);
    if (run->structure.broken > 0) return backup_structure_complain(&run->structure, true);
    if (checked->keys > run->keys)
        fprintf(stderr,
            "%llu keys of the backup have expired since, or were evicted by the quota of their "
            "bucket\n",
            (unsigned long long)(checked->keys - run->keys));
    if (output_json()) {
        struct backup_info restored = *checked;
        restored.keys = run->keys;
        return restore_print_json(run->input, run->node, &restored, "restored");
    }
    if (run->only != NULL) {
        const char *name = run->input->replace ? run->bucket : run->only->name;
        printf(
            "%s: restored bucket %s, %llu keys\n", run->node, name, (unsigned long long)run->keys);
        return CLI_DONE;
    }
    printf("%s: restored, %llu entries as of LSN %llu, %s, %llu keys\n", run->node,
        (unsigned long long)entries, (unsigned long long)checked->end_lsn,
        cli_bytes((double)run->bytes).text, (unsigned long long)run->keys);
    return CLI_DONE;
}

/* One node is stayed with, as the steps of a restore build on each other. */
static int fill_through_node(struct fill_run *run, struct operator_input *input)
{
    const struct backup_info *info = &run->info;
    struct client_request request = {.path = "/health/live"};
    if (!operator_send(input, &request)) return CLI_FAILED;
    buffer_deinit(&request.answer);
    run->node = operator_node(input);
    run->login = operator_login(input);
    run->source.ranges = info->ranges;
    run->source.time_ms = info->time_ms;
    for (uint32_t id = 0; id < NODE_BUCKETS_NUMBERED; id++)
        snprintf(run->source.buckets[id].name, sizeof run->source.buckets->name, "%u", id);
    snprintf(run->id, sizeof run->id, "%s%08x%08llx", info->cluster_id, info->checksum,
        (unsigned long long)info->end_lsn);
    return fill(run);
}

int cli_fill(struct restore_input *input)
{
    char detail[512] = "";
    if (strcmp(input->file, "-") == 0 && !input->operator.dry_run) {
        return cli_error(CLI_USAGE,
            "a cluster cannot be filled from standard input, as the backup is read "
            "several times; save it, and give --in FILE");
    }
    struct fill_run *run = calloc(1, sizeof *run);
    if (run == NULL) return CLI_FAILED;
    run->input = input;
    run->structure.refuses_partial = !input->allow_partial;
    run->structure.buckets = input->buckets;
    run->structure.only = run->bucket = input->operator.bucket;
    run->terminal = isatty(STDERR_FILENO) != 0;
    struct backup_observer observer = {.ctx = run, .entries = look, .point = &run->structure.point};
    input->cache.copies = !input->operator.dry_run;
    enum err err = restore_read(input, NULL, observer, &run->info, detail, sizeof detail);
    int code = err == ERR_CORRUPT ? CLI_DAMAGED : CLI_FAILED;
    if (run->terminal) fputs("\r\033[K", stderr);
    if (err == OK) err = backup_structure_accept(&run->structure, detail, sizeof detail);
    if (backup_structure_end(&run->structure, err, detail, input->key, &run->info))
        code = fill_through_node(run, &input->operator);
    source_deinit(&run->source);
    buffer_deinit(&run->room.value);
    free(run);
    return code;
}

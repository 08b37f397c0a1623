#include "exec/call/build.h"

#include <stdlib.h>

#include "base/hash.h"
#include "cluster/node/chore.h"
#include "cluster/node/level.h"
#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/scratch.h"
#include "exec/call/waiter.h"

/* The result is written under a new id. Until the command takes it, it belongs to a sweep chore that is postponed while
 * the work goes on. So after a crash, a change of leader, or if the client leaves, the usual garbage collection removes
 * it. Nothing new is stored, and nothing is recovered: the command begins again.
 *
 * Holding writes back only ensures progress. Expiry, eviction and FLUSHDB can still change a source; the versions of
 * the sources show that, and the command begins another build. A transaction that has written a source itself would
 * do so again, so its build fails. After any failure the command runs in one piece, as a long command (busy.h).
 *
 * A build logs its result, and its transaction starts over. So a command whose result may be a scratch value skips its
 * build, and runs in one piece. Only if the transaction then exceeds a limit does it start over, with builds.
 *
 * Only one client or RPC has builds at a time. That bounds their memory, and no two wait for each other. */

enum {
    BUILDS_MAX = 17, /* for one command or transaction, including outdated ones and a marker */
    MEMORY_LEAST = 16 << 20, /* all builds may use half of --memory, within these bounds */
    MEMORY_MOST = 256 << 20,
    BYTES_PER_STEP = 8, /* that a slice copies */
    KEEP_MS = 15000, /* for which a slice postpones the chore */
    REST_TURNS = 3, /* in which the writes that have waited run */
};

enum stage { STAGE_NEW, STAGE_RUNNING, STAGE_READY, STAGE_OUTDATED, STAGE_FAILED, STAGE_QUEUED };

/* What a slice changes; it is restored if the slice is aborted. */
struct position {
    alignas(uint64_t) uint8_t state[BUILD_STATE_SIZE];
    uint16_t range; /* of the result */
    bool finished, keeps_memory;
};

struct build {
    struct waiter waiter; /* ends a build whose command no longer asks for it */
    struct list_link link;
    uint16_t origin; /* and id, of the RPC; unless the waiter has a client */
    uint64_t id;
    enum stage stage;
    struct build_request request;
    uint16_t bucket;
    bool in_script, replays; /* as in its call */
    bool found; /* by a run of its command, once it was ready */
    bool follows_writes; /* of its own transaction */
    bool ends_skipping; /* it has no request, and only marks that builds_start_over() was called */
    struct buffer sources; /* u16 bucket and key, for each */
    uint64_t stamp; /* stamp_of() when the command asked */
    ticket_t ticket; /* of the last slice */
    uint64_t spent_ns; /* in all slices */
    struct work *memory;
    uint32_t memory_size, memory_max; /* the limit is for all builds together */
    struct position position;
    /* The result, as the last slice has left it: */
    struct buffer value;
    uint8_t flags;
    struct buffer left; /* what collection_copy_parts() still has to do */
    int64_t due_ms; /* of the chore; 0: there is none */
    struct bytes argv[];
};

/* One slice; call->build points here. */
struct build_slice {
    struct build *build;
    uint64_t checks, end_steps; /* of build_goes_on() */
    struct part_store parts;
    struct collection *target; /* NULL: it is not open */
    struct value value; /* of the result after the slice; no bytes: as before */
    struct bytes left;
};

static void free_memory(struct build *build)
{
    void *spare = NULL;
    if (build->memory != NULL) work_end(build->memory, &spare);
    free(spare);
    builds_of(build->waiter.host)->memory -= build->memory_size;
    build->memory = NULL;
    build->memory_size = 0;
}

static void on_end(struct waiter *waiter)
{
    struct build *build = (struct build *)waiter;
    struct builds *builds = builds_of(waiter->host);
    if (build->stage != STAGE_QUEUED) {
        builds->count--;
        builds->rest_turns = REST_TURNS;
    }
    waiter->host->wake(waiter->host->ctx);
    list_remove(&build->link);
    free_memory(build);
    buffer_deinit(&build->sources);
    buffer_deinit(&build->value);
    buffer_deinit(&build->left);
}

static const struct waiter_kind kind = {.end = on_end, .wake = waiter_end, .per_command = true};

/* ---- sources ---- */

void build_add_source(struct buffer *sources, uint16_t bucket, struct bytes key)
{
    codec_put_u16(sources, bucket);
    codec_put_text(sources, key);
}

static bool next_source(struct codec_reader *reader, uint16_t *bucket_out, struct bytes *key_out)
{
    if (reader->rest.size == 0) return false;
    *bucket_out = codec_get_u16(reader);
    *key_out = codec_get_text(reader);
    return true;
}

/* Returns a hash that changes with the versions, layouts and leaders of the sources. 0: this node cannot use them. */
static uint64_t stamp_of(struct node *node, enum node_view view, const struct buffer *sources)
{
    struct codec_reader reader = {.rest = buffer_view(sources)};
    uint64_t stamp = node_alone(node);
    uint16_t bucket;
    for (struct bytes key; next_source(&reader, &bucket, &key);) {
        uint16_t range = node_range_of(node, bucket, key);
        struct value value;
        if (!node_serves(node, range) || node_bucket_access(node, bucket) != NODE_ACCESS_OPEN)
            return 0;
        enum err err = node_get_in(node, view, range, bucket, key, &value);
        const uint64_t facts[] = {(uint64_t)err, err == OK ? value.version : 0,
            node_term(node, range), node_bucket_layout(node, bucket)};
        stamp = hash64(stamp, bytes_of(facts, sizeof facts));
    }
    return stamp | 1;
}

bool builds_hold(const struct op_host *host, uint16_t bucket, struct bytes key)
{
    LIST_EACH (&builds_of(host)->all, struct build, link, build) {
        struct codec_reader reader = {.rest = buffer_view(&build->sources)};
        uint16_t held_bucket;
        for (struct bytes held;
            build->stage <= STAGE_READY && next_source(&reader, &held_bucket, &held);) {
            if (held_bucket == bucket && bytes_equal(held, key)) return true;
        }
    }
    return false;
}

/* ---- the chore that owns the result ---- */

static uint16_t chore_bucket(const struct build *build)
{
    return (uint16_t)(NODE_CHORE_BUCKETS + build->bucket);
}

/* The chore has not begun to remove parts, and no flush or command has taken it. */
static bool has_chore(const struct build *build)
{
    struct node *node = build->waiter.host->node;
    uint8_t key[PART_KEY_SIZE];
    struct value chore;
    return build->due_ms != 0 && node_serves(node, build->position.range) &&
        node_bucket_access(node, build->bucket) == NODE_ACCESS_OPEN &&
        node_get_in(node, NODE_PENDING, build->position.range, chore_bucket(build),
            build_chore_key(build->value.at, key), &chore) == OK &&
        chore.expires_ms == build->due_ms;
}

static bool is_current(const struct build *build, enum node_view view)
{
    if (stamp_of(build->waiter.host->node, view, &build->sources) != build->stamp) return false;
    return build->due_ms == 0 || has_chore(build);
}

/* Deletes a result that will not be taken, so that it stops counting against a quota. Else its chore will. */
static void discard_result(const struct build *build)
{
    struct node *node = build->waiter.host->node;
    uint16_t range = build->position.range;
    uint8_t key[PART_KEY_SIZE];
    struct value chore = {.bytes = buffer_view(&build->value),
        .flags = build->flags,
        .expires_ms = node_now_ms(node)};
    if (!has_chore(build) ||
        node_admit_removal(node, 2 * effect_size(sizeof key, chore.bytes.size)) != OK)
        return;
    node_txn_begin(node);
    (void)node_txn_end(node,
        node_delete_in(node, range, chore_bucket(build), build_chore_key(build->value.at, key)) &&
            node_put_value(
                node, range, chore_bucket(build), chore_deleted_key(build->value.at, key), &chore));
}

/* ---- within a slice ---- */

bool build_goes_on(struct call *call, uint64_t steps)
{
    struct build_slice *slice = call->build;
    if (slice == NULL) return true;
    struct work *work = call_work(call);
    if (work == NULL || !work_spend(work, steps)) return false;
    if (slice->checks++ == 0) slice->end_steps = work_steps(work) + slice_steps(call->host);
    return slice->checks <= 2 || work_steps(work) < slice->end_steps;
}

void *build_allocate(struct call *call, size_t size)
{
    struct build *build = call->build->build;
    struct builds *builds = builds_of(call->host);
    if (build->memory == NULL) build->memory = work_begin(0, &(void *){NULL});
    bool fits = build->memory != NULL && size < build->memory_max - builds->memory;
    void *at = fits ? work_take(build->memory, size) : NULL;
    if (at == NULL && call->answer.error == ANSWER_SOUND) reply_no_memory(call);
    if (at == NULL) return NULL;
    build->memory_size += (uint32_t)size;
    builds->memory += (uint32_t)size;
    return at;
}

static void open_store(struct call *call, struct bytes key)
{
    struct position *position = &call->build->build->position;
    position->range = node_range_of(call->node, call->bucket, key);
    call->build->parts =
        part_store_of(call->host, NODE_PENDING, position->range, call->bucket, key);
}

struct collection *build_target(struct call *call, struct bytes key, uint8_t type)
{
    struct build_slice *slice = call->build;
    struct value value = {.bytes = buffer_view(&slice->build->value), .flags = slice->build->flags};
    struct work *work = call_work(call);
    ASSERT(slice->target == NULL);
    if (value.bytes.size == 0) value.flags = type;
    open_store(call, key);
    return slice->target = work == NULL ? NULL : collection_open(work, &slice->parts.store, &value);
}

/* Copies the next parts byte for byte, each page before those that it refers to. True: the copy was complete. */
static bool copy_source(struct call *call, struct bytes key)
{
    struct build_slice *slice = call->build;
    struct build *build = slice->build;
    struct codec_reader reader = {.rest = buffer_view(&build->sources)};
    if (build->value.size > 0 && build->left.size == 0) return true;
    uint16_t bucket = codec_get_u16(&reader);
    struct bytes from = codec_get_text(&reader);
    struct part_store parts = part_store_of(
        call->host, NODE_PENDING, node_range_of(call->node, bucket, from), bucket, from);
    struct work *work = call_work(call);
    struct value source;
    enum err err = node_get_in(call->node, NODE_PENDING, parts.range, bucket, from, &source);
    if (err == OK && (source.flags & VALUE_LARGE) == 0) err = ERR_UNSUPPORTED;
    if (err != OK) reply_unreadable(call, err);
    uint8_t *header = err == OK && work != NULL ? work_take(work, source.bytes.size) : NULL;
    if (header == NULL) return false;
    open_store(call, key);
    memcpy(header, build->value.size > 0 ? build->value.at : source.bytes.at, source.bytes.size);
    struct bytes left =
        build->value.size > 0 ? buffer_view(&build->left) : collection_roots(work, &source);
    if (work_error(work) != OK) return false;
    if (build->value.size == 0) slice->parts.store.new_id(&slice->parts.store, header);
    slice->value =
        (struct value){.bytes = bytes_of(header, source.bytes.size), .flags = source.flags};
    slice->left = collection_copy_parts(work, &parts.store, source.bytes.at, &slice->parts.store,
        header, left, slice_steps(call->host) * BYTES_PER_STEP);
    return false;
}

struct collection *build_target_copy(struct call *call, struct bytes key)
{
    return copy_source(call, key) ? build_target(call, key, 0) : NULL;
}

void build_finish(struct call *call, bool keeps_memory)
{
    call->build->build->position.finished = true;
    call->build->build->position.keeps_memory = keeps_memory;
}

/* ---- running slices ---- */

/* As node_admit(). The result counts against a quota beside its source, and must not cause evictions. */
static enum err admit(const struct build *build, size_t bytes)
{
    if (!exec_hooks.quota_has_room(build->waiter.host, build->bucket, bytes)) return ERR_FULL;
    return node_admit(build->waiter.host->node, bytes);
}

static bool assign(struct buffer *buffer, struct bytes bytes)
{
    buffer_reset(buffer, SIZE_MAX);
    return buffer_append(buffer, bytes.at, bytes.size) == OK;
}

/* Saves what the slice has made of the result, and postpones its chore. ERR_AGAIN: there is no room now. */
static enum err save_result(struct build_slice *slice)
{
    struct build *build = slice->build;
    struct node *node = build->waiter.host->node;
    struct value chore = {.bytes = buffer_view(&build->value), .flags = build->flags};
    uint8_t key[PART_KEY_SIZE];
    int64_t due_ms = node_now_ms(node) + KEEP_MS;
    bool changed = slice->value.bytes.size > 0;
    /* a slice that only postpones the chore may have changed its memory, so it must not be repeated */
    if (!changed &&
        (build->due_ms == 0 || due_ms - build->due_ms < KEEP_MS / 2 ||
            admit(build, chore.bytes.size) != OK))
        return OK;
    if (changed) chore = slice->value;
    if ((chore.flags & VALUE_LARGE) != 0) {
        chore.expires_ms = due_ms;
        if (!node_put_value(node, build->position.range, chore_bucket(build),
                build_chore_key(chore.bytes.at, key), &chore))
            return ERR_FULL;
        if (changed) TRY(admit(build, slice->parts.written + chore.bytes.size));
        build->due_ms = due_ms;
    }
    if (!changed) return OK;
    build->flags = chore.flags;
    return assign(&build->value, chore.bytes) && assign(&build->left, slice->left) ? OK : ERR_NOMEM;
}

/* Runs the command's function without its events and statistics. Those belong to the run that takes the result. */
static void run_command(struct call *call)
{
    struct op_host *host = call->host;
    uint32_t notifies = host->notifies;
    uint64_t found = host->keys_found, missed = host->keys_missed;
    host->notifies = 0;
    call->command->run(call);
    host->notifies = notifies;
    host->keys_found = found;
    host->keys_missed = missed;
}

static void run_slice(struct build *build)
{
    struct op_host *host = build->waiter.host;
    struct buffer reply = {0};
    struct op_client client = {.host = host, .out = &reply, .dialect = 2, .bucket = build->bucket};
    struct build_slice slice = {.build = build};
    const struct command *command = build->request.command;
    struct call call =
        client_call(&client, command != NULL ? command : command_find(bytes_of_text("copy")),
            build->request.argc, build->argv);
    const struct position before = build->position;
    uint64_t start_ns = op_clock_ns(host);
    call.view = NODE_PENDING;
    call.in_script = build->in_script;
    call.replays = build->replays;
    call.build = &slice;
    node_txn_begin(host->node);
    if (!before.finished && command != NULL) run_command(&call);
    if (!before.finished && command == NULL && copy_source(&call, call.argv[0]))
        build_finish(&call, false);
    if (slice.target != NULL) (void)collection_save(slice.target, &slice.value);
    struct work *work = call_work(&call);
    enum err err =
        call.answer.error == ANSWER_SOUND && work_error(work) == OK ? save_result(&slice) : OK;
    call_close_collections(&call, 0);
    ticket_t ticket = node_txn_end(host->node, err == OK && call.answer.error == ANSWER_SOUND);
    if (call.answer.error != ANSWER_SOUND || (err != OK && err != ERR_AGAIN)) {
        build->stage = STAGE_FAILED;
    } else if (err == ERR_AGAIN) {
        build->position = before;
    } else {
        build->ticket = ticket;
        build->stage = build->position.finished ? STAGE_READY : STAGE_RUNNING;
    }
    build->spent_ns += op_clock_ns(host) - start_ns;
    if (err == OK && !before.finished) host->wake(host->ctx);
    buffer_deinit(&reply);
}

/* One slice at a time is on its way to the disk, so that other writes to the range do not queue behind many. */
static bool has_room(const struct build *build)
{
    struct op_host *host = build->waiter.host;
    if (build->ticket != 0 && node_ticket(host->node, build->ticket) == TICKET_WAITING)
        return false;
    const struct command *command = build->request.command;
    return (command != NULL && !command_has(command, COMMAND_WRITE)) ||
        node_admit(host->node, slice_steps(host) * BYTES_PER_STEP) != ERR_AGAIN;
}

static void on_turn(struct op_host *host)
{
    struct builds *builds = builds_of(host);
    if (builds->count == 0 && builds->rest_turns == 0) return;
    bool wakes = builds->count == 0;
    if (wakes) builds->rest_turns--;
    LIST_EACH (&builds->all, struct build, link, build) {
        enum stage before = build->stage;
        if (before > STAGE_READY) continue;
        if (is_current(build, NODE_PENDING)) {
            if (has_room(build)) run_slice(build);
        } else if (before == STAGE_NEW && build->follows_writes) {
            build->stage = STAGE_FAILED;
        } else {
            build->stage = STAGE_OUTDATED;
        }
        if (build->stage == before || build->stage < STAGE_READY) continue;
        if (build->stage != STAGE_READY || !build->position.keeps_memory) free_memory(build);
        if (build->stage != STAGE_READY) discard_result(build);
        wakes = true;
    }
    if (wakes) node_wake(host->node, NODE_AWAITS_BUILD);
    if (wakes) host->wake(host->ctx);
}

struct module build_module = {.turn = on_turn};

/* ---- commands that wait ---- */

static bool is_of(const struct build *build, const struct op_client *client,
    const struct node_execution *execution)
{
    if (execution == NULL) return build->waiter.client == client;
    return build->waiter.client == NULL && build->origin == execution->origin &&
        build->id == execution->id;
}

static bool has_to_wait(const struct call *call)
{
    if (call->execution != NULL) call->execution->awaits = NODE_AWAITS_BUILD;
    return true;
}

static void keep_alive(struct build *build)
{
    struct op_host *host = build->waiter.host;
    waiter_sleep(&build->waiter, op_clock_ns(host) + 2 * host->deadline_ns, AWAITS_NOTHING);
}

/* Appends a build of the call's client or RPC. NULL: no memory. */
static struct build *append(const struct call *call, enum stage stage, size_t size)
{
    const struct node_execution *execution = call->execution;
    struct build *build =
        waiter_new(&kind, size, call->host, execution == NULL ? call->client : NULL);
    if (build == NULL) return NULL;
    list_append(&builds_of(call->host)->all, &build->link);
    if (stage != STAGE_QUEUED) builds_of(call->host)->count++;
    build->stage = stage;
    build->origin = execution != NULL ? execution->origin : 0;
    build->id = execution != NULL ? execution->id : 0;
    keep_alive(build);
    return build;
}

/* The call needs a build, and may not begin one now. */
static bool is_out_of_turn(const struct call *call)
{
    LIST_EACH (&builds_of(call->host)->all, struct build, link, build) {
        if (build->stage != STAGE_QUEUED) return !is_of(build, call->client, call->execution);
    }
    return builds_of(call->host)->rest_turns > 0;
}

static bool writes_source(const struct op_host *host, uint16_t bucket,
    const struct command *command, uint32_t argc, const struct bytes *argv)
{
    struct key_list keys;
    if (!command_has(command, COMMAND_WRITE) || !command_keys(command, argc, argv, &keys))
        return false;
    for (uint32_t i = 0; i < keys.count; i++) {
        if (builds_hold(host, bucket, key_list_at(&keys, i))) return true;
    }
    return false;
}

bool builds_allow(const struct call *call)
{
    bool waits = false, is_owner = false;
    LIST_EACH (&builds_of(call->host)->all, struct build, link, build) {
        if (!is_of(build, call->client, call->execution)) continue;
        keep_alive(build);
        is_owner = build->stage != STAGE_QUEUED;
        waits = waits || build->stage < STAGE_READY;
        /* a queued command might work for long before it finds again that it needs a build */
        if (!is_owner && is_out_of_turn(call)) return !has_to_wait(call);
        if (!is_owner) waiter_end(&build->waiter);
    }
    if (!is_owner) {
        waits = writes_source(call->host, call->bucket, call->command, call->argc, call->argv);
        QUEUE_EACH (call->client, queued) {
            waits = waits ||
                (command_has(call->command, COMMAND_EXEC) &&
                    writes_source(
                        call->host, queued->bucket, queued->command, queued->argc, queued->argv));
        }
    }
    return !(waits && has_to_wait(call));
}

void builds_end(struct op_host *host, const struct node_execution *execution)
{
    LIST_EACH (&builds_of(host)->all, struct build, link, build) {
        if (is_of(build, NULL, execution)) waiter_end(&build->waiter);
    }
}

/* ---- beginning and taking ---- */

static bool is_for(const struct build *build, const struct call *call, struct build_request request)
{
    bool same = is_of(build, call->client, call->execution) && build->bucket == call->bucket &&
        build->request.command == request.command && build->request.argc == request.argc;
    for (uint32_t i = 0; same && i < request.argc; i++)
        same = bytes_equal(build->argv[i], request.argv[i]);
    return same;
}

struct build *build_find(struct call *call, struct build_request request)
{
    if (call->build != NULL) return call->build->build;
    LIST_EACH (&builds_of(call->host)->all, struct build, link, build) {
        if (build->stage != STAGE_READY || !is_for(build, call, request) ||
            !is_current(build, call->view))
            continue;
        build->found = true;
        call->host->sliced_ns += build->spent_ns - call->sliced_ns;
        call->sliced_ns = build->spent_ns;
        return build;
    }
    return NULL;
}

void *build_state(struct build *build)
{
    return build->position.state;
}

bool build_take(const struct build *build, struct value *value_out)
{
    uint8_t key[PART_KEY_SIZE];
    ASSERT(build->stage == STAGE_READY);
    *value_out = (struct value){.bytes = buffer_view(&build->value), .flags = build->flags};
    return build->due_ms == 0 ||
        node_delete_in(build->waiter.host->node, build->position.range, chore_bucket(build),
            build_chore_key(build->value.at, key));
}

static bool has_started_over(const struct call *call)
{
    LIST_EACH (&builds_of(call->host)->all, struct build, link, build) {
        if (build->ends_skipping && is_of(build, call->client, call->execution)) return true;
    }
    return false;
}

bool build_is_skipped(const struct call *call)
{
    return call->skipped_builds != NULL && !has_started_over(call) &&
        (call->queued == NULL || scratch_may_follow(call->queued));
}

bool builds_start_over(const struct call *call, uint32_t skipped)
{
    if (skipped == 0 || skipped >= BUILDS_MAX || has_started_over(call)) return false;
    bool is_queued = is_out_of_turn(call);
    struct build *build = append(call, is_queued ? STAGE_QUEUED : STAGE_FAILED, sizeof *build);
    if (build == NULL) return false;
    build->ends_skipping = true;
    call->host->wake(call->host->ctx);
    return !is_queued || has_to_wait(call);
}

bool builds_may_help(const struct call *call, size_t written)
{
    return has_started_over(call) || node_txn_overdraw(call->node, written, BUILDS_MAX);
}

bool builds_are_needed(const struct call *call)
{
    if (node_txn_end_overdraft(call->node)) return false;
    (void)builds_start_over(call, 1); /* without memory, it fails in the same way again */
    return true;
}

bool build_may_begin(const struct call *call, struct build_request request)
{
    const struct builds *builds = builds_of(call->host);
    if (node_level(call->node) < LEVEL_BULK ||
        (call->execution == NULL && call->client->door == NULL))
        return false;
    if (is_out_of_turn(call)) return true;
    LIST_EACH (&builds->all, struct build, link, build) {
        bool same = is_for(build, call, request);
        /* a script that gives other arguments on each run would never take its result */
        bool passed_over = !same && build->stage == STAGE_READY && !build->found &&
            build->in_script && call->in_script && build->request.command == request.command;
        if (passed_over || (same && build->stage == STAGE_FAILED)) return false;
    }
    return builds->count < BUILDS_MAX;
}

bool build_begin(
    const struct call *call, struct build_request request, const struct buffer *sources)
{
    struct builds *builds = builds_of(call->host);
    if (sources->failed || !build_may_begin(call, request)) return false;
    if (build_is_skipped(call)) {
        ++*call->skipped_builds;
        return false;
    }
    uint64_t stamp = stamp_of(call->node, NODE_PENDING, sources);
    if (stamp == 0) return false;
    if (is_out_of_turn(call))
        return append(call, STAGE_QUEUED, sizeof(struct build)) != NULL && has_to_wait(call);
    LIST_EACH (&builds->all, struct build, link, build) {
        if (build->stage < STAGE_READY) return has_to_wait(call);
        bool same = is_for(build, call, request);
        /* a read of committed state waits until that is what the build has read */
        if (same && build->stage == STAGE_READY && is_current(build, NODE_PENDING))
            return has_to_wait(call);
    }
    size_t size = sizeof(struct build) + request.argc * sizeof(struct bytes) +
        arguments_size(request.argc, request.argv);
    struct build *build = append(call, STAGE_NEW, size);
    if (build == NULL) return false;
    if (!assign(&build->sources, buffer_view(sources))) {
        waiter_end(&build->waiter);
        return false;
    }
    arguments_copy(build->argv, request.argc, request.argv);
    build->request = (struct build_request){request.command, request.argc, build->argv};
    build->bucket = call->bucket;
    build->in_script = call->in_script;
    build->replays = call->replays;
    build->follows_writes = call->in_exec;
    build->stamp = stamp;
    struct engine_stats stats;
    engine_stats(node_engine(call->node), &stats);
    uint64_t half = stats.memory_limit / 2 > MEMORY_LEAST ? stats.memory_limit / 2 : MEMORY_LEAST;
    build->memory_max = half < MEMORY_MOST ? (uint32_t)half : MEMORY_MOST;
    call->host->wake(call->host->ctx);
    return has_to_wait(call);
}

#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/refuse.h"
#include "modules/jobs/job.h"
#include "modules/jobs/language/schedule.h"

/* A program over the keys of a command.
 *
 * What it writes is kept beside the transaction until it has returned: so a program that fails leaves nothing behind,
 * not even within MULTI, whose other commands stay. Strings are kept here, and collections by the call. */

/* What has become of a key. */
enum slot_state { SLOT_AS_IT_WAS, SLOT_PUT, SLOT_REMOVED, SLOT_OPEN };
struct slot {
    enum slot_state state;
    uint32_t first; /* the first key of the same name, whose slot holds for all */
    uint8_t *at;
    size_t size;
    struct collection *collection; /* SLOT_OPEN; it has elements */
    int64_t expires_ms;
};

struct run {
    struct call *call;
    const struct job_input *input;
    size_t bytes; /* of all values that are put */
    char score[SCORE_TEXT_MAX];
    struct slot slots[JOB_KEYS_MAX];
};

/* ---- what to run ---- */

enum {
    KEYS_WORD = JOB_NAME + 1,
    FIRST_KEY = JOB_NAME + 3
}; /* the number of keys is between them */

bool job_is_keyless(const struct call *call)
{
    int64_t count;
    return command_has(call->command, COMMAND_JOB) && argument_is(call->argv[KEYS_WORD], "keys") &&
        bytes_integer(call->argv[FIRST_KEY - 1], &count) && count == 0 &&
        (call->argc == FIRST_KEY || argument_is(call->argv[FIRST_KEY], "args"));
}

bool job_input_of(struct call *call, struct job_input *input_out)
{
    struct key_list keys = {0};
    struct job_input input = {0};
    if (!job_is_keyless(call) &&
        (!argument_is(call->argv[KEYS_WORD], "keys") ||
            !command_keys(call->command, call->argc, call->argv, &keys)))
        return refuse(call,
            "after the job's name write KEYS, the number of keys, the keys, and optionally ARGS "
            "and the arguments");
    uint32_t last = FIRST_KEY + keys.count - 1;
    input.keys = call->argv + FIRST_KEY;
    input.key_count = keys.count;
    if (last + 1 < call->argc) { /* ARGS */
        input.args = call->argv + last + 2;
        input.arg_count = call->argc - last - 2;
    }
    if (input.key_count > JOB_KEYS_MAX || input.arg_count > JOB_ARGS_MAX)
        return refuse(call, "a job takes at most 128 keys and 128 arguments");
    *input_out = input;
    return true;
}

bool job_work_of(struct call *call, struct job_work *work_out)
{
    if (!job_get_text(call->argv[JOB_NAME], &work_out->name, &work_out->text)) {
        struct bytes name = call->argv[JOB_NAME];
        return reply_error(call,
            "there is no job '%.*s'; JOB DEFINE makes one (an executable runs only in JOB RUN, "
            "outside MULTI)",
            (int)(name.size < JOB_NAME_MAX ? name.size : JOB_NAME_MAX), (const char *)name.at);
    }
    return job_input_of(call, &work_out->input);
}

/* ---- its keys ---- */

static struct slot *slot_of(struct run *run, uint32_t key)
{
    ASSERT(key < run->input->key_count);
    return &run->slots[run->slots[key].first];
}

static void slot_clear(struct run *run, struct slot *slot, enum slot_state state)
{
    ASSERT(run->bytes >= slot->size);
    run->bytes -= slot->size;
    free(slot->at);
    slot->at = NULL;
    slot->size = 0;
    if (slot->state == SLOT_OPEN) call_discard(run->call, slot->collection);
    slot->state = state;
}

/* What the key has now; a collection is open then, and has no bytes. ERR_NOT_FOUND; others are answered, or will be. */
static enum err look(struct run *run, uint32_t key, struct value *value_out)
{
    struct slot *slot = slot_of(run, key);
    if (slot->state == SLOT_REMOVED) return ERR_NOT_FOUND;
    if (slot->state == SLOT_AS_IT_WAS) {
        TRY(call_get_any(run->call, run->input->keys[key], value_out));
        if (!call_read_whole(run->call, run->input->keys[key], value_out)) return ERR_REPLIED;
        if (value_out->flags == TYPE_STRING) return OK;
        slot->collection = call_open_value(run->call, run->input->keys[key], value_out);
        if (slot->collection == NULL) return ERR_REPLIED;
        if (!collection_exists(slot->collection)) { /* its fields have expired */
            call_discard(run->call, slot->collection);
            return ERR_NOT_FOUND;
        }
        slot->state = SLOT_OPEN;
        slot->expires_ms = value_out->expires_ms;
    }
    *value_out = (struct value){.bytes = bytes_of(slot->at, slot->size),
        .expires_ms = slot->expires_ms,
        .flags = slot->state == SLOT_OPEN ? collection_type(slot->collection) : TYPE_STRING};
    return OK;
}

static enum err get(void *ctx, uint32_t key, struct bytes *value_out, int64_t *expires_ms_out)
{
    struct value value;
    TRY(look(ctx, key, &value));
    *value_out = value.bytes;
    *expires_ms_out = value.expires_ms;
    return value.flags == TYPE_STRING ? OK : ERR_MISMATCH;
}

static enum err put(void *ctx, uint32_t key, struct bytes value, int64_t expires_ms)
{
    enum { BYTES_MAX = 32 << 20 }; /* a log record has no room for more */
    struct run *run = ctx;
    struct slot *slot = slot_of(run, key);
    if (!value_fits(run->call, value.size)) return ERR_TOO_LARGE;
    if (run->bytes - slot->size + value.size > BYTES_MAX) {
        answer_error(&run->call->answer, ANSWER_NO_ROOM,
            "the job writes more than a WAL record can hold; nothing was changed");
        return ERR_TOO_LARGE;
    }
    uint8_t *at = malloc(value.size + 1);
    if (at == NULL) return ERR_NOMEM;
    if (value.size > 0) memcpy(at, value.at, value.size); /* it may be this slot's own */
    slot_clear(run, slot, SLOT_PUT);
    slot->at = at;
    slot->size = value.size;
    slot->expires_ms = expires_ms;
    run->bytes += value.size;
    return OK;
}

static enum err drop(void *ctx, uint32_t key)
{
    struct run *run = ctx;
    slot_clear(run, slot_of(run, key), SLOT_REMOVED);
    return OK;
}

static enum err expire(struct run *run, uint32_t key, const struct value *value, int64_t expires_ms)
{
    struct slot *slot = slot_of(run, key);
    if (value->flags == TYPE_STRING) return put(run, key, value->bytes, expires_ms);
    call_expire(run->call, slot->collection, expires_ms);
    slot->expires_ms = expires_ms;
    return OK;
}

/* A key that is absent is an empty collection of any type; one that has become empty is absent. */
static enum err use_collection(
    struct run *run, const struct job_request *request, bool absent, struct job_reply *reply_out)
{
    struct slot *slot = slot_of(run, request->key);
    uint8_t type = job_use_type(request->use);
    if (absent) {
        slot->collection = call_create(
            run->call, run->input->keys[request->key], type == TYPE_STRING ? TYPE_SET : type, 0);
        if (slot->collection == NULL) return ERR_REPLIED;
    } else if (slot->state != SLOT_OPEN || !collection_has_elements(slot->collection) ||
        (type != TYPE_STRING && type != collection_type(slot->collection))) {
        return ERR_MISMATCH;
    }
    TRY(job_use_collection(slot->collection, request, run->score, reply_out));
    bool empty = collection_count(slot->collection) == 0;
    if (work_error(call_work(run->call)) != OK) return ERR_REPLIED;
    if (absent && empty) {
        call_discard(run->call, slot->collection);
    } else if (empty) {
        slot_clear(run, slot, SLOT_REMOVED);
    } else if (absent) {
        slot->state = SLOT_OPEN;
        slot->expires_ms = 0;
    }
    return OK;
}

static enum err use(void *ctx, const struct job_request *request, struct job_reply *reply_out)
{
    struct run *run = ctx;
    struct value value;
    enum err found = look(run, request->key, &value);
    if (found != OK && found != ERR_NOT_FOUND) return found;
    if (request->use == JOB_USE_EXPIRE) {
        reply_out->value = (struct job_value){.type = JOB_INTEGER, .integer = found == OK};
        return found == OK ? expire(run, request->key, &value, request->number) : OK;
    }
    if (request->use != JOB_USE_TYPE) return use_collection(run, request, found != OK, reply_out);
    if (found == OK)
        reply_out->value =
            (struct job_value){.type = JOB_BYTES, .bytes = bytes_of_text(type_name(value.flags))};
    return OK;
}

/* Gives the transaction the strings and deletions of the program. False: no room, which is answered. */
static bool keep_writes(struct run *run)
{
    bool done = true;
    for (uint32_t i = 0; i < run->input->key_count && done; i++) {
        const struct slot *slot = &run->slots[i];
        struct bytes key = run->input->keys[i];
        struct value value;
        ASSERT_IF(slot->state != SLOT_AS_IT_WAS, slot->first == i);
        if (slot->state == SLOT_PUT) {
            done = call_put(run->call, key, bytes_of(slot->at, slot->size), slot->expires_ms);
            call_notify(run->call, NOTIFY_STRING, "set", key);
        } else if (slot->state == SLOT_REMOVED) {
            enum err found = call_get_any(run->call, key, &value);
            done = found == ERR_NOT_FOUND || (found == OK && call_delete(run->call, key));
            if (found == OK) call_notify(run->call, NOTIFY_GENERIC, "del", key);
        }
    }
    return done;
}

/* ---- running ---- */

static void find_same_keys(struct run *run)
{
    const struct job_input *input = run->input;
    for (uint32_t i = 0; i < input->key_count; i++) {
        uint32_t first = 0;
        while (!bytes_equal(input->keys[first], input->keys[i]))
            first++;
        run->slots[i].first = first;
    }
}

bool job_refuse_fault(struct answer *answer, enum err err, const struct job_fault *fault)
{
    if (err != ERR_INVALID) return answer_error(answer, ANSWER_FAILED, "out of memory");
    if (fault->line == 0) return answer_error(answer, ANSWER_WRONG, "%s", fault->text);
    return answer_error(answer, ANSWER_WRONG, "line %u: %s", fault->line, fault->text);
}

static bool run_program(struct run *run, const struct job_program *program, struct buffer *result)
{
    struct call *call = run->call;
    struct job_store store = {.ctx = run,
        .now_ms = node_now_ms(call->node),
        .get = get,
        .put = put,
        .remove = drop,
        .use = use};
    struct job_fault fault = {0};
    enum err err = OK;
    switch (job_run(program, run->input, &store, result, &fault, &err)) {
    case JOB_RETURNED:
        return true;
    case JOB_REFUSED:
        answer_error(&call->answer, ANSWER_JOB_FAILED, "%s", fault.text);
        break;
    case JOB_BROKE:
        return job_refuse_fault(&call->answer, ERR_INVALID, &fault);
    case JOB_STOPPED:
        if (err == ERR_MISMATCH) reply_wrong_type(call);
        /* it was not about a key; or the work has ended, and closing says why in the place of this */
        if (call->answer.error == ANSWER_SOUND) reply_no_memory(call);
        break;
    }
    return false;
}

/* Counts the run for the metrics: on the leader of its keys, or on a replica. */
static void count(const struct call *call, const struct job_input *input)
{
    struct job_host *jobs = job_host(call->host);
    uint16_t range = call->place;
    if (range == 0 && input->key_count > 0)
        range = node_range_of(call->node, call->bucket, input->keys[0]);
    bool led = input->key_count == 0 || node_serves(call->node, range);
    *(led ? &jobs->runs : &jobs->runs_on_copies) += 1;
}

bool job_prefers_copy(const struct call *call)
{
    ASSERT(call->client->takes_stale && call->range != 0);
    enum { HERE, LEADER };
    struct node *node = call->node;
    struct schedule_node nodes[] = {
        [HERE] = {.queue = job_queue_length(call->host)}, [LEADER] = {0}};
    const uint32_t replicas[] = {HERE, LEADER};
    struct node_load load;
    struct key_list keys;
    uint16_t leader = node_range_leader(node, call->range);
    enum node_state state = node_member_state(node, leader, &load);
    bool reached = leader != 0 && state <= NODE_STATE_SUSPECT;
    nodes[LEADER].queue = load.jobs;
    nodes[LEADER].suspect = !node_reaches(node, leader);
    if (!command_keys(call->command, call->argc, call->argv, &keys)) return true;
    for (uint32_t i = 0; i < keys.count; i++)
        schedule_add_key(nodes, replicas, reached ? 2 : 1, LEADER, true);
    return schedule_choose(nodes, 2) == HERE;
}

bool job_perform(struct call *call, const struct job_work *work, struct buffer *result)
{
    struct job_program *program;
    struct job_fault fault;
    ASSERT(work->input.key_count <= JOB_KEYS_MAX);
    enum err err = job_compile(work->text, &program, &fault);
    if (err != OK) return job_refuse_fault(&call->answer, err, &fault);
    if (job_writes(program) && !command_has(call->command, COMMAND_WRITE)) {
        job_program_free(program);
        return refuse(call, "this program writes, so it needs JOB RUN");
    }
    count(call, &work->input);
    struct run run = {.call = call, .input = &work->input};
    find_same_keys(&run);
    size_t before = answer_size(&call->answer);
    bool done = run_program(&run, program, result);
    size_t effects = node_txn_effects(call->node);
    call_close_collections(call, before);
    done = done && call->answer.error == ANSWER_SOUND && keep_writes(&run);
    /* half a job must not stay in a transaction that goes on */
    if (!done && node_txn_effects(call->node) != effects) call->abort = true;
    for (uint32_t i = 0; i < work->input.key_count; i++)
        free(run.slots[i].at);
    job_program_free(program);
    return done;
}

/* ---- what it returns ---- */

static void answer_value(struct answer *answer, const struct job_value *value)
{
    switch (value->type) {
    case JOB_NULL:
        answer_null(answer);
        break;
    case JOB_INTEGER:
        answer_integer(answer, value->integer);
        break;
    case JOB_BYTES:
        answer_bytes(answer, value->bytes);
        break;
    }
}

void job_answer(struct answer *answer, struct bytes result)
{
    struct job_value value;
    struct bytes rest = result;
    uint64_t count = 0;
    while (job_take_value(&rest, &value))
        count++;
    if (count == 0) answer_status(answer, "OK");
    if (count > 1) answer_array(answer, count);
    while (job_take_value(&result, &value))
        answer_value(answer, &value);
}

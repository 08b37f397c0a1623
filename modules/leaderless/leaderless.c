#include "modules/leaderless/leaderless.h"

#include "base/check.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/pipeline.h"
#include "modules/leaderless/staged.h"

enum {
    KEYS_MAX = 4096, /* of one command */
    READS_MAX = 16, /* keys read at a time for a client: nobody knows how long their values are */
    WRITES_MAX = 1024, /* keys written at a time, by one command, */
    TOGETHER_MAX = 128, /* and by several of a client */
};

struct leaderless_command {
    struct waiter waiter;
    uint64_t place; /* its answer's, among those of the client */
    const struct command *command;
    uint16_t bucket;
    uint8_t mode; /* enum bucket_mode */
    uint32_t argc;
    struct bytes *argv;
    bool writing; /* the keys are written now, before they are read */
    bool too_long; /* so much was read that it can be no answer */
    enum node_outcome outcome; /* the worst */
    bool disk_full; /* has refused a key */
    uint32_t failed, running, begun; /* keys */
    struct buffer answer;
    struct staged_keys staged;
    struct staged_key keys[];
};

static void command_end(struct waiter *waiter)
{
    struct leaderless_command *command = (struct leaderless_command *)waiter;
    for (uint32_t i = 0; i < command->staged.count && command->running > 0; i++)
        leaderless_cancel(leaderless_of(waiter->host), &command->keys[i].request);
    staged_deinit(&command->staged);
    buffer_deinit(&command->answer);
}

static size_t command_bytes(const struct waiter *waiter)
{
    return ((const struct leaderless_command *)waiter)->staged.bytes;
}

static const struct waiter_kind waits = {.end = command_end, .bytes = command_bytes};

/* ---- its way ---- */

/* Gives the client the command's answer, and ends it. */
static void finish(struct leaderless_command *command)
{
    struct op_client *client = command->waiter.client;
    struct buffer answer = command->answer;
    uint64_t place = command->place;
    ASSERT(command->running == 0);
    if (command->writing) op_client_writes(client);
    command->answer = (struct buffer){0};
    waiter_end(&command->waiter);
    if (answer.failed) client->out->failed = true;
    pipeline_reply(client, place, buffer_view(&answer)); /* the client may go on to anything */
    buffer_deinit(&answer);
}

/* What the command answers, from here on. */
static struct answer begin_answer(struct leaderless_command *command)
{
    struct answer answer = client_answer(command->waiter.client);
    buffer_reset(&command->answer, 0);
    answer.out = &command->answer;
    return answer;
}

/* Ends it with an error that it has not given itself. */
static void finish_refused(struct leaderless_command *command)
{
    struct op_client *client = command->waiter.client;
    client->host->refused(client->host->ctx, client, NULL, &command->answer, 0);
    finish(command);
}

static void answer_failure(struct leaderless_command *command)
{
    ASSERT(command->failed <= command->staged.count && command->outcome != NODE_REPLIED);
    struct answer answer = begin_answer(command);
    const char *text;
    bool partly = command->writing && command->failed < command->staged.count;
    enum answer_error error = rpc_outcome_error(command->outcome, command->writing, &text);
    if (command->disk_full && command->outcome != NODE_UNKNOWN)
        error = command_refusal(ERR_FULL, &text);
    if (partly)
        answer_error(&answer, ANSWER_UNKNOWN,
            "some of the keys were written and some were not, or may not have been: %s", text);
    else
        answer_error(&answer, error, "%s", text);
}

/* It reads its keys, and then writes some, if it writes at all. */
static bool reads_first(const struct command *command)
{
    return !command_has(command, COMMAND_WRITE) || command_has(command, COMMAND_DELETES);
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome);

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct staged_key *key = CONTAINER_OF(request, struct staged_key, request);
    ASSERT(key->puts != key->deletes);
    if (key->change.make != NULL) return key->change.make(&key->change, stored, stamp, out);
    return key->deletes ? record_clear(stored, stamp, out)
                        : record_write(stored, stamp, key->value, key->expires_ms, out);
}

static bool is_wanted(const struct leaderless_command *command, const struct staged_key *key)
{
    return key->first && (!command->writing || key->puts || key->deletes);
}

static enum leaderless_kind kind_of(
    const struct leaderless_command *command, const struct staged_key *key)
{
    bool removes_members = key->change.members != NULL && key->change.amount < 0;
    if (command->writing) return removes_members ? LEADERLESS_REMOVE : LEADERLESS_WRITE;
    if (command_has(command->command, COMMAND_WRITE)) return LEADERLESS_READ_TO_REMOVE;
    if (command->waiter.client->reads_all) return LEADERLESS_READ_ALL;
    bool stale = command->waiter.client->takes_stale && !op_client_wrote(command->waiter.client);
    return stale ? LEADERLESS_READ_LOCAL : LEADERLESS_READ;
}

/* Starts what there is room for. False: nothing is under way. */
static bool start_some(struct leaderless_command *command)
{
    struct op_host *host = command->waiter.client->host;
    uint32_t most = command->writing ? WRITES_MAX : READS_MAX;
    while (
        command->running < most && command->begun < command->staged.count && !command->too_long) {
        struct staged_key *key = &command->keys[command->begun++];
        if (!is_wanted(command, key)) continue;
        key->request.done = on_done;
        key->request.ctx = command;
        key->request.change = change;
        key->request.adds = key->change.make != NULL;
        enum err err = leaderless_start(
            leaderless_of(host), &key->request, kind_of(command, key), command->bucket, key->key);
        if (err == OK) {
            command->running++;
        } else {
            command->failed++;
            command->outcome = NODE_UNAVAILABLE;
        }
    }
    return command->running > 0;
}

/* Runs the command over what was read, and returns its answer's error. */
static enum answer_error run(struct leaderless_command *command)
{
    ASSERT(!command->writing && command->answer.size == 0);
    struct call call =
        client_call(command->waiter.client, command->command, command->argc, command->argv);
    call.bucket = command->bucket;
    call.mode = command->mode;
    call.staged = &command->staged;
    call.answer.out = &command->answer;
    call_run_limited(&call);
    return call.answer.error;
}

/* What came of the change that the command makes; false: an error. */
static bool answer_change(struct leaderless_command *command)
{
    const struct staged_key *key = &command->keys[0];
    ASSERT(command->staged.count == 1 && command->failed == 0);
    struct answer answer = begin_answer(command);
    if (key->request.err == OK)
        answer_integer(&answer, key->change.result);
    else if (key->request.err == ERR_INVALID)
        answer_error(&answer, ANSWER_WRONG_TYPE, "%s", WRONG_TYPE_TEXT);
    else if (key->change.members != NULL)
        answer_error(&answer, ANSWER_WRONG, "a set may take up to %zu KiB; nothing was changed",
            key->change.size_max >> 10);
    else
        answer_error(&answer, ANSWER_WRONG, "increment or decrement would overflow");
    return answer.error == ANSWER_SOUND;
}

static void write_keys(struct leaderless_command *command)
{
    ASSERT(!command->writing && command_has(command->command, COMMAND_WRITE));
    command->writing = true;
    command->begun = command->failed = 0;
    if (start_some(command)) return;
    if (command->failed > 0) answer_failure(command); /* there was no memory to begin */
    (command->failed > 0 ? finish_refused : finish)(command);
}

/* All keys are read, or written. */
static void go_on(struct leaderless_command *command)
{
    if (command->too_long) {
        struct call call = client_call(command->waiter.client, command->command, 0, NULL);
        call.answer = begin_answer(command);
        call_refuse_long(&call, 0);
        finish_refused(command);
    } else if (command->failed > 0) {
        answer_failure(command);
        finish_refused(command);
    } else if (command->writing) {
        bool changes = command->keys[0].change.make != NULL;
        if (changes && !answer_change(command))
            finish_refused(command);
        else
            finish(command);
    } else if (run(command) == ANSWER_SOUND && command_has(command->command, COMMAND_WRITE)) {
        write_keys(command);
    } else {
        finish(command);
    }
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct leaderless_command *command = request->ctx;
    ASSERT(command->running > 0 && command->begun <= command->staged.count);
    command->running--;
    if (outcome == NODE_REPLIED && !command->writing) {
        struct record record;
        if (record_get(buffer_view(&request->record), &record) != OK) outcome = NODE_UNAVAILABLE;
        command->staged.bytes += request->record.capacity;
        const struct op_host *host = command->waiter.client->host;
        if (command->staged.count > 1 && command->staged.bytes > host->answer_max(host->ctx))
            command->too_long = true;
    }
    if (outcome != NODE_REPLIED) {
        if (command->failed++ == 0 || outcome == NODE_UNKNOWN) command->outcome = outcome;
        command->disk_full = command->disk_full || request->disk_full;
    }
    if (!start_some(command)) go_on(command);
}

/* A copy, as the client's own memory goes on to its next command. NULL: no memory. */
static struct leaderless_command *command_new(const struct call *call)
{
    struct key_list keys;
    bool has_keys = command_keys(call->command, call->argc, call->argv, &keys);
    ASSERT(has_keys);
    uint32_t count = keys.count;
    size_t size = sizeof(struct leaderless_command) + count * sizeof(struct staged_key);
    size_t arguments = arguments_size(call->argc, call->argv);
    size += call->argc * sizeof *call->argv + arguments;
    struct leaderless_command *command = waiter_new(&waits, size, call->host, call->client);
    if (command == NULL) return NULL;
    command->argv = (struct bytes *)(void *)&command->keys[count];
    arguments_copy(command->argv, call->argc, call->argv);
    command->command = call->command;
    command->bucket = call->client->bucket;
    command->mode = (uint8_t)mode_of(call->node, command->bucket)->id;
    command->argc = call->argc;
    command->staged = (struct staged_keys){
        .at = command->keys, .arguments = bytes_of(command->argv[0].at, arguments), .bytes = size};
    for (uint32_t i = 0; i < keys.count; i++) {
        struct bytes key = command->argv[key_list_position(&keys, i)];
        if (staged_add(call->host, &command->staged, key, count == 1)) continue;
        waiter_end(&command->waiter);
        return NULL;
    }
    return command;
}

/* What a command can be told at once, if it cannot be run here. */
static enum answer_error refusal_of(const struct call *call, const char **text_out)
{
    const struct command *command = call->command;
    struct key_list keys;
    if (command_has(command, COMMAND_WRAPS)) {
        *text_out = "exactly-once writes and fences need a leader: use a bucket of another mode";
    } else if (command_has(command, COMMAND_JOB)) {
        *text_out = "jobs need a leader: use a bucket of mode leader or directory";
    } else if (command_has(command, COMMAND_SCRIPT)) {
        *text_out = SCRIPTS_NEED_LEADER_TEXT;
    } else if (command_has(command, COMMAND_IN_MULTI)) {
        *text_out = "transactions need a leader: use a bucket of mode leader or directory";
    } else {
        *text_out = "too many keys for a bucket without leaders: the limit is 4096";
        bool many = command_keys(command, call->argc, call->argv, &keys) && keys.count > KEYS_MAX;
        return many ? ANSWER_WRONG : ANSWER_SOUND;
    }
    return ANSWER_NOT_IN_MODE;
}

bool leaderless_command_joins(const struct call *call)
{
    struct key_list keys;
    uint32_t count = 0;
    uint32_t most = reads_first(call->command) ? READS_MAX : TOGETHER_MAX;
    if (!command_keys(call->command, call->argc, call->argv, &keys) ||
        !pipeline_takes(call->client, call->size))
        return false;
    LIST_EACH (&call->client->waiters, struct waiter, of_client, waiter) {
        if (waiter->kind != &waits) continue;
        const struct leaderless_command *other = (const struct leaderless_command *)waiter;
        count += other->staged.count;
        if (count + keys.count > most) return false;
        if (((other->command->flags | call->command->flags) & COMMAND_WRITE) == 0) continue;
        for (uint32_t i = 0; i < other->staged.count; i++) {
            for (uint32_t k = 0; k < keys.count; k++)
                if (bytes_equal(other->keys[i].key, key_list_at(&keys, k))) return false;
        }
    }
    return true;
}

enum answer_error leaderless_command_start(struct call *call, const char **text_out)
{
    struct op_client *client = call->client;
    ASSERT(!bucket_has(call->node, call->bucket, MODE_LEADERS) &&
        call->bucket == call->client->bucket);
    enum answer_error error = refusal_of(call, text_out);
    if (error != ANSWER_SOUND) return error;
    struct leaderless_command *command =
        op_leaderless(call->host) == NULL ? NULL : command_new(call);
    *text_out = "out of memory";
    if (command == NULL) return ANSWER_FAILED;
    bool blind = !reads_first(call->command);
    if (blind) (void)run(command);
    if (blind && command->staged.reads) {
        waiter_end(&command->waiter);
        *text_out = "this command reads the key before it writes, which "
                    "needs a leader: use a bucket of mode leader or directory";
        return ANSWER_NOT_IN_MODE;
    }
    if (!pipeline_reserve(client, call->size, &command->place)) {
        waiter_end(&command->waiter);
        return ANSWER_FAILED;
    }
    if (!blind) {
        if (!start_some(command)) go_on(command);
    } else {
        bool writes = false;
        for (uint32_t i = 0; i < command->staged.count; i++)
            writes = writes || command->keys[i].puts;
        if (writes)
            write_keys(command);
        else
            finish(command);
    }
    return ANSWER_SOUND;
}

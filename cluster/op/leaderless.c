#include "cluster/op/leaderless.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/table.h"
#include "cluster/op/forward.h"
#include "cluster/op/own.h"
#include "cluster/op/pipeline.h"

enum {
    KEYS_MAX = 4096, /* of one command */
    READS_MAX = 16, /* keys read at a time for a client: nobody knows how long their values are */
    WRITES_MAX = 1024, /* keys written at a time, by one command, */
    TOGETHER_MAX = 128, /* and by several of a client */
};

/* What a command does with a key. */
struct leaderless_key {
    struct leaderless_request request;
    struct leaderless_command *command;
    struct table_link link; /* in command->found, by the key's hash, if it is: */
    struct bytes key;
    bool first; /* no key before it is the same */
    bool deletes, puts; /* what the command has done last */
    struct buffer value; /* that it has put, */
    int64_t expires_ms; /* and until when */
    struct leaderless_change change; /* make NULL: none */
    char number[24]; /* of a counter */
};

struct leaderless_command {
    struct leaderless_command *next, **link; /* of the client */
    uint64_t place; /* its answer's, among those of the client */
    struct op_client *client;
    const struct command *command;
    uint16_t bucket;
    uint32_t argc;
    struct bytes *argv;
    bool reads; /* it has asked for what a key has */
    bool writing; /* the keys are written now, before they are read */
    bool too_long; /* so much was read that it can be no answer */
    enum node_outcome outcome; /* the worst */
    bool disk_full; /* has refused a key */
    uint32_t failed, running, begun; /* keys */
    struct buffer answer;
    size_t bytes; /* of memory */
    struct table found; /* its keys */
    uint32_t count;
    struct leaderless_key keys[];
};

struct leaderless *op_leaderless(struct op_host *host)
{
    uint32_t after_ms =
        host->forget_after_ms == 0 ? LEADERLESS_FORGET_AFTER_MS : host->forget_after_ms;
    if (host->leaderless == NULL) host->leaderless = leaderless_new(host->node, after_ms);
    return host->leaderless;
}

bool leaderless_merges(const struct node *node, uint16_t bucket)
{
    return leaderless_concerns(node, bucket) &&
        node_bucket_settings(node, bucket)->mode == BUCKET_GOSSIP;
}

static void command_free(struct leaderless_command *command)
{
    for (uint32_t i = 0; i < command->count; i++) {
        buffer_deinit(&command->keys[i].value);
        buffer_deinit(&command->keys[i].request.record);
    }
    if (command->link != NULL) *command->link = command->next;
    if (command->next != NULL) command->next->link = command->link;
    buffer_deinit(&command->answer);
    table_deinit(&command->found);
    free(command->argv);
    free(command);
}

void leaderless_command_cancel(struct op_client *client)
{
    while (client->leaderless != NULL) {
        struct leaderless_command *command = client->leaderless;
        for (uint32_t i = 0; i < command->count; i++)
            leaderless_cancel(client->host->leaderless, &command->keys[i].request);
        command_free(command);
    }
}

size_t leaderless_command_bytes(const struct op_client *client)
{
    size_t bytes = 0;
    const struct leaderless_command *command = client->leaderless;
    for (; command != NULL; command = command->next)
        bytes += command->bytes;
    return bytes;
}

/* ---- what the command's function sees ---- */

static struct leaderless_key *find_hashed(
    struct leaderless_command *command, struct bytes key, uint64_t hash)
{
    struct table_link *link = table_find(&command->found, hash);
    for (; link != NULL; link = table_next(link)) {
        struct leaderless_key *at =
            (struct leaderless_key *)(void *)((char *)link - offsetof(struct leaderless_key, link));
        if (bytes_equal(at->key, key)) return at;
    }
    return NULL;
}

/* One of those that the command was given. */
static struct leaderless_key *find_key(struct leaderless_command *command, struct bytes key)
{
    if (command->count == 1) return &command->keys[0];
    struct leaderless_key *at = find_hashed(command, key, hash64(command->client->host->seed, key));
    ASSERT(at != NULL);
    return at;
}

enum err leaderless_get(struct call *call, struct bytes key, struct value *value_out)
{
    struct leaderless_key *at = find_key(call->leaderless, key);
    call->leaderless->reads = true;
    if (at->deletes) return ERR_NOT_FOUND;
    if (at->puts) {
        *value_out = (struct value){.bytes = buffer_view(&at->value), .expires_ms = at->expires_ms};
        return OK;
    }
    struct bytes stored = buffer_view(&at->request.record);
    if (!leaderless_value(stored, node_now_ms(call->node), at->number, value_out))
        return ERR_NOT_FOUND;
    if (value_out->flags != TYPE_SET || strcmp(call->command->group, "generic") == 0) return OK;
    answer_error(&call->answer, ANSWER_WRONG_TYPE, "%s", WRONG_TYPE_TEXT);
    return ERR_CORRUPT; /* as call_get() */
}

static bool is_gossip(const struct call *call)
{
    return node_bucket_settings(call->node, call->bucket)->mode == BUCKET_GOSSIP;
}

bool leaderless_changes(struct call *call, struct bytes key, const struct leaderless_change *change)
{
    if (!is_gossip(call)) return false;
    struct leaderless_key *at = find_key(call->leaderless, key);
    at->change = *change;
    at->change.now_ms = node_now_ms(call->node);
    /* the client's arguments may be gone by then; the copies are in the same places */
    if (change->members != NULL)
        at->change.members = call->leaderless->argv + (change->members - call->argv);
    at->puts = true;
    answer_integer(&call->answer, 0); /* in its place comes the result */
    return true;
}

bool leaderless_record(struct call *call, struct bytes key, struct bytes *record_out)
{
    if (!is_gossip(call)) return false;
    *record_out = buffer_view(&find_key(call->leaderless, key)->request.record);
    return true;
}

uint8_t *leaderless_put(struct call *call, struct bytes key, size_t size, int64_t expires_ms)
{
    struct leaderless_key *at = find_key(call->leaderless, key);
    buffer_reset(&at->value, 0);
    uint8_t *room = buffer_reserve(&at->value, size > 0 ? size : 1);
    if (room == NULL) return NULL;
    buffer_wrote(&at->value, size);
    call->leaderless->bytes += size;
    at->puts = true;
    at->deletes = false;
    at->expires_ms = expires_ms;
    return room;
}

bool leaderless_delete(struct call *call, struct bytes key)
{
    struct leaderless_key *at = find_key(call->leaderless, key);
    at->deletes = true;
    at->puts = false;
    return true;
}

/* ---- its way ---- */

/* Gives the client the command's answer, and ends it. */
static void finish(struct leaderless_command *command)
{
    struct op_client *client = command->client;
    struct buffer answer = command->answer;
    uint64_t place = command->place;
    if (command->writing) op_client_writes(client);
    command->answer = (struct buffer){0};
    command_free(command);
    if (answer.failed) client->out->failed = true;
    pipeline_reply(client, place, buffer_view(&answer)); /* the client may go on to anything */
    buffer_deinit(&answer);
}

/* What the command answers, from here on. */
static struct answer begin_answer(struct leaderless_command *command)
{
    struct answer answer = client_answer(command->client);
    buffer_reset(&command->answer, 0);
    answer.out = &command->answer;
    return answer;
}

/* Ends it with an error that it has not given itself. */
static void finish_refused(struct leaderless_command *command)
{
    struct op_client *client = command->client;
    client->host->refused(client->host->ctx, client, NULL, &command->answer, 0);
    finish(command);
}

static void answer_failure(struct leaderless_command *command)
{
    struct answer answer = begin_answer(command);
    const char *text;
    bool partly = command->writing && command->failed < command->count;
    enum answer_error error = forward_outcome_error(command->outcome, command->writing, &text);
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
    uint32_t removes = COMMAND_REMOVES | COMMAND_SPREADS; /* DEL, UNLINK */
    return (command->flags & COMMAND_WRITE) == 0 || (command->flags & removes) == removes;
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome);

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct leaderless_key *key = request->ctx;
    if (key->change.make != NULL) return key->change.make(&key->change, stored, stamp, out);
    return key->deletes
        ? record_clear(stored, stamp, out)
        : record_write(stored, stamp, buffer_view(&key->value), key->expires_ms, out);
}

static bool is_wanted(const struct leaderless_key *key)
{
    return key->first && (!key->command->writing || key->puts || key->deletes);
}

static enum leaderless_kind kind_of(
    const struct leaderless_command *command, const struct leaderless_key *key)
{
    bool removes_members = key->change.members != NULL && key->change.amount < 0;
    if (command->writing) return removes_members ? LEADERLESS_REMOVE : LEADERLESS_WRITE;
    if ((command->command->flags & COMMAND_WRITE) != 0) return LEADERLESS_READ_TO_REMOVE;
    bool stale = command->client->takes_stale && !op_client_wrote(command->client);
    return stale ? LEADERLESS_READ_LOCAL : LEADERLESS_READ;
}

/* Starts what there is room for. False: nothing is under way. */
static bool start_some(struct leaderless_command *command)
{
    struct op_host *host = command->client->host;
    uint32_t most = command->writing ? WRITES_MAX : READS_MAX;
    while (command->running < most && command->begun < command->count && !command->too_long) {
        struct leaderless_key *key = &command->keys[command->begun++];
        if (!is_wanted(key)) continue;
        key->request.done = on_done;
        key->request.ctx = key;
        key->request.change = change;
        key->request.adds = key->change.make != NULL;
        enum err err = leaderless_start(
            host->leaderless, &key->request, kind_of(command, key), command->bucket, key->key);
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
    struct call call = client_call(command->client, command->command, command->argc, command->argv);
    call.bucket = command->bucket;
    call.leaderless = command;
    call.answer.out = &command->answer;
    call_run_limited(&call);
    return call.answer.error;
}

/* What came of the change that the command makes; false: an error. */
static bool answer_change(struct leaderless_command *command)
{
    const struct leaderless_key *key = &command->keys[0];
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
    command->writing = true;
    command->begun = command->failed = 0;
    if (!start_some(command)) finish(command);
}

/* All keys are read, or written. */
static void go_on(struct leaderless_command *command)
{
    if (command->too_long) {
        struct call call = client_call(command->client, command->command, 0, NULL);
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
    } else if (run(command) == ANSWER_SOUND && (command->command->flags & COMMAND_WRITE) != 0) {
        write_keys(command);
    } else {
        finish(command);
    }
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct leaderless_key *key = request->ctx;
    struct leaderless_command *command = key->command;
    command->running--;
    if (outcome == NODE_REPLIED && !command->writing) {
        struct record record;
        if (record_get(buffer_view(&request->record), &record) != OK) outcome = NODE_UNAVAILABLE;
        command->bytes += request->record.capacity;
        const struct op_host *host = command->client->host;
        if (command->count > 1 && command->bytes > host->answer_max(host->ctx))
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
    uint32_t first, last, step;
    bool has_keys = command_keys(call->command, call->argc, call->argv, &first, &last, &step);
    ASSERT(has_keys);
    uint32_t count = (last - first) / step + 1;
    size_t size = sizeof(struct leaderless_command) + count * sizeof(struct leaderless_key);
    struct leaderless_command *command = calloc(1, size);
    uint8_t *at = malloc(call->argc * sizeof *call->argv + call->size + 1);
    if (command == NULL || at == NULL) {
        free(command);
        free(at);
        return NULL;
    }
    command->argv = (struct bytes *)(void *)at;
    at += call->argc * sizeof *call->argv;
    for (uint32_t i = 0; i < call->argc; i++) {
        if (call->argv[i].size > 0) memcpy(at, call->argv[i].at, call->argv[i].size);
        command->argv[i] = bytes_of(at, call->argv[i].size);
        at += call->argv[i].size;
    }
    command->client = call->client;
    command->next = call->client->leaderless;
    command->link = &call->client->leaderless;
    if (command->next != NULL) command->next->link = &command->next;
    *command->link = command;
    command->command = call->command;
    command->bucket = call->client->bucket;
    command->argc = call->argc;
    command->count = count;
    command->bytes = size + call->size;
    for (uint32_t i = 0; i < count; i++) {
        struct leaderless_key *key = &command->keys[i];
        *key = (struct leaderless_key){
            .command = command, .key = command->argv[first + i * step], .first = true};
        if (count == 1) break;
        uint64_t hash = hash64(call->host->seed, key->key);
        key->first = find_hashed(command, key->key, hash) == NULL;
        if (key->first && !table_insert(&command->found, &key->link, hash)) {
            command_free(command);
            return NULL;
        }
    }
    return command;
}

/* What a command can be told at once, if it cannot be run here. */
static const char *refusal_of(const struct call *call)
{
    const struct command *command = call->command;
    uint32_t first, last, step;
    if ((command->flags & COMMAND_WRAPS) != 0)
        return NOT_IN_MODE "exactly once and fences need a leader: use a bucket of another mode";
    if ((command->flags & COMMAND_JOB) != 0)
        return NOT_IN_MODE "jobs need a leader: use a bucket of mode leader or directory";
    if ((command->flags & COMMAND_IN_MULTI) != 0)
        return NOT_IN_MODE "transactions need a leader: use a bucket of mode leader or directory";
    if (command_keys(command, call->argc, call->argv, &first, &last, &step) &&
        (last - first) / step >= KEYS_MAX)
        return "too many keys for a bucket without leaders: it takes 4096";
    return NULL;
}

bool leaderless_command_joins(const struct call *call)
{
    const struct leaderless_command *other = call->client->leaderless;
    uint32_t first, last, step, count = 0;
    uint32_t most = reads_first(call->command) ? READS_MAX : TOGETHER_MAX;
    if (!command_keys(call->command, call->argc, call->argv, &first, &last, &step) ||
        !pipeline_takes(call->client, call->size))
        return false;
    for (; other != NULL; other = other->next) {
        count += other->count;
        if (count + (last - first) / step >= most) return false;
        if (((other->command->flags | call->command->flags) & COMMAND_WRITE) == 0) continue;
        for (uint32_t i = 0; i < other->count; i++) {
            for (uint32_t k = first; k <= last; k += step)
                if (bytes_equal(other->keys[i].key, call->argv[k])) return false;
        }
    }
    return true;
}

bool leaderless_command_start(struct call *call, const char **text_out)
{
    struct op_client *client = call->client;
    *text_out = refusal_of(call);
    if (*text_out != NULL) return false;
    struct leaderless_command *command =
        op_leaderless(call->host) == NULL ? NULL : command_new(call);
    *text_out = "out of memory";
    if (command == NULL) return false;
    bool blind = !reads_first(call->command);
    if (blind) (void)run(command);
    if (blind && command->reads) {
        command_free(command);
        *text_out = NOT_IN_MODE "what this command writes depends on what the key has, and that "
                                "needs a leader: use a bucket of mode leader or directory";
        return false;
    }
    if (!pipeline_reserve(client, call->size, &command->place)) {
        command_free(command);
        return false;
    }
    if (!blind) {
        if (!start_some(command)) go_on(command);
    } else {
        bool writes = false;
        for (uint32_t i = 0; i < command->count; i++)
            writes = writes || command->keys[i].puts;
        if (writes)
            write_keys(command);
        else
            finish(command);
    }
    return true;
}

#include "cluster/op/transaction.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/call/large_copy.h"
#include "cluster/call/quota.h"
#include "cluster/call/slices.h"
#include "cluster/call/watch.h"
#include "cluster/op/own.h"
#include "cluster/op/watch_slices.h"

/* MULTI, EXEC, DISCARD, WATCH, UNWATCH.
 *
 * Between MULTI and EXEC the dispatcher queues copies of the commands. EXEC runs them one after the other in the one
 * node transaction that the dispatcher has begun for it, so they become one log record: all or nothing, also over a
 * power cut. */

bool transaction_queue(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv)
{
    ASSERT((client->queue == NULL) == (client->queue_count == 0));
    size_t size = arguments_size(argc, argv);
    struct queued_command *queued = malloc(sizeof *queued + argc * sizeof(struct bytes) + size);
    if (queued == NULL) return false;
    queued->next = NULL;
    queued->command = command;
    queued->argc = argc;
    arguments_copy(queued->argv, argc, argv);
    if (client->queue_last != NULL) {
        client->queue_last->next = queued;
    } else {
        client->queue = queued;
    }
    client->queue_last = queued;
    if (command_has(command, COMMAND_SELECTS)) client->queued_select = queued;
    client->queue_count++;
    client->queue_bytes += size;
    client->queue_memory += sizeof *queued + argc * sizeof(struct bytes) + size;
    return true;
}

static void free_queue(struct queued_command *queued)
{
    while (queued != NULL) {
        struct queued_command *next = queued->next;
        free(queued);
        queued = next;
    }
}

void transaction_discard(struct op_client *client)
{
    free_queue(client->queue);
    client->queue = client->queue_last = NULL;
    client->queued_select = NULL;
    client->queue_count = 0;
    client->queue_bytes = client->queue_memory = 0;
    client->in_multi = client->spoiled = false;
    watch_forget_all(client);
    ASSERT(client->watched_bytes == 0);
}

void transaction_note_watch(struct op_client *client, uint32_t argc, const struct bytes *argv)
{
    uint64_t hash = client->bucket;
    for (uint32_t i = 1; i < argc; i++)
        hash = hash64(hash, argv[i]);
    client->last_watch = hash | 1;
    if (client->refused_watch == client->last_watch && !client->in_multi) client->refused_watch = 0;
}

static bool is_temporary(enum answer_error error)
{
    return error == ANSWER_AGAIN || error == ANSWER_UNAVAILABLE || error == ANSWER_UNKNOWN ||
        error == ANSWER_NO_ROOM || error == ANSWER_FAILED || error == ANSWER_OVER_RATE;
}

void transaction_note_refusal(
    struct op_client *client, const struct command *command, enum answer_error error)
{
    enum { SEVERAL = 2 }; /* even, so no repeated WATCH matches it */
    if (command != NULL && command_has(command, COMMAND_EXEC)) {
        transaction_discard(client);
    } else if (client->in_multi) {
        client->spoiled = true;
    } else if (command != NULL && is_temporary(error)) {
        if (command_has(command, COMMAND_SELECTS)) client->select_refused = true;
        /* a WATCH with too many keys for the client's memory would be refused again */
        if (command_is_watch(command) && error != ANSWER_NO_ROOM)
            client->refused_watch = client->refused_watch == 0 ? client->last_watch : SEVERAL;
    }
}

static void run_multi(struct call *call)
{
    if (call->client->in_multi) {
        answer_error(&call->answer, ANSWER_WRONG, "MULTI calls can not be nested");
        return;
    }
    ASSERT(call->client->queue == NULL && !call->client->spoiled);
    call->client->in_multi = true;
    reply_ok(call);
}

static void run_discard(struct call *call)
{
    if (!call->client->in_multi) {
        answer_error(&call->answer, ANSWER_WRONG, "DISCARD without MULTI");
        return;
    }
    transaction_discard(call->client);
    reply_ok(call);
}

static void run_watch(struct call *call)
{
    if (call->client->in_multi) {
        answer_error(&call->answer, ANSWER_WRONG, "WATCH inside MULTI is not allowed");
        return;
    }
    if (slices_wanted(call)) {
        watch_in_slices(call);
        return;
    }
    uint32_t watched = 0;
    if (!watch_keys(call->client, call->argc - 1, call->argv + 1, &watched)) {
        watch_forget(call->client, watched);
        answer_error(&call->answer, ANSWER_NO_ROOM, OVER_BUDGET);
        transaction_note_refusal(call->client, call->command, ANSWER_NO_ROOM);
        return;
    }
    /* A version that is only proposed may be lost, and its number used for another value. And the client shall not
     * read what was there before that version. */
    call->read_pending = true;
    reply_ok(call);
}

static void run_unwatch(struct call *call)
{
    watch_forget_all(call->client);
    reply_ok(call);
}

bool transaction_has(const struct op_client *client, uint32_t flags)
{
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
        if ((queued->command->flags & flags) != 0) return true;
    }
    return false;
}

const struct command *transaction_writer(const struct op_client *client)
{
    const struct command *writer = NULL;
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
        if (!command_has(queued->command, COMMAND_WRITE)) continue;
        writer = queued->command;
        if (!command_has(writer, COMMAND_REMOVES)) break;
    }
    return writer;
}

uint16_t transaction_bucket_behind(
    struct node *node, const struct queued_command *queued, uint16_t bucket)
{
    int64_t number;
    uint16_t found;
    if (!command_has(queued->command, COMMAND_SELECTS)) return bucket;
    if (bytes_integer(queued->argv[1], &number))
        return number >= 0 && number < NODE_BUCKETS_NUMBERED ? (uint16_t)number : bucket;
    return node_bucket_find(node, queued->argv[1], &found) == OK ? found : bucket;
}

bool transaction_uses(
    const struct op_client *client, bool (*concerns)(const struct node *node, uint16_t bucket))
{
    struct node *node = client->host->node;
    uint16_t bucket = client->bucket;
    if (client->spoiled) return false;
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
        if (concerns(node, bucket) && command_is_of_keys(queued->command)) return true;
        bucket = transaction_bucket_behind(node, queued, bucket);
    }
    return false;
}

bool transaction_prepare(struct op_client *client)
{
    struct op_host *host = client->host;
    uint16_t bucket = client->bucket;
    uint32_t copies = client->spoiled ? 0 : LARGE_COPIES_MAX;
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
        if (host->quotas != NULL && quota_concerns(queued->command) && !quota_is_open(host, bucket))
            return false;
        if (copies > 0 &&
            (queued->command->kind == KIND_COPY || queued->command->kind == KIND_RENAME))
            copies -= large_copy_prepare(client, bucket, queued);
        bucket = transaction_bucket_behind(host->node, queued, bucket);
    }
    return true;
}

uint16_t transaction_keyspace_range(
    const struct node *node, uint16_t bucket, const struct command *command)
{
    return command_has(command, COMMAND_ALL_BUCKETS) ? 0 : node_bucket_range(node, bucket);
}

enum transaction_place transaction_range(
    struct node *node, const struct op_client *client, uint16_t *range_out)
{
    uint16_t all = 0, range, bucket = client->bucket;
    ASSERT(client->in_multi && !client->spoiled);
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        range = node_range_of(node, key->bucket, buffer_view(&key->key));
        if (all != 0 && range != all) return TRANSACTION_SPREAD;
        all = range;
    }
    for (const struct queued_command *queued = client->queue; queued != NULL;
         queued = queued->next) {
        if (command_has(queued->command, COMMAND_KEYSPACE)) {
            range = transaction_keyspace_range(node, bucket, queued->command);
            if (range == 0) return TRANSACTION_KEYSPACE;
        } else if (!command_range(
                       node, bucket, queued->command, queued->argc, queued->argv, &range)) {
            return TRANSACTION_SPREAD;
        }
        bucket = transaction_bucket_behind(node, queued, bucket);
        if (range != 0 && all != 0 && range != all) return TRANSACTION_SPREAD;
        if (range != 0) all = range;
    }
    *range_out = all;
    return TRANSACTION_SOMEWHERE;
}

enum answer_error transaction_stopped(const struct call *call, size_t mark, const char **text_out)
{
    if (call->abort && call->retry) {
        *text_out = "the store is catching up with writes; the transaction was discarded";
        return ANSWER_AGAIN;
    }
    if (call->answer.error == ANSWER_OVER_QUOTA && call->host->quotas != NULL) {
        *text_out = quota_refusal(call->host);
        return ANSWER_OVER_QUOTA;
    }
    if (call->abort && call->answer.error == ANSWER_FENCED) {
        (void)own_state_error(OWN_FENCED, text_out);
        return ANSWER_FENCED;
    }
    if (call->abort) {
        *text_out = "Transaction discarded: there is no room for it, or it is larger than one "
                    "log record may be.";
        return ANSWER_DISCARDED;
    }
    if (call->steps > TRANSACTION_STEPS_MAX) {
        *text_out = "Transaction discarded: its commands are over the limit of steps of work; "
                    "give it fewer at a time.";
        return ANSWER_DISCARDED;
    }
    if (call->scripts_ns != NULL && *call->scripts_ns >= SCRIPTS_NS_MAX) {
        *text_out = "Transaction discarded: its scripts are over the limit of time; "
                    "give it fewer at a time.";
        return ANSWER_DISCARDED;
    }
    if (call_too_long(call, mark)) {
        *text_out = "Transaction discarded: its replies are longer than output-limit allows.";
        return ANSWER_DISCARDED;
    }
    return ANSWER_SOUND;
}

static void run_exec(struct call *call)
{
    struct op_client *client = call->client;
    ASSERT(call->view == NODE_PENDING && !call->in_exec);
    if (!client->in_multi) {
        answer_error(&call->answer, ANSWER_WRONG, "EXEC without MULTI");
        return;
    }
    /* A client that watches nothing does not expect null: it may have got this connection from a pool. */
    if (client->spoiled || (client->refused_watch != 0 && client->watched == NULL)) {
        transaction_discard(client);
        answer_error(
            &call->answer, ANSWER_DISCARDED, "Transaction discarded because of previous errors.");
        return;
    }
    if (client->watched != NULL) {
        call->read_pending = true;
        if (client->refused_watch != 0 || watched_changed(client)) {
            transaction_discard(client);
            answer_null_array(&call->answer);
            return;
        }
    }
    /* the queue leaves the session first: a queued command may reset or end it */
    struct queued_command *queue = client->queue;
    uint32_t count = client->queue_count;
    client->queue = NULL;
    transaction_discard(client);

    size_t mark = answer_size(&call->answer);
    uint16_t bucket = client->bucket;
    uint32_t generation = client->generation;
    uint64_t steps = 0, scripts_ns = 0;
    answer_array(&call->answer, count);
    for (struct queued_command *queued = queue; queued != NULL; queued = queued->next) {
        /* bucket and form of answers are the client's now: SELECT and HELLO may be among them */
        struct call one = client_call(client, queued->command, queued->argc, queued->argv);
        one.view = NODE_PENDING;
        one.in_exec = true;
        one.steps = steps;
        one.scripts_ns = &scripts_ns;
        /* a script's keys need not be among its arguments */
        if (command_has(one.command, COMMAND_SCRIPT)) one.range = call->range;
        call_run(&one);
        steps = one.steps;
        ASSERT(!client->blocked);
        if (one.read_pending) call->read_pending = true;
        const char *text;
        enum answer_error stopped = transaction_stopped(&one, mark, &text);
        if (stopped != ANSWER_SOUND) {
            /* half a transaction is none: what the others did is dropped */
            call->abort = true;
            client->bucket = bucket; /* a bucket made by SELECT goes with the rest */
            client->generation = generation;
            answer_back(&call->answer, mark);
            answer_error(&call->answer, stopped, "%s", text);
            break;
        }
    }
    free_queue(queue);
}

const struct command commands_transaction[] = {
    {"discard", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE, NO_KEYS,
        run_discard, "", "transactions", "2.0.0", "O(N), when N is the number of queued commands",
        "Discard all commands issued after MULTI", .categories = "@fast @transaction"},
    {"exec", 1, COMMAND_WRITE | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_EXEC, NO_KEYS,
        run_exec, "", "transactions", "1.2.0", "Depends on commands in the transaction",
        "Execute all commands issued after MULTI", .categories = "@slow @transaction"},
    {"multi", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI | COMMAND_SETS_STATE, NO_KEYS,
        run_multi, "", "transactions", "1.2.0", "O(1)", "Mark the start of a transaction block",
        .categories = "@fast @transaction"},
    {"unwatch", 1, COMMAND_FAST | COMMAND_LOADING | COMMAND_SETS_STATE, NO_KEYS, run_unwatch, "",
        "transactions", "2.2.0", "O(1)", "Forget about all watched keys",
        .categories = "@fast @transaction"},
    {"watch", -2, COMMAND_FAST | COMMAND_LOADING | COMMAND_IN_MULTI,
        SPECS(KEY_RANGE(1, -1, METADATA)), run_watch, "key...", "transactions", "2.2.0",
        "O(N) where N is the number of keys to watch",
        "Watch the given keys to determine execution of the MULTI/EXEC block",
        .categories = "@fast @transaction"},
    {.name = NULL},
};

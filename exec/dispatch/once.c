#include "exec/dispatch/once.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "cluster/map/map.h"
#include "cluster/node/buckets/usage.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/call/wait.h"
#include "exec/wire/versioned_v1.h"

/* Exactly-once writes: DURAMEN.ONCE client sequence command ...
 *
 * The range of the command's key remembers, for each client that names itself, the last sequence number and
 * the last replies (exec/wire/wire.h has the form). Both go into the same transaction as the write, so they are
 * replicated, recovered and moved with it. Who does not know whether a write was applied sends it again with the same
 * number, to any node: it is run once, and the reply is the same.
 *
 * The record has to lie in the range of the write. Its key starts with a hash tag that was looked for until
 * it fell into that range: a function of range and number of ranges alone, so all nodes agree. */

enum { ONCE_WRAPPED = 3 }; /* where the command begins */

struct tags {
    uint32_t by_range[MAP_RANGES_MAX + 1]; /* 0: not computed yet */
};

struct module once_module = {.state_size = sizeof(struct tags)};

uint32_t once_tag(uint16_t range, uint32_t ranges)
{
    for (uint32_t tag = 1;; tag++) {
        char text[16];
        int size = snprintf(text, sizeof text, "%u", tag);
        if (map_range(bytes_of(text, (size_t)size), ranges) == range) return tag;
    }
}

static uint32_t tag_of(struct op_host *host, uint16_t range)
{
    ASSERT(range >= 1 && range <= node_ranges(host->node));
    uint32_t *tag = &MODULE_STATE(host, once_module, struct tags).by_range[range];
    if (*tag == 0) *tag = once_tag(range, node_ranges(host->node));
    return *tag;
}

size_t once_key(
    struct op_host *host, uint16_t range, char front, struct bytes client, uint8_t at[KEY_SIZE_MAX])
{
    return once_tagged_key(tag_of(host, range), front, client, at);
}

size_t once_tagged_key(uint32_t tag, char front, struct bytes client, uint8_t at[KEY_SIZE_MAX])
{
    char head[20];
    ASSERT(client.size <= ONCE_CLIENT_MAX);
    int size = snprintf(head, sizeof head, "{%u}%c", tag, front);
    memcpy(at, head, (size_t)size);
    memcpy(at + size, client.at, client.size);
    return (size_t)size + client.size;
}

char once_front(struct bytes key, struct bytes *client_out)
{
    const uint8_t *close = key.size == 0 ? NULL : memchr(key.at, '}', key.size);
    size_t head = close == NULL ? 0 : (size_t)(close - key.at) + 2;
    if (head < 4 || key.at[0] != '{' || key.size <= head || key.size - head > ONCE_CLIENT_MAX)
        return '\0';
    *client_out = bytes_of(key.at + head, key.size - head);
    char front = (char)close[1];
    return front == 'r' || front == 'h' || front == 'R' || front == 'H' ? front : '\0';
}

/* Writes down the reply that begins at `mark`, or an error in its place: no room. */
static void remember(
    struct call *call, struct bytes key, struct bytes record, int64_t sequence, size_t mark)
{
    struct bytes reply = bytes_skip(buffer_view(call->answer.out), mark);
    struct buffer packed = {0}, next = {0};
    ASSERT(call->answer.error == ANSWER_SOUND && reply.size > 0);
    if (client_is_versioned(call->client)) {
        /* the version that was written is not told: it is not remembered either */
        struct versioned_answer answer = versioned_get_answer(reply);
        if (answer.result < VERSIONED_ABSENT) answer.version = 0;
        answer_back(&call->answer, mark);
        versioned_put_answer(&call->answer, &answer);
        versioned_v1_put_answer(
            &packed, &(struct versioned_answer){.error = answer.error, .result = answer.result});
        reply = buffer_view(&packed);
    }
    once_remember(&next, record, (uint64_t)sequence, reply);
    uint16_t range = node_range_of(call->node, ONCE_BUCKET, key);
    struct value value = {
        .bytes = buffer_view(&next), .expires_ms = node_now_ms(call->node) + ONCE_EXPIRY_MS};
    if (packed.failed || next.failed ||
        !node_put_value(call->node, range, ONCE_BUCKET, key, &value) ||
        !node_charge(call->node, range, call->bucket, key, next.size, value.expires_ms)) {
        answer_back(&call->answer, mark);
        reply_no_room(call);
    }
    buffer_deinit(&packed);
    buffer_deinit(&next);
}

static void repeat(struct call *call, struct bytes reply)
{
    if (client_is_versioned(call->client)) {
        struct versioned_answer answer = versioned_v1_get_answer(reply);
        versioned_put_answer(&call->answer, &answer);
    } else {
        answer_in_dialect(&call->answer, reply);
        /* a command that fails stores no reply, so a stored error is one that a script returned */
        call->answer.script_error = bytes_have_prefix(reply, bytes_of_text("-"));
    }
}

static void run_new(struct call *call, const struct command *inner, struct bytes key,
    struct bytes record, int64_t sequence)
{
    size_t mark = answer_size(&call->answer);
    call_run_inner(call, inner);
    if (call_waits(call)) {
        ASSERT(key.size <= sizeof call->wait->reply_key);
        memcpy(call->wait->reply_key, key.at, key.size);
        call->wait->reply_key_size = key.size;
    }
    bool failed = answer_size(&call->answer) == mark || call->answer.error != ANSWER_SOUND;
    if (call->abort || failed) return;
    remember(call, key, record, sequence, mark);
}

/* Each user has ids of its own: else it could ask for the replies that others were given. */
static struct bytes record_key(
    const struct call *call, uint16_t range, struct bytes client, uint8_t at[KEY_SIZE_MAX])
{
    bool versioned = client_is_versioned(call->client);
    uint8_t scoped[SCOPED_ID_SIZE];
    if (call->client->user == NULL || !exec_hooks.scope_id(call->client, client, scoped))
        return bytes_of(at, once_key(call->host, range, versioned ? 'h' : 'r', client, at));
    client = bytes_of(scoped, sizeof scoped);
    return bytes_of(at, once_key(call->host, range, versioned ? 'H' : 'R', client, at));
}

static void run_once(struct call *call)
{
    struct bytes client = call->argv[1];
    int64_t sequence;
    struct key_list keys;
    ASSERT(call->view == NODE_PENDING && call->staged == NULL);
    if (client.size == 0 || client.size > ONCE_CLIENT_MAX) {
        answer_error(
            &call->answer, ANSWER_WRONG, "the client's id has 1 to %d bytes", (int)ONCE_CLIENT_MAX);
        return;
    }
    if (!bytes_integer(call->argv[2], &sequence) || sequence < 1) {
        answer_error(&call->answer, ANSWER_WRONG, "the sequence number counts from 1");
        return;
    }
    const struct command *inner =
        command_resolve(call->argc - ONCE_WRAPPED, call->argv + ONCE_WRAPPED, &call->answer);
    if (inner == NULL) return;
    if (!command_has(inner, COMMAND_WRITE) ||
        !command_keys(call->command, call->argc, call->argv, &keys)) {
        answer_error(&call->answer, ANSWER_WRONG, "DURAMEN.ONCE is for commands that write keys");
        return;
    }
    uint8_t at[KEY_SIZE_MAX];
    uint16_t range = call->range,
             bucket = command_has(inner, COMMAND_NAMES) ? NODE_SPREAD : call->bucket;
    if (range == 0) range = node_range_of(call->node, bucket, key_list_at(&keys, 0));
    struct bytes key = record_key(call, range, client, at);
    struct value value = {0};
    struct bytes reply = {0};
    enum err found = node_get(call->node, NODE_PENDING, ONCE_BUCKET, key, &value);
    if (found != OK && found != ERR_NOT_FOUND) {
        answer_error(&call->answer, ANSWER_DAMAGED,
            "the deduplication record of this client cannot be read: %s", err_text(found));
        return;
    }
    struct bytes record = found == OK ? value.bytes : (struct bytes){0};
    switch (once_judge(record, (uint64_t)sequence, &reply)) {
    case ONCE_NEW:
        run_new(call, inner, key, record, sequence);
        break;
    case ONCE_REPEATED:
        repeat(call, reply);
        break;
    case ONCE_OLD:
        answer_error(&call->answer, ANSWER_NUMBER_OLD,
            "this sequence number was used before; its reply is no longer kept");
        break;
    case ONCE_EXPIRED:
        answer_error(&call->answer, ANSWER_CLIENT_EXPIRED,
            "this client id is unknown or has expired; nothing was run: start again with a new id "
            "and sequence number 1");
        break;
    }
}

const struct command commands_once[] = {
    {"duramen.once", -5, COMMAND_WRITE | COMMAND_NO_MULTI | COMMAND_WRAPS, NO_KEYS, run_once,
        "client sequence command argument...", "1.0.0", "That of the command",
        "Run a write command exactly once for a client id and sequence number, however often it is "
        "sent",
        .inner_at = ONCE_WRAPPED},
    {.name = NULL},
};

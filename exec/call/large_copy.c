#include "exec/call/large_copy.h"

#include <stdlib.h>

#include "exec/call/hooks.h"
#include "exec/call/part_store.h"
#include "exec/call/waiter.h"

/* The parts are copied byte for byte under a new id, each page before those that it refers to. Until the command takes
 * the copy, it belongs to a sweep chore that is postponed while the work goes on. So after a crash, or if the client
 * leaves, the usual garbage collection removes it, and nothing new is stored.
 *
 * Writes that name the source wait. Others can still change it (expiry, a script with undeclared keys); the version
 * shows that, and the command begins another copy. */

enum {
    DIRECT_BYTES = 1 << 20, /* a command copies so much by itself */
    SLICE_BYTES = 256 << 10,
    KEEP_MS = 30000,
};

enum stage { STAGE_NEW, STAGE_COPYING, STAGE_READY, STAGE_OUTDATED, STAGE_FAILED };

struct large_copy {
    struct waiter waiter;
    struct list_link link; /* in op_host.large_copies */
    enum stage stage;
    uint16_t from_bucket, to_bucket, to_slot, to_range;
    uint64_t version; /* of the source */
    int64_t due_ms; /* of the chore */
    struct buffer from, header, roots;
    struct buffer left; /* what collection_copy_parts() still has to do */
};

static void on_end(struct waiter *waiter)
{
    struct large_copy *copy = (struct large_copy *)waiter;
    list_remove(&copy->link);
    buffer_deinit(&copy->from);
    buffer_deinit(&copy->header);
    buffer_deinit(&copy->roots);
    buffer_deinit(&copy->left);
}

static const struct waiter_kind copies = {.end = on_end, .per_command = true};

static struct part_store source_store(struct op_host *host, uint16_t bucket, struct bytes key)
{
    return part_store_of(host, NODE_PENDING, node_range_of(host->node, bucket, key), bucket, key);
}

/* ---- the chore that owns the copy ---- */

static uint16_t chore_bucket(const struct large_copy *copy)
{
    return (uint16_t)(NODE_CHORE_BUCKETS + copy->to_bucket);
}

/* No part has this number, so no other chore has this key. */
static struct bytes chore_key(const struct large_copy *copy, uint8_t at[PART_KEY_SIZE])
{
    memcpy(at, copy->header.at, VALUE_ID_SIZE);
    store_u64_be(at + VALUE_ID_SIZE, UINT64_MAX);
    return bytes_of(at, PART_KEY_SIZE);
}

/* The chore has not begun to remove parts, and no flush or command has taken it. */
static bool is_intact(const struct large_copy *copy)
{
    uint8_t key[PART_KEY_SIZE];
    struct value chore;
    return node_get_in(copy->waiter.host->node, NODE_PENDING, copy->to_range, chore_bucket(copy),
               chore_key(copy, key), &chore) == OK &&
        chore.expires_ms == copy->due_ms;
}

static bool put_chore(const struct large_copy *copy, int64_t due_ms)
{
    uint8_t key[PART_KEY_SIZE];
    struct value chore = {.bytes = buffer_view(&copy->roots), .expires_ms = due_ms};
    return node_put_value(
        copy->waiter.host->node, copy->to_range, chore_bucket(copy), chore_key(copy, key), &chore);
}

/* ---- copying ---- */

static bool assign(struct buffer *buffer, struct bytes bytes)
{
    buffer_reset(buffer, SIZE_MAX);
    return buffer_append(buffer, bytes.at, bytes.size) == OK;
}

/* Gives the copy its id. False: no memory. */
static bool start(struct large_copy *copy, struct work *work, const struct value *source)
{
    struct bytes roots = collection_roots(work, source);
    if (!assign(&copy->header, source->bytes) || !assign(&copy->roots, roots) ||
        !assign(&copy->left, roots))
        return false;
    node_new_id(copy->waiter.host->node, copy->to_range, copy->to_slot, copy->header.at);
    return work_error(work) == OK;
}

/* As node_admit(). The copy counts against a quota beside its source, and must not cause evictions. */
static enum err admit(const struct large_copy *copy, size_t bytes)
{
    if (!exec_hooks.quota_has_room(copy->waiter.host, copy->to_bucket, bytes)) return ERR_FULL;
    return node_admit(copy->waiter.host->node, bytes);
}

/* Copies the next parts and postpones the chore, in one transaction. ERR_AGAIN: there is no room now. */
static enum err copy_slice(struct large_copy *copy, struct work *work, const struct value *source)
{
    struct op_host *host = copy->waiter.host;
    struct part_store from = source_store(host, copy->from_bucket, buffer_view(&copy->from));
    struct part_store to =
        part_store_of(host, NODE_PENDING, copy->to_range, copy->to_bucket, bytes_of("", 0));
    int64_t due_ms = node_now_ms(host->node) + KEEP_MS;
    TRY(admit(copy, SLICE_BYTES));
    if (copy->stage == STAGE_NEW && !start(copy, work, source)) return ERR_NOMEM;
    node_txn_begin(host->node);
    struct bytes left = collection_copy_parts(work, &from.store, source->bytes.at, &to.store,
        copy->header.at, buffer_view(&copy->left), SLICE_BYTES);
    enum err err = work_error(work) == OK && put_chore(copy, due_ms) ? OK : ERR_FULL;
    if (err == OK) err = admit(copy, to.written);
    if (err == OK && !assign(&copy->left, left)) err = ERR_NOMEM;
    if (err != OK) {
        node_txn_abort(host->node);
        return err;
    }
    (void)node_txn_commit(host->node); /* the command's own entry comes later in the same log */
    copy->due_ms = due_ms;
    copy->stage = left.size > 0 ? STAGE_COPYING : STAGE_READY;
    return OK;
}

/* Reads a collection that may be copied in slices. False: the key has none, or this node has peers. */
static bool find_source(
    struct node *node, uint16_t bucket, struct bytes key, struct value *value_out)
{
    return node_alone(node) && node_get(node, NODE_PENDING, bucket, key, value_out) == OK &&
        (value_out->flags & VALUE_LARGE) != 0;
}

static void advance(struct large_copy *copy)
{
    struct op_host *host = copy->waiter.host;
    struct value source;
    bool same = find_source(host->node, copy->from_bucket, buffer_view(&copy->from), &source) &&
        source.version == copy->version;
    if (!same || (copy->stage != STAGE_NEW && !is_intact(copy))) {
        /* a script that has written the source itself would find the same again */
        copy->stage = copy->stage == STAGE_NEW ? STAGE_FAILED : STAGE_OUTDATED;
        return;
    }
    if (copy->stage == STAGE_READY && copy->due_ms - node_now_ms(host->node) > KEEP_MS / 2) return;
    struct work *work = work_begin(node_now_ms(host->node), &host->spare_work);
    enum err err = work == NULL ? ERR_NOMEM : copy_slice(copy, work, &source);
    if (work != NULL) work_end(work, &host->spare_work);
    if (err == OK) host->wake(host->ctx);
    if (err != OK && err != ERR_AGAIN) copy->stage = STAGE_FAILED;
}

/* ---- writes that wait ---- */

static bool names_key(
    const struct command *command, uint32_t argc, const struct bytes *argv, struct bytes key)
{
    struct key_list keys;
    if (!command_keys(command, argc, argv, &keys)) return false;
    for (uint32_t i = 0; i < keys.count; i++) {
        if (bytes_equal(key_list_at(&keys, i), key)) return true;
    }
    return false;
}

static bool may_write(const struct call *call, struct bytes key)
{
    QUEUE_EACH (call->client, queued) {
        if (command_has(queued->command, COMMAND_WRITE) &&
            names_key(queued->command, queued->argc, queued->argv, key))
            return true;
    }
    return names_key(call->command, call->argc, call->argv, key);
}

bool large_copies_allow(const struct call *call)
{
    /* a client with copies of its own waits only for these, so no two clients wait for each other */
    bool has_own = waiter_find(call->client, &copies) != NULL, allowed = true;
    LIST_EACH (&call->host->large_copies, struct large_copy, link, copy) {
        if (copy->stage > STAGE_READY) continue;
        if (copy->waiter.client == call->client) {
            if (allowed || copy->stage == STAGE_READY) advance(copy);
            allowed = allowed && copy->stage >= STAGE_READY;
        } else if (!has_own && may_write(call, buffer_view(&copy->from))) {
            return false;
        }
    }
    return allowed;
}

/* ---- commands ---- */

struct request {
    struct op_client *client;
    uint16_t from_bucket, to_bucket;
    struct bytes from, to;
    const struct value *value;
};

/* Returns the client's copy for the request, unless that is outdated or taken. NULL: there is none. */
static struct large_copy *find(const struct request *request, size_t *count_out)
{
    struct op_host *host = request->client->host;
    *count_out = 0;
    LIST_EACH (&host->large_copies, struct large_copy, link, copy) {
        if (copy->waiter.client != request->client) continue;
        ++*count_out;
        if (copy->from_bucket != request->from_bucket || copy->to_bucket != request->to_bucket ||
            copy->to_slot != node_slot_of(host->node, request->to_bucket, request->to) ||
            !bytes_equal(buffer_view(&copy->from), request->from))
            continue;
        if (copy->stage < STAGE_READY || copy->stage == STAGE_FAILED) return copy;
        if (copy->stage == STAGE_READY && copy->version == request->value->version &&
            is_intact(copy))
            return copy;
    }
    return NULL;
}

static bool is_too_large(const struct request *request)
{
    struct op_host *host = request->client->host;
    struct part_store from = source_store(host, request->from_bucket, request->from);
    struct work *work = work_begin(node_now_ms(host->node), &host->spare_work);
    if (work == NULL) return false;
    struct bytes left = collection_copy_parts(work, &from.store, request->value->bytes.at, NULL,
        NULL, collection_roots(work, request->value), DIRECT_BYTES);
    bool too_large = left.size > 0 && work_error(work) == OK;
    work_end(work, &host->spare_work);
    return too_large;
}

/* False: the request gets no new copy. */
static bool begin(const struct request *request)
{
    struct op_host *host = request->client->host;
    size_t count;
    if ((request->value->flags & VALUE_LARGE) == 0 || request->client->door == NULL ||
        find(request, &count) != NULL || count >= LARGE_COPIES_MAX || !is_too_large(request))
        return false;
    struct large_copy *copy = waiter_new(&copies, sizeof *copy, host, request->client);
    if (copy == NULL) return false;
    list_append(&host->large_copies, &copy->link);
    copy->stage = assign(&copy->from, request->from) ? STAGE_NEW : STAGE_FAILED;
    copy->from_bucket = request->from_bucket;
    copy->to_bucket = request->to_bucket;
    copy->to_slot = node_slot_of(host->node, request->to_bucket, request->to);
    copy->to_range = node_range_of(host->node, request->to_bucket, request->to);
    copy->version = request->value->version;
    host->wake(host->ctx);
    return true;
}

enum large_copy_state large_copy_take(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to, struct value *copy_out)
{
    struct request request = {call->client, from_bucket, call->bucket, from, to, value};
    uint8_t key[PART_KEY_SIZE];
    size_t count;
    const struct large_copy *copy = find(&request, &count);
    if (copy != NULL && copy->stage == STAGE_READY &&
        node_delete_in(call->node, copy->to_range, chore_bucket(copy), chore_key(copy, key))) {
        *copy_out = *value;
        copy_out->bytes = buffer_view(&copy->header);
        return LARGE_COPY_TAKEN;
    }
    bool may_run_again = !call->in_exec || (call->in_script && call->host->depth == 2);
    if (!may_run_again || !call_spans_ranges(call) || !begin(&request)) return LARGE_COPY_NONE;
    call_refuse_no_room(call, ERR_AGAIN);
    return LARGE_COPY_BEGUN;
}

bool large_copy_prepare(
    struct op_client *client, uint16_t bucket, struct bytes from, struct bytes to)
{
    struct value value;
    struct request request = {client, bucket, bucket, from, to, &value};
    if (!find_source(client->host->node, bucket, from, &value)) return false;
    (void)begin(&request);
    return true;
}

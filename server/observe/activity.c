#include "server/observe/activity.h"

#include <stdlib.h>

#include "exec/dispatch/transaction.h"
#include "modules/acl/users.h"
#include "server/observe/report_internal.h"

/* Each second has a sampler and summaries of its own, and the oldest are thrown away whole. So a quiet second is
 * counted exactly even right after a busy one, and nothing lingers as it would in a decaying average. */

enum { KEYS_PICKED_MAX = 16 }; /* of one command */

static size_t slice_index(const struct activity *activity)
{
    return (size_t)(activity->now - activity->slices);
}

/* Appends to activity->name, which remembers a failure. */
static void add_text(struct activity *activity, struct bytes text, bool last)
{
    (void)!buffer_append(&activity->name, text.at, text.size);
    if (!last) (void)!buffer_append(&activity->name, "", 1);
}

static void count_name(struct server *server, struct hitters *all, uint64_t weight, bool writes)
{
    struct activity *activity = server->activity;
    if (activity->name.failed) {
        buffer_deinit(&activity->name);
        return;
    }
    hitters_add(&all[slice_index(activity)], op_hash_seed(&server->op),
        buffer_view(&activity->name), weight, writes);
    buffer_reset(&activity->name, SIZE_MAX);
}

/* Over HTTP many have a connection for each request, so there a client is a host, without the port. */
static void count_client(
    struct server *server, const struct op_client *client, uint64_t weight, bool writes)
{
    struct activity *activity = server->activity;
    struct bytes address = bytes_of_text(client->address);
    const char *colon = strrchr(client->address, ':');
    bool resp = client_takes_pushes(client), http = !resp && colon != NULL;
    if (http) address.size = (size_t)(colon - client->address);
    add_text(activity, bytes_of_text(resp ? "resp" : http ? "http" : "job"), false);
    add_text(activity, address, false);
    add_text(activity, bytes_of_text(client->user != NULL ? client->user->name : ""), false);
    add_text(activity, bytes_of_text(client->name), true);
    count_name(server, activity->clients, weight, writes);
}

static void count_key(
    struct server *server, uint16_t bucket, struct bytes key, uint64_t weight, bool writes)
{
    struct activity *activity = server->activity;
    const char *bucket_name = node_bucket_name(server->node, bucket);
    if (bucket_name == NULL || key.size > KEY_SIZE_MAX) return; /* it will be refused */
    uint16_t range = node_range_of(server->node, bucket, key);
    if (range < activity->range_count) {
        activity->now->ranges[range].all += weight;
        if (writes) activity->now->ranges[range].writes += weight;
    }
    add_text(activity, bytes_of_text(bucket_name), false);
    add_text(activity, key, true);
    count_name(server, activity->keys, weight, writes);
}

/* Of many keys every so-manyth is counted, from one that is drawn. */
static void count_keys(struct server *server, const struct call *call,
    const struct command *command, uint64_t weight, bool writes)
{
    const struct op_client *client = call->client;
    struct key_list keys;
    if (!command_keys(command, call->argc, call->argv, &keys) ||
        command_takes_names(command, call->argc, call->argv))
        return;
    uint16_t bucket = client->bucket;
    if (client->multi.select != NULL)
        bucket = transaction_bucket_behind(server->node, client->multi.select, bucket);
    uint32_t every = (keys.count - 1) / KEYS_PICKED_MAX + 1;
    uint32_t first = (uint32_t)prng_below(&server->activity->now->sampler.random, every);
    for (uint32_t i = first; i < keys.count; i += every)
        count_key(server, bucket, key_list_at(&keys, i), weight * every, writes);
}

/* Not inlined: on_given() is to save no registers for it. */
__attribute__((noinline)) static void count_picked(struct server *server, const struct call *call)
{
    uint64_t weight = sampler_take(&server->activity->now->sampler);
    const struct command *command = command_resolve(call->argc, call->argv, NULL), *inner = NULL;
    uint32_t skipped;
    if (command != NULL) inner = command_inner(command, call->argc, call->argv, &skipped);
    bool writes =
        inner != NULL && command_has(inner, COMMAND_WRITE) && !command_has(inner, COMMAND_EXEC);
    count_client(server, call->client, weight, writes);
    if (command != NULL && call->client->known) count_keys(server, call, command, weight, writes);
}

static void on_given(void *ctx, const struct call *call)
{
    struct server *server = ctx;
    if (sampler_picks(&server->activity->now->sampler)) count_picked(server, call);
}

static void on_given_monitored(void *ctx, const struct call *call)
{
    struct server *server = ctx;
    on_given(server, call);
    server->monitor_given(server, call);
}

void activity_listen(struct server *server)
{
    if (server->activity == NULL) {
        server->op.given = server->monitor_given;
    } else {
        server->op.given = server->monitor_given == NULL ? on_given : on_given_monitored;
    }
}

static void empty_slice(struct activity *activity, size_t index)
{
    struct activity_slice *slice = &activity->slices[index];
    if (slice->began_ns == 0) return;
    *slice = (struct activity_slice){.ranges = slice->ranges, .commands = slice->commands};
    memset(slice->ranges, 0, activity->range_count * sizeof *slice->ranges);
    memset(slice->commands, 0, activity->command_count * sizeof *slice->commands);
    hitters_deinit(&activity->keys[index]);
    hitters_deinit(&activity->clients[index]);
}

static void begin_slice(struct server *server, uint64_t now_ns)
{
    struct activity *activity = server->activity;
    size_t next = (slice_index(activity) + 1) % ACTIVITY_SLICES;
    empty_slice(activity, next);
    activity->now = &activity->slices[next];
    activity->now->began_ns = now_ns;
    sampler_init(&activity->now->sampler, op_random(&server->op, UINT64_MAX));
}

/* By their age, not their number: the process may have stood still. */
static void forget_old(struct server *server, uint64_t now_ns)
{
    struct activity *activity = server->activity;
    for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
        if (now_ns - activity->slices[i].began_ns > (ACTIVITY_SLICES + 1) * SECOND)
            empty_slice(activity, i);
    }
    if (activity->now->began_ns == 0) begin_slice(server, now_ns);
}

static enum err allocate(struct server *server)
{
    struct activity *activity = server->activity = calloc(1, sizeof *activity);
    if (activity == NULL) return ERR_NOMEM;
    activity->now = activity->slices;
    activity->table = command_table(&activity->command_count);
    activity->range_count = node_ranges(server->node) + 1u;
    for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
        struct activity_slice *slice = &activity->slices[i];
        slice->ranges = calloc(activity->range_count, sizeof *slice->ranges);
        slice->commands = calloc(activity->command_count, sizeof *slice->commands);
        if (slice->ranges != NULL && slice->commands != NULL) continue;
        activity_close(server);
        return ERR_NOMEM;
    }
    return OK;
}

enum err activity_open(struct server *server)
{
    if (server->activity == NULL) TRY(allocate(server));
    server->activity->asked_ns = server_clock_ns(server);
    forget_old(server, server->activity->asked_ns);
    activity_listen(server);
    return OK;
}

void activity_close(struct server *server)
{
    struct activity *activity = server->activity;
    if (activity == NULL) return;
    for (size_t i = 0; i < ACTIVITY_SLICES; i++) {
        empty_slice(activity, i);
        free(activity->slices[i].ranges);
        free(activity->slices[i].commands);
    }
    buffer_deinit(&activity->name);
    free(activity);
    server->activity = NULL;
    activity_listen(server);
}

void activity_tick(struct server *server)
{
    if (server->activity == NULL) return;
    uint64_t now_ns = server_clock_ns(server);
    if (now_ns - server->activity->asked_ns > ACTIVITY_LASTS_S * SECOND) {
        activity_close(server);
    } else {
        begin_slice(server, now_ns);
    }
}

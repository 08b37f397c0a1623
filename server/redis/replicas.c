#include "server/redis/replicas.h"

#include "base/units.h"
#include "cluster/node/level.h"
#include "exec/call/waiter.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/scatter.h"
#include "server/redis/endpoint.h"

/* Redisson sends WAIT with the number in connected_slaves, so INFO lists only what WAIT can count: live voters of the
 * client's bucket.
 *
 * An acknowledged write is on a majority, which is all that most WAITs ask for. For more, the client's node asks the
 * leader of each range that the client has written. The first reply names the commit index. The later ones come when
 * the number of replicas that have this index has changed. A committed index means the same to every leader.
 *
 *   REPLICAS  u64 index (0: the commit index), u8 replicas last told -> u8 result, u64 index, u8 replicas, u8 most */

enum { REPLICAS_MAX = 16, LOOK_MS = 50 };

struct replicas {
    uint32_t count;
    uint32_t most; /* if all voters lived */
    struct {
        uint16_t number;
        uint64_t lag; /* in entries */
    } at[REPLICAS_MAX];
};

static void replicas_of_range(const struct node *node, uint16_t id, struct replicas *out)
{
    struct node_range range;
    struct node_load load;
    uint32_t voters = 0;
    uint64_t newest = 0;
    node_range_status(node, id, &range);
    uint16_t master = range.leader;
    for (const struct node_replica *one = range.replicas;
        one < range.replicas + range.replica_count; one++) {
        voters += one->voter;
        if (one->voter && (master == 0 || one->number == node_number(node))) master = one->number;
        if (one->match > newest) newest = one->match;
    }
    out->count = 0;
    out->most = voters > 0 ? voters - 1 : 0;
    for (const struct node_replica *one = range.replicas;
        one < range.replicas + range.replica_count; one++) {
        if (!one->voter || one->number == master || out->count == out->most ||
            node_member_state(node, one->number, &load) != NODE_STATE_ALIVE)
            continue;
        out->at[out->count].number = one->number;
        out->at[out->count++].lag = newest - one->match;
    }
}

/* ---- INFO and ROLE ---- */

/* A spread bucket has those of its range that has fewest. */
static struct replicas replicas_of_client(const struct op_client *client)
{
    const struct node *node = client->host->node;
    struct range_run run = scatter_ranges(node, client->bucket);
    struct replicas fewest = {0}, next;
    for (uint32_t range = run.first; range <= run.last && !node_alone(node); range++) {
        replicas_of_range(node, (uint16_t)range, &next);
        if (range == run.first || next.count < fewest.count) fewest = next;
    }
    return fewest;
}

/* A member that takes no RESP clients has the port 0. */
static struct endpoint endpoint_of(const struct op_client *client, uint16_t number)
{
    const struct session *session =
        client->door == &session_door ? CONTAINER_OF(client, struct session, client) : NULL;
    bool is_tls = session != NULL && loop_is_encrypted(&session->conn.stream);
    const char *resp = "", *peer = "";
    struct endpoint endpoint = {.host = "?"};
    (void)node_member_addresses(client->host->node, number, is_tls, &resp, &peer);
    if (session != NULL ? endpoint_find(session, resp, peer, &endpoint)
                        : endpoint_split(resp, &endpoint))
        return endpoint;
    (void)endpoint_split(peer, &endpoint);
    endpoint.port = 0;
    return endpoint;
}

/* Each node has its own WAL, so a replica's offset is this node's, less the entries that the replica lacks. */
static uint64_t offset_of(struct node *node, uint64_t lag)
{
    struct engine_stats stats;
    engine_stats(node_engine(node), &stats);
    return stats.wal.durable > lag ? stats.wal.durable - lag : 0;
}

void replicas_put_info(const struct op_client *client, struct buffer *out)
{
    struct replicas replicas = replicas_of_client(client);
    buffer_printf(out, "connected_slaves:%u\r\n", replicas.count);
    for (uint32_t i = 0; i < replicas.count; i++) {
        struct endpoint endpoint = endpoint_of(client, replicas.at[i].number);
        buffer_printf(out, "slave%u:ip=%s,port=%u,state=online,offset=%llu,lag=0\r\n", i,
            endpoint.host, endpoint.port,
            (unsigned long long)offset_of(client->host->node, replicas.at[i].lag));
    }
}

static void answer_digits(struct answer *answer, uint64_t number)
{
    struct buffer digits = BUFFER_ON_STACK(24);
    buffer_printf(&digits, "%llu", (unsigned long long)number);
    answer_bytes(answer, buffer_view(&digits));
}

void replicas_answer_role(struct call *call)
{
    struct replicas replicas = replicas_of_client(call->client);
    answer_array(&call->answer, 3);
    reply_integer_field(call, "master", replicas.count > 0 ? (int64_t)offset_of(call->node, 0) : 0);
    answer_array(&call->answer, replicas.count);
    for (uint32_t i = 0; i < replicas.count; i++) {
        struct endpoint endpoint = endpoint_of(call->client, replicas.at[i].number);
        answer_array(&call->answer, 3);
        answer_text(&call->answer, endpoint.host);
        answer_digits(&call->answer, endpoint.port);
        answer_digits(&call->answer, offset_of(call->node, replicas.at[i].lag));
    }
}

/* ---- WAIT at the leader ---- */

/* Stands for all parked RPCs of a range that have seen the same number of holders. A replica gets entries in order, so
 * that number rises first for the lowest index. The RPC of a WAIT that has ended stays until it is `late`. */
struct watch {
    struct waiter waiter;
    struct list_link link;
    uint16_t range;
    uint32_t holders;
    uint64_t index; /* the lowest */
};

static struct list *watches_of(const struct op_host *host)
{
    return &MODULE_STATE(host, replicas_module, struct list);
}

/* The value is odd, so it shares no hash chain with NODE_AWAITS_TURN, whose chain is walked in every turn. */
static uint64_t awaits_of(uint16_t range, uint32_t holders)
{
    return UINT64_C(0x7761) << 48 | (uint64_t)range << 16 | holders << 1 | 1;
}

static void watch_end(struct waiter *waiter)
{
    list_remove(&((struct watch *)waiter)->link);
}

/* Without memory the RPC is evaluated again when it is `late`. */
static void watch_holders(struct op_host *host, uint16_t range, struct node_holders holders)
{
    static const struct waiter_kind watches = {.end = watch_end};
    LIST_EACH (watches_of(host), struct watch, link, watch) {
        if (watch->range != range || watch->holders != holders.count) continue;
        if (holders.index < watch->index) watch->index = holders.index;
        return;
    }
    struct watch *watch = waiter_new(&watches, sizeof *watch, host, NULL);
    if (watch == NULL) return;
    watch->range = range;
    watch->holders = holders.count;
    watch->index = holders.index;
    list_append(watches_of(host), &watch->link);
}

static void on_ending(struct op_host *host)
{
    struct node *node = host->node;
    LIST_EACH (watches_of(host), struct watch, link, watch) {
        uint64_t awaits = awaits_of(watch->range, watch->holders);
        if (node_awaited(node, awaits) && node_serves(node, watch->range) &&
            node_count_holders(node, watch->range, watch->index).count == watch->holders)
            continue;
        node_wake(node, awaits);
        waiter_end(&watch->waiter);
    }
}

static bool on_request(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    uint64_t index = codec_get_u64(reader);
    uint32_t told = codec_get_u8(reader);
    if (reader->failed) return execution_malformed(execution);
    struct node_holders holders = node_count_holders(host->node, execution->range, index);
    uint32_t replicas = holders.count > 0 ? holders.count - 1 : 0;
    if (index != 0 && replicas == told && !execution->late) {
        execution->awaits = awaits_of(execution->range, holders.count);
        watch_holders(host, execution->range, holders);
        return false;
    }
    /* a deposed leader has an old commit index */
    if (index == 0)
        execution->ticket = node_read_ticket(host->node, execution->range, NODE_COMMITTED);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u64(execution->reply, holders.index);
    codec_put_u8(execution->reply, (uint8_t)replicas);
    codec_put_u8(execution->reply, (uint8_t)(holders.voters > 0 ? holders.voters - 1 : 0));
    return true;
}

struct module replicas_module = {.ending = on_ending, .requests[FORWARD_REPLICAS] = on_request};

/* ---- WAIT at the client's node ---- */

struct wait {
    struct waiter waiter;
    struct scatter scatter;
    uint64_t ranges; /* as op_client.written_ranges */
    int64_t wanted;
    uint32_t known; /* replicas of a range that has not answered */
    uint32_t fewest; /* replicas of the ranges that are done */
    bool is_everywhere; /* all voters of those have the writes */
    bool is_aof, fails;
};

static void answer_count(struct answer *answer, uint32_t replicas, bool is_aof)
{
    if (is_aof) {
        answer_array(answer, 2);
        answer_integer(answer, 1);
    }
    answer_integer(answer, replicas);
}

static bool is_written(const struct scatter *scatter, uint16_t range)
{
    return (CONTAINER_OF(scatter, struct wait, scatter)->ranges & range_bit(range)) != 0;
}

/* A slot's `place` has the index and the replicas of its range's last reply. */
enum { PLACE_SIZE = sizeof(uint64_t) + 1 };

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    static const uint8_t first[PLACE_SIZE];
    forward_put_head(body, FORWARD_REPLICAS);
    codec_put_bytes(
        body, slot->place.size > 0 ? buffer_view(&slot->place) : bytes_of(first, sizeof first));
}

/* Nobody waits for replicas that the cluster does not have. */
static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct wait *wait = CONTAINER_OF(slot->scatter, struct wait, scatter);
    struct bytes place = codec_get_bytes(reader, PLACE_SIZE);
    uint32_t most = codec_get_u8(reader);
    if (reader->failed) return true;
    uint32_t replicas = place.at[PLACE_SIZE - 1];
    buffer_reset(&slot->place, PLACE_SIZE);
    codec_put_bytes(&slot->place, place);
    if (replicas < wait->wanted && replicas < most) return false;
    if (replicas < wait->fewest) wait->fewest = replicas;
    if (replicas < most) wait->is_everywhere = false;
    return true;
}

static void finish(struct wait *wait, uint32_t replicas)
{
    struct answer answer = waiter_call(&wait->waiter).answer;
    if (wait->fails) {
        answer_error(&answer, ANSWER_UNBLOCKED, UNBLOCKED_TEXT);
    } else {
        answer_count(&answer, replicas, wait->is_aof);
    }
    waiter_finish(&wait->waiter);
}

static bool start(struct wait *wait);

static void on_done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct wait *wait = CONTAINER_OF(scatter, struct wait, scatter);
    if (failure == NULL) {
        if (wait->is_everywhere) wait->waiter.client->written_ranges = 0;
        finish(wait, wait->fewest);
    } else if (failure->error != ANSWER_UNAVAILABLE) {
        waiter_fail(&wait->waiter, failure);
    } else if (!start(wait)) { /* a range has no leader now */
        waiter_fail(&wait->waiter, NULL);
    }
}

static bool start(struct wait *wait)
{
    struct op_host *host = wait->waiter.host;
    wait->fewest = REPLICAS_MAX;
    wait->is_everywhere = true;
    wait->scatter = (struct scatter){.host = host,
        .first = 1,
        .last = (uint16_t)node_ranges(host->node),
        .wanted = is_written,
        .ask = ask,
        .take = take,
        .done = on_done};
    return scatter_start(&wait->scatter) == OK;
}

static void on_timeout(struct waiter *waiter)
{
    struct wait *wait = (struct wait *)waiter;
    const struct scatter *scatter = &wait->scatter;
    uint32_t fewest = wait->fewest;
    if ((scatter->failed || scatter->next <= scatter->last) && wait->known < fewest)
        fewest = wait->known;
    for (const struct scatter_slot *slot = scatter->slots; slot < scatter->slots + SCATTER_SLOTS;
        slot++) {
        uint32_t replicas = slot->place.size > 0 ? slot->place.at[PLACE_SIZE - 1] : wait->known;
        if (slot->rpc.active && replicas < fewest) fewest = replicas;
    }
    finish(wait, fewest);
}

static void on_unblock(struct waiter *waiter, bool fails)
{
    ((struct wait *)waiter)->fails = fails;
    waiter_sleep(waiter, 0, AWAITS_NOTHING);
    waiter->host->wake(waiter->host->ctx);
}

static void on_end(struct waiter *waiter)
{
    scatter_cancel(&((struct wait *)waiter)->scatter);
    waiter->host->blocks.count--;
}

void replicas_wait(struct call *call, int64_t wanted, int64_t timeout_ms, bool is_aof)
{
    static const struct waiter_kind waits = {
        .end = on_end, .wake = on_timeout, .unblock = on_unblock, .is_long = true};
    struct op_client *client = call->client;
    const struct mode *mode = mode_of(call->node, call->bucket);
    uint16_t range = scatter_ranges(call->node, call->bucket).first;
    struct replicas replicas;
    replicas_of_range(call->node, range, &replicas);
    /* An acknowledged write is on a majority, except in a gossip bucket. A script's writes have not left yet. */
    bool is_local = mode_has(mode, MODE_MERGES) || client->wrote_gossip || call->in_script;
    uint32_t known = is_local ? 0 : (replicas.most + 1) / 2;
    if (known > replicas.count) known = replicas.count;
    bool is_leaderless = mode->coordinator != NULL || client->wrote_quorum || client->wrote_gossip;
    bool can_ask = !call->in_exec && !is_leaderless && replicas.most > 0 &&
        node_level(call->node) >= LEVEL_ONE_REDIS;
    bool has_nothing = can_ask && wanted <= 0 && client->written_ranges == 0;
    if (has_nothing) known = replicas.count;
    if (!can_ask || has_nothing || (wanted > 0 && wanted <= known)) {
        answer_count(&call->answer, known, is_aof);
        return;
    }
    if (client->awaits_own) {
        call->retry = RETRY_ORDER;
        return;
    }
    struct wait *wait = waiter_new(&waits, sizeof *wait, call->host, client);
    if (wait != NULL) {
        call->host->blocks.count++;
        wait->ranges = client->written_ranges != 0 ? client->written_ranges : range_bit(range);
        wait->wanted = wanted;
        wait->known = known;
        wait->is_aof = is_aof;
        /* who wants no replica does not wait for an election */
        uint64_t wait_ns = wanted <= 0 ? LOOK_MS * MILLISECOND : UINT64_MAX / 4;
        if (timeout_ms > 0 && (uint64_t)timeout_ms < wait_ns / MILLISECOND)
            wait_ns = (uint64_t)timeout_ms * MILLISECOND;
        waiter_sleep(&wait->waiter, op_clock_ns(call->host) + wait_ns, AWAITS_NOTHING);
    }
    waiter_block(call, wait, wait != NULL && start(wait));
}

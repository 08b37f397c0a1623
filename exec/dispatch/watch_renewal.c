#include "exec/dispatch/watch_renewal.h"

#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "exec/call/waiter.h"
#include "exec/call/watch.h"
#include "exec/dispatch/execute.h"

/*   FORWARD_WRITTEN  u16 bucket | key | u8 is target | u32 switched | u64 index; 0: the target's fence
 *     reply          u8 result | u8 enum finding | u64 index at which the search goes on
 *
 * The new watch comes first, and each search ends at its range's last entry, so no write falls between the two. Only
 * puts matter: a key that was deleted is absent now, or was put again. */

enum { KEYS_MAX = 1024, DEADLINES_MAX = 5, SLICE_BYTES = 1 << 20 };
enum finding { FOUND_WRITE, FOUND_NOTHING, FOUND_NOTHING_YET };

void watch_take_reply(
    struct codec_reader *reader, uint16_t range, struct watched_key *keys, uint32_t count)
{
    struct codec_reader versions = {.rest = codec_get_bytes(reader, 2 * sizeof(uint64_t) * count)};
    uint32_t switched = codec_get_u32(reader); /* the reply of 0.8.0 ends here, and gives zeros */
    for (struct watched_key *key = keys; count > 0; count--, key = key->next) {
        ASSERT(key != NULL);
        key->version = codec_get_u64(&versions);
        key->token = codec_get_u64(&versions);
        key->point = (struct watch_point){codec_get_u64(reader), switched, range};
    }
}

/* ---- the client's node ---- */

struct renewal {
    struct waiter waiter;
    struct rpc rpc;
    void (*done)(void *ctx, bool unchanged);
    void *ctx;
    uint64_t until_ns;
    struct watched_key *key;
    struct watch_point before; /* of the key's first WATCH */
    bool in_target; /* the search is in the range that a regrouping has taken the key to */
};

static void on_watched(void *ctx, struct rpc_reply *reply);
static void on_searched(void *ctx, struct rpc_reply *reply);

static void finish(struct renewal *renewal, bool unchanged)
{
    void (*done)(void *, bool) = renewal->done;
    void *ctx = renewal->ctx;
    waiter_end(&renewal->waiter);
    done(ctx, unchanged);
}

static bool send(struct renewal *renewal, uint16_t range, rpc_done *done, struct buffer *body)
{
    struct rpc_options options = {.range = range, .retry = RPC_IDEMPOTENT, .done = done};
    return waiter_rpc(&renewal->waiter, &renewal->rpc, options, body) == OK &&
        op_turn_ns(renewal->waiter.host) < renewal->until_ns;
}

/* Watches the next key that needs it. False: that has failed, or renewal->key is NULL. */
static bool watch_next(struct renewal *renewal, struct watched_key *key)
{
    struct node *node = renewal->waiter.host->node;
    while (key != NULL && key->version != 0 && !watch_has_moved(node, key))
        key = key->next;
    renewal->key = key;
    if (key == NULL) return false;
    struct bytes name = buffer_view(&key->key);
    struct buffer body = {0};
    forward_put_head(&body, FORWARD_WATCH);
    codec_put_u16(&body, key->bucket);
    forward_put_arguments(&body, 1, &name);
    return send(renewal, node_range_of(node, key->bucket, name), on_watched, &body);
}

static bool search_from(struct renewal *renewal, uint64_t index)
{
    const struct watched_key *key = renewal->key;
    struct buffer body = {0};
    ASSERT(index != 0 || renewal->in_target);
    forward_put_head(&body, FORWARD_WRITTEN);
    codec_put_u16(&body, key->bucket);
    codec_put_text(&body, buffer_view(&key->key));
    codec_put_u8(&body, renewal->in_target);
    codec_put_u32(&body, renewal->before.switched);
    codec_put_u64(&body, index);
    return send(
        renewal, renewal->in_target ? key->point.range : renewal->before.range, on_searched, &body);
}

static void on_watched(void *ctx, struct rpc_reply *reply)
{
    struct renewal *renewal = ctx;
    struct watched_key *key = renewal->key;
    bool goes_on = false, was_absent = key->version == 0;
    if (reply->outcome == NODE_MOVED) {
        goes_on = watch_next(renewal, key);
    } else if (rpc_failure(reply) == NULL) {
        renewal->before = key->point;
        renewal->in_target = false;
        watch_take_reply(&reply->reader, renewal->rpc.request.range, key, 1);
        goes_on = key->point.index != 0 && was_absent == (key->version == 0) &&
            search_from(renewal, renewal->before.index);
    }
    if (!goes_on) finish(renewal, false);
}

static void on_searched(void *ctx, struct rpc_reply *reply)
{
    struct renewal *renewal = ctx;
    uint8_t finding = rpc_failure(reply) == NULL ? codec_get_u8(&reply->reader) : FOUND_WRITE;
    uint64_t index = codec_get_u64(&reply->reader);
    bool goes_on = finding == FOUND_NOTHING_YET && index != 0 && search_from(renewal, index);
    if (finding == FOUND_NOTHING) {
        renewal->in_target =
            !renewal->in_target && renewal->key->point.switched != renewal->before.switched;
        goes_on =
            renewal->in_target ? search_from(renewal, 0) : watch_next(renewal, renewal->key->next);
    }
    if (!goes_on) finish(renewal, renewal->key == NULL);
}

bool watch_may_renew(const struct op_client *client, bool is_lost)
{
    uint32_t count = 0;
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        if (key->point.index == 0 || ++count > KEYS_MAX) return false;
        is_lost |= watch_has_moved(client->host->node, key);
    }
    return is_lost;
}

bool watch_renew(struct op_client *client, void (*done)(void *ctx, bool unchanged), void *ctx)
{
    static const struct waiter_kind renews = {0};
    ASSERT(client->blocked);
    struct renewal *renewal = waiter_new(&renews, sizeof *renewal, client->host, client);
    if (renewal == NULL) return false;
    renewal->done = done;
    renewal->ctx = ctx;
    renewal->until_ns = op_turn_ns(client->host) + DEADLINES_MAX * client->host->deadline_ns;
    if (watch_next(renewal, client->watched)) return true;
    waiter_end(&renewal->waiter);
    return false;
}

/* ---- the leader ---- */

struct search {
    uint16_t bucket;
    struct bytes key;
    bool in_target, found;
    uint64_t index;
    size_t bytes;
};

static bool search_entry(void *ctx, const struct past_entry *entry)
{
    struct search *search = ctx;
    struct bytes rest = entry->effects;
    ASSERT(entry->index == search->index && !search->found);
    search->index++;
    search->bytes += EFFECT_HEADER + rest.size;
    /* after a further attempt the key may have been in other ranges, or come from a backup */
    search->found = search->in_target && effects_enter_attempt(rest, search->bucket);
    if (effects_are_staged(rest)) rest.size = 0;
    for (struct effect effect; !search->found && effect_next(&rest, &effect) == OK;) {
        search->found = (effect.kind == EFFECT_PUT || effect.kind == EFFECT_PATCH_KEY) &&
            stored_plain(effect.bucket) == search->bucket && bytes_equal(effect.key, search->key);
    }
    return !search->found && search->bytes < SLICE_BYTES;
}

static enum finding search_slice(struct node *node, uint16_t range, struct search *search)
{
    if (search->index == 0) return FOUND_WRITE;
    enum err err = node_past(node, range, search->index, true, search_entry, search);
    if (search->found || (err != OK && err != ERR_AGAIN)) return FOUND_WRITE;
    return search->index > node_applied(node, range) ? FOUND_NOTHING : FOUND_NOTHING_YET;
}

bool watch_search_log(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct node *node = host->node;
    struct search search = {.bucket = codec_get_u16(reader)};
    search.key = codec_get_text(reader);
    search.in_target = codec_get_u8(reader) != 0;
    uint32_t switched = codec_get_u32(reader);
    search.index = codec_get_u64(reader);
    if (reader->failed) return execution_malformed(execution);
    if (search.index == 0)
        search.index = node_regroup_fence_index(node, execution->range, search.bucket, switched);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u8(execution->reply, (uint8_t)search_slice(node, execution->range, &search));
    codec_put_u64(execution->reply, search.index);
    execution->ticket = node_read_ticket(node, execution->range, NODE_COMMITTED);
    host->wake(host->ctx); /* the next RPC may be for this node */
    return true;
}

#include "exec/call/backpressure.h"

enum retry_reason call_write_wait(const struct call *call)
{
    enum write_wait wait = node_write_wait(call->node, call->range);
    /* else the write depends on an earlier one, as a new bucket does */
    call->client->write_wait = wait != WRITE_WAIT_NONE ? wait : WRITE_WAIT_COMMIT;
    return RETRY_WRITE;
}

const char *call_txn_refusal(const struct call *call)
{
    call->client->limit = node_txn_limit_setting(call->node);
    return node_txn_refusal(call->node);
}

void client_note_long_reply(struct op_client *client, uint64_t size)
{
    if (client->limit != LIMIT_REPLY || size > client->reply_size) client->reply_size = size;
    client->limit = LIMIT_REPLY;
}

static uint64_t own_bytes(const struct call *call)
{
    return call->execution != NULL ? 0 : call->size + call->client->multi.memory;
}

bool call_lacks_memory(const struct call *call)
{
    const struct op_host *host = call->host;
    if (call->client->limit != LIMIT_REPLY || host->pool == NULL ||
        call->client->reply_size > host->reply_limit)
        return false;
    /* during a long command other clients go on reading, so the memory may be free by now */
    uint64_t own = own_bytes(call);
    return pool_is_crowded(host->pool, own) ||
        pool_is_crowded_at(host->pool, host->busy.most_held, own);
}

bool call_awaits_memory(const struct call *call, size_t size)
{
    struct op_client *client = call->client;
    struct client_pool *pool = call->host->pool;
    struct pool_entry *entry =
        call->execution != NULL ? call->execution->reply_entry : &client->reply_entry;
    if (pool == NULL || entry == NULL || client->is_internal || client->blocked) return false;
    uint64_t room = pool_grant_max(pool), own = own_bytes(call);
    if (client->limit == LIMIT_REPLY) {
        if (!call_lacks_memory(call)) return false;
        /* a reply that was given up just above the room may be of any size */
        size = client->reply_size > room + CLIENT_LITTLE ? client->reply_size : 2 * room;
    } else if (size <= CLIENT_LITTLE || (size <= room && call->host->busy.has_begun) ||
        (call->execution != NULL && size <= call->execution->body.size && size <= room)) {
        return false; /* a long command is not run twice for the sake of the queue's order */
    }
    enum pool_answer answer = pool_ask(pool, entry, size, own);
    /* A refused reply is already discarded, so its command must run again even if the pool has room now. */
    if (answer == POOL_STUCK || (answer == POOL_READY && client->limit != LIMIT_REPLY))
        return false;
    client->limit = LIMIT_NONE;
    return true;
}

void client_report_limit(struct op_client *client)
{
    const struct op_host *host = client->host;
    if (client->limit != LIMIT_NONE && host->limited != NULL)
        host->limited(host->ctx, client->limit);
    client->limit = LIMIT_NONE;
}

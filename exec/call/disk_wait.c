#include "exec/call/disk_wait.h"

#include "base/check.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/call.h"

enum {
    WATCH_EVERY = 16, /* pages between two checks whether the store has turned cold */
    NEAR = 4, /* a page whose number is so close to the last one's continues a sequential read */
    SEQUENTIAL_FROM = 4, /* pages that a command has read */
    WHOLE_FROM = 16,
    PAGES_PER_WAIT = 1024, /* reading so many again counts as one more of DISK_WAITS_MAX */
    COMMANDS_PER_WAIT = 64, /* likewise, of an EXEC */
    WHOLE_SHARE =
        64, /* a command that has read this share of a collection will probably read most of it */
};

static bool can_start_over(const struct command *command)
{
    return !command_has(command, COMMAND_SCRIPT | COMMAND_WRAPS | COMMAND_BLOCKS);
}

void call_allow_disk_waits(struct call *call)
{
    call->may_start_over =
        call->client->reruns.disk_waits < DISK_WAITS_MAX && can_start_over(call->command);
}

void call_begin_in_exec(struct call *call, struct call *exec, uint32_t index)
{
    /* a rollback takes back only what a command does to keys */
    if (!command_is_of_keys(call->command) || !can_start_over(call->command))
        exec->may_start_over = false;
    call->may_start_over = exec->may_start_over;
    call->is_counted = index < exec->client->reruns.counted;
    call->draws = exec->draws;
}

void call_end_in_exec(const struct call *call, struct call *exec, uint32_t index)
{
    exec->draws = call->draws;
    ASSERT_IF(call->retry == RETRY_DISK, exec->may_start_over);
    exec->may_start_over = call->may_start_over;
    uint32_t counted = index + (call->retry == RETRY_NONE);
    if (counted > exec->client->reruns.counted) exec->client->reruns.counted = counted;
    if (call->retry == RETRY_DISK) exec->client->reruns.disk_waits += index / COMMANDS_PER_WAIT;
}

/* Every wait costs a new run of the command, so the window grows with what the command has read. */
static uint64_t read_parts_ahead(const struct part_store *parts, struct bytes key)
{
    uint64_t number = load_u64_be(key.at + VALUE_ID_SIZE), reads = parts->waiter->pages_read;
    uint64_t first = 0, count = parts->highest_read;
    if (reads < WHOLE_FROM || reads * WHOLE_SHARE < count) {
        if (reads < SEQUENTIAL_FROM || number - parts->last_read + NEAR > NEAR + NEAR) return 0;
        count = reads;
        first = number > parts->last_read ? number : number > count ? number - count : 0;
    } else {
        count += reads; /* the collection may go on behind the highest page so far */
    }
    struct node *node = parts->host->node;
    uint16_t bucket = (uint16_t)(NODE_PART_BUCKETS + parts->bucket);
    struct node_position position = node_position_behind(node_range_of(node, bucket, key), key);
    store_u64_be(position.key + VALUE_ID_SIZE, first);
    return node_prefetch_walk(node, bucket, &position, count);
}

bool part_must_wait(struct part_store *parts, struct bytes key)
{
    struct call *call = parts->waiter;
    if (call == NULL || in_read_phase()) return false;
    if (++call->pages_read % WATCH_EVERY == 0) node_watch_faults(call->node);
    if (!node_is_cold(call->node) || (!call->may_start_over && call->pages_read < SEQUENTIAL_FROM))
        return false;
    node_prefetch_add(call->node, (uint16_t)(NODE_PART_BUCKETS + parts->bucket), key, true);
    uint64_t read = node_prefetch(call->node), ahead = 0;
    /* a command that goes on would ask for the same window with each page */
    if (read != 0 && (call->may_start_over || call->pages_read >= parts->next_ahead)) {
        parts->next_ahead = call->pages_read + call->pages_read / 8;
        ahead = read_parts_ahead(parts, key);
    }
    if (read == 0 || !call->may_start_over) return false;
    call->client->reruns.disk_waits += call->pages_read / PAGES_PER_WAIT;
    call->client->disk_read = ahead > read ? ahead : read;
    return true;
}

bool call_defers_walk(struct call *call, const struct node_position *position, uint64_t count)
{
    if (!call->may_start_over) return false;
    call->client->disk_read = node_prefetch_walk(call->node, call->bucket, position, count);
    if (call->client->disk_read != 0) call->retry = RETRY_DISK;
    return call->client->disk_read != 0;
}

uint64_t execution_seed(struct op_host *host, const struct node_execution *execution)
{
    uint64_t name[] = {execution->id, execution->origin};
    return hash64(op_hash_seed(host), bytes_of(name, sizeof name));
}

uint64_t call_random(struct call *call, uint64_t most)
{
    struct op_client *client = call->client;
    /* the later commands of a series or batch come again without their seed */
    if (call->in_series || call->is_later_in_batch) call->may_start_over = false;
    if (!call->may_start_over || most == 0) return op_random(call->host, most);
    if (call->execution != NULL) client->random_seed = execution_seed(call->host, call->execution);
    if (client->random_seed == 0) client->random_seed = op_random(call->host, UINT64_MAX);
    call->draws++;
    return hash64(client->random_seed, bytes_of(&call->draws, sizeof call->draws)) % most;
}

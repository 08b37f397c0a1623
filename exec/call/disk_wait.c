#include "exec/call/disk_wait.h"

#include "base/check.h"
#include "cluster/node/read/prefetch.h"
#include "exec/call/call.h"

enum {
    WATCH_EVERY = 16, /* pages between two checks whether the store has turned cold */
    NEAR = 4, /* a page whose number is so close to the last one's continues a sequential read */
    SEQUENTIAL_FROM = 4, /* pages that a command has read */
    WHOLE_FROM = 16,
    STREAM_FROM = 512,
    THRASHING_FROM = 512,
    PAGES_PER_WINDOW_WAIT = 512, /* so many pages read allow one wait for the read-ahead */
    WINDOW_STEP = 2048, /* pages of about 1 KiB, which is what one node_prefetch_walk() requests */
    PAGES_PER_WAIT = 1024, /* reading so many again counts as one more of DISK_WAITS_MAX */
    COMMANDS_PER_WAIT = 64, /* likewise, of an EXEC */
    THRASHING_RUNS_MAX = 4, /* so many runs for which is_thrashing() holds use up DISK_WAITS_MAX */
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

/* Requests the first absent pages among `count` of the window. Returns as node_prefetch_walk(). */
static uint64_t read_ahead(struct node *node, const struct node_window *window, uint64_t count)
{
    if (count == 0) return 0;
    uint8_t at[PART_KEY_SIZE];
    memcpy(at, window->id, VALUE_ID_SIZE);
    store_u64_be(at + VALUE_ID_SIZE, window->first);
    struct bytes key = bytes_of(at, sizeof at);
    struct node_position position =
        node_position_behind(node_range_of(node, window->bucket, key), key);
    return node_prefetch_walk(node, window->bucket, &position, count);
}

/* Every wait costs a new run of the command, so the window grows with what the command has read. */
static struct node_window choose_window(struct part_store *parts, struct bytes key)
{
    const struct call *call = parts->waiter;
    uint64_t number = load_u64_be(key.at + VALUE_ID_SIZE), reads = call->pages_read;
    struct node_window window = {.pages_read = call->pages_read,
        .waits_left = call->pages_read / PAGES_PER_WINDOW_WAIT,
        .bucket = (uint16_t)(NODE_PART_BUCKETS + parts->bucket)};
    memcpy(window.id, key.at, VALUE_ID_SIZE);
    bool is_sequential =
        reads >= SEQUENTIAL_FROM && number - parts->last_read + NEAR <= NEAR + NEAR;
    bool reads_most = reads >= WHOLE_FROM && reads * WHOLE_SHARE >= parts->highest_read;
    /* a command that cannot start over needs only its next pages, and earlier ones may be evicted already */
    bool streams = is_sequential && !call->may_start_over && reads >= STREAM_FROM;
    if (reads_most && !streams) {
        /* a command that cannot start over would otherwise walk the whole collection for each page */
        if (reads < parts->next_ahead) return window;
        parts->next_ahead = reads + reads / 8;
        window.count = parts->highest_read + reads; /* there may be still higher pages */
    } else if (is_sequential) {
        window.count = streams ? WINDOW_STEP : reads;
        window.first = number > parts->last_read ? number
            : number > window.count              ? number - window.count
                                                 : 0;
    }
    return window;
}

/* The disk gets only a part of a large window at a time. A command that ran again after each part would take quadratic
 * time, so it waits for the next part at its first page. Returns as node_prefetch_walk(). */
static uint64_t continue_window(struct node *node, struct node_window *window)
{
    while (window->waits_left > 0 && window->count > 0) {
        uint64_t step = window->count < WINDOW_STEP ? window->count : WINDOW_STEP;
        uint64_t read = read_ahead(node, window, step);
        if (read != 0) {
            window->waits_left--;
            return read;
        }
        window->first += step;
        window->count -= step;
    }
    return 0;
}

/* Returns whether a page that the last run has read is absent again, as when the page cache is too small. The commands
 * of an EXEC count their pages separately, so they cannot tell. */
static bool is_thrashing(const struct call *call, struct bytes key)
{
    const struct node_window *last = &call->client->reruns.window;
    return last->pages_read >= THRASHING_FROM && call->pages_read < last->pages_read &&
        !call->in_exec && memcmp(last->id, key.at, VALUE_ID_SIZE) == 0;
}

/* Returns 0, or the disk read after which the command starts over. */
static uint64_t request_page(struct part_store *parts, struct bytes key)
{
    struct call *call = parts->waiter;
    struct node_reruns *reruns = &call->client->reruns;
    node_prefetch_add(call->node, (uint16_t)(NODE_PART_BUCKETS + parts->bucket), key, true);
    uint64_t read = node_prefetch(call->node);
    if (read == 0) return 0;
    struct node_window window = choose_window(parts, key);
    uint64_t ahead = read_ahead(call->node, &window, window.count);
    if (!call->may_start_over) return 0;
    if (is_thrashing(call, key)) reruns->disk_waits += DISK_WAITS_MAX / THRASHING_RUNS_MAX;
    reruns->window = window;
    reruns->disk_waits += call->pages_read / PAGES_PER_WAIT;
    return ahead > read ? ahead : read;
}

bool part_must_wait(struct part_store *parts, struct bytes key)
{
    struct call *call = parts->waiter;
    if (call == NULL || in_read_phase()) return false;
    if (++call->pages_read % WATCH_EVERY == 0) node_watch_faults(call->node);
    if (!node_is_cold(call->node) || (!call->may_start_over && call->pages_read < SEQUENTIAL_FROM))
        return false;
    uint64_t read =
        call->may_start_over ? continue_window(call->node, &call->client->reruns.window) : 0;
    if (read == 0) read = request_page(parts, key);
    if (read != 0) call->client->disk_read = read;
    return read != 0;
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

#include "tests/modules/leaderless/played_nodes.h"

#include <string.h>

#include "base/check.h"
#include "cluster/node/buckets/bucket.h"
#include "cluster/node/txn/txn.h"

struct played played;

enum { START_MS = 1000000, FORGET_AFTER_MS = 3000 };

/* ---- what the module asks of its node ---- */

uint16_t node_number(const struct node *node)
{
    return node->number;
}

uint64_t node_starts(const struct node *node)
{
    return node->starts;
}

uint32_t node_ranges(const struct node *node)
{
    (void)node;
    return 1;
}

uint16_t node_local_range(const struct node *node)
{
    (void)node;
    return 2;
}

uint16_t node_range_of(const struct node *node, uint16_t bucket, struct bytes key)
{
    (void)bucket;
    (void)node;
    (void)key;
    return 1;
}

int64_t node_now_ms(const struct node *node)
{
    return START_MS + (int64_t)(played.now_ns / 1000000) + node->ahead_ms;
}

uint64_t node_awake_ns(const struct node *node)
{
    return node_running_ns(node);
}

uint64_t node_running_ns(const struct node *node)
{
    (void)node;
    return played.now_ns;
}

int64_t node_wall_ns(const struct node *node, uint64_t *monotonic_ns_out)
{
    *monotonic_ns_out = played.now_ns;
    return (START_MS + node->ahead_ms) * 1000000 + (int64_t)played.now_ns;
}

static bool votes(const struct node_voters *voters, uint16_t number)
{
    bool found = false;
    for (int i = 0; i < NODE_VOTERS_MAX; i++)
        found |= voters->at[i] == number || voters->before[i] == number;
    return found;
}

bool node_voters(const struct node *node, uint16_t range, struct node_voters *out)
{
    if (range == 0) return false; /* local_await() has a receipt without a range */
    ASSERT(range == 1);
    *out = played.configs[node->config];
    out->last = true;
    return votes(out, node->number);
}

bool node_has(const struct node *node, uint16_t range)
{
    struct node_voters voters;
    return node_voters(node, range, &voters);
}

void node_range_status(const struct node *node, uint16_t range, struct node_range *out)
{
    *out = (struct node_range){.id = range};
    for (uint16_t number = 1; number <= PLAYED_NODES; number++) {
        if (votes(&played.configs[node->config], number))
            out->replicas[out->replica_count++] =
                (struct node_replica){.number = number, .voter = true};
    }
}

uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max)
{
    for (uint16_t i = 0; i < node->knows && i < max; i++)
        out[i] = (struct node_member){.number = (uint16_t)(i + 1)};
    return node->knows;
}

uint16_t node_joined(const struct node *node)
{
    return node->knows;
}

const char *node_member_name(const struct node *node, uint16_t number)
{
    return number == node->number || number <= node->knows ? "n" : NULL;
}

bool node_reaches(const struct node *node, uint16_t number)
{
    (void)node;
    return played.nodes[number - 1].up;
}

const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket)
{
    static struct bucket_settings settings;
    settings.mode = (uint8_t)played.mode;
    (void)node;
    (void)bucket;
    return &settings;
}

uint16_t node_bucket_count(const struct node *node)
{
    (void)node;
    return NODE_BUCKETS_NUMBERED + 1;
}

const char *node_bucket_name(const struct node *node, uint16_t bucket)
{
    (void)bucket;
    return node->drops && node->generation < played.generation ? NULL : "registers";
}

uint32_t node_bucket_generation(const struct node *node)
{
    return node->generation;
}

enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation)
{
    if (bucket < NODE_BUCKETS_NUMBERED || bucket >= NODE_BUCKETS_MAX) return NODE_BUCKET_THERE;
    if (generation > node->generation) return NODE_BUCKET_UNHEARD;
    bool gone = node->generation < played.generation ? node->drops : generation < played.generation;
    return gone ? NODE_BUCKET_GONE : NODE_BUCKET_THERE;
}

void node_wake(struct node *node, uint64_t awaits)
{
    (void)node;
    (void)awaits;
}

void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body)
{
    if (played.message_count == PLAYED_MESSAGES) return;
    struct played_message *message = &played.messages[played.message_count++];
    *message =
        (struct played_message){.from = node->number, .to = to, .size = head.size + body.size};
    ASSERT(message->size <= sizeof message->at);
    memcpy(message->at, head.at, head.size);
    if (body.size > 0) memcpy(message->at + head.size, body.at, body.size);
}

/* ---- its store ---- */

static struct played_entry *find(struct played_store *store, uint16_t bucket, struct bytes key)
{
    for (uint32_t i = 0; i < store->count; i++) {
        struct played_entry *entry = &store->entries[i];
        if (entry->bucket == bucket && bytes_equal(bytes_of(entry->key, entry->key_size), key))
            return entry;
    }
    return NULL;
}

enum err node_get_in(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    ASSERT(range == node_local_range(node));
    const struct played_entry *entry =
        find(view == NODE_PENDING ? &node->now : &node->durable, bucket, key);
    if (entry == NULL) return ERR_NOT_FOUND;
    if (entry->is_damaged && !node->caches) return ERR_CORRUPT;
    *value_out = (struct value){.bytes = bytes_of(entry->value, entry->value_size)};
    return OK;
}

uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    (void)expires_ms;
    struct played_store *store = &node->now;
    struct played_entry *entry = find(store, bucket, key);
    ASSERT(range == node_local_range(node) && value_size <= sizeof entry->value);
    if (entry == NULL) {
        ASSERT(store->count < sizeof store->entries / sizeof *store->entries);
        entry = &store->entries[store->count++];
        *entry = (struct played_entry){.bucket = bucket, .key_size = (uint16_t)key.size};
        memcpy(entry->key, key.at, key.size);
    }
    entry->is_damaged = false;
    entry->value_size = (uint16_t)value_size;
    return entry->value;
}

bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    ASSERT(range == node_local_range(node));
    struct played_entry *entry = find(&node->now, bucket, key);
    if (entry != NULL) *entry = node->now.entries[--node->now.count];
    return true;
}

bool node_clear(struct node *node, uint16_t bucket, uint16_t range)
{
    ASSERT(range == node_local_range(node));
    for (uint32_t i = node->now.count; i-- > 0;) {
        if (node->now.entries[i].bucket == bucket)
            node->now.entries[i] = node->now.entries[--node->now.count];
    }
    return true;
}

/* The first key behind this one. */
static const struct played_entry *next_entry(
    const struct played_store *store, uint16_t bucket, struct bytes after)
{
    const struct played_entry *next = NULL;
    for (uint32_t i = 0; i < store->count; i++) {
        const struct played_entry *entry = &store->entries[i];
        struct bytes key = bytes_of(entry->key, entry->key_size);
        if (entry->bucket == bucket && bytes_compare(key, after) > 0 &&
            (next == NULL || bytes_compare(key, bytes_of(next->key, next->key_size)) < 0))
            next = entry;
    }
    return next;
}

enum err node_walk(struct node *node, enum node_view view, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    const struct played_store *store = view == NODE_PENDING ? &node->now : &node->durable;
    const struct played_entry *entry;
    ASSERT(position->only_range == node_local_range(node));
    if (position->range == 0) position->key_size = 0;
    position->range = position->only_range;
    for (*done_out = false; limit > 0; limit--) {
        entry = next_entry(store, bucket, bytes_of(position->key, position->key_size));
        *done_out = entry == NULL;
        if (entry == NULL) break;
        position->key_size = entry->key_size;
        memcpy(position->key, entry->key, entry->key_size);
        if (entry->is_damaged) return ERR_CORRUPT;
        struct value value = {.bytes = bytes_of(entry->value, entry->value_size)};
        if (!each(ctx, bytes_of(entry->key, entry->key_size), &value)) break;
    }
    return OK;
}

uint64_t node_local_index(const struct node *node)
{
    return node->tickets - node->written_count;
}

bool node_accepted_loss(const struct node *node)
{
    (void)node;
    return false;
}

struct engine *node_engine(struct node *node)
{
    return (struct engine *)node;
}

bool engine_damaged(const struct engine *engine, size_t index, struct damage_place *place_out)
{
    const struct node *node = (const struct node *)engine;
    for (uint32_t i = 0; i < node->durable.count; i++) {
        const struct played_entry *entry = &node->durable.entries[i];
        if (!entry->is_damaged || index-- > 0) continue;
        place_out->range = node_local_range(node);
        place_out->key_size = entry->key_size + 2;
        store_u16_be(place_out->key, entry->bucket);
        memcpy(place_out->key + 2, entry->key, entry->key_size);
        return true;
    }
    return false;
}

enum err engine_damaged_look(struct engine *engine, const struct damage_place *place)
{
    (void)engine, (void)place;
    return ERR_CORRUPT;
}

bool node_serves(const struct node *node, uint16_t range)
{
    ASSERT(range == node_local_range(node));
    return node->written_count < sizeof node->written / sizeof *node->written;
}

enum err node_admit(struct node *node, size_t size)
{
    (void)size;
    return node->disk_full ? ERR_FULL : OK;
}

enum err node_admit_removal(struct node *node, size_t size)
{
    (void)node;
    (void)size;
    return OK;
}

void node_txn_begin(struct node *node)
{
    node->before = node->now;
}

void node_txn_abort(struct node *node)
{
    node->now = node->before;
}

ticket_t node_txn_commit(struct node *node)
{
    ASSERT(node->written_count < sizeof node->written / sizeof *node->written);
    node->written[node->written_count++] = node->now;
    return ++node->tickets;
}

ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    ASSERT(range == node_local_range(node) && view == NODE_PENDING);
    return node->tickets;
}

enum ticket_state node_ticket(const struct node *node, ticket_t ticket)
{
    return ticket + node->written_count <= node->tickets ? TICKET_DONE : TICKET_WAITING;
}

/* ---- what happens ---- */

void played_start(struct node *node)
{
    node->up = true;
    node->starts++;
    node->now = node->durable;
    node->leaderless = leaderless_new(node, FORGET_AFTER_MS);
    ASSERT(node->leaderless != NULL);
}

void played_damage(struct node *node, struct bytes key)
{
    find(&node->durable, 1, key)->is_damaged = find(&node->now, 1, key)->is_damaged = true;
    for (uint32_t i = 0; i < node->written_count; i++)
        find(&node->written[i], 1, key)->is_damaged = true;
}

void played_crash(struct node *node)
{
    node->up = false;
    node->tickets -= node->written_count;
    node->written_count = 0;
    leaderless_free(node->leaderless);
    node->leaderless = NULL;
    /* its connections end, and with them what was under way */
    for (uint32_t i = played.message_count; i-- > 0;) {
        const struct played_message *message = &played.messages[i];
        if (message->to == node->number || message->from == node->number)
            played.messages[i] = played.messages[--played.message_count];
    }
}

void played_begin(uint32_t voters)
{
    played = (struct played){.mode = BUCKET_QUORUM, .config_count = 1, .now_ns = 1000000};
    played.configs[0] = (struct node_voters){.index = 1, .count = (uint8_t)voters};
    for (uint16_t i = 0; i < voters; i++)
        played.configs[0].at[i] = (uint16_t)(i + 1);
    for (uint16_t i = 0; i < PLAYED_NODES; i++) {
        played.nodes[i].number = (uint16_t)(i + 1);
        played.nodes[i].knows = PLAYED_NODES;
        played_start(&played.nodes[i]);
    }
}

void played_end(void)
{
    for (int i = 0; i < PLAYED_NODES; i++)
        leaderless_free(played.nodes[i].leaderless);
}

void played_turn(struct node *node, uint32_t message, bool stays)
{
    if (message < played.message_count) {
        struct played_message taken = played.messages[message];
        ASSERT(taken.to == node->number);
        if (!stays) {
            played.message_count--;
            memmove(&played.messages[message], &played.messages[message + 1],
                (played.message_count - message) * sizeof taken);
        }
        leaderless_told(node->leaderless, taken.from, bytes_of(taken.at, taken.size));
    }
    leaderless_turn(node->leaderless, played.now_ns);
    leaderless_ending(node->leaderless);
    leaderless_check(node->leaderless);
}

void played_sync(struct node *node)
{
    if (node->written_count == 0) return;
    node->durable = node->written[0];
    node->written_count--;
    memmove(node->written, node->written + 1, node->written_count * sizeof *node->written);
    (void)leaderless_tickets(node->leaderless);
}

void played_configure(const struct node_voters *voters)
{
    ASSERT(played.config_count < PLAYED_CONFIGS);
    played.configs[played.config_count++] = *voters;
}

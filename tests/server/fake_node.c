#include "tests/server/fake_node.h"

#include <stdlib.h>

#include "base/check.h"
#include "cluster/map/map.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/buckets/usage.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/master.h"
#include "cluster/node/membership/users.h"
#include "cluster/node/placement/survey.h"
#include "cluster/node/read/prefetch.h"
#include "exec/dispatch/execute.h"

struct node *fake_node_new(void)
{
    struct node *node = calloc(1, sizeof *node);
    node->alone = true;
    node->next_ticket = 1;
    for (int i = 0; i <= FAKE_RANGES; i++) {
        node->serves[i] = node->has[i] = true;
        node->terms[i] = 1;
    }
    return node;
}

void fake_node_free(struct node *node)
{
    while (node->bytes != NULL) {
        struct fake_bytes *next = node->bytes->next;
        free(node->bytes);
        node->bytes = next;
    }
    free(node);
}

void fake_node_leads_nothing(struct node *node)
{
    node->alone = false;
    memset(node->serves, 0, sizeof node->serves);
    memset(node->has, 0, sizeof node->has);
}

/* values borrow until the turn ends: here, for ever */
static uint8_t *new_bytes(struct node *node, size_t size)
{
    struct fake_bytes *bytes = malloc(sizeof *bytes + size + 1);
    ASSERT(bytes != NULL);
    bytes->next = node->bytes;
    node->bytes = bytes;
    return bytes->at;
}

/* ---- who serves what ---- */

bool node_alone(const struct node *node)
{
    return node->alone;
}

bool node_is_soon_alone(const struct node *node)
{
    (void)node;
    return false;
}

bool node_may_sleep(struct node *node, uint32_t duration_ms)
{
    (void)duration_ms;
    return node->alone;
}

uint32_t node_bucket_layout(const struct node *node, uint16_t bucket)
{
    return (uint32_t)node_alone(node) << 16 | node_bucket_range(node, bucket);
}

bool node_serves(const struct node *node, uint16_t range)
{
    return node->serves[range];
}

uint64_t node_term(const struct node *node, uint16_t range)
{
    return node->terms[range];
}

uint64_t node_table_version(const struct node *node)
{
    return 1 + (node->bucket[0] != 0);
}

bool node_has_table(const struct node *node, uint64_t version)
{
    return node_table_version(node) >= version;
}

bool node_has(const struct node *node, uint16_t range)
{
    return node->has[range];
}

bool node_has_bucket(struct node *node, uint16_t range, uint16_t bucket)
{
    return node->has[range] && (bucket < NODE_BUCKETS_NUMBERED || !node->behind);
}

uint16_t node_leader_elsewhere(struct node *node, uint16_t range)
{
    return node->serves[range] ? 0 : node->elsewhere;
}

uint16_t node_slot_of(const struct node *node, uint16_t bucket, struct bytes key)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return settings->together ? settings->slot : map_slot(key);
}

uint16_t node_range_of(const struct node *node, uint16_t bucket, struct bytes key)
{
    return map_slot_range(node_slot_of(node, bucket, key), FAKE_RANGES);
}

void node_prefetch_add(struct node *node, uint16_t bucket, struct bytes key, bool is_certain)
{
    (void)node, (void)bucket, (void)key, (void)is_certain;
}

void node_prefetch_header(struct node *node, uint16_t bucket, struct bytes key, bool is_certain)
    __attribute__((alias("node_prefetch_add")));

void node_prefetch_overwrite(struct node *node, uint16_t bucket, struct bytes key)
{
    node_prefetch_add(node, bucket, key, true);
}

uint64_t node_prefetch(struct node *node)
{
    return node->thrashes ? ++node->disk_reads : 0;
}

uint64_t node_prefetch_walk(
    struct node *node, uint16_t bucket, const struct node_position *position, uint64_t count)
{
    (void)bucket, (void)position, (void)count;
    return node_prefetch(node);
}

uint64_t node_counting_read(const struct node *node)
{
    (void)node;
    return 0;
}

struct value_arena *node_values(struct node *node)
{
    static struct value_arena empty;
    (void)node;
    return &empty;
}

void node_watch_faults(struct node *node)
{
    (void)node;
}

bool node_is_congested(const struct node *node, uint16_t range)
{
    return node_holds_writes(node, range);
}

uint32_t node_pacing(const struct node *node)
{
    (void)node;
    return 0;
}

struct node_position node_random_position(
    struct node *node, uint16_t only_range, uint16_t bucket, uint64_t seed)
{
    (void)node, (void)bucket, (void)seed;
    return (struct node_position){.only_range = only_range};
}

bool node_is_cold(const struct node *node)
{
    return node->cold || node->thrashes;
}

bool node_has_read(const struct node *node, uint64_t number)
{
    (void)node, (void)number;
    return true;
}

static ticket_t new_ticket(struct node *node)
{
    ASSERT(node->next_ticket < FAKE_TICKETS);
    node->tickets[node->next_ticket] = node->hold_tickets ? TICKET_WAITING : TICKET_DONE;
    return node->next_ticket++;
}

enum ticket_state node_ticket(const struct node *node, ticket_t ticket)
{
    ASSERT(ticket > 0 && ticket < node->next_ticket);
    return node->tickets[ticket];
}

ticket_t node_read_ticket(struct node *node, uint16_t range, enum node_view view)
{
    if (range != NODE_ALL_RANGES) {
        node->read_tickets++;
        return node->alone ? 0 : new_ticket(node);
    }
    if (!node->alone || view == NODE_COMMITTED) return 0;
    ticket_t last = node->next_ticket - 1;
    return last > 0 && node->tickets[last] == TICKET_WAITING ? last : 0;
}

/* ---- requests: kept until the test answers them ---- */

enum err node_request_start(
    struct node *node, struct node_request *request, uint16_t range, struct bytes body)
{
    ASSERT(node->request_count < FAKE_REQUESTS);
    request->range = range;
    request->body = (struct buffer){0};
    if (buffer_append(&request->body, body.at, body.size) != OK) return ERR_NOMEM;
    node->requests[node->request_count++] = request;
    node->started++;
    return OK;
}

enum err node_request_adopt(
    struct node *node, struct node_request *request, uint16_t range, struct buffer *body)
{
    TRY(node_request_start(node, request, range, buffer_view(body)));
    buffer_deinit(body);
    return OK;
}

void node_request_cancel(struct node *node, struct node_request *request)
{
    for (uint32_t i = 0; i < node->request_count; i++) {
        if (node->requests[i] != request) continue;
        memmove(&node->requests[i], &node->requests[i + 1],
            (node->request_count - i - 1) * sizeof node->requests[0]);
        node->request_count--;
        buffer_deinit(&request->body);
        return;
    }
}

static struct node_request *take_oldest(struct node *node)
{
    ASSERT(node->request_count > 0);
    struct node_request *request = node->requests[0];
    memmove(
        &node->requests[0], &node->requests[1], --node->request_count * sizeof node->requests[0]);
    return request;
}

void fake_node_answer(struct node *node, struct op_host *host, enum node_outcome outcome)
{
    struct node_request *request = take_oldest(node);
    struct buffer reply = {0}, body = request->body;
    request->body = (struct buffer){0};
    if (outcome == NODE_REPLIED) {
        struct node_execution execution = {
            .range = request->range, .body = buffer_view(&body), .reply = &reply};
        bool served = node->serves[request->range];
        node->serves[request->range] = true;
        bool done = op_execute(host, &execution);
        /* the fake cannot park an execution, so one that waits, as for the catalog, times out */
        ASSERT(done || execution.awaits != 0);
        if (!done) outcome = NODE_UNAVAILABLE;
        node->serves[request->range] = served;
        buffer_deinit(&execution.stats);
    }
    request->done(request, outcome, buffer_view(&reply));
    buffer_deinit(&reply);
    buffer_deinit(&body);
}

void fake_node_reply(struct node *node, struct bytes reply)
{
    struct node_request *request = take_oldest(node);
    buffer_deinit(&request->body);
    request->done(request, NODE_REPLIED, reply);
}

bool fake_node_go_on(struct node *node, struct op_host *host, struct prng *chance)
{
    static const enum node_outcome outcomes[] = {
        NODE_REPLIED, NODE_REPLIED, NODE_REPLIED, NODE_UNAVAILABLE, NODE_UNKNOWN};
    static const enum ticket_state states[] = {
        TICKET_DONE, TICKET_DONE, TICKET_DONE, TICKET_REFUSED, TICKET_UNKNOWN};
    bool waits = node->admits == ERR_AGAIN;
    if (waits) node->admits = OK;
    for (ticket_t ticket = 1; ticket < node->next_ticket; ticket++) {
        if (node->tickets[ticket] != TICKET_WAITING) continue;
        node->tickets[ticket] = states[prng_below(chance, 5)];
        waits = true;
    }
    if (node->request_count == 0) return waits;
    fake_node_answer(node, host, outcomes[prng_below(chance, 5)]);
    return true;
}

enum err node_admin_start(struct node *node, struct node_request *request, enum node_admin what,
    const char *name, uint16_t range)
{
    (void)what;
    return node_request_start(node, request, range, bytes_of_text(name));
}

/* ---- keys ---- */

static struct fake_key *find(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    for (int i = 0; i < FAKE_KEYS; i++) {
        struct fake_key *at = &node->keys[i];
        if (at->used && at->range == range && at->bucket == bucket &&
            bytes_equal(bytes_of(at->key, at->key_size), key))
            return at;
    }
    return NULL;
}

enum err node_get_in(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    (void)view;
    if (node->reads != OK) return node->reads;
    const struct fake_key *at = find(node, range, bucket, key);
    if (at == NULL) return ERR_NOT_FOUND;
    *value_out = (struct value){.bytes = bytes_of(at->value, at->value_size),
        .version = at->version,
        .expires_ms = at->expires_ms,
        .flags = at->flags};
    return OK;
}

enum err node_get(struct node *node, enum node_view view, uint16_t bucket, struct bytes key,
    struct value *value_out)
{
    return node_get_in(node, view, node_range_of(node, bucket, key), bucket, key, value_out);
}

enum err node_admit(struct node *node, size_t size)
{
    (void)size;
    return node->admits;
}

bool node_holds_writes(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return false;
}

enum err node_admit_removal(struct node *node, size_t size)
{
    (void)size;
    return node->admits == ERR_FULL ? OK : node->admits;
}

void node_txn_begin(struct node *node)
{
    ASSERT(node->before == NULL);
    node->before = malloc(sizeof node->keys);
    ASSERT(node->before != NULL);
    memcpy(node->before, node->keys, sizeof node->keys);
    node->effects = 0;
}

uint8_t *node_put_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    ASSERT(node->before != NULL && key.size <= sizeof node->keys[0].key);
    struct fake_key *at = find(node, range, bucket, key);
    for (int i = 0; at == NULL; i++) {
        ASSERT(i < FAKE_KEYS);
        if (!node->keys[i].used) at = &node->keys[i];
    }
    *at = (struct fake_key){.used = true,
        .range = range,
        .bucket = bucket,
        .key_size = key.size,
        .value = new_bytes(node, value_size),
        .value_size = value_size,
        .expires_ms = expires_ms,
        .version = ++node->version};
    if (key.size > 0) memcpy(at->key, key.at, key.size);
    node->effects++;
    return at->value;
}

uint8_t *node_put_as(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    uint8_t *at = node_put_in(node, range, bucket, key, value->bytes.size, value->expires_ms);
    find(node, range, bucket, key)->flags = value->flags;
    return at;
}

uint8_t *node_rewrite_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, const struct value *old)
{
    (void)old;
    return node_put_in(node, range, bucket, key, value_size, 0);
}

bool node_put_value(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    uint8_t *at = node_put_as(node, range, bucket, key, value);
    if (value->bytes.size > 0) memcpy(at, value->bytes.at, value->bytes.size);
    return true;
}

void node_new_id(struct node *node, uint16_t range, uint16_t slot, uint8_t id_out[VALUE_ID_SIZE])
{
    (void)range;
    memset(id_out, 0, VALUE_ID_SIZE);
    store_u16_be(id_out, slot);
    store_u64(id_out + 2, ++node->version);
}

/* nothing expires here */
void node_note_expired(struct node *node, uint16_t range, int64_t expires_ms)
{
    (void)node;
    (void)range;
    (void)expires_ms;
}

size_t node_txn_effects(const struct node *node)
{
    return node->effects;
}

uint8_t *node_put(
    struct node *node, uint16_t bucket, struct bytes key, size_t value_size, int64_t expires_ms)
{
    return node_put_in(node, node_range_of(node, bucket, key), bucket, key, value_size, expires_ms);
}

bool node_delete_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    struct fake_key *at = find(node, range, bucket, key);
    if (at != NULL) *at = (struct fake_key){0};
    node->effects++;
    return true;
}

/* no deletion leaves a chore here */
bool node_forget_in(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    return node_delete_in(node, range, bucket, key);
}

bool node_delete(struct node *node, uint16_t bucket, struct bytes key)
{
    return node_delete_in(node, node_range_of(node, bucket, key), bucket, key);
}

bool node_clear(struct node *node, uint16_t bucket, uint16_t range)
{
    for (int i = 0; i < FAKE_KEYS; i++) {
        struct fake_key *at = &node->keys[i];
        if (at->used && at->bucket == bucket && (range == 0xffff || at->range == range))
            *at = (struct fake_key){0};
    }
    node->effects++;
    return true;
}

struct node_savepoint node_txn_savepoint(const struct node *node)
{
    uint8_t *keys = new_bytes((struct node *)(uintptr_t)node, sizeof node->keys);
    memcpy(keys, node->keys, sizeof node->keys);
    return (struct node_savepoint){.effects = node->effects, .scratch = keys};
}

void node_txn_rollback(struct node *node, const struct node_savepoint *savepoint)
{
    memcpy(node->keys, savepoint->scratch, sizeof node->keys);
    node->effects = savepoint->effects;
}

bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx)
{
    if (node->before == NULL) return false;
    node->on_end = on_end;
    node->follower = ctx;
    return true;
}

static ticket_t tell_end(struct node *node, bool committed, ticket_t ticket)
{
    void (*on_end)(void *, bool, ticket_t) = node->on_end;
    node->on_end = NULL;
    if (on_end != NULL) on_end(node->follower, committed, ticket);
    return ticket;
}

ticket_t node_txn_commit(struct node *node)
{
    ASSERT(node->before != NULL);
    free(node->before);
    node->before = NULL;
    if (node->effects == 0) return tell_end(node, true, 0);
    node->writes++;
    return tell_end(node, true, new_ticket(node));
}

void node_txn_abort(struct node *node)
{
    ASSERT(node->before != NULL);
    memcpy(node->keys, node->before, sizeof node->keys);
    free(node->before);
    node->before = NULL;
    node->aborts++;
    (void)tell_end(node, false, 0);
}

enum err node_get_header(struct node *node, enum node_view view, uint16_t range, uint16_t bucket,
    struct bytes key, struct value *value_out)
{
    TRY(node_get_in(node, view, range, bucket, key, value_out));
    if (!value_needs_bytes(value_out->flags)) value_out->bytes.at = NULL;
    return OK;
}

enum err node_walk(struct node *node, enum node_view view, uint16_t bucket,
    struct node_position *position, uint64_t limit, bool *done_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    (void)view;
    ASSERT(position->only_range != 0);
    struct bytes after = bytes_of(position->key, position->key_size);
    bool resume = position->range != 0;
    for (;;) {
        const struct fake_key *least = NULL;
        for (int i = 0; i < FAKE_KEYS; i++) {
            const struct fake_key *at = &node->keys[i];
            struct bytes key = bytes_of(at->key, at->key_size);
            if (!at->used || at->bucket != bucket || at->range != position->only_range) continue;
            if (resume && bytes_compare(key, after) <= 0) continue;
            if (least == NULL || bytes_compare(key, bytes_of(least->key, least->key_size)) < 0)
                least = at;
        }
        *done_out = least == NULL;
        if (least == NULL || limit-- == 0) return OK;
        resume = true;
        position->range = position->only_range;
        position->key_size = (uint16_t)least->key_size;
        memcpy(position->key, least->key, least->key_size);
        after = bytes_of(position->key, position->key_size);
        struct value value = {.bytes = bytes_of(least->value, least->value_size)};
        if (!each(ctx, after, &value)) return OK;
    }
}

enum err node_page(struct node *node, uint16_t only_range, uint16_t bucket, struct bytes prefix,
    struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
{
    (void)node, (void)only_range, (void)bucket, (void)prefix, (void)after, (void)limit;
    (void)each, (void)ctx;
    *more_out = false;
    return OK;
}

enum err node_page_keys(struct node *node, uint16_t only_range, uint16_t bucket,
    struct bytes prefix, struct bytes after, uint64_t limit, bool *more_out,
    bool (*each)(void *ctx, struct bytes key, const struct value *value), void *ctx)
    __attribute__((alias("node_page")));

bool node_counted(struct node *node)
{
    (void)node;
    return true;
}

uint64_t node_count(struct node *node, enum node_view view, uint16_t only_range, uint16_t bucket)
{
    uint64_t count = 0;
    (void)view;
    for (int i = 0; i < FAKE_KEYS; i++) {
        const struct fake_key *at = &node->keys[i];
        count += at->used && at->bucket == bucket && (only_range == 0 || at->range == only_range);
    }
    return count;
}

/* ---- buckets ---- */

enum err node_bucket_find(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    if (database_of_name(name, bucket_out))
        return *bucket_out < node_databases(node) ? OK : ERR_INVALID;
    if (node->bucket[0] == '\0' || !bytes_equal(bytes_of_text(node->bucket), name))
        return ERR_NOT_FOUND;
    *bucket_out = NODE_BUCKETS_NUMBERED;
    return OK;
}

enum err node_bucket_find_current(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    return node_bucket_find(node, name, bucket_out);
}

uint32_t node_databases(const struct node *node)
{
    (void)node;
    return NODE_BUCKETS_NUMBERED;
}

bool node_range_is_used(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return true;
}

void node_count_command(struct node *node, uint16_t bucket, uint16_t origin)
{
    (void)node, (void)bucket, (void)origin;
}

enum err node_bucket_create(struct node *node, struct bytes name,
    const struct bucket_settings *settings, uint16_t *bucket_out)
{
    if (node->bucket[0] != '\0') return ERR_EXISTS;
    memcpy(node->bucket, name.at, name.size);
    node->bucket_settings = *settings;
    node->effects++;
    *bucket_out = NODE_BUCKETS_NUMBERED;
    return OK;
}

enum err node_bucket_make(struct node *node, struct bytes name, uint16_t *bucket_out)
{
    if (node->bucket[0] != '\0') return node_bucket_find(node, name, bucket_out);
    return node_bucket_create(node, name, &(struct bucket_settings){0}, bucket_out);
}

enum err node_bucket_drop(struct node *node, uint16_t bucket)
{
    if (node_bucket_name(node, bucket) == NULL || bucket < NODE_BUCKETS_NUMBERED)
        return ERR_NOT_FOUND;
    memset(node->bucket, 0, sizeof node->bucket);
    node->effects++;
    return OK;
}

const struct bucket_settings *node_bucket_settings(const struct node *node, uint16_t bucket)
{
    static const struct bucket_settings plain = {0};
    return bucket == NODE_BUCKETS_NUMBERED ? &node->bucket_settings : &plain;
}

const char *node_bucket_name(const struct node *node, uint16_t bucket)
{
    if (bucket < NODE_BUCKETS_NUMBERED) return "0";
    return bucket == NODE_BUCKETS_NUMBERED && node->bucket[0] != '\0' ? node->bucket : NULL;
}

uint16_t node_bucket_count(const struct node *node)
{
    return NODE_BUCKETS_NUMBERED + (node->bucket[0] != '\0');
}

uint32_t node_bucket_generation(const struct node *node)
{
    return node->generation;
}

enum node_bucket_state node_bucket_state(
    const struct node *node, uint16_t bucket, uint32_t generation)
{
    if (bucket < NODE_BUCKETS_NUMBERED || bucket >= NODE_BUCKETS_MAX) return NODE_BUCKET_THERE;
    bool there = node_bucket_name(node, bucket) != NULL && generation >= node->generation;
    return there ? NODE_BUCKET_THERE : NODE_BUCKET_GONE;
}

uint16_t node_bucket_range(const struct node *node, uint16_t bucket)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return settings->together ? map_slot_range(settings->slot, FAKE_RANGES) : 0;
}

enum node_access node_bucket_access(const struct node *node, uint16_t bucket)
{
    return bucket == NODE_BUCKETS_NUMBERED ? node->access : NODE_ACCESS_OPEN;
}

enum err node_bucket_close(struct node *node, uint16_t bucket, uint32_t *closing_out)
{
    if (bucket != NODE_BUCKETS_NUMBERED) return ERR_NOT_FOUND;
    node->access = NODE_ACCESS_CLOSED;
    *closing_out = 1;
    return OK;
}

enum err node_bucket_vouch(struct node *node, uint16_t range, uint16_t bucket, uint32_t closing)
{
    (void)closing;
    return node_count(node, NODE_PENDING, range, bucket) > 0 ? ERR_EXISTS : OK;
}

enum err node_bucket_open(struct node *node, uint16_t bucket, uint32_t closing, bool together)
{
    if (bucket != NODE_BUCKETS_NUMBERED || closing != 1) return ERR_MISMATCH;
    node->access = NODE_ACCESS_OPEN;
    node->bucket_settings.together = together;
    return OK;
}

/* ---- the rest ---- */

void node_remember(struct node *node, struct node_execution *execution)
{
    (void)node, (void)execution;
}

/* No request stays here. */
enum err node_stay(
    struct node *node, struct node_execution *execution, const struct node_stay_terms *terms)
{
    (void)node, (void)execution, (void)terms;
    UNREACHABLE();
}

void node_request_end(struct node *node, struct node_request *request)
{
    (void)node, (void)request;
    UNREACHABLE();
}

void node_serve_stays(struct node *node)
{
    (void)node;
}

bool node_key_is_awaited(const struct node *node, uint16_t bucket, struct bytes key)
{
    (void)node, (void)bucket, (void)key;
    return false;
}

bool node_txn_wakes(const struct node *node, size_t first)
{
    (void)node, (void)first;
    return false;
}

bool node_serve_stays_within(struct node *node, struct node_execution *execution)
{
    (void)node, (void)execution;
    UNREACHABLE();
}

bool node_has_expired(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    (void)node, (void)range, (void)bucket, (void)key;
    return false;
}

void node_hold_expiry(struct node *node, uint64_t until_ns)
{
    (void)node;
    (void)until_ns;
}

void node_stay_stats(const struct node *node, struct node_stay_stats *out)
{
    (void)node;
    *out = (struct node_stay_stats){0};
}

void node_wake(struct node *node, uint64_t awaits)
{
    (void)node;
    (void)awaits;
}

uint64_t node_applied(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return 0;
}

enum err node_past(struct node *node, uint16_t range, uint64_t index, bool reads_log,
    past_entry_fn *each, void *ctx)
{
    (void)node, (void)range, (void)index, (void)reads_log, (void)each, (void)ctx;
    return ERR_GAP;
}

void node_keep_past(struct node *node, uint16_t range, uint64_t index)
{
    (void)node, (void)range, (void)index;
}

void node_hold_writes(struct node *node, uint16_t range, uint64_t progress_ns)
{
    (void)node, (void)range, (void)progress_ns;
}

uint64_t node_await_entry(struct node *node, uint16_t range)
{
    (void)node;
    return range;
}

void node_txn_share(struct node *node)
{
    (void)node;
}

void node_txn_sign(struct node *node, uint64_t author)
{
    (void)node, (void)author;
}

bool node_awaited(const struct node *node, uint64_t awaits)
{
    (void)node;
    (void)awaits;
    return false;
}

uint16_t node_preferred_leader(const struct node *node, uint16_t range)
{
    return node->serves[range];
}

bool node_reaches(const struct node *node, uint16_t number)
{
    (void)number;
    return !node->alone;
}

bool node_share_zone(const struct node *node, uint16_t a, uint16_t b)
{
    (void)node;
    return a == b;
}

uint64_t node_placement_version(const struct node *node)
{
    return node->terms[1];
}

enum node_lock node_bucket_lock(struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return NODE_UNLOCKED;
}

int64_t node_now_ms(const struct node *node)
{
    (void)node;
    return 1000;
}

void node_hear_time(struct node *node, int64_t time_ms)
{
    (void)node, (void)time_ms;
}

uint32_t node_ranges(const struct node *node)
{
    (void)node;
    return FAKE_RANGES;
}

void node_range_status(const struct node *node, uint16_t range, struct node_range *out)
{
    *out = (struct node_range){.id = range, .term = node->terms[range], .catching_up = 1};
    for (uint16_t i = 0; i < 3; i++)
        out->replicas[i] = (struct node_replica){.number = (uint16_t)(i + 1), .voter = true};
    out->replica_count = 3;
}

uint16_t node_range_leader(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return 0;
}

bool node_route(struct node *node, uint16_t bucket, struct bytes key, struct node_route *out)
{
    (void)node, (void)bucket, (void)key;
    *out = (struct node_route){.range = 1};
    return true;
}

enum node_state node_member_state(
    const struct node *node, uint16_t number, struct node_load *load_out)
{
    *load_out = (struct node_load){0};
    return node_reaches(node, number) ? NODE_STATE_ALIVE : NODE_STATE_DEAD;
}

bool node_member_stays(const struct node *node, uint16_t number)
{
    (void)node;
    return number == 1;
}

uint16_t node_joined(const struct node *node)
{
    (void)node;
    return 1;
}

uint32_t node_members(const struct node *node, struct node_member *out, uint32_t max)
{
    (void)node, (void)out, (void)max;
    return 0;
}

bool node_member_addresses(const struct node *node, uint16_t number, bool tls,
    const char **resp_out, const char **peer_out)
{
    (void)tls;
    (void)node;
    *resp_out = number == 2 ? "10.0.0.2:7379" : "off";
    *peer_out = "10.0.0.2:7381";
    return true;
}

uint16_t node_level(const struct node *node)
{
    (void)node;
    return release_own.highest;
}

bool node_knows_level(const struct node *node)
{
    return !node->just_started;
}

size_t node_key_max(const struct node *node)
{
    return node->just_started ? KEY_SIZE_SHORT : KEY_SIZE_MAX;
}

void node_unknown(struct node *node, const struct node_execution *execution, uint32_t kind)
{
    (void)node, (void)execution, (void)kind;
}

uint16_t node_number(const struct node *node)
{
    (void)node;
    return 1;
}

const char *node_member_name(const struct node *node, uint16_t number)
{
    (void)node, (void)number;
    return NULL;
}

void node_cluster_stats(const struct node *node, struct node_cluster_stats *out)
{
    (void)node;
    *out = (struct node_cluster_stats){0};
}

uint32_t node_moves(const struct node *node, struct node_move *out, uint32_t max)
{
    (void)node, (void)out, (void)max;
    return 0;
}

void node_moving(const struct node *node, struct node_moving *out)
{
    (void)node;
    *out = (struct node_moving){0};
}

uint32_t survey_members(const struct node *node, struct survey_member *out, uint32_t max)
{
    if (max > 0)
        *out = (struct survey_member){.number = node_number(node), .name = "n1", .answers = true};
    return 1;
}

void survey_range(const struct node *node, uint16_t range, struct survey_range *out)
{
    *out = (struct survey_range){0};
    node_range_status(node, range, &out->status);
}

void survey_set_keys(struct node *node, uint16_t range, uint64_t keys)
{
    (void)node, (void)range, (void)keys;
}

uint64_t survey_stalled_ms(const struct node *node)
{
    (void)node;
    return 0;
}

void node_set_load(struct node *node, const struct node_load *load)
{
    (void)node, (void)load;
}

void node_set_busy(struct node *node, const struct node_busy *buckets, uint32_t count)
{
    (void)node, (void)buckets, (void)count;
}

struct node_busy node_busy(const struct node *node, uint16_t bucket)
{
    (void)node;
    return (struct node_busy){.bucket = bucket};
}

uint64_t node_hints(const struct node *node)
{
    (void)node;
    return 0;
}

uint32_t node_copies(const struct node *node)
{
    (void)node;
    return 1;
}

const char *node_drop_name(enum node_drop reason)
{
    (void)reason;
    return "fake";
}

struct engine *node_engine(struct node *node)
{
    (void)node;
    return NULL;
}

const char *node_name(const struct node *node)
{
    (void)node;
    return "fake";
}

const char *node_cluster_id(const struct node *node)
{
    (void)node;
    return "00000000000000000000000000000000";
}

uint64_t node_expired_count(const struct node *node)
{
    (void)node;
    return 0;
}

enum err node_open(
    const struct node_config *config, struct engine_report *report, struct node **node_out)
{
    (void)config, (void)report, (void)node_out;
    return ERR_UNSUPPORTED;
}

void node_close(struct node *node, bool checkpoint)
{
    (void)node, (void)checkpoint;
}

void node_turn_begin(struct node *node)
{
    (void)node;
}

void node_turn_end(struct node *node, bool alone)
{
    (void)node, (void)alone;
}

enum err node_poll(struct node *node)
{
    (void)node;
    return OK;
}

const char *node_refusal(const struct node *node)
{
    (void)node;
    return "";
}

void node_tick(struct node *node)
{
    (void)node;
}

void node_idle(struct node *node)
{
    (void)node;
}

bool node_hand_over(struct node *node)
{
    (void)node;
    return true;
}

bool node_may_leave(const struct node *node)
{
    (void)node;
    return false;
}

void node_leave(struct node *node)
{
    (void)node;
}

/* ---- data without a leader: the fake has none ---- */

uint16_t node_local_range(const struct node *node)
{
    return (uint16_t)(node_ranges(node) + 1);
}

uint64_t node_local_index(const struct node *node)
{
    (void)node;
    return 0;
}

bool node_accepted_loss(const struct node *node)
{
    (void)node;
    return false;
}

bool node_replicas_commanded(const struct node *node)
{
    (void)node;
    return false;
}

bool node_is_announced(const struct node *node)
{
    (void)node;
    return false;
}

uint32_t node_replicas(const struct node *node)
{
    (void)node;
    return 3;
}

uint64_t node_running_ns(const struct node *node)
{
    (void)node;
    return 0;
}

int64_t node_wall_ns(const struct node *node, uint64_t *monotonic_ns_out)
{
    *monotonic_ns_out = 0;
    return node_now_ms(node) * 1000000;
}

uint64_t node_starts(const struct node *node)
{
    (void)node;
    return 1;
}

bool node_voters(const struct node *node, uint16_t range, struct node_voters *out)
{
    (void)node;
    (void)range;
    (void)out;
    return false;
}

void node_tell(struct node *node, uint16_t to, struct bytes head, struct bytes body)
{
    (void)node;
    (void)to;
    (void)head;
    (void)body;
}

/* ---- it has no users, and takes none ---- */

bool node_may_have_users(const struct node *node)
{
    return node_level(node) >= LEVEL_USERS;
}

uint64_t node_users_version(const struct node *node)
{
    (void)node;
    return 0;
}

enum err node_users_take(struct node *node,
    enum err (*each)(void *ctx, struct bytes name, const struct bytes *record), void *ctx,
    bool *all_out)
{
    (void)node, (void)each, (void)ctx;
    *all_out = true;
    return OK;
}

void node_users_want(struct node *node, uint16_t from, uint64_t version)
{
    (void)node, (void)from, (void)version;
}

enum node_users_trust node_users_trust(const struct node *node)
{
    (void)node;
    return NODE_USERS_CURRENT;
}

uint16_t node_next_in_reach(const struct node *node, uint16_t after, uint64_t *heard_ns_out)
{
    (void)node, (void)after;
    *heard_ns_out = 0;
    return 0;
}

enum err node_user_read(struct node *node, struct bytes name, struct bytes *record_out)
{
    (void)node, (void)name, (void)record_out;
    return ERR_NOT_FOUND;
}

enum err node_users_proposed(struct node *node, uint64_t *version_out)
{
    *version_out = node_users_version(node);
    return OK;
}

enum err node_user_write(struct node *node, struct bytes name, const struct bytes *record)
{
    (void)node, (void)name, (void)record;
    return ERR_FULL;
}

void node_users_seal(struct node *node)
{
    (void)node;
}

/* ---- no bucket has a quota ---- */

enum err node_quota_change(
    struct node *node, uint16_t bucket, const struct quota_wish *wish, uint32_t *serial_out)
{
    (void)node, (void)bucket, (void)wish, (void)serial_out;
    return ERR_MISMATCH;
}

bool node_use(struct node *node, uint16_t range, uint16_t bucket, struct quota_amount *use_out)
{
    (void)range;
    *use_out = node_use_drift(node, bucket);
    return false;
}

bool node_use_count(struct node *node, uint16_t range, uint16_t bucket, uint32_t limit)
{
    (void)node, (void)range, (void)bucket, (void)limit;
    return false;
}

bool node_charge(struct node *node, uint16_t range, uint16_t bucket, struct bytes key,
    size_t value_size, int64_t expires_ms)
{
    (void)node, (void)range, (void)bucket, (void)key, (void)value_size, (void)expires_ms;
    return true;
}

void node_use_tidy(struct node *node)
{
    (void)node;
}

struct quota_amount node_use_drift(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return (struct quota_amount){0};
}

bool node_txn_mark(const struct node *node, struct node_savepoint *savepoint_out)
{
    (void)node, (void)savepoint_out;
    return false;
}

uint32_t node_txn_growth(const struct node *node, const struct node_savepoint *savepoint,
    struct node_growth out[NODE_GROWTHS_MAX])
{
    (void)node, (void)savepoint, (void)out;
    return 0;
}

/* ---- regroupings: its buckets keep their layouts ---- */

uint32_t node_layout_clock(const struct node *node)
{
    return node->bucket_settings.layout.attempt;
}

uint32_t node_bucket_switched(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return 0;
}

uint16_t node_stored_bucket(const struct node *node, uint16_t range, uint16_t bucket)
{
    (void)node, (void)range;
    return bucket;
}

uint32_t node_bucket_closing(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return 0;
}

bool node_bucket_is_frozen(struct node *node, uint16_t range, uint16_t bucket)
{
    (void)node, (void)range, (void)bucket;
    return false;
}

uint64_t node_bucket_bytes(struct node *node, uint16_t range, uint16_t bucket, bool at_least)
{
    (void)node, (void)range, (void)bucket, (void)at_least;
    return 0;
}

const struct bucket_set *node_marked_buckets(const struct node *node)
{
    static const struct bucket_set none;
    (void)node;
    return &none;
}

void node_mark_bucket(struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
}

bool node_may_gather(const struct node *node, uint16_t bucket, uint16_t slot)
{
    (void)node, (void)bucket, (void)slot;
    return false;
}

uint16_t node_gather_slot(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return 0;
}

bool node_has_room_to_regroup(const struct node *node, uint64_t bytes)
{
    (void)node, (void)bytes;
    return false;
}

void node_want_layouts(struct node *node)
{
    (void)node;
}

enum regroup_failure node_regroup_recent_failure(const struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return REGROUP_NO_FAILURE;
}

enum err node_regroup_wish(
    struct node *node, uint16_t bucket, enum layout_wish wish, uint64_t bytes)
{
    (void)node, (void)bucket, (void)wish, (void)bytes;
    return ERR_UNSUPPORTED;
}

enum err node_regroup_gather(
    struct node *node, uint16_t bucket, uint16_t slot, uint64_t bytes, uint64_t limit)
{
    (void)node, (void)bucket, (void)slot, (void)bytes, (void)limit;
    return ERR_UNSUPPORTED;
}

enum err node_bucket_raise_versions(struct node *node, uint16_t bucket, uint64_t floor)
{
    (void)node, (void)bucket, (void)floor;
    return ERR_UNSUPPORTED;
}

enum err node_regroup_spread_initial(struct node *node, uint16_t bucket)
{
    (void)node, (void)bucket;
    return ERR_UNSUPPORTED;
}

uint64_t node_regroup_fence_index(
    struct node *node, uint16_t range, uint16_t bucket, uint32_t switched)
{
    (void)node, (void)range, (void)bucket, (void)switched;
    return 0;
}

bool node_regroup_step(struct node *node, uint16_t bucket, enum regroup_step step, uint64_t number)
{
    (void)node, (void)bucket, (void)step, (void)number;
    return false;
}

enum err node_regroup_enter(struct node *node, uint16_t range, uint16_t bucket, bool *is_new_out)
{
    (void)node, (void)range, (void)bucket;
    *is_new_out = false;
    return OK;
}

enum err node_regroup_fence(struct node *node, uint16_t range, uint16_t bucket)
{
    (void)node, (void)range, (void)bucket;
    return ERR_UNSUPPORTED;
}

enum err node_regroup_staged(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, uint64_t *bytes_out)
{
    (void)node, (void)range, (void)bucket, (void)source;
    *bytes_out = 0;
    return OK;
}

enum err node_regroup_set_staged(
    struct node *node, uint16_t range, uint16_t bucket, uint16_t source, uint64_t bytes)
{
    (void)range, (void)bucket, (void)source, (void)bytes;
    node->effects++;
    return OK;
}

uint64_t node_proposed(const struct node *node, uint16_t range)
{
    (void)node, (void)range;
    return 0;
}

bool node_move_may_send(const struct node *node, bool holds_writers)
{
    (void)node, (void)holds_writers;
    return false;
}

void node_move_sent(struct node *node, uint64_t bytes)
{
    (void)node, (void)bytes;
}

struct node_holders node_count_holders(struct node *node, uint16_t range, uint64_t index)
{
    (void)node;
    (void)range;
    return (struct node_holders){.index = index, .count = 1, .voters = 1};
}

struct node_master node_master(struct node *node)
{
    return (struct node_master){.number = node_number(node)};
}

enum err node_replace_master(struct node *node)
{
    (void)node;
    return ERR_NOT_FOUND;
}

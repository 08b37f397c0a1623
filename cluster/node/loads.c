#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/membership_internal.h"

/* How each member is doing, as it tells the others once a second: whoever places data or shows the cluster looks at
 * it. Hints: nothing that must be right depends on them. */

/* Members of an older version send the first part only. */
enum { LOAD_SIZE = 40, LOAD_HINTS_SIZE = 8, BUSY_SIZE = 16, LOAD_FRESH_MS = 5000 };
/* The list of buckets has no length, so what is newer has the form of one more bucket, with an id that none has. Older
 * members pass it on. */
enum { TLS_ENTRY = 0xfffe, PROCESS_ENTRY = 0xffff };

void node_set_load(struct node *node, const struct node_load *load)
{
    node->load = *load;
}

void node_set_busy(struct node *node, const struct node_busy *buckets, uint32_t count)
{
    ASSERT(count <= NODE_BUSY_MAX);
    if (count > 0) memcpy(node->busy, buckets, count * sizeof *buckets);
    node->busy_count = count;
}

/* What a member says of itself, or has last said; *count_out is 0 if that is too long ago. */
static const struct node_busy *busy_of(
    const struct node *node, uint16_t number, uint32_t *count_out)
{
    const struct peer *peer = peer_find(node, number);
    bool own = number == node->config.number, fresh = load_of(node, number).disk_total != 0;
    *count_out = !fresh ? 0 : own ? node->busy_count : peer->busy_count;
    return own ? node->busy : peer == NULL ? NULL : peer->busy;
}

static bool has_tls(const struct node_load *load)
{
    return load->tls_expires_s[0] != 0;
}

static size_t load_size(const struct node_load *load, uint32_t busy)
{
    return LOAD_SIZE + LOAD_HINTS_SIZE + ((size_t)busy + 1 + has_tls(load)) * BUSY_SIZE;
}

static void encode(
    const struct node_load *load, const struct node_busy *busy, uint32_t count, uint8_t *at)
{
    store_u64(at, load->disk_free);
    store_u64(at + 8, load->disk_total);
    store_u64(at + 16, load->store_bytes);
    store_u32(at + 24, load->commands_per_second);
    store_u32(at + 28, load->p50_us);
    store_u32(at + 32, load->p99_us);
    store_u32(at + 36, load->jobs);
    store_u64(at + LOAD_SIZE, load->hints);
    for (at += LOAD_SIZE + LOAD_HINTS_SIZE; count > 0; count--, busy++, at += BUSY_SIZE) {
        store_u32(at, busy->bucket);
        store_u32(at + 4, busy->reads);
        store_u32(at + 8, busy->writes);
        store_u32(at + 12, busy->errors);
    }
    store_u32(at, PROCESS_ENTRY);
    store_u32(at + 4, load->troubles);
    store_u64(at + 8, load->memory_bytes);
    if (!has_tls(load)) return;
    store_u32(at + BUSY_SIZE, TLS_ENTRY);
    for (size_t i = 0; i < NODE_TLS_PARTS; i++)
        store_u32(at + BUSY_SIZE + 4 + 4 * i, load->tls_expires_s[i]);
}

void loads_send(struct node *node)
{
    if (node->membership.alone || node->load.disk_total == 0) return;
    size_t size = load_size(&node->load, node->busy_count);
    for (uint32_t i = 0; i < node->membership.informed_count; i++) {
        uint16_t number = node->membership.informed[i];
        if (number == node->config.number) continue;
        uint8_t *at = wire_add_lazy(&node->host, number, WIRE_LOAD, 0, size);
        if (at != NULL) encode(&node->load, node->busy, node->busy_count, at);
    }
}

void loads_copy(struct node *node, uint16_t number, struct buffer *out)
{
    uint32_t count;
    struct node_load load = load_of(node, number);
    const struct node_busy *busy = busy_of(node, number, &count);
    if (load.disk_total == 0) return;
    uint8_t *at = digest_add(out, MEMBER_ENTRY, number, 0, load_size(&load, count));
    if (at != NULL) encode(&load, busy, count, at);
}

static void take_entry(struct peer *peer, const uint8_t *at)
{
    uint16_t bucket = load_u16(at);
    if (bucket == PROCESS_ENTRY) {
        peer->load.troubles = load_u32(at + 4);
        peer->load.memory_bytes = load_u64(at + 8);
    }
    for (size_t i = 0; bucket == TLS_ENTRY && i < NODE_TLS_PARTS; i++)
        peer->load.tls_expires_s[i] = load_u32(at + 4 + 4 * i);
    if (bucket >= NODE_BUCKETS_MAX || peer->busy_count == NODE_BUSY_MAX) return;
    if (peer->busy == NULL) peer->busy = calloc(NODE_BUSY_MAX, sizeof *peer->busy);
    if (peer->busy == NULL) return;
    peer->busy[peer->busy_count++] = (struct node_busy){.bucket = bucket,
        .reads = load_u32(at + 4),
        .writes = load_u32(at + 8),
        .errors = load_u32(at + 12)};
}

bool loads_take(struct node *node, uint16_t number, struct bytes body)
{
    struct peer *peer = peer_of(node, number);
    if (peer == NULL || body.size < LOAD_SIZE) return false;
    peer->load = (struct node_load){.disk_free = load_u64(body.at),
        .disk_total = load_u64(body.at + 8),
        .store_bytes = load_u64(body.at + 16),
        .commands_per_second = load_u32(body.at + 24),
        .p50_us = load_u32(body.at + 28),
        .p99_us = load_u32(body.at + 32),
        .jobs = load_u32(body.at + 36)};
    body = bytes_of(body.at + LOAD_SIZE, body.size - LOAD_SIZE);
    if (body.size >= LOAD_HINTS_SIZE) {
        peer->load.hints = load_u64(body.at);
        peer->busy_count = 0;
        for (size_t at = LOAD_HINTS_SIZE; at + BUSY_SIZE <= body.size; at += BUSY_SIZE)
            take_entry(peer, body.at + at);
    }
    peer->load_ns = node->host.now_ns;
    return true;
}

struct node_load load_of(const struct node *node, uint16_t number)
{
    if (number == node->config.number) return node->load;
    const struct peer *peer = peer_find(node, number);
    bool fresh = peer != NULL && peer->load_ns != 0 &&
        node->host.now_ns - peer->load_ns <
            (uint64_t)LOAD_FRESH_MS * 1000000 + node->membership.digest_wait_ns;
    return fresh ? peer->load : (struct node_load){0};
}

struct node_busy node_busy(const struct node *node, uint16_t bucket)
{
    struct node_busy sum = {.bucket = bucket};
    for (uint32_t m = 0; m < node->membership.table.count; m++) {
        uint32_t count;
        const struct node_busy *busy = busy_of(node, node->membership.table.at[m].number, &count);
        for (uint32_t i = 0; i < count; i++) {
            if (busy[i].bucket != bucket) continue;
            sum.reads += busy[i].reads;
            sum.writes += busy[i].writes;
            sum.errors += busy[i].errors;
        }
    }
    return sum;
}

uint64_t node_hints(const struct node *node)
{
    uint64_t hints = 0;
    for (uint32_t m = 0; m < node->membership.table.count; m++)
        hints += load_of(node, node->membership.table.at[m].number).hints;
    return hints;
}

#include <stdlib.h>

#include "base/check.h"
#include "cluster/node/membership/membership_internal.h"

/* How each member is doing, as it tells the others once a second: whoever places data or shows the cluster looks at
 * it. Hints: nothing that must be right depends on them. */

enum { ENTRY_SIZE = 16, LOAD_MAX = 48 + (2 * NODE_BUSY_MAX + 5) * ENTRY_SIZE };
enum { LOAD_FRESH_MS = 5000 };
/* The list of buckets has no length, so what is newer has the form of one more bucket, with an id that none has. Older
 * members pass it on. */
enum {
    MACHINE_ENTRY = 0xfffa,
    SETTINGS_ENTRY = 0xfffb,
    CROSSINGS_ENTRY = 0xfffc, /* of the bucket before it */
    GATHERED_ENTRY = 0xfffd,
    TLS_ENTRY = 0xfffe,
    PROCESS_ENTRY = 0xffff,
};

void node_set_load(struct node *node, const struct node_load *load)
{
    node->load = *load;
    node->load.machine_memory = node->config.machine_memory;
    node->least_memory = 0;
    PEER_EACH (node, peer) {
        uint64_t memory = load_of(node, peer->number).machine_memory;
        if (memory != 0 && (node->least_memory == 0 || memory < node->least_memory))
            node->least_memory = memory;
    }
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

static struct bytes encode(const struct node_load *load, const struct node_busy *busy,
    uint32_t count, uint8_t at[LOAD_MAX])
{
    struct buffer out = buffer_fixed(at, LOAD_MAX);
    codec_put_u64(&out, load->disk_free);
    codec_put_u64(&out, load->disk_total);
    codec_put_u64(&out, load->store_bytes);
    codec_put_u32(&out, load->commands_per_second);
    codec_put_u32(&out, load->p50_us);
    codec_put_u32(&out, load->p99_us);
    codec_put_u32(&out, load->jobs);
    codec_put_u64(&out, load->hints);
    for (uint32_t i = 0; i < count; i++) {
        codec_put_u32(&out, busy[i].bucket);
        codec_put_u32(&out, busy[i].reads);
        codec_put_u32(&out, busy[i].writes);
        codec_put_u32(&out, busy[i].errors);
        if (!busy_has_crossings(&busy[i])) continue;
        codec_put_u32(&out, CROSSINGS_ENTRY);
        for (size_t kind = 0; kind < CROSSINGS; kind++) {
            uint64_t commands = busy[i].crossings[kind];
            codec_put_u32(&out, commands < UINT32_MAX ? (uint32_t)commands : UINT32_MAX);
        }
    }
    if (load->gathered_bytes != 0) {
        codec_put_u32(&out, GATHERED_ENTRY);
        codec_put_u32(&out, load->gathered_bucket);
        codec_put_u64(&out, load->gathered_bytes);
    }
    if (load->settings.databases != 0) {
        codec_put_u32(&out, SETTINGS_ENTRY);
        codec_put_u16(&out, (uint16_t)(load->settings.replicas | load->settings.ignored << 4));
        codec_put_u16(&out, load->settings.databases);
        codec_put_u32(&out, load->settings.replace_after_s);
        codec_put_u32(&out, load->settings.forget_after_s);
    }
    if (load->machine_memory != 0) {
        codec_put_u32(&out, MACHINE_ENTRY);
        codec_put_u64(&out, load->machine_memory);
        codec_put_u32(&out, 0);
    }
    codec_put_u32(&out, PROCESS_ENTRY);
    codec_put_u32(&out, load->troubles);
    codec_put_u64(&out, load->memory_bytes);
    if (load->tls_expires_s[0] != 0) {
        codec_put_u32(&out, TLS_ENTRY);
        for (size_t i = 0; i < NODE_TLS_PARTS; i++)
            codec_put_u32(&out, load->tls_expires_s[i]);
    }
    return buffer_view(&out);
}

void loads_send(struct node *node)
{
    if (node->membership.alone || node->load.disk_total == 0) return;
    uint8_t bytes[LOAD_MAX];
    struct bytes body = encode(&node->load, node->busy, node->busy_count, bytes);
    for (uint32_t i = 0; i < node->membership.informed_count; i++) {
        uint16_t number = node->membership.informed[i];
        if (number == node->config.number) continue;
        uint8_t *at = wire_add_lazy(&node->host, number, WIRE_LOAD, 0, body.size);
        if (at != NULL) memcpy(at, body.at, body.size);
    }
}

void loads_copy(struct node *node, uint16_t number, struct buffer *out)
{
    uint32_t count;
    struct node_load load = load_of(node, number);
    const struct node_busy *busy = busy_of(node, number, &count);
    if (load.disk_total == 0) return;
    uint8_t bytes[LOAD_MAX];
    digest_add(out, MEMBER_ENTRY, number, 0, encode(&load, busy, count, bytes));
}

static void take_entry(struct peer *peer, struct bytes entry)
{
    struct codec_reader in = {.rest = entry};
    uint16_t bucket = (uint16_t)codec_get_u32(&in);
    if (bucket == PROCESS_ENTRY) {
        peer->load.troubles = codec_get_u32(&in);
        peer->load.memory_bytes = codec_get_u64(&in);
    }
    if (bucket == MACHINE_ENTRY) peer->load.machine_memory = codec_get_u64(&in);
    if (bucket == SETTINGS_ENTRY) {
        struct node_settings *settings = &peer->load.settings;
        uint16_t word = codec_get_u16(&in);
        settings->replicas = word & 0xf;
        settings->ignored = word >> 4;
        settings->databases = codec_get_u16(&in);
        settings->replace_after_s = codec_get_u32(&in);
        settings->forget_after_s = codec_get_u32(&in);
    }
    if (bucket == GATHERED_ENTRY) {
        peer->load.gathered_bucket = (uint16_t)codec_get_u32(&in);
        peer->load.gathered_bytes = codec_get_u64(&in);
    }
    for (size_t i = 0; bucket == CROSSINGS_ENTRY && peer->busy_count > 0 && i < CROSSINGS; i++)
        peer->busy[peer->busy_count - 1].crossings[i] = codec_get_u32(&in);
    for (size_t i = 0; bucket == TLS_ENTRY && i < NODE_TLS_PARTS; i++)
        peer->load.tls_expires_s[i] = codec_get_u32(&in);
    if (bucket >= NODE_BUCKETS_MAX || peer->busy_count == NODE_BUSY_MAX) return;
    if (peer->busy == NULL) peer->busy = calloc(NODE_BUSY_MAX, sizeof *peer->busy);
    if (peer->busy == NULL) return;
    struct node_busy *busy = &peer->busy[peer->busy_count++];
    *busy = (struct node_busy){.bucket = bucket, .reads = codec_get_u32(&in)};
    busy->writes = codec_get_u32(&in);
    busy->errors = codec_get_u32(&in);
}

bool loads_take(struct node *node, uint16_t number, struct bytes body)
{
    struct peer *peer = peer_of(node, number);
    struct codec_reader in = {.rest = body};
    struct node_load load = {.disk_free = codec_get_u64(&in)};
    load.disk_total = codec_get_u64(&in);
    load.store_bytes = codec_get_u64(&in);
    load.commands_per_second = codec_get_u32(&in);
    load.p50_us = codec_get_u32(&in);
    load.p99_us = codec_get_u32(&in);
    load.jobs = codec_get_u32(&in);
    if (peer == NULL || in.failed) return false;
    load.hints = codec_get_u64(&in); /* the message of an older version ends before this field */
    peer->load = load;
    if (!in.failed) peer->busy_count = 0;
    while (in.rest.size >= ENTRY_SIZE)
        take_entry(peer, codec_get_bytes(&in, ENTRY_SIZE));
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
            for (size_t kind = 0; kind < CROSSINGS; kind++)
                sum.crossings[kind] += busy[i].crossings[kind];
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

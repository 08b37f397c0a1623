#include "cluster/node/buckets/regroup.h"

#include "cluster/map/map.h"
#include "cluster/node/buckets/usage.h"
#include "cluster/node/membership/membership_internal.h"

/* The state of a regrouping, which is a part of the bucket's record in range 0, and the marks of a single node. */

enum { RECORD_ROOM = 512 };

/* ---- what this node knows ---- */

static bool may_move(const struct node *node, const struct bucket_settings *settings, uint16_t slot)
{
    uint32_t ranges = node->config.ranges;
    return settings->mode == BUCKET_LEADER && settings->layout.wish != LAYOUT_SPREAD &&
        settings->layout.attempt == 0 &&
        (!settings->together ||
            map_slot_range(settings->slot, ranges) != map_slot_range(slot, ranges));
}

bool node_may_gather(const struct node *node, uint16_t bucket, uint16_t slot)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    return node_bucket_name(node, bucket) != NULL && settings->layout.wish == LAYOUT_AUTO &&
        may_move(node, settings, slot);
}

uint16_t node_gather_slot(const struct node *node, uint16_t bucket)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    if (settings->layout.attempt != 0 && settings->layout.to_slot != SLOT_SPREAD)
        return settings->layout.to_slot;
    if (settings->together) return settings->slot;
    return node_is_database(node, bucket) ? SHARED_SLOT : together_choose(node, bucket);
}

uint32_t node_bucket_closing(const struct node *node, uint16_t bucket)
{
    return bucket_known(node, bucket)->closing;
}

enum regroup_failure node_regroup_recent_failure(const struct node *node, uint16_t bucket)
{
    const uint64_t recent_ns = UINT64_C(10000000000);
    const struct named_bucket *known = bucket_known(node, bucket);
    bool recent = node->host.now_ns - known->failed_ns < recent_ns;
    return recent ? known->settings.layout.failure : REGROUP_NO_FAILURE;
}

/* LMDB needs up to twice the bytes of its records. */
bool node_has_room_to_regroup(const struct node *node, uint64_t bytes)
{
    const struct members *table = &node->membership.table;
    for (uint32_t i = 0; i < table->count; i++) {
        struct node_load load;
        (void)node_member_state(node, table->at[i].number, &load);
        if (table->at[i].state != MEMBER_REMOVED && load.disk_total != 0 &&
            load.disk_free / 2 < bytes)
            return false;
    }
    return true;
}

/* ---- changes of the record ---- */

static enum err read_record(struct node *node, uint16_t bucket, struct bucket_record *record_out)
{
    TRY(bucket_read(node, bucket, record_out));
    if (record_out->settings.mode != BUCKET_LEADER) return ERR_MISMATCH;
    return record_out->closing != 0 && record_out->settings.layout.attempt == 0 ? ERR_AGAIN : OK;
}

static enum err end_attempt(struct node *node, struct bucket_record *record)
{
    struct bucket_layout *layout = &record->settings.layout;
    uint32_t now;
    TRY(together_advance_clock(node, &now));
    record->closing = layout->attempt = 0;
    layout->to_slot = layout->source = 0;
    layout->bytes = layout->copied = layout->limit = 0;
    return OK;
}

static enum err begin_attempt(
    struct node *node, struct bucket_record *record, uint16_t slot, uint64_t bytes, uint64_t limit)
{
    struct bucket_layout *layout = &record->settings.layout;
    ASSERT(node_level(node) >= LEVEL_REGROUP);
    ASSERT(layout->source != 0 ||
        slot != (record->settings.together ? record->settings.slot : SLOT_SPREAD));
    record->closing = 0;
    layout->to_slot = slot;
    layout->failure = REGROUP_NO_FAILURE;
    layout->bytes = bytes;
    layout->copied = 0;
    layout->limit = limit;
    return together_advance_clock(node, &layout->attempt);
}

enum err node_regroup_wish(
    struct node *node, uint16_t bucket, enum layout_wish wish, uint64_t bytes)
{
    struct bucket_record record;
    TRY(read_record(node, bucket, &record));
    struct bucket_layout *layout = &record.settings.layout;
    bool together = record.settings.together;
    bool moves = wish == (together ? LAYOUT_SPREAD : LAYOUT_TOGETHER);
    bool is_moving =
        layout->attempt != 0 && layout->source == 0 && together == (layout->to_slot == SLOT_SPREAD);
    bool is_news = layout->attempt != 0 || layout->wish != wish;
    layout->wish = (uint8_t)wish;
    layout->source = 0; /* a replacement is cancelled */
    layout->limit = 0;
    layout->failure = REGROUP_NO_FAILURE;
    if (moves && !is_moving) {
        uint16_t slot = together ? SLOT_SPREAD : together_choose(node, bucket);
        TRY(begin_attempt(node, &record, slot, bytes, 0));
    } else if (!moves && is_news) {
        TRY(end_attempt(node, &record)); /* all nodes hear of the new clock at once */
    }
    return bucket_write(node, &record);
}

enum err node_regroup_gather(
    struct node *node, uint16_t bucket, uint16_t slot, uint64_t bytes, uint64_t limit)
{
    struct bucket_record record;
    TRY(read_record(node, bucket, &record));
    bool stays = limit != 0 && record.settings.layout.wish != LAYOUT_AUTO;
    if (stays || !may_move(node, &record.settings, slot)) return OK;
    TRY(begin_attempt(node, &record, slot, bytes, limit));
    return bucket_write(node, &record);
}

enum err node_regroup_spread_initial(struct node *node, uint16_t bucket)
{
    struct bucket_record record;
    TRY(read_record(node, bucket, &record));
    if (!bucket_has_initial_layout(&record.settings) || record.settings.layout.attempt != 0)
        return OK;
    TRY(begin_attempt(node, &record, SLOT_SPREAD, 0, 0));
    return bucket_write(node, &record);
}

static enum err raise_floor(struct node *node, uint64_t base, bool is_restore)
{
    uint64_t floor;
    TRY(bucket_version_floor(node, &floor));
    if (base <= floor || (floor == 0 && !is_restore)) return OK;
    uint8_t *at = node_put_in(
        node, META_RANGE, META_BUCKET, bytes_of_text(META_VERSIONS_KEY), sizeof base, 0);
    if (at != NULL) store_u64(at, base);
    return at != NULL ? OK : ERR_FULL;
}

enum err node_bucket_raise_versions(struct node *node, uint16_t bucket, uint64_t floor)
{
    struct bucket_record record;
    TRY(read_record(node, bucket, &record));
    struct bucket_layout *layout = &record.settings.layout;
    if (layout->version_base >= floor) return OK;
    layout->version_base = floor;
    TRY(raise_floor(node, floor, true));
    /* a running attempt starts over, because its movers compare versions */
    TRY(layout->attempt != 0
            ? begin_attempt(node, &record, layout->to_slot, layout->bytes, layout->limit)
            : together_advance_clock(node, &(uint32_t){0}));
    return bucket_write(node, &record);
}

/* Returns the slot that a bucket gets when `source` replaces it. An operator's choice beats AUTO. */
static uint16_t slot_after_replace(
    const struct bucket_settings *own, const struct bucket_settings *source)
{
    uint16_t slot = own->layout.attempt != 0 ? own->layout.to_slot
        : own->together                      ? own->slot
                                             : SLOT_SPREAD;
    enum layout_wish wish =
        source->layout.wish != LAYOUT_AUTO ? source->layout.wish : own->layout.wish;
    if (wish == LAYOUT_SPREAD) return SLOT_SPREAD;
    return slot == SLOT_SPREAD && source->together ? source->slot : slot;
}

bool node_replace_spreads(const struct node *node, uint16_t bucket, uint16_t source)
{
    return slot_after_replace(node_bucket_settings(node, bucket),
               node_bucket_settings(node, source)) == SLOT_SPREAD;
}

static enum err adopt_settings(
    struct node *node, struct bucket_record *record, const struct bucket_record *source)
{
    struct bucket_layout *layout = &record->settings.layout;
    const struct bucket_layout *restored = &source->settings.layout;
    struct quota_wish wish = {node_bucket_settings(node, source->id)->quota, QUOTA_GIVES_ALL};
    if (restored->wish == (layout->to_slot == SLOT_SPREAD ? LAYOUT_SPREAD : LAYOUT_TOGETHER))
        layout->wish = restored->wish;
    if (restored->version_base > layout->version_base)
        layout->version_base = restored->version_base;
    return quota_is_set(&wish.quota) ? node_quota_change(node, record->id, &wish, &(uint32_t){0})
                                     : OK;
}

enum err node_bucket_replace(struct node *node, uint16_t bucket, uint16_t source, uint64_t bytes)
{
    struct bucket_record record, other;
    if (node_is_database(node, source) || source == bucket) return ERR_NOT_FOUND;
    TRY(bucket_read(node, source, &other));
    enum err err =
        other.settings.mode == BUCKET_LEADER ? read_record(node, bucket, &record) : ERR_MISMATCH;
    if (err == ERR_MISMATCH) return bucket_take_name(node, &other, bucket);
    TRY(err);
    struct bucket_layout *layout = &record.settings.layout;
    if (layout->source == source) return OK;
    uint16_t slot = slot_after_replace(&record.settings, &other.settings);
    layout->source = source;
    TRY(begin_attempt(node, &record, slot, bytes, 0));
    return bucket_write(node, &record);
}

static enum err switch_layout(struct node *node, struct bucket_record *record, uint64_t last_index)
{
    struct bucket_settings *settings = &record->settings;
    struct bucket_layout *layout = &settings->layout;
    ASSERT(record->closing != 0);
    settings->together = layout->to_slot != SLOT_SPREAD;
    settings->slot = settings->together ? layout->to_slot : 0;
    layout->flipped = !layout->flipped;
    layout->version_base += last_index;
    TRY(raise_floor(node, layout->version_base, false));
    TRY(together_advance_clock(node, &layout->switched));
    /* a target's leader may have only a copy of range 0, which lacks the times of its entries */
    uint8_t now[sizeof(uint64_t)];
    store_u64(now, (uint64_t)node_now_ms(node));
    if (!node_put_value(node, META_RANGE, META_BUCKET, bytes_of_text(META_SWITCHED_KEY),
            &(struct value){.bytes = bytes_of(now, sizeof now)}))
        return ERR_FULL;
    return end_attempt(node, record);
}

static enum err take_step(
    struct node *node, struct bucket_record *record, enum regroup_step step, uint64_t number)
{
    struct bucket_layout *layout = &record->settings.layout;
    if (layout->source != 0) {
        /* the copies are whole only if their source has been neither dropped nor regrouped */
        struct bucket_record source;
        enum err err = bucket_read(node, layout->source, &source);
        if (err == ERR_NOT_FOUND) return end_attempt(node, record);
        TRY(err);
        if (source.settings.layout.switched > layout->attempt) step = REGROUP_RESTART;
        if (step == REGROUP_SWITCH) TRY(adopt_settings(node, record, &source));
        if (step == REGROUP_SWITCH) TRY(node_bucket_drop(node, layout->source));
    }
    switch (step) {
    case REGROUP_PROGRESS:
        layout->copied = number;
        return OK;
    case REGROUP_RESTART:
        return begin_attempt(node, record, layout->to_slot, layout->bytes, layout->limit);
    case REGROUP_CLOSE:
        ASSERT(record->closing == 0);
        return together_advance_clock(node, &record->closing);
    case REGROUP_REOPEN:
        ASSERT(record->closing != 0);
        record->closing = 0;
        return OK;
    case REGROUP_SWITCH:
        return switch_layout(node, record, number);
    case REGROUP_GIVE_UP:
        layout->failure = (uint8_t)number;
        if (layout->wish != LAYOUT_AUTO)
            layout->wish = record->settings.together ? LAYOUT_TOGETHER : LAYOUT_SPREAD;
        return end_attempt(node, record);
    }
    UNREACHABLE();
}

bool node_regroup_step(struct node *node, uint16_t bucket, enum regroup_step step, uint64_t number)
{
    const struct named_bucket *known = bucket_known(node, bucket);
    struct bucket_record record;
    ASSERT(known->settings.layout.attempt != 0);
    if (!node_serves(node, META_RANGE) || node_admit_removal(node, RECORD_ROOM) != OK) return false;
    node_txn_begin(node);
    bool done = bucket_read(node, bucket, &record) == OK && record.closing == known->closing &&
        record.settings.layout.attempt == known->settings.layout.attempt &&
        take_step(node, &record, step, number) == OK && bucket_write(node, &record) == OK;
    return node_txn_end(node, done) != 0;
}

/* Clients wait while a bucket is closed, so the followers of range 0 should not wait for the next heartbeat. A single
 * node logs a new mark in the same batch as the command's write. */
void regroup_announce(struct node *node)
{
    node->buckets.has_news = false;
    if (node->membership.alone) {
        marks_store(node);
    } else if (node_serves(node, META_RANGE)) {
        group_send_heartbeats(group_of(&node->host, META_RANGE));
    }
}

/* ---- a new cluster ---- */

/* The beginning counts as a switch, and every range stores its clock. So a member that has not heard of the records
 * serves no range, and its RPCs are routed again. */
static enum err put_initial_layouts(struct node *node)
{
    struct bucket_record record = {.settings = {.together = true, .slot = SHARED_SLOT}};
    TRY(together_advance_clock(node, &record.settings.layout.switched));
    ASSERT(bucket_has_initial_layout(&record.settings));
    for (; record.id < (uint16_t)NODE_BUCKETS_NUMBERED; record.id++)
        TRY(bucket_write(node, &record));
    for (uint16_t range = 1; range <= (uint16_t)node->config.ranges; range++)
        TRY(together_note_closing(node, range, record.settings.layout.switched));
    return OK;
}

/* A restored data directory has no members either, but it has other records in range 0, or keys. */
static bool is_new_cluster(struct node *node)
{
    bool is_new = node->membership.alone && node->membership.newest == 0;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_NUMBERED && is_new; id++)
        is_new = node_count(node, NODE_PENDING, 0, id) == 0;
    return is_new;
}

bool regroup_awaits_founding(struct node *node)
{
    if (!node->config.begins_gathered || !is_new_cluster(node)) return false;
    for (uint16_t range = 0; range <= (uint16_t)node->config.ranges; range++) {
        if (!node_serves(node, range)) return true;
    }
    const struct group *meta = group_of(&node->host, META_RANGE);
    if (meta->applied < meta->raft.last || !level_prepare(node, LEVEL_REGROUP) ||
        node_admit_removal(node, RECORD_ROOM) != OK)
        return true;
    node_txn_begin(node);
    if (node_txn_end(node, put_initial_layouts(node) == OK) == 0) return true;
    /* any write from now on follows these records in the WAL */
    for (size_t id = 0; id < NODE_BUCKETS_NUMBERED; id++)
        node->buckets.numbered[id].settings.together = true;
    return true;
}

/* ---- a single node ---- */

const struct bucket_set *node_marked_buckets(const struct node *node)
{
    return &node->buckets.marked;
}

void node_mark_bucket(struct node *node, uint16_t bucket)
{
    bucket_set_add(&node->buckets.marked, bucket);
    node->buckets.marks = node->buckets.marks == MARKS_ABSENT ? MARKS_ABSENT : MARKS_CHANGED;
    node->buckets.has_news = true;
}

/* A folder of an older release has no marks, so any spread bucket with keys may have had such commands. */
void marks_store(struct node *node)
{
    struct node_buckets *buckets = &node->buckets;
    if (buckets->marks == MARKS_STORED || node->config.release->highest < LEVEL_REGROUP ||
        !node_serves(node, META_RANGE) || node_admit_removal(node, RECORD_ROOM) != OK)
        return;
    for (uint16_t id = 0; buckets->marks == MARKS_ABSENT && id < node_bucket_count(node); id++) {
        if (node_bucket_range(node, id) == 0 && node_count(node, NODE_COMMITTED, 0, id) > 0)
            node_mark_bucket(node, id);
    }
    struct value value = {.bytes = bytes_of(buckets->marked.bits, sizeof buckets->marked.bits)};
    node_txn_begin(node);
    bool put =
        node_put_value(node, META_RANGE, META_BUCKET, bytes_of_text(META_MARKED_KEY), &value);
    if (node_txn_end(node, put) != 0) buckets->marks = MARKS_STORED;
}

/* False: there is no room. */
static bool gather_for_join(struct node *node, uint16_t bucket, uint16_t slot)
{
    uint64_t bytes = 0;
    for (uint16_t range = 1; range <= (uint16_t)node->config.ranges; range++)
        bytes += node_bucket_bytes(node, range, bucket, false);
    if (node_regroup_recent_failure(node, bucket) == REGROUP_NO_ROOM ||
        !node_has_room_to_regroup(node, bytes))
        return false;
    if (node_admit_removal(node, RECORD_ROOM) != OK) return true;
    node_txn_begin(node);
    if (node_txn_end(node, node_regroup_gather(node, bucket, slot, bytes, 0) == OK) != 0) {
        log_info("a bucket is gathered into one range before a second node joins, because it has "
                 "had commands across ranges or has keys from an older release; BUCKET SET name "
                 "SPREAD spreads it again",
            "bucket=%s bytes=%llu", node_bucket_name(node, bucket), (unsigned long long)bytes);
    }
    return true;
}

/* A numbered bucket that is together may be marked for its use with another, so it goes to the shared slot, too. */
enum err regroup_before_join(struct node *node, char detail_out[MEMBERS_DETAIL_MAX])
{
    enum err result = OK;
    if (!node->membership.alone || node->config.release->highest < LEVEL_REGROUP) return OK;
    if (node_level(node) < LEVEL_REGROUP || node->buckets.marks == MARKS_ABSENT)
        return err_explain(ERR_AGAIN, detail_out, MEMBERS_DETAIL_MAX, "the first node is starting");
    for (uint16_t id = 0; id < node_bucket_count(node); id++) {
        const struct bucket_settings *settings = node_bucket_settings(node, id);
        const char *name = node_bucket_name(node, id);
        if (!bucket_set_has(node_marked_buckets(node), id) || name == NULL ||
            settings->mode != BUCKET_LEADER || settings->layout.wish == LAYOUT_SPREAD)
            continue;
        uint16_t slot = node_is_database(node, id) ? SHARED_SLOT : node_gather_slot(node, id);
        if (node_bucket_range(node, id) == map_slot_range(slot, node->config.ranges)) continue;
        if (settings->layout.attempt == 0 && !gather_for_join(node, id, slot)) {
            return err_explain(ERR_FULL, detail_out, MEMBERS_DETAIL_MAX,
                "the first node lacks the disk space to gather bucket %.32s into one range; free "
                "some, or run BUCKET SET %.32s SPREAD there",
                name, name);
        }
        result = err_explain(ERR_AGAIN, detail_out, MEMBERS_DETAIL_MAX,
            "bucket %.32s is gathered into one range first, %s; BUCKET SET %.32s SPREAD spreads it",
            name,
            node->host.catchup.moves.settings.paused
                ? "but moves are paused until `duramen move resume`"
                : "so that its transactions keep working",
            name);
    }
    return result;
}

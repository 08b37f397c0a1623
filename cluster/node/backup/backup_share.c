#include <stdlib.h>

#include "base/codec.h"
#include "cluster/node/backup/backup_internal.h"
#include "cluster/node/backup/salvage.h"
#include "cluster/node/backup/whole_values.h"
#include "storage/archive/part.h"

/* A leader's part in a backup. It keeps an image ready (storage/engine/image.h); takes no writes while the moment is
 * looked for, but never for longer than BACKUP_HOLD_MS; fixes the image when it is told that now all others hold, too;
 * and sends the ranges that it led.
 *
 * The moment counts only if this node held without a gap, and led all the while. That nobody else had taken over is
 * confirmed afterwards, by a round of reads that begins after the moment: writes need not wait for it. */

enum share_state {
    SHARE_PREPARING,
    SHARE_READY,
    SHARE_HOLDING, /* no writes are taken; some are under way */
    SHARE_HELD,
    SHARE_CONFIRMING, /* the image is fixed */
    SHARE_FIXED,
    SHARE_FAILED,
    SHARE_CLOSING, /* its thread ends */
};

struct share_range {
    uint16_t id;
    uint64_t term; /* in which it was led when the writes had ended */
    ticket_t ticket; /* that it still was at the moment */
    struct backup_range at;
    uint32_t format; /* the oldest that can hold it */
};

struct backup_share {
    uint64_t id;
    uint16_t to;
    enum share_state state;
    uint32_t attempt;
    enum err failed;
    uint64_t heard_ns, hold_until_ns;
    uint64_t commits; /* node->backups.commits when the writes had ended */
    struct image *image; /* NULL: it is a cut */
    struct backup_part *part; /* NULL: nothing was asked for yet */
    ARRAY(struct share_range) ranges;
    bool is_salvage, is_older_cut;
    uint32_t layout_clock; /* at the moment of a salvage */

    struct buffer block; /* what is left of the one that is being sent */
    struct buffer window[BACKUP_WINDOW];
    uint64_t made, taken, allowed; /* chunks */
    bool ended;
    uint64_t moved_ns;

    uint32_t generation; /* of numbers of buckets, in which `gathered` holds */
    bool gathered[]; /* by range id: node_config.gathered() said so */
};

static void tell(struct node *node, const struct backup_share *share, enum backup_step step,
    struct bytes content)
{
    backup_tell(node, share->to, share->id, step, share->attempt, content);
}

static void let_go(struct node *node, struct backup_share *share)
{
    if (!node->backups.holding[backup_is_cut(share->id)]) return;
    node->backups.holding[backup_is_cut(share->id)] = false;
    if (node->config.wake != NULL) node->config.wake(node->config.ctx); /* for writes that wait */
}

static void refuse(struct node *node, uint16_t from, uint64_t id, uint32_t attempt, enum err err)
{
    uint8_t content[8];
    store_u64(content, (uint64_t)err);
    backup_tell(node, from, id, BACKUP_FAILED, attempt, bytes_of(content, sizeof content));
}

static void fail(struct node *node, struct backup_share *share, enum err err)
{
    let_go(node, share);
    share->state = SHARE_FAILED;
    share->failed = err;
    refuse(node, share->to, share->id, share->attempt, err);
}

/* False: its thread has not ended. */
static bool close_share(struct node *node, struct backup_share *share, bool wait)
{
    let_go(node, share);
    share->state = SHARE_CLOSING;
    if (share->part != NULL && !backup_part_close(share->part, wait)) return false;
    share->part = NULL;
    if (share->image != NULL) image_close(share->image);
    for (int i = 0; i < BACKUP_WINDOW; i++)
        buffer_deinit(&share->window[i]);
    buffer_deinit(&share->block);
    free(share->ranges.at);
    node->backups.shares[backup_is_cut(share->id)] = NULL;
    free(share);
    return true;
}

void backup_share_free(struct node *node, struct backup_share *share)
{
    if (share != NULL) (void)close_share(node, share, true);
}

/* ---- preparing ---- */

static void open_share(struct node *node, uint16_t from, uint64_t id, uint32_t attempt)
{
    struct backup_share *share = calloc(1, sizeof *share + node->host.group_slots * sizeof(bool));
    enum err err = share == NULL ? ERR_NOMEM : OK;
    if (err == OK && !backup_is_cut(id)) err = image_open(node->host.engine, &share->image);
    if (err != OK) {
        free(share);
        /* too many wait for a checkpoint, but not for long: it is asked for again */
        if (err == ERR_BUSY)
            backup_tell(node, from, id, BACKUP_PREPARING, attempt, bytes_of(NULL, 0));
        else
            refuse(node, from, id, attempt, err);
        return;
    }
    share->id = id;
    share->to = from;
    share->heard_ns = node->host.now_ns;
    node->backups.shares[backup_is_cut(id)] = share;
}

/* Who asks has begun anew, or another node asks. */
static void meet_another(struct node *node, uint16_t from, uint64_t id, uint32_t attempt)
{
    struct backup_share *share = node->backups.shares[backup_is_cut(id)];
    if (share != NULL && share->state != SHARE_CLOSING && share->to != from) {
        refuse(node, from, id, attempt, ERR_BUSY);
    } else if (share == NULL || close_share(node, share, false)) {
        open_share(node, from, id, attempt);
    } else {
        backup_tell(node, from, id, BACKUP_PREPARING, attempt, bytes_of(NULL, 0));
    }
}

/* What others have acknowledged of buckets without leaders is here, too, for all ranges that are led here now; and
 * nothing is here that would pass for a bucket's, as that has the number of an older one. */
static bool has_gathered(struct node *node, struct backup_share *share)
{
    bool all = true;
    if (share->image == NULL) return true;
    if (share->generation != node->buckets.generation) {
        share->generation = node->buckets.generation;
        memset(share->gathered, 0, node->host.group_slots * sizeof *share->gathered);
    }
    if (node->config.gathered == NULL || backup_is_local(node, share->to)) return true;
    for (uint32_t i = META_RANGE + 1; i < node->host.group_slots; i++) {
        const struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER || share->gathered[i]) continue;
        share->gathered[i] = numbers_are_clean(node, (uint16_t)i) &&
            node->config.gathered(node->config.ctx, (uint16_t)i, share->id);
        all = all && share->gathered[i];
    }
    return all;
}

static void look_at_image(struct node *node, struct backup_share *share)
{
    enum err err = share->image != NULL ? image_state(share->image) : OK;
    if (err == ERR_AGAIN) return;
    if (err != OK) {
        fail(node, share, err);
    } else if (has_gathered(node, share) && share->state == SHARE_PREPARING) {
        share->state = SHARE_READY;
        tell(node, share, BACKUP_READY, bytes_of(NULL, 0));
    }
}

/* ---- the moment ---- */

static bool is_at_rest(const struct group *group)
{
    return group_serves(group) && group->applied == group->raft.last;
}

static void tell_held(struct node *node, const struct backup_share *share)
{
    struct buffer content = {0};
    /* without memory an id is missing, and the coordinator tries again */
    for (size_t i = 0; i < share->ranges.count && !content.failed; i++)
        codec_put_u16(&content, share->ranges.at[i].id);
    tell(node, share, BACKUP_HELD, buffer_view(&content));
    buffer_deinit(&content);
}

/* No write comes any more. Those under way end soon, and then all that is led here stands still. */
static void look_whether_held(struct node *node, struct backup_share *share)
{
    share->ranges.count = 0;
    if (!has_gathered(node, share)) return; /* a new generation of numbers has begun */
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        const struct group *group = node->host.groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        if (!is_at_rest(group)) return;
        struct share_range *range = ARRAY_ADD(&share->ranges);
        if (range == NULL) return; /* the hold ends by itself */
        *range = (struct share_range){.id = group->id, .term = group->raft.term};
    }
    share->commits = node->backups.commits;
    share->state = SHARE_HELD;
    tell_held(node, share);
}

static void on_hold(struct node *node, struct backup_share *share, uint32_t attempt)
{
    if (share->state == SHARE_HELD && share->attempt == attempt) tell_held(node, share);
    if (share->state != SHARE_READY || share->attempt == attempt) return;
    if (!has_gathered(node, share)) return; /* it has begun to lead a range: who asks tries again */
    share->attempt = attempt;
    share->state = SHARE_HOLDING;
    share->hold_until_ns = node->host.now_ns + BACKUP_HOLD_MS * UINT64_C(1000000);
    node->backups.holding[backup_is_cut(share->id)] = true;
}

static void end_hold(struct node *node, struct backup_share *share)
{
    if (share->state != SHARE_HOLDING && share->state != SHARE_HELD) return;
    share->state = SHARE_READY;
    let_go(node, share);
}

/* Since it said that it holds, this node has led these ranges and nothing was written there. */
static bool has_held(const struct node *node, const struct backup_share *share)
{
    if (share->state != SHARE_HELD || (share->image != NULL && image_state(share->image) != OK))
        return false;
    if (share->commits != node->backups.commits) return false;
    for (size_t i = 0; i < share->ranges.count; i++) {
        const struct share_range *range = &share->ranges.at[i];
        const struct group *group = node->host.groups[range->id];
        if (group == NULL || group->raft.term != range->term || !group_serves(group)) return false;
        if (share->image != NULL && !image_has(share->image, range->id)) return false;
    }
    return true;
}

/* Programs that know only older formats would ignore or misread something of the range. */
static uint32_t format_of(struct node *node, uint16_t range)
{
    bool quotas = false;
    uint32_t level = level_used(node, range);
    if (level >= LEVEL_MODULE_TYPES) return BACKUP_FORMAT;
    if (level >= LEVEL_LARGE) return BACKUP_FORMAT_PAGES;
    if (level >= LEVEL_STREAM_CLAIMS ||
        engine_count_range(node->host.engine, range, REGROUP_BUCKET) > 0)
        return BACKUP_FORMAT_LAYOUTS;
    for (uint16_t id = 0; range == META_RANGE && id < node_bucket_count(node); id++) {
        uint8_t at[BUCKET_RECORD_MAX];
        struct bucket_record record = {.settings = bucket_known(node, id)->settings};
        if (bucket_record_encode(&record, at) >= BUCKET_RECORD_LAYOUT) return BACKUP_FORMAT_LAYOUTS;
        quotas = quotas || record.settings.quota.serial != 0;
    }
    if (quotas || (range == META_RANGE && users_exist(node))) return BACKUP_FORMAT_USERS;
    return level != 0 ? BACKUP_FORMAT_COLLECTIONS : BACKUP_FORMAT_STRINGS;
}

static void note_place(
    struct node *node, const struct backup_share *share, struct share_range *range)
{
    const struct group *group = node->host.groups[range->id];
    range->format = format_of(node, range->id);
    if (share->is_older_cut && range->format == BACKUP_FORMAT_PAGES &&
        node_mark_prefix(node, range->id, NODE_ALL_BUCKETS, bytes_of("", 0)))
        range->format = BACKUP_FORMAT_LAYOUTS;
    uint64_t keys = share->image != NULL ? image_estimate(share->image, range->id) : 0;
    uint64_t receipts = engine_count_range(node->host.engine, range->id, RECEIPT_BUCKET);
    range->at = (struct backup_range){
        .index = group->applied,
        .term = group->applied_term,
        .hash = group->hash,
        .wall_ms = node->now_ms,
        .entries = keys > receipts ? keys - receipts : 0,
    };
}

static void tell_fixed(struct node *node, const struct backup_share *share)
{
    struct buffer content = {0};
    enum err err = OK;
    for (size_t i = 0; err == OK && i < share->ranges.count; i++) {
        codec_put_u32(&content, share->ranges.at[i].id);
        codec_put_u32(&content,
            share->is_salvage ? share->layout_clock
                              : share->ranges.at[i].format - BACKUP_FORMAT_STRINGS);
        err = content.failed ? ERR_NOMEM : backup_range_append(&content, &share->ranges.at[i].at);
    }
    if (err == OK)
        tell(node, share, BACKUP_FIXED, buffer_view(&content)); /* else it is asked again */
    buffer_deinit(&content);
}

static void on_fix(struct node *node, struct backup_share *share, uint32_t attempt)
{
    if (share->state == SHARE_CONFIRMING && share->attempt == attempt) return;
    if (share->state == SHARE_FIXED && share->attempt == attempt) {
        tell_fixed(node, share);
    } else if (share->attempt != attempt || !has_held(node, share)) {
        fail(node, share, ERR_CLOSED);
    } else {
        if (share->image != NULL) image_fix(share->image);
        for (size_t i = 0; i < share->ranges.count; i++) {
            struct share_range *range = &share->ranges.at[i];
            note_place(node, share, range);
            range->ticket = node_read_ticket(node, range->id, NODE_COMMITTED);
        }
        share->state = SHARE_CONFIRMING;
        let_go(node, share);
    }
}

/* What is here, perhaps old: nobody is asked who leads, and nobody has to wait. A replica that is on the other side of
 * a switch than range 0 may lack keys, or have removed them. */
static void on_fix_local(struct node *node, struct backup_share *share, uint32_t attempt)
{
    if (share->state != SHARE_READY || image_state(share->image) != OK) return;
    image_fix(share->image);
    share->attempt = attempt;
    share->ranges.count = 0;
    for (uint32_t i = 0; i < node->host.group_slots; i++) {
        if (!node_has(node, (uint16_t)i) || !image_has(share->image, (uint16_t)i)) continue;
        if (!together_has_layout(node, (uint16_t)i, NODE_ALL_BUCKETS)) {
            fail(node, share, ERR_MISMATCH);
            return;
        }
        struct share_range *range = ARRAY_ADD(&share->ranges);
        if (range == NULL) break; /* it is missed */
        *range = (struct share_range){.id = (uint16_t)i};
        note_place(node, share, range);
    }
    share->state = SHARE_CONFIRMING;
}

/* A leader's offer is beyond doubt if a majority confirms the lead afterwards. */
static void on_offer(struct node *node, struct backup_share *share, uint32_t attempt)
{
    if (share->state == SHARE_FIXED) tell_fixed(node, share);
    if (share->state != SHARE_READY || image_state(share->image) != OK) return;
    if (!ARRAY_ROOM(&share->ranges, node->host.group_slots)) {
        fail(node, share, ERR_NOMEM);
        return;
    }
    bool has_records = has_gathered(node, share);
    image_fix(share->image);
    share->attempt = attempt;
    share->is_salvage = true;
    share->layout_clock = node->buckets.closings;
    for (uint16_t id = 0; id < node->host.group_slots; id++) {
        struct share_range range = {.id = id, .format = BACKUP_FORMAT};
        if (!salvage_offer(node, share->image, id, &range.at)) continue;
        if (node_serves(node, id) && (has_records || share->gathered[id])) {
            range.at.flags &= (uint8_t)~BACKUP_RANGE_IN_DOUBT;
            range.ticket = node_read_ticket(node, id, NODE_COMMITTED);
        }
        share->ranges.at[share->ranges.count++] = range;
    }
    share->state = SHARE_CONFIRMING;
}

static void look_whether_confirmed(struct node *node, struct backup_share *share)
{
    for (size_t i = 0; i < share->ranges.count; i++) {
        ticket_t ticket = share->ranges.at[i].ticket;
        enum ticket_state state = ticket == 0 ? TICKET_DONE : node_ticket(node, ticket);
        if (state == TICKET_WAITING) return;
        if (state == TICKET_DONE) continue;
        share->ranges.at[i].at.flags |= BACKUP_RANGE_IN_DOUBT;
        if (share->is_salvage) continue;
        fail(node, share, ERR_CLOSED);
        return;
    }
    share->state = SHARE_FIXED;
    tell_fixed(node, share);
}

/* ---- sending ---- */

void backup_share_choose(struct backup_share *share, struct bytes ids)
{
    if (share == NULL || !share->is_salvage || share->part != NULL) return;
    size_t kept = 0;
    for (size_t i = 0; i < share->ranges.count && ids.size >= sizeof(uint16_t); i++) {
        if (share->ranges.at[i].id != load_u16(ids.at)) continue;
        share->ranges.at[kept++] = share->ranges.at[i];
        ids = bytes_skip(ids, sizeof(uint16_t));
    }
    share->ranges.count = kept;
}

static enum err open_part(struct node *node, struct backup_share *share)
{
    if (share->part != NULL) return OK;
    uint16_t *ids = calloc(share->ranges.count + 1, sizeof *ids);
    if (ids == NULL) return ERR_NOMEM;
    bool users = false;
    for (size_t i = 0; i < share->ranges.count; i++) {
        ids[i] = share->ranges.at[i].id;
        users = users || share->ranges.at[i].format >= BACKUP_FORMAT_USERS;
    }
    struct backup_part_config config = {
        .image = share->image,
        .ranges = ids,
        .count = (uint32_t)share->ranges.count,
        .local = node_local_range(node),
        .record = node->config.export_record,
        .background = node->config.background,
        .wake_ctx = node->config.ctx,
        .wake = node->config.wake,
    };
    /* a program that reads the file's format is to start on what it has restored */
    uint16_t level = users ? backup_format_level(BACKUP_FORMAT_LAYOUTS) : LEVEL_COLLECTIONS;
    if (node_level(node) > level)
        config.level_size = members_level_encode(level, level, release_with(level), config.level);
    enum err err = backup_part_open(&config, &share->part);
    free(ids);
    return err;
}

enum err backup_share_next(struct node *node, struct buffer *block_out)
{
    struct backup_share *share = node->backups.shares[false];
    if (share == NULL || share->state != SHARE_FIXED) return ERR_CLOSED;
    TRY(open_part(node, share));
    return backup_part_next(share->part, block_out);
}

static void send_chunk(struct node *node, const struct backup_share *share, uint64_t number)
{
    struct bytes bytes = buffer_view(&share->window[number % BACKUP_WINDOW]);
    size_t size = BACKUP_HEAD + sizeof number + bytes.size;
    struct buffer out =
        buffer_fixed(wire_add(&node->host, share->to, NET_BULK, WIRE_BACKUP, 0, size), size);
    if (out.at == NULL) return; /* it is sent again */
    codec_put_u64(&out, share->id);
    codec_put_u32(&out, BACKUP_CHUNK);
    codec_put_u32(&out, share->attempt);
    codec_put_u64(&out, number);
    codec_put_bytes(&out, bytes);
}

static void send_end(struct node *node, const struct backup_share *share)
{
    uint8_t content[8];
    store_u64(content, share->made);
    tell(node, share, BACKUP_END, bytes_of(content, sizeof content));
}

/* The next chunk into its place in the window. */
static enum err make_chunk(struct node *node, struct backup_share *share)
{
    if (buffer_view(&share->block).size == 0) {
        buffer_deinit(&share->block);
        TRY(backup_share_next(node, &share->block));
    }
    struct bytes rest = buffer_view(&share->block);
    size_t size = rest.size < BACKUP_CHUNK_BYTES ? rest.size : BACKUP_CHUNK_BYTES;
    struct buffer *chunk = &share->window[(share->made + 1) % BACKUP_WINDOW];
    buffer_reset(chunk, 2 * (size_t)BACKUP_CHUNK_BYTES);
    TRY(buffer_append(chunk, rest.at, size));
    buffer_consume(&share->block, size);
    share->made++;
    return OK;
}

static void send_chunks(struct node *node, struct backup_share *share)
{
    enum { QUEUED_MAX = 2 << 20 };
    while (!share->ended && share->made < share->allowed &&
        share->made - share->taken < BACKUP_WINDOW &&
        wire_queued(&node->host, share->to, NET_BULK) < QUEUED_MAX) {
        enum err err = make_chunk(node, share);
        if (err == ERR_AGAIN) return;
        if (err == ERR_NOT_FOUND) {
            share->ended = true;
            send_end(node, share);
        } else if (err != OK) {
            fail(node, share, err);
            return;
        } else {
            send_chunk(node, share, share->made);
        }
    }
}

/* What may have got lost. */
static void send_again(struct node *node, struct backup_share *share)
{
    enum { AGAIN_MS = 1000 };
    if (node->host.now_ns - share->moved_ns < AGAIN_MS * UINT64_C(1000000)) return;
    share->moved_ns = node->host.now_ns;
    for (uint64_t number = share->taken + 1; number <= share->made; number++)
        send_chunk(node, share, number);
    if (share->ended) send_end(node, share);
}

static void on_send(struct node *node, struct backup_share *share, struct bytes content)
{
    struct codec_reader in = {.rest = content};
    uint64_t taken = codec_get_u64(&in), allowed = codec_get_u64(&in);
    if (share->state != SHARE_FIXED || in.failed) return;
    if (taken > share->made || taken < share->taken) return; /* late */
    if (taken > share->taken || share->made == share->taken) share->moved_ns = node->host.now_ns;
    share->taken = taken;
    backup_share_choose(share, in.rest);
    if (allowed > share->allowed) share->allowed = allowed;
    if (share->ended && taken == share->made)
        send_end(node, share); /* the last one has got lost */
    else
        tell(node, share, BACKUP_PREPARING, bytes_of(NULL, 0));
}

/* ---- what comes, and time ---- */

void backup_share_on_message(struct node *node, uint16_t from, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content)
{
    struct backup_share *share = node->backups.shares[backup_is_cut(id)];
    bool has_scope = backup_is_cut(id) && content.size > 0;
    bool is_older_cut = has_scope && content.at[0] == BACKUP_OLDER_CUT;
    if (has_scope && step == BACKUP_PREPARE) node_mark_all_keys(node, !is_older_cut);
    bool mine = share != NULL && share->id == id && share->to == from;
    if (!mine || share->state == SHARE_CLOSING) {
        if (step == BACKUP_PREPARE)
            meet_another(node, from, id, attempt);
        else if (step != BACKUP_CLOSE && step != BACKUP_LET_GO)
            refuse(node, from, id, attempt, ERR_CLOSED); /* this process knows nothing of it */
        return;
    }
    share->heard_ns = node->host.now_ns;
    share->is_older_cut = is_older_cut;
    if (step == BACKUP_CLOSE) {
        (void)close_share(node, share, false);
    } else if (share->state == SHARE_FAILED) {
        fail(node, share, share->failed);
    } else if (step == BACKUP_PREPARE) {
        bool ready = share->state == SHARE_READY;
        tell(node, share, ready ? BACKUP_READY : BACKUP_PREPARING, bytes_of(NULL, 0));
    } else if (step == BACKUP_HOLD) {
        on_hold(node, share, attempt);
    } else if (step == BACKUP_LET_GO) {
        end_hold(node, share);
    } else if (step == BACKUP_FIX) {
        on_fix(node, share, attempt);
    } else if (step == BACKUP_FIX_LOCAL && from == node->config.number) {
        on_fix_local(node, share, attempt);
    } else if (step == BACKUP_OFFER && share->image != NULL) {
        on_offer(node, share, attempt);
    } else if (step == BACKUP_SEND && share->image != NULL) {
        on_send(node, share, content);
    } else {
        wire_unknown(&node->host, from, "step of a backup", step);
        refuse(node, from, id, attempt, ERR_UNSUPPORTED);
    }
}

void backup_share_turn(struct node *node, struct backup_share *share)
{
    if (share == NULL) return;
    bool holds = share->state == SHARE_HOLDING || share->state == SHARE_HELD;
    if (holds && node->host.now_ns >= share->hold_until_ns) end_hold(node, share);
    if (share->state < SHARE_CONFIRMING) look_at_image(node, share);
    if (share->state == SHARE_HOLDING) look_whether_held(node, share);
    if (share->state == SHARE_CONFIRMING) look_whether_confirmed(node, share);
    if (share->state == SHARE_FIXED && share->to != node->config.number) send_chunks(node, share);
    if (share->state == SHARE_CLOSING) (void)close_share(node, share, false);
}

void backup_share_tick(struct node *node, struct backup_share *share)
{
    if (share == NULL || share->state == SHARE_CLOSING) return;
    if (share->state == SHARE_FIXED && share->made > 0) send_again(node, share);
    /* one that is asked of this node itself says nothing while its reader takes its time */
    bool asked_here =
        share->to == node->config.number && node->backups.asked[backup_is_cut(share->id)] != NULL;
    if (asked_here) return;
    uint64_t patience_ms = share->image != NULL ? BACKUP_SILENCE_MS : BACKUP_CUT_MS;
    if (node->host.now_ns - share->heard_ns > patience_ms * 1000000)
        (void)close_share(node, share, false);
}

void backup_share_peer_down(struct node *node, struct backup_share *share, uint16_t number)
{
    if (share == NULL || share->to != number) return;
    backup_lose_patience(node, &share->heard_ns);
}

void backup_share_postpone(
    struct node *node, struct backup_share *share, uint16_t member, uint64_t ns)
{
    if (share != NULL && (member == 0 || member == share->to))
        host_postpone(&node->host, &share->heard_ns, ns);
}

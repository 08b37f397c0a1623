#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/codec.h"
#include "base/hash.h"
#include "base/text.h"
#include "cluster/node/backup/backup_internal.h"
#include "cluster/node/backup/salvage.h"
#include "storage/archive/backup.h"

/* The node that is asked for a backup. It looks for a moment at which all ranges stand still:
 *
 *   PREPARE   every leader keeps an image ready; this may take as long as a checkpoint, and nobody waits for it
 *   HOLD      every leader takes no writes, and says so when those under way have ended
 *   FIX       all hold, so this is the moment; every leader fixes its image, goes on, and confirms that it led
 *   SEND      the leaders send their ranges at the same time, each as fast as the reader of the backup takes them
 *
 * A local backup is of what this node has, at a moment of its own: PREPARE, FIX and SEND, without the others.
 * A salvage has these three phases too, with every node that answers, and holds no writes.
 * A *cut* is only the moment: leaders keep no image, and send nothing. One may run beside a backup.
 *
 * Any hold may have ended by itself, and any leader may have lost its range; then it says so, and there is another
 * attempt. docs/decisions/0035-a-backup-is-of-one-moment.md has why this is enough. */

enum phase { PHASE_PREPARE, PHASE_HOLD, PHASE_FIX, PHASE_SEND, PHASE_ENDED };

enum {
    ASK_AGAIN_MS = 500,
    HELD_WITHIN_MS = 400, /* less than BACKUP_HOLD_MS: what comes later would be refused */
    FIXED_WITHIN_MS = 3000,
    HOLDS_MAX = 40, /* attempts to hold with the same images */
    STARTS_MAX = 6, /* with new ones */
    PAUSE_MS = 20, /* before the next attempt, growing */
    PAUSE_MAX_MS = 500,
    REST_MS = 4 * HELD_WITHIN_MS, /* for clients, after they were held up in vain for so long */
    AHEAD_BYTES = 64 << 20, /* on their way to here, from all leaders */
    OUT_BYTES = 8 << 20, /* that nobody has read yet */
};

enum source_state { SOURCE_ASKED, SOURCE_READY, SOURCE_HELD, SOURCE_FIXED, SOURCE_ENDED };

/* A leader of some ranges. */
struct source {
    uint16_t node;
    enum source_state state;
    bool needed; /* it leads something */
    uint64_t asked_ns, heard_ns;
    struct buffer block; /* what has come of the one that is coming */
    uint64_t taken, allowed; /* chunks */
    uint64_t end; /* the number after the last chunk; 0: not known */
    uint32_t layout_clock; /* in a salvage: at its moment, */
    struct buffer chosen; /* and the ids of the ranges that it is to send */
};

struct node_backup {
    struct node *node;
    bool local, is_cut, is_salvage;
    uint8_t older_scope; /* of a cut for an older command; else 0 */
    uint64_t id;
    enum phase phase;
    uint64_t opened_ns;
    uint64_t phase_ns; /* when it began */
    uint64_t pause_until_ns;
    uint64_t leaderless_ns; /* since then some range has no leader; 0: all have one */
    uint32_t attempt, holds, starts;
    ARRAY(struct source) sources;
    uint32_t settled; /* ranges that are held, then fixed */
    uint16_t *holders; /* by range id */
    struct backup_range *ranges; /* by range id */
    uint32_t format; /* the newest that some range needs */
    struct backup_writer writer;
    RING(struct buffer) out;
    size_t out_bytes;
    enum err result; /* OK: it goes on, or is complete */
    char reason[256];
};

static uint64_t since_ms(const struct node *node, uint64_t ns)
{
    return node->host.now_ns > ns ? (node->host.now_ns - ns) / 1000000 : 0;
}

static void enter(struct node_backup *backup, enum phase phase)
{
    backup->phase = phase;
    backup->phase_ns = backup->node->host.now_ns;
}

static void ask(struct node_backup *backup, struct source *source, enum backup_step step)
{
    source->asked_ns = backup->node->host.now_ns;
    backup_tell(backup->node, source->node, backup->id, step, backup->attempt,
        bytes_of(&backup->older_scope, backup->older_scope != 0));
}

static const char *name_of(const struct node_backup *backup, uint16_t number)
{
    const char *name = node_member_name(backup->node, number);
    return name == NULL ? "?" : name;
}

/* ---- its end ---- */

static bool put_out(struct node_backup *backup, struct buffer *bytes)
{
    size_t size = buffer_view(bytes).size;
    struct buffer *place = size == 0 ? NULL : RING_ADD(&backup->out);
    if (place == NULL) return size == 0;
    *place = *bytes;
    *bytes = (struct buffer){0};
    backup->out_bytes += size;
    return true;
}

static void release_sources(struct node_backup *backup)
{
    for (size_t i = 0; i < backup->sources.count; i++) {
        ask(backup, &backup->sources.at[i], BACKUP_CLOSE);
        buffer_deinit(&backup->sources.at[i].block);
        buffer_deinit(&backup->sources.at[i].chosen);
    }
    backup->sources.count = 0;
}

__attribute__((format(printf, 3, 4))) static void give_up(
    struct node_backup *backup, enum err err, const char *format, ...)
{
    TEXT_FORMAT(backup->reason, sizeof backup->reason, format);
    if (!backup->is_cut)
        log_warn("a backup was aborted; run it again", "why=\"%s\"", backup->reason);
    struct buffer last = {0};
    /* who reads gets an error in any case; this says why */
    if (backup->phase == PHASE_SEND &&
        backup_writer_give_up(&backup->writer, backup->reason, &last) == OK)
        (void)put_out(backup, &last);
    buffer_deinit(&last);
    backup->result = err;
    release_sources(backup);
    enter(backup, PHASE_ENDED);
}

/* Takes the bytes that the writer has made with the result `err`. False: the backup is given up. */
static bool send_out(struct node_backup *backup, enum err err, struct buffer *bytes)
{
    bool taken = err == OK && put_out(backup, bytes);
    buffer_deinit(bytes);
    if (!taken) give_up(backup, ERR_NOMEM, "there is no memory");
    return taken;
}

/* ---- preparing ---- */

static void begin(struct node_backup *backup)
{
    struct node *node = backup->node;
    uint64_t counted[] = {node->config.starts.count, ++node->backups.made, node->host.now_ns};
    uint64_t seed = node->config.io->seed + node->config.number;
    backup->id =
        hash64(seed, bytes_of((const uint8_t *)counted, sizeof counted)) << 1 | !backup->is_cut;
    backup->attempt++;
    backup->holds = 0;
    backup->starts++;
    enter(backup, PHASE_PREPARE);
}

/* In other steps than its own, so that two nodes that are asked at once do not meet for ever. */
static uint64_t pause_ms(const struct node_backup *backup, uint32_t tries)
{
    uint64_t most = (uint64_t)PAUSE_MS << (tries < 8 ? tries : 8);
    if (most > PAUSE_MAX_MS) most = PAUSE_MAX_MS;
    uint64_t random = hash64(backup->id, bytes_of((const uint8_t *)&tries, sizeof tries));
    return most / 2 + random % most;
}

/* The images are of no use any more: others are made. Replicas that disagree about a regrouping (ERR_MISMATCH) get as
 * much time as a range without a leader. */
static void start_over(struct node_backup *backup, enum err err, const char *why)
{
    release_sources(backup);
    bool waits =
        err == ERR_MISMATCH && since_ms(backup->node, backup->opened_ns) < BACKUP_SILENCE_MS;
    if (backup->starts >= STARTS_MAX && !waits) {
        give_up(backup, err, "%s", why);
        return;
    }
    backup->pause_until_ns =
        backup->node->host.now_ns + pause_ms(backup, backup->starts + 3) * 1000000;
    begin(backup);
}

static struct source *source_of(struct node_backup *backup, uint16_t number)
{
    for (size_t i = 0; i < backup->sources.count; i++) {
        if (backup->sources.at[i].node == number) return &backup->sources.at[i];
    }
    return NULL;
}

static struct source *add_source(struct node_backup *backup, uint16_t number)
{
    struct source *source = source_of(backup, number);
    if (source != NULL) return source;
    source = ARRAY_ADD(&backup->sources);
    if (source == NULL) return NULL;
    *source = (struct source){.node = number, .heard_ns = backup->node->host.now_ns};
    ask(backup, source, BACKUP_PREPARE);
    return source;
}

/* Asks all leaders there are. False: a range has none, or there is no memory. */
static bool find_leaders(struct node_backup *backup, uint32_t *leaderless_out)
{
    bool all = true;
    for (size_t i = 0; i < backup->sources.count; i++)
        backup->sources.at[i].needed = false;
    for (uint32_t range = 0; range < backup->node->host.group_slots; range++) {
        uint16_t leader = backup->local ? backup->node->config.number
                                        : node_range_leader(backup->node, (uint16_t)range);
        struct source *source = leader == 0 ? NULL : add_source(backup, leader);
        if (source != NULL) {
            source->needed = true;
        } else {
            *leaderless_out = range;
            all = false;
        }
    }
    return all;
}

static void begin_hold(struct node_backup *backup)
{
    backup->attempt++;
    backup->holds++;
    backup->settled = 0;
    memset(backup->holders, 0, backup->node->host.group_slots * sizeof *backup->holders);
    enter(backup, PHASE_HOLD);
    for (size_t i = 0; i < backup->sources.count; i++) {
        if (backup->sources.at[i].needed) ask(backup, &backup->sources.at[i], BACKUP_HOLD);
    }
}

static void fix_here(struct node_backup *backup)
{
    struct source *source = &backup->sources.at[0];
    backup->settled = 0;
    for (uint32_t range = 0; range < backup->node->host.group_slots; range++)
        backup->holders[range] = source->node;
    source->state = SOURCE_HELD;
    enter(backup, PHASE_FIX);
    ask(backup, source, BACKUP_FIX_LOCAL);
}

/* Asks all members, and goes on without those that stay silent. */
static void prepare_salvage(struct node_backup *backup)
{
    struct node *node = backup->node;
    bool ready = add_source(backup, node->config.number) != NULL;
    PEER_EACH (node, peer) {
        if (peer->addressed) ready &= add_source(backup, peer->number) != NULL;
    }
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        const struct peer *peer = peer_find(node, source->node);
        bool is_connected = source->node == node->config.number || peer->up;
        if (since_ms(node, source->asked_ns) >= ASK_AGAIN_MS) ask(backup, source, BACKUP_PREPARE);
        source->needed =
            since_ms(node, source->heard_ns) <= (is_connected ? BACKUP_SILENCE_MS : BACKUP_LOST_MS);
        ready &= !source->needed || source->state == SOURCE_READY;
    }
    /* a node at a new address reaches nobody at first */
    if (!ready || (node->moved.checking && since_ms(node, backup->opened_ns) < BACKUP_SILENCE_MS))
        return;
    for (uint32_t id = 0; id < node->host.group_slots; id++) {
        backup->holders[id] = 0;
        backup->ranges[id] = SALVAGE_NOTHING;
    }
    enter(backup, PHASE_FIX);
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        source->state = source->needed ? SOURCE_HELD : SOURCE_ENDED;
        ask(backup, source, source->needed ? BACKUP_OFFER : BACKUP_CLOSE);
    }
}

static void prepare(struct node_backup *backup)
{
    struct node *node = backup->node;
    uint32_t leaderless = 0;
    if (node->host.now_ns < backup->pause_until_ns) return;
    if (backup->is_salvage) {
        prepare_salvage(backup);
        return;
    }
    bool ready = find_leaders(backup, &leaderless);
    if (ready)
        backup->leaderless_ns = 0;
    else if (backup->leaderless_ns == 0)
        backup->leaderless_ns = node->host.now_ns;
    else if (since_ms(node, backup->leaderless_ns) > BACKUP_SILENCE_MS) {
        give_up(backup, ERR_CLOSED,
            "range %" PRIu32
            " has no leader; if its majority is lost for good, use `duramen backup --salvage`",
            leaderless);
        return;
    }
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        /* a leader keeps its image as long as it hears that this is still wanted: others may take longer */
        if (since_ms(node, source->asked_ns) >= ASK_AGAIN_MS) ask(backup, source, BACKUP_PREPARE);
        const struct long_command *command = node_long_command(node, source->node);
        bool is_busy = command != NULL && command->ms > HELD_WITHIN_MS;
        if (source->needed && (source->state != SOURCE_READY || is_busy)) ready = false;
        if (!source->needed || since_ms(node, source->heard_ns) <= BACKUP_SILENCE_MS) continue;
        give_up(backup, ERR_CLOSED, "node %s does not answer", name_of(backup, source->node));
        return;
    }
    if (ready && backup->local)
        fix_here(backup);
    else if (ready)
        begin_hold(backup);
}

/* ---- the moment ---- */

static void hold_again(struct node_backup *backup, const char *why)
{
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        if (source->state == SOURCE_HELD) source->state = SOURCE_READY;
        ask(backup, source, BACKUP_LET_GO);
    }
    if (backup->holds >= HOLDS_MAX) {
        give_up(backup, ERR_CLOSED, "no consistent snapshot of all ranges could be taken: %s", why);
        return;
    }
    backup->pause_until_ns = backup->node->host.now_ns + pause_ms(backup, backup->holds) * 1000000;
    enter(backup, PHASE_PREPARE);
}

static void begin_fix(struct node_backup *backup)
{
    backup->settled = 0;
    enter(backup, PHASE_FIX);
    for (size_t i = 0; i < backup->sources.count; i++) {
        if (backup->sources.at[i].state == SOURCE_HELD)
            ask(backup, &backup->sources.at[i], BACKUP_FIX);
    }
}

static void on_held(struct node_backup *backup, struct source *source, struct bytes ids)
{
    if (source->state != SOURCE_READY) return;
    source->state = SOURCE_HELD;
    for (struct codec_reader in = {.rest = ids}; in.rest.size >= sizeof(uint16_t);) {
        uint16_t id = codec_get_u16(&in);
        if (id >= backup->node->host.group_slots || backup->holders[id] != 0) {
            hold_again(backup, "two nodes lead a range");
            return;
        }
        backup->holders[id] = source->node;
        backup->settled++;
    }
    for (size_t i = 0; i < backup->sources.count; i++) {
        if (backup->sources.at[i].needed && backup->sources.at[i].state != SOURCE_HELD) return;
    }
    if (backup->settled == backup->node->host.group_slots)
        begin_fix(backup);
    else
        hold_again(backup, "a range is changing its leader");
}

/* It has given all it has. */
static void end_source(struct node_backup *backup, struct source *source)
{
    source->state = SOURCE_ENDED;
    ask(backup, source, BACKUP_CLOSE);
}

static void begin_send(struct node_backup *backup)
{
    struct node *node = backup->node;
    struct wal_stats stats;
    wal_stats(engine_wal(node->host.engine), &stats);
    struct backup_header header = {
        .ranges = node->config.ranges,
        .lsn = stats.durable,
        .wall_ms = node->now_ms,
        .format = backup->is_salvage ? BACKUP_FORMAT : backup->format,
        .is_salvaged = backup->is_salvage,
    };
    memcpy(header.cluster_id, node->config.cluster_id, sizeof header.cluster_id);
    snprintf(header.name, sizeof header.name, "%s", node->name);
    struct buffer first = {0};
    enum err err = backup_writer_begin(&backup->writer, &header, backup->ranges, &first);
    if (!send_out(backup, err, &first)) return;
    enter(backup, PHASE_SEND);
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        source->heard_ns = node->host.now_ns;
        if (source->state != SOURCE_FIXED || backup->is_cut)
            end_source(backup, source); /* it has nothing to send */
    }
}

/* Waits for all offers. A regrouping may have switched between the moments of two nodes, and then the keys are not
 * where range 0 says. */
static void choose_offers(struct node_backup *backup)
{
    struct node *node = backup->node;
    for (size_t i = 0; i < backup->sources.count; i++) {
        if (backup->sources.at[i].state == SOURCE_HELD) return;
    }
    const struct source *meta = source_of(backup, backup->holders[META_RANGE]);
    for (uint16_t id = 0; id < node->host.group_slots; id++) {
        struct source *source = source_of(backup, backup->holders[id]);
        struct backup_range *range = &backup->ranges[id];
        if (range->index == 0) range->index = 1;
        if (range->term == 0) range->term = 1;
        range->flags &= (uint8_t)~SALVAGE_DAMAGED;
        if (meta != NULL && node->buckets.closings == meta->layout_clock &&
            !node_range_is_used(node, id))
            range->flags |= BACKUP_RANGE_UNUSED;
        if (source == NULL) continue;
        if (meta != NULL && source->layout_clock != meta->layout_clock)
            range->flags |= BACKUP_RANGE_IN_DOUBT;
        codec_put_u16(&source->chosen, id);
        if (!source->chosen.failed) continue;
        give_up(backup, ERR_NOMEM, "there is no memory");
        return;
    }
    backup_share_choose(
        node->backups.shares[false], buffer_view(&source_of(backup, node->config.number)->chosen));
    begin_send(backup);
}

static void on_fixed(struct node_backup *backup, struct source *source, struct bytes content)
{
    if (source->state != SOURCE_HELD) return;
    source->state = SOURCE_FIXED;
    for (struct codec_reader in = {.rest = content}; in.rest.size >= 2 * sizeof(uint32_t);) {
        uint32_t id = codec_get_u32(&in), number = codec_get_u32(&in);
        struct backup_range range;
        if (id >= backup->node->host.group_slots ||
            (!backup->is_salvage && backup->holders[id] != source->node) ||
            backup_range_next(&in.rest, BACKUP_FORMAT, &range) != OK) {
            start_over(backup, ERR_CORRUPT, "a node's answer cannot be read");
            return;
        }
        snprintf(range.node, sizeof range.node, "%s", name_of(backup, source->node));
        if (backup->is_salvage) {
            source->layout_clock = number;
            if (salvage_choose(&backup->ranges[id], &range)) backup->holders[id] = source->node;
            continue;
        }
        if (BACKUP_FORMAT_STRINGS + number > backup->format)
            backup->format = BACKUP_FORMAT_STRINGS + number;
        backup->ranges[id] = range;
        backup->settled++;
    }
    if (backup->is_salvage)
        choose_offers(backup);
    else if (backup->settled == backup->node->host.group_slots)
        begin_send(backup);
    else if (backup->local)
        give_up(backup, ERR_NOT_FOUND,
            "node %s does not have every range, so --local cannot work; leave it out, or if the "
            "majority is lost, use `duramen backup --salvage`",
            backup->node->name);
}

/* ---- the content ---- */

/* A whole block becomes the next of the file. */
static void take_block(struct node_backup *backup, struct buffer *block)
{
    backup_writer_add(&backup->writer, block->at + block->head, buffer_view(block).size);
    (void)send_out(backup, OK, block);
}

static void finish(struct node_backup *backup)
{
    struct buffer last = {0};
    for (size_t i = 0; i < backup->sources.count; i++) {
        const struct source *source = &backup->sources.at[i];
        if (source->state == SOURCE_FIXED) return;
    }
    if (!send_out(backup, backup_writer_end(&backup->writer, &last), &last)) return;
    release_sources(backup);
    enter(backup, PHASE_ENDED);
}

static void take_own(struct node_backup *backup, struct source *source)
{
    while (backup->phase == PHASE_SEND && backup->out_bytes < OUT_BYTES) {
        struct buffer block = {0};
        enum err err = backup_share_next(backup->node, &block);
        if (err == ERR_AGAIN) return;
        if (err == ERR_NOT_FOUND) {
            end_source(backup, source);
            return;
        }
        if (err != OK) {
            give_up(backup, err, "node %s: %s", backup->node->name, err_text(err));
            return;
        }
        take_block(backup, &block);
    }
}

/* How many chunks a leader may have on their way. */
static uint64_t window_of(const struct node_backup *backup)
{
    uint64_t share = AHEAD_BYTES / BACKUP_CHUNK_BYTES / backup->sources.count;
    return share > BACKUP_WINDOW ? BACKUP_WINDOW : share < 2 ? 2 : share;
}

/* Lets the leader send on while there is room; else says from time to time that this node lives. */
static void allow(struct node_backup *backup, struct source *source)
{
    uint64_t window = window_of(backup), allowed = source->allowed;
    if (backup->out_bytes < OUT_BYTES) allowed = source->taken + window;
    bool due = since_ms(backup->node, source->asked_ns) >= ASK_AGAIN_MS;
    if (allowed - source->allowed <= window / 4 && !due) return;
    struct buffer content = {0};
    codec_put_u64(&content, source->taken);
    codec_put_u64(&content, allowed);
    if (source->taken == 0) codec_put_bytes(&content, buffer_view(&source->chosen));
    source->allowed = allowed;
    source->asked_ns = backup->node->host.now_ns;
    if (!content.failed)
        backup_tell(backup->node, source->node, backup->id, BACKUP_SEND, backup->attempt,
            buffer_view(&content));
    buffer_deinit(&content);
}

static void on_chunk(struct node_backup *backup, struct source *source, struct bytes content)
{
    size_t size;
    struct codec_reader in = {.rest = content};
    uint64_t number = codec_get_u64(&in);
    if (in.rest.size == 0 || source->state != SOURCE_FIXED) return;
    /* what is missing is sent again, and all after it */
    if (number != source->taken + 1) return;
    enum err err = buffer_append(&source->block, in.rest.at, in.rest.size);
    source->taken++;
    struct bytes block = buffer_view(&source->block);
    if (err == OK && block.size < BACKUP_BLOCK_HEAD_SIZE) err = ERR_CORRUPT;
    if (err == OK) err = backup_unplaced_size(block.at, &size);
    if (err == OK && block.size > size) err = ERR_CORRUPT;
    if (err != OK) {
        give_up(backup, err, "what node %s sends cannot be taken: %s",
            name_of(backup, source->node), err_text(err));
        return;
    }
    if (block.size == size) take_block(backup, &source->block);
}

static void send_on(struct node_backup *backup)
{
    for (size_t i = 0; i < backup->sources.count && backup->phase == PHASE_SEND; i++) {
        struct source *source = &backup->sources.at[i];
        if (source->state == SOURCE_FIXED && source->node == backup->node->config.number)
            take_own(backup, source);
        else if (source->state == SOURCE_FIXED && source->end == source->taken + 1)
            end_source(backup, source);
        else if (source->state == SOURCE_FIXED)
            allow(backup, source);
    }
    if (backup->phase == PHASE_SEND) finish(backup);
}

/* ---- what comes, and time ---- */

static void on_failed(struct node_backup *backup, struct source *source, struct bytes content)
{
    enum err err = content.size < 8 ? ERR_CORRUPT : (enum err)load_u64(content.at);
    char why[200];
    const char *name = name_of(backup, source->node);
    if (err == ERR_BUSY)
        snprintf(why, sizeof why, "another backup is being made; try again when it is done");
    else if (err == ERR_CLOSED)
        snprintf(why, sizeof why, "node %s no longer has its part of the snapshot", name);
    else if (err == ERR_MISMATCH)
        snprintf(why, sizeof why, "node %s has only part of a bucket's layout change; ask another",
            name);
    else if (err == ERR_UNSUPPORTED)
        snprintf(why, sizeof why,
            "node %s runs a version without this kind of backup; upgrade it%s", name,
            backup->is_salvage ? ", or stop it to do without its replicas" : "");
    else if (err == ERR_FULL)
        snprintf(why, sizeof why, "more is written to node %s than its memory can hold", name);
    else
        snprintf(why, sizeof why, "node %s: %s", name, err_text(err));
    if (backup->phase == PHASE_SEND)
        give_up(backup, err, "%s", why);
    else
        start_over(backup, err, why);
}

void backup_on_answer(struct node *node, uint16_t from, uint64_t id, enum backup_step step,
    uint32_t attempt, struct bytes content)
{
    struct node_backup *backup = node->backups.asked[backup_is_cut(id)];
    struct source *source = backup == NULL || backup->id != id ? NULL : source_of(backup, from);
    if (source == NULL) return; /* of one that is over */
    source->heard_ns = node->host.now_ns;
    if (step == BACKUP_FAILED) {
        on_failed(backup, source, content);
    } else if (step == BACKUP_READY && source->state == SOURCE_ASKED) {
        source->state = SOURCE_READY;
        if (backup->phase == PHASE_PREPARE) prepare(backup);
    } else if (attempt == backup->attempt && step == BACKUP_HELD && backup->phase == PHASE_HOLD) {
        on_held(backup, source, content);
    } else if (attempt == backup->attempt && step == BACKUP_FIXED && backup->phase == PHASE_FIX) {
        on_fixed(backup, source, content);
    } else if (step == BACKUP_CHUNK && backup->phase == PHASE_SEND) {
        on_chunk(backup, source, content);
    } else if (step == BACKUP_END && content.size >= 8) {
        source->end = load_u64(content.at) + 1;
    }
}

bool backup_is_local(const struct node *node, uint16_t from)
{
    const struct node_backup *backup = node->backups.asked[false];
    return from == node->config.number && backup != NULL && backup->local;
}

void backup_asked_turn(struct node_backup *backup)
{
    if (backup != NULL && backup->phase == PHASE_SEND) send_on(backup);
}

static void watch_sources(struct node_backup *backup)
{
    for (size_t i = 0; i < backup->sources.count && backup->phase == PHASE_SEND; i++) {
        const struct source *source = &backup->sources.at[i];
        if (source->state != SOURCE_FIXED || source->node == backup->node->config.number) continue;
        if (since_ms(backup->node, source->heard_ns) > BACKUP_SILENCE_MS)
            give_up(backup, ERR_CLOSED, "node %s was lost, and its part of the snapshot with it",
                name_of(backup, source->node));
    }
}

void backup_asked_tick(struct node *node, struct node_backup *backup)
{
    if (backup == NULL) return;
    uint64_t ms = since_ms(node, backup->phase_ns);
    if (backup->is_cut && backup->phase < PHASE_SEND &&
        since_ms(node, backup->opened_ns) > BACKUP_CUT_MS) {
        give_up(backup, ERR_CLOSED,
            "not every range has a leader that answers in time; see `duramen status`");
    } else if (backup->phase == PHASE_PREPARE) {
        prepare(backup);
    } else if (backup->phase == PHASE_HOLD && ms > HELD_WITHIN_MS) {
        hold_again(backup, "writes under way did not end in time");
        backup->pause_until_ns = node->host.now_ns + REST_MS * UINT64_C(1000000);
    } else if (backup->phase == PHASE_FIX && ms > FIXED_WITHIN_MS) {
        start_over(backup, ERR_CLOSED, "a leader could not confirm that it led");
    } else if (backup->phase == PHASE_SEND) {
        watch_sources(backup);
    }
}

void backup_asked_peer_down(struct node *node, struct node_backup *backup, uint16_t number)
{
    struct source *source = backup == NULL ? NULL : source_of(backup, number);
    if (source != NULL) backup_lose_patience(node, &source->heard_ns);
}

/* A hold must still end in time, because the clients of the other leaders wait for it. */
void backup_asked_postpone(struct node_backup *backup, uint16_t member, uint64_t ns)
{
    if (backup == NULL || (member != 0 && source_of(backup, member) == NULL)) return;
    const struct replica_host *host = &backup->node->host;
    host_postpone(host, &backup->opened_ns, ns);
    if (backup->phase != PHASE_HOLD) host_postpone(host, &backup->phase_ns, ns);
    if (backup->leaderless_ns != 0 && member == 0) host_postpone(host, &backup->leaderless_ns, ns);
    for (size_t i = 0; i < backup->sources.count; i++) {
        struct source *source = &backup->sources.at[i];
        if (member == 0 || member == source->node) host_postpone(host, &source->heard_ns, ns);
    }
}

/* ---- for who wants the backup ---- */

enum err node_backup_open(
    struct node *node, enum backup_scope scope, struct node_backup **backup_out)
{
    bool is_older = scope == BACKUP_OLDER_CUT || scope == BACKUP_UNPATCHED_CUT;
    bool is_cut = scope == BACKUP_CUT || is_older;
    if (is_cut && node_level(node) < LEVEL_LOG_BACKUP) return ERR_UNSUPPORTED;
    if (node->backups.asked[is_cut] != NULL) return ERR_BUSY;
    struct node_backup *backup = calloc(1, sizeof *backup);
    if (backup == NULL) return ERR_NOMEM;
    backup->node = node;
    backup->local = scope == BACKUP_LOCAL;
    backup->is_cut = is_cut;
    if (is_older && node_level(node) >= LEVEL_FEED_VALUES) backup->older_scope = (uint8_t)scope;
    backup->is_salvage = scope == BACKUP_SALVAGE;
    backup->opened_ns = node->host.now_ns;
    backup->holders = calloc(node->host.group_slots, sizeof *backup->holders);
    backup->ranges = calloc(node->host.group_slots, sizeof *backup->ranges);
    node->backups.asked[is_cut] = backup;
    if (backup->holders == NULL || backup->ranges == NULL) {
        node_backup_close(backup);
        return ERR_NOMEM;
    }
    begin(backup);
    prepare(backup);
    *backup_out = backup;
    return OK;
}

void node_backup_close(struct node_backup *backup)
{
    struct node *node = backup->node;
    ASSERT(node->backups.asked[backup->is_cut] == backup);
    release_sources(backup);
    node->backups.asked[backup->is_cut] = NULL;
    while (backup->out.count > 0) {
        buffer_deinit(RING_FIRST(&backup->out));
        RING_DROP(&backup->out);
    }
    free(backup->out.at);
    free(backup->sources.at);
    free(backup->holders);
    free(backup->ranges);
    free(backup);
}

enum err node_backup_state(const struct node_backup *backup)
{
    if (backup->out.count > 0 || backup->phase == PHASE_SEND) return OK;
    return backup->phase == PHASE_ENDED ? backup->result : ERR_AGAIN;
}

const char *node_backup_reason(const struct node_backup *backup)
{
    return backup->reason;
}

bool node_backup_has_news(const struct node_backup *backup)
{
    return backup->out.count > 0 || backup->phase == PHASE_ENDED;
}

enum err node_backup_read(struct node_backup *backup, void *at, size_t capacity, size_t *size_out)
{
    struct buffer *first = RING_FIRST(&backup->out);
    if (first == NULL) {
        if (backup->phase != PHASE_ENDED) return ERR_AGAIN;
        return backup->result == OK ? ERR_NOT_FOUND : ERR_CLOSED;
    }
    struct bytes held = buffer_view(first);
    size_t size = held.size < capacity ? held.size : capacity;
    memcpy(at, held.at, size);
    buffer_consume(first, size);
    backup->out_bytes -= size;
    if (size == held.size) {
        buffer_deinit(first);
        RING_DROP(&backup->out);
    }
    *size_out = size;
    return OK;
}

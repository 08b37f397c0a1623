#include <stdlib.h>

#include "cluster/replica/catchup_internal.h"

#include "base/codec.h"

/* Snapshots of ranges that are sent: in chunks with a window, over the bulk lane, acknowledged and sent again. When the
 * peer has taken the last chunk, the place is free for the next one, while the peer still writes this one. */

enum { OUTGOING_MAX = 4, RESEND_MS = 1000, BUSY_MS = 200, MUCH_LOG = 4000 };
/* A peer that answers but takes no chunk may be waiting for its disk, or removing its old replica. */
enum { NO_PROGRESS_MS = 300000 };

/* One that cannot be taken now gives its place to others and is only remembered, until it is time to try anew: a peer
 * whose disk is full does not hold all places. */
struct outgoing {
    struct list_link link;
    uint16_t group, to;
    uint64_t id;
    struct snapshot *source; /* NULL: taken, or not before retry_ns */
    bool taken; /* the peer has all of it, and says when that is in its store */
    uint64_t retry_ns;
    struct range_meta meta;
    struct chunk window[WINDOW];
    uint64_t made, acked; /* chunks; numbers from 1 */
    bool accepted, ended;
    uint64_t whole_from;
    uint64_t moved_ns, resent_ns;
    uint64_t size, progress_ns; /* as in struct outgoing_state */
    uint64_t sent; /* bytes of the chunks made */
};

static void outgoing_close(struct replica_host *host, struct outgoing *out)
{
    for (int i = 0; i < WINDOW; i++)
        buffer_deinit(&out->window[i].bytes);
    out->accepted = false;
    if (out->source == NULL) return;
    ASSERT(host->catchup.outgoing_count > 0);
    snapshot_close(out->source);
    out->source = NULL;
    host->catchup.outgoing_count--;
}

static void outgoing_free(struct replica_host *host, struct outgoing *out)
{
    list_remove(&out->link);
    outgoing_close(host, out);
    free(out);
}

static struct outgoing *outgoing_find(const struct replica_host *host, uint16_t group, uint16_t to)
{
    LIST_EACH (&host->catchup.outgoing, struct outgoing, link, out) {
        if (out->group == group && out->to == to) return out;
    }
    return NULL;
}

static void send_begin(struct replica_host *host, struct outgoing *out)
{
    ASSERT(out->source != NULL);
    uint8_t bytes[8 + RANGE_META_BYTES_MAX];
    store_u64(bytes, out->id);
    size_t size = range_meta_encode(bytes + 8, &out->meta);
    wire_send(host, out->to, NET_BULK, WIRE_SNAPSHOT_BEGIN, out->group, bytes_of(bytes, 8 + size));
}

static void send_end(struct replica_host *host, struct outgoing *out)
{
    ASSERT(out->ended &&
        out->whole_from >= out->meta.index); /* before that it is no state of the range */
    uint64_t words[] = {out->id, out->made, out->whole_from};
    wire_send_words(host, out->to, NET_BULK, WIRE_SNAPSHOT_END, out->group, words, 3);
}

bool outgoing_start(struct group *group, uint16_t to, uint64_t index)
{
    struct replica_host *host = group->host;
    ASSERT(group->raft.role == RAFT_LEADER && to != host->config.number);
    if (outgoing_find(host, group->id, to) != NULL || host->catchup.outgoing_count >= OUTGOING_MAX)
        return true;
    if (!health_trusts_data(group->health) || group->apply_paused) return false;
    if (!moves_may_begin(group, to)) return true;
    if (index < group->raft.first - 1) index = group->raft.first - 1;
    struct outgoing *out = calloc(1, sizeof *out);
    if (out == NULL) return false;
    enum err err = snapshot_open(host->engine, group->id, host->config.hooks->may_send_stored(host),
        &out->meta, &out->source);
    if (err == OK && (out->meta.flags & RANGE_META_INSTALLING) != 0) err = ERR_AGAIN;
    if (err == OK && (out->meta.index == 0 || out->meta.index < index)) err = ERR_NOT_FOUND;
    if (err == OK && !throttle_may_snapshot(group, out->meta.index)) err = ERR_NOT_FOUND;
    if (err != OK) {
        if (out->source != NULL) snapshot_close(out->source);
        free(out);
        if (err == ERR_NOT_FOUND) host_want_checkpoint(host);
        return err == ERR_NOT_FOUND;
    }
    out->group = group->id;
    out->to = to;
    out->id = ++host->catchup.next_id ^ (host->config.starts << 40);
    out->moved_ns = out->resent_ns = host->now_ns;
    out->size = snapshot_size_max(out->source);
    /* the oldest is served first: it is nearest to losing its log */
    list_append(&host->catchup.outgoing, &out->link);
    host->catchup.outgoing_count++;
    host->stats.snapshots_sent++;
    group_snapshot_begun(group, to, out->meta.index);
    throttle_follow(group, to);
    /* what the store lacks is sent as log behind it: those that come next shall have less of that */
    if (group->raft.last - out->meta.index > MUCH_LOG) host_want_checkpoint(host);
    log_debug("a snapshot is offered", "range=%u to=%s index=%llu", group->id,
        host_label(group->host, to).text, (unsigned long long)out->meta.index);
    send_begin(host, out);
    return true;
}

static void send_chunk(struct replica_host *host, struct outgoing *out, const struct chunk *chunk)
{
    ASSERT(chunk->number > out->acked && chunk->number <= out->made);
    struct bytes frame = buffer_view(&chunk->bytes);
    wire_send_frame(host, out->to, NET_BULK, frame);
    host->stats.snapshot_bytes += frame.size;
    moves_sent_chunk(host->groups[out->group], out->to, chunk->number, frame.size);
}

/* Nothing is missing, and more has to wait: a chunk that the peer has, without anything in it, keeps both ends from
 * giving up. */
static void send_pulse(struct replica_host *host, const struct outgoing *out)
{
    uint64_t words[] = {out->id, 0};
    wire_send_words(host, out->to, NET_BULK, WIRE_SNAPSHOT_CHUNK, out->group, words, 2);
}

/* The message as it is sent, and kept until the peer has it. */
static enum err chunk_fill(struct outgoing *out, struct chunk *chunk, struct bytes bytes)
{
    struct buffer head = BUFFER_ON_STACK(16);
    codec_put_u64(&head, out->id);
    codec_put_u64(&head, out->made + 1);
    buffer_reset(&chunk->bytes, 2 * SNAPSHOT_CHUNK_MAX);
    if (!message_put(&chunk->bytes, WIRE_SNAPSHOT_CHUNK, out->group, buffer_view(&head), bytes))
        return ERR_NOMEM;
    chunk->number = ++out->made;
    out->sent += bytes.size;
    out->size = snapshot_size_max(out->source);
    return OK;
}

static void outgoing_failed(struct replica_host *host, struct outgoing *out, enum err err)
{
    struct group *group = group_of(host, out->group);
    log_warn("a snapshot could not be sent", "range=%u to=%s error=%s", out->group,
        host_label(host, out->to).text, err_name(err));
    uint16_t to = out->to;
    outgoing_free(host, out);
    if (group == NULL) return;
    copy_note_damage(group, err);
    group_snapshot_ended(group, to, false, 0);
}

/* false: it is gone */
static bool outgoing_pump(struct replica_host *host, struct outgoing *out)
{
    if (!out->accepted) return true;
    ASSERT(out->source != NULL);
    ASSERT(out->acked <= out->made && out->made - out->acked <= WINDOW);
    if (out->acked == out->made) out->progress_ns = host->now_ns;
    while (!out->ended && out->made - out->acked < WINDOW &&
        wire_queued(host, out->to, NET_BULK) < QUEUE_BYTES &&
        moves_may_stream(host->groups[out->group], out->to)) {
        struct bytes bytes;
        enum err err = snapshot_next(out->source, &bytes);
        if (err == ERR_AGAIN) break;
        if (err == ERR_NOT_FOUND) {
            out->ended = true;
            const struct group *group = group_of(host, out->group);
            out->whole_from =
                group->applied > group->whole_from ? group->applied : group->whole_from;
            send_end(host, out);
            break;
        }
        struct chunk *chunk = &out->window[(out->made + 1) % WINDOW];
        ASSERT(chunk->number <= out->acked); /* the peer may ask for the others again */
        if (err == OK) err = chunk_fill(out, chunk, bytes);
        if (err != OK) {
            outgoing_failed(host, out, err);
            return false;
        }
        send_chunk(host, out, chunk);
    }
    return true;
}

/* others may have waited for the place */
static void outgoing_place_free(struct replica_host *host)
{
    for (uint32_t i = 0; i < host->group_slots; i++) {
        if (host->groups[i] != NULL && host->groups[i]->raft.role == RAFT_LEADER)
            group_mark_dirty(host->groups[i]);
    }
}

static void outgoing_wait(struct replica_host *host, struct outgoing *out, uint64_t ms)
{
    ASSERT(out->source != NULL || out->taken); /* else it waits already */
    log_debug("a snapshot is postponed", "range=%u to=%s ms=%llu", out->group,
        host_label(host, out->to).text, (unsigned long long)ms);
    out->retry_ns = host->now_ns + ms * 1000000;
    out->taken = false;
    outgoing_close(host, out);
    outgoing_place_free(host);
}

/* Sends what there is room for. May free `out`. */
static void outgoing_go_on(struct replica_host *host, struct outgoing *out)
{
    if (!outgoing_pump(host, out)) return;
    if (out->source == NULL || !out->ended || out->acked < out->made) return;
    outgoing_close(host, out);
    out->taken = true;
    outgoing_place_free(host);
}

/* The peer could not get the entries that follow the snapshot, so the rest of it would be sent in vain. */
static bool is_useless(struct group *group, const struct outgoing *out)
{
    const struct raft_progress *progress = raft_progress_of(&group->raft, out->to);
    return progress != NULL && progress->match + 1 < group->raft.first &&
        out->meta.index + 1 < group->raft.first;
}

static void outgoing_look(struct replica_host *host, struct outgoing *out)
{
    struct group *group = group_of(host, out->group);
    if (group == NULL || group->raft.role != RAFT_LEADER) {
        outgoing_free(host, out);
        return;
    }
    if (out->source == NULL && !out->taken) {
        if (host->now_ns < out->retry_ns) return;
        uint16_t to = out->to;
        outgoing_free(host, out);
        group_snapshot_ended(group, to, false, 0);
        return;
    }
    if (host->now_ns - out->moved_ns > (uint64_t)GIVE_UP_MS * 1000000 ||
        (out->accepted && host->now_ns - out->progress_ns > (uint64_t)NO_PROGRESS_MS * 1000000)) {
        outgoing_failed(host, out, ERR_CLOSED);
        return;
    }
    if (out->source != NULL && (moves_are_shelved(group, out->to) || is_useless(group, out))) {
        outgoing_wait(host, out, BUSY_MS);
        return;
    }
    if (host->now_ns - out->resent_ns < (uint64_t)RESEND_MS * 1000000) return;
    out->resent_ns = host->now_ns;
    bool stalled = host->now_ns - out->moved_ns >= (uint64_t)RESEND_MS * 1000000;
    if (out->taken) {
        send_end(host, out);
    } else if (!out->accepted) {
        send_begin(host, out);
    } else if (stalled && out->acked < out->made && out->moved_ns > out->progress_ns) {
        /* The peer has answered without progress, so it probably has no room. Charging this to the rate limit would
         * delay all other moves. */
        const struct chunk *next = &out->window[(out->acked + 1) % WINDOW];
        wire_send_frame(host, out->to, NET_BULK, buffer_view(&next->bytes));
    } else if (stalled) {
        for (uint64_t number = out->acked + 1; number <= out->made; number++)
            send_chunk(host, out, &out->window[number % WINDOW]);
        if (out->ended) send_end(host, out);
        if (out->acked == out->made && !out->ended) send_pulse(host, out);
    }
}

void outgoing_on_ack(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct outgoing *out = outgoing_find(host, (uint16_t)message->group, from);
    if (out == NULL || (out->source == NULL && !out->taken)) return;
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in), taken = codec_get_u64(&in), state = codec_get_u64(&in);
    if (out->id != id) return;
    /* a process that has taken less than it had is another one, which knows nothing of the begin */
    if (state == ACK_FAILED || taken < out->acked) {
        outgoing_wait(host, out, RESEND_MS);
        return;
    }
    if (state == ACK_BUSY) {
        outgoing_wait(host, out, BUSY_MS);
        return;
    }
    if (taken > out->made) return;
    out->moved_ns = host->now_ns;
    if (out->taken) return;
    out->accepted = true;
    if (taken > out->acked) out->progress_ns = host->now_ns;
    out->acked = taken;
    outgoing_go_on(host, out);
}

void outgoing_on_done(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct outgoing *out = outgoing_find(host, (uint16_t)message->group, from);
    if (out == NULL || (out->source == NULL && !out->taken)) return;
    struct codec_reader in = {.rest = message->body};
    uint64_t id = codec_get_u64(&in), index = codec_get_u64(&in), installed = codec_get_u64(&in);
    if (out->id != id) return;
    if (installed == 0) {
        outgoing_wait(host, out, RESEND_MS);
        return;
    }
    log_debug(
        "a snapshot has arrived", "range=%u to=%s", out->group, host_label(host, out->to).text);
    outgoing_free(host, out);
    struct group *group = group_of(host, (uint16_t)message->group);
    if (group == NULL) return;
    group_snapshot_ended(group, from, true, index);
    outgoing_place_free(host);
}

bool outgoing_state(
    const struct replica_host *host, uint16_t range, uint16_t to, struct outgoing_state *state_out)
{
    const struct outgoing *out = outgoing_find(host, range, to);
    if (out == NULL) return false;
    *state_out = (struct outgoing_state){.index = out->meta.index,
        .running = out->taken || (out->accepted && !moves_is_paused(host->groups[range], to)),
        .size = out->size,
        .left = !out->ended && out->size > out->sent ? out->size - out->sent : 0,
        .progress_ns = out->progress_ns,
        .reading = out->source != NULL};
    if (out->source != NULL)
        snapshot_progress(out->source, &state_out->read_keys, &state_out->read_bytes);
    return true;
}

void outgoing_on_wanted(struct replica_host *host, uint16_t from, const struct message *message)
{
    struct group *group = host->groups[message->group];
    if (group == NULL || group->raft.role != RAFT_LEADER) return;
    if (raft_progress_of(&group->raft, from) == NULL) return;
    uint64_t least = message->body.size >= 8 ? load_u64(message->body.at) : 0;
    if (least > group->applied) least = group->applied;
    (void)outgoing_start(group, from, least);
}

void outgoing_turn(struct replica_host *host)
{
    LIST_EACH (&host->catchup.outgoing, struct outgoing, link, out) {
        outgoing_go_on(host, out);
    }
}

void outgoing_tick(struct replica_host *host)
{
    LIST_EACH (&host->catchup.outgoing, struct outgoing, link, out) {
        outgoing_look(host, out);
    }
}

void outgoing_free_all(struct replica_host *host)
{
    LIST_EACH (&host->catchup.outgoing, struct outgoing, link, out)
        outgoing_free(host, out);
}

void outgoing_postpone(struct replica_host *host, uint16_t member, uint64_t ns)
{
    LIST_EACH (&host->catchup.outgoing, struct outgoing, link, out) {
        if (member != 0 && member != out->to) continue;
        host_postpone(host, &out->moved_ns, ns);
        host_postpone(host, &out->progress_ns, ns);
    }
}

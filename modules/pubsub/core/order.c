#include <stdlib.h>

#include "base/check.h"
#include "base/units.h"
#include "modules/pubsub/core/internal.h"

/* The order between the streams of different nodes.
 *
 * A record may wait for a position in another stream. Its link then stalls: no message behind it is delivered.
 * This node's own messages wait in the same way, in a link to itself. Records wait only for what was written before
 * them, so without a fault every stall ends.
 *
 * A range's leader sends the messages of its commits, each with its position. Its first message in a term waits for the
 * end of the term before. For a forwarded command, the client's node sends a copy. The copy waits for the original and
 * is then dropped, so it keeps the client's later messages behind the original.
 *
 * After a fault the receiver gives up waiting. It delivers the copies that it has, sorted by position, in place of the
 * missing originals. If a message still arrives for a position that was given up, its subscribers are told of a gap.
 *
 * A forwarded command whose outcome is unknown has no copy, and may still commit. Its client's node therefore announces
 * that it has abandoned the RPC, before the client's next message. A receiver drops the originals that come later. */

/* How long a record waits for a node that is reachable, and for one that is not. The second is the time for the nodes
 * to resend their RPCs to a new leader, and to send the copies that come with the replies. */
#define REACHED_NS (1000 * MILLISECOND)
#define AWAY_NS (250 * MILLISECOND)
/* For a node whose link is stalled too. That stall should end first. */
#define STALLED_NS (3 * REACHED_NS)
/* A link keeps an original for a node that is cut off for this long. */
#define COPIED_NS (30000 * MILLISECOND)

enum { OWN_QUEUE_MAX = 64 << 20, ABANDONED_MAX = 1 << 12 };

static struct link *link_of(const struct pubsub *pubsub, uint16_t number)
{
    return number == 0 || number > pubsub->links.count ? NULL : pubsub->links.at[number - 1];
}

/* NULL: no memory, or no such node. Nothing waits for it then. */
static struct sequence *sequence_of(struct pubsub *pubsub, struct pubsub_position position)
{
    if (position.range == 0) {
        struct link *link = link_of(pubsub, position.node);
        bool has_restarted = link == NULL || position.epoch < link->peer_id >> 32;
        return has_restarted ? NULL : &link->marks;
    }
    while (pubsub->ranges.count < position.range) {
        struct sequence *added = ARRAY_ADD(&pubsub->ranges);
        if (added == NULL) return NULL;
        *added = (struct sequence){0};
    }
    return &pubsub->ranges.at[position.range - 1];
}

static struct pubsub_position reached(const struct sequence *sequence)
{
    return is_before(sequence->passed, sequence->given_up) ? sequence->given_up : sequence->passed;
}

static bool has_reached(struct pubsub *pubsub, struct pubsub_position position)
{
    const struct sequence *sequence = sequence_of(pubsub, position);
    return sequence == NULL || !is_before(reached(sequence), position);
}

static struct pubsub_position end_of_term_before(struct pubsub_position position)
{
    return (struct pubsub_position){
        .range = position.range, .epoch = position.epoch - 1, .count = PUBSUB_TERM_END};
}

/* Returns the link that waits for the earliest term of the range that `link` waits for. Its wait is given up first:
 * the messages behind it are here already, and would otherwise count as late. A link that waits for something else is
 * not searched, so its messages may still be late. */
static const struct link *first_waiting(struct pubsub *pubsub, const struct link *link)
{
    const struct link *first = link;
    for (size_t i = 0; i < pubsub->links.count && link->awaited.range != 0; i++) {
        const struct link *other = pubsub->links.at[i];
        if (other->stalled_ns != 0 && other->awaited.range == first->awaited.range &&
            other->awaited.epoch < first->awaited.epoch && !has_reached(pubsub, other->awaited))
            first = other;
    }
    return first;
}

/* ---- receiving ---- */

bool order_stalls(struct pubsub *pubsub, struct link *link, const struct ordered_record *record)
{
    struct pubsub_position awaited = record->position;
    struct sequence *sequence = record->role < ORDER_FOR_RPC ? sequence_of(pubsub, awaited) : NULL;
    if (sequence == NULL) return false;
    if (sequence->next_copy.count != 0 && !is_before(awaited, sequence->next_copy) &&
        (record->role != ORDER_ORIGINAL || is_before(sequence->next_copy, awaited)))
        return true;
    struct pubsub_position now = reached(sequence);
    bool is_wait = record->role == ORDER_AFTER || record->role == ORDER_SKIPPED;
    if (record->role == ORDER_SKIPPED && now.epoch == 0 && link_is_node_new(pubsub)) {
        /* no SUBSCRIBE was answered before the leader knew of it, so nobody misses those messages */
        sequence->passed = sequence->delivered = awaited;
        sequence->given_up = end_of_term_before(awaited);
    } else if (record->role != ORDER_COPY && !is_wait) {
        if (awaited.range == 0 || awaited.epoch <= now.epoch) return false;
        bool may_end = sequence->passed.epoch + 1 == awaited.epoch;
        awaited = end_of_term_before(awaited);
        if (may_end) awaited.node = sequence->passed.node;
        if (now.epoch == 0) {
            /* Skip the earlier terms, except those whose messages are queued in a link that waits. */
            link->awaited = awaited;
            uint64_t earliest = first_waiting(pubsub, link)->awaited.epoch;
            sequence->given_up = awaited;
            sequence->given_up.epoch = earliest;
        }
    }
    if (has_reached(pubsub, awaited)) return false;
    if (link->stalled_ns == 0) link->stalled_ns = pubsub->config.now_ns(pubsub->config.ctx);
    link->awaited = awaited;
    link->awaits_original =
        record->role == ORDER_COPY || (is_wait && awaited.range != 0 && awaited.node != 0);
    /* nothing has come since the last wait was given up */
    link->gives_up = is_wait && !link->awaits_original && now.epoch == awaited.epoch &&
        is_before(sequence->passed, now);
    return true;
}

static bool is_abandoned(const struct pubsub *pubsub, struct pubsub_position rpc)
{
    const struct link *origin = link_of(pubsub, rpc.node);
    if (origin == NULL || rpc.count > origin->abandoned.highest) return false;
    for (size_t i = origin->abandoned.ids.count; i-- > 0;) {
        if (*RING_AT(&origin->abandoned.ids, i) == rpc.count) return true;
    }
    return false;
}

static void note_abandoned(struct pubsub *pubsub, struct pubsub_position rpc)
{
    struct link *origin = link_of(pubsub, rpc.node);
    if (origin == NULL || is_abandoned(pubsub, rpc)) return;
    struct abandoned *abandoned = &origin->abandoned;
    if (abandoned->ids.count == ABANDONED_MAX) RING_DROP(&abandoned->ids);
    uint64_t *added = RING_ADD(&abandoned->ids);
    if (added != NULL) *added = rpc.count;
    if (rpc.count > abandoned->highest) abandoned->highest = rpc.count;
}

void order_receive(struct pubsub *pubsub, struct link *link, const struct ordered_record *record)
{
    struct pubsub_position position = record->position;
    if (record->role == ORDER_FOR_RPC) link->rpc = position;
    if (record->role == ORDER_ABANDONED) note_abandoned(pubsub, position);
    if (record->role >= ORDER_FOR_RPC) return;
    struct sequence *sequence = sequence_of(pubsub, position);
    bool is_late = sequence != NULL && !is_before(sequence->given_up, position);
    link->stalled_ns = 0;
    pubsub->has_moved = true;
    if (record->role == ORDER_AFTER || record->role == ORDER_SKIPPED) return;
    if (record->role != ORDER_COPY && sequence != NULL && is_before(sequence->passed, position))
        sequence->passed = position;
    /* the copy of a late original was delivered, or will report the gap */
    if (record->role == ORDER_PASSED || (record->role == ORDER_ORIGINAL && is_late)) return;
    if (record->role == ORDER_ORIGINAL && is_abandoned(pubsub, link->rpc)) return;
    /* a copy has no original if the leader did not know of the subscription yet */
    bool is_new = sequence != NULL && is_before(sequence->delivered, position);
    if (is_new) sequence->delivered = position;
    if (record->role == ORDER_COPY && !is_new && !is_late) return;
    topics_deliver(
        pubsub, &record->message, is_late || (record->role == ORDER_ONLY && order_is_late(link)));
}

void order_peer_restarted(struct pubsub *pubsub, uint16_t number)
{
    struct link *link = link_of(pubsub, number);
    link->abandoned.ids.count = link->abandoned.highest = 0; /* its clients are gone */
    for (size_t i = 0; i < pubsub->ranges.count; i++) {
        /* it will not end its term */
        if (pubsub->ranges.at[i].passed.node == number) pubsub->ranges.at[i].passed.node = 0;
    }
}

static struct pubsub_position position_of_rpc(uint16_t node, uint64_t id)
{
    return (struct pubsub_position){.node = node, .count = id};
}

void order_put_abandoned(const struct pubsub *pubsub, struct link *link)
{
    for (size_t i = 0; pubsub->own != NULL && i < pubsub->own->abandoned.ids.count; i++) {
        struct pubsub_position rpc =
            position_of_rpc(pubsub->config.self, *RING_AT(&pubsub->own->abandoned.ids, i));
        record_put_ordered(
            link, &(struct ordered_record){.role = ORDER_ABANDONED, .position = rpc});
    }
}

void order_peer_known(struct pubsub *pubsub, struct link *link)
{
    for (size_t i = 0; i < pubsub->ranges.count; i++) {
        struct ordered_record record = {
            .role = ORDER_SKIPPED, .position = pubsub->ranges.at[i].published};
        record.position.node = 0;
        if (record.position.count != 0 && record.position.count != PUBSUB_TERM_END)
            record_put_ordered(link, &record);
        /* the peer got no copy that would keep this node's next messages behind an original on its way */
        const struct sequence *sequence = &pubsub->ranges.at[i];
        record = (struct ordered_record){.role = ORDER_AFTER, .position = sequence->copied};
        if (sequence->copied.count != 0 &&
            pubsub->config.now_ns(pubsub->config.ctx) - sequence->copied_ns < COPIED_NS)
            record_put_ordered(link, &record);
    }
}

void order_note_copy(struct pubsub *pubsub, struct pubsub_position position)
{
    struct sequence *sequence = sequence_of(pubsub, position);
    if (sequence == NULL) return;
    if (is_before(sequence->copied, position)) sequence->copied = position;
    sequence->copied_ns = pubsub->config.now_ns(pubsub->config.ctx);
}

/* Takes records from all links, until each is empty or stalled, or the turn's time is over. */
static void take_all(struct pubsub *pubsub)
{
    do {
        pubsub->has_moved = false;
        for (size_t i = 0; i < pubsub->links.count; i++) {
            if (pubsub->links.at[i]->behind) link_take_records(pubsub, pubsub->links.at[i]);
        }
    } while (pubsub->has_moved);
}

/* ---- giving up ---- */

/* A copy that was taken out of its stream. */
struct copy {
    struct pubsub_position position;
    size_t at, size; /* of its record, in `records` */
};

struct copies {
    ARRAY(struct copy) all;
    struct buffer records;
};

static int by_position(const void *a, const void *b)
{
    const struct copy *left = a, *right = b;
    return is_before(right->position, left->position) - is_before(left->position, right->position);
}

/* Takes the copies up to `last` out of the link's stream. Without memory a copy stays, and reports a gap later. */
static void collect_copies(
    struct pubsub *pubsub, struct link *link, struct pubsub_position last, struct copies *copies)
{
    struct codec_reader reader = {.rest = buffer_view(&link->in)};
    for (struct bytes bytes; bytes = codec_get_text(&reader), !reader.failed;) {
        struct ordered_record record;
        if (!record_get_ordered(bytes, &record) || record.role != ORDER_COPY ||
            record.position.range != last.range || is_before(last, record.position) ||
            !is_before(sequence_of(pubsub, last)->given_up, record.position))
            continue;
        struct copy copy = {record.position, copies->records.size, bytes.size};
        if (buffer_append(&copies->records, bytes.at, bytes.size) != OK) return;
        struct copy *added = ARRAY_ADD(&copies->all);
        if (added == NULL) return;
        *added = copy;
        record_turn_into_wait(link->in.at + (bytes.at - link->in.at));
    }
}

static void give_up_to(struct pubsub *pubsub, struct pubsub_position position)
{
    if (!has_reached(pubsub, position)) sequence_of(pubsub, position)->given_up = position;
    take_all(pubsub);
}

static void give_up_waiting(struct pubsub *pubsub, const struct link *stalled)
{
    struct pubsub_position last = stalled->awaited;
    struct copies copies = {0};
    /* or each further copy would wait as long again */
    struct pubsub_position bound = last;
    if (stalled->awaits_original) bound.count = PUBSUB_TERM_END;
    for (size_t i = 0; i < pubsub->links.count && last.range != 0; i++)
        collect_copies(pubsub, pubsub->links.at[i], bound, &copies);
    if (copies.all.count > 0)
        qsort(copies.all.at, copies.all.count, sizeof(struct copy), by_position);
    pubsub->is_giving_up = true;
    for (size_t i = 0; i < copies.all.count; i++) {
        const struct copy *copy = &copies.all.at[i];
        struct pubsub_position before = copy->position;
        struct ordered_record record;
        /* Messages that wait for an earlier position come first, and no others: the leader may have passed this
         * position without an original. */
        sequence_of(pubsub, last)->next_copy = copy->position;
        take_all(pubsub);
        before.count--;
        give_up_to(pubsub, before);
        struct sequence *sequence = sequence_of(pubsub, last);
        sequence->next_copy.count = 0;
        if (!is_before(sequence->delivered, copy->position)) continue;
        sequence->delivered = copy->position;
        (void)record_get_ordered(bytes_of(copies.records.at + copy->at, copy->size), &record);
        topics_deliver(pubsub, &record.message, false);
        if (!has_reached(pubsub, copy->position)) sequence->given_up = copy->position;
    }
    take_all(pubsub);
    give_up_to(pubsub, last);
    pubsub->is_giving_up = false;
    free(copies.all.at);
    buffer_deinit(&copies.records);
}

/* Returns whether `other` has passed the position that `link` waits for, which is then lost. It has if it waits for a
 * later position of the same range, or for a mark that comes after the first record of `link`. */
static bool is_beyond(const struct link *other, const struct link *link)
{
    if (link->awaited.range == 0) return false;
    if (other->awaited.range == 0) return other->awaited.node == link->number;
    return other->awaited.range == link->awaited.range && is_before(link->awaited, other->awaited);
}

static bool is_overdue(struct pubsub *pubsub, struct link *link)
{
    const struct link *other = link_of(pubsub, link->awaited.node);
    uint64_t now_ns = pubsub->config.now_ns(pubsub->config.ctx), patience_ns = AWAY_NS;
    if (link->gives_up || (link == pubsub->own && buffer_view(&link->in).size > OWN_QUEUE_MAX))
        return true;
    if (link->awaits_original || (other != NULL && other->reached)) patience_ns = REACHED_NS;
    if (other != NULL && other != link && other->stalled_ns != 0 && !is_beyond(other, link))
        patience_ns = STALLED_NS;
    /* a long command, or this node's own deliveries, delay what is on its way */
    if (other != NULL &&
        (other->busy_ns > link->stalled_ns || (other->behind && other->stalled_ns == 0)))
        link->stalled_ns = now_ns;
    return now_ns - link->stalled_ns >= patience_ns;
}

void order_turn(struct pubsub *pubsub)
{
    pubsub->is_in_turn = true;
    take_all(pubsub);
    for (size_t i = 0; i < pubsub->links.count; i++) {
        struct link *link = pubsub->links.at[i];
        while (link->stalled_ns != 0 && !has_reached(pubsub, link->awaited) &&
            is_overdue(pubsub, link))
            give_up_waiting(pubsub, first_waiting(pubsub, link));
    }
    pubsub->is_in_turn = false;
}

/* ---- sending ---- */

void order_loop_back(struct pubsub *pubsub)
{
    struct link *own = pubsub->own;
    struct bytes written = buffer_view(&own->out);
    if (written.size == 0 && !own->out.failed) return;
    if (own->out.failed || buffer_append(&own->in, written.at, written.size) != OK) {
        buffer_deinit(&own->out);
        topics_report_gap(pubsub);
        return;
    }
    own->received += written.size;
    buffer_reset(&own->out, BUFFER_KEEP);
    if (own->stalled_ns == 0) link_take_records(pubsub, own);
}

bool order_open(struct pubsub *pubsub)
{
    if (pubsub->own == NULL) pubsub->own = link_get(pubsub, pubsub->config.self);
    return pubsub->own != NULL;
}

void order_tell(struct pubsub *pubsub, enum order_role role, struct pubsub_position position,
    bool skips_receivers)
{
    if (!order_open(pubsub)) return;
    for (size_t i = 0; i < pubsub->links.count; i++) {
        struct link *link = pubsub->links.at[i];
        /* a peer with unknown subscriptions gets only marks and what precedes them, until order_peer_known() */
        bool is_mark = (role == ORDER_PASSED && position.range == 0) || role == ORDER_ABANDONED;
        bool hears = link == pubsub->own || (is_mark ? link->open : link->peer_mark != 0);
        if (!hears || (skips_receivers && link->wants == pubsub->sent)) continue;
        record_put_ordered(link, &(struct ordered_record){.role = role, .position = position});
        if (link->open) link_wrote(pubsub, link);
    }
    order_loop_back(pubsub);
}

struct pubsub_position pubsub_mark(struct pubsub *pubsub)
{
    if (pubsub->is_unmarked) {
        pubsub->is_unmarked = false;
        pubsub->mark.count++;
        order_tell(pubsub, ORDER_PASSED, pubsub->mark, false);
    }
    return pubsub->mark;
}

void pubsub_await(struct pubsub *pubsub, struct pubsub_position position)
{
    order_tell(pubsub, ORDER_AFTER, position, false);
}

void pubsub_name_rpc(struct pubsub *pubsub, uint16_t node, uint64_t id)
{
    order_tell(pubsub, ORDER_FOR_RPC, position_of_rpc(node, id), false);
}

void pubsub_abandon(struct pubsub *pubsub, uint64_t id)
{
    struct pubsub_position rpc = position_of_rpc(pubsub->config.self, id);
    pubsub->is_unmarked = true; /* the messages of the client's next RPC wait for this record */
    order_tell(pubsub, ORDER_ABANDONED, rpc, false);
    note_abandoned(pubsub, rpc); /* the link to this node may be stalled */
}

void pubsub_pass(struct pubsub *pubsub, struct pubsub_position position)
{
    struct sequence *sequence = sequence_of(pubsub, position);
    if (sequence != NULL) sequence->published = position;
    order_tell(pubsub, ORDER_PASSED, position, false);
}

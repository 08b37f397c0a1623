#include "base/logger.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/leaderless/replica/internal.h"

/* A replica that has lost records which it had acknowledged says "nothing" where there was something, and a majority
 * with it would forget a write. So it is in doubt, and answers nobody who reads by quorum, until it has exchanged its
 * records with so many others that one of them has whatever it had acknowledged together with a majority.
 *
 * It knows of a loss from a record that fails its checksum, from the operator who cut a damaged log, or from members
 * that tell it how far they have heard of its writes: further than its log goes. */

bool doubt_is(struct leaderless *leaderless, uint16_t range)
{
    struct tended *tended = &leaderless->tended[range];
    uint64_t note = 0;
    if (!tended->doubt_known) {
        tended->doubt_known = local_note(leaderless, range, DOUBT, &note);
        tended->doubt = note != 0;
    }
    return tended->doubt || !tended->doubt_known || leaderless->doubts_all;
}

static bool set(struct leaderless *leaderless, uint16_t range, bool doubt)
{
    ASSERT(range > 0 && range <= node_ranges(leaderless->node));
    if (!local_begin(leaderless, NOTES_BYTES)) return false;
    /* below its floor a replica has all: this one may not */
    bool room = local_set_note(leaderless, range, DOUBT, doubt) &&
        (!doubt || local_set_note(leaderless, range, FLOOR, 0));
    if (node_txn_end(leaderless->node, room) == 0) return false;
    leaderless->tended[range].doubt = doubt;
    leaderless->tended[range].doubt_known = true;
    if (doubt) leaderless->tended[range].floor = 0;
    return true;
}

void doubt_end(struct leaderless *leaderless, uint16_t range)
{
    if (set(leaderless, range, false))
        log_info(
            "this node has recovered the keys of quorum and gossip buckets that it may have lost",
            "range=%u", range);
}

void doubt_all(struct leaderless *leaderless, const char *why)
{
    if (leaderless->doubts_all) return;
    log_warn("this node may have lost keys of quorum and gossip buckets; it is fetching them from "
             "the other nodes",
        "why=\"%s\"", why);
    leaderless->doubts_all = true; /* until each range has its own note: doubt_turn() */
}

/* The row cache has a sound copy of a damaged record. Walks read the store, and fail until it is written again. */
static void rewrite(
    struct leaderless *leaderless, uint16_t range, struct bytes key, struct bytes record)
{
    struct buffer copy = {0};
    if (buffer_append(&copy, record.at, record.size) == OK &&
        local_begin(leaderless, NOTES_BYTES + key.size + record.size)) {
        uint8_t *at = node_put_in(leaderless->node, leaderless->local, range, key, copy.size, 0);
        if (at != NULL) bytes_put(at, buffer_view(&copy));
        (void)node_txn_end(leaderless->node, at != NULL);
    }
    buffer_deinit(&copy);
}

/* The record is taken out, and what others have of it comes back with theirs. */
static void mend(struct leaderless *leaderless, const struct damage_place *place)
{
    enum { RECORD_SIZE = 1024 };
    struct node *node = leaderless->node;
    struct node_voters voters;
    uint16_t range = load_u16_be(place->key);
    struct bytes key = bytes_of(place->key + 2, place->key_size - 2u);
    bool alone = !node_voters(node, range, &voters) || voters.count < 2;
    struct value value;
    enum err err = node_get_in(node, NODE_PENDING, leaderless->local, range, key, &value);
    if (err == OK && engine_damaged_look(node_engine(node), place) == ERR_CORRUPT)
        rewrite(leaderless, range, key, value.bytes);
    if (alone || err != ERR_CORRUPT || !local_begin(leaderless, RECORD_SIZE)) return;
    log_warn("a damaged record is being fetched from the other replicas; check the disk",
        "range=%u", range);
    bool room = node_delete_in(node, leaderless->local, range, key) &&
        local_set_note(leaderless, range, DOUBT, 1) &&
        local_set_note(leaderless, range, FLOOR, 0) && local_set_note(leaderless, range, SUMMED, 0);
    if (node_txn_end(leaderless->node, room) == 0) return;
    /* the old floor must not be read again while this is not durable: it would say that the record was deleted */
    leaderless->tended[range] = (struct tended){
        .floor_known = true, .doubt = true, .doubt_known = true, .lost_id = leaderless->next_id};
}

void doubt_turn(struct leaderless *leaderless)
{
    struct damage_place place;
    struct node *node = leaderless->node;
    for (size_t i = 0; engine_damaged(node_engine(node), i, &place); i++) {
        if (place.range == leaderless->local && place.key_size > 4) mend(leaderless, &place);
    }
    if (!leaderless->doubts_all) return;
    bool all = true;
    for (uint32_t range = 1; range <= node_ranges(node); range++)
        all = (leaderless->tended[range].doubt || set(leaderless, (uint16_t)range, true)) && all;
    leaderless->doubts_all = !all;
}

#include "cluster/node/buckets/bucket.h"
#include "modules/leaderless/replica/internal.h"

/* A number of a dropped bucket is given to another one in a later generation of numbers
 * (cluster/node/buckets/numbers.c). This node's records are all of one generation, which it notes beside them. When
 * another has begun, those of dropped buckets go first; until none is left, there is nothing here of a bucket that has
 * one of their numbers now, and nothing is written there or compared with others. Buckets that keep their numbers go on
 * meanwhile.
 *
 * What was written before this node heard of the new generation comes into the store before the walk begins, and a walk
 * that has found something is followed by another one. */

enum {
    VISITS = 4096,
    FOUND_MAX = 1024,
    TURN_WALKS = 2048,
    TURN_DROPS = 32 << 10, /* bytes of what goes in a turn: others are to be served, too */
};

bool generation_has(const struct leaderless *leaderless, uint16_t bucket)
{
    return node_bucket_state(leaderless->node, bucket, leaderless->generation) != NODE_BUCKET_GONE;
}

bool generation_is_heard(const struct leaderless *leaderless)
{
    return leaderless->generation <= node_bucket_generation(leaderless->node);
}

bool generation_is_present(const struct leaderless *leaderless)
{
    return leaderless->generation == node_bucket_generation(leaderless->node);
}

/* Messages have the lower half. */
static uint32_t generation_said(const struct leaderless *leaderless, const struct telling *telling)
{
    uint32_t present = node_bucket_generation(leaderless->node);
    int32_t ahead = (int16_t)(uint16_t)(telling->generation - present);
    return present + (uint32_t)ahead;
}

bool generation_takes(const struct leaderless *leaderless, const struct telling *telling)
{
    uint32_t said = generation_said(leaderless, telling);
    if (telling->kind >= TELL_TREE && telling->kind <= TELL_RECORDS)
        return generation_is_present(leaderless) && said == leaderless->generation;
    bool is_of_key = telling->kind == TELL_ASK || telling->kind == TELL_LOOK ||
        telling->kind == TELL_STORE || telling->kind == TELL_MERGE;
    if (!is_of_key || telling->key.size < 2) return true;
    if (!generation_is_heard(leaderless)) return false;
    /* Who has not heard yet that a bucket was dropped gets no majority there. What it brings is taken, and not kept, so
     * that it comes to an end; but not from an earlier generation: it could get into the bucket that has the number
     * next. */
    enum node_bucket_state state =
        node_bucket_state(leaderless->node, load_u16_be(telling->key.at), said);
    bool brings = telling->kind == TELL_MERGE && said == node_bucket_generation(leaderless->node);
    return state == NODE_BUCKET_THERE || (state == NODE_BUCKET_GONE && brings);
}

/* ---- what goes ---- */

struct look {
    struct leaderless *leaderless;
    uint16_t range;
    uint32_t found;
    uint16_t kept; /* a bucket that stays, whose records are passed over; 0: none */
    bool ended;
};

static bool look_at(void *ctx, struct bytes key, const struct value *value)
{
    struct look *look = ctx;
    uint16_t bucket = load_u16_be(key.at);
    look->ended = bucket == LOCAL_NOTES;
    look->kept = generation_has(look->leaderless, bucket) ? bucket : 0;
    if (look->ended || look->kept != 0) return false;
    local_forget(look->leaderless, look->range, key, local_digest(key, value->bytes));
    return ++look->found < FOUND_MAX;
}

/* Goes on with the walk over the range; true: that was its end. */
static bool walk_on(struct leaderless *leaderless, struct renewal *renewal)
{
    ASSERT(renewal->range > 0 && renewal->range <= node_ranges(leaderless->node));
    struct look look = {.leaderless = leaderless, .range = renewal->range};
    bool done = false;
    enum err err = node_walk(leaderless->node, NODE_PENDING, look.range, &renewal->position, VISITS,
        &done, look_at, &look);
    renewal->found = renewal->found || look.found > 0 || (err != OK && err != ERR_CORRUPT);
    if (look.found > 0) (void)sums_ready(leaderless, look.range);
    if (done || look.ended || (err != OK && err != ERR_CORRUPT)) return true;
    if (look.kept != 0) renewal->position = local_behind(leaderless, look.kept);
    return false;
}

/* ---- from one generation to the next ---- */

/* Writes the note, and waits until it is there: then all that was written before is. False: not now. */
static bool note(struct leaderless *leaderless, uint32_t generation)
{
    ASSERT(generation >= leaderless->generation); /* records never go back to an earlier one */
    ticket_t ticket = local_write_note(leaderless, 0, GENERATION, generation + UINT64_C(1));
    if (ticket == 0) return false;
    leaderless->renewal.ticket = ticket;
    leaderless->renewal.noted = true;
    return true;
}

static void begin_walk(const struct leaderless *leaderless, struct renewal *renewal)
{
    renewal->step = RENEWAL_WALKS;
    renewal->range = 1;
    renewal->found = false;
    renewal->position = node_position_behind(leaderless->local, (struct bytes){0});
}

static void walk(struct leaderless *leaderless)
{
    struct renewal *renewal = &leaderless->renewal;
    ASSERT(renewal->step == RENEWAL_WALKS && renewal->noted);
    uint32_t ranges = node_ranges(leaderless->node);
    for (int i = 0; i < TURN_WALKS && renewal->range <= ranges; i++) {
        if (buffer_view(&leaderless->drops).size > TURN_DROPS) return;
        if (!walk_on(leaderless, renewal)) continue;
        renewal->range++;
        renewal->position = node_position_behind(leaderless->local, (struct bytes){0});
    }
    if (renewal->range <= ranges) return;
    if (renewal->found) {
        begin_walk(leaderless, renewal);
    } else if (note(leaderless, renewal->wanted)) {
        renewal->step = RENEWAL_ENDS;
    }
}

void generation_turn(struct leaderless *leaderless)
{
    struct renewal *renewal = &leaderless->renewal;
    struct node *node = leaderless->node;
    if (!node_serves(node, leaderless->local)) return;
    if (!renewal->noted) (void)note(leaderless, leaderless->generation);
    if (generation_is_present(leaderless) || !generation_is_heard(leaderless)) return;
    if (renewal->step == RENEWAL_NONE || renewal->wanted != node_bucket_generation(node)) {
        operations_renew(leaderless);
        buffer_reset(&leaderless->puts, SIZE_MAX); /* it comes again, if it still counts */
        renewal->wanted = node_bucket_generation(node);
        renewal->step = note(leaderless, leaderless->generation) ? RENEWAL_BEGINS : RENEWAL_NONE;
    }
    bool waits = renewal->step == RENEWAL_BEGINS || renewal->step == RENEWAL_ENDS;
    enum ticket_state state = waits ? node_ticket(node, renewal->ticket) : TICKET_DONE;
    if (state == TICKET_WAITING || renewal->step == RENEWAL_NONE) return;
    if (state != TICKET_DONE) {
        renewal->step = RENEWAL_NONE;
    } else if (renewal->step == RENEWAL_ENDS) {
        ASSERT(renewal->wanted > leaderless->generation && !renewal->found);
        leaderless->generation = renewal->wanted;
        renewal->step = RENEWAL_NONE;
    } else {
        if (renewal->step == RENEWAL_BEGINS) begin_walk(leaderless, renewal);
        walk(leaderless);
    }
}

/* Records without any sums have come with a restored backup, which has those of its own generation. */
static bool has_sums(struct leaderless *leaderless)
{
    uint64_t summed = 0;
    for (uint32_t range = 1; range <= node_ranges(leaderless->node) && summed == 0; range++) {
        if (!local_note(leaderless, (uint16_t)range, SUMMED, &summed)) return true;
    }
    return summed != 0;
}

/* What has sums and no note is of a time when there was only one generation. */
void generation_open(struct leaderless *leaderless)
{
    uint64_t noted = 0;
    bool known = local_note(leaderless, 0, GENERATION, &noted);
    leaderless->renewal.noted = known && noted != 0;
    if (leaderless->renewal.noted) {
        leaderless->generation = (uint32_t)(noted - 1);
    } else if (known && !has_sums(leaderless)) {
        leaderless->generation = node_bucket_generation(leaderless->node);
    }
}

#include <stdlib.h>

#include "cluster/node/membership/membership.h"
#include "cluster/node/txn/txn.h"
#include "modules/leaderless/replica/internal.h"

/* A slow walk over this node's records, which finds what nobody needs any more.
 *
 * Records of buckets that were dropped.
 *
 * Records of ranges in which this node has no vote (any more), as soon as all voters have them. But what it has added
 * to a counter or set is its own part there, and its next addition goes on from that, perhaps when nobody can be asked:
 * so it keeps such records while they show anything.
 *
 * Records that show nothing, because the key was deleted or has expired. They keep older writes from coming back, so
 * they go only when no replica can lack them and nothing older is under way: then a replica may forget them at any
 * time, and the range's floor does their work.
 *
 * The floor is raised by the voter with the lowest number. It exchanges records with all members of the cluster, for
 * each of them may have taken a write, and then once more: after the first round it has whatever one of them had, and
 * after the second one so has every voter, and everybody else of the keys that it has. What was written a while before
 * that began cannot still be on its way, and neither the keeper nor whoever was asked gives a stamp of that time any
 * more, whatever its clock says. A member that the keeper does not know yet may have taken a write, too; but whoever
 * let that one join is asked, and says that more have joined. */

enum {
    STEP_MS = 50,
    VISITS = 500, /* of records in a step, */
    RANGES = 16, /* and ranges */
    DROPS_MAX = 128,
    AT_ONCE = 8,
    PROMISE_STEPS = 100, /* that the keeper waits for its own promise to be durable */
};

/* ---- floors ---- */

uint64_t floor_of(struct leaderless *leaderless, uint16_t range)
{
    struct tended *tended = &leaderless->tended[range];
    if (!tended->floor_known)
        tended->floor_known = local_note(leaderless, range, FLOOR, &tended->floor);
    return tended->floor_known && !leaderless->doubts_all ? tended->floor : 0;
}

bool leaderless_has_met(struct leaderless *leaderless, uint16_t range)
{
    return floor_of(leaderless, range) > 0;
}

static bool set_floor(struct leaderless *leaderless, uint16_t range, uint64_t time)
{
    if (local_write_note(leaderless, range, FLOOR, time) == 0) return false;
    leaderless->tended[range].floor = time;
    return true;
}

void floor_raise(struct leaderless *leaderless, uint16_t range, uint64_t time)
{
    if (floor_of(leaderless, range) < time) (void)set_floor(leaderless, range, time);
}

static void tell_floor(
    struct leaderless *leaderless, uint16_t to, uint16_t range, uint64_t index, uint64_t floor)
{
    tell(leaderless, to,
        &(struct telling){.kind = TELL_FLOOR, .range = range, .index = index, .stamp.time = floor});
}

void tend_met(struct leaderless *leaderless, uint16_t range, uint16_t member, uint64_t floor)
{
    struct tended *tended = &leaderless->tended[range];
    struct replica_set set = replica_set_of(leaderless, range);
    if (!set.known || !set.votes) return;
    if (tended->met_index != set.config.index) tended->met = 0;
    tended->met_index = set.config.index;
    for (uint8_t i = 0; i < set.config.count; i++) {
        if (set.config.voters[i] == member || set.config.voters[i] == node_number(leaderless->node))
            tended->met |= 1u << i;
    }
    if (floor == 0) floor = __builtin_popcount(tended->met) > set.config.count / 2;
    floor_raise(leaderless, range, floor);
    if (floor != 0) tell_floor(leaderless, member, range, set.config.index, floor);
}

/* Stamps up to this time are so old that the range's keeper may have deletions forgotten that have them. */
static uint64_t tend_forgettable(struct leaderless *leaderless)
{
    return (uint64_t)(clock_ms(leaderless) - leaderless->forget_after_ms) << 16;
}

uint64_t tend_forgotten(struct leaderless *leaderless, uint16_t range)
{
    uint64_t floor = floor_of(leaderless, range), most = tend_forgettable(leaderless);
    return floor > most ? floor : most;
}

bool tend_takes(struct leaderless *leaderless, uint16_t range, uint16_t from, struct bytes record)
{
    struct replica_set set = replica_set_of(leaderless, range);
    if (!set.known || !set.votes || set.config.count == 1 || quorum_votes(&set.config, from))
        return true;
    return floor_of(leaderless, range) > 0 ||
        record_newest(record).time > tend_forgettable(leaderless);
}

/* ---- errands: exchanges with several members, one after the other ---- */

/* Shortly after its start a node may not know the others yet, though it votes. */
static bool knows_voters(const struct leaderless *leaderless, const struct quorum_config *config)
{
    for (uint8_t i = 0; i < config->count; i++) {
        if (node_member_name(leaderless->node, config->voters[i]) == NULL) return false;
    }
    return true;
}

enum errand_aim {
    AIM_FLOOR, /* to raise it */
    AIM_BRING, /* this node has no vote, and hands its records over */
    AIM_DOUBT, /* to end it: doubt.c */
};

struct errand {
    struct leaderless *leaderless;
    uint64_t id;
    uint16_t range;
    enum errand_aim aim;
    struct quorum_config config; /* that it began with */
    uint64_t joined; /* and how many nodes had ever joined, as this one knew */
    uint64_t floor; /* that is to be raised; 0: none */
    uint32_t waited; /* steps, for the promise */
    bool parts; /* of this node were seen in the range */
    uint32_t round, needed, done, next, running, count;
    uint16_t members[];
};

static struct errand *errand_new(struct leaderless *leaderless, uint16_t range, enum errand_aim aim,
    const struct quorum_config *config)
{
    ASSERT(leaderless->errand == NULL);
    ASSERT(config->index > 0 && config->before_count == 0); /* its voters are known, and stay */
    struct node *node = leaderless->node;
    bool floor = aim == AIM_FLOOR;
    uint32_t all = floor ? node_members(node, NULL, 0) : config->count;
    struct errand *errand = calloc(1, sizeof *errand + all * sizeof errand->members[0]);
    struct node_member *members = calloc(all, sizeof *members);
    if (errand == NULL || members == NULL) {
        free(errand);
        free(members);
        return NULL;
    }
    *errand = (struct errand){.leaderless = leaderless,
        .id = ++leaderless->next_id,
        .range = range,
        .aim = aim,
        .config = *config,
        .joined = node_joined(node),
        .floor = floor ? tend_forgettable(leaderless) : 0};
    if (floor) (void)node_members(node, members, all);
    for (uint32_t i = 0; i < all; i++) {
        uint16_t number = floor ? members[i].number : config->voters[i];
        if (number != node_number(node)) errand->members[errand->count++] = number;
    }
    errand->needed = errand->count;
    /* of any majority with this node in it there is one among so many others */
    if (aim == AIM_DOUBT) errand->needed = config->count - config->count / 2u;
    free(members);
    return errand;
}

static void drop_range(struct leaderless *leaderless, uint16_t range)
{
    if (!local_begin(leaderless, NOTES_BYTES) ||
        node_txn_end(leaderless->node, node_clear(leaderless->node, range, leaderless->local)) == 0)
        return;
    /* not to be read again: the notes are there until this is durable, and with a floor but without records it would
     * say that everything was deleted */
    leaderless->tended[range] = (struct tended){.floor_known = true, .doubt_known = true};
}

/* The configuration is the one that this began with, nobody takes over from somebody, and no record was lost since. */
static bool is_settled(const struct errand *errand)
{
    struct replica_set set = replica_set_of(errand->leaderless, errand->range);
    return set.known && set.config.index == errand->config.index && set.config.before_count == 0 &&
        errand->id > errand->leaderless->tended[errand->range].lost_id &&
        set.votes == (errand->aim != AIM_BRING) &&
        (errand->aim != AIM_FLOOR || errand->joined >= errand->leaderless->joined);
}

static void succeed(struct errand *errand)
{
    ASSERT(errand->running == 0 && errand->done >= errand->needed);
    ASSERT_IF(errand->aim == AIM_FLOOR, errand->round == 2);
    struct leaderless *leaderless = errand->leaderless;
    struct tended *tended = &leaderless->tended[errand->range];
    if (errand->aim == AIM_BRING && !tended->written) {
        /* the walk drops one by one what it may; with a floor that would say that all of it was deleted */
        tended->handed = errand->parts &&
            (floor_of(leaderless, errand->range) == 0 || set_floor(leaderless, errand->range, 0));
        if (!errand->parts) drop_range(leaderless, errand->range);
    }
    if (errand->aim == AIM_DOUBT) doubt_end(leaderless, errand->range);
    if (errand->aim != AIM_FLOOR) return;
    floor_raise(leaderless, errand->range, errand->floor);
    for (uint32_t i = 0; i < errand->count; i++) {
        if (quorum_votes(&errand->config, errand->members[i]))
            tell_floor(
                leaderless, errand->members[i], errand->range, errand->config.index, errand->floor);
    }
}

static void on_exchanged(void *ctx, uint16_t member, bool complete)
{
    struct errand *errand = ctx;
    (void)member;
    ASSERT(errand == errand->leaderless->errand && errand->running > 0);
    errand->running--;
    errand->done += complete;
}

/* True: it is over. */
static bool errand_go_on(struct errand *errand)
{
    /* The keeper is bound as those whom it asks: it may come back alone, with a clock that is late. But only after the
     * first round, in which the others' clocks have agreed with its own. */
    if (errand->aim == AIM_FLOOR && errand->round == 1 && errand->next == 0 &&
        !stamps_promise(errand->leaderless, errand->floor))
        return ++errand->waited == PROMISE_STEPS;
    while (errand->next < errand->count && errand->running < AT_ONCE) {
        uint16_t member = errand->members[errand->next++];
        enum exchange_way way = errand->aim == AIM_BRING ? EXCHANGE_BRINGS
            : quorum_votes(&errand->config, member)      ? EXCHANGE_BOTH
                                                         : EXCHANGE_TAKES;
        if (exchange_start(errand->leaderless, errand->range, member, way, errand->floor, 0,
                on_exchanged, errand) != NULL)
            errand->running++;
    }
    if (errand->next < errand->count || errand->running > 0) return false;
    if (errand->done < errand->needed || !is_settled(errand)) return true;
    if (errand->aim == AIM_FLOOR && errand->round++ == 0) {
        errand->next = errand->done = 0;
        return errand->count == 0 ? errand_go_on(errand) : false;
    }
    succeed(errand);
    return true;
}

/* ---- the walk ---- */

struct look {
    struct leaderless *leaderless;
    uint16_t range;
    bool handed; /* as tended.handed, and nothing was written since */
    bool expired, ended;
    uint32_t count; /* of those that go */
    uint32_t visits;
};

/* What has expired for everybody is gone, and takes no room. That cannot be undone, so it goes by the earlier of two
 * times: that of this node alone may be wrong. True: it has expired. */
static bool expire(
    struct leaderless *leaderless, uint16_t range, struct bytes key, struct bytes record)
{
    struct buffer gone = {0};
    int64_t now_ms = node_now_ms(leaderless->node), clock = clock_ms(leaderless);
    if (clock < now_ms) now_ms = clock;
    bool expired = record_has_expired(record, now_ms - CLOCK_BOUND_MS);
    if (expired && leaderless->tended[range].summed && record_trim(record, now_ms, &gone) == OK)
        local_put(leaderless, key, buffer_view(&gone),
            &(struct receipt){.node = node_number(leaderless->node), .range = range});
    buffer_deinit(&gone);
    return expired;
}

static bool look_at(void *ctx, struct bytes key, const struct value *value)
{
    struct look *look = ctx;
    struct leaderless *leaderless = look->leaderless;
    struct tending *seen = &leaderless->tending;
    look->ended = load_u16_be(key.at) == LOCAL_NOTES;
    if (look->ended) return false;
    seen->any = true;
    look->visits++;
    if (expire(leaderless, look->range, key, value->bytes)) look->expired = true;
    int64_t now_ms = node_now_ms(leaderless->node);
    uint64_t newest = record_newest(value->bytes).time;
    bool dead = record_type(value->bytes, now_ms) == RECORD_NOTHING;
    bool forgotten = dead && newest <= floor_of(leaderless, look->range);
    seen->dead = seen->dead || (dead && newest <= tend_forgettable(leaderless));
    bool part = !dead && record_has_part(value->bytes, node_number(leaderless->node));
    seen->parts = seen->parts || part;
    if (!forgotten && !(look->handed && !part) && generation_has(leaderless, load_u16_be(key.at)))
        return true;
    local_forget(leaderless, look->range, key, local_digest(key, value->bytes));
    return ++look->count < DROPS_MAX;
}

/* Who has no vote is not told of new voters. They tell whoever goes by another configuration; a floor of 0 says nothing
 * else. */
static void ask_who_votes(struct leaderless *leaderless, uint16_t range, uint64_t index)
{
    tell_voters(leaderless, &(struct telling){.kind = TELL_FLOOR, .range = range, .index = index});
}

/* The end of a range: what was seen there may be worth an errand. */
static void begin_errand(struct leaderless *leaderless, uint16_t range)
{
    const struct tending *seen = &leaderless->tending;
    struct tended *tended = &leaderless->tended[range];
    bool doubt = doubt_is(leaderless, range);
    if ((!seen->any && !doubt) || leaderless->errand != NULL) return;
    struct replica_set set = replica_set_of(leaderless, range);
    if (!set.known) return;
    if (!set.votes && tended->handed && !tended->written) {
        if (!seen->parts) drop_range(leaderless, range);
        return;
    }
    if (!set.votes) ask_who_votes(leaderless, range, set.config.index);
    if (set.config.index == 0 || set.config.before_count > 0) return;
    uint64_t pause_ns = (uint64_t)leaderless->forget_after_ms * 1000000;
    bool keeper = set.votes && set.config.voters[0] == node_number(leaderless->node);
    bool purges = keeper && seen->dead &&
        (tended->purged_ns == 0 || leaderless->now_ns - tended->purged_ns >= pause_ns);
    if (set.votes && !purges && !doubt) return;
    enum errand_aim aim = !set.votes ? AIM_BRING : doubt ? AIM_DOUBT : AIM_FLOOR;
    if (aim == AIM_FLOOR && !knows_voters(leaderless, &set.config)) return;
    /* what is not on the disk yet would not be handed over, and then dropped */
    if (aim == AIM_BRING && leaderless->written.count > 0) return;
    if (aim == AIM_FLOOR) tended->purged_ns = leaderless->now_ns;
    tended->written = tended->handed = false;
    leaderless->errand = errand_new(leaderless, range, aim, &set.config);
    if (leaderless->errand != NULL) leaderless->errand->parts = seen->parts;
}

static void begin_walk(struct leaderless *leaderless, uint16_t range)
{
    ASSERT(range > 0 && range <= node_ranges(leaderless->node));
    leaderless->tending = (struct tending){
        .range = range, .position = node_position_behind(leaderless->local, (struct bytes){0})};
}

/* Returns how many records it has visited; VISITS: there may be more in the range. */
static uint32_t walk_on(struct leaderless *leaderless)
{
    struct look look = {.leaderless = leaderless, .range = leaderless->tending.range};
    bool done = false;
    const struct tended *tended = &leaderless->tended[look.range];
    if (tended->handed && !tended->written) {
        struct replica_set set = replica_set_of(leaderless, look.range);
        look.handed = set.known && !set.votes;
    }
    (void)!node_walk(leaderless->node, NODE_COMMITTED, look.range, &leaderless->tending.position,
        VISITS, &done, look_at, &look); /* damage is others' to find */
    /* nothing goes without them, and nobody else may ask */
    if (look.count > 0 || look.expired) (void)sums_ready(leaderless, look.range);
    if (!done && !look.ended) return VISITS;
    begin_errand(leaderless, look.range);
    begin_walk(leaderless, (uint16_t)(look.range % node_ranges(leaderless->node) + 1));
    return look.visits;
}

void tend_turn(struct leaderless *leaderless)
{
    if (!has_passed(leaderless, leaderless->tended_ns, STEP_MS)) return;
    leaderless->tended_ns = leaderless->now_ns;
    if (!node_serves(leaderless->node, leaderless->local)) return;
    if (leaderless->errand != NULL && errand_go_on(leaderless->errand)) {
        ASSERT(leaderless->errand->running == 0); /* no exchange points to it */
        free(leaderless->errand);
        leaderless->errand = NULL;
    }
    doubt_turn(leaderless);
    if (leaderless->tending.range == 0) begin_walk(leaderless, 1);
    uint32_t visits = 0;
    for (uint32_t i = 0; i < RANGES && i < node_ranges(leaderless->node) && visits < VISITS; i++)
        visits += walk_on(leaderless);
}

size_t tend_check(const struct leaderless *leaderless)
{
    const struct errand *errand = leaderless->errand;
    if (errand == NULL) return 0;
    ASSERT(errand->done + errand->running <= errand->next && errand->next <= errand->count);
    ASSERT(errand->running <= AT_ONCE);
    /* a floor needs every member */
    ASSERT_IF(errand->aim == AIM_FLOOR, errand->needed == errand->count && errand->round < 2);
    return errand->running;
}

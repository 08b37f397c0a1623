#include <stdlib.h>

#include "cluster/leaderless/internal.h"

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
 * that began cannot still be on its way, and whoever was asked gives no stamp of that time any more, whatever its clock
 * says. A member that the keeper does not know yet may have taken a write, too; but whoever let that one join is asked,
 * and says that more have joined. */

enum {
    STEP_MS = 50,
    VISITS = 500, /* of records in a step, */
    RANGES = 16, /* and ranges */
    DROPS_MAX = 128,
    AT_ONCE = 8,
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
    enum { RECORD_SIZE = 256 };
    struct node *node = leaderless->node;
    if (node_admit_removal(node, RECORD_SIZE) != OK || !node_serves(node, leaderless->local))
        return false;
    node_txn_begin(node);
    if (!local_end(leaderless, local_set_note(leaderless, range, FLOOR, time))) return false;
    leaderless->tended[range].floor = time;
    return true;
}

void floor_raise(struct leaderless *leaderless, uint16_t range, uint64_t time)
{
    if (floor_of(leaderless, range) < time) (void)set_floor(leaderless, range, time);
}

void tend_met(struct leaderless *leaderless, uint16_t range, uint16_t member, uint64_t floor)
{
    struct tended *tended = &leaderless->tended[range];
    struct quorum_config config;
    bool votes;
    if (!operation_config(leaderless, range, &config, &votes) || !votes) return;
    if (tended->met_index != config.index) tended->met = 0;
    tended->met_index = config.index;
    for (uint8_t i = 0; i < config.count; i++) {
        if (config.voters[i] == member || config.voters[i] == node_number(leaderless->node))
            tended->met |= 1u << i;
    }
    if (floor == 0) floor = __builtin_popcount(tended->met) > config.count / 2;
    floor_raise(leaderless, range, floor);
    if (floor != 0)
        tell(leaderless, member,
            &(struct telling){.kind = TELL_FLOOR,
                .range = range,
                .index = config.index,
                .stamp = {.time = floor}});
}

uint64_t tend_forgettable(struct leaderless *leaderless)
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
    struct quorum_config config;
    bool votes;
    bool known = operation_config(leaderless, range, &config, &votes) && votes;
    if (!known || config.count == 1 || quorum_votes(&config, from)) return true;
    return floor_of(leaderless, range) > 0 ||
        record_newest(record).time > tend_forgettable(leaderless);
}

void tend_note(struct leaderless *leaderless, uint16_t range)
{
    leaderless->tended[range].written = true;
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
    uint16_t range;
    enum errand_aim aim;
    uint64_t index; /* of the configuration that it began with */
    uint64_t joined; /* and how many nodes had ever joined, as this one knew */
    uint64_t floor; /* that is to be raised; 0: none */
    bool parts; /* of this node were seen in the range */
    uint32_t round, needed, done, next, running, count;
    struct errand_member {
        uint16_t node;
        bool votes;
    } members[];
};

static struct errand *errand_new(struct leaderless *leaderless, uint16_t range, enum errand_aim aim,
    const struct quorum_config *config)
{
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
        .range = range,
        .aim = aim,
        .index = config->index,
        .joined = node_joined(node),
        .floor = floor ? tend_forgettable(leaderless) : 0};
    if (floor) (void)node_members(node, members, all);
    for (uint32_t i = 0; i < all; i++) {
        uint16_t number = floor ? members[i].number : config->voters[i];
        if (number == node_number(node)) continue;
        errand->members[errand->count++] =
            (struct errand_member){.node = number, .votes = quorum_votes(config, number)};
    }
    errand->needed = errand->count;
    /* of any majority with this node in it there is one among so many others */
    if (aim == AIM_DOUBT) errand->needed = config->count - config->count / 2u;
    free(members);
    return errand;
}

static void drop_range(struct leaderless *leaderless, uint16_t range)
{
    enum { RECORD_SIZE = 256 };
    struct node *node = leaderless->node;
    if (node_admit_removal(node, RECORD_SIZE) != OK) return;
    node_txn_begin(node);
    if (!local_end(leaderless, node_clear(node, range, leaderless->local))) return;
    /* not to be read again: the notes are there until this is durable, and with a floor but without records it would
     * say that everything was deleted */
    leaderless->tended[range] = (struct tended){.floor_known = true, .doubt_known = true};
}

/* The configuration is the one that this began with, and nobody takes over from somebody. */
static bool is_settled(const struct errand *errand)
{
    struct quorum_config config;
    bool member;
    return operation_config(errand->leaderless, errand->range, &config, &member) &&
        config.index == errand->index && config.before_count == 0 &&
        member == (errand->aim != AIM_BRING) &&
        (errand->aim != AIM_FLOOR || errand->joined >= errand->leaderless->joined);
}

static void succeed(struct errand *errand)
{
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
        if (errand->members[i].votes)
            tell(leaderless, errand->members[i].node,
                &(struct telling){.kind = TELL_FLOOR,
                    .range = errand->range,
                    .index = errand->index,
                    .stamp = {.time = errand->floor}});
    }
}

static void on_exchanged(void *ctx, uint16_t member, bool complete)
{
    struct errand *errand = ctx;
    (void)member;
    errand->running--;
    errand->done += complete;
}

/* True: it is over. */
static bool errand_go_on(struct errand *errand)
{
    while (errand->next < errand->count && errand->running < AT_ONCE) {
        const struct errand_member *member = &errand->members[errand->next++];
        enum exchange_way way = errand->aim == AIM_BRING ? EXCHANGE_BRINGS
            : member->votes                              ? EXCHANGE_BOTH
                                                         : EXCHANGE_TAKES;
        if (exchange_start(errand->leaderless, errand->range, member->node, way, errand->floor, 0,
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
    bool any, dead, parts, expired;
    bool ended;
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
    look->ended = load_u16_be(key.at) == LOCAL_NOTES;
    if (look->ended) return false;
    look->any = true;
    look->visits++;
    if (expire(leaderless, look->range, key, value->bytes)) look->expired = true;
    int64_t now_ms = node_now_ms(leaderless->node);
    uint64_t newest = record_newest(value->bytes).time;
    bool dead = record_type(value->bytes, now_ms) == RECORD_NOTHING;
    bool forgotten = dead && newest <= floor_of(leaderless, look->range);
    look->dead = look->dead || (dead && newest <= tend_forgettable(leaderless));
    bool part = !dead && record_has_part(value->bytes, node_number(leaderless->node));
    look->parts = look->parts || part;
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
    bool any = leaderless->tends_any, dead = leaderless->tends_dead;
    struct quorum_config config;
    struct tended *tended = &leaderless->tended[range];
    bool member;
    bool doubt = doubt_is(leaderless, range);
    if ((!any && !doubt) || leaderless->errand != NULL ||
        !operation_config(leaderless, range, &config, &member))
        return;
    if (!member && tended->handed && !tended->written) {
        if (!leaderless->tends_parts) drop_range(leaderless, range);
        return;
    }
    if (!member) ask_who_votes(leaderless, range, config.index);
    if (config.index == 0 || config.before_count > 0) return;
    uint64_t pause_ns = (uint64_t)leaderless->forget_after_ms * 1000000;
    bool keeper = member && config.voters[0] == node_number(leaderless->node);
    bool purges = keeper && dead &&
        (tended->purged_ns == 0 || leaderless->now_ns - tended->purged_ns >= pause_ns);
    if (member && !purges && !doubt) return;
    enum errand_aim aim = !member ? AIM_BRING : doubt ? AIM_DOUBT : AIM_FLOOR;
    if (aim == AIM_FLOOR && !knows_voters(leaderless, &config)) return;
    /* what is not on the disk yet would not be handed over, and then dropped */
    if (aim == AIM_BRING && leaderless->written.count > 0) return;
    if (aim == AIM_FLOOR) tended->purged_ns = leaderless->now_ns;
    tended->written = tended->handed = false;
    leaderless->errand = errand_new(leaderless, range, aim, &config);
    if (leaderless->errand != NULL) leaderless->errand->parts = leaderless->tends_parts;
}

/* Returns how many records it has visited; VISITS: there may be more in the range. */
static uint32_t walk_on(struct leaderless *leaderless)
{
    struct look look = {.leaderless = leaderless, .range = leaderless->tends};
    struct bytes after = buffer_view(&leaderless->tended_key);
    struct node_position position = node_position_behind(leaderless->local, after);
    bool done = false;
    struct quorum_config config;
    bool member;
    const struct tended *tended = &leaderless->tended[look.range];
    look.handed = tended->handed && !tended->written &&
        operation_config(leaderless, look.range, &config, &member) && !member;
    (void)!node_walk(leaderless->node, NODE_COMMITTED, look.range, &position, VISITS, &done,
        look_at, &look); /* damage is others' to find */
    /* nothing goes without them, and nobody else may ask */
    if (look.count > 0 || look.expired) (void)sums_ready(leaderless, look.range);

    leaderless->tends_any = leaderless->tends_any || look.any;
    leaderless->tends_dead = leaderless->tends_dead || look.dead;
    leaderless->tends_parts = leaderless->tends_parts || look.parts;
    buffer_reset(&leaderless->tended_key, SIZE_MAX);
    bool more = !done && !look.ended &&
        buffer_append(&leaderless->tended_key, position.key, position.key_size) == OK;
    if (more) return VISITS;
    begin_errand(leaderless, look.range);
    leaderless->tends_any = leaderless->tends_dead = leaderless->tends_parts = false;
    leaderless->tends = (uint16_t)(look.range % node_ranges(leaderless->node) + 1);
    return look.visits;
}

void tend_turn(struct leaderless *leaderless)
{
    if (leaderless->now_ns - leaderless->tended_ns < STEP_MS * UINT64_C(1000000)) return;
    leaderless->tended_ns = leaderless->now_ns;
    if (!node_serves(leaderless->node, leaderless->local)) return;
    if (leaderless->errand != NULL && errand_go_on(leaderless->errand)) {
        free(leaderless->errand);
        leaderless->errand = NULL;
    }
    doubt_turn(leaderless);
    if (leaderless->tends == 0) leaderless->tends = 1;
    uint32_t visits = 0;
    for (uint32_t i = 0; i < RANGES && i < node_ranges(leaderless->node) && visits < VISITS; i++)
        visits += walk_on(leaderless);
}

void tend_free(struct leaderless *leaderless)
{
    free(leaderless->errand);
    free(leaderless->tended);
    buffer_deinit(&leaderless->tended_key);
}

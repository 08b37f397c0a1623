#include <stdlib.h>

#include "base/codec.h"
#include "base/hash.h"
#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

/* Hinted handoff (DeCandia and others 2007): for each other replica the keys whose record it has not confirmed. A hint
 * is the key alone: what is sent is the record as it is then, so a key that is written often is sent once in a while.
 * Hints are in memory. What is lost with them, or was too much, the next comparison of all records finds: one is made
 * when a member comes back, when voters have changed, when hints were dropped, and every ten minutes. */

enum {
    HINTS_BYTES = 64 << 20, /* for one member */
    FLIGHT_MAX = 4096,
    GATHER_MS = 5, /* for so long new ones wait for those on their way */
    AGAIN_MS = 500,
    AGAIN_MAX_MS = 5000,
    ROUND_MS = 10 * 60 * 1000,
    FIRST_ROUND_MS = 2000,
    QUIET_MS = 250, /* what is on its way as a hint need not be compared, */
    QUIET_MAX_MS = 5000, /* but hints may never end */
    EXCHANGES_MAX = 8,
};

/* Ids of hints have this bit, and then the hash of the key; the lowest bits count the times that it was sent. */
#define HINT_BIT (UINT64_C(1) << 63)
enum { SENT_BITS = 8 };

struct hint {
    struct table_link by_key;
    struct list_link link; /* in neighbour.waiting or .flying */
    uint64_t id;
    uint64_t sent_ns; /* of one that flies */
    bool again; /* it was written since */
    uint64_t index; /* all voters of this configuration have the same hint, or have confirmed it */
    uint16_t range, key_size;
    uint8_t key[];
};

struct neighbour {
    struct list_link link;
    struct leaderless *leaderless;
    uint16_t number;
    bool reached;
    uint64_t confirmed_ns; /* when the hint that it confirmed last was sent */
    struct buffer merged; /* ids that it is to be told of */
    struct table by_key;
    struct list waiting, flying; /* oldest first */
    size_t bytes;
    uint64_t shared, shared_before; /* stand for the configurations in which both have a vote */
    /* comparing all ranges */
    uint64_t round_ns; /* when the next one begins */
    bool all; /* also those that the other one begins: hints were lost */
    bool compares; /* a round is under way, */
    uint32_t range; /* and this is the next one; 0: there is none */
    uint32_t running;
    bool incomplete;
};

/* ---- lists ---- */

/* Returns the oldest hint of the list; NULL: there is none. */
static struct hint *oldest_of(const struct list *list)
{
    return LIST_HEAD_OF(list, struct hint, link);
}

static void drop(struct neighbour *neighbour, struct hint *hint)
{
    ASSERT(hint->link.list == &neighbour->waiting || hint->link.list == &neighbour->flying);
    ASSERT(neighbour->bytes >= sizeof *hint + hint->key_size);
    list_remove(&hint->link);
    table_remove(&neighbour->by_key, &hint->by_key);
    neighbour->bytes -= sizeof *hint + hint->key_size;
    free(hint);
}

static void drop_all(struct neighbour *neighbour)
{
    LIST_EACH (&neighbour->waiting, struct hint, link, hint)
        drop(neighbour, hint);
    LIST_EACH (&neighbour->flying, struct hint, link, hint)
        drop(neighbour, hint);
    ASSERT(neighbour->by_key.count == 0);
}

static struct neighbour *neighbour_of(struct leaderless *leaderless, uint16_t number)
{
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, known) {
        if (known->number == number) return known;
    }
    struct neighbour *neighbour = calloc(1, sizeof *neighbour);
    if (neighbour == NULL) return NULL;
    *neighbour = (struct neighbour){.leaderless = leaderless,
        .number = number,
        .round_ns = leaderless->now_ns + FIRST_ROUND_MS * UINT64_C(1000000)};
    list_prepend(&leaderless->neighbours, &neighbour->link);
    return neighbour;
}

/* Schedules a round over all ranges, to begin after `pause_ms` at the latest. */
static void compare_in(struct neighbour *neighbour, uint64_t pause_ms)
{
    uint64_t round_ns = neighbour->leaderless->now_ns + pause_ms * 1000000;
    neighbour->all = true;
    neighbour->incomplete = neighbour->compares;
    if (neighbour->round_ns > round_ns) neighbour->round_ns = round_ns;
}

/* ---- hints ---- */

static uint64_t id_of(struct bytes key)
{
    return HINT_BIT | hash64(0, key) >> 1 >> SENT_BITS << SENT_BITS;
}

static struct hint *find(const struct neighbour *neighbour, uint64_t id)
{
    return CONTAINER_OR_NULL(table_find(&neighbour->by_key, id >> SENT_BITS), struct hint, by_key);
}

static void hint_all(struct leaderless *leaderless, uint16_t range, struct bytes key,
    const struct quorum_config *config, bool written);

static void send(struct neighbour *neighbour, struct hint *hint)
{
    struct leaderless *leaderless = neighbour->leaderless;
    struct bytes key = bytes_of(hint->key, hint->key_size), record;
    struct quorum_config config = replica_set_of(leaderless, hint->range).config;
    if (config.index > hint->index) {
        hint->index = config.index;
        hint_all(leaderless, hint->range, key, &config, false);
    }
    list_move_last(&neighbour->flying, &hint->link);
    hint->sent_ns = leaderless->now_ns;
    hint->again = false;
    uint64_t count = (hint->id + 1) & ((1u << SENT_BITS) - 1);
    hint->id = hint->id >> SENT_BITS << SENT_BITS | count;
    ASSERT((hint->id & HINT_BIT) != 0); /* its confirmation is not taken for that of an exchange */
    /* one that cannot be read is not told of: the others have it, or this node hears of it from them */
    if (local_get(leaderless, hint->range, key, &record) != OK || record.size == 0) {
        drop(neighbour, hint);
        return;
    }
    tell(leaderless, neighbour->number,
        &(struct telling){.kind = TELL_MERGE,
            .way = 1,
            .range = hint->range,
            .id = hint->id,
            .index = config.index,
            .key = key,
            .record = record});
}

/* written: what is on its way is older. */
static void hint_add(struct leaderless *leaderless, uint16_t member, uint16_t range,
    struct bytes key, uint64_t index, bool written)
{
    ASSERT(key.size >= 2 && key.size <= LOCAL_KEY_MAX);
    if (member == node_number(leaderless->node)) return;
    struct neighbour *neighbour = neighbour_of(leaderless, member);
    if (neighbour == NULL) return;
    uint64_t id = id_of(key);
    struct hint *hint = find(neighbour, id);
    if (hint != NULL) {
        hint->again = hint->again || written;
        return;
    }
    hint = calloc(1, sizeof *hint + key.size);
    if (hint == NULL || neighbour->bytes > HINTS_BYTES ||
        !table_insert(&neighbour->by_key, &hint->by_key, id >> SENT_BITS)) {
        free(hint);
        drop_all(neighbour);
        compare_in(neighbour, FIRST_ROUND_MS);
        return;
    }
    hint->id = id;
    hint->index = index;
    hint->range = range;
    hint->key_size = (uint16_t)key.size;
    memcpy(hint->key, key.at, key.size);
    neighbour->bytes += sizeof *hint + key.size;
    list_append(&neighbour->waiting, &hint->link);
    if (neighbour->flying.count == 0 && node_reaches(leaderless->node, member))
        send(neighbour, hint);
}

static void hint_all(struct leaderless *leaderless, uint16_t range, struct bytes key,
    const struct quorum_config *config, bool written)
{
    for (int i = 0; i < config->count + config->before_count; i++)
        hint_add(leaderless, quorum_node(config, i), range, key, config->index, written);
}

void hint_written(struct leaderless *leaderless, uint16_t range, struct bytes key)
{
    struct replica_set set = replica_set_of(leaderless, range);
    hint_all(leaderless, range, key, &set.config, true);
}

/* Every neighbour gets the count with this node's clock once a second, so a lost message does no harm. */
static void ask_to_compare(struct leaderless *leaderless, uint16_t member)
{
    if (member == node_number(leaderless->node)) {
        hints_miss(leaderless);
        return;
    }
    struct acquaintance *known = acquaintance_of(leaderless, member);
    if (known != NULL && neighbour_of(leaderless, member) != NULL) known->compares_asked++;
}

static void hint_stragglers(struct leaderless *leaderless)
{
    struct unconfirmed *write;
    while ((write = stragglers_overdue(leaderless)) != NULL) {
        struct bytes key = bytes_of(write->key, write->key_size);
        uint64_t index = replica_set_of(leaderless, write->range).config.index;
        for (uint16_t i = 0; i < write->count; i++) {
            if (write->stored_here)
                hint_add(leaderless, write->nodes[i], write->range, key, index, true);
            else
                ask_to_compare(leaderless, write->nodes[i]);
        }
        stragglers_forget(&leaderless->stragglers, write);
    }
}

bool hint_waits(struct leaderless *leaderless, uint16_t member, struct bytes key)
{
    const struct neighbour *neighbour = neighbour_of(leaderless, member);
    return neighbour != NULL && find(neighbour, id_of(key)) != NULL;
}

/* What comes in while hints are on their way goes together, as small segments do in TCP (Nagle 1984, RFC 896): it costs
 * the member one write of its log. */
static void send_waiting(struct neighbour *neighbour)
{
    while (neighbour->waiting.first != NULL && neighbour->flying.count < FLIGHT_MAX)
        send(neighbour, oldest_of(&neighbour->waiting));
}

void hint_merged(struct leaderless *leaderless, uint16_t member, uint64_t id)
{
    struct neighbour *neighbour = neighbour_of(leaderless, member);
    /* without memory the member sends its record again */
    if (neighbour != NULL) codec_put_u64(&neighbour->merged, id);
}

void hints_confirm(struct leaderless *leaderless)
{
    enum { KEPT = 32 << 10 };
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at) {
        struct bytes ids = buffer_view(&at->merged);
        if (ids.size == 0) continue;
        tell(leaderless, at->number, &(struct telling){.kind = TELL_MERGED, .record = ids});
        buffer_reset(&at->merged, KEPT);
    }
}

static void on_merged(struct leaderless *leaderless, uint16_t member, uint64_t id)
{
    if ((id & HINT_BIT) == 0) {
        exchange_on_merged(leaderless, id);
        return;
    }
    struct neighbour *neighbour = neighbour_of(leaderless, member);
    struct hint *hint = neighbour == NULL ? NULL : find(neighbour, id);
    if (hint == NULL || hint->id != id) return;
    neighbour->confirmed_ns = hint->sent_ns;
    if (hint->again)
        send(neighbour, hint);
    else
        drop(neighbour, hint);
    if (neighbour->flying.count == 0) send_waiting(neighbour);
}

void hints_on_merged(struct leaderless *leaderless, uint16_t member, struct bytes ids)
{
    for (size_t i = 0; i + sizeof(uint64_t) <= ids.size; i += sizeof(uint64_t))
        on_merged(leaderless, member, load_u64(ids.at + i));
}

/* Messages arrive in order, so a hint is lost if a later one was confirmed. Silence alone may mean that the member is
 * slow, and resending everything would slow it further: then one hint goes as a probe (as in TCP, RFC 8985). */
static bool needs_resend(const struct neighbour *neighbour, const struct hint *hint)
{
    const struct leaderless *leaderless = neighbour->leaderless;
    const struct hint *newest = CONTAINER_OF(neighbour->flying.last, struct hint, link);
    if (hint->sent_ns < neighbour->confirmed_ns)
        return has_passed(leaderless, hint->sent_ns, AGAIN_MS);
    return has_passed(leaderless, newest->sent_ns, AGAIN_MS) ||
        has_passed(leaderless, hint->sent_ns, AGAIN_MAX_MS);
}

static void send_due(struct neighbour *neighbour)
{
    ASSERT(neighbour->reached);
    const struct leaderless *leaderless = neighbour->leaderless;
    struct hint *hint = oldest_of(&neighbour->flying);
    if (hint == NULL || has_passed(leaderless, hint->sent_ns, GATHER_MS)) send_waiting(neighbour);
    for (size_t left = neighbour->flying.count; left > 0; left--) {
        hint = oldest_of(&neighbour->flying);
        if (hint == NULL || !needs_resend(neighbour, hint)) return;
        send(neighbour, hint);
    }
}

/* ---- comparing all records ---- */

static void on_exchanged(void *ctx, uint16_t member, bool complete)
{
    struct neighbour *neighbour = ctx;
    ASSERT(member == neighbour->number);
    ASSERT(neighbour->compares && neighbour->running > 0);
    neighbour->running--;
    neighbour->incomplete = neighbour->incomplete || !complete;
}

/* Of two replicas the one with the lower number begins. */
static void go_round(struct neighbour *neighbour)
{
    ASSERT(neighbour->compares && neighbour->running <= EXCHANGES_MAX);
    struct leaderless *leaderless = neighbour->leaderless;
    uint16_t self = node_number(leaderless->node);
    while (neighbour->range != 0 && neighbour->running < EXCHANGES_MAX) {
        uint16_t range = (uint16_t)neighbour->range++;
        if (range > node_ranges(leaderless->node)) {
            neighbour->range = 0;
            break;
        }
        if (!neighbour->all && self >= neighbour->number) continue;
        struct replica_set set = replica_set_of(leaderless, range);
        if (!set.votes || !quorum_votes(&set.config, neighbour->number)) continue;
        if (exchange_start(leaderless, range, neighbour->number, EXCHANGE_BOTH, 0, 0, on_exchanged,
                neighbour) != NULL)
            neighbour->running++;
    }
    if (neighbour->range != 0 || neighbour->running > 0) return;
    uint64_t pause_ms = neighbour->incomplete ? FIRST_ROUND_MS : ROUND_MS;
    neighbour->all = neighbour->all && neighbour->incomplete;
    neighbour->compares = neighbour->incomplete = false;
    neighbour->round_ns = leaderless->now_ns + pause_ms * 1000000;
}

static bool is_due(const struct neighbour *neighbour)
{
    const struct leaderless *leaderless = neighbour->leaderless;
    if (leaderless->now_ns < neighbour->round_ns || neighbour->waiting.count > 0) return false;
    return (neighbour->flying.count == 0 &&
               has_passed(leaderless, leaderless->hinted_ns, QUIET_MS)) ||
        has_passed(leaderless, neighbour->round_ns, QUIET_MAX_MS);
}

static bool is_told(const struct quorum_config *config, uint16_t member)
{
    return quorum_votes(config, member) ||
        array_has_u16(config->before, config->before_count, member);
}

/* Whoever is away may have been replaced. What is kept for it goes to those who vote now, unless its bucket is gone. */
static void pass_on(struct neighbour *neighbour)
{
    enum { MOST = 10000 };
    ASSERT(!neighbour->reached); /* its hints are taken out of flight */
    struct leaderless *leaderless = neighbour->leaderless;
    LIST_EACH (&neighbour->flying, struct hint, link, flying)
        list_move_last(&neighbour->waiting, &flying->link);
    for (size_t left = neighbour->waiting.count < MOST ? neighbour->waiting.count : MOST; left > 0;
        left--) {
        struct hint *hint = oldest_of(&neighbour->waiting);
        list_move_last(&neighbour->waiting, &hint->link);
        bool there = generation_has(leaderless, load_u16_be(hint->key));
        struct replica_set set = replica_set_of(leaderless, hint->range);
        if (there && (!set.known || is_told(&set.config, neighbour->number))) continue;
        struct bytes key = bytes_of(hint->key, hint->key_size);
        if (there) hint_all(leaderless, hint->range, key, &set.config, false);
        drop(neighbour, hint);
    }
}

static void tend(struct neighbour *neighbour)
{
    struct leaderless *leaderless = neighbour->leaderless;
    bool reached = node_reaches(leaderless->node, neighbour->number);
    bool tells = !neighbour->reached || leaderless->looked_ns == leaderless->now_ns;
    /* who shares no range with it does not tell this node of itself */
    if (reached && tells) clock_tell(leaderless, neighbour->number, neighbour->shared_before == 0);
    if (reached && !neighbour->reached) neighbour->round_ns = leaderless->now_ns;
    neighbour->reached = reached;
    if (reached)
        send_due(neighbour);
    else if (leaderless->looked_ns == leaderless->now_ns)
        pass_on(neighbour);
    if (!neighbour->compares && reached && is_due(neighbour)) {
        neighbour->compares = true;
        neighbour->range = 1;
    }
    if (neighbour->compares) go_round(neighbour);
}

void hints_miss(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at)
        compare_in(at, FIRST_ROUND_MS);
}

void hints_on_lost(struct leaderless *leaderless, struct acquaintance *member)
{
    if (member == NULL || !member->coordinates) return;
    member->coordinates = false;
    hints_miss(leaderless);
}

/* Until now this node has told others of its writes. */
static void look_at_shared(struct neighbour *neighbour)
{
    if (neighbour->shared != neighbour->shared_before) compare_in(neighbour, 0);
    neighbour->shared_before = neighbour->shared;
    neighbour->shared = 0;
}

/* Somebody has to tell it what time it is. */
static void find_some(struct leaderless *leaderless)
{
    struct quorum_config config = replica_set_of(leaderless, 1).config;
    for (uint8_t i = 0; i < config.count; i++)
        (void)neighbour_of(leaderless, config.voters[i]);
}

/* All with whom this node shares a range. */
static void find_neighbours(struct leaderless *leaderless)
{
    bool shares = false;
    for (uint32_t range = 1; range <= node_ranges(leaderless->node); range++) {
        struct node_voters voters;
        if (!node_voters(leaderless->node, (uint16_t)range, &voters)) continue;
        shares = true;
        for (uint8_t i = 0; i < voters.count; i++) {
            if (voters.at[i] == node_number(leaderless->node)) continue;
            struct neighbour *neighbour = neighbour_of(leaderless, voters.at[i]);
            uint64_t config[] = {range, voters.index};
            if (neighbour != NULL) neighbour->shared ^= hash64(0, bytes_of(config, sizeof config));
        }
    }
    if (!shares) find_some(leaderless);
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at)
        look_at_shared(at);
}

void hints_turn(struct leaderless *leaderless)
{
    enum { EVERY_MS = 1000 };
    hint_stragglers(leaderless);
    for (size_t i = 0; i < leaderless->acquaintances.count; i++) {
        struct acquaintance *member = &leaderless->acquaintances.at[i];
        if (member->coordinates && !node_reaches(leaderless->node, member->node))
            hints_on_lost(leaderless, member);
    }
    if (leaderless->looked_ns == 0 || has_passed(leaderless, leaderless->looked_ns, EVERY_MS)) {
        leaderless->looked_ns = leaderless->now_ns;
        find_neighbours(leaderless);
        clock_turn(leaderless);
        if (leaderless->late && local_await(leaderless)) leaderless->late = false;
    }
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, neighbour)
        tend(neighbour);
}

bool leaderless_has_spread(const struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at) {
        if (at->by_key.count > 0 && node_reaches(leaderless->node, at->number)) return false;
    }
    return leaderless->written.count == 0;
}

uint64_t hints_count(const struct leaderless *leaderless)
{
    uint64_t count = 0;
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at)
        count += at->by_key.count;
    return count;
}

void hints_free(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, neighbour) {
        list_remove(&neighbour->link);
        drop_all(neighbour);
        table_deinit(&neighbour->by_key);
        buffer_deinit(&neighbour->merged);
        free(neighbour);
    }
}

/* Checks the oldest hints of a list, and returns their bytes. */
static size_t check_hints(const struct neighbour *neighbour, const struct list *list)
{
    size_t bytes = 0, count = 0;
    uint64_t sent_ns = 0;
    LIST_EACH (list, struct hint, link, hint) {
        if (count++ == CHECK_WALK_MAX) break;
        ASSERT(find(neighbour, hint->id) == hint);
        /* only the oldest is looked at for what is to be sent again */
        ASSERT_IF(list == &neighbour->flying, hint->sent_ns >= sent_ns);
        sent_ns = hint->sent_ns;
        bytes += sizeof *hint + hint->key_size;
    }
    return bytes;
}

size_t hints_check(const struct leaderless *leaderless)
{
    size_t exchanges = 0;
    LIST_EACH (&leaderless->neighbours, struct neighbour, link, at) {
        ASSERT(at->by_key.count == at->waiting.count + at->flying.count);
        ASSERT(at->flying.count <= FLIGHT_MAX);
        size_t bytes = check_hints(at, &at->waiting) + check_hints(at, &at->flying);
        ASSERT_IF(at->by_key.count <= CHECK_WALK_MAX, bytes == at->bytes);
        ASSERT_IF(!at->compares, at->running == 0 && at->range == 0);
        exchanges += at->running;
    }
    return exchanges;
}

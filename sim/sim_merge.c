#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "cluster/map/map.h"
#include "modules/leaderless/gossip/record.h"
#include "modules/leaderless/leaderless.h"
#include "modules/leaderless/replica/leaderless.h"
#include "sim/sim_caller.h"

/* Keys of a bucket of mode gossip: registers, counters and sets that every node changes by itself. What is judged:
 *
 * - At the end all replicas show the same of each key, and that is explained by what clients were told: a counter is
 *   the sum of all changes, a set has each member that was added and that nobody has removed, a register has a value
 *   that somebody wrote.
 * - A write that knew of all before it counts alone. One does if it went to the replica that took all the others, or
 *   was the first since all replicas were equal.
 * - Of two values that were written one after the other, wherever, the first does not stay, if the clocks that the
 *   machines went by say so, too.
 * - What a deletion has found is gone, and what is added after it counts.
 * - What all replicas have is not said to be absent.
 *
 * Each key is written for a while and then left alone, so that deletions are forgotten while some node is away. When
 * all faults are over, each is changed once more, and then again at once, perhaps elsewhere. */

enum merge_type { REGISTER, COUNTER, SET, MERGE_TYPES };
enum {
    MERGE_EPOCH_MS = 4000,
    SHARED = 2, /* keys of a type for everybody; the others are written at one machine each */
    SLOTS = MERGE_TYPES * (MACHINES_MAX + SHARED),
    MEMBERS = 16,
    VALUE_TEXT = 2100,
    NAME_SIZE = 16,
};

/* What is seen of a key. */
struct view {
    int64_t number; /* a register: which write; 0: no value. A counter: its value */
    uint32_t members;
};

/* A write to a register. */
struct attempt {
    int64_t number; /* its value; 0: a deletion */
    unsigned machine;
    uint64_t began_ns, ended_ns; /* UINT64_MAX: it may take effect at any time */
    int64_t least_ns, most_ns; /* its stamp is between these */
    uint64_t returned_ns; /* machine.stamps_returned_ns when it ended */
    bool had_copy; /* its machine was a replica of the key from its begin to its end */
    bool counts; /* it was acknowledged, */
    bool fails; /* or has done nothing */
};

struct merged {
    uint32_t writes; /* those that began; a register's value has the number of its own */
    uint32_t under_way;
    uint64_t ended_ns; /* when one last ended */
    bool removed; /* somebody has tried to */
    ARRAY(struct attempt) attempts; /* of a register */
    int64_t ahead_ns; /* up to then its stamps may be ahead */
    /* A counter: additions since there was certainly none. Of a single one a deletion sees all or nothing, */
    uint32_t additions;
    bool
        deleted; /* unless it finds what was deleted before, at a replica that has not heard of that */
    bool vague; /* a deletion may have missed some of them */
    int64_t sum, more, less; /* a counter: what is certain, and what may come on top or go off */
    uint32_t tried, added, taken; /* a set: members; `taken`: somebody has tried to remove them */
    /* each write has known of those before it: this has come of them */
    bool known;
    struct view now;
    bool equal; /* all replicas have that, */
    bool settled; /* its last write went to replicas that others ask, too */
    bool home; /* or this machine has taken all writes since, with this configuration: */
    unsigned machine;
    uint64_t place;
    bool ends; /* one of its last writes is under way, */
    uint32_t ended; /* and so many were answered */
};
enum { LAST_WRITES = 2 };

struct merges {
    ARRAY(struct merged) keys;
    ARRAY(int64_t) future_ns; /* the stamps of writes at machines that were far ahead */
    uint32_t next; /* the last writes have come so far */
    bool ending;
};

struct merges *merges_new(void)
{
    struct merges *merges = calloc(1, sizeof *merges);
    ASSERT(merges != NULL);
    return merges;
}

void merges_free(struct merges *merges)
{
    if (merges == NULL) return;
    for (size_t i = 0; i < merges->keys.count; i++)
        free(merges->keys.at[i].attempts.at);
    free(merges->keys.at);
    free(merges->future_ns.at);
    free(merges);
}

static struct merges *merges_of(const struct caller *caller)
{
    return caller->workload->cluster->merges;
}

static enum merge_type type_of(uint32_t key)
{
    return (enum merge_type)(key % MERGE_TYPES);
}

static struct bytes name_of(uint32_t key, char at[NAME_SIZE])
{
    snprintf(at, NAME_SIZE, "%c%u", "rcs"[type_of(key)], key);
    return bytes_of_text(at);
}

/* ---- asking ---- */

static uint32_t draw_key(struct caller *caller)
{
    struct merges *merges = merges_of(caller);
    struct prng *prng = &caller->workload->prng;
    uint64_t epoch = caller->workload->cluster->now_ns / ((uint64_t)MERGE_EPOCH_MS * MILLISECOND);
    uint64_t back = prng_chance(prng, 1, 5) ? prng_below(prng, 4) : 0;
    uint64_t which =
        prng_chance(prng, 1, 2) ? caller->machine : MACHINES_MAX + prng_below(prng, SHARED);
    if (back <= epoch) epoch -= back;
    uint64_t key = epoch * SLOTS + which * MERGE_TYPES + prng_below(prng, MERGE_TYPES);
    while (merges->keys.count <= key) {
        struct merged *merged = ARRAY_ADD(&merges->keys);
        ASSERT(merged != NULL);
        *merged = (struct merged){.known = true, .equal = true};
    }
    return (uint32_t)key;
}

/* The next one that was written and waits for its last write; all have it: any of them, to be read. */
static uint32_t draw_last_key(struct caller *caller)
{
    struct merges *merges = merges_of(caller);
    for (; merges->next < merges->keys.count; merges->next++) {
        const struct merged *merged = &merges->keys.at[merges->next];
        if (merged->writes > 0 && !merged->ends && merged->ended < LAST_WRITES) return merges->next;
    }
    return (uint32_t)prng_below(&caller->workload->prng, merges->keys.count);
}

static void value_text(int64_t number, char at[VALUE_TEXT])
{
    int size = snprintf(at, VALUE_TEXT, "%lld", (long long)number);
    int more = number % 5 == 0 ? 2000 : 0;
    memset(at + size, '.', (size_t)more);
    at[size + more] = '\0';
}

static void ask_register(struct caller *caller, const char *name, uint64_t what)
{
    struct asked_merge *asked = &caller->merge;
    char value[VALUE_TEXT];
    asked->deletes = what < 2;
    asked->number = asked->deletes ? 0 : merges_of(caller)->keys.at[asked->key].writes + 1;
    value_text(asked->number, value);
    if (asked->deletes)
        command_write_words(&caller->commands, (const char *[]){"DEL", name, NULL});
    else
        command_write_words(&caller->commands, (const char *[]){"SET", name, value, NULL});
}

static void ask_counter(struct caller *caller, const char *name, uint64_t what)
{
    struct asked_merge *asked = &caller->merge;
    bool one = what % 2 == 0, less = what < 3;
    char amount[24];
    asked->deletes = what == 7 || merges_of(caller)->keys.at[asked->key].ended > 0;
    if (asked->deletes) {
        command_write_words(&caller->commands, (const char *[]){"DEL", name, NULL});
        return;
    }
    asked->number = one ? 1 : 1 + (int64_t)prng_below(&caller->workload->prng, 100);
    snprintf(amount, sizeof amount, "%lld", (long long)asked->number);
    const char *command = less ? (one ? "DECR" : "DECRBY") : (one ? "INCR" : "INCRBY");
    command_write_words(
        &caller->commands, (const char *[]){command, name, one ? NULL : amount, NULL});
    if (less) asked->number = -asked->number;
}

static void ask_set(struct caller *caller, const char *name, uint64_t what)
{
    enum { MOST = 3 };
    struct asked_merge *asked = &caller->merge;
    struct prng *prng = &caller->workload->prng;
    char members[MOST][8];
    const char *words[MOST + 3] = {what < 3 ? "SREM" : "SADD", name};
    uint64_t count = 1 + prng_below(prng, MOST);
    asked->deletes = what < 3;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t member = prng_below(prng, MEMBERS);
        asked->members |= 1u << member;
        snprintf(members[i], sizeof members[i], "m%u", (unsigned)member);
        words[2 + i] = members[i];
    }
    command_write_words(&caller->commands, words);
}

/* Which configuration the machine has a vote by; 0: it has none. What a replica has taken, its next writes know. */
static uint64_t place_of(const struct caller *caller)
{
    const struct sim_cluster *cluster = caller->workload->cluster;
    struct node_voters voters;
    char name[NAME_SIZE];
    uint16_t range = map_range(name_of(caller->merge.key, name), cluster->ranges);
    const struct node *node = cluster->machines[caller->machine].node;
    return node != NULL && node_voters(node, range, &voters) ? voters.index : 0;
}

static bool is_at_home(const struct caller *caller, const struct merged *merged)
{
    uint64_t place = place_of(caller);
    return merged->equal ||
        (merged->home && place != 0 && merged->machine == caller->machine &&
            merged->place == place);
}

static bool is_replica(const struct node_range *status, const struct machine *machine)
{
    for (uint32_t i = 0; i < status->replica_count; i++) {
        if (status->replicas[i].number == machine->number) return true;
    }
    return false;
}

/* Each machine knows whether it is a replica of the key: who was just left out asks the wrong ones. And the caller's
 * has heard who is: else it answers by itself, as if it were cut off. */
static bool all_know_replicas(const struct caller *caller)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    struct node_range status;
    char name[NAME_SIZE];
    uint16_t range = map_range(name_of(caller->merge.key, name), cluster->ranges);
    if (cluster_leader(cluster, range, &status) == NULL) return false;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        struct node_voters voters;
        if (machine->node == NULL) continue;
        bool votes = node_voters(machine->node, range, &voters);
        if (votes != is_replica(&status, machine) || (votes && voters.before_count > 0))
            return false;
        if (i != caller->machine) continue;
        struct node_range heard;
        node_range_status(machine->node, range, &heard);
        if (heard.replica_count == 0) return false;
    }
    return true;
}

static struct leaderless_stats stats_of(const struct caller *caller)
{
    struct leaderless_stats stats = {0};
    const struct machine *machine = &caller->workload->cluster->machines[caller->machine];
    if (leaderless_of(&machine->op) != NULL) leaderless_stats(leaderless_of(&machine->op), &stats);
    return stats;
}

/* How far the clock that the machine goes by is ahead of the others'. */
static int64_t error_ns(const struct caller *caller)
{
    const struct sim_cluster *cluster = caller->workload->cluster;
    bool is_off = cluster->nemesis.ahead_until_ns[caller->machine] != 0;
    int64_t off_ms = is_off ? cluster->nemesis.ahead_ms[caller->machine] : 0;
    return off_ms * (int64_t)MILLISECOND + stats_of(caller).correction_ns;
}

/* What is ahead is followed by stamps that say nothing of the time: they are just newer than what is known of the key.
 */
static void note_ahead(const struct caller *caller, struct merged *merged)
{
    enum { TAKES_MS = 3000 };
    const struct sim_cluster *cluster = caller->workload->cluster;
    int64_t now_ns = (int64_t)cluster->now_ns, ahead_ns = now_ns + error_ns(caller);
    /* it may remember that it once was */
    if (ahead_ns < cluster->nemesis.ahead_most_ns[caller->machine])
        ahead_ns = cluster->nemesis.ahead_most_ns[caller->machine];
    if (ahead_ns <= now_ns) return;
    ahead_ns += TAKES_MS * (int64_t)MILLISECOND;
    if (merged->ahead_ns < ahead_ns) merged->ahead_ns = ahead_ns;
}

enum { BOUND_NS = 500000000 }; /* a node takes over a stamp that is at most so far ahead, for all keys */

static void note_future_stamp(const struct caller *caller)
{
    if (error_ns(caller) <= BOUND_NS) return;
    int64_t *stamp_ns = ARRAY_ADD(&merges_of(caller)->future_ns);
    ASSERT(stamp_ns != NULL);
    *stamp_ns = (int64_t)caller->workload->cluster->now_ns + error_ns(caller);
}

/* Returns the newest stamp from a wrong clock that any machine may have taken over by now; else the time. */
static int64_t adoptable_ns(const struct caller *caller)
{
    const struct merges *merges = merges_of(caller);
    int64_t now_ns = (int64_t)caller->workload->cluster->now_ns, most_ns = now_ns;
    for (size_t i = 0; i < merges->future_ns.count; i++) {
        int64_t stamp_ns = merges->future_ns.at[i];
        if (stamp_ns > most_ns && stamp_ns <= now_ns + BOUND_NS) most_ns = stamp_ns;
    }
    return most_ns;
}

static void attempt_begins(struct caller *caller, struct merged *merged)
{
    const struct asked_merge *asked = &caller->merge;
    struct attempt *attempt = ARRAY_ADD(&merged->attempts);
    ASSERT(attempt != NULL);
    caller->merge.attempt = (uint32_t)merged->attempts.count - 1;
    note_ahead(caller, merged);
    uint64_t now_ns = caller->workload->cluster->now_ns;
    *attempt = (struct attempt){.number = asked->number,
        .machine = caller->machine,
        .began_ns = now_ns,
        .ended_ns = UINT64_MAX,
        .least_ns = (int64_t)now_ns + error_ns(caller),
        .most_ns = INT64_MAX};
}

static void attempt_ends(struct caller *caller, struct merged *merged, enum history_outcome outcome)
{
    const struct asked_merge *asked = &caller->merge;
    struct attempt *attempt = &merged->attempts.at[asked->attempt];
    uint64_t now_ns = caller->workload->cluster->now_ns;
    int64_t then_ns = (int64_t)now_ns + error_ns(caller);
    note_ahead(caller, merged);
    if (outcome == HISTORY_UNKNOWN) return;
    attempt->fails = outcome == HISTORY_FAILED || (asked->deletes && asked->found == 0);
    attempt->counts = !attempt->fails;
    attempt->ended_ns = now_ns;
    attempt->had_copy = asked->had_copy && place_of(caller) != 0;
    attempt->returned_ns = caller->workload->cluster->machines[attempt->machine].stamps_returned_ns;
    if (then_ns < attempt->least_ns) attempt->least_ns = then_ns;
    /* the clock may have been set meanwhile */
    attempt->most_ns = adoptable_ns(caller);
    if (then_ns > attempt->most_ns) attempt->most_ns = then_ns;
    if (attempt->least_ns > attempt->most_ns) attempt->most_ns = attempt->least_ns;
}

/* A machine that goes by the clocks of others is late by the way of a message. A real client needs longer than that
 * from one node to the next, but a simulated one needs no time: its SET may get an older stamp than the one before. */
static bool outruns_clock(const struct caller *caller, const struct merged *merged)
{
    enum { MESSAGE_MS = 10 };
    const struct asked_merge *asked = &caller->merge;
    int64_t since_ns = (int64_t)(caller->workload->cluster->now_ns - merged->ended_ns);
    return type_of(asked->key) == REGISTER && !asked->deletes &&
        since_ns < MESSAGE_MS * (int64_t)MILLISECOND && since_ns + error_ns(caller) < 0;
}

static void write_begins(struct caller *caller, struct merged *merged)
{
    const struct asked_merge *asked = &caller->merge;
    /* at the same instant is not afterwards */
    bool behind = merged->under_way == 0 &&
        (merged->writes == 0 || merged->ended_ns < caller->workload->cluster->now_ns);
    bool settled = all_know_replicas(caller);
    bool follows =
        merged->ended > 0 && merged->settled && settled && !outruns_clock(caller, merged);
    bool sees_all = behind && (is_at_home(caller, merged) || follows);
    merged->settled = settled;
    caller->merge.sees_all = sees_all;
    merged->known = merged->known && sees_all;
    note_future_stamp(caller);
    if (type_of(asked->key) == REGISTER) attempt_begins(caller, merged);
    /* what goes by another time than the clocks' has no order that all know */
    int64_t now_ns = (int64_t)caller->workload->cluster->now_ns;
    merged->known = merged->known && merged->ahead_ns <= now_ns && adoptable_ns(caller) == now_ns;
    merged->home = is_at_home(caller, merged);
    merged->equal = false;
    merged->machine = caller->machine;
    merged->place = place_of(caller);
    merged->writes++;
    merged->under_way++;
    merged->ends = merges_of(caller)->ending;
    merged->removed = merged->removed || asked->deletes;
    merged->additions += asked->number != 0;
    *(asked->number > 0 ? &merged->more : &merged->less) += asked->number;
    *(asked->deletes ? &merged->taken : &merged->tried) |= asked->members;
}

static bool is_everywhere(const struct caller *caller);

void merges_draw(struct caller *caller)
{
    struct merges *merges = merges_of(caller);
    struct prng *prng = &caller->workload->prng;
    struct asked_merge *asked = &caller->merge;
    char name[NAME_SIZE];
    *asked = (struct asked_merge){.key = merges->ending ? draw_last_key(caller) : draw_key(caller)};
    struct merged *merged = &merges->keys.at[asked->key];
    enum merge_type type = type_of(asked->key);
    asked->writes = merges->ending ? merges->next < merges->keys.count : prng_chance(prng, 2, 3);
    uint64_t what = prng_below(prng, 8);
    (void)name_of(asked->key, name);
    if (!asked->writes)
        command_write_words(
            &caller->commands, (const char *[]){type == SET ? "SMEMBERS" : "GET", name, NULL});
    else if (type == REGISTER)
        ask_register(caller, name, what);
    else if (type == COUNTER)
        ask_counter(caller, name, what);
    else
        ask_set(caller, name, what);
    asked->seen_writes = merged->writes;
    asked->was_alone = merged->under_way == 0;
    asked->had_copy = place_of(caller) != 0;
    asked->knows_time = stats_of(caller).knows_time;
    if (asked->writes) write_begins(caller, merged);
    /* a read at that machine has to show it, if nobody writes meanwhile */
    asked->shows =
        !asked->writes && merged->known && merged->under_way == 0 && is_at_home(caller, merged);
    asked->there = !asked->writes && !merged->removed && is_everywhere(caller);
    caller->parts[caller->part_count++] = (struct part){.kind = PART_MERGE};
}

/* ---- answers ---- */

static bool see_value(enum merge_type type, struct bytes text, struct view *view)
{
    char at[VALUE_TEXT];
    if (text.size >= sizeof at) return false;
    memcpy(at, text.at, text.size);
    at[text.size] = '\0';
    view->number = strtoll(at, NULL, 10);
    if (type == REGISTER) value_text(view->number, at);
    return type == COUNTER || bytes_equal(text, bytes_of_text(at));
}

static bool see_member(struct view *view, struct bytes member)
{
    char at[8] = "";
    if (member.size < 2 || member.size >= sizeof at) return false;
    memcpy(at, member.at, member.size);
    view->members |= 1u << strtoul(at + 1, NULL, 10) % 32;
    return true;
}

static bool take_view(enum merge_type type, struct bytes *answer, struct view *view)
{
    struct answer_piece piece, member;
    *view = (struct view){0};
    if (type != SET) {
        if (command_take(answer, ANSWER_NOTHING, &piece)) return true;
        return command_take(answer, ANSWER_BYTES, &piece) && see_value(type, piece.text, view);
    }
    if (!command_take(answer, ANSWER_ARRAY, &piece)) return false;
    for (int64_t i = 0; i < piece.number; i++) {
        if (!command_take(answer, ANSWER_BYTES, &member) || !see_member(view, member.text))
            return false;
    }
    return true;
}

static void complain(struct sim_cluster *cluster, uint32_t key, const struct view *view,
    const char *where, const char *why)
{
    const struct merged *merged = &cluster->merges->keys.at[key];
    char name[NAME_SIZE];
    (void)name_of(key, name);
    sim_cluster_violation(cluster,
        "%s is %lld, members %x, %s: %s (%u writes; known: %d, %lld, members %x; sum %lld, less "
        "%lld, more %lld; "
        "added %x, removed %x)",
        name, (long long)view->number, view->members, where, why, merged->writes, merged->known,
        (long long)merged->now.number, merged->now.members, (long long)merged->sum,
        (long long)merged->less, (long long)merged->more, merged->added, merged->taken);
}

/* What is wrong with it wherever it is seen; NULL: nothing. */
static const char *impossible(
    enum merge_type type, const struct merged *merged, const struct view *view)
{
    if (type == REGISTER && view->number > merged->writes) return "nobody wrote that";
    if ((view->members & ~merged->tried) != 0) return "it has members that nobody added";
    return NULL;
}

static bool is_same(const struct view *a, const struct view *b)
{
    return a->number == b->number && a->members == b->members;
}

static void judge_read(struct caller *caller, const struct view *view)
{
    const struct asked_merge *asked = &caller->merge;
    const struct merged *merged = &merges_of(caller)->keys.at[asked->key];
    const char *why = impossible(type_of(asked->key), merged, view);
    bool exact = asked->shows && merged->writes == asked->seen_writes && is_at_home(caller, merged);
    if (why == NULL && exact && !is_same(view, &merged->now))
        why = "its last write knew of all others, and came to the same machine";
    if (why == NULL && asked->there && !merged->removed && asked->nothing)
        why = "all replicas have something there, and nobody has removed it";
    char where[24];
    snprintf(where, sizeof where, "read at m%u", caller->machine);
    if (why != NULL) complain(caller->workload->cluster, asked->key, view, where, why);
}

/* Who has no copy, and can ask nobody, deletes nothing, and says so. */
static void note_deleted(
    const struct asked_merge *asked, struct merged *merged, enum merge_type type, int64_t count)
{
    int64_t there = type == SET ? __builtin_popcount(merged->now.members & asked->members)
                                : merged->now.number != 0;
    merged->known = merged->known && (merged->place != 0 || count >= there);
}

bool merges_may_refuse(const struct caller *caller)
{
    const struct asked_merge *asked = &caller->merge;
    if (asked->writes && !asked->knows_time) return true;
    return (!asked->writes || asked->deletes) && (!asked->had_copy || place_of(caller) == 0);
}

static bool is_nothing(enum merge_type type, struct bytes answer)
{
    struct answer_piece piece;
    if (type != SET) return command_take(&answer, ANSWER_NOTHING, &piece);
    return command_take(&answer, ANSWER_ARRAY, &piece) && piece.number == 0;
}

bool merges_take(struct caller *caller, struct bytes *answer)
{
    const struct asked_merge *asked = &caller->merge;
    enum merge_type type = type_of(asked->key);
    struct answer_piece piece;
    struct view view;
    if (asked->writes) {
        bool sets = type == REGISTER && !asked->deletes;
        if (!command_take(answer, sets ? ANSWER_STATUS : ANSWER_INTEGER, &piece)) return false;
        struct merged *merged = &merges_of(caller)->keys.at[asked->key];
        if (asked->deletes) note_deleted(asked, merged, type, piece.number);
        caller->merge.found = piece.number;
        return true;
    }
    caller->merge.nothing = is_nothing(type, *answer);
    if (!take_view(type, answer, &view)) return false;
    judge_read(caller, &view);
    return true;
}

static void write_counts(const struct asked_merge *asked, struct merged *merged)
{
    struct view *now = &merged->now;
    merged->sum += asked->number;
    now->number = type_of(asked->key) == COUNTER && !asked->deletes ? now->number + asked->number
                                                                    : asked->number;
    if (asked->deletes) {
        now->members &= ~asked->members;
    } else {
        now->members |= asked->members;
        merged->added |= asked->members;
    }
}

/* What it has found is gone. It may have found a part. */
static void counter_is_deleted(
    const struct asked_merge *asked, struct merged *merged, enum history_outcome outcome)
{
    if (outcome == HISTORY_FAILED || (outcome == HISTORY_OK && asked->found == 0)) return;
    bool found_all = asked->sees_all || (merged->additions <= 1 && !merged->deleted);
    bool alone = merged->writes == asked->seen_writes + 1 && asked->was_alone;
    if (outcome != HISTORY_OK || !found_all || !alone || merged->more != 0 || merged->less != 0)
        merged->vague = true;
    merged->deleted = true;
    merged->sum = merged->additions = 0;
}

void merges_end(struct caller *caller, enum history_outcome outcome)
{
    const struct asked_merge *asked = &caller->merge;
    struct merges *merges = merges_of(caller);
    struct merged *merged = &merges->keys.at[asked->key];
    uint64_t *seen = caller->workload->cluster->result->seen;
    seen[SIM_SEEN_MERGES] += outcome == HISTORY_OK;
    if (!asked->writes) return;
    merged->under_way--;
    merged->ended_ns = caller->workload->cluster->now_ns;
    merged->known = merged->known && outcome != HISTORY_UNKNOWN &&
        (merged->place == place_of(caller) || merges->ending);
    if (outcome != HISTORY_UNKNOWN)
        *(asked->number > 0 ? &merged->more : &merged->less) -= asked->number;
    if (type_of(asked->key) == REGISTER) attempt_ends(caller, merged, outcome);
    if (type_of(asked->key) == COUNTER && asked->deletes)
        counter_is_deleted(asked, merged, outcome);
    if (outcome == HISTORY_OK) write_counts(asked, merged);
    if (!merged->ends) return;
    merged->ended += outcome != HISTORY_FAILED;
    merged->ends = false;
    if (merges->next > asked->key) merges->next = asked->key;
}

/* ---- at the end ---- */

/* The machine's record of the key, until engine_read_done(). */
static enum err record_at(
    const struct machine *machine, uint16_t range, uint32_t key, struct value *value_out)
{
    uint8_t stored[2 + NAME_SIZE];
    char name[NAME_SIZE];
    struct bytes text = name_of(key, name);
    store_u16_be(stored, MADE_BUCKET);
    memcpy(stored + 2, text.at, text.size);
    return node_get_in(machine->node, NODE_COMMITTED, node_local_range(machine->node), range,
        bytes_of(stored, 2 + text.size), value_out);
}

/* False: the machine has no record of the key. */
static bool look_at(struct machine *machine, uint16_t range, uint32_t key, struct view *view)
{
    struct node *node = machine->node;
    struct value value;
    struct record record;
    *view = (struct view){0};
    enum err err = record_at(machine, range, key, &value);
    if (err == OK) err = record_get(value.bytes, &record);
    bool sound = err == OK || err == ERR_NOT_FOUND;
    switch (err == OK ? record_type(value.bytes, node_now_ms(node)) : RECORD_NOTHING) {
    case RECORD_VALUE:
        sound = see_value(type_of(key), record.value, view);
        break;
    case RECORD_COUNTER:
        view->number = counter_value(value.bytes);
        break;
    case RECORD_SET:
        for (struct bytes rest = set_members(value.bytes), member; set_next(&rest, &member);) {
            if (!see_member(view, member)) break;
        }
        break;
    case RECORD_NOTHING:
        break;
    }
    engine_read_done(node_engine(node));
    char name[NAME_SIZE];
    (void)name_of(key, name);
    if (!sound)
        sim_cluster_violation(
            machine->cluster, "%s cannot be read on m%u: %s", name, machine->index, err_name(err));
    return err == OK;
}

/* One machine's record says something of the key that the other one's does not. */
static bool says_more(
    const struct machine *machine, const struct machine *other, uint16_t range, uint32_t key)
{
    struct value value;
    struct buffer record = {0}, both = {0};
    bool has = record_at(machine, range, key, &value) == OK;
    if (has) ASSERT(buffer_append(&record, value.bytes.at, value.bytes.size) == OK);
    engine_read_done(node_engine(machine->node));
    bool theirs = record_at(other, range, key, &value) == OK;
    ASSERT(
        record_merge(theirs ? value.bytes : (struct bytes){0}, buffer_view(&record), &both) == OK);
    engine_read_done(node_engine(other->node));
    bool more = both.size > 0;
    buffer_deinit(&record);
    buffer_deinit(&both);
    return more;
}

/* A machine without a vote has taken writes, or had a vote, and a replica does not have them. */
static struct machine *keeper(
    struct sim_cluster *cluster, const struct node_range *status, uint16_t range, uint32_t key)
{
    const struct machine *replica = monitor_machine_of(cluster, status->replicas[0].number);
    if (replica == NULL || replica->node == NULL) return NULL; /* which is told below */
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        struct machine *machine = &cluster->machines[i];
        if (machine->node != NULL && !is_replica(status, machine) &&
            says_more(machine, replica, range, key))
            return machine;
    }
    return NULL;
}

/* What all replicas of the key show; false: not the same. */
static bool look_everywhere(
    struct sim_cluster *cluster, uint32_t key, struct view *view, char *why, size_t why_size)
{
    struct node_range status;
    struct machine *first = NULL;
    char name[NAME_SIZE];
    uint16_t range = map_range(name_of(key, name), cluster->ranges);
    bool any = false;
    snprintf(why, why_size, "%s: range %u has no leader", name, range);
    if (cluster_leader(cluster, range, &status) == NULL) return false;
    const struct machine *outside = keeper(cluster, &status, range, key);
    if (outside != NULL) {
        snprintf(why, why_size, "%s: m%u has no vote, and knows more than who has", name,
            outside->index);
        return false;
    }
    for (uint32_t i = 0; i < status.replica_count; i++) {
        struct machine *machine = monitor_machine_of(cluster, status.replicas[i].number);
        struct view other;
        snprintf(why, why_size, "%s: a replica is away", name);
        if (machine == NULL || machine->node == NULL) return false;
        any = look_at(machine, range, key, &other) || any;
        if (first == NULL) {
            first = machine;
            *view = other;
        }
        snprintf(why, why_size, "%s is %lld, members %x, on m%u, and %lld, members %x, on m%u",
            name, (long long)view->number, view->members, first->index, (long long)other.number,
            other.members, machine->index);
        if (!is_same(view, &other)) return false;
        /* who removes a member removes what the replica knows of, which may be one of two additions */
        bool shows = other.number != 0 || other.members != 0;
        if (shows &&
            (says_more(machine, first, range, key) || says_more(first, machine, range, key)))
            return false;
    }
    cluster->result->seen[SIM_SEEN_FORGOTTEN] += !any && cluster->merges->ending;
    return true;
}

static bool has_something(const struct machine *machine, uint16_t range, uint32_t key)
{
    struct value value;
    if (machine == NULL || machine->node == NULL) return false;
    bool has = record_at(machine, range, key, &value) == OK &&
        record_type(value.bytes, node_now_ms(machine->node)) != RECORD_NOTHING;
    engine_read_done(node_engine(machine->node));
    return has;
}

/* All replicas have something of the key, and so has the caller's machine, if it takes itself for one: it may have been
 * left out, and not know it yet. */
static bool is_everywhere(const struct caller *caller)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    uint32_t key = caller->merge.key;
    struct node_range status;
    char name[NAME_SIZE];
    uint16_t range = map_range(name_of(key, name), cluster->ranges);
    if (cluster_leader(cluster, range, &status) == NULL) return false;
    for (uint32_t i = 0; i < status.replica_count; i++) {
        if (!has_something(monitor_machine_of(cluster, status.replicas[i].number), range, key))
            return false;
    }
    return status.replica_count > 0 &&
        (place_of(caller) == 0 || has_something(&cluster->machines[caller->machine], range, key));
}

/* A stamp that is more than 500 ms ahead of a node's clock raises that node's later stamps only through the key's
 * record. A node without a replica drops the record once it has handed it over, and may not find it again. */
static bool may_miss_own_stamp(const struct attempt *earlier, const struct attempt *later)
{
    return !later->had_copy && earlier->most_ns - later->least_ns > BOUND_NS;
}

/* Something was written behind it, and has the newer stamp. */
static bool is_overwritten(const struct merged *merged, const struct attempt *attempt)
{
    for (size_t i = 0; i < merged->attempts.count; i++) {
        const struct attempt *later = &merged->attempts.at[i];
        bool is_later = later->counts && later->began_ns > attempt->ended_ns;
        /* a right clock is ahead, too, if most others are late */
        bool was_ahead =
            attempt->most_ns > (int64_t)attempt->ended_ns || later->returned_ns > attempt->ended_ns;
        if (is_later &&
            ((later->least_ns > attempt->most_ns && later->least_ns > merged->ahead_ns) ||
                (later->machine == attempt->machine && !was_ahead &&
                    !may_miss_own_stamp(attempt, later))))
            return true;
    }
    return false;
}

/* Some write that counts explains what the register shows. */
static bool is_explained(const struct merged *merged, int64_t number)
{
    bool written = false;
    for (size_t i = 0; i < merged->attempts.count; i++) {
        const struct attempt *attempt = &merged->attempts.at[i];
        written = written || (attempt->counts && attempt->number != 0);
        if (attempt->number == number && !attempt->fails && !is_overwritten(merged, attempt))
            return true;
    }
    return number == 0 && !written;
}

static const char *unexplained(
    enum merge_type type, const struct merged *merged, const struct view *view)
{
    const char *why = impossible(type, merged, view);
    if (why != NULL) return why;
    if (type == REGISTER && !is_explained(merged, view->number))
        return "something was written after that";
    if (type == COUNTER && !merged->vague &&
        (view->number < merged->sum + merged->less || view->number > merged->sum + merged->more))
        return "that is not the sum of its changes";
    if ((merged->added & ~merged->taken & ~view->members) != 0)
        return "it lacks members that nobody has removed";
    if (merged->known && !is_same(view, &merged->now)) return "its last write knew of all others";
    return NULL;
}

/* Some machine has yet to hand records over, perhaps one without a vote. */
static bool has_hints(const struct sim_cluster *cluster, char *why, size_t why_size)
{
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        struct leaderless_stats stats = {0};
        if (leaderless_of(&machine->op) != NULL)
            leaderless_stats(leaderless_of(&machine->op), &stats);
        snprintf(why, why_size, "m%u has %llu hints", i, (unsigned long long)stats.hints);
        if (stats.hints > 0) return true;
    }
    return false;
}

bool merges_agree(struct sim_cluster *cluster, char *why, size_t why_size)
{
    struct merges *merges = cluster->merges;
    struct view view;
    if (has_hints(cluster, why, why_size)) return false;
    for (uint32_t key = 0; key < merges->keys.count; key++) {
        if (merges->keys.at[key].writes > 0 && !look_everywhere(cluster, key, &view, why, why_size))
            return false;
    }
    return true;
}

void merges_check(struct sim_cluster *cluster)
{
    struct merges *merges = cluster->merges;
    for (uint32_t key = 0; key < merges->keys.count; key++) {
        struct merged *merged = &merges->keys.at[key];
        struct view view;
        char why[200];
        if (merged->writes == 0 || !look_everywhere(cluster, key, &view, why, sizeof why)) continue;
        const char *wrong = unexplained(type_of(key), merged, &view);
        if (wrong != NULL) complain(cluster, key, &view, "on all replicas", wrong);
        /* from here on that is what there is */
        merged->known = merged->equal = true;
        merged->now = view;
        merged->sum = view.number;
        merged->more = merged->less = 0;
        merged->vague = false;
    }
}

void merges_end_start(struct merges *merges)
{
    merges->ending = true;
}

bool merges_end_done(const struct merges *merges)
{
    for (size_t i = 0; i < merges->keys.count; i++) {
        if (merges->keys.at[i].writes > 0 && merges->keys.at[i].ended < LAST_WRITES) return false;
    }
    return true;
}

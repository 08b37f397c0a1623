#include "modules/lua/eval_time.h"

#include "base/hash.h"
#include "modules/acl/users.h"

/* Throttling periods add up. A script that has completed on this node is exempt from so many of them. */
enum { RESTS_UNNOTICED = 2 };
/* A repeated throttling and a ban last these multiples of the aborted run. A trial is this fraction of the limit. */
enum { REST_FACTOR = 2, BAR_FACTOR = 4, TRIAL_SHARE = 600 };

/* Asking for processor time is a system call, which most scripts are spared, and others make only so often: in
 * between, time counts as it passes. */
#define MOMENT_NS UINT64_C(250000)
/* No script begins when those of its comers, or all, have had so much of a turn. */
#define TURN_SHARE_NS UINT64_C(10000000)
#define TURN_MAX_NS UINT64_C(100000000)

/* The lowest bits of a standing; the others are of the name. */
enum standing { STANDING_NEW, STANDING_SOUND, STANDING_ENDED, STANDING_BITS };

static uint64_t larger(uint64_t one, uint64_t other)
{
    return one > other ? one : other;
}

static uint64_t limit_ns(const struct op_host *host, struct script_use use)
{
    int64_t own_ms = use.user != NULL ? use.user->acl->script_ms_max : 0;
    return (uint64_t)(own_ms != 0 && own_ms < host->script_timeout_ms ? own_ms
                                                                      : host->script_timeout_ms) *
        1000000;
}

/* The hash includes the limit, so a change of the limit ends the user's throttling and bans. */
static uint64_t user_of(struct op_host *host, struct script_use use)
{
    return hash64(op_hash_seed(host) + limit_ns(host, use),
        bytes_of_text(use.user != NULL ? use.user->name : "default"));
}

/* Returns the user's throttling record, or else the record that ends first. */
static struct rest *rest_of(struct script_time *time, uint64_t user)
{
    struct rest *oldest = time->rests;
    for (struct rest *rest = time->rests; rest < time->rests + RESTS; rest++) {
        if (rest->user == user) return rest;
        if (rest->end_ns < oldest->end_ns) oldest = rest;
    }
    return oldest;
}

static uint64_t *place_of(struct script_time *time, uint64_t name)
{
    return &time->standings[(name >> 32) % STANDINGS];
}

static enum standing standing_of(struct script_time *time, uint64_t name)
{
    uint64_t noted = *place_of(time, name);
    return (noted ^ name) <= STANDING_BITS ? (enum standing)(noted & STANDING_BITS) : STANDING_NEW;
}

static uint64_t command_of(struct op_host *host, struct script_use use)
{
    uint64_t hash = user_of(host, use);
    for (uint32_t i = 1; i < use.argc; i++)
        hash = hash64(hash, use.argv[i]);
    return hash;
}

static uint64_t wait_of(struct op_host *host, struct script_time *time, struct script_use use,
    uint64_t name, uint64_t now_ns)
{
    if (now_ns >= time->end_ns) return 0;
    uint64_t user = user_of(host, use), command = command_of(host, use);
    const struct rest *rest = rest_of(time, user);
    const struct bar *bar = &time->bars[command % BARS];
    uint64_t end_ns = rest->user == user ? rest->end_ns : 0,
             unnoticed_ns = RESTS_UNNOTICED * rest->last_ns;
    if (standing_of(time, name) == STANDING_SOUND)
        end_ns = larger(end_ns, unnoticed_ns) - unnoticed_ns;
    if (bar->command == command) end_ns = larger(end_ns, bar->end_ns);
    return end_ns > now_ns ? end_ns - now_ns : 0;
}

uint64_t time_to_wait(struct op_host *host, struct script_time *time, struct script_use use)
{
    return wait_of(host, time, use, hash64(op_hash_seed(host), use.called), op_clock_ns(host));
}

uint64_t stopwatch_read(struct stopwatch *stopwatch)
{
    const struct op_host *host = stopwatch->host;
    uint64_t passed_ns = op_clock_ns(host) - stopwatch->began_ns;
    if (host->processor_ns == NULL) return stopwatch->spent_ns = passed_ns;
    if (passed_ns - stopwatch->asked_ns >= MOMENT_NS) {
        uint64_t processor_ns = host->processor_ns();
        if (stopwatch->asked_ns == 0) stopwatch->processor_ns = processor_ns;
        stopwatch->asked_ns = passed_ns;
        stopwatch->told_ns = MOMENT_NS + processor_ns - stopwatch->processor_ns;
    }
    uint64_t spent_ns = stopwatch->told_ns + passed_ns - stopwatch->asked_ns;
    if (spent_ns < stopwatch->spent_ns) spent_ns = stopwatch->spent_ns;
    return stopwatch->spent_ns = spent_ns;
}

static uint64_t on_clock(void *ctx)
{
    return stopwatch_read(ctx);
}

void stopwatch_begin(struct stopwatch *stopwatch, struct op_host *host, struct script_time *time,
    struct script_use use)
{
    uint64_t now_ns = op_clock_ns(host), name = hash64(op_hash_seed(host), use.called);
    uint64_t whole_ns = limit_ns(host, use), trial_ns = larger(TRIAL_NS, whole_ns / TRIAL_SHARE);
    *stopwatch = (struct stopwatch){.clock = {.ctx = stopwatch, .monotonic_ns = on_clock},
        .host = host,
        .use = use,
        .name = name,
        .allowed_ns = wait_of(host, time, use, name, now_ns) > 0 ? trial_ns : whole_ns,
        .whole_ns = whole_ns,
        .trial_ns = trial_ns,
        .began_ns = now_ns};
}

void stopwatch_share(struct stopwatch *stopwatch, uint64_t most_ns, uint64_t spent_ns)
{
    uint64_t left_ns = most_ns > spent_ns ? most_ns - spent_ns : 0;
    if (left_ns < stopwatch->whole_ns) stopwatch->whole_ns = left_ns;
    if (left_ns < stopwatch->allowed_ns) stopwatch->allowed_ns = left_ns;
}

void stopwatch_extend(struct stopwatch *stopwatch, uint64_t more_ns)
{
    if (stopwatch->allowed_ns == stopwatch->whole_ns) return;
    uint64_t allowed_ns = stopwatch->trial_ns + more_ns;
    stopwatch->allowed_ns = allowed_ns < stopwatch->whole_ns ? allowed_ns : stopwatch->whole_ns - 1;
}

bool stopwatch_was_tried(const struct stopwatch *stopwatch)
{
    return stopwatch->allowed_ns < stopwatch->whole_ns && stopwatch->spent_ns >= MOMENT_NS;
}

static void begin_rest(const struct stopwatch *stopwatch, struct script_time *time)
{
    struct op_host *host = stopwatch->host;
    uint64_t now_ns = op_clock_ns(host);
    uint64_t user = user_of(host, stopwatch->use), command = command_of(host, stopwatch->use);
    struct rest *rest = rest_of(time, user);
    if (rest->user != user) *rest = (struct rest){.user = user};
    bool repeats = now_ns - stopwatch->spent_ns < rest->warned_until_ns;
    rest->last_ns = larger(REST_NS, repeats ? REST_FACTOR * stopwatch->spent_ns : 0);
    rest->end_ns = larger(rest->end_ns, now_ns) + rest->last_ns;
    rest->warned_until_ns = now_ns + larger(BARRED_NS, BAR_FACTOR * stopwatch->spent_ns);
    time->end_ns = larger(time->end_ns, rest->end_ns);
    if (stopwatch->spent_ns < limit_ns(host, stopwatch->use)) return;
    time->bars[command % BARS] = (struct bar){.command = command, .end_ns = rest->warned_until_ns};
    time->end_ns = larger(time->end_ns, rest->warned_until_ns);
}

static void follow_turn(const struct op_host *host, struct script_time *time)
{
    uint64_t turn_ns = op_turn_ns(host);
    if (time->turn_ns == turn_ns) return;
    time->turn_ns = turn_ns;
    time->turn_spent_ns = 0;
    memset(time->comer_spent_ns, 0, sizeof time->comer_spent_ns);
}

uint64_t stopwatch_end(
    struct stopwatch *stopwatch, struct script_time *time, enum stopwatch_end how)
{
    struct op_host *host = stopwatch->host;
    uint64_t name = stopwatch->name & ~(uint64_t)STANDING_BITS;
    uint64_t spent_ns = stopwatch_read(stopwatch);
    follow_turn(host, time);
    time->turn_spent_ns += spent_ns;
    time->comer_spent_ns[time->comer] += spent_ns;
    /* a trial says nothing against a script, and must not keep those waiting who have to */
    if (how == STOPWATCH_EXCEEDED && spent_ns >= MOMENT_NS &&
        stopwatch->allowed_ns == stopwatch->whole_ns) {
        begin_rest(stopwatch, time);
        *place_of(time, name) = name | STANDING_ENDED;
    } else if (how == STOPWATCH_ENDED &&
        (stopwatch->allowed_ns == stopwatch->whole_ns ||
            standing_of(time, name) != STANDING_ENDED)) {
        *place_of(time, name) = name | STANDING_SOUND;
    }
    return spent_ns;
}

bool time_is_over(struct op_host *host, struct script_time *time, enum comer comer)
{
    follow_turn(host, time);
    time->comer = comer;
    if (time->comer_spent_ns[comer] < TURN_SHARE_NS && time->turn_spent_ns < TURN_MAX_NS)
        return false;
    host->wake(host->ctx);
    return true;
}

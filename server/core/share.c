/* Wall-clock time is cheap to read, but includes the time for which the process was descheduled. So a slow run only
 * makes a connection suspect, and its next runs are measured in CPU time, which takes system calls. Neither clock shows
 * the work of other nodes, which is estimated from the number of arguments.
 *
 * Most of a large command's work comes after its run here: the leader evaluates it, and each replica applies it. So
 * the time until the reply is its cost, and the pause starts with the reply. That work also blocks the light clients,
 * which then seem idle. So one recent light command since the previous heavy run is reason enough to pause, and the
 * pause cannot end early while the followers may still be applying the command. */

#include "server/core/share.h"

#include "base/units.h"
#include "server/core/server.h"

enum {
    SLICE_ALONE_US = 2000,
    SLICE_US = 250, /* if another client was active within: */
    COMPANY_US = 100000,
    HEAVY_US = 1000, /* beyond the slice */
    LARGE_US = SLICE_ALONE_US + HEAVY_US, /* a weight that a pipeline's slice does not reach */
    LARGE_COST_MAX = 4, /* times the weight; a later reply has waited for a disk or the network */
    MEASURED_RUNS = 64,
    REST_FACTOR = 3, /* a heavy client gets a quarter of the loop */
    REST_MAX_US = 1000000,
    RECENT_US = 1000000, /* a large command may block a light client for so long */
    QUIET_US = 20000, /* a pause ends when the light clients have been idle for so long */
};

uint64_t share_slice_ns(const struct server *server, uint64_t session_id)
{
    bool alone = server->active_session == session_id &&
        server->now_ns - server->other_active_ns > COMPANY_US * MICROSECOND;
    return (alone ? SLICE_ALONE_US : SLICE_US) * MICROSECOND;
}

bool share_rests(struct server *server, const struct share *share)
{
    uint64_t until_ns = share->must_rest_until_ns;
    if (server->now_ns < server->modest_until_ns && until_ns < share->rests_until_ns)
        until_ns = share->rests_until_ns;
    if (server->now_ns >= until_ns) return false;
    if (server->rest_ends_ns == 0 || until_ns < server->rest_ends_ns)
        server->rest_ends_ns = until_ns;
    return true;
}

/* The commands of light clients also end the pauses that are due, because the loop's ticks are too far apart. */
static void note_modest(struct server *server)
{
    server->modest_runs++;
    server->modest_until_ns = server->now_ns + QUIET_US * MICROSECOND;
    if (server->rest_ends_ns == 0 || server->now_ns < server->rest_ends_ns) return;
    server->rest_ends_ns = 0;
    loop_wake(server->loop);
}

void share_begin(const struct server *server, struct share *share)
{
    share->weight_ns = 0;
    if (share->measured > 0) share->began_ns = server->op.processor_ns();
}

static uint64_t rest_for(uint64_t used_ns)
{
    uint64_t rest_ns = used_ns * REST_FACTOR, most_ns = REST_MAX_US * MICROSECOND;
    return rest_ns < most_ns ? rest_ns : most_ns;
}

void share_end(struct server *server, struct share *share, uint64_t spent_ns)
{
    const uint64_t heavy_ns = (SLICE_US + HEAVY_US) * MICROSECOND;
    spent_ns += share->weight_ns;
    if (share->weight_ns > 0) share->submitted_ns = server->now_ns;
    if (share->measured == 0) {
        if (spent_ns > 0 && spent_ns <= SLICE_US * MICROSECOND) note_modest(server);
        if (spent_ns > heavy_ns && server->op.processor_ns != NULL) share->measured = MEASURED_RUNS;
        share->modest_runs = server->modest_runs;
        return;
    }
    uint64_t used_ns = server->op.processor_ns() - share->began_ns;
    if (used_ns < share->weight_ns) used_ns = share->weight_ns;
    if (used_ns <= heavy_ns) {
        /* the pieces of a long command, or the slices of a transaction, come between those that count */
        if (spent_ns > 0 && spent_ns < SLICE_US * MICROSECOND) share->measured--;
        return;
    }
    uint64_t now_ns = op_clock_ns(&server->op);
    share->measured = MEASURED_RUNS;
    share->rests_until_ns = now_ns + rest_for(used_ns);
    /* this run has blocked the light clients, so its time does not count as their idle time */
    if (server->modest_until_ns > server->now_ns)
        server->modest_until_ns = now_ns + QUIET_US * MICROSECOND;
    bool hurts_others = share->modest_runs != server->modest_runs &&
        server->now_ns < server->modest_until_ns + RECENT_US * MICROSECOND;
    if (hurts_others && share->weight_ns > LARGE_US * MICROSECOND)
        share->large_weight_ns += share->weight_ns;
    share->modest_runs = server->modest_runs;
}

void share_note_reply(const struct server *server, struct share *share)
{
    if (share->large_weight_ns == 0) return;
    uint64_t now_ns = op_clock_ns(&server->op), cost_ns = now_ns - share->submitted_ns;
    if (cost_ns > share->large_weight_ns * LARGE_COST_MAX)
        cost_ns = share->large_weight_ns * LARGE_COST_MAX;
    uint64_t rest_ns = rest_for(cost_ns);
    if (share->rests_until_ns < now_ns + rest_ns) share->rests_until_ns = now_ns + rest_ns;
    share->must_rest_until_ns = now_ns + rest_ns / REST_FACTOR;
    share->large_weight_ns = 0;
}

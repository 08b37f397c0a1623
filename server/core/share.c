/* The wall's clock costs nothing, but it also runs while the process is off its processor. So it only raises the
 * suspicion, and the next runs are measured in processor time, which takes system calls. What other nodes do for a
 * command shows on neither: there its size counts. */

#include "server/core/share.h"

#include "base/units.h"
#include "server/core/server.h"

enum {
    SLICE_ALONE_US = 2000,
    SLICE_US = 250, /* if another client was active within: */
    COMPANY_US = 100000,
    HEAVY_US = 1000, /* beyond the slice */
    MEASURED_RUNS = 64,
    REST_FACTOR = 3, /* it gets a quarter of the loop */
    REST_MAX_US = 1000000,
    QUIET_US = 20000, /* nobody has asked for so long: a rest is of no use */
};

uint64_t share_slice_ns(const struct server *server, uint64_t session_id)
{
    bool alone = server->active_session == session_id &&
        server->now_ns - server->other_active_ns > COMPANY_US * MICROSECOND;
    return (alone ? SLICE_ALONE_US : SLICE_US) * MICROSECOND;
}

bool share_rests(struct server *server, const struct share *share)
{
    if (server->now_ns >= share->rests_until_ns || server->now_ns >= server->modest_until_ns)
        return false;
    if (server->rest_ends_ns == 0 || share->rests_until_ns < server->rest_ends_ns)
        server->rest_ends_ns = share->rests_until_ns;
    return true;
}

/* A rest lasts only while these come, so they are its clock; the loop's ticks are too far apart. */
static void note_modest(struct server *server)
{
    server->modest_until_ns = server->now_ns + QUIET_US * MICROSECOND;
    if (server->rest_ends_ns == 0 || server->now_ns < server->rest_ends_ns) return;
    server->rest_ends_ns = 0;
    loop_wake(server->loop);
}

void share_begin(const struct server *server, struct share *share)
{
    if (share->measured > 0) share->began_ns = server->op.processor_ns();
}

void share_end(struct server *server, struct share *share, uint64_t spent_ns, uint64_t certain_ns)
{
    const uint64_t heavy_ns = (SLICE_US + HEAVY_US) * MICROSECOND;
    if (share->measured == 0) {
        if (spent_ns > 0 && spent_ns <= SLICE_US * MICROSECOND) note_modest(server);
        if (spent_ns > heavy_ns && server->op.processor_ns != NULL) share->measured = MEASURED_RUNS;
        return;
    }
    uint64_t used_ns = server->op.processor_ns() - share->began_ns;
    if (used_ns < certain_ns) used_ns = certain_ns;
    if (used_ns <= heavy_ns) {
        /* the pieces of a long command, or the slices of a transaction, come between those that count */
        if (spent_ns > 0 && spent_ns < SLICE_US * MICROSECOND) share->measured--;
        return;
    }
    uint64_t rest_ns = used_ns * REST_FACTOR, most_ns = REST_MAX_US * MICROSECOND;
    uint64_t now_ns = op_clock_ns(&server->op);
    share->measured = MEASURED_RUNS;
    share->rests_until_ns = now_ns + (rest_ns < most_ns ? rest_ns : most_ns);
    /* the others were not heard meanwhile, which is not to be quiet */
    if (server->modest_until_ns > server->now_ns)
        server->modest_until_ns = now_ns + QUIET_US * MICROSECOND;
}

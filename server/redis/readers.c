#include "server/redis/readers.h"

#include "base/units.h"
#include "exec/dispatch/read_phase.h"
#include "server/redis/session_internal.h"

/* All threads wait for the slowest. So a phase has no more threads than the process has whole CPUs: the kernel would
 * stop one of them in the middle of a job. */
enum err readers_open(struct server *server)
{
    static_assert(IO_THREADS_MAX < (int)READ_PHASE_THREADS_MAX, "the loop takes part too");
    uint64_t least_us = server->config.read_phase_us;
    uint32_t threads = 1 + io_threads_count(server->loop);
    if (least_us != 0 && threads > server->config.whole_cpus) threads = server->config.whole_cpus;
    if (threads < 2 || least_us > UINT64_MAX / MICROSECOND) return OK;
    return read_phases_open(&server->op,
        (struct read_phase_config){.threads = threads, .least_ns = least_us * MICROSECOND});
}

bool readers_join(struct session *session)
{
    struct server *server = session->server;
    const struct user *user = session->client.user;
    /* a rate limit must apply before the work is done, and the replies of a phase take memory */
    bool is_limited = (user != NULL && user->acl->rate_max != 0) || server->paces_input;
    if (is_limited || session->client.is_sentinel ||
        !read_phase_wants(&session->client, &session->conn.queue))
        return false;
    session->flags |= SESSION_PAUSED;
    list_move_last(&server->readers, &session->in_paused);
    return true;
}

static void work(void *host, uint32_t thread)
{
    while (read_phase_step(host, thread)) {
    }
}

void readers_run(struct server *server)
{
    LIST_EACH (&server->readers, struct session, in_paused, session) {
        if (!read_phase_add(
                &session->client, &session->conn.queue, share_slice_ns(server, session->client.id)))
            break;
    }
    uint32_t threads = read_phase_begin(&server->op);
    if (threads > 0) {
        io_threads_run(server->loop, threads, work, &server->op);
        read_phase_end(&server->op);
    }
}

#ifndef SERVER_OBSERVE_REPORT_INTERNAL_H
#define SERVER_OBSERVE_REPORT_INTERNAL_H

#include "base/units.h"
#include "cluster/node/membership/membership.h"
#include "modules/leaderless/leaderless.h"
#include "modules/quota/quota.h"
#include "server/core/server.h"

/* What the reports share: server/observe/{metrics,status,info}.c. They write without looking at errors, and ask the
 * buffer at the end whether it has failed. */

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define U(value) ((unsigned long long)(value)) /* for %llu */

/* What the kernel and the engine say, gathered once a report. */
struct sample {
    const struct op_client *client; /* who asks for INFO */
    struct engine_stats engine;
    uint64_t rss, own_memory, page_cache; /* the first is the sum of the others */
    uint64_t loop_faults; /* major page faults of the event loop */
    uint64_t disk_free, disk_total;
    uint64_t cpu_user_us, cpu_system_us;
    uint64_t uptime_s;
    uint64_t used_memory;
    uint64_t clients; /* of this, in buffers of connections */
    struct quota_figures quota; /* only for INFO: of the bucket of who asks */
    const struct key_counts *key_counts; /* only for INFO keyspace */
};
void sample_take(struct server *server, struct sample *sample);

/* Counts keys by bucket, parts and chores into server->report, unless that was done within the last second. */
void report_count_keys(struct server *server);
/* Of all buckets. */
uint64_t report_all_keys(struct server *server);
const char *report_state_name(enum node_state state);
/* Of buckets of mode quorum. */
struct leaderless_stats report_quorum(const struct server *server);
/* buckets.c: takes the rates of the last seconds, and tells the other members. */
void buckets_tell(struct server *server, double seconds);

enum { MOVES_SHOWN = 1024 };

/* Of a move whose rate is not 0. */
static inline uint64_t move_seconds_left(const struct node_move *move)
{
    return move->bytes_left / move->rate + (move->bytes_left % move->rate != 0);
}

#endif

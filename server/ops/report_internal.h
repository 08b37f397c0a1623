#ifndef SERVER_OPS_REPORT_INTERNAL_H
#define SERVER_OPS_REPORT_INTERNAL_H

#include "cluster/op/host.h"
#include "cluster/op/leaderless.h"
#include "server/ops/server.h"

/* What the reports share: server/ops/{metrics,status,info}.c. */

#define COUNT_OF(array) (sizeof(array) / sizeof((array)[0]))
#define SECOND UINT64_C(1000000000) /* in ns */

/* What the kernel and the engine say, gathered once a report. */
struct sample {
    struct engine_stats engine;
    struct http_stats http;
    uint64_t rss;
    uint64_t disk_free, disk_total;
    uint64_t cpu_user_us, cpu_system_us;
    uint64_t uptime_s;
    uint64_t used_memory;
    uint64_t clients; /* of this, in buffers of connections */
};
void sample_take(struct server *server, struct sample *sample);

/* `out` and the first error; later calls do nothing. */
struct writer {
    struct buffer *out;
    enum err err;
};
void writer_line(struct writer *writer, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

uint64_t report_now_ns(const struct server *server);
/* Counts the keys of each bucket, into server->report, unless that was done within the last second. */
void report_count_keys(struct server *server);
/* Of all buckets. */
uint64_t report_all_keys(struct server *server);
const char *report_state_name(enum node_state state);
/* Of buckets of mode quorum. */
struct leaderless_stats report_quorum(const struct server *server);
/* buckets.c: takes the rates of the last seconds, and tells the other members; metrics */
void buckets_tell(struct server *server, double seconds);
void metrics_buckets(struct writer *writer, const struct server *server);
/* moves.c: further fields of /status, and metrics */
void status_moves(struct writer *writer, struct server *server);
void metrics_moves(struct writer *writer, struct server *server);

#endif

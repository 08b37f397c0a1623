#ifndef SERVER_OBSERVE_SLOWLOG_H
#define SERVER_OBSERVE_SLOWLOG_H

#include "server/core/server.h"

/* The commands of this node's clients that took long, for SLOWLOG and /activity. */

struct slowlog_entry {
    struct list_link link;
    uint64_t id;
    int64_t wall_s;
    uint64_t duration_us;
    uint32_t argc;
    char address[112], name[256];
    struct bytes argv[]; /* shortened as Redis does: 32 arguments of 128 bytes */
};

/* Keeps a slow command in server->slowlog. */
void slowlog_record(struct server *server, const struct call *call, uint64_t duration_us);
/* The same for a command that ran elsewhere: stats_sink.log_slow. */
void slowlog_add(
    void *ctx, const struct op_client *client, uint64_t duration_us, struct bytes arguments);
/* Drops the oldest until there are `most`. */
void slowlog_trim(struct server *server, uint32_t most);

#endif

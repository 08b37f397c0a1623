#ifndef SERVER_OBSERVE_ACTIVITY_H
#define SERVER_OBSERVE_ACTIVITY_H

#include "base/codec.h"
#include "server/core/server.h"
#include "server/observe/hitters.h"

/* What is busy and what is slow on this node in the last seconds: GET /activity.
 *
 * Ranges, keys and clients are counted where the client is, and the time of a command where it runs. So each is counted
 * once, and the figures of all nodes add up. Counting begins with a request, and stops ACTIVITY_LASTS_S after the last
 * one. */

enum { ACTIVITY_SLICES = 5, ACTIVITY_LASTS_S = 120 };

struct command_time {
    uint64_t calls, ns, longest_ns;
};

/* The counts of about one second. */
struct activity_slice {
    uint64_t began_ns; /* 0: it is not in use, and empty */
    struct sampler sampler; /* of the commands that clients give */
    struct hits *ranges; /* by their ids */
    struct command_time *commands; /* as in command_table() */
};

/* The names in the summaries are texts, each with its NUL, and then bytes: bucket and key; protocol, address, user and
 * the client's name. */
struct activity {
    struct activity_slice *now;
    struct activity_slice slices[ACTIVITY_SLICES];
    struct hitters keys[ACTIVITY_SLICES], clients[ACTIVITY_SLICES];
    const struct command *table; /* command_table() */
    uint32_t command_count, range_count;
    uint64_t asked_ns;
    struct buffer name; /* scratch space for building a name */
};

/* Call for each request: starts counting if it is off, and drops old counts. ERR_NOMEM. */
enum err activity_open(struct server *server) MUST_CHECK;
void activity_close(struct server *server);
/* Once a second. */
void activity_tick(struct server *server);
/* Call when server->monitor_given has changed, because MONITOR and this module share op_host.given. */
void activity_listen(struct server *server);

static inline void activity_ran(
    struct activity *activity, const struct command *command, uint64_t spent_ns)
{
    struct command_time *time = &activity->now->commands[command - activity->table];
    time->calls++;
    time->ns += spent_ns;
    if (spent_ns > time->longest_ns) time->longest_ns = spent_ns;
}

/* ---- server/observe/activity_report.c ---- */

/* Returns a bit for each list of the report that the client may see. */
uint8_t activity_lists_for(const struct op_client *client);
/* Appends one line of JSON, with null in place of the other lists. */
enum err report_activity(struct server *server, uint8_t visible, struct buffer *out) MUST_CHECK;

/* ---- server/observe/activity_poll.c ---- */

/* Appends {"nodes":[...]} with the report of each member that answers within a second. done() is called in a later
 * turn, unless the client closes first; `out` must last until then. ERR_NOMEM. */
enum err activity_poll(struct server *server, struct op_client *client, struct buffer *out,
    void (*done)(struct op_client *client)) MUST_CHECK;
/* Takes a message of another member, whose type is SHARED_ACTIVITY or higher. */
void activity_receive(
    struct server *server, uint16_t from, uint8_t type, struct codec_reader *reader);

#endif

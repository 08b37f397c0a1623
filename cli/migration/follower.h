#ifndef CLI_MIGRATION_FOLLOWER_H
#define CLI_MIGRATION_FOLLOWER_H

#include <stdlib.h>

#include "cli/migration/load.h"
#include "cli/migration/monitor.h"

/* A replica of all shards of a source, which stores what it gets in the target. It also carries out the switch
 * (promote.c), since only it has the source's password. `duramen follow --promote` asks for that through the cluster.
 *
 * Errors are as in load.h. ERR_GAP: a new full copy is needed. */

/* The first letter of a request, which its id follows. */
enum { REQUEST_SWITCH = 's', REQUEST_PAUSE_AND_SWITCH = 'p', REQUEST_EXIT = 'x' };

/* The id of the current request; 0: there is none. */
static inline uint64_t request_id(const struct target *target)
{
    return target->request[0] != '\0' ? strtoull(target->request + 1, NULL, 10) : 0;
}

enum { PAUSED_BY_SWITCH, PAUSED_BEFORE };

struct feed {
    struct follower *follower;
    struct source_link link;
    struct monitor monitor;
    struct replay replay;
    struct client_resp control; /* for ordinary commands */
    uint64_t room; /* during the switch: free bytes until its master reaches maxmemory */
    /* The link had received up to `sampled` at `sampled_s`. All that it had at `current_s` is committed. */
    uint64_t sampled;
    double sampled_s, current_s;
};

struct follower {
    struct loader loader; /* must be the first member */
    struct target target;
    struct source_server server;
    int own_request; /* it runs only for this request, and takes no full copy; or 0 */
    bool restarts; /* it takes a full copy even if it could resume */
    bool drops_functions; /* the cluster has no functions, or the user has agreed to drop them */
    bool is_first_copy;
    bool awaits_copy; /* the buckets keep the old copy until the new one has arrived */
    struct address master; /* of the first shard */
    struct client_resp
        first; /* the connection that a link takes over; its last reply is that of INFO */
    struct topology topology;
    size_t count; /* of shards */
    struct feed *feeds;
    struct shard_position *positions;
    int event;
    struct buffer answer; /* the reply to the last request */
    bool has_yielded; /* it has obeyed REQUEST_EXIT */
    double polled_s, shown_s;
    /* During the switch: */
    struct key_set paused; /* addresses, with PAUSED_BY_SWITCH or PAUSED_BEFORE */
    bool lengthens_pauses; /* nodes that were paused before may be paused for a day */
    int64_t clock_ahead_ms; /* of the source */
    uint64_t expiries; /* among the writes of the streams */
    bool
        has_spared_source; /* an element was not compared, because the source has no memory for a copy */
};

/* Follows until a signal, a request or a failure ends it. The target is open. False: an error was printed. */
bool follower_run(struct follower *self);
/* Commits the commands that have arrived from one shard, for a moment, but none beyond the offset `limit`. */
enum err follower_apply(struct follower *self, size_t index, uint64_t limit) MUST_CHECK;
/* Measures and reports the lag, and looks for requests. `waits`: first waits a moment for the links. */
enum err follower_tick(struct follower *self, bool waits) MUST_CHECK;
/* Calls follower_apply() for all shards, and follower_tick(). */
enum err follower_step(struct follower *self, bool waits) MUST_CHECK;
/* Reads the topology through a feed's control connection. ERR_AGAIN: that has failed. ERR_CLOSED: slots are migrating
 * or have moved, which ends the follower. */
enum err follower_check_slots(struct follower *self, struct feed *feed) MUST_CHECK;

/* promote.c. Runs the switch, and replies to the request in the record. The record has MIGRATION_NONE if the buckets
 * are open now. The reply is a text; after a switch, a zero byte and the bytes of settings_fetch() follow. */
enum err follower_promote(struct follower *self, bool pauses, uint64_t id) MUST_CHECK;

/* Sets the reply that refuses the switch. Returns ERR_AGAIN. */
enum err follower_refuse(struct follower *self, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* settings.c. Appends the settings of the source, read through the feeds' control connections. */
void settings_fetch(struct follower *self, struct buffer *out);
/* After the switch: appends lines about the fetched settings that differ in the cluster, and with `carries` sets them
 * there. Adds the fields of docs/schemas/follow.json to `result`. */
void settings_compare(
    struct target *target, struct bytes fetched, bool carries, struct buffer *text, json_t *result);

/* pause.c. ERR_AGAIN: the function has refused the switch.
 *
 * Pauses writes, and adds the node to `paused`. A brief pause ends by itself if this process dies. */
enum err pause_node(struct follower *self, struct client_resp *node, bool for_a_day) MUST_CHECK;
/* Pauses the replicas of all masters for a day, or only checks that this will work. */
enum err pause_replicas(struct follower *self, bool only_checks) MUST_CHECK;
/* Ends the pauses. Nodes that do not respond, or were paused before, stay in `paused`. */
void pause_undo(struct follower *self);

/* compare.c. Says for each key whether it differs between the two sides at this moment.
 * ERR_AGAIN: the source has failed, and feed->control.detail says why. */
enum { COMPARED_MAX = 512 };
enum err compare_keys(struct feed *feed, uint64_t database, const struct bytes *keys, size_t count,
    bool *differ_out) MUST_CHECK;
/* Returns how many bytes of replies the source may be asked for at once. */
size_t compare_window(const struct feed *feed);
/* For target.inspect, with the follower as `ctx`: counts the commands that only remove what has expired. */
bool compare_count_expiries(void *ctx, struct bytes commands);

#endif

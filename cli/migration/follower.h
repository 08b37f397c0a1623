#ifndef CLI_MIGRATION_FOLLOWER_H
#define CLI_MIGRATION_FOLLOWER_H

#include <stdlib.h>

#include "cli/migration/link.h"
#include "cli/migration/load.h"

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

struct feed {
    struct follower *follower;
    struct source_link link;
    struct replay replay;
    struct client_resp control; /* for ordinary commands */
    /* The link had received up to `sampled` at `sampled_s`. All that it had at `current_s` is committed. */
    uint64_t sampled;
    double sampled_s, current_s;
};

struct follower {
    struct loader loader; /* first */
    struct target target;
    struct source_server server;
    int own_request; /* it runs only for this request, and takes no full copy; or 0 */
    bool restarts; /* it takes a full copy even if it could resume */
    bool is_first_copy;
    struct client_resp
        first; /* the connection that a link takes over; its last reply is that of INFO */
    struct topology topology;
    size_t count; /* of shards */
    struct feed *feeds;
    struct shard_position *positions;
    int event;
    struct buffer answer; /* to the last request */
    bool has_yielded; /* to REQUEST_EXIT */
    double polled_s, shown_s, checked_s;
};

/* Follows until a signal, a request or a failure ends it. The target is open. False: it has complained. */
bool follower_run(struct follower *self);
/* Commits the commands that have arrived from one shard, for a moment, but none behind the offset `limit`. */
enum err follower_apply(struct follower *self, size_t index, uint64_t limit) MUST_CHECK;
/* Measures and reports the lag, and looks for requests. `waits`: first waits a moment for the links. */
enum err follower_tick(struct follower *self, bool waits) MUST_CHECK;
/* Both of these, for all shards. */
enum err follower_step(struct follower *self, bool waits) MUST_CHECK;
/* Reads the topology through a feed's control connection. ERR_AGAIN: that has failed. A migration of slots ends it. */
enum err follower_check_slots(struct follower *self, struct feed *feed) MUST_CHECK;

/* promote.c. Answers the request in the record, which has MIGRATION_NONE if the buckets are open now. */
enum err follower_promote(struct follower *self, bool pauses, uint64_t id) MUST_CHECK;

/* compare.c. Says for each key whether it differs between the two sides at this moment.
 * ERR_AGAIN: the source has failed, and source->detail says why. */
enum { COMPARED_MAX = 512 };
enum err compare_keys(struct client_resp *source, struct target *target, uint64_t database,
    const struct bytes *keys, size_t count, bool *differ_out) MUST_CHECK;

#endif

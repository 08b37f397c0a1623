#ifndef EXEC_CALL_WATCH_H
#define EXEC_CALL_WATCH_H

#include "cluster/node/buckets/bucket.h"
#include "exec/call/host.h"

/* Keys that clients WATCH, here or through another node. */

/* Watches keys that this node leads, and adds to *watched how many were new. False: no memory for the rest. */
bool watch_keys(
    struct op_client *client, uint32_t count, const struct bytes *keys, uint32_t *watched);
/* Adds a key whose version another node will report. NULL: it is watched already, or (*failed_out) no memory. */
struct watched_key *watch_remote(struct op_client *client, struct bytes key, bool *failed_out);
/* Unwatches the `newest` most recently watched keys. */
void watch_forget(struct op_client *client, uint32_t newest);
/* Unwatches all keys at once. If there are very many, their memory is freed in later turns. */
void watch_forget_all(struct op_client *client);
/* Makes the client's next EXEC fail as if a watched key had changed. The client must watch at least one key. */
void watch_spoil(struct op_client *client);
/* Returns whether one of the client's keys was written since its WATCH. */
bool watched_changed(const struct op_client *client);
/* Returns whether the bucket of one of the client's keys has lost its id. */
bool watched_bucket_is_gone(const struct op_client *client);
/* Of this node's clients. A key counts once for each client that watches it. */
struct watch_counts {
    uint64_t clients, keys;
};
struct watch_counts watch_counts(const struct op_host *host);
/* Adds the buckets in which this node's clients watch keys. */
void watch_add_buckets(const struct op_host *host, struct bucket_set *set);
/* Returns whether this node cannot check one of the keys by its version or by the table of absent keys. */
bool watched_are_lost(const struct op_client *client);
/* Call when an EXEC found its keys unchanged, but was aborted to run again: its own writes must not count as
 * changes. */
void watched_restore(struct op_client *client);

/* Watches an absent key for a client of another node, and returns a token; 0: no memory. */
uint64_t watch_absent(struct op_host *host, uint16_t bucket, struct bytes key);
/* From best to worst. WATCH_LOST: this node has not seen all writes since the WATCH. */
enum watch_state { WATCH_SAME, WATCH_LOST, WATCH_CHANGED };
/* Returns the state of the watch with this token, for a key that is absent now as well. */
enum watch_state watch_check_absent(
    struct op_host *host, uint64_t token, uint16_t bucket, struct bytes key);
/* As watched_restore(), for one key. */
void watch_restore(struct op_host *host, uint64_t token);

/* Returns the version of a key as a transaction sees it; 0: absent. A damaged value counts as a version of its own, so
 * that the commands of the transaction hit the damage and report it. */
uint64_t watch_version(struct node *node, uint16_t bucket, struct bytes key);
/* Returns the point at which a watch begins. Call it at the leader, with the key's current version. */
struct watch_point watch_point_now(
    struct node *node, uint16_t bucket, struct bytes key, uint64_t version);
/* Returns whether the key's bucket was regrouped since the WATCH, which gave all keys new versions. */
static inline bool watch_has_moved(const struct node *node, const struct watched_key *key)
{
    return key->point.switched < node_bucket_switched(node, key->bucket);
}
/* Marks the watches of an absent key; false: it has none. Needed for writes that bypass call_put(). */
bool watch_touch(struct op_host *host, uint16_t bucket, struct bytes key);
extern struct module watch_module;

#endif

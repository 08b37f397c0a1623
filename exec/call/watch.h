#ifndef EXEC_CALL_WATCH_H
#define EXEC_CALL_WATCH_H

#include "exec/call/host.h"

/* Keys that clients WATCH, here or through another node. */

/* Watches keys that this node leads, and adds to *watched how many were new. False: no memory for the rest. */
bool watch_keys(
    struct op_client *client, uint32_t count, const struct bytes *keys, uint32_t *watched);
/* Enters a key whose version another node will tell. NULL: watched already, or (*failed_out) no memory. */
struct watched_key *watch_remote(struct op_client *client, struct bytes key, bool *failed_out);
/* Forgets the newest so many watched keys. */
void watch_forget(struct op_client *client, uint32_t newest);
/* Forgets all at once; the memory of very many is freed in later turns. */
void watch_forget_all(struct op_client *client);
/* The client watches something, and its next EXEC is to find it changed. */
void watch_spoil(struct op_client *client);
/* One of the client's keys was written since. */
bool watched_changed(const struct op_client *client);
/* This node cannot judge one of them by its version or its table of absent keys. */
bool watched_are_lost(const struct op_client *client);
/* The client's EXEC found its keys unchanged, and was aborted to run again: its own writes do not count as changes. */
void watched_restore(struct op_client *client);

/* Watches an absent key for a client of another node, and returns a token; 0: no memory. */
uint64_t watch_absent(struct op_host *host, uint16_t bucket, struct bytes key);
/* From best to worst. WATCH_LOST: this node has not seen all writes since the WATCH. */
enum watch_state { WATCH_SAME, WATCH_LOST, WATCH_CHANGED };
/* For the key of that token, which is absent again. */
enum watch_state watch_check_absent(
    struct op_host *host, uint64_t token, uint16_t bucket, struct bytes key);
/* As watched_restore(), for one key. */
void watch_restore(struct op_host *host, uint64_t token);

/* Returns the version of a key as a transaction sees it; 0: absent. A damaged value counts as a version of its own, so
 * that the commands of the transaction meet it and answer. */
uint64_t watch_version(struct node *node, uint16_t bucket, struct bytes key);
/* At the leader, for a key with that version. */
struct watch_point watch_point_now(
    struct node *node, uint16_t bucket, struct bytes key, uint64_t version);
/* The key's bucket has been regrouped since the WATCH, which gave all keys new versions. */
static inline bool watch_has_moved(const struct node *node, const struct watched_key *key)
{
    return key->point.switched < node_bucket_switched(node, key->bucket);
}
/* Marks the watches of an absent key; false: it has none. Needed for writes that bypass call_put(). */
bool watch_touch(struct op_host *host, uint16_t bucket, struct bytes key);
extern struct module watch_module;

#endif

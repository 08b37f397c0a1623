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
/* The client's EXEC found its keys unchanged, and was aborted to run again: its own writes do not count as changes. */
void watched_restore(struct op_client *client);

/* Watches an absent key for a client of another node, and returns a token; 0: no memory. */
uint64_t watch_absent(struct op_host *host, uint16_t bucket, struct bytes key);
/* The key of that token was not written since. */
bool watch_untouched(struct op_host *host, uint64_t token, uint16_t bucket, struct bytes key);
/* As watched_restore(), for one key. */
void watch_restore(struct op_host *host, uint64_t token);

/* Returns the version of a key as a transaction sees it; 0: absent. A damaged value counts as a version of its own, so
 * that the commands of the transaction meet it and answer. */
uint64_t watch_version(struct node *node, uint16_t bucket, struct bytes key);
/* Marks the watches of an absent key. Needed where a key is written other than through call_put(). */
void watch_touch(struct op_host *host, uint16_t bucket, struct bytes key);
extern struct module watch_module;

#endif

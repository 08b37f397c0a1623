#ifndef MODULES_ACL_SIGHT_H
#define MODULES_ACL_SIGHT_H

#include "exec/call/key_sight.h"
#include "modules/acl/users.h"
#include "modules/pubsub/core/pubsub.h"

/* What a client may learn of without having named it: keys in lists and events, buckets, messages. What it may not see
 * is left out without a word. What it names is judged by modules/acl/rights.h. All go by its user as that is now. */

/* A client without a user is the node's own, or a stranger, who gets nowhere. */
static inline bool client_may_all(const struct op_client *client)
{
    return client->user == NULL || client->user->acl->unrestricted;
}

bool selector_has_bucket(const struct acl_selector *selector, struct bytes bucket);

/* Some selector counts for it, whichever keys that has. */
bool sight_is_open(const struct sight *sight);
bool sight_has_key(const struct sight *sight, struct bytes key);
bool sight_has_all_keys(const struct sight *sight);
/* False: no key behind this one is in sight. Else none of those is before *start_out, which is borrowed. */
bool sight_resumes(const struct sight *sight, struct bytes key, struct bytes *start_out);

/* The client may ask whether the key exists: in this bucket, or (NULL) in some. */
bool client_may_know_key(
    const struct op_client *client, const struct bytes *bucket, struct bytes key);
/* One selector has all keys of all buckets. */
bool client_may_use_all(const struct op_client *client, enum acl_access access);
bool client_may_know_bucket(const struct op_client *client, struct bytes bucket);
bool client_may_subscribe(const struct op_client *client, enum topic_kind kind, struct bytes topic);
/* The channel is not that of the notifications of a key which the client may not read. */
bool client_may_know_channel(const struct op_client *client, struct bytes channel);
/* The message is no keyspace notification, or one of a key that the client may read. */
bool client_may_hear(const struct op_client *client, const struct pubsub_message *message);

#endif

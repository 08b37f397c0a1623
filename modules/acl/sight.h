#ifndef MODULES_ACL_SIGHT_H
#define MODULES_ACL_SIGHT_H

#include "exec/call/key_sight.h"
#include "modules/acl/users.h"
#include "modules/pubsub/core/pubsub.h"

/* ACL filters for what a client sees without naming it: keys in listings and events, buckets, messages. What it may not
 * see is silently left out. modules/acl/rights.h checks what it names. All use the current rules of its user. */

/* A client without a user is internal, or is unauthenticated and so cannot run commands. */
static inline bool client_may_all(const struct op_client *client)
{
    return client->user == NULL || client->user->acl->unrestricted;
}

bool selector_has_bucket(const struct acl_selector *selector, struct bytes bucket);

/* Returns whether any selector applies to the filter, whichever keys it allows. */
bool sight_is_open(const struct sight *sight);
bool sight_has_key(const struct sight *sight, struct bytes key);
bool sight_has_all_keys(const struct sight *sight);
/* Returns whether one selector allows this access to all keys with the prefix. */
bool sight_has_prefix(const struct sight *sight, struct bytes prefix, enum acl_access access);
/* False: no key after this one is visible. Otherwise no visible one is before *start_out, which is borrowed. */
bool sight_resumes(const struct sight *sight, struct bytes key, struct bytes *start_out);

/* Returns whether the client may learn that the key exists: in this bucket, or (NULL) in any. */
bool client_may_know_key(
    const struct op_client *client, const struct bytes *bucket, struct bytes key);
/* Returns whether one selector allows all keys of all buckets. */
bool client_may_use_all(const struct op_client *client, enum acl_access access);
bool client_may_know_bucket(const struct op_client *client, struct bytes bucket);
bool client_may_subscribe(const struct op_client *client, enum topic_kind kind, struct bytes topic);
/* Returns false for the notification channel of a key that the client may not read. */
bool client_may_know_channel(const struct op_client *client, struct bytes channel);
/* Returns false for a keyspace notification about a key that the client may not read. */
bool client_may_hear(const struct op_client *client, const struct pubsub_message *message);

#endif

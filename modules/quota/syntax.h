#ifndef MODULES_QUOTA_SYNTAX_H
#define MODULES_QUOTA_SYNTAX_H

#include "cluster/node/buckets/bucket.h"

/* Parses and prints the arguments of a quota, for commands, settings and HTTP parameters. */

/* Returns Redis' name of a policy. */
const char *quota_policy_name(enum quota_policy policy);
/* A number with a unit as Redis writes them: 32mb (or 32MiB) is 32 * 2^20, and 32m is 32 millions. */
bool quota_number(struct bytes text, uint64_t *number_out);

/* Returns whether the name is MAXKEYS, MAXBYTES or EVICTION, or another spelling of these. */
bool quota_is_property(struct bytes property);
/* Takes the value of such a property. Returns what is wrong with it, or NULL. */
const char *quota_wish_take(struct quota_wish *wish, struct bytes property, struct bytes value);

#endif

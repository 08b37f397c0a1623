#ifndef MODULES_BUCKETS_DATABASES_H
#define MODULES_BUCKETS_DATABASES_H

#include "exec/call/module.h"
#include "exec/call/plan.h"

/* Two lookups that a command may need inside a transaction or script, where its client cannot be blocked. The command
 * is rolled back and dispatched again, while the node asks the other ranges. */

/* Finds the id of a database, which it gets on first use. Refuses a number that is out of range. */
struct plan database_find(struct call *call, int64_t number, uint16_t *bucket_out);
/* Like database_find(), for a running command. False: it has replied with an error, or must run again. */
bool database_number(struct call *call, int64_t number, uint16_t *bucket_out);
/* Returns whether the command may use keys of its client's bucket. */
bool command_uses_selected_bucket(const struct command *command);
/* Call before a client's command is checked. Finds new ids for the databases that the command needs, if they have lost
 * theirs while they were empty (modules/buckets/reclaim.h). */
struct plan databases_refresh(struct call *call);

/* For a FLUSHALL that runs in call->range alone: passes if all other buckets were empty after the call had arrived. */
struct plan databases_check_flush(struct call *call);

extern struct module databases_module;

#endif

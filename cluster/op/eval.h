#ifndef CLUSTER_OP_EVAL_H
#define CLUSTER_OP_EVAL_H

#include "cluster/op/catalog_copy.h"

/* Scripts and functions as commands: EVAL and its kin (COMMAND_SCRIPT).
 *
 * Such a command goes its way like any other that has keys, and runs where they are led, inside a savepoint of the
 * transaction that it is in. The node that takes a text from its client adds it to the catalog; the node that runs a
 * script finds the text in its own copy. Both may have to wait first, and the command then comes again.
 *
 * Nothing is kept of a run that does not reach its end. So a script can always be begun anew: on another node, when it
 * turns out to need another range; on the leader, when it writes on a copy; later, when there is no room or no time. */

/* ---- before it runs (cluster/op/eval_prepare.c) ---- */

enum eval_state {
    EVAL_READY,
    /* The command comes again: its client is blocked or tries in the next turn, or its execution awaits something. */
    EVAL_LATER,
    EVAL_REFUSED, /* *failure_out says why */
};

/* The command, or the one that it wraps, has to do with scripts. */
static inline bool eval_concerns(const struct command *command)
{
    return command_has(command, COMMAND_SCRIPT | COMMAND_CATALOG | COMMAND_WRAPS) ||
        command->kind == KIND_SCRIPT_TEXT;
}
/* For such a command: when it is taken from its client, once the node knows the cluster's level, and before it runs
 * here. The latter is also for EXEC. */
enum eval_state eval_receive(struct call *call, struct answer_failure *failure_out);
enum eval_state eval_prepare(struct call *call, struct answer_failure *failure_out);
/* The client's command is done with. */
void eval_end(struct op_client *client);
/* The range of the first key that a script of the client's transaction touches; 0: none does. Changes nothing. */
uint16_t eval_probe_transaction(struct op_client *client);

/* Before a command takes something back from the catalog. False: it has answered, and comes again. */
bool eval_revoke(struct call *call);
/* The command has changed the catalog. */
void eval_outdate(struct call *call);
extern struct module lua_module;

/* ---- running (cluster/op/eval.c) ---- */

/* The function of the rows. One without a range, on a node that is not alone, takes that of its first key as
 * call->range. It says call->retry if it cannot go on here. */
void eval_run(struct call *call);
/* Compiles within the limits. *spent_ns: what the command has used for others; it grows. NULL: an error is answered. */
const struct script *eval_compile(
    struct call *call, enum script_kind kind, struct bytes text, uint64_t *spent_ns);

struct eval_figures {
    struct copy_figures copy;
    uint64_t memory; /* of Lua */
    uint64_t kept, failed, exceeded; /* runs that have ended so */
    uint64_t rested; /* times that one had to, as time was short */
    uint64_t spent_ns;
};
struct eval_figures eval_figures(const struct op_host *host);

#endif

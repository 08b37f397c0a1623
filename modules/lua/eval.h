#ifndef MODULES_LUA_EVAL_H
#define MODULES_LUA_EVAL_H

#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "modules/lua/catalog_copy.h"

/* Scripts and functions as commands: EVAL and its variants (COMMAND_SCRIPT).
 *
 * Such a command is routed like any other with keys, and runs at their leader, inside a savepoint of its transaction.
 * The node that receives a script's text adds it to the catalog; the node that runs the script finds the text in its
 * own cache. Both may have to wait first, and the command is then dispatched again.
 *
 * A run that does not reach its end has no effect. So a script can always be restarted: on another node, when it turns
 * out to need another range; on the leader, when it writes on a replica; later, when there is no space or no time. */

/* ---- before it runs (modules/lua/eval_prepare.c) ---- */

/* For the rows of all commands that run scripts, bring their texts or use the catalog. */
extern const struct command_hooks eval_hooks;

/* Call before a command removes something from the catalog. False: leases are outstanding, and call->retry is set. */
bool eval_revoke(struct call *call);
/* Call when the command has changed the catalog. */
void eval_outdate(struct call *call);
extern struct module lua_module;
/* Returns the node's state of scripts; NULL: there was no command about them yet. */
static inline struct scripts *scripts_of(const struct op_host *host)
{
    return MODULE_STATE(host, lua_module, struct scripts *);
}

/* ---- running (modules/lua/eval.c) ---- */

/* The run function of these commands. In a cluster, a script without a range gets that of its first key as call->range.
 * Sets call->retry if the script cannot continue here. */
void eval_run(struct call *call);
/* Compiles within the limits. *spent_ns is the time that the command has spent on other texts, and is increased. NULL:
 * an error reply was written. */
const struct script *eval_compile(
    struct call *call, enum script_kind kind, struct bytes text, uint64_t *spent_ns);

/* Whether the script or function that a COMMAND_SCRIPT calls has the flag no-writes, as far as this node knows. */
bool eval_has_no_writes_flag(
    const struct op_host *host, const struct command *command, struct bytes called);

struct eval_figures {
    struct copy_figures copy;
    uint64_t memory; /* of Lua */
    uint64_t kept, failed, exceeded; /* runs by outcome */
    uint64_t rested; /* times that a script was throttled */
    uint64_t spent_ns;
};
struct eval_figures eval_figures(const struct op_host *host);

/* SCRIPT KILL and FUNCTION KILL. Each ends a script or a function, on any member. */
void script_run_kill(struct call *call);

#endif

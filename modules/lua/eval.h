#ifndef MODULES_LUA_EVAL_H
#define MODULES_LUA_EVAL_H

#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "modules/lua/catalog_copy.h"

/* Scripts and functions as commands: EVAL and its kin (COMMAND_SCRIPT).
 *
 * Such a command goes its way like any other that has keys, and runs where they are led, inside a savepoint of the
 * transaction that it is in. The node that takes a text from its client adds it to the catalog; the node that runs a
 * script finds the text in its own copy. Both may have to wait first, and the command then comes again.
 *
 * Nothing is kept of a run that does not reach its end. So a script can always be begun anew: on another node, when it
 * turns out to need another range; on the leader, when it writes on a copy; later, when there is no room or no time. */

/* ---- before it runs (modules/lua/eval_prepare.c) ---- */

/* For the rows of all commands that run scripts, bring their texts or use the catalog. */
extern const struct command_hooks eval_hooks;

/* Before a command takes something back from the catalog. False: it has answered, and comes again. */
bool eval_revoke(struct call *call);
/* The command has changed the catalog. */
void eval_outdate(struct call *call);
extern struct module lua_module;
/* Returns the node's state of scripts; NULL: there was no command about them yet. */
static inline struct scripts *scripts_of(const struct op_host *host)
{
    return MODULE_STATE(host, lua_module, struct scripts *);
}

/* ---- running (modules/lua/eval.c) ---- */

/* The function of the rows. One without a range, on a node that is not alone, takes that of its first key as
 * call->range. It says call->retry if it cannot go on here. */
void eval_run(struct call *call);
/* Compiles within the limits. *spent_ns: what the command has used for others; it grows. NULL: an error is answered. */
const struct script *eval_compile(
    struct call *call, enum script_kind kind, struct bytes text, uint64_t *spent_ns);

/* Whether the script or function that a COMMAND_SCRIPT calls has the flag no-writes, as far as this node knows. */
bool eval_has_no_writes_flag(
    const struct op_host *host, const struct command *command, struct bytes called);

struct eval_figures {
    struct copy_figures copy;
    uint64_t memory; /* of Lua */
    uint64_t kept, failed, exceeded; /* runs that have ended so */
    uint64_t rested; /* times that one had to, as time was short */
    uint64_t spent_ns;
};
struct eval_figures eval_figures(const struct op_host *host);

/* SCRIPT KILL and FUNCTION KILL. Each ends a script or a function, on any member. */
void script_run_kill(struct call *call);

#endif

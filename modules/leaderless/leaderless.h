#ifndef MODULES_LEADERLESS_LEADERLESS_H
#define MODULES_LEADERLESS_LEADERLESS_H

#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "modules/leaderless/replica/leaderless.h"

/* Commands in buckets of mode quorum and gossip, where a key has no leader that could run them.
 *
 * The node that the client speaks to reads all keys of the command first, runs it over what it has found, and then
 * writes what it has put: a command is the same function as in any other bucket. One whose writes depend on what it has
 * read needs consensus (Herlihy 1991), and is refused. */

extern const struct mode mode_quorum, mode_gossip;

/* Runs the command in such a bucket: it is in flight then (exec/dispatch/pipeline.h). Else returns why it cannot run
 * there, and the text. */
enum answer_error leaderless_command_start(struct call *call, const char **text_out);
/* It can be started while others of its client are under way: it has nothing to do with their keys, and they are few.
 */
bool leaderless_command_joins(const struct call *call);

extern struct module leaderless_module;
/* Returns the node's state of buckets without leaders; NULL: op_leaderless() was not called yet. */
static inline struct leaderless *leaderless_of(const struct op_host *host)
{
    return MODULE_STATE(host, leaderless_module, struct leaderless *);
}
/* The same, but makes the state if there is none. NULL: no memory. */
struct leaderless *op_leaderless(struct op_host *host);

/* ---- clear() and cleared() of struct mode_coordinator, and the module that drives them (clear.c) ---- */

bool execution_clear(struct op_host *host, struct node_execution *execution, uint64_t id,
    bool begun, uint16_t first, uint16_t last, bool *done_out);
void execution_cleared(struct op_host *host, const struct node_execution *execution, uint64_t id);
extern struct module clear_module;

#endif

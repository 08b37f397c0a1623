#ifndef CLUSTER_OP_EVAL_TIME_H
#define CLUSTER_OP_EVAL_TIME_H

#include "cluster/call/host.h"

/* The time that scripts get of a node's one thread.
 *
 * It is processor time, so a machine that is busy or paused fails no script. And it is lent against a credit. Who sends
 * scripts that never end cannot be told by his connection or his node, so the credit is the node's, and scripts are
 * told apart by what became of them: a run that is ended at a limit uses credit up, which comes back a hundred times
 * as slowly. A script that has come to its end here may use all of it, a new one may not use the last two limits, and
 * one that was ended only the first of ten. Each gets TRIAL_NS in any case, which is more than most need. */

#define TRIAL_NS UINT64_C(1000000)

enum { STANDINGS = 4096 };

/* Those who come at different moments of a turn, so that the first must not leave the others nothing. */
enum comer { COMER_NEW, COMER_PUT_OFF, COMER_FORWARDED, COMERS };

/* Zero-initialised it has all its credit. */
struct script_time {
    uint64_t debt_ns, paid_ns; /* as of when */
    uint64_t turn_ns; /* when the turn began, of which these are: */
    uint64_t turn_spent_ns, comer_spent_ns[COMERS];
    enum comer comer; /* who has asked last */
    uint64_t standings[STANDINGS]; /* names of scripts, with what became of them */
};

/* Measures one run, or the compiling of one text. It must not move. */
struct stopwatch {
    struct clock clock; /* what it has used so far */
    struct op_host *host;
    uint64_t name;
    uint64_t allowed_ns;
    bool is_short; /* of credit: that is less than the limit */
    uint64_t began_ns, processor_ns; /* the latter when it had run for a moment; 0: not yet */
    uint64_t spent_ns;
};

/* `name`: a hash of what it is called by. */
void stopwatch_begin(
    struct stopwatch *stopwatch, struct op_host *host, struct script_time *time, uint64_t name);
uint64_t stopwatch_read(struct stopwatch *stopwatch);
enum stopwatch_end { STOPWATCH_ENDED, STOPWATCH_EXCEEDED, STOPWATCH_OTHER };
/* Returns what it has used. */
uint64_t stopwatch_end(
    struct stopwatch *stopwatch, struct script_time *time, enum stopwatch_end how);

/* Their scripts have had their share of this turn, and the host is woken for another. If not, what runs next is
 * theirs. */
bool time_is_over(struct op_host *host, struct script_time *time, enum comer comer);
/* The script was ended at a limit, and the credit has not come back. */
bool time_distrusts(struct op_host *host, struct script_time *time, uint64_t name);

#endif

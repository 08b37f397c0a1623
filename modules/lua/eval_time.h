#ifndef MODULES_LUA_EVAL_TIME_H
#define MODULES_LUA_EVAL_TIME_H

#include "exec/call/host.h"

/* The time that scripts get on a node's event loop.
 *
 * It is CPU time, so a busy or paused machine fails no script. A client whose scripts never end can change its
 * connection and its node, so its user is throttled (*rests*) after a run that was ended at a limit: for a second, or
 * for twice the run's time if that happens repeatedly. Meanwhile the user's scripts get only a probation run (*trial*),
 * which is more than most need, unless they have completed here before. The exact command that has used all its time is
 * banned (*barred*) from more than that for longer. There is nothing between probation and the whole limit: a partial
 * budget would be used up by each retry of a script that needs a little more. */

/* These are minimums; they grow with the time limit. */
#define TRIAL_NS UINT64_C(1000000)
#define REST_NS UINT64_C(1000000000)
#define BARRED_NS (20 * REST_NS)

enum { STANDINGS = 4096, BARS = 64, RESTS = 16 };

/* Classes of script callers, which run at different moments of a turn. An early class must not use up the turn's
 * budget. */
enum comer { COMER_NEW, COMER_PUT_OFF, COMER_FORWARDED, COMERS };

/* A zeroed struct throttles no user. */
struct script_time {
    uint64_t end_ns; /* the latest end among `rests` */
    struct rest {
        uint64_t user; /* a hash of its name and its limit */
        uint64_t end_ns, last_ns; /* `last_ns` is the length of the last throttling */
        uint64_t warned_until_ns; /* a limit that is hit before then is hit repeatedly */
    } rests[RESTS];
    struct bar {
        uint64_t command, end_ns; /* a hash of all its arguments */
    } bars[BARS];
    uint64_t turn_ns; /* start of the turn that the next two fields count for */
    uint64_t turn_spent_ns, comer_spent_ns[COMERS];
    enum comer comer; /* the class that called time_is_over() last */
    uint64_t standings[STANDINGS]; /* history: hashes of scripts, with their outcomes */
};

/* A script, and the command that runs or compiles it. */
struct script_use {
    struct bytes called; /* its text, its SHA-1, or the name of a function */
    uint32_t argc;
    const struct bytes *argv;
    const struct user *user; /* may be NULL */
};

/* Measures one run, or the compiling of one text. It must not move. */
struct stopwatch {
    struct clock clock; /* reads the time used so far */
    struct op_host *host;
    struct script_use use;
    uint64_t name; /* a hash of use.called */
    uint64_t allowed_ns, whole_ns; /* `allowed_ns` is less in a probation run */
    uint64_t trial_ns;
    uint64_t began_ns, processor_ns; /* `processor_ns` is the CPU time shortly after the start */
    uint64_t asked_ns,
        told_ns; /* elapsed time, and CPU time used, at the last read of the CPU clock */
    uint64_t spent_ns;
};

void stopwatch_begin(struct stopwatch *stopwatch, struct op_host *host, struct script_time *time,
    struct script_use use);
/* The run is one of several that share `most_ns`, and the others have used `spent_ns`. */
void stopwatch_share(struct stopwatch *stopwatch, uint64_t most_ns, uint64_t spent_ns);
/* Extends a probation run by `more_ns`. */
void stopwatch_extend(struct stopwatch *stopwatch, uint64_t more_ns);
/* Returns whether this was a probation run that took more than a moment. */
bool stopwatch_was_tried(const struct stopwatch *stopwatch);
uint64_t stopwatch_read(struct stopwatch *stopwatch);
enum stopwatch_end { STOPWATCH_ENDED, STOPWATCH_EXCEEDED, STOPWATCH_OTHER };
/* Returns the time used. */
uint64_t stopwatch_end(
    struct stopwatch *stopwatch, struct script_time *time, enum stopwatch_end how);

/* Returns whether this class has used its share of the turn; the host is then woken for another turn. If not, the next
 * run is charged to this class. */
bool time_is_over(struct op_host *host, struct script_time *time, enum comer comer);
/* Returns how much longer the script would get only a probation run; 0: it gets more now. */
uint64_t time_to_wait(struct op_host *host, struct script_time *time, struct script_use use);

#endif

#ifndef MODULES_LUA_EVAL_TIME_H
#define MODULES_LUA_EVAL_TIME_H

#include "exec/call/host.h"

/* The time that scripts get of a node's one thread.
 *
 * It is CPU time, so a machine that is busy or paused fails no script. A client whose scripts never end can change its
 * connection and its node, so it is its user that rests after a run that was ended at a limit: for a second, or for
 * twice the run's time if that happens repeatedly. Meanwhile the user's scripts get only a trial, which is more than
 * most need, unless they have returned here before. And the very command that has used all its time is barred from more
 * for longer. There is nothing between a trial and the whole limit: a part of it would be used up by each new try of a
 * script that needs a little more. */

/* Each of these is the least; they grow with the limit. */
#define TRIAL_NS UINT64_C(1000000)
#define REST_NS UINT64_C(1000000000)
#define BARRED_NS (20 * REST_NS)

enum { STANDINGS = 4096, BARS = 64, RESTS = 16 };

/* Those who come at different moments of a turn, so that the first must not leave the others nothing. */
enum comer { COMER_NEW, COMER_PUT_OFF, COMER_FORWARDED, COMERS };

/* Zero-initialised it does not rest. */
struct script_time {
    uint64_t end_ns; /* of the last of these: */
    struct rest {
        uint64_t user; /* a hash of its name and its limit */
        uint64_t end_ns, last_ns; /* the second is the length of the last one */
        uint64_t warned_until_ns; /* a limit that is hit before then is hit repeatedly */
    } rests[RESTS];
    struct bar {
        uint64_t command, end_ns; /* a hash of all its arguments */
    } bars[BARS];
    uint64_t turn_ns; /* when the turn began, of which these are: */
    uint64_t turn_spent_ns, comer_spent_ns[COMERS];
    enum comer comer; /* who has asked last */
    uint64_t standings[STANDINGS]; /* names of scripts, with what became of them */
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
    struct clock clock; /* what it has used so far */
    struct op_host *host;
    struct script_use use;
    uint64_t name; /* a hash of use.called */
    uint64_t allowed_ns, whole_ns; /* the former is less in a trial */
    uint64_t trial_ns;
    uint64_t began_ns, processor_ns; /* the latter when it had run for a moment */
    uint64_t asked_ns,
        told_ns; /* how long after its beginning the host was last asked, and what it had used then */
    uint64_t spent_ns;
};

void stopwatch_begin(struct stopwatch *stopwatch, struct op_host *host, struct script_time *time,
    struct script_use use);
/* It is one of several that have `most_ns` together, and the others have used `spent_ns`. */
void stopwatch_share(struct stopwatch *stopwatch, uint64_t most_ns, uint64_t spent_ns);
/* A trial lasts so much longer than usual. */
void stopwatch_extend(struct stopwatch *stopwatch, uint64_t more_ns);
/* It was a trial, and took more than a moment. */
bool stopwatch_was_tried(const struct stopwatch *stopwatch);
uint64_t stopwatch_read(struct stopwatch *stopwatch);
enum stopwatch_end { STOPWATCH_ENDED, STOPWATCH_EXCEEDED, STOPWATCH_OTHER };
/* Returns what it has used. */
uint64_t stopwatch_end(
    struct stopwatch *stopwatch, struct script_time *time, enum stopwatch_end how);

/* Their scripts have had their share of this turn, and the host is woken for another. If not, what runs next is
 * theirs. */
bool time_is_over(struct op_host *host, struct script_time *time, enum comer comer);
/* For how long it would get only a trial; 0: it gets more now. */
uint64_t time_to_wait(struct op_host *host, struct script_time *time, struct script_use use);

#endif

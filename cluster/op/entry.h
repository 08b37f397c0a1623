#ifndef CLUSTER_OP_ENTRY_H
#define CLUSTER_OP_ENTRY_H

#include "cluster/call/call.h"
#include "cluster/codec/wire.h"

/* One key with its version: read, put and deleted on conditions, exactly once if asked for. What doors have that speak
 * of versions, as HTTP does.
 *
 * How it went is a number of three digits, for which HTTP's are taken: 200 here is the value, 201 a new key, 204 done,
 * 304 and 412 a condition that does not hold, 404 no such key. */

/* Embedded by whoever asks; `host` and `done` are filled in. */
struct entry_request {
    struct op_host *host;
    /* Another node has answered, or (not NODE_REPLIED) what became of it is not known, or nobody could be asked. The
     * answer borrows and is gone afterwards. */
    void (*done)(struct entry_request *entry, enum node_outcome outcome,
        const struct forward_answer *answer);
    struct node_request request;
    bool active;
    struct leaderless_entry *leaderless; /* in a bucket without leaders: what is under way; else NULL */
};

enum entry_progress {
    ENTRY_ANSWERED, /* *answer_out may be told when *ticket_out is done; it borrows until the next change */
    ENTRY_ASKED, /* another node is asked: done() will come */
    ENTRY_AGAIN, /* no room for the write now; nothing was changed */
};
/* Evaluates the request here or where the key is led. `stale`: what this node happens to have will do. */
enum entry_progress entry_start(struct entry_request *entry, const struct forward_key *key,
    bool stale, struct forward_answer *answer_out, ticket_t *ticket_out);
/* Nobody waits for the answer any more. */
void entry_cancel(struct entry_request *entry);

/* What another node asks for with FORWARD_KEY; as op_execute(). */
bool entry_execute(
    struct op_host *host, struct forward_reader *reader, struct node_execution *execution);

#endif

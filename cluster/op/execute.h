#ifndef CLUSTER_OP_EXECUTE_H
#define CLUSTER_OP_EXECUTE_H

#include "cluster/call/call.h"
#include "cluster/codec/wire.h"

/* Evaluates what another node (or this one) asks of a range that this node leads: cluster/codec/wire.h has the forms.
 * As node_config.execute. */
bool op_execute(struct op_host *host, struct node_execution *execution);
/* The kinds that are about a whole range, or about buckets. */
bool op_execute_range(struct op_host *host, enum forward_kind kind, struct codec_reader *reader,
    struct node_execution *execution);

/* For those that evaluate: make an error the whole reply, one that starts with a result. All return true: done. */
bool execution_fail(struct node_execution *execution, enum answer_error error, const char *text);
/* What was not admitted: `err` is neither OK nor ERR_AGAIN. */
bool execution_refuse(struct node_execution *execution, enum err err);
#define MALFORMED_TEXT "a request from another node cannot be understood"
bool execution_malformed(struct node_execution *execution);
/* In a bucket without leaders what was acknowledged may be with others, and is fetched first: what a majority has, or
 * whoever can be reached. False: *done_out says whether an error is answered, or it comes again. */
bool execution_gather(
    struct op_host *host, struct node_execution *execution, bool majority, bool *done_out);
/* The same, until the range's keys of these buckets without leaders are deleted. `id` is of whoever wants that, and who
 * is told that it goes on comes again with it; `begun`: it was told FORWARD_CLEAR_BEGUN. */
bool execution_clear(struct op_host *host, struct node_execution *execution, uint64_t id,
    bool begun, uint16_t first, uint16_t last, bool *done_out);
/* The request has its last reply. Until then it may be evaluated again, and finds that the keys are deleted. */
void execution_cleared(struct op_host *host, const struct node_execution *execution, uint64_t id);
void clearings_turn(struct op_host *host);
void clearings_close(struct op_host *host);
extern struct module clear_module;

#endif

#ifndef EXEC_DISPATCH_EXECUTE_H
#define EXEC_DISPATCH_EXECUTE_H

#include "exec/call/call.h"
#include "exec/wire/wire.h"

/* Evaluates what another node (or this one) asks of a range that this node leads: exec/wire/wire.h has the forms.
 * As node_config.execute. */
bool op_execute(struct op_host *host, struct node_execution *execution);
/* For node_refuse_queued(): replies -BUSY to the command of another node's client. */
bool op_refuse_as_busy(struct bytes body, struct buffer *reply);
/* The kinds that are about a whole range, or about buckets. */
bool op_execute_range(struct op_host *host, enum forward_kind kind, struct codec_reader *reader,
    struct node_execution *execution);

/* For those that evaluate: make an error the whole reply, one that starts with a result. All return true: done. */
bool execution_fail(struct node_execution *execution, enum answer_error error, const char *text);
/* What was not admitted. ERR_AGAIN is the exception: it returns false, so the request runs again later. */
bool execution_refuse(struct node_execution *execution, enum err err);
#define MALFORMED_TEXT "a request from another node cannot be understood"
bool execution_malformed(struct node_execution *execution);

#endif

#include "base/check.h"
#include "cluster/leaderless/leaderless.h"
#include "cluster/op/execute.h"

/* The replies that all kinds of requests share. */

bool execution_fail(struct node_execution *execution, enum answer_error error, const char *text)
{
    ASSERT(error != ANSWER_SOUND);
    forward_put_failure(execution->reply, error, text);
    return true;
}

bool execution_refuse(struct node_execution *execution, enum err err)
{
    const char *text;
    ASSERT(err != OK && err != ERR_AGAIN);
    enum answer_error error = command_refusal(err, &text);
    return execution_fail(execution, error, text);
}

bool execution_malformed(struct node_execution *execution)
{
    return execution_fail(execution, ANSWER_WRONG, MALFORMED_TEXT);
}

bool execution_gather(
    struct op_host *host, struct node_execution *execution, bool majority, bool *done_out)
{
    ASSERT(execution->ticket == 0);
    if (op_leaderless(host) == NULL) {
        *done_out = execution_fail(execution, ANSWER_FAILED, "out of memory");
        return false;
    }
    if (execution->late ? !majority : execution->again) return true;
    *done_out = execution->late &&
        execution_fail(
            execution, ANSWER_UNAVAILABLE, "no majority of this range's replicas can be reached");
    if (!execution->late)
        execution->awaits = leaderless_gather(host->leaderless, execution->range, majority);
    return false;
}

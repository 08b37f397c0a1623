#include "base/check.h"
#include "exec/dispatch/execute.h"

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
    ASSERT(err != OK);
    if (err == ERR_AGAIN) return false;
    enum answer_error error = command_refusal(err, &text);
    return execution_fail(execution, error, text);
}

bool execution_malformed(struct node_execution *execution)
{
    return execution_fail(execution, ANSWER_WRONG, MALFORMED_TEXT);
}

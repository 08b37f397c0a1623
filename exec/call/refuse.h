#ifndef EXEC_CALL_REFUSE_H
#define EXEC_CALL_REFUSE_H

#include "exec/call/call.h"

/* Error replies for functions that parse or check arguments, and that return false after an error. */

/* Replies "ERR text" and returns false. */
static inline bool refuse(struct call *call, const char *text)
{
    answer_error(&call->answer, ANSWER_WRONG, "%s", text);
    return false;
}

/* Replies "ERR syntax error" and returns false. */
static inline bool refuse_syntax(struct call *call)
{
    reply_syntax_error(call);
    return false;
}

#endif

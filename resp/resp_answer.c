#include "resp/resp_answer.h"

#include "resp/reply.h"

static bool begins(struct bytes answer)
{
    static const char types[] = "+-:$*_#,(!=%~";
    return answer.size > 0 && memchr(types, answer.at[0], sizeof types - 1) != NULL;
}

const struct answer_format *resp_format(int dialect)
{
    static const struct answer_format formats[] = {
        {2, false, answer_word, begins, reply_take},
        {3, true, answer_word, begins, reply_take},
        {3, true, answer_exact_word, begins, reply_take},
        {3, true, answer_own_word, begins, reply_take},
    };
    return &formats[dialect >= 3 && dialect <= RESP_VERSIONED ? dialect - 2 : 0];
}

#include "resp/resp_answer.h"

const struct answer_format *resp_format(int dialect)
{
    static const struct answer_format formats[] = {
        {2, answer_word},
        {3, answer_word},
        {3, answer_exact_word},
        {3, answer_own_word},
    };
    return &formats[dialect >= 3 && dialect <= RESP_VERSIONED ? dialect - 2 : 0];
}

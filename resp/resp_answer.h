#ifndef RESP_RESP_ANSWER_H
#define RESP_RESP_ANSWER_H

#include "resp/answer.h"

/* Answers of operations as RESP. The dialects are its versions, 2 and 3, and two for doors that read the answers, as
 * HTTP does: both are version 3, with answer_exact_word() for any command, and with answer_own_word() for the versioned
 * ones (exec/wire/versioned.h). A node that does not know a dialect answers in version 2. Pure. */
enum { RESP_EXACT = 4, RESP_VERSIONED = 5 };
const struct answer_format *resp_format(int dialect);

#endif

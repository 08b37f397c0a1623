#ifndef CLUSTER_CODEC_RESP_ANSWER_H
#define CLUSTER_CODEC_RESP_ANSWER_H

#include "cluster/codec/answer.h"

/* Answers of operations as RESP: the dialects are its versions, 2 and 3, and one for doors that read the answers, as
 * HTTP does: as 3, but each error has a word of its own (answer_exact_word()). A node that does not know it answers in
 * version 2, which is read as well. Pure. */
enum { RESP_EXACT = 4 };
const struct answer_format *resp_format(int dialect);

#endif

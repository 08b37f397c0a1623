#ifndef EXEC_CALL_SCORE_H
#define EXEC_CALL_SCORE_H

#include "exec/call/call.h"
#include "types/score_text.h"

/* The scores of sorted sets as text, read and written as Valkey does. A score is never NaN. */

/* Reads a decimal number, "inf" or "infinity". False: it is none, or too large or too small for a double. */
bool score_parse(struct bytes text, double *score_out);
/* The same for what is only compared with scores: an empty text is 0, and a number that does not fit is rounded. */
bool score_parse_bound(struct bytes text, double *score_out);

/* False: an error is answered. */
bool score_argument(struct call *call, struct bytes argument, double *score_out);
void answer_score(struct call *call, double score);

#endif

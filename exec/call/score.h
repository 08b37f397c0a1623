#ifndef EXEC_CALL_SCORE_H
#define EXEC_CALL_SCORE_H

#include "exec/call/call.h"
#include "types/score_text.h"

/* The scores of sorted sets as text, read and written as Valkey does. A score is never NaN. */

/* Parses a decimal number, "inf" or "infinity". False: the text is not a number, or is out of a double's range. */
bool score_parse(struct bytes text, double *score_out);
/* Like score_parse(), for a bound that is only compared with scores: an empty text is 0, and a number out of range is
 * rounded. */
bool score_parse_bound(struct bytes text, double *score_out);

/* False: an error reply was written. */
bool score_argument(struct call *call, struct bytes argument, double *score_out);
void answer_score(struct call *call, double score);

#endif

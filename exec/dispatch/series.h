#ifndef EXEC_DISPATCH_SERIES_H
#define EXEC_DISPATCH_SERIES_H

#include "exec/call/call.h"
#include "resp/resp_queue.h"

/* A *series* is a part of a pipeline with KIND_EDIT commands on one key, such as 8 times LPUSH q and LTRIM q. It runs
 * as one transaction on a collection that stays open, so each page is read, logged and applied once
 * (docs/decisions/0082-a-series-shares-one-transaction.md). A series of KIND_LOOKUP only opens its collection once. */

/* The call is the first command of the queue, and has PLAN_RUN. Runs the series that it begins, writes the replies, and
 * returns the number of its commands. 0: nothing has happened, and the call must run alone. */
uint32_t series_run(const struct call *first, const struct resp_queue *queue);

#endif

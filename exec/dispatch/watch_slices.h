#ifndef EXEC_DISPATCH_WATCH_SLICES_H
#define EXEC_DISPATCH_WATCH_SLICES_H

#include "exec/call/call.h"

/* Runs a WATCH for which slices_wanted(), of keys that this node leads. Its client is blocked, or an error answered. */
void watch_in_slices(struct call *call);

#endif

#ifndef MODULES_BUCKETS_REGROUP_RANGE_H
#define MODULES_BUCKETS_REGROUP_RANGE_H

#include "modules/buckets/mover.h"

/* The RPCs of a regrouping that the leader of a data range serves.
 *
 *   FORWARD_REGROUP  u16 bucket | u32 attempt | u32 closing to log a fence for, or 0
 *     reply          u8 enum range_state | u64 bytes copied | u64 last proposed index | u64 time
 *   FORWARD_STAGE    u16 bucket | u16 source | u32 attempt | u64 bytes of its earlier effects | effects */

extern struct module regroup_range_module;

#endif

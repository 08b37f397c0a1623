#ifndef EXEC_CALL_CROSSINGS_H
#define EXEC_CALL_CROSSINGS_H

#include "exec/call/call.h"

/* A crossing is a command that depends on several ranges if its bucket is spread. In a gathered bucket the counts say
 * what spreading would break. In a spread bucket they count the writes that lose their order or their atomicity.
 *
 * Each node counts from its start, or from the bucket's last switch. Clients of Redis Cluster expect nothing across
 * slots, and are left out. */

struct crossings {
    uint64_t of[CROSSINGS];
    uint64_t split_writes; /* that this node has sent to several ranges, in any layout */
    uint32_t generation, switched; /* of the bucket's number, and its layout */
};

extern struct module crossings_module;

/* At the client's node, for a command that is being routed. */
void crossings_check_command(const struct call *call);
/* Counts a running command that turns out to need another range or bucket. */
void crossings_count_refusal(const struct call *call, uint16_t bucket);

/* Returns this node's counts. */
struct crossings *crossings_of(struct op_host *host, uint16_t bucket);
/* Returns the count of all members, in which those of the others are about a second old. */
uint64_t crossings_in_cluster(struct op_host *host, uint16_t bucket, enum crossing kind);
/* Returns the name of the field of BUCKET INFO. */
const char *crossing_field(enum crossing kind);

#endif

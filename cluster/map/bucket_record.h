#ifndef CLUSTER_MAP_BUCKET_RECORD_H
#define CLUSTER_MAP_BUCKET_RECORD_H

#include "cluster/map/bucket_quota.h"

/* What kind a bucket is, and the record of range 0 that says it. Pure; base only. */

enum bucket_mode { BUCKET_LEADER, BUCKET_DIRECTORY, BUCKET_QUORUM, BUCKET_GOSSIP };

enum { BUCKET_RECORD_MAX = 12 };

struct bucket_settings {
    uint8_t mode; /* enum bucket_mode */
    uint8_t policy, tree; /* of a directory; modules/directory/own/own.h has the values */
    bool together; /* all its keys have one hash slot, for good: */
    uint16_t slot; /* as range 0 has chosen it */
    struct bucket_quota quota; /* it has a record of its own */
};

/* u16 id; unless it is a plain one: u8 mode, u8 policy, u8 tree; if it is together or closed: u8 together, u16 slot,
 * u32 closing. */
struct bucket_record {
    uint16_t id;
    struct bucket_settings settings;
    uint32_t
        closing; /* the number under which it is closed (cluster/node/together.c); 0: it is open */
};

/* Returns the size: the shortest that says it all, as older programs know the short forms. */
size_t bucket_record_encode(const struct bucket_record *record, uint8_t at[BUCKET_RECORD_MAX]);
/* False: it is no such record. */
bool bucket_record_decode(struct bytes value, struct bucket_record *record_out);

#endif

#ifndef MODULES_BUCKETS_QUOTA_REQUESTS_H
#define MODULES_BUCKETS_QUOTA_REQUESTS_H

#include "modules/buckets/bucket.h"

/* Changing the quota of a bucket, and asking all ranges what it uses. The body of a FORWARD_QUOTA is one of:
 *
 *   u8 0, name, u8 what is given, text (the record of a quota)     to range 0 -> u8 result, u16 bucket, u32 serial
 *   u8 1, u16 bucket, u32 serial that the leader is to know        to others  -> u8 result, u64 keys, u64 bytes */

#define QUOTA_NEEDS_LEADER                                                                         \
    "only a bucket of mode leader has a quota: in other modes no leader sees all keys of a range"
#define QUOTA_NEEDS_LEVEL "quotas cannot be set until all members run 0.6.0 or newer"

/* Starts an operation. When it is done, every leader that can be reached enforces the new quota. NULL: no memory. */
struct bucket_op *bucket_set_quota(struct op_client *client, struct bytes name,
    const struct quota_wish *wish, bucket_callback *done);
/* The same as a command, outside transactions: its client is blocked until it is answered. */
void quota_change_for(struct call *call, struct bytes name, const struct quota_wish *wish);

/* For a scatter: the request for a range's usage of a bucket with a quota, and its reply. */
void quota_put_look(struct buffer *body, uint16_t bucket, uint32_t serial);
struct quota_amount quota_get_use(struct codec_reader *reader);

extern struct module quota_request_module;

#endif

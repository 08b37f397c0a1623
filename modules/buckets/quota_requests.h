#ifndef MODULES_BUCKETS_QUOTA_REQUESTS_H
#define MODULES_BUCKETS_QUOTA_REQUESTS_H

#include "exec/dispatch/scatter.h"
#include "modules/buckets/bucket.h"

/* Changing the quota of a bucket, and asking all ranges what it uses. The body of a FORWARD_QUOTA is one of:
 *
 *   u8 0, name, u8 what is given, text (the record of a quota)     to range 0 -> u8 result, u16 bucket, u32 serial
 *   u8 1, u16 bucket, u32 serial that the leader is to know        to others  -> u8 result, u64 keys, u64 bytes */

#define QUOTA_NEEDS_LEADER                                                                         \
    "only a bucket of mode leader has a quota: in others no leader sees all that a range has"
#define QUOTA_NEEDS_LEVEL "quotas wait until all members run 0.6.0 or newer"

struct quota_change;
/* When it is done, every leader that can be reached goes by the new quota. NULL: no memory. */
struct quota_change *quota_change_start(struct op_host *host, struct bytes name,
    const struct quota_wish *wish, bucket_changed *done, void *ctx);
/* Also while it is under way. NULL is fine. */
void quota_change_free(struct quota_change *change);
/* The same as a command, outside transactions: its client is blocked until it is answered. */
void quota_change_for(struct call *call, struct bytes name, const struct quota_wish *wish);

/* For a scatter: the question what a range has of a bucket whose quota limits, and its reply. */
void quota_put_look(struct buffer *body, uint16_t bucket, uint32_t serial);
struct quota_amount quota_get_use(struct codec_reader *reader);

extern struct module quota_request_module;

#endif

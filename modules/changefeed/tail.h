#ifndef MODULES_CHANGEFEED_TAIL_H
#define MODULES_CHANGEFEED_TAIL_H

#include "exec/call/host.h"
#include "modules/changefeed/change.h"

/* The tail: the changes of all ranges as they are committed, fetched once for all who read them on this node. Those of
 * ranges that are led here are taken before their writers are answered. At each other leader one request waits for the
 * next entry. The newest are kept, so that each reader may go at its own pace. Without readers there is no tail. */

enum { TAIL_BYTES = 16 << 20 };

/* Embedded by its owner, who fills in the first part. The calls come from the node's events, and must not end a reader.
 */
struct tail_reader {
    bool reads_batches; /* it needs them kept, and with values */
    /* These three may be NULL. The next changes of a range; they borrow. */
    void (*changed)(struct tail_reader *reader, struct bytes changes);
    /* Changes may have been missed, or cannot be learnt of; said again and again while the latter lasts. */
    void (*missed)(struct tail_reader *reader);
    /* That was all for now. */
    void (*moved)(struct tail_reader *reader);
    struct list_link link;
};

/* False: no memory. */
bool tail_join(struct op_host *host, struct tail_reader *reader);
/* Harmless for one that has not joined. */
void tail_leave(struct tail_reader *reader);
/* All ranges are followed: no change that is committed from now on is missed without a word. */
bool tail_is_complete(const struct op_host *host);

/* ---- for those who read batches ---- */

/* All changes of a range between two places. */
struct batch {
    uint16_t range;
    struct place from, to;
    size_t size;
    uint8_t changes[];
};

/* Batches are numbered as they come. That of the oldest one that is kept: */
uint64_t tail_oldest(const struct op_host *host);
/* NULL: it has not come yet. Valid until the node's next event. */
const struct batch *tail_batch(const struct op_host *host, uint64_t number);

struct tail_span {
    struct place from,
        to; /* the batches that are kept have all between these; index 0: not known */
    bool stalled; /* nothing has been heard of the range for tail_patience_ns() */
};
struct tail_span tail_span(const struct op_host *host, uint16_t range);

/* Longer than an election and a request together. */
static inline uint64_t tail_patience_ns(const struct op_host *host)
{
    return host->deadline_ns * 5 / 2;
}

extern struct module changefeed_module;

#endif

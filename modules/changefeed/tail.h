#ifndef MODULES_CHANGEFEED_TAIL_H
#define MODULES_CHANGEFEED_TAIL_H

#include "exec/call/host.h"
#include "modules/changefeed/change.h"

/* The change stream (*tail*): the changes of all ranges as they are committed, fetched once for all readers on this
 * node. Changes of ranges that this node leads are taken before their writers get a reply. At each other leader one RPC
 * waits for the next entry. The newest changes are kept, so that each reader may go at its own pace. Without readers
 * nothing is fetched. */

enum { TAIL_BYTES = 16 << 20 };

/* Embedded in its owner, which sets all fields but `link`. The callbacks run within the node's events, and must not end
 * a reader. */
struct tail_reader {
    bool reads_batches; /* the reader needs batches to be kept, with values */
    /* if so, the tail renews the mark of these keys: cluster/node/backup/whole_values.h */
    uint16_t bucket;
    struct bytes prefix;
    /* These three may be NULL. changed() receives the next changes of a range, which are borrowed. */
    void (*changed)(struct tail_reader *reader, struct bytes changes);
    /* Changes may have been missed, or are unavailable. It is called repeatedly while they are unavailable. */
    void (*missed)(struct tail_reader *reader);
    /* All changes so far have been delivered. */
    void (*moved)(struct tail_reader *reader);
    struct list_link link;
};

/* False: no memory. */
bool tail_join(struct op_host *host, struct tail_reader *reader);
/* Does nothing for a reader that has not joined. */
void tail_leave(struct tail_reader *reader);
/* Returns whether all ranges are followed, so that no change that is committed from now on is silently missed. */
bool tail_is_complete(const struct op_host *host);

/* ---- for readers of batches ---- */

/* All changes of a range between two log positions. */
struct batch {
    uint16_t range;
    struct place from, to;
    size_t size;
    uint8_t changes[];
};

/* Batches are numbered in order of arrival. Returns the number of the oldest one that is kept. */
uint64_t tail_oldest(const struct op_host *host);
/* NULL: the batch has not arrived yet. Valid until the node's next event. */
const struct batch *tail_batch(const struct op_host *host, uint64_t number);

struct tail_span {
    struct place from, to; /* the kept batches cover this span; index 0: unknown */
    bool stalled; /* the range has been silent for tail_patience_ns() */
};
struct tail_span tail_span(const struct op_host *host, uint16_t range);

/* The timeout for a silent range: longer than an election and an RPC together. */
static inline uint64_t tail_patience_ns(const struct op_host *host)
{
    return host->deadline_ns * 5 / 2;
}

extern struct module changefeed_module;

#endif

#ifndef BASE_MEMORY_SHARES_H
#define BASE_MEMORY_SHARES_H

#include <stdint.h>

#include "base/check.h"

/* How a node divides its memory: every fraction of the container, and of `client-memory`, is in this file.
 * docs/LIMITS.md has the resulting figures, and tests/base/test_memory_shares.c checks that they fit. */

/* Shares of the container's memory, or of the machine's. */
struct container_shares {
    /* Upper bounds for the defaults of these settings: */
    uint64_t memory, client_memory, script_memory, output_limit;
    uint64_t memory_max; /* also if the operator sets more */
    /* The largest transaction that a leader gives this node. A replica has it in its entries and in its memtable. */
    uint64_t replicated_write;
    uint64_t command; /* for the bookkeeping of the one command that runs: command_memory() */
    /* Large commands and replies wait while their copies would take the process beyond `resident`. Those up to
     * `unwatched` do not. */
    uint64_t resident, unwatched;
    /* For server/core/heap.h: */
    uint64_t heap_block; /* larger blocks go back to the kernel as soon as they are freed */
    uint64_t heap_tight, heap_free; /* with so much resident, only so much may be free */
};

static inline struct container_shares container_shares_of(uint64_t bytes)
{
    return (struct container_shares){.memory = bytes / 8 * 3,
        .client_memory = bytes / 16 * 3,
        .script_memory = bytes / 8,
        .output_limit = bytes / 8,
        .memory_max = bytes / 4 * 3,
        .replicated_write = bytes / 5 * 2,
        .command = bytes / 4,
        .resident = bytes / 16 * 13,
        .unwatched = bytes / 64,
        .heap_block = bytes / 128,
        .heap_tight = bytes / 2,
        .heap_free = bytes / 32};
}

static inline uint64_t share_within(uint64_t share, uint64_t least, uint64_t most)
{
    ASSERT(least <= most);
    return share < least ? least : share > most ? most : share;
}

/* Returns what one transaction or command may allocate, within these bounds. A container of 0 bytes is unknown. */
static inline uint64_t command_memory(uint64_t container_bytes, uint64_t least, uint64_t most)
{
    uint64_t share = container_shares_of(container_bytes).command;
    return share == 0 ? most : share_within(share, least, most);
}

/* Shares of `client-memory`, in bytes unless they say otherwise. */
struct client_shares {
    /* The buffers of all authenticated clients. As these fill, the node takes one step after the other: */
    uint64_t read_ahead; /* below: it reads the input behind a blocking command */
    uint64_t unpaced; /* below: it reads input at full speed again */
    uint64_t paced; /* above: large commands are received in the order of the pool's queue */
    uint64_t pool; /* above: large commands and replies wait (cluster/node/rpc/client_pool.h) */
    uint64_t total; /* above: clients that hold more than their allowance are refused */

    /* Beside `total`: */
    uint64_t allowances; /* divided among the clients, so that small commands always run */
    uint64_t queued_input; /* the first bytes of commands that wait for the pool */
    uint64_t forwarded; /* large commands of other nodes' clients; a single one may be larger */
    uint64_t strangers; /* unauthenticated clients, for each protocol */
    uint64_t tls; /* handshakes, and the TLS state of unauthenticated clients */
    uint64_t tracking; /* the key table of CLIENT TRACKING */
    uint64_t io_threads; /* input that they have received, and the event loop has yet to take */

    /* Of one client: */
    uint64_t unread; /* with more unread replies, its next command waits */
    uint64_t stalled; /* with more, it is disconnected if it stops reading */
    uint64_t value; /* with its pages, such a value fits a write */
    uint64_t write; /* of a command or transaction */
    uint64_t command; /* all its arguments */
    uint64_t arguments; /* a count */
    uint64_t work; /* of a command on collections */
};

static inline struct client_shares client_shares_of(uint64_t bytes, uint64_t container_bytes)
{
    enum { MIB = 1 << 20, ARGUMENT_BYTES = 64 };
    const uint64_t any = UINT64_MAX;
    return (struct client_shares){.read_ahead = bytes / 4,
        .unpaced = bytes / 4,
        .paced = bytes / 3,
        .pool = bytes / 4 * 3,
        .total = bytes,
        .allowances = share_within(bytes / 2, 16 * (uint64_t)MIB, any),
        .queued_input = bytes / 2,
        .forwarded = bytes / 3,
        .strangers = share_within(bytes / 16, MIB, any),
        .tls = bytes / 2,
        .tracking = bytes / 4,
        .io_threads = bytes / 8,
        .unread = bytes / 8,
        .stalled = share_within(bytes / 8, 32 * (uint64_t)MIB, any),
        .value = share_within(bytes / 3 * 2, 16 * (uint64_t)MIB, 512 * (uint64_t)MIB),
        .write = bytes / 4 * 3,
        .command = share_within(bytes / 4 * 3, 64 * (uint64_t)MIB, any),
        .arguments = share_within(bytes / ARGUMENT_BYTES, MIB, 16 * (uint64_t)MIB),
        .work = command_memory(
            container_bytes, bytes, share_within(2 * bytes, 256 * (uint64_t)MIB, any))};
}

#endif

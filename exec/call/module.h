#ifndef EXEC_CALL_MODULE_H
#define EXEC_CALL_MODULE_H

#include "base/check.h"
#include "cluster/node/rpc/request.h"
#include "exec/call/host.h"
#include "exec/wire/wire.h"

/* Modules: how a feature receives the node's events without shared code knowing the feature.
 *
 * A feature defines one `struct module`, and commands/modules.c lists it. The table is filled once at the start
 * of the program, like the command table, and serves all hosts of the process. Every callback is optional. */

/* Evaluates an RPC at the leader of its range; `reader` is positioned after the request's kind. False: the node calls
 * again later. */
typedef bool module_request(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution);

enum { ALL_BUCKETS = NODE_ALL_BUCKETS, MODULE_STATE_SIZE = 32 };

struct module {
    void (*turn)(struct op_host *host); /* in every turn of the event loop, after node_poll() */
    void (*tickets)(struct op_host *host); /* some proposal or read has completed or failed */
    void (*ending)(struct op_host *host); /* before the turn's writes go to the WAL */
    void (*close)(struct op_host *host); /* after all waiters have ended */

    module_request *requests[FORWARD_KIND_LAST + 1]; /* by kind */

    /* Receives the messages of node_tell() whose first byte is from `message_first` to `message_last`. */
    void (*message)(struct op_host *host, uint16_t from, struct bytes message);
    uint8_t message_first, message_last;

    /* Receives the due records of the hidden buckets from `due_first` to `due_last`; see node_config.due. */
    void (*due)(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key);
    uint16_t due_first, due_last;

    /* The open transaction removes a client's key that has expired. */
    void (*expired)(struct op_host *host, uint16_t bucket, struct bytes key);

    /* The leader of a range runs its part of a FLUSHDB, or with ALL_BUCKETS of a FLUSHALL. flushing() is called in the
     * open transaction before the keys are removed; false: no space. flushed() is called after the commit. */
    bool (*flushing)(struct op_host *host, uint16_t range, uint16_t bucket);
    void (*flushed)(struct op_host *host);
    /* A flush calls this in a separate transaction, before it deletes the first key of a quorum or gossip bucket. */
    bool (*emptying)(struct op_host *host, uint16_t range, uint16_t bucket);

    /* False: the module has unfinished work on the bucket in this range, so its keys must stay there for now. */
    bool (*may_regroup)(struct op_host *host, uint16_t range, uint16_t bucket);
    /* Returns whether the bucket was restored and verified in this cluster, and not flushed in this range since. */
    bool (*is_restored)(struct op_host *host, uint16_t range, uint16_t bucket);

    /* For a module that keeps data outside the Raft log. False delays a shutdown, a change of a range's voters, or a
     * backup: see op_has_spread(), node_config.settled and node_config.gathered. */
    bool (*has_spread)(const struct op_host *host);
    bool (*settled)(struct op_host *host, uint16_t range);
    bool (*gathered)(struct op_host *host, uint16_t range, uint64_t backup);
    /* See node_config.export_record. At most one module has this function. */
    enum err (*export_record)(struct bytes key, struct bytes stored, struct buffer *out);
    /* See node_config.decode_lock. At most one module has this function. */
    enum node_lock (*decode_lock)(struct bytes record, uint16_t bucket);

    uint32_t state_size; /* of its MODULE_STATE, if that exceeds MODULE_STATE_SIZE */
    uint32_t state_at; /* in op_host.module_states; 0 until module_register() */
};

/* Adds a module to the table; a second call does nothing. Modules get their events in the order of registration. No
 * two modules may claim the same request kind, first byte or bucket. */
void module_register(struct module *module);
/* Sets the order of close(), before any module is registered: a NULL-terminated list of all modules that have one. */
void modules_set_closing_order(const struct module *const *modules);
/* Returns the function for a kind of request; NULL: no module has that kind. */
module_request *module_find_request(enum forward_kind kind);
/* Call emptying(), flushing() and flushed() of all modules. False: no space. */
bool modules_emptying(struct op_host *host, uint16_t range, uint16_t bucket);
bool modules_flushing(struct op_host *host, uint16_t range, uint16_t bucket);
void modules_flushed(struct op_host *host);
/* Returns whether may_regroup() of all modules holds. */
bool modules_may_regroup(struct op_host *host, uint16_t range, uint16_t bucket);
/* Returns whether is_restored() of some module holds. */
bool modules_is_restored(struct op_host *host, uint16_t range, uint16_t bucket);

/* The module's state in one host: an lvalue of `type`. The state is zero when the host is made, and the module frees
 * what it points to in close(). */
#define MODULE_STATE(host, module, type) (*(type *)module_state(host, &(module), sizeof(type)))

static inline void *module_state(
    const struct op_host *host, const struct module *module, size_t size)
{
    ASSERT(size <= MODULE_STATE_SIZE || (size == module->state_size && module->state_at != 0));
    return (void *)(uintptr_t)&host->module_states[module->state_at];
}

#endif

#ifndef MODULES_DIRECTORY_OWN_H
#define MODULES_DIRECTORY_OWN_H

#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "modules/directory/own/own.h"

/* Commands in directory buckets, whose keys are where the right to them is (modules/directory/own/own.h), and that
 * right itself for clients of any door. */

extern const struct mode mode_directory;

/* ---- commands ---- */

/* Checks the epoch of a FENCE that runs where its keys are. An error is returned with its text, and is not answered. */
enum answer_error own_check_fence(const struct call *call, const char **text_out);
/* What a state means to a client; ANSWER_SOUND: OWN_HERE. */
enum answer_error own_state_error(enum own_state state, const char **text_out);

/* ---- epochs that a client has, so that it need not give them ---- */

uint64_t own_epoch_of(const struct op_client *client, const struct own_object *object);
/* `object` is an own_object_hash(). Epoch 0: the client has lost the lease. */
void own_remember(struct op_client *client, uint64_t object, uint64_t epoch);
/* Epoch 0: whichever the client has for the object. */
void own_forget(struct op_client *client, uint64_t object, uint64_t epoch);
void own_forget_all(struct op_client *client);

/* ---- modules/directory/own_request.c: a right for a client of any door ---- */

struct own_operation {
    /* OWN_ACQUIRE, OWN_RENEW, OWN_RELEASE or OWN_CHECK. OWN_ACQUIRE with an epoch renews that lease, and queues for a
     * new one only if it is lost. */
    enum own_ask what;
    uint64_t epoch;
    uint32_t ttl_ms; /* of the lease that is acquired or renewed */
    uint32_t wait_ms; /* in the queue, at most */
};

struct own_request;
/* Comes once for each request, never from within the call that starts it. epoch 0: the right was not given, or is not
 * held any more. */
typedef void own_done(
    void *ctx, const struct answer_failure *failure, uint64_t epoch, uint64_t left_ms);
/* Sends the operation to the vertex that is responsible for it. NULL: no memory. */
struct own_request *own_request_start(struct op_host *host, const struct own_object *object,
    struct own_operation operation, own_done *done, void *ctx);
/* Also while something is under way: what it waits for is given up. NULL is fine. */
void own_request_free(struct own_request *own);

extern struct module directory_module;
/* Returns the node's state of directory buckets; NULL: op_own() was not called yet. */
static inline struct own *own_of(const struct op_host *host)
{
    return MODULE_STATE(host, directory_module, struct own *);
}
/* The same, but makes the state if there is none. NULL: no memory. */
struct own *op_own(struct op_host *host);

#endif

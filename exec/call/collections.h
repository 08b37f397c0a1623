#ifndef EXEC_CALL_COLLECTIONS_H
#define EXEC_CALL_COLLECTIONS_H

#include "exec/call/call.h"
#include "types/collection/collection.h"

/* The collections of a call. A command opens those that it needs, uses them by types/collection/collection.h, and
 * answers. It neither saves them nor looks for errors: when it returns, those that have changed are stored, in the
 * order in which they were opened, and the keys of empty ones are deleted. If the work has ended early, its error takes
 * the place of the answer. After any error nothing is stored.
 *
 * Each opening is a collection of its own, so a command that changes a key opens it once.
 *
 * NULL, false: an error is answered, or will be; the command returns. */

/* Of one command: some minutes. Only a script can be killed, so other work must end by itself. */
#define CALL_STEPS_MAX (UINT64_C(1) << 32)

/* Opens the key, which has this type; if it is absent, an empty collection. */
struct collection *call_open(struct call *call, struct bytes key, uint8_t type);
/* The same for any of the `types`, a bit for each; an absent key is of the last of them. */
struct collection *call_open_among(struct call *call, struct bytes key, uint32_t types);
/* Opens a collection of any type that call_get_any() has found. */
struct collection *call_open_value(struct call *call, struct bytes key, const struct value *value);
/* Opens an empty collection that takes the place of whatever the key has. */
struct collection *call_create(
    struct call *call, struct bytes key, uint8_t type, int64_t expires_ms);
/* Returns what the previous command of a series has left open, or NULL. */
struct collection *call_still_open(const struct call *call);
/* Stores an open collection now, and closes it. */
bool call_store(struct call *call, const struct collection *collection);
/* What was done with an open collection is not to be stored. */
void call_discard(struct call *call, const struct collection *collection);
/* An open collection is to be stored, with this expiry of its key. */
void call_expire(struct call *call, const struct collection *collection, int64_t expires_ms);
/* As call_notify(), for the key of an open collection, if that has changed. */
void call_notify_changed(
    struct call *call, const struct collection *collection, uint32_t class, const char *event);
/* The call's work, for memory and steps of the command's own. */
struct work *call_work(struct call *call);

/* Asks for room for so many bytes of pages. The dispatcher has asked only for the arguments. */
bool call_has_room(struct call *call, size_t written);
/* Stores a value that another key had, or whose parts are written already. */
bool call_put_whole(struct call *call, struct bytes key, const struct value *value);
/* Stores a value of any type that call_get_any() has found under `from`, in the bucket `from_bucket`, under `to`. */
bool call_copy(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to);
/* The same within the call's bucket, and deletes `from`. A large collection keeps its parts if both have one slot. */
bool call_move(struct call *call, struct bytes from, const struct value *value, struct bytes to);

/* For a command that can run in slices (exec/call/build.h), once it has opened its sources. Returns the state of its
 * build: within a slice, or when the build is finished. NULL: the command works in one piece; a build begins if that
 * takes too many steps or too much of the log. */
void *call_build(struct call *call);
/* After that NULL, for work of at least `steps`. True: a build has begun, and the command returns. */
bool call_build_if_long(struct call *call, uint64_t steps);
/* Stores the result of the finished build under `key`, with the expiry of the open collection `old`, or none. */
void call_store_build(struct call *call, struct bytes key, const struct collection *old);

/* The call has answered an error, or its work has ended with one that call_close_collections() will answer. */
bool call_has_failed(const struct call *call);
/* The next command of a series may go on with the open collection. */
bool call_may_stay_open(const struct call *call);
/* Stores and ends what was opened; the answer begins at `before`. call_run() does this, and a command that runs others
 * as its parts may. */
void call_close_collections(struct call *call, size_t before);

/* A chore's time has come: as node_config.due. */
void chore_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key);

#endif

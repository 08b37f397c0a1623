#ifndef EXEC_CALL_COLLECTIONS_H
#define EXEC_CALL_COLLECTIONS_H

#include "exec/call/call.h"
#include "types/collection/collection.h"

/* The collections of a call. A command opens those that it needs, uses them through types/collection/collection.h, and
 * replies. It neither saves them nor checks for errors: when it returns, those that have changed are stored, in the
 * order in which they were opened, and the keys of empty ones are deleted. If the work has ended early, its error
 * replaces the reply. After any error nothing is stored.
 *
 * Each open creates an independent handle, so a command that changes a key must open it only once.
 *
 * NULL or false: an error reply was or will be written, and the command must return. */

/* The step limit of one command: some minutes. Only a script can be killed, so other work must end by itself. */
#define CALL_STEPS_MAX (UINT64_C(1) << 32)

/* Opens the key, which must have this type. An absent key gives an empty collection. */
struct collection *call_open(struct call *call, struct bytes key, uint8_t type);
/* Like call_open(), for a bit mask of types. An absent key gets the type of the highest bit. */
struct collection *call_open_among(struct call *call, struct bytes key, uint32_t types);
/* Opens a collection of any type that call_get_any() has found. */
struct collection *call_open_value(struct call *call, struct bytes key, const struct value *value);
/* Opens an empty collection that replaces the key's value. */
struct collection *call_create(
    struct call *call, struct bytes key, uint8_t type, int64_t expires_ms);
/* Returns what the previous command of a series has left open, or NULL. *value_out gets its expiry and version. */
struct collection *call_still_open(const struct call *call, struct value *value_out);
/* Stores an open collection now, and closes it. */
bool call_store(struct call *call, const struct collection *collection);
/* Discards the changes to an open collection. */
void call_discard(struct call *call, const struct collection *collection);
/* Marks an open collection to be stored, with this expiry of its key. */
void call_expire(struct call *call, const struct collection *collection, int64_t expires_ms);
/* As call_notify(), for the key of an open collection, if that has changed. */
void call_notify_changed(
    struct call *call, const struct collection *collection, uint32_t class, const char *event);
/* Returns the call's work context, from which the command can take memory and steps. */
struct work *call_work(struct call *call);
/* For a work context that a command makes itself: its limits, and the reply to its error. */
struct work_limits call_work_limits(struct call *call);
void call_refuse_work(struct call *call, enum err err);

/* Checks that there is space for `written` bytes of pages. The dispatcher has checked only for the arguments. */
bool call_has_room(struct call *call, size_t written);
/* The same check, without a reply. */
enum err call_admit_written(const struct call *call, size_t written);
/* Stores a value that another key had, or whose pages are written already. */
bool call_put_whole(struct call *call, struct bytes key, const struct value *value);
/* Stores a value of any type that call_get_any() has found under `from`, in the bucket `from_bucket`, under `to`. */
bool call_copy(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to);
/* Like call_copy() within the call's bucket, and deletes `from`. A large collection keeps its pages if both keys have
 * the same hash slot. */
bool call_move(struct call *call, struct bytes from, const struct value *value, struct bytes to);

/* For a command that can run in slices (exec/call/build.h), once it has opened its sources. Returns the state of its
 * build: within a slice, or when the build is finished. NULL: the command runs without a build; a build begins if that
 * takes too many steps or too much of the WAL. */
void *call_build(struct call *call);
/* Call after call_build() has returned NULL, for work of at least `steps`. True: a build has begun, and the command
 * must return. */
bool call_build_if_long(struct call *call, uint64_t steps);
/* Stores the result of the finished build under `key`, with the expiry of the open collection `old`, or none. */
void call_store_build(struct call *call, struct bytes key, const struct collection *old);

/* Returns whether the call has replied with an error, or its work has one that call_close_collections() will report. */
bool call_has_failed(const struct call *call);
/* Returns whether the next command of a series may go on with the open collection. */
bool call_may_stay_open(const struct call *call, const struct command *next);
/* Stores and closes all open collections; the reply begins at `before`. call_run() calls this, and so may a command
 * that runs other commands. */
void call_close_collections(struct call *call, size_t before);

/* Runs a GC task that is due; see node_config.due. */
void chore_due(struct op_host *host, uint16_t range, uint16_t bucket, struct bytes key);

#endif

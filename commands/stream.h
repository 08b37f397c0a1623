#ifndef COMMANDS_STREAM_H
#define COMMANDS_STREAM_H

#include "exec/call/collections.h"
#include "types/collection/stream.h"

/* What the commands on streams share. False or NULL: an error reply was or will be written. */

/* A name for "%.*s" in an error. */
#define NAME_SHOWN(name) (int)((name).size < 400 ? (name).size : 400), (const char *)(name).at

/* Checks that all members can read the records that `what`, a command or an option, stores. */
bool stream_level_allows(struct call *call, const char *what);

/* ---- ids ---- */

enum { ID_TEXT_MAX = 2 * 20 + 1 };

struct bytes id_text(struct stream_id id, char room[ID_TEXT_MAX]);
/* Parses "ms-sequence", or "ms" with this default `sequence`. False: the id is invalid; no reply is written. */
bool id_of(struct bytes text, uint64_t sequence, struct stream_id *id_out);
bool id_argument(struct call *call, struct bytes argument, struct stream_id *id_out);
/* Parses `count` ids from argument `first` on, into the memory of the call's work. */
struct stream_id *id_arguments(struct call *call, uint32_t first, uint32_t count);
/* Parse the first or last id of a span. They also accept "-", "+", and "(" before an exclusive id. */
bool span_first_argument(struct call *call, struct bytes argument, struct stream_id *id_out);
bool span_last_argument(struct call *call, struct bytes argument, struct stream_id *id_out);

/* ---- replies ---- */

void reply_id(struct call *call, struct stream_id id);
/* Replies with an array: the entry's id, an array of its fields and values, and `more` items that the caller adds. */
void reply_entry(struct call *call, struct stream_entry *entry, uint32_t more);
/* Replies with an array of up to `most` entries from stream_take(). Stops when the reply is too long. */
void reply_entries(struct call *call, struct collection *stream, struct stream_span span,
    uint32_t flags, uint64_t most);
/* Moves the few bytes that were written since `end` to `mark`, for a reply whose header is known only at its end. */
void reply_to_front(struct call *call, size_t mark, size_t end);

/* ---- groups ---- */

/* Opens a stream that must exist. */
struct collection *open_stream(struct call *call, struct bytes key);
/* Finds the group that argument 3 names, of the stream in argument 2, as subcommands have them. */
bool group_argument(struct call *call, struct collection *stream, struct stream_group *group_out);

/* Returns the elapsed time, but never less than 0: `then_ms` may be from another node's clock. */
int64_t ms_since(const struct call *call, int64_t then_ms);

/* Counts one more delivery. The count stops at the highest integer of a reply, which XNACK FATAL sets. */
static inline void count_delivery(struct stream_pending *pending)
{
    pending->deliveries += pending->deliveries < INT64_MAX;
}

/* Returns an entry of the group that is not pending yet. */
static inline struct stream_pending pending_new(const struct stream_group *group)
{
    return (struct stream_pending){.queued = !stream_id_is_zero(group->queued_end)};
}

/* Returns the consumer that requests entries, and adds it to its group if it is new. */
struct stream_consumer consumer_arrives(struct call *call, struct bytes key,
    struct collection *stream, uint64_t group, struct bytes name);
/* Updates the consumer's seen time, and its active time if it was `given` entries to acknowledge. If the command has
 * changed nothing else, the time is written only now and then, so that an empty poll costs no log entry. */
void consumer_leaves(struct call *call, struct collection *stream, uint64_t group,
    struct stream_consumer *consumer, bool given);

#endif

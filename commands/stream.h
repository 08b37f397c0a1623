#ifndef COMMANDS_STREAM_H
#define COMMANDS_STREAM_H

#include "exec/call/collections.h"
#include "types/collection/stream.h"

/* What the commands on streams share. False, NULL: an error is answered, or will be. */

/* A name for "%.*s" in an error. */
#define NAME_SHOWN(name) (int)((name).size < 400 ? (name).size : 400), (const char *)(name).at

/* Checks that all members can read the records that `what`, a command or an option, stores. */
bool stream_level_allows(struct call *call, const char *what);

/* ---- ids ---- */

enum { ID_TEXT_MAX = 2 * 20 + 1 };

struct bytes id_text(struct stream_id id, char room[ID_TEXT_MAX]);
/* "ms-sequence", or "ms" for that with this `sequence`. False: it is none; nothing is answered. */
bool id_of(struct bytes text, uint64_t sequence, struct stream_id *id_out);
bool id_argument(struct call *call, struct bytes argument, struct stream_id *id_out);
/* So many arguments from `first` on; the ids are in the memory of the call's work. */
struct stream_id *id_arguments(struct call *call, uint32_t first, uint32_t count);
/* The first or last id of a span: also "-", "+", and "(" before an id that is left out. */
bool span_first_argument(struct call *call, struct bytes argument, struct stream_id *id_out);
bool span_last_argument(struct call *call, struct bytes argument, struct stream_id *id_out);

/* ---- answers ---- */

void reply_id(struct call *call, struct stream_id id);
/* An array of its id, an array of its fields and values, and `more` items that the caller adds. */
void reply_entry(struct call *call, struct stream_entry *entry, uint32_t more);
/* An array of up to `most` entries, as stream_take() gives them. It stops when it is too long. */
void reply_entries(struct call *call, struct collection *stream, struct stream_span span,
    uint32_t flags, uint64_t most);
/* Moves the few bytes that were answered since `end` to `mark`: what begins an answer may be known only at its end. */
void reply_to_front(struct call *call, size_t mark, size_t end);

/* ---- groups ---- */

/* Opens a stream that has to be there. */
struct collection *open_stream(struct call *call, struct bytes key);
/* Finds the group that argument 3 names, of the stream in argument 2, as subcommands have them. */
bool group_argument(struct call *call, struct collection *stream, struct stream_group *group_out);

/* Not negative: the time may be of another node's clock. */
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

/* A consumer that asks for entries. It is added to its group if it is new. */
struct stream_consumer consumer_arrives(struct call *call, struct bytes key,
    struct collection *stream, uint64_t group, struct bytes name);
/* Notes that it has asked, and whether it was given something that it is to acknowledge. If the command has changed
 * nothing else, the time is written only now and then: asking in vain costs no entry of the log. */
void consumer_leaves(struct call *call, struct collection *stream, uint64_t group,
    struct stream_consumer *consumer, bool given);

#endif

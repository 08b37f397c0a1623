#include "commands/stream.h"

#include "base/check.h"
#include "cluster/node/level.h"
#include "commands/elements.h"
#include "commands/families.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"

/* What the commands on streams share, and those that read entries by their ids. */

bool stream_level_allows(struct call *call, const char *what)
{
    if (!call_has(call, MODE_COLLECTIONS)) return true; /* opening the stream refuses the command */
    if (!call_allows_collections(call)) return false;
    if (node_level(call->node) >= LEVEL_STREAM_CLAIMS) return true;
    return reply_error(call, "%s cannot be used until all members run %s or newer", what,
        release_with(LEVEL_STREAM_CLAIMS));
}

/* ---- ids ---- */

struct bytes id_text(struct stream_id id, char room[ID_TEXT_MAX])
{
    char *at = decimal_before(room + ID_TEXT_MAX, id.sequence);
    *--at = '-';
    at = decimal_before(at, id.ms);
    return bytes_of(at, (size_t)(room + ID_TEXT_MAX - at));
}

bool id_of(struct bytes text, uint64_t sequence, struct stream_id *id_out)
{
    const uint8_t *dash = text.size == 0 ? NULL : memchr(text.at, '-', text.size);
    size_t size = dash == NULL ? text.size : (size_t)(dash - text.at);
    uint64_t ms;
    if (!bytes_decimal(bytes_of(text.at, size), UINT64_MAX, &ms)) return false;
    if (dash != NULL && !bytes_decimal(bytes_skip(text, size + 1), UINT64_MAX, &sequence))
        return false;
    *id_out = (struct stream_id){ms, sequence};
    return true;
}

static bool id_or_error(
    struct call *call, struct bytes argument, uint64_t sequence, struct stream_id *id_out)
{
    if (id_of(argument, sequence, id_out)) return true;
    return refuse(call, "Invalid stream ID specified as stream command argument");
}

bool id_argument(struct call *call, struct bytes argument, struct stream_id *id_out)
{
    return id_or_error(call, argument, 0, id_out);
}

struct stream_id *id_arguments(struct call *call, uint32_t first, uint32_t count)
{
    struct work *work = call_work(call);
    struct stream_id *ids = work == NULL ? NULL : work_take(work, count * sizeof *ids);
    for (uint32_t i = 0; ids != NULL && i < count; i++) {
        if (!id_argument(call, call->argv[first + i], &ids[i])) return NULL;
    }
    return ids;
}

static bool bound_argument(
    struct call *call, struct bytes argument, bool last, struct stream_id *id_out)
{
    if (argument_is(argument, "-") || argument_is(argument, "+")) {
        *id_out = argument.at[0] == '-' ? STREAM_ID_MIN : STREAM_ID_MAX;
        return true;
    }
    bool open = argument.size > 1 && argument.at[0] == '(';
    if (!id_or_error(call, bytes_skip(argument, open), last ? UINT64_MAX : 0, id_out)) return false;
    if (!open || (last ? stream_id_decrement(id_out) : stream_id_increment(id_out))) return true;
    return reply_error(call, "invalid %s ID for the interval", last ? "end" : "start");
}

bool span_first_argument(struct call *call, struct bytes argument, struct stream_id *id_out)
{
    return bound_argument(call, argument, false, id_out);
}

bool span_last_argument(struct call *call, struct bytes argument, struct stream_id *id_out)
{
    return bound_argument(call, argument, true, id_out);
}

/* ---- answers ---- */

void reply_id(struct call *call, struct stream_id id)
{
    char room[ID_TEXT_MAX];
    answer_bytes(&call->answer, id_text(id, room));
}

void reply_entry(struct call *call, struct stream_entry *entry, uint32_t more)
{
    answer_array(&call->answer, 2 + more);
    reply_id(call, entry->id);
    answer_array(&call->answer, entry->count);
    while (entry->count > 0)
        answer_bytes(&call->answer, stream_entry_string(entry));
}

void reply_entries(struct call *call, struct collection *stream, struct stream_span span,
    uint32_t flags, uint64_t most)
{
    size_t mark = answer_size(&call->answer), array = answer_array_begin(&call->answer);
    struct stream_entry entry;
    uint64_t count = 0;
    for (; count < most && !call_too_long(call, mark) && stream_take(stream, &span, flags, &entry);
        count++)
        reply_entry(call, &entry, 0);
    answer_array_end(&call->answer, array, count);
}

void reply_to_front(struct call *call, size_t mark, size_t end)
{
    uint8_t front[2 * ID_TEXT_MAX];
    if (call->answer.out->failed) return;
    struct bytes written = bytes_skip(buffer_view(call->answer.out), end);
    ASSERT(written.size <= sizeof front);
    memcpy(front, written.at, written.size);
    answer_back(&call->answer, end);
    if (!answer_insert(&call->answer, mark, bytes_of(front, written.size))) reply_no_memory(call);
}

/* ---- groups ---- */

struct collection *open_stream(struct call *call, struct bytes key)
{
    struct collection *stream = call_open(call, key, TYPE_STREAM);
    if (stream == NULL || collection_exists(stream)) return stream;
    reply_error(call, "no such key");
    return NULL;
}

bool group_argument(struct call *call, struct collection *stream, struct stream_group *group_out)
{
    if (stream_group_find(stream, call->argv[3], group_out)) return true;
    return answer_error(&call->answer, ANSWER_NO_GROUP,
        "No such consumer group '%.*s' for key name '%.*s'", NAME_SHOWN(call->argv[3]),
        NAME_SHOWN(call->argv[2]));
}

int64_t ms_since(const struct call *call, int64_t then_ms)
{
    int64_t now_ms = node_now_ms(call->node);
    return then_ms > now_ms ? 0 : then_ms < 0 ? now_ms : now_ms - then_ms;
}

struct stream_consumer consumer_arrives(struct call *call, struct bytes key,
    struct collection *stream, uint64_t group, struct bytes name)
{
    struct stream_consumer consumer;
    if (stream_consumer_find(stream, group, name, &consumer)) return consumer;
    consumer =
        (struct stream_consumer){.name = name, .seen_ms = node_now_ms(call->node), .active_ms = -1};
    stream_consumer_put(stream, group, &consumer);
    call_notify(call, NOTIFY_STREAM, "xgroup-createconsumer", key);
    return consumer;
}

void consumer_leaves(struct call *call, struct collection *stream, uint64_t group,
    struct stream_consumer *consumer, bool given)
{
    enum { SEEN_LATE_MS = 10000 };
    int64_t now_ms = node_now_ms(call->node);
    if (!collection_is_changed(stream) && consumer->seen_ms > now_ms - SEEN_LATE_MS) return;
    if (consumer->seen_ms == now_ms && (!given || consumer->active_ms == now_ms)) return;
    consumer->seen_ms = now_ms;
    if (given) consumer->active_ms = now_ms;
    stream_consumer_put(stream, group, consumer);
}

/* ---- commands ---- */

static void run_xrange(struct call *call)
{
    uint32_t flags = call->command->variant;
    bool back = flags == WALK_BACK;
    struct stream_span span;
    int64_t most = INT64_MAX;
    if (!span_first_argument(call, call->argv[back ? 3 : 2], &span.first)) return;
    if (!span_last_argument(call, call->argv[back ? 2 : 3], &span.last)) return;
    for (uint32_t i = 4; i < call->argc; i += 2) {
        if (!argument_is(call->argv[i], "count") || i + 1 == call->argc) {
            reply_syntax_error(call);
            return;
        }
        if (!integer_argument(call, call->argv[i + 1], &most)) return;
    }
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL) return;
    if (most <= 0 && collection_exists(stream)) {
        answer_null_array(&call->answer);
    } else {
        reply_entries(call, stream, span, flags, (uint64_t)most);
    }
}

const struct command commands_stream[] = {
    {"xlen", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_length, "key", "5.0.0", "O(1)",
        "Get the number of entries of a stream", .variant = TYPE_STREAM},
    {"xrange", -4, COMMAND_READ, ONE_KEY(READ), run_xrange, "key first-id last-id [COUNT count]",
        "5.0.0", "O(log N + entries returned)", "Get the entries of a stream between two ids"},
    {"xrevrange", -4, COMMAND_READ, ONE_KEY(READ), run_xrange, "key last-id first-id [COUNT count]",
        "5.0.0", "O(log N + entries returned)",
        "Get the entries of a stream between two ids, newest first", .variant = WALK_BACK},
    {.name = NULL},
};

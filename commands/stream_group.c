#include "commands/families.h"
#include "commands/stream.h"
#include "exec/call/build.h"

/* XGROUP: the groups of a stream, and their consumers. The key is argument 2, and the group's name argument 3. */

/* `create_out` is NULL where MKSTREAM is no option. */
static bool parse_options(struct call *call, bool *create_out, int64_t *read_out)
{
    *read_out = STREAM_READ_UNKNOWN;
    for (uint32_t i = 5; i < call->argc; i++) {
        if (create_out != NULL && argument_is(call->argv[i], "mkstream")) {
            *create_out = true;
        } else if (argument_is(call->argv[i], "entriesread") && i + 1 < call->argc) {
            struct bytes read = call->argv[++i];
            if (!integer_argument(call, read, read_out) ||
                !bounded_argument(call, read, STREAM_READ_UNKNOWN, INT64_MAX,
                    "value for ENTRIESREAD must be positive or -1", read_out))
                return false;
        } else {
            reply_wrong_subcommand(call);
            return false;
        }
    }
    return true;
}

static struct collection *open_key(struct call *call, bool may_lack)
{
    struct collection *stream = call_open(call, call->argv[2], TYPE_STREAM);
    if (stream == NULL || may_lack || collection_exists(stream)) return stream;
    reply_error(call,
        "The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
        "the MKSTREAM option to create an empty stream automatically.");
    return NULL;
}

static struct collection *open_group(struct call *call, struct stream_group *group_out)
{
    struct collection *stream = open_key(call, false);
    return stream != NULL && group_argument(call, stream, group_out) ? stream : NULL;
}

static bool has_at_most(struct call *call, uint32_t arguments)
{
    if (call->argc > arguments) reply_wrong_subcommand(call);
    return call->argc <= arguments;
}

/* Argument 4: the last id that the group is taken to have read. */
static bool last_argument(struct call *call, struct collection *stream, struct stream_id *id_out)
{
    if (!argument_is(call->argv[4], "$")) return id_argument(call, call->argv[4], id_out);
    *id_out = stream_state(stream)->last;
    return true;
}

static void run_create(struct call *call)
{
    struct stream_group group = {.name = call->argv[3]}, other;
    bool create = false;
    if (!parse_options(call, &create, &group.read)) return;
    struct collection *stream = open_key(call, create);
    if (stream == NULL || !has_at_most(call, 8) || !last_argument(call, stream, &group.last))
        return;
    if (stream_group_find(stream, group.name, &other)) {
        answer_error(&call->answer, ANSWER_GROUP_EXISTS, "Consumer Group name already exists");
        return;
    }
    stream_group_put(stream, &group);
    call_notify(call, NOTIFY_STREAM, "xgroup-create", call->argv[2]);
    reply_ok(call);
}

static void run_setid(struct call *call)
{
    struct stream_group group;
    struct bytes id = call->argv[4];
    int64_t read;
    if (!parse_options(call, NULL, &read)) return;
    struct collection *stream = open_group(call, &group);
    if (stream == NULL || !has_at_most(call, 7)) return;
    bool an_end = argument_is(id, "-") || argument_is(id, "+");
    if (an_end ? !span_first_argument(call, id, &group.last)
               : !last_argument(call, stream, &group.last))
        return;
    group.read = read;
    stream_group_put(stream, &group);
    call_notify(call, NOTIFY_STREAM, "xgroup-setid", call->argv[2]);
    reply_ok(call);
}

static void run_destroy(struct call *call)
{
    struct stream_group group;
    struct collection *stream = open_key(call, false);
    if (stream == NULL) return;
    bool found = stream_group_find(stream, call->argv[3], &group);
    if (found) {
        stream_group_remove(stream, &group);
        call_notify(call, NOTIFY_STREAM, "xgroup-destroy", call->argv[2]);
    }
    answer_integer(&call->answer, found);
}

static void run_createconsumer(struct call *call)
{
    struct stream_group group;
    struct collection *stream = open_group(call, &group);
    if (stream == NULL) return;
    (void)consumer_arrives(call, call->argv[2], stream, group.number, call->argv[4]);
    answer_integer(&call->answer, collection_is_changed(stream));
}

/* A slice of XGROUP DELCONSUMER, which changes a copy of the stream. */
static void remove_consumer_in_slices(
    struct call *call, uint64_t group, const struct stream_consumer *consumer)
{
    struct collection *copy = build_target_copy(call, call->argv[2]);
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    if (copy == NULL) return;
    while (stream_pending_take(copy, group, consumer->number, &span, 0, &pending)) {
        if (!build_goes_on(call, 0)) return;
        (void)stream_pending_remove(copy, group, pending.id);
    }
    stream_consumer_remove(copy, group, consumer);
    build_finish(call, false);
}

static void run_delconsumer(struct call *call)
{
    struct stream_group group;
    struct stream_consumer consumer;
    uint64_t pending = 0;
    struct collection *stream = open_group(call, &group);
    if (stream == NULL) return;
    if (stream_consumer_find(stream, group.number, call->argv[4], &consumer)) {
        pending = stream_pending_count(stream, group.number, consumer.number);
        if (call_build(call) == NULL) {
            if (call_build_if_long(call, pending * 2 * STEPS_TO_FIND)) return;
            stream_consumer_remove(stream, group.number, &consumer);
        } else if (call->build != NULL) {
            remove_consumer_in_slices(call, group.number, &consumer);
            return;
        } else {
            call_store_build(call, call->argv[2], stream);
            if (call->answer.error != ANSWER_SOUND) return;
        }
        call_notify(call, NOTIFY_STREAM, "xgroup-delconsumer", call->argv[2]);
    }
    answer_integer(&call->answer, (int64_t)pending);
}

const struct command commands_stream_group[] = {
    {CONTAINER_ROW("xgroup", "5.0.0", "Commands for the consumer groups of a stream")},
    {"xgroup|create", -5, COMMAND_WRITE, SPECS(KEY_AT(2, INSERT)), run_create,
        "key group (id|$) [MKSTREAM] [ENTRIESREAD count]", "5.0.0", "O(log N)", "Create a group"},
    {"xgroup|createconsumer", 5, COMMAND_WRITE, SPECS(KEY_AT(2, INSERT)), run_createconsumer,
        "key group consumer", "6.2.0", "O(log N)", "Add a consumer to a group"},
    {"xgroup|delconsumer", 5, COMMAND_WRITE | COMMAND_REMOVES, SPECS(KEY_AT(2, DELETE)),
        run_delconsumer, "key group consumer", "5.0.0", "O(log N) for each of its pending entries",
        "Remove a consumer from a group"},
    {"xgroup|destroy", 4, COMMAND_WRITE | COMMAND_REMOVES, SPECS(KEY_AT(2, DELETE)), run_destroy,
        "key group", "5.0.0", "O(log N)", "Remove a group"},
    {HELP_ROW("xgroup|help", "5.0.0")},
    {"xgroup|setid", -5, COMMAND_WRITE, SPECS(KEY_AT(2, WRITE)), run_setid,
        "key group (id|$) [ENTRIESREAD count]", "5.0.0", "O(log N)",
        "Set the last id that was delivered to a group"},
    {.name = NULL},
};

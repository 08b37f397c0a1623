#include "exec/call/backpressure.h"
#include "exec/call/slices.h"
#include "modules/acl/sight.h"
#include "modules/pubsub/messages.h"
#include "resp/glob.h"

/* Channels: SUBSCRIBE and its kin, PUBLISH, PUBSUB. Shard channels are a second space of names, and like the first
 * belong to no range: any node takes any of them. */

/* The kind of topic that a command is about is the `variant` of its row. */
static enum topic_kind kind_of(const struct command *command)
{
    return (enum topic_kind)command->variant;
}

/* ---- subscribing ---- */

/* What is said of each name is a push, which CLIENT REPLY does not hide; in a transaction it is the answer. */
struct confirmations {
    struct call *call;
    struct buffer push;
};

static struct answer begin_confirmation(struct confirmations *all, const struct bytes *name)
{
    struct answer answer = all->call->answer;
    if (!all->call->in_exec) answer.out = &all->push;
    answer_push(&answer, 3);
    answer_text(&answer, all->call->command->name);
    if (name != NULL) {
        answer_bytes(&answer, *name);
    } else {
        answer_null(&answer);
    }
    return answer;
}

static void end_confirmation(struct confirmations *all, struct answer *answer)
{
    struct op_client *client = all->call->client;
    enum topic_kind kind = kind_of(all->call->command);
    size_t shards = client_subscriptions(client, TOPIC_SHARD);
    answer_integer(
        answer, (int64_t)(kind == TOPIC_SHARD ? shards : client->subscriptions - shards));
    if (all->push.failed) client->out->failed = true;
    if (all->push.size > 0 && !all->push.failed) client_push(client, buffer_view(&all->push));
    buffer_reset(&all->push, SIZE_MAX);
}

/* False: an error is answered, or the command comes again. */
static bool may_subscribe(struct call *call)
{
    if (!client_takes_pushes(call->client)) {
        return reply_error(
            call, "'%s' needs a connection that takes messages", call->command->name);
    }
    if (!call->in_exec && client_awaits_confirmation(call->client)) call->retry = RETRY_ORDER;
    return call->retry == RETRY_NONE && call_messages(call) != NULL;
}

/* False: there is no room for the rest, which is said. */
static bool subscribe_each(struct confirmations *all, uint32_t count, const struct bytes *names)
{
    struct call *call = all->call;
    for (uint32_t i = 0; i < count && !call->client->closing; i++) {
        if (!client_subscribe(call->client, kind_of(call->command), names[i])) {
            struct answer refusal = call->answer;
            if (!call->in_exec) refusal.out = &all->push; /* behind the names before it */
            answer_error(&refusal, ANSWER_NO_ROOM, "%s", client_over_budget_text(call->client));
            if (all->push.size > 0) client_push(call->client, buffer_view(&all->push));
            return false;
        }
        struct answer answer = begin_confirmation(all, &names[i]);
        end_confirmation(all, &answer);
    }
    return true;
}

static void unsubscribe_one(struct confirmations *all, const struct bytes *name)
{
    struct answer answer = begin_confirmation(all, name);
    if (name != NULL) client_unsubscribe(all->call->client, kind_of(all->call->command), *name);
    end_confirmation(all, &answer);
}

static void unsubscribe_oldest(struct confirmations *all, size_t most)
{
    enum topic_kind kind = kind_of(all->call->command);
    struct bytes name;
    for (; most > 0 && client_oldest_subscription(all->call->client, kind, &name); most--)
        unsubscribe_one(all, &name);
}

/* One of these commands, for very many names. */
struct sliced {
    struct waiter waiter;
    struct slices names; /* none: all that the client has of the kind */
    const struct command *command;
    bool subscribes;
};

static void take_slice(struct waiter *waiter)
{
    struct sliced *sliced = (struct sliced *)waiter;
    struct op_client *client = waiter->client;
    if (client->closing) return;
    struct call call = client_call(client, sliced->command, 0, NULL);
    struct confirmations all = {.call = &call};
    const struct bytes *names;
    uint32_t count = slices_next(&sliced->names, &names);
    bool done = slices_done(&sliced->names);
    if (sliced->subscribes) {
        done |= !subscribe_each(&all, count, names);
    } else if (count == 0) {
        unsubscribe_oldest(&all, SLICE_ARGUMENTS);
        done = client_subscriptions(client, kind_of(sliced->command)) == 0;
    } else {
        for (uint32_t i = 0; i < count; i++)
            unsubscribe_one(&all, &names[i]);
    }
    buffer_deinit(&all.push);
    if (!done) {
        slices_go_on(waiter);
        return;
    }
    (void)waiter_call(waiter); /* the pushes were its answer */
    waiter_finish(waiter);
}

static void sliced_end(struct waiter *waiter)
{
    slices_deinit(&((struct sliced *)waiter)->names);
}

/* As for those that it has already, there is no other way to say so. */
static void sliced_review(struct waiter *waiter, const struct acl_user *before)
{
    (void)before;
    const struct sliced *sliced = (const struct sliced *)waiter;
    struct op_client *client = waiter->client;
    enum topic_kind kind = kind_of(sliced->command);
    for (uint32_t i = sliced->names.taken; sliced->subscribes && i < sliced->names.count; i++) {
        if (!client->closing && !client_may_subscribe(client, kind, sliced->names.argv[i]))
            client_disconnect(client);
    }
}

static size_t sliced_bytes(const struct waiter *waiter)
{
    return sizeof(struct sliced) + ((const struct sliced *)waiter)->names.bytes;
}

/* False: there is no memory for that, so it is done at once, or refused name by name. */
static bool begin_slices(struct call *call, bool subscribes)
{
    static const struct waiter_kind waits = {
        .end = sliced_end, .wake = take_slice, .review = sliced_review, .bytes = sliced_bytes};
    struct sliced *sliced = waiter_new(&waits, sizeof *sliced, call->host, call->client);
    if (sliced == NULL) return false;
    if (!slices_init(&sliced->names, call)) {
        waiter_end(&sliced->waiter);
        return false;
    }
    sliced->command = call->command;
    sliced->subscribes = subscribes;
    waiter_block(call, sliced, true);
    slices_go_on(&sliced->waiter);
    return true;
}

static void run_subscribe(struct call *call)
{
    struct confirmations all = {.call = call};
    if (!may_subscribe(call) || (slices_wanted(call) && begin_slices(call, true))) return;
    (void)subscribe_each(&all, call->argc - 1, call->argv + 1);
    buffer_deinit(&all.push);
}

static void run_unsubscribe(struct call *call)
{
    struct confirmations all = {.call = call};
    if (!may_subscribe(call)) return;
    enum topic_kind kind = kind_of(call->command);
    size_t count = call->argc > 1 ? call->argc - 1 : client_subscriptions(call->client, kind);
    if (count > SLICE_ARGUMENTS && slices_possible(call) && begin_slices(call, false)) return;
    for (uint32_t i = 1; i < call->argc; i++)
        unsubscribe_one(&all, &call->argv[i]);
    if (count == 0) unsubscribe_one(&all, NULL);
    if (call->argc == 1) unsubscribe_oldest(&all, SIZE_MAX);
    buffer_deinit(&all.push);
}

static void run_ssubscribe(struct call *call)
{
    if (call->in_exec) {
        reply_error(call, "SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
        return;
    }
    run_subscribe(call);
}

/* ---- publishing ---- */

static void run_publish(struct call *call)
{
    call_publish(call, kind_of(call->command), call->argv[1], call->argv[2]);
}

/* ---- PUBSUB ---- */

struct listing {
    struct call *call; /* NULL: they are only counted */
    const struct bytes *pattern; /* NULL: all */
    size_t mark;
    uint64_t count, work;
};

static bool list_topic(void *ctx, struct bytes name)
{
    enum { WORK_MAX = 16 * GLOB_WORK_MAX };
    struct listing *listing = ctx;
    if (listing->call != NULL && !client_may_know_channel(listing->call->client, name)) return true;
    if (listing->pattern == NULL || glob_match(*listing->pattern, name, false, &listing->work)) {
        listing->count++;
        if (listing->call == NULL) return true;
        answer_bytes(&listing->call->answer, name);
    }
    if (listing->work <= WORK_MAX) return !call_too_long(listing->call, listing->mark);
    answer_back(&listing->call->answer, listing->mark);
    return answer_error(
        &listing->call->answer, ANSWER_WRONG, "the pattern takes too long to match");
}

static void run_channels(struct call *call)
{
    struct listing listing = {.call = call, .mark = answer_size(&call->answer)};
    if (!subcommand_has_at_most(call, 3)) return;
    const struct messages *messages = call_messages(call);
    if (messages == NULL) return;
    if (call->argc == 3) listing.pattern = &call->argv[2];
    size_t place = answer_array_begin(&call->answer);
    pubsub_each(
        messages->pubsub, kind_of(call->command), call->client->adds_up, list_topic, &listing);
    if (call->answer.error == ANSWER_SOUND) answer_array_end(&call->answer, place, listing.count);
}

static void run_numsub(struct call *call)
{
    const struct messages *messages = call_messages(call);
    if (messages == NULL) return;
    enum topic_kind kind = kind_of(call->command);
    answer_array(&call->answer, 2 * (uint64_t)(call->argc - 2));
    for (uint32_t i = 2; i < call->argc; i++) {
        uint64_t count = pubsub_count(messages->pubsub, kind, call->argv[i], call->client->adds_up);
        answer_bytes(&call->answer, call->argv[i]);
        answer_integer(&call->answer, (int64_t)count);
    }
}

static void run_numpat(struct call *call)
{
    const struct messages *messages = call_messages(call);
    struct listing listing = {0};
    if (messages == NULL) return;
    pubsub_each(messages->pubsub, TOPIC_PATTERN, call->client->adds_up, list_topic, &listing);
    answer_integer(&call->answer, (int64_t)listing.count);
}

#define EACH_NAME "O(N) where N is the number of names"
#define EACH_TOPIC "O(N) where N is the number of active channels or patterns"

const struct command commands_pubsub[] = {
    {"psubscribe", -2, COMMAND_LOADING | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        SPECS(ARGUMENTS(CHANNEL_PATTERN, 1, -1, READ)), run_subscribe, "pattern...", "2.0.0",
        EACH_NAME, "Listen for messages published to channels matching the given patterns",
        .variant = TOPIC_PATTERN},
    {"publish", 3,
        COMMAND_FAST | COMMAND_LOADING | COMMAND_FOLLOWS | COMMAND_PUBSUB | COMMAND_PUBLISHES,
        SPECS(ARGUMENTS(CHANNEL, 1, 1, WRITE)), run_publish, "channel message", "2.0.0",
        "O(N+M) where N is the number of subscribers and M the number of patterns",
        "Post a message to a channel", .variant = TOPIC_CHANNEL},
    {CONTAINER_ROW("pubsub", "2.8.0", "Commands that describe channels and subscribers")},
    {"pubsub|channels", -2, COMMAND_LOADING | COMMAND_IN_SCRIPT | COMMAND_PUBSUB, NO_KEYS,
        run_channels, "[pattern]", "2.8.0", EACH_TOPIC, "List active channels",
        .variant = TOPIC_CHANNEL},
    {HELP_ROW("pubsub|help", "6.2.0"), .categories = "@slow"},
    {"pubsub|numpat", 2, COMMAND_LOADING | COMMAND_IN_SCRIPT | COMMAND_PUBSUB, NO_KEYS, run_numpat,
        "", "2.8.0", EACH_TOPIC, "Count the patterns that have subscribers"},
    {"pubsub|numsub", -2, COMMAND_LOADING | COMMAND_MANY | COMMAND_IN_SCRIPT | COMMAND_PUBSUB,
        NO_KEYS, run_numsub, "[channel]...", "2.8.0", EACH_NAME,
        "Get the count of subscribers for channels", .variant = TOPIC_CHANNEL},
    {"pubsub|shardchannels", -2, COMMAND_LOADING | COMMAND_IN_SCRIPT | COMMAND_PUBSUB, NO_KEYS,
        run_channels, "[pattern]", "7.0.0", EACH_TOPIC, "List active shard channels",
        .variant = TOPIC_SHARD},
    {"pubsub|shardnumsub", -2, COMMAND_LOADING | COMMAND_MANY | COMMAND_IN_SCRIPT | COMMAND_PUBSUB,
        NO_KEYS, run_numsub, "[channel]...", "7.0.0", EACH_NAME,
        "Get the count of subscribers for shard channels", .variant = TOPIC_SHARD},
    {"punsubscribe", -1,
        COMMAND_LOADING | COMMAND_MANY | COMMAND_SETS_STATE | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        NO_KEYS, run_unsubscribe, "[pattern]...", "2.0.0", EACH_NAME,
        "Stop listening for messages posted to channels matching the given patterns",
        .variant = TOPIC_PATTERN},
    {"spublish", 3,
        COMMAND_FAST | COMMAND_LOADING | COMMAND_FOLLOWS | COMMAND_PUBSUB | COMMAND_PUBLISHES,
        SPECS(ARGUMENTS(SHARD_CHANNEL, 1, 1, WRITE)), run_publish, "channel message", "7.0.0",
        "O(N) where N is the number of subscribers", "Post a message to a shard channel",
        .variant = TOPIC_SHARD},
    {"ssubscribe", -2, COMMAND_LOADING | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        SPECS(ARGUMENTS(SHARD_CHANNEL, 1, -1, READ)), run_ssubscribe, "channel...", "7.0.0",
        EACH_NAME, "Listen for messages published to the given shard channels",
        .variant = TOPIC_SHARD},
    {"subscribe", -2, COMMAND_LOADING | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        SPECS(ARGUMENTS(CHANNEL, 1, -1, READ)), run_subscribe, "channel...", "2.0.0", EACH_NAME,
        "Listen for messages published to the given channels", .variant = TOPIC_CHANNEL},
    {"sunsubscribe", -1, COMMAND_LOADING | COMMAND_SETS_STATE | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        SPECS(ARGUMENTS(SHARD_CHANNEL, 1, -1, METADATA)), run_unsubscribe, "[channel]...", "7.0.0",
        EACH_NAME, "Stop listening for messages posted to the given shard channels",
        .variant = TOPIC_SHARD},
    {"unsubscribe", -1,
        COMMAND_LOADING | COMMAND_MANY | COMMAND_SETS_STATE | COMMAND_PUBSUB | COMMAND_SUBSCRIBED,
        NO_KEYS, run_unsubscribe, "[channel]...", "2.0.0", EACH_NAME,
        "Stop listening for messages posted to the given channels", .variant = TOPIC_CHANNEL},
    {.name = NULL},
};

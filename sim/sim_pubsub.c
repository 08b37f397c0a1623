#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "modules/pubsub/messages.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"

/* Publishers and subscribers on any machine. The payload of a message is its number. docs/PUBSUB.md promises:
 *
 * - A subscription gets only messages that match it, none that was refused, and none twice.
 * - The messages of one connection arrive in order, and without a gap unless a node was unreachable for long.
 * - A script's message follows its write: a reader finds the key after any subscriber has got the message.
 * - While all nodes reach each other, a confirmed subscription gets every later message, and PUBLISH counts it.
 * - A long command disconnects no subscriber, and loses no message. */

enum {
    PUBLISHERS = 3,
    READER = PUBLISHERS,
    FIRST_SUBSCRIBER,
    ACTORS = FIRST_SUBSCRIBER + 5,
    PIPELINE_MAX = 3,
    PADDING_LONG = 3000,
    PADDING_MAX =
        64 << 10, /* during a long command: more in all than a node keeps for a hung peer */
    KEPT_MS = 25000, /* a node keeps messages for an unreachable peer for 30 s, by its own clock */
};

/* The end of a run: how long all nodes have reached each other when each stage begins. */
enum { RELIABLE_MS = 1500, FIXED_MS = 3000, COUNTED_MS = 3500, QUIET_MS = 4000, END_MS = 5000 };

static const struct topic_text {
    const char *name, *subscribe, *unsubscribe, *message;
    unsigned channels; /* a set of indexes into this table */
} topics[] = {
    {"news", "subscribe", "unsubscribe", "message", 1},
    {"notes", "subscribe", "unsubscribe", "message", 2},
    {"news", "ssubscribe", "sunsubscribe", "smessage", 4},
    {"n*", "psubscribe", "punsubscribe", "pmessage", 1 | 2},
};
enum { TOPICS = sizeof topics / sizeof *topics, CHANNELS = 3, SHARD_CHANNEL = 2 };

enum message_state { MESSAGE_UNKNOWN, MESSAGE_PUBLISHED, MESSAGE_REFUSED };

struct sent {
    enum message_state state;
    uint64_t connection, sent_ns;
    unsigned channel;
    bool scripted, received;
};

struct listening {
    bool active;
    size_t first; /* messages from this one on were sent after the confirmation */
    uint64_t known_ns; /* all linked nodes had heard of it by then; UINT64_MAX: not yet */
    ARRAY(uint32_t) received;
};

struct pubsub_actors {
    ARRAY(struct sent) messages;
    uint32_t next_reply[PUBLISHERS]; /* where to look for the message of the next reply */
    struct listening subscriptions[ACTORS][TOPICS];
    bool changing[ACTORS]; /* the subscriber waits for a confirmation */
    bool wants_read; /* a script's message has arrived: */
    uint32_t to_read;
    uint64_t calm_ns; /* since then all nodes have reached each other; 0: they do not */
};

static void *open_pubsub(struct sim_cluster *cluster)
{
    struct pubsub_actors *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    return all;
}

static void close_pubsub(void *state)
{
    struct pubsub_actors *all = state;
    for (int i = 0; i < ACTORS * TOPICS; i++)
        free(all->subscriptions[i / TOPICS][i % TOPICS].received.at);
    free(all->messages.at);
    free(all);
}

static bool in_stage(const struct pubsub_actors *all, uint64_t at_ns, uint64_t stage_ms)
{
    return all->calm_ns != 0 && at_ns >= all->calm_ns + stage_ms * MILLISECOND;
}

static bool matches(unsigned topic, const struct sent *message)
{
    return (topics[topic].channels >> message->channel & 1) != 0;
}

/* ---- sending ---- */

static void publish(struct actor *actor)
{
    struct pubsub_actors *all = actor->state;
    char payload[PADDING_MAX + 12], key[KEY_BYTES];
    unsigned number = (unsigned)all->messages.count;
    /* a script would wait for the busy machine */
    bool floods = actor->cluster->nemesis.scenario.long_commands && actor->cluster->wake_ns != 0;
    struct sent message = {.connection = actor_connect(actor)->client.id,
        .sent_ns = actor->cluster->now_ns,
        .channel = (unsigned)prng_below(actor->prng, CHANNELS),
        .scripted = !floods && prng_chance(actor->prng, 1, 4)};
    const char *command = message.channel == SHARD_CHANNEL ? "SPUBLISH" : "PUBLISH";
    const char *channel = topics[message.channel].name;
    int padding = prng_chance(actor->prng, 1, 20) ? PADDING_LONG : 0;
    if (floods) padding = PADDING_MAX;
    snprintf(payload, sizeof payload, "%-10u%*s", number, padding, "");
    snprintf(key, sizeof key, "sent%u", number);
    struct sent *added = ARRAY_ADD(&all->messages);
    ASSERT(added != NULL);
    *added = message;
    if (message.scripted) {
        actor_send(actor,
            (const char *[]){"EVAL",
                "redis.call('set', KEYS[1], 1) return redis.call(unpack(ARGV))", "1", key, command,
                channel, payload, NULL});
    } else {
        actor_send(actor, (const char *[]){command, channel, payload, NULL});
    }
}

static void change_subscription(struct actor *actor)
{
    struct pubsub_actors *all = actor->state;
    unsigned topic = (unsigned)prng_below(actor->prng, TOPICS);
    const struct topic_text *text = &topics[topic];
    bool active = all->subscriptions[actor->which][topic].active;
    if (active && !prng_chance(actor->prng, 1, 30)) return;
    if (active && prng_chance(actor->prng, 1, 4)) {
        actor_move(actor);
        return;
    }
    all->changing[actor->which] = true;
    actor_send(
        actor, (const char *[]){active ? text->unsubscribe : text->subscribe, text->name, NULL});
}

/* A confirmation does not wait for a node that is slow or unreachable. An empty queue shows that all have caught up. */
static void note_known(struct actor *actor)
{
    struct listening *own = ((struct pubsub_actors *)actor->state)->subscriptions[actor->which];
    if (messages_stats(&actor->cluster->machines[actor->machine].op).queued_bytes > 0) return;
    for (int i = 0; i < TOPICS; i++) {
        if (own[i].known_ns == UINT64_MAX) own[i].known_ns = actor->cluster->now_ns;
    }
}

static void act(struct actor *actor)
{
    struct pubsub_actors *all = actor->state;
    uint64_t now_ns = actor->cluster->now_ns;
    if (actor->which < PUBLISHERS && !in_stage(all, now_ns, QUIET_MS)) {
        all->next_reply[actor->which] = (uint32_t)all->messages.count;
        for (uint64_t i = prng_below(actor->prng, PIPELINE_MAX); i < PIPELINE_MAX; i++)
            publish(actor);
    } else if (actor->which == READER && all->wants_read) {
        char key[KEY_BYTES];
        snprintf(key, sizeof key, "sent%u", all->to_read);
        all->wants_read = false;
        actor_send(actor, (const char *[]){"EXISTS", key, NULL});
    } else if (actor->which >= FIRST_SUBSCRIBER && !all->changing[actor->which] &&
        !in_stage(all, now_ns, FIXED_MS)) {
        note_known(actor);
        change_subscription(actor);
    }
}

/* ---- replies ---- */

static int64_t audience(const struct pubsub_actors *all, const struct sent *message)
{
    int64_t count = 0;
    for (unsigned i = 0; i < ACTORS * TOPICS; i++)
        count += all->subscriptions[i / TOPICS][i % TOPICS].active && matches(i % TOPICS, message);
    return count;
}

/* These two return what is wrong with the reply, or NULL. */

static const char *take_published(struct actor *actor, enum answer_error error, struct bytes reply)
{
    struct pubsub_actors *all = actor->state;
    uint32_t *next = &all->next_reply[actor->which];
    while (all->messages.at[*next].connection != actor->connection->client.id)
        ++*next;
    struct sent *message = &all->messages.at[(*next)++];
    struct answer_piece count;
    if (error == ANSWER_UNKNOWN) return NULL;
    message->state = error == ANSWER_SOUND ? MESSAGE_PUBLISHED : MESSAGE_REFUSED;
    if (error != ANSWER_SOUND) return message->received ? "the message was delivered" : NULL;
    if (!command_take(&reply, ANSWER_INTEGER, &count)) return "a malformed reply";
    bool wrong =
        in_stage(all, message->sent_ns, COUNTED_MS) && count.number != audience(all, message);
    return wrong ? "that is not the number of subscriptions" : NULL;
}

static const char *take_reply(struct actor *actor, struct bytes reply)
{
    struct bytes rest = reply, text;
    enum answer_error error = command_take_error(&rest, &text);
    if (error != ANSWER_SOUND && !actor_may_get(error)) return "no fault explains this error";
    if (actor->which < PUBLISHERS) return take_published(actor, error, reply);
    if (error != ANSWER_SOUND) {
        actor_move(actor);
    } else if (actor->which == READER && !bytes_equal(reply, bytes_of_text(":1\r\n"))) {
        return "a message was delivered before the write of its script";
    }
    return NULL;
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    const char *why = take_reply(actor, reply);
    if (why != NULL) actor_violation(actor, reply, why);
    if (actor->which <= READER && actor->awaited == 0 && prng_chance(actor->prng, 1, 100))
        actor_move(actor);
}

/* ---- pushes ---- */

static bool has_received(const struct listening *subscription, uint32_t number)
{
    for (size_t i = 0; i < subscription->received.count; i++) {
        if (subscription->received.at[i] == number) return true;
    }
    return false;
}

/* The last message that the subscription got from this connection; NULL: none. */
static const struct sent *last_from(
    const struct pubsub_actors *all, const struct listening *subscription, uint64_t connection)
{
    for (size_t i = subscription->received.count; i-- > 0;) {
        const struct sent *message = &all->messages.at[subscription->received.at[i]];
        if (message->connection == connection) return message;
    }
    return NULL;
}

/* True: the subscription has skipped a message that it had to get, among those of `message`'s connection before it. */
static bool has_gap(const struct actor *actor, unsigned topic, const struct sent *message,
    const struct sent *before)
{
    const struct pubsub_actors *all = actor->state;
    const struct listening *subscription = &all->subscriptions[actor->which][topic];
    const struct sent *first = all->messages.at + subscription->first;
    /* The leader's message arrives even if its client's node has died with earlier ones, or does not know of the
     * subscription yet; sim_messages.c checks those. */
    bool is_of_leader = (message->scripted || (before != NULL && before->scripted)) &&
        node_bucket_range(actor->cluster->machines[actor->machine].node, ACTOR_BUCKET) != 0;
    bool linked = before != NULL && !is_of_leader && before->sent_ns > subscription->known_ns &&
        actor->cluster->now_ns - before->sent_ns < (uint64_t)KEPT_MS * MILLISECOND;
    for (const struct sent *other = before != NULL && before >= first ? before + 1 : first;
        other < message; other++) {
        if (other->connection == message->connection && other->state == MESSAGE_PUBLISHED &&
            matches(topic, other) && (linked || in_stage(all, other->sent_ns, RELIABLE_MS)))
            return true;
    }
    return false;
}

static const char *take_message(struct actor *actor, unsigned topic, struct bytes *pushes)
{
    struct pubsub_actors *all = actor->state;
    struct listening *subscription = &all->subscriptions[actor->which][topic];
    struct answer_piece channel = {.text = bytes_of_text(topics[topic].name)}, payload;
    uint64_t number;
    if ((topic >= CHANNELS && !command_take(pushes, ANSWER_BYTES, &channel)) ||
        !command_take(pushes, ANSWER_BYTES, &payload))
        return "a malformed message";
    const uint8_t *blank = memchr(payload.text.at, ' ', payload.text.size);
    if (blank == NULL ||
        !bytes_decimal(
            bytes_of(payload.text.at, (size_t)(blank - payload.text.at)), UINT32_MAX, &number) ||
        number >= all->messages.count)
        return "no such message was published";
    struct sent *message = &all->messages.at[number];
    const struct sent *before = last_from(all, subscription, message->connection);
    if (!subscription->active) return "the client has no such subscription";
    if (!matches(topic, message) ||
        !bytes_equal(channel.text, bytes_of_text(topics[message->channel].name)))
        return "the message was published to another channel";
    if (message->state == MESSAGE_REFUSED) return "the message was refused";
    if (has_received(subscription, (uint32_t)number)) return "the message has arrived twice";
    if (before != NULL && before > message) return "a later message has overtaken it";
    if (has_gap(actor, topic, message, before)) return "an earlier message is missing";
    uint32_t *received = ARRAY_ADD(&subscription->received);
    ASSERT(received != NULL);
    *received = (uint32_t)number;
    if (message->scripted && !message->received) {
        all->wants_read = true;
        all->to_read = (uint32_t)number;
    }
    message->received = true;
    actor->cluster->result->seen[SIM_SEEN_MESSAGES]++;
    return NULL;
}

static const char *take_push(struct actor *actor, struct bytes *pushes)
{
    struct pubsub_actors *all = actor->state;
    struct answer_piece piece, word, name;
    if (!command_take(pushes, ANSWER_ARRAY, &piece) || !command_take(pushes, ANSWER_BYTES, &word) ||
        !command_take(pushes, ANSWER_BYTES, &name))
        return "a malformed push";
    for (unsigned i = 0; i < TOPICS; i++) {
        struct listening *subscription = &all->subscriptions[actor->which][i];
        if (!bytes_equal(name.text, bytes_of_text(topics[i].name))) continue;
        if (bytes_equal(word.text, bytes_of_text(topics[i].message)))
            return take_message(actor, i, pushes);
        const char *change = subscription->active ? topics[i].unsubscribe : topics[i].subscribe;
        if (!all->changing[actor->which] || !bytes_equal(word.text, bytes_of_text(change)))
            continue;
        all->changing[actor->which] = false;
        subscription->active = !subscription->active;
        subscription->first = all->messages.count;
        subscription->known_ns = UINT64_MAX;
        subscription->received.count = 0;
        return command_take(pushes, ANSWER_INTEGER, &piece) ? NULL : "a malformed confirmation";
    }
    return "the client has not asked for that";
}

static void on_push(struct actor *actor, struct bytes *pushes)
{
    struct bytes push = *pushes;
    const char *why = take_push(actor, pushes);
    if (why != NULL) actor_violation(actor, push, why);
}

static void on_close(struct actor *actor)
{
    struct pubsub_actors *all = actor->state;
    all->changing[actor->which] = false;
    for (int i = 0; i < TOPICS; i++)
        all->subscriptions[actor->which][i].active = false;
}

/* ---- checks of the nodes, and the end ---- */

static void check(struct machine *machine)
{
    const struct messages *messages = messages_of(&machine->op);
    const char *why = messages == NULL ? NULL : pubsub_check(messages->pubsub);
    if (why != NULL) sim_cluster_violation(machine->cluster, "m%u: %s", machine->index, why);
}

static bool all_reach_each_other(const struct sim_cluster *cluster)
{
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        const struct machine *machine = &cluster->machines[i];
        for (unsigned k = 0; k < cluster->machine_count && machine_has_process(machine); k++) {
            const struct machine *other = &cluster->machines[k];
            if (k == i || !machine_has_process(other)) continue;
            if (!machine_serves(machine) || !machine_serves(other) ||
                !node_reaches(machine->node, other->number))
                return false;
        }
    }
    return true;
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct pubsub_actors *all = state;
    if (all->calm_ns == 0) all->calm_ns = cluster->now_ns;
    if (!all_reach_each_other(cluster)) all->calm_ns = 0;
    if (!in_stage(all, cluster->now_ns, END_MS)) return false;
    for (unsigned i = 0; i < ACTORS * TOPICS; i++) {
        const struct listening *subscription = &all->subscriptions[i / TOPICS][i % TOPICS];
        for (size_t k = subscription->first; subscription->active && k < all->messages.count; k++) {
            const struct sent *message = &all->messages.at[k];
            if (message->state != MESSAGE_PUBLISHED || !matches(i % TOPICS, message) ||
                !in_stage(all, message->sent_ns, RELIABLE_MS))
                continue;
            const struct sent *last = last_from(all, subscription, message->connection);
            if (last == NULL || last < message)
                sim_cluster_violation(cluster, "actor %u never got message %zu", i / TOPICS, k);
        }
    }
    return true;
}

const struct actor_kind pubsub_kind = {.count = ACTORS,
    .think_ms = 30,
    .open = open_pubsub,
    .close = close_pubsub,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .on_push = on_push,
    .check = check,
    .finish = finish};

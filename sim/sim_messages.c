#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "modules/pubsub/messages.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"

/* The order of messages in a gathered bucket. Scripts and transactions increment one counter, so their replies give the
 * order of their commits. Each also sets a key, which causes a keyspace event. At the end of the run, for each
 * subscriber:
 *
 * - Messages and events have come in commit order, none twice, and none of a transaction that failed.
 * - The messages of one connection have come in its order, including those of a plain PUBLISH.
 * - No acknowledged message is missing, unless the subscriber or the publisher lost its connection soon after it.
 * - In a run with planned changes only, no message or event of a script or transaction is missing at all. */

enum {
    PUBLISHERS = 5,
    ACTORS = PUBLISHERS + 4,
    PIPELINE_MAX = 3,
    KEPT_MS = 25000, /* a node keeps messages for an unreachable peer for 30 s, by its own clock */
    SETTLE_MS = 4000,
};

enum way { WAY_PLAIN, WAY_SCRIPT, WAY_TRANSACTION, WAY_READING_SCRIPT, WAY_FAILING_SCRIPT, WAYS };

static const char *const scripts[WAYS] = {
    [WAY_SCRIPT] = "redis.call('set', KEYS[2], 1) redis.call('publish', 'news', KEYS[2]) "
                   "return redis.call('incr', KEYS[1])",
    [WAY_READING_SCRIPT] = "redis.call('publish', 'news', KEYS[2]) "
                           "return tonumber(redis.call('get', KEYS[1]) or 0)",
    [WAY_FAILING_SCRIPT] =
        "redis.call('set', KEYS[2], 1) redis.call('publish', 'news', KEYS[2]) error('no')"};

struct sent {
    enum way way;
    bool acknowledged, refused;
    uint32_t session;
    uint64_t sent_ns, counter;
    uint64_t
        trouble_ns; /* the network had been in trouble since then when it was sent; 0: it was not */
};

struct received {
    uint32_t number;
    bool is_event;
};

/* One connection of an actor. */
struct session {
    unsigned actor, machine;
    uint64_t subscribed_ns, closed_ns; /* 0: not yet */
    ARRAY(struct received) received;
};

struct message_actors {
    ARRAY(struct sent) messages;
    ARRAY(struct session) sessions;
    struct {
        bool is_open;
        uint32_t session;
        uint32_t next; /* publisher: where to look for the message of the next reply */
        unsigned queued; /* replies to MULTI and its commands so far */
    } at[ACTORS];
    uint64_t finishing_ns;
    uint64_t resets, trouble_began_ns, troubled_ns; /* of the network */
};

static void *open_messages(struct sim_cluster *cluster)
{
    struct message_actors *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    return all;
}

static void close_messages(void *state)
{
    struct message_actors *all = state;
    for (size_t i = 0; i < all->sessions.count; i++)
        free(all->sessions.at[i].received.at);
    free(all->sessions.at);
    free(all->messages.at);
    free(all);
}

static struct session *session_of(const struct actor *actor)
{
    const struct message_actors *all = actor->state;
    return &all->sessions.at[all->at[actor->which].session];
}

/* ---- sending ---- */

static void publish(struct actor *actor)
{
    struct message_actors *all = actor->state;
    enum way way = (enum way)prng_below(actor->prng, WAYS);
    char name[KEY_BYTES];
    snprintf(name, sizeof name, "%zu", all->messages.count);
    struct sent *added = ARRAY_ADD(&all->messages);
    ASSERT(added != NULL);
    *added = (struct sent){
        .way = way, .session = all->at[actor->which].session, .sent_ns = actor->cluster->now_ns};
    if (added->sent_ns - all->troubled_ns < SETTLE_MS * MILLISECOND)
        added->trouble_ns = all->trouble_began_ns;
    if (scripts[way] != NULL) {
        actor_send(actor, (const char *[]){"EVAL", scripts[way], "2", "counter", name, NULL});
        return;
    }
    if (way == WAY_TRANSACTION) {
        actor_send(actor, (const char *[]){"MULTI", NULL});
        actor_send(actor, (const char *[]){"INCR", "counter", NULL});
        actor_send(actor, (const char *[]){"SET", name, "1", NULL});
    }
    actor_send(actor, (const char *[]){"PUBLISH", "news", name, NULL});
    if (way == WAY_TRANSACTION) actor_send(actor, (const char *[]){"EXEC", NULL});
}

static void act(struct actor *actor)
{
    struct message_actors *all = actor->state;
    uint64_t now_ns = actor->cluster->now_ns;
    if (network_has_trouble(actor->cluster, &all->resets)) {
        if (all->troubled_ns == 0 || now_ns - all->troubled_ns >= SETTLE_MS * MILLISECOND)
            all->trouble_began_ns = now_ns;
        all->troubled_ns = now_ns;
    }
    /* a server has its pub/sub state before it takes clients */
    if (all->finishing_ns != 0 || messages_of(&actor->cluster->machines[actor->machine].op) == NULL)
        return;
    if (!all->at[actor->which].is_open) {
        struct session *added = ARRAY_ADD(&all->sessions);
        ASSERT(added != NULL);
        *added = (struct session){.actor = actor->which, .machine = actor->machine};
        all->at[actor->which].is_open = true;
        all->at[actor->which].session = (uint32_t)all->sessions.count - 1;
        all->at[actor->which].queued = 0;
        if (actor->which >= PUBLISHERS)
            actor_send(actor, (const char *[]){"PSUBSCRIBE", "*[st]", NULL});
    }
    if (actor->which >= PUBLISHERS) return;
    all->at[actor->which].next = (uint32_t)all->messages.count;
    for (uint64_t i = prng_below(actor->prng, PIPELINE_MAX); i < PIPELINE_MAX; i++)
        publish(actor);
}

/* ---- receiving ---- */

static void on_reply(struct actor *actor, struct bytes reply)
{
    enum { BEFORE_EXEC = 4 };
    struct message_actors *all = actor->state;
    struct bytes rest = reply, text;
    struct answer_piece piece;
    enum answer_error error = command_take_error(&rest, &text);
    if (actor->which >= PUBLISHERS) {
        if (error != ANSWER_SOUND) actor_move(actor);
        return;
    }
    uint32_t *next = &all->at[actor->which].next;
    while (all->messages.at[*next].session != all->at[actor->which].session)
        ++*next;
    struct sent *message = &all->messages.at[*next];
    if (message->way == WAY_TRANSACTION && all->at[actor->which].queued++ < BEFORE_EXEC) return;
    all->at[actor->which].queued = 0;
    ++*next;
    message->acknowledged = error == ANSWER_SOUND;
    message->refused = error != ANSWER_SOUND && error != ANSWER_UNKNOWN;
    if (error != ANSWER_SOUND) {
        /* a node that is still fetching the member table takes the bucket for spread, and may not gather it here */
        if (message->way != WAY_FAILING_SCRIPT && !actor_may_get(error) &&
            error != ANSWER_SEVERAL_RANGES)
            actor_violation(actor, reply, "no fault explains this error");
    } else if ((message->way != WAY_TRANSACTION || command_take(&rest, ANSWER_ARRAY, &piece)) &&
        command_take(&rest, ANSWER_INTEGER, &piece)) {
        message->counter = (uint64_t)piece.number;
    } else {
        actor_violation(actor, reply, "a malformed reply");
    }
}

static bool take_push(struct actor *actor, struct bytes *pushes)
{
    struct message_actors *all = actor->state;
    struct answer_piece piece, channel, payload;
    uint64_t number;
    if (!command_take(pushes, ANSWER_ARRAY, &piece) ||
        !command_take(pushes, ANSWER_BYTES, &piece) || !command_take(pushes, ANSWER_BYTES, &piece))
        return false;
    if (session_of(actor)->subscribed_ns == 0) {
        session_of(actor)->subscribed_ns = actor->cluster->now_ns;
        return command_take(pushes, ANSWER_INTEGER, &piece);
    }
    if (!command_take(pushes, ANSWER_BYTES, &channel) ||
        !command_take(pushes, ANSWER_BYTES, &payload))
        return false;
    bool is_event = bytes_equal(channel.text, bytes_of_text("__keyevent@2__:set"));
    if (!is_event && !bytes_equal(channel.text, bytes_of_text("news"))) return true;
    if (!bytes_decimal(payload.text, UINT32_MAX, &number) || number >= all->messages.count)
        return false;
    struct received *added = ARRAY_ADD(&session_of(actor)->received);
    ASSERT(added != NULL);
    *added = (struct received){.number = (uint32_t)number, .is_event = is_event};
    actor->cluster->result->seen[SIM_SEEN_MESSAGES]++;
    return true;
}

static void on_push(struct actor *actor, struct bytes *pushes)
{
    struct bytes push = *pushes;
    if (!take_push(actor, pushes)) actor_violation(actor, push, "nobody has published that");
}

static void on_close(struct actor *actor)
{
    struct message_actors *all = actor->state;
    if (all->at[actor->which].is_open) session_of(actor)->closed_ns = actor->cluster->now_ns;
    all->at[actor->which].is_open = false;
}

/* As --notify-keyspace-events does. */
static void enable_events(struct machine *machine)
{
    if (machine->open && op_messages(&machine->op) != NULL)
        messages_take_classes(&machine->op, NOTIFY_KEYEVENT | NOTIFY_STRING);
}

/* ---- the checks ---- */

/* What a subscriber has got of one message, and of one publishing session. */
struct arrivals {
    bool message, event;
};
struct numbers {
    uint32_t first, end; /* of the numbers; end 0: nothing */
};

static bool is_write(const struct sent *message)
{
    return message->way == WAY_SCRIPT || message->way == WAY_TRANSACTION;
}

/* Returns what is wrong with the order, or NULL. *number_out is the message in question. */
static const char *check_order(const struct message_actors *all, const struct session *subscriber,
    struct arrivals *arrived, struct numbers *spans, uint32_t *number_out)
{
    uint64_t latest = 0;
    for (size_t i = 0; i < subscriber->received.count; i++) {
        struct received got = subscriber->received.at[i];
        const struct sent *message = &all->messages.at[got.number];
        bool *has = got.is_event ? &arrived[got.number].event : &arrived[got.number].message;
        struct numbers *span = &spans[message->session];
        *number_out = got.number;
        if (*has) return "came twice";
        *has = true;
        if (message->refused || message->way == WAY_FAILING_SCRIPT) return "came, though it failed";
        /* a write's event, then its message, then those of the scripts that have read it */
        uint64_t rank = 3 * message->counter + (is_write(message) ? !got.is_event : 2);
        if (message->acknowledged && message->way != WAY_PLAIN) {
            if (rank < latest) return "came after one of a later commit";
            latest = rank;
        }
        if (got.is_event) continue;
        if (got.number < span->end) return "came after a later one of its connection";
        *span = (struct numbers){span->end == 0 ? got.number : span->first, got.number + 1};
    }
    return NULL;
}

static bool outlasts(const struct session *session, uint64_t at_ns, uint64_t duration_ms)
{
    return session->closed_ns == 0 || session->closed_ns > at_ns + duration_ms * MILLISECOND;
}

static const char *check_losses(const struct sim_cluster *cluster, const struct message_actors *all,
    const struct session *subscriber, const struct arrivals *arrived, const struct numbers *spans,
    uint32_t *number_out)
{
    for (uint32_t i = 0; i < all->messages.count && subscriber->subscribed_ns != 0; i++) {
        const struct sent *message = &all->messages.at[i];
        const struct numbers *span = &spans[message->session];
        if (!message->acknowledged || message->sent_ns <= subscriber->subscribed_ns) continue;
        *number_out = i;
        if (arrived[i].message && (arrived[i].event || !is_write(message))) continue;
        /* the publisher's node knew of the subscriber by the time of an earlier plain message */
        bool is_known = false;
        for (uint32_t k = i; span->end != 0 && k-- > span->first;) {
            const struct sent *before = &all->messages.at[k];
            is_known |= before->session == message->session && before->way == WAY_PLAIN &&
                arrived[k].message && message->sent_ns - before->sent_ns < KEPT_MS * MILLISECOND;
        }
        if (cluster->nemesis.scenario.planned && (is_known || message->way != WAY_PLAIN) &&
            outlasts(subscriber, message->sent_ns, SETTLE_MS))
            return "or its event was lost without a fault";
        /* the leader counts the subscribers, and may not have learnt of one that came during a partition */
        if (message->way != WAY_PLAIN && message->trouble_ns != 0 &&
            subscriber->subscribed_ns >= message->trouble_ns)
            continue;
        if (is_known && !arrived[i].message && i < span->end &&
            outlasts(subscriber, message->sent_ns, KEPT_MS) &&
            outlasts(&all->sessions.at[message->session], message->sent_ns, KEPT_MS))
            return "was lost, and the subscriber was not disconnected";
    }
    return NULL;
}

static void check_subscriber(
    struct sim_cluster *cluster, const struct message_actors *all, const struct session *subscriber)
{
    struct arrivals *arrived = calloc(all->messages.count + 1, sizeof *arrived);
    struct numbers *spans = calloc(all->sessions.count, sizeof *spans);
    uint32_t number = 0;
    ASSERT(arrived != NULL && spans != NULL);
    const char *why = check_order(all, subscriber, arrived, spans, &number);
    if (why == NULL) why = check_losses(cluster, all, subscriber, arrived, spans, &number);
    if (why != NULL) {
        const struct session *publisher = &all->sessions.at[all->messages.at[number].session];
        sim_cluster_violation(cluster, "actor %u at m%u: message %u of actor %u at m%u %s",
            subscriber->actor, subscriber->machine, number, publisher->actor, publisher->machine,
            why);
    }
    free(arrived);
    free(spans);
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct message_actors *all = state;
    if (all->finishing_ns == 0 || actors_wait(cluster, &messages_kind))
        all->finishing_ns = cluster->now_ns;
    if (cluster->now_ns < all->finishing_ns + SETTLE_MS * MILLISECOND) return false;
    for (size_t i = 0; i < all->sessions.count && !cluster->violated; i++)
        check_subscriber(cluster, all, &all->sessions.at[i]);
    return true;
}

const struct actor_kind messages_kind = {.count = ACTORS,
    .think_ms = 40,
    .open = open_messages,
    .close = close_messages,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .on_push = on_push,
    .check = enable_events,
    .finish = finish};

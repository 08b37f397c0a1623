#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/codec.h"
#include "base/logger.h"
#include "base/units.h"
#include "cluster/node/level.h"
#include "modules/pubsub/messages.h"
#include "server/redis/sentinel.h"

/* The events of a Sentinel. Each node publishes what it sees to its own clients only, and writes each message for one
 * client, because a member's address depends on the client's network and on TLS.
 *
 * The RESP port shares its channels with applications, so it has only the events of a change of master. An
 * application's pattern `*` gets +switch-master alone, which Lettuce needs, and not even that if the node has
 * a Sentinel port. */

enum {
    NAMES_MAX = 64,
    NAME_SIZE = 128,
    NAMES_SIZE = 1 + NAMES_MAX * NAME_SIZE,
    MEMBERS_EVERY_MS = 200,
    SHARE_EVERY_MS = 5000,
    ADDRESS_SIZE = OPTION_LONG_ADDRESS_SIZE + 16,
    PAYLOAD_SIZE = NAME_SIZE + 4 * ADDRESS_SIZE,
};

struct known_member {
    uint16_t number;
    bool is_reached, has_sentinel;
};

struct sentinel_events {
    uint16_t master; /* that was named last */
    uint64_t members_ns; /* when the members were last compared with: */
    ARRAY(struct known_member) members;
    uint64_t shared_ns; /* when the names were last sent to the other members */
    uint32_t reached; /* members, at the last tick */
    struct asked_name {
        char text[NAME_SIZE]; /* empty: the slot is free */
        uint64_t asked_ns;
    } names[NAMES_MAX];
};

static bool is_configured(const struct server *server, struct bytes name)
{
    struct bytes other;
    for (const char *list = server->config.sentinel_names; sentinel_next_name(&list, &other);) {
        if (bytes_equal(name, other)) return true;
    }
    return false;
}

static struct sentinel_events *events_of(const struct server *server)
{
    return &MODULE_STATE(&server->op, sentinel_module, struct sentinel_events);
}

/* ---- names of the service ---- */

/* Returns the name's slot, or else a free one, or else the one that was asked for longest ago. */
static struct asked_name *slot_for(struct sentinel_events *events, struct bytes name)
{
    struct asked_name *slot = &events->names[0];
    for (struct asked_name *other = slot; other < events->names + NAMES_MAX; other++) {
        if (bytes_equal(name, bytes_of_text(other->text))) return other;
        if (other->asked_ns < slot->asked_ns) slot = other;
    }
    return slot;
}

/* Returns whether the name is new. */
static bool keep_name(struct server *server, struct bytes name, bool is_own)
{
    struct sentinel_events *events = events_of(server);
    if (name.size == 0 || name.size >= NAME_SIZE || is_configured(server, name)) return false;
    struct asked_name *slot = slot_for(events, name);
    bool is_new = !bytes_equal(name, bytes_of_text(slot->text));
    /* what the nodes repeat to each other must not push out what clients ask for */
    if (!is_own && slot->asked_ns != 0) return false;
    snprintf(slot->text, sizeof slot->text, "%.*s", (int)name.size, (const char *)name.at);
    slot->asked_ns = server->now_ns;
    return is_new;
}

/* A client may ask one Sentinel and listen at the others. */
static void share_names(struct server *server)
{
    struct sentinel_events *events = events_of(server);
    struct buffer list = BUFFER_ON_STACK(NAMES_SIZE);
    events->shared_ns = server->now_ns;
    codec_put_u8(&list, SENTINEL_WORD);
    for (const struct asked_name *name = events->names; name < events->names + NAMES_MAX; name++) {
        if (name->asked_ns == 0) continue;
        codec_put_bytes(&list, bytes_of(name->text, strlen(name->text) + 1));
    }
    if (node_level(server->node) < LEVEL_MASTER) return;
    for (uint16_t number = node_joined(server->node); number > 0; number--) {
        if (number == node_number(server->node) || !node_reaches(server->node, number)) continue;
        node_tell(server->node, number, buffer_view(&list), bytes_of("", 0));
    }
}

void sentinel_note_name(struct server *server, struct bytes name)
{
    if (keep_name(server, name, true)) share_names(server);
}

/* A member that is reached anew may have restarted, and any message may get lost. */
static void repeat_names(struct server *server)
{
    struct sentinel_events *events = events_of(server);
    uint32_t before = events->reached;
    events->reached = 0;
    for (uint16_t number = node_joined(server->node); number > 0; number--)
        events->reached += node_reaches(server->node, number);
    if (events->reached > before ||
        server->now_ns - events->shared_ns >= SHARE_EVERY_MS * MILLISECOND)
        share_names(server);
}

static void on_names(struct op_host *host, uint16_t from, struct bytes message)
{
    (void)from;
    struct bytes list = bytes_skip(message, 1);
    for (const uint8_t *end; (end = memchr(list.at, 0, list.size)) != NULL;) {
        struct bytes name = bytes_of(list.at, (size_t)(end - list.at));
        (void)keep_name(host->ctx, name, false);
        list = bytes_skip(list, name.size + 1);
    }
}

struct module sentinel_module = {.message = on_names,
    .message_first = SENTINEL_WORD,
    .message_last = SENTINEL_WORD,
    .state_size = sizeof(struct sentinel_events)};

/* ---- events ---- */

/* Sends "HEAD NAME TAIL" once for each name of the service. */
static void send_named(
    struct session *session, const char *channel, const char *head, const char *tail)
{
    const struct server *server = session->server;
    const char *list = server->config.sentinel_names;
    bool to_catch_all = session->client.is_sentinel ||
        (address_is_off(server->config.sentinel_listen) && strcmp(channel, "+switch-master") == 0);
    for (uint32_t asked = 0; asked < NAMES_MAX;) {
        struct bytes name;
        char payload[PAYLOAD_SIZE];
        if (!sentinel_next_name(&list, &name))
            name = bytes_of_text(events_of(server)->names[asked++].text);
        if (name.size == 0) continue;
        snprintf(payload, sizeof payload, "%s%.*s %s", head, (int)name.size, (const char *)name.at,
            tail);
        client_send_event(&session->client, channel, payload, to_catch_all);
    }
}

static void write_address(const struct instance *instance, char text_out[ADDRESS_SIZE])
{
    snprintf(text_out, ADDRESS_SIZE, "%s %u", instance->endpoint.host, instance->endpoint.port);
}

/* Sends an event about a member as a replica, or as a Sentinel. */
static void send_member(struct session *session, const struct sentinel_view *view,
    const struct node_member *member, bool as_sentinel, const char *channel)
{
    struct instance instance, master = sentinel_master_for(session, view, view->master.number);
    char head[PAYLOAD_SIZE], address[ADDRESS_SIZE], name[ADDRESS_SIZE];
    if (!sentinel_instance(session, view, member, as_sentinel, &instance) ||
        member->number == (as_sentinel ? view->self->number : master.number))
        return;
    snprintf(name, sizeof name, "%s:%u", instance.endpoint.host, instance.endpoint.port);
    if (as_sentinel) endpoint_id(session->server->node, member->number, name);
    write_address(&instance, address);
    snprintf(head, sizeof head, "%s %s %s @ ", as_sentinel ? "sentinel" : "slave", name, address);
    write_address(&master, address);
    send_named(session, channel, head, address);
}

static void send_switch(struct session *session, const struct sentinel_view *view, uint16_t from)
{
    struct instance old = sentinel_master_for(session, view, from);
    struct instance new = sentinel_master_for(session, view, view->master.number);
    char old_text[ADDRESS_SIZE], new_text[ADDRESS_SIZE], text[2 * ADDRESS_SIZE];
    if (!endpoint_reaches_others(session, view->self)) return;
    write_address(&old, old_text);
    write_address(&new, new_text);
    if (session->client.is_sentinel) {
        if (!old.is_reached) send_named(session, "+sdown", "master ", old_text);
        snprintf(text, sizeof text, "%llu", (unsigned long long)view->master.epoch);
        client_send_event(&session->client, "+new-epoch", text, true);
        send_named(session, "+failover-end", "master ", old_text);
    }
    snprintf(text, sizeof text, "%s %s", old_text, new_text);
    send_named(session, "+switch-master", "", text);
    /* StackExchange.Redis subscribes to this on every node, and then looks for one that answers */
    client_send_event(&session->client, "__Booksleeve_MasterChanged", "*", false);
    /* node-redis misspells +switch-master, and notices the change by these */
    for (uint32_t i = 0; i < view->count; i++)
        send_member(session, view, &view->members[i], false, "+slave");
}

static void publish_switch(struct server *server, const struct sentinel_view *view, uint16_t from)
{
    const char *name = node_member_name(server->node, view->master.number);
    log_info("Sentinel clients are sent to another master", "member=%s epoch=%llu",
        text_or_empty(name), (unsigned long long)view->master.epoch);
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->client.subscriptions > 0) send_switch(session, view, from);
    }
}

static void publish_member(struct server *server, const struct sentinel_view *view,
    const struct node_member *member, bool as_sentinel, const char *channel)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->client.subscriptions > 0 && session->client.is_sentinel)
            send_member(session, view, member, as_sentinel, channel);
    }
}

/* A new member is announced once it is reached, so that a client can connect to it at once. */
static void compare_member(
    struct server *server, const struct sentinel_view *view, const struct node_member *member)
{
    struct sentinel_events *events = events_of(server);
    struct known_member now = {
        member->number, node_reaches(server->node, member->number), member->sentinel[0] != '\0'};
    size_t index = 0;
    while (index < events->members.count && events->members.at[index].number != member->number)
        index++;
    if (index == events->members.count) {
        if (!now.is_reached || !ARRAY_ROOM(&events->members, 1)) return;
        events->members.at[events->members.count++] = (struct known_member){.is_reached = true};
        publish_member(server, view, member, false, "+slave");
    }
    struct known_member *known = &events->members.at[index];
    if (now.has_sentinel && !known->has_sentinel)
        publish_member(server, view, member, true, "+sentinel");
    if (now.is_reached != known->is_reached) {
        publish_member(server, view, member, false, now.is_reached ? "-sdown" : "+sdown");
        publish_member(server, view, member, true, now.is_reached ? "-sdown" : "+sdown");
    }
    *known = now;
}

void sentinel_note_master(struct server *server, uint16_t number)
{
    struct sentinel_events *events = events_of(server);
    if (events->master == 0) events->master = number;
}

void sentinel_tick(struct server *server)
{
    struct sentinel_events *events = events_of(server);
    struct node_master master = node_master(server->node);
    if (events->names[0].asked_ns != 0) repeat_names(server);
    if (master.is_pending) return;
    bool compares = !address_is_off(server->config.sentinel_listen) &&
        server->now_ns - events->members_ns >= MEMBERS_EVERY_MS * MILLISECOND;
    if (events->master == master.number && !compares) return;
    struct sentinel_view *view = sentinel_view_take(server->node, master);
    if (view == NULL) return; /* the next tick tries again */
    if (events->master != master.number && events->master != 0)
        publish_switch(server, view, events->master);
    events->master = master.number;
    for (uint32_t i = 0; i < view->count && compares; i++)
        compare_member(server, view, &view->members[i]);
    if (compares) events->members_ns = server->now_ns;
    free(view);
}

void sentinel_close(struct server *server)
{
    free(events_of(server)->members.at);
}

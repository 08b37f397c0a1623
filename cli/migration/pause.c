#include <errno.h>

#include "base/text.h"
#include "cli/migration/follower.h"

/* --pause also pauses the source's replicas: a failover makes one of them a master, and keeps its pause. A paused
 * replica stops applying its master's stream, so the masters are paused first. */

enum { CATCH_UP_S = 2, HELD_UP_MS = 100 };

#define PAUSE_ADVICE "or stop the writers and promote without --pause"

/* A replica that is promoted gets a new id. So one with its master's id has acknowledged no write of its own. */
static bool is_replica_of(struct client_resp *node, const struct client_resp *master)
{
    if (source_ask(node, "INFO replication") != CLIENT_DONE) return false;
    if (source_is_replica(node) &&
        bytes_equal(
            client_resp_field(node, "master_replid"), client_resp_field(master, "master_replid")))
        return true;
    client_resp_fail(node, CLIENT_REFUSED, "is not in sync with it");
    return false;
}

static enum err pause_replica(
    struct follower *self, struct client_resp *node, const struct client_resp *master)
{
    uint64_t offset = source_number(master, "master_repl_offset", "");
    for (double until_s = cli_now_s() + CATCH_UP_S;
        source_number(node, "master_repl_offset", "") < offset && cli_now_s() < until_s;) {
        TRY(follower_tick(self, true));
        if (!is_replica_of(node, master)) return ERR_AGAIN;
    }
    TRY(pause_node(self, node, true));
    return is_replica_of(node, master) ? OK : ERR_AGAIN;
}

/* A master does not list a replica whose link is down. So this adds the former replicas, except those that are known to
 * have ended or left. */
static bool add_disconnected(
    struct feed *feed, const struct source_server *server, struct key_set *replicas)
{
    struct key_set seen = {0};
    bool done = monitor_list_replicas(&feed->monitor, &seen);
    LIST_EACH (&seen.all, struct key_entry, link, entry) {
        struct client_resp node = {0};
        if (key_set_find(replicas, 0, entry->name) != NULL) continue;
        text_copy(node.node, sizeof node.node, entry->name);
        bool answers = source_connect(server, node.node, &node) == CLIENT_DONE;
        bool belongs = answers
            ? is_replica_of(&node, &feed->control) || !node.open || source_is_orphan(&node)
            : strstr(node.detail, strerror(ECONNREFUSED)) == NULL;
        client_resp_close(&node);
        done = done && (!belongs || key_set_add(replicas, 0, entry->name)) &&
            follower_tick(feed->follower, false) == OK;
    }
    key_set_clear(&seen);
    return done;
}

/* `replicas` grows by the replicas of replicas. */
static enum err visit_shard(
    struct follower *self, size_t index, struct key_set *replicas, bool pauses)
{
    struct client_resp *master = &self->feeds[index].control, node = {0};
    const struct shard *shard = &self->topology.shards.at[index];
    struct source_server server = self->server;
    server.is_hurried = true;
    if (shard->slots == 0 && source_has_sentinel(master)) {
        return follower_refuse(self,
            "Sentinel watches %s, and would take the pause for a failure; stop the Sentinels or "
            "send each SENTINEL REMOVE, " PAUSE_ADVICE,
            master->node);
    }
    if (source_ask(master, "INFO replication") != CLIENT_DONE)
        return follower_refuse(self, "%s; try again", master->detail);
    if (!source_list_replicas(master, replicas)) return ERR_CLOSED;
    /* a cluster also knows replicas that are disconnected, and names the addresses for clients */
    if (replicas->table.count < shard->node_count) key_set_clear(replicas);
    for (size_t i = 1; i < shard->node_count; i++) {
        if (!key_set_add(replicas, 0, bytes_of_text(shard->nodes[i].text))) return ERR_CLOSED;
    }
    if (!add_disconnected(&self->feeds[index], &server, replicas)) return ERR_CLOSED;
    enum err err = OK;
    for (struct key_entry *entry = LIST_HEAD_OF(&replicas->all, struct key_entry, link);
        entry != NULL && err == OK; entry = LIST_NEXT_OF(entry, struct key_entry, link)) {
        text_copy(node.node, sizeof node.node, entry->name);
        err =
            source_connect(&server, node.node, &node) == CLIENT_DONE && is_replica_of(&node, master)
            ? OK
            : ERR_AGAIN;
        if (err == OK && pauses) err = pause_replica(self, &node, master);
        if (err == OK)
            err = source_list_replicas(&node, replicas) ? follower_tick(self, false) : ERR_CLOSED;
        client_resp_close(&node);
    }
    if (err != ERR_AGAIN) return err;
    return follower_refuse(self,
        "a replica of %s cannot be paused, and could take writes after a failover: %s; repair "
        "that replica, remove it and restart `duramen follow`, " PAUSE_ADVICE,
        master->node, node.detail);
}

enum err pause_replicas(struct follower *self, bool only_checks)
{
    for (size_t i = 0; i < self->count; i++) {
        struct key_set replicas = {0};
        enum err err = visit_shard(self, i, &replicas, !only_checks);
        key_set_clear(&replicas);
        TRY(err);
    }
    return OK;
}

/* Redis does not show a pause in INFO. It answers these two commands together, unless a pause holds up the second,
 * which names no script. */
static bool is_paused(const struct follower *self, const char *address)
{
    struct client_resp node = {0};
    struct buffer request = {0};
    request_add(&request, "PING", NULL, "");
    request_add(&request, "EVALSHA 0000000000000000000000000000000000000000 0", NULL, "");
    bool waits = source_connect(&self->server, address, &node) == CLIENT_DONE &&
        client_resp_write(&node, &request) && source_await(&node) == CLIENT_DONE &&
        client_resp_receive(&node, HELD_UP_MS) == ERR_AGAIN;
    buffer_deinit(&request);
    client_resp_close(&node);
    return waits;
}

enum err pause_node(struct follower *self, struct client_resp *node, bool for_a_day)
{
    struct bytes name = bytes_of_text(node->node);
    bool was_paused = key_set_find(&self->paused, PAUSED_BY_SWITCH, name) == NULL &&
        (key_set_find(&self->paused, PAUSED_BEFORE, name) != NULL || is_paused(self, node->node));
    if (was_paused && !self->lengthens_pauses) for_a_day = false;
    enum client_outcome outcome =
        source_ask(node, for_a_day ? "CLIENT PAUSE 86400000 WRITE" : "CLIENT PAUSE 30000 WRITE");
    if (outcome != CLIENT_REFUSED &&
        !key_set_add(&self->paused, was_paused ? PAUSED_BEFORE : PAUSED_BY_SWITCH, name))
        return ERR_CLOSED;
    return outcome == CLIENT_DONE
        ? OK
        : follower_refuse(
              self, "writes cannot be paused: %s; fix that, " PAUSE_ADVICE, node->detail);
}

/* Over new connections, since replies may be outstanding. */
void pause_undo(struct follower *self)
{
    bool interrupted = atomic_exchange(&migration_interrupted, false);
    LIST_EACH (&self->paused.all, struct key_entry, link, entry) {
        struct client_resp node = {0};
        text_copy(node.node, sizeof node.node, entry->name);
        if (entry->number == PAUSED_BY_SWITCH &&
            source_connect(&self->server, node.node, &node) == CLIENT_DONE &&
            source_ask(&node, "CLIENT UNPAUSE") == CLIENT_DONE)
            key_set_remove(&self->paused, entry);
        client_resp_close(&node);
    }
    if (interrupted) migration_interrupted = true;
}

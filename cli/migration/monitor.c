#include "cli/migration/monitor.h"

#include <stdlib.h>

#include "base/text.h"

#define EVERY_NS UINT64_C(1000000000)

/* A failover closes the connections of clients, so a failure on an old connection means nothing. */
static bool ask(struct monitor *self, struct client_resp *node, const char *words)
{
    if (node->open && source_ask(node, words) == CLIENT_DONE) return true;
    return !self->thread.stop && source_connect(&self->server, node->node, node) == CLIENT_DONE &&
        source_ask(node, words) == CLIENT_DONE;
}

static void remember(struct monitor *self, const char *address)
{
    struct client_resp *unused = NULL;
    for (struct client_resp *node = self->others; node < self->others + SHARD_NODES_MAX; node++) {
        if (strcmp(node->node, address) == 0) return;
        if (node->node[0] == '\0') unused = node;
    }
    if (unused != NULL && strcmp(self->current.node, address) != 0)
        text_copy(unused->node, sizeof unused->node, bytes_of_text(address));
}

static void forget(struct client_resp *node)
{
    client_resp_close(node);
    node->node[0] = '\0';
}

static void move_link(struct monitor *self, const char *address)
{
    struct address old = source_link_address(self->link);
    fprintf(stderr, "%s has replaced %s as the master\n", address, old.text);
    source_link_move(self->link, address);
    forget(&self->current);
    text_copy(self->current.node, sizeof self->current.node, bytes_of_text(address));
    remember(self, old.text);
}

/* ---- Redis Cluster: the master with the highest epoch has the slots ---- */

static void take_shard(struct monitor *self, const struct shard *shard)
{
    for (size_t i = 0; i < shard->node_count; i++)
        remember(self, shard->nodes[i].text);
    if (shard->epoch < self->shard.epoch) return;
    /* the same master may have come back at another address */
    if ((shard->master != self->shard.master || self->is_cut_off) &&
        strcmp(shard->nodes[0].text, self->current.node) != 0) {
        move_link(self, shard->nodes[0].text);
        self->is_cut_off = false;
    }
    self->shard = *shard;
}

/* False: the node does not answer. */
static bool read_slots(struct monitor *self, struct client_resp *node)
{
    struct topology topology = {0};
    bool answers =
             ask(self, node, "CLUSTER NODES") && source_parse_nodes(node, node->reply, &topology),
         is_same = false;
    for (size_t i = 0; answers && i < topology.shards.count; i++) {
        if (topology.shards.at[i].slots != self->shard.slots) continue;
        is_same = !topology.migrates && topology.shards.count == self->shard_count;
        take_shard(self, &topology.shards.at[i]);
    }
    if (answers && node == &self->current && !is_same) self->is_resharded = true;
    free(topology.shards.at);
    return answers;
}

static void poll_cluster(struct monitor *self)
{
    self->is_cut_off = !read_slots(self, &self->current);
    if (self->is_cut_off) remember(self, self->server.address);
    for (struct client_resp *node = self->others; node < self->others + SHARD_NODES_MAX; node++) {
        if (node->node[0] != '\0' && !read_slots(self, node) && !self->is_cut_off) forget(node);
    }
}

/* ---- a master with replicas ---- */

static bool ask_replication(struct monitor *self, struct client_resp *node)
{
    if (!ask(self, node, "INFO replication")) return false;
    thread_lock(&self->thread);
    (void)source_list_replicas(node, &self->replicas); /* the next poll tries again */
    thread_unlock(&self->thread);
    return true;
}

bool monitor_list_replicas(struct monitor *self, struct key_set *out)
{
    bool done = true;
    thread_lock(&self->thread);
    LIST_EACH (&self->replicas.all, struct key_entry, link, entry)
        done = done && key_set_add(out, 0, entry->name);
    thread_unlock(&self->thread);
    return done;
}

static void poll_replicas(struct monitor *self)
{
    struct client_resp *current = &self->current;
    struct address replica, master = {""};
    bool answers = ask_replication(self, current);
    self->is_cut_off = !answers || source_is_orphan(current);
    if (answers) {
        text_copy(self->id, sizeof self->id, client_resp_field(current, "master_replid"));
        for (size_t index = 0; source_next_replica(current, &index, &replica);)
            remember(self, replica.text);
        if (!source_is_replica(current)) {
            self->follows_master = true;
        } else if (self->follows_master) {
            master = source_master(current);
            remember(self, master.text);
        }
    }
    for (struct client_resp *node = self->others; node < self->others + SHARD_NODES_MAX; node++) {
        if (node->node[0] == '\0') continue;
        bool is_up = ask_replication(self, node);
        if (is_up && source_is_replica(node)) continue;
        /* Without Sentinel, a replica that leaves a healthy master has been detached, and is no successor. */
        bool succeeds = is_up &&
            (strcmp(node->node, master.text) == 0 ||
                (bytes_equal(client_resp_field(node, "master_replid2"), bytes_of_text(self->id)) &&
                    (!answers || source_has_sentinel(current))));
        if (succeeds) {
            text_copy(self->id, sizeof self->id, client_resp_field(node, "master_replid"));
            move_link(self, node->node);
            forget(node);
            return;
        }
        if (answers) forget(node);
    }
}

static void run_monitor(void *ctx)
{
    struct monitor *self = ctx;
    for (bool goes_on = true; goes_on;) {
        (self->shard.slots != 0 ? poll_cluster : poll_replicas)(self);
        thread_lock(&self->thread);
        goes_on = thread_rest(&self->thread, EVERY_NS);
        thread_unlock(&self->thread);
    }
}

bool monitor_start(
    struct monitor *self, struct source_link *link, const struct topology *topology, size_t index)
{
    self->link = link;
    self->server = *link->server;
    self->server.is_hurried = true;
    self->shard = topology->shards.at[index];
    self->shard_count = topology->shards.count;
    memcpy(self->current.node, self->shard.nodes[0].text, sizeof self->current.node);
    take_shard(self, &topology->shards.at[index]);
    struct thread_config config = {
        .name = "monitor", .run = run_monitor, .ctx = self, .no_signals = true};
    return thread_start(&self->thread, config) == OK || cli_complain("no thread can be started");
}

void monitor_stop(struct monitor *self)
{
    thread_stop(&self->thread);
    key_set_clear(&self->replicas);
    forget(&self->current);
    for (size_t i = 0; i < SHARD_NODES_MAX; i++)
        forget(&self->others[i]);
}

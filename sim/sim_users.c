#include <stdio.h>
#include <stdlib.h>

#include "exec/call/waiter.h"
#include "modules/acl/users_news.h"
#include "modules/acl/users_requests.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_door.h"

/* Users under faults. Each operator goes through any node, round after round: it takes the key of the last round from a
 * user of its own, adds a channel to a user that all share, makes a guest, and deletes that.
 *
 * In every turn in which a node serves, it must go by all that was acknowledged. Only two excuses count: the network
 * had trouble, or connections were still being made, when the node should have been told; or it has just started and
 * cannot ask. At the end all nodes have the same users, and the shared one has every channel that was acknowledged. */

enum { OPERATORS = 3, ROUNDS_MAX = 300, THINK_MS = 300, NAME_SIZE = 32 };
#define SETTLED_NS (UINT64_C(3000) * MILLISECOND)

enum step { STEP_REVOKE, STEP_SHARE, STEP_INVITE, STEP_DELETE, STEPS };

/* What must hold of one operator's users: rounds, 0 for none. */
struct floor {
    uint32_t revoked, deleted;
};

struct admin_client {
    unsigned machine;
    struct connection *connection; /* NULL: it waits for nothing */
    uint64_t next_ns;
    uint32_t round; /* from 1 */
    enum step step;
    struct floor acknowledged;
    bool shared[ROUNDS_MAX + 1];
    bool may_come_late[ROUNDS_MAX +
        1]; /* a STEP_REVOKE had an unknown outcome, so it may undo later ones */
};

struct node_seen {
    struct floor owed[OPERATORS];
    uint64_t turn_ns; /* its last; 0: it has no process */
    uint64_t running_ns; /* since then without a pause */
};

struct operators {
    struct sim_cluster *cluster;
    struct prng prng;
    uint64_t serial;
    bool resting;
    uint64_t troubled_ns, resets; /* of the network */
    struct admin_client at[OPERATORS];
    struct node_seen seen[MACHINES_MAX];
};

struct operators *operators_new(struct sim_cluster *cluster)
{
    struct operators *all = calloc(1, sizeof *all);
    ASSERT(all != NULL);
    all->cluster = cluster;
    prng_init(&all->prng, prng_next(&cluster->prng));
    for (unsigned i = 0; i < OPERATORS; i++)
        all->at[i].round = 1;
    return all;
}

static struct bytes name_of(char text[NAME_SIZE], const char *kind, unsigned who, uint32_t round)
{
    return bytes_of(text, (size_t)snprintf(text, NAME_SIZE, "%s%u-%u", kind, who, round));
}

/* ---- what must hold ---- */

static uint32_t round_at(struct machine *machine, unsigned who)
{
    char name[NAME_SIZE];
    const struct user *user = users_find(&machine->op, name_of(name, "own", who, 0));
    return user == NULL ? 0 : user->acl->rate_max;
}

static void check_node(struct operators *all, struct machine *machine)
{
    char name[NAME_SIZE];
    for (unsigned who = 0; who < OPERATORS && users_are_confirmed(&machine->op); who++) {
        struct floor *owed = &all->seen[machine->index].owed[who];
        uint32_t round = round_at(machine, who);
        if (round < owed->revoked && !all->at[who].may_come_late[round]) {
            sim_cluster_violation(all->cluster,
                "m%u goes by the rights of round %u of operator %u, which round %u has revoked",
                machine->index, round, who, owed->revoked);
        }
        if (users_find(&machine->op, name_of(name, "guest", who, owed->deleted)) != NULL) {
            sim_cluster_violation(
                all->cluster, "m%u has the user %s, who was deleted", machine->index, name);
        }
    }
}

/* ---- operators ---- */

static void leave(struct operators *all, struct admin_client *client)
{
    connection_leave(client->connection);
    client->connection = NULL;
    client->machine = (unsigned)prng_below(&all->prng, all->cluster->machine_count);
    client->next_ns =
        all->cluster->now_ns + prng_below(&all->prng, (uint64_t)THINK_MS * MILLISECOND);
}

static void ask(struct operators *all, unsigned who, struct machine *machine)
{
    enum { FIRST_ID = 1 << 29 };
    struct admin_client *client = &all->at[who];
    char name[NAME_SIZE], rule[NAME_SIZE], number[NAME_SIZE];
    struct bytes rules[3] = {bytes_of_text("on")};
    struct acl_change change = {
        .name = name_of(name, "guest", who, client->round), .count = 1, .rules = rules};
    if (client->step == STEP_REVOKE) {
        snprintf(number, sizeof number, "maxrate:%u", client->round);
        rules[0] = bytes_of_text("resetkeys");
        rules[1] = name_of(rule, "~key", who, client->round);
        rules[2] = bytes_of_text(number);
        change =
            (struct acl_change){.name = name_of(name, "own", who, 0), .count = 3, .rules = rules};
    } else if (client->step == STEP_SHARE) {
        change.name = bytes_of_text("shared");
        rules[0] = name_of(rule, "&channel", who, client->round);
    }
    client->connection = connection_new(machine, FIRST_ID + ++all->serial);
    struct call call = client_call(&client->connection->client, NULL, 0, NULL);
    if (client->step == STEP_DELETE) {
        users_delete(&call, 1, &change.name);
    } else {
        users_set(&call, &change);
    }
    if (!call.client->blocked) client_relay(call.client, 0);
}

static bool is_connecting(const struct operators *all, unsigned machine)
{
    return all->cluster->now_ns - all->seen[machine].running_ns < SETTLED_NS;
}

static void acknowledge(struct operators *all, unsigned who)
{
    struct sim_cluster *cluster = all->cluster;
    struct admin_client *client = &all->at[who];
    if (client->step == STEP_REVOKE) client->acknowledged.revoked = client->round;
    if (client->step == STEP_DELETE) client->acknowledged.deleted = client->round;
    if (client->step == STEP_SHARE) client->shared[client->round] = true;
    cluster->result->seen[SIM_SEEN_USERS]++;
    bool calm =
        cluster->now_ns - all->troubled_ns >= SETTLED_NS && !is_connecting(all, client->machine);
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        bool away = cluster->now_ns - all->seen[i].turn_ns > USERS_SILENCE_NS;
        bool told = i == client->machine || away ||
            (calm && !is_connecting(all, i) && !cluster->machines[i].removal_asked);
        if (told) all->seen[i].owed[who] = client->acknowledged;
        /* a command may come there before anything else does */
        bool doubts = cluster->now_ns - all->seen[i].turn_ns > USERS_SILENCE_NS / 2;
        if (told && !doubts && machine_serves(&cluster->machines[i]))
            check_node(all, &cluster->machines[i]);
    }
}

/* A change whose outcome is unknown may still come, so the next one is about another thing, or repeats it. */
static void go_on(struct operators *all, struct admin_client *client, struct bytes answer)
{
    bool done = answer.at[0] != '-';
    if (client->step == STEP_REVOKE && bytes_have_prefix(answer, bytes_of_text("-UNKNOWN")))
        client->may_come_late[client->round] = true;
    if (done || client->step == STEP_SHARE) {
        client->step = (client->step + 1) % STEPS;
        client->round += client->step == STEP_REVOKE;
    } else if (client->step == STEP_INVITE) {
        client->step = STEP_REVOKE;
        client->round++;
    }
    leave(all, client);
}

/* ---- turns ---- */

static void look_at_network(struct operators *all)
{
    if (network_has_trouble(all->cluster, &all->resets)) all->troubled_ns = all->cluster->now_ns;
}

void operators_turn(struct machine *machine)
{
    struct operators *all = machine->cluster->operators;
    if (all == NULL) return;
    struct node_seen *seen = &all->seen[machine->index];
    uint64_t now_ns = all->cluster->now_ns;
    if (seen->turn_ns == 0 || now_ns - seen->turn_ns > USERS_SILENCE_NS / 2)
        seen->running_ns = now_ns;
    seen->turn_ns = now_ns;
    look_at_network(all);
    if (machine->op.users_unsure) return;
    check_node(all, machine);
    for (unsigned who = 0; who < OPERATORS && machine->open && !all->resting; who++) {
        struct admin_client *client = &all->at[who];
        if (client->machine == machine->index && client->connection == NULL &&
            now_ns >= client->next_ns && client->round <= ROUNDS_MAX)
            ask(all, who, machine);
    }
}

void operators_turn_end(struct machine *machine)
{
    struct operators *all = machine->cluster->operators;
    struct bytes answer;
    for (unsigned who = 0; all != NULL && who < OPERATORS; who++) {
        struct admin_client *client = &all->at[who];
        if (client->machine != machine->index || client->connection == NULL ||
            !connection_take(client->connection, &answer))
            continue;
        if (answer.at[0] != '-') acknowledge(all, who);
        go_on(all, client, answer);
    }
}

void operators_tend(struct sim_cluster *cluster)
{
    struct operators *all = cluster->operators;
    for (unsigned who = 0; all != NULL && who < OPERATORS; who++) {
        struct admin_client *client = &all->at[who];
        const struct machine *machine = &cluster->machines[client->machine];
        if (client->connection == NULL && (!machine_serves(machine) || machine->op.users_unsure))
            leave(all, client);
    }
}

void operators_process_ends(struct machine *machine)
{
    struct operators *all = machine->cluster->operators;
    if (all == NULL) return;
    all->seen[machine->index].turn_ns = 0;
    for (unsigned who = 0; who < OPERATORS; who++) {
        struct admin_client *client = &all->at[who];
        all->seen[machine->index].owed[who] = client->acknowledged;
        if (client->machine == machine->index && client->connection != NULL)
            go_on(all, client, bytes_of_text("-UNKNOWN"));
    }
}

/* ---- the end ---- */

void operators_rest(struct operators *all)
{
    all->resting = true;
}

static bool has_same_users(struct machine *one, struct machine *other)
{
    LIST_EACH (&one->op.users->all, struct user, link, user) {
        const struct user *same = users_find(&other->op, user->acl->name);
        if (same == NULL || !bytes_equal(same->acl->text, user->acl->text)) return false;
    }
    return one->op.users->all.count == other->op.users->all.count;
}

static bool has_all_changes(const struct operators *all, struct machine *machine)
{
    const struct user *shared = users_find(&machine->op, bytes_of_text("shared"));
    char name[NAME_SIZE];
    for (unsigned who = 0; who < OPERATORS; who++) {
        const struct admin_client *client = &all->at[who];
        uint32_t last = round_at(machine, who);
        if (client->connection != NULL ||
            (last < client->acknowledged.revoked && !client->may_come_late[last]))
            return false;
        for (uint32_t round = 1; round <= ROUNDS_MAX; round++) {
            if (client->shared[round] &&
                (shared == NULL ||
                    !acl_may_use_channel(
                        shared->acl->selectors.at, name_of(name, "channel", who, round), false)))
                return false;
        }
    }
    return true;
}

bool operators_done(const struct operators *all, char *why, size_t why_size)
{
    struct machine *first = NULL;
    for (unsigned i = 0; i < all->cluster->machine_count; i++) {
        struct machine *machine = &all->cluster->machines[i];
        if (!machine_serves(machine)) continue;
        if (first == NULL) first = machine;
        const char *lack = !users_are_confirmed(&machine->op) ? "is unsure of them"
            : !has_all_changes(all, machine)                  ? "lacks a change"
            : !has_same_users(machine, first)                 ? "has others than the rest"
                                                              : NULL;
        snprintf(why, why_size, "m%u %s", i, lack != NULL ? lack : "");
        if (lack != NULL) return false;
    }
    return true;
}

#include <stdio.h>
#include <stdlib.h>

#include "cluster/node/buckets/usage.h"
#include "modules/quota/quota.h"
#include "sim/sim_actor.h"

/* Clients of a bucket whose quota and eviction policy change, or go and come back. They write strings, collections,
 * expiring fields, numbered commands and jobs, and delete, trim, rename and flush. What must hold:
 *
 * - On every replica, what a range has counted is what it stores; a node's ledger has the sum of the ranges it leads.
 * - A numbered command that is sent again gets its first reply, whatever was evicted or flushed since.
 * - When the faults have ended, a lower quota is reached by eviction. */

enum {
    BUCKET = ACTOR_BUCKET,
    CLIENTS = 5,
    TAGS = 3,
    KEYS_EACH = 4,
    ELEMENTS_MAX = 40,
    ELEMENT_BYTES = 190,
    TURNS_PER_CHECK = 40,
    FINAL_KEYS = 40, /* are written at the end, under a quota of half as many */
};

enum step { STEP_WRITE, STEP_NUMBERED, STEP_REPEAT, STEP_DEFINE, STEP_FINAL };

struct quota_client {
    enum step step;
    uint32_t id; /* of its numbered command, which is the first of that id */
    struct buffer reply; /* to that command; empty: none has come */
};

struct quota_clients {
    uint32_t ids;
    bool defined; /* the job */
    bool finishing;
    uint32_t final_step; /* 0 sets the quota; then a key each */
    char element[ELEMENT_BYTES + 1];
    struct quota_client at[CLIENTS];
};

static void *open_clients(struct sim_cluster *cluster)
{
    struct quota_clients *all = calloc(1, sizeof *all);
    (void)cluster;
    ASSERT(all != NULL);
    memset(all->element, 'e', ELEMENT_BYTES);
    return all;
}

static void close_clients(void *state)
{
    struct quota_clients *all = state;
    for (unsigned i = 0; i < CLIENTS; i++)
        buffer_deinit(&all->at[i].reply);
    free(all);
}

/* ---- sending ---- */

static void set_quota(struct actor *actor, uint64_t keys, uint64_t bytes, const char *policy)
{
    char bucket[8], most_keys[24], most_bytes[24];
    snprintf(bucket, sizeof bucket, "%d", BUCKET);
    snprintf(most_keys, sizeof most_keys, "%llu", (unsigned long long)keys);
    snprintf(most_bytes, sizeof most_bytes, "%llu", (unsigned long long)bytes);
    actor_send(actor,
        (const char *[]){"BUCKET", "SET", bucket, "MAXKEYS", most_keys, "MAXBYTES", most_bytes,
            "EVICTION", policy, NULL});
}

static void draw_quota(struct actor *actor)
{
    static const char *const policies[] = {
        "noeviction", "allkeys-lru", "allkeys-lfu", "allkeys-random", "volatile-ttl"};
    struct prng *prng = actor->prng;
    uint64_t keys = prng_chance(prng, 1, 3) ? 5 + prng_below(prng, 20) : 0;
    uint64_t bytes = prng_chance(prng, 1, 8) ? 0 : 20000 + prng_below(prng, 200000);
    set_quota(actor, keys, bytes, policies[prng_below(prng, sizeof policies / sizeof *policies)]);
}

/* Adds many elements to the list, or fields to the hash. */
static void grow(struct actor *actor, const char *command, const char *key, bool fields)
{
    const struct quota_clients *all = actor->state;
    char names[ELEMENTS_MAX][8];
    const char *words[2 * ELEMENTS_MAX + 3] = {command, key};
    size_t count = 2;
    for (uint64_t i = 1 + prng_below(actor->prng, fields ? 12 : ELEMENTS_MAX); i-- > 0;) {
        snprintf(names[i], sizeof names[i], "f%u", (unsigned)prng_below(actor->prng, 30));
        if (fields) words[count++] = names[i];
        words[count++] = all->element;
    }
    actor_send(actor, words);
}

static void write_something(struct actor *actor)
{
    const struct quota_clients *all = actor->state;
    struct prng *prng = actor->prng;
    char key[24], other[24], list[24], field[8], time[8];
    unsigned tag = (unsigned)prng_below(prng, TAGS);
    snprintf(list, sizeof list, "list{%u}", tag);
    snprintf(key, sizeof key, "%u{%u}", (unsigned)prng_below(prng, KEYS_EACH), tag);
    snprintf(other, sizeof other, "%u{%u}", (unsigned)prng_below(prng, KEYS_EACH), tag);
    snprintf(field, sizeof field, "f%u", (unsigned)prng_below(prng, 30));
    snprintf(time, sizeof time, "%u", 1 + (unsigned)prng_below(prng, 5000));
    const char *const commands[][10] = {
        {"SET", key, all->element},
        {"SET", key, time, "PX", time},
        {"DEL", key},
        {"PEXPIRE", key, time},
        {"RENAME", key, other},
        {"COPY", key, other, "REPLACE"},
        {"HSETEX", key, "PX", time, "FIELDS", "1", field, "v"},
        {"HSETEX", key, "EX", time, "FIELDS", "1", field, "v"},
        {"HPERSIST", key, "FIELDS", "1", field},
        {"XADD", key, "*", all->element, all->element},
        {"LPOP", list, "7"},
        {"JOB", "SUBMIT", "echo", "KEYS", "1", key, "ARGS", field},
    };
    const char *const rare[][5] = {
        {"LTRIM", list, "-3", "-1"}, {"LTRIM", list, "0", "2"}, {"RENAME", list, key}, {"FLUSHDB"}};
    uint64_t dice = prng_below(prng, 100);
    if (dice < 3 && regrouper_allows_flush(actor->cluster)) {
        actor_send(actor, rare[prng_below(prng, sizeof rare / sizeof *rare)]);
    } else if (dice < 40) {
        grow(actor, dice < 28 ? "RPUSH" : "HSET", dice < 28 ? list : key, dice >= 28);
    } else {
        actor_send(actor, commands[prng_below(prng, sizeof commands / sizeof *commands)]);
    }
}

/* Its reply has the time, so a second run would give another. */
static void send_numbered(struct actor *actor, const struct quota_client *own)
{
    char id[16], key[24];
    snprintf(id, sizeof id, "id%u", own->id);
    snprintf(key, sizeof key, "stream{%u}", own->id % TAGS);
    actor_send(actor,
        (const char *[]){"DURAMEN.ONCE", id, "1", "XADD", key, "MAXLEN", "1", "*", "f", "v", NULL});
}

static void send_final(struct actor *actor, const struct quota_clients *all)
{
    char key[24];
    snprintf(key, sizeof key, "final%u", all->final_step);
    if (all->final_step == 0) {
        set_quota(actor, FINAL_KEYS / 2, QUOTA_MAX, "allkeys-lru");
    } else if (all->final_step <= FINAL_KEYS) {
        actor_send(actor, (const char *[]){"SET", key, "v", NULL});
    }
}

static void act(struct actor *actor)
{
    struct quota_clients *all = actor->state;
    struct quota_client *own = &all->at[actor->which];
    uint64_t dice = prng_below(actor->prng, 100);
    own->step = STEP_WRITE;
    if (all->finishing) {
        own->step = STEP_FINAL;
        if (actor->which == 0) send_final(actor, all);
    } else if (actor->which == 0 && !all->defined) {
        own->step = STEP_DEFINE;
        actor_send(actor, (const char *[]){"JOB", "DEFINE", "echo", "return ARG[1]", NULL});
    } else if (actor->which == 0 && dice < 4) {
        draw_quota(actor);
    } else if (dice < 8 || (dice < 14 && own->reply.size == 0)) {
        own->step = STEP_NUMBERED;
        own->id = ++all->ids;
        buffer_deinit(&own->reply);
        send_numbered(actor, own);
    } else if (dice < 14) {
        own->step = STEP_REPEAT;
        send_numbered(actor, own);
    } else {
        write_something(actor);
    }
}

/* ---- checking ---- */

static void on_reply(struct actor *actor, struct bytes reply)
{
    struct quota_clients *all = actor->state;
    struct quota_client *own = &all->at[actor->which];
    bool is_error = reply.at[0] == '-';
    bool is_refusal = bytes_have_prefix(reply, bytes_of_text("-OOM command not allowed"));
    if (own->step == STEP_REPEAT && (!is_error || is_refusal) &&
        !bytes_equal(reply, buffer_view(&own->reply)))
        actor_violation(actor, reply, "this is not the stored reply");
    if (own->step == STEP_NUMBERED && !is_error)
        ASSERT(buffer_append(&own->reply, reply.at, reply.size) == OK);
    if (own->step == STEP_DEFINE && !is_error) all->defined = true;
    if (own->step == STEP_FINAL && !is_error) all->final_step++;
    if (prng_chance(actor->prng, 1, 20)) actor_move(actor);
}

static void on_close(struct actor *actor)
{
    (void)actor;
}

static void check_range(struct machine *machine, uint16_t range)
{
    const char *fault = node_use_check(machine->node, range, BUCKET);
    if (fault != NULL)
        sim_cluster_violation(machine->cluster, "m%u, range %u: %s", machine->index, range, fault);
}

static void check(struct machine *machine)
{
    struct sim_cluster *cluster = machine->cluster;
    uint32_t turn = machine->op.turn;
    const char *fault = quota_check(&machine->op, BUCKET);
    if (fault != NULL) sim_cluster_violation(cluster, "m%u: %s", machine->index, fault);
    if (turn % TURNS_PER_CHECK == 0)
        check_range(machine, (uint16_t)(1 + turn / TURNS_PER_CHECK % cluster->ranges));
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct quota_clients *all = state;
    struct quota_amount total = {0};
    all->finishing = true;
    if (all->final_step <= FINAL_KEYS) return false;
    for (uint16_t range = 1; range <= (uint16_t)cluster->ranges; range++) {
        struct node_range status;
        struct quota_amount use;
        struct machine *leader = cluster_leader(cluster, range, &status);
        if (leader == NULL || !node_serves(leader->node, range)) return false;
        uint16_t only = node_bucket_range(leader->node, BUCKET);
        if (only != 0 && only != range) continue;
        if (!node_use(leader->node, range, BUCKET, &use)) return false;
        quota_add(&total, use, 1);
    }
    if (total.of[QUOTA_KEYS] > FINAL_KEYS / 2) return false;
    for (unsigned i = 0; i < cluster->machine_count; i++) {
        for (uint16_t range = 1; range <= (uint16_t)cluster->ranges; range++) {
            if (machine_serves(&cluster->machines[i])) check_range(&cluster->machines[i], range);
        }
    }
    return true;
}

const struct actor_kind quota_kind = {.count = CLIENTS,
    .think_ms = 40,
    .open = open_clients,
    .close = close_clients,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .check = check,
    .finish = finish};

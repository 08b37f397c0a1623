#define _GNU_SOURCE
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "exec/dispatch/bucket_request.h"
#include "sim/sim_cluster_internal.h"
#include "sim/sim_command.h"
#include "sim/sim_door.h"

/* Buckets come and go.
 *
 * Tenants: clients that make buckets of all modes, use, empty and drop them, and make others, while there are few
 * numbers for buckets (node_config.bucket_numbers) and nodes are away. All use the same keys, and each value says whose
 * it is and in which life of its bucket it was written. So whoever reads what he never selected finds out, also with a
 * connection that still has a dropped bucket selected, and a new bucket is empty.
 *
 * A tenant does one thing at a time, so it knows what a key has, unless it was not told what became of a write.
 *
 * At the end one node is away while all buckets are emptied at once; when it is back they are empty at all nodes. */

enum {
    TENANTS = 5,
    NUMBERS = TENANTS + 1, /* of buckets */
    TENANT_KEYS = 4,
    THINK_MS = 60,
    USES = 12, /* of a bucket before it is dropped */
    FINAL_MS = 60000,
};

enum tenant_step {
    TENANT_CREATES,
    TENANT_SELECTS,
    TENANT_LOOKS, /* whether it is empty */
    TENANT_SETS,
    TENANT_GETS,
    TENANT_ADDS,
    TENANT_FLUSHES,
    TENANT_HAUNTS, /* uses the connection that has its last bucket selected */
    TENANT_DROPS,
};

struct tenant_key {
    uint32_t written,
        told; /* the last number that was written, and that of an acknowledged write */
    uint32_t gone; /* what was acknowledged up to here was deleted */
    bool unsure; /* it is not known what became of some write */
};

struct tenant {
    unsigned which, machine;
    uint32_t life; /* of its bucket: a new one each time that it is made */
    uint32_t name; /* part of the bucket's name */
    uint8_t mode; /* enum bucket_mode */
    struct connection *connection; /* NULL: none */
    struct connection *haunting; /* on the same machine; NULL: none */
    uint32_t haunted_life;
    bool selected, asked; /* an answer is awaited, on the connection that the step is about */
    bool moved; /* in this life it was at several machines, */
    bool same_name; /* and one that was behind may have taken it into the last bucket of the name */
    enum tenant_step step;
    uint32_t uses, key;
    int64_t added; /* at most */
    uint64_t made; /* buckets_made() of its machine when it asked */
    uint64_t next_ns;
    struct tenant_key keys[TENANT_KEYS];
};

/* Who empties all buckets, and then looks into each through each machine. */
struct emptying {
    enum {
        EMPTYING_NOT_YET,
        EMPTYING_FLUSHES,
        EMPTYING_WAITS,
        EMPTYING_LOOKS,
        EMPTYING_DONE
    } stage;
    unsigned machine, tenant;
    struct connection *connection; /* NULL: nothing is asked */
};

struct tenants {
    struct sim_cluster *cluster;
    struct prng prng;
    uint64_t connections, lives;
    bool paused;
    struct emptying emptying;
    struct tenant at[TENANTS];
};

struct tenants *tenants_new(struct sim_cluster *cluster)
{
    struct tenants *tenants = calloc(1, sizeof *tenants);
    ASSERT(tenants != NULL);
    tenants->cluster = cluster;
    prng_init(&tenants->prng, cluster->options->seed + 2);
    for (unsigned i = 0; i < TENANTS; i++)
        tenants->at[i] = (struct tenant){.which = i, .machine = i % cluster->member_count};
    return tenants;
}

void tenants_free(struct tenants *tenants)
{
    free(tenants);
}

uint32_t tenants_numbers(void)
{
    return NUMBERS;
}

static struct tenants *tenants_of(const struct tenant *tenant)
{
    return (struct tenants *)(void *)((char *)(uintptr_t)(tenant - tenant->which) -
        offsetof(struct tenants, at));
}

/* ---- what it does ---- */

static const char *mode_of(const struct tenant *tenant)
{
    static const char *const names[] = {"leader", "directory", "quorum", "gossip"};
    return names[tenant->mode];
}

static void leave(struct tenant *tenant)
{
    connection_leave(tenant->connection);
    connection_leave(tenant->haunting);
    tenant->connection = tenant->haunting = NULL;
    tenant->selected = tenant->asked = false;
}

static void begin_life(struct tenant *tenant, bool same_name)
{
    struct tenants *tenants = tenants_of(tenant);
    tenant->life++;
    tenant->same_name = same_name;
    if (!same_name) tenant->name++;
    tenant->mode = (uint8_t)prng_below(&tenants->prng, BUCKET_GOSSIP + 1);
    tenant->step = TENANT_CREATES;
    tenant->uses = 0;
    tenant->added = 0;
    tenant->selected = tenant->moved = false;
    memset(tenant->keys, 0, sizeof tenant->keys);
}

static void draw_use(struct tenant *tenant)
{
    struct prng *prng = &tenants_of(tenant)->prng;
    bool haunts = tenant->haunting != NULL && prng_chance(prng, 1, 4);
    tenant->key = (uint32_t)prng_below(prng, TENANT_KEYS);
    if (haunts) {
        tenant->step = TENANT_HAUNTS;
    } else if (tenant->mode != BUCKET_QUORUM && prng_chance(prng, 1, 6)) {
        tenant->step = TENANT_ADDS;
    } else if (tenant->mode != BUCKET_DIRECTORY && prng_chance(prng, 1, 12)) {
        tenant->step = TENANT_FLUSHES;
    } else {
        tenant->step = prng_chance(prng, 1, 2) ? TENANT_SETS : TENANT_GETS;
    }
}

static uint64_t made_here(const struct tenant *tenant)
{
    return buckets_made(tenants_of(tenant)->cluster->machines[tenant->machine].node);
}

static void ask(struct tenant *tenant)
{
    struct buffer commands = {0};
    struct connection *connection = tenant->connection;
    char name[24], key[24], value[48];
    const char *words[6] = {NULL};
    snprintf(name, sizeof name, "t%u.%" PRIu32, tenant->which, tenant->name);
    snprintf(key, sizeof key, "key%" PRIu32, tenant->key);
    switch (tenant->step) {
    case TENANT_CREATES:
        memcpy(words, (const char *[]){"BUCKET", "CREATE", name, "MODE", mode_of(tenant)},
            5 * sizeof *words);
        break;
    case TENANT_SELECTS:
        memcpy(words, (const char *[]){"SELECT", name}, 2 * sizeof *words);
        break;
    case TENANT_LOOKS:
        words[0] = "DBSIZE";
        break;
    case TENANT_SETS:
        snprintf(value, sizeof value, "%u.%" PRIu32 ".%" PRIu32, tenant->which, tenant->life,
            ++tenant->keys[tenant->key].written);
        memcpy(words, (const char *[]){"SET", key, value}, 3 * sizeof *words);
        break;
    case TENANT_ADDS:
        tenant->added++;
        memcpy(words, (const char *[]){"INCR", "count"}, 2 * sizeof *words);
        break;
    case TENANT_FLUSHES:
        words[0] = "FLUSHDB";
        break;
    case TENANT_HAUNTS:
        connection = tenant->haunting;
        snprintf(value, sizeof value, "%u.%" PRIu32 ".0", tenant->which, tenant->haunted_life);
        if (prng_chance(&tenants_of(tenant)->prng, 1, 3)) {
            memcpy(words, (const char *[]){"SET", key, value}, 3 * sizeof *words);
        } else {
            memcpy(words, (const char *[]){"GET", key}, 2 * sizeof *words);
        }
        break;
    case TENANT_GETS:
        memcpy(words, (const char *[]){"GET", key}, 2 * sizeof *words);
        break;
    case TENANT_DROPS:
        memcpy(words, (const char *[]){"BUCKET", "DROP", name}, 3 * sizeof *words);
        break;
    }
    command_write_words(&commands, words);
    sim_cluster_note(tenants_of(tenant)->cluster, "tenant %u at m%u, life %" PRIu32 "%s: %s %s %s",
        tenant->which, tenant->machine, tenant->life,
        tenant->step == TENANT_HAUNTS ? " (haunts)" : "", words[0],
        words[1] == NULL ? "" : words[1], words[1] == NULL || words[2] == NULL ? "" : words[2]);
    tenant->asked = true;
    tenant->made = made_here(tenant);
    connection_send(connection, buffer_view(&commands));
    buffer_deinit(&commands);
}

/* ---- what it is told ---- */

static void complain(const struct tenant *tenant, struct bytes text, const char *why)
{
    sim_cluster_violation(tenants_of(tenant)->cluster,
        "tenant %u in life %" PRIu32 " of its bucket (%s) at m%u, step %d, was told '%.*s': %s",
        tenant->which, tenant->life, mode_of(tenant), tenant->machine, (int)tenant->step,
        (int)(text.size < 80 ? text.size : 80), (const char *)text.at, why);
}

/* It is in the bucket that it has made in this life. */
static bool is_at_home(const struct tenant *tenant)
{
    return !tenant->moved || !tenant->same_name;
}

static void judge_value(const struct tenant *tenant, struct bytes text)
{
    char at[48];
    unsigned which = UINT32_MAX;
    uint32_t life = 0, number = 0;
    snprintf(at, sizeof at, "%.*s", (int)text.size, (const char *)text.at);
    int read = sscanf(at, "%u.%" SCNu32 ".%" SCNu32, &which, &life, &number);
    bool haunts = tenant->step == TENANT_HAUNTS;
    uint32_t own = haunts ? tenant->haunted_life : tenant->life;
    if (read != 3 || which != tenant->which) {
        complain(tenant, text, "that is in a bucket which it never selected");
    } else if (life != own && is_at_home(tenant)) {
        complain(tenant, text, "that is of another life of its bucket");
    } else if (!haunts && life == own) {
        const struct tenant_key *key = &tenant->keys[tenant->key];
        bool exact = tenant->mode != BUCKET_GOSSIP && !key->unsure && is_at_home(tenant);
        if (exact && number != key->told) complain(tenant, text, "that is not its last write");
        if (exact && number <= key->gone) complain(tenant, text, "that was deleted");
    }
}

static void judge_nothing(const struct tenant *tenant)
{
    const struct tenant_key *key = &tenant->keys[tenant->key];
    if (tenant->step == TENANT_GETS && tenant->mode != BUCKET_GOSSIP && !key->unsure &&
        key->told > key->gone && is_at_home(tenant))
        complain(tenant, bytes_of_text("nothing"), "its last write is gone");
}

static void write_ended(struct tenant *tenant, bool done, bool unknown)
{
    struct tenant_key *key = &tenant->keys[tenant->key];
    if (tenant->step == TENANT_SETS && done) key->told = key->written;
    if (tenant->step == TENANT_SETS && unknown) key->unsure = true;
    for (int i = 0; i < TENANT_KEYS && tenant->step == TENANT_FLUSHES; i++) {
        key = &tenant->keys[i];
        key->unsure = key->unsure || unknown;
        if (done) key->gone = key->written;
    }
}

/* It goes on with another step; `sure`: the last one was done, or had no effect. */
static void go_on(struct tenant *tenant, bool done, bool sure)
{
    struct tenants *tenants = tenants_of(tenant);
    write_ended(tenant, done, !sure);
    switch (tenant->step) {
    case TENANT_CREATES:
        if (done) tenant->step = TENANT_SELECTS;
        if (!done && !sure) tenant->step = TENANT_DROPS;
        break;
    case TENANT_SELECTS:
        tenant->selected = done;
        if (done && tenant->uses == 0 && tenant->mode != BUCKET_DIRECTORY) {
            tenant->step = TENANT_LOOKS;
        } else if (done) {
            draw_use(tenant);
        }
        break;
    case TENANT_DROPS:
        if (!done) break;
        connection_leave(tenant->haunting);
        tenant->haunting = tenant->selected ? tenant->connection : NULL;
        if (!tenant->selected) connection_leave(tenant->connection);
        tenant->haunted_life = tenant->life;
        tenant->connection = NULL;
        tenants->lives++;
        tenants->cluster->result->seen[SIM_SEEN_BUCKETS]++;
        begin_life(tenant, prng_chance(&tenants->prng, 1, 3) && !tenant->moved);
        break;
    default:
        tenant->uses++;
        if (tenant->uses < USES) {
            draw_use(tenant);
        } else {
            tenant->step = TENANT_DROPS;
        }
        break;
    }
}

static bool contains(struct bytes text, const char *part)
{
    return memmem(text.at, text.size, part, strlen(part)) != NULL;
}

static void take_error(struct tenant *tenant, enum answer_error error, struct bytes text)
{
    bool drops = tenant->step == TENANT_DROPS;
    bool haunts = tenant->step == TENANT_HAUNTS;
    bool dropped = contains(text, "was dropped");
    if (dropped && !haunts && is_at_home(tenant) && tenant->step != TENANT_SELECTS)
        complain(tenant, text, "nobody has dropped it");
    if (dropped && !haunts) tenant->selected = false;
    if (dropped && !haunts && !drops) tenant->step = TENANT_SELECTS;
    /* it was not told before that it is done */
    bool done = (drops && contains(text, "no such bucket")) ||
        (tenant->step == TENANT_CREATES && contains(text, "there is a bucket of this name"));
    go_on(tenant, done, error != ANSWER_UNKNOWN);
}

static void take_answer(struct tenant *tenant, struct bytes answer)
{
    struct bytes text;
    struct answer_piece piece;
    sim_cluster_note(tenants_of(tenant)->cluster, "tenant %u is told %.*s", tenant->which,
        (int)(answer.size < 100 ? answer.size : 100) - 2, (const char *)answer.at);
    enum answer_error error = command_take_error(&answer, &text);
    tenant->asked = false;
    if (error != ANSWER_SOUND) {
        take_error(tenant, error, text);
        return;
    }
    if (tenant->step == TENANT_CREATES && !tenant->same_name && made_here(tenant) <= tenant->made)
        complain(tenant, bytes_of_text("OK"), "FLUSHALL would not wait for this bucket");
    if (command_take(&answer, ANSWER_INTEGER, &piece)) {
        bool looks = tenant->step == TENANT_LOOKS;
        if (looks && piece.number != 0 && is_at_home(tenant))
            complain(tenant, bytes_of_text("keys"), "the bucket is new");
        if (!looks && piece.number > tenant->added && is_at_home(tenant))
            complain(tenant, bytes_of_text("a number"), "more than it has added");
    } else if (command_take(&answer, ANSWER_BYTES, &piece)) {
        judge_value(tenant, piece.text);
    } else if (command_take(&answer, ANSWER_NOTHING, &piece)) {
        judge_nothing(tenant);
    }
    go_on(tenant, true, true);
}

/* Nobody will answer: another machine is asked. */
static void lose(struct tenant *tenant)
{
    struct tenants *tenants = tenants_of(tenant);
    bool asked = tenant->asked, writes = tenant->step >= TENANT_LOOKS;
    leave(tenant);
    if (asked) go_on(tenant, false, false);
    tenant->moved = true;
    tenant->machine = (unsigned)prng_below(&tenants->prng, tenants->cluster->machine_count);
    if (writes && tenant->step >= TENANT_LOOKS && tenant->step < TENANT_DROPS)
        tenant->step = TENANT_SELECTS;
}

/* ---- all buckets are emptied ---- */

void tenants_empty(struct tenants *tenants, unsigned machine)
{
    tenants->emptying = (struct emptying){.stage = EMPTYING_FLUSHES, .machine = machine};
}

bool tenants_emptied(const struct tenants *tenants)
{
    return tenants->emptying.stage == EMPTYING_WAITS;
}

void tenants_look(struct tenants *tenants)
{
    tenants->emptying = (struct emptying){.stage = EMPTYING_LOOKS};
}

bool tenants_looked(const struct tenants *tenants)
{
    return tenants->emptying.stage == EMPTYING_DONE;
}

/* It has a bucket, which can say how many keys there are. */
static bool can_be_counted(const struct tenant *tenant)
{
    return tenant->mode != BUCKET_DIRECTORY && tenant->step > TENANT_CREATES &&
        tenant->step < TENANT_DROPS;
}

static void next_look(struct tenants *tenants)
{
    struct emptying *emptying = &tenants->emptying;
    const struct sim_cluster *cluster = tenants->cluster;
    do {
        if (++emptying->tenant < TENANTS) continue;
        emptying->tenant = 0;
        while (++emptying->machine < cluster->machine_count &&
            !machine_serves(&cluster->machines[emptying->machine])) {
        }
    } while (emptying->machine < cluster->machine_count &&
        !can_be_counted(&tenants->at[emptying->tenant]));
    if (emptying->machine >= cluster->machine_count) emptying->stage = EMPTYING_DONE;
}

bool tenants_idle(const struct tenants *tenants)
{
    bool any = false;
    for (unsigned i = 0; i < TENANTS; i++)
        any = any || tenants->at[i].asked;
    return !any;
}

static void ask_all(struct machine *machine)
{
    struct tenants *tenants = machine->cluster->tenants;
    struct emptying *emptying = &tenants->emptying;
    bool flushes = emptying->stage == EMPTYING_FLUSHES;
    if ((!flushes && emptying->stage != EMPTYING_LOOKS) || emptying->machine != machine->index)
        return;
    if (emptying->connection != NULL) {
        connection_retry(emptying->connection);
        return;
    }
    const struct tenant *tenant = &tenants->at[emptying->tenant];
    if (!flushes && !can_be_counted(tenant)) {
        next_look(tenants);
        return;
    }
    struct buffer commands = {0};
    char name[24];
    snprintf(name, sizeof name, "t%u.%" PRIu32, tenant->which, tenant->name);
    if (!flushes) command_write_words(&commands, (const char *[]){"SELECT", name, NULL});
    command_write_words(&commands, (const char *[]){flushes ? "FLUSHALL" : "DBSIZE", NULL});
    emptying->connection = connection_new(machine, (UINT64_C(1) << 41) + ++tenants->connections);
    connection_send(emptying->connection, buffer_view(&commands));
    buffer_deinit(&commands);
}

/* What a replica without a leader has from before, it forgets soon after it is back: it is asked again. */
static void take_count(struct tenants *tenants, int64_t keys)
{
    const struct tenant *tenant = &tenants->at[tenants->emptying.tenant];
    if (keys != 0 && tenant->mode == BUCKET_GOSSIP) return;
    if (keys != 0) {
        sim_cluster_violation(tenants->cluster,
            "the bucket of tenant %u (%s) was emptied and has %" PRId64 " keys at m%u",
            tenant->which, mode_of(tenant), keys, tenants->emptying.machine);
    }
    next_look(tenants);
}

static void take_all(struct machine *machine)
{
    struct tenants *tenants = machine->cluster->tenants;
    struct emptying *emptying = &tenants->emptying;
    struct answer_piece piece;
    struct bytes answer;
    if (emptying->connection == NULL || emptying->machine != machine->index) return;
    connection_release(emptying->connection);
    while (emptying->connection != NULL && connection_take(emptying->connection, &answer)) {
        bool selected =
            emptying->stage == EMPTYING_LOOKS && bytes_have_prefix(answer, bytes_of_text("+OK"));
        if (selected) continue;
        bool counted = command_take(&answer, ANSWER_INTEGER, &piece);
        bool flushed = bytes_have_prefix(answer, bytes_of_text("+OK"));
        connection_leave(emptying->connection);
        emptying->connection = NULL;
        if (counted) take_count(tenants, piece.number);
        if (flushed) emptying->stage = EMPTYING_WAITS;
    }
}

/* ---- turns of a machine ---- */

static struct connection *asked_of(const struct tenant *tenant)
{
    return tenant->step == TENANT_HAUNTS ? tenant->haunting : tenant->connection;
}

void tenants_turn(struct machine *machine)
{
    struct tenants *tenants = machine->cluster->tenants;
    if (tenants == NULL || !machine->open) return;
    ask_all(machine);
    for (unsigned i = 0; i < TENANTS; i++) {
        struct tenant *tenant = &tenants->at[i];
        if (tenant->machine != machine->index) continue;
        if (tenant->asked) {
            connection_retry(asked_of(tenant));
            continue;
        }
        if (tenants->paused || machine->cluster->now_ns < tenant->next_ns) continue;
        tenant->next_ns =
            machine->cluster->now_ns + prng_below(&tenants->prng, (uint64_t)THINK_MS * MILLISECOND);
        if (tenant->connection == NULL) {
            tenant->connection =
                connection_new(machine, (UINT64_C(1) << 41) + ++tenants->connections);
        }
        ask(tenant);
    }
}

void tenants_turn_end(struct machine *machine)
{
    struct tenants *tenants = machine->cluster->tenants;
    struct bytes answer;
    if (tenants == NULL) return;
    take_all(machine);
    for (unsigned i = 0; i < TENANTS; i++) {
        struct tenant *tenant = &tenants->at[i];
        if (tenant->machine != machine->index || !tenant->asked) continue;
        connection_release(asked_of(tenant));
        if (connection_take(asked_of(tenant), &answer)) take_answer(tenant, answer);
    }
}

void tenants_tend(struct sim_cluster *cluster)
{
    struct tenants *tenants = cluster->tenants;
    for (unsigned i = 0; tenants != NULL && i < TENANTS; i++) {
        struct tenant *tenant = &tenants->at[i];
        if (!machine_serves(&cluster->machines[tenant->machine]) && tenant->connection == NULL)
            lose(tenant);
    }
}

void tenants_process_ends(struct machine *machine)
{
    struct tenants *tenants = machine->cluster->tenants;
    for (unsigned i = 0; tenants != NULL && i < TENANTS; i++) {
        if (tenants->at[i].machine == machine->index) lose(&tenants->at[i]);
    }
}

void tenants_pause(struct tenants *tenants)
{
    tenants->paused = true;
}

uint64_t tenants_lives(const struct tenants *tenants)
{
    return tenants->lives;
}

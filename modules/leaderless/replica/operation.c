#include <stdlib.h>

#include "cluster/node/buckets/bucket.h"
#include "cluster/node/membership/membership.h"
#include "modules/leaderless/replica/internal.h"

#include "base/codec.h"

/* Reads and writes by quorum, coordinated here: modules/leaderless/quorum/quorum.h decides, this file tells the members
 * and hears them. A member that has not answered is asked again, with the same stamp: else the value of one write could
 * come back after a later one. */

enum { AGAIN_MS = 20, AGAIN_MAX_MS = 320, DEADLINE_MS = 2000 };

struct bytes operation_key(const struct operation *operation)
{
    ASSERT(operation->key_size >= 2); /* the number of its bucket */
    return bytes_of(operation->key, operation->key_size);
}

static struct operation *find(const struct leaderless *leaderless, uint64_t id)
{
    return CONTAINER_OR_NULL(table_find(&leaderless->operations, id), struct operation, by_id);
}

static void leave(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->request->operation == operation);
    ASSERT(!operation->starting); /* its caller still uses it */
    if (operation->offers > 0 && !stragglers_add(leaderless, operation)) hints_miss(leaderless);
    operation->request->operation = NULL;
    list_remove(&operation->in_changes);
    list_remove(&operation->in_ended);
    list_remove(&operation->by_age);
    table_remove(&leaderless->operations, &operation->by_id);
    buffer_deinit(&operation->record);
    free(operation->listeners);
    free(operation);
}

void operation_finish(
    struct leaderless *leaderless, struct operation *operation, enum node_outcome outcome)
{
    struct leaderless_request *request = operation->request;
    ASSERT_IF(outcome == NODE_UNKNOWN, operation->writes);
    ASSERT_IF(outcome == NODE_REPLIED && !operation->gossips, operation->core.phase == QUORUM_DONE);
    operation->outcome = outcome;
    if (operation->starting) {
        list_prepend(&leaderless->ended, &operation->in_ended);
        return;
    }
    if (outcome == NODE_REPLIED && !operation->writes) {
        buffer_deinit(&request->record);
        request->record = operation->record;
        operation->record = (struct buffer){0};
    }
    leaderless->stats.unknown += outcome == NODE_UNKNOWN;
    leaderless->stats.failed += outcome == NODE_UNAVAILABLE;
    leave(leaderless, operation);
    request->done(request, outcome);
}

/* ---- configurations ---- */

bool applied_config(
    const struct leaderless *leaderless, uint16_t range, struct quorum_config *config_out)
{
    _Static_assert((int)QUORUM_VOTERS_MAX == (int)NODE_VOTERS_MAX, "all voters fit");
    struct node_voters voters;
    if (!node_voters(leaderless->node, range, &voters)) return false;
    *config_out = (struct quorum_config){
        .index = voters.index, .count = voters.count, .before_count = voters.before_count};
    memcpy(config_out->voters, voters.at, sizeof voters.at);
    memcpy(config_out->before, voters.before, sizeof voters.before);
    return true;
}

struct replica_set replica_set_of(const struct leaderless *leaderless, uint16_t range)
{
    ASSERT(range <= node_ranges(leaderless->node));
    const struct quorum_config *told = &leaderless->configs[range];
    struct replica_set set = {.known = true};
    set.votes = applied_config(leaderless, range, &set.config);
    if (set.votes && set.config.index >= told->index) return set;
    struct node_range status;
    node_range_status(leaderless->node, range, &status);
    set.config = *told;
    if (told->index > 0 && told->index >= status.config_index) return set;
    /* whoever has a vote says who the others are */
    set.config = (struct quorum_config){0};
    for (uint32_t i = 0; i < status.replica_count; i++) {
        if (status.replicas[i].voter && set.config.count < QUORUM_VOTERS_MAX)
            set.config.voters[set.config.count++] = status.replicas[i].number;
    }
    set.known = set.config.count > 0;
    return set;
}

static bool get_config(const struct telling *telling, struct quorum_config *config_out)
{
    struct codec_reader in = {.rest = telling->record};
    uint8_t count = codec_get_u8(&in), before_count = codec_get_u8(&in);
    *config_out = (struct quorum_config){
        .index = telling->index, .count = count, .before_count = before_count};
    for (int i = 0; i < QUORUM_VOTERS_MAX; i++)
        config_out->voters[i] = codec_get_u16(&in);
    for (int i = 0; i < QUORUM_VOTERS_MAX; i++)
        config_out->before[i] = codec_get_u16(&in);
    return !in.failed && count > 0 && count <= QUORUM_VOTERS_MAX &&
        before_count <= QUORUM_VOTERS_MAX;
}

static void tell_config(struct leaderless *leaderless, uint16_t to, const struct telling *telling,
    const struct node_voters *voters)
{
    struct buffer config = BUFFER_ON_STACK(2 + 4 * QUORUM_VOTERS_MAX);
    codec_put_u8(&config, voters->count);
    codec_put_u8(&config, voters->before_count);
    for (int i = 0; i < QUORUM_VOTERS_MAX; i++)
        codec_put_u16(&config, voters->at[i]);
    for (int i = 0; i < QUORUM_VOTERS_MAX; i++)
        codec_put_u16(&config, voters->before[i]);
    tell(leaderless, to,
        &(struct telling){.kind = TELL_CONFIG,
            .range = telling->range,
            .id = telling->id,
            .index = voters->index,
            .record = buffer_view(&config)});
}

/* This replica answers only who goes by its configuration: one that a majority has left decides nothing any more. */
bool replica_is_current(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct node_voters voters;
    if (!node_voters(leaderless->node, telling->range, &voters) || !voters.last) return false;
    /* it may have told that member of more than it has now */
    const struct acquaintance *sender = acquaintance_of(leaderless, from);
    if (sender == NULL || sender->start == 0) {
        clock_tell(leaderless, from, true);
        return false;
    }
    if (telling->index == voters.index) return true;
    if (telling->index > voters.index) return false; /* it is asked again, and will know by then */
    tell_config(leaderless, from, telling, &voters);
    return false;
}

uint64_t replica_index(struct leaderless *leaderless, uint16_t range)
{
    struct node_voters voters;
    bool answers = node_voters(leaderless->node, range, &voters) && voters.last &&
        !doubt_is(leaderless, range);
    return answers ? voters.index : 0;
}

/* This replica asks itself no otherwise than it answers others. */
static bool takes_part(struct leaderless *leaderless, const struct operation *operation)
{
    uint64_t index = replica_index(leaderless, operation->range);
    return index != 0 && index == operation->core.config.index;
}

/* ---- asking ---- */

static void ask_member(struct leaderless *leaderless, struct operation *operation, uint16_t node)
{
    ASSERT(node != node_number(leaderless->node));
    bool stores = operation->core.phase == QUORUM_STORES;
    struct telling telling = {.kind = stores ? TELL_STORE : TELL_ASK,
        .range = operation->range,
        .id = operation->id,
        .index = operation->core.config.index,
        .stamp = operation->known,
        .key = operation_key(operation)};
    operation->offers += stores;
    if (stores) telling.record = buffer_view(&operation->record);
    if (!stores && operation->core.writes) telling.stamp.time = UINT64_MAX; /* it needs no record */
    tell(leaderless, node, &telling);
}

static void store_here(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->core.phase == QUORUM_STORES);
    if (!takes_part(leaderless, operation)) return;
    struct receipt receipt = {.node = node_number(leaderless->node),
        .range = operation->range,
        .kind = TELL_STORED,
        .id = operation->id};
    operation->offers++;
    local_put(leaderless, operation_key(operation), buffer_view(&operation->record), &receipt);
}

static void ask(struct leaderless *leaderless, struct operation *operation)
{
    uint16_t self = node_number(leaderless->node);
    const struct quorum *core = &operation->core;
    operation->again_ns = leaderless->now_ns + operation->pause_ms * 1000000;
    for (uint32_t i = 0; i < core->count; i++) {
        uint16_t node = core->members[i].node;
        if (node != self && quorum_awaits(core, node)) ask_member(leaderless, operation, node);
    }
}

static void begin_storing(
    struct leaderless *leaderless, struct operation *operation, const struct stamp *stamp)
{
    quorum_store(&operation->core, stamp);
    operation->pause_ms = AGAIN_MS;
    ask(leaderless, operation);
    store_here(leaderless, operation);
}

/* A majority has said what it has. */
static void go_on(struct leaderless *leaderless, struct operation *operation)
{
    struct quorum *core = &operation->core;
    ASSERT(core->phase != QUORUM_STORES && quorum_has_majority(core));
    if (core->phase == QUORUM_DONE) {
        leaderless->stats.fast_reads++;
        operation_finish(leaderless, operation, NODE_REPLIED);
        return;
    }
    if (!core->writes) {
        begin_storing(leaderless, operation, &core->newest);
        return;
    }
    struct stamp stamp = stamp_after(leaderless, &core->newest, false);
    struct leaderless_request *request = operation->request;
    request->err = request->change(request, (struct bytes){0}, &stamp, &operation->record);
    if (request->err == OK)
        begin_storing(leaderless, operation, &stamp);
    else
        operation_finish(leaderless, operation, NODE_UNAVAILABLE);
}

static void on_stamp(struct leaderless *leaderless, struct operation *operation, uint16_t node,
    const struct stamp *stamp, struct bytes record)
{
    ASSERT(!operation->gossips);
    if (!quorum_awaits(&operation->core, node)) return; /* it does not count twice */
    if (!operation->core.writes && stamp_compare(stamp, &operation->known) > 0) {
        if (record.size == 0) return; /* nothing but the stamp came: it is asked again */
        buffer_reset(&operation->record, SIZE_MAX);
        if (buffer_append(&operation->record, record.at, record.size) != OK) return;
        operation->known = *stamp;
    }
    if (quorum_on_stamp(&operation->core, node, stamp)) go_on(leaderless, operation);
}

/* What this replica itself has; it may be enough. */
static void ask_here(struct leaderless *leaderless, struct operation *operation)
{
    struct bytes record;
    if (!takes_part(leaderless, operation) ||
        local_get(leaderless, operation->range, operation_key(operation), &record) != OK)
        return;
    struct stamp stamp = record_newest(record);
    uint64_t floor = floor_of(leaderless, operation->range);
    if (operation->writes && stamp.time < floor) stamp = (struct stamp){.time = floor};
    on_stamp(leaderless, operation, node_number(leaderless->node), &stamp, record);
}

static void begin(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(operation->core.count == 0 && !operation->decided); /* it begins once */
    uint16_t bucket = load_u16_be(operation->key);
    operation->held = !generation_is_heard(leaderless) ||
        (!generation_has(leaderless, bucket) && node_bucket_name(leaderless->node, bucket) != NULL);
    if (operation->held) return;
    if (operation->gossips) {
        gossip_start(leaderless, operation);
        return;
    }
    operation->core.writes = operation->writes;
    struct replica_set set = replica_set_of(leaderless, operation->range);
    if (!set.known) return; /* it waits until somebody is known */
    quorum_begin(&operation->core, &set.config, operation->writes);
    ask(leaderless, operation);
    operation->starting = true;
    ask_here(leaderless, operation);
    operation->starting = false;
}

enum err operation_learn(struct operation *operation, struct bytes record)
{
    ASSERT(operation->gossips); /* by quorum the newest record wins whole */
    struct buffer merged = {0};
    enum err err = record_merge(buffer_view(&operation->record), record, &merged);
    if (err != OK || merged.size == 0) {
        buffer_deinit(&merged);
        return err;
    }
    buffer_deinit(&operation->record);
    operation->record = merged;
    return OK;
}

/* What it has to know, and knows already. */
static void prepare_gossip(struct operation *operation, enum leaderless_kind kind)
{
    struct leaderless_request *request = operation->request;
    operation->removes = kind == LEADERLESS_READ_TO_REMOVE || kind == LEADERLESS_REMOVE;
    operation->needs = kind == LEADERLESS_READ_ALL ? NEEDS_ALL : NEEDS_REACHED;
    if (!operation->writes) return;
    operation->record = request->record;
    request->record = (struct buffer){0};
}

enum err leaderless_start(struct leaderless *leaderless, struct leaderless_request *request,
    enum leaderless_kind kind, uint16_t bucket, struct bytes key)
{
    ASSERT(request->done != NULL && request->operation == NULL);
    struct operation *operation = calloc(1, sizeof *operation + 2 + key.size);
    if (operation == NULL) return ERR_NOMEM;
    operation->generation = node_bucket_generation(leaderless->node);
    operation->id = ++leaderless->next_id;
    operation->key_size = (uint16_t)local_key(operation->key, bucket, key).size;
    operation->range = node_range_of(leaderless->node, NODE_SPREAD, key);
    operation->started_ns = operation->again_ns = leaderless->now_ns;
    operation->started_running_ns = node_running_ns(leaderless->node);
    operation->started_awake_ns = node_awake_ns(leaderless->node);
    operation->pause_ms = AGAIN_MS;
    if (!table_insert(&leaderless->operations, &operation->by_id, operation->id)) {
        free(operation);
        return ERR_NOMEM;
    }
    request->operation = operation;
    request->disk_full = false;
    list_append(&leaderless->by_age, &operation->by_age);
    operation->request = request;
    operation->writes = kind == LEADERLESS_WRITE || kind == LEADERLESS_REMOVE;
    ASSERT_IF(operation->writes, request->change != NULL);
    *(operation->writes ? &leaderless->stats.writes : &leaderless->stats.reads) += 1;
    operation->gossips = kind == LEADERLESS_READ_LOCAL ||
        node_bucket_settings(leaderless->node, bucket)->mode == BUCKET_GOSSIP;
    if (operation->gossips) prepare_gossip(operation, kind);
    begin(leaderless, operation);
    return OK;
}

void leaderless_cancel(struct leaderless *leaderless, struct leaderless_request *request)
{
    if (request->operation != NULL) leave(leaderless, request->operation);
}

/* ---- what members say ---- */

bool operation_stored(struct leaderless *leaderless, uint64_t id, uint16_t node, uint64_t index)
{
    struct operation *operation = find(leaderless, id);
    if (operation == NULL) {
        stragglers_on_stored(leaderless, id, node);
        return false;
    }
    if (operation->gossips)
        gossip_stored(leaderless, operation);
    else if (index == operation->core.config.index && quorum_on_stored(&operation->core, node))
        operation_finish(leaderless, operation, NODE_REPLIED);
    return true;
}

void operation_refused(struct leaderless *leaderless, uint64_t id)
{
    struct operation *operation = find(leaderless, id);
    if (operation == NULL || !operation->writes) return;
    ASSERT(operation->gossips || operation->offers > 0); /* each is refused once */
    if (!operation->gossips && --operation->offers > 0) return;
    operation->request->disk_full = true;
    operation->starting = true; /* a transaction is open */
    operation_finish(leaderless, operation, NODE_UNAVAILABLE);
    operation->starting = false;
}

void operation_on_stamp(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct operation *operation = find(leaderless, telling->id);
    if (operation == NULL || operation->held) return;
    if (operation->gossips) {
        if (telling->stamp.time > operation->known.time) operation->known = telling->stamp;
        gossip_on_record(leaderless, operation, from, telling->record);
        return;
    }
    if (operation->core.phase != QUORUM_ASKS) return;
    if (telling->index != operation->core.config.index) return;
    on_stamp(leaderless, operation, from, &telling->stamp, telling->record);
}

void operations_on_start(struct leaderless *leaderless, uint16_t from)
{
    hints_on_lost(leaderless, acquaintance_of(leaderless, from));
    LIST_EACH (&leaderless->by_age, struct operation, by_age, at) {
        if (!at->gossips) quorum_set_heard(&at->core, from, false);
    }
}

static void reconfigure(struct leaderless *leaderless, struct operation *operation)
{
    struct replica_set set = replica_set_of(leaderless, operation->range);
    if (set.known && operation->core.count == 0)
        quorum_begin(&operation->core, &set.config, operation->core.writes);
    else if (set.config.index > operation->core.config.index)
        quorum_reconfigure(&operation->core, &set.config);
}

/* Who has left the range answers nobody. If that is all that this node was told of, others have to say who votes now:
 * they do so to whoever goes by no configuration. */
static void ask_who_votes(struct leaderless *leaderless, const struct operation *operation)
{
    tell_voters(leaderless,
        &(struct telling){.kind = TELL_ASK,
            .range = operation->range,
            .id = operation->id,
            .key = operation_key(operation)});
}

/* Asks those again that have not answered, this replica among them. */
static void ask_again(struct leaderless *leaderless, struct operation *operation)
{
    ASSERT(!operation->gossips && !operation->held);
    ASSERT(operation->pause_ms <= AGAIN_MAX_MS);
    reconfigure(leaderless, operation);
    if (operation->pause_ms < AGAIN_MAX_MS) operation->pause_ms *= 2;
    ask(leaderless, operation);
    if (operation->pause_ms == AGAIN_MAX_MS) ask_who_votes(leaderless, operation);
    if (!quorum_awaits(&operation->core, node_number(leaderless->node))) return;
    if (operation->core.phase == QUORUM_STORES)
        store_here(leaderless, operation);
    else
        ask_here(leaderless, operation);
}

void operation_on_config(struct leaderless *leaderless, const struct telling *telling)
{
    struct quorum_config config;
    if (telling->range > node_ranges(leaderless->node) || !get_config(telling, &config)) return;
    if (config.index > leaderless->configs[telling->range].index)
        leaderless->configs[telling->range] = config;
    struct operation *operation = find(leaderless, telling->id);
    if (operation == NULL || operation->gossips || operation->held)
        return; /* it has asked for none */
    /* a report may have outdated that one too: then each reply would cause a request to every voter */
    if (replica_set_of(leaderless, operation->range).config.index > operation->core.config.index)
        ask_again(leaderless, operation);
}

static bool is_gone(const struct leaderless *leaderless, const struct operation *operation)
{
    uint16_t bucket = load_u16_be(operation->key);
    return node_bucket_state(leaderless->node, bucket, operation->generation) == NODE_BUCKET_GONE;
}

/* Whatever a change of this node's own has done to a dropped bucket goes with it. */
void operations_renew(struct leaderless *leaderless)
{
    struct list_link *link = leaderless->by_age.first;
    while (link != NULL) {
        struct operation *operation = CONTAINER_OF(link, struct operation, by_age);
        bool gone = is_gone(leaderless, operation);
        if (gone)
            operation_finish(
                leaderless, operation, operation->writes ? NODE_UNKNOWN : NODE_UNAVAILABLE);
        link = gone ? leaderless->by_age.first : link->next; /* others may have ended, too */
    }
}

bool operation_is_late(
    const struct leaderless *leaderless, const struct operation *operation, uint64_t ms)
{
    struct node_voters voters;
    if (node_awake_ns(leaderless->node) - operation->started_awake_ns < ms * 1000000) return false;
    bool is_sole = node_voters(leaderless->node, operation->range, &voters) && voters.count == 1 &&
        voters.before_count == 0;
    return !is_sole ||
        node_running_ns(leaderless->node) - operation->started_running_ns >= ms * 1000000;
}

void operations_turn(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->by_age, struct operation, by_age, operation) {
        if (list_is_linked(&operation->in_ended)) continue; /* it is told of when this turn ends */
        bool late = operation_is_late(leaderless, operation, DEADLINE_MS);
        if (operation->held) {
            bool gone = is_gone(leaderless, operation);
            if (!gone) begin(leaderless, operation);
            if (operation->held && (gone || late))
                operation_finish(leaderless, operation, NODE_UNAVAILABLE);
        } else if (operation->gossips) {
            gossip_turn(leaderless, operation);
        } else if (late) {
            bool unsure = operation->core.writes && operation->core.phase == QUORUM_STORES;
            operation_finish(leaderless, operation, unsure ? NODE_UNKNOWN : NODE_UNAVAILABLE);
        } else if (leaderless->now_ns >= operation->again_ns) {
            ask_again(leaderless, operation);
        }
    }
}

bool operations_ending(struct leaderless *leaderless)
{
    bool any = leaderless->ended.count > 0;
    while (leaderless->ended.count > 0) {
        struct operation *operation = LIST_HEAD_OF(&leaderless->ended, struct operation, in_ended);
        operation_finish(leaderless, operation, operation->outcome);
    }
    return any;
}

void operations_free(struct leaderless *leaderless)
{
    LIST_EACH (&leaderless->by_age, struct operation, by_age, operation)
        leave(leaderless, operation);
    ASSERT(leaderless->operations.count + leaderless->changes.count + leaderless->ended.count == 0);
    table_deinit(&leaderless->operations);
}

/* ---- a member's part ---- */

void replica_on_ask(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    struct bytes record;
    bool any = telling->kind == TELL_LOOK;
    if (!any && !replica_is_current(leaderless, from, telling)) return;
    if (!any && doubt_is(leaderless, telling->range)) return;
    uint64_t flushed = 0;
    if (any && local_flushed(leaderless, telling->range, telling->key, &flushed) != OK) return;
    /* who cannot read what it has does not say that it has nothing */
    if (local_get(leaderless, telling->range, telling->key, &record) != OK) return;
    struct telling answer = {.kind = TELL_STAMP,
        .range = telling->range,
        .id = telling->id,
        .index = telling->index,
        .stamp = record_newest(record)};
    if (stamp_compare(&answer.stamp, &telling->stamp) > 0) answer.record = record;
    /* who is about to write may need no record, but its stamp has to be newer than what was forgotten, too */
    uint64_t floor =
        any ? tend_forgotten(leaderless, telling->range) : floor_of(leaderless, telling->range);
    if (floor < flushed) floor = flushed;
    if ((any || telling->stamp.time == UINT64_MAX) && answer.stamp.time < floor)
        answer.stamp = (struct stamp){.time = floor};
    tell(leaderless, from, &answer);
}

void replica_on_store(struct leaderless *leaderless, uint16_t from, const struct telling *telling)
{
    bool merges = telling->kind == TELL_MERGE;
    if (merges && !tend_takes(leaderless, telling->range, from, telling->record)) return;
    if (!merges && !replica_is_current(leaderless, from, telling)) return;
    if (!merges)
        acquaintance_of(leaderless, from)->coordinates =
            true; /* replica_is_current() made the entry */
    struct receipt receipt = {.node = from,
        .range = telling->range,
        .kind = merges ? TELL_MERGED : TELL_STORED,
        .id = telling->id};
    struct node_voters voters;
    bool spreads = merges && telling->way != 0;
    if (spreads) leaderless->hinted_ns = leaderless->now_ns;
    if (spreads && node_voters(leaderless->node, telling->range, &voters) &&
        telling->index < voters.index) {
        /* it has told former voters, and would forget the record when these have confirmed it */
        tell_config(leaderless, from, telling, &voters);
        receipt = (struct receipt){.node = node_number(leaderless->node), .range = telling->range};
    }
    local_put(leaderless, telling->key, telling->record, &receipt);
}

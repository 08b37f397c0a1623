#include "server/observe/verdict.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/text.h"
#include "cluster/node/backup/backup.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/level.h"
#include "cluster/node/placement/survey.h"
#include "exec/call/mode.h"
#include "server/core/tls.h"
#include "server/observe/ignored.h"
#include "server/observe/layout_advice.h"
#include "server/observe/limit_hits.h"
#include "server/observe/report_internal.h"

enum {
    RANGES_PER_MS = 4, /* the more ranges there are, the less often they are looked at unasked */
    ALONE_MS = 1000,
    USERS_PATIENCE_MS = 1000,
    COUNT_MS = 1000,
    META_COPIES = 3,
    MEETING_MS =
        3000, /* for so long nodes that have just started or joined need not know each other */
};

/* What is remembered of a member. */
struct acquaintance {
    uint16_t number;
    bool reachable;
    bool has_returned; /* it is reachable, and has been before it was not */
    uint64_t met_ms; /* since when it is known to be a member */
    uint64_t changed_ms; /* when that last changed; 0: it was never reached */
    uint64_t dead_ms; /* since when it counts as dead; 0: it does not */
    int64_t repair_in_s;
};

/* The arrays of members have the same order, by number. */
struct verdict_watch {
    uint32_t count;
    struct survey_member *surveyed;
    struct diagnosis_member *members;
    struct acquaintance *known;
    struct diagnosis diagnosis;
    uint32_t unfilled; /* of diagnosis.moves, those that still lack data */
    uint64_t first_ms; /* of the first look */
    bool settled; /* since then, all copies have been there at some time */
    bool has_caught_up; /* at some time since then, no data range has needed a new replica here */
    uint64_t meta_term, meta_ms; /* range 0's leader begins anew to count how long one is dead */
    uint64_t unsure_ms; /* since when the users are not known; 0: they are */
    uint64_t applied, applied_before; /* entries of all ranges: now, and at the last tick */
    uint64_t counted_ms,
        counted; /* when keys were last counted for others; `applied` if that was exact */
    struct diagnosis_memory ranges[];
};

void verdict_close(struct server *server)
{
    struct verdict_watch *watch = server->verdict;
    if (watch == NULL) return;
    free(watch->surveyed);
    free(watch->members);
    free(watch->known);
    free(watch);
    server->verdict = NULL;
}

/* ---- members ---- */

static uint16_t index_of(const struct verdict_watch *watch, uint16_t number)
{
    size_t at = ARRAY_LOWER_BOUND(watch->known, watch->count, struct acquaintance, number, number);
    if (at < watch->count && watch->known[at].number == number) return (uint16_t)at;
    return DIAGNOSIS_NOBODY;
}

/* Reads the members anew, and keeps what is known of those that stay. False: no memory. */
static bool survey(struct verdict_watch *watch, const struct node *node)
{
    uint32_t count = survey_members(node, watch->surveyed, watch->count);
    ASSERT(count > 0);
    bool same = count == watch->count;
    for (uint32_t i = 0; i < count && same; i++)
        same = watch->surveyed[i].number == watch->known[i].number;
    if (same) return true;
    struct survey_member *surveyed = calloc(count, sizeof *surveyed);
    struct diagnosis_member *members = calloc(count, sizeof *members);
    struct acquaintance *known = calloc(count, sizeof *known);
    if (surveyed == NULL || members == NULL || known == NULL) {
        free(surveyed);
        free(members);
        free(known);
        return false;
    }
    (void)survey_members(node, surveyed, count);
    for (uint32_t i = 0; i < count; i++) {
        uint16_t before = index_of(watch, surveyed[i].number);
        if (before < watch->count) known[i] = watch->known[before];
        known[i].number = surveyed[i].number;
    }
    free(watch->surveyed);
    free(watch->members);
    free(watch->known);
    watch->surveyed = surveyed;
    watch->members = members;
    watch->known = known;
    watch->count = count;
    return true;
}

static enum presence presence_of(const struct survey_member *member)
{
    if (member->answers) return PRESENCE_UP;
    if (member->state == NODE_STATE_ALIVE) return PRESENCE_INDIRECT;
    return member->state == NODE_STATE_SUSPECT ? PRESENCE_SUSPECT : PRESENCE_DEAD;
}

static void describe_member(struct verdict_watch *watch, uint32_t index, uint64_t now_ms)
{
    const struct survey_member *surveyed = &watch->surveyed[index];
    const struct node_load *load = &surveyed->load;
    struct acquaintance *known = &watch->known[index];
    if (known->met_ms == 0) known->met_ms = now_ms;
    bool newcomer = known->met_ms > watch->first_ms && known->changed_ms == 0 &&
        now_ms - known->met_ms < MEETING_MS;
    watch->members[index] = (struct diagnosis_member){.name = surveyed->name,
        .joining = newcomer && !surveyed->answers,
        .presence = presence_of(surveyed),
        .leaving = surveyed->leaving,
        .full = load->disk_total != 0 && load->disk_free == 0,
        .stalled = (load->troubles & NODE_STALLED) != 0,
        .damaged = (load->troubles & NODE_DAMAGED) != 0,
        .broken = (load->troubles & NODE_BROKEN) != 0,
        .was_damaged = (load->troubles & NODE_WAS_DAMAGED) != 0,
        .disk_free = load->disk_free,
        .disk_total = load->disk_total,
        .store_bytes = load->store_bytes};
    if (known->reachable != surveyed->answers) {
        known->has_returned = surveyed->answers && known->changed_ms != 0;
        known->changed_ms = now_ms;
    }
    known->reachable = surveyed->answers;
    if (presence_of(surveyed) != PRESENCE_DEAD) {
        known->dead_ms = 0;
    } else if (known->dead_ms == 0) {
        known->dead_ms = now_ms;
    }
}

static_assert((int)DIAGNOSIS_TLS_PARTS == NODE_TLS_PARTS, "the verdict knows each part");

static void describe_certificates(struct verdict_watch *watch, const struct server *server)
{
    const struct clock *clock = &server->io.clock;
    int64_t now_s = clock->wall_ms(clock->ctx) / 1000;
    for (uint32_t i = 0; i < watch->count; i++) {
        struct node_load load = watch->surveyed[i].load;
        if (watch->known[i].number == node_number(server->node)) {
            load = (struct node_load){0}; /* its load is a second old, and may predate a reload */
            server_tls_tell(server, &load);
        }
        watch->members[i].tls_untimely = load.troubles / NODE_TLS_UNTIMELY & TLS_ALL_PARTS;
        for (unsigned part = 0; part < TLS_PARTS; part++) {
            int64_t expires_s = load.tls_expires_s[part];
            if (expires_s != 0 && expires_s - now_s < diagnosis_tls_notice_s(part))
                watch->members[i].tls_ending |= 1u << part;
        }
    }
}

/* As range 0's leader decides it (cluster/node/membership/duties.c), if that has the same --replace-after. */
static void foresee_repairs(struct verdict_watch *watch, const struct server *server)
{
    const struct diagnosis *diagnosis = &watch->diagnosis;
    uint32_t dead = 0, takers = 0;
    for (uint32_t i = 0; i < watch->count; i++) {
        dead += watch->known[i].dead_ms != 0;
        takers += watch->known[i].dead_ms == 0 && !watch->members[i].leaving;
    }
    bool possible = takers >= diagnosis->replicas && !diagnosis->meta_refuses;
    uint64_t patience_ms = (uint64_t)server->config.replace_after_s * 1000;
    for (uint32_t i = 0; i < watch->count; i++) {
        struct acquaintance *known = &watch->known[i];
        uint64_t since_ms = known->dead_ms > watch->meta_ms ? known->dead_ms : watch->meta_ms;
        uint64_t waited_ms = diagnosis->now_ms - since_ms;
        known->repair_in_s = -1;
        if (known->dead_ms == 0 || watch->members[i].missing == 0 || !possible) continue;
        if (watch->surveyed[i].given_up || watch->surveyed[i].leaving) {
            known->repair_in_s = 0;
        } else if (patience_ms != 0 && dead * 3 <= watch->count) {
            known->repair_in_s =
                waited_ms >= patience_ms ? 0 : (int64_t)((patience_ms - waited_ms + 999) / 1000);
        }
        watch->members[i].repair_comes = known->repair_in_s >= 0 && !watch->surveyed[i].leaving;
    }
}

/* ---- ranges ---- */

static const struct node_replica *replica_on(const struct node_range *range, uint16_t number)
{
    for (uint32_t i = 0; i < range->replica_count; i++) {
        if (range->replicas[i].number == number) return &range->replicas[i];
    }
    return NULL;
}

static void describe_range(const struct verdict_watch *watch, const struct survey_range *surveyed,
    uint32_t wanted, struct diagnosis_range *out)
{
    const struct node_range *status = &surveyed->status;
    *out = (struct diagnosis_range){.meta = status->id == 0,
        .leader = surveyed->served ? index_of(watch, status->leader) : DIAGNOSIS_NOBODY,
        .changing = status->changing,
        .uncommitted = surveyed->uncommitted,
        .age_ms = surveyed->age_ms,
        .wanted = wanted};
    for (uint32_t i = 0; i < status->replica_count; i++) {
        const struct node_replica *replica = &status->replicas[i];
        uint16_t index = index_of(watch, replica->number);
        if (out->meta && !replica->voter) continue; /* those only listen */
        /* what was said before a member came back was said of its last process */
        bool outdated = index != DIAGNOSIS_NOBODY && !replica->local &&
            surveyed->age_ms > watch->diagnosis.now_ms - watch->known[index].changed_ms &&
            watch->known[index].has_returned;
        out->copies[out->copy_count++] = (struct diagnosis_copy){
            .member = index, .voter = replica->voter, .whole = replica->whole && !outdated};
    }
    for (uint32_t i = 0; i < surveyed->placed_count; i++) {
        const struct node_replica *replica = replica_on(status, surveyed->placed[i]);
        if (replica == NULL || (out->meta && !replica->voter)) {
            out->copies[out->copy_count++] =
                (struct diagnosis_copy){.member = index_of(watch, surveyed->placed[i])};
        }
    }
}

/* Counts the copies of a data range that living members shall have, and do not vote with yet. */
static void count_moves(struct verdict_watch *watch, const struct survey_range *surveyed)
{
    for (uint32_t i = 0; i < surveyed->placed_count; i++) {
        const struct node_replica *replica = replica_on(&surveyed->status, surveyed->placed[i]);
        uint16_t index = index_of(watch, surveyed->placed[i]);
        if (index == DIAGNOSIS_NOBODY || !watch->known[index].reachable) continue;
        watch->diagnosis.moves += replica == NULL || !replica->voter;
        watch->unfilled += replica == NULL || !(replica->voter || replica->whole);
    }
}

static void judge_ranges(struct verdict_watch *watch, const struct node *node)
{
    struct diagnosis *diagnosis = &watch->diagnosis;
    uint32_t copies = diagnosis_copies(diagnosis);
    watch->applied = watch->unfilled = 0;
    for (uint32_t id = 0; id <= node_ranges(node); id++) {
        struct survey_range surveyed;
        struct diagnosis_range range;
        survey_range(node, (uint16_t)id, &surveyed);
        watch->applied += surveyed.status.applied;
        uint32_t wanted = copies;
        if (id == 0) {
            wanted = copies < META_COPIES ? copies : META_COPIES;
            if (surveyed.placed_count > wanted) wanted = surveyed.placed_count;
            if (surveyed.status.term != watch->meta_term) watch->meta_ms = diagnosis->now_ms;
            watch->meta_term = surveyed.status.term;
        } else if (surveyed.status.replica_count > 0) {
            count_moves(watch, &surveyed);
        }
        describe_range(watch, &surveyed, wanted, &range);
        range.unused = !node_range_is_used(node, (uint16_t)id);
        diagnosis_add(diagnosis, &range, &watch->ranges[id]);
    }
}

/* A node that has just joined may not know yet which replicas it is to have. */
static bool is_unsure(const struct verdict_watch *watch)
{
    return watch->diagnosis.starting && !watch->settled;
}

/* NULL: no memory. */
static struct verdict_watch *look(struct server *server)
{
    struct node *node = server->node;
    struct node_moving moving;
    if (server->verdict == NULL) {
        server->verdict = calloc(
            1, sizeof *server->verdict + (node_ranges(node) + 1) * sizeof(struct diagnosis_memory));
    }
    struct verdict_watch *watch = server->verdict;
    if (watch == NULL || !survey(watch, node)) return NULL;
    uint64_t now_ms = server_clock_ns(server) / 1000000 + 1;
    if (watch->first_ms == 0) watch->first_ms = now_ms;
    uint16_t self = index_of(watch, node_number(node));
    ASSERT(self != DIAGNOSIS_NOBODY);
    for (uint32_t i = 0; i < watch->count; i++)
        describe_member(watch, i, now_ms);
    watch->members[self].full = engine_is_full(node_engine(node)); /* its load is a second old */
    describe_certificates(watch, server);
    if (!server->op.users_unsure) {
        watch->unsure_ms = 0;
    } else if (watch->unsure_ms == 0) {
        watch->unsure_ms = now_ms;
    }
    node_moving(node, &moving);
    watch->diagnosis = (struct diagnosis){.now_ms = now_ms,
        .members = watch->members,
        .member_count = watch->count,
        .self = self,
        .replicas = node_replicas(node),
        .starting = now_ms - watch->first_ms < MEETING_MS && !watch->settled,
        .is_first_start = node_starts(node) <= 1,
        .stopping = server->shutdown.hand_over_by_ns != 0,
        .users_unknown = watch->unsure_ms != 0 && now_ms - watch->unsure_ms >= USERS_PATIENCE_MS,
        .moves_paused = moving.settings.paused,
        .repairs_paused = moving.settings.paused && moving.settings.paused_all};
    judge_ranges(watch, node);
    watch->settled |= watch->diagnosis.copies_missing == 0 && !watch->diagnosis.meta_short;
    watch->has_caught_up |= !is_unsure(watch) && watch->diagnosis.own_expected == 0;
    foresee_repairs(watch, server);
    return watch;
}

static void note_backup(struct server *server, struct verdict *verdict)
{
    enum { STALLED_S = 15 };
    long long age_s = node_restorable_age_ms(server->node) / 1000;
    if (node_has_older_backup(server->node) && node_level(server->node) >= LEVEL_LARGE) {
        NOTE(verdict,
            "the continuous backup runs an older version, so edits of large strings rewrite them "
            "in full, and a value over 16 MiB would stop it; upgrade `duramen backup`");
    }
    if (age_s < STALLED_S) return;
    NOTE(verdict,
        "warning: the continuous backup has stopped advancing, and lacks the last %lld s; check "
        "`duramen backup --continuous`, or end this warning with `duramen backup --retire`",
        age_s);
}

static void note_pacing(const struct verdict_watch *watch, struct verdict *verdict)
{
    for (uint32_t i = 0; i < watch->count; i++) {
        uint32_t troubles = watch->surveyed[i].load.troubles;
        if ((troubles & (NODE_PACES_FOR_CHECKPOINT | NODE_PACES_FOR_REPLICA)) == 0) continue;
        NOTE(verdict, "writes are being slowed by %s, %s", watch->surveyed[i].name,
            (troubles & NODE_PACES_FOR_CHECKPOINT) != 0
                ? "whose checkpoints cannot store them any faster: more memory or a faster disk "
                  "helps"
                : "so that a replica can catch up");
        return;
    }
}

static void note_long_command(
    const struct server *server, const struct verdict_watch *watch, struct verdict *verdict)
{
    enum { NOTED_MS = 500 };
    for (uint32_t i = 0; i < watch->count; i++) {
        const struct long_command *command =
            node_long_command(server->node, watch->surveyed[i].number);
        if (command == NULL || command->ms < NOTED_MS) continue;
        NOTE(verdict, "%s has been busy with the command %s for %.1f s, and other clients wait%s",
            watch->surveyed[i].name, command->name, (double)command->ms / 1000,
            command->is_script ? "; SCRIPT KILL ends the script and undoes its writes" : "");
        return;
    }
}

static void note_limit_hits(const struct verdict_watch *watch, struct verdict *verdict)
{
    for (uint32_t i = 0; i < watch->count; i++) {
        const char *setting = limit_hits_setting(watch->surveyed[i].load.troubles);
        if (setting == NULL) continue;
        NOTE(verdict,
            "clients keep hitting a limit at %s: if their commands are meant to run, raise %s on "
            "all nodes",
            watch->surveyed[i].name, setting);
        return;
    }
}

static void note_follower(const struct verdict_watch *watch, struct verdict *verdict)
{
    uint32_t troubles = 0;
    for (uint32_t i = 0; i < watch->count; i++)
        troubles |= watch->surveyed[i].load.troubles;
    if ((troubles & (NODE_FOLLOWER_STOPPED | NODE_FOLLOWER_STALLED)) == 0) return;
    NOTE(verdict, "replication from Redis has stalled, so its buckets are out of date: %s",
        (troubles & NODE_FOLLOWER_STOPPED) != 0
            ? "`duramen follow` is not running; start it again, or end it with --promote or "
              "--cancel"
            : "its lag is over 5 s; see the output of `duramen follow`");
}

void verdict_take(struct server *server, struct verdict *verdict_out)
{
    const struct verdict_watch *watch = look(server);
    if (watch != NULL) {
        diagnosis_conclude(&watch->diagnosis, verdict_out);
        note_long_command(server, watch, verdict_out);
        note_limit_hits(watch, verdict_out);
        ignored_add_notes(server, watch->surveyed, watch->count, verdict_out);
        note_backup(server, verdict_out);
        note_follower(watch, verdict_out);
        note_pacing(watch, verdict_out);
        layout_add_notes(server, watch->surveyed, watch->count, verdict_out);
        return;
    }
    *verdict_out = (struct verdict){.state = VERDICT_DEGRADED};
    snprintf(verdict_out->why, VERDICT_TEXT_MAX, "%s is out of memory", node_name(server->node));
    snprintf(verdict_out->advice, VERDICT_TEXT_MAX, "free memory there, or lower --memory");
}

bool verdict_warn_removal(
    struct server *server, const char *name, char sentence_out[VERDICT_NOTE_MAX])
{
    struct verdict_watch *watch = look(server);
    if (watch == NULL) return false;
    /* the table here may not say so yet */
    for (uint32_t i = 0; i < watch->count; i++)
        watch->members[i].leaving |= strcmp(watch->members[i].name, name) == 0;
    return diagnosis_is_fragile(&watch->diagnosis, sentence_out);
}

const char *verdict_unsynced(struct server *server)
{
    const struct verdict_watch *watch = server->verdict != NULL ? server->verdict : look(server);
    if (watch == NULL) return err_text(ERR_NOMEM);
    if (watch->diagnosis.own_incomplete > 0) return "this node's replicas are catching up";
    if (watch->diagnosis.own_inherited > 0)
        return "this node has not received all replicas of the member that it replaces";
    if (watch->has_caught_up) return NULL;
    return is_unsure(watch)
        ? "this node has just started, and has not caught up with the others yet"
        : "this node has not received all replicas that ranges need of it";
}

struct verdict_member verdict_member(const struct server *server, uint16_t number)
{
    const struct verdict_watch *watch = server->verdict;
    uint16_t index = watch == NULL ? DIAGNOSIS_NOBODY : index_of(watch, number);
    if (index == DIAGNOSIS_NOBODY) return (struct verdict_member){.state_s = -1, .repair_in_s = -1};
    const struct acquaintance *known = &watch->known[index];
    const struct diagnosis_member *member = &watch->members[index];
    return (struct verdict_member){.reachable = known->reachable,
        .leaving = member->leaving,
        .leads = member->leads,
        .whole = member->whole,
        .missing = member->missing,
        .state_s = known->changed_ms == 0
            ? -1
            : (int64_t)((watch->diagnosis.now_ms - known->changed_ms) / 1000),
        .repair_in_s = known->repair_in_s};
}

/* ---- moves ---- */

/* Of a copy that no leader has begun with: by this node's own, else by the store of a member that has some. */
static uint64_t bytes_of_a_copy(const struct server *server, const struct verdict_watch *watch)
{
    struct engine_stats engine;
    uint32_t own = watch->members[watch->diagnosis.self].whole;
    engine_stats(node_engine(server->node), &engine);
    if (own > 0) {
        return (engine.kv.used_bytes + engine.kv.saved_bytes + engine.memtable_bytes +
                   engine.sealed_bytes) /
            own;
    }
    for (uint32_t i = 0; i < watch->count; i++) {
        if (watch->members[i].whole > 0)
            return watch->surveyed[i].load.store_bytes / watch->members[i].whole;
    }
    return 0;
}

/* The limit holds for each sender, so the one with most to do decides. A sender's moves follow each other. */
static double seconds_of_slowest(const struct node_move *moves, uint32_t count)
{
    double slowest = 0;
    for (uint32_t i = 0; i < count;) {
        uint64_t left = 0, rate = 0;
        for (uint16_t from = moves[i].from; i < count && moves[i].from == from; i++) {
            left += moves[i].paused ? 0 : moves[i].bytes_left;
            rate += moves[i].rate;
        }
        if (rate > 0 && (double)left / (double)rate > slowest)
            slowest = (double)left / (double)rate;
    }
    return slowest;
}

struct verdict_moves verdict_moves(const struct server *server)
{
    const struct verdict_watch *watch = server->verdict;
    struct node_move moves[MOVES_SHOWN];
    uint32_t count = node_moves(server->node, moves, MOVES_SHOWN);
    struct verdict_moves all = {.copies = count, .eta_s = -1};
    if (count > MOVES_SHOWN) count = MOVES_SHOWN;
    uint64_t listed_bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        listed_bytes += moves[i].bytes_done + moves[i].bytes_left;
        all.bytes_left += moves[i].bytes_left;
        all.rate += moves[i].rate;
    }
    if (watch != NULL && watch->diagnosis.moves > all.copies) all.copies = watch->diagnosis.moves;
    if (watch != NULL && watch->unfilled > count) {
        all.bytes_left += (watch->unfilled - count) *
            (count > 0 ? listed_bytes / count : bytes_of_a_copy(server, watch));
    }
    if (all.rate == 0) return all;
    double seconds = (double)all.bytes_left / (double)all.rate;
    double slowest = seconds_of_slowest(moves, count);
    all.eta_s = (int64_t)(slowest > seconds ? slowest : seconds) + 1;
    return all;
}

/* ---- keys ---- */

static uint64_t keys_here(struct server *server, uint16_t range)
{
    uint64_t keys = 0;
    for (uint32_t i = 0; i < node_bucket_count(server->node) && i < NODE_BUCKETS_MAX; i++)
        keys += mode_count_keys(&server->op, range, (uint16_t)i);
    return keys;
}

bool verdict_cluster_keys(struct server *server, uint64_t *keys_out)
{
    struct node *node = server->node;
    bool exact = node_counted_roughly(node);
    uint64_t keys = 0;
    for (uint32_t id = 1; id <= node_ranges(node); id++) {
        struct survey_range range;
        survey_range(node, (uint16_t)id, &range);
        if (range.current && exact) {
            keys += keys_here(server, (uint16_t)id);
        } else if (range.counted) {
            keys += range.keys;
        } else {
            return false;
        }
    }
    *keys_out = keys;
    return true;
}

/* To count exactly, every new key has to be looked up in the store. That is only done where somebody depends on it, as
 * not all members have all ranges; and while clients write, a slice in a second. */
static void count_for_others(struct server *server, struct verdict_watch *watch)
{
    struct node *node = server->node;
    if (watch->count <= watch->diagnosis.replicas) return;
    bool quiet = watch->applied == watch->applied_before;
    bool due = watch->diagnosis.now_ms - watch->counted_ms >= COUNT_MS;
    watch->applied_before = watch->applied;
    if (!due && (!quiet || watch->counted == watch->applied)) return;
    watch->counted_ms = watch->diagnosis.now_ms;
    if (!node_counted(node)) return;
    watch->counted = watch->applied;
    for (uint32_t id = 1; id <= node_ranges(node); id++) {
        if (node_has(node, (uint16_t)id))
            survey_set_keys(node, (uint16_t)id, keys_here(server, (uint16_t)id));
    }
}

void verdict_tick(struct server *server)
{
    uint64_t every_ms = node_ranges(server->node) / RANGES_PER_MS;
    if (node_alone(server->node) && every_ms < ALONE_MS) every_ms = ALONE_MS;
    struct verdict_watch *watch = server->verdict;
    if (watch == NULL ||
        server_clock_ns(server) / 1000000 + 1 - watch->diagnosis.now_ms >= every_ms)
        watch = look(server);
    if (watch == NULL) return;
    count_for_others(server, watch);
    layout_log_advice(server, watch->surveyed, watch->count);
}

#include <stdlib.h>

#include "cli/admin/status.h"
#include "cli/common/operator.h"
#include "server/observe/diagnosis.h"

/* Nodes before 0.7 have no verdict, and do not say which copies are whole or how many are wanted. One look has no
 * history either: what lacks a majority refuses writes, and what lacks a leader counts as lacking its copies. */

enum {
    LAG_MAX = 10000, /* entries that a whole copy may be behind the foremost */
    USUAL_COPIES = 3,
    NOW_MS = 3000,
    BLOCKED_SINCE_MS = 1000, /* for longer than a lost majority is waited for, not than a leader */
};

static uint16_t index_of(const json_t *members, const char *name)
{
    size_t index, found = DIAGNOSIS_NOBODY;
    const json_t *member;
    /* who has taken another's place has its name, and comes later */
    json_array_foreach(members, index, member)
    {
        if (text_is(member, "name", name)) found = index;
    }
    return (uint16_t)found;
}

static struct diagnosis_member member_of(const json_t *member)
{
    const char *state = text_of(member, "state");
    const json_t *load = json_object_get(member, "load");
    return (struct diagnosis_member){.name = text_of(member, "name"),
        .presence = strcmp(state, "alive") == 0 ? PRESENCE_UP
            : strcmp(state, "suspect") == 0     ? PRESENCE_SUSPECT
                                                : PRESENCE_DEAD,
        .leaving = strcmp(state, "left") == 0,
        .full = is_true(load, "disk_full"),
        .disk_free = (uint64_t)number_of(load, "disk_free"),
        .disk_total = (uint64_t)number_of(load, "disk_total"),
        .store_bytes = (uint64_t)number_of(load, "store_bytes")};
}

static bool votes(const json_t *replica)
{
    return text_is(replica, "role", "voter");
}

/* As many as the poorest range has voters; more if that is few, and ranges seem to be getting others. */
static uint32_t copies_wanted(const json_t *ranges)
{
    uint32_t fewest = UINT32_MAX, most = 0;
    JSON_EACH (ranges, range) {
        const json_t *replicas = json_object_get(range, "replicas");
        uint32_t voters = 0;
        JSON_EACH (replicas, replica)
            voters += votes(replica);
        bool growing =
            voters == 0 || voters < json_array_size(replicas) || is_true(range, "changing");
        if (growing && voters < USUAL_COPIES) return USUAL_COPIES;
        if (voters < fewest) fewest = voters;
        if (voters > most) most = voters;
    }
    return fewest < USUAL_COPIES && most > fewest ? USUAL_COPIES : fewest;
}

static void add_range(struct diagnosis *diagnosis, const json_t *members, const json_t *range)
{
    const json_t *replicas = json_object_get(range, "replicas");
    struct diagnosis_memory memory = {.blocked_ms = BLOCKED_SINCE_MS};
    struct diagnosis_range facts = {.meta = number_of(range, "id") == 0,
        .leader = index_of(members, text_of(range, "leader")),
        .wanted = diagnosis_copies(diagnosis)};
    if (facts.meta && facts.wanted > USUAL_COPIES) facts.wanted = USUAL_COPIES;
    json_int_t foremost = 0;
    JSON_EACH (replicas, replica) {
        if (number_of(replica, "match") > foremost) foremost = number_of(replica, "match");
    }
    JSON_EACH (replicas, replica) {
        if (facts.copy_count == DIAGNOSIS_COPIES_MAX || (facts.meta && !votes(replica))) continue;
        json_int_t match = number_of(replica, "match");
        facts.copies[facts.copy_count++] =
            (struct diagnosis_copy){.member = index_of(members, text_of(replica, "name")),
                .voter = votes(replica),
                .whole = facts.leader != DIAGNOSIS_NOBODY && match > 0 &&
                    foremost - match <= LAG_MAX && !is_true(replica, "faulty")};
    }
    diagnosis_add(diagnosis, &facts, &memory);
}

static void put_verdict(json_t *status, const struct diagnosis *diagnosis)
{
    struct verdict verdict;
    json_t *notes = json_array(), *member;
    size_t index;
    diagnosis_conclude(diagnosis, &verdict);
    for (uint32_t i = 0; i < verdict.note_count; i++)
        json_array_append_new(notes, json_string(verdict.notes[i]));
    json_array_append_new(notes,
        json_string("the node that was asked is older than 0.7 and has no verdict of its own: "
                    "this one is derived from its figures"));
    json_object_set_new(status, "verdict",
        json_pack("{ss ss ss? so sI sI}", "state", verdict_name(verdict.state), "why", verdict.why,
            "advice", verdict.advice[0] == '\0' ? NULL : verdict.advice, "notes", notes,
            "ranges_refusing", (json_int_t)verdict.ranges_refusing, "copies_missing",
            (json_int_t)verdict.copies_missing));
    /* its own keys are the cluster's if it has a whole copy of every range */
    bool has_all = diagnosis->members[diagnosis->self].whole == diagnosis->ranges &&
        json_is_integer(json_object_get(status, "keys"));
    json_object_set(
        status, "cluster_keys", has_all ? json_object_get(status, "keys") : json_null());
    json_array_foreach(json_object_get(status, "members"), index, member)
    {
        const struct diagnosis_member *judged = &diagnosis->members[index];
        json_object_update_new(member,
            json_pack("{sb sb sI s{sI sI} sn sn}", "reachable", judged->presence == PRESENCE_UP,
                "leaving", judged->leaving, "leads", (json_int_t)judged->leads, "copies", "whole",
                (json_int_t)judged->whole, "missing", (json_int_t)judged->missing, "state_seconds",
                "repair_in_seconds"));
    }
}

bool status_complete(json_t *status)
{
    if (json_is_string(json_object_get(json_object_get(status, "verdict"), "state"))) return true;
    const json_t *members = json_object_get(status, "members"), *item;
    const json_t *ranges = json_object_get(status, "ranges");
    size_t index, count = json_array_size(members);
    if (count >= DIAGNOSIS_NOBODY || json_array_size(ranges) == 0) return false;
    struct diagnosis diagnosis = {.now_ms = NOW_MS,
        .member_count = (uint32_t)count,
        .self = index_of(members, text_of(status, "node")),
        .replicas = copies_wanted(ranges),
        .moves = (uint32_t)json_array_size(json_object_get(status, "moves")),
        .moves_paused = is_true(json_object_get(status, "move_settings"), "paused")};
    if (diagnosis.self == DIAGNOSIS_NOBODY) return false;
    diagnosis.members = calloc(count, sizeof *diagnosis.members);
    if (diagnosis.members == NULL) return false;
    json_array_foreach(members, index, item) diagnosis.members[index] = member_of(item);
    struct diagnosis_member *self = &diagnosis.members[diagnosis.self];
    self->full = is_true(json_object_get(status, "disk"), "full");
    self->damaged = number_of(json_object_get(status, "health"), "damaged") > 0;
    add_range(&diagnosis, members, json_object_get(status, "meta"));
    json_array_foreach(ranges, index, item) add_range(&diagnosis, members, item);
    put_verdict(status, &diagnosis);
    free(diagnosis.members);
    return json_object_get(status, "verdict") != NULL;
}

#define _GNU_SOURCE
#include "cluster/map/members.h"

#include <stdio.h>

#include "base/array.h"
#include "base/check.h"
#include "base/text.h"

/* Decisions of range 0's leader about the member table. Each takes a table and returns records
 * to propose, or a sentence that says why not. It takes effect only when its
 * records are applied, and the leader decides only when everything proposed is applied. */

__attribute__((format(printf, 2, 3))) static bool refuse(
    struct members_decision *decision, const char *format, ...)
{
    memset(decision, 0, sizeof *decision);
    TEXT_FORMAT(decision->detail, sizeof decision->detail, format);
    return false;
}

__attribute__((format(printf, 3, 4))) static bool accept(
    struct members_decision *decision, uint16_t number, const char *format, ...)
{
    decision->accepted = true;
    decision->number = number;
    TEXT_FORMAT(decision->detail, sizeof decision->detail, format);
    return true;
}

static void change(struct members_decision *decision, const struct member *member)
{
    ASSERT(decision->changed_count < 2);
    decision->changed[decision->changed_count++] = *member;
}

static bool looks_alive(struct members_alive alive, uint16_t number)
{
    return array_has_u16(alive.numbers, alive.count, number);
}

/* ---- would a range lose its majority ---- */

/* Without `victim`. Of a dead one nothing can be moved: whether the others have all of it is known by range, and the
 * caller's to ask (cluster/node/placement/reports.c). What a live one holds goes elsewhere, and even the range with the
 * worst luck, the one whose replicas are the dead ones as far as they go, must have a majority then. Where every node
 * has every range the groups as they are need a majority to change at all. */
static bool keeps_majorities(const struct members *members, const struct member *victim,
    struct members_alive alive, struct members_decision *decision)
{
    struct members after = *members;
    for (uint32_t i = 0; i < after.count; i++) {
        if (after.at[i].number == victim->number) after.at[i].state = MEMBER_LEAVING;
    }
    uint16_t numbers[MEMBERS_MAX];
    uint32_t count = members_placeable(&after, numbers), dead = 0;
    uint16_t first_dead = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (looks_alive(alive, numbers[i])) continue;
        dead++;
        if (first_dead == 0) first_dead = numbers[i];
    }
    if (count == 0) {
        return refuse(decision,
            "%s is the only member; the data would be lost with it, so let another node join first",
            victim->name);
    }
    if (!looks_alive(alive, victim->number)) return true;
    uint32_t holders = 0, alive_holders = 0; /* nodes that may vote now */
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *member = &members->at[i];
        if (!member->joined || member->state == MEMBER_REMOVED) continue;
        holders++;
        alive_holders += looks_alive(alive, member->number);
    }
    if (holders <= members->replicas && alive_holders * 2 <= holders) {
        return refuse(decision,
            "only %u of %u nodes look alive, which is no majority; start the others first",
            (unsigned)alive_holders, (unsigned)holders);
    }
    uint32_t replicas = members->replicas < count ? members->replicas : count;
    if (dead <= (replicas - 1) / 2) return true;
    return refuse(decision,
        "%s looks dead; without %s as well, data would lose its majority: start %s again, or "
        "remove that one first",
        members_by_number(members, first_dead)->name, victim->name,
        members_by_number(members, first_dead)->name);
}

/* ---- texts of a node ---- */

static bool printable(const char *text, size_t max)
{
    size_t size = strnlen(text, max);
    for (size_t i = 0; i < size; i++) {
        if ((uint8_t)text[i] < 0x20 || text[i] == 0x7f) return false;
    }
    return size < max;
}

static bool name_legal(const char *name)
{
    if (!printable(name, MEMBERS_NAME_MAX)) return false;
    size_t size = strspn(name, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-");
    return size > 0 && name[size] == '\0';
}

static void copy_text(char *target, const char *text, size_t max)
{
    memset(target, 0, max);
    memcpy(target, text, strnlen(text, max - 1));
}

/* Its program speaks what the others do; weight, addresses and zone are legal. The name is looked at where it matters.
 */
static bool details_legal(const struct members *members, const struct members_identity *identity,
    struct members_decision *decision)
{
    char detail[MEMBERS_DETAIL_MAX];
    if (!members_understand(members, &identity->program, detail))
        return refuse(decision, "%s", detail);
    uint16_t weight = identity->weight;
    if (weight != 0 && (weight < PLACE_WEIGHT_LEAST || weight > PLACE_WEIGHT_MOST))
        return refuse(decision, "a weight is from 0.1 to 100");
    const char *addresses[] = {identity->peer, identity->resp, identity->http, identity->sentinel,
        identity->peer_ip, identity->tls_resp, identity->tls_http};
    for (uint32_t i = 0; i < 7; i++) {
        unsigned room = i < 5 ? MEMBERS_ADDRESS_MAX : MEMBERS_TLS_MAX;
        if (!printable(addresses[i], room)) {
            return refuse(decision,
                "an address has more than %u characters, or some that are not allowed; change it",
                room - 1);
        }
    }
    if (!printable(identity->zone, MEMBERS_ZONE_MAX)) {
        return refuse(decision,
            "the zone has more than %u characters, or some that are not allowed; change it",
            MEMBERS_ZONE_MAX - 1u);
    }
    return true;
}

static void set_details(struct member *member, const struct members_identity *identity)
{
    member->weight = identity->weight == 0 ? PLACE_WEIGHT_ONE : identity->weight;
    copy_text(member->peer, identity->peer, MEMBERS_ADDRESS_MAX);
    copy_text(member->resp, identity->resp, MEMBERS_ADDRESS_MAX);
    copy_text(member->http, identity->http, MEMBERS_ADDRESS_MAX);
    copy_text(member->zone, identity->zone, MEMBERS_ZONE_MAX);
    member->program = identity->program;
    member->prepared = identity->prepared;
    copy_text(member->tls_resp, identity->tls_resp, MEMBERS_TLS_MAX);
    copy_text(member->tls_http, identity->tls_http, MEMBERS_TLS_MAX);
    copy_text(member->sentinel, identity->sentinel, MEMBERS_ADDRESS_MAX);
    copy_text(member->peer_ip, identity->peer_ip, MEMBERS_ADDRESS_MAX);
}

static bool same_program(const struct member *a, const struct member *b)
{
    return a->program.lowest == b->program.lowest && a->program.highest == b->program.highest &&
        a->prepared == b->prepared && strcmp(a->program.version, b->program.version) == 0 &&
        strcmp(a->tls_resp, b->tls_resp) == 0 && strcmp(a->tls_http, b->tls_http) == 0 &&
        strcmp(a->sentinel, b->sentinel) == 0 && strcmp(a->peer_ip, b->peer_ip) == 0;
}

/* "node-7", or with the next number that is free if somebody is called so already. */
static void make_name(
    const struct members *members, uint16_t number, char name_out[MEMBERS_NAME_MAX])
{
    memset(name_out, 0, MEMBERS_NAME_MAX);
    for (unsigned i = number;; i++) {
        snprintf(name_out, MEMBERS_NAME_MAX, "node-%u", i);
        if (members_by_name(members, name_out) == NULL) return;
    }
}

/* ---- joining ---- */

/* Room for one more record: the oldest removed one makes place. */
static bool make_room(const struct members *members, struct members_decision *decision)
{
    if (members->next_number > MEMBERS_NUMBER_MAX)
        return refuse(decision, "the cluster has used up all %u member numbers",
            (unsigned)MEMBERS_NUMBER_MAX);
    if (members->count < MEMBERS_MAX) return true;
    for (uint32_t i = 0; i < members->count; i++) {
        if (members->at[i].state != MEMBER_REMOVED) continue;
        decision->erased = members->at[i].number;
        return true;
    }
    return refuse(decision, "the cluster has %u members already, its limit; remove one first",
        (unsigned)MEMBERS_MAX);
}

static bool admit(const struct members *members, const struct members_identity *identity,
    const struct member *replaced, struct members_decision *decision)
{
    if (!make_room(members, decision)) return false;
    struct member member = {.number = members->next_number,
        .state = MEMBER_JOINING,
        .incarnation = identity->starts.count,
        .boot = identity->starts.boots[0]};
    memcpy(member.store_id, identity->store_id, MEMBERS_STORE_ID);
    set_details(&member, identity);
    const char *name = replaced != NULL ? replaced->name : identity->name;
    if (name[0] == '\0') {
        make_name(members, member.number, member.name);
    } else {
        copy_text(member.name, name, MEMBERS_NAME_MAX);
    }
    change(decision, &member);
    if (replaced != NULL) {
        struct member old = *replaced;
        old.successor = member.number;
        old.state = MEMBER_LEAVING;
        old.replaceable = false;
        change(decision, &old);
    }
    decision->cluster_changed = true;
    decision->next_number = (uint16_t)(members->next_number + 1);
    decision->replicas = members->replicas;
    return accept(decision, member.number, "%s is member %u%s", member.name,
        (unsigned)member.number, replaced != NULL ? ", replacing the previous one" : "");
}

bool members_start_is_new(const struct member *member, const struct members_identity *identity,
    struct members_decision *decision)
{
    if (identity->starts.count < member->incarnation) {
        return refuse(decision,
            "this is an older copy of %s's data directory (%llu starts, the cluster has seen "
            "%llu): run `duramen member replace %s`, then start with an empty one and --join",
            member->name, (unsigned long long)identity->starts.count,
            (unsigned long long)member->incarnation, member->name);
    }
    uint64_t boot = start_history_boot(&identity->starts, member->incarnation);
    bool present = member->incarnation == identity->starts.count;
    if (boot != member->boot && (present || boot != 0)) {
        return refuse(decision,
            "another process was started with %s's data directory or a copy of it: stop that one; "
            "if this is an older copy, run `duramen member replace %s` and --join with an empty "
            "one",
            member->name, member->name);
    }
    return true;
}

/* What a restart changes; nothing is proposed if that is nothing. */
static void note_start(const struct member *before, const struct members_identity *identity,
    bool started, struct members_decision *decision)
{
    struct member member = *before;
    member.incarnation = identity->starts.count;
    member.boot = identity->starts.boots[0];
    set_details(&member, identity);
    if (started) {
        member.joined = true;
        member.replaceable = false;
        if (member.state == MEMBER_JOINING || (member.state == MEMBER_DOWN && !before->joined))
            member.state = MEMBER_MEMBER;
    }
    uint8_t old_value[MEMBERS_VALUE_MAX], new_value[MEMBERS_VALUE_MAX];
    size_t old_size = member_encode(before, old_value), size = member_encode(&member, new_value);
    bool same = bytes_equal(bytes_of(old_value, old_size), bytes_of(new_value, size));
    if (same && same_program(before, &member)) return;
    change(decision, &member);
}

static bool join_again(const struct member *member, const struct members_identity *identity,
    struct members_decision *decision)
{
    if (member->state == MEMBER_REMOVED || member->successor != 0) {
        return refuse(decision,
            "this data directory belongs to %s, member %u, which was removed; start with an empty "
            "one",
            member->name, (unsigned)member->number);
    }
    if (member->state == MEMBER_LEAVING)
        return refuse(
            decision, "%s is being removed; start with an empty data directory", member->name);
    /* once it has started with its number, an answer that came late must not set it back */
    if (!member->joined) {
        if (!members_start_is_new(member, identity, decision)) return false;
        note_start(member, identity, false, decision);
    }
    return accept(
        decision, member->number, "%s is member %u", member->name, (unsigned)member->number);
}

static bool join_taken(const struct members *members, const struct member *holder,
    const struct members_identity *identity, bool replace, struct members_alive alive,
    struct members_decision *decision)
{
    if (!replace && !holder->replaceable) {
        return refuse(decision,
            "%s is a member with another data directory; choose another --name or, if that is "
            "lost, run `duramen member replace %s`",
            holder->name, holder->name);
    }
    if (looks_alive(alive, holder->number)) {
        return refuse(decision,
            "%s runs with another data directory; stop it before another node takes its place",
            holder->name);
    }
    if (holder->state == MEMBER_LEAVING)
        return refuse(decision, "%s is being removed; choose another name", holder->name);
    if (holder->joined && !keeps_majorities(members, holder, alive, decision)) return false;
    return admit(members, identity, holder, decision);
}

bool members_decide_found(const struct members *members, const struct members_identity *identity,
    uint8_t replicas, struct members_decision *decision_out)
{
    ASSERT(members->count == 0 && members->next_number == 1);
    ASSERT(replicas >= 1 && replicas <= MEMBERS_REPLICAS_MAX);
    *decision_out = (struct members_decision){0};
    const char *name = identity->name;
    if (name[0] != '\0' && !name_legal(name))
        return refuse(decision_out, "the name is not valid; choose another with --name");
    if (!details_legal(members, identity, decision_out)) return false;
    if (!admit(members, identity, NULL, decision_out)) return false;
    decision_out->changed[0].state = MEMBER_MEMBER;
    decision_out->changed[0].joined = true;
    decision_out->replicas = replicas;
    return true;
}

bool members_decide_join(const struct members *members, const struct members_identity *identity,
    bool replace, struct members_alive alive, struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const char *name = identity->name;
    if (name[0] != '\0' && !name_legal(name)) {
        return refuse(decision_out,
            "a name has up to %u letters, digits, '.', '_' and '-', and nothing else",
            MEMBERS_NAME_MAX - 1u);
    }
    if (!details_legal(members, identity, decision_out)) return false;
    if (identity->peer[0] == '\0')
        return refuse(
            decision_out, "a node without a peer address cannot be reached by the others");
    const struct member *same = members_by_store(members, identity->store_id);
    if (same != NULL) return join_again(same, identity, decision_out);
    const struct member *holder = name[0] == '\0' ? NULL : members_by_name(members, name);
    if (holder != NULL) return join_taken(members, holder, identity, replace, alive, decision_out);
    if (replace) return refuse(decision_out, "there is no member called \"%s\" to replace", name);
    return admit(members, identity, NULL, decision_out);
}

/* ---- coming back ---- */

static bool identity_fits(const struct members *members, uint16_t number,
    const struct members_identity *identity, struct members_decision *decision)
{
    const struct member *member = members_by_number(members, number);
    if (member == NULL && number >= members->next_number) {
        return refuse(decision,
            "this cluster has no member number %u; is this data directory from another cluster?",
            (unsigned)number);
    }
    if (member == NULL || member->state == MEMBER_REMOVED) {
        return refuse(decision,
            "%s was removed from the cluster; start with an empty data directory to join again",
            member != NULL ? member->name : "this node");
    }
    if (memcmp(member->store_id, identity->store_id, MEMBERS_STORE_ID) != 0) {
        return refuse(decision,
            "%s, member %u, has another data directory; if that is lost, run `duramen member "
            "replace %s` and start with an empty one",
            member->name, (unsigned)number, member->name);
    }
    return members_start_is_new(member, identity, decision);
}

bool members_decide_restart(const struct members *members, uint16_t number,
    const struct members_identity *identity, struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    if (!identity_fits(members, number, identity, decision_out)) return false;
    const struct member *member = members_by_number(members, number);
    if (member->successor != 0) {
        return refuse(decision_out,
            "another node took the place of %s; start with an empty data directory to join again",
            member->name);
    }
    if (!details_legal(members, identity, decision_out)) return false;
    note_start(member, identity, true, decision_out);
    return accept(decision_out, number, "%s is member %u", member->name, (unsigned)number);
}

bool members_decide_rejoin(const struct members *members, uint16_t number,
    const struct members_identity *identity, const uint8_t new_store_id[MEMBERS_STORE_ID],
    struct members_alive alive, struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_number(members, number);
    const struct member *heir = members_by_store(members, new_store_id);
    /* who did not hear the answer asks again, and the old number may have been removed meanwhile */
    if (heir != NULL) {
        if (member == NULL || member->successor != heir->number)
            return refuse(decision_out, "the new data directory belongs to %s", heir->name);
        return accept(
            decision_out, heir->number, "%s is member %u", heir->name, (unsigned)heir->number);
    }
    if (!identity_fits(members, number, identity, decision_out)) return false;
    if (member->successor != 0) {
        return refuse(decision_out, "another node took the place of %s already", member->name);
    }
    if (member->state == MEMBER_LEAVING)
        return refuse(decision_out, "%s is being removed", member->name);
    if (!details_legal(members, identity, decision_out)) return false;
    /* it asks, so it runs; but what it held is gone, so the majorities must be those of the others */
    uint16_t numbers[MEMBERS_MAX];
    struct members_alive others = {.numbers = numbers};
    for (uint32_t i = 0; i < alive.count && others.count < MEMBERS_MAX; i++) {
        if (alive.numbers[i] != number) numbers[others.count++] = alive.numbers[i];
    }
    if (!keeps_majorities(members, member, others, decision_out)) return false;
    struct members_identity fresh = *identity;
    memcpy(fresh.store_id, new_store_id, MEMBERS_STORE_ID);
    fresh.starts.count = 0;
    return admit(members, &fresh, member, decision_out);
}

/* ---- the operator's and the leader's own ---- */

bool members_decide_remove(const struct members *members, const char *name,
    struct members_alive alive, struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_name(members, name);
    if (member == NULL) return refuse(decision_out, "there is no member called \"%.63s\"", name);
    if (member->state != MEMBER_LEAVING) {
        if (member->joined && !keeps_majorities(members, member, alive, decision_out)) return false;
        struct member leaving = *member;
        leaving.state = MEMBER_LEAVING;
        leaving.replaceable = false;
        change(decision_out, &leaving);
    }
    return accept(decision_out, member->number,
        "%s leaves; it is removed when its replicas have moved to other nodes", member->name);
}

bool members_decide_replace(const struct members *members, const char *name,
    struct members_alive alive, struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_name(members, name);
    if (member == NULL) return refuse(decision_out, "there is no member called \"%.63s\"", name);
    if (looks_alive(alive, member->number)) {
        return refuse(decision_out,
            "%s looks alive; stop it first, or run `duramen member remove %s`", name, name);
    }
    if (member->state == MEMBER_LEAVING)
        return refuse(decision_out, "%s is being removed; join under another name", name);
    if (member->joined && !keeps_majorities(members, member, alive, decision_out)) return false;
    if (!member->replaceable) {
        struct member marked = *member;
        marked.replaceable = true;
        change(decision_out, &marked);
    }
    return accept(decision_out, member->number,
        "a node that joins as %s with an empty data directory will take its place", name);
}

bool members_decide_replicas(const struct members *members, uint64_t replicas, bool commanded,
    struct members_alive alive, struct members_decision *decision_out)
{
    ASSERT(commanded || (!members->commanded && replicas > members->replicas));
    if (replicas < 1 || replicas > MEMBERS_REPLICAS_MAX)
        return refuse(decision_out, "a range has 1 to %d replicas", MEMBERS_REPLICAS_MAX);
    uint16_t numbers[MEMBERS_MAX];
    uint32_t count = members_placeable(members, numbers);
    bool drops_replicas = replicas < members->replicas && replicas < count;
    for (uint32_t i = 0; i < count && drops_replicas; i++) {
        if (looks_alive(alive, numbers[i])) continue;
        return refuse(decision_out,
            "%s looks dead, and a range could keep that replica in place of a live one; start or "
            "remove that member first",
            members_by_number(members, numbers[i])->name);
    }
    *decision_out = (struct members_decision){.cluster_changed = true,
        .next_number = members->next_number,
        .replicas = (uint8_t)replicas,
        .commanded = commanded};
    if (count < replicas) {
        return accept(decision_out, 0,
            "each range gets %u replicas when there are as many members; there are only %u now",
            (unsigned)replicas, count);
    }
    return accept(decision_out, 0,
        "each range gets %u replica%s; `duramen status` shows the progress", (unsigned)replicas,
        replicas == 1 ? "" : "s");
}

static bool set_state(const struct member *member, uint8_t state, struct members_decision *decision)
{
    struct member changed = *member;
    changed.state = state;
    change(decision, &changed);
    static const char *const words[] = {"", "joining", "a member", "leaving", "down", "removed"};
    return accept(decision, member->number, "%s is %s", member->name, words[state]);
}

bool members_decide_down(const struct members *members, uint16_t number, struct members_alive alive,
    struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_number(members, number);
    if (member == NULL || (member->state != MEMBER_MEMBER && member->state != MEMBER_JOINING))
        return refuse(decision_out, "number %u is not a running member", (unsigned)number);
    if (looks_alive(alive, number)) return refuse(decision_out, "%s looks alive", member->name);
    uint32_t total = 0, living = 0;
    for (uint32_t i = 0; i < members->count; i++) {
        const struct member *other = &members->at[i];
        /* whoever was replaced is expected to be dead */
        if (!other->joined || other->state == MEMBER_REMOVED || other->successor != 0) continue;
        total++;
        living += looks_alive(alive, other->number);
    }
    if ((total - living) * 3 > total) {
        return refuse(decision_out,
            "%u of %u nodes look dead, more than a third: this node may be the one that is cut off",
            (unsigned)(total - living), (unsigned)total);
    }
    return set_state(member, MEMBER_DOWN, decision_out);
}

bool members_decide_up(const struct members *members, uint16_t number, struct members_alive alive,
    struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_number(members, number);
    if (member == NULL || member->state != MEMBER_DOWN)
        return refuse(decision_out, "number %u is not down", (unsigned)number);
    if (!looks_alive(alive, number)) return refuse(decision_out, "%s looks dead", member->name);
    return set_state(member, MEMBER_MEMBER, decision_out);
}

bool members_decide_gone(const struct members *members, uint16_t number, bool named,
    struct members_decision *decision_out)
{
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_number(members, number);
    if (member == NULL || member->state != MEMBER_LEAVING)
        return refuse(decision_out, "number %u is not leaving", (unsigned)number);
    if (named) return refuse(decision_out, "%s still has replicas", member->name);
    return set_state(member, MEMBER_REMOVED, decision_out);
}

bool members_decide_drop(const struct members *members, uint16_t number, uint64_t waited_s,
    struct members_decision *decision_out)
{
    enum { FIRST_WAIT_S = 10, WAIT_MAX_S = 3600 };
    *decision_out = (struct members_decision){0};
    const struct member *member = members_by_number(members, number), *replaced = NULL;
    if (member == NULL || member->joined || member->state == MEMBER_REMOVED ||
        member->successor != 0)
        return refuse(decision_out, "number %u is not joining", (unsigned)number);
    uint64_t wait_s = FIRST_WAIT_S;
    uint16_t heir = number;
    /* a successor has a higher number, so this loop follows a chain of replacements that never started */
    for (uint32_t i = members->count; i-- > 0;) {
        const struct member *other = &members->at[i];
        bool is_same = memcmp(other->store_id, member->store_id, MEMBERS_STORE_ID) == 0;
        if (other->dropped && is_same && wait_s < WAIT_MAX_S) wait_s *= 2;
        if (other->successor != heir || replaced != NULL) continue;
        heir = other->number;
        if (other->joined) replaced = other;
    }
    if (waited_s < wait_s) return refuse(decision_out, "%s may still start", member->name);
    struct member changed = *member;
    changed.state = MEMBER_REMOVED;
    changed.dropped = true;
    changed.replaceable = false;
    change(decision_out, &changed);
    if (replaced != NULL && replaced->state == MEMBER_LEAVING) {
        changed = *replaced;
        changed.state = MEMBER_MEMBER;
        changed.successor = 0;
        changed.replaceable = true;
        change(decision_out, &changed);
    }
    return accept(decision_out, number, "%s has not started, and is dropped", member->name);
}

#include <stddef.h>

#include "base/check.h"
#include "modules/directory/trees/directory.h"

void directory_home_init(
    struct directory_home *home, uint32_t self, uint32_t epoch, struct directory_member *members)
{
    *home = (struct directory_home){.self = self, .epoch = epoch, .members = members};
}

static struct directory_member *member_of(const struct directory_home *home, uint32_t vertex)
{
    for (uint32_t i = 0; i < home->count; i++) {
        if (home->members[i].vertex == vertex) return &home->members[i];
    }
    return NULL;
}

static void tell(const struct directory_home *home, const struct directory_member *member,
    enum directory_type type, uint32_t parent, uint32_t next, const struct directory_out *out)
{
    struct directory_message message = {.type = (uint8_t)type,
        .from = home->self,
        .to = member->vertex,
        .epoch = home->epoch,
        .retires = home->retires,
        .parent = parent,
        .next = next};
    out->send(out->ctx, &message);
}

/* ---- letting in ---- */

/* Whoever is new, or has answered too late for the repair. They point to one of whom it is known that it takes part:
 * another would not know their requests. */
static void let_in(struct directory_home *home, const struct directory_out *out)
{
    if (home->phase != DIRECTORY_ACTIVE || home->end == 0) return;
    const struct directory_member *end = member_of(home, home->end);
    for (uint32_t i = 0; i < home->count; i++) {
        struct directory_member *member = &home->members[i];
        if (member->asked || !member->answered || !(end->done || member == end)) continue;
        member->asked = true;
        bool chosen = out->entrance != NULL && member != end;
        uint32_t parent = chosen ? out->entrance(out->ctx, home, member->vertex) : home->end;
        tell(home, member, DIRECTORY_ATTACH, parent, 0, out);
    }
}

void directory_home_add(
    struct directory_home *home, uint32_t vertex, const struct directory_out *out)
{
    ASSERT(member_of(home, vertex) == NULL);
    /* one that is new in a repair is frozen, too, and is asked as the others are */
    bool active = home->phase == DIRECTORY_ACTIVE;
    home->members[home->count++] = (struct directory_member){.vertex = vertex, .answered = active};
    if (home->end == 0) home->end = vertex;
    if (active)
        let_in(home, out);
    else
        tell(home, &home->members[home->count - 1], DIRECTORY_FREEZE, 0, 0, out);
}

/* ---- repair ---- */

static void freeze(struct directory_home *home, bool retires, const struct directory_out *out)
{
    if (home->count == 0) return;
    home->retires = retires;
    home->epoch++;
    home->phase = DIRECTORY_FREEZING;
    home->hurries = false;
    for (uint32_t i = 0; i < home->count; i++) {
        struct directory_member *member = &home->members[i];
        *member = (struct directory_member){.vertex = member->vertex};
        tell(home, member, DIRECTORY_FREEZE, 0, 0, out);
    }
}

void directory_home_repair(struct directory_home *home, const struct directory_out *out)
{
    freeze(home, false, out);
}

void directory_home_retire(struct directory_home *home, const struct directory_out *out)
{
    if (home->phase == DIRECTORY_ACTIVE) freeze(home, true, out);
}

/* Who has the right, or gets the token that is under way; NULL: not known, or that one has not answered. The fences
 * tell which token was sent last by those who have answered. Whoever has not may have sent it on, but then it was the
 * one that this token went to. */
static struct directory_member *holder_of(const struct directory_home *home)
{
    uint64_t fence = 0;
    struct directory_member *holder = NULL;
    for (uint32_t i = 0; i < home->count; i++) {
        struct directory_member *member = &home->members[i];
        if (!member->answered) continue;
        if (member->role == DIRECTORY_OWNS) return member;
        if (member->sent_to == 0 || member->sent_fence < fence) continue;
        fence = member->sent_fence;
        holder = member_of(home, member->sent_to);
    }
    return holder != NULL && holder->answered ? holder : NULL;
}

/* Adds those that stand behind `last`, as far as they are known; returns the last of them. */
static struct directory_member *follow(
    const struct directory_home *home, struct directory_member *last)
{
    for (;;) {
        struct directory_member *next = last->next == 0 ? NULL : member_of(home, last->next);
        bool waits = next != NULL && next->answered && next->role == DIRECTORY_WAITS;
        if (!waits || next->queued) return last;
        next->queued = true;
        last = next;
    }
}

/* The queue: the holder, those behind it, then all others who want the right. Returns its last. */
static struct directory_member *queue_up(
    const struct directory_home *home, struct directory_member *holder)
{
    holder->queued = true;
    struct directory_member *last = follow(home, holder);
    for (uint32_t i = 0; i < home->count; i++) {
        struct directory_member *member = &home->members[i];
        if (!member->answered || member->queued || member->role != DIRECTORY_WAITS) continue;
        member->queued = true;
        last->next = member->vertex;
        last = follow(home, member);
    }
    last->next = 0;
    return last;
}

/* Nobody needs the key. */
static void drop(struct directory_home *home, const struct directory_out *out)
{
    for (uint32_t i = 0; i < home->count; i++)
        tell(home, &home->members[i], DIRECTORY_DROP, 0, 0, out);
    directory_home_init(home, home->self, home->epoch + 1, home->members);
}

static void install(struct directory_home *home, const struct directory_out *out)
{
    uint32_t answered = 0, retire = 0;
    for (uint32_t i = 0; i < home->count; i++) {
        answered += home->members[i].answered;
        retire += home->members[i].retires;
    }
    if (home->phase == DIRECTORY_FREEZING && home->retires && answered == home->count &&
        retire == home->count) {
        drop(home, out);
        return;
    }
    if (home->phase != DIRECTORY_FREEZING || (answered < home->count && !home->hurries)) return;
    struct directory_member *holder = holder_of(home);
    if (holder == NULL) return;
    home->end = queue_up(home, holder)->vertex;
    home->phase = DIRECTORY_INSTALLING;
    for (uint32_t i = 0; i < home->count; i++) {
        struct directory_member *member = &home->members[i];
        if (!member->answered) continue;
        member->asked = true;
        tell(home, member, DIRECTORY_INSTALL, home->end, member->queued ? member->next : 0, out);
    }
}

void directory_home_hurry(struct directory_home *home, const struct directory_out *out)
{
    home->hurries = true;
    home->retires = false;
    install(home, out);
}

static void go_on(struct directory_home *home, const struct directory_out *out)
{
    for (uint32_t i = 0; i < home->count; i++) {
        if (home->members[i].asked && !home->members[i].done) return;
    }
    home->phase = DIRECTORY_ACTIVE;
    for (uint32_t i = 0; i < home->count; i++) {
        if (home->members[i].asked) tell(home, &home->members[i], DIRECTORY_THAW, 0, 0, out);
    }
}

bool directory_home_expects(
    const struct directory_home *home, const struct directory_message *message)
{
    /* whoever was not waited for did not have the right */
    return message->type != DIRECTORY_STATE || message->role != DIRECTORY_OWNS ||
        home->phase == DIRECTORY_FREEZING || message->epoch != home->epoch ||
        member_of((struct directory_home *)home, message->from) == NULL;
}

void directory_home_step(struct directory_home *home, const struct directory_message *message,
    const struct directory_out *out)
{
    ASSERT(directory_home_expects(home, message));
    struct directory_member *member = member_of(home, message->from);
    if (message->type == DIRECTORY_JOIN && member == NULL)
        directory_home_add(home, message->from, out);
    if (member == NULL || message->epoch != home->epoch) return;
    if (message->type == DIRECTORY_STATE) {
        *member = (struct directory_member){.vertex = member->vertex,
            .role = message->role,
            .next = message->next,
            .sent_to = message->sent_to,
            .sent_fence = message->sent_fence,
            .answered = true,
            .retires = message->retires};
        install(home, out);
    } else if (message->type == DIRECTORY_DONE) {
        member->done = true;
        if (home->phase == DIRECTORY_INSTALLING) go_on(home, out);
    }
    let_in(home, out);
}

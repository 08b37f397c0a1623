#include "modules/directory/own/internal.h"

/* Invariants of the right to a key, between two turns. Nothing is read from the store, as that would change the course
 * of a simulation: the vertex and the home that are checked are those that were written last. */

/* The queue of turns ends here exactly if the link points here, and every other turn knows its successor. */
static void check_queue(const struct directory_vertex *core)
{
    bool ends_here = core->turn_count > 0 && core->turns[core->turn_count - 1].next == 0;
    ASSERT(ends_here == (core->parent == core->self));
    for (uint32_t i = 0; i < core->turn_count; i++) {
        ASSERT(core->turns[i].next != core->self);
        ASSERT_IF(i + 1 < core->turn_count, core->turns[i].next != 0);
    }
    ASSERT_IF(core->phase == DIRECTORY_OUT, core->turn_count == 0 && core->late == 0);
}

/* The right belongs to the first turn, and does not rest while anybody waits for it. */
static void check_right(const struct directory_vertex *core)
{
    ASSERT_IF(core->held, core->owns && !core->closed);
    ASSERT_IF(core->owns, core->turn_count > 0);
    ASSERT_IF(core->closed, core->phase == DIRECTORY_FROZEN);
    ASSERT(core->sent_fence <= core->fence); /* fences rise as the token travels */
    bool rests = core->owns && !core->held && core->phase != DIRECTORY_FROZEN;
    ASSERT_IF(rests, core->turns[0].clients == 0 && core->turns[0].next == 0);
}

/* The core counts the clients that the vertex names, each of them once. */
static void check_waiters(const struct own_vertex *vertex)
{
    size_t clients = vertex->core.late;
    for (uint32_t i = 0; i < vertex->core.turn_count; i++)
        clients += vertex->core.turns[i].clients;
    ASSERT(clients == vertex->waiters.count);
    for (size_t i = 0; i < vertex->waiters.count; i++) {
        ASSERT_IF(vertex->core.held, vertex->waiters.at[i].id != vertex->holder);
        for (size_t k = 0; k < i; k++)
            ASSERT(vertex->waiters.at[k].id != vertex->waiters.at[i].id);
    }
}

/* Names of keys are where the right is, or where it is about to arrive. */
static void check_names(const struct own_vertex *vertex)
{
    struct codec_reader names = {.rest = buffer_view(&vertex->names)};
    for (uint32_t i = 0; i < vertex->name_count; i++)
        (void)codec_get_text(&names);
    ASSERT(codec_at_end(&names));
    ASSERT_IF(vertex->name_count > 0, directory_role(&vertex->core) != DIRECTORY_IDLE);
}

/* A member answers, is asked, and is done, in this order; no two have said that they have the right. */
static void check_home(const struct directory_home *home)
{
    uint32_t owners = 0, ends = 0, awaited = 0;
    for (uint32_t i = 0; i < home->count; i++) {
        const struct directory_member *member = &home->members[i];
        ASSERT_IF(member->done, member->asked);
        ASSERT_IF(member->asked, member->answered && home->phase != DIRECTORY_FREEZING);
        for (uint32_t k = 0; k < i; k++)
            ASSERT(home->members[k].vertex != member->vertex);
        owners += member->role == DIRECTORY_OWNS;
        ends += member->vertex == home->end;
        awaited += member->asked && !member->done;
    }
    ASSERT(owners <= 1);
    ASSERT(ends == (home->count > 0));
    ASSERT_IF(home->phase == DIRECTORY_INSTALLING, awaited > 0);
}

void own_check(const struct own *own)
{
    const struct step *step = &own->step;
    ASSERT(!step->has_vertex && !step->has_home);
    /* the range has taken all that it sent to itself */
    ASSERT_IF(step->err == OK, step->here.count == 0);
    if (step->wrote_vertex) {
        check_queue(&step->vertex.core);
        check_right(&step->vertex.core);
        check_waiters(&step->vertex);
        check_names(&step->vertex);
    }
    if (step->wrote_home) check_home(&step->home.core);
    channel_check(own);
}

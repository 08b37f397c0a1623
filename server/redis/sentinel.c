#include "server/redis/sentinel.h"

#include <stdlib.h>

#include "base/check.h"

struct sentinel_view *sentinel_view_take(struct node *node, struct node_master master)
{
    uint32_t room = node_members(node, NULL, 0) + 1;
    struct sentinel_view *view = calloc(1, sizeof *view + room * sizeof *view->members);
    if (view == NULL) return NULL;
    view->master = master;
    uint32_t count = node_members(node, view->members, room);
    ASSERT(count <= room);
    for (uint32_t i = 0; i < count; i++) {
        if (view->members[i].state == NODE_STATE_LEFT) continue;
        struct node_member *member = &view->members[view->count++];
        *member = view->members[i];
        view->reached += node_reaches(node, member->number);
        if (member->number == node_number(node)) view->self = member;
    }
    if (view->self != NULL) return view;
    /* the table has this node as removed */
    view->members[view->count] = (struct node_member){.number = node_number(node)};
    view->self = &view->members[view->count++];
    return view;
}

bool sentinel_instance(const struct session *session, const struct sentinel_view *view,
    const struct node_member *member, bool as_sentinel, struct instance *out)
{
    const char *address = as_sentinel && session->client.is_sentinel
        ? member->sentinel
        : endpoint_address(session, member);
    out->number = member->number;
    out->is_reached = node_reaches(session->server->node, member->number);
    /* clients keep the Sentinels that they discover, and a name outlives a container's IP address */
    const char *peer =
        as_sentinel ? member->peer : endpoint_sentinel_peer(session, view->self, member);
    return endpoint_find(session, address, peer, &out->endpoint);
}

struct instance sentinel_master_for(
    const struct session *session, const struct sentinel_view *view, uint16_t number)
{
    struct instance master;
    /* without a record, this node names itself by the address that the client has used */
    bool is_announced = (view->master.epoch != 0 || number != view->self->number) &&
        endpoint_reaches_others(session, view->self);
    for (uint32_t i = 0; i < view->count && is_announced; i++) {
        const struct node_member *member = &view->members[i];
        if (member->number == number && sentinel_instance(session, view, member, false, &master))
            return master;
    }
    master = (struct instance){.number = view->self->number, .is_reached = true};
    endpoint_of_self(session, view->self, &master.endpoint);
    return master;
}

bool sentinel_next_name(const char **list, struct bytes *name_out)
{
    if (*list == NULL || **list == '\0') return false;
    size_t size = strcspn(*list, ",");
    *name_out = bytes_of(*list, size);
    *list += size + ((*list)[size] == ',');
    return true;
}

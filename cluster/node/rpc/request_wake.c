#include <stdlib.h>

#include "cluster/node/rpc/request_internal.h"

/* Puts RPCs into the queue of those that are evaluated next. */

void item_enqueue(struct node *node, struct execution_item *item)
{
    ASSERT(item->ticket == 0); /* evaluated once */
    list_append(&node->requests.executions, &item->link);
}

void item_wake(struct node *node, struct execution_item *item)
{
    list_remove(&item->link);
    item_enqueue(node, item);
}

void node_wake(struct node *node, uint64_t awaits)
{
    /* the table has the newest first */
    ARRAY(struct execution_item *) found = {0};
    TABLE_EACH (&node->requests.by_awaits, awaits, struct execution_item, by_awaits, item) {
        bool woken = item->link.list != &node->requests.awaiting;
        struct execution_item **place = woken ? NULL : ARRAY_ADD(&found);
        if (place != NULL) *place = item; /* without memory it comes again when it is late */
    }
    node->requests.woken = node->requests.woken || found.count > 0;
    while (found.count > 0)
        item_wake(node, found.at[--found.count]);
    free(found.at);
}

bool node_awaited(const struct node *node, uint64_t awaits)
{
    return table_find(&node->requests.by_awaits, awaits) != NULL;
}

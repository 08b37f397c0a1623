#include "base/list.h"

#include "base/check.h"

static void insert(
    struct list *list, struct list_link *link, struct list_link *previous, struct list_link *next)
{
    ASSERT(!list_is_linked(link));
    *link = (struct list_link){next, previous, list};
    *(previous != NULL ? &previous->next : &list->first) = link;
    *(next != NULL ? &next->previous : &list->last) = link;
    list->count++;
}

void list_append(struct list *list, struct list_link *link)
{
    insert(list, link, list->last, NULL);
}

void list_prepend(struct list *list, struct list_link *link)
{
    insert(list, link, NULL, list->first);
}

void list_remove(struct list_link *link)
{
    struct list *list = link->list;
    if (list == NULL) return;
    ASSERT(list->count > 0);
    *(link->previous != NULL ? &link->previous->next : &list->first) = link->next;
    *(link->next != NULL ? &link->next->previous : &list->last) = link->previous;
    *link = (struct list_link){0};
    list->count--;
}

void list_move_last(struct list *list, struct list_link *link)
{
    list_remove(link);
    list_append(list, link);
}

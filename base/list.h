#ifndef BASE_LIST_H
#define BASE_LIST_H

#include <stddef.h>

/* A doubly linked list of structs that embed a link. Zero-initialised lists and links are valid, and a link knows its
 * list, so that taking out twice is harmless.
 *
 *     list_append(&host->requests, &request->link);
 *     LIST_EACH(&host->requests, struct request, link, request) {
 *         if (request->done) list_remove(&request->link);
 *     }
 */

/* The struct of which `pointer`, not NULL, is the member. */
#define CONTAINER_OF(pointer, type, member)                                                        \
    ((type *)(void *)((char *)(pointer) - offsetof(type, member)))
/* Likewise, and NULL for NULL. */
#define CONTAINER_OR_NULL(pointer, type, member)                                                   \
    ((type *)container_or_null(pointer, offsetof(type, member)))

static inline void *container_or_null(const void *pointer, size_t offset)
{
    return pointer == NULL ? NULL : (char *)pointer - offset;
}

struct list_link {
    struct list_link *next, *previous;
    struct list *list; /* NULL: in none */
};

struct list {
    struct list_link *first, *last;
    size_t count;
};

/* The link must be in no list. */
void list_append(struct list *list, struct list_link *link);
void list_prepend(struct list *list, struct list_link *link);
/* Takes the link out of its list, if it is in one. */
void list_remove(struct list_link *link);
/* Appends the link to `list`, after taking it out of the list that it is in, if any. */
void list_move_last(struct list *list, struct list_link *link);

static inline bool list_is_linked(const struct list_link *link)
{
    return link->list != NULL;
}

/* NULL: there is no such item. */
#define LIST_HEAD_OF(list, type, member) CONTAINER_OR_NULL((list)->first, type, member)
#define LIST_NEXT_OF(item, type, member) CONTAINER_OR_NULL((item)->member.next, type, member)

/* Declares `item` and goes through the list. The body may remove or free that item, but no other. */
/* NOLINTBEGIN(bugprone-macro-parentheses): a type and the name of a variable */
#define LIST_EACH(list, type, member, item)                                                        \
    for (type *item = LIST_HEAD_OF(list, type, member), *item##_next = NULL;                       \
        item != NULL && (item##_next = LIST_NEXT_OF(item, type, member), true);                    \
        item = item##_next)
/* NOLINTEND(bugprone-macro-parentheses) */

#endif

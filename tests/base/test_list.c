#include <criterion/criterion.h>

#include "base/list.h"

struct item {
    int number;
    struct list_link link;
};

/* The numbers of the list as the digits of one; checks the way back, too. */
static int digits(const struct list *list)
{
    int all = 0;
    size_t count = 0;
    const struct list_link *before = NULL;
    LIST_EACH (list, struct item, link, item) {
        cr_assert_eq(item->link.previous, before);
        before = &item->link;
        all = all * 10 + item->number;
        count++;
    }
    cr_assert_eq(list->last, before);
    cr_assert_eq(list->count, count);
    return all;
}

Test(list, keeps_its_order_whichever_is_removed)
{
    static const int rest[] = {23, 13, 12};
    for (size_t i = 0; i < 3; i++) {
        struct list list = {0};
        struct item items[] = {{.number = 1}, {.number = 2}, {.number = 3}};
        list_append(&list, &items[1].link);
        list_prepend(&list, &items[0].link);
        list_append(&list, &items[2].link);
        cr_assert_eq(digits(&list), 123);
        list_remove(&items[i].link);
        list_remove(&items[i].link);
        cr_assert_not(list_is_linked(&items[i].link));
        cr_assert_eq(digits(&list), rest[i]);
    }
}

Test(list, a_walk_may_move_its_item_to_another_list)
{
    struct list all = {0};
    struct list odd = {0};
    struct item items[] = {{.number = 1}, {.number = 2}, {.number = 3}};
    for (size_t i = 0; i < 3; i++) {
        list_append(&all, &items[i].link);
    }
    LIST_EACH (&all, struct item, link, item) {
        if (item->number % 2 == 0) continue;
        list_remove(&item->link);
        list_prepend(&odd, &item->link);
    }
    cr_assert_eq(digits(&all), 2);
    cr_assert_eq(digits(&odd), 31);
}

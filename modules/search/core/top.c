#include "modules/search/core/top.h"

static bool precedes(const struct top *top, const struct ranked *left, const struct ranked *right)
{
    if (top->order == BY_SCORE) {
        return left->score != right->score ? left->score > right->score
                                           : left->number < right->number;
    }
    bool lacks_left = left->sort_key.kind <= CELL_NULL,
         lacks_right = right->sort_key.kind <= CELL_NULL;
    if (lacks_left != lacks_right) return lacks_right;
    int order = cell_compare(&left->sort_key, &right->sort_key);
    if (order == 0) order = left->number < right->number ? -1 : 1;
    return top->order == BY_RISING_KEY ? order < 0 : order > 0;
}

static void swap(struct ranked *left, struct ranked *right)
{
    struct ranked kept = *left;
    *left = *right;
    *right = kept;
}

static void sift_down(struct top *top, size_t count)
{
    struct ranked *at = top->list.at;
    for (size_t i = 0, child; (child = 2 * i + 1) < count; i = child) {
        child += child + 1 < count && precedes(top, &at[child], &at[child + 1]);
        if (!precedes(top, &at[i], &at[child])) return;
        swap(&at[i], &at[child]);
    }
}

static void store(struct top *top, struct ranked *place, const struct ranked *offered)
{
    struct byte_array room = place->room;
    *place = *offered;
    room.count = 0;
    if (offered->sort_key.kind == CELL_TEXT) {
        append_bytes(top->search->work, &room, offered->sort_key.text);
        place->sort_key.text = byte_array_view(&room);
    }
    place->room = room;
}

void top_offer(struct top *top, const struct ranked *offered)
{
    struct ranked_list *list = &top->list;
    if (top_is_full(top)) {
        if (list->count == 0 || !precedes(top, offered, &list->at[0])) return;
        store(top, &list->at[0], offered);
        sift_down(top, list->count);
    } else if (WORK_ROOM(top->search->work, list, 1)) {
        size_t i = list->count++;
        list->at[i].room = (struct byte_array){0};
        store(top, &list->at[i], offered);
        for (; i > 0 && precedes(top, &list->at[(i - 1) / 2], &list->at[i]); i = (i - 1) / 2)
            swap(&list->at[(i - 1) / 2], &list->at[i]);
    }
    (void)search_spend(top->search, 2);
}

void top_sort(struct top *top)
{
    for (size_t count = top->list.count; count > 1 && search_spend(top->search, STEPS_TO_FIND);) {
        swap(&top->list.at[0], &top->list.at[--count]);
        sift_down(top, count);
    }
}

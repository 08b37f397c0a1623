#include "cluster/node/rpc/queue.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/node/read/read.h"

/* Those who wait for different things of one key are in different queues, so a pass ends at the first for whom there is
 * nothing: a push costs the same whether ten wait or ten thousand.
 *
 * Places are taken at the end. After a change of leaders they come from all nodes at once, in any order: the queue is
 * sorted when it is next passed through. */

enum {
    GROUP_MAX = 128
}; /* bytes of a name that each queue keeps; with a longer one all have their turn */

struct key_queue {
    struct table_link by_key;
    struct list_link ready, of_loss, timed;
    struct list places;
    struct list_link *next; /* of the places, during a pass; NULL: it has come to the end */
    bool passing;
    bool written; /* since the pass began */
    bool unsorted;
    bool mixed; /* it has had places of another `variant`, so all have their turn */
    bool notices_loss;
    uint64_t variant;
    uint64_t due_ms; /* if it is `timed` */
    uint8_t type;
    uint16_t bucket;
    size_t key_size, group_size;
    uint8_t key[]; /* and the group's name */
};

static struct bytes key_of(const struct key_queue *queue)
{
    return bytes_of(queue->key, queue->key_size);
}

static bool is_for(
    const struct key_queue *queue, const struct node_stay_terms *terms, struct bytes group)
{
    return queue->type == terms->type && queue->notices_loss == terms->notices_loss &&
        bytes_equal(bytes_of(queue->key + queue->key_size, queue->group_size), group);
}

static struct queue_place *place_of(struct list_link *link)
{
    return CONTAINER_OR_NULL(link, struct queue_place, link);
}

static bool is_of_key(const struct key_queue *queue, uint16_t bucket, struct bytes key)
{
    return queue->bucket == bucket && bytes_equal(key_of(queue), key);
}

/* Finds or makes it; NULL: no memory. */
static struct key_queue *queue_of(
    struct key_queues *queues, const struct node_stay_terms *terms, struct bytes key)
{
    uint64_t hash = hash64(queues->seed + terms->bucket, key);
    struct bytes group = terms->group.size <= GROUP_MAX ? terms->group : bytes_of(NULL, 0);
    TABLE_EACH (&queues->by_key, hash, struct key_queue, by_key, queue) {
        if (is_of_key(queue, terms->bucket, key) && is_for(queue, terms, group)) return queue;
    }
    struct key_queue *queue = malloc(sizeof *queue + key.size + group.size);
    if (queue == NULL) return NULL;
    *queue = (struct key_queue){.notices_loss = terms->notices_loss,
        .variant = terms->variant,
        .type = terms->type,
        .bucket = terms->bucket,
        .key_size = key.size,
        .group_size = group.size};
    if (key.size > 0) memcpy(queue->key, key.at, key.size);
    if (group.size > 0) memcpy(queue->key + key.size, group.at, group.size);
    if (!table_insert(&queues->by_key, &queue->by_key, hash)) {
        free(queue);
        return NULL;
    }
    if (queue->notices_loss) list_append(&queues->of_loss, &queue->of_loss);
    return queue;
}

bool queue_enter(struct key_queues *queues, const struct node_stay_terms *terms, struct bytes key,
    struct queue_place *place)
{
    ASSERT(place->queue == NULL);
    struct key_queue *queue = queue_of(queues, terms, key);
    if (queue == NULL) return false;
    const struct queue_place *last = place_of(queue->places.last);
    if (last != NULL && last->stay == place->stay) return true;
    if (last != NULL && last->arrival > place->arrival) queue->unsorted = true;
    if (terms->variant != queue->variant) queue->mixed = true;
    place->queue = queue;
    list_append(&queue->places, &place->link);
    return true;
}

void queue_leave(struct key_queues *queues, struct queue_place *place)
{
    struct key_queue *queue = place->queue;
    if (queue == NULL) return;
    if (queue->next == &place->link) queue->next = place->link.next;
    list_remove(&place->link);
    place->queue = NULL;
    if (queue->places.count > 0) return;
    table_remove(&queues->by_key, &queue->by_key);
    list_remove(&queue->ready);
    list_remove(&queue->of_loss);
    list_remove(&queue->timed);
    free(queue);
}

/* ---- whose turn it is ---- */

static void make_ready(struct key_queues *queues, struct key_queue *queue)
{
    queue->written = true;
    if (!list_is_linked(&queue->ready)) list_append(&queues->ready, &queue->ready);
}

bool queues_have_key(const struct key_queues *queues, uint16_t bucket, struct bytes key)
{
    uint64_t hash = hash64(queues->seed + bucket, key);
    TABLE_EACH (&queues->by_key, hash, struct key_queue, by_key, queue) {
        if (is_of_key(queue, bucket, key)) return true;
    }
    return false;
}

void queues_note_key(struct key_queues *queues, uint16_t bucket, struct bytes key)
{
    uint64_t hash = hash64(queues->seed + bucket, key);
    TABLE_EACH (&queues->by_key, hash, struct key_queue, by_key, queue) {
        if (is_of_key(queue, bucket, key)) make_ready(queues, queue);
    }
}

void queues_note_clear(struct key_queues *queues)
{
    LIST_EACH (&queues->of_loss, struct key_queue, of_loss, queue)
        make_ready(queues, queue);
}

void queue_wake_at(struct key_queues *queues, const struct queue_place *place, uint64_t due_ms)
{
    struct key_queue *queue = place->queue;
    if (queue == NULL || (list_is_linked(&queue->timed) && queue->due_ms <= due_ms)) return;
    queue->due_ms = due_ms;
    if (!list_is_linked(&queue->timed)) list_append(&queues->timed, &queue->timed);
}

void queues_note_time(struct key_queues *queues, uint64_t now_ms)
{
    LIST_EACH (&queues->timed, struct key_queue, timed, queue) {
        if (queue->due_ms > now_ms) continue;
        list_remove(&queue->timed);
        make_ready(queues, queue);
    }
}

static int by_arrival(const void *a, const void *b)
{
    uint64_t left = (*(struct queue_place *const *)a)->arrival;
    uint64_t right = (*(struct queue_place *const *)b)->arrival;
    return (left > right) - (left < right);
}

/* Without memory it stays as it is. */
static void sort(struct key_queue *queue)
{
    struct queue_place **places = malloc(queue->places.count * sizeof(struct queue_place *));
    size_t count = 0;
    if (places == NULL) return;
    LIST_EACH (&queue->places, struct queue_place, link, place) {
        places[count++] = place;
        list_remove(&place->link);
    }
    qsort(places, count, sizeof(struct queue_place *), by_arrival);
    for (size_t i = 0; i < count; i++)
        list_append(&queue->places, &places[i]->link);
    free(places);
    queue->unsorted = false;
}

/* What cannot be read is for the command to say. */
static bool is_awaited(const struct key_queue *queue, struct node *node)
{
    struct value value;
    if (queue->notices_loss) return true;
    enum err err = node_get(node, NODE_PENDING, queue->bucket, key_of(queue), &value);
    return err == OK ? value_type(value.flags) == queue->type : err != ERR_NOT_FOUND;
}

struct queue_place *queues_next(struct key_queues *queues, struct node *node)
{
    while (queues->ready.count > 0) {
        struct key_queue *queue = LIST_HEAD_OF(&queues->ready, struct key_queue, ready);
        if (!queue->passing) {
            if (queue->unsorted) sort(queue);
            queue->next = queue->places.first;
            queue->passing = true;
            queue->written = false;
        }
        if (queue->next != NULL && is_awaited(queue, node)) return place_of(queue->next);
        queue->next = NULL;
        queue->passing = false;
        list_remove(&queue->ready);
        if (queue->written) make_ready(queues, queue);
    }
    return NULL;
}

void queue_pass(struct queue_place *place)
{
    ASSERT(place->queue->next == &place->link);
    bool alike = place->queue->group_size > 0 && !place->queue->mixed;
    place->queue->next = alike ? NULL : place->link.next;
}

void queue_postpone(struct key_queues *queues, const struct queue_place *place, uint64_t due_ms)
{
    ASSERT(place->queue->next == &place->link);
    place->queue->next = NULL;
    queue_wake_at(queues, place, due_ms);
}

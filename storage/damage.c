#include "storage/damage.h"

#include <pthread.h>
#include <stddef.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/logger.h"

struct damage {
    pthread_mutex_t lock;
    ARRAY(struct damage_place) places;
    uint64_t total;
};

struct damage *damage_new(void)
{
    struct damage *damage = calloc(1, sizeof *damage);
    if (damage != NULL) pthread_mutex_init(&damage->lock, NULL);
    return damage;
}

void damage_free(struct damage *damage)
{
    if (damage == NULL) return;
    pthread_mutex_destroy(&damage->lock);
    free(damage->places.at);
    free(damage);
}

/* count if it is not there; lock held */
static size_t find(const struct damage *damage, uint16_t range, struct bytes key)
{
    size_t i = 0;
    while (i < damage->places.count &&
        (damage->places.at[i].range != range ||
            !bytes_equal(bytes_of(damage->places.at[i].key, damage->places.at[i].key_size), key)))
        i++;
    return i;
}

void damage_note(struct damage *damage, uint16_t range, struct bytes key)
{
    if (key.size < 2 || key.size > KEY_SIZE_MAX_STORED) return;
    pthread_mutex_lock(&damage->lock);
    /* without room it will be met again */
    bool added = find(damage, range, key) == damage->places.count &&
        damage->places.count < DAMAGE_MAX && ARRAY_ROOM(&damage->places, 1);
    if (added) {
        struct damage_place *place = &damage->places.at[damage->places.count++];
        *place = (struct damage_place){.range = range, .key_size = (uint16_t)key.size};
        memcpy(place->key, key.at, key.size);
        damage->total++;
    }
    pthread_mutex_unlock(&damage->lock);
    if (added)
        log_error("a stored value fails its checksum; check the disk; a cluster repairs the value, "
                  "on a single node write the key again or restore a backup",
            "range=%u bucket=%u", range, load_u16_be(key.at));
}

void damage_forget(struct damage *damage, uint16_t range, struct bytes key)
{
    pthread_mutex_lock(&damage->lock);
    size_t i = find(damage, range, key);
    if (i < damage->places.count) damage->places.at[i] = damage->places.at[--damage->places.count];
    pthread_mutex_unlock(&damage->lock);
}

bool damage_at(struct damage *damage, size_t index, struct damage_place *place_out)
{
    pthread_mutex_lock(&damage->lock);
    bool there = index < damage->places.count;
    if (there) {
        const struct damage_place *place = &damage->places.at[index];
        memcpy(place_out, place, offsetof(struct damage_place, key) + place->key_size);
    }
    pthread_mutex_unlock(&damage->lock);
    return there;
}

uint64_t damage_total(struct damage *damage)
{
    pthread_mutex_lock(&damage->lock);
    uint64_t total = damage->total;
    pthread_mutex_unlock(&damage->lock);
    return total;
}

#include "storage/orphans.h"

#include <stdlib.h>

#include "base/hash.h"
#include "base/stored.h"

enum { ID_SLOTS = 1 << 16, FOUND_MAX = 1 << 15 };

enum err orphans_init(struct orphans *orphans, const _Atomic uint64_t *checkpoints)
{
    orphans->checkpoints = checkpoints;
    orphans->last_puts = calloc(ID_SLOTS, sizeof *orphans->last_puts);
    return orphans->last_puts != NULL ? OK : ERR_NOMEM;
}

void orphans_deinit(struct orphans *orphans)
{
    free(orphans->found.at);
    free(orphans->taken.at);
    free(orphans->last_puts);
}

struct orphan_epoch orphans_epoch(const struct orphans *orphans)
{
    return (struct orphan_epoch){
        atomic_load(orphans->checkpoints), atomic_load(&orphans->installs)};
}

void orphans_add(struct orphans *orphans, const struct orphan *orphan)
{
    pthread_mutex_lock(&orphans->lock);
    if (orphans->found.count < FOUND_MAX && ARRAY_ROOM(&orphans->found, 1))
        orphans->found.at[orphans->found.count++] = *orphan;
    pthread_mutex_unlock(&orphans->lock);
}

static uint32_t *last_put(const struct orphans *orphans, const uint8_t *id)
{
    return &orphans->last_puts[hash64(0, bytes_of(id, VALUE_ID_SIZE)) % ID_SLOTS];
}

void orphans_note_effect(struct orphans *orphans, const struct effect *effect, uint64_t checkpoint)
{
    uint16_t kind = stored_decode(effect->bucket).kind;
    bool in_key = kind == NODE_PART_BUCKETS || kind == NODE_CHORE_BUCKETS;
    if (!in_key && (effect->flags & VALUE_LARGE) == 0) return;
    struct bytes id = in_key ? effect->key : effect->value;
    if (effect->kind == EFFECT_PUT && id.size >= VALUE_ID_SIZE && orphans->last_puts != NULL)
        *last_put(orphans, id.at) = (uint32_t)checkpoint;
}

struct orphan *orphans_next(struct orphans *orphans)
{
    if (orphans->taken.count == 0) {
        pthread_mutex_lock(&orphans->lock);
        free(orphans->taken.at);
        memcpy(&orphans->taken, &orphans->found, sizeof orphans->taken);
        memset(&orphans->found, 0, sizeof orphans->found);
        pthread_mutex_unlock(&orphans->lock);
    }
    for (; orphans->taken.count > 0; orphans_drop(orphans)) {
        struct orphan *orphan = &orphans->taken.at[orphans->taken.count - 1];
        if (*last_put(orphans, orphan->id) <= orphan->epoch.checkpoints &&
            orphan->epoch.installs == atomic_load(&orphans->installs))
            return orphan;
    }
    return NULL;
}

void orphans_drop(struct orphans *orphans)
{
    orphans->taken.count--;
}

#ifndef STORAGE_SCRUB_H
#define STORAGE_SCRUB_H

#include <stdatomic.h>

#include "base/thread.h"
#include "storage/damage.h"
#include "storage/effect.h"
#include "storage/kv.h"

/* Reads every stored value in the background, one round after the other, so that a damaged one is found before it is
 * needed. It has a thread with the lowest priority and reads at most SCRUB_BYTES_PER_S, and nobody waits for
 * it, however large or cold a value is. */

enum { SCRUB_BYTES_PER_S = 4 << 20 };

struct scrub {
    const struct kv_ops *ops;
    struct kv *kv;
    uint32_t ranges; /* highest range id + 1 */
    struct thread thread;
    _Atomic uint64_t values; /* visited */
    _Atomic uint64_t rounds; /* done */
    struct damage *damage;
    /* the thread's own: where it is */
    uint32_t range;
    uint16_t key_size;
    bool visited; /* that key; else a page before it was skipped */
    uint8_t key[KEY_SIZE_MAX_STORED];
};

/* Does not start the thread. Damaged values are noted in `damage`; pages that cannot be read are noted by the store
 * and skipped. */
void scrub_init(struct scrub *scrub, const struct kv_ops *ops, struct kv *kv, uint32_t ranges,
    struct damage *damage);
/* Starts the thread. ERR_NOMEM. */
enum err scrub_start(struct scrub *scrub) MUST_CHECK;
/* Ends the thread after the value it is reading. */
void scrub_deinit(struct scrub *scrub);
/* Checks some values (the thread does this); returns how many bytes it read. */
size_t scrub_step(struct scrub *scrub);

#endif

#ifndef STORAGE_ENGINE_SCRUB_H
#define STORAGE_ENGINE_SCRUB_H

#include "base/thread.h"
#include "storage/damage.h"
#include "storage/effect.h"
#include "storage/kv/kv.h"
#include "storage/kv/range_check.h"
#include "storage/orphans.h"

/* Reads every stored value in the background, one round after the other, so that a damaged one is found before it is
 * needed. It has a thread with the lowest priority and reads at most SCRUB_BYTES_PER_S, and nobody waits for
 * it, however large or cold a value is. With a checker it also checks how the keys of each data range fit together. */

enum { SCRUB_BYTES_PER_S = 4 << 20, SCRUB_CHECK_MEMORY = 32 << 20 };

struct scrub_findings {
    uint64_t broken, orphans;
};

/* The check of the range that the scrub is in. */
struct scrub_pass {
    struct range_check check;
    struct kv_read *read; /* of the current step */
    uint64_t index; /* of the range when the pass began */
    struct orphan_epoch epoch; /* before that */
    bool begun;
    bool spoiled; /* it has missed entries */
    bool quiet; /* the range has not changed since */
    struct scrub_findings found;
};

struct scrub {
    const struct kv_ops *ops;
    struct kv *kv;
    uint32_t ranges; /* highest range id + 1 */
    struct thread thread;
    _Atomic uint64_t values; /* visited */
    _Atomic uint64_t rounds; /* done */
    _Atomic uint64_t broken, orphans; /* the sums of `findings` */
    struct damage *damage;
    const _Atomic uint64_t *client_reads; /* rises while clients read from the disk; NULL: unknown */
    const struct range_checker *checker; /* NULL: none */
    uint32_t data_ranges;
    struct orphans *queue; /* gets the orphans that the checker names */
    /* the thread's own */
    struct scrub_findings *findings; /* by range, as of its last pass */
    struct scrub_pass pass;
    size_t memory; /* left to the checker */
    /* where it is: */
    uint32_t range;
    uint16_t key_size;
    bool visited; /* that key; else a page before it was skipped */
    uint8_t key[KEY_SIZE_MAX_STORED];
};

/* Does not start the thread. Damaged values are noted in `damage`; pages that cannot be read are noted by the store
 * and skipped. */
void scrub_init(struct scrub *scrub, const struct kv_ops *ops, struct kv *kv, uint32_t ranges,
    struct damage *damage);
/* Has ranges 1 to `data_ranges` checked by `checker`. Before the thread starts. ERR_NOMEM. */
enum err scrub_set_checker(struct scrub *scrub, const struct range_checker *checker,
    uint32_t data_ranges, struct orphans *queue) MUST_CHECK;
/* Ends the thread after the value it is reading. If `on`, starts a new one, which goes on from there. ERR_NOMEM. */
enum err scrub_set_running(struct scrub *scrub, bool on) MUST_CHECK;
/* Stops it, and frees its memory. */
void scrub_deinit(struct scrub *scrub);
/* Checks some values (the thread does this); returns how many bytes it read. */
size_t scrub_step(struct scrub *scrub);
/* Returns how long the thread sleeps after steps that have read `bytes` in `took_ns`. */
uint64_t scrub_rest_ns(size_t bytes, uint64_t took_ns, bool have_clients_read);

#endif

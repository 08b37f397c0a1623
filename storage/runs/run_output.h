#ifndef STORAGE_RUNS_RUN_OUTPUT_H
#define STORAGE_RUNS_RUN_OUTPUT_H

#include "storage/runs/expiry_list.h"
#include "storage/runs/run_writer.h"

/* Writes a checkpoint's entries to runs: one for each bucket of a range, with a list of its expiries for each
 * transaction. A run may take several transactions, and shows when the last one is committed. */

/* What is known of whether older layers have an entry's key. */
enum run_knowledge { RUN_KNOWS, RUN_SAMPLES /* knows only because run_is_sample() */, RUN_GUESSES };

static inline bool run_is_sample(struct bytes key)
{
    enum { SAMPLE_EVERY = 1024 };
    return run_hash(key) % SAMPLE_EVERY == 0;
}

/* The owner sets the first two fields and zeroes the rest. */
struct run_output {
    const struct kv_ops *tree;
    uint32_t page_bytes;
    atomic_bool has_guessed; /* set before a guess settles an entry */
    struct run_writer carried; /* the run that the last commit has left unfinished */
    struct run_writer fresh; /* one that the open transaction has begun */
    bool has_left_carried; /* the open transaction has finished that run */
    struct run_tally {
        int64_t keys;
        uint32_t samples, samples_old;
        bool is_guessed;
    } tally, committed;
    struct expiry_list list;
};

/* Entries come in order of range and key. It settles them. */
enum err run_output_add(struct run_output *output, struct kv_write *write,
    const struct memtable *memtable, const struct memtable_entry *entry,
    enum run_knowledge knowledge) MUST_CHECK;
/* Call after the last entry of a range. */
enum err run_output_finish(struct run_output *output, struct kv_write *write) MUST_CHECK;
/* Call before the commit, and run_output_outcome() after the transaction. */
enum err run_output_flush(struct run_output *output, struct kv_write *write) MUST_CHECK;
void run_output_outcome(struct run_output *output, bool is_committed);
void run_output_deinit(struct run_output *output);

#endif

#include "storage/runs/run_output.h"

#include "base/check.h"

static struct run_writer *writer_of(struct run_output *output)
{
    return output->carried.now.info.id != 0 && !output->has_left_carried ? &output->carried
                                                                         : &output->fresh;
}

static enum err write_list(struct run_output *output, struct kv_write *write)
{
    const struct run_info *run = &writer_of(output)->now.info;
    return expiry_list_write(&output->list, output->tree, write, output->page_bytes,
        (struct run_info){.owner = run->id, .range = run->range, .bucket = run->bucket});
}

enum err run_output_finish(struct run_output *output, struct kv_write *write)
{
    struct run_writer *writer = writer_of(output);
    struct run *run;
    if (writer->now.info.id == 0) return OK;
    struct run_set *set = runs_edit(write);
    if (set == NULL) return ERR_NOMEM;
    TRY(write_list(output, write));
    TRY(run_writer_finish(writer, write, &run));
    TRY(run_set_add(set, run));
    struct run_stack *stack = run_set_stack(set, run->info.range, run->info.bucket);
    if (output->tally.is_guessed) {
        stack->samples += output->tally.samples;
        stack->samples_old += output->tally.samples_old;
    }
    run_stack_add_keys(stack, output->tally.keys, output->tally.is_guessed);
    output->tally = (struct run_tally){0};
    output->has_left_carried = true;
    run_writer_deinit(&output->fresh);
    return OK;
}

static enum err begin(
    struct run_output *output, struct kv_write *write, uint16_t range, uint16_t bucket)
{
    TRY(run_output_finish(output, write));
    struct run_set *set = runs_edit(write);
    if (set == NULL || run_set_add_stack(set, range, bucket) == NULL) return ERR_NOMEM;
    run_writer_begin(&output->fresh, output->tree, output->page_bytes,
        &(struct run_info){.id = set->next_id++, .range = range, .bucket = bucket});
    return OK;
}

enum err run_output_add(struct run_output *output, struct kv_write *write,
    const struct memtable *memtable, const struct memtable_entry *entry,
    enum run_knowledge knowledge)
{
    const struct run_info *run = &writer_of(output)->now.info;
    uint16_t bucket = load_u16_be(entry->key.at);
    ASSERT(
        entry->key.size <= RUN_KEY_MAX && (entry->tombstone || !value_lacks_bytes(&entry->value)));
    if (run->id == 0 || run->range != entry->range || run->bucket != bucket)
        TRY(begin(output, write, entry->range, bucket));
    TRY(run_writer_add(
        writer_of(output), write, entry->key, entry->tombstone ? NULL : &entry->value));
    if (!entry->tombstone) TRY(expiry_list_add(&output->list, entry->key, &entry->value));
    if (knowledge == RUN_GUESSES && !output->tally.is_guessed) {
        output->tally.is_guessed = true;
        atomic_store(&output->has_guessed, true);
    }
    /* before a snapshot can have the entry: the owner would take the key for an older one */
    bool is_old = memtable_settle(memtable, entry, false);
    output->tally.keys += !entry->tombstone - is_old;
    output->tally.samples += run_is_sample(entry->key);
    output->tally.samples_old += knowledge == RUN_SAMPLES && is_old;
    return OK;
}

enum err run_output_flush(struct run_output *output, struct kv_write *write)
{
    if (writer_of(output)->now.info.id == 0) return OK;
    TRY(write_list(output, write));
    return run_writer_flush(writer_of(output), write);
}

void run_output_outcome(struct run_output *output, bool is_committed)
{
    if (is_committed && writer_of(output) == &output->fresh) {
        run_writer_deinit(&output->carried);
        output->carried = output->fresh;
        output->fresh = (struct run_writer){0};
    }
    if (is_committed) output->committed = output->tally;
    output->tally = output->committed;
    output->has_left_carried = false;
    run_writer_outcome(&output->carried, is_committed);
    run_writer_deinit(&output->fresh);
    expiry_list_deinit(&output->list);
}

void run_output_deinit(struct run_output *output)
{
    run_output_outcome(output, false);
    run_writer_deinit(&output->carried);
}

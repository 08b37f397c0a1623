#include "exec/call/scratch.h"

#include "exec/call/part_store.h"

/* The GC tasks that a command leaves run at once, for as long as they make the transaction smaller. That is to their
 * end if the transaction has written all their pages. The pages of older values are left to the background. */

enum {
    SLICE = 32, /* pages */
    NEW_PAGES_PER_OLD =
        4, /* older pages may lie before the new ones, so a few of them are removed too */
    LATER_COMMANDS_MAX = 256, /* that are searched */
};

static void collect(
    struct op_host *host, struct node_savepoint *start, const struct node_gc_task *task)
{
    struct node *node = host->node;
    for (size_t spare_slices = task->new_pages / NEW_PAGES_PER_OLD / SLICE;;) {
        struct node_savepoint before = node_txn_savepoint(node);
        size_t mark = node_values(node)->used;
        bool has_run = chore_run(
            host, task->range, task->bucket, bytes_of(task->key, sizeof task->key), SLICE);
        value_arena_release(node_values(node), mark);
        if (!has_run || (node_txn_savepoint(node).bytes >= before.bytes && spare_slices-- == 0)) {
            node_txn_rollback(node, &before);
            return;
        }
        node_txn_compact(node, start);
    }
}

void scratch_free(struct op_host *host, struct node_savepoint *start)
{
    node_txn_compact(host->node, start);
    for (struct node_gc_task task; node_txn_take_gc_task(host->node, &task);)
        collect(host, start, &task);
}

static bool discards(const struct queued_command *queued, struct bytes key)
{
    struct key_list keys;
    if (!command_has(queued->command, COMMAND_WRITE)) return false;
    if (command_has(queued->command, COMMAND_SCRIPT | COMMAND_KEYSPACE)) return true;
    if (!command_keys(queued->command, queued->argc, queued->argv, &keys)) return false;
    for (uint32_t i = 0; i < keys.count; i++) {
        enum key_access access = key_list_access(&keys, i);
        bool may_discard = command_has(queued->command, COMMAND_DELETES) ||
            access == ACCESS_OVERWRITE || access == ACCESS_DELETE || access == ACCESS_READ_WRITE;
        if (may_discard && bytes_equal(key_list_at(&keys, i), key)) return true;
    }
    return false;
}

bool scratch_may_follow(const struct queued_command *queued)
{
    struct key_list keys;
    uint32_t searched = 0;
    if (!command_keys(queued->command, queued->argc, queued->argv, &keys)) return false;
    for (uint32_t i = 0; i < keys.count; i++) {
        if ((key_list_access(&keys, i) & ACCESS_WRITE) == 0) continue;
        for (const struct queued_command *later = queued->next; later != NULL;
            later = later->next) {
            if (++searched > LATER_COMMANDS_MAX || discards(later, key_list_at(&keys, i)))
                return true;
        }
    }
    return false;
}

#include "exec/dispatch/prefetch.h"

#include <stdlib.h>

#include "cluster/node/prefetch.h"

enum {
    KEYS_MAX = 32, /* of one command; more would not stay in the CPU's cache */
    COLD_KEYS_MAX = 512,
    COLD_COMMANDS_MAX = 128, /* of one EXEC */
    /* A command starts over for each page that it waits for, so it waits only for its first ones. */
    COLD_PAGES_MAX = 16,
    /* Then the loop reads what is missing: one page of a command may be evicted while it waits for another. */
    DISK_WAITS_MAX = 64,
};

void op_prefetch_add(struct op_host *host, struct leaf_batch *leaves, uint16_t bucket,
    uint32_t argc, const struct bytes *argv)
{
    struct node *node = host->node;
    const struct command *command = command_find(argv[0]);
    if (command == NULL || argc < (uint32_t)abs(command->arity)) return;
    if (command->only_key != 0) {
        /* a command such as SET reads its key only if it has options */
        bool reads = command->find_keys != NULL ? argc > (uint32_t)abs(command->arity)
                                                : command->specs[0].access != ACCESS_OVERWRITE;
        struct bytes key = argv[command->only_key];
        uint32_t member_at = command->member_at == MEMBER_LAST ? argc - 1 : command->member_at;
        if (member_at != 0 && leaf_hints_add(host, leaves, bucket, key, argv[member_at])) return;
        if (reads) node_prefetch_add(node, bucket, key);
        return;
    }
    struct key_list keys;
    if (!command_keys(command, argc, argv, &keys)) return;
    uint32_t most = node_is_cold(node) ? COLD_KEYS_MAX : KEYS_MAX;
    for (uint32_t i = 0; i < keys.count && i < most; i++) {
        if (key_list_access(&keys, i) != ACCESS_OVERWRITE)
            node_prefetch_add(node, bucket, key_list_at(&keys, i));
    }
}

bool prefetch_must_wait(struct call *call)
{
    if (call->client->disk_waits >= DISK_WAITS_MAX) return false;
    struct leaf_batch leaves;
    leaves.count = 0;
    op_prefetch_add(call->host, &leaves, call->bucket, call->argc, call->argv);
    if (command_has(call->command, COMMAND_EXEC)) {
        uint32_t left = COLD_COMMANDS_MAX;
        QUEUE_EACH (call->client, queued) {
            if (left-- == 0) break;
            if (queued->command != NULL)
                op_prefetch_add(call->host, &leaves, queued->bucket, queued->argc, queued->argv);
        }
    }
    leaf_hints_flush(call->host, &leaves);
    call->client->disk_read = node_prefetch(call->node);
    /* starting over would repeat the inner commands for MONITOR and the statistics */
    if (!command_has(call->command, COMMAND_SCRIPT | COMMAND_EXEC | COMMAND_WRAPS | COMMAND_BLOCKS))
        call->cold_pages = COLD_PAGES_MAX;
    return call->client->disk_read != 0;
}

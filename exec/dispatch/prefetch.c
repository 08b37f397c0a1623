#include "exec/dispatch/prefetch.h"

#include <stdlib.h>

#include "cluster/node/read/prefetch.h"
#include "exec/call/disk_wait.h"

enum {
    KEYS_MAX = 32, /* of one command; more would not stay in the CPU's cache */
    MANY_ARGUMENTS = 256, /* such a command finds out by itself whether the store is cold */
};

/* Other commands look at the key that they overwrite: PUT, for example, says whether it has created it. */
static bool overwrites_unread(const struct command *command, enum key_access access)
{
    return access == ACCESS_OVERWRITE && !command_has(command, COMMAND_VERSIONED) &&
        strcmp(command->group, "string") == 0;
}

/* A command such as SET reads its key only for options. EX, PX, EXAT and PXAT alone need no read. */
static bool reads_its_key(const struct command *command, uint32_t argc, const struct bytes *argv)
{
    if (command->find_keys == NULL) return !overwrites_unread(command, command->specs[0].access);
    uint32_t first = (uint32_t)abs(command->arity);
    bool only_expires =
        argc == first + 2 && argv[first].size > 0 && strchr("EePp", argv[first].at[0]) != NULL;
    return argc > first && !only_expires;
}

static void add_key(struct node *node, const struct command *command, uint16_t bucket,
    struct bytes key, bool reads, bool is_certain)
{
    /* a write may still need the old value, for its events, and must not wait for the disk then */
    if (command->kind == KIND_HEADER &&
        !(command_has(command, COMMAND_WRITE) && node_is_cold(node))) {
        node_prefetch_header(node, bucket, key, is_certain);
    } else if (reads) {
        node_prefetch_add(node, bucket, key, is_certain);
    } else {
        node_prefetch_overwrite(node, bucket, key);
    }
}

static inline void add_keys(struct op_host *host, struct leaf_batch *leaves, uint16_t bucket,
    uint32_t argc, const struct bytes *argv, bool is_certain)
{
    struct node *node = host->node;
    const struct command *command = command_find(argv[0]);
    if (command == NULL || argc < (uint32_t)abs(command->arity)) return;
    if (command->only_key != 0) {
        bool reads = reads_its_key(command, argc, argv);
        struct bytes key = argv[command->only_key];
        uint32_t member_at = command->member_at == MEMBER_LAST ? argc - 1 : command->member_at;
        if (member_at != 0 && leaf_hints_add(host, leaves, bucket, key, argv[member_at])) return;
        add_key(node, command, bucket, key, reads, is_certain);
        return;
    }
    struct key_list keys;
    if (!command_keys(command, argc, argv, &keys)) return;
    uint32_t most = argc > MANY_ARGUMENTS ? MANY_ARGUMENTS : KEYS_MAX;
    for (uint32_t i = 0; i < keys.count && (i < most || node_is_cold(node)); i++) {
        bool reads = !overwrites_unread(command, key_list_access(&keys, i));
        add_key(node, command, bucket, key_list_at(&keys, i), reads, is_certain);
    }
}

void op_prefetch_add(struct op_host *host, struct leaf_batch *leaves, uint16_t bucket,
    uint32_t argc, const struct bytes *argv, bool is_certain)
{
    add_keys(host, leaves, bucket, argc, argv, is_certain);
}

bool prefetch_must_wait(struct call *call)
{
    call_allow_disk_waits(call);
    if (!node_is_cold(call->node) && call->argc <= MANY_ARGUMENTS) return false;
    if (call->client->reruns.disk_waits >= KEY_WAITS_MAX) return false;
    struct leaf_batch leaves;
    leaves.count = 0;
    bool is_certain = client_reads_replica(call->client);
    add_keys(call->host, &leaves, call->bucket, call->argc, call->argv, is_certain);
    if (command_has(call->command, COMMAND_EXEC)) {
        QUEUE_EACH (call->client, queued) {
            if (queued->command != NULL) {
                op_prefetch_add(
                    call->host, &leaves, queued->bucket, queued->argc, queued->argv, is_certain);
            }
        }
    }
    leaf_hints_flush(call->host, &leaves);
    call->client->disk_read = node_prefetch(call->node);
    return call->client->disk_read != 0;
}

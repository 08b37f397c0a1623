#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/common/operator.h"
#include "cli/common/result.h"

/* duramen compact. */

struct store_state {
    double disk, wal;
    bool compacting;
    char error[128];
};

static bool fetch_store(struct operator_input *input, struct store_state *state_out)
{
    json_t *status = operator_fetch(input, "/status");
    if (status == NULL) return false;
    operator_pin(input); /* the store is this node's own: no other stands in */
    const json_t *store = json_object_get(status, "store");
    state_out->disk = (double)number_of(store, "disk_bytes");
    state_out->wal = (double)number_of(json_object_get(status, "wal"), "bytes");
    state_out->compacting = is_true(store, "compacting");
    snprintf(state_out->error, sizeof state_out->error, "%s", text_of(store, "compaction_error"));
    json_decref(status);
    return true;
}

static int run_compact(const struct command_line *line)
{
    enum { STEP_MS = 200 };
    struct operator_input *input = line->values;
    struct store_state before, after;
    struct client_request request = {.path = "/admin/compact", .post = true};
    if (!fetch_store(input, &before) || !operator_send(input, &request)) return CLI_FAILED;
    buffer_deinit(&request.answer);
    do {
        usleep(STEP_MS * 1000);
        if (!fetch_store(input, &after)) return CLI_FAILED;
    } while (after.compacting);
    if (strcmp(after.error, "-") != 0) {
        return cli_error(CLI_FAILED, "%s could not free disk space: %s; %s", operator_node(input),
            after.error,
            strcmp(after.error, err_text(ERR_UNSUPPORTED)) == 0
                ? "its data directory needs a file system that can punch holes, such as ext4 or XFS"
                : "see its log");
    }
    double freed = before.disk > after.disk ? before.disk - after.disk : 0;
    if (output_json()) {
        return result_print(json_pack("{so sI sI sI sI sI}", "node",
            result_text(operator_node(input)), "disk_bytes", (json_int_t)after.disk,
            "disk_bytes_before", (json_int_t)before.disk, "freed_bytes", (json_int_t)freed,
            "wal_bytes", (json_int_t)after.wal, "wal_bytes_before", (json_int_t)before.wal));
    }
    printf("%s: the store takes %s of disk space, before %s; %s given back\n", operator_node(input),
        cli_bytes(after.disk).text, cli_bytes(before.disk).text, cli_bytes(freed).text);
    printf("%s: the WAL takes %s, before %s\n", operator_node(input), cli_bytes(after.wal).text,
        cli_bytes(before.wal).text);
    return CLI_DONE;
}

const struct subcommand cli_compact = {"compact",
    "give a node's unused disk space back to the file system", run_compact,
    OPERATOR(operator_options),
    .doc = "Gives the disk space of deleted keys, of ranges that have moved away, and of spare WAL "
           "files back to the file system while the node runs. An idle node does this by itself."};

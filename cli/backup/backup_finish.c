#define _GNU_SOURCE
#include <stdio.h>
#include <unistd.h>

#include "base/text.h"
#include "cli/backup/backup.h"
#include "cli/backup/salvage.h"

/* What follows a verified backup: the operator's command, the cluster's record of the success, the result. */

void backup_start_after(const struct backup_input *input, const char *path, struct shell *shell_out)
{
    *shell_out =
        (struct shell){.limit_s = (double)input->after_ms / 1000, .limit_name = "--after-timeout"};
    shell_start(shell_out, input->after, path, STDERR_FILENO); /* standard output is for results */
}

static bool run_command(const struct backup_input *input, const char *path, struct shell *shell)
{
    backup_stop_hold(true);
    backup_start_after(input, path, shell);
    backup_stop_ends(shell->pid);
    backup_stop_hold(false);
    bool succeeded = shell_wait(shell);
    backup_stop_ends(0);
    return succeeded;
}

/* The backup is good whether or not the cluster takes note of it. */
static bool record_success(
    struct operator_input *input, const struct backup_info *info, int64_t oldest_ms)
{
    enum { WITHIN_MS = 10000, TIMES = 3 };
    for (int time = 1;; time++) {
        char path[128];
        snprintf(path, sizeof path, "/backup/verified?cluster=%s", info->cluster_id);
        if (oldest_ms > 0) text_append(path, sizeof path, "&oldest_ms=%lld", (long long)oldest_ms);
        struct client_request request = {.path = path, .post = true, .within_ms = WITHIN_MS};
        enum err err = operator_try(input, &request);
        buffer_deinit(&request.answer);
        if (err == OK) return true;
        if (request.status == 404) return false; /* an older node, which shows no such time */
        if (request.status == 400 && oldest_ms > 0) { /* a node before 0.10.0 */
            oldest_ms = 0;
            continue;
        }
        if (request.status >= 500 && time < TIMES) continue; /* an election */
        cli_complain("the backup is good, but /status and /metrics will not show its time: %s",
            request.detail);
        return false;
    }
}

static void print_text(const char *name, const struct backup_info *info, const json_t *removed)
{
    printf("%s: %llu entries as of LSN %llu, %s, %llu keys, %schecked\n", name,
        (unsigned long long)info->entries, (unsigned long long)info->end_lsn,
        cli_bytes((double)info->bytes).text, (unsigned long long)info->keys,
        info->encrypted ? "encrypted, " : "");
    JSON_EACH (removed, path) {
        printf("%s: removed\n", json_string_value(path));
    }
}

static int print_json(
    const char *name, const struct backup_info *info, json_t *removed, json_t *kept, bool recorded)
{
    json_t *result = json_pack("{s:o,s:s,s:I,s:I,s:I,s:I,s:I,s:b,s:o,s:b,s:o}", "file",
        result_text(name), "cluster_id", info->cluster_id, "started_ms", (json_int_t)info->wall_ms,
        "keys", (json_int_t)info->keys, "entries", (json_int_t)info->entries, "lsn",
        (json_int_t)info->end_lsn, "bytes", (json_int_t)info->bytes, "encrypted", info->encrypted,
        "removed", removed != NULL ? json_incref(removed) : json_array(), "recorded", recorded,
        "kept", kept != NULL ? json_incref(kept) : json_array());
    return result_print(salvage_add_json(result, &info->losses));
}

int backup_finish(struct backup_input *input, const char *path, const char *name,
    const struct backup_info *info, json_t *removed, json_t *kept, int64_t oldest_ms)
{
    struct shell shell;
    if (!output_json()) print_text(name, info, removed);
    fflush(stdout);
    if (salvage_conclude(&info->losses, name) != CLI_DONE) return CLI_FAILED;
    if (input->after != NULL && !run_command(input, path, &shell)) {
        return cli_fail("after_failed",
            "%s is a good backup, but the --after command %s; fix that, and run it on this file",
            name, shell.failure);
    }
    /* what one node has by itself may be old */
    bool recorded = !input->operator.local && !input->operator.salvage &&
        record_success(&input->operator, info, oldest_ms);
    int code = output_json() ? print_json(name, info, removed, kept, recorded) : CLI_DONE;
    fflush(stdout);
    return code;
}

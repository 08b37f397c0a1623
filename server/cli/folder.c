#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "server/cli/backup_key.h"
#include "server/cli/operator.h"
#include "server/cli/paths.h"

/* The commands that work on files while no node runs on them: restore and verify. */

/* Damage is exit code 3, whatever shape it has. */
static int exit_code_of(enum err err)
{
    if (err == OK) return CLI_DONE;
    bool damaged =
        err == ERR_CORRUPT || err == ERR_TRUNCATED || err == ERR_GAP || err == ERR_UNREADABLE;
    return damaged ? CLI_DAMAGED : CLI_FAILED;
}

static void show_restore(void *ctx, uint64_t done, uint64_t total)
{
    if (!cli_progress_due(ctx)) return;
    if (total > 0)
        fprintf(stderr, "\r%llu of %llu, %.0f%%\033[K", (unsigned long long)done,
            (unsigned long long)total, 100.0 * (double)done / (double)total);
    else
        fprintf(stderr, "\r%llu\033[K", (unsigned long long)done);
}

static void print_backup(const char *path, const struct backup_info *info, const char *what)
{
    char size[32], from[32] = "", users[32] = "";
    if (info->nodes > 1) snprintf(from, sizeof from, " from %u nodes", info->nodes);
    if (info->users > 0)
        snprintf(users, sizeof users, "%llu users, ", (unsigned long long)info->users);
    printf(
        "%s: %s, cluster %s, node %s, %u ranges%s, %llu entries as of LSN %llu, %s, %s%llu keys\n",
        path, what, info->cluster_id, info->name, info->ranges, from,
        (unsigned long long)info->entries, (unsigned long long)info->end_lsn,
        cli_bytes((double)info->bytes, size, sizeof size), users, (unsigned long long)info->keys);
}

void cli_note_time(int64_t time_ms)
{
    enum { NOTED_S = 60 };
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    int64_t ahead_s = time_ms / 1000 - now.tv_sec;
    if (ahead_s > NOTED_S)
        fprintf(stderr,
            "the cluster of the backup was %lld s ahead of this machine's clock, and the restored "
            "one goes on from its time\n",
            (long long)ahead_s);
}

static int run_restore(const struct command_line *line)
{
    struct operator_input *input = line->values;
    bool running = input->node_count > 0;
    if (input->in == NULL || (input->data == NULL && !running && !input->dry_run))
        subcommand_refuse(line, "give --in FILE and --data DIR, or --node HOST:HTTPPORT");
    if (input->node_count + (input->data != NULL) > 1)
        subcommand_refuse(
            line, "it goes into a folder (--data) or to one node of a cluster (--node), not both");
    if (input->data != NULL &&
        path_check("--data", "folder", input->data, cli_complain_setting, NULL) != OK)
        return CLI_USAGE;
    struct encryption_key room;
    const struct encryption_key *key = backup_key_read(input->key_file, &room);
    if (running && !input->dry_run)
        return cli_fill(input->in, key, operator_node(input), operator_login(input));
    struct backup_info info = {0};
    char detail[512] = "";
    double shown = 0;
    bool terminal = isatty(STDERR_FILENO) != 0;
    enum err err;
    if (input->data == NULL)
        err = backup_verify(input->in, key, &info, detail, sizeof detail);
    else
        err = backup_restore(input->in, key, input->data, input->dry_run,
            terminal ? show_restore : NULL, &shown, &info, detail, sizeof detail);
    if (terminal) fputs("\r\033[K", stderr);
    if (err != OK) {
        cli_complain("%s", detail[0] != '\0' ? detail : err_text(err));
        return exit_code_of(err);
    }
    backup_key_note_unused(key, &info);
    cli_note_time(info.time_ms);
    print_backup(input->dry_run ? input->in : input->data, &info,
        input->dry_run ? "can be restored" : "restored");
    return CLI_DONE;
}

static const struct option_spec restore_options[] = {
    {"in", "FILE", OPTION_TEXT, INPUT(in), "", "the backup; - is standard input"},
    {"data", "DIR", OPTION_TEXT, INPUT(data), "", "the new data folder; must be absent or empty"},
    {"node", "HOST:HTTPPORT", .fallback = "",
        "instead of --data: fill the empty cluster that this node belongs to",
        .take = operator_take_nodes},
    BACKUP_KEY_OPTION("the key of an encrypted backup"), LOGIN_OPTIONS,
    {"dry-run", NULL, OPTION_SWITCH, INPUT(dry_run), "",
        "read and check everything, change nothing"},
    {0}};

const struct subcommand cli_restore = {"restore",
    "make a data folder from a backup, or fill a cluster", run_restore, OPERATOR(restore_options),
    .doc = "Makes a data folder from a backup, which appears only when all of it is on disk, or "
           "fills a running, empty cluster of any size. If that is broken off, the same "
           "command goes on.\vExamples:\n"
           "  duramen restore --in monday.backup --data ./data\n"
           "  duramen restore --in monday.backup --node db1:7380"};

static void print_damage(void *ctx, const char *sentence)
{
    uint64_t *count = ctx;
    (*count)++;
    fprintf(stderr, "%s\n", sentence);
}

static int verify_folder(const char *path)
{
    uint64_t damages = 0, values = 0, records = 0;
    char detail[512];
    enum err err =
        folder_verify(path, print_damage, &damages, &values, &records, detail, sizeof detail);
    if (err != OK) {
        if (err == ERR_CORRUPT && damages > 0)
            cli_complain(
                "%s is damaged in %llu places; restore a backup, or see docs/OPERATIONS.md", path,
                (unsigned long long)damages);
        else if (err == ERR_BUSY)
            cli_complain("a node runs on %s; stop it first", path);
        else
            cli_complain(
                "%s cannot be verified: %s", path, detail[0] != '\0' ? detail : err_text(err));
        return exit_code_of(err);
    }
    printf("%s: sound, %llu values and %llu log records checked\n", path,
        (unsigned long long)values, (unsigned long long)records);
    return CLI_DONE;
}

static int run_verify(const struct command_line *line)
{
    const char *path = line->words[0];
    struct stat status;
    bool standard_input = strcmp(path, "-") == 0;
    if (!standard_input && stat(path, &status) != 0) {
        cli_complain("%s cannot be looked at: %m", path);
        return CLI_FAILED;
    }
    if (!standard_input && S_ISDIR(status.st_mode)) return verify_folder(path);

    struct backup_info info = {0};
    char detail[512] = "";
    const struct operator_input *input = line->values;
    struct encryption_key room;
    const struct encryption_key *key = backup_key_read(input->key_file, &room);
    enum err err = backup_verify(path, key, &info, detail, sizeof detail);
    if (err != OK) {
        cli_complain("%s: %s", path, detail[0] != '\0' ? detail : err_text(err));
        return exit_code_of(err);
    }
    backup_key_note_unused(key, &info);
    print_backup(path, &info, "sound");
    return CLI_DONE;
}

static const struct option_spec verify_options[] = {
    BACKUP_KEY_OPTION("the key of an encrypted backup"), {0}};

const struct subcommand cli_verify = {"verify",
    "check every checksum of a stopped node's folder or of a backup", run_verify,
    OPERATOR(verify_options), .usage = "DIR|FILE", 1, 1,
    .missing = "write what to verify: a data folder or a backup file",
    .doc = "Checks every checksum of a stopped node's data folder, or of a backup (- is standard "
           "input). Exit code 3 and a line for each damage on standard error if there is any."};

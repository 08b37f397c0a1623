#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/backup/backup_key.h"
#include "cli/backup/backup_structure.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "modules/restore/structure.h"
#include "server/config/paths.h"

/* The commands that work on files while no node runs on them: restore and verify. */

/* Damage is exit code 3, whatever shape it has. */
static int exit_code_of(enum err err)
{
    if (err == OK) return CLI_DONE;
    bool damaged =
        err == ERR_CORRUPT || err == ERR_TRUNCATED || err == ERR_GAP || err == ERR_UNREADABLE;
    return damaged ? CLI_DAMAGED : CLI_FAILED;
}

struct restoring {
    struct backup_structure structure; /* first: backup_structure_add() gets the same pointer */
    double shown_s;
};

static void show_restore(void *ctx, uint64_t done, uint64_t total)
{
    struct restoring *restoring = ctx;
    if (!cli_progress_due(&restoring->shown_s)) return;
    if (total > 0)
        fprintf(stderr, "\r%llu of %llu, %.0f%%\033[K", (unsigned long long)done,
            (unsigned long long)total, 100.0 * (double)done / (double)total);
    else
        fprintf(stderr, "\r%llu\033[K", (unsigned long long)done);
}

static int print_backup(const char *path, const struct backup_info *info, const char *what)
{
    if (output_json()) return result_print(result_backup(path, info, what));
    char from[32] = "", users[32] = "";
    if (info->nodes > 1) snprintf(from, sizeof from, " from %u nodes", info->nodes);
    if (info->users > 0)
        snprintf(users, sizeof users, "%llu users, ", (unsigned long long)info->users);
    printf(
        "%s: %s, cluster %s, node %s, %u ranges%s, %llu entries as of LSN %llu, %s, %s%llu keys\n",
        path, what, info->cluster_id, info->name, info->ranges, from,
        (unsigned long long)info->entries, (unsigned long long)info->end_lsn,
        cli_bytes((double)info->bytes).text, users, (unsigned long long)info->keys);
    return CLI_DONE;
}

void cli_note_time(int64_t time_ms)
{
    enum { NOTED_S = 60 };
    int64_t ahead_s = time_ms / 1000 - cli_wall_ms() / 1000;
    if (ahead_s > NOTED_S)
        fprintf(stderr,
            "the cluster of the backup was %lld s ahead of this machine's clock, and the restored "
            "one goes on from its time\n",
            (long long)ahead_s);
}

static int run_restore(const struct command_line *line)
{
    struct operator_input *input = line->values;
    /* the environment's nodes count only if nothing else says where the backup goes */
    const char *nodes =
        input->node_count > 0 || input->data != NULL ? NULL : secure_getenv("DURAMEN_NODE");
    const char *advice =
        nodes != NULL && nodes[0] != '\0' ? operator_take_nodes(input, nodes) : NULL;
    if (advice != NULL)
        subcommand_refuse(line, "DURAMEN_NODE: '%.120s' is not valid; %s", nodes, advice);
    bool running = input->node_count > 0;
    if (input->in == NULL || (input->data == NULL && !running && !input->dry_run))
        subcommand_refuse(line,
            "name the backup and where it goes: give --in FILE and --data DIR, or --in FILE and "
            "--node HOST:PORT");
    if (running && input->data != NULL)
        subcommand_refuse(line,
            "a backup goes into a folder or into a cluster, not both; give only --data DIR or only "
            "--node");
    if (input->data != NULL && path_check("--data", "folder", input->data) != OK) return CLI_USAGE;
    struct encryption_key room;
    const struct encryption_key *key = backup_key_read(input->key_file, &room);
    if (running && !input->dry_run) return cli_fill(input, key);
    struct backup_info info = {0};
    char detail[512] = "";
    bool terminal = isatty(STDERR_FILENO) != 0;
    struct restoring restoring = {0};
    struct backup_observer observer = {.ctx = &restoring,
        .progress = terminal ? show_restore : NULL,
        .entries = backup_structure_add};
    enum err err = backup_read(input->in, key, input->dry_run ? NULL : input->data, &observer,
        &info, detail, sizeof detail);
    if (terminal) fputs("\r\033[K", stderr);
    if (!backup_structure_end(&restoring.structure, err, detail, key, &info))
        return exit_code_of(err);
    cli_note_time(info.time_ms);
    if (restoring.structure.broken > 0)
        return backup_structure_complain(&restoring.structure, !input->dry_run);
    return print_backup(input->dry_run ? input->in : input->data, &info,
        input->dry_run ? "can be restored" : "restored");
}

static const struct option_spec restore_options[] = {
    {"in", "FILE", OPTION_TEXT, INPUT(in), "", "the backup; - is standard input"},
    {"data", "DIR", OPTION_TEXT, INPUT(data), "", "the new data folder; must be absent or empty"},
    {"node", "HOST:PORT[,...]", .fallback = "",
        "instead of --data: fill the empty cluster that these nodes belong to; also DURAMEN_NODE",
        .take = operator_take_nodes},
    BACKUP_KEY_OPTION("the key of an encrypted backup"), LOGIN_OPTIONS,
    {"dry-run", NULL, OPTION_SWITCH, INPUT(dry_run), "",
        "read and check everything, change nothing"},
    {0}};

const struct subcommand cli_restore = {"restore",
    "make a data folder from a backup, or fill a cluster", run_restore, OPERATOR(restore_options),
    .doc = "Makes a data folder from a backup, which appears only when all of it is on disk, or "
           "fills a running, empty cluster of any size. If that is interrupted, run the same "
           "command again to go on.\vExamples:\n"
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
    enum err err = folder_verify(
        path, &structure_checker, print_damage, &damages, &values, &records, detail, sizeof detail);
    if (err != OK) {
        if (err == ERR_CORRUPT && damages > 0)
            cli_complain(
                "%s is damaged in %llu places; restore a backup, or see docs/OPERATIONS.md", path,
                (unsigned long long)damages);
        else if (err == ERR_BUSY)
            cli_complain("a node runs on %s; stop it first", path);
        else if (detail[0] != '\0')
            cli_complain("%s", detail);
        else
            cli_complain("%s cannot be verified: %s; check the disk", path, err_text(err));
        return exit_code_of(err);
    }
    if (detail[0] != '\0') fprintf(stderr, "%s\n", detail);
    if (output_json()) {
        return result_print(
            json_pack("{ss so s{sI sI}}", "result", "sound", "place", result_text(path), "folder",
                "values", (json_int_t)values, "log_records", (json_int_t)records));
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
    if (!standard_input && stat(path, &status) != 0)
        return cli_error(CLI_FAILED, "%s cannot be opened: %m; %s", path, output_advice(errno));
    if (!standard_input && S_ISDIR(status.st_mode)) return verify_folder(path);

    struct backup_info info = {0};
    char detail[512] = "";
    const struct operator_input *input = line->values;
    struct encryption_key room;
    const struct encryption_key *key = backup_key_read(input->key_file, &room);
    struct backup_structure structure = {0};
    struct backup_observer observer = {.ctx = &structure, .entries = backup_structure_add};
    enum err err = backup_read(path, key, NULL, &observer, &info, detail, sizeof detail);
    if (!backup_structure_end(&structure, err, detail, key, &info)) return exit_code_of(err);
    if (structure.broken > 0 || structure.orphans > 0)
        return backup_structure_complain(&structure, false);
    return print_backup(path, &info, "sound");
}

static const struct option_spec verify_options[] = {
    BACKUP_KEY_OPTION("the key of an encrypted backup"), {0}};

const struct subcommand cli_verify = {"verify",
    "check every checksum of a stopped node's folder or of a backup", run_verify,
    OPERATOR(verify_options), .usage = "DIR|FILE", 1, 1,
    .missing = "write what to verify: a data folder or a backup file",
    .doc = "Checks every checksum of a stopped node's data folder, or of a backup (- is standard "
           "input), and the structure of collections. If there is damage, each place is a line on "
           "standard error, and the exit code is 3."};

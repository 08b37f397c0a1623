#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/backup/backup_key.h"
#include "cli/backup/backup_structure.h"
#include "cli/backup/deleted.h"
#include "cli/backup/restore.h"
#include "cli/backup/salvage.h"
#include "cli/common/result.h"
#include "modules/restore/structure.h"
#include "server/config/paths.h"
#include "storage/folder/folder.h"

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

enum err restore_read(struct restore_input *input, const char *folder,
    struct backup_observer observer, struct backup_info *info_out, char *detail, size_t detail_size)
{
    observer.needs_all_ranges = !input->allow_lost_ranges;
    observer.replay = input->chain.replay;
    observer.replayed = &input->chain.point;
    observer.source = &input->cache;
    observer.buckets = input->buckets;
    return place_read(input->file, input->key, folder, observer, info_out, detail, detail_size);
}

int restore_print_json(const struct restore_input *input, const char *place,
    const struct backup_info *info, const char *what)
{
    json_t *result = salvage_add_json(result_backup(place, info, what), &info->losses);
    if (input->chain.time_ms != 0)
        json_object_set_new(result, "at", json_string(time_text(input->chain.time_ms).text));
    return result_print(result);
}

static int print_backup(const struct restore_input *input, const char *path,
    const struct backup_info *info, const char *what)
{
    if (output_json()) return restore_print_json(input, path, info, what);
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

void restore_note_times(const struct restore_input *input, const struct backup_info *info)
{
    enum { NOTED_S = 60 };
    int64_t ahead_s = info->time_ms / 1000 - cli_wall_ms() / 1000;
    salvage_warn(&info->losses);
    const char *only = input->operator.bucket;
    for (size_t id = 0; id < NODE_BUCKETS_MAX && input->chain.time_ms > input->chain.base_ms;
        id++) {
        const struct backup_bucket *bucket = &input->buckets[id];
        if (!bucket->is_leaderless || (only != NULL && strcmp(bucket->name, only) != 0)) continue;
        fprintf(stderr,
            "warning: quorum and gossip keys are not in the log, so bucket %s is %sas of the full "
            "backup of %s, "
            "and needs a new full backup after this restore\n",
            bucket->name, bucket->keys == 0 ? "empty, " : "", time_text(input->chain.base_ms).text);
    }
    if (ahead_s > NOTED_S)
        fprintf(stderr,
            "the cluster of the backup was %lld s ahead of this machine's clock, and the restored "
            "one continues from its time\n",
            (long long)ahead_s);
}

/* It is no data folder, and has files that are named as backups are. */
static bool has_backups(const char *path)
{
    char identity[PATH_MAX];
    struct backup_folder folder = {0};
    snprintf(identity, sizeof identity, "%s/identity", path);
    bool has = access(identity, F_OK) != 0 && backup_folder_init(&folder, path) == OK &&
        folder.names.count + folder.pieces.count + folder.markers.count > 0;
    backup_folder_deinit(&folder);
    return has;
}

/* It is a folder or a prefix, and not one file. */
static bool is_place(const char *path)
{
    struct stat status;
    const char *dot = strrchr(path, '.');
    if (s3_is_url(path))
        return dot == NULL || strcmp(dot, ".backup") != 0 ||
            (!backup_name_parse(basename(path), &(struct backup_name){0}) && has_backups(path));
    return strcmp(path, "-") != 0 && stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

static int open_place(struct restore_input *input, int64_t time_ms)
{
    struct chain *chain = &input->chain;
    if (deleted_open_chain(input, time_ms) != OK) return cli_error(CLI_FAILED, "%s", chain->detail);
    if (chain->all.names.count > 0) return CLI_DONE;
    if (chain->all.pieces.count > 0)
        return cli_error(CLI_DAMAGED,
            "%s has log segments, but its full backup is missing; put that back, or wait until it "
            "is made",
            input->file);
    for (size_t i = chain->all.markers.count; i-- > 0;) {
        struct backup_name lost = backup_marker(chain->all.markers.at[i], MARKER_NONE, 0);
        if (chain->all.markers.at[i].marker == MARKER_MADE)
            return cli_error(CLI_DAMAGED, "%s is missing; put it back", chain_path(chain, &lost));
    }
    return cli_error(CLI_FAILED,
        "%s has no backups; name a file that `duramen backup` has written, or its --dir",
        input->file);
}

static int open_file(struct restore_input *input)
{
    return deleted_find_file(input) == OK ? CLI_DONE
                                          : cli_error(CLI_FAILED, "%s", input->chain.detail);
}

static void check_restore_flags(const struct command_line *line)
{
    struct restore_input *flags = line->values;
    struct operator_input *input = &flags->operator;
    /* the environment's nodes count only if nothing else says where the backup goes */
    const char *nodes =
        input->node_count > 0 || input->data != NULL || (input->dry_run && input->bucket == NULL)
        ? NULL
        : secure_getenv("DURAMEN_NODE");
    const char *advice =
        nodes != NULL && nodes[0] != '\0' ? operator_take_nodes(input, nodes) : NULL;
    if (advice != NULL)
        subcommand_refuse(line, "DURAMEN_NODE: '%.120s' is not valid; %s", nodes, advice);
    bool running = input->node_count > 0;
    if (input->in == NULL || (input->data == NULL && !running && !input->dry_run && !flags->list))
        subcommand_refuse(line,
            "name the backup and where it goes: give --in FILE and --data DIR, or --in FILE and "
            "--node HOST:PORT");
    if (running && input->data != NULL)
        subcommand_refuse(line,
            "a backup goes into a data directory or into a cluster, not both; give only --data DIR "
            "or only --node");
    int choices = (flags->at != NULL) + (flags->before != NULL) + flags->list;
    if (choices > 1) subcommand_refuse(line, "give only one of --at, --before and --list");
    if ((choices > 0 || flags->cluster != NULL) && !is_place(input->in))
        subcommand_refuse(line,
            "--at, --before, --list and --cluster need a directory that exists, or an S3 prefix; "
            "give --in the --dir of `duramen backup`");
    if (input->bucket != NULL ? !running : flags->as != NULL || flags->replace)
        subcommand_refuse(line,
            "one bucket is restored into a running cluster; give --bucket NAME and --node "
            "HOST:PORT");
    if (flags->as != NULL && flags->replace)
        subcommand_refuse(line, "give only one of --as and --replace");
}

int restore_finish(const struct restore_input *flags, const struct backup_info *info,
    const struct backup_structure *structure)
{
    const struct operator_input *input = &flags->operator;
    restore_note_times(flags, info);
    if (structure->broken > 0) return backup_structure_complain(structure, !input->dry_run);
    return print_backup(flags, input->dry_run ? input->in : input->data, info,
        input->dry_run ? "can be restored" : "restored");
}

static int restore(struct restore_input *flags)
{
    struct operator_input *input = &flags->operator;
    const struct encryption_key *key = flags->key;
    if (input->node_count > 0) return cli_fill(flags);
    if (input->dry_run && input->data != NULL && folder_check_empty(input->data) == ERR_EXISTS)
        return cli_error(CLI_FAILED,
            "%s is not an empty directory, and nothing is restored over data; choose a new one",
            input->data);
    struct backup_info info = {0};
    char detail[512] = "";
    bool terminal = isatty(STDERR_FILENO) != 0;
    struct restoring restoring = {
        .structure = {.refuses_partial = !flags->allow_partial, .buckets = flags->buckets}};
    struct backup_observer observer = {.ctx = &restoring,
        .now_ms = cli_wall_ms(),
        .skips_versions = true,
        .point = &restoring.structure.point,
        .progress = terminal ? show_restore : NULL,
        .entries = backup_structure_add,
        .accept = backup_structure_accept};
    enum err err = restore_read(
        flags, input->dry_run ? NULL : input->data, observer, &info, detail, sizeof detail);
    if (terminal) fputs("\r\033[K", stderr);
    if (!backup_structure_end(&restoring.structure, err, detail, key, &info))
        return exit_code_of(err);
    return restore_finish(flags, &info, &restoring.structure);
}

static int run_restore(const struct command_line *line)
{
    struct restore_input *input = line->values;
    struct encryption_key room;
    int64_t time_ms = INT64_MAX;
    check_restore_flags(line);
    if (input->at != NULL && !time_parse(input->at, &time_ms))
        subcommand_refuse(line,
            "--at needs a time with its zone; write it as 2026-12-29T11:15:00+01:00, "
            "'2026-12-29 10:15 UTC' or '10min ago'");
    if (input->operator.data != NULL &&
        path_check("--data", "directory", input->operator.data) != OK)
        return CLI_USAGE;
    input->key = backup_key_read(input->operator.key_file, &room);
    input->file = input->operator.in;
    int code = CLI_DONE;
    if (!is_place(input->file)) {
        if ((code = open_file(input)) == CLI_DONE) input->chain.hold = hold_take(input->file);
    } else if ((code = open_place(input, time_ms)) == CLI_DONE && input->list) {
        code = chain_survey(&input->chain, input->cluster, NULL);
        deleted_mention(input, code != CLI_DONE);
    } else if (code == CLI_DONE &&
        (code = exit_code_of(deleted_choose(input, time_ms))) != CLI_DONE) {
        cli_complain("%s", input->chain.detail);
    }
    if (code == CLI_DONE && !input->list) code = restore(input);
    chain_close(&input->chain);
    input->key = NULL;
    return code;
}

#define RESTORE(member) OPTION_FIELD(struct restore_input, member)
#define DELETED_OPTION                                                                             \
    {"deleted", "WHEN", OPTION_CHOICE, RESTORE(deleted), "auto",                                   \
        "read files behind S3's delete markers: yes, no, or auto if the others do not suffice",    \
        .words = "auto|yes|no"}

static const struct option_spec restore_options[] = {
    {"in", "FILE", OPTION_TEXT, INPUT(in), "",
        "the backup, or a directory or s3://BUCKET/PREFIX with backups; - is standard input"},
    {"list", NULL, OPTION_SWITCH, RESTORE(list), "",
        "show the times that can be restored, and the flushes and drops"},
    {"at", "TIME", OPTION_TEXT, RESTORE(at), "",
        "the state at this time (RFC 3339, '2026-12-29 10:15 UTC' or '10min ago'); else the "
        "newest"},
    {"before", "ID", OPTION_TEXT, RESTORE(before), "",
        "the last state before this flush or drop of --list"},
    {"cluster", "ID", OPTION_TEXT, RESTORE(cluster), "",
        "which cluster, if --in has backups of several"},
    DELETED_OPTION,
    {"data", "DIR", OPTION_TEXT, INPUT(data), "",
        "the new data directory; must be absent or empty"},
    {"node", "HOST:PORT[,...]", .fallback = "",
        "instead of --data: fill the empty cluster that these nodes belong to; also DURAMEN_NODE",
        .take = operator_take_nodes},
    {"bucket", "NAME", OPTION_NAME, 'b', INPUT(bucket), "",
        "with --node: only this bucket, while the others serve"},
    {"as", "NAME", OPTION_NAME, RESTORE(as), "", "restore that bucket under this name"},
    {"replace", NULL, OPTION_SWITCH, RESTORE(replace), "",
        "replace that bucket's keys, once the restored ones are verified"},
    {"allow-lost-ranges", NULL, OPTION_SWITCH, RESTORE(allow_lost_ranges), "",
        "restore a salvaged backup although some of its ranges are gone"},
    {"allow-older", NULL, OPTION_SWITCH, RESTORE(allow_older), "",
        "accept an older state if the backups lack the one that is asked for"},
    {"allow-empty", NULL, OPTION_SWITCH, RESTORE(allow_empty), "",
        "accept quorum and gossip buckets without keys if no full backup has them"},
    {"allow-partial", NULL, OPTION_SWITCH, RESTORE(allow_partial), "",
        "accept a state that was saved while the cluster was half restored"},
    {"allow-eviction", NULL, OPTION_SWITCH, RESTORE(allow_eviction), "",
        "accept that a quota of the cluster evicts restored keys"},
    BACKUP_KEY_OPTION("the key of an encrypted backup"), LOGIN_OPTIONS,
    {"dry-run", NULL, OPTION_SWITCH, INPUT(dry_run), "",
        "read and check everything, change nothing"},
    {0}};

const struct subcommand cli_restore = {"restore",
    "make a data directory from a backup, or fill a cluster", run_restore, restore_options,
    sizeof(struct restore_input),
    .doc = "Makes a data directory from a backup, which appears only when all of it is on disk, or "
           "fills a running, empty cluster of any size. If that is interrupted, run the same "
           "command again to resume.\v"
           "Examples:\n"
           "  duramen restore --in monday.backup --data ./data\n"
           "  duramen restore --in monday.backup --node db1:7380\n"
           "  duramen restore --in s3://backups/prod --data ./data --at 2026-12-29T10:15:00Z\n"
           "  duramen restore --in /backup --node db1:7380 --bucket 0 --replace --before ID"};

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
                "%s is damaged in %llu places; restore a backup, or see docs/operations/trouble.md",
                path, (unsigned long long)damages);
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
    printf("%s: sound, %llu values and %llu WAL records checked\n", path,
        (unsigned long long)values, (unsigned long long)records);
    return CLI_DONE;
}

static int verify_file(const char *path, const struct encryption_key *key, struct backup_info *info)
{
    char detail[512] = "";
    struct backup_bucket buckets[NODE_BUCKETS_MAX] = {0};
    struct backup_structure structure = {.buckets = buckets};
    struct backup_observer observer = {.ctx = &structure,
        .entries = backup_structure_add,
        .accept = backup_structure_accept,
        .point = &structure.point,
        .buckets = buckets};
    enum err err = place_read(path, key, NULL, observer, info, detail, sizeof detail);
    if (!backup_structure_end(&structure, err, detail, key, info)) return exit_code_of(err);
    salvage_warn(&info->losses);
    if (structure.broken > 0 || structure.orphans > 0)
        return backup_structure_complain(&structure, false);
    return CLI_DONE;
}

/* A lifecycle rule removes deleted versions for good, so a loss counts although they still make up for it. */
static int verify_place(struct restore_input *input)
{
    int code = open_place(input, INT64_MAX);
    if (code == CLI_DONE && input->has_lost_latest) {
        return cli_error(CLI_DAMAGED,
            "the latest backups of %s are deleted, and kept only behind delete markers; `restore` "
            "still reads them, and `verify --deleted yes` checks them",
            input->file);
    }
    if (code != CLI_DONE) return code;
    code = chain_survey(&input->chain, NULL, verify_file);
    if (code == CLI_DAMAGED) deleted_mention(input, true);
    return code;
}

static int run_verify(const struct command_line *line)
{
    struct restore_input *input = line->values;
    const char *path = input->file = line->word_count > 0 ? line->words[0] : input->operator.in;
    if (line->word_count + (input->operator.in != NULL) != 1)
        subcommand_refuse(line,
            "write what to verify: a data directory or a backup file, or a directory or S3 prefix "
            "with backups");
    bool is_local = strcmp(path, "-") != 0 && !s3_is_url(path);
    if (is_local && access(path, F_OK) != 0)
        return cli_error(CLI_FAILED, "%s cannot be opened: %m; %s", path, output_advice(errno));
    if (is_local && is_place(path) && !has_backups(path)) return verify_folder(path);

    struct backup_info info = {0};
    struct encryption_key room;
    input->key = backup_key_read(input->operator.key_file, &room);
    int code = is_place(path) ? verify_place(input) : open_file(input);
    if (code == CLI_DONE && !is_place(path) &&
        (code = verify_file(path, input->key, &info)) == CLI_DONE)
        code = print_backup(input, path, &info, "sound");
    chain_close(&input->chain);
    input->key = NULL;
    return code;
}

static const struct option_spec verify_options[] = {
    {"in", "PLACE", OPTION_TEXT, INPUT(in), "", "what to verify, as for restore"}, DELETED_OPTION,
    BACKUP_KEY_OPTION("the key of an encrypted backup"), {0}};

const struct subcommand cli_verify = {"verify",
    "check every checksum of a stopped node's data directory or of a backup", run_verify,
    verify_options, sizeof(struct restore_input), .usage = "DIR|FILE|s3://BUCKET/PREFIX", 0, 1,
    .doc = "Checks every checksum of a stopped node's data directory, or of a backup (- is "
           "standard input), and the structure of collections. In a data directory it also "
           "compares each search index with its documents. In a directory or "
           "s3://BUCKET/PREFIX with backups it checks all, and that their log has no gap. If there "
           "is damage, each finding is a line on standard error, and the exit code is 3."};

#define _GNU_SOURCE
#include "modules/migration/export.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/file.h"
#include "cli/backup/backup.h"
#include "cli/migration/scratch_node.h"
#include "cli/migration/target.h"

/* duramen export: fetches a backup, and converts it on this machine. */

struct export_input {
    struct operator_input operator;
    enum rdb_target target;
    const char *bucket;
    bool skip, is_for_import;
};

struct download {
    struct rdb_export *conversion;
    const char *failure;
    int fd;
    uint64_t received, written, keys;
    double shown_s;
    struct buffer indexes; /* export_index_commands() */
    char index_file[PATH_MAX];
    bool has_index_file;
};

static void show_progress(struct download *self)
{
    if (!cli_progress_due(&self->shown_s) || !isatty(STDERR_FILENO)) return;
    fprintf(stderr, "%s received, %s written\033[K\r", cli_bytes((double)self->received).text,
        cli_bytes((double)self->written).text);
}

static bool on_body(void *ctx, struct bytes bytes)
{
    struct download *self = ctx;
    self->received += bytes.size;
    show_progress(self);
    return (self->failure = export_add(self->conversion, bytes)) == NULL;
}

static bool write_out(void *ctx, struct bytes bytes)
{
    struct download *self = ctx;
    self->written += bytes.size;
    show_progress(self);
    return file_write_all(self->fd, bytes) == OK;
}

static void print_note(void *ctx, const char *text)
{
    (void)ctx;
    fprintf(stderr, "note: %s\n", text);
}

static bool export_to(struct download *self, struct export_input *input, int fd)
{
    enum { PATIENCE_S = 300 }; /* a backup begins with a checkpoint */
    struct export_config config = {.folder = cli_temporary_folder(),
        .target = input->target,
        .bucket = input->bucket,
        .skips = input->skip,
        .is_for_import = input->is_for_import,
        .write = write_out,
        .note = print_note,
        .ctx = self};
    struct client_request request = {
        .path = "/backup", .patience_s = PATIENCE_S, .on_body = on_body, .ctx = self};
    if (isatty(fd))
        return cli_complain("an RDB file is binary and would garble the terminal; give --out FILE");
    self->fd = fd;
    if ((self->conversion = export_open(&config)) == NULL) return cli_complain("out of memory");
    if (operator_try(&input->operator, &request) == OK) {
        self->failure = export_finish(self->conversion, &self->keys);
        struct bytes commands = export_index_commands(self->conversion);
        if (commands.size > 0 && buffer_append(&self->indexes, commands.at, commands.size) != OK)
            self->failure = "out of memory";
    } else if (self->failure == NULL) {
        self->failure = request.detail;
    }
    if (isatty(STDERR_FILENO)) fputs("\033[K", stderr);
    bool done = self->failure == NULL || cli_fail(request.code, "%s", self->failure) == CLI_DONE;
    self->failure = NULL;
    export_close(self->conversion);
    buffer_deinit(&request.answer);
    /* pipes and most devices know no sync */
    return done &&
        (fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP ||
            cli_complain("%s cannot be synced: %m; check its disk", input->operator.out));
}

bool export_for_import(const struct operator_input *access, int fd)
{
    struct export_input input = {
        .operator = *access, .target = RDB_FOR_REDIS_8, .is_for_import = true};
    input.operator.out = cli_temporary_folder();
    struct download self = {0};
    bool done = export_to(&self, &input, fd);
    buffer_deinit(&self.indexes);
    return done;
}

static bool save_indexes(struct download *self, const char *out)
{
    char *path = self->index_file, temporary[sizeof self->index_file + sizeof ".partial"];
    struct partial partial;
    if (snprintf(path, PATH_MAX, "%s.indexes", out) >= PATH_MAX)
        return cli_complain("the path of --out is too long");
    (void)snprintf(temporary, sizeof temporary, "%s.partial", path);
    if (self->indexes.size == 0) {
        if (access(path, F_OK) == 0)
            fprintf(stderr, "note: there is no search index, so %s is not of this export\n", path);
        return true;
    }
    if (!partial_open(&partial, temporary)) return false;
    bool is_written = ftruncate(partial.fd, 0) == 0 &&
        file_write_all(partial.fd, buffer_view(&self->indexes)) == OK && fsync(partial.fd) == 0;
    self->has_index_file = is_written ? partial_rename(&partial, path)
                                      : cli_complain("%s cannot be written: %m", temporary);
    partial_close(&partial);
    return self->has_index_file;
}

static bool export_to_path(struct download *self, struct export_input *input)
{
    char *path, *temporary;
    struct partial partial;
    bool done = false;
    enum backup_place place = backup_judge_place(input->operator.out, &path);
    int fd = place == PLACE_STREAM ? backup_open_stream(input->operator.out) : -1;
    if (fd >= 0) {
        done = export_to(self, input, fd);
        close(fd);
    } else if (place == PLACE_FILE && asprintf(&temporary, "%s.partial", path) >= 0) {
        if (partial_open(&partial, temporary)) {
            done = (ftruncate(partial.fd, 0) == 0 ||
                       cli_complain("%s cannot be written: %m", temporary)) &&
                export_to(self, input, partial.fd) && save_indexes(self, input->operator.out) &&
                partial_rename(&partial, path);
            partial_close(&partial);
        }
        free(temporary);
    }
    free(path);
    return done;
}

static void note_indexes(const struct download *self)
{
    if (self->has_index_file) {
        fprintf(stderr,
            "note: %s has the commands that create the search indexes; send them to Redis with "
            "`redis-cli --pipe`. `duramen import` finds the indexes in the RDB file\n",
            self->index_file);
    } else {
        fputs("note: only `duramen import` finds the search indexes in this RDB file; for Redis, "
              "give --out a regular file, which gets a second one with their commands\n",
            stderr);
    }
}

static int run_export(const struct command_line *line)
{
    struct export_input *input = line->values;
    struct download self = {.shown_s = cli_now_s()};
    struct stat status;
    const char *out = input->operator.out;
    if (out == NULL || (stat(out, &status) == 0 && S_ISDIR(status.st_mode)))
        subcommand_refuse(line, "name the RDB file with --out FILE");
    bool is_standard = strcmp(out, "-") == 0;
    if (is_standard && output_json())
        subcommand_refuse(line, "--out - and --json both want standard output; leave one out");
    if (!is_standard) backup_stop_catch(false);
    bool done = is_standard ? export_to(&self, input, STDOUT_FILENO) : export_to_path(&self, input);
    if (done && self.indexes.size > 0) note_indexes(&self);
    buffer_deinit(&self.indexes);
    if (!done || is_standard) return done ? CLI_DONE : CLI_FAILED;
    if (output_json()) {
        return result_print(json_pack("{so sI sI so*}", "file", result_text(out), "keys",
            (json_int_t)self.keys, "bytes", (json_int_t)self.written, "index_file",
            self.has_index_file ? result_text(self.index_file) : NULL));
    }
    printf(
        "%s: %s keys, %s\n", out, figure_of(self.keys).text, cli_bytes((double)self.written).text);
    return CLI_DONE;
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"out", "FILE", OPTION_PATH, INPUT(out), "", "the RDB file; - is standard output"},
    {"for", "SERVER", OPTION_CHOICE, OPTION_FIELD(struct export_input, target), "any",
        "redis-7, redis-8, redis-8.0 or valkey: needed for hash fields that expire, which redis-7 "
        "makes "
        "permanent",
        .words = "any|redis-7|redis-8|valkey|redis-8.0"},
    {"skip-unsupported", NULL, OPTION_SWITCH, OPTION_FIELD(struct export_input, skip), "",
        "leave out the libraries and types that the server cannot load, and name them"},
    {"bucket", "NAME", OPTION_TEXT, 'b', OPTION_FIELD(struct export_input, bucket), "",
        "only this bucket, as database 0"},
    {0}};

const struct subcommand cli_export = {"export", "write all data as an RDB file for Redis or Valkey",
    run_export, options, sizeof(struct export_input),
    .doc = "Writes the keys and functions of one moment as an RDB file, which Redis 7, Redis 8 and "
           "Valkey load. Named buckets become the databases that are free. The commands that "
           "create search indexes go to FILE.indexes. It needs space for a copy of the data in "
           "TMPDIR.\v"
           "Examples:\n"
           "  duramen export --out dump.rdb"};

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/file.h"
#include "base/text.h"
#include "cli/common/result.h"
#include "cli/migration/load.h"
#include "cli/migration/scratch_node.h"
#include "cli/migration/unpack.h"
#include "commands/families.h"

/* duramen import. Files are read twice, so that a bad one changes nothing. Of a pipe, the first pass reads only
 * the beginning, which is kept in memory.
 *
 * The keys of an RDB file go to open buckets with any layout. The record notes the file and its buckets, so that the
 * same file may be loaded again after an interruption. Commands need locked buckets, which a new run empties. With
 * --merge they are first turned into an RDB file. */

enum { IDLE_MS = 200, MANIFEST_MAX = 1 << 20, EOF_MARK_SIZE = 40 };
enum { HEAD_KEYS = 1024, HEAD_BYTES = 32 << 20 }; /* of a pipe: enough for load_is_of_shard() */

struct import_input {
    struct operator_input operator;
    bool skip, merge, allow_eviction;
};

struct import_position {
    uint64_t fingerprint;
    struct bucket_set buckets; /* 0.8.0 has written only the first bytes */
};

struct part {
    char *path; /* NULL: a temporary file */
    int fd;
    bool is_base; /* of an append-only folder, so it must be whole */
};

struct import {
    struct loader loader; /* first */
    const struct import_input *input;
    const char *name;
    struct target target;
    ARRAY(struct part) parts;
    int fd; /* of the current one */
    struct unpacker unpacker;
    struct buffer head; /* of a pipe */
    bool is_pipe, is_last_pass, has_begun;
    bool is_shard; /* load_is_of_shard(), in the first pass */
    struct import_position position;
    struct overlap overlap;
    struct bucket_set prepared;
    uint64_t before[DATABASES_MAX]; /* their keys at that time */
    uint64_t done, total; /* bytes */
    double began_s, shown_s;
    struct {
        uint64_t commands, expired, skipped;
        double seconds;
    } converted; /* by convert_commands() */
};

/* ---- the files ---- */

static bool add_part(struct import *self, const char *folder, const char *name, bool is_base)
{
    struct stat status;
    struct part part = {.fd = STDIN_FILENO, .is_base = is_base};
    bool is_standard = folder[0] == '\0' && strcmp(name, "-") == 0;
    if (!ARRAY_ROOM(&self->parts, 1) ||
        asprintf(&part.path, "%s%s%s", folder, folder[0] != '\0' ? "/" : "",
            is_standard ? self->name : name) < 0)
        return cli_complain("out of memory");
    if (!is_standard) part.fd = open(part.path, O_RDONLY | O_CLOEXEC);
    for (size_t i = 0; i < 2 && part.fd < 0 && errno == ENOENT && folder[0] != '\0'; i++) {
        char packed[PATH_MAX];
        snprintf(packed, sizeof packed, "%s.%s", part.path, i == 0 ? "gz" : "zst");
        part.fd = open(packed, O_RDONLY | O_CLOEXEC);
    }
    size_t place = is_base ? 0 : self->parts.count;
    memmove(self->parts.at + place + 1, self->parts.at + place,
        (self->parts.count++ - place) * sizeof part);
    self->parts.at[place] = part;
    if (part.fd < 0 || fstat(part.fd, &status) != 0)
        return cli_complain("%s cannot be opened: %m; check its name and permissions", part.path);
    self->is_pipe = self->is_pipe || !S_ISREG(status.st_mode) || lseek(part.fd, 0, SEEK_CUR) != 0;
    self->total += (uint64_t)status.st_size;
    return true;
}

/* Each line has pairs of words, quoted as in an inline command: file NAME seq 2 type b|i|h. */
static bool add_listed_parts(struct import *self, const char *folder, struct bytes manifest)
{
    const struct resp_limits limits = {.arguments_max = 64,
        .bulk_max = PATH_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = RESP_INLINE_MAX};
    struct resp_parser parser;
    bool sound = true, opened = true;
    resp_parser_init(&parser);
    for (size_t size = 0; manifest.size > 0 && sound && opened;
        manifest = bytes_skip(manifest, size)) {
        char name[NAME_MAX + 1] = "", type[3] = "";
        const struct bytes *argv;
        const char *error;
        uint32_t argc;
        sound = resp_parse(&parser, &limits, manifest, &size, &argc, &argv, &error) == RESP_COMMAND;
        if (!sound || argc == 0 || manifest.at[0] == '#') continue;
        for (uint32_t i = 0; i + 1 < argc; i += 2) {
            if (bytes_is_word(argv[i], "file")) text_copy(name, sizeof name, argv[i + 1]);
            if (bytes_is_word(argv[i], "type")) text_copy(type, sizeof type, argv[i + 1]);
        }
        sound = name[0] != '\0' && strchr(name, '/') == NULL && option_word("b|i|h", type) >= 0;
        if (sound && type[0] != 'h') opened = add_part(self, folder, name, type[0] == 'b');
    }
    resp_parser_deinit(&parser);
    return opened &&
        ((sound && self->parts.count > 0) ||
            load_damaged(&self->loader, "its manifest is malformed") == OK);
}

static bool is_manifest_with(const char *name, const char *endings)
{
    const char *ending = NULL;
    for (const char *at = name; (at = strstr(at, ".manifest")) != NULL; at++)
        ending = at;
    return ending != NULL && option_word(endings, ending) >= 0 && strncmp(name, "temp-", 5) != 0;
}

static int is_manifest(const struct dirent *entry)
{
    return is_manifest_with(entry->d_name, ".manifest");
}

static int is_packed_manifest(const struct dirent *entry)
{
    return is_manifest_with(entry->d_name, ".manifest.gz|.manifest.zst");
}

static enum err read_descriptor(void *fd, void *at, size_t capacity, size_t *size_out)
{
    return file_read_all(*(int *)fd, at, capacity, size_out);
}

static bool read_manifest(struct import *self, const char *path, char *at, size_t *size_out)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (fd < 0) return cli_complain("%s cannot be read: %m; check its permissions", path);
    struct unpacker unpacker = {.raw = {.read = read_descriptor, .ctx = &fd}};
    enum err err = OK;
    *size_out = 0;
    for (size_t got = 1; err == OK && got > 0 && *size_out < MANIFEST_MAX; *size_out += got)
        err = unpacker_read(&unpacker, at + *size_out, MANIFEST_MAX - *size_out, &got);
    unpacker_deinit(&unpacker);
    close(fd);
    if (unpacker.damage != NULL)
        return load_damaged(&self->loader, "its manifest cannot be decompressed") == OK;
    return err == OK || cli_complain("%s cannot be read: %s", path, err_text(err));
}

static bool find_parts(struct import *self, const char *path)
{
    static char manifest[MANIFEST_MAX];
    char file[2 * PATH_MAX] = "";
    struct dirent **entries;
    size_t size = 0;
    int count = scandir(path, &entries, is_manifest, NULL);
    if (count == 0) {
        free(entries);
        count = scandir(path, &entries, is_packed_manifest, NULL);
    }
    if (count < 0) return add_part(self, "", path, false);
    if (count == 1) snprintf(file, sizeof file, "%s/%s", path, entries[0]->d_name);
    for (int i = 0; i < count; i++)
        free(entries[i]);
    free(entries);
    if (count != 1) {
        return cli_complain(
            "%s has %d manifests; name an RDB file, or Redis' appendonlydir, which has one", path,
            count);
    }
    self->loader.keeps_expired = true;
    return read_manifest(self, file, manifest, &size) &&
        add_listed_parts(self, path, bytes_of(manifest, size));
}

static void close_parts(struct import *self)
{
    for (size_t i = 0; i < self->parts.count; i++) {
        if (self->parts.at[i].fd > STDIN_FILENO) close(self->parts.at[i].fd);
        free(self->parts.at[i].path);
    }
    self->parts.count = 0;
}

static void show_progress(struct import *self)
{
    enum { LOG_EVERY_S = 5 };
    double seconds = cli_now_s() - self->began_s, done = (double)self->done;
    double part = self->is_pipe || self->done >= self->total ? 0 : done / (double)self->total;
    bool is_terminal = isatty(STDERR_FILENO) != 0;
    if ((!is_terminal && cli_now_s() - self->shown_s < LOG_EVERY_S) ||
        !cli_progress_due(&self->shown_s))
        return;
    if (is_terminal && part > 0 && self->is_last_pass) {
        cli_bar(part, done, seconds, seconds * (1 - part) / part);
    } else {
        fprintf(stderr, "%s %s%s%s", self->loader.target != NULL ? "loaded" : "checked",
            cli_bytes(done).text, part > 0 ? " of " : "",
            part > 0 ? cli_bytes((double)self->total).text : "");
    }
    fputs(is_terminal ? "\033[K\r" : "\n", stderr);
}

/* ERR_GAP: the first pass has seen enough of a pipe. */
static enum err read_raw(void *ctx, void *at, size_t capacity, size_t *size_out)
{
    struct import *self = ctx;
    bool keeps = self->is_pipe && !self->is_last_pass;
    struct bytes head = buffer_view(&self->head);
    if (keeps &&
        (self->loader.keeps_expired || head.size >= HEAD_BYTES ||
            count_all(&self->loader) >= HEAD_KEYS))
        return ERR_GAP;
    if (!keeps && head.size > 0) {
        self->done += *size_out = head.size < capacity ? head.size : capacity;
        memcpy(at, head.at, *size_out);
        buffer_consume(&self->head, *size_out);
        return OK;
    }
    struct pollfd wanted = {.fd = self->fd, .events = POLLIN};
    for (bool is_ready = false; !is_ready;) {
        is_ready = poll(&wanted, 1, IDLE_MS) > 0;
        bool is_due = self->has_begun && cli_now_s() - self->target.stored_s >= 1;
        if (migration_interrupted || (is_due && !target_commit(&self->target))) return ERR_CLOSED;
    }
    ssize_t size = read(self->fd, at, capacity);
    if (size < 0)
        cli_complain("%s cannot be read: %m; check the file and its disk", self->loader.name);
    if (size < 0) return ERR_CLOSED;
    self->done += *size_out = (size_t)size;
    show_progress(self);
    if (keeps) codec_put_bytes(&self->head, bytes_of(at, *size_out));
    return self->head.failed ? ERR_NOMEM : OK;
}

static enum err read_part(void *ctx, void *at, size_t capacity, size_t *size_out)
{
    struct import *self = ctx;
    enum err err = unpacker_read(&self->unpacker, at, capacity, size_out);
    return err == ERR_CORRUPT ? load_damaged(&self->loader, self->unpacker.damage) : err;
}

/* ---- the cluster ---- */

static bool is_resumed(const struct import *self, uint64_t bucket)
{
    return !self->loader.keeps_expired && self->position.fingerprint == self->loader.fingerprint &&
        bucket_set_has(&self->position.buckets, (uint16_t)bucket);
}

static bool check_bucket(struct import *self, uint64_t bucket)
{
    if (self->input->merge || is_resumed(self, bucket))
        return target_count_keys(&self->target, bucket, &self->before[bucket]);
    return target_check_empty(&self->target, bucket, ", or add to it with --merge");
}

static bool read_position(void *ctx)
{
    struct import *self = ctx;
    const struct migration *state = &self->target.state;
    self->position = (struct import_position){0};
    if (state->phase == MIGRATION_IMPORTING && state->position.size <= sizeof self->position)
        memcpy(&self->position, state->position.at, state->position.size);
    return state->phase <= MIGRATION_IMPORTING ||
        cli_complain("the cluster follows %.*s; end that first, with `duramen follow --promote` or "
                     "`--cancel`",
            (int)state->source.size, state->source.at);
}

static bool open_target(struct import *self, struct operator_input *input)
{
    if (!target_open(&self->target, input)) return false;
    self->target.advice = "fix that, and run this command again";
    self->target.recover = self->input->skip ? skip_refused : NULL;
    self->target.ctx = &self->loader;
    return read_position(self);
}

static bool begin(struct import *self)
{
    struct target *target = &self->target;
    if (!target_claim(target, read_position, self)) return false;
    if (!bucket_set_is_empty(&target->state.locked) && !target_clear(target)) return false;
    if (self->position.fingerprint != self->loader.fingerprint)
        self->position = (struct import_position){.fingerprint = self->loader.fingerprint};
    target->state = (struct migration){.phase = MIGRATION_IMPORTING,
        .running = true,
        .stamp = target->state.stamp,
        .source = bytes_of_text(self->name),
        .position = bytes_of(&self->position, sizeof self->position)};
    target->locks = self->loader.keeps_expired;
    if (!target->locks) count_note_flushes(&self->loader);
    return self->has_begun = target_commit(target);
}

static bool prepare(struct loader *loader, uint64_t bucket)
{
    struct import *self = (struct import *)loader;
    if (!self->has_begun && !begin(self)) return false;
    if (bucket == DATABASES_MAX || bucket_set_has(&self->prepared, (uint16_t)bucket)) return true;
    bucket_set_add(&self->prepared, (uint16_t)bucket);
    if (!check_bucket(self, bucket)) return false;
    if (self->target.locks) return target_lock(&self->target, bucket);
    /* programs of a standalone Redis need one range, and gathering costs nothing while the bucket is empty */
    if (self->before[bucket] == 0 && !self->is_shard && !target_gather(&self->target, bucket))
        return false;
    bucket_set_add(&self->position.buckets, (uint16_t)bucket);
    return count_note_evictions(loader, bucket) && target_commit(&self->target);
}

/* After a failure. Keys of an RDB file are whole, and stay; half of the commands would be a state of no use. */
static void abandon(struct import *self)
{
    struct target *target = &self->target;
    if (!self->has_begun) return;
    target->state.running = false;
    bool has_keys = !target->locks && !bucket_set_is_empty(&self->position.buckets);
    bool is_stored = !target->fenced && !target->is_lost &&
        (has_keys ? target_commit(target) : target_clear(target) && target_finish(target));
    if (has_keys) {
        fprintf(stderr, "the keys that were loaded so far stay; %s replaces them\n",
            self->loader.is_damaged ? "importing an intact copy with --merge"
                                    : "importing the same file again");
    } else if (!is_stored && !bucket_set_is_empty(&target->state.locked)) {
        fputs("the buckets may stay locked until the next import, or `duramen follow --cancel`\n",
            stderr);
    }
    if (self->loader.libraries.table.count > 0)
        fputs("the libraries that were loaded so far stay\n", stderr);
}

/* ---- reading ---- */

static enum err read_commands(struct import *self, struct replay *replay, bool may_be_cut)
{
    struct loader *loader = &self->loader;
    enum err err;
    if (self->has_begun && !self->target.locks) {
        cli_complain("%s has commands after an RDB file; import it from a file, not from a pipe",
            loader->name);
        return ERR_CLOSED;
    }
    loader->keeps_expired = true;
    if (!load_use(loader, DATABASES_MAX)) return ERR_CLOSED;
    replay_begin(replay, (struct stream_mark){.offset = replay->input.offset});
    while ((err = replay_next(replay)) == OK)
        continue;
    uint64_t left =
        replay->input.offset + buffer_view(&replay->input.buffer).size - replay->complete;
    if (err != ERR_TRUNCATED) return err;
    if (replay->is_split) {
        return load_damaged(loader,
            "it is cut off within a large transaction, which `redis-check-aof --fix` removes");
    }
    if (left > 0 && (!may_be_cut || (replay->complete == 0 && self->parts.count == 1)))
        return load_damaged(loader, "it is cut off within a command");
    if (left > 0 && self->is_last_pass) {
        fprintf(stderr,
            "%s is cut off in its last command or transaction; those %llu bytes are left out, as "
            "Redis does\n",
            loader->name, (unsigned long long)left);
    }
    return OK;
}

/* Returns in *start_out the next `size` bytes, or fewer at the end. */
static enum err peek(struct rdb_input *input, size_t size, struct bytes *start_out)
{
    enum err err = rdb_input_need(input, size);
    *start_out = buffer_view(&input->buffer);
    return err == ERR_TRUNCATED ? OK : err;
}

static enum err read_file(struct import *self, struct replay *replay, bool may_be_cut)
{
    struct loader *loader = &self->loader;
    struct bytes start;
    TRY(peek(&replay->input, RDB_HEADER_SIZE, &start));
    bool is_rdb = rdb_is_file(start);
    if (is_rdb) {
        TRY(load_rdb(loader, &replay->input));
        if (self->has_begun &&
            !(target_commit(&self->target) && count_verify(loader, self->before)))
            return ERR_CLOSED;
        TRY(peek(&replay->input, EOF_MARK_SIZE + 1, &start));
    }
    if (start.size > 0 && (start.at[0] == '*' || start.at[0] == '#'))
        return read_commands(self, replay, may_be_cut);
    /* `redis-cli --rdb -` leaves the mark that ends a transfer */
    if (start.size == 0 ? is_rdb || self->parts.count > 1 : is_rdb && start.size == EOF_MARK_SIZE)
        return OK;
    if (is_rdb) return load_damaged(loader, "other bytes follow the end of its data");
    if (bytes_have_prefix(start, bytes_of_text("VCS"))) {
        cli_complain("%s is compressed by Valkey's `rdbcompression lz4`; unpack it with "
                     "`tail -c +8 FILE | lz4 -d`, or save it with `rdbcompression yes`",
            loader->name);
        return ERR_CLOSED;
    }
    cli_complain("%s is neither an RDB file nor an append-only file; unpack it if it is "
                 "compressed, and use `duramen restore` for a backup of Duramen",
        loader->name);
    return ERR_CLOSED;
}

static bool run_pass(struct import *self, struct target *target)
{
    bool is_dry = self->input->operator.dry_run;
    enum err err = OK;
    load_deinit(&self->loader);
    buffer_deinit(&self->overlap.request);
    if (target == NULL) self->overlap = (struct overlap){.target = &self->target};
    self->loader = (struct loader){.target = target,
        .databases = self->target.databases != 0 ? self->target.databases : NODE_BUCKETS_NUMBERED,
        .lists = is_dry,
        .skips = self->input->skip,
        .overlap = self->input->merge && self->target.databases != 0 ? &self->overlap : NULL,
        .may_evict = self->input->allow_eviction,
        .keeps_expired = self->loader.keeps_expired,
        .prepare = prepare};
    self->is_last_pass = target != NULL || is_dry;
    self->done = 0;
    self->began_s = self->shown_s = cli_now_s();
    for (size_t i = 0; i < self->parts.count && err == OK; i++) {
        const struct part *part = &self->parts.at[i];
        struct replay replay = {.loader = &self->loader, .input = {.read = read_part, .ctx = self}};
        self->loader.name = part->path != NULL ? part->path : self->name;
        self->fd = part->fd;
        self->unpacker = (struct unpacker){.raw = {.read = read_raw, .ctx = self}};
        if (!self->is_pipe) (void)lseek(part->fd, 0, SEEK_SET);
        err = read_file(self, &replay, i + 1 == self->parts.count && !part->is_base);
        replay_deinit(&replay);
        unpacker_deinit(&self->unpacker);
    }
    if (isatty(STDERR_FILENO)) fputs("\033[K", stderr);
    self->loader.name = self->name;
    if (target == NULL && load_is_of_shard(&self->loader)) self->is_shard = true;
    return err == OK || err == ERR_GAP || (err != ERR_CLOSED && cli_complain("%s", err_text(err)));
}

/* ---- the command ---- */

/* The last pass. Commands change the numbers of keys, so those are counted in the cluster. */
static bool load(struct import *self)
{
    struct target *target = &self->target;
    if (!run_pass(self, target)) return false;
    if (!self->has_begun) return true;
    if (!target_commit(target)) return false;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        if (target_has_locked(target, bucket) &&
            !(target_count_keys(target, bucket, &self->loader.counts[bucket].keys) &&
                count_check_quota(&self->loader, target, bucket)))
            return false;
    }
    if (target->locks) count_note_flushes(&self->loader);
    if (!target_finish(target)) return false;
    self->has_begun = false;
    return count_result(&self->loader) ||
        cli_complain("the import is complete, but its keys could not be counted");
}

static uint64_t count_skipped(const struct import *self)
{
    return self->converted.skipped + self->loader.skipped_others + self->loader.skipped.table.count;
}

/* Replaces the input with an RDB file of the keys that its commands leave, and makes the first pass over that. */
static bool convert_commands(struct import *self, struct operator_input *cluster)
{
    struct scratch_node node;
    uint64_t databases = self->target.databases;
    int fd = file_open_temporary(cli_temporary_folder());
    if (fd < 0)
        return cli_complain("no file can be created in %s: %m; set TMPDIR", cli_temporary_folder());
    target_close(&self->target);
    bool done = scratch_node_start(&node, databases) && open_target(self, &node.access);
    self->target.advice =
        "that is the temporary node of --merge, in TMPDIR; the cluster is unchanged";
    done = done && load(self) && export_for_import(&node.access, fd);
    target_close(&self->target);
    scratch_node_stop(&node);
    self->converted.commands = self->loader.commands;
    self->converted.expired = self->loader.expired;
    self->converted.skipped = count_skipped(self);
    self->converted.seconds = cli_now_s() - self->began_s;
    close_parts(self);
    self->parts.at[self->parts.count++] = (struct part){.fd = fd};
    self->total = (uint64_t)lseek(fd, 0, SEEK_END);
    self->prepared = (struct bucket_set){0};
    self->has_begun = self->is_pipe = self->loader.keeps_expired = false;
    return done && open_target(self, cluster) && run_pass(self, NULL);
}

static bool import_all(struct import *self, const struct command_line *line)
{
    struct import_input *input = line->values;
    bool is_dry = input->operator.dry_run, connects = !is_dry || subcommand_given(line, "node");
    if (!find_parts(self, line->words[0]) || (connects && !open_target(self, &input->operator)))
        return false;
    if (!run_pass(self, NULL)) return false;
    if (input->merge && self->loader.keeps_expired && !is_dry &&
        !convert_commands(self, &input->operator))
        return false;
    if (self->loader.unsupported > 0 && !input->skip) {
        return cli_complain("%llu keys or commands of %s do not fit; remove them at the source, or "
                            "leave them out with --skip-unsupported",
            (unsigned long long)self->loader.unsupported, self->name);
    }
    /* the first pass may have taken long */
    if (connects && !(target_read(&self->target, true) && read_position(self))) return false;
    for (uint64_t bucket = 0; connects && bucket < DATABASES_MAX; bucket++) {
        if (!bucket_set_has(&self->loader.buckets, (uint16_t)bucket)) continue;
        if (!check_bucket(self, bucket) ||
            (!self->loader.keeps_expired &&
                !count_check_quota(&self->loader, &self->target, bucket)))
            return false;
    }
    return is_dry || load(self);
}

static int print_result(const struct import *self)
{
    const struct loader *loader = &self->loader;
    bool is_dry = self->input->operator.dry_run;
    json_t *buckets = json_object();
    json_int_t keys = 0;
    uint64_t commands = loader->commands + self->converted.commands;
    uint64_t expired = loader->expired + self->converted.expired;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        json_int_t count = (json_int_t)loader->counts[bucket].keys;
        if (count > 0) json_object_set_new(buckets, figure_of(bucket).text, json_integer(count));
        if (count > 0 && !output_json())
            printf("bucket %-2s %lld keys\n", figure_of(bucket).text, count);
        keys += count;
    }
    if (output_json()) {
        return result_print(json_pack("{sb sI so sI sI sI sI}", "dry_run", is_dry, "keys", keys,
            "buckets", buckets, "commands", (json_int_t)commands, "libraries",
            (json_int_t)loader->libraries.table.count, "expired", (json_int_t)expired, "skipped",
            (json_int_t)count_skipped(self)));
    }
    json_decref(buckets);
    printf("%s %lld keys", is_dry ? "would import" : "imported", keys);
    if (is_dry && loader->commands > 0) printf(" and those that its commands write");
    if (!is_dry) {
        printf(" in %.1f s", cli_now_s() - self->began_s + self->converted.seconds);
        if (loader->found != (uint64_t)keys)
            printf("; their buckets have %s", figure_of(loader->found).text);
        printf(", counted in the cluster");
    }
    printf("; commands: %s, libraries: %s, expired: %s, skipped: %s\n", figure_of(commands).text,
        figure_of(loader->libraries.table.count).text, figure_of(expired).text,
        figure_of(count_skipped(self)).text);
    return CLI_DONE;
}

static int run_import(const struct command_line *line)
{
    const char *name = strcmp(line->words[0], "-") == 0 ? "standard input" : line->words[0];
    struct import self = {.loader.name = name, .input = line->values, .name = name};
    commands_register();
    bool done = import_all(&self, line);
    if (!done) abandon(&self);
    if (!done && migration_interrupted)
        cli_complain("the import was interrupted; run the same command again");
    int code = done ? print_result(&self) : self.loader.is_damaged ? CLI_DAMAGED : CLI_FAILED;
    close_parts(&self);
    load_deinit(&self.loader);
    buffer_deinit(&self.head);
    buffer_deinit(&self.overlap.request);
    free(self.parts.at);
    target_close(&self.target);
    return code;
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"dry-run", NULL, OPTION_SWITCH, INPUT(dry_run), "",
        "change nothing, and list what would not fit"},
    {"skip-unsupported", NULL, OPTION_SWITCH, OPTION_FIELD(struct import_input, skip), "",
        "leave out the keys that do not fit, and name them"},
    {"merge", NULL, OPTION_SWITCH, OPTION_FIELD(struct import_input, merge), "",
        "load into buckets that have keys, replacing those with the same name"},
    {"allow-eviction", NULL, OPTION_SWITCH, OPTION_FIELD(struct import_input, allow_eviction), "",
        "succeed even if the quota of a bucket evicts keys"},
    {0}};

const struct subcommand cli_import = {"import",
    "load an RDB file or append-only file of Redis or Valkey", run_import, options,
    sizeof(struct import_input), "FILE|DIR|-", 1, 1,
    .missing = "name an RDB file, an append-only file or directory, or - for standard input",
    .doc = "Loads an RDB file, an append-only file or an append-only directory into a running "
           "cluster. Files may be compressed with gzip or zstd. Each database goes to the bucket "
           "with its number, which must be empty. After an interruption, run it again.\v"
           "Examples:\n"
           "  duramen import dump.rdb --dry-run\n"
           "  duramen import /var/lib/redis/appendonlydir"};

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/file.h"
#include "base/text.h"
#include "storage/archive/backup.h"
#include "storage/engine/engine.h"
#include "storage/engine/kv_check.h"
#include "storage/folder/folder.h"
#include "storage/folder/folder_guard.h"
#include "storage/kv/engine_meta.h"
#include "storage/range_meta.h"
#include "storage/runs/kv_runs.h"

/* LMDB walks pages as it finds them: on a damaged file it may abort, fault, or follow a page into a circle. The
 * walk is therefore done by a forked child that reports through a pipe, one line each:
 *
 *   M applied promised segment absent store   what the meta database says, before anything else
 *   P range values                            it is alive, and where
 *   A                                         it is alive
 *   F sentence                                a damage
 *   N                                         it is of a newer version
 *   U sentence                                something could not be checked, which is no damage
 *   D values                                  it came to the end
 *
 * A child that ends without D met a page that LMDB cannot read: that is a finding as well, and so is one
 * that says nothing for minutes. The log needs no such care: its reader is ours and takes every
 * byte for hostile. It is checked after the store, because the store knows where it begins. */

enum { SILENCE_MS = 180000, LINE_MAX_SIZE = 2048 };

struct walk {
    int out;
    const struct kv_ops *ops;
    struct kv_read *read;
    uint32_t ranges; /* highest id */
    bool grown; /* the last is the node's own: the identity does not count it */
    uint64_t values;
    const struct range_checker *checker;
    struct range_check structure;
    uint32_t data_ranges;
    uint16_t range; /* that `structure` is of; 0: none yet */
    bool checks; /* `structure` has got all of that range so far */
    int64_t time_ms; /* of that range */
    uint32_t broken;
};

/* ---- in the child */

__attribute__((format(printf, 2, 3))) static void say(struct walk *walk, const char *format, ...)
{
    char line[LINE_MAX_SIZE];
    va_list arguments;
    va_start(arguments, format);
    int size = vsnprintf(line, sizeof line - 1, format, arguments);
    va_end(arguments);
    if (size >= (int)sizeof line - 1) size = (int)sizeof line - 2;
    line[size] = '\n';
    if (file_write_all(walk->out, bytes_of(line, (size_t)size + 1)) != OK) _exit(1);
}

static uint64_t meta_number(struct walk *walk, const char *name, size_t size)
{
    uint64_t number;
    if (meta_get_number(walk->ops, walk->read, name, size, &number) != OK)
        say(walk, "F db/data.mdb: its metadata (%s) is damaged", name);
    return number;
}

static void walk_meta(struct walk *walk)
{
    char store[33] = "-";
    struct bytes value;
    if (walk->ops->meta_get(walk->read, META_STORE, &value) == OK && value.size == 16) {
        bytes_hex(value, store);
        uint64_t ranges = meta_number(walk, META_RANGES, 4);
        /* the start that has added the last one may have ended before it could say so */
        bool adding = walk->grown && ranges == walk->ranges;
        if (ranges != walk->ranges + 1 && !adding)
            say(walk, "F db/data.mdb: it has %" PRIu64 " ranges, but the identity file says %u",
                ranges - 1 - walk->grown, walk->ranges - walk->grown);
    }
    uint64_t applied = meta_number(walk, META_APPLIED, 8);
    uint64_t promised = meta_number(walk, META_PROMISED, 8);
    uint64_t segment = meta_number(walk, META_SEGMENT, 8);
    say(walk, "M %" PRIu64 " %" PRIu64 " %" PRIu64 " %" PRIu64 " %s", applied, promised, segment,
        meta_number(walk, META_LOG_ABSENT, 1), store);
}

/* A range must not have values of entries that its meta knows nothing of. */
static void check_range_meta(struct walk *walk, uint32_t range, uint64_t version)
{
    struct range_meta meta;
    enum err err = meta_get_range(walk->ops, walk->read, range, &meta);
    if (err == ERR_NOT_FOUND) return;
    if (err == ERR_MISMATCH) {
        say(walk, "N");
    } else if (err != OK) {
        say(walk, "F db/data.mdb: range %u: its metadata cannot be read: %s", range, err_text(err));
    }
    if (err != OK) return;
    uint64_t most = meta.whole_from > meta.index ? meta.whole_from : meta.index;
    if (version > most && (meta.flags & RANGE_META_INSTALLING) == 0)
        say(walk,
            "F db/data.mdb: range %u has a value of entry %" PRIu64
            ", but says that it has entries up to %" PRIu64,
            range, version, most);
}

static void on_finding(void *ctx, bool missing, const char *sentence)
{
    struct walk *walk = ctx;
    (void)missing;
    walk->checks = false; /* what cannot be read would be reported again, as missing */
    say(walk, "F db/data.mdb: %s", sentence);
}

static void on_broken(void *ctx, const struct range_finding *finding)
{
    struct walk *walk = ctx;
    char text[RANGE_FINDING_TEXT_SIZE];
    if (walk->broken++ < KV_CHECK_FINDINGS_MAX)
        say(walk, "F db/data.mdb: %s", range_finding_text(finding, walk->range, text));
}

static void begin_structure(struct walk *walk, uint16_t range)
{
    struct range_meta meta;
    (void)walk->checker->end(&walk->structure, false);
    walk->range = range;
    walk->checks = meta_get_range(walk->ops, walk->read, range, &meta) == OK;
    walk->time_ms = walk->checks ? meta.time_ms : 0;
    if (!walk->checks || range_meta_is_exact(&meta)) return;
    walk->checks = false;
    say(walk,
        "U note: the node was stopped during a checkpoint or a snapshot, so the structure of "
        "collections was not checked in all ranges, nor were their search indexes");
}

static void on_damaged_value(void *ctx, uint16_t range, struct bytes key)
{
    struct walk *walk = ctx;
    (void)key;
    walk->range = range; /* it may be the first of its range */
}

static void on_value(void *ctx, uint16_t range, struct bytes key, const struct value *value)
{
    struct walk *walk = ctx;
    if (walk->checker == NULL || range == 0 || range > walk->data_ranges) return;
    if (range != walk->range) begin_structure(walk, range);
    if (walk->checks) walk->checker->add(&walk->structure, key, value);
}

static bool on_compared(void *ctx)
{
    say(ctx, "A");
    return true;
}

static void on_range(void *ctx, uint16_t range)
{
    struct walk *walk = ctx;
    if (range != walk->range || !walk->checks) return;
    struct range_reader reader = {walk->ops, walk->read, range, walk->time_ms, on_compared};
    const char *left_out = walk->checker->compare(&walk->structure, &reader);
    if (left_out != NULL) say(walk, "U note: %s", left_out);
    if (!walk->checker->end(&walk->structure, true)) say(walk, "U " RANGE_CHECK_INCOMPLETE);
}

static bool on_progress(void *ctx, uint16_t range, uint64_t values)
{
    say(ctx, "P %u %" PRIu64, range, values);
    return true;
}

static void walk_store(struct walk *walk, const char *folder)
{
    struct kv *kv;
    struct kv_config config = {.folder = folder, .ranges = walk->ranges + 2, .read_only = true};
    enum err err = walk->ops->open(&config, &kv);
    walk->grown = err != ERR_GAP; /* older folders do not have it */
    if (walk->grown) walk->ranges++;
    config.ranges = walk->ranges + 1;
    if (!walk->grown) err = walk->ops->open(&config, &kv);
    struct runs *runs;
    if (err == OK) err = runs_open(walk->ops, kv, &runs);
    if (err == OK) walk->ops = &runs->ops;
    if (err == OK) err = walk->ops->read_begin(kv, &walk->read);
    if (err == ERR_MISMATCH) say(walk, "N");
    if (err != OK && err != ERR_MISMATCH)
        say(walk, "F db/data.mdb: it cannot be opened: %s", err_text(err));
    if (err != OK) return;
    walk_meta(walk);
    uint64_t *versions = calloc((size_t)walk->ranges + 1, sizeof *versions);
    if (versions == NULL) {
        say(walk, "F db/data.mdb: not checked: %s", err_text(ERR_NOMEM));
        return;
    }
    struct kv_check check = {
        .versions = versions,
        .ops = walk->ops,
        .kv = kv,
        .read = walk->read,
        .ranges = walk->ranges,
        .expiry = true,
        .ctx = walk,
        .found = on_finding,
        .unreadable_value = on_damaged_value,
        .visit = on_value,
        .visited = on_range,
        .go_on = on_progress,
    };
    err = kv_check(&check);
    if (err != OK && err != ERR_CORRUPT) say(walk, "F db/data.mdb: not checked: %s", err_text(err));
    walk->values = check.values;
    for (uint32_t range = 0; range <= walk->ranges; range++)
        check_range_meta(walk, range, versions[range]);
    /* Nothing is closed or freed: the process ends here, and damaged structures are best left alone. */
}

_Noreturn static void child(
    int out, const char *folder, uint32_t ranges, const struct range_checker *checker)
{
    /* What LMDB prints when it aborts is said better by the parent; no core file of user data. */
    static const int fatal[] = {SIGSEGV, SIGBUS, SIGABRT, SIGFPE, SIGILL, SIGPIPE};
    for (size_t i = 0; i < sizeof fatal / sizeof *fatal; i++)
        signal(fatal[i], SIG_DFL);
    struct rlimit none = {0};
    setrlimit(RLIMIT_CORE, &none);
    int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    if (null >= 0) dup2(null, STDERR_FILENO);
    size_t memory = RANGE_CHECK_MEMORY;
    struct walk walk = {
        .out = out, .ops = &kv_lmdb, .ranges = ranges, .checker = checker, .data_ranges = ranges};
    walk.structure = (struct range_check){.memory = &memory, .ctx = &walk, .found = on_broken};
    walk_store(&walk, folder);
    say(&walk, "D %" PRIu64, walk.values);
    _exit(0);
}

/* ---- in the parent */

struct inspection {
    void (*found)(void *ctx, const char *sentence);
    void *ctx;
    const struct range_checker *checker;
    char note[200];
    uint64_t findings;
    uint64_t values;
    uint64_t range;
    uint64_t applied, promised, segment, absent;
    char store[33];
    bool meta, done, newer;
};

static void on_found(void *ctx, const char *sentence)
{
    struct inspection *inspection = ctx;
    inspection->findings++;
    inspection->found(inspection->ctx, sentence);
}

__attribute__((format(printf, 2, 3))) static void report(
    struct inspection *inspection, const char *format, ...)
{
    char sentence[LINE_MAX_SIZE];
    TEXT_FORMAT(sentence, sizeof sentence, format);
    on_found(inspection, sentence);
}

static void take_line(struct inspection *inspection, const char *line)
{
    switch (line[0]) {
    case 'M':
        inspection->meta = sscanf(line, "M %" SCNu64 " %" SCNu64 " %" SCNu64 " %" SCNu64 " %32s",
                               &inspection->applied, &inspection->promised, &inspection->segment,
                               &inspection->absent, inspection->store) == 5;
        break;
    case 'P':
        (void)sscanf(line, "P %" SCNu64 " %" SCNu64, &inspection->range, &inspection->values);
        break;
    case 'D':
        inspection->done = sscanf(line, "D %" SCNu64, &inspection->values) == 1;
        break;
    case 'N':
        inspection->newer = true;
        break;
    case 'U':
        snprintf(inspection->note, sizeof inspection->note, "%.190s", line + 2);
        break;
    case 'F':
        on_found(inspection, line + 2);
        break;
    default:
        break;
    }
}

/* Reads lines until the child is gone or silent; false if it was silent. */
static bool listen_to(struct inspection *inspection, int in)
{
    char text[4 * LINE_MAX_SIZE];
    size_t size = 0;
    for (;;) {
        struct pollfd ready = {.fd = in, .events = POLLIN};
        int count = poll(&ready, 1, SILENCE_MS);
        if (count < 0 && errno == EINTR) continue;
        if (count == 0) return false;
        ssize_t got = read(in, text + size, sizeof text - 1 - size);
        if (got < 0 && errno == EINTR) continue;
        if (got <= 0) return true;
        size += (size_t)got;
        char *start = text;
        for (char *end; (end = memchr(start, '\n', size - (size_t)(start - text))) != NULL;
             start = end + 1) {
            *end = 0;
            take_line(inspection, start);
        }
        size -= (size_t)(start - text);
        memmove(text, start, size);
        if (size == sizeof text - 1) size = 0; /* cannot be: lines are shorter */
    }
}

static enum err inspect_store(struct inspection *inspection, const struct folder *folder)
{
    int ends[2];
    if (pipe2(ends, O_CLOEXEC) != 0) return err_from_errno(errno);
    pid_t pid = fork();
    if (pid < 0) {
        enum err err = err_from_errno(errno);
        close(ends[0]);
        close(ends[1]);
        return err;
    }
    if (pid == 0) {
        close(ends[0]);
        child(ends[1], folder->db, folder->identity.ranges, inspection->checker);
    }
    close(ends[1]);
    bool heard = listen_to(inspection, ends[0]);
    if (!heard) kill(pid, SIGKILL);
    close(ends[0]);
    int status = 0;
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR)
        continue;
    if (inspection->done) return OK;
    const char *how = !heard  ? "them does not end"
        : WIFSIGNALED(status) ? "them crashes"
                              : "them cannot be finished";
    report(inspection,
        "db/data.mdb: its pages are damaged: reading %s, in range %" PRIu64 " after %" PRIu64
        " values%s%s",
        how, inspection->range, inspection->values,
        heard && WIFSIGNALED(status) ? ", signal: " : "",
        heard && WIFSIGNALED(status) ? strsignal(WTERMSIG(status)) : "");
    return OK;
}

static enum err inspect_log(struct inspection *inspection, const struct folder *folder,
    const struct io *io, uint64_t *records_out, char *detail, size_t detail_size)
{
    struct wal_config config = {
        .io = io,
        .slot_size = 64 << 20,
        .segment_floor = inspection->segment,
        .applied = inspection->applied,
        .promised = inspection->promised,
        .fresh = inspection->absent != 0,
        .begun = !folder->new,
    };
    memcpy(config.store_id, folder->identity.node_id, 16);
    struct wal_recovery log = {0};
    enum err err = wal_verify(&config, on_found, inspection, &log);
    *records_out = log.records;
    if (err != OK && err != ERR_CORRUPT) snprintf(detail, detail_size, "%s", log.detail);
    return err == ERR_CORRUPT ? OK : err; /* was counted */
}

static bool is_folder(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISDIR(status.st_mode);
}

static enum err inspect(struct inspection *inspection, const struct folder *folder,
    const struct io *io, uint64_t *records_out, char *detail, size_t detail_size)
{
    char data[4200];
    snprintf(data, sizeof data, "%s/data.mdb", folder->db);
    /* Nothing was ever served from it: the next start goes on with what there is, or begins anew. */
    if (folder->new) return OK;
    if (access(data, F_OK) != 0) {
        report(inspection, "db/data.mdb is missing; the WAL could not be checked without it");
        return OK;
    }
    TRY(inspect_store(inspection, folder));
    if (inspection->newer)
        return err_explain(ERR_MISMATCH, detail, detail_size,
            "db/ was written by a newer version of Duramen; use that version");
    if (!inspection->meta) {
        report(inspection,
            "wal: it could not be checked, because db/data.mdb does not say where it begins");
        return OK;
    }
    char id[33];
    bytes_hex(bytes_of(folder->identity.node_id, 16), id);
    if (strcmp(inspection->store, "-") == 0) {
        report(inspection, "db/data.mdb: it does not say which node it belongs to");
    } else if (strcmp(inspection->store, id) != 0) {
        report(inspection, "db/data.mdb belongs to node %s, the identity file is of node %s",
            inspection->store, id);
    }
    if (io->disk.ctx == NULL) {
        if (inspection->absent == 0) report(inspection, "wal: the WAL directory is missing");
        return OK;
    }
    return inspect_log(inspection, folder, io, records_out, detail, detail_size);
}

static enum err inspect_parts(struct inspection *inspection, const struct folder *folder,
    uint64_t *records_out, char *detail, size_t detail_size)
{
    struct io io = {.clock = clock_real()};
    TRY(disk_folder_open(folder->path, &io.home));
    enum err err = is_folder(folder->wal) ? disk_folder_open(folder->wal, &io.disk) : OK;
    if (err == OK) err = inspect(inspection, folder, &io, records_out, detail, detail_size);
    disk_close(&io.disk);
    disk_close(&io.home);
    return err;
}

/* ERR_MISMATCH: it is of a newer version. */
static enum err inspect_starts(
    struct inspection *inspection, const char *path, char *detail, size_t detail_size)
{
    enum err err = folder_check_incarnation(path);
    if (err == ERR_MISMATCH)
        return err_explain(err, detail, detail_size,
            "the file incarnation was written by a newer version of Duramen; use that version");
    if (err != OK)
        report(inspection, "incarnation: the count of starts cannot be read: %s", err_text(err));
    struct folder_note *note = malloc(sizeof *note);
    if (note == NULL) return ERR_NOMEM;
    err = folder_read_note(path, note);
    free(note);
    if (err != OK && err != ERR_NOT_FOUND && err != ERR_MISMATCH) {
        report(inspection,
            FOLDER_NOTE_NAME ": the settings of the last start cannot be read: %s; a start with "
                             "--listen, --http and --peer rewrites them",
            err_text(err));
    }
    return OK;
}

enum err folder_verify(const char *path, const struct range_checker *checker,
    void (*found)(void *ctx, const char *sentence), void *ctx, uint64_t *values_out,
    uint64_t *records_out, char *detail, size_t detail_size)
{
    struct inspection inspection = {.found = found, .ctx = ctx, .checker = checker};
    detail[0] = '\0';
    *values_out = *records_out = 0;
    struct folder folder;
    if (!folder_init(&folder, path)) return ERR_INVALID;
    if (!is_folder(path)) return ERR_NOT_FOUND;
    int fd = file_open_folder(AT_FDCWD, path);
    enum err err = fd < 0 ? OK : folder_check_links(fd, path, detail, detail_size);
    if (fd >= 0) close(fd); /* else reading the identity says why not */
    if (err != OK) return err;

    char lock[4100];
    snprintf(lock, sizeof lock, "%s/lock", path);
    folder.lock_fd = open(lock, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
    if (folder.lock_fd >= 0 && flock(folder.lock_fd, LOCK_EX | LOCK_NB) != 0 &&
        errno == EWOULDBLOCK) {
        close(folder.lock_fd);
        return ERR_BUSY;
    }
    folder.new = folder_is_new(path);
    err = folder_read_identity(path, &folder.identity, detail, detail_size);
    if (err == OK) {
        err = inspect_starts(&inspection, path, detail, detail_size);
        if (err == OK) err = inspect_parts(&inspection, &folder, records_out, detail, detail_size);
    } else if (err == ERR_CORRUPT ||
        (err == ERR_NOT_FOUND && is_folder(folder.db) && folder_check_empty(path) != OK)) {
        on_found(&inspection, detail);
        err = OK;
    }
    if (folder.lock_fd >= 0) close(folder.lock_fd);
    *values_out = inspection.values;
    if (err == OK && inspection.findings == 0) snprintf(detail, detail_size, "%s", inspection.note);
    return err == OK && inspection.findings > 0 ? ERR_CORRUPT : err;
}

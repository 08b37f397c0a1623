#define _GNU_SOURCE
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/check.h"
#include "cli/backup/backup.h"
#include "cli/backup/chain.h"
#include "cli/backup/offsite.h"
#include "modules/restore/log_fetch.h"

/* duramen backup --continuous (docs/decisions/0087-a-continuous-backup-ships-the-log-between-cuts.md). Each second it
 * asks for a cut, and stores the entries up to that as a piece. A child process makes the full backups meanwhile. The
 * last piece says where to resume, so the command may be killed at any time.
 *
 * The log of an idle cluster has only the records of this command's progress. They wait in memory for the next piece,
 * and one marker, which is replaced every few seconds, says how long the last piece's state has lasted. */

enum {
    PIECE_MS = 1000,
    IDLE_PIECE_MS =
        600000, /* after a kill, the nodes must still have the entries that were waiting */
    SENT_LAG_MS = 10000,
    BACKOFF_FIRST_MS = 250, /* a cut that fails may have paused writes for half a second */
    BACKOFF_MAX_MS = 4000,
    REQUEST_MS = 2500,
    FETCH_PATIENCE_S = 15,
    FULL_RETRY_S = 2, /* doubles */
    LAST_PIECE_S = 3, /* after a signal */
    RETRY_US = 100000,
    NICE = 10, /* a node on this machine goes first */
};

struct shipper {
    struct series *series;
    struct operator_input *nodes;
    const char *place;
    struct chain chain; /* its point is the end of the last piece */
    struct backup_point cut, fetched;
    struct backup_name last; /* piece; with an empty text, the log begins anew */
    struct buffer idle_entries; /* behind that piece */
    struct backup_name idle; /* the marker behind it; an empty text: there is none */
    int64_t reached_ms; /* of the last cut, which is in that piece or was idle */
    struct offsite offsite;
    struct backup_name base; /* the newest full backup within the unbroken log; may have no text */
    int64_t named_ms; /* the time of the one that the last piece names */
    bool has_base; /* there is one, and --after has been tried on it */
    bool is_stalled; /* and the user has been told */
    bool is_clock_behind; /* likewise */
    /* Full backups: */
    pid_t child;
    bool child_counts; /* it has begun after the log */
    bool child_prunes; /* it only removes old backups */
    struct round_result *result; /* the child sets it, in shared memory */
    double full_began_s, full_due_s, full_retry_s, rest_until_s;
    double unwritable_s, prune_due_s; /* since when the place refuses files; 0: it takes them */
};

static volatile sig_atomic_t is_stopping;
static volatile sig_atomic_t is_complete; /* the stop has stored and sent all writes */
#define UNFINISHED "stopped; the newest writes may not be in the backup"

static void on_signal(int number)
{
    if (is_complete) _exit(CLI_DONE);
    if (is_stopping) {
        (void)!write(STDERR_FILENO, UNFINISHED "\n", strlen(UNFINISHED "\n"));
        _exit(CLI_FAILED);
    }
    is_stopping = number;
    client_stop_waiting();
    alarm(LAST_PIECE_S);
}

static bool stall(struct shipper *self, const char *code, const char *why)
{
    if (!self->is_stalled) cli_fail(code, "the log is not being backed up: %s; trying again", why);
    return false;
}

/* ---- full backups ---- */

[[noreturn]] static void run_child(struct shipper *self, pid_t parent)
{
    backup_stop_catch(true);
    if (prctl(PR_SET_PDEATHSIG, SIGTERM) != 0 || getppid() != parent) _exit(CLI_DONE);
    if (self->child_prunes) {
        backup_series_prune(self->series);
    } else if (backup_series_round(self->series, self->result) != CLI_DONE) {
        output_error_line();
    }
    fflush(NULL);
    _exit(CLI_DONE);
}

/* A full backup rests as long as it has run, so a log that always falls behind does not keep the cluster busy. */
static void plan_next_child(struct shipper *self)
{
    double now_s = cli_now_s(), every_s = (double)self->series->input->every_ms / 1000;
    self->child = 0;
    if (self->child_prunes) {
        double wait_s = FULL_RETRY_S + now_s - self->unwritable_s;
        self->prune_due_s = now_s + (wait_s < every_s ? wait_s : every_s);
    } else if (self->result->is_made) {
        self->rest_until_s = now_s + (now_s - self->full_began_s);
        self->full_retry_s = FULL_RETRY_S;
        self->series->own_ms = self->result->name.time_ms;
        if (!self->series->is_extra) self->full_due_s = self->full_began_s + every_s;
        if (!self->result->is_finished) offsite_add(&self->offsite, &self->result->name);
    } else {
        self->rest_until_s = now_s + self->full_retry_s;
        if (2 * self->full_retry_s < every_s) self->full_retry_s *= 2;
    }
}

static void tend_full_backup(struct shipper *self)
{
    double now_s = cli_now_s();
    bool has_ended =
        self->child != 0 && (self->child < 0 || waitpid(self->child, NULL, WNOHANG) != 0);
    if (self->child_counts && self->result->is_made) {
        self->base = self->result->name;
        if (has_ended || self->series->input->after == NULL) self->has_base = true;
    }
    if (has_ended) plan_next_child(self);
    bool is_due = self->is_stalled
        ? self->unwritable_s != 0 && now_s >= self->prune_due_s
        : (!self->has_base || now_s >= self->full_due_s) && now_s >= self->rest_until_s;
    if (self->child != 0 || !is_due || is_stopping) return;
    pid_t parent = getpid();
    self->result->is_made = self->result->is_finished = false;
    self->series->is_extra = now_s < self->full_due_s;
    self->child_prunes = self->is_stalled;
    self->child_counts = true;
    self->full_began_s = now_s;
    s3_disconnect();
    fflush(NULL);
    if ((self->child = fork()) == 0) run_child(self, parent);
    if (self->child < 0) cli_complain("no process can be started for the full backup: %m");
}

/* The place may be full of backups that are due for removal. Returns ERR_REPLIED. */
static enum err note_unwritable(struct shipper *self)
{
    if (self->unwritable_s == 0) self->unwritable_s = self->prune_due_s = cli_now_s();
    return ERR_REPLIED;
}

/* ---- where the log goes on ---- */

/* The idle marker stays as it is from now on. */
static void end_idle_time(struct shipper *self)
{
    if (self->idle.text[0] != '\0') offsite_add(&self->offsite, &self->idle);
    self->idle = (struct backup_name){0};
    self->idle_entries.size = 0;
}

/* Brings the idle marker up to date, unless it or the last piece is newer than `time_ms`. */
static enum err mark_idle(struct shipper *self, int64_t time_ms)
{
    struct backup_name name = self->last;
    int64_t stored_ms = self->idle.time_ms > name.time_ms ? self->idle.time_ms : name.time_ms;
    if (name.text[0] == '\0' || stored_ms >= time_ms || stored_ms >= self->reached_ms) return OK;
    name.time_ms = self->reached_ms;
    if (place_mark(self->place, backup_marker(name, MARKER_IDLE, name.to), &self->idle) == OK)
        return OK;
    (void)place_unwritable(self->place);
    return note_unwritable(self);
}

/* The marker lets `verify` tell this gap from lost pieces. The log goes on even if it cannot be stored. */
static void mark_end(const struct shipper *self)
{
    char cluster_id[sizeof self->series->cluster_id];
    struct backup_name name = {.time_ms = cli_wall_ms()};
    int64_t last_ms = self->idle.text[0] != '\0' ? self->idle.time_ms : self->last.time_ms;
    if (last_ms == 0 && self->chain.own.names.count == 0) return;
    if (name.time_ms <= last_ms) name.time_ms = last_ms + 1;
    bytes_hex(
        bytes_of(self->cut.header.cluster_id, sizeof self->cut.header.cluster_id), cluster_id);
    memcpy(name.cluster, cluster_id, sizeof name.cluster - 1);
    (void)!place_mark(self->place, backup_marker(name, MARKER_END, (uint64_t)last_ms), NULL);
}

static bool begin_anew(struct shipper *self)
{
    mark_end(self);
    end_idle_time(self);
    self->last.text[0] = self->base.text[0] = '\0';
    self->has_base = self->child_counts = false;
    return point_set(&self->chain.point, &self->cut.header, self->cut.ranges) == OK ||
        stall(self, NULL, "out of memory");
}

/* The names show no gap between the newest full backup and the last piece. */
static bool find_base(struct shipper *self)
{
    struct chain *chain = &self->chain;
    struct chain_base base;
    if (chain->own.names.count == 0 || chain_read_base(chain, chain->own.names.at, &base) != OK ||
        point_is_converted(&chain->point))
        return false;
    for (size_t i = base.first_piece; i < chain->own.pieces.count; i++) {
        if (chain->own.pieces.at[i].from > base.position) return false;
        if (chain->own.pieces.at[i].to > base.position) base.position = chain->own.pieces.at[i].to;
    }
    return true;
}

/* At the start, and when the nodes belong to another cluster. */
static bool resume(struct shipper *self, const char *cluster_id)
{
    struct chain *chain = &self->chain;
    end_idle_time(self);
    self->last = (struct backup_name){0};
    chain_close(chain);
    if (chain_open(chain, self->place, self->series->input->key) != OK ||
        chain_select(chain, cluster_id) != OK)
        return stall(self, NULL, chain->detail);
    offsite_resume(&self->offsite, &chain->own);
    self->full_due_s = 0;
    if (chain->own.pieces.count == 0) return begin_anew(self);
    self->child_counts = false;
    int64_t age_ms = cli_wall_ms() - backup_folder_planned(&chain->own, cluster_id).time_ms;
    self->full_due_s = cli_now_s() +
        ((double)self->series->input->every_ms - (age_ms > 0 ? (double)age_ms : 0)) / 1000;
    self->has_base = find_base(self);
    self->base = self->has_base ? *chain->own.names.at : (struct backup_name){0};
    self->last = chain->own.pieces.at[chain->own.pieces.count - 1];
    self->reached_ms = self->last.time_ms;
    for (size_t i = 0; i < chain->own.markers.count; i++) {
        const struct backup_name *idle = &chain->own.markers.at[i];
        if (idle->marker == MARKER_IDLE && idle->to == self->last.to &&
            idle->time_ms > self->last.time_ms)
            self->idle = *idle;
    }
    enum err err = chain_read_piece(chain, &self->last, false);
    if (err == OK && point_is_of(&chain->point, &self->cut.header)) {
        fprintf(stderr, "the log continues from %s\n", time_text(self->last.time_ms).text);
        return true;
    }
    if (err == ERR_BUSY) return stall(self, NULL, chain->detail);
    cli_complain(
        "a new full backup follows, because the log cannot continue from its last segment: %s",
        chain->detail);
    return begin_anew(self);
}

/* ---- a piece ---- */

struct piece_writer {
    struct backup_name name;
    struct backup_writer file;
    struct buffer out;
    struct sink sink;
    struct partial partial; /* in a folder */
    struct backup_path temporary;
    struct s3_upload upload; /* in S3 */
    bool is_open; /* the file begins with the first write that is not idle */
};

static enum err write_block(struct piece_writer *piece, struct bytes raw)
{
    size_t start = piece->out.size;
    TRY(raw.size <= BACKUP_RAW_MAX ? backup_pack_unplaced(BACKUP_ENTRIES, 0, raw, &piece->out)
                                   : ERR_TOO_LARGE);
    backup_writer_add(&piece->file, piece->out.at + start, piece->out.size - start);
    bool written = sink_write(&piece->sink, buffer_view(&piece->out));
    piece->out.size = 0;
    return written ? OK : ERR_REPLIED;
}

static const char *name_piece(struct shipper *self, struct backup_name *name, bool has_events)
{
    name->has_events = has_events;
    backup_name_print(name);
    return chain_path(&self->chain, name);
}

/* An upload in parts needs its name before all entries are known, so that says that it may have events. */
static enum err open_piece(struct shipper *self, struct piece_writer *piece)
{
    struct buffer link =
        BUFFER_ON_STACK(2 * (sizeof(uint64_t) + BACKUP_NAME_SIZE) + sizeof(int64_t));
    struct backup_header header = self->cut.header;
    struct backup_name early = piece->name;
    bool is_file = !s3_is_url(self->place);
    if (piece->is_open) return OK;
    piece->is_open = header.is_piece = true;
    snprintf(piece->temporary.text, sizeof piece->temporary.text, "%s/duramen-log-%s.partial",
        self->place, early.cluster);
    if (is_file && !partial_open(&piece->partial, piece->temporary.text))
        return note_unwritable(self);
    piece->upload.url = name_piece(self, &early, true);
    piece->sink = (struct sink){.fd = piece->partial.fd,
        .upload = is_file ? NULL : &piece->upload,
        .name = piece->upload.url,
        .key = self->chain.key};
    /* else the last idle seconds show as a gap */
    (void)mark_idle(self, piece->name.time_ms - CHAIN_GAP_MS);
    chain_put_link(&link, &piece->name, &self->last, &self->base, self->idle.time_ms);
    TRY(backup_writer_begin(&piece->file, &header, self->cut.ranges, &piece->out));
    TRY(write_block(piece, buffer_view(&link)));
    return self->idle_entries.size > 0 ? write_block(piece, buffer_view(&self->idle_entries)) : OK;
}

/* ERR_UNSUPPORTED: an entry replaces a quorum or gossip bucket, so this piece must not be stored. */
static enum err pass_entries(struct shipper *self, struct piece_writer *piece, struct bytes rest)
{
    for (struct log_entry entry; rest.size > 0;) {
        TRY(log_entry_next(&rest, &entry));
        if (entry.range == META_RANGE && log_replaces_leaderless(entry.effects))
            return ERR_UNSUPPORTED;
        TRY(point_advance(&self->fetched, &entry));
        if (entry.events.size > 0) piece->name.has_events = true;
        if (!piece->is_open && !log_is_idle(entry.effects)) TRY(open_piece(self, piece));
    }
    return OK;
}

static enum err take_entries(struct shipper *self, struct piece_writer *piece, struct bytes raw)
{
    if (raw.size == 0) return OK;
    TRY(pass_entries(self, piece, raw));
    if (self->idle_entries.size > BACKUP_RAW_TARGET) TRY(open_piece(self, piece));
    return piece->is_open ? write_block(piece, raw)
                          : buffer_append(&self->idle_entries, raw.at, raw.size);
}

/* ERR_GAP: no node has them. A leader that has just got its replica lacks entries that the other replicas have. */
static enum err fetch_entries(struct shipper *self, struct piece_writer *piece)
{
    char path[80];
    struct buffer wanted = {0};
    enum err err = OK;
    double progressed_s = client_running_s();
    for (size_t gaps = 0; err == OK && point_put_wanted(&self->fetched, &self->cut, &wanted);
        wanted.size = 0) {
        /* small answers hold up the node's clients less, and large ones catch up faster */
        bool is_behind = cli_wall_ms() - self->reached_ms > PIECE_MS * 3 / 2;
        snprintf(path, sizeof path, "/backup/log?cluster=%s%s", self->series->cluster_id,
            is_behind ? "" : "&bytes=131072");
        struct client_request request = {
            .path = path, .put = buffer_view(&wanted), .patience_s = 5};
        if (operator_try(self->nodes, &request) == OK) {
            err = take_entries(self, piece, buffer_view(&request.answer));
            progressed_s = client_running_s();
            if (request.answer.size > 0) gaps = 0;
        } else if (strcmp(request.code, "log_gone") == 0) {
            if (gaps == 0) backup_series_choose_node(self->series);
            if (++gaps > self->nodes->node_count) err = ERR_GAP;
        } else if (client_running_s() - progressed_s < FETCH_PATIENCE_S) {
            usleep(RETRY_US);
        } else {
            (void)stall(self, request.code, request.detail);
            err = ERR_REPLIED;
        }
        if (request.err != OK) operator_next_node(self->nodes);
        buffer_deinit(&request.answer);
    }
    buffer_deinit(&wanted);
    return err == OK ? point_arrive(&self->fetched, &self->cut) : err;
}

static enum err finish_piece(struct shipper *self, struct piece_writer *piece)
{
    int fd = piece->partial.fd;
    TRY(backup_writer_end(&piece->file, &piece->out));
    const char *path =
        name_piece(self, &piece->name, piece->name.has_events || piece->upload.id != NULL);
    if (!sink_write(&piece->sink, buffer_view(&piece->out)) || !sink_end(&piece->sink))
        return ERR_REPLIED;
    if (fd < 0) return OK;
    bool is_synced = (ftruncate(fd, lseek(fd, 0, SEEK_CUR)) == 0 && fsync(fd) == 0) ||
        place_unwritable(piece->partial.path);
    return is_synced && partial_rename(&piece->partial, path) ? OK : note_unwritable(self);
}

/* Even without a write, a piece begins the log, names a new full backup, or shows that a flush has ended. */
static bool needs_piece(const struct shipper *self, int64_t time_ms)
{
    return is_stopping || self->last.text[0] == '\0' || self->named_ms != self->base.time_ms ||
        self->last.has_events || time_ms - self->last.time_ms > IDLE_PIECE_MS;
}

static enum err write_piece(struct shipper *self, struct piece_writer *piece)
{
    const struct backup_point *point = &self->chain.point;
    ASSERT(point->ranges != NULL && self->cut.ranges != NULL);
    TRY(point_set(&self->fetched, &point->header, point->ranges));
    TRY(pass_entries(self, piece, buffer_view(&self->idle_entries)));
    TRY(fetch_entries(self, piece));
    if (!piece->is_open) self->reached_ms = piece->name.time_ms;
    if (needs_piece(self, piece->name.time_ms)) TRY(open_piece(self, piece));
    return piece->is_open ? finish_piece(self, piece) : OK;
}

/* Stores the log up to the cut. ERR_REPLIED: it has complained. */
static enum err store_piece(struct shipper *self, int64_t time_ms)
{
    struct piece_writer piece = {.partial.fd = -1,
        .name = {.is_piece = true,
            .time_ms = time_ms > self->reached_ms ? time_ms : self->reached_ms + 1,
            .from = point_position(&self->chain.point),
            .to = point_position(&self->cut)}};
    memcpy(piece.name.cluster, self->series->cluster_id, sizeof piece.name.cluster - 1);
    enum err err = write_piece(self, &piece);
    if (piece.sink.failed) err = note_unwritable(self);
    if (piece.partial.fd >= 0) partial_close(&piece.partial);
    sink_deinit(&piece.sink);
    buffer_deinit(&piece.out);
    TRY(err);
    if (!piece.is_open) return mark_idle(self, time_ms - CHAIN_IDLE_MS + PIECE_MS / 2);
    /* names sort in the order of writing, and a piece has all entries up to its cut */
    ASSERT(piece.name.time_ms > self->last.time_ms);
    ASSERT(point_position(&self->fetched) == piece.name.to);
    end_idle_time(self);
    offsite_add(&self->offsite, &piece.name);
    self->last = piece.name;
    self->named_ms = self->base.time_ms;
    self->reached_ms = piece.name.time_ms;
    return point_set(&self->chain.point, &self->cut.header, self->cut.ranges);
}

/* ---- rounds ---- */

static bool make_cut(struct shipper *self)
{
    struct client_request request = {.path = "/backup/cut", .within_ms = REQUEST_MS};
    enum err err = operator_try(self->nodes, &request);
    /* a mistake in the command is not to be repeated for ever */
    if (self->cut.ranges == NULL && err == ERR_PERMISSION)
        exit(cli_fail(request.code, "%s", request.detail));
    if (self->cut.ranges == NULL && request.status == 404) {
        exit(cli_error(CLI_FAILED,
            "%s runs an older version, which has no continuous backup; upgrade it",
            operator_node(self->nodes)));
    }
    if (err == OK && (err = point_parse(&self->cut, buffer_view(&request.answer))) != OK) {
        snprintf(request.detail, sizeof request.detail,
            "the node's answer cannot be read by this version");
    }
    buffer_deinit(&request.answer);
    return err == OK || stall(self, request.code, request.detail);
}

/* If this fails, the cluster only shows an older point. */
static void tell_cluster(struct shipper *self, double cut_s)
{
    ASSERT(self->has_base && self->last.text[0] != '\0'); /* the point can be restored */
    char path[128];
    int64_t copied_ms = offsite_reached_ms(&self->offsite, self->reached_ms);
    if (copied_ms == 0) return;
    snprintf(path, sizeof path, "/backup/verified?cluster=%s&log_age_ms=%.0f",
        self->series->cluster_id,
        (cli_now_s() - cut_s) * 1000 + (double)(self->reached_ms - copied_ms));
    struct client_request request = {.path = path, .post = true, .within_ms = PIECE_MS};
    (void)operator_try(self->nodes, &request);
    buffer_deinit(&request.answer);
}

/* What has stalled the backup may have taken its files, as a disk that was replaced. */
static bool has_lost_last_piece(struct shipper *self)
{
    enum err err = self->is_stalled && self->last.text[0] != '\0'
        ? chain_read_piece(&self->chain, &self->last, false)
        : OK;
    if (err != ERR_NOT_FOUND && err != ERR_CORRUPT) return false;
    cli_complain(
        "a new full backup follows, because the last log segment is lost: %s", self->chain.detail);
    return true;
}

/* The times in names never go back, so they are wrong until the clock has caught up. The cluster is not told of such
 * points, which raises the alert. */
static void check_clock(struct shipper *self, int64_t time_ms)
{
    bool is_behind = time_ms < self->reached_ms - PIECE_MS;
    if (is_behind && !self->is_clock_behind) {
        cli_complain("the clock is behind the last log segment, of %s; until then `restore --at` "
                     "gives wrong times, so check the clock, and use --before or another --dir",
            time_text(self->reached_ms).text);
    }
    self->is_clock_behind = is_behind;
}

/* A piece's time is taken after its cut, so it has no write that was sent later. */
static bool ship(struct shipper *self)
{
    char cluster_id[sizeof self->series->cluster_id];
    if (!make_cut(self)) return false;
    int64_t time_ms = cli_wall_ms() + 1;
    double cut_s = cli_now_s();
    bytes_hex(
        bytes_of(self->cut.header.cluster_id, sizeof self->cut.header.cluster_id), cluster_id);
    if (strcmp(cluster_id, self->series->cluster_id) != 0) {
        /* after a stall a node of the old cluster is preferred, if there is one */
        if (self->series->cluster_id[0] != '\0' && !self->is_stalled)
            return stall(self, NULL, "the node now belongs to another cluster");
        self->series->cluster_id[0] = '\0';
        if (!resume(self, cluster_id)) return false;
        memcpy(self->series->cluster_id, cluster_id, sizeof cluster_id);
        if (self->last.text[0] == '\0') return true;
    }
    if (has_lost_last_piece(self)) return begin_anew(self);
    check_clock(self, time_ms);
    enum err err = store_piece(self, time_ms);
    if (err == ERR_GAP || err == ERR_UNSUPPORTED) {
        cli_complain("%s since %s, so there is a gap, and a new full backup follows",
            err == ERR_GAP
                ? "the backup has fallen too far behind: the nodes no longer have the WAL"
                : "a quorum or gossip bucket has been replaced",
            self->last.text[0] != '\0' ? time_text(self->last.time_ms).text : "its start");
        (void)mark_idle(self, time_ms); /* else the gap begins a few seconds earlier */
        return !is_stopping && make_cut(self) &&
            point_is_of(&self->chain.point, &self->cut.header) && begin_anew(self);
    }
    if (err == OK && self->has_base && !self->is_clock_behind) tell_cluster(self, cut_s);
    return err == OK || (err != ERR_REPLIED && stall(self, NULL, err_text(err)));
}

/* A slow --after command gets fewer and larger pieces, so that it keeps up. */
static unsigned piece_interval_ms(const struct shipper *self)
{
    double needed_ms = self->offsite.queue.count > 1 ? self->offsite.took_s * 1500 : 0;
    return needed_ms < PIECE_MS     ? PIECE_MS
        : needed_ms < CHAIN_IDLE_MS ? (unsigned)needed_ms
                                    : CHAIN_IDLE_MS;
}

static void rest_until(struct shipper *self, double due_s)
{
    while (offsite_poll(&self->offsite) && !is_stopping && cli_now_s() < due_s)
        usleep(SHELL_POLL_US);
    if (self->child == 0 && !self->is_stalled) offsite_save(&self->offsite, SENT_LAG_MS);
    double left_s = due_s - cli_now_s();
    if (left_s > 0 && !is_stopping) usleep((useconds_t)(left_s * 1e6));
}

static void catch_signals(void)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGALRM, &action, NULL);
}

/* Ends the child and waits for --after. Returns the exit code. */
static int stop_shipping(struct shipper *self)
{
    /* no later piece names the last one, so a marker must show its loss; the piece is as good without */
    struct backup_name idle = backup_marker(self->last, MARKER_IDLE, self->last.to);
    if (!self->is_stalled && self->last.text[0] != '\0' && self->idle.text[0] == '\0')
        (void)!place_mark(self->place, idle, &self->idle);
    if (self->child > 0 && kill(self->child, SIGTERM) == 0) waitpid(self->child, NULL, 0);
    while (offsite_poll(&self->offsite)) /* until the alarm */
        usleep(SHELL_POLL_US);
    if (self->child == 0 && !self->is_stalled) offsite_save(&self->offsite, 0);
    bool has_new_base = self->child_counts && self->result->is_made &&
        (self->series->input->after == NULL || self->result->is_finished);
    if (self->is_stalled || !(self->has_base || has_new_base)) {
        return cli_error(CLI_FAILED, UNFINISHED ", because %s",
            self->is_stalled ? "the last log segment was not stored"
                             : "the full backup was not finished");
    }
    /* the marker has no writes, so --after gets only the time that is left for it */
    (void)fflush(stdout);
    is_complete = true;
    end_idle_time(self);
    while (offsite_poll(&self->offsite))
        usleep(SHELL_POLL_US);
    return CLI_DONE;
}

int backup_continuous(struct series *series, const char *place)
{
    enum { LEARN_EVERY = 10 }; /* rounds; the members may change */
    struct shipper self = {.series = series,
        .nodes = &series->input->operator,
        .place = place,
        .full_retry_s = FULL_RETRY_S,
        .offsite = {.input = series->input, .place = place},
        .result = mmap(NULL, sizeof(struct round_result), PROT_READ | PROT_WRITE,
            MAP_SHARED | MAP_ANONYMOUS, -1, 0)};
    if (self.result == MAP_FAILED) return cli_error(CLI_FAILED, "out of memory");
    series->own_ms = cli_wall_ms();
    catch_signals();
    (void)!nice(NICE);
    output_begin_stream();
    for (unsigned round = 0, wait_ms = 0;; round++) {
        bool is_last = is_stopping != 0;
        double began_s = cli_now_s();
        if (self.is_stalled) operator_next_node(self.nodes);
        if (self.is_stalled || round % LEARN_EVERY == 0) backup_series_choose_node(series);
        bool shipped = ship(&self);
        if (shipped && self.is_stalled) fputs("the log is being backed up again\n", stderr);
        if (!shipped && !self.is_stalled) output_error_line();
        if (shipped) self.unwritable_s = 0;
        wait_ms = shipped              ? piece_interval_ms(&self)
            : !self.is_stalled         ? BACKOFF_FIRST_MS
            : wait_ms < BACKOFF_MAX_MS ? 2 * wait_ms
                                       : wait_ms;
        self.is_stalled = !shipped;
        if (is_last) break;
        double due_s = (shipped ? began_s : cli_now_s()) + wait_ms / 1000.0;
        tend_full_backup(&self);
        rest_until(&self, due_s);
        tend_full_backup(&self);
    }
    int code = stop_shipping(&self);
    free(self.offsite.queue.at);
    buffer_deinit(&self.idle_entries);
    chain_close(&self.chain);
    free(self.cut.ranges);
    free(self.fetched.ranges);
    return code;
}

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
#include "modules/restore/log_fetch.h"

/* duramen backup --continuous (docs/decisions/0087-a-continuous-backup-ships-the-log-between-cuts.md). Each second it
 * asks for a cut, and stores the entries up to that as a piece. A child process makes the full backups meanwhile. The
 * last piece says where to resume, so the command may be killed at any time. */

enum {
    PIECE_MS = 1000,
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
    bool has_base; /* some full backup is within the unbroken log */
    bool is_stalled; /* and the user has been told */
    bool is_clock_behind; /* likewise */
    /* Full backups: */
    pid_t child;
    bool child_counts; /* it has begun after the log */
    bool *is_made; /* the child sets it, in shared memory */
    double full_began_s, full_due_s, full_retry_s, rest_until_s;
};

static volatile sig_atomic_t is_stopping;
static const char unfinished[] = "stopped; the newest writes may not be in the backup\n";

static void on_signal(int number)
{
    if (is_stopping) {
        (void)!write(STDERR_FILENO, unfinished, sizeof unfinished - 1);
        _exit(CLI_DONE);
    }
    is_stopping = number;
    alarm(LAST_PIECE_S);
}

static bool stall(struct shipper *self, const char *code, const char *why)
{
    if (!self->is_stalled) cli_fail(code, "the log is not being backed up: %s; trying again", why);
    return false;
}

/* ---- full backups ---- */

static _Noreturn void run_child(struct shipper *self, pid_t parent)
{
    backup_stop_catch(true);
    if (prctl(PR_SET_PDEATHSIG, SIGTERM) == 0 && getppid() == parent &&
        backup_series_round(self->series, self->is_made) != CLI_DONE)
        output_error_line();
    fflush(NULL);
    _exit(CLI_DONE);
}

/* A full backup rests as long as it has run, so a log that always falls behind does not keep the cluster busy. */
static void tend_full_backup(struct shipper *self)
{
    double now_s = cli_now_s(), every_s = (double)self->series->input->every_ms / 1000;
    bool has_ended =
        self->child != 0 && (self->child < 0 || waitpid(self->child, NULL, WNOHANG) != 0);
    if (self->child_counts && *self->is_made) self->has_base = true;
    if (has_ended) {
        self->child = 0;
        self->rest_until_s =
            now_s + (*self->is_made ? now_s - self->full_began_s : self->full_retry_s);
        if (*self->is_made) self->full_due_s = self->full_began_s + every_s;
        if (*self->is_made) self->full_retry_s = FULL_RETRY_S;
        if (!*self->is_made && 2 * self->full_retry_s < every_s) self->full_retry_s *= 2;
    }
    bool is_due = (!self->has_base || now_s >= self->full_due_s) && now_s >= self->rest_until_s;
    if (self->child != 0 || !is_due || self->is_stalled || is_stopping) return;
    pid_t parent = getpid();
    *self->is_made = false;
    self->child_counts = true;
    self->full_began_s = now_s;
    s3_disconnect();
    fflush(NULL);
    if ((self->child = fork()) == 0) run_child(self, parent);
    if (self->child < 0) cli_complain("no process can be started for the full backup: %m");
}

/* ---- where the log goes on ---- */

static bool begin_anew(struct shipper *self)
{
    self->last.text[0] = '\0';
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
    int64_t age_ms = cli_wall_ms() - base.name->time_ms;
    self->full_due_s = cli_now_s() +
        ((double)self->series->input->every_ms - (age_ms > 0 ? (double)age_ms : 0)) / 1000;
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
    struct backup_name previous;
    chain_close(chain);
    if (chain_open(chain, self->place, self->series->input->key) != OK ||
        chain_select(chain, cluster_id) != OK)
        return stall(self, NULL, chain->detail);
    if (chain->own.pieces.count == 0) return begin_anew(self);
    self->child_counts = false;
    self->has_base = find_base(self);
    self->last = chain->own.pieces.at[chain->own.pieces.count - 1];
    enum err err = chain_read_piece(chain, &self->last, false, &previous);
    if (err == OK && point_is_of(&chain->point, &self->cut.header)) {
        fprintf(stderr, "the log goes on from %s\n", chain_time_text(self->last.time_ms).text);
        return true;
    }
    if (err == ERR_BUSY) return stall(self, NULL, chain->detail);
    cli_complain("a new full backup follows, because the log cannot go on from its last piece: %s",
        chain->detail);
    return begin_anew(self);
}

/* ---- a piece ---- */

struct piece_writer {
    struct backup_name name;
    struct backup_writer file;
    struct buffer out;
    struct sink sink;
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

/* ERR_UNSUPPORTED: an entry replaces a quorum or gossip bucket, so this piece must not be stored. */
static enum err take_entries(struct shipper *self, struct piece_writer *piece, struct bytes raw)
{
    struct log_entry entry;
    for (struct bytes rest = raw; rest.size > 0;) {
        TRY(log_entry_next(&rest, &entry));
        if (entry.range == META_RANGE && log_replaces_leaderless(entry.effects))
            return ERR_UNSUPPORTED;
        TRY(point_advance(&self->fetched, &entry));
        if (entry.events.size > 0) piece->name.has_events = true;
    }
    return raw.size > 0 ? write_block(piece, raw) : OK;
}

/* ERR_GAP: no node has them. A leader that has just got its replica lacks entries that the other replicas have. */
static enum err fetch_entries(struct shipper *self, struct piece_writer *piece)
{
    char path[80];
    struct buffer wanted = {0};
    enum err err = OK;
    double progressed_s = cli_now_s();
    for (size_t gaps = 0; err == OK && point_put_wanted(&self->fetched, &self->cut, &wanted);
        wanted.size = 0) {
        /* small answers hold up the node's clients less, and large ones catch up faster */
        bool is_behind = cli_wall_ms() - self->last.time_ms > PIECE_MS * 3 / 2;
        snprintf(path, sizeof path, "/backup/log?cluster=%s%s", self->series->cluster_id,
            is_behind ? "" : "&bytes=131072");
        struct client_request request = {
            .path = path, .put = buffer_view(&wanted), .patience_s = 5};
        if (operator_try(self->nodes, &request) == OK) {
            err = take_entries(self, piece, buffer_view(&request.answer));
            progressed_s = cli_now_s();
            if (request.answer.size > 0) gaps = 0;
        } else if (strcmp(request.code, "log_gone") == 0) {
            if (gaps == 0) backup_series_choose_node(self->series);
            if (++gaps > self->nodes->node_count) err = ERR_GAP;
        } else if (cli_now_s() - progressed_s < FETCH_PATIENCE_S) {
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

static const char *name_piece(struct shipper *self, struct backup_name *name, bool has_events)
{
    name->has_events = has_events;
    backup_name_print(name);
    return chain_path(&self->chain, name);
}

/* An upload in parts needs its name before all entries are known, so that says that it may have events. */
static enum err write_piece(struct shipper *self, struct piece_writer *piece)
{
    ASSERT(self->chain.point.ranges != NULL && self->cut.ranges != NULL);
    const struct backup_point *point = &self->chain.point;
    struct buffer link = BUFFER_ON_STACK(2 * sizeof(uint64_t) + BACKUP_NAME_SIZE);
    struct backup_header header = self->cut.header;
    struct backup_name early = piece->name;
    header.is_piece = true;
    piece->sink.name = name_piece(self, &early, true);
    chain_put_link(&link, &piece->name, &self->last);
    TRY(point_set(&self->fetched, &point->header, point->ranges));
    TRY(backup_writer_begin(&piece->file, &header, self->cut.ranges, &piece->out));
    TRY(write_block(piece, buffer_view(&link)));
    TRY(fetch_entries(self, piece));
    TRY(backup_writer_end(&piece->file, &piece->out));
    bool is_in_parts = piece->sink.upload != NULL && piece->sink.upload->id != NULL;
    (void)name_piece(self, &piece->name, piece->name.has_events || is_in_parts);
    return sink_write(&piece->sink, buffer_view(&piece->out)) && sink_end(&piece->sink)
        ? OK
        : ERR_REPLIED;
}

/* ERR_REPLIED: it has complained. */
static enum err store_piece(struct shipper *self, int64_t time_ms)
{
    struct chain *chain = &self->chain;
    char temporary[sizeof chain->path];
    struct partial partial = {.fd = -1};
    struct s3_upload upload = {.url = chain->path};
    bool is_file = !s3_is_url(self->place);
    struct piece_writer piece = {
        .name = {.is_piece = true,
            .time_ms = time_ms > self->last.time_ms ? time_ms : self->last.time_ms + 1,
            .from = point_position(&chain->point),
            .to = point_position(&self->cut)}};
    memcpy(piece.name.cluster, self->series->cluster_id, sizeof piece.name.cluster - 1);
    snprintf(
        temporary, sizeof temporary, "%s/duramen-log-%s.partial", chain->place, piece.name.cluster);
    if (is_file && !partial_open(&partial, temporary)) return ERR_REPLIED;
    piece.sink =
        (struct sink){.fd = partial.fd, .upload = is_file ? NULL : &upload, .key = chain->key};
    enum err err = write_piece(self, &piece);
    if (is_file) {
        bool is_synced = err == OK &&
            ((ftruncate(partial.fd, lseek(partial.fd, 0, SEEK_CUR)) == 0 &&
                 fsync(partial.fd) == 0) ||
                place_unwritable(temporary));
        if (err == OK && !(is_synced && partial_rename(&partial, chain->path))) err = ERR_REPLIED;
        partial_close(&partial);
    }
    sink_deinit(&piece.sink);
    buffer_deinit(&piece.out);
    TRY(err);
    /* names sort in the order of writing, and a piece has all entries up to its cut */
    ASSERT(piece.name.time_ms > self->last.time_ms);
    ASSERT(point_position(&self->fetched) == piece.name.to);
    self->last = piece.name;
    return point_set(&chain->point, &self->cut.header, self->cut.ranges);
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
    snprintf(path, sizeof path, "/backup/verified?cluster=%s&log_age_ms=%.0f",
        self->series->cluster_id, (cli_now_s() - cut_s) * 1000);
    struct client_request request = {.path = path, .post = true, .within_ms = PIECE_MS};
    (void)operator_try(self->nodes, &request);
    buffer_deinit(&request.answer);
}

/* What has stalled the backup may have taken its files, as a disk that was replaced. */
static bool has_lost_last_piece(struct shipper *self)
{
    struct backup_name previous;
    enum err err = self->is_stalled && self->last.text[0] != '\0'
        ? chain_read_piece(&self->chain, &self->last, false, &previous)
        : OK;
    if (err != ERR_NOT_FOUND && err != ERR_CORRUPT) return false;
    cli_complain("a new full backup follows, because the last piece of the log is lost: %s",
        self->chain.detail);
    return true;
}

/* The times in names never go back, so they are wrong until the clock has caught up. The cluster is not told of such
 * points, which raises the alert. */
static void check_clock(struct shipper *self, int64_t time_ms)
{
    bool is_behind = time_ms < self->last.time_ms - PIECE_MS;
    if (is_behind && !self->is_clock_behind) {
        cli_complain("the clock is behind the last piece, of %s; until then `restore --at` gives "
                     "wrong times, so check the clock, and use --before or another --dir",
            chain_time_text(self->last.time_ms).text);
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
                ? "the backup has fallen too far behind: the nodes no longer have the log"
                : "a quorum or gossip bucket has been replaced",
            self->last.text[0] != '\0' ? chain_time_text(self->last.time_ms).text : "its start");
        return !is_stopping && make_cut(self) &&
            point_is_of(&self->chain.point, &self->cut.header) && begin_anew(self);
    }
    if (err == OK && self->has_base && !self->is_clock_behind) tell_cluster(self, cut_s);
    return err == OK || (err != ERR_REPLIED && stall(self, NULL, err_text(err)));
}

static void catch_signals(void)
{
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = SA_RESTART};
    sigaction(SIGTERM, &action, NULL);
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGALRM, &action, NULL);
}

int backup_continuous(struct series *series, const char *place)
{
    enum { LEARN_EVERY = 10 }; /* rounds; the members may change */
    struct shipper self = {.series = series,
        .nodes = &series->input->operator,
        .place = place,
        .full_retry_s = FULL_RETRY_S,
        .is_made =
            mmap(NULL, sizeof(bool), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0)};
    if (self.is_made == MAP_FAILED) return cli_error(CLI_FAILED, "out of memory");
    catch_signals();
    (void)!nice(NICE);
    output_begin_stream();
    for (unsigned round = 0, wait_ms = 0;; round++) {
        bool is_last = is_stopping != 0;
        double began_s = cli_now_s();
        if (self.is_stalled) operator_next_node(self.nodes);
        if (self.is_stalled || round % LEARN_EVERY == 0) backup_series_choose_node(series);
        bool shipped = ship(&self);
        if (is_last && !shipped) fputs(unfinished, stderr);
        if (is_last) break;
        if (shipped && self.is_stalled) fputs("the log is being backed up again\n", stderr);
        if (!shipped && !self.is_stalled) output_error_line();
        wait_ms = shipped              ? PIECE_MS
            : !self.is_stalled         ? BACKOFF_FIRST_MS
            : wait_ms < BACKOFF_MAX_MS ? 2 * wait_ms
                                       : wait_ms;
        self.is_stalled = !shipped;
        double due_s = (shipped ? began_s : cli_now_s()) + wait_ms / 1000.0;
        tend_full_backup(&self);
        double left_s = due_s - cli_now_s();
        if (left_s > 0 && !is_stopping) usleep((useconds_t)(left_s * 1e6));
        tend_full_backup(&self);
    }
    if (self.child > 0 && kill(self.child, SIGTERM) == 0) waitpid(self.child, NULL, 0);
    chain_close(&self.chain);
    free(self.cut.ranges);
    free(self.fetched.ranges);
    return CLI_DONE;
}

#define _GNU_SOURCE
#include "cli/migration/link.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/file.h"
#include "base/text.h"

enum {
    ACK_MS = 100, /* also starts the stream behind a copy */
    COMMIT_POLL_MS = 1, /* while a commit is due: WAIT at the source needs its acknowledgement */
    SILENCE_S = 60, /* Redis' repl-timeout */
    BACKOFF_FIRST_MS = 25,
    BACKOFF_MAX_MS = 2000,
    COPY_ATTEMPTS = 10, /* each one forks the source */
    LINE_SIZE = 256,
    FREE_BYTES = 16 << 20,
};

/* ---- the thread ---- */

struct receiver {
    struct source_link *link;
    struct client_resp *resp;
    struct link_state state;
    double heard_s, acknowledged_s;
    uint32_t broken_copies; /* in a row */
};

static void publish(struct receiver *self)
{
    thread_lock(&self->link->thread);
    self->link->state = self->state;
    thread_unlock(&self->link->thread);
    (void)eventfd_write(self->link->event, 1);
}

static bool has_moved(struct receiver *self)
{
    return strcmp(source_link_address(self->link).text, self->resp->node) != 0;
}

/* Waits a moment for more bytes. False: the link is lost. */
static bool receive(struct receiver *self, int timeout_ms)
{
    if (has_moved(self)) {
        client_resp_fail(self->resp, CLIENT_UNAVAILABLE, "is no longer the master");
        return false;
    }
    enum err err = client_resp_fill(self->resp, timeout_ms);
    const char *why = err == ERR_AGAIN ? "it is silent"
        : errno == 0                   ? "it closed the connection"
                                       : strerror(errno);
    if (err == OK) self->heard_s = cli_now_s();
    if (err != ERR_CLOSED && cli_now_s() - self->heard_s < SILENCE_S)
        return !self->link->thread.stop;
    client_resp_fail(self->resp, CLIENT_UNAVAILABLE, "has dropped the link: %s", why);
    return false;
}

/* Skips the newlines with which the source keeps the link alive. */
static bool read_line(struct receiver *self, char text[LINE_SIZE])
{
    for (text[0] = '\0'; text[0] == '\0';) {
        struct bytes rest = buffer_view(&self->resp->in), line = rest;
        bool ends = rest.size > 0 && text_cut(&rest, '\n', &line);
        if (ends || line.size >= LINE_SIZE) {
            text_copy(text, LINE_SIZE, text_without_end(line));
            buffer_consume(&self->resp->in, line.size + ends);
        } else if (!receive(self, ACK_MS)) {
            return false;
        }
    }
    return true;
}

/* Moves received bytes to the spool. */
static bool spool(struct receiver *self, size_t size)
{
    if (size == 0) return true;
    if (file_write_all(self->link->spool, bytes_of(buffer_view(&self->resp->in).at, size)) != OK) {
        client_resp_fail(self->resp, CLIENT_REFUSED,
            "sends more than fits into a file in %s: %m; set TMPDIR to a directory that has free "
            "space",
            cli_temporary_folder());
        return false;
    }
    buffer_consume(&self->resp->in, size);
    self->state.end += size;
    publish(self);
    return true;
}

static enum client_outcome refuse_line(struct receiver *self, const char *line)
{
    enum client_outcome outcome = source_judge(self->resp, bytes_of_text(line));
    if (outcome == CLIENT_UNAVAILABLE) return outcome;
    return client_resp_fail(self->resp, CLIENT_REFUSED,
        "answered PSYNC with \"%s\"; give the user +psync +replconf, or load an RDB file with "
        "`duramen import` if the service forbids replicas",
        line);
}

/* The RDB file comes behind its size, or between two marks. */
static enum client_outcome receive_copy(struct receiver *self)
{
    char line[LINE_SIZE];
    uint64_t left = UINT64_MAX;
    if (!read_line(self, line)) return CLIENT_UNAVAILABLE;
    struct bytes mark = bytes_of_text(line);
    if (!text_take_prefix(&mark, "$EOF:")) {
        if (!text_take_prefix(&mark, "$") || !bytes_decimal(mark, INT64_MAX, &left))
            return refuse_line(self, line);
        mark.size = 0;
    }
    for (;;) {
        struct bytes in = buffer_view(&self->resp->in);
        const uint8_t *end =
            mark.size > 0 && in.size > 0 ? memmem(in.at, in.size, mark.at, mark.size) : NULL;
        if (end != NULL) left = (uint64_t)(end - in.at);
        size_t size = in.size > mark.size ? in.size - mark.size : 0;
        if (size > left) size = left;
        if (!spool(self, size)) return CLIENT_REFUSED;
        if ((left -= size) == 0) break;
        if (!receive(self, ACK_MS)) return CLIENT_UNAVAILABLE;
    }
    buffer_consume(&self->resp->in, mark.size);
    self->state.stream_at = self->state.end;
    return CLIENT_DONE;
}

static enum client_outcome synchronize(struct receiver *self, bool resumes)
{
    struct link_state *state = &self->state;
    char line[LINE_SIZE] = "? -1";
    struct bytes id, offset;
    if (resumes) {
        snprintf(line, sizeof line, "%.*s %s", (int)sizeof state->id, state->id,
            figure_of(state->stream_offset + state->end - state->stream_at + 1).text);
    }
    buffer_reset(&self->resp->in, 0); /* from here on, the bytes are no replies */
    self->heard_s = cli_now_s();
    self->broken_copies += !resumes;
    if (!source_send(self->resp, "PSYNC", line) || !read_line(self, line))
        return CLIENT_UNAVAILABLE;
    struct bytes rest = bytes_of_text(line);
    bool continues = resumes && text_take_prefix(&rest, "+CONTINUE");
    bool has_id = (continues || text_take_prefix(&rest, "+FULLRESYNC")) &&
        text_next_word(&rest, " ", &id) && id.size == sizeof state->id;
    if (!continues &&
        !(has_id && text_next_word(&rest, " ", &offset) &&
            bytes_decimal(offset, INT64_MAX, &state->stream_offset))) {
        self->broken_copies -= !resumes;
        return refuse_line(self, line);
    }
    if (has_id) memcpy(state->id, id.at, id.size);
    if (state->is_down) fprintf(stderr, "the link to %s is up again\n", self->resp->node);
    state->is_down = false;
    if (continues) return CLIENT_DONE;
    state->copies++;
    state->copy_at = state->end;
    state->stream_at = UINT64_MAX;
    publish(self);
    return receive_copy(self);
}

static bool needs_copy(const struct receiver *self)
{
    return self->state.stream_at == UINT64_MAX || self->state.copies < self->link->copies_wanted;
}

/* WAIT at the source counts this link, so only what the cluster has committed is acknowledged. */
static enum client_outcome receive_stream(struct receiver *self)
{
    const struct source_link *link = self->link;
    uint64_t acknowledged = 0, received;
    self->broken_copies = 0;
    self->state.connected = true;
    publish(self);
    do {
        if (!spool(self, buffer_view(&self->resp->in).size)) return CLIENT_REFUSED;
        if (needs_copy(self)) return CLIENT_DONE;
        received = self->state.stream_offset + self->state.end - self->state.stream_at;
        uint64_t offset = link->committed_copies == self->state.copies ? link->committed : 0;
        if (offset == acknowledged && cli_now_s() - self->acknowledged_s < ACK_MS / 1000.0)
            continue;
        self->acknowledged_s = cli_now_s();
        acknowledged = offset;
        if (!source_send(self->resp, "REPLCONF ACK", figure_of(offset).text)) break;
    } while (receive(self, acknowledged != 0 && acknowledged < received ? COMMIT_POLL_MS : ACK_MS));
    return CLIENT_UNAVAILABLE;
}

/* Without the version, Valkey uses an older format, and drops the link at a hash with fields that expire. */
static enum client_outcome run_connection(struct receiver *self)
{
    static const char *const greetings[] = {
        "REPLCONF capa eof capa psync2", "REPLCONF version 9.1.0"};
    const struct source_link *link = self->link;
    enum client_outcome outcome = self->resp->open
        ? CLIENT_DONE
        : source_connect(link->server, source_link_address(self->link).text, self->resp);
    for (size_t i = 0; i < sizeof greetings / sizeof *greetings && outcome == CLIENT_DONE; i++) {
        if (source_ask(self->resp, greetings[i]) == CLIENT_UNAVAILABLE)
            outcome = CLIENT_UNAVAILABLE;
    }
    if (outcome == CLIENT_DONE) outcome = synchronize(self, !needs_copy(self));
    if (outcome == CLIENT_DONE) return receive_stream(self);
    if (self->broken_copies < COPY_ATTEMPTS) return outcome;
    return client_resp_fail(self->resp, CLIENT_REFUSED,
        "has dropped the link in %d full copies; see its log, raise its client-output-buffer-limit "
        "for replicas, or use `duramen import`",
        (int)COPY_ATTEMPTS);
}

static void run_link(void *ctx)
{
    struct source_link *link = ctx;
    struct receiver self = {.link = link, .resp = &link->resp, .state = source_link_state(link)};
    for (uint64_t backoff_ms = BACKOFF_FIRST_MS; !link->thread.stop && !self.state.failed;) {
        enum client_outcome outcome = run_connection(&self);
        client_resp_close(self.resp);
        bool is_lost =
            outcome == CLIENT_UNAVAILABLE && !link->thread.stop && !migration_interrupted;
        if (is_lost && !self.state.is_down)
            fprintf(stderr, "%s; reconnecting\n", self.resp->detail);
        self.state.is_down = is_lost;
        backoff_ms = self.state.connected || has_moved(&self) ? BACKOFF_FIRST_MS
            : 2 * backoff_ms < BACKOFF_MAX_MS                 ? 2 * backoff_ms
                                                              : BACKOFF_MAX_MS;
        self.state.connected = false;
        self.state.failed = outcome == CLIENT_REFUSED;
        publish(&self);
        thread_lock(&link->thread);
        (void)thread_rest(&link->thread, backoff_ms * 1000000);
        thread_unlock(&link->thread);
    }
}

/* ---- the reader ---- */

bool source_link_start(struct source_link *link, const struct shard_position *position, int event)
{
    link->event = event;
    link->committed = position->mark.offset;
    link->state = (struct link_state){.stream_at = position->id[0] != '\0' ? 0 : UINT64_MAX,
        .stream_offset = position->mark.offset};
    memcpy(link->state.id, position->id, sizeof position->id);
    link->spool = file_open_temporary(cli_temporary_folder());
    if (link->spool < 0)
        return cli_complain("no file can be created in %s: %m; set TMPDIR", cli_temporary_folder());
    struct thread_config config = {
        .name = "link", .run = run_link, .ctx = link, .no_signals = true};
    return thread_start(&link->thread, config) == OK || cli_complain("no thread can be started");
}

void source_link_stop(struct source_link *link)
{
    thread_stop(&link->thread);
    client_resp_close(&link->resp);
    if (link->spool > 0) close(link->spool);
}

struct link_state source_link_state(struct source_link *link)
{
    thread_lock(&link->thread);
    struct link_state state = link->state;
    thread_unlock(&link->thread);
    return state;
}

struct address source_link_address(struct source_link *link)
{
    thread_lock(&link->thread);
    struct address address = link->address;
    thread_unlock(&link->thread);
    return address;
}

void source_link_move(struct source_link *link, const char *address)
{
    thread_lock(&link->thread);
    text_copy(link->address.text, sizeof link->address.text, bytes_of_text(address));
    thread_unlock(&link->thread);
}

bool source_link_enter_copy(struct source_link *link)
{
    struct link_state state = source_link_state(link);
    if (state.copies == link->copies) return false;
    link->copies = state.copies;
    link->at = state.copy_at;
    return link->in_copy = true;
}

enum err source_link_read(struct source_link *link, void *at, size_t capacity, size_t *size_out)
{
    struct link_state state = source_link_state(link);
    if (state.copies != link->copies) return ERR_GAP;
    uint64_t left =
        (link->in_copy && state.stream_at < state.end ? state.stream_at : state.end) - link->at;
    *size_out = 0;
    if (left == 0 && !(link->in_copy && link->at == state.stream_at)) return ERR_AGAIN;
    if (left == 0) link->in_copy = false;
    ssize_t size = pread(link->spool, at, left < capacity ? left : capacity, (off_t)link->at);
    if (size < 0)
        cli_complain("a file in %s cannot be read: %m; check that disk", cli_temporary_folder());
    if (size < 0) return ERR_CLOSED;
    link->at += *size_out = (size_t)size;
    for (; link->at - link->freed >= FREE_BYTES; link->freed += FREE_BYTES) {
        (void)fallocate(link->spool, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)link->freed,
            FREE_BYTES);
    }
    return OK;
}

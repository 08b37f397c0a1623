#define _GNU_SOURCE
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/client/keys.h"
#include "resp/reply.h"

/* `duramen watch`: a changefeed (docs/WATCH.md) as lines.
 *
 * The position moves on only when the line before it is written, and every node takes it through either door: so a
 * change is printed once, whichever nodes die. A feed gives its position every two seconds, so a longer silence means
 * that its node hangs. */

enum { SILENCE_S = 5, LOOK_MS = 250, POSITION_MAX = 15000, EVENT_MAX = 8 * VALUE_SIZE_MAX };

struct event {
    struct bytes name; /* put, delete, clear, reset, stalled or position */
    struct bytes position, key, type, value, reason;
    int64_t version;
};

struct watch {
    struct keys_job job;
    char position[POSITION_MAX + 1];
    uint64_t events, changes;
    bool stalled, knows_members;
    bool leaves; /* this node, for another */
    double heard_s; /* when the feed last said something */
    /* over HTTP: */
    struct buffer in, id, key, value;
    size_t searched; /* bytes of `in` without a line end */
    json_t *data;
};

static volatile sig_atomic_t interrupted;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
    client_stop_waiting();
}

/* Also while nothing changes, a reader that has gone ends the command. */
static bool is_over(struct watch *watch)
{
    struct pollfd out = {.fd = STDOUT_FILENO};
    if (interrupted || poll(&out, 1, 0) > 0) watch->job.over = true;
    return watch->job.over;
}

static bool keep_position(struct watch *watch, struct bytes position)
{
    for (size_t i = 0; i < position.size; i++) {
        if (position.at[i] <= ' ' || position.at[i] > '~') return false;
    }
    if (position.size > POSITION_MAX) return false;
    if (position.size > 0) memcpy(watch->position, position.at, position.size);
    watch->position[position.size] = '\0';
    return true;
}

/* ---- events ---- */

static bool is(const struct event *event, const char *name)
{
    return bytes_is_word(event->name, name);
}

static void put_json(struct keys_job *job, const struct event *event, bool change)
{
    struct json_writer json = json_begin_document(&job->out);
    json_put_bytes(&json, "event", event->name);
    if (change) json_put_bytes(&json, "key", event->key);
    if (change) json_put_int(&json, "version", event->version);
    if (is(event, "put")) keys_put_value(job, &json, event->type, event->value);
    if (is(event, "reset")) json_put_bytes(&json, "reason", event->reason);
    json_put_bytes(&json, "position", event->position);
    json_end_document(&json);
}

static void put_text(struct keys_job *job, const struct event *event)
{
    struct buffer *out = &job->out;
    if (!is(event, "position")) {
        key_text_put(out, event->name, FORM_FIELD);
        if (!is(event, "clear")) buffer_printf(out, "\t");
        if (is(event, "reset")) key_text_put(out, event->reason, FORM_FIELD);
        if (is(event, "put") || is(event, "delete")) key_text_put(out, event->key, keys_form(job));
        if (is(event, "put")) keys_put_value(job, NULL, event->type, event->value);
        buffer_printf(out, "\n");
    }
    if (!job->input->positions) return;
    buffer_printf(out, "position\t");
    key_text_put(out, event->position, FORM_FIELD);
    buffer_printf(out, "\n");
}

/* A feed that ends, as when its bucket is dropped, says so by a reset without a position; the attempt to open it anew
 * brings the reason. False: the event makes no sense. */
static bool take_event(struct watch *watch, struct event *event)
{
    struct keys_job *job = &watch->job;
    const struct keys_input *input = job->input;
    bool change = is(event, "put") || is(event, "delete") || is(event, "clear");
    bool last = event->position.size == 0;
    if (last) event->position = bytes_of_text(watch->position);
    if (watch->events++ == 0 && isatty(STDERR_FILENO) && isatty(STDOUT_FILENO))
        cli_complain("watching through %s; Ctrl-C ends it", job->resp.node);
    if (is(event, "reset") && !last) {
        cli_complain("changes were missed (%.*s); read the keys anew with `duramen scan`",
            (int)event->reason.size, (const char *)event->reason.at);
    }
    if (is(event, "stalled") && !watch->stalled)
        cli_complain("a part of the cluster cannot be reached; its changes will follow");
    if (!change) watch->stalled = is(event, "stalled");
    watch->leaves = last || (is(event, "stalled") && input->nodes.node_count > 1);
    if (change || is(event, "reset") || (is(event, "position") && input->positions)) {
        if (output_json()) put_json(job, event, change);
        if (!output_json()) put_text(job, event);
    }
    bool written = keys_flush(job);
    watch->changes += change;
    job->over = !written || (change && watch->changes == input->limit);
    watch->heard_s = cli_now_s();
    return !written || last || keep_position(watch, event->position);
}

/* Whether to leave the node that is asked now. */
static bool gives_up(void *ctx)
{
    struct watch *watch = ctx;
    const struct client_resp *resp = &watch->job.resp;
    if (is_over(watch) || watch->leaves) return true;
    if (cli_now_s() - watch->heard_s <= SILENCE_S) return false;
    if (!client_node_is_busy(resp->login, resp->node, watch->heard_s)) return true;
    watch->heard_s = cli_now_s();
    return false;
}

static enum client_outcome left(struct watch *watch)
{
    if (watch->job.over) return CLIENT_DONE;
    return client_resp_fail(&watch->job.resp, CLIENT_UNAVAILABLE, "has stopped sending changes");
}

/* ---- RESP ---- */

static bool read_push(struct bytes rest, struct event *event)
{
    struct answer_piece head, pieces[7] = {0};
    if (!keys_take(&rest, ANSWER_ARRAY, &head) || head.number < 3) return false;
    for (int64_t i = 0; i < head.number && i < 7; i++) {
        if (!reply_take(&rest, &pieces[i])) return false;
    }
    *event = (struct event){.name = pieces[1].text,
        .position = pieces[2].text,
        .reason = pieces[3].text,
        .key = pieces[3].text,
        .version = pieces[4].number,
        .type = keys_type(pieces[5].text, pieces[6].type == ANSWER_BYTES),
        .value = pieces[6].text};
    return bytes_is_word(pieces[0].text, "duramen.watch");
}

static void begin_feed(struct watch *watch, enum client_door door)
{
    struct keys_job *job = &watch->job;
    if (!watch->knows_members)
        watch->knows_members = operator_learn(&job->input->nodes, &job->resp, door);
    watch->leaves = false;
}

static enum client_outcome over_resp(struct keys_job *job)
{
    struct watch *watch = (struct watch *)job;
    struct client_resp *resp = &job->resp;
    begin_feed(watch, DOOR_RESP);
    struct bytes words[] = {bytes_of_text("DURAMEN.WATCH"), buffer_view(&job->key),
        bytes_of_text("FROM"), bytes_of_text(watch->position)};
    enum client_outcome outcome = client_resp_call(resp, words, words[3].size > 0 ? 4 : 2);
    if (client_resp_said(resp, "ERR unknown command"))
        return client_resp_fail(resp, CLIENT_UNAVAILABLE, "is too old to watch keys");
    if (outcome != CLIENT_DONE) return outcome;
    for (watch->heard_s = cli_now_s(); !gives_up(watch);) {
        struct event event;
        size_t before = resp->parsed;
        enum err err = client_resp_receive(resp, LOOK_MS);
        if (err == ERR_AGAIN && resp->parsed > before) watch->heard_s = cli_now_s();
        if (err == ERR_AGAIN) continue;
        if (err != OK) return CLIENT_UNAVAILABLE;
        if (!read_push(resp->reply, &event)) return keys_strange(job);
        if (is(&event, "clear")) event.key = buffer_view(&job->key);
        if (!take_event(watch, &event)) return keys_strange(job);
    }
    return left(watch);
}

/* ---- server-sent events ---- */

static bool take_fields(struct watch *watch)
{
    const json_t *data = watch->data;
    bool typed = json_object_get(data, "type") != NULL;
    struct event event = {.name = bytes_of_text(data != NULL ? text_of(data, "event") : "position"),
        .position = buffer_view(&watch->id),
        .type = keys_type(bytes_of_text(typed ? text_of(data, "type") : "string"), !typed),
        .reason = bytes_of_text(text_of(data, "reason")),
        .version = number_of(data, "version")};
    bool keyed = key_text_get_member(data, "key", &watch->key);
    bool valued = key_text_get_member(data, "value", &watch->value);
    if ((is(&event, "put") || is(&event, "delete")) && !keyed) return false;
    if (is(&event, "put") && !typed && !valued) return false;
    event.key = buffer_view(&watch->key);
    event.value = buffer_view(&watch->value);
    return take_event(watch, &event);
}

static void forget_fields(struct watch *watch)
{
    buffer_reset(&watch->id, POSITION_MAX);
    json_decref(watch->data);
    watch->data = NULL;
}

static bool take_line(struct watch *watch, struct bytes line)
{
    bool sound = true;
    if (bytes_have_prefix(line, bytes_of_text("id: "))) {
        buffer_reset(&watch->id, POSITION_MAX);
        sound = buffer_append(&watch->id, line.at + 4, line.size - 4) == OK;
    } else if (bytes_have_prefix(line, bytes_of_text("data: "))) {
        json_decref(watch->data);
        watch->data = json_loadb((const char *)line.at + 6, line.size - 6, JSON_ALLOW_NUL, NULL);
        sound = watch->data != NULL;
    } else if (line.size == 0) {
        sound = (watch->id.size == 0 && watch->data == NULL) || take_fields(watch);
        forget_fields(watch);
    }
    return sound;
}

static bool take_body(void *ctx, struct bytes bytes)
{
    struct watch *watch = ctx;
    struct buffer *in = &watch->in;
    watch->heard_s = cli_now_s();
    if (watch->searched > EVENT_MAX || buffer_append(in, bytes.at, bytes.size) != OK) return false;
    while (!watch->job.over && !watch->leaves) {
        struct bytes all = buffer_view(in), fresh = bytes_skip(all, watch->searched);
        const uint8_t *end = memchr(fresh.at, '\n', fresh.size);
        watch->searched = end == NULL ? all.size : 0;
        if (end == NULL) return true;
        if (!take_line(watch, bytes_of(all.at, (size_t)(end - all.at)))) return false;
        buffer_consume(in, (size_t)(end - all.at) + 1);
    }
    return false;
}

static enum client_outcome over_http(struct keys_job *job)
{
    struct watch *watch = (struct watch *)job;
    char field[32 + POSITION_MAX];
    begin_feed(watch, DOOR_HTTP);
    snprintf(field, sizeof field, "Last-Event-ID: %s", watch->position);
    struct client_request request = {.field = watch->position[0] != '\0' ? field : NULL,
        .on_body = take_body,
        .gives_up = gives_up,
        .ctx = watch};
    watch->heard_s = cli_now_s();
    enum client_outcome outcome =
        keys_http(job, &request, "/watch?prefix=", buffer_view(&job->key), "");
    forget_fields(watch);
    buffer_reset(&watch->in, 0);
    watch->searched = 0;
    if (strcmp(request.code, "not_found") == 0)
        return client_resp_fail(&job->resp, CLIENT_UNAVAILABLE, "is too old to watch keys");
    return job->over || request.status == 200 ? left(watch) : outcome;
}

/* ---- the command ---- */

/* Once it has begun, it waits for nodes that come back. */
static enum client_outcome follow(struct watch *watch)
{
    struct keys_job *job = &watch->job;
    double wait_s = (double)job->input->nodes.wait_ms / 1000, lost_s = 0;
    for (bool told = false;;) {
        uint64_t before = watch->events;
        enum client_outcome outcome = keys_try(job);
        if (is_over(watch)) return CLIENT_DONE;
        if (outcome != CLIENT_UNAVAILABLE || watch->events == 0) return outcome;
        if (watch->events > before) {
            lost_s = client_running_s();
            told = false;
        } else if (client_running_s() - lost_s >= wait_s) {
            return outcome;
        } else if (!told) {
            cli_complain("no node can continue the watch; trying again for %.0f s", wait_s);
            told = true;
        }
        usleep(LOOK_MS * 1000);
    }
}

static int run_watch(const struct command_line *line)
{
    enum { SHOWN_MAX = 1000 }; /* of a position in a sentence */
    struct watch watch = {.job = {.over_resp = over_resp, .over_http = over_http}};
    struct keys_job *job = &watch.job;
    keys_begin(job, line);
    if (job->input->from != NULL && !keep_position(&watch, bytes_of_text(job->input->from)))
        subcommand_refuse(line, "--from needs a position, as --json and --positions print them");
    output_begin_stream();
    /* a line that is being written is finished; a second signal does not wait for that */
    struct sigaction action = {
        .sa_handler = on_signal, .sa_flags = (int)(SA_RESTART | SA_RESETHAND)};
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    enum client_outcome outcome = follow(&watch);
    bool resumable = watch.events > 0 && strlen(watch.position) <= SHOWN_MAX;
    bool lost = outcome == CLIENT_UNAVAILABLE && resumable;
    if (lost) {
        cli_fail(job->resp.code, "%s, and resume with --from %s", job->resp.detail, watch.position);
    } else if (interrupted && resumable && isatty(STDERR_FILENO)) {
        cli_complain("to resume from here, add --from %s", watch.position);
    }
    buffer_deinit(&watch.in);
    buffer_deinit(&watch.id);
    buffer_deinit(&watch.key);
    buffer_deinit(&watch.value);
    int code = keys_end(job, lost ? CLIENT_DONE : outcome);
    return lost ? CLI_FAILED : code;
}

static const struct option_spec options[] = {CLIENT_OPTIONS,
    {"from", "POSITION", OPTION_TEXT, KEYS_INPUT(from), "",
        "begin with the changes after this position (default: now)"},
    {"positions", NULL, OPTION_SWITCH, KEYS_INPUT(positions), "",
        "print the position at the start, after each change, and every 2 s"},
    {"limit", "N", OPTION_NUMBER, KEYS_INPUT(limit), "", "stop after this many changes", .least = 1,
        .most = INT64_MAX},
    {"wait", "TIME", OPTION_MILLIS, KEYS_INPUT(nodes.wait_ms), "20s",
        "exit if no node can continue the watch for this long",
        .most = UINT64_C(365) * 86400 * 1000},
    FORM_OPTIONS(
        "print keys and values without quotes and escapes", "print keys and values in hex digits"),
    HEX_KEY_OPTION("PREFIX"), {0}};

static const char *const habits[][2] = {
    {"prefix", "leave it out, as `duramen watch PREFIX` always takes a prefix"},
    {"rev", "write --from POSITION, as --positions prints it"}, {NULL}};

const struct subcommand cli_watch = {"watch", "print the changes of keys as they happen", run_watch,
    KEYS(options), "PREFIX", 1, 1,
    .missing = "which keys? write: watch PREFIX, or watch '' for all", .habits = habits,
    .doc = "Prints a line for each change of a key that begins with PREFIX, until Ctrl-C: put KEY "
           "VALUE, delete KEY, or clear if the bucket was emptied, with tabs between the fields.\v"
           "If its node dies it continues through another, and prints each change once. A line "
           "that begins with reset says that changes were missed.\n\n"
           "Examples:\n"
           "  duramen watch config:\n"
           "  duramen watch '' --json --node db1,db2,db3"};

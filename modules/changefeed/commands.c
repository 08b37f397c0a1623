#include "exec/call/waiter.h"
#include "modules/changefeed/changefeed.h"

/* DURAMEN.WATCH: a changefeed as pushes. They are made as the client takes them, so a slow one is not disconnected. */

enum { AHEAD_BYTES = 64 << 10, LOOK_NS = 20000000 };

struct watcher {
    struct waiter waiter;
    struct changefeed *feed;
    bool answered;
};

static void push_event(struct op_client *client, const struct changefeed_event *event)
{
    static const char *const names[] = {[EVENT_START] = "position",
        [EVENT_PROGRESS] = "position",
        [EVENT_STALLED] = "stalled",
        [EVENT_RESET] = "reset",
        [EVENT_END] = "reset"};
    const struct change *change = &event->change;
    bool changes = event->kind == EVENT_CHANGE;
    bool of_key = changes && change->kind != CHANGE_CLEAR, puts = change->kind == CHANGE_PUT;
    struct buffer message = {0};
    struct answer answer = {.format = resp_format(client->dialect), .out = &message};
    answer_push(&answer, puts ? 7 : of_key ? 5 : event->reason != NULL ? 4 : 3);
    answer_text(&answer, "duramen.watch");
    answer_text(&answer, changes ? change_name(change) : names[event->kind]);
    answer_bytes(&answer, event->position);
    if (event->reason != NULL) answer_text(&answer, event->reason);
    if (of_key) {
        answer_bytes(&answer, change->key);
        answer_integer(&answer, (int64_t)event->version);
    }
    if (puts) answer_text(&answer, change_type_name(change, client->is_cli));
    if (puts && change->type == TYPE_STRING) answer_bytes(&answer, change->value);
    if (puts && change->type != TYPE_STRING) answer_null(&answer);
    if (message.failed) {
        client_disconnect(client);
    } else {
        client_push(client, buffer_view(&message));
    }
    buffer_deinit(&message);
}

static void look_in(struct watcher *watcher, uint64_t time_ns)
{
    struct op_host *host = watcher->waiter.host;
    waiter_sleep(&watcher->waiter, op_turn_ns(host) + time_ns, AWAITS_NOTHING);
    if (time_ns == 0) host->wake(host->ctx);
}

static void on_ready(void *ctx)
{
    look_in(ctx, 0);
}

/* The reply waits for the first event, so that every write behind it is seen. */
static void answer_first(struct watcher *watcher)
{
    struct op_client *client = watcher->waiter.client;
    const struct answer_failure *failure = changefeed_failure(watcher->feed);
    struct changefeed_event event;
    if (failure != NULL) {
        waiter_fail(&watcher->waiter, failure);
    } else if (changefeed_next(watcher->feed, &event)) {
        struct call call = waiter_call(&watcher->waiter);
        reply_ok(&call);
        client_relay(client, watcher->waiter.answer_at);
        push_event(client, &event);
        watcher->answered = true;
        look_in(watcher, 0);
        if (event.kind == EVENT_END) waiter_end(&watcher->waiter);
        client_unblock(client);
    }
}

static void on_wake(struct waiter *waiter)
{
    struct watcher *watcher = (struct watcher *)waiter;
    bool has_pushes;
    struct changefeed_event event;
    if (!watcher->answered) {
        answer_first(watcher);
        return;
    }
    while (waiter->client->door->unsent(waiter->client, &has_pushes) < AHEAD_BYTES) {
        if (waiter->client->closing || !changefeed_next(watcher->feed, &event)) return;
        push_event(waiter->client, &event);
        if (event.kind != EVENT_END) continue;
        waiter_end(waiter);
        return;
    }
    look_in(watcher, has_pushes ? 0 : LOOK_NS);
}

static void on_end(struct waiter *waiter)
{
    changefeed_close(((struct watcher *)waiter)->feed);
    waiter->client->listens--;
}

static size_t bytes_of_watcher(const struct waiter *waiter)
{
    const struct watcher *watcher = (const struct watcher *)waiter;
    return sizeof *watcher + (watcher->feed != NULL ? changefeed_bytes(watcher->feed) : 0);
}

static const struct waiter_kind watches = {
    .end = on_end, .wake = on_wake, .bytes = bytes_of_watcher};

void changefeed_unwatch(struct op_client *client)
{
    struct waiter *waiter = waiter_find(client, &watches);
    if (waiter != NULL) waiter_end(waiter);
}

void changefeed_on_sent(struct op_client *client)
{
    struct watcher *watcher = waiter_find(client, &watches);
    if (watcher != NULL) look_in(watcher, 0);
}

static void run_watch(struct call *call)
{
    struct op_client *client = call->client;
    struct answer_failure failure;
    bool resumes = call->argc == 4 && argument_is(call->argv[2], "from");
    if (call->argc != 2 && !resumes) {
        reply_syntax_error(call);
    } else if (call->argv[1].size > KEY_SIZE_MAX) {
        reply_error(call, "prefix is longer than %d bytes", KEY_SIZE_MAX);
    } else if (waiter_find(client, &watches) != NULL) {
        reply_error(call, "this connection watches a prefix already; DURAMEN.UNWATCH ends that");
    } else if (node_bucket_state(call->node, client->bucket, client->generation) !=
        NODE_BUCKET_THERE) {
        answer_error(&call->answer, ANSWER_BUCKET_GONE, BUCKET_GONE_TEXT);
    }
    if (call->answer.error != ANSWER_SOUND) return;
    struct watcher *watcher = waiter_new(&watches, sizeof *watcher, call->host, client);
    if (watcher == NULL) {
        reply_no_memory(call);
        return;
    }
    client->listens++;
    struct changefeed_request request = {.host = call->host,
        .client = client,
        .command = call->command,
        .bucket = client->bucket,
        .prefix = call->argv[1],
        .from = resumes ? call->argv[3] : (struct bytes){0},
        .ready = on_ready,
        .ctx = watcher};
    watcher->feed = changefeed_open(&request, &failure);
    if (watcher->feed != NULL) {
        waiter_block(call, watcher, true);
        return;
    }
    waiter_end(&watcher->waiter);
    answer_error(&call->answer, failure.error, "%s", failure.text);
}

static void run_unwatch(struct call *call)
{
    changefeed_unwatch(call->client);
    reply_ok(call);
}

const struct command commands_watch[] = {
    {"duramen.unwatch", 1, COMMAND_FAST | COMMAND_NO_MULTI, NO_KEYS, run_unwatch, "", "0.5.0",
        "O(1)", "Stop watching a prefix"},
    {"duramen.watch", -2, COMMAND_NO_MULTI, SPECS(VISIBLE_KEYS), run_watch,
        "prefix [FROM position]", "0.5.0", "O(N) where N is the number of ranges",
        "Receive every committed change of the keys with a prefix",
        .categories = "@slow @keyspace @read"},
    {.name = NULL},
};

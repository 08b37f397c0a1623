/* GET /watch: a changefeed as server-sent events. They are made as the client takes them. */

#include "modules/changefeed/changefeed.h"
#include "server/http/internal.h"

enum { AHEAD_BYTES = 64 << 10 };

static void put_change(struct buffer *out, const struct changefeed_event *event, bool is_for_cli)
{
    const struct change *change = &event->change;
    struct json_writer json = json_begin_document(out);
    json_put_bytes(&json, "key", change->key);
    json_put_text(&json, "event", change_name(change));
    json_put_uint(&json, "version", event->version);
    if (change->kind == CHANGE_PUT && change->type != TYPE_STRING) {
        json_put_text(&json, "type", change_type_name(change, is_for_cli));
    } else if (change->kind == CHANGE_PUT) {
        json_put_bytes(&json, "value", change->value);
    }
    json_end(&json);
}

/* Without memory for an event the response ends before it, and the client resumes. */
static void put_event(struct request *request, const struct changefeed_event *event)
{
    struct buffer *data = &request->value;
    const char *name = event->kind == EVENT_STALLED ? "stalled" : "reset";
    size_t size = event->change.value.size;
    bool room = size <= CLIENT_LITTLE || size <= pool_room(&request->http->server->pool) / 2;
    if (event->kind == EVENT_CHANGE && room)
        put_change(data, event, request->head->command.size > 0);
    if (event->reason != NULL) {
        struct json_writer json = json_begin_document(data);
        json_put_text(&json, "event", name);
        json_put_text(&json, "reason", event->reason);
        json_end(&json);
    }
    room = room && !data->failed;
    if (room) {
        request_put_event(
            request, event->reason != NULL ? name : NULL, event->position, buffer_view(data));
    }
    buffer_reset(data, AHEAD_BYTES);
    if (!room || event->kind == EVENT_END) request_end_events(request);
}

static void put_events(struct request *request)
{
    struct changefeed_event event;
    while (request_events_waiting(request) < AHEAD_BYTES && !request->events.last &&
        changefeed_next(request->feed, &event))
        put_event(request, &event);
    request_count_bytes(request);
}

static void on_ready(void *ctx)
{
    struct request *request = ctx;
    if (!request->events.begun) {
        request_retry(request);
    } else {
        connection_wake(connection_of(request));
    }
}

static void open_feed(struct request *request)
{
    uint8_t prefix_at[PARAMETER_KEY_MAX], from_at[PARAMETER_KEY_MAX];
    struct parameter parameters[] = {
        {.name = "prefix", .key_at = prefix_at}, {.name = "from", .key_at = from_at}};
    struct server *server = request->http->server;
    struct answer_failure failure;
    if (request_query(request, parameters, 2) != OK) {
        request_fail(request, 400, "bad_query", "a watch takes ?prefix= and ?from=");
    } else if (parameters[0].size > KEY_SIZE_MAX) {
        request->outcome = outcome_too_long(request, "prefix", KEY_SIZE_MAX);
    } else if (clients_over_budget(server)) {
        request->outcome = outcome_no_client_memory(5);
    }
    if (request->outcome.status != 0 || !request_has_bucket(request, NULL)) return;
    /* a browser that comes back repeats the address, and says in the field how far it has got */
    struct bytes last = request->head->last_event;
    request->feed =
        changefeed_open(&(struct changefeed_request){.host = &server->op,
                            .client = request_client(request),
                            .command = command_find(bytes_of_text("duramen.watch")),
                            .bucket = request->bucket,
                            .prefix = parameter_value(&parameters[0]),
                            .from = last.size > 0 ? last : parameter_value(&parameters[1]),
                            .ready = on_ready,
                            .ctx = request},
            &failure);
    if (request->feed != NULL) return;
    request->outcome = outcome_of_failure(request, &failure);
    if (failure.error == ANSWER_BAD_CONDITION) request->outcome.code = "bad_position";
}

void request_run_watch(struct request *request)
{
    struct changefeed_event event;
    if (request->feed == NULL) open_feed(request);
    if (request->feed == NULL) return;
    const struct answer_failure *failure = changefeed_failure(request->feed);
    if (failure != NULL) {
        request->outcome = outcome_of_failure(request, failure);
    } else if (changefeed_next(request->feed, &event)) {
        request_begin_events(request, put_events);
        put_event(request, &event);
    }
}

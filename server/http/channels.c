/* GET /subscribe: messages of channels as server-sent events. POST /publish/{channel}: the body as a message. */

#include "modules/pubsub/messages.h"
#include "resp/reply.h"
#include "server/http/internal.h"
#include "server/http/json_answer.h"

/* ---- publishing ---- */

void request_publish(struct request *request)
{
    struct bytes argv[] = {bytes_of_text("PUBLISH"), bytes_of(request->key, request->key_size),
        request->body.size == 0 ? bytes_of("", 0) : buffer_view(&request->body)};
    if (request_query(request, NULL, 0) != OK) {
        request_fail(request, 400, "bad_query", "this path takes no parameters");
        return;
    }
    if (!request->commands.submitted && !request_submit(request, 3, argv, false)) return;
    if (!request_has_reply(request)) return;
    struct bytes reply = buffer_view(&request->commands.reply);
    struct answer_piece piece;
    if (!reply_take(&reply, &piece)) {
        request->outcome = outcome_err(ERR_NOMEM);
    } else if (piece.type == ANSWER_ERROR) {
        request->outcome = outcome_of_reply(request, piece.text);
    } else {
        struct json_writer json = json_begin_document(&request->value);
        json_put_int(&json, "receivers", piece.number);
        request_end_json(request, &json);
    }
}

/* ---- subscribing ---- */

static void on_give_up(struct op_client *client)
{
    client->closing = true;
    connection_close(connection_of(request_of_client(client)));
}

/* `message` is an array in RESP 2: its word, the pattern if it has one, channel and payload. */
static enum err write_message(struct buffer *out, struct bytes message)
{
    struct answer_piece array, word;
    if (!reply_take(&message, &array) || !reply_take(&message, &word)) return ERR_INVALID;
    struct json_writer json = json_begin_document(out);
    if (array.number == 4) TRY(json_answer(&json, "pattern", &message));
    TRY(json_answer(&json, "channel", &message));
    TRY(json_answer(&json, "message", &message));
    json_end(&json);
    return out->failed ? ERR_NOMEM : OK;
}

static void on_push(struct op_client *client, struct bytes message)
{
    struct request *request = request_of_client(client);
    struct server *server = request->http->server;
    struct buffer data = {0};
    if (message.size == 0) { /* the other nodes know */
        request_retry(request);
        return;
    }
    if (write_message(&data, message) == OK &&
        clients_may_push(server, request_events_waiting(request), data.size,
            connection_of(request)->stream.send_left > 0)) {
        request_put_event(request, "message", bytes_of("", 0), buffer_view(&data));
    } else {
        server->counters.slow_readers++;
        on_give_up(client);
    }
    buffer_deinit(&data);
}

/* False: the outcome is decided. */
static bool subscribe(struct request *request, struct op_client *client)
{
    struct bytes rest = request->head->target.query, name, value;
    size_t size;
    bool sound = false;
    while (http_query_next(&rest, &name, &value)) {
        bool pattern = bytes_equal(name, bytes_of_text("pattern"));
        sound = (pattern || bytes_equal(name, bytes_of_text("channel"))) &&
            http_percent_decode(value, true, request->key, sizeof request->key, &size) == OK;
        if (!sound) break;
        request->key_size = size;
        if (!request_demand(request, pattern ? "psubscribe KEY" : "subscribe KEY")) return false;
        if (!client_subscribe(
                client, pattern ? TOPIC_PATTERN : TOPIC_CHANNEL, bytes_of(request->key, size))) {
            request->outcome = outcome_no_client_memory(1);
            return false;
        }
    }
    return sound ||
        request_fail(request, 400, "bad_query",
            "give channel= or pattern=, once or more, each of up to 4096 bytes, and nothing else");
}

/* False: the outcome is decided. */
static bool has_channels(struct request *request, struct op_client *client)
{
    struct call call = client_call(client, NULL, 0, NULL);
    struct bytes text;
    if (call_messages(&call) != NULL) return true;
    enum answer_error error = answer_error_in(buffer_view(client->out), &text);
    request->outcome =
        error == ANSWER_SOUND ? outcome_err(ERR_NOMEM) : outcome_of_answer(request, error, text);
    return false;
}

/* The response begins when all nodes know of the subscriptions. What comes before waits behind the first event. */
void request_subscribe(struct request *request)
{
    /* it is given no commands */
    static const struct op_door door = {
        .give_up = on_give_up, .greedy = client_over_budget, .push = on_push};
    struct op_client *client = request_client(request);
    if (client->subscriptions == 0) {
        if (!has_channels(request, client)) return;
        client->door = &door;
        client->dialect = 2;
        if (!subscribe(request, client)) return;
        request_put_event(request, "subscribed", bytes_of("", 0), bytes_of_text("{}"));
    }
    if (!client->withheld) request_begin_events(request, NULL);
}

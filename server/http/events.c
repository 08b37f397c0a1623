/* A response of server-sent events. Whoever feeds it appends whole events; they leave as the client takes them. */

#include "base/check.h"
#include "base/codec.h"
#include "server/http/internal.h"

enum { KEEP_ALIVE_MS = 15000, EVENTS_KEEP = 4096 };

static enum err read_events(struct request *request, void *at, size_t capacity, size_t *size_out)
{
    struct events *events = &request->events;
    if (request->http->stopping) return ERR_NOT_FOUND;
    if (request_events_waiting(request) == 0 && !events->last && events->more != NULL)
        events->more(request);
    if (events->out.failed) return ERR_NOMEM;
    struct bytes waiting = buffer_view(&events->out);
    if (waiting.size == 0) return events->last ? ERR_NOT_FOUND : ERR_AGAIN;
    *size_out = waiting.size < capacity ? waiting.size : capacity;
    memcpy(at, waiting.at, *size_out);
    buffer_consume(&events->out, *size_out);
    if (request_events_waiting(request) == 0) buffer_reset(&events->out, EVENTS_KEEP);
    events->sent_ns = request->http->server->now_ns;
    request_count_bytes(request);
    return OK;
}

void request_begin_events(struct request *request, events_more_fn *more)
{
    struct events *events = &request->events;
    ASSERT(!events->begun);
    events->begun = true;
    events->more = more;
    events->sent_ns = request->http->server->now_ns;
    /* the second field tells proxies not to buffer the response */
    request_stream(request, "Cache-Control: no-store\r\nX-Accel-Buffering: no\r\n",
        "text/event-stream", read_events);
    connection_of(request)->ends_with_client = true;
}

/* A failure is seen when the buffer is read. */
static void put_line(struct buffer *out, const char *field, struct bytes value)
{
    /* with the event's blank line, which would else double the buffer of a large event */
    if (buffer_reserve(out, strlen(field) + value.size + 2) == NULL) return;
    codec_put_bytes(out, bytes_of_text(field));
    codec_put_bytes(out, value);
    codec_put_u8(out, '\n');
}

void request_put_event(
    struct request *request, const char *name, struct bytes id, struct bytes data)
{
    struct buffer *out = &request->events.out;
    ASSERT(!request->events.last);
    if (name != NULL) put_line(out, "event: ", bytes_of_text(name));
    if (id.size > 0) put_line(out, "id: ", id);
    if (data.size > 0) put_line(out, "data: ", data);
    (void)!buffer_append(out, "\n", 1);
    request_count_bytes(request);
    connection_wake(connection_of(request));
}

void request_end_events(struct request *request)
{
    request->events.last = true;
    connection_wake(connection_of(request));
}

void request_keep_events_alive(struct request *request)
{
    struct events *events = &request->events;
    if (request->http == NULL || !events->begun || events->last) return;
    uint64_t quiet_ns = request->http->server->now_ns - events->sent_ns;
    if (request_events_waiting(request) > 0 || quiet_ns < KEEP_ALIVE_MS * MILLISECOND) return;
    put_line(&events->out, ":\n", bytes_of("", 0));
    connection_wake(connection_of(request));
}

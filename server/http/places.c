/* Who gets one of the door's places, and who has to leave (docs/decisions/0023-who-pays-for-what.md).
 *
 * A connection that waits for its client (for a request, a body, or to be read) has no claim to its place: when all
 * are taken, the one that is furthest behind gives way to the newcomer. Bytes move its `active_ns` on only as far as
 * they are worth, so a trickle does not keep a connection young. While strangers have more than a small part of the
 * places, it is one of them that goes. So few have no such disadvantage, for every connection begins as one, and a
 * health check stays one.
 *
 * If all places are at work, or are streams, a few more are let in, for what needs no password. */

#include "server/http/internal.h"

enum {
    BYTE_NS = 15000, /* 64 KiB are worth a second */
    STRANGERS_PART = 8,
    /* Connections beyond the limit, for health checks. */
    SPARE = 4,
    LITTLE = 4 * STRANGER_LITTLE, /* what the buffers of any short request keep */
};

static bool is_stranger(const struct connection *connection)
{
    const struct request *request = &connection->request;
    return !connection->known || (request->http != NULL && request->auth != AUTH_OK);
}

void place_note_request(struct connection *connection)
{
    struct request *request = &connection->request;
    bool public = request->route != NULL && (request->route->flags & ROUTE_PUBLIC) != 0;
    if (public || request->outcome.status != 0) return;
    if (connection->spare) {
        request->outcome = outcome_busy("all HTTP connections are busy; try again", 1);
    } else if (request->auth == AUTH_OK) {
        connection->known = true;
    }
}

void place_note_bytes(struct connection *connection, size_t size)
{
    uint64_t now_ns = connection->http->server->now_ns;
    uint64_t worth_ns = connection->active_ns + (uint64_t)size * BYTE_NS;
    connection->active_ns = worth_ns < now_ns ? worth_ns : now_ns;
}

/* A stranger's input is freed at once: on_closed waits for the I/O, and many more may send theirs meanwhile. */
static void push_out(struct connection *connection)
{
    connection->http->stats->rejected++;
    if (is_stranger(connection)) {
        if (connection->phase == PHASE_HEAD) http_parser_deinit(&connection->parser);
        buffer_deinit(&connection->in);
    }
    connection_close(connection);
    place_count_memory(connection);
}

/* ---- memory ---- */

/* The newest keep what they have. A quarter of the budget is freed at a time, so that the search is rare. */
static void limit_strangers(const struct connection *grown)
{
    struct http *http = grown->http;
    uint64_t budget = http->server->pool.shares.strangers, held = 0;
    if (http->stranger_bytes <= budget) return;
    for (struct list_link *link = http->connections.last; link != NULL; link = link->previous) {
        struct connection *connection = CONTAINER_OF(link, struct connection, link);
        if (connection->counted_as_stranger == 0 || connection->phase == PHASE_CLOSED) continue;
        held += connection->counted_as_stranger;
        if (held > budget / 4 * 3 && connection != grown && is_stranger(connection))
            push_out(connection);
    }
}

void place_count_memory(struct connection *connection)
{
    struct http *http = connection->http;
    size_t held = connection->in.capacity + connection->out.capacity;
    for (size_t i = 0; i < HTTP_KEPT_COUNT; i++)
        held += connection->parser.kept[i].capacity;
    /* that of TLS is not held against a stranger: a login needs it, and the places bound it */
    size_t tls = list_is_linked(&connection->link) ? loop_stream_bytes(&connection->stream) : 0;
    http->server->http_bytes += held + tls;
    http->server->http_bytes -= connection->counted;
    connection->counted = held + tls;

    size_t before = connection->counted_as_stranger;
    connection->counted_as_stranger = held > LITTLE && is_stranger(connection) ? held : 0;
    http->stranger_bytes += connection->counted_as_stranger;
    http->stranger_bytes -= before;
    if (connection->counted_as_stranger > before) limit_strangers(connection);
}

/* ---- places ---- */

static bool may_be_pushed_out(const struct connection *connection)
{
    /* one that came in this turn has not been read yet */
    if (connection->active_ns >= connection->http->server->now_ns) return false;
    if (connection->phase != PHASE_SEND) return connection->phase != PHASE_RUN;
    return connection->request.read == NULL && loop_sending(&connection->stream);
}

/* A stranger who has hung up goes before those who wait for the verdict on their password. */
static uint64_t active_ns(const struct connection *connection)
{
    return connection->ended && is_stranger(connection) ? 0 : connection->active_ns;
}

static void take_if_further_behind(struct connection **choice, struct connection *connection)
{
    if (*choice == NULL || active_ns(connection) < active_ns(*choice)) *choice = connection;
}

/* Among those of `source`, unless that is NULL. Returns how many of them are left. */
static uint32_t make_room(struct http *http, const uint32_t *source, uint32_t most)
{
    struct connection *anybody = NULL, *stranger = NULL;
    uint32_t count = 0, strangers = 0;
    LIST_EACH (&http->connections, struct connection, link, connection) {
        if (connection->phase == PHASE_CLOSED) continue;
        if (source != NULL && connection->auth.source != *source) continue;
        count++;
        if (!may_be_pushed_out(connection)) continue;
        take_if_further_behind(&anybody, connection);
        if (!is_stranger(connection)) continue;
        strangers++;
        take_if_further_behind(&stranger, connection);
    }
    if (count < most || anybody == NULL) return count;
    push_out(strangers > most / STRANGERS_PART ? stranger : anybody);
    return count - 1;
}

enum http_place place_find(struct http *http, uint32_t source)
{
    uint32_t most = http->server->http_connections_max, each = most / 2;
    if (http->stats->connections < each) return HTTP_PLACE_USUAL;
    uint32_t same = make_room(http, &source, each), all = http->stats->connections;
    if (same >= each + SPARE) return HTTP_PLACE_NONE;
    if (all >= most) all = make_room(http, NULL, most);
    if (all >= most + SPARE) return HTTP_PLACE_NONE;
    return all < most && same < each ? HTTP_PLACE_USUAL : HTTP_PLACE_SPARE;
}

#include <stdlib.h>

#include "base/logger.h"
#include "server/http/internal.h"
#include "server/http/news.h"

/* GET /status/stream: /status as server-sent events, for the dashboard and for whoever wants to follow a cluster. The
 * report is rendered once a second for all who follow it, and not at all if nobody does. */

enum { FOLLOWERS_MAX = 128, TELL_MS = 1000 };

struct live {
    struct news news;
    size_t counted; /* of server.pool.client_bytes */
    struct list followers;
    uint64_t told_ns;
    struct histogram syncs, recent; /* of the log: all until then, and those of the last second */
};

/* Latency of the log's writes since the last call. */
static uint64_t sync_p99_us(struct http *http)
{
    struct engine_stats engine;
    struct histogram *before = &http->live->syncs, *recent = &http->live->recent;
    engine_stats(node_engine(http->server->node), &engine);
    const struct histogram *now = engine.wal.sync_ns;
    for (size_t i = 0; i < HISTOGRAM_SLOTS; i++)
        recent->slots[i] = now->slots[i] - before->slots[i];
    recent->count = now->count - before->count;
    recent->max = now->max;
    *before = *now;
    return histogram_quantile(recent, 0.99) / 1000;
}

/* Renders the report and wakes the followers. Without memory the last report stays the newest. */
static void tell(struct http *http)
{
    struct live *live = http->live;
    struct buffer report = {0};
    live->told_ns = http->server->now_ns;
    struct json_writer json = json_begin_document(&report);
    report_status_members(http->server, &json);
    json_put_uint(&json, "log_sync_p99_us", sync_p99_us(http));
    json_end(&json);
    if (report.failed) {
        log_debug("status not sent", "error=%s", err_name(ERR_NOMEM));
        buffer_deinit(&report);
        return;
    }
    news_tell(&live->news, report);
    http->server->pool.client_bytes -= live->counted;
    live->counted = live->news.report.capacity + live->news.change.capacity;
    http->server->pool.client_bytes += live->counted;
    LIST_EACH (&live->followers, struct request, link, request)
        connection_wake(connection_of(request));
}

static void put_news(struct request *request)
{
    struct bytes data;
    const char *name = news_next(&request->http->live->news, &request->news_seen, &data);
    if (name != NULL) request_put_event(request, name, (struct bytes){0}, data);
}

void request_follow_status(struct request *request)
{
    struct http *http = request->http;
    if (http->live != NULL && http->live->followers.count >= FOLLOWERS_MAX)
        request->outcome =
            outcome_busy("too many clients follow the status already; try again later", 5);
    else if (clients_over_budget(http->server))
        request->outcome = outcome_no_client_memory(5);
    if (request->outcome.status != 0) return;
    if (http->live == NULL) {
        http->live = calloc(1, sizeof *http->live);
        if (http->live != NULL) tell(http);
    }
    if (http->live == NULL || http->live->news.serial == 0) {
        request->outcome = outcome_err(ERR_NOMEM);
        return;
    }
    list_append(&http->live->followers, &request->link);
    request_begin_events(request, put_news);
    connection_of(request)->ends_with_client = false; /* a half-closed client is still served */
}

void live_close(struct http *http)
{
    if (http->live == NULL) return;
    http->server->pool.client_bytes -= http->live->counted;
    news_deinit(&http->live->news);
    free(http->live);
    http->live = NULL;
}

void live_turn(struct http *http)
{
    if (http->live == NULL || http->live->followers.count == 0)
        live_close(http);
    else if (http->server->now_ns - http->live->told_ns >= TELL_MS * MILLISECOND)
        tell(http);
}

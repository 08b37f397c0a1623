#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "server/http/internal.h"
#include "server/http/news.h"

/* GET /status/stream: /status as server-sent events, for the dashboard and for whoever wants to follow a cluster. The
 * report is rendered once a second for all who follow it, and not at all if nobody does. */

enum { FOLLOWERS_MAX = 128, TELL_MS = 1000 };

struct live {
    struct news *news;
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

static enum err tell(struct http *http)
{
    struct buffer report = {0};
    http->live->told_ns = http->server->now_ns;
    struct json_writer json = json_begin_document(&report);
    report_status_members(http->server, &json);
    json_put_uint(&json, "log_sync_p99_us", sync_p99_us(http));
    json_end(&json);
    enum err err = report.failed ? ERR_NOMEM : news_tell(http->live->news, buffer_view(&report));
    buffer_deinit(&report);
    return err;
}

static enum err read_news(struct request *request, void *at, size_t capacity, size_t *size_out)
{
    if (request->http->stopping) return ERR_NOT_FOUND;
    return news_read(request->reader, at, capacity, size_out);
}

static void close_live(struct http *http)
{
    news_close(http->live->news);
    free(http->live);
    http->live = NULL;
}

/* There is a newest report, of this second. */
static enum err open_live(struct http *http)
{
    if (http->live != NULL) return OK;
    http->live = calloc(1, sizeof *http->live);
    if (http->live == NULL) return ERR_NOMEM;
    enum err err = news_open(&http->server->client_bytes, &http->live->news);
    if (err != OK) {
        free(http->live);
        http->live = NULL;
        return err;
    }
    err = tell(http);
    if (err != OK) close_live(http);
    return err;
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
    enum err err = open_live(http);
    if (err == OK) err = news_join(http->live->news, &request->reader);
    if (err != OK) {
        if (http->live != NULL && http->live->followers.count == 0) close_live(http);
        request->outcome = outcome_err(err);
        return;
    }
    list_append(&http->live->followers, &request->link);
    request_stream(request, EVENTS_FIELDS, "text/event-stream", read_news);
}

void request_unfollow(struct request *request)
{
    if (request->reader == NULL) return;
    list_remove(&request->link);
    news_leave(request->reader);
    if (request->http->live->followers.count == 0) close_live(request->http);
}

void live_turn(struct http *http)
{
    if (http->live == NULL || http->server->now_ns - http->live->told_ns < TELL_MS * MILLISECOND)
        return;
    enum err err = tell(http);
    if (err != OK) log_debug("status not sent", "error=%s", err_name(err));
    LIST_EACH (&http->live->followers, struct request, link, request)
        connection_wake(connection_of(request));
}

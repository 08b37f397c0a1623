/* The dashboard's files, the status, history, metrics and health. */

#include "exec/wire/versioned.h"
#include "server/http/internal.h"
#include "server/observe/activity.h"
#include "server/observe/verdict.h"

void request_show_asset(struct request *request)
{
    const struct web_asset *asset = &request->asset;
    struct bytes tags = request->head->if_none_match;
    bool kept = false;
    /* one build has one content: its tag is a number made of the content */
    if (tags.at != NULL && versions_match(tags, asset->version, true, &kept) != OK) kept = false;
    request->outcome = (struct outcome){.status = kept ? 304 : 200, .version = asset->version};
    request_answer_cached(request,
        "Content-Security-Policy: default-src 'self'; base-uri 'none'; form-action 'none'; "
        "frame-ancestors 'none'\r\nReferrer-Policy: no-referrer\r\nX-Frame-Options: DENY\r\n",
        asset->type, asset->content);
}

static void show_report(struct request *request, const char *type,
    enum err (*report)(struct server *server, struct buffer *out))
{
    struct server *server = request->http->server;
    /* its numbers of keys are exact, or too high if that takes too long */
    if (!server->op.busy.is_serving && !node_counted_roughly(server->node) &&
        !request_is_older(request, ADMISSION_MS)) {
        request_defer(request);
        return;
    }
    enum err err = report(server, &request->value);
    request->outcome = (struct outcome){.status = 200, .page = true, .type = type};
    if (err != OK) request->outcome = outcome_err(err);
}

void request_show_status(struct request *request)
{
    show_report(request, NULL, report_status);
}

void request_show_metrics(struct request *request)
{
    show_report(request, "text/plain; version=0.0.4; charset=utf-8", report_metrics);
}

void request_show_history(struct request *request)
{
    struct parameter since = {.name = "since_ms"};
    uint64_t since_ms = 0;
    if (request_query(request, &since, 1) != OK ||
        !parameter_number(&since, 0, INT64_MAX, &since_ms)) {
        request->outcome = outcome_of(
            400, "bad_query", "this path takes only since_ms, a time in milliseconds since 1970");
        return;
    }
    enum err err = report_timeline(request->http->server, (int64_t)since_ms, &request->value);
    request->outcome = err == OK ? outcome_page(request) : outcome_err(err);
}

static void on_activity(struct op_client *client)
{
    struct request *request = request_of_client(client);
    request->outcome = outcome_page(request);
    request_retry(request);
}

void request_show_activity(struct request *request)
{
    struct server *server = request->http->server;
    struct op_client *client = request_client(request);
    struct parameter nodes = {.name = "nodes"};
    /* earlier releases ignore any query */
    bool of_all = request_query(request, &nodes, 1) == OK && parameter_is(&nodes, "all");
    enum err err = of_all ? activity_poll(server, client, &request->value, on_activity)
                          : report_activity(server, activity_lists_for(client), &request->value);
    if (err != OK) request->outcome = outcome_err(err);
    if (err == OK && !of_all) request->outcome = outcome_page(request);
}

void request_show_live(struct request *request)
{
    buffer_printf(&request->value, "{\"live\":true}\n");
    request->outcome = outcome_page(request);
}

static const char *why_unready(struct request *request)
{
    struct parameter use = {.name = "for"};
    /* whatever else a probe adds to its address does not make the node ill */
    bool reads = request_query(request, &use, 1) == OK && parameter_is(&use, "reads");
    return report_unready(request->http->server, !reads);
}

void request_show_ready(struct request *request)
{
    const char *why = why_unready(request);
    buffer_printf(&request->value, "{\"ready\":true}\n");
    request->outcome = why == NULL ? outcome_page(request) : outcome_of(503, "not_ready", why);
}

void request_show_synced(struct request *request)
{
    const char *why = why_unready(request), *code = why != NULL ? "not_ready" : "not_synced";
    if (why == NULL) why = verdict_unsynced(request->http->server);
    buffer_printf(&request->value, "{\"synced\":true}\n");
    request->outcome = why == NULL ? outcome_page(request) : outcome_of(503, code, why);
}

/* GET /backup. One backup is made at a time; a request that comes meanwhile waits for a while. So one whose client has
 * just gone, which is noticed when more is sent to it, is in nobody's way. */

#include "server/http/internal.h"

enum { BACKUP_TURN_MS = 10000, BUSY_RETRY_S = 30, FAILED_RETRY_S = 5 };

static enum err read_backup(struct request *request, void *at, size_t capacity, size_t *size_out)
{
    return node_backup_read(request->backup, at, capacity, size_out);
}

/* False: the outcome is decided, or the request runs again. */
static bool open_backup(struct request *request)
{
    struct http *http = request->http;
    struct parameter consistency = {.name = "consistency"};
    if (request_query(request, &consistency, 1) != OK ||
        (consistency.found && !parameter_is(&consistency, "local"))) {
        return request_fail(
            request, 400, "bad_query", "a backup takes ?consistency=local, and nothing else");
    }
    enum err err = ERR_BUSY;
    if (http->backup == NULL)
        err = node_backup_open(http->server->node, consistency.found, &request->backup);
    if (err == OK) {
        http->backup = request;
        http->stats->backup_running = true;
        loop_wake(http->server->loop);
    } else if (err != ERR_BUSY) {
        request->outcome = outcome_err(err);
    } else if (http->stopping || request_is_older(request, BACKUP_TURN_MS)) {
        request->outcome =
            outcome_busy("another backup is being made; try again when it is done", BUSY_RETRY_S);
    } else {
        request_defer(request);
    }
    return err == OK;
}

void request_run_backup(struct request *request)
{
    if (request->backup == NULL && !open_backup(request)) return;
    enum err err = node_backup_state(request->backup);
    if (err == ERR_AGAIN) {
        request_defer(request);
    } else if (err == OK) {
        request_stream(request,
            "Content-Disposition: attachment; filename=\"duramen.backup\"\r\n"
            "Cache-Control: no-store\r\n",
            "application/octet-stream", read_backup);
    } else {
        bool busy = err == ERR_BUSY;
        request_fail(
            request, 503, busy ? "busy" : "no_backup", node_backup_reason(request->backup));
        request->outcome.retry_s = busy ? BUSY_RETRY_S : FAILED_RETRY_S;
    }
}

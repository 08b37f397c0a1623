/* POST /admin/reload: this node reads its certificate and other such files again. */

#include "server/http/internal.h"

void request_reload(struct request *request)
{
    struct server *server = request->http->server;
    struct buffer said = {0}, *out = &request->value;
    if (!request_has_no_query(request, "a reload takes no parameters")) return;
    bool good = server->reload(server, &said);
    /* what is said has paths in it, and is too long for the message of an outcome */
    if (good) {
        struct json_writer json = json_begin_document(out);
        json_put_string(&json, "done", buffer_view(&said));
        json_end_document(&json);
    } else {
        json_error_document(out, "refused", buffer_view(&said));
    }
    request->outcome = (struct outcome){.status = good ? 200 : 409, .page = true};
    if (out->failed || said.failed) request->outcome = outcome_err(ERR_NOMEM);
    buffer_deinit(&said);
}

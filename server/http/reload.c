/* POST /admin/reload: this node reads its certificate and other such files again. */

#include "cluster/codec/json_quote.h"
#include "server/http/internal.h"

void request_reload(struct request *request)
{
    struct server *server = request->http->server;
    struct buffer said = {0}, *out = &request->value;
    if (request->head->target.query.size > 0) {
        request_fail(request, 400, "bad_query", "a reload takes no parameters");
        return;
    }
    bool good = server->reload(server, &said);
    /* what is said has paths in it, and is too long for the message of an outcome */
    buffer_printf(out, good ? "{\"done\":" : "{\"error\":{\"code\":\"refused\",\"message\":");
    (void)!json_quote(out, buffer_view(&said)); /* `out` remembers */
    buffer_printf(out, good ? "}\n" : "}}\n");
    request->outcome = (struct outcome){.status = good ? 200 : 409, .page = true};
    if (out->failed || said.failed) request->outcome = outcome_err(ERR_NOMEM);
    buffer_deinit(&said);
}

/* POST /admin/drain: answers 200 when the cluster can spare this node, or else 409 after ADMISSION_MS. */

#include <stdio.h>

#include "server/core/drain.h"
#include "server/http/internal.h"

void request_drain(struct request *request)
{
    struct server *server = request->http->server;
    struct parameter until = {.name = "until"};
    if (request_query(request, &until, 1) != OK ||
        (until.found && !parameter_is(&until, "removed"))) {
        request_fail(request, 400, "bad_query", "this path takes only ?until=removed");
        return;
    }
    bool awaits_removal = until.found && !node_alone(server->node);
    const char *why = awaits_removal ? drain_poll_removal(server) : drain_poll(server);
    if (why == NULL) {
        buffer_printf(&request->value, "{\"done\":\"this node may stop now\"}\n");
        request->outcome = outcome_page(request);
    } else if (request_is_older(request, ADMISSION_MS)) {
        snprintf(request->message, sizeof request->message, "%s", why);
        request_fail(request, 409, "needed", request->message);
    } else {
        request_defer(request);
    }
}

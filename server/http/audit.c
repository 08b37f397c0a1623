/* Requests that get a line in the audit by their route. Those that become commands get it as these. */

#define _GNU_SOURCE /* memmem */
#include "server/ops/audit.h"

#include <stdio.h>

#include "cluster/call/users.h"
#include "server/http/internal.h"

static bool is_audited(const struct request *request)
{
    const char *path = request->route->path;
    struct bytes query = request->head->target.query;
    if (strcmp(path, "/backup") == 0) return true;
    /* its steps, not each piece of data */
    if (strcmp(path, "/restore/") == 0)
        return query.size > 0 && memmem(query.at, query.size, "step=", 5) != NULL;
    bool of_bucket = path[0] == '\0';
    return request_changes_state(request) &&
        (of_bucket || bytes_have_prefix(bytes_of_text(path), bytes_of_text("/admin/")));
}

void request_audit(struct request *request, unsigned status)
{
    /* a refusal has its own line */
    if (request->audited || request->route == NULL || request->user == NULL || status == 403 ||
        !is_audited(request))
        return;
    request->audited = true;
    const struct http_target *target = &request->head->target;
    const char *method = request->method == METHOD_DELETE ? "DELETE"
        : request->method == METHOD_PUT                   ? "PUT"
        : request->method == METHOD_POST                  ? "POST"
                                                          : "GET";
    char result[16] = "unknown";
    struct buffer text = {0};
    if (status != 0) (void)snprintf(result, sizeof result, "%u", status);
    buffer_printf(&text, "%s %.*s", method, (int)target->path.size, (const char *)target->path.at);
    if (target->query.size > 0)
        buffer_printf(&text, "?%.*s", (int)target->query.size, (const char *)target->query.at);
    audit_note(request->http->server,
        &(struct audit_event){.kind = AUDIT_CHANGE,
            .user = request->user->acl->name,
            .address = connection_of(request)->address,
            .request = buffer_view(&text),
            .result = bytes_of_text(result)});
    buffer_deinit(&text);
}

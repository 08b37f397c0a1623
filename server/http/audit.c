/* Requests that get a line in the audit by their route. Those that become commands get it as these. */

#define _GNU_SOURCE /* memmem */
#include "server/security/audit.h"

#include <stdio.h>

#include "modules/acl/rights.h"
#include "server/http/internal.h"

static bool is_audited(const struct request *request)
{
    const char *path = request->route->path;
    struct bytes query = request->head->target.query;
    if (path == NULL) return false; /* a file of the dashboard */
    if (strcmp(path, "/backup") == 0) return true;
    /* its steps, not each piece of data */
    if (strcmp(path, "/restore/") == 0)
        return query.size > 0 && memmem(query.at, query.size, "step=", 5) != NULL;
    bool of_bucket = path[0] == '\0';
    /* the dashboard's actions in directory buckets */
    bool of_browser = request->head->origin.at != NULL &&
        (strcmp(path, "/own/") == 0 || strcmp(path, "/kv/") == 0);
    return request_changes_state(request) &&
        (of_bucket || of_browser ||
            bytes_have_prefix(bytes_of_text(path), bytes_of_text("/admin/")));
}

static void describe(const struct request *request, struct buffer *text)
{
    const struct http_target *target = &request->head->target;
    buffer_printf(text, "%s %.*s", http_method_names[request->method], (int)target->path.size,
        (const char *)target->path.at);
    if (target->query.size > 0)
        buffer_printf(text, "?%.*s", (int)target->query.size, (const char *)target->query.at);
}

bool request_audit_demand(
    struct request *request, const struct attempt *attempt, struct answer_failure *failure_out)
{
    struct buffer text = {0};
    if (is_audited(request)) describe(request, &text);
    audit_blame(request->http->server, buffer_view(&text));
    bool allowed = rights_demand(request_client(request), attempt, failure_out);
    audit_blame(request->http->server, (struct bytes){0});
    buffer_deinit(&text);
    if (allowed) request_audit_allowed(request);
    return allowed;
}

void request_audit_allowed(struct request *request)
{
    request->audit_due = is_audited(request);
}

void request_audit(struct request *request, unsigned status)
{
    /* a refusal has its own line; and who has shown no right cannot fill the audit */
    if (!request->audit_due || request->audited) return;
    request->audited = true;
    if (status == 403) return;
    char result[16] = "unknown";
    struct buffer text = {0};
    if (status != 0) (void)snprintf(result, sizeof result, "%u", status);
    describe(request, &text);
    audit_note(request->http->server,
        &(struct audit_event){.kind = AUDIT_CHANGE,
            .user = bytes_of_text(request->user->name),
            .address = connection_of(request)->address,
            .request = buffer_view(&text),
            .result = bytes_of_text(result)});
    buffer_deinit(&text);
}

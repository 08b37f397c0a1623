/* The rights that a request needs, as its route says: those of the commands that it stands for. */

#include "modules/acl/rights.h"
#include "base/check.h"
#include "server/http/internal.h"

enum { WORDS_MAX = 3 };

/* Of a named one only the name is known yet: whether it exists is not told to who may not use it. */
static struct bytes bucket_of(const struct request *request)
{
    return request->has_bucket ? bytes_of_text(request->bucket_name)
                               : sight_bucket(request->http->server->node, request->bucket);
}

/* Takes the first command off a list such as "bucket|drop BUCKET, get KEY". */
static struct attempt take_attempt(
    const struct request *request, const char **needs, struct bytes argv[WORDS_MAX])
{
    struct bytes name = bytes_of(*needs, strcspn(*needs, " ,"));
    struct attempt attempt = {.command = command_find(name),
        .argv = argv,
        .bucket = bucket_of(request),
        .everywhere = (request->route->flags & ROUTE_EVERYWHERE) != 0};
    ASSERT(attempt.command != NULL);
    do {
        struct bytes word = bytes_of(*needs, strcspn(*needs, "| ,"));
        *needs += word.size;
        if (bytes_equal(word, bytes_of_text("KEY"))) {
            word = bytes_of(request->key, request->key_size);
        } else if (bytes_equal(word, bytes_of_text("BUCKET"))) {
            word = attempt.bucket;
        }
        ASSERT(attempt.argc < WORDS_MAX);
        argv[attempt.argc++] = word;
    } while (**needs != '\0' && *(*needs)++ != ',');
    *needs += **needs == ' ';
    return attempt;
}

static bool refuse(struct request *request, const struct answer_failure *failure)
{
    request->outcome = outcome_of_failure(request, failure);
    return false;
}

bool request_demand(struct request *request, const char *needs)
{
    struct answer_failure failure;
    struct bytes argv[WORDS_MAX];
    while (*needs != '\0') {
        struct attempt attempt = take_attempt(request, &needs, argv);
        bool allowed = request->http->server->audit != NULL
            ? request_audit_demand(request, &attempt, &failure)
            : rights_demand(request_client(request), &attempt, &failure);
        if (!allowed) return refuse(request, &failure);
    }
    return true;
}

static bool demand_bucket(struct request *request)
{
    const struct op_client *client = request_client(request);
    if (!request->has_bucket || client_may_know_bucket(client, bucket_of(request))) return true;
    struct refusal refusal = {.lack = LACKS_BUCKET,
        .command = command_find(bytes_of_text("select")),
        .object = bucket_of(request)};
    struct answer_failure failure = rights_refuse(client, &refusal);
    return refuse(request, &failure);
}

bool request_has_rights(struct request *request)
{
    const struct route_needs *all = &request->route->needs;
    const char *needs = request_changes_state(request) ? all->write : all->read;
    if (request->method == METHOD_DELETE) needs = all->delete;
    if ((request->route->flags & ROUTE_PUBLIC) != 0) return true;
    if (needs == NULL || request->user == NULL) {
        return request_fail(
            request, 403, "forbidden", "no user is allowed this method on this path");
    }
    if (!request->user->acl->unrestricted)
        return request_demand(request, needs) && demand_bucket(request);
    if (request->http->server->audit != NULL) request_audit_allowed(request);
    return true;
}

static void on_review(struct waiter *waiter, const struct acl_user *before)
{
    struct request *request = CONTAINER_OF(waiter, struct request, review);
    struct connection *connection = connection_of(request);
    (void)before;
    if (connection->phase == PHASE_CLOSED || request->outcome.status != 0) return;
    if (!request->user->acl->enabled) {
        request_fail(request, 403, "forbidden", "the user was disabled or deleted");
    } else if (request->feed != NULL || request_demand(request, request->review_needs)) {
        return; /* a changefeed checks its own permissions, and ends with a reset event */
    }
    request_end_operation(request);
    if (connection->phase == PHASE_RUN) {
        request_retry(request);
    } else {
        connection_close(connection);
    }
}

void request_keep_checking(struct request *request, const char *needs)
{
    static const struct waiter_kind checks = {.review = on_review};
    request->review_needs = needs;
    waiter_add(&request->review, &checks, &request->http->server->op, request_client(request));
}

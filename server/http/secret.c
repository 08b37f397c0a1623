/* The cluster's secret: what the members have, and the next step of changing it. */

#define _GNU_SOURCE
#include "server/security/secret.h"
#include "base/text.h"

#include <stdlib.h>

#include "server/http/internal.h"

static const char *const step_words[] = {[ROTATION_ACCEPT] = "accept",
    [ROTATION_USE] = "use",
    [ROTATION_WAIT] = "wait",
    [ROTATION_DROP] = "drop",
    [ROTATION_DONE] = "done"};

/* False: the outcome is decided, or the request runs again. */
static bool has_answers(struct request *request)
{
    struct server *server = request->http->server;
    const char *hindrance = secret_hindrance(server);
    bool late = request_is_older(request, ADMISSION_MS);
    /* a node that has just started learns the level in a moment */
    if (hindrance != NULL && (late || server->secret == NULL))
        return request_fail(request, 409, "refused", hindrance);
    if (hindrance == NULL && (secret_survey(server, request->began_ns) || late)) return true;
    request_defer(request);
    return false;
}

void request_show_secret(struct request *request)
{
    if (!has_answers(request)) return;
    struct json_writer json = json_begin_document(&request->value);
    secret_show(request->http->server, request->began_ns, &json);
    request_end_json(request, &json);
}

static bool read_query(struct request *request, struct secret_wish *wish)
{
    struct parameter parameters[] = {{.name = "to"}, {.name = "until"}};
    const struct parameter *to = &parameters[0], *until = &parameters[1];
    if (request_query(request, parameters, 2) != OK) return false;
    wish->until = ROTATION_DROP;
    if (parameter_is(until, "accept")) wish->until = ROTATION_ACCEPT;
    if (parameter_is(until, "use")) wish->until = ROTATION_WAIT;
    if (until->found && wish->until == ROTATION_DROP && !parameter_is(until, "drop")) return false;
    if (!to->found) return true;
    char text[SECRET_NAME_SIZE];
    text_copy(text, sizeof text, parameter_value(to));
    wish->to = strtoull(text, NULL, 16);
    return wish->to != 0 && parameter_is(to, secret_name(wish->to, text));
}

static void take_step(struct request *request, const struct secret_wish *wish)
{
    struct rotation_order order;
    char name[SECRET_NAME_SIZE];
    if (!secret_step(request->http->server, request->began_ns, wish, &order, request->message,
            sizeof request->message)) {
        request_fail(request, 409, "refused", request->message);
        return;
    }
    struct json_writer json = json_begin_document(&request->value);
    json_put_text(&json, "step", step_words[order.step]);
    json_put_text(&json, "to", secret_name(order.to, name));
    secret_show(request->http->server, request->began_ns, &json);
    request_end_json(request, &json);
}

static void rotate(struct request *request)
{
    struct secret_wish wish = {0};
    struct bytes body = buffer_view(&request->body);
    if (!read_query(request, &wish) || (wish.to != 0 && body.size > 0)) {
        request_fail(request, 400, "bad_query",
            "a rotation takes until=accept|use|drop, and either to=FINGERPRINT or a secret as "
            "the body");
        return;
    }
    if (!has_answers(request)) return;
    struct secrets *given = body.size > 0 ? secrets_new() : NULL;
    if (given != NULL) wish.given = &given->used;
    if (body.size > 0 && given == NULL) {
        request->outcome = outcome_err(ERR_NOMEM);
    } else if (given != NULL &&
        (secrets_parse(body, given) != NULL || given->stage != SECRETS_ONE)) {
        request_fail(
            request, 400, "bad_request", "the body must be one secret of 16 bytes or more");
    } else {
        take_step(request, &wish);
    }
    secrets_free(given);
}

void request_rotate_secret(struct request *request)
{
    rotate(request);
    if (request->outcome.status != 0 && request->body.size > 0)
        explicit_bzero(request->body.at, request->body.size);
}

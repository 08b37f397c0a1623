#include "cli/top/top_ask.h"

#include "cli/admin/status.h"

enum { PATIENCE_S = 5, NOT_FOUND = 404 };

/* Keys may have NULs. */
static json_t *parse(struct bytes text)
{
    return json_loadb((const char *)text.at, text.size, JSON_ALLOW_NUL, NULL);
}

/* `section` has one field, which is named as it is. An older node answers with nothing. */
static enum client_outcome ask_info(struct client_resp *resp, const char *section, json_t **out)
{
    enum client_outcome outcome = client_resp_ask(resp, "INFO", section, NULL);
    if (outcome == CLIENT_DONE) *out = parse(client_resp_field(resp, section));
    return outcome == CLIENT_UNKNOWN ? CLIENT_UNAVAILABLE : outcome;
}

static json_t *ask_by_resp(struct top_line *line, const char *section)
{
    struct client_resp *resp = &line->resp;
    json_t *answer = NULL;
    enum client_outcome outcome = CLIENT_DONE;
    if (!resp->open) {
        enum client_door door = client_resp_open(
            resp, operator_login(&line->input), operator_node(&line->input), PATIENCE_S);
        outcome = door == DOOR_RESP ? client_resp_login(resp) : CLIENT_UNAVAILABLE;
        if (outcome == CLIENT_DONE)
            (void)client_resp_ask(resp, "CLIENT", "SETNAME", "duramen-top", NULL);
    }
    if (outcome == CLIENT_DONE && resp->open) outcome = ask_info(resp, section, &answer);
    line->outcome = answer != NULL             ? TOP_ANSWERED
        : outcome == CLIENT_REFUSED            ? TOP_REFUSED
        : outcome == CLIENT_DONE && resp->open ? TOP_OLDER
                                               : TOP_SILENT;
    if (outcome != CLIENT_DONE) client_resp_close(resp);
    return answer;
}

static json_t *ask(struct top_line *line, const char *path)
{
    if (line->by_resp) return ask_by_resp(line, path + 1);
    struct client_request request = {.path = path,
        .node = operator_node(&line->input),
        .login = operator_login(&line->input),
        .within_ms = PATIENCE_S * 1000,
        .hurries = true};
    enum err err = client_send(&request);
    json_t *answer = err == OK ? parse(buffer_view(&request.answer)) : NULL;
    buffer_deinit(&request.answer);
    bool is_absent = err == ERR_CLOSED || strcmp(request.code, "unreachable") == 0;
    line->outcome = err == OK         ? TOP_ANSWERED
        : is_absent                   ? TOP_SILENT
        : request.status == NOT_FOUND ? TOP_OLDER
                                      : TOP_REFUSED;
    return answer;
}

struct search {
    json_t *status;
    bool by_resp;
};

/* HTTP is preferred also where RESP was named: by RESP these questions would count as a client's commands. */
static enum client_outcome try_node(
    struct operator_input *input, struct client_resp *resp, void *ctx)
{
    struct search *search = ctx;
    struct client_request request = {.path = "/status"};
    enum client_door door = operator_knock(input, resp);
    if (door == DOOR_NONE) return CLIENT_UNAVAILABLE;
    enum client_outcome outcome =
        door == DOOR_RESP ? client_resp_login(resp) : operator_http(input, resp, &request);
    if (door == DOOR_RESP && outcome == CLIENT_DONE) {
        struct operator_input alone = *input;
        operator_pin(&alone);
        search->by_resp = operator_try(&alone, &request) != OK;
        if (search->by_resp) {
            outcome = ask_info(resp, "status", &search->status);
        } else {
            memcpy(input->nodes[input->current], operator_node(&alone), sizeof alone.nodes[0]);
        }
    }
    if (outcome == CLIENT_DONE && search->status == NULL)
        search->status = parse(buffer_view(&request.answer));
    buffer_deinit(&request.answer);
    if (outcome == CLIENT_DONE && status_complete(search->status)) return CLIENT_DONE;
    json_decref(search->status);
    bool older = search->by_resp;
    *search = (struct search){0};
    if (outcome != CLIENT_DONE) return outcome;
    return client_resp_fail(resp, CLIENT_UNAVAILABLE, "%s",
        older ? "is no Duramen node, or an older one that tells its status only by HTTP"
              : "does not answer like a Duramen node");
}

json_t *top_find_status(struct top_line *line)
{
    struct search search = {0};
    (void)operator_in_turn(&line->input, &line->resp, try_node, &search);
    client_resp_close(&line->resp);
    line->by_resp = search.by_resp;
    return search.status;
}

json_t *top_ask_status(struct top_line *line)
{
    json_t *status = ask(line, "/status");
    if (status_complete(status)) return status;
    json_decref(status);
    return NULL;
}

json_t *top_ask_activity(struct top_line *line)
{
    return ask(line, "/activity");
}

/* The teller stays where it was found: its own idea of its address may not hold here. */
bool top_line_to_member(struct top_line *line, const struct top_line *teller, const json_t *status,
    const json_t *member)
{
    struct operator_input *input = &line->input;
    if (line == teller) return true;
    client_resp_close(&line->resp);
    memcpy(input->nodes[0], operator_node(&teller->input), sizeof input->nodes[0]);
    input->current = 0;
    input->node_count = 1;
    line->by_resp = teller->by_resp;
    if (text_is(member, "name", text_of(status, "node"))) return true;
    operator_add_member(input, member, DOOR_HTTP);
    line->by_resp = input->node_count == 1;
    if (line->by_resp) operator_add_member(input, member, DOOR_RESP);
    if (input->node_count == 1) {
        input->node_count = 0;
        return false;
    }
    input->current = 1;
    operator_pin(input);
    return true;
}

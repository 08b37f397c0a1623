#define _GNU_SOURCE
#include <stdio.h>

#include "base/text.h"
#include "cli/common/operator.h"

/* How a command finds a node: the addresses of --node in turn, and from one door of a node to its other one.
 *
 * Of what a node says about its other door only the port is taken. The host stays the one that the user has named:
 * a node's own name for itself may mean another machine here, and the password would go there. If the node is not on
 * the port that was named either, ports are mapped on the way, and then a password is not risked at all. Before
 * anything is asked of the other door, it has to show that it is the same node. */

enum {
    PASS_ON_S = 2,
    LAST_S = 5
}; /* the wait for a first answer, with and without further nodes */

/* Who a node is, and where it says that its doors are: with TLS if that is used. */
struct identity {
    char cluster[64], name[80];
    char resp[OPTION_ADDRESS_SIZE], http[OPTION_ADDRESS_SIZE];
};

void operator_next_node(struct operator_input *input)
{
    if (++input->current >= input->node_count) input->current = 0;
}

enum client_outcome operator_in_turn(
    struct operator_input *input, struct client_resp *resp, operator_attempt attempt, void *ctx)
{
    enum { ADVICE_ROOM = 96 };
    char all[sizeof resp->detail] = "";
    bool advised = false;
    for (size_t tried = 1;; tried++) {
        input->last_chance = tried >= input->node_count;
        enum client_outcome outcome = attempt(input, resp, ctx);
        while (outcome == CLIENT_UNAVAILABLE && resp->is_busy && client_wait_busy(cli_now_s()))
            outcome = attempt(input, resp, ctx);
        if (outcome != CLIENT_UNAVAILABLE) return outcome;
        client_resp_close(resp);
        size_t used = strlen(all);
        if (used == 0 ||
            (used + strlen(resp->detail) + ADVICE_ROOM < sizeof all &&
                strstr(all, resp->detail) == NULL)) {
            text_append(all, sizeof all, "%s%.500s", used > 0 ? "; " : "", resp->detail);
            advised = advised || resp->advised;
        }
        operator_next_node(input);
        if (tried >= input->node_count) break;
    }
    if (!advised) {
        text_append(all, sizeof all, "; %s",
            strcmp(resp->code, "unavailable") == 0 ? "`duramen status` shows what is wrong"
                                                   : OPERATOR_NODE_ADVICE);
    }
    memcpy(resp->detail, all, sizeof all);
    return CLIENT_UNAVAILABLE;
}

enum client_door operator_knock(struct operator_input *input, struct client_resp *resp)
{
    return client_resp_open(
        resp, operator_login(input), operator_node(input), input->last_chance ? LAST_S : PASS_ON_S);
}

enum client_outcome operator_http(
    struct operator_input *input, struct client_resp *resp, struct client_request *request)
{
    bool reads = !request->post && !request->remove && request->put.at == NULL;
    request->node = resp->node;
    request->login = operator_login(input);
    request->hangs = input->last_chance && request->patience_s > 0 ? NULL : client_node_hangs;
    buffer_reset(&request->answer, 0);
    enum err err = client_send(request);
    request->node = operator_node(input);
    if (err == OK) return CLIENT_DONE;
    memcpy(resp->detail, request->detail, sizeof resp->detail);
    memcpy(resp->code, request->code, sizeof resp->code);
    resp->advised = true;
    resp->is_busy = false; /* client_send() has waited for that */
    if (!request->sent || request->status == 503 || request->status == 429)
        return CLIENT_UNAVAILABLE;
    if (err != ERR_CLOSED && request->status != 504) return CLIENT_REFUSED;
    bool delivered = request->on_body != NULL && request->status / 100 == 2;
    return !reads ? CLIENT_UNKNOWN : delivered ? CLIENT_REFUSED : CLIENT_UNAVAILABLE;
}

/* With its colon; "" if there is none. */
static const char *port_of(const char *address)
{
    const char *colon = strrchr(address, ':');
    return colon != NULL ? colon : "";
}

static void field_of(
    const struct client_resp *resp, const char *name, char *target, size_t capacity)
{
    text_copy(target, capacity, client_resp_field(resp, name));
}

/* Whether the user has named a node by an address that it advertises, and not by the one that it is bound to. Its
 * advertised ports count only then, and only if it advertises both: else the other port may be anybody's here. */
static bool is_advertised(const char *named, const char *bound, const char *advertised)
{
    return strcmp(named, advertised) == 0 ||
        (strcmp(port_of(named), port_of(advertised)) == 0 &&
            strcmp(port_of(named), port_of(bound)) != 0);
}

static enum client_outcome identify_by_resp(struct client_resp *resp, struct identity *identity)
{
    bool tls = remote_encrypts(&resp->login->access);
    enum client_outcome outcome = client_resp_login(resp);
    if (outcome == CLIENT_DONE) outcome = client_resp_ask(resp, "INFO", "server", NULL);
    if (outcome != CLIENT_DONE) return outcome == CLIENT_UNKNOWN ? CLIENT_UNAVAILABLE : outcome;
    field_of(resp, "cluster_id", identity->cluster, sizeof identity->cluster);
    field_of(resp, "node_name", identity->name, sizeof identity->name);
    identity->resp[0] = ':';
    field_of(resp, tls ? "tls_port" : "tcp_port", identity->resp + 1, 8);
    field_of(
        resp, tls ? "tls_http_address" : "http_address", identity->http, sizeof identity->http);
    struct identity advertised = *identity;
    bool has_resp = tls && client_resp_field(resp, "advertised_tls_resp").size > 0;
    bool has_http = tls && client_resp_field(resp, "advertised_tls_http").size > 0;
    field_of(resp, has_resp ? "advertised_tls_resp" : "advertised_resp", advertised.resp,
        sizeof advertised.resp);
    field_of(resp, has_http ? "advertised_tls_http" : "advertised_http", advertised.http,
        sizeof advertised.http);
    if (advertised.http[0] != '\0' && is_advertised(resp->node, identity->resp, advertised.resp))
        *identity = advertised;
    if (identity->name[0] != '\0') return CLIENT_DONE;
    return client_resp_fail(resp, CLIENT_UNAVAILABLE, "speaks RESP, but is no Duramen node");
}

static enum client_outcome identify_by_http(
    struct operator_input *input, struct client_resp *resp, struct identity *identity)
{
    struct client_request request = {.path = "/status"};
    enum client_outcome outcome = operator_http(input, resp, &request);
    json_t *status = operator_json(&request);
    snprintf(identity->cluster, sizeof identity->cluster, "%s", text_of(status, "cluster_id"));
    snprintf(identity->name, sizeof identity->name, "%s", text_of(status, "node"));
    JSON_EACH (json_object_get(status, "members"), member) {
        if (!text_is(member, "name", identity->name)) continue;
        snprintf(identity->resp, sizeof identity->resp, "%s",
            operator_member_address(input, member, DOOR_RESP));
        snprintf(identity->http, sizeof identity->http, "%s",
            operator_member_address(input, member, DOOR_HTTP));
    }
    bool tls = remote_encrypts(&resp->login->access);
    const json_t *bound = tls ? json_object_get(status, "tls") : status;
    if (text_of(bound, "http")[0] != '\0' &&
        (text_is(bound, "resp", identity->resp) ||
            !is_advertised(resp->node, text_of(bound, "http"), identity->http))) {
        snprintf(identity->resp, sizeof identity->resp, "%s", text_of(bound, "resp"));
        snprintf(identity->http, sizeof identity->http, "%s", text_of(bound, "http"));
    }
    json_decref(status);
    return outcome;
}

static enum client_outcome identify(struct operator_input *input, struct client_resp *resp,
    enum client_door door, struct identity *identity)
{
    *identity = (struct identity){0};
    return door == DOOR_RESP ? identify_by_resp(resp, identity)
                             : identify_by_http(input, resp, identity);
}

/* `resp` has knocked at the door of the current node that is not the `wanted` one. Leaves it at that one, logged in. */
static enum client_outcome cross(
    struct operator_input *input, struct client_resp *resp, enum client_door wanted)
{
    const struct client_login *login = operator_login(input);
    bool http = wanted == DOOR_HTTP;
    struct identity here, there;
    enum client_outcome outcome = identify(input, resp, http ? DOOR_RESP : DOOR_HTTP, &here);
    const char *protocol = http ? "HTTP" : "RESP";
    if (outcome == CLIENT_REFUSED && strcmp(resp->code, "forbidden") == 0) {
        client_resp_fail(resp, CLIENT_UNAVAILABLE,
            "tells its %s address, which this command needs, only to users who may run INFO; give "
            "that address with --node",
            protocol);
        snprintf(resp->code, sizeof resp->code, "forbidden");
        resp->advised = true;
        return CLIENT_UNAVAILABLE;
    }
    if (outcome != CLIENT_DONE) return outcome;
    const char *named = operator_node(input), *other = http ? here.http : here.resp;
    bool mapped = strcmp(port_of(named), port_of(http ? here.resp : here.http)) != 0;
    bool exists = port_of(other)[0] != '\0';
    if (exists && (!mapped || login->password[0] == '\0')) {
        char address[2 * OPTION_ADDRESS_SIZE];
        snprintf(address, sizeof address, "%.*s%s", (int)(port_of(named) - named), named,
            port_of(other));
        /* a load balancer keeps the ports, but may choose another member for each connection */
        if (client_resp_open(resp, login, address, LAST_S) == wanted &&
            identify(input, resp, wanted, &there) == CLIENT_DONE &&
            strcmp(here.cluster, there.cluster) == 0 &&
            (!mapped || strcmp(here.name, there.name) == 0))
            return CLIENT_DONE;
    }
    const char *flag = remote_encrypts(&login->access) ? (http ? "--tls-http" : "--tls-listen")
                                                       : (http ? "--http" : "--listen");
    snprintf(resp->node, sizeof resp->node, "%s", named);
    if (exists) {
        client_resp_fail(resp, CLIENT_UNAVAILABLE,
            "is a node whose %s address, which this command needs, is %s on its own machine; give "
            "that with --node as it is reached from here",
            protocol, other);
    } else {
        client_resp_fail(resp, CLIENT_UNAVAILABLE,
            "is a node that names no %s address, which this command needs; start it with %s, or "
            "give such an address with --node",
            protocol, flag);
    }
    resp->advised = true;
    return CLIENT_UNAVAILABLE;
}

static enum client_outcome reach_resp(
    struct operator_input *input, struct client_resp *resp, void *ctx)
{
    (void)ctx;
    enum client_door door = operator_knock(input, resp);
    if (door != DOOR_RESP && door != DOOR_HTTP) return CLIENT_UNAVAILABLE;
    enum client_outcome outcome =
        door == DOOR_RESP ? client_resp_login(resp) : cross(input, resp, DOOR_RESP);
    return outcome == CLIENT_DONE ? client_resp_select(resp, input->bucket, NULL) : outcome;
}

bool operator_connect(struct operator_input *input, struct client_resp *resp)
{
    if (operator_in_turn(input, resp, reach_resp, NULL) == CLIENT_DONE) return true;
    client_resp_close(resp);
    return false;
}

/* What answers the probe in its own way may be a proxy in front of a node, so it gets the request, too. */
static enum client_outcome ask_over_http(
    struct operator_input *input, struct client_resp *resp, void *ctx)
{
    struct client_request *request = ctx;
    request->node = operator_node(input);
    request->status = 0;
    request->sent = false;
    enum client_door door = operator_knock(input, resp);
    request->err = resp->advised ? ERR_PERMISSION : ERR_CLOSED;
    if (door == DOOR_NONE) return CLIENT_UNAVAILABLE;
    if (door == DOOR_RESP) {
        enum client_outcome outcome = cross(input, resp, DOOR_HTTP);
        if (outcome == CLIENT_REFUSED || resp->advised) request->err = ERR_PERMISSION;
        if (outcome != CLIENT_DONE) return outcome;
        memcpy(input->nodes[input->current], resp->node, sizeof resp->node);
    }
    return operator_http(input, resp, request);
}

enum err operator_try(struct operator_input *input, struct client_request *request)
{
    struct client_resp resp = {0};
    enum client_outcome outcome = operator_in_turn(input, &resp, ask_over_http, request);
    client_resp_close(&resp);
    if (outcome != CLIENT_DONE) memcpy(request->code, resp.code, sizeof request->code);
    if (outcome == CLIENT_UNKNOWN && request->err == ERR_CLOSED) {
        snprintf(request->detail, sizeof request->detail,
            "it is not known whether the change was made: %.400s", resp.detail);
    } else if (outcome != CLIENT_DONE) {
        memcpy(request->detail, resp.detail, sizeof request->detail);
    }
    return request->err;
}

/* Members are taken only from a node that is on the port that was named. Else ports are mapped on the way, and what
 * it calls an address may be another cluster's here. */

/* Of CLUSTER NODES: "id host:port@peer flags ...". */
static void learn_by_resp(struct operator_input *input, struct bytes text)
{
    struct operator_input more = *input;
    const char *named = operator_node(input);
    bool direct = false;
    for (struct bytes line; text_line(&text, &line);) {
        char row[256], address[OPTION_ADDRESS_SIZE];
        text_copy(row, sizeof row, line);
        if (sscanf(row, "%*s %95[^@ ]", address) != 1) continue;
        if (strstr(row, " myself,") != NULL) {
            direct = strcmp(port_of(address), port_of(named)) == 0;
        } else if (strcmp(port_of(address), ":0") != 0 &&
            (operator_is_loopback(named) || !operator_is_loopback(address))) {
            (void)operator_add_node(&more, bytes_of_text(address));
        }
    }
    if (direct) *input = more;
}

void operator_learn_from(struct operator_input *input, const json_t *status)
{
    struct operator_input more = *input;
    const char *port = port_of(operator_node(input));
    bool direct = false;
    JSON_EACH (json_object_get(status, "members"), member) {
        if (text_is(member, "name", text_of(status, "node"))) {
            direct =
                strcmp(port_of(operator_member_address(input, member, DOOR_HTTP)), port) == 0 ||
                strcmp(port_of(operator_member_address(input, member, DOOR_RESP)), port) == 0;
        } else if (!text_is(member, "state", "left")) {
            operator_add_member(&more, member, DOOR_HTTP);
        }
    }
    if (direct) *input = more;
}

bool operator_learn(struct operator_input *input, struct client_resp *resp, enum client_door door)
{
    struct client_request request = {.path = "/status"};
    enum client_outcome outcome = door == DOOR_RESP
        ? client_resp_ask(resp, "CLUSTER", "NODES", NULL)
        : operator_http(input, resp, &request);
    json_t *status = operator_json(&request);
    if (outcome == CLIENT_DONE && door == DOOR_RESP) learn_by_resp(input, resp->reply);
    if (outcome == CLIENT_DONE && door != DOOR_RESP) operator_learn_from(input, status);
    json_decref(status);
    return outcome == CLIENT_DONE || outcome == CLIENT_REFUSED;
}

void operator_pin(struct operator_input *input)
{
    memmove(input->nodes[0], operator_node(input), sizeof input->nodes[0]);
    input->current = 0;
    input->node_count = 1;
}

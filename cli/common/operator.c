#define _GNU_SOURCE
#include "cli/common/operator.h"

#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/dial.h"
#include "base/text.h"
#include "cli/common/result.h"
#include "cluster/map/bucket_record.h"

/* The nodes that a command may ask, and requests to them. */

const struct option_spec operator_options[] = {NODE_OPTIONS, {0}};

bool operator_is_loopback(const char *address)
{
    return strncmp(address, "127.", 4) == 0 || strncmp(address, "[::1]:", 6) == 0 ||
        strncmp(address, "localhost:", 10) == 0;
}

bool operator_add_node(struct operator_input *input, struct bytes address)
{
    char node[OPTION_ADDRESS_SIZE];
    if (option_address(address, node, sizeof node) != OK || strcmp(node, "off") == 0) return false;
    for (size_t i = 0; i < input->node_count; i++) {
        if (strcmp(input->nodes[i], node) == 0) return true;
    }
    if (input->node_count < OPERATOR_NODES_MAX)
        memcpy(input->nodes[input->node_count++], node, sizeof node);
    return true;
}

static const char *take_nodes(struct operator_input *input, const char *text, const char *port)
{
    const char *all = text;
    input->node_count = 0;
    do {
        char node[OPTION_ADDRESS_SIZE];
        size_t size = strcspn(text, ",");
        const char *advice =
            remote_address(bytes_of(text, size), port, node, &input->login.access.tls_url);
        if (advice != NULL) return advice;
        (void)operator_add_node(input, bytes_of_text(node));
        text += size + (text[size] == ',');
    } while (*text != '\0');
    /* a single word that is no host is more likely a slip than a node that is away */
    if (strpbrk(all, ":,") == NULL && dial_is_unknown(input->nodes[0]))
        return "it is neither a port nor the name of a known host; write HOST:PORT";
    return NULL;
}

const char *operator_take_nodes(void *values, const char *text)
{
    return take_nodes(values, text, REMOTE_HTTP_PORT);
}

const char *operator_take_resp_nodes(void *values, const char *text)
{
    return take_nodes(values, text, REMOTE_RESP_PORT);
}

const char *operator_take_bucket(void *values, const char *text)
{
    uint64_t number;
    size_t size = 0;
    while (isalnum((unsigned char)text[size]) || (text[size] != '\0' && strchr("_.-", text[size])))
        size++;
    ((struct operator_input *)values)->bucket = text;
    bool valid = isalpha((unsigned char)text[0])
        ? text[size] == '\0' && size <= 64
        : bytes_decimal(bytes_of_text(text), DATABASES_MAX - 1, &number);
    _Static_assert(DATABASES_MAX == 1024, "the message names the limit");
    return valid
        ? NULL
        : "write a number from 0 to 1023, or a letter and up to 63 letters, digits, '_', '.' "
          "and '-'";
}

const char *operator_take_password(void *values, const char *text)
{
    cli_password_flag(text, ((struct operator_input *)values)->login.password);
    return NULL;
}

const char *operator_member_address(
    const struct operator_input *input, const json_t *member, enum client_door door)
{
    bool tls = remote_encrypts(&input->login.access);
    if (door == DOOR_RESP) return text_of(member, tls ? "tls_resp" : "resp");
    return text_of(member, tls ? "tls_http" : "http");
}

/* Who listens on all addresses is found where its peers find it; if that is its own
 * machine alone, where the node was found that told of it. */
void operator_add_member(struct operator_input *input, const json_t *member, enum client_door door)
{
    char full[2 * OPTION_ADDRESS_SIZE];
    const char *address = operator_member_address(input, member, door);
    const char *peer = text_of(member, "peer");
    if (strncmp(address, "0.0.0.0:", 8) == 0 || strncmp(address, "[::]:", 5) == 0) {
        bool local = operator_is_loopback(peer) || strrchr(peer, ':') == NULL;
        const char *host = local ? operator_node(input) : peer;
        snprintf(full, sizeof full, "%.*s%s", (int)(strrchr(host, ':') - host), host,
            strrchr(address, ':'));
        address = full;
    }
    if (operator_is_loopback(operator_node(input)) || !operator_is_loopback(address))
        (void)operator_add_node(input, bytes_of_text(address));
}

void operator_add_members(struct operator_input *input, const json_t *status)
{
    JSON_EACH (json_object_get(status, "members"), member)
        operator_add_member(input, member, DOOR_HTTP);
}

const struct client_login *operator_login(struct operator_input *input)
{
    char *password = input->login.password;
    const char *variable = password[0] == '\0' ? secure_getenv("DURAMEN_PASSWORD") : NULL;
    if (variable != NULL && variable[0] != '\0')
        snprintf(password, CLI_PASSWORD_SIZE, "%.*s", (int)strcspn(variable, "\r\n"), variable);
    return &input->login;
}

bool operator_send(struct operator_input *input, struct client_request *request)
{
    if (operator_try(input, request) == OK) return true;
    cli_fail(request->code, "%s", request->detail);
    buffer_deinit(&request->answer);
    return false;
}

json_t *operator_json(struct client_request *request)
{
    json_t *answer = json_loadb((const char *)request->answer.at, request->answer.size, 0, NULL);
    buffer_deinit(&request->answer);
    return answer;
}

json_t *operator_fetch(struct operator_input *input, const char *path)
{
    struct client_request request = {.path = path};
    if (!operator_send(input, &request)) return NULL;
    json_t *answer = operator_json(&request);
    if (answer == NULL)
        cli_complain("%s does not answer like a Duramen node; check --node", request.node);
    return answer;
}

int operator_show(
    struct operator_input *input, const char *path, void (*print)(const json_t *answer))
{
    if (output_json()) {
        struct client_request request = {.path = path};
        if (!operator_send(input, &request)) return CLI_FAILED;
        struct bytes text = text_without_end(buffer_view(&request.answer));
        if (text.size > 0) printf("%.*s\n", (int)text.size, (const char *)text.at);
        buffer_deinit(&request.answer);
        return CLI_DONE;
    }
    json_t *answer = operator_fetch(input, path);
    if (answer == NULL) return CLI_FAILED;
    print(answer);
    json_decref(answer);
    return CLI_DONE;
}

int operator_change(struct operator_input *input, const char *path)
{
    struct client_request request = {.path = path, .post = true};
    if (!operator_send(input, &request)) return CLI_FAILED;
    json_t *answer = operator_json(&request);
    const char *done = answer == NULL ? "done" : text_of(answer, "done");
    const char *warning = json_string_value(json_object_get(answer, "warning"));
    int code = warning != NULL && output_json()
        ? result_print(json_pack("{ss ss}", "done", done, "warning", warning))
        : result_done("%s", done);
    (void)fflush(stdout); /* before the warning; a failure is noticed at the exit */
    if (warning != NULL) cli_complain("warning: %s", warning);
    json_decref(answer);
    return code;
}

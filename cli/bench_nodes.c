#include <stdio.h>

#include "bench/bench.h"
#include "cli/common/operator.h"

/* `duramen bench` finds its nodes as the other commands do. But it wants all of them, and takes any RESP server: what
 * answers at all, and is not a node's HTTP door, is left to it. */

static bool is_busy(const struct remote_access *access, const char *address)
{
    return client_node_is_busy(&(struct client_login){.access = *access}, address, cli_now_s());
}

static bool find(const struct remote_access *access, const char *password, bool last,
    char address[OPTION_ADDRESS_SIZE], char *why, size_t why_size)
{
    struct operator_input input = {.login.access = *access, .last_chance = last};
    struct client_resp resp = {0};
    snprintf(
        input.login.password, sizeof input.login.password, "%s", password != NULL ? password : "");
    (void)operator_add_node(&input, bytes_of_text(address));
    enum client_door door = operator_knock(&input, &resp);
    bool found = door == DOOR_HTTP ? operator_connect(&input, &resp) : door != DOOR_NONE;
    if (found) memcpy(address, resp.node, sizeof resp.node);
    for (bool waits = found && resp.is_busy; waits; waits = is_busy(access, address))
        (void)client_wait_busy(cli_now_s());
    bool advised = resp.advised || door == DOOR_HTTP;
    snprintf(why, why_size, "%s%s", resp.detail, advised || !last ? "" : "; " OPERATOR_NODE_ADVICE);
    client_resp_close(&resp);
    return found;
}

int cli_run_bench(const struct command_line *line)
{
    return bench_run(line, find, is_busy);
}

#define _GNU_SOURCE
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cli/admin/kubernetes.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"

/* duramen drain: waits until the cluster can spare a node. It is the preStop hook of the Helm chart. */

enum {
    NAME_SIZE = 256,
    RETRY_MS = 500,
    TOO_MANY_REQUESTS = 429, /* clients have used up the user's quota, so the node is in service */
    NODE_PATIENCE_S = 10, /* a node that fails to answer for so long serves nobody */
    API_PATIENCE_S = 30,
    ENDPOINTS_S = 2, /* services need a moment to stop sending new clients to a terminating pod */
};

struct drain_input {
    struct operator_input nodes; /* first */
    bool in_kubernetes;
    uint64_t timeout_ms;
};

struct drain {
    struct operator_input *nodes;
    double began_s;
    bool leaves; /* the StatefulSet was scaled down below this pod */
    bool has_asked_api; /* the API has answered, or is no longer waited for */
    bool has_warned;
};

/* ---- scaling down ---- */

/* Returns the number behind the last dash of a pod's name, and writes what stands before it. -1: there is none. */
static int64_t split_pod_name(const char *name, char set_out[NAME_SIZE])
{
    const char *dash = strrchr(name, '-');
    uint64_t ordinal;
    if (dash == NULL || !bytes_decimal(bytes_of_text(dash + 1), INT32_MAX, &ordinal)) return -1;
    snprintf(set_out, NAME_SIZE, "%.*s", (int)(dash - name), name);
    return (int64_t)ordinal;
}

/* A removal is refused while it would cost a majority, so the next round asks again. */
static void ask_to_remove(struct drain *drain, const char *name)
{
    char path[NAME_SIZE] = "/admin/member/remove?name=";
    struct client_request request = {.path = path, .post = true};
    if (client_path_add(path, sizeof path, bytes_of_text(name)))
        (void)operator_try(drain->nodes, &request);
    buffer_deinit(&request.answer);
}

/* A pod that was down when it was scaled away has run no hook, so its member is removed here too. */
static void remove_dead_surplus(
    struct drain *drain, const json_t *status, const char *set, int64_t pods)
{
    JSON_EACH (json_object_get(status, "members"), member) {
        char other_set[NAME_SIZE];
        const char *name = text_of(member, "name");
        bool is_surplus = split_pod_name(name, other_set) >= pods && strcmp(other_set, set) == 0;
        if (is_surplus && text_is(member, "state", "dead")) ask_to_remove(drain, name);
    }
}

/* A removal that has begun goes on if the set grows again. It ends with a scale to 0 and with an uninstall, which also
 * takes the permissions away: the other pods then stop, and could not take the replicas. */
static void follow_stateful_set(struct drain *drain)
{
    char set[NAME_SIZE], why[KUBERNETES_WHY_SIZE] = "the user is over a quota";
    struct client_request request = {.path = "/status"};
    enum err err = operator_try(drain->nodes, &request);
    json_t *status = operator_json(&request);
    int64_t ordinal = err == OK ? split_pod_name(text_of(status, "node"), set) : -1, pods = 0;
    err = request.status == TOO_MANY_REQUESTS ? ERR_AGAIN : ERR_INVALID;
    if (ordinal >= 0) err = kubernetes_replicas(set, &pods, why);
    if (err != OK && err != ERR_INVALID && !drain->has_warned) {
        cli_complain("warning: %s, so a scale-down is not noticed", why);
        drain->has_warned = true;
    }
    drain->has_asked_api |= err != ERR_AGAIN || cli_now_s() - drain->began_s >= API_PATIENCE_S;
    if (pods > 0) remove_dead_surplus(drain, status, set, pods);
    /* not in the first round: a node that was not asked to wait for its removal exits, and keeps its data directory */
    if (pods > 0 && drain->leaves) ask_to_remove(drain, text_of(status, "node"));
    if (err != ERR_AGAIN && err != ERR_INVALID)
        drain->leaves = pods > 0 && (drain->leaves || ordinal >= pods);
    json_decref(status);
}

/* ---- waiting ---- */

static int run_drain(const struct command_line *line)
{
    struct drain_input *input = line->values;
    struct drain drain = {.nodes = &input->nodes, .began_s = cli_now_s()};
    if (input->nodes.node_count > 1) subcommand_refuse(line, "--node must name a single node");
    operator_pin(drain.nodes);
    if (input->in_kubernetes) sleep(ENDPOINTS_S);
    char said[CLIENT_DETAIL_SIZE] = "";
    for (double answered_s = cli_now_s();;) {
        if (input->in_kubernetes) follow_stateful_set(&drain);
        if (input->in_kubernetes && !drain.has_asked_api) {
            usleep(RETRY_MS * 1000);
            continue;
        }
        struct client_request request = {
            .path = drain.leaves ? "/admin/drain?until=removed" : "/admin/drain", .post = true};
        enum err err = operator_try(drain.nodes, &request);
        buffer_deinit(&request.answer);
        if (err == OK) return result_done("%s may stop now", request.node);
        bool is_needed = strcmp(request.code, "needed") == 0;
        bool waits = is_needed || request.status == TOO_MANY_REQUESTS;
        bool may_pass = err == ERR_CLOSED || request.status >= 500;
        double now_s = cli_now_s();
        if (waits) answered_s = now_s;
        bool is_late =
            input->timeout_ms != 0 && (now_s - drain.began_s) * 1000 >= (double)input->timeout_ms;
        if (is_late || !(waits || may_pass) || now_s - answered_s >= NODE_PATIENCE_S)
            return cli_fail(request.code, "%s", request.detail);
        if (waits && strcmp(said, request.detail) != 0) {
            fprintf(stderr, "waiting for %s\n", request.detail);
            snprintf(said, sizeof said, "%s", request.detail);
        }
        if (!is_needed) usleep(RETRY_MS * 1000);
    }
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"timeout", "TIME", OPTION_MILLIS, OPTION_FIELD(struct drain_input, timeout_ms), "",
        "give up after this long; else wait without a limit", .least = 1, .most = UINT32_MAX},
    {"kubernetes", NULL, OPTION_SWITCH, OPTION_FIELD(struct drain_input, in_kubernetes), "",
        "in a pod: if its StatefulSet was scaled down, remove the member first"},
    {0}};

const struct subcommand cli_drain = {"drain", "wait until the cluster can spare a node", run_drain,
    options, sizeof(struct drain_input),
    .doc = "Waits until every range keeps a majority of complete replicas without this node. The "
           "node serves all the while. Stop it within a minute: for that long, a drain of another "
           "node counts it as stopped.\v"
           "The command does not wait for a range that is meant to have fewer than three replicas, "
           "or has lost its majority already, nor while all running nodes are being drained."};

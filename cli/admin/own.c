/* `duramen own`: runs a command while it has the exclusive right to a key.
 *
 * A thread renews the right every third of its time, and gives it up in the end; it alone speaks to nodes while the
 * command runs. A guard (guard.h) watches the command and the clock, so that no node that hangs keeps it from
 * stopping the command in time: whatever the nodes say, the right is believed to last no longer than its time, counted
 * from before the last renewal was sent. */

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io.h"
#include "base/thread.h"
#include "base/units.h"
#include "cli/common/guard.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"

enum {
    TTL_LEAST_MS = 100,
    DAY_MS = 24 * 3600 * 1000,
    RETRY_MS = 200,
    ANSWER_MS = 5000, /* a node may be so late */
    RELEASE_MS = 2000, /* that a node has to hear that the right is given up */
};

struct right {
    struct operator_input *input;
    const char *key;
    char path[24 + BUCKET_ROOM + KEY_ROOM]; /* of the right to the key */
    uint64_t epoch;
    struct guard *guard; /* knows when it ends, unless it is renewed */
    struct thread keeper; /* is stopped when the command has ended */
    char detail[512]; /* what the last node said that did not renew it */
    char code[sizeof((struct client_request *)0)->code];
};

static uint64_t ms_until(uint64_t ns)
{
    uint64_t now = clock_now_ns();
    return ns > now ? (ns - now) / MILLISECOND : 0;
}

/* ---- nodes ---- */

/* Finds a node that answers, and hears from it of the others. False: none does, and it has complained. */
static bool find_nodes(struct operator_input *input)
{
    struct client_request request = {.path = "/status", .within_ms = ANSWER_MS};
    if (!operator_send(input, &request)) return false;
    json_t *status = operator_json(&request);
    /* each renewal has little time, so addresses of RESP are left out */
    struct operator_input named = *input;
    operator_pin(input);
    for (size_t i = 0; i < named.node_count; i++) {
        struct client_resp resp = {0};
        if (i > named.current &&
            client_resp_open(&resp, operator_login(input), named.nodes[i], 1) != DOOR_RESP)
            (void)operator_add_node(input, bytes_of_text(named.nodes[i]));
        client_resp_close(&resp);
    }
    operator_add_members(input, status);
    json_decref(status);
    return true;
}

/* ---- the right ---- */

enum said { SAID_YES, SAID_NO, SAID_WRONG, SAID_NOTHING };

/* One request to the present node, which is another one after SAID_NOTHING; the answer's epoch, if it has one. */
static enum said ask(
    struct right *right, const char *query, bool remove, uint64_t within_ms, uint64_t *epoch_out)
{
    char path[sizeof right->path + 64];
    struct operator_input *input = right->input;
    snprintf(path, sizeof path, "%s?%s", right->path, query);
    struct client_request request = {.node = operator_node(input),
        .path = path,
        .what = "a request for the lease on the key",
        .login = operator_login(input),
        .post = !remove,
        .remove = remove,
        .patience_s = (uint32_t)(within_ms / 1000 + 1),
        .within_ms = (uint32_t)within_ms,
        .hurries = epoch_out == NULL}; /* a lease that is held runs out by the clock */
    enum err err = client_send(&request);
    long status = request.status;
    json_t *answer = operator_json(&request);
    if (err != OK) memcpy(right->detail, request.detail, sizeof right->detail);
    if (err != OK) memcpy(right->code, request.code, sizeof right->code);
    if (epoch_out != NULL) *epoch_out = (uint64_t)number_of(answer, "epoch");
    json_decref(answer);
    if (err == OK) return SAID_YES;
    if (status == 409) return SAID_NO;
    if (status >= 400 && status < 500 && status != 429) return SAID_WRONG;
    operator_next_node(input);
    return SAID_NOTHING;
}

static enum said renew(struct right *right, uint64_t within_ms)
{
    char query[96];
    uint64_t sent_ns = clock_now_ns(), ttl_ms = right->input->ttl_ms;
    snprintf(query, sizeof query, "epoch=%llu&ttl_ms=%llu", (unsigned long long)right->epoch,
        (unsigned long long)ttl_ms);
    enum said said = ask(right, query, false, within_ms, NULL);
    if (said == SAID_YES) guard_extend(right->guard, sent_ns + ttl_ms * MILLISECOND);
    return said;
}

/* Waits for the right; false: it did not come, and it has complained. */
static bool acquire(struct right *right)
{
    const struct operator_input *input = right->input;
    double until_s = client_running_s() + (double)input->wait_ms / 1000;
    enum said said = SAID_NOTHING;
    for (bool has_try = true; has_try || client_running_s() < until_s;) {
        char query[96];
        double sent_s = cli_now_s(), busy_s = client_busy_s();
        double left_s = until_s - client_running_s();
        uint64_t wait_ms = left_s > 0 ? (uint64_t)(left_s * 1000) : 0;
        snprintf(query, sizeof query, "ttl_ms=%llu&wait_ms=%llu", (unsigned long long)input->ttl_ms,
            (unsigned long long)wait_ms);
        said = ask(right, query, false, wait_ms + ANSWER_MS, &right->epoch);
        /* how long it has had it is not known, as it has waited: so it begins anew */
        if (said == SAID_YES) said = renew(right, input->ttl_ms);
        if (said == SAID_YES) return true;
        if (said == SAID_WRONG) break;
        /* the nodes count a long command as time waited, so that attempt is repeated */
        has_try = client_node_is_busy(&input->login, operator_node(input), sent_s) ||
            client_busy_s() > busy_s;
        if (said == SAID_NOTHING || has_try) usleep(RETRY_MS * 1000);
    }
    if (said == SAID_NO)
        cli_fail("owned",
            "the lease on '%.80s' was not granted within %.1f s, as another client holds it; try "
            "again, or give a longer --wait",
            right->key, (double)input->wait_ms / 1000);
    else
        cli_fail(right->code, "%s", right->detail);
    return false;
}

/* Returns false if the command ends meanwhile. */
static bool rest(struct right *right, uint64_t ms)
{
    thread_lock(&right->keeper);
    bool rested = thread_rest(&right->keeper, ms * MILLISECOND);
    thread_unlock(&right->keeper);
    return rested;
}

/* The thread that keeps the right. */
static void keep(void *ctx)
{
    struct right *right = ctx;
    char query[48];
    uint64_t third_ms = right->input->ttl_ms / 3, pause_ms = third_ms;
    while (rest(right, pause_ms)) {
        enum said said = renew(right, third_ms);
        if (said == SAID_NO || said == SAID_WRONG) {
            guard_end(right->guard);
            return;
        }
        pause_ms = said == SAID_YES || third_ms < RETRY_MS ? third_ms : RETRY_MS;
    }
    snprintf(query, sizeof query, "epoch=%llu", (unsigned long long)right->epoch);
    for (size_t i = 0; i < right->input->node_count && ms_until(guard_ends_ns(right->guard)) > 0;
         i++) {
        if (ask(right, query, true, RELEASE_MS, NULL) != SAID_NOTHING) break;
    }
}

/* ---- the command ---- */

static bool set_environment(const struct right *right)
{
    char epoch[24];
    snprintf(epoch, sizeof epoch, "%llu", (unsigned long long)right->epoch);
    return setenv("DURAMEN_FENCE", epoch, 1) == 0 && setenv("DURAMEN_KEY", right->key, 1) == 0 &&
        setenv("DURAMEN_BUCKET", right->input->bucket, 1) == 0;
}

static int run(struct right *right, char **command)
{
    int status = 0;
    if (!set_environment(right) || !guard_start(right->guard, command))
        return cli_error(CLI_FAILED, "the command cannot be started: %m");
    snprintf(right->detail, sizeof right->detail, "it could not be renewed");
    /* without the thread the right runs out, and the guard stops the command */
    (void)!thread_start(
        &right->keeper, (struct thread_config){.name = "keeper", .run = keep, .ctx = right});
    bool stopped = !guard_wait(right->guard, &status);
    thread_stop(&right->keeper);
    if (stopped) {
        return cli_fail("fenced",
            "the lease on '%.80s' was lost, so the command was stopped: %s; check `duramen "
            "status`, and run it again",
            right->key, right->detail);
    }
    int code = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    if (output_json() &&
        result_print(json_pack("{so so sI si}", "key", result_text(right->key), "bucket",
            result_text(right->input->bucket), "epoch", (json_int_t)right->epoch, "exit_code",
            code)) != CLI_DONE)
        return CLI_FAILED;
    return code;
}

static int run_own(const struct command_line *line)
{
    struct operator_input *input = line->values;
    struct right right = {.input = input, .key = line->words[0], .path = "/buckets/"};
    if (!output_divert() || !find_nodes(input)) return CLI_FAILED;
    int code = operator_directory_path(input, "/own/", right.key, right.path, sizeof right.path);
    if (code != CLI_DONE) return code;
    right.guard = guard_new(input->ttl_ms * MILLISECOND / 6);
    if (right.guard == NULL) return CLI_FAILED;
    code = acquire(&right) ? run(&right, line->words + 1) : CLI_FAILED;
    guard_free(right.guard);
    return code;
}

static const struct option_spec options[] = {
    {"node", "HOST:PORT[,...]", .fallback = "127.0.0.1:7380",
        "RESP or HTTP addresses of nodes, tried in turn, and then the members that they name; also "
        "DURAMEN_NODE",
        .variable = "DURAMEN_NODE", .take = operator_take_nodes},
    LOGIN_OPTIONS, BUCKET_OPTION,
    {"ttl", "TIME", OPTION_MILLIS, INPUT(ttl_ms), "10s",
        "the lease expires after this long if it cannot be renewed", .least = TTL_LEAST_MS,
        .most = DAY_MS},
    {"wait", "TIME", OPTION_MILLIS, INPUT(wait_ms), "60s", "how long to wait for the lease",
        .most = DAY_MS},
    {0}};

const struct subcommand cli_own = {"own", "run a command while holding the lease on a key", run_own,
    OPERATOR(options), "KEY -- COMMAND [ARG...]", 2, SIZE_MAX,
    .missing = "the key or the command is missing; write own KEY -- COMMAND [ARG...]",
    .doc = "Waits for the exclusive lease on a key of a directory bucket, and runs a command while "
           "holding it.\v"
           "The command gets the lease's epoch in DURAMEN_FENCE, and also DURAMEN_KEY and "
           "DURAMEN_BUCKET. Writes with that fence are refused once the lease is lost. If the "
           "lease is lost or about to expire, the command gets SIGTERM. SIGKILL follows after 5 s, "
           "or when the lease expires if that is sooner.\n\n"
           "The exit status is the command's (128 + N if signal N ended it; 126, 127: it cannot be "
           "run), or 1 if the lease was not granted or was lost. With --json the command's output "
           "goes to standard error."};

#define _GNU_SOURCE
#include "cli/admin/status.h"

#include <stdio.h>
#include <time.h>
#include <unistd.h>

#include "base/text.h"
#include "cli/common/layout.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "cli/common/screen.h"

/* duramen status: once, until the cluster is well, or again and again. */

enum { WAIT_STEP_MS = 200, PERIOD_LEAST_MS = 100 };

struct status_input {
    struct operator_input nodes; /* first */
    bool details;
    uint64_t watch_ms, wait_ms;
};

/* ---- asking ---- */

struct look {
    struct buffer text; /* as the node has said it; empty if a verdict had to be added */
    json_t *status; /* NULL: there is none, and `detail` says why */
    bool hopeless; /* asking again would not help */
    char detail[CLIENT_DETAIL_SIZE], code[40];
};

static void look_deinit(struct look *look)
{
    buffer_deinit(&look->text);
    json_decref(look->status);
    *look = (struct look){0};
}

/* Through the door that was named, as a node may have no other. An older one says nothing by RESP. */
static enum client_outcome ask(struct operator_input *input, struct client_resp *resp, void *ctx)
{
    struct look *look = ctx;
    enum client_door door = operator_knock(input, resp);
    if (door == DOOR_NONE) return CLIENT_UNAVAILABLE;
    if (door != DOOR_RESP) {
        struct client_request request = {.path = "/status"};
        enum client_outcome outcome = operator_http(input, resp, &request);
        look->hopeless = request.err == ERR_PERMISSION;
        if (outcome == CLIENT_DONE && request.answer.size == 0) buffer_printf(&request.answer, "?");
        look->text = request.answer;
        if (outcome != CLIENT_DONE) buffer_deinit(&look->text);
        return outcome;
    }
    enum client_outcome outcome = client_resp_login(resp);
    if (outcome == CLIENT_DONE) outcome = client_resp_ask(resp, "INFO", "status", NULL);
    look->hopeless = outcome == CLIENT_REFUSED;
    if (outcome != CLIENT_DONE) return look->hopeless ? outcome : CLIENT_UNAVAILABLE;
    struct bytes status = client_resp_field(resp, "status");
    (void)!buffer_append(&look->text, status.at, status.size);
    return CLIENT_DONE;
}

/* False: look->detail says why not. */
static bool fetch(struct operator_input *input, struct look *look)
{
    struct client_resp resp = {0};
    enum client_outcome outcome = operator_in_turn(input, &resp, ask, look);
    client_resp_close(&resp);
    if (outcome != CLIENT_DONE) {
        snprintf(look->detail, sizeof look->detail, "%s", resp.detail);
        snprintf(look->code, sizeof look->code, "%s", resp.code);
        return false;
    }
    if (look->text.size > 0) return true;
    struct client_request request = {.path = "/status"};
    enum err err = operator_try(input, &request);
    look->text = request.answer;
    look->hopeless = err == ERR_PERMISSION;
    snprintf(look->detail, sizeof look->detail, "%s", request.detail);
    snprintf(look->code, sizeof look->code, "%s", request.code);
    return err == OK;
}

static void look_anew(struct operator_input *input, struct look *look)
{
    look_deinit(look);
    if (!fetch(input, look)) return;
    look->status = json_loadb((const char *)look->text.at, look->text.size, 0, NULL);
    if (json_object_get(look->status, "verdict") == NULL) buffer_deinit(&look->text);
    if (status_complete(look->status)) return;
    snprintf(look->detail, sizeof look->detail,
        "%s does not answer like a Duramen node; name one with --node HOST:PORT",
        operator_node(input));
    json_decref(look->status);
    look->status = NULL;
    operator_next_node(input);
}

static bool is_ok(const struct look *look)
{
    return text_is(json_object_get(look->status, "verdict"), "state", "OK");
}

/* ---- showing ---- */

static void show(const struct status_input *input, struct look *look)
{
    struct bytes text = text_without_end(buffer_view(&look->text));
    if (output_json()) {
        if (text.size > 0) {
            printf("%.*s\n", (int)text.size, (const char *)text.at);
        } else {
            result_dump(look->status, 10, stdout);
        }
        return;
    }
    struct layout_wrap wrap;
    layout_wrap_begin(&wrap);
    status_make_printable(look->status);
    if (input->details) {
        status_print_details(look->status, operator_node(&input->nodes));
        putchar('\n');
        status_print_verdict(look->status, screen_has_colours());
    } else {
        status_print(look->status, operator_node(&input->nodes), screen_has_colours());
    }
    layout_wrap_end(&wrap);
}

/* In the place of a status, while --watch goes on. */
static void show_silence(const struct look *look)
{
    json_t *sentence = json_string(look->detail);
    if (sentence == NULL) sentence = json_string("no node answers");
    if (output_json()) {
        json_t *error = json_pack("{s{sssO}}", "error", "code",
            look->code[0] != '\0' ? look->code : "failed", "message", sentence);
        result_dump(error, 0, stdout);
        json_decref(error);
    } else {
        struct layout_wrap wrap;
        layout_wrap_begin(&wrap);
        status_make_printable(sentence);
        printf("NO ANSWER - %s.\n", json_string_value(sentence));
        layout_wrap_end(&wrap);
    }
    json_decref(sentence);
}

/* ---- the three ways ---- */

static void sleep_ms(uint64_t ms)
{
    struct timespec time = {(time_t)(ms / 1000), (long)(ms % 1000) * 1000000};
    (void)nanosleep(&time, NULL); /* a signal only makes the next look come sooner */
}

static int watch(struct status_input *input)
{
    bool redraws = screen_is_there() && !output_json(), answered = false;
    struct look look = {0};
    setvbuf(stdout, NULL, _IOFBF, 1 << 16); /* a picture at once */
    output_begin_stream();
    for (bool first = true;; first = false) {
        look_anew(&input->nodes, &look);
        if (look.status == NULL && look.hopeless && !answered) break;
        if (redraws) {
            fputs("\033[H\033[J", stdout);
        } else if (!first && !output_json()) {
            putchar('\n');
        }
        operator_learn_from(&input->nodes, look.status);
        answered = answered || look.status != NULL;
        if (look.status != NULL) {
            show(input, &look);
        } else {
            show_silence(&look);
        }
        if (fflush(stdout) != 0) {
            snprintf(look.detail, sizeof look.detail, "standard output cannot be written: %m");
            break;
        }
        sleep_ms(input->watch_ms);
    }
    cli_fail(look.code, "%s", look.detail);
    look_deinit(&look);
    return CLI_FAILED;
}

/* Without --wait the time is over after the first look. */
static int look_until_ok(struct status_input *input)
{
    double seconds = (double)input->wait_ms / 1000, end_s = cli_now_s() + seconds;
    bool told = !isatty(STDERR_FILENO);
    struct look look = {0};
    for (;; sleep_ms(WAIT_STEP_MS)) {
        look_anew(&input->nodes, &look);
        if (is_ok(&look) || (look.status == NULL && look.hopeless) || cli_now_s() >= end_s) break;
        if (told || cli_now_s() < end_s - seconds + 2) continue;
        fprintf(stderr, "waiting up to %g s for OK ...\n", seconds);
        told = true;
    }
    bool ok = is_ok(&look);
    if (look.status == NULL) {
        cli_fail(look.code, "%s", look.detail);
    } else {
        show(input, &look);
    }
    if (look.status != NULL && !ok && input->wait_ms > 0) {
        fflush(stdout);
        cli_complain("the cluster is still not OK after %g s; do what the status says, or wait "
                     "longer with --wait=TIME",
            seconds);
    }
    look_deinit(&look);
    return ok ? CLI_DONE : CLI_FAILED;
}

static const char *take_time(const char *text, uint64_t least_ms, uint64_t *ms_out)
{
    uint64_t us;
    if (option_duration(text, 1000000, &us) != OK || us / 1000 < least_ms) {
        return least_ms > 0 ? "write a time like 2s, at least 100ms"
                            : "write a time like 30s or 10m";
    }
    *ms_out = us / 1000;
    return NULL;
}

static const char *take_watch(void *values, const char *text)
{
    return take_time(text, PERIOD_LEAST_MS, &((struct status_input *)values)->watch_ms);
}

static const char *take_wait(void *values, const char *text)
{
    return take_time(text, 0, &((struct status_input *)values)->wait_ms);
}

static int run_status(const struct command_line *line)
{
    struct status_input *input = line->values;
    bool waits = subcommand_given(line, "wait"), watches = subcommand_given(line, "watch");
    if (waits && watches)
        subcommand_refuse(line, "--wait ends at OK and --watch never does; give one of them");
    /* `--wait 30s` */
    const char *word = line->words[0];
    if (word != NULL &&
        (!(waits || watches) || (waits ? take_wait : take_watch)(input, word) != NULL))
        subcommand_refuse_word(line, word);
    return watches ? watch(input) : look_until_ok(input);
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"json", NULL, OPTION_SWITCH, INPUT(json), "", "print the node's status as JSON"},
    {"watch", "TIME", OPTION_SWITCH, .fallback = "",
        "show it again every second, or every TIME, until Ctrl-C", .implied = "1s",
        .take = take_watch},
    {"wait", "TIME", OPTION_SWITCH, .fallback = "",
        "wait until it is OK, for a minute or for TIME, also while no node answers yet",
        .implied = "60s", .take = take_wait},
    {"details", NULL, OPTION_SWITCH, OPTION_FIELD(struct status_input, details), "",
        "show all figures of the node: WAL, memory, store, addresses, lag"},
    {0}};

const struct subcommand cli_status = {"status",
    "say whether the cluster is OK, and if not, why and what to do", run_status, options,
    sizeof(struct status_input), .words_most = 1,
    .doc = "Says OK, DEGRADED or NO WRITES, why, and what to do; then shows a row for each node.\v"
           "DEGRADED: writes are taken, but something needs attention. NO WRITES: some or all "
           "ranges refuse writes through the node that was asked. The exit code is 0 for OK, and "
           "1 for anything else."};

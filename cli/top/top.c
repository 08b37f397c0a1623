#define _GNU_SOURCE
#include "cli/top/top.h"

#include <errno.h>
#include <math.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <unistd.h>

#include "cli/common/result.h"
#include "cli/common/screen.h"
#include "server/observe/activity.h"

/* duramen top: a round of questions, a frame, a pause. Keys and signals are heard all the while. */

enum { INTERVAL_MAX_MS = 60000, PLAIN_COLUMNS = 120 };
static_assert(INTERVAL_MAX_MS < ACTIVITY_LASTS_S * 1000, "nodes go on counting between frames");

struct top_input {
    struct operator_input operator; /* first */
    uint64_t interval_ms;
    uint32_t count; /* of frames; 0: no end */
    bool once;
};

struct top {
    const struct top_input *input;
    struct top_line first; /* to the nodes of --node */
    struct top_poll poll;
    struct screen screen;
    bool attended; /* by a person at a terminal, who ends it */
    bool on_screen; /* else frames are printed */
    bool quits, resumed;
    json_t *frame; /* NULL: none yet, or it is old */
};

static void show(struct top *top)
{
    struct top_look look = {.columns = top->on_screen ? 80 : PLAIN_COLUMNS, .rows = 24};
    struct buffer lines = {0};
    (void)screen_size(&look.columns, &look.rows);
    look.colors = top->on_screen && screen_has_colours();
    if (!top->on_screen) look.rows = 0;
    top_draw(top->frame, look, &lines);
    if (top->attended) {
        screen_show(&top->screen, buffer_view(&lines));
    } else if (lines.size > 0) {
        fwrite(lines.at, 1, lines.size, stdout);
    }
    buffer_deinit(&lines);
}

static void take_event(struct top *top, enum screen_event event)
{
    top->quits |= event == SCREEN_QUIT;
    top->resumed |= event == SCREEN_RESUMED;
    if (event == SCREEN_RESIZED && top->on_screen && top->frame != NULL && !top->resumed) show(top);
}

/* Waits until `until_s`; if it is `for_round`, only while that is not complete. */
static void pause_until(struct top *top, double until_s, bool for_round)
{
    struct pollfd answers = {.fd = for_round ? top->poll.fd : -1, .events = POLLIN};
    while (!top->quits && !top->resumed && !(for_round && top_poll_take(&top->poll))) {
        int left_ms = (int)ceil(fmax(until_s - cli_now_s(), 0) * 1000);
        if (top->attended) {
            take_event(top, screen_wait(&top->screen, answers.fd, left_ms));
        } else {
            (void)poll(&answers, 1, left_ms);
        }
        if (left_ms == 0) return;
    }
}

/* A printed frame stays, and a script may take it for the truth: that is worth more patience. */
static void ask_round(struct top *top)
{
    double patience_s = top->on_screen ? TOP_ROUND_S : 2 * TOP_ROUND_S;
    top->resumed = false;
    top_poll_begin_round(&top->poll);
    pause_until(top, cli_now_s() + patience_s, true);
    if (top_poll_status(&top->poll) != NULL || top->quits) return;
    top_poll_ask_others(&top->poll);
    pause_until(top, cli_now_s() + patience_s, true);
}

/* False: it cannot be made, or written. */
static bool put_frame(struct top *top)
{
    if (top->frame != NULL && !top->on_screen && !output_json()) putchar('\n');
    json_decref(top->frame);
    top->frame = top_frame(&top->poll);
    if (top->frame == NULL) return false;
    if (output_json()) {
        result_dump(top->frame, 12, stdout);
    } else {
        show(top);
    }
    return fflush(stdout) == 0;
}

/* The first round only makes the nodes count. A screen shows it all the same, so as not to be empty. */
static bool run_rounds(struct top *top)
{
    double interval_s = (double)top->input->interval_ms / 1000;
    uint32_t frames = 0;
    for (bool first = true; !top->quits; first = false) {
        double began_s = cli_now_s();
        ask_round(top);
        if (top->quits || top->resumed) continue;
        if (!first || top->on_screen) {
            if (!put_frame(top)) return false;
            if (++frames == top->input->count) break;
        }
        double first_s = fmin(interval_s, top->on_screen ? 1 : ACTIVITY_SLICES);
        pause_until(top, began_s + (first ? first_s : interval_s), false);
    }
    return true;
}

static int watch(struct top *top, json_t *status)
{
    if (!top_poll_open(&top->poll, &top->first, status) ||
        (top->attended && !screen_open(&top->screen))) {
        return cli_error(
            CLI_FAILED, "there is no memory or no file descriptor left; try again with more");
    }
    bool written = run_rounds(top);
    int why = errno;
    clearerr(stdout); /* it is told here, while the reason is known */
    written = written || why == EPIPE; /* the reader has had enough */
    if (top->attended) screen_close(&top->screen);
    const json_t *silence = top->attended ? NULL : json_object_get(top->frame, "no_answer");
    if (!written) {
        cli_complain("standard output cannot be written: %s; check where it is redirected to",
            strerror(why));
    } else if (silence != NULL) {
        cli_fail("unreachable", "no node answers any more: %s", text_of(silence, "why"));
    }
    return written && silence == NULL ? CLI_DONE : CLI_FAILED;
}

static int run_top(const struct command_line *line)
{
    struct top_input *input = line->values;
    if (input->once && input->count > 1)
        subcommand_refuse(line, "--once is the same as --count 1; give only one of them");
    signal(SIGPIPE, SIG_IGN); /* of a node that has gone */
    if (input->once) input->count = 1;
    output_begin_stream();
    struct top top = {.input = input,
        .first.input = input->operator,
        .attended = input->count == 0 && !output_json() && isatty(STDOUT_FILENO)};
    top.on_screen = top.attended && screen_is_there();
    json_t *status = top_find_status(&top.first);
    if (status == NULL) return cli_fail(top.first.resp.code, "%s", top.first.resp.detail);
    int code = watch(&top, status);
    json_decref(top.frame);
    if (!top_poll_close(&top.poll)) output_exit_now(code);
    return code;
}

#define FIELD(member) OPTION_FIELD(struct top_input, member)

static const struct option_spec options[] = {NODE_OPTIONS,
    {"interval", "TIME", OPTION_MILLIS, FIELD(interval_ms), "1s",
        "time between two frames, from 100ms to 1m", .least = 100, .most = INTERVAL_MAX_MS},
    {"count", "N", OPTION_NUMBER, 'n', FIELD(count), "", "print this many frames, and end",
        .least = 1, .most = UINT32_MAX},
    {"once", NULL, OPTION_SWITCH, FIELD(once), "", "print one frame, and end"}, {0}};

const struct subcommand cli_top = {"top", "show live what is busy and what is slow in the cluster",
    run_top, options, sizeof(struct top_input),
    .doc = "Shows the cluster's state, rates and p99 of each node, moves, the slowest commands, "
           "and the busiest keys, ranges and clients of the last five seconds. q quits.\v"
           "Without a terminal, or with --count or --once, it prints plain text; with --json one "
           "line for each frame. The first frame comes after one interval, because nodes count "
           "only while top is running."};

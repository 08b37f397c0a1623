#define _GNU_SOURCE
#include <stdio.h>

#include "cli/admin/status.h"
#include "cli/common/layout.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "cluster/map/move_settings.h"

/* `duramen move`: what is on its way between nodes, and how fast it may be. */

/* ---- list ---- */

static bool describe_move(const void *moves, size_t index, struct layout_row *row)
{
    enum { RANGE, FROM, TO, DONE, LEFT, RATE, ETA, WHY };
    const json_t *move = json_array_get(moves, index);
    double seconds = real_of(move, "eta_seconds");
    LAYOUT_CELL(row, RANGE, "%.0f", real_of(move, "range"));
    LAYOUT_CELL(row, FROM, "%s", text_of(move, "from"));
    LAYOUT_CELL(row, TO, "%s", text_of(move, "to"));
    LAYOUT_CELL(row, DONE, "%s", cli_bytes(real_of(move, "bytes_done")).text);
    LAYOUT_CELL(row, LEFT, "%s", cli_bytes(real_of(move, "bytes_left")).text);
    LAYOUT_CELL(row, RATE, "%s", cli_bytes(real_of(move, "rate")).text);
    if (is_true(move, "paused")) LAYOUT_CELL(row, RATE, "paused");
    if (json_is_number(json_object_get(move, "eta_seconds")))
        LAYOUT_CELL(row, ETA, seconds < 600 ? "%.0f s" : "%.0f min",
            seconds < 600 ? seconds : seconds / 60);
    LAYOUT_CELL(row, WHY, "%s", is_true(move, "repair") ? "lacks a replica" : "moves");
    return true;
}

static void print_list(const json_t *moves, const json_t *settings, const json_t *status)
{
    /* what is still to be moved, with what has not begun; NULL of an older node */
    const json_t *all = json_object_get(status, "moves_total");
    double rate = real_of(settings, "limit");
    printf("moves are %s; each node may send %s%s, %.0f snapshot%s at once\n",
        !is_true(settings, "paused")          ? "on"
            : is_true(settings, "paused_all") ? "paused, all of them"
                                              : "paused",
        rate > 0 ? cli_bytes(rate).text : "as much as it can", rate > 0 ? " a second" : "",
        real_of(settings, "at_once"), real_of(settings, "at_once") == 1 ? "" : "s");
    status_print_regroupings(status, "");
    if (json_array_size(moves) == 0) {
        if (json_array_size(json_object_get(status, "regroupings")) == 0)
            puts("nothing is being moved");
        return;
    }
    static const struct layout_column columns[] = {{"RANGE", .least = 5}, {"FROM", .least = 15},
        {"TO", .least = 15}, {"DONE", .least = 9}, {"LEFT", .least = 9}, {"RATE/s", .least = 9},
        {"ETA", .least = 7}, {.title = "WHY"}};
    putchar('\n');
    layout_print(&(struct layout_table){columns, sizeof columns / sizeof *columns,
        json_array_size(moves), describe_move, .ctx = moves});
    double left = 0, sent = 0;
    JSON_EACH (moves, move) {
        left += real_of(move, "bytes_left");
        sent += real_of(move, "rate");
    }
    double seconds = all != NULL ? real_of(all, "eta_seconds") : sent > 0 ? left / sent : 0;
    if (all != NULL) left = real_of(all, "bytes_left");
    printf("\n%zu in all, %s left, %s a second", json_array_size(moves), cli_bytes(left).text,
        cli_bytes(sent).text);
    if (sent > 0) printf(": about %.0f s", seconds);
    putchar('\n');
}

static int list_moves(struct operator_input *input)
{
    json_t *status = operator_fetch(input, "/status");
    if (status == NULL) return CLI_FAILED;
    json_t *moves = json_object_get(status, "moves");
    json_t *settings = json_object_get(status, "move_settings");
    bool known = moves != NULL && settings != NULL;
    if (!known) {
        cli_complain("%s does not report moves; upgrade it, or ask another node with --node",
            operator_node(input));
    } else if (output_json()) {
        known = result_print(json_pack("{sOsOsO*}", "moves", moves, "move_settings", settings,
                    "regroupings", json_object_get(status, "regroupings"))) == CLI_DONE;
    } else {
        status_make_printable(status);
        print_list(moves, settings, status);
    }
    json_decref(status);
    return known ? CLI_DONE : CLI_FAILED;
}

/* ---- changes ---- */

static int limit_moves(const struct command_line *line)
{
    struct operator_input *input = line->values;
    const char *text = line->words[1];
    char path[128], rate[32] = "", at_once[24] = "";
    uint64_t bytes;
    if (text == NULL) {
        if (input->at_once == 0)
            subcommand_refuse(line,
                "limit needs a RATE; write what each node may send in a second, like 50MiB, or off "
                "or default");
    } else if (option_word("off|default", text) >= 0) {
        snprintf(rate, sizeof rate, "rate=%s", text);
    } else if (option_size(text, &bytes) == OK && bytes >= MOVE_RATE_MIN &&
        bytes <= MOVE_RATE_MAX) {
        snprintf(rate, sizeof rate, "rate=%llu", (unsigned long long)bytes);
    } else {
        subcommand_refuse(line,
            "'%.80s' is not a rate; write bytes a second, like 50MiB (at least 1KiB), or off, or "
            "stop moves with `duramen move pause`",
            text);
    }
    if (input->at_once > 0)
        snprintf(at_once, sizeof at_once, "%sat_once=%u", text != NULL ? "&" : "", input->at_once);
    snprintf(path, sizeof path, "/admin/move/limit?%s%s", rate, at_once);
    return operator_change(input, path);
}

static int run_move(const struct command_line *line)
{
    enum { LIST, PAUSE, RESUME, LIMIT };
    struct operator_input *input = line->values;
    int action = line->action;
    if (line->word_count > 1 && action != LIMIT) subcommand_refuse_word(line, line->words[1]);
    subcommand_only_for(line, "at-once", "limit");
    subcommand_only_for(line, "all", "pause");
    if (action == LIST) return list_moves(input);
    if (action == LIMIT) return limit_moves(line);
    if (action == RESUME) return operator_change(input, "/admin/move/resume");
    return operator_change(input, input->all ? "/admin/move/pause?all=yes" : "/admin/move/pause");
}

static const struct option_spec options[] = {NODE_OPTIONS,
    {"all", NULL, OPTION_SWITCH, INPUT(all), "",
        "pause: also stop the repair of missing replicas, which leaves data at risk"},
    {"at-once", "N", OPTION_NUMBER, INPUT(at_once), "",
        "limit: snapshots that a node sends at a time, 1 to 4 (default 4)", .least = 1,
        .most = MOVES_AT_ONCE_MAX},
    {0}};

const struct subcommand cli_move = {"move",
    "show, pause or limit the copying of ranges between nodes", run_move, OPERATOR(options),
    "list\npause [--all]\nresume\nlimit RATE [--at-once N]", 1, 2,
    .actions = "list|pause|resume|limit",
    .missing = "write move list, move pause, move resume or move limit RATE",
    .doc =
        "Shows, pauses or limits moves: ranges being copied between nodes, and buckets changing "
        "their layout.\v"
        "RATE is what each node may send in a second, like 50MiB; off: no limit; default: 100MiB, "
        "less while clients would be slowed down. A pause lasts until `resume`, even across "
        "restarts. It does not apply to ranges that have fewer live replicas than they should, "
        "unless --all is given. What was sent before a pause of up to a minute is kept."};

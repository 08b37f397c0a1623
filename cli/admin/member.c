#include <stdio.h>
#include <string.h>

#include "cli/admin/status.h"
#include "cli/common/layout.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "cluster/map/place.h"

/* duramen member and duramen leader. */

enum { NAME_SIZE_MAX = 63 };

static bool has_tls(const json_t *member)
{
    return text_of(member, "tls_resp")[0] != '\0' || text_of(member, "tls_http")[0] != '\0';
}

/* Each member has two rows; the second has its addresses with TLS, if there are any. */
static bool describe_member(const void *members, size_t index, struct layout_row *row)
{
    static const char *const names[] = {"name", "state", "resp", "http", "peer", "zone", "version"};
    enum { NAME, RESP = 2, HTTP, VERSION = 6 };
    const json_t *member = json_array_get(members, index / 2);
    row->continues = index % 2 == 1;
    if (row->continues) {
        LAYOUT_CELL(row, NAME, "  with TLS");
        LAYOUT_CELL(row, RESP, "%s", cell_of(member, "tls_resp"));
        LAYOUT_CELL(row, HTTP, "%s", cell_of(member, "tls_http"));
        return has_tls(member);
    }
    for (int i = 0; i <= VERSION; i++)
        LAYOUT_CELL(row, i, "%s", text_of(member, names[i]));
    if (row->cells[VERSION][0] == '\0') LAYOUT_CELL(row, VERSION, "older");
    return true;
}

void member_print_table(const json_t *status)
{
    static const struct layout_column columns[] = {{"MEMBER", .least = 19}, {"STATE", .least = 7},
        {"RESP", .least = 21}, {"HTTP", .least = 21}, {"PEER", .least = 21}, {"ZONE", .least = 11},
        {.title = "VERSION"}};
    const json_t *members = json_object_get(status, "members");
    putchar('\n');
    layout_print(&(struct layout_table){columns, sizeof columns / sizeof *columns,
        2 * json_array_size(members), describe_member, .ctx = members});
}

/* Sends a change to the member that the second word names, or to its ranges. `more`: further parameters. */
static int change(const struct command_line *line, const char *more)
{
    char path[512];
    const char *action = line->words[0], *name = line->words[1];
    if (name == NULL) {
        subcommand_refuse(
            line, "%s needs the NAME of a member; `duramen member list` shows them", action);
    }
    snprintf(path, sizeof path, "/admin/%s/%s?name=", line->command->name, action);
    if (name[0] == '\0' || strlen(name) > NAME_SIZE_MAX ||
        !client_path_add(path, sizeof path - strlen(more), bytes_of_text(name))) {
        subcommand_refuse(
            line, "'%.80s' is not a member's name; `duramen member list` shows them", name);
    }
    snprintf(path + strlen(path), sizeof path - strlen(path), "%s", more);
    return operator_change(line->values, path);
}

static int set_replicas(const struct command_line *line)
{
    char path[64];
    uint64_t count = 0;
    if (line->word_count < 2 ||
        !bytes_decimal(bytes_of_text(line->words[1]), PLACE_REPLICAS_MAX, &count) || count == 0)
        subcommand_refuse(line, "replicas needs a number from 1 to %d", PLACE_REPLICAS_MAX);
    snprintf(path, sizeof path, "/admin/member/replicas?count=%u", (unsigned)count);
    int code = operator_change(line->values, path);
    if (code == CLI_DONE && count < 3)
        cli_complain("warning: a range with fewer than 3 replicas stops when one of them fails");
    return code;
}

static int run_member(const struct command_line *line)
{
    if (strcmp(line->words[0], "replicas") == 0) return set_replicas(line);
    if (strcmp(line->words[0], "list") != 0) return change(line, "");
    if (line->word_count > 1) subcommand_refuse_word(line, line->words[1]);
    if (!output_json()) return operator_show(line->values, "/status", member_print_table);
    json_t *status = operator_fetch(line->values, "/status");
    if (status == NULL) return CLI_FAILED;
    int code = result_print(json_pack("{sO?}", "members", json_object_get(status, "members")));
    json_decref(status);
    return code;
}

const struct subcommand cli_member = {"member",
    "list, remove or replace members; set the number of replicas", run_member,
    OPERATOR(operator_options), "list\nremove NAME\nreplace NAME\nreplicas N", 1, 2,
    .actions = "list|remove|replace|replicas",
    .missing = "write member list, member remove NAME, member replace NAME or member replicas N (a "
               "node is added with `duramen serve --join`)",
    .doc = "Lists the members of the cluster, or removes one for good. replace lets a new node "
           "with an empty data directory join under the name of a dead one. replicas sets how many "
           "replicas each range has; from then on the nodes' setting of that name is ignored.\v"
           "A change is refused if it would leave some data without a majority of its replicas."};

static int run_leader(const struct command_line *line)
{
    const struct operator_input *input = line->values;
    char range[24];
    snprintf(range, sizeof range, "&range=%u", input->range);
    return change(line, subcommand_given(line, "range") ? range : "");
}

static const struct option_spec leader_options[] = {NODE_OPTIONS,
    {"range", "N", OPTION_NUMBER, INPUT(range), "",
        "only this range (0 holds the list of members); else all", .most = 99999},
    {0}};

const struct subcommand cli_leader = {"leader", "move the leadership of ranges to a member",
    run_leader, OPERATOR(leader_options), "transfer NAME", 1, 2, .actions = "transfer",
    .missing = "write leader transfer NAME",
    .doc = "Moves the leadership of ranges to a member. It stays there for ten minutes, or until "
           "the node that it was taken from restarts. The number of ranges that it prints includes "
           "range 0, which holds the list of members, so it can be one more than --ranges."};

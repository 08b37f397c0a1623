#include "server/cli/member.h"

#include <stdio.h>
#include <string.h>

#include "server/cli/operator.h"
#include "server/cli/result.h"

/* duramen member and duramen leader. */

enum { NAME_SIZE_MAX = 63 };

static const char *version_of(const json_t *member)
{
    const char *version = text_of(member, "version");
    return version[0] == '\0' ? "older" : version;
}

static bool has_tls(const json_t *member)
{
    return text_of(member, "tls_resp")[0] != '\0' || text_of(member, "tls_http")[0] != '\0';
}

void member_print_table(const json_t *status, const char *node)
{
    (void)node;
    size_t index;
    const json_t *member, *members = json_object_get(status, "members");
    printf("\n%-20s %-8s %-22s %-22s %-22s %-12s %s\n", "MEMBER", "STATE", "RESP", "HTTP", "PEER",
        "ZONE", "VERSION");
    json_array_foreach(members, index, member)
    {
        printf("%-20s %-8s %-22s %-22s %-22s %-12s %s\n", text_of(member, "name"),
            text_of(member, "state"), text_of(member, "resp"), text_of(member, "http"),
            text_of(member, "peer"), text_of(member, "zone"), version_of(member));
        if (has_tls(member)) {
            printf("%-29s %-22s %s\n", "  with TLS", text_of(member, "tls_resp"),
                text_of(member, "tls_http"));
        }
    }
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

static int run_member(const struct command_line *line)
{
    if (strcmp(line->words[0], "list") != 0) return change(line, "");
    if (line->word_count > 1) subcommand_refuse_word(line, line->words[1]);
    if (!output_json()) return operator_show(line->values, "/status", member_print_table);
    json_t *status = operator_fetch(line->values, "/status");
    if (status == NULL) return CLI_FAILED;
    int code = result_print(json_pack("{sO?}", "members", json_object_get(status, "members")));
    json_decref(status);
    return code;
}

static const struct option_spec node_options[] = {NODE_OPTIONS, {0}};

const struct subcommand cli_member = {"member", "list, remove or replace members of the cluster",
    run_member, OPERATOR(node_options), "list\nremove NAME\nreplace NAME", 1, 2,
    .actions = "list|remove|replace",
    .missing = "write member list, member remove NAME or member replace NAME (a node is added with "
               "`duramen serve --join`)",
    .doc = "Lists the members of the cluster, or removes one for good. replace lets a new node "
           "with an empty folder join under the name of a dead one.\v"
           "A change is refused if it would leave some data without a majority of its copies."};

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
           "the node that it was taken from restarts."};

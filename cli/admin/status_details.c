#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/admin/status.h"
#include "cli/common/layout.h"
#include "cli/common/operator.h"

/* duramen status --details. Scripts read it: lines may be added, and none changed. */

/* One row a leader, at its first range: how many it leads, and how far their slowest voter is behind. */
static bool describe_leader(const void *ranges, size_t first, struct layout_row *row)
{
    const char *leader = text_of(json_array_get(ranges, first), "leader");
    size_t index, led = 0;
    json_int_t lag = 0, unapplied = 0;
    const json_t *range;
    json_array_foreach(ranges, index, range)
    {
        if (!text_is(range, "leader", leader)) continue;
        if (index < first) return false;
        led++;
        json_int_t committed = number_of(range, "committed");
        if (committed - number_of(range, "applied") > unapplied)
            unapplied = committed - number_of(range, "applied");
        JSON_EACH (json_object_get(range, "replicas"), replica) {
            json_int_t behind = committed - number_of(replica, "match");
            if (behind > lag) lag = behind;
        }
    }
    LAYOUT_CELL(row, 0, "%s", strcmp(leader, "-") == 0 ? "(none)" : leader);
    LAYOUT_CELL(row, 1, "%zu", led);
    LAYOUT_CELL(row, 2, "%" JSON_INTEGER_FORMAT, lag);
    LAYOUT_CELL(row, 3, "%" JSON_INTEGER_FORMAT, unapplied);
    return true;
}

static void print_ranges(const json_t *ranges)
{
    static const struct layout_column columns[] = {{"LEADER", .least = 19}, {"RANGES", .least = 7},
        {"LAG", .least = 11}, {.title = "UNAPPLIED"}};
    putchar('\n');
    layout_print(&(struct layout_table){columns, sizeof columns / sizeof *columns,
        json_array_size(ranges), describe_leader, .ctx = ranges});
}

/* "12.5 MiB" for what counts bytes, else the value as JSON has it, without quotes. */
static void print_value(const char *name, const json_t *value, bool bytes)
{
    size_t length = strlen(name);
    bool named = length > 6 && strcmp(name + length - 6, "_bytes") == 0;
    if ((bytes || named) && json_is_integer(value)) {
        fputs(cli_bytes((double)json_integer_value(value)).text, stdout);
    } else if (json_is_string(value)) {
        fputs(json_string_value(value), stdout);
    } else {
        char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_REAL_PRECISION(4));
        fputs(text != NULL ? text : "-", stdout);
        free(text);
    }
}

/* Whatever else the node says about itself, in its order: "memory  rss 12.5 MiB, memtable 19 KiB". */
static void print_details(const json_t *status)
{
    static const char known[] = "node|cluster_id|version|members|ranges|wal|meta|io|verdict";
    const char *name, *part;
    const json_t *value, *part_value;
    json_object_foreach((json_t *)status, name, value)
    {
        if (json_is_array(value) || option_word(known, name) >= 0) continue;
        bool bytes = strcmp(name, "memory") == 0 || strcmp(name, "disk") == 0;
        int width = printf("%s ", name);
        printf("%*s", width < 12 ? 12 - width : 0, "");
        if (!json_is_object(value)) print_value(name, value, bytes);
        const char *separator = "";
        json_object_foreach((json_t *)value, part, part_value)
        {
            printf("%s%s ", separator, part);
            print_value(part, part_value, bytes);
            separator = ", ";
        }
        putchar('\n');
    }
}

/* What is not as it should be: ranges without a leader or with too few voters, learners, replicas under repair. */
static void print_trouble(const json_t *ranges)
{
    size_t leaderless = 0, learners = 0, faulty = 0, incoming = 0;
    double progress = 0;
    JSON_EACH (ranges, range) {
        if (json_is_null(json_object_get(range, "leader"))) leaderless++;
        double done = json_number_value(json_object_get(range, "catching_up"));
        if (done < 1) {
            incoming++;
            progress += done;
        }
        JSON_EACH (json_object_get(range, "replicas"), replica) {
            if (text_is(replica, "role", "learner")) learners++;
            if (is_true(replica, "faulty")) faulty++;
        }
    }
    if (leaderless > 0) printf("\n%zu ranges have no leader that this node knows of\n", leaderless);
    if (learners > 0) printf("\n%zu replicas are learners: they catch up, then vote\n", learners);
    if (faulty > 0) printf("\n%zu replicas are under repair\n", faulty);
    if (incoming > 0) {
        printf("\n%zu ranges are being copied to this node, %.0f%% of them so far\n", incoming,
            100 * progress / (double)incoming);
    }
}

static void print_full(const json_t *members)
{
    JSON_EACH (members, member) {
        if (is_true(json_object_get(member, "load"), "disk_full"))
            printf("\n%s refuses writes: its disk is full\n", text_of(member, "name"));
    }
}

void status_print_details(const json_t *status, const char *node)
{
    printf("node        %s at %s, version %s\n", text_of(status, "node"), node,
        text_of(status, "version"));
    printf("cluster     %s\n", text_of(status, "cluster_id"));
    const json_t *wal = json_object_get(status, "wal");
    printf("log         last %" JSON_INTEGER_FORMAT ", durable %" JSON_INTEGER_FORMAT
           ", checkpoint %" JSON_INTEGER_FORMAT ", %s on disk, %s\n",
        number_of(wal, "last"), number_of(wal, "durable"), number_of(wal, "checkpoint"),
        cli_bytes((double)number_of(wal, "bytes")).text, text_of(status, "io"));
    const json_t *merge = json_object_get(status, "merge");
    if (number_of(merge, "runs") > 0) {
        printf("merges      %" JSON_INTEGER_FORMAT " sorted runs of %s, %" JSON_INTEGER_FORMAT
               " entries behind\n",
            number_of(merge, "runs"), cli_bytes((double)number_of(merge, "run_bytes")).text,
            number_of(merge, "backlog"));
    }
    print_details(status);
    member_print_table(status);
    print_ranges(json_object_get(status, "ranges"));
    print_trouble(json_object_get(status, "ranges"));
    print_full(json_object_get(status, "members"));
    status_print_between(status, "\n");
    puts("\nLAG: Raft entries that the slowest replica of a range lacks. UNAPPLIED: committed "
         "entries that\nthis node has yet to apply. Both are the highest of a leader's ranges, and "
         "0 without writes.");
    if (json_object_get(status, "collections") != NULL) {
        puts("collections: parts are the pages of large collections. chores are deleted\n"
             "collections that await garbage collection, and hashes with fields that expire.");
    }
}

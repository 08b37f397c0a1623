#define _GNU_SOURCE
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/escape.h"
#include "cli/admin/status.h"
#include "cli/common/layout.h"
#include "cli/common/operator.h"

/* What `duramen status` prints. */

#define RED "\033[1;31m"
#define YELLOW "\033[1;33m"
#define GREEN "\033[1;32m"
#define PLAIN "\033[0m"

void status_make_printable(json_t *status)
{
    const char *name;
    json_t *part;
    void *next;
    JSON_EACH (status, element)
        status_make_printable(element);
    json_object_foreach_safe(status, next, name, part)
    {
        const char *end = name;
        while (isprint((unsigned char)*end))
            end++;
        if (*end == '\0') {
            status_make_printable(part);
        } else {
            json_object_del(status, name);
        }
    }
    if (!json_is_string(status)) return;
    struct buffer text = {0};
    escape_bytes(&text, bytes_of(json_string_value(status), json_string_length(status)));
    json_string_setn(status, text.size == 0 ? "" : (const char *)text.at, text.size);
    buffer_deinit(&text);
}

/* "45 s", "12 min", "5 h", "3 days". */
static struct figure duration_of(json_int_t seconds)
{
    struct figure figure;
    const json_int_t minute = 60, hour = 3600, day = 86400;
    json_int_t unit = seconds < 2 * minute ? 1 : seconds < 2 * hour ? minute : hour;
    if (seconds >= 2 * day) unit = day;
    const char *name = unit == 1 ? "s" : unit == minute ? "min" : unit == hour ? "h" : "days";
    snprintf(figure.text, sizeof figure.text, "%" JSON_INTEGER_FORMAT " %s",
        seconds / unit + (seconds % unit * 2 >= unit), name);
    return figure;
}

/* The local time of day, or the day if that is long ago. */
static struct figure moment_of(json_int_t ago_s)
{
    time_t then = (time_t)(cli_wall_ms() / 1000 - (ago_s < 0 ? 0 : ago_s));
    struct tm local;
    struct figure figure;
    if (localtime_r(&then, &local) == NULL ||
        strftime(figure.text, sizeof figure.text, ago_s / 3600 < 20 ? "%H:%M:%S" : "%Y-%m-%d",
            &local) == 0)
        return (struct figure){"?"};
    return figure;
}

void status_print_verdict(const json_t *status, bool colour)
{
    const json_t *verdict = json_object_get(status, "verdict");
    const char *state = text_of(verdict, "state");
    const char *advice = json_string_value(json_object_get(verdict, "advice"));
    const char *tint = strcmp(state, "OK") == 0 ? GREEN
        : strcmp(state, "DEGRADED") == 0        ? YELLOW
                                                : RED;
    printf("%s%s%s - %s.", colour ? tint : "", state, colour ? PLAIN : "", text_of(verdict, "why"));
    if (advice != NULL && advice[0] != '\0')
        printf(" %c%s.", toupper((unsigned char)advice[0]), advice + 1);
    putchar('\n');
}

/* ---- members ---- */

enum { NODE, STATE, LEADS, COPIES, MISSING, DISK, MEMORY, VERSION, REPAIR, COLUMNS };

struct member_table {
    const json_t *status;
    bool compact; /* for a terminal that is too narrow */
};

#define CELL LAYOUT_CELL

/* "dead since 11:03:46 (45 s)"; `compact`: the first word. Returns target. */
static const char *absence_of(const json_t *member, bool compact, char *target, size_t capacity)
{
    const char *state = text_of(member, "state");
    const char *word = option_word("dead|left", state) >= 0 ? state : "silent";
    json_int_t ago_s = number_of(member, "state_seconds");
    if (!compact && json_is_integer(json_object_get(member, "state_seconds"))) {
        snprintf(target, capacity, "%s since %s (%s)", word, moment_of(ago_s).text,
            duration_of(ago_s).text);
    } else {
        snprintf(target, capacity, "%s", word);
    }
    return target;
}

/* "12.3 GiB"; `compact`: "12G". */
static struct figure size_of(double bytes, bool compact)
{
    char *unit;
    struct figure figure = cli_bytes(bytes);
    double number = strtod(figure.text, &unit);
    if (compact)
        snprintf(figure.text, sizeof figure.text, "%.*f%c", number < 10 ? 1 : 0, number, unit[1]);
    return figure;
}

static void describe_repair(const json_t *status, const json_t *member, struct layout_row *row)
{
    bool dead = text_is(member, "state", "dead");
    json_int_t repair_s = number_of(member, "repair_in_seconds");
    if (json_object_get(status, "moves_total") == NULL) return; /* an older node does not say */
    if (repair_s > 0) {
        CELL(row, REPAIR, "in %s", duration_of(repair_s).text);
    } else if (json_is_integer(json_object_get(member, "repair_in_seconds"))) {
        CELL(row, REPAIR, "now");
    } else if (dead && number_of(json_object_get(member, "copies"), "missing") == 0) {
        CELL(row, REPAIR, "not needed");
    } else if (dead) {
        CELL(row, REPAIR, "manual");
    }
}

static void describe_load(const json_t *load, bool compact, struct layout_row *row)
{
    double free = (double)number_of(load, "disk_free"),
           total = (double)number_of(load, "disk_total");
    if (is_true(load, "disk_full")) {
        CELL(row, DISK, "full");
        row->tints[DISK] = RED;
    } else if (total > 0) {
        CELL(row, DISK, "%s (%.0f%%)", size_of(free, compact).text, 100 * free / total);
    }
    if (number_of(load, "memory_bytes") > 0)
        CELL(row, MEMORY, "%s", size_of((double)number_of(load, "memory_bytes"), compact).text);
}

static bool describe_member(const void *ctx, size_t index, struct layout_row *row)
{
    const struct member_table *table = ctx;
    const json_t *status = table->status;
    const json_t *member = json_array_get(json_object_get(status, "members"), index);
    const json_t *copies = json_object_get(member, "copies");
    const char *version = text_of(member, "version");
    CELL(row, NODE, "%s", text_of(member, "name"));
    CELL(row, LEADS, "%" JSON_INTEGER_FORMAT, number_of(member, "leads"));
    CELL(row, COPIES, "%" JSON_INTEGER_FORMAT, number_of(copies, "whole"));
    CELL(row, MISSING, "%" JSON_INTEGER_FORMAT, number_of(copies, "missing"));
    CELL(row, VERSION, "%s", version[0] == '\0' ? "older" : version);
    if (number_of(copies, "missing") > 0) row->tints[MISSING] = YELLOW;
    if (!is_true(member, "reachable")) {
        absence_of(member, table->compact, row->cells[STATE], LAYOUT_CELL_SIZE);
        row->tints[STATE] = RED;
        describe_repair(status, member, row);
        return true;
    }
    const char *leaving = table->compact ? "leaving" : "up, leaving";
    CELL(row, STATE, "%s", is_true(member, "leaving") ? leaving : "up");
    describe_load(json_object_get(member, "load"), table->compact, row);
    /* an older node says this of itself only */
    json_int_t own = number_of(json_object_get(status, "memory"), "rss");
    if (row->cells[MEMORY][0] == '\0' && own > 0 &&
        text_is(member, "name", text_of(status, "node")))
        CELL(row, MEMORY, "%s", size_of((double)own, table->compact).text);
    return true;
}

/* The last column is there only while somebody is dead. The times that a compact table lacks follow it. */
static void print_members(const json_t *status, bool colour)
{
    static const struct layout_column columns[COLUMNS] = {{.title = "NODE"}, {.title = "STATE"},
        {"LEADS", .right = true}, {"COPIES", .right = true}, {"MISSING", .right = true},
        {.title = "DISK FREE"}, {.title = "MEMORY"}, {.title = "VERSION"}, {.title = "REPAIR"}};
    const json_t *members = json_object_get(status, "members");
    struct member_table rows = {.status = status};
    struct layout_table table = {
        columns, REPAIR, json_array_size(members), describe_member, &rows, colour};
    for (size_t index = 0; index < table.row_count; index++) {
        struct layout_row row = {0};
        if (describe_member(&rows, index, &row) && row.cells[REPAIR][0] != '\0')
            table.column_count = COLUMNS;
    }
    rows.compact = !layout_fits(&table);
    layout_print(&table);
    putchar('\n');
    JSON_EACH (members, member) {
        char absence[LAYOUT_CELL_SIZE];
        if (!rows.compact || is_true(member, "reachable")) continue;
        printf("down    %s is %s\n", text_of(member, "name"),
            absence_of(member, false, absence, sizeof absence));
    }
}

/* ---- the cluster ---- */

void status_print_between(const json_t *status, const char *before)
{
    json_int_t lowest = INT32_MAX, highest = 0, level = number_of(status, "level");
    const char *oldest = "";
    JSON_EACH (json_object_get(status, "members"), member) {
        json_int_t protocol = number_of(member, "protocol");
        if (protocol > highest) highest = protocol;
        if (protocol >= lowest) continue;
        lowest = protocol;
        oldest = text_of(member, "name");
    }
    if (highest <= level) return;
    printf("%sthe cluster is between versions: ", before);
    if (lowest <= level) {
        printf("new features stay off until all members support them, and %s cannot yet\n", oldest);
    } else {
        printf("its members are upgrading their data directories\n");
    }
}

/* Says where a range's keys are, and which node runs their commands. */
static void print_used_range(const json_t *range)
{
    const char *leader = json_string_value(json_object_get(range, "leader")), *before = " on ";
    printf("data    range %" JSON_INTEGER_FORMAT, number_of(range, "id"));
    JSON_EACH (json_object_get(range, "replicas"), replica) {
        printf("%s%s", before, text_of(replica, "name"));
        before = ", ";
    }
    printf("; its leader is %s\n", leader != NULL ? leader : "not known");
}

static bool is_used(const json_t *range)
{
    return !json_is_false(json_object_get(range, "used")); /* an older node does not say */
}

static void print_keys(const json_t *status)
{
    enum { SHOWN_MAX = 8 };
    const json_t *ranges = json_object_get(status, "ranges");
    size_t used = 0, shown = 0;
    JSON_EACH (ranges, range)
        used += is_used(range);
    if (json_is_integer(json_object_get(status, "cluster_keys"))) {
        printf("keys    %" JSON_INTEGER_FORMAT " in the cluster, in %zu range%s\n",
            number_of(status, "cluster_keys"), used, used == 1 ? "" : "s");
    } else {
        puts("keys    not known at the moment");
    }
    if (json_array_size(json_object_get(status, "members")) < 2) return;
    JSON_EACH (ranges, range) {
        if (is_true(range, "gathered") && shown++ < SHOWN_MAX) print_used_range(range);
    }
}

static void print_moves(const json_t *all)
{
    if (number_of(all, "copies") == 0) return;
    printf("moves   %" JSON_INTEGER_FORMAT " to go, about %s", number_of(all, "copies"),
        cli_bytes((double)number_of(all, "bytes_left")).text);
    if (json_is_integer(json_object_get(all, "eta_seconds"))) {
        printf(", %s/s, done in about %s", cli_bytes((double)number_of(all, "rate")).text,
            duration_of(number_of(all, "eta_seconds")).text);
    }
    putchar('\n');
}

void status_print_regroupings(const json_t *status, const char *before)
{
    JSON_EACH (json_object_get(status, "regroupings"), each) {
        double done = real_of(each, "bytes_done"), all = done + real_of(each, "bytes_left");
        if (text_is(each, "state", "failed")) {
            printf("%sbucket %s did not change its layout: %s\n", before, text_of(each, "bucket"),
                text_of(each, "reason"));
        } else {
            printf("%s%s bucket %s: %s of about %s copied%s\n", before, text_of(each, "state"),
                text_of(each, "bucket"), cli_bytes(done).text, cli_bytes(all).text,
                is_true(each, "paused") ? ", paused until `duramen move resume`" : "");
        }
    }
}

static void print_backup(const json_t *at_ms)
{
    json_int_t ago_s = cli_wall_ms() / 1000 - json_integer_value(at_ms) / 1000;
    if (json_is_integer(at_ms)) {
        printf("backup  the last one %s ago\n", duration_of(ago_s < 0 ? 0 : ago_s).text);
    } else if (at_ms != NULL) {
        puts("backup  none known");
    }
}

static void print_migration(const json_t *migration)
{
    if (migration == NULL) return;
    bool imports = text_is(migration, "state", "importing");
    printf("redis   %s %s", text_of(migration, "state"), text_of(migration, "source"));
    if (!imports) {
        printf(", lag %.2f s and %s", real_of(migration, "lag_ms") / 1000,
            cli_bytes(real_of(migration, "lag_bytes")).text);
    }
    if (!is_true(migration, "running"))
        printf("; `duramen %s` is not running", imports ? "import" : "follow");
    putchar('\n');
}

void status_print(const json_t *status, const char *node, bool colour)
{
    status_print_verdict(status, colour);
    putchar('\n');
    print_members(status, colour);
    print_keys(status);
    print_moves(json_object_get(status, "moves_total"));
    status_print_regroupings(status, "layout  ");
    print_migration(json_object_get(status, "migration"));
    print_backup(json_object_get(status, "last_backup_ms"));
    if (json_object_get(status, "backup_restorable_age_ms") != NULL) {
        printf("backup  continuous: the newest restorable point is %s old\n",
            duration_of(number_of(status, "backup_restorable_age_ms") / 1000).text);
    }
    printf("asked   %s at %s, %s\n", text_of(status, "node"), node, moment_of(0).text);
    JSON_EACH (json_object_get(json_object_get(status, "verdict"), "notes"), note) {
        if (json_is_string(note)) printf("note    %s\n", json_string_value(note));
    }
    status_print_between(status, "note    ");
}

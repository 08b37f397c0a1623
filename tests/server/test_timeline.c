#include <criterion/criterion.h>
#include <jansson.h>
#include <stdio.h>

#include "server/observe/timeline.h"

/* What a node remembers of its cluster, from looks that are made up here. */

#define START_MS INT64_C(1700000000000)

static struct timeline *timeline;
static struct node_member members[TIMELINE_MEMBERS + 4];
static struct timeline_look look;
static json_t *told;

static void begin(void)
{
    cr_assert_eq(timeline_open(&timeline), OK);
    for (int i = 0; i < TIMELINE_MEMBERS + 4; i++) {
        members[i] = (struct node_member){.number = (uint16_t)(i + 1),
            .starts = 1,
            .program.version = "1.0",
            .load = {.disk_free = 50, .disk_total = 100, .commands_per_second = 10}};
        snprintf(members[i].name, sizeof members[i].name, "n%d", i + 1);
    }
    look = (struct timeline_look){.time.wall_ms = START_MS,
        .state = "OK",
        .why = "all is up",
        .self = 2,
        .members = members,
        .member_count = 3};
}

static void end(void)
{
    json_decref(told);
    timeline_close(timeline);
}

TestSuite(timeline, .init = begin, .fini = end, .timeout = 60);

static void pass(int64_t seconds)
{
    look.time.monotonic_ms += 1000 * seconds;
    look.time.wall_ms += 1000 * seconds;
}

static void note(int times)
{
    for (int i = 0; i < times; i++) {
        timeline_note(timeline, &look);
        pass(1);
    }
}

static json_t *read_part(const char *part, int64_t since_ms)
{
    struct buffer out = {0};
    cr_assert_eq(timeline_write(timeline, look.time, since_ms, &out), OK);
    json_decref(told);
    told = json_loadb((const char *)out.at, out.size, JSON_REJECT_DUPLICATES, NULL);
    buffer_deinit(&out);
    cr_assert_not_null(told);
    return json_object_get(told, part);
}

static json_int_t number(const json_t *object, const char *name)
{
    cr_assert(json_is_integer(json_object_get(object, name)), "%s", name);
    return json_integer_value(json_object_get(object, name));
}

static const char *text(const json_t *object, const char *name)
{
    return json_string_value(json_object_get(object, name));
}

/* The next looks bring these events, separated by '|', and no others. */
static void expect(int looks, const char *expected)
{
    char found[1024] = "";
    int64_t before_ms = look.time.wall_ms - 1;
    note(looks);
    const json_t *events = read_part("events", before_ms);
    for (size_t i = 0; i < json_array_size(events); i++) {
        snprintf(found + strlen(found), sizeof found - strlen(found), "%s%s", i > 0 ? "|" : "",
            text(json_array_get(events, i), "text"));
    }
    cr_assert_str_eq(found, expected);
}

Test(timeline, a_sample_has_mean_rates_and_the_worst_of_the_rest)
{
    note(4);
    members[0].load.commands_per_second = 60;
    members[0].load.p99_us = 700;
    look.level = TIMELINE_WARNING;
    look.state = "DEGRADED";
    note(1);
    cr_assert_eq(json_array_size(read_part("samples", 0)), 0);
    note(1);
    const json_t *sample = json_array_get(read_part("samples", 0), 0);
    const json_t *first = json_object_get(json_object_get(sample, "members"), "n1");
    cr_assert_eq(number(sample, "at_ms"), START_MS + 4000);
    cr_assert_eq(number(sample, "commands_per_second"), 40);
    cr_assert_eq(number(sample, "p99_us"), 700);
    cr_assert_str_eq(text(sample, "state"), "DEGRADED");
    cr_assert_eq(number(first, "commands_per_second"), 20);
}

Test(timeline, the_last_figures_of_a_dead_member_are_not_kept_as_new)
{
    members[2].state = NODE_STATE_DEAD;
    note(6);
    const json_t *sample = json_array_get(read_part("samples", 0), 0);
    cr_assert_eq(number(sample, "commands_per_second"), 20);
    cr_assert_null(json_object_get(json_object_get(sample, "members"), "n3"));
}

Test(timeline, it_keeps_an_hour_and_the_last_events)
{
    look.member_count = sizeof members / sizeof *members;
    for (int i = 0; i < 1000; i++) {
        members[0].starts++;
        note(4);
    }
    const json_t *samples = read_part("samples", 0), *last = json_array_get(samples, 700);
    cr_assert_geq(json_array_size(samples), TIMELINE_SAMPLES - 1);
    cr_assert_geq(number(json_array_get(samples, 0), "at_ms"), look.time.wall_ms - 3600000);
    cr_assert_eq(json_object_size(json_object_get(last, "members")), TIMELINE_MEMBERS);
    cr_assert_eq(number(last, "commands_per_second"), (json_int_t)10 * look.member_count);
    cr_assert_eq(json_array_size(read_part("samples", look.time.wall_ms - 20000)), 3);
    const json_t *events = read_part("events", 0);
    cr_assert_eq(json_array_size(events), TIMELINE_EVENTS);
    cr_assert_eq(
        number(json_array_get(events, TIMELINE_EVENTS - 1), "at_ms"), look.time.wall_ms - 4000);
}

Test(timeline, a_node_that_stood_still_has_a_gap)
{
    note(5);
    pass(60);
    note(6);
    const json_t *samples = read_part("samples", 0);
    cr_assert_eq(json_array_size(samples), 2);
    cr_assert_eq(number(json_array_get(samples, 1), "at_ms"), START_MS + 69000);
    pass(3600);
    cr_assert_eq(json_array_size(read_part("samples", 0)), 0);
}

Test(timeline, the_past_moves_with_a_clock_that_is_set)
{
    note(6);
    look.time.wall_ms += 1; /* rounding */
    cr_assert_eq(number(json_array_get(read_part("samples", 0), 0), "at_ms"), START_MS + 4000);
    look.time.wall_ms -= 86400001;
    note(5);
    const json_t *samples = read_part("samples", 0);
    cr_assert_eq(number(json_array_get(samples, 0), "at_ms"), START_MS - 86400000 + 4000);
    cr_assert_eq(number(json_array_get(samples, 1), "at_ms"), START_MS - 86400000 + 9000);
}

Test(timeline, each_change_is_told_once)
{
    expect(2, "n2 has started; this history begins here");
    look.member_count = 4;
    expect(2, "n4 has joined the cluster");
    members[0].state = NODE_STATE_DEAD;
    look.state = "DEGRADED";
    look.why = "n1 is \"gone\"";
    expect(2, "n1 is dead|DEGRADED: n1 is \"gone\"");
    members[0].state = NODE_STATE_ALIVE;
    members[0].starts++;
    members[0].program.version[0] = '2';
    expect(2, "n1 is up|n1 was restarted|n1 now runs version 2.0");
    members[2].load.disk_free = 0;
    expect(2, "the disk of n3 is full");
    members[2].load.disk_free = 1;
    expect(2, "the disk of n3 has free space again");
    look.member_count = 3;
    expect(2, "n4 has left the cluster");
    look.last_backup_ms = START_MS - 3600000;
    expect(2, "");
    look.last_backup_ms = look.time.wall_ms;
    expect(2, "a backup was made and verified");
}

Test(timeline, moves_that_follow_each_other_are_one_event)
{
    note(1);
    look.moves = 2;
    expect(3, "ranges are being copied between nodes");
    look.moves = 0;
    expect(1, "");
    look.moves = 1;
    expect(2, "");
    look.moves = 0;
    expect(9, "the copying of ranges has ended after 6 s");
}

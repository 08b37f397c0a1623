#include "sim/sim_placement.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/json_writer.h"
#include "base/output.h"
#include "cluster/map/place.h"

enum { NUMBERS_MAX = PLACE_NODES_MAX + 1 };

struct world {
    const struct sim_placement_options *options;
    struct place_range *before, *now;
    struct place_work *work;
    struct place_node nodes[NUMBERS_MAX];
    uint32_t count;
};

struct figures {
    uint32_t copies_min, copies_max, leads_min, leads_max;
    uint64_t moved, least; /* copies that came somewhere; how many had to */
    uint64_t handed_over; /* leads that changed */
};

static bool holds(const struct place_range *range, uint16_t number)
{
    for (uint32_t i = 0; i < range->count; i++) {
        if (range->nodes[i] == number) return true;
    }
    return false;
}

static void count_loads(const struct world *world, const struct place_range *ranges,
    uint32_t copies[NUMBERS_MAX], uint32_t leads[NUMBERS_MAX])
{
    memset(copies, 0, NUMBERS_MAX * sizeof *copies);
    memset(leads, 0, NUMBERS_MAX * sizeof *leads);
    for (uint32_t id = 1; id <= world->options->ranges; id++) {
        for (uint32_t i = 0; i < ranges[id].count; i++)
            copies[ranges[id].nodes[i]]++;
        if (ranges[id].count > 0) leads[ranges[id].leader]++;
    }
}

static void widen(uint32_t value, uint32_t *min, uint32_t *max)
{
    if (value < *min) *min = value;
    if (value > *max) *max = value;
}

/* What any even placement has to move: who has more than the others shall have may keep one of these, as long as there
 * are such shares. */
static uint64_t least_moves(const struct world *world, const uint32_t had[NUMBERS_MAX])
{
    const struct sim_placement_options *options = world->options;
    uint32_t replicas = options->replicas < world->count ? options->replicas : world->count;
    uint32_t copies = options->ranges * replicas;
    uint32_t share = copies / world->count, larger = copies % world->count;
    uint64_t least = 0;
    for (uint32_t i = 0; i < world->count; i++) {
        uint32_t now = had[world->nodes[i].number];
        if (now < share) least += share - now;
        if (now > share && larger > 0) larger--;
    }
    return least + larger;
}

/* Places anew after the nodes have changed, and compares. */
static struct figures change(struct world *world)
{
    const struct sim_placement_options *options = world->options;
    size_t size = (options->ranges + 1) * sizeof *world->now;
    memcpy(world->before, world->now, size);
    place_change(
        world->now, world->nodes, world->count, options->ranges, options->replicas, world->work);
    struct figures figures = {.copies_min = UINT32_MAX, .leads_min = UINT32_MAX};
    uint32_t had[NUMBERS_MAX], copies[NUMBERS_MAX], leads[NUMBERS_MAX];
    count_loads(world, world->before, had, leads);
    count_loads(world, world->now, copies, leads);
    for (uint32_t i = 0; i < world->count; i++) {
        uint16_t number = world->nodes[i].number;
        widen(copies[number], &figures.copies_min, &figures.copies_max);
        widen(leads[number], &figures.leads_min, &figures.leads_max);
    }
    figures.least = least_moves(world, had);
    for (uint32_t id = 1; id <= options->ranges; id++) {
        for (uint32_t i = 0; i < world->now[id].count; i++)
            figures.moved += !holds(&world->before[id], world->now[id].nodes[i]);
        figures.handed_over += world->now[id].leader != world->before[id].leader;
    }
    return figures;
}

static struct figures join(struct world *world)
{
    ASSERT(world->count < PLACE_NODES_MAX);
    uint16_t number = (uint16_t)(world->count + 1);
    world->nodes[world->count++] =
        (struct place_node){.number = number, .weight = PLACE_WEIGHT_ONE};
    return change(world);
}

static void print_row(const char *what, uint32_t nodes, const struct figures *figures)
{
    printf("%-22s %6" PRIu32 " %6" PRIu32 " to %-6" PRIu32 " %6" PRIu32 " to %-6" PRIu32
           " %8" PRIu64 " %8" PRIu64 " %8" PRIu64 "\n",
        what, nodes, figures->copies_min, figures->copies_max, figures->leads_min,
        figures->leads_max, figures->moved, figures->least, figures->handed_over);
}

static bool write_json(const struct sim_placement_options *options, const struct figures *grown,
    const struct figures *joined, const struct figures *left)
{
    struct buffer out = {0};
    struct json_writer json = json_begin_document(&out);
    json_put_uint(&json, "nodes", options->nodes);
    json_put_uint(&json, "ranges", options->ranges);
    json_put_uint(&json, "replicas", options->replicas);
    json_put_uint(&json, "copies_min", grown->copies_min);
    json_put_uint(&json, "copies_max", grown->copies_max);
    json_put_uint(&json, "leaders_min", grown->leads_min);
    json_put_uint(&json, "leaders_max", grown->leads_max);
    json_put_uint(&json, "moved", joined->moved);
    json_put_uint(&json, "moved_ideal", joined->least);
    json_put_uint(&json, "leaders_moved", joined->handed_over);
    json_put_uint(&json, "leave_moved", left->moved);
    json_put_uint(&json, "leave_moved_ideal", left->least);
    json_end_document(&json);
    return output_save(options->json, &out);
}

static bool is_even(const struct figures *figures)
{
    return figures->copies_max <= figures->copies_min + 1 &&
        figures->leads_max <= figures->leads_min + 1;
}

static int run(struct world *world)
{
    const struct sim_placement_options *options = world->options;
    printf("%" PRIu32 " ranges, %" PRIu32 " replicas\n", options->ranges, options->replicas);
    printf("%-22s %6s %-16s %-16s %8s %8s %8s\n", "", "NODES", "    COPIES", "    LEADS", "MOVED",
        "LEAST", "HANDED");
    struct figures grown = {0}, all = {0};
    while (world->count < options->nodes) {
        grown = join(world);
        all.moved += grown.moved;
        all.least += grown.least;
        all.handed_over += grown.handed_over;
    }
    struct figures sum = grown;
    sum.moved = all.moved;
    sum.least = all.least;
    sum.handed_over = all.handed_over;
    print_row("one after the other", world->count, &sum);
    struct figures joined = join(world);
    print_row("one more joins", world->count, &joined);
    world->nodes[world->count / 2] = world->nodes[world->count - 1];
    world->count--;
    struct figures left = change(world);
    print_row("one leaves", world->count, &left);
    if (options->json != NULL && !write_json(options, &grown, &joined, &left)) {
        output_unwritable("sim", options->json);
        return 1;
    }
    return is_even(&grown) && is_even(&joined) && is_even(&left) ? 0 : 1;
}

int sim_placement(const struct sim_placement_options *options)
{
    ASSERT(options->nodes >= 1 && options->nodes < PLACE_NODES_MAX);
    struct world *world = calloc(1, sizeof *world);
    if (world == NULL) return 1;
    world->options = options;
    world->before = calloc(options->ranges + 1, sizeof *world->before);
    world->now = calloc(options->ranges + 1, sizeof *world->now);
    world->work = malloc(place_work_size());
    int code = 1;
    if (world->before != NULL && world->now != NULL && world->work != NULL) {
        code = run(world);
    } else {
        output_complain("sim", NULL, "out of memory; try fewer --nodes");
    }
    free(world->before);
    free(world->now);
    free(world->work);
    free(world);
    return code;
}

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/prng.h"
#include "cluster/map/place.h"

/* Placement as a list of properties, over many clusters and their histories. */

enum { RANGES_MOST = 1024 };

struct cluster {
    struct place_node nodes[PLACE_NODES_MAX];
    uint32_t count, ranges, replicas;
    struct place_range at[PLACE_RANGES_MAX + 1];
};

static struct cluster here, there;
static struct place_work *work;

static void change(struct cluster *cluster)
{
    if (work == NULL) work = malloc(place_work_size());
    place_change(
        cluster->at, cluster->nodes, cluster->count, cluster->ranges, cluster->replicas, work);
}

static void add(struct cluster *cluster, uint16_t number, uint16_t zone, uint16_t weight)
{
    cr_assert_lt(cluster->count, PLACE_NODES_MAX);
    cluster->nodes[cluster->count++] =
        (struct place_node){.number = number, .zone = zone, .weight = weight};
}

static void drop(struct cluster *cluster, uint32_t index)
{
    cluster->nodes[index] = cluster->nodes[--cluster->count];
}

/* Nodes 1..count, dealt out to the zones in turn, placed from nothing. */
static void found(
    struct cluster *cluster, uint32_t count, uint32_t zones, uint32_t ranges, uint32_t replicas)
{
    memset(cluster, 0, sizeof *cluster);
    cluster->ranges = ranges;
    cluster->replicas = replicas;
    for (uint32_t i = 0; i < count; i++)
        add(cluster, (uint16_t)(1 + i), (uint16_t)(100 + i % zones), PLACE_WEIGHT_ONE);
    change(cluster);
}

static uint32_t smaller(uint32_t a, uint32_t b)
{
    return a < b ? a : b;
}

static uint32_t index_of(const struct cluster *cluster, uint16_t number)
{
    for (uint32_t i = 0; i < cluster->count; i++) {
        if (cluster->nodes[i].number == number) return i;
    }
    cr_assert_fail("node %u is not in the cluster", number);
    return 0;
}

static bool holds(const struct place_range *range, uint16_t number)
{
    for (uint32_t i = 0; i < range->count; i++) {
        if (range->nodes[i] == number) return true;
    }
    return false;
}

static uint32_t zones_of(const struct cluster *cluster, const uint16_t *numbers, uint32_t count)
{
    uint32_t zones = 0;
    for (uint32_t i = 0; i < count; i++) {
        uint16_t zone = cluster->nodes[index_of(cluster, numbers[i])].zone;
        bool seen = false;
        for (uint32_t j = 0; j < i; j++)
            seen = seen || cluster->nodes[index_of(cluster, numbers[j])].zone == zone;
        zones += !seen;
    }
    return zones;
}

static uint32_t zones_in(const struct cluster *cluster)
{
    static uint16_t numbers[PLACE_NODES_MAX];
    for (uint32_t i = 0; i < cluster->count; i++)
        numbers[i] = cluster->nodes[i].number;
    return zones_of(cluster, numbers, cluster->count);
}

static void check_range(
    const struct cluster *cluster, const struct place_range *range, uint32_t replicas)
{
    cr_assert_eq(range->count, smaller(replicas, cluster->count));
    cr_assert(holds(range, range->leader), "the leader has the data");
    for (uint32_t i = 0; i < range->count; i++) {
        for (uint32_t j = i + 1; j < range->count; j++)
            cr_assert_neq(range->nodes[i], range->nodes[j]);
    }
    cr_assert_eq(zones_of(cluster, range->nodes, range->count),
        smaller(range->count, zones_in(cluster)), "as many zones as there can be");
}

struct loads {
    uint32_t copies[PLACE_NODES_MAX], leads[PLACE_NODES_MAX];
    uint32_t copies_min, copies_max, leads_min, leads_max;
};

static void loads_of(const struct cluster *cluster, struct loads *out)
{
    *out = (struct loads){.copies_min = UINT32_MAX, .leads_min = UINT32_MAX};
    for (uint32_t r = 1; r <= cluster->ranges; r++) {
        for (uint32_t i = 0; i < cluster->at[r].count; i++)
            out->copies[index_of(cluster, cluster->at[r].nodes[i])]++;
        out->leads[index_of(cluster, cluster->at[r].leader)]++;
    }
    for (uint32_t i = 0; i < cluster->count; i++) {
        out->copies_min = smaller(out->copies_min, out->copies[i]);
        out->leads_min = smaller(out->leads_min, out->leads[i]);
        if (out->copies[i] > out->copies_max) out->copies_max = out->copies[i];
        if (out->leads[i] > out->leads_max) out->leads_max = out->leads[i];
    }
}

static uint32_t moves_between(const struct cluster *before, const struct cluster *after)
{
    uint32_t moves = 0;
    for (uint32_t r = 1; r <= after->ranges; r++) {
        for (uint32_t i = 0; i < after->at[r].count; i++)
            moves += !holds(&before->at[r], after->at[r].nodes[i]);
    }
    return moves;
}

/* No way from one to the other has fewer moves: what each node has more than before must have come. */
static uint32_t least_moves(const struct cluster *before, const struct cluster *after)
{
    static uint32_t copies[UINT16_MAX + 1];
    memset(copies, 0, sizeof copies);
    uint32_t least = 0;
    for (uint32_t r = 1; r <= before->ranges; r++) {
        for (uint32_t i = 0; i < before->at[r].count; i++)
            copies[before->at[r].nodes[i]]++;
    }
    struct loads loads;
    loads_of(after, &loads);
    for (uint32_t i = 0; i < after->count; i++) {
        uint32_t had = copies[after->nodes[i].number];
        if (loads.copies[i] > had) least += loads.copies[i] - had;
    }
    return least;
}

/* The least that any even placement of equal nodes without zones can move: who has more than the others shall have may
 * keep one of these, as long as there are such shares. */
static uint32_t least_of_all(const struct cluster *before, const struct cluster *after)
{
    uint32_t copies = after->ranges * smaller(after->replicas, after->count), least = 0;
    uint32_t share = copies / after->count, larger = copies % after->count;
    for (uint32_t i = 0; i < after->count; i++) {
        uint32_t had = 0;
        for (uint32_t r = 1; r <= before->ranges; r++)
            had += holds(&before->at[r], after->nodes[i].number);
        if (had < share) least += share - had;
        if (had > share && larger > 0) larger--;
    }
    return least + larger;
}

static void check_all(const struct cluster *cluster)
{
    for (uint32_t r = 1; r <= cluster->ranges; r++)
        check_range(cluster, &cluster->at[r], cluster->replicas);
    uint32_t voters = zones_in(cluster) >= 5 ? 5 : 3;
    check_range(cluster, &cluster->at[0], voters > cluster->replicas ? voters : cluster->replicas);
}

/* With equal weights: whoever has two copies more than another one cannot give it any, for the zones' sake. */
static void check_even(const struct cluster *cluster)
{
    struct loads loads;
    loads_of(cluster, &loads);
    uint32_t zones = smaller(zones_in(cluster), smaller(cluster->replicas, cluster->count));
    for (uint32_t r = 1; r <= cluster->ranges; r++) {
        const struct place_range *range = &cluster->at[r];
        for (uint32_t i = 0; i < range->count; i++) {
            uint32_t from = index_of(cluster, range->nodes[i]);
            for (uint32_t to = 0; to < cluster->count; to++) {
                if (loads.copies[from] < loads.copies[to] + 2) continue;
                if (holds(range, cluster->nodes[to].number)) continue;
                struct place_range moved = *range;
                moved.nodes[i] = cluster->nodes[to].number;
                cr_assert_lt(zones_of(cluster, moved.nodes, moved.count), zones, "%u copies and %u",
                    loads.copies[from], loads.copies[to]);
            }
        }
    }
}

static void check_same(const struct cluster *a, const struct cluster *b)
{
    for (uint32_t r = 0; r <= a->ranges; r++)
        cr_assert_eq(memcmp(&a->at[r], &b->at[r], sizeof a->at[r]), 0, "range %u", r);
}

Test(place, every_range_has_its_replicas_in_as_many_zones_as_there_are)
{
    struct prng prng;
    prng_init(&prng, 1);
    for (int round = 0; round < 300; round++) {
        uint32_t count = 1 + (uint32_t)prng_below(&prng, 40);
        uint32_t zones = 1 + (uint32_t)prng_below(&prng, 8);
        found(&here, 1, 1, 1u << prng_below(&prng, 8), 1 + (uint32_t)prng_below(&prng, 7));
        here.count = 0;
        for (uint32_t i = 0; i < count; i++)
            add(&here, (uint16_t)(1 + i * 7),
                (uint16_t)prng_below(&prng, 1 + prng_below(&prng, zones)), PLACE_WEIGHT_ONE);
        change(&here);
        check_all(&here);
        check_even(&here);
    }
}

Test(place, copies_and_leads_differ_by_one_at_most)
{
    for (uint32_t count = 1; count <= 64; count++) {
        for (uint32_t ranges = 16; ranges <= RANGES_MOST; ranges *= 4) {
            struct loads loads;
            found(&here, count, 1, ranges, 3);
            loads_of(&here, &loads);
            cr_assert_leq(loads.copies_max, loads.copies_min + 1, "%u nodes", count);
            cr_assert_leq(loads.leads_max, loads.leads_min + 1, "%u nodes, %u ranges: %u to %u",
                count, ranges, loads.leads_min, loads.leads_max);
        }
    }
}

/* One after the other, as a cluster grows. */
Test(place, five_nodes_have_38_or_39_copies_and_12_or_13_leads)
{
    struct loads loads;
    found(&here, 1, 1, 64, 3);
    for (uint16_t number = 2; number <= 6; number++) {
        there = here;
        add(&here, number, 100, PLACE_WEIGHT_ONE);
        change(&here);
        check_all(&here);
        loads_of(&here, &loads);
        uint32_t mean = 64 * smaller(3, number) / number;
        cr_assert(loads.copies_min >= mean && loads.copies_max <= mean + 1);
        cr_assert(loads.leads_min >= 64u / number && loads.leads_max <= 64u / number + 1);
        cr_assert_eq(moves_between(&there, &here), least_moves(&there, &here));
    }
    cr_assert_eq(moves_between(&there, &here), 32, "192 copies over 6 nodes, and no other moves");
}

Test(place, the_order_in_which_nodes_are_named_does_not_matter)
{
    struct prng prng;
    prng_init(&prng, 2);
    found(&here, 17, 4, 256, 3);
    for (int round = 0; round < 20; round++) {
        found(&there, 17, 4, 256, 3);
        memset(there.at, 0, sizeof there.at);
        for (uint32_t i = 0; i < there.count; i++) {
            uint32_t j = (uint32_t)prng_below(&prng, there.count);
            struct place_node node = there.nodes[i];
            there.nodes[i] = there.nodes[j];
            there.nodes[j] = node;
        }
        /* what zones are called does not matter either */
        for (uint32_t i = 0; i < there.count; i++)
            there.nodes[i].zone = (uint16_t)(there.nodes[i].zone * 3 + 1);
        change(&there);
        check_same(&here, &there);
    }
}

/* Nodes come, go, come back, change their weight and their zone: what was good stays, and the rest moves as little as
 * it can. */
static void live(uint64_t seed, uint32_t zones, bool weighted, double moved_most)
{
    struct prng prng;
    prng_init(&prng, seed);
    uint64_t moved = 0, least = 0;
    for (int history = 0; history < 30; history++) {
        found(&here, 1, 1, 16u << prng_below(&prng, 4), 1 + (uint32_t)prng_below(&prng, 5));
        uint16_t next = 2;
        for (int step = 0; step < 40; step++) {
            there = here;
            uint32_t what = (uint32_t)prng_below(&prng, 10);
            uint32_t any = (uint32_t)prng_below(&prng, here.count);
            uint16_t weight = (uint16_t)(weighted ? 10 + prng_below(&prng, 400) : PLACE_WEIGHT_ONE);
            if (what < 5 && here.count < 30) {
                add(&here, next++, (uint16_t)(100 + prng_below(&prng, zones)), weight);
            } else if (what < 8 && here.count > 1) {
                drop(&here, any);
            } else if (what == 8) {
                here.nodes[any].weight = weight;
            } else {
                here.nodes[any].zone = (uint16_t)(100 + prng_below(&prng, zones));
            }
            change(&here);
            check_all(&here);
            if (!weighted) check_even(&here);
            moved += moves_between(&there, &here);
            bool plain = zones == 1 && !weighted;
            least += plain ? least_of_all(&there, &here) : least_moves(&there, &here);
            there = here;
            change(&there);
            check_same(&here, &there);
        }
    }
    printf("%u zones%s: %llu copies moved, at least %llu\n", zones, weighted ? ", weights" : "",
        (unsigned long long)moved, (unsigned long long)least);
    cr_assert_leq((double)moved, moved_most * (double)least);
}

Test(place, histories_without_zones_move_no_copy_too_many)
{
    live(3, 1, false, 1.0);
}

Test(place, histories_with_weights_move_no_copy_too_many)
{
    live(4, 1, true, 1.01);
}

Test(place, histories_with_zones_move_little)
{
    live(5, 3, false, 1.15);
    live(6, 7, true, 1.15);
}

Test(place, shares_follow_the_weights)
{
    struct loads loads;
    found(&here, 6, 1, 1024, 3);
    static const uint16_t weights[] = {100, 100, 200, 50, 100, 50};
    for (uint32_t i = 0; i < 6; i++)
        here.nodes[i].weight = weights[i];
    change(&here);
    loads_of(&here, &loads);
    for (uint32_t i = 0; i < 6; i++) {
        double copies = 3 * 1024 * weights[i] / 600.0, leads = 1024 * weights[i] / 600.0;
        cr_assert(loads.copies[i] > copies - 1 && loads.copies[i] < copies + 1);
        cr_assert(loads.leads[i] > leads - 1 && loads.leads[i] < leads + 1);
    }
    /* nobody can have more than everything */
    here.nodes[0].weight = PLACE_WEIGHT_MOST;
    change(&here);
    loads_of(&here, &loads);
    cr_assert_eq(loads.copies[0], 1024);
    cr_assert(loads.copies[2] >= 819 && loads.copies[2] <= 820);
}

Test(place, zones_of_unequal_size_share_what_is_not_dictated)
{
    /* one zone of 1, one of 2, one of 6: with three replicas each zone has every range once */
    struct loads loads;
    found(&here, 9, 1, 256, 3);
    static const uint16_t zones[] = {1, 2, 2, 3, 3, 3, 3, 3, 3};
    for (uint32_t i = 0; i < 9; i++)
        here.nodes[i].zone = zones[i];
    change(&here);
    check_all(&here);
    loads_of(&here, &loads);
    cr_assert_eq(loads.copies[0], 256);
    for (uint32_t i = 1; i <= 2; i++)
        cr_assert_eq(loads.copies[i], 128);
    for (uint32_t i = 3; i <= 8; i++)
        cr_assert(loads.copies[i] == 42 || loads.copies[i] == 43);
    cr_assert_leq(loads.leads_max, loads.leads_min + 1);
    /* two zones for three replicas: the single node has all, the rest is shared */
    for (uint32_t i = 1; i < 9; i++)
        here.nodes[i].zone = 2;
    change(&here);
    check_all(&here);
    loads_of(&here, &loads);
    cr_assert_eq(loads.copies[0], 256);
    for (uint32_t i = 1; i <= 8; i++)
        cr_assert_eq(loads.copies[i], 64);
}

Test(place, a_lost_node_is_taken_over_by_all_others)
{
    found(&here, 9, 1, 256, 3);
    there = here;
    drop(&there, 8);
    change(&there);
    uint32_t more[9] = {0}, moved = 0;
    for (uint32_t r = 1; r <= 256; r++) {
        for (uint32_t i = 0; i < 3; i++) {
            if (holds(&here.at[r], there.at[r].nodes[i])) continue;
            more[index_of(&there, there.at[r].nodes[i])]++;
            moved++;
        }
    }
    for (uint32_t i = 0; i < 8; i++)
        cr_expect(more[i] >= 10 && more[i] <= 11, "node %u takes %u", i + 1, more[i]);
    cr_assert_leq(moved, 86, "what it had, and nothing else");
}

Test(place, a_successor_takes_exactly_its_place)
{
    found(&here, 5, 1, 64, 3);
    there = here;
    there.nodes[2] =
        (struct place_node){.number = 77, .replaces = 3, .zone = 100, .weight = PLACE_WEIGHT_ONE};
    change(&there);
    for (uint32_t r = 0; r <= 64; r++) {
        for (uint32_t i = 0; i < 3; i++)
            cr_assert_eq(there.at[r].nodes[i], here.at[r].nodes[i] == 3 ? 77 : here.at[r].nodes[i]);
        cr_assert_eq(there.at[r].leader, here.at[r].leader == 3 ? 77 : here.at[r].leader);
    }
}

Test(place, few_leaders_change)
{
    found(&here, 3, 1, 64, 3);
    there = here;
    add(&there, 4, 100, PLACE_WEIGHT_ONE);
    change(&there);
    uint32_t changed = 0, lost = 0;
    for (uint32_t r = 1; r <= 64; r++) {
        changed += here.at[r].leader != there.at[r].leader;
        lost += !holds(&there.at[r], here.at[r].leader);
    }
    cr_assert_leq(changed, lost + 16, "%u of 64 leaders changed, %u had to", changed, lost);
}

Test(place, the_meta_group_has_three_voters_or_five_from_five_zones_on)
{
    for (uint32_t zones = 1; zones <= 7; zones++) {
        found(&here, 14, zones, 64, 1);
        check_range(&here, &here.at[0], zones >= 5 ? 5 : 3);
        /* and they stay */
        there = here;
        there.count = 0;
        for (uint32_t i = 0; i < 14; i++) {
            if (here.nodes[i].number != here.at[0].nodes[1])
                add(&there, here.nodes[i].number, here.nodes[i].zone, PLACE_WEIGHT_ONE);
        }
        change(&there);
        cr_assert_eq(there.at[0].leader, here.at[0].leader);
        for (uint32_t i = 0; i < here.at[0].count; i++)
            cr_assert(i == 1 || holds(&there.at[0], here.at[0].nodes[i]));
    }
}

Test(place, without_nodes_nobody_has_anything)
{
    found(&here, 4, 1, 16, 3);
    here.count = 0;
    change(&here);
    for (uint32_t r = 0; r <= 16; r++)
        cr_assert(here.at[r].count == 0 && here.at[r].leader == 0);
}

static double seconds(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

Test(place, the_largest_cluster_is_placed, .timeout = 600)
{
    struct loads loads;
    double began = seconds();
    found(&here, 1023, 4, PLACE_RANGES_MAX, PLACE_REPLICAS_MAX);
    double founded = seconds();
    there = here;
    add(&here, 9999, 101, PLACE_WEIGHT_ONE);
    change(&here);
    printf("%u nodes, %u ranges: %.2f s from nothing, %.2f s for one node more\n", here.count,
        here.ranges, founded - began, seconds() - founded);
    loads_of(&here, &loads);
    cr_assert(loads.copies_min == 112 && loads.copies_max == 112);
    cr_assert(loads.leads_min == 16 && loads.leads_max == 16);
    cr_assert_leq(moves_between(&there, &here), 112 * 115 / 100);
}

/* ---- the record ---- */

Test(place, the_record_is_read_back)
{
    static uint8_t bytes[1 << 16];
    found(&here, 9, 2, 64, 4);
    memset(&there, 0, sizeof there);
    size_t size = place_encode(here.at, 64, bytes);
    cr_assert_leq(size, place_encoded_max(64));
    cr_assert_eq(place_decode(bytes_of(bytes, size), 64, there.at), OK);
    there.ranges = 64;
    check_same(&here, &there);
    cr_assert_eq(place_decode(bytes_of(bytes, size), 32, there.at), ERR_CORRUPT);
    cr_assert_eq(place_decode(bytes_of(bytes, size + 1), 64, there.at), ERR_CORRUPT);
    for (size_t cut = 0; cut < size; cut++)
        cr_assert_eq(place_decode(bytes_of(bytes, cut), 64, there.at), ERR_CORRUPT);
    check_same(&here, &there);
    bytes[0] = 2;
    cr_assert_eq(place_decode(bytes_of(bytes, size), 64, there.at), ERR_MISMATCH);
}

Test(place, a_damaged_record_changes_nothing_or_is_a_placement)
{
    static uint8_t bytes[1 << 12], damaged[1 << 12];
    struct prng prng;
    prng_init(&prng, 7);
    found(&here, 5, 1, 16, 3);
    size_t size = place_encode(here.at, 16, bytes);
    for (int round = 0; round < 20000; round++) {
        memcpy(damaged, bytes, size);
        damaged[prng_below(&prng, size)] = (uint8_t)prng_next(&prng);
        there = here;
        if (place_decode(bytes_of(damaged, size), 16, there.at) != OK) {
            check_same(&here, &there);
            continue;
        }
        for (uint32_t r = 0; r <= 16; r++)
            cr_assert(holds(&there.at[r], there.at[r].leader) || there.at[r].count == 0);
    }
}

static uint32_t leads_among(uint16_t node, const uint16_t *ranges, uint32_t count)
{
    uint32_t leads = 0;
    for (uint32_t i = 0; i < count; i++)
        leads += here.at[ranges[i]].leader == node;
    return leads;
}

Test(place, ranges_with_whole_buckets_are_led_by_different_nodes)
{
    uint16_t wholes[7];
    uint32_t count = 0;
    found(&here, 3, 1, 64, 3);
    for (uint16_t id = 1; count < 6; id++) {
        if (here.at[id].leader == 1) wholes[count++] = id;
    }
    wholes[count++] = wholes[0];
    place_wholes(here.at, here.ranges, wholes, count);
    for (uint16_t node = 1; node <= 3; node++) {
        uint32_t leads = leads_among(node, wholes, count);
        cr_assert(leads == 2 || leads == 3, "node %u leads %u", node, leads);
    }
    /* so every node has its share of all leads as before */
    there = here;
    change(&here);
    place_wholes(here.at, here.ranges, wholes, count);
    cr_assert_arr_eq(here.at, there.at, sizeof here.at);
}

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/node/membership/membership_internal.h"
#include "tests/cluster/node_world.h"

/* What one process may make another do, and with which proof. Each scenario is a cluster of its own; an argument
 * chooses one. */

static void three_voters(void)
{
    world_begin();
    machine_join(&machines[1]);
    machine_join(&machines[2]);
    world_wait_voters(3);
    world_write(0, 20, 3);
}

/* A member's disk is lost, and it starts as the first node of a cluster does: the healthy ones go on, and the newcomer
 * serves nobody as long as they look for it. */
static void a_stranger_ends_nobody(void)
{
    three_voters();
    struct machine *lost = &machines[0];
    machine_stop(lost);
    machine_found(lost, 9);
    uint64_t end_ns = world_now_ns() + PATIENCE_NS;
    while (lost->node->membership.mistaken_ns == 0) {
        world_turn();
        world_give_up_after(end_ns, "nobody looks for the lost member");
    }
    if (node_serves(lost->node, 1) || node_alone(lost->node)) world_fail("the newcomer serves");
    lost->running = false; /* not asked below */
    world_write(20, 40, 3);
    world_check(40, 3);
    lost->running = true;
    if (!machines[1].running || !machines[2].running) world_fail("a healthy member has ended");
    world_end();
}

static struct join_request renewal_of(const struct machine *machine)
{
    static const char *seeds[2];
    seeds[0] = machines[0].address;
    struct join_request request = {.seeds = seeds,
        .name = "",
        .zone = "",
        .peer = machines[3].address,
        .resp = "",
        .http = "",
        .rejoin_number = machine->number,
        .incarnation = machine->starts.count + 1};
    memset(request.store_id, 77, sizeof request.store_id);
    memcpy(request.rejoin_store_id, machine->store_id, sizeof request.rejoin_store_id);
    return request;
}

static void expect_refusal(const struct join_request *request, const char *why)
{
    struct join_result result;
    enum err err = world_ask(&machines[3], request, &result);
    fprintf(stderr, "%s: %s\n", err_name(err), result.detail);
    if (err != ERR_PERMISSION || strstr(result.detail, why) == NULL)
        world_fail("the number was given, or refused for another reason");
}

/* Of three copies one is being filled, and another is damaged: the damaged one is not given up before the first is
 * whole. */
static void a_copy_is_given_up_only_if_the_others_are_whole(void)
{
    three_voters();
    struct raft *filling = &machines[2].node->host.groups[1]->raft;
    raft_set_passive(filling, true);
    machine_stop(&machines[1]);
    world_wait(5000); /* until the others see that it is gone, and have said what they have */
    struct join_request request = renewal_of(&machines[1]);
    expect_refusal(&request, "no majority");
    raft_set_passive(filling, false);
    world_wait(2500);
    struct join_result result;
    request.store_id[0]++; /* the joiner then ignores late refusals of the first request */
    if (world_ask(&machines[3], &request, &result) != OK) world_fail(result.detail);
    world_end();
}

static bool has_started(const struct machine *machine)
{
    const struct member *member =
        members_by_number(&machines[0].node->membership.table, machine->number);
    return member != NULL && member->joined;
}

/* Two of three members lose their disks before they have got a copy of anything: the third has all, and lets others in
 * their places. */
static void members_without_copies_are_given_up(void)
{
    world_begin();
    world_write(0, 20, 1);
    for (int i = 1; i <= 2; i++) {
        machine_join(&machines[i]);
        while (!has_started(&machines[i]))
            world_turn();
        machine_stop(&machines[i]);
    }
    world_wait_voters(1);
    for (int i = 1; i <= 2; i++) {
        while (membership_looks_alive(machines[0].node, machines[i].number))
            world_turn();
    }
    for (int i = 1; i <= 2; i++) {
        struct join_request request = renewal_of(&machines[i]);
        struct join_result result;
        request.store_id[0] = (uint8_t)i;
        if (world_ask(&machines[3], &request, &result) != OK) world_fail(result.detail);
    }
    world_check(20, 1);
    world_end();
}

/* A damaged copy of a running member's folder must not take that member's place. */
static void a_running_member_is_not_replaced_by_its_copy(void)
{
    three_voters();
    world_wait(1500);
    struct join_request request = renewal_of(&machines[1]);
    expect_refusal(&request, "is running");
    world_end();
}

static bool is_mended(const struct machine *machine)
{
    return copy_is_whole(machine->node->host.groups[1]);
}

/* Two of three copies have a damaged value each, and the third is away: the range is served, and mended when the third
 * is back. */
static void damaged_copies_serve_until_another_is_whole(void)
{
    three_voters();
    machine_stop(&machines[2]);
    world_wait(2500);
    for (int i = 0; i < 2; i++) {
        machines[i].node->host.groups[1]->damage = DAMAGE_RANGE;
        /* both act in the next turn, before either can hear of the other's damage */
        machines[i].node->mend.due_ns = machines[i].next_tick_ns = 0;
    }
    world_wait(8000); /* time for each to lead, and to hand over to the other */
    for (int i = 0; i < 2; i++) {
        if (machines[i].node->host.groups[1]->damage != DAMAGE_RANGE)
            world_fail("a copy was given up, and no other is whole");
    }
    world_write(20, 40, 2);
    world_check(40, 2);
    machine_restart(&machines[2]);
    uint64_t end_ns = world_now_ns() + PATIENCE_NS;
    while (!is_mended(&machines[0]) || !is_mended(&machines[1])) {
        world_turn();
        world_give_up_after(end_ns, "the damaged copies are not fetched anew");
    }
    world_check(40, 3);
    world_end();
}

/* ---- values that are damaged in the store ---- */

static void note_done(void *ctx, enum err err)
{
    if (err != OK) world_fail("a checkpoint failed");
    *(bool *)ctx = true;
}

static void bring_into_store(struct machine *machine)
{
    bool done = false;
    engine_checkpoint(node_engine(machine->node), note_done, &done);
    while (!done)
        world_turn();
}

/* Flips a bit of the value wherever the file has it, in pages that are free by now, too. */
static void damage_value(const struct machine *machine, int number)
{
    enum { HEADER = 12 };
    char path[200], key[32], value[32];
    snprintf(path, sizeof path, "%s/data.mdb", machine->db);
    size_t key_size = (size_t)snprintf(key, sizeof key, "key:%d", number);
    size_t value_size = (size_t)snprintf(value, sizeof value, "value:%d", number);
    FILE *file = fopen(path, "r+b");
    if (file == NULL || fseek(file, 0, SEEK_END) != 0) world_fail(path);
    size_t size = (size_t)ftell(file);
    char *bytes = malloc(size);
    rewind(file);
    if (bytes == NULL || fread(bytes, 1, size, file) != size) world_fail(path);
    int places = 0;
    for (size_t at = 0; at + key_size + HEADER + value_size <= size; at++) {
        char *found = bytes + at + key_size + HEADER;
        if (memcmp(bytes + at, key, key_size) != 0 || memcmp(found, value, value_size) != 0)
            continue;
        found[0] ^= 1;
        places++;
    }
    rewind(file);
    if (places == 0 || fwrite(bytes, 1, size, file) != size) world_fail("the value is not there");
    free(bytes);
    fclose(file);
}

static bool all_mended(uint16_t range)
{
    struct damage_place place;
    for (int i = 0; i < 3; i++) {
        const struct node *node = machines[i].node;
        if (engine_damaged(node->host.engine, 0, &place) ||
            !copy_is_whole(node->host.groups[range]))
            return false;
    }
    return true;
}

/* Each of the three nodes loses those of three values of one range whose numbers are given: bit 0 for the first. */
static void lose_and_mend(const uint8_t lost[3])
{
    three_voters();
    int numbers[3], count = 0;
    for (int i = 10; i < 20 && count < 3; i++) {
        char key[32];
        snprintf(key, sizeof key, "key:%d", i);
        if (node_range_of(machines[0].node, 0, bytes_of_text(key)) == 1) numbers[count++] = i;
    }
    if (count < 3) world_fail("range 1 has too few keys");
    world_wait(500); /* until the followers have applied all */
    for (int i = 0; i < 3; i++)
        bring_into_store(&machines[i]);
    for (int i = 0; i < 3; i++)
        machine_stop(&machines[i]);
    for (int i = 0; i < 9; i++) {
        if ((lost[i / 3] >> i % 3 & 1) != 0) damage_value(&machines[i / 3], numbers[i % 3]);
    }
    for (int i = 0; i < 3; i++)
        machine_restart(&machines[i]);
    struct damage_place place;
    for (int i = 0; i < 3; i++) {
        if (!engine_damaged(machines[i].node->host.engine, 0, &place))
            world_fail("nothing is damaged");
    }
    uint64_t end_ns = world_now_ns() + PATIENCE_NS;
    while (!all_mended(1)) {
        world_turn();
        world_give_up_after(end_ns, "the damaged values are not mended");
    }
    world_check(20, 3);
    for (int i = 0; i < 9; i++) {
        char key[32], expected[32];
        snprintf(key, sizeof key, "key:%d", numbers[i % 3]);
        size_t size = (size_t)snprintf(expected, sizeof expected, "value:%d", numbers[i % 3]);
        struct value value;
        if (node_get(machines[i / 3].node, NODE_COMMITTED, 0, bytes_of_text(key), &value) != OK ||
            !bytes_equal(value.bytes, bytes_of(expected, size)))
            world_fail("a replica has not the value");
    }
    world_end();
}

static void no_copy_is_whole(void)
{
    lose_and_mend((const uint8_t[3]){1, 2, 4});
}

/* Whoever leads lacks what another needs: all have to lead once. */
static void each_value_is_left_once(void)
{
    lose_and_mend((const uint8_t[3]){3, 6, 5});
}

int main(int count, char **arguments)
{
    static const struct world_scenario scenarios[] = {{"stranger", a_stranger_ends_nobody},
        {"whole", a_copy_is_given_up_only_if_the_others_are_whole},
        {"newcomers", members_without_copies_are_given_up},
        {"damaged", damaged_copies_serve_until_another_is_whole}, {"values", no_copy_is_whole},
        {"once", each_value_is_left_once}, {"copy", a_running_member_is_not_replaced_by_its_copy},
        {0}};
    world_main(scenarios, count > 1 ? arguments[1] : NULL);
    return 0;
}

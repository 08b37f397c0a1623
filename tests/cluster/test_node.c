#include "cluster/node/membership/membership.h"
#include "tests/cluster/node_world.h"

#include <stdio.h>

#include "cluster/node/backup/backup.h"
#include "storage/archive/backup.h"

/* The driver over the real log, store and network: a cluster's life from one node to four. */

enum { KEYS = 300 };

/* Every node knows of each one what that one said; one of them has said nothing. */
static void check_loads(int silent)
{
    for (int i = 0; i < 3; i++) {
        struct node_load load = {.disk_total = 100, .disk_free = 10 + (uint64_t)i, .p99_us = 7};
        struct node_busy busy = {.bucket = 7, .reads = 10 + (uint32_t)i, .writes = 1};
        load.hints = 5;
        if (i == silent) continue;
        node_set_load(machines[i].node, &load);
        node_set_busy(machines[i].node, &busy, 1);
    }
    world_wait(2500);
    for (int i = 0; i < 3; i++) {
        struct node_member members[NODE_MEMBERS_MAX];
        uint32_t count = node_members(machines[i].node, members, NODE_MEMBERS_MAX);
        if (count != 3) world_fail("three members");
        for (uint32_t m = 0; m < count; m++) {
            const struct node_load *load = &members[m].load;
            bool said = members[m].number != machines[silent].number;
            if (load->disk_total != (said ? 100u : 0u)) world_fail("a member's load");
            if (said && (load->disk_free < 10 || load->disk_free > 12 || load->p99_us != 7))
                world_fail("what a member said of itself");
        }
        struct node_busy sum = node_busy(machines[i].node, 7);
        if (sum.reads != 23u - (uint32_t)silent || sum.writes != 2 || sum.errors != 0 ||
            node_busy(machines[i].node, 6).reads != 0)
            world_fail("what all clients do in a bucket");
        if (node_hints(machines[i].node) != 10) world_fail("what replicas have not confirmed");
    }
}

/* While others write: the leaders read and compress in threads of their own. */
static void take_backup(struct machine *machine, uint64_t least)
{
    struct node_backup *backup;
    struct backup_check check = {0};
    static uint8_t bytes[100000];
    size_t size = 0;
    int written = 0;
    if (node_backup_open(machine->node, BACKUP_WHOLE, &backup) != OK)
        world_fail("no backup begins");
    enum err err = ERR_AGAIN;
    while (err == OK || err == ERR_AGAIN) {
        if (written < 100) world_write(written, written + 1, 3);
        written++;
        world_turn();
        err = node_backup_state(backup);
        if (err == OK) err = node_backup_read(backup, bytes, sizeof bytes, &size);
        if (err == OK && backup_check_take(&check, bytes_of(bytes, size)) != OK)
            world_fail(check.detail);
    }
    if (err != ERR_NOT_FOUND) world_fail(node_backup_reason(backup));
    if (!check.complete || check.entries < least) world_fail("a backup lacks something");
    node_backup_close(backup);
    backup_check_deinit(&check);
}

int main(void)
{
    world_begin();
    world_write(0, 100, 1);
    fprintf(stderr, "one node writes\n");
    machine_join(&machines[1]);
    machine_join(&machines[2]);
    world_wait_voters(3);
    fprintf(stderr, "three voters\n");
    check_loads(1);
    fprintf(stderr, "each knows how the others are doing\n");
    world_write(100, KEYS, 3);
    world_check(KEYS, 3);
    fprintf(stderr, "written and read everywhere\n");
    for (int i = 0; i < 6; i++)
        take_backup(&machines[i % 3], KEYS);
    fprintf(stderr, "backups through each node\n");
    machine_stop(&machines[0]);
    world_write(KEYS, KEYS + 50, 3);
    world_check(KEYS + 50, 3);
    fprintf(stderr, "two of three go on\n");
    machine_restart(&machines[0]);
    world_check(KEYS + 50, 3);
    for (int i = 0; i < 3; i++)
        machine_stop(&machines[i]);
    for (int i = 0; i < 3; i++)
        machine_restart(&machines[i]);
    world_check(KEYS + 50, 3);
    fprintf(stderr, "all there after a stop of all\n");
    machine_join(&machines[3]);
    world_write(KEYS + 50, KEYS + 100, 4);
    world_check(KEYS + 100, 4);
    world_show();
    world_end();
    return 0;
}

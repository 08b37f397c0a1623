#ifndef TESTS_CLUSTER_DRIVER_WORLD_H
#define TESTS_CLUSTER_DRIVER_WORLD_H

#include "cluster/node/node_internal.h"
#include "sim/sim_clock.h"
#include "sim/sim_disk.h"
#include "sim/sim_kv.h"
#include "tests/cluster/played_net.h"

/* One driver over a simulated clock, disk and store; the test plays its peers. Time passes and messages arrive only
 * when the test says so. */

enum { SELF_LEADS = 1, PEERS = 3, MILLISECOND = 1000000, SLOT_SIZE = 64 * 1024 };

struct driver_world {
    struct sim_clock clock;
    struct sim_disk *disk;
    struct sim_kv_world *stores;
    char folder[SIM_KV_FOLDER];
    struct io io;
    struct node *node;
    struct played_net net;
    struct buffer
        sent[PEERS + 1]; /* messages to each peer that nobody has answered; 0: to an address */
    uint32_t packed_frames; /* that the node has sent; `sent` has them unpacked */
    bool silent[PEERS + 1]; /* does not answer by itself */
    uint64_t has[PEERS + 1]; /* the end of the peer's log */
    uint16_t ranges; /* 0: one */
    uint32_t bucket_numbers; /* node_config has it, and the next */
    const struct release *release;
    struct kv_ops kv; /* without a name: sim_kv */
};
extern struct driver_world world;

/* Opens the node on an empty folder; SELF_LEADS: it founds the cluster. */
void begin(uint16_t number, bool leases);
void end(void);
/* Stops it without a checkpoint, and starts it again. */
void restart(void);
/* Its replica of range 1. */
struct group *group(void);
/* Time passes and the disk works, but the node has no turn. */
void pass(uint64_t ms);
/* A message arrives at once; deliver(): about range 1. */
void deliver_to(uint16_t range, uint16_t from, uint16_t type, struct bytes head, struct bytes body);
void deliver(uint16_t from, uint16_t type, struct bytes head, struct bytes body);
void say(uint16_t from, struct raft_message message);
/* One turn of the loop; the peers that are not silent answer what they were sent. */
void turn(void);
/* Turns until nothing changes any more, without time. */
void settle(void);
/* Makes a checkpoint of all that is applied. */
void checkpoint(void);
/* Ends the one that the store itself has begun, if any. */
void end_checkpoint(void);
/* Turns and ticks for so long. */
void run(uint64_t ms);
/* The peer was sent such a message, and has not answered; raft_type: of a WIRE_RAFT. */
bool has_sent(uint16_t peer, uint16_t type, uint8_t raft_type);
/* Waits until the node leads range 1, where it is alone at first. */
void lead(void);
void add_voter(uint16_t number);
/* This node leads range 1 with peers 2 and 3. */
void begin_as_leader(bool leases);
ticket_t put(const char *key, size_t size);
/* Peers 2 and 3 do not answer by themselves. */
void silence(bool silent);

#endif

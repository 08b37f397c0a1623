#ifndef TESTS_CLUSTER_NODE_WORLD_H
#define TESTS_CLUSTER_NODE_WORLD_H

#include "cluster/node/membership/join.h"
#include "cluster/node/node.h"
#include "cluster/node/rpc/request.h"

/* Nodes of one process over the real log, store and network, each with its own folder, turned in a ring. The first has
 * founded the cluster. Whatever goes wrong ends the test. */

enum { NODES = 4, RANGES = 4 };
#define PATIENCE_NS UINT64_C(60000000000) /* a wait for an event has this long */

struct machine {
    char folder[128], db[160], wal[160], address[64];
    struct io io;
    struct node *node;
    bool running;
    bool may_end; /* node_poll() may fail: the machine stops then, and `result` says how */
    enum err result;
    uint16_t number;
    struct start_history starts, copied;
    uint64_t next_tick_ns;
    uint8_t cluster_id[16], store_id[16];
    struct join_result joined;
    const char *hints[2]; /* where another member may be */
    const struct release *release; /* its program's; NULL: as built */
    uint16_t prepared; /* its folder is, for this level */
    char refusal[400]; /* why it did not open, or ended */
    bool grows; /* its messages have a further field */
    enum err (*send)(void *ctx, uint16_t node, enum net_lane lane, struct bytes frame);
};
extern struct machine machines[NODES];

/* Of all machines, from the next world_begin() on. */
struct world_programs {
    const struct release *release;
    bool grow;
};
extern struct world_programs world_programs;

void world_begin(void);
void world_end(void);
_Noreturn void world_fail(const char *what);
uint64_t world_now_ns(void);
/* Fails the test if `end_ns` has passed. */
void world_give_up_after(uint64_t end_ns, const char *what);
/* One turn of every node that runs. */
void world_turn(void);
void world_wait(uint32_t ms);
/* A machine without a node asks to join, until it is answered. */
enum err world_ask(
    struct machine *machine, const struct join_request *request, struct join_result *result_out);

void machine_start(struct machine *machine, bool create, bool joined);
void machine_stop(struct machine *machine);
/* If it may end, it may also not open: `result`. */
void machine_restart(struct machine *machine);
void machine_join(struct machine *machine);
/* Keeps a copy of a stopped machine's folder, and puts it back in its place. */
void machine_copy(struct machine *machine);
void machine_roll_back(struct machine *machine);
/* Starts with an empty folder, as the first node of a cluster `id`. */
void machine_found(struct machine *machine, uint8_t id);

struct operation {
    struct node_request request;
    bool done;
    enum node_outcome outcome;
    char reply[200];
};
/* 'S': sets the key; 'G': gets it. Until there is an outcome. */
struct operation world_run(struct machine *machine, char what, const char *key, const char *value);
/* Keys from..to - 1 through the first `nodes` machines. */
void world_write(int from, int to, int nodes);
void world_check(int count, int nodes);
/* Every range has that many voters. */
void world_wait_voters(uint32_t wanted);
void world_show(void);

struct world_scenario {
    const char *name; /* NULL: the end of the list */
    void (*run)(void);
};
/* Runs all of them, or the one of that name. */
void world_main(const struct world_scenario *scenarios, const char *only);

#endif

#ifndef SIM_SIM_CLUSTER_H
#define SIM_SIM_CLUSTER_H

#include "sim/sim.h"
#include "sim/sim_net.h"

/* The deterministic simulator of a cluster: several shipped nodes, each with its own clocks, disk
 * and bottom store, over one simulated network. One seed decides everything; the same seed gives
 * the same trace hash.
 *
 * A run has three parts. Set-up: one machine starts a cluster, the others join. Chaos: clients work
 * on any node while faults of the scenario begin and end. Then all faults end, and these must
 * hold: every range has a leader and takes a write within SIM_HEALED_MS, every replica catches
 * up, all replicas have the same content, and the clients' histories, the last reads included, are
 * linearizable.
 *
 * Checked all the time: no term of a range has two leaders; a node's commit and applied index do
 * not go back while it runs; damage is reported and never answered; a node stops itself only for a
 * reason that was injected.
 *
 * Damage (bit rot, wiped disks) is kept to a minority of the voters at a time, so that what was
 * acknowledged can be repaired; crashes, power cuts and cuts of the network may hit everybody at
 * once. */

/* Faults, each with a counter, so that a campaign can show that each one fired. */
#define SIM_FAULT_MAP(X)                                                                           \
    X(LOSS, "messages lost at random")                                                             \
    X(DELAY, "messages delayed by up to seconds")                                                  \
    X(DUPLICATE, "frames repeated below the transport")                                            \
    X(RESET, "connections reset")                                                                  \
    X(ONE_WAY, "one-way cuts")                                                                     \
    X(PARTITION, "partitions in two")                                                              \
    X(ISOLATE, "machines cut off")                                                                 \
    X(KILL, "processes killed")                                                                    \
    X(POWER, "power cuts")                                                                         \
    X(TORN, "power cuts within a write")                                                           \
    X(ALL_DOWN, "power cuts of all machines at once")                                              \
    X(PAUSE, "processes paused")                                                                   \
    X(SLOW_DISK, "slow disks")                                                                     \
    X(FULL, "full disks")                                                                          \
    X(EIO, "failing log writes")                                                                   \
    X(STORE, "failing commits of the bottom store")                                                \
    X(ROT_LOG, "flipped bits in a log")                                                            \
    X(ROT_STORE, "flipped bits in a bottom store")                                                 \
    X(WIPE, "disks lost and machines replaced")                                                    \
    X(JUMP, "jumps of a wall clock")                                                               \
    X(DRIFT, "changes of a clock's rate")                                                          \
    X(JOIN, "nodes that joined")                                                                   \
    X(REMOVE, "members removed")                                                                   \
    X(TRANSFER, "leader transfers")                                                                \
    X(STOP, "clean stops")                                                                         \
    X(FREEZE, "processes frozen for 5 to 60 s")                                                    \
    X(FREEZE_INSIDE, "processes frozen within a turn")                                             \
    X(LOST_DATA, "folders with nothing but their identity")                                        \
    X(LOST_LOG, "lost logs")                                                                       \
    X(LOST_END, "lost ends of logs")                                                               \
    X(LOST_STORE, "lost bottom stores")                                                            \
    X(ROLLBACK, "folders put back to an older copy")                                               \
    X(UNREADABLE, "starts that cannot read all of their log")                                      \
    X(STAYS_FULL, "disks full for long, also over restarts")                                       \
    X(SLOW_SYNC, "disks whose syncs take up to 3 s")                                               \
    X(AHEAD, "wall clocks ahead for a while, then set right")                                      \
    X(LATE, "restarts with a late wall clock")                                                     \
    X(REPLICAS, "changes of the number of replicas")                                               \
    X(WRONG_ADDRESS, "joins with an address that nobody reaches")                                  \
    X(ABANDONED_JOIN, "nodes that were admitted and never started")                                \
    X(SLOW_JOIN, "nodes that started long after their admission")

#define SIM_FAULT_ENUM(name, text) SIM_FAULT_##name,
enum sim_fault { SIM_FAULT_MAP(SIM_FAULT_ENUM) SIM_FAULTS };

/* What the system was seen doing. */
#define SIM_SEEN_MAP(X)                                                                            \
    X(ELECTIONS, "elections")                                                                      \
    X(SNAPSHOTS, "snapshots received")                                                             \
    X(LOG_CATCH_UPS, "catch-ups from the log on disk")                                             \
    X(TABLE_COPIES, "copies of the member table taken")                                            \
    X(CONFIG_CHANGES, "changes of configurations")                                                 \
    X(FORWARDED, "requests forwarded")                                                             \
    X(RESENT, "writes that their node sent again")                                                 \
    X(REPEATED, "of them answered from a receipt")                                                 \
    X(CHECKPOINTS, "checkpoints")                                                                  \
    X(DIVERGENCES, "divergences found by hashes")                                                  \
    X(REPAIRS, "repairs")                                                                          \
    X(DAMAGED_STARTS, "starts that found damage")                                                  \
    X(TORN_TAILS, "torn tails")                                                                    \
    X(STOPS, "nodes that stopped for lost durability")                                             \
    X(OPERATIONS, "client operations")                                                             \
    X(ACKNOWLEDGED, "acknowledged")                                                                \
    X(UNKNOWN, "of unknown outcome")                                                               \
    X(REFUSED, "certainly not applied")                                                            \
    X(FRAMES, "frames delivered")                                                                  \
    X(FRAMES_LOST, "frames lost")                                                                  \
    X(FILTERED, "duplicates filtered")                                                             \
    X(OVERTAKEN, "frames overtaken by another lane")                                               \
    X(STALLS, "connections stalled")                                                               \
    X(LANE_FULL, "sends refused for a full lane")                                                  \
    X(LEASES, "runs with leases")                                                                  \
    X(KEYS, "keys whose history was judged")                                                       \
    X(GAVE_UP, "keys whose history was too hard to judge")                                         \
    X(ALIVE, "reads of a key that has yet to expire")                                              \
    X(EXPIRED, "reads of a key that had expired")                                                  \
    X(NO_ROOM, "writes refused for want of room")                                                  \
    X(MANY_RANGES, "runs with 8 to 64 ranges")                                                     \
    X(SPREAD, "operations over several ranges")                                                    \
    X(TRANSACTIONS, "transactions done")                                                           \
    X(CHANGED, "transactions not done because a watched key had changed")                          \
    X(AGAIN, "operations sent again until their outcome was known")                                \
    X(ECHOES, "operations sent again although they were answered")                                 \
    X(COMPARED, "writes done because a key had the version asked for")                             \
    X(NOT_COMPARED, "writes not done because it had another one")                                  \
    X(PAGES, "pages of keys")                                                                      \
    X(WALKS, "walks over all keys")                                                                \
    X(BACKUPS, "backups")                                                                          \
    X(NO_BACKUPS, "backups that were given up")                                                    \
    X(LOG_RESTORES, "restores to a point of the log")                                              \
    X(RESTORES, "restores")                                                                        \
    X(LOOKED, "looks for keys while they were restored")                                           \
    X(RIGHTS, "rights to keys given")                                                              \
    X(OWNED, "commands that did not get the right to a key in time")                               \
    X(FENCED, "commands refused for an old epoch")                                                 \
    X(QUORUM, "reads and writes by quorum")                                                        \
    X(FAST, "reads by quorum in one round")                                                        \
    X(JOBS, "submitted jobs that ended")                                                           \
    X(ORDERED, "answers that followed from their client's earlier commands")                       \
    X(SERIES, "series of jobs that ran in their order")                                            \
    X(MERGES, "reads and writes of keys that merge")                                               \
    X(FORGOTTEN, "deletions that all replicas have forgotten")                                     \
    X(BUCKETS, "buckets made, used and dropped")                                                   \
    X(COLLECTED, "commands about collections whose answers were known")                            \
    X(LARGE, "collections that became large")                                                      \
    X(MARKERS, "markers that were checked")                                                        \
    X(UNMARKED, "records found while their store was being marked")                                \
    X(RUN_ENTRIES, "entries of sorted runs that were merged")                                      \
    X(WOKEN, "elements given to workers that had waited")                                          \
    X(SHARED, "series of pipelined commands in one transaction")                                   \
    X(FOLLOWER_READS, "reads that ran after a ReadIndex round of their own node")                  \
    X(PHASE_READS, "reads that ran in a read phase")                                               \
    X(SERIALIZED, "list-append transactions that committed")                                       \
    X(EVICTED, "keys that were evicted")                                                           \
    X(REGROUPINGS, "attempts to regroup a bucket")                                                 \
    X(SELF_GATHERS, "of them begun by a command or a join")                                        \
    X(CLOSINGS, "closings of a bucket")                                                            \
    X(GATHERS, "buckets gathered")                                                                 \
    X(SPREADS, "buckets spread")                                                                   \
    X(SPANNING, "transactions with keys of several hash slots")                                    \
    X(IN_ORDER, "reads behind a later write of the same pipeline")                                 \
    X(MESSAGES, "messages that subscribers received")                                              \
    X(CHANGES, "changes that watchers were told")                                                  \
    X(RESUMED, "watches that were resumed")                                                        \
    X(RESETS, "watches that were reset")                                                           \
    X(USERS, "changes of users that were acknowledged")                                            \
    X(EDITS, "predicted replies about documents and filters") \
    X(EARLY_EDITS, "writes of them refused before an upgrade") \
    X(SEARCHES, "searches that agreed with the model")                                             \
    X(INNER_SEARCHES, "the same within transactions")                                              \
    X(OUTDATED_CENSUSES, "searches that a change overtook")                                        \
    X(INDEX_CHECKS, "indexes compared with their documents")                                       \
    X(BACKFILLS, "of them during a backfill")                                                      \
    X(SEGMENTS, "segments of indexes")                                                             \
    X(SEGMENT_MERGES, "of them merged")                                                            \
    X(INDEX_MOVES, "moves of indexes to another slot")                                             \
    X(RISES, "members that went on to a new level after upgrades")

#define SIM_SEEN_ENUM(name, text) SIM_SEEN_##name,
enum sim_seen { SIM_SEEN_MAP(SIM_SEEN_ENUM) SIM_SEEN };

enum {
    SIM_HEALED_MS = 10000, /* a write to every range commits within this after the last fault */
    SIM_CONVERGED_MS = 120000, /* all replicas are whole within this */
};

struct sim_cluster_options {
    uint64_t seed;
    uint32_t nodes; /* 3..7 */
    uint64_t ticks; /* of 10 ms, with faults */
    const char *scenario; /* NULL: drawn from the seed */
    bool spread; /* the databases begin spread, whatever scenario and seed would do */
    int verbose;
};

struct sim_cluster_result {
    enum sim_outcome outcome;
    const char *scenario;
    uint64_t trace_hash;
    uint64_t simulated_ms;
    uint64_t events; /* turns of nodes */
    char detail[512]; /* what was violated */
    uint64_t faults[SIM_FAULTS];
    uint64_t seen[SIM_SEEN];
};

/* Runs one seed and fills *result. */
void sim_cluster_run(const struct sim_cluster_options *options, struct sim_cluster_result *result);
/* Names of the scenarios, ending with NULL. */
const char *const *sim_cluster_scenarios(void);
/* The texts above. */
const char *sim_fault_text(enum sim_fault fault);
const char *sim_seen_text(enum sim_seen seen);

#endif

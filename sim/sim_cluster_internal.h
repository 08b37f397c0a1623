#ifndef SIM_SIM_CLUSTER_INTERNAL_H
#define SIM_SIM_CLUSTER_INTERNAL_H

#include "base/check.h"
#include "base/prng.h"
#include "base/units.h"
#include "cluster/node/membership/join.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/node.h"
#include "exec/dispatch/op.h"
#include "sim/sim_clock.h"
#include "sim/sim_cluster.h"
#include "sim/sim_disk.h"
#include "sim/sim_kv.h"
#include "storage/archive/backup_format.h"

/* What the files of the cluster simulator share; nobody else includes this. */

enum {
    MACHINES_MAX = 10,
    RANGES_MAX = 64,
    GROUPS_MAX = RANGES_MAX + 1,
    TICK_NS = 10 * MILLISECOND,
    SLOT_SIZE = 64 * 1024,
};

#define SIM_WRONG_ADDRESS "10.0.0.15:7381" /* no machine has it */

enum machine_state {
    MACHINE_EMPTY, /* no folder: may join */
    MACHINE_JOINING,
    MACHINE_RUNNING,
    MACHINE_STOPPING, /* hands over, then stops cleanly */
    MACHINE_DOWN, /* has a folder, no process */
    MACHINE_DAMAGED, /* refused to start: to be replaced */
};

/* What the monitor remembers of a group on one machine while its process lives. */
struct watched {
    uint16_t leader; /* 0: it knows none */
    uint64_t term, applied, committed;
    uint64_t serves_ns; /* answers since then, by the machine's monotonic clock; 0: does not */
};

/* What somebody kept of a machine's folder. */
struct folder_copy {
    struct sim_disk *disk; /* NULL: nothing */
    char store[16];
    uint8_t store_id[16];
    struct start_history starts;
};

struct machine {
    struct sim_cluster *cluster;
    unsigned index;
    enum machine_state state;
    struct sim_disk *disk;
    struct sim_clock clock;
    struct io io;
    char store[16], folder[SIM_KV_FOLDER];
    char peer_address[24], resp_address[24], http_address[24];

    /* the identity file */
    uint8_t cluster_id[16], store_id[16];
    uint16_t number; /* 0: none yet */
    struct start_history starts;
    char name[64];
    uint32_t ranges, replicas;
    struct join_peer peers[JOIN_PEERS_MAX];
    uint32_t peer_count;
    struct buffer table_copy; /* as server/table_file.c has saved it */
    bool made; /* the folder served once, and says so: it is not new any more */
    bool founder; /* starts the cluster */
    bool leases;

    struct node *node;
    const struct release *release; /* its program's */
    uint16_t level; /* of the cluster, as it knows */
    uint64_t stamps_returned_ns; /* when its process last set its stamps back, */
    uint64_t stamp_returns; /* and how often it has */
    void (*told)(
        void *ctx, uint16_t from, struct bytes message); /* as op_configure_node() sets it */
    uint32_t told_in_turn;
    struct op_host op;
    struct client_pool pool; /* of runs in which small RPCs count as large */
    struct pool_entry hog; /* first in its queue, at times */
    struct clock work; /* of operations, where they take time: */
    uint64_t worked_ns;
    struct connection *gone; /* clients that have left: the node does not know it yet */
    struct list readers; /* connections that wait for a read phase */
    bool has_answers; /* for its clients, perhaps */
    bool lacks_room; /* a client's command waits for some */
    bool has_arrivals; /* clients have sent something while it slept */
    bool open; /* to clients */
    struct join join;
    bool replacing; /* joins in the place of a dead member of its name */
    uint64_t give_up_ns; /* of a join with SIM_WRONG_ADDRESS; 0: its address is right */
    uint64_t next_tick_ns, poll_ns, restart_ns, paused_until_ns, stop_by_ns;
    uint64_t paused_ns, woke_ns; /* its last pause began, and ended */
    bool in_turn;
    /* its clocks when its turn began */
    uint64_t turn_ns;
    int64_t turn_wall_ms;
    /* It freezes within a turn, after so many looks at the clock or (freeze_evaluated) evaluations; 0: not planned. */
    uint32_t freeze_in;
    bool freeze_evaluated;
    uint64_t freeze_ns; /* for how long */
    /* A command has run, and its transaction is still open: the place for faults within one. */
    void (*ran)(struct machine *machine, const struct call *call);
    bool dies; /* at the end of this turn, having sent part of a transaction */
    bool frozen; /* within a turn: its stack is below the one that goes on */
    bool excused; /* an error may come from what was injected */
    bool tainted; /* its data is damaged or lost: until the cluster is whole again */
    bool silent_damage; /* a stored value of it was damaged some time */
    bool outdated; /* its folder was put back to an older copy: others may refuse it for good */
    bool unreadable; /* a part of its log cannot be read at the next start, and later again */
    bool removing, removed; /* as the operator sees it */
    bool removal_asked; /* some time: an answer that never came may still have been obeyed */
    bool leaves; /* it stops because it was removed, */
    uint64_t left_ns; /* and has said so then; 0: not yet */
    uint64_t handed_over_ns; /* it stops, and leads nothing since then; 0: it does */
    struct watched watched[GROUPS_MAX];
    const char *seeds[MACHINES_MAX + 1];
    struct folder_copy copy;
};

struct scenario {
    const char *name;
    /* per million and tick: a fault of the kind begins; 0: never */
    uint32_t rates[SIM_FAULTS];
    bool expiry; /* clients also write keys that expire */
    bool many_ranges;
    bool walks; /* clients also ask for all keys */
    bool backups; /* of the cluster, again and again */
    bool ships_log; /* and a continuous one beside them */
    bool restores; /* the backup of another cluster is restored into this one */
    bool owned; /* clients also use a directory bucket */
    bool quorum; /* clients also use a bucket of mode quorum */
    bool voters_stay; /* every member has all ranges, and nobody takes its place */
    bool gossip; /* clients also use a bucket of mode gossip */
    bool jobs; /* clients also have programs do what they want */
    bool lua; /* or scripts, some of which fail half way */
    bool tenants; /* others make and drop buckets */
    bool collectors; /* others use hashes, lists, sets and sorted sets */
    bool streams; /* the collectors use streams instead */
    const struct actor_kind *actors; /* further clients (sim/sim_actor.h); NULL: none */
    bool workers; /* others push to a list, and wait for its elements */
    bool brittle; /* connections break when they are used, with requests under way */
    bool watchers; /* others write to a prefix, and watch it */
    bool operators; /* others change users */
    bool quotas; /* the older program has quotas, and counts as 0.7.0 does */
    uint16_t regrouped; /* a set of numbered buckets, which an operator regroups in some runs */
    bool
        spans; /* transactions use keys of any ranges, so their bucket gathers itself in every run */
    bool gathered; /* the databases begin gathered in every run */
    bool grows; /* the first machine serves alone for a while, and no operator regroups */
    bool long_commands; /* some writes keep their machine busy for seconds */
    bool slow_turns; /* the event loop of the first machine runs only about three times a second */
    bool large; /* transactions take many entries, and collectors edit strings in pages */
    bool documents; /* JSON documents and Bloom filters are edited, in some runs during an upgrade */
    bool planned; /* no command may fail: at most one process is away, and nothing else is wrong */
};

struct nemesis {
    struct prng prng;
    struct sim_net_weather weather;
    uint64_t weather_until_ns[4];
    uint64_t cut_until_ns, slow_until_ns[MACHINES_MAX], full_until_ns[MACHINES_MAX];
    bool stays_full[MACHINES_MAX]; /* until then, whether a process runs or not */
    uint64_t ahead_until_ns[MACHINES_MAX];
    int64_t ahead_ms[MACHINES_MAX]; /* what its wall clock is set back by then */
    int64_t ahead_most_ns[MACHINES_MAX]; /* the latest time that it has ever said */
    uint64_t burst_until_ns; /* faults are much more frequent until then */
    uint64_t crashed_ns; /* when it last killed a process, or cut its power */
    struct scenario scenario;
};

struct admin {
    struct node_request request;
    bool busy;
    unsigned via, target;
    enum node_admin what;
};

struct monitor {
    /* who was seen to lead a group in a term: a table by hash of both */
    struct led {
        uint64_t term;
        uint16_t group, leader;
    } *led;
    size_t led_count, led_capacity;
    bool made; /* all ranges had all their replicas once */
    unsigned troubled; /* a set of machines */
    uint64_t troubled_ns; /* since then it is those */
    uint64_t unwell_ns[MACHINES_MAX]; /* each was among them last */
};

/* sim_master.c */
struct masters {
    uint16_t number; /* of the newest master that any node has named, */
    uint64_t epoch, since_ns;
    uint64_t resets;
    struct master_seen {
        uint16_t number;
        uint64_t boot; /* these two identify the process; an older copy repeats the count of starts */
        uint64_t epoch, turn_ns, troubled_ns;
        uint64_t woke_ns, owed_epoch; /* its last start or pause ended then, in this epoch */
    } seen[MACHINES_MAX];
};

struct workload; /* sim_workload.c */
struct expiry; /* sim_expiry.c */
struct backups; /* sim_backup.c */
struct merges; /* sim_merge.c */
struct restore; /* sim_restore.c */
struct tenants; /* sim_tenant.c */
struct watchers; /* sim_watcher.c */
struct collectors; /* sim_collector.c */
struct operators; /* sim_users.c */
struct workers; /* sim_worker.c */
struct actors; /* sim_actor.c */
struct regrouper; /* sim_regrouper.c */
struct searchers; /* sim_searcher.c */

struct sim_cluster {
    const struct sim_cluster_options *options;
    struct sim_cluster_result *result;
    struct prng prng;
    uint64_t now_ns;
    uint64_t hash;
    bool violated;
    bool chaos;
    uint64_t wake_ns; /* the innermost of the frozen turns goes on then; 0: there is none */
    uint32_t ranges, replicas;
    struct kv_ops kv;
    struct sim_net *net;
    struct sim_kv_world *stores;
    struct machine machines[MACHINES_MAX];
    unsigned machine_count; /* founders and spares */
    unsigned member_count; /* that join at the begin */
    uint16_t highest_level; /* that any machine has known */
    bool upgraded; /* some have begun with an older program */
    struct nemesis nemesis;
    struct admin admin;
    struct monitor monitor;
    struct masters masters;
    struct workload *workload;
    struct expiry *expiry; /* NULL: no client writes keys that expire to read them */
    struct watchers *watchers; /* NULL: nobody has a changefeed */
    struct backups *backups; /* NULL: nobody wants any */
    struct merges *merges; /* NULL: there is no bucket of mode gossip */
    struct restore *restore; /* NULL: there is none */
    struct tenants *tenants; /* NULL: nobody makes and drops buckets */
    struct collectors *collectors; /* NULL: nobody uses collections */
    struct workers *workers; /* NULL: nobody waits for keys */
    struct actors *actors; /* a list, one for each kind; NULL: the scenario has none */
    struct regrouper *regrouper; /* NULL: no bucket is regrouped */
    struct searchers *searchers; /* NULL: no bucket has an index */
    struct operators *operators; /* NULL: there are no users; else one allocation */
    /* Some machine has run a command, to this answer. NULL: nobody wants to know. */
    void (*ran)(struct sim_cluster *cluster, const struct call *call, struct bytes answer);
};

/* Called from within a turn that is frozen: runs all other machines until then, or until the faults end. */
void sim_cluster_pass(struct sim_cluster *cluster, uint64_t until_ns);

/* ---- sim_state.c: the record of a run, and the state of a machine ---- */

/* Ends the run as unsafe; the first violation counts. */
void sim_cluster_violation(struct sim_cluster *cluster, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Adds an event to the trace hash. */
void sim_cluster_trace(struct sim_cluster *cluster, uint64_t event, uint64_t detail);
/* With --verbose: one line about what happens. */
void sim_cluster_note(struct sim_cluster *cluster, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Its process answers requests; it has a process at all. */
bool machine_serves(const struct machine *machine);
bool machine_has_process(const struct machine *machine);
/* All that have joined at the begin know that the cluster has this level. */
bool machines_have_level(const struct sim_cluster *cluster, uint16_t level);
/* Returns whether a fault of the network is active, or has happened since the call that set *resets. */
bool network_has_trouble(const struct sim_cluster *cluster, uint64_t *resets);
/* It is to have a turn soon. */
void machine_wake(struct machine *machine);
/* The same when so much time has passed. */
void machine_wake_in(struct machine *machine, uint64_t ns);
/* A node that leads the group as far as it knows; NULL: none. */
struct machine *cluster_leader(struct sim_cluster *cluster, uint16_t group, struct node_range *out);

/* ---- sim_machine.c: one machine ---- */

/* An empty machine: disk, clocks and addresses, but no folder and no process. */
void machine_init(struct sim_cluster *cluster, unsigned index);
void machine_deinit(struct machine *machine);
/* Starts the cluster (founder), or what its folder holds. */
void machine_start(struct machine *machine);
/* When its process ends: keeps the node's copy of range 0, or at times the older one. */
void machine_save_table(struct machine *machine);
/* Joins with an empty folder; `replace`: in the place of the member of the machine's name. */
void machine_join(struct machine *machine, bool replace);
/* The process ends now; power: and with it everything not synced. Starts again after `down_ns`. */
void machine_crash(struct machine *machine, bool power, uint64_t down_ns);
/* Hands over and stops; starts again after `down_ns`. */
void machine_stop(struct machine *machine, uint64_t down_ns);
/* No process any more and an empty disk. */
void machine_wipe(struct machine *machine);
/* The identity stays, the log or the bottom store or both are gone. No process runs. */
void machine_lose(struct machine *machine, bool log, bool store);
/* Keeps a copy of the folder. No process runs. */
void machine_copy(struct machine *machine);
/* Puts the copy back. False: there is none of this member. No process runs. */
bool machine_put_back(struct machine *machine);
/* The process has no turns for this time. */
void machine_pause(struct machine *machine, uint64_t ns);
/* It stops for `ns` in the middle of one of its next turns: after as many (`looks`) evaluations of a command,
 * before the reply (`evaluated`), or after as many reads of its clock. */
void machine_freeze(struct machine *machine, bool evaluated, uint32_t looks, uint64_t ns);
/* Call it at these places within a turn: freezes the machine if that is due. */
void machine_may_freeze(struct machine *machine, bool evaluated);
/* When the machine needs its next turn. */
uint64_t machine_due(const struct machine *machine);
struct caller;
/* One turn of its loop; caller: a client that sends something in it (workload_begin()), or NULL. */
void machine_turn(struct machine *machine, struct caller *caller);

/* ---- sim_workload.c: clients ---- */

/* The clients and their histories; never NULL. */
struct workload *workload_new(struct sim_cluster *cluster);
void workload_free(struct workload *workload);
/* Within a turn of the machine: sends the caller's next commands there. */
void workload_begin(struct machine *machine, struct caller *caller);
/* The begin of a turn, before the node hears what its peers have sent: what came while it slept. */
void workload_arrive(struct machine *machine);
/* Some tickets of the machine's node are not waiting any more. */
void workload_on_tickets(struct machine *machine);
/* A turn of the machine: commands that wait for room are tried again. At its end clients get their answers. */
void workload_turn(struct machine *machine);
void workload_turn_end(struct machine *machine);
/* When the next client has something to do; UINT64_MAX: never. */
uint64_t workload_due(const struct workload *workload);
/* Lets the clients act that are due. */
void workload_step(struct workload *workload);
/* Some client waits for an answer of the machine. */
bool workload_waits(const struct workload *workload, unsigned machine);
/* The process of the machine ends: what clients wait for there is unknown. */
void workload_process_ends(struct workload *workload, unsigned machine);
/* A request that was never answered is a violation. */
void workload_check_patience(struct workload *workload);
/* While paused, clients start no operation; those under way go on. Idle: there are none any more. */
void workload_pause(struct workload *workload, bool pause);
bool workload_idle(const struct workload *workload);
/* When the last write to the range was acknowledged. */
uint64_t workload_wrote_ns(const struct workload *workload, uint16_t range);
/* Starts one write to each group; done: all were acknowledged. */
void workload_probe_start(struct workload *workload);
bool workload_probe_done(const struct workload *workload);
/* Starts a last read of every key; done: all were answered. */
void workload_finish_start(struct workload *workload);
bool workload_finish_done(const struct workload *workload);
/* Checks that the histories are linearizable. */
void workload_check(struct workload *workload);

/* ---- sim_expiry.c: keys live as long as they should ---- */

/* Never NULL. */
struct expiry *expiry_new(struct sim_cluster *cluster);
void expiry_free(struct expiry *expiry);
/* Before the rate of a clock changes, and after one jumped. */
void expiry_look_at_clocks(struct expiry *expiry);
/* At the end of each of the machine's turns. */
void expiry_note_turn(struct expiry *expiry, const struct machine *machine);
/* A node has evaluated a command with this key, in this turn: notes its clocks if it is one of these keys. */
void expiry_evaluated(
    struct expiry *expiry, struct machine *machine, struct bytes key, bool writes);
/* A new key to write; keys are numbers, and written once. `lives_ms_out`: how long it shall live. */
uint32_t expiry_draw_new(struct expiry *expiry, struct prng *prng, int64_t *lives_ms_out);
/* One of the keys to read; there must be one. */
uint32_t expiry_draw_old(const struct expiry *expiry, struct prng *prng);
/* How many there are. */
uint32_t expiry_keys(const struct expiry *expiry);
/* A client was told that the key is written; or read it and found it or not (`shown`), which is checked. */
void expiry_written(struct expiry *expiry, uint32_t key);
void expiry_read(
    struct expiry *expiry, uint32_t key, bool shown, uint64_t invoked_ns, uint64_t acknowledged);
/* Counts the calls of expiry_written(). A read notes it when it is sent: time does not order events of one instant. */
uint64_t expiry_acknowledged(const struct expiry *expiry);

/* ---- sim_backup.c: backups are of one moment ---- */

/* Never NULL. */
struct backups *backups_new(struct sim_cluster *cluster);
void backups_free(struct backups *backups);
/* In a turn of the machine, and at its end. */
void backups_turn(struct machine *machine);
void backups_turn_end(struct machine *machine);
/* Now and then: clients of machines that are gone look for another. */
void backups_tend(struct sim_cluster *cluster);
/* The process of the machine ends; its node is still there. */
void backups_process_ends(struct machine *machine);
/* So many are complete, and were right. */
uint64_t backups_done(const struct backups *backups);
/* No more backups and no more writes. */
void backups_pause(struct backups *backups);
/* Reads a file as restore does: each() gets the content of each block. */
enum err backups_read(struct bytes file, struct backup_header *header_out,
    enum err (*each)(void *ctx, enum backup_kind kind, struct bytes raw), void *ctx) MUST_CHECK;

/* ---- sim_restore.c: a backup of one cluster comes to another, which clients use meanwhile ---- */

/* What one cluster had, and its backup; zeroed at first. */
struct restored {
    bool complete;
    struct buffer file;
    int64_t time_ms; /* of the cluster, before */
    uint64_t epoch; /* the highest that it gave */
};
void restored_deinit(struct restored *restored);
/* Never NULL. `restored` is made here if it is not complete, and else restored into this cluster. */
struct restore *restore_new(struct sim_cluster *cluster, struct restored *restored);
void restore_free(struct restore *restore);
/* As of backups. */
void restore_turn(struct machine *machine);
void restore_turn_end(struct machine *machine);
void restore_tend(struct sim_cluster *cluster);
void restore_process_ends(struct machine *machine);
/* As node_config.bucket_numbers. */
uint32_t restore_numbers(void);
/* All is there, and was found by clients. */
bool restore_done(const struct restore *restore);

/* ---- sim_watcher.c: changefeeds tell what was committed ---- */

/* Never NULL. */
struct watchers *watchers_new(struct sim_cluster *cluster);
void watchers_free(struct watchers *all);
/* As of backups. */
void watchers_turn(struct machine *machine);
void watchers_turn_end(struct machine *machine);
void watchers_tend(struct sim_cluster *cluster);
void watchers_process_ends(struct machine *machine);
/* Nothing more is written, and no watcher lingers. Done: they have seen all. */
void watchers_rest(struct watchers *all);
bool watchers_done(const struct watchers *all, char *why, size_t why_size);

/* ---- sim_users.c: what was revoked is gone on every node ---- */

/* Never NULL. */
struct operators *operators_new(struct sim_cluster *cluster);
/* As of watchers. */
void operators_turn(struct machine *machine);
void operators_turn_end(struct machine *machine);
void operators_tend(struct sim_cluster *cluster);
void operators_process_ends(struct machine *machine);
void operators_rest(struct operators *all);
bool operators_done(const struct operators *all, char *why, size_t why_size);

/* ---- sim_master.c: all Sentinels name one master ---- */

/* Call it in each tick. */
void masters_look(struct sim_cluster *cluster);
void masters_turn(struct machine *machine);
bool masters_agree(struct sim_cluster *cluster, char *why, size_t why_size);

/* ---- sim_merge.c: what all nodes write is the same everywhere at last ---- */

/* Never NULL. */
struct merges *merges_new(void);
void merges_free(struct merges *merges);
/* All replicas show the same of every key; no client writes. */
bool merges_agree(struct sim_cluster *cluster, char *why, size_t why_size);
/* Judges what they show then, and goes on from that. */
void merges_check(struct sim_cluster *cluster);
/* From now on each key is written once more; done: all were. */
void merges_end_start(struct merges *merges);
bool merges_end_done(const struct merges *merges);

/* ---- sim_quorum.c: every replica gets every quorum write ---- */

/* Returns whether the replicas of each range store the same values in the quorum bucket. */
bool quorum_replicas_agree(struct sim_cluster *cluster, char *why, size_t why_size);

/* ---- sim_monitor.c: what must hold ---- */

/* Checks a machine after its turn. */
void monitor_turn(struct machine *machine);
/* The machine's process ended: a new one may begin with lower indexes. */
void monitor_process_ends(struct machine *machine);
/* Every group has a leader and as many voters as it wants, all of them caught up and none under repair. */
bool monitor_whole(struct sim_cluster *cluster, char *why, size_t why_size);
/* Every group keeps a majority of whole copies without this machine. */
bool monitor_can_spare(struct sim_cluster *cluster, const struct machine *without);
/* Every other member runs and knows that the machine has started this time. */
bool monitor_start_is_known(const struct sim_cluster *cluster, const struct machine *machine);
/* All replicas have applied all there is. */
bool monitor_quiet(struct sim_cluster *cluster, char *why, size_t why_size);
/* All replicas have the same content. */
void monitor_compare(struct sim_cluster *cluster);
/* Some replica has keys in the hidden buckets that begin with this one; `why` says which. */
bool monitor_finds_hidden(struct sim_cluster *cluster, uint16_t first, char *why, size_t why_size);
/* Every tick: notes who has trouble. */
void monitor_look(struct sim_cluster *cluster);
/* Since this time, nothing has kept a majority of the replicas of any range from work. */
uint64_t monitor_calm_ns(const struct sim_cluster *cluster);
/* Every range takes writes although the disks of a few machines are slow or full; `why_out`: which does not. */
bool monitor_progress(struct sim_cluster *cluster, char *why, size_t why_size);
/* Adds the counters of the machine's node to the result, before its process ends. */
void monitor_collect(struct machine *machine);
void monitor_deinit(struct monitor *monitor);
/* The machine that the others' member table knows by this number; NULL: none. */
struct machine *monitor_machine_of(struct sim_cluster *cluster, uint16_t number);

/* ---- sim_tenant.c: buckets come and go ---- */

/* Never NULL. */
struct tenants *tenants_new(struct sim_cluster *cluster);
void tenants_free(struct tenants *tenants);
/* So few numbers there are for their buckets. */
uint32_t tenants_numbers(void);
/* In a turn of the machine, and at its end. */
void tenants_turn(struct machine *machine);
void tenants_turn_end(struct machine *machine);
/* Now and then: those of machines that are gone look for another. */
void tenants_tend(struct sim_cluster *cluster);
/* The process of the machine ends; its node is still there. */
void tenants_process_ends(struct machine *machine);
/* So many buckets were made, used and dropped. */
uint64_t tenants_lives(const struct tenants *tenants);
/* They ask for nothing more. */
void tenants_pause(struct tenants *tenants);
/* None of them waits for an answer. */
bool tenants_idle(const struct tenants *tenants);
/* Empties all buckets through this machine; done? Then looks through all machines whether they are empty; done? */
void tenants_empty(struct tenants *tenants, unsigned machine);
bool tenants_emptied(const struct tenants *tenants);
void tenants_look(struct tenants *tenants);
bool tenants_looked(const struct tenants *tenants);

/* ---- sim_collector.c: collections are what their models say ---- */

/* They work; they end what they have begun; they read all keys, until nothing is left to expire; they delete them. */
enum collectors_stage { COLLECTORS_WORK, COLLECTORS_REST, COLLECTORS_READ, COLLECTORS_DELETE };

/* Never NULL. */
struct collectors *collectors_new(struct sim_cluster *cluster);
void collectors_free(struct collectors *all);
/* As of tenants. */
void collectors_turn(struct machine *machine);
void collectors_turn_end(struct machine *machine);
void collectors_tend(struct sim_cluster *cluster);
void collectors_process_ends(struct machine *machine);
/* The stages follow each other; each but the first is done some time. */
void collectors_enter(struct collectors *all, enum collectors_stage stage);
bool collectors_done(const struct collectors *all);

/* ---- sim_worker.c: what is pushed goes to one of those who wait ---- */

/* They work; all that wait get something; the list is emptied; they wait in a known order. */
enum workers_stage { WORKERS_WORK, WORKERS_SERVE, WORKERS_DRAIN, WORKERS_LINE_UP };

/* Never NULL. */
struct workers *workers_new(struct sim_cluster *cluster);
void workers_free(struct workers *all);
/* As of collectors. */
void workers_turn(struct machine *machine);
void workers_turn_end(struct machine *machine);
void workers_tend(struct sim_cluster *cluster);
/* Returns the odds against this write taking long. They are best when many workers are blocked. */
uint32_t workers_long_one_in(const struct workers *all, const struct call *call);
/* During a long command: some blocked workers disconnect, also those of the busy machine. NULL is fine. */
void workers_lose_patience(struct workers *all);
void workers_process_ends(struct machine *machine);
void workers_enter(struct workers *all, enum workers_stage stage);
bool workers_done(const struct workers *all);
/* After the last stage. */
void workers_check(struct workers *all);

/* ---- sim_actor.c: clients of a kind that the scenario names ---- */

void actors_add(struct sim_cluster *cluster, const struct actor_kind *kind);
void actors_free(struct actors *all);
/* As of collectors. */
void actors_turn(struct machine *machine);
void actors_turn_end(struct machine *machine);
void actors_tend(struct sim_cluster *cluster);
void actors_process_ends(struct machine *machine);
/* Every tick once the cluster has recovered. True: their work is done and checked. */
bool actors_finish(struct sim_cluster *cluster);
/* Some actor of this kind awaits a reply. */
bool actors_wait(const struct sim_cluster *cluster, const struct actor_kind *kind);

/* ---- sim_regrouper.c: buckets are gathered and spread ---- */

/* The operator sets no more layouts. True: all regroupings have ended, and have left nothing behind. */
bool regrouper_rest(struct sim_cluster *cluster, char *why, size_t why_size);
/* Returns whether any node has had bucket 0 closed for a switch since that time. */
bool regrouper_closed_since(const struct sim_cluster *cluster, uint64_t since_ns);
/* False once the run waits for regroupings to end, since each FLUSHDB restarts one. */
bool regrouper_allows_flush(const struct sim_cluster *cluster);

/* ---- sim_scenario.c ---- */

/* The scenario that was asked for by name; NULL: none, the seed draws it. */
const struct scenario *scenario_asked(const struct sim_cluster_options *options);
const struct scenario *scenario_drawn(struct prng *prng);
bool scenario_begins_gathered(const struct sim_cluster *cluster);
/* Returns the release of a process that starts now. */
const struct release *scenario_program(const struct sim_cluster *cluster);

/* ---- sim_nemesis.c: faults ---- */

/* Chooses the scenario. */
void nemesis_init(struct sim_cluster *cluster);
/* Every 10 ms of true time. */
void nemesis_step(struct sim_cluster *cluster);
/* For `ns`, so many of a million frames vanish. */
void nemesis_lose_frames(struct sim_cluster *cluster, uint32_t ppm, uint64_t ns);
/* Ends all faults and starts what is down. */
void nemesis_heal(struct sim_cluster *cluster);
/* The operator frees space on small disks, which otherwise take no snapshot of over some 200 KiB. */
void nemesis_free_space(struct sim_cluster *cluster);
/* Does what an operator would: starts and replaces machines that need it, with or without chaos. */
void nemesis_tend(struct sim_cluster *cluster);
/* The machine's process ended: an operator's request that was sent through it is given up. */
void nemesis_process_ends(struct sim_cluster *cluster, unsigned machine);

#endif

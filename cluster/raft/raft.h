#ifndef CLUSTER_RAFT_RAFT_H
#define CLUSTER_RAFT_RAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/err.h"

/* One Raft group's protocol core (Ongaro and Ousterhout, 2014; Ongaro's thesis, 2014): a pure step machine. It knows
 * indexes and terms, never the entries' bytes; it does no I/O, reads no clock, allocates nothing
 * and has no randomness but its seeded generator. The driver (cluster/node) keeps the entries, writes the log,
 * sends the messages and applies what is committed.
 *
 * Every call may leave work for the driver: it stands in struct raft until raft_ready_clear(). After each call the
 * driver
 *   1. logs the entries accepted from a leader (struct raft_accept), {term, vote} if hard_changed, and the leader's
 *      first entry if noop_index is not 0;
 *   2. sends the messages; one with `after_log` only when all that the group has logged before it is durable
 *      (persist, then send);
 *   3. applies the entries up to `commit`.
 * The leader's own entries count for a majority only after raft_persisted().
 *
 * Included: pre-vote (thesis 9.6), check-quorum, leadership transfer (3.10), learners (4.2.1), joint
 * consensus (paper, section 6), ReadIndex (6.4) and leases bounded by clock rate drift, pipelined appends
 * with limits in flight (10.2.1), commit by counting only entries of the own term (paper, figure 8).  */

/* A node of the cluster; never reused, so it also is the replica's identity in a group. 0: none. */
typedef uint16_t raft_node;

enum {
    RAFT_VOTERS_MAX = 7,
    RAFT_LEARNERS_MAX = 57,
    RAFT_PEERS_MAX = RAFT_VOTERS_MAX * 2 + RAFT_LEARNERS_MAX,
    RAFT_TERM_RUNS = 32, /* older runs are merged into the log's start (see raft.first) */
};

/* Who is in the group. old_count > 0: joint consensus, decisions need both majorities. Sorted, unique; a node is in
 * learners only if it is in neither set of voters. Takes effect when it is appended (thesis 4.1). */
struct raft_config {
    raft_node voters[RAFT_VOTERS_MAX];
    raft_node old_voters[RAFT_VOTERS_MAX];
    raft_node learners[RAFT_LEARNERS_MAX];
    uint8_t voter_count, old_count, learner_count;
};

enum { RAFT_CONFIG_BYTES_MAX = 4 + 2 * RAFT_PEERS_MAX };
/* Writes the payload of a configuration entry to `at`, which has room for RAFT_CONFIG_BYTES_MAX; returns its size. */
size_t raft_config_encode(uint8_t *at, const struct raft_config *config);
/* ERR_CORRUPT if it is not well-formed. */
enum err raft_config_decode(struct bytes bytes, struct raft_config *config_out) MUST_CHECK;
/* Questions about a configuration; while it is joint, both old and new voters are voters. */
bool raft_config_is_voter(const struct raft_config *config, raft_node node);
bool raft_config_is_learner(const struct raft_config *config, raft_node node);
/* True if the nodes for which has() says yes are a majority (of both sets while joint). */
bool raft_config_majority(
    const struct raft_config *config, bool (*has)(void *ctx, raft_node node), void *ctx);

enum raft_message_type {
    RAFT_PREVOTE = 1,
    RAFT_PREVOTE_REPLY,
    RAFT_VOTE,
    RAFT_VOTE_REPLY,
    RAFT_APPEND, /* made with raft_append_next(), never in raft_ready.messages */
    RAFT_APPEND_REPLY,
    RAFT_HEARTBEAT, /* carries commit (never beyond the peer's match) and the read round */
    RAFT_HEARTBEAT_REPLY, /* index, log_term: the last entry, durable or not */
    RAFT_SNAPSHOT_REPLY, /* from the host: a snapshot at `index` is installed; or reject: it failed */
    RAFT_TIMEOUT_NOW, /* transfer: campaign at once, without pre-vote */
    /* 11 and 12 must not be used: 0.7.0 takes them for a follower's ReadIndex and its reply */
};

struct raft_message {
    uint8_t type;
    bool reject;
    bool forced; /* VOTE in a transfer: voters with a live leader grant too */
    bool lazy; /* periodic: may wait for the next frame to that peer */
    bool after_log; /* leaves only when what was logged before is durable */
    bool
        whole; /* HEARTBEAT_REPLY: neither faulty nor passive: the replica's log and data are complete */
    raft_node from, to;
    uint64_t term;
    uint64_t
        index; /* APPEND: of the entry before the first; REPLY: match, or on reject the refused one; VOTE: last */
    uint64_t log_term; /* of that entry; in a rejecting APPEND_REPLY: term of the hint */
    /* rejecting APPEND_REPLY: highest index that may match; TIMEOUT_NOW: free for the driver */
    uint64_t hint;
    uint64_t commit;
    uint64_t round; /* HEARTBEAT and its reply: read round */
};

enum raft_role { RAFT_FOLLOWER, RAFT_PRECANDIDATE, RAFT_CANDIDATE, RAFT_LEADER };

struct raft_settings {
    uint32_t heartbeat_ms; /* 100 */
    uint32_t
        election_ms; /* 600: minimum; the time-out is random in [election_ms, 2 * election_ms) */
    uint32_t
        hint_spread_ms; /* 100: after a lost connection to the leader, a pre-vote starts within this */
    uint32_t inflight_messages; /* 256 per peer */
    uint64_t inflight_bytes; /* 8 MiB per peer */
    bool leases; /* answer reads by lease; then a restarted node does not vote for election_ms */
    bool pre_vote; /* true; false only in tests */
    bool check_quorum; /* true; false only in tests */
};

enum raft_progress_state { RAFT_PROBE, RAFT_REPLICATE, RAFT_SNAPSHOT };

struct raft_progress {
    raft_node node;
    uint8_t state;
    bool active; /* heard from within the current check-quorum window */
    bool whole; /* as in its last answer to a heartbeat */
    bool is_quick; /* it was of the majority that confirmed the last round for reads */
    bool is_spare; /* a majority had the newest acknowledged entries before this peer */
    bool probe_sent; /* PROBE: wait for the answer (or the next heartbeat reply) */
    uint64_t match, next;
    uint64_t snapshot; /* SNAPSHOT: index it will have */
    uint64_t round; /* newest read round confirmed */
    uint64_t heard_ms;
    uint64_t acked_ms; /* match moved, or the window ceased to be empty */
    /* in flight: a window of (last index, bytes) is summed up by these */
    uint32_t inflight_count;
    uint64_t inflight_bytes;
    /* ring; more messages than this merge in the newest */
    struct {
        uint64_t last;
        uint32_t bytes, count;
    } inflight[32];
    uint8_t inflight_first, inflight_used;
};

struct raft_term_run {
    uint64_t index; /* first index of the run */
    uint64_t term;
};

enum { RAFT_MESSAGES_MAX = RAFT_PEERS_MAX * 2 + 8 };

struct raft {
    struct raft_settings settings;
    raft_node self;
    uint64_t random; /* base/prng state of this group */

    /* hard state */
    uint64_t term;
    raft_node vote;

    /* log: entries first..last exist; first - 1 is the snapshot's or the oldest whose term is known */
    uint64_t first, last;
    uint64_t commit;
    uint64_t persisted; /* own entries durable up to here (leader) */
    struct raft_term_run runs[RAFT_TERM_RUNS]; /* runs[0] covers first - 1 */
    uint32_t run_count;

    struct raft_config config; /* in force: the newest appended */
    uint64_t config_index;
    struct raft_config config_before; /* in force before config_index; for a truncation */
    uint64_t config_before_index;

    uint8_t role;
    raft_node leader; /* 0: unknown */
    bool diverged; /* a leader contradicted a committed entry: the driver must stop this replica */
    bool
        faulty; /* its log may lack what it acknowledged: neither votes nor campaigns (raft_set_faulty) */
    bool
        passive; /* its log is complete, its data is not: votes, but does not campaign (raft_set_passive) */
    uint64_t now_ms;
    uint64_t heard_ms; /* follower: from the leader */
    uint64_t election_at_ms;
    uint64_t heartbeat_at_ms;
    uint64_t quorum_at_ms; /* leader: end of the check-quorum window */
    uint64_t no_vote_before_ms; /* leases: after a restart */
    uint64_t term_start; /* leader: index of its first entry (the no-op) */

    uint64_t round; /* newest read round started */
    uint64_t round_confirmed; /* newest confirmed by a majority */
    uint64_t round_sent_ms[16]; /* of rounds, for the lease: ring by round */
    uint64_t round_eager; /* newest started for reads; at most one of these is under way */
    uint64_t lease_until_ms;
    uint64_t lease_round; /* rounds up to this one do not renew the lease */
    bool
        lease_void; /* TIMEOUT_NOW left in this term and may still arrive: no lease until the next */
    bool round_wanted;
    bool round_is_narrow; /* the newest round went only to the quick voters */

    raft_node transfer_to; /* 0: none */
    uint64_t transfer_until_ms;
    bool transfer_sent;

    uint8_t votes_granted[RAFT_PEERS_MAX]; /* by position in progress: 0 none, 1 yes, 2 no */
    uint32_t progress_count;

    /* the result of the calls since raft_ready_clear() */
    bool hard_changed;
    uint64_t
        noop_index; /* nonzero: elected; the driver logs an empty entry with this index and raft->term */
    bool append_due; /* raft_append_next() may have something for somebody */
    bool
        config_wanted; /* leader: the joint configuration is committed; propose raft_config_leave() */
    uint32_t message_count;

    /* From here on valid up to the counts, and not touched behind them: a small group costs little memory. */
    struct raft_message messages[RAFT_MESSAGES_MAX];
    struct raft_progress progress[RAFT_PEERS_MAX]; /* of all but self, sorted by node */
};

/* What the log and the bottom store gave back at start. */
struct raft_restore {
    uint64_t term;
    raft_node vote;
    uint64_t first; /* applied index + 1: where the log starts */
    uint64_t first_term; /* term of first - 1 */
    uint64_t commit; /* known committed, at least first - 1 */
    struct raft_config config; /* as of first - 1 */
    uint64_t config_index;
};

/* Starts as follower with an empty log after first - 1; raft_restore_entry() adds what the log has. */
void raft_init(struct raft *raft, raft_node self, const struct raft_settings *settings,
    const struct raft_restore *restore, uint64_t seed, uint64_t now_ms);
/* Adds an entry of the log; only after raft_init() and before all other calls. An index at or below `last` truncates
 * first. config: of a configuration entry, else NULL. */
void raft_restore_entry(
    struct raft *raft, uint64_t index, uint64_t term, const struct raft_config *config);
/* The commit index that is known from the log (each logged entry carries the one of its time). Call it after each
 * entry, so that the table of term runs can drop old ones. In the end it must not be beyond `last`: a
 * replica that lost committed entries is damaged, and the driver does not start it. */
void raft_restore_commit(struct raft *raft, uint64_t commit);
/* By its newest configuration, committed or not, this replica is the only voter: what it has on disk is committed. */
bool raft_is_sole_voter(const struct raft *raft);

/* Result of a step with entries. */
struct raft_accept {
    uint64_t first,
        last; /* entries of the message the driver must log and keep; first > last: none */
    bool truncates; /* what the driver has from `first` on is void */
};

/* A message came in. For RAFT_APPEND: terms[i] is the term of entry message->index + 1 + i, and
 * configs[i] (configs may be NULL) its configuration if it is such an entry. If the driver has no room for the
 * entries it does not step the message at all. */
void raft_step(struct raft *raft, const struct raft_message *message, const uint64_t *terms,
    const struct raft_config *const *configs, uint32_t count, struct raft_accept *accept_out);
/* Call regularly, with the time: starts elections, heartbeats and time-outs that are due. If the process itself had to
 * wait, the driver limits how far one call moves now_ms, so that a starved
 * process does not depose a healthy leader; not with leases, because they count real time. */
void raft_tick(struct raft *raft, uint64_t now_ms);
/* Only tells the time. With leases, or if raft_is_at_rest() was true: before each raft_step() and
 * raft_propose_config(), with a time taken after the message came in. A voter that answers a leader refuses its
 * vote to others while that leader's lease may last; counted from an older time, that would end too early. */
void raft_clock(struct raft *raft, uint64_t now_ms);
/* True: this is the only voter and everything is committed. The group needs no raft_tick() until another function was
 * called: so an idle node with thousands of groups uses no processor time. */
bool raft_is_at_rest(const struct raft *raft);
/* The connection to `node`'s process broke: if it leads, a pre-vote starts within hint_spread_ms (not with leases). */
void raft_hint_down(struct raft *raft, raft_node node);

/* Leader only: adds one entry and returns its index; the driver logs and keeps it. 0: not leader, or a
 * transfer is under way. */
uint64_t raft_propose(struct raft *raft);
/* The same for a configuration. 0 also if the last change, or any entry of the own term, is not yet committed.
 * Except for adding or removing learners or a single voter, the caller gives a joint configuration. */
uint64_t raft_propose_config(struct raft *raft, const struct raft_config *config);
/* Makes the configuration that ends a joint one. */
void raft_config_leave(const struct raft_config *joint, struct raft_config *out);
/* Leader: own entries up to (index, term) are durable; ignored if the log there has another term. */
void raft_persisted(struct raft *raft, uint64_t index, uint64_t term);
/* Entries up to `index` (committed and applied) are no longer kept by the driver. */
void raft_compact(struct raft *raft, uint64_t index);
/* A snapshot was installed here: the log restarts after entry (index, term), unless it has that entry. */
void raft_installed(struct raft *raft, uint64_t index, uint64_t term,
    const struct raft_config *config, uint64_t config_index);

/* Leader: raft_append_next() says what to send next to a peer; call it until it is false: there is nothing to send now
 * (caught up, window full, probing, snapshot under way). The driver sends entries from `first` on and calls
 * raft_append_sent() with the last one it really sent (first - 1: an empty append, for probing) and their bytes. If it
 * does not have entry `first` any more, it sends a snapshot at `index` instead and calls raft_snapshot_begin(). */
struct raft_append {
    raft_node to;
    uint64_t term, previous, previous_term, commit;
    uint64_t first, last; /* last: highest that may be sent */
    uint64_t bytes_max; /* room in the window; one entry may always go */
    bool
        snapshot; /* the log view does not reach back that far: raft_snapshot_begin() is all that helps */
};
bool raft_append_next(struct raft *raft, raft_node to, struct raft_append *append_out);
/* Leader: a majority commits without this peer, so the driver may collect its entries for a few milliseconds. It must
 * send them then: if another voter has fallen silent, nothing commits before this one answers. */
bool raft_append_may_wait(const struct raft *raft, raft_node to);
void raft_append_sent(struct raft *raft, raft_node to, uint64_t last, uint64_t bytes);
void raft_snapshot_begin(struct raft *raft, raft_node to, uint64_t index);
/* The snapshot to `to` has ended. success: the peer has it, up to `index`; else it is probed again. */
void raft_snapshot_end(struct raft *raft, raft_node to, bool success, uint64_t index);
/* Leader: `node` was restarted and may lack entries it had acknowledged: it is probed again. */
void raft_peer_restarted(struct raft *raft, raft_node node);

/* Reads (thesis 6.4). Leader: starts or joins a round of heartbeats; a read evaluated before this call on a state with
 * applied == commit is linearizable once raft->round_confirmed >= the result. 0: not possible (not leader, or no
 * entry of the own term is committed yet). A sole voter confirms at once. A read that is still waiting when role or
 * term changes has failed, whatever round_confirmed becomes later. */
uint64_t raft_read_round(struct raft *raft);
/* Leader: sends all voters a heartbeat now, so that they learn the commit index. */
void raft_announce_commit(struct raft *raft);
/* Leader: a read that `from` has sent on needs no round. `term` (its lower half) was that of `from` when it sent it,
 * and the read had come by then; together with this node it is a majority: so nobody led in a later term before the
 * read came. Evaluated as for raft_read_round(). */
bool raft_read_vouched(const struct raft *raft, raft_node from, uint32_t term);
/* Follower: a leader has said that the entry with this index and term is committed. Ignored if the log lacks it. */
void raft_learn_commit(struct raft *raft, uint64_t index, uint64_t term);
/* A lease is valid: no round is needed. now_ms must be taken after the read was evaluated, not earlier,
 * because the process may have been stopped since. */
bool raft_lease_valid(const struct raft *raft, uint64_t now_ms);
/* Ends the lease, because its conditions have changed (another configuration, a transfer). */
void raft_drop_lease(struct raft *raft);

/* Leader: hands over to `to` (0: the most advanced voter), once everything it has proposed is committed and all
 * rounds for reads are confirmed. Proposals are refused until that has happened or election_ms have passed. False:
 * not leader, or no voter is suitable. */
bool raft_transfer(struct raft *raft, raft_node to);
/* Leader: gives up its role (full disk, stalled log). */
void raft_step_down(struct raft *raft);
/* While set, the replica neither votes nor campaigns: its log may lack something that it had acknowledged. */
void raft_set_faulty(struct raft *raft, bool faulty);
/* While set, it does not campaign: its data is damaged or being replaced, so as a leader
 * it could not serve anybody. */
void raft_set_passive(struct raft *raft, bool passive);

/* Term of an index in first - 1 .. last, else 0. */
uint64_t raft_term_at(const struct raft *raft, uint64_t index);
/* What is known of a peer; it stays the core's. NULL: it is not in the configuration. */
struct raft_progress *raft_progress_of(struct raft *raft, raft_node node);
/* Leader with a committed entry of its own term. */
bool raft_serving(const struct raft *raft);
/* The next tick will include so much time in which the host has read no message. Leases still count it. */
void raft_postpone_quorum_check(struct raft *raft, uint64_t ms);
/* For a host that cannot step the core for a while: the heartbeats, or the reply to one, that prevent an election.
 * `number` counts from 0; false: there are no more. They are of round 0, so they confirm no read and renew no lease. */
bool raft_keepalive(const struct raft *raft, uint32_t number, struct raft_message *message_out);
/* The driver has done what messages and flags asked for: they are empty again. */
void raft_ready_clear(struct raft *raft);

#endif

#ifndef CLUSTER_NODE_MEMBERSHIP_MEMBERSHIP_INTERNAL_H
#define CLUSTER_NODE_MEMBERSHIP_MEMBERSHIP_INTERNAL_H

#include "base/codec.h"
#include "cluster/node/node_internal.h"

/* What the files share that know who belongs to the cluster: membership.c has the table and its changes, announce.c
 * lets members find each other and newcomers in, detector.c hears who is gone, reports.c tells how ranges are doing,
 * reconciling.c brings their replicas to where the table wants them, duties.c does what is due. Nobody else includes
 * this. */

/* The number that this process drew at its start. */
static inline uint64_t own_boot(const struct node *node)
{
    return node->config.starts.boots[0];
}

/* view.c */
bool membership_looks_alive(const struct node *node, uint16_t number);
/* The members that seem to be alive; numbers has MEMBERS_MAX places, which the result borrows. */
struct members_alive membership_alive(const struct node *node, uint16_t *numbers);
/* The leader of range 0 as far as this node knows; 0: nobody. */
uint16_t membership_leader(const struct node *node);
/* The member shall have a replica of range 0; true of all while that is not known. */
bool membership_informed(const struct node *node, uint16_t number);
/* The member was admitted and has never started, so it is dropped unless it starts soon. */
bool membership_may_drop(const struct node *node, const struct member *member);

/* membership.c */
/* The transport finds the member there from now on; NULL: nowhere. */
void membership_set_address(struct node *node, uint16_t number, const char *address);
/* The decision would change the table. */
bool membership_is_changed(const struct members_decision *decision);
/* Logs what was decided; 0: nothing to log, or not now. */
ticket_t membership_propose(struct node *node, const struct members_decision *decision);

/* Effects of range 0 up to entry `index`: on the table, and if `with_buckets` on the records of buckets. */
void membership_take(struct node *node, uint64_t index, struct bytes effects, bool with_buckets);
/* Loads the buckets that membership_load() had to leave out, if the log has caught up. */
void membership_finish_load(struct node *node);

/* level.c */
/* Prepares the folder, makes and learns of new levels. */
void level_tick(struct node *node);
/* Marks the data directory as one that may have records of this level. False: not now. */
bool level_prepare(struct node *node, uint16_t level);

/* table_copy.c: members without a replica of range 0 */
/* Chooses the members that shall have one, after the table has changed. */
void table_copy_inform(struct node *node);
/* A message of the failure detector has told its sender's version of the table. */
void table_copy_on_hint(struct node *node, uint16_t from, uint32_t version);
/* Something is missed that a newer copy may have. */
void table_copy_want(struct node *node);
/* Like table_copy_want(), but asks this member; 0: none. */
void table_copy_want_from(struct node *node, uint16_t number);
void table_copy_tick(struct node *node);
/* `is_unconfirmed`: table_copy_is_unconfirmed() of the sender, which the message has in place of a range. */
void table_copy_on_wanted(struct node *node, uint16_t from, struct bytes body, bool is_unconfirmed);
bool table_copy_on_table(struct node *node, struct bytes body, bool is_unconfirmed);

/* digest.c: how all ranges and members are doing, for members that their leaders do not tell */
void digest_tick(struct node *node);
/* routing.c: requests a digest from the next live member with a replica of range 0. Returns that member, or 0. */
uint16_t routing_request_digest(struct node *node);
void digest_on_wanted(struct node *node, uint16_t from);
bool digest_on_message(struct node *node, struct bytes body);
/* What an entry is about: a range, or one of these. */
enum { MOVES_ENTRY = 0xfffe, MEMBER_ENTRY = 0xffff };
/* Appends an entry that member `number` reported `age_ms` ago. */
static inline void digest_add(
    struct buffer *out, uint16_t what, uint16_t number, uint16_t age_ms, struct bytes entry)
{
    codec_put_u16(out, what);
    codec_put_u16(out, number);
    codec_put_u16(out, age_ms);
    codec_put_u16(out, (uint16_t)entry.size);
    codec_put_bytes(out, entry);
}

/* announce.c */
/* Describes this process for its announcements. */
struct members_identity own_identity(const struct node *node);
/* Sends to a node that the transport does not know by number. */
void send_to_address(struct node *node, const char *address, struct message message);
/* Says where this process is until the table says so, and asks every peer that has not confirmed this start. */
void announce_tick(struct node *node);
/* The same, to a peer that has just been reached, if it has to confirm this start or the table does not say which
 * program runs here. */
void announce_to_peer(struct node *node, const struct peer *peer);
/* Tells the leader of the table which starts were confirmed here, until the table has them. */
void announce_starts(struct node *node);
bool announce_on_message(struct node *node, struct peer *peer, const struct message *message);
/* Somebody asks to join. */
bool announce_on_join(struct node *node, const struct message *message);
/* This process must not go on. Who may say so: a member that has it from the committed table, or most of the members
 * with one voice; never a stranger. */
void announce_refuse_self(struct node *node, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* moved.c */
/* While node->moved.checking: asks the members. True: none has objected, so this node may connect. */
bool moved_tick(struct node *node);
/* While node->moved.checking, this takes every message. Else it takes WIRE_MOVED. */
bool moved_on_message(struct node *node, const struct message *message);
/* starts.c: false if this node knows of a start that the folder lacks, or of another reason to refuse it. */
bool start_is_new(const struct node *node, const struct peer *peer,
    const struct members_identity *identity, struct members_decision *decision_out);

/* detector.c */
/* Sends what the failure detector has to say. */
void detector_send(struct node *node);

/* reports.c */
/* Every range that is led here tells all members how it is doing. */
void reports_send(struct node *node);
bool reports_on_message(struct node *node, uint16_t from, const struct message *message);
/* Appends what is known of a range to `out`, as its leader reports it, if anything is. */
void reports_copy(struct node *node, uint32_t range, struct buffer *out);
/* The same comes back, by hearsay: it was true `age_ms` ago. False: it is no report. */
bool reports_take(
    struct node *node, uint32_t range, uint16_t leader, uint32_t age_ms, struct bytes report);
/* A leader says where it is. */
bool reports_on_address(struct node *node, const struct peer *peer, struct bytes address);
/* Nobody gives a copy up that another one may need: refuses the decision otherwise. */
void reports_spare_copies(struct node *node, struct members_decision *decision);

/* loads.c */
/* Tells the members that know of everything how this node is doing. */
void loads_send(struct node *node);
/* Appends what a member last said to a digest, if anything; and takes it from one. False: it is no load. */
void loads_copy(struct node *node, uint16_t number, struct buffer *out);
bool loads_take(struct node *node, uint16_t number, struct bytes body);
/* What member `number` last said of itself; all zero if that is too long ago. */
struct node_load load_of(const struct node *node, uint16_t number);

/* placement.c */
/* A record of the member table was applied. False: it is not the placement. */
bool placement_applied(struct node *node, struct bytes key, const struct bytes *value);
/* Puts the placement that goes with the decision into the open transaction, if it asks for another one. False: there is
 * no room for it. */
bool placement_follow(struct node *node, const struct members_decision *decision);
/* For the leader of the table, now and then: a placement that is missing or does not fit the table is made. True: one
 * was proposed. */
bool placement_tend(struct node *node);
/* moving.c */
/* Once a second: tells all members what this node sends to replicas that lack their range, and slows down if clients
 * suffer. */
void moving_tick(struct node *node);
/* replica_hooks.hold */
bool moving_send_hold(struct replica_host *host, struct bytes body);
/* Appends what a member last said of that to a digest, also that there is nothing any more; and takes it from one.
 * False: it is nothing like that. */
void moving_copy(struct node *node, uint16_t number, struct buffer *out);
bool moving_take(struct node *node, uint16_t from, struct bytes body);
/* A record of range 0 that is not a member's may be the settings of moves; value: NULL if it was deleted. */
void moving_apply(struct node *node, struct bytes key, const struct bytes *value);
/* The operator's change, in words (move_settings_change()): fills reply; returns its ticket. */
ticket_t moving_execute(struct node *node, const char *change, struct buffer *reply);

/* last_backup.c: as the two above, for the time of the last backup */
void last_backup_apply(struct node *node, struct bytes key, const struct bytes *value);
ticket_t last_backup_execute(struct node *node, const char *age, struct buffer *reply);

/* master_record.c: likewise, for the Sentinels' master */
void master_open(struct node *node);
void master_apply(struct node *node, struct bytes key, const struct bytes *value);
ticket_t master_execute(struct node *node, struct bytes body, struct buffer *reply);

/* reconciling.c */
/* One guarded step for each range that is led here; data that nobody wants here any more goes. */
void reconciling_tick(struct node *node);
/* affinity.c, at the leader: returns the voter that should lead because it has the clients; 0: none. */
uint16_t affinity_leader(struct node *node, struct group *group);
/* The lead of the range, which this node has, does not go home for the next ten minutes. `giver`: the member that has
 * transferred the lead to this node, or 0. */
void reconciling_keep(struct node *node, struct group *group, uint16_t giver);

#endif

#ifndef CLUSTER_NODE_NODE_INTERNAL_H
#define CLUSTER_NODE_NODE_INTERNAL_H

#include "cluster/node/node.h"
#include "cluster/replica/replica.h"

/* What the files of the driver share; nobody else includes this. */

/* node_check.c: asserts what must hold at the end of a turn */
void node_check(const struct node *node);

/* receive.c: what other nodes send */
void receive_start(struct node *node);

/* txn.c, read.c, bucket.c */
/* Puts a copy of the value into the open transaction. False: no room. */
bool txn_put(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, struct value value);
/* Commits the open transaction if it is complete; else aborts it and returns 0. */
ticket_t txn_end(struct node *node, bool complete);
void txn_remove_expired(struct node *node);
/* After a restart an entry is known to be committed by a later one: puts one behind the last change of the range, which
 * this node leads, if there is none. */
void txn_seal(struct node *node, uint16_t range);
/* Something about the key is proposed and not yet applied. */
bool read_is_changing(struct node *node, uint16_t range, uint16_t bucket, struct bytes key);
/* Takes note of a record of META_BUCKET. */
void bucket_load(struct node *node, struct bytes key, struct bytes value);

/* numbers.c: numbers of buckets are given out again */
/* OK: what the range has under this number is that bucket's. ERR_NOT_FOUND: it is an older one's, or this node has not
 * heard of all. Another error: it cannot be read. */
enum err numbers_look(
    struct node *node, enum node_view view, uint16_t range, uint16_t bucket) MUST_CHECK;
/* In the open transaction, before something is written there: what older ones have left goes. False: no room, or not
 * now. */
bool numbers_enter(struct node *node, uint16_t range, uint16_t bucket);
/* The range, which this node leads, has keys of newer buckets than it has heard of. */
bool numbers_ahead(const struct node *node, struct group *group);
/* A number for a new bucket, whether another has used it, and its generation: the present one, or one that begins with
 * it. False: there are as many buckets as numbers. */
bool numbers_choose(
    const struct node *node, uint16_t *id_out, uint32_t *generation_out, bool *used_out);
/* In the range, which is led here, older buckets have left nothing under numbers that others have now. If not, that
 * goes: to be asked again. */
bool numbers_are_clean(struct node *node, uint16_t range);
/* Removes what is left of dropped buckets; about once a second. */
void buckets_sweep(struct node *node);

/* membership.c and its neighbours: member table, joining, failure detector, placement, reports */
void membership_open(struct node *node);
/* Addresses from before the table is known. */
void membership_first_peers(struct node *node);
/* An entry of range 0 was applied. */
void membership_applied(struct node *node, struct bytes effects);
/* All data of range 0 is new. */
void membership_installed(struct node *node);
enum err membership_load(struct node *node) MUST_CHECK;
void membership_tick(struct node *node);
/* After the table was loaded, before this node takes part. ERR_UNSUPPORTED: its program does not speak what the cluster
 * does; the detail says so in a sentence. */
enum err level_open(struct node *node, char *detail, size_t detail_size) MUST_CHECK;
void membership_event(struct node *node, uint16_t number, enum net_event event);
void membership_table_changed(struct node *node);
/* This node leads the table of members, and a member speaks that is not in it: the folder is an old copy. */
void membership_outdated(struct node *node, uint16_t number);
/* An operator's change that came as a request to range 0: fills reply and gives its ticket. False: another change is
 * under way, and this one is to be tried again. */
bool membership_execute(
    struct node *node, struct bytes body, struct buffer *reply, ticket_t *ticket_out);

/* starts.c: which start of a member's folder takes part */
/* Every start that is known is in the log beyond the last checkpoint: for a member without a replica of range 0, which
 * has them nowhere else. */
void starts_keep_all(struct node *node);
/* The data of an entry of the meta group that is in the log: a start that it tells of has happened, committed or
 * not. */
void starts_logged(struct node *node, struct bytes data);
/* Nothing is known against this start of the member's folder, and no other will pass for it here. False: the decision
 * says what. */
bool starts_take(struct node *node, uint16_t number, const struct members_identity *identity,
    struct members_decision *decision_out);
/* A record of the log that a start was confirmed here. */
enum err starts_replayed(struct node *node, struct bytes payload) MUST_CHECK;
/* Tells the member's process so, once the log keeps it, and what it has acknowledged as far as is known here. */
void starts_confirm(struct node *node, uint16_t number);
void starts_on_durable(struct node *node);
/* The table does not have the start yet: the log keeps it, also when it is cut off at a checkpoint. */
void starts_keep(struct node *node, struct peer *peer);
/* The answer; boot: of this process. */
void starts_on_confirmed(struct node *node, uint16_t from, struct bytes body, uint64_t boot);

/* request.c */
void requests_on_message(struct node *node, uint16_t from, const struct message *message);
void requests_turn(struct node *node);
void requests_tick(struct node *node);
void requests_peer_down(struct node *node, uint16_t number);
void requests_free(struct node *node);
/* Somebody is known now who may lead the range: those that wait for that go there, in the order they came. */
void requests_route_again(struct node *node, uint16_t range);

/* routing.c: which node is asked for a range */
void routing_tick(struct node *node);
void routing_on_message(struct node *node, uint16_t from, const struct message *message);
void routing_peer_down(struct node *node, uint16_t number);
/* This node has handed its ranges over: peers are to send it no more requests, whatever they believe it leads. */
void routing_say_stopping(struct node *node);
void routing_free(struct node *node);
/* Whom to ask; 0: nobody is known. routing_leader() asks for one then, and requests_route_again() follows. */
uint16_t routing_known(const struct node *node, uint16_t range);
uint16_t routing_leader(struct node *node, uint16_t range);
/* Whoever was asked takes long: perhaps another leads by now. */
void routing_doubt(struct node *node, uint16_t range);
/* `from` does not lead the range; `newer` may, 0: it does not know. */
void routing_denied(struct node *node, uint16_t range, uint16_t from, uint16_t newer);

/* backup_talk.c: backups that this node is asked for, and its part in others' */
void backup_on_message(struct node *node, uint16_t from, const struct message *message);
void backup_turn(struct node *node);
void backup_tick(struct node *node);
void backup_peer_down(struct node *node, uint16_t number);
void backup_free(struct node *node);

/* mend.c: damaged values are written again by their leader */
/* Looks which of the values known as damaged still are, and tells the leaders of ranges that no replica has whole. */
void mend_tick(struct node *node);
void mend_on_message(struct group *group, uint16_t from, const struct message *message);

#endif

#ifndef MODULES_DIRECTORY_OWN_OWN_H
#define MODULES_DIRECTORY_OWN_OWN_H

#include "cluster/node/node.h"
#include "cluster/node/read/read.h"
#include "cluster/node/rpc/request.h"
#include "exec/wire/wire.h"

/* The exclusive right to the keys of directory buckets, which moves to whoever uses them, with their values.
 *
 * The vertices of a key's tree (modules/directory/trees/directory.h) are ranges. Each machine uses for a key one of
 * those that it shall lead, so the right to what its clients use is in a range of its own. All that a vertex knows, the
 * values among it, is data of the range: it is replicated, and moved, and saved with it, and changes in one
 * transaction with whatever is sent because of it. Another replica of the range goes on when a machine dies.
 *
 * Every grant has an epoch, higher than all before for the same keys, also after a restore: it counts on from the time.
 * It says which range gave it, so that any node finds the way there (own_epoch_range()). What is written with an epoch
 * that is not the present one is refused by the very transaction that would write it.
 *
 * All calls belong to the node's thread. */

struct own;

/* NULL: no memory. */
struct own *own_new(struct node *node);
void own_free(struct own *own);
/* Sends what ranges have to say to each other; in every turn, before its end. now_ns: monotonic. */
void own_turn(struct own *own, uint64_t now_ns);
/* Asserts the invariants between two turns. For the simulator and tests: it trusts peers and stored records. */
void own_check(const struct own *own);
/* As node_config.due. */
void own_due(struct own *own, uint16_t range, uint16_t bucket, struct bytes key);

/* ---- of what, and where ---- */

/* What a right is about: the keys of a bucket that share their hash tag. A key without one stands for itself. */
struct own_object {
    uint16_t bucket;
    struct bytes tag;
};
/* Values of enum directory_policy are stored with a bucket; these are its trees: whom a new vertex asks first. */
enum own_tree { OWN_ZONESTAR, OWN_STAR, OWN_ATTACH3, OWN_MST };

/* The object that the key belongs to. False: its hash tag is not at its beginning, where it has to be here. */
bool own_object_of(uint16_t bucket, struct bytes key, struct own_object *object_out);
/* The vertex that this node uses for it. */
uint16_t own_vertex_of(struct own *own, const struct own_object *object);
/* For the leader of the key's own range: somebody has had the right to it. */
bool own_is_known(const struct own *own, const struct own_object *object);
/* The epoch that a vertex gives with this fence. */
uint64_t own_epoch(const struct node *node, uint16_t range, uint64_t fence);
/* In the open transaction: all epochs that the range gives from now on are higher. */
enum err own_raise_epochs(struct own *own, uint16_t range, uint64_t epoch) MUST_CHECK;
/* The one that gave the epoch; 0: none can have. */
uint16_t own_epoch_range(const struct node *node, uint64_t epoch);

/* ---- at a vertex that this node serves ---- */

enum own_state {
    OWN_HERE, /* the keys may be used now */
    OWN_AWAY, /* not yet: somebody else has the right */
    OWN_NEW, /* this vertex knows nothing of the key: perhaps nobody does */
    OWN_FENCED, /* the epoch is not the present one */
    OWN_UNREADABLE, /* what is stored about it is damaged */
};
/* `epoch`: what the client was given; 0: it has none, and only then it may be OWN_NEW. */
enum own_state own_look(struct own *own, enum node_view view, uint16_t range,
    const struct own_object *object, uint64_t epoch);
/* A number for the object; not 0. */
uint64_t own_object_hash(const struct own_object *object);
/* What an execution awaits (node_wake()) that wants to use the keys at this vertex for a moment. */
uint64_t own_awaits(uint16_t range, const struct own_object *object);
/* Asks for the right on behalf of such. It may be there afterwards. ERR_AGAIN: no room now; ERR_CORRUPT, ... */
enum err own_want(struct own *own, uint16_t range, const struct own_object *object) MUST_CHECK;
/* One of them has used them: the right goes on if it was the last, and others want it. */
void own_used(struct own *own, uint16_t range, const struct own_object *object);
/* In the open transaction that puts a key with a hash tag: it will move with the others of its object. ERR_FULL: these
 * are OWN_KEYS_MAX already. */
enum err own_note_key(
    struct own *own, uint16_t range, const struct own_object *object, struct bytes key) MUST_CHECK;

/* In the open transaction that deletes a key, or (expires_ms not 0) puts one that expires: if nobody uses its object
 * for a while after that, all is forgotten that is stored about it. */
enum err own_note_end(struct own *own, uint16_t range, const struct own_object *object,
    int64_t expires_ms) MUST_CHECK;

/* What one node asks of a vertex for a client: FORWARD_OWN. */
enum own_ask {
    OWN_ACQUIRE = 1, /* u64 id, u32 ttl_ms */
    OWN_GIVE_UP, /* u64 id: it waits no more; if it has the right meanwhile, it keeps that */
    OWN_RENEW, /* u64 epoch, u32 ttl_ms */
    OWN_RELEASE, /* u64 epoch */
    OWN_CHECK, /* u64 epoch */
    OWN_SHOW, /* -> u8 FORWARD_DONE, the vertex's record, u32 n, n * struct own_event */
    OWN_SHOW_HOME, /* -> u8 FORWARD_DONE, the home's record */
    OWN_FIND_HELD, /* -> u8 FORWARD_DONE, u8 found, u8 done, tag that a client has, behind `tag`, or how far it got */
};
enum {
    OWN_TTL_MS = 10 * 1000, /* unless a client says more: how long it has the right, */
    OWN_WAIT_MS = 60 * 1000, /* and waits for it */
    OWN_TTL_MAX_MS = 24 * 3600 * 1000,
    OWN_VALUE_MAX = VALUE_SIZE_MAX - 1024, /* bytes of a value, which travels in a message */
    /* Keys that share a hash tag, and bytes of the value of each: all of them travel in one transaction. */
    OWN_KEYS_MAX = 128,
    OWN_SHARED_VALUE_MAX = 64 << 10,
};
/* u8 what, u16 bucket, text tag, then as above. */
void own_put_ask(struct buffer *body, enum own_ask what, const struct own_object *object);
/* What came of it, as the reply has it behind FORWARD_DONE: u8 result, u64 epoch, u64 ms that are left. */
enum own_result { OWN_GRANTED = 1, OWN_WAITS, OWN_NOT_HELD };
/* As op_execute(), for FORWARD_OWN and FORWARD_CHANNEL. */
bool own_execute(struct own *own, struct codec_reader *reader, struct node_execution *execution);
bool own_receive(struct own *own, struct codec_reader *reader, struct node_execution *execution);

#endif

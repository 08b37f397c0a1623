#ifndef CLUSTER_NET_MESSAGE_TYPE_H
#define CLUSTER_NET_MESSAGE_TYPE_H

/* The values of message.type; docs/formats/wire.md has their bodies. */
enum wire_type {
    WIRE_RAFT = 1, /* a raft message without entries */
    WIRE_APPEND,
    WIRE_PART, /* of a message larger than a frame */
    WIRE_REQUEST,
    WIRE_REPLY,
    WIRE_SWIM,
    WIRE_JOIN,
    WIRE_JOIN_REPLY,
    WIRE_ANNOUNCE, /* a restarted member says where it is now */
    WIRE_REPORT, /* a leader tells everybody about its range */
    WIRE_HASH, /* a replica's rolling hash at an index */
    WIRE_REFETCH, /* leader to replica: your data is not what the others have */
    WIRE_SNAPSHOT_WANTED, /* replica to leader */
    WIRE_SNAPSHOT_BEGIN,
    WIRE_SNAPSHOT_CHUNK,
    WIRE_SNAPSHOT_ACK,
    WIRE_SNAPSHOT_END,
    WIRE_SNAPSHOT_DONE,
    WIRE_ADDRESS, /* a leader says where it is: the other's table may be too old to know */
    WIRE_CONFIRMED, /* to a member that has started: it may take part, and this is what it had acknowledged */
    WIRE_MEND, /* replica to leader: this value fails its checksum here */
    WIRE_LOAD, /* a member says how it is doing */
    WIRE_TABLE_WANTED, /* a member without a replica of range 0 asks for a newer member table */
    WIRE_TABLE,
    WIRE_DIGEST_WANTED, /* and wants to know how all ranges and members are doing */
    WIRE_DIGEST,
    WIRE_MOVES, /* a leader tells everybody what it is sending to replicas that lack their range */
    WIRE_RING, /* whom to ask for a range, and the upkeep of that */
    WIRE_BACKUP, /* backup_internal.h has what is said */
    WIRE_TOLD, /* node_tell() */
    WIRE_STOPPING, /* the sender's process evaluates no more requests, and is about to end */
    WIRE_STAY, /* of requests that stay at the leader */
    WIRE_HOLD, /* hold back client writes to some ranges, so that a replica can catch up */
    WIRE_TYPES
};

#endif

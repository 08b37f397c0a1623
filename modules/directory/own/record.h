#ifndef MODULES_DIRECTORY_OWN_RECORD_H
#define MODULES_DIRECTORY_OWN_RECORD_H

#include "base/array.h"
#include "cluster/node/node.h"
#include "exec/wire/wire.h"
#include "modules/directory/trees/directory.h"

/* What a range keeps of directories that it takes part in, and what ranges tell each other. Pure; docs/formats has the
 * bytes. */

/* The time that fences go by, in ms. With as many ranges as there may be epochs stay below 2^53 until 2038: whoever
 * reads them from JSON may have no more digits. */
static inline uint64_t own_fence_at(int64_t now_ms)
{
    const int64_t since_ms = INT64_C(1600000000000);
    return now_ms > since_ms ? (uint64_t)(now_ms - since_ms) : 0;
}

/* A client that waits for the right. */
struct own_waiter {
    uint64_t id; /* OWN_COMMANDS: whatever commands wait at the range's leader */
    int64_t until_ms; /* it is believed to wait until then */
    uint32_t ttl_ms;
};
enum { OWN_COMMANDS = 0 };

struct own_vertex {
    struct directory_vertex core;
    uint64_t cluster; /* that gave the lease; one that was restored from a backup is another */
    uint64_t holder; /* whose lease ends at: */
    int64_t until_ms;
    bool unclaimed; /* the holder has not been told, so its TTL has not begun */
    uint64_t grants, moves; /* given here; and handed on */
    int64_t look_ms; /* then it is looked at whether the key is still needed; 0: never */
    ARRAY(struct own_waiter) waiters; /* in the order of the core's turns */
    struct buffer
        names; /* keys with a hash tag, a text each: others are not needed to find their values */
    uint32_t name_count;
};

/* Somebody waits for the right, here or elsewhere. */
bool own_is_wanted(const struct own_vertex *vertex);

/* Enough of a stored vertex to know whether its keys may be used. */
struct own_glance {
    bool owns, held, unclaimed;
    bool closed; /* it may be forgotten */
    bool wanted; /* others wait, here or elsewhere */
    uint64_t cluster, holder, fence;
    int64_t until_ms;
};

struct own_home {
    struct directory_home core;
    size_t capacity; /* of core.members */
    int64_t
        repaired_ms; /* when the last repair began, or the last look whether the key is needed */
    uint32_t repairs;
};

/* What one range tells another about an object. */
enum own_message_kind {
    OWN_MESSAGE_CORE = 1,
    OWN_MESSAGE_VALUE,
    OWN_MESSAGE_SUSPECT, /* to the home: somebody does not answer */
    OWN_MESSAGE_RETIRE, /* to the home: perhaps nobody needs the key any more */
};
struct own_message {
    enum own_message_kind kind;
    uint16_t bucket;
    uint32_t generation; /* there was when it was written: node_bucket_state() */
    struct bytes tag;
    struct directory_message core;
    /* a value that goes ahead of the token */
    struct bytes name, value;
    int64_t expires_ms;
    uint8_t type; /* a string, or a small collection */
};

/* Keys of OWN_LANE_BUCKET, which is hidden: what a range has sent to others and not heard of yet, and how far it has
 * heard them. `other`: the range at the other end of the lane. */
enum { OWN_LANE_KEY_SIZE = 11 };
enum own_lane_key {
    OWN_LANE_MESSAGE = 'o', /* struct own_message, by its number */
    OWN_LANE_GIVEN = 'n', /* u64: the newest number given to a message */
    OWN_LANE_TAKEN = 'i', /* u64: the newest number taken from there */
};
struct bytes own_lane_key(
    uint8_t at[OWN_LANE_KEY_SIZE], enum own_lane_key kind, uint16_t other, uint64_t number);
/* 0: it is no such key. */
enum own_lane_key own_lane_key_kind(struct bytes key, uint16_t *other_out, uint64_t *number_out);
/* There, too: u64, by how much the range's fences are ahead of the time. Epochs count on from those of a backup of a
 * cluster with more ranges, where they were higher at the same time. */
#define OWN_LEAD_KEY "e"

/* What has happened to an object at a vertex, for people. */
enum own_event_kind { OWN_EVENT_ASKED = 1, OWN_EVENT_GRANTED, OWN_EVENT_MOVED };
struct own_event {
    int64_t at_ms;
    enum own_event_kind kind;
    uint16_t from, to; /* vertices */
    uint64_t number; /* of who asked at first; or the fence */
};
void own_put_event(struct buffer *out, const struct own_event *event);
void own_get_event(struct codec_reader *reader, struct own_event *event_out);

/* Each appends the stored form; a failed append is remembered by the buffer. */
void own_put_vertex(struct buffer *out, const struct own_vertex *vertex);
void own_put_home(struct buffer *out, const struct own_home *home);
void own_put_message(struct buffer *out, const struct own_message *message);
/* ERR_CORRUPT, ERR_NOMEM. What `*vertex` had is replaced; its memory is used again. */
enum err own_get_vertex(struct bytes record, struct own_vertex *vertex) MUST_CHECK;
enum err own_get_home(struct bytes record, struct own_home *home) MUST_CHECK;
enum err own_get_message(struct bytes record, struct own_message *message_out) MUST_CHECK;
enum err own_get_glance(struct bytes record, struct own_glance *glance_out) MUST_CHECK;
/* Room for one more member. False: no memory. */
bool own_home_reserve(struct own_home *home);

#endif

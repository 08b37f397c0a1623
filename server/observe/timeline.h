#ifndef SERVER_OBSERVE_TIMELINE_H
#define SERVER_OBSERVE_TIMELINE_H

#include "base/buffer.h"
#include "cluster/node/membership/membership.h"
#include "cluster/node/node.h"

/* The last hour of the cluster as one node has seen it: figures every few seconds, and events, which are the
 * differences between one observation (*look*) and the next. It is kept in memory of a bounded size. Pure. */

enum {
    TIMELINE_STEP_S = 5,
    TIMELINE_SAMPLES = 3600 / TIMELINE_STEP_S,
    TIMELINE_MEMBERS = 16, /* members with their own figures in a sample; the sums cover all */
    TIMELINE_EVENTS = 256,
};

enum timeline_level { TIMELINE_INFO, TIMELINE_WARNING, TIMELINE_ERROR };

struct timeline_time {
    int64_t monotonic_ms, wall_ms;
};

/* The current state of the cluster. */
struct timeline_look {
    struct timeline_time time;
    enum timeline_level level; /* of the health status */
    const char *state; /* the status as a word; a constant */
    const char *why;
    uint16_t self;
    const struct node_member *members;
    uint32_t member_count;
    uint32_t moves;
    uint64_t move_rate; /* bytes a second, of all together */
    int64_t last_backup_ms; /* 0: none is known */
};

struct timeline;

enum err timeline_open(struct timeline **timeline_out) MUST_CHECK;
void timeline_close(struct timeline *timeline);
/* Call about once a second. An observation is dropped if memory runs out. */
void timeline_note(struct timeline *timeline, const struct timeline_look *look);
/* Adds an event at the time of the last observation. */
void timeline_tell(struct timeline *timeline, enum timeline_level level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Appends, as JSON, what is later than `since_ms` of the wall clock. */
enum err timeline_write(const struct timeline *timeline, struct timeline_time now, int64_t since_ms,
    struct buffer *out) MUST_CHECK;

#endif

#ifndef MODULES_DIRECTORY_OWN_INTERNAL_H
#define MODULES_DIRECTORY_OWN_INTERNAL_H

#include "base/list.h"
#include "base/ring.h"
#include "modules/directory/own/own.h"
#include "modules/directory/own/record.h"

/* What the files of this folder share; nobody else includes this. */

/* The home of a key's directory is a range as well, and may be a vertex of it: it has a number of its own. */
#define HOME_BIT UINT32_C(0x10000)

/* A vertex believes for so long that somebody waits of whom it does not hear. */
enum { WAITS_MS = 5000 };

/* The end of a lane that a transaction has added to. */
struct lane_end {
    uint16_t to;
    uint64_t last;
};

/* One transaction of a range that is a vertex, or a home. */
struct step {
    struct own *own;
    struct node *node;
    struct directory_out out; /* for the core */
    uint16_t range;
    enum err err; /* not OK: nothing of it will be kept */
    struct own_object object; /* that is looked at */
    bool has_vertex, has_home; /* these are read */
    bool stored, home_stored; /* and were there */
    bool wrote_vertex, wrote_home; /* these are as they were last written: for own_check() */
    struct own_vertex vertex;
    struct own_home home;
    RING(struct directory_message) here; /* from the range to itself */
    ARRAY(struct lane_end) ends;
    ARRAY(uint64_t) wakes; /* what node_wake() is to be told */
    struct buffer record, message; /* work space */
};

/* The newest events of this node's vertices, for all objects together. */
enum { EVENTS = 8192 };
struct noted_event {
    uint64_t object; /* own_object_hash() */
    struct own_event event;
};

struct own {
    struct node *node;
    uint64_t cluster; /* a hash of its id */
    struct noted_event *events; /* a ring; NULL: there were none */
    uint64_t event_count;
    struct step step; /* one at a time */
    uint64_t *terms; /* by range: since when it is served here; 0: it is not */
    uint64_t now_ns, looked_ns; /* of this turn; when it was last looked at who serves what */
    struct list lanes; /* channel.c */
    struct table lanes_by_ends;
    uint16_t *vertices; /* the ranges that this node shall lead */
    uint32_t vertex_count;
    uint64_t vertices_as_of; /* this version of the placement */
};

/* ---- step.c ---- */

void step_init(struct step *step, struct own *own);
/* Begins a transaction in the range. ERR_AGAIN: this node does not serve it, or there is no room; and others. */
enum err step_begin(
    struct own *own, uint16_t range, size_t size, struct step **step_out) MUST_CHECK;
/* What follows is about this object. */
void step_turn_to(struct step *step, const struct own_object *object);
/* Dooms the transaction, unless `err` is OK; the first error counts. */
void step_fail(struct step *step, enum err err);
/* Puts a key in the step's range, unless the step has failed. */
void step_put(struct step *step, uint16_t bucket, struct bytes key, const struct value *value);
/* The object's vertex here; NULL: it cannot be read. */
struct own_vertex *step_vertex(struct step *step);
/* One more client, or (id OWN_COMMANDS) the commands that wait here, unless they do already. */
void step_ask(struct step *step, const struct own_waiter *waiter);
/* The waiter gives up. */
void step_leave(struct step *step, uint64_t id);
void step_release(struct step *step);
void step_take(struct step *step, const struct own_message *message);
/* Sends a message without a body to the object's home, which may be this range. */
void step_tell_home(struct step *step, uint16_t home, enum own_message_kind kind);
/* The time of the vertex's record has come, or that of the home's. */
void step_due(struct step *step);
void step_home_due(struct step *step);
/* Commits, or drops everything if something has failed, and tells whoever waits for it. ticket_out may be NULL. */
enum err step_end(struct step *step, ticket_t *ticket_out) MUST_CHECK;
void step_free(struct step *step);

/* ---- near.c: for the core; ctx is the step ---- */

uint32_t near_cost(void *ctx, uint32_t from, uint32_t to);
uint32_t near_hub_cost(void *ctx, uint32_t vertex);
/* Whom a new vertex asks first, by the bucket's tree. */
uint32_t near_entrance(void *ctx, const struct directory_home *home, uint32_t vertex);

/* ---- show.c ---- */

/* Something that people may want to see later. */
void own_note_event(
    const struct step *step, enum own_event_kind kind, uint16_t to, uint64_t number);
/* The execution is one of OWN_SHOW and what follows it. After an error nothing is answered yet. */
enum err own_show(struct own *own, enum own_ask what, const struct own_object *object,
    struct node_execution *execution) MUST_CHECK;

/* ---- own.c ---- */

/* A vertex as it is stored. ERR_NOT_FOUND: there is none. */
enum err own_glance(const struct own *own, enum node_view view, uint16_t range,
    const struct own_object *object, struct own_glance *glance_out) MUST_CHECK;
/* A client has the right now, and not only commands for a moment. */
bool own_is_leased(const struct own *own, const struct own_glance *glance);
/* This node has begun to serve the range, perhaps just now. */
void own_serve(struct own *own, uint16_t range);

/* ---- channel.c: from range to range, once and in order ---- */

/* A number in OWN_LANE_BUCKET, which is 0 if there is none; it is put in the open transaction. */
enum err channel_get_number(
    struct node *node, uint16_t range, struct bytes key, uint64_t *number_out) MUST_CHECK;
enum err channel_put_number(
    struct node *node, uint16_t range, struct bytes key, uint64_t number) MUST_CHECK;
/* In the step's transaction. */
void channel_send(struct step *step, uint16_t to, const struct own_message *message);
/* The step is committed. */
void channel_note(struct own *own, uint16_t from, const struct lane_end *end);
void channel_turn(struct own *own);
/* The range is served here from now on, or no longer. */
void channel_begin(struct own *own, uint16_t range);
void channel_end(struct own *own, uint16_t range);
void channel_free(struct own *own);
/* A part of own_check(). */
void channel_check(const struct own *own);

#endif

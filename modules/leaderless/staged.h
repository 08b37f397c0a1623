#ifndef MODULES_LEADERLESS_STAGED_H
#define MODULES_LEADERLESS_STAGED_H

#include "exec/call/mode.h"
#include "modules/leaderless/replica/leaderless.h"

/* The keys of a command in a bucket without leaders: the records that were read for it before it runs, and what it has
 * put and deleted, which is written afterwards (modules/leaderless/leaderless.h). */

/* A change that is computed from the record of the replica that makes it. */
struct staged_change {
    /* Like leaderless_request.change. Also sets `result`, which is the command's reply. */
    enum err (*make)(struct staged_change *change, struct bytes stored, const struct stamp *stamp,
        struct buffer *out);
    int64_t amount;
    const struct bytes *members; /* among the call's arguments */
    uint32_t count;
    size_t size_max; /* the limit for a set that gets another member */
    int64_t now_ms; /* filled in for make(); the command does not set it */
    int64_t result;
};

struct staged_key {
    struct leaderless_request request;
    struct table_link link; /* in staged_keys.found, if `first` */
    struct bytes key;
    bool first; /* this is the first occurrence of the key */
    bool deletes, puts; /* what the command has done last */
    struct bytes value; /* the value put: an argument, or in the buffer `room` */
    int64_t expires_ms; /* its expiry */
    struct buffer room;
    struct staged_change change; /* make NULL: none */
    char number[24]; /* of a counter */
};

struct staged_keys {
    struct staged_key *at;
    uint32_t count;
    struct table found; /* by hash, if there are several */
    struct bytes arguments; /* the memory of the command's arguments; valid until all is written */
    bool reads; /* the command has read a key's value */
    size_t bytes; /* allocated memory */
};

/* Adds a key; `at` must have space for it. `only`: it is the command's only key. False: no memory. */
bool staged_add(struct op_host *host, struct staged_keys *staged, struct bytes key, bool only);
void staged_deinit(struct staged_keys *staged);

/* The functions get, put, put_borrowed and remove of struct mode. */
enum err staged_get(struct call *call, struct bytes key, struct value *value_out);
uint8_t *staged_put(struct call *call, struct bytes key, const struct value *value);
/* Puts a value without a copy. False: it is not among the arguments, and nothing was done. */
bool staged_put_argument(struct call *call, struct bytes key, const struct value *value);
bool staged_delete(struct call *call, struct bytes key);

/* ---- for commands of mode gossip ---- */

/* Makes this change the command's only effect. The reply follows when it is done. */
void staged_change(struct call *call, struct bytes key, const struct staged_change *change);
/* Returns the key's record. */
struct bytes staged_record(struct call *call, struct bytes key);

#endif

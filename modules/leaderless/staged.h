#ifndef MODULES_LEADERLESS_STAGED_H
#define MODULES_LEADERLESS_STAGED_H

#include "exec/call/mode.h"
#include "modules/leaderless/replica/leaderless.h"

/* The keys of a command in a bucket without leaders: the records that were read for it before it runs, and what it has
 * put and deleted, which is written afterwards (modules/leaderless/leaderless.h). */

/* A change that follows from the record of the replica that makes it. */
struct staged_change {
    /* As leaderless_request.change, and sets `result`, which the command answers. */
    enum err (*make)(struct staged_change *change, struct bytes stored, const struct stamp *stamp,
        struct buffer *out);
    int64_t amount;
    const struct bytes *members; /* among the call's arguments */
    uint32_t count;
    size_t size_max; /* of a set that gets another member */
    int64_t now_ms; /* filled in, as: */
    int64_t result;
};

struct staged_key {
    struct leaderless_request request;
    struct table_link link; /* in staged_keys.found, if `first` */
    struct bytes key;
    bool first; /* no key before it is the same */
    bool deletes, puts; /* what the command has done last */
    struct bytes value; /* that it has put: an argument, or in `room`; */
    int64_t expires_ms; /* and until when */
    struct buffer room;
    struct staged_change change; /* make NULL: none */
    char number[24]; /* of a counter */
};

struct staged_keys {
    struct staged_key *at;
    uint32_t count;
    struct table found; /* by hash, if there are several */
    struct bytes arguments; /* the memory of the command's, which lasts until all is written */
    bool reads; /* the command has asked for what a key has */
    size_t bytes; /* of memory */
};

/* Adds a key, for which there is room in `at`; `only`: it is the command's only one. False: no memory. */
bool staged_add(struct op_host *host, struct staged_keys *staged, struct bytes key, bool only);
void staged_deinit(struct staged_keys *staged);

/* The functions get, put, put_borrowed and remove of struct mode. */
enum err staged_get(struct call *call, struct bytes key, struct value *value_out);
uint8_t *staged_put(struct call *call, struct bytes key, const struct value *value);
/* Puts a value without a copy. False: it is not among the arguments, and nothing was done. */
bool staged_put_argument(struct call *call, struct bytes key, const struct value *value);
bool staged_delete(struct call *call, struct bytes key);

/* ---- for commands of mode gossip ---- */

/* The command makes this change, and nothing else, and is answered when it is done. */
void staged_change(struct call *call, struct bytes key, const struct staged_change *change);
/* Returns the key's record. */
struct bytes staged_record(struct call *call, struct bytes key);

#endif

#ifndef BENCH_COLLECTIONS_H
#define BENCH_COLLECTIONS_H

#include "bench/workload.h"
#include "resp/reply.h"

/* The commands with which the bench uses hashes, lists, sets and sorted sets: what is sent, and what must come back.
 * Each type has keys of its own, so that one server can take all workloads in any order. */

/* Elements that one command loads, or reads by position. */
enum { ELEMENTS_AT_ONCE = 100 };

enum expected {
    EXPECT_NUMBER,
    EXPECT_FOUND, /* a number; 0 is a miss */
    EXPECT_ONE, /* a string or a score; null is a miss */
    EXPECT_SOME, /* an empty array is a miss */
    EXPECT_SPAN, /* fewer elements than requested are a miss */
    EXPECT_ALL, /* fewer pairs than were loaded are a miss */
};

struct collection_command {
    const char *name;
    const char *prefix; /* of its keys: KEY_PREFIX_SIZE bytes */
    /* The arguments after the key, a letter each. m: a member that is loaded; n: a new one; v: a value; s: a score; t:
     * the time; a, z: the ends of a span of positions. A digit is itself. */
    const char *arguments;
    enum operation operation;
    enum expected expected;
    const struct collection_command *loader; /* NULL: it needs no elements */
};

/* NULL: there is none of that name. */
const struct collection_command *collection_command_named(const char *name);
/* The command that pushes in the workload `queue`. */
extern const struct collection_command queue_adder;

struct collection_shape {
    uint64_t elements; /* loaded into each key */
    uint32_t value_size;
};

/* Returns the size of the longest request, for loading or for the workload itself. */
size_t collection_request_max(struct collection_shape shape, bool loading);
/* These two write a request and return its end. */
uint8_t *collection_request(uint8_t *at, const struct collection_command *command,
    struct collection_shape shape, uint64_t key, uint64_t now_ms, struct prng *prng);
/* Loading takes collection_batches() requests for each key; `batch` counts through those of all keys. */
uint8_t *collection_load_request(uint8_t *at, const struct collection_command *loader,
    struct collection_shape shape, uint64_t batch, struct prng *prng);
uint64_t collection_batches(struct collection_shape shape);
/* False: a correct server would not give this reply. */
bool collection_reply_fits(const struct collection_command *command, struct collection_shape shape,
    const struct reply *reply, bool *missed_out);

#endif

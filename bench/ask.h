#ifndef BENCH_ASK_H
#define BENCH_ASK_H

#include "bench/bench_internal.h"

/* What the load generator sends: requests in one scratch buffer, from templates in which only digits change. */

/* What is sent at once; a transaction's end is three commands or four. */
enum ask {
    ASK_NOTHING,
    ASK_GET,
    ASK_SET,
    ASK_SCAN,
    ASK_INCR,
    ASK_WATCH,
    ASK_COMMIT,
    ASK_OWN,
    ASK_FENCED_GET,
    ASK_FENCED_SET,
    ASK_RELEASE,
    ASK_JOB,
    ASK_WATCH_ALL,
    ASK_MEMBER,
    ASK_COMMIT_TWO,
    ASK_ELEMENT,
};

/* An operation under way. */
struct slot {
    uint64_t start_ns;
    uint64_t key;
    uint64_t epoch; /* of the right to the key */
    uint32_t span;
    uint8_t operation;
    uint8_t step;
    uint8_t replies; /* that have come for this step */
    bool failed; /* one of them was an error */
    bool met_busy; /* one of them was -BUSY, so the step is sent again */
};

/* What is sent next for it. */
enum ask ask_of(const struct slot *slot);

/* The command of a step that is ASK_ELEMENT. */
const struct collection_command *ask_command(
    const struct bench_options *options, const struct slot *slot);

struct asker {
    const struct bench_options *options;
    uint8_t *scratch; /* has room for --pipeline requests */
    uint8_t *set_template;
    size_t set_size;
    size_t set_digits; /* where in the template */
    size_t set_value;
    uint8_t get_template[64];
    size_t get_size;
    size_t get_digits;
    uint8_t *expected; /* head of the reply to a GET: "$100" CRLF */
    size_t expected_head;
    int prefilled; /* operation whose templates fill the scratch buffer, or -1 */
    struct prng values;
};

/* False: no memory. */
bool asker_init(struct asker *asker, const struct worker *worker);
void asker_deinit(struct asker *asker);
/* Writes the request at a place in the scratch buffer, behind the one before; returns its end. */
uint8_t *asker_build(struct asker *asker, uint8_t *at, const struct slot *slot);

#endif

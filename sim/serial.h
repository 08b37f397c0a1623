#ifndef SIM_SERIAL_H
#define SIM_SERIAL_H

#include <stddef.h>
#include <stdint.h>

/* Checks that transactions over several keys are strictly serializable. Pure.
 *
 * Each key is a list. A transaction appends unique values to lists and reads whole lists, so the longest read of a key
 * shows the order of its appends. That gives a graph with an edge from transaction A to B if
 *
 *   ww         B appended directly after A,
 *   wr         B read a list that ended with an append of A,
 *   rw         A read a list, and B made the next append to it,
 *   real time  A was acknowledged before B began.
 *
 * The history is strictly serializable if the graph has no cycle and every read is sound. A transaction with an unknown
 * outcome may commit at any time after it began, or never. */

struct serial;

enum serial_outcome { SERIAL_UNKNOWN, SERIAL_COMMITTED, SERIAL_ABORTED };

enum serial_result {
    SERIAL_OK,
    SERIAL_GARBAGE, /* a read has a value that no transaction appended to that key */
    SERIAL_DIRTY, /* a read has a value of an aborted transaction */
    SERIAL_DUPLICATE, /* a read has a value twice */
    SERIAL_FORKED, /* of two reads of a key, neither is a prefix of the other */
    SERIAL_INTERNAL, /* a transaction's operations took effect out of their order */
    SERIAL_LOST, /* an acknowledged append is in no read, although a read began later */
    SERIAL_CYCLE,
};

/* Never NULL. */
struct serial *serial_new(void);
void serial_free(struct serial *history);

/* Calls of serial_begin() and serial_end() are in the order of real time. A transaction's operations are added in its
 * own order, and an operation is named by the number that these two functions return. */
uint32_t serial_begin(struct serial *history);
/* The number is also the value to append. */
uint32_t serial_append(struct serial *history, uint32_t transaction, uint32_t key);
uint32_t serial_read(struct serial *history, uint32_t transaction, uint32_t key);
/* The result of a read. It counts only if the transaction ends as committed. */
void serial_saw(struct serial *history, uint32_t read, const uint32_t *values, uint32_t count);
/* The outcome of a transaction that never ends is unknown. */
void serial_end(struct serial *history, uint32_t transaction, enum serial_outcome outcome);

/* Returns the first anomaly, and describes it in `why`. */
enum serial_result serial_check(const struct serial *history, char *why, size_t why_size);

#endif

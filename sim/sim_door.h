#ifndef SIM_SIM_DOOR_H
#define SIM_SIM_DOOR_H

#include "base/ring.h"
#include "exec/dispatch/op.h"

/* The door through which simulated clients reach a machine: what server/redis/session.c is for real ones, without a
 * socket. Commands go in as RESP, and answers come out when they may be told. */

struct machine;

/* An answer that was not taken yet. */
struct held {
    size_t size;
    ticket_t ticket;
    enum ticket_state state;
};

struct connection {
    struct op_client client; /* first */
    struct machine *machine;
    struct connection *next_gone;
    struct list_link in_readers; /* of its machine */
    struct resp_queue in;
    struct buffer out;
    RING(struct held) held;
    size_t released; /* so many of them may be told */
    struct buffer pushes; /* not taken yet; their order among the answers is not simulated */
    struct buffer taken; /* the answer that was taken last */
    bool waits_for_room; /* its next command does */
    bool has_waited; /* some command has, for keys */
    bool reads_late; /* it has not taken its answers yet: until the next turn */
    uint32_t asked; /* so often whether it has */
};

/* What operations ask of the machine, which has a node now; and the end of what they keep. */
void door_open(struct machine *machine);
void door_close(struct machine *machine);
/* Ends the connections that were left. At the begin of a turn, and before the node is closed. */
void door_sweep(struct machine *machine);

/* Near the end of a turn: runs the reads of the connections that wait for a read phase, in random order. */
void door_run_phase(struct machine *machine);

/* `id`: never used before. Never NULL. */
struct connection *connection_new(struct machine *machine, uint64_t id);
/* The client is gone; the machine hears of it in its next turn: it may sleep in the middle of one. NULL is fine. */
void connection_leave(struct connection *connection);
/* Whole commands come in. */
void connection_send(struct connection *connection, struct bytes commands);
/* Another turn: tries the command again that waits for room. */
void connection_retry(struct connection *connection);
/* Some tickets of the machine's node are not waiting any more. */
void connection_release(struct connection *connection);
/* Takes the next answer, when the machine's turn is over; it borrows until the next call. False: there is none yet. */
bool connection_take(struct connection *connection, struct bytes *answer_out);
/* The same for all pushes that may leave. */
bool connection_take_pushes(struct connection *connection, struct bytes *pushes_out);

#endif

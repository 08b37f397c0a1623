#ifndef SERVER_REDIS_SESSION_H
#define SERVER_REDIS_SESSION_H

#include "base/ring.h"
#include "server/ops/server.h"

/* A client's RESP connection.
 *
 * Commands are parsed and evaluated in the order they arrive. Replies go to `out` at once; those
 * that wait for a ticket hold back themselves and whatever comes behind them (struct held). */

enum session_flags {
    SESSION_CLOSE_AFTER = 8, /* close once the output is out */
    SESSION_REPLY_OFF = 16, /* CLIENT REPLY OFF */
    SESSION_REPLY_SKIP = 32, /* skip the reply of the next command */
    SESSION_REPLY_SKIP_NEXT = 64,
    SESSION_PAUSED = 128, /* parses nothing until a retry: no room for a write, output too long */
    SESSION_CLOSING = 512,
    SESSION_ENDED = 2048, /* the peer sends no more: closed once it has its replies */
    SESSION_STOPPED_READING = 4096, /* loop_pause() is in force */
};

/* The server's lists of sessions; a session may be in each. */
enum session_list {
    SESSION_LIST_HELD, /* has replies that wait for a ticket */
    SESSION_LIST_DIRTY, /* has something for the end of the turn: output, or to be closed */
    SESSION_LIST_PAUSED, /* to be tried again */
    SESSION_LIST_STRANGERS, /* has not given the password; newest first */
};

struct session_link {
    struct session *next;
    struct session **at; /* what points here; NULL: not in the list */
};

/* Output up to `end` (a count of all bytes ever written to `out`), from the end of the one before, leaves when
 * `ticket` is done. */
struct held {
    uint64_t end;
    ticket_t ticket; /* 0: waits only for those before it */
    uint32_t
        replies; /* how many it covers: so many errors replace them if the ticket comes to nothing */
    uint64_t joined; /* bytes before it that leave with it: if it is EXEC's, those since MULTI */
};

struct session {
    struct loop_stream stream;
    struct op_client client;
    struct server *server;
    struct session *next_all, *previous_all;
    struct session_link links[SESSION_LISTS];
    uint64_t id;
    uint32_t flags;
    uint32_t source; /* IPv4 address or hash of it, for limits */
    struct resp_parser parser;
    struct buffer in; /* unparsed rest */
    struct buffer out; /* replies not yet given to the loop */
    struct buffer sending; /* owned by the loop until on_sent */
    uint64_t out_total; /* all bytes ever appended to out: the scale of held.end */
    uint64_t out_released; /* of these, what may leave */
    uint64_t out_given; /* of these, moved to sending */
    uint64_t open_bytes; /* of all, the last: replies since MULTI; 0 outside a transaction */
    uint64_t stalled_left; /* bytes not taken by the peer when it was last looked at */
    uint64_t stalled_since_ns;
    RING(struct held) held;
    char name[64];
    char lib_name[32], lib_version[32];
    char address[64], local_address[64];
    uint64_t created_ns, last_ns;
    uint64_t asked_ns; /* since when something it has asked for is not answered; 0: nothing */
    uint64_t counted_bytes; /* of server.client_bytes, or of stranger_bytes: */
    uint64_t *counted_in;
};

/* What operations ask of a session. A client that came through another door is no session. */
extern const struct op_door session_door;

/* server/redis/session.c */
void session_accept(void *server, int fd);
/* Goes on with parsing after a pause. */
void session_continue(struct session *session);
/* Releases what waits no more and hands it to the loop; replies that came to nothing become errors. */
void session_release(struct session *session);
/* Adds to the memory that it is known to use, between two accounts; modulo 2^64: may be less. */
void session_count(struct session *session, uint64_t bytes);
/* All clients together use more memory than --client-memory allows, and this one has more than a little: `held`. */
bool session_greedy(const struct session *session, uint64_t held);
#define OVER_BUDGET_ERROR "OOM " OVER_BUDGET
/* Closes (CLIENT KILL, shutdown); after_output: what is written so far still goes out. */
void session_close(struct session *session, bool after_output);
/* The client has an answer to all that came from it, and is not within a transaction. */
bool session_rests(const struct session *session);
/* Tries those again that could not go on; from on_wake and on_tick. */
void sessions_retry(struct server *server);
/* Some ticket is done, or came to nothing. */
void sessions_on_tickets(struct server *server);
/* End of a loop turn: outputs go out. */
void sessions_turn_end(struct server *server);
/* Periodic: idle and pre-auth time-outs, slow readers, paused sessions. */
void sessions_tick(struct server *server);
void sessions_close_all(struct server *server);

#endif

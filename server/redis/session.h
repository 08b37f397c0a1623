#ifndef SERVER_REDIS_SESSION_H
#define SERVER_REDIS_SESSION_H

#include "base/ring.h"
#include "modules/acl/user_limits.h"
#include "server/core/server.h"
#include "server/redis/conn.h"

/* A RESP client: all that the server keeps for it, apart from the network side (server/redis/conn.h).
 *
 * Commands are popped from the connection's queue and run in order. Replies go to `out` at once; those
 * that wait for a ticket hold back themselves and whatever comes behind them (struct held). */

enum session_flags {
    SESSION_CLOSE_AFTER = 8, /* close once the output is out */
    SESSION_REPLY_OFF = 16, /* CLIENT REPLY OFF */
    SESSION_REPLY_SKIP = 32, /* skip the reply of the next command */
    SESSION_REPLY_SKIP_NEXT = 64,
    SESSION_PAUSED = 128, /* runs nothing until a retry: no room for a write, output too long */
    SESSION_CLOSING = 512,
    SESSION_ENDED = 2048, /* the peer sends no more: closed once it has its replies */
    SESSION_RUNNING = 4096, /* run_input() is on the stack */
    SESSION_READS_AHEAD = 8192, /* the client reads no reply until it has sent its whole pipeline */
    SESSION_NO_EVICT = 1 << 17, /* only shown by CLIENT LIST, like the next */
    SESSION_TAKES_REDIRECT = 1 << 19,
    SESSION_RDB_ONLY = 1 << 20, /* REPLCONF rdb-only: it expects no replication stream */
    SESSION_GAVE_UP =
        1 << 21, /* the peer has closed during a long command: nothing is popped for it */
    SESSION_UNIX = 1 << 22, /* it came through the Unix socket */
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
    struct op_client client;
    struct server *server;
    struct list_link link, in_held, in_dirty, in_paused, in_strangers; /* the server's lists */
    struct list_link in_batch;
    struct list_link in_monitors, in_visited;
    uint32_t flags;
    struct user_seat seat;
    struct auth_client auth;
    struct share share;
    uint32_t turn; /* of the loop, in which its commands have taken: */
    uint64_t turn_ns;
    struct buffer out; /* replies not yet given to the connection */
    struct buffer pushes; /* not yet in `out` */
    uint64_t in_total, commands; /* all bytes ever received, and commands taken */
    uint64_t out_total; /* all bytes ever appended to out: the scale of held.end */
    uint64_t out_released; /* of these, what may leave */
    uint64_t out_given; /* of these, given to the connection */
    uint64_t open_bytes; /* of all, the last: replies since MULTI; 0 outside a transaction */
    uint64_t pushed_bytes; /* of the output that waits, at most so many are pushes */
    uint64_t behind_since_ns; /* its output is over the soft limit of pushes; 0: it is not */
    RING(struct held) held;
    struct tracker *tracker; /* server/redis/tracking.h; NULL: it is not tracked */
    char name[256];
    char lib_name[128], lib_version[32];
    char address[112], local_address[112]; /* "host:port", or a socket's path and ":0" */
    uint64_t created_ns, last_ns;
    uint64_t asked_ns; /* since when something it has asked for is not answered; 0: nothing */
    uint64_t counted_bytes; /* of the pool's client_bytes, or of stranger_bytes: */
    uint64_t *counted_in;
    struct session_upload { /* a large command that is being received: session_may_receive() */
        struct pool_entry entry;
        uint64_t commands; /* that the session had taken before it */
        uint64_t renewed_size; /* of the input, when the reservation was last renewed */
        uint64_t queued_bytes; /* its part of client_pool.queued_bytes */
    } upload;
    struct conn conn;
};

/* What operations ask of a session. A client that came through another door is no session. */
extern const struct op_door session_door;

static inline struct session *session_of_client(const struct op_client *client)
{
    return CONTAINER_OF(client, struct session, client);
}

/* Bytes that wait for the peer. */
static inline uint64_t session_output_bytes(const struct session *session)
{
    return session->out.size - session->out.head + session->pushes.size +
        session->conn.stream.send_left;
}

/* NULL: there is none with this id. */
static inline struct session *session_find(const struct server *server, uint64_t id)
{
    LIST_EACH (&server->sessions, struct session, link, session) {
        if (session->client.id == id) return session;
    }
    return NULL;
}

/* The loop_accept_fn of the RESP ports; `ctx` is the server (server/redis/accept.c). */
void session_take(void *ctx, int fd, struct loop_tls *tls);
/* The same for the Sentinel port. */
void session_take_for_sentinel(void *ctx, int fd, struct loop_tls *tls);
/* Serves one that is filled in, and frees it when its connection has ended. */
void session_start(struct session *session, int fd, struct loop_tls *tls);
/* Makes a stranger the user that it is without a password, if there is one and the users are known. */
void session_log_in(struct session *session);
/* Ends the connections of a user that was deleted. */
void sessions_drop_user(struct server *server, const struct user *user);
/* Closes at once: output that has not left is dropped. */
void session_close(struct session *session);
/* Runs the input that has come in this turn. */
void session_take_input(struct session *session);
/* Copies the input that has not run. False: the session was closed for lack of memory. */
bool session_save_input(struct session *session);
/* Tries those again that could not go on; from on_wake and on_tick, for a millisecond. */
void sessions_retry(struct server *server);
/* Runs a read phase (server/redis/readers.h). Sessions that remain in server->readers need another turn. */
void sessions_run_readers(struct server *server);
/* From within a long command: refuses the commands that have waited too long, and sends replies. */
void sessions_serve_while_busy(struct server *server);
/* After a long command: ends the waits of clients that have disconnected meanwhile. */
void sessions_find_closed(struct server *server);
/* Some ticket is done, or came to nothing. */
void sessions_on_tickets(struct server *server);
/* Call in each turn. Turns the lines of MONITOR on while any node has a monitor (server/redis/command_monitor.c). */
void monitors_update(struct server *server);
/* End of a loop turn: outputs go out. */
void sessions_turn_end(struct server *server);
/* Periodic: idle and pre-auth time-outs, slow readers. */
void sessions_tick(struct server *server);
/* Shutdown: closes those that rest, or all if it is `late`, once their output is out. */
void sessions_end(struct server *server, bool late);
void sessions_close_all(struct server *server);

/* Holds a command to the quotas of its user. False: it does not run now, and *done_out is as of op_submit(). */
bool session_admit(
    struct session *session, uint32_t argc, const struct bytes *argv, bool *done_out);
/* As op_refuse(). */
void session_refuse(
    struct session *session, uint32_t argc, const struct bytes *argv, const char *error);

#endif

#ifndef SERVER_REDIS_SESSION_INTERNAL_H
#define SERVER_REDIS_SESSION_INTERNAL_H

#include "server/redis/session.h"

/* What the files of a session share. */

static inline struct session *session_of(struct conn *conn)
{
    return CONTAINER_OF(conn, struct session, conn);
}

/* session_memory.c */
void session_count(struct session *session, uint64_t bytes);
void session_account(struct session *session);
void session_limit_strangers(const struct session *grown);
/* Returns whether so much output is pending that the client is disconnected if it stops reading. */
bool session_output_over_limit(const struct session *session);
/* Returns whether so much output is pending that the client's next command must wait. */
bool session_output_crowded(const struct session *session);
/* Call in each turn. Sets server->input.is_paced while client memory is short. */
void sessions_pace_input(struct server *server);
/* While input is paced. False: the session has part of a large command, and must wait for its turn. */
bool session_may_receive(struct session *session);
void session_end_upload(struct session *session);
void session_drop_slow_reader(struct session *session);
void session_shrink(struct session *session);

/* session_output.c */
void session_mark_dirty(struct session *session);
void session_replied(struct session *session, ticket_t ticket);
void session_take_pushes(struct session *session);
bool session_has_answered(const struct session *session);
/* Gives a dirty session's output to its connection. */
void session_flush(struct session *session, uint64_t now_ns);
void session_on_sent(struct conn *conn);

/* session_input.c */
void session_wait_for_retry(struct session *session);
/* Starts the client's pause if its large command has been answered (server/core/share.h). */
void session_throttle_after_reply(struct session *session);
void session_settle(struct session *session);
void session_abandon_wait(struct session *session);
void session_continue(struct session *session);
void session_on_input(struct conn *conn, size_t size, bool probed);
void session_on_end(struct conn *conn);
/* Returns whether the session can be served from within the long command of another client. */
bool session_may_nest(struct conn *conn);

#endif

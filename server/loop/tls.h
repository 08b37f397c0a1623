#ifndef SERVER_LOOP_TLS_H
#define SERVER_LOOP_TLS_H

#include "server/loop/loop.h"
#include "tls/tls.h"

/* Encrypted streams. Once started, such a stream is used like any other (loop.h), and its owner sees plain bytes only.
 * The handshake is made before: server/loop/gate.h. */

/* Takes a link whose handshake is done. NULL: no memory, and the link stays the caller's. */
struct loop_tls *loop_tls_open(struct tls_link *link);
/* Like loop_start_stream(), and the same if `tls` is NULL. Takes ownership of `fd` and `tls`. */
void loop_start_tls(struct loop *loop, struct loop_stream *stream,
    const struct loop_stream_ops *ops, int fd, struct loop_tls *tls);
/* Refuses a connection instead: sends a short text if that can be done at once, and closes. */
void loop_turn_away(int fd, struct loop_tls *tls, const char *text);

/* These are for any stream, from its start until on_closed returns. */

static inline bool loop_is_encrypted(const struct loop_stream *stream)
{
    return stream->tls != NULL;
}

/* The name in the client's verified certificate. NULL: there is none. */
const char *loop_client_name(const struct loop_stream *stream);
/* Returns whether the certificate that the client was shown is for this name or address. */
bool loop_has_name(const struct loop_stream *stream, struct bytes name);
/* The host name that the client has asked for in its handshake, unchecked; NULL: none. */
const char *loop_requested_name(const struct loop_stream *stream);

size_t loop_tls_bytes(const struct loop_tls *tls);
/* Returns the memory that is held for the stream, in addition to its owner's. */
static inline size_t loop_stream_bytes(const struct loop_stream *stream)
{
    if (stream->tls == NULL) return 0;
    return stream->remote != NULL ? stream->remote_tls_bytes : loop_tls_bytes(stream->tls);
}

#endif

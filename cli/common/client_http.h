#ifndef CLI_COMMON_CLIENT_HTTP_H
#define CLI_COMMON_CLIENT_HTTP_H

#include "base/buffer.h"
#include "cli/common/cli.h"
#include "tls/remote.h"

/* The HTTP client of the operator's commands. The one source that sees libcurl. Blocks. */

/* How nodes are reached, and as whom. */
struct client_login {
    struct remote_access access;
    char password[CLI_PASSWORD_SIZE]; /* "": none */
};

enum { CLIENT_SILENCE_S = 2 }; /* after which a node is suspected of hanging */

struct client_request {
    const char *node; /* "host:port" */
    const char *path; /* "/status" */
    const char *what; /* what it is for, to be named if it fails without a reason; NULL: the path */
    const struct client_login *login;
    const char *field; /* a further line of the head; may be NULL */
    bool post; /* without a body; else GET */
    struct bytes put; /* at != NULL: PUT with this body */
    bool remove; /* DELETE */
    uint32_t patience_s; /* the transfer may stand still for so long; 0: 30 */
    uint32_t within_ms; /* or all of it may take so long; 0: any time */
    bool hurries; /* does not wait for a long command; other requests with `within_ms` may be sent twice */
    /* Gets the body as it comes; false stops the transfer. Called only for success. NULL: it goes to `answer`. */
    bool (*on_body)(void *ctx, struct bytes bytes);
    /* Called several times a second, with what is known: total 0 is unknown. May be NULL. */
    void (*on_progress)(void *ctx, uint64_t received, uint64_t total);
    /* Is asked after each CLIENT_SILENCE_S before the answer begins; true gives the transfer up. May be NULL. */
    bool (*hangs)(const struct client_login *login, const char *node, double since_s);
    /* Is asked at least once a second, all along; likewise. May be NULL. */
    bool (*gives_up)(void *ctx);
    void *ctx;
    /* the result: */
    enum err err; /* as client_send() or operator_try() has returned it */
    struct buffer answer; /* the caller's to release */
    long status; /* 0: there was no answer */
    bool sent; /* false: the node has certainly not seen the request */
    char type[16]; /* the field Duramen-Type */
    char detail[512];
    char code[40]; /* for cli_fail(): the node's, or "unreachable", "tls", "unknown" or "" */
};

/* OK: success, 200 to 299, and the whole body was delivered. Else `detail` gets a sentence that names the
 * node and says what happened. ERR_CLOSED: not reached, or lost on the way; ERR_TRUNCATED: on_body
 * stopped it; ERR_PERMISSION: 401, 403, or refused in TLS by either side; ERR_IO: any other status. */
enum err client_send(struct client_request *request) MUST_CHECK;

/* What to do if a node does not know who asks, or if it knows and `forbids` it: the end of a sentence. */
const char *client_advice(const struct client_login *login, bool forbids);

/* Appends the text to the path, escaped. False: there is no room in its `size` bytes. */
bool client_path_add(char *path, size_t size, struct bytes text) MUST_CHECK;

#endif

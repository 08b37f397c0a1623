#ifndef SERVER_CLI_CLIENT_HTTP_H
#define SERVER_CLI_CLIENT_HTTP_H

#include "base/buffer.h"

/* The HTTP client of the operator's commands. The one source that sees libcurl. Blocks. */

struct client_request {
    const char *node; /* "host:port" */
    const char *path; /* "/status" */
    const char *what; /* what it is for, to be named if it fails; NULL: the path */
    const char *password; /* NULL: none; sent as a bearer token */
    bool post; /* without a body; else GET */
    struct bytes put; /* at != NULL: PUT with this body */
    bool remove; /* DELETE */
    uint32_t patience_s; /* the transfer may stand still for so long; 0: 30 */
    uint32_t within_ms; /* or all of it may take so long; 0: any time */
    /* Gets the body as it comes; false stops the transfer. Called only for success. NULL: it goes to `answer`. */
    bool (*on_body)(void *ctx, struct bytes bytes);
    /* Called several times a second, with what is known: total 0 is unknown. May be NULL. */
    void (*on_progress)(void *ctx, uint64_t received, uint64_t total);
    void *ctx;
    /* the result: */
    struct buffer answer; /* the caller's to release */
    long status; /* 0: there was no answer */
    bool sent; /* false: the node has certainly not seen the request */
    char detail[512];
};

/* OK: success, 200 to 299, and the whole body was delivered. Else `detail` gets a sentence that names the
 * node and says what happened. ERR_CLOSED: not reached, or lost on the way; ERR_TRUNCATED: on_body
 * stopped it; ERR_PERMISSION: 401 or 403; ERR_IO: any other status. */
enum err client_send(struct client_request *request) MUST_CHECK;

/* Appends the text to the path, escaped. False: there is no room in its `size` bytes. */
bool client_path_add(char *path, size_t size, struct bytes text) MUST_CHECK;

#endif

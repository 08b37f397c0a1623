#ifndef CLI_COMMON_CLIENT_RESP_H
#define CLI_COMMON_CLIENT_RESP_H

#include "cli/common/client_http.h"
#include "resp/reply.h"

/* A command's connection to an address that may be a node's RESP door. Blocks.
 *
 * Whatever fails leaves a sentence in `detail` that begins with the address, and has no control characters. */

enum client_door {
    DOOR_NONE, /* nothing is there, or it does not answer, or not to us */
    DOOR_OTHER, /* something answers, but not as a node */
    DOOR_RESP,
    DOOR_HTTP,
};

enum client_outcome {
    CLIENT_DONE,
    CLIENT_REFUSED, /* as any node would */
    CLIENT_UNAVAILABLE, /* certainly not applied; another node may do better */
    CLIENT_UNKNOWN, /* it may have been applied */
};

enum { CLIENT_DETAIL_SIZE = 512 };

/* Zero-initialised is closed. */
struct client_resp {
    bool open;
    const struct client_login *login;
    char node[OPTION_ADDRESS_SIZE];
    struct remote_context context;
    struct remote remote;
    struct buffer in;
    struct reply_parser parser;
    size_t parsed; /* bytes at the front of `in` that the parser is done with */
    /* The last reply, whole, for reply_take(); valid until the next one is asked for. */
    struct bytes reply;
    bool pushed; /* it is a push of RESP 3, and reads as an array */
    char detail[CLIENT_DETAIL_SIZE];
    char code[40]; /* for cli_fail() */
    bool advised; /* `detail` says what to do */
};

/* Closes it, connects anew, and finds out within `timeout_s` what is spoken there, by a request that changes nothing
 * and has no password. Stays open only for DOOR_RESP. */
enum client_door client_resp_open(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s);
/* The same without that request, for a server that is no node. False: it is closed. */
bool client_resp_connect(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s);
/* Keeps `detail`. */
void client_resp_close(struct client_resp *resp);
/* Says AUTH, if there is a user or a password. Never CLIENT_UNKNOWN. */
enum client_outcome client_resp_login(struct client_resp *resp);
/* Enters a bucket; NULL is none. One that does not exist is refused, unless there is `made_out`. Never
 * CLIENT_UNKNOWN. */
enum client_outcome client_resp_select(
    struct client_resp *resp, const char *bucket, bool *made_out);
/* Says that the node has no such bucket. Returns CLIENT_REFUSED. */
enum client_outcome client_resp_lacks(struct client_resp *resp, const char *bucket);

/* Appends what comes next to `in`. ERR_AGAIN; ERR_CLOSED: errno says why, 0 if it was closed in order. */
enum err client_resp_fill(struct client_resp *resp, int timeout_ms) MUST_CHECK;
/* Sends commands that are encoded already. */
bool client_resp_write(struct client_resp *resp, const struct buffer *request) MUST_CHECK;
/* False: the node has not got the whole command. */
bool client_resp_send(struct client_resp *resp, const struct bytes *words, size_t count) MUST_CHECK;
/* Waits for the next `reply`. ERR_AGAIN: nothing has come for `timeout_ms` (-1: no limit), or a signal has; call again
 * to go on. Any other error has closed the connection. */
enum err client_resp_receive(struct client_resp *resp, int timeout_ms) MUST_CHECK;
/* If the last `reply` is an error, sets `detail` and `code`, and is not CLIENT_DONE. */
enum client_outcome client_resp_judge(struct client_resp *resp);
/* Waits for the next `reply` while the node shows that it lives, and judges it: an error is not CLIENT_DONE. */
enum client_outcome client_resp_await(struct client_resp *resp);
/* Sends, and then does that. */
enum client_outcome client_resp_call(
    struct client_resp *resp, const struct bytes *words, size_t count);
/* The same with up to 8 texts, which end with NULL. */
enum client_outcome client_resp_ask(struct client_resp *resp, ...) __attribute__((sentinel));
/* The value of a field in the last reply, which is one of INFO; empty if it has none. */
struct bytes client_resp_field(const struct client_resp *resp, const char *name);
/* The last reply is an error that begins so. */
bool client_resp_said(const struct client_resp *resp, const char *start);
/* Sets `detail` to the address and these words, and `code` to what stands for `outcome`. Returns that. */
enum client_outcome client_resp_fail(struct client_resp *resp, enum client_outcome outcome,
    const char *format, ...) __attribute__((format(printf, 3, 4)));

/* For whoever has waited for an answer for CLIENT_SILENCE_S: true if the node does not take a new connection either. */
bool client_node_hangs(const struct client_login *login, const char *node);

#endif

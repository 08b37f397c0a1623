#ifndef CLI_COMMON_CLIENT_RESP_H
#define CLI_COMMON_CLIENT_RESP_H

#include "cli/common/client_busy.h"
#include "cli/common/client_http.h"
#include "resp/reply.h"

/* A blocking connection from the CLI to an address that may be a node's RESP port.
 *
 * Every failure leaves a message in `detail` that begins with the address, and has no control characters. */

enum client_door {
    DOOR_NONE, /* the connection has failed, timed out or been refused */
    DOOR_OTHER, /* the server there is not a node */
    DOOR_RESP,
    DOOR_HTTP,
};

enum client_outcome {
    CLIENT_DONE,
    CLIENT_REFUSED, /* any other node would refuse too */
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
    /* The last complete reply, for reply_take(); valid until the next one is read. */
    struct bytes reply;
    bool pushed; /* it is a push of RESP 3, and reads as an array */
    char detail[CLIENT_DETAIL_SIZE];
    char code[40]; /* for cli_fail() */
    bool advised; /* `detail` says what to do */
    bool is_busy; /* the last probe or failure has shown a long command */
};

/* Reconnects, and detects the protocol within `timeout_s`, with a probe that changes nothing and has no password. The
 * connection stays open only for DOOR_RESP. */
enum client_door client_resp_open(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s);
/* Connects without the probe, for a server that is not a node. False: the connection is closed. */
bool client_resp_connect(struct client_resp *resp, const struct client_login *login,
    const char *node, unsigned timeout_s);
/* Keeps `detail`. */
void client_resp_close(struct client_resp *resp);
/* Sends AUTH, if there is a user or a password. Never returns CLIENT_UNKNOWN. */
enum client_outcome client_resp_login(struct client_resp *resp);
/* Selects a bucket; NULL selects none. A bucket that does not exist is refused, unless `made_out` is given. Never
 * returns CLIENT_UNKNOWN. */
enum client_outcome client_resp_select(
    struct client_resp *resp, const char *bucket, bool *made_out);
/* Records the error that the node has no such bucket. Returns CLIENT_REFUSED. */
enum client_outcome client_resp_lacks(struct client_resp *resp, const char *bucket);

/* Appends the next received bytes to `in`. ERR_AGAIN; ERR_CLOSED: errno says why, 0 after a clean close. */
enum err client_resp_fill(struct client_resp *resp, int timeout_ms) MUST_CHECK;
/* Sends commands that are encoded already. */
bool client_resp_write(struct client_resp *resp, const struct buffer *request) MUST_CHECK;
/* False: the node has not got the whole command. */
bool client_resp_send(struct client_resp *resp, const struct bytes *words, size_t count) MUST_CHECK;
/* Waits for the next `reply`. ERR_AGAIN: nothing has come for `timeout_ms` (-1: no limit), or a signal has; call again
 * to go on. Any other error has closed the connection. */
enum err client_resp_receive(struct client_resp *resp, int timeout_ms) MUST_CHECK;
/* If the last `reply` is an error, sets `detail` and `code`, and returns an outcome other than CLIENT_DONE. */
enum client_outcome client_resp_judge(struct client_resp *resp);
/* Waits for the next `reply` as long as the node is alive, and then calls client_resp_judge(). */
enum client_outcome client_resp_await(struct client_resp *resp);
/* Sends a command, and then calls client_resp_await(). Repeats both after -BUSY. */
enum client_outcome client_resp_call(
    struct client_resp *resp, const struct bytes *words, size_t count);
/* Like client_resp_call(), with up to 8 C strings, followed by NULL. */
enum client_outcome client_resp_ask(struct client_resp *resp, ...) __attribute__((sentinel));
/* Returns the value of a field in the last reply, which must be to INFO; empty if there is no such field. */
struct bytes client_resp_field(const struct client_resp *resp, const char *name);
/* Returns whether the last reply is an error that begins with `start`. */
bool client_resp_said(const struct client_resp *resp, const char *start);
/* Sets `detail` to the address and these words, and `code` to what stands for `outcome`. Returns that. */
enum client_outcome client_resp_fail(struct client_resp *resp, enum client_outcome outcome,
    const char *format, ...) __attribute__((format(printf, 3, 4)));

/* Call after waiting CLIENT_SILENCE_S for a reply. Returns true if a new connection to the node times out too. If the
 * cluster is busy, notes that for the time from `since_s` on. */
bool client_node_hangs(const struct client_login *login, const char *node, double since_s);
/* Probes the node, and returns client_note_busy() if the cluster is busy. */
bool client_node_is_busy(const struct client_login *login, const char *node, double since_s);

#endif

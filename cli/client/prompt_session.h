#ifndef CLI_CLIENT_PROMPT_SESSION_H
#define CLI_CLIENT_PROMPT_SESSION_H

#include <signal.h>

#include "cli/client/prompt_show.h"
#include "cli/common/operator.h"
#include "exec/call/command.h"

/* The commands of `duramen cli` on their way to a node, over as many connections as it takes.
 *
 * A new connection has the user, bucket and version of RESP that the lost one had. A command is sent a second time only
 * if it reads, or if a node that is cut off or busy has refused it. No command of a transaction runs outside it, and no
 * transaction without its WATCH. */

/* The state that a new connection must restore. */
struct standing {
    char user[256], password[CLI_PASSWORD_SIZE], bucket[256]; /* "": the default */
    bool resp3;
};

struct prompt_session {
    struct operator_input *input;
    struct client_resp resp;
    struct standing standing;
    const volatile sig_atomic_t *interrupted; /* by Ctrl-C */
    enum show_style style;
    bool interactive;
    bool quiet_errors; /* the caller prints a command's error */
    bool in_multi, watching;
    bool lost; /* the connection was lost during a MULTI or after a WATCH */
    bool spoilt; /* the transaction is aborted: one of its lines could not be sent */
    bool streamed; /* Ctrl-C has ended a subscription */
    struct buffer
        selects; /* a text with its NUL for each queued command: the bucket of a SELECT, else "" */
    struct buffer queued; /* the commands since MULTI, as they were sent */
    size_t queued_count;
    char code[40], error[CLIENT_DETAIL_SIZE + 128]; /* of the last failure */
};

enum session_result {
    SESSION_DONE,
    SESSION_FAILED,
    SESSION_DERAILED, /* failed, and what a script sends next would run in the wrong bucket or context */
    SESSION_OVER, /* failed, and no node can be reached, or nothing can be printed */
};

/* Connects as the flags say. False: `error` says why not. */
bool prompt_session_open(struct prompt_session *session);
void prompt_session_close(struct prompt_session *session);
/* Sends a command, and prints its reply or why there is none. A subscription is followed until Ctrl-C. */
enum session_result prompt_session_run(
    struct prompt_session *session, const struct bytes *words, size_t count);
/* Notes a failure that is not the node's reply, and prints it instead of a reply. Returns SESSION_FAILED. */
enum session_result prompt_session_fail(struct prompt_session *session, const char *code,
    const char *format, ...) __attribute__((format(printf, 3, 4)));
/* Like prompt_session_fail(), for a line that cannot be sent. It aborts a transaction, as a refused command does. */
enum session_result prompt_session_refuse(struct prompt_session *session, const char *why);
/* Prints a reply that no node has sent. */
enum session_result prompt_session_show(struct prompt_session *session, struct bytes reply);
/* The node's reply to COMMAND DOCS, valid until the next command; empty if it cannot be fetched now. */
struct bytes prompt_session_docs(struct prompt_session *session);
/* The row of this program's own table that the words name; NULL: none. */
const struct command *prompt_command(const struct bytes *words, size_t count);

#endif

#ifndef MODULES_ACL_DENIALS_H
#define MODULES_ACL_DENIALS_H

#include "exec/call/host.h"

/* What ACL LOG shows: the last logins and requests that this node has refused. Those that are alike and come within a
 * minute are one entry. Entries have a bounded size, and there is a bounded number of them. */

enum { DENIALS_KEPT = 128, DENIALS_KEPT_MAX = 16384, DENIAL_TEXT_MAX = 256 };

enum denial_reason {
    DENIED_AUTH,
    DENIED_COMMAND,
    DENIED_KEY,
    DENIED_CHANNEL,
    DENIED_BUCKET,
    DENIED_DATABASE
};
enum { DENIAL_REASONS = DENIED_DATABASE + 1 };
struct denials {
    struct list entries; /* newest first */
    int64_t most;
    uint64_t next_id;
    uint64_t counts[DENIAL_REASONS];
};

struct denial {
    enum denial_reason reason;
    const char *context; /* a constant: "toplevel", "multi", "lua" */
    struct bytes object; /* the command's name, the key, the channel, the bucket; "AUTH" */
    struct bytes user;
    const struct op_client *client; /* NULL: there is none, and `address` is used */
    const char *address; /* may be NULL */
};

struct denial_entry {
    struct list_link link;
    uint64_t id, count;
    int64_t first_ms, last_ms;
    enum denial_reason reason;
    const char *context;
    struct bytes object, user; /* cut to DENIAL_TEXT_MAX */
    struct buffer client_info; /* of the last one, in the form of CLIENT INFO */
};

/* Logs and counts a denial. If a script runs here for a client of another node, a copy of the entry goes there with the
 * script's reply. */
void denials_note(struct op_host *host, const struct denial *denial);
/* Like denials_note(), for a command that lacks a permission. */
void denials_note_refusal(const struct op_client *client, const struct refusal *refusal);
/* Logs the entries that came with a reply: op_host.denied(). */
void denials_receive(void *ctx, const struct op_client *client, struct bytes entries);
/* Keeps the newest `most`. */
void denials_trim(struct denials *denials, uint64_t most);
const char *denial_reason_name(enum denial_reason reason);

#endif

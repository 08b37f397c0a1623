#ifndef EXEC_CALL_HOOKS_H
#define EXEC_CALL_HOOKS_H

#include "exec/call/key_sight.h"
#include "exec/call/plan.h"
#include "exec/wire/wire.h"

/* Hooks: how the path of a command calls the modules above it without knowing them. */

/* For the commands of one module; their rows point to this. Every function is optional. */
struct command_hooks {
    /* Called at the client's node before the command is queued or routed, also if another command wraps it. */
    struct plan (*receive)(struct call *call);
    /* Called there before the usual routing, which PLAN_PASS leaves in force. */
    struct plan (*route)(struct call *call);
    /* Returns whether a READONLY client's command is better run on the local replica than at the leader. NULL: yes. */
    bool (*prefers_replica)(const struct call *call);
    /* Returns whether a COMMAND_WRITE is certain to write nothing with these arguments. NULL: no. */
    bool (*only_reads)(const struct call *call);
    /* Called on the node that is about to run the command. `call` is the command, its wrapper or its EXEC. */
    struct plan (*prepare)(
        struct call *call, const struct command *command, uint32_t argc, const struct bytes *argv);
    /* Runs a script that names no keys without effect or reply, and returns the range of its first key, or 0. */
    uint16_t (*probe)(struct call *call);
    /* Runs a transaction that consists of such commands, as plan.start. They cannot be mixed with others. */
    bool (*exec)(struct call *call);
};

enum { SCOPED_ID_SIZE = 32 };

/* For all commands. Every function is set. */
struct exec_hooks {
    /* Permissions. check_permission() is for a client with a user; `report` puts a refusal into the ACL log. */
    struct plan (*check_permission)(const struct call *call, bool report);
    /* Write and read the FORWARD_AS_USER in front of an RPC whose command_needs_user(). */
    void (*put_user)(struct buffer *body, const struct op_client *client);
    enum err (*get_user)(
        struct codec_reader *reader, struct op_client *client, char address_out[CLIENT_PLACE_MAX]);
    void (*release_user)(struct user *user);
    /* Which keys a client may list: sight_has_all_keys(), sight_has_key() and sight_resumes(). */
    bool (*sees_all_keys)(const struct sight *sight);
    bool (*sees_key)(const struct sight *sight, struct bytes key);
    bool (*sees_keys_after)(const struct sight *sight, struct bytes key, struct bytes *start_out);
    /* Checks the permissions of a blocked client again, and logs a refusal. The client must have a user. If the
     * command could not be read (NULL), only a user without restrictions keeps waiting. */
    bool (*may_keep_waiting)(const struct call *call, struct answer_failure *failure_out);
    /* Hashes a client's id together with its user, which must be set. False: the user is `default`. */
    bool (*scope_id)(const struct op_client *client, struct bytes id, uint8_t out[SCOPED_ID_SIZE]);

    /* Quotas, for a host that has any. Calls run(), and undoes the command if it has added too much. */
    void (*run_within_quota)(struct call *call, void (*run)(struct call *call));
    void (*quota_tend)(struct op_host *host); /* a transaction has ended */
    /* Returns whether the queued command can run without waiting for its bucket's quota. */
    bool (*quota_is_open)(struct op_host *host, const struct queued_command *queued);
    /* A command of this RPC waits for a quota. */
    bool (*quota_is_awaited)(const struct node_execution *execution);
    /* Notes that the open transaction has written this GC task, which removes pages that still count as used. */
    void (*quota_note_garbage)(
        struct op_host *host, uint16_t bucket, uint16_t range, struct bytes chore);
    /* Returns whether so many more bytes fit into the bucket without evictions. Also for a host without quotas. */
    bool (*quota_has_room)(struct op_host *host, uint16_t bucket, size_t bytes);
    /* Returns the text of the last ANSWER_OVER_QUOTA, which EXEC repeats. */
    const char *(*quota_refusal)(const struct op_host *host);

    /* Pub/sub. */
    bool (*may_publish)(const struct call *call);
    /* Writes the FORWARD_AFTER that keeps an RPC's messages behind those that this node has published. */
    void (*put_mark)(struct buffer *body, struct op_host *host);
    /* Keeps the messages of an RPC with an unknown outcome from arriving after its client's next ones. */
    void (*abandon)(struct op_host *host, uint64_t rpc);
    /* The call has added to op_host.outbox; its reply begins at `before`. */
    void (*published)(struct call *call, size_t before);
    /* Publishes the messages that a leader has put in front of a reply, and returns the reply. */
    struct bytes (*take_messages)(struct op_client *client, struct bytes written);

    /* Keyspace events, for a host whose `notifies` is not 0. Each adds to the open transaction's outbox. */
    void (*notify)(
        struct op_host *host, uint32_t class, const char *event, uint16_t bucket, struct bytes key);
    /* The call is about to write or delete a key, or has emptied a collection: the events that no command reports. */
    void (*notify_put)(struct call *call, struct bytes key, uint8_t flags);
    void (*notify_delete)(struct call *call, struct bytes key);
    void (*notify_emptied)(struct call *call, struct bytes key);
    /* The call is about to write the pages of a hash. True: "hexpired" was reported for the old value. */
    bool (*notify_hash)(struct call *call, struct bytes key);

    /* Search indexes take the marks of the open transaction (cluster/node/txn/marks.h). If index_command() fails, it
     * aborts the call, with an error in place of the reply at `before`. index_before_commit() is node_config.marked. */
    void (*index_command)(struct call *call, size_t before);
    bool (*index_before_commit)(struct op_host *host);

    /* For EXEC, and a client with a `database`: looks up the ids again that empty databases may have lost. */
    struct plan (*refresh_databases)(struct call *call);
    /* The call needs keys of several ranges, in these buckets. Returns PLAN_WAIT while they are gathered into one, or
     * else `refusal`, perhaps with advice added. A single node only notes the need, and returns PLAN_PASS. */
    struct plan (*gather)(struct call *call, const struct bucket_set *buckets, struct plan refusal);
    /* Called before a CROSSSLOT. False: the client is blocked while this node asks whether the bucket's keys have been
     * put into one range. */
    bool (*confirm_spread)(struct call *call);

    /* Returns whether an unfinished restore locks the bucket, as the local replica of `range` shows; 0 stands for any
     * range. NODE_ALL_BUCKETS checks only for a restore of the whole cluster. */
    bool (*is_restoring)(struct op_host *host, uint16_t range, uint16_t bucket);
    /* Also true for the spare bucket of `restore --replace`, which has no lock. `range` must not be 0. */
    bool (*is_filling)(struct op_host *host, uint16_t range, uint16_t bucket);
    /* Likewise, but only until all pages have arrived, and with them the records of indexes. */
    bool (*lacks_pages)(struct op_host *host, uint16_t range, uint16_t bucket);
};

/* Filled by modules_register(), before any other thread looks at it. */
extern struct exec_hooks exec_hooks;

static inline bool call_is_restoring(const struct call *call)
{
    return exec_hooks.is_restoring(call->host, call->range, call->bucket);
}

/* Called when a transaction of commands has been committed or aborted. */
static inline void host_end_transaction(struct op_host *host)
{
    if (host->quotas != NULL) exec_hooks.quota_tend(host);
}

#endif

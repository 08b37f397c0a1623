#ifndef EXEC_CALL_STATS_H
#define EXEC_CALL_STATS_H

#include "base/codec.h"
#include "exec/call/call.h"

/* Statistics of forwarded commands. A command counts once, at its client's node.
 *
 * That node begins its RPC with FORWARD_STATS. The leader then records what it runs instead of counting it, and sends
 * the records behind the reply. They are not in the dedup record, so they cost no WAL space, and a command whose reply
 * is lost is not counted. */

struct command_count {
    const struct command *command;
    uint32_t calls, failed, rejected;
    uint64_t ns; /* of all calls */
};

/* Where a node keeps its statistics. Each function gets op_host.ctx. */
struct stats_sink {
    uint64_t (*slow_us)(void *ctx); /* returns the threshold of the slow log */
    void (*count)(void *ctx, const struct command_count *count);
    /* Counts successful calls, each with its time. */
    void (*count_each)(void *ctx, const struct command *command, const uint32_t *ns, size_t calls);
    void (*count_errors)(void *ctx, struct bytes word, uint32_t count);
    /* `arguments` are from stats_put_arguments(). */
    void (*log_slow)(
        void *ctx, const struct op_client *client, uint64_t duration_us, struct bytes arguments);
};

/* The slow log shortens commands as Redis does. */
enum { STATS_ARGUMENTS = 32, STATS_ARGUMENT_SIZE = 128, STATS_ARGUMENTS_BYTES = 32 * 192 };
/* Appends the shortened arguments as texts, without passwords, in at most STATS_ARGUMENTS_BYTES. */
void stats_put_arguments(struct buffer *out, const struct call *call);
/* Returns whether the reply that begins at `before` is an error. */
static inline bool stats_is_error(const struct buffer *out, size_t before)
{
    return out->size - out->head > before && out->at[out->head + before] == '-';
}
/* Returns the first word of that error. */
struct bytes stats_error_word(const struct buffer *out, size_t before);

/* ---- at the client's node ---- */

/* Returns whether leaders send their statistics to this node. */
bool stats_are_sent(const struct op_host *host);
/* Begins the body of a client's RPC with FORWARD_STATS, if stats_are_sent(). */
void stats_ask(struct buffer *body, const struct op_host *host);
/* Counts the records that came with a reply. */
void stats_take(struct op_client *client, struct bytes records);

/* No single node runs a forwarded EXEC, WATCH or KEYS as a command. The client's node counts it when it replies, with
 * the time that its RPCs took at the leaders. stats_end() does nothing without a stats_begin(). */
void stats_begin(const struct call *call);
void stats_end(struct op_client *client, size_t before);
/* Counts one call, whose reply begins at `before` in the client's output. */
void stats_count(const struct op_client *client, const struct command *command,
    struct bytes arguments, uint64_t ns, size_t before);

/* ---- at the leader ---- */

/* A point in the recording of an RPC. */
struct stats_mark {
    size_t size;
    uint64_t keys_found, keys_missed; /* of the host */
};

struct stats_recorder {
    struct op_host *host;
    struct buffer *out;
    uint32_t slow_us;
    uint32_t plain_ns; /* a shorter time is not slow, and fits into 32 bits */
    const struct command *named; /* in the last record that has a name */
    struct stats_sums *sums; /* not in `out` yet; NULL: none */
    struct stats_mark start;
};

/* Reads the rest of a FORWARD_STATS. */
void recorder_begin(struct stats_recorder *recorder, struct op_host *host,
    struct codec_reader *reader, struct buffer *out);
/* As op_host.ran() and op_host.refused(), for a client with a recorder. */
void recorder_ran(const struct call *call, size_t before, uint64_t spent_ns);
void recorder_refused(const struct op_client *client, const struct command *command,
    const struct buffer *out, size_t before);
/* Records the time of an RPC whose command has a stats_begin(). */
void recorder_add_time(struct stats_recorder *recorder, uint64_t ns);
/* Ends the recording. Without `is_done` the RPC will run again, and nothing is kept. */
void recorder_end(struct stats_recorder *recorder, bool is_done);

void recorder_flush(struct stats_recorder *recorder);
/* recorder_rollback() drops what was recorded after the mark. Both accept a NULL recorder. */
static inline struct stats_mark recorder_mark(struct stats_recorder *recorder)
{
    if (recorder == NULL) return (struct stats_mark){0};
    if (recorder->sums != NULL) recorder_flush(recorder);
    return (struct stats_mark){
        recorder->out->size, recorder->host->keys_found, recorder->host->keys_missed};
}
void recorder_rollback(struct stats_recorder *recorder, struct stats_mark mark);

#endif

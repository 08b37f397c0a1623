#include <stdio.h>

#include "base/logger.h"
#include "exec/call/waiter.h"
#include "modules/migration/export.h"
#include "server/core/converter.h"
#include "server/redis/command.h"

/* SYNC and REPLCONF, as far as `redis-cli --rdb` needs them. The loop reads a backup, a thread converts it, and the
 * loop pushes the RDB file to the client, between two copies of a random mark. */

enum { MARK_SIZE = 40 };

struct sync {
    struct waiter waiter;
    struct export_config config;
    char mark[MARK_SIZE + 1];
    bool has_begun; /* the first mark is sent */
    struct converter
        converter; /* its backup stays open, so that a node makes one export at a time */
};

/* ---- the thread ---- */

static void log_note(void *ctx, const char *text)
{
    (void)ctx;
    log_warn("SYNC adapts the data to Redis", "change=\"%s\"", text);
}

static void convert(struct converter *converter)
{
    struct rdb_export *conversion =
        export_open(&CONTAINER_OF(converter, struct sync, converter)->config);
    const char *failure = conversion == NULL ? "out of memory" : NULL;
    uint64_t keys;
    for (struct bytes bytes; failure == NULL && converter_read(converter, &bytes);)
        failure = export_add(conversion, bytes);
    if (failure == NULL) failure = export_finish(conversion, &keys);
    if (failure != NULL) snprintf(converter->failure, sizeof converter->failure, "%s", failure);
    export_close(conversion);
}

/* ---- the loop ---- */

/* Moves bytes in both directions. Returns whether the thread has finished, and the client has all that it wrote. */
static bool exchange(struct sync *sync)
{
    struct op_client *client = sync->waiter.client;
    /* while clients' memory is short, more than CLIENT_LITTLE of unsent pushes would disconnect the client */
    bool is_short = pool_room(client->host->pool) <= 2 * (uint64_t)CONVERTER_CHUNK;
    size_t chunk = is_short ? CLIENT_LITTLE / 2 : CONVERTER_CHUNK;
    bool has_pushes, has_room = client->door->unsent(client, &has_pushes) < chunk;
    struct bytes out;
    enum err err = converter_poll(&sync->converter, &out);
    if (err == OK && has_room) {
        char head[MARK_SIZE + 8];
        snprintf(head, sizeof head, "$EOF:%s\r\n", sync->mark);
        if (!sync->has_begun) client_push(client, bytes_of_text(head));
        sync->has_begun = true;
        if (out.size > chunk) out.size = chunk;
        client_push(client, out);
        converter_consume(&sync->converter, out.size);
    }
    return err != OK && err != ERR_AGAIN && !has_pushes;
}

static void on_wake(struct waiter *waiter)
{
    struct sync *sync = (struct sync *)waiter;
    enum err err = sync->converter.in_ended ? OK : node_backup_state(sync->converter.backup);
    if (err != OK && err != ERR_AGAIN) {
        struct answer_failure failure =
            answer_failure_of(ANSWER_AGAIN, node_backup_reason(sync->converter.backup));
        waiter_fail(waiter, &failure);
    } else if (err == ERR_AGAIN || !exchange(sync)) {
        waiter_sleep(
            waiter, op_turn_ns(waiter->host) + 1, AWAITS_NOTHING); /* until the next turn */
    } else if (sync->converter.failure[0] != '\0') {
        struct answer_failure failure = answer_failure_of(ANSWER_FAILED, sync->converter.failure);
        log_warn("SYNC has failed", "reason=\"%s\"", failure.text);
        waiter_fail(waiter, &failure);
    } else {
        buffer_puts(waiter_call(waiter).answer.out, sync->mark);
        waiter_finish(waiter);
    }
}

/* No replication stream follows the file, and a client learns that one is cut only from the end of its connection. */
static void on_end(struct waiter *waiter)
{
    struct sync *sync = (struct sync *)waiter;
    if (sync->has_begun) session_of_client(waiter->client)->flags |= SESSION_CLOSE_AFTER;
    thread_stop(&sync->converter.thread);
    if (sync->converter.backup != NULL) node_backup_close(sync->converter.backup);
}

static void run_sync(struct call *call)
{
    static const struct waiter_kind kind = {.end = on_end, .wake = on_wake, .is_long = true};
    if ((call_session(call)->flags & SESSION_RDB_ONLY) == 0) {
        reply_error(call,
            "Duramen cannot be the master of a Redis; use `redis-cli --rdb` or `duramen export`");
        return;
    }
    struct sync *sync = waiter_new(&kind, sizeof *sync, call->host, call->client);
    enum err err = sync == NULL
        ? ERR_NOMEM
        : node_backup_open(call->node, BACKUP_WHOLE, &sync->converter.backup);
    if (err == ERR_BUSY) {
        waiter_end(&sync->waiter);
        answer_error(&call->answer, ANSWER_AGAIN,
            "a backup or an export is being made; try again when it is done");
        return;
    }
    if (err == OK) {
        for (size_t i = 0; i < MARK_SIZE; i++)
            sync->mark[i] = "0123456789abcdef"[op_random(call->host, 16)];
        sync->config = (struct export_config){.folder = call_server(call)->config.data,
            .write = converter_write,
            .note = log_note,
            .ctx = &sync->converter,
            .stop = &sync->converter.thread.stop};
        sync->converter.host = call->host;
        sync->converter.convert = convert;
        err = converter_start(&sync->converter, "export");
        waiter_sleep(&sync->waiter, 0, AWAITS_NOTHING);
    }
    waiter_block(call, sync, err == OK);
}

static void run_replconf(struct call *call)
{
    for (uint32_t i = 1; i < call->argc; i += 2) {
        int option = argument_index(
            call->argv[i], (const char *const[]){"rdb-only", "capa", "version", NULL});
        if (option < 0 || i + 1 == call->argc) {
            reply_error(call, "Unrecognized REPLCONF option: %.*s", QUOTED(call->argv[i]));
            return;
        }
        if (option == 0 && argument_is(call->argv[i + 1], "1"))
            call_session(call)->flags |= SESSION_RDB_ONLY;
    }
    reply_ok(call);
}

const struct command commands_sync[] = {
    {"replconf", -1, COMMAND_ADMIN | COMMAND_LOADING | COMMAND_NO_MULTI, NO_KEYS, run_replconf,
        "[RDB-ONLY bit|CAPA capability|VERSION version]...", "3.0.0", "O(1)",
        "Prepare the connection for SYNC"},
    {"sync", 1, COMMAND_ADMIN | COMMAND_NO_MULTI | COMMAND_FOLLOWS | COMMAND_ALL_BUCKETS,
        SPECS(ALL_KEYS(READ)), run_sync, "", "1.0.0", "O(size of all data)",
        "Send all data as an RDB file, for redis-cli --rdb"},
    {.name = NULL},
};

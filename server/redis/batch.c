#include "server/redis/batch.h"

#include "cluster/node/read/prefetch.h"
#include "exec/dispatch/prefetch.h"

enum {
    INPUT_MAX = 256, /* longer input is not copied to wait for other clients */
    FEW_ARGUMENTS = 3, /* a command with no more than these has at most two keys */
};

static void note_keys(const struct session *session)
{
    const struct resp_queue *queue = &session->conn.queue;
    struct leaf_batch leaves;
    leaves.count = 0;
    for (uint32_t i = queue->next; i < queue->end; i++) {
        const struct resp_command *command = &queue->commands[i];
        if (command->result != RESP_COMMAND || command->argc == 0) continue;
        op_prefetch_add(&session->server->op, &leaves, session->client.bucket, command->argc,
            resp_queue_argv(queue, command), client_reads_replica(&session->client));
    }
    leaf_hints_flush(&session->server->op, &leaves);
}

void batch_prefetch_own(const struct session *session)
{
    const struct resp_queue *queue = &session->conn.queue;
    const struct resp_command *first = &queue->commands[queue->next];
    if (!session->client.known || first->result != RESP_COMMAND) return;
    if (queue->next + 1 == queue->end && first->argc <= FEW_ARGUMENTS) return;
    note_keys(session);
    node_prefetch(session->server->node);
}

bool batch_join(struct session *session)
{
    struct server *server = session->server;
    struct resp_queue *queue = &session->conn.queue;
    /* the first client of a turn may be the only one */
    if (loop_turn_streams(server->loop) < 2 || queue->input.size > INPUT_MAX ||
        queue->next != queue->end || list_is_linked(&session->in_batch) || !session->client.known ||
        !resp_queue_fill(queue, &server->limits[true]))
        return false;
    note_keys(session);
    if (session_save_input(session)) list_append(&server->batch, &session->in_batch);
    return true;
}

void batch_run(struct server *server)
{
    struct session *session;
    if (server->batch.count == 0) return;
    node_prefetch(server->node);
    while ((session = LIST_HEAD_OF(&server->batch, struct session, in_batch)) != NULL) {
        list_remove(&session->in_batch);
        session_take_input(session);
    }
}

#include "resp/resp_queue.h"

#include "base/check.h"

/* The parser retains the arguments of a whole batch in its one array, so a command needs no allocation. An inline
 * command or an error ends the batch, because the parser has room for the text of only one. */

enum {
    BATCH_ARGUMENTS = 256, /* a batch ends with the command that reaches this many */
    SAVED_KEEP = 16 << 10, /* an empty buffer of up to this size is not freed */
};

void resp_queue_init(struct resp_queue *queue)
{
    *queue = (struct resp_queue){0};
    resp_parser_init(&queue->parser);
}

void resp_queue_deinit(struct resp_queue *queue)
{
    resp_parser_deinit(&queue->parser);
    buffer_deinit(&queue->saved);
    resp_queue_init(queue);
}

/* Appends to `saved`, which holds the input from now on. If the input moves, the queued arguments move with it. */
static void append(struct resp_queue *queue, struct bytes bytes)
{
    if (buffer_append(&queue->saved, bytes.at, bytes.size) != OK) return; /* saved.failed */
    const uint8_t *before = queue->input.at;
    queue->input = buffer_view(&queue->saved);
    if (queue->next == queue->end || queue->input.at == before) return;
    uint32_t first = queue->commands[queue->next].first_argument;
    resp_move_arguments(
        queue->parser.argv + first, queue->parser.retained - first, before, queue->input.at);
}

void resp_queue_feed(struct resp_queue *queue, struct bytes bytes)
{
    ASSERT(queue->input.size == queue->saved.size - queue->saved.head);
    queue->fed += bytes.size;
    if (queue->input.size == 0) {
        queue->input = bytes;
    } else {
        append(queue, bytes);
    }
}

bool resp_queue_save(struct resp_queue *queue)
{
    struct buffer *saved = &queue->saved;
    queue->scanned.count = 0;
    if (saved->size > 0) {
        buffer_consume(saved, saved->size - saved->head - queue->input.size);
        if (saved->size == 0 && !saved->failed) buffer_reset(saved, SAVED_KEEP);
    } else if (queue->input.size > 0) {
        append(queue, queue->input);
    }
    if (!saved->failed) return true;
    resp_queue_deinit(queue);
    return false;
}

static void drop_skipped(struct resp_queue *queue)
{
    queue->input = bytes_skip(queue->input, queue->skipped);
    queue->skipped = 0;
}

bool resp_queue_fill(struct resp_queue *queue, const struct resp_limits *limits)
{
    struct resp_parser *parser = &queue->parser;
    ASSERT(queue->next == queue->end);
    queue->next = queue->end = 0;
    if (queue->skipped > 0) drop_skipped(queue);
    resp_parser_release(parser);
    struct bytes rest = queue->input;
    do {
        struct resp_command *command = &queue->commands[queue->end];
        const struct bytes *argv;
        command->first_argument = parser->retained;
        bool is_scanned = queue->scanned.count > 0 &&
            resp_take_scanned(
                parser, limits, &queue->scanned, rest.at, &command->wire_size, &command->argc);
        command->result = is_scanned ? RESP_COMMAND
                                     : resp_parse(parser, limits, rest, &command->wire_size,
                                           &command->argc, &argv, &queue->error);
        if (command->result == RESP_MORE) {
            queue->skipped = command->wire_size;
            if (queue->end == 0) drop_skipped(queue);
            break;
        }
        command->size = parser->total;
        queue->end++;
        if (command->result != RESP_COMMAND || rest.at[0] != '*') break;
        parser->retained += command->argc;
        rest = bytes_skip(rest, command->wire_size);
    } while (rest.size > 0 && queue->end < RESP_QUEUE_MAX && parser->retained < BATCH_ARGUMENTS &&
        !limits->unauthenticated);
    return queue->end > 0;
}

void resp_queue_rewind(struct resp_queue *queue)
{
    ASSERT(queue->next < queue->end);
    queue->end = queue->next + 1;
    queue->skipped = 0;
    resp_parser_restart(&queue->parser);
}

bool resp_queue_refuse_incomplete(struct resp_queue *queue, const char *error)
{
    return queue->next == queue->end && resp_parser_refuse(&queue->parser, error);
}

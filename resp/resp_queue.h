#ifndef RESP_RESP_QUEUE_H
#define RESP_RESP_QUEUE_H

#include "resp/resp.h"

/* The input of one connection: received bytes go in, parsed commands come out in order. Pure.
 *
 * Commands are parsed in batches, and a command stays queued until it is popped, so one that has to wait is not parsed
 * again. Arguments point into the received bytes. Those are borrowed from resp_queue_feed() to resp_queue_save(), which
 * copies only what has not been popped. A parse error is queued like a command, so its reply comes in order. */

enum { RESP_QUEUE_MAX = 16 };

struct resp_command {
    enum resp_result result; /* never RESP_MORE */
    uint32_t argc;
    uint32_t first_argument; /* index into parser.argv */
    size_t size; /* of all arguments */
    size_t wire_size; /* bytes of the input that it takes */
};

struct resp_queue {
    struct bytes input; /* all that is not popped: in `saved`, or borrowed if that is empty */
    struct buffer saved;
    uint64_t fed; /* all bytes that were ever received */
    struct resp_parser parser;
    struct resp_scanned scanned; /* of borrowed input; the caller may set it after a feed */
    size_t skipped; /* bytes of an incomplete, refused command after the queued ones */
    const char *error; /* the reply to a queued RESP_REFUSED or RESP_ERROR, which ends a batch */
    uint32_t next, end; /* commands[next .. end) are queued; a prefetcher may read them all */
    struct resp_command commands[RESP_QUEUE_MAX];
};

/* Makes an empty queue. */
void resp_queue_init(struct resp_queue *queue);
/* Drops all input and frees the memory; the queue is empty and usable again. */
void resp_queue_deinit(struct resp_queue *queue);
/* Adds received bytes, which must stay valid until resp_queue_save(). */
void resp_queue_feed(struct resp_queue *queue, struct bytes bytes);
/* Copies the borrowed bytes that are still needed, and releases popped ones. False: out of memory here or in
 * resp_queue_feed(); input was lost, and the connection must be closed. */
bool resp_queue_save(struct resp_queue *queue) MUST_CHECK;
/* Parses the next batch into the empty queue. False: no command is complete. A batch has one command if `limits` are
 * those before authentication, because that command may lift them. */
bool resp_queue_fill(struct resp_queue *queue, const struct resp_limits *limits);
/* Undoes the parsing of everything after the first command, which has tightened the limits (RESET). */
void resp_queue_rewind(struct resp_queue *queue);
/* Refuses the next command with `error` (a constant) if it is incomplete: see resp_parser_refuse(). */
bool resp_queue_refuse_incomplete(struct resp_queue *queue, const char *error);

/* The command that runs next, after a new batch was parsed if the queue was empty. NULL: more input is needed. */
static inline const struct resp_command *resp_queue_first(
    struct resp_queue *queue, const struct resp_limits *limits)
{
    if (queue->next == queue->end && !resp_queue_fill(queue, limits)) return NULL;
    return &queue->commands[queue->next];
}

/* Returns how many bytes were received up to the end of the first command, which must be parsed. */
static inline uint64_t resp_queue_first_end(const struct resp_queue *queue)
{
    return queue->fed - queue->input.size + queue->commands[queue->next].wire_size;
}

/* The arguments of a queued command; valid until the next feed, save or fill. */
static inline const struct bytes *resp_queue_argv(
    const struct resp_queue *queue, const struct resp_command *command)
{
    return queue->parser.argv + command->first_argument;
}

/* Removes the first command and its bytes. */
static inline void resp_queue_pop(struct resp_queue *queue)
{
    size_t wire_size = queue->commands[queue->next++].wire_size;
    queue->input.at += wire_size;
    queue->input.size -= wire_size;
}

/* Heap memory in bytes. */
static inline size_t resp_queue_memory(const struct resp_queue *queue)
{
    return queue->saved.capacity + queue->parser.scratch.capacity +
        queue->parser.capacity * sizeof(struct bytes);
}

#endif

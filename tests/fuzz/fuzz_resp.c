#include <stdint.h>
#include <stdlib.h>

#include "base/check.h"
#include "resp/resp_queue.h"

/* The RESP parser, fed in two ways that must agree: all bytes at once, and in pieces through the queue, as a
 * connection gets them. The first byte chooses limits and pieces. */

enum { RESULTS_MAX = 1 << 14 };

struct outcome {
    uint64_t digest; /* of all commands and errors, in order */
    uint64_t results;
};

static void mix(struct outcome *outcome, const void *at, size_t size)
{
    for (size_t i = 0; i < size; i++)
        outcome->digest = (outcome->digest ^ ((const uint8_t *)at)[i]) * 1099511628211u;
    outcome->digest = (outcome->digest ^ size) * 1099511628211u;
}

/* False: the connection would be closed, or there are enough results. */
static bool note(struct outcome *outcome, enum resp_result result, uint32_t argc,
    const struct bytes *argv, const char *error)
{
    mix(outcome, &result, sizeof result);
    for (uint32_t i = 0; result == RESP_COMMAND && i < argc; i++)
        mix(outcome, argv[i].at, argv[i].size);
    if (result == RESP_REFUSED || result == RESP_ERROR) mix(outcome, error, strlen(error));
    return ++outcome->results < RESULTS_MAX && (result == RESP_COMMAND || result == RESP_REFUSED);
}

static void parse_whole(
    const struct resp_limits *limits, struct bytes input, struct outcome *outcome)
{
    struct resp_parser parser;
    resp_parser_init(&parser);
    for (;;) {
        size_t consumed = 0;
        uint32_t argc = 0;
        const struct bytes *argv = NULL;
        const char *error = NULL;
        enum resp_result result =
            resp_parse(&parser, limits, input, &consumed, &argc, &argv, &error);
        ASSERT(consumed <= input.size && (consumed > 0 || result != RESP_COMMAND));
        input = bytes_skip(input, consumed);
        if (result == RESP_MORE || !note(outcome, result, argc, argv, error)) break;
    }
    resp_parser_deinit(&parser);
}

/* Pops up to `most` commands and leaves the next one waiting; returns as note(). */
static bool pop_some(struct resp_queue *queue, const struct resp_limits *limits, size_t most,
    struct outcome *outcome)
{
    const struct resp_command *command;
    while ((command = resp_queue_first(queue, limits)) != NULL && most-- > 0) {
        const struct bytes *argv = resp_queue_argv(queue, command);
        if (!note(outcome, command->result, command->argc, argv, queue->error)) return false;
        if (outcome->results % 7 == 0) resp_queue_rewind(queue);
        resp_queue_pop(queue);
    }
    return true;
}

static void parse_pieces(
    const struct resp_limits *limits, struct bytes input, size_t step, struct outcome *outcome)
{
    struct resp_queue queue;
    resp_queue_init(&queue);
    bool open = true;
    for (size_t piece = 0; open && input.size > 0; piece++) {
        size_t size = piece % 8 == 7 ? step * 16 : step;
        if (size > input.size) size = input.size;
        /* a copy of its own: views into the last one are dead */
        uint8_t *copy = malloc(size);
        ASSERT(copy != NULL);
        memcpy(copy, input.at, size);
        input = bytes_skip(input, size);
        resp_queue_feed(&queue, bytes_of(copy, size));
        uint32_t scan[64];
        if (piece % 5 != 4) {
            queue.scanned = (struct resp_scanned){.command = copy,
                .at = scan,
                .count = resp_scan(bytes_of(copy, size), scan, sizeof scan / sizeof *scan)};
        }
        open = pop_some(&queue, limits, input.size == 0 ? SIZE_MAX : piece % 3, outcome);
        ASSERT(resp_queue_save(&queue));
        free(copy);
    }
    resp_queue_deinit(&queue);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    uint8_t choice = data[0];
    struct bytes input = bytes_of(data + 1, size - 1);
    struct resp_limits limits = {
        .arguments_max = (choice & 1) != 0 ? 10 : RESP_ARGUMENTS_MAX,
        .bulk_max = (choice & 2) != 0 ? 16 : 1 << 20,
        .inline_max = (choice & 4) != 0 ? 64 : RESP_INLINE_MAX,
        .command_max = (choice & 2) != 0 ? 64 : 1 << 22,
        .unauthenticated = (choice & 1) != 0,
    };
    struct outcome whole = {0}, pieces = {0};
    parse_whole(&limits, input, &whole);
    parse_pieces(&limits, input, (size_t)(choice >> 3) + 1, &pieces);
    /* with a small inline limit the piece decides whether a line was too long when its end came */
    ASSERT((choice & 4) != 0 || whole.digest == pieces.digest);
    return 0;
}

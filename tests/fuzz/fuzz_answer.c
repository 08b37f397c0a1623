/* Answers that other nodes have written, read piece by piece: whatever the bytes are, reading stays within them and
 * comes to an end, and what was read is written again as it was. */

#include <stdint.h>
#include <stdlib.h>

#include "base/check.h"
#include "resp/answer.h"
#include "resp/reply.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void within(struct bytes part, struct bytes whole)
{
    ASSERT(part.at >= whole.at && part.at + part.size <= whole.at + whole.size);
}

/* In the form of RESP 3, which has one way to say each. */
static void write_again(struct answer *answer, const struct answer_piece *piece)
{
    switch (piece->type) {
    case ANSWER_NOTHING:
        answer_null(answer);
        break;
    case ANSWER_INTEGER:
        answer_integer(answer, piece->number);
        break;
    case ANSWER_BYTES:
        answer_bytes(answer, piece->text);
        break;
    case ANSWER_ARRAY:
        answer_array(answer, (uint64_t)piece->number);
        break;
    case ANSWER_SET:
        answer_set(answer, (uint64_t)piece->number);
        break;
    case ANSWER_MAP:
        answer_map(answer, (uint64_t)piece->number);
        break;
    case ANSWER_REAL:
        answer_real(answer, piece->text);
        break;
    case ANSWER_STATUS:
    case ANSWER_ERROR:
        break; /* their texts are written without control characters */
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    /* a copy of exactly this size: reading past it is seen */
    uint8_t *copy = malloc(size == 0 ? 1 : size);
    if (copy == NULL) return 0;
    if (size > 0) memcpy(copy, data, size);
    struct bytes rest = bytes_of(copy, size);
    const struct answer_format *format = resp_format(3);
    (void)reply_begins(rest);
    for (struct answer_piece piece = {0}; rest.size > 0;) {
        struct bytes before = rest, text;
        if (!reply_take(&rest, &piece)) {
            ASSERT(rest.at == before.at && rest.size == before.size);
            break;
        }
        ASSERT(reply_begins(before) && rest.size < before.size);
        within(rest, before);
        ASSERT_IF(piece.type == ANSWER_ARRAY, piece.number >= 0);
        if (piece.type == ANSWER_BYTES || piece.type == ANSWER_ERROR) within(piece.text, before);
        if (piece.type == ANSWER_ERROR) {
            ASSERT(answer_error_of(piece.text, &text) != ANSWER_SOUND);
            within(text, piece.text);
        }
        struct buffer out = {0};
        struct answer answer = {.format = format, .out = &out};
        write_again(&answer, &piece);
        struct bytes written = buffer_view(&out);
        struct answer_piece again = {0};
        if (written.size > 0) {
            ASSERT(reply_take(&written, &again) && written.size == 0);
            ASSERT(again.type == piece.type);
            ASSERT_IF(piece.type != ANSWER_NOTHING, again.number == piece.number);
            ASSERT_IF(piece.type == ANSWER_BYTES, bytes_equal(again.text, piece.text));
        }
        buffer_deinit(&out);
    }
    free(copy);
    return 0;
}

#include "resp/answer.h"
#include "resp/reply.h"

#include <criterion/criterion.h>
#include <stdlib.h>

/* Answers that are read again: what another node has sent may be anything. */

/* Takes from a copy of exactly this size, so that reading past it is seen. */
static bool take(const void *at, size_t size, struct answer_piece *piece, size_t *left)
{
    uint8_t *copy = malloc(size == 0 ? 1 : size);
    if (size > 0) memcpy(copy, at, size);
    struct bytes rest = bytes_of(copy, size);
    bool taken = reply_take(&rest, piece);
    *left = rest.size;
    cr_assert(taken || rest.size == size, "what is not taken stays");
    if (taken && piece->type == ANSWER_BYTES) {
        cr_assert(piece->text.at >= copy && piece->text.size <= size);
        cr_assert_eq(
            memcmp(piece->text.at, (const uint8_t *)at + (piece->text.at - copy), piece->text.size),
            0);
    }
    free(copy);
    return taken;
}

static bool gives(const char *text, enum answer_type type, int64_t number, size_t text_size)
{
    struct answer_piece piece = {0};
    size_t left;
    if (!take(text, strlen(text), &piece, &left) || piece.type != type) return false;
    return piece.number == number && (type == ANSWER_ARRAY || left == 0) &&
        (type == ANSWER_ARRAY || type == ANSWER_INTEGER || type == ANSWER_NOTHING ||
            piece.text.size == text_size);
}

Test(resp_answer, each_piece_is_known)
{
    cr_assert(gives("+OK\r\n", ANSWER_STATUS, 0, 2));
    cr_assert(gives("-ERR no\r\n", ANSWER_ERROR, 0, 6));
    cr_assert(gives("_\r\n", ANSWER_NOTHING, 0, 0));
    cr_assert(gives("$-1\r\n", ANSWER_NOTHING, -1, 0));
    cr_assert(gives("*-1\r\n", ANSWER_NOTHING, -1, 0));
    cr_assert(gives("$0\r\n\r\n", ANSWER_BYTES, 0, 0));
    cr_assert(gives("$4\r\n\r\n\r\n\r\n", ANSWER_BYTES, 4, 4));
    cr_assert(gives("*2\r\n:1\r\n:2\r\n", ANSWER_ARRAY, 2, 0));
    cr_assert(gives("~1\r\n", ANSWER_SET, 1, 1));
    cr_assert(gives("%12\r\n", ANSWER_MAP, 12, 2));
    cr_assert(gives(",-1.5\r\n", ANSWER_REAL, 0, 4));
    cr_assert(gives(":9223372036854775807\r\n", ANSWER_INTEGER, INT64_MAX, 0));
    cr_assert(gives(":-9223372036854775808\r\n", ANSWER_INTEGER, INT64_MIN, 0));
}

Test(resp_answer, every_cut_is_noticed)
{
    static const char *const answers[] = {
        "+OK\r\n", "-ERR no\r\n", "_\r\n", ":12\r\n", "$5\r\na\r\nbc\r\n", "$-1\r\n", "*12\r\n"};
    struct answer_piece piece;
    size_t left;
    for (size_t i = 0; i < sizeof answers / sizeof *answers; i++) {
        for (size_t size = 0; size < strlen(answers[i]); size++)
            cr_assert_not(take(answers[i], size, &piece, &left), "%s cut at %zu", answers[i], size);
        cr_assert(take(answers[i], strlen(answers[i]), &piece, &left), "%s", answers[i]);
    }
}

Test(resp_answer, nonsense_is_refused)
{
    static const char *const answers[] = {"\r\n", "\r\r\n", "\n", "OK\r\n", "%-1\r\n", "~-1\r\n",
        ",\r\n", "$\r\n\r\n", "$-2\r\n", "$9223372036854775807\r\nabc\r\n",
        "$18446744073709551615\r\nabc\r\n", "$3\r\nabcde", "$3\rXabc\r\n", "+OK\rX", ":\r\n",
        ":-\r\n", ":1x\r\n", ":9223372036854775808\r\n", ":-9223372036854775809\r\n", "*-2\r\n",
        "*x\r\n"};
    struct answer_piece piece;
    size_t left;
    for (size_t i = 0; i < sizeof answers / sizeof *answers; i++)
        cr_assert_not(take(answers[i], strlen(answers[i]), &piece, &left), "%s", answers[i]);
}

Test(resp_answer, errors_have_a_word_of_their_own_only_for_who_reads_them)
{
    static const int dialects[] = {2, 3, RESP_EXACT};
    static const char *const wanted[] = {"-ERR x\r\n", "-ERR x\r\n", "-DAMAGED x\r\n"};
    for (int i = 0; i < 3; i++) {
        struct buffer out = {0};
        struct answer answer = {.format = resp_format(dialects[i]), .out = &out};
        answer_error(&answer, ANSWER_DAMAGED, "x");
        cr_assert(bytes_equal(buffer_view(&out), bytes_of_text(wanted[i])));
        buffer_deinit(&out);
    }
}

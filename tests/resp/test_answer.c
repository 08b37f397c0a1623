#include "resp/answer.h"

#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "exec/wire/wire.h"

/* Errors are values: their words are only how they travel. */

static bool means(const char *text, enum answer_error error, const char *rest)
{
    struct bytes got;
    return answer_error_of(bytes_of_text(text), &got) == error &&
        bytes_equal(got, bytes_of_text(rest));
}

Test(answer, every_error_has_an_exact_word_that_comes_back)
{
    for (enum answer_error error = ANSWER_WRONG; error <= ANSWER_NOT_IN_MODE; error++) {
        char text[64];
        snprintf(text, sizeof text, "%s it is so", answer_exact_word(error));
        cr_assert(means(text, error, "it is so"), "%s", text);
        snprintf(text, sizeof text, "%s it is so", answer_word(error));
        bool shared = strcmp(answer_word(error), "ERR") == 0;
        cr_assert(means(text, shared ? ANSWER_WRONG : error, "it is so"), "%s", text);
    }
}

Test(answer, the_finer_kinds_have_a_word_only_for_who_asks_for_it)
{
    for (enum answer_error error = ANSWER_TOO_LARGE; error <= ANSWER_ERROR_LAST; error++) {
        char text[64];
        snprintf(text, sizeof text, "%s it is so", answer_own_word(error));
        cr_assert(means(text, error, "it is so"), "%s", text);
        bool no_room = error == ANSWER_TOO_MANY_KEYS || error == ANSWER_OVER_QUOTA;
        cr_assert_str_eq(answer_exact_word(error), no_room ? "OOM" : "ERR");
    }
}

Test(answer, an_unknown_word_is_part_of_the_text)
{
    const char *texts[] = {"", "ERR", "UNKNOWN", "ERRATIC it is", "err it is", "OK it is",
        " ERR it is", "WRONGPASS it is"};
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        cr_assert(means(texts[i], ANSWER_WRONG, texts[i]), "%s", texts[i]);
    cr_assert(means("OOM ", ANSWER_NO_ROOM, ""));
}

Test(answer, a_failure_goes_from_node_to_node)
{
    struct buffer reply = {0};
    struct answer_failure failure;
    char longer[400];
    codec_put_u64(&reply, 7); /* is replaced */
    forward_put_failure(&reply, ANSWER_AGAIN, "not now");
    struct codec_reader reader = {.rest = buffer_view(&reply)};
    cr_assert_eq(codec_get_u8(&reader), FORWARD_FAILED);
    cr_assert(forward_get_failure(&reader, &failure));
    cr_assert(codec_at_end(&reader));
    cr_assert_eq(failure.error, ANSWER_AGAIN);
    cr_assert_str_eq(failure.text, "not now");
    memset(longer, 'x', sizeof longer);
    longer[sizeof longer - 1] = '\0';
    forward_put_failure(&reply, ANSWER_UNKNOWN, longer);
    reader = (struct codec_reader){.rest = bytes_of(reply.at + 1, reply.size - 1)};
    cr_assert(forward_get_failure(&reader, &failure));
    cr_assert_eq(failure.error, ANSWER_UNKNOWN);
    cr_assert_eq(strlen(failure.text), sizeof failure.text - 1);
    reader = (struct codec_reader){.rest = bytes_of(reply.at + 1, 30)};
    cr_assert_not(forward_get_failure(&reader, &failure), "the text is cut");
    cr_assert_eq(failure.error, ANSWER_WRONG);
    cr_assert_str_eq(failure.text, "");
    buffer_deinit(&reply);
}

Test(answer, what_is_put_in_front_or_taken_back_leaves_the_rest)
{
    enum { LONG = 3 << 20 };
    struct buffer out = {0};
    struct answer answer = {.out = &out, .error = ANSWER_WRONG};
    uint8_t *text = calloc(1, LONG);
    answer_again(&answer, bytes_of_text("gone one three"));
    buffer_consume(&out, 5);
    cr_assert(answer_insert(&answer, 4, bytes_of_text("two ")));
    cr_assert(bytes_equal(buffer_view(&out), bytes_of_text("one two three")));
    answer_again(&answer, bytes_of(text, LONG));
    answer_back(&answer, 7);
    cr_assert(bytes_equal(buffer_view(&out), bytes_of_text("one two")));
    cr_assert_lt(out.capacity, 1024, "memory of a long answer is for others");
    cr_assert_eq(answer.error, ANSWER_SOUND);
    free(text);
    buffer_deinit(&out);
}

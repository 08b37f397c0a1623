#include "exec/dispatch/page.h"

#include <criterion/criterion.h>
#include <stdlib.h>

#include "tests/server/fake_node.h"

/* Pages over several ranges. The test answers for the nodes that lead them. */

static struct op_host host;
static struct page *page;
static int done;
static enum answer_error failed;
static char shown[256];
static size_t shown_most;

static uint64_t on_clock(void *ctx)
{
    (void)ctx;
    return 1;
}

static void on_page(void *ctx, const struct answer_failure *failure)
{
    (void)ctx;
    done++;
    failed = failure == NULL ? ANSWER_SOUND : failure->error;
}

static void ask(uint32_t limit)
{
    struct page_request request = {.host = &host,
        .prefix = bytes_of("", 0),
        .limit = limit,
        .bytes = 1 << 20,
        .done = on_page};
    bool asked = false;
    static const struct clock clock = {.monotonic_ns = on_clock};
    host = (struct op_host){.node = fake_node_new(), .clock = &clock, .turn_ns = on_clock};
    host.node->alone = false;
    page = page_new(&request, &asked);
    cr_assert_not_null(page);
    cr_assert(asked);
    cr_assert_eq(host.node->request_count, FAKE_RANGES);
}

static void finish(void)
{
    page_free(page);
    cr_assert_eq(host.node->request_count, 0);
    op_close(&host);
    fake_node_free(host.node);
}

static void reply(struct buffer *text)
{
    fake_node_reply(host.node, buffer_view(text));
    buffer_deinit(text);
}

/* The next range has these keys, of a letter each, and maybe more behind them. `count`: as it says. */
static void has_as(const char *keys, bool more, uint32_t count)
{
    struct buffer text = {0};
    codec_put_u8(&text, FORWARD_DONE);
    codec_put_u8(&text, more);
    codec_put_u32(&text, count);
    for (; *keys != '\0'; keys++) {
        struct forward_entry entry = {
            .key = bytes_of(keys, 1), .value = bytes_of_text("value"), .version = (uint8_t)*keys};
        forward_put_entry(&text, &entry);
    }
    reply(&text);
}

static void has(const char *keys, bool more)
{
    has_as(keys, more, (uint32_t)strlen(keys));
}

static bool show(void *ctx, struct bytes key, const struct value *value)
{
    (void)ctx;
    size_t size = strlen(shown);
    cr_assert_eq(key.size, 1);
    cr_assert_eq(value->version, key.at[0]);
    cr_assert(bytes_equal(value->bytes, bytes_of_text("value")));
    if (size == shown_most) return false;
    shown[size] = (char)key.at[0];
    return true;
}

/* All ranges have answered. */
static void expect(const char *keys, bool more)
{
    bool more_there = !more;
    cr_assert_eq(done, 1);
    cr_assert_eq(failed, ANSWER_SOUND);
    cr_assert_eq(page_read(page, show, NULL, &more_there), OK);
    cr_assert_str_eq(shown, keys);
    cr_assert_eq(more_there, more);
    finish();
}

static void begin(void)
{
    shown_most = sizeof shown - 1;
}

TestSuite(page, .init = begin);

Test(page, keys_of_all_ranges_come_in_order_and_each_once)
{
    ask(100);
    has("cgh", false);
    has("", false);
    has("abz", false);
    cr_assert_eq(done, 0);
    has("def", false);
    expect("abcdefghz", false);
}

/* What the third range has behind its `c` may be before `d`. */
Test(page, it_ends_where_a_range_may_have_more)
{
    ask(100);
    has("adeg", false);
    has("bf", true);
    has("c", true);
    has("", false);
    expect("abc", true);
}

Test(page, it_has_no_more_entries_than_wanted)
{
    ask(3);
    has("ad", false);
    has("bc", false);
    has("", false);
    has("", false);
    expect("abc", true);
}

Test(page, exactly_as_many_as_there_are_leave_nothing)
{
    ask(4);
    has("ad", false);
    has("bc", false);
    has("", false);
    has("", false);
    expect("abcd", false);
}

Test(page, what_could_not_be_taken_is_still_to_come)
{
    ask(100);
    shown_most = 2;
    has("ad", false);
    has("bc", false);
    has("", false);
    has("", false);
    expect("ab", true);
}

Test(page, a_range_that_cannot_say_fails_the_page)
{
    struct buffer text = {0};
    ask(100);
    has("a", false);
    forward_put_failure(&text, ANSWER_AGAIN, "not now");
    reply(&text);
    has("b", false);
    cr_assert_eq(done, 0);
    has("c", false);
    cr_assert_eq(done, 1);
    cr_assert_eq(failed, ANSWER_AGAIN);
    finish();
}

Test(page, an_answer_with_less_than_it_says_is_no_answer)
{
    bool more;
    ask(100);
    has_as("", false, 1);
    for (int i = 1; i < FAKE_RANGES; i++)
        has("a", false);
    cr_assert_eq(done, 1);
    cr_assert_eq(failed, ANSWER_WRONG);
    finish();
    ask(100);
    has_as("ab", false, 3);
    for (int i = 1; i < FAKE_RANGES; i++)
        has("c", false);
    cr_assert_eq(failed, ANSWER_SOUND);
    cr_assert_eq(page_read(page, show, NULL, &more), ERR_INVALID);
    finish();
}

Test(page, it_may_be_given_up_while_others_are_asked)
{
    ask(100);
    has("a", false);
    finish();
    cr_assert_eq(done, 0);
}

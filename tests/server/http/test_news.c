#include <criterion/criterion.h>
#include <stdio.h>

#include "server/http/news.h"

static struct news news;

static void end(void)
{
    news_deinit(&news);
}

static void tell(const char *text)
{
    struct buffer report = {0};
    cr_assert_eq(buffer_printf(&report, "%s", text), OK);
    news_tell(&news, report);
}

/* Returns the name and the data of the reader's next event, and checks that no other follows. */
static const char *next(uint64_t *seen)
{
    static char text[256];
    struct bytes data;
    const char *name = news_next(&news, seen, &data);
    cr_assert_not_null(name);
    snprintf(text, sizeof text, "%s %.*s", name, (int)data.size, (const char *)data.at);
    cr_assert_null(news_next(&news, seen, &data));
    return text;
}

Test(http_news, a_reader_gets_the_whole_and_then_what_changes, .fini = end)
{
    uint64_t first = 0;
    uint64_t second = 0;
    tell("{\"a\":1,\"b\":1}");
    cr_assert_str_eq(next(&first), "status {\"a\":1,\"b\":1}");
    tell("{\"a\":1,\"b\":2}");
    cr_assert_str_eq(next(&first), "change {\"b\":2}");
    cr_assert_str_eq(next(&second), "status {\"a\":1,\"b\":2}");
    tell("{\"a\":2,\"b\":2}");
    cr_assert_str_eq(next(&first), "change {\"a\":2}");
    cr_assert_str_eq(next(&second), "change {\"a\":2}");
}

Test(http_news, a_slow_reader_costs_one_event_and_misses_nothing, .fini = end)
{
    char text[64];
    uint64_t slow = 0;
    tell("{\"a\":0,\"b\":0}");
    (void)next(&slow);
    for (int i = 1; i <= 1001; i++) {
        snprintf(text, sizeof text, "{\"a\":%d,\"b\":%d}", i % 10, i / 500);
        tell(text);
    }
    cr_assert_lt(news.report.capacity + news.change.capacity, 1024);
    cr_assert_str_eq(next(&slow), "status {\"a\":1,\"b\":2}");
}

Test(http_news, another_report_is_told_whole_to_everybody, .fini = end)
{
    uint64_t reader = 0;
    tell("{\"a\":0}");
    (void)next(&reader);
    tell("{\"a\":0,\"moves\":[]}");
    cr_assert_str_eq(next(&reader), "status {\"a\":0,\"moves\":[]}");
}

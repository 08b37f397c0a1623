#include <criterion/criterion.h>

#include "base/buffer.h"
#include "base/text.h"
#include "tests/types/shelf.h"
#include "types/json/path.h"

/* Each path runs on a document in text, and on the same in pages. Documents and results have ' for ". */

static struct shelf shelves[2];
static struct shelf *shelves_end = shelves + 2;
static uint64_t steps; /* of the last selection, which was in pages */

static void begin(void)
{
    for (int i = 0; i < 2; i++) {
        shelf_init(&shelves[i], TYPE_JSON, 1);
        shelves[i].store.plain_max = i == 0 ? 1 << 24 : 1;
    }
}

static void end(void)
{
    shelf_deinit(&shelves[0]);
    shelf_deinit(&shelves[1]);
}

TestSuite(json_path, .init = begin, .fini = end);

static void store(struct bytes text)
{
    for (struct shelf *shelf = shelves; shelf < shelves_end; shelf++) {
        struct collection *document = shelf_open(shelf);
        uint8_t *copy = work_take(shelf->work, text.size);
        for (size_t i = 0; i < text.size; i++)
            copy[i] = text.at[i] == '\'' ? '"' : text.at[i];
        json_set_root(document, bytes_of(copy, text.size));
        cr_assert_eq(shelf_close(shelf), OK);
        cr_assert_eq((shelf->value.flags & VALUE_LARGE) != 0, shelf != shelves);
    }
}

/* `expected` is the matches with spaces between them, or the error. */
static void expect_first(const char *text, size_t most, const char *expected)
{
    for (struct shelf *shelf = shelves; shelf < shelves_end; shelf++) {
        char found[400];
        struct json_matches matches = {0};
        struct collection *document = shelf_open(shelf);
        work_lift_limits(shelf->work);
        const struct json_path *path = json_path_parse(shelf->work, bytes_of_text(text), found);
        if (path != NULL) json_path_select(document, path, most, &matches, found);
        steps = work_steps(shelf->work);
        for (size_t i = 0; i < matches.count; i++) {
            struct bytes match = json_text(document, matches.at[i]);
            text_append(found, sizeof found, "%s%.*s", i > 0 ? " " : "", (int)match.size, match.at);
        }
        for (char *quote; (quote = strchr(found, '"')) != NULL;)
            *quote = '\'';
        cr_expect_str_eq(found, expected, "%.200s gives %s", text, found);
        cr_assert_eq(shelf_close(shelf), OK);
    }
}

static void expect(const char *path, const char *expected)
{
    expect_first(path, SIZE_MAX, expected);
}

/* Returns `before`, `count` times `part`, and `after`, until the next call. */
static const char *repeated(const char *before, const char *part, int count, const char *after)
{
    static struct buffer text;
    buffer_reset(&text, SIZE_MAX);
    buffer_puts(&text, before);
    while (count-- > 0)
        buffer_puts(&text, part);
    cr_assert_eq(buffer_append(&text, after, strlen(after) + 1), OK);
    return (const char *)text.at;
}

Test(json_path, names)
{
    store(bytes_of_text("{'a':{'b':1,'a':[2]},'x-y:$':3,'$z':4,'é\\n':5,'7':6}"));
    expect("$.a.b", "1");
    expect("$[ 'a' ] [\"b\", 'c', 'a']", "1 [2]");
    expect("$.x-y:$", "3");
    expect("$['\\u00e9\\n']", "5");
    expect("$.7", "6");
    expect("$[7]", "");
    expect("$.a.*", "1 [2]");
    expect("$..a", "{'b':1,'a':[2]} [2]");
    expect("$.a..*", "1 [2] 2");
    expect("a.a[0]", "2");
    expect(".a.['b']", "1");
    expect("['7']", "6");
    expect("..b", "1");
    expect("$z", "4");
}

Test(json_path, indexes_and_slices)
{
    store(bytes_of_text("[0,1,2,3,4,5,6]"));
    expect("$[1,-1,7,1]", "1 6 1");
    expect("$[-99]", "0");
    expect("$[99999999999999999999]", "");
    expect("$[2:4]", "2 3");
    expect("$[-2:]", "5 6");
    expect("$[:-5]", "0 1");
    expect("$[1::2]", "1 3 5");
    expect("$[5:99]", "5 6");
    expect("$[4:2]", "");
    expect("$[::0]", "");
    expect("$[::-3]", "6 3 0");
    expect("$[4:1:-2]", "4 2");
    expect("$[::99999999999999999999]", "0");
    expect_first("$[::-1]", 2, "6 5");
}

Test(json_path, filters)
{
    store(bytes_of_text("{'k':2,'v':[{'n':1,'s':'a\\n'},{'n':2.0,'s':'a!'},{'n':3,'t':[5,6]}],'o':{"
                        "'s':'a!','n':2}}"));
    expect("$.v[?(@.n == 2)].n", "2.0");
    expect("$.v[?@.n != $.k].n", "1 3");
    expect("$.v[?@.n >= 2 && 3 > @n].n", "2.0");
    expect("$.v[?@.n == 1 || @.n == 2 && @.t].n", "1");
    expect("$.v[?(@.n == 1 || @.n == 3) && !@.t].n", "1");
    expect("$.v[?!(@.n < 2 || @.n > 2)].n", "2.0");
    expect("$.v[?@.s < 'a!'].n", "1");
    expect("$.v[?@.n < 'a'].n", "");
    expect("$.v[?@ == $.o].n", "2.0");
    expect("$.v[?@.t[?@ > 5]].n", "3");
    expect("$.v[?length(@.s) == 2].n", "1 2.0");
    expect("$.v[?length(@.n) >= 0].n", "");
    expect("$.v[?count(@..*) == 4 && length(@.t) == 2].n", "3");
    expect("$.v[?value(@..[1]) == 6].n", "3");
    expect("$.v[?value(@.t.*) > 0].n", "");
    /* here Redis differs from the RFC */
    expect("$.v[?@.t.* == 6].n", "3");
    expect("$.v[?@.none == @.neither].n", "");
    expect("$.v[?@ <= $.o].n", "");
    expect("$.v[?false < true].n", "1 2.0 3");
}

Test(json_path, regular_expressions)
{
    store(bytes_of_text("['abc','ABC','é','a\\rc','bb',1,'^.$']"));
    expect("$[?@ =~ 'b']", "'abc' 'bb'");
    expect("$[?@ =~ '(?i)^a.c$']", "'abc' 'ABC' 'a\\rc'");
    expect("$[?@ =~ $[-1]]", "'é'");
    expect("$[?@ =~ '[']", "");
    expect("$[?@ =~ '(?<x>b)\\\\1']", "");
    expect("$[?match(@, 'b|a.c')]", "'abc'");
    expect("$[?search(@, '\\\\p{Lu}')]", "'ABC'");
    expect(repeated("$[?@ =~ '", "a", 5000, "']"),
        "the regular expression is too large, or needs too much memory");
}

Test(json_path, errors_say_what_and_where)
{
    store(bytes_of_text("[0,1,2,3,4]"));
    expect("", "Error at position 1: expected a name, '.' or '['");
    expect("$.", "Error at position 3: expected a name, '*' or '['");
    expect("$.a b", "Error at position 5: expected '.' or '['");
    expect("$[1", "Error at position 4: expected ',' or ']'");
    expect(
        "$[01]", "Error at position 3: expected a quoted name, an index, a slice, '*' or a filter");
    expect("$['a\\']", "Error at position 4: the string has no closing quote");
    expect("$['\\q']", "Error at position 6: invalid escape");
    expect("$.\xff", "Error at position 2: the path is not UTF-8");
    expect("$[?@ > 1e999]", "Error at position 8: number out of range");
    expect("$[?length(@)]", "Error at position 13: expected a comparison");
    expect("$[?length(@.*) > 1]", "Error at position 14: the function takes a single value");
    expect(
        repeated("$[?", "(", 100000, ""), "Error at position 68: the filter is nested too deeply");
    expect(repeated("$[?", "@ == 9 || ", 20000, "@ == 4]"), "4");
}

Test(json_path, the_last_step_comes_off)
{
    char error[JSON_PATH_ERROR_SIZE];
    struct bytes name;
    shelf_open(shelves);
    const struct json_path *path =
        json_path_parse(shelves->work, bytes_of_text("$[0]..a['b']"), error);
    path = json_path_parent(shelves->work, path, &name);
    cr_expect(bytes_equal(name, bytes_of_text("\"b\"")) && !json_path_is_static(path));
    path = json_path_parent(shelves->work, path, &name);
    cr_expect(name.size == 0 && json_path_is_static(path) && !json_path_is_root(path));
    cr_expect(json_path_is_root(json_path_parent(shelves->work, path, &name)) && name.size == 0);
    cr_expect_eq(shelf_close(shelves), OK);
}

Test(json_path, a_path_costs_what_it_touches)
{
    store(bytes_of_text(repeated("[", "1,", 20000, "2]")));
    static const char *const cheap[][2] = {
        {"$[20000]", "2"}, {"$[-2:]", "1 2"}, {"$[::20000]", "1 2"}, {"$[:-3:-1]", "2 1"}};
    for (size_t i = 0; i < sizeof cheap / sizeof *cheap; i++) {
        expect(cheap[i][0], cheap[i][1]);
        cr_expect_lt(steps, 500, "%s", cheap[i][0]);
    }
    expect_first("$..*", 1, "1");
    cr_expect_lt(steps, 500);
    expect("$[?@ == $[-1]]", "2");
}

Test(json_path, endless_work_is_refused)
{
    char deep[2 * JSON_DEPTH_MAX];
    shelves_end--; /* each refusal takes a while, so once is enough */
    memset(deep, '[', JSON_DEPTH_MAX);
    memset(deep + JSON_DEPTH_MAX, ']', JSON_DEPTH_MAX);
    store(bytes_of(deep, sizeof deep));
    expect("$..[?!@.*&&$..[?!@.*&&$..[?!@.*&&$..[?!@.*&&$..[?!@.*]]]]]", "the path goes too deep");
    store(bytes_of_text(repeated("['", "a", 60000, "!']")));
    expect("$[?@ =~ '^(a|aa){1,40}$']", "the path takes too many steps");
    expect("$[?@ =~ '[ab]{30000}[bc]']", "the path takes too many steps");
    store(bytes_of(deep + JSON_DEPTH_MAX - 30, 60));
    expect(repeated("$", "[0,0]", 28, ".a"), "the path takes too many steps");
}

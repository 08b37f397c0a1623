#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/buffer.h"
#include "modules/jobs/language/program.h"

/* The language of jobs: what programs return, what they write, and how they end. */

enum { KEYS = 3, NOW_MS = 1000000 };

struct world {
    char values[KEYS][64]; /* "" : there is none */
    int64_t expires_ms[KEYS];
    uint8_t *lent; /* the last value that was read, at an address of its own */
    enum err fails; /* what every write returns */
    unsigned writes;
};

static void take_back(struct world *world)
{
    free(world->lent);
    world->lent = NULL;
}

static enum err get(void *ctx, uint32_t key, struct bytes *value_out, int64_t *expires_ms_out)
{
    struct world *world = ctx;
    take_back(world);
    size_t size = strlen(world->values[key]);
    if (size == 0) return ERR_NOT_FOUND;
    world->lent = malloc(size);
    cr_assert_not_null(world->lent);
    memcpy(world->lent, world->values[key], size);
    *value_out = bytes_of(world->lent, size);
    *expires_ms_out = world->expires_ms[key];
    return OK;
}

static enum err put(void *ctx, uint32_t key, struct bytes value, int64_t expires_ms)
{
    struct world *world = ctx;
    take_back(world);
    world->writes++;
    if (world->fails != OK) return world->fails;
    snprintf(world->values[key], sizeof world->values[key], "%.*s", (int)value.size,
        (const char *)value.at);
    world->expires_ms[key] = expires_ms;
    return OK;
}

static enum err drop(void *ctx, uint32_t key)
{
    struct world *world = ctx;
    take_back(world);
    world->writes++;
    world->values[key][0] = '\0';
    return OK;
}

static void print(struct bytes rest, char *text, size_t size)
{
    struct job_value value;
    size_t used = 0;
    text[0] = '\0';
    while (job_take_value(&rest, &value) && used < size) {
        const char *blank = used == 0 ? "" : " ";
        char *at = text + used;
        if (value.type == JOB_NULL) used += (size_t)snprintf(at, size - used, "%snull", blank);
        if (value.type == JOB_INTEGER)
            used += (size_t)snprintf(at, size - used, "%s%lld", blank, (long long)value.integer);
        if (value.type == JOB_BYTES)
            used += (size_t)snprintf(at, size - used, "%s\"%.*s\"", blank, (int)value.bytes.size,
                (const char *)value.bytes.at);
    }
    cr_assert_eq(rest.size, 0);
}

/* Runs the text with the keys one, two, three and the arguments 10 and abc. What it returned as text; or how it ended:
 * "refused 2: the words", "broke 1: the reason", "stopped"; "wrong 1: " what is wrong with the text. */
static const char *outcome(struct world *world, const char *text)
{
    static char words[512];
    const struct bytes keys[KEYS] = {
        bytes_of_text("one"), bytes_of_text("two"), bytes_of_text("three")};
    const struct bytes args[] = {bytes_of_text("10"), bytes_of_text("abc")};
    const struct job_input input = {.keys = keys, .key_count = KEYS, .args = args, .arg_count = 2};
    const struct job_store store = {
        .ctx = world, .now_ms = NOW_MS, .get = get, .put = put, .remove = drop};
    struct job_program *program;
    struct job_fault fault = {0};
    if (job_compile(bytes_of_text(text), &program, &fault) != OK) {
        snprintf(words, sizeof words, "wrong %u: %s", fault.line, fault.text);
        return words;
    }
    struct buffer result = {0};
    unsigned writes = world->writes;
    enum err err = OK;
    cr_assert_eq(buffer_append(&result, "before", 6), OK);
    enum job_end end = job_run(program, &input, &store, &result, &fault, &err);
    take_back(world);
    cr_assert_eq(memcmp(result.at, "before", 6), 0);
    buffer_consume(&result, 6);
    if (end == JOB_RETURNED) {
        print(buffer_view(&result), words, sizeof words);
    } else {
        cr_assert_eq(buffer_view(&result).size, 0, "nothing of a run that failed is in its result");
        const char *how = end == JOB_REFUSED ? "refused" : "broke";
        snprintf(words, sizeof words, "%s %u: %s", how, fault.line, fault.text);
        if (end == JOB_STOPPED) snprintf(words, sizeof words, "stopped: %s", err_name(err));
    }
    cr_assert(world->writes == writes || job_writes(program));
    buffer_deinit(&result);
    job_program_free(program);
    return words;
}

struct expected {
    const char *text, *outcome;
};

static void expect_all(const struct expected *cases, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct world world = {0};
        const char *got = outcome(&world, cases[i].text);
        cr_expect_str_eq(got, cases[i].outcome, "%s\n  gives     %s\n  should be %s", cases[i].text,
            got, cases[i].outcome);
    }
}
#define EXPECT_ALL(cases) expect_all(cases, sizeof cases / sizeof *(cases))

static const char transfer[] = "# moves money\n"
                               "from = number(get(KEY[1]))\n"
                               "if from < ARG[1] { fail \"not enough money\" }\n"
                               "set KEY[1], from - ARG[1]\n"
                               "set KEY[2], number(get(KEY[2])) + ARG[1]\n"
                               "return from, 'ok'\n";

Test(job_language, a_transfer_moves_money_or_says_why_not)
{
    struct world world = {.values = {"15"}, .expires_ms = {NOW_MS + 5}};
    cr_assert_str_eq(outcome(&world, transfer), "15 \"ok\"");
    cr_assert_str_eq(world.values[0], "5");
    cr_assert_eq(world.expires_ms[0], 0, "a plain set keeps no expiry");
    cr_assert_str_eq(world.values[1], "10");
    cr_assert_str_eq(outcome(&world, transfer), "refused 3: not enough money");
    cr_assert_eq(world.writes, 2);
}

/* As editors, systems and web pages give it on. */
Test(job_language, a_program_is_stored_as_its_writer_sees_it)
{
    static const struct {
        const char *saved, *stored; /* NULL: as it came */
    } cases[] = {
        {"\ufeff# one\r\nreturn x, 'a\r\nb'\r\n", "# one\r\nreturn x, 'a\nb'\r\n"},
        {"# it's one\rx = 1\rreturn x\r", "# it's one\nx = 1\nreturn x\n"},
        {"x\u00a0= '\u00a0\\'\u00a0'\n\u200breturn x\t\n", "x = '\u00a0\\'\u00a0'\n return x\t\n"},
        {"return 'a\r\nb'\r\n", "return 'a\nb'\r\n"},
        {"x = 1\nreturn 'a\r\nb'\n", NULL},
        {"return 'a\r\nb'", NULL},
        {"return '#\\", NULL},
    };
    struct job_fault fault;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct buffer plain = {0};
        const char *stored = cases[i].stored != NULL ? cases[i].stored : cases[i].saved;
        cr_assert_eq(job_plain(bytes_of_text(cases[i].saved), &plain, &fault), OK);
        cr_expect(bytes_equal(buffer_view(&plain), bytes_of_text(stored)), "case %zu", i);
        buffer_deinit(&plain);
    }
    cr_assert_eq(job_plain(bytes_of("r\0e\0", 4), &(struct buffer){0}, &fault), ERR_INVALID);
    cr_assert(strstr(fault.text, "UTF-16") != NULL, "%s", fault.text);
}

/* What 0.2.0 has stored, and what its nodes run beside newer ones. */
Test(job_language, a_stored_program_means_what_it_always_did)
{
    static const struct expected cases[] = {
        {"x = 1\r\nreturn 'a\r\nb'\r\n", "\"a\r\nb\""},
        {"# old\rreturn 2\nreturn 1", "1"},
        {"return \u201ca\u201d",
            "wrong 1: this character means nothing outside of texts (and, or, not are words): "
            "\u201c"},
        {"# one\r\n\r\nreturn 1 / 0\r\n", "broke 3: it divides by zero"},
    };
    EXPECT_ALL(cases);
}

Test(job_language, operators_bind_as_in_arithmetic)
{
    static const struct expected cases[] = {
        {"return 1 + 2 * 3 - 4 / 2, -7 / 2, -7 % 2, (1 + 2) * 3", "5 -3 -1 9"},
        {"return 10 - 3 - 2, 2 * 3 .. 4 + 5, - -3, -(2)", "5 \"69\" 3 -2"},
        {"return 1 < 2, 2 <= 1, 3 > 3, 3 >= 3, 1 == 2, 1 != 2", "1 0 0 1 0 1"},
        {"return 1 or 0 and 0, not 1 == 2, not not 5, 0 or 7, 3 and 4", "1 1 1 1 1"},
        {"return 0 and 1 / 0, 1 or 1 / 0", "0 1"},
        {"return 1 == '1', '01' == 1, '01' == '01', null == null, null == '', null != 0",
            "1 0 1 1 0 1"},
        {"return 'a' .. 'b' .. 3, '4' + '-5', '10' > '9'", "\"ab3\" -1 1"},
        {"return -9223372036854775807 - 1", "-9223372036854775808"},
        {"return (-9223372036854775807 - 1) % -1", "0"},
    };
    EXPECT_ALL(cases);
}

Test(job_language, statements_end_with_a_line_or_a_semicolon)
{
    static const struct expected cases[] = {
        {"", ""},
        {" # nothing", ""},
        {"return", ""},
        {"x = 1; y = x + 1; return x, y;", "1 2"},
        {"x = 1\n\n  +\n 2 # and more\ny = 3\nreturn x,\n y", "3 3"},
        {"if 0 { return 1 } else if 0 { return 2 } else { return 3 } return 4", "3"},
        {"if 0 { return 1 } else if 1 { x = 2 } else { return 3 } return x", "2"},
        {"if 1 { } return 4", "4"},
        {"if 0 { x = 1 } return x", "null"},
        {"i = 0; sum = 0; while i < 10 { i = i + 1; if i % 2 { sum = sum + i } } return sum", "25"},
        {"if 1 { return }\nreturn 5", ""},
    };
    EXPECT_ALL(cases);
}

Test(job_language, functions)
{
    static const struct expected cases[] = {
        {"return KEYS, ARGS, KEY[2], ARG[2], now()", "3 2 \"two\" \"abc\" 1000000"},
        {"return number(null), number('-5'), text(5), text(null), text('a')",
            "0 -5 \"5\" \"\" \"a\""},
        {"return length('abc'), length(''), length(1234)", "3 0 4"},
        {"return find('banana', 'an'), find('banana', 'x'), find('', ''), find(1234, 34)",
            "2 0 1 3"},
        {"return substring('banana', 2, 3), substring('abc', 3, 9), substring('abc', 9, 1)",
            "\"ana\" \"c\" \"\""},
        {"return compare('a', 'b'), compare('b', 'a'), compare('a', 'a')", "-1 1 0"},
        {"return '\\x41\\n\\t\\\\\\'' == \"A\n\t\\\\'\", length('\\x00')", "1 1"},
    };
    EXPECT_ALL(cases);
}

Test(job_language, keys_are_read_written_and_expire)
{
    struct world world = {.values = {"a", "b"}, .expires_ms = {0, NOW_MS + 70}};
    cr_assert_str_eq(
        outcome(&world, "return exists(KEY[1]), exists(KEY[3]), get(KEY[3])"), "1 0 null");
    cr_assert_str_eq(
        outcome(&world, "return ttl(KEY[1]), ttl(KEY[2]), ttl(KEY[3])"), "null 70 null");
    cr_assert_eq(world.writes, 0);
    cr_assert_str_eq(outcome(&world,
                         "a = get(KEY[1]); b = get(KEY[2])\n"
                         "set KEY[1], b, ttl(KEY[2]); set KEY[2], a, null\n"
                         "set KEY[3], 7, 500\n"
                         "return a, b, get(KEY[1]), get(KEY[3])"),
        "\"a\" \"b\" \"b\" \"7\"");
    cr_assert_str_eq(world.values[0], "b");
    cr_assert_eq(world.expires_ms[0], NOW_MS + 70);
    cr_assert_eq(world.expires_ms[1], 0);
    cr_assert_eq(world.expires_ms[2], NOW_MS + 500);
    cr_assert_str_eq(outcome(&world, "i = 0; while i < KEYS { i = i + 1; delete KEY[i] }"), "");
    cr_assert_str_eq(
        outcome(&world, "return exists(KEY[1]) + exists(KEY[2]) + exists(KEY[3])"), "0");
}

Test(job_language, the_names_of_functions_are_free_for_variables)
{
    struct world world = {0};
    struct job_program *program;
    struct job_fault fault;
    const char *text = "type = 1; count = 2; hset = type + count\nreturn hset";
    cr_assert_str_eq(outcome(&world, text), "3");
    cr_assert_eq(job_compile(bytes_of_text(text), &program, &fault), OK);
    cr_assert(!job_uses_collections(program) && !job_writes(program));
    job_program_free(program);
    cr_assert_eq(job_compile(bytes_of_text("type = type(KEY[1])"), &program, &fault), OK);
    cr_assert(job_uses_collections(program) && !job_writes(program));
    job_program_free(program);
}

Test(job_language, what_is_wrong_with_a_text_is_said_with_its_line)
{
    static const struct expected cases[] = {
        {"return 1 +", "wrong 1: a value is missing at the end"},
        {"x = 1\nreturn y", "wrong 2: nothing has this name here: y"},
        {"x = x + 1", "wrong 1: nothing has this name here: x"},
        {"if 1 { return 2", "wrong 1: a } is missing at the end"},
        {"}", "wrong 1: this closing brace has no opening one: }"},
        {"x = 1 y = 2", "wrong 1: a ; or a new line is missing before y"},
        {"if 1 < 2 < 3 {}", "wrong 1: two comparisons are joined with and: <"},
        {"if x = 1 {}", "wrong 1: nothing has this name here: x"},
        {"KEY[1] = 2", "wrong 1: no statement begins like this: KEY"},
        {"set 'name', 2", "wrong 1: a key, such as KEY[1], is missing before name"},
        {"return get(ARG[1])", "wrong 1: a key, such as KEY[1], is missing before ARG"},
        {"return find('a')", "wrong 1: a comma and another value is missing before )"},
        {"count(KEY[1])",
            "wrong 1: this function changes nothing, and what it gives is not used: count"},
        {"hset(KEY[1], 1)", "wrong 1: a comma and another value is missing before )"},
        {"return size('a')", "wrong 1: there is no such function: size"},
        {"return 1 & 2",
            "wrong 1: this character means nothing outside of texts (and, or, not are words): &"},
        {"return 'abc", "wrong 1: a text has no closing quote"},
        {"return 12ab", "wrong 1: this is neither a number of at most 64 bits nor a name: 12ab"},
        {"return 9223372036854775808",
            "wrong 1: this is neither a number of at most 64 bits nor a name: 9223372036854775808"},
    };
    EXPECT_ALL(cases);
}

Test(job_limits, what_cannot_be_done_ends_the_run_with_a_sentence)
{
    static const struct expected cases[] = {
        {"x = 0\nreturn 1 / x", "broke 2: it divides by zero"},
        {"return 5 % 0", "broke 1: it divides by zero"},
        {"return 1 + get(KEY[1])", "broke 1: null is not a number; number(null) is 0"},
        {"return 1 + ARG[2]", "broke 1: this text is not a whole number of 64 bits: \"abc\""},
        {"if 'yes' {}", "broke 1: this text is not a whole number of 64 bits: \"yes\""},
        {"set KEY[1], null", "broke 1: null is not a text; text(null) is an empty one"},
        {"set KEY[4], 1", "broke 1: there is no KEY[4]: it was given 3"},
        {"return get(KEY[0])", "broke 1: there is no KEY[0]: it was given 3"},
        {"return ARG[3]", "broke 1: there is no ARG[3]: it was given 2"},
        {"set KEY[1], 1, 0", "broke 1: a value cannot expire in 0 ms"},
        {"set KEY[1], 1, 9223372036854775807",
            "broke 1: a value cannot expire in 9223372036854775807 ms"},
        {"return substring('a', 0, 1)",
            "broke 1: a part of a text begins at 1 or later, and has no fewer than 0 bytes"},
        {"return 'all of this', 1 / 0", "broke 1: it divides by zero"},
        {"fail 'two\\nlines'", "refused 1: two lines"},
    };
    EXPECT_ALL(cases);
}

Test(job_limits, a_number_that_does_not_fit_is_a_fault)
{
    static const char fault[] = "broke 1: the result does not fit in a number of 64 bits";
    static const struct expected cases[] = {
        {"return 9223372036854775807 + 1", fault},
        {"return -9223372036854775807 - 2", fault},
        {"return 4294967296 * 4294967296", fault},
        {"return (-9223372036854775807 - 1) / -1", fault},
        {"return -'-9223372036854775808'", fault},
    };
    EXPECT_ALL(cases);
}

Test(job_limits, a_fault_after_a_write_is_no_success)
{
    struct world world = {0};
    cr_assert_str_eq(outcome(&world, "set KEY[1], 1\nreturn 1 / 0"), "broke 2: it divides by zero");
    cr_assert_eq(world.writes, 1);
    cr_assert_str_eq(outcome(&world, "set KEY[1], 1; fail 'no'; set KEY[1], 2"), "refused 1: no");
    cr_assert_eq(world.writes, 2, "nothing is written after the end");
    world.fails = ERR_FULL;
    cr_assert_str_eq(outcome(&world, "set KEY[1], 1; set KEY[2], 2"), "stopped: ERR_FULL");
    cr_assert_eq(world.writes, 3);
}

Test(job_limits, the_steps_of_all_turns_count)
{
    static const struct expected cases[] = {
        {"i = 0; while i < 1000 { i = i + 1 } return i", "1000"},
        {"i = 0; while i < 50000 { i = i + 1 } return i",
            "broke 1: it took more than 100000 steps"},
    };
    EXPECT_ALL(cases);
}

/* A part that nearly occurs everywhere takes long to be searched for. */
Test(job_limits, a_search_costs_what_it_takes)
{
    static const struct expected cases[] = {
        {"t = 'a'; while length(t) < 200000 { t = t .. t }\n"
         "n = substring(t, 1, 100) .. 'b' .. substring(t, 1, 100)\n"
         "i = 0; while i < 10 { x = find(t, n); i = i + 1 } return x",
            "broke 3: it took more than 100000 steps"},
        {"t = 'a'; while length(t) < 200000 { t = t .. t }\n"
         "i = 0; while i < 10 { x = find(t, 'b'); i = i + 1 } return x",
            "0"},
    };
    EXPECT_ALL(cases);
}

static uint64_t cpu_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

/* Whatever a loop does, it is over soon: also when each turn copies, searches or compares as much as there may be. */
Test(job_limits, a_loop_ends_soon)
{
    static const char fault[] = "broke 1: it took more than 100000 steps";
    static const struct expected cases[] = {
        {"while 1 {}", fault},
        {"t = 'ab'; while length(t) < 200000 { t = t .. t } while 1 { u = t .. 'c' }", fault},
        {"t = 'ab'; while length(t) < 200000 { t = t .. t } while 1 { n = find(t, 'bb') }", fault},
        {"t = 'ab'; while length(t) < 200000 { t = t .. t } while 1 { n = t == t }", fault},
        {"while 1 { set KEY[1], 1 }", fault},
    };
    uint64_t began = cpu_ms();
    EXPECT_ALL(cases);
    uint64_t took = cpu_ms() - began;
    cr_expect_lt(took, 2000, "%llu ms", (unsigned long long)took);
}

Test(job_limits, memory_and_the_result_are_bounded)
{
    static const struct expected cases[] = {
        {"t = 'ab'; while 1 { t = t .. t }",
            "broke 1: its values need more than 1048576 bytes at the same time"},
        {"t = 'ab'; while length(t) < 40000 { t = t .. t } return t",
            "broke 1: its result is longer than 65536 bytes"},
        {"t = 'ab'; while length(t) < 30000 { t = t .. t } return t, t",
            "broke 1: its result is longer than 65536 bytes"},
        /* what is not used any more does not count */
        {"t = 'ab'; while length(t) < 400000 { t = t .. t } t = ''; u = 'ab'\n"
         "while length(u) < 400000 { u = u .. u } return length(u)",
            "524288"},
    };
    EXPECT_ALL(cases);
}

static char *repeated(const char *front, const char *part, unsigned count, const char *back)
{
    struct buffer text = {0};
    cr_assert_eq(buffer_append(&text, front, strlen(front)), OK);
    for (unsigned i = 0; i < count; i++)
        cr_assert_eq(buffer_append(&text, part, strlen(part)), OK);
    cr_assert_eq(buffer_append(&text, back, strlen(back) + 1), OK);
    return (char *)text.at;
}

Test(job_limits, texts_are_bounded_in_length_and_depth)
{
    static const struct {
        const char *front, *part;
        unsigned count;
        const char *back, *outcome;
    } cases[] = {
        {"return ", "(", 100, "", "wrong 1: there are too many nested brackets and blocks: ("},
        {"", "if 1 {", 100, "", "wrong 1: there are too many nested brackets and blocks: 1"},
        {"return ", "(1 < 0 .. 1 + 1 * ", 31, "1", "wrong 1: a ) is missing at the end"},
        {"return ", "-", 8001, "1", "-1"},
        {"return ", "not ", 4000, "1", "1"},
        {"", " ", JOB_TEXT_MAX, "1", "wrong 0: a program has at most 16384 bytes"},
        {"if 0 {}", " else if 0 {}", 1000, " return 3", "3"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct world world = {0};
        char *text = repeated(cases[i].front, cases[i].part, cases[i].count, cases[i].back);
        cr_expect_str_eq(outcome(&world, text), cases[i].outcome);
        free(text);
    }
}

/* The most that the stack may have to take. */
Test(job_limits, the_deepest_expression_runs)
{
    struct world world = {0};
    struct buffer text = {0};
    cr_assert_eq(buffer_printf(&text, "set KEY[1], 1, "), OK);
    for (int i = 0; i < 31; i++)
        cr_assert_eq(buffer_printf(&text, "1 < 2 .. 3 + 4 * substring(12, 1, "), OK);
    cr_assert_eq(buffer_printf(&text, "1"), OK);
    for (int i = 0; i < 31; i++)
        cr_assert_eq(buffer_printf(&text, ")"), OK);
    cr_assert_eq(buffer_append(&text, "", 1), OK);
    cr_assert_str_eq(outcome(&world, (char *)text.at), "");
    buffer_deinit(&text);
}

Test(job_limits, a_damaged_result_has_no_more_values)
{
    static const uint8_t cut[] = {JOB_BYTES, 5, 0, 0, 0, 'a'}, strange[] = {9},
                         half[] = {JOB_INTEGER, 1};
    struct job_value value;
    struct bytes rests[] = {bytes_of(cut, sizeof cut), bytes_of(strange, 1), bytes_of(half, 2)};
    for (size_t i = 0; i < 3; i++)
        cr_assert_not(job_take_value(&rests[i], &value));
}

#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "modules/search/core/expression.h"

/* Expressions against their values. @n is 1.5, @t is "Äb,c", any other property is absent, and $p is "007". */

static struct search_store store;
static struct search search;
static void *spare[2];

static uint32_t bind_name(struct properties *properties, struct bytes name)
{
    (void)properties;
    return name.size == 1 ? name.at[0] : 0;
}

static struct cell get_value(struct properties *properties, uint32_t number)
{
    (void)properties;
    if (number == 't') return cell_of_text(bytes_of_text("Äb,c"));
    return number == 'n' ? cell_of_number(1.5) : (struct cell){.kind = CELL_ABSENT};
}

static void show(FILE *out, const struct cell *cell)
{
    char room[NUMBER_TEXT_MAX];
    struct bytes number = number_text(cell->kind == CELL_NUMBER ? cell->number : 0, room);
    if (cell->kind == CELL_NUMBER) fprintf(out, "%.*s", SHOWN(number));
    if (cell->kind == CELL_TEXT) fprintf(out, "'%.*s'", SHOWN(cell->text));
    if (!cell_has_value(cell)) fputs(cell->kind == CELL_NULL ? "null" : "absent", out);
    for (size_t i = 0; cell->kind == CELL_ARRAY && i < cell->count; i++)
        show(out, &cell->items[i]);
}

/* An expected text that ends with a blank is the beginning of an error. */
static void expect(const char *text, const char *expected)
{
    struct properties properties = {bind_name, get_value};
    struct bytes parameters[] = {bytes_of_text("p"), bytes_of_text("007")};
    char error[SEARCH_ERROR_SIZE], shown[2 * SEARCH_ERROR_SIZE] = "";
    struct cell value;
    FILE *out = fmemopen(shown, sizeof shown, "w");
    cr_assert(out != NULL && search_begin(&search, &store, NULL, spare));
    const struct expression *expression = expression_parse(
        &search, bytes_of_text(text), (struct arguments){&search, parameters, 2}, &properties);
    if (expression == NULL) {
        fprintf(out, "refused: %s ", search.error);
    } else if (expression_evaluate(&search, expression, &properties, &value, error)) {
        show(out, &value);
    } else {
        fprintf(out, "%s: %s ", search_ok(&search) ? "failed" : "ended", error);
    }
    fclose(out);
    search_end(&search);
    size_t size = strlen(expected);
    cr_expect(strncmp(shown, expected, size + (expected[size - 1] != ' ')) == 0,
        "%.100s gives %s, not %s", text, shown, expected);
}

#define EXPECT_ALL(...)                                                                            \
    for (const char *const *at = (const char *const[]){__VA_ARGS__, NULL}; *at != NULL; at += 2)   \
    expect(at[0], at[1])

Test(expression, operators)
{
    EXPECT_ALL("1+2*3-4", "3", "(1+2)*3", "9", "8/2/2", "2", "7 -1-1", "5", "2^3^2", "512", "2*3^2",
        "18", "-2^2", "4", "7.5%2", "1.5", "1/3", "0.333333333333", "1e+2+.5", "100.5", "2^62",
        "4611686018427387904", "2^63", "9.22337203685e+18", "-1/0", "-inf", "+inf-INF", "nan", "-0",
        "0", "-@n*'2'", "-3", "$p+1", "8", "1<2", "1", "2<=2", "1", "1>2", "0", "2>=3", "0", "1!=1",
        "0", "'10'<'9'", "1", "'10'<9", "0", "'a'==1", "0", "'a'!=1", "1", "NULL<-inf", "1",
        "null==NULL", "1", "1||0&&0", "1", "0&&1||2", "1", "1<2&&2<1", "0", "!''", "1", "!0+1", "2",
        "1||'a'+1", "1", "0&&'a'+1", "0", "case(@n>1,'y','a'+1)", "'y'", "case(0,'a'+1,2)", "2",
        "\"a\\\"b\\n\\\\\"", "'a\"b\\n\\'", "$p", "'007'");
}

Test(expression, absent_properties)
{
    EXPECT_ALL("@x", "absent", "@x+1", "absent", "strlen(@x)", "absent", "@x==1", "0", "@x!=1", "0",
        "@x<1", "0", "!(@x==1)", "1", "@x||@n", "1", "exists(@x)", "0", "exists(@n)", "1",
        "exists(NULL)", "1", "@n\\-1", "absent");
}

Test(expression, functions)
{
    EXPECT_ALL("log(exp(2))", "2", "LOG2(8)", "3", "abs(-2)", "2", "ceil(@n)", "2", "floor(-@n)",
        "-2", "sqrt('9')", "3", "sqrt('a')", "nan", "upper(@t)", "'ÄB,C'", "lower(@t)", "'äb,c'",
        "lower(1)", "null", "strlen(@n)", "3", "strlen(@t)", "5", "startswith(@t,'Ä')", "1",
        "startswith('a','ab')", "0", "contains('banana','ana')", "2", "contains('ab','')", "3",
        "substr('hello',1,2)", "'el'", "substr('hello',-3,inf)", "'llo'", "substr('hello',1,-1)",
        "'ell'", "substr('hello',-9,2)", "''", "substr('hello',0/0,2)", "''",
        "format('%s%%%s %s',@n,@t,NULL)", "'1.5%Äb,c (null)'", "split(' a b ,, c,')", "'a b''c'",
        "split('xa;bx-c',';-','x')", "'a''b''c'", "to_number('1e3')", "1000", "to_str(@n)", "'1.5'",
        "geodistance('13.361389,38.115556',15.087269,37.502669)", "166274.26",
        "geodistance(1,2,'1, 2')", "0", "geodistance(1,2)", "nan", "geodistance(0,0,0,91)", "nan");
}

Test(expression, times_ignore_the_zone)
{
    setenv("TZ", "XYZ-5:30", 1);
    tzset();
    EXPECT_ALL("timefmt(1709210096)", "'2024-02-29T12:34:56Z'", "timefmt(-1,'%Y %-s %%s %z')",
        "'1969 -1 %s +0000'", "timefmt(inf)", "null", "timefmt(0,'%9999Y')", "null",
        "parsetime('2024-02-29 12:34:56','%F %T')", "1709210096",
        "parsetime('1970-01-01 02 +0100','%F %H %z')", "3600", "parsetime('86400','%s')", "86400",
        "parsetime('x','%Y')", "null", "minute(1709210096)", "1709210040", "hour(1709210096)",
        "1709208000", "day(1709210096)", "1709164800", "month(1709210096)", "1706745600",
        "dayofweek(1709210096)", "4", "dayofmonth(1709210096)", "29", "dayofyear(1709210096)", "59",
        "year(1709210096)", "2024", "monthofyear(1709210096)", "1", "day(-1)", "null");
}

Test(expression, mistakes)
{
    EXPECT_ALL("", "refused: Syntax error at offset 0 ", "1 + * 2",
        "refused: Syntax error at offset 4 ", "1<2<3", "refused: Syntax error at offset 3 ", "(1",
        "refused: Syntax ", "'a", "refused: Syntax ", "1 2", "refused: Syntax ", "abs(1,)",
        "refused: Syntax ", "@", "refused: Syntax ", "n", "refused: Unknown symbol 'n' ", "$q",
        "refused: No such parameter `q` ", "matched_terms()",
        "refused: Unknown function name 'matched_terms' ", "abs()", "refused: Function 'abs' ",
        "case(1,2)", "refused: Function 'case' ", "'a'+1", "failed: Invalid numeric ", "!('a'<1)",
        "failed: Error converting ", "strlen(NULL)", "failed: Invalid type ", "format('%d',1)",
        "failed: Unknown format ", "format('%s')", "failed: Not enough ", "to_number('a')",
        "failed: to_number: ");
}

static void expect_repeated(
    const char *before, const char *middle, const char *after, int count, const char *expected)
{
    static char text[1 << 19];
    char *end = text;
    for (int i = 0; i < count; i++)
        end = stpcpy(end, before);
    end = stpcpy(end, middle);
    for (int i = 0; i < count; i++)
        end = stpcpy(end, after);
    expect(text, expected);
}

Test(expression, bounds)
{
    static const char too_deep[] = "refused: An expression cannot be nested ";
    expect_repeated("1+", "1", "", 100'000, "100001");
    expect_repeated("(", "1", ")", 100, "1");
    expect_repeated("(", "1", ")", 100'000, too_deep);
    expect_repeated("!", "1", "", 100'000, too_deep);
    expect_repeated("1^", "1", "", 100'000, too_deep);
    expect_repeated("abs(", "1", ")", 100'000, too_deep);

    enum { SIZE = 300'000 };
    static char text[SIZE + 2000];
    char *end = text;
    for (int i = 0; i < 120; i++)
        end = stpcpy(end, "upper(");
    end = memset(stpcpy(end, "'"), 'a', SIZE);
    memset(stpcpy(end + SIZE, "'"), ')', 120);
    expect(text, "failed: An expression cannot make more than 32 MiB ");
}

Test(cell, order_is_total_and_agrees_with_hashes)
{
    const struct cell items[] = {cell_of_number(1), cell_of_text(bytes_of_text("a"))};
    const struct cell rising[][2] = {{{.kind = CELL_ABSENT}, {.kind = CELL_NULL}},
        {cell_of_number(-INFINITY), cell_of_number(-INFINITY)},
        {cell_of_number(-0.0), cell_of_number(0)}, {cell_of_number(NAN), cell_of_number(-NAN)},
        {items[1], items[1]},
        {{.kind = CELL_ARRAY, .items = items, .count = 1},
            {.kind = CELL_ARRAY, .items = items, .count = 1}},
        {{.kind = CELL_ARRAY, .items = items, .count = 2},
            {.kind = CELL_ARRAY, .items = items, .count = 2}}};
    enum { COUNT = sizeof rising / sizeof *rising };
    cr_assert(search_begin(&search, &store, NULL, spare));
    for (int i = 0; i < COUNT; i++) {
        for (int j = 0; j < COUNT; j++) {
            struct cell copy = cell_copy(search.work, &rising[j][1]);
            int order = cell_compare(&rising[i][0], &copy);
            cr_expect((order > 0) == (i > j) && (order < 0) == (i < j), "%d and %d", i, j);
            cr_expect(i != j || cell_hash(7, &rising[i][0]) == cell_hash(7, &copy), "%d", i);
        }
    }
    search_end(&search);
}

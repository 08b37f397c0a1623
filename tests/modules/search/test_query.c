#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/prng.h"
#include "base/text.h"
#include "modules/search/core/query.h"
#include "resp/glob.h"

/* Queries against the trees that they must give, and patterns against plain references. */

static struct search_store store;
static struct search search;
static void *spare[2];

static void begin(void)
{
    cr_assert(search_begin(&search, &store, NULL, spare));
}

static struct arguments split(const char *text)
{
    struct bytes rest = bytes_of_text(text), *at = work_take(search.work, 64 * sizeof *at);
    size_t count = 0;
    while (text_cut(&rest, ' ', &at[count]))
        count++;
    return (struct arguments){&search, at, count};
}

static void show(FILE *out, const struct clause *clause)
{
    static const char *const names[] = {"none", "all", "and", "or", "not", "opt"};
    static const char *const patterns[] = {"", "prefix:", "suffix:", "infix:", "like:", "fuzzy:"};
    const struct pattern *pattern = &clause->pattern;
    if (clause->field != NULL) fprintf(out, "%.*s=", SHOWN(clause->field->name));
    if (clause->kind <= CLAUSE_OPTIONAL) fputs(names[clause->kind], out);
    if (clause->kind == CLAUSE_AND && (clause->slop >= 0 || clause->in_order))
        fprintf(out, "%d%s", (int)clause->slop, clause->in_order ? "<" : "");
    if (clause->kind == CLAUSE_WORD || clause->kind == CLAUSE_TAG) {
        fprintf(out, "%s%.*s%.*s", patterns[pattern->kind], SHOWN(pattern->text), pattern->edits,
            "%%%");
    }
    if (clause->kind == CLAUSE_WORD && pattern->kind == PATTERN_EXACT && !clause->is_stemmed)
        fputs("!", out);
    if (clause->kind == CLAUSE_WORD && clause->fields != 3)
        fputs(clause->fields == 1 ? "@t" : "@u", out);
    if (clause->kind == CLAUSE_NUMERIC) fprintf(out, "%.17g..%.17g", clause->low, clause->high);
    if (clause->kind == CLAUSE_GEO)
        fprintf(out, "%g,%g,%g", clause->longitude, clause->latitude, clause->radius_m);
    if (clause->kind == CLAUSE_MISSING) fputs("missing", out);
    if (clause->kind == CLAUSE_VECTOR_RANGE) fprintf(out, "%g", clause->range->radius);
    for (const struct clause *child = clause->first; child != NULL; child = child->next) {
        fputs(child == clause->first ? "(" : " ", out);
        show(out, child);
        if (child->next == NULL) fputs(")", out);
    }
    if (clause->weight != 1) fprintf(out, "^%g", clause->weight);
}

/* Each of the options ends with a blank. */
static bool parse(const char *options_text, const char *text, struct query *query_out)
{
    static struct schema schema;
    struct query_options options = QUERY_OPTIONS_DEFAULT;
    cr_assert(
        schema_parse(split("SCHEMA t TEXT u TEXT INDEXEMPTY x TEXT NOINDEX g TAG n NUMERIC p GEO "
                           "e TAG INDEXEMPTY INDEXMISSING CASESENSITIVE a.b TAG "
                           "v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 "
                           "h VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2 "),
            &schema));
    struct arguments arguments = split(options_text);
    while (arguments_left(&arguments)) {
        cr_assert(
            query_option_parse(&arguments, &options) || query_filter_parse(&arguments, &options));
    }
    return query_parse(&search, &schema, bytes_of_text(text), &options, query_out);
}

static void check(const char *options, const char *text, const char *expected)
{
    char shown[300] = "";
    struct query query;
    FILE *out = fmemopen(shown, sizeof shown, "w");
    begin();
    if (parse(options, text, &query)) {
        show(out, query.root);
        if (query.nearest != NULL)
            fprintf(out, " knn %d ef %d", (int)query.nearest_count, (int)query.ef_runtime);
        for (size_t i = 0; i < query.distances.count; i++)
            fprintf(out, " as %.*s", SHOWN(query.distances.at[i]->name));
    } else {
        fputs(search.error, out);
    }
    fclose(out);
    cr_expect_str_eq(shown, expected, "%s%s gives %s, not %s", options, text, shown, expected);
    search_end(&search);
}

#define DIALECT_2 "DIALECT 2 PARAMS 10 b AAAA w Red k 3 none  unit km "

Test(query, dialects_differ)
{
    static const char *const cases[][3] = {
        {"red big | green", "or(and(red big) green)", "or(and(red big) green)"},
        {"re* big | green", "and(prefix:re or(big green))", "or(and(prefix:re big) green)"},
        {"\"blue the sky\"", "and0<(blue! sky!)", "and0<(blue! the! sky!)"},
        {"-red big", "not(and(red big))", "and(not(red) big)"},
        {"~red big", "opt(and(red big))", "and(opt(red) big)"},
        {"@u:red big @g:{x} old", "and(red@u big@u g=x old)", "and(red@u big g=x old)"},
        {"@u:red|big", "or(red@u big@u)", "or(red@u big)"},
        {"@u:red|@t:big", "or(red@u big@t)", "or(red@u big@t)"},
        {"@g:{a b}", "Syntax error at offset 7 near b", "g=a b"},
        {"(@t:'red big')", "and(red@t big@t)", "Syntax error at offset 4 near red big"},
        {"@t:(@n:[0 1])", "n=0..1", "Syntax error at offset 4 near n"},
        {"(*)", "Syntax error at offset 1 near ", "all"},
        {"(*) (@g:{x})", "Syntax error at offset 1 near ", "Syntax error at offset 4 near "},
        {"$w", "Syntax error at offset 0 near w", "red"},
        {"@n:[2]", "Syntax error at offset 5 near 2", "n=2..2"},
        {"*=>[KNN 3 @v $b]", "Syntax error at offset 1 near >[", "all knn 3 ef 0 as __v_score"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        check("", cases[i][0], cases[i][1]);
        check(DIALECT_2, cases[i][0], cases[i][2]);
    }
}

Test(query, dialects_agree)
{
    static const char *const cases[][2] = {
        {"", "none"},
        {"*", "all"},
        {"the | (a) -an", "none"},
        {"The ÄRGER, don't", "and(ärger don t)"},
        {"3.14 v1.5 a\\.b", "and(3.14 v1 5 a.b)"},
        {"\"Blue sky\" \"red\"", "and(and0<(blue! sky!) red!)"},
        {"r* é* *ed *ed* %%red%%", "and(none none suffix:ed infix:ed fuzzy:red%%)"},
        {"%%%%red%%%%", "Syntax error at offset 3 near "},
        {"@t|u:(red)", "red"},
        {"(@x:red) (@g:red) @n:{2} @no:[1 2]", "and(none none none none)"},
        {"(red big)=>{$weight: 0.5; $slop: 2; $inorder: true;}", "and2<(red big)^0.5"},
        {"red=>{$phonetic:true}", "ERR Duramen does not support PHONETIC"},
        {"red=>{$weight:-1}", "Invalid value (-1) for `weight`"},
        {"@g:{New  York|x\\-y|a*|*b|-1.5}", "or(g=new york g=x-y g=prefix:a g=suffix:b g=-1.5)"},
        {"@e:{Up} @a\\.b:{c:\\d}", "Syntax error at offset 16 near c"},
        {"@e:{Up} @a\\.b:{c\\:\\d}", "and(e=Up a.b=c:\\d)"},
        {"@a.b:{c}", "a.b=c"},
        {"red -big -old ~new ~hot", "and(red not(big) not(old) opt(new) opt(hot))"},
        {"@u:(red) big @u:old -new", "and(red@u big old@u not(new))"},
        {"@g:{x-y}", "Syntax error at offset 5 near x"},
        {"@g:{}", "Syntax error at offset 4 near g"},
        {"@n:[(1 +inf] @n:[-inf,(.5]",
            "and(n=1.0000000000000002..inf n=-inf..0.49999999999999994)"},
        {"@n:[2 1] @n:[(inf inf] @n:[-1e+2 1E2]", "and(none none n=-100..100)"},
        {"@p:[-13.4 52.5 2 KM]", "p=-13.4,52.5,2000"},
        {"@p:[13.4 89 2 km]", "Invalid GeoFilter lat/lon"},
        {"@p:[within $b]", "ERR Duramen does not support GEOSHAPE"},
        {"red (*)", "Syntax error at offset 5 near red"},
        {"red \"big", "Syntax error at offset 4 near red"},
        {"(red", "Syntax error at offset 1 near red"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        check("", cases[i][0], cases[i][1]);
        check(DIALECT_2, cases[i][0], cases[i][1]);
    }
}

Test(query, dialect_2)
{
    static const char *const cases[][2] = {
        {"$w* %$w% w'A?\\*' w'$w'", "and(prefix:red fuzzy:red% like:a?\\* like:red)"},
        {"$nope", "No such parameter `nope`"},
        {"@g:{$w|\"x-y\"|'z'*|w'a*'}", "or(g=red g=x-y g=prefix:z g=like:a*)"},
        {"@e:{$none} @u:'' \"\" -ismissing(@e)", "and(e= u= u= not(e=missing))"},
        {"@t:\"\"",
            "Use `INDEXEMPTY` in field creation in order to index and query for empty strings"},
        {"@n>=2 @n==-$k @n<=1", "and(n=2..inf n=-3..-3 n=-inf..1)"},
        {"@n!=1", "or(n=-inf..0.99999999999999989 n=1.0000000000000002..inf)"},
        {"@n:[$w 1]", "Invalid numeric value (Red) for parameter `w`"},
        {"@p:[$k $k $k $unit]", "p=3,3,3000"},
        {"(~@t:(red) AND @g:{x}) => [KNN $k @h $b EF_RUNTIME 20 as d]",
            "and(opt(red@t) g=x) knn 3 ef 20 as d"},
        {"*=>[KNN 1 @h $b]=>{$YIELD_DISTANCE_AS: d; $ef_runtime: $k; $hybrid_policy: BATCHES}",
            "all knn 1 ef 3 as d"},
        {"@g:{a} @g:{a}=>[KNN 2 @v $b]", "Syntax error at offset 15 near >["},
        {"*=>[KNN 3 @v $b EF_RUNTIME 20]",
            "Error parsing vector similarity parameters: Invalid option"},
        {"*=>[KNN 3 @g $b]", "Expected a VECTOR field at offset 10 near g"},
        {"*=>[KNN 3 @v $b AS n]", "Property `n` already exists in schema"},
        {"@v:[VECTOR_RANGE 0.5 $b]=>{$yield_distance_as: d; $epsilon: 0.1} red",
            "and(v=0.5 red) as d"},
        {"@g:[VECTOR_RANGE 1 $b]=>{$ef_runtime: 1}",
            "Error parsing vector similarity parameters: Invalid option"},
    };
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        check(DIALECT_2, cases[i][0], cases[i][1]);
}

Test(query, options)
{
    check("VERBATIM SLOP 1 INORDER INFIELDS 1 u ", "red big @t:old", "and1<(red!@u big!@u none)");
    check("SLOP 1 ", "\"red big\"", "and0<(red! big!)");
    check("FILTER n -inf 2 GEOFILTER p 1 2 3 m SLOP 1 ", "red big",
        "and(and1(red big) n=-inf..2 p=1,2,3)");
    check("FILTER n 1 ", "*", "Bad arguments for FILTER: Expected an argument, but none provided");
    check("SCORER HAMMING ", "*", "ERR Duramen does not support SCORER HAMMING");
    check("DIALECT 0 ", "*", "DIALECT requires a non negative integer >=1 and <= 4");
    check("PARAMS 4 a 1 a 2 ", "*", "Duplicate parameter `a`");
}

static bool parse_repeated(
    const char *options, const char *head, const char *part, size_t count, const char *tail)
{
    struct query query;
    char *text = malloc(strlen(head) + count * strlen(part) + strlen(tail) + 1),
         *end = stpcpy(text, head);
    for (size_t i = 0; i < count; i++)
        end = stpcpy(end, part);
    (void)stpcpy(end, tail);
    begin();
    bool is_parsed = parse(options, text, &query);
    cr_expect(work_steps(search.work) < 4 * strlen(text));
    cr_expect(is_parsed || strstr(search.error, "nested deeper") != NULL, "%s", search.error);
    search_end(&search);
    free(text);
    return is_parsed;
}

Test(query, only_nesting_is_limited)
{
    for (int i = 0; i < 2; i++) {
        const char *options = i == 0 ? "" : DIALECT_2;
        cr_expect(parse_repeated(options, "@g:{", "x|", 20000, "x}"));
        cr_expect(parse_repeated(options, "", "@t:red | ", 20000, "x"));
        cr_expect(parse_repeated(options, "", "-@t:red ", 20000, ""));
        cr_expect(parse_repeated(options, "", "-", QUERY_DEPTH_MAX, "x"));
        cr_expect_not(parse_repeated(options, "", "-", QUERY_DEPTH_MAX + 1, "x"));
        cr_expect_not(parse_repeated(options, "", "(", 20000, "x"));
    }
}

/* Makes a short text of the letters, and a copy that has an é for each e. */
static struct bytes random_text(struct prng *prng, const char *letters, char plain_out[8])
{
    struct byte_array wide = {};
    size_t size = prng_below(prng, 8);
    for (size_t i = 0; i < size; i++) {
        plain_out[i] = letters[prng_below(prng, strlen(letters))];
        append_bytes(search.work, &wide,
            plain_out[i] == 'e' ? bytes_of_text("é") : bytes_of(&plain_out[i], 1));
    }
    plain_out[size] = '\0';
    return byte_array_view(&wide);
}

static int levenshtein(const char *left, const char *right)
{
    int row[8] = {0, 1, 2, 3, 4, 5, 6, 7};
    for (; *left != '\0'; left++) {
        int diagonal = row[0]++;
        for (size_t i = 1; right[i - 1] != '\0'; i++) {
            int replaced = diagonal + (*left != right[i - 1]);
            int moved = 1 + (row[i] < row[i - 1] ? row[i] : row[i - 1]);
            diagonal = row[i];
            row[i] = replaced < moved ? replaced : moved;
        }
    }
    return row[strlen(right)];
}

Test(pattern, agrees_with_references)
{
    struct prng prng;
    prng_init(&prng, 1);
    begin();
    for (int i = 0; i < 20000; i++) {
        char word[8], wanted[8];
        struct bytes text = random_text(&prng, "aae*", word);
        struct pattern like = {
            .kind = PATTERN_WILDCARD, .text = random_text(&prng, "ae**?\\", wanted)};
        bool matches = pattern_matches(&search, &like, text);
        if (matches !=
                glob_match(bytes_of_text(wanted), bytes_of_text(word), false, &(uint64_t){0}) ||
            (matches && !bytes_have_prefix(text, pattern_prefix(&like))))
            cr_assert_fail("w'%s' on %s", wanted, word);
        struct pattern fuzzy = {
            PATTERN_FUZZY, random_text(&prng, "ae*", wanted), (uint8_t)(1 + i % 3)};
        if (pattern_matches(&search, &fuzzy, text) != (levenshtein(wanted, word) <= fuzzy.edits))
            cr_assert_fail("%d edits from %s to %s", fuzzy.edits, wanted, word);
    }
    search_end(&search);
}

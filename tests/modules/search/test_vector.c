#include <criterion/criterion.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/crc32c.h"
#include "base/prng.h"
#include "modules/search/core/vector.h"
#include "modules/search/core/vector_kernels.h"

static struct search_store store;
static struct search search;
static void *spare[2];
static struct prng prng;

static void begin(void)
{
    cr_assert(search_begin(&search, &store, NULL, spare));
    prng_init(&prng, 1);
}

static void end(void)
{
    search_end(&search);
    free(spare[0]);
    free(spare[1]);
    spare[0] = spare[1] = NULL;
}

TestSuite(vector, .init = begin, .fini = end);

static bool parse(const char *text, struct vector_type *type_out)
{
    struct bytes words[32];
    size_t count = 0;
    for (; *text != '\0'; text += strspn(text, " ")) {
        words[count] = bytes_of(text, strcspn(text, " "));
        text += words[count++].size;
    }
    end();
    begin();
    return vector_type_parse(&(struct arguments){&search, words, count}, type_out);
}

Test(vector, definitions)
{
    struct vector_type type;
    cr_assert(parse("hnsw 16 dim 65 TYPE float16 DISTANCE_METRIC ip M 4 EPSILON 0.1 RERANK TRUE "
                    "INITIAL_CAP 0 BLOCK_SIZE 9",
        &type));
    cr_assert(type.has_codes && type.element == VECTOR_FLOAT16 && type.metric == METRIC_IP);
    cr_assert(type.m == 4 && type.ef_construction == 200 && type.ef_runtime == 10);
    cr_assert(parse("HNSW 6 TYPE INT8 DIM 64 DISTANCE_METRIC L2", &type));
    cr_assert(type.is_hnsw && !type.has_codes);
    static const char *const refused[][2] = {{"", "Expected an argument"},
        {"SVS-VAMANA 0", "support SVS-VAMANA"}, {"HNSW 2 COMPRESSION SQ8", "support COMPRESSION"},
        {"TREE 0", "algorithm"}, {"FLAT 2 M 4", "FLAT: M"}, {"FLAT 2 DIM 0", "DIM"},
        {"FLAT 2 DIM 32769", "bounds"}, {"FLAT 1 DIM 2", "Expected an argument"},
        {"FLAT 2 TYPE INT4", "TYPE"}, {"FLAT 4 TYPE INT8 DIM 2", "DISTANCE_METRIC"}};
    for (size_t i = 0; i < sizeof refused / sizeof *refused; i++) {
        cr_assert(!parse(refused[i][0], &type));
        cr_assert(strstr(search.error, refused[i][1]) != NULL, "%s", search.error);
    }
}

static void expect_distance(
    enum vector_metric metric, double first, double second, const char *wanted)
{
    struct vector_type type = {.metric = metric, .dimensions = 2};
    uint8_t left[8], right[8];
    char text[32];
    cr_assert(vector_from_numbers(&type, (double[]){1, 2}, left));
    cr_assert(vector_from_numbers(&type, (double[]){first, second}, right));
    snprintf(text, sizeof text, "%.12g", vector_distance(&type, left, right));
    cr_assert_str_eq(text, wanted);
}

Test(vector, distances_have_the_digits_of_redis)
{
    expect_distance(METRIC_L2, 3, 1, "5");
    expect_distance(METRIC_IP, 14, 1, "-15");
    expect_distance(METRIC_COSINE, 3, 1, "0.29289329052");
    expect_distance(METRIC_COSINE, 2, 1, "0.200000047684");
    expect_distance(METRIC_COSINE, 1, 1, "0.0513167381287");
    expect_distance(METRIC_COSINE, 3e38, 3e38, "0.0513167381287");
    expect_distance(METRIC_COSINE, 1e-44, 1e-44, "0.0513167381287");
    expect_distance(METRIC_COSINE, 0, 0, "1");
    struct vector_type type = {.metric = METRIC_IP, .dimensions = 2};
    const float left[] = {3e38f, 3e38f}, right[] = {3e38f, -3e38f};
    cr_assert(vector_distance(&type, (const void *)left, (const void *)right) == INFINITY);
}

Test(vector, blobs_and_numbers_agree)
{
    static const struct {
        enum vector_element element;
        const char *blob; /* NULL: only the number is tried */
        double number, stored; /* NAN: refused */
    } cases[] = {{VECTOR_FLOAT32, "\0\0\xc0\x3f", 1.5, 1.5},
        {VECTOR_FLOAT32, "\0\0\x80\x7f", 1e39, NAN},
        {VECTOR_FLOAT64, "\0\0\0\0\0\0\xe0\x7f", 0x1p1023, 0x1p1023},
        {VECTOR_FLOAT64, "\0\0\0\0\0\0\xf8\x7f", NAN, NAN},
        {VECTOR_BFLOAT16, "\xc0\xbf", -1.501, -1.5}, {VECTOR_BFLOAT16, "\xc0\x7f", 1e39, NAN},
        {VECTOR_FLOAT16, "\xff\xfb", -65510, -65504}, {VECTOR_FLOAT16, "\1\0", 6e-8, 0x1p-24},
        {VECTOR_FLOAT16, "\0\x7c", 65520, NAN}, {VECTOR_INT8, "\x80", -128, -128},
        {VECTOR_INT8, NULL, 128, NAN}, {VECTOR_UINT8, "\xff", 255, 255},
        {VECTOR_UINT8, NULL, -1, NAN}, {VECTOR_UINT8, NULL, 0.5, NAN}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct vector_type type = {.element = cases[i].element, .dimensions = 1};
        uint8_t stored[8];
        bool fits = !isnan(cases[i].stored);
        cr_assert_eq(vector_from_numbers(&type, &cases[i].number, stored), fits, "%zu", i);
        cr_assert(!fits || vector_at(&type, stored, 0) == cases[i].stored, "%zu", i);
        if (cases[i].blob == NULL) continue;
        cr_assert_eq(vector_from_blob(&type, (const void *)cases[i].blob, stored), fits, "%zu", i);
        cr_assert(!fits || vector_at(&type, stored, 0) == cases[i].stored, "%zu", i);
    }
}

enum { COUNT = 300, DIMENSIONS = 301 };

struct shape {
    double size, offset; /* of the cloud, and of its centre in sizes */
    uint64_t sparseness;
};

struct outcome {
    size_t too_high, ruled_out; /* estimates above the true distance, and above the least one */
    uint32_t checksum; /* of codes, estimates and distances */
};

/* Compares a random query with random vectors, none of which is aligned. */
static struct outcome compare(
    enum vector_element element, enum vector_metric metric, struct shape shape)
{
    struct vector_type type = {.element = element, .metric = metric, .dimensions = DIMENSIONS};
    size_t size = vector_stored_size(&type), stride = code_size(&type) + 1;
    uint8_t *stored = (uint8_t *)work_take(search.work, (COUNT + 1) * size + 1) + 1;
    uint8_t *codes = work_take_zeroed(search.work, COUNT + 1, stride),
            *query = stored + COUNT * size;
    for (size_t i = 0; i <= COUNT; i++) {
        double numbers[DIMENSIONS];
        for (size_t j = 0; j < DIMENSIONS; j++) {
            double noise = prng_below(&prng, shape.sparseness) == 0 ? prng_double(&prng) - 0.5 : 0;
            numbers[j] = shape.size * (noise + shape.offset * (double)(j % 7));
        }
        cr_assert(vector_from_numbers(&type, numbers, stored + i * size));
        code_encode(search.work, &type, 5, stored + i * size, codes + i * stride);
    }
    float estimates[COUNT];
    double distances[COUNT], least = INFINITY;
    code_estimate(code_query_new(search.work, &type, 5, query), codes, stride, COUNT, estimates);
    for (size_t i = 0; i < COUNT; i++) {
        distances[i] = vector_distance(&type, query, stored + i * size);
        least = fmin(least, distances[i]);
    }
    struct outcome outcome = {};
    for (size_t i = 0; i < COUNT; i++) {
        outcome.too_high += !(estimates[i] <= distances[i]);
        outcome.ruled_out += estimates[i] > least;
    }
    outcome.checksum = crc32c(0, codes, COUNT * stride);
    outcome.checksum = crc32c(outcome.checksum, estimates, sizeof estimates);
    outcome.checksum = crc32c(outcome.checksum, distances, sizeof distances);
    return outcome;
}

Test(vector, estimates_are_lower_bounds_for_any_data)
{
    static const struct shape shapes[] = {
        {1, 0, 1}, {1, 0, 150}, {1, 1, 1}, {1, 1e4, 1}, {0, 0, 1}, {1e-18, 0, 1}, {1e200, 0, 1}};
    for (enum vector_metric metric = 0; metric < VECTOR_METRICS; metric++) {
        for (size_t i = 0; i < sizeof shapes / sizeof *shapes; i++) {
            struct outcome outcome = compare(VECTOR_FLOAT64, metric, shapes[i]);
            cr_expect_leq(
                outcome.too_high, COUNT / 20, "%d, %zu: %zu", metric, i, outcome.too_high);
            if (i == 0) cr_expect_geq(outcome.ruled_out, COUNT / 2, "%zu", outcome.ruled_out);
        }
    }
}

/* Stored codes become useless if the rotation changes. */
Test(vector, every_processor_gives_the_same_bits)
{
    for (int pass = 0; pass < 2; pass++) {
        prng_init(&prng, 1);
        uint32_t floats =
            compare(VECTOR_FLOAT32, METRIC_COSINE, (struct shape){1, 0.1, 1}).checksum;
        uint32_t doubles = compare(VECTOR_FLOAT64, METRIC_L2, (struct shape){1, 0.1, 1}).checksum;
        cr_expect(floats == 0x524d2190 && doubles == 0x0d2b351c, "%#x, %#x", floats, doubles);
        kernel_use_baseline();
    }
}

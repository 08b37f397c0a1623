/* A stored form has only finite elements. Narrow types are widened to floats, which is exact, so that two kernels serve
 * all six types. */
#include "modules/search/core/vector.h"

#include <float.h>
#include <math.h>

#include "modules/search/core/vector_kernels.h"
#include "types/json/narrow.h"

const char *const vector_element_names[VECTOR_ELEMENTS] = {
    "FLOAT32", "FLOAT64", "BFLOAT16", "FLOAT16", "INT8", "UINT8"};
const char *const vector_metric_names[VECTOR_METRICS] = {"L2", "IP", "COSINE"};

/* ---- the definition ---- */

/* Up to here, comparing a vector costs no more than comparing a code. */
enum { UNCODED_DIMENSIONS_MAX = 64 };

static void refuse_value(struct arguments *options, const char *option, const char *why)
{
    (void)search_refuse(
        options->search, "Bad arguments for vector similarity index `%s`: %s", option, why);
}

/* Returns the position of the next argument among the names. */
static int parse_name(
    struct arguments *options, const char *option, const char *const *names, int count)
{
    struct bytes text = arguments_text(options, option);
    for (int i = 0; i < count; i++) {
        if (bytes_equal_nocase(text, bytes_of_text(names[i]))) return i;
    }
    refuse_value(options, option, "Unknown argument");
    return 0;
}

static uint32_t parse_positive(struct arguments *options, const char *option, uint32_t most)
{
    uint32_t number = (uint32_t)arguments_integer(options, option, most);
    if (number == 0) refuse_value(options, option, "Value is outside acceptable bounds");
    return number;
}

/* False: the next argument is no option of HNSW. */
static bool parse_hnsw_option(struct arguments *options, struct vector_type *type)
{
    static const char *const truths[] = {"FALSE", "TRUE"};
    static const char *const lacking[] = {"compression", "training_threshold", NULL};
    if (arguments_accept(options, "m")) {
        type->m = parse_positive(options, "M", UINT32_MAX);
    } else if (arguments_accept(options, "ef_construction")) {
        type->ef_construction = parse_positive(options, "EF_CONSTRUCTION", UINT32_MAX);
    } else if (arguments_accept(options, "ef_runtime")) {
        type->ef_runtime = parse_positive(options, "EF_RUNTIME", UINT32_MAX);
    } else if (arguments_accept(options, "epsilon")) {
        if (arguments_real(options, "EPSILON") < 0)
            refuse_value(options, "EPSILON", "Value is outside acceptable bounds");
    } else if (arguments_accept(options, "rerank")) {
        (void)parse_name(options, "RERANK", truths, 2);
    } else {
        return arguments_refuse_lacking(options, lacking);
    }
    return true;
}

bool vector_type_parse(struct arguments *arguments, struct vector_type *type_out)
{
    static const char *const algorithms[] = {"FLAT", "HNSW"};
    static const char *const lacking[] = {"svs-vamana", NULL};
    struct search *search = arguments->search;
    struct vector_type type = {.element = VECTOR_ELEMENTS,
        .metric = VECTOR_METRICS,
        .m = 16,
        .ef_construction = 200,
        .ef_runtime = 10};
    if (arguments_refuse_lacking(arguments, lacking)) return false;
    type.is_hnsw = parse_name(arguments, "algorithm", algorithms, 2) == 1;
    const char *algorithm = algorithms[type.is_hnsw];
    struct arguments options = arguments_list(arguments, "vector similarity number of parameters");
    while (arguments_left(&options)) {
        if (arguments_accept(&options, "type")) {
            type.element = (enum vector_element)parse_name(
                &options, "TYPE", vector_element_names, VECTOR_ELEMENTS);
        } else if (arguments_accept(&options, "dim")) {
            type.dimensions = parse_positive(&options, "DIM", DIMENSIONS_MAX);
        } else if (arguments_accept(&options, "distance_metric")) {
            type.metric = (enum vector_metric)parse_name(
                &options, "DISTANCE_METRIC", vector_metric_names, VECTOR_METRICS);
        } else if (arguments_accept(&options, "initial_cap")) {
            (void)arguments_integer(&options, "INITIAL_CAP", INT64_MAX);
        } else if (arguments_accept(&options, "block_size")) {
            (void)arguments_integer(&options, "BLOCK_SIZE", INT64_MAX);
        } else if (!type.is_hnsw || !parse_hnsw_option(&options, &type)) {
            return search_refuse(
                search, "Bad arguments for algorithm %s: %.*s", algorithm, SHOWN(options.at[0]));
        }
    }
    const char *missing = type.element == VECTOR_ELEMENTS ? "TYPE"
        : type.dimensions == 0                            ? "DIM"
        : type.metric == VECTOR_METRICS                   ? "DISTANCE_METRIC"
                                                          : NULL;
    if (missing != NULL) {
        return search_refuse(search,
            "Missing mandatory parameter: cannot create %s index without specifying %s argument",
            algorithm, missing);
    }
    if (!search_ok(search)) return false;
    type.has_codes = type.is_hnsw && type.dimensions > UNCODED_DIMENSIONS_MAX;
    *type_out = type;
    return true;
}

size_t vector_blob_size(const struct vector_type *type)
{
    static const size_t sizes[VECTOR_ELEMENTS] = {4, 8, 2, 2, 1, 1};
    return sizes[type->element] * type->dimensions;
}

size_t vector_stored_size(const struct vector_type *type)
{
    return (type->element == VECTOR_FLOAT64 ? sizeof(double) : sizeof(float)) * type->dimensions;
}

/* ---- the stored form ---- */

static void put(const struct vector_type *type, uint8_t *stored, size_t index, double element)
{
    if (type->element == VECTOR_FLOAT64) {
        memcpy(stored + index * sizeof element, &element, sizeof element);
    } else {
        float narrow = (float)element;
        memcpy(stored + index * sizeof narrow, &narrow, sizeof narrow);
    }
}

static double sum_of(
    const struct vector_type *type, const uint8_t *left, const uint8_t *right, bool is_product)
{
    size_t size = vector_stored_size(type);
    return type->element == VECTOR_FLOAT64 ? kernel_doubles(left, right, size, is_product)
                                           : kernel_floats(left, right, size, is_product);
}

/* Checks the elements, and gives them the length 1 for COSINE. A zero vector stays, at the distance 1 from all. */
static bool finish(struct vector_type type, uint8_t *stored)
{
    double squares = sum_of(&type, stored, stored, true);
    if (!(squares > 1e-20 && squares < FLT_MAX)) {
        double largest = 0;
        for (size_t i = 0; i < type.dimensions; i++) {
            double size = fabs(vector_at(&type, stored, i));
            if (!isfinite(size)) return false;
            if (size > largest) largest = size;
        }
        if (type.metric != METRIC_COSINE || largest == 0) return true;
        for (size_t i = 0; i < type.dimensions; i++)
            put(&type, stored, i, vector_at(&type, stored, i) / largest);
        squares = sum_of(&type, stored, stored, true);
    }
    if (type.metric != METRIC_COSINE) return true;
    /* Redis divides by a float, which shows in the digits of a distance. */
    double length = type.element == VECTOR_FLOAT64 ? sqrt(squares) : (float)sqrt(squares);
    for (size_t i = 0; i < type.dimensions; i++)
        put(&type, stored, i, vector_at(&type, stored, i) / length);
    return true;
}

static float float_of_bits(uint32_t bits)
{
    float real;
    memcpy(&real, &bits, sizeof real);
    return real;
}

static float float_of_half(uint32_t half)
{
    uint32_t size = half & 0x7fff;
    if (size >= 0x7c00) return INFINITY;
    float real = size < 0x400 ? (float)size * 0x1p-24f : float_of_bits((size << 13) + (112 << 23));
    return half == size ? real : -real;
}

bool vector_from_blob(const struct vector_type *type, const uint8_t *blob, uint8_t *stored_out)
{
    if (type->element == VECTOR_FLOAT32 || type->element == VECTOR_FLOAT64) {
        memcpy(stored_out, blob, vector_stored_size(type));
        return finish(*type, stored_out);
    }
    for (size_t i = 0; i < type->dimensions; i++) {
        if (type->element == VECTOR_BFLOAT16) {
            put(type, stored_out, i, float_of_bits((uint32_t)load_u16(blob + 2 * i) << 16));
        } else if (type->element == VECTOR_FLOAT16) {
            put(type, stored_out, i, float_of_half(load_u16(blob + 2 * i)));
        } else {
            put(type, stored_out, i, type->element == VECTOR_INT8 ? (int8_t)blob[i] : blob[i]);
        }
    }
    return finish(*type, stored_out);
}

/* Returns the number as a blob would have it, or NaN if it does not fit. */
static double narrowed(enum vector_element element, double number)
{
    if (element == VECTOR_FLOAT32 || element == VECTOR_FLOAT64) return number;
    if (element == VECTOR_INT8 || element == VECTOR_UINT8) {
        double least = element == VECTOR_INT8 ? INT8_MIN : 0;
        return number >= least && number <= least + UINT8_MAX && number == trunc(number) ? number
                                                                                         : NAN;
    }
    struct float_format format =
        element == VECTOR_FLOAT16 ? (struct float_format){5, 10} : (struct float_format){8, 7};
    double rounded = isfinite(number) ? narrow_round(format, number) : NAN;
    return fabs(rounded) <= narrow_max(format) ? rounded : NAN;
}

bool vector_from_numbers(const struct vector_type *type, const double *numbers, uint8_t *stored_out)
{
    for (size_t i = 0; i < type->dimensions; i++)
        put(type, stored_out, i, narrowed(type->element, numbers[i]));
    return finish(*type, stored_out);
}

double vector_distance(const struct vector_type *type, const uint8_t *left, const uint8_t *right)
{
    double distance = sum_of(type, left, right, type->metric != METRIC_L2);
    if (type->metric != METRIC_L2)
        distance = type->element == VECTOR_FLOAT64 ? 1 - distance : 1 - (float)distance;
    return isnan(distance) ? INFINITY : distance; /* products may overflow in both directions */
}

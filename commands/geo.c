#include <inttypes.h>
#include <math.h>
#include <stdio.h>

#include "base/progress.h"
#include "commands/families.h"
#include "commands/increment.h"
#include "commands/zset.h"
#include "exec/call/refuse.h"
#include "types/geohash.h"

/* Places. They are the members of a sorted set, whose scores say where they are: types/geohash.h. */

/* ---- arguments; false: an error is answered ---- */

static bool place_arguments(struct call *call, const struct bytes *two, struct place *place_out)
{
    if (!score_argument(call, two[0], &place_out->longitude) ||
        !score_argument(call, two[1], &place_out->latitude))
        return false;
    if (place_is_valid(*place_out)) return true;
    return reply_error(
        call, "invalid longitude,latitude pair %f,%f", place_out->longitude, place_out->latitude);
}

static bool unit_argument(struct call *call, struct bytes argument, double *unit_m_out)
{
    *unit_m_out = distance_unit_m(argument);
    if (*unit_m_out > 0) return true;
    return refuse(call, "unsupported unit provided. please use M, KM, FT, MI");
}

/* ---- answers ---- */

static void answer_degrees(struct call *call, double degrees)
{
    char text[FLOAT_TEXT_MAX];
    answer_real(&call->answer, float_text(degrees, text));
}

static void answer_place(struct call *call, struct place place)
{
    answer_array(&call->answer, 2);
    answer_degrees(call, place.longitude);
    answer_degrees(call, place.latitude);
}

static void answer_distance(struct call *call, double distance)
{
    char text[32];
    int64_t parts = llrint(distance * 10000);
    snprintf(text, sizeof text, "%" PRId64 ".%04d", parts / 10000, (int)(parts % 10000));
    answer_text(&call->answer, text);
}

/* What it costs to write a place or a distance as text. */
enum { STEPS_TO_PRINT = 16 };

/* ---- single places ---- */

static bool find_place(struct collection *zset, struct bytes member, struct place *place_out)
{
    struct element element;
    if (!collection_find(zset, member, &element)) return false;
    *place_out = place_of_score(element.score);
    return true;
}

static void run_geoadd(struct call *call)
{
    uint32_t next = 2, options = zadd_options(call, ZADD_NX | ZADD_XX | ZADD_CH, &next);
    size_t count = (call->argc - next) / 3;
    if (count == 0 || (call->argc - next) % 3 != 0 ||
        ((options & ZADD_NX) != 0 && (options & ZADD_XX) != 0)) {
        reply_syntax_error(call);
        return;
    }
    struct work *work = call_work(call);
    struct scored *members = work == NULL ? NULL : work_take(work, count * sizeof *members);
    if (members == NULL) return;
    for (size_t i = 0; i < count; i++, next += 3) {
        progress_count(i);
        struct place place;
        if (!place_arguments(call, &call->argv[next], &place)) return;
        members[i] = (struct scored){call->argv[next + 2], place_score(place)};
    }
    zadd(call, options, members, count);
}

static void run_geopos(struct call *call)
{
    struct place place;
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL || !work_spend(call_work(call), (uint64_t)call->argc * STEPS_TO_PRINT)) return;
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        if (find_place(zset, call->argv[i], &place)) {
            answer_place(call, place);
        } else {
            answer_null_array(&call->answer);
        }
    }
}

static void run_geohash(struct call *call)
{
    struct place place;
    char text[GEOHASH_SIZE];
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    answer_array(&call->answer, call->argc - 2);
    for (uint32_t i = 2; i < call->argc; i++) {
        if (find_place(zset, call->argv[i], &place)) {
            place_geohash(place, text);
            answer_bytes(&call->answer, bytes_of(text, sizeof text));
        } else {
            answer_null(&call->answer);
        }
    }
}

static void run_geodist(struct call *call)
{
    struct place from, to;
    double unit_m = 1;
    if (call->argc > 5) {
        reply_syntax_error(call);
        return;
    }
    if (call->argc == 5 && !unit_argument(call, call->argv[4], &unit_m)) return;
    struct collection *zset = call_open(call, call->argv[1], TYPE_ZSET);
    if (zset == NULL) return;
    if (find_place(zset, call->argv[2], &from) && find_place(zset, call->argv[3], &to)) {
        answer_distance(call, place_distance(from, to) / unit_m);
    } else {
        answer_null(&call->answer);
    }
}

/* ---- what is searched for; false: an error is answered, or the work has ended ---- */

enum search_form {
    RADIUS_OF_PLACE = 1 << 0, /* GEORADIUS: centre and radius come before the options */
    RADIUS_OF_MEMBER = 1 << 1,
    SEARCH = 1 << 2, /* GEOSEARCH: they are among them */
    SEARCH_STORE = 1 << 3,
    MAY_STORE = 1 << 4, /* in a key that an option names */
};

enum search_option {
    FROM_MEMBER = 1 << 0,
    FROM_PLACE = 1 << 1,
    BY_RADIUS = 1 << 2,
    BY_BOX = 1 << 3,
    BY_POLYGON = 1 << 4,
    WITH_DISTANCE = 1 << 5,
    WITH_SCORE = 1 << 6,
    WITH_PLACE = 1 << 7,
    ANY = 1 << 8,
    NEAREST_FIRST = 1 << 9,
    FARTHEST_FIRST = 1 << 10,
    COUNT = 1 << 11,
    STORE_SCORES = 1 << 12,
    STORE_DISTANCES = 1 << 13,

    FROM = FROM_MEMBER | FROM_PLACE,
    BY = BY_RADIUS | BY_BOX | BY_POLYGON,
    WITH = WITH_DISTANCE | WITH_SCORE | WITH_PLACE,
    ORDER = NEAREST_FIRST | FARTHEST_FIRST,
    STORE = STORE_SCORES | STORE_DISTANCES,
};

struct search {
    struct call *call;
    struct collection *zset;
    uint32_t form, options;
    struct shape shape;
    double unit_m;
    int64_t count; /* of COUNT */
    struct bytes destination; /* of STORE */
};

static bool read_centre_member(struct search *search, const struct bytes *given)
{
    enum { SHOWN_MAX = 512 };
    if (collection_count(search->zset) == 0 ||
        find_place(search->zset, given[0], &search->shape.centre))
        return true;
    return reply_error(search->call, "member %.*s does not exist",
        (int)(given[0].size < SHOWN_MAX ? given[0].size : SHOWN_MAX), (const char *)given[0].at);
}

static bool read_centre(struct search *search, const struct bytes *given)
{
    return place_arguments(search->call, given, &search->shape.centre);
}

static bool read_radius(struct search *search, const struct bytes *given)
{
    double radius;
    if (!score_parse(given[0], &radius)) return refuse(search->call, "need numeric radius");
    if (radius < 0) return refuse(search->call, "radius cannot be negative");
    if (!unit_argument(search->call, given[1], &search->unit_m)) return false;
    search->shape.kind = SHAPE_CIRCLE;
    search->shape.radius_m = radius * search->unit_m;
    return true;
}

static bool read_box(struct search *search, const struct bytes *given)
{
    double width, height;
    if (!score_parse(given[0], &width)) return refuse(search->call, "need numeric width");
    if (!score_parse(given[1], &height)) return refuse(search->call, "need numeric height");
    if (width < 0 || height < 0) return refuse(search->call, "height or width cannot be negative");
    if (!unit_argument(search->call, given[2], &search->unit_m)) return false;
    search->shape.kind = SHAPE_BOX;
    search->shape.width_m = width * search->unit_m;
    search->shape.height_m = height * search->unit_m;
    return true;
}

static bool read_polygon(struct search *search, const struct bytes *given)
{
    struct call *call = search->call;
    int64_t count;
    if (!bounded_argument(
            call, given[0], INT64_MIN, INT64_MAX, "invalid number of vertices", &count))
        return false;
    if (count < 3 || count > (call->argv + call->argc - given - 1) / 2)
        return refuse(call, "GEOSEARCH BYPOLYGON must have at least 3 vertices");
    struct place *corners = work_take(call_work(call), (size_t)count * sizeof *corners);
    if (corners == NULL || !work_spend(call_work(call), (uint64_t)count * STEPS_TO_FIND))
        return false;
    for (int64_t i = 0; i < count; i++) {
        if (!place_arguments(call, &given[1 + 2 * i], &corners[i])) return false;
    }
    search->shape = shape_polygon(corners, (size_t)count);
    return true;
}

static bool read_count(struct search *search, const struct bytes *given)
{
    if (!integer_argument(search->call, given[0], &search->count)) return false;
    return search->count > 0 || refuse(search->call, "COUNT must be > 0");
}

static bool read_destination(struct search *search, const struct bytes *given)
{
    search->destination = given[0];
    return true;
}

struct search_word {
    const char *word;
    uint32_t option;
    uint32_t forms; /* that have it; 0: all */
    uint32_t excluded_by, replaces; /* options that came before */
    uint32_t arguments; /* at least */
    bool (*read)(struct search *search, const struct bytes *given);
};

static const struct search_word search_words[] = {
    {"frommember", FROM_MEMBER, SEARCH, FROM_PLACE | BY_POLYGON, 0, 1, read_centre_member},
    {"fromlonlat", FROM_PLACE, SEARCH, FROM_MEMBER | BY_POLYGON, 0, 2, read_centre},
    {"byradius", BY_RADIUS, SEARCH, BY_BOX | BY_POLYGON, 0, 2, read_radius},
    {"bybox", BY_BOX, SEARCH, BY_RADIUS | BY_POLYGON, 0, 3, read_box},
    {"bypolygon", BY_POLYGON, SEARCH, FROM | BY_RADIUS | BY_BOX, 0, 2, read_polygon},
    {"withdist", WITH_DISTANCE, 0, 0, 0, 0, NULL},
    {"withhash", WITH_SCORE, 0, 0, 0, 0, NULL},
    {"withcoord", WITH_PLACE, 0, 0, 0, 0, NULL},
    {"any", ANY, 0, 0, 0, 0, NULL},
    {"asc", NEAREST_FIRST, 0, 0, ORDER, 0, NULL},
    {"desc", FARTHEST_FIRST, 0, 0, ORDER, 0, NULL},
    {"count", COUNT, 0, 0, 0, 1, read_count},
    {"store", STORE_SCORES, MAY_STORE, 0, STORE, 1, read_destination},
    {"storedist", STORE_DISTANCES, MAY_STORE, 0, STORE, 1, read_destination},
    {"storedist", STORE_DISTANCES, SEARCH_STORE, 0, STORE, 0, NULL},
};

/* NULL: the argument is no option that may stand there. */
static const struct search_word *search_word_at(const struct search *search, uint32_t index)
{
    for (size_t i = 0; i < sizeof search_words / sizeof *search_words; i++) {
        const struct search_word *word = &search_words[i];
        if (argument_is(search->call->argv[index], word->word) &&
            (word->forms == 0 || (word->forms & search->form) != 0) &&
            (word->excluded_by & search->options) == 0 &&
            word->arguments < search->call->argc - index)
            return word;
    }
    return NULL;
}

static bool read_options(struct search *search, uint32_t next)
{
    while (next < search->call->argc) {
        const struct search_word *word = search_word_at(search, next++);
        if (word == NULL) return refuse_syntax(search->call);
        if (word->read != NULL && !word->read(search, &search->call->argv[next])) return false;
        search->options = (search->options & ~word->replaces) | word->option;
        next += word->option == BY_POLYGON ? 1 + 2 * (uint32_t)search->shape.corner_count
                                           : word->arguments;
    }
    return true;
}

static bool options_agree(const struct search *search)
{
    struct call *call = search->call;
    uint32_t options = search->options;
    bool no_centre = (options & (FROM | BY_POLYGON)) == 0;
    if ((options & STORE) != 0 && (options & WITH) != 0) {
        return reply_error(call,
            "%s is not compatible with WITHDIST, WITHHASH and WITHCOORD options",
            (search->form & SEARCH) != 0 ? "GEOSEARCHSTORE" : "STORE option in GEORADIUS");
    }
    if ((search->form & SEARCH) != 0 && (no_centre || (options & BY) == 0)) {
        return reply_error(call, "exactly one of %s can be specified for %.*s",
            no_centre ? "FROMMEMBER or FROMLONLAT" : "BYRADIUS, BYBOX and BYPOLYGON",
            (int)call->argv[0].size, (const char *)call->argv[0].at);
    }
    return (options & (ANY | COUNT)) != ANY ||
        refuse(call, "the ANY argument requires COUNT argument");
}

static bool read_search(struct search *search)
{
    const struct bytes *argv = search->call->argv;
    uint32_t options = 2;
    if ((search->form & RADIUS_OF_PLACE) != 0) {
        if (!read_centre(search, &argv[2]) || !read_radius(search, &argv[4])) return false;
        options = 6;
    } else if ((search->form & RADIUS_OF_MEMBER) != 0) {
        /* Redis does not look at the radius around a member of no key */
        if (collection_count(search->zset) > 0 &&
            !(read_centre_member(search, &argv[2]) && read_radius(search, &argv[3])))
            return false;
        options = 5;
    } else if ((search->form & SEARCH_STORE) != 0) {
        search->options = STORE_SCORES;
        search->destination = argv[1];
        options = 3;
    }
    return read_options(search, options) && options_agree(search);
}

/* ---- searching ---- */

struct hit {
    struct scored scored;
    double distance; /* in the search's unit */
    size_t index; /* in the order of finding, which equally distant ones keep */
};

struct hits {
    struct hit *at;
    size_t count, capacity;
};

static bool add_hit(struct work *work, struct hits *hits, struct hit hit)
{
    if (hits->count == hits->capacity) {
        hits->capacity = hits->capacity == 0 ? 64 : 2 * hits->capacity;
        struct hit *at = work_take(work, hits->capacity * sizeof *at);
        if (at == NULL) return false;
        if (hits->count > 0) memcpy(at, hits->at, hits->count * sizeof *at);
        hits->at = at;
    }
    hits->at[hits->count++] = hit;
    return true;
}

/* Until there are `enough`. */
static void find_hits(const struct search *search, size_t enough, struct hits *hits)
{
    enum { STEPS_TO_MEASURE = 4, EDGES_PER_STEP = 16 };
    struct score_range ranges[SHAPE_RANGES_MAX];
    struct element element;
    struct work *work = call_work(search->call);
    uint64_t steps = STEPS_TO_MEASURE + search->shape.corner_count / EDGES_PER_STEP;
    size_t count = shape_ranges(&search->shape, ranges);
    for (const struct score_range *range = ranges; range < ranges + count; range++) {
        collection_walk(
            search->zset, collection_rank_of_score(search->zset, range->first, false), 0);
        while (collection_next(search->zset, &element) && element.score < range->end &&
            work_spend(work, steps)) {
            double distance_m;
            if (!shape_has(&search->shape, place_of_score(element.score), &distance_m)) continue;
            struct hit hit = {
                {element.member, element.score}, distance_m / search->unit_m, hits->count};
            if (!add_hit(work, hits, hit) || hits->count == enough) return;
        }
    }
}

static int compare_indexes(const struct hit *a, const struct hit *b)
{
    return (a->index > b->index) - (a->index < b->index);
}

static int nearest_first(const void *left, const void *right)
{
    const struct hit *a = left, *b = right;
    return a->distance == b->distance ? compare_indexes(a, b) : a->distance < b->distance ? -1 : 1;
}

static int farthest_first(const void *left, const void *right)
{
    const struct hit *a = left, *b = right;
    return a->distance == b->distance ? compare_indexes(a, b) : nearest_first(b, a);
}

static void store_hits(const struct search *search, const struct hits *hits)
{
    struct collection *result = zset_create(search->call, search->destination, hits->count);
    if (result == NULL) return;
    bool distances = (search->options & STORE_DISTANCES) != 0;
    for (size_t i = 0; i < hits->count; i++) {
        const struct hit *hit = &hits->at[i];
        zset_put(result, hit->scored.member, distances ? hit->distance : hit->scored.score);
    }
}

static void answer_hits(const struct search *search, const struct hits *hits)
{
    struct call *call = search->call;
    uint32_t with = search->options & WITH, extras = (uint32_t)__builtin_popcount(with);
    size_t mark = answer_size(&call->answer);
    if (!work_spend(call_work(call), hits->count * extras * STEPS_TO_PRINT)) return;
    answer_array(&call->answer, hits->count);
    for (size_t i = 0; i < hits->count; i++) {
        const struct hit *hit = &hits->at[i];
        if (with != 0) answer_array(&call->answer, 1 + extras);
        if (!reply_element(
                call, mark, &(struct element){.member = hit->scored.member}, SHOW_MEMBER))
            return;
        if ((with & WITH_DISTANCE) != 0) answer_distance(call, hit->distance);
        if ((with & WITH_SCORE) != 0) answer_integer(&call->answer, (int64_t)hit->scored.score);
        if ((with & WITH_PLACE) != 0) answer_place(call, place_of_score(hit->scored.score));
    }
}

static void run_search(struct call *call)
{
    uint32_t form = call->command->variant;
    struct hits hits = {0};
    struct search search = {.call = call, .form = form, .unit_m = 1, .count = INT64_MAX};
    search.zset = call_open(call, call->argv[(form & SEARCH_STORE) != 0 ? 2 : 1], TYPE_ZSET);
    if (search.zset == NULL || !read_search(&search)) return;
    find_hits(&search, (search.options & ANY) != 0 ? (size_t)search.count : SIZE_MAX, &hits);
    /* COUNT alone asks for the nearest ones */
    bool sorts = (search.options & ORDER) != 0 || (search.options & (COUNT | ANY)) == COUNT;
    if (sorts &&
        !sort_within(call_work(call), hits.at, hits.count, sizeof *hits.at, 0,
            (search.options & FARTHEST_FIRST) != 0 ? farthest_first : nearest_first))
        return;
    if (hits.count > (size_t)search.count) hits.count = (size_t)search.count;
    ((search.options & STORE) != 0 ? store_hits : answer_hits)(&search, &hits);
}

#define UNIT "(M|KM|FT|MI)"
#define ORDER_OPTIONS " [ASC|DESC] [COUNT count [ANY]]"
#define WITH_OPTIONS " [WITHCOORD] [WITHDIST] [WITHHASH]"
#define STORE_OPTIONS " [STORE target|STOREDIST target]"
#define RADIUS_OPTIONS "radius " UNIT ORDER_OPTIONS WITH_OPTIONS
#define AREA                                                                                       \
    "((FROMMEMBER member|FROMLONLAT longitude latitude) (BYRADIUS radius " UNIT                    \
    "|BYBOX width height " UNIT ")|BYPOLYGON count (longitude latitude)...)" ORDER_OPTIONS
#define OF_EACH "O(log(N)) for each member"
#define OF_AREA "O(log(N)+M) where M is the number of places in and near the shape"

const struct command commands_geo[] = {
    {"geoadd", -5, COMMAND_WRITE | COMMAND_MANY, ONE_KEY(WRITE), run_geoadd,
        "key [NX|XX] [CH] (longitude latitude member)...", "3.2.0", OF_EACH,
        "Add places to a sorted set", .kind = KIND_EDIT},
    {"geodist", -4, COMMAND_READ, ONE_KEY(READ), run_geodist,
        "key member other-member [M|KM|FT|MI]", "3.2.0", "O(log(N))",
        "Get the distance between two places"},
    {"geohash", -2, COMMAND_READ | COMMAND_MANY, ONE_KEY(READ), run_geohash, "key [member]...",
        "3.2.0", OF_EACH, "Get places as geohash strings"},
    {"geopos", -2, COMMAND_READ | COMMAND_MANY, ONE_KEY(READ), run_geopos, "key [member]...",
        "3.2.0", OF_EACH, "Get the longitude and latitude of places"},
    {"georadius", -6, COMMAND_WRITE,
        SPECS(KEY_AT(1, READ), KEY_OPTION("STORE", 6, OVERWRITE, .last = 0),
            KEY_OPTION("STOREDIST", 6, OVERWRITE, .last = 0)),
        run_search, "key longitude latitude " RADIUS_OPTIONS STORE_OPTIONS, "3.2.0", OF_AREA,
        "Get or store the places within a distance of a point", .find_keys = find_store_key,
        .variant = RADIUS_OF_PLACE | MAY_STORE},
    {"georadius_ro", -6, COMMAND_READ, ONE_KEY(READ), run_search,
        "key longitude latitude " RADIUS_OPTIONS, "3.2.10", OF_AREA,
        "Get the places within a distance of a point", .variant = RADIUS_OF_PLACE},
    {"georadiusbymember", -5, COMMAND_WRITE,
        SPECS(KEY_AT(1, READ), KEY_OPTION("STORE", 5, OVERWRITE, .last = 0),
            KEY_OPTION("STOREDIST", 5, OVERWRITE, .last = 0)),
        run_search, "key member " RADIUS_OPTIONS STORE_OPTIONS, "3.2.0", OF_AREA,
        "Get or store the places within a distance of a member", .find_keys = find_store_key,
        .variant = RADIUS_OF_MEMBER | MAY_STORE},
    {"georadiusbymember_ro", -5, COMMAND_READ, ONE_KEY(READ), run_search,
        "key member " RADIUS_OPTIONS, "3.2.10", OF_AREA,
        "Get the places within a distance of a member", .variant = RADIUS_OF_MEMBER},
    {"geosearch", -7, COMMAND_READ | COMMAND_MANY, ONE_KEY(READ), run_search,
        "key " AREA WITH_OPTIONS, "6.2.0", OF_AREA,
        "Get the places within a circle, a box or a polygon", .variant = SEARCH},
    {"geosearchstore", -8, COMMAND_WRITE | COMMAND_MANY,
        SPECS(KEY_AT(1, OVERWRITE), KEY_AT(2, READ)), run_search,
        "target source " AREA " [STOREDIST]", "6.2.0", OF_AREA,
        "Store the places within a circle, a box or a polygon", .variant = SEARCH | SEARCH_STORE},
    {.name = NULL},
};

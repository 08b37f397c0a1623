#include "types/geohash.h"

#include <math.h>

/* A search takes the grid whose cells are about as large as the shape, and there the centre's cell and those of its
 * eight neighbours that the shape reaches into. Which grid that is, and the order of the cells, show in an answer that
 * is not sorted, and in what COUNT ANY finds; so both are as in Redis. */

#define LONGITUDE_MAX 180.0
#define LATITUDE_MAX 85.05112878 /* where a Mercator map becomes square */
#define EARTH_RADIUS_M 6372797.560856
#define HALF_EQUATOR_M 20037726.37
#define DEGREE (3.14159265358979323846 / 180)

enum { LEVEL_FINEST = 26 };

/* Of the grid of 2^level by 2^level. The eastern and northern edges of the map are in a further column and row. */
struct cell {
    uint32_t column, row;
    int level;
};

struct bounds {
    double west, east, south, north;
};

/* ---- cells ---- */

static uint32_t index_of(double degrees, double most, int level)
{
    return (uint32_t)ldexp((degrees + most) / (2 * most), level);
}

static double edge_of(double index, double most, int level)
{
    return ldexp(index, -level) * (2 * most) - most;
}

static struct cell cell_of(struct place place, int level)
{
    return (struct cell){index_of(place.longitude, LONGITUDE_MAX, level),
        index_of(place.latitude, LATITUDE_MAX, level), level};
}

static struct bounds cell_bounds(struct cell cell)
{
    return (struct bounds){
        .west = edge_of(cell.column, LONGITUDE_MAX, cell.level),
        .east = edge_of((uint32_t)(cell.column + 1), LONGITUDE_MAX, cell.level),
        .south = edge_of(cell.row, LATITUDE_MAX, cell.level),
        .north = edge_of((uint32_t)(cell.row + 1), LATITUDE_MAX, cell.level),
    };
}

/* The map wraps around at all edges. */
static struct cell neighbour(struct cell cell, int east, int north)
{
    uint32_t last = ((uint32_t)1 << cell.level) - 1;
    if (east != 0) cell.column = (cell.column + (uint32_t)east) & last;
    if (north != 0) cell.row = (cell.row + (uint32_t)north) & last;
    return cell;
}

/* Runs of 1, 2, 4 ... 32 bits, with as many zeros between them. */
static const uint64_t runs[] = {0x5555555555555555, 0x3333333333333333, 0x0f0f0f0f0f0f0f0f,
    0x00ff00ff00ff00ff, 0x0000ffff0000ffff, 0x00000000ffffffff};

static uint64_t to_even_bits(uint64_t number)
{
    for (int i = 4; i >= 0; i--)
        number = (number | number << (1 << i)) & runs[i];
    return number;
}

static uint32_t from_even_bits(uint64_t bits)
{
    bits &= runs[0];
    for (int i = 0; i < 5; i++)
        bits = (bits | bits >> (1 << i)) & runs[i + 1];
    return (uint32_t)bits;
}

static uint64_t cell_number(struct cell cell)
{
    return to_even_bits(cell.column) << 1 | to_even_bits(cell.row);
}

/* ---- places ---- */

bool place_is_valid(struct place place)
{
    return fabs(place.longitude) <= LONGITUDE_MAX && fabs(place.latitude) <= LATITUDE_MAX;
}

static struct place nearest_valid(struct place place)
{
    return (struct place){fmax(-LONGITUDE_MAX, fmin(place.longitude, LONGITUDE_MAX)),
        fmax(-LATITUDE_MAX, fmin(place.latitude, LATITUDE_MAX))};
}

double place_score(struct place place)
{
    return (double)cell_number(cell_of(place, LEVEL_FINEST));
}

struct place place_of_score(double score)
{
    uint64_t number = fabs(score) < 0x1p63 ? (uint64_t)(int64_t)score : 0;
    struct bounds cell = cell_bounds(
        (struct cell){from_even_bits(number >> 1), from_even_bits(number), LEVEL_FINEST});
    return nearest_valid(
        (struct place){(cell.west + cell.east) / 2, (cell.south + cell.north) / 2});
}

void place_geohash(struct place place, char text_out[GEOHASH_SIZE])
{
    static const char letters[] = "0123456789bcdefghjkmnpqrstuvwxyz";
    struct cell cell = cell_of(place, LEVEL_FINEST);
    cell.row = index_of(place.latitude, 90, LEVEL_FINEST);
    uint64_t number = cell_number(cell);
    for (int i = 1; i < GEOHASH_SIZE; i++)
        text_out[i - 1] = letters[number >> (2 * LEVEL_FINEST - 5 * i) & 31];
    text_out[GEOHASH_SIZE - 1] = letters[0]; /* there are not enough bits for it */
}

static double meridian_distance(struct place from, struct place to)
{
    return EARTH_RADIUS_M * fabs(to.latitude * DEGREE - from.latitude * DEGREE);
}

/* By the haversine formula. */
double place_distance(struct place from, struct place to)
{
    double across = sin((to.longitude * DEGREE - from.longitude * DEGREE) / 2);
    if (across == 0) return meridian_distance(from, to);
    double start = from.latitude * DEGREE, end = to.latitude * DEGREE;
    double along = sin((end - start) / 2);
    double haversine = along * along + cos(start) * cos(end) * across * across;
    return 2 * EARTH_RADIUS_M * asin(sqrt(fmin(haversine, 1)));
}

double distance_unit_m(struct bytes name)
{
    static const struct {
        const char *word;
        double metres;
    } units[] = {{"m", 1}, {"km", 1000}, {"ft", 0.3048}, {"mi", 1609.34}};
    for (size_t i = 0; i < sizeof units / sizeof *units; i++) {
        if (bytes_is_word(name, units[i].word)) return units[i].metres;
    }
    return 0;
}

/* ---- shapes ---- */

struct shape shape_polygon(const struct place *corners, size_t count)
{
    double x = 0, y = 0, z = 0; /* the centre is above the mean of the corners in space */
    for (const struct place *corner = corners; corner < corners + count; corner++) {
        double longitude = corner->longitude * DEGREE, latitude = corner->latitude * DEGREE;
        x += cos(latitude) * cos(longitude);
        y += cos(latitude) * sin(longitude);
        z += sin(latitude);
    }
    return (struct shape){
        .kind = SHAPE_POLYGON,
        .centre = {atan2(y, x) / DEGREE, atan2(z, sqrt(x * x + y * y)) / DEGREE},
        .corners = corners,
        .corner_count = count,
    };
}

/* The way east from a place inside crosses an odd number of edges. */
static bool polygon_has(const struct shape *shape, struct place place)
{
    bool inside = false;
    struct place from = shape->corners[shape->corner_count - 1];
    for (size_t i = 0; i < shape->corner_count; from = shape->corners[i++]) {
        struct place to = shape->corners[i];
        if ((from.latitude > place.latitude) == (to.latitude > place.latitude)) continue;
        double shift = (from.longitude - to.longitude) * (place.latitude - to.latitude) /
            (from.latitude - to.latitude);
        if (place.longitude < to.longitude + shift) inside = !inside;
    }
    return inside;
}

static bool box_has(const struct shape *shape, struct place place)
{
    struct place beside = {shape->centre.longitude, place.latitude};
    return meridian_distance(place, shape->centre) <= shape->height_m / 2 &&
        place_distance(place, beside) <= shape->width_m / 2;
}

bool shape_has(const struct shape *shape, struct place place, double *distance_m_out)
{
    if (shape->kind == SHAPE_BOX && !box_has(shape, place)) return false;
    if (shape->kind == SHAPE_POLYGON && !polygon_has(shape, place)) return false;
    *distance_m_out = place_distance(shape->centre, place);
    return shape->kind != SHAPE_CIRCLE || *distance_m_out <= shape->radius_m;
}

/* ---- where to search ---- */

static struct bounds bounds_of_corners(const struct shape *shape)
{
    struct bounds bounds = {INFINITY, -INFINITY, INFINITY, -INFINITY};
    for (size_t i = 0; i < shape->corner_count; i++) {
        struct place corner = shape->corners[i];
        bounds = (struct bounds){fmin(bounds.west, corner.longitude),
            fmax(bounds.east, corner.longitude), fmin(bounds.south, corner.latitude),
            fmax(bounds.north, corner.latitude)};
    }
    return bounds;
}

static struct bounds shape_bounds(const struct shape *shape)
{
    if (shape->kind == SHAPE_POLYGON) return bounds_of_corners(shape);
    bool box = shape->kind == SHAPE_BOX;
    struct place centre = shape->centre;
    double along = (box ? shape->height_m / 2 : shape->radius_m) / EARTH_RADIUS_M / DEGREE;
    /* a metre is the most degrees at the edge that is nearer to a pole */
    double across = (box ? shape->width_m / 2 : shape->radius_m) / EARTH_RADIUS_M /
        cos((fabs(centre.latitude) + along) * DEGREE) / DEGREE;
    return (struct bounds){centre.longitude - across, centre.longitude + across,
        centre.latitude - along, centre.latitude + along};
}

/* How far from its centre the shape goes. */
static double shape_reach_m(const struct shape *shape, struct bounds bounds)
{
    if (shape->kind == SHAPE_CIRCLE) return shape->radius_m;
    if (shape->kind == SHAPE_BOX) return hypot(shape->width_m / 2, shape->height_m / 2);
    /* corners may then be near each other the other way round */
    if (bounds.east - bounds.west > LONGITUDE_MAX) return HALF_EQUATOR_M;
    const struct place corners[] = {{bounds.west, bounds.south}, {bounds.west, bounds.north},
        {bounds.east, bounds.south}, {bounds.east, bounds.north}};
    double reach_m = 0;
    for (size_t i = 0; i < sizeof corners / sizeof *corners; i++)
        reach_m = fmax(reach_m, place_distance(shape->centre, corners[i]));
    return reach_m;
}

static struct cell centre_cell(const struct shape *shape, struct bounds bounds)
{
    struct place centre = nearest_valid(shape->centre);
    /* the column beyond the eastern edge is no neighbour of the first */
    if (shape->kind == SHAPE_POLYGON && centre.longitude > 179.999999)
        centre.longitude = 179.999999;
    /* cells are narrower near the poles */
    int level = -1 - (fabs(centre.latitude) > 66) - (fabs(centre.latitude) > 80);
    for (double reach_m = shape_reach_m(shape, bounds);
        reach_m < HALF_EQUATOR_M && level < LEVEL_FINEST; reach_m *= 2)
        level++;
    if (level <= 1) return cell_of(centre, 1);
    struct cell cell = cell_of(centre, level);
    struct bounds upper = cell_bounds(neighbour(cell, 1, 1));
    struct bounds lower = cell_bounds(neighbour(cell, -1, -1));
    bool exceeds = bounds.north > upper.north || bounds.east > upper.east ||
        bounds.south < lower.south || bounds.west < lower.west;
    return exceeds ? cell_of(centre, level - 1) : cell;
}

size_t shape_ranges(const struct shape *shape, struct score_range ranges_out[SHAPE_RANGES_MAX])
{
    static const struct {
        int east, north;
    } ways[SHAPE_RANGES_MAX] = {
        {0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
    struct bounds bounds = shape_bounds(shape);
    struct cell centre = centre_cell(shape, bounds);
    struct bounds own = cell_bounds(centre);
    int finer_bits = 2 * (LEVEL_FINEST - centre.level);
    size_t count = 0;
    for (size_t i = 0; i < SHAPE_RANGES_MAX; i++) {
        int east = ways[i].east, north = ways[i].north;
        bool beyond = (north > 0 && own.north > bounds.north) ||
            (north < 0 && own.south < bounds.south) || (east > 0 && own.east > bounds.east) ||
            (east < 0 && own.west < bounds.west);
        if (beyond && centre.level > 1) continue;
        uint64_t number = cell_number(neighbour(centre, east, north));
        struct score_range range = {
            (double)(number << finer_bits), (double)((number + 1) << finer_bits)};
        size_t same = 0; /* in the coarsest grid a cell is a neighbour on two sides */
        while (same < count && ranges_out[same].first != range.first)
            same++;
        if (same == count) ranges_out[count++] = range;
    }
    return count;
}

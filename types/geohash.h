#ifndef TYPES_GEOHASH_H
#define TYPES_GEOHASH_H

#include "base/bytes.h"

/* Locations (*places*) on the earth as scores of a sorted set, and the geometry of searching them. Pure.
 *
 * The map is a grid of 2^26 by 2^26 cells, and a place's score is the two numbers of its cell with their bits
 * interleaved. So the places of any cell of a coarser grid are a range of scores. Grid, radius of the earth and
 * formulas are those of Redis: scores are stored and exchanged, and distances are compared to the last digit. */

/* In degrees. */
struct place {
    double longitude, latitude;
};

/* Returns whether the place is on the map, which ends some 5 degrees before the poles. */
bool place_is_valid(struct place place);
/* For a valid place. */
double place_score(struct place place);
/* The middle of a cell. Any score gives some valid place. */
struct place place_of_score(double score);
/* In metres, over a sphere. */
double place_distance(struct place from, struct place to);
/* Returns the metres in the unit M, KM, FT or MI, in any case; 0 for another name. */
double distance_unit_m(struct bytes name);

/* The common geohash of a valid place, whose map goes from pole to pole. No NUL is written. */
enum { GEOHASH_SIZE = 11 };
void place_geohash(struct place place, char text_out[GEOHASH_SIZE]);

enum shape_kind { SHAPE_CIRCLE, SHAPE_BOX, SHAPE_POLYGON };

struct shape {
    enum shape_kind kind;
    struct place centre; /* distances are from here */
    double radius_m, width_m, height_m; /* not below 0 */
    const struct place *corners;
    size_t corner_count;
};

/* The polygon of three or more valid corners, which are borrowed. Its edges are straight on the map. */
struct shape shape_polygon(const struct place *corners, size_t count);
/* Returns whether the place is within the shape, and if so its distance from the centre. */
bool shape_has(const struct shape *shape, struct place place, double *distance_m_out);

/* From `first` to before `end`. */
struct score_range {
    double first, end;
};

/* Returns the number of ranges in which the shape's places are looked for. They do not overlap. */
enum { SHAPE_RANGES_MAX = 9 };
size_t shape_ranges(const struct shape *shape, struct score_range ranges_out[SHAPE_RANGES_MAX]);

#endif

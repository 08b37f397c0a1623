#ifndef STORAGE_ARCHIVE_PIECE_H
#define STORAGE_ARCHIVE_PIECE_H

#include "storage/archive/backup_format.h"

/* The log of a continuous backup (docs/formats/backup.md#pieces-of-the-log). A *point* is a consistent point across all
 * ranges: that of a full backup, or a later one (a *cut*). A *piece* is a log segment: a file with the committed
 * entries between two points. Pure. */

struct log_entry {
    uint16_t range;
    uint64_t index;
    int64_t time_ms; /* 0: it is one of Raft's own entries */
    struct bytes events; /* a line of text for each flush and drop */
    struct bytes effects;
};
void log_entry_put(struct buffer *out, const struct log_entry *entry);
/* Parses the next entry, which borrows from the input. ERR_NOT_FOUND at the end; ERR_CORRUPT. */
enum err log_entry_next(struct bytes *rest, struct log_entry *entry_out) MUST_CHECK;

/* Zeroed at first. The owner frees `ranges`. */
struct backup_point {
    struct backup_header header;
    struct backup_range *ranges;
};
/* ERR_NOMEM. */
enum err point_set(struct backup_point *point, const struct backup_header *header,
    const struct backup_range *ranges) MUST_CHECK;
/* Sets the point from a complete file in memory. Errors as for backup_check_take(). */
enum err point_parse(struct backup_point *point, struct bytes file) MUST_CHECK;
/* Returns the sum of all indexes. Indexes never decrease, so this orders the points of a cluster. */
uint64_t point_position(const struct backup_point *point);
/* Returns whether the point is of a backup that was converted for an older release. No log continues that. */
static inline bool point_is_converted(const struct backup_point *point)
{
    return point->ranges[META_RANGE].hash == 0;
}
/* Returns whether both have the same cluster id and number of ranges. */
bool point_is_of(const struct backup_point *point, const struct backup_header *header);
/* Appends the indexes of both points for each range. False: there is no entry between them. */
bool point_put_wanted(
    const struct backup_point *point, const struct backup_point *goal, struct buffer *out);
/* Advances one range by an entry. ERR_EXISTS: the range is already past that entry. ERR_GAP. */
enum err point_advance(struct backup_point *point, const struct log_entry *entry) MUST_CHECK;
/* Call after all entries up to `goal`: sets the point to `goal`. ERR_GAP: an index or rolling hash does not match. */
enum err point_arrive(struct backup_point *point, const struct backup_point *goal) MUST_CHECK;

#endif

#ifndef STORAGE_ARCHIVE_PIECE_H
#define STORAGE_ARCHIVE_PIECE_H

#include "storage/archive/backup_format.h"

/* The log of a continuous backup (docs/formats/backup.md#pieces-of-the-log). A *point* is one moment of all ranges:
 * that of a full backup, or a cut. A *piece* is a file with the committed entries between two points. Pure. */

struct log_entry {
    uint16_t range;
    uint64_t index;
    int64_t time_ms; /* 0: it is one of Raft's own entries */
    struct bytes events; /* a line of text for each flush and drop */
    struct bytes effects;
};
void log_entry_put(struct buffer *out, const struct log_entry *entry);
/* Takes an entry, which borrows. ERR_NOT_FOUND at the end; ERR_CORRUPT. */
enum err log_entry_next(struct bytes *rest, struct log_entry *entry_out) MUST_CHECK;

/* Zeroed at first. The owner frees `ranges`. */
struct backup_point {
    struct backup_header header;
    struct backup_range *ranges;
};
/* ERR_NOMEM. */
enum err point_set(struct backup_point *point, const struct backup_header *header,
    const struct backup_range *ranges) MUST_CHECK;
/* Sets it from a whole file in memory. Errors as for backup_check_take(). */
enum err point_parse(struct backup_point *point, struct bytes file) MUST_CHECK;
/* The sum of all indexes. No index falls from one moment to the next, so this orders the points of a cluster. */
uint64_t point_position(const struct backup_point *point);
/* Returns whether the point is of a backup that was converted for an older command. No log continues that. */
static inline bool point_is_converted(const struct backup_point *point)
{
    return point->ranges[META_RANGE].hash == 0;
}
/* Both have one cluster id, and as many ranges. */
bool point_is_of(const struct backup_point *point, const struct backup_header *header);
/* Appends the indexes of both for each range. False: no entry is between them. */
bool point_put_wanted(
    const struct backup_point *point, const struct backup_point *goal, struct buffer *out);
/* Advances one range by an entry. ERR_EXISTS: it has passed that one. ERR_GAP. */
enum err point_advance(struct backup_point *point, const struct log_entry *entry) MUST_CHECK;
/* After all entries up to `goal`: becomes that. ERR_GAP: an index or rolling hash shows that they were not the same. */
enum err point_arrive(struct backup_point *point, const struct backup_point *goal) MUST_CHECK;

#endif

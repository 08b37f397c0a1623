#include "storage/archive/piece.h"

#include <stdlib.h>

#include "base/codec.h"
#include "storage/archive/backup.h"

void log_entry_put(struct buffer *out, const struct log_entry *entry)
{
    codec_put_u64(out, entry->index << 16 | entry->range);
    codec_put_u64(out, (uint64_t)entry->time_ms);
    codec_put_text(out, entry->events);
    codec_put_text(out, entry->effects);
}

enum err log_entry_next(struct bytes *rest, struct log_entry *entry_out)
{
    if (rest->size == 0) return ERR_NOT_FOUND;
    struct codec_reader in = {.rest = *rest};
    uint64_t place = codec_get_u64(&in);
    entry_out->range = (uint16_t)place;
    entry_out->index = place >> 16;
    entry_out->time_ms = (int64_t)codec_get_u64(&in);
    entry_out->events = codec_get_text(&in);
    entry_out->effects = codec_get_text(&in);
    *rest = in.rest;
    return in.failed || (entry_out->time_ms == 0 && entry_out->effects.size > 0) ? ERR_CORRUPT : OK;
}

enum err point_set(struct backup_point *point, const struct backup_header *header,
    const struct backup_range *ranges)
{
    size_t size = ((size_t)header->ranges + 1) * sizeof *ranges;
    struct backup_range *copy = realloc(point->ranges, size);
    if (copy == NULL) return ERR_NOMEM;
    *point = (struct backup_point){*header, memcpy(copy, ranges, size)};
    return OK;
}

enum err point_parse(struct backup_point *point, struct bytes file)
{
    struct backup_check check = {0};
    enum err err = backup_check_take(&check, file);
    if (err == OK)
        err = check.complete ? point_set(point, &check.header, check.ranges) : ERR_CORRUPT;
    backup_check_deinit(&check);
    return err;
}

uint64_t point_position(const struct backup_point *point)
{
    uint64_t sum = 0;
    for (uint32_t id = 0; id <= point->header.ranges; id++)
        sum += point->ranges[id].index;
    return sum;
}

bool point_is_of(const struct backup_point *point, const struct backup_header *header)
{
    return point->header.ranges == header->ranges &&
        memcmp(point->header.cluster_id, header->cluster_id, sizeof header->cluster_id) == 0;
}

bool point_put_wanted(
    const struct backup_point *point, const struct backup_point *goal, struct buffer *out)
{
    bool any = false;
    for (uint32_t id = 0; id <= point->header.ranges; id++) {
        codec_put_u64(out, point->ranges[id].index);
        codec_put_u64(out, goal->ranges[id].index);
        any = any || point->ranges[id].index < goal->ranges[id].index;
    }
    return any;
}

enum err point_advance(struct backup_point *point, const struct log_entry *entry)
{
    if (entry->range > point->header.ranges) return ERR_GAP;
    struct backup_range *range = &point->ranges[entry->range];
    if (entry->index <= range->index) return ERR_EXISTS;
    if (entry->index != ++range->index) return ERR_GAP;
    if (entry->time_ms != 0) range->hash = effects_hash(range->hash, entry->index, entry->effects);
    return OK;
}

enum err point_arrive(struct backup_point *point, const struct backup_point *goal)
{
    if (!point_is_of(point, &goal->header)) return ERR_GAP;
    for (uint32_t id = 0; id <= point->header.ranges; id++) {
        const struct backup_range *range = &point->ranges[id];
        if (range->index != goal->ranges[id].index || range->hash != goal->ranges[id].hash)
            return ERR_GAP;
    }
    return point_set(point, &goal->header, goal->ranges);
}

#ifndef STORAGE_KV_ENGINE_META_H
#define STORAGE_KV_ENGINE_META_H

#include "storage/kv/kv.h"
#include "storage/range_meta.h"

/* Names in the bottom store's meta database. Numbers are little-endian. */

/* u64: every record up to this LSN is in the bottom store. During a checkpoint some later ones are too;
 * replaying them again is harmless, because effects are absolute. */
#define META_APPLIED "applied"
/* u64: the highest LSN that was known durable at the last checkpoint (a promise for recovery). */
#define META_PROMISED "promised"
/* u64: newest log segment sequence number at the last checkpoint. */
#define META_SEGMENT "segment"
/* Under "range/00001" and so on: where one range is, a struct range_meta, written with its data. */
#define META_RANGE_FORMAT "range/%05u"
/* 16 bytes: the store the log must belong to (wal_config.store_id). */
#define META_STORE "store"
/* u32: highest range id + 1, fixed at creation. */
#define META_RANGES "ranges"
/* u8 1: restored from a backup; the log is absent until the first start, which removes the mark by
 * writing 0. */
#define META_LOG_ABSENT "log_absent"
/* Present: writes keep the markers (storage/kv/marker.h). Empty: all records have theirs; else u16 range and key of the
 * first that may not. */
#define META_MARKERS "markers"
/* The sorted runs that the store has (storage/runs/run_set.h). Absent: it never had one. */
#define META_RUNS "runs"

/* Numbers of `size` bytes, at most 8. An absent one is 0. One of another size is ERR_CORRUPT, never 0: the log would
 * be read from a wrong place. */
enum err meta_get_number(const struct kv_ops *ops, struct kv_read *read, const char *name,
    size_t size, uint64_t *number_out) MUST_CHECK;
enum err meta_put_number(const struct kv_ops *ops, struct kv_write *write, const char *name,
    size_t size, uint64_t number) MUST_CHECK;
/* The meta of a range; ERR_NOT_FOUND: none was ever written. */
enum err meta_get_range(const struct kv_ops *ops, struct kv_read *read, uint32_t range,
    struct range_meta *meta_out) MUST_CHECK;
enum err meta_put_range(const struct kv_ops *ops, struct kv_write *write, uint32_t range,
    const struct range_meta *meta) MUST_CHECK;

#endif

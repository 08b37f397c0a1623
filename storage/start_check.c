#include "storage/start_check.h"

#include <stdio.h>

#include "base/logger.h"
#include "storage/kv_check.h"

struct start {
    const struct clock *clock;
    struct damage *damage;
    char *detail;
    size_t detail_size;
    uint64_t until_ns;
    bool missing;
};

static void on_value(void *ctx, uint16_t range, struct bytes key)
{
    const struct start *start = ctx;
    damage_note(start->damage, range, key);
}

static void on_found(void *ctx, bool missing, const char *sentence)
{
    struct start *start = ctx;
    log_error("the store is damaged", "%s", sentence);
    if (missing && !start->missing)
        snprintf(start->detail, start->detail_size,
            "the store is damaged: %.200s; restore a backup into a new folder", sentence);
    start->missing = start->missing || missing;
}

static bool go_on(void *ctx, uint16_t range, uint64_t values)
{
    (void)range, (void)values;
    const struct start *start = ctx;
    return start->clock->monotonic_ns(start->clock->ctx) < start->until_ns;
}

/* A store that has lost keys would answer that they never existed, so it is not served. A damaged value
 * is less dangerous: reading it returns an error. */
enum err start_check(const struct kv_ops *ops, struct kv_read *read, uint32_t ranges,
    const struct clock *clock, struct damage *damage, char *detail, size_t detail_size)
{
    if (ops->sum == NULL) return OK;
    struct start start = {.clock = clock,
        .damage = damage,
        .detail = detail,
        .detail_size = detail_size,
        .until_ns = clock->monotonic_ns(clock->ctx) + (uint64_t)START_CHECK_MS * 1000000u};
    struct kv_check check = {
        .ops = ops,
        .read = read,
        .ranges = ranges,
        .value_max = START_CHECK_VALUE,
        .ctx = &start,
        .found = on_found,
        .unreadable_value = on_value,
        .go_on = go_on,
    };
    enum err err = kv_check(&check);
    if (!check.complete)
        log_info("only a part of the store was checked, to keep the start short", "values=%llu",
            (unsigned long long)check.values);
    return err == ERR_CORRUPT && !start.missing ? OK : err;
}

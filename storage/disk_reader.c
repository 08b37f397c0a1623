#include "storage/disk_reader.h"

enum {
    PAGE = 4096,
    EXTENT_MAX = 4 << 20, /* the reads of other clients queue behind it */
    RECENT_NS = 20000000, /* a page that was in memory is taken to stay there so long */
};

static void wake_owner(const struct disk_reader *reader)
{
    if (reader->config.wake != NULL) reader->config.wake(reader->config.wake_ctx);
}

static void fetch(const struct disk_reader *reader, uint64_t number, bool waits)
{
    reader->config.ops->fetch(reader->config.kv, reader->queue[number % DISK_READS_MAX], waits);
}

/* Starts all reads that were submitted, so that the disk has them at once, and waits for the oldest. */
static void end_oldest(struct disk_reader *reader)
{
    while (reader->started < reader->submitted)
        fetch(reader, ++reader->started, false);
    fetch(reader, reader->ended + 1, true);
    reader->ended++;
    wake_owner(reader);
}

static void end_all(struct disk_reader *reader)
{
    while (reader->ended < reader->submitted && !reader->thread.stop)
        end_oldest(reader);
}

static bool step(void *ctx)
{
    struct disk_reader *reader = ctx;
    if (reader->ended == reader->submitted) return false;
    thread_unlock(&reader->thread);
    end_all(reader);
    thread_lock(&reader->thread);
    return true;
}

enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background)
{
    reader->config = config;
    if (!background) return OK;
    return thread_start(&reader->thread,
        (struct thread_config){
            .name = "disk-reader", .step = step, .ctx = reader, .no_signals = true});
}

void disk_reader_stop(struct disk_reader *reader)
{
    thread_stop(&reader->thread);
}

uint64_t disk_reader_need(
    struct disk_reader *reader, struct kv_extent extent, const void *at, uint64_t now_ns)
{
    struct recent_page *recent = &reader->recent[extent.offset / PAGE % DISK_PAGES_RECENT];
    uint64_t ended = reader->ended;
    bool is_known = recent->offset == extent.offset;
    if (is_known && recent->number > ended) return recent->number;
    if (is_known && recent->number == 0 && now_ns - recent->seen_ns < RECENT_NS) return 0;
    bool was_fetched = is_known && recent->number != 0;
    *recent = (struct recent_page){.offset = extent.offset, .seen_ns = now_ns};
    if (was_fetched) return 0;
    if (reader->added - ended == DISK_READS_MAX || reader->config.ops->is_in_memory(at)) return 0;
    if (extent.size > EXTENT_MAX) extent.size = EXTENT_MAX;
    recent->number = ++reader->added;
    reader->queue[recent->number % DISK_READS_MAX] = extent;
    return recent->number;
}

void disk_reader_submit(struct disk_reader *reader)
{
    if (reader->submitted == reader->added) return;
    thread_lock(&reader->thread);
    reader->submitted = reader->added;
    thread_wake(&reader->thread);
    thread_unlock(&reader->thread);
    if (!reader->thread.started) wake_owner(reader);
}

void disk_reader_poll(struct disk_reader *reader)
{
    if (!reader->thread.started) end_all(reader);
}

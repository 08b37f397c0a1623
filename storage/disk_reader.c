#include "storage/disk_reader.h"

#include <stdlib.h>

enum {
    EXTENT_MAX = 4 << 20, /* the reads of other clients queue behind it */
    /* A page that was in memory is taken to stay there so long. Branches are read often, so the kernel keeps them. */
    RECENT_NS = 20000000,
    BRANCH_RECENT_NS = 1000000000,
    ABSENT_MOSTLY = 8,
    ABSENT_MAX = 16,
    CACHED_EVERY = 16, /* of the reads that could be direct */
    WASTE_PENALTY = 16, /* reads that are not direct after one that was in vain */
};

static struct disk_read *read_of(struct disk_reader *reader, uint64_t number)
{
    return &reader->queue[number % DISK_READS_MAX];
}

/* ---- the thread ---- */

static void wake_owner(const struct disk_reader *reader)
{
    if (reader->config.wake != NULL) reader->config.wake(reader->config.wake_ctx);
}

static void start_all(struct disk_reader *reader)
{
    const struct disk_reader_config *config = &reader->config;
    while (reader->started < reader->submitted) {
        struct direct_read *batch[DIRECT_BATCH_MAX];
        size_t count = 0;
        while (reader->started < reader->submitted && count < DIRECT_BATCH_MAX) {
            struct disk_read *read = read_of(reader, ++reader->started);
            if (read->is_direct)
                read->is_direct = direct_reads_open(&reader->direct, DISK_READS_MAX);
            if (read->is_direct) {
                batch[count++] = &read->direct;
            } else {
                config->ops->fetch(config->kv, read->extent, false);
            }
        }
        if (count > 0)
            direct_reads_start(&reader->direct, config->ops->direct_file(config->kv), batch, count);
    }
}

/* Starts all reads that were submitted, so that the disk has them at once, and waits for the oldest. */
static void end_oldest(struct disk_reader *reader)
{
    start_all(reader);
    struct disk_read *read = read_of(reader, reader->ended + 1);
    if (!read->is_direct) {
        reader->config.ops->fetch(reader->config.kv, read->extent, true);
    } else if (read->direct.state == DIRECT_PENDING) {
        direct_reads_collect(&reader->direct);
        return;
    }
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

/* ---- the owner ---- */

enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background)
{
    reader->config = config;
    reader->copies = aligned_alloc(KV_PAGE_SIZE, DISK_READS_MAX * KV_PAGE_SIZE + KV_PAGE_OVERRUN);
    if (reader->copies == NULL) return ERR_NOMEM;
    if (!background) return OK;
    return thread_start(&reader->thread,
        (struct thread_config){
            .name = "disk-reader", .step = step, .ctx = reader, .no_signals = true});
}

void disk_reader_close(struct disk_reader *reader)
{
    thread_stop(&reader->thread);
    direct_reads_close(&reader->direct);
    free(reader->copies);
}

/* Asks the kernel. `absent` rises on average if two leaves of three are missing. */
static bool probe(struct disk_reader *reader, const struct kv_page *page)
{
    bool is_there = reader->config.ops->is_in_memory(page->at);
    if (page->kind == KV_LEAF && is_there)
        reader->absent -= reader->absent < 2 ? reader->absent : 2;
    if (page->kind == KV_LEAF && !is_there && reader->absent < ABSENT_MAX) reader->absent++;
    return is_there;
}

/* The page cache would evict the leaf before it is read again, and costs more CPU time than the read. Some leaves still
 * go there, so hot ones arrive in the end. */
static bool should_be_direct(const struct disk_reader *reader, const struct kv_page *page)
{
    const struct disk_reader_config *config = &reader->config;
    return page->kind == KV_LEAF && reader->absent >= ABSENT_MOSTLY &&
        reader->added % CACHED_EVERY != 0 && reader->added >= reader->direct_from &&
        config->machine_memory > 0 && page->store_size > 2 * config->machine_memory &&
        config->ops->direct_file(config->kv) >= 0;
}

static uint64_t add_read(struct disk_reader *reader, const struct kv_page *page, bool is_direct)
{
    uint64_t number = ++reader->added;
    struct kv_extent extent = page->extent;
    if (extent.size > EXTENT_MAX) extent.size = EXTENT_MAX;
    *read_of(reader, number) = (struct disk_read){.extent = extent,
        .snapshot = page->snapshot,
        .is_direct = is_direct,
        .direct = {.offset = extent.offset,
            .size = KV_PAGE_SIZE,
            .to = reader->copies + number % DISK_READS_MAX * KV_PAGE_SIZE}};
    return number;
}

/* Where an ended read has left the page; NULL: nowhere. LMDB reuses pages, so a copy holds only for its snapshot. */
static const uint8_t *result_of(
    struct disk_reader *reader, struct disk_read *read, const struct kv_page *page)
{
    read->is_used = true;
    if (!read->is_direct) return page->at;
    if (read->direct.state == DIRECT_DONE && page->kind == KV_LEAF &&
        read->snapshot == page->snapshot)
        return read->direct.to;
    uint64_t from = reader->direct_from > reader->added ? reader->direct_from : reader->added;
    reader->direct_from = from + WASTE_PENALTY;
    return NULL;
}

const uint8_t *disk_reader_need(
    struct disk_reader *reader, const struct kv_page *page, uint64_t now_ns, uint64_t *number_out)
{
    bool is_branch = page->kind == KV_BRANCH;
    uint64_t place = page->extent.offset / KV_PAGE_SIZE, ended = reader->ended;
    struct recent_page *recent = is_branch ? &reader->branches[place % DISK_BRANCHES_RECENT]
                                           : &reader->recent[place % DISK_PAGES_RECENT];
    bool is_known = recent->offset == page->extent.offset;
    bool has_read = recent->number != 0 && reader->added - recent->number < DISK_READS_MAX;
    const uint8_t *at = NULL;
    if (is_known && has_read) {
        *number_out = recent->number;
        if (recent->number > ended) return NULL;
        at = result_of(reader, read_of(reader, recent->number), page);
        if (at != NULL && at != page->at) return at;
    } else if (is_known && recent->number == 0 &&
        now_ns - recent->seen_ns < (is_branch ? BRANCH_RECENT_NS : RECENT_NS)) {
        return page->at;
    }
    /* another page's read keeps the place until it is used, because a direct read leaves no other trace */
    bool is_taken = !is_known && has_read && !read_of(reader, recent->number)->is_used;
    bool may_touch = at != NULL || reader->added - ended == DISK_READS_MAX || probe(reader, page);
    *number_out =
        may_touch ? 0 : add_read(reader, page, !is_taken && should_be_direct(reader, page));
    if (!is_taken) *recent = (struct recent_page){page->extent.offset, *number_out, now_ns};
    return may_touch ? page->at : NULL;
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

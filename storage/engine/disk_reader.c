#include "storage/engine/disk_reader.h"
#include "base/check.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

enum {
    EXTENT_MAX = 4 << 20, /* the reads of other clients queue behind it */
    /* A page that was in memory is taken to stay there so long. Branches are read often, so the kernel keeps them. */
    RECENT_NS = 20000000,
    BRANCH_RECENT_NS = 1000000000,
    ABSENT_MOSTLY = 8,
    ABSENT_MAX = 16,
    /* Reads are direct if the store is so many times larger than the memory. */
    DIRECT_TIMES = 2,
    SLOW_DIRECT_TIMES = 8,
    SLOW_READS = 4000, /* in RATE_NS. Below that rate, direct reads save little CPU time. */
    RATE_NS = 1000000000,
    CACHED_EVERY = 16, /* of the reads that could be direct */
    WARM_CACHED_EVERY = 64, /* once such reads have filled half of the memory */
    WASTE_PENALTY = 16, /* reads that are not direct after one that was in vain */
    RESIDENT_BITS_A_PAGE = 8, /* of the machine's memory */
    RESIDENT_BITS_MAX = 1 << 26,
};

static_assert((int)DISK_READS_MAX <= DIRECT_READS_MAX, "all reads may be direct");

static struct disk_read *read_of(struct disk_reader *reader, uint64_t number)
{
    ASSERT(
        number != 0 && reader->added - number < DISK_READS_MAX); /* its place is not reused yet */
    return &reader->queue[number % DISK_READS_MAX];
}

enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background)
{
    uint64_t bits = (config.machine_memory / KV_PAGE_SIZE + 1) * RESIDENT_BITS_A_PAGE;
    reader->config = config;
    reader->cached = (struct cached_reads){
        .ops = config.ops, .kv = config.kv, .wake = config.wake, .wake_ctx = config.wake_ctx};
    reader->direct =
        (struct direct_reads){.event = -1, .wake = config.wake, .wake_ctx = config.wake_ctx};
    reader->resident_bits = bits < RESIDENT_BITS_MAX ? bits : RESIDENT_BITS_MAX;
    reader->resident = calloc(reader->resident_bits / 8, 1);
    reader->copies = aligned_alloc(KV_PAGE_SIZE, DISK_READS_MAX * KV_PAGE_SIZE + KV_PAGE_OVERRUN);
    if (reader->resident == NULL || reader->copies == NULL) return ERR_NOMEM;
    if (!background) return OK;
    reader->direct.event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (reader->direct.event < 0) return err_from_errno(errno);
    return cached_reads_start_thread(&reader->cached);
}

void disk_reader_close(struct disk_reader *reader)
{
    if (reader->config.ops == NULL) return;
    thread_stop(&reader->cached.thread);
    direct_reads_close(&reader->direct);
    if (reader->direct.event >= 0) close(reader->direct.event);
    free(reader->copies);
    free(reader->resident);
}

/* ---- which pages are in memory ---- */

static bool is_leaf_of_large_store(const struct disk_reader *reader, const struct kv_page *page)
{
    uint64_t memory = reader->config.machine_memory;
    return page->kind == KV_LEAF && memory > 0 && page->store_size > DIRECT_TIMES * memory;
}

static uint64_t resident_bit(const struct disk_reader *reader, const struct kv_page *page)
{
    return page->extent.offset / KV_PAGE_SIZE % reader->resident_bits;
}

static bool was_resident(const struct disk_reader *reader, const struct kv_page *page)
{
    uint64_t bit = resident_bit(reader, page);
    return (reader->resident[bit / 8] >> bit % 8 & 1) != 0;
}

static void set_resident(struct disk_reader *reader, const struct kv_page *page, bool is_there)
{
    if (!is_leaf_of_large_store(reader, page) || was_resident(reader, page) == is_there) return;
    uint64_t bit = resident_bit(reader, page);
    reader->resident[bit / 8] ^= (uint8_t)(1U << bit % 8);
}

/* Asks the kernel. If the read would be direct, it saves that system call for a leaf that it has not seen in the page
 * cache. `absent` rises on average if two leaves of three are missing. */
static bool probe(struct disk_reader *reader, const struct kv_page *page, bool is_direct)
{
    bool asks = !is_direct || was_resident(reader, page);
    bool is_there = asks && reader->config.ops->is_in_memory(page->at);
    if (page->kind == KV_LEAF && is_there)
        reader->absent -= reader->absent < 2 ? reader->absent : 2;
    if (page->kind == KV_LEAF && !is_there && reader->absent < ABSENT_MAX) reader->absent++;
    set_resident(reader, page, is_there || !is_direct);
    return is_there;
}

/* ---- reads ---- */

static void measure_rate(struct disk_reader *reader, uint64_t now_ns)
{
    bool are_few = reader->added - reader->rate_added < SLOW_READS;
    if (are_few && now_ns - reader->rate_ns < RATE_NS) return;
    reader->is_slow = are_few;
    reader->rate_ns = now_ns;
    reader->rate_added = reader->added;
}

uint64_t disk_reader_paged_size(const struct disk_reader *reader)
{
    uint64_t memory = reader->config.machine_memory, size = reader->store_size;
    uint64_t times = reader->is_slow ? SLOW_DIRECT_TIMES : DIRECT_TIMES;
    return size > memory && size <= times * memory ? size : 0;
}

/* The page cache would evict the leaf before it is read again, and costs more CPU time than the read. Some leaves still
 * go there, so hot ones arrive in the end. */
static bool should_be_direct(struct disk_reader *reader, const struct kv_page *page)
{
    bool is_warm = reader->cached.added * KV_PAGE_SIZE > reader->config.machine_memory / 2;
    uint64_t every = is_warm ? WARM_CACHED_EVERY : CACHED_EVERY;
    return is_leaf_of_large_store(reader, page) && disk_reader_paged_size(reader) == 0 &&
        reader->absent >= ABSENT_MOSTLY && reader->added % every != 0 &&
        reader->added >= reader->direct_from &&
        reader->config.ops->direct_file(reader->config.kv) >= 0 &&
        direct_reads_open(&reader->direct);
}

/* Returns the number of the new read; 0: the page is in memory. */
static uint64_t read_if_absent(
    struct disk_reader *reader, const struct kv_page *page, bool is_direct)
{
    if (probe(reader, page, is_direct)) return 0;
    uint64_t number = ++reader->added;
    struct kv_extent extent = page->extent;
    if (extent.size > EXTENT_MAX) extent.size = EXTENT_MAX;
    struct disk_read *read = read_of(reader, number);
    /* the kernel must be done with the place and its copy */
    ASSERT(number - reader->ended <= DISK_READS_MAX);
    ASSERT_IF(number > DISK_READS_MAX && read->cached == 0, read->direct.state != DIRECT_PENDING);
    *read = (struct disk_read){.snapshot = page->snapshot};
    if (is_direct) {
        ASSERT(page->kind == KV_LEAF); /* only a leaf fits into a copy */
        read->direct = (struct direct_read){.offset = extent.offset,
            .size = KV_PAGE_SIZE,
            .to = reader->copies + number % DISK_READS_MAX * KV_PAGE_SIZE,
            .file = reader->config.ops->direct_file(reader->config.kv)};
        direct_reads_add(&reader->direct, &read->direct);
    } else {
        read->cached = cached_reads_add(&reader->cached, extent);
    }
    return number;
}

/* Where an ended read has left the page; NULL: nowhere. LMDB reuses pages, so a copy holds only for its snapshot. */
static const uint8_t *result_of(
    struct disk_reader *reader, struct disk_read *read, const struct kv_page *page)
{
    ASSERT_IF(read->cached == 0, read->direct.state != DIRECT_PENDING);
    read->is_used = true;
    if (read->cached != 0) return page->at;
    if (read->direct.state == DIRECT_DONE && page->kind == KV_LEAF &&
        read->snapshot == page->snapshot)
        return read->direct.to;
    uint64_t from = reader->direct_from > reader->added ? reader->direct_from : reader->added;
    reader->direct_from = from + WASTE_PENALTY;
    return NULL;
}

static void note_ended(struct disk_reader *reader)
{
    while (disk_reader_has_ended(reader, reader->ended + 1))
        reader->ended++;
}

const uint8_t *disk_reader_need(
    struct disk_reader *reader, const struct kv_page *page, uint64_t now_ns, uint64_t *number_out)
{
    bool is_branch = page->kind == KV_BRANCH;
    uint64_t offset = page->extent.offset, place = offset / KV_PAGE_SIZE;
    struct recent_page *recent = is_branch ? &reader->branches[place % DISK_BRANCHES_RECENT]
                                           : &reader->recent[place % DISK_PAGES_RECENT];
    bool has_read = recent->number != 0 && reader->added - recent->number < DISK_READS_MAX;
    if (recent->offset == offset && has_read) {
        *number_out = recent->number;
        if (!disk_reader_has_ended(reader, recent->number)) return NULL;
        const uint8_t *at = result_of(reader, read_of(reader, recent->number), page);
        if (at == page->at) *recent = (struct recent_page){offset, 0, now_ns};
        if (at != NULL) return at;
    } else if (recent->offset == offset && recent->number == 0 &&
        now_ns - recent->seen_ns < (is_branch ? BRANCH_RECENT_NS : RECENT_NS)) {
        return page->at;
    }
    reader->store_size = page->store_size;
    measure_rate(reader, now_ns);
    /* reads also end between two polls, and nobody would wake a command that waits for such a one */
    if (reader->added - reader->ended == DISK_READS_MAX) note_ended(reader);
    if (reader->added - reader->ended == DISK_READS_MAX) {
        *number_out = reader->added;
        return reader->config.ops->is_in_memory(page->at) ? page->at : NULL;
    }
    /* another page's read keeps the place until it is used, because a direct read leaves no other trace */
    bool is_taken = has_read && !read_of(reader, recent->number)->is_used;
    *number_out = read_if_absent(reader, page, !is_taken && should_be_direct(reader, page));
    if (!is_taken) *recent = (struct recent_page){offset, *number_out, now_ns};
    return *number_out == 0 ? page->at : NULL;
}

void disk_reader_submit(struct disk_reader *reader, uint32_t least)
{
    const struct disk_reader_config *config = &reader->config;
    if (reader->added - reader->submitted < least) return;
    reader->submitted = reader->added;
    direct_reads_submit(&reader->direct);
    cached_reads_submit(&reader->cached);
    if (!reader->cached.thread.started && config->wake != NULL) config->wake(config->wake_ctx);
}

void disk_reader_poll(struct disk_reader *reader)
{
    if (reader->ended == reader->submitted) return;
    cached_reads_poll(&reader->cached);
    direct_reads_poll(&reader->direct);
    note_ended(reader);
    ASSERT(reader->ended <= reader->submitted && reader->submitted <= reader->added);
}

bool disk_reader_has_ended(const struct disk_reader *reader, uint64_t number)
{
    if (number <= reader->ended) return true;
    if (number > reader->submitted) return false;
    const struct disk_read *read = &reader->queue[number % DISK_READS_MAX];
    return read->cached != 0 ? read->cached <= reader->cached.ended
                             : read->direct.state != DIRECT_PENDING;
}

#include "storage/engine/disk_reader.h"

#include <criterion/criterion.h>

/* The reader without its thread, on a store whose page cache is an array. */

enum { PAGE = 4096, PAGES = DISK_READS_MAX + 1 };
#define SECOND UINT64_C(1000000000)

static struct disk_reader reader;
static bool in_memory[PAGES];
static uint64_t store_size;
static uint64_t started_bytes;
static uint32_t started, started_at_first_wait, wakes, probes;

static bool is_in_memory(const void *at)
{
    probes++;
    return *(const bool *)at;
}

static void fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    (void)kv;
    started += !waits;
    if (!waits) started_bytes += extent.size;
    if (waits && started_at_first_wait == 0) started_at_first_wait = started;
    if (waits) in_memory[extent.offset / PAGE - 1] = true;
}

static int direct_file(const struct kv *kv)
{
    (void)kv;
    return -1;
}

static void wake(void *ctx)
{
    (void)ctx;
    wakes++;
}

static void start(void)
{
    static const struct kv_ops ops = {
        .is_in_memory = is_in_memory, .fetch = fetch, .direct_file = direct_file};
    struct disk_reader_config config = {.ops = &ops, .wake = wake, .machine_memory = 1 << 20};
    cr_assert_eq(disk_reader_open(&reader, config, false), OK);
}

static void stop(void)
{
    disk_reader_close(&reader);
}

/* Returns the read to wait for, or 0. */
static uint64_t need(uint32_t page, uint64_t now_ns)
{
    struct kv_page leaf = {.kind = KV_LEAF,
        .extent = {.offset = ((uint64_t)page + 1) * PAGE, .size = PAGE},
        .at = (const uint8_t *)&in_memory[page],
        .store_size = store_size};
    uint64_t number;
    return disk_reader_need(&reader, &leaf, now_ns, &number) == NULL ? number : 0;
}

static void read_all(void)
{
    disk_reader_submit(&reader, 1);
    disk_reader_poll(&reader);
}

TestSuite(disk_reader, .init = start, .fini = stop);

Test(disk_reader, starts_all_reads_before_it_waits_and_reads_a_page_once)
{
    cr_assert_eq(need(0, SECOND), 1);
    cr_assert_eq(need(2, SECOND), 2);
    cr_assert_eq(need(0, SECOND), 1);
    cr_assert_eq(need(4, SECOND), 3);
    read_all();
    cr_assert_eq(started_at_first_wait, 3);
    cr_assert_eq(reader.ended, 3);
    cr_assert(in_memory[0] && in_memory[2] && in_memory[4] && wakes > 0);
}

Test(disk_reader, reads_adjacent_pages_with_one_request)
{
    enum { LAST = 99, GAP = 60 };
    in_memory[GAP] = true;
    for (uint32_t page = 0; page <= LAST; page++)
        (void)need(page, SECOND);
    read_all();
    cr_assert_eq(started, 2);
    cr_assert_eq(started_bytes, (uint64_t)LAST * PAGE);
    for (uint32_t page = 0; page <= LAST; page++)
        cr_assert(in_memory[page]);
}

Test(disk_reader, asks_the_kernel_again_only_after_a_while)
{
    in_memory[0] = true;
    cr_assert_eq(need(0, SECOND), 0);
    in_memory[0] = false;
    cr_assert_eq(need(0, SECOND + 1), 0);
    cr_assert_eq(probes, 1);
    cr_assert_eq(need(0, 2 * SECOND), 1);
}

Test(disk_reader, admits_a_page_that_was_evicted_right_after_its_read)
{
    cr_assert_eq(need(0, SECOND), 1);
    read_all();
    in_memory[0] = false;
    cr_assert_eq(need(0, 2 * SECOND), 0);
}

/* Misses `rate` pages a second for two seconds, and returns disk_reader_paged_size(). */
static uint64_t paged_size_at(uint64_t rate, uint64_t size)
{
    static uint64_t now_ns;
    store_size = size;
    for (uint32_t i = 0; i <= 2 * rate; i++) {
        in_memory[i % PAGES] = false;
        (void)need(i % PAGES, now_ns += SECOND / rate);
        read_all();
    }
    return disk_reader_paged_size(&reader);
}

Test(disk_reader, the_rate_of_reads_decides_which_stores_rely_on_the_page_cache)
{
    const uint64_t memory = reader.config.machine_memory;
    cr_expect_eq(paged_size_at(3000, memory), 0);
    cr_expect_eq(paged_size_at(3000, 4 * memory), 4 * memory);
    cr_expect_eq(paged_size_at(5000, 4 * memory), 0);
    cr_expect_eq(paged_size_at(5000, 2 * memory), 2 * memory);
    cr_expect_eq(paged_size_at(3000, 4 * memory), 4 * memory);
    cr_expect_eq(paged_size_at(3000, 9 * memory), 0);
}

Test(disk_reader, makes_the_caller_wait_while_its_queue_is_full)
{
    for (uint32_t page = 0; page < DISK_READS_MAX; page++)
        cr_assert_eq(need(page, SECOND), page + 1);
    cr_assert_eq(need(DISK_READS_MAX, SECOND), DISK_READS_MAX);
    read_all();
    cr_assert_eq(need(DISK_READS_MAX, SECOND), DISK_READS_MAX + 1);
    for (uint32_t page = 0; page < DISK_READS_MAX; page++)
        cr_assert(in_memory[page]);
}

Test(disk_reader, a_full_queue_has_room_when_its_reads_end_between_two_polls)
{
    for (uint32_t page = 0; page < DISK_READS_MAX; page++)
        need(page, SECOND);
    disk_reader_submit(&reader, 1);
    cached_reads_poll(&reader.cached);
    cr_assert_eq(need(DISK_READS_MAX, SECOND), DISK_READS_MAX + 1);
}

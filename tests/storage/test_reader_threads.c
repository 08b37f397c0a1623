#define _GNU_SOURCE
#include <criterion/criterion.h>
#include <poll.h>
#include <semaphore.h>
#include <stdio.h>
#include <unistd.h>

#include "storage/engine/disk_reader.h"

/* The disk reader with its threads, on a file whose pages begin with their numbers. Cached reads hang until the end. */

enum { PAGES = 16, CACHED = 8, PATIENCE_MS = 60000 };

static struct disk_reader reader;
static FILE *file;
static int descriptor;
static sem_t may_end, woken;
static bool in_memory[PAGES];
static uint32_t probes;
static uint64_t now_ns, store_size = UINT64_MAX;

static bool is_in_memory(const void *at)
{
    probes++;
    return *(const bool *)at;
}

static void fetch(const struct kv *kv, struct kv_extent extent, bool waits)
{
    (void)kv, (void)extent;
    if (waits && sem_wait(&may_end) == 0) sem_post(&may_end);
}

static int direct_file(const struct kv *kv)
{
    (void)kv;
    return descriptor;
}

static void wake(void *ctx)
{
    sem_post(ctx);
}

static const uint8_t *need(uint64_t page)
{
    struct kv_page leaf = {.kind = KV_LEAF,
        .extent = {.offset = page * KV_PAGE_SIZE, .size = KV_PAGE_SIZE},
        .at = (const uint8_t *)&in_memory[page],
        .store_size = store_size};
    now_ns += 1000000000;
    const uint8_t *at = disk_reader_need(&reader, &leaf, now_ns, &(uint64_t){0});
    disk_reader_submit(&reader, 1);
    return at;
}

static bool has_event(int timeout_ms)
{
    return poll(&(struct pollfd){.fd = reader.direct.event, .events = POLLIN}, 1, timeout_ms) == 1;
}

/* Page 0 is in memory. So many others are not that the next reads are direct. */
static void start(void)
{
    static const struct kv_ops ops = {
        .is_in_memory = is_in_memory, .fetch = fetch, .direct_file = direct_file};
    sem_init(&may_end, 0, 0);
    sem_init(&woken, 0, 0);
    file = tmpfile();
    cr_assert_not_null(file);
    descriptor = fileno(file);
    for (uint8_t page[KV_PAGE_SIZE] = {0}; page[0] < PAGES; page[0]++)
        cr_assert_eq(write(descriptor, page, sizeof page), sizeof page);
    struct disk_reader_config config = {
        .ops = &ops, .wake = wake, .wake_ctx = &woken, .machine_memory = 1 << 20};
    cr_assert_eq(disk_reader_open(&reader, config, true), OK);
    if (!direct_reads_open(&reader.direct)) cr_skip_test("no direct reads here");
    in_memory[0] = true;
    for (uint64_t page = 0; page <= CACHED; page++)
        cr_assert_eq(need(page) != NULL, page == 0);
}

static void stop(void)
{
    sem_post(&may_end);
    disk_reader_close(&reader);
    (void)fclose(file);
}

TestSuite(reader_threads, .init = start, .fini = stop, .timeout = 600);

Test(reader_threads, direct_reads_pass_a_slow_cached_one)
{
    for (uint64_t page = CACHED + 1; page < PAGES; page++) {
        cr_assert_null(need(page));
        cr_assert(has_event(PATIENCE_MS));
        disk_reader_poll(&reader);
        cr_assert_not(has_event(0));
        const uint8_t *copy = need(page);
        cr_assert(copy != NULL && copy[0] == page);
    }
    cr_assert_null(need(1));
}

Test(reader_threads, the_kernel_is_asked_only_for_leaves_that_were_cached)
{
    probes = 0;
    cr_assert_null(need(CACHED + 1));
    cr_assert_eq(probes, 0);
    cr_assert_not_null(need(0));
    cr_assert_eq(probes, 1);
}

Test(reader_threads, a_slow_disk_is_read_through_the_page_cache)
{
    store_size = 4 * reader.config.machine_memory;
    in_memory[CACHED + 1] = true; /* as after a restart */
    cr_assert_not_null(need(CACHED + 1));
    cr_assert_null(need(CACHED + 2));
    cr_assert_eq(reader.cached.added, reader.added);
    cr_assert_eq(disk_reader_paged_size(&reader), store_size);
}

Test(reader_threads, a_read_that_cannot_start_wakes_the_owner)
{
    descriptor = 1000; /* not open */
    cr_assert_null(need(CACHED + 1));
    cr_assert_eq(sem_wait(&woken), 0);
    cr_assert_null(need(CACHED + 1));
    cr_assert_eq(reader.cached.added, CACHED + 1);
}

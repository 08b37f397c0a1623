#define _GNU_SOURCE
#include "modules/restore/spool.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/file.h"
#include "base/text.h"

/* The temporary file has the backup's entries, and is mapped. Those of one range are sorted, so a sparse index finds
 * buckets and pages. */

enum {
    RUN_BYTES = 32 << 10,
    WINDOW_SHIFT = 21, /* a page fault may map so much of the file */
};

/* Neighbouring entries of one stored bucket of one range. Runs are sorted by their first three fields. */
struct spool_run {
    uint64_t place; /* place_of() */
    uint8_t first[PART_KEY_SIZE]; /* the first key, cut off or padded with zeros */
    uint64_t offset;
    uint32_t size;
};

/* An element that is stored in several parts. It is joined in the file, since a collection may have many. */
struct spool_join {
    uint8_t *at;
    uint64_t offset, size;
};

static uint64_t place_of(uint16_t range, uint16_t bucket)
{
    return ((uint64_t)range << 16 | stored_plain(bucket)) << 1 | stored_decode(bucket).staged;
}

static struct spool_run run_at(uint64_t place, struct bytes key, uint64_t offset)
{
    struct spool_run run = {.place = place, .offset = offset};
    memcpy(run.first, key.at, key.size < PART_KEY_SIZE ? key.size : PART_KEY_SIZE);
    return run;
}

static int compare_runs(const void *first, const void *second)
{
    const struct spool_run *one = first, *other = second;
    if (one->place != other->place) return one->place < other->place ? -1 : 1;
    int order = memcmp(one->first, other->first, PART_KEY_SIZE);
    return order != 0 ? order : (one->offset > other->offset) - (one->offset < other->offset);
}

void spool_fail(struct spool *spool, const char *format, ...)
{
    if (spool->failure[0] == '\0') TEXT_FORMAT(spool->failure, sizeof spool->failure, format);
}

const char *spool_failure(struct spool *spool)
{
    if (spool->stop != NULL && *spool->stop) spool_fail(spool, "the export was stopped");
    return spool->failure[0] != '\0' ? spool->failure : NULL;
}

/* ---- writing ---- */

static enum err index_entry(struct spool *spool, const struct backup_entry *entry, size_t size)
{
    struct spool_run *run = spool->runs.count > 0 ? &spool->runs.at[spool->runs.count - 1] : NULL;
    uint64_t place = place_of(entry->range, load_u16_be(entry->key.at));
    if (run == NULL || run->size >= RUN_BYTES || run->place != place) {
        if ((run = ARRAY_ADD(&spool->runs)) == NULL) return ERR_NOMEM;
        *run = run_at(place, bytes_skip(entry->key, sizeof(uint16_t)), spool->size);
    }
    ASSERT(run->offset + run->size == spool->size);
    run->size += (uint32_t)size;
    spool->size += size;
    return OK;
}

/* A node may have its data on this disk. */
static bool leaves_room(int fd)
{
    const uint64_t enough = UINT64_C(1) << 30;
    struct statvfs disk;
    if (fstatvfs(fd, &disk) != 0) return false;
    errno = ENOSPC;
    return disk.f_bavail >= disk.f_blocks / 20 || disk.f_bavail * disk.f_frsize >= enough;
}

static enum err on_entries(struct backup_check *check, struct bytes entries)
{
    struct spool *spool = CONTAINER_OF(check, struct spool, check);
    if (spool->fd < 0) spool->fd = file_open_temporary(spool->folder);
    if (spool->fd < 0 || !leaves_room(spool->fd) || file_write_all(spool->fd, entries) != OK) {
        spool_fail(spool, "a temporary file of the data's size cannot be written in %s: %m; %s",
            spool->folder, spool->advice);
        return ERR_IO;
    }
    while (entries.size > 0) {
        struct backup_entry entry;
        size_t before = entries.size;
        TRY(backup_entry_next(&entries, check->header.ranges, &entry));
        TRY(source_look(&spool->source, &entry));
        TRY(index_entry(spool, &entry, before - entries.size));
    }
    return OK;
}

void spool_add(struct spool *spool, struct bytes backup)
{
    ASSERT(spool->map == MAP_FAILED);
    enum err err = backup_check_take(&spool->check, backup);
    const char *detail = spool->check.detail;
    if (err != OK) {
        spool_fail(spool, "the snapshot has failed (%s); try again",
            detail[0] != '\0' ? detail : err_text(err));
    }
}

void spool_seal(struct spool *spool)
{
    ASSERT(spool->map == MAP_FAILED);
    if (!spool->check.complete) spool_fail(spool, "the snapshot ends too early; try again");
    if (spool_failure(spool) != NULL) return;
    for (uint16_t id = 0; id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        struct source_bucket *bucket = &spool->source.buckets[id];
        bucket->there = id;
        if (id < NODE_BUCKETS_NUMBERED) snprintf(bucket->name, sizeof bucket->name, "%u", id);
    }
    spool->source.time_ms = backup_check_time(&spool->check);
    if (spool->runs.count > 0)
        qsort(spool->runs.at, spool->runs.count, sizeof *spool->runs.at, compare_runs);
    spool->map = mmap(NULL, spool->size, PROT_READ, MAP_SHARED, spool->fd, 0);
    if (spool->map == MAP_FAILED) spool_fail(spool, "the temporary file cannot be mapped: %m");
}

/* ---- reading ---- */

/* Bounds the resident part of the mapping. Pointers into it stay valid. */
static void touch(struct spool *spool, uint64_t offset, uint64_t size)
{
    for (uint64_t window = offset >> WINDOW_SHIFT; window <= (offset + size) >> WINDOW_SHIFT;
        window++) {
        size_t i = spool->window_count;
        while (i > 0 && spool->windows[i - 1] != window)
            i--;
        if (i > 0) continue;
        if (spool->window_count == SPOOL_WINDOWS_MAX)
            (void)madvise(spool->map, spool->size, MADV_DONTNEED);
        spool->window_count %= SPOOL_WINDOWS_MAX;
        spool->windows[spool->window_count++] = window;
    }
}

static struct bytes read_run(struct spool *spool, const struct spool_run *run)
{
    ASSERT(spool->map != MAP_FAILED);
    touch(spool, run->offset, run->size);
    return bytes_of(spool->map + run->offset, run->size);
}

static size_t count_runs_before(const struct spool *spool, struct spool_run bound)
{
    size_t low = 0, high = spool->runs.count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        bool is_before = compare_runs(&spool->runs.at[middle], &bound) < 0;
        *(is_before ? &low : &high) = middle + is_before;
    }
    return low;
}

static void visit_places(struct spool *spool, uint64_t first, uint64_t last, spool_visitor *visit)
{
    for (size_t i = count_runs_before(spool, (struct spool_run){.place = first});
        i < spool->runs.count && spool->runs.at[i].place <= last && spool_failure(spool) == NULL;
        i++) {
        struct bytes rest = read_run(spool, &spool->runs.at[i]);
        for (struct backup_entry entry; backup_entry_next(&rest, UINT16_MAX, &entry) == OK;)
            visit(spool, entry);
        if (rest.size > 0) {
            spool_fail(
                spool, "the temporary file in %s is damaged; check that disk", spool->folder);
        }
    }
}

void spool_visit(
    struct spool *spool, uint16_t range, uint16_t first, uint16_t last, spool_visitor *visit)
{
    visit_places(spool, place_of(range, first), place_of(range, last) | 1, visit);
}

void spool_visit_all(struct spool *spool, spool_visitor *visit)
{
    visit_places(spool, 0, UINT64_MAX, visit);
}

static enum err get_page(struct collection_store *store, struct bytes key, struct value *page_out)
{
    struct spool *spool = (struct spool *)store;
    if (spool_failure(spool) != NULL) return ERR_CLOSED;
    size_t count = count_runs_before(spool, run_at(spool->pages, key, UINT64_MAX));
    if (count == 0 || spool->runs.at[count - 1].place != spool->pages) return ERR_NOT_FOUND;
    struct bytes rest = read_run(spool, &spool->runs.at[count - 1]);
    struct backup_entry entry;
    do {
        TRY(backup_entry_next(&rest, UINT16_MAX, &entry));
    } while (!bytes_equal(bytes_skip(entry.key, sizeof(uint16_t)), key));
    *page_out = entry.value;
    return OK;
}

static uint8_t *join(struct collection_store *store, size_t size)
{
    struct spool *spool = (struct spool *)store;
    size_t count = spool->joins.count;
    uint64_t end = spool->size;
    if (count > 0) {
        const struct spool_join *last = &spool->joins.at[count - 1];
        end = last->offset + last->size;
        (void)madvise(last->at, last->size, MADV_DONTNEED);
    }
    uint64_t offset = round_up(end, 1 << WINDOW_SHIFT);
    void *at = MAP_FAILED;
    if (ARRAY_ROOM(&spool->joins, 1) && leaves_room(spool->fd) &&
        (errno = posix_fallocate(spool->fd, (off_t)offset, (off_t)size)) == 0)
        at = mmap(NULL, size, PROT_READ | PROT_WRITE, MAP_SHARED, spool->fd, (off_t)offset);
    if (at == MAP_FAILED) {
        spool_fail(
            spool, "the temporary file in %s cannot grow: %m; %s", spool->folder, spool->advice);
        return NULL;
    }
    spool->joins.at[spool->joins.count++] = (struct spool_join){at, offset, size};
    return at;
}

static void drop_joins(struct spool *spool)
{
    while (spool->joins.count > 0) {
        const struct spool_join *last = &spool->joins.at[--spool->joins.count];
        munmap(last->at, last->size);
    }
}

void spool_select_pages(struct spool *spool, uint16_t range, uint16_t bucket)
{
    spool->pages = place_of(range, NODE_PART_BUCKETS + bucket);
}

struct collection *spool_open_collection(struct spool *spool, struct work *work, uint16_t range,
    uint16_t bucket, const struct value *value)
{
    spool_select_pages(spool, range, bucket);
    drop_joins(spool);
    work_lift_limits(work);
    return collection_open(work, &spool->store, value);
}

void spool_init(
    struct spool *spool, const char *folder, const char *advice, const atomic_bool *stop)
{
    spool->store.get = get_page;
    spool->store.join = join;
    spool->folder = folder;
    spool->advice = advice;
    spool->stop = stop;
    spool->check.take = on_entries;
    spool->fd = -1;
    spool->map = MAP_FAILED;
}

void spool_deinit(struct spool *spool)
{
    if (spool->map != MAP_FAILED) munmap(spool->map, spool->size);
    if (spool->fd >= 0) close(spool->fd);
    backup_check_deinit(&spool->check);
    source_deinit(&spool->source);
    drop_joins(spool);
    free(spool->joins.at);
    free(spool->runs.at);
}

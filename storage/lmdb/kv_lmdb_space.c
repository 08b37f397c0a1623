#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "storage/folder/in_place.h"
#include "storage/lmdb/kv_lmdb_internal.h"

/* The disk space of the store's file.
 *
 * Free pages. LMDB uses them again, but its file never gets shorter. A free page has no content, so its blocks can go
 * back to the file system (a hole in the file); LMDB writes whole pages, so the next write to it takes blocks again.
 * Which pages are free LMDB keeps in lists, one for each transaction that freed some. It uses them, the oldest list
 * first, once no reader is as old as the list; and never those of the last transaction, since the head before the
 * newest one must stay usable, too. Here the same rule decides. Outside of a write transaction LMDB has taken nothing
 * from the lists, and kv->writer keeps others from beginning one.
 *
 * Room. The file has more blocks than its pages in use need: those of free pages, and a reserve behind the last page.
 * Whatever was accepted has its place there, whoever fills the disk meanwhile, and so has what only removes. But where
 * a transaction writes LMDB decides: in a hole, or behind the last page if a value needs neighbours and free pages are
 * none. There the file may have no blocks although it has enough. So they move. After each checkpoint step some are
 * brought behind the last page, where the next one can rely on them; and when a transaction finds no room, lmdb_lend()
 * gives some to the file system, and the transaction is repeated. */

enum {
    PAGE = 4096,
    FRONT_PAGES = 4096, /* of those that LMDB takes next: they keep their blocks */
    RUN_LEAST = 4, /* pages: a smaller hole is not worth its place in the file's map */
    MOVE_PAGES = 64, /* at a time: others wait for what comes free, and may be faster */
    SURPLUS_MAX = 64 << 20, /* of the reserve, beyond twice what is wanted */
    LEND_LEAST = 1 << 20,
    LEND_MOST =
        32 << 20, /* free on the disk: with more the log would make another slot, and keep it */
    LENDS_MOST = 16, /* one behind the other: whoever has no room then finds none by repeating */
};
#define PLENTY GIB /* of free disk space: nobody has to be careful */

/* Which pages: one bit each. */
struct pages {
    uint64_t oldest; /* lists from this transaction on are still needed */
    uint64_t count; /* of the file */
    uint64_t front; /* free pages that are still to be passed over, in LMDB's order */
    bool damaged;
    uint8_t *marks;
};

/* mdb_reader_list() tells a line for each reader, whose last word is its transaction or "-". */
static int note_reader(const char *line, void *ctx)
{
    struct pages *pages = ctx;
    const char *word = strrchr(line, ' ');
    if (word == NULL || word[1] < '0' || word[1] > '9') return 0;
    uint64_t txn = strtoull(word, NULL, 10);
    if (txn < pages->oldest) pages->oldest = txn;
    return 0;
}

/* u64 count | u64 pages, falling: LMDB takes the last ones first. */
static bool mark_list(struct pages *pages, struct bytes list)
{
    uint64_t before = pages->count;
    if (list.size < 8 || load_u64(list.at) > list.size / 8 - 1) return false;
    uint64_t count = load_u64(list.at);
    for (uint64_t i = 1; i <= count; i++) {
        uint64_t page = load_u64(list.at + 8 * i);
        if (page < 2 || page >= before) return false;
        before = page;
    }
    for (uint64_t i = count; i > 0; i--) {
        uint64_t page = load_u64(list.at + 8 * i);
        if (pages->front > 0)
            pages->front--;
        else
            pages->marks[page / 8] |= (uint8_t)(1u << page % 8);
    }
    return true;
}

/* False: there is no further list, or it is damaged. */
static bool take_list(struct pages *pages, MDB_cursor *cursor)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) {
        pages->damaged = true;
        return false;
    }
    MDB_val id, list;
    int code = mdb_cursor_get(cursor, &id, &list, MDB_NEXT);
    bool more = code == MDB_SUCCESS && id.mv_size == 8 && load_u64(id.mv_data) < pages->oldest;
    if (more && !mark_list(pages, bytes_of_val(list))) pages->damaged = true;
    if (code != MDB_SUCCESS && code != MDB_NOTFOUND) pages->damaged = true;
    fault_guard_end(&guard);
    return more && !pages->damaged;
}

/* All free pages but the first `front`; `newest`: those that the last transaction freed, too. kv->writer is held.
 * free() the marks. */
static enum err find_pages(struct kv *kv, uint64_t front, bool newest, struct pages *pages)
{
    MDB_txn *txn = NULL;
    MDB_cursor *cursor = NULL;
    MDB_envinfo info;
    int code = lmdb_txn_begin(kv->env, &txn);
    if (code == MDB_SUCCESS) code = lmdb_cursor_new(txn, FREE_LISTS, &cursor);
    if (code == MDB_SUCCESS) {
        mdb_env_info(kv->env, &info);
        *pages = (struct pages){
            .oldest = info.me_last_txnid, .count = info.me_last_pgno + 1, .front = front};
        (void)mdb_reader_list(kv->env, note_reader, pages);
        if (newest && pages->oldest == info.me_last_txnid) pages->oldest++;
        pages->marks = calloc(pages->count / 8 + 1, 1);
        if (pages->marks == NULL) code = ENOMEM;
    }
    while (code == MDB_SUCCESS && take_list(pages, cursor))
        continue;
    if (cursor != NULL) mdb_cursor_close(cursor);
    if (txn != NULL) mdb_txn_abort(txn);
    return code == MDB_SUCCESS && pages->damaged ? ERR_UNREADABLE : lmdb_err(code);
}

static bool is_marked(const struct pages *pages, uint64_t page)
{
    return (pages->marks[page / 8] & 1u << page % 8) != 0;
}

/* The next marked pages from *page on, which are at least `least`; returns how many. 0: none. */
static uint64_t next_run(const struct pages *pages, uint64_t *page, uint64_t least)
{
    uint64_t at = *page;
    while (at < pages->count) {
        if (at % 8 == 0 && pages->marks[at / 8] == 0) {
            at += 8;
            continue;
        }
        uint64_t end = at;
        while (end < pages->count && is_marked(pages, end))
            end++;
        if (end - at >= least && end > at) {
            *page = at;
            return end - at;
        }
        at = end + 1;
    }
    return 0;
}

/* Where the last page ends. Under kv->writer nobody writes behind it. */
static uint64_t pages_end(const struct kv *kv)
{
    MDB_envinfo info;
    mdb_env_info(kv->env, &info);
    return ((uint64_t)info.me_last_pgno + 1) * PAGE;
}

static uint64_t blocks_of(const struct kv *kv)
{
    struct stat status;
    return fstat(kv->file, &status) == 0 ? (uint64_t)status.st_blocks * 512 : 0;
}

/* OK or the system's error. */
static enum err change_blocks(const struct kv *kv, int how, uint64_t page, uint64_t count)
{
    int done;
    do {
        done = fallocate(
            kv->file, how | FALLOC_FL_KEEP_SIZE, (off_t)(page * PAGE), (off_t)(count * PAGE));
    } while (done != 0 && errno == EINTR);
    if (done == 0) return OK;
    return errno == EOPNOTSUPP || errno == ENOSYS ? ERR_UNSUPPORTED : err_from_errno(errno);
}

uint64_t lmdb_disk_free(const struct kv *kv)
{
    struct statvfs disk;
    return fstatvfs(kv->folder_fd, &disk) == 0 ? (uint64_t)disk.f_bavail * disk.f_frsize : 0;
}

/* Gives up what the file has behind `end`, which is not before its last page. A file that is to have its own length is
 * rid of all behind it, and before that it may have to get longer. */
static void cut_ahead(struct kv *kv, uint64_t end)
{
    if (ftruncate(kv->file, (off_t)end) != 0 || ftruncate(kv->file, (off_t)end) != 0) return;
    if (kv->reserved > end) kv->reserved = end;
}

enum err lmdb_give_back(struct kv *kv, uint64_t *place, uint64_t most, uint64_t *given_out)
{
    struct pages pages = {0};
    *given_out = 0;
    pthread_mutex_lock(&kv->writer);
    uint64_t before = blocks_of(kv);
    enum err err = find_pages(kv, FRONT_PAGES, false, &pages);
    uint64_t page = *place, count = 0, seen = 0;
    while (err == OK && seen < most && (count = next_run(&pages, &page, RUN_LEAST)) > 0) {
        uint64_t left = (most - seen + PAGE - 1) / PAGE; /* writers wait for no more than a part */
        if (count > left) count = left;
        err = change_blocks(kv, FALLOC_FL_PUNCH_HOLE, page, count);
        page += count;
        seen += count * PAGE;
    }
    /* more may be reserved than anybody needs now. At the very end, since it is taken again only then: what is written
     * meanwhile relies on it */
    if (err == OK && count == 0 && lmdb_disk_free(kv) >= PLENTY) cut_ahead(kv, pages_end(kv));
    uint64_t after = blocks_of(kv);
    pthread_mutex_unlock(&kv->writer);
    free(pages.marks);
    *given_out = before > after ? before - after : 0;
    *place = count == 0 ? 0 : page;
    return err;
}

/* ---- stats */

/* The next list of free pages, after that of transaction *txn; its length comes first. false at the end. */
static bool free_next(MDB_cursor *cursor, uint64_t *txn, uint64_t *pages_out)
{
    lmdb_count_access();
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return false;
    MDB_val key, list;
    bool more = mdb_cursor_get(cursor, &key, &list, MDB_NEXT) == MDB_SUCCESS &&
        key.mv_size == sizeof *txn && list.mv_size >= sizeof *pages_out;
    if (more) {
        uint64_t next = load_u64(key.mv_data);
        *pages_out = load_u64(list.mv_data);
        more = next > *txn;
        *txn = next;
    }
    fault_guard_end(&guard);
    return more;
}

static uint64_t free_pages(MDB_txn *txn)
{
    MDB_cursor *cursor;
    uint64_t total = 0, id = 0, pages;
    if (lmdb_cursor_new(txn, FREE_LISTS, &cursor) != MDB_SUCCESS) return 0;
    while (free_next(cursor, &id, &pages))
        total += pages;
    mdb_cursor_close(cursor);
    return total;
}

static uint64_t lmdb_free_bytes(struct kv *kv)
{
    struct kv_read *read;
    if (kv_lmdb.read_begin(kv, &read) != OK) return 0;
    uint64_t pages = free_pages(read->txn);
    kv_lmdb.read_end(read);
    return pages * 4096;
}

static bool lmdb_range_stat(struct kv_read *read, uint32_t range, MDB_stat *stat_out)
{
    struct fault_guard guard;
    if (FAULT_CAUGHT(&guard)) return false;
    int code = mdb_stat(read->txn, read->kv->ranges[range], stat_out);
    fault_guard_end(&guard);
    return code == MDB_SUCCESS;
}

void lmdb_stats(struct kv *kv, struct kv_stats *stats_out)
{
    *stats_out = (struct kv_stats){0};
    for (uint32_t i = 0; i < kv->range_count + OTHERS; i++)
        stats_out->unreadable += atomic_load(&kv->unreadable[i]);
    struct stat file;
    if (fstatat(kv->folder_fd, FAULT_FILE, &file, 0) == 0) {
        stats_out->file_bytes = (uint64_t)file.st_size;
        stats_out->disk_bytes = (uint64_t)file.st_blocks * 512;
    }
    struct kv_read *read;
    if (kv_lmdb.read_begin(kv, &read) != OK) return;
    MDB_envinfo info;
    mdb_env_info(kv->env, &info);
    stats_out->map_bytes = info.me_mapsize;
    stats_out->readers = info.me_numreaders;
    uint64_t page = 4096;
    for (uint32_t range = 0; range < kv->range_count; range++) {
        MDB_stat stat;
        if (!lmdb_range_stat(read, range, &stat)) continue;
        page = stat.ms_psize;
        stats_out->entries += stat.ms_entries;
        if (stat.ms_entries > 0)
            stats_out->saved_bytes += lmdb_saved_read(read->txn, kv, (uint16_t)range);
        if (stat.ms_depth > stats_out->depth) stats_out->depth = stat.ms_depth;
    }
    uint64_t pages = info.me_last_pgno + 1;
    uint64_t unused = free_pages(read->txn);
    stats_out->used_bytes = (pages > unused ? pages - unused : 0) * page;
    uint64_t needed = stats_out->used_bytes + atomic_load(&kv->ahead);
    if (stats_out->disk_bytes > needed) stats_out->spare_bytes = stats_out->disk_bytes - needed;
    if (stats_out->spare_bytes > unused * page) stats_out->spare_bytes = unused * page;
    kv_lmdb.read_end(read);
}

/* ---- room */

/* Per entry the page it splits, which a store that was loaded in order has full; of its own bytes, half empty pages.
 * A transaction writes new copies of all it touches before the older ones come free, and lists those. The splits
 * would double a large file and seldom happen, so they are reserved only when the disk begins to fill. */
uint64_t lmdb_growth(const struct kv *kv, uint64_t entries, uint64_t bytes)
{
    enum { COPIES = 8 << 20, LISTED = 256 };
    uint64_t size = atomic_load_explicit(&kv->size, memory_order_relaxed);
    uint64_t splits = entries < size / PAGE ? entries * PAGE : size;
    if (atomic_load_explicit(&kv->available, memory_order_relaxed) > 2 * (bytes + splits) + PLENTY)
        splits = 0;
    return 2 * bytes + splits + size / LISTED + COPIES;
}

uint64_t lmdb_available(const struct kv *kv)
{
    return lmdb_disk_free(kv) + atomic_load_explicit(&kv->ahead, memory_order_relaxed);
}

/* Free pages that can lose their blocks: found when they are first needed, and gone through from the last one on, since
 * LMDB takes those in front. */
struct spare {
    bool newest; /* also those that the last transaction freed */
    bool known;
    struct pages pages;
    uint64_t from, end; /* the run that it is at */
};

/* The marked pages before spare->from, as many as follow each other. */
static bool run_before(struct spare *spare)
{
    const struct pages *pages = &spare->pages;
    uint64_t end = spare->from;
    while (end > 0 && !is_marked(pages, end - 1))
        end -= end % 8 == 0 && pages->marks[end / 8 - 1] == 0 ? 8 : 1;
    spare->from = spare->end = end;
    while (spare->from > 0 && is_marked(pages, spare->from - 1))
        spare->from--;
    return end > 0;
}

/* To the next run that is not all a hole. */
static bool spare_find(struct kv *kv, struct spare *spare)
{
    if (!spare->known) {
        spare->known = true;
        if (find_pages(kv, 0, spare->newest, &spare->pages) != OK) return false;
        spare->from = spare->end = spare->pages.count;
    }
    while (spare->end == spare->from) {
        if (!run_before(spare)) return false;
        off_t data = lseek(kv->file, (off_t)(spare->from * PAGE), SEEK_DATA);
        if (data < 0 || data >= (off_t)(spare->end * PAGE)) spare->end = spare->from;
    }
    return true;
}

/* Gives `size` bytes of free pages to the file system, if there are so many. Returns how many. */
static uint64_t give_up(struct kv *kv, struct spare *spare, uint64_t size)
{
    if (!in_place_frees_holes(kv->file)) return 0;
    uint64_t before = blocks_of(kv), given = 0;
    while (given < size && spare_find(kv, spare)) {
        uint64_t count = spare->end - spare->from;
        if (count > MOVE_PAGES) count = MOVE_PAGES;
        spare->end -= count;
        if (change_blocks(kv, FALLOC_FL_PUNCH_HOLE, spare->end, count) != OK) break;
        uint64_t now = blocks_of(kv);
        given = before > now ? before - now : 0;
    }
    return given;
}

/* Takes what the disk has, up to `until`. */
static void take_ahead(struct kv *kv, uint64_t until)
{
    enum { LEFT = 8 << 20 }; /* for the small files of the folder */
    uint64_t there = lmdb_disk_free(kv);
    uint64_t left = kv->loose > LEFT ? kv->loose : LEFT;
    if (kv->reserved >= until || there <= left) return;
    uint64_t count = (until - kv->reserved + PAGE - 1) / PAGE;
    if (count > (there - left) / PAGE) count = (there - left) / PAGE;
    enum err err;
    /* a quota may leave less, or others be faster */
    while ((err = change_blocks(kv, 0, kv->reserved / PAGE, count)) == ERR_FULL && count > 1)
        count /= 2;
    /* a file system that cannot: what it has free must do */
    if (err == OK || err == ERR_UNSUPPORTED) kv->reserved += count * PAGE;
}

/* The same on a disk that has no more: the blocks come from free pages. Some may be there from before a restart. */
static void move_ahead(struct kv *kv, uint64_t until)
{
    struct spare spare = {0};
    while (kv->reserved < until) {
        uint64_t before = blocks_of(kv);
        enum err err = change_blocks(kv, 0, kv->reserved / PAGE, MOVE_PAGES);
        uint64_t now = blocks_of(kv), taken = now > before ? now - before : 0;
        if (err != OK && err != ERR_FULL) break;
        if (err == OK) kv->reserved += MOVE_PAGES * PAGE;
        uint64_t missing = err == OK ? taken : MOVE_PAGES * PAGE;
        if (missing > 0 && give_up(kv, &spare, missing) == 0) break;
    }
    free(spare.pages.marks);
}

/* Free pages may have lost their blocks: `end` is that of the pages, `blocks` what the file has before it. */
static uint64_t solid_bytes(uint64_t free_bytes, uint64_t end, uint64_t blocks)
{
    uint64_t holes = end > blocks ? end - blocks : 0;
    return free_bytes > holes ? free_bytes - holes : 0;
}

/* Whoever writes into holes on a full disk does so for a while: the next transaction need not fail first. If others
 * take it meanwhile, it is not made up for: they would get all that is promised to accepted writes, bit by bit. */
static void keep_loose(struct kv *kv)
{
    struct spare spare = {0};
    uint64_t there = lmdb_disk_free(kv);
    if (!kv->loosened && there < kv->loose) (void)give_up(kv, &spare, kv->loose - there);
    kv->loosened = true;
    free(spare.pages.marks);
}

static uint64_t reserve(struct kv *kv, uint64_t wanted)
{
    uint64_t end = pages_end(kv);
    atomic_store_explicit(&kv->size, end, memory_order_relaxed);
    uint64_t disk_free = lmdb_disk_free(kv);
    /* after a start, the size of the reserve is not known */
    bool has_surplus = kv->reserved == 0 ? blocks_of(kv) > end + SURPLUS_MAX
                                         : kv->reserved > end + 2 * wanted + SURPLUS_MAX;
    if (has_surplus && disk_free >= PLENTY) cut_ahead(kv, end);
    if (kv->reserved < end) kv->reserved = end;
    atomic_store_explicit(&kv->available, disk_free + kv->reserved - end, memory_order_relaxed);
    uint64_t kept = lmdb_growth(kv, 0, 0);
    take_ahead(kv, end + (wanted > kept ? wanted : kept));
    if (kv->reserved < end + kept) move_ahead(kv, end + kept);
    keep_loose(kv);
    uint64_t ahead = kv->reserved - end;
    atomic_store_explicit(&kv->ahead, ahead, memory_order_relaxed);
    if (ahead >= wanted) return ahead;
    uint64_t blocks = blocks_of(kv);
    return ahead + solid_bytes(lmdb_free_bytes(kv), end, blocks > ahead ? blocks - ahead : 0);
}

uint64_t lmdb_reserve(struct kv *kv, uint64_t wanted)
{
    pthread_mutex_lock(&kv->writer);
    /* what was lent is needed where it is */
    if (kv->lent == 0) kv->room = reserve(kv, wanted);
    uint64_t room = kv->room;
    pthread_mutex_unlock(&kv->writer);
    return room;
}

void lmdb_release(struct kv *kv, uint64_t kept)
{
    pthread_mutex_lock(&kv->writer);
    uint64_t end = pages_end(kv) + (kept + PAGE - 1) / PAGE * PAGE;
    if (kv->reserved > end) cut_ahead(kv, end);
    pthread_mutex_unlock(&kv->writer);
}

bool lmdb_lacks_blocks(struct kv *kv)
{
    if (lmdb_disk_free(kv) < LEND_LEAST) return true;
    uint64_t end = pages_end(kv);
    if (kv->reserved < end) kv->reserved = end;
    enum err err = change_blocks(kv, 0, kv->reserved / PAGE, LEND_LEAST / PAGE);
    if (err == OK) kv->reserved += LEND_LEAST;
    return err == ERR_FULL;
}

bool lmdb_lend(struct kv *kv)
{
    struct spare spare = {0};
    /* what the last attempt took is free again, so there may always be something to give, and never enough */
    if (kv->lends++ == LENDS_MOST) {
        kv->lent = kv->lends = 0;
        return false;
    }
    uint64_t size = kv->lent < LEND_LEAST ? LEND_LEAST : kv->lent, end = pages_end(kv);
    uint64_t there = lmdb_disk_free(kv), most = there < LEND_MOST ? LEND_MOST - there : 0;
    if (size > most) size = most;
    uint64_t given = size == 0 ? 0 : give_up(kv, &spare, size);
    free(spare.pages.marks);
    if (given < size && kv->reserved > end && in_place_frees_holes(kv->file)) {
        uint64_t rest = size - given, before = blocks_of(kv);
        cut_ahead(kv, kv->reserved - end > rest ? kv->reserved - rest : end);
        uint64_t now = blocks_of(kv);
        given += before > now ? before - now : 0;
    }
    /* All that is free may be the last transaction's, and no other can follow. Its head is on the disk: the one before
     * is only needed if that gets damaged. */
    struct spare newest = {.newest = true};
    if (given == 0 && size > 0) given = give_up(kv, &newest, size);
    free(newest.pages.marks);
    kv->lent = given == 0 ? 0 : kv->lent + given;
    if (given == 0) kv->lends = 0;
    return given > 0;
}

void lmdb_lent(struct kv *kv)
{
    kv->loose = kv->lent > kv->loose / 2 ? kv->lent : kv->loose / 2;
    if (kv->loose > LEND_MOST / 2) kv->loose = LEND_MOST / 2;
    kv->loosened = false;
    kv->lent = kv->lends = 0;
}

enum err lmdb_size(struct kv_read *read, uint16_t range, uint64_t *bytes_out)
{
    MDB_stat stat;
    if (!lmdb_range_stat(read, range, &stat)) return ERR_UNREADABLE;
    *bytes_out = (uint64_t)(stat.ms_leaf_pages + stat.ms_overflow_pages) * stat.ms_psize +
        lmdb_saved_read(read->txn, read->kv, range);
    return OK;
}

enum err lmdb_allocate_lock_file(const struct kv *kv)
{
    struct stat status;
    int fd = openat(kv->folder_fd, "lock.mdb", O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
    if (fd < 0) return OK;
    bool is_full = fstat(fd, &status) == 0 && status.st_blocks == 0 &&
        fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, sysconf(_SC_PAGESIZE)) != 0 &&
        (errno == ENOSPC || errno == EDQUOT);
    close(fd);
    return is_full ? ERR_FULL : OK;
}

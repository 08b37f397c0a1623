#ifndef STORAGE_ENGINE_DISK_READER_H
#define STORAGE_ENGINE_DISK_READER_H

#include "storage/engine/cached_reads.h"
#include "storage/engine/direct_reads.h"

/* Decides which pages of the store need a disk read, and has them read while the loop goes on
 * (docs/decisions/0084-reads-from-disk.md). Reads are numbered from 1, and end in any order. */

enum { DISK_READS_MAX = CACHED_READS_MAX, DISK_PAGES_RECENT = 4096, DISK_BRANCHES_RECENT = 16384 };

struct disk_reader_config {
    const struct kv_ops *ops;
    const struct kv *kv;
    void (*wake)(void *wake_ctx); /* from any thread: disk_reader_poll() has work. May be NULL. */
    void *wake_ctx;
    uint64_t machine_memory; /* the page cache cannot be larger; 0: not known */
};

struct disk_read {
    uint64_t cached; /* its number among the cached reads; 0: it is direct */
    struct direct_read direct;
    uint64_t snapshot;
    bool is_used; /* a search has used the result */
};

/* Zeroed at first. */
struct disk_reader {
    struct disk_reader_config config;
    struct cached_reads cached;
    struct direct_reads direct; /* disk_reader_poll() also has work when direct.event is readable */
    struct disk_read queue[DISK_READS_MAX]; /* by number */
    uint8_t *copies; /* a page for each queued read */
    uint64_t added, submitted;
    uint64_t ended; /* all reads up to this number have completed */
    struct recent_page {
        uint64_t offset;
        uint64_t number; /* of the read that fetches it; 0: it was in memory at seen_ns */
        uint64_t seen_ns;
    } recent[DISK_PAGES_RECENT], branches[DISK_BRANCHES_RECENT];
    /* Bits by page number modulo resident_bits: the leaf was in the page cache when it was last needed. */
    uint8_t *resident;
    uint64_t resident_bits;
    uint32_t absent; /* rises while most leaves are not in memory */
    uint64_t direct_from; /* reads with lower numbers are not direct */
    uint64_t store_size; /* as of the last search */
    uint64_t rate_ns, rate_added; /* when the rate of reads was last measured, and `added` then */
    bool is_slow; /* that rate was low: the disk allows no more, or clients ask for no more */
};

/* Without `background` there is neither thread nor event, and disk_reader_poll() waits for the reads. */
enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background) MUST_CHECK;
void disk_reader_close(struct disk_reader *reader);
/* Returns where the caller may read the page: page->at, or a copy that lasts until disk_reader_submit(). NULL: it must
 * wait for the read *number_out, and then call again. A page that was in memory a moment ago needs no read. */
const uint8_t *disk_reader_need(
    struct disk_reader *reader, const struct kv_page *page, uint64_t now_ns, uint64_t *number_out);
/* Starts the reads that were added, if there are at least `least`. */
void disk_reader_submit(struct disk_reader *reader, uint32_t least);
void disk_reader_poll(struct disk_reader *reader);
/* True for 0, and false for a number that no read has yet. */
bool disk_reader_has_ended(const struct disk_reader *reader, uint64_t number);
/* Returns the size of the store if it exceeds the memory and all its reads go through the page cache; else 0. */
uint64_t disk_reader_paged_size(const struct disk_reader *reader);

#endif

#ifndef STORAGE_DISK_READER_H
#define STORAGE_DISK_READER_H

#include "base/thread.h"
#include "storage/direct_reads.h"
#include "storage/kv.h"

/* A thread that reads pages of the bottom store, so that the loop does not wait for the disk
 * (docs/decisions/0084-reads-from-disk.md). Reads are numbered from 1, and end in that order. */

enum { DISK_READS_MAX = 1024, DISK_PAGES_RECENT = 4096, DISK_BRANCHES_RECENT = 16384 };

struct disk_reader_config {
    const struct kv_ops *ops;
    const struct kv *kv;
    void (*wake)(void *wake_ctx); /* from the thread: a read has ended. May be NULL. */
    void *wake_ctx;
    uint64_t machine_memory; /* the page cache cannot be larger; 0: not known */
};

/* The owner fills it in. From its submission until it has ended, it is the thread's. */
struct disk_read {
    struct kv_extent extent;
    uint64_t snapshot;
    bool is_direct; /* into a copy, past the page cache */
    bool is_used; /* a search has come back for it; only the owner touches this */
    struct direct_read direct;
};

/* Zeroed at first. */
struct disk_reader {
    struct disk_reader_config config;
    struct thread thread;
    struct disk_read queue[DISK_READS_MAX]; /* by number */
    uint8_t *copies; /* a page for each of them */
    _Atomic uint64_t submitted, ended;
    /* the thread's */
    uint64_t started;
    struct direct_reads direct;
    /* the owner's */
    uint64_t added;
    struct recent_page {
        uint64_t offset;
        uint64_t number; /* of the read that fetches it; 0: it was in memory at seen_ns */
        uint64_t seen_ns;
    } recent[DISK_PAGES_RECENT], branches[DISK_BRANCHES_RECENT];
    uint32_t absent; /* rises while most leaves are not in memory */
    uint64_t direct_from; /* reads with lower numbers are not direct */
};

/* Without `background` there is no thread, and disk_reader_poll() does its work. */
enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background) MUST_CHECK;
void disk_reader_close(struct disk_reader *reader);
/* Returns where the caller may read the page: page->at, or a copy that lasts until disk_reader_submit(). NULL: it must
 * wait for the read *number_out. It need not if too many reads wait, or if the page was in memory a moment ago. */
const uint8_t *disk_reader_need(
    struct disk_reader *reader, const struct kv_page *page, uint64_t now_ns, uint64_t *number_out);
/* Hands the reads that were added to the thread. */
void disk_reader_submit(struct disk_reader *reader);
void disk_reader_poll(struct disk_reader *reader);

#endif

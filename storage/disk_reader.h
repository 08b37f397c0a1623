#ifndef STORAGE_DISK_READER_H
#define STORAGE_DISK_READER_H

#include "base/thread.h"
#include "storage/kv.h"

/* A thread that brings pages of the bottom store into the page cache, so that the loop does not wait for the disk
 * (docs/decisions/0084-reads-from-disk.md). Reads are numbered from 1, and end in that order. */

enum { DISK_READS_MAX = 1024, DISK_PAGES_RECENT = 4096 };

struct disk_reader_config {
    const struct kv_ops *ops;
    const struct kv *kv;
    void (*wake)(void *wake_ctx); /* from the thread: a read has ended. May be NULL. */
    void *wake_ctx;
};

/* Zeroed at first. */
struct disk_reader {
    struct disk_reader_config config;
    struct thread thread;
    struct kv_extent queue[DISK_READS_MAX]; /* by number */
    _Atomic uint64_t submitted, ended;
    uint64_t started; /* the thread's */
    /* the owner's */
    uint64_t added;
    struct recent_page {
        uint64_t offset;
        uint64_t number; /* of the read that fetches it; 0: it was in memory at seen_ns */
        uint64_t seen_ns;
    } recent[DISK_PAGES_RECENT];
};

/* Without `background` there is no thread, and disk_reader_poll() does its work. */
enum err disk_reader_open(
    struct disk_reader *reader, struct disk_reader_config config, bool background) MUST_CHECK;
void disk_reader_stop(struct disk_reader *reader);
/* Returns 0 if the caller may touch the extent, which is mapped at `at`; else the number of the read that fetches it.
 * The answer is also 0 if too many reads wait, or if the extent was in memory a moment ago. */
uint64_t disk_reader_need(
    struct disk_reader *reader, struct kv_extent extent, const void *at, uint64_t now_ns);
/* Hands the reads that were added to the thread. */
void disk_reader_submit(struct disk_reader *reader);
void disk_reader_poll(struct disk_reader *reader);

#endif

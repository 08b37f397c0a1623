#define _GNU_SOURCE
#include "cli/backup/prefetch.h"

#include <stdlib.h>

#include "base/thread.h"

/* Six hours have up to 21,600 pieces. At 30 ms each, 96 connections fetch them in 7 s. Each connection has a thread,
 * which fetches every 96th piece. The reader hands out the pieces, so a finished download wakes no other thread. */

enum { FETCHERS = 96, BYTES_MAX = 128 << 20 };

struct fetcher {
    struct thread thread;
    const char *place;
    const struct backup_name *piece;
    bool is_busy; /* under the lock; meanwhile the thread owns `download` */
    struct s3_download download;
};

struct prefetch {
    const struct backup_name *next, *end; /* the pieces that no fetcher has got */
    bool only_events;
    size_t given, taken;
    uint64_t bytes; /* of the pieces in between */
    struct fetcher fetchers[FETCHERS];
};

static void run_fetcher(void *ctx)
{
    struct fetcher *self = ctx;
    thread_lock(&self->thread);
    while (!self->thread.stop) {
        if (!self->is_busy) {
            thread_wait(&self->thread);
            continue;
        }
        thread_unlock(&self->thread);
        struct backup_path path = backup_path(self->place, self->piece);
        struct s3_download download = {.url = path.text, .size = self->piece->size};
        if (s3_read_part(&download) == OK) {
            self->download = download;
            self->download.url = NULL;
        } else {
            buffer_deinit(&download.part);
        }
        thread_lock(&self->thread);
        self->is_busy = false;
        thread_wake(&self->thread);
    }
    thread_unlock(&self->thread);
    s3_disconnect();
}

static uint64_t bytes_of_piece(const struct backup_name *piece)
{
    return piece->size < S3_PART_BYTES ? piece->size : S3_PART_BYTES;
}

static void hand_out(struct prefetch *self)
{
    for (;
        self->next < self->end && self->given - self->taken < FETCHERS && self->bytes < BYTES_MAX;
        self->next++) {
        if (self->only_events && !self->next->has_events) continue;
        struct fetcher *fetcher = &self->fetchers[self->given++ % FETCHERS];
        struct thread_config config = {.name = "prefetch", .run = run_fetcher, .ctx = fetcher};
        bool runs = fetcher->thread.started || thread_start(&fetcher->thread, config) == OK;
        self->bytes += bytes_of_piece(self->next);
        thread_lock(&fetcher->thread);
        fetcher->piece = self->next;
        fetcher->is_busy = runs;
        thread_wake(&fetcher->thread);
        thread_unlock(&fetcher->thread);
    }
}

struct prefetch *prefetch_start(
    const char *place, const struct backup_name *pieces, size_t count, bool only_events)
{
    struct prefetch *self = s3_is_url(place) && count > 0 ? calloc(1, sizeof *self) : NULL;
    if (self == NULL) return NULL;
    self->next = pieces;
    self->end = pieces + count;
    self->only_events = only_events;
    for (size_t i = 0; i < FETCHERS; i++)
        self->fetchers[i].place = place;
    hand_out(self);
    return self;
}

struct s3_download prefetch_take(struct prefetch *self, const struct backup_name *piece)
{
    while (self != NULL && piece->is_piece && self->taken < self->given) {
        struct fetcher *fetcher = &self->fetchers[self->taken % FETCHERS];
        int order = strcmp(fetcher->piece->text, piece->text);
        if (order > 0) break;
        thread_lock(&fetcher->thread);
        while (fetcher->is_busy)
            thread_wait(&fetcher->thread);
        thread_unlock(&fetcher->thread);
        struct s3_download download = fetcher->download;
        fetcher->download = (struct s3_download){0};
        self->taken++;
        self->bytes -= bytes_of_piece(fetcher->piece);
        hand_out(self);
        if (order == 0) return download;
        buffer_deinit(&download.part);
    }
    return (struct s3_download){0};
}

void prefetch_stop(struct prefetch *self)
{
    for (size_t i = 0; self != NULL && i < FETCHERS; i++) {
        thread_stop(&self->fetchers[i].thread);
        buffer_deinit(&self->fetchers[i].download.part);
    }
    free(self);
}

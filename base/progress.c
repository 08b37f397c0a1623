#include "base/progress.h"

static _Thread_local struct {
    void (*listener)(void *ctx);
    void *ctx;
} thread;

void progress_listen(void (*listener)(void *ctx), void *ctx)
{
    thread.listener = listener;
    thread.ctx = ctx;
}

void progress_report(void)
{
    if (thread.listener != NULL) thread.listener(thread.ctx);
}

void progress_copy_large(void *to, const void *from, size_t size)
{
    for (size_t done = 0; done < size; done += PROGRESS_BYTES) {
        size_t left = size - done;
        memmove((char *)to + done, (const char *)from + done,
            left < PROGRESS_BYTES ? left : PROGRESS_BYTES);
        progress_report();
    }
}

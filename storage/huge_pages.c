#define _GNU_SOURCE
#include "storage/huge_pages.h"

#include <sys/mman.h>

#include "base/bytes.h"

void *huge_pages_map(size_t size, size_t used)
{
    /* older kernels do not align a mapping by themselves */
    size_t slack = size == HUGE_PAGE && used >= HUGE_PAGE ? HUGE_PAGE : 0;
    uint8_t *at =
        mmap(NULL, size + slack, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (at == MAP_FAILED) return NULL;
    if (slack == 0) return at;
    size_t before = round_up((uintptr_t)at, HUGE_PAGE) - (uintptr_t)at;
    if (before > 0) munmap(at, before);
    munmap(at + before + size, slack - before);
    (void)madvise(at + before, size, MADV_HUGEPAGE); /* only a hint */
    return at + before;
}

#define _GNU_SOURCE
#include "storage/memtable/huge_pages.h"

#include <errno.h>
#include <stdio.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/bytes.h"

#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25 /* Linux 6.1 */
#endif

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

/* Reads the system's setting for transparent huge pages, which MADV_COLLAPSE ignores. */
static bool are_enabled(void)
{
    char line[64];
    FILE *file = fopen("/sys/kernel/mm/transparent_hugepage/enabled", "re");
    if (file == NULL) return false;
    bool enabled = fgets(line, sizeof line, file) != NULL && strstr(line, "[never]") == NULL;
    (void)fclose(file);
    return enabled;
}

struct huge_heap huge_heap_begin(void)
{
    enum { HEAP_PAGES = 16 };
    if (!are_enabled()) return (struct huge_heap){0};
    uint8_t *top = sbrk(0);
    uint8_t *next = top + (round_up((uintptr_t)top, HUGE_PAGE) - (uintptr_t)top);
    return (struct huge_heap){.next = next, .end = next + (size_t)HEAP_PAGES * HUGE_PAGE};
}

/* MADV_HUGEPAGE would not do: the heap grows in small steps, and its pages are touched before they could be huge. */
void huge_heap_grow(struct huge_heap *heap)
{
    if (heap->next == heap->end || (uintptr_t)sbrk(0) < (uintptr_t)heap->next + HUGE_PAGE) return;
    /* the kernel may stall the loop to compact memory, so the first ENOMEM ends all attempts */
    bool found_none = madvise(heap->next, HUGE_PAGE, MADV_COLLAPSE) != 0 && errno == ENOMEM;
    heap->next = found_none ? heap->end : heap->next + HUGE_PAGE;
}

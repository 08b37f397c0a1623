#include "server/core/heap.h"

#include <malloc.h>
#include <stdio.h>
#include <unistd.h>

#include "base/memory_shares.h"
#include "base/thread.h"
#include "base/units.h"

enum { MALLOC_BLOCK_MAX = 32 << 20 }; /* by itself, malloc() keeps freed blocks up to this size */
enum { ARENAS_MAX = 4 };

static bool is_small(const struct container_shares *shares)
{
    return shares->heap_block != 0 && shares->heap_block < MALLOC_BLOCK_MAX;
}

void heap_configure(uint64_t container_bytes)
{
    struct container_shares shares = container_shares_of(container_bytes);
    if (!is_small(&shares)) return;
    (void)mallopt(M_MMAP_THRESHOLD, (int)shares.heap_block);
    /* each thread's arena keeps so much at its end, which malloc_trim() does not free */
    (void)mallopt(M_TRIM_THRESHOLD, (int)shares.heap_block);
    (void)mallopt(M_ARENA_MAX, ARENAS_MAX);
}

/* free() only shrinks the heap from its end, so one small block can keep all the memory of a burst resident. Both
 * calls walk the free lists; after a slow walk, the next one comes later. */
void heap_trim(struct heap_trimmer *trimmer, uint64_t container_bytes, uint64_t now_ns)
{
    enum { FREE_MAX = 32 << 20, PERIOD_MS = 10000, TIME_SHARE = 1000 };
    enum { TIGHT_PERIOD_MS = 10, TIGHT_TIME_SHARE = 4 };
    if (now_ns < trimmer->look_ns) return;
    struct container_shares shares = container_shares_of(container_bytes);
    uint64_t page_cache, began_ns = thread_processor_ns();
    if (is_small(&shares)) trimmer->resident = heap_own_memory(&page_cache);
    bool is_tight = trimmer->resident > shares.heap_tight;
    bool is_due = is_tight || now_ns >= trimmer->trim_ns;
    if (is_due && mallinfo2().fordblks > (is_tight ? shares.heap_free : FREE_MAX))
        (void)malloc_trim(0);
    uint64_t took_ns = thread_processor_ns() - began_ns;
    if (is_due) trimmer->trim_ns = now_ns + PERIOD_MS * MILLISECOND + TIME_SHARE * took_ns;
    trimmer->look_ns = is_small(&shares)
        ? now_ns + TIGHT_PERIOD_MS * MILLISECOND + TIGHT_TIME_SHARE * took_ns
        : trimmer->trim_ns;
}

uint64_t heap_own_memory(uint64_t *page_cache_out)
{
    unsigned long long resident, shared;
    FILE *file = fopen("/proc/self/statm", "re");
    if (file == NULL || fscanf(file, "%*u %llu %llu", &resident, &shared) != 2)
        resident = shared = 0;
    if (file != NULL) fclose(file);
    *page_cache_out = shared * (uint64_t)sysconf(_SC_PAGESIZE);
    return (resident - shared) * (uint64_t)sysconf(_SC_PAGESIZE);
}

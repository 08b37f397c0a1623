#include "storage/memtable/expiry_heap.h"

#include <stdlib.h>

#include "base/check.h"

enum { CHUNK_BYTES = 64 * 1024, ENTRIES_LEAST = 256 };

struct expiry_chunk {
    struct expiry_chunk *next;
    size_t used;
    uint8_t at[CHUNK_BYTES];
};

void expiry_heap_deinit(struct expiry_heap *heap)
{
    while (heap->chunks != NULL) {
        struct expiry_chunk *next = heap->chunks->next;
        free(heap->chunks);
        heap->chunks = next;
    }
    free(heap->entries.at);
    *heap = (struct expiry_heap){0};
}

static const uint8_t *keep_key(struct expiry_heap *heap, struct bytes key)
{
    ASSERT(key.size <= CHUNK_BYTES);
    struct expiry_chunk *chunk = heap->chunks;
    if (chunk == NULL || CHUNK_BYTES - chunk->used < key.size) {
        chunk = malloc(sizeof *chunk);
        if (chunk == NULL) return NULL;
        chunk->next = heap->chunks;
        chunk->used = 0;
        heap->chunks = chunk;
        heap->bytes += sizeof *chunk;
    }
    uint8_t *at = chunk->at + chunk->used;
    memcpy(at, key.at, key.size);
    chunk->used += key.size;
    return at;
}

static void place(struct expiry_heap *heap, const struct expiry_entry *entry)
{
    size_t hole = heap->entries.count++;
    while (hole > 0 && heap->entries.at[(hole - 1) / 2].expires_ms > entry->expires_ms) {
        heap->entries.at[hole] = heap->entries.at[(hole - 1) / 2];
        hole = (hole - 1) / 2;
    }
    heap->entries.at[hole] = *entry;
}

enum err expiry_heap_add(
    struct expiry_heap *heap, int64_t expires_ms, uint16_t range, struct bytes key)
{
    ASSERT(expires_ms > 0);
    if (heap->entries.count == heap->entries.capacity) {
        if (!ARRAY_ROOM(&heap->entries, ENTRIES_LEAST)) return ERR_NOMEM;
        heap->bytes += (heap->entries.capacity - heap->entries.count) * sizeof *heap->entries.at;
    }
    const uint8_t *kept = keep_key(heap, key);
    if (kept == NULL) return ERR_NOMEM;
    struct expiry_entry entry = {
        .expires_ms = expires_ms, .key = kept, .range = range, .key_size = (uint16_t)key.size};
    place(heap, &entry);
    return OK;
}

void expiry_heap_put_back(
    struct expiry_heap *heap, const struct expiry_entry *entry, int64_t expires_ms)
{
    ASSERT(heap->entries.count < heap->entries.capacity);
    struct expiry_entry later = *entry;
    later.expires_ms = expires_ms;
    place(heap, &later);
}

bool expiry_heap_take(struct expiry_heap *heap, int64_t until, struct expiry_entry *entry_out)
{
    if (heap->entries.count == 0 || heap->entries.at[0].expires_ms > until) return false;
    *entry_out = heap->entries.at[0];
    struct expiry_entry last = heap->entries.at[--heap->entries.count];
    size_t hole = 0;
    for (;;) {
        size_t child = 2 * hole + 1;
        if (child >= heap->entries.count) break;
        if (child + 1 < heap->entries.count &&
            heap->entries.at[child + 1].expires_ms < heap->entries.at[child].expires_ms)
            child++;
        if (heap->entries.at[child].expires_ms >= last.expires_ms) break;
        heap->entries.at[hole] = heap->entries.at[child];
        hole = child;
    }
    heap->entries.at[hole] = last;
    return true;
}

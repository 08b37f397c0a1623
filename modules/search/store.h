#ifndef MODULES_SEARCH_STORE_H
#define MODULES_SEARCH_STORE_H

#include "exec/call/call.h"
#include "modules/search/core/search.h"

/* A gathered bucket of the node as a struct search_store. Writes go to the open transaction. */

struct bucket_store {
    struct search_store store; /* must be the first member */
    struct op_host *host;
    struct call *call; /* the command that reads, which may start over after a disk read; or NULL */
    enum node_view view;
    uint16_t range, bucket;
    uint32_t reads;
    size_t written; /* bytes */
    uint8_t last_read[PART_KEY_SIZE];
    uint32_t in_sequence; /* so many reads in a row have followed the one before closely */
};

/* The range is 0 if the bucket is not gathered. Such a store is empty, and must not be written. */
struct bucket_store bucket_store_of(struct op_host *host, enum node_view view, uint16_t bucket);
/* As search_begin(), with the thread's spare memory and the node's limits. goes_on() may be NULL. */
bool bucket_search_begin(
    struct search *search, struct bucket_store *store, bool (*goes_on)(void *ctx), void *ctx);

#endif

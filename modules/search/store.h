#ifndef MODULES_SEARCH_STORE_H
#define MODULES_SEARCH_STORE_H

#include "exec/call/call.h"
#include "modules/search/core/index.h"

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
/* As search_begin(), with the thread's spare memory. */
bool bucket_search_begin(
    struct search *search, struct bucket_store *store, const struct work_limits *limits);
/* Returns whether the bucket's indexes have missed a write, so that they must be rebuilt. */
bool bucket_is_stale(struct search *search);
/* Deletes up to `most` documents of the index, as DEL would. False: as index_overlay_expired_fields(). */
bool bucket_delete_documents(struct index *index, uint64_t most);

#endif

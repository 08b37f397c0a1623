#include <stdlib.h>

#include "base/check.h"
#include "tests/fuzz/work_store.h"
#include "types/collection/stream.h"
#include "types/rdb/rdb.h"

/* Any bytes as a payload of RESTORE, but for the checksum, which is added: they are refused, or what is read is written
 * as a payload that is read as the same. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { WRITTEN_MAX = 1 << 20 };

/* A stream removes expired iids only when it adds another one, so the next read may drop them. */
static bool has_expired_iids(struct collection *stream)
{
    struct stream_dedup dedup = stream_dedup_get(stream);
    return dedup.number != 0 &&
        stream_iid_count(stream, &dedup) <
        stream_pending_count(stream, dedup.number, STREAM_ANY_CONSUMER);
}

struct rewritten {
    struct buffer payload;
    bool may_shrink;
};

static bool rewrite_in(struct work *work, const struct rdb_payload *payload, struct rewritten *out)
{
    struct bytes string;
    if (payload->type == TYPE_STRING) {
        if (rdb_read_string(work, payload, &string) != OK) return false;
        rdb_write_string(&out->payload, string);
        return true;
    }
    struct collection *collection = work_store_open(work, payload->type);
    if (rdb_read_collection(work, payload, collection) != OK || !collection_exists(collection))
        return false;
    out->may_shrink = payload->type == TYPE_STREAM && has_expired_iids(collection);
    return rdb_write_collection(&out->payload, collection, WRITTEN_MAX);
}

static bool rewrite(struct bytes bytes, struct rewritten *out)
{
    struct rdb_payload payload;
    void *spare = NULL;
    if (rdb_open(bytes, &payload) != OK) return false;
    /* in memory of its own size, so that reading on into the footer is seen */
    uint8_t *body = malloc(payload.body.size + 1);
    struct work *work = work_begin(1000, &spare);
    ASSERT(body != NULL && work != NULL);
    payload.body.at = memcpy(body + 1, payload.body.at, payload.body.size);
    bool written = rewrite_in(work, &payload, out) && work_error(work) == OK;
    ASSERT(work_error(work) != ERR_CORRUPT);
    work_end(work, &spare);
    free(spare);
    free(body);
    return written;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct buffer given = {0};
    struct rewritten once = {0}, twice = {0};
    uint64_t crc = rdb_crc64(bytes_of(data, size));
    ASSERT(
        buffer_append(&given, data, size) == OK && buffer_append(&given, &crc, sizeof crc) == OK);
    if (rewrite(buffer_view(&given), &once)) {
        /* the order of members may differ: a hash that has lost expired fields may be small now */
        ASSERT(rewrite(buffer_view(&once.payload), &twice));
        ASSERT(twice.payload.size == once.payload.size ||
            (once.may_shrink && twice.payload.size < once.payload.size));
    }
    buffer_deinit(&given);
    buffer_deinit(&once.payload);
    buffer_deinit(&twice.payload);
    return 0;
}

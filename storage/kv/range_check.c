#include "storage/kv/range_check.h"

#include <stdio.h>

const char *range_key_text(struct bytes key, char at[RANGE_KEY_TEXT_SIZE])
{
    enum { SHOWN = 98 };
    size_t used = 0;
    for (size_t i = 0; i < key.size && i < SHOWN; i++) {
        uint8_t c = key.at[i];
        bool plain = c >= ' ' && c < 127 && c != '"' && c != '\\';
        used +=
            (size_t)snprintf(at + used, RANGE_KEY_TEXT_SIZE - used, plain ? "%c" : "\\x%02x", c);
    }
    snprintf(at + used, RANGE_KEY_TEXT_SIZE - used, "%s", key.size > SHOWN ? "..." : "");
    return at;
}

const char *range_finding_text(
    const struct range_finding *finding, uint16_t range, char at[RANGE_FINDING_TEXT_SIZE])
{
    char key[RANGE_KEY_TEXT_SIZE];
    unsigned bucket = stored_decode(finding->bucket).owner;
    if (finding->index.at != NULL) {
        char index[RANGE_KEY_TEXT_SIZE];
        snprintf(at, RANGE_FINDING_TEXT_SIZE,
            "range %u, bucket %u, search index \"%.100s\"%s%.300s%s: %s", range, bucket,
            range_key_text(finding->index, index), finding->key.size > 0 ? ", key \"" : "",
            range_key_text(finding->key, key), finding->key.size > 0 ? "\"" : "", finding->problem);
    } else if (finding->orphans == 0) {
        snprintf(at, RANGE_FINDING_TEXT_SIZE, "range %u, bucket %u, key \"%s\": %s", range, bucket,
            range_key_text(finding->key, key), finding->problem);
    } else {
        snprintf(at, RANGE_FINDING_TEXT_SIZE,
            "range %u, bucket %u: %llu orphaned pages belong to no collection, and only take space",
            range, bucket, (unsigned long long)finding->orphans);
    }
    return at;
}

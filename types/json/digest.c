#include "types/json/digest.h"

#include <float.h>
#include <math.h>
#include <stdlib.h>

#include "base/hash.h"
#include "types/json/text.h"

/* NOLINTNEXTLINE(misc-no-recursion): at most JSON_DEPTH_MAX deep */
static uint64_t hash_json(uint64_t seed, struct bytes value)
{
    enum json_kind kind = json_text_kind(value);
    struct json_number number;
    if (kind == JSON_IS_FLOAT && json_number_read(value, &number) && fabs(number.real) <= FLT_MAX) {
        float real = (float)number.real + 0.0F;
        return hash64(seed + kind, bytes_of(&real, sizeof real));
    }
    if (kind != JSON_IS_ARRAY && kind != JSON_IS_OBJECT) return hash64(seed + kind, value);
    struct bytes children = json_text_children(value), name, child;
    uint64_t digest = 0;
    while (json_text_next(&children, kind == JSON_IS_OBJECT ? &name : NULL, &child)) {
        digest = kind == JSON_IS_OBJECT ? digest + hash_json(hash64(0, name), child)
                                        : hash_json(digest, child);
    }
    return hash64(seed + kind, bytes_of(&digest, sizeof digest));
}

uint64_t json_digest(uint64_t seed, struct bytes text)
{
    void *spare = NULL;
    struct json_parsed parsed;
    struct work *work = work_begin(0, &spare);
    if (work == NULL) return hash64(seed, text);
    work_lift_limits(work);
    uint64_t digest =
        json_parse(work, text, &parsed) ? hash_json(seed, parsed.text) : hash64(seed, text);
    work_end(work, &spare);
    free(spare);
    return digest;
}

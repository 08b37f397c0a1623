#include "base/check.h"
#include "tests/modules/leaderless/laws.h"

/* Records from a hostile replica: what is taken for sound is merged by the laws, whatever it says. Three records, the
 * first two behind their sizes, a u16 each. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct bytes next(struct bytes *rest)
{
    if (rest->size < 2) return (struct bytes){0};
    size_t size = load_u16(rest->at);
    if (size > rest->size - 2) size = rest->size - 2;
    struct bytes record = bytes_of(rest->at + 2, size);
    *rest = bytes_of(record.at + size, rest->size - 2 - size);
    return record;
}

static bool is_sound(struct bytes stored)
{
    struct record record;
    if (record_get(stored, &record) != OK) return false;
    (void)record_type(stored, 0);
    (void)counter_value(stored);
    struct bytes members = set_members(stored), member;
    while (set_next(&members, &member))
        ASSERT(set_has(stored, member));
    return true;
}

static void check_changes(struct bytes stored)
{
    struct stamp stamp = {.time = 1, .node = 1};
    struct buffer out = {0};
    bool changed;
    ASSERT(record_clear(stored, &stamp, &out) == OK || record_newest(stored).time == UINT64_MAX);
    ASSERT(is_sound(buffer_view(&out)) && record_type(buffer_view(&out), 0) == RECORD_NOTHING);
    buffer_reset(&out, SIZE_MAX);
    if (counter_add(stored, 0, &stamp, 1, &out) == OK) ASSERT(is_sound(buffer_view(&out)));
    buffer_reset(&out, SIZE_MAX);
    if (set_change(stored, 0, &stamp, SET_ADDS, bytes_of("m", 1), &changed, &out) == OK) {
        ASSERT(is_sound(buffer_view(&out)) && set_has(buffer_view(&out), bytes_of("m", 1)));
    }
    buffer_deinit(&out);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes rest = bytes_of(data, size);
    struct bytes a = next(&rest), b = next(&rest);
    if (!is_sound(a) || !is_sound(b) || !is_sound(rest)) return 0;
    ASSERT(laws_broken(a, b, rest) == NULL);
    check_changes(a);
    return 0;
}

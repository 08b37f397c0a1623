#include "tests/modules/leaderless/laws.h"

#include "base/check.h"

void laws_join(struct buffer *a, struct bytes b)
{
    struct buffer both = {0};
    ASSERT(record_merge(buffer_view(a), b, &both) == OK);
    if (both.size > 0) {
        /* else there was nothing to say */
        ASSERT(!bytes_equal(buffer_view(&both), buffer_view(a)));
        struct buffer old = *a;
        *a = both;
        both = old;
    }
    buffer_deinit(&both);
}

static struct buffer join(struct bytes a, struct bytes b)
{
    struct buffer both = {0};
    ASSERT(buffer_append(&both, a.at, a.size) == OK);
    laws_join(&both, b);
    return both;
}

const char *laws_broken(struct bytes a, struct bytes b, struct bytes c)
{
    struct buffer ab = join(a, b), ba = join(b, a), bc = join(b, c);
    struct buffer left = join(buffer_view(&ab), c), right = join(a, buffer_view(&bc));
    struct buffer again = join(buffer_view(&ab), b), same = join(a, a);
    struct record record;
    const char *broken = NULL;
    if (!bytes_equal(buffer_view(&ab), buffer_view(&ba))) broken = "the order of arguments matters";
    if (!bytes_equal(buffer_view(&left), buffer_view(&right)))
        broken = "the order of merges matters";
    if (!bytes_equal(buffer_view(&again), buffer_view(&ab))) broken = "merging again changes it";
    if (!bytes_equal(buffer_view(&same), a)) broken = "merging with itself changes it";
    if (record_get(buffer_view(&left), &record) != OK) broken = "what was merged is not sound";
    struct buffer *all[] = {&ab, &ba, &bc, &left, &right, &again, &same};
    for (size_t i = 0; i < sizeof all / sizeof all[0]; i++)
        buffer_deinit(all[i]);
    return broken;
}

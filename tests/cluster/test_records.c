#include <criterion/criterion.h>

#include "cluster/node/membership/join.h"
#include "cluster/replica/records.h"

/* What is read from peers and from the log, where the fuzz targets found it to be read wrongly. */

static uint8_t wire[4096];

static size_t put_entry(uint8_t *at, uint64_t term, uint8_t kind, const char *data)
{
    memcpy(entry_wire_encode(at, term, kind, strlen(data)), data, strlen(data));
    return entry_wire_size(strlen(data));
}

Test(records, entries_survive_the_wire)
{
    static struct entry_run run;
    size_t size = put_entry(wire, 3, ENTRY_NOOP, "");
    size += put_entry(wire + size, 4, ENTRY_EFFECTS, "the time and more");
    cr_assert_eq(entry_run_decode(bytes_of(wire, size), 2, &run), OK);
    cr_assert_eq(run.count, 2);
    cr_assert_eq(run.terms[1], 4);
    cr_assert_eq(run.kinds[0], ENTRY_NOOP);
    cr_assert(bytes_equal(run.data[1], bytes_of_text("the time and more")));
    cr_assert_eq(entry_run_decode(bytes_of(wire, size), 3, &run), ERR_CORRUPT);
    cr_assert_eq(entry_run_decode(bytes_of(wire, size), 1, &run), OK, "it may grow");
    cr_assert_eq(run.count, 1);
}

Test(records, an_entry_that_the_log_could_not_be_read_with_is_not_taken)
{
    static struct entry_run run;
    size_t size = put_entry(wire, 0, ENTRY_NOOP, "");
    cr_assert_eq(entry_run_decode(bytes_of(wire, size), 1, &run), ERR_CORRUPT);
    size = put_entry(wire, 1, ENTRY_EFFECTS, "no time");
    cr_assert_eq(entry_run_decode(bytes_of(wire, size), 1, &run), ERR_CORRUPT);
}

Test(records, the_starts_in_a_question_end_at_the_first_that_is_not_known)
{
    struct join_question question = {.identity.starts = {.count = 9, .boots = {5, 4}}}, decoded;
    size_t size = join_question_encode(wire, &question);
    store_u64(wire + size, 0);
    store_u64(wire + size + 8, 2);
    cr_assert_eq(join_question_decode(bytes_of(wire, size + 16), &decoded), OK);
    cr_assert_eq(decoded.identity.starts.boots[1], 4);
    for (uint32_t i = 2; i < START_HISTORY_MAX; i++)
        cr_assert_eq(decoded.identity.starts.boots[i], 0, "what is said again must be the same");
}

#include <stdlib.h>

#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/strings.h"
#include "types/hll.h"

/* HyperLogLogs, which are strings (types/hll.h).
 *
 * PFCOUNT believes a count that a Redis has cached in the string, but never caches one. That would make a read a write,
 * which waits for the disk, needs a leader and ends a WATCH, to save some ten microseconds. */

enum { BYTES_PER_STEP = 16 };

/* As call_get_or_empty(), and checks the header of the string. */
static enum err get_hll(struct call *call, struct bytes key, struct value *value_out)
{
    enum err found = call_get_or_empty(call, key, value_out);
    if (found != OK || hll_is_one(value_out->bytes)) return found;
    answer_error(&call->answer, ANSWER_WRONG_TYPE, "Key is not a valid HyperLogLog string value.");
    return ERR_REPLIED;
}

/* Merges what get_hll() has given. False: an error is answered, or will be. */
static bool merge(struct call *call, struct hll *hll, struct bytes string)
{
    if (string.size == 0) return true;
    if (hll_merge(hll, string) != OK)
        return answer_error(&call->answer, ANSWER_BAD_OBJECT, "Corrupted HLL object detected");
    struct work *work = call_work(call);
    return work != NULL && work_spend(work, STEPS_TO_FIND + string.size / BYTES_PER_STEP);
}

/* Merges the keys from argument 2 on. */
static bool merge_others(struct call *call, struct hll *hll)
{
    for (uint32_t i = 2; i < call->argc; i++) {
        struct value value;
        if (get_hll(call, call->argv[i], &value) == ERR_REPLIED) return false;
        if (!merge(call, hll, value.bytes)) return false;
    }
    return true;
}

static bool put_hll(
    struct call *call, struct bytes key, const struct hll *hll, const struct value *old)
{
    uint8_t room[HLL_DENSE_SIZE];
    return call_put(call, key, hll_encode(hll, old->bytes, room), old->expires_ms);
}

static void add_in_place(struct call *call, struct string *string, uint8_t header[HLL_HEADER])
{
    bool changed = false;
    for (uint32_t i = 2; i < call->argc; i++) {
        struct hll_place place = hll_place_of(call->argv[i]);
        uint8_t bytes[2] = {0};
        memmove(bytes, string_read(string, place.offset, place.size, bytes).at, place.size);
        if (!hll_raise(place, bytes)) continue;
        if (!changed && !string_edit(string, "pfadd", 0)) return;
        string_write(string, place.offset, bytes_of(bytes, place.size));
        changed = true;
    }
    hll_outdate_count(header);
    if (changed) string_write(string, 0, bytes_of(header, HLL_HEADER));
    answer_integer(&call->answer, changed);
}

static void add_to_whole(struct call *call)
{
    struct hll hll = {0};
    struct value old;
    enum err found = get_hll(call, call->argv[1], &old);
    if (found == ERR_REPLIED || (call->argc > 2 && !merge(call, &hll, old.bytes))) return;
    bool changed = found == ERR_NOT_FOUND;
    for (uint32_t i = 2; i < call->argc; i++)
        changed = hll_add(&hll, call->argv[i]) || changed;
    if (changed && !put_hll(call, call->argv[1], &hll, &old)) return;
    if (changed) call_notify(call, NOTIFY_STRING, "pfadd", call->argv[1]);
    answer_integer(&call->answer, changed);
}

static void run_pfadd(struct call *call)
{
    enum { IN_PLACE_MAX = 64 }; /* more elements touch every page several times */
    struct string string;
    uint8_t header[HLL_HEADER] = {0};
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    if (string.size == HLL_DENSE_SIZE && call->argc <= IN_PLACE_MAX)
        memmove(header, string_read(&string, 0, HLL_HEADER, header).at, HLL_HEADER);
    struct bytes start = bytes_of(header, string.size); /* these two read only the header */
    if (hll_is_one(start) && hll_is_dense(start)) {
        add_in_place(call, &string, header);
    } else {
        add_to_whole(call);
    }
}

static void run_pfcount(struct call *call)
{
    struct hll hll = {0};
    struct value first;
    int64_t count;
    enum err found = get_hll(call, call->argv[1], &first);
    if (found == ERR_REPLIED) return;
    if (found != OK || call->argc > 2 || !hll_cached_count(first.bytes, &count)) {
        if (!merge(call, &hll, first.bytes) || !merge_others(call, &hll)) return;
        count = hll_count(&hll);
    }
    answer_integer(&call->answer, count);
}

static void run_pfmerge(struct call *call)
{
    struct hll hll = {0};
    struct value old;
    if (get_hll(call, call->argv[1], &old) == ERR_REPLIED) return;
    if (!merge(call, &hll, old.bytes) || !merge_others(call, &hll)) return;
    if (!put_hll(call, call->argv[1], &hll, &old)) return;
    call_notify(call, NOTIFY_STRING, "pfadd", call->argv[1]);
    reply_ok(call);
}

/* GETREG and TODENSE both leave the key dense. */
static void debug_dense(struct call *call, const struct value *old, bool shows_registers)
{
    struct hll hll = {.dense = true};
    bool was_sparse = !hll_is_dense(old->bytes);
    if (!merge(call, &hll, old->bytes)) return;
    if (was_sparse && !put_hll(call, call->argv[2], &hll, old)) return;
    if (!shows_registers) {
        answer_integer(&call->answer, was_sparse);
        return;
    }
    answer_array(&call->answer, HLL_REGISTERS);
    for (size_t i = 0; i < HLL_REGISTERS; i++)
        answer_integer(&call->answer, hll.registers[i]);
}

static void run_pfdebug(struct call *call)
{
    struct bytes what = call->argv[1];
    struct value value;
    enum err found = get_hll(call, call->argv[2], &value);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND) {
        reply_error(call, "The specified key does not exist");
    } else if (argument_is(what, "encoding")) {
        answer_status(&call->answer, hll_is_dense(value.bytes) ? "dense" : "sparse");
    } else if (argument_is(what, "getreg") || argument_is(what, "todense")) {
        debug_dense(call, &value, argument_is(what, "getreg"));
    } else {
        reply_error(call, "Unknown PFDEBUG subcommand '%.*s'", QUOTED(what));
    }
}

/* Its string, read again, has the same registers, and these say `count` to within six standard errors. */
static bool is_sound(const struct hll *hll, int64_t count)
{
    uint8_t room[HLL_DENSE_SIZE];
    struct hll again = {0};
    struct bytes string = hll_encode(hll, bytes_of("", 0), room);
    return hll_is_one(string) && hll_merge(&again, string) == OK &&
        memcmp(again.registers, hll->registers, HLL_REGISTERS) == 0 &&
        llabs(hll_count(&again) - count) <= count / 20;
}

static void run_pfselftest(struct call *call)
{
    enum { ELEMENTS = 100000 };
    struct hll hll = {0};
    for (int64_t count = 1, checked_at = 1; count <= ELEMENTS; count++) {
        (void)hll_add(&hll, bytes_of(&count, sizeof count));
        if (count < checked_at) continue;
        checked_at *= 10;
        if (is_sound(&hll, count)) continue;
        reply_error(call, "TESTFAILED at %lld elements", (long long)count);
        return;
    }
    reply_ok(call);
}

#define PER_KEY "O(N) where N is the number of keys"

const struct command commands_hyperloglog[] = {
    {"pfadd", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_pfadd,
        "key [element]...", "2.8.9", "O(1) for each element", "Add elements to a HyperLogLog"},
    {"pfcount", -2, COMMAND_READ, SPECS(KEY_RANGE(1, -1, READ)), run_pfcount, "key...", "2.8.9",
        PER_KEY, "Estimate how many different elements HyperLogLogs have seen"},
    {"pfdebug", 3, COMMAND_WRITE | COMMAND_ADMIN, SPECS(KEY_AT(2, READ_WRITE)), run_pfdebug,
        "subcommand key", "2.8.9", "O(1)", "Look into a HyperLogLog"},
    {"pfmerge", -2, COMMAND_WRITE, SPECS(KEY_AT(1, READ_INSERT), KEY_RANGE(2, -1, READ)),
        run_pfmerge, "target [key]...", "2.8.9", PER_KEY, "Merge HyperLogLogs into one"},
    {"pfselftest", 1, COMMAND_ADMIN, NO_KEYS, run_pfselftest, "", "2.8.9", "O(1)",
        "Check the encodings and the estimator of HyperLogLogs"},
    {.name = NULL},
};

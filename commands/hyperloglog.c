#include <stdlib.h>

#include "base/hash.h"
#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "exec/call/strings.h"
#include "types/hll.h"

/* HyperLogLogs, which are strings (types/hll.h).
 *
 * PFCOUNT believes a count that a Redis has cached in the string, but never stores one. That would make a read a write,
 * which waits for the disk, needs a leader and ends a WATCH. The node remembers counts in memory instead, by key and
 * version. So no write has to know of them. */

enum { BYTES_PER_STEP = 16, COUNT_PAIRS = 4096 };

struct known_counts {
    struct hll_count {
        uint64_t name;
        int64_t count;
    } pairs[COUNT_PAIRS][2]; /* the newer of a pair first */
};

struct module hyperloglog_module = {.state_size = sizeof(struct known_counts)};

/* Both reply with an error if they return false. */
static bool check_header(struct call *call, struct bytes string)
{
    return hll_is_one(string) ||
        answer_error(
            &call->answer, ANSWER_WRONG_TYPE, "Key is not a valid HyperLogLog string value.");
}

static bool check_runs(struct call *call, bool add_up)
{
    return add_up ||
        answer_error(&call->answer, ANSWER_BAD_OBJECT, "Corrupted HLL object detected");
}

/* As call_get_or_empty(), and checks the header of the string. */
static enum err get_hll(struct call *call, struct bytes key, struct value *value_out)
{
    TRY(call_get_or_empty(call, key, value_out));
    return check_header(call, value_out->bytes) ? OK : ERR_REPLIED;
}

/* Merges what get_hll() has given. False: an error is answered, or will be. */
static bool merge(struct call *call, struct hll *hll, struct bytes string)
{
    if (string.size == 0) return true;
    if (!check_runs(call, hll_merge(hll, string) == OK)) return false;
    struct work *work = call_work(call);
    return work != NULL && work_spend(work, STEPS_TO_FIND + string.size / BYTES_PER_STEP);
}

/* Merges the keys from argument `first` on. */
static bool merge_keys(struct call *call, struct hll *hll, uint32_t first)
{
    for (uint32_t i = first; i < call->argc; i++) {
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

static void add_to_dense(struct call *call, struct string *string, uint8_t header[HLL_HEADER])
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

static void add_to_sparse(struct call *call, const struct string *string)
{
    uint8_t copy[HLL_SPARSE_MAX];
    size_t size = string->size;
    bool changed = false;
    if (!check_runs(call, hll_runs_add_up(bytes_of(string->at, size)))) return;
    memcpy(copy, string->at, size);
    for (uint32_t i = 2; i < call->argc; i++) {
        enum hll_added added = hll_add_sparse(copy, &size, call->argv[i]);
        if (added == HLL_DOES_NOT_FIT) {
            add_to_whole(call);
            return;
        }
        changed = changed || added == HLL_CHANGED;
    }
    struct value value = {.bytes = bytes_of(copy, size), .expires_ms = string->expires_ms};
    struct value old = {.bytes = bytes_of(string->at, string->size), .version = string->version};
    if (changed && !call_rewrite(call, string->key, &value, &old)) return;
    if (changed) call_notify(call, NOTIFY_STRING, "pfadd", string->key);
    answer_integer(&call->answer, changed);
}

static void run_pfadd(struct call *call)
{
    enum { IN_PLACE_MAX = 64 }; /* more elements touch every page or run several times */
    struct string string;
    uint8_t header[HLL_HEADER] = {0};
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    bool may_edit =
        string.size == HLL_DENSE_SIZE || (string.size <= HLL_SPARSE_MAX && string.pages == NULL);
    if (may_edit && string.size >= HLL_HEADER && call->argc > 2 && call->argc <= IN_PLACE_MAX)
        memmove(header, string_read(&string, 0, HLL_HEADER, header).at, HLL_HEADER);
    struct bytes start = bytes_of(header, string.size); /* these two read only the header */
    if (hll_is_one(start) && hll_is_dense(start)) {
        add_to_dense(call, &string, header);
    } else if (hll_is_one(start) && string.size <= HLL_SPARSE_MAX) {
        add_to_sparse(call, &string);
    } else {
        add_to_whole(call);
    }
}

/* Returns the name under which the count of this version of a key is remembered. 0: it has none, because the version
 * of a write that is not committed may be used again. */
static uint64_t name_of(struct call *call, struct bytes key, uint64_t version)
{
    struct value committed;
    if (!call_has(call, MODE_LEADERS)) return 0;
    uint16_t range = call_range_of(call, key);
    if (call->view != NODE_COMMITTED &&
        (node_get_header(call->node, NODE_COMMITTED, range, call->bucket, key, &committed) != OK ||
            committed.version != version))
        return 0;
    uint64_t place[] = {node_bucket_generation(call->node), call->bucket, range, version};
    return hash64(hash64(op_hash_seed(call->host), bytes_of(place, sizeof place)), key);
}

/* False, here and below: an error is answered, or will be. */
static bool count_string(struct call *call, struct bytes string, int64_t *count_out)
{
    if (!check_header(call, string)) return false;
    if (hll_cached_count(string, count_out)) return true;
    if (hll_is_dense(string)) {
        struct hll hll = {0};
        if (!merge(call, &hll, string)) return false;
        *count_out = hll_count(&hll);
        return true;
    }
    if (!check_runs(call, hll_runs_add_up(string))) return false;
    *count_out = hll_count_sparse(string);
    return true;
}

static bool count_key(struct call *call, struct bytes key, int64_t *count_out)
{
    struct value value;
    enum err found = call_get_header(call, key, &value);
    if (found != OK) return found == ERR_NOT_FOUND;
    if (value_type(value.flags) != TYPE_STRING) {
        reply_wrong_type(call);
        return false;
    }
    uint64_t name = name_of(call, key, value.version);
    struct hll_count *pair =
        MODULE_STATE(call->host, hyperloglog_module, struct known_counts).pairs[name % COUNT_PAIRS];
    for (int i = 0; i < 2 && name != 0; i++) {
        if (pair[i].name != name) continue;
        *count_out = pair[i].count;
        return true;
    }
    /* only the event loop may remember the count */
    if (read_phase_gives_up() || !call_add_bytes(call, key, &value) ||
        !call_read_whole(call, key, &value) || !count_string(call, value.bytes, count_out))
        return false;
    if (name == 0) return true;
    pair[1] = pair[0];
    pair[0] = (struct hll_count){name, *count_out};
    return true;
}

static bool count_union(struct call *call, int64_t *count_out)
{
    struct hll hll = {0};
    if (!merge_keys(call, &hll, 1)) return false;
    *count_out = hll_count(&hll);
    return true;
}

static void run_pfcount(struct call *call)
{
    int64_t count = 0;
    if (call->argc == 2 ? count_key(call, call->argv[1], &count) : count_union(call, &count))
        answer_integer(&call->answer, count);
}

static void run_pfmerge(struct call *call)
{
    struct hll hll = {0};
    struct value old;
    if (get_hll(call, call->argv[1], &old) == ERR_REPLIED) return;
    if (!merge(call, &hll, old.bytes) || !merge_keys(call, &hll, 2)) return;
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
        "(ENCODING|GETREG|TODENSE) key", "2.8.9", "O(1)",
        "Inspect or convert the encoding of a HyperLogLog"},
    {"pfmerge", -2, COMMAND_WRITE, SPECS(KEY_AT(1, READ_INSERT), KEY_RANGE(2, -1, READ)),
        run_pfmerge, "target [key]...", "2.8.9", PER_KEY, "Merge HyperLogLogs into one"},
    {"pfselftest", 1, COMMAND_ADMIN, NO_KEYS, run_pfselftest, "", "2.8.9", "O(1)",
        "Check the encodings and the estimator of HyperLogLogs"},
    {.name = NULL},
};

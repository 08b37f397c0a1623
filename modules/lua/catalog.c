#include "modules/lua/catalog.h"

#include <ctype.h>

#include "base/check.h"
#include "exec/dispatch/execute.h"

/* The records: docs/formats/store.md has them, too. Their keys begin with a hash tag of slot 0, which is in
 * CATALOG_RANGE however many ranges there are.
 *
 *   SCRIPT_BUCKET   's' SHA-1      u64 place | text
 *                   'p' u64 place  SHA-1 | u32 size of the text
 *                   'l'            struct ledger, as six u64
 *   LIBRARY_BUCKET  'f'            u64 version | {name, text, u32 n, text of n * {name, u8 described, description,
 *                                  u8 flags}} ... */

#define TAG "{3560}"
enum { TAG_SIZE = sizeof TAG - 1 };

struct key {
    uint8_t at[TAG_SIZE + 1 + SCRIPT_SHA_SIZE];
    size_t size;
};

struct ledger {
    uint64_t epoch; /* another after each flush */
    uint64_t loaded, loaded_bytes;
    uint64_t dropped, seen, seen_bytes; /* those of EVAL have the places dropped + 1 to seen */
};

static struct key key_of(char kind, struct bytes rest)
{
    struct key key = {.at = TAG, .size = TAG_SIZE + 1 + rest.size};
    key.at[TAG_SIZE] = (uint8_t)kind;
    if (rest.size > 0) memcpy(key.at + TAG_SIZE + 1, rest.at, rest.size);
    return key;
}

static struct key key_of_place(uint64_t place)
{
    uint8_t number[sizeof place];
    store_u64_be(number, place);
    return key_of('p', bytes_of(number, sizeof number));
}

/* A record has at least `least` bytes. */
static enum err get(struct node *node, enum node_view view, uint16_t bucket, struct key key,
    size_t least, struct bytes *record_out)
{
    struct value value;
    TRY(node_get_in(node, view, CATALOG_RANGE, bucket, bytes_of(key.at, key.size), &value));
    if (value.bytes.size < least) return ERR_CORRUPT;
    *record_out = value.bytes;
    return OK;
}

static bool put(
    struct node *node, uint16_t bucket, struct key key, struct bytes head, struct bytes rest)
{
    uint8_t *at = node_put_in(
        node, CATALOG_RANGE, bucket, bytes_of(key.at, key.size), head.size + rest.size, 0);
    if (at == NULL) return false;
    memcpy(at, head.at, head.size);
    if (rest.size > 0) memcpy(at + head.size, rest.at, rest.size);
    return true;
}

static bool drop(struct node *node, struct key key)
{
    return node_delete_in(node, CATALOG_RANGE, SCRIPT_BUCKET, bytes_of(key.at, key.size));
}

/* Never 0, and none that a copy has seen: a counter would come again after a transaction that is dropped. */
static uint64_t new_version(struct op_host *host)
{
    return (op_random(host, UINT64_MAX) ^ (uint64_t)node_now_ms(host->node) << 16) | 1;
}

bool sha_of_argument(struct bytes argument, struct sha *sha_out)
{
    if (argument.size != SCRIPT_SHA_SIZE) return false;
    for (size_t i = 0; i < SCRIPT_SHA_SIZE; i++)
        sha_out->digits[i] = (char)tolower(argument.at[i]);
    sha_out->digits[SCRIPT_SHA_SIZE] = '\0';
    return true;
}

/* ---- scripts ---- */

static enum err ledger_read(struct node *node, struct ledger *ledger_out)
{
    struct bytes record;
    enum err err = get(node, NODE_PENDING, SCRIPT_BUCKET, key_of('l', bytes_of(NULL, 0)),
        sizeof *ledger_out, &record);
    if (err == OK) memcpy(ledger_out, record.at, sizeof *ledger_out);
    if (err == ERR_NOT_FOUND) *ledger_out = (struct ledger){0};
    return err == ERR_NOT_FOUND ? OK : err;
}

static bool ledger_write(struct node *node, const struct ledger *ledger)
{
    return put(node, SCRIPT_BUCKET, key_of('l', bytes_of(NULL, 0)),
        bytes_of(ledger, sizeof *ledger), bytes_of(NULL, 0));
}

enum err catalog_find(
    struct node *node, enum node_view view, struct bytes sha, struct catalog_script *script_out)
{
    struct bytes record;
    struct sha lower;
    if (!sha_of_argument(sha, &lower)) return ERR_NOT_FOUND;
    TRY(get(node, view, SCRIPT_BUCKET, key_of('s', sha_bytes(&lower)), sizeof(uint64_t), &record));
    *script_out = (struct catalog_script){
        .text = bytes_skip(record, sizeof(uint64_t)), .place = load_u64(record.at)};
    return OK;
}

static bool is_there(struct node *node, const struct sha *sha, bool loaded)
{
    struct catalog_script script;
    return catalog_find(node, NODE_PENDING, sha_bytes(sha), &script) == OK &&
        (script.place == 0 || !loaded);
}

/* The oldest script of EVAL goes, unless it was loaded since. */
static enum err drop_oldest(struct node *node, struct ledger *ledger)
{
    struct key key = key_of_place(++ledger->dropped);
    struct bytes record;
    struct sha sha;
    enum err err =
        get(node, NODE_PENDING, SCRIPT_BUCKET, key, SCRIPT_SHA_SIZE + sizeof(uint32_t), &record);
    if (err != OK) return ERR_CORRUPT;
    (void)sha_of_argument(bytes_of(record.at, SCRIPT_SHA_SIZE), &sha);
    ledger->seen_bytes -= load_u32(record.at + SCRIPT_SHA_SIZE);
    bool loaded = is_there(node, &sha, true);
    return drop(node, key) && (loaded || drop(node, key_of('s', sha_bytes(&sha)))) ? OK : ERR_NOMEM;
}

static enum err count_seen(
    struct node *node, struct ledger *ledger, const struct sha *sha, size_t size)
{
    uint8_t number[sizeof(uint32_t)];
    while (ledger->seen > ledger->dropped &&
        (ledger->seen - ledger->dropped >= CATALOG_SEEN_MAX ||
            ledger->seen_bytes + size > CATALOG_SEEN_BYTES))
        TRY(drop_oldest(node, ledger));
    ledger->seen_bytes += size;
    store_u32(number, (uint32_t)size);
    struct key key = key_of_place(++ledger->seen);
    return put(node, SCRIPT_BUCKET, key, sha_bytes(sha), bytes_of(number, sizeof number))
        ? OK
        : ERR_NOMEM;
}

enum err catalog_add(struct op_host *host, const struct sha *sha, struct bytes text, bool loaded)
{
    struct node *node = host->node;
    struct ledger ledger;
    ASSERT(text.size <= CATALOG_TEXT_MAX);
    if (is_there(node, sha, loaded)) return OK; /* one that is damaged is written anew */
    TRY(ledger_read(node, &ledger));
    if (loaded) {
        ledger.loaded_bytes += text.size;
        if (++ledger.loaded > CATALOG_LOADED_MAX || ledger.loaded_bytes > CATALOG_LOADED_BYTES)
            return ERR_FULL;
    } else {
        TRY(count_seen(node, &ledger, sha, text.size));
    }
    struct key key = key_of('s', sha_bytes(sha));
    uint8_t place[8];
    store_u64(place, loaded ? 0 : ledger.seen);
    bool room = put(node, SCRIPT_BUCKET, key, bytes_of(place, sizeof place), text) &&
        ledger_write(node, &ledger);
    return room ? OK : ERR_NOMEM;
}

bool catalog_flush(struct op_host *host)
{
    return node_clear(host->node, SCRIPT_BUCKET, CATALOG_RANGE) &&
        ledger_write(host->node, &(struct ledger){.epoch = new_version(host)});
}

/* ---- libraries ---- */

bool catalog_next_library(struct bytes *libraries, struct catalog_library *library_out)
{
    struct codec_reader reader = {.rest = *libraries};
    struct catalog_library library = {.name = codec_get_text(&reader)};
    library.text = codec_get_text(&reader);
    library.function_count = codec_get_u32(&reader);
    library.functions = codec_get_text(&reader);
    if (reader.failed) return false;
    library.whole = bytes_of(libraries->at, libraries->size - reader.rest.size);
    *libraries = reader.rest;
    *library_out = library;
    return true;
}

bool catalog_next_function(struct bytes *functions, struct script_function *function_out)
{
    struct codec_reader reader = {.rest = *functions};
    struct script_function function = {.name = codec_get_text(&reader)};
    bool described = codec_get_u8(&reader) != 0;
    struct bytes description = codec_get_text(&reader);
    function.flags = codec_get_u8(&reader);
    if (reader.failed) return false;
    if (described) function.description = description.size > 0 ? description : bytes_of("", 0);
    *functions = reader.rest;
    *function_out = function;
    return true;
}

void catalog_put_library(struct buffer *libraries, const struct script *library, struct bytes text)
{
    struct buffer functions = {0};
    for (uint32_t i = 0; i < library->function_count; i++) {
        const struct script_function *function = &library->functions[i];
        codec_put_text(&functions, function->name);
        ASSERT_IF(function->description.at == NULL, function->description.size == 0);
        codec_put_u8(&functions, function->description.at != NULL);
        codec_put_text(&functions, function->description);
        codec_put_u8(&functions, (uint8_t)function->flags);
    }
    codec_put_text(libraries, library->name);
    codec_put_text(libraries, text);
    codec_put_u32(libraries, library->function_count);
    codec_put_text(libraries, buffer_view(&functions));
    libraries->failed = libraries->failed || functions.failed;
    buffer_deinit(&functions);
}

int catalog_compare_names(struct bytes one, struct bytes other)
{
    if (one.size != other.size) return one.size < other.size ? -1 : 1;
    for (size_t i = 0; i < one.size; i++) {
        int difference = tolower(one.at[i]) - tolower(other.at[i]);
        if (difference != 0) return difference;
    }
    return 0;
}

enum err catalog_libraries(
    struct node *node, enum node_view view, struct bytes *libraries_out, uint64_t *version_out)
{
    static const uint8_t none[sizeof *version_out];
    struct bytes record = bytes_of(none, sizeof none);
    enum err err =
        get(node, view, LIBRARY_BUCKET, key_of('f', bytes_of(NULL, 0)), sizeof none, &record);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    *version_out = load_u64(record.at);
    *libraries_out = bytes_skip(record, sizeof none);
    return OK;
}

bool catalog_store_libraries(struct op_host *host, struct bytes libraries)
{
    struct key key = key_of('f', bytes_of(NULL, 0));
    ASSERT(libraries.size <= CATALOG_LIBRARY_BYTES);
    if (libraries.size == 0) {
        return node_delete_in(
            host->node, CATALOG_RANGE, LIBRARY_BUCKET, bytes_of(key.at, key.size));
    }
    uint8_t version[8];
    store_u64(version, new_version(host));
    return put(host->node, LIBRARY_BUCKET, key, bytes_of(version, sizeof version), libraries);
}

/* ---- leases ---- */

/* The leader waits a little longer than the others rely on: clocks differ in their rates. */
#define LEASE_HERE_NS (CATALOG_LEASE_NS + CATALOG_LEASE_NS / 8)

/* Returns the time. Those of earlier leaders began before this one led. */
static uint64_t take_over(struct op_host *host, struct catalog_leases *leases)
{
    uint64_t now_ns = op_clock_ns(host), term = node_term(host->node, CATALOG_RANGE);
    if (leases->term != term) leases->end_ns = now_ns + LEASE_HERE_NS;
    leases->term = term;
    return now_ns;
}

uint64_t catalog_revoke(struct op_host *host, struct catalog_leases *leases)
{
    if (node_alone(host->node)) return 0;
    uint64_t now_ns = take_over(host, leases);
    if (now_ns >= leases->end_ns) return 0;
    leases->none_until_ns = leases->end_ns + CATALOG_LEASE_NS;
    return leases->end_ns - now_ns;
}

/* The leader's own copy needs no note: it is told of changes at once. */
static bool give_lease(struct op_host *host, struct catalog_leases *leases, uint16_t to)
{
    if (to == 0) return true;
    uint64_t now_ns = take_over(host, leases);
    if (now_ns < leases->none_until_ns) return false;
    leases->end_ns = now_ns + LEASE_HERE_NS;
    return true;
}

/* ---- for the copies ---- */

static const char damaged[] = "scripts or functions cannot be read: they are damaged";

/* False: not now. Else it is added, or an error is replied. */
static bool execute_add(struct op_host *host, const struct sha *sha, struct bytes text, bool loaded,
    struct node_execution *execution)
{
    enum { BESIDE_TEXT = 4096 };
    struct node *node = host->node;
    if (is_there(node, sha, loaded)) return true;
    enum err err = node_admit(node, text.size + BESIDE_TEXT);
    if (err != OK) return execution_refuse(execution, err);
    node_txn_begin(node);
    err = catalog_add(host, sha, text, loaded);
    if (err == OK) {
        execution->ticket = node_txn_commit(node);
        return true;
    }
    node_txn_abort(node);
    if (err == ERR_FULL) {
        return execution_fail(execution, ANSWER_NO_ROOM,
            "too many scripts: 65536 scripts and 64 MiB at most, until SCRIPT FLUSH");
    }
    return err == ERR_NOMEM ? execution_refuse(execution, err)
                            : execution_fail(execution, ANSWER_DAMAGED, damaged);
}

bool catalog_execute(struct op_host *host, struct catalog_leases *leases,
    struct codec_reader *reader, struct node_execution *execution)
{
    struct node *node = host->node;
    struct buffer *reply = execution->reply;
    uint8_t what = codec_get_u8(reader);
    uint64_t has_version = codec_get_u64(reader), version = 0;
    struct sha sha;
    bool names = sha_of_argument(codec_get_text(reader), &sha);
    struct bytes text = codec_get_text(reader), libraries = {0}, nothing = bytes_of("", 0);
    if (reader->failed || what > CATALOG_LOAD || text.size > CATALOG_TEXT_MAX ||
        execution->range > CATALOG_RANGE || (what != CATALOG_LOOK && !names))
        return execution_malformed(execution);
    if (what != CATALOG_LOOK && !execute_add(host, &sha, text, what == CATALOG_LOAD, execution))
        return false;
    if (buffer_view(reply).size > 0) return true;
    struct ledger ledger;
    struct catalog_script script = {.text = nothing};
    enum err found =
        names ? catalog_find(node, NODE_PENDING, sha_bytes(&sha), &script) : ERR_NOT_FOUND;
    if ((found != OK && found != ERR_NOT_FOUND) || ledger_read(node, &ledger) != OK ||
        catalog_libraries(node, NODE_PENDING, &libraries, &version) != OK)
        return execution_fail(execution, ANSWER_DAMAGED, damaged);
    codec_put_u8(reply, FORWARD_DONE);
    codec_put_u8(reply, give_lease(host, leases, execution->origin));
    codec_put_u64(reply, ledger.epoch);
    codec_put_u64(reply, ledger.dropped + 1);
    codec_put_u64(reply, version);
    codec_put_text(reply, version == has_version ? nothing : libraries);
    codec_put_u8(reply, found == OK);
    codec_put_u64(reply, script.place);
    codec_put_text(reply, what == CATALOG_LOOK ? script.text : nothing);
    if (execution->ticket == 0 && execution->range != 0)
        execution->ticket = node_read_ticket(node, CATALOG_RANGE, NODE_PENDING);
    return true;
}

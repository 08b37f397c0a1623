#include <stdckdint.h>

#include "cluster/node/level.h"
#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "types/rdb/rdb.h"

/* Keys on their way to and from a Redis, in its format (types/rdb/rdb.h). */

static void answer_dump(struct call *call, struct value *value, struct buffer *payload)
{
    if (!call_read_whole(call, call->argv[1], value)) return;
    if (value->flags == TYPE_STRING) {
        rdb_write_string(payload, value->bytes);
    } else {
        struct collection *collection = call_open_value(call, call->argv[1], value);
        if (collection == NULL) return;
        if (!collection_exists(collection)) {
            answer_null(&call->answer); /* its last field has expired */
            return;
        }
        if (!rdb_write_collection(payload, collection, call->host->answer_max(call->host->ctx))) {
            call_refuse_long(call, answer_size(&call->answer));
            return;
        }
    }
    if (payload->failed) {
        reply_no_memory(call);
    } else {
        answer_bytes(&call->answer, buffer_view(payload));
    }
}

static void run_dump(struct call *call)
{
    struct value value;
    struct buffer payload = {0};
    enum err found = call_get_any(call, call->argv[1], &value);
    if (found == ERR_NOT_FOUND) answer_null(&call->answer);
    if (found == OK) answer_dump(call, &value, &payload);
    buffer_deinit(&payload);
}

struct restore_request {
    bool replace, absolute;
    bool idle_time, frequency; /* were given; neither is kept here */
};

/* The complaint is only about integers. */
static bool amount_argument(struct call *call, struct bytes argument, int64_t most,
    const char *complaint, int64_t *number_out)
{
    return integer_argument(call, argument, number_out) &&
        bounded_argument(call, argument, 0, most, complaint, number_out);
}

static bool parse_restore(struct call *call, struct restore_request *request)
{
    bool sound = true;
    int64_t ignored;
    *request = (struct restore_request){0};
    for (uint32_t i = 4; i < call->argc && sound; i++) {
        struct bytes option = call->argv[i];
        bool more = i + 1 < call->argc;
        if (argument_is(option, "replace")) {
            request->replace = true;
        } else if (argument_is(option, "absttl")) {
            request->absolute = true;
        } else if (argument_is(option, "idletime") && more && !request->frequency) {
            request->idle_time = true;
            sound = amount_argument(
                call, call->argv[++i], INT64_MAX, "Invalid IDLETIME value, must be >= 0", &ignored);
        } else if (argument_is(option, "freq") && more && !request->idle_time) {
            request->frequency = true;
            sound = amount_argument(call, call->argv[++i], UINT8_MAX,
                "Invalid FREQ value, must be >= 0 and <= 255", &ignored);
        } else {
            reply_syntax_error(call);
            sound = false;
        }
    }
    return sound;
}

static bool is_free(struct call *call, struct bytes key)
{
    struct value value;
    enum err found = call_get_any(call, key, &value);
    if (found == OK)
        answer_error(&call->answer, ANSWER_KEY_EXISTS, "Target key name already exists.");
    return found == ERR_NOT_FOUND;
}

/* Answers an error of types/rdb, if it is one. */
static bool was_read(struct call *call, enum err err)
{
    if (err == ERR_INVALID) {
        reply_error(call, "DUMP payload version or checksum are wrong");
    } else if (err == ERR_TOO_LARGE) {
        (void)value_fits(call, STRING_SIZE_MAX + 1);
    } else if (err != OK) {
        reply_error(call, "Bad data format");
    }
    return err == OK;
}

/* What has expired already is checked all the same, and takes the place of the key as nothing. */
static bool restore(struct call *call, const struct rdb_payload *payload, int64_t expires_ms)
{
    struct bytes key = call->argv[1], string;
    struct value old;
    bool expired = expires_ms != 0 && expires_ms <= call_expiry_ms(call);
    struct work *work = call_work(call);
    if (work == NULL) return false;
    if (payload->type == TYPE_STRING) {
        if (!was_read(call, rdb_read_string(work, payload, &string))) return false;
        if (!expired) return call_put(call, key, string, expires_ms);
        if (call_look(call, key, &old) == ERR_NOT_FOUND) return true;
        call_notify(call, NOTIFY_GENERIC, "del", key);
        return call_delete(call, key);
    }
    /* a reader may write pages before the value is saved, and they must go if it is not */
    bool has_pages = call_has(call, MODE_PAGES);
    struct call_savepoint before = has_pages ? call_savepoint(call) : (struct call_savepoint){0};
    struct collection *collection = call_create(call, key, payload->type, expires_ms);
    if (collection == NULL) return false;
    bool is_sound = was_read(call, rdb_read_collection(work, payload, collection));
    if (is_sound && !expired) return true;
    if (has_pages) call_rollback(call, &before);
    collection_clear(collection);
    return is_sound;
}

static void run_restore(struct call *call)
{
    struct restore_request request;
    struct rdb_payload payload;
    int64_t expires_ms;
    if (!parse_restore(call, &request)) return;
    if (!request.replace && !is_free(call, call->argv[1])) return;
    if (!amount_argument(
            call, call->argv[2], INT64_MAX, "Invalid TTL value, must be >= 0", &expires_ms))
        return;
    if (expires_ms != 0 && !request.absolute &&
        ckd_add(&expires_ms, expires_ms, node_now_ms(call->node)))
        expires_ms = INT64_MAX;
    enum err err = rdb_open(call->argv[3], &payload);
    if (err == ERR_UNSUPPORTED) {
        reply_error(call, "Bad data format: the value cannot be restored: %s", payload.unsupported);
        return;
    }
    if (!was_read(call, err)) return;
    payload.plain_streams = node_level(call->node) < LEVEL_STREAM_CLAIMS;
    if (!restore(call, &payload, expires_ms)) return;
    if (expires_ms == 0 || expires_ms > call_expiry_ms(call))
        call_notify(call, NOTIFY_GENERIC, "restore", call->argv[1]);
    reply_ok(call);
}

/* ---- small collections as they are stored, for a restore of a backup: modules/restore/fill_direct.c ---- */

static bool type_argument(struct call *call, uint8_t *type_out)
{
    int64_t type;
    if (!bounded_argument(call, call->argv[2], 0, TYPE_COUNT - 1, NULL, &type)) return false;
    *type_out = (uint8_t)type;
    if (!type_is_collection(*type_out)) reply_syntax_error(call);
    return type_is_collection(*type_out);
}

/* key type: its bytes; none if it has another type. */
static void run_stored_get(struct call *call)
{
    struct value value;
    uint8_t type;
    if (!type_argument(call, &type)) return;
    enum err found = call_get_any(call, call->argv[1], &value);
    if (found == ERR_NOT_FOUND) answer_null(&call->answer);
    if (found == OK)
        answer_bytes(&call->answer, value.flags == type ? value.bytes : bytes_of("", 0));
}

/* key type bytes expires-ms */
static void run_stored_put(struct call *call)
{
    struct value value = {.bytes = call->argv[3]};
    if (type_argument(call, &value.flags) && value_fits(call, value.bytes.size) &&
        bounded_argument(call, call->argv[4], 0, INT64_MAX, NULL, &value.expires_ms) &&
        call_put_value(call, call->argv[1], &value))
        reply_ok(call);
}

const struct command commands_dump[] = {
    {"dump", 2, COMMAND_READ, ONE_KEY(READ), run_dump, "key", "2.6.0", "O(size of the value)",
        "Serialize the value of a key in Redis' format"},
    {"restore", -4, COMMAND_WRITE, ONE_KEY(OVERWRITE), run_restore,
        "key ttl-ms dump [REPLACE] [ABSTTL] [IDLETIME seconds|FREQ count]", "2.6.0",
        "O(size of the value)", "Create a key from a payload of DUMP",
        .categories = "@keyspace @write @slow @dangerous"},
    {"stored|get", 3, COMMAND_READ | COMMAND_VERSIONED, ONE_KEY(READ), run_stored_get, "", "1.0.0",
        "O(1)", "Get a small collection as it is stored", .permitted_as = "get",
        .categories = "@keyspace @read"},
    {"stored|put", 5, COMMAND_WRITE | COMMAND_VERSIONED, ONE_KEY(READ_WRITE), run_stored_put, "",
        "1.0.0", "O(1)", "Set a small collection as it was stored", .permitted_as = "set",
        .categories = "@keyspace @write"},
    {.name = NULL},
};

#include "commands/elements.h"
#include "commands/expiry.h"
#include "commands/families.h"
#include "exec/call/refuse.h"

/* The commands of hashes that name their fields as FIELDS numfields field...: those about expiry, and HGETDEL.
 *
 * Redis and Valkey came to them apart, and find fault in other words and in another order. These are Valkey's. Only
 * Redis takes options behind the fields, too. */

/* What a field is answered in place of its time, or of 1 for "done". */
enum { NO_FIELD = -2, NO_EXPIRY = -1, CONDITION_UNMET = 0, DELETED = 2 };

/* The layout keeps an expiry as a double, which is exact up to here: the year 287396. */
static const int64_t expires_ms_max = INT64_C(1) << 53;

/* ---- arguments ---- */

struct fields {
    uint32_t first, end; /* among the arguments */
    struct set_request request; /* the options, of either kind */
};

static bool refuse_number(struct call *call)
{
    return refuse(
        call, "numfields should be greater than 0 and match the provided number of fields");
}

/* `allowed` are set_options; 0: the options are those of EXPIRE. */
static bool parse_options(
    struct call *call, uint32_t from, uint32_t end, uint32_t allowed, struct fields *fields)
{
    return allowed != 0 ? parse_set_options(call, from, end, allowed, &fields->request)
                        : parse_expire_options(call, from, end, &fields->request.options);
}

/* Options that begin at `from`, and fields of `width` arguments each. */
static bool parse_fields(
    struct call *call, uint32_t from, uint32_t width, uint32_t allowed, struct fields *fields_out)
{
    int64_t count;
    size_t mark = answer_size(&call->answer);
    uint32_t word = from;
    while (word + 1 < call->argc && !argument_is(call->argv[word], "fields"))
        word++;
    if (word + 1 >= call->argc) return refuse_number(call);
    *fields_out = (struct fields){.first = word + 2};
    if (!parse_options(call, from, word, allowed, fields_out)) return false;
    if (!integer_argument(call, call->argv[word + 1], &count)) return false;
    if (count < 1 || count > (call->argc - fields_out->first) / width) return refuse_number(call);
    fields_out->end = fields_out->first + (uint32_t)count * width;
    if (parse_options(call, fields_out->end, call->argc, allowed, fields_out)) return true;
    answer_back(&call->answer, mark);
    return refuse_number(call);
}

/* In a command without options the fields are all arguments from here on. */
enum { PLAIN_FIRST = 4 };

/* Opens the hash of such a command, and begins its answer. */
static struct collection *open_plain(struct call *call)
{
    int64_t count;
    bool has_word = argument_is(call->argv[PLAIN_FIRST - 2], "fields");
    if (has_word && !integer_argument(call, call->argv[PLAIN_FIRST - 1], &count)) return NULL;
    if (!has_word || count != call->argc - PLAIN_FIRST) {
        (void)(!has_word || command_has(call->command, COMMAND_READ) ? refuse_syntax(call)
                                                                     : refuse_number(call));
        return NULL;
    }
    struct collection *hash = call_open(call, call->argv[1], TYPE_HASH);
    if (hash != NULL) answer_array(&call->answer, (uint64_t)count);
    return hash;
}

/* Unlike that of a string, the amount may be 0. The result is not. */
static bool time_argument(
    struct call *call, struct bytes amount, uint32_t unit, int64_t *expires_ms_out)
{
    if (bytes_equal(amount, bytes_of_text("0"))) {
        *expires_ms_out = (unit & EXPIRY_ABSOLUTE) != 0 ? 1 : node_now_ms(call->node);
        return true;
    }
    if (!expiry_argument(call, amount, unit, expires_ms_out)) return false;
    if (*expires_ms_out > expires_ms_max) *expires_ms_out = expires_ms_max;
    return true;
}

/* 0 if the request has no expiry. */
static bool requested_time(struct call *call, struct set_request request, int64_t *expires_ms_out)
{
    *expires_ms_out = 0;
    return (request.options & SET_EXPIRES) == 0 ||
        time_argument(call, request.expiry, expiry_unit(request.options), expires_ms_out);
}

/* ---- setting ---- */

/* Stores the field with this expiry. False: that is past, and the field is removed. */
static bool put_until(
    struct call *call, struct collection *hash, struct element field, int64_t expires_ms)
{
    if (expires_ms != 0 && expires_ms <= call_expiry_ms(call)) {
        (void)collection_remove(hash, field.member);
        call->host->fields_expired++;
        return false;
    }
    field.expires_ms = expires_ms;
    (void)collection_put(hash, &field);
    return true;
}

/* What put_until() has done to the hash. */
static void notify_until(struct call *call, const struct collection *hash, int64_t expires_ms)
{
    bool past = expires_ms <= call_expiry_ms(call);
    call_notify_changed(call, hash, NOTIFY_HASH,
        expires_ms == 0 ? "hpersist"
            : past      ? "hexpired"
                        : "hexpire");
}

static void run_hexpire(struct call *call)
{
    uint32_t unit = call->command->variant;
    struct fields fields;
    struct element field;
    int64_t when;
    if (!parse_fields(call, 3, 1, 0, &fields)) return;
    if (!time_argument(call, call->argv[2], unit, &when)) return;
    struct collection *hash = call_open(call, call->argv[1], TYPE_HASH);
    if (hash == NULL) return;
    answer_array(&call->answer, fields.end - fields.first);
    for (uint32_t i = fields.first; i < fields.end; i++) {
        if (!collection_find(hash, call->argv[i], &field)) {
            answer_integer(&call->answer, NO_FIELD);
        } else if (!expire_allowed(fields.request.options, field.expires_ms, when)) {
            answer_integer(&call->answer, CONDITION_UNMET);
        } else {
            answer_integer(&call->answer, put_until(call, hash, field, when) ? 1 : DELETED);
        }
    }
    notify_until(call, hash, when);
}

static void run_hpersist(struct call *call)
{
    struct element field;
    struct collection *hash = open_plain(call);
    for (uint32_t i = PLAIN_FIRST; hash != NULL && i < call->argc; i++) {
        if (!collection_find(hash, call->argv[i], &field)) {
            answer_integer(&call->answer, NO_FIELD);
        } else {
            answer_integer(
                &call->answer, field.expires_ms == 0 ? NO_EXPIRY : put_until(call, hash, field, 0));
        }
    }
    if (hash != NULL) notify_until(call, hash, 0);
}

/* FNX: none of the fields is there; FXX: all are. */
static bool fields_allow(struct call *call, struct collection *hash, const struct fields *fields)
{
    bool wanted = (fields->request.options & SET_FXX) != 0;
    if ((fields->request.options & (SET_FNX | SET_FXX)) == 0) return true;
    for (uint32_t i = fields->first; i < fields->end; i += 2) {
        if (collection_find(hash, call->argv[i], NULL) != wanted) return false;
    }
    return true;
}

static void run_hsetex(struct call *call)
{
    enum { ALLOWED = SET_NX | SET_XX | SET_FNX | SET_FXX | SET_KEEPTTL | SET_EXPIRES };
    struct fields fields;
    int64_t when;
    if (!parse_fields(call, 2, 2, ALLOWED, &fields)) return;
    struct collection *hash = call_open(call, call->argv[1], TYPE_HASH);
    if (hash == NULL) return;
    uint32_t options = fields.request.options;
    bool allowed = (options & (collection_count(hash) > 0 ? SET_NX : SET_XX)) == 0;
    if (allowed && !requested_time(call, fields.request, &when)) return;
    if (!allowed || !fields_allow(call, hash, &fields)) {
        answer_integer(&call->answer, 0);
        return;
    }
    for (uint32_t i = fields.first; i < fields.end; i += 2) {
        struct element old, field = {.member = call->argv[i], .value = call->argv[i + 1]};
        bool keeps = (options & SET_KEEPTTL) != 0 && collection_find(hash, field.member, &old);
        (void)put_until(call, hash, field, keeps ? old.expires_ms : when);
    }
    call_notify_changed(call, hash, NOTIFY_HASH, "hset");
    if (when != 0) call_notify_changed(call, hash, NOTIFY_HASH, "hexpire");
    if (when != 0 && when <= call_expiry_ms(call)) notify_until(call, hash, when);
    answer_integer(&call->answer, 1);
}

/* ---- getting ---- */

static void run_hgetex(struct call *call)
{
    struct fields fields;
    struct element field;
    size_t mark = answer_size(&call->answer);
    int64_t when;
    if (!parse_fields(call, 2, 1, SET_PERSIST | SET_EXPIRES, &fields)) return;
    struct collection *hash = call_open(call, call->argv[1], TYPE_HASH);
    if (hash == NULL || !requested_time(call, fields.request, &when)) return;
    answer_array(&call->answer, fields.end - fields.first);
    for (uint32_t i = fields.first; i < fields.end && !call_too_long(call, mark); i++) {
        bool found = reply_field(call, hash, call->argv[i], &field);
        if (found && fields.request.options != 0 && field.expires_ms != when)
            (void)put_until(call, hash, field, when);
    }
    notify_until(call, hash, when);
}

static void run_hgetdel(struct call *call)
{
    struct element field;
    size_t mark = answer_size(&call->answer);
    struct collection *hash = open_plain(call);
    if (hash == NULL) return;
    for (uint32_t i = PLAIN_FIRST; i < call->argc && !call_too_long(call, mark); i++) {
        if (reply_field(call, hash, call->argv[i], &field))
            (void)collection_remove(hash, field.member);
    }
    call_notify_changed(call, hash, NOTIFY_HASH, "hdel");
}

/* Seconds are rounded to the nearest. */
static void run_httl(struct call *call)
{
    uint32_t unit = call->command->variant;
    struct element field;
    int64_t base = (unit & EXPIRY_ABSOLUTE) != 0 ? 0 : node_now_ms(call->node);
    struct collection *hash = open_plain(call);
    for (uint32_t i = PLAIN_FIRST; hash != NULL && i < call->argc; i++) {
        if (!collection_find(hash, call->argv[i], &field)) {
            answer_integer(&call->answer, NO_FIELD);
        } else if (field.expires_ms == 0) {
            answer_integer(&call->answer, NO_EXPIRY);
        } else {
            int64_t left_ms = field.expires_ms > base ? field.expires_ms - base : 0;
            answer_integer(
                &call->answer, (unit & EXPIRY_SECONDS) != 0 ? (left_ms + 500) / 1000 : left_ms);
        }
    }
}

#define EACH "O(log N) for each field"

const struct command commands_field_expiry[] = {
    {"hexpire", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hexpire,
        "key seconds [NX|XX|GT|LT] FIELDS count field...", "7.4.0", EACH,
        "Set the time to live of fields in seconds", .variant = EXPIRY_SECONDS},
    {"hexpireat", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hexpire,
        "key time [NX|XX|GT|LT] FIELDS count field...", "7.4.0", EACH,
        "Set the expiration of fields as a UNIX timestamp",
        .variant = EXPIRY_SECONDS | EXPIRY_ABSOLUTE},
    {"hexpiretime", -5, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_httl,
        "key FIELDS count field...", "7.4.0", EACH,
        "Get the expiration of fields as a UNIX timestamp",
        .variant = EXPIRY_SECONDS | EXPIRY_ABSOLUTE},
    {"hgetdel", -5, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES,
        ONE_KEY(READ_DELETE), run_hgetdel, "key FIELDS count field...", "8.0.0", EACH,
        "Get the values of fields and delete them", .kind = KIND_EDIT},
    {"hgetex", -5, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ_WRITE), run_hgetex,
        "key [EX seconds|PX ms|EXAT time|PXAT time-ms|PERSIST] FIELDS count field...", "8.0.0",
        EACH, "Get the values of fields and optionally set their expiration"},
    {"hpersist", -5, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hpersist,
        "key FIELDS count field...", "7.4.0", EACH, "Remove the expiration of fields"},
    {"hpexpire", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hexpire,
        "key ms [NX|XX|GT|LT] FIELDS count field...", "7.4.0", EACH,
        "Set the time to live of fields in milliseconds"},
    {"hpexpireat", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_hexpire,
        "key time-ms [NX|XX|GT|LT] FIELDS count field...", "7.4.0", EACH,
        "Set the expiration of fields as a UNIX timestamp in milliseconds",
        .variant = EXPIRY_ABSOLUTE},
    {"hpexpiretime", -5, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_httl,
        "key FIELDS count field...", "7.4.0", EACH,
        "Get the expiration of fields as a UNIX timestamp in milliseconds",
        .variant = EXPIRY_ABSOLUTE},
    {"hpttl", -5, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_httl,
        "key FIELDS count field...", "7.4.0", EACH,
        "Get the time to live of fields in milliseconds"},
    {"hsetex", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(INSERT), run_hsetex,
        "key [NX|XX] [FNX|FXX] [EX seconds|PX ms|EXAT time|PXAT time-ms|KEEPTTL] FIELDS count "
        "(field value)...",
        "8.0.0", EACH, "Set the values of fields and optionally their expiration"},
    {"httl", -5, COMMAND_READ | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ), run_httl,
        "key FIELDS count field...", "7.4.0", EACH, "Get the time to live of fields in seconds",
        .variant = EXPIRY_SECONDS},
    {.name = NULL},
};

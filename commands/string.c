#include "base/hash.h"
#include "commands/expiry.h"
#include "commands/families.h"
#include "commands/increment.h"
#include "exec/call/refuse.h"
#include "exec/call/strings.h"
#include "modules/leaderless/commands.h"

/* Strings. Every command that changes a value looks it up in the pending view, computes the new
 * value or pages and stores that: what is logged is the result, never the operation. Values found by call_get()
 * stay where they are until the turn ends, so an old value may be copied into a new one. */

static void reply_value(struct call *call, enum err found, const struct value *value)
{
    if (found == OK) {
        answer_bytes(&call->answer, value->bytes);
    } else {
        answer_null(&call->answer);
    }
}

/* Stores the whole value of a key anew. `event`: what that is called. */
static bool put(
    struct call *call, const char *event, struct bytes key, struct bytes value, int64_t expires_ms)
{
    if (!call_put(call, key, value, expires_ms)) return false;
    call_notify(call, NOTIFY_STRING, event, key);
    return true;
}

static void run_get(struct call *call)
{
    struct value value;
    enum err found = call_get(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    reply_value(call, found, &value);
}

enum { DIGEST_SIZE = 16 };

/* Writes XXH3-64 of the string in hexadecimal, as Redis does. */
static void digest_of(struct bytes string, char text_out[DIGEST_SIZE + 1])
{
    uint8_t hash[DIGEST_SIZE / 2];
    store_u64_be(hash, hash64(0, string));
    bytes_hex(bytes_of(hash, sizeof hash), text_out);
}

/* Whether the comparison among `options` holds for a string; NULL is a missing key, which equals nothing. A malformed
 * digest gives false, after an error reply. */
static bool comparison_holds(
    struct call *call, uint32_t options, struct bytes operand, const struct value *string)
{
    bool wants_equal = (options & (SET_IFEQ | SET_IFDEQ)) != 0;
    char digest[DIGEST_SIZE + 1];
    if (string == NULL) return !wants_equal;
    if ((options & (SET_IFEQ | SET_IFNE)) != 0)
        return bytes_equal(string->bytes, operand) == wants_equal;
    if (operand.size != DIGEST_SIZE)
        return refuse(call, "must be exactly 16 hexadecimal characters");
    digest_of(string->bytes, digest);
    return argument_is(operand, digest) == wants_equal;
}

static void run_digest(struct call *call)
{
    struct value value;
    char digest[DIGEST_SIZE + 1];
    enum err found = call_get(call, call->argv[1], &value);
    if (found == ERR_NOT_FOUND) answer_null(&call->answer);
    if (found != OK) return;
    digest_of(value.bytes, digest);
    answer_text(&call->answer, digest);
}

static void run_set(struct call *call)
{
    enum { NEEDS_STRING = SET_GET | SET_COMPARES };
    enum { READS = SET_NX | SET_XX | SET_KEEPTTL | NEEDS_STRING, ALLOWED = READS | SET_EXPIRES };
    struct set_request request = {0};
    struct value old;
    int64_t expires_ms = 0;
    enum err found = ERR_NOT_FOUND;
    if (call->argc > 3 && !parse_set_options(call, 3, call->argc, ALLOWED, &request)) return;
    if ((request.options & SET_EXPIRES) != 0 &&
        !expiry_argument(call, request.expiry, expiry_unit(request.options), &expires_ms)) {
        return;
    }
    bool refused = false;
    if ((request.options & READS) != 0) {
        bool of_string = (request.options & NEEDS_STRING) != 0;
        found = (of_string ? call_get : call_get_any)(call, call->argv[1], &old);
        if (found == ERR_REPLIED) return;
        if ((request.options & SET_GET) != 0) count_lookup(call, call->argv[1], found);
        refused = (request.options & (found == OK ? SET_NX : SET_XX)) != 0;
        if ((request.options & SET_COMPARES) != 0) {
            refused = !comparison_holds(
                call, request.options, call->argv[request.operand_at], found == OK ? &old : NULL);
            if (call->answer.error != ANSWER_SOUND) return;
        }
    }
    if (refused) {
        if ((request.options & SET_GET) != 0) {
            reply_value(call, found, &old);
        } else {
            answer_null(&call->answer);
        }
        return;
    }
    if ((request.options & SET_KEEPTTL) != 0 && found == OK) expires_ms = old.expires_ms;
    if (!put(call, "set", call->argv[1], call->argv[2], expires_ms)) return;
    if ((request.options & SET_EXPIRES) != 0)
        call_notify(call, NOTIFY_GENERIC, "expire", call->argv[1]);
    if ((request.options & SET_GET) != 0) {
        reply_value(call, found, &old);
    } else {
        reply_ok(call);
    }
}

static void run_setnx(struct call *call)
{
    struct value old;
    enum err found = call_get_header(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND && !put(call, "set", call->argv[1], call->argv[2], 0)) return;
    answer_integer(&call->answer, found == ERR_NOT_FOUND);
}

static void run_setex(struct call *call)
{
    int64_t expires_ms;
    if (!expiry_argument(call, call->argv[2], call->command->variant, &expires_ms)) return;
    if (!put(call, "set", call->argv[1], call->argv[3], expires_ms)) return;
    call_notify(call, NOTIFY_GENERIC, "expire", call->argv[1]);
    reply_ok(call);
}

static void run_getset(struct call *call)
{
    struct value old;
    enum err found = call_get(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    count_lookup(call, call->argv[1], found);
    if (!put(call, "set", call->argv[1], call->argv[2], 0)) return;
    reply_value(call, found, &old);
}

static void run_getdel(struct call *call)
{
    struct value old;
    enum err found = call_get(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    count_lookup(call, call->argv[1], found);
    if (found == OK && !call_delete(call, call->argv[1])) return;
    if (found == OK) call_notify(call, NOTIFY_GENERIC, "del", call->argv[1]);
    reply_value(call, found, &old);
}

/* Deletes the key of argument 1 if `wanted`, and replies whether it has. */
static void delete_if(struct call *call, bool wanted)
{
    if (call->answer.error != ANSWER_SOUND || (wanted && !call_delete(call, call->argv[1]))) return;
    if (wanted) call_notify(call, NOTIFY_GENERIC, "del", call->argv[1]);
    answer_integer(&call->answer, wanted);
}

static void run_delifeq(struct call *call)
{
    struct value old;
    enum err found = call_get(call, call->argv[1], &old);
    delete_if(call, found == OK && bytes_equal(old.bytes, call->argv[2]));
}

/* As Redis, it looks at the condition only if the key exists. */
static void run_delex(struct call *call)
{
    static const char *const conditions[] = {
        "ifeq", "ifne", "ifdeq", "ifdne", NULL}; /* as the bits */
    struct value old;
    if (call->argc != 2 && call->argc != 4) {
        reply_wrong_arity(call);
        return;
    }
    enum err found = call_get_any(call, call->argv[1], &old);
    if (found != OK || call->argc == 2) {
        delete_if(call, found == OK);
        return;
    }
    int index = argument_index(call->argv[2], conditions);
    if (!call_read_whole(call, call->argv[1], &old)) return;
    if (old.flags != TYPE_STRING) {
        (void)refuse(call, "Key should be of string type if conditions are specified");
    } else if (index < 0) {
        (void)refuse(call, "Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
    } else {
        delete_if(call, comparison_holds(call, (uint32_t)SET_IFEQ << index, call->argv[3], &old));
    }
}

static void run_getex(struct call *call)
{
    struct set_request request = {0};
    struct value value;
    int64_t expires_ms = 0;
    if (!parse_set_options(call, 2, call->argc, SET_PERSIST | SET_EXPIRES, &request)) return;
    bool expires = (request.options & SET_EXPIRES) != 0;
    if (expires && !integer_argument(call, request.expiry, &expires_ms)) return;
    enum err found = call_get(call, call->argv[1], &value);
    if (found == ERR_REPLIED) return;
    count_lookup(call, call->argv[1], found);
    if (found == ERR_NOT_FOUND) {
        answer_null(&call->answer);
        return;
    }
    if (expires &&
        !expiry_argument(call, request.expiry, expiry_unit(request.options), &expires_ms)) {
        return;
    }
    if (expires && expires_ms <= call_expiry_ms(call)) {
        if (!expire_now(call)) return;
    } else if (expires || ((request.options & SET_PERSIST) != 0 && value.expires_ms != 0)) {
        struct value stored;
        if (call_get_header(call, call->argv[1], &stored) != OK) return;
        if (!call_set_expiry(call, call->argv[1], &stored, expires_ms)) return;
        call_notify(call, NOTIFY_GENERIC, expires ? "expire" : "persist", call->argv[1]);
    }
    reply_value(call, OK, &value);
}

static void run_mget(struct call *call)
{
    size_t mark = answer_size(&call->answer);
    answer_array(&call->answer, call->argc - 1);
    for (uint32_t i = 1; i < call->argc; i++) {
        struct value value;
        enum err found = call_get_any(call, call->argv[i], &value);
        if (found == ERR_REPLIED) {
            /* an error amid an array is no reply: it becomes the whole one */
            answer_back(&call->answer, mark);
            answer_error(
                &call->answer, ANSWER_DAMAGED, "a stored value is damaged: it fails its checksum");
            return;
        }
        if (found == OK && !call_read_whole(call, call->argv[i], &value)) {
            call_refuse_long(call, mark); /* unless the work has an error for that place */
            return;
        }
        reply_value(
            call, found == OK && value.flags != TYPE_STRING ? ERR_NOT_FOUND : found, &value);
        if (call_too_long(call, mark)) return; /* the dispatcher says so */
    }
}

/* Stores the pairs of keys and values from argument `first` to before `end`. False: NX or XX has failed and 0 is
 * answered, or an error is. */
static bool put_pairs(
    struct call *call, uint32_t first, uint32_t end, uint32_t options, int64_t expires_ms)
{
    struct value old;
    /* also for KEEPTTL: a damaged value must be found before the first write */
    for (uint32_t i = first; (options & (SET_NX | SET_XX | SET_KEEPTTL)) != 0 && i < end; i += 2) {
        enum err found = call_get_header(call, call->argv[i], &old);
        if (found == ERR_REPLIED) return false;
        if ((options & (found == OK ? SET_NX : SET_XX)) != 0) {
            answer_integer(&call->answer, 0);
            return false;
        }
    }
    for (uint32_t i = first; i < end; i += 2) {
        if ((options & SET_KEEPTTL) != 0) {
            enum err found = call_get_header(call, call->argv[i], &old);
            if (found == ERR_REPLIED) return false;
            expires_ms = found == OK ? old.expires_ms : 0;
        }
        if (!put(call, "set", call->argv[i], call->argv[i + 1], expires_ms)) return false;
        if ((options & SET_EXPIRES) != 0)
            call_notify(call, NOTIFY_GENERIC, "expire", call->argv[i]);
    }
    return true;
}

/* MSETNX has the variant SET_NX. */
static void run_mset(struct call *call)
{
    if (call->argc % 2 == 0) {
        reply_wrong_arity(call);
    } else if (call->command->variant == SET_NX) {
        if (put_pairs(call, 1, call->argc, SET_NX, 0)) answer_integer(&call->answer, 1);
    } else if (put_pairs(call, 1, call->argc, 0, 0)) {
        reply_ok(call);
    }
}

static void run_msetex(struct call *call)
{
    enum { ALLOWED = SET_NX | SET_XX | SET_KEEPTTL | SET_EXPIRES };
    struct set_request request = {0};
    int64_t count, expires_ms = 0;
    if (!bounded_argument(
            call, call->argv[1], 1, INT32_MAX, "invalid numkeys value or out of range", &count))
        return;
    if (count > (call->argc - 2) / 2) {
        reply_syntax_error(call);
        return;
    }
    uint32_t end = 2 + 2 * (uint32_t)count;
    if (!parse_set_options(call, end, call->argc, ALLOWED, &request)) return;
    if ((request.options & SET_EXPIRES) != 0 &&
        !expiry_argument(call, request.expiry, expiry_unit(request.options), &expires_ms))
        return;
    if (put_pairs(call, 2, end, request.options, expires_ms)) answer_integer(&call->answer, 1);
}

static void write_at(struct string *string, const char *event, uint64_t offset, struct bytes bytes)
{
    if (!string_edit(string, event, offset + bytes.size)) return;
    string_write(string, offset, bytes);
    answer_integer(&string->call->answer, (int64_t)string->size);
}

static void run_append(struct call *call)
{
    struct string string;
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    write_at(&string, "append", string.size, call->argv[2]);
}

static void run_strlen(struct call *call)
{
    uint64_t size;
    if (string_size_of(call, call->argv[1], &size)) answer_integer(&call->answer, (int64_t)size);
}

static void run_getrange(struct call *call)
{
    struct string string;
    int64_t start, end;
    if (!integer_argument(call, call->argv[2], &start)) return;
    if (!integer_argument(call, call->argv[3], &end)) return;
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    int64_t size = (int64_t)string.size;
    bool none = start < 0 && end < 0 && start > end;
    if (start < 0) start = start < -size ? 0 : start + size;
    if (end < 0) end = end < -size ? 0 : end + size;
    if (end >= size) end = size - 1;
    if (none || size == 0 || start > end) {
        answer_bytes(&call->answer, bytes_of("", 0));
    } else {
        struct bytes range = string_read(&string, (uint64_t)start, (size_t)(end - start + 1), NULL);
        if (range.size > 0) answer_bytes(&call->answer, range);
    }
}

static void run_setrange(struct call *call)
{
    struct string string;
    struct bytes patch = call->argv[3];
    int64_t offset;
    if (!integer_argument(call, call->argv[2], &offset)) return;
    if (offset < 0) {
        reply_error(call, "offset is out of range");
        return;
    }
    if (string_open(call, call->argv[1], &string) == ERR_REPLIED) return;
    if (patch.size == 0) {
        answer_integer(&call->answer, (int64_t)string.size);
    } else {
        write_at(&string, "setrange", (uint64_t)offset, patch);
    }
}

static void add_integer(struct call *call, int64_t amount)
{
    struct value old;
    char text[INTEGER_TEXT_MAX];
    int64_t number = 0;
    if (gossip_adds(call, call->argv[1], amount)) return;
    enum err found = call_get_or_empty(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    if (found == OK && !integer_argument(call, old.bytes, &number)) return;
    struct bytes sum = increment_integer(call, &number, amount, text);
    if (sum.size == 0 || !put(call, "incrby", call->argv[1], sum, old.expires_ms)) return;
    answer_integer(&call->answer, number);
}

enum { DECREMENT = 1 }; /* the variant of DECR and DECRBY */

static void run_incr(struct call *call)
{
    int64_t amount = 1;
    bool decrements = call->command->variant == DECREMENT;
    if (call->argc == 3 && !integer_argument(call, call->argv[2], &amount)) return;
    if (decrements && amount == INT64_MIN) {
        reply_error(call, "decrement would overflow");
        return;
    }
    add_integer(call, decrements ? -amount : amount);
}

static void run_incrbyfloat(struct call *call)
{
    struct value old;
    char text[FLOAT_TEXT_MAX];
    long double number = 0, amount;
    enum err found = call_get_or_empty(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    if (found == OK && !float_argument(call, old.bytes, &number)) return;
    if (!float_argument(call, call->argv[2], &amount)) return;
    struct bytes sum = increment_float(call, number, amount, text);
    if (sum.size == 0 || !put(call, "incrbyfloat", call->argv[1], sum, old.expires_ms)) return;
    answer_bytes(&call->answer, sum);
}

/* SET returns the old value only with the option GET. */
static bool find_set_key(const struct command *command, struct key_list *keys)
{
    (void)command;
    if (!arguments_have(keys->argc, keys->argv, 3, "get")) keys->runs[0].access = ACCESS_OVERWRITE;
    return true;
}

const struct command commands_string[] = {
    {"append", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(INSERT), run_append, "key value", "2.0.0",
        "O(size of the new value)", "Append a value to a key"},
    {"decr", 2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_incr, "key", "1.0.0", "O(1)",
        "Decrement the integer value of a key by one", .variant = DECREMENT},
    {"decrby", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_incr, "key amount",
        "1.0.0", "O(1)", "Decrement the integer value of a key by the given number",
        .variant = DECREMENT},
    {"delex", -2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(WRITE), run_delex,
        "key [IFEQ value|IFNE value|IFDEQ digest|IFDNE digest]", "8.4.0", "O(size of the value)",
        "Delete a key, depending on its value or the digest of its value"},
    {"delifeq", 3, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(WRITE), run_delifeq,
        "key value", "9.0.0", "O(size of the value)", "Delete a key if it has the given value"},
    {"digest", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_digest, "key", "8.4.0",
        "O(size of the value)", "Get the XXH3 hash of the value of a key"},
    {"get", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(READ), run_get, "key", "1.0.0", "O(1)",
        "Get the value of a key"},
    {"getdel", 2, COMMAND_WRITE | COMMAND_FAST | COMMAND_REMOVES, ONE_KEY(READ_DELETE), run_getdel,
        "key", "6.2.0", "O(1)", "Get the value of a key and delete the key"},
    {"getex", -2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_getex,
        "key [EX seconds|PX ms|EXAT time|PXAT time-ms|PERSIST]", "6.2.0", "O(size of the value)",
        "Get the value of a key and optionally set its expiration"},
    {"getrange", 4, COMMAND_READ, ONE_KEY(READ), run_getrange, "key first last", "2.4.0",
        "O(size of the part)", "Get a substring of the string stored at a key"},
    {"getset", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_getset, "key value",
        "1.0.0", "O(1)", "Set the string value of a key and return its old value"},
    {"incr", 2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_incr, "key", "1.0.0", "O(1)",
        "Increment the integer value of a key by one"},
    {"incrby", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_incr, "key amount",
        "1.0.0", "O(1)", "Increment the integer value of a key by the given amount"},
    {"incrbyfloat", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_incrbyfloat,
        "key increment", "2.6.0", "O(1)", "Increment the float value of a key by the given amount"},
    {"mget", -2, COMMAND_READ | COMMAND_FAST | COMMAND_SPREADS, SPECS(KEY_RANGE(1, -1, READ)),
        run_mget, "key...", "1.0.0", "O(N) where N is the number of keys",
        "Get the values of all the given keys"},
    {"mset", -3, COMMAND_WRITE | COMMAND_SPREADS, SPECS(KEY_PAIRS(1, OVERWRITE)), run_mset,
        "(key value)...", "1.0.1", "O(N) where N is the number of keys",
        "Set the values of several keys"},
    {"msetex", -4, COMMAND_WRITE,
        SPECS(SPEC(KEY, OVERWRITE, .search = SEARCH_COUNTED, .first = 1, .step = 2)), run_msetex,
        "key-count (key value)... [NX|XX] [EX seconds|PX ms|EXAT time|PXAT time-ms|KEEPTTL]",
        "8.4.0", "O(N) where N is the number of keys",
        "Set the values of several keys, with one expiration"},
    {"msetnx", -3, COMMAND_WRITE, SPECS(KEY_PAIRS(1, CREATE)), run_mset, "(key value)...", "1.0.1",
        "O(N) where N is the number of keys",
        "Set the values of several keys, only if none of them exists", .variant = SET_NX,
        .kind = KIND_HEADER},
    {"psetex", 4, COMMAND_WRITE, ONE_KEY(OVERWRITE), run_setex, "key ms value", "2.6.0", "O(1)",
        "Set the value and expiration in milliseconds of a key"},
    {"set", -3, COMMAND_WRITE, ONE_KEY(READ_WRITE), run_set,
        "key value [NX|XX|IFEQ value|IFNE value|IFDEQ digest|IFDNE digest] [GET] "
        "[EX seconds|PX ms|EXAT time|PXAT time-ms|KEEPTTL]",
        "1.0.0", "O(1)", "Set the string value of a key", .find_keys = find_set_key},
    {"setex", 4, COMMAND_WRITE, ONE_KEY(OVERWRITE), run_setex, "key seconds value", "2.0.0", "O(1)",
        "Set the value and expiration of a key", .variant = EXPIRY_SECONDS},
    {"setnx", 3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(CREATE), run_setnx, "key value", "1.0.0",
        "O(1)", "Set the value of a key, only if the key does not exist", .kind = KIND_HEADER},
    {"setrange", 4, COMMAND_WRITE, ONE_KEY(WRITE), run_setrange, "key offset value", "2.2.0",
        "O(size of the new value)", "Overwrite a part of a string"},
    {"strlen", 2, COMMAND_READ | COMMAND_FAST, ONE_KEY(METADATA), run_strlen, "key", "2.2.0",
        "O(1)", "Get the length of the value stored in a key", .kind = KIND_HEADER},
    {"substr", 4, COMMAND_READ, ONE_KEY(READ), run_getrange, "key first last", "1.0.0",
        "O(size of the part)", "Get a substring of the string stored at a key"},
    {.name = NULL},
};

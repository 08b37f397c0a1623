#include <float.h>
#include <math.h>
#include <stdckdint.h>

#include "base/decimal.h"
#include "commands/expiry.h"
#include "commands/families.h"
#include "commands/increment.h"
#include "exec/call/refuse.h"

/* INCREX: an increment within bounds, which may also set the key's expiry. An increment that would leave the bounds
 * changes nothing, unless SATURATE stops it at the bound. Errors are found in the order of Redis 8.8. */

enum { LOWER, UPPER, BOUNDS };

struct increx {
    enum { BY_ONE, BY_INTEGER, BY_FLOAT } by;
    int64_t integer, integer_bounds[BOUNDS];
    long double real, real_bounds[BOUNDS];
    const struct bytes *bounds[BOUNDS]; /* among the arguments; NULL: not given */
    bool saturates;
    bool keeps_expiry; /* ENX: only a key without an expiry gets the new one */
    struct set_request lifetime;
    int64_t expires_ms; /* the new expiry; 0: none is given */
};

/* ---- arguments ---- */

static bool parse_amount(struct call *call, struct bytes amount, struct increx *request)
{
    if (request->by == BY_INTEGER) {
        return bytes_integer(amount, &request->integer) ||
            refuse(call, "Increment is not an integer or out of range");
    }
    if (!float_of(amount, &request->real)) return refuse(call, "Increment is not a valid float");
    return !isinf(request->real) || refuse(call, "BYFLOAT increment cannot be Infinity");
}

/* Takes the option at *index, which is moved to the last of its arguments. No option may be repeated. */
static bool parse_option(struct call *call, uint32_t *index, struct increx *request)
{
    static const char *const amounts[] = {"byint", "byfloat", NULL};
    static const char *const bounds[] = {"lbound", "ubound", NULL};
    struct bytes option = call->argv[*index];
    bool more = *index + 1 < call->argc;
    int amount = argument_index(option, amounts), bound = argument_index(option, bounds);
    if (amount >= 0 && more && request->by == BY_ONE) {
        request->by = amount == 0 ? BY_INTEGER : BY_FLOAT;
        return parse_amount(call, call->argv[++*index], request);
    }
    if (bound >= 0 && more && request->bounds[bound] == NULL) {
        request->bounds[bound] = &call->argv[++*index];
    } else if (argument_is(option, "saturate") && !request->saturates) {
        request->saturates = true;
    } else if (argument_is(option, "enx") && !request->keeps_expiry &&
        request->lifetime.options != SET_PERSIST) {
        request->keeps_expiry = true;
    } else if (request->lifetime.options == 0) {
        uint32_t from = *index, allowed = SET_EXPIRES | (request->keeps_expiry ? 0 : SET_PERSIST);
        *index += more && !argument_is(option, "persist");
        return parse_set_options(call, from, *index + 1, allowed, &request->lifetime);
    } else {
        return refuse_syntax(call);
    }
    return true;
}

/* The bounds have the type of the increment, which may come after them. */
static bool parse_bounds(struct call *call, struct increx *request)
{
    bool real = request->by == BY_FLOAT;
    for (int i = LOWER; i < BOUNDS; i++) {
        const struct bytes *bound = request->bounds[i];
        if (bound == NULL ||
            (real ? float_of(*bound, &request->real_bounds[i])
                  : bytes_integer(*bound, &request->integer_bounds[i])))
            continue;
        return reply_error(call, "%s is not %s", i == LOWER ? "LBOUND" : "UBOUND",
            real ? "a valid float" : "an integer or out of range");
    }
    return (request->real_bounds[LOWER] <= request->real_bounds[UPPER] &&
               request->integer_bounds[LOWER] <= request->integer_bounds[UPPER]) ||
        refuse(call, "LBOUND can't be greater than UBOUND");
}

static bool parse_request(struct call *call, struct increx *request)
{
    for (uint32_t i = 2; i < call->argc; i++) {
        if (!parse_option(call, &i, request)) return false;
    }
    if (!parse_bounds(call, request)) return false;
    struct set_request lifetime = request->lifetime;
    if ((lifetime.options & SET_EXPIRES) == 0)
        return !request->keeps_expiry || refuse(call, "ENX flag requires an expiration");
    return expiry_argument(
        call, lifetime.expiry, expiry_unit(lifetime.options), &request->expires_ms);
}

/* ---- the increment; `old` is NULL for a missing key ---- */

/* Stores the sum with the expiry that the request asks for. False: an error reply was written. */
static bool store(
    struct call *call, const struct increx *request, const struct value *old, struct bytes sum)
{
    struct bytes key = call->argv[1];
    int64_t expires_ms = old != NULL ? old->expires_ms : 0;
    bool persists = request->lifetime.options == SET_PERSIST && expires_ms != 0;
    bool expires = request->expires_ms != 0 && (expires_ms == 0 || !request->keeps_expiry);
    if (expires || persists) expires_ms = request->expires_ms;
    if (expires && expires_ms <= call_expiry_ms(call)) return old == NULL || expire_now(call);
    if (!call_put(call, key, sum, expires_ms)) return false;
    call_notify(call, NOTIFY_STRING, request->by == BY_FLOAT ? "incrbyfloat" : "incrby", key);
    if (expires || persists) call_notify(call, NOTIFY_GENERIC, expires ? "expire" : "persist", key);
    return true;
}

static bool add_integer(struct call *call, const struct increx *request, const struct value *old)
{
    const int64_t *bounds = request->integer_bounds;
    char text[INTEGER_TEXT_MAX];
    int64_t number = 0, sum, applied = 0;
    if (old != NULL && !integer_argument(call, old->bytes, &number)) return false;
    bool overflows = ckd_add(&sum, number, request->integer);
    bool above = overflows ? request->integer > 0 : sum > bounds[UPPER];
    bool outside = overflows || above || sum < bounds[LOWER];
    if (outside) sum = request->saturates ? bounds[above ? UPPER : LOWER] : number;
    if (ckd_sub(&applied, sum, number)) return refuse(call, "applied increment would overflow");
    if ((!outside || request->saturates) &&
        !store(call, request, old, bytes_of(text, decimal_signed(sum, text))))
        return false;
    answer_array(&call->answer, 2);
    answer_integer(&call->answer, sum);
    answer_integer(&call->answer, applied);
    return true;
}

static bool add_float(struct call *call, const struct increx *request, const struct value *old)
{
    const long double *bounds = request->real_bounds;
    char text[FLOAT_TEXT_MAX];
    long double number = 0;
    if (old != NULL && !float_argument(call, old->bytes, &number)) return false;
    if (isinf(number)) return refuse(call, "value cannot be Infinity");
    long double sum = number + request->real;
    bool above = isinf(sum) ? sum > 0 : sum > bounds[UPPER];
    bool outside = isinf(sum) || above || sum < bounds[LOWER];
    if (outside) sum = request->saturates ? bounds[above ? UPPER : LOWER] : number;
    if (isinf(sum - number)) return refuse(call, "applied increment would be Infinity");
    struct bytes written = float_text(sum, text);
    if ((!outside || request->saturates) && !store(call, request, old, written)) return false;
    answer_array(&call->answer, 2);
    answer_real(&call->answer, written);
    answer_real(&call->answer, float_text(sum - number, text));
    return true;
}

static void run_increx(struct call *call)
{
    struct increx request = {.integer = 1,
        .integer_bounds = {INT64_MIN, INT64_MAX},
        .real_bounds = {-LDBL_MAX, LDBL_MAX}};
    struct value old;
    if (!parse_request(call, &request)) return;
    enum err found = call_get(call, call->argv[1], &old);
    if (found == ERR_REPLIED) return;
    (void)(request.by == BY_FLOAT ? add_float : add_integer)(
        call, &request, found == OK ? &old : NULL);
}

const struct command commands_increx[] = {
    {"increx", -2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_increx,
        "key [BYFLOAT increment|BYINT amount] [SATURATE] [LBOUND lower] [UBOUND upper] [EX "
        "seconds|PX ms|EXAT time|PXAT time-ms|PERSIST] [ENX]",
        "8.8.0", "O(1)", "Increment the number at a key within bounds, and set its expiration"},
    {.name = NULL},
};

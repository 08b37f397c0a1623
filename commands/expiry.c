#include "commands/expiry.h"
#include "exec/call/refuse.h"

bool expire_now(struct call *call)
{
    bool is_del = (call->host->notifies & NOTIFY_GENERIC) != 0;
    if (!call_delete(call, call->argv[1])) return false;
    call_notify(
        call, is_del ? NOTIFY_GENERIC : NOTIFY_EXPIRED, is_del ? "del" : "expired", call->argv[1]);
    call->host->keys_expired++;
    return true;
}

/* An option may be repeated, as Redis lets it be; two different ones of a kind may not stand together. A comparison
 * may not be repeated, as in Valkey. */
bool parse_set_options(
    struct call *call, uint32_t from, uint32_t end, uint32_t allowed, struct set_request *request)
{
    enum { LIFETIME = SET_KEEPTTL | SET_PERSIST | SET_EXPIRES };
    enum { CONDITION = SET_NX | SET_XX | SET_COMPARES };
    static const struct known {
        const char *word;
        uint32_t option, kind;
    } all[] = {
        {"nx", SET_NX, CONDITION},
        {"xx", SET_XX, CONDITION},
        {"ex", SET_EX, LIFETIME},
        {"px", SET_PX, LIFETIME},
        {"exat", SET_EXAT, LIFETIME},
        {"pxat", SET_PXAT, LIFETIME},
        {"keepttl", SET_KEEPTTL, LIFETIME},
        {"persist", SET_PERSIST, LIFETIME},
        {"get", SET_GET, SET_GET},
        {"fnx", SET_FNX, SET_FNX | SET_FXX},
        {"fxx", SET_FXX, SET_FNX | SET_FXX},
        {"ifeq", SET_IFEQ, CONDITION},
        {"ifne", SET_IFNE, CONDITION},
        {"ifdeq", SET_IFDEQ, CONDITION},
        {"ifdne", SET_IFDNE, CONDITION},
        {NULL, 0, 0},
    };
    for (uint32_t i = from; i < end; i++) {
        const struct known *known = all;
        while (known->word != NULL && !argument_is(call->argv[i], known->word))
            known++;
        bool amount = (known->option & SET_EXPIRES) != 0;
        if ((known->option & allowed) == 0 || (amount && i + 1 == end) ||
            (request->options & known->kind & ~known->option) != 0) {
            return refuse_syntax(call);
        }
        if (amount) {
            request->expiry = call->argv[++i];
        } else if ((known->option & SET_COMPARES) != 0) {
            if (i + 1 == end || request->operand_at != 0) return refuse_syntax(call);
            request->operand_at = ++i;
        }
        request->options |= known->option;
    }
    return true;
}

uint32_t expiry_unit(uint32_t options)
{
    uint32_t unit = 0;
    if ((options & (SET_EX | SET_EXAT)) != 0) unit |= EXPIRY_SECONDS;
    if ((options & (SET_EXAT | SET_PXAT)) != 0) unit |= EXPIRY_ABSOLUTE;
    return unit;
}

bool parse_expire_options(struct call *call, uint32_t from, uint32_t end, uint32_t *so_far)
{
    static const char *const words[] = {"nx", "xx", "gt", "lt", NULL}; /* as the bits */
    uint32_t options = *so_far;
    for (uint32_t i = from; i < end; i++) {
        struct bytes option = call->argv[i];
        int bit = argument_index(option, words);
        if (bit < 0) return reply_error(call, "Unsupported option %.*s", QUOTED(option));
        options |= 1u << bit;
    }
    if ((options & EXPIRE_NX) != 0 && (options & (EXPIRE_XX | EXPIRE_GT | EXPIRE_LT)) != 0) {
        return refuse(call, "NX and XX, GT or LT options at the same time are not compatible");
    }
    if ((options & EXPIRE_GT) != 0 && (options & EXPIRE_LT) != 0) {
        return refuse(call, "GT and LT options at the same time are not compatible");
    }
    *so_far = options;
    return true;
}

bool expire_allowed(uint32_t options, int64_t current, int64_t when)
{
    if ((options & EXPIRE_NX) != 0 && current != 0) return false;
    if ((options & EXPIRE_XX) != 0 && current == 0) return false;
    if ((options & EXPIRE_GT) != 0 && (current == 0 || when <= current)) return false;
    if ((options & EXPIRE_LT) != 0 && current != 0 && when >= current) return false;
    return true;
}

#ifndef COMMANDS_EXPIRY_H
#define COMMANDS_EXPIRY_H

#include "exec/call/call.h"

/* Options that keys and hash fields share. Each parser reads the arguments from `from` to before `end`, and adds to the
 * options that it is given. False: an error reply was written. */

/* Deletes the key of argument 1, which is given a time in the past. The event is "del", as in Redis; if generic events
 * are off it is "expired", as in Valkey. */
bool expire_now(struct call *call);

/* ---- of SET, MSETEX, GETEX, HSETEX, HGETEX ---- */

enum set_options {
    SET_NX = 1 << 0,
    SET_XX = 1 << 1,
    SET_FNX = 1 << 2,
    SET_FXX = 1 << 3,
    SET_GET = 1 << 4,
    SET_KEEPTTL = 1 << 5,
    SET_PERSIST = 1 << 6,
    SET_EX = 1 << 7,
    SET_PX = 1 << 8,
    SET_EXAT = 1 << 9,
    SET_PXAT = 1 << 10,
    SET_IFEQ = 1 << 11,
    SET_IFNE = 1 << 12,
    SET_IFDEQ = 1 << 13,
    SET_IFDNE = 1 << 14,
    SET_EXPIRES = SET_EX | SET_PX | SET_EXAT | SET_PXAT,
    SET_COMPARES = SET_IFEQ | SET_IFNE | SET_IFDEQ | SET_IFDNE,
};

struct set_request {
    uint32_t options;
    uint32_t operand_at; /* the argument to compare with, if any of SET_COMPARES is set */
    struct bytes expiry; /* if any of SET_EXPIRES is set */
};

bool parse_set_options(
    struct call *call, uint32_t from, uint32_t end, uint32_t allowed, struct set_request *request);
/* The `enum expiry_unit` of a request's expiry. */
uint32_t expiry_unit(uint32_t options);

/* ---- of EXPIRE, HEXPIRE and their variants ---- */

enum expire_options { EXPIRE_NX = 1, EXPIRE_XX = 2, EXPIRE_GT = 4, EXPIRE_LT = 8 };

bool parse_expire_options(struct call *call, uint32_t from, uint32_t end, uint32_t *so_far);
/* Whether the options let `when` replace the expiry `current`. None, 0, counts as later than any. */
bool expire_allowed(uint32_t options, int64_t current, int64_t when);

#endif

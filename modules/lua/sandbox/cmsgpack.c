/* The library `cmsgpack`: MessagePack as Redis has it, which is without its types bin and ext. */
#include "modules/lua/sandbox/script_internal.h"

enum {
    PACK_DEPTH_MAX = 16, /* a table that is deeper becomes nil, which ends circles */
    PLACES_EACH = 4,
};

/* First bytes. Those of a kind follow each other, for 1, 2, 4 and 8 bytes of number or count. */
enum {
    FIXMAP = 0x80,
    FIXARRAY = 0x90,
    FIXSTR = 0xa0,
    NIL = 0xc0,
    BOOLEAN_FALSE = 0xc2,
    BOOLEAN_TRUE = 0xc3,
    FLOAT_32 = 0xca,
    FLOAT_64 = 0xcb,
    UINT_8 = 0xcc,
    INT_8 = 0xd0,
    INT_64 = 0xd3,
    STR_8 = 0xd9,
    ARRAY_16 = 0xdc,
    MAP_16 = 0xde,
    NEGATIVE_FIXINT = 0xe0,
};

/* ---- packing ---- */

static void put(struct interpreter *interpreter, int first, uint64_t number, size_t size)
{
    uint8_t *at = scratch_extend(interpreter, 1 + size);
    at[0] = (uint8_t)first;
    for (; size > 0; size--, number >>= 8)
        at[size] = (uint8_t)number;
}

/* In the first form that has room for `magnitude`, beginning with that of `size` bytes. */
static void put_shortest(
    struct interpreter *interpreter, int first, size_t size, uint64_t magnitude, uint64_t number)
{
    for (; size < 8 && magnitude >> (8 * size) != 0; size *= 2)
        first++;
    put(interpreter, first, number, size);
}

static void put_count(struct interpreter *interpreter, int fixed, int first, size_t count)
{
    if (count < (fixed == FIXSTR ? 32 : 16)) {
        put(interpreter, fixed + (int)count, 0, 0);
    } else {
        put_shortest(interpreter, first, fixed == FIXSTR ? 1 : 2, count, count);
    }
}

static void pack_number(struct interpreter *interpreter, double number)
{
    int64_t integer = integer_of(number);
    uint64_t bits = (uint64_t)integer;
    float single = (float)number;
    if ((double)integer != number) {
        if (single == number) {
            put(interpreter, FLOAT_32, load_u32(&single), sizeof single);
        } else {
            put(interpreter, FLOAT_64, load_u64(&number), sizeof number);
        }
    } else if (integer >= -32 && integer < 128) {
        put(interpreter, (uint8_t)bits, 0, 0);
    } else if (integer > 0) {
        put_shortest(interpreter, UINT_8, 1, bits, bits);
    } else {
        put_shortest(interpreter, INT_8, 1, ~bits << 1, bits);
    }
}

static void pack_value(lua_State *lua, int depth);

/* It is an array if its keys are 1 to their number. */
static void pack_table(lua_State *lua, int depth)
{
    struct interpreter *interpreter = interpreter_of(lua);
    int table = lua_gettop(lua);
    size_t count = 0;
    int64_t last = 0;
    luaL_checkstack(lua, PLACES_EACH, "in function mp_encode_lua_table");
    meter_spend_call(&interpreter->meter); /* it may have many empty places */
    for (lua_pushnil(lua); lua_next(lua, table); lua_pop(lua, 1), count++) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        int64_t index = key >= 1 && (double)integer_of(key) == key ? integer_of(key) : INT64_MAX;
        if (index > last) last = index;
        meter_spend(&interpreter->meter, 3);
    }
    if ((size_t)last == count) {
        put_count(interpreter, FIXARRAY, ARRAY_16, count);
        for (int i = 1; i <= last; i++) {
            lua_rawgeti(lua, table, i);
            pack_value(lua, depth + 1);
        }
        return;
    }
    put_count(interpreter, FIXMAP, MAP_16, count);
    for (lua_pushnil(lua); lua_next(lua, table);) {
        lua_pushvalue(lua, -2);
        pack_value(lua, depth + 1);
        pack_value(lua, depth + 1);
    }
}

/* Pops it. */
static void pack_value(lua_State *lua, int depth)
{
    struct interpreter *interpreter = interpreter_of(lua);
    int type = lua_type(lua, -1);
    if (type == LUA_TSTRING) {
        struct bytes text = bytes_at(lua, -1);
        put_count(interpreter, FIXSTR, STR_8, text.size);
        scratch_add(interpreter, text);
    } else if (type == LUA_TNUMBER) {
        pack_number(interpreter, lua_tonumber(lua, -1));
    } else if (type == LUA_TBOOLEAN) {
        put(interpreter, lua_toboolean(lua, -1) ? BOOLEAN_TRUE : BOOLEAN_FALSE, 0, 0);
    } else if (type == LUA_TTABLE && depth < PACK_DEPTH_MAX) {
        pack_table(lua, depth);
    } else {
        put(interpreter, NIL, 0, 0);
    }
    lua_pop(lua, 1);
}

static int cmsgpack_pack(lua_State *lua)
{
    int count = lua_gettop(lua);
    luaL_argcheck(lua, count > 0, 0, "MessagePack pack needs input.");
    scratch_begin(interpreter_of(lua));
    for (int i = 1; i <= count; i++) {
        lua_pushvalue(lua, i);
        pack_value(lua, 0);
    }
    scratch_push(interpreter_of(lua), lua);
    return 1;
}

/* ---- unpacking ---- */

struct unpacker {
    lua_State *lua;
    struct meter *meter;
    struct bytes rest;
};

static struct bytes take(struct unpacker *unpacker, uint64_t size)
{
    if (size > unpacker->rest.size) luaL_error(unpacker->lua, "Missing bytes in input.");
    meter_spend(unpacker->meter, 2 + size / METER_STEP_BYTES);
    return bytes_take(&unpacker->rest, size);
}

static uint64_t take_number(struct unpacker *unpacker, int size)
{
    struct bytes bytes = take(unpacker, (uint64_t)size);
    uint64_t number = 0;
    for (size_t i = 0; i < bytes.size; i++)
        number = number << 8 | bytes.at[i];
    return number;
}

static void unpack_value(struct unpacker *unpacker, int depth);

/* The count is only a claim, so the table grows with what is there. */
static void unpack_table(struct unpacker *unpacker, uint64_t count, bool map, int depth)
{
    lua_State *lua = unpacker->lua;
    if (depth == SCRIPT_DEPTH_MAX) luaL_error(lua, "Too many nested tables in input.");
    luaL_checkstack(lua, PLACES_EACH, "in function mp_decode_to_lua_type");
    lua_newtable(lua);
    for (uint64_t i = 1; i <= count; i++) {
        if (map) {
            unpack_value(unpacker, depth + 1);
        } else {
            lua_pushnumber(lua, (double)i);
        }
        unpack_value(unpacker, depth + 1);
        lua_rawset(lua, -3);
    }
}

static double unpack_number(struct unpacker *unpacker, int first)
{
    float single;
    double number;
    int size = first < UINT_8 ? 4 << (first - FLOAT_32) : 1 << (first - UINT_8) % 4;
    uint64_t bits = take_number(unpacker, size);
    memcpy(&single, &bits, sizeof single);
    memcpy(&number, &bits, sizeof number);
    if (first < UINT_8) return first == FLOAT_32 ? single : number;
    if (first < INT_8) return (double)(int64_t)bits; /* from 2^63 on it is negative in Redis, too */
    return (double)((int64_t)(bits << (64 - 8 * size)) >> (64 - 8 * size));
}

static void unpack_value(struct unpacker *unpacker, int depth)
{
    lua_State *lua = unpacker->lua;
    int first = take(unpacker, 1).at[0];
    if (first < FIXMAP || first >= NEGATIVE_FIXINT) {
        lua_pushnumber(lua, (int8_t)first);
    } else if (first < FIXSTR) {
        unpack_table(unpacker, (uint64_t)first % 16, first < FIXARRAY, depth);
    } else if (first < NIL) {
        push_bytes(lua, take(unpacker, (uint64_t)first % 32));
    } else if (first == NIL) {
        lua_pushnil(lua);
    } else if (first == BOOLEAN_FALSE || first == BOOLEAN_TRUE) {
        lua_pushboolean(lua, first == BOOLEAN_TRUE);
    } else if (first >= FLOAT_32 && first <= INT_64) {
        lua_pushnumber(lua, unpack_number(unpacker, first));
    } else if (first >= ARRAY_16) {
        unpack_table(unpacker, take_number(unpacker, 2 << first % 2), first >= MAP_16, depth);
    } else if (first >= STR_8) {
        push_bytes(lua, take(unpacker, take_number(unpacker, 1 << (first - STR_8))));
    } else {
        luaL_error(lua, "Bad data format in input.");
    }
}

/* With a limit or an offset, the first result is the next offset, or -1 at the end. */
static int unpack(lua_State *lua, int limit, int offset)
{
    struct bytes input = bytes_argument(lua, 1);
    bool all = limit == 0 && offset == 0;
    if (offset < 0 || limit < 0) {
        return luaL_error(lua, "Invalid request to unpack with offset of %d and limit of %d.",
            offset, (int)input.size);
    }
    if ((size_t)offset > input.size) {
        return luaL_error(
            lua, "Start offset %d greater than input length %d.", offset, (int)input.size);
    }
    struct unpacker unpacker = {lua, meter_of(lua), bytes_skip(input, (size_t)offset)};
    int count = 0;
    lua_settop(lua, 1);
    for (; unpacker.rest.size > 0 && (all || count < limit); count++) {
        luaL_checkstack(
            lua, 2, "too many return values at once; use unpack_one or unpack_limit instead.");
        unpack_value(&unpacker, 0);
    }
    if (all) return count;
    lua_pushinteger(lua, unpacker.rest.size == 0 ? -1 : unpacker.rest.at - input.at);
    lua_replace(lua, 1);
    return count + 1;
}

static int cmsgpack_unpack(lua_State *lua)
{
    return unpack(lua, 0, 0);
}

static int cmsgpack_unpack_one(lua_State *lua)
{
    return unpack(lua, 1, luaL_optint(lua, 2, 0));
}

static int cmsgpack_unpack_limit(lua_State *lua)
{
    int limit = luaL_checkint(lua, 2);
    return unpack(lua, limit, luaL_optint(lua, 3, 0));
}

void cmsgpack_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pack", cmsgpack_pack}, {"unpack", cmsgpack_unpack},
        {"unpack_one", cmsgpack_unpack_one}, {"unpack_limit", cmsgpack_unpack_limit}, {NULL, NULL}};
    luaL_register(lua, NULL, functions);
    lua_pushliteral(lua, "cmsgpack");
    lua_setfield(lua, -2, "_NAME");
    lua_pushliteral(lua, "lua-cmsgpack 0.4.0");
    lua_setfield(lua, -2, "_VERSION");
}

/* Random numbers, os.clock(), and the library `bit` (Lua BitOp). */
#include <math.h>

#include "modules/lua/sandbox/script_internal.h"

int number_call_former(lua_State *lua)
{
    enum { SHORT_SIZE = 64 };
    for (int i = lua_gettop(lua); i > 0; i--) {
        if (lua_type(lua, i) != LUA_TSTRING || lua_objlen(lua, i) <= SHORT_SIZE) continue;
        meter_spend_call(meter_of(lua));
        if (lua_isnumber(lua, i)) meter_spend(meter_of(lua), lua_objlen(lua, i));
    }
    return sandbox_call_former(lua);
}

/* ---- math ---- */

/* The generator is that of POSIX with 48 bits, as in Redis: the same seed gives the same numbers as there. */
static double next_random(struct interpreter *interpreter)
{
    interpreter->random = (interpreter->random * 0x5deece66d + 0xb) & (((uint64_t)1 << 48) - 1);
    return (double)((interpreter->random >> 17) % INT32_MAX) / INT32_MAX;
}

static int math_randomseed(lua_State *lua)
{
    interpreter_of(lua)->random = (uint64_t)(uint32_t)luaL_checkint(lua, 1) << 16 | 0x330e;
    return 0;
}

static int math_random(lua_State *lua)
{
    double random = next_random(interpreter_of(lua));
    int count = lua_gettop(lua);
    if (count > 2) return luaL_error(lua, "wrong number of arguments");
    if (count > 0) {
        double least = count == 2 ? luaL_checkint(lua, 1) : 1, most = luaL_checkint(lua, count);
        luaL_argcheck(lua, least <= most, count, "interval is empty");
        random = floor(random * (most - least + 1)) + least;
    }
    lua_pushnumber(lua, random);
    return 1;
}

void math_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"random", math_random}, {"randomseed", math_randomseed},
        {"min", number_call_former}, {"max", number_call_former}, {NULL, NULL}};
    sandbox_replace(lua, functions);
}

/* ---- os ---- */

/* Seconds since the run began: only differences mean something, in Redis too. */
static int os_clock(lua_State *lua)
{
    lua_pushnumber(lua, (double)meter_elapsed_ns(meter_of(lua)) / 1e9);
    return 1;
}

void os_fill(lua_State *lua)
{
    lua_pushcfunction(lua, os_clock);
    lua_setfield(lua, -2, "clock");
}

/* ---- bit ---- */

/* Rounded to even, modulo 2^32: the sum has them as the lowest bits of its mantissa. */
static uint32_t bits_argument(lua_State *lua, int index)
{
    double sum = luaL_checknumber(lua, index) + 0x1.8p52;
    return (uint32_t)load_u64(&sum);
}

static int push_bits(lua_State *lua, uint32_t bits)
{
    lua_pushnumber(lua, (int32_t)bits);
    return 1;
}

enum operation { TOBIT, BNOT, BSWAP, BAND, BOR, BXOR, LSHIFT, RSHIFT, ARSHIFT, ROL, ROR };

static uint32_t apply(enum operation operation, uint32_t bits, uint32_t other)
{
    uint32_t shift = other & 31, back = (32 - shift) & 31;
    switch (operation) {
    case TOBIT:
        break;
    case BNOT:
        return ~bits;
    case BSWAP:
        return __builtin_bswap32(bits);
    case BAND:
        return bits & other;
    case BOR:
        return bits | other;
    case BXOR:
        return bits ^ other;
    case LSHIFT:
        return bits << shift;
    case RSHIFT:
        return bits >> shift;
    case ARSHIFT:
        return (uint32_t)((int32_t)bits >> shift);
    case ROL:
        return bits << shift | bits >> back;
    case ROR:
        return bits >> shift | bits << back;
    }
    return bits;
}

/* Its upvalue is the operation. */
static int bit_operate(lua_State *lua)
{
    enum operation operation = (enum operation)lua_tointeger(lua, lua_upvalueindex(1));
    uint32_t bits = bits_argument(lua, 1);
    if (operation < BAND) return push_bits(lua, apply(operation, bits, 0));
    if (operation > BXOR) return push_bits(lua, apply(operation, bits, bits_argument(lua, 2)));
    for (int i = lua_gettop(lua); i > 1; i--) {
        meter_spend_call(meter_of(lua)); /* it may be a long string */
        bits = apply(operation, bits, bits_argument(lua, i));
    }
    return push_bits(lua, bits);
}

static int bit_tohex(lua_State *lua)
{
    char text[8];
    uint32_t bits = bits_argument(lua, 1);
    /* 64 bits, as the least of 32 has no positive of its own (CVE-2024-31449) */
    int64_t wanted = lua_isnone(lua, 2) ? 8 : (int32_t)bits_argument(lua, 2);
    const char *digits = wanted < 0 ? "0123456789ABCDEF" : "0123456789abcdef";
    size_t size = (size_t)(wanted < 0 ? -wanted : wanted);
    if (size > sizeof text) size = sizeof text;
    for (size_t i = size; i > 0; i--, bits >>= 4)
        text[i - 1] = digits[bits & 15];
    lua_pushlstring(lua, text, size);
    return 1;
}

void bit_fill(lua_State *lua)
{
    static const char *const names[] = {"tobit", "bnot", "bswap", "band", "bor", "bxor", "lshift",
        "rshift", "arshift", "rol", "ror"};
    for (enum operation operation = TOBIT; operation <= ROR; operation++) {
        lua_pushinteger(lua, operation);
        lua_pushcclosure(lua, bit_operate, 1);
        lua_setfield(lua, -2, names[operation]);
    }
    lua_pushcfunction(lua, bit_tohex);
    lua_setfield(lua, -2, "tohex");
}

/* Those functions of Lua's library `table` that write, or that loop without a bound: a table of 30 elements can have a
 * length of 2^30, and a position is any number. */
#include <limits.h>

#include "modules/lua/sandbox/script_internal.h"

static int length_argument(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    size_t length = lua_objlen(lua, 1);
    luaL_argcheck(lua, length < INT_MAX, 1, "array too big");
    return (int)length;
}

static void move(lua_State *lua, struct meter *meter, int from, int to)
{
    meter_spend(meter, 2);
    lua_rawgeti(lua, 1, from);
    lua_rawseti(lua, 1, to);
}

static int array_insert(lua_State *lua)
{
    int end = length_argument(lua) + 1, place = end;
    sandbox_check_writable(lua, 1);
    if (lua_gettop(lua) == 3) {
        struct meter *meter = meter_of(lua);
        place = luaL_checkint(lua, 2);
        for (int i = end; i > place; i--)
            move(lua, meter, i - 1, i);
    } else if (lua_gettop(lua) != 2) {
        return luaL_error(lua, "wrong number of arguments to 'insert'");
    }
    lua_rawseti(lua, 1, place);
    return 0;
}

static int array_remove(lua_State *lua)
{
    struct meter *meter = meter_of(lua);
    int last = length_argument(lua), place = luaL_optint(lua, 2, last);
    if (place < 1 || place > last) return 0;
    lua_rawgeti(lua, 1, place);
    for (int i = place; i < last; i++)
        move(lua, meter, i + 1, i);
    lua_pushnil(lua);
    lua_rawseti(lua, 1, last);
    return 1;
}

/* Its upvalue is a function of C, or nil. */
static int compare(lua_State *lua)
{
    meter_spend_call(meter_of(lua));
    if (lua_isnil(lua, lua_upvalueindex(1))) {
        lua_pushboolean(lua, lua_lessthan(lua, 1, 2));
    } else {
        lua_pushvalue(lua, lua_upvalueindex(1));
        lua_insert(lua, 1);
        lua_call(lua, 2, 1);
    }
    return 1;
}

/* The sort is Lua's, so that equal elements come out as in Redis. The hook sees comparisons that are written in Lua. */
static int array_sort(lua_State *lua)
{
    luaL_argcheck(lua, length_argument(lua) < INT_MAX / 2, 1, "array too big");
    lua_settop(lua, 2);
    if (lua_isnil(lua, 2) || lua_iscfunction(lua, 2)) lua_pushcclosure(lua, compare, 1);
    return sandbox_call_former(lua);
}

/* Calls the second argument with the two values on top. True: its result is not nil, and is on top instead. */
static bool visit(lua_State *lua)
{
    meter_spend_call(meter_of(lua));
    lua_pushvalue(lua, 2);
    lua_insert(lua, -3);
    lua_call(lua, 2, 1);
    if (!lua_isnil(lua, -1)) return true;
    lua_pop(lua, 1);
    return false;
}

static int array_foreachi(lua_State *lua)
{
    int length = length_argument(lua);
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    for (int i = 1; i <= length; i++) {
        lua_pushinteger(lua, i);
        lua_rawgeti(lua, 1, i);
        if (visit(lua)) return 1;
    }
    return 0;
}

static int array_foreach(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    luaL_checktype(lua, 2, LUA_TFUNCTION);
    sandbox_unseal(lua, 1);
    for (lua_pushnil(lua); lua_next(lua, 1);) {
        lua_pushvalue(lua, -2);
        lua_insert(lua, -2);
        if (visit(lua)) return 1;
    }
    return 0;
}

void array_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"insert", array_insert}, {"remove", array_remove},
        {"sort", array_sort}, {"foreachi", array_foreachi}, {"foreach", array_foreach},
        {NULL, NULL}};
    sandbox_replace(lua, functions);
}

/* The globals of scripts, and what keeps them as they are.
 *
 * Redis has changed its Lua so that a table can be read-only. Ours is Debian's, so a script never gets a table that
 * lasts. It gets a seal instead: an empty table whose metatable reads from the real one and refuses to write. What goes
 * past metatables asks here first: the writers (rawset, setmetatable, table.insert) refuse a seal, and the readers
 * (next, pairs, rawget, table.foreach) look behind it. No other way leads to a metatable or an environment, as there is
 * no debug, getfenv or setfenv (CVE-2025-46818); and no code runs in the collector, as there is no newproxy
 * (CVE-2024-46981). */
#include <lua5.1/lualib.h>

#include "modules/lua/sandbox/script_internal.h"

/* Their addresses are keys that no script can make: in a seal's metatable, and in the registry. */
static const char real_key, running_key, loading_key;

static void push_key(lua_State *lua, const char *key)
{
    lua_pushlightuserdata(lua, (void *)key);
}

/* ---- seals ---- */

static int refuse_write(lua_State *lua)
{
    return luaL_error(lua, "Attempt to modify a readonly table");
}

static int refuse_unknown(lua_State *lua)
{
    if (!lua_isstring(lua, 2)) {
        return luaL_error(
            lua, "Second argument to luaProtectedTableError must be a string or number");
    }
    return luaL_error(
        lua, "Script attempted to access nonexistent global variable '%s'", lua_tostring(lua, 2));
}

void sandbox_seal(lua_State *lua)
{
    int real = lua_gettop(lua);
    lua_newtable(lua);
    lua_createtable(lua, 0, 4);
    lua_pushvalue(lua, real);
    lua_setfield(lua, -2, "__index");
    lua_pushcfunction(lua, refuse_write);
    lua_setfield(lua, -2, "__newindex");
    lua_pushboolean(lua, false);
    lua_setfield(lua, -2, "__metatable");
    push_key(lua, &real_key);
    lua_pushvalue(lua, real);
    lua_rawset(lua, -3);
    (void)lua_setmetatable(lua, -2);
    lua_replace(lua, real);
}

/* False: it is no seal, and nothing is pushed. */
static bool push_real(lua_State *lua, int index)
{
    if (!lua_getmetatable(lua, index)) return false;
    push_key(lua, &real_key);
    lua_rawget(lua, -2);
    lua_remove(lua, -2);
    if (!lua_isnil(lua, -1)) return true;
    lua_pop(lua, 1);
    return false;
}

void sandbox_check_writable(lua_State *lua, int index)
{
    if (!push_real(lua, index)) return;
    lua_pushliteral(lua, "Attempt to modify a readonly table");
    (void)lua_error(lua);
}

void sandbox_unseal(lua_State *lua, int index)
{
    if (push_real(lua, index)) lua_replace(lua, index);
}

/* A seal that shows no other metatable seems to have none. */
static int sandbox_getmetatable(lua_State *lua)
{
    int count = sandbox_call_former(lua);
    if (!lua_toboolean(lua, -1) && push_real(lua, 1)) lua_pushnil(lua);
    return count;
}

/* To read what the table on top does not have is an error. */
static void make_strict(lua_State *lua)
{
    lua_createtable(lua, 0, 1);
    lua_pushcfunction(lua, refuse_unknown);
    lua_setfield(lua, -2, "__index");
    (void)lua_setmetatable(lua, -2);
}

/* getmetatable() of the value on top gives a seal of {__index = what is at `shown`}. */
static void show_metatable(lua_State *lua, int shown)
{
    (void)lua_getmetatable(lua, -1);
    lua_createtable(lua, 0, 1);
    lua_pushvalue(lua, shown);
    lua_setfield(lua, -2, "__index");
    sandbox_seal(lua);
    lua_setfield(lua, -2, "__metatable");
    lua_pop(lua, 1);
}

/* ---- the globals ---- */

void sandbox_replace(lua_State *lua, const luaL_Reg *functions)
{
    for (; functions->name != NULL; functions++) {
        lua_getfield(lua, -1, functions->name);
        lua_pushcclosure(lua, functions->func, 1);
        lua_setfield(lua, -2, functions->name);
    }
}

int sandbox_call_former(lua_State *lua)
{
    /* in this frame, so that its errors have the name and the line that they would have had */
    return lua_tocfunction(lua, lua_upvalueindex(1))(lua);
}

static void copy_field(lua_State *lua, int from, const char *name, int to, const char *new_name)
{
    lua_getfield(lua, from, name);
    lua_setfield(lua, to, new_name);
}

static void add_libraries(lua_State *lua, int globals)
{
    static const struct {
        const char *name;
        void (*fill)(lua_State *lua);
    } libraries[] = {{"coroutine", coroutine_fill}, {"table", array_fill}, {"string", pattern_fill},
        {"math", math_fill}, {"os", os_fill}, {"bit", bit_fill}, {"struct", struct_fill},
        {"cmsgpack", cmsgpack_fill}, {"cjson", cjson_fill}, {"redis", redis_fill}};
    for (size_t i = 0; i < sizeof libraries / sizeof *libraries; i++) {
        lua_getglobal(lua, libraries[i].name);
        if (lua_isnil(lua, -1)) {
            lua_pop(lua, 1);
            lua_newtable(lua);
        }
        libraries[i].fill(lua);
        sandbox_seal(lua);
        lua_setfield(lua, globals, libraries[i].name);
    }
    copy_field(lua, globals, "redis", globals, "server");
}

/* Only what is named here is taken from Lua's own globals. */
static void push_running_globals(lua_State *lua)
{
    static const lua_CFunction openers[] = {
        luaopen_base, luaopen_table, luaopen_string, luaopen_math};
    static const char *const taken[] = {"_VERSION", "assert", "collectgarbage", "error", "gcinfo",
        "getmetatable", "ipairs", "rawequal", "rawget", "rawset", "select", "setmetatable",
        "tonumber", "tostring", "type"};
    for (size_t i = 0; i < sizeof openers / sizeof *openers; i++) {
        lua_pushcfunction(lua, openers[i]);
        lua_call(lua, 0, 0);
    }
    lua_newtable(lua);
    int globals = lua_gettop(lua);
    for (size_t i = 0; i < sizeof taken / sizeof *taken; i++)
        copy_field(lua, LUA_GLOBALSINDEX, taken[i], globals, taken[i]);
    sandbox_replace(lua, (const luaL_Reg[]){{"getmetatable", sandbox_getmetatable}, {NULL, NULL}});
    base_fill(lua);
    add_libraries(lua, globals);
    make_strict(lua);
}

static void push_loading_globals(lua_State *lua)
{
    lua_newtable(lua);
    int globals = lua_gettop(lua);
    for (size_t i = 0; i < (interpreter_of(lua)->lacks_server ? 1 : 2); i++) {
        const char *name = i == 0 ? "redis" : "server";
        lua_newtable(lua);
        redis_fill_loading(lua, name);
        make_strict(lua);
        sandbox_seal(lua);
        lua_setfield(lua, globals, name);
    }
    make_strict(lua);
}

void sandbox_open(lua_State *lua)
{
    push_key(lua, &loading_key);
    push_loading_globals(lua);
    lua_rawset(lua, LUA_REGISTRYINDEX);

    push_running_globals(lua);
    int globals = lua_gettop(lua);
    push_key(lua, &running_key);
    lua_pushvalue(lua, globals);
    lua_rawset(lua, LUA_REGISTRYINDEX);

    lua_getfield(lua, globals, "string");
    lua_pushliteral(lua, "");
    show_metatable(lua, globals + 1);
    lua_settop(lua, globals);

    lua_pushvalue(lua, globals);
    sandbox_seal(lua);
    show_metatable(lua, globals + 1);
    lua_pushvalue(lua, -1);
    lua_setfield(lua, globals, "_G");
    lua_replace(lua, LUA_GLOBALSINDEX);
}

void sandbox_set_loading(lua_State *lua, bool loading)
{
    (void)lua_getmetatable(lua, LUA_GLOBALSINDEX);
    push_key(lua, loading ? &loading_key : &running_key);
    lua_rawget(lua, LUA_REGISTRYINDEX);
    lua_setfield(lua, -2, "__index");
    lua_pop(lua, 1);
}

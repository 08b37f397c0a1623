/* Those basic functions of Lua that cannot stay as they are: they would catch the end of a run, go past a seal
 * (sandbox.c), load bytecode, or set the collector for later runs. */
#include "modules/lua/sandbox/script_internal.h"

/* ---- catching errors ---- */

/* As in Redis, the error of a command arrives as its text. */
static int base_pcall(lua_State *lua)
{
    luaL_checkany(lua, 1);
    lua_pushboolean(lua, true);
    lua_insert(lua, 1);
    if (lua_pcall(lua, lua_gettop(lua) - 2, LUA_MULTRET, 0) == 0) return lua_gettop(lua);
    meter_raise_again(meter_of(lua));
    lua_pushboolean(lua, false);
    lua_replace(lua, 1);
    if (lua_istable(lua, 2) && push_raw_field(lua, 2, "err") == LUA_TSTRING) lua_replace(lua, 2);
    lua_settop(lua, 2);
    return 2;
}

/* A handler runs where the error was raised. For the end that may be in the hook, where no hook would end it. */
static int handle_unless_ended(lua_State *lua)
{
    if (meter_of(lua)->end != METER_RUNNING) return 1;
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    lua_call(lua, 1, 1);
    return 1;
}

static int base_xpcall(lua_State *lua)
{
    luaL_checkany(lua, 2);
    lua_settop(lua, 2);
    lua_pushcclosure(lua, handle_unless_ended, 1);
    lua_insert(lua, 1);
    int status = lua_pcall(lua, 0, LUA_MULTRET, 1);
    meter_raise_again(meter_of(lua));
    luaL_checkstack(lua, 1, "too many results");
    lua_pushboolean(lua, status == 0);
    lua_replace(lua, 1);
    return lua_gettop(lua);
}

/* ---- tables ---- */

static int base_write(lua_State *lua)
{
    sandbox_check_writable(lua, 1);
    return sandbox_call_former(lua);
}

static int base_rawget(lua_State *lua)
{
    sandbox_unseal(lua, 1);
    return sandbox_call_former(lua);
}

static int base_next(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_settop(lua, 2);
    sandbox_unseal(lua, 1);
    if (lua_next(lua, 1)) return 2;
    lua_pushnil(lua);
    return 1;
}

static int base_pairs(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_pushvalue(lua, 1);
    lua_pushnil(lua);
    return 3;
}

/* Lua's own counts in an int, which overflows (CVE-2025-46817). */
static int base_unpack(lua_State *lua)
{
    luaL_checktype(lua, 1, LUA_TTABLE);
    int64_t first = luaL_optint(lua, 2, 1);
    int64_t last = lua_isnoneornil(lua, 3) ? (int)lua_objlen(lua, 1) : luaL_checkint(lua, 3);
    if (first > last) return 0;
    int64_t count = last - first + 1;
    if (count > LUAI_MAXCSTACK || !lua_checkstack(lua, (int)count))
        return luaL_error(lua, "too many results to unpack");
    meter_spend(meter_of(lua), (size_t)count);
    for (int64_t i = first; i <= last; i++)
        lua_rawgeti(lua, 1, (int)i);
    return (int)count;
}

/* ---- the compiler ---- */

struct reading {
    struct bytes rest;
    bool begun;
};

/* Lua takes for bytecode what begins with its mark: ours begins with a blank. The pieces are short because the compiler
 * needs quadratic time for some texts, and is under no hook. */
static const char *read_piece(lua_State *lua, void *ctx, size_t *size_out)
{
    enum { PIECE_SIZE = 256 };
    struct reading *reading = ctx;
    if (!reading->begun) {
        reading->begun = true;
        *size_out = 1;
        return " ";
    }
    *size_out = reading->rest.size < PIECE_SIZE ? reading->rest.size : PIECE_SIZE;
    if (*size_out == 0) return NULL;
    meter_spend(meter_of(lua), *size_out * (METER_LOOK_STEPS / PIECE_SIZE));
    return (const char *)bytes_take(&reading->rest, *size_out).at;
}

int base_load_text(lua_State *lua, struct bytes text, const char *name)
{
    /* the lexer counts the signs of a long bracket in an int (CVE-2025-46819) */
    if (text.size > SCRIPT_TEXT_MAX) {
        lua_pushfstring(lua, "the text is longer than %d bytes", SCRIPT_TEXT_MAX);
        return LUA_ERRSYNTAX;
    }
    struct reading reading = {.rest = brackets_rewrite(interpreter_of(lua), text)};
    /* the parser does not keep the name from the collector (CVE-2025-49844): we do, and stop that, too */
    lua_pushstring(lua, name);
    (void)lua_gc(lua, LUA_GCSTOP, 0);
    int status = lua_load(lua, read_piece, &reading, name);
    (void)lua_gc(lua, LUA_GCRESTART, 0);
    lua_remove(lua, -2);
    meter_raise_again(meter_of(lua));
    return status;
}

static int loaded(lua_State *lua, int status)
{
    if (status == 0) return 1;
    lua_pushnil(lua);
    lua_insert(lua, -2);
    return 2;
}

static int base_loadstring(lua_State *lua)
{
    struct bytes text = bytes_argument(lua, 1);
    return loaded(lua, base_load_text(lua, text, luaL_optstring(lua, 2, (const char *)text.at)));
}

static int join_pieces(lua_State *lua)
{
    luaL_Buffer text;
    luaL_buffinit(lua, &text);
    for (;;) {
        meter_spend_call(meter_of(lua));
        lua_pushvalue(lua, 1);
        lua_call(lua, 0, 1);
        if (!lua_isnil(lua, -1) && !lua_isstring(lua, -1))
            return luaL_error(lua, "reader function must return a string");
        if (bytes_at(lua, -1).size == 0) break;
        luaL_addvalue(&text);
    }
    lua_pop(lua, 1);
    luaL_pushresult(&text);
    return 1;
}

/* All of the text is fetched first: no script runs while the parser is at work. */
static int base_load(lua_State *lua)
{
    const char *name = luaL_optstring(lua, 2, "=(load)");
    luaL_checktype(lua, 1, LUA_TFUNCTION);
    lua_pushcfunction(lua, join_pieces);
    lua_pushvalue(lua, 1);
    int status = lua_pcall(lua, 1, 1, 0);
    meter_raise_again(meter_of(lua));
    return loaded(lua, status != 0 ? status : base_load_text(lua, bytes_at(lua, -1), name));
}

/* ---- the collector ---- */

static int base_collectgarbage(lua_State *lua)
{
    enum { COLLECT, STEP, COUNT, STOP, RESTART };
    static const char *const options[] = {
        "collect", "step", "count", "stop", "restart", "setpause", "setstepmul", NULL};
    struct meter *meter = meter_of(lua);
    int option = luaL_checkoption(lua, 1, "collect", options);
    if (option > COUNT) {
        lua_pushinteger(lua, option > RESTART ? LUAI_GCPAUSE : 0);
        return 1;
    }
    if (option == COUNT) return sandbox_call_former(lua);
    meter_spend(meter, meter->used / METER_STEP_BYTES);
    (void)lua_gc(lua, LUA_GCCOLLECT, 0);
    if (option == STEP) {
        lua_pushboolean(lua, true);
    } else {
        lua_pushinteger(lua, 0);
    }
    return 1;
}

void base_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"pcall", base_pcall}, {"xpcall", base_xpcall},
        {"rawset", base_write}, {"setmetatable", base_write}, {"rawget", base_rawget},
        {"next", base_next}, {"unpack", base_unpack}, {"loadstring", base_loadstring},
        {"load", base_load}, {"collectgarbage", base_collectgarbage}, {NULL, NULL}};
    sandbox_replace(lua, functions);
    lua_getfield(lua, -1, "next");
    lua_pushcclosure(lua, base_pairs, 1);
    lua_setfield(lua, -2, "pairs");
}

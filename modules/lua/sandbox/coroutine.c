/* Coroutines are Lua's own. But the meter must know which one runs, and a resume must not catch the end. */
#include "modules/lua/sandbox/script_internal.h"

/* Each counts its own instructions, and may be dropped before its first hook: that is paid in advance. */
static int coroutine_create(lua_State *lua)
{
    meter_spend(meter_of(lua), METER_LOOK_STEPS);
    return sandbox_call_former(lua);
}

static int coroutine_resume(lua_State *lua)
{
    struct meter *meter = meter_of(lua);
    lua_State *thread = lua_tothread(lua, 1);
    luaL_argcheck(lua, thread != NULL, 1, "coroutine expected");
    meter_look(meter);
    /* Lua makes room for the arguments before it refuses a coroutine that is active. If that allocation failed, the
     * error would jump to the active coroutine, past this one. */
    lua_Debug frame;
    if (lua_status(thread) == 0 && lua_getstack(thread, 0, &frame)) lua_settop(lua, 1);
    /* Lua's resume raises errors of its own, too; the meter must not be left with the wrong thread by those */
    lua_pushvalue(lua, lua_upvalueindex(1));
    lua_insert(lua, 1);
    meter_switch(meter, thread, lua);
    int status = lua_pcall(lua, lua_gettop(lua) - 1, LUA_MULTRET, 0);
    meter_switch(meter, lua, NULL);
    meter_raise_again(meter);
    return status != 0 ? lua_error(lua) : lua_gettop(lua);
}

/* Its upvalues are Lua's resume and the thread. */
static int resume_wrapped(lua_State *lua)
{
    lua_pushvalue(lua, lua_upvalueindex(2));
    lua_insert(lua, 1);
    int count = coroutine_resume(lua);
    if (lua_toboolean(lua, 1)) return count - 1;
    if (lua_isstring(lua, -1)) {
        luaL_where(lua, 1);
        lua_insert(lua, -2);
        lua_concat(lua, 2);
    }
    return lua_error(lua);
}

/* Its upvalues are Lua's create and resume. */
static int coroutine_wrap(lua_State *lua)
{
    (void)coroutine_create(lua);
    lua_pushvalue(lua, lua_upvalueindex(2));
    lua_insert(lua, -2);
    lua_pushcclosure(lua, resume_wrapped, 2);
    return 1;
}

void coroutine_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"create", coroutine_create}, {"resume", coroutine_resume}, {NULL, NULL}};
    lua_getfield(lua, -1, "create");
    lua_getfield(lua, -2, "resume");
    lua_pushcclosure(lua, coroutine_wrap, 2);
    lua_setfield(lua, -2, "wrap");
    sandbox_replace(lua, functions);
}

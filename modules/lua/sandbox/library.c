/* A library is loaded by running its text, which can do little but call redis.register_function().
 *
 * What it registers is kept from the collector by one table: the library's name, and for each function its code, name
 * and description. While the text runs, the registry has that table under the address of interpreter->loading. */
#include "modules/lua/sandbox/script_internal.h"

/* Places on the stack of library_register(), and among a function's in the table. */
enum { NAME = 1, CALLBACK, DESCRIPTION, FLAGS, KEPT_EACH = DESCRIPTION };

static int place_of(size_t index, int what)
{
    return 1 + (int)index * KEPT_EACH + what;
}

void library_load(lua_State *lua, struct bytes name)
{
    struct interpreter *interpreter = interpreter_of(lua);
    struct compiled *library = interpreter->loading;
    lua_newtable(lua);
    push_bytes(lua, name);
    library->script.name = bytes_at(lua, -1);
    lua_rawseti(lua, -2, 1);
    lua_pushlightuserdata(lua, &interpreter->loading);
    lua_pushvalue(lua, -2);
    lua_rawset(lua, LUA_REGISTRYINDEX);
    lua_insert(lua, -2);

    sandbox_set_loading(lua, true);
    int status = lua_pcall(lua, 0, 0, 0);
    sandbox_set_loading(lua, false);
    lua_pushlightuserdata(lua, &interpreter->loading);
    lua_pushnil(lua);
    lua_rawset(lua, LUA_REGISTRYINDEX);
    meter_raise_again(&interpreter->meter);

    if (status != 0) {
        bool worded = lua_istable(lua, -1);
        if (worded) (void)push_raw_field(lua, lua_gettop(lua), "err");
        lua_pushfstring(lua, "ERR Error registering functions: %s%s", worded ? "" : "ERR ",
            lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "unknown error");
        (void)lua_error(lua);
    }
    if (library->functions.count == 0) {
        lua_pushliteral(lua, "ERR No functions registered");
        (void)lua_error(lua);
    }
    library->script.functions = library->functions.at;
    library->script.function_count = (uint32_t)library->functions.count;
}

void library_take_function(lua_State *lua, size_t index)
{
    lua_rawgeti(lua, -1, place_of(index, CALLBACK));
    lua_replace(lua, -2);
}

static const struct script_function *find(
    const struct script_function *functions, size_t count, struct bytes name)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_equal_nocase(functions[i].name, name)) return &functions[i];
    }
    return NULL;
}

const struct script_function *script_function(const struct script *library, struct bytes name)
{
    return find(library->functions, library->function_count, name);
}

/* The upvalue of library_register() is the name by which the library has called it. */
static const char *called_as(lua_State *lua)
{
    return lua_tostring(lua, lua_upvalueindex(1));
}

[[noreturn]] static void complain(lua_State *lua, const char *format)
{
    redis_raise(lua, lua_pushfstring(lua, format, called_as(lua)));
}

/* The place for the value on top, by the key below it. */
static int named_place(lua_State *lua)
{
    if (!lua_isstring(lua, -2)) complain(lua, "named argument key given to %s is not a string");
    struct bytes key = lua_type(lua, -2) == LUA_TSTRING ? bytes_at(lua, -2) : bytes_of(NULL, 0);
    if (bytes_is_word(key, "function_name")) {
        if (lua_isstring(lua, -1)) return NAME;
        complain(lua, "function_name argument given to %s must be a string");
    }
    if (bytes_is_word(key, "description")) {
        if (lua_isstring(lua, -1)) return DESCRIPTION;
        complain(lua, "description argument given to %s must be a string");
    }
    if (bytes_is_word(key, "callback")) {
        if (lua_isfunction(lua, -1)) return CALLBACK;
        complain(lua, "callback argument given to %s must be a function");
    }
    if (bytes_is_word(key, "flags")) {
        if (lua_istable(lua, -1)) return FLAGS;
        complain(lua, "flags argument to %s must be a table representing function flags");
    }
    complain(lua, "unknown argument given to %s");
}

static void spread_named(lua_State *lua)
{
    if (!lua_istable(lua, 1)) {
        complain(lua,
            "calling %s with a single argument is only applicable to Lua "
            "table (representing named arguments).");
    }
    for (int i = 0; i < FLAGS; i++) {
        lua_pushnil(lua);
        lua_insert(lua, 1);
    }
    for (lua_pushnil(lua); lua_next(lua, FLAGS + 1);)
        lua_replace(lua, named_place(lua));
    if (lua_isnil(lua, NAME)) complain(lua, "%s must get a function name argument");
    if (lua_isnil(lua, CALLBACK)) complain(lua, "%s must get a callback argument");
}

static unsigned flags_argument(lua_State *lua)
{
    unsigned flags = SCRIPT_DECLARED;
    for (int i = 1; lua_istable(lua, FLAGS); i++) {
        meter_spend(meter_of(lua), 10);
        lua_rawgeti(lua, FLAGS, i);
        if (lua_isnil(lua, -1)) break;
        unsigned flag = shebang_flag(bytes_at(lua, -1));
        if (flag == 0) redis_raise(lua, "unknown flag given");
        flags |= flag;
        lua_pop(lua, 1);
    }
    return flags;
}

int library_register(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    struct compiled *library = interpreter->loading;
    if (library == NULL) complain(lua, "%s can only be called on FUNCTION LOAD command");
    if (lua_gettop(lua) == 1) {
        spread_named(lua);
    } else if (lua_gettop(lua) != 2) {
        complain(lua, "wrong number of arguments to %s");
    } else if (!lua_isstring(lua, NAME)) {
        complain(lua, "first argument to %s must be a string");
    } else if (!lua_isfunction(lua, CALLBACK)) {
        complain(lua, "second argument to %s must be a function");
    }
    lua_settop(lua, FLAGS);
    struct script_function function = {.name = bytes_at(lua, NAME),
        .description = bytes_at(lua, DESCRIPTION),
        .flags = flags_argument(lua)};
    bool as_redis = strcmp(called_as(lua), "redis.register_function") == 0; /* Redis misnames it */
    if (!shebang_name_is_valid(function.name))
        redis_raise(lua, as_redis ? "Library " NAME_RULE : "Function " NAME_RULE);
    size_t index = library->functions.count;
    meter_spend(&interpreter->meter, index * (1 + function.name.size / 8));
    if (find(library->functions.at, index, function.name) != NULL)
        redis_raise(lua, "Function already exists in the library");

    lua_pushlightuserdata(lua, &interpreter->loading);
    lua_rawget(lua, LUA_REGISTRYINDEX);
    for (int what = NAME; what <= KEPT_EACH; what++) {
        lua_pushvalue(lua, what);
        lua_rawseti(lua, -2, place_of(index, what));
    }
    struct script_function *added = ARRAY_ADD(&library->functions);
    if (added == NULL) meter_raise(&interpreter->meter, METER_MEMORY);
    *added = function;
    return 0;
}

/* The library `redis`, also called `server`. */
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "modules/lua/sandbox/script_internal.h"
#include "resp/answer.h"
#include "types/score_text.h"

enum { LOG_WARNING = 3, LOG_SIZE_MAX = 1024, REPL_ALL = 3, COMMAND_STEPS = 50 };

/* Replaces the value on top by a table that has it under this name. */
static int wrap(lua_State *lua, const char *name)
{
    lua_createtable(lua, 0, 1);
    lua_insert(lua, -2);
    lua_setfield(lua, -2, name);
    return 1;
}

static int push_error(lua_State *lua, const char *text)
{
    lua_pushfstring(lua, "ERR %s", text);
    return wrap(lua, "err");
}

void redis_raise(lua_State *lua, const char *text)
{
    (void)push_error(lua, text);
    (void)lua_error(lua);
    UNREACHABLE();
}

/* ---- commands ---- */

/* Not as Lua prints them, which has only 14 digits. */
static struct bytes number_text(double number, char room[SCORE_TEXT_MAX])
{
    if (isnan(number)) return bytes_of_text(signbit(number) ? "-nan" : "nan");
    return score_text(number == 0 ? 0 : number, room);
}

/* Makes interpreter->argv of all that is on the stack. NULL, or why that is no command. */
static const char *take_arguments(struct interpreter *interpreter, lua_State *lua)
{
    size_t count = (size_t)lua_gettop(lua);
    if (count == 0) return "Please specify at least one argument for this redis lib call";
    interpreter->argv.count = 0;
    if (!ARRAY_ROOM(&interpreter->argv, count)) meter_raise(&interpreter->meter, METER_MEMORY);
    scratch_begin(interpreter);
    char *room = (char *)scratch_extend(interpreter, count * SCORE_TEXT_MAX);
    for (int i = 1; i <= (int)count; i++, room += SCORE_TEXT_MAX) {
        int type = lua_type(lua, i);
        if (type != LUA_TSTRING && type != LUA_TNUMBER)
            return "Lua redis lib command arguments must be strings or integers";
        interpreter->argv.at[interpreter->argv.count++] =
            type == LUA_TSTRING ? bytes_at(lua, i) : number_text(lua_tonumber(lua, i), room);
    }
    return NULL;
}

/* Pushes the reply. True: it is an error. */
static bool run_command(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    struct meter *meter = &interpreter->meter;
    const struct script_run *run = interpreter->run;
    struct answer reply = {.format = resp_format(interpreter->resp), .out = &interpreter->reply};
    const char *complaint = take_arguments(interpreter, lua);
    if (complaint != NULL) return push_error(lua, complaint);
    meter->steps += COMMAND_STEPS;
    meter_look(meter); /* nobody knows how long the last one took */
    interpreter->reply.size = 0;
    if (!run->host->command(
            run->ctx, (uint32_t)interpreter->argv.count, interpreter->argv.at, &reply))
        meter_raise(meter, METER_STOPPED);
    if (interpreter->reply.failed) meter_raise(meter, METER_MEMORY);
    lua_settop(lua, 0);
    bool is_error = convert_reply(lua, buffer_view(&interpreter->reply));
    buffer_reset(&interpreter->reply, BUFFER_KEEP);
    return is_error;
}

static int redis_call(lua_State *lua)
{
    return run_command(lua) ? lua_error(lua) : 1;
}

static int redis_pcall(lua_State *lua)
{
    (void)run_command(lua);
    return 1;
}

static int redis_acl_check_cmd(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    const struct script_run *run = interpreter->run;
    const char *complaint = take_arguments(interpreter, lua);
    if (complaint != NULL) redis_raise(lua, complaint);
    enum err err =
        run->host->may_run(run->ctx, (uint32_t)interpreter->argv.count, interpreter->argv.at);
    if (err == ERR_NOT_FOUND) redis_raise(lua, "Invalid command passed to redis.acl_check_cmd()");
    lua_pushboolean(lua, err == OK);
    return 1;
}

static int redis_setresp(lua_State *lua)
{
    if (lua_gettop(lua) != 1) redis_raise(lua, "redis.setresp() requires one argument.");
    int64_t version = integer_of(lua_tonumber(lua, 1));
    if (version != 2 && version != 3) redis_raise(lua, "RESP version must be 2 or 3.");
    interpreter_of(lua)->resp = (int)version;
    return 0;
}

/* ---- results ---- */

static bool has_one_string(lua_State *lua)
{
    return lua_gettop(lua) == 1 && lua_type(lua, 1) == LUA_TSTRING;
}

static int redis_status_reply(lua_State *lua)
{
    if (!has_one_string(lua)) return push_error(lua, "wrong number or type of arguments");
    return wrap(lua, "ok");
}

/* The first of several words is the error's own; line ends around the rest are dropped. */
static int redis_error_reply(lua_State *lua)
{
    if (!has_one_string(lua)) return push_error(lua, "wrong number or type of arguments");
    const char *text = lua_tostring(lua, 1);
    text += text[0] == '-';
    const char *blank = strchr(text, ' '), *rest = blank != NULL ? blank + 1 : text;
    push_bytes(lua, blank != NULL ? bytes_of(text, (size_t)(rest - text)) : bytes_of_text("ERR "));
    rest += strspn(rest, "\r\n");
    size_t size = strlen(rest);
    while (size > 0 && (rest[size - 1] == '\r' || rest[size - 1] == '\n'))
        size--;
    lua_pushlstring(lua, rest, size);
    lua_concat(lua, 2);
    return wrap(lua, "err");
}

/* ---- the rest ---- */

static int redis_sha1hex(lua_State *lua)
{
    char sha[SCRIPT_SHA_SIZE + 1];
    if (lua_gettop(lua) != 1) redis_raise(lua, "wrong number of arguments");
    struct bytes text = bytes_at(lua, 1);
    meter_spend(meter_of(lua), 32 + text.size / 2);
    script_sha(text, sha);
    lua_pushlstring(lua, sha, SCRIPT_SHA_SIZE);
    return 1;
}

/* A library that is being loaded has no host: each node loads it, and again and again. */
static int redis_log(lua_State *lua)
{
    const struct script_run *run = interpreter_of(lua)->run;
    uint8_t line[LOG_SIZE_MAX];
    size_t size = 0;
    if (lua_gettop(lua) < 2)
        redis_raise(lua, "redis.log() or server.log() requires two arguments or more.");
    if (!lua_isnumber(lua, 1)) redis_raise(lua, "First argument must be a number (log level).");
    int64_t level = integer_of(lua_tonumber(lua, 1));
    if (level < 0 || level > LOG_WARNING) redis_raise(lua, "Invalid log level.");
    for (int i = 2; i <= lua_gettop(lua) && size < sizeof line; i++) {
        struct bytes word = bytes_at(lua, i);
        if (word.at == NULL) continue;
        if (i > 2) line[size++] = ' ';
        if (word.size > sizeof line - size) word.size = sizeof line - size;
        memcpy(line + size, word.at, word.size);
        size += word.size;
    }
    meter_spend(meter_of(lua), METER_LOOK_STEPS + 1);
    if (run != NULL) run->host->log(run->ctx, (int)level, bytes_of(line, size));
    return 0;
}

/* All effects are replicated, whatever a script says. */
static int redis_set_repl(lua_State *lua)
{
    if (lua_gettop(lua) != 1)
        redis_raise(lua, "redis.set_repl() or server.set_repl() requires one argument.");
    int64_t flags = integer_of(lua_tonumber(lua, 1));
    if (flags < 0 || flags > REPL_ALL) {
        redis_raise(
            lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
    }
    return 0;
}

static int redis_replicate_commands(lua_State *lua)
{
    lua_pushboolean(lua, true);
    return 1;
}

/* These two do what they do in Redis when no debugger is there. */
static int redis_breakpoint(lua_State *lua)
{
    lua_pushboolean(lua, false);
    return 1;
}

static int redis_debug(lua_State *lua)
{
    (void)lua;
    return 0;
}

static void set_number(lua_State *lua, const char *name, long number)
{
    lua_pushinteger(lua, number);
    lua_setfield(lua, -2, name);
}

static void fill_common(lua_State *lua)
{
    static const char *const levels[] = {"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"};
    const char *version = interpreter_of(lua)->version;
    long number = 0;
    for (int level = 0; level <= LOG_WARNING; level++)
        set_number(lua, levels[level], level);
    lua_pushcfunction(lua, redis_log);
    lua_setfield(lua, -2, "log");
    lua_pushstring(lua, version);
    lua_setfield(lua, -2, "REDIS_VERSION");
    for (int part = 0; part < 3; part++) {
        char *end;
        number = number << 8 | strtol(version, &end, 10);
        version = end + (*end == '.');
    }
    set_number(lua, "REDIS_VERSION_NUM", number);
}

void redis_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"call", redis_call}, {"pcall", redis_pcall},
        {"acl_check_cmd", redis_acl_check_cmd}, {"setresp", redis_setresp},
        {"status_reply", redis_status_reply}, {"error_reply", redis_error_reply},
        {"sha1hex", redis_sha1hex}, {"set_repl", redis_set_repl},
        {"replicate_commands", redis_replicate_commands}, {"breakpoint", redis_breakpoint},
        {"debug", redis_debug}, {NULL, NULL}};
    luaL_register(lua, NULL, functions);
    fill_common(lua);
    set_number(lua, "REPL_NONE", 0);
    set_number(lua, "REPL_AOF", 1);
    set_number(lua, "REPL_SLAVE", 2);
    set_number(lua, "REPL_REPLICA", 2);
    set_number(lua, "REPL_ALL", REPL_ALL);
}

void redis_fill_loading(lua_State *lua, const char *table_name)
{
    fill_common(lua);
    lua_pushfstring(lua, "%s.register_function", table_name);
    lua_pushcclosure(lua, library_register, 1);
    lua_setfield(lua, -2, "register_function");
}

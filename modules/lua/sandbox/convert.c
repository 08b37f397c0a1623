/* Replies of commands as values of Lua, and a script's result as an answer, by the rules of Redis.
 *
 * A reply goes through RESP and is not built in Lua as it is written: an error of Lua is a long jump, which must not
 * pass through a command; and commands take back, insert and repeat what they have written. */
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "modules/lua/sandbox/script_internal.h"
#include "resp/answer.h"
#include "resp/reply.h"
#include "resp/resp.h"
#include "types/score_text.h"

enum { PLACES_EACH = 8, ERROR_SIZE_MAX = 64 << 10, FORMAT_SIZE = 3 };

/* ---- replies ---- */

static void push_named(lua_State *lua, const char *name, struct bytes text)
{
    lua_createtable(lua, 0, 1);
    push_bytes(lua, text);
    lua_setfield(lua, -2, name);
}

static void push_verbatim(lua_State *lua, struct bytes text)
{
    lua_createtable(lua, 0, 1);
    push_named(lua, "string", text);
    lua_pushlstring(lua, (const char *)text.at - FORMAT_SIZE - 1, FORMAT_SIZE);
    lua_setfield(lua, -2, "format");
    lua_setfield(lua, -2, "verbatim_string");
}

static void push_reply(lua_State *lua, struct meter *meter, struct bytes *rest);

static void push_set_or_map(
    lua_State *lua, struct meter *meter, struct bytes *rest, struct answer_piece piece)
{
    lua_createtable(lua, 0, 1);
    lua_newtable(lua);
    for (int64_t i = 0; i < piece.number; i++) {
        push_reply(lua, meter, rest);
        if (piece.type == ANSWER_MAP) {
            push_reply(lua, meter, rest);
        } else {
            lua_pushboolean(lua, true);
        }
        lua_rawset(lua, -3);
    }
    lua_setfield(lua, -2, piece.type == ANSWER_MAP ? "map" : "set");
}

static void push_reply(lua_State *lua, struct meter *meter, struct bytes *rest)
{
    struct answer_piece piece;
    const uint8_t *mark = rest->at;
    bool sound = reply_take(rest, &piece);
    ASSERT(sound);
    meter_spend(meter, 4);
    luaL_checkstack(lua, PLACES_EACH, "reply");
    switch (piece.type) {
    case ANSWER_NOTHING:
        if (*mark == '_') {
            lua_pushnil(lua);
        } else {
            lua_pushboolean(lua, false);
        }
        break;
    case ANSWER_INTEGER:
        if (*mark == '#') {
            lua_pushboolean(lua, piece.number != 0);
        } else {
            lua_pushnumber(lua, (double)piece.number);
        }
        break;
    case ANSWER_BYTES:
        (*mark == '=' ? push_verbatim : push_bytes)(lua, piece.text);
        break;
    case ANSWER_STATUS:
        push_named(lua, "ok", piece.text);
        break;
    case ANSWER_ERROR:
        push_named(lua, "err", piece.text);
        break;
    case ANSWER_REAL:
        lua_createtable(lua, 0, 1);
        lua_pushnumber(lua, strtod((const char *)piece.text.at, NULL)); /* a CR follows */
        lua_setfield(lua, -2, "double");
        break;
    case ANSWER_ARRAY:
        lua_createtable(lua, (int)piece.number, 0);
        for (int i = 1; i <= piece.number; i++) {
            push_reply(lua, meter, rest);
            lua_rawseti(lua, -2, i);
        }
        break;
    case ANSWER_SET:
    case ANSWER_MAP:
        push_set_or_map(lua, meter, rest, piece);
        break;
    }
}

bool convert_reply(lua_State *lua, struct bytes reply)
{
    struct bytes rest = reply;
    push_reply(lua, meter_of(lua), &rest);
    return reply.at[0] == '-';
}

/* ---- results ---- */

struct result {
    lua_State *lua;
    struct interpreter *interpreter;
    struct answer *answer;
    size_t start; /* of this answer in its buffer */
    /* Only clients get what no command answers: booleans, big numbers, verbatim strings. Doors get the nearest. */
    bool resp_3;
};

/* For so many bytes, and a header. */
static void make_room(struct result *result, size_t size)
{
    struct meter *meter = &result->interpreter->meter;
    meter_spend(meter, 4 + size / METER_STEP_BYTES);
    if (answer_size(result->answer) - result->start + size > meter->limits->answer_size)
        meter_raise(meter, METER_ANSWER);
    if (result->answer->out->failed) meter_raise(meter, METER_MEMORY);
}

/* What was last written, but for the end of the line, must not have one. */
static void flatten(struct answer *answer, size_t size)
{
    if (answer->out->failed) return;
    uint8_t *at = answer->out->at + answer->out->size - 2 - size;
    for (size_t i = 0; i < size; i++) {
        if (at[i] == '\r' || at[i] == '\n') at[i] = ' ';
    }
}

static void write_line(struct answer *answer, char mark, struct bytes text)
{
    answer_again(answer, bytes_of(&mark, 1));
    answer_again(answer, text);
    answer_again(answer, bytes_of("\r\n", 2));
    flatten(answer, text.size);
}

void convert_error(struct answer *answer, struct bytes text)
{
    if (text.size > ERROR_SIZE_MAX) text.size = ERROR_SIZE_MAX;
    write_line(answer, '-', text);
    answer->error = ANSWER_WRONG;
}

static void write_value(struct result *result, int depth);

/* Each of these is given the field that makes a table special, on top. */

static void write_message(struct result *result, char mark)
{
    struct bytes text = bytes_of_text(lua_tostring(result->lua, -1));
    make_room(result, text.size);
    write_line(result->answer, mark, text);
}

static void write_double(struct result *result)
{
    char room[SCORE_TEXT_MAX];
    double number = lua_tonumber(result->lua, -1);
    answer_real(result->answer, isnan(number) ? bytes_of_text("nan") : score_text(number, room));
}

static void write_big_number(struct result *result)
{
    struct bytes text = bytes_at(result->lua, -1);
    make_room(result, text.size);
    if (result->resp_3) {
        write_line(result->answer, '(', text);
    } else {
        answer_bytes(result->answer, text);
        flatten(result->answer, text.size);
    }
}

static void write_verbatim(struct result *result)
{
    lua_State *lua = result->lua;
    struct buffer *out = result->answer->out;
    int table = lua_gettop(lua);
    if (push_raw_field(lua, table, "format") != LUA_TSTRING ||
        push_raw_field(lua, table, "string") != LUA_TSTRING) {
        answer_array(result->answer, 0);
        return;
    }
    struct bytes format = bytes_of_text(lua_tostring(lua, -2)), text = bytes_at(lua, -1);
    make_room(result, text.size);
    resp_verbatim(out, result->resp_3 ? 3 : 2, text);
    if (!result->resp_3 || out->failed) return;
    uint8_t *at = out->at + out->size - 2 - text.size - 1 - FORMAT_SIZE;
    for (size_t i = 0; i < FORMAT_SIZE; i++)
        at[i] = i < format.size ? format.at[i] : ' ';
}

static void write_pairs(struct result *result, int depth, bool with_values)
{
    lua_State *lua = result->lua;
    int table = lua_gettop(lua);
    uint64_t count = 0;
    for (lua_pushnil(lua); lua_next(lua, table); lua_pop(lua, 1), count++)
        meter_spend(&result->interpreter->meter, 2);
    meter_spend_call(&result->interpreter->meter); /* it may have many empty places */
    (with_values ? answer_map : answer_set)(result->answer, count);
    for (lua_pushnil(lua); count > 0; count--) {
        /* the collector may take from a weak table meanwhile */
        if (!lua_next(lua, table)) luaL_error(lua, "the result changed while it was written");
        lua_pushvalue(lua, -2);
        write_value(result, depth + 1);
        if (with_values) write_value(result, depth + 1);
        lua_settop(lua, table + 1);
    }
}

/* Pushes a field of the table on top, if the field has this type. No metatable is asked: no script runs any more. */
static bool push_field(lua_State *lua, const char *name, int type)
{
    if (push_raw_field(lua, lua_gettop(lua), name) == type) return true;
    lua_pop(lua, 1);
    return false;
}

static void write_table(struct result *result, int depth)
{
    lua_State *lua = result->lua;
    int table = lua_gettop(lua), count = 0;
    if (depth == SCRIPT_DEPTH_MAX || !lua_checkstack(lua, PLACES_EACH)) {
        write_line(result->answer, '-', bytes_of_text("ERR reached lua stack limit"));
        return;
    }
    meter_spend(&result->interpreter->meter, 20);
    if (push_field(lua, "err", LUA_TSTRING)) {
        write_message(result, '-');
        if (depth == 0) result->answer->error = ANSWER_WRONG;
    } else if (push_field(lua, "ok", LUA_TSTRING)) {
        write_message(result, '+');
    } else if (push_field(lua, "double", LUA_TNUMBER)) {
        write_double(result);
    } else if (push_field(lua, "big_number", LUA_TSTRING)) {
        write_big_number(result);
    } else if (push_field(lua, "verbatim_string", LUA_TTABLE)) {
        write_verbatim(result);
    } else if (push_field(lua, "map", LUA_TTABLE)) {
        write_pairs(result, depth, true);
    } else if (push_field(lua, "set", LUA_TTABLE)) {
        write_pairs(result, depth, false);
    } else {
        for (; lua_rawgeti(lua, table, count + 1), !lua_isnil(lua, -1); lua_pop(lua, 1), count++)
            meter_spend(&result->interpreter->meter, 1);
        answer_array(result->answer, (uint64_t)count);
        for (int i = 1; i <= count; i++) {
            lua_rawgeti(lua, table, i);
            write_value(result, depth + 1);
        }
    }
}

static void write_boolean(struct result *result, bool truth)
{
    if (result->interpreter->resp == 3 && result->resp_3) {
        write_line(result->answer, '#', bytes_of_text(truth ? "t" : "f"));
    } else if (result->interpreter->resp == 3 || truth) {
        answer_integer(result->answer, truth);
    } else {
        answer_null(result->answer);
    }
}

/* Pops it. */
static void write_value(struct result *result, int depth)
{
    lua_State *lua = result->lua;
    int top = lua_gettop(lua), type = lua_type(lua, top);
    make_room(result, type == LUA_TSTRING ? lua_objlen(lua, top) : 0);
    if (type == LUA_TSTRING) {
        answer_bytes(result->answer, bytes_at(lua, top));
    } else if (type == LUA_TNUMBER) {
        answer_integer(result->answer, integer_of(lua_tonumber(lua, top)));
    } else if (type == LUA_TBOOLEAN) {
        write_boolean(result, lua_toboolean(lua, top));
    } else if (type == LUA_TTABLE) {
        write_table(result, depth);
    } else {
        answer_null(result->answer);
    }
    lua_settop(lua, top - 1);
}

void convert_result(lua_State *lua, struct answer *answer)
{
    struct result result = {.lua = lua,
        .interpreter = interpreter_of(lua),
        .answer = answer,
        .start = answer_size(answer),
        .resp_3 = answer->format == resp_format(3)};
    write_value(&result, 0);
}

/* The library `cjson`, with the results, settings and errors of Lua CJSON 2.1.0 as Redis has it.
 *
 * Debian's build of that cannot serve: it allocates behind Lua's back, loses that memory at an error, keeps its
 * settings from run to run, and cannot be ended while it writes out a table that is 2^40 tables by reference.
 *
 * The upvalue of each function is its settings: the interpreter's, or those of one cjson.new(). */
#include <ctype.h>
#include <limits.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "modules/lua/sandbox/script_internal.h"
#include "types/score_text.h"

enum { PRECISION_MAX = 14, PLACES_EACH = 4, NUMBER_STEPS = 50 };
enum { INVALID_REFUSED, INVALID_WRITTEN, INVALID_AS_NULL };

const struct cjson_settings cjson_defaults = {.sparse_ratio = 2,
    .sparse_safe = 10,
    .encode_depth = SCRIPT_DEPTH_MAX,
    .decode_depth = SCRIPT_DEPTH_MAX,
    .precision = PRECISION_MAX,
    .keep_buffer = true,
    .decode_invalid = true};

/* A table whose metatable has this field is encoded as an array, even if it is empty. */
#define ARRAY_MARK "__is_cjson_array"
enum { ARRAY_METATABLE = 2 }; /* its place on the stack while arrays are decoded with it */

/* What follows a backslash, and what that stands for. */
static const char escapes[] = "\"\\/bfnrt", escaped[] = "\"\\/\b\f\n\r\t";

struct json {
    lua_State *lua;
    struct interpreter *interpreter;
    const struct cjson_settings *settings;
    int depth;
    const char *text, *at; /* that is decoded; a NUL ends it */
};

static struct cjson_settings *settings_of(lua_State *lua)
{
    return lua_touserdata(lua, lua_upvalueindex(1));
}

static struct json json_begin(lua_State *lua)
{
    luaL_argcheck(lua, lua_gettop(lua) == 1, 1, "expected 1 argument");
    return (struct json){
        .lua = lua, .interpreter = interpreter_of(lua), .settings = settings_of(lua)};
}

static bool descend(struct json *json, int depth_max)
{
    return ++json->depth <= depth_max && json->depth <= SCRIPT_DEPTH_MAX &&
        lua_checkstack(json->lua, PLACES_EACH);
}

/* ---- encoding ---- */

static void put(struct json *json, const char *text)
{
    scratch_add(json->interpreter, bytes_of_text(text));
}

static void refuse_value(struct json *json, int index, const char *reason)
{
    luaL_error(json->lua, "Cannot serialise %s: %s", luaL_typename(json->lua, index), reason);
}

static bool needs_escape(uint8_t byte)
{
    return byte < ' ' || byte == '"' || byte == '\\' || byte == '/' || byte == 0x7f;
}

static void encode_string(struct json *json, struct bytes text)
{
    struct interpreter *interpreter = json->interpreter;
    size_t done = 0;
    meter_spend(&interpreter->meter, text.size / 8);
    put(json, "\"");
    for (size_t i = 0; i < text.size; i++) {
        if (!needs_escape(text.at[i])) continue;
        char escape[] = "\\u0000";
        const char *known = memchr(escaped, text.at[i], sizeof escaped - 1);
        if (known != NULL) {
            escape[1] = escapes[known - escaped];
            escape[2] = 0;
        } else {
            bytes_hex(bytes_of(text.at + i, 1), escape + 4);
        }
        scratch_add(interpreter, bytes_of(text.at + done, i - done));
        put(json, escape);
        done = i + 1;
    }
    scratch_add(interpreter, bytes_skip(text, done));
    put(json, "\"");
}

static void encode_number(struct json *json, int index)
{
    char text[SCORE_TEXT_MAX];
    const struct cjson_settings *settings = json->settings;
    double number = lua_tonumber(json->lua, index);
    if (settings->precision == PRECISION_MAX && fabs(number) < 1e14 &&
        number == (double)(int64_t)number) {
        scratch_add(json->interpreter, score_text(number, text));
    } else if (!isfinite(number) && settings->encode_invalid == INVALID_REFUSED) {
        refuse_value(json, index, "must not be NaN or Inf");
    } else if (!isfinite(number) && settings->encode_invalid == INVALID_AS_NULL) {
        put(json, "null");
    } else {
        meter_spend(&json->interpreter->meter, NUMBER_STEPS);
        (void)snprintf(text, sizeof text, "%.*g", settings->precision, number);
        put(json, isnan(number) ? "nan" : text);
    }
}

/* Of the table on top; 0: it is written as an object. */
static int array_length(struct json *json)
{
    lua_State *lua = json->lua;
    const struct cjson_settings *settings = json->settings;
    double last = 0, count = 0;
    meter_spend_call(&json->interpreter->meter); /* it may have many empty places */
    for (lua_pushnil(lua); lua_next(lua, -2); lua_pop(lua, 1), count++) {
        double key = lua_type(lua, -2) == LUA_TNUMBER ? lua_tonumber(lua, -2) : 0;
        meter_spend(&json->interpreter->meter, 3);
        if (key < 1 || floor(key) != key) {
            lua_pop(lua, 2);
            return 0;
        }
        if (key > last) last = key;
    }
    if (last >= INT_MAX) return 0;
    if (settings->sparse_ratio == 0 || last <= count * settings->sparse_ratio ||
        last <= settings->sparse_safe)
        return (int)last;
    if (!settings->sparse_convert) refuse_value(json, -1, "excessively sparse array");
    return 0;
}

/* Of the table on top. It asks no metamethod, because no script may run while the scratch buffer is in use. */
static bool is_marked_array(lua_State *lua)
{
    if (!lua_getmetatable(lua, -1)) return false;
    int metatable = lua_gettop(lua);
    sandbox_unseal(lua, metatable);
    (void)push_raw_field(lua, metatable, ARRAY_MARK);
    bool marked = lua_toboolean(lua, -1);
    lua_pop(lua, 2);
    return marked;
}

static void encode_value(struct json *json);

static void encode_object(struct json *json)
{
    lua_State *lua = json->lua;
    const char *separator = "";
    put(json, "{");
    for (lua_pushnil(lua); lua_next(lua, -2); separator = ",") {
        put(json, separator);
        if (lua_type(lua, -2) == LUA_TSTRING) {
            encode_string(json, bytes_at(lua, -2));
        } else if (lua_type(lua, -2) == LUA_TNUMBER) {
            put(json, "\"");
            encode_number(json, -2);
            put(json, "\"");
        } else {
            refuse_value(json, -2, "table key must be a number or string");
        }
        put(json, ":");
        encode_value(json);
    }
    put(json, "}");
}

static void encode_table(struct json *json)
{
    if (!descend(json, json->settings->encode_depth))
        luaL_error(json->lua, "Cannot serialise, excessive nesting (%d)", json->depth);
    sandbox_unseal(json->lua, lua_gettop(json->lua));
    bool marked = is_marked_array(json->lua);
    int length = marked ? (int)lua_objlen(json->lua, -1) : array_length(json);
    if (marked || length > 0) {
        put(json, "[");
        for (int i = 0; i < length; i++) {
            if (i > 0) put(json, ",");
            lua_rawgeti(json->lua, -1, i + 1);
            encode_value(json);
        }
        put(json, "]");
    } else {
        encode_object(json);
    }
    json->depth--;
}

/* Pops it. */
static void encode_value(struct json *json)
{
    lua_State *lua = json->lua;
    int type = lua_type(lua, -1);
    if (type == LUA_TSTRING) {
        encode_string(json, bytes_at(lua, -1));
    } else if (type == LUA_TNUMBER) {
        encode_number(json, -1);
    } else if (type == LUA_TBOOLEAN) {
        put(json, lua_toboolean(lua, -1) ? "true" : "false");
    } else if (type == LUA_TTABLE) {
        encode_table(json);
    } else if (type == LUA_TNIL || type == LUA_TLIGHTUSERDATA) {
        put(json, "null"); /* scripts have no such value but cjson.null */
    } else {
        refuse_value(json, -1, "type not supported");
    }
    lua_pop(lua, 1);
}

static int cjson_encode(lua_State *lua)
{
    struct json json = json_begin(lua);
    scratch_begin(json.interpreter);
    encode_value(&json);
    scratch_push(json.interpreter, lua);
    return 1;
}

/* ---- tokens ---- */

/* Those up to T_END are the characters of `marks`; the others push their value. */
enum token_type {
    T_OBJ_BEGIN,
    T_OBJ_END,
    T_ARR_BEGIN,
    T_ARR_END,
    T_COLON,
    T_COMMA,
    T_END,
    T_STRING,
    T_NUMBER,
    T_BOOLEAN,
    T_NULL,
    T_ERROR
};
static const char marks[] = "{}[]:,";

struct token {
    enum token_type type;
    const char *at;
    const char *error;
};

static void refuse_token(struct json *json, const char *expected, struct token token)
{
    static const char *const names[] = {"T_OBJ_BEGIN", "T_OBJ_END", "T_ARR_BEGIN", "T_ARR_END",
        "T_COLON", "T_COMMA", "T_END", "T_STRING", "T_NUMBER", "T_BOOLEAN", "T_NULL"};
    luaL_error(json->lua, "Expected %s but found %s at character %d", expected,
        token.type == T_ERROR ? token.error : names[token.type], (int)(token.at - json->text) + 1);
}

static struct token bad_token(struct json *json, const char *error)
{
    return (struct token){T_ERROR, json->at, error};
}

/* Of \uXXXX; -1: that is not there. */
static long code_unit(const char *at)
{
    char digits[5] = {0};
    if (at[0] != '\\' || at[1] != 'u') return -1;
    for (size_t i = 0; i < 4; i++) {
        if (!isxdigit((uint8_t)at[2 + i])) return -1;
        digits[i] = at[2 + i];
    }
    return strtol(digits, NULL, 16);
}

static bool take_unicode(struct json *json)
{
    enum { UNIT_SIZE = 6, HIGH = 0xd800, LOW = 0xdc00, SURROGATES = 0x400 };
    long code = code_unit(json->at);
    if (code < 0 || (code >= LOW && code < LOW + SURROGATES)) return false;
    if (code >= HIGH && code < LOW) {
        long low = code_unit(json->at + UNIT_SIZE);
        if (low < LOW || low >= LOW + SURROGATES) return false;
        code = 0x10000 + (code - HIGH) * SURROGATES + (low - LOW);
        json->at += UNIT_SIZE;
    }
    json->at += UNIT_SIZE;
    size_t size = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    uint8_t *at = scratch_extend(json->interpreter, size);
    for (size_t i = size - 1; i > 0; i--, code >>= 6)
        at[i] = (uint8_t)(0x80 | (code & 0x3f));
    at[0] = (uint8_t)(size == 1 ? code : code | 0xff00 >> size);
    return true;
}

static struct token take_string(struct json *json)
{
    struct token token = {.type = T_STRING, .at = json->at++};
    scratch_begin(json->interpreter);
    for (;;) {
        const char *plain = json->at;
        while (*json->at != '"' && *json->at != '\\' && *json->at != 0)
            json->at++;
        scratch_add(json->interpreter, bytes_of(plain, (size_t)(json->at - plain)));
        if (*json->at == '"') break;
        if (*json->at == 0) return bad_token(json, "unexpected end of string");
        const char *known = memchr(escapes, json->at[1], sizeof escapes - 1);
        if (known != NULL) {
            scratch_add(json->interpreter, bytes_of(&escaped[known - escapes], 1));
            json->at += 2;
        } else if (json->at[1] != 'u') {
            return bad_token(json, "invalid escape code");
        } else if (!take_unicode(json)) {
            return bad_token(json, "invalid unicode escape code");
        }
    }
    json->at++;
    scratch_push(json->interpreter, json->lua);
    return token;
}

/* One that strtod() takes, though JSON does not have it. */
static bool is_invalid_number(const char *at)
{
    if (*at == '+') return true;
    at += *at == '-';
    if (*at == '0') return (at[1] | 0x20) == 'x' || isdigit((uint8_t)at[1]);
    return strncasecmp(at, "inf", 3) == 0 || strncasecmp(at, "nan", 3) == 0;
}

static struct token take_number(struct json *json)
{
    struct token token = {.type = T_NUMBER, .at = json->at};
    char *end;
    bool invalid = is_invalid_number(json->at),
         refused = invalid && !json->settings->decode_invalid;
    if (*json->at != '-' && !isdigit((uint8_t)*json->at) && (!invalid || refused))
        return bad_token(json, "invalid token");
    double number = strtod(json->at, &end);
    if (refused || end == json->at) return bad_token(json, "invalid number");
    json->at = end;
    lua_pushnumber(json->lua, number);
    return token;
}

static bool take_word(struct json *json, const char *word)
{
    if (*json->at != *word || strncmp(json->at, word, strlen(word)) != 0) return false;
    json->at += strlen(word);
    return true;
}

static struct token take_token(struct json *json)
{
    meter_spend(&json->interpreter->meter, 4);
    while (*json->at == ' ' || *json->at == '\t' || *json->at == '\n' || *json->at == '\r')
        json->at++;
    const char *at = json->at;
    if (*at == '"') return take_string(json);
    const char *mark = strchr(marks, *at);
    if (mark != NULL) {
        json->at += *at != 0;
        return (struct token){.type = (enum token_type)(mark - marks), .at = at};
    }
    if (take_word(json, "true") || take_word(json, "false")) {
        lua_pushboolean(json->lua, *at == 't');
        return (struct token){.type = T_BOOLEAN, .at = at};
    }
    if (!take_word(json, "null")) return take_number(json);
    lua_pushlightuserdata(json->lua, NULL);
    return (struct token){.type = T_NULL, .at = at};
}

/* ---- decoding ---- */

static void decode_value(struct json *json, struct token token);

static void decode_table(struct json *json, bool object)
{
    lua_State *lua = json->lua;
    enum token_type end = object ? T_OBJ_END : T_ARR_END;
    if (!descend(json, json->settings->decode_depth)) {
        luaL_error(lua, "Found too many nested data structures (%d) at character %d", json->depth,
            (int)(json->at - json->text));
    }
    lua_newtable(lua);
    if (!object && json->settings->marks_arrays) {
        lua_pushvalue(lua, ARRAY_METATABLE);
        (void)lua_setmetatable(lua, -2);
    }
    struct token token = take_token(json);
    for (int index = 1; index > 1 || token.type != end; index++, token = take_token(json)) {
        if (object) {
            if (token.type != T_STRING) refuse_token(json, "object key string", token);
            token = take_token(json);
            if (token.type != T_COLON) refuse_token(json, "colon", token);
            decode_value(json, take_token(json));
            lua_rawset(lua, -3);
        } else {
            decode_value(json, token);
            lua_rawseti(lua, -2, index);
        }
        token = take_token(json);
        if (token.type == end) break;
        if (token.type != T_COMMA)
            refuse_token(json, object ? "comma or object end" : "comma or array end", token);
    }
    json->depth--;
}

static void decode_value(struct json *json, struct token token)
{
    if (token.type == T_OBJ_BEGIN || token.type == T_ARR_BEGIN) {
        decode_table(json, token.type == T_OBJ_BEGIN);
    } else if (token.type <= T_END || token.type == T_ERROR) {
        refuse_token(json, "value", token);
    }
}

static int cjson_decode(lua_State *lua)
{
    struct json json = json_begin(lua);
    struct bytes text = bytes_argument(lua, 1);
    if (text.size >= 2 && (text.at[0] == 0 || text.at[1] == 0))
        return luaL_error(lua, "JSON parser does not support UTF-16 or UTF-32");
    json.text = json.at = (const char *)text.at;
    if (json.settings->marks_arrays) {
        lua_createtable(lua, 0, 1);
        lua_pushboolean(lua, true);
        lua_setfield(lua, ARRAY_METATABLE, ARRAY_MARK);
        sandbox_seal(lua);
    }
    decode_value(&json, take_token(&json));
    struct token token = take_token(&json);
    if (token.type != T_END) refuse_token(&json, "the end", token);
    return 1;
}

/* ---- settings: each is set if an argument is given, and returned ---- */

static struct cjson_settings *settings_arguments(lua_State *lua, int count)
{
    luaL_argcheck(lua, lua_gettop(lua) <= count, count + 1, "found too many arguments");
    lua_settop(lua, count);
    return settings_of(lua);
}

static int set_integer(lua_State *lua, int index, int *setting, int least, int most)
{
    if (!lua_isnil(lua, index)) {
        int value = luaL_checkint(lua, index);
        if (value < least || value > most) {
            luaL_argerror(
                lua, 1, lua_pushfstring(lua, "expected integer between %d and %d", least, most));
        }
        *setting = value;
    }
    lua_pushinteger(lua, *setting);
    return 1;
}

static int set_switch(lua_State *lua, int *setting, bool may_be_null)
{
    const char *const words[] = {"off", "on", may_be_null ? "null" : NULL, NULL};
    if (lua_isboolean(lua, 1)) {
        *setting = lua_toboolean(lua, 1);
    } else if (!lua_isnil(lua, 1)) {
        *setting = luaL_checkoption(lua, 1, NULL, words);
    }
    if (*setting == INVALID_AS_NULL) {
        lua_pushliteral(lua, "null");
    } else {
        lua_pushboolean(lua, *setting);
    }
    return 1;
}

static int cjson_encode_sparse_array(lua_State *lua)
{
    struct cjson_settings *settings = settings_arguments(lua, 3);
    (void)set_switch(lua, &settings->sparse_convert, false);
    (void)set_integer(lua, 2, &settings->sparse_ratio, 0, INT_MAX);
    (void)set_integer(lua, 3, &settings->sparse_safe, 0, INT_MAX);
    return 3;
}

static int cjson_encode_max_depth(lua_State *lua)
{
    return set_integer(lua, 1, &settings_arguments(lua, 1)->encode_depth, 1, INT_MAX);
}

static int cjson_decode_max_depth(lua_State *lua)
{
    return set_integer(lua, 1, &settings_arguments(lua, 1)->decode_depth, 1, INT_MAX);
}

static int cjson_encode_number_precision(lua_State *lua)
{
    return set_integer(lua, 1, &settings_arguments(lua, 1)->precision, 1, PRECISION_MAX);
}

static int cjson_encode_keep_buffer(lua_State *lua)
{
    return set_switch(lua, &settings_arguments(lua, 1)->keep_buffer, false);
}

static int cjson_encode_invalid_numbers(lua_State *lua)
{
    return set_switch(lua, &settings_arguments(lua, 1)->encode_invalid, true);
}

static int cjson_decode_invalid_numbers(lua_State *lua)
{
    return set_switch(lua, &settings_arguments(lua, 1)->decode_invalid, false);
}

static int cjson_decode_array_with_array_mt(lua_State *lua)
{
    return set_switch(lua, &settings_arguments(lua, 1)->marks_arrays, false);
}

static int cjson_new(lua_State *lua);

/* The settings are on top of the table, and are popped. */
static void fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"encode", cjson_encode}, {"decode", cjson_decode},
        {"decode_array_with_array_mt", cjson_decode_array_with_array_mt},
        {"encode_sparse_array", cjson_encode_sparse_array},
        {"encode_max_depth", cjson_encode_max_depth}, {"decode_max_depth", cjson_decode_max_depth},
        {"encode_number_precision", cjson_encode_number_precision},
        {"encode_keep_buffer", cjson_encode_keep_buffer},
        {"encode_invalid_numbers", cjson_encode_invalid_numbers},
        {"decode_invalid_numbers", cjson_decode_invalid_numbers}, {"new", cjson_new}, {NULL, NULL}};
    luaI_openlib(lua, NULL, functions, 1);
    lua_pushlightuserdata(lua, NULL);
    lua_setfield(lua, -2, "null");
    lua_pushliteral(lua, "cjson");
    lua_setfield(lua, -2, "_NAME");
    lua_pushliteral(lua, "2.1.0");
    lua_setfield(lua, -2, "_VERSION");
}

static int cjson_new(lua_State *lua)
{
    lua_newtable(lua);
    *(struct cjson_settings *)lua_newuserdata(lua, sizeof cjson_defaults) = cjson_defaults;
    fill(lua);
    return 1;
}

void cjson_fill(lua_State *lua)
{
    lua_pushlightuserdata(lua, &interpreter_of(lua)->cjson);
    fill(lua);
}

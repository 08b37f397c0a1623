/* The library `struct`: values as the bytes of C's types, by a format. */
#include <limits.h>

#include "modules/lua/sandbox/script_internal.h"

enum { INTEGER_SIZE_MAX = 32, ALIGN_DEFAULT = 8 };

struct format {
    lua_State *lua;
    const char *rest;
    bool big_endian;
    size_t align;
    /* The item that was read last. */
    char letter;
    size_t size; /* 0 for s and c0 */
};

static struct format format_argument(lua_State *lua)
{
    return (struct format){.lua = lua, .rest = luaL_checkstring(lua, 1), .align = 1};
}

static int take_number(struct format *format, int otherwise)
{
    int number = 0;
    if (*format->rest < '0' || *format->rest > '9') return otherwise;
    for (; *format->rest >= '0' && *format->rest <= '9'; format->rest++) {
        int digit = *format->rest - '0';
        if (number > (INT_MAX - digit) / 10) luaL_error(format->lua, "integral size overflow");
        number = number * 10 + digit;
    }
    return number;
}

static int take_size(struct format *format)
{
    char letter = format->letter;
    if (strchr("bBx", letter) != NULL) return 1;
    if (strchr("hH", letter) != NULL) return 2;
    if (strchr("lLTd", letter) != NULL) return 8;
    if (letter == 'f') return 4;
    if (letter == 's') return 0;
    if (letter == 'c') return take_number(format, 1);
    if (letter != 'i' && letter != 'I') {
        luaL_argerror(
            format->lua, 1, lua_pushfstring(format->lua, "invalid format option '%c'", letter));
    }
    int size = take_number(format, 4);
    if (size > INTEGER_SIZE_MAX) {
        luaL_error(
            format->lua, "integral size %d is larger than limit of %d", size, INTEGER_SIZE_MAX);
    }
    return size;
}

/* False: the format is at its end. */
static bool take_item(struct format *format)
{
    while ((format->letter = *format->rest) != 0) {
        format->rest++;
        meter_spend_call(meter_of(format->lua));
        if (format->letter == '<' || format->letter == '>') {
            format->big_endian = format->letter == '>';
        } else if (format->letter == '!') {
            int align = take_number(format, ALIGN_DEFAULT);
            if (align == 0 || (align & (align - 1)) != 0)
                luaL_error(format->lua, "alignment %d is not a power of 2", align);
            format->align = (size_t)align;
        } else if (format->letter != ' ') {
            format->size = (size_t)take_size(format);
            return true;
        }
    }
    return false;
}

/* Before the item, if that would begin at `offset`. */
static size_t padding(const struct format *format, size_t offset)
{
    if (format->size == 0 || format->letter == 'c') return 0;
    size_t unit = format->size < format->align ? format->size : format->align;
    return (unit - (offset & (unit - 1))) & (unit - 1);
}

/* Where the byte of the item is that counts 256^index. */
static size_t place_of(const struct format *format, size_t index)
{
    return format->big_endian ? format->size - 1 - index : index;
}

static uint64_t bits_of(const struct format *format, double number)
{
    float single = (float)number;
    if (format->letter == 'f') return load_u32(&single);
    if (format->letter == 'd') return load_u64(&number);
    if (number >= 0x1p63) return number < 0x1p64 ? (uint64_t)number : 0;
    return (uint64_t)integer_of(number);
}

static double number_of(const struct format *format, uint64_t bits)
{
    float single;
    double number;
    memcpy(&single, &bits, sizeof single);
    memcpy(&number, &bits, sizeof number);
    if (format->letter == 'f') return single;
    if (format->letter == 'd') return number;
    if (format->letter < 'a' || format->size == 0) return (double)bits;
    size_t unused = format->size < 8 ? 64 - 8 * format->size : 0;
    return (double)((int64_t)(bits << unused) >> unused);
}

static int struct_pack(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    struct format format = format_argument(lua);
    lua_pushnil(lua); /* what is missing is called so in Redis' errors */
    scratch_begin(interpreter);
    for (int index = 2; take_item(&format);) {
        size_t zeros = padding(&format, interpreter->scratch.size) + (format.letter == 'x');
        memset(scratch_extend(interpreter, zeros), 0, zeros);
        if (format.letter == 'c' || format.letter == 's') {
            struct bytes text = bytes_argument(lua, index++);
            luaL_argcheck(lua, text.size >= format.size, index, "string too short");
            if (format.size > 0) text.size = format.size;
            scratch_add(interpreter, bytes_of(text.at, text.size + (format.letter == 's')));
        } else if (format.letter != 'x') {
            uint64_t bits = bits_of(&format, luaL_checknumber(lua, index++));
            uint8_t *at = scratch_extend(interpreter, format.size);
            for (size_t i = 0; i < format.size; i++, bits >>= 8)
                at[place_of(&format, i)] = (uint8_t)bits;
        }
    }
    scratch_push(interpreter, lua);
    return 1;
}

/* Pushes the item that `rest` begins with, if it is a value, and returns its size. */
static size_t unpack_item(const struct format *format, struct bytes rest, int base)
{
    lua_State *lua = format->lua;
    size_t size = format->size;
    if (format->letter == 's') {
        const uint8_t *end = memchr(rest.at, 0, rest.size);
        if (end == NULL) return (size_t)luaL_error(lua, "unfinished string in data");
        push_bytes(lua, bytes_of(rest.at, (size_t)(end - rest.at)));
        return (size_t)(end - rest.at) + 1;
    }
    if (format->letter == 'c') {
        if (size == 0) {
            if (lua_gettop(lua) == base || !lua_isnumber(lua, -1))
                luaL_error(lua, "format 'c0' needs a previous size");
            size = (size_t)integer_of(lua_tonumber(lua, -1));
            lua_pop(lua, 1);
            luaL_argcheck(lua, size <= rest.size, 2, "data string too short");
        }
        push_bytes(lua, bytes_of(rest.at, size));
    } else if (format->letter != 'x') {
        uint64_t bits = 0;
        for (size_t i = size; i > 0; i--)
            bits = bits << 8 | rest.at[place_of(format, i - 1)];
        lua_pushnumber(lua, number_of(format, bits));
    }
    return size;
}

static int struct_unpack(lua_State *lua)
{
    struct format format = format_argument(lua);
    struct bytes data = bytes_argument(lua, 2);
    lua_Integer position = luaL_optinteger(lua, 3, 1);
    int base = lua_gettop(lua);
    luaL_argcheck(lua, position != 0, 3, "offset must be 1 or greater");
    size_t offset = (size_t)position - 1;
    luaL_argcheck(lua, offset <= data.size || *format.rest == 0, 2, "data string too short");
    while (take_item(&format)) {
        offset += padding(&format, offset);
        luaL_argcheck(lua, offset <= data.size && format.size <= data.size - offset, 2,
            "data string too short");
        luaL_checkstack(lua, 2, "too many results");
        offset += unpack_item(&format, bytes_skip(data, offset), base);
    }
    lua_pushinteger(lua, (lua_Integer)(offset + 1));
    return lua_gettop(lua) - base;
}

static int struct_size(lua_State *lua)
{
    struct format format = format_argument(lua);
    size_t size = 0;
    while (take_item(&format)) {
        luaL_argcheck(lua, format.letter != 's', 1, "option 's' has no fixed size");
        luaL_argcheck(
            lua, format.letter != 'c' || format.size > 0, 1, "option 'c0' has no fixed size");
        size += padding(&format, size) + format.size;
    }
    lua_pushinteger(lua, (lua_Integer)size);
    return 1;
}

void struct_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {
        {"pack", struct_pack}, {"unpack", struct_unpack}, {"size", struct_size}, {NULL, NULL}};
    luaL_register(lua, NULL, functions);
}

#ifndef MODULES_LUA_SANDBOX_SCRIPT_INTERNAL_H
#define MODULES_LUA_SANDBOX_SCRIPT_INTERNAL_H

#include <lua5.1/lauxlib.h>

#include "base/array.h"
#include "base/list.h"
#include "base/prng.h"
#include "base/table.h"
#include "modules/lua/sandbox/meter.h"

/* Whatever takes a lua_State may raise an error of Lua, which is a long jump. So no such function holds memory of its
 * own: what is not Lua's belongs to the interpreter. */

enum { BUFFER_KEEP = 64 << 10 }; /* a larger buffer is freed after its use */

struct compiled {
    struct script script; /* first */
    enum script_kind kind;
    struct table_link by_sha;
    struct list_link by_use;
    size_t size; /* bytes, about */
    ARRAY(struct script_function) functions; /* their texts are strings of Lua */
    /* The registry has, under this struct's address, the script's function or the library's table (library.c). */
};

struct cjson_settings {
    int sparse_convert, sparse_ratio, sparse_safe;
    int encode_depth, decode_depth, precision, keep_buffer, encode_invalid, decode_invalid;
    int marks_arrays; /* decode_array_with_array_mt */
};

struct interpreter {
    struct meter meter; /* first */
    struct table by_sha;
    struct list by_use; /* the least recent first */
    size_t cache_size;
    size_t settled; /* bytes in use after the last full garbage collection between runs */
    struct prng prng;
    const char *version; /* while it is opened */
    bool lacks_server; /* see script_open_as_redis() */

    /* Of one run, or of the loading of one library. */
    const struct script_run *run;
    struct compiled *loading;
    int resp; /* redis.setresp() */
    bool failed_deep; /* the run failed at a call depth where Lua's stack can overflow */
    uint64_t random;
    struct cjson_settings cjson;
    struct buffer scratch; /* for a function that calls no other meanwhile */
    struct buffer reply;
    ARRAY(struct bytes) argv;
};

static inline struct interpreter *interpreter_of(lua_State *lua)
{
    return (struct interpreter *)meter_of(lua);
}

/* ---- values ---- */

static inline void push_bytes(lua_State *lua, struct bytes bytes)
{
    lua_pushlstring(lua, bytes.size > 0 ? (const char *)bytes.at : "", bytes.size);
}

/* Of a string, or of a number, which becomes one; else empty. A NUL follows the bytes of a string. */
static inline struct bytes bytes_at(lua_State *lua, int index)
{
    size_t size;
    const char *at = lua_tolstring(lua, index, &size);
    return bytes_of(at, size);
}

static inline struct bytes bytes_argument(lua_State *lua, int index)
{
    size_t size;
    const char *at = luaL_checklstring(lua, index, &size);
    return bytes_of(at, size);
}

/* Without its fraction; what does not fit becomes the least, as with Redis on x86. */
static inline int64_t integer_of(double number)
{
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

/* Pushes a field of the table at an absolute index, without asking its metatable, and returns its type. */
static inline int push_raw_field(lua_State *lua, int table, const char *name)
{
    lua_pushstring(lua, name);
    lua_rawget(lua, table);
    return lua_type(lua, -1);
}

/* ---- scratch.c: a string that is made piece by piece, within the limits ---- */

void scratch_begin(struct interpreter *interpreter);
/* Appends `size` bytes, and returns them to be filled in. */
uint8_t *scratch_extend(struct interpreter *interpreter, size_t size);
void scratch_add(struct interpreter *interpreter, struct bytes bytes);
void scratch_push(struct interpreter *interpreter, lua_State *lua);

/* ---- sandbox.c ---- */

/* Makes the globals. Leaves on the stack the table that has those of runs, which the interpreter may change. */
void sandbox_open(lua_State *lua);
/* Globals are those of the loading of a library, or those of runs again. Allocates nothing. */
void sandbox_set_loading(lua_State *lua, bool loading);
/* Replaces the table on top by a read-only view of it. */
void sandbox_seal(lua_State *lua);
/* Raises if the table is read-only. */
void sandbox_check_writable(lua_State *lua, int index);
/* Replaces a read-only table by the one that has its content, which no script must get. */
void sandbox_unseal(lua_State *lua, int index);
/* Puts functions in place of those of the table on top; each finds the former with sandbox_call_former(). */
void sandbox_replace(lua_State *lua, const luaL_Reg *functions);
int sandbox_call_former(lua_State *lua);

/* These add to the table on top, or replace what Lua has put there. */
void base_fill(lua_State *lua);
void coroutine_fill(lua_State *lua);
void array_fill(lua_State *lua); /* table */
void pattern_fill(lua_State *lua); /* string */
void math_fill(lua_State *lua);
void os_fill(lua_State *lua);
void bit_fill(lua_State *lua);
void struct_fill(lua_State *lua);
void cmsgpack_fill(lua_State *lua);
void cjson_fill(lua_State *lua);
void redis_fill(lua_State *lua);
void redis_fill_loading(lua_State *lua, const char *table_name);

extern const struct cjson_settings cjson_defaults;

/* base.c: pushes the function, or an error and returns its status. Never takes bytecode. */
int base_load_text(lua_State *lua, struct bytes text, const char *name);

/* brackets.c: returns the text, or a copy in the scratch buffer, in a form that Debian's lexer accepts. May raise. */
struct bytes brackets_rewrite(struct interpreter *interpreter, struct bytes text);

/* number.c: in place of a function of Lua that takes any count of numbers, as each may be a long string of digits. */
int number_call_former(lua_State *lua);

/* redis.c: raises {err = "ERR text"}. */
[[noreturn]] void redis_raise(lua_State *lua, const char *text);

/* ---- convert.c ---- */

/* Pushes what a command has answered. True: it is an error. */
bool convert_reply(lua_State *lua, struct bytes reply);
/* Answers the value on top, and pops it. */
void convert_result(lua_State *lua, struct answer *answer);
/* Answers an error whose text has its own first word. */
void convert_error(struct answer *answer, struct bytes text);

/* ---- shebang.c ---- */

struct shebang {
    struct bytes code; /* the text without that line, but with its end */
    unsigned flags;
    struct buffer name; /* of a library; the caller frees it, after errors too */
};

/* False: the error is answered. */
bool shebang_read(
    enum script_kind kind, struct bytes text, struct answer *answer, struct shebang *shebang_out);
/* 0: there is none of that name. */
unsigned shebang_flag(struct bytes name);
/* Of a library or a function. */
bool shebang_name_is_valid(struct bytes name);
#define NAME_RULE                                                                                  \
    "names can only contain letters, numbers, or underscores(_) and must be at least one "         \
    "character long"

/* ---- library.c ---- */

/* Runs the code on top, and replaces it by the table that keeps what it has registered with interpreter->loading. */
void library_load(lua_State *lua, struct bytes name);
int library_register(lua_State *lua);
/* Replaces that table by one of its functions. */
void library_take_function(lua_State *lua, size_t index);

#endif

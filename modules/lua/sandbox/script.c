/* The interpreter: one state of Lua that lives as long as it does, what is compiled in it, and the frame of a run.
 *
 * Lua ends the process at an error that nobody catches, and any allocation may be one. So all that may allocate is done
 * by functions that are called protected; they lie at the bottom of the stack, as pushing one would allocate too. */
#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "modules/lua/sandbox/script_internal.h"

/* The bottom of the main thread's stack. */
enum { PLACE_DESCRIBE = 1, PLACE_RUN, PLACE_COMPILE, PLACE_COLLECT, PLACE_LAST = PLACE_COLLECT };

/* ---- the cache ---- */

static uint64_t hash_of(const char *sha)
{
    return hash64(0, bytes_of(sha, SCRIPT_SHA_SIZE));
}

static void compiled_free(struct compiled *compiled)
{
    free(compiled->functions.at);
    free(compiled);
}

static void drop(struct interpreter *interpreter, struct compiled *compiled)
{
    lua_State *lua = interpreter->meter.main;
    lua_pushlightuserdata(lua, compiled);
    lua_pushnil(lua);
    lua_rawset(lua, LUA_REGISTRYINDEX);
    table_remove(&interpreter->by_sha, &compiled->by_sha);
    list_remove(&compiled->by_use);
    interpreter->cache_size -= compiled->size;
    compiled_free(compiled);
}

static void drop_oldest(struct interpreter *interpreter, const struct compiled *newest)
{
    LIST_EACH (&interpreter->by_use, struct compiled, by_use, compiled) {
        bool fits = interpreter->by_use.count <= SCRIPT_CACHE_COUNT_MAX &&
            interpreter->cache_size <= SCRIPT_CACHE_SIZE_MAX;
        if (fits || compiled == newest) return;
        drop(interpreter, compiled);
    }
}

const struct script *script_find(
    struct interpreter *interpreter, enum script_kind kind, struct bytes sha)
{
    char lower[SCRIPT_SHA_SIZE];
    if (sha.size != SCRIPT_SHA_SIZE) return NULL;
    for (size_t i = 0; i < SCRIPT_SHA_SIZE; i++)
        lower[i] = (char)(sha.at[i] >= 'A' && sha.at[i] <= 'F' ? sha.at[i] | 0x20 : sha.at[i]);
    TABLE_EACH (&interpreter->by_sha, hash_of(lower), struct compiled, by_sha, compiled) {
        if (compiled->kind != kind || memcmp(compiled->script.sha, lower, sizeof lower) != 0)
            continue;
        list_move_last(&interpreter->by_use, &compiled->by_use);
        return &compiled->script;
    }
    return NULL;
}

/* ---- between runs ---- */

/* Each collection only halves Lua's own buffer and its table of strings. */
static int collect_protected(lua_State *lua)
{
    const struct meter *meter = meter_of(lua);
    size_t before;
    do {
        before = meter->used;
        (void)lua_gc(lua, LUA_GCCOLLECT, 0);
    } while (before > meter->used + meter->used / 4);
    return 0;
}

static void collect(struct interpreter *interpreter)
{
    lua_State *lua = interpreter->meter.main;
    lua_pushvalue(lua, PLACE_COLLECT);
    (void)lua_pcall(lua, 0, 0, 0); /* without memory for a smaller table of strings, that stays */
    lua_settop(lua, PLACE_LAST);
    interpreter->settled = interpreter->meter.used;
}

void script_forget(struct interpreter *interpreter, enum script_kind kind)
{
    ASSERT(interpreter->meter.limits == NULL);
    LIST_EACH (&interpreter->by_use, struct compiled, by_use, compiled) {
        if (compiled->kind == kind) drop(interpreter, compiled);
    }
    collect(interpreter);
}

/* Lua collects in small steps, and lags behind. Between runs there is no more garbage than what lives. */
static void tidy_up(struct interpreter *interpreter)
{
    lua_settop(interpreter->meter.main, PLACE_LAST);
    buffer_reset(&interpreter->scratch, BUFFER_KEEP);
    buffer_reset(&interpreter->reply, BUFFER_KEEP);
    interpreter->reply.failed = false;
    size_t live = interpreter->settled > interpreter->cache_size ? interpreter->settled
                                                                 : interpreter->cache_size;
    size_t garbage_max = live < SCRIPT_CACHE_SIZE_MAX ? live : SCRIPT_CACHE_SIZE_MAX;
    if (interpreter->meter.used > live + garbage_max) collect(interpreter);
}

size_t script_memory(const struct interpreter *interpreter)
{
    return interpreter->meter.used;
}

static enum limit limit_of(enum meter_end end)
{
    if (end == METER_RUNNING || end == METER_STOPPED) return LIMIT_NONE;
    if (end == METER_ANSWER) return LIMIT_REPLY;
    return end == METER_MEMORY ? LIMIT_SCRIPT_MEMORY : LIMIT_SCRIPT_TIMEOUT;
}

enum limit script_limit(const struct interpreter *interpreter)
{
    return limit_of(interpreter->meter.end);
}

static void answer_end(
    struct answer *answer, const char *what, enum meter_end end, const struct script_limits *limits)
{
    const char *unit = "bytes of answer";
    unsigned long long limit = limits->answer_size;
    if (end == METER_TIME) {
        unit = "ms of execution time";
        limit = limits->time_ns / 1000000;
    } else if (end == METER_STEPS) {
        unit = "steps";
        limit = limits->steps;
    } else if (end == METER_MEMORY) {
        unit = "bytes of memory";
        limit = limits->memory;
    }
    answer_error(answer, ANSWER_WRONG,
        "%s exceeded the limit of %llu %s; nothing was changed; raise %s to allow more", what,
        limit, unit, limit_setting(limit_of(end)));
}

/* ---- compiling ---- */

struct compiling {
    struct compiled *compiled;
    struct shebang shebang;
};

/* Its errors are texts with their first word. */
static int compile_protected(lua_State *lua)
{
    struct compiling *compiling = lua_touserdata(lua, 1);
    bool plain = compiling->compiled->kind == SCRIPT_PLAIN;
    lua_pushlightuserdata(lua, compiling->compiled);
    if (base_load_text(lua, compiling->shebang.code, plain ? "@user_script" : "@user_function")) {
        lua_pushfstring(lua, "ERR Error compiling %s: %s",
            plain ? "script (new function)" : "function", lua_tostring(lua, -1));
        return lua_error(lua);
    }
    if (!plain) library_load(lua, buffer_view(&compiling->shebang.name));
    lua_rawset(lua, LUA_REGISTRYINDEX);
    return 0;
}

/* False: the error is answered, and the registry has nothing of it. */
static bool compile(struct interpreter *interpreter, struct compiling *compiling,
    const struct script_limits *limits, struct answer *answer)
{
    struct meter *meter = &interpreter->meter;
    struct compiled *compiled = compiling->compiled;
    lua_State *lua = meter->main;
    size_t before = meter->used;
    interpreter->loading = compiled;
    meter_begin(meter, limits);
    lua_pushvalue(lua, PLACE_COMPILE);
    lua_pushlightuserdata(lua, compiling);
    int status = lua_pcall(lua, 1, 0, 0);
    enum meter_end end = meter_finish(meter);
    interpreter->loading = NULL;
    compiled->script.flags = compiling->shebang.flags;
    compiled->size = meter->used > before ? meter->used - before : 0;
    /* the collector may have freed as much of other things */
    if (compiled->size < compiling->shebang.code.size)
        compiled->size = compiling->shebang.code.size;
    if (status == 0) return true;
    if (end == METER_RUNNING) {
        convert_error(answer, bytes_at(lua, -1));
    } else if (compiled->kind == SCRIPT_PLAIN) {
        answer_end(answer, "Error compiling script: it", end, limits);
    } else {
        answer_end(answer,
            end == METER_MEMORY ? "FUNCTION LOAD" : "FUNCTION LOAD timeout: the library", end,
            limits);
    }
    return false;
}

static bool begins_with_word(struct bytes text, const char *word)
{
    return (text.at[0] | 0x20) == word[0] && text.size >= strlen(word) &&
        bytes_is_word(bytes_of(text.at, strlen(word)), word);
}

/* Looks for a loop, a command that removes, or a second one that stores. A wrong guess costs only time. */
static bool may_discard(struct bytes text)
{
    static const char *const words[] = {"for", "while", "repeat", "del", "unlink", "flush",
        "expire", "rename", "trim", "rem", "pop"};
    uint32_t stores = 0;
    for (; text.size > 0; text = bytes_skip(text, 1)) {
        for (size_t i = 0; i < sizeof words / sizeof *words; i++) {
            if (begins_with_word(text, words[i])) return true;
        }
        stores += begins_with_word(text, "store") || begins_with_word(text, "copy");
    }
    return stores > 1;
}

const struct script *script_compile(struct interpreter *interpreter, enum script_kind kind,
    struct bytes text, const struct script_limits *limits, struct answer *answer)
{
    char sha[SCRIPT_SHA_SIZE + 1];
    script_sha(text, sha);
    const struct script *known = script_find(interpreter, kind, bytes_of(sha, SCRIPT_SHA_SIZE));
    if (known != NULL) return known;

    struct compiled *compiled = calloc(1, sizeof *compiled);
    if (compiled == NULL || !table_insert(&interpreter->by_sha, &compiled->by_sha, hash_of(sha))) {
        free(compiled);
        answer_error(answer, ANSWER_FAILED, "%s", err_text(ERR_NOMEM));
        return NULL;
    }
    struct compiling compiling = {.compiled = compiled};
    compiled->kind = kind;
    compiled->script.may_discard = may_discard(text);
    memcpy(compiled->script.sha, sha, sizeof sha);
    bool sound = shebang_read(kind, text, answer, &compiling.shebang) &&
        compile(interpreter, &compiling, limits, answer);
    buffer_deinit(&compiling.shebang.name);
    if (sound) {
        list_append(&interpreter->by_use, &compiled->by_use);
        interpreter->cache_size += compiled->size;
        drop_oldest(interpreter, compiled);
    } else {
        table_remove(&interpreter->by_sha, &compiled->by_sha);
        compiled_free(compiled);
    }
    tidy_up(interpreter);
    return sound ? &compiled->script : NULL;
}

/* ---- running ---- */

/* The handler of errors: makes the text that is answered, while the stack still says where it happened. */
static int describe(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    const struct script_run *run = interpreter->run;
    lua_Debug place;
    if (interpreter->meter.end != METER_RUNNING) return 1;
    interpreter->failed_deep = lua_getstack(lua, LUAI_MAXCALLS / 2, &place) != 0;
    if (lua_istable(lua, 1)) {
        (void)push_raw_field(lua, 1, "err");
        lua_pushstring(lua, lua_isstring(lua, -1) ? lua_tostring(lua, -1) : "ERR unknown error");
    } else if (lua_isboolean(lua, 1)) {
        lua_pushstring(lua, lua_toboolean(lua, 1) ? "ERR true" : "ERR false");
    } else {
        lua_pushfstring(
            lua, "ERR %s", lua_isstring(lua, 1) ? lua_tostring(lua, 1) : luaL_typename(lua, 1));
    }
    for (int level = 1; lua_getstack(lua, level, &place); level++) {
        (void)lua_getinfo(lua, "Sl", &place);
        if (strcmp(place.what, "C") == 0) continue;
        lua_pushfstring(lua, " script: %s, on %s:%d.",
            run->function != NULL ? (const char *)run->function->name.at : run->script->sha,
            place.source, place.currentline);
        lua_concat(lua, 2);
        break;
    }
    return 1;
}

static void push_array(lua_State *lua, const struct bytes *values, uint32_t count)
{
    struct meter *meter = meter_of(lua);
    lua_createtable(lua, (int)count, 0);
    for (uint32_t i = 0; i < count; i++) {
        meter_spend(meter, 4 + values[i].size / METER_STEP_BYTES);
        push_bytes(lua, values[i]);
        lua_rawseti(lua, -2, (int)i + 1);
    }
}

/* The upvalues of run_protected(). */
enum { UP_GLOBALS = 1, UP_KEYS, UP_ARGV, UP_LAST = UP_ARGV };

/* To the value on top, which is popped. */
static void set_global(lua_State *lua, int name)
{
    lua_pushvalue(lua, lua_upvalueindex(name));
    lua_insert(lua, -2);
    lua_rawset(lua, lua_upvalueindex(UP_GLOBALS));
}

static void clear_globals(lua_State *lua)
{
    for (int name = UP_KEYS; name <= UP_ARGV; name++) {
        lua_pushnil(lua);
        set_global(lua, name);
    }
}

static int run_protected(lua_State *lua)
{
    enum { ANSWER = 1, DESCRIBE };
    const struct script_run *run = interpreter_of(lua)->run;
    bool plain = run->function == NULL;
    lua_pushlightuserdata(lua, (void *)run->script);
    lua_rawget(lua, LUA_REGISTRYINDEX);
    if (!plain) library_take_function(lua, (size_t)(run->function - run->script->functions));
    push_array(lua, run->keys, run->key_count);
    push_array(lua, run->arguments, run->argument_count);
    if (plain) {
        set_global(lua, UP_ARGV);
        set_global(lua, UP_KEYS);
    } else {
        clear_globals(lua); /* a script may have been ended between the two */
    }
    int status = lua_pcall(lua, plain ? 0 : 2, 1, DESCRIBE);
    if (plain) clear_globals(lua);
    meter_raise_again(meter_of(lua));
    if (status == LUA_ERRERR) lua_pushliteral(lua, "ERR error in error handling");
    if (status != 0) return 1;
    convert_result(lua, lua_touserdata(lua, ANSWER));
    return 0;
}

enum script_outcome script_run(
    struct interpreter *interpreter, const struct script_run *run, struct answer *answer)
{
    struct compiled *compiled = (struct compiled *)run->script;
    struct meter *meter = &interpreter->meter;
    lua_State *lua = meter->main;
    size_t before = answer_size(answer);
    ASSERT((run->function != NULL) == (compiled->kind == SCRIPT_LIBRARY));
    interpreter->run = run;
    interpreter->resp = 2;
    interpreter->failed_deep = false;
    interpreter->random = prng_next(&interpreter->prng);
    interpreter->cjson = cjson_defaults;

    meter_begin(meter, &run->limits);
    lua_pushvalue(lua, PLACE_RUN);
    lua_pushlightuserdata(lua, answer);
    lua_pushvalue(lua, PLACE_DESCRIBE);
    int status = lua_pcall(lua, 2, 1, 0);
    enum meter_end end = meter_finish(meter);
    interpreter->run = NULL;

    enum script_outcome outcome = SCRIPT_RETURNED;
    if (end != METER_RUNNING) {
        answer_back(answer, before);
        outcome = end == METER_STOPPED ? SCRIPT_STOPPED : SCRIPT_EXCEEDED;
        if (end != METER_STOPPED) answer_end(answer, "Script", end, &run->limits);
    } else if (status != 0) {
        answer_back(answer, before);
        outcome = SCRIPT_FAILED;
        answer_error(answer, ANSWER_WRONG, "%s", lua_tostring(lua, -1));
    } else if (!lua_isnil(lua, -1)) {
        outcome = SCRIPT_FAILED;
        convert_error(answer, bytes_at(lua, -1));
        /* Lua reports its own limit only in words, which a script could raise as well */
        if (interpreter->failed_deep &&
            strstr(lua_tostring(lua, -1), ": stack overflow script: ") != NULL)
            outcome = SCRIPT_EXCEEDED;
    }
    /* Lua 5.1 hides entries of a table whose resize fails halfway, so the library's variables cannot be trusted */
    if (meter->refused && run->function != NULL) drop(interpreter, compiled);
    tidy_up(interpreter);
    /* nothing else outlasts a run, so it is libraries that keep so much */
    if (interpreter->settled > 2 * (size_t)SCRIPT_CACHE_SIZE_MAX)
        script_forget(interpreter, SCRIPT_LIBRARY);
    return outcome;
}

/* ---- opening ---- */

/* Leaves what belongs at the bottom of the stack in the registry, as its results would be dropped. */
static int open_protected(lua_State *lua)
{
    lua_settop(lua, 0);
    lua_pushcfunction(lua, describe);
    sandbox_open(lua);
    lua_pushliteral(lua, "KEYS");
    lua_pushliteral(lua, "ARGV");
    lua_pushcclosure(lua, run_protected, UP_LAST);
    lua_pushcfunction(lua, compile_protected);
    lua_pushcfunction(lua, collect_protected);
    for (int place = PLACE_LAST; place > 0; place--)
        lua_rawseti(lua, LUA_REGISTRYINDEX, place);
    /* Lua makes this string where nothing catches an error, unless it is there already */
    lua_pushliteral(lua, "error in error handling");
    lua_rawseti(lua, LUA_REGISTRYINDEX, PLACE_LAST + 1);
    return 0;
}

static struct interpreter *open_interpreter(const char *version, uint64_t seed, bool lacks_server)
{
    struct interpreter *interpreter = calloc(1, sizeof *interpreter);
    if (interpreter == NULL || !meter_open(&interpreter->meter)) {
        free(interpreter);
        return NULL;
    }
    lua_State *lua = interpreter->meter.main;
    prng_init(&interpreter->prng, seed);
    interpreter->version = version;
    interpreter->lacks_server = lacks_server;
    int status = lua_cpcall(lua, open_protected, NULL);
    interpreter->version = NULL;
    if (status != 0) {
        ASSERT(status == LUA_ERRMEM);
        script_close(interpreter);
        return NULL;
    }
    for (int place = 1; place <= PLACE_LAST; place++)
        lua_rawgeti(lua, LUA_REGISTRYINDEX, place);
    collect(interpreter);
    return interpreter;
}

struct interpreter *script_open(const char *version, uint64_t seed)
{
    return open_interpreter(version, seed, false);
}

struct interpreter *script_open_as_redis(const char *version)
{
    return open_interpreter(version, 0, true);
}

void script_close(struct interpreter *interpreter)
{
    if (interpreter == NULL) return;
    LIST_EACH (&interpreter->by_use, struct compiled, by_use, compiled) {
        drop(interpreter, compiled);
    }
    lua_close(interpreter->meter.main);
    ASSERT(interpreter->meter.used == 0);
    table_deinit(&interpreter->by_sha);
    buffer_deinit(&interpreter->scratch);
    buffer_deinit(&interpreter->reply);
    free(interpreter->argv.at);
    free(interpreter);
}

/* The patterns of Lua 5.1 (its manual, 5.4.1): string.find, match, gmatch and gsub; and string.rep.
 *
 * Lua's own matcher backtracks for as long as it takes, under no hook, and recurses as deep as the pattern is long.
 * This one finds the same matches and has the same errors, but counts its steps, and its depth has a bound. As there,
 * a pattern ends at its first NUL, and what is wrong with it is noticed only when matching gets there. */
#define _GNU_SOURCE
#include <ctype.h>
#include <stdckdint.h>

#include "base/progress.h"
#include "modules/lua/sandbox/script_internal.h"

enum {
    DEPTH_MAX = 1000, /* captures and repeated items that one match goes through */
    CAPTURE_OPEN = -1,
    CAPTURE_POSITION = -2,
};

struct matcher {
    lua_State *lua;
    struct meter *meter;
    const uint8_t *begin, *end; /* of the subject */
    int depth, count;
    struct capture {
        const uint8_t *at;
        ptrdiff_t size;
    } captures[LUA_MAXCAPTURES];
};

/* ---- one character ---- */

static int is_nul(int byte)
{
    return byte == 0;
}

/* An upper-case letter stands for the complement of its class; any other byte that names no class, for itself. */
static bool in_class(uint8_t byte, uint8_t letter)
{
    static int (*const classes[UINT8_MAX + 1])(int) = {['a'] = isalpha,
        ['c'] = iscntrl,
        ['d'] = isdigit,
        ['l'] = islower,
        ['p'] = ispunct,
        ['s'] = isspace,
        ['u'] = isupper,
        ['w'] = isalnum,
        ['x'] = isxdigit,
        ['z'] = is_nul};
    int (*contains)(int) = classes[letter | 0x20];
    if (contains == NULL) return byte == letter;
    return (contains(byte) != 0) == (letter >= 'a');
}

/* The set is with its brackets. */
static bool in_set(uint8_t byte, struct bytes set)
{
    bool inverse = set.at[1] == '^';
    const uint8_t *last = set.at + set.size - 1;
    for (const uint8_t *at = set.at + 1 + inverse; at < last; at++) {
        bool in;
        if (*at == '%') {
            in = in_class(byte, *++at);
        } else if (at[1] == '-' && at + 2 < last) {
            in = at[0] <= byte && byte <= at[2];
            at += 2;
        } else {
            in = *at == byte;
        }
        if (in) return !inverse;
    }
    return inverse;
}

/* The beginning of the pattern that stands for one character. */
static struct bytes first_item(struct matcher *matcher, const uint8_t *pattern)
{
    size_t size = 1;
    if (pattern[0] == '%') {
        if (pattern[size++] == 0) luaL_error(matcher->lua, "malformed pattern (ends with '%%')");
    } else if (pattern[0] == '[') {
        size += pattern[1] == '^';
        do {
            if (pattern[size] == 0) luaL_error(matcher->lua, "malformed pattern (missing ']')");
            size += pattern[size] == '%' && pattern[size + 1] != 0 ? 2 : 1;
        } while (pattern[size] != ']');
        size++;
    }
    meter_spend(matcher->meter, 1 + size / 4);
    return bytes_of(pattern, size);
}

static bool fits(struct matcher *matcher, const uint8_t *at, struct bytes item)
{
    if (at == matcher->end) return false;
    meter_spend(matcher->meter, 1 + item.size / 4);
    if (item.at[0] == '%') return in_class(*at, item.at[1]);
    if (item.at[0] == '[') return in_set(*at, item);
    return item.at[0] == '.' || item.at[0] == *at;
}

/* ---- matching: each of these returns where the match ends, or NULL ---- */

static const uint8_t *match(struct matcher *matcher, const uint8_t *at, const uint8_t *pattern);

static const uint8_t *match_balanced(
    struct matcher *matcher, const uint8_t *at, const uint8_t *pair)
{
    if (pair[0] == 0 || pair[1] == 0) luaL_error(matcher->lua, "unbalanced pattern");
    if (at == matcher->end || *at != pair[0]) return NULL;
    for (size_t open = 1; ++at < matcher->end;) {
        meter_spend(matcher->meter, 1);
        if (*at != pair[1]) {
            open += *at == pair[0];
        } else if (--open == 0) {
            return at + 1;
        }
    }
    return NULL;
}

static const uint8_t *match_frontier(struct matcher *matcher, const uint8_t *at, struct bytes set)
{
    /* a NUL follows the subject */
    return !in_set(at == matcher->begin ? 0 : at[-1], set) && in_set(*at, set) ? at : NULL;
}

static const uint8_t *match_again(struct matcher *matcher, const uint8_t *at, int index)
{
    if (index < 0 || index >= matcher->count || matcher->captures[index].size == CAPTURE_OPEN)
        luaL_error(matcher->lua, "invalid capture index");
    struct capture capture = matcher->captures[index];
    if (capture.size == CAPTURE_POSITION || capture.size > matcher->end - at) return NULL;
    meter_spend(matcher->meter, 1 + (size_t)capture.size / METER_STEP_BYTES);
    return memcmp(capture.at, at, (size_t)capture.size) == 0 ? at + capture.size : NULL;
}

static const uint8_t *match_opened(struct matcher *matcher, const uint8_t *at, const uint8_t *rest)
{
    bool position = rest[0] == ')';
    if (matcher->count == LUA_MAXCAPTURES) luaL_error(matcher->lua, "too many captures");
    matcher->captures[matcher->count++] =
        (struct capture){at, position ? CAPTURE_POSITION : CAPTURE_OPEN};
    const uint8_t *end = match(matcher, at, rest + position);
    if (end == NULL) matcher->count--;
    return end;
}

static const uint8_t *match_closed(struct matcher *matcher, const uint8_t *at, const uint8_t *rest)
{
    for (int i = matcher->count - 1; i >= 0; i--) {
        struct capture *capture = &matcher->captures[i];
        if (capture->size != CAPTURE_OPEN) continue;
        capture->size = at - capture->at;
        const uint8_t *end = match(matcher, at, rest);
        if (end == NULL) capture->size = CAPTURE_OPEN;
        return end;
    }
    luaL_error(matcher->lua, "invalid pattern capture");
    return NULL;
}

/* An item with one of ? * + - behind it, and the rest of the pattern. */
static const uint8_t *match_repeated(struct matcher *matcher, const uint8_t *at, struct bytes item)
{
    const uint8_t sign = item.at[item.size], *rest = item.at + item.size + 1, *end;
    if (sign == '-') {
        while ((end = match(matcher, at, rest)) == NULL && fits(matcher, at, item))
            at++;
        return end;
    }
    ptrdiff_t count = 0;
    while ((sign != '?' || count == 0) && fits(matcher, at + count, item))
        count++;
    for (; count >= (sign == '+'); count--) {
        if ((end = match(matcher, at + count, rest)) != NULL) return end;
    }
    return NULL;
}

static const uint8_t *match_items(
    struct matcher *matcher, const uint8_t *at, const uint8_t *pattern)
{
    while (at != NULL && pattern[0] != 0) {
        uint8_t escaped = pattern[0] == '%' ? pattern[1] : 0;
        if (pattern[0] == '(') return match_opened(matcher, at, pattern + 1);
        if (pattern[0] == ')') return match_closed(matcher, at, pattern + 1);
        if (pattern[0] == '$' && pattern[1] == 0) return at == matcher->end ? at : NULL;
        if (escaped == 'b') {
            at = match_balanced(matcher, at, pattern + 2);
            pattern += 4;
        } else if (escaped == 'f') {
            if (pattern[2] != '[') luaL_error(matcher->lua, "missing '[' after '%%f' in pattern");
            struct bytes set = first_item(matcher, pattern + 2);
            at = match_frontier(matcher, at, set);
            pattern = set.at + set.size;
        } else if (escaped >= '0' && escaped <= '9') {
            at = match_again(matcher, at, escaped - '1');
            pattern += 2;
        } else {
            struct bytes item = first_item(matcher, pattern);
            pattern += item.size;
            if (*pattern == '?' || *pattern == '*' || *pattern == '+' || *pattern == '-')
                return match_repeated(matcher, at, item);
            at = fits(matcher, at, item) ? at + 1 : NULL;
        }
    }
    return at;
}

static const uint8_t *match(struct matcher *matcher, const uint8_t *at, const uint8_t *pattern)
{
    if (++matcher->depth > DEPTH_MAX) luaL_error(matcher->lua, "pattern too complex");
    meter_spend(matcher->meter, 1);
    at = match_items(matcher, at, pattern);
    matcher->depth--;
    return at;
}

static void matcher_init(struct matcher *matcher, lua_State *lua, struct bytes subject)
{
    matcher->lua = lua;
    matcher->meter = meter_of(lua);
    matcher->begin = subject.at;
    matcher->end = subject.at + subject.size;
    matcher->depth = matcher->count = 0;
}

/* The first match from `offset` on, or only there. Its `at` is NULL if there is none. */
static struct bytes search(
    struct matcher *matcher, size_t offset, const uint8_t *pattern, bool anchored)
{
    for (; offset <= (size_t)(matcher->end - matcher->begin); offset++) {
        const uint8_t *at = matcher->begin + offset;
        matcher->count = 0;
        const uint8_t *end = match(matcher, at, pattern);
        if (end != NULL) return bytes_of(at, (size_t)(end - at));
        if (anchored) break;
    }
    return bytes_of(NULL, 0);
}

/* ---- captures ---- */

static void push_counted(struct matcher *matcher, struct bytes bytes)
{
    meter_spend(matcher->meter, 2 + bytes.size / METER_STEP_BYTES);
    push_bytes(matcher->lua, bytes);
}

/* Without captures, the first is all that was found. */
static void push_capture(struct matcher *matcher, int index, struct bytes found)
{
    if (index >= matcher->count) {
        if (index > 0) luaL_error(matcher->lua, "invalid capture index");
        push_counted(matcher, found);
        return;
    }
    struct capture capture = matcher->captures[index];
    if (capture.size == CAPTURE_OPEN) luaL_error(matcher->lua, "unfinished capture");
    if (capture.size == CAPTURE_POSITION) {
        lua_pushinteger(matcher->lua, capture.at - matcher->begin + 1);
    } else {
        push_counted(matcher, bytes_of(capture.at, (size_t)capture.size));
    }
}

static int push_captures(struct matcher *matcher, struct bytes found, int least)
{
    int count = matcher->count > least ? matcher->count : least;
    luaL_checkstack(matcher->lua, count, "too many captures");
    for (int i = 0; i < count; i++)
        push_capture(matcher, i, found);
    return count;
}

/* ---- the functions ---- */

static size_t offset_argument(lua_State *lua, int index, size_t size)
{
    lua_Integer position = luaL_optinteger(lua, index, 1);
    if (position < 0) position += (lua_Integer)size + 1;
    if (position < 1) return 0;
    return (size_t)position - 1 < size ? (size_t)position - 1 : size;
}

static int find_or_match(lua_State *lua, bool find)
{
    struct matcher matcher;
    struct bytes subject = bytes_argument(lua, 1), pattern = bytes_argument(lua, 2), found;
    size_t offset = offset_argument(lua, 3, subject.size);
    matcher_init(&matcher, lua, subject);
    if (find && (lua_toboolean(lua, 4) || !strpbrk((const char *)pattern.at, "^$*+?.([%-"))) {
        found.at = memmem(subject.at + offset, subject.size - offset, pattern.at, pattern.size);
        found.size = pattern.size;
    } else {
        bool anchored = pattern.at[0] == '^';
        found = search(&matcher, offset, pattern.at + anchored, anchored);
    }
    if (found.at == NULL) {
        lua_pushnil(lua);
        return 1;
    }
    if (!find) return push_captures(&matcher, found, 1);
    lua_pushinteger(lua, found.at - subject.at + 1);
    lua_pushinteger(lua, found.at + found.size - subject.at);
    return 2 + push_captures(&matcher, found, 0);
}

static int pattern_find(lua_State *lua)
{
    return find_or_match(lua, true);
}

static int pattern_match(lua_State *lua)
{
    return find_or_match(lua, false);
}

/* Its upvalues are the subject, the pattern and the offset. */
static int next_match(lua_State *lua)
{
    struct matcher matcher;
    matcher_init(&matcher, lua, bytes_at(lua, lua_upvalueindex(1)));
    struct bytes found = search(&matcher, (size_t)lua_tointeger(lua, lua_upvalueindex(3)),
        bytes_at(lua, lua_upvalueindex(2)).at, false);
    if (found.at == NULL) return 0;
    lua_pushinteger(lua, found.at + found.size - matcher.begin + (found.size == 0));
    lua_replace(lua, lua_upvalueindex(3));
    return push_captures(&matcher, found, 1);
}

static int pattern_gmatch(lua_State *lua)
{
    (void)bytes_argument(lua, 1);
    (void)bytes_argument(lua, 2);
    lua_settop(lua, 2);
    lua_pushinteger(lua, 0);
    lua_pushcclosure(lua, next_match, 3);
    return 1;
}

static void add_template(struct matcher *matcher, luaL_Buffer *result, struct bytes found)
{
    struct bytes text = bytes_at(matcher->lua, 3);
    for (size_t i = 0; i < text.size; i++) {
        bool escaped = text.at[i] == '%';
        uint8_t byte = text.at[i += escaped]; /* may be the NUL behind it */
        meter_spend(matcher->meter, 1);
        if (!escaped || !isdigit(byte)) {
            luaL_addchar(result, byte);
            continue;
        }
        if (byte == '0') {
            push_counted(matcher, found);
        } else {
            push_capture(matcher, byte - '1', found);
        }
        luaL_addvalue(result);
    }
}

static void add_replacement(struct matcher *matcher, luaL_Buffer *result, struct bytes found)
{
    lua_State *lua = matcher->lua;
    if (lua_isstring(lua, 3)) {
        add_template(matcher, result, found);
        return;
    }
    meter_spend_call(matcher->meter);
    if (lua_istable(lua, 3)) {
        push_capture(matcher, 0, found);
        lua_gettable(lua, 3);
    } else {
        lua_pushvalue(lua, 3);
        lua_call(lua, push_captures(matcher, found, 1), 1);
    }
    if (!lua_toboolean(lua, -1)) {
        lua_pop(lua, 1);
        push_counted(matcher, found);
    }
    if (!lua_isstring(lua, -1))
        luaL_error(lua, "invalid replacement value (a %s)", luaL_typename(lua, -1));
    luaL_addvalue(result);
}

static int pattern_gsub(lua_State *lua)
{
    struct matcher matcher;
    luaL_Buffer result;
    struct bytes subject = bytes_argument(lua, 1), pattern = bytes_argument(lua, 2);
    lua_Integer count = 0, most = luaL_optinteger(lua, 4, (lua_Integer)subject.size + 1);
    bool anchored = pattern.at[0] == '^';
    luaL_argcheck(lua, lua_isstring(lua, 3) || lua_istable(lua, 3) || lua_isfunction(lua, 3), 3,
        "string/function/table expected");
    if (anchored && most > 1) most = 1;
    matcher_init(&matcher, lua, subject);
    luaL_buffinit(lua, &result);
    size_t copied = 0;
    for (size_t offset = 0; count < most; count++) {
        struct bytes found = search(&matcher, offset, pattern.at + anchored, anchored);
        if (found.at == NULL) break;
        size_t start = (size_t)(found.at - subject.at);
        luaL_addlstring(&result, (const char *)subject.at + copied, start - copied);
        add_replacement(&matcher, &result, found);
        copied = start + found.size;
        offset = copied + (found.size == 0);
    }
    luaL_addlstring(&result, (const char *)subject.at + copied, subject.size - copied);
    luaL_pushresult(&result);
    lua_pushinteger(lua, count);
    return 2;
}

/* Lua's own would repeat an empty string 2^31 times. */
static int pattern_rep(lua_State *lua)
{
    struct interpreter *interpreter = interpreter_of(lua);
    struct bytes text = bytes_argument(lua, 1);
    lua_Integer count = luaL_checkinteger(lua, 2);
    size_t size = 0;
    if (count > 0 && ckd_mul(&size, text.size, (size_t)count)) size = SIZE_MAX;
    scratch_begin(interpreter);
    uint8_t *at = scratch_extend(interpreter, size);
    if (size > 0) memcpy(at, text.at, text.size);
    for (size_t done = text.size; done < size; done *= 2)
        progress_copy(at + done, at, done < size - done ? done : size - done);
    scratch_push(interpreter, lua);
    return 1;
}

void pattern_fill(lua_State *lua)
{
    static const luaL_Reg functions[] = {{"find", pattern_find}, {"match", pattern_match},
        {"gmatch", pattern_gmatch}, {"gfind", pattern_gmatch}, {"gsub", pattern_gsub},
        {"rep", pattern_rep}, {"char", number_call_former}, {"format", number_call_former},
        {NULL, NULL}};
    sandbox_replace(lua, functions);
}

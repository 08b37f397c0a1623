/* Interning of long strings, with a hash of all their bytes.
 *
 * Lua 5.1 keeps one copy of each string in a hash table, and hashes at most 32 bytes of it. Records of one length that
 * differ in a few bytes therefore share one chain, and reading n of them takes n^2 comparisons. Lua's API has no hook
 * for the hash. So the static library is linked with --wrap=luaS_newlstr (cmake/dependencies.cmake), which sends every
 * new string here. Without a static Lua 5.1.5 this file is not linked, and such strings stay slow.
 *
 * The structs describe the first fields of Lua's private ones. 5.1.5 is the last release of 5.1, so they are fixed. */
#include <limits.h>

#include "base/hash.h"
#include "modules/lua/sandbox/script_internal.h"

enum {
    SAMPLED_SIZE_MIN = 32, /* Lua hashes all bytes of a shorter string */
    WHITE_BITS = 3, /* of the collector's mark: one means "not reached yet", the other "garbage" */
};

struct lua_string {
    struct lua_string *next; /* in its chain */
    uint8_t type, mark, keyword;
    uint32_t hash;
    size_t size;
    char bytes[]; /* with a NUL */
};

struct lua_shared {
    struct lua_string **chains;
    uint32_t string_count;
    int chain_count; /* a power of 2 */
    lua_Alloc allocate;
    void *allocate_ctx;
    uint8_t live_white;
};

struct lua_thread {
    void *next;
    uint8_t type, mark, status;
    void *top, *base;
    struct lua_shared *shared;
};

static_assert(sizeof(struct lua_string) % alignof(LUAI_USER_ALIGNMENT_T) == 0 &&
        sizeof(struct lua_string) == offsetof(struct lua_string, bytes),
    "Lua expects the bytes of a string right behind its aligned header");

/* Private functions of Lua. They raise an error if there is no memory. */
void *luaM_realloc_(lua_State *lua, void *block, size_t before, size_t size);
void luaS_resize(lua_State *lua, int chain_count);
struct lua_string *__real_luaS_newlstr(lua_State *lua, const char *bytes, size_t size);
struct lua_string *__wrap_luaS_newlstr(lua_State *lua, const char *bytes, size_t size);

struct lua_string *__wrap_luaS_newlstr(lua_State *lua, const char *bytes, size_t size)
{
    if (size < SAMPLED_SIZE_MIN) return __real_luaS_newlstr(lua, bytes, size);
    struct lua_shared *shared = ((struct lua_thread *)lua)->shared;
    uint32_t hash = (uint32_t)hash64(0, bytes_of(bytes, size));
    uint8_t white = shared->live_white & WHITE_BITS;
    struct lua_string **chain = &shared->chains[hash & (uint32_t)(shared->chain_count - 1)];
    for (struct lua_string *known = *chain; known != NULL; known = known->next) {
        if (known->hash != hash || known->size != size || memcmp(known->bytes, bytes, size) != 0)
            continue;
        /* the collector may have found it to be garbage, and not have freed it yet */
        if ((known->mark & WHITE_BITS & ~white) != 0) known->mark ^= WHITE_BITS;
        return known;
    }
    struct lua_string *added = luaM_realloc_(lua, NULL, 0, sizeof *added + size + 1);
    *added = (struct lua_string){
        .next = *chain, .type = LUA_TSTRING, .mark = white, .hash = hash, .size = size};
    memcpy(added->bytes, bytes, size);
    added->bytes[size] = '\0';
    *chain = added;
    if (++shared->string_count > (uint32_t)shared->chain_count && shared->chain_count < INT_MAX / 2)
        luaS_resize(lua, 2 * shared->chain_count);
    return added;
}

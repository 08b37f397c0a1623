#ifndef MODULES_LUA_SANDBOX_SCRIPT_H
#define MODULES_LUA_SANDBOX_SCRIPT_H

#include "base/io.h"
#include "base/limit.h"
#include "resp/answer.h"

/* Scripts and libraries of functions in Lua 5.1, with all that Redis gives them. Pure: commands and time are passed in.
 *
 * Whatever a text says, compiling and running it ends within the limits, touches nothing but what is passed in, and
 * leaves nothing that another script could see. Only a library keeps its own local variables from call to call, for as
 * long as it stays compiled; a failed allocation in one of its functions drops it.
 * docs/decisions/0056-lua-in-a-sandbox.md says how.
 *
 * An interpreter keeps what it has compiled, by the SHA-1 of the text. That is only a cache: what was not used for long
 * is dropped, so a caller that must keep a script has to store its text. One thread, and one run at a time. */

struct interpreter;

enum {
    SCRIPT_SHA_SIZE = 40, /* hexadecimal digits */
    SCRIPT_TEXT_MAX = 16 << 20,
    SCRIPT_CACHE_COUNT_MAX = 4096,
    SCRIPT_CACHE_SIZE_MAX = 32 << 20, /* bytes of compiled code, and of what libraries keep */
    SCRIPT_DEPTH_MAX = 1000, /* tables in tables: of a result, of JSON, of MessagePack */
};

/* Of a script's first line ("#!lua flags=no-writes"), or of a function. The caller enforces them. */
enum script_flag {
    SCRIPT_NO_WRITES = 1 << 0,
    SCRIPT_ALLOW_OOM = 1 << 1,
    SCRIPT_ALLOW_STALE = 1 << 2,
    SCRIPT_NO_CLUSTER = 1 << 3,
    SCRIPT_ALLOW_CROSS_SLOT_KEYS = 1 << 4,
    SCRIPT_FLAG_LAST = SCRIPT_ALLOW_CROSS_SLOT_KEYS,
    SCRIPT_DECLARED = 1 << 5, /* a function, or a script with such a line: the flags are explicit */
};
/* Returns the flag's name in scripts; up to SCRIPT_FLAG_LAST. */
const char *script_flag_name(enum script_flag flag);
/* Returns the flags in the first line of a plain script; 0 if that line is wrong. */
unsigned script_flags(struct bytes text);

/* Lower case, with a NUL. */
void script_sha(struct bytes text, char sha_out[SCRIPT_SHA_SIZE + 1]);

struct script_function {
    struct bytes name;
    struct bytes description; /* at is NULL: it has none */
    unsigned flags;
};

/* What is compiled. Valid until the interpreter next compiles, runs or forgets something. */
struct script {
    char sha[SCRIPT_SHA_SIZE + 1];
    unsigned flags;
    bool may_discard; /* a guess from its text: it may overwrite or remove what it has stored */
    /* Of a library: its name, and at least one function, in the order in which they were registered. */
    struct bytes name;
    const struct script_function *functions;
    uint32_t function_count;
};

enum script_kind { SCRIPT_PLAIN, SCRIPT_LIBRARY };

/* The limits for one run, and for compiling one text. */
struct script_limits {
    const struct clock *clock;
    uint64_t time_ns; /* includes the time of commands, which are not interrupted */
    uint64_t steps; /* an instruction of Lua, or as much other work: 5 to 10 ns */
    size_t memory; /* bytes in addition to those in use before */
    size_t answer_size;
    /* Is called about once a millisecond. False stops a run, as its host's command() can. May be NULL. */
    bool (*goes_on)(void *ctx);
    void *ctx;
};

/* `version` is what scripts read as that of Redis, as "7.0.15". NULL: no memory. */
struct interpreter *script_open(const char *version, uint64_t seed);
/* Like script_open(), but as in Redis a library that is being loaded has no `server`. */
struct interpreter *script_open_as_redis(const char *version);
void script_close(struct interpreter *interpreter);
/* Drops all of a kind that is compiled. */
void script_forget(struct interpreter *interpreter, enum script_kind kind);
/* Bytes that Lua has now. */
size_t script_memory(const struct interpreter *interpreter);
/* Returns the limit that has ended the last run or compilation, if any. */
enum limit script_limit(const struct interpreter *interpreter);

/* The SHA-1 may be any bytes, in either case. NULL: it is not compiled now. */
const struct script *script_find(
    struct interpreter *interpreter, enum script_kind kind, struct bytes sha);
/* Finds or compiles a text; a library is run too, so that it registers its functions. NULL: an error reply was
 * written. */
const struct script *script_compile(struct interpreter *interpreter, enum script_kind kind,
    struct bytes text, const struct script_limits *limits, struct answer *answer);
/* Ignores case. NULL: the library has no function of that name. */
const struct script_function *script_function(const struct script *library, struct bytes name);

/* What a script can do outside itself. None of these may call the interpreter. */
struct script_host {
    /* Runs a command (argc is at least 1) and writes one reply to `reply`, which is empty and in RESP 2, or in 3 after
     * redis.setresp(3). An error there is one that the script may catch. False ends the run: SCRIPT_STOPPED. */
    bool (*command)(void *ctx, uint32_t argc, const struct bytes *argv, struct answer *reply);
    /* For redis.acl_check_cmd(). ERR_NOT_FOUND: there is no such command. ERR_PERMISSION: the user may not run it. */
    enum err (*may_run)(void *ctx, uint32_t argc, const struct bytes *argv);
    /* For redis.log(); levels are 0 (debug) to 3 (warning). The text is any bytes, at most 1 KiB. */
    void (*log)(void *ctx, int level, struct bytes text);
};

struct script_run {
    const struct script *script;
    const struct script_function *function; /* of that library; NULL for a plain script */
    const struct bytes *keys, *arguments;
    uint32_t key_count, argument_count;
    struct script_limits limits;
    const struct script_host *host;
    void *ctx;
};

enum script_outcome {
    SCRIPT_RETURNED, /* the reply is its result, which may be an error of its own; keep its writes */
    SCRIPT_FAILED, /* the reply is an uncaught error; discard its writes */
    SCRIPT_EXCEEDED, /* like SCRIPT_FAILED, for a limit */
    SCRIPT_STOPPED, /* by the host; no reply was written */
};

/* A script's error reply may begin with any word; answer->error is then ANSWER_WRONG. */
enum script_outcome script_run(
    struct interpreter *interpreter, const struct script_run *run, struct answer *answer);

#endif

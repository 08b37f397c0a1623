#ifndef MODULES_JOBS_LANGUAGE_PROGRAM_H
#define MODULES_JOBS_LANGUAGE_PROGRAM_H

#include "base/buffer.h"
#include "base/bytes.h"
#include "base/err.h"

/* The language of jobs: a few statements over the values of named keys. Pure: base only. docs/JOBS.md has the grammar.
 *
 * A program cannot do anything but read and write the keys it was given, and it ends: every step counts, and it has
 * only so many. The same program over the same values gives the same result. */

enum {
    JOB_TEXT_MAX = 16 << 10, /* bytes of a program's text */
    JOB_KEYS_MAX = 128,
    JOB_ARGS_MAX = 128,
    JOB_STEPS_MAX = 100000,
    JOB_MEMORY_MAX =
        1 << 20, /* bytes of all values it has at the same time, also of those it has read */
    JOB_OUTPUT_MAX = 64 << 10, /* bytes of its result */
};

struct job_program;

/* What is wrong with a text, or with a run: one sentence without a full stop, and where. It has no control characters,
 * so that it fits in a line; what `fail` says may be cut. */
struct job_fault {
    uint32_t line; /* from 1; 0: of no line */
    char text[160];
};

/* Appends a program as it is to be stored: without the byte-order mark, line ends and blanks of its editor that the
 * language does not have. So what is stored means the same to every version. ERR_INVALID: *fault_out says why. */
enum err job_plain(
    struct bytes saved, struct buffer *plain, struct job_fault *fault_out) MUST_CHECK;
/* ERR_INVALID: *fault_out says why; ERR_NOMEM. The program does not need the text any more. */
enum err job_compile(
    struct bytes text, struct job_program **program_out, struct job_fault *fault_out) MUST_CHECK;
void job_program_free(struct job_program *program); /* NULL is allowed */
/* It may write: has a statement or function that changes a key. */
bool job_writes(const struct job_program *program);
/* It has a function of enum job_use, which older versions do not know. */
bool job_uses_collections(const struct job_program *program);

/* A value of the language: `integer` and `bytes` each count only in a value of their type. */
enum job_type { JOB_NULL, JOB_INTEGER, JOB_BYTES };
struct job_value {
    enum job_type type;
    int64_t integer;
    struct bytes bytes;
};

/* The functions that came with collections, in the store's hands. docs/JOBS.md says what each takes and gives. */
enum job_use {
    JOB_USE_TYPE,
    JOB_USE_COUNT,
    JOB_USE_ELEMENT,
    JOB_USE_HGET,
    JOB_USE_SISMEMBER,
    JOB_USE_ZSCORE,
    JOB_USE_ZRANK,
    JOB_USE_EXPIRE, /* the first that writes */
    JOB_USE_HSET,
    JOB_USE_HDEL,
    JOB_USE_SADD,
    JOB_USE_SREM,
    JOB_USE_ZADD,
    JOB_USE_ZREM,
    JOB_USE_LPUSH,
    JOB_USE_RPUSH,
    JOB_USE_LPOP,
    JOB_USE_RPOP,
};
struct job_request {
    enum job_use use;
    uint32_t key;
    struct bytes texts[2]; /* what stands behind the key, but for: */
    int64_t number; /* an element's position; when a key expires */
};
struct job_reply {
    struct job_value value; /* borrows as that of get() */
    uint64_t walked; /* elements: each is a step */
};

/* How a program reaches its keys, which it knows by their number, from 0. Each returns OK, ERR_NOT_FOUND (get), or
 * another error, which ends the run: JOB_STOPPED. */
struct job_store {
    void *ctx;
    int64_t now_ms; /* since 1970 */
    /* Own writes are seen. The value borrows until the next call of any of these. expires_ms: 0: never.
     * ERR_MISMATCH: the key has a collection, and only its expiry is told. */
    enum err (*get)(void *ctx, uint32_t key, struct bytes *value_out, int64_t *expires_ms_out);
    enum err (*put)(void *ctx, uint32_t key, struct bytes value, int64_t expires_ms);
    enum err (*remove)(void *ctx, uint32_t key);
    /* *reply_out is zeroed before. ERR_INVALID: the score is no number, and the run breaks. */
    enum err (*use)(void *ctx, const struct job_request *request, struct job_reply *reply_out);
};

struct job_input {
    const struct bytes *keys, *args;
    uint32_t key_count, arg_count;
};

enum job_end {
    JOB_RETURNED, /* the values were appended one after the other: job_take_value() */
    JOB_REFUSED, /* it ended itself with `fail`: fault.text has its words */
    JOB_BROKE, /* it did what cannot be done: fault says what (divided by zero, a key it was not given, a limit) */
    JOB_STOPPED, /* the store returned an error: *store_err */
};
/* Runs it; it takes some milliseconds at most, and the store's time. Unless it returned, whoever called drops what it
 * has put and removed, and the result is as it was. Without memory it is stopped, as by the store: ERR_NOMEM. */
enum job_end job_run(const struct job_program *program, const struct job_input *input,
    const struct job_store *store, struct buffer *result, struct job_fault *fault_out,
    enum err *store_err_out);
/* Takes a value off the front of a result, whose bytes it borrows; false: there is no more, or this is no result. */
bool job_take_value(struct bytes *rest, struct job_value *value_out);

#endif

#include <stdlib.h>

#include "base/check.h"
#include "modules/jobs/language/program.h"

/* Any text as the program of a job: it is refused with a sentence, or it runs to its end within its limits, and the
 * same program gives the same again. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { KEYS = 2, VALUE_MAX = 64, CALLS_MAX = 10000 };

struct world {
    uint8_t *values[KEYS]; /* each in memory of its own size, which a write frees */
    size_t sizes[KEYS];
    unsigned calls;
};

static enum err get(void *ctx, uint32_t key, struct bytes *value_out, int64_t *expires_ms_out)
{
    struct world *world = ctx;
    ASSERT(key < KEYS);
    if (world->values[key] == NULL) return ERR_NOT_FOUND;
    *value_out = bytes_of(world->values[key], world->sizes[key]);
    *expires_ms_out = key * 2000;
    return OK;
}

static enum err drop(void *ctx, uint32_t key)
{
    struct world *world = ctx;
    ASSERT(key < KEYS && world->calls++ < CALLS_MAX);
    free(world->values[key]);
    world->values[key] = NULL;
    return OK;
}

static enum err put(void *ctx, uint32_t key, struct bytes value, int64_t expires_ms)
{
    struct world *world = ctx;
    ASSERT(expires_ms == 0 || expires_ms > 1000);
    uint8_t *copy = malloc(value.size + 1);
    if (copy == NULL || value.size > VALUE_MAX) {
        free(copy);
        return ERR_TOO_LARGE;
    }
    if (value.size > 0) memcpy(copy, value.at, value.size);
    (void)drop(world, key);
    world->values[key] = copy;
    world->sizes[key] = value.size;
    return OK;
}

/* Gives back what it was given, which is on the program's stack. */
static enum err use(void *ctx, const struct job_request *request, struct job_reply *reply_out)
{
    struct world *world = ctx;
    ASSERT(request->key < KEYS);
    world->calls += request->use >= JOB_USE_EXPIRE;
    ASSERT(world->calls < CALLS_MAX);
    if (request->use == JOB_USE_ZADD && request->texts[0].size == 0) return ERR_INVALID;
    if (request->texts[0].size > 0)
        reply_out->value = (struct job_value){.type = JOB_BYTES, .bytes = request->texts[0]};
    return OK;
}

static enum job_end run(const struct job_program *program, struct buffer *result)
{
    static const struct bytes keys[KEYS] = {
        {.at = (const uint8_t *)"{a}1", .size = 4}, {.at = (const uint8_t *)"{a}2", .size = 4}};
    static const struct bytes args[2] = {{.at = (const uint8_t *)"10", .size = 2}, {0}};
    const struct job_input input = {.keys = keys, .key_count = KEYS, .args = args, .arg_count = 2};
    struct world world = {0};
    const struct job_store store = {
        .ctx = &world, .now_ms = 1000, .get = get, .put = put, .remove = drop, .use = use};
    struct job_fault fault = {0};
    enum err err = OK;
    enum job_end end = job_run(program, &input, &store, result, &fault, &err);
    ASSERT((end == JOB_STOPPED) == (err != OK));
    ASSERT_IF(end == JOB_BROKE, fault.text[0] != '\0' && fault.line > 0);
    ASSERT_IF(end != JOB_RETURNED, buffer_view(result).size == 0);
    ASSERT_IF(world.calls > 0, job_writes(program));
    for (uint32_t key = 0; key < KEYS; key++)
        free(world.values[key]);
    return end;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct job_program *program;
    struct job_fault fault = {0};
    struct buffer plain = {0};
    if (job_plain(bytes_of(data, size), &plain, &fault) == OK) ASSERT(plain.size <= size);
    buffer_deinit(&plain);
    fault = (struct job_fault){0};
    enum err err = job_compile(bytes_of(data, size), &program, &fault);
    if (err != OK) {
        ASSERT(err == ERR_NOMEM || fault.text[0] != '\0');
        return 0;
    }
    struct buffer one = {0}, two = {0};
    enum job_end end = run(program, &one);
    ASSERT(run(program, &two) == end);
    struct bytes rest = buffer_view(&one);
    ASSERT(bytes_equal(rest, buffer_view(&two)) && rest.size <= JOB_OUTPUT_MAX);
    struct job_value value;
    while (job_take_value(&rest, &value))
        continue;
    ASSERT(rest.size == 0);
    buffer_deinit(&one);
    buffer_deinit(&two);
    job_program_free(program);
    return 0;
}

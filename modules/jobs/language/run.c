/* The machine: instruction by instruction, with a stack of values. Bytes that a run makes or reads are held by all the
 * values that use them, and freed with the last; so what it has at the same time is known exactly. Whatever copies or
 * reads many bytes counts as many steps, so that the steps bound the time. */

#define _GNU_SOURCE
#include <inttypes.h>
#include <stdlib.h>

#include "base/check.h"
#include "modules/jobs/language/program_internal.h"

enum {
    STEP_BYTES = 256, /* that cost a step */
    STORE_STEPS = 10, /* that a key costs */
    SHOWN_MAX = 40, /* bytes of a value in a sentence */
};

struct held {
    size_t users, size;
    uint8_t at[];
};

struct slot {
    struct job_value value;
    struct held *held; /* has the value's bytes; NULL: they are the program's or the input's */
};

struct run {
    const struct job_program *program;
    const struct job_input *input;
    const struct job_store *store;
    struct buffer *result;
    size_t result_size_max; /* with what was in it before */
    struct job_fault *fault;
    bool over;
    enum job_end end;
    enum err err; /* of the store */
    uint32_t next, line;
    uint64_t steps;
    size_t memory, top;
    struct slot stack[JOB_STACK_MAX], variables[JOB_VARIABLES_MAX];
};

/* ---- ends ---- */

#define BREAK(run, ...)                                                                            \
    do {                                                                                           \
        job_fault_set((run)->fault, (run)->line, __VA_ARGS__);                                     \
        finish((run), JOB_BROKE);                                                                  \
    } while (0)

static void finish(struct run *run, enum job_end end)
{
    run->over = true;
    run->end = end;
}

static void stop(struct run *run, enum err err)
{
    run->err = err;
    finish(run, JOB_STOPPED);
}

/* ---- values ---- */

static void count_bytes(struct run *run, size_t size)
{
    run->steps += size / STEP_BYTES;
}

static void drop(struct run *run, struct slot *slot)
{
    if (slot->held != NULL && --slot->held->users == 0) {
        run->memory -= slot->held->size;
        free(slot->held);
    }
    *slot = (struct slot){0};
}

static void push_slot(struct run *run, struct slot slot)
{
    ASSERT(run->top < JOB_STACK_MAX);
    if (slot.held != NULL) slot.held->users++;
    run->stack[run->top++] = slot;
}

static void push_value(struct run *run, struct job_value value)
{
    push_slot(run, (struct slot){.value = value});
}

static void push_integer(struct run *run, int64_t integer)
{
    push_value(run, (struct job_value){.type = JOB_INTEGER, .integer = integer});
}

/* The value `depth` below the top. */
static struct slot *peek(struct run *run, size_t depth)
{
    ASSERT(run->top > depth);
    return &run->stack[run->top - 1 - depth];
}

static void pop(struct run *run, size_t count)
{
    while (count-- > 0) {
        drop(run, peek(run, 0));
        run->top--;
    }
}

/* Takes `count` values off the stack and puts a number there. */
static void replace_by_integer(struct run *run, size_t count, int64_t integer)
{
    pop(run, count);
    push_integer(run, integer);
}

/* Takes `count` values off the stack and puts a text there, made of two parts, which may be bytes of those values. */
static void replace(struct run *run, size_t count, struct bytes front, struct bytes back)
{
    size_t size = front.size + back.size;
    if (size > JOB_MEMORY_MAX - run->memory) {
        BREAK(run, "its values need more than %d bytes at the same time", JOB_MEMORY_MAX);
        return;
    }
    struct held *held = malloc(sizeof *held + size);
    if (held == NULL) {
        stop(run, ERR_NOMEM);
        return;
    }
    *held = (struct held){.size = size};
    if (front.size > 0) memcpy(held->at, front.at, front.size);
    if (back.size > 0) memcpy(held->at + front.size, back.at, back.size);
    run->memory += size;
    count_bytes(run, size);
    pop(run, count);
    push_slot(run,
        (struct slot){
            .value = {.type = JOB_BYTES, .bytes = bytes_of(held->at, size)}, .held = held});
}

/* The value `depth` below the top as a number; false: it is none, and the run is over. */
static bool number_at(struct run *run, size_t depth, int64_t *number_out)
{
    const struct job_value *value = &peek(run, depth)->value;
    if (job_number(value, number_out)) return true;
    if (value->type == JOB_NULL) {
        BREAK(run, "null is not a number; number(null) is 0");
    } else {
        size_t size = value->bytes.size < SHOWN_MAX ? value->bytes.size : SHOWN_MAX;
        BREAK(run, "this text is not a whole number of 64 bits: \"%.*s\"", (int)size,
            (const char *)value->bytes.at);
    }
    return false;
}

/* The same as text; a number is written into `room`. */
static bool text_at(
    struct run *run, size_t depth, char room[JOB_INTEGER_ROOM], struct bytes *text_out)
{
    const struct job_value *value = &peek(run, depth)->value;
    if (value->type == JOB_NULL) {
        BREAK(run, "null is not a text; text(null) is an empty one");
        return false;
    }
    *text_out = job_text(value, room);
    return true;
}

/* ---- numbers and texts ---- */

static void calculate(struct run *run, enum job_code code)
{
    int64_t left, right, number = 0;
    bool fits = true;
    if (!number_at(run, 1, &left) || !number_at(run, 0, &right)) return;
    if ((code == JOB_DIVIDE || code == JOB_REMAINDER) && right == 0) {
        BREAK(run, "it divides by zero");
        return;
    }
    if (code == JOB_ADD) fits = !__builtin_add_overflow(left, right, &number);
    if (code == JOB_SUBTRACT) fits = !__builtin_sub_overflow(left, right, &number);
    if (code == JOB_MULTIPLY) fits = !__builtin_mul_overflow(left, right, &number);
    if (code == JOB_DIVIDE) fits = right != -1 || left != INT64_MIN;
    if (code == JOB_DIVIDE && fits) number = left / right;
    if (code == JOB_REMAINDER) number = right == -1 ? 0 : left % right;
    if (code == JOB_LESS) number = left < right;
    if (code == JOB_LESS_EQUAL) number = left <= right;
    if (code == JOB_GREATER) number = left > right;
    if (code == JOB_GREATER_EQUAL) number = left >= right;
    if (!fits) {
        BREAK(run, "the result does not fit in a number of 64 bits");
        return;
    }
    replace_by_integer(run, 2, number);
}

static void negate(struct run *run)
{
    push_integer(run, 0);
    struct slot zero = *peek(run, 0);
    *peek(run, 0) = *peek(run, 1);
    *peek(run, 1) = zero;
    calculate(run, JOB_SUBTRACT);
}

static void equate(struct run *run, bool wanted)
{
    const struct job_value *left = &peek(run, 1)->value, *right = &peek(run, 0)->value;
    bool equal = job_equal(left, right);
    if (left->type == JOB_BYTES) count_bytes(run, left->bytes.size);
    replace_by_integer(run, 2, equal == wanted);
}

/* In bytes. A part of up to 256 bytes may be compared with the text at every place, some bytes at once; for a longer
 * one the library has a way that never looks back. */
static size_t search_cost(struct bytes text, struct bytes part)
{
    size_t compared = part.size < 256 ? part.size : 256;
    return text.size * (1 + compared / 8) + part.size;
}

/* Functions of two texts. */
static void pair(struct run *run, enum job_code code)
{
    char rooms[2][JOB_INTEGER_ROOM];
    struct bytes left, right;
    if (!text_at(run, 1, rooms[0], &left) || !text_at(run, 0, rooms[1], &right)) return;
    if (code == JOB_JOIN) {
        replace(run, 2, left, right);
        return;
    }
    int64_t number;
    if (code == JOB_COMPARE) {
        int sign = bytes_compare(left, right);
        count_bytes(run, left.size);
        number = (sign > 0) - (sign < 0);
    } else {
        const uint8_t *found =
            right.size == 0 ? left.at : memmem(left.at, left.size, right.at, right.size);
        number = found == NULL ? 0 : found - left.at + 1;
        count_bytes(run, search_cost(left, right));
    }
    replace_by_integer(run, 2, number);
}

static void length(struct run *run)
{
    char room[JOB_INTEGER_ROOM];
    struct bytes text;
    if (!text_at(run, 0, room, &text)) return;
    replace_by_integer(run, 1, (int64_t)text.size);
}

static void substring(struct run *run)
{
    char room[JOB_INTEGER_ROOM];
    struct bytes text;
    int64_t first, count;
    if (!text_at(run, 2, room, &text) || !number_at(run, 1, &first) || !number_at(run, 0, &count))
        return;
    if (first < 1 || count < 0) {
        BREAK(run, "a part of a text begins at 1 or later, and has no fewer than 0 bytes");
        return;
    }
    size_t before = (uint64_t)first - 1 < text.size ? (size_t)first - 1 : text.size;
    size_t left = text.size - before;
    struct bytes part = bytes_of(text.at + before, (uint64_t)count < left ? (size_t)count : left);
    replace(run, 3, part, bytes_of(NULL, 0));
}

static void convert(struct run *run, enum job_code code)
{
    char room[JOB_INTEGER_ROOM];
    int64_t number = 0;
    const struct job_value *value = &peek(run, 0)->value;
    if (code == JOB_TEXT) {
        if (value->type == JOB_BYTES) return;
        replace(run, 1, job_text(value, room), bytes_of(NULL, 0));
    } else if (value->type == JOB_NULL || number_at(run, 0, &number)) {
        replace_by_integer(run, 1, number);
    }
}

/* ---- conditions ---- */

static void truth(struct run *run, bool wanted)
{
    int64_t number;
    if (!number_at(run, 0, &number)) return;
    replace_by_integer(run, 1, (number != 0) == wanted);
}

/* Takes a condition off, and goes on at `target` if it is as said; `keep`: and leaves it there then, as 0 or 1. */
static void branch(struct run *run, bool when, bool keep, uint32_t target)
{
    int64_t number;
    if (!number_at(run, 0, &number)) return;
    pop(run, 1);
    if ((number != 0) != when) return;
    run->next = target;
    if (keep) push_integer(run, when);
}

/* ---- input ---- */

/* Takes the number of a key or an argument, which the value `depth` below the top has, and makes it count from 0. */
static bool index_at(
    struct run *run, size_t depth, const char *what, uint32_t count, uint32_t *index_out)
{
    int64_t number;
    if (!number_at(run, depth, &number)) return false;
    if (number < 1 || number > count) {
        BREAK(run, "there is no %s[%" PRId64 "]: it was given %u", what, number, count);
        return false;
    }
    *index_out = (uint32_t)number - 1;
    return true;
}

static bool key_at(struct run *run, size_t depth, uint32_t *key_out)
{
    return index_at(run, depth, "KEY", run->input->key_count, key_out);
}

static void input_value(struct run *run, enum job_code code)
{
    uint32_t index;
    const struct job_input *input = run->input;
    bool given = code == JOB_KEY ? key_at(run, 0, &index)
                                 : index_at(run, 0, "ARG", input->arg_count, &index);
    if (!given) return;
    struct bytes bytes = code == JOB_KEY ? input->keys[index] : input->args[index];
    pop(run, 1);
    push_value(run, (struct job_value){.type = JOB_BYTES, .bytes = bytes});
}

/* ---- keys ---- */

static void look(struct run *run, enum job_code code)
{
    uint32_t key;
    struct bytes value = {0};
    int64_t expires_ms = 0;
    if (!key_at(run, 0, &key)) return;
    run->steps += STORE_STEPS;
    enum err err = run->store->get(run->store->ctx, key, &value, &expires_ms);
    if (err == ERR_MISMATCH && code != JOB_GET) err = OK;
    if (err != OK && err != ERR_NOT_FOUND) {
        stop(run, err);
    } else if (code == JOB_EXISTS) {
        replace_by_integer(run, 1, err == OK);
    } else if (err == ERR_NOT_FOUND || (code == JOB_TTL && expires_ms == 0)) {
        pop(run, 1);
        push_value(run, (struct job_value){.type = JOB_NULL});
    } else if (code == JOB_TTL) {
        int64_t now_ms = run->store->now_ms;
        replace_by_integer(run, 1, expires_ms > now_ms ? expires_ms - now_ms : 1);
    } else {
        replace(run, 1, value, bytes_of(NULL, 0));
    }
}

/* When a value expires whose time to live is on top of the stack; false: it makes no sense, and the run is over. */
static bool expiry(struct run *run, int64_t *expires_ms_out)
{
    int64_t ttl_ms;
    *expires_ms_out = 0;
    if (peek(run, 0)->value.type == JOB_NULL) return true;
    if (!number_at(run, 0, &ttl_ms)) return false;
    if (ttl_ms > 0 && !__builtin_add_overflow(run->store->now_ms, ttl_ms, expires_ms_out))
        return true;
    BREAK(run, "a value cannot expire in %" PRId64 " ms", ttl_ms);
    return false;
}

static void change(struct run *run, enum job_code code)
{
    size_t above = code == JOB_SET_TTL ? 2 : code == JOB_SET ? 1 : 0; /* the key */
    uint32_t key;
    int64_t expires_ms = 0;
    char room[JOB_INTEGER_ROOM];
    struct bytes text;
    if (!key_at(run, above, &key)) return;
    if (code == JOB_SET_TTL && !expiry(run, &expires_ms)) return;
    run->steps += STORE_STEPS;
    enum err err;
    if (code == JOB_DELETE) {
        err = run->store->remove(run->store->ctx, key);
    } else {
        if (!text_at(run, above - 1, room, &text)) return;
        count_bytes(run, text.size);
        err = run->store->put(run->store->ctx, key, text, expires_ms);
    }
    if (err != OK && (err != ERR_NOT_FOUND || code != JOB_DELETE)) {
        stop(run, err);
    } else {
        pop(run, above + 1);
    }
}

/* Reads what stands behind the key: the `count` values on top of the stack. False: the run is over. */
static bool request_at(
    struct run *run, size_t count, char rooms[2][JOB_INTEGER_ROOM], struct job_request *request)
{
    if (!key_at(run, count, &request->key)) return false;
    if (request->use == JOB_USE_EXPIRE) return expiry(run, &request->number);
    if (request->use == JOB_USE_ELEMENT) return number_at(run, 0, &request->number);
    for (size_t i = 0; i < count; i++) {
        if (!text_at(run, count - 1 - i, rooms[i], &request->texts[i])) return false;
        count_bytes(run, request->texts[i].size);
    }
    return true;
}

static void use(struct run *run, const struct job_op *op)
{
    size_t count = op->code == JOB_USE_TWO ? 2 : op->code == JOB_USE_ONE ? 1 : 0;
    char rooms[2][JOB_INTEGER_ROOM];
    struct job_request request = {.use = (enum job_use)op->operand};
    struct job_reply reply = {0};
    if (!request_at(run, count, rooms, &request)) return;
    enum err err = run->store->use(run->store->ctx, &request, &reply);
    run->steps += STORE_STEPS + reply.walked;
    if (err == ERR_INVALID) {
        struct bytes score = request.texts[0];
        BREAK(run, "this text is not a score: \"%.*s\"",
            (int)(score.size < SHOWN_MAX ? score.size : SHOWN_MAX), (const char *)score.at);
    } else if (err != OK) {
        stop(run, err);
    } else if (reply.value.type == JOB_BYTES) {
        replace(run, count + 1, reply.value.bytes, bytes_of(NULL, 0));
    } else {
        pop(run, count + 1);
        push_value(run, reply.value);
    }
}

/* ---- the end ---- */

static void fail(struct run *run)
{
    char room[JOB_INTEGER_ROOM];
    struct bytes text;
    if (!text_at(run, 0, room, &text)) return;
    size_t size = text.size < sizeof run->fault->text ? text.size : sizeof run->fault->text;
    job_fault_set(run->fault, run->line, "%.*s", (int)size, (const char *)text.at);
    finish(run, JOB_REFUSED);
}

static void give(struct run *run)
{
    const struct job_value *value = &peek(run, 0)->value;
    size_t size = buffer_view(run->result).size;
    size_t more = 9 + (value->type == JOB_BYTES ? value->bytes.size : 0);
    if (more > run->result_size_max - size) {
        BREAK(run, "its result is longer than %d bytes", JOB_OUTPUT_MAX);
    } else if (job_give_value(run->result, value) != OK) {
        stop(run, ERR_NOMEM);
    } else {
        pop(run, 1);
    }
}

/* ---- instructions ---- */

static void store_variable(struct run *run, uint32_t index)
{
    struct slot slot = *peek(run, 0);
    drop(run, &run->variables[index]);
    run->variables[index] = slot;
    run->top--;
}

static void execute(struct run *run, const struct job_op *op)
{
    switch (op->code) {
    case JOB_PUSH:
        push_value(run, run->program->constants.at[op->operand]);
        return;
    case JOB_LOAD:
        push_slot(run, run->variables[op->operand]);
        return;
    case JOB_STORE:
        store_variable(run, op->operand);
        return;
    case JOB_DROP:
        pop(run, 1);
        return;
    case JOB_KEY:
    case JOB_ARG:
        input_value(run, op->code);
        return;
    case JOB_KEY_COUNT:
        push_integer(run, run->input->key_count);
        return;
    case JOB_ARG_COUNT:
        push_integer(run, run->input->arg_count);
        return;
    case JOB_ADD:
    case JOB_SUBTRACT:
    case JOB_MULTIPLY:
    case JOB_DIVIDE:
    case JOB_REMAINDER:
    case JOB_LESS:
    case JOB_LESS_EQUAL:
    case JOB_GREATER:
    case JOB_GREATER_EQUAL:
        calculate(run, op->code);
        return;
    case JOB_EQUAL:
    case JOB_NOT_EQUAL:
        equate(run, op->code == JOB_EQUAL);
        return;
    case JOB_COMPARE:
    case JOB_JOIN:
    case JOB_FIND:
        pair(run, op->code);
        return;
    case JOB_NEGATE:
        negate(run);
        return;
    case JOB_NOT:
    case JOB_TRUTH:
        truth(run, op->code == JOB_TRUTH);
        return;
    case JOB_AND:
    case JOB_OR:
        branch(run, op->code == JOB_OR, true, op->operand);
        return;
    case JOB_UNLESS:
        branch(run, false, false, op->operand);
        return;
    case JOB_JUMP:
        run->next = op->operand;
        return;
    case JOB_GET:
    case JOB_EXISTS:
    case JOB_TTL:
        look(run, op->code);
        return;
    case JOB_NUMBER:
    case JOB_TEXT:
        convert(run, op->code);
        return;
    case JOB_LENGTH:
        length(run);
        return;
    case JOB_SUBSTRING:
        substring(run);
        return;
    case JOB_NOW:
        push_integer(run, run->store->now_ms);
        return;
    case JOB_SET:
    case JOB_SET_TTL:
    case JOB_DELETE:
        change(run, op->code);
        return;
    case JOB_USE:
    case JOB_USE_ONE:
    case JOB_USE_TWO:
        use(run, op);
        return;
    case JOB_FAIL:
        fail(run);
        return;
    case JOB_GIVE:
        give(run);
        return;
    case JOB_RETURN:
        finish(run, JOB_RETURNED);
        return;
    }
}

static void run_to_end(struct run *run)
{
    while (!run->over) {
        const struct job_op *op = &run->program->ops.at[run->next++];
        run->line = op->line;
        if (++run->steps > JOB_STEPS_MAX) {
            BREAK(run, "it took more than %d steps", JOB_STEPS_MAX);
        } else {
            execute(run, op);
        }
    }
}

enum job_end job_run(const struct job_program *program, const struct job_input *input,
    const struct job_store *store, struct buffer *result, struct job_fault *fault_out,
    enum err *store_err_out)
{
    size_t size = buffer_view(result).size;
    struct run run = {.program = program,
        .input = input,
        .store = store,
        .result = result,
        .result_size_max = size + JOB_OUTPUT_MAX,
        .fault = fault_out};
    run_to_end(&run);
    pop(&run, run.top);
    for (size_t i = 0; i < JOB_VARIABLES_MAX; i++)
        drop(&run, &run.variables[i]);
    ASSERT(run.memory == 0);
    if (run.end == JOB_STOPPED) *store_err_out = run.err;
    if (run.end != JOB_RETURNED) result->size = result->head + size;
    return run.end;
}

#ifndef MODULES_JOBS_LANGUAGE_PROGRAM_INTERNAL_H
#define MODULES_JOBS_LANGUAGE_PROGRAM_INTERNAL_H

#include "base/array.h"
#include "modules/jobs/language/program.h"

/* What a program becomes: instructions for a machine with a stack (run.c), written by compile.c. */

enum {
    JOB_VARIABLES_MAX = 64,
    JOB_DEPTH_MAX = 32, /* of brackets and blocks in each other */
    JOB_STACK_MAX = 256, /* what brackets that deep can leave there: less than 7 values each */
};

/* What each takes off the stack stands before the arrow, what it puts there behind it. */
enum job_code {
    JOB_PUSH, /* -> the constant `operand` */
    JOB_LOAD, /* -> the variable `operand` */
    JOB_STORE, /* value -> */
    JOB_DROP, /* value -> */
    JOB_KEY, /* number of a key -> its name */
    JOB_ARG, /* number of an argument -> it */
    JOB_KEY_COUNT, /* -> number */
    JOB_ARG_COUNT,
    JOB_ADD, /* left, right -> number; the same for all up to JOB_COMPARE */
    JOB_SUBTRACT,
    JOB_MULTIPLY,
    JOB_DIVIDE,
    JOB_REMAINDER,
    JOB_LESS,
    JOB_LESS_EQUAL,
    JOB_GREATER,
    JOB_GREATER_EQUAL,
    JOB_EQUAL,
    JOB_NOT_EQUAL,
    JOB_COMPARE,
    JOB_JOIN, /* left, right -> text */
    JOB_NEGATE, /* number -> number */
    JOB_NOT, /* condition -> 0 or 1 */
    JOB_TRUTH, /* condition -> 0 or 1 */
    JOB_AND, /* condition -> ; or -> 0, and on at `operand` if it does not hold */
    JOB_OR, /* condition -> ; or -> 1, and on at `operand` if it holds */
    JOB_UNLESS, /* condition -> ; on at `operand` if it does not hold */
    JOB_JUMP, /* on at `operand` */
    JOB_GET, /* number of a key -> its value */
    JOB_EXISTS,
    JOB_TTL,
    JOB_NUMBER, /* value -> number */
    JOB_TEXT, /* value -> text */
    JOB_LENGTH, /* text -> number */
    JOB_FIND, /* text, part -> number */
    JOB_SUBSTRING, /* text, first, count -> text */
    JOB_NOW, /* -> number */
    JOB_SET, /* number of a key, value -> */
    JOB_SET_TTL, /* number of a key, value, milliseconds -> */
    JOB_DELETE, /* number of a key -> */
    JOB_USE, /* number of a key -> what the function `operand`, an enum job_use, gives */
    JOB_USE_ONE, /* number of a key, value -> the same */
    JOB_USE_TWO, /* number of a key, value, value -> the same */
    JOB_FAIL, /* text -> ; the end */
    JOB_GIVE, /* value -> ; into the result */
    JOB_RETURN, /* the end */
};

struct job_op {
    enum job_code code;
    uint32_t operand, line;
};

struct job_program {
    ARRAY(struct job_op) ops; /* the last one is JOB_RETURN */
    ARRAY(struct job_value) constants;
    bool writes, uses_collections;
    uint8_t texts[]; /* the bytes of constants */
};

/* Says what is wrong, printf-formatted; control characters become blanks, and what is too long is cut. */
void job_fault_set(struct job_fault *fault, uint32_t line, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

enum { JOB_INTEGER_ROOM = 24 };
/* A value as text: its own bytes, or a number written into `room`. null is empty. */
struct bytes job_text(const struct job_value *value, char room[JOB_INTEGER_ROOM]);
/* What counts as a number: one, or a text that looks like one. */
bool job_number(const struct job_value *value, int64_t *number_out);
/* Numbers are equal to their texts; null is equal to null only. */
bool job_equal(const struct job_value *a, const struct job_value *b);
/* Appends a value to a result, in the form that job_take_value() reads. */
enum err job_give_value(struct buffer *result, const struct job_value *value) MUST_CHECK;

#endif

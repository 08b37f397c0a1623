#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

#include "base/codec.h"
#include "modules/jobs/language/program_internal.h"

/* A value in a result: u8 type; of a number i64, of a text u32 size and its bytes. */

void job_fault_set(struct job_fault *fault, uint32_t line, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    int length = vsnprintf(fault->text, sizeof fault->text, format, arguments);
    va_end(arguments);
    fault->line = line;
    size_t size = strlen(fault->text);
    if (length >= (int)sizeof fault->text) {
        /* not half a character of UTF-8 at the end */
        while (size > 0 && ((uint8_t)fault->text[size - 1] & 0xc0) == 0x80)
            size--;
        if (size > 0 && ((uint8_t)fault->text[size - 1] & 0x80) != 0) size--;
        fault->text[size] = '\0';
    }
    for (size_t i = 0; i < size; i++) {
        if ((uint8_t)fault->text[i] < ' ' || fault->text[i] == 0x7f) fault->text[i] = ' ';
    }
}

struct bytes job_text(const struct job_value *value, char room[JOB_INTEGER_ROOM])
{
    if (value->type == JOB_BYTES) return value->bytes;
    if (value->type == JOB_NULL) return bytes_of(room, 0);
    int size = snprintf(room, JOB_INTEGER_ROOM, "%" PRId64, value->integer);
    return bytes_of(room, (size_t)size);
}

bool job_number(const struct job_value *value, int64_t *number_out)
{
    if (value->type == JOB_BYTES) return bytes_integer(value->bytes, number_out);
    if (value->type == JOB_INTEGER) *number_out = value->integer;
    return value->type == JOB_INTEGER;
}

bool job_equal(const struct job_value *a, const struct job_value *b)
{
    char rooms[2][JOB_INTEGER_ROOM];
    if (a->type == JOB_NULL || b->type == JOB_NULL) return a->type == b->type;
    return bytes_equal(job_text(a, rooms[0]), job_text(b, rooms[1]));
}

enum err job_give_value(struct buffer *result, const struct job_value *value)
{
    size_t size = value->type == JOB_BYTES ? value->bytes.size : 0;
    if (buffer_reserve(result, 1 + sizeof(uint64_t) + size) == NULL) return ERR_NOMEM;
    codec_put_u8(result, (uint8_t)value->type);
    if (value->type == JOB_INTEGER) codec_put_u64(result, (uint64_t)value->integer);
    if (value->type == JOB_BYTES) codec_put_text(result, value->bytes);
    return OK;
}

bool job_take_value(struct bytes *rest, struct job_value *value_out)
{
    struct codec_reader in = {.rest = *rest};
    struct job_value value = {.type = codec_get_u8(&in)};
    codec_expect(
        &in, value.type == JOB_NULL || value.type == JOB_INTEGER || value.type == JOB_BYTES);
    if (value.type == JOB_INTEGER) value.integer = (int64_t)codec_get_u64(&in);
    if (value.type == JOB_BYTES) value.bytes = codec_get_text(&in);
    if (in.failed) return false;
    *value_out = value;
    *rest = in.rest;
    return true;
}

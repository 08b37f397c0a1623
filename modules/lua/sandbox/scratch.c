#include "modules/lua/sandbox/script_internal.h"

void scratch_begin(struct interpreter *interpreter)
{
    interpreter->scratch.size = 0;
}

uint8_t *scratch_extend(struct interpreter *interpreter, size_t size)
{
    struct meter *meter = &interpreter->meter;
    struct buffer *scratch = &interpreter->scratch;
    if (size >= scratch->capacity - scratch->size) {
        /* it is going to be a string, for which there must be room */
        size_t room = meter->used_max - meter->used;
        if (size > room || scratch->size > room - size || buffer_reserve(scratch, size + 1) == NULL)
            meter_raise(meter, METER_MEMORY);
    }
    meter_spend(meter, 1 + size / METER_STEP_BYTES);
    buffer_wrote(scratch, size);
    return scratch->at + scratch->size - size;
}

void scratch_add(struct interpreter *interpreter, struct bytes bytes)
{
    if (bytes.size > 0) memcpy(scratch_extend(interpreter, bytes.size), bytes.at, bytes.size);
}

void scratch_push(struct interpreter *interpreter, lua_State *lua)
{
    push_bytes(lua, bytes_of(interpreter->scratch.at, interpreter->scratch.size));
}

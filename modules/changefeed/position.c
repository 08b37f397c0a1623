#include "modules/changefeed/change.h"

/* A position is a row of bits, six to a character. Keys are hashed to ranges, so their logs are about equally long:
 * an index is written as its distance from the one before, in the Exp-Golomb code of an order that suits them all.
 *
 *   6 format | 32 cluster | bucket | generation | in formats 2 and 4: switched | first | count - 1 | 6 order |
 *   first index | further indexes | how many places are inside an entry | for each: places skipped, effect |
 *   zeros to a character | 18 check
 *
 * Numbers without a size are in the code of order 0. The check is over the characters before it: a text that was cut
 * short or mistyped must not pass for another position. */

enum { FORMAT = 1, PLUS_SWITCHED = 1, PLUS_MARKED = 2 }; /* the format is their sum */
enum { CHARACTER_BITS = 6, CHECK_CHARACTERS = 3, NUMBER_BITS = 60 };

static const char alphabet[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

static uint32_t width_of(uint64_t number)
{
    return number == 0 ? 0 : 64 - (uint32_t)__builtin_clzll(number);
}

static uint64_t check_of(struct bytes text)
{
    enum { PRIME = 262139, BASE = 131 }; /* the largest prime of 18 bits */
    uint64_t check = 1;
    for (size_t i = 0; i < text.size; i++)
        check = (check * BASE + text.at[i]) % PRIME;
    return check;
}

/* Small in either direction is small. */
static uint64_t distance(uint64_t from, uint64_t to)
{
    return to >= from ? (to - from) * 2 : (from - to) * 2 - 1;
}

/* ---- writing ---- */

struct bit_writer {
    uint8_t *at;
    uint32_t held, count; /* bits that are no character yet */
};

static void put_bits(struct bit_writer *writer, uint64_t bits, uint32_t count)
{
    while (count > 0) {
        uint32_t room = CHARACTER_BITS - writer->count, take = count < room ? count : room;
        count -= take;
        writer->held = writer->held << take | (uint32_t)(bits >> count & ((1u << take) - 1));
        writer->count += take;
        if (writer->count < CHARACTER_BITS) break;
        *writer->at++ = (uint8_t)alphabet[writer->held];
        writer->held = writer->count = 0;
    }
}

static void put_number(struct bit_writer *writer, uint64_t number, uint32_t order)
{
    number += UINT64_C(1) << order;
    put_bits(writer, 0, width_of(number) - order - 1);
    put_bits(writer, number, width_of(number));
}

size_t position_size_max(uint32_t count)
{
    enum { HEAD_MAX = 80, PLACE_MAX = 40 };
    return HEAD_MAX + (size_t)count * PLACE_MAX;
}

void position_write(struct buffer *out, const struct position *position)
{
    const struct place *places = position->places;
    uint8_t *at = buffer_reserve(out, position_size_max(position->count));
    if (at == NULL) return; /* out->failed */
    uint32_t widths = 0, inside = places[0].effect != 0;
    for (uint32_t i = 1; i < position->count; i++) {
        widths += width_of(distance(places[i - 1].index, places[i].index));
        inside += places[i].effect != 0;
    }
    uint32_t order = widths / position->count;
    struct bit_writer writer = {.at = at};
    uint32_t format = FORMAT + (position->switched != 0 ? PLUS_SWITCHED : 0u) +
        (position->is_marked ? PLUS_MARKED : 0u);
    put_bits(&writer, format, CHARACTER_BITS);
    put_bits(&writer, position->cluster, 32);
    put_number(&writer, position->bucket, 0);
    put_number(&writer, position->generation, 0);
    if (position->switched != 0) put_number(&writer, position->switched, 0);
    put_number(&writer, position->first, 0);
    put_number(&writer, position->count - 1u, 0);
    put_bits(&writer, order, CHARACTER_BITS);
    put_number(&writer, places[0].index, 0);
    for (uint32_t i = 1; i < position->count; i++)
        put_number(&writer, distance(places[i - 1].index, places[i].index), order);
    put_number(&writer, inside, 0);
    for (uint32_t i = 0, next = 0; i < position->count && inside > 0; i++) {
        if (places[i].effect == 0) continue;
        put_number(&writer, i - next, 0);
        next = i + 1;
        put_number(&writer, places[i].effect, 0);
    }
    if (writer.count > 0) put_bits(&writer, 0, CHARACTER_BITS - writer.count);
    put_bits(&writer, check_of(bytes_of(at, (size_t)(writer.at - at))),
        CHECK_CHARACTERS * CHARACTER_BITS);
    buffer_wrote(out, (size_t)(writer.at - at));
}

/* ---- reading ---- */

/* Once it has failed, it gives zeros. */
struct bit_reader {
    struct bytes rest;
    uint32_t held, count;
    bool failed;
};

static uint64_t get_bits(struct bit_reader *reader, uint32_t count)
{
    uint64_t bits = 0;
    for (; count > 0 && !reader->failed; count--) {
        if (reader->count == 0) {
            const char *found = reader->rest.size == 0
                ? NULL
                : memchr(alphabet, reader->rest.at[0], sizeof alphabet - 1);
            reader->failed = found == NULL;
            if (reader->failed) break;
            reader->rest = bytes_skip(reader->rest, 1);
            reader->held = (uint32_t)(found - alphabet);
            reader->count = CHARACTER_BITS;
        }
        bits = bits << 1 | (reader->held >> --reader->count & 1);
    }
    return reader->failed ? 0 : bits;
}

static uint64_t get_number(struct bit_reader *reader, uint32_t order, uint64_t most)
{
    uint32_t width = order;
    while (width <= NUMBER_BITS && get_bits(reader, 1) == 0)
        width++;
    reader->failed = reader->failed || width > NUMBER_BITS;
    if (reader->failed) return 0;
    uint64_t number = (UINT64_C(1) << width | get_bits(reader, width)) - (UINT64_C(1) << order);
    reader->failed = reader->failed || number > most;
    return reader->failed ? 0 : number;
}

bool position_read(struct bytes text, uint32_t most, struct position *position_out)
{
    const uint64_t index_max = UINT64_C(1) << (NUMBER_BITS - 2);
    if (text.size <= CHECK_CHARACTERS) return false;
    struct bytes body = bytes_of(text.at, text.size - CHECK_CHARACTERS);
    struct bit_reader check = {.rest = bytes_skip(text, body.size)}, reader = {.rest = body};
    uint64_t plus = get_bits(&reader, CHARACTER_BITS) - FORMAT;
    if (get_bits(&check, CHECK_CHARACTERS * CHARACTER_BITS) != check_of(body) || check.failed ||
        plus > PLUS_SWITCHED + PLUS_MARKED)
        return false;
    struct position *position = position_out;
    position->cluster = (uint32_t)get_bits(&reader, 32);
    position->bucket = (uint16_t)get_number(&reader, 0, UINT16_MAX);
    position->generation = (uint32_t)get_number(&reader, 0, UINT32_MAX);
    position->is_marked = (plus & PLUS_MARKED) != 0;
    position->switched =
        (plus & PLUS_SWITCHED) == 0 ? 0 : (uint32_t)get_number(&reader, 0, UINT32_MAX);
    position->first = (uint16_t)get_number(&reader, 0, POSITION_RANGES_MAX);
    position->count = (uint16_t)(get_number(&reader, 0, POSITION_RANGES_MAX - 1) + 1);
    if (position->count > most) return !reader.failed;
    uint32_t order = (uint32_t)get_bits(&reader, CHARACTER_BITS);
    uint64_t index = get_number(&reader, 0, index_max);
    for (uint32_t i = 0; i < position->count; i++) {
        uint64_t step = i == 0 ? 0 : get_number(&reader, order, 2 * index_max);
        index = step % 2 == 0 ? index + step / 2 : index - (step + 1) / 2;
        if (index == 0 || index > index_max) return false;
        position->places[i] = (struct place){.index = index};
    }
    uint64_t inside = get_number(&reader, 0, position->count);
    for (uint64_t i = 0; inside > 0; inside--, i++) {
        i += get_number(&reader, 0, position->count);
        if (i >= position->count) return false;
        position->places[i].effect = (uint32_t)get_number(&reader, 0, INT32_MAX);
    }
    return !reader.failed && reader.rest.size == 0;
}

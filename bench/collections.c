#define _GNU_SOURCE
#include "bench/collections.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"

/* Every write changes something, since a server need not log one that does not: values and scores are drawn anew, and
 * SADD has a new member each time. */

enum { FRAME_SIZE = 32 }; /* "$", a size and two CRLF, with a member or a number between them */

static const uint64_t members_max = 1000000000000; /* KEY_DIGITS */

static const struct collection_command hash_loader = {"hset", "hsh:", .arguments = "mv"};
static const struct collection_command list_loader = {"rpush", "lst:", .arguments = "v"};
static const struct collection_command set_loader = {"sadd", "set:", .arguments = "m"};
static const struct collection_command zset_loader = {"zadd", "zst:", .arguments = "sm"};

static const struct collection_command commands[] = {
    {"hset", "hsh:", "mv", OPERATION_ADD, EXPECT_NUMBER, &hash_loader},
    {"hincrby", "cnt:", "m1", OPERATION_ADD, EXPECT_NUMBER, NULL},
    {"hget", "hsh:", "m", OPERATION_READ, EXPECT_ONE, &hash_loader},
    {"hgetall", "hsh:", "", OPERATION_READ, EXPECT_ALL, &hash_loader},
    {"lpush", "lst:", "v", OPERATION_ADD, EXPECT_NUMBER, &list_loader},
    {"rpush", "lst:", "v", OPERATION_ADD, EXPECT_NUMBER, &list_loader},
    {"lpop", "lst:", "", OPERATION_POP, EXPECT_ONE, &list_loader},
    {"lrange", "lst:", "az", OPERATION_READ, EXPECT_SPAN, &list_loader},
    {"sadd", "set:", "n", OPERATION_ADD, EXPECT_NUMBER, &set_loader},
    {"sismember", "set:", "m", OPERATION_READ, EXPECT_FOUND, &set_loader},
    {"zadd", "zst:", "sm", OPERATION_ADD, EXPECT_NUMBER, &zset_loader},
    {"zpopmin", "zst:", "", OPERATION_POP, EXPECT_SOME, &zset_loader},
    {"zremrangebyrank", "zst:", "00", OPERATION_POP, EXPECT_FOUND, &zset_loader},
    {"zscore", "zst:", "m", OPERATION_READ, EXPECT_ONE, &zset_loader},
    {"zrange", "zst:", "az", OPERATION_READ, EXPECT_SPAN, &zset_loader},
};

const struct collection_command queue_adder = {
    "zadd", "zst:", "tn", OPERATION_ADD, EXPECT_NUMBER, &zset_loader};

const struct collection_command *collection_command_named(const char *name)
{
    for (size_t i = 0; i < sizeof commands / sizeof *commands; i++) {
        if (strcasecmp(name, commands[i].name) == 0) return &commands[i];
    }
    return NULL;
}

static uint64_t span_of(struct collection_shape shape)
{
    return shape.elements < ELEMENTS_AT_ONCE ? shape.elements : ELEMENTS_AT_ONCE;
}

uint64_t collection_batches(struct collection_shape shape)
{
    return (shape.elements + ELEMENTS_AT_ONCE - 1) / ELEMENTS_AT_ONCE;
}

size_t collection_request_max(struct collection_shape shape, bool loading)
{
    size_t element = 2 * (size_t)FRAME_SIZE + shape.value_size;
    return 3 * (size_t)FRAME_SIZE + element * (loading ? span_of(shape) : 1);
}

/* ---- requests ---- */

static size_t digits_of(uint64_t number)
{
    size_t digits = 1;
    for (; number >= 10; number /= 10)
        digits++;
    return digits;
}

/* With CRLF. printf would be a good part of what a request costs the generator. */
static uint8_t *put_line(uint8_t *at, uint64_t number)
{
    size_t digits = digits_of(number);
    for (size_t i = digits; i > 0; i--, number /= 10)
        at[i - 1] = (uint8_t)('0' + number % 10);
    return mempcpy(at + digits, "\r\n", 2);
}

static uint8_t *put_size(uint8_t *at, char type, uint64_t size)
{
    *at = (uint8_t)type;
    return put_line(at + 1, size);
}

static uint8_t *put_number(uint8_t *at, uint64_t number)
{
    return put_line(put_size(at, '$', digits_of(number)), number);
}

/* A key or a member. */
static uint8_t *put_name(uint8_t *at, const char *prefix, uint64_t number)
{
    at = mempcpy(put_size(at, '$', KEY_SIZE), prefix, KEY_PREFIX_SIZE);
    key_patch(at, number);
    return mempcpy(at + KEY_DIGITS, "\r\n", 2);
}

static uint8_t *put_head(
    uint8_t *at, const struct collection_command *command, uint64_t key, uint64_t elements)
{
    size_t size = strlen(command->name);
    at = put_size(at, '*', 2 + elements * strlen(command->arguments));
    at = mempcpy(put_size(at, '$', size), command->name, size);
    return put_name(mempcpy(at, "\r\n", 2), command->prefix, key);
}

static uint8_t *put_arguments(uint8_t *at, const char *letters, struct collection_shape shape,
    uint64_t element, uint64_t now_ms, struct prng *prng)
{
    uint64_t first = element % (shape.elements - span_of(shape) + 1);
    for (; *letters != '\0'; letters++) {
        switch (*letters) {
        case 'm':
            at = put_name(at, "mem:", element);
            break;
        case 'n':
            at = put_name(at, "new:", prng_below(prng, members_max));
            break;
        case 'v':
            at = put_size(at, '$', shape.value_size);
            value_fill(at, shape.value_size, prng);
            at = mempcpy(at + shape.value_size, "\r\n", 2);
            break;
        case 's':
            at = put_number(at, prng_below(prng, 1000000));
            break;
        case 't':
            at = put_number(at, now_ms);
            break;
        case 'a':
            at = put_number(at, first);
            break;
        case 'z':
            at = put_number(at, first + span_of(shape) - 1);
            break;
        default:
            at = put_number(at, (uint64_t)(*letters - '0'));
        }
    }
    return at;
}

uint8_t *collection_request(uint8_t *at, const struct collection_command *command,
    struct collection_shape shape, uint64_t key, uint64_t now_ms, struct prng *prng)
{
    at = put_head(at, command, key, 1);
    return put_arguments(
        at, command->arguments, shape, prng_below(prng, shape.elements), now_ms, prng);
}

uint8_t *collection_load_request(uint8_t *at, const struct collection_command *loader,
    struct collection_shape shape, uint64_t batch, struct prng *prng)
{
    uint64_t first = batch % collection_batches(shape) * ELEMENTS_AT_ONCE;
    uint64_t count =
        shape.elements - first < span_of(shape) ? shape.elements - first : span_of(shape);
    at = put_head(at, loader, batch / collection_batches(shape), count);
    for (uint64_t i = 0; i < count; i++)
        at = put_arguments(at, loader->arguments, shape, first + i, 0, prng);
    return at;
}

/* ---- replies ---- */

bool collection_reply_fits(const struct collection_command *command, struct collection_shape shape,
    const struct reply *reply, bool *missed_out)
{
    switch (command->expected) {
    case EXPECT_NUMBER:
    case EXPECT_FOUND:
        *missed_out = command->expected == EXPECT_FOUND && reply->number == 0;
        return reply->type == ':';
    case EXPECT_ONE:
        *missed_out = reply->type == '_';
        return reply->type == '_' || reply->type == '$' || reply->type == ',';
    case EXPECT_SOME:
        *missed_out = reply->strings == 0;
        return reply->type == '*';
    case EXPECT_SPAN:
        *missed_out = reply->strings < span_of(shape);
        return reply->type == '*' && reply->strings <= span_of(shape);
    case EXPECT_ALL:
        *missed_out = reply->strings < 2 * shape.elements;
        return reply->type == '*' || reply->type == '%';
    }
    UNREACHABLE();
}

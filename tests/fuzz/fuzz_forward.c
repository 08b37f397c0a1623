/* Bodies and replies between nodes, and the records of exactly-once clients: whatever the bytes are, reading stays
 * within them, takes memory in proportion to them, and what was read can be written and read again. The first byte
 * chooses. */

#include <stdint.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/wire/versioned_v1.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void within(struct bytes part, struct bytes whole)
{
    if (part.size == 0) return;
    ASSERT(part.at >= whole.at && part.at + part.size <= whole.at + whole.size);
}

static void check_arguments(struct bytes input)
{
    struct codec_reader reader = {.rest = input};
    struct forward_arguments arguments = {0};
    (void)forward_get_head(&reader);
    while (forward_get_arguments(&reader, &arguments)) {
        ASSERT(arguments.argc > 0 && arguments.argc <= input.size);
        for (uint32_t i = 0; i < arguments.argc; i++)
            within(arguments.argv[i], input);
    }
    ASSERT(!codec_at_end(&reader) || input.size == 0);
    forward_arguments_deinit(&arguments);
}

static void check_key(struct bytes input)
{
    struct codec_reader reader = {.rest = input};
    struct versioned_request key = {0}, again = {0};
    uint16_t bucket = versioned_v1_get_request(&reader, &key);
    within(key.key, input);
    within(key.value, input);
    if (!codec_at_end(&reader)) return;
    struct buffer out = {0};
    versioned_v1_put_request(&out, bucket, &key);
    reader = (struct codec_reader){.rest = buffer_view(&out)};
    ASSERT(versioned_v1_get_request(&reader, &again) == bucket);
    ASSERT(codec_at_end(&reader));
    ASSERT(key.method == again.method && key.sequence == again.sequence);
    ASSERT(bytes_equal(key.key, again.key) && bytes_equal(key.value, again.value));
    buffer_deinit(&out);
}

static void check_replies(struct bytes input)
{
    struct codec_reader reader = {.rest = input};
    struct forward_entry entry;
    struct versioned_answer answer = versioned_v1_get_answer(input);
    if (answer.error != ANSWER_DAMAGED) within(answer.text, input);
    answer = versioned_get_answer(input);
    if (answer.error == ANSWER_SOUND && answer.result == VERSIONED_FOUND)
        within(answer.text, input);
    while (!reader.failed && reader.rest.size > 0) {
        forward_get_entry(&reader, &entry);
        within(entry.value, input);
    }
}

static void check_once(struct bytes input)
{
    struct bytes reply = {0};
    uint64_t sequence = input.size >= 9 ? load_u64(input.at + 1) : 1;
    if (once_judge(input, sequence, &reply) == ONCE_REPEATED) within(reply, input);
    struct buffer next = {0};
    uint64_t later = sequence == UINT64_MAX ? sequence : sequence + 1;
    once_remember(&next, input, later, bytes_of_text(":1\r\n"));
    enum once_verdict verdict = once_judge(buffer_view(&next), later, &reply);
    /* no node writes a record that has a reply to a number above its newest */
    bool sound = true;
    for (size_t i = 0; i + 8 <= input.size; i++)
        sound = sound && load_u64(input.at + i) != later;
    ASSERT_IF(sound, verdict == ONCE_REPEATED && bytes_equal(reply, bytes_of_text(":1\r\n")));
    buffer_deinit(&next);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 1) return 0;
    /* a copy of exactly this size: reading past it is seen */
    uint8_t *copy = malloc(size);
    if (copy == NULL) return 0;
    memcpy(copy, data + 1, size - 1);
    struct bytes input = bytes_of(copy, size - 1);
    switch (data[0] % 4) {
    case 0:
        check_arguments(input);
        break;
    case 1:
        check_key(input);
        break;
    case 2:
        check_replies(input);
        break;
    default:
        check_once(input);
        break;
    }
    free(copy);
    return 0;
}

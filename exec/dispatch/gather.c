#include "exec/dispatch/gather.h"

#include <stdlib.h>

#include "base/check.h"
#include "exec/call/stats.h"
#include "exec/wire/wire.h"
#include "resp/reply.h"

enum { NO_PART = UINT16_MAX, END = UINT32_MAX };

struct gather_key {
    uint32_t next; /* key of the same part; END: it is the last */
    uint16_t part;
};

struct gather_part {
    uint32_t first, last; /* keys */
    uint32_t count;
    uint16_t range;
};

struct gather {
    const struct command *command;
    uint32_t first, step; /* of the keys among the arguments */
    uint32_t key_count, part_count;
    struct gather_part *parts; /* behind the keys, in the same allocation */
    struct bytes arguments; /* for the slow log; behind the parts */
    struct gather_key keys[];
};

/* `part_of`: by range. */
static void sort_keys(struct gather *gather, const struct call *call, uint16_t *part_of)
{
    for (uint32_t i = 0; i < gather->key_count; i++) {
        uint16_t range =
            node_range_of(call->node, call->bucket, call->argv[gather->first + i * gather->step]);
        if (part_of[range] == NO_PART) {
            part_of[range] = (uint16_t)gather->part_count;
            gather->parts[gather->part_count++] = (struct gather_part){.range = range, .first = i};
        }
        struct gather_part *part = &gather->parts[part_of[range]];
        if (part->count++ > 0) gather->keys[part->last].next = i;
        part->last = i;
        gather->keys[i] = (struct gather_key){.next = END, .part = part_of[range]};
    }
}

bool gather_is_complete(const struct call *call)
{
    struct key_list keys;
    return !command_keys(call->command, call->argc, call->argv, &keys) ||
        (call->argc - keys.runs[0].first) % keys.runs[0].step == 0;
}

struct gather *gather_new(const struct call *call)
{
    ASSERT(command_has(call->command, COMMAND_SPREADS));
    struct key_list keys;
    uint32_t ranges = node_ranges(call->node) + 1;
    bool has_keys = command_keys(call->command, call->argc, call->argv, &keys);
    ASSERT(has_keys && keys.count == keys.runs[0].count);
    uint32_t count = keys.count;
    uint8_t room[STATS_ARGUMENTS_BYTES];
    struct buffer arguments = buffer_fixed(room, sizeof room);
    stats_put_arguments(&arguments, call);
    struct gather *gather = calloc(1,
        sizeof *gather + count * sizeof *gather->keys + ranges * sizeof *gather->parts +
            arguments.size);
    uint16_t *part_of = gather == NULL ? NULL : malloc(ranges * sizeof *part_of);
    if (part_of == NULL) {
        free(gather);
        return NULL;
    }
    memset(part_of, 0xff, ranges * sizeof *part_of);
    gather->command = call->command;
    gather->first = keys.runs[0].first;
    gather->step = keys.runs[0].step;
    gather->key_count = count;
    gather->parts = (struct gather_part *)(void *)(gather->keys + count);
    gather->arguments =
        bytes_of(memcpy(gather->parts + ranges, room, arguments.size), arguments.size);
    sort_keys(gather, call, part_of);
    ASSERT(gather->part_count > 1);
    free(part_of);
    return gather;
}

uint32_t gather_parts(const struct gather *gather)
{
    return gather->part_count;
}

uint16_t gather_range(const struct gather *gather, uint32_t part)
{
    ASSERT(part < gather->part_count);
    return gather->parts[part].range;
}

void gather_put_arguments(
    const struct gather *gather, uint32_t part, const struct call *call, struct buffer *out)
{
    ASSERT(part < gather->part_count && call->command == gather->command);
    uint32_t end = gather->first + gather->key_count * gather->step; /* every part gets what follows */
    codec_put_u32(out, 1 + gather->parts[part].count * gather->step + call->argc - end);
    codec_put_text(out, call->argv[0]);
    for (uint32_t i = gather->parts[part].first; i != END; i = gather->keys[i].next) {
        for (uint32_t j = 0; j < gather->step; j++)
            codec_put_text(out, call->argv[gather->first + i * gather->step + j]);
    }
    for (uint32_t i = end; i < call->argc; i++)
        codec_put_text(out, call->argv[i]);
}

/* ---- answers ---- */

static bool take(struct bytes *rest, enum answer_type type, int64_t *number_out)
{
    struct answer_piece piece;
    if (!reply_take(rest, &piece) || piece.type != type) return false;
    *number_out = piece.number;
    return true;
}

/* Takes a value or nothing from the front, as it was written; empty: there is neither. */
static struct bytes take_value(struct bytes *rest)
{
    struct bytes whole = *rest;
    struct answer_piece piece;
    if (!reply_take(rest, &piece) || (piece.type != ANSWER_BYTES && piece.type != ANSWER_NOTHING))
        return bytes_of(whole.at, 0);
    return bytes_of(whole.at, whole.size - rest->size);
}

/* These three return false if the reply of a part is malformed. */

static bool answer_values(const struct gather *gather, struct bytes *rests, struct call *call)
{
    size_t mark = answer_size(&call->answer);
    bool sound = true;
    for (uint32_t i = 0; i < gather->part_count && sound; i++) {
        int64_t count;
        sound = take(&rests[i], ANSWER_ARRAY, &count) && count == gather->parts[i].count;
    }
    answer_array(&call->answer, gather->key_count);
    for (uint32_t i = 0; i < gather->key_count && sound; i++) {
        uint32_t part = gather->keys[i].part;
        struct bytes value = take_value(&rests[part]);
        sound = value.size > 0;
        if (sound) answer_again(&call->answer, value);
        if (call_too_long(call, mark)) {
            call_refuse_long(call, mark);
            return true;
        }
    }
    if (!sound) answer_back(&call->answer, mark);
    return sound;
}

static bool answer_sum(const struct gather *gather, struct bytes *rests, struct call *call)
{
    int64_t sum = 0, number;
    for (uint32_t i = 0; i < gather->part_count; i++) {
        bool sound = take(&rests[i], ANSWER_INTEGER, &number);
        if (!sound || number < 0 || number > gather->parts[i].count) return false;
        sum += number;
    }
    answer_integer(&call->answer, sum);
    return true;
}

static bool answer_ok_of_all(const struct gather *gather, struct bytes *rests, struct call *call)
{
    int64_t number;
    for (uint32_t i = 0; i < gather->part_count; i++) {
        if (!take(&rests[i], ANSWER_STATUS, &number)) return false;
    }
    answer_status(&call->answer, "OK");
    return true;
}

/* True: a part has failed, and what that means for the whole is answered. */
static bool answer_failure(
    const struct gather *gather, const struct bytes *answers, struct call *call)
{
    struct bytes worst = {0}, whole = {0}, rest;
    uint32_t failed = 0;
    for (uint32_t i = 0; i < gather->part_count; i++) {
        struct answer_piece piece;
        rest = answers[i];
        if (!reply_take(&rest, &piece) || piece.type != ANSWER_ERROR) continue;
        if (failed++ > 0 && answer_error_of(piece.text, &rest) != ANSWER_UNKNOWN) continue;
        worst = piece.text;
        whole = answers[i];
    }
    if (failed == 0) return false;
    if (command_has(gather->command, COMMAND_WRITE) && failed < gather->part_count) {
        enum { SHOWN = 300 };
        answer_error(&call->answer, ANSWER_UNKNOWN,
            "some of the keys were written and some were not, or may not have been: %.*s",
            worst.size < SHOWN ? (int)worst.size : SHOWN, (const char *)worst.at);
    } else {
        answer_again(&call->answer, whole);
    }
    return true;
}

static void join_answers(const struct gather *gather, struct bytes *answers, struct call *call)
{
    if (answer_failure(gather, answers, call)) return;
    struct answer_piece piece = {0};
    struct bytes first = answers[0];
    (void)reply_take(&first, &piece); /* else it stays ANSWER_NOTHING */
    if (piece.type == ANSWER_ARRAY && answer_values(gather, answers, call)) return;
    if (piece.type == ANSWER_INTEGER && answer_sum(gather, answers, call)) return;
    if (piece.type == ANSWER_STATUS && answer_ok_of_all(gather, answers, call)) return;
    bool writes = command_has(gather->command, COMMAND_WRITE);
    answer_error(&call->answer, writes ? ANSWER_UNKNOWN : ANSWER_WRONG,
        "the node that leads one of the keys gave no answer that can be understood");
}

void gather_answer(const struct gather *gather, struct bytes *answers, struct call *call)
{
    size_t before = answer_size(&call->answer);
    uint64_t ns = 0;
    bool has_run = false;
    for (uint32_t i = 0; i < gather->part_count; i++) {
        struct codec_reader reader = {.rest = answers[i]};
        if (codec_get_u8(&reader) != NOTE_TIME) continue;
        ns += codec_get_u64(&reader);
        answers[i] = reader.rest;
        has_run = true;
    }
    join_answers(gather, answers, call);
    if (has_run) stats_count(call->client, gather->command, gather->arguments, ns, before);
}

#include "exec/call/stats.h"

#include <stdlib.h>

#include "base/units.h"
#include "cluster/node/level.h"
#include "exec/call/redact.h"
#include "exec/wire/wire.h"

/* Each record is a u8 type and its fields. Commands go by name, because two releases number their rows differently.
 *
 *   NAME     text                                        the command of the CALL and SUM records that follow
 *   CALL     u32 ns                                      one call that has succeeded
 *   SUM      u32 calls, u32 failed, u32 rejected, u64 ns
 *   ERRORS   text word, u32 count                        within scripts and transactions; the origin sees the rest
 *   SLOW     u64 us, text arguments
 *   LOOKUPS  u64 hits, u64 misses
 *   TIME     u64 ns                                      of the whole evaluation
 *
 * A script may run millions of commands. So beyond DETAILS_MAX, the inner commands of scripts and transactions are
 * summed up, and beyond SLOW_DETAILS_MAX they get no SLOW record. Those that take a millisecond are always recorded in
 * full. */

enum { NAME = 1, CALL, SUM, ERRORS, SLOW, LOOKUPS, TIME };
enum { CALL_SIZE = 1 + sizeof(uint32_t) };
enum { DETAILS_MAX = 16 << 10, SLOW_DETAILS_MAX = 256 << 10, WORDS_MAX = 32, WORD_SIZE_MAX = 16 };

struct stats_sums {
    struct command_count commands[COMMANDS_MAX]; /* by command_place() */
    struct error_sum {
        uint32_t count, size;
        uint8_t word[WORD_SIZE_MAX];
    } errors[WORDS_MAX + 1]; /* the last has no word, and takes the rest */
};

/* A command between stats_begin() and stats_end(). */
struct uncounted_command {
    const struct command *command;
    uint64_t ns;
    size_t size;
    uint8_t arguments[];
};

void stats_put_arguments(struct buffer *out, const struct call *call)
{
    uint32_t argc = call->argc;
    for (uint32_t i = 0; i < argc && i < STATS_ARGUMENTS; i++) {
        struct bytes argument = command_has(call->command, COMMAND_KEYS)
            ? call->argv[i]
            : redact_argument(call->command->name, call->argv, i, false);
        bool ends = argc > STATS_ARGUMENTS && i == STATS_ARGUMENTS - 1;
        if (!ends && argument.size <= STATS_ARGUMENT_SIZE) {
            codec_put_text(out, argument);
            continue;
        }
        struct buffer text = BUFFER_ON_STACK(STATS_ARGUMENT_SIZE + 48);
        if (ends) {
            buffer_printf(&text, "... (%u more arguments)", argc - i);
        } else {
            codec_put_bytes(&text, bytes_of(argument.at, STATS_ARGUMENT_SIZE));
            buffer_printf(&text, "... (%zu more bytes)", argument.size - STATS_ARGUMENT_SIZE);
        }
        codec_put_text(out, buffer_view(&text));
    }
}

struct bytes stats_error_word(const struct buffer *out, size_t before)
{
    struct bytes reply = buffer_view(out);
    size_t end = before + 1;
    if (reply.size <= end) return bytes_of("", 0); /* no memory for the error itself */
    while (end < reply.size && reply.at[end] > ' ')
        end++;
    return bytes_of(reply.at + before + 1, end - before - 1);
}

/* ---- at the client's node ---- */

bool stats_are_sent(const struct op_host *host)
{
    return host->stats != NULL && node_level(host->node) >= LEVEL_ONE_REDIS;
}

void stats_ask(struct buffer *body, const struct op_host *host)
{
    if (!stats_are_sent(host)) return;
    uint64_t slow_us = host->stats->slow_us(host->ctx);
    forward_put_head(body, FORWARD_STATS);
    codec_put_u32(body, slow_us < UINT32_MAX ? (uint32_t)slow_us : UINT32_MAX);
}

/* Takes the rest of a CALL, and those that follow it. `command` is NULL if only the leader's release has it. */
static void take_calls(
    const struct op_host *host, const struct command *command, struct codec_reader *reader)
{
    enum { CALLS_MAX = 64 };
    uint32_t ns[CALLS_MAX];
    size_t calls = 0;
    ns[calls++] = codec_get_u32(reader);
    struct bytes rest = reader->rest;
    for (; calls < CALLS_MAX && rest.size >= CALL_SIZE && rest.at[0] == CALL; calls++) {
        ns[calls] = load_u32(rest.at + 1);
        rest = bytes_of(rest.at + CALL_SIZE, rest.size - CALL_SIZE);
    }
    reader->rest = rest;
    if (command != NULL) host->stats->count_each(host->ctx, command, ns, calls);
}

void stats_take(struct op_client *client, struct bytes records)
{
    struct op_host *host = client->host;
    const struct stats_sink *sink = host->stats;
    struct codec_reader reader = {.rest = records};
    const struct command *command = NULL;
    while (sink != NULL && reader.rest.size > 0 && !reader.failed) {
        uint8_t type = codec_get_u8(&reader);
        if (type == CALL) {
            take_calls(host, command, &reader);
        } else if (type == NAME) {
            command = command_find(codec_get_text(&reader));
        } else if (type == SUM) {
            struct command_count count = {.command = command, .calls = codec_get_u32(&reader)};
            count.failed = codec_get_u32(&reader);
            count.rejected = codec_get_u32(&reader);
            count.ns = codec_get_u64(&reader);
            if (command != NULL) sink->count(host->ctx, &count);
        } else if (type == ERRORS) {
            struct bytes word = codec_get_text(&reader);
            sink->count_errors(host->ctx, word, codec_get_u32(&reader));
        } else if (type == SLOW) {
            uint64_t duration_us = codec_get_u64(&reader);
            sink->log_slow(host->ctx, client, duration_us, codec_get_text(&reader));
        } else if (type == LOOKUPS) {
            host->keys_found += codec_get_u64(&reader);
            host->keys_missed += codec_get_u64(&reader);
        } else if (type == TIME) {
            uint64_t ns = codec_get_u64(&reader);
            if (client->uncounted != NULL) client->uncounted->ns += ns;
        } else {
            return;
        }
    }
}

void stats_count(const struct op_client *client, const struct command *command,
    struct bytes arguments, uint64_t ns, size_t before)
{
    const struct op_host *host = client->host;
    struct command_count count = {
        .command = command, .calls = 1, .failed = stats_is_error(client->out, before), .ns = ns};
    host->stats->count(host->ctx, &count);
    host->stats->log_slow(host->ctx, client, ns / 1000, arguments);
}

/* Without memory the command is not counted. */
void stats_begin(const struct call *call)
{
    struct op_client *client = call->client;
    uint8_t room[STATS_ARGUMENTS_BYTES];
    struct buffer arguments = buffer_fixed(room, sizeof room);
    if (call->host->stats == NULL) return;
    free(client->uncounted);
    stats_put_arguments(&arguments, call);
    client->uncounted = malloc(sizeof *client->uncounted + arguments.size);
    if (client->uncounted == NULL) return;
    *client->uncounted =
        (struct uncounted_command){.command = call->command, .size = arguments.size};
    memcpy(client->uncounted->arguments, room, arguments.size);
}

void stats_end(struct op_client *client, size_t before)
{
    struct uncounted_command *ended = client->uncounted;
    if (ended == NULL) return;
    client->uncounted = NULL;
    stats_count(client, ended->command, bytes_of(ended->arguments, ended->size), ended->ns, before);
    free(ended);
}

/* ---- at the leader ---- */

void recorder_begin(struct stats_recorder *recorder, struct op_host *host,
    struct codec_reader *reader, struct buffer *out)
{
    *recorder = (struct stats_recorder){.host = host, .out = out, .slow_us = codec_get_u32(reader)};
    recorder->plain_ns =
        recorder->slow_us < UINT32_MAX / 1000 ? recorder->slow_us * 1000 : UINT32_MAX;
    recorder->start = recorder_mark(recorder);
}

static void put_count(struct stats_recorder *recorder, const struct command_count *count)
{
    struct buffer *out = recorder->out;
    if (recorder->named != count->command) {
        codec_put_u8(out, NAME);
        codec_put_text(out, bytes_of(count->command->name, count->command->name_size));
        recorder->named = count->command;
    }
    if (count->calls == 1 && count->failed + count->rejected == 0 && count->ns <= UINT32_MAX) {
        codec_put_u8(out, CALL);
        codec_put_u32(out, (uint32_t)count->ns);
        return;
    }
    codec_put_u8(out, SUM);
    codec_put_u32(out, count->calls);
    codec_put_u32(out, count->failed);
    codec_put_u32(out, count->rejected);
    codec_put_u64(out, count->ns);
}

/* False: no memory, so the count is lost. */
static bool has_sums(struct stats_recorder *recorder)
{
    if (recorder->sums == NULL) recorder->sums = calloc(1, sizeof *recorder->sums);
    return recorder->sums != NULL;
}

static void add_count(struct stats_recorder *recorder, const struct command_count *count)
{
    if (!has_sums(recorder)) return;
    struct command_count *sum = &recorder->sums->commands[command_place(count->command)];
    sum->command = count->command;
    sum->calls += count->calls;
    sum->failed += count->failed;
    sum->rejected += count->rejected;
    sum->ns += count->ns;
}

static void add_error(struct stats_recorder *recorder, struct bytes word)
{
    if (!has_sums(recorder)) return;
    struct error_sum *sum = recorder->sums->errors, *rest = sum + WORDS_MAX;
    if (word.size > WORD_SIZE_MAX) sum = rest;
    while (sum != rest && sum->count > 0 && !bytes_equal(word, bytes_of(sum->word, sum->size)))
        sum++;
    if (sum->count++ > 0 || sum == rest) return;
    sum->size = (uint32_t)word.size;
    memcpy(sum->word, word.at, word.size);
}

void recorder_flush(struct stats_recorder *recorder)
{
    struct stats_sums *sums = recorder->sums;
    for (size_t i = 0; i < COMMANDS_MAX; i++) {
        if (sums->commands[i].command != NULL) put_count(recorder, &sums->commands[i]);
    }
    for (const struct error_sum *sum = sums->errors; sum <= sums->errors + WORDS_MAX; sum++) {
        if (sum->count == 0) continue;
        codec_put_u8(recorder->out, ERRORS);
        codec_put_text(recorder->out, bytes_of(sum->word, sum->size));
        codec_put_u32(recorder->out, sum->count);
    }
    free(sums);
    recorder->sums = NULL;
}

static void put_slow(struct buffer *out, const struct call *call, uint64_t spent_ns)
{
    struct buffer arguments = BUFFER_ON_STACK(STATS_ARGUMENTS_BYTES);
    stats_put_arguments(&arguments, call);
    codec_put_u8(out, SLOW);
    codec_put_u64(out, spent_ns / 1000);
    codec_put_text(out, buffer_view(&arguments));
}

static __attribute__((noinline)) void record_any(
    const struct call *call, size_t before, uint64_t spent_ns)
{
    struct stats_recorder *recorder = call->client->recorder;
    bool is_inner = call->host->depth > 0 || call->queued != NULL;
    bool is_minor = is_inner && spent_ns < MILLISECOND;
    struct command_count count = {.command = call->command,
        .calls = 1,
        .failed = stats_is_error(call->answer.out, before),
        .ns = spent_ns};
    if (call->is_part) return;
    if (is_inner && count.failed) add_error(recorder, stats_error_word(call->answer.out, before));
    (is_minor && recorder->out->size > DETAILS_MAX ? add_count : put_count)(recorder, &count);
    if (spent_ns / 1000 >= recorder->slow_us &&
        !(is_minor && recorder->out->size > SLOW_DETAILS_MAX))
        put_slow(recorder->out, call, spent_ns);
}

/* Most commands of a pipeline are like the one before them, and need only a CALL. */
void recorder_ran(const struct call *call, size_t before, uint64_t spent_ns)
{
    const struct stats_recorder *recorder = call->client->recorder;
    struct buffer *out = recorder->out;
    if (call->command != recorder->named || spent_ns >= recorder->plain_ns || call->is_part ||
        out->size + CALL_SIZE > out->capacity || out->size > DETAILS_MAX ||
        stats_is_error(call->answer.out, before)) {
        record_any(call, before, spent_ns);
        return;
    }
    uint8_t *at = out->at + out->size;
    out->size += CALL_SIZE;
    at[0] = CALL;
    store_u32(at + 1, (uint32_t)spent_ns);
}

void recorder_refused(const struct op_client *client, const struct command *command,
    const struct buffer *out, size_t before)
{
    if (command != NULL)
        add_count(client->recorder, &(struct command_count){.command = command, .rejected = 1});
    if (client->host->depth > 0) add_error(client->recorder, stats_error_word(out, before));
}

void recorder_add_time(struct stats_recorder *recorder, uint64_t ns)
{
    codec_put_u8(recorder->out, TIME);
    codec_put_u64(recorder->out, ns);
}

void recorder_rollback(struct stats_recorder *recorder, struct stats_mark mark)
{
    if (recorder == NULL) return;
    free(recorder->sums);
    recorder->sums = NULL;
    recorder->named = NULL;
    recorder->out->size = mark.size;
    recorder->host->keys_found = mark.keys_found;
    recorder->host->keys_missed = mark.keys_missed;
}

void recorder_end(struct stats_recorder *recorder, bool is_done)
{
    struct stats_mark start = recorder->start, end = recorder_mark(recorder);
    if (is_done) {
        codec_put_u8(recorder->out, LOOKUPS);
        codec_put_u64(recorder->out, end.keys_found - start.keys_found);
        codec_put_u64(recorder->out, end.keys_missed - start.keys_missed);
        start.size = recorder->out->size;
    }
    recorder_rollback(recorder, start);
}

#include "exec/wire/wire.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/text.h"

/* ---- writing ---- */

void forward_put_head(struct buffer *out, enum forward_kind kind)
{
    codec_put_u8(out, FORWARD_VERSION);
    codec_put_u8(out, (uint8_t)kind);
}

void forward_put_signed(struct buffer *out, uint64_t author, enum forward_kind kind)
{
    if (author != 0) {
        forward_put_head(out, FORWARD_SIGNED);
        codec_put_u64(out, author);
    }
    forward_put_head(out, kind);
}

void forward_put_arguments(struct buffer *out, uint32_t argc, const struct bytes *argv)
{
    size_t size = sizeof argc + argc * sizeof(uint32_t);
    for (uint32_t i = 0; i < argc; i++)
        size += argv[i].size;
    if (buffer_reserve(out, size) == NULL) return;
    codec_put_u32(out, argc);
    for (uint32_t i = 0; i < argc; i++)
        codec_put_text(out, argv[i]);
}

void forward_put_fenced(struct buffer *out, uint64_t epoch, uint32_t argc, const struct bytes *argv)
{
    char text[24];
    int size = snprintf(text, sizeof text, "%llu", (unsigned long long)epoch);
    codec_put_u32(out, argc + 2);
    codec_put_text(out, bytes_of_text("FENCE"));
    codec_put_text(out, bytes_of(text, (size_t)size));
    for (uint32_t i = 0; i < argc; i++)
        codec_put_text(out, argv[i]);
}

void forward_put_failure(struct buffer *reply, enum answer_error error, const char *text)
{
    struct buffer words = {0};
    buffer_printf(&words, "%s %s", answer_word(error), text);
    reply->size = reply->head;
    codec_put_u8(reply, FORWARD_FAILED);
    codec_put_text(reply, buffer_view(&words));
    buffer_deinit(&words);
}

/* ---- reading ---- */

enum forward_kind forward_get_head(struct codec_reader *reader)
{
    uint8_t version = codec_get_u8(reader);
    uint8_t kind = codec_get_u8(reader);
    bool known = version == FORWARD_VERSION && kind >= FORWARD_COMMAND && kind <= FORWARD_KIND_LAST;
    return known ? (enum forward_kind)kind : 0;
}

bool forward_get_failure(struct codec_reader *reader, struct answer_failure *failure_out)
{
    struct bytes words = codec_get_text(reader), text;
    failure_out->error = answer_error_of(words, &text);
    text_copy(failure_out->text, sizeof failure_out->text, text);
    return words.size > 0;
}

void forward_arguments_deinit(struct forward_arguments *arguments)
{
    free(arguments->argv);
    *arguments = (struct forward_arguments){0};
}

bool forward_get_arguments(struct codec_reader *reader, struct forward_arguments *arguments)
{
    uint32_t argc = codec_get_u32(reader);
    arguments->argc = 0;
    /* each takes four bytes at least: no more memory than the body's own size calls for */
    if (argc == 0 || argc > FORWARD_ARGUMENTS_MAX || argc > reader->rest.size / 4) {
        reader->failed = true;
        return false;
    }
    if (argc > arguments->capacity) {
        struct bytes *argv = realloc(arguments->argv, argc * sizeof *argv);
        if (argv == NULL) {
            reader->failed = true;
            return false;
        }
        arguments->argv = argv;
        arguments->capacity = argc;
    }
    for (uint32_t i = 0; i < argc; i++)
        arguments->argv[i] = codec_get_text(reader);
    if (reader->failed) return false;
    arguments->argc = argc;
    return true;
}

void forward_put_entry(struct buffer *out, const struct forward_entry *entry)
{
    codec_put_text(out, entry->key);
    codec_put_text(out, entry->value);
    codec_put_u64(out, entry->version);
    codec_put_u64(out, (uint64_t)entry->expires_ms);
}

void forward_get_entry(struct codec_reader *reader, struct forward_entry *entry_out)
{
    entry_out->key = codec_get_text(reader);
    entry_out->value = codec_get_text(reader);
    entry_out->version = codec_get_u64(reader);
    entry_out->expires_ms = (int64_t)codec_get_u64(reader);
}

/* ---- exactly once ---- */

struct once_entry {
    uint64_t sequence;
    bool kept;
    struct bytes reply;
};

/* Returns how many; a record that does not add up counts as full of nothing: it refuses all it cannot show. */
static uint32_t once_read(struct bytes record, uint64_t *last_out, struct once_entry *entries)
{
    struct codec_reader reader = {.rest = record};
    uint8_t format = codec_get_u8(&reader);
    *last_out = codec_get_u64(&reader);
    uint32_t count = codec_get_u32(&reader);
    if (format != 1 || reader.failed || count > ONCE_WINDOW) return 0;
    for (uint32_t i = 0; i < count; i++) {
        entries[i].sequence = codec_get_u64(&reader);
        entries[i].kept = codec_get_u8(&reader) != 0;
        entries[i].reply = codec_get_text(&reader);
    }
    return reader.failed ? 0 : count;
}

uint64_t once_newest(struct bytes record)
{
    struct codec_reader reader = {.rest = record};
    uint8_t format = codec_get_u8(&reader);
    uint64_t newest = codec_get_u64(&reader);
    return format == 1 ? newest : 0;
}

enum once_verdict once_judge(struct bytes record, uint64_t sequence, struct bytes *reply_out)
{
    struct once_entry entries[ONCE_WINDOW];
    uint64_t last;
    if (record.at == NULL) return sequence > 1 ? ONCE_EXPIRED : ONCE_NEW;
    uint32_t count = once_read(record, &last, entries);
    if (sequence > last) return ONCE_NEW;
    for (uint32_t i = 0; i < count; i++) {
        if (entries[i].sequence != sequence) continue;
        *reply_out = entries[i].reply;
        return entries[i].kept ? ONCE_REPEATED : ONCE_OLD;
    }
    return ONCE_OLD;
}

void once_remember(struct buffer *out, struct bytes record, uint64_t sequence, struct bytes reply)
{
    struct once_entry entries[ONCE_WINDOW + 1];
    uint64_t last;
    uint32_t count = record.at == NULL ? 0 : once_read(record, &last, entries);
    uint32_t first = count == ONCE_WINDOW ? 1 : 0;
    bool kept = reply.size <= ONCE_REPLY_MAX;
    entries[count++] = (struct once_entry){sequence, kept, kept ? reply : bytes_of("", 0)};
    codec_put_u8(out, 1);
    codec_put_u64(out, sequence);
    codec_put_u32(out, count - first);
    for (uint32_t i = first; i < count; i++) {
        codec_put_u64(out, entries[i].sequence);
        codec_put_u8(out, entries[i].kept);
        codec_put_text(out, entries[i].reply);
    }
}

#include "exec/wire/versioned_v1.h"

enum { HAS_IF_MATCH = 1, HAS_IF_NONE_MATCH = 2 };

/* The numbers and words of the format. The last row stands for all errors that it does not have. */
static const struct code {
    enum answer_error error;
    enum versioned_result result;
    uint16_t number;
    const char *word;
} codes[] = {
    {ANSWER_SOUND, VERSIONED_FOUND, 200, ""},
    {ANSWER_SOUND, VERSIONED_UNCHANGED, 304, ""},
    {ANSWER_SOUND, VERSIONED_CREATED, 201, ""},
    {ANSWER_SOUND, VERSIONED_DONE, 204, ""},
    {ANSWER_SOUND, VERSIONED_ABSENT, 404, "not_found"},
    {ANSWER_SOUND, VERSIONED_UNMET, 412, "precondition_failed"},
    {ANSWER_DAMAGED, 0, 500, "corrupt"},
    {ANSWER_DAMAGED, 0, 500, "internal"},
    {ANSWER_FAILED, 0, 503, "no_memory"},
    {ANSWER_NO_ROOM, 0, 507, "full"},
    {ANSWER_UNAVAILABLE, 0, 503, "unavailable"},
    {ANSWER_AGAIN, 0, 503, "unavailable"},
    {ANSWER_NUMBER_OLD, 0, 409, "sequence_old"},
    {ANSWER_CLIENT_EXPIRED, 0, 409, "session_expired"},
    {ANSWER_OWNED, 0, 409, "owned"},
    {ANSWER_FENCED, 0, 409, "fenced"},
    {ANSWER_NOT_IN_MODE, 0, 400, "not_in_mode"},
    {ANSWER_TOO_LARGE, 0, 413, "too_large"},
    {ANSWER_TOO_MANY_KEYS, 0, 409, "too_many_keys"},
    {ANSWER_BAD_KEY, 0, 400, "bad_key"},
    {ANSWER_BAD_CONDITION, 0, 400, "bad_condition"},
    {ANSWER_BUCKET_GONE, 0, 404, "bucket_not_found"},
    {ANSWER_WRONG, 0, 400, "bad_request"},
};
enum { CODES = sizeof codes / sizeof *codes };

void versioned_v1_put_request(
    struct buffer *out, uint16_t bucket, const struct versioned_request *request)
{
    codec_put_u8(out, (uint8_t)request->method);
    codec_put_u16(out, bucket);
    codec_put_text(out, request->key);
    codec_put_u8(out,
        (uint8_t)((request->if_match.size > 0 ? HAS_IF_MATCH : 0) |
            (request->if_none_match.size > 0 ? HAS_IF_NONE_MATCH : 0)));
    codec_put_text(out, request->if_match);
    codec_put_text(out, request->if_none_match);
    codec_put_u64(out, request->ttl_ms);
    codec_put_text(out, request->client);
    codec_put_u64(out, request->sequence);
    codec_put_u64(out, request->fence);
    codec_put_text(out, request->value);
}

uint16_t versioned_v1_get_request(
    struct codec_reader *reader, struct versioned_request *request_out)
{
    uint8_t method = codec_get_u8(reader);
    if (method > VERSIONED_DELETE) reader->failed = true;
    *request_out = (struct versioned_request){.method = reader->failed ? VERSIONED_GET : method};
    uint16_t bucket = codec_get_u16(reader);
    request_out->key = codec_get_text(reader);
    uint8_t has = codec_get_u8(reader);
    request_out->if_match = versioned_condition(has & HAS_IF_MATCH, codec_get_text(reader));
    request_out->if_none_match =
        versioned_condition(has & HAS_IF_NONE_MATCH, codec_get_text(reader));
    request_out->ttl_ms = codec_get_u64(reader);
    request_out->client = codec_get_text(reader);
    request_out->sequence = codec_get_u64(reader);
    request_out->fence = codec_get_u64(reader);
    request_out->value = codec_get_text(reader);
    /* those nodes send the field with a get, too, where it means nothing */
    if (request_out->method == VERSIONED_GET) request_out->client.size = 0;
    return bucket;
}

void versioned_v1_put_answer(struct buffer *out, const struct versioned_answer *answer)
{
    enum versioned_result result =
        answer->result > VERSIONED_ABSENT ? VERSIONED_UNMET : answer->result;
    const struct code *code = codes;
    while (code < codes + CODES - 1 && (code->error != answer->error || code->result != result)) {
        code++;
    }
    bool found = code == codes;
    codec_put_u16(out, code->number);
    codec_put_u64(out, answer->version);
    codec_put_text(out, bytes_of_text(code->word));
    codec_put_text(out, found ? (struct bytes){0} : answer->text);
    codec_put_text(out, found ? answer->text : (struct bytes){0});
    if (result == VERSIONED_UNCHANGED && answer->size > 0) codec_put_u64(out, answer->size);
}

struct versioned_answer versioned_v1_get_answer(struct bytes written)
{
    struct codec_reader reader = {.rest = written};
    uint16_t number = codec_get_u16(&reader);
    uint64_t version = codec_get_u64(&reader);
    struct bytes word = codec_get_text(&reader);
    struct bytes text = codec_get_text(&reader);
    struct bytes value = codec_get_text(&reader);
    uint64_t size = codec_at_end(&reader) ? 0 : codec_get_u64(&reader);
    /* a stored answer may have no word */
    for (const struct code *code = codes; code < codes + CODES && !reader.failed; code++) {
        if (code->number != number) continue;
        if (word.size > 0 && !bytes_equal(word, bytes_of_text(code->word))) continue;
        return (struct versioned_answer){.error = code->error,
            .result = code->result,
            .version = version,
            .text = code == codes ? value : text,
            .size = size};
    }
    return (struct versioned_answer){
        .error = ANSWER_DAMAGED, .text = bytes_of_text("the answer cannot be read")};
}

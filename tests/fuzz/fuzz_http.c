/* Framing, fed whole and byte by byte: both must come to the same verdict about the same bytes, and to the
 * same fields, body and end of a request. The first byte chooses the step; behind the framing, the same bytes go
 * through every small parser, whose results must be consistent with what they were given. */

#include <stdint.h>
#include <stdlib.h>

#include "base/base64.h"
#include "base/check.h"
#include "base/escape.h"
#include "base/text.h"
#include "exec/wire/versioned.h"
#include "server/http/parse.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct verdict {
    enum http_event result;
    unsigned status;
    size_t taken;
    struct buffer seen; /* the head's parts, then the body */
};

static void note_head(struct buffer *seen, const struct http_head *head)
{
    const struct bytes parts[] = {head->target.authority, head->target.path, head->target.query,
        head->host, head->origin, head->authorization, head->client, head->sequence, head->if_match,
        head->if_none_match};
    ASSERT(head->minor == 0 || head->host.size > 0);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++) {
        ASSERT(bytes_trim(parts[i]).size == parts[i].size);
        for (size_t j = 0; j < parts[i].size; j++)
            ASSERT(parts[i].at[j] >= ' ' || parts[i].at[j] == '\t');
        ASSERT(buffer_append(seen, parts[i].at, parts[i].size) == OK);
        buffer_printf(seen, "\n%d", parts[i].at != NULL);
    }
    buffer_printf(seen, "%d %d %d%d%d%d%d", (int)head->method, head->minor, head->repeated,
        head->partial, head->encoded, head->close, head->expects_continue);
}

static struct verdict judge(struct http_parser *parser, struct bytes input, size_t step)
{
    struct verdict verdict = {.result = HTTP_MORE};
    size_t shown = 0, body = 0;
    http_parser_reset(parser, 4096);
    while (shown < input.size && verdict.result == HTTP_MORE) {
        shown = input.size - shown < step ? input.size : shown + step;
        struct bytes rest = bytes_of(input.at + verdict.taken, shown - verdict.taken), data;
        do {
            verdict.result = http_parse(parser, &rest, &data);
            if (verdict.result == HTTP_HEAD) note_head(&verdict.seen, &parser->head);
            if (verdict.result != HTTP_DATA) continue;
            body += data.size;
            ASSERT(body <= 4096 && buffer_append(&verdict.seen, data.at, data.size) == OK);
        } while (verdict.result == HTTP_HEAD || verdict.result == HTTP_DATA);
        ASSERT(rest.at + rest.size == input.at + shown);
        verdict.taken = shown - rest.size;
    }
    verdict.status = parser->status;
    ASSERT_IF(verdict.result == HTTP_ERROR, parser->reason != NULL && parser->status >= 400);
    ASSERT_IF(verdict.result == HTTP_END, body == parser->body);
    return verdict;
}

static void check_framing(struct bytes input, size_t step)
{
    struct http_parser parser = {0}; /* used twice, as by a connection */
    struct verdict whole = judge(&parser, input, input.size);
    struct verdict pieces = judge(&parser, input, step);
    ASSERT(whole.result == pieces.result);
    ASSERT(whole.status == pieces.status);
    ASSERT(whole.taken == pieces.taken);
    ASSERT(bytes_equal(buffer_view(&whole.seen), buffer_view(&pieces.seen)));
    buffer_deinit(&whole.seen);
    buffer_deinit(&pieces.seen);
    http_parser_deinit(&parser);
}

static void check_small(struct bytes input)
{
    struct http_target target;
    uint8_t decoded[512];
    size_t size;
    if (http_target_parse(input, &target) == OK) {
        ASSERT(target.path.size > 0 && target.path.at[0] == '/');
        struct bytes rest = target.query;
        struct bytes name;
        struct bytes value;
        while (http_query_next(&rest, &name, &value))
            ASSERT(name.size + value.size <= target.query.size);
    }
    if (http_percent_decode(input, true, decoded, sizeof decoded, &size) == OK)
        ASSERT(size <= input.size && size <= sizeof decoded);
    bool match;
    struct bytes host;
    if (versions_match(input, 5, false, &match) == OK && match) {
        ASSERT(versions_match(input, 5, true, &match) == OK && match);
    }
    if (http_host_parse(input, &host) == OK) ASSERT(host.size > 0 && host.size <= 255);
    (void)!http_origin_host(input, &host);
    if (base64_decode(input, decoded, sizeof decoded, &size) == OK) {
        /* one text per byte string, but for the alphabet and the padding */
        struct buffer out = {0};
        ASSERT(base64_append(&out, bytes_of(decoded, size), true) == OK);
        uint8_t again[512];
        size_t again_size;
        ASSERT(base64_decode(buffer_view(&out), again, sizeof again, &again_size) == OK);
        ASSERT(bytes_equal(bytes_of(decoded, size), bytes_of(again, again_size)));
        buffer_deinit(&out);
    }
    struct buffer json = {0};
    escape_quoted(&json, input);
    ASSERT(!json.failed);
    ASSERT(text_is_utf8(buffer_view(&json)));
    buffer_deinit(&json);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 2) return 0;
    /* a copy of exactly this size: reading past it is seen */
    uint8_t *copy = malloc(size - 1);
    if (copy == NULL) return 0;
    memcpy(copy, data + 1, size - 1);
    check_framing(bytes_of(copy, size - 1), (size_t)data[0] % 64 + 1);
    check_small(bytes_of(copy, size - 1));
    free(copy);
    return 0;
}

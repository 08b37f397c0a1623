#include "exec/wire/versioned.h"

#include <stdio.h>

#include "resp/reply.h"

static const char *const names[] = {"kv|get", "kv|put", "kv|delete"};

enum { NAME, KEY, IF_MATCH, IF_NONE_MATCH, VALUE, TTL, NEW_BUCKET };
enum { FENCE_SIZE = 2, ONCE_SIZE = 3 };

/* ---- requests ---- */

static struct bytes decimal(char text[24], uint64_t number)
{
    return bytes_of(text, (size_t)snprintf(text, 24, "%llu", (unsigned long long)number));
}

void versioned_put_request(const struct versioned_request *request, struct versioned_arguments *out)
{
    struct bytes *argv = out->argv;
    if (request->fence != 0) {
        *argv++ = bytes_of_text("fence");
        *argv++ = decimal(out->numbers[0], request->fence);
    }
    if (request->client.size > 0) {
        *argv++ = bytes_of_text("duramen.once");
        *argv++ = request->client;
        *argv++ = decimal(out->numbers[1], request->sequence);
    }
    argv[NAME] = bytes_of_text(names[request->method]);
    argv[KEY] = request->key;
    argv[IF_MATCH] = request->if_match;
    argv[IF_NONE_MATCH] = request->if_none_match;
    argv[VALUE] = request->value;
    argv[TTL] =
        request->ttl_ms == 0 ? (struct bytes){0} : decimal(out->numbers[2], request->ttl_ms);
    argv[NEW_BUCKET] = request->new_bucket;
    out->argc = (uint32_t)(argv - out->argv) + VERSIONED_ARITY;
}

bool versioned_get_request(
    uint32_t argc, const struct bytes *argv, struct versioned_request *request_out)
{
    uint32_t wrappers = argc - VERSIONED_ARITY;
    const struct bytes *inner = argv + wrappers;
    struct versioned_request request = {.key = inner[KEY],
        .value = inner[VALUE],
        .if_match = inner[IF_MATCH],
        .if_none_match = inner[IF_NONE_MATCH],
        .new_bucket = inner[NEW_BUCKET]};
    while (request.method < VERSIONED_DELETE &&
        !bytes_equal(inner[NAME], bytes_of_text(names[request.method]))) {
        request.method++;
    }
    bool sound = inner[TTL].size == 0 || bytes_decimal(inner[TTL], INT64_MAX / 2, &request.ttl_ms);
    if (wrappers % ONCE_SIZE == FENCE_SIZE) {
        sound = sound && bytes_decimal(argv[1], INT64_MAX, &request.fence);
    }
    if (wrappers >= ONCE_SIZE) {
        request.client = inner[-2];
        sound = sound && bytes_decimal(inner[-1], INT64_MAX, &request.sequence);
    }
    *request_out = request;
    return sound;
}

enum err versions_match(struct bytes list, uint64_t version, bool weak, bool *match_out)
{
    list = bytes_trim(list);
    if (list.size == 1 && list.at[0] == '*') {
        *match_out = version != 0;
        return OK;
    }
    bool match = false;
    bool any = false;
    bool comma = true; /* or the start; members may be empty */
    while (list.size > 0) {
        if (list.at[0] == ',') {
            comma = true;
            list = bytes_trim(bytes_of(list.at + 1, list.size - 1));
            continue;
        }
        bool is_weak = list.size >= 2 && list.at[0] == 'W' && list.at[1] == '/';
        if (is_weak) list = bytes_of(list.at + 2, list.size - 2);
        if (!comma || list.size < 2 || list.at[0] != '"') return ERR_INVALID;
        const uint8_t *end = memchr(list.at + 1, '"', list.size - 1);
        if (end == NULL) return ERR_INVALID;
        struct bytes tag = bytes_of(list.at + 1, (size_t)(end - list.at) - 1);
        uint64_t value;
        if (version != 0 && (weak || !is_weak) && bytes_decimal(tag, UINT64_MAX, &value) &&
            value == version && (tag.size == 1 || tag.at[0] != '0'))
            match = true;
        list = bytes_trim(bytes_of(end + 1, list.size - tag.size - 2));
        any = true;
        comma = false;
    }
    if (!any) return ERR_INVALID;
    *match_out = match;
    return OK;
}

/* ---- answers ---- */

void versioned_put_answer(struct answer *answer, const struct versioned_answer *value)
{
    if (value->error != ANSWER_SOUND) {
        answer_error(
            answer, value->error, "%.*s", (int)value->text.size, (const char *)value->text.at);
        return;
    }
    answer_array(answer, value->type != 0 ? 4 : 3);
    answer_integer(answer, value->result);
    answer_integer(answer, (int64_t)value->version);
    if (value->type != 0) {
        answer_integer(answer, value->type);
        if (value->result != VERSIONED_FOUND) answer_null(answer);
    } else if (value->result == VERSIONED_FOUND) {
        answer_bytes(answer, value->text);
    } else {
        answer_integer(answer, (int64_t)value->size);
    }
}

struct versioned_answer versioned_get_answer(struct bytes written)
{
    static const char *const texts[] = {"", "", "", "", "there is no such key",
        "the key's version is another one", "the key exists", "the condition did not hold"};
    struct versioned_answer answer = {0};
    struct answer_piece pieces[4] = {0};
    size_t count = 0;
    while (count < 4 && reply_take(&written, &pieces[count])) {
        count++;
    }
    if (pieces[0].type == ANSWER_ERROR) {
        answer.error = answer_error_of(pieces[0].text, &answer.text);
    } else if (count < 4 || (uint64_t)pieces[1].number > VERSIONED_UNMET) {
        answer.error = ANSWER_UNKNOWN;
        answer.text = bytes_of_text("the answer is lost: it may or may not have been applied");
    } else {
        answer.result = (enum versioned_result)pieces[1].number;
        answer.version = (uint64_t)pieces[2].number;
        bool found = answer.result == VERSIONED_FOUND;
        if (pieces[0].number == 4) {
            answer.type = (uint8_t)pieces[3].number;
            answer.text = written;
        } else {
            answer.size = (uint64_t)pieces[3].number;
            answer.text = pieces[3].text;
        }
        if (!found) answer.text = bytes_of_text(texts[answer.result]);
    }
    return answer;
}

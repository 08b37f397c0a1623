#include <stdlib.h>

#include "cluster/call/staged.h"
#include "cluster/codec/wire.h"
#include "cluster/op/leaderless.h"

/* Requests to one key, as HTTP makes them, in buckets without leaders. */

struct leaderless_entry {
    struct leaderless_request request;
    struct entry_request *entry;
    enum forward_method method;
    bool changing; /* a key that is to be deleted was there */
    uint16_t bucket;
    struct buffer key, value;
    int64_t expires_ms;
};

static struct forward_answer error(uint16_t status, const char *code, const char *message)
{
    return (struct forward_answer){
        .status = status, .code = bytes_of_text(code), .message = bytes_of_text(message)};
}

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    const struct leaderless_entry *at = request->ctx;
    return at->method == FORWARD_DELETE
        ? record_clear(stored, stamp, out)
        : record_write(stored, stamp, buffer_view(&at->value), at->expires_ms, out);
}

static void entry_free(struct leaderless_entry *at)
{
    buffer_deinit(&at->request.record);
    buffer_deinit(&at->key);
    buffer_deinit(&at->value);
    free(at);
}

void leaderless_entry_cancel(struct entry_request *entry)
{
    if (entry->leaderless == NULL) return;
    leaderless_cancel(entry->host->leaderless, &entry->leaderless->request);
    entry_free(entry->leaderless);
    entry->leaderless = NULL;
}

/* What was read, or that it was done. */
static struct forward_answer answer_of(
    struct leaderless_entry *at, char number[24], struct value *value)
{
    if (at->changing || at->method == FORWARD_PUT) return (struct forward_answer){.status = 204};
    int64_t now_ms = node_now_ms(at->entry->host->node);
    if (!leaderless_value(buffer_view(&at->request.record), now_ms, number, value))
        return error(404, "not_found", "there is no such key");
    if (value->flags == TYPE_SET) return error(409, "wrong_type", WRONG_TYPE_TEXT);
    return (struct forward_answer){.status = 200, .body = value->bytes};
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct leaderless_entry *at = request->ctx;
    struct entry_request *entry = at->entry;
    char number[24];
    struct value value;
    struct forward_answer answer = answer_of(at, number, &value);
    bool found = answer.status == 200 || answer.status == 409;
    if (outcome == NODE_REPLIED && at->method == FORWARD_DELETE && !at->changing && found) {
        at->changing = true;
        outcome = leaderless_start(entry->host->leaderless, request, LEADERLESS_WRITE, at->bucket,
                      buffer_view(&at->key)) == OK
            ? NODE_REPLIED
            : NODE_UNAVAILABLE;
        if (outcome == NODE_REPLIED) return;
    }
    if (request->disk_full) {
        outcome = NODE_REPLIED;
        answer = error(507, "full", "the disk is full; nothing was written");
    }
    entry->leaderless = NULL;
    entry->done(entry, outcome, &answer);
    entry_free(at);
}

/* What such a bucket does not have; status 0: nothing was asked for. */
static struct forward_answer refusal_of(const struct forward_key *key)
{
    if (key->client.size > 0)
        return error(
            400, "not_in_mode", "exactly once needs a leader: use a bucket of another mode");
    if (key->has_if_match || key->has_if_none_match)
        return error(400, "not_in_mode",
            "conditions on a key's version need a leader: use a bucket of another mode");
    if (key->body.size > LEADERLESS_VALUE_MAX)
        return error(413, "too_large", "a value in a bucket without leaders may take 14 MiB");
    return (struct forward_answer){0};
}

bool leaderless_entry_start(struct entry_request *entry, const struct forward_key *key, bool stale,
    struct forward_answer *answer_out)
{
    struct op_host *host = entry->host;
    *answer_out = refusal_of(key);
    if (answer_out->status != 0) return false;
    struct leaderless_entry *at = op_leaderless(host) == NULL ? NULL : calloc(1, sizeof *at);
    *answer_out = error(503, "no_memory", "the server is out of memory");
    if (at == NULL) return false;
    *at = (struct leaderless_entry){.request = {.done = on_done, .ctx = at, .change = change},
        .entry = entry,
        .method = key->method,
        .bucket = key->bucket,
        .expires_ms = key->ttl_ms == 0 ? 0 : node_now_ms(host->node) + (int64_t)key->ttl_ms};
    enum leaderless_kind kind = key->method == FORWARD_PUT ? LEADERLESS_WRITE
        : key->method == FORWARD_DELETE                    ? LEADERLESS_READ_TO_REMOVE
        : stale                                            ? LEADERLESS_READ_LOCAL
        : key->all                                         ? LEADERLESS_READ_ALL
                                                           : LEADERLESS_READ;
    enum err err = buffer_append(&at->key, key->key.at, key->key.size);
    if (err == OK) err = buffer_append(&at->value, key->body.at, key->body.size);
    if (err == OK)
        err = leaderless_start(host->leaderless, &at->request, kind, key->bucket, key->key);
    if (err != OK) {
        entry_free(at);
        return false;
    }
    entry->leaderless = at;
    return true;
}

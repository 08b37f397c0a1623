#include "modules/restore/fill_owned.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/call/rpc.h"
#include "modules/directory/own.h"
#include "resp/reply.h"

enum { IN_FLIGHT_MAX = 256, DIALECT = 2 };

struct fill_owned_key {
    struct fill_owned *owned;
    struct rpc rpc;
    bool compared; /* its value is as it was put; now its expiry is asked for */
    uint8_t type;
    uint16_t bucket;
    int64_t expires_ms;
    struct bytes key, value; /* which stand behind it */
    uint8_t at[];
};

enum err fill_owned_add(
    struct fill_owned *owned, uint16_t bucket, const struct forward_entry *entry)
{
    struct bytes key = entry->key, value = entry->value;
    struct fill_owned_key *owned_key = malloc(sizeof *owned_key + key.size + value.size);
    struct fill_owned_key **place = owned_key == NULL ? NULL : ARRAY_ADD(&owned->all);
    if (place == NULL) {
        free(owned_key);
        return ERR_NOMEM;
    }
    *owned_key = (struct fill_owned_key){.owned = owned,
        .type = (uint8_t)entry->version,
        .bucket = bucket,
        .expires_ms = entry->expires_ms};
    if (key.size > 0) memcpy(owned_key->at, key.at, key.size);
    if (value.size > 0) memcpy(owned_key->at + key.size, value.at, value.size);
    owned_key->key = bytes_of(owned_key->at, key.size);
    owned_key->value = bytes_of(owned_key->at + key.size, value.size);
    *place = owned_key;
    return OK;
}

static void note_failure(struct fill_owned_key *key, enum answer_error error, struct bytes text)
{
    struct answer_failure *failure = &key->owned->failure;
    ASSERT(error != ANSWER_SOUND);
    if (failure->error != ANSWER_SOUND) return;
    failure->error = error == ANSWER_OWNED ? ANSWER_AGAIN : error;
    snprintf(failure->text, sizeof failure->text, "'%.*s' of bucket %s: %.*s",
        key->key.size < 64 ? (int)key->key.size : 64, (const char *)key->key.at,
        fill_bucket_name(key->owned->host->node, key->bucket),
        text.size < 100 ? (int)text.size : 100, (const char *)text.at);
}

/* ---- asking ---- */

static void put_command(const struct fill_owned_key *key, struct buffer *body)
{
    char expires[24], digit = (char)('0' + key->type);
    struct bytes type = bytes_of(&digit, 1);
    struct bytes set[] = {bytes_of_text("SET"), key->key, key->value, bytes_of_text("PXAT"), {0}};
    struct bytes get[] = {bytes_of_text(key->compared ? "PEXPIRETIME" : "GET"), key->key};
    int size = snprintf(expires, sizeof expires, "%lld", (long long)key->expires_ms);
    set[4] = bytes_of(expires, (size_t)size);
    forward_put_head(body, FORWARD_COMMAND);
    codec_put_u8(body, DIALECT);
    codec_put_u16(body, key->bucket);
    if (key->type != TYPE_STRING && !key->compared) {
        const char *name = key->owned->checks ? "stored|get" : "stored|put";
        struct bytes stored[] = {bytes_of_text(name), key->key, type, key->value, set[4]};
        forward_put_arguments(body, key->owned->checks ? 3 : 5, stored);
    } else if (key->owned->checks) {
        forward_put_arguments(body, 2, get);
    } else {
        forward_put_arguments(body, key->expires_ms == 0 ? 3 : 5, set);
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply);

static bool ask(struct fill_owned_key *key)
{
    struct op_host *host = key->owned->host;
    ASSERT_IF(key->compared, key->owned->checks);
    struct own *own = op_own(host);
    struct own_object object;
    struct buffer body = {0};
    if (own == NULL || !own_object_of(key->bucket, key->key, &object)) return false;
    put_command(key, &body);
    struct rpc_options options = {.range = own_vertex_of(own, &object),
        .retry = key->owned->checks ? RPC_IDEMPOTENT : RPC_NO_RETRY,
        .done = on_reply,
        .ctx = key};
    return rpc_start(&key->rpc, host, options, &body) == OK;
}

static void start_some(struct fill_owned *owned)
{
    ASSERT(owned->running <= owned->next);
    while (owned->running < IN_FLIGHT_MAX && owned->next < owned->all.count &&
        owned->failure.error == ANSWER_SOUND) {
        struct fill_owned_key *key = owned->all.at[owned->next++];
        if (ask(key)) {
            owned->running++;
        } else {
            note_failure(key, ANSWER_FAILED, bytes_of_text("it could not be asked for"));
        }
    }
}

/* ---- what is answered ---- */

static void compare(struct fill_owned_key *key, const struct answer_piece *piece)
{
    struct fill_owned *owned = key->owned;
    bool expired = key->expires_ms != 0 && key->expires_ms <= node_now_ms(owned->host->node);
    int64_t expires_ms = key->expires_ms == 0 ? -1 : key->expires_ms;
    bool there = piece->type != ANSWER_NOTHING;
    bool same =
        key->compared ? piece->number == expires_ms : there && bytes_equal(piece->text, key->value);
    if (same && !key->compared) {
        key->compared = true;
        if (ask(key)) return;
        note_failure(key, ANSWER_FAILED, bytes_of_text("it could not be asked for"));
    } else if (!same) {
        fill_note(owned->found, key->bucket, key->key,
            expired     ? FILL_EXPIRED
                : there ? FILL_DIFFERENT
                        : FILL_MISSING);
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct fill_owned_key *key = ctx;
    struct fill_owned *owned = key->owned;
    struct answer_piece piece = {0};
    ASSERT(owned->running > 0);
    bool sense = reply->outcome == NODE_REPLIED && reply_take(&reply->reader.rest, &piece);
    if (!sense) {
        note_failure(key, ANSWER_UNAVAILABLE, bytes_of_text("the right to it cannot be had now"));
    } else if (piece.type == ANSWER_ERROR) {
        struct bytes text;
        enum answer_error error = answer_error_of(piece.text, &text);
        note_failure(key, error, text);
    } else if (owned->checks) {
        compare(key, &piece);
    }
    if (key->rpc.active) return;
    owned->running--;
    start_some(owned);
    if (owned->running == 0) owned->done(owned);
}

bool fill_owned_start(struct fill_owned *owned)
{
    ASSERT(owned->next == 0 && owned->running == 0);
    start_some(owned);
    return owned->running > 0;
}

void fill_owned_free(struct fill_owned *owned)
{
    for (size_t i = 0; i < owned->all.count; i++) {
        struct fill_owned_key *key = owned->all.at[i];
        rpc_cancel(&key->rpc);
        free(key);
    }
    free(owned->all.at);
    owned->all.at = NULL;
}

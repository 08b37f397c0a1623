#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/call/rpc.h"
#include "modules/directory/own.h"
#include "modules/leaderless/leaderless.h"
#include "modules/restore/fill.h"
#include "modules/restore/fill_internal.h"
#include "resp/reply.h"

/* Direct writes of a restore: one queue, with a bounded number of entries in flight. An entry of a bucket without
 * leaders is a quorum or gossip operation. An entry of a directory bucket that clients already use is stored where its
 * lease is, so it is a forwarded command that fetches the lease. */

enum { IN_FLIGHT_MAX = 256, DIALECT = 2 };

struct fill_entry {
    union {
        struct leaderless_request request;
        struct rpc rpc; /* in a directory bucket */
    };
    struct fill_direct *direct;
    uint16_t bucket;
    bool gossips;
    enum leaderless_kind kind; /* of the request */
    bool compared; /* by RPC: the value is as it was put, and now the expiry is asked for */
    struct bytes key; /* in `at`, like the bytes of the value */
    struct value value;
    uint8_t at[];
};

enum err fill_direct_add(
    struct fill_direct *direct, uint16_t bucket, struct bytes key, const struct value *value)
{
    size_t size = value->bytes.size;
    struct fill_entry *entry = calloc(1, sizeof *entry + key.size + size);
    struct fill_entry **place = entry == NULL ? NULL : ARRAY_ADD(&direct->entries);
    if (place == NULL) {
        free(entry);
        return ERR_NOMEM;
    }
    entry->direct = direct;
    entry->bucket = bucket;
    entry->gossips = bucket_has(direct->host->node, bucket, MODE_MERGES);
    if (key.size > 0) memcpy(entry->at, key.at, key.size);
    if (size > 0) memcpy(entry->at + key.size, value->bytes.at, size);
    entry->key = bytes_of(entry->at, key.size);
    entry->value = *value;
    entry->value.bytes = bytes_of(entry->at + key.size, size);
    *place = entry;
    return OK;
}

static void end_entry(struct fill_direct *direct)
{
    ASSERT(direct->running > 0);
    direct->running--;
    fill_direct_run(direct);
}

/* ---- buckets without leaders ---- */

enum err fill_direct_add_leaderless(
    struct fill_direct *direct, uint16_t bucket, struct bytes key, const struct value *value)
{
    ASSERT(direct->leaderless == direct->entries.count);
    struct record parts;
    int64_t now_ms = node_now_ms(direct->host->node);
    if (op_leaderless(direct->host) == NULL) return ERR_NOMEM;
    if (value->flags == TYPE_RECORD) TRY(record_get(value->bytes, &parts));
    bool gone = value->flags == TYPE_RECORD ? record_type(value->bytes, now_ms) == RECORD_NOTHING
                                            : value->expires_ms != 0 && value->expires_ms <= now_ms;
    if (gone) fill_note(direct->found, bucket, key, FILL_EXPIRED);
    if (gone) return OK;
    if (value->flags != TYPE_RECORD && value->bytes.size > LEADERLESS_VALUE_MAX)
        return ERR_TOO_LARGE;
    TRY(fill_direct_add(direct, bucket, key, value));
    direct->leaderless++;
    return OK;
}

/* A client may have counted on already. */
static enum err merge(const struct fill_entry *entry, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    struct buffer carried = {0};
    struct stamp nobody = {.time = stamp->time, .node = RECORD_NOBODY};
    size_t before = out->size;
    enum err err = record_carry(entry->value.bytes, &nobody, &carried);
    if (err == OK) err = record_merge(stored, buffer_view(&carried), out);
    if (err == OK && out->size == before) err = buffer_append(out, stored.at, stored.size);
    buffer_deinit(&carried);
    return err;
}

static enum err change(struct leaderless_request *request, struct bytes stored,
    const struct stamp *stamp, struct buffer *out)
{
    const struct fill_entry *entry = request->ctx;
    const struct value *value = &entry->value;
    ASSERT(!entry->direct->checks);
    if (value->flags != TYPE_RECORD)
        return record_write(stored, stamp, value->bytes, value->expires_ms, out);
    return entry->gossips ? merge(entry, stored, stamp, out)
                          : record_carry(value->bytes, stamp, out);
}

static void note_unreachable(struct fill_direct *direct)
{
    direct->failure = answer_failure_of(
        ANSWER_UNAVAILABLE, "the replicas of some key could not be reached; send it again");
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome);

static bool start(struct fill_entry *entry, enum leaderless_kind kind)
{
    ASSERT_IF(kind == LEADERLESS_READ_ALL, entry->gossips);
    buffer_deinit(&entry->request.record);
    entry->kind = kind;
    entry->request = (struct leaderless_request){.done = on_done,
        .ctx = entry,
        .change = change,
        .adds = entry->gossips && entry->value.flags == TYPE_RECORD};
    return leaderless_start(leaderless_of(entry->direct->host), &entry->request, kind,
               entry->bucket, entry->key) == OK;
}

static bool shows_same(const struct fill_entry *entry, struct bytes found, int64_t now_ms)
{
    char numbers[2][24];
    struct value here, given = entry->value;
    if (!leaderless_value(found, now_ms, numbers[0], &here)) return false;
    if (entry->value.flags == TYPE_RECORD &&
        !leaderless_value(entry->value.bytes, now_ms, numbers[1], &given))
        return true; /* it has expired */
    /* clients may have counted on, and added members */
    bool counter = entry->value.flags == TYPE_RECORD &&
        record_type(entry->value.bytes, now_ms) == RECORD_COUNTER;
    if (counter && record_has_part(found, RECORD_NOBODY)) return true;
    if (given.flags != here.flags || given.expires_ms != here.expires_ms) return false;
    if (given.flags != TYPE_SET) return bytes_equal(given.bytes, here.bytes);
    struct bytes members = set_members(entry->value.bytes), member;
    while (set_next(&members, &member)) {
        if (!set_has(found, member)) return false;
    }
    return true;
}

/* False: the key is being read again. */
static bool compare_record(struct fill_entry *entry)
{
    ASSERT(entry->kind != LEADERLESS_WRITE);
    int64_t now_ms = node_now_ms(entry->direct->host->node);
    struct bytes found = buffer_view(&entry->request.record);
    if (shows_same(entry, found, now_ms)) return true;
    /* one replica may not have heard of it yet */
    if (entry->gossips && entry->kind == LEADERLESS_READ && start(entry, LEADERLESS_READ_ALL))
        return false;
    bool there = found.size > 0 && record_type(found, now_ms) != RECORD_NOTHING;
    fill_note(
        entry->direct->found, entry->bucket, entry->key, there ? FILL_DIFFERENT : FILL_MISSING);
    return true;
}

static void on_done(struct leaderless_request *request, enum node_outcome outcome)
{
    struct fill_entry *entry = request->ctx;
    if (outcome != NODE_REPLIED || request->err != OK) {
        note_unreachable(entry->direct);
    } else if (entry->direct->checks && !compare_record(entry)) {
        return;
    }
    end_entry(entry->direct);
}

/* ---- directory buckets ---- */

static void note_failure(struct fill_entry *entry, enum answer_error error, struct bytes text)
{
    struct answer_failure *failure = &entry->direct->failure;
    ASSERT(error != ANSWER_SOUND);
    if (failure->error != ANSWER_SOUND) return;
    failure->error = error == ANSWER_OWNED ? ANSWER_AGAIN : error;
    snprintf(failure->text, sizeof failure->text, "'%.*s' of bucket %s: %.*s",
        entry->key.size < 64 ? (int)entry->key.size : 64, (const char *)entry->key.at,
        fill_bucket_name(entry->direct->host->node, entry->bucket),
        text.size < 100 ? (int)text.size : 100, (const char *)text.at);
}

static void put_command(const struct fill_entry *entry, struct buffer *body)
{
    char expires[24], digit = (char)('0' + entry->value.flags);
    struct bytes type = bytes_of(&digit, 1);
    struct bytes set[] = {
        bytes_of_text("SET"), entry->key, entry->value.bytes, bytes_of_text("PXAT"), {0}};
    struct bytes get[] = {bytes_of_text(entry->compared ? "PEXPIRETIME" : "GET"), entry->key};
    int size = snprintf(expires, sizeof expires, "%lld", (long long)entry->value.expires_ms);
    set[4] = bytes_of(expires, (size_t)size);
    forward_put_head(body, FORWARD_COMMAND);
    codec_put_u8(body, DIALECT);
    codec_put_u16(body, entry->bucket);
    if (entry->value.flags != TYPE_STRING && !entry->compared) {
        const char *name = entry->direct->checks ? "stored|get" : "stored|put";
        struct bytes stored[] = {bytes_of_text(name), entry->key, type, entry->value.bytes, set[4]};
        forward_put_arguments(body, entry->direct->checks ? 3 : 5, stored);
    } else if (entry->direct->checks) {
        forward_put_arguments(body, 2, get);
    } else {
        forward_put_arguments(body, entry->value.expires_ms == 0 ? 3 : 5, set);
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply);

/* Forwards the entry's next command, or notes the failure. */
static void ask(struct fill_entry *entry)
{
    struct op_host *host = entry->direct->host;
    ASSERT_IF(entry->compared, entry->direct->checks);
    struct own *own = op_own(host);
    struct own_object object;
    if (own != NULL && own_object_of(entry->bucket, entry->key, &object)) {
        struct buffer body = {0};
        put_command(entry, &body);
        struct rpc_options options = {.range = own_vertex_of(own, &object),
            .retry = entry->direct->checks ? RPC_IDEMPOTENT : RPC_NO_RETRY,
            .done = on_reply,
            .ctx = entry};
        if (rpc_start(&entry->rpc, host, options, &body) == OK) return;
    }
    note_failure(entry, ANSWER_FAILED, bytes_of_text("it could not be asked for"));
}

static void compare_reply(struct fill_entry *entry, const struct answer_piece *piece)
{
    struct fill_direct *direct = entry->direct;
    bool expired =
        entry->value.expires_ms != 0 && entry->value.expires_ms <= node_now_ms(direct->host->node);
    int64_t expires_ms = entry->value.expires_ms == 0 ? -1 : entry->value.expires_ms;
    bool there = piece->type != ANSWER_NOTHING;
    bool same = entry->compared ? piece->number == expires_ms
                                : there && bytes_equal(piece->text, entry->value.bytes);
    if (same && !entry->compared) {
        entry->compared = true;
        ask(entry);
    } else if (!same) {
        fill_note(direct->found, entry->bucket, entry->key,
            expired     ? FILL_EXPIRED
                : there ? FILL_DIFFERENT
                        : FILL_MISSING);
    }
}

static void on_reply(void *ctx, struct rpc_reply *reply)
{
    struct fill_entry *entry = ctx;
    struct answer_piece piece = {0};
    bool sense = reply->outcome == NODE_REPLIED && reply_take(&reply->reader.rest, &piece);
    if (!sense) {
        note_failure(entry, ANSWER_UNAVAILABLE, bytes_of_text("its lease cannot be acquired now"));
    } else if (piece.type == ANSWER_ERROR) {
        struct bytes text;
        enum answer_error error = answer_error_of(piece.text, &text);
        note_failure(entry, error, text);
    } else if (entry->direct->checks) {
        compare_reply(entry, &piece);
    }
    if (!entry->rpc.active) end_entry(entry->direct);
}

/* ---- the queue ---- */

void fill_direct_run(struct fill_direct *direct)
{
    ASSERT(direct->running <= direct->next);
    while (direct->running < IN_FLIGHT_MAX && direct->next < direct->entries.count &&
        direct->failure.error == ANSWER_SOUND) {
        /* no lease is fetched before all entries without a leader have succeeded */
        if (direct->next == direct->leaderless && direct->running > 0) break;
        struct fill_entry *entry = direct->entries.at[direct->next++];
        if (direct->next > direct->leaderless) {
            ask(entry);
        } else if (!start(entry, direct->checks ? LEADERLESS_READ : LEADERLESS_WRITE)) {
            note_unreachable(direct);
        }
        if (direct->failure.error == ANSWER_SOUND) direct->running++;
    }
    if (direct->running == 0) direct->done(direct);
}

void fill_direct_deinit(struct fill_direct *direct)
{
    for (size_t i = 0; i < direct->entries.count; i++) {
        struct fill_entry *entry = direct->entries.at[i];
        if (i < direct->leaderless) {
            leaderless_cancel(leaderless_of(direct->host), &entry->request);
            buffer_deinit(&entry->request.record);
        } else {
            rpc_cancel(&entry->rpc);
        }
        free(entry);
    }
    free(direct->entries.at);
}

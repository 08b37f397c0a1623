#include "modules/buckets/regroup_range.h"

#include "exec/dispatch/execute.h"
#include "exec/dispatch/once.h"
#include "modules/search/search.h"

enum {
    RECORD_ROOM = 1024,
    PIECE_BYTES = 16 << 10, /* of one transaction, unless a single effect is larger */
};

static bool is_source(const struct node *node, uint16_t range, uint16_t bucket)
{
    uint16_t only = node_bucket_range(node, bucket);
    return only == 0 || only == range || node_regroup_source(node, bucket) != bucket;
}

/* Waits until this node has heard of `clock`, and makes the range a part of the attempt. ERR_AGAIN: evaluate the RPC
 * again later. ERR_CLOSED: the attempt is over. */
static enum err enter(struct op_host *host, struct node_execution *execution, uint16_t bucket,
    uint32_t attempt, uint32_t clock)
{
    struct node *node = host->node;
    bool is_new;
    if (node_layout_clock(node) < clock) {
        node_want_layouts(node);
        execution->awaits = NODE_AWAITS_OPENING;
        return ERR_AGAIN;
    }
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    if (settings == NULL || settings->layout.attempt != attempt) return ERR_CLOSED;
    TRY(node_admit_removal(node, RECORD_ROOM));
    node_txn_begin(node);
    enum err err = node_regroup_enter(node, execution->range, bucket, &is_new);
    if (err != OK) {
        node_txn_abort(node);
        return err;
    }
    (void)node_txn_commit(node);
    if (is_new && is_source(node, execution->range, bucket))
        mover_start(host, execution->range, bucket);
    return OK;
}

static bool is_malformed(const struct node_execution *execution, const struct codec_reader *reader,
    uint16_t bucket, uint32_t attempt)
{
    return reader->failed || execution->range == META_RANGE || bucket >= NODE_BUCKETS_MAX ||
        attempt == 0;
}

/* ---- FORWARD_REGROUP ---- */

static bool log_fence(struct node *node, uint16_t range, uint16_t bucket)
{
    node_txn_begin(node);
    bool done = node_regroup_fence(node, range, bucket) == OK;
    if (done) (void)node_txn_commit(node);
    if (!done) node_txn_abort(node);
    return done;
}

static enum range_state advance(
    struct op_host *host, uint16_t range, uint16_t bucket, uint32_t closing, uint64_t *copied_out)
{
    struct node *node = host->node;
    struct mover *mover = mover_find(host, range, bucket);
    uint16_t source = node_regroup_source(node, bucket);
    ASSERT(node_bucket_settings(node, bucket)->layout.attempt != 0);
    if (source != bucket && !modules_is_restored(host, range, source)) return RANGE_CANCELLED;
    /* FT.CREATE may run until the bucket is frozen, which the last of these checks follows */
    if (node_bucket_settings(node, bucket)->layout.to_slot == SLOT_SPREAD &&
        node_bucket_range(node, source) == range && search_has_index(host, source))
        return RANGE_INDEXED;
    if (mover == NULL && is_source(node, range, bucket)) return RANGE_LOST;
    bool may_go_on = modules_may_regroup(host, range, bucket) &&
        (closing == 0 ||
            (closing == node_bucket_closing(node, bucket) && log_fence(node, range, bucket)));
    /* the coordinator switches on this reply, so no write may follow it */
    ASSERT_IF(may_go_on && closing != 0, node_bucket_is_frozen(node, range, bucket));
    if (mover != NULL && may_go_on && closing != 0) mover_fence(mover, closing);
    enum range_state state = mover != NULL ? mover_state(mover, closing, copied_out) : RANGE_READY;
    return state == RANGE_READY && !may_go_on ? RANGE_BUSY : state;
}

static bool regroup_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct node *node = host->node;
    uint16_t range = execution->range, bucket = codec_get_u16(reader);
    uint32_t attempt = codec_get_u32(reader), closing = codec_get_u32(reader);
    uint64_t copied = 0;
    if (is_malformed(execution, reader, bucket, attempt)) return execution_malformed(execution);
    enum err err = enter(host, execution, bucket, attempt, closing != 0 ? closing : attempt);
    if (err == ERR_AGAIN) return false;
    enum range_state state =
        err == OK ? advance(host, range, bucket, closing, &copied) : RANGE_LOST;
    bool has_waited = execution->late || (execution->again && mover_find(host, range, bucket));
    if (state == RANGE_BUSY && !has_waited) {
        execution->awaits = mover_awaits(range, bucket);
        return false;
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_u8(execution->reply, (uint8_t)state);
    codec_put_u64(execution->reply, copied);
    codec_put_u64(execution->reply, node_proposed(node, range));
    codec_put_u64(execution->reply, (uint64_t)node_now_ms(node));
    execution->ticket = node_read_ticket(node, range, NODE_PENDING);
    return true;
}

/* ---- FORWARD_STAGE ---- */

struct batch {
    struct op_host *host;
    uint16_t range, bucket, source;
    uint64_t staged; /* bytes of the source's effects that the range has */
    struct bytes effects; /* that follow those */
};

/* A client's record may be here already, from this range or an earlier regrouping. The newer one counts, and
 * one that cannot be read may be the newer. */
static enum err put_reply(
    const struct batch *batch, const struct effect *effect, struct value *value)
{
    struct node *node = batch->host->node;
    uint8_t at[KEY_SIZE_MAX];
    struct bytes client;
    struct value known;
    char front = once_front(effect->key, &client);
    if (front == '\0') return OK;
    struct bytes key = bytes_of(at, once_key(batch->host, batch->range, front, client, at));
    enum err err = node_get_in(node, NODE_PENDING, batch->range, ONCE_BUCKET, key, &known);
    if (err != OK && err != ERR_NOT_FOUND) return err;
    if (err == OK && once_newest(known.bytes) >= once_newest(value->bytes)) return OK;
    return node_put_value(node, batch->range, ONCE_BUCKET, key, value) ? OK : ERR_NOMEM;
}

static enum err stage(const struct batch *batch, const struct effect *effect)
{
    ASSERT(node_txn_effects(batch->host->node) > 0); /* for effects_are_staged() */
    struct node *node = batch->host->node;
    struct value value = {
        .bytes = effect->value, .expires_ms = effect->expires_ms, .flags = effect->flags};
    struct stored_bucket stored = stored_decode(effect->bucket);
    enum on_regroup rule = stored_rules(effect->bucket)->regroup;
    if (rule == ON_REGROUP_SHARE) return put_reply(batch, effect, &value);
    if (rule != ON_REGROUP_MOVE || stored.staged || stored.owner != batch->bucket ||
        effect->kind > EFFECT_DELETE)
        return ERR_INVALID;
    uint16_t staged = stored_flip(effect->bucket);
    bool room = effect->kind == EFFECT_PUT
        ? node_put_value(node, batch->range, staged, effect->key, &value)
        : node_delete_in(node, batch->range, staged, effect->key);
    return room ? OK : ERR_NOMEM;
}

/* Returns the effects at the front of the batch that go into one transaction; none: they are malformed. */
static struct bytes next_piece(const struct batch *batch)
{
    struct bytes rest = batch->effects;
    struct effect effect;
    size_t size = 0;
    while (effect_next(&rest, &effect) == OK &&
        (size == 0 || batch->effects.size - rest.size <= PIECE_BYTES))
        size = batch->effects.size - rest.size;
    return bytes_of(batch->effects.at, size);
}

static enum err stage_piece(struct batch *batch)
{
    struct node *node = batch->host->node;
    struct bytes piece = next_piece(batch);
    struct effect effect;
    if (piece.size == 0) return ERR_INVALID;
    TRY(node_admit(node, piece.size));
    batch->effects = bytes_skip(batch->effects, piece.size);
    batch->staged += piece.size;
    node_txn_begin(node);
    enum err err =
        node_regroup_set_staged(node, batch->range, batch->bucket, batch->source, batch->staged);
    while (err == OK && effect_next(&piece, &effect) == OK)
        err = stage(batch, &effect);
    ASSERT_IF(err == OK, piece.size == 0); /* the stored count covers only staged effects */
    if (err == OK) (void)node_txn_commit(node);
    if (err != OK) node_txn_abort(node);
    return err;
}

/* A batch may come twice, and may have to wait for room between two pieces: what the range has of it is skipped. */
static bool stage_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct batch batch = {.host = host, .range = execution->range};
    batch.bucket = codec_get_u16(reader);
    batch.source = codec_get_u16(reader);
    uint32_t attempt = codec_get_u32(reader);
    uint64_t offset = codec_get_u64(reader);
    if (is_malformed(execution, reader, batch.bucket, attempt) || batch.source == META_RANGE)
        return execution_malformed(execution);
    enum err err = enter(host, execution, batch.bucket, attempt, attempt);
    if (err == OK) {
        err =
            node_regroup_staged(host->node, batch.range, batch.bucket, batch.source, &batch.staged);
    }
    if (err == OK && batch.staged < offset) err = ERR_GAP;
    if (err == OK && batch.staged - offset < reader->rest.size)
        batch.effects = bytes_skip(reader->rest, batch.staged - offset);
    while (err == OK && batch.effects.size > 0)
        err = stage_piece(&batch);
    ASSERT_IF(err == OK, batch.staged - offset >= reader->rest.size);
    if (err == ERR_AGAIN) return false;
    if (err != OK) {
        return execution_fail(
            execution, err == ERR_FULL ? ANSWER_NO_ROOM : ANSWER_AGAIN, err_text(err));
    }
    codec_put_u8(execution->reply, FORWARD_DONE);
    execution->ticket = node_read_ticket(host->node, batch.range, NODE_PENDING);
    return true;
}

struct module regroup_range_module = {
    .requests = {[FORWARD_REGROUP] = regroup_execute, [FORWARD_STAGE] = stage_execute}};

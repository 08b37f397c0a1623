#include "exec/call/build.h"
#include "exec/call/collections.h"
#include "exec/call/mode.h"
#include "modules/migration/migration.h"
#include "types/rdb/rdb.h"

/* As in a build (exec/call/build.h), the pages of the unfinished collection belong to a sweep chore that each piece
 * postpones. So the usual garbage collection removes what an interrupted import leaves. Unlike a build, this survives a
 * change of leader: the progress is a record in the key's range, which expires before the chore is due.
 *
 *   u16 bucket | u16 slot | token  ->  u64 pieces so far | u8 finished | u8 flags | the value so far */

enum { TOKEN_MAX = 64, KEEP_MS = 300000, CHORE_LATER_MS = 1000 };

struct staged {
    struct part_store parts;
    struct bytes name; /* of the record */
    uint64_t pieces;
    bool finished;
    struct value value;
};

static bool is_large(const struct value *value)
{
    return (value->flags & VALUE_LARGE) != 0;
}

/* ERR_NOT_FOUND also if a flush or a regrouping has taken the pages away. */
static enum err read_staged(struct call *call, struct staged *staged)
{
    uint8_t key[PART_KEY_SIZE];
    struct value record;
    TRY(node_get_in(
        call->node, NODE_PENDING, staged->parts.range, MIGRATION_BUCKET, staged->name, &record));
    struct codec_reader in = {.rest = record.bytes};
    uint64_t pieces = codec_get_u64(&in);
    staged->finished = codec_get_u8(&in) != 0;
    struct value value = {.flags = codec_get_u8(&in)};
    value.bytes = in.rest;
    if (is_large(&value)) {
        TRY(node_get_in(call->node, NODE_PENDING, staged->parts.range,
            NODE_CHORE_BUCKETS + call->bucket, build_chore_key(value.bytes.at, key), &record));
    }
    staged->pieces = pieces;
    staged->value = value;
    return OK;
}

static bool write_staged(struct call *call, const struct staged *staged)
{
    struct buffer record = {0};
    struct value chore = staged->value;
    uint8_t at[PART_KEY_SIZE];
    int64_t until_ms = node_now_ms(call->node) + KEEP_MS;
    chore.expires_ms = until_ms + CHORE_LATER_MS;
    if (is_large(&chore)) {
        ASSERT(chore.bytes.size >= VALUE_ID_SIZE);
        uint16_t range = staged->parts.range, bucket = NODE_CHORE_BUCKETS + call->bucket;
        struct bytes key = build_chore_key(chore.bytes.at, at);
        if (!(staged->finished ? node_delete_in(call->node, range, bucket, key)
                               : node_put_value(call->node, range, bucket, key, &chore))) {
            reply_no_room(call);
            return false;
        }
    }
    codec_put_u64(&record, staged->pieces + 1);
    codec_put_u8(&record, staged->finished);
    codec_put_u8(&record, staged->finished ? 0 : staged->value.flags);
    if (!staged->finished) codec_put_bytes(&record, staged->value.bytes);
    return migration_put(call, staged->parts.range, staged->name, &record, until_ms);
}

/* False: an error is answered, or the work has ended. */
static bool add_piece(struct call *call, struct staged *staged, struct bytes piece)
{
    ASSERT(!staged->finished);
    struct rdb_payload payload;
    struct work *work = call_work(call);
    if (work == NULL) return false;
    if (rdb_open_piece(piece, &payload) != OK ||
        (staged->pieces > 0 && value_type(staged->value.flags) != payload.type))
        return reply_error(call, "Bad data format");
    work_set_time(work, 0); /* fields expire once the key has them */
    if (staged->pieces == 0) staged->value.flags = payload.type;
    struct collection *collection = collection_open(work, &staged->parts.store, &staged->value);
    if (collection == NULL) return false;
    if (rdb_read_collection(work, &payload, collection) != OK)
        return reply_error(call, "Bad data format");
    (void)collection_save(collection, &staged->value);
    return work_error(work) == OK && call_has_room(call, staged->parts.written);
}

void migration_run_piece(struct call *call)
{
    enum { KEY = 2, TOKEN, NUMBER, PIECE, EXPIRY };
    struct bytes key = call->argv[KEY];
    struct buffer name = BUFFER_ON_STACK(2 * sizeof(uint16_t) + TOKEN_MAX);
    uint64_t number, expires_ms = 0;
    bool is_last = call->argc > EXPIRY;
    if (!call_has(call, MODE_PAGES) || call->argv[TOKEN].size > TOKEN_MAX ||
        !bytes_decimal(call->argv[NUMBER], UINT32_MAX, &number) ||
        (is_last && !bytes_decimal(call->argv[EXPIRY], INT64_MAX, &expires_ms))) {
        reply_syntax_error(call);
        return;
    }
    codec_put_u16(&name, call->bucket);
    codec_put_u16(&name, node_slot_of(call->node, call->bucket, key));
    codec_put_bytes(&name, call->argv[TOKEN]);
    struct staged staged = {.name = buffer_view(&name),
        .parts =
            part_store_of(call->host, NODE_PENDING, call_range_of(call, key), call->bucket, key)};
    bool is_only = number == 0 && is_last;
    enum err err = is_only ? OK : read_staged(call, &staged);
    if (err != OK && err != ERR_NOT_FOUND) {
        reply_unreadable(call, err);
    } else if (number < staged.pieces) {
        reply_ok(call);
    } else if (number > staged.pieces || staged.finished) {
        reply_error(
            call, "the earlier pieces are gone, after a flush, a new layout or a long pause");
    } else if (add_piece(call, &staged, call->argv[PIECE])) {
        staged.finished = is_last;
        staged.value.expires_ms = (int64_t)expires_ms;
        if ((is_only || write_staged(call, &staged)) &&
            (!is_last || staged.value.bytes.size == 0 || call_put_whole(call, key, &staged.value)))
            reply_ok(call);
    }
}

#include "modules/leaderless/staged.h"

#include "base/check.h"
#include "base/hash.h"

static struct staged_key *find_hashed(struct staged_keys *staged, struct bytes key, uint64_t hash)
{
    TABLE_EACH (&staged->found, hash, struct staged_key, link, at) {
        if (bytes_equal(at->key, key)) return at;
    }
    return NULL;
}

bool staged_add(struct op_host *host, struct staged_keys *staged, struct bytes key, bool only)
{
    ASSERT_IF(only, staged->count == 0);
    struct staged_key *at = &staged->at[staged->count++];
    *at = (struct staged_key){.key = key, .first = true};
    if (only) return true;
    uint64_t hash = hash64(op_hash_seed(host), key);
    at->first = find_hashed(staged, key, hash) == NULL;
    return !at->first || table_insert(&staged->found, &at->link, hash);
}

void staged_deinit(struct staged_keys *staged)
{
    for (uint32_t i = 0; i < staged->count; i++) {
        buffer_deinit(&staged->at[i].room);
        buffer_deinit(&staged->at[i].request.record);
    }
    table_deinit(&staged->found);
}

/* Returns one of the keys that the command was given. */
static struct staged_key *find_key(struct call *call, struct bytes key)
{
    struct staged_keys *staged = call->staged;
    if (staged->count == 1) return &staged->at[0];
    struct staged_key *at = find_hashed(staged, key, hash64(op_hash_seed(call->host), key));
    ASSERT(at != NULL && at->first);
    return at;
}

enum err staged_get(struct call *call, struct bytes key, struct value *value_out)
{
    struct staged_key *at = find_key(call, key);
    call->staged->reads = true;
    ASSERT(!at->deletes || !at->puts);
    if (at->deletes) return ERR_NOT_FOUND;
    if (at->puts) {
        *value_out = (struct value){.bytes = at->value, .expires_ms = at->expires_ms};
        return OK;
    }
    struct bytes stored = buffer_view(&at->request.record);
    return leaderless_value(stored, node_now_ms(call->node), at->number, value_out) ? OK
                                                                                    : ERR_NOT_FOUND;
}

static void put(struct staged_key *at, struct bytes value, int64_t expires_ms)
{
    at->value = value;
    at->expires_ms = expires_ms;
    at->puts = true;
    at->deletes = false;
}

uint8_t *staged_put(struct call *call, struct bytes key, const struct value *value)
{
    size_t size = value->bytes.size;
    if (size > LEADERLESS_VALUE_MAX) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "string exceeds maximum allowed size (%d bytes in a bucket without leaders)",
            (int)LEADERLESS_VALUE_MAX);
        return NULL;
    }
    struct staged_key *at = find_key(call, key);
    buffer_reset(&at->room, 0);
    uint8_t *room = buffer_reserve(&at->room, size > 0 ? size : 1);
    if (room == NULL) {
        call_refuse_no_room(call, ERR_NOMEM);
        return NULL;
    }
    call->staged->bytes += size;
    put(at, bytes_of(room, size), value->expires_ms);
    return room;
}

bool staged_put_argument(struct call *call, struct bytes key, const struct value *value)
{
    struct bytes all = call->staged->arguments, bytes = value->bytes;
    if ((uintptr_t)bytes.at - (uintptr_t)all.at >= all.size || bytes.size > LEADERLESS_VALUE_MAX) {
        return false;
    }
    put(find_key(call, key), bytes, value->expires_ms);
    return true;
}

bool staged_delete(struct call *call, struct bytes key)
{
    struct staged_key *at = find_key(call, key);
    at->deletes = true;
    at->puts = false;
    return true;
}

void staged_change(struct call *call, struct bytes key, const struct staged_change *change)
{
    ASSERT(call->staged->count == 1 && change->make != NULL);
    struct staged_key *at = find_key(call, key);
    at->change = *change;
    at->change.now_ms = node_now_ms(call->node);
    at->puts = true;
    answer_integer(&call->answer, 0); /* in its place comes the result */
}

struct bytes staged_record(struct call *call, struct bytes key)
{
    return buffer_view(&find_key(call, key)->request.record);
}

#include "base/progress.h"
#include "cluster/node/buckets/use_record.h"
#include "cluster/node/txn/marks.h"
#include "cluster/node/txn/txn_internal.h"

/* The end of a transaction: a commit proposes its effects as Raft entries, and an abort drops them. */

enum { INDEX_BYTES = 8 }; /* at the end of an ENTRY_PARTIAL */

/* pending entries point into the entry's memory from now on */
static void repoint(struct txn_effect *effect, uint8_t *at)
{
    if (effect->entry == NULL) return;
    /* if the key was written twice in this transaction, its last effect is what counts; an earlier
     * one of another size is repaired by the later one's turn */
    size_t key_size = effect->entry->effect.key.size;
    effect->entry->effect.key.at = at + EFFECT_HEADER;
    if (!pending_is_renewal(effect->entry))
        effect->entry->effect.value.at = at + EFFECT_HEADER + key_size;
}

/* the entry will be proposed in this turn */
static void put_time(struct group *group, struct entry *entry)
{
    store_u64(entry->data, (uint64_t)node_of(group->host)->now_ms);
    group->told.proposed_ms = node_of(group->host)->now_ms;
}

/* Returns the entry that is logged for `whole`, and owns it. That is `whole` itself if patches save nothing, or
 * without memory for them. */
static struct entry *with_patches(
    struct node *node, struct txn_span span, uint16_t range, struct entry *whole)
{
    uint8_t *at = txn_effect_take(node, whole->size);
    struct entry *entry = NULL;
    if (at != NULL) {
        memcpy(at, whole->data, TIME_BYTES);
        size_t size = TIME_BYTES + txn_encode_patched(span, range, at + TIME_BYTES);
        if (whole->kind == ENTRY_PARTIAL) {
            memcpy(at + size, whole->data + whole->size - INDEX_BYTES, INDEX_BYTES);
            size += INDEX_BYTES;
        }
        node->txn.scratch->used -= whole->size; /* the next entry uses the memory again */
        ASSERT(size <= whole->size);
        if (size == whole->size) return whole;
        entry = entry_copy(0, whole->term, whole->kind, bytes_of(at, size));
    }
    if (entry == NULL) return whole;
    entry->author = whole->author;
    entry->whole = whole;
    return entry;
}

/* Copies the range's effects to `at`. Returns their end. */
static uint8_t *copy_effects(struct txn_span span, uint16_t range, uint8_t *at)
{
    for (struct txn_effect *effect = span.first; effect < span.end; effect++) {
        if (effect->range != range) continue;
        progress_copy(at, effect->at, effect->size);
        repoint(effect, at);
        at += effect->size;
    }
    return at;
}

/* Bytes to allocate for a shared entry of this size. It cannot move, because the pending view points into it. So it
 * gets room for somewhat more writes than its range has lately had in one WAL record. */
static size_t shared_room(const struct group *group, size_t size)
{
    enum { ROOM_MAX = 4096 };
    size_t writes =
        group->writes_now > group->writes_before ? group->writes_now : group->writes_before;
    if (writes < 2 || size > ROOM_MAX / 2) return size;
    size_t room = size * (writes + writes / 2);
    return room < ROOM_MAX ? room : ROOM_MAX;
}

/* the range's effects, in order, as its next entry, which `following` more entries will follow; NULL: no memory */
static struct entry *gather(
    struct node *node, struct group *group, struct txn_span span, uint32_t following)
{
    struct node_txn *txn = &node->txn;
    size_t size = TIME_BYTES + (following > 0 ? INDEX_BYTES : 0), first = txn->effects.at[0].size;
    for (const struct txn_effect *effect = span.first; effect < span.end; effect++) {
        if (effect->range == group->id) size += effect->size;
    }
    size_t room = txn->shares ? shared_room(group, size) : size;
    bool in_block = (txn->has_bases && size / BLOCK_UNIT < BLOCK_SIZES) || room > size;
    bool in_place = txn->touched_count == 1 && txn->number == 0 && txn->only != NULL && first > 0 &&
        size <= txn->only->size && !in_block;
    struct entry *entry = in_place ? txn->only
        : in_block                 ? cache_new_entry(&node->host.cache, size, room)
                                   : entry_new(0, 0, ENTRY_EFFECTS, size);
    if (entry == NULL) return NULL;
    if (in_place) txn->only = NULL;
    entry->term = group->raft.term;
    entry->author = txn->author;
    entry->shared = txn->shares;
    entry->size = (uint32_t)size;
    put_time(group, entry);
    struct txn_span rest = {span.first + in_place, span.end};
    uint8_t *end = copy_effects(rest, group->id, entry->data + TIME_BYTES + (in_place ? first : 0));
    if (following > 0) {
        entry->kind = ENTRY_PARTIAL;
        store_u64(end, group->raft.last + 1 + following);
        end += INDEX_BYTES;
    }
    ASSERT(end == entry->data + entry->size);
    return txn->has_bases ? with_patches(node, span, group->id, entry) : entry;
}

/* The ticket waits for the range's next entry, which is proposed at once. False: no memory. */
static bool await_next(struct group *group, ticket_t ticket)
{
    const struct waiting *last = RING_LAST(&group->writes);
    ASSERT_IF(last != NULL, last->index <= group->raft.last); /* they are answered in this order */
    pending_keep(&group->pending);
    group->last_write = ticket;
    struct waiting *waiting = RING_ADD(&group->writes);
    if (waiting == NULL) return false;
    *waiting = (struct waiting){.ticket = ticket, .index = group->raft.last + 1};
    return true;
}

/* Adds the transaction to the newest entry of its range, if that is not logged yet, has room,
 * and has none of its keys: a key's version is the index of its entry, and must grow with each write. */
static bool join_proposed(struct node *node, struct group *group, struct txn_span all)
{
    struct entry *entry = group->proposed;
    size_t size = node->txn.bytes - TIME_BYTES;
    /* only writes that could have shared one entry earn the next one room, or a hot key would waste it all */
    bool may_join =
        entry != NULL && entry->shared && !pending_rewrites(&group->pending, entry->index);
    if (entry != NULL && !may_join) group->writes_now = group->writes_before = 0;
    group->writes_now++;
    if (!may_join || size > entry->spare) return false;
    pending_join(&group->pending, entry->index);
    put_time(group, entry);
    const uint8_t *end = copy_effects(all, group->id, proposals_extend(group, size));
    ASSERT(end == entry->data + entry->size);
    pending_keep(&group->pending);
    return true;
}

/* Logs all entries but the last of each range, and takes their effects off *rest. False: no memory. */
static bool propose_partial(struct node *node, struct txn_span *rest)
{
    struct node_txn *txn = &node->txn;
    proposals_log(&node->host);
    for (uint32_t number = 0; number < txn->number && !node->host.failed; number++) {
        struct txn_span span = {rest->first, rest->first};
        while (span.end < rest->end && span.end->number == number)
            span.end++;
        rest->first = span.end;
        for (uint32_t i = 0; i < txn->touched_count; i++) {
            struct group *group = group_of(&node->host, txn->touched[i]);
            struct entry *entry = gather(node, group, span, txn->number - number);
            if (entry == NULL || !group_propose(group, entry)) return false;
        }
        proposals_log(&node->host);
        progress_report();
    }
    return !node->host.failed;
}

/* Returns the transaction's ticket; 0: no memory. */
static ticket_t propose(struct node *node)
{
    struct node_txn *txn = &node->txn;
    struct group *group = group_of(&node->host, txn->touched[0]);
    proposals_make_room(&node->host, txn->bytes + txn->touched_count * (size_t)TXN_PART_HEAD);
    txn->shares = txn->shares && txn->touched_count == 1 && txn->author == 0 && !txn->has_bases &&
        txn->number == 0;
    struct txn_span span = {txn->effects.at, txn->effects.at + txn->effects.count};
    if (txn->shares && join_proposed(node, group, span)) return group->last_write;
    if (txn->number > 0 && !propose_partial(node, &span)) return 0;
    ticket_t ticket = ticket_new(group, (uint16_t)txn->touched_count);
    for (uint32_t i = 0; i < txn->touched_count; i++) {
        group = group_of(&node->host, txn->touched[i]);
        struct entry *entry = gather(node, group, span, 0);
        if (entry == NULL || !await_next(group, ticket) || !group_propose(group, entry)) return 0;
    }
    proposals_make_room(&node->host, 0);
    return ticket;
}

static void note_awaited_keys(struct node *node)
{
    for (size_t i = 0; i < node->txn.effects.count; i++) {
        const struct pending_entry *entry = node->txn.effects.at[i].entry;
        if (entry == NULL) {
            queues_note_clear(&node->stays.queues);
            continue;
        }
        uint16_t bucket = node_stored_bucket(node, entry->effect.range, entry->effect.bucket);
        if (bucket < NODE_BUCKETS_MAX || bucket == ONCE_BUCKET)
            queues_note_key(&node->stays.queues, bucket, entry->effect.key);
    }
}

bool node_txn_follow(
    struct node *node, void (*on_end)(void *ctx, bool committed, ticket_t ticket), void *ctx)
{
    ASSERT(node->txn.on_end == NULL);
    if (!node->host.drafting) return false;
    node->txn.on_end = on_end;
    node->txn.follower = ctx;
    return true;
}

static ticket_t tell_end(struct node *node, bool committed, ticket_t ticket)
{
    void (*on_end)(void *, bool, ticket_t) = node->txn.on_end;
    if (on_end == NULL) return ticket;
    node->txn.on_end = NULL;
    on_end(node->txn.follower, committed, ticket);
    return ticket;
}

/* False: the transaction must be aborted. */
static bool settle_marks(struct node *node)
{
    node_txn_allow_large(node);
    struct node_savepoint before = node_txn_savepoint(node);
    if (node->config.marked != NULL && node->config.marked(node->config.ctx)) {
        ASSERT(!node_txn_has_marks(node));
        return true;
    }
    node_txn_rollback(node, &before);
    struct bucket_set flagged = {0};
    for (; node_txn_has_marks(node); node_txn_take_mark(node)) {
        uint16_t bucket = node_txn_first_mark(node).bucket;
        if (!bucket_set_has(&flagged, bucket) && !node_txn_flag_stale(node, bucket)) return false;
        bucket_set_add(&flagged, bucket);
    }
    return true;
}

ticket_t node_txn_commit(struct node *node)
{
    ASSERT(node->host.drafting && node->txn.overdraft == 0);
    if (node_txn_has_marks(node) && !settle_marks(node)) {
        node_txn_abort(node);
        return 0;
    }
    if (node->txn.keeps_last) txn_compact_all(node);
    if (node->txn.copy != NULL) txn_add_copies(node);
    node->host.drafting = false;
    if (node->txn.effects.count == 0) {
        txn_scratch_reset(node);
        return tell_end(node, true, 0);
    }
    node->backups.commits++;
    if (node->stays.count > 0) note_awaited_keys(node);
    ASSERT(node->txn.touched_count == 1 || node->membership.alone);
    ticket_t ticket = node->host.failed ? 0 : propose(node);
    txn_scratch_reset(node);
    if (ticket == 0 || node->host.failed) {
        /* the log has no memory although it admitted the write: stop rather than answer wrongly. The
         * ticket is never fulfilled, so no reply leaves */
        host_fail(&node->host, "no memory for a WAL record");
        return tell_end(node, false, UINT64_MAX);
    }
    return tell_end(node, true, ticket);
}

void node_txn_abort(struct node *node)
{
    ASSERT(node->host.drafting);
    node->host.drafting = false;
    for (uint32_t i = 0; i < node->txn.touched_count; i++)
        pending_undo_all(&group_of(&node->host, node->txn.touched[i])->pending);
    use_undo(node, 0);
    node->buckets.count = node->txn.buckets_before;
    node->buckets.generation = node->txn.generation_before;
    if (node->txn.bucket_reused != 0)
        node->buckets.named[node->txn.bucket_reused - 1] = node->txn.bucket_before;
    txn_scratch_reset(node);
    (void)tell_end(node, false, 0);
}

/* An entry that changes nothing but the time. */
void txn_propose_time(struct group *group)
{
    struct node *node = node_of(group->host);
    proposals_make_room(&node->host, TXN_PART_HEAD);
    struct entry *entry = entry_new(0, group->raft.term, ENTRY_EFFECTS, TIME_BYTES);
    if (entry != NULL) put_time(group, entry);
    if (entry == NULL || !await_next(group, ticket_new(group, 1)) || !group_propose(group, entry))
        host_fail(&node->host, "no memory for a WAL record");
    proposals_make_room(&node->host, 0);
}

void txn_seal(struct node *node, uint16_t range)
{
    struct group *group = group_of(&node->host, range);
    const struct entry *last = entries_get(&group->entries, group->raft.last);
    bool changes = last != NULL && last->kind == ENTRY_EFFECTS && last->size > TIME_BYTES;
    if (changes && group->applied == last->index && node_admit(node, TIME_BYTES) == OK)
        txn_propose_time(group);
}

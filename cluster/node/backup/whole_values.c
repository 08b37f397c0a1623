#include "cluster/node/backup/whole_values.h"

#include <stdlib.h>

#include "base/units.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/node_internal.h"
#include "storage/patch.h"

/* A mark's record has the key NUMBERS_WHOLE_PREFIX | u16 bucket | prefix, and no value. Renewals stay in the leader's
 * memory, so a reader causes one write for each range, however long it reads. A new leader renews all marks.
 *
 * A full backup for 0.8.0 has its strings without their pages, and a newer command may continue that backup's log. So
 * the mark of all keys leaves a record behind, with the bare key. A string that is older than this record is logged
 * whole once more, and no later entry needs the missing pages. */

enum {
    HEAD = sizeof NUMBERS_WHOLE_PREFIX - 1,
    PREFIX_AT = HEAD + sizeof(uint16_t),
    PREFIX_MAX = 255, /* a longer prefix is cut */
    MARKS_MAX = 1024, /* of a range; further readers mark their whole bucket */
    RENEWED_MS = 3000, /* a reader that is connected renews its mark more often */
};

/* The prefixes of the two marks of NODE_ALL_BUCKETS: for the continuous backups of 0.8.0 and 0.9.0. */
#define NO_PREFIX bytes_of("", 0)
#define NO_PATCHES bytes_of("p", 1)

struct mark {
    struct table_link in_table;
    struct list_link link;
    uint64_t stored_index; /* of the entry with its record; 0: it has none yet */
    uint64_t renewed_index, renewed_ns;
    /* the entry after `renewed_index` is at or before this; 0: there is none yet */
    lsn_t needed_lsn;
    bool has_expired;
    uint16_t size;
    uint8_t key[];
};

struct range_marks {
    uint64_t term; /* in which they were loaded; 0: they are not */
    uint64_t rewrites_before; /* the index of the bare record */
    struct list all;
    struct table by_key;
    uint16_t with_size[PREFIX_MAX + 1]; /* counts the marks by the size of their prefix */
};

static struct bytes key_of(uint16_t bucket, struct bytes prefix, uint8_t at[PREFIX_AT + PREFIX_MAX])
{
    size_t size = prefix.size < PREFIX_MAX ? prefix.size : PREFIX_MAX;
    memcpy(at, NUMBERS_WHOLE_PREFIX, HEAD);
    store_u16_be(at + HEAD, bucket);
    if (size > 0) memcpy(at + PREFIX_AT, prefix.at, size);
    return bytes_of(at, PREFIX_AT + size);
}

static struct mark *find(const struct range_marks *marks, struct bytes key)
{
    TABLE_EACH (&marks->by_key, hash64(0, key), struct mark, in_table, mark) {
        if (bytes_equal(bytes_of(mark->key, mark->size), key)) return mark;
    }
    return NULL;
}

static bool has_mark_for_all(const struct range_marks *marks, struct bytes prefix)
{
    uint8_t at[PREFIX_AT + PREFIX_MAX];
    return marks->all.count > 0 && find(marks, key_of(NODE_ALL_BUCKETS, prefix, at)) != NULL;
}

/* NULL: no memory. */
static struct mark *add(struct range_marks *marks, struct bytes key)
{
    ASSERT(key.size >= PREFIX_AT && key.size <= PREFIX_AT + PREFIX_MAX);
    struct mark *mark = calloc(1, sizeof *mark + key.size);
    if (mark == NULL || !table_insert(&marks->by_key, &mark->in_table, hash64(0, key))) {
        free(mark);
        return NULL;
    }
    mark->size = (uint16_t)key.size;
    memcpy(mark->key, key.at, key.size);
    list_append(&marks->all, &mark->link);
    marks->with_size[key.size - PREFIX_AT]++;
    return mark;
}

static void forget(struct range_marks *marks, struct mark *mark)
{
    marks->with_size[mark->size - PREFIX_AT]--;
    table_remove(&marks->by_key, &mark->in_table);
    list_remove(&mark->link);
    free(mark);
}

static void unload(struct range_marks *marks)
{
    LIST_EACH (&marks->all, struct mark, link, mark)
        forget(marks, mark);
    table_deinit(&marks->by_key);
    marks->term = marks->rewrites_before = 0;
}

static void renew(const struct group *group, struct mark *mark)
{
    mark->renewed_index = group->applied;
    mark->renewed_ns = group->host->now_ns;
    mark->needed_lsn = 0;
    mark->has_expired = false;
}

static bool load_record(void *ctx, struct bytes key, const struct value *value)
{
    const struct group *group = ctx;
    struct range_marks *marks = &node_of(group->host)->marks[group->id];
    if (key.size == HEAD) marks->rewrites_before = value->version;
    if (key.size < PREFIX_AT || key.size > PREFIX_AT + PREFIX_MAX) return true;
    struct mark *mark = add(marks, key);
    if (mark == NULL) {
        marks->term = 0;
        return false;
    }
    mark->stored_index = value->version;
    renew(group, mark);
    return true;
}

/* NULL: they cannot be read now. */
static struct range_marks *marks_of(struct node *node, uint16_t range)
{
    ASSERT(range != META_RANGE && range <= node->config.ranges);
    struct group *group = group_of(&node->host, range);
    if (node->marks == NULL) node->marks = calloc(node->config.ranges + 1, sizeof *node->marks);
    if (node->marks == NULL || group == NULL || !group->leading) return NULL;
    struct range_marks *marks = &node->marks[range];
    if (marks->term == group->raft.term) return marks;
    if (!group_serves(group)) return NULL;
    bool more;
    unload(marks);
    marks->term = group->raft.term;
    if (node_page(node, range, NUMBERS_BUCKET, bytes_of_text(NUMBERS_WHOLE_PREFIX),
            (struct bytes){0}, UINT64_MAX, &more, load_record, group) != OK)
        marks->term = 0;
    return marks->term != 0 ? marks : NULL;
}

bool node_must_log_whole(struct node *node, uint16_t range, uint16_t bucket, uint64_t version)
{
    const struct range_marks *marks = marks_of(node, range);
    if (marks == NULL || node_has_older_backup(node)) return true;
    if (version != 0 &&
        version - version_base(layout_of(node, range, bucket)) < marks->rewrites_before)
        return true;
    return has_mark_for_all(marks, NO_PREFIX);
}

bool node_is_watched(struct node *node, uint16_t range, uint16_t bucket, struct bytes key)
{
    uint8_t at[PREFIX_AT + PREFIX_MAX];
    const struct range_marks *marks = marks_of(node, range);
    if (marks == NULL) return true;
    if (marks->all.count == 0) return false;
    for (size_t size = key_of(bucket, key, at).size; size >= PREFIX_AT; size--) {
        if (marks->with_size[size - PREFIX_AT] > 0 && find(marks, bytes_of(at, size)) != NULL)
            return true;
    }
    return false;
}

bool node_may_patch_key(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    if (!patch_may_give(bucket, value->bytes.size) || node_level(node) < LEVEL_KEY_PATCHES ||
        node->unmarked_lsn != 0)
        return false;
    const struct range_marks *marks = marks_of(node, range);
    if (marks == NULL || node_has_older_backup(node)) return false;
    return !has_mark_for_all(marks, NO_PREFIX) && !has_mark_for_all(marks, NO_PATCHES) &&
        (value_type(value->flags) != TYPE_STRING || !node_is_watched(node, range, bucket, key));
}

bool node_mark_prefix(struct node *node, uint16_t range, uint16_t bucket, struct bytes prefix)
{
    uint8_t at[PREFIX_AT + PREFIX_MAX];
    struct range_marks *marks = marks_of(node, range);
    if (marks == NULL) return false;
    struct bytes key = key_of(bucket, prefix, at);
    if (marks->all.count >= MARKS_MAX && bucket != NODE_ALL_BUCKETS && find(marks, key) == NULL)
        key.size = PREFIX_AT;
    struct mark *mark = find(marks, key);
    if (mark == NULL && (mark = add(marks, key)) == NULL) return false;
    renew(group_of(&node->host, range), mark);
    return mark->stored_index != 0 && mark->stored_index <= mark->renewed_index;
}

static bool is_of_all_keys(const struct mark *mark)
{
    return mark->size == PREFIX_AT && load_u16_be(mark->key + HEAD) == NODE_ALL_BUCKETS;
}

/* Within a txn. False: no room. */
static bool write_record(struct node *node, uint16_t range, const struct mark *mark)
{
    struct bytes key = bytes_of(mark->key, mark->size);
    if (!mark->has_expired) {
        return mark->stored_index != 0 ||
            node_put_in(node, range, NUMBERS_BUCKET, key, 0, 0) != NULL;
    }
    return node_delete_in(node, range, NUMBERS_BUCKET, key) &&
        (!is_of_all_keys(mark) ||
            node_put_in(node, range, NUMBERS_BUCKET, bytes_of(key.at, HEAD), 0, 0) != NULL);
}

enum err node_store_marks(struct node *node, uint16_t range)
{
    struct range_marks *marks = marks_of(node, range);
    size_t size = 0;
    bool has_room = true;
    if (marks == NULL) return ERR_UNREADABLE;
    LIST_EACH (&marks->all, struct mark, link, mark)
        size += mark->stored_index == 0 || mark->has_expired ? 2 * effect_size(mark->size, 0) : 0;
    if (size == 0) return OK;
    TRY(node_admit(node, size));
    node_txn_begin(node);
    LIST_EACH (&marks->all, struct mark, link, mark)
        has_room = has_room && write_record(node, range, mark);
    if (node_txn_end(node, has_room) == 0) return ERR_FULL;
    uint64_t index = node_proposed(node, range);
    LIST_EACH (&marks->all, struct mark, link, mark) {
        if (mark->stored_index == 0) mark->stored_index = index;
        if (mark->has_expired && is_of_all_keys(mark)) marks->rewrites_before = index;
        if (mark->has_expired) forget(marks, mark);
    }
    return OK;
}

void node_mark_all_keys(struct node *node, bool reads_pages)
{
    struct bytes prefix = reads_pages ? NO_PATCHES : NO_PREFIX;
    for (uint16_t range = 1; range <= (uint16_t)node->config.ranges; range++) {
        if (node_serves(node, range) && !node_mark_prefix(node, range, NODE_ALL_BUCKETS, prefix))
            (void)!node_store_marks(node, range); /* else in the next tick */
    }
}

void whole_values_tend(struct node *node)
{
    lsn_t oldest = wal_past_begin(engine_wal(node->host.engine)).lsn;
    if (node->unmarked_lsn < oldest) node->unmarked_lsn = 0;
    for (uint16_t range = 1; range <= (uint16_t)node->config.ranges; range++) {
        struct range_marks *marks = node_serves(node, range) ? marks_of(node, range) : NULL;
        if (marks == NULL) continue;
        /* readers from before an upgrade get a mark before the level rises, because a mark outlasts a restart */
        if (node->unmarked_lsn != 0 && node->membership.table.goal >= LEVEL_KEY_PATCHES &&
            !has_mark_for_all(marks, NO_PATCHES))
            (void)node_mark_prefix(node, range, NODE_ALL_BUCKETS, NO_PATCHES);
        if (marks->all.count > 0) cache_expect_reads(&node->host); /* a reader may resume */
        LIST_EACH (&marks->all, struct mark, link, mark) {
            if (mark->needed_lsn == 0 && node->host.groups[range]->applied > mark->renewed_index)
                mark->needed_lsn = node->host.log.durable;
            mark->has_expired = mark->needed_lsn != 0 && mark->needed_lsn < oldest &&
                node->host.now_ns - mark->renewed_ns > RENEWED_MS * MILLISECOND;
        }
        (void)!node_store_marks(node, range); /* else in the next tick */
    }
}

void whole_values_free(struct node *node)
{
    for (uint32_t range = 1; node->marks != NULL && range <= node->config.ranges; range++)
        unload(&node->marks[range]);
    free(node->marks);
}

bool node_put_instead(
    struct node *node, uint16_t range, uint16_t bucket, struct bytes key, const struct value *value)
{
    bool keeps_last = node->txn.keeps_last;
    node->txn.keeps_last = true;
    bool has_room = node_put_value(node, range, bucket, key, value);
    node->txn.keeps_last = keeps_last;
    return has_room;
}

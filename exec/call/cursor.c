#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/call.h"
#include "exec/call/module.h"

/* Where a SCAN goes on is kept here and not in its cursor, because a place in key order is a key and a cursor is a
 * number. The number is this node's, followed by a hash of the place: the same place has the same number.
 *
 * A node that gets the cursor of another one asks that node for the place, and keeps a copy:
 *
 *   u8 CURSOR_WORD | u8 CURSOR_ASK   | u64 cursor
 *   u8 CURSOR_WORD | u8 CURSOR_PLACE | u64 cursor | the place, or nothing if the cursor is unknown */

/* A cursor that was used is needed only for a retry. Such cursors make room for each other, and so a fast scan does not
 * push out the cursor of a slow one. */
enum { USED_MAX = 16384, OPEN_BYTES_MAX = 16 << 20, PLACE_HEAD = 8 };
enum { CURSOR_ASK, CURSOR_PLACE, MESSAGE_HEAD = 10 };
enum { ASK_AGAIN_NS = 50000000, ASK_FOR_NS = 1000000000 };

/* Programs keep a cursor in a double, as those in JavaScript and Lua do; and Lua writes 14 digits of it. */
#define CURSOR_ID_MAX UINT64_C(99999999999999)
#define CURSORS_PER_NODE (CURSOR_ID_MAX / NODE_MEMBERS_MAX)

struct cursor {
    struct table_link by_id;
    struct list_link by_use;
    uint64_t ask_ns, ask_until_ns; /* while the place is asked for: when again, and for how long */
    bool is_shared; /* several scans have got it, so one use does not end it */
    size_t size; /* 0: the place is not known */
    uint8_t place[]; /* u16 bucket, u16 range, u32 node_bucket_switched(), key */
};

struct cursors {
    struct table by_id;
    struct list open, used; /* the oldest first */
    size_t open_bytes;
};

static struct cursors *cursors_of(const struct op_host *host)
{
    return &MODULE_STATE(host, cursor_module, struct cursors);
}

static bool is_open(const struct op_host *host, const struct cursor *cursor)
{
    return cursor->by_use.list == &cursors_of(host)->open;
}

static void unlist(struct op_host *host, struct cursor *cursor)
{
    if (is_open(host, cursor)) cursors_of(host)->open_bytes -= sizeof *cursor + cursor->size;
    list_remove(&cursor->by_use);
}

static void cursor_free(struct op_host *host, struct cursor *cursor)
{
    table_remove(&cursors_of(host)->by_id, &cursor->by_id);
    unlist(host, cursor);
    free(cursor);
    ASSERT(cursors_of(host)->by_id.count ==
        cursors_of(host)->open.count + cursors_of(host)->used.count);
}

/* Makes the cursor the newest of its list, and frees the oldest ones that this leaves no room for. */
static void enlist(struct op_host *host, struct cursor *cursor, struct list *list)
{
    unlist(host, cursor);
    list_append(list, &cursor->by_use);
    if (is_open(host, cursor)) cursors_of(host)->open_bytes += sizeof *cursor + cursor->size;
    while (
        cursors_of(host)->used.count > USED_MAX || cursors_of(host)->open_bytes > OPEN_BYTES_MAX) {
        /* NOLINTNEXTLINE(clang-analyzer-unix.Malloc): cursor_free() unlinks the cursor before it frees it */
        cursor_free(host, LIST_HEAD_OF(list, struct cursor, by_use));
    }
}

static struct cursor *cursor_of(struct op_host *host, uint64_t id)
{
    return CONTAINER_OR_NULL(table_find(&cursors_of(host)->by_id, id), struct cursor, by_id);
}

/* Finds a cursor and makes it the newest; NULL: there is none. */
static struct cursor *cursor_use(struct op_host *host, uint64_t id)
{
    struct cursor *cursor = cursor_of(host, id);
    if (cursor == NULL) return NULL;
    enlist(host, cursor, cursor->is_shared ? &cursors_of(host)->open : &cursors_of(host)->used);
    return cursor;
}

/* Takes a cursor that is not in the table yet. False: no memory, and it is freed. */
static bool cursor_add(struct op_host *host, struct cursor *cursor, uint64_t id)
{
    if (cursor == NULL || !table_insert(&cursors_of(host)->by_id, &cursor->by_id, id)) {
        free(cursor);
        return false;
    }
    enlist(host, cursor, &cursors_of(host)->open);
    return true;
}

uint64_t cursor_keep(struct op_host *host, uint16_t bucket, const struct node_position *position)
{
    ASSERT(position->key_size <= KEY_SIZE_MAX && !in_read_phase());
    size_t size = PLACE_HEAD + (size_t)position->key_size;
    struct cursor *cursor = calloc(1, sizeof *cursor + size);
    if (cursor == NULL) return 0;
    cursor->size = size;
    store_u16(cursor->place, bucket);
    store_u16(cursor->place + 2, position->range);
    store_u32(cursor->place + 4, node_bucket_switched(host->node, bucket));
    memcpy(cursor->place + PLACE_HEAD, position->key, position->key_size);
    uint64_t hash = hash64(op_hash_seed(host), bytes_of(cursor->place, size)), id;
    uint64_t first = node_number(host->node) % NODE_MEMBERS_MAX * CURSORS_PER_NODE + 1;
    struct cursor *other;
    do { /* the number of another place is passed over */
        id = first + hash++ % CURSORS_PER_NODE;
        other = cursor_of(host, id);
    } while (
        other != NULL && (other->size != size || memcmp(other->place, cursor->place, size) != 0));
    if (other == NULL) return cursor_add(host, cursor, id) ? id : 0;
    free(cursor);
    other->is_shared = is_open(host, other);
    enlist(host, other, &cursors_of(host)->open);
    return id;
}

bool cursor_find(
    struct op_host *host, uint16_t bucket, uint64_t id, struct node_position *position_out)
{
    ASSERT(!in_read_phase());
    struct cursor *cursor = cursor_use(host, id);
    if (cursor != NULL && cursor->size == 0) {
        cursor_free(host, cursor); /* the next command with this cursor asks again */
        return false;
    }
    if (cursor == NULL || load_u16(cursor->place) != bucket) return false;
    position_out->range = position_out->key_size = 0;
    if (load_u32(cursor->place + 4) != node_bucket_switched(host->node, bucket)) return true;
    position_out->range = load_u16(cursor->place + 2);
    position_out->key_size = (uint16_t)(cursor->size - PLACE_HEAD);
    memcpy(position_out->key, cursor->place + PLACE_HEAD, position_out->key_size);
    return true;
}

/* ---- cursors of other nodes ---- */

static void tell(struct op_host *host, uint16_t to, uint8_t kind, uint64_t id, struct bytes place)
{
    uint8_t head[MESSAGE_HEAD] = {CURSOR_WORD, kind};
    store_u64(head + 2, id);
    node_tell(host->node, to, bytes_of(head, sizeof head), place);
}

/* The other node that has given out the cursor; 0: none that can be asked. */
static uint16_t issuer_of(const struct node *node, uint64_t id)
{
    if (id == 0 || node_level(node) < LEVEL_ANY_NODE) return 0;
    for (uint64_t number = (id - 1) / CURSORS_PER_NODE; number <= node_joined(node);
        number += NODE_MEMBERS_MAX) {
        if (number != 0 && number != node_number(node) && node_reaches(node, (uint16_t)number))
            return (uint16_t)number;
    }
    return 0;
}

bool call_awaits_cursor(const struct call *call)
{
    struct op_host *host = call->host;
    uint64_t id;
    if (call->command->kind != KIND_SCAN) return false;
    struct bytes argument = call->argv[call->command->only_key + 1];
    uint16_t issuer = bytes_decimal(argument, CURSOR_ID_MAX, &id) ? issuer_of(host->node, id) : 0;
    if (issuer == 0) return false;
    uint64_t now_ns = host->turn_ns(host->ctx);
    struct cursor *cursor = cursor_use(host, id);
    if (cursor == NULL) {
        cursor = calloc(1, sizeof *cursor);
        if (!cursor_add(host, cursor, id)) return false;
        cursor->ask_until_ns = now_ns + ASK_FOR_NS;
    }
    if (now_ns >= cursor->ask_until_ns) return false;
    if (now_ns >= cursor->ask_ns) {
        cursor->ask_ns = now_ns + ASK_AGAIN_NS;
        tell(host, issuer, CURSOR_ASK, id, bytes_of("", 0));
    }
    return true;
}

static void cursor_told(struct op_host *host, uint16_t from, struct bytes message)
{
    if (message.size < MESSAGE_HEAD) return;
    uint64_t id = load_u64(message.at + 2);
    struct bytes place = bytes_skip(message, MESSAGE_HEAD);
    struct cursor *cursor = cursor_use(host, id);
    if (message.at[1] == CURSOR_ASK) {
        tell(host, from, CURSOR_PLACE, id,
            cursor == NULL ? bytes_of("", 0) : bytes_of(cursor->place, cursor->size));
        return;
    }
    if (message.at[1] != CURSOR_PLACE || cursor == NULL || cursor->size > 0) return;
    cursor->ask_until_ns = 0;
    host->wake(host->ctx);
    if (place.size < PLACE_HEAD || place.size > PLACE_HEAD + KEY_SIZE_MAX) return;
    struct cursor *copy = calloc(1, sizeof *copy + place.size);
    if (copy == NULL) return;
    copy->size = place.size;
    memcpy(copy->place, place.at, place.size);
    cursor_free(host, cursor);
    (void)cursor_add(host, copy, id);
}

static void cursors_close(struct op_host *host)
{
    LIST_EACH (&cursors_of(host)->open, struct cursor, by_use, cursor)
        cursor_free(host, cursor);
    LIST_EACH (&cursors_of(host)->used, struct cursor, by_use, cursor)
        cursor_free(host, cursor);
    table_deinit(&cursors_of(host)->by_id);
}

struct module cursor_module = {.close = cursors_close,
    .message = cursor_told,
    .message_first = CURSOR_WORD,
    .message_last = CURSOR_WORD,
    .state_size = sizeof(struct cursors)};

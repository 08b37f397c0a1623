#include <stdlib.h>

#include "cluster/node/node_internal.h"

/* Receipts: by them a write that is sent again runs once (docs/decisions/0058-writes-are-sent-again.md).
 *
 * Where a request starts it takes a number that no other request of this node to that range has at the time, as the
 * slots of NFSv4.1 are taken. Under that number the range keeps one record, which says which request was the last to
 * run, and its reply. It is written in the entry that has the request's effects, so both are there or neither.
 *
 * Requests of one number rise, by the origin's start and then by their ids. So a record refuses all older ones, too,
 * and is only ever overwritten: no clock decides whether something runs twice. A long reply is a record of its own,
 * which expires.
 *
 *   u16 origin | u16 number           -> u64 id | u32 start | u8 1 if the reply follows, else 0 | reply
 *   u16 origin | u16 number | u8 0    -> the same, with a long reply
 */

enum {
    KEY_SIZE = 4,
    HEAD_SIZE = 13,
    SHORT_MAX = 512, /* bytes of a reply that stays */
    LONG_KEPT_MS = 10 * 60 * 1000,
};
static_assert(EFFECT_HEADER + KEY_SIZE + HEAD_SIZE + SHORT_MAX + 7 + TXN_PART_HEAD <= RECEIPT_ROOM,
    "one fits behind whatever a transaction has");

/* ---- where a request starts ---- */

struct receipt_numbers {
    ARRAY(uint16_t) free; /* with room for all; the last to come back is next, so few are in use */
    uint16_t count; /* there have been */
};

uint16_t receipt_take(struct node *node, uint16_t range, bool is_newest)
{
    struct node_requests *requests = &node->requests;
    if (node_level(node) < LEVEL_PROGRAMS) return 0;
    if (requests->receipts == NULL)
        requests->receipts = calloc(node->host.group_slots, sizeof *requests->receipts);
    if (requests->receipts == NULL) return 0;
    struct receipt_numbers *numbers = &requests->receipts[range];
    if (is_newest && numbers->free.count > 0) return numbers->free.at[--numbers->free.count];
    if (numbers->count == UINT16_MAX || !ARRAY_ROOM(&numbers->free, numbers->count + 1u)) return 0;
    return ++numbers->count;
}

void receipt_give_back(struct node *node, uint16_t range, uint16_t number)
{
    struct receipt_numbers *numbers = &node->requests.receipts[range];
    ASSERT(number > 0 && number <= numbers->count && numbers->free.count < numbers->count);
    numbers->free.at[numbers->free.count++] = number;
}

void receipts_free(struct node *node)
{
    for (uint32_t i = 0; node->requests.receipts != NULL && i < node->host.group_slots; i++)
        free(node->requests.receipts[i].free.at);
    free(node->requests.receipts);
}

/* ---- where it is evaluated ---- */

static struct bytes key_of(
    const struct node_receipt *receipt, bool is_long, uint8_t at[KEY_SIZE + 1])
{
    store_u16_be(at, receipt->origin);
    store_u16_be(at + 2, receipt->number);
    at[KEY_SIZE] = 0;
    return bytes_of(at, (size_t)KEY_SIZE + is_long);
}

static enum err get(struct node *node, const struct node_execution *execution, bool is_long,
    struct bytes *record_out)
{
    uint8_t key[KEY_SIZE + 1];
    struct value value;
    TRY(node_get_in(node, NODE_PENDING, execution->range, RECEIPT_BUCKET,
        key_of(&execution->receipt, is_long, key), &value));
    *record_out = value.bytes;
    return value.bytes.size < HEAD_SIZE ? ERR_CORRUPT : OK;
}

/* Below 0: the record is of an earlier request; above: of a later one. */
static int compare(struct bytes record, const struct node_receipt *receipt)
{
    uint64_t id = load_u64(record.at);
    uint32_t start = load_u32(record.at + 8);
    if (start != receipt->start) return start < receipt->start ? -1 : 1;
    return (id > receipt->id) - (id < receipt->id);
}

enum receipt_verdict receipt_judge(struct node *node, struct node_execution *execution)
{
    const struct node_receipt *receipt = &execution->receipt;
    struct bytes record;
    enum err err = get(node, execution, false, &record);
    if (err == ERR_NOT_FOUND) return RECEIPT_NEW;
    if (err != OK) return RECEIPT_UNKNOWN;
    int order = compare(record, receipt);
    if (order != 0) return order < 0 ? RECEIPT_NEW : RECEIPT_UNKNOWN;
    if (record.at[HEAD_SIZE - 1] == 0 &&
        (get(node, execution, true, &record) != OK || compare(record, receipt) != 0))
        return RECEIPT_UNKNOWN;
    struct bytes reply = bytes_skip(record, HEAD_SIZE);
    if (reply.size > 0 && buffer_append(execution->reply, reply.at, reply.size) != OK)
        return RECEIPT_UNKNOWN;
    /* its entry may be one that is only proposed */
    execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    return RECEIPT_REPEATED;
}

/* `reply` NULL: without one. False: no room. */
static bool put(struct node *node, const struct node_execution *execution, bool is_long,
    const struct bytes *reply)
{
    uint8_t key[KEY_SIZE + 1];
    size_t size = reply == NULL ? 0 : reply->size;
    uint8_t *at = node_put_in(node, execution->range, RECEIPT_BUCKET,
        key_of(&execution->receipt, is_long, key), HEAD_SIZE + size,
        is_long ? node->now_ms + LONG_KEPT_MS : 0);
    if (at == NULL) return false;
    store_u64(at, execution->receipt.id);
    store_u32(at + 8, execution->receipt.start);
    at[HEAD_SIZE - 1] = reply != NULL;
    if (size > 0) memcpy(at + HEAD_SIZE, reply->at, size);
    return true;
}

void receipt_write(struct node *node, struct node_execution *execution)
{
    struct bytes reply = buffer_view(execution->reply);
    bool whole = !execution->reply->failed, is_long = reply.size > SHORT_MAX;
    ASSERT(node->txn.spare == RECEIPT_ROOM && !execution->remembered);
    /* without room for a long reply the write goes on: only a repeat would miss it */
    if (whole && is_long && reply.size <= VALUE_SIZE_MAX - HEAD_SIZE &&
        txn_can_grow(node, reply.size))
        (void)put(node, execution, true, &reply);
    node->txn.spare = 0;
    if (!put(node, execution, false, whole && !is_long ? &reply : NULL)) {
        host_fail(
            &node->host, "no memory for a deduplication record"); /* so nothing is committed */
    }
    execution->remembered = true;
}

void node_remember(struct node *node, struct node_execution *execution)
{
    if (execution->receipt.number != 0 && (node_txn_effects(node) > 0 || execution->publishes))
        receipt_write(node, execution);
    /* the commit makes two more copies of what was written */
    if (execution->may_free_body && execution->long_body != NULL)
        buffer_deinit(execution->long_body);
}

#include "modules/leaderless/gossip/record.h"

#include "base/check.h"
#include "modules/leaderless/gossip/items_internal.h"

/* The register stands first, in a header of fixed size with the value behind it: most records are no more than that,
 * and are merged by a look at two stamps. */

enum { RECORD_VERSION = 1, FLAG_GONE = 1 };
enum {
    AT_FLAGS = 1,
    AT_STAMP = 2,
    AT_EXPIRES = AT_STAMP + STAMP_SIZE,
    AT_VALUE_SIZE = AT_EXPIRES + 8,
    HEADER_SIZE = AT_VALUE_SIZE + 4,
};

/* ---- stamps ---- */

int stamp_compare(const struct stamp *a, const struct stamp *b)
{
    if (a->time != b->time) return a->time < b->time ? -1 : 1;
    if (a->node != b->node) return a->node < b->node ? -1 : 1;
    return (a->start > b->start) - (a->start < b->start);
}

uint8_t *put_stamp(uint8_t *to, const struct stamp *stamp)
{
    store_u16(to, stamp->node);
    store_u64(to + 2, stamp->time);
    store_u32(to + 10, stamp->start);
    return to + STAMP_SIZE;
}

struct stamp load_stamp(const uint8_t *at)
{
    return (struct stamp){
        .node = load_u16(at), .time = load_u64(at + 2), .start = load_u32(at + 10)};
}

static bool is_written(const struct record *record)
{
    return stamp_compare(&record->stamp, &(struct stamp){0}) != 0;
}

/* ---- the stored form ---- */

/* The register, and where the items are; false: there is no sound register. */
static bool open_record(struct bytes stored, struct record *record)
{
    *record = (struct record){0};
    if (stored.size == 0) return true;
    if (stored.size < HEADER_SIZE || stored.at[0] != RECORD_VERSION) return false;
    if (stored.at[AT_FLAGS] > FLAG_GONE) return false;
    size_t value_size = load_u32(stored.at + AT_VALUE_SIZE);
    size_t rest = stored.size - HEADER_SIZE;
    if (value_size > rest) return false;
    record->stamp = load_stamp(stored.at + AT_STAMP);
    record->gone = stored.at[AT_FLAGS] == FLAG_GONE;
    record->expires_ms = (int64_t)load_u64(stored.at + AT_EXPIRES);
    record->value = bytes_of(stored.at + HEADER_SIZE, value_size);
    record->items = bytes_of(stored.at + HEADER_SIZE + value_size, rest - value_size);
    if (is_written(record) && !record->gone) return true;
    /* there is one form of nothing */
    return value_size == 0 && record->expires_ms == 0 &&
        (is_written(record) || (!record->gone && record->items.size > 0));
}

static enum err open_sound(struct bytes stored, struct record *record, struct items *items)
{
    if (!open_record(stored, record) || !items_open(record->items, items)) return ERR_CORRUPT;
    return record->items.size == 0 || items_sound(items) ? OK : ERR_CORRUPT;
}

enum err record_get(struct bytes stored, struct record *record_out)
{
    struct record record;
    struct items items;
    TRY(open_sound(stored, &record, &items));
    *record_out = record;
    return OK;
}

uint8_t *record_begin(struct buffer *out, const struct record *record, size_t size)
{
    struct bytes value = record->gone ? (struct bytes){0} : record->value;
    uint8_t *to = buffer_reserve(out, HEADER_SIZE + value.size + size);
    if (to == NULL) return NULL;
    to[0] = RECORD_VERSION;
    to[AT_FLAGS] = record->gone ? FLAG_GONE : 0;
    put_stamp(to + AT_STAMP, &record->stamp);
    store_u64(to + AT_EXPIRES, record->gone ? 0 : (uint64_t)record->expires_ms);
    store_u32(to + AT_VALUE_SIZE, (uint32_t)value.size);
    return bytes_put(to + HEADER_SIZE, value);
}

void record_end(struct buffer *out, const uint8_t *end)
{
    buffer_wrote(out, (size_t)(end - (out->at + out->size)));
}

/* ---- merging ---- */

/* Stamps differ if all goes well. Whatever a peer sends, the order must not depend on who asks. */
static int compare_registers(const struct record *a, const struct record *b)
{
    int order = stamp_compare(&a->stamp, &b->stamp);
    if (order != 0) return order;
    if (a->gone != b->gone) return a->gone ? 1 : -1;
    if (a->expires_ms != b->expires_ms) return a->expires_ms < b->expires_ms ? -1 : 1;
    return bytes_compare(a->value, b->value);
}

enum err record_merge(struct bytes a, struct bytes b, struct buffer *out)
{
    struct record one, two;
    struct items items, others;
    TRY(open_sound(a, &one, &items));
    TRY(open_sound(b, &two, &others));
    bool newer = compare_registers(&one, &two) < 0;
    if (two.items.size == 0 && !newer) return OK;
    uint8_t *to = record_begin(out, newer ? &two : &one, one.items.size + two.items.size);
    if (to == NULL) return ERR_NOMEM;
    uint8_t *end = items_merge(to, &items, &others);
    if (newer || !bytes_equal(bytes_of(to, (size_t)(end - to)), one.items)) record_end(out, end);
    return OK;
}

/* ---- what it shows ---- */

static enum record_type type_of(
    const struct record *record, const struct items *items, int64_t now_ms)
{
    bool lives = record->expires_ms == 0 || record->expires_ms > now_ms;
    if (is_written(record) && !record->gone && lives) return RECORD_VALUE;
    if (cells_show(items->cells)) return RECORD_COUNTER;
    return items->members.size > 0 ? RECORD_SET : RECORD_NOTHING;
}

struct items items_of(struct bytes stored, struct record *record_out)
{
    struct items items;
    if (!open_record(stored, record_out) || !items_open(record_out->items, &items)) {
        *record_out = (struct record){0};
        items = (struct items){0};
    }
    return items;
}

enum record_type record_type(struct bytes stored, int64_t now_ms)
{
    struct record record;
    struct items items = items_of(stored, &record);
    return type_of(&record, &items, now_ms);
}

bool record_has_part(struct bytes stored, uint16_t node)
{
    struct record record;
    struct items items = items_of(stored, &record);
    return rows_find(items.cells, CELL_SIZE, node) != NULL ||
        rows_find(items.heard, STAMP_SIZE, node) != NULL;
}

struct stamp record_newest(struct bytes stored)
{
    struct record record;
    struct items items = items_of(stored, &record);
    return items_newest(&items, record.stamp);
}

/* ---- changes ---- */

static enum err begin(struct bytes stored, const struct stamp *stamp, struct change *change)
{
    ASSERT(stamp->node > 0);
    change->items = items_of(stored, &change->record);
    struct stamp newest = items_newest(&change->items, change->record.stamp);
    change->stamp = *stamp;
    if (stamp->time > newest.time) return OK;
    if (newest.time == UINT64_MAX) return ERR_FULL;
    change->stamp.time = newest.time + 1;
    return OK;
}

enum err change_begin(struct bytes stored, int64_t now_ms, enum record_type type,
    const struct stamp *stamp, struct change *change_out)
{
    TRY(begin(stored, stamp, change_out));
    enum record_type shown = type_of(&change_out->record, &change_out->items, now_ms);
    return shown == RECORD_NOTHING || shown == type ? OK : ERR_INVALID;
}

/* The register in the place of all that is seen. */
static enum err replace(
    struct bytes stored, const struct stamp *stamp, struct record *record, struct buffer *out)
{
    struct change change;
    TRY(begin(stored, stamp, &change));
    record->stamp = change.stamp;
    uint8_t *to = record_begin(out, record, change.record.items.size);
    if (to == NULL) return ERR_NOMEM;
    record_end(out, items_clear(to, &change.items, UINT64_MAX));
    return OK;
}

enum err record_write(struct bytes stored, const struct stamp *stamp, struct bytes value,
    int64_t expires_ms, struct buffer *out)
{
    struct record record = {.value = value, .expires_ms = expires_ms};
    return replace(stored, stamp, &record, out);
}

enum err record_clear(struct bytes stored, const struct stamp *stamp, struct buffer *out)
{
    struct record record = {.gone = true};
    return replace(stored, stamp, &record, out);
}

enum err record_flush(struct bytes stored, uint64_t time, struct buffer *out)
{
    struct record record;
    struct items items = items_of(stored, &record);
    bool deletes = is_written(&record) && !record.gone && record.stamp.time <= time;
    if (!deletes && record.items.size == 0) return OK;
    record.gone = record.gone || deletes;
    uint8_t *to = record_begin(out, &record, record.items.size);
    if (to == NULL) return ERR_NOMEM;
    uint8_t *end = items_clear(to, &items, time);
    if (deletes || !bytes_equal(bytes_of(to, (size_t)(end - to)), record.items))
        record_end(out, end);
    return OK;
}

static bool has_expired(const struct record *record, int64_t now_ms)
{
    return record->expires_ms != 0 && record->expires_ms <= now_ms;
}

bool record_has_expired(struct bytes stored, int64_t now_ms)
{
    struct record record;
    (void)items_of(stored, &record);
    return has_expired(&record, now_ms);
}

enum err record_trim(struct bytes stored, int64_t now_ms, struct buffer *out)
{
    struct record record;
    struct items items = items_of(stored, &record);
    bool shows = type_of(&record, &items, now_ms) == RECORD_VALUE;
    record.gone = record.gone || has_expired(&record, now_ms);
    uint8_t *to = record_begin(out, &record, record.items.size);
    if (to == NULL) return ERR_NOMEM;
    record_end(out, shows ? items_clear(to, &items, UINT64_MAX) : bytes_put(to, record.items));
    return OK;
}

enum err record_carry(struct bytes stored, const struct stamp *stamp, struct buffer *out)
{
    struct record record, carried = {0};
    struct items items;
    TRY(open_sound(stored, &record, &items));
    if (is_written(&record) && !record.gone) {
        carried = record;
        carried.stamp = *stamp;
    }
    bool more = cells_show(items.cells) || items.members.size > 0;
    if (!more && !is_written(&carried)) return OK;
    uint8_t *to = record_begin(out, &carried, record.items.size + ITEMS_MORE);
    if (to == NULL) return ERR_NOMEM;
    if (more) to = members_carry(cells_carry(to, items.cells, stamp), items.members, stamp);
    record_end(out, to);
    return OK;
}

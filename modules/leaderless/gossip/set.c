#include "modules/leaderless/gossip/items_internal.h"

/* Each member has the stamps of the additions that nobody has removed, its dots: mostly one, and more if nodes have
 * added it at the same time. The set has the newest stamp that it has heard of each node. A dot that one side does not
 * have has been removed there if that side has heard of its node up to then; if not, it is new. So what is removed
 * leaves nothing behind (Bieniusa and others 2012), and what is added unseen stays. */

enum { DOT_SIZE = 10, NAME_SIZE_SIZE = 4 };

struct member {
    struct bytes name;
    struct rows dots;
};

/* Takes it from the front; false: there is none, or it is cut. */
static bool member_next(struct bytes *rest, struct member *member_out)
{
    struct codec_reader reader = {.rest = *rest};
    member_out->name = codec_get_text(&reader);
    member_out->dots = rows_get(&reader, DOT_SIZE);
    if (!reader.failed) *rest = reader.rest;
    return !reader.failed;
}

static uint8_t *put_name(uint8_t *to, struct bytes name)
{
    store_u32(to, (uint32_t)name.size);
    return bytes_put(to + NAME_SIZE_SIZE, name);
}

/* The set has heard of this node up to: */
static uint64_t heard_time(struct rows heard, uint16_t node)
{
    const uint8_t *row = rows_find(heard, STAMP_SIZE, node);
    return row == NULL ? 0 : row_time(row);
}

static bool dots_sound(struct rows dots, struct rows heard)
{
    if (dots.count == 0 || !rows_sound(dots, DOT_SIZE)) return false;
    for (size_t i = 0; i < dots.count; i++) {
        const uint8_t *dot = dots.at + i * DOT_SIZE;
        if (row_time(dot) > heard_time(heard, row_node(dot))) return false;
    }
    return true;
}

bool members_sound(const struct items *items)
{
    if (!rows_sound(items->heard, STAMP_SIZE)) return false;
    struct bytes rest = items->members;
    struct member last, member;
    for (bool first = true; member_next(&rest, &member); first = false) {
        if (!first && bytes_compare(last.name, member.name) >= 0) return false;
        if (!dots_sound(member.dots, items->heard)) return false;
        last = member;
    }
    return rest.size == 0;
}

/* ---- merging ---- */

static uint8_t *merge_heard(
    const void *ctx, uint8_t *to, const uint8_t *row_a, const uint8_t *row_b)
{
    (void)ctx;
    if (row_a == NULL) return bytes_put(to, bytes_of(row_b, STAMP_SIZE));
    if (row_b == NULL) return bytes_put(to, bytes_of(row_a, STAMP_SIZE));
    struct stamp a = load_stamp(row_a), b = load_stamp(row_b);
    return put_stamp(to, stamp_compare(&a, &b) >= 0 ? &a : &b);
}

uint8_t *heard_merge(uint8_t *to, struct rows a, struct rows b)
{
    return rows_merge(to, a, b, STAMP_SIZE, merge_heard, NULL);
}

struct both_heard {
    struct rows a, b;
};

static uint8_t *merge_dot(const void *ctx, uint8_t *to, const uint8_t *dot_a, const uint8_t *dot_b)
{
    const struct both_heard *heard = ctx;
    struct bytes a = bytes_of(dot_a, DOT_SIZE), b = bytes_of(dot_b, DOT_SIZE);
    if (dot_a != NULL && dot_b != NULL && bytes_equal(a, b)) return bytes_put(to, a);
    if (dot_a != NULL && row_time(dot_a) > heard_time(heard->b, row_node(dot_a)))
        to = bytes_put(to, a);
    if (dot_b != NULL && row_time(dot_b) > heard_time(heard->a, row_node(dot_b)))
        to = bytes_put(to, b);
    return to;
}

uint8_t *members_merge(uint8_t *to, const struct items *a, const struct items *b)
{
    struct both_heard heard = {.a = a->heard, .b = b->heard};
    struct bytes rest_a = a->members, rest_b = b->members;
    struct member next_a = {0}, next_b = {0};
    bool more_a = member_next(&rest_a, &next_a), more_b = member_next(&rest_b, &next_b);
    while (more_a || more_b) {
        int order = !more_a ? 1 : !more_b ? -1 : bytes_compare(next_a.name, next_b.name);
        struct rows dots_a = order <= 0 ? next_a.dots : (struct rows){0};
        struct rows dots_b = order >= 0 ? next_b.dots : (struct rows){0};
        uint8_t *dots = put_name(to, order <= 0 ? next_a.name : next_b.name);
        uint8_t *end = rows_merge(dots, dots_a, dots_b, DOT_SIZE, merge_dot, &heard);
        if (load_u16(dots) > 0) to = end;
        if (order <= 0) more_a = member_next(&rest_a, &next_a);
        if (order >= 0) more_b = member_next(&rest_b, &next_b);
    }
    return to;
}

static uint8_t *clear_dot(const void *ctx, uint8_t *to, const uint8_t *dot, const uint8_t *none)
{
    const uint64_t *time = ctx;
    (void)none;
    return row_time(dot) > *time ? bytes_put(to, bytes_of(dot, DOT_SIZE)) : to;
}

uint8_t *members_clear(uint8_t *to, struct bytes members, uint64_t time)
{
    struct member member;
    while (member_next(&members, &member)) {
        uint8_t *dots = put_name(to, member.name);
        uint8_t *end = rows_merge(dots, member.dots, (struct rows){0}, DOT_SIZE, clear_dot, &time);
        if (load_u16(dots) > 0) to = end;
    }
    return to;
}

/* ---- what clients do ---- */

/* Whether the member is there, and what stands before it and behind it, or where it belongs. */
static bool find(
    struct bytes members, struct bytes name, struct bytes *before, struct bytes *behind)
{
    struct bytes rest = members;
    struct member member;
    int order = -1;
    do {
        *behind = rest;
    } while (member_next(&rest, &member) && (order = bytes_compare(member.name, name)) < 0);
    *before = bytes_of(members.at, members.size - behind->size);
    if (order == 0) *behind = rest;
    return order == 0;
}

static uint8_t *put_added(uint8_t *to, struct bytes name, const struct stamp *stamp)
{
    uint8_t dot[STAMP_SIZE];
    put_stamp(dot, stamp); /* a dot is its beginning */
    return rows_put(put_name(to, name), (struct rows){.at = dot, .count = 1}, DOT_SIZE);
}

uint8_t *members_carry(uint8_t *to, struct bytes members, const struct stamp *stamp)
{
    uint8_t row[STAMP_SIZE];
    struct member member;
    put_stamp(row, stamp);
    to = rows_put(to, (struct rows){.at = row, .count = members.size > 0}, STAMP_SIZE);
    while (member_next(&members, &member))
        to = put_added(to, member.name, stamp);
    return to;
}

/* The items with this change heard of; their members follow. */
static uint8_t *put_heard(uint8_t *to, const struct change *change)
{
    uint8_t stamp[STAMP_SIZE];
    put_stamp(stamp, &change->stamp);
    to = rows_put(to, change->items.cells, CELL_SIZE);
    return heard_merge(to, change->items.heard, (struct rows){.at = stamp, .count = 1});
}

enum err set_change(struct bytes stored, int64_t now_ms, const struct stamp *stamp,
    enum set_change kind, struct bytes member, bool *changed_out, struct buffer *out)
{
    struct change change;
    TRY(change_begin(stored, now_ms, RECORD_SET, stamp, &change));
    struct bytes before, behind;
    bool had = find(change.items.members, member, &before, &behind);
    if (!had && kind == SET_REMOVES) {
        *changed_out = false;
        return buffer_append(out, stored.at, stored.size);
    }
    if (!had && stored.size + member.size + ITEMS_MORE > RECORD_MAX) return ERR_FULL;
    uint8_t *to =
        record_begin(out, &change.record, change.record.items.size + member.size + ITEMS_MORE);
    if (to == NULL) return ERR_NOMEM;
    to = bytes_put(put_heard(to, &change), before);
    if (kind == SET_ADDS) to = put_added(to, member, &change.stamp);
    record_end(out, bytes_put(to, behind));
    *changed_out = !had || kind == SET_REMOVES;
    return OK;
}

struct bytes set_members(struct bytes stored)
{
    struct record record;
    return items_of(stored, &record).members;
}

bool set_next(struct bytes *members, struct bytes *member_out)
{
    struct member member;
    if (!member_next(members, &member)) return false;
    *member_out = member.name;
    return true;
}

bool set_has(struct bytes stored, struct bytes member)
{
    struct bytes before, behind;
    return find(set_members(stored), member, &before, &behind);
}

uint64_t set_count(struct bytes stored)
{
    struct bytes rest = set_members(stored);
    struct member member;
    uint64_t count = 0;
    while (member_next(&rest, &member))
        count++;
    return count;
}

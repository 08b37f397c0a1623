#include "commands/families.h"
#include "exec/call/collections.h"
#include "exec/call/refuse.h"
#include "exec/call/score.h"
#include "resp/glob.h"

/* HSCAN, SSCAN and ZSCAN.
 *
 * A small collection, or a hash that has kept its order, is answered whole. Any other is walked in the order of its
 * members, so one that is there from the first call to the last is met, whatever is written meanwhile. The cursor
 * stands for a place that the host remembers: the shortest beginning of the next member that is above the last one. A
 * cursor that no node knows any more begins anew, since members may be met twice. */

enum {
    PAGE_COUNT_MAX = 8192, /* whatever COUNT says: that is a hint */
    PAGE_BYTES = 1 << 20,
    WHOLE_COUNT = 128, /* so many are one page in Redis, too */
    MATCHING_PER_STEP = 16,
};

struct scan {
    struct bytes pattern;
    int64_t count;
    bool members_only;
    bool has_pages; /* a later call can go on from a member */
};

struct match {
    struct element element;
    struct match *next;
};

struct scan_page {
    struct match *first;
    uint64_t count;
    uint64_t cursor;
};

static bool parse_option(struct call *call, uint8_t type, uint32_t *at, struct scan *scan)
{
    struct bytes option = call->argv[*at];
    bool no_values = argument_is(option, "novalues"), more = *at + 1 < call->argc;
    if (no_values || argument_is(option, "noscores")) {
        scan->members_only = true;
        if (type == (no_values ? TYPE_HASH : TYPE_ZSET)) return true;
        return reply_error(call, "%s option can only be used in %s",
            no_values ? "NOVALUES" : "NOSCORES", no_values ? "HSCAN" : "ZSCAN");
    }
    if (more && argument_is(option, "match")) {
        scan->pattern = call->argv[++*at];
        return true;
    }
    if (more && argument_is(option, "count")) {
        if (!integer_argument(call, call->argv[++*at], &scan->count)) return false;
        if (scan->count > 0) return true;
    }
    return refuse_syntax(call);
}

/* These cursors are kept under the bucket of the parts, so that none is taken for one of SCAN. */
static uint16_t cursor_bucket(const struct call *call)
{
    return (uint16_t)(NODE_PART_BUCKETS + call->bucket);
}

/* The shortest place that is above one member and not above the next. */
static struct bytes place_between(struct bytes last, struct bytes next)
{
    size_t same = 0;
    while (same < last.size && same + 1 < next.size && last.at[same] == next.at[same])
        same++;
    return bytes_of(next.at, same + 1);
}

/* Takes what matches from the walk that was begun. False: an error is answered, or will be. */
static bool fill_page(struct call *call, struct collection *collection, const struct scan *scan,
    struct scan_page *page)
{
    struct work *work = call_work(call);
    struct match **end = &page->first;
    struct element element;
    struct bytes last = {0};
    uint64_t seen = 0, bytes = 0, matching = 0,
             bytes_max = call->host->answer_max(call->host->ctx) / 4;
    if (bytes_max > PAGE_BYTES) bytes_max = PAGE_BYTES;
    for (; collection_next(collection, &element); last = element.member, seen++) {
        bool full = seen >= (uint64_t)scan->count || bytes > bytes_max || matching > GLOB_WORK_MAX;
        if (full && scan->has_pages) {
            struct bytes place = place_between(last, element.member);
            if (place.size <= KEY_SIZE_MAX) {
                struct node_position position = node_position_behind(0, place);
                page->cursor = cursor_keep(call->host, cursor_bucket(call), &position);
                if (page->cursor == 0) reply_no_memory(call);
                return page->cursor != 0;
            }
        }
        uint64_t before = matching;
        bool matches =
            !element.stale && glob_match(scan->pattern, element.member, false, &matching);
        bytes += element.member.size + element.value.size;
        if (!work_spend(work, (matching - before) / MATCHING_PER_STEP)) return false;
        if (!matches) continue;
        if ((*end = work_take(work, sizeof **end)) == NULL) return false;
        **end = (struct match){.element = element};
        end = &(*end)->next;
        page->count++;
    }
    return true;
}

static void reply_page(struct call *call, uint8_t type, bool members_only, struct scan_page page)
{
    char text[SCORE_TEXT_MAX];
    size_t mark = answer_size(&call->answer);
    answer_array(&call->answer, 2);
    answer_decimal(&call->answer, page.cursor);
    answer_array(&call->answer, members_only ? page.count : 2 * page.count);
    for (struct match *at = page.first; at != NULL && !call_too_long(call, mark); at = at->next) {
        answer_bytes(&call->answer, at->element.member);
        if (members_only) continue;
        answer_bytes(&call->answer,
            type == TYPE_HASH ? at->element.value : score_text(at->element.score, text));
    }
}

static void run_collection_scan(struct call *call)
{
    uint8_t type = (uint8_t)call->command->variant;
    struct scan scan = {bytes_of_text("*"), .count = 10, .members_only = type == TYPE_SET};
    struct scan_page page = {0};
    struct node_position position;
    uint64_t cursor;
    if (!bytes_decimal(call->argv[2], UINT64_MAX, &cursor)) {
        reply_error(call, "invalid cursor");
        return;
    }
    struct collection *collection = call_open(call, call->argv[1], type);
    if (collection == NULL) return;
    uint64_t count = collection_count(collection);
    for (uint32_t i = 3; i < call->argc && count > 0; i++) {
        if (!parse_option(call, type, &i, &scan)) return;
    }
    if (scan.count > PAGE_COUNT_MAX || count <= WHOLE_COUNT) scan.count = PAGE_COUNT_MAX;
    if (cursor == 0 || !cursor_find(call->host, cursor_bucket(call), cursor, &position))
        position.key_size = 0;
    scan.has_pages = collection_walk_from(collection, bytes_of(position.key, position.key_size),
        scan.members_only ? WALK_NO_VALUES : 0);
    if (fill_page(call, collection, &scan, &page)) reply_page(call, type, scan.members_only, page);
}

#define PAGE "O(log N + COUNT) for each call"

const struct command commands_collection_scan[] = {
    {"hscan", -3, COMMAND_READ, ONE_KEY(READ), run_collection_scan,
        "key cursor [MATCH pattern] [COUNT count] [NOVALUES]", "2.8.0", PAGE,
        "Incrementally iterate the fields and values of a hash", .kind = KIND_SCAN,
        .variant = TYPE_HASH, .group = "hash"},
    {"sscan", -3, COMMAND_READ, ONE_KEY(READ), run_collection_scan,
        "key cursor [MATCH pattern] [COUNT count]", "2.8.0", PAGE,
        "Incrementally iterate the members of a set", .kind = KIND_SCAN, .variant = TYPE_SET,
        .group = "set"},
    {"zscan", -3, COMMAND_READ, ONE_KEY(READ), run_collection_scan,
        "key cursor [MATCH pattern] [COUNT count] [NOSCORES]", "2.8.0", PAGE,
        "Incrementally iterate the members and scores of a sorted set", .kind = KIND_SCAN,
        .variant = TYPE_ZSET, .group = "sorted-set"},
    {.name = NULL},
};

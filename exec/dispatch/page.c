#include "exec/dispatch/page.h"

#include <stdlib.h>

#include "base/check.h"
#include "exec/call/hooks.h"
#include "exec/call/part_store.h"
#include "exec/call/waiter.h"

/* A node alone walks over its keys. In a cluster each range gives its next entries in order, and they are merged.
 *
 * For a client that may not see all keys, a page is sifted from such pages, one in a turn, until it is full and one
 * more key in sight is known. Stretches in which none can be are jumped over. */

/* What a range has sent: entries in order of keys. */
struct source {
    struct buffer entries;
    struct codec_reader reader;
    struct codec_reader types; /* of the same; none: they are strings */
    struct forward_entry next;
    uint8_t next_type;
    uint32_t left; /* entries behind `next` */
    bool has_next;
    bool more; /* the range has further ones */
};

struct page {
    struct waiter waiter; /* of one that is sifted, as are: */
    struct page *round; /* that is asked for */
    struct buffer types; /* of the entries of its one source */
    uint64_t passed, patience; /* keys out of sight */
    bool over; /* no further round is needed */
    struct page_request request; /* its bytes are: */
    uint8_t prefix[KEY_SIZE_MAX], after[KEY_SIZE_MAX];
    uint32_t range_limit; /* entries one range is asked for */
    struct scatter scatter;
    uint32_t source_count; /* 0: this node is alone */
    struct source sources[]; /* by range - 1 */
};

static struct page *page_of(struct scatter *scatter)
{
    return CONTAINER_OF(scatter, struct page, scatter);
}

void page_free(struct page *page)
{
    if (page == NULL) return;
    waiter_end(&page->waiter);
    page_free(page->round);
    buffer_deinit(&page->types);
    scatter_cancel(&page->scatter);
    for (uint32_t i = 0; i < page->source_count; i++)
        buffer_deinit(&page->sources[i].entries);
    free(page);
}

/* ---- asking ---- */

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    const struct page *page = page_of(slot->scatter);
    const struct page_request *request = &page->request;
    ASSERT(page->range_limit > 0 && page->range_limit <= request->limit);
    forward_put_head(body, FORWARD_PAGE);
    codec_put_u16(body, request->bucket);
    codec_put_u32(body, page->range_limit);
    codec_put_u32(body, request->bytes / 4);
    codec_put_text(body, request->prefix);
    codec_put_text(body, request->after);
    bool behind_empty = request->after.at != NULL && request->after.size == 0;
    /* older versions stop before one of these; they then send values that nobody needs */
    codec_put_u8(body, behind_empty);
    codec_put_u8(body, request->objects);
    codec_put_u8(body, request->keys_only);
}

static void advance(struct source *source)
{
    source->has_next = source->left > 0;
    if (!source->has_next) return;
    source->left--;
    forward_get_entry(&source->reader, &source->next);
    source->next_type = codec_at_end(&source->types) ? TYPE_STRING : codec_get_u8(&source->types);
    if (source->reader.failed) source->has_next = false;
}

static bool take(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct source *source = &page_of(slot->scatter)->sources[slot->range - slot->scatter->first];
    ASSERT(slot->range <= slot->scatter->last && source->entries.size == 0);
    source->more = codec_get_u8(reader) != 0;
    source->left = codec_get_u32(reader);
    if (buffer_append(&source->entries, reader->rest.at, reader->rest.size) != OK)
        reader->failed = true;
    source->reader.rest = buffer_view(&source->entries);
    source->types = source->reader;
    for (uint32_t i = 0; i < source->left && !source->types.failed; i++)
        forward_get_entry(&source->types, &source->next);
    advance(source);
    if (source->reader.failed) reader->failed = true;
    return true;
}

static void done(struct scatter *scatter, const struct answer_failure *failure);

/* Asks the ranges that have the bucket's keys now. False: no memory. */
static bool ask_ranges(struct page *page)
{
    enum { LIMIT_LEAST = 16 };
    const struct page_request *request = &page->request;
    struct range_run run = scatter_ranges(request->host->node, request->bucket);
    for (uint32_t i = 0; i < page->source_count; i++) {
        buffer_deinit(&page->sources[i].entries);
        page->sources[i] = (struct source){0};
    }
    page->source_count = run.last - run.first + 1u;
    /* keys are spread by hash: twice the fair share is nearly always enough for a full page */
    page->range_limit = 2 * request->limit / page->source_count + LIMIT_LEAST;
    if (page->range_limit > request->limit) page->range_limit = request->limit;
    page->scatter = (struct scatter){.host = request->host,
        .first = run.first,
        .last = run.last,
        .mode = mode_of(request->host->node, request->bucket),
        .ask = ask,
        .take = take,
        .done = done};
    return scatter_start(&page->scatter) == OK;
}

static void done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct page *page = page_of(scatter);
    struct answer_failure no_memory = answer_failure_of(ANSWER_FAILED, "out of memory");
    if (!scatter->moved) {
        page->request.done(page->request.ctx, failure);
    } else if (!ask_ranges(page)) {
        page->request.done(page->request.ctx, &no_memory);
    }
}

/* ---- sifting ---- */

static struct sight sight_for(const struct page_request *request)
{
    const struct command *command = command_find(bytes_of_text(request->permitted_as));
    return sight_of(request->client, command, request->bucket);
}

static void go_behind(struct page *page, struct bytes key)
{
    if (key.size > 0) memcpy(page->after, key.at, key.size);
    page->request.after = bytes_of(page->after, key.size);
}

/* Goes on shortly before `start`, if that is ahead. */
static bool jump_before(struct page *page, struct bytes start)
{
    enum { HIGH_BYTES = 8 };
    uint8_t at[KEY_SIZE_MAX];
    size_t size = start.size < sizeof at - HIGH_BYTES ? start.size : sizeof at - HIGH_BYTES;
    if (size == 0) return false;
    memcpy(at, start.at, size);
    if (at[size - 1]-- == 0) {
        size--;
    } else {
        memset(at + size, UINT8_MAX, HIGH_BYTES);
        size += HIGH_BYTES;
    }
    if (bytes_compare(bytes_of(at, size), page->request.after) <= 0) return false;
    go_behind(page, bytes_of(at, size));
    return true;
}

static bool sift(void *ctx, struct bytes key, const struct value *value)
{
    struct page *page = ctx;
    struct source *kept = page->sources;
    struct sight sight = sight_for(&page->request);
    struct bytes start;
    go_behind(page, key);
    if (!exec_hooks.sees_key(&sight, key)) {
        page->passed++;
        page->over = !exec_hooks.sees_keys_after(&sight, key, &start);
        return !page->over && !jump_before(page, start);
    }
    page->over = kept->more = kept->left == page->request.limit ||
        (kept->left > 0 && kept->entries.size + value->bytes.size > page->request.bytes);
    if (page->over) return false;
    struct forward_entry entry = {.key = key,
        .value = value->bytes,
        .version = value->version,
        .expires_ms = value->expires_ms};
    forward_put_entry(&kept->entries, &entry);
    codec_put_u8(&page->types, value_type(value->flags));
    kept->left++;
    return true;
}

static void await_round(struct page *page)
{
    struct op_host *host = page->request.host;
    waiter_sleep(&page->waiter, host->turn_ns(host->ctx), AWAITS_NOTHING);
    host->wake(host->ctx);
}

static void on_round(void *ctx, const struct answer_failure *failure)
{
    struct page *page = ctx;
    struct source *kept = page->sources;
    bool more = false;
    enum err err = failure != NULL ? OK : page_read(page->round, sift, page, &more);
    if (kept->entries.failed || page->types.failed) err = ERR_NOMEM;
    if (failure != NULL || err != OK) {
        struct answer_failure own = answer_failure_of(ANSWER_DAMAGED, err_text(err));
        page->request.done(page->request.ctx, failure != NULL ? failure : &own);
    } else if (more && !page->over && ++page->passed <= page->patience) {
        await_round(page);
    } else {
        kept->more = kept->more || (more && !page->over);
        kept->reader.rest = buffer_view(&kept->entries);
        kept->types.rest = buffer_view(&page->types);
        advance(kept);
        page->request.done(page->request.ctx, NULL);
    }
}

static void on_turn(struct waiter *waiter)
{
    enum { ROUND_MAX = 1000 };
    struct page *page = (struct page *)waiter;
    struct page_request all = page->request;
    uint64_t limit = all.limit + 1 + page->passed;
    bool asked;
    all.client = NULL;
    all.limit = limit < ROUND_MAX ? (uint32_t)limit : ROUND_MAX;
    all.done = on_round;
    all.ctx = page;
    page_free(page->round);
    page->round = page_new(&all, &asked);
    if (page->round == NULL) {
        struct answer_failure failure = answer_failure_of(ANSWER_FAILED, "out of memory");
        on_round(page, &failure);
    } else if (!asked) {
        on_round(page, NULL);
    }
}

static bool is_sifted(const struct page_request *request)
{
    if (request->client == NULL) return false;
    struct sight sight = sight_for(request);
    return !exec_hooks.sees_all_keys(&sight);
}

struct bytes page_passed(const struct page *page)
{
    return page->request.after;
}

/* ---- */

struct page *page_new(const struct page_request *request, bool *asked_out)
{
    static const struct waiter_kind waits = {.wake = on_turn};
    bool sifted = is_sifted(request);
    struct node *node = request->host->node;
    const struct mode *mode = mode_of(node, request->bucket);
    bool walks = node_alone(node) && mode_has(mode, MODE_LEADERS) &&
        !exec_hooks.is_restoring(request->host, 0, request->bucket); /* the ranges refuse */
    uint32_t ranges = sifted ? 1 : (walks ? 0 : node_ranges(node));
    ASSERT(request->prefix.size <= KEY_SIZE_MAX && request->after.size <= KEY_SIZE_MAX);
    struct page *page = calloc(1, sizeof *page + ranges * sizeof page->sources[0]);
    if (page == NULL) return NULL;
    page->request = *request;
    if (request->prefix.size > 0) memcpy(page->prefix, request->prefix.at, request->prefix.size);
    if (request->after.size > 0) memcpy(page->after, request->after.at, request->after.size);
    page->request.prefix.at = page->prefix;
    if (request->after.at != NULL) page->request.after.at = page->after;
    *asked_out = ranges > 0;
    if (ranges == 0) return page;
    page->source_count = ranges;
    if (sifted) {
        page->patience = sight_patience(request->host);
        waiter_add(&page->waiter, &waits, request->host, NULL);
        await_round(page);
        return page;
    }
    if (ask_ranges(page)) return page;
    page_free(page);
    return NULL;
}

/* ---- reading ---- */

struct reading {
    bool (*visit)(void *ctx, struct bytes key, const struct value *value);
    void *ctx;
    bool cut;
    const struct page_request *request;
    struct buffer string;
    size_t paged_bytes;
    enum err err;
};

static bool visit_here(void *ctx, struct bytes key, const struct value *value)
{
    struct reading *reading = ctx;
    struct value shown = *value;
    /* the visitor counts only what it shows */
    reading->cut = reading->paged_bytes > reading->request->bytes;
    if (reading->cut) return false;
    if (reading->request->keys_only) {
        shown.bytes = bytes_of("", 0);
    } else {
        reading->err = paged_string_show(
            reading->request->host, reading->request->bucket, key, &shown, &reading->string);
    }
    if (reading->err != OK) return false;
    if (value->flags == PAGED_STRING) reading->paged_bytes += shown.bytes.size;
    shown.flags = value_shown_type(shown.flags);
    if (shown.flags != TYPE_STRING) shown.bytes.size = 0;
    reading->cut = !reading->visit(reading->ctx, key, &shown);
    return !reading->cut;
}

/* The source with the least key; NULL: there is none, or it is not certain what comes next, because a range's part ends
 * though it has more. */
static struct source *least_of(struct page *page, bool *more_out)
{
    struct source *least = NULL;
    bool certain = true;
    *more_out = false;
    for (uint32_t i = 0; i < page->source_count; i++) {
        struct source *source = &page->sources[i];
        *more_out = *more_out || source->has_next || source->more;
        if (!source->has_next) {
            certain = certain && !source->more;
        } else if (least == NULL || bytes_compare(source->next.key, least->next.key) < 0) {
            least = source;
        }
    }
    return certain ? least : NULL;
}

static enum err merge(struct page *page, struct reading *reading, bool *more_out)
{
    struct source *least;
    for (uint32_t left = page->request.limit; (least = least_of(page, more_out)) != NULL; left--) {
        const struct forward_entry *entry = &least->next;
        struct value value = {.bytes = entry->value,
            .version = entry->version,
            .expires_ms = entry->expires_ms,
            .flags = least->next_type};
        if (left == 0) return OK;
        if (entry->key.size > KEY_SIZE_MAX) return ERR_INVALID;
        if (!reading->visit(reading->ctx, entry->key, &value)) return OK;
        advance(least);
        if (least->reader.failed) return ERR_INVALID;
    }
    return OK;
}

enum err page_read(struct page *page,
    bool (*visit)(void *ctx, struct bytes key, const struct value *value), void *ctx,
    bool *more_out)
{
    const struct page_request *request = &page->request;
    struct reading reading = {.visit = visit, .ctx = ctx, .request = request};
    ASSERT(page->scatter.running == 0);
    if (page->source_count > 0) return merge(page, &reading, more_out);
    uint16_t stored = (uint16_t)(request->bucket + (request->objects ? NODE_HOME_BUCKETS : 0));
    enum err err = (request->keys_only ? node_page_keys : node_page)(request->host->node, 0,
        stored, request->prefix, request->after, request->limit, more_out, visit_here, &reading);
    *more_out = *more_out || reading.cut;
    buffer_deinit(&reading.string);
    return err != OK ? err : reading.err;
}

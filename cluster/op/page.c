#include "cluster/op/page.h"

#include <stdlib.h>

#include "base/check.h"
#include "cluster/op/leaderless.h"

/* A node alone walks over its keys. In a cluster each range gives its next entries in order, and they are merged. */

/* What a range has sent: entries in order of keys. */
struct source {
    struct buffer entries;
    struct forward_reader reader;
    struct forward_reader types; /* of the same; none: they are strings */
    struct forward_entry next;
    uint8_t next_type;
    uint32_t left; /* entries behind `next` */
    bool has_next;
    bool more; /* the range has further ones */
};

struct page {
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
    scatter_cancel(&page->scatter);
    for (uint32_t i = 0; i < page->source_count; i++)
        buffer_deinit(&page->sources[i].entries);
    free(page);
}

/* ---- asking ---- */

static void ask(struct scatter *scatter, struct scatter_slot *slot, struct buffer *body)
{
    const struct page *page = page_of(scatter);
    const struct page_request *request = &page->request;
    (void)slot;
    ASSERT(page->range_limit > 0 && page->range_limit <= request->limit);
    forward_put_head(body, FORWARD_PAGE);
    forward_put_u16(body, request->bucket);
    forward_put_u32(body, page->range_limit);
    forward_put_u32(body, request->bytes / 4);
    forward_put_text(body, request->prefix);
    forward_put_text(body, request->after);
    if (request->after.at != NULL && request->after.size == 0) forward_put_u8(body, 1);
}

static void advance(struct source *source)
{
    source->has_next = source->left > 0;
    if (!source->has_next) return;
    source->left--;
    forward_get_entry(&source->reader, &source->next);
    source->next_type =
        forward_at_end(&source->types) ? TYPE_STRING : forward_get_u8(&source->types);
    if (source->reader.failed) source->has_next = false;
}

static bool take(struct scatter *scatter, struct scatter_slot *slot, struct forward_reader *reader)
{
    struct source *source = &page_of(scatter)->sources[slot->range - scatter->first];
    ASSERT(slot->range <= scatter->last && source->entries.size == 0);
    source->more = forward_get_u8(reader) != 0;
    source->left = forward_get_u32(reader);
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

static void done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct page *page = page_of(scatter);
    page->request.done(page->request.ctx, failure);
}

struct page *page_new(const struct page_request *request, bool *asked_out)
{
    enum { LIMIT_LEAST = 16 };
    struct node *node = request->host->node;
    bool walks = node_alone(node) && !leaderless_concerns(node, request->bucket);
    struct range_run run = scatter_ranges(node, request->bucket);
    uint32_t ranges = walks ? 0 : run.last - run.first + 1u;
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
    /* keys are spread by hash: twice the fair share is nearly always enough for a full page */
    page->range_limit = 2 * request->limit / ranges + LIMIT_LEAST;
    if (page->range_limit > request->limit) page->range_limit = request->limit;
    page->scatter = (struct scatter){.host = request->host,
        .first = run.first,
        .last = run.last,
        .copies = leaderless_merges(node, request->bucket),
        .ask = ask,
        .take = take,
        .done = done};
    if (scatter_start(&page->scatter) == OK) return page;
    page_free(page);
    return NULL;
}

/* ---- reading ---- */

struct reading {
    bool (*visit)(void *ctx, struct bytes key, const struct value *value);
    void *ctx;
    bool cut;
};

static bool visit_here(void *ctx, struct bytes key, const struct value *value)
{
    struct reading *reading = ctx;
    struct value shown = *value;
    shown.flags = value_type(value->flags);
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
    struct reading reading = {.visit = visit, .ctx = ctx};
    ASSERT(page->scatter.running == 0);
    if (page->source_count > 0) return merge(page, &reading, more_out);
    enum err err = node_page(request->host->node, 0, request->bucket, request->prefix,
        request->after, request->limit, more_out, visit_here, &reading);
    *more_out = *more_out || reading.cut;
    return err;
}

#include "types/collection/check.h"

#include <stdlib.h>

#include "base/array.h"
#include "storage/index_id.h"
#include "types/collection/form.h"

/* Headers come first, and are kept. The parts of one collection are adjacent, but in no tree order, and a part does
 * not say whether it is a page or a string. So each part is reduced to an outline: its size and, if it decodes as a
 * page, its counts and links. After the last part of a collection its trees are walked over these outlines, which are
 * then freed. Outlines with parts that no header reaches are kept until the chores have been walked as well. */

#define MISSING "a page of the collection is missing"
#define MALFORMED "a page of the collection is malformed"
#define MISCOUNTED "the counts of the collection do not match its elements"

enum { HEADLESS_MAX = 1 << 15 }; /* a later check names the others */

/* Comes first in all arrays, which are sorted by it. */
struct name {
    uint8_t at[sizeof(uint16_t) + VALUE_ID_SIZE]; /* bucket, big-endian, and id */
};

struct header {
    struct name name;
    uint8_t flags;
    bool walked, reported;
    uint32_t key_size, value_size;
    uint64_t version;
    uint8_t *bytes; /* key, then value */
};

struct link {
    uint64_t part;
    uint64_t amount; /* elements below a child, as stored; bytes of a string */
    bool is_child;
};

struct part {
    uint64_t number;
    size_t first_link;
    uint32_t size;
    uint16_t links, items, numbered; /* no items: it is not a page */
    uint8_t height;
    bool reached;
};

struct outline {
    struct name name;
    ARRAY(struct part) parts; /* by number */
    ARRAY(struct link) links;
    size_t reached;
    bool skipped; /* for lack of memory */
};

/* Parts without a header. It is kept even if their outline does not fit the memory. */
struct headless {
    struct name name;
    bool has_chore;
};

struct collection_check {
    struct collection_check_config config;
    void *spare; /* of work */
    ARRAY(struct header) headers;
    bool sorted;
    bool lacks_headers, lacks_parts; /* for lack of memory */
    struct outline open; /* gets the parts that arrive now */
    ARRAY(struct outline) unreached;
    ARRAY(struct headless) headless;
    bool has_invalid_header; /* any parts may be its own */
};

struct walk {
    struct outline *outline;
    const struct tree *tree;
    uint64_t last; /* the highest part number that the header has given out */
    uint64_t numbered; /* items of leaves */
    const char *problem; /* the first one */
};

static struct name name_of(uint16_t bucket, struct bytes id)
{
    struct name name = {0};
    store_u16_be(name.at, bucket);
    if (id.size >= VALUE_ID_SIZE) memcpy(name.at + sizeof bucket, id.at, VALUE_ID_SIZE);
    return name;
}

static int by_name(const void *one, const void *other)
{
    return memcmp(one, other, sizeof(struct name));
}

static int by_number(const void *number, const void *part)
{
    uint64_t one = *(const uint64_t *)number, other = ((const struct part *)part)->number;
    return one < other ? -1 : one > other;
}

static bool take_memory(const struct collection_check *check, size_t size)
{
    if (*check->config.memory < size) return false;
    *check->config.memory -= size;
    return true;
}

static void outline_deinit(const struct collection_check *check, struct outline *outline)
{
    *check->config.memory +=
        outline->parts.count * sizeof(struct part) + outline->links.count * sizeof(struct link);
    free(outline->parts.at);
    free(outline->links.at);
    *outline = (struct outline){.name = outline->name};
}

static void report(const struct collection_check *check, struct header *header, const char *problem)
{
    struct range_finding finding = {.bucket = load_u16_be(header->name.at),
        .key = bytes_of(header->bytes, header->key_size),
        .version = header->version,
        .problem = problem};
    if (!header->reported) check->config.found(check->config.ctx, &finding);
    header->reported = true;
}

/* ---- walking ---- */

static void expect(struct walk *walk, bool holds, const char *problem)
{
    if (!holds && walk->problem == NULL) walk->problem = problem;
}

/* NULL: the part is missing, or was reached before. */
static const struct part *reach(struct walk *walk, uint64_t number)
{
    struct outline *outline = walk->outline;
    struct part *part = outline->parts.count == 0
        ? NULL
        : bsearch(&number, outline->parts.at, outline->parts.count, sizeof *part, by_number);
    expect(walk, part != NULL, MISSING);
    if (part == NULL) return NULL;
    expect(walk, !part->reached, "a page of the collection is referenced twice");
    expect(walk, number <= walk->last, "a page of the collection is newer than its header");
    if (part->reached) return NULL;
    part->reached = true;
    outline->reached++;
    return part;
}

static void walk_string(struct walk *walk, const struct link *link)
{
    for (uint64_t i = 0; i < parts_of_string(link->amount); i++) {
        const struct part *part = reach(walk, link->part + i);
        expect(walk, part == NULL || part->size == parts_piece_size(link->amount, i), MALFORMED);
    }
}

/* Returns the number of elements in the branch. `first` and `last`: the page is at that end of its tree. */
/* NOLINTNEXTLINE(misc-no-recursion): the height falls with each call, and is below 256 */
static uint64_t walk_page(struct walk *walk, const struct part *page, bool first, bool last)
{
    uint64_t total = page->height == 0 ? page->items : 0;
    uint32_t index = 0;
    expect(walk, page->items > 0, MALFORMED);
    walk->numbered += page->height == 0 ? page->numbered : 0;
    for (uint32_t i = 0; i < page->links; i++) {
        const struct link *link = &walk->outline->links.at[page->first_link + i];
        if (!link->is_child) walk_string(walk, link);
        const struct part *part = link->is_child ? reach(walk, link->part) : NULL;
        index += link->is_child;
        if (part == NULL) continue;
        bool fits = part->height + 1 == page->height;
        expect(walk, fits, MALFORMED);
        if (!fits) continue;
        bool is_first = first && index == 1, is_last = last && index == page->items;
        uint64_t count = walk_page(walk, part, is_first, is_last);
        uint64_t said = link->amount + (is_first ? (uint64_t)walk->tree->shifts[FRONT] : 0) +
            (is_last ? (uint64_t)walk->tree->shifts[BACK] : 0);
        expect(walk, count == said || !walk->tree->ranked, MISCOUNTED);
        total += count;
    }
    return total;
}

/* Returns the number of elements. */
static uint64_t walk_tree(struct walk *walk, const struct tree *tree)
{
    const struct part *root = tree->root_part == 0 ? NULL : reach(walk, tree->root_part);
    walk->tree = tree;
    return root == NULL ? 0 : walk_page(walk, root, true, true);
}

static void walk_header(
    struct collection_check *check, struct header *header, struct outline *outline)
{
    struct value value = {.bytes = bytes_of(header->bytes + header->key_size, header->value_size),
        .flags = header->flags};
    struct work *work = outline->skipped ? NULL : work_begin(0, &check->spare);
    const struct collection *collection = work == NULL ? NULL : collection_open(work, NULL, &value);
    header->walked = true;
    check->lacks_parts = check->lacks_parts || collection == NULL;
    if (collection != NULL) {
        struct walk walk = {.outline = outline, .last = collection->parts.last};
        const struct tree *members = &collection->trees[BY_MEMBER];
        const struct tree *ranks = &collection->trees[BY_RANK];
        uint64_t count = walk_tree(&walk, members);
        /* members with a score or an expiry are in the second tree, too, unless they are stale */
        bool indexed = collection->form->ranks_members;
        bool counted = collection_has_stale(collection)
            ? count <= members->count && walk.numbered >= ranks->count
            : count == members->count && (!indexed || walk.numbered == ranks->count);
        expect(&walk, counted, MISCOUNTED);
        expect(&walk, walk_tree(&walk, ranks) == ranks->count, MISCOUNTED);
        if (walk.problem != NULL) report(check, header, walk.problem);
    }
    if (work != NULL) work_end(work, &check->spare);
}

/* The first header with this name; NULL: none. */
static struct header *find_header(struct collection_check *check, const struct name *name)
{
    struct header *all = check->headers.at;
    if (check->headers.count == 0) return NULL;
    if (!check->sorted) qsort(all, check->headers.count, sizeof *all, by_name);
    check->sorted = true;
    struct header *header = bsearch(name, all, check->headers.count, sizeof *all, by_name);
    while (header != NULL && header > all && by_name(header - 1, name) == 0)
        header--;
    return header;
}

/* The last part of a collection has arrived. */
static void close_outline(struct collection_check *check)
{
    struct outline *outline = &check->open;
    if (outline->parts.count == 0 && !outline->skipped) return;
    struct header *header = find_header(check, &outline->name);
    if (header != NULL) walk_header(check, header, outline);
    if (header == NULL && check->headless.count < HEADLESS_MAX && ARRAY_ROOM(&check->headless, 1))
        check->headless.at[check->headless.count++] = (struct headless){.name = outline->name};
    /* the rest of a broken collection is no finding of its own */
    if (outline->reached < outline->parts.count && (header == NULL || !header->reported)) {
        if (ARRAY_ROOM(&check->unreached, 1) && take_memory(check, sizeof *outline)) {
            check->unreached.at[check->unreached.count++] = *outline;
            *outline = (struct outline){0};
        } else {
            check->lacks_parts = true;
        }
    }
    outline_deinit(check, outline);
}

/* ---- input ---- */

struct collection_check *collection_check_new(const struct collection_check_config *config)
{
    struct collection_check *check = calloc(1, sizeof *check);
    if (check != NULL) check->config = *config;
    return check;
}

void collection_check_free(struct collection_check *check)
{
    if (check == NULL) return;
    for (size_t i = 0; i < check->headers.count; i++) {
        const struct header *header = &check->headers.at[i];
        *check->config.memory += sizeof *header + header->key_size + header->value_size;
        free(header->bytes);
    }
    for (size_t i = 0; i < check->unreached.count; i++)
        outline_deinit(check, &check->unreached.at[i]);
    *check->config.memory += check->unreached.count * sizeof(struct outline);
    outline_deinit(check, &check->open);
    free(check->headers.at);
    free(check->unreached.at);
    free(check->headless.at);
    free(check->spare);
    free(check);
}

static bool keep_header(
    struct collection_check *check, uint16_t bucket, struct bytes key, const struct value *value)
{
    size_t size = key.size + value->bytes.size;
    uint8_t *bytes = ARRAY_ROOM(&check->headers, 1) ? malloc(size) : NULL;
    if (bytes == NULL || !take_memory(check, sizeof(struct header) + size)) {
        free(bytes);
        return false;
    }
    if (key.size > 0) memcpy(bytes, key.at, key.size);
    memcpy(bytes + key.size, value->bytes.at, value->bytes.size);
    check->headers.at[check->headers.count++] =
        (struct header){.name = name_of(bucket, value->bytes),
            .flags = value->flags,
            .key_size = (uint32_t)key.size,
            .value_size = (uint32_t)value->bytes.size,
            .version = value->version,
            .bytes = bytes};
    check->sorted = false;
    return true;
}

void collection_check_key(
    struct collection_check *check, uint16_t bucket, struct bytes key, const struct value *value)
{
    if (!value_is_collection(value->flags)) return;
    struct work *work = work_begin(0, &check->spare);
    enum err err = ERR_NOMEM;
    if (work != NULL) {
        (void)collection_open(work, NULL, value);
        err = work_error(work);
        work_end(work, &check->spare);
    }
    if (err == ERR_CORRUPT) {
        check->has_invalid_header = true;
        check->config.found(check->config.ctx,
            &(struct range_finding){.bucket = bucket,
                .key = key,
                .version = value->version,
                .problem = "the value is not a valid collection"});
    } else if (err != OK ||
        ((value->flags & VALUE_LARGE) != 0 && !keep_header(check, bucket, key, value))) {
        check->lacks_headers = true;
    }
}

/* False: no memory. */
static bool add_link(struct collection_check *check, struct link link)
{
    struct outline *outline = &check->open;
    if (link.part == 0) return true;
    if (!ARRAY_ROOM(&outline->links, 1) || !take_memory(check, sizeof link)) return false;
    outline->links.at[outline->links.count++] = link;
    return true;
}

/* `page` is NULL if the part does not decode as one. False: no memory. */
static bool add_part(struct collection_check *check, struct part part, const struct page *page)
{
    struct outline *outline = &check->open;
    part.first_link = outline->links.count;
    for (uint32_t i = 0; page != NULL && i < page->count; i++) {
        const struct item *item = &page->items[i];
        struct link below = page->height > 0
            ? (struct link){item->child_part, item->count, true}
            : (struct link){item->value_part, item->value.size, false};
        if (!add_link(check, (struct link){item->member_part, item->member.size, false}) ||
            !add_link(check, below))
            return false;
        part.height = page->height;
        part.items++;
        if (item->numbered) part.numbered++;
    }
    part.links = (uint16_t)(outline->links.count - part.first_link);
    if (!ARRAY_ROOM(&outline->parts, 1) || !take_memory(check, sizeof part)) return false;
    outline->parts.at[outline->parts.count++] = part;
    return true;
}

void collection_check_part(
    struct collection_check *check, uint16_t bucket, struct bytes key, struct bytes part)
{
    struct outline *outline = &check->open;
    struct name name = name_of(bucket, key);
    if (key.size != PART_KEY_SIZE || is_index_record(key)) return;
    if (by_name(&name, outline) != 0) close_outline(check);
    outline->name = name;
    if (outline->skipped) return;
    struct work *work = work_begin(0, &check->spare);
    bool added = false;
    if (work != NULL) {
        const struct page *page = page_decode(work, part);
        struct part head = {
            .number = load_u64_be(key.at + VALUE_ID_SIZE), .size = (uint32_t)part.size};
        added = work_error(work) != ERR_NOMEM && add_part(check, head, page);
        work_end(work, &check->spare);
    }
    if (added) return;
    outline_deinit(check, outline);
    outline->skipped = check->lacks_parts = true;
}

/* What is wrong with garbage does no harm, so only the reach of a chore matters. */
void collection_check_chore(
    struct collection_check *check, uint16_t bucket, struct bytes key, const struct value *chore)
{
    struct name name = name_of(bucket, key);
    struct bytes rest = chore->bytes;
    struct tree trees[TREES] = {0};
    close_outline(check);
    if (key.size != PART_KEY_SIZE) return; /* it expires fields */
    struct header *header = find_header(check, &name);
    if (header != NULL && load_u64_be(key.at + VALUE_ID_SIZE) == 0)
        report(check, header, "garbage collection is removing the pages of the collection");
    struct headless *headless = check->headless.count == 0
        ? NULL
        : bsearch(&name, check->headless.at, check->headless.count, sizeof *headless, by_name);
    if (headless != NULL) headless->has_chore = true;
    struct walk walk = {.outline = check->unreached.count == 0
            ? NULL
            : bsearch(&name, check->unreached.at, check->unreached.count, sizeof(struct outline),
                  by_name)};
    if (walk.outline == NULL) return;
    if ((chore->flags & VALUE_LARGE) == 0) {
        for (; rest.size >= sizeof(uint64_t); rest = bytes_skip(rest, sizeof(uint64_t))) {
            trees[0].root_part = load_u64(rest.at);
            walk_tree(&walk, &trees[0]);
        }
    } else if (header_decode(&rest, &(struct parts){0}, trees)) {
        walk_tree(&walk, &trees[BY_MEMBER]);
        walk_tree(&walk, &trees[BY_RANK]);
    }
}

static void report_orphans(const struct collection_check *check)
{
    struct range_finding finding = {0};
    for (size_t i = 0; i < check->unreached.count; i++) {
        const struct outline *outline = &check->unreached.at[i];
        finding.bucket = load_u16_be(outline->name.at);
        finding.orphans += outline->parts.count - outline->reached;
        if (i + 1 < check->unreached.count && load_u16_be(outline[1].name.at) == finding.bucket)
            continue;
        if (finding.orphans > 0) check->config.found(check->config.ctx, &finding);
        finding.orphans = 0;
    }
}

static void report_ownerless(const struct collection_check *check)
{
    if (check->config.ownerless == NULL || check->has_invalid_header) return;
    for (size_t i = 0; i < check->headless.count; i++) {
        const uint8_t *name = check->headless.at[i].name.at;
        if (!check->headless.at[i].has_chore)
            check->config.ownerless(check->config.ctx, load_u16_be(name), name + sizeof(uint16_t));
    }
}

bool collection_check_end(struct collection_check *check, bool orphans)
{
    close_outline(check);
    (void)find_header(check, &check->open.name); /* sorts them */
    for (size_t i = 0; i < check->headers.count; i++) {
        struct header *header = &check->headers.at[i];
        if (i > 0 && by_name(header - 1, header) == 0) {
            report(check, header, "the collection shares its pages with another key");
        } else if (!header->walked) {
            walk_header(check, header, &(struct outline){0});
        }
    }
    if (orphans && !check->lacks_headers) report_ownerless(check);
    if (orphans && !check->lacks_headers && !check->lacks_parts) report_orphans(check);
    return !check->lacks_headers && !check->lacks_parts;
}

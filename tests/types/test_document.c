#include <criterion/criterion.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/buffer.h"
#include "base/check.h"
#include "tests/types/shelf.h"
#include "types/json/document.h"

/* The same random edits go to a tree of C structs, to a document that stays small, and to documents in pages. */

enum { SEEDS = 12, FORMS = 4, MATCHES_MAX = 6, DEPTH_MAX = 6, TEXTS_MAX = 256 };

struct model {
    char kind; /* '[', '{', or 0 for a scalar */
    uint32_t name; /* as a member */
    uint32_t number; /* of a scalar */
    ARRAY(struct model *) children;
};

struct run {
    struct prng random;
    struct model *root;
    struct shelf shelves[FORMS];
    struct buffer texts[TEXTS_MAX]; /* they last until the works end */
    uint32_t text_count, names;
};

/* One value in the model and in each document. */
struct match {
    struct model *model, *parent;
    struct json_node *nodes[FORMS];
};

static uint32_t below(struct run *run, size_t most)
{
    return (uint32_t)prng_below(&run->random, most);
}

static void insert_child(struct model *model, size_t index, struct model *child)
{
    ASSERT(ARRAY_ROOM(&model->children, 1));
    for (size_t i = model->children.count++; i > index; i--)
        model->children.at[i] = model->children.at[i - 1];
    model->children.at[index] = child;
}

/* NOLINTNEXTLINE(misc-no-recursion): up to DEPTH_MAX */
static struct model *make_value(struct run *run, uint32_t depth)
{
    struct model *model = calloc(1, sizeof *model);
    ASSERT(model != NULL);
    model->name = run->names++;
    model->number = below(run, 1000);
    if (depth >= DEPTH_MAX || below(run, 3) > 0) return model;
    model->kind = below(run, 2) == 0 ? '[' : '{';
    bool is_wide = below(run, 12) == 0;
    for (uint32_t count = below(run, is_wide ? 400 : 6); count > 0; count--) {
        insert_child(
            model, model->children.count, make_value(run, is_wide ? DEPTH_MAX : depth + 1));
    }
    return model;
}

/* NOLINTNEXTLINE(misc-no-recursion): up to DEPTH_MAX */
static void remove_children(struct model *model, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++) {
        remove_children(model->children.at[i], 0, model->children.at[i]->children.count);
        free(model->children.at[i]->children.at);
        free(model->children.at[i]);
    }
    model->children.count -= count;
    for (size_t i = first; i < model->children.count; i++)
        model->children.at[i] = model->children.at[i + count];
}

static void put_text(struct buffer *out, const char *text)
{
    ASSERT(buffer_append(out, text, strlen(text)) == OK);
}

/* Some strings are too long for a page, and some have brackets. */
static void put_string(struct buffer *out, uint32_t number)
{
    char text[400];
    (void)snprintf(text, sizeof text, "\"%s%0*u\"", number % 5 == 0 ? "]\\\"},{" : "",
        number % 50 == 0 ? 300 : 1, number);
    put_text(out, text);
}

/* NOLINTNEXTLINE(misc-no-recursion): up to DEPTH_MAX */
static void put_value(struct buffer *out, const struct model *model)
{
    if (model->kind == 0) {
        if (model->number % 2 == 0) put_string(out, model->number);
        if (model->number % 2 == 1) put_text(out, model->number % 3 == 0 ? "null" : "-17");
        return;
    }
    put_text(out, model->kind == '[' ? "[" : "{");
    for (size_t i = 0; i < model->children.count; i++) {
        put_text(out, i > 0 ? "," : "");
        if (model->kind == '{') put_string(out, model->children.at[i]->name);
        put_text(out, model->kind == '{' ? ":" : "");
        put_value(out, model->children.at[i]);
    }
    put_text(out, model->kind == '[' ? "]" : "}");
}

static struct bytes text_of(struct run *run, const struct model *model, bool is_name)
{
    ASSERT(run->text_count < TEXTS_MAX);
    struct buffer *out = &run->texts[run->text_count++];
    if (is_name) put_string(out, model->name);
    if (!is_name) put_value(out, model);
    return buffer_view(out);
}

/* Goes down a random way, and finds each child either directly or by a walk. */
static struct match pick(struct run *run)
{
    struct match match = {.model = run->root};
    struct json_node node;
    for (int form = 0; form < FORMS; form++) {
        json_root(run->shelves[form].collection, &node);
        match.nodes[form] = json_keep(run->shelves[form].collection, &node);
    }
    while (match.model->children.count > 0 &&
        below(run, match.model->children.count > 20 ? 2 : 4) > 0) {
        uint32_t index = below(run, match.model->children.count);
        bool walks = below(run, 2) == 0;
        match.parent = match.model;
        match.model = match.parent->children.at[index];
        struct bytes name = text_of(run, match.model, true);
        for (int form = 0; form < FORMS; form++) {
            struct collection *document = run->shelves[form].collection;
            struct json_walk walk = json_walk(document, match.nodes[form], index);
            cr_assert(walks ? json_next(document, &walk, &node)
                    : match.parent->kind == '['
                    ? json_item(document, match.nodes[form], index, &node)
                    : json_member(document, match.nodes[form], name, &node));
            match.nodes[form] = json_keep(document, &node);
        }
    }
    return match;
}

static void expect_value(struct run *run, const struct match *match)
{
    struct bytes text = text_of(run, match->model, false);
    for (int form = 0; form < FORMS; form++) {
        struct collection *document = run->shelves[form].collection;
        cr_assert(bytes_equal(json_text(document, match->nodes[form]), text), "form %d", form);
        cr_assert_eq(json_count(document, match->nodes[form]), match->model->children.count);
    }
}

static void grow(struct run *run, const struct match *match)
{
    struct model *model = match->model;
    size_t count = model->kind == '[' ? 1 + below(run, 3) : 1, end = model->children.count;
    size_t index = model->kind == '{' || below(run, 2) == 0
        ? end
        : below(run, 2) * (size_t)below(run, end + 1);
    struct bytes items[3];
    for (size_t i = 0; i < count; i++) {
        insert_child(model, index + i, make_value(run, match->nodes[0]->depth + 1));
        items[i] = text_of(run, model->children.at[index + i], false);
    }
    struct bytes name = text_of(run, model->children.at[index], true);
    for (int form = 0; form < FORMS; form++) {
        struct collection *document = run->shelves[form].collection;
        if (model->kind == '[') json_insert(document, match->nodes[form], index, items, count);
        if (model->kind == '{') json_put(document, match->nodes[form], name, items[0]);
    }
}

static void cut(struct run *run, const struct match *match)
{
    size_t first = below(run, match->model->children.count + 1);
    size_t count = below(run, match->model->children.count - first + 1);
    remove_children(match->model, first, count);
    for (int form = 0; form < FORMS; form++)
        json_cut(run->shelves[form].collection, match->nodes[form], first, count);
}

static void replace(struct run *run, const struct match *match)
{
    struct model *fresh = make_value(run, match->nodes[0]->depth), old = *match->model;
    remove_children(&old, 0, old.children.count);
    free(old.children.at);
    *match->model = *fresh;
    match->model->name = old.name;
    free(fresh);
    struct bytes text = text_of(run, match->model, false);
    for (int form = 0; form < FORMS; form++)
        json_replace(run->shelves[form].collection, match->nodes[form], text);
}

static void remove_match(struct run *run, const struct match *match)
{
    size_t index = 0;
    while (match->parent->children.at[index] != match->model)
        index++;
    remove_children(match->parent, index, 1);
    for (int form = 0; form < FORMS; form++)
        json_remove(run->shelves[form].collection, match->nodes[form]);
}

static void edit(struct run *run, const struct match *match)
{
    uint32_t choice = below(run, match->parent == NULL ? 300 : 12);
    if (choice == 0 || (match->model->kind == 0 && (choice > 4 || match->parent == NULL))) {
        replace(run, match);
    } else if (match->parent != NULL && (choice == 1 || match->model->kind == 0)) {
        remove_match(run, match);
        return;
    } else if (choice == 2 && match->model->kind == '[') {
        cut(run, match);
    } else {
        grow(run, match);
    }
    if (below(run, 4) == 0) expect_value(run, match);
}

static int from_last(const void *left, const void *right)
{
    const struct match *a = left, *b = right;
    int order = json_compare(b->nodes[0], a->nodes[0]);
    for (int form = 1; form < FORMS; form++)
        cr_assert_eq(json_compare(b->nodes[form], a->nodes[form]), order);
    return order;
}

/* Selects some values, and edits them from the last to the first. */
static void run_command(struct run *run)
{
    struct match matches[MATCHES_MAX];
    size_t count = 1 + below(run, MATCHES_MAX);
    ASSERT(count > 0);
    for (size_t i = 0; i < count; i++)
        matches[i] = pick(run);
    if (below(run, 8) == 0) expect_value(run, &matches[0]);
    qsort(matches, count, sizeof *matches, from_last);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || from_last(&matches[i - 1], &matches[i]) != 0) edit(run, &matches[i]);
    }
}

static void run_seed(uint64_t seed)
{
    static const uint32_t plain_max[FORMS] = {UINT32_MAX, 1, 100, 2000};
    struct run run = {0};
    uint32_t paged = 0;
    prng_init(&run.random, seed);
    run.root = make_value(&run, 0);
    for (int form = 0; form < FORMS; form++) {
        shelf_init(&run.shelves[form], TYPE_JSON, seed);
        run.shelves[form].store.plain_max = plain_max[form];
    }
    for (uint32_t round = 0; round < 150; round++) {
        for (int form = 0; form < FORMS; form++) {
            struct collection *document = shelf_open(&run.shelves[form]);
            if (round == 0) json_set_root(document, text_of(&run, run.root, false));
            paged += !collection_is_small(document);
        }
        struct match all = {.model = run.root};
        struct json_node roots[FORMS];
        for (int form = 0; form < FORMS; form++) {
            all.nodes[form] = &roots[form];
            json_root(run.shelves[form].collection, &roots[form]);
        }
        for (uint32_t commands = below(&run, 3); commands > 0; commands--)
            run_command(&run);
        if (round % 8 == 5) expect_value(&run, &all);
        for (int form = 0; form < FORMS; form++) {
            cr_assert_eq(
                shelf_close(&run.shelves[form]), OK, "seed %u, form %d", (unsigned)seed, form);
        }
        while (run.text_count > 0)
            buffer_deinit(&run.texts[--run.text_count]);
    }
    cr_expect_gt(paged, 0);
    for (int form = 0; form < FORMS; form++)
        shelf_deinit(&run.shelves[form]);
    remove_children(run.root, 0, run.root->children.count);
    free(run.root->children.at);
    free(run.root);
}

Test(document, both_forms_follow_a_model)
{
    for (uint64_t seed = 1; seed <= SEEDS; seed++)
        run_seed(seed);
}

/* Returns the text of an object with an array of so many items between two other members. */
static struct buffer with_items(uint32_t count)
{
    struct buffer text = {0};
    put_text(&text, "{\"before\":1,\"items\":[");
    for (uint32_t i = 0; i < count; i++)
        put_text(&text, i > 0 ? ",{\"id\":12345}" : "{\"id\":0}");
    put_text(&text, "],\"after\":2}");
    return text;
}

Test(document, edits_of_all_items_do_not_search_for_each)
{
    enum { ITEMS = 600, STEPS_EACH = 150 }; /* most are for moving the text behind the item */
    struct shelf shelf;
    struct json_node root, items, item, *kept[ITEMS] = {0};
    struct buffer text = with_items(ITEMS);
    shelf_init(&shelf, TYPE_JSON, 1);
    struct collection *document = shelf_open(&shelf);
    json_set_root(document, buffer_view(&text));
    json_root(document, &root);
    cr_assert(json_member(document, &root, bytes_of_text("\"items\""), &items));
    struct json_walk walk = json_walk(document, &items, 0);
    for (size_t i = 0; json_next(document, &walk, &item); i++)
        kept[i] = json_keep(document, &item);
    for (size_t i = ITEMS; i-- > 0;)
        json_replace(document, kept[i], bytes_of_text("{\"id\":1234}"));
    cr_expect(collection_is_small(document));
    cr_expect_lt(work_steps(shelf.work), (uint64_t)ITEMS * STEPS_EACH);
    cr_assert_eq(shelf_close(&shelf), OK);
    shelf_deinit(&shelf);
    buffer_deinit(&text);
}

Test(document, an_append_costs_what_it_touches)
{
    enum { ITEMS = 300000, APPENDS = 200 };
    struct shelf shelf;
    struct json_node root, items, item;
    struct buffer text = with_items(ITEMS);
    struct bytes added = bytes_of_text("[true]");
    uint64_t reads = 0, writes = 0;
    shelf_init(&shelf, TYPE_JSON, 1);
    json_set_root(shelf_open(&shelf), buffer_view(&text));
    /* in memory, the items of the leaves would take over 20 MB */
    work_set_limits(shelf.work,
        &(struct work_limits){.steps = INT64_MAX, .bytes = 4 << 20, .string_size = 100});
    cr_assert_eq(shelf_close(&shelf), OK);
    for (uint64_t count = ITEMS; count < ITEMS + APPENDS; count++) {
        struct collection *document = shelf_open(&shelf);
        json_root(document, &root);
        cr_assert(json_member(document, &root, bytes_of_text("\"items\""), &items));
        cr_assert_eq(json_count(document, &items), count);
        json_insert(document, &items, count, &added, 1);
        cr_assert(json_item(document, &items, count, &item) &&
            bytes_equal(json_text(document, &item), added));
        cr_assert_eq(shelf_close(&shelf), OK);
        reads += shelf.reads;
        writes += shelf.writes;
    }
    cr_expect_leq(reads, UINT64_C(10) * APPENDS);
    cr_expect_leq(writes, UINT64_C(5) * APPENDS / 4);
    shelf_deinit(&shelf);
    buffer_deinit(&text);
}

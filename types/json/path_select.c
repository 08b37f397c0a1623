#include "base/text.h"
#include "types/json/path_tree.h"
#include "types/json/scan.h"

/* A query hands each match to a visitor, while the match and its ancestors are on the stack. The functions on that way
 * return whether to go on. */

enum {
    STEPS_FREE = 1 << 24,
    STEPS_PER_BYTE = 2, /* of the document, beyond those */
    CALLS_MAX = 4 * JSON_DEPTH_MAX, /* of follow() inside each other, which bounds the stack */
};

struct absolute {
    bool is_known;
    struct json_matches matches;
};

struct selection {
    struct collection *document;
    struct work *work;
    struct json_node root;
    uint64_t steps_end; /* by work_steps() */
    bool is_extended; /* by the document's size */
    uint32_t calls;
    const char *refusal;
    struct absolute *absolutes; /* filters find the matches of each `$` query only once */
    struct regexes *regexes;
};

/* A node, or else canonical text. */
struct operand {
    struct json_node *node;
    struct bytes text;
};

struct visitor {
    bool (*visit)(struct selection *selection, struct visitor *visitor, struct operand operand);
};

struct query {
    const struct segment *end;
    struct visitor *visitor;
};

static bool refuse(struct selection *selection, const char *why)
{
    if (selection->refusal == NULL) selection->refusal = why;
    return false;
}

/* The budget also covers what the document has charged to the work. */
static bool spend(void *ctx, uint64_t steps)
{
    struct selection *selection = ctx;
    if (selection->refusal != NULL) return false;
    if (work_steps(selection->work) + steps > selection->steps_end && !selection->is_extended) {
        selection->is_extended = true;
        selection->steps_end += STEPS_PER_BYTE * json_size(selection->document, &selection->root);
    }
    if (work_steps(selection->work) + steps > selection->steps_end)
        return refuse(selection, "the path takes too many steps");
    return work_spend(selection->work, steps);
}

/* ---- segments ---- */

static bool follow(struct selection *selection, const struct query *query,
    const struct segment *segment, struct json_node *node);
static bool holds(struct selection *selection, const struct term *term, struct json_node *current);

static int64_t clamped(int64_t index, int64_t count, int64_t least)
{
    if (index < 0) index += count;
    return index < least ? least : index > count + least ? count + least : index;
}

/* A walk over text cannot jump, so a backward slice of it is first collected forward. */
static bool follow_slice(struct selection *selection, const struct query *query,
    const struct segment *next, const struct selector *slice, struct json_node *array)
{
    struct collection *document = selection->document;
    bool is_back = slice->step < 0, needs_count = is_back || slice->start < 0 || slice->end < 0;
    int64_t size = needs_count ? (int64_t)json_count(document, array) : slice->end;
    int64_t start = clamped(slice->start, size, -is_back),
            end = clamped(slice->end, size, -is_back);
    int64_t stride = is_back ? -slice->step : slice->step,
            span = is_back ? start - end : end - start;
    if (stride == 0 || span <= 0) return true;
    int64_t count = (span - 1) / stride + 1,
            lowest = is_back ? start - (count - 1) * stride : start;
    struct json_walk walk = json_walk(document, array, (uint64_t)lowest);
    bool jumps = walk.end > 0 && slice->step != 1;
    struct json_node item, *items = NULL;
    if (is_back && !jumps &&
        (items = work_take(selection->work, (size_t)count * sizeof item)) == NULL)
        return false;
    for (int64_t i = 0; i < count; i++) {
        if (jumps) walk = json_walk(document, array, (uint64_t)(start + i * slice->step));
        for (int64_t left = jumps || i == 0 ? 1 : stride; left > 0; left--) {
            if (!json_next(document, &walk, &item)) return true;
        }
        if (items != NULL) items[i] = item;
        if (items == NULL && !follow(selection, query, next, &item)) return false;
    }
    while (items != NULL && count > 0) {
        if (!follow(selection, query, next, &items[--count])) return false;
    }
    return true;
}

static bool follow_selector(struct selection *selection, const struct query *query,
    const struct segment *next, const struct selector *selector, struct json_node *node)
{
    struct collection *document = selection->document;
    struct json_node child;
    if (selector->kind == SELECT_NAME) {
        return !json_member(document, node, selector->name, &child) ||
            follow(selection, query, next, &child);
    }
    if (selector->kind == SELECT_INDEX || selector->kind == SELECT_SLICE) {
        if (json_kind(document, node) != JSON_IS_ARRAY) return true;
        if (selector->kind == SELECT_SLICE)
            return follow_slice(selection, query, next, selector, node);
        /* as in Redis, an index before the beginning means the first item */
        int64_t index = selector->start;
        if (index < 0) index = clamped(index, (int64_t)json_count(document, node), 0);
        return !json_item(document, node, (uint64_t)index, &child) ||
            follow(selection, query, next, &child);
    }
    for (struct json_walk walk = json_walk(document, node, 0);
        json_next(document, &walk, &child);) {
        bool is_chosen = selector->kind == SELECT_ALL || holds(selection, selector->filter, &child);
        if (!(is_chosen ? follow(selection, query, next, &child) : spend(selection, 0)))
            return false;
    }
    return true;
}

static bool follow(struct selection *selection, const struct query *query,
    const struct segment *segment, struct json_node *node)
{
    struct collection *document = selection->document;
    if (!spend(selection, 1)) return false;
    if (segment == query->end)
        return query->visitor->visit(selection, query->visitor, (struct operand){.node = node});
    if (json_kind(document, node) < JSON_IS_ARRAY) return true;
    if (selection->calls == CALLS_MAX) return refuse(selection, "the path goes too deep");
    selection->calls++;
    bool goes_on = true;
    for (const struct selector *one = segment->selectors; goes_on && one != NULL; one = one->next) {
        goes_on =
            follow_selector(selection, query, segment->next, one, node) && spend(selection, 1);
    }
    if (segment->descends) {
        struct json_walk walk = json_walk(document, node, 0);
        for (struct json_node child; goes_on && json_next(document, &walk, &child);)
            goes_on = follow(selection, query, segment, &child);
    }
    selection->calls--;
    return goes_on;
}

static bool run(struct selection *selection, const struct json_path *path, struct json_node *from,
    struct visitor *visitor)
{
    return follow(selection, &(struct query){path->end, visitor}, path->first, from);
}

struct collector {
    struct visitor visitor;
    struct json_matches matches;
    size_t capacity, most;
};

static bool collect(struct selection *selection, struct visitor *visitor, struct operand operand)
{
    struct collector *collector = (struct collector *)visitor;
    struct json_matches *matches = &collector->matches;
    if (matches->count == collector->capacity) {
        collector->capacity = 2 * collector->capacity + 4;
        struct json_node **at = work_take(selection->work, collector->capacity * sizeof *at);
        if (at == NULL) return false;
        bytes_put(at, bytes_of(matches->at, matches->count * sizeof *at));
        matches->at = at;
    }
    struct json_node *kept = json_keep(selection->document, operand.node);
    if (kept != NULL) matches->at[matches->count++] = kept;
    return kept != NULL && matches->count < collector->most;
}

static struct json_matches matches_of(
    struct selection *selection, const struct json_path *path, size_t most)
{
    struct collector collector = {.visitor = {collect}, .most = most};
    if (most > 0) run(selection, path, &selection->root, &collector.visitor);
    return collector.matches;
}

/* ---- values in filters ---- */

static enum json_kind kind_of(struct selection *selection, struct operand operand)
{
    enum json_kind kind = operand.node != NULL ? json_kind(selection->document, operand.node)
                                               : json_text_kind(operand.text);
    return kind == JSON_IS_INTEGER ? JSON_IS_FLOAT : kind;
}

static struct bytes text_of(struct selection *selection, struct operand operand)
{
    return operand.node != NULL ? json_text(selection->document, operand.node) : operand.text;
}

static struct bytes string_of(struct selection *selection, struct operand operand)
{
    return json_unquote(selection->work, text_of(selection, operand));
}

struct counter {
    struct visitor visitor;
    uint64_t count, most;
    bool is_measured; /* by measure() */
};

static bool count_one(struct selection *selection, struct visitor *visitor, struct operand operand)
{
    (void)selection, (void)operand;
    struct counter *counter = (struct counter *)visitor;
    return ++counter->count < counter->most;
}

/* length() */
static bool measure(struct selection *selection, struct visitor *visitor, struct operand operand)
{
    struct counter *counter = (struct counter *)visitor;
    enum json_kind kind = kind_of(selection, operand);
    counter->is_measured = kind >= JSON_IS_STRING;
    if (kind > JSON_IS_STRING) counter->count = json_count(selection->document, operand.node);
    if (kind != JSON_IS_STRING) return false;
    struct bytes string = string_of(selection, operand);
    for (size_t i = 0; i < string.size; i++)
        counter->count += (string.at[i] & 0xc0) != 0x80;
    return false;
}

static bool each_value(struct selection *selection, const struct term *term,
    struct json_node *current, struct visitor *visitor)
{
    if (term->kind == TERM_LITERAL)
        return visitor->visit(selection, visitor, (struct operand){.text = term->literal});
    if (term->kind == TERM_RELATIVE) return run(selection, &term->query, current, visitor);
    if (term->kind == TERM_ABSOLUTE) {
        struct absolute *absolute = &selection->absolutes[term->number];
        if (!absolute->is_known)
            *absolute = (struct absolute){true, matches_of(selection, &term->query, SIZE_MAX)};
        for (size_t i = 0; i < absolute->matches.count; i++) {
            struct operand operand = {.node = absolute->matches.at[i]};
            if (!spend(selection, 1) || !visitor->visit(selection, visitor, operand)) return false;
        }
        return true;
    }
    struct counter counter = {.visitor = {term->kind == TERM_LENGTH ? measure : count_one},
        .most = term->kind == TERM_VALUE ? 2 : UINT64_MAX};
    each_value(selection, term->left, current, &counter.visitor);
    if (term->kind == TERM_VALUE)
        return counter.count != 1 || each_value(selection, term->left, current, visitor);
    if (term->kind == TERM_LENGTH && !counter.is_measured) return true;
    uint8_t room[JSON_NUMBER_MAX];
    size_t size =
        json_number_write((struct json_number){.is_integer = true, .integer = counter.count}, room);
    return visitor->visit(selection, visitor, (struct operand){.text = bytes_of(room, size)});
}

/* ---- conditions ---- */

static bool is_found(
    struct selection *selection, enum term_kind kind, struct bytes subject, struct bytes pattern)
{
    if (selection->regexes == NULL)
        selection->regexes = regexes_begin(selection->work, spend, selection);
    if (selection->regexes == NULL) return false;
    enum regex_result result = regexes_try(selection->regexes, kind, pattern, subject);
    if (result == REGEX_TOO_COSTLY)
        refuse(selection, "the regular expression is too large, or needs too much memory");
    return result == REGEX_YES;
}

/* As in Redis, false is less than true, and containers have no order: not even `<=` holds for equal ones. */
static bool are_related(
    struct selection *selection, enum term_kind relation, struct operand left, struct operand right)
{
    enum json_kind kind = kind_of(selection, left);
    if (kind != kind_of(selection, right)) return false;
    if (relation < TERM_EQUAL) {
        return kind == JSON_IS_STRING &&
            is_found(selection, relation, string_of(selection, left), string_of(selection, right));
    }
    if (relation == TERM_EQUAL) {
        return json_text_equal(
            selection->work, text_of(selection, left), text_of(selection, right), true);
    }
    if (kind >= JSON_IS_ARRAY) return false;
    int order;
    if (kind == JSON_IS_FLOAT) {
        struct json_number a, b;
        if (!json_number_read(text_of(selection, left), &a) ||
            !json_number_read(text_of(selection, right), &b))
            return false;
        order = json_number_compare(a, b);
    } else if (kind == JSON_IS_STRING) {
        order = bytes_compare(string_of(selection, left), string_of(selection, right));
    } else {
        order = bytes_compare(text_of(selection, left), text_of(selection, right));
    }
    return order < 0 || (order == 0 && relation == TERM_AT_MOST);
}

struct pairing {
    struct visitor visitor;
    const struct term *term;
    struct json_node *current;
    struct operand left;
    bool is_related;
};

static bool pair_right(struct selection *selection, struct visitor *visitor, struct operand right)
{
    struct pairing *pairing = (struct pairing *)visitor;
    pairing->is_related = are_related(selection, pairing->term->kind, pairing->left, right);
    return spend(selection, 1) && !pairing->is_related;
}

static bool pair_left(struct selection *selection, struct visitor *visitor, struct operand left)
{
    struct pairing *pairing = (struct pairing *)visitor;
    struct pairing inner = {{pair_right}, pairing->term, pairing->current, left, false};
    bool goes_on = each_value(selection, inner.term->right, inner.current, &inner.visitor);
    pairing->is_related = inner.is_related;
    return goes_on;
}

static bool holds(struct selection *selection, const struct term *term, struct json_node *current)
{
    if (!spend(selection, 1)) return false;
    if (term->kind >= TERM_AND) {
        bool decisive = term->kind == TERM_OR;
        const struct term *part = term->left;
        while (part != NULL && holds(selection, part, current) != decisive)
            part = part->next;
        return ((part != NULL) == decisive) != term->negated;
    }
    if (term->kind >= TERM_MATCH) {
        struct pairing pairing = {.visitor = {pair_left}, .term = term, .current = current};
        each_value(selection, term->left, current, &pairing.visitor);
        return pairing.is_related != term->negated;
    }
    struct counter counter = {.visitor = {count_one}, .most = 1};
    each_value(selection, term, current, &counter.visitor);
    return (counter.count > 0) != term->negated;
}

bool json_path_select(struct collection *document, const struct json_path *path, size_t most,
    struct json_matches *matches_out, char error_out[JSON_PATH_ERROR_SIZE])
{
    struct work *work = json_work(document);
    struct selection selection = {
        .document = document, .work = work, .steps_end = work_steps(work) + STEPS_FREE};
    size_t size = path->absolute_count * sizeof(struct absolute);
    *matches_out = (struct json_matches){0};
    error_out[0] = '\0';
    if (size > 0) {
        selection.absolutes = work_take(work, size);
        if (selection.absolutes == NULL) return false;
        memset(selection.absolutes, 0, size);
    }
    json_root(document, &selection.root);
    struct json_matches matches = matches_of(&selection, path, most);
    if (selection.regexes != NULL) regexes_end(selection.regexes);
    if (work_error(work) != OK) return false;
    if (selection.refusal != NULL)
        return text_refuse(error_out, JSON_PATH_ERROR_SIZE, "%s", selection.refusal);
    *matches_out = matches;
    return true;
}

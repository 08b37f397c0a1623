#include "modules/search/core/hit.h"

#include "modules/search/core/vector_records.h"

static bool has_record(struct hit *hit)
{
    struct document_record record;
    if (hit->key.at != NULL) return true;
    if (!document_record_get(hit->index, hit->number, &record)) return false;
    hit->key = record.key;
    hit->entries = record.entries;
    return true;
}

struct bytes hit_key(struct hit *hit)
{
    return has_record(hit) ? hit->key : bytes_of("", 0);
}

/* The index has found the document, so it must be there. */
static struct document *document_of(struct hit *hit)
{
    struct search *search = hit->index->search;
    if (hit->document.search == NULL) {
        (void)search_expect(search,
            document_load(
                search, search->scratch, hit->index->schema.type, hit_key(hit), &hit->document));
    }
    return &hit->document;
}

static const struct vector_query *find_distance(const struct query *query, struct bytes name)
{
    for (size_t i = 0; i < query->distances.count; i++) {
        if (bytes_equal(query->distances.at[i]->name, name)) return query->distances.at[i];
    }
    return NULL;
}

bool hit_has_property(const struct index *index, const struct query *query, struct bytes name)
{
    return schema_find(&index->schema, name) != NULL || find_distance(query, name) != NULL;
}

/* Takes a numeric field from the document's record, which spares the document. False: it has none, or several. */
static bool find_only_number(struct hit *hit, const struct field *field, double *number_out)
{
    size_t count = 0;
    if (!has_record(hit)) return false;
    for (struct bytes rest = hit->entries, entry; entry_next(hit->index->search, &rest, &entry);) {
        if (load_u16_be(entry.at) != code_of_values(field) ||
            entry.size != CODE_SIZE + sizeof(uint64_t))
            continue;
        *number_out = real_of_sortable(load_u64_be(entry.at + CODE_SIZE));
        count++;
    }
    return count == 1;
}

static struct cell get(struct hit *hit, struct bytes name, enum document_form form)
{
    const struct vector_query *distance = find_distance(hit->query, name);
    const struct field *field = schema_find(&hit->index->schema, name);
    struct cell number = {.kind = CELL_NUMBER};
    if (distance != NULL) {
        bool is_near = vectors_distance(hit->index, distance, hit->number, &number.number) &&
            number.number <= distance->radius;
        return is_near ? number : (struct cell){.kind = CELL_ABSENT};
    }
    bool is_numeric = form == AS_VALUE && field != NULL && field->type == FIELD_NUMERIC;
    if (is_numeric && find_only_number(hit, field, &number.number)) return number;
    struct cell cell = document_get(document_of(hit), field != NULL ? field->path : name, form);
    if (!is_numeric || cell.kind != CELL_TEXT) return cell;
    if (hit->index->schema.type == TYPE_JSON && (field->flags & FIELD_NOINDEX) == 0 &&
        bytes_have_prefix(cell.text, bytes_of_text("["))) {
        /* several numbers sort by the first */
        for (struct bytes items = json_text_children(cell.text);
            json_text_next(&items, NULL, &cell.text);) {
            if (number_parse(cell.text, &number.number)) return number;
        }
        return (struct cell){.kind = CELL_NULL};
    }
    return number_parse(cell.text, &number.number) ? number : cell;
}

struct cell hit_get(struct hit *hit, struct bytes name)
{
    return get(hit, name, AS_VALUE);
}

struct cell hit_get_text(struct hit *hit, struct bytes name)
{
    return get(hit, name, hit->query->options.dialect >= 3 ? AS_ARRAY : AS_TEXT);
}

struct cell hit_get_sortable(struct hit *hit, struct bytes name)
{
    const struct field *field = schema_find(&hit->index->schema, name);
    struct cell cell = hit_get(hit, name);
    if (cell.kind == CELL_TEXT && field_sorts_in_lower_case(field))
        cell.text = text_lower(hit->index->search->scratch, cell.text);
    return cell;
}

void hit_each_field(
    struct hit *hit, void (*each)(void *ctx, struct bytes name, struct bytes value), void *ctx)
{
    struct document *document = document_of(hit);
    struct element element;
    if (document->collection == NULL) return;
    if (hit->index->schema.type == TYPE_JSON) {
        struct bytes root = bytes_of_text("$");
        struct cell text = document_get(document, root, AS_ARRAY);
        if (text.kind != CELL_TEXT || text.text.size < 2) return;
        each(ctx, root,
            hit->query->options.dialect >= 3 ? text.text
                                             : bytes_of(text.text.at + 1, text.text.size - 2));
        return;
    }
    collection_walk(document->collection, 0, 0);
    while (collection_next(document->collection, &element))
        each(ctx, element.member, element.value);
}

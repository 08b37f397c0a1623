#include "modules/search/core/pipeline_internal.h"

/* Each match goes through the steps at once, until one drops or keeps it. When the query has ended, each SORTBY and
 * GROUPBY in turn sends what it has kept through the steps behind it.
 *
 * A cell is read from its document only when a step needs it. So a row that a filter or a sort drops costs no LOAD. */

struct run {
    struct search *search;
    struct pipeline *pipeline;
    struct row_sink *sink;
    const struct columns *first, *last; /* the columns of the matches, and of the result */
    struct grouping grouping;
    uint64_t rows; /* of the result */
};

struct row {
    struct properties properties; /* must be the first member */
    const struct columns *columns;
    struct cell *cells;
    struct hit *hit; /* NULL: all cells are there */
    bool *is_read; /* for each column, with a hit */
};

struct sorted_row {
    struct kept_cell cells; /* an array */
    uint64_t arrival;
};

static const struct cell absent = {.kind = CELL_ABSENT};

/* ---- rows ---- */

struct cell_list {
    struct work *work;
    ARRAY(struct cell) cells;
};

static void add_cell(struct cell_list *list, struct cell cell)
{
    struct cell *added = work_spend(list->work, 1) ? WORK_ADD(list->work, &list->cells) : NULL;
    if (added != NULL) *added = cell;
}

static void add_field(void *ctx, struct bytes name, struct bytes value)
{
    add_cell(ctx, cell_of_text(name));
    add_cell(ctx, cell_of_text(value));
}

static void add_json(struct cell_list *list, struct bytes text)
{
    struct json_number number;
    enum json_kind kind = json_text_kind(text);
    if (kind == JSON_IS_STRING) {
        add_cell(list, cell_of_text(json_unquote(list->work, text)));
    } else if (kind != JSON_IS_NULL) {
        add_cell(list,
            json_number_read(text, &number) ? cell_of_number(number.real) : cell_of_text(text));
    }
}

static void add_json_values(struct cell_list *list, struct hit *hit, struct bytes path)
{
    struct document json;
    if (!document_load(hit->index->search, list->work, TYPE_JSON, hit_key(hit), &json)) return;
    struct json_matches matches = document_select(&json, path);
    for (size_t i = 0; i < matches.count; i++) {
        struct bytes text = json_text(json.collection, matches.at[i]), item;
        if (json_text_kind(text) != JSON_IS_ARRAY) {
            add_json(list, text);
            continue;
        }
        for (text = json_text_children(text); json_text_next(&text, NULL, &item);)
            add_json(list, item);
    }
}

static struct cell read_cell(struct hit *hit, const struct column *column)
{
    struct cell_list list = {.work = hit->index->search->scratch};
    switch (column->source) {
    case FROM_STEP:
        return absent;
    case FROM_KEY:
        return cell_of_text(hit_key(hit));
    case FROM_SCORE:
        return cell_of_number(hit->score);
    case FROM_PROPERTY:
        return hit_get(hit, column->path);
    case FROM_SORTABLE:
        return hit_get_sortable(hit, column->path);
    case FROM_JSON_VALUES:
        add_json_values(&list, hit, column->path);
        break;
    case FROM_ALL_FIELDS:
        hit_each_field(hit, add_field, &list);
        break;
    }
    return (struct cell){.kind = CELL_ARRAY, .items = list.cells.at, .count = list.cells.count};
}

static const struct cell *row_cell(struct row *row, uint32_t column)
{
    if (row->hit != NULL && !row->is_read[column]) {
        row->cells[column] = read_cell(row->hit, &row->columns->at[column]);
        row->is_read[column] = true;
    }
    return &row->cells[column];
}

static struct cell get_property(struct properties *properties, uint32_t column)
{
    return *row_cell((struct row *)properties, column);
}

/* Makes a row of absent cells in the scratch memory. False: the operation has ended. */
static bool row_init(
    struct run *run, const struct columns *columns, struct hit *hit, struct row *row_out)
{
    struct work *scratch = run->search->scratch;
    *row_out = (struct row){.properties.get = get_property,
        .columns = columns,
        .cells = work_take_zeroed(scratch, columns->count, sizeof(struct cell)),
        .hit = hit,
        .is_read = work_take_zeroed(scratch, columns->count, sizeof(bool))};
    return search_spend(run->search, 1 + columns->count);
}

static bool has_name(const struct named_cell *cells, size_t count, struct bytes name)
{
    for (size_t i = 0; i < count; i++)
        if (bytes_equal(cells[i].name, name)) return true;
    return false;
}

static void emit(struct run *run, struct row *row)
{
    uint32_t columns = (uint32_t)row->columns->count;
    const struct cell *all = NULL;
    if (columns > 0 && row->columns->at[columns - 1].source == FROM_ALL_FIELDS)
        all = row_cell(row, --columns);
    size_t fields = all != NULL ? all->count / 2 : 0, count = 0;
    struct named_cell *cells = work_take(run->search->scratch, (columns + fields) * sizeof *cells);
    if (cells == NULL) return;
    for (uint32_t i = 0; i < columns; i++) {
        if (!row->columns->at[i].is_hidden && row_cell(row, i)->kind != CELL_ABSENT)
            cells[count++] = (struct named_cell){row->columns->at[i].name, row->cells[i]};
    }
    for (size_t i = 0, named = count; i < fields && search_spend(run->search, 1 + named / 8); i++) {
        if (!has_name(cells, named, all->items[2 * i].text))
            cells[count++] = (struct named_cell){all->items[2 * i].text, all->items[2 * i + 1]};
    }
    run->rows++;
    if (search_ok(run->search)) run->sink->take(run->sink, cells, count);
}

/* ---- SORTBY: a heap of the first rows so far, with the last of them on top ---- */

/* Absent cells come last in both directions. As in Redis, the last key's direction also orders equal documents. */
static bool precedes(const struct run *run, const struct step *step, const struct sorted_row *left,
    const struct sorted_row *right)
{
    bool is_descending = false;
    for (size_t i = 0; i < step->keys.count; i++) {
        const struct cell *one = &left->cells.cell.items[step->keys.at[i].column];
        const struct cell *other = &right->cells.cell.items[step->keys.at[i].column];
        is_descending = step->keys.at[i].is_descending;
        if ((one->kind == CELL_ABSENT) != (other->kind == CELL_ABSENT))
            return other->kind == CELL_ABSENT;
        int order = cell_compare(one, other);
        if (order != 0) return (order > 0) == is_descending;
    }
    return (left->arrival > right->arrival) == (is_descending && step->columns == run->first);
}

static void sift_down(struct run *run, struct step *step, size_t index, size_t count)
{
    struct sorted_row *heap = step->heap.at, moved = heap[index];
    for (size_t child; (child = 2 * index + 1) < count; index = child) {
        if (!search_spend(run->search, step->keys.count)) break;
        child += child + 1 < count && precedes(run, step, &heap[child], &heap[child + 1]);
        if (!precedes(run, step, &moved, &heap[child])) break;
        heap[index] = heap[child];
    }
    heap[index] = moved;
}

static void make_heap(struct run *run, struct step *step)
{
    for (size_t i = step->heap.count / 2; i-- > 0;)
        sift_down(run, step, i, step->heap.count);
}

static void sort_row(struct run *run, struct step *step, struct row *row)
{
    if (step->most == 0) return;
    struct cell cells = {.kind = CELL_ARRAY, .items = row->cells, .count = row->columns->count};
    struct sorted_row *slot = step->heap.at, new = {.cells.cell = cells, .arrival = step->seen};
    bool was_full = step->heap.count == step->offset + step->most;
    if (was_full) {
        for (size_t i = 0; i < step->keys.count; i++)
            row_cell(row, step->keys.at[i].column);
        if (!precedes(run, step, &new, slot)) return;
    } else {
        slot = WORK_ADD(run->search->work, &step->heap);
        if (slot == NULL) return;
        *slot = (struct sorted_row){};
    }
    for (uint32_t i = 0; i < cells.count; i++)
        row_cell(row, i);
    cell_keep(run->search, &slot->cells, &cells);
    slot->arrival = step->seen;
    if (was_full) {
        sift_down(run, step, 0, step->heap.count);
    } else if (step->heap.count == step->offset + step->most) {
        make_heap(run, step);
    }
}

static void sort_heap(struct run *run, struct step *step)
{
    make_heap(run, step);
    for (size_t end = step->heap.count; end-- > 1 && search_ok(run->search);) {
        struct sorted_row last = step->heap.at[0];
        step->heap.at[0] = step->heap.at[end];
        step->heap.at[end] = last;
        sift_down(run, step, 0, end);
    }
}

/* ---- GROUPBY ---- */

static void reduce_row(struct run *run, struct step *step, struct row *row, const struct cell *keys)
{
    struct work *work = run->search->work;
    struct cell key = {.kind = CELL_ARRAY, .items = keys, .count = step->keys.count};
    struct cell_entry *group = grouping_enter(&run->grouping, step, &key);
    if (group == NULL) return;
    if (group->data == NULL) {
        group->data = work_take_zeroed(work, step->reductions.count, sizeof(struct reducer_state));
        if (group->data == NULL || !WORK_ROOM(work, &step->groups, 1)) return;
        step->groups.at[step->groups.count++] = group;
    }
    struct reducer_state *states = group->data;
    for (size_t i = 0; i < step->reductions.count; i++) {
        const struct reduction *reduction = &step->reductions.at[i];
        const struct reducer *reducer = &reduction->reducer;
        reducer_add(&run->grouping, reducer, &states[i],
            reducer->value.at != NULL ? row_cell(row, reduction->value) : &absent,
            reducer->order.at != NULL ? row_cell(row, reduction->order) : &absent);
    }
}

/* A row joins one group for each combination of the items of its keys. A key without a value is null. */
static void group_row(struct run *run, struct step *step, struct row *row)
{
    size_t count = step->keys.count;
    struct cell *keys = work_take(run->search->scratch, count * sizeof *keys);
    size_t *positions = work_take_zeroed(run->search->scratch, count, sizeof *positions);
    for (bool is_last = false; !is_last && search_ok(run->search);) {
        is_last = true;
        for (size_t i = count; i-- > 0;) {
            const struct cell *cell = row_cell(row, step->keys.at[i].column);
            if (cell->kind == CELL_ARRAY) {
                size_t items = cell->count;
                cell = items > 0 ? &cell->items[positions[i]] : &absent;
                if (is_last && ++positions[i] >= items) {
                    positions[i] = 0;
                } else {
                    is_last = false;
                }
            }
            keys[i] = cell_has_value(cell) ? *cell : (struct cell){.kind = CELL_NULL};
        }
        reduce_row(run, step, row, keys);
    }
}

static void fill_from_group(
    struct run *run, const struct step *step, const struct cell_entry *group, struct row *row)
{
    const struct reducer_state *states = group->data;
    struct cell *cell = row->cells;
    for (size_t i = 0; i < step->keys.count; i++)
        *cell++ = group->cell.items[i];
    for (size_t i = 0; i < step->reductions.count; i++)
        *cell++ = reducer_result(run->search, &step->reductions.at[i].reducer, &states[i]);
}

/* ---- the flow of rows ---- */

/* Sends a row through the steps from `first` on. Returns false if no later row can change the result. */
static bool push(struct run *run, size_t first, struct row *row)
{
    struct pipeline *pipeline = run->pipeline;
    bool wants_more = true;
    for (size_t i = first; i < pipeline->steps.count; i++) {
        struct step *step = &pipeline->steps.at[i];
        char error[SEARCH_ERROR_SIZE];
        struct cell value;
        step->seen++;
        switch (step->kind) {
        case STEP_LOAD:
            break;
        case STEP_APPLY:
        case STEP_FILTER:
            if (!expression_evaluate(
                    run->search, step->expression, &row->properties, &value, error))
                return search_refuse(run->search, "%s", error);
            if (step->kind == STEP_FILTER && !cell_is_true(&value)) return wants_more;
            if (step->kind == STEP_FILTER) break;
            row->cells[step->assigned] = value;
            row->is_read[step->assigned] = true;
            break;
        case STEP_GROUP:
            group_row(run, step, row);
            return wants_more;
        case STEP_SORT:
            sort_row(run, step, row);
            return wants_more;
        case STEP_LIMIT:
            if (step->seen <= step->offset || step->seen > step->offset + step->most) return true;
            wants_more = pipeline->is_counted || step->seen < step->offset + step->most;
            break;
        }
    }
    emit(run, row);
    return wants_more;
}

static bool push_hit(void *ctx, struct hit *hit)
{
    struct run *run = ctx;
    struct row row;
    return row_init(run, run->first, hit, &row) && push(run, 0, &row) && search_ok(run->search);
}

static void push_kept(struct run *run, size_t index)
{
    struct step *step = &run->pipeline->steps.at[index];
    const struct columns *columns =
        index + 1 < run->pipeline->steps.count ? step[1].columns : run->last;
    sort_heap(run, step);
    size_t count = step->kind == STEP_GROUP ? step->groups.count : step->heap.count;
    for (size_t i = step->offset; i < count; i++) {
        struct scratch_mark mark = scratch_mark(run->search);
        struct row row;
        if (!row_init(run, columns, NULL, &row)) return;
        if (step->kind == STEP_GROUP) {
            fill_from_group(run, step, step->groups.at[i], &row);
        } else {
            memcpy(
                row.cells, step->heap.at[i].cells.cell.items, columns->count * sizeof *row.cells);
        }
        (void)push(run, index + 1, &row);
        scratch_release(run->search, mark);
    }
}

uint64_t pipeline_run(struct pipeline *pipeline, struct index *index, const struct query *query,
    struct row_sink *sink)
{
    struct search *search = pipeline->search;
    struct run run = {.search = search,
        .pipeline = pipeline,
        .sink = sink,
        .grouping = {.search = search, .hash_seed = sink->hash_seed}};
    prng_init(&run.grouping.random, sink->random_seed);
    run.last = pipeline_bind(pipeline, index, query, &run.first);
    if (run.last == NULL) return 0;
    query_each(index, query, pipeline->adds_scores, push_hit, &run);
    const uint64_t *total = &run.rows;
    for (size_t i = 0; i < pipeline->steps.count && search_ok(search); i++) {
        const struct step *step = &pipeline->steps.at[i];
        if (step->kind == STEP_GROUP || step->kind == STEP_SORT) push_kept(&run, i);
        if (step->kind >= STEP_GROUP) total = step->kind == STEP_GROUP ? &run.rows : &step->seen;
    }
    return *total;
}

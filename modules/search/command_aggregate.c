#include "exec/call/collections.h"
#include "exec/call/disk_wait.h"
#include "exec/call/hooks.h"
#include "modules/search/command.h"
#include "modules/search/core/pipeline.h"
#include "modules/search/cursor.h"
#include "modules/search/search.h"

/* FT.AGGREGATE and FT.CURSOR. A pipeline with a cursor runs to its end at once, and stores the rows behind the first
 * batch as maps of RESP 3. So all batches are of one moment. Each command writes only after its last read. */

enum { BATCH_DEFAULT = 1000, IDLE_MS_MAX = 300'000 };

/* ---- the reply ---- */

struct batch {
    struct search_call *running;
    size_t array, first; /* places in the reply: of the array of rows, and behind its header */
    uint64_t rows;
};

static bool is_resp3(const struct batch *batch)
{
    return batch->running->call->answer.format->version >= 3;
}

static struct batch batch_begin(struct search_call *running, bool has_cursor)
{
    struct answer *answer = &running->call->answer;
    struct batch batch = {.running = running};
    if (has_cursor) answer_array(answer, 2);
    if (is_resp3(&batch)) answer_results_begin(answer);
    batch.array = answer_array_begin(answer);
    batch.first = answer_size(answer);
    return batch;
}

/* The map of the row's cells goes between these two. */
static void row_begin(struct batch *batch)
{
    if (!is_resp3(batch)) return;
    answer_map(&batch->running->call->answer, 2);
    answer_status(&batch->running->call->answer, "extra_attributes");
}

static void row_end(struct batch *batch)
{
    if (is_resp3(batch)) {
        answer_status(&batch->running->call->answer, "values");
        answer_array(&batch->running->call->answer, 0);
    }
    batch->rows++;
    (void)search_call_overflows(batch->running);
}

static void batch_end(struct batch *batch, uint64_t total, bool is_counted)
{
    struct answer *answer = &batch->running->call->answer;
    if (is_resp3(batch)) {
        answer_array_end(answer, batch->array, batch->rows);
        answer_results_end(answer, total);
        return;
    }
    /* Redis writes this number when it has its first row, so it is the total only if that needs all matches. */
    struct buffer number = BUFFER_ON_STACK(64);
    resp_integer(&number, is_counted ? (int64_t)total : batch->rows > 0);
    if (answer_insert(answer, batch->first, buffer_view(&number))) {
        answer_array_end(answer, batch->array, batch->rows + 1);
    } else {
        (void)search_fail(&batch->running->search, ERR_NOMEM);
    }
}

static void answer_cells(struct answer *answer, const struct named_cell *cells, size_t count)
{
    answer_map(answer, count);
    for (size_t i = 0; i < count; i++) {
        answer_bytes(answer, cells[i].name);
        answer_cell(answer, &cells[i].cell);
    }
}

/* Applies the options, and starts the idle time anew. */
static void renew(struct search *search, struct cursor *cursor, struct cursor_options options)
{
    if (options.count > 0) cursor->batch = options.count;
    if (options.idle_ms > 0)
        cursor->idle_ms = options.idle_ms < IDLE_MS_MAX ? options.idle_ms : IDLE_MS_MAX;
    cursor->expires_ms = (uint64_t)search->store->now_ms + cursor->idle_ms;
}

static void answer_cursor(struct search_call *running, const struct cursor *cursor)
{
    struct call *call = running->call;
    bool is_open = cursor->position < cursor->end && search_ok(&running->search);
    answer_integer(&call->answer, is_open ? (int64_t)cursor->id : 0);
    if (is_open) search_schedule(call->host, call->bucket, cursor->idle_ms);
}

/* ---- FT.AGGREGATE ---- */

struct reply_sink {
    struct row_sink sink; /* must be the first member */
    struct batch batch;
    uint64_t rows_max; /* of the batch */
    struct buffer encoded; /* a later row */
    struct cursor_rows later;
};

static void take_row(struct row_sink *sink, const struct named_cell *cells, size_t count)
{
    struct reply_sink *reply = (struct reply_sink *)sink;
    struct search_call *running = reply->batch.running;
    /* Many cells can share one long text, so the memory limit must allow the whole row before it is written. */
    size_t size = 0;
    for (size_t i = 0; i < count; i++)
        size += cell_copy_size(&cells[i].cell);
    if (work_take(running->search.scratch, size) == NULL) return;
    if (reply->batch.rows < reply->rows_max) {
        row_begin(&reply->batch);
        answer_cells(&running->call->answer, cells, count);
        row_end(&reply->batch);
        return;
    }
    buffer_reset(&reply->encoded, SIZE_MAX);
    answer_cells(&(struct answer){.format = resp_format(3), .out = &reply->encoded}, cells, count);
    if (reply->encoded.failed) (void)search_fail(&running->search, ERR_NOMEM);
    cursor_rows_add(&running->search, &reply->later, buffer_view(&reply->encoded));
}

static void aggregate(struct search_call *running)
{
    struct call *call = running->call;
    struct search *search = &running->search;
    struct pipeline pipeline;
    struct query query;
    struct catalog_entry *entry = search_call_find(running, call->argv[1], NULL);
    if (entry == NULL || !pipeline_parse(search_call_arguments(running, 3), &pipeline)) return;
    struct index *index = search_call_open(running, entry, pipeline.options.timeout_ms);
    if (index == NULL ||
        !query_parse(search, &index->schema, call->argv[2], &pipeline.options, &query))
        return;
    struct cursor cursor = {.index = index->number, .batch = BATCH_DEFAULT, .idle_ms = IDLE_MS_MAX};
    renew(search, &cursor, pipeline.cursor);
    struct reply_sink reply = {
        .sink = {take_row, op_hash_seed(call->host), call_random(call, UINT64_MAX)},
        .batch = batch_begin(running, pipeline.has_cursor),
        .rows_max = pipeline.has_cursor ? cursor.batch : UINT64_MAX};
    cursor.total = pipeline_run(&pipeline, index, &query, &reply.sink);
    cursor.is_counted = pipeline.is_counted;
    buffer_deinit(&reply.encoded);
    if (!search_ok(search)) return;
    batch_end(&reply.batch, cursor.total, pipeline.is_counted);
    /* a user who may not write the documents must not have them evicted either */
    if (reply.later.size > 0 &&
        !exec_hooks.quota_has_room(call->host, call->bucket, reply.later.size) &&
        !search_call_may_use(running, &entry->prefixes, ACCESS_WRITE))
        (void)search_refuse(search, "OOM the bucket's quota has no room for the cursor");
    enum err room = call_admit_written(call, reply.later.size);
    if (room != OK && search_call_end(running)) call_refuse_no_room(call, room);
    if (!search_ok(search)) return;
    if (reply.later.size > 0) {
        /* JavaScript and Lua read the id as a double. */
        cursor.id = 1 + op_random(call->host, UINT64_C(1) << 52);
        records_drop_overlay(search);
        cursor_create(search, &cursor, &reply.later);
    }
    if (pipeline.has_cursor) answer_cursor(running, &cursor);
}

void run_aggregate(struct call *call)
{
    search_call_run(call, aggregate);
}

/* ---- FT.CURSOR ---- */

/* False: the search has ended. */
static bool find_cursor(struct search_call *running, bool deletes, struct cursor *cursor_out)
{
    struct search *search = &running->search;
    const struct bytes *argv = running->call->argv;
    const struct catalog_entry *entry = search_call_find(running, argv[2], NULL);
    uint64_t id;
    if (entry == NULL) return false;
    if (!bytes_decimal(argv[3], UINT64_MAX, &id)) return search_refuse(search, "Bad cursor ID");
    if (cursor_load(search, entry->number, id, cursor_out)) return true;
    return deletes ? search_refuse(search, "Cursor does not exist")
                   : search_refuse(search, "Cursor not found, id: %.*s", SHOWN(argv[3]));
}

static void answer_stored_row(void *ctx, struct bytes row)
{
    struct batch *batch = ctx;
    row_begin(batch);
    answer_in_dialect(&batch->running->call->answer, row);
    row_end(batch);
}

static void read_cursor(struct search_call *running)
{
    struct search *search = &running->search;
    struct arguments arguments = search_call_arguments(running, 4);
    struct cursor_options options = {};
    struct cursor cursor = {};
    cursor_options_parse(&arguments, &options);
    if (arguments_left(&arguments))
        (void)search_refuse(search, "Unknown argument `%.*s`", SHOWN(arguments.at[0]));
    if (!search_ok(search) || !find_cursor(running, false, &cursor)) return;
    renew(search, &cursor, options);
    struct batch batch = batch_begin(running, true);
    cursor_read(search, &cursor, answer_stored_row, &batch);
    if (!search_ok(search)) return;
    batch_end(&batch, cursor.total, cursor.is_counted);
    cursor_save(search, &cursor);
    answer_cursor(running, &cursor);
}

static void delete_cursor(struct search_call *running)
{
    struct cursor cursor = {};
    if (!find_cursor(running, true, &cursor)) return;
    cursor.position = cursor.end;
    cursor_save(&running->search, &cursor);
    answer_status(&running->call->answer, "OK");
}

void run_cursor_read(struct call *call)
{
    search_call_run(call, read_cursor);
}

void run_cursor_delete(struct call *call)
{
    search_call_run(call, delete_cursor);
}

#include "modules/search/command.h"
#include "modules/search/core/segments.h"
#include "modules/search/cursor.h"

/* FT.INFO. It has all the names that Redis has, because clients look them up. Those that measure Redis' own structures
 * in memory are 0. */

static void text_field(struct answer *answer, const char *name, struct bytes value)
{
    answer_status(answer, name);
    answer_name(answer, value);
}

static void word_field(struct answer *answer, const char *name, const char *value)
{
    text_field(answer, name, bytes_of_text(value));
}

static void integer_field(struct answer *answer, const char *name, uint64_t value)
{
    answer_status(answer, name);
    answer_integer(answer, (int64_t)value);
}

static void real_field(struct answer *answer, const char *name, double value)
{
    answer_status(answer, name);
    answer_number(answer, value);
}

static void zero_fields(struct answer *answer, const char *const *names)
{
    for (; *names != NULL; names++)
        real_field(answer, *names, 0);
}
#define ZERO_FIELDS(answer, ...) zero_fields(answer, (const char *const[]){__VA_ARGS__, NULL})

static void map_field(struct answer *answer, const char *name, uint64_t count)
{
    answer_status(answer, name);
    answer_map(answer, count);
}

static void list_field(struct answer *answer, const char *name, uint64_t count)
{
    answer_status(answer, name);
    answer_array(answer, count);
}

static void answer_flags(struct answer *answer, uint32_t flags, const char *const *names)
{
    for (; flags != 0; flags &= flags - 1)
        answer_status(answer, names[__builtin_ctz(flags)]);
}

/* ---- the definition ---- */

static void answer_attribute(struct answer *answer, const struct field *field)
{
    const struct vector_type *vector = &field->vector;
    uint32_t flags = field->flags;
    if (field->type == FIELD_NUMERIC && (flags & FIELD_SORTABLE) != 0) flags |= FIELD_UNF;
    uint64_t flag_count = (uint64_t)__builtin_popcount(flags);
    uint64_t pairs =
        3 + (field->type == FIELD_VECTOR ? 4u + 2u * vector->is_hnsw : field->type <= FIELD_TAG);
    if (answer->format->version >= 3) {
        answer_map(answer, pairs + 1);
    } else {
        answer_array(answer, 2 * pairs + flag_count);
    }
    text_field(answer, "identifier", field->path);
    text_field(answer, "attribute", field->name);
    word_field(answer, "type", field_type_names[field->type]);
    if (field->type == FIELD_TEXT) real_field(answer, "WEIGHT", field->weight);
    if (field->type == FIELD_TAG)
        text_field(answer, "SEPARATOR", bytes_of(&field->separator, field->separator != 0));
    if (field->type == FIELD_VECTOR) {
        word_field(answer, "algorithm", vector->is_hnsw ? "HNSW" : "FLAT");
        word_field(answer, "data_type", vector_element_names[vector->element]);
        integer_field(answer, "dim", vector->dimensions);
        word_field(answer, "distance_metric", vector_metric_names[vector->metric]);
        if (vector->is_hnsw) integer_field(answer, "M", vector->m);
        if (vector->is_hnsw) integer_field(answer, "ef_construction", vector->ef_construction);
    }
    if (answer->format->version >= 3) list_field(answer, "flags", flag_count);
    answer_flags(answer, flags, field_flag_names);
}

static void answer_definition(struct answer *answer, const struct schema *schema)
{
    list_field(answer, "index_options", (uint64_t)__builtin_popcount(schema->options));
    answer_flags(answer, schema->options, index_option_names);
    bool has_filter = schema->filter.size > 0,
         has_language = strcmp(schema->language, "english") != 0;
    map_field(answer, "index_definition", 3u + has_filter + has_language);
    word_field(answer, "key_type", schema->type == TYPE_HASH ? "HASH" : "JSON");
    list_field(answer, "prefixes", schema->prefixes.count);
    for (size_t i = 0; i < schema->prefixes.count; i++)
        answer_name(answer, schema->prefixes.at[i]);
    if (has_filter) text_field(answer, "filter", schema->filter);
    if (has_language) word_field(answer, "default_language", schema->language);
    real_field(answer, "default_score", schema->score);
    list_field(answer, "attributes", schema->fields.count);
    for (size_t i = 0; i < schema->fields.count; i++)
        answer_attribute(answer, &schema->fields.at[i]);
}

/* ---- the state ---- */

static void answer_sizes(struct answer *answer, struct index *index, uint64_t documents)
{
    const double megabyte = 1 << 20;
    struct segments segments = segments_load(index);
    uint64_t bytes = 0, postings = 0, vector_bytes = 0;
    for (size_t i = 0; i < segments.count; i++) {
        bytes += segments.at[i].state == SEGMENT_LIVE ? segments.at[i].bytes : 0;
        postings += segments.at[i].state == SEGMENT_LIVE ? segments.at[i].postings : 0;
    }
    for (size_t i = 0; i < index->schema.fields.count; i++) {
        const struct field *field = &index->schema.fields.at[i];
        if (field->type == FIELD_VECTOR)
            vector_bytes += documents * vector_stored_size(&field->vector);
    }
    integer_field(answer, "num_docs", documents);
    integer_field(answer, "max_doc_id", index->state.next_number);
    integer_field(answer, "num_terms", 0);
    integer_field(answer, "num_records", postings);
    real_field(answer, "inverted_sz_mb", (double)bytes / megabyte);
    real_field(answer, "vector_index_sz_mb", (double)vector_bytes / megabyte);
    integer_field(answer, "total_inverted_index_blocks", 0);
    ZERO_FIELDS(answer, "offset_vectors_sz_mb", "doc_table_size_mb", "sortable_values_size_mb",
        "key_table_size_mb", "tag_overhead_sz_mb", "text_overhead_sz_mb",
        "total_index_memory_sz_mb", "geoshapes_sz_mb");
    real_field(
        answer, "records_per_doc_avg", documents > 0 ? (double)postings / (double)documents : 0);
    real_field(answer, "bytes_per_record_avg", postings > 0 ? (double)bytes / (double)postings : 0);
    ZERO_FIELDS(answer, "offsets_per_term_avg", "offset_bits_per_record_avg");
}

static void answer_progress(struct search_call *running, struct index *index)
{
    struct answer *answer = &running->call->answer;
    const struct bucket_store *store = &running->store;
    bool is_rebuilt = index_is_outdated(index) || bucket_is_stale(&running->search);
    double done = is_rebuilt ? 0 : 1;
    if (index->state.is_backfilling && !is_rebuilt && !read_phase_gives_up()) {
        uint64_t visited = index_backfilled(index);
        uint64_t keys = node_count(store->host->node, store->view, store->range, store->bucket);
        done = (double)visited / (double)((keys > visited ? keys : visited) + 1);
    }
    integer_field(answer, "indexing", is_rebuilt || index->state.is_backfilling);
    real_field(answer, "percent_indexed", done);
    integer_field(answer, "number_of_uses", 0);
    integer_field(answer, "cleaning", 0);
    map_field(answer, "gc_stats", 7);
    ZERO_FIELDS(answer, "bytes_collected", "total_ms_run", "total_cycles", "average_cycle_time_ms",
        "last_run_time_ms", "gc_numeric_trees_missed", "gc_blocks_denied");
    map_field(answer, "cursor_stats", 4);
    integer_field(answer, "global_idle", cursors_count(&running->search, 0));
    integer_field(answer, "global_total", cursors_count(&running->search, 0));
    integer_field(answer, "index_capacity", CURSORS_MAX);
    integer_field(answer, "index_total", cursors_count(&running->search, index->number));
    map_field(answer, "dialect_stats", 4);
    for (char name[] = "dialect_1"; name[sizeof name - 2] <= '4'; name[sizeof name - 2]++)
        integer_field(answer, name, 0);
}

static void answer_failure(
    struct answer *answer, const struct index_failure *failure, uint64_t more_pairs)
{
    const struct bytes none = bytes_of_text("N/A");
    map_field(answer, "Index Errors", 3 + more_pairs);
    integer_field(answer, "indexing failures", failure->count);
    text_field(answer, "last indexing error", failure->count > 0 ? failure->error : none);
    answer_status(answer, "last indexing error key");
    answer_bytes(answer, failure->count > 0 ? failure->key : none);
}

static uint64_t count_documents(struct search_call *running, struct index *index)
{
    struct clause all = {.kind = CLAUSE_ALL, .weight = 1};
    int64_t expired_ms;
    if (!index_prepare_query(index, &expired_ms) || expired_ms == 0) return index->state.documents;
    node_note_expired(running->call->node, running->store.range, expired_ms);
    return query_count(index, &(struct query){.options = QUERY_OPTIONS_DEFAULT, .root = &all});
}

static void describe(struct search_call *running)
{
    enum { FIELDS = 34 };
    struct answer *answer = &running->call->answer;
    const struct catalog_entry *entry =
        search_call_find(running, running->call->argv[1], "Unknown index name: not found");
    struct index *index = entry != NULL ? index_open(&running->search, entry) : NULL;
    const struct index_failure *failures = index != NULL ? index_failures(index) : NULL;
    if (failures == NULL) return;
    const struct schema *schema = &index->schema;
    answer_map(answer, FIELDS + (uint64_t)schema->stop_words.are_given);
    text_field(answer, "index_name", entry->name);
    answer_definition(answer, schema);
    answer_sizes(answer, index, count_documents(running, index));
    integer_field(answer, "hash_indexing_failures", failures[schema->fields.count].count);
    ZERO_FIELDS(answer, "total_indexing_time");
    answer_progress(running, index);
    if (schema->stop_words.are_given)
        list_field(answer, "stopwords_list", schema->stop_words.count);
    for (size_t i = 0; schema->stop_words.are_given && i < schema->stop_words.count; i++)
        answer_bytes(answer, schema->stop_words.at[i]);
    answer_failure(answer, &failures[schema->fields.count], 1);
    word_field(answer, "background indexing status", "OK");
    list_field(answer, "field statistics", schema->fields.count);
    for (size_t i = 0; i < schema->fields.count; i++) {
        answer_map(answer, 3);
        text_field(answer, "identifier", schema->fields.at[i].path);
        text_field(answer, "attribute", schema->fields.at[i].name);
        answer_failure(answer, &failures[i], 0);
    }
}

void run_info_index(struct call *call)
{
    search_call_run(call, describe);
}

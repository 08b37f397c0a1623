#include "modules/search/command.h"

#include <math.h>

#include "base/text.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/txn/marks.h"
#include "exec/call/busy.h"
#include "exec/call/collections.h"
#include "exec/call/part_store.h"
#include "modules/acl/rights.h"
#include "modules/search/search.h"
#include "types/score_text.h"

/* ---- running a command ---- */

static bool times_out(struct search_call *running)
{
    running->has_timed_out =
        running->deadline_ns != 0 && op_clock_ns(running->call->host) >= running->deadline_ns;
    return running->has_timed_out;
}

static bool goes_on(void *ctx)
{
    struct search_call *running = ctx;
    running->is_killed = !call_goes_on(running->call);
    return !times_out(running) && !running->is_killed;
}

/* Redis' search has no ERR before most of its errors. */
static void reply_refusal(struct call *call, char *text)
{
    char *rest = strchr(text, ' ');
    if (rest != NULL) *rest++ = '\0';
    answer_error_as(&call->answer, text, "%s", rest != NULL ? rest : "");
}

static void reply_failure(struct search_call *running, enum err err)
{
    struct call *call = running->call;
    if (err == ERR_INVALID) {
        reply_refusal(call, running->search.error);
    } else if (running->has_timed_out) {
        answer_error_as(&call->answer, "Timeout", "limit was reached");
    } else if (running->is_killed && call->execution != NULL && !in_read_phase() &&
        node_script_is_interrupted(call->node)) {
        call_retry(call, RETRY_TIME);
    } else if (running->is_killed) {
        reply_error(call, "the search was killed by SCRIPT KILL or a shutdown");
    } else {
        call_refuse_work(call, err);
    }
}

void search_call_run(struct call *call, void (*run)(struct search_call *running))
{
    struct op_host *host = call->host;
    struct search_call running = {
        .call = call, .store = bucket_store_of(host, call->view, call->bucket)};
    struct work_limits limits = call_work_limits(call);
    size_t before = answer_size(&call->answer);
    bool may_be_killed =
        !in_read_phase() && host->busy.script == NULL && !call_is_in_transaction(call);
    limits.goes_on = goes_on;
    limits.ctx = &running;
    running.store.call = call;
    running.reply_at = before;
    if (!bucket_search_begin(&running.search, &running.store, &limits)) {
        reply_no_memory(call);
        return;
    }
    if (may_be_killed) host->busy.script = call->command;
    if (catalog_load(&running.search, &running.catalog)) run(&running);
    if (may_be_killed) host->busy.script = NULL;
    enum err err = search_error(&running.search);
    if (err != OK && !running.has_replied) {
        answer_back(&call->answer, before);
        reply_failure(&running, err);
    }
    /* half a command must not stay in a transaction that goes on */
    if (err != OK && !in_read_phase() && node_txn_effects(call->node) != call->effects_before)
        call->abort = true;
    search_end(&running.search);
}

bool search_call_end(struct search_call *running)
{
    running->has_replied = search_ok(&running->search);
    if (running->has_replied) answer_back(&running->call->answer, running->reply_at);
    (void)search_fail(&running->search, ERR_REPLIED);
    return running->has_replied;
}

void search_call_wait(struct search_call *running, const struct index *index)
{
    enum { NUDGE_MS = 5 }; /* with 0, the loop would spin while the upkeep cannot run */
    struct call *call = running->call;
    if (times_out(running)) (void)search_fail(&running->search, ERR_AGAIN);
    if (!search_call_end(running)) return;
    if (tentative_read_gives_up()) return;
    struct index_wait *wait = &call->client->reruns.index_wait;
    if (wait->index != index->number)
        *wait = (struct index_wait){op_clock_ns(call->host), index->number};
    search_schedule(call->host, call->bucket, NUDGE_MS);
    enum err err = search_upkeep_error(call->host, call->bucket);
    if (err != OK) {
        answer_error(&call->answer, ANSWER_AGAIN,
            "the index is incomplete, and building it fails: %s", err_text(err));
        return;
    }
    call_retry(call, RETRY_BUILD);
    if (call->execution != NULL) call->execution->awaits = NODE_AWAITS_BUILD;
}

bool search_call_overflows(struct search_call *running)
{
    if (!call_too_long(running->call, running->reply_at)) return !search_ok(&running->search);
    running->has_replied = search_ok(&running->search);
    if (running->has_replied) call_refuse_long(running->call, running->reply_at);
    return !search_fail(&running->search, ERR_REPLIED);
}

struct arguments search_call_arguments(struct search_call *running, uint32_t first)
{
    const struct call *call = running->call;
    ASSERT(first <= call->argc);
    return (struct arguments){&running->search, call->argv + first, call->argc - first};
}

/* ---- finding an index ---- */

static const struct bytes *forbidden_prefix(
    const struct search_call *running, const struct name_list *prefixes, enum key_access access)
{
    const struct call *call = running->call;
    if (client_may_all(call->client)) return NULL;
    struct sight sight = sight_of(call->client, call->command, call->bucket);
    for (size_t i = 0; i < prefixes->count; i++) {
        if (!sight_has_prefix(
                &sight, prefixes->at[i], (enum acl_access)(access & ACCESS_READ_WRITE)))
            return &prefixes->at[i];
    }
    return NULL;
}

bool search_call_may_use(
    const struct search_call *running, const struct name_list *prefixes, enum key_access access)
{
    return forbidden_prefix(running, prefixes, access) == NULL;
}

bool search_call_demand(
    struct search_call *running, const struct name_list *prefixes, enum key_access access)
{
    struct call *call = running->call;
    const struct bytes *prefix = forbidden_prefix(running, prefixes, access);
    if (prefix == NULL) return true;
    if (!search_call_end(running) || read_phase_gives_up()) return false;
    struct answer_failure failure = rights_refuse(call->client,
        &(struct refusal){.lack = LACKS_KEY,
            .command = call->command,
            .object = *prefix,
            .context = call->in_script ? REFUSED_IN_SCRIPT
                : call->in_exec        ? REFUSED_IN_MULTI
                                       : REFUSED_ALONE});
    return answer_error(&call->answer, failure.error, "%s", failure.text);
}

struct catalog_entry *search_call_find(
    struct search_call *running, struct bytes name, const char *absent)
{
    struct catalog_entry *entry = catalog_lookup(&running->catalog, name);
    if (entry != NULL)
        return search_call_demand(running, &entry->prefixes, ACCESS_READ) ? entry : NULL;
    if (absent != NULL) (void)search_refuse(&running->search, "%s", absent);
    (void)search_refuse(&running->search, "%.*s: no such index", SHOWN(name));
    return NULL;
}

struct index *search_call_complete(struct search_call *running, struct catalog_entry *entry)
{
    struct search *search = &running->search;
    struct index *index = entry != NULL ? index_open(search, entry) : NULL;
    if (index == NULL) return NULL;
    /* the upkeep cannot finish an index that only this transaction has */
    if (index->state.is_backfilling && node_txn_has_written_catalog(running->call->node)) {
        index_backfill(index, CALL_STEPS_MAX);
        index_save(index);
    }
    if (index->state.is_backfilling || index_is_outdated(index) || bucket_is_stale(search))
        search_call_wait(running, index);
    return search_ok(search) ? index : NULL;
}

struct index *search_call_open(
    struct search_call *running, struct catalog_entry *entry, uint64_t timeout_ms)
{
    const struct index_wait *wait = &running->call->client->reruns.index_wait;
    if (entry != NULL && timeout_ms != 0 && timeout_ms <= UINT32_MAX) {
        running->deadline_ns = timeout_ms * MILLISECOND +
            (wait->index == entry->number ? wait->since_ns : op_clock_ns(running->call->host));
    }
    struct index *index = search_call_complete(running, entry);
    int64_t expired_ms = 0;
    if (index != NULL && !index_prepare_query(index, &expired_ms)) search_call_wait(running, index);
    if (expired_ms != 0) node_note_expired(running->call->node, running->store.range, expired_ms);
    return search_ok(&running->search) ? index : NULL;
}

/* ---- replies ---- */

void answer_number(struct answer *answer, double number)
{
    char text[SCORE_TEXT_MAX];
    answer_real(answer, isnan(number) ? bytes_of_text("nan") : score_text(number, text));
}

/* NOLINTNEXTLINE(misc-no-recursion): cells nest only as deep as a pipeline is long */
void answer_cell(struct answer *answer, const struct cell *cell)
{
    char text[NUMBER_TEXT_MAX];
    if (cell->kind == CELL_NUMBER) {
        answer_bytes(answer, number_text(cell->number, text));
    } else if (cell->kind == CELL_TEXT) {
        answer_bytes(answer, cell->text);
    } else if (cell->kind == CELL_ARRAY) {
        answer_array(answer, cell->count);
        for (size_t i = 0; i < cell->count; i++)
            answer_cell(answer, &cell->items[i]);
    } else {
        answer_null(answer);
    }
}

void answer_results_begin(struct answer *answer)
{
    answer_map(answer, 5);
    answer_status(answer, "attributes");
    answer_array(answer, 0);
    answer_status(answer, "format");
    answer_status(answer, "STRING");
    answer_status(answer, "results");
}

void answer_results_end(struct answer *answer, uint64_t total)
{
    answer_status(answer, "total_results");
    answer_integer(answer, (int64_t)total);
    answer_status(answer, "warning");
    answer_array(answer, 0);
}

void answer_name(struct answer *answer, struct bytes name)
{
    enum { STATUS_MAX = 512 };
    char text[STATUS_MAX];
    bool is_plain = name.size < sizeof text;
    for (size_t i = 0; i < name.size && is_plain; i++)
        is_plain = name.at[i] >= ' ';
    if (is_plain) {
        text_copy(text, sizeof text, name);
        answer_status(answer, text);
    } else {
        answer_bytes(answer, name);
    }
}

/* ---- the table ---- */

/* The leader of a gathered bucket has its catalog. A spread bucket has none, but this node may not have heard yet that
 * the bucket is gathered. */
static struct plan route_list(struct call *call)
{
    if (node_alone(call->node)) return plan_of(PLAN_PASS);
    call->range = node_bucket_range(call->node, call->bucket);
    if (call->range == 0) return plan_wait_if(!exec_hooks.confirm_spread(call), RETRY_METADATA);
    return plan_of(node_serves(call->node, call->range) ? PLAN_RUN : PLAN_FORWARD);
}

static const struct command_hooks list_hooks = {.route = route_list};

#define READS COMMAND_READ | COMMAND_MANY, ONE_KEY(READ)
#define WRITES COMMAND_WRITE | COMMAND_MANY, ONE_KEY(WRITE)
#define REMOVES COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE)
#define CURSOR_ROW(name, arity, run, syntax, summary)                                              \
    {name, arity, COMMAND_WRITE | COMMAND_REMOVES, SPECS(KEY_AT(2, READ)), run, syntax, "8.0.0",   \
        "O(N) for N rows", summary, .kind = KIND_INDEX, .categories = "@read @search @slow"}
#define QUERY_OPTIONS                                                                              \
    "[VERBATIM] [NOSTOPWORDS] [INKEYS count document...] [INFIELDS count field...] [SLOP slop] "   \
    "[INORDER] [LANGUAGE language] [SCORER (BM25STD|BM25|TFIDF|TFIDF.DOCNORM|DISMAX|DOCSCORE)] "   \
    "[WITHCOUNT|WITHOUTCOUNT] [TIMEOUT ms] [PARAMS count (name value)...] [DIALECT dialect]"
#define CURSOR_OPTIONS "[COUNT count] [MAXIDLE ms]"
#define VECTOR_OPTIONS                                                                             \
    "(FLAT|HNSW) count TYPE (FLOAT32|FLOAT64|FLOAT16|BFLOAT16|INT8|UINT8) DIM dimensions "         \
    "DISTANCE_METRIC (L2|IP|COSINE) [INITIAL_CAP capacity] [BLOCK_SIZE length] [M number] "        \
    "[EF_CONSTRUCTION number] [EF_RUNTIME number] [EPSILON epsilon] [RERANK (TRUE|FALSE)]"
#define FIELD_DEFINITIONS                                                                          \
    "(field [AS alias] (TEXT [WEIGHT weight] [NOSTEM]|TAG [SEPARATOR separator] "                  \
    "[CASESENSITIVE]|NUMERIC|GEO|VECTOR " VECTOR_OPTIONS                                           \
    ") [WITHSUFFIXTRIE] [INDEXEMPTY] [SORTABLE] [UNF] [NOINDEX] [INDEXMISSING])..."
#define REDUCERS                                                                                   \
    "(COUNT|COUNT_DISTINCT|COUNT_DISTINCTISH|SUM|MIN|MAX|AVG|STDDEV|QUANTILE|TOLIST|FIRST_VALUE|"  \
    "RANDOM_SAMPLE)"
#define PIPELINE_STEPS                                                                             \
    "[LOAD (*|count (field [AS alias])...)|APPLY expression [AS alias]|FILTER expression|GROUPBY " \
    "count [property]... [REDUCE " REDUCERS                                                        \
    " count [argument]... [BY property [ASC|DESC]] [AS alias]]...|SORTBY count (property "         \
    "[ASC|DESC])... [MAX number]|LIMIT offset count]..."

const struct command commands_search[] = {
    {"ft.create", -5, WRITES, run_create_index,
        "index-name [ON (HASH|JSON)] [PREFIX count prefix...] [FILTER expression] [LANGUAGE "
        "language] [SCORE score] [STOPWORDS count [word]...] [SKIPINITIALSCAN] [NOOFFSETS] [NOHL] "
        "[NOFIELDS] [NOFREQS] [MAXTEXTFIELDS] SCHEMA " FIELD_DEFINITIONS,
        "8.0.0", "O(N) for N keys with the prefixes, in the background",
        "Create an index of hashes or JSON documents", .kind = KIND_INDEX},
    {"ft.alter", -5, WRITES, run_alter_index,
        "index-name [SKIPINITIALSCAN] SCHEMA ADD " FIELD_DEFINITIONS, "8.0.0",
        "O(N) for N documents, in the background", "Add fields to an index", .kind = KIND_INDEX},
    {"ft.dropindex", -2, REMOVES, run_drop_index, "index-name [DD]", "8.0.0",
        "O(1), or O(N) for N documents with DD", "Delete an index, and with DD its documents",
        .kind = KIND_INDEX, .variant = DROP_KEEPS_DOCUMENTS},
    {"ft.drop", -2, REMOVES, run_drop_index, "index-name [KEEPDOCS]", "8.0.0",
        "O(N) for N documents", "Delete an index and its documents", .kind = KIND_INDEX,
        .variant = DROP_DELETES_DOCUMENTS},
    {"ft.aliasadd", 3, WRITES, run_alias, "alias index-name", "8.0.0", "O(1)",
        "Add an alias for an index", .kind = KIND_INDEX, .variant = ALIAS_ADD},
    {"ft.aliasupdate", 3, WRITES, run_alias, "alias index-name", "8.0.0", "O(1)",
        "Add an alias, or move it to another index", .kind = KIND_INDEX, .variant = ALIAS_UPDATE},
    {"ft.aliasdel", 2, REMOVES, run_alias, "alias", "8.0.0", "O(1)", "Delete an alias",
        .kind = KIND_INDEX, .variant = ALIAS_DELETE},
    {"ft._list", 1, COMMAND_READ | COMMAND_KEYSPACE, SPECS(VISIBLE_KEYS), run_list_indexes, "",
        "8.0.0", "O(N) for N indexes", "List the indexes of the bucket", .hooks = &list_hooks,
        .categories = "@read @search @slow"},
    {"ft.info", 2, READS, run_info_index, "index-name", "8.0.0", "O(1)", "Describe an index",
        .kind = KIND_INDEX},
    {"ft.tagvals", 3, READS, run_tagvals, "index-name field", "8.0.0", "O(N) for N distinct tags",
        "List the values of a tag field", .kind = KIND_INDEX},
    {"ft.search", -3, READS, run_search,
        "index-name query [NOCONTENT] [WITHSCORES] [WITHSORTKEYS] [WITHPAYLOADS] [FILTER field min "
        "max]... [GEOFILTER field longitude latitude radius (M|KM|FT|MI)]... [RETURN count [field "
        "[AS alias]]...] [SORTBY field [ASC|DESC]] [LIMIT offset count] " QUERY_OPTIONS,
        "8.0.0", "O(N) for N matches", "Find documents", .kind = KIND_INDEX},
    {"ft.aggregate", -3, READS, run_aggregate,
        "index-name query " PIPELINE_STEPS " [ADDSCORES] [WITHCURSOR " CURSOR_OPTIONS
        "] " QUERY_OPTIONS,
        "8.0.0", "O(N) for N matches", "Find documents, and group, compute and sort their fields",
        .kind = KIND_INDEX, .writes_with = "withcursor"},
    {CONTAINER_ROW("ft.cursor", "8.0.0", "Read the rows of FT.AGGREGATE in batches")},
    CURSOR_ROW("ft.cursor|read", -4, run_cursor_read, "index-name cursor " CURSOR_OPTIONS,
        "Return the next rows of a cursor"),
    CURSOR_ROW("ft.cursor|del", 4, run_cursor_delete, "index-name cursor", "Delete a cursor"),
    {HELP_ROW("ft.cursor|help", "8.0.0")},
    {0},
};

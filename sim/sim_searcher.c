#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "resp/reply.h"
#include "sim/search_draw.h"
#include "sim/sim_actor.h"
#include "sim/sim_command.h"
#include "sim/sim_index_audit.h"

/* Searchers: clients that share the documents and indexes of one bucket. They write, create, alter and drop at will,
 * through any node, while keys expire and are evicted. No model follows the writes. Instead a script takes a *census*:
 * it reads every document, and sim/search_model.h answers from that. So an unknown outcome needs no care.
 *
 * - In a MULTI or script, a census follows the query, and the two must agree.
 * - Plain queries, which followers and read phases serve, come in rounds. A searcher writes, and has the leader take a
 *   census. At its reply all searchers query their nodes. If one of them disagrees, a second census follows. The query
 *   was wrong if both are equal and no node has run a write since the first: expiry and eviction only remove.
 * - An index that a census has listed is in all later ones, unless FT.DROPINDEX or FLUSHDB was sent.
 * - FT.DROPINDEX DD, in the place of such queries, must leave none of the index's documents.
 * - When the faults have ended, every index must answer, and pass index_check() on every replica. Then all are dropped,
 *   and none of their records may stay. */

enum { SEARCHERS = 4, STEPS_MAX = 16, QUERIES_MAX = 6, INDEXES_WANTED = 3, LISTED_MAX = 16 };
enum { PATIENCE_MS = 200, TURNS_PER_CHECK = 50, NAME_SIZE = 12, SCRIPT_WORDS_MAX = 400 };

#define CENSUS_FUNCTION                                                                            \
    "local function census()\n"                                                                    \
    "  local keys, documents = redis.call('keys', '*:*'), {}\n"                                    \
    "  table.sort(keys)\n"                                                                         \
    "  for _, key in ipairs(keys) do\n"                                                            \
    "    local type = redis.call('type', key).ok\n"                                                \
    "    if type ~= 'string' and type ~= 'none' then\n"                                            \
    "      documents[#documents + 1] =\n"                                                          \
    "        {key, redis.call(type == 'hash' and 'hgetall' or 'json.get', key)}\n"                 \
    "    end\n"                                                                                    \
    "  end\n"                                                                                      \
    "  return {redis.call('ft._list'), documents}\n"                                               \
    "end\n"
static const char census_script[] = CENSUS_FUNCTION "return census()";
/* Runs its arguments as commands, each of which ends with a newline. */
static const char batch_script[] = CENSUS_FUNCTION
    "local replies, first = {}, 1\n"
    "for i, word in ipairs(ARGV) do\n"
    "  if word == '\\n' then\n"
    "    if ARGV[first] == 'FAIL' then error('planned failure') end\n"
    "    replies[#replies + 1] =\n"
    "      ARGV[first] == 'EVAL_RO' and census() or redis.pcall(unpack(ARGV, first, i - 1))\n"
    "    first = i + 1\n"
    "  end\n"
    "end\n"
    "return replies";

struct known_index {
    struct model_schema schema;
    uint32_t first_fields; /* the set that FT.CREATE has; FT.ALTER adds the others */
    enum { ALTER_UNSENT, ALTER_SENT, ALTER_DONE } alter;
    uint64_t listed_at; /* the number of the first census that had it; 0: none */
    bool may_be_dropped;
};

struct asked_query {
    uint32_t index;
    bool is_after_alter;
    struct model_query query;
};

enum step_kind {
    STEP_WRITE,
    STEP_CREATE,
    STEP_ALTER,
    STEP_FLUSH,
    STEP_PURGE,
    STEP_USE_INDEX, /* FT.DROPINDEX, or a search whose result is not compared */
    STEP_LIFT_QUOTA,
    STEP_QUERY,
    STEP_CENSUS
};

/* The commands that a searcher has sent together. */
struct batch {
    enum { FORM_PLAIN, FORM_MULTI, FORM_SCRIPT } form;
    uint32_t round; /* that it belongs to; 0: none */
    uint64_t censuses; /* so many were received before it was sent */
    struct buffer words;
    uint32_t count, answered, query_count;
    struct step {
        enum step_kind kind;
        uint32_t number; /* of its index, or its place in `queries` */
    } steps[STEPS_MAX];
    struct asked_query queries[QUERIES_MAX];
    bool has_purged;
};

enum phase { PHASE_WRITE, PHASE_FIRST_CENSUS, PHASE_QUERY, PHASE_SECOND_CENSUS };
enum stage { STAGE_WORK, STAGE_LIFT_QUOTA, STAGE_QUERY_ALL, STAGE_AUDIT, STAGE_DROP_ALL };

struct searchers {
    struct sim_cluster *cluster;
    struct corpus corpus;
    ARRAY(struct known_index) indexes; /* by the number in their names */
    uint32_t listed[LISTED_MAX], listed_count; /* the indexes that are thought to exist */
    uint64_t censuses; /* received */
    uint32_t open_flushes; /* that were sent, and may yet run */
    uint64_t first_index_ns; /* leaders come and go before then, and learn that there is none */
    bool must_gather;
    enum stage stage;
    uint32_t final_queries; /* STAGE_QUERY_ALL: so many have agreed */
    struct index_progress progress;

    uint32_t round, batches_left;
    enum phase phase;
    uint64_t phase_ns; /* when it began */
    struct buffer first_reply;
    struct census first, latest;
    bool has_run_first, has_run_write; /* the first census; a write since then */
    char suspicion[400]; /* how a query of this round has disagreed */

    struct actor *actors[SEARCHERS];
    struct batch batches[SEARCHERS];
};

static void on_ran(struct sim_cluster *cluster, const struct call *call, struct bytes answer)
{
    struct searchers *all = cluster->searchers;
    uint64_t round;
    (void)answer;
    if (call->bucket != ACTOR_BUCKET) return;
    if (call->argc == 4 && bytes_equal(call->argv[1], bytes_of_text(census_script))) {
        all->has_run_first |=
            bytes_decimal(call->argv[3], UINT32_MAX, &round) && round == all->round;
    } else if (!bytes_is_word(call->argv[0], "ft.dropindex")) { /* which only removes */
        all->has_run_write |= all->has_run_first && command_has(call->command, COMMAND_WRITE);
    }
}

static void *open_searchers(struct sim_cluster *cluster)
{
    struct searchers *all = calloc(1, sizeof *all);
    ASSERT(all != NULL);
    all->cluster = cluster;
    all->corpus = corpus_draw(&cluster->prng);
    /* TOGETHER chooses another slot than a bucket that gathers itself */
    all->must_gather = prng_chance(&cluster->prng, 2, 3);
    if (prng_chance(&cluster->prng, 1, 3))
        all->first_index_ns = prng_below(&cluster->prng, cluster->options->ticks * TICK_NS / 2 + 1);
    cluster->searchers = all;
    cluster->ran = on_ran;
    return all;
}

static void close_searchers(void *state)
{
    struct searchers *all = state;
    for (int i = 0; i < SEARCHERS; i++)
        buffer_deinit(&all->batches[i].words);
    buffer_deinit(&all->first_reply);
    free(all->indexes.at);
    free(all);
}

static const char *index_name(uint32_t number, char room[NAME_SIZE])
{
    snprintf(room, NAME_SIZE, "i%u", number);
    return room;
}

/* Returns how many indexes the census has, and writes their numbers. */
static uint32_t list_indexes(const struct census *census, uint32_t numbers_out[LISTED_MAX])
{
    struct bytes rest = census->indexes;
    uint32_t count = 0;
    uint64_t number;
    for (struct answer_piece name; count < LISTED_MAX && reply_take(&rest, &name);) {
        if (name.text.size > 1 && bytes_decimal(bytes_skip(name.text, 1), UINT32_MAX, &number))
            numbers_out[count++] = (uint32_t)number;
    }
    return count;
}

static bool has_index(const struct census *census, uint32_t index)
{
    uint32_t numbers[LISTED_MAX], count = list_indexes(census, numbers);
    while (count > 0 && numbers[count - 1] != index)
        count--;
    return count > 0;
}

static void enter(struct searchers *all, enum phase phase, uint32_t batches)
{
    all->phase = phase;
    all->phase_ns = all->cluster->now_ns;
    all->batches_left = batches;
}

/* ---- sending ---- */

static struct batch *batch_of(const struct actor *actor)
{
    return &((struct searchers *)actor->state)->batches[actor->which];
}

static uint32_t below(const struct actor *actor, uint32_t bound)
{
    return (uint32_t)prng_below(actor->prng, bound);
}

/* Returns where the step's command goes. */
static struct buffer *add_step(struct actor *actor, enum step_kind kind, uint32_t number)
{
    struct batch *batch = batch_of(actor);
    ASSERT(batch->count < STEPS_MAX);
    batch->steps[batch->count++] = (struct step){kind, number};
    return &batch->words;
}

static void add_writes(struct actor *actor, uint32_t count)
{
    const struct searchers *all = actor->state;
    for (uint32_t i = 0; i < count; i++)
        write_draw(actor->prng, &all->corpus, add_step(actor, STEP_WRITE, 0));
}

/* The first census of a round has its number. Only the leader has all writes that may yet commit. */
static void add_census(struct actor *actor, uint32_t round)
{
    const struct batch *batch = batch_of(actor);
    struct buffer *out = add_step(actor, STEP_CENSUS, 0);
    words_add(out, batch->form == FORM_PLAIN ? "EVAL" : "EVAL_RO");
    if (batch->form != FORM_SCRIPT) words_add(out, "%s", census_script);
    words_add_command(out, "0 %u", round);
}

static void draw_query(
    struct actor *actor, uint32_t index, struct asked_query *asked_out, struct buffer *out)
{
    const struct known_index *known = &((struct searchers *)actor->state)->indexes.at[index];
    char name[NAME_SIZE];
    asked_out->index = index;
    asked_out->is_after_alter = known->alter == ALTER_DONE;
    query_draw(actor->prng, &known->schema,
        asked_out->is_after_alter ? known->schema.fields : known->first_fields, &asked_out->query);
    query_print(&asked_out->query, &known->schema, index_name(index, name), out);
}

static void add_query(struct actor *actor, uint32_t index)
{
    struct batch *batch = batch_of(actor);
    ASSERT(batch->query_count < QUERIES_MAX);
    uint32_t place = batch->query_count++;
    draw_query(actor, index, &batch->queries[place], add_step(actor, STEP_QUERY, place));
}

/* Mostly one that exists. There must have been one. */
static uint32_t draw_index(const struct actor *actor)
{
    const struct searchers *all = actor->state;
    if (all->listed_count > 0 && below(actor, 30) > 0)
        return all->listed[below(actor, all->listed_count)];
    return below(actor, (uint32_t)all->indexes.count);
}

static void add_queries(struct actor *actor)
{
    const struct searchers *all = actor->state;
    for (uint32_t left = 1 + below(actor, QUERIES_MAX); left > 0 && all->indexes.count > 0; left--)
        add_query(actor, draw_index(actor));
}

static void add_create(struct actor *actor)
{
    struct searchers *all = actor->state;
    char name[NAME_SIZE];
    uint32_t index = (uint32_t)all->indexes.count;
    struct known_index *known = ARRAY_ADD(&all->indexes);
    ASSERT(known != NULL);
    *known = (struct known_index){.schema = schema_draw(actor->prng, &all->corpus)};
    known->may_be_dropped = all->open_flushes > 0;
    known->first_fields = known->schema.fields & below(actor, 1 << MODEL_FIELDS);
    if (known->first_fields == 0 || below(actor, 3) > 0) known->first_fields = known->schema.fields;
    if (known->first_fields == known->schema.fields) known->alter = ALTER_DONE;
    all->listed[all->listed_count++] = index;
    schema_print(&known->schema, index_name(index, name), known->first_fields, false,
        add_step(actor, STEP_CREATE, index));
}

/* Creates or alters an index, if there is a need. Returns whether it has. */
static bool add_definition(struct actor *actor)
{
    struct searchers *all = actor->state;
    char name[NAME_SIZE];
    if (actor->cluster->now_ns < all->first_index_ns) return false;
    if (all->listed_count < INDEXES_WANTED && below(actor, 1 + 3 * all->listed_count) == 0) {
        add_create(actor);
        return true;
    }
    if (all->listed_count == 0) return false;
    uint32_t index = draw_index(actor);
    struct known_index *known = &all->indexes.at[index];
    if (known->alter == ALTER_DONE || (known->alter == ALTER_UNSENT && below(actor, 8) > 0))
        return false;
    known->alter = ALTER_SENT;
    schema_print(&known->schema, index_name(index, name),
        known->schema.fields & ~known->first_fields, true, add_step(actor, STEP_ALTER, index));
    return true;
}

/* A script that writes, perhaps searches, and fails. */
static void add_failure(struct actor *actor)
{
    const struct searchers *all = actor->state;
    struct buffer *out = add_step(actor, STEP_WRITE, 0), commands = {0};
    struct asked_query unanswered;
    for (uint32_t left = 1 + below(actor, 2); left > 0; left--)
        write_draw(actor->prng, &all->corpus, &commands);
    if (all->indexes.count > 0 && below(actor, 4) > 0)
        draw_query(actor, draw_index(actor), &unanswered, &commands);
    words_add_command(&commands, "FAIL");
    words_add(out, "EVAL");
    words_add(out, "%s", batch_script);
    words_add(out, "0");
    for (const char *word = (const char *)commands.at;
        word < (const char *)commands.at + commands.size; word += strlen(word) + 1)
        words_add(out, "%s", strcmp(word, "\n") == 0 ? "\\n" : word);
    words_add(out, "\n");
    buffer_deinit(&commands);
}

static void add_drop(struct actor *actor, bool purges)
{
    struct searchers *all = actor->state;
    uint32_t index = draw_index(actor);
    all->indexes.at[index].may_be_dropped = true;
    words_add_command(add_step(actor, purges ? STEP_PURGE : STEP_USE_INDEX, index),
        "FT.DROPINDEX i%u%s", index, purges ? " DD" : "");
}

static void add_flush(struct actor *actor)
{
    struct searchers *all = actor->state;
    all->open_flushes++;
    for (size_t i = 0; i < all->indexes.count; i++)
        all->indexes.at[i].may_be_dropped = true;
    words_add_command(add_step(actor, STEP_FLUSH, 0), "FLUSHDB");
}

static void add_quota(struct actor *actor)
{
    static const char *const policies[] = {
        "noeviction", "allkeys-lru", "allkeys-lru", "allkeys-random", "volatile-ttl"};
    const struct searchers *all = actor->state;
    uint32_t keys = below(actor, 2) * (1 + all->corpus.keys + below(actor, all->corpus.keys));
    uint32_t bytes = keys > 0 ? 0 : all->corpus.keys * (1500 + below(actor, 5000));
    words_add_command(add_step(actor, STEP_WRITE, 0),
        "BUCKET SET %d MAXKEYS %u MAXBYTES %u EVICTION %s", ACTOR_BUCKET, keys, bytes,
        policies[below(actor, sizeof policies / sizeof *policies)]);
}

/* A script that uses two buckets gathers both in one range, so the indexes move to another slot. */
static void add_move(struct actor *actor)
{
    words_add_command(add_step(actor, STEP_WRITE, 0), "BUCKET SET %d AUTO", ACTOR_BUCKET);
    struct buffer *out = add_step(actor, STEP_WRITE, 0);
    words_add(out, "EVAL");
    words_add(out, "redis.call('set', 'x', 1) redis.call('select', %d) redis.call('set', 'x', 1)",
        ACTOR_BUCKET + 1);
    words_add_command(out, "0");
}

static void add_transaction(struct actor *actor)
{
    struct batch *batch = batch_of(actor);
    batch->form = below(actor, 2) == 0 ? FORM_MULTI : FORM_SCRIPT;
    add_writes(actor, below(actor, 4));
    if (below(actor, 6) == 0) (void)add_definition(actor);
    if (batch->form == FORM_MULTI && below(actor, 3) == 0) add_failure(actor);
    if (below(actor, 3) > 0) {
        add_queries(actor);
        add_census(actor, 0);
    }
    add_writes(actor, batch->count == 0 ? 1 : below(actor, 2));
}

static void add_work(struct actor *actor)
{
    struct searchers *all = actor->state;
    const struct sim_cluster *cluster = actor->cluster;
    uint32_t dice = below(actor, 1000);
    if (dice < 2 && regrouper_allows_flush(cluster)) {
        add_flush(actor);
    } else if (dice < 25 && all->listed_count > 1) {
        add_drop(actor, false);
    } else if (dice < 40 && cluster->regrouper != NULL && regrouper_allows_flush(cluster)) {
        add_move(actor);
    } else if (dice < 55 && cluster->options->seed % 3 == 0) {
        add_quota(actor);
    } else if (dice < 100) {
        add_failure(actor);
    } else if (dice < 450) {
        add_transaction(actor);
    } else {
        add_writes(actor, 1 + below(actor, 6));
    }
}

static void begin_round(struct actor *actor)
{
    struct searchers *all = actor->state;
    struct batch *batch = batch_of(actor);
    batch->round = ++all->round;
    all->has_run_first = all->has_run_write = false;
    all->suspicion[0] = '\0';
    enter(all, PHASE_FIRST_CENSUS, 0);
    if (all->stage != STAGE_WORK) {
        add_census(actor, all->round);
        return;
    }
    add_writes(actor, below(actor, 3));
    const struct step *definition = add_definition(actor) ? &batch->steps[batch->count - 1] : NULL;
    /* a follower forwards this search with the definition, so it runs the backfill; later queries check the result */
    if (definition != NULL && below(actor, 2) == 0) {
        words_add_command(add_step(actor, STEP_USE_INDEX, definition->number),
            "FT.SEARCH i%u * NOCONTENT", definition->number);
    }
    add_writes(actor, below(actor, 2));
    add_census(actor, all->round);
    /* later queries would seldom meet the backfill of so few keys */
    for (int i = 0; definition != NULL && i < 2; i++)
        add_query(actor, definition->number);
}

static void add_to_round(struct actor *actor)
{
    struct searchers *all = actor->state;
    batch_of(actor)->round = all->round;
    all->batches_left--;
    if (all->phase == PHASE_SECOND_CENSUS) {
        add_census(actor, 0);
    } else if (all->stage == STAGE_QUERY_ALL) {
        if (all->final_queries < all->listed_count)
            add_query(actor, all->listed[all->final_queries]);
    } else if (all->listed_count > 0 &&
        (all->stage == STAGE_DROP_ALL || (all->listed_count > 1 && below(actor, 150) == 0))) {
        add_drop(actor, all->stage == STAGE_WORK || below(actor, 4) == 0);
        add_census(actor, 0);
        enter(all, PHASE_SECOND_CENSUS, 0);
    } else if (all->stage == STAGE_WORK) {
        add_queries(actor);
    }
}

static void send_batch(struct actor *actor)
{
    const struct batch *batch = batch_of(actor);
    const char *words[SCRIPT_WORDS_MAX] = {"EVAL", batch_script, "0"};
    size_t count = batch->form == FORM_SCRIPT ? 3 : 0;
    if (batch->form == FORM_MULTI) actor_send(actor, (const char *[]){"MULTI", NULL});
    for (const char *word = (const char *)batch->words.at;
        word < (const char *)batch->words.at + batch->words.size; word += strlen(word) + 1) {
        ASSERT(count + 1 < SCRIPT_WORDS_MAX);
        if (batch->form == FORM_SCRIPT || strcmp(word, "\n") != 0) {
            words[count++] = strcmp(word, "\\n") == 0 ? "\n" : word;
            continue;
        }
        words[count] = NULL;
        actor_send(actor, words);
        count = 0;
    }
    if (batch->form == FORM_SCRIPT) actor_send(actor, words);
    if (batch->form == FORM_MULTI) actor_send(actor, (const char *[]){"EXEC", NULL});
}

static void act(struct actor *actor)
{
    struct searchers *all = actor->state;
    struct batch *batch = batch_of(actor);
    bool is_late = actor->cluster->now_ns > all->phase_ns + PATIENCE_MS * MILLISECOND;
    bool is_over = all->batches_left == 0 && !actors_wait(actor->cluster, &searchers_kind);
    all->actors[actor->which] = actor;
    buffer_reset(&batch->words, SIZE_MAX);
    *batch = (struct batch){.censuses = all->censuses, .words = batch->words};
    if (all->stage == STAGE_AUDIT) return;
    /* the last queries may take as long as a backfill */
    if (all->phase != PHASE_WRITE && (is_over || (is_late && all->stage == STAGE_WORK)))
        enter(all, PHASE_WRITE, all->stage == STAGE_WORK ? 2 + below(actor, 16) : 0);
    if (all->must_gather) {
        const struct node *node = actor->cluster->machines[actor->machine].node;
        all->must_gather = node_bucket_range(node, ACTOR_BUCKET) == 0;
        words_add_command(add_step(actor, STEP_WRITE, 0), "BUCKET SET %d TOGETHER", ACTOR_BUCKET);
    } else if (all->stage == STAGE_LIFT_QUOTA) {
        words_add_command(add_step(actor, STEP_LIFT_QUOTA, 0), "BUCKET SET %d MAXKEYS 0 MAXBYTES 0",
            ACTOR_BUCKET);
    } else if (all->phase != PHASE_WRITE) {
        if (all->batches_left > 0) add_to_round(actor);
    } else if (all->batches_left > 0) {
        all->batches_left--;
        if (all->stage == STAGE_WORK) add_work(actor);
    } else if (is_over || is_late) {
        begin_round(actor);
    }
    if (batch->count > 0) send_batch(actor);
}

/* ---- receiving ---- */

static bool mentions(struct bytes text, const char *part)
{
    for (; text.size > 0; text = bytes_skip(text, 1)) {
        if (bytes_have_prefix(text, bytes_of_text(part))) return true;
    }
    return false;
}

/* Returns whether the reply is an error that says nothing about the bucket's content. */
static bool is_refusal(struct searchers *all, struct bytes reply)
{
    struct bytes text;
    enum answer_error error = answer_error_in(reply, &text);
    if (error == ANSWER_SOUND) return false;
    bool is_spread = all->cluster->regrouper != NULL &&
        (error == ANSWER_SEVERAL_RANGES || mentions(text, "SPREAD"));
    all->must_gather |= is_spread;
    return is_spread || actor_may_get(error);
}

static bool says_index_is_missing(struct bytes reply)
{
    return mentions(reply, "no such index") || mentions(reply, "Unknown index name");
}

/* Whether a census had the index before the actor's batch was sent, and nobody has dropped it. */
static bool must_exist(const struct actor *actor, uint32_t index)
{
    const struct known_index *known = &((struct searchers *)actor->state)->indexes.at[index];
    return !known->may_be_dropped && known->listed_at != 0 &&
        known->listed_at <= batch_of(actor)->censuses;
}

/* An index makes no write fail, whatever its values. */
static void check_write(struct actor *actor, struct bytes reply)
{
    static const char *const usual[] = {"WRONGTYPE", "wrong Redis type", "no such key",
        "not an integer", "are the same", "created at the root", "key that doesn't exist",
        "planned failure"};
    if (reply.at[0] != '-' || is_refusal(actor->state, reply)) return;
    for (size_t i = 0; i < sizeof usual / sizeof *usual; i++) {
        if (mentions(reply, usual[i])) return;
    }
    actor_violation(actor, reply, "no fault explains this error");
}

static enum model_verdict judge(struct searchers *all, const struct census *census,
    const struct asked_query *asked, struct bytes reply, char reason_out[MODEL_REASON_SIZE])
{
    const struct known_index *known = &all->indexes.at[asked->index];
    struct model_schema schema = known->schema;
    if (is_refusal(all, reply)) return MODEL_ABSTAINS;
    if (!has_index(census, asked->index)) {
        snprintf(reason_out, MODEL_REASON_SIZE, "there is no such index");
        return says_index_is_missing(reply) ? MODEL_AGREES : MODEL_DIFFERS;
    }
    enum model_verdict verdict = MODEL_DIFFERS;
    if (known->alter != ALTER_UNSENT)
        verdict = model_judge(census, &schema, &asked->query, reply, reason_out);
    schema.fields = known->first_fields;
    if (verdict == MODEL_DIFFERS && !asked->is_after_alter)
        verdict = model_judge(census, &schema, &asked->query, reply, reason_out);
    return verdict;
}

/* Replaces all but the printable characters by blanks. */
static const char *one_line(struct buffer *text)
{
    for (size_t i = 0; i < text->size; i++) {
        if (text->at[i] < ' ' || text->at[i] > '~') text->at[i] = ' ';
    }
    ASSERT(buffer_append(text, "", 1) == OK);
    return (const char *)text->at;
}

/* With --verbose, shows all that the model has used. */
static void describe(const struct actor *actor, const struct census *census,
    const struct asked_query *asked, struct bytes reply, const char *reason, char *out, size_t size)
{
    const struct searchers *all = actor->state;
    const struct model_schema *schema = &all->indexes.at[asked->index].schema;
    struct buffer text = {0};
    char name[NAME_SIZE];
    query_print(&asked->query, schema, index_name(asked->index, name), &text);
    snprintf(out, size, "%s, in the reply of m%u to %s", reason, actor->machine, one_line(&text));
    schema_print(schema, name, schema->fields, false, &text);
    ASSERT(buffer_append(&text, reply.at, reply.size) == OK);
    sim_cluster_note(actor->cluster, "%s: %s", reason, one_line(&text));
    for (uint32_t i = 0; i < census->count; i++) {
        const struct model_document *document = &census->documents[i];
        buffer_reset(&text, SIZE_MAX);
        buffer_printf(&text, "%.*s%s", (int)document->key.size, document->key.at,
            model_indexes(schema, document) ? "" : " (not in the index)");
        for (enum model_field field = 0; field < MODEL_PADDING; field++) {
            struct bytes value = document->fields[field];
            if (value.at == NULL) continue;
            buffer_printf(&text, " %s=%.*s", model_field_names[field], (int)value.size, value.at);
        }
        sim_cluster_note(actor->cluster, "  %s", one_line(&text));
    }
    buffer_deinit(&text);
}

/* False: the reply is none. */
static bool take_census(struct actor *actor, struct bytes reply, struct census *census_out)
{
    struct searchers *all = actor->state;
    if (is_refusal(all, reply)) return false;
    if (!census_read(reply, census_out)) {
        actor_violation(actor, reply, "this is no census");
        return false;
    }
    all->listed_count = list_indexes(census_out, all->listed);
    all->censuses++;
    for (uint32_t i = 0; i < all->indexes.count; i++) {
        struct known_index *known = &all->indexes.at[i];
        if (known->may_be_dropped) continue;
        bool is_listed = has_index(census_out, i);
        if (is_listed && known->listed_at == 0) known->listed_at = all->censuses;
        if (!is_listed && must_exist(actor, i))
            sim_cluster_violation(actor->cluster, "the index i%u is gone", i);
    }
    return true;
}

static void on_first_census(struct actor *actor, struct bytes reply)
{
    struct searchers *all = actor->state;
    buffer_reset(&all->first_reply, SIZE_MAX);
    ASSERT(buffer_append(&all->first_reply, reply.at, reply.size) == OK);
    if (!take_census(actor, buffer_view(&all->first_reply), &all->first)) return;
    if (all->stage == STAGE_QUERY_ALL && all->final_queries >= all->listed_count)
        all->stage = STAGE_AUDIT;
    enter(all, PHASE_QUERY, all->stage == STAGE_WORK ? SEARCHERS : 1);
    /* at once, while the followers may still lack the write */
    for (int i = 0; i < SEARCHERS && all->stage == STAGE_WORK; i++) {
        if (all->actors[i] == NULL) continue;
        all->actors[i]->next_ns = 0;
        machine_wake(&actor->cluster->machines[all->actors[i]->machine]);
    }
}

static void on_plain_query(struct actor *actor, const struct asked_query *asked, struct bytes reply)
{
    struct searchers *all = actor->state;
    char reason[MODEL_REASON_SIZE];
    enum model_verdict verdict = judge(all, &all->first, asked, reply, reason);
    actor->cluster->result->seen[SIM_SEEN_SEARCHES] += verdict == MODEL_AGREES;
    all->final_queries += verdict == MODEL_AGREES && all->stage == STAGE_QUERY_ALL;
    if (verdict != MODEL_DIFFERS) return;
    actor->cluster->result->seen[SIM_SEEN_OUTDATED_CENSUSES]++;
    describe(actor, &all->first, asked, reply, reason, all->suspicion, sizeof all->suspicion);
    enter(all, PHASE_SECOND_CENSUS, 1);
}

static void check_purged(struct actor *actor, uint32_t index)
{
    const struct searchers *all = actor->state;
    const struct known_index *known = &all->indexes.at[index];
    /* an index that lacks the fields of its FT.ALTER has these documents too */
    for (uint32_t i = 0; i < all->latest.count; i++) {
        const struct model_document *document = &all->latest.documents[i];
        for (uint32_t j = 0; j < all->first.count; j++) {
            if (bytes_equal(all->first.documents[j].key, document->key) &&
                model_indexes(&known->schema, &all->first.documents[j])) {
                sim_cluster_violation(actor->cluster, "FT.DROPINDEX i%u DD has left %.*s", index,
                    (int)document->key.size, document->key.at);
            }
        }
    }
}

static void on_second_census(struct actor *actor, struct bytes reply)
{
    const struct batch *batch = batch_of(actor);
    struct searchers *all = actor->state;
    ASSERT(all->has_run_first);
    if (!take_census(actor, reply, &all->latest) || all->has_run_write) return;
    if (batch->has_purged) check_purged(actor, batch->steps[0].number);
    if (all->suspicion[0] != '\0' && bytes_equal(reply, buffer_view(&all->first_reply)))
        sim_cluster_violation(actor->cluster, "%s", all->suspicion);
}

static void on_write(struct actor *actor, struct step step, struct bytes reply)
{
    struct searchers *all = actor->state;
    bool is_done = reply.at[0] == '+';
    bool was_altered = step.kind == STEP_ALTER && mentions(reply, "Duplicate field");
    bool names_index =
        step.kind == STEP_ALTER || step.kind == STEP_PURGE || step.kind == STEP_USE_INDEX;
    if (names_index && says_index_is_missing(reply)) {
        if (must_exist(actor, step.number)) actor_violation(actor, reply, "this index exists");
    } else if (!was_altered) {
        check_write(actor, reply);
    }
    if (step.kind == STEP_FLUSH) all->open_flushes -= is_done;
    if (step.kind == STEP_PURGE) batch_of(actor)->has_purged = is_done;
    if (step.kind == STEP_ALTER && (is_done || was_altered))
        all->indexes.at[step.number].alter = ALTER_DONE;
    if (step.kind == STEP_LIFT_QUOTA && is_done && all->stage == STAGE_LIFT_QUOTA)
        all->stage = STAGE_QUERY_ALL;
}

static void on_plain_reply(struct actor *actor, struct step step, struct bytes reply)
{
    struct searchers *all = actor->state;
    struct batch *batch = batch_of(actor);
    bool is_current = batch->round == all->round;
    if (step.kind == STEP_QUERY) {
        if (is_current && all->phase == PHASE_QUERY)
            on_plain_query(actor, &batch->queries[step.number], reply);
    } else if (step.kind == STEP_CENSUS) {
        if (is_current && all->phase == PHASE_FIRST_CENSUS) {
            on_first_census(actor, reply);
        } else if (is_current && all->phase == PHASE_SECOND_CENSUS) {
            on_second_census(actor, reply);
        }
    } else {
        on_write(actor, step, reply);
    }
}

/* Takes a reply off the front, with all its elements. */
static struct bytes take_whole(struct bytes *rest)
{
    struct bytes whole = *rest;
    struct answer_piece piece;
    for (int64_t left = 1; left > 0 && reply_take(rest, &piece); left--)
        left += piece.type == ANSWER_ARRAY ? piece.number : 0;
    whole.size -= rest->size;
    return whole;
}

static void on_transaction(struct actor *actor, struct bytes reply)
{
    struct searchers *all = actor->state;
    const struct batch *batch = batch_of(actor);
    struct bytes rest = reply, results[QUERIES_MAX] = {0};
    struct answer_piece array;
    if (is_refusal(all, reply)) return;
    if (!command_take(&rest, ANSWER_ARRAY, &array) || array.number != batch->count) {
        actor_violation(actor, reply, "each command must have a reply");
        return;
    }
    for (const struct step *step = batch->steps; step < batch->steps + batch->count; step++) {
        struct bytes part = take_whole(&rest);
        if (step->kind < STEP_QUERY) on_write(actor, *step, part);
        if (step->kind == STEP_QUERY) results[step->number] = part;
        if (step->kind != STEP_CENSUS || !take_census(actor, part, &all->latest)) continue;
        for (uint32_t i = 0; i < batch->query_count; i++) {
            char reason[MODEL_REASON_SIZE], text[sizeof all->suspicion];
            const struct asked_query *asked = &batch->queries[i];
            enum model_verdict verdict = judge(all, &all->latest, asked, results[i], reason);
            actor->cluster->result->seen[SIM_SEEN_INNER_SEARCHES] += verdict == MODEL_AGREES;
            if (verdict != MODEL_DIFFERS) continue;
            describe(actor, &all->latest, asked, results[i], reason, text, sizeof text);
            sim_cluster_violation(actor->cluster, "in a transaction, %s", text);
        }
    }
}

static void on_reply(struct actor *actor, struct bytes reply)
{
    struct batch *batch = batch_of(actor);
    if (batch->form == FORM_PLAIN) {
        on_plain_reply(actor, batch->steps[batch->answered++], reply);
    } else if (actor->awaited == 0) {
        on_transaction(actor, reply);
    } else {
        check_write(actor, reply);
    }
    if (actor->awaited == 0 && below(actor, 20) == 0) actor_move(actor);
}

static void on_close(struct actor *actor)
{
    (void)actor;
}

static void check(struct machine *machine)
{
    struct searchers *all = machine->cluster->searchers;
    quota_kind.check(machine);
    if (machine->op.turn % TURNS_PER_CHECK == 0) index_audit_leader(machine, &all->progress);
}

static bool finish(struct sim_cluster *cluster, void *state)
{
    struct searchers *all = state;
    char why[200];
    if (all->stage == STAGE_WORK) all->stage = STAGE_LIFT_QUOTA;
    if (all->stage == STAGE_AUDIT && monitor_quiet(cluster, why, sizeof why)) {
        index_audit_replicas(cluster);
        all->stage = STAGE_DROP_ALL;
    }
    return all->stage == STAGE_DROP_ALL && !index_records_remain(cluster);
}

const struct actor_kind searchers_kind = {.count = SEARCHERS,
    .think_ms = 10,
    .open = open_searchers,
    .close = close_searchers,
    .act = act,
    .on_reply = on_reply,
    .on_close = on_close,
    .check = check,
    .finish = finish};

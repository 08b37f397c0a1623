#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/part_store.h"
#include "exec/call/plan.h"
#include "modules/search/command.h"
#include "modules/search/search.h"

/* The commands that change the catalog: FT.CREATE, FT.ALTER, FT.DROPINDEX and the aliases. And FT._LIST. */

static const char unknown_index[] = "Unknown index name";

static struct plan plan_create(struct call *call)
{
    if (!call_has(call, MODE_TOGETHER))
        return plan_refuse(ANSWER_NOT_IN_MODE, "an index needs a bucket of mode leader");
    if (!node_knows_level(call->node)) return plan_await_level(call);
    if (node_level(call->node) < LEVEL_SEARCH) {
        return plan_refusef(call, ANSWER_WRONG,
            "indexes cannot be used until all members run %s or newer", release_with(LEVEL_SEARCH));
    }
    if (node_bucket_range(call->node, call->bucket) != 0) return plan_of(PLAN_PASS);
    return plan_gather(call, call->bucket, "an index needs all keys in one range");
}

/* A small bucket is indexed when the command replies. */
static void finish_definition(struct search_call *running, struct index *index)
{
    if (index->state.is_backfilling) index_backfill(index, slice_steps(running->call->host) / 2);
    index_save(index);
    catalog_save(&running->search, &running->catalog);
    reply_ok(running->call);
}

static void create(struct search_call *running)
{
    struct call *call = running->call;
    struct search *search = &running->search;
    struct schema schema;
    if (!schema_parse(search_call_arguments(running, 2), &schema)) return;
    struct name_list prefixes = {
        (struct bytes *)(uintptr_t)schema.prefixes.at, schema.prefixes.count, 0};
    if (!search_call_demand(running, &prefixes, ACCESS_READ)) return;
    if (catalog_lookup(&running->catalog, call->argv[1]) != NULL) {
        (void)search_refuse(search, "Index already exists");
        return;
    }
    struct plan plan = plan_create(call);
    if (plan.action != PLAN_PASS) {
        if (search_call_end(running)) (void)call_passes(call, plan);
        return;
    }
    struct index *index = index_create(
        search, &running->catalog, call->argv[1], &schema, op_random(call->host, UINT64_MAX));
    if (index != NULL) finish_definition(running, index);
}

void run_create_index(struct call *call)
{
    search_call_run(call, create);
}

static void alter(struct search_call *running)
{
    struct search *search = &running->search;
    struct arguments arguments = search_call_arguments(running, 2);
    const struct catalog_entry *entry =
        search_call_find(running, running->call->argv[1], unknown_index);
    bool skips_existing = arguments_accept(&arguments, "skipinitialscan");
    if (!arguments_accept(&arguments, "schema"))
        (void)search_refuse(search, "ALTER must be followed by SCHEMA");
    if (!arguments_accept(&arguments, "add"))
        (void)search_refuse(search, "Unknown action passed to ALTER SCHEMA");
    if (arguments.count == 0) (void)search_refuse(search, "No fields provided");
    struct index *index = search_ok(search) ? index_open(search, entry) : NULL;
    if (index == NULL) return;
    index_alter(index, arguments, skips_existing);
    if (search_ok(search)) finish_definition(running, index);
}

void run_alter_index(struct call *call)
{
    search_call_run(call, alter);
}

/* The upkeep deletes the documents of a large index while the command waits, and the command the last ones. */
static void delete_documents(struct search_call *running, struct catalog_entry *entry)
{
    enum { STEPS_PER_DOCUMENT = 32 };
    struct call *call = running->call;
    if (!search_call_demand(running, &entry->prefixes, ACCESS_READ_DELETE)) return;
    struct index *index = search_call_complete(running, entry);
    if (index == NULL) return;
    bool is_direct = call_is_in_transaction(call) ||
        index->state.documents <= slice_steps(call->host) / STEPS_PER_DOCUMENT;
    if (is_direct && bucket_delete_documents(index, UINT64_MAX)) return;
    if (!is_direct) search_request_purge(call->host, call->bucket, index->number);
    search_call_wait(running, index);
}

static void drop(struct search_call *running)
{
    struct call *call = running->call;
    struct search *search = &running->search;
    struct arguments arguments = search_call_arguments(running, 2);
    bool deletes = call->command->variant == DROP_DELETES_DOCUMENTS
        ? !arguments_accept(&arguments, "keepdocs")
        : arguments_accept(&arguments, "dd");
    /* some clients send an empty argument in place of the option */
    if (arguments.count > 1 || (arguments.count == 1 && arguments.at[0].size > 0))
        (void)search_refuse(search, "Unknown argument");
    struct catalog_entry *entry = search_call_find(running, call->argv[1], unknown_index);
    if (deletes && search_ok(search)) delete_documents(running, entry);
    if (!search_ok(search)) return;
    catalog_drop(search, &running->catalog, entry);
    catalog_save(search, &running->catalog);
    reply_ok(call);
}

void run_drop_index(struct call *call)
{
    search_call_run(call, drop);
}

static void remove_name(struct name_list *names, struct bytes name)
{
    size_t kept = 0;
    for (size_t i = 0; i < names->count; i++) {
        if (!bytes_equal(names->at[i], name)) names->at[kept++] = names->at[i];
    }
    names->count = kept;
}

static void alias(struct search_call *running)
{
    struct call *call = running->call;
    struct search *search = &running->search;
    uint32_t variant = call->command->variant;
    struct bytes name = call->argv[1];
    struct catalog_entry *old = catalog_lookup(&running->catalog, name), *target = NULL;
    bool is_alias = old != NULL && !bytes_equal(old->name, name);
    if (variant != ALIAS_DELETE) target = search_call_find(running, call->argv[2], unknown_index);
    if (target != NULL && !bytes_equal(target->name, call->argv[2]))
        (void)search_refuse(search, "Unknown index name (or name is an alias itself)");
    if (variant == ALIAS_DELETE && !is_alias) (void)search_refuse(search, "Alias does not exist");
    if (old != NULL && (variant == ALIAS_ADD || !is_alias))
        (void)search_refuse(search, "Alias already exists");
    if (is_alias && search_call_demand(running, &old->prefixes, ACCESS_READ))
        remove_name(&old->aliases, name);
    if (target != NULL && WORK_ROOM(search->work, &target->aliases, 1))
        target->aliases.at[target->aliases.count++] = name;
    catalog_save(search, &running->catalog);
    if (search_ok(search)) reply_ok(call);
}

void run_alias(struct call *call)
{
    search_call_run(call, alias);
}

static void list(struct search_call *running)
{
    const struct catalog *catalog = &running->catalog;
    uint64_t count = 0;
    for (size_t i = 0; i < catalog->indexes.count; i++)
        count += search_call_may_use(running, &catalog->indexes.at[i].prefixes, ACCESS_READ);
    answer_set(&running->call->answer, count);
    for (size_t i = 0; i < catalog->indexes.count; i++) {
        if (search_call_may_use(running, &catalog->indexes.at[i].prefixes, ACCESS_READ))
            answer_name(&running->call->answer, catalog->indexes.at[i].name);
    }
}

void run_list_indexes(struct call *call)
{
    search_call_run(call, list);
}

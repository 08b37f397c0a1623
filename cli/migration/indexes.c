#include <stdlib.h>

#include "base/codec.h"
#include "base/text.h"
#include "cli/migration/load.h"
#include "modules/migration/migration.h"
#include "modules/search/core/schema.h"

/* Search indexes. Only their definitions come from the source, and the cluster indexes the keys.
 *
 * Each master of a Redis Cluster has all definitions, and a batch may be sent twice. So a command that finds its work
 * done is no failure: see migration_is_in_effect(). */

static bool reject(struct loader *loader, uint64_t database, struct bytes name, struct bytes why)
{
    (void)text_take_prefix(&why, "ERR ");
    loader->skipped_others++;
    return load_reject(loader, "index %s in database %s: %.*s", key_name_of(name).text,
        figure_of(database).text, (int)why.size, why.at);
}

/* Parses a definition as FT.CREATE would, so that a dry run needs no cluster. False: the loading ends. */
static bool check(struct loader *loader, uint64_t database, struct bytes name,
    struct arguments definition, bool *fits_out)
{
    struct search search;
    void *spare[2] = {0};
    struct search_store store = {0};
    *fits_out = database < loader->databases;
    if (!*fits_out) return reject(loader, database, name, bytes_of_text(FEWER_DATABASES_TEXT));
    enum err err = ERR_NOMEM;
    if (search_begin(&search, &store, NULL, spare)) {
        definition.search = &search;
        (void)schema_parse(definition, &(struct schema){0});
        err = search_error(&search);
        search_end(&search);
    }
    free(spare[0]);
    free(spare[1]);
    *fits_out = err == OK;
    if (err == ERR_INVALID) return reject(loader, database, name, bytes_of_text(search.error));
    return err == OK || cli_complain("%s", err_text(err));
}

/* ---- RDB files ---- */

struct outcome {
    bool is_refused;
    char error[SEARCH_ERROR_SIZE];
};

/* Takes the replies to SELECT and to one command. */
static enum client_outcome take_outcome(struct client_resp *resp, void *ctx)
{
    struct outcome *outcome = ctx;
    enum client_outcome result = client_resp_await(resp);
    if (result != CLIENT_DONE) return result;
    result = client_resp_await(resp);
    outcome->is_refused = result == CLIENT_REFUSED;
    if (!outcome->is_refused) return result;
    struct bytes reply = resp->reply;
    text_copy(outcome->error, sizeof outcome->error, reply_skip(&reply).text);
    return CLIENT_DONE;
}

/* `index` names the index in messages. */
static bool send(struct loader *loader, uint64_t database, struct bytes index, size_t argc,
    const struct bytes *argv)
{
    struct target *target = loader->target;
    struct buffer request = {0};
    struct outcome outcome = {0};
    if (target->locks) return target_add(target, database, argc, argv);
    request_add(&request, "SELECT", NULL, figure_of(database).text);
    resp_array(&request, argc);
    for (size_t i = 0; i < argc; i++)
        resp_bulk(&request, argv[i]);
    bool sent = target_commit(target) && target_exchange(target, &request, take_outcome, &outcome);
    buffer_deinit(&request);
    if (!sent || !outcome.is_refused) return sent;
    struct bytes error = bytes_of_text(outcome.error);
    if (!migration_is_in_effect(argv[0], error)) return reject(loader, database, index, error);
    fprintf(stderr, "note: %s %s in database %s is not applied: %s\n", (const char *)argv[0].at,
        key_name_of(argv[1]).text, figure_of(database).text, outcome.error);
    return true;
}

bool indexes_load(struct loader *loader, const struct rdb_item *item)
{
    enum { HEAD = 2 };
    uint64_t database = item->database, skipped = loader->skipped_others;
    if (item->kind == RDB_UNSUPPORTED) return reject(loader, database, item->key, item->value);
    struct codec_reader in = {.rest = item->value};
    size_t count = codec_get_u32(&in);
    if (count > RESP_ARGUMENTS_MAX || count > in.rest.size)
        return reject(loader, database, item->key, bytes_of_text("its definition is too long"));
    struct bytes *create = calloc(HEAD + count, sizeof *create);
    if (create == NULL) return cli_complain("out of memory");
    create[0] = bytes_of_text("FT.CREATE");
    create[1] = item->key;
    for (size_t i = 0; i < count; i++)
        create[HEAD + i] = codec_get_text(&in);
    struct arguments definition = {.at = create + HEAD, .count = count};
    bool fits = false;
    bool sound = check(loader, database, item->key, definition, &fits) &&
        (!fits || load_use(loader, database));
    bool sends = fits && loader->target != NULL;
    if (sound && sends) sound = send(loader, database, item->key, HEAD + count, create);
    free(create);
    while (sound && sends && loader->skipped_others == skipped && in.rest.size > 0) {
        struct bytes alias[] = {bytes_of_text("FT.ALIASADD"), codec_get_text(&in), item->key};
        if (in.failed) break;
        sound = send(loader, database, item->key, 3, alias);
    }
    return sound;
}

/* ---- commands ---- */

enum action { CREATE, ALTER, DROP, ALIAS };

struct translation {
    const char *name, *plain;
    enum action action;
};

static const struct translation *translation_of(struct bytes name)
{
    static const struct translation all[] = {{"ft.create", "FT.CREATE", CREATE},
        {"ft._createifnx", "FT.CREATE", CREATE}, {"ft.alter", "FT.ALTER", ALTER},
        {"ft._alterifnx", "FT.ALTER", ALTER}, {"ft.dropindex", "FT.DROPINDEX", DROP},
        {"ft._dropindexifx", "FT.DROPINDEX", DROP}, {"ft.drop", "FT.DROPINDEX", DROP},
        {"ft._dropifx", "FT.DROPINDEX", DROP}, {"ft.aliasadd", "FT.ALIASADD", ALIAS},
        {"ft._aliasaddifnx", "FT.ALIASADD", ALIAS}, {"ft.aliasupdate", "FT.ALIASUPDATE", ALIAS},
        {"ft.aliasdel", "FT.ALIASDEL", ALIAS}, {"ft._aliasdelifx", "FT.ALIASDEL", ALIAS}};
    struct bytes rest = name;
    if (!text_take_prefix(&rest, "ft.")) return NULL;
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        if (bytes_is_word(name, all[i].name)) return &all[i];
    }
    return NULL;
}

bool indexes_have_command(uint32_t argc, const struct bytes *argv)
{
    return argc >= 2 && translation_of(argv[0]) != NULL;
}

/* The fields of FT.ALTER are checked as a schema of their own, for which its ADD gives way. */
static bool check_added(
    struct loader *loader, uint64_t database, uint32_t argc, struct bytes *argv, bool *fits_out)
{
    uint32_t at = 2;
    while (at < argc - 1 && !argument_is(argv[at], "add"))
        at++;
    struct bytes add = argv[at];
    argv[at] = bytes_of_text("SCHEMA");
    bool sound =
        check(loader, database, argv[1], (struct arguments){NULL, argv + at, argc - at}, fits_out);
    argv[at] = add;
    return sound;
}

bool indexes_replay(struct loader *loader, uint64_t database, uint32_t argc,
    const struct bytes *argv, struct commands *out)
{
    const struct translation *translation = translation_of(argv[0]);
    /* These names are Redis', whose indexes all belong to database 0, whatever the client has selected. */
    if (argv[0].at[strlen("ft.")] == '_') database = 0;
    /* The source deletes the documents of a dropped index with commands of their own. */
    if (translation->action == DROP) argc = 2;
    struct bytes *plain = malloc(argc * sizeof *plain);
    if (plain == NULL) return cli_complain("out of memory");
    memcpy(plain, argv, argc * sizeof *plain);
    plain[0] = bytes_of_text(translation->plain);
    bool sound = true, fits = database < loader->databases;
    if (translation->action == CREATE) {
        sound =
            check(loader, database, argv[1], (struct arguments){NULL, argv + 2, argc - 2}, &fits);
    } else if (translation->action == ALTER && argc > 2) {
        sound = check_added(loader, database, argc, plain, &fits);
    }
    if (sound && fits) {
        struct write write = write_of(database, argc, plain);
        sound = load_use(loader, database) && skip_filter(loader, &write, out);
    }
    free(plain);
    return sound;
}

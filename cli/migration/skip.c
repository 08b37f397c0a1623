#include <stdlib.h>

#include "base/text.h"
#include "cli/migration/load.h"
#include "modules/migration/migration.h"

/* --skip-unsupported leaves out keys, so that every other key gets the value that it has at the source.
 *
 * A skipped key does not exist in the target. A key that is computed from a skipped one is skipped too. A key stays
 * skipped until the source deletes or overwrites it. */

struct filter {
    struct loader *loader;
    struct key_set *skipped;
    struct commands *out;
};

/* A key of a write. */
struct key_use {
    uint64_t database;
    struct bytes key;
    enum key_access access;
};

static bool is_named(const struct write *write, const char *names)
{
    return write->command != NULL && option_word(names, write->command->name) >= 0;
}

struct write write_of(uint64_t database, uint32_t argc, const struct bytes *argv)
{
    struct write write = {migration_resolve(argc, argv), argc, argv, {database, database}};
    const char *name = write.command != NULL ? write.command->name : "";
    bool swaps = strcmp(name, "swapdb") == 0;
    if (swaps) (void)bytes_decimal(argv[1], UINT32_MAX, &write.databases[0]);
    if (swaps || strcmp(name, "move") == 0)
        (void)bytes_decimal(argv[2], UINT32_MAX, &write.databases[1]);
    for (uint32_t i = 4; i < argc && strcmp(name, "copy") == 0; i++) {
        if (argument_is(argv[i - 1], "db"))
            (void)bytes_decimal(argv[i], UINT32_MAX, &write.databases[1]);
    }
    return write;
}

/* MOVE has its key twice. An unknown command writes its first argument, except that those of search name an index. */
static struct key_list keys_of(const struct write *write)
{
    struct key_list keys;
    struct bytes name = write->argv[0];
    bool moves = argument_is(name, "move");
    if (write->command != NULL && !moves &&
        command_keys(write->command, write->argc, write->argv, &keys))
        return keys;
    bool has_key = write->command != NULL ? write->command->only_key == 1
                                          : write->argc > 1 && !text_take_prefix(&name, "ft.");
    return (struct key_list){write->argv, write->argc, has_key ? 1u + moves : 0,
        {{1, 1, 1, ACCESS_READ_WRITE}, {1, 1, 1, ACCESS_OVERWRITE}}};
}

static struct key_use use_at(const struct write *write, const struct key_list *keys, uint32_t index)
{
    return (struct key_use){
        write->databases[index > 0], key_list_at(keys, index), key_list_access(keys, index)};
}

/* Returns why the key cannot exist in the target, or NULL. */
static const char *misfit(const struct filter *self, struct key_use use)
{
    if (use.database >= self->loader->databases)
        return "uses a database that the cluster lacks (" DATABASE_ADVICE ")";
    return use.key.size > KEY_SIZE_MAX ? "does not fit: its " KEY_TOO_LONG_TEXT : NULL;
}

static bool is_missing(const struct filter *self, struct key_use use)
{
    return misfit(self, use) != NULL || key_set_find(self->skipped, use.database, use.key) != NULL;
}

/* `member` may be NULL. */
static void add_simple(
    struct filter *self, const char *name, struct key_use use, const struct bytes *member)
{
    struct bytes argv[] = {bytes_of_text(name), use.key, member != NULL ? *member : use.key};
    if (!is_missing(self, use)) commands_add(self->out, use.database, member != NULL ? 3 : 2, argv);
}

static void stop_skipping(struct filter *self, struct key_entry *entry)
{
    if (entry != NULL && (self->loader->target != NULL || self->loader->lists)) {
        fprintf(stderr, "no longer skipped: key %s in database %s was deleted or replaced\n",
            key_name_of(entry->name).text, figure_of(entry->number).text);
    }
    key_set_remove(self->skipped, entry);
}

static bool skip_key(
    struct filter *self, const struct write *write, struct key_use use, const char *why)
{
    if (key_set_find(self->skipped, use.database, use.key) != NULL) return true;
    if (misfit(self, use) != NULL) why = misfit(self, use);
    add_simple(self, "DEL", use, NULL);
    return load_reject(self->loader, "key %s in database %s: command %s %s",
               key_name_of(use.key).text, figure_of(use.database).text,
               key_name_of(write->argv[0]).text, why != NULL ? why : "uses a skipped key") &&
        key_set_add(self->skipped, use.database, use.key);
}

/* Writes one key of SET, MSET, MSETNX or MSETEX. Their conditions have held at the source, and are dropped. */
static bool set_key(
    struct filter *self, const struct write *write, const struct key_list *keys, uint32_t index)
{
    static const char *const expiries[] = {"ex", "px", "exat", "pxat", NULL};
    struct key_use use = use_at(write, keys, index);
    struct bytes set[5] = {
        bytes_of_text("SET"), use.key, write->argv[key_list_position(keys, index) + 1]};
    uint32_t count = 3;
    for (uint32_t i = key_list_position(keys, keys->count - 1) + 2; i < write->argc && count == 3;
        i++) {
        struct bytes option = write->argv[i];
        bool has_time = argument_index(option, expiries) >= 0 && i + 1 < write->argc;
        if (has_time || argument_is(option, "keepttl")) set[count++] = option;
        if (has_time) set[count++] = write->argv[i + 1];
        i += text_take_prefix(&option, "if");
    }
    bool lacks_expiry = count == 4 && is_missing(self, use);
    if (misfit(self, use) != NULL || set[2].size > load_value_max(self->loader) || lacks_expiry)
        return skip_key(self, write, use, TOO_LARGE_TEXT);
    stop_skipping(self, key_set_find(self->skipped, use.database, use.key));
    commands_add(self->out, use.database, count, set);
    return true;
}

/* The write cannot run. Gives one of its keys the right value in another way, or skips it. */
static bool replace_write(struct filter *self, const struct write *write,
    const struct key_list *keys, uint32_t index, const char *why)
{
    struct key_use use = use_at(write, keys, index);
    bool is_intact = why == NULL && !is_missing(self, use);
    if ((use.access & ACCESS_WRITE) == 0) return true;
    if (is_named(write, "set|mset|msetnx|msetex") &&
        key_list_position(keys, index) + 1 < write->argc)
        return set_key(self, write, keys, index);
    if (is_named(write, "del|unlink|getdel|delex|delifeq") ||
        (index == 0 && is_named(write, "rename|renamenx|move"))) {
        add_simple(self, "DEL", use, NULL);
        stop_skipping(self, key_set_find(self->skipped, use.database, use.key));
    } else if (is_intact && is_named(write, "smove")) {
        add_simple(self, index == 0 ? "SREM" : "SADD", use, &write->argv[3]);
    } else if (is_intact && index == 0 && is_named(write, "lmove|lmovem|rpoplpush")) {
        add_simple(self, write->argc > 3 && argument_is(write->argv[3], "left") ? "LPOP" : "RPOP",
            use, write->argc > 6 ? &write->argv[6] : NULL);
    } else {
        return skip_key(self, write, use, why);
    }
    return true;
}

static void flush(struct filter *self, bool all, uint64_t database)
{
    LIST_EACH (&self->skipped->all, struct key_entry, link, entry) {
        if (all || entry->number == database) stop_skipping(self, entry);
    }
}

static bool filter_keyless(struct filter *self, const struct write *write, const char *why)
{
    const uint64_t *databases = write->databases;
    if (is_named(write, "flushdb|swapdb")) {
        bool lacks_both =
            databases[0] >= self->loader->databases && databases[1] >= self->loader->databases;
        for (size_t i = 0; i < 2 && why == NULL && !lacks_both; i++)
            why = misfit(self, (struct key_use){.database = databases[i]});
        if (why != NULL) {
            return cli_complain(
                "%s: command %s %s, and cannot be skipped; use a new RDB file or full copy",
                self->loader->name, key_name_of(write->argv[0]).text, why);
        }
        if (is_named(write, "flushdb")) flush(self, false, databases[0]);
        LIST_EACH (&self->skipped->all, struct key_entry, link, entry) {
            if (entry->number == databases[0] || entry->number == databases[1])
                entry->number = databases[entry->number == databases[0]];
        }
        if (lacks_both) return true;
    }
    if (why == NULL) commands_add(self->out, databases[0], write->argc, write->argv);
    self->loader->skipped_others += why != NULL;
    return why == NULL ||
        load_reject(self->loader, "command %s %s", key_name_of(write->argv[0]).text, why);
}

/* BY and GET of SORT name keys by a pattern. Any skipped key that begins as a pattern does may be one of them. */
static bool sorts_with_skipped(const struct filter *self, const struct write *write)
{
    if (self->skipped->table.count == 0 || !is_named(write, "sort")) return false;
    for (uint32_t i = 3; i < write->argc; i++) {
        struct bytes option = write->argv[i - 1], pattern = write->argv[i], prefix;
        if (!(argument_is(option, "by") || argument_is(option, "get")) ||
            !text_cut(&pattern, '*', &prefix))
            continue;
        LIST_EACH (&self->skipped->all, struct key_entry, link, entry) {
            if (entry->number == write->databases[0] && bytes_have_prefix(entry->name, prefix))
                return true;
        }
    }
    return false;
}

/* `why` says that the write cannot run whatever its keys are, or is NULL. */
static bool filter(struct filter *self, const struct write *write, const char *why)
{
    struct key_list keys = keys_of(write);
    if (keys.count == 0) return filter_keyless(self, write, why);
    bool runs = why == NULL && !sorts_with_skipped(self, write);
    for (uint32_t i = 0; i < keys.count && runs; i++) {
        struct key_use use = use_at(write, &keys, i);
        runs = !is_missing(self, use) ||
            ((use.access & ACCESS_OVERWRITE) == ACCESS_OVERWRITE && misfit(self, use) == NULL &&
                !is_named(write, "set|msetex"));
    }
    if (runs) commands_add(self->out, write->databases[0], write->argc, write->argv);
    for (uint32_t i = 0; i < keys.count; i++) {
        struct key_use use = use_at(write, &keys, i);
        if (runs) stop_skipping(self, key_set_find(self->skipped, use.database, use.key));
        if (!runs && !replace_write(self, write, &keys, i, why)) return false;
    }
    return true;
}

bool skip_filter(struct loader *loader, const struct write *write, struct commands *out)
{
    const char *why =
        arguments_size(write->argc, write->argv) > load_command_max(loader) ? TOO_LARGE_TEXT : NULL;
    for (uint32_t i = 0; i < write->argc; i++) {
        if (write->argv[i].size > load_value_max(loader)) why = TOO_LARGE_TEXT;
    }
    if (write->command == NULL) why = "is unknown to Duramen, or cannot be replayed";
    return filter(&(struct filter){loader, &loader->skipped, out}, write, why);
}

void skip_flush(struct loader *loader, bool all, uint64_t database)
{
    flush(&(struct filter){loader, &loader->skipped, NULL}, all, database);
}

/* Only the cluster knows that a value has outgrown a limit. loader->skipped is ahead of these commands, so the keys
 * that are skipped now have a set of their own until the last one has run. */
bool skip_refused(void *ctx, struct bytes commands)
{
    struct loader *loader = ctx;
    struct target *target = loader->target;
    struct key_set skipped = {0};
    struct filter self = {loader, &skipped, &target->batch};
    struct command_reader reader = {.rest = commands};
    bool sound = true;
    while (sound && commands_next(&reader)) {
        struct write write = write_of(reader.database, (uint32_t)reader.argv.count, reader.argv.at);
        const char *error = NULL;
        char why[CLIENT_DETAIL_SIZE];
        sound = filter(&self, &write, NULL) && target_try(target, &error);
        if (error == NULL) continue;
        snprintf(why, sizeof why, "was refused (%s)", error);
        sound = filter(&self, &write, why) && target_try(target, NULL);
    }
    LIST_EACH (&skipped.all, struct key_entry, link, entry)
        sound = sound && key_set_add(&loader->skipped, entry->number, entry->name);
    key_set_clear(&skipped);
    free(reader.argv.at);
    return sound && reader.rest.size == 0;
}

#include "modules/acl/rules/acl_internal.h"

#include "base/check.h"
#include "base/text.h"

#define MODULE_CATEGORY(constant, number, stem, ...) #stem,

static const char *const names[ACL_CATEGORIES] = {"keyspace", "read", "write", "set", "sortedset",
    "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream", "pubsub", "admin", "fast",
    "slow", "blocking", "dangerous", "connection", "transaction", "scripting", "search",
    REGISTRY_VALUE_TYPES(REGISTRY_NOTHING, MODULE_CATEGORY)};

const char *acl_category_name(uint32_t category)
{
    ASSERT(category < ACL_CATEGORIES);
    return names[category];
}

bool acl_category_find(struct bytes name, uint32_t *category_out)
{
    for (uint32_t i = 0; i < ACL_CATEGORIES; i++) {
        if (!bytes_is_word(name, names[i])) continue;
        *category_out = i;
        return true;
    }
    return false;
}

void acl_table_add(struct acl_table *table, const char *name, const char *categories)
{
    ASSERT(table->count < ACL_COMMANDS_MAX);
    struct acl_command *command = &table->at[table->count++];
    *command = (struct acl_command){.name = name};
    for (const char *at = categories; at != NULL && (at = strchr(at, '@')) != NULL;) {
        uint32_t category;
        at++;
        bool known = acl_category_find(bytes_of(at, strcspn(at, " ")), &category);
        ASSERT(known);
        command->categories |= 1u << category;
    }
}

bool acl_table_find(const struct acl_table *table, struct bytes name, uint32_t *place_out)
{
    for (uint32_t place = 0; place < table->count; place++) {
        if (!bytes_is_word(name, table->at[place].name)) continue;
        *place_out = place;
        return true;
    }
    return false;
}

bool acl_name_is_within(struct bytes name, struct bytes whole)
{
    return (name.size == whole.size || (name.size > whole.size && name.at[whole.size] == '|')) &&
        bytes_equal_nocase(bytes_of(name.at, whole.size), whole);
}

/* ---- what Redis 7 and 8 and Valkey 9 have beside the table ----
 *
 * These are lists, and not any unknown name, because a misspelled -flushall must be an error. */

static bool is_listed(struct bytes name, const char *list)
{
    struct bytes rest = bytes_of_text(list), word;
    while (text_next_word(&rest, " ", &word)) {
        if (acl_name_is_within(name, word)) return true;
    }
    return false;
}

/* Modules name their commands MODULE.COMMAND, as some commands of the table are named. */
static bool is_of_module(const struct acl_table *table, struct bytes name)
{
    struct bytes command, module;
    (void)text_cut(&name, '|', &command);
    if (!text_cut(&command, '.', &module) || module.size == 0) return false;
    if (bytes_is_word(module, "ft")) return true; /* Duramen lacks some commands of search */
    for (uint32_t place = 0; place < table->count; place++) {
        const char *own = table->at[place].name;
        if (bytes_equal_nocase(module, bytes_of(own, strcspn(own, ".")))) return false;
    }
    return true;
}

bool acl_is_foreign_command(const struct acl_table *table, struct bytes name)
{
    static const char commands[] =
        "arcount ardel ardelrange arget argetrange argrep arinfo arinsert arlastitems arlen armget "
        "armset arnext arop arring arscan arseek arset bgrewriteaof client|import-source "
        "clusterscan cluster|cancelslotmigrations cluster|count-failure-reports cluster|flushslot "
        "cluster|getslotmigrations cluster|links cluster|migrateslots cluster|migration "
        "cluster|slot-stats cluster|syncslots commandlog failover hotkeys migrate "
        "module|load module|loadex module|unload psync replicaof restore-asking "
        "script|debug sflush slaveof trimslots vadd vcard vdim vemb vgetattr vinfo "
        "vismember vlinks vrandmember vrange vrem vsetattr vsim xidmprecord";
    return is_listed(name, commands) || is_of_module(table, name);
}

bool acl_is_foreign_category(struct bytes name)
{
    return memchr(name.at, '|', name.size) == NULL &&
        is_listed(name, "array bloom cms cuckoo json search tdigest timeseries topk vectorset");
}

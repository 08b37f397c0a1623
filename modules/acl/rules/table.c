#include "modules/acl/rules/acl_internal.h"

#include "base/check.h"

static const char *const names[ACL_CATEGORIES] = {"keyspace", "read", "write", "set", "sortedset",
    "list", "hash", "string", "bitmap", "hyperloglog", "geo", "stream", "pubsub", "admin", "fast",
    "slow", "blocking", "dangerous", "connection", "transaction", "scripting"};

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

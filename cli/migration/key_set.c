#include "cli/migration/key_set.h"

#include <stdlib.h>

#include "base/hash.h"
#include "cli/common/cli.h"

struct key_entry *key_set_find(const struct key_set *set, uint64_t number, struct bytes name)
{
    if (set->table.count == 0) return NULL;
    TABLE_EACH (&set->table, hash64(0, name), struct key_entry, by_name, entry) {
        if (entry->number == number && bytes_equal(entry->name, name)) return entry;
    }
    return NULL;
}

bool key_set_add(struct key_set *set, uint64_t number, struct bytes name)
{
    if (key_set_find(set, number, name) != NULL) return true;
    struct key_entry *entry = calloc(1, sizeof *entry + name.size);
    if (entry == NULL || !table_insert(&set->table, &entry->by_name, hash64(0, name))) {
        free(entry);
        return cli_complain("out of memory");
    }
    entry->number = number;
    entry->name = bytes_of(memcpy(entry + 1, name.at, name.size), name.size);
    list_append(&set->all, &entry->link);
    return true;
}

void key_set_remove(struct key_set *set, struct key_entry *entry)
{
    if (entry == NULL) return;
    table_remove(&set->table, &entry->by_name);
    list_remove(&entry->link);
    free(entry);
}

void key_set_clear(struct key_set *set)
{
    LIST_EACH (&set->all, struct key_entry, link, entry)
        key_set_remove(set, entry);
    table_deinit(&set->table);
}

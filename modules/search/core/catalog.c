#include "modules/search/core/catalog.h"

static const struct record_key catalog_key = {0, TABLE_META, META_CATALOG};

static struct name_list take_names(struct search *search, struct bytes *rest)
{
    struct name_list names = {0};
    for (uint64_t left = take_varint(search, rest); left > 0 && search_ok(search); left--) {
        struct bytes *name = WORK_ADD(search->work, &names);
        if (name != NULL) *name = take_sized(search, rest);
    }
    return names;
}

static void put_names(struct work *work, struct byte_array *out, const struct name_list *names)
{
    append_varint(work, out, names->count);
    for (size_t i = 0; i < names->count; i++)
        append_sized(work, out, names->at[i]);
}

bool catalog_load(struct search *search, struct catalog *catalog_out)
{
    *catalog_out = (struct catalog){0};
    if (!record_read(search, catalog_key, &catalog_out->stored)) return search_ok(search);
    struct bytes rest = catalog_out->stored.bytes;
    catalog_out->last_number = (uint32_t)take_varint(search, &rest);
    for (uint64_t left = take_varint(search, &rest); left > 0 && search_ok(search); left--) {
        struct catalog_entry *entry = WORK_ADD(search->work, &catalog_out->indexes);
        if (entry == NULL) break;
        entry->number = (uint32_t)take_varint(search, &rest);
        entry->type = (uint8_t)take_varint(search, &rest);
        entry->name = take_sized(search, &rest);
        entry->prefixes = take_names(search, &rest);
        entry->aliases = take_names(search, &rest);
    }
    while (rest.size > 0 && WORK_ROOM(search->work, &catalog_out->dropped, 1)) {
        catalog_out->dropped.at[catalog_out->dropped.count++] =
            (uint32_t)take_varint(search, &rest);
    }
    if (!search_ok(search)) *catalog_out = (struct catalog){0};
    return search_ok(search);
}

void catalog_save(struct search *search, struct catalog *catalog)
{
    struct work *work = search->work;
    struct byte_array out = {0};
    if (catalog->indexes.count + catalog->dropped.count == 0) {
        record_remove(search, catalog_key);
        return;
    }
    append_varint(work, &out, catalog->last_number);
    append_varint(work, &out, catalog->indexes.count);
    for (size_t i = 0; i < catalog->indexes.count; i++) {
        const struct catalog_entry *entry = &catalog->indexes.at[i];
        append_varint(work, &out, entry->number);
        append_varint(work, &out, entry->type);
        append_sized(work, &out, entry->name);
        put_names(work, &out, &entry->prefixes);
        put_names(work, &out, &entry->aliases);
    }
    for (size_t i = 0; i < catalog->dropped.count; i++)
        append_varint(work, &out, catalog->dropped.at[i]);
    record_put(search, catalog_key, byte_array_view(&out), NULL);
}

struct catalog_entry *catalog_lookup(const struct catalog *catalog, struct bytes name)
{
    for (size_t i = 0; i < catalog->indexes.count; i++) {
        struct catalog_entry *entry = &catalog->indexes.at[i];
        if (bytes_equal(entry->name, name)) return entry;
        for (size_t k = 0; k < entry->aliases.count; k++) {
            if (bytes_equal(entry->aliases.at[k], name)) return entry;
        }
    }
    return NULL;
}

bool catalog_entry_covers(const struct catalog_entry *entry, struct bytes key)
{
    for (size_t i = 0; i < entry->prefixes.count; i++) {
        if (bytes_have_prefix(key, entry->prefixes.at[i])) return true;
    }
    return false;
}

void catalog_drop(struct search *search, struct catalog *catalog, struct catalog_entry *entry)
{
    uint32_t *dropped = WORK_ADD(search->work, &catalog->dropped);
    if (dropped != NULL) *dropped = entry->number;
    const struct catalog_entry *end = catalog->indexes.at + --catalog->indexes.count;
    memmove(entry, entry + 1, (size_t)(end - entry) * sizeof *entry);
}

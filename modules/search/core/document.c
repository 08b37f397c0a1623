#include "modules/search/core/document.h"

bool document_load(struct search *search, struct work *work, uint8_t type, struct bytes key,
    struct document *document_out)
{
    struct search_store *store = search->store;
    struct value value;
    *document_out = (struct document){.search = search, .work = work};
    enum err err =
        search_spend(search, STEPS_TO_READ) ? store->get_key(store, key, &value) : ERR_NOT_FOUND;
    if (err != OK && err != ERR_NOT_FOUND) return search_fail(search, err);
    if (err != OK || value_type(value.flags) != type) return false;
    struct collection *collection = collection_open(work, &store->parts, &value);
    if (collection == NULL || !collection_exists(collection)) return false;
    document_out->collection = collection;
    document_out->expires_ms = value.expires_ms;
    return true;
}

bool document_field(struct document *hash, struct bytes name, struct bytes *value_out)
{
    struct element element;
    if (!collection_find(hash->collection, name, &element)) return false;
    *value_out = element.value;
    return true;
}

struct json_matches document_select(struct document *json, struct bytes path)
{
    char error[JSON_PATH_ERROR_SIZE];
    struct json_matches matches;
    const struct json_path *parsed = json_path_parse(json->work, path, error);
    if (parsed != NULL && json_path_select(json->collection, parsed, SIZE_MAX, &matches, error))
        return matches;
    return (struct json_matches){0};
}

static struct cell array_of(struct document *json, struct json_matches matches)
{
    struct byte_array text = {0};
    for (size_t i = 0; i < matches.count; i++) {
        append_bytes(json->work, &text, bytes_of_text(i == 0 ? "[" : ","));
        append_bytes(json->work, &text, json_text(json->collection, matches.at[i]));
    }
    append_bytes(json->work, &text, bytes_of_text("]"));
    return cell_of_text(byte_array_view(&text));
}

struct cell document_get(struct document *document, struct bytes path, enum document_form form)
{
    const struct cell absent = {.kind = CELL_ABSENT};
    struct json_number number;
    struct bytes text;
    if (document->collection == NULL) return absent;
    if (collection_type(document->collection) == TYPE_HASH)
        return document_field(document, path, &text) ? cell_of_text(text) : absent;
    struct json_matches matches = document_select(document, path);
    if (matches.count == 0) return absent;
    if (form == AS_ARRAY) return array_of(document, matches);
    text = json_text(document->collection, matches.at[0]);
    if (!search_ok(document->search)) return absent;
    enum json_kind kind = json_text_kind(text);
    if (kind == JSON_IS_NULL) return (struct cell){.kind = CELL_NULL};
    if (kind == JSON_IS_STRING) return cell_of_text(json_unquote(document->work, text));
    if (kind == JSON_IS_BOOLEAN) text = bytes_of_text(text.at[0] == 't' ? "1" : "0");
    if (form == AS_VALUE && json_number_read(text, &number)) return cell_of_number(number.real);
    return cell_of_text(text);
}

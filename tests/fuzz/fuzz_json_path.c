#include "base/check.h"
#include "base/text.h"
#include "types/json/path.h"

/* A path, then a zero byte and a document; without those, a fixed document. The path is refused with a reason, or its
 * matches are values, and the first of them is also found alone. */

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static const char fixed[] = "{\"a\":[1,2.5,\"ab\\n\",null,true,[[]],{\"a\":1,\"b\":\"é\"}],\"b\":{"
                            "\"b\":\"é\",\"a\":1.0},\"c\":\"^a+\"}";

static void try_path(struct work *work, const struct json_path *path, struct bytes text)
{
    char error[JSON_PATH_ERROR_SIZE];
    struct collection_store store = {0};
    struct json_parsed parsed;
    struct json_matches all, first;
    if (!json_parse(work, text, &parsed)) return;
    struct value value = {.bytes = parsed.text, .flags = TYPE_JSON};
    struct collection *document = collection_open(work, &store, &value);
    if (document == NULL || !json_path_select(document, path, SIZE_MAX, &all, error) ||
        !json_path_select(document, path, 1, &first, error))
        return;
    ASSERT(first.count == (all.count > 0) && (all.count <= 1 || !json_path_is_static(path)));
    ASSERT(first.count == 0 || json_compare(first.at[0], all.at[0]) == 0);
    for (size_t i = 0; i < all.count; i++)
        ASSERT(json_parse(work, json_text(document, all.at[i]), &parsed) || work_error(work) != OK);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static void *spare;
    char error[JSON_PATH_ERROR_SIZE];
    struct work *work = work_begin(0, &spare);
    struct bytes text = bytes_of(data, size), path_text, name;
    /* low limits, so that the work ends at all kinds of places */
    work_set_limits(work,
        &(struct work_limits){
            .steps = size % 8 == 0 ? size : 1 << 18, .bytes = 1 << 20, .string_size = 1 << 20});
    if (!text_cut(&text, 0, &path_text)) text = bytes_of_text(fixed);
    const struct json_path *path = json_path_parse(work, path_text, error);
    ASSERT(path != NULL || error[0] != '\0' || work_error(work) != OK);
    if (path != NULL) try_path(work, path, text);
    if (path != NULL && !json_path_is_root(path) &&
        (path = json_path_parent(work, path, &name)) != NULL)
        try_path(work, path, text);
    ASSERT(work_error(work) == OK || work_error(work) == ERR_FULL);
    work_end(work, &spare);
    return 0;
}

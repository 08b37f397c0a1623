#include "types/json/cbor.h"
#include "types/json/document.h"
#include "types/rdb/codec.h"

/* A document is one string. We write text, which every server with JSON reads. */

enum { AS_TEXT = 3, AS_CBOR = 4 };

static enum err read_document(
    struct work *work, const struct rdb_payload *payload, struct collection *document)
{
    struct reader reader = {.rest = payload->body};
    struct json_parsed parsed;
    struct bytes text = module_read_string(&reader, work);
    module_read_end(&reader);
    TRY(reader.err);
    if (payload->module_version == AS_CBOR) text = json_from_cbor(work, text);
    /* a document has no second piece */
    if (collection_exists(document) || !json_parse(work, text, &parsed)) return ERR_CORRUPT;
    json_set_root(document, parsed.text);
    return OK;
}

static uint16_t write_document(struct rdb_writer *writer, struct collection *document)
{
    struct json_node root;
    json_root(document, &root);
    uint64_t size = json_size(document, &root);
    module_write_begin(writer, TYPE_JSON, AS_TEXT);
    uint8_t *at = module_write_string(writer, size) ? buffer_reserve(writer->out, size) : NULL;
    if (at != NULL) {
        json_emit(document, &root, at, size);
        buffer_wrote(writer->out, size);
    }
    return module_write_end(writer);
}

const struct rdb_codec json_rdb = {.read = read_document,
    .write = write_document,
    .oldest = AS_TEXT,
    .newest = AS_CBOR,
    .is_in_valkey = true};

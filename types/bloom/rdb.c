#include "types/bloom/bloom.h"
#include "types/rdb/codec.h"

/* items | layers | options | expansion | for each layer:
 * capacity | error | hashes | bits per item | bits | log2 of bits | its bytes | items */

enum { VERSION = 4 };

/* Returns false at the end of a piece. */
static bool read_layer(struct reader *reader, struct work *work, bool is_piece,
    struct collection *filter, size_t index)
{
    struct bloom_layer layer = {0};
    layer.capacity = module_read_unsigned(reader);
    layer.error = module_read_double(reader);
    layer.hashes = module_read_unsigned(reader);
    layer.bits_per_item = module_read_double(reader);
    layer.bits = module_read_unsigned(reader);
    layer.log2_bits = module_read_unsigned(reader);
    struct module_slices slices = module_read_slices(reader, work, is_piece);
    layer.bytes = slices.size;
    if (reader->err != OK) return false;
    const struct bloom_shape *shape = bloom_shape(filter);
    reader_expect(reader,
        index < shape->layer_count ? shape->layers[index].bytes == layer.bytes
                                   : bloom_append_layer(filter, &layer));
    struct bytes slice;
    for (uint64_t offset; module_next_slice(&slices, &offset, &slice);)
        bloom_write(filter, index, offset, slice);
    if (is_piece && reader->rest.size == 0) return false;
    uint64_t items = module_read_unsigned(reader);
    if (reader->err == OK) reader_expect(reader, bloom_set_items(filter, index, items));
    return reader->err == OK;
}

static enum err read_filter(
    struct work *work, const struct rdb_payload *payload, struct collection *filter)
{
    struct reader reader = {.rest = payload->body};
    struct bloom_shape shape = {0};
    uint64_t items = module_read_unsigned(&reader);
    uint64_t layers = module_read_unsigned(&reader);
    shape.options = module_read_unsigned(&reader);
    shape.expansion = module_read_unsigned(&reader);
    TRY(reader.err);
    if (layers == 0 || (!collection_exists(filter) && !bloom_begin(filter, &shape)))
        return ERR_CORRUPT;
    for (size_t i = 0; i < layers; i++) {
        if (!read_layer(&reader, work, payload->is_piece, filter, i)) return reader.err;
    }
    module_read_end(&reader);
    reader_expect(&reader, bloom_shape(filter)->items == items);
    return reader.err;
}

static void write_bytes(struct rdb_writer *writer, struct collection *filter, size_t index)
{
    uint64_t size = bloom_shape(filter)->layers[index].bytes;
    if (!module_write_string(writer, size)) return;
    for (uint64_t offset = 0; offset < size && writer_goes_on(writer); offset += WRITER_CHUNK) {
        size_t piece = size - offset < WRITER_CHUNK ? size - offset : WRITER_CHUNK;
        uint8_t *at = buffer_reserve(writer->out, piece);
        if (at == NULL) return;
        bloom_read(filter, index, offset, piece, at);
        buffer_wrote(writer->out, piece);
    }
}

static uint16_t write_filter(struct rdb_writer *writer, struct collection *filter)
{
    const struct bloom_shape *shape = bloom_shape(filter);
    module_write_begin(writer, TYPE_BLOOM, VERSION);
    module_write_unsigned(writer, shape->items);
    module_write_unsigned(writer, shape->layer_count);
    module_write_unsigned(writer, shape->options);
    module_write_unsigned(writer, shape->expansion);
    for (size_t i = 0; i < shape->layer_count; i++) {
        const struct bloom_layer *layer = &shape->layers[i];
        module_write_unsigned(writer, layer->capacity);
        module_write_double(writer, layer->error);
        module_write_unsigned(writer, layer->hashes);
        module_write_double(writer, layer->bits_per_item);
        module_write_unsigned(writer, layer->bits);
        module_write_unsigned(writer, layer->log2_bits);
        write_bytes(writer, filter, i);
        module_write_unsigned(writer, layer->items);
    }
    return module_write_end(writer);
}

const struct rdb_codec bloom_rdb = {.read = read_filter,
    .write = write_filter,
    .oldest = VERSION,
    .newest = VERSION,
    .has_slices = true};

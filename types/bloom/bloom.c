#include "types/bloom/bloom.h"

#include <math.h>
#include <stdlib.h>

#include "base/codec.h"
#include "types/collection/form.h"
#include "types/collection/paged_string.h"
#include "types/murmur.h"

/* A small value is the header of BF.SCANDUMP and the array. A large one has the array in its paged string
 * (docs/formats/collections.md). New bits wait in the work until the filter is saved, so each chunk is written once. */

enum { HEADER_SIZE = 20, LAYER_SIZE = 53, WORD_BITS = 64 };

/* Redis' constants. Other digits would give other headers. */
#define LN2 0.693147180559945
#define LN2_SQUARED 0.480453013918201
#define ITEMS_MAX (UINT64_C(1) << 52) /* of a layer, so that sums do not overflow */

/* New bits of the paged string. */
struct word {
    uint64_t number;
    uint64_t bits; /* 0: the slot is free */
};

struct bloom {
    struct bloom_shape shape;
    struct bloom_layer *layers;
    size_t layer_room;
    uint64_t size; /* of the array */
    /* The first layers, while they are not in pages: all of a small filter, and none of one opened as large. */
    struct bytes plain;
    uint8_t *own; /* plain.at, once it is a copy */
    struct word *words; /* a hash table with linear probing */
    size_t word_count, word_slots;
};

static struct bloom *bloom_of(const struct collection *filter)
{
    ASSERT(filter->type == TYPE_BLOOM);
    return filter->state;
}

static size_t header_size(const struct bloom *bloom)
{
    return HEADER_SIZE + bloom->shape.layer_count * LAYER_SIZE;
}

/* ---- layers ---- */

static bool is_valid(const struct bloom_layer *layer)
{
    return layer->capacity > 0 && layer->capacity <= ITEMS_MAX && layer->items <= ITEMS_MAX &&
        layer->error > 0 && layer->error < 1 && layer->hashes > 0 &&
        layer->hashes <= BLOOM_HASHES_MAX &&
        (double)layer->hashes == ceil(LN2 * layer->bits_per_item) && layer->bytes > 0 &&
        layer->bytes <= PAGED_STRING_MAX && layer->bits == layer->bytes * 8 &&
        layer->log2_bits < 64 && UINT64_C(1) << layer->log2_bits <= layer->bits;
}

/* Changes only the shape. */
static bool note_layer(struct collection *filter, const struct bloom_layer *layer)
{
    struct bloom *bloom = bloom_of(filter);
    size_t count = bloom->shape.layer_count;
    if (!is_valid(layer) || count == BLOOM_LAYERS_MAX ||
        bloom->size + layer->bytes > PAGED_STRING_MAX || !work_spend(filter->parts.work, 1))
        return false;
    if (count == bloom->layer_room) {
        size_t room = 2 * count + 4;
        struct bloom_layer *layers = work_take(filter->parts.work, room * sizeof *layers);
        if (layers == NULL) return false;
        if (count > 0) memcpy(layers, bloom->layers, count * sizeof *layers);
        bloom->shape.layers = bloom->layers = layers;
        bloom->layer_room = room;
    }
    bloom->layers[bloom->shape.layer_count++] = *layer;
    bloom->size += layer->bytes;
    return true;
}

/* Comes before each change, and after new layers: gives the array its place. False: the work has ended. */
static bool prepare_change(struct collection *filter)
{
    struct bloom *bloom = bloom_of(filter);
    struct work *work = filter->parts.work;
    bool has_parts = filter->parts.store->new_id != NULL;
    size_t most = has_parts ? collection_plain_max(filter) : COLLECTION_PLAIN_BYTES;
    uint64_t plain_size = bloom->size;
    filter->changed = true;
    if (filter->parts.large || header_size(bloom) + bloom->size > most) {
        if (!has_parts) return work_fail(work, ERR_UNSUPPORTED);
        paged_string_extend(filter, bloom->size);
        plain_size = bloom->plain.size;
    }
    if (plain_size > (bloom->own != NULL ? bloom->plain.size : 0)) {
        uint8_t *own = work_take(work, plain_size);
        if (own == NULL || !work_spend(work, plain_size / BYTES_PER_COPY_STEP)) return false;
        memset(own + bloom->plain.size, 0, plain_size - bloom->plain.size);
        (void)bytes_put(own, bloom->plain);
        bloom->own = own;
        bloom->plain = bytes_of(own, plain_size);
    }
    return work->err == OK;
}

bool bloom_append_layer(struct collection *filter, const struct bloom_layer *layer)
{
    return note_layer(filter, layer) && prepare_change(filter);
}

static bool append_empty_layer(struct collection *filter, double error, double capacity)
{
    double bits_per_item = -log(error) / LN2_SQUARED, bits = capacity * bits_per_item;
    if (!(bits >= 1 && bits <= 8.0 * (double)PAGED_STRING_MAX)) return false;
    uint64_t bytes = ((uint64_t)bits + WORD_BITS - 1) / WORD_BITS * sizeof(uint64_t);
    return bloom_append_layer(filter,
        &(struct bloom_layer){.capacity = (uint64_t)capacity,
            .error = error,
            .bits_per_item = bits_per_item,
            .bits = bytes * 8,
            .bytes = bytes,
            .hashes = (uint64_t)ceil(LN2 * bits_per_item)});
}

bool bloom_begin(struct collection *filter, const struct bloom_shape *shape)
{
    struct bloom *bloom = bloom_of(filter);
    ASSERT(bloom->shape.layer_count == 0);
    bloom->shape = (struct bloom_shape){
        .items = shape->items, .options = shape->options, .expansion = shape->expansion};
    return shape->options < UINT64_C(2) * BLOOM_NONSCALING && shape->expansion <= UINT32_MAX;
}

bool bloom_set_items(struct collection *filter, size_t layer, uint64_t items)
{
    struct bloom *bloom = bloom_of(filter);
    ASSERT(layer < bloom->shape.layer_count);
    if (items > ITEMS_MAX || !prepare_change(filter)) return false;
    bloom->shape.items += items - bloom->layers[layer].items;
    bloom->layers[layer].items = items;
    return true;
}

/* Returns whether the filter has layers, and their items add up. */
static bool is_complete(const struct collection *filter)
{
    const struct bloom_shape *shape = bloom_shape(filter);
    uint64_t items = 0;
    for (size_t i = 0; i < shape->layer_count; i++)
        items += shape->layers[i].items;
    return shape->layer_count > 0 && items == shape->items;
}

bool bloom_reserve(
    struct collection *filter, double error, uint64_t capacity, uint32_t expansion, bool nonscaling)
{
    bool scales = !nonscaling && expansion > 0;
    struct bloom_shape shape = {.expansion = expansion,
        .options = BLOOM_EXACT_BITS | BLOOM_HASH_64 | (scales ? 0 : BLOOM_NONSCALING)};
    /* the errors of all layers together then stay below `error` */
    return bloom_begin(filter, &shape) &&
        append_empty_layer(filter, scales ? error / 2 : error, (double)capacity);
}

const struct bloom_shape *bloom_shape(const struct collection *filter)
{
    return &bloom_of(filter)->shape;
}

/* ---- new bits of a large filter ---- */

/* Returns the word's slot, or the free one where it belongs. */
static struct word *slot_of(struct work *work, const struct bloom *bloom, uint64_t number)
{
    size_t slot = number * UINT64_C(0x9e3779b97f4a7c15) >> 32;
    for (;; slot++) {
        struct word *word = &bloom->words[slot & (bloom->word_slots - 1)];
        if (word->bits == 0 || word->number == number) return word;
        (void)work_spend(work, 1);
    }
}

static void note_bit(struct work *work, struct bloom *bloom, uint64_t bit)
{
    if (2 * bloom->word_count == bloom->word_slots) {
        const struct word *old = bloom->words;
        size_t old_slots = bloom->word_slots, slots = old_slots > 0 ? 2 * old_slots : 64;
        struct word *words = work_take(work, slots * sizeof *words);
        if (words == NULL) return;
        bloom->words = memset(words, 0, slots * sizeof *words);
        bloom->word_slots = slots;
        for (size_t i = 0; i < old_slots; i++) {
            if (old[i].bits != 0) *slot_of(work, bloom, old[i].number) = old[i];
        }
    }
    struct word *word = slot_of(work, bloom, bit / WORD_BITS);
    bloom->word_count += word->bits == 0;
    word->number = bit / WORD_BITS;
    word->bits |= UINT64_C(1) << bit % WORD_BITS;
}

static bool is_noted(struct work *work, const struct bloom *bloom, uint64_t bit)
{
    return bloom->word_count > 0 &&
        (slot_of(work, bloom, bit / WORD_BITS)->bits >> bit % WORD_BITS & 1) != 0;
}

static int compare_words(const void *left, const void *right)
{
    const struct word *a = left, *b = right;
    return (a->number > b->number) - (a->number < b->number);
}

/* Ruins the table. */
static void write_words(struct collection *filter)
{
    struct bloom *bloom = bloom_of(filter);
    size_t count = 0;
    if (bloom->word_count == 0) return;
    for (size_t i = 0; i < bloom->word_slots; i++) {
        if (bloom->words[i].bits != 0) bloom->words[count++] = bloom->words[i];
    }
    qsort(bloom->words, count, sizeof *bloom->words, compare_words);
    for (size_t i = 0; i < count && work_spend(filter->parts.work, STEPS_TO_FIND); i++) {
        uint8_t bytes[sizeof(uint64_t)] = {0};
        uint64_t offset = bloom->words[i].number * sizeof bytes;
        size_t size = bloom->size - offset < sizeof bytes ? bloom->size - offset : sizeof bytes;
        paged_string_read(filter, offset, size, bytes);
        store_u64(bytes, load_u64(bytes) | bloom->words[i].bits);
        paged_string_write(filter, offset, bytes_of(bytes, size));
    }
}

/* ---- items ---- */

/* Hash i of an item is first + i * step. */
struct hashes {
    uint64_t first, step;
};

static struct hashes hashes_of(struct collection *filter, struct bytes item)
{
    (void)work_spend(filter->parts.work, 1 + item.size / BYTES_PER_COPY_STEP);
    if ((bloom_shape(filter)->options & BLOOM_HASH_64) == 0) {
        uint32_t first = murmur32(0x9747b28c, item);
        return (struct hashes){first, murmur32(first, item)};
    }
    uint64_t first = murmur64(UINT64_C(0xc6a4a7935bd1e995), item);
    return (struct hashes){first, murmur64(first, item)};
}

static void set_bit(struct collection *filter, uint64_t bit)
{
    struct bloom *bloom = bloom_of(filter);
    if (bit / 8 < bloom->plain.size) {
        bloom->own[bit / 8] |= (uint8_t)(1 << bit % 8);
    } else {
        note_bit(filter->parts.work, bloom, bit);
    }
}

/* Returns whether the layer, which begins at `start` of the array, had all of the item's bits. With `sets` it gets
 * them. */
static bool probe(struct collection *filter, const struct bloom_layer *layer, uint64_t start,
    struct hashes hashes, bool sets)
{
    enum { FIRST_LOOK = 2 }; /* so many bits rule out most absent items */
    struct bloom *bloom = bloom_of(filter);
    struct work *work = filter->parts.work;
    uint64_t modulus = layer->log2_bits != 0 ? UINT64_C(1) << layer->log2_bits : layer->bits;
    uint64_t bits[PAGED_STRING_PICK_MAX], offsets[PAGED_STRING_PICK_MAX];
    uint8_t bytes[PAGED_STRING_PICK_MAX];
    bool had_all = true, is_plain = start < bloom->plain.size;
    for (uint64_t done = 0, count; done < layer->hashes; done += count) {
        count = done == 0 && !sets ? FIRST_LOOK : PAGED_STRING_PICK_MAX;
        if (count > layer->hashes - done) count = layer->hashes - done;
        if (!work_spend(work, count)) return false;
        for (size_t i = 0; i < count; i++) {
            bits[i] = start * 8 + (hashes.first + (done + i) * hashes.step) % modulus;
            offsets[i] = bits[i] / 8;
            if (is_plain) bytes[i] = bloom->plain.at[offsets[i]];
        }
        if (!is_plain) paged_string_pick(filter, offsets, count, bytes);
        for (size_t i = 0; i < count; i++) {
            if ((bytes[i] >> bits[i] % 8 & 1) != 0 || is_noted(work, bloom, bits[i])) continue;
            if (!sets || (had_all && !prepare_change(filter))) return false;
            had_all = false;
            set_bit(filter, bits[i]);
        }
    }
    return had_all;
}

/* Looks at all layers but the `skipped` newest. The newer ones have more items, and come first. */
static bool is_in_layers(struct collection *filter, struct hashes hashes, size_t skipped)
{
    const struct bloom *bloom = bloom_of(filter);
    uint64_t start = bloom->size;
    for (size_t i = 0; i < bloom->shape.layer_count; i++) {
        const struct bloom_layer *layer = &bloom->layers[bloom->shape.layer_count - 1 - i];
        start -= layer->bytes;
        if (i >= skipped && probe(filter, layer, start, hashes, false)) return true;
    }
    return false;
}

bool bloom_has(struct collection *filter, struct bytes item)
{
    return is_in_layers(filter, hashes_of(filter, item), 0);
}

enum bloom_added bloom_add(struct collection *filter, struct bytes item)
{
    struct bloom *bloom = bloom_of(filter);
    struct hashes hashes = hashes_of(filter, item);
    ASSERT(bloom->shape.layer_count > 0);
    struct bloom_layer *last = &bloom->layers[bloom->shape.layer_count - 1];
    bool is_full = last->items >= last->capacity;
    if (is_in_layers(filter, hashes, is_full ? 0 : 1) || filter->parts.work->err != OK)
        return BLOOM_PRESENT;
    if (is_full) {
        if ((bloom->shape.options & BLOOM_NONSCALING) != 0) return BLOOM_FULL;
        if (!append_empty_layer(
                filter, last->error / 2, (double)last->capacity * (double)bloom->shape.expansion))
            return BLOOM_CANNOT_GROW;
        last = &bloom->layers[bloom->shape.layer_count - 1];
    }
    if (probe(filter, last, bloom->size - last->bytes, hashes, true)) return BLOOM_PRESENT;
    last->items++;
    bloom->shape.items++;
    return BLOOM_ADDED;
}

/* ---- the bytes of layers ---- */

/* Returns the offset in the array. */
static uint64_t locate(const struct bloom *bloom, size_t layer, uint64_t offset, size_t size)
{
    ASSERT(bloom->word_count == 0 && layer < bloom->shape.layer_count);
    ASSERT(offset <= bloom->layers[layer].bytes && size <= bloom->layers[layer].bytes - offset);
    for (size_t i = 0; i < layer; i++)
        offset += bloom->layers[i].bytes;
    return offset;
}

void bloom_read(struct collection *filter, size_t layer, uint64_t offset, size_t size, uint8_t *out)
{
    const struct bloom *bloom = bloom_of(filter);
    if (size == 0) return;
    if (filter->parts.work->err != OK) {
        memset(out, 0, size);
        return;
    }
    offset = locate(bloom, layer, offset, size);
    if (offset < bloom->plain.size) {
        memcpy(out, bloom->plain.at + offset, size);
    } else {
        paged_string_read(filter, offset, size, out);
    }
}

void bloom_write(struct collection *filter, size_t layer, uint64_t offset, struct bytes bytes)
{
    const struct bloom *bloom = bloom_of(filter);
    if (bytes.size == 0 || !prepare_change(filter)) return;
    offset = locate(bloom, layer, offset, bytes.size);
    if (offset < bloom->plain.size) {
        memcpy(bloom->own + offset, bytes.at, bytes.size);
    } else {
        paged_string_write(filter, offset, bytes);
    }
}

/* ---- the header, and the stored form ---- */

static uint8_t *put_number(uint8_t *at, uint64_t number, size_t size)
{
    return bytes_put(at, bytes_of(&number, size));
}

static uint8_t *put_double(uint8_t *at, double number)
{
    return bytes_put(at, bytes_of(&number, sizeof number));
}

/* Returns its end. */
static uint8_t *put_header(uint8_t *at, const struct bloom_shape *shape)
{
    at = put_number(at, shape->items, 8);
    at = put_number(at, shape->layer_count, 4);
    at = put_number(at, shape->options, 4);
    at = put_number(at, shape->expansion, 4);
    for (size_t i = 0; i < shape->layer_count; i++) {
        const struct bloom_layer *layer = &shape->layers[i];
        at = put_number(at, layer->bytes, 8);
        at = put_number(at, layer->bits, 8);
        at = put_number(at, layer->items, 8);
        at = put_double(at, layer->error);
        at = put_double(at, layer->bits_per_item);
        at = put_number(at, layer->hashes, 4);
        at = put_number(at, layer->capacity, 8);
        at = put_number(at, layer->log2_bits, 1);
    }
    return at;
}

/* Consumes a header, and changes only the shape. */
static bool take_header(struct collection *filter, struct bytes *rest)
{
    struct codec_reader reader = {.rest = *rest};
    struct bloom_shape shape = {.items = codec_get_u64(&reader)};
    shape.layer_count = codec_get_u32(&reader);
    shape.options = codec_get_u32(&reader);
    shape.expansion = codec_get_u32(&reader);
    codec_expect(&reader, bloom_begin(filter, &shape));
    for (size_t i = 0; i < shape.layer_count && !reader.failed; i++) {
        struct bloom_layer layer = {.bytes = codec_get_u64(&reader)};
        layer.bits = codec_get_u64(&reader);
        layer.items = codec_get_u64(&reader);
        codec_get_copy(&reader, sizeof layer.error, &layer.error);
        codec_get_copy(&reader, sizeof layer.bits_per_item, &layer.bits_per_item);
        layer.hashes = codec_get_u32(&reader);
        layer.capacity = codec_get_u64(&reader);
        layer.log2_bits = codec_get_u8(&reader);
        codec_expect(&reader, note_layer(filter, &layer));
    }
    *rest = reader.rest;
    return !reader.failed && is_complete(filter);
}

struct bytes bloom_header(struct collection *filter)
{
    size_t size = header_size(bloom_of(filter));
    uint8_t *at = work_take(filter->parts.work, size);
    if (at == NULL) return bytes_of("", 0);
    (void)put_header(at, bloom_shape(filter));
    return bytes_of(at, size);
}

bool bloom_load_header(struct collection *filter, struct bytes header)
{
    if (take_header(filter, &header) && header.size == 0) return prepare_change(filter);
    *bloom_of(filter) = (struct bloom){0};
    return false;
}

static bool decode(struct collection *filter, struct bytes rest)
{
    struct bloom *bloom = bloom_of(filter);
    if (filter->parts.large) {
        return paged_string_decode(filter, &rest) && take_header(filter, &rest) && rest.size == 0 &&
            paged_string_size(filter) == bloom->size;
    }
    bloom->plain = rest;
    return take_header(filter, &bloom->plain) && bloom->plain.size == bloom->size;
}

static struct bytes encode(struct collection *filter)
{
    struct bloom *bloom = bloom_of(filter);
    uint8_t *at =
        work_take(filter->parts.work, VARINT_MAX + header_size(bloom) + bloom->plain.size);
    if (at == NULL) return bytes_of("", 0);
    ASSERT(is_complete(filter));
    if (!filter->parts.large) {
        (void)bytes_put(put_header(at, &bloom->shape), bloom->plain);
        return bytes_of(at, header_size(bloom) + bloom->plain.size);
    }
    if (bloom->plain.size > 0) paged_string_write(filter, 0, bloom->plain);
    write_words(filter);
    size_t size = paged_string_encode(filter, at);
    (void)put_header(at + size, &bloom->shape);
    return bytes_of(at, size + header_size(bloom));
}

static bool exists(struct collection *filter)
{
    return bloom_shape(filter)->layer_count > 0;
}

const struct value_form bloom_form = {.state_size = sizeof(struct bloom),
    .main_tree = BY_MEMBER,
    .ranks_members = true,
    .encoding = "raw",
    .decode = decode,
    .encode = encode,
    .exists = exists,
    .parts_size = collection_sample_size};

#include "storage/kv/compression.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <zdict.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crc32c.h"

/* A compressed value:
 *   u8 id of the dictionary | u16 its tag | u16 plain size - 1 | a zstd frame without its magic number
 *
 * The writer samples the values that it stores, and trains a dictionary whenever it has enough samples. The dictionary
 * is kept only if it beats the current one on samples that were held out. A dictionary is never changed or removed.
 *
 * Trained dictionaries get ids from 0 upwards, and the last one compresses new values. Dictionaries that snapshots
 * import get ids from 255 downwards. A free id always stays between the two, by which a start tells them apart. */

enum {
    TAG_AT = 1,
    SIZE_AT = 3,
    HEADER = 5,
    MAGIC_SIZE = 4,
    LEVEL = 1,
    PLAIN_MIN = 48,
    PLAIN_MAX = 64 << 10, /* the event loop decompresses a whole value for any read of it */
    TRAINED_IDS_MIN = 64, /* imports leave so many ids free for training */
    COPIES = 2,
    NAME_SIZE = 32,
    SAMPLE_MAX = 2048, /* bytes of one value */
    SAMPLES_PER_DICTIONARY = 32, /* times its size */
    TRAINING_MIN = 64 << 10, /* fewer bytes of samples serve as a dictionary themselves */
    HELD_OUT_EVERY = 8,
    ROUNDS_MAX = 5, /* each round samples four times as many bytes: from 1 MiB up to 1 GiB */
    MISSES_MAX =
        32, /* after so many incompressible values in a row, only one in so many is tried */
};

struct dictionary {
    ZSTD_DDict *digested;
    uint16_t tag; /* of its checksum: zstd may not notice that it decodes with another dictionary */
    bool is_saving; /* the last compression_save() has written it */
    bool is_saved; /* both copies are committed */
    size_t size;
    uint8_t at[];
};

struct samples {
    struct buffer bytes;
    ARRAY(size_t) sizes;
};

struct compression {
    const struct kv_ops *ops;
    size_t dictionary_size;
    uint32_t damaged;
    atomic_bool is_enabled;
    _Atomic(struct dictionary *) dictionaries[DICTIONARIES_MAX];

    pthread_mutex_t lock; /* for the rest */
    uint32_t count; /* of trained dictionaries */
    uint32_t first_import; /* the lowest id of an imported one, or DICTIONARIES_MAX */
    ZSTD_CDict *current; /* of the last trained one; NULL: values are stored plain */
    ZSTD_CCtx *context;
    struct buffer packed;
    uint32_t misses;
    uint32_t round;
    int64_t until_sample; /* bytes of values */
    struct samples training, held_out;
};

/* ---- dictionaries ---- */

static const char *name_of(uint32_t id, int copy, char name[NAME_SIZE])
{
    snprintf(name, NAME_SIZE, "dictionary/%d/%03u", copy, id);
    return name;
}

static struct bytes bytes_of_dictionary(const struct dictionary *dictionary)
{
    return bytes_of(dictionary->at, dictionary->size);
}

static void dictionary_free(struct dictionary *dictionary)
{
    if (dictionary == NULL) return;
    ZSTD_freeDDict(dictionary->digested);
    free(dictionary);
}

/* NULL: there is no memory, or zstd refuses the bytes. */
static struct dictionary *dictionary_new(struct bytes bytes)
{
    struct dictionary *dictionary = malloc(sizeof *dictionary + bytes.size);
    if (dictionary == NULL) return NULL;
    *dictionary = (struct dictionary){.digested = ZSTD_createDDict(bytes.at, bytes.size),
        .tag = (uint16_t)crc32c(0, bytes.at, bytes.size),
        .size = bytes.size};
    memcpy(dictionary->at, bytes.at, bytes.size);
    if (dictionary->digested != NULL) return dictionary;
    free(dictionary);
    return NULL;
}

static enum err add(struct compression *self, uint32_t id, struct bytes bytes, bool is_saved)
{
    ASSERT(id < DICTIONARIES_MAX && self->dictionaries[id] == NULL);
    struct dictionary *added = dictionary_new(bytes);
    if (added == NULL) return ERR_NOMEM;
    added->is_saved = is_saved;
    self->dictionaries[id] = added;
    return OK;
}

static void make_current(struct compression *self, uint32_t id)
{
    ASSERT(id >= self->count && id < self->first_import);
    const struct dictionary *dictionary = self->dictionaries[id];
    ZSTD_freeCDict(self->current);
    self->current =
        dictionary == NULL ? NULL : ZSTD_createCDict(dictionary->at, dictionary->size, LEVEL);
    self->count = id + 1;
}

static bool has_free_id(const struct compression *self)
{
    return self->count + 1 < self->first_import;
}

/* ERR_NOT_FOUND: the id is free. */
static enum err load_dictionary(struct compression *self, struct kv_read *read, uint32_t id)
{
    struct bytes bytes = {0};
    int sound = 0, absent = 0;
    for (int copy = 0; copy < COPIES; copy++) {
        char name[NAME_SIZE];
        enum err err = self->ops->meta_get(read, name_of(id, copy, name), &bytes);
        sound += err == OK;
        absent += err == ERR_NOT_FOUND;
    }
    if (absent == COPIES) return ERR_NOT_FOUND;
    self->damaged += sound < COPIES;
    if (sound > 0) return add(self, id, bytes, sound == COPIES);
    return OK; /* it is lost, and its id stays taken */
}

static enum err load_dictionaries(struct compression *self, struct kv_read *read)
{
    uint32_t count = 0;
    self->first_import = DICTIONARIES_MAX;
    bool has_gap = false;
    for (uint32_t id = DICTIONARIES_MAX; id-- > 0;) {
        enum err err = load_dictionary(self, read, id);
        if (err == ERR_NOMEM) return err;
        if (err == ERR_NOT_FOUND && !has_gap) self->first_import = id + 1;
        has_gap |= err == ERR_NOT_FOUND;
        if (err == OK && has_gap && count == 0) count = id + 1;
    }
    if (!has_gap) count = DICTIONARIES_MAX; /* 0.9.0 trains until all ids are taken */
    if (count > 0) make_current(self, count - 1);
    return OK;
}

enum err compression_open(const struct kv_ops *ops, struct kv *kv, size_t dictionary_size,
    struct compression **compression_out)
{
    struct kv_read *read;
    TRY(ops->read_begin(kv, &read));
    struct compression *self = malloc(sizeof *self);
    enum err err = self == NULL ? ERR_NOMEM : OK;
    if (err == OK) {
        *self = (struct compression){
            .ops = ops, .dictionary_size = dictionary_size, .lock = PTHREAD_MUTEX_INITIALIZER};
        err = load_dictionaries(self, read);
    }
    ops->read_end(read);
    if (err == ERR_NOMEM) {
        compression_close(self);
        return err;
    }
    self->round = self->current == NULL ? 0 : self->count;
    *compression_out = self;
    return OK;
}

static void samples_clear(struct samples *samples)
{
    buffer_deinit(&samples->bytes);
    free(samples->sizes.at);
    *samples = (struct samples){0};
}

void compression_close(struct compression *compression)
{
    if (compression == NULL) return;
    for (uint32_t id = 0; id < DICTIONARIES_MAX; id++)
        dictionary_free(compression->dictionaries[id]);
    ZSTD_freeCCtx(compression->context);
    ZSTD_freeCDict(compression->current);
    buffer_deinit(&compression->packed);
    samples_clear(&compression->training);
    samples_clear(&compression->held_out);
    free(compression);
}

void compression_enable(struct compression *compression)
{
    compression->is_enabled = true;
}

bool compression_is_enabled(const struct compression *compression)
{
    return compression->is_enabled;
}

uint32_t compression_damage(const struct compression *compression)
{
    return compression->damaged;
}

/* A dictionary that is trained during a commit has no values in that transaction, and waits for the next one. */
enum err compression_save(struct compression *compression, struct kv_write *write)
{
    for (uint32_t id = 0; id < DICTIONARIES_MAX; id++) {
        struct dictionary *dictionary = compression->dictionaries[id];
        if (dictionary == NULL || dictionary->is_saved) continue;
        dictionary->is_saving = true;
        for (int copy = 0; copy < COPIES; copy++) {
            char name[NAME_SIZE];
            TRY(compression->ops->meta_put(
                write, name_of(id, copy, name), bytes_of_dictionary(dictionary)));
        }
    }
    return OK;
}

void compression_committed(struct compression *compression)
{
    for (uint32_t id = 0; id < DICTIONARIES_MAX; id++) {
        struct dictionary *dictionary = compression->dictionaries[id];
        if (dictionary != NULL && dictionary->is_saving) dictionary->is_saved = true;
    }
}

/* ---- writing ---- */

/* Leaves the frame in self->packed, behind room for the header, and returns the size of both. Returns plain.size if
 * that saves less than an eighth. */
static size_t compress_with(
    struct compression *self, const ZSTD_CDict *dictionary, struct bytes plain)
{
    if (dictionary == NULL) return plain.size;
    if (self->context == NULL) self->context = ZSTD_createCCtx();
    size_t bound = ZSTD_compressBound(plain.size);
    uint8_t *at = buffer_reserve(&self->packed, HEADER + bound);
    if (at == NULL || self->context == NULL) return plain.size;
    ZSTD_CCtx_reset(self->context, ZSTD_reset_session_only);
    ZSTD_CCtx_setParameter(self->context, ZSTD_c_dictIDFlag, 0);
    size_t size = ZSTD_CCtx_refCDict(self->context, dictionary);
    if (!ZSTD_isError(size))
        size = ZSTD_compress2(self->context, at + HEADER - MAGIC_SIZE, bound, plain.at, plain.size);
    if (ZSTD_isError(size)) return plain.size;
    size += HEADER - MAGIC_SIZE;
    return size <= plain.size - plain.size / 8 ? size : plain.size;
}

static size_t held_out_size(struct compression *self, const ZSTD_CDict *dictionary)
{
    const struct samples *samples = &self->held_out;
    size_t total = 0;
    for (size_t i = 0, at = 0; i < samples->sizes.count; at += samples->sizes.at[i++]) {
        total +=
            compress_with(self, dictionary, bytes_of(samples->bytes.at + at, samples->sizes.at[i]));
    }
    return total;
}

/* After any failure the current dictionary stays. */
static void train(struct compression *self)
{
    const struct samples *samples = &self->training;
    struct bytes bytes = bytes_of(samples->bytes.at, self->dictionary_size);
    uint8_t *trained = samples->bytes.size < TRAINING_MIN ? NULL : malloc(bytes.size);
    if (trained != NULL) {
        size_t size = ZDICT_trainFromBuffer(trained, bytes.size, samples->bytes.at,
            samples->sizes.at, (unsigned)samples->sizes.count);
        if (!ZDICT_isError(size)) bytes = bytes_of(trained, size);
    }
    ZSTD_CDict *candidate = ZSTD_createCDict(bytes.at, bytes.size, LEVEL);
    if (held_out_size(self, candidate) < held_out_size(self, self->current) / 16 * 15 &&
        add(self, self->count, bytes, false) == OK)
        make_current(self, self->count);
    ZSTD_freeCDict(candidate);
    free(trained);
}

static void take_sample(struct compression *self, struct bytes plain)
{
    self->until_sample -= (int64_t)plain.size;
    if (self->until_sample > 0 || !has_free_id(self)) return;
    size_t size = plain.size < SAMPLE_MAX ? plain.size : SAMPLE_MAX;
    uint32_t round = self->round < ROUNDS_MAX ? self->round : ROUNDS_MAX;
    self->until_sample = (int64_t)size << (1 + 2 * round);
    bool holds_out = self->held_out.sizes.count * HELD_OUT_EVERY < self->training.sizes.count;
    struct samples *samples = holds_out ? &self->held_out : &self->training;
    if (!ARRAY_ROOM(&samples->sizes, 1) || buffer_append(&samples->bytes, plain.at, size) != OK)
        return;
    samples->sizes.at[samples->sizes.count++] = size;
    if (self->training.bytes.size < SAMPLES_PER_DICTIONARY * self->dictionary_size) return;
    train(self);
    self->round++;
    samples_clear(&self->training);
    samples_clear(&self->held_out);
}

/* False: the value stays plain. */
static bool append_packed(struct compression *self, struct bytes plain, struct buffer *out)
{
    if (++self->misses > MISSES_MAX && self->misses % MISSES_MAX != 0) return false;
    size_t size = compress_with(self, self->current, plain);
    if (size == plain.size) return false;
    self->misses = 0;
    uint8_t *at = self->packed.at;
    at[0] = (uint8_t)(self->count - 1);
    const struct dictionary *dictionary = self->dictionaries[at[0]];
    store_u16(at + TAG_AT, dictionary->tag);
    store_u16(at + SIZE_AT, (uint16_t)(plain.size - 1));
    return buffer_append(out, at, size) == OK;
}

struct value compression_pack(
    struct compression *compression, uint16_t range, const struct value *value, struct buffer *out)
{
    struct value stored = *value;
    size_t size = value->bytes.size, before = buffer_view(out).size;
    stored.is_compressed = false;
    /* a node cannot start without range 0, so that range depends on no dictionary */
    if (!compression->is_enabled || range == 0 || size < PLAIN_MIN || size > PLAIN_MAX)
        return stored;
    pthread_mutex_lock(&compression->lock);
    take_sample(compression, value->bytes);
    stored.is_compressed = append_packed(compression, value->bytes, out);
    pthread_mutex_unlock(&compression->lock);
    if (stored.is_compressed) stored.bytes = bytes_skip(buffer_view(out), before);
    return stored;
}

static size_t plain_size(struct bytes packed)
{
    return (size_t)load_u16(packed.at + SIZE_AT) + 1;
}

int64_t compression_saving(const struct value *stored)
{
    if (!stored->is_compressed || stored->bytes.size <= HEADER) return 0;
    return (int64_t)plain_size(stored->bytes) - (int64_t)stored->bytes.size;
}

/* ---- reading ---- */

void decompressor_deinit(struct decompressor *decompressor)
{
    ZSTD_freeDCtx(decompressor->context);
    buffer_deinit(&decompressor->frame);
    value_arena_deinit(&decompressor->values);
}

static uint8_t id_of(const struct value *value)
{
    ASSERT(value->is_compressed);
    return value->bytes.size > 0 ? value->bytes.at[0] : 0;
}

static bool is_packed_with(const struct dictionary *dictionary, struct bytes packed)
{
    return packed.size > HEADER && dictionary != NULL &&
        dictionary->tag == load_u16(packed.at + TAG_AT);
}

static enum err unpack_with(const struct dictionary *dictionary, struct decompressor *decompressor,
    struct buffer *scratch, struct value *value)
{
    struct bytes packed = value->bytes;
    value->bytes = bytes_of(NULL, 0);
    value->is_compressed = false;
    if (!is_packed_with(dictionary, packed)) return ERR_CORRUPT;
    if (decompressor->unpacks == UNPACK_NONE ||
        (decompressor->unpacks == UNPACK_FOR_HEADER && !value_needs_bytes(value->flags))) {
        value->bytes.size = plain_size(packed);
        return OK;
    }
    if (decompressor->context == NULL) decompressor->context = ZSTD_createDCtx();
    size_t size = plain_size(packed), frame_size = MAGIC_SIZE + packed.size - HEADER;
    uint8_t *frame = buffer_reserve(&decompressor->frame, frame_size);
    uint8_t *plain = scratch != NULL ? buffer_reserve(scratch, size)
                                     : value_arena_take(&decompressor->values, size);
    if (decompressor->context == NULL || frame == NULL || plain == NULL) return ERR_NOMEM;
    store_u32(frame, ZSTD_MAGICNUMBER);
    memcpy(frame + MAGIC_SIZE, packed.at + HEADER, packed.size - HEADER);
    if (ZSTD_decompress_usingDDict(
            decompressor->context, plain, size, frame, frame_size, dictionary->digested) != size)
        return ERR_CORRUPT;
    value->bytes = bytes_of(plain, size);
    value->was_compressed = true;
    return OK;
}

enum err compression_unpack(const struct compression *compression,
    struct decompressor *decompressor, struct buffer *scratch, struct value *value)
{
    ASSERT(value->is_compressed);
    if (decompressor->unpacks == UNPACK_AS_STORED) return OK;
    return unpack_with(compression->dictionaries[id_of(value)], decompressor, scratch, value);
}

/* ---- snapshots ---- */

enum err compression_dictionary_of(const struct compression *compression, const struct value *value,
    uint8_t *id_out, struct bytes *dictionary_out)
{
    const struct dictionary *dictionary = compression->dictionaries[id_of(value)];
    if (!is_packed_with(dictionary, value->bytes)) return ERR_CORRUPT;
    *id_out = id_of(value);
    *dictionary_out = bytes_of_dictionary(dictionary);
    return OK;
}

void importer_deinit(struct importer *importer)
{
    for (uint32_t id = 0; id < DICTIONARIES_MAX; id++)
        dictionary_free(importer->by_id[id].sent);
    decompressor_deinit(&importer->decompressor);
    buffer_deinit(&importer->plain);
    buffer_deinit(&importer->stored);
}

enum err importer_add(struct importer *importer, uint8_t id, struct bytes dictionary)
{
    struct import *import = &importer->by_id[id];
    if (import->sent != NULL || dictionary.size == 0 ||
        dictionary.size > COMPRESSION_DICTIONARY_SIZE)
        return ERR_INVALID;
    import->sent = dictionary_new(dictionary);
    return import->sent != NULL ? OK : ERR_INVALID;
}

bool importer_accepts(const struct importer *importer, const struct value *value)
{
    return is_packed_with(importer->by_id[id_of(value)].sent, value->bytes) &&
        compression_saving(value) > 0;
}

/* Returns the id that the dictionary has or gets in this store, or -1. */
static int import_dictionary(struct compression *self, struct bytes bytes)
{
    for (int id = 0; id < DICTIONARIES_MAX; id++) {
        const struct dictionary *known = self->dictionaries[id];
        if (known != NULL && bytes_equal(bytes_of_dictionary(known), bytes)) return id;
    }
    pthread_mutex_lock(&self->lock);
    bool is_added = has_free_id(self) && self->first_import > TRAINED_IDS_MIN + 1 &&
        add(self, self->first_import - 1, bytes, false) == OK;
    int id = is_added ? (int)--self->first_import : -1;
    pthread_mutex_unlock(&self->lock);
    return id;
}

enum err importer_convert(
    struct importer *importer, struct compression *compression, uint16_t range, struct value *value)
{
    ASSERT(range != 0 && importer_accepts(importer, value));
    struct import *import = &importer->by_id[id_of(value)];
    if (!import->is_placed) {
        import->is_placed = true;
        import->local_id = compression->is_enabled
            ? import_dictionary(compression, bytes_of_dictionary(import->sent))
            : -1;
    }
    buffer_reset(&importer->stored, SIZE_MAX);
    if (import->local_id < 0) {
        TRY(unpack_with(import->sent, &importer->decompressor, &importer->plain, value));
        *value = compression_pack(compression, range, value, &importer->stored);
        return OK;
    }
    TRY(buffer_append(&importer->stored, value->bytes.at, value->bytes.size));
    importer->stored.at[0] = (uint8_t)import->local_id;
    value->bytes = buffer_view(&importer->stored);
    return OK;
}

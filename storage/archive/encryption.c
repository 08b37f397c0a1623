#include "storage/archive/encryption.h"

#include <inttypes.h>
#include <sodium.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/crc32c.h"
#include "base/text.h"

/* The secretstream alone says only that a chunk is not what should come. An operator has to know whether to seek
 * another key, the rest of the file, or another backup. So the header has a checksum and a value by which the key
 * is recognised, and a chunk has a head with its number. These only choose the sentence: header and heads are
 * authenticated with the chunks.
 *
 * The header has the frame of a plain backup's, so that older programs call the file newer, and not damaged. */

#define STREAM(name) crypto_secretstream_xchacha20poly1305_##name

enum { FORMAT = 0x10001, FORMAT_AT = 8, SIZE_AT = 12, SALT_AT = 16, CHECK_AT = 32, NONCE_AT = 48 };
enum { CRC_AT = BACKUP_HEADER_SIZE - 4, CHECK_SIZE = NONCE_AT - CHECK_AT };
enum { HEAD_SIZE_AT = 8, HEAD_CRC_AT = 12 };
/* Argon2id, for keys that somebody has thought up; the numbers are part of the format */
enum { PASSES = 3, MEMORY = 8 << 20 };

static_assert(ENCRYPTION_CHUNK_EXTRA == ENCRYPTION_CHUNK_HEAD + STREAM(ABYTES), "a chunk's size");
static_assert(CHECK_AT - SALT_AT == crypto_pwhash_argon2id_SALTBYTES, "the salt's place");

static const char magic[8] = {'D', 'U', 'R', 'A', 'B', 'K', 'U', 'P'};

struct encryption {
    STREAM(state) state;
    /* authenticated with a chunk: its head, and with the first the file's header */
    uint8_t about[ENCRYPTION_CHUNK_HEAD + BACKUP_HEADER_SIZE];
    uint64_t number; /* of the next chunk */
    uint8_t plain[ENCRYPTION_CHUNK];
    size_t plain_size;
    /* of a reader */
    size_t plain_taken;
    bool ended;
    uint64_t offset; /* of the next chunk */
    encryption_source source;
    void *ctx;
    uint8_t stored[ENCRYPTION_CHUNK + STREAM(ABYTES)];
    char damage[160];
};

static void add_variant(
    struct encryption_key *key, const char *before, struct bytes text, const char *after)
{
    const struct bytes parts[] = {bytes_of_text(before), text, bytes_of_text(after)};
    crypto_generichash_state state;
    ASSERT(key->variant_count < sizeof key->variants / sizeof *key->variants);
    crypto_generichash_init(&state, NULL, 0, sizeof key->bytes);
    for (size_t i = 0; i < sizeof parts / sizeof *parts; i++)
        crypto_generichash_update(&state, parts[i].at, parts[i].size);
    uint8_t *variant = key->variants[key->variant_count];
    crypto_generichash_final(&state, variant, sizeof key->bytes);
    sodium_memzero(&state, sizeof state);
    key->variant_count += sodium_memcmp(variant, key->bytes, sizeof key->bytes) != 0;
}

enum err encryption_key_of(struct bytes secret, struct encryption_key *key_out)
{
    if (text_is_utf8(secret)) secret = text_without_end(secret);
    if (secret.size < ENCRYPTION_SECRET_MIN) return ERR_INVALID;
    if (sodium_init() < 0) return ERR_IO;
    crypto_generichash(key_out->bytes, sizeof key_out->bytes, secret.at, secret.size, NULL, 0);
    key_out->variant_count = 0;
    key_out->memo = NULL;
    if (!text_is_utf8(secret)) return OK;
    add_variant(key_out, "", text_trim(secret), "");
    add_variant(key_out, "\ufeff", text_trim(secret), "");
    add_variant(key_out, "", text_trim(secret), " ");
    return OK;
}

enum err encryption_new_secret(uint8_t secret_out[ENCRYPTION_NEW_SECRET_SIZE])
{
    if (sodium_init() < 0) return ERR_IO;
    randombytes_buf(secret_out, ENCRYPTION_NEW_SECRET_SIZE);
    return OK;
}

bool encryption_is_header(const uint8_t header[BACKUP_HEADER_SIZE])
{
    return memcmp(header, magic, sizeof magic) == 0 && load_u32(header + FORMAT_AT) == FORMAT &&
        load_u32(header + CRC_AT) == crc32c(0, header, CRC_AT);
}

void encryption_close(struct encryption *stream)
{
    if (stream != NULL) sodium_memzero(stream, sizeof *stream);
    free(stream);
}

struct file_key {
    uint8_t key[STREAM(KEYBYTES)];
    uint8_t check[CHECK_SIZE];
};

/* Makes the key for the header's salt. False: no memory. */
static bool derive(const uint8_t key[32], struct encryption_memo *memo, const uint8_t *header,
    struct file_key *derived_out)
{
    struct encryption_memo own = {0};
    static_assert(sizeof own.derived == sizeof *derived_out, "the memo has a file's key");
    if (memo == NULL) memo = &own;
    if (!memo->is_set || memcmp(memo->salt, header + SALT_AT, sizeof memo->salt) != 0 ||
        sodium_memcmp(memo->from, key, sizeof memo->from) != 0) {
        memcpy(memo->from, key, sizeof memo->from);
        memcpy(memo->salt, header + SALT_AT, sizeof memo->salt);
        memo->is_set = crypto_pwhash(memo->derived, sizeof memo->derived, (const char *)key, 32,
                           header + SALT_AT, PASSES, MEMORY, crypto_pwhash_ALG_ARGON2ID13) == 0;
    }
    bool is_set = memo->is_set;
    memcpy(derived_out, memo->derived, sizeof *derived_out);
    sodium_memzero(&own, sizeof own);
    return is_set;
}

static size_t about_size(const struct encryption *stream)
{
    return stream->number == 0 ? sizeof stream->about : ENCRYPTION_CHUNK_HEAD;
}

/* ---- writing ---- */

enum err encryption_open_writer(
    const struct encryption_key *key, struct buffer *out, struct encryption **stream_out)
{
    uint8_t header[BACKUP_HEADER_SIZE] = {0};
    struct file_key derived;
    memcpy(header, magic, sizeof magic);
    store_u32(header + FORMAT_AT, FORMAT);
    store_u32(header + SIZE_AT, BACKUP_HEADER_SIZE);
    randombytes_buf(header + SALT_AT, CHECK_AT - SALT_AT);
    if (key->memo != NULL && key->memo->is_set)
        memcpy(header + SALT_AT, key->memo->salt, sizeof key->memo->salt);
    struct encryption *stream =
        derive(key->bytes, key->memo, header, &derived) ? calloc(1, sizeof *stream) : NULL;
    enum err err = ERR_NOMEM;
    if (stream != NULL) {
        memcpy(header + CHECK_AT, derived.check, CHECK_SIZE);
        STREAM(init_push)(&stream->state, header + NONCE_AT, derived.key);
        store_u32(header + CRC_AT, crc32c(0, header, CRC_AT));
        memcpy(stream->about + ENCRYPTION_CHUNK_HEAD, header, sizeof header);
        err = buffer_append(out, header, sizeof header);
    }
    sodium_memzero(&derived, sizeof derived);
    if (err == OK) *stream_out = stream;
    if (err != OK) encryption_close(stream);
    return err;
}

static enum err write_chunk(struct encryption *stream, uint8_t tag, struct buffer *out)
{
    size_t size = stream->plain_size + ENCRYPTION_CHUNK_EXTRA;
    uint8_t *at = buffer_reserve(out, size), *head = stream->about;
    if (at == NULL) return ERR_NOMEM;
    store_u64(head, stream->number);
    store_u32(head + HEAD_SIZE_AT, (uint32_t)stream->plain_size);
    store_u32(head + HEAD_CRC_AT, crc32c(0, head, HEAD_CRC_AT));
    memcpy(at, head, ENCRYPTION_CHUNK_HEAD);
    int result = STREAM(push)(&stream->state, at + ENCRYPTION_CHUNK_HEAD, NULL, stream->plain,
        stream->plain_size, stream->about, about_size(stream), tag);
    ASSERT(result == 0);
    buffer_wrote(out, size);
    stream->number++;
    stream->plain_size = 0;
    return OK;
}

enum err encryption_write(struct encryption *stream, struct bytes plain, struct buffer *out)
{
    while (plain.size > 0) {
        size_t room = ENCRYPTION_CHUNK - stream->plain_size;
        size_t size = plain.size < room ? plain.size : room;
        memcpy(stream->plain + stream->plain_size, plain.at, size);
        stream->plain_size += size;
        plain = bytes_skip(plain, size);
        if (size == room) TRY(write_chunk(stream, STREAM(TAG_MESSAGE), out));
    }
    return OK;
}

enum err encryption_finish(struct encryption *stream, struct buffer *out)
{
    return write_chunk(stream, STREAM(TAG_FINAL), out);
}

/* ---- reading ---- */

enum err encryption_open_reader(const struct encryption_key *key,
    const uint8_t header[BACKUP_HEADER_SIZE], encryption_source source, void *ctx,
    struct encryption **stream_out)
{
    struct file_key derived;
    struct encryption *stream = calloc(1, sizeof *stream);
    enum err err = stream == NULL ? ERR_NOMEM : ERR_PERMISSION;
    for (uint32_t i = 0; i <= key->variant_count && err == ERR_PERMISSION; i++) {
        if (!derive(i == 0 ? key->bytes : key->variants[i - 1], key->memo, header, &derived)) {
            err = ERR_NOMEM;
        } else if (sodium_memcmp(derived.check, header + CHECK_AT, CHECK_SIZE) == 0) {
            err = OK;
        }
    }
    if (err == OK) {
        int result = STREAM(init_pull)(&stream->state, header + NONCE_AT, derived.key);
        ASSERT(result == 0);
        memcpy(stream->about + ENCRYPTION_CHUNK_HEAD, header, BACKUP_HEADER_SIZE);
        stream->offset = BACKUP_HEADER_SIZE;
        stream->source = source;
        stream->ctx = ctx;
        *stream_out = stream;
    }
    sodium_memzero(&derived, sizeof derived);
    if (err != OK) encryption_close(stream);
    return err;
}

static enum err damaged(struct encryption *stream, const char *how)
{
    return err_explain(ERR_CORRUPT, stream->damage, sizeof stream->damage,
        "%s (encrypted chunk %" PRIu64 ", at byte %" PRIu64 ")", how, stream->number,
        stream->offset);
}

static enum err read_exactly(struct encryption *stream, void *to, size_t size)
{
    size_t got;
    TRY(stream->source(stream->ctx, to, size, &got));
    return got == size ? OK : damaged(stream, "is cut off");
}

static enum err read_chunk(struct encryption *stream)
{
    static const char changed[] = "was changed after it was written";
    uint8_t *head = stream->about, tag;
    TRY(read_exactly(stream, head, ENCRYPTION_CHUNK_HEAD));
    size_t size = load_u32(head + HEAD_SIZE_AT), stored = size + STREAM(ABYTES), more;
    if (load_u32(head + HEAD_CRC_AT) != crc32c(0, head, HEAD_CRC_AT) || size > ENCRYPTION_CHUNK)
        return damaged(stream, changed);
    if (load_u64(head) != stream->number)
        return damaged(stream, "has chunks that are missing or out of order");
    TRY(read_exactly(stream, stream->stored, stored));
    if (STREAM(pull)(&stream->state, stream->plain, NULL, &tag, stream->stored, stored,
            stream->about, about_size(stream)) != 0)
        return damaged(stream, changed);
    stream->number++;
    stream->offset += size + ENCRYPTION_CHUNK_EXTRA;
    stream->plain_size = size;
    stream->plain_taken = 0;
    stream->ended = tag == STREAM(TAG_FINAL);
    if (!stream->ended) return OK;
    TRY(stream->source(stream->ctx, head, 1, &more));
    return more == 0 ? OK : damaged(stream, "has bytes after its end");
}

enum err encryption_read(struct encryption *stream, void *to, size_t size, size_t *size_out)
{
    size_t done = 0;
    while (done < size) {
        size_t has = stream->plain_size - stream->plain_taken;
        if (has == 0 && stream->ended) break;
        if (has == 0) TRY(read_chunk(stream));
        size_t step = size - done < has ? size - done : has;
        memcpy((uint8_t *)to + done, stream->plain + stream->plain_taken, step);
        stream->plain_taken += step;
        done += step;
    }
    *size_out = done;
    return OK;
}

const char *encryption_damage(const struct encryption *stream)
{
    return stream->damage;
}

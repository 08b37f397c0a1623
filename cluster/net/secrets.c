#include "cluster/net/secrets.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/text.h"
#include "cluster/net/seal.h"

/* A file is one secret, whatever bytes and however many lines it has, unless its first line is this: */
static const char mark[] = "duramen-secrets";

/* The word of a line: for the secret in use, and by stage for the other. */
static const char *const words[] = {
    [SECRETS_ONE] = "use", [SECRETS_NEW] = "new", [SECRETS_OLD] = "old"};
static const char hex_suffix[] = "-hex";

enum { WRAP_NONCE_SIZE = crypto_secretbox_NONCEBYTES, WRAP_SIZE = SECRET_WRAPPED_MAX - SECRET_MAX };
static_assert(WRAP_SIZE == WRAP_NONCE_SIZE + crypto_secretbox_MACBYTES, "nonce and tag");

struct secrets *secrets_new(void)
{
    struct secrets *secrets = sodium_init() < 0 ? NULL : sodium_malloc(sizeof *secrets);
    if (secrets == NULL) return NULL;
    sodium_memzero(secrets, sizeof *secrets);
    secrets->stage = SECRETS_ONE;
    return secrets;
}

void secrets_free(struct secrets *secrets)
{
    sodium_free(secrets);
}

/* Its first `size` bytes are in place. */
static bool complete(struct secret *secret, size_t size)
{
    struct seal_secret derived;
    if (size < SECRET_MIN) return false;
    secret->size = size;
    sodium_memzero(secret->at + size, SECRET_MAX - size);
    seal_derive(secret_bytes(secret), &derived);
    secret->fingerprint = derived.fingerprint;
    sodium_memzero(&derived, sizeof derived);
    return true;
}

bool secret_set(struct secret *secret, struct bytes bytes)
{
    if (bytes.size < SECRET_MIN || bytes.size > SECRET_MAX) return false;
    memcpy(secret->at, bytes.at, bytes.size);
    return complete(secret, bytes.size);
}

void secret_draw(struct secret *secret)
{
    uint8_t bits[32];
    randombytes_buf(bits, sizeof bits);
    const char *text = sodium_bin2base64(
        (char *)secret->at, SECRET_MAX, bits, sizeof bits, sodium_base64_VARIANT_ORIGINAL);
    sodium_memzero(bits, sizeof bits);
    bool done = complete(secret, strlen(text));
    ASSERT(done);
}

const char *secret_name(uint64_t fingerprint, char target[SECRET_NAME_SIZE])
{
    (void)snprintf(target, SECRET_NAME_SIZE, "%016" PRIx64, fingerprint);
    return target;
}

struct bytes secrets_second(const struct secrets *secrets)
{
    struct bytes used = secret_bytes(&secrets->used), visible = text_trim(used);
    bool differs = visible.size < used.size && visible.size >= SECRET_MIN && text_is_utf8(used);
    return secrets->stage == SECRETS_ONE && differs ? visible : secret_bytes(&secrets->other);
}

/* ---- the file ---- */

/* True: *rest_out is what follows the mark. */
static bool is_marked(struct bytes file, struct bytes *rest_out)
{
    struct bytes first;
    return text_open(file, rest_out) == NULL && text_line(rest_out, &first) &&
        bytes_equal(text_trim(first), bytes_of_text(mark));
}

static bool take_value(struct secret *secret, struct bytes value, bool hex)
{
    size_t size;
    if (!hex) return secret_set(secret, value);
    return sodium_hex2bin(secret->at, SECRET_MAX, (const char *)value.at, value.size, NULL, &size,
               NULL) == 0 &&
        complete(secret, size);
}

static const char *take_line(struct bytes line, struct secrets *out)
{
    for (enum secrets_stage stage = SECRETS_ONE; stage <= SECRETS_OLD; stage++) {
        if (!bytes_have_prefix(line, bytes_of_text(words[stage]))) continue;
        struct bytes rest = bytes_skip(line, strlen(words[stage]));
        bool hex = bytes_have_prefix(rest, bytes_of_text(hex_suffix));
        if (hex) rest = bytes_skip(rest, strlen(hex_suffix));
        if (text_blank(rest) == 0) break;
        struct secret *secret = stage == SECRETS_ONE ? &out->used : &out->other;
        if (secret->size > 0) return "may have one line with `use`, and one with `new` or `old`";
        if (stage != SECRETS_ONE) out->stage = stage;
        if (take_value(secret, text_trim(rest), hex)) return NULL;
        return "must hold secrets of at least 16 bytes and at most 4096; after -hex, two digits a "
               "byte";
    }
    return "has a line that is not `use SECRET`, `new SECRET` or `old SECRET`";
}

const char *secrets_parse(struct bytes file, struct secrets *out)
{
    struct bytes rest, line;
    sodium_memzero(out, sizeof *out);
    out->stage = SECRETS_ONE;
    if (!is_marked(file, &rest)) {
        if (file.size > SECRET_MAX) file.size = SECRET_MAX;
        return secret_set(&out->used, text_without_end(file))
            ? NULL
            : "must hold at least 16 bytes; make one with: duramen secret new FILE";
    }
    if (file.size >= SECRETS_TEXT_MAX) return "is too long";
    while (text_line(&rest, &line)) {
        line = text_trim(line);
        const char *wrong = line.size == 0 || line.at[0] == '#' ? NULL : take_line(line, out);
        if (wrong != NULL) return wrong;
    }
    if (out->used.size == 0) return "has no line `use SECRET`";
    return out->used.fingerprint == out->other.fingerprint ? "has the same secret twice" : NULL;
}

static void put_line(struct buffer *file, const char *word, const struct secret *secret)
{
    bool hex = false;
    for (size_t i = 0; i < secret->size; i++)
        hex = hex || secret->at[i] <= ' ' || secret->at[i] > '~';
    buffer_printf(file, "%s%s ", word, hex ? hex_suffix : "");
    if (hex) {
        bytes_hex(secret_bytes(secret), buffer_reserve(file, 2 * secret->size + 1));
        buffer_wrote(file, 2 * secret->size);
    } else {
        codec_put_bytes(file, secret_bytes(secret));
    }
    codec_put_u8(file, '\n');
}

size_t secrets_format(const struct secrets *secrets, uint8_t out[SECRETS_TEXT_MAX])
{
    struct bytes used = secret_bytes(&secrets->used), rest;
    bool one = secrets->stage == SECRETS_ONE;
    bool bare = one && !is_marked(used, &rest) && text_without_end(used).size == used.size;
    struct buffer file = buffer_fixed(out, SECRETS_TEXT_MAX);
    codec_put_bytes(&file, bare ? used : bytes_of_text(mark));
    codec_put_u8(&file, '\n');
    if (!bare) put_line(&file, words[SECRETS_ONE], &secrets->used);
    if (!one) put_line(&file, words[secrets->stage], &secrets->other);
    return file.size;
}

/* ---- on the way to a member ---- */

static void wrap_key(const struct secret *with, uint8_t key_out[crypto_secretbox_KEYBYTES])
{
    static const uint8_t context[] = "duramen: key of the next secret, 1";
    (void)crypto_generichash(
        key_out, crypto_secretbox_KEYBYTES, with->at, with->size, context, sizeof context - 1);
}

size_t secret_wrap(
    const struct secret *secret, const struct secret *with, uint8_t out[SECRET_WRAPPED_MAX])
{
    uint8_t key[crypto_secretbox_KEYBYTES];
    wrap_key(with, key);
    randombytes_buf(out, WRAP_NONCE_SIZE);
    (void)crypto_secretbox_easy(out + WRAP_NONCE_SIZE, secret->at, secret->size, out, key);
    sodium_memzero(key, sizeof key);
    return secret->size + WRAP_SIZE;
}

bool secret_unwrap(struct bytes wrapped, const struct secret *with, struct secret *out)
{
    uint8_t key[crypto_secretbox_KEYBYTES];
    if (wrapped.size < WRAP_SIZE + SECRET_MIN || wrapped.size > SECRET_WRAPPED_MAX) return false;
    wrap_key(with, key);
    int result = crypto_secretbox_open_easy(
        out->at, wrapped.at + WRAP_NONCE_SIZE, wrapped.size - WRAP_NONCE_SIZE, wrapped.at, key);
    sodium_memzero(key, sizeof key);
    return result == 0 && complete(out, wrapped.size - WRAP_SIZE);
}

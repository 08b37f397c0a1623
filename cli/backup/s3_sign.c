#include "cli/backup/s3_sign.h"

#define OPENSSL_SUPPRESS_DEPRECATED /* EVP may lack MD5, by the system's configuration */
#include <openssl/md5.h>
#include <sodium.h>

#include "base/codec.h"
#include "base/text.h"

enum { DATE_SIZE = 8, MAC_SIZE = crypto_auth_hmacsha256_BYTES };

void s3_hash(struct bytes bytes, char hash_out[S3_HASH_SIZE])
{
    uint8_t hash[crypto_hash_sha256_BYTES];
    crypto_hash_sha256(hash, bytes.size > 0 ? bytes.at : (const uint8_t *)"", bytes.size);
    bytes_hex(bytes_of(hash, sizeof hash), hash_out);
}

void s3_md5(struct bytes bytes, char md5_out[S3_MD5_SIZE])
{
    uint8_t digest[MD5_DIGEST_LENGTH];
    MD5(bytes.at, bytes.size, digest);
    sodium_bin2base64(md5_out, S3_MD5_SIZE, digest, sizeof digest, sodium_base64_VARIANT_ORIGINAL);
}

/* `key` may be `mac_out`. */
static void hmac(struct bytes key, struct bytes text, uint8_t mac_out[MAC_SIZE])
{
    crypto_auth_hmacsha256_state state;
    crypto_auth_hmacsha256_init(&state, key.at, key.size);
    crypto_auth_hmacsha256_update(&state, text.at, text.size);
    crypto_auth_hmacsha256_final(&state, mac_out);
}

static void put_header_names(struct buffer *out, struct bytes headers)
{
    struct bytes line, name;
    while (text_cut(&headers, '\n', &line) && text_cut(&line, ':', &name))
        buffer_printf(out, "%.*s%s", (int)name.size, name.at, headers.size > 0 ? ";" : "");
}

static void put_scope(struct buffer *out, const struct s3_signing *signing)
{
    buffer_printf(out, "%.*s/%s/s3/aws4_request", DATE_SIZE, signing->time, signing->region);
}

static void put_canonical_request(struct buffer *out, const struct s3_signing *signing)
{
    int path_size = (int)strcspn(signing->target, "?");
    const char *query = signing->target + path_size;
    buffer_printf(out, "%s\n%.*s\n%s\n%.*s\n", signing->method, path_size, signing->target,
        query + (*query == '?'), (int)signing->headers.size, signing->headers.at);
    put_header_names(out, signing->headers);
    buffer_printf(out, "\n%s", signing->body_hash);
}

enum err s3_sign(const struct s3_signing *signing, struct buffer *out)
{
    struct buffer request = {0}, text = {0}, secret = {0};
    uint8_t mac[MAC_SIZE] = {0};
    char digits[S3_HASH_SIZE];
    put_canonical_request(&request, signing);
    s3_hash(buffer_view(&request), digits);
    buffer_printf(&text, "AWS4-HMAC-SHA256\n%s\n", signing->time);
    put_scope(&text, signing);
    buffer_printf(&text, "\n%s", digits);
    buffer_printf(&secret, "AWS4%s", signing->secret);
    bool failed = request.failed || text.failed || secret.failed;
    if (!failed) {
        struct bytes key = bytes_of(mac, sizeof mac);
        hmac(buffer_view(&secret), bytes_of(signing->time, DATE_SIZE), mac);
        hmac(key, bytes_of_text(signing->region), mac);
        hmac(key, bytes_of_text("s3"), mac);
        hmac(key, bytes_of_text("aws4_request"), mac);
        hmac(key, buffer_view(&text), mac);
        bytes_hex(key, digits);
        buffer_printf(out, "AWS4-HMAC-SHA256 Credential=%s/", signing->key_id);
        put_scope(out, signing);
        buffer_puts(out, ", SignedHeaders=");
        put_header_names(out, signing->headers);
        buffer_printf(out, ", Signature=%s", digits);
        codec_put_u8(out, 0);
    }
    buffer_deinit(&secret);
    buffer_deinit(&text);
    buffer_deinit(&request);
    return failed || out->failed ? ERR_NOMEM : OK;
}

#define _GNU_SOURCE
#include "tls/pem.h"

#include <openssl/pkcs12.h>

#include "base/text.h"
#include "tls/openssl_internal.h"

enum { FILE_MAX = 4 << 20 };

static const char begin_mark[] = "-----BEGIN ";

/* The arguments of `openssl` that convert the file to PEM. NULL: it is in no binary form that is known. */
static const char *converter_of(struct bytes file)
{
    const unsigned char *starts[] = {file.at, file.at, file.at, file.at};
    long size = (long)file.size;
    X509 *certificate = d2i_X509(NULL, &starts[0], size);
    X509_CRL *list = d2i_X509_CRL(NULL, &starts[1], size);
    PKCS12 *bundle = d2i_PKCS12(NULL, &starts[2], size);
    EVP_PKEY *key = d2i_AutoPrivateKey(NULL, &starts[3], size);
    const char *converter = NULL;
    if (certificate != NULL) converter = "x509 -inform DER";
    if (list != NULL) converter = "crl -inform DER";
    if (bundle != NULL) converter = "pkcs12 -nodes";
    if (key != NULL) converter = "pkey -inform DER";
    X509_free(certificate);
    X509_CRL_free(list);
    PKCS12_free(bundle);
    EVP_PKEY_free(key);
    ERR_clear_error();
    return converter;
}

/* Trims each line, and gives a block a line of its own where `cat` has joined it to a file without a final newline. */
static enum err normalize(struct bytes text, struct buffer *out)
{
    /* all the room at once, so that no copy of a key is left behind */
    if (buffer_reserve(out, 2 * text.size + 1) == NULL) return ERR_NOMEM;
    for (struct bytes line; text_line(&text, &line);) {
        line = text_trim(line);
        const uint8_t *begin = memmem(line.at, line.size, begin_mark, sizeof begin_mark - 1);
        if (begin != NULL && bytes_have_prefix(line, bytes_of_text("-----END "))) {
            size_t size = (size_t)(begin - line.at);
            TRY(buffer_append(out, line.at, text_trim(bytes_of(line.at, size)).size));
            TRY(buffer_append(out, "\n", 1));
            line = bytes_skip(line, size);
        }
        TRY(buffer_append(out, line.at, line.size));
        TRY(buffer_append(out, "\n", 1));
    }
    return OK;
}

enum err pem_read(const char *path, unsigned flags, struct input *pem_out)
{
    TRY(input_read(path, FILE_MAX, flags | INPUT_TEXT, pem_out));
    struct bytes text = buffer_view(&pem_out->content);
    bool has_block = memmem(text.at, text.size, begin_mark, sizeof begin_mark - 1) != NULL;
    const char *converter = has_block ? NULL : converter_of(text);
    if (converter != NULL) {
        return err_explain(ERR_INVALID, pem_out->why, sizeof pem_out->why,
            "is in %s form; convert it to PEM: openssl %s -in %s -out FILE",
            strstr(converter, "DER") != NULL ? "DER" : "PKCS #12", converter, path);
    }
    struct buffer normal = {0};
    enum err err = normalize(text, &normal);
    input_deinit(pem_out);
    pem_out->content = normal;
    if (err == OK) return OK;
    return err_explain(err, pem_out->why, sizeof pem_out->why, "cannot be read: %s", err_text(err));
}

/* Without this OpenSSL would ask at the terminal. */
static int refuse_passphrase(char *at, int capacity, int writing, void *asked)
{
    (void)capacity, (void)writing;
    at[0] = '\0';
    *(bool *)asked = true;
    return -1;
}

static BIO *open_text(const struct input *pem)
{
    return BIO_new_mem_buf(pem->content.at, (int)pem->content.size);
}

STACK_OF(X509_INFO) * pem_items(const struct input *pem)
{
    bool asked = false;
    BIO *text = open_text(pem);
    STACK_OF(X509_INFO) *items =
        text == NULL ? NULL : PEM_X509_INFO_read_bio(text, NULL, refuse_passphrase, &asked);
    BIO_free(text);
    ERR_clear_error();
    return items;
}

EVP_PKEY *pem_key(const struct input *pem, bool *encrypted_out)
{
    *encrypted_out = false;
    BIO *text = open_text(pem);
    EVP_PKEY *key =
        text == NULL ? NULL : PEM_read_bio_PrivateKey(text, NULL, refuse_passphrase, encrypted_out);
    BIO_free(text);
    ERR_clear_error();
    return key;
}

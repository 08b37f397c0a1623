#include "tls/certificate.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/x509v3.h>
#include <stdio.h>

enum {
    HOST_SIZE = 254,
    EARLIER_S = 3600, /* valid from so long ago: other machines' clocks may be behind */
    SERIAL_BITS = 127,
};

struct pair {
    X509 *certificate;
    EVP_PKEY *key;
};

static void pair_deinit(struct pair *pair)
{
    X509_free(pair->certificate);
    EVP_PKEY_free(pair->key);
}

static X509 *read_certificate(const struct buffer *text)
{
    BIO *bio = BIO_new_mem_buf(text->at, (int)text->size);
    X509 *certificate = bio == NULL ? NULL : PEM_read_bio_X509(bio, NULL, NULL, NULL);
    BIO_free(bio);
    return certificate;
}

static const char *pair_init(struct pair *pair, const struct certificate *from)
{
    char no_passphrase[] = ""; /* else OpenSSL asks at the terminal */
    BIO *bio = BIO_new_mem_buf(from->key.at, (int)from->key.size);
    pair->key = bio == NULL ? NULL : PEM_read_bio_PrivateKey(bio, NULL, NULL, no_passphrase);
    BIO_free(bio);
    pair->certificate = read_certificate(&from->text);
    if (pair->certificate == NULL) return "is not a certificate in PEM";
    if (pair->key == NULL) return "has no key beside it, in PEM and without a passphrase";
    return X509_check_private_key(pair->certificate, pair->key) == 1
        ? NULL
        : "does not match the key beside it";
}

/* Returns the size of the address; 0: it is none. */
static int address_of(const char *host, uint8_t address[16])
{
    if (inet_pton(AF_INET, host, address) == 1) return 4;
    return inet_pton(AF_INET6, host, address) == 1 ? 16 : 0;
}

/* Takes the first host off the list. */
static bool next_host(const char **hosts, char host[HOST_SIZE])
{
    if (*hosts == NULL || **hosts == '\0') return false;
    size_t size = strcspn(*hosts, ",");
    snprintf(host, HOST_SIZE, "%.*s", (int)size, *hosts);
    *hosts += size + ((*hosts)[size] == ',');
    return true;
}

bool certificate_host_valid(struct bytes host)
{
    char text[HOST_SIZE];
    uint8_t address[16];
    if (host.size == 0 || host.size >= sizeof text) return false;
    snprintf(text, sizeof text, "%.*s", (int)host.size, (const char *)host.at);
    if (address_of(text, address) > 0) return true;
    size_t label = 0;
    bool digits = true; /* a last label of digits is a mistyped address */
    for (const char *at = text + (strncmp(text, "*.", 2) == 0 ? 2 : 0); *at != '\0'; at++) {
        if (*at == '.' ? label == 0 : !isalnum((unsigned char)*at) && *at != '-' && *at != '_')
            return false;
        label = *at == '.' ? 0 : label + 1;
        digits = *at == '.' || (digits && isdigit((unsigned char)*at));
        if (label > 63) return false;
    }
    return label > 0 && !digits;
}

static bool add_host(GENERAL_NAMES *names, const char *host)
{
    uint8_t address[16];
    int type = address_of(host, address) > 0 ? GEN_IPADD : GEN_DNS;
    GENERAL_NAME *name = a2i_GENERAL_NAME(NULL, NULL, NULL, type, host, 0);
    bool known = false;
    for (int i = 0; name != NULL && i < sk_GENERAL_NAME_num(names); i++)
        known = known || GENERAL_NAME_cmp(name, sk_GENERAL_NAME_value(names, i)) == 0;
    if (name != NULL && !known && sk_GENERAL_NAME_push(names, name) > 0) return true;
    GENERAL_NAME_free(name);
    return known;
}

static bool add_hosts(X509 *certificate, const char *hosts)
{
    GENERAL_NAMES *names = GENERAL_NAMES_new();
    bool fine = names != NULL;
    for (char host[HOST_SIZE]; fine && next_host(&hosts, host);)
        fine = add_host(names, host);
    fine = fine && X509_add1_ext_i2d(certificate, NID_subject_alt_name, names, 0, 0) == 1;
    GENERAL_NAMES_free(names);
    return fine;
}

static bool add_extension(X509 *certificate, X509 *issuer, int nid, const char *value)
{
    X509V3_CTX context;
    X509V3_set_ctx(&context, issuer, certificate, NULL, NULL, 0);
    X509_EXTENSION *extension = X509V3_EXT_nconf_nid(NULL, &context, nid, value);
    bool added = extension != NULL && X509_add_ext(certificate, extension, -1) == 1;
    X509_EXTENSION_free(extension);
    return added;
}

static bool add_extensions(X509 *made, X509 *issuer, const struct certificate_order *order)
{
    bool server = order->use == CERTIFICATE_SERVER;
    if (!add_extension(made, issuer, NID_subject_key_identifier, "hash")) return false;
    if (order->use == CERTIFICATE_CA) {
        return add_extension(made, issuer, NID_basic_constraints, "critical,CA:TRUE,pathlen:0") &&
            add_extension(made, issuer, NID_key_usage, "critical,keyCertSign,cRLSign");
    }
    return add_extension(made, issuer, NID_authority_key_identifier, "keyid,issuer") &&
        add_extension(made, issuer, NID_basic_constraints, "critical,CA:FALSE") &&
        add_extension(made, issuer, NID_key_usage, "critical,digitalSignature") &&
        add_extension(made, issuer, NID_ext_key_usage, server ? "serverAuth" : "clientAuth") &&
        (!server || add_hosts(made, order->hosts));
}

/* Two CAs of one name would be taken for each other, and be refused for a wrong signature, not as unknown. */
static bool set_subject(X509 *made, const struct certificate_order *order)
{
    char name[128];
    uint32_t mark;
    if (RAND_bytes((uint8_t *)&mark, sizeof mark) != 1) return false;
    snprintf(name, sizeof name, order->use == CERTIFICATE_CA ? "%s %08x" : "%s", order->name, mark);
    return X509_NAME_add_entry_by_NID(X509_get_subject_name(made), NID_commonName, MBSTRING_UTF8,
               (const uint8_t *)name, -1, -1, 0) == 1;
}

static bool set_serial(X509 *made)
{
    BIGNUM *serial = BN_new();
    bool set = serial != NULL &&
        BN_rand(serial, SERIAL_BITS, BN_RAND_TOP_ONE, BN_RAND_BOTTOM_ANY) == 1 &&
        BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(made)) != NULL;
    BN_free(serial);
    return set;
}

static bool fill_and_sign(
    const struct pair *made, const struct pair *issuer, const struct certificate_order *order)
{
    X509 *certificate = made->certificate;
    time_t now = (time_t)order->now_s;
    return X509_set_version(certificate, X509_VERSION_3) == 1 && set_serial(certificate) &&
        set_subject(certificate, order) &&
        X509_set_issuer_name(certificate, X509_get_subject_name(issuer->certificate)) == 1 &&
        X509_time_adj_ex(X509_getm_notBefore(certificate), 0, -EARLIER_S, &now) != NULL &&
        X509_time_adj_ex(X509_getm_notAfter(certificate), (int)order->days, 0, &now) != NULL &&
        X509_set_pubkey(certificate, made->key) == 1 &&
        add_extensions(certificate, issuer->certificate, order) &&
        X509_sign(certificate, issuer->key, NULL) > 0; /* with the digest that suits the key */
}

static bool take_text(BIO *bio, struct buffer *text)
{
    char *at;
    long size = BIO_get_mem_data(bio, &at);
    return buffer_append(text, at, (size_t)size) == OK && BIO_reset(bio) == 1;
}

static bool write_pair(const struct pair *pair, struct certificate *certificate)
{
    BIO *bio = BIO_new(BIO_s_secmem());
    bool written = bio != NULL && PEM_write_bio_X509(bio, pair->certificate) == 1 &&
        take_text(bio, &certificate->text) &&
        PEM_write_bio_PrivateKey(bio, pair->key, NULL, NULL, 0, NULL, NULL) == 1 &&
        take_text(bio, &certificate->key);
    BIO_free(bio);
    return written;
}

const char *certificate_make(const struct certificate_order *order, const struct certificate *ca,
    struct certificate *made_out)
{
    bool own = order->use == CERTIFICATE_CA;
    struct pair issuer = {0}, made = {X509_new(), EVP_EC_gen("P-256")};
    struct certificate texts = {0};
    ERR_clear_error();
    bool fine = made.certificate != NULL && made.key != NULL &&
        (own || pair_init(&issuer, ca) == NULL) &&
        fill_and_sign(&made, own ? &made : &issuer, order) && write_pair(&made, &texts);
    pair_deinit(&issuer);
    pair_deinit(&made);
    if (fine) {
        *made_out = texts;
        return NULL;
    }
    certificate_deinit(&texts);
    const char *reason = ERR_reason_error_string(ERR_get_error());
    return reason != NULL ? reason : err_text(ERR_NOMEM);
}

static const char *check_issuer(X509 *certificate, const struct certificate *ca)
{
    X509 *issuer = read_certificate(&ca->text);
    bool same = issuer != NULL && X509_verify(certificate, X509_get0_pubkey(issuer)) == 1;
    X509_free(issuer);
    return same ? NULL : "is from another CA";
}

static const char *check_use(X509 *certificate, const struct certificate_order *order)
{
    if (order->use == CERTIFICATE_CA) return X509_check_ca(certificate) != 0 ? NULL : "is not a CA";
    bool server = order->use == CERTIFICATE_SERVER;
    int purpose = server ? X509_PURPOSE_SSL_SERVER : X509_PURPOSE_SSL_CLIENT;
    if (X509_check_purpose(certificate, purpose, 0) != 1)
        return server ? "is not for a server" : "is not for a client";
    const char *hosts = order->hosts;
    for (char host[HOST_SIZE]; next_host(&hosts, host);) {
        uint8_t address[16];
        size_t size = (size_t)address_of(host, address);
        int named = size > 0 ? X509_check_ip(certificate, address, size, 0)
                             : X509_check_host(certificate, host, 0, 0, NULL);
        if (named != 1) return "is not for all of these hosts";
    }
    return NULL;
}

const char *certificate_check(const struct certificate_order *order, const struct certificate *ca,
    const struct certificate *found)
{
    struct pair pair = {0};
    time_t now = (time_t)order->now_s;
    const char *wrong = pair_init(&pair, found);
    if (wrong == NULL && X509_cmp_time(X509_get0_notAfter(pair.certificate), &now) <= 0)
        wrong = "has expired";
    if (wrong == NULL && order->use != CERTIFICATE_CA) wrong = check_issuer(pair.certificate, ca);
    if (wrong == NULL) wrong = check_use(pair.certificate, order);
    pair_deinit(&pair);
    return wrong;
}

void certificate_deinit(struct certificate *certificate)
{
    if (certificate->key.at != NULL) OPENSSL_cleanse(certificate->key.at, certificate->key.size);
    buffer_deinit(&certificate->key);
    buffer_deinit(&certificate->text);
}

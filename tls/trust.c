#define _GNU_SOURCE
#include "tls/openssl_internal.h"

#include <time.h>

#include "base/io.h"

/* Which certificates of clients are accepted.
 *
 * OpenSSL builds the chain up to the first CA that the CA file has, root or not. If the file has any revocation list,
 * OpenSSL also demands a current one from the client's own issuer. This file checks the rest: it follows the chain on
 * through the CA file, and refuses it if any certificate in it has expired or is on a list. X509_V_FLAG_CRL_CHECK_ALL
 * would not do: it demands a list from every CA, and does not look above a trusted intermediate CA.
 *
 * OpenSSL verifies nothing when a session is resumed, and a ticket does not hold the chain. But CAs and lists change
 * only with the context, which has ticket keys of its own. So only time can change the verdict, and the ticket says
 * until when the verdict holds. */

enum { CHAIN_LENGTH_MAX = 16 }; /* CAs that have signed each other form a circle */

static int64_t seconds_of(const ASN1_TIME *moment)
{
    struct tm parts = {0};
    if (moment == NULL) return INT64_MAX; /* a list need not say when the next is due */
    ASN1_TIME_to_tm(moment, &parts);
    return timegm(&parts);
}

static int64_t now_s(void)
{
    struct clock clock = clock_real();
    return clock.wall_ms(clock.ctx) / 1000;
}

struct tls_period tls_period_of(const X509 *certificate)
{
    return (struct tls_period){
        seconds_of(X509_get0_notBefore(certificate)), seconds_of(X509_get0_notAfter(certificate))};
}

static struct tls_period period_of_list(const X509_CRL *list)
{
    return (struct tls_period){
        seconds_of(X509_CRL_get0_lastUpdate(list)), seconds_of(X509_CRL_get0_nextUpdate(list))};
}

struct tls_period tls_period_overlap(struct tls_period one, struct tls_period other)
{
    return (struct tls_period){one.begins_s > other.begins_s ? one.begins_s : other.begins_s,
        one.ends_s < other.ends_s ? one.ends_s : other.ends_s};
}

/* From the earlier beginning to the later end. */
static struct tls_period period_span(struct tls_period one, struct tls_period other)
{
    return (struct tls_period){one.begins_s < other.begins_s ? one.begins_s : other.begins_s,
        one.ends_s > other.ends_s ? one.ends_s : other.ends_s};
}

static bool is_root(X509 *certificate)
{
    return X509_self_signed(certificate, 0) == 1;
}

/* ---- the dates of the CA file ---- */

static void date_authorities(struct tls_context *context)
{
    static const struct tls_period none = {INT64_MAX, INT64_MIN};
    struct tls_period kinds[2] = {none, none}; /* intermediate CAs; roots */
    int count = sk_X509_num(context->authorities);
    for (int i = 0; i < count; i++) {
        X509 *authority = sk_X509_value(context->authorities, i);
        struct tls_period period = tls_period_of(authority);
        kinds[is_root(authority)] = period_span(kinds[is_root(authority)], period);
        for (int j = 0; j < count && period.ends_s < context->expires_s[TLS_CAS]; j++) {
            const X509 *renewed = sk_X509_value(context->authorities, j);
            if (X509_subject_name_cmp(authority, renewed) == 0)
                period = period_span(period, tls_period_of(renewed));
        }
        if (period.ends_s < context->expires_s[TLS_CAS])
            context->expires_s[TLS_CAS] = period.ends_s;
    }
    for (int kind = 0; kind < 2; kind++) {
        if (kinds[kind].ends_s != none.ends_s)
            context->valid[TLS_CAS] = tls_period_overlap(context->valid[TLS_CAS], kinds[kind]);
    }
}

static const ASN1_OCTET_STRING *extension_of(const X509_CRL *list, int nid)
{
    int index = X509_CRL_get_ext_by_NID(list, nid, -1);
    return index < 0 ? NULL : X509_EXTENSION_get_data(X509_CRL_get_ext(list, index));
}

/* The two are editions of one list: from the same key of the same CA, about the same certificates. */
static bool are_editions(const X509_CRL *one, const X509_CRL *other)
{
    static const int nids[] = {
        NID_authority_key_identifier, NID_issuing_distribution_point, NID_delta_crl};
    bool same = X509_CRL_cmp(one, other) == 0;
    for (size_t i = 0; i < sizeof nids / sizeof *nids && same; i++) {
        const ASN1_OCTET_STRING *left = extension_of(one, nids[i]);
        const ASN1_OCTET_STRING *right = extension_of(other, nids[i]);
        same =
            left == NULL || right == NULL ? left == right : ASN1_OCTET_STRING_cmp(left, right) == 0;
    }
    return same;
}

/* People append each new edition to the file. This also drops the older ones, whose holds may have been lifted. */
static void date_lists(struct tls_context *context)
{
    STACK_OF(X509_CRL) *lists = context->lists;
    struct tls_period *valid = &context->valid[TLS_CRLS];
    for (int i = 0; i < sk_X509_CRL_num(lists); i++) {
        const X509_CRL *list = sk_X509_CRL_value(lists, i);
        struct tls_period period = period_of_list(list);
        for (int j = 0; j < sk_X509_CRL_num(lists); j++) {
            const X509_CRL *other = sk_X509_CRL_value(lists, j);
            if (are_editions(list, other)) period = period_span(period, period_of_list(other));
        }
        *valid = tls_period_overlap(*valid, period);
    }
    context->expires_s[TLS_CRLS] = valid->ends_s;
    for (int i = sk_X509_CRL_num(lists) - 1; i >= 0; i--) {
        const X509_CRL *list = sk_X509_CRL_value(lists, i);
        bool replaced = false;
        for (int j = 0; j < sk_X509_CRL_num(lists) && !replaced; j++) {
            const X509_CRL *other = sk_X509_CRL_value(lists, j);
            replaced = are_editions(list, other) &&
                period_of_list(other).begins_s > period_of_list(list).begins_s;
        }
        if (replaced) X509_CRL_free(sk_X509_CRL_delete(lists, i));
    }
}

/* ---- a client's chain ---- */

/* The CA of the file that has signed the certificate; of several, the one that expires last. NULL: there is none. */
static X509 *find_issuer(const struct tls_context *context, X509 *certificate)
{
    X509 *found = NULL;
    for (int i = 0; i < sk_X509_num(context->authorities); i++) {
        X509 *authority = sk_X509_value(context->authorities, i);
        if (X509_check_issued(authority, certificate) == X509_V_OK &&
            (found == NULL || tls_period_of(authority).ends_s > tls_period_of(found).ends_s) &&
            X509_verify(certificate, X509_get0_pubkey(authority)) == 1)
            found = authority;
    }
    return found;
}

/* A list revokes whatever its dates. The signature tells apart CAs that have the same name; `issuer` may be NULL. */
static bool is_revoked(const struct tls_context *context, X509 *certificate, const X509 *issuer)
{
    for (int i = 0; i < sk_X509_CRL_num(context->lists); i++) {
        X509_CRL *list = sk_X509_CRL_value(context->lists, i);
        X509_REVOKED *entry;
        if (X509_CRL_get0_by_cert(list, &entry, certificate) == 1 &&
            (issuer == NULL || X509_CRL_verify(list, X509_get0_pubkey(issuer)) == 1))
            return true;
    }
    return false;
}

/* Returns X509_V_OK, and until when that holds; or the reason to refuse the chain. */
static int judge_chain(
    const struct tls_context *context, const STACK_OF(X509) * chain, int64_t *until_s_out)
{
    int64_t until_s = INT64_MAX;
    X509 *certificate = sk_X509_value(chain, 0);
    for (int depth = 1; certificate != NULL && depth <= CHAIN_LENGTH_MAX; depth++) {
        X509 *issuer = sk_X509_value(chain, depth); /* NULL beyond its end */
        if (issuer == NULL && !is_root(certificate)) issuer = find_issuer(context, certificate);
        if (is_revoked(context, certificate, issuer)) return X509_V_ERR_CERT_REVOKED;
        int64_t ends_s = tls_period_of(certificate).ends_s;
        if (ends_s < until_s) until_s = ends_s;
        certificate = issuer;
    }
    if (until_s < now_s()) return X509_V_ERR_CERT_HAS_EXPIRED;
    *until_s_out = until_s < context->expires_s[TLS_CRLS] ? until_s : context->expires_s[TLS_CRLS];
    return X509_V_OK;
}

static int verify_client(X509_STORE_CTX *verifying, void *ctx)
{
    const SSL *ssl = X509_STORE_CTX_get_ex_data(verifying, SSL_get_ex_data_X509_STORE_CTX_idx());
    int64_t until_s = 0;
    if (X509_verify_cert(verifying) != 1) return 0;
    ERR_set_mark();
    int verdict = judge_chain(ctx, X509_STORE_CTX_get0_chain(verifying), &until_s);
    ERR_pop_to_mark();
    if (verdict == X509_V_OK &&
        SSL_SESSION_set1_ticket_appdata(SSL_get_session(ssl), &until_s, sizeof until_s) != 1)
        verdict = X509_V_ERR_OUT_OF_MEM;
    X509_STORE_CTX_set_error(verifying, verdict);
    return verdict == X509_V_OK;
}

/* A client whose ticket has outlived its verdict makes a full handshake, and may show a newer chain. */
static SSL_TICKET_RETURN judge_ticket(SSL *ssl, SSL_SESSION *session, const unsigned char *key_name,
    size_t key_name_size, SSL_TICKET_STATUS status, void *ctx)
{
    (void)ssl, (void)key_name, (void)key_name_size, (void)ctx;
    if (status != SSL_TICKET_SUCCESS && status != SSL_TICKET_SUCCESS_RENEW)
        return SSL_TICKET_RETURN_IGNORE_RENEW;
    int64_t until_s = 0;
    void *data;
    size_t size;
    if (SSL_SESSION_get0_ticket_appdata(session, &data, &size) == 1 && size == sizeof until_s)
        memcpy(&until_s, data, size);
    if (SSL_SESSION_get0_peer(session) != NULL && now_s() >= until_s)
        return SSL_TICKET_RETURN_IGNORE_RENEW;
    return status == SSL_TICKET_SUCCESS ? SSL_TICKET_RETURN_USE : SSL_TICKET_RETURN_USE_RENEW;
}

void tls_trust_clients(struct tls_context *context)
{
    unsigned long flags = X509_V_FLAG_PARTIAL_CHAIN;
    if (sk_X509_CRL_num(context->lists) > 0) flags |= X509_V_FLAG_CRL_CHECK;
    X509_STORE_set_flags(SSL_CTX_get_cert_store(context->ssl), flags);
    SSL_CTX_set_cert_verify_callback(context->ssl, verify_client, context);
    SSL_CTX_set_session_ticket_cb(context->ssl, NULL, judge_ticket, NULL);
    date_authorities(context);
    date_lists(context);
}

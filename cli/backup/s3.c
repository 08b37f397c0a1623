#define _GNU_SOURCE
#include "cli/backup/s3.h"

#include <curl/curl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/text.h"
#include "cli/backup/s3_account.h"
#include "cli/backup/s3_sign.h"
#include "cli/common/cli.h"

/* Path and query are signed just as they are given. So queries here are sorted and escaped, each name has its `=`, and
 * keys have only characters that need no escape. */

#define PLAIN "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"

enum {
    ATTEMPTS = 8,
    BACKOFF_FIRST_MS = 100, /* doubles */
    HASTY_ATTEMPTS = 4, /* for credentials, if nothing depends on their arrival */
    CONNECT_S = 10,
    AGENT_S = 5, /* for a whole request to a container's agent */
    STALL_S = 15, /* at less than a byte a second; grows with each attempt */
    /* S3 may assemble the parts of an upload for minutes, and sends a blank now and then. Other services send nothing
     * meanwhile, so each attempt allows this much more silence. */
    ASSEMBLY_SILENCE_S = 60,
    ASSEMBLY_S = 3600,
    FIRST_READ = 256 << 10, /* has the head of a backup, and most pieces whole */
    ANSWER_MAX = 64 << 20,
    URL_MAX = 1000,
    TEXT_SIZE = 2048,
};

#define SCHEDULED_FIELD "x-amz-meta-scheduled:"

enum peer { PEER_S3, PEER_STS, PEER_AGENT };
static const struct {
    const char *name, *settings;
} peers[] = {{"S3", "AWS_ENDPOINT_URL, AWS_CA_BUNDLE"}, {"STS", "AWS_ENDPOINT_URL, AWS_CA_BUNDLE"},
    {"the container's agent", "AWS_CONTAINER_CREDENTIALS_FULL_URI or _RELATIVE_URI,"}};

struct s3_request {
    enum peer peer;
    const char *method, *url, *query; /* only a request to S3 has a URL */
    /* "name:value"; the name is in lower case, and sorts between host and x-amz- */
    const char *field;
    bool of_bucket; /* the key of `url` is left out */
    const char *tag; /* of XML, which a good answer has; may be NULL */
    bool creates; /* an object, which gets the configured encryption and storage class */
    bool is_scheduled; /* the object is to get SCHEDULED_FIELD, or the answer has it */
    bool assembles; /* it completes a multipart upload */
    struct bytes body;
    char hash[S3_HASH_SIZE], md5[S3_MD5_SIZE]; /* of the body */
    /* The result: */
    long status;
    struct buffer answer;
    char code[64], etag[128], range[80];
};

static thread_local CURL *curl;
static thread_local char reason[400];
static json_t *shown_versions; /* by URL: [id, size] */

enum err s3_fail(enum err err, const char *format, ...)
{
    TEXT_FORMAT(reason, sizeof reason, format);
    return err;
}

const char *s3_reason(void)
{
    return reason;
}

void s3_disconnect(void)
{
    curl_easy_cleanup(curl);
    curl = NULL;
}

static const char *key_of(const char *url)
{
    const char *end = strchrnul(url + strlen("s3://"), '/');
    return end + (*end == '/');
}

/* ---- XML: the elements that matter here have no attributes, and none contains one of its own name ---- */

/* Takes all up to the end of the next such element off *rest. */
static bool xml_next(struct bytes *rest, const char *name, struct bytes *content_out)
{
    for (int closes = 0; closes < 2; closes++) {
        char tag[64];
        size_t size = (size_t)snprintf(tag, sizeof tag, closes ? "</%s>" : "<%s>", name);
        const uint8_t *at = rest->size > 0 ? memmem(rest->at, rest->size, tag, size) : NULL;
        if (at == NULL) return false;
        *content_out = bytes_take(rest, (size_t)(at - rest->at));
        *rest = bytes_skip(*rest, size);
    }
    return true;
}

/* Returns the first such element's text, in `text`; "" if there is none. */
static const char *xml_text(struct bytes xml, const char *name, char *text, size_t capacity)
{
    static const char *const entities[] = {
        "&&amp;", "<&lt;", ">&gt;", "\"&quot;", "\"&#34;", "'&apos;", "'&#39;"};
    enum { COUNT = sizeof entities / sizeof *entities };
    struct bytes rest;
    size_t size = 0;
    for (bool found = xml_next(&xml, name, &rest); found && rest.size > 0 && size + 1 < capacity;) {
        size_t i = 0;
        while (i < COUNT && !text_take_prefix(&rest, entities[i] + 1))
            i++;
        text[size++] = (char)(i < COUNT ? entities[i][0] : bytes_take(&rest, 1).at[0]);
    }
    text[size] = '\0';
    return text;
}

/* ---- requests ---- */

static size_t on_body(char *at, size_t one, size_t size, void *ctx)
{
    struct buffer *answer = ctx;
    return answer->size < ANSWER_MAX && buffer_append(answer, at, one * size) == OK ? size : 0;
}

static size_t on_field(char *at, size_t one, size_t size, void *ctx)
{
    struct s3_request *request = ctx;
    struct bytes line = text_without_end(bytes_of(at, one * size));
    if (text_take_prefix(&line, "etag:"))
        text_copy(request->etag, sizeof request->etag, text_trim(line));
    if (text_take_prefix(&line, "content-range:"))
        text_copy(request->range, sizeof request->range, text_trim(line));
    if (text_take_prefix(&line, SCHEDULED_FIELD)) request->is_scheduled = true;
    return size;
}

static enum err put_address(
    struct buffer *out, const struct s3_request *request, const struct s3_account *account)
{
    const char *bucket = request->url + strlen("s3://");
    TRY(s3_endpoint_put_bucket(&account->s3, bytes_of(bucket, strcspn(bucket, "/")), out));
    if (!request->of_bucket && !out->failed)
        buffer_printf(out, "%s%s", out->at[out->size - 1] != '/' ? "/" : "", key_of(request->url));
    if (request->query != NULL) buffer_printf(out, "?%s", request->query);
    codec_put_u8(out, 0);
    return out->failed ? s3_fail(ERR_NOMEM, "out of memory") : OK;
}

/* False: no memory. */
static bool add_field(struct curl_slist **fields, const char *name, const char *value)
{
    char *line;
    if (value == NULL) return true;
    if (asprintf(&line, "%s%s", name, value) < 0) return false;
    struct curl_slist *longer = curl_slist_append(*fields, line);
    free(line);
    if (longer != NULL) *fields = longer;
    return longer != NULL;
}

/* Returns the host and port of an address, without a default port, which a proxy might remove after the signing. */
static struct bytes host_of(const char *address)
{
    const char *host = strstr(address, "//") + 2;
    const char *port = strncasecmp(address, "https", 5) == 0 ? ":443/" : ":80/";
    const char *end = strchr(host, '/'), *found = strstr(host, port);
    return bytes_of(host, (size_t)((found != NULL && found < end ? found : end) - host));
}

static bool add_object_fields(struct curl_slist **fields)
{
    const char *key = s3_setting("DURAMEN_S3_SSE_KMS_KEY_ID", NULL);
    return add_field(fields, "x-amz-server-side-encryption:",
               s3_setting("DURAMEN_S3_SSE", key != NULL ? "aws:kms" : NULL)) &&
        add_field(fields, "x-amz-server-side-encryption-aws-kms-key-id:", key) &&
        add_field(fields, "x-amz-storage-class:", s3_setting("DURAMEN_S3_STORAGE_CLASS", NULL));
}

/* Adds all headers, signed with the present time. False: no memory. */
static bool add_signed_fields(struct curl_slist **fields, const struct s3_request *request,
    const char *address, const struct s3_account *account)
{
    const struct s3_keys *keys = &account->keys;
    char date[32], host[URL_MAX];
    time_t now = cli_wall_ms() / 1000;
    struct buffer headers = {0}, authorization = {0};
    strftime(date, sizeof date, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &(struct tm){0}));
    text_copy(host, sizeof host, host_of(address));
    const char *type = request->method[0] == 'P' ? "application/octet-stream" : NULL;
    bool ok = add_field(fields, "content-md5:", type != NULL ? request->md5 : NULL) &&
        add_field(fields, "content-type:", type) && add_field(fields, "host:", host) &&
        add_field(fields, "", request->field) &&
        add_field(fields, "x-amz-content-sha256:", request->hash) &&
        add_field(fields, "x-amz-date:", date) &&
        add_field(
            fields, SCHEDULED_FIELD, request->creates && request->is_scheduled ? "yes" : NULL) &&
        add_field(fields, "x-amz-security-token:", keys->token[0] != '\0' ? keys->token : NULL) &&
        (!request->creates || add_object_fields(fields));
    for (const struct curl_slist *field = *fields; field != NULL; field = field->next)
        buffer_printf(&headers, "%s\n", field->data);
    struct s3_signing signing = {.key_id = keys->key_id,
        .secret = keys->secret,
        .region = account->s3.region,
        .time = date,
        .method = request->method,
        .target = strchr(strstr(address, "//") + 2, '/'),
        .headers = buffer_view(&headers),
        .body_hash = request->hash};
    ok = ok && !headers.failed && s3_sign(&signing, &authorization) == OK &&
        add_field(fields, "Authorization: ", (const char *)authorization.at);
    buffer_deinit(&authorization);
    buffer_deinit(&headers);
    return ok;
}

static void set_options(struct s3_request *request, const struct s3_account *account,
    const char *address, struct curl_slist *fields)
{
    curl_easy_reset(curl);
    curl_easy_setopt(curl, CURLOPT_URL, address);
    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request->method);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, fields);
    if (account->ca_bundle[0] != '\0') curl_easy_setopt(curl, CURLOPT_CAINFO, account->ca_bundle);
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    curl_easy_setopt(curl, CURLOPT_EXPECT_100_TIMEOUT_MS, 200L);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, on_body);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &request->answer);
    curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, on_field);
    curl_easy_setopt(curl, CURLOPT_HEADERDATA, request);
    if (request->method[0] != 'P') return; /* PUT and POST have a body */
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->body.size);
    curl_easy_setopt(
        curl, CURLOPT_POSTFIELDS, request->body.size > 0 ? (const char *)request->body.at : "");
}

static const char *advice_for(const struct s3_request *request)
{
    static const char *const by_code[][2] = {{"ExpiredToken", "renew the credentials"},
        {"TokenRefreshRequired", "renew the credentials"},
        {"InvalidToken", "check the session token"},
        {"RequestTimeTooSkewed", "set this machine's clock"},
        {"InvalidObjectState", "the object is archived, so have the service restore it first"},
        {"NoSuchBucket", "create the bucket, or correct its name"},
        {"Quota", "the bucket is full: raise its quota, or lower --keep or --retain"},
        {"AccessDenied",
            "check the permissions of the credentials, and whether the bucket's policy demands "
            "DURAMEN_S3_SSE"},
        {"AuthorizationHeaderMalformed", "check AWS_REGION"}};
    if (request->peer == PEER_STS)
        return "check the role, its trust policy and the web identity token";
    if (request->peer == PEER_AGENT) return "check the container's role and its token";
    for (size_t i = 0; i < sizeof by_code / sizeof *by_code; i++) {
        if (strstr(request->code, by_code[i][0]) != NULL) return by_code[i][1];
    }
    if (request->status / 100 == 3) return "check AWS_REGION and AWS_ENDPOINT_URL";
    if (request->status == 403)
        return "check the credentials, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
    return request->status == 404 ? "check the name" : "check the settings of the bucket";
}

static bool has_word(const char *text, const char *const *words)
{
    while (*words != NULL && strcasestr(text, *words) == NULL)
        words++;
    return *words != NULL;
}

/* The services have no common code for this. */
static bool is_locked(const struct s3_request *request, const char *message)
{
    static const char *const words[] = {"object lock", "ObjectLock", "WORM", "retention", NULL};
    return strcmp(request->method, "DELETE") == 0 &&
        (has_word(message, words) || has_word(request->code, words));
}

/* These faults pass, although their status may be 400 or 403. */
static bool is_passing(const char *code)
{
    static const char *const words[] = {"RequestTimeout", "XAmzContentSHA256Mismatch", "Throttl",
        "SlowDown", "TooManyRequests", "RequestLimitExceeded", "BandwidthLimitExceeded",
        "PriorRequestNotComplete", "IDPCommunicationError", NULL};
    return has_word(code, words);
}

/* ERR_AGAIN: another attempt may succeed. An error may be in the body of a 200. */
static enum err judge(struct s3_request *request)
{
    struct bytes xml = buffer_view(&request->answer);
    char text[160];
    bool succeeded = request->status / 100 == 2;
    if (succeeded && request->tag == NULL && strcmp(request->method, "GET") == 0) return OK;
    const char *code = xml_text(xml, "Code", request->code, sizeof request->code);
    bool is_whole = request->tag == NULL ||
        (xml.size > 0 && memmem(xml.at, xml.size, request->tag, strlen(request->tag)) != NULL);
    if (succeeded && code[0] == '\0' && is_whole) return OK;
    bool is_batch =
        request->of_bucket && request->body.size > 0; /* its 200 lists refused removals */
    bool passes = (succeeded && !is_batch) || (request->status >= 500 && request->status != 501) ||
        request->status == 408 ||
        (request->status == 409 && strcmp(request->method, "POST") != 0) ||
        request->status == 429 || is_passing(code);
    bool is_absent = request->status == 404 && !request->of_bucket &&
        (code[0] == '\0' || strcmp(code, "NoSuchKey") == 0);
    bool locked = is_locked(request, xml_text(xml, "Message", text, sizeof text));
    enum err err = passes ? ERR_AGAIN : is_absent ? ERR_NOT_FOUND : ERR_IO;
    if (locked || strcmp(code, "InvalidObjectState") == 0) err = ERR_UNSUPPORTED;
    return s3_fail(err, "%s answered %ld %s \"%s\"; %s", peers[request->peer].name, request->status,
        code, text,
        locked       ? "it can be removed when its lock has ended"
            : passes ? "check the service"
                     : advice_for(request));
}

struct silence {
    double limit_s, since_s;
    curl_off_t bytes;
};

static int on_progress(
    void *ctx, curl_off_t to_receive, curl_off_t received, curl_off_t to_send, curl_off_t sent)
{
    struct silence *silence = ctx;
    (void)to_receive, (void)to_send;
    if (received + sent != silence->bytes) silence->since_s = cli_now_s();
    silence->bytes = received + sent;
    return cli_now_s() - silence->since_s > silence->limit_s;
}

static enum err attempt(struct s3_request *request, int tried)
{
    if (tried > 0) usleep(BACKOFF_FIRST_MS * 1000u << (tried - 1));
    request->answer.size = 0;
    request->code[0] = request->etag[0] = request->range[0] = '\0';
    struct silence silence = {ASSEMBLY_SILENCE_S * (tried + 1), cli_now_s(), 0};
    if (request->assembles) {
        curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
        curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, on_progress);
        curl_easy_setopt(curl, CURLOPT_XFERINFODATA, &silence);
        curl_easy_setopt(curl, CURLOPT_TIMEOUT, (long)ASSEMBLY_S);
    } else {
        curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
        curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, (long)STALL_S + tried);
    }
    CURLcode code = curl_easy_perform(curl);
    curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 1L);
    curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &request->status);
    if (code == CURLE_OK) return judge(request);
    if (code == CURLE_ABORTED_BY_CALLBACK) code = CURLE_OPERATION_TIMEDOUT;
    bool lasts = code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE ||
        code == CURLE_URL_MALFORMAT || code == CURLE_WRITE_ERROR;
    return s3_fail(lasts ? ERR_IO : ERR_AGAIN, "%s cannot be reached: %s; check %s and the network",
        peers[request->peer].name, curl_easy_strerror(code), peers[request->peer].settings);
}

static enum err prepare(const char *url)
{
    const char *name = url + strlen("s3://");
    if (name[strspn(name, PLAIN)] != '\0' || strcspn(name, "/") == 0 || strlen(url) > URL_MAX ||
        strstr(name, "//") != NULL || strstr(name, "./") != NULL)
        return s3_fail(ERR_INVALID, "write s3://BUCKET/PREFIX with only letters, digits and /._-");
    if (curl == NULL && curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK) curl = curl_easy_init();
    return curl != NULL ? OK : s3_fail(ERR_NOMEM, "out of memory");
}

static enum err sign_and_attempt(
    struct s3_request *request, const struct s3_account *account, int tried)
{
    struct buffer address = {0};
    struct curl_slist *fields = NULL;
    enum err err = put_address(&address, request, account);
    if (err == OK && !add_signed_fields(&fields, request, (const char *)address.at, account))
        err = s3_fail(ERR_NOMEM, "out of memory");
    if (err == OK) set_options(request, account, (const char *)address.at, fields);
    if (err == OK) err = attempt(request, tried);
    curl_slist_free_all(fields);
    buffer_deinit(&address);
    return err;
}

/* The caller frees the answer. */
static enum err send_request(struct s3_request *request)
{
    struct s3_account account;
    TRY(prepare(request->url));
    s3_hash(request->body, request->hash);
    s3_md5(request->body, request->md5);
    enum err err = ERR_AGAIN;
    for (int tried = 0, renewed = 0; tried < ATTEMPTS && err == ERR_AGAIN; tried++) {
        TRY(s3_account_get(&account, false));
        err = sign_and_attempt(request, &account, tried);
        if (err != ERR_IO || request->status < 400 || request->status > 403 || renewed++ > 0)
            continue;
        struct s3_keys refused = account.keys;
        TRY(s3_account_get(&account, true));
        if (memcmp(&refused, &account.keys, sizeof refused) != 0) err = ERR_AGAIN;
    }
    return err == ERR_AGAIN ? ERR_BUSY : err;
}

static void put_form_field(struct buffer *form, const char *name, struct bytes value)
{
    char *escaped =
        curl_easy_escape(curl, value.size > 0 ? (const char *)value.at : "", (int)value.size);
    if (escaped != NULL) buffer_printf(form, "&%s=%s", name, escaped);
    if (escaped == NULL) form->failed = true;
    curl_free(escaped);
}

/* An agent refuses a container that it does not know yet, so its refusals are tried again for a few seconds. */
static enum err ask_for_keys(struct s3_request *request, bool is_patient)
{
    enum { REFUSALS_MAX = 6 };
    enum err err = ERR_AGAIN;
    for (int tried = 0; tried < (is_patient ? ATTEMPTS : HASTY_ATTEMPTS); tried++) {
        err = attempt(request, tried);
        bool is_refused = request->peer == PEER_AGENT && request->status / 100 == 4;
        if (err != ERR_AGAIN && (!is_refused || tried + 1 >= REFUSALS_MAX)) break;
    }
    return err == OK ? OK : err == ERR_AGAIN ? ERR_BUSY : ERR_IO;
}

enum err s3_ask_agent(const struct s3_account *account, const char *url, const char *token,
    bool is_patient, struct buffer *answer_out)
{
    struct curl_slist *fields = NULL;
    struct s3_request request = {.peer = PEER_AGENT, .method = "GET", .tag = "}"};
    if (!add_field(&fields, "Authorization: ", token[0] != '\0' ? token : NULL))
        return s3_fail(ERR_NOMEM, "out of memory");
    set_options(&request, account, url, fields);
    curl_easy_setopt(curl, CURLOPT_PROXY, ""); /* a proxy must not see the token or the keys */
    curl_easy_setopt(curl, CURLOPT_TIMEOUT, (long)AGENT_S);
    enum err err = ask_for_keys(&request, is_patient);
    curl_slist_free_all(fields);
    *answer_out = request.answer;
    return err;
}

enum err s3_assume_role(struct s3_account *account, const char *role, const char *session,
    struct bytes token, bool is_patient)
{
    struct s3_keys *keys = &account->keys;
    struct buffer form = {0};
    buffer_puts(&form, "Action=AssumeRoleWithWebIdentity&Version=2011-06-15");
    put_form_field(&form, "RoleArn", bytes_of_text(role));
    put_form_field(&form, "RoleSessionName", bytes_of_text(session));
    put_form_field(&form, "WebIdentityToken", token);
    struct s3_request request = {
        .peer = PEER_STS, .method = "POST", .tag = "</Credentials>", .body = buffer_view(&form)};
    set_options(&request, account, account->sts.url, NULL);
    enum err err =
        form.failed ? s3_fail(ERR_NOMEM, "out of memory") : ask_for_keys(&request, is_patient);
    struct bytes xml = buffer_view(&request.answer);
    (void)xml_text(xml, "AccessKeyId", keys->key_id, sizeof keys->key_id);
    (void)xml_text(xml, "SecretAccessKey", keys->secret, sizeof keys->secret);
    (void)xml_text(xml, "SessionToken", keys->token, sizeof keys->token);
    (void)xml_text(xml, "Expiration", keys->expiration, sizeof keys->expiration);
    buffer_deinit(&request.answer);
    buffer_deinit(&form);
    return err;
}

/* Appends NAME=VALUE. The query has room for two texts that are all escapes. */
enum { QUERY_SIZE = 7 * TEXT_SIZE };
static void add_parameter(char query[QUERY_SIZE], const char *name, const char *value)
{
    text_append(query, QUERY_SIZE, "%s%s=", query[0] != '\0' ? "&" : "", name);
    for (; *value != '\0'; value++) {
        text_append(query, QUERY_SIZE,
            *value != '/' && strchr(PLAIN "~", *value) != NULL ? "%c" : "%%%02X", (uint8_t)*value);
    }
}

static enum err send_delete(const char *url, const char *query)
{
    struct s3_request request = {.method = "DELETE", .url = url, .query = query};
    enum err err = send_request(&request);
    buffer_deinit(&request.answer);
    return err == ERR_NOT_FOUND || strcmp(request.code, "NoSuchUpload") == 0 ? OK : err;
}

enum err s3_remove(const char *url)
{
    return send_delete(url, NULL);
}

enum err s3_remove_batch(const char *url, const char *const *names, size_t count)
{
    struct buffer xml = {0};
    const char *folder = key_of(url);
    buffer_puts(&xml, "<Delete><Quiet>true</Quiet>");
    for (size_t i = 0; i < count; i++) {
        buffer_printf(&xml, "<Object><Key>%s%s%s</Key></Object>", folder,
            folder[0] != '\0' ? "/" : "", names[i]);
    }
    buffer_puts(&xml, "</Delete>");
    struct s3_request request = {.method = "POST",
        .url = url,
        .query = "delete=",
        .of_bucket = true,
        .tag = "<DeleteResult",
        .body = buffer_view(&xml)};
    enum err err = xml.failed ? s3_fail(ERR_NOMEM, "out of memory") : send_request(&request);
    buffer_deinit(&request.answer);
    buffer_deinit(&xml);
    return err;
}

/* ---- listing ---- */

/* Returns the length of the folder's part. */
static size_t add_prefix(char query[QUERY_SIZE], const char *url, const char *prefix)
{
    char text[TEXT_SIZE];
    snprintf(text, sizeof text, "%s%s%s", key_of(url), key_of(url)[0] != '\0' ? "/" : "", prefix);
    add_parameter(query, "prefix", text);
    return strlen(text) - strlen(prefix);
}

static uint64_t xml_size(struct bytes object)
{
    char text[32];
    uint64_t size = 0;
    (void)bytes_decimal(
        bytes_of_text(xml_text(object, "Size", text, sizeof text)), UINT64_MAX, &size);
    return size;
}

static bool xml_is_true(struct bytes xml, const char *name)
{
    char text[8];
    return strcmp(xml_text(xml, name, text, sizeof text), "true") == 0;
}

/* Returns the [id, size] that s3_show_version() has stored, or NULL. */
static const json_t *find_shown(const char *url, const char *name)
{
    char object[2 * TEXT_SIZE];
    snprintf(object, sizeof object, "%s/%s", url, name);
    return json_object_get(shown_versions, object);
}

enum err s3_show_version(const char *url, const struct s3_version *version)
{
    char object[2 * TEXT_SIZE];
    snprintf(object, sizeof object, "%s/%s", url, version->name);
    if (shown_versions == NULL) shown_versions = json_object();
    json_t *entry = json_pack("[sI]", version->id, (json_int_t)version->size);
    return json_object_set_new(shown_versions, object, entry) == 0
        ? OK
        : s3_fail(ERR_NOMEM, "out of memory");
}

void s3_hide_versions(void)
{
    json_decref(shown_versions);
    shown_versions = NULL;
}

static enum err list_shown(const char *url, const char *prefix,
    enum err (*each)(void *ctx, const char *name, uint64_t size), void *ctx)
{
    char start[2 * TEXT_SIZE];
    const char *object;
    json_t *entry;
    snprintf(start, sizeof start, "%s/%s", url, prefix);
    json_object_foreach(shown_versions, object, entry)
    {
        uint64_t size = (uint64_t)json_integer_value(json_array_get(entry, 1));
        if (strncmp(object, start, strlen(start)) == 0)
            TRY(each(ctx, object + strlen(url) + 1, size));
    }
    return OK;
}

enum err s3_list(const char *url, const char *prefix,
    enum err (*each)(void *ctx, const char *name, uint64_t size), void *ctx)
{
    char query[QUERY_SIZE], token[TEXT_SIZE] = "", text[TEXT_SIZE];
    struct s3_request request = {.method = "GET",
        .url = url,
        .query = query,
        .of_bucket = true,
        .tag = "</ListBucketResult>"};
    enum err err = OK;
    for (bool goes_on = true; goes_on && err == OK;) {
        query[0] = '\0';
        if (token[0] != '\0') add_parameter(query, "continuation-token", token);
        add_parameter(query, "list-type", "2");
        size_t skipped = add_prefix(query, url, prefix);
        err = send_request(&request);
        struct bytes page = buffer_view(&request.answer), object;
        for (struct bytes rest = page; err == OK && xml_next(&rest, "Contents", &object);) {
            if (strlen(xml_text(object, "Key", text, sizeof text)) > skipped &&
                find_shown(url, text + skipped) == NULL)
                err = each(ctx, text + skipped, xml_size(object));
        }
        goes_on = xml_is_true(page, "IsTruncated");
        (void)xml_text(page, "NextContinuationToken", text, sizeof text);
        if (err == OK && goes_on && (text[0] == '\0' || strcmp(text, token) == 0)) {
            err = s3_fail(ERR_IO,
                "S3 gives no next page of the listing; the service must support ListObjectsV2");
        }
        memcpy(token, text, sizeof token);
    }
    buffer_deinit(&request.answer);
    return err == OK ? list_shown(url, prefix, each, ctx) : err;
}

enum err s3_list_versions(const char *url, const char *prefix, const char *after,
    enum err (*each)(void *ctx, const struct s3_version *version), void *ctx)
{
    char query[QUERY_SIZE], previous[QUERY_SIZE] = "", key[TEXT_SIZE] = "", id[TEXT_SIZE] = "";
    /* a service that does not know the query may answer with a ListBucketResult */
    struct s3_request request = {
        .method = "GET", .url = url, .query = query, .of_bucket = true, .tag = "</List"};
    if (after[0] != '\0')
        snprintf(key, sizeof key, "%s%s%s", key_of(url), key_of(url)[0] != '\0' ? "/" : "", after);
    enum err err = OK;
    for (bool goes_on = true; goes_on && err == OK;) {
        query[0] = '\0';
        if (key[0] != '\0') add_parameter(query, "key-marker", key);
        size_t skipped = add_prefix(query, url, prefix);
        if (id[0] != '\0') add_parameter(query, "version-id-marker", id);
        add_parameter(query, "versions", "");
        err = strcmp(query, previous) != 0
            ? send_request(&request)
            : s3_fail(ERR_IO, "S3 gives no next page of the versions; check the service");
        memcpy(previous, query, sizeof previous);
        struct bytes page = buffer_view(&request.answer), object;
        for (struct bytes rest = page; err == OK && xml_next(&rest, "Version", &object);) {
            if (strlen(xml_text(object, "Key", key, sizeof key)) <= skipped) continue;
            err = each(ctx,
                &(struct s3_version){key + skipped, xml_text(object, "VersionId", id, sizeof id),
                    xml_size(object), xml_is_true(object, "IsLatest")});
        }
        (void)xml_text(page, "NextVersionIdMarker", id, sizeof id);
        goes_on = xml_text(page, "NextKeyMarker", key, sizeof key)[0] != '\0' &&
            xml_is_true(page, "IsTruncated");
    }
    buffer_deinit(&request.answer);
    return err;
}

static enum err end_listing(void *ctx, const char *name, uint64_t size)
{
    (void)ctx, (void)name, (void)size;
    return ERR_EXISTS;
}

enum err s3_check(const char *url)
{
    enum err err = s3_list(url, "", end_listing, NULL);
    return err == ERR_EXISTS || err == ERR_BUSY ? OK : err;
}

/* One page is enough: the next backup gets the next. */
enum err s3_abort_uploads(
    const char *url, const char *prefix, bool (*is_stale)(void *ctx, const char *name), void *ctx)
{
    char query[QUERY_SIZE] = "", text[TEXT_SIZE], object[2 * TEXT_SIZE];
    struct s3_request request = {.method = "GET", .url = url, .query = query, .of_bucket = true};
    size_t skipped = add_prefix(query, url, prefix);
    add_parameter(query, "uploads", "");
    enum err err = send_request(&request);
    for (struct bytes rest = buffer_view(&request.answer), upload;
        err == OK && xml_next(&rest, "Upload", &upload);) {
        if (strlen(xml_text(upload, "Key", text, sizeof text)) <= skipped ||
            !is_stale(ctx, text + skipped))
            continue;
        snprintf(object, sizeof object, "%s/%s", url, text + skipped);
        query[0] = '\0';
        add_parameter(query, "uploadId", xml_text(upload, "UploadId", text, sizeof text));
        err = send_delete(object, query);
    }
    buffer_deinit(&request.answer);
    return err;
}

/* ---- reading ---- */

bool s3_is_scheduled(const char *url)
{
    struct s3_request request = {.method = "GET", .url = url, .field = "range:bytes=0-0"};
    enum err err = send_request(&request);
    buffer_deinit(&request.answer);
    return err == OK && request.is_scheduled;
}

enum err s3_read_part(struct s3_download *download)
{
    char field[80], query[QUERY_SIZE];
    struct bytes first, last;
    uint64_t offset = download->offset, stated = 0;
    snprintf(field, sizeof field, "range:bytes=%llu-%llu", (unsigned long long)offset,
        (unsigned long long)offset +
            (offset == 0 && download->size <= FIRST_READ ? FIRST_READ : S3_PART_BYTES) - 1);
    struct s3_request request = {
        .method = "GET", .url = download->url, .field = field, .answer = download->part};
    const json_t *shown = json_object_get(shown_versions, download->url);
    if (shown != NULL) {
        query[0] = '\0';
        add_parameter(query, "versionId", json_string_value(json_array_get(shown, 0)));
        request.query = query;
    }
    enum err err = send_request(&request);
    download->part = request.answer;
    bool is_empty = request.status == 416 && offset == 0;
    if (err != OK) download->part.size = 0;
    if (err != OK && !is_empty) return err;
    download->size = download->offset += download->part.size;
    struct bytes range = bytes_of_text(request.range); /* bytes FIRST-LAST/SIZE */
    bool is_sound = request.status != 206 ||
        (download->part.size > 0 && text_take_prefix(&range, "bytes ") &&
            text_cut(&range, '-', &first) && text_cut(&range, '/', &last) &&
            bytes_decimal(first, UINT64_MAX, &stated) &&
            bytes_decimal(range, UINT64_MAX, &download->size));
    download->has_ended = download->offset >= download->size;
    return is_sound && stated == offset
        ? OK
        : s3_fail(ERR_IO, "S3 sent other bytes than were asked for; check the service");
}

enum err s3_read(struct s3_download *download, void *to, size_t size, size_t *size_out)
{
    for (*size_out = 0; *size_out < size;) {
        if (download->part.size == 0 && !download->has_ended) TRY(s3_read_part(download));
        struct bytes part = buffer_view(&download->part);
        if (part.size == 0) break;
        if (part.size > size - *size_out) part.size = size - *size_out;
        memcpy((uint8_t *)to + *size_out, part.at, part.size);
        buffer_consume(&download->part, part.size);
        *size_out += part.size;
    }
    return OK;
}

/* ---- writing ---- */

/* An object has at most 10,000 parts, and R2 wants them equal. So the first part sets the size, with a margin over the
 * estimate. Only an upload that would otherwise run out of parts gets larger ones. */
static size_t part_size(struct s3_upload *upload)
{
    enum { PLANNED = 2500, EQUAL = 9000, PER_DOUBLING = 200, FIRST_MAX = 128 << 20 };
    if (upload->part_size == 0) upload->part_size = S3_PART_BYTES;
    if (upload->parts == 0 && upload->part.size == upload->part_size &&
        upload->part_size < FIRST_MAX && upload->expected / PLANNED > upload->part_size)
        upload->part_size *= 2;
    return upload->part_size << (upload->parts < EQUAL
                   ? 0
                   : 1 + (upload->parts - EQUAL) / PER_DOUBLING);
}

static enum err begin_parts(struct s3_upload *upload)
{
    char query[QUERY_SIZE] = "", text[TEXT_SIZE];
    struct s3_request request = {.method = "POST",
        .url = upload->url,
        .query = "uploads=",
        .tag = "</UploadId>",
        .creates = true,
        .is_scheduled = upload->is_scheduled};
    enum err err = send_request(&request);
    add_parameter(
        query, "uploadId", xml_text(buffer_view(&request.answer), "UploadId", text, sizeof text));
    buffer_deinit(&request.answer);
    TRY(err);
    buffer_puts(&upload->listed, "<CompleteMultipartUpload>");
    return (upload->id = strdup(query)) != NULL ? OK : s3_fail(ERR_NOMEM, "out of memory");
}

static enum err send_part(struct s3_upload *upload)
{
    char query[QUERY_SIZE];
    struct s3_request request = {
        .method = "PUT", .url = upload->url, .query = query, .body = buffer_view(&upload->part)};
    if (upload->id == NULL) TRY(begin_parts(upload));
    snprintf(query, sizeof query, "partNumber=%u&%s", ++upload->parts, upload->id);
    enum err err = send_request(&request);
    buffer_printf(&upload->listed, "<Part><PartNumber>%u</PartNumber><ETag>%s</ETag></Part>",
        upload->parts, request.etag);
    buffer_deinit(&request.answer);
    upload->part.size = 0;
    return err;
}

enum err s3_write(struct s3_upload *upload, struct bytes bytes)
{
    upload->size += bytes.size;
    upload->checksum = crc32c(upload->checksum, bytes.at, bytes.size);
    while (bytes.size > 0) {
        if (upload->part.size == part_size(upload)) TRY(send_part(upload));
        size_t room = part_size(upload) - upload->part.size;
        codec_put_bytes(&upload->part, bytes_take(&bytes, bytes.size < room ? bytes.size : room));
        if (upload->part.failed) return s3_fail(ERR_NOMEM, "out of memory");
    }
    return OK;
}

/* After a lost answer, the object that is in the way may be our own. */
static enum err compare_stored(const struct s3_upload *upload)
{
    struct s3_download download = {.url = upload->url};
    uint32_t checksum = 0;
    enum err err = OK;
    while (!download.has_ended && (err = s3_read_part(&download)) == OK)
        checksum = crc32c(checksum, download.part.at, download.part.size);
    buffer_deinit(&download.part);
    if (err != OK || (download.size == upload->size && checksum == upload->checksum)) return err;
    return s3_fail(ERR_EXISTS, "another object has this name; run only one backup into a prefix");
}

enum err s3_finish(struct s3_upload *upload)
{
    struct s3_request request = {.method = "PUT",
        .url = upload->url,
        .query = upload->id,
        .field = "if-none-match:*",
        .creates = upload->id == NULL,
        .assembles = upload->id != NULL,
        .is_scheduled = upload->is_scheduled,
        .body = buffer_view(&upload->part)};
    if (upload->id != NULL) {
        TRY(send_part(upload));
        buffer_puts(&upload->listed, "</CompleteMultipartUpload>");
        if (upload->listed.failed) return s3_fail(ERR_NOMEM, "out of memory");
        request.method = "POST";
        request.body = buffer_view(&upload->listed);
        request.tag = "<CompleteMultipartUploadResult";
    }
    enum err err = send_request(&request);
    request.field = NULL;
    if (request.status == 501 || request.status == 400)
        err = send_request(&request); /* some services know no conditional writes */
    upload->must_restart = request.status == 409 && upload->id != NULL;
    if (request.status == 412 || strcmp(request.code, "NoSuchUpload") == 0)
        err = compare_stored(upload);
    buffer_deinit(&request.answer);
    TRY(err);
    free(upload->id);
    upload->id = NULL;
    return OK;
}

void s3_upload_deinit(struct s3_upload *upload)
{
    if (upload->id != NULL)
        (void)send_delete(upload->url, upload->id); /* else the next backup does */
    free(upload->id);
    buffer_deinit(&upload->part);
    buffer_deinit(&upload->listed);
    *upload = (struct s3_upload){.url = upload->url};
}

#define _GNU_SOURCE
#include "cli/backup/s3.h"

#include <curl/curl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/text.h"
#include "cli/backup/s3_sign.h"
#include "cli/common/cli.h"

/* Path and query are signed just as they are given. So queries here are sorted and escaped, each name has its `=`, and
 * keys have only characters that need no escape. */

#define PLAIN "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"

enum {
    ATTEMPTS = 8,
    BACKOFF_FIRST_MS = 100, /* doubles */
    CONNECT_S = 10,
    STALL_S = 15, /* without a byte; grows with each attempt */
    FIRST_READ = 256 << 10, /* has the head of a backup, and most pieces whole */
    PART_BYTES = 8 << 20,
    PARTS_OF_A_SIZE = 1000, /* then the size doubles, since an object has at most 10,000 parts */
    ANSWER_MAX = 64 << 20,
    URL_MAX = 1000,
    TEXT_SIZE = 2048,
};

struct s3_request {
    const char *method, *url, *query;
    /* "name:value"; the name is in lower case, and sorts between host and x-amz- */
    const char *field;
    bool of_bucket; /* the key of `url` is left out */
    const char *tag; /* of XML, which a good answer has; may be NULL */
    struct bytes body;
    /* The result: */
    long status;
    struct buffer answer;
    char code[64], etag[128], range[80];
};

static CURL *curl;
static char reason[400];

#define FAIL(err, ...) err_explain(err, reason, sizeof reason, __VA_ARGS__)

const char *s3_reason(void)
{
    return reason;
}

void s3_disconnect(void)
{
    curl_easy_cleanup(curl);
    curl = NULL;
}

static const char *setting(const char *name, const char *fallback)
{
    const char *value = secure_getenv(name);
    return value != NULL && value[0] != '\0' ? value : fallback;
}

static const char *region(void)
{
    return setting("AWS_REGION", setting("AWS_DEFAULT_REGION", "us-east-1"));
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
    return size;
}

/* AWS wants the bucket in the host's name, unless its dots would not match the certificate. Most others want it in the
 * path. */
static void put_address(struct buffer *out, const struct s3_request *request)
{
    char aws[128];
    const char *bucket = request->url + strlen("s3://");
    int size = (int)strcspn(bucket, "/");
    snprintf(aws, sizeof aws, "s3.%s.amazonaws.com", region());
    const char *endpoint = setting("AWS_ENDPOINT_URL_S3", setting("AWS_ENDPOINT_URL", aws));
    const char *usual =
        endpoint == aws && memchr(bucket, '.', (size_t)size) == NULL ? "virtual" : "path";
    bool in_host = strcmp(setting("DURAMEN_S3_ADDRESSING", usual), "virtual") == 0;
    struct bytes host = bytes_of_text(endpoint);
    buffer_puts(out, text_take_prefix(&host, "http://") ? "http://" : "https://");
    (void)text_take_prefix(&host, "https://");
    host.size -= host.size > 0 && host.at[host.size - 1] == '/';
    if (in_host) buffer_printf(out, "%.*s.%.*s/", size, bucket, (int)host.size, host.at);
    if (!in_host) {
        buffer_printf(out, "%.*s/%.*s%s", (int)host.size, host.at, size, bucket,
            request->of_bucket ? "" : "/");
    }
    if (!request->of_bucket) buffer_puts(out, key_of(request->url));
    if (request->query != NULL) buffer_printf(out, "?%s", request->query);
    codec_put_u8(out, 0);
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
    const char *port = strncmp(address, "https", 5) == 0 ? ":443/" : ":80/";
    const char *end = strchr(host, '/'), *found = strstr(host, port);
    return bytes_of(host, (size_t)((found != NULL && found < end ? found : end) - host));
}

/* Adds all headers, signed with the present time. False: no memory. */
static bool add_signed_fields(struct curl_slist **fields, const struct s3_request *request,
    const char *address, const char *hash)
{
    char date[32], host[URL_MAX];
    time_t now = cli_wall_ms() / 1000;
    struct buffer headers = {0}, authorization = {0};
    strftime(date, sizeof date, "%Y%m%dT%H%M%SZ", gmtime_r(&now, &(struct tm){0}));
    text_copy(host, sizeof host, host_of(address));
    const char *type = request->method[0] == 'P' ? "application/octet-stream" : NULL;
    bool ok = add_field(fields, "content-type:", type) && add_field(fields, "host:", host) &&
        add_field(fields, "", request->field) && add_field(fields, "x-amz-content-sha256:", hash) &&
        add_field(fields, "x-amz-date:", date) &&
        add_field(fields, "x-amz-security-token:", setting("AWS_SESSION_TOKEN", NULL));
    for (const struct curl_slist *field = *fields; field != NULL; field = field->next)
        buffer_printf(&headers, "%s\n", field->data);
    struct s3_signing signing = {.key_id = setting("AWS_ACCESS_KEY_ID", ""),
        .secret = setting("AWS_SECRET_ACCESS_KEY", ""),
        .region = region(),
        .time = date,
        .method = request->method,
        .target = strchr(strstr(address, "//") + 2, '/'),
        .headers = buffer_view(&headers),
        .body_hash = hash};
    ok = ok && !headers.failed && s3_sign(&signing, &authorization) == OK &&
        add_field(fields, "Authorization: ", (const char *)authorization.at);
    buffer_deinit(&authorization);
    buffer_deinit(&headers);
    return ok;
}

static void set_options(struct s3_request *request, const char *address, struct curl_slist *fields)
{
    curl_easy_reset(curl);
    curl_easy_setopt(curl, CURLOPT_URL, address);
    curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request->method);
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, fields);
    if (setting("AWS_CA_BUNDLE", NULL) != NULL)
        curl_easy_setopt(curl, CURLOPT_CAINFO, setting("AWS_CA_BUNDLE", NULL));
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, (long)CONNECT_S);
    curl_easy_setopt(curl, CURLOPT_LOW_SPEED_LIMIT, 1L);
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
    bool passes = succeeded || (request->status >= 500 && request->status != 501) ||
        request->status == 408 || request->status == 409 || request->status == 429 ||
        strcmp(code, "RequestTimeout") == 0 || strcmp(code, "XAmzContentSHA256Mismatch") == 0;
    bool is_absent = request->status == 404 && !request->of_bucket &&
        (code[0] == '\0' || strcmp(code, "NoSuchKey") == 0);
    return FAIL(passes  ? ERR_AGAIN
            : is_absent ? ERR_NOT_FOUND
                        : ERR_IO,
        "S3 answered %ld %s \"%s\"; %s", request->status, code,
        xml_text(xml, "Message", text, sizeof text),
        passes ? "check the service"
            : request->status == 403
            ? "check AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and their permissions"
            : "check the name, AWS_REGION and AWS_ENDPOINT_URL");
}

static enum err attempt(struct s3_request *request, long stall_s)
{
    request->answer.size = 0;
    request->code[0] = request->etag[0] = request->range[0] = '\0';
    curl_easy_setopt(curl, CURLOPT_LOW_SPEED_TIME, stall_s);
    CURLcode code = curl_easy_perform(curl);
    curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &request->status);
    if (code == CURLE_OK) return judge(request);
    bool lasts = code == CURLE_PEER_FAILED_VERIFICATION || code == CURLE_SSL_CACERT_BADFILE ||
        code == CURLE_URL_MALFORMAT || code == CURLE_WRITE_ERROR;
    return FAIL(lasts ? ERR_IO : ERR_AGAIN,
        "S3 cannot be reached: %s; check AWS_ENDPOINT_URL, AWS_CA_BUNDLE and the network",
        curl_easy_strerror(code));
}

static enum err prepare(const char *url)
{
    const char *name = url + strlen("s3://");
    if (name[strspn(name, PLAIN)] != '\0' || strcspn(name, "/") == 0 || strlen(url) > URL_MAX ||
        strstr(name, "//") != NULL || strstr(name, "./") != NULL)
        return FAIL(ERR_INVALID, "write s3://BUCKET/PREFIX with only letters, digits and /._-");
    if (setting("AWS_ACCESS_KEY_ID", NULL) == NULL ||
        setting("AWS_SECRET_ACCESS_KEY", NULL) == NULL) {
        return FAIL(
            ERR_INVALID, "S3 needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    if (curl == NULL && curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK) curl = curl_easy_init();
    return curl != NULL ? OK : FAIL(ERR_NOMEM, "out of memory");
}

/* The caller frees the answer. */
static enum err send_request(struct s3_request *request)
{
    struct buffer address = {0};
    TRY(prepare(request->url));
    put_address(&address, request);
    char hash[S3_HASH_SIZE];
    s3_hash(request->body, hash);
    enum err err = ERR_AGAIN;
    for (int tried = 0; tried < ATTEMPTS && err == ERR_AGAIN; tried++) {
        struct curl_slist *fields = NULL;
        if (tried > 0) usleep(BACKOFF_FIRST_MS * 1000u << (tried - 1));
        if (!address.failed &&
            add_signed_fields(&fields, request, (const char *)address.at, hash)) {
            set_options(request, (const char *)address.at, fields);
            err = attempt(request, STALL_S + tried);
        } else {
            err = FAIL(ERR_NOMEM, "out of memory");
        }
        curl_slist_free_all(fields);
    }
    buffer_deinit(&address);
    return err == ERR_AGAIN ? ERR_BUSY : err;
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

/* ---- listing ---- */

/* Returns the length of the folder's part. */
static size_t add_prefix(char query[QUERY_SIZE], const char *url, const char *prefix)
{
    char text[TEXT_SIZE];
    snprintf(text, sizeof text, "%s%s%s", key_of(url), key_of(url)[0] != '\0' ? "/" : "", prefix);
    add_parameter(query, "prefix", text);
    return strlen(text) - strlen(prefix);
}

enum err s3_list(
    const char *url, const char *prefix, enum err (*each)(void *ctx, const char *name), void *ctx)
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
            if (strlen(xml_text(object, "Key", text, sizeof text)) > skipped)
                err = each(ctx, text + skipped);
        }
        goes_on = strcmp(xml_text(page, "IsTruncated", text, sizeof text), "true") == 0;
        (void)xml_text(page, "NextContinuationToken", text, sizeof text);
        if (err == OK && goes_on && (text[0] == '\0' || strcmp(text, token) == 0)) {
            err = FAIL(ERR_IO,
                "S3 gives no next page of the listing; the service must support ListObjectsV2");
        }
        memcpy(token, text, sizeof token);
    }
    buffer_deinit(&request.answer);
    return err;
}

static enum err end_listing(void *ctx, const char *name)
{
    (void)ctx, (void)name;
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

static enum err read_part(struct s3_download *download)
{
    char field[80];
    struct bytes first, last;
    uint64_t offset = download->offset, stated = 0;
    snprintf(field, sizeof field, "range:bytes=%llu-%llu", (unsigned long long)offset,
        (unsigned long long)offset + (offset == 0 ? FIRST_READ : PART_BYTES) - 1);
    struct s3_request request = {
        .method = "GET", .url = download->url, .field = field, .answer = download->part};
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
        : FAIL(ERR_IO, "S3 sent other bytes than were asked for; check the service");
}

enum err s3_read(struct s3_download *download, void *to, size_t size, size_t *size_out)
{
    for (*size_out = 0; *size_out < size;) {
        if (download->part.size == 0 && !download->has_ended) TRY(read_part(download));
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

static size_t part_size(uint32_t before)
{
    return (size_t)PART_BYTES << before / PARTS_OF_A_SIZE;
}

static enum err begin_parts(struct s3_upload *upload)
{
    char query[QUERY_SIZE] = "", text[TEXT_SIZE];
    struct s3_request request = {
        .method = "POST", .url = upload->url, .query = "uploads=", .tag = "</UploadId>"};
    enum err err = send_request(&request);
    add_parameter(
        query, "uploadId", xml_text(buffer_view(&request.answer), "UploadId", text, sizeof text));
    buffer_deinit(&request.answer);
    TRY(err);
    buffer_puts(&upload->listed, "<CompleteMultipartUpload>");
    return (upload->id = strdup(query)) != NULL ? OK : FAIL(ERR_NOMEM, "out of memory");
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
        if (upload->part.size == part_size(upload->parts)) TRY(send_part(upload));
        size_t room = part_size(upload->parts) - upload->part.size;
        codec_put_bytes(&upload->part, bytes_take(&bytes, bytes.size < room ? bytes.size : room));
        if (upload->part.failed) return FAIL(ERR_NOMEM, "out of memory");
    }
    return OK;
}

/* After a lost answer, the object that is in the way may be our own. */
static enum err compare_stored(const struct s3_upload *upload)
{
    struct s3_download download = {.url = upload->url};
    uint32_t checksum = 0;
    enum err err = OK;
    while (!download.has_ended && (err = read_part(&download)) == OK)
        checksum = crc32c(checksum, download.part.at, download.part.size);
    buffer_deinit(&download.part);
    if (err != OK || (download.size == upload->size && checksum == upload->checksum)) return err;
    return FAIL(ERR_EXISTS, "another object has this name; run only one backup into a prefix");
}

enum err s3_finish(struct s3_upload *upload)
{
    struct s3_request request = {.method = "PUT",
        .url = upload->url,
        .query = upload->id,
        .field = "if-none-match:*",
        .body = buffer_view(&upload->part)};
    if (upload->id != NULL) {
        TRY(send_part(upload));
        buffer_puts(&upload->listed, "</CompleteMultipartUpload>");
        if (upload->listed.failed) return FAIL(ERR_NOMEM, "out of memory");
        request.method = "POST";
        request.body = buffer_view(&upload->listed);
        request.tag = "<CompleteMultipartUploadResult";
    }
    enum err err = send_request(&request);
    request.field = NULL;
    if (request.status == 501)
        err = send_request(&request); /* some services know no conditional writes */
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

#define _GNU_SOURCE
#include "cli/common/client_http.h"

#include <curl/curl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cli/common/client_resp.h"
#include "cluster/map/release.h"
#include "server/observe/probe.h"
#include "storage/archive/backup_format.h"

/* HTTP or HTTPS, to exactly the node named: no proxy from the environment, no redirects, no ~/.netrc. A transfer that
 * stands still for 30 seconds is given up, unless the cluster is busy.
 *
 * libcurl may be built on any library of TLS, and its errors differ with that. So if a node is there but gives no
 * answer, a second connection (tls/remote.h) finds out whether TLS is the reason. It only finds the words: what is
 * trusted is decided in the transfer itself. */

enum { ANSWER_MAX = 1 << 30 };

struct transfer {
    struct client_request *request;
    CURL *curl;
    char error_body[1024]; /* an error's JSON body, or its start */
    size_t error_size;
    bool stopped, hung;
    double alive_s; /* when the node last showed that it lives */
    curl_off_t bytes; /* sent and received so far */
    double moved_s; /* client_running_s() when they last grew */
};

static bool succeeded(long status)
{
    return status / 100 == 2;
}

static size_t take_body(char *at, size_t size, size_t count, void *ctx)
{
    struct transfer *transfer = ctx;
    size_t bytes = size * count;
    long status = 0;
    curl_easy_getinfo(transfer->curl, CURLINFO_RESPONSE_CODE, &status);
    if (!succeeded(status)) {
        size_t room = sizeof transfer->error_body - 1 - transfer->error_size;
        size_t taken = bytes < room ? bytes : room;
        memcpy(transfer->error_body + transfer->error_size, at, taken);
        transfer->error_size += taken;
        return bytes;
    }
    struct client_request *request = transfer->request;
    transfer->stopped = request->on_body != NULL
        ? !request->on_body(request->ctx, bytes_of(at, bytes))
        : request->answer.size + bytes > ANSWER_MAX ||
            buffer_append(&request->answer, at, bytes) != OK;
    return transfer->stopped ? 0 : bytes;
}

static int show_progress(
    void *ctx, curl_off_t total, curl_off_t received, curl_off_t up_total, curl_off_t up)
{
    struct transfer *transfer = ctx;
    struct client_request *request = transfer->request;
    (void)up_total;
    if (request->on_progress != NULL) {
        request->on_progress(
            request->ctx, received > 0 ? (uint64_t)received : 0, total > 0 ? (uint64_t)total : 0);
    }
    transfer->hung = request->gives_up != NULL && request->gives_up(request->ctx);
    if (transfer->hung) return 1;
    long status = 0;
    curl_easy_getinfo(transfer->curl, CURLINFO_RESPONSE_CODE, &status);
    if (received + up > transfer->bytes) {
        transfer->bytes = received + up;
        transfer->moved_s = client_running_s();
        if (status != 0) transfer->alive_s = cli_now_s();
    }
    double patience_s = request->patience_s > 0 ? request->patience_s : 30;
    double silent_s = cli_now_s() - transfer->alive_s;
    bool may_hang = request->hangs != NULL && status == 0;
    if (may_hang ? silent_s >= CLIENT_SILENCE_S : !request->hurries && silent_s >= patience_s / 2) {
        if (may_hang) transfer->hung = request->hangs(request->login, request->node, transfer->alive_s);
        if (!may_hang) (void)client_node_is_busy(request->login, request->node, transfer->alive_s);
        transfer->alive_s = cli_now_s();
    }
    transfer->hung = transfer->hung || client_running_s() - transfer->moved_s > patience_s;
    return transfer->hung;
}

static void set_code(struct client_request *request, const char *code)
{
    snprintf(request->code, sizeof request->code, "%s", code);
}

/* The message in {"error":{"code":...,"message":"..."}}, or the whole body; without control characters. The
 * request gets the code. */
static void error_message(const struct transfer *transfer, char *target, size_t capacity)
{
    json_t *answer = json_loads(transfer->error_body, 0, NULL);
    const json_t *error = json_object_get(answer, "error");
    const json_t *message = json_object_get(error, "message");
    const char *code = json_string_value(json_object_get(error, "code"));
    set_code(transfer->request, code != NULL ? code : "");
    const char *at = json_is_string(message) ? json_string_value(message) : transfer->error_body;
    size_t used = 0;
    for (; *at != '\0' && used + 1 < capacity; at++)
        target[used++] = (unsigned char)*at < 0x20 || *at == 0x7f ? ' ' : *at;
    target[used] = '\0';
    json_decref(answer);
}

const char *client_advice(const struct client_login *login, bool forbids)
{
    if (login->access.user == NULL && login->password[0] == '\0' && !forbids)
        return "give the password with --password-file or DURAMEN_PASSWORD, and a user with --user";
    return forbids ? "log in as a user with that permission, with --user and --password-file, or "
                     "have it granted with ACL SETUSER"
                   : "check --user and the password in --password-file or DURAMEN_PASSWORD";
}

/* True if TLS is why there was no answer; then the request's detail says how. */
static bool refused_in_tls(struct client_request *request)
{
    enum { TIMEOUT_S = 2 };
    char sentence[REMOTE_SENTENCE_SIZE], first;
    struct remote_context context;
    struct remote remote = {.fd = -1};
    enum err err = ERR_PERMISSION;
    if (remote_context_init(&context, &request->login->access, sentence))
        err = remote_open(&remote, &context, request->node, TIMEOUT_S, sentence);
    if (err == OK && remote.tls != NULL) {
        (void)!remote_send_all(&remote, bytes_of_text(PROBE_REQUEST)); /* the answer tells */
        (void)remote_receive(&remote, &first, 1);
    }
    bool refused =
        err == ERR_PERMISSION || (err == OK && remote_refused(&remote, request->node, sentence));
    if (refused) snprintf(request->detail, sizeof request->detail, "%s", sentence);
    if (refused) set_code(request, "tls");
    remote_close(&remote);
    remote_context_deinit(&context);
    return refused;
}

/* What a node cannot say, as it does not know that a command line asks. */
static const char *next_step(const char *code, const char *message)
{
    if (strcmp(code, "bucket_not_found") == 0) return "; `duramen bucket list` shows the buckets";
    if (strcmp(code, "bucket_exists") == 0) return "; choose another, or see `duramen bucket list`";
    if (strstr(message, "does not have every range") != NULL) return "";
    if (strcmp(code, "unavailable") == 0 || strcmp(code, "no_backup") == 0)
        return "; see `duramen status`, and try again";
    if (strcmp(code, "unknown") == 0) return "; check whether it was applied before you repeat it";
    if (strncmp(message, "there is no ", 12) == 0 && strstr(message, " member ") != NULL)
        return "; `duramen member list` shows the members";
    return strstr(message, "made with the mode directory") != NULL
        ? "; name such a bucket with --bucket"
        : "";
}

static enum err judge(struct transfer *transfer, CURLcode code, const char *curl_error)
{
    struct client_request *request = transfer->request;
    long status = 0;
    curl_off_t connect_us = 0, handshake_us = 0;
    bool tls = remote_encrypts(&request->login->access);
    bool reached = code != CURLE_COULDNT_RESOLVE_HOST && code != CURLE_COULDNT_CONNECT;
    curl_easy_getinfo(transfer->curl, CURLINFO_RESPONSE_CODE, &status);
    curl_easy_getinfo(transfer->curl, CURLINFO_CONNECT_TIME_T, &connect_us);
    curl_easy_getinfo(transfer->curl, CURLINFO_APPCONNECT_TIME_T, &handshake_us);
    request->status = status;
    set_code(request, "");
    request->sent = reached && (code != CURLE_OPERATION_TIMEDOUT || connect_us > 0) &&
        (!tls || handshake_us > 0 || status != 0);
    struct curl_header *type;
    bool typed = curl_easy_header(transfer->curl, "Duramen-Type", 0, CURLH_HEADER, -1, &type) == 0;
    snprintf(request->type, sizeof request->type, "%s", typed ? type->value : "");
    if (transfer->stopped) {
        snprintf(request->detail, sizeof request->detail, "the transfer from %s was stopped",
            request->node);
        return ERR_TRUNCATED;
    }
    if (code != CURLE_OK) {
        bool connected = status != 0;
        if (transfer->hung) code = CURLE_OPERATION_TIMEDOUT;
        if (transfer->hung) curl_error = "it has stopped answering";
        if (!connected && reached && code != CURLE_OPERATION_TIMEDOUT && refused_in_tls(request))
            return ERR_PERMISSION;
        snprintf(request->detail, sizeof request->detail,
            connected ? "the connection to %s was lost (%s)"
                : tls
                ? "no node answers HTTPS at %s (%s); name the address of its --tls-http with --node"
                : "no node answers HTTP at %s (%s); name one with --node HOST:PORT",
            request->node, curl_error[0] != '\0' ? curl_error : curl_easy_strerror(code));
        bool changes = request->post || request->remove || request->put.at != NULL;
        set_code(request, request->sent && changes ? "unknown" : "unreachable");
        return ERR_CLOSED;
    }
    if (succeeded(status)) return OK;
    /* so a port that wants TLS answers; the errors of a node are JSON */
    if (status == 400 && transfer->error_body[0] != '{' && refused_in_tls(request)) {
        request->sent = false;
        return ERR_PERMISSION;
    }
    char message[256];
    error_message(transfer, message, sizeof message);
    bool refused = status == 401 || status == 403;
    if (request->code[0] == '\0') {
        snprintf(request->detail, sizeof request->detail,
            "%s does not answer like a Duramen node (HTTP %ld for %.48s: %.80s); check --node",
            request->node, status, request->what != NULL ? request->what : request->path, message);
    } else if (refused) {
        snprintf(request->detail, sizeof request->detail, "%s: %s (HTTP %ld); %s", request->node,
            message, status, client_advice(request->login, status == 403));
    } else {
        snprintf(request->detail, sizeof request->detail, "%s: %s%s", request->node, message,
            next_step(request->code, message));
    }
    return refused ? ERR_PERMISSION : ERR_IO;
}

static CURLcode configure_openssl(CURL *curl, void *context, void *ctx)
{
    const struct client_request *request = ctx;
    (void)curl;
    bool ready = remote_configure(context, &request->login->access, request->node);
    return ready ? CURLE_OK : CURLE_SSL_CERTPROBLEM;
}

static CURLcode set_tls(CURL *curl, struct client_request *request)
{
    const struct remote_access *access = &request->login->access;
    const char *library = curl_version_info(CURLVERSION_NOW)->ssl_version;
    curl_easy_setopt(curl, CURLOPT_SSL_VERIFYPEER, 1L);
    curl_easy_setopt(curl, CURLOPT_SSLVERSION, (long)CURL_SSLVERSION_TLSv1_2);
    curl_easy_setopt(curl, CURLOPT_HTTP_VERSION, (long)CURL_HTTP_VERSION_1_1);
    if (library != NULL && strncmp(library, "OpenSSL/3.", 10) == 0 &&
        curl_easy_setopt(curl, CURLOPT_SSL_CTX_FUNCTION, configure_openssl) == CURLE_OK) {
        /* OpenSSL checks chain and host name in the handshake, by the rules of RESP connections */
        curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 0L);
        curl_easy_setopt(curl, CURLOPT_CAINFO, NULL);
        curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
        return curl_easy_setopt(curl, CURLOPT_SSL_CTX_DATA, request);
    }
    /* a libcurl that is built on another library reads the files itself */
    const char *ca = access->ca != NULL ? access->ca : secure_getenv("SSL_CERT_FILE");
    curl_easy_setopt(curl, CURLOPT_SSL_VERIFYHOST, 2L);
    /* else the system's folder of CAs would count beside the file */
    if (access->ca != NULL) curl_easy_setopt(curl, CURLOPT_CAPATH, NULL);
    if (access->cert == NULL && access->key != NULL) return CURLE_SSL_CERTPROBLEM;
    curl_easy_setopt(curl, CURLOPT_SSLCERT, access->cert);
    curl_easy_setopt(curl, CURLOPT_SSLKEY, access->key);
    return ca == NULL ? CURLE_OK : curl_easy_setopt(curl, CURLOPT_CAINFO, ca);
}

static void set_login(CURL *curl, const struct client_login *login)
{
    if (login->access.user != NULL) {
        curl_easy_setopt(curl, CURLOPT_HTTPAUTH, (long)CURLAUTH_BASIC);
        curl_easy_setopt(curl, CURLOPT_USERNAME, login->access.user);
        curl_easy_setopt(curl, CURLOPT_PASSWORD, login->password);
    } else if (login->password[0] != '\0') {
        curl_easy_setopt(curl, CURLOPT_HTTPAUTH, (long)CURLAUTH_BEARER);
        curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, login->password);
    }
}

/* `host`: a header line instead of the name in the URL; may be NULL. *is_busy_out: it has failed for a long command. */
static enum err ask(struct client_request *request, const char *host, bool *is_busy_out)
{
    CURL *curl = NULL;
    if (curl_global_init(CURL_GLOBAL_DEFAULT) == CURLE_OK) curl = curl_easy_init();
    if (curl == NULL) {
        snprintf(request->detail, sizeof request->detail, "%s", err_text(ERR_NOMEM));
        return ERR_NOMEM;
    }
    double began_s = cli_now_s();
    struct transfer transfer = {
        .request = request, .curl = curl, .alive_s = began_s, .moved_s = client_running_s()};
    char url[16384], agent[64], curl_error[CURL_ERROR_SIZE] = "";
    bool tls = remote_encrypts(&request->login->access);
    const char *scheme = tls ? "https" : "http";
    const char *sni = request->login->access.sni;
    snprintf(
        url, sizeof url, "%s://%s%s", scheme, sni != NULL ? sni : request->node, request->path);
    /* libcurl sends and verifies the name in the URL, whichever address it connects to */
    char route[OPTION_ADDRESS_SIZE + 2];
    snprintf(route, sizeof route, "::%s", request->node);
    struct curl_slist routes = {.data = route};
    if (sni != NULL) curl_easy_setopt(curl, CURLOPT_CONNECT_TO, &routes);
    snprintf(agent, sizeof agent, "duramen/%s backup-format/%d " BACKUP_READS_KEY_PATCHES,
        release_own.version, BACKUP_FORMAT);
    CURLcode code = curl_easy_setopt(curl, CURLOPT_URL, url);
    if (code == CURLE_OK && tls) code = set_tls(curl, request);
    set_login(curl, request->login);
    curl_easy_setopt(curl, CURLOPT_PROTOCOLS_STR, scheme);
    curl_easy_setopt(curl, CURLOPT_PATH_AS_IS, 1L); /* ".." is a key like any other */
    curl_easy_setopt(curl, CURLOPT_PROXY, "");
    curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
    curl_easy_setopt(curl, CURLOPT_USERAGENT, agent);
    curl_easy_setopt(curl, CURLOPT_CONNECTTIMEOUT, 5L);
    curl_easy_setopt(curl, CURLOPT_BUFFERSIZE, 262144L);
    curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, curl_error);
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, take_body);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &transfer);
    curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, (long)request->within_ms);
    /* whoever waits for long notices that the node's machine is gone */
    curl_easy_setopt(curl, CURLOPT_TCP_KEEPALIVE, 1L);
    curl_easy_setopt(curl, CURLOPT_TCP_KEEPIDLE, 10L);
    curl_easy_setopt(curl, CURLOPT_TCP_KEEPINTVL, 2L);
    if (request->remove) curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, "DELETE");
    if (request->post) {
        curl_easy_setopt(curl, CURLOPT_POST, 1L);
        curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, 0L);
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, "");
    }
    struct curl_slist *fields = host == NULL ? NULL : curl_slist_append(NULL, host);
    if (request->field != NULL) fields = curl_slist_append(fields, request->field);
    if (request->put.at != NULL) {
        /* without asking first whether the body may come: it would wait for the answer */
        fields = curl_slist_append(fields, "Expect:");
        curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, "PUT");
        curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, (curl_off_t)request->put.size);
        curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request->put.at);
    }
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, fields);
    curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
    curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, show_progress);
    curl_easy_setopt(curl, CURLOPT_XFERINFODATA, &transfer);
    if (code == CURLE_OK) code = curl_easy_perform(curl);
    enum err err = judge(&transfer, code, curl_error);
    bool is_late = code == CURLE_OPERATION_TIMEDOUT && request->sent && request->status == 0;
    struct curl_header *header;
    *is_busy_out = !request->hurries &&
        (is_late ? client_node_is_busy(request->login, request->node, began_s)
                 : curl_easy_header(curl, PROBE_BUSY, 0, CURLH_HEADER, -1, &header) == CURLHE_OK);
    curl_easy_cleanup(curl);
    curl_slist_free_all(fields);
    curl_global_cleanup();
    return err;
}

/* A node refuses names that it does not know as its own, since a page of another site could make a browser use them.
 * This is no browser, so then it says a name that every node has. */
enum err client_send(struct client_request *request)
{
    enum { MISDIRECTED = 421 };
    for (double began_s = cli_now_s();;) {
        bool is_busy = false;
        request->err = ask(request, NULL, &is_busy);
        if (request->status == MISDIRECTED) request->err = ask(request, "Host: localhost", &is_busy);
        if (!is_busy || !client_wait_busy(began_s)) return request->err;
    }
}

bool client_path_add(char *path, size_t size, struct bytes text)
{
    size_t used = strlen(path);
    if (used + 3 * text.size >= size) return false;
    for (size_t i = 0; i < text.size; i++) {
        uint8_t byte = text.at[i];
        bool plain = (byte >= '0' && byte <= '9') || (byte >= 'a' && byte <= 'z') ||
            (byte >= 'A' && byte <= 'Z') || byte == '-' || byte == '_';
        used += (size_t)snprintf(path + used, size - used, plain ? "%c" : "%%%02X", byte);
    }
    return true;
}

/* GET /backup. One backup is made at a time; a request that comes meanwhile waits for a while. So one whose client has
 * just gone, which is noticed when more is sent to it, is in nobody's way. */

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/text.h"
#include "modules/migration/record.h"
#include "modules/restore/downgrade.h"
#include "server/core/converter.h"
#include "server/http/internal.h"
#include "storage/archive/backup_format.h"

enum { BACKUP_TURN_MS = 10000, BUSY_RETRY_S = 30, FAILED_RETRY_S = 5 };

/* ---- for the commands of older releases ---- */

/* Commands up to 0.8.0 state only their version. */
uint32_t request_backup_format(const struct request *request)
{
    struct bytes agent = request->head->command;
    static const uint8_t by_minor[] = {2, 2, 4, 4, 4, 5, 6, 6, 7};
    struct bytes version, format, minor;
    uint64_t number;
    if (agent.size == 0) return BACKUP_FORMAT;
    (void)text_cut(&agent, ' ', &version);
    (void)text_cut(&agent, ' ', &format);
    if (text_take_prefix(&format, "backup-format/") && bytes_decimal(format, UINT32_MAX, &number))
        return (uint32_t)number;
    bool is_listed = text_take_prefix(&version, "0.") && text_cut(&version, '.', &minor) &&
        bytes_decimal(minor, sizeof by_minor - 1, &number);
    return is_listed ? by_minor[number] : BACKUP_FORMAT;
}

/* Returns the kind of cut after which the command can read the log. */
static enum backup_scope cut_scope(const struct request *request)
{
    struct bytes agent = request->head->command;
    if (agent.size == 0) return BACKUP_CUT;
    if (request_backup_format(request) < BACKUP_FORMAT_PAGES) return BACKUP_OLDER_CUT;
    for (struct bytes word; agent.size > 0;) {
        (void)text_cut(&agent, ' ', &word);
        if (bytes_is_word(word, BACKUP_READS_KEY_PATCHES)) return BACKUP_CUT;
    }
    return BACKUP_UNPATCHED_CUT;
}

struct older_backup {
    struct converter converter; /* first */
    struct downgrade_config config;
};

static void convert(struct converter *converter)
{
    struct downgrade *downgrade = downgrade_open(&((struct older_backup *)converter)->config);
    bool goes_on = downgrade != NULL;
    for (struct bytes bytes; goes_on && converter_read(converter, &bytes);)
        goes_on = downgrade_add(downgrade, bytes);
    const char *failure = downgrade != NULL ? downgrade_finish(downgrade) : "out of memory";
    if (failure != NULL && !converter->thread.stop) {
        log_warn(
            "a backup for an older version of `duramen backup` has failed", "why=\"%s\"", failure);
        snprintf(converter->failure, sizeof converter->failure, "%s", failure);
    }
    downgrade_close(downgrade);
}

static enum err start_converter(struct request *request, uint32_t format)
{
    enum {
        KEEPALIVE_MS = 200000,
        FIRST_KEEPALIVE_MS = 15000
    }; /* commands wait 300 s; 0.1.0 30 s */
    struct server *server = request->http->server;
    struct older_backup *older = calloc(1, sizeof *older);
    if (older == NULL) return ERR_NOMEM;
    struct converter *converter = request->older = &older->converter;
    converter->host = &server->op;
    converter->backup = request->backup;
    converter->convert = convert;
    older->config = (struct downgrade_config){.format = format,
        .folder = server->config.data,
        .keepalive_ms = format < BACKUP_FORMAT_STRINGS ? FIRST_KEEPALIVE_MS : KEEPALIVE_MS,
        .write = converter_write,
        .ctx = converter,
        .decode_lock = migration_decode_lock,
        .stop = &converter->thread.stop};
    return converter_start(converter, "downgrade");
}

/* ---- a full backup ---- */

static enum err read_backup(struct request *request, void *at, size_t capacity, size_t *size_out)
{
    struct bytes out;
    if (request->older == NULL) return node_backup_read(request->backup, at, capacity, size_out);
    TRY(converter_poll(request->older, &out));
    *size_out = out.size < capacity ? out.size : capacity;
    memcpy(at, out.at, *size_out);
    converter_consume(request->older, *size_out);
    return OK;
}

bool request_backup_has_news(struct request *request)
{
    return request->older != NULL ? converter_poll(request->older, &(struct bytes){0}) != ERR_AGAIN
                                  : node_backup_has_news(request->backup);
}

bool request_is_salvage(struct request *request)
{
    struct parameter consistency = {.name = "consistency"};
    return request->route != NULL && request->route->run == request_run_backup &&
        request_query(request, &consistency, 1) == OK && parameter_is(&consistency, "salvage");
}

/* False: the outcome is decided, or the request runs again. */
static bool open_backup(struct request *request)
{
    struct http *http = request->http;
    struct parameter consistency = {.name = "consistency"};
    if (request_query(request, &consistency, 1) != OK ||
        (consistency.found && !parameter_is(&consistency, "local") &&
            !parameter_is(&consistency, "salvage"))) {
        return request_fail(request, 400, "bad_query",
            "a backup takes ?consistency=local or salvage, and nothing else");
    }
    enum err err = ERR_BUSY;
    if (http->backup == NULL) {
        enum backup_scope scope = !consistency.found ? BACKUP_WHOLE
            : parameter_is(&consistency, "local")    ? BACKUP_LOCAL
                                                     : BACKUP_SALVAGE;
        err = node_backup_open(http->server->node, scope, &request->backup);
    }
    if (err == OK) {
        http->backup = request;
        http->stats->backup_running = true;
        loop_wake(http->server->loop);
        uint32_t format = request_backup_format(request);
        if (format < BACKUP_FORMAT) err = start_converter(request, format);
        if (err != OK) request->outcome = outcome_err(err);
    } else if (err != ERR_BUSY) {
        request->outcome = outcome_err(err);
    } else if (http->stopping || request_is_older(request, BACKUP_TURN_MS)) {
        request->outcome =
            outcome_busy("another backup is being made; try again when it is done", BUSY_RETRY_S);
    } else {
        request_defer(request);
    }
    return err == OK;
}

void request_run_backup(struct request *request)
{
    if (request->backup == NULL && !open_backup(request)) return;
    enum err err = node_backup_state(request->backup);
    bool converts = request->older != NULL && (err == OK || request->older->has_input);
    if (converts) err = converter_poll(request->older, &(struct bytes){0});
    if (err == ERR_AGAIN) {
        request_defer(request);
    } else if (err == OK) {
        request_stream(request,
            "Content-Disposition: attachment; filename=\"duramen.backup\"\r\n"
            "Cache-Control: no-store\r\n",
            "application/octet-stream", read_backup);
    } else if (converts) {
        request_fail(request, 409, "refused", request->older->failure);
    } else {
        bool busy = err == ERR_BUSY;
        request_fail(
            request, 503, busy ? "busy" : "no_backup", node_backup_reason(request->backup));
        request->outcome.retry_s = busy ? BUSY_RETRY_S : FAILED_RETRY_S;
    }
}

/* ---- for a continuous backup ---- */

static void answer_binary(struct request *request)
{
    request->outcome = outcome_page(request);
    request->outcome.type = "application/octet-stream";
}

/* Returns the format of the cut in request->value, if its command cannot read that; else 0. */
static uint32_t newer_format(const struct request *request)
{
    struct backup_header header;
    uint32_t format;
    ASSERT(request->value.size >= BACKUP_HEADER_SIZE);
    if (backup_header_decode(request->value.at, &header, &format) != OK) return BACKUP_FORMAT;
    return format > request_backup_format(request) ? format : 0;
}

void request_make_cut(struct request *request)
{
    struct node_backup **cut = &request->operation.cut;
    struct server *server = request->http->server;
    enum err err = *cut != NULL ? OK : node_backup_open(server->node, cut_scope(request), cut);
    connection_of(request)->ends_with_client = true; /* it may wait for a long command */
    if (err == OK) err = node_backup_read_all(*cut, &request->value);
    if (err == ERR_AGAIN || (err == ERR_BUSY && !request_is_older(request, BACKUP_TURN_MS))) {
        request_defer(request);
        return;
    }
    uint32_t newer = err == OK ? newer_format(request) : 0;
    if (err == OK && newer == 0) {
        answer_binary(request);
    } else if (err == OK) {
        request->value.size = 0;
        request_fail(request, 409, "refused",
            newer > BACKUP_FORMAT_PAGES
                ? "the cluster has stored JSON documents or Bloom filters, or has had a search "
                  "index, which this version of `duramen backup` cannot read; upgrade it"
                : "the cluster's log has strings in pages or elements of 16 MiB or more, which "
                  "this "
                  "version of `duramen backup` cannot read; upgrade it, or finish the nodes' "
                  "upgrade");
    } else {
        snprintf(request->message, sizeof request->message, "%s",
            *cut != NULL                 ? node_backup_reason(*cut)
                : err == ERR_UNSUPPORTED ? "a continuous backup needs version 0.8.0 on all nodes"
                                         : err_text(err));
        request_fail(request, 503, "no_backup", request->message);
    }
    request_end_operation(request);
}

static void take_log(struct request *request, enum err err)
{
    enum backup_scope scope = cut_scope(request);
    if (err == OK && scope != BACKUP_CUT &&
        !log_suits_older(buffer_view(&request->value), scope == BACKUP_UNPATCHED_CUT)) {
        /* the command then makes a new full backup, which converts the data or names it */
        request->value.size = 0;
        request_fail(request, 409, "log_gone", "these entries are too new for this command");
    } else if (err == OK) {
        answer_binary(request);
    } else if (err == ERR_GAP) {
        request_fail(request, 409, "log_gone", "the WAL no longer has these entries");
    } else if (err == ERR_INVALID) {
        request_fail(request, 400, "bad_body", "the body needs two indexes for each range");
    } else {
        request_fail(request, 503, "unavailable", "not every range can be reached; try again");
    }
}

static void on_log(void *ctx, enum err err)
{
    take_log(ctx, err);
    request_finish(ctx);
}

void request_read_log(struct request *request)
{
    struct server *server = request->http->server;
    struct parameter parameters[] = {{.name = "cluster"}, {.name = "bytes"}};
    uint64_t bytes = LOG_FETCH_MAX;
    if (request_query(request, parameters, 2) != OK || !parameters[0].found ||
        !parameter_number(&parameters[1], 1, LOG_FETCH_MAX, &bytes)) {
        request_fail(
            request, 400, "bad_query", "this needs ?cluster=ID, and takes bytes=N up to 2 MiB");
    } else if (!parameter_is(&parameters[0], node_cluster_id(server->node))) {
        request_fail(request, 409, "refused", "the backup is of another cluster");
    } else if (request->operation.log == NULL) {
        enum err err = log_fetch_start(&server->op, buffer_view(&request->body), bytes,
            &request->value, on_log, request, &request->operation.log);
        if (err != ERR_AGAIN) take_log(request, err);
    }
}

#define _GNU_SOURCE /* gmtime_r, mempcpy */
#include "server/security/audit.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "base/escape.h"
#include "base/hash.h"
#include "base/json_writer.h"
#include "base/rate.h"
#include "base/text.h"
#include "base/units.h"
#include "cluster/node/membership/membership.h"
#include "server/security/audit_sink.h"

/* A budget is kept as the time at which it is full again. Users and sources share a fixed number of them by a seeded
 * hash, so nobody can make the audit remember more. */

enum { SLOTS = 1024, TEXT_MAX = 4096, MINUTE_S = 60 };

struct allowance {
    uint64_t at_once, then_every_ns;
};
static const struct allowance of_user = {10000, SECOND / 100};
static const struct allowance of_source = {30, 60 * SECOND};
static const struct allowance of_strangers = {200, 10 * SECOND};

struct audit {
    struct audit_sink sink;
    uint64_t users_ns[SLOTS], sources_ns[SLOTS], strangers_ns;
    struct {
        uint64_t hash, until_ns;
    } repeated[SLOTS];
    uint64_t untold[AUDIT_CHANGE], omitted, tell_ns;
    struct node_member *members; /* as they were last seen */
    uint32_t member_count, joined;
    struct bytes cause; /* of audit_blame() */
};

static const char *const kind_names[] = {
    "login", "login-failed", "refused", "command", "change", "change", "node"};

/* ---- lines ---- */

/* Writes a member of `json`, or a logfmt field if that is NULL. */
static void put_field(
    struct buffer *line, struct json_writer *json, const char *name, struct bytes text)
{
    bool plain = text.size <= TEXT_MAX && !escape_needs_quotes(text);
    uint8_t cut[TEXT_MAX];
    if (text.size > TEXT_MAX) {
        struct bytes mark = bytes_of_text(AUDIT_CUT);
        memcpy(mempcpy(cut, text.at, TEXT_MAX - mark.size), mark.at, mark.size);
        text = bytes_of(cut, TEXT_MAX);
    }
    if (json != NULL) {
        json_put_string(json, name, text);
        return;
    }
    buffer_printf(line, "%s%s=", line->size > 0 ? " " : "", name);
    if (plain) (void)!buffer_append(line, text.at, text.size); /* line->failed */
    if (!plain) escape_quoted(line, text);
}

static void write_line(struct server *server, const struct audit_event *event)
{
    int64_t now_ms = server->io.clock.wall_ms(server->io.clock.ctx);
    char stamp[32] = "";
    struct tm day;
    if (gmtime_r(&(time_t){now_ms / 1000}, &day) != NULL)
        (void)strftime(stamp, sizeof stamp, "%Y-%m-%dT%H:%M:%S", &day);
    size_t used = strlen(stamp);
    snprintf(stamp + used, sizeof stamp - used, ".%03dZ", (int)(now_ms % 1000));
    struct buffer line = {0};
    struct json_writer writer = {.out = &line}, *json = server->config.log_json ? &writer : NULL;
    if (json != NULL) json_begin_object(json, NULL);
    put_field(&line, json, "time", bytes_of_text(stamp));
    put_field(&line, json, "event", bytes_of_text(kind_names[event->kind]));
    put_field(&line, json, "user", event->user);
    put_field(&line, json, "address", bytes_of_text(event->address != NULL ? event->address : ""));
    struct bytes cause = server->audit->cause;
    put_field(&line, json, "request", cause.size > 0 ? cause : event->request);
    put_field(&line, json, "result", event->result);
    if (json != NULL) json_end(json);
    buffer_printf(&line, "\n");
    audit_sink_put(&server->audit->sink, &line, event->kind >= AUDIT_CHANGE);
    buffer_deinit(&line);
}

static void write_own(struct server *server, const char *request, const char *result)
{
    write_line(server,
        &(struct audit_event){.kind = AUDIT_NODE,
            .request = bytes_of_text(request),
            .result = bytes_of_text(result)});
}

/* ---- budgets ---- */

static bool spend(uint64_t *full_ns, const struct allowance *allowance, uint64_t now_ns)
{
    uint64_t cost_ns = allowance->then_every_ns;
    return rate_allows(full_ns, cost_ns, allowance->at_once * cost_ns, now_ns);
}

static bool is_affordable(struct server *server, const struct audit_event *event)
{
    struct audit *audit = server->audit;
    uint64_t now_ns = server->now_ns, seed = server->io.seed + event->kind;
    if (event->kind >= AUDIT_CHANGE) return true;
    if (event->kind != AUDIT_LOGIN_FAILED)
        return spend(&audit->users_ns[hash64(seed, event->user) % SLOTS], &of_user, now_ns);
    const char *port = strrchr(event->address, ':');
    struct bytes host =
        bytes_of(event->address, port == NULL ? 0 : (size_t)(port - event->address));
    return spend(&audit->sources_ns[hash64(seed, host) % SLOTS], &of_source, now_ns) &&
        spend(&audit->strangers_ns, &of_strangers, now_ns);
}

static bool is_repeated(struct server *server, const struct audit_event *event)
{
    struct audit *audit = server->audit;
    uint64_t hash = hash64(hash64(server->io.seed, bytes_of_text(event->address)), event->user);
    size_t slot = hash % SLOTS;
    if (audit->repeated[slot].hash == hash && server->now_ns < audit->repeated[slot].until_ns)
        return true;
    audit->repeated[slot].hash = hash;
    audit->repeated[slot].until_ns = server->now_ns + MINUTE_S * SECOND;
    return false;
}

void audit_note(struct server *server, const struct audit_event *event)
{
    if (server->audit == NULL || (event->repeats && is_repeated(server, event))) return;
    if (is_affordable(server, event)) {
        write_line(server, event);
    } else {
        server->audit->untold[event->kind]++;
        server->audit->omitted++;
    }
}

void audit_blame(struct server *server, struct bytes request)
{
    if (server->audit != NULL) server->audit->cause = request;
}

static void tell_omitted(struct server *server)
{
    struct audit *audit = server->audit;
    char counts[160];
    uint64_t lost = audit_sink_take_lost(&audit->sink), *untold = audit->untold;
    uint64_t all = lost;
    for (size_t kind = 0; kind < AUDIT_CHANGE; kind++)
        all += untold[kind];
    if (all == 0) return;
    snprintf(counts, sizeof counts,
        "%llu logins, %llu failed logins, %llu refusals; %llu lines lost",
        (unsigned long long)untold[AUDIT_LOGIN], (unsigned long long)untold[AUDIT_LOGIN_FAILED],
        (unsigned long long)untold[AUDIT_REFUSED], (unsigned long long)lost);
    if (untold[AUDIT_COMMAND] > 0) {
        text_append(
            counts, sizeof counts, "; %llu commands", (unsigned long long)untold[AUDIT_COMMAND]);
    }
    if (untold[AUDIT_WRITE] > 0) {
        text_append(
            counts, sizeof counts, "; %llu writes", (unsigned long long)untold[AUDIT_WRITE]);
    }
    write_own(server, "omitted", counts);
    memset(audit->untold, 0, sizeof audit->untold);
    audit->omitted += lost;
    audit->tell_ns = server->now_ns + MINUTE_S * SECOND;
}

uint64_t audit_omitted(const struct server *server)
{
    return server->audit != NULL ? server->audit->omitted : 0;
}

/* ---- the node ---- */

static void tell_lacking(struct server *server, const char *request,
    const struct node_member *these, uint32_t count, const struct node_member *among,
    uint32_t among_count)
{
    for (const struct node_member *one = these; one < these + count; one++) {
        uint32_t at = 0;
        while (at < among_count && among[at].number != one->number)
            at++;
        if (at == among_count) write_own(server, request, one->name);
    }
}

/* Nodes join without any client. Those that are there at the start are no news. */
static void tell_members(struct server *server)
{
    struct audit *audit = server->audit;
    uint32_t count = node_members(server->node, NULL, 0), joined = node_joined(server->node);
    if (count == 0 || (count == audit->member_count && joined == audit->joined)) return;
    struct node_member *members = calloc(count, sizeof *members), *before = audit->members;
    if (members == NULL) return;
    (void)node_members(server->node, members, count);
    if (before != NULL) {
        tell_lacking(server, "member leaves", before, audit->member_count, members, count);
        tell_lacking(server, "member joins", members, count, before, audit->member_count);
    }
    free(before);
    audit->members = members;
    audit->member_count = count;
    audit->joined = joined;
}

void audit_tick(struct server *server)
{
    if (server->audit == NULL) return;
    tell_members(server);
    if (server->now_ns >= server->audit->tell_ns) tell_omitted(server);
}

enum err audit_open(struct server *server)
{
    if (server->config.audit_log == NULL) return OK;
    struct audit *audit = calloc(1, sizeof *audit);
    enum err err =
        audit == NULL ? ERR_NOMEM : audit_sink_open(&audit->sink, server->config.audit_log);
    if (err != OK) {
        free(audit);
        return err;
    }
    server->audit = audit;
    write_own(server, server->config.rescue ? "start with --rescue" : "start", release_own.version);
    tell_members(server);
    return OK;
}

bool audit_reload(struct server *server, struct buffer *said)
{
    if (server->audit == NULL) return true;
    bool opened = audit_sink_reopen(&server->audit->sink) == OK;
    if (opened) {
        buffer_printf(said, "the audit log continues in %s", server->config.audit_log);
    } else {
        buffer_printf(said,
            "%s cannot be opened (%s); the audit log continues in the file that was open",
            server->config.audit_log, strerror(errno));
    }
    write_own(server, "reload", "");
    return opened;
}

void audit_close(struct server *server)
{
    if (server->audit == NULL) return;
    tell_omitted(server);
    write_own(server, "stop", "");
    audit_sink_close(&server->audit->sink);
    free(server->audit->members);
    free(server->audit);
    server->audit = NULL;
}

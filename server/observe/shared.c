#include "server/observe/shared.h"

#include <stdlib.h>

#include "base/logger.h"
#include "base/units.h"
#include "cluster/node/level.h"
#include "exec/call/waiter.h"
#include "modules/quota/quota.h"
#include "server/observe/activity.h"
#include "server/observe/settings.h"

/* Each setting has the version of its last CONFIG SET, and the newest wins. A node sends all its settings to each live
 * member until that has confirmed them. The confirmation has the member's own, so a node that starts learns what was
 * set without it. A node that learns something tells all others, in case the origin has died.
 *
 * Settings in each RPC would be simpler, but two clients of different nodes would then see two configurations. Range 0
 * would store them, which CONFIG SET does not do, and would need a majority.
 *
 *   SETTINGS, CONFIRM  u8 word, u8 type, u64 changes of the node that asks, n * {text name, u64 version, u64 value}
 *   COUNTS             u8 word, u8 type, u64 for each enum shared_count: its growth since the sender's last COUNTS
 *   HOLD               u8 word, u8 type, u64 ns for which expired keys are kept */

enum { SETTINGS = 1, CONFIRM, COUNTS, HOLD };
enum { RESEND_MS = 100, CONFIRM_MS_MAX = 1000, HOLD_S_MAX = 60, FEW_MEMBERS = 8 };

#define FIELD(path) offsetof(struct server, path), sizeof(((struct server *)NULL)->path)

static const struct {
    const char *name;
    size_t offset, size;
} settings[] = {
    {"busy-reply-threshold", FIELD(config.busy_threshold_ms)},
    {"deadline-ms", FIELD(config.deadline_ms)},
    {"follow-clients", FIELD(config.follow_clients)},
    {"gather-limit", FIELD(config.gather_limit)},
    {"jobs-timeout", FIELD(config.jobs_timeout_s)},
    {"output-limit", FIELD(config.output_limit)},
    {"replace-after", FIELD(config.replace_after_s)},
    {"script-memory", FIELD(config.script_memory)},
    {"script-timeout", FIELD(config.script_timeout_ms)},
    {"hash-max-listpack-entries", FIELD(op.encodings.hash_entries)},
    {"hash-max-listpack-value", FIELD(op.encodings.hash_value)},
    {"list-compress-depth", FIELD(op.encodings.list_compress_depth)},
    {"list-max-listpack-size", FIELD(op.encodings.list_size)},
    {"set-max-intset-entries", FIELD(op.encodings.set_integers)},
    {"set-max-listpack-entries", FIELD(op.encodings.set_entries)},
    {"set-max-listpack-value", FIELD(op.encodings.set_value)},
    {"stream-node-max-bytes", FIELD(op.encodings.stream_bytes)},
    {"stream-node-max-entries", FIELD(op.encodings.stream_entries)},
    {"zset-max-listpack-entries", FIELD(op.encodings.zset_entries)},
    {"zset-max-listpack-value", FIELD(op.encodings.zset_value)},
};
enum { SHARED_SETTINGS = sizeof settings / sizeof *settings };

struct shared_member {
    uint64_t confirmed; /* the last of this node's changes of settings that it has */
    uint64_t hold_until_ns; /* when its CLIENT PAUSE stops holding expiry */
};

struct shared {
    uint64_t versions[SHARED_SETTINGS]; /* time in ms << 16 | member; 0: never set */
    uint64_t changes, resend_ns;
    ARRAY(struct shared_member) members; /* by number */
    struct list setters; /* clients whose CONFIG SET waits for that */
    uint64_t told[SHARED_COUNTS]; /* of this node's own counts */
    uint64_t added[SHARED_COUNTS]; /* by other members, less all before a reset */
};

static struct shared *shared_of(const struct server *server)
{
    return &MODULE_STATE(&server->op, shared_module, struct shared);
}

bool shared_has_setting(const char *name)
{
    for (size_t i = 0; i < SHARED_SETTINGS; i++) {
        if (strcmp(settings[i].name, name) == 0) return true;
    }
    return false;
}

static bool has_others(const struct server *server)
{
    return !node_alone(server->node) && node_level(server->node) >= LEVEL_ONE_REDIS;
}

static bool is_live_other(const struct node *node, uint32_t number)
{
    struct node_load load;
    return number != node_number(node) && node_member_name(node, (uint16_t)number) != NULL &&
        node_member_state(node, (uint16_t)number, &load) <= NODE_STATE_SUSPECT;
}

/* NULL: no memory. */
static struct shared_member *member_of(struct server *server, uint16_t number)
{
    struct shared *shared = shared_of(server);
    while (shared->members.count <= number && ARRAY_ROOM(&shared->members, 1))
        shared->members.at[shared->members.count++] = (struct shared_member){0};
    return number < shared->members.count ? &shared->members.at[number] : NULL;
}

/* ---- settings ---- */

static void send_settings(struct server *server, uint16_t to, uint8_t type, uint64_t changes)
{
    struct buffer body = BUFFER_ON_STACK(16 + 64 * SHARED_SETTINGS);
    codec_put_u8(&body, SHARED_WORD);
    codec_put_u8(&body, type);
    codec_put_u64(&body, changes);
    for (size_t i = 0; i < SHARED_SETTINGS; i++) {
        uint64_t value = 0; /* the low bytes come first */
        if (shared_of(server)->versions[i] == 0) continue;
        memcpy(&value, (const uint8_t *)server + settings[i].offset, settings[i].size);
        codec_put_text(&body, bytes_of_text(settings[i].name));
        codec_put_u64(&body, shared_of(server)->versions[i]);
        codec_put_u64(&body, value);
    }
    node_tell(server->node, to, buffer_view(&body), bytes_of("", 0));
}

/* The count begins at a random number, so that a confirmation for an earlier process does not match. */
static uint64_t changes_of(const struct server *server)
{
    return (server->run_id[0] | UINT64_C(1) << 63) + shared_of(server)->changes;
}

/* Returns whether a live member may lack this node's settings. With `sends`, sends them to each such member. */
static bool has_unconfirmed(struct server *server, bool sends)
{
    bool found = false;
    for (uint32_t number = 1; number <= node_joined(server->node); number++) {
        bool has_them = number < shared_of(server)->members.count &&
            shared_of(server)->members.at[number].confirmed == changes_of(server);
        if (has_them || !is_live_other(server->node, number)) continue;
        if (sends) send_settings(server, (uint16_t)number, SETTINGS, changes_of(server));
        found = true;
    }
    return found;
}

static void note_change(struct server *server)
{
    shared_of(server)->changes++;
    shared_of(server)->resend_ns = 0;
}

bool shared_note_setting(struct server *server, const void *field)
{
    /* with a version, the change would spread when the last member is upgraded */
    if (!node_alone(server->node) && !has_others(server)) return false;
    for (size_t i = 0; i < SHARED_SETTINGS; i++) {
        if (field != (const uint8_t *)server + settings[i].offset) continue;
        uint64_t *version = &shared_of(server)->versions[i];
        uint64_t now_ms = (uint64_t)node_now_ms(server->node), known_ms = *version >> 16;
        *version = (now_ms > known_ms ? now_ms : known_ms + 1) << 16 | node_number(server->node);
        note_change(server);
        return true;
    }
    return false;
}

/* As in Redis, a restart with a flag undoes CONFIG SET. Otherwise a rolling restart could never change the setting. */
static bool is_given_later(const struct server *server, const char *name, uint64_t version)
{
    const struct setting *setting = settings_find(server->config.settings, name);
    return setting != NULL && setting->asked != NULL && !setting->remembered &&
        (int64_t)(version >> 16) < server->started_wall_ms;
}

static void take_settings(struct server *server, uint16_t from, struct codec_reader *reader)
{
    while (reader->rest.size > 0) {
        struct bytes name = codec_get_text(reader);
        uint64_t version = codec_get_u64(reader), value = codec_get_u64(reader);
        size_t i = 0;
        if (reader->failed) return;
        while (i < SHARED_SETTINGS && !bytes_equal(name, bytes_of_text(settings[i].name)))
            i++;
        if (i == SHARED_SETTINGS || version <= shared_of(server)->versions[i]) continue;
        if (is_given_later(server, settings[i].name, version)) continue;
        shared_of(server)->versions[i] = version;
        note_change(server);
        uint8_t *field = (uint8_t *)server + settings[i].offset;
        if (memcmp(field, &value, settings[i].size) == 0) continue;
        memcpy(field, &value, settings[i].size);
        settings_update_copies(server);
        log_info("a setting was changed by CONFIG SET on another member", "%s=%lld member=%u",
            settings[i].name, (long long)value, from);
    }
}

/* ---- a CONFIG SET that waits ---- */

struct setter {
    struct waiter waiter;
    struct list_link link; /* in shared.setters */
};

static void setter_end(struct waiter *waiter)
{
    list_remove(&((struct setter *)waiter)->link);
}

static void setter_wake(struct waiter *waiter)
{
    struct call call = waiter_call(waiter);
    reply_ok(&call);
    waiter_finish(waiter);
}

static void wake_setters(struct server *server)
{
    LIST_EACH (&shared_of(server)->setters, struct setter, link, setter) {
        list_remove(&setter->link);
        waiter_sleep(&setter->waiter, 0, AWAITS_NOTHING);
        loop_wake(server->loop);
    }
}

void shared_reply_ok(struct call *call)
{
    static const struct waiter_kind waits = {.end = setter_end, .wake = setter_wake};
    struct server *server = call->host->ctx;
    struct setter *setter = NULL;
    if (has_others(server) && has_unconfirmed(server, true) && !call->in_exec)
        setter = waiter_new(&waits, sizeof *setter, call->host, call->client);
    shared_of(server)->resend_ns = server->now_ns + RESEND_MS * MILLISECOND;
    if (setter == NULL) {
        reply_ok(call);
        return;
    }
    list_append(&shared_of(server)->setters, &setter->link);
    waiter_sleep(&setter->waiter, server->now_ns + CONFIRM_MS_MAX * MILLISECOND, AWAITS_NOTHING);
    waiter_block(call, setter, true);
}

/* ---- expiry and eviction ---- */

static uint64_t own_count(const struct server *server, enum shared_count which)
{
    if (which == SHARED_EVICTED_KEYS) return quota_host(&server->op)->keys_evicted;
    if (which == SHARED_EXPIRED_FIELDS) return server->op.fields_expired;
    return node_expired_count(server->node) + server->op.keys_expired;
}

uint64_t shared_count(const struct server *server, enum shared_count which)
{
    return own_count(server, which) + shared_of(server)->added[which];
}

void shared_reset_counts(struct server *server)
{
    for (enum shared_count i = 0; i < SHARED_COUNTS; i++)
        shared_of(server)->added[i] = -own_count(server, i);
}

uint32_t shared_tell_others(struct server *server, struct bytes message)
{
    uint32_t told = 0;
    for (uint32_t number = 1; has_others(server) && number <= node_joined(server->node); number++) {
        if (!is_live_other(server->node, number)) continue;
        node_tell(server->node, (uint16_t)number, message, bytes_of("", 0));
        told++;
    }
    return told;
}

static void tell_counts(struct server *server)
{
    uint8_t body[2 + SHARED_COUNTS * sizeof(uint64_t)] = {SHARED_WORD, COUNTS};
    bool has_news = false;
    for (enum shared_count i = 0; i < SHARED_COUNTS; i++) {
        uint64_t more = own_count(server, i) - shared_of(server)->told[i];
        store_u64(body + 2 + i * sizeof more, more);
        shared_of(server)->told[i] += more;
        has_news |= more != 0;
    }
    if (has_news) (void)shared_tell_others(server, bytes_of(body, sizeof body));
}

/* Expiry is held until the last of the members' pauses ends. */
static void hold_expiry(struct server *server, uint16_t number, uint64_t ns)
{
    struct shared_member *member = member_of(server, number);
    uint64_t until_ns = 0;
    if (member == NULL) return;
    if (!node_alone(server->node) && ns > HOLD_S_MAX * SECOND) ns = HOLD_S_MAX * SECOND;
    member->hold_until_ns = ns == 0 ? 0 : server_clock_ns(server) + ns;
    for (size_t i = 0; i < shared_of(server)->members.count; i++) {
        member = &shared_of(server)->members.at[i];
        if (member->hold_until_ns > until_ns) until_ns = member->hold_until_ns;
    }
    node_hold_expiry(server->node, until_ns);
}

void shared_hold_expiry(struct server *server)
{
    uint64_t now_ns = server_clock_ns(server), until_ns = server->pause.until_ns;
    uint64_t ns = until_ns > now_ns ? until_ns - now_ns : 0;
    struct buffer body = BUFFER_ON_STACK(2 + sizeof ns);
    codec_put_u8(&body, SHARED_WORD);
    codec_put_u8(&body, HOLD);
    codec_put_u64(&body, ns);
    (void)shared_tell_others(server, buffer_view(&body));
    hold_expiry(server, node_number(server->node), ns);
}

/* ---- events ---- */

static void on_message(struct op_host *host, uint16_t from, struct bytes message)
{
    struct server *server = host->ctx;
    struct codec_reader reader = {.rest = bytes_skip(message, 1)};
    uint8_t type = codec_get_u8(&reader);
    if (type >= SHARED_ACTIVITY) {
        activity_receive(server, from, type, &reader);
        return;
    }
    if (type == COUNTS) {
        for (size_t i = 0; i < SHARED_COUNTS; i++)
            shared_of(server)->added[i] += codec_get_u64(&reader);
        return;
    }
    uint64_t number = codec_get_u64(&reader);
    if (type == HOLD) hold_expiry(server, from, number);
    if (reader.failed || (type != SETTINGS && type != CONFIRM)) return;
    take_settings(server, from, &reader);
    if (type == SETTINGS) {
        send_settings(server, from, CONFIRM, number);
        return;
    }
    struct shared_member *member = member_of(server, from);
    if (member != NULL) member->confirmed = number; /* else it is asked again */
    if (shared_of(server)->setters.count > 0 && !has_unconfirmed(server, false))
        wake_setters(server);
}

/* In a small cluster the counts leave in the turn that changes them, so they arrive before the command's reply. */
static void on_ending(struct op_host *host)
{
    struct server *server = host->ctx;
    if (host->stats == NULL) return; /* the host is not a server's */
    bool is_due = server->now_ns >= shared_of(server)->resend_ns;
    if (is_due || node_joined(server->node) <= FEW_MEMBERS) tell_counts(server);
    if (!is_due) return;
    shared_of(server)->resend_ns = server->now_ns + RESEND_MS * MILLISECOND;
    if (!has_others(server) || !has_unconfirmed(server, true)) wake_setters(server);
}

struct module shared_module = {.ending = on_ending,
    .message = on_message,
    .message_first = SHARED_WORD,
    .message_last = SHARED_WORD,
    .state_size = sizeof(struct shared)};

void shared_close(struct server *server)
{
    free(shared_of(server)->members.at);
}

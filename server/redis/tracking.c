#include "server/redis/tracking.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/progress.h"
#include "exec/call/mode.h"
#include "exec/dispatch/scatter.h"
#include "modules/acl/sight.h"
#include "modules/changefeed/tail.h"

/* A key is noted before its read is evaluated, wherever that is, and the node's tail (modules/changefeed/tail.h) brings
 * every change that is committed from then on. It may bring an older one: an invalidation too many is harmless, if it
 * comes behind the reply. So each waits until the reply to the read may leave, and to the write, if that is the
 * client's own. For a command that waits for keys it waits only a moment: long enough for a pop that has just been
 * served.
 *
 * A derived key, which a script or a pattern of SORT reads without naming it, is known only when the reply is there.
 * The tail may have brought a newer change of it by then. So the node remembers recent changes by the hash of their
 * key, and invalidates a derived key at once if it has changed since the command was submitted.
 *
 * Each range tells its own part of a flush. That is one invalidation: when all have, or a moment after the first. */

enum { FLUSH_NS = 200000000, POP_NS = 50000000 };
enum { KEYS_BYTES_MAX = 64 << 10, DUE_BYTES_MAX = 1 << 20, RECENT_COUNT = 4096 };

struct tracked_key {
    struct table_link by_name;
    struct list_link by_age;
    struct list reads;
    size_t size;
    uint8_t name[];
};

/* A client has read a key. */
struct read {
    struct table_link by_both;
    struct list_link of_key, of_tracker;
    struct tracked_key *key;
    struct tracker *tracker;
    uint64_t first, number; /* of the commands that did so first, and last */
    bool derived; /* some command has read it without naming it */
};

/* An invalidation that waits for the reply to a command. */
struct due {
    struct list_link link;
    uint64_t behind, count;
    size_t size;
    uint8_t keys[]; /* in RESP */
};

/* The last change of the keys whose hashes fall into one slot. Changes are numbered from 1. */
struct recent_change {
    uint64_t hash, author, number;
    uint64_t other; /* the number of the last change in this slot with another hash or author */
};

struct tracking {
    struct waiter waiter; /* for the rest of a flush */
    struct tail_reader reader;
    struct server *server;
    struct list trackers, broadcast, due;
    struct table keys, reads;
    struct list keys_by_age;
    size_t bytes; /* of keys and reads */
    uint32_t clears, clears_wanted;
    struct buffer message, key;
    uint64_t changes, missed; /* numbers: of the last change, and of the last gap in the tail */
    struct recent_change recent[RECENT_COUNT];
};

static struct tracking *tracking_of(const struct tracker *tracker)
{
    return tracker->session->server->tracking;
}

/* ---- telling ---- */

/* The replies to all commands up to this one may leave. */
static uint64_t released(struct tracker *tracker)
{
    const struct unreleased *first;
    while ((first = RING_FIRST(&tracker->unreleased)) != NULL) {
        if (node_ticket(tracker->session->server->node, first->ticket) == TICKET_WAITING)
            return first->number - 1;
        RING_DROP(&tracker->unreleased);
    }
    return tracker->answered;
}

/* No keys: all. A connection of RESP 2 can be told only as a subscriber, and only of another's keys. */
static void tell(struct tracker *tracker, uint64_t count, struct bytes keys)
{
    struct buffer *message = &tracking_of(tracker)->message;
    struct session *to = tracker->redirect != 0 ? tracker->target : tracker->session;
    bool broken = to == NULL || (to->flags & (SESSION_CLOSING | SESSION_CLOSE_AFTER)) != 0;
    if (broken && tracker->redirect != 0) tracker->flags |= TRACKER_BROKEN;
    if (broken) to = tracker->session;
    struct answer answer = {.format = resp_format(to->client.dialect), .out = message};
    if (to->client.dialect > 2) {
        answer_push(&answer, 2);
        answer_text(&answer, broken ? "tracking-redir-broken" : "invalidate");
    } else if (!broken && tracker->redirect != 0 && to->client.subscriptions > 0) {
        answer_push(&answer, 3);
        answer_text(&answer, "message");
        answer_text(&answer, "__redis__:invalidate");
    } else {
        return;
    }
    if (broken) {
        answer_integer(&answer, (int64_t)tracker->redirect);
    } else if (count == 0) {
        answer_null(&answer);
    } else {
        answer_array(&answer, count);
        answer_again(&answer, keys);
    }
    if (message->failed) {
        session_close(to); /* by which its client knows that all is invalid */
        buffer_deinit(message);
    } else {
        client_push(&to->client, buffer_view(message));
    }
    buffer_reset(message, KEYS_BYTES_MAX);
}

static void drop_due(struct tracker *tracker, struct due *due)
{
    tracker->due_bytes -= sizeof *due + due->size;
    list_remove(&due->link);
    free(due);
}

static void tell_due(struct tracker *tracker)
{
    uint64_t out = released(tracker);
    uint64_t due_ns = tracker->session->server->now_ns - tracker->due_since_ns;
    if (tracker->waiting == out + 1 && tracker->answered == out && due_ns > POP_NS) out++;
    LIST_EACH (&tracker->due, struct due, link, due) {
        if (due->behind > out) continue;
        tell(tracker, due->count, bytes_of(due->keys, due->size));
        drop_due(tracker, due);
    }
    if (tracker->all_behind != 0 && tracker->all_behind <= out) {
        tracker->all_behind = 0;
        tell(tracker, 0, (struct bytes){0});
    }
    list_remove(&tracker->in_due);
    if (tracker->due.count > 0 || tracker->all_behind != 0)
        list_append(&tracking_of(tracker)->due, &tracker->in_due);
}

static void mark_due(struct tracker *tracker)
{
    if (list_is_linked(&tracker->in_due)) return;
    tracker->due_since_ns = tracker->session->server->now_ns;
    list_append(&tracking_of(tracker)->due, &tracker->in_due);
}

static void invalidate_all(struct tracker *tracker, uint64_t behind)
{
    if (behind > tracker->all_behind) tracker->all_behind = behind;
    mark_due(tracker);
}

/* `keys` may have failed: what cannot be kept becomes an invalidation of all. */
static void invalidate(
    struct tracker *tracker, uint64_t behind, uint64_t count, const struct buffer *keys)
{
    struct bytes text = buffer_view(keys);
    if (!keys->failed && behind <= released(tracker)) {
        tell(tracker, count, text);
        return;
    }
    bool room = !keys->failed && tracker->due_bytes < DUE_BYTES_MAX;
    struct due *due = room ? malloc(sizeof *due + text.size) : NULL;
    if (due == NULL) {
        invalidate_all(tracker, behind);
        return;
    }
    *due = (struct due){.behind = behind, .count = count, .size = text.size};
    memcpy(due->keys, text.at, text.size);
    tracker->due_bytes += sizeof *due + text.size;
    list_append(&tracker->due, &due->link);
    mark_due(tracker);
}

/* Appends a key to those of an invalidation. A string has the same form in both versions of RESP. */
static void append_key(struct buffer *keys, struct bytes name)
{
    answer_bytes(&(struct answer){.format = resp_format(2), .out = keys}, name);
}

static void invalidate_key(struct tracker *tracker, uint64_t behind, struct bytes name)
{
    struct buffer *key = &tracking_of(tracker)->key;
    buffer_reset(key, SIZE_MAX);
    append_key(key, name);
    invalidate(tracker, behind, 1, key);
    if (key->failed) buffer_deinit(key);
}

void tracking_turn_end(struct server *server)
{
    struct list *due = &server->tracking->due;
    for (size_t left = due->count; left > 0; left--)
        tell_due(LIST_HEAD_OF(due, struct tracker, in_due));
}

/* ---- the table ---- */

static void note_sizes(const struct tracking *tracking)
{
    struct tracking_stats *stats = &tracking->server->tracking_stats;
    stats->clients = tracking->trackers.count;
    stats->keys = tracking->keys.count;
    stats->items = tracking->reads.count;
}

static struct tracked_key *find_key(
    struct tracking *tracking, struct bytes name, uint64_t *hash_out)
{
    *hash_out = hash64(op_hash_seed(&tracking->server->op), name);
    TABLE_EACH (&tracking->keys, *hash_out, struct tracked_key, by_name, key) {
        if (bytes_equal(bytes_of(key->name, key->size), name)) return key;
    }
    return NULL;
}

static void drop_if_unread(struct tracking *tracking, struct tracked_key *key)
{
    if (key->reads.count == 0) {
        table_remove(&tracking->keys, &key->by_name);
        list_remove(&key->by_age);
        tracking->bytes -= sizeof *key + key->size;
        free(key);
    }
    note_sizes(tracking);
}

/* Leaves its key to the caller. */
static void drop_read(struct tracking *tracking, struct read *read)
{
    table_remove(&tracking->reads, &read->by_both);
    list_remove(&read->of_key);
    list_remove(&read->of_tracker);
    tracking->bytes -= sizeof *read;
    free(read);
}

static void drop_reads(struct tracker *tracker, uint64_t upto)
{
    LIST_EACH (&tracker->reads, struct read, of_tracker, read) {
        struct tracked_key *key = read->key;
        if (read->number > upto) continue;
        drop_read(tracking_of(tracker), read);
        drop_if_unread(tracking_of(tracker), key);
    }
}

static struct tracked_key *add_key(struct tracking *tracking, struct bytes name, uint64_t hash)
{
    struct tracked_key *key = calloc(1, sizeof *key + name.size);
    if (key == NULL || !table_insert(&tracking->keys, &key->by_name, hash)) {
        free(key);
        return NULL;
    }
    key->size = name.size;
    if (name.size > 0) memcpy(key->name, name.at, name.size);
    list_append(&tracking->keys_by_age, &key->by_age);
    tracking->bytes += sizeof *key + name.size;
    return key;
}

/* NULL: no memory. */
static struct read *read_of(struct tracker *tracker, struct tracked_key *key)
{
    struct tracking *tracking = tracking_of(tracker);
    uint64_t hash =
        hash64(key->by_name.hash, bytes_of(&tracker->session->client.id, sizeof(uint64_t)));
    TABLE_EACH (&tracking->reads, hash, struct read, by_both, read) {
        if (read->key == key && read->tracker == tracker) return read;
    }
    struct read *read = calloc(1, sizeof *read);
    if (read == NULL || !table_insert(&tracking->reads, &read->by_both, hash)) {
        free(read);
        return NULL;
    }
    read->key = key;
    read->first = tracker->taken;
    read->tracker = tracker;
    list_append(&key->reads, &read->of_key);
    list_append(&tracker->reads, &read->of_tracker);
    tracking->bytes += sizeof *read;
    return read;
}

/* The command with this number reads it. False: no memory. */
static bool track(struct tracker *tracker, struct bytes name, uint64_t number, bool derived)
{
    struct tracking *tracking = tracking_of(tracker);
    uint64_t hash;
    struct tracked_key *key = find_key(tracking, name, &hash);
    if (key == NULL) key = add_key(tracking, name, hash);
    if (key == NULL) return false;
    struct read *read = read_of(tracker, key);
    if (read != NULL && read->number < number) read->number = number;
    if (read != NULL && derived) read->derived = true;
    drop_if_unread(tracking, key);
    return read != NULL;
}

static bool is_author(const struct tracker *tracker, uint64_t author)
{
    return author != 0 && author == tracker->session->client.author;
}

/* Its client may know of the key, and so may the one that is told: in this bucket, or (NULL) in some. */
static bool may_know(const struct tracker *tracker, const struct bytes *bucket, struct bytes key)
{
    return client_may_know_key(&tracker->session->client, bucket, key) &&
        (tracker->target == NULL || client_may_know_key(&tracker->target->client, bucket, key));
}

/* Who is not told of its own write stays in the table: it may have read the key again behind that. Who has lost the
 * right to the key is told that all is invalid. `change` NULL: the key is only forgotten. */
static void key_changed(
    struct tracking *tracking, struct tracked_key *key, const struct change *change)
{
    struct bytes name = bytes_of(key->name, key->size), bucket = EVERY_BUCKET;
    if (change != NULL) bucket = sight_bucket(tracking->server->node, change->bucket);
    LIST_EACH (&key->reads, struct read, of_key, read) {
        struct tracker *tracker = read->tracker;
        bool own = change != NULL && is_author(tracker, change->author);
        if (own && (tracker->flags & TRACKER_NOLOOP) != 0) continue;
        if (may_know(tracker, change != NULL ? &bucket : NULL, name)) {
            invalidate_key(tracker, own ? tracker->taken : read->number, name);
        } else if (may_know(tracker, NULL, name)) {
            continue; /* it has read a key of this name in another bucket */
        } else {
            invalidate_all(tracker, read->number);
        }
        drop_read(tracking, read);
    }
    drop_if_unread(tracking, key);
}

void tracking_trim(struct server *server)
{
    struct tracking *tracking = server->tracking;
    uint64_t most = (uint64_t)server->tracking_keys_max;
    while (tracking != NULL &&
        ((most != 0 && tracking->keys.count > most) ||
            tracking->bytes > server->pool.shares.tracking)) {
        key_changed(
            tracking, LIST_HEAD_OF(&tracking->keys_by_age, struct tracked_key, by_age), NULL);
    }
}

/* ---- changes ---- */

static void tell_prefix(struct tracker *tracker, struct tracked_prefix *prefix)
{
    if (prefix->count == 0) return;
    invalidate(tracker, prefix->behind, prefix->count, &prefix->keys);
    buffer_deinit(&prefix->keys);
    prefix->count = prefix->behind = 0;
}

static bool sees(const struct session *session, const struct change *change)
{
    if (session == NULL || client_may_all(&session->client)) return true;
    struct sight sight = sight_of(&session->client, NULL, change->bucket);
    return sight_has_key(&sight, change->key);
}

static void broadcast(struct tracker *tracker, const struct change *change)
{
    bool own = is_author(tracker, change->author);
    if ((tracker->flags & TRACKER_STARTS) != 0 || (own && (tracker->flags & TRACKER_NOLOOP) != 0))
        return;
    if (!sees(tracker->session, change) || !sees(tracker->target, change)) return;
    for (size_t i = 0; i < tracker->prefixes.count; i++) {
        struct tracked_prefix *prefix = &tracker->prefixes.at[i];
        if (!bytes_have_prefix(change->key, buffer_view(&prefix->prefix))) continue;
        uint64_t behind = own ? tracker->taken : tracker->last_read;
        if (behind > prefix->behind) prefix->behind = behind;
        append_key(&prefix->keys, change->key);
        prefix->count++;
        if (prefix->keys.size > KEYS_BYTES_MAX) tell_prefix(tracker, prefix);
    }
}

/* A read that waits long has not read yet, and stays. */
static void forget_all(struct tracker *tracker)
{
    drop_reads(tracker, tracker->last_read);
    bool waits = client_waits_long(&tracker->session->client);
    invalidate_all(tracker, waits ? tracker->last_read : tracker->taken);
}

static void flush(struct tracking *tracking)
{
    tracking->clears = tracking->clears_wanted = 0;
    LIST_EACH (&tracking->trackers, struct tracker, link, tracker) {
        if ((tracker->flags & TRACKER_STARTS) == 0) forget_all(tracker);
    }
}

static void note_clear(struct tracking *tracking, const struct change *change)
{
    struct server *server = tracking->server;
    struct range_run ranges = scatter_ranges(server->node, change->bucket);
    uint32_t count = ranges.last - ranges.first + 1u;
    if (tracking->clears++ == 0)
        waiter_sleep(&tracking->waiter, server->now_ns + FLUSH_NS, AWAITS_NOTHING);
    if (count > tracking->clears_wanted) tracking->clears_wanted = count;
}

static void note_change(struct tracking *tracking, uint64_t hash, uint64_t author)
{
    struct recent_change *last = &tracking->recent[hash % RECENT_COUNT];
    bool same = last->hash == hash && last->author == author;
    *last = (struct recent_change){.hash = hash,
        .author = author,
        .number = ++tracking->changes,
        .other = same ? last->other : last->number};
}

/* A change that the client must be told of may have come after the one with this number. */
static bool has_changed_since(const struct tracker *tracker, struct bytes name, uint64_t number)
{
    struct tracking *tracking = tracking_of(tracker);
    uint64_t hash = hash64(op_hash_seed(&tracking->server->op), name);
    const struct recent_change *last = &tracking->recent[hash % RECENT_COUNT];
    if (tracking->missed > number || last->other > number) return true;
    bool silent = (tracker->flags & TRACKER_NOLOOP) != 0 && is_author(tracker, last->author);
    return last->number > number && last->hash == hash && !silent;
}

static void on_changed(struct tail_reader *reader, struct bytes changes)
{
    struct tracking *tracking = CONTAINER_OF(reader, struct tracking, reader);
    struct change change;
    uint64_t hash;
    while (change_next(&changes, &change)) {
        if (change.kind == CHANGE_CLEAR) {
            note_clear(tracking, &change);
            continue;
        }
        struct tracked_key *key = find_key(tracking, change.key, &hash);
        note_change(tracking, hash, change.author);
        if (key != NULL) key_changed(tracking, key, &change);
        LIST_EACH (&tracking->broadcast, struct tracker, in_broadcast, tracker)
            broadcast(tracker, &change);
    }
}

static void on_moved(struct tail_reader *reader)
{
    struct tracking *tracking = CONTAINER_OF(reader, struct tracking, reader);
    LIST_EACH (&tracking->broadcast, struct tracker, in_broadcast, tracker) {
        for (size_t i = 0; i < tracker->prefixes.count; i++)
            tell_prefix(tracker, &tracker->prefixes.at[i]);
    }
    if (tracking->clears > 0 && tracking->clears >= tracking->clears_wanted) flush(tracking);
}

static void on_missed(struct tail_reader *reader)
{
    struct tracking *tracking = CONTAINER_OF(reader, struct tracking, reader);
    tracking->missed = ++tracking->changes;
    LIST_EACH (&tracking->trackers, struct tracker, link, tracker) {
        bool all = (tracker->flags & (TRACKER_BCAST | TRACKER_STARTS)) == TRACKER_BCAST;
        if (all || tracker->reads.count > 0) forget_all(tracker);
    }
}

static void on_wake(struct waiter *waiter)
{
    struct tracking *tracking = (struct tracking *)waiter;
    if (tracking->clears > 0) flush(tracking);
}

/* ---- reads ---- */

static bool wants_keys(const struct tracker *tracker)
{
    bool said = (tracker->flags & TRACKER_CACHING) != 0;
    if ((tracker->flags & TRACKER_OPTIN) != 0) return said;
    return (tracker->flags & TRACKER_OPTOUT) == 0 || !said;
}

/* In a bucket without leaders no change is ever learnt of, so what is read there is invalid at once. */
static void track_keys(
    struct tracker *tracker, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    const struct op_client *client = &tracker->session->client;
    bool unknown = !bucket_has(client->host->node, client->bucket, MODE_LEADERS);
    struct key_list keys;
    if (!wants_keys(tracker) || (!unknown && (tracker->flags & TRACKER_BCAST) != 0) ||
        command_takes_names(command, argc, argv) || !command_keys(command, argc, argv, &keys))
        return;
    for (uint32_t i = 0; i < keys.count; i++) {
        progress_count(i);
        struct bytes key = key_list_at(&keys, i);
        if (key.size > KEY_SIZE_MAX) continue;
        if (!client_may_know_key(client, NULL, key)) continue; /* it will be refused */
        if (unknown || !track(tracker, key, tracker->taken, false))
            invalidate_key(tracker, tracker->taken, key);
    }
}

static bool may_read(const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped;
    const struct command *inner = command_inner(command, argc, argv, &skipped);
    return inner != NULL && command_has(inner, COMMAND_READ | COMMAND_SCRIPT);
}

static bool keeps_caching(const struct command *command)
{
    return command != NULL &&
        (command->kind == KIND_CLIENT || command->kind == KIND_CLIENT_CACHING);
}

/* Returns whether the command reads, or one of the transaction that it runs. */
static bool track_command(
    struct tracker *tracker, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    const struct op_client *client = &tracker->session->client;
    if (!client->multi.is_open) {
        bool reads = may_read(command, argc, argv);
        if (reads) track_keys(tracker, command, argc, argv);
        return reads;
    }
    if (!command_has(command, COMMAND_EXEC)) return false;
    QUEUE_EACH (client, at) {
        /* it will run only when the reads behind it have */
        if (at->command->kind == KIND_CLIENT_CACHING && (tracker->flags & TRACKER_OPTIN) != 0)
            tracker->flags |= TRACKER_CACHING;
        if (may_read(at->command, at->argc, at->argv))
            track_keys(tracker, at->command, at->argc, at->argv);
    }
    return true;
}

/* Prepares for the derived keys of the command at hand. Returns whether it has added to tracker->deriving. */
static bool expect_derived(
    struct tracker *tracker, const struct command *command, uint32_t argc, const struct bytes *argv)
{
    uint32_t skipped;
    const struct command *inner = command_inner(command, argc, argv, &skipped);
    bool derives = tracker->session->client.multi.is_open
        ? command_has(command, COMMAND_EXEC)
        : inner != NULL && (command_has(inner, COMMAND_SCRIPT) || inner->kind == KIND_SORT);
    if (!derives || !wants_keys(tracker) || (tracker->flags & TRACKER_BCAST) != 0) return false;
    struct deriving *added = RING_ADD(&tracker->deriving);
    if (added == NULL) {
        invalidate_all(tracker, tracker->taken);
        return false;
    }
    *added = (struct deriving){.number = tracker->taken, .changes = tracking_of(tracker)->changes};
    return true;
}

/* NULL: the derived keys of the command that is answered next are not tracked. */
static const struct deriving *next_deriving(const struct tracker *tracker)
{
    const struct deriving *first = RING_FIRST(&tracker->deriving);
    return first != NULL && first->number == tracker->answered + 1 ? first : NULL;
}

void tracking_derived(struct op_client *client, struct bytes keys)
{
    struct tracker *tracker = session_of_client(client)->tracker;
    const struct deriving *command = tracker != NULL ? next_deriving(tracker) : NULL;
    struct codec_reader reader = {.rest = keys};
    if (command == NULL) return;
    bool all_invalid = keys.size == 0;
    while (reader.rest.size > 0 && !all_invalid) {
        struct bytes name = codec_get_text(&reader);
        if (reader.failed || !may_know(tracker, NULL, name)) {
            all_invalid = true;
        } else if (has_changed_since(tracker, name, command->changes) ||
            !track(tracker, name, command->number, true)) {
            invalidate_key(tracker, command->number, name);
        }
    }
    if (all_invalid) invalidate_all(tracker, command->number);
    tracking_trim(tracker->session->server);
}

bool tracking_submit(struct session *session, uint32_t argc, const struct bytes *argv, size_t size)
{
    struct op_client *client = &session->client;
    struct tracker *tracker = session->tracker;
    const struct command *command = command_resolve(argc, argv, NULL);
    bool queues = client->multi.is_open;
    /* not earlier: a transaction that another node runs ends when it is answered */
    if (!queues && tracker->caching != tracker->taken) tracker->flags &= ~(uint32_t)TRACKER_CACHING;
    tracker->taken++;
    bool reads = command != NULL && track_command(tracker, command, argc, argv);
    bool derives = command != NULL && expect_derived(tracker, command, argc, argv);
    /* an old copy may lack a change that the tail has brought already */
    bool forgoes = reads && !queues && client->takes_stale;
    if (forgoes) client->takes_stale = false;
    bool done = op_submit(client, argc, argv, size);
    if (forgoes) client->takes_stale = true;
    tracker = session->tracker; /* it may have been turned off, and on again */
    if (tracker == NULL) return done;
    if (!done) {
        tracker->taken--;
        if (derives && tracker->deriving.count > 0) tracker->deriving.count--;
        return false;
    }
    if (reads && !client_waits_long(client)) tracker->last_read = tracker->taken;
    if (!queues && keeps_caching(command)) tracker->caching = tracker->taken;
    tracking_trim(session->server);
    return true;
}

/* Takes back the keys that only this command has declared. They are among the newest. */
static void untrack(struct tracker *tracker, uint64_t number)
{
    struct read *read = CONTAINER_OR_NULL(tracker->reads.last, struct read, of_tracker);
    while (read != NULL && read->first >= number) {
        struct read *before = CONTAINER_OR_NULL(read->of_tracker.previous, struct read, of_tracker);
        struct tracked_key *key = read->key;
        if (read->first == number && read->number == number && !read->derived) {
            drop_read(tracking_of(tracker), read);
            drop_if_unread(tracking_of(tracker), key);
        }
        read = before;
    }
}

void tracking_answered(struct session *session, ticket_t ticket)
{
    struct tracker *tracker = session->tracker;
    if (next_deriving(tracker) != NULL) RING_DROP(&tracker->deriving);
    tracker->answered++;
    if (session->client.read_nothing) untrack(tracker, tracker->answered);
    session->client.read_nothing = false;
    if (ticket == 0) return;
    (void)released(tracker);
    struct unreleased *added = RING_ADD(&tracker->unreleased);
    if (added == NULL) {
        session_close(session);
        return;
    }
    *added = (struct unreleased){.number = tracker->answered, .ticket = ticket};
}

void tracking_waits(struct session *session)
{
    session->tracker->waiting = session->tracker->taken;
}

void tracking_ran(struct server *server, const struct call *call)
{
    const struct command *command = call->command;
    if (call->answer.error != ANSWER_SOUND) return;
    /* a flush of nothing is not logged */
    if (command_has(command, COMMAND_KEYSPACE) && command_has(command, COMMAND_WRITE) &&
        node_txn_effects(call->node) == call->effects_before)
        flush(server->tracking);
}

/* ---- trackers ---- */

static void close_unused(struct server *server)
{
    struct tracking *tracking = server->tracking;
    note_sizes(tracking);
    if (tracking->trackers.count > 0) return;
    ASSERT(tracking->bytes == 0);
    waiter_end(&tracking->waiter);
    tail_leave(&tracking->reader);
    table_deinit(&tracking->keys);
    table_deinit(&tracking->reads);
    buffer_deinit(&tracking->message);
    buffer_deinit(&tracking->key);
    free(tracking);
    server->tracking = NULL;
}

static bool open_tracking(struct server *server)
{
    static const struct waiter_kind waits = {.wake = on_wake};
    struct tracking *tracking = malloc(sizeof *tracking);
    if (tracking == NULL) return false;
    *tracking = (struct tracking){.server = server,
        .reader = {.changed = on_changed, .missed = on_missed, .moved = on_moved}};
    if (!tail_join(&server->op, &tracking->reader)) {
        free(tracking);
        return false;
    }
    waiter_add(&tracking->waiter, &waits, &server->op, NULL);
    server->tracking = tracking;
    return true;
}

struct tracker *tracking_start(struct session *session, bool reads_unseen)
{
    struct server *server = session->server;
    if (session->tracker != NULL) return session->tracker;
    if (server->tracking == NULL && !open_tracking(server)) return NULL;
    struct tracker *tracker = malloc(sizeof *tracker);
    if (tracker != NULL) {
        /* what was answered before may still wait, but it was not tracked */
        *tracker = (struct tracker){.session = session, .taken = 1, .last_read = 1};
        list_append(&server->tracking->trackers, &tracker->link);
        session->tracker = tracker;
        session->client.author = 1 + op_random(&server->op, UINT64_MAX - 1);
        if (reads_unseen) invalidate_all(tracker, tracker->taken);
    }
    close_unused(server);
    return tracker;
}

bool tracking_add_prefix(struct tracker *tracker, struct bytes prefix)
{
    struct tracked_prefix added = {0};
    if (!ARRAY_ROOM(&tracker->prefixes, 1) ||
        buffer_append(&added.prefix, prefix.at, prefix.size) != OK)
        return false;
    tracker->prefixes.at[tracker->prefixes.count++] = added;
    tracker->session->server->tracking_stats.prefixes++;
    if (!list_is_linked(&tracker->in_broadcast))
        list_append(&tracking_of(tracker)->broadcast, &tracker->in_broadcast);
    return true;
}

/* broadcast() skips keys that the user may not read, so the client must drop the copies that it has of them. */
static void on_review(struct waiter *waiter, const struct acl_user *before)
{
    struct tracker *tracker = ((struct tracker_review *)waiter)->tracker;
    bool kept = true;
    for (size_t i = 0; kept && i < tracker->prefixes.count; i++) {
        struct acl_scope scope = {.prefix = buffer_view(&tracker->prefixes.at[i].prefix)};
        kept = acl_reads_all_of(waiter->client->user->acl, before, &scope);
    }
    if (!kept && (tracker->flags & TRACKER_STARTS) == 0) forget_all(tracker);
}

/* The redirect target has closed, or is being replaced. */
static void on_target_end(struct waiter *waiter)
{
    ((struct tracker_review *)waiter)->tracker->target = NULL;
}

static void keep_checking(struct tracker *tracker, struct tracker_review *review,
    const struct waiter_kind *kind, struct session *session)
{
    waiter_end(&review->waiter);
    review->tracker = tracker;
    if (session != NULL) waiter_add(&review->waiter, kind, &session->server->op, &session->client);
}

void tracking_set_target(struct tracker *tracker, struct session *target)
{
    static const struct waiter_kind of_client = {.review = on_review};
    static const struct waiter_kind of_target = {.end = on_target_end, .review = on_review};
    struct session *other = target == tracker->session ? NULL : target;
    keep_checking(tracker, &tracker->of_client, &of_client, tracker->session);
    keep_checking(tracker, &tracker->of_target, &of_target, other);
    tracker->target = target; /* last: ending the old target's waiter clears it */
}

void tracking_stop(struct session *session)
{
    struct tracker *tracker = session->tracker;
    if (tracker == NULL) return;
    waiter_end(&tracker->of_client.waiter);
    waiter_end(&tracker->of_target.waiter);
    drop_reads(tracker, UINT64_MAX);
    LIST_EACH (&tracker->due, struct due, link, due)
        drop_due(tracker, due);
    for (size_t i = 0; i < tracker->prefixes.count; i++) {
        buffer_deinit(&tracker->prefixes.at[i].prefix);
        buffer_deinit(&tracker->prefixes.at[i].keys);
    }
    session->server->tracking_stats.prefixes -= tracker->prefixes.count;
    list_remove(&tracker->link);
    list_remove(&tracker->in_broadcast);
    list_remove(&tracker->in_due);
    free(tracker->prefixes.at);
    free(tracker->unreleased.at);
    free(tracker->deriving.at);
    free(tracker);
    session->tracker = NULL;
    session->client.author = 0;
    session->client.read_nothing = false;
    close_unused(session->server);
}

#include "modules/directory/own.h"

#include <stdlib.h>

#include "base/check.h"

/* Which right a command needs, and whether it may run. */

/* ---- epochs that a client has ---- */

/* Epochs come from the clock, so two objects may have the same. */
struct client_epoch {
    struct client_epoch *next;
    uint64_t object; /* own_object_hash() */
    uint64_t epoch;
    bool lost; /* as the client has been told */
};

static const struct client_epoch *find_epoch(
    const struct op_client *client, const struct own_object *object)
{
    uint64_t hash = client->epochs == NULL ? 0 : own_object_hash(object);
    const struct client_epoch *at = client->epochs;
    while (at != NULL && at->object != hash)
        at = at->next;
    ASSERT_IF(at != NULL, at->epoch != 0);
    return at;
}

uint64_t own_epoch_of(const struct op_client *client, const struct own_object *object)
{
    const struct client_epoch *known = find_epoch(client, object);
    return known == NULL ? 0 : known->epoch;
}

/* A reply has said that the epoch is fenced. The client's writes go on using it, and so are refused, because they may
 * have been sent before that reply. Its reads run without an epoch. */
static void note_loss(struct op_client *client, uint64_t object, uint64_t epoch)
{
    for (struct client_epoch *at = client->epochs; at != NULL; at = at->next)
        at->lost = at->lost || (at->object == object && at->epoch == epoch);
}

/* Also forgets the oldest of too many. */
void own_forget(struct op_client *client, uint64_t object, uint64_t epoch)
{
    enum { REMEMBERED = 256 }; /* who has more gives the epochs of the oldest with FENCE */
    uint32_t kept = 0;
    for (struct client_epoch **at = &client->epochs; *at != NULL;) {
        struct client_epoch *known = *at;
        bool is_meant = known->object == object && (epoch == 0 || known->epoch == epoch);
        if (!is_meant && ++kept < REMEMBERED) {
            at = &known->next;
            continue;
        }
        *at = known->next;
        free(known);
    }
}

void own_forget_all(struct op_client *client)
{
    while (client->epochs != NULL) {
        struct client_epoch *next = client->epochs->next;
        free(client->epochs);
        client->epochs = next;
    }
}

void own_remember(struct op_client *client, uint64_t object, uint64_t epoch)
{
    own_forget(client, object, 0);
    struct client_epoch *added = epoch == 0 ? NULL : malloc(sizeof *added);
    if (added == NULL) return;
    *added = (struct client_epoch){.next = client->epochs, .object = object, .epoch = epoch};
    client->epochs = added;
    client->leases = mode_directory.leases;
}

/* ---- what a command uses ---- */

static struct own_object object_of(const struct key_lease *lease)
{
    return (struct own_object){.bucket = lease->bucket, .tag = lease->tag};
}

/* Adds the command's keys to the lease, which starts zeroed. */
static enum answer_error use_keys(const struct command *command, uint32_t argc,
    const struct bytes *argv, uint16_t bucket, struct key_lease *lease, const char **text_out)
{
    struct key_list keys;
    if (command_has(command, COMMAND_WRAPS)) {
        int64_t epoch;
        if (command->kind != KIND_FENCE) {
            *text_out = "DURAMEN.ONCE cannot be used in a directory bucket";
            return ANSWER_NOT_IN_MODE;
        }
        if (!bytes_integer(argv[1], &epoch) || epoch < 1) {
            *text_out = "the fence is an epoch, a number that OWN has given";
            return ANSWER_WRONG;
        }
        lease->epoch = (uint64_t)epoch;
    }
    uint32_t skipped;
    const struct command *inner = command_inner(command, argc, argv, &skipped);
    if (inner != NULL && command_has(inner, COMMAND_IN_MULTI) && command_has(inner, COMMAND_KEYS)) {
        *text_out =
            "WATCH is not needed in a directory bucket, where only a key's owner can change it";
        return ANSWER_NOT_IN_MODE;
    }
    if (!command_keys(command, argc, argv, &keys)) {
        *text_out = "a directory bucket takes only commands that name their keys";
        return ANSWER_NOT_IN_MODE;
    }
    for (uint32_t i = 0; i < keys.count; i++) {
        struct own_object object;
        struct bytes key = key_list_at(&keys, i);
        if (key.size > KEY_SIZE_SHORT) {
            *text_out = KEY_NOT_OWNED_TEXT;
            return ANSWER_BAD_KEY;
        }
        if (!own_object_of(bucket, key, &object)) {
            *text_out = "in a directory bucket a hash tag must be at the beginning of the key";
            return ANSWER_BAD_KEY;
        }
        bool same = lease->tag.at == NULL ||
            (lease->bucket == bucket && bytes_equal(lease->tag, object.tag));
        if (!same) {
            *text_out = "keys that are used together in a directory bucket must share a hash tag";
            return ANSWER_SEVERAL_RANGES;
        }
        lease->bucket = bucket;
        lease->tag = object.tag;
    }
    return ANSWER_SOUND;
}

static enum answer_error lease_find(
    const struct call *call, struct key_lease *lease_out, const char **text_out)
{
    *lease_out = (struct key_lease){0};
    return use_keys(call->command, call->argc, call->argv, call->bucket, lease_out, text_out);
}

static enum answer_error lease_find_for_exec(
    const struct op_client *client, struct key_lease *lease_out, const char **text_out)
{
    ASSERT(client->multi.is_open && client->multi.first != NULL);
    *lease_out = (struct key_lease){0};
    if (client->watched != NULL) {
        *text_out =
            "NOTINMODE WATCH is not for directory buckets, where only a key's owner can change it";
        return ANSWER_DISCARDED;
    }
    QUEUE_EACH (client, queued) {
        if (!command_is_of_keys(queued->command)) continue;
        enum answer_error error = use_keys(
            queued->command, queued->argc, queued->argv, queued->bucket, lease_out, text_out);
        if (error != ANSWER_SOUND) return error;
    }
    return ANSWER_SOUND;
}

/* ---- whether it may run ---- */

enum answer_error own_state_error(enum own_state state, const char **text_out)
{
    switch (state) {
    case OWN_HERE:
        return ANSWER_SOUND;
    case OWN_AWAY:
    case OWN_NEW:
        *text_out = "another client holds the lease on this key, or it cannot be reached; nothing "
                    "was changed (OWN.INFO says more)";
        return ANSWER_OWNED;
    case OWN_FENCED:
        *text_out = FENCED_TEXT;
        return ANSWER_FENCED;
    case OWN_UNREADABLE:
        break;
    }
    *text_out = "the stored lease on this key is damaged";
    return ANSWER_DAMAGED;
}

static enum answer_error lease_route(struct call *call, uint16_t *home_out, const char **text_out)
{
    struct op_client *client = call->client;
    struct own *own = op_own(call->host);
    struct key_lease lease;
    bool exec = command_has(call->command, COMMAND_EXEC);
    bool writes = command_has(call->command, COMMAND_WRITE);
    ASSERT(call->place == 0);
    *home_out = 0;
    *text_out = "out of memory";
    if (own == NULL) return ANSWER_FAILED;
    enum answer_error error =
        exec ? lease_find_for_exec(client, &lease, text_out) : lease_find(call, &lease, text_out);
    if (error != ANSWER_SOUND) return error;
    struct own_object object = object_of(&lease);
    const struct client_epoch *held = lease.epoch != 0 ? NULL : find_epoch(client, &object);
    if (held != NULL && (writes || !held->lost)) lease.epoch = held->epoch;
    uint16_t range =
        lease.epoch != 0 ? own_epoch_range(call->node, lease.epoch) : own_vertex_of(own, &object);
    if (range == 0) return own_state_error(OWN_FENCED, text_out);
    call->range = range;
    enum node_view view = writes || client->awaits_own ? NODE_PENDING : NODE_COMMITTED;
    enum own_state state = node_serves(call->node, range)
        ? own_look(own, view, range, &object, lease.epoch)
        : OWN_AWAY;
    if (state == OWN_AWAY || state == OWN_NEW) {
        uint16_t home = node_range_of(call->node, NODE_SPREAD, lease.tag);
        if (state == OWN_NEW && !exec && home != range) *home_out = home;
        call->epoch = lease.epoch;
        if (call->epoch != 0) call->lease_hash = own_object_hash(&object);
        return ANSWER_SOUND;
    }
    if (state == OWN_HERE) {
        call->mode = BUCKET_DIRECTORY;
        call->place = range;
    }
    if (state == OWN_FENCED) note_loss(client, own_object_hash(&object), lease.epoch);
    return own_state_error(state, text_out);
}

static enum answer_error lease_acquire(struct op_host *host, const struct key_lease *lease,
    struct node_execution *execution, const char **text_out)
{
    struct own *own = op_own(host);
    struct own_object object = object_of(lease);
    uint16_t range = execution->range;
    if (own == NULL) return ANSWER_AGAIN;
    enum own_state state = own_look(own, NODE_PENDING, range, &object, lease->epoch);
    ASSERT_IF(lease->epoch != 0, state != OWN_NEW);
    if ((state == OWN_AWAY || state == OWN_NEW) && !execution->late) {
        enum err err = own_want(own, range, &object);
        if (err == ERR_AGAIN) return ANSWER_AGAIN;
        if (err != OK && err != ERR_CORRUPT) return command_refusal(err, text_out);
        state = err != OK ? OWN_UNREADABLE : own_look(own, NODE_PENDING, range, &object, 0);
        if (state == OWN_AWAY || state == OWN_NEW) {
            execution->awaits = own_awaits(range, &object);
            return ANSWER_AGAIN;
        }
    }
    return own_state_error(state, text_out);
}

enum answer_error own_check_fence(const struct call *call, const char **text_out)
{
    struct key_lease lease;
    enum answer_error error = lease_find(call, &lease, text_out);
    if (error != ANSWER_SOUND) return error;
    struct own_object object = object_of(&lease);
    return own_state_error(
        own_look(op_own(call->host), NODE_PENDING, call->place, &object, lease.epoch), text_out);
}

static void lease_release(struct op_host *host, const struct key_lease *lease, uint16_t range)
{
    struct own_object object = object_of(lease);
    ASSERT(lease->bucket >= NODE_BUCKETS_NUMBERED);
    own_used(own_of(host), range, &object);
}

static bool lease_exists(struct op_host *host, const struct key_lease *lease)
{
    struct own_object object = object_of(lease);
    return op_own(host) == NULL || own_is_known(own_of(host), &object);
}

/* ---- writing keys ---- */

/* Notes a put at the vertex `place`. ERR_TOO_LARGE, ERR_FULL: the value could not travel with the right, because of its
 * size, or because too many keys share their hash tag. */
static enum err own_puts(struct op_host *host, uint16_t place, uint16_t bucket, struct bytes key,
    size_t size, int64_t expires_ms)
{
    struct own_object object;
    bool shared = own_object_of(bucket, key, &object) && !bytes_equal(object.tag, key);
    if (size > (shared ? OWN_SHARED_VALUE_MAX : OWN_VALUE_MAX)) return ERR_TOO_LARGE;
    if (shared) TRY(own_note_key(own_of(host), place, &object, key));
    return expires_ms == 0 ? OK : own_note_end(own_of(host), place, &object, expires_ms);
}

static uint8_t *put_owned(struct call *call, struct bytes key, const struct value *value)
{
    enum err err =
        own_puts(call->host, call->place, call->bucket, key, value->bytes.size, value->expires_ms);
    if (err == OK) return call_put_in_range(call, key, value);
    call->abort = true;
    if (err == ERR_FULL) {
        answer_error(&call->answer, ANSWER_TOO_MANY_KEYS,
            "no more than %d keys of a directory bucket can share a hash tag", (int)OWN_KEYS_MAX);
    } else if (err == ERR_TOO_LARGE) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "string exceeds maximum allowed size (%d bytes in a directory bucket, "
            "64 KiB with a hash tag)",
            (int)OWN_VALUE_MAX);
    } else {
        call_refuse_no_room(call, err);
    }
    return NULL;
}

static bool delete_owned(struct call *call, struct bytes key)
{
    struct own_object object;
    (void)own_object_of(call->bucket, key, &object);
    if (!call_delete_in_range(call, key)) return false;
    if (own_note_end(op_own(call->host), call->place, &object, 0) == OK) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

/* ---- the row of the mode ---- */

static const struct mode_leases leases = {
    .find = lease_find,
    .route = lease_route,
    .acquire = lease_acquire,
    .release = lease_release,
    .exists = lease_exists,
    .fenced = note_loss,
    .close_client = own_forget_all,
};

const struct mode mode_directory = {
    .id = BUCKET_DIRECTORY,
    .features = MODE_LEADERS | MODE_COLLECTIONS | MODE_LEASES,
    .key_max = KEY_SIZE_SHORT,
    .put = put_owned,
    .remove = delete_owned,
    .store = &mode_raft_store,
    .leases = &leases,
};

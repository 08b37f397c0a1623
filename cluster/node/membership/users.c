#include "cluster/node/membership/users.h"

#include "base/codec.h"
#include "cluster/node/membership/membership_internal.h"

/* In META_BUCKET:
 *
 *   user/NAME   modules/acl/user_record.h
 *   users       u64 version | u32 how many there are | u32 bytes of their names and records
 *
 * The second, the ledger, is written with every change. So a version stands for one state of all users, deletions
 * included, wherever that has come from: entries, a snapshot or a copy. What comes with an older one, as when an
 * emptied replica is filled again, is not passed on: no right that was taken comes back for a moment. */

enum {
    PREFIX_SIZE = sizeof META_USER_PREFIX - 1,
    LEDGER_SIZE = 16,
    CHANGES_BYTES_MAX = 1 << 20, /* beyond that, all are read again */
};

#define SPEAKS_NS UINT64_C(500000000)

struct ledger {
    uint64_t version;
    uint32_t count, bytes;
};

static bool is_user(struct bytes key)
{
    return bytes_have_prefix(key, bytes_of(META_USER_PREFIX, PREFIX_SIZE));
}

static enum err ledger_read(struct node *node, enum node_view view, struct ledger *ledger_out)
{
    struct value value;
    enum err err =
        node_get_in(node, view, META_RANGE, META_BUCKET, bytes_of_text(META_USERS_KEY), &value);
    *ledger_out = (struct ledger){0};
    if (err != OK) return err == ERR_NOT_FOUND ? OK : err;
    if (value.bytes.size != LEDGER_SIZE) return ERR_CORRUPT;
    struct codec_reader in = {.rest = value.bytes};
    ledger_out->version = codec_get_u64(&in);
    ledger_out->count = codec_get_u32(&in);
    ledger_out->bytes = codec_get_u32(&in);
    return OK;
}

bool users_exist(struct node *node)
{
    struct ledger ledger;
    return ledger_read(node, NODE_COMMITTED, &ledger) != OK || ledger.count > 0;
}

/* ---- what comes ---- */

/* One that cannot be read is newer than any that can: nothing is known from then on. */
static uint64_t version_in(struct bytes ledger)
{
    return ledger.size == LEDGER_SIZE ? load_u64(ledger.at) : UINT64_MAX;
}

/* 0: they change no user. */
static uint64_t version_after(struct bytes effects)
{
    uint64_t version = 0;
    struct effect effect;
    while (effect_next(&effects, &effect) == OK) {
        if (effect.bucket == META_BUCKET && effect.kind == EFFECT_PUT &&
            bytes_equal(effect.key, bytes_of_text(META_USERS_KEY)))
            version = version_in(effect.value);
    }
    return version;
}

static void note_whole(struct node_users *users, uint64_t version, bool in_copy)
{
    if (version < users->version) return;
    if (version > users->version) users->follows = false;
    users->version = version;
    users->in_copy = in_copy;
}

void users_loaded(struct node *node, struct bytes key, struct bytes value)
{
    if (bytes_equal(key, bytes_of_text(META_USERS_KEY)))
        note_whole(&node->users, version_in(value), false);
}

void users_copied(struct node *node, struct bytes effects)
{
    note_whole(&node->users, version_after(effects), true);
}

void users_applied(struct node *node, struct bytes effects)
{
    struct node_users *users = &node->users;
    uint64_t version = version_after(effects);
    if (version <= users->version) return;
    users->version = version;
    users->in_copy = false;
    users->follows = users->follows && version != UINT64_MAX &&
        users->changes.size + effects.size <= CHANGES_BYTES_MAX &&
        buffer_append(&users->changes, effects.at, effects.size) == OK;
}

/* ---- what this node knows ---- */

bool node_may_have_users(const struct node *node)
{
    return !node_knows_level(node) || node_level(node) >= LEVEL_USERS ||
        node->membership.prepared >= LEVEL_USERS;
}

uint64_t node_users_version(const struct node *node)
{
    return node->users.version;
}

struct reading {
    enum err (*each)(void *ctx, struct bytes name, const struct bytes *record);
    void *ctx;
    enum err err;
};

static enum err read_effects(struct bytes effects, const struct reading *reading)
{
    struct effect effect;
    enum err err;
    while ((err = effect_next(&effects, &effect)) == OK) {
        if (effect.bucket != META_BUCKET || !is_user(effect.key)) continue;
        TRY(reading->each(reading->ctx, bytes_skip(effect.key, PREFIX_SIZE),
            effect.kind == EFFECT_PUT ? &effect.value : NULL));
    }
    return err == ERR_NOT_FOUND ? OK : err;
}

static bool read_stored(void *ctx, struct bytes stored_key, const struct value *value)
{
    struct reading *reading = ctx;
    struct bytes key = bytes_skip(stored_key, sizeof(uint16_t));
    if (load_u16_be(stored_key.at) != META_BUCKET) return false;
    if (is_user(key))
        reading->err = reading->each(reading->ctx, bytes_skip(key, PREFIX_SIZE), &value->bytes);
    return reading->err == OK;
}

static enum err read_all(struct node *node, struct reading *reading)
{
    const struct group *meta = node->host.groups[META_RANGE];
    struct bytes copy = buffer_view(&node->membership.copy);
    struct ledger ledger;
    if (node->users.version == 0) return OK;
    if (node->users.version == UINT64_MAX) return ERR_CORRUPT;
    if (node->users.in_copy) {
        return copy.size == 0 ? ERR_AGAIN
                              : read_effects(bytes_skip(copy, sizeof(uint64_t)), reading);
    }
    if (meta == NULL || !group_readable(meta)) return ERR_AGAIN;
    TRY(ledger_read(node, NODE_COMMITTED, &ledger));
    if (ledger.version != node->users.version) return ERR_AGAIN;
    TRY(engine_scan(node->host.engine, META_RANGE, bytes_of(NULL, 0), false, read_stored, reading));
    return reading->err;
}

enum err node_users_take(struct node *node,
    enum err (*each)(void *ctx, struct bytes name, const struct bytes *record), void *ctx,
    bool *all_out)
{
    struct node_users *users = &node->users;
    struct reading reading = {.each = each, .ctx = ctx};
    *all_out = !users->follows;
    enum err err =
        *all_out ? read_all(node, &reading) : read_effects(buffer_view(&users->changes), &reading);
    users->follows = err == OK;
    buffer_deinit(&users->changes);
    return err;
}

static bool logs_a_change(const struct group *meta)
{
    for (uint64_t index = meta->applied + 1; index <= meta->raft.last; index++) {
        const struct entry *entry = entries_get(&meta->entries, index);
        if (entry == NULL) return true;
        struct bytes data = bytes_of(entry->data, entry->size);
        if (entry->kind == ENTRY_EFFECTS && data.size > sizeof(uint64_t) &&
            version_after(bytes_skip(data, sizeof(uint64_t))) >
                node_users_version(node_of(meta->host)))
            return true;
    }
    return false;
}

enum node_users_trust node_users_trust(const struct node *node)
{
    const struct group *meta = node->host.groups[META_RANGE];
    uint64_t heard_ns;
    if (meta != NULL && logs_a_change(meta)) return NODE_USERS_UNKNOWN;
    if (node->membership.alone) return NODE_USERS_CURRENT;
    if (members_by_number(&node->membership.table, node->config.number) == NULL)
        return NODE_USERS_UNKNOWN;
    /* A saved copy may lack a change that this node has confirmed to others. A node with a replica uses its copy only
     * if the copy is newer, and the replica alone would be enough. */
    bool has_replica = meta != NULL && meta->raft.config.voter_count > 0 &&
        membership_informed(node, node->config.number);
    if (node->users.in_copy && table_copy_is_unconfirmed(node) && !has_replica)
        return NODE_USERS_UNKNOWN;
    return node_next_in_reach(node, 0, &heard_ns) != 0 ? NODE_USERS_ASKABLE : NODE_USERS_LAST_KNOWN;
}

uint16_t node_next_in_reach(const struct node *node, uint16_t after, uint64_t *heard_ns_out)
{
    for (const struct peer *peer; (peer = peer_after(node, after)) != NULL; after = peer->number) {
        bool lives = peer->up && swim_state(&node->membership.swim, peer->number) <= SWIM_SUSPECT;
        bool speaks = peer->heard_ns != 0 && node->host.now_ns - peer->heard_ns < SPEAKS_NS;
        if (!peer->addressed || (!lives && !speaks)) continue;
        *heard_ns_out = peer->heard_ns;
        return peer->number;
    }
    return 0;
}

/* ---- the leader ---- */

static struct bytes user_key(uint8_t at[PREFIX_SIZE + USER_NAME_MAX], struct bytes name)
{
    ASSERT(name.size <= USER_NAME_MAX);
    memcpy(at, META_USER_PREFIX, PREFIX_SIZE);
    if (name.size > 0) memcpy(at + PREFIX_SIZE, name.at, name.size);
    return bytes_of(at, PREFIX_SIZE + name.size);
}

enum err node_user_read(struct node *node, struct bytes name, struct bytes *record_out)
{
    uint8_t at[PREFIX_SIZE + USER_NAME_MAX];
    struct value value;
    if (name.size > USER_NAME_MAX) return ERR_NOT_FOUND;
    TRY(node_get_in(node, NODE_PENDING, META_RANGE, META_BUCKET, user_key(at, name), &value));
    *record_out = value.bytes;
    return OK;
}

enum err node_users_proposed(struct node *node, uint64_t *version_out)
{
    struct ledger ledger;
    TRY(ledger_read(node, NODE_PENDING, &ledger));
    *version_out = ledger.version;
    return OK;
}

enum err node_user_write(struct node *node, struct bytes name, const struct bytes *record)
{
    uint8_t key[PREFIX_SIZE + USER_NAME_MAX];
    struct ledger ledger;
    struct bytes before;
    ASSERT(node_level(node) >= LEVEL_USERS);
    TRY(ledger_read(node, NODE_PENDING, &ledger));
    enum err found = node_user_read(node, name, &before);
    if (found != OK && found != ERR_NOT_FOUND) return found;
    uint64_t count = (uint64_t)ledger.count + (record != NULL) - (found == OK);
    uint64_t bytes = ledger.bytes + (record != NULL ? name.size + record->size : 0) -
        (found == OK ? name.size + before.size : 0);
    if (count > USERS_MAX || bytes > USERS_BYTES_MAX) return ERR_FULL;
    struct buffer out = BUFFER_ON_STACK(LEDGER_SIZE);
    codec_put_u64(&out, ledger.version + 1);
    codec_put_u32(&out, (uint32_t)count);
    codec_put_u32(&out, (uint32_t)bytes);
    bool room = record == NULL ? node_delete_in(node, META_RANGE, META_BUCKET, user_key(key, name))
                               : node_put_value(node, META_RANGE, META_BUCKET, user_key(key, name),
                                     &(struct value){.bytes = *record});
    room = room &&
        node_put_value(node, META_RANGE, META_BUCKET, bytes_of_text(META_USERS_KEY),
            &(struct value){.bytes = buffer_view(&out)});
    return room ? OK : ERR_NOMEM;
}

void node_users_seal(struct node *node)
{
    txn_seal(node, META_RANGE);
}

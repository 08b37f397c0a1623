#include "exec/call/watch.h"

#include <stdlib.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/progress.h"
#include "cluster/node/backup/past.h"
#include "exec/call/module.h"
#include "exec/call/slices.h"

/* WATCH remembers the version of each key (the index of the entry that wrote it). EXEC compares with what it would
 * read itself, the pending view. Nothing else runs in between, so equal versions mean that nobody wrote the key
 * since WATCH. An absent key has no version, and to be absent again is not to be unchanged: the client may have read
 * it in between. So absent keys (and those that had expired) are entered in a table, and every put marks those of
 * its key.
 *
 * A long list of keys that a client lets go of is freed a slice in each turn. Until then its entries stay in the
 * tables, where they match nothing, for the client's next list has another number. Each new watch frees one of them
 * too, so they never take more memory than clients were allowed before. */

enum { REMOTE_WATCHES = 32768, REMOTE_KEY_BYTES = 16 << 20 };

struct watch {
    struct watched_key base; /* the client links these */
    struct table_link absent; /* in watches.absent, if `entered` */
    struct table_link known; /* in watches.known, unless it is for another node */
    uint64_t list; /* the number of its client's list */
    struct watch *next_abandoned; /* at the front of an abandoned list: that of the next */
    uint64_t term; /* of an absent key's range */
    uint32_t generation; /* of its bucket's id, for a client of this node */
    bool entered;
    bool touched;
};

struct watches {
    struct table absent; /* keys that had no version, by bucket and key */
    struct table known; /* all that clients watch, by list, bucket and key */
    uint64_t lists; /* so many were begun */
    uint64_t clients; /* that watch keys now */
    uint32_t counts[NODE_BUCKETS_MAX]; /* of those in `known`, by bucket */
    struct watch *abandoned;
    /* For clients of other nodes, by token. The oldest make room for new ones, and are WATCH_LOST then. */
    struct watch *remote;
    uint64_t remote_next; /* the last token */
    uint64_t remote_dropped; /* the last token that has made room */
    size_t remote_bytes; /* of their keys */
};

/* NULL: there are none yet, or the host is closed. */
#define WATCHES(host) MODULE_STATE(host, watch_module, struct watches *)

static struct watches *watches_of(struct op_host *host)
{
    if (WATCHES(host) == NULL) WATCHES(host) = calloc(1, sizeof *WATCHES(host));
    return WATCHES(host);
}

static void free_abandoned(struct watches *watches, uint32_t most);

static void watches_close(struct op_host *host)
{
    struct watches *watches = WATCHES(host);
    if (watches == NULL) return;
    free_abandoned(watches, UINT32_MAX);
    for (uint32_t i = 0; watches->remote != NULL && i < REMOTE_WATCHES; i++) {
        buffer_deinit(&watches->remote[i].base.key);
    }
    free(watches->remote);
    table_deinit(&watches->absent);
    table_deinit(&watches->known);
    free(watches);
    WATCHES(host) = NULL;
}

static uint64_t watch_hash(struct op_host *host, uint16_t bucket, struct bytes key)
{
    return hash64(op_hash_seed(host) + bucket, key);
}

static bool watch_is(const struct watch *watch, uint16_t bucket, struct bytes key)
{
    return watch->base.bucket == bucket && bytes_equal(buffer_view(&watch->base.key), key);
}

uint64_t watch_version(struct node *node, uint16_t bucket, struct bytes key)
{
    struct value value;
    if (node_bucket_access(node, bucket) != NODE_ACCESS_OPEN) return UINT64_MAX;
    enum err err = node_get(node, NODE_PENDING, bucket, key, &value);
    ASSERT_IF(err == OK, value.version != 0);
    if (err == OK) return value.version;
    return err == ERR_NOT_FOUND ? 0 : UINT64_MAX;
}

struct watch_point watch_point_now(
    struct node *node, uint16_t bucket, struct bytes key, uint64_t version)
{
    const struct bucket_settings *settings = node_bucket_settings(node, bucket);
    if (version == UINT64_MAX || settings == NULL || settings->mode != BUCKET_LEADER)
        return (struct watch_point){0};
    uint16_t range = node_range_of(node, bucket, key);
    uint64_t applied = node_applied(node, range);
    uint64_t written = version == 0 ? 0 : version - settings->layout.version_base;
    return (struct watch_point){
        (written > applied ? written : applied) + 1, settings->layout.switched, range};
}

/* ---- absent keys ---- */

/* Returns the key's range with the term in which this node leads it: in another one, or in another layout, the key
 * may have been written elsewhere. */
static uint64_t term_of(struct node *node, uint16_t bucket, struct bytes key)
{
    uint16_t range = node_range_of(node, bucket, key);
    return (node_term(node, range) << 16 | range) ^
        (uint64_t)node_bucket_switched(node, bucket) << 44;
}

static bool watch_enter(struct op_host *host, struct watch *watch)
{
    struct bytes key = buffer_view(&watch->base.key);
    ASSERT(!watch->entered && !watch->touched && watch->base.version == 0);
    watch->term = term_of(host->node, watch->base.bucket, key);
    watch->entered = table_insert(
        &WATCHES(host)->absent, &watch->absent, watch_hash(host, watch->base.bucket, key));
    return watch->entered;
}

static void watch_leave(struct watches *watches, struct watch *watch)
{
    if (watch->entered) table_remove(&watches->absent, &watch->absent);
    watch->entered = false;
}

bool watch_touch(struct op_host *host, uint16_t bucket, struct bytes key)
{
    if (WATCHES(host) == NULL || WATCHES(host)->absent.count == 0) return false;
    uint64_t hash = watch_hash(host, bucket, key);
    bool is_watched = false;
    TABLE_EACH (&WATCHES(host)->absent, hash, struct watch, absent, watch) {
        ASSERT(watch->entered);
        if (watch_is(watch, bucket, key)) is_watched = watch->touched = true;
    }
    return is_watched;
}

/* ---- for this node's clients ---- */

static struct watch *watch_of(struct watched_key *key)
{
    return CONTAINER_OR_NULL(key, struct watch, base);
}

/* `watches` NULL: the host is closed. */
static void watch_free(struct watches *watches, struct watch *watch)
{
    if (watches != NULL) {
        watch_leave(watches, watch);
        table_remove(&watches->known, &watch->known);
        watches->counts[watch->base.bucket]--;
    }
    buffer_deinit(&watch->base.key);
    free(watch);
}

static void free_abandoned(struct watches *watches, uint32_t most)
{
    for (; most > 0 && watches->abandoned != NULL; most--) {
        struct watch *watch = watches->abandoned, *next = watch_of(watch->base.next);
        if (next != NULL) next->next_abandoned = watch->next_abandoned;
        watches->abandoned = next != NULL ? next : watch->next_abandoned;
        watch_free(watches, watch);
    }
}

static void watches_turn(struct op_host *host)
{
    if (WATCHES(host) == NULL) return;
    free_abandoned(WATCHES(host), SLICE_ARGUMENTS);
    if (WATCHES(host)->abandoned != NULL) host->wake(host->ctx);
}

/* Counts at once, not at the end of the command: a single one may bring a million keys. */
static void count_watch(struct op_client *client, const struct watch *watch, bool more)
{
    uint64_t bytes = sizeof *watch + watch->base.key.capacity;
    if (!more) bytes = 0 - bytes;
    client->watched_bytes += bytes;
    if (client->door != NULL && client->door->keeps != NULL) client->door->keeps(client, bytes);
}

/* NULL: no memory, or (*known_out) the client watches the key already. */
static struct watch *watch_new(struct op_client *client, struct bytes key, bool *known_out)
{
    struct watches *watches = watches_of(client->host);
    *known_out = false;
    if (watches == NULL || client_is_greedy(client, client->watched_bytes)) return NULL;
    free_abandoned(watches, 1);
    uint64_t list = client->watched == NULL ? ++watches->lists : watch_of(client->watched)->list;
    /* without the client's share all who watch one key would be in one chain */
    uint64_t hash =
        watch_hash(client->host, client->bucket, key) + list * UINT64_C(0x9e3779b97f4a7c15);
    TABLE_EACH (&watches->known, hash, struct watch, known, other) {
        *known_out = other->list == list && watch_is(other, client->bucket, key);
        if (*known_out) return NULL;
    }
    struct watch *watch = calloc(1, sizeof *watch);
    if (watch == NULL) return NULL;
    if (buffer_append(&watch->base.key, key.at, key.size) != OK ||
        !table_insert(&watches->known, &watch->known, hash)) {
        buffer_deinit(&watch->base.key);
        free(watch);
        return NULL;
    }
    watch->list = list;
    watch->generation = client->generation;
    watch->base.bucket = client->bucket;
    watches->counts[client->bucket]++;
    watches->clients += client->watched == NULL;
    watch->base.next = client->watched;
    client->watched = &watch->base;
    count_watch(client, watch, true);
    return watch;
}

static bool watch_key(struct op_client *client, struct bytes key)
{
    bool known;
    struct watch *watch = watch_new(client, key, &known);
    if (watch == NULL) return known;
    watch->base.version = watch_version(client->host->node, client->bucket, key);
    watch->base.point =
        watch_point_now(client->host->node, client->bucket, key, watch->base.version);
    return watch->base.version != 0 || watch_enter(client->host, watch);
}

bool watch_keys(
    struct op_client *client, uint32_t count, const struct bytes *keys, uint32_t *watched)
{
    for (uint32_t i = 0; i < count; i++) {
        const struct watched_key *newest = client->watched;
        bool done = watch_key(client, keys[i]);
        *watched += client->watched != newest;
        if (!done) return false;
    }
    return true;
}

struct watched_key *watch_remote(struct op_client *client, struct bytes key, bool *failed_out)
{
    bool known;
    struct watch *watch = watch_new(client, key, &known);
    *failed_out = watch == NULL && !known;
    return watch == NULL ? NULL : &watch->base;
}

void watch_forget(struct op_client *client, uint32_t newest)
{
    for (; newest > 0 && client->watched != NULL; newest--) {
        struct watch *watch = watch_of(client->watched);
        client->watched = watch->base.next;
        if (client->watched == NULL && WATCHES(client->host) != NULL)
            WATCHES(client->host)->clients--;
        count_watch(client, watch, false);
        watch_free(WATCHES(client->host), watch);
    }
}

void watch_forget_all(struct op_client *client)
{
    struct op_host *host = client->host;
    client->refused_watch = 0;
    if (client->watched == NULL) return;
    watch_forget(client, WATCHES(host) != NULL ? SLICE_ARGUMENTS : UINT32_MAX);
    struct watch *rest = watch_of(client->watched);
    if (rest == NULL) return;
    ASSERT(WATCHES(host) != NULL);
    rest->next_abandoned = WATCHES(host)->abandoned;
    WATCHES(host)->abandoned = rest;
    WATCHES(host)->clients--;
    client->watched = NULL;
    if (client->door != NULL && client->door->keeps != NULL)
        client->door->keeps(client, 0 - client->watched_bytes);
    client->watched_bytes = 0;
    host->wake(host->ctx);
}

void watch_spoil(struct op_client *client)
{
    ASSERT(client->watched != NULL);
    client->watched->version = UINT64_MAX - 1; /* no entry has it, and no damaged value */
    client->watched->point.index = 0;
}

bool watched_bucket_is_gone(const struct op_client *client)
{
    for (struct watched_key *key = client->watched; key != NULL; key = key->next) {
        if (node_bucket_state(client->host->node, key->bucket, watch_of(key)->generation) ==
            NODE_BUCKET_GONE)
            return true;
    }
    return false;
}

struct watch_counts watch_counts(const struct op_host *host)
{
    if (WATCHES(host) == NULL) return (struct watch_counts){0};
    return (struct watch_counts){WATCHES(host)->clients, WATCHES(host)->known.count};
}

void watch_add_buckets(const struct op_host *host, struct bucket_set *set)
{
    for (uint16_t id = 0; WATCHES(host) != NULL && id < (uint16_t)NODE_BUCKETS_MAX; id++) {
        if (WATCHES(host)->counts[id] > 0) bucket_set_add(set, id);
    }
}

/* The key was absent, but was watched elsewhere or in another term. */
static bool is_unobserved(struct node *node, const struct watch *watch)
{
    const struct watched_key *key = &watch->base;
    return key->version == 0 &&
        (!watch->entered || watch->term != term_of(node, key->bucket, buffer_view(&key->key)));
}

bool watched_are_lost(const struct op_client *client)
{
    struct node *node = client->host->node;
    for (struct watched_key *key = client->watched; key != NULL; key = key->next) {
        if (key->point.index == 0) return false;
        if (watch_has_moved(node, key) || is_unobserved(node, watch_of(key))) return true;
    }
    return false;
}

bool watched_changed(const struct op_client *client)
{
    struct node *node = client->host->node;
    for (const struct watched_key *key = client->watched; key != NULL; key = key->next) {
        const struct watch *watch = CONTAINER_OF(key, struct watch, base);
        progress_count(host_scratch(client->host)->items++);
        if (watch_version(node, key->bucket, buffer_view(&key->key)) != key->version ||
            watch->touched || is_unobserved(node, watch))
            return true;
    }
    return false;
}

void watched_restore(struct op_client *client)
{
    for (struct watched_key *key = client->watched; key != NULL; key = key->next)
        watch_of(key)->touched = false;
}

/* ---- for clients of other nodes ---- */

static void drop_oldest_remote(struct watches *watches)
{
    struct watch *watch = &watches->remote[++watches->remote_dropped % REMOTE_WATCHES];
    ASSERT(watches->remote_dropped < watches->remote_next);
    watches->remote_bytes -= watch->base.key.size;
    watch_leave(watches, watch);
    buffer_deinit(&watch->base.key);
    *watch = (struct watch){0};
}

uint64_t watch_absent(struct op_host *host, uint16_t bucket, struct bytes key)
{
    struct watches *watches = watches_of(host);
    if (watches == NULL) return 0;
    if (watches->remote == NULL) {
        watches->remote = calloc(REMOTE_WATCHES, sizeof *watches->remote);
        if (watches->remote == NULL) return 0;
        /* tokens are of this life of the process only */
        watches->remote_next = watches->remote_dropped = op_random(host, UINT64_MAX >> 1);
    }
    uint64_t token = ++watches->remote_next;
    while (token - watches->remote_dropped > REMOTE_WATCHES ||
        watches->remote_bytes + key.size > REMOTE_KEY_BYTES)
        drop_oldest_remote(watches);
    struct watch *watch = &watches->remote[token % REMOTE_WATCHES];
    watch->base.bucket = bucket;
    if (buffer_append(&watch->base.key, key.at, key.size) != OK) return 0;
    watches->remote_bytes += key.size;
    if (!watch_enter(host, watch)) return 0;
    watch->base.token = token;
    return token;
}

enum watch_state watch_check_absent(
    struct op_host *host, uint64_t token, uint16_t bucket, struct bytes key)
{
    if (token == 0 || WATCHES(host) == NULL || WATCHES(host)->remote == NULL) return WATCH_LOST;
    const struct watch *watch = &WATCHES(host)->remote[token % REMOTE_WATCHES];
    ASSERT_IF(watch->base.token == token, watch->entered);
    if (watch->base.token != token || !watch_is(watch, bucket, key)) return WATCH_LOST;
    if (watch->touched) return WATCH_CHANGED;
    return is_unobserved(host->node, watch) ? WATCH_LOST : WATCH_SAME;
}

void watch_restore(struct op_host *host, uint64_t token)
{
    struct watch *watch = &WATCHES(host)->remote[token % REMOTE_WATCHES];
    ASSERT(watch->base.token == token);
    watch->touched = false;
}

struct module watch_module = {.turn = watches_turn, .close = watches_close};

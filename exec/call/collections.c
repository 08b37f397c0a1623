#include "exec/call/collections.h"

#include "base/check.h"
#include "cluster/node/backup/whole_values.h"
#include "cluster/node/chore.h"
#include "cluster/node/level.h"
#include "exec/call/build.h"
#include "exec/call/busy.h"
#include "exec/call/hooks.h"
#include "exec/call/leaf_hints.h"
#include "exec/call/mode.h"
#include "exec/call/part_store.h"
#include "types/collection/paged_string.h"

/* What a call has opened lives in the memory of its work, and ends with it. */

struct opened {
    struct part_store parts;
    struct collection *collection;
    struct value old; /* as in call_rewrite() */
    int64_t expires_ms; /* of the key */
    bool replaces; /* the key loses what it has, even if nothing takes its place */
    bool is_new; /* the key was absent */
    bool had_expiries; /* of fields, when a write opened it */
    bool moved; /* its value is stored already, under a new name */
    struct opened *next;
};

struct call_collections {
    struct work *work;
    struct opened *first, **end;
    bool may_build; /* the command can run in slices */
};

static bool on_work(void *call)
{
    return call_goes_on(call);
}

static struct work_limits limits_of(struct call *call, bool may_build)
{
    size_t memory = call->host->work_memory;
    return (struct work_limits){.steps = may_build ? WORK_STEPS_MAX : CALL_STEPS_MAX,
        .bytes = memory == 0 || (may_build && memory > WORK_BYTES_MAX) ? WORK_BYTES_MAX : memory,
        .string_size =
            node_level(call->node) >= LEVEL_LARGE ? STRING_SIZE_MAX : COLLECTION_STRING_SHORT,
        .goes_on = on_work,
        .ctx = call};
}

struct work_limits call_work_limits(struct call *call)
{
    return limits_of(call, false);
}

static void set_limits(struct call *call)
{
    struct work_limits limits =
        limits_of(call, call->collections->may_build && !build_is_skipped(call));
    work_set_limits(call->collections->work, &limits);
}

struct work *call_work(struct call *call)
{
    if (call->collections != NULL) return call->collections->work;
    struct work *work = work_begin(call_expiry_ms(call), &host_scratch(call->host)->spare_work);
    if (work == NULL) {
        reply_no_memory(call);
        return NULL;
    }
    struct call_collections *all = work_take(work, sizeof *all);
    ASSERT(all != NULL); /* it is the first */
    *all = (struct call_collections){.work = work, .end = &all->first};
    call->collections = all;
    set_limits(call);
    return work;
}

/* ---- opening ---- */

static bool has_collections(struct call *call)
{
    if (call_has(call, MODE_COLLECTIONS)) return true;
    return answer_error(&call->answer, ANSWER_NOT_IN_MODE,
        "hashes, lists, sorted sets and streams need a bucket of mode leader or directory; so do "
        "JSON documents, Bloom filters and sets, except that mode gossip has SADD, "
        "SREM, SCARD, SISMEMBER and SMEMBERS");
}

static bool allows_expiring_fields(struct call *call)
{
    if (!has_collections(call)) return false;
    if (call_has(call, MODE_PAGES)) return true;
    return answer_error(
        &call->answer, ANSWER_NOT_IN_MODE, "fields expire only in buckets of mode leader");
}

static struct opened *open_value(struct call *call, struct bytes key, const struct value *value)
{
    struct work *work = has_collections(call) ? call_work(call) : NULL;
    struct opened *opened = work == NULL ? NULL : work_take(work, sizeof *opened);
    if (opened == NULL) return NULL;
    *opened = (struct opened){
        .parts = part_store_of(call->host, call->view, call_range_of(call, key), call->bucket, key),
        .expires_ms = value->expires_ms,
        .is_new = value->bytes.size == 0,
    };
    opened->parts.waiter = call;
    leaf_hints_attach(&opened->parts);
    /* parts would not travel with the right to the key */
    if (!call_has(call, MODE_PAGES)) opened->parts.store.new_id = NULL;
    /* stale members of a scratch value would be logged */
    if (value->flags == (TYPE_ZSET | VALUE_LARGE) && value->bytes.size >= VALUE_ID_SIZE &&
        node_txn_has_made(call->node, opened->parts.range, value->bytes.at))
        opened->parts.store.cut_steps = 0;
    opened->collection = collection_open(work, &opened->parts.store, value);
    if (opened->collection == NULL) return NULL;
    *call->collections->end = opened;
    call->collections->end = &opened->next;
    return opened;
}

struct collection *call_open_value(struct call *call, struct bytes key, const struct value *value)
{
    struct opened *opened = open_value(call, key, value);
    if (opened == NULL) return NULL;
    opened->old = *value;
    /* a hash whose last field has expired is gone, and so is the expiry of its key */
    if (opened->expires_ms != 0 && !collection_exists(opened->collection)) opened->expires_ms = 0;
    opened->had_expiries = command_has(call->command, COMMAND_WRITE) &&
        collection_next_expiry(opened->collection) != 0;
    return opened->collection;
}

struct collection *call_still_open(const struct call *call, struct value *value_out)
{
    if (!call->in_series || call->collections == NULL || call->collections->first == NULL)
        return NULL;
    const struct opened *opened = call->collections->first;
    *value_out = (struct value){.expires_ms = opened->expires_ms, .version = opened->old.version};
    return opened->collection;
}

struct collection *call_open_among(struct call *call, struct bytes key, uint32_t types)
{
    struct value value;
    struct collection *left_open = call_still_open(call, &value);
    if (left_open != NULL) return left_open;
    if (!has_collections(call)) return NULL;
    enum err found = (types == 1u << TYPE_HASH ? call_get_stored : call_get_any)(call, key, &value);
    if (found == ERR_REPLIED) return NULL;
    if (found == ERR_NOT_FOUND)
        value = (struct value){.flags = (uint8_t)(31 - __builtin_clz(types))};
    if ((types >> value_type(value.flags) & 1) != 0) return call_open_value(call, key, &value);
    reply_wrong_type(call);
    return NULL;
}

struct collection *call_open(struct call *call, struct bytes key, uint8_t type)
{
    return call_open_among(call, key, 1u << type);
}

struct collection *call_create(
    struct call *call, struct bytes key, uint8_t type, int64_t expires_ms)
{
    struct opened *opened =
        open_value(call, key, &(struct value){.flags = type, .expires_ms = expires_ms});
    if (opened == NULL) return NULL;
    opened->replaces = true;
    return opened->collection;
}

static struct opened **link_to(struct call *call, const struct collection *collection)
{
    struct opened **link = &call->collections->first;
    while ((*link)->collection != collection)
        link = &(*link)->next;
    return link;
}

void call_discard(struct call *call, const struct collection *collection)
{
    struct opened **link = link_to(call, collection);
    if (work_saw_expired(call->collections->work))
        node_note_expired(call->node, (*link)->parts.range, node_now_ms(call->node));
    *link = (*link)->next;
    if (*link == NULL) call->collections->end = link;
}

void call_expire(struct call *call, const struct collection *collection, int64_t expires_ms)
{
    struct opened *opened = *link_to(call, collection);
    opened->expires_ms = expires_ms;
    opened->replaces = true;
}

void call_notify_changed(
    struct call *call, const struct collection *collection, uint32_t class, const char *event)
{
    if ((call->host->notifies & class) != 0 && collection_is_changed(collection))
        call_notify(call, class, event, (*link_to(call, collection))->parts.key);
}

/* ---- whole keys ---- */

bool call_put_whole(struct call *call, struct bytes key, const struct value *value)
{
    if (chore_may_follow(value->flags)) {
        struct opened *opened = open_value(call, key, value); /* store() sets its chore */
        if (opened == NULL) return false;
        opened->moved = true;
        if (call->host->notifies != 0 && value_type(value->flags) == TYPE_HASH)
            (void)exec_hooks.notify_hash(call, key);
    }
    return call_put_value(call, key, value);
}

static bool put_built(
    struct call *call, const struct build *build, struct bytes key, int64_t expires_ms)
{
    struct value value;
    if (!build_take(build, &value)) {
        call_refuse_no_room(call, ERR_TOO_LARGE);
        return false;
    }
    value.expires_ms = expires_ms;
    return value.bytes.size > 0 ? call_put_whole(call, key, &value)
                                : call_create(call, key, TYPE_SET, 0) != NULL;
}

/* The parts of a large value are more than a command copies by itself. */
static bool is_long_copy(
    struct call *call, uint16_t bucket, struct bytes key, const struct value *value)
{
    enum { STEPS_PER_BYTE = 4 };
    struct part_store parts =
        part_store_of(call->host, call->view, node_range_of(call->node, bucket, key), bucket, key);
    struct work *work = work_begin(node_now_ms(call->node), &host_scratch(call->host)->spare_work);
    if (work == NULL) return false;
    struct bytes left = collection_copy_parts(work, &parts.store, value->bytes.at, NULL, NULL,
        collection_roots(work, value), direct_steps(call->host) / STEPS_PER_BYTE);
    bool is_long = left.size > 0 && work_error(work) == OK;
    work_end(work, &host_scratch(call->host)->spare_work);
    return is_long;
}

/* Frees the sources. True: the call is aborted, and will run again. */
static bool begin_build(struct call *call, struct build_request request, struct buffer *sources)
{
    bool begun = call_has(call, MODE_PAGES) && build_begin(call, request, sources);
    buffer_deinit(sources);
    if (begun) call_retry(call, RETRY_BUILD);
    return begun;
}

/* Copies the parts of a large value byte for byte, as a build would, and stores its header with a new id. */
static bool copy_parts(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to)
{
    enum { PIECE_BYTES = 256 << 10, BYTES_PER_STEP = 8 };
    ASSERT((value->flags & VALUE_LARGE) != 0);
    struct part_store source = part_store_of(
        call->host, call->view, node_range_of(call->node, from_bucket, from), from_bucket, from);
    struct part_store target = part_store_of(
        call->host, call->view, node_range_of(call->node, call->bucket, to), call->bucket, to);
    struct work *work = call_work(call);
    if (work == NULL) return false;
    struct bytes left = collection_roots(work, value);
    uint8_t *header = work_take(work, value->bytes.size);
    if (work_error(work) != OK) return false;
    memcpy(header, value->bytes.at, value->bytes.size);
    target.store.new_id(&target.store, header);
    while (left.size > 0) {
        size_t before = target.written;
        left = collection_copy_parts(
            work, &source.store, value->bytes.at, &target.store, header, left, PIECE_BYTES);
        if (!work_spend(work, (target.written - before) / BYTES_PER_STEP)) return false;
    }
    struct value copy = *value;
    copy.bytes.at = header;
    return call_has_room(call, target.written) && call_put_whole(call, to, &copy);
}

bool call_copy(struct call *call, uint16_t from_bucket, struct bytes from,
    const struct value *value, struct bytes to)
{
    if (!call_has(call, MODE_COLLECTIONS)) return call_put_value(call, to, value);
    if ((value->flags & VALUE_LARGE) == 0) return call_put_whole(call, to, value);
    const struct bytes names[] = {to, from, bytes_of(&from_bucket, sizeof from_bucket)};
    const struct build_request request = {.argc = 3, .argv = names};
    const struct build *build = build_find(call, request);
    if (build != NULL) return put_built(call, build, to, value->expires_ms);
    if (is_long_copy(call, from_bucket, from, value)) {
        struct buffer sources = {0};
        if (call_work(call) == NULL) return false;
        build_add_source(&sources, from_bucket, from);
        if (begin_build(call, request, &sources)) return false;
    }
    return copy_parts(call, from_bucket, from, value, to);
}

bool call_move(struct call *call, struct bytes from, const struct value *value, struct bytes to)
{
    bool large = (value->flags & VALUE_LARGE) != 0;
    if (large &&
        node_slot_of(call->node, call->bucket, from) != node_slot_of(call->node, call->bucket, to))
        return call_copy(call, call->bucket, from, value, to) && call_delete(call, from);
    if (!call_put_whole(call, to, value)) return false;
    if (!large) return call_delete(call, from);
    if (node_forget_in(call->node, call_range_of(call, from), call->bucket, from)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

/* ---- builds ---- */

static struct build_request request_of(const struct call *call)
{
    return (struct build_request){call->command, call->argc, call->argv};
}

void *call_build(struct call *call)
{
    if (work_error(call->collections->work) != OK) return NULL;
    /* a tentative read gives up where its build would begin */
    struct build *build = tentative_read.is_running ? NULL : build_find(call, request_of(call));
    const struct opened *source = call->collections->first;
    call->collections->may_build = build == NULL && source != NULL && call_has(call, MODE_PAGES) &&
        (tentative_read.is_running ||
            (node_serves(call->node, source->parts.range) &&
                build_may_begin(call, request_of(call))));
    set_limits(call);
    return build == NULL ? NULL : build_state(build);
}

/* The sources are the collections that the command has opened and not created. */
static bool begin_own_build(struct call *call)
{
    struct buffer sources = {0};
    call->collections->may_build = false;
    set_limits(call);
    if (tentative_read_gives_up()) return true;
    for (const struct opened *opened = call->collections->first; opened != NULL;
        opened = opened->next) {
        if (!opened->replaces) build_add_source(&sources, opened->parts.bucket, opened->parts.key);
    }
    return begin_build(call, request_of(call), &sources);
}

bool call_build_if_long(struct call *call, uint64_t steps)
{
    return steps > direct_steps(call->host) && call->collections->may_build &&
        work_error(call->collections->work) == OK && begin_own_build(call);
}

void call_store_build(struct call *call, struct bytes key, const struct collection *old)
{
    const struct build *build = build_find(call, request_of(call));
    ASSERT(build != NULL && call->build == NULL);
    (void)put_built(call, build, key, old == NULL ? 0 : (*link_to(call, old))->expires_ms);
}

/* ---- closing ---- */

bool call_has_failed(const struct call *call)
{
    return call->answer.error != ANSWER_SOUND ||
        (call->collections != NULL && work_error(call->collections->work) != OK);
}

bool call_may_stay_open(const struct call *call, const struct command *next)
{
    const struct call_collections *all = call->collections;
    /* one that has become empty loses its key, and with it the expiry */
    if (all == NULL || all->first == NULL || !collection_exists(all->first->collection))
        return false;
    const struct opened *opened = all->first;
    /* WATCH and changefeeds would miss a key that comes and goes within one transaction */
    if (opened->is_new && next != call->command) return false;
    /* a changefeed gets each write of a string that it has the values of */
    return collection_type(opened->collection) != TYPE_STRING ||
        !collection_is_changed(opened->collection) ||
        paged_string_size(opened->collection) > VALUE_SIZE_MAX ||
        !node_is_watched(call->node, opened->parts.range, call->bucket, opened->parts.key);
}

void call_refuse_work(struct call *call, enum err err)
{
    if (err == ERR_FULL) {
        call->client->limit = LIMIT_CLIENT_MEMORY;
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "the command is over the limit of %zu bytes of memory, or would take minutes: raise "
            "client-memory, or give it fewer elements at a time; nothing was changed",
            limits_of(call, false).bytes);
    } else if (err == ERR_TOO_LARGE) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "a member, field, element or entry exceeds maximum allowed size (%zu bytes)",
            limits_of(call, false).string_size);
    } else if (err == ERR_UNSUPPORTED) {
        answer_error(&call->answer, ANSWER_TOO_LARGE,
            "a collection in a directory bucket can have up to %d elements and %d bytes",
            (int)COLLECTION_PLAIN_COUNT, (int)COLLECTION_PLAIN_BYTES);
    } else if (err == ERR_AGAIN) {
        call_refuse_no_room(call, ERR_TOO_LARGE);
    } else if (err == ERR_BUSY && call->client->disk_read != 0) {
        call_retry(call, RETRY_DISK); /* the command runs again after the read */
    } else if (err == ERR_NOMEM) {
        reply_no_memory(call);
    } else {
        reply_unreadable(call, err);
    }
}

enum err call_admit_written(const struct call *call, size_t written)
{
    enum { ASKED_FOR = 16 << 10 };
    return written <= ASKED_FOR ? OK : command_admit(call->node, call->command, written);
}

bool call_has_room(struct call *call, size_t written)
{
    enum err err = call_admit_written(call, written);
    if (err != OK) call_refuse_no_room(call, err);
    return err == OK;
}

static bool remove_key(struct call *call, struct bytes key)
{
    struct value value;
    if (call_look(call, key, &value) == ERR_NOT_FOUND) return true;
    if (call->host->notifies != 0) exec_hooks.notify_emptied(call, key);
    return call_delete(call, key);
}

/* A write may replace expired fields before their chore runs. The others go now too, or the chore would report them
 * a second time. */
static void report_expired_fields(struct call *call, struct opened *opened)
{
    enum { REMOVED_MAX = 128 };
    struct collection *hash = opened->collection;
    if (collection_type(hash) == TYPE_HASH && collection_exists(hash) &&
        exec_hooks.notify_hash(call, opened->parts.key))
        call->host->fields_expired += collection_expire(hash, REMOVED_MAX);
}

/* False: the work has ended, or an error is answered. */
static bool store(struct call *call, struct opened *opened)
{
    struct part_store *parts = &opened->parts;
    struct value value = {.expires_ms = opened->expires_ms};
    if (call->host->notifies != 0 && !opened->moved) report_expired_fields(call, opened);
    int64_t due_ms = collection_next_expiry(opened->collection);
    if (due_ms != 0 && !allows_expiring_fields(call)) return false;
    uint8_t flags = collection_has_stale(opened->collection) ? CHORE_PURGES : 0;
    if (flags != 0) due_ms = node_now_ms(call->node) + 1;
    if (!opened->moved) {
        if (!collection_save(opened->collection, &value))
            return work_error(call->collections->work) == OK && remove_key(call, parts->key);
        if (!call_has_room(call, parts->written) ||
            !call_rewrite(call, parts->key, &value, &opened->old))
            return false;
    }
    bool may_have_chore = collection_type(opened->collection) == TYPE_HASH &&
        call_has(call, MODE_PAGES) && (opened->had_expiries || opened->replaces || opened->moved);
    if ((due_ms == 0 && !may_have_chore) || chore_expire_fields(parts, due_ms, flags)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

bool call_store(struct call *call, const struct collection *collection)
{
    bool stored = store(call, *link_to(call, collection));
    call_discard(call, collection);
    return stored;
}

/* The command has answered already. Errors are written aside, and then in the place of that. */
static void store_all(struct call *call, size_t before)
{
    struct answer answer = call->answer;
    struct buffer error = {0};
    uint16_t bucket = call->bucket;
    bool stored = true;
    call->answer.out = &error;
    for (struct opened *opened = call->collections->first; opened != NULL && stored;
        opened = opened->next) {
        if (!opened->replaces && !opened->moved && !collection_is_changed(opened->collection))
            continue;
        ASSERT(command_has(call->command, COMMAND_WRITE));
        call->bucket = opened->parts.bucket;
        stored = store(call, opened);
    }
    call->bucket = bucket;
    enum answer_error failure = call->answer.error;
    call->answer = answer;
    if (failure != ANSWER_SOUND) {
        answer_back(&call->answer, before);
        answer_again(&call->answer, buffer_view(&error));
        call->answer.error = failure;
        answer.out->failed = answer.out->failed || error.failed;
    }
    buffer_deinit(&error);
}

/* Returns whether the command, which has ended, should have had a build. */
static bool needs_build(const struct call *call)
{
    enum { WRITTEN_MAX = 8 << 20 };
    const struct call_collections *all = call->collections;
    enum err err = work_error(all->work);
    if (err == ERR_FULL || call->skipped_builds == NULL) return err == ERR_FULL || err == ERR_AGAIN;
    size_t written = 0;
    for (const struct opened *opened = all->first; opened != NULL; opened = opened->next)
        written += opened->parts.written;
    bool is_large = written > WRITTEN_MAX || written > node_txn_limit(call->node) / 4 ||
        work_steps(all->work) > direct_steps(call->host);
    if (is_large) return err == ERR_AGAIN || build_is_skipped(call);
    return builds_may_help(call, written) && err == ERR_AGAIN;
}

void call_close_collections(struct call *call, size_t before)
{
    struct call_collections *all = call->collections;
    if (all == NULL) return;
    /* an answer that is too long becomes an error */
    if (work_error(all->work) == OK && call->answer.error == ANSWER_SOUND &&
        command_has(call->command, COMMAND_WRITE) && !call_too_long(call, before))
        store_all(call, before);
    enum err err = work_error(all->work);
    if (err != OK) answer_back(&call->answer, before);
    bool builds = all->may_build && needs_build(call) && begin_own_build(call);
    if (err != OK && !builds) call_refuse_work(call, err);
    /* half a command must not stay in a transaction that goes on */
    if (call->answer.error != ANSWER_SOUND && command_has(call->command, COMMAND_WRITE) &&
        node_txn_effects(call->node) != call->effects_before)
        call->abort = true;
    for (const struct opened *opened = all->first; opened != NULL && work_saw_expired(all->work);
        opened = opened->next)
        node_note_expired(call->node, opened->parts.range, node_now_ms(call->node));
    call->steps += work_steps(all->work);
    call->collections = NULL;
    work_end(all->work, &host_scratch(call->host)->spare_work);
}

#include "commands/families.h"
#include "commands/stream.h"
#include "exec/call/build.h"
#include "exec/call/refuse.h"

/* Adding entries to a stream, and removing them. */

/* ---- what removing an entry means to groups ---- */

enum references {
    REFERENCES_UNSAID,
    REFERENCES_KEPT, /* it stays pending where it is */
    REFERENCES_DELETED,
    REFERENCES_NONE, /* it goes only if every group has read it, and has it pending no more */
};

/* False: it is no such option, or the second. */
static bool references_option(struct bytes option, enum references *references)
{
    if (*references != REFERENCES_UNSAID) return false;
    if (argument_is(option, "keepref")) *references = REFERENCES_KEPT;
    if (argument_is(option, "delref")) *references = REFERENCES_DELETED;
    if (argument_is(option, "acked")) *references = REFERENCES_NONE;
    return *references != REFERENCES_UNSAID;
}

/* Does to groups what goes with removing the entry. False: it has to stay. */
static bool release(struct collection *stream, struct stream_id id, enum references references)
{
    struct stream_group group = {0};
    struct stream_pending pending;
    while (references > REFERENCES_KEPT && stream_group_next(stream, &group)) {
        if (references == REFERENCES_DELETED) {
            (void)stream_pending_remove(stream, group.number, id);
        } else if (stream_id_compare(group.last, id) < 0 ||
            stream_pending_find(stream, group.number, id, &pending)) {
            return false;
        }
    }
    return true;
}

/* ---- trimming ---- */

enum trim_by { TRIM_NOT, TRIM_BY_LENGTH, TRIM_BY_ID };

struct trim {
    enum trim_by by;
    int64_t length_max;
    struct stream_id id_min;
    bool about, limited;
    int64_t limit; /* of entries that go; 0: none */
    enum references references;
};

/* MAXLEN or MINID at *index, which is moved to the last of its arguments. */
static bool parse_threshold(struct call *call, uint32_t *index, struct trim *trim)
{
    if (trim->by != TRIM_NOT) {
        return refuse(
            call, "syntax error, MAXLEN and MINID options at the same time are not compatible");
    }
    trim->by = argument_is(call->argv[*index], "maxlen") ? TRIM_BY_LENGTH : TRIM_BY_ID;
    struct bytes next = call->argv[++*index];
    if (*index + 1 < call->argc && (argument_is(next, "~") || argument_is(next, "="))) {
        trim->about = next.at[0] == '~';
        next = call->argv[++*index];
    }
    if (trim->by == TRIM_BY_ID) return id_argument(call, next, &trim->id_min);
    return integer_argument(call, next, &trim->length_max) &&
        (trim->length_max >= 0 || refuse(call, "The MAXLEN argument must be >= 0."));
}

/* The options that only XADD has. */
struct addition {
    bool no_create;
    struct bytes producer; /* empty: the entry is not deduplicated */
    struct bytes iid; /* empty: it is a digest of the entry */
};

/* IDMP, or with `automatic` IDMPAUTO, at *index, which is moved to the last of its arguments. */
static bool parse_producer(
    struct call *call, uint32_t *index, bool automatic, struct addition *addition)
{
    if (addition->producer.size > 0)
        return refuse(call, "syntax error, IDMP/IDMPAUTO specified multiple times");
    addition->producer = call->argv[++*index];
    if (!automatic) addition->iid = call->argv[++*index];
    if (addition->producer.size > 0 && (automatic || addition->iid.size > 0)) return true;
    return reply_error(call, "syntax error, %s requires a non-empty %s ID",
        automatic ? "IDMPAUTO" : "IDMP", addition->producer.size == 0 ? "producer" : "idempotent");
}

/* Takes options from argument 2 on; *index_out: the first that is none. `addition` is NULL for XTRIM. */
static bool parse_options(
    struct call *call, struct trim *trim, struct addition *addition, uint32_t *index_out)
{
    uint32_t i = 2;
    for (; i < call->argc; i++) {
        struct bytes option = call->argv[i];
        bool more = i + 1 < call->argc;
        if (more && (argument_is(option, "maxlen") || argument_is(option, "minid"))) {
            if (!parse_threshold(call, &i, trim)) return false;
        } else if (more && argument_is(option, "limit")) {
            if (!integer_argument(call, call->argv[++i], &trim->limit)) return false;
            if (trim->limit < 0) return refuse(call, "The LIMIT argument must be >= 0.");
            trim->limited =
                !call->replays; /* Redis propagates an exact trim, but leaves the LIMIT in */
        } else if (addition != NULL && argument_is(option, "nomkstream")) {
            addition->no_create = true;
        } else if (addition != NULL && more && argument_is(option, "idmpauto")) {
            if (!parse_producer(call, &i, true, addition)) return false;
        } else if (addition != NULL && i + 2 < call->argc && argument_is(option, "idmp")) {
            if (!parse_producer(call, &i, false, addition)) return false;
        } else if (!references_option(option, &trim->references)) {
            break;
        }
    }
    *index_out = i;
    return true;
}

static bool is_sound(struct call *call, const struct trim *trim, bool needed)
{
    if (trim->limit != 0 && trim->by == TRIM_NOT) {
        return refuse(
            call, "syntax error, LIMIT cannot be used without specifying a trimming strategy");
    }
    if (needed && trim->by == TRIM_NOT)
        return refuse(call, "syntax error, XTRIM must be called with a trimming strategy");
    if (trim->limited && !trim->about)
        return refuse(call, "syntax error, LIMIT cannot be used without the special ~ option");
    return true;
}

/* How many entries are too many, or too old. */
static uint64_t surplus(struct collection *stream, const struct trim *trim)
{
    if (trim->by == TRIM_BY_ID) return stream_rank(stream, trim->id_min);
    uint64_t count = collection_count(stream);
    return count > (uint64_t)trim->length_max ? count - (uint64_t)trim->length_max : 0;
}

/* Redis ends a node at stream-node-max-entries, or at 4 KiB. The newest entry stands for the size of all: XADD has
 * its page in memory. */
static uint64_t batch_size(const struct call *call, struct collection *stream)
{
    enum { BATCH_BYTES = 4096 };
    uint64_t most = stream_batch(&call->host->encodings);
    struct stream_span all = STREAM_ALL;
    struct stream_entry newest;
    if (!stream_take(stream, &all, WALK_BACK, &newest)) return most;
    uint64_t fitting = newest.packed.size < BATCH_BYTES ? BATCH_BYTES / newest.packed.size : 1;
    return fitting < most ? fitting : most;
}

/* With ~ entries go in batches, which are counted from the first entry ever, as Redis has them in nodes. So most
 * commands leave the head of the stream alone. DELREF and ACKED take single entries, but only from the batches that
 * are wholly within the limit. */
static uint64_t whole_batches(
    const struct call *call, struct collection *stream, const struct trim *trim, uint64_t count)
{
    enum { BATCHES_MAX = 100, LIMIT_MAX = 1000000 };
    uint64_t most = stream_batch(&call->host->encodings), length = collection_count(stream);
    uint64_t limit = most < LIMIT_MAX / BATCHES_MAX ? BATCHES_MAX * most : LIMIT_MAX;
    if (trim->limited) limit = (uint64_t)trim->limit;
    if (limit != 0 && count > limit) count = limit;
    bool by_entry = trim->references > REFERENCES_KEPT;
    if (count == length || (by_entry && (limit == 0 || limit >= length))) return count;
    uint64_t batch = batch_size(call, stream), end = by_entry ? limit : count;
    /* A limit below one batch would never trim, so the limit becomes the batch. A short stream is left alone, as in
     * Redis. */
    if (limit != 0 && limit < batch) return end == limit && length >= 2 * batch ? count : 0;
    uint64_t begun = (stream_state(stream)->added - length + end) % batch;
    end = end > begun ? end - begun : 0;
    return count < end ? count : end;
}

/* How far a trim has come. It begins zeroed, and only a slice of a build ends before the trim does. */
struct trimming {
    bool begun;
    uint64_t wanted, removed, passed;
    uint64_t groups; /* that DELREF has finished with */
    struct stream_id next;
};
static_assert(sizeof(struct trimming) <= BUILD_STATE_SIZE, "it is the state of a build");

/* Entries that have to stay are passed over, but not for ever: every XADD would pay for them. A replayed trim
 * goes as far as its source did. */
static bool trim_acknowledged(
    struct call *call, struct collection *stream, const struct trim *trim, struct trimming *done)
{
    enum { PASSED_MAX = 10000 };
    struct stream_span span = {done->next, STREAM_ID_MAX};
    struct stream_group group = {0};
    struct stream_entry entry;
    if (trim->by == TRIM_BY_ID) {
        span.last = trim->id_min;
        (void)stream_id_decrement(&span.last); /* some entry is below it */
    }
    while (stream_group_next(stream, &group)) {
        if (stream_id_compare(group.last, span.last) < 0) span.last = group.last;
    }
    while (done->removed < done->wanted && (done->passed < PASSED_MAX || call->replays) &&
        stream_take(stream, &span, WALK_NO_VALUES, &entry)) {
        done->next = entry.id;
        if (!build_goes_on(call, 0)) return false;
        if (release(stream, entry.id, REFERENCES_NONE)) {
            done->removed += stream_remove(stream, entry.id, false);
        } else {
            done->passed++;
        }
    }
    return true;
}

/* Before a trim: removes the pending entries of the entries that it will remove. Those of entries that were deleted
 * earlier stay pending, as in Redis, so that their consumers learn of the loss. */
static bool delete_references(struct call *call, struct collection *stream, struct trimming *done)
{
    struct stream_group group = {0};
    struct stream_pending pending;
    for (uint64_t index = 0; stream_group_next(stream, &group); index++) {
        if (index < done->groups) continue;
        struct stream_span span = {stream_state(stream)->first, STREAM_ID_MAX};
        if (!stream_id_is_zero(done->next)) span.first = done->next;
        while (stream_pending_take(stream, group.number, STREAM_ANY_CONSUMER, &span, 0, &pending) &&
            stream_rank(stream, pending.id) < done->wanted) {
            done->next = pending.id;
            if (!build_goes_on(call, 0)) return false;
            if (stream_find(stream, pending.id, NULL))
                (void)stream_pending_remove(stream, group.number, pending.id);
        }
        done->groups++;
        done->next = STREAM_ID_MIN;
    }
    return true;
}

/* Returns whether the trim has ended. */
static bool continue_trim(
    struct call *call, struct collection *stream, const struct trim *trim, struct trimming *done)
{
    if (!done->begun) {
        done->begun = true;
        done->wanted = trim->by == TRIM_NOT ? 0 : surplus(stream, trim);
        if (done->wanted > 0 && trim->about)
            done->wanted = whole_batches(call, stream, trim, done->wanted);
    }
    if (done->wanted == 0) return true;
    if (trim->references == REFERENCES_NONE && stream_group_count(stream) > 0)
        return trim_acknowledged(call, stream, trim, done);
    if (trim->references == REFERENCES_DELETED && !delete_references(call, stream, done))
        return false;
    done->removed = done->wanted;
    stream_cut(stream, done->removed);
    return true;
}

/* Returns how many entries have gone. */
static uint64_t trim_stream(struct call *call, struct collection *stream, const struct trim *trim)
{
    struct trimming done = {0};
    (void)continue_trim(call, stream, trim, &done);
    if (done.removed > 0) call_notify(call, NOTIFY_STREAM, "xtrim", call->argv[1]);
    return done.removed;
}

static void run_xtrim(struct call *call)
{
    struct trim trim = {0};
    uint32_t end;
    if (!parse_options(call, &trim, NULL, &end)) return;
    if (end < call->argc) {
        reply_syntax_error(call);
        return;
    }
    if (!is_sound(call, &trim, true)) return;
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL) return;
    /* only the pending entries of groups cost steps for each entry; a build removes them from a copy of the stream */
    struct trimming *done = trim.references > REFERENCES_KEPT ? call_build(call) : NULL;
    if (done == NULL) {
        answer_integer(&call->answer, (int64_t)trim_stream(call, stream, &trim));
    } else if (call->build != NULL) {
        struct collection *copy = build_target_copy(call, call->argv[1]);
        if (copy != NULL && continue_trim(call, copy, &trim, done)) build_finish(call, false);
    } else {
        if (done->removed > 0) call_notify(call, NOTIFY_STREAM, "xtrim", call->argv[1]);
        call_store_build(call, call->argv[1], stream);
        if (call->answer.error == ANSWER_SOUND)
            answer_integer(&call->answer, (int64_t)done->removed);
    }
}

/* ---- adding ---- */

struct new_id {
    enum { ID_ANY, ID_OF_MS, ID_GIVEN } kind;
    struct stream_id id;
};

static bool new_id_argument(struct call *call, struct bytes argument, struct new_id *new_out)
{
    bool open = argument.size > 2 && memcmp(argument.at + argument.size - 2, "-*", 2) == 0;
    *new_out = (struct new_id){.kind = argument_is(argument, "*") ? ID_ANY : ID_GIVEN};
    if (open &&
        bytes_decimal(bytes_of(argument.at, argument.size - 2), UINT64_MAX, &new_out->id.ms))
        new_out->kind = ID_OF_MS;
    return new_out->kind != ID_GIVEN || id_argument(call, argument, &new_out->id);
}

/* The last id is stored with the stream, so ids ascend whatever the clock of a new leader says. */
static bool choose_id(struct call *call, struct stream_id last, struct new_id *new)
{
    struct stream_id next = last;
    if (!stream_id_increment(&next)) {
        return refuse(
            call, "The stream has exhausted the last possible ID, unable to add more items");
    }
    if (new->kind == ID_ANY) new->id.ms = (uint64_t)node_now_ms(call->node);
    if (stream_id_compare(new->id, last) > 0) return true;
    if (new->kind == ID_ANY ||
        (new->kind == ID_OF_MS && new->id.ms == last.ms && next.ms == last.ms)) {
        new->id = next;
        return true;
    }
    return refuse(
        call, "The ID specified in XADD is equal or smaller than the target stream top item");
}

static bool allows_dedup(struct call *call, const struct new_id *new)
{
    if (new->kind == ID_ANY || call->replays)
        return stream_level_allows(call, "XADD with IDMP or IDMPAUTO");
    return refuse(call, "syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
}

/* Looks up the iid of the entry whose fields begin at argument `at`. True: new->id is replaced with the id of the entry
 * that was added for it. False: the iid is remembered with new->id. */
static bool is_duplicate(struct call *call, struct collection *stream,
    const struct addition *addition, uint32_t at, struct new_id *new)
{
    uint8_t digest[DEDUP_DIGEST_SIZE];
    struct stream_dedup dedup = stream_dedup_get(stream);
    struct bytes iid = addition->iid;
    if (iid.size == 0) {
        stream_dedup_digest(call->argc - at, call->argv + at, digest);
        iid = bytes_of(digest, sizeof digest);
    }
    /* The source of a replayed entry has judged it, at the time in its id. It sends a duplicate without an id. */
    bool added = new->kind != ID_ANY;
    if (!call->replays) {
        added = stream_dedup_add(stream, &dedup, addition->producer, iid, &new->id);
    } else if (added) {
        struct stream_id id = new->id;
        work_set_time(call_work(call), (int64_t)id.ms);
        (void)stream_dedup_add(stream, &dedup, addition->producer, iid, &id);
    }
    dedup.added += added;
    dedup.duplicates += !added;
    stream_dedup_put(stream, &dedup);
    return !added;
}

static void run_xadd(struct call *call)
{
    struct trim trim = {0};
    struct new_id new = {0};
    struct addition addition = {0};
    uint32_t at;
    if (!parse_options(call, &trim, &addition, &at)) return;
    if (at < call->argc && !new_id_argument(call, call->argv[at++], &new)) return;
    bool deduplicates = addition.producer.size > 0;
    if (deduplicates && !allows_dedup(call, &new)) return;
    if (!is_sound(call, &trim, false)) return;
    uint32_t count = call->argc - at;
    if (count == 0 || count % 2 != 0) {
        reply_wrong_arity(call);
        return;
    }
    if (new.kind == ID_GIVEN && stream_id_is_zero(new.id)) {
        reply_error(call, "The ID specified in XADD must be greater than 0-0");
        return;
    }
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL) return;
    if (addition.no_create && !collection_exists(stream)) {
        answer_null(&call->answer);
    } else if (choose_id(call, stream_state(stream)->last, &new)) {
        if (!deduplicates || !is_duplicate(call, stream, &addition, at, &new)) {
            stream_append(stream, new.id, count, call->argv + at);
            call_notify(call, NOTIFY_STREAM, "xadd", call->argv[1]);
            (void)trim_stream(call, stream, &trim);
        }
        reply_id(call, new.id);
    }
}

/* ---- XCFGSET ---- */

/* Reads the value of the setting at argument `at`. *value is 0 unless the setting was given before. */
static bool parse_setting(struct call *call, uint32_t at, bool is_duration, int64_t *value)
{
    const char *name = is_duration ? "IDMP-DURATION" : "IDMP-MAXSIZE";
    int max = is_duration ? DEDUP_DURATION_MAX_S : DEDUP_IIDS_MAX;
    if (at + 1 == call->argc || !bytes_equal_nocase(call->argv[at], bytes_of_text(name)))
        return refuse_syntax(call);
    if (*value != 0) return reply_error(call, "%s specified multiple times", name);
    if (!integer_argument(call, call->argv[at + 1], value)) return false;
    return (*value >= 1 && *value <= max) ||
        reply_error(
            call, "%s must be between 1 and %d %s", name, max, is_duration ? "seconds" : "entries");
}

static void run_xcfgset(struct call *call)
{
    int64_t duration_s = 0, iids_max = 0;
    if (!stream_level_allows(call, "XCFGSET")) return;
    struct collection *stream = open_stream(call, call->argv[1]);
    if (stream == NULL) return;
    if (call->argc == 2) {
        (void)refuse(call, "At least one parameter must be specified");
        return;
    }
    for (uint32_t i = 2; i < call->argc; i += 2) {
        bool is_duration = argument_is(call->argv[i], "idmp-duration");
        if (!parse_setting(call, i, is_duration, is_duration ? &duration_s : &iids_max)) return;
    }
    struct stream_dedup old = stream_dedup_get(stream), dedup = old;
    if (duration_s != 0) dedup.duration_s = (uint64_t)duration_s;
    if (iids_max != 0) dedup.iids_max = (uint64_t)iids_max;
    if (dedup.duration_s != old.duration_s || dedup.iids_max != old.iids_max)
        stream_dedup_clear(stream, &dedup);
    stream_dedup_put(stream, &dedup);
    reply_ok(call);
}

/* ---- XSETID ---- */

#define SMALLER_THAN "The ID specified in XSETID is smaller than "

/* *added_out is -1, and the id of the deleted zero, if they are not given. */
static bool parse_setid(struct call *call, struct stream_state *wish, int64_t *added_out)
{
    *added_out = -1;
    if (!id_argument(call, call->argv[2], &wish->last)) return false;
    for (uint32_t i = 3; i < call->argc; i += 2) {
        bool more = i + 1 < call->argc;
        if (more && argument_is(call->argv[i], "entriesadded")) {
            if (!integer_argument(call, call->argv[i + 1], added_out)) return false;
            if (*added_out < 0) return refuse(call, "entries_added must be positive");
        } else if (more && argument_is(call->argv[i], "maxdeletedid")) {
            if (!id_argument(call, call->argv[i + 1], &wish->deleted)) return false;
            if (stream_id_compare(wish->last, wish->deleted) < 0)
                return refuse(call, SMALLER_THAN "the provided max_deleted_entry_id");
        } else {
            return refuse_syntax(call);
        }
    }
    return true;
}

static bool may_set(
    struct call *call, struct collection *stream, struct stream_id last, int64_t added)
{
    struct stream_span behind = stream_span_behind(last);
    struct stream_entry entry;
    if (stream_id_compare(last, stream_state(stream)->deleted) < 0)
        return refuse(call, SMALLER_THAN "current max_deleted_entry_id");
    if (stream_take(stream, &behind, WALK_NO_VALUES, &entry))
        return refuse(call, SMALLER_THAN "the target stream top item");
    if (added >= 0 && (uint64_t)added < collection_count(stream)) {
        return refuse(
            call, "The entries_added specified in XSETID is smaller than the target stream length");
    }
    return true;
}

static void run_xsetid(struct call *call)
{
    struct stream_state state = {0};
    int64_t added;
    if (!parse_setid(call, &state, &added)) return;
    struct collection *stream = open_stream(call, call->argv[1]);
    if (stream == NULL || !may_set(call, stream, state.last, added)) return;
    state.added = added >= 0 ? (uint64_t)added : stream_state(stream)->added;
    if (stream_id_is_zero(state.deleted)) state.deleted = stream_state(stream)->deleted;
    stream_set_state(stream, &state);
    call_notify(call, NOTIFY_STREAM, "xsetid", call->argv[1]);
    reply_ok(call);
}

/* ---- deleting by id ---- */

static void run_xdel(struct call *call)
{
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL) return;
    int64_t deleted = 0;
    if (collection_exists(stream)) {
        const struct stream_id *ids = id_arguments(call, 2, call->argc - 2);
        if (ids == NULL) return;
        for (uint32_t i = 0; i < call->argc - 2; i++)
            deleted += stream_remove(stream, ids[i], true);
    }
    if (deleted > 0) call_notify(call, NOTIFY_STREAM, "xdel", call->argv[1]);
    answer_integer(&call->answer, deleted);
}

struct deletion {
    enum references references;
    uint32_t first, count; /* the ids among the arguments */
};

static bool parse_deletion(struct call *call, uint32_t from, struct deletion *deletion)
{
    for (uint32_t i = from; i < call->argc; i++) {
        int64_t count;
        if (references_option(call->argv[i], &deletion->references)) continue;
        if (!argument_is(call->argv[i], "ids") || i + 1 == call->argc) return refuse_syntax(call);
        if (!bounded_argument(call, call->argv[++i], 1, INT64_MAX,
                "Number of IDs must be a positive integer", &count))
            return false;
        if (count >= call->argc - i)
            return refuse(call, "The `numids` parameter must match the number of arguments");
        deletion->first = i + 1;
        deletion->count = (uint32_t)count;
        i += deletion->count;
    }
    return deletion->count > 0 || refuse(call, "IDS option is required");
}

enum {
    ACKNOWLEDGES = 1
}; /* the variant of XACKDEL, which deletes only entries that are pending in its group */

static void run_xdelex(struct call *call)
{
    enum { NOT_THERE = -1, DELETED = 1, REFERENCED = 2 };
    bool acknowledges = call->command->variant == ACKNOWLEDGES;
    struct deletion deletion = {0};
    struct stream_group group = {0};
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL || !parse_deletion(call, acknowledges ? 3 : 2, &deletion)) return;
    bool there =
        acknowledges ? stream_group_find(stream, call->argv[2], &group) : collection_exists(stream);
    const struct stream_id *ids = there ? id_arguments(call, deletion.first, deletion.count) : NULL;
    if (there && ids == NULL) return;
    uint64_t before = collection_count(stream);
    answer_array(&call->answer, deletion.count);
    for (uint32_t i = 0; i < deletion.count; i++) {
        int64_t outcome = NOT_THERE;
        if (there && (!acknowledges || stream_pending_remove(stream, group.number, ids[i]))) {
            if (!release(stream, ids[i], deletion.references)) {
                outcome = REFERENCED;
            } else if (stream_remove(stream, ids[i], true) || acknowledges) {
                outcome = DELETED;
            }
        }
        answer_integer(&call->answer, outcome);
    }
    if (collection_count(stream) < before) call_notify(call, NOTIFY_STREAM, "xdel", call->argv[1]);
}

const struct command commands_stream_write[] = {
    {"xackdel", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(WRITE),
        run_xdelex, "key group [KEEPREF|DELREF|ACKED] IDS count id...", "8.2.0",
        "O(log N) for each id", "Acknowledge entries for a group, and delete them from the stream",
        .variant = ACKNOWLEDGES, .kind = KIND_EDIT},
    {"xadd", -5, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_xadd,
        "key [NOMKSTREAM] [KEEPREF|DELREF|ACKED] [IDMPAUTO producer|IDMP producer idempotent-id] "
        "[(MAXLEN|MINID) [=|~] bound [LIMIT count]] (*|id) (field value)...",
        "5.0.0", "O(log N)", "Append an entry to a stream", .kind = KIND_EDIT},
    {"xcfgset", -2, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_xcfgset,
        "key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]", "8.6.0", "O(log N)",
        "Set how long, and how many, idempotent ids of producers a stream remembers"},
    {"xdel", -3, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(DELETE),
        run_xdel, "key id...", "5.0.0", "O(log N) for each id", "Delete entries from a stream",
        .kind = KIND_EDIT},
    {"xdelex", -5, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(DELETE),
        run_xdelex, "key [KEEPREF|DELREF|ACKED] IDS count id...", "8.2.0", "O(log N) for each id",
        "Delete entries from a stream, with regard to its groups", .kind = KIND_EDIT},
    {"xsetid", -3, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(WRITE), run_xsetid,
        "key id [ENTRIESADDED count] [MAXDELETEDID deleted-id]", "5.0.0", "O(log N)",
        "Set the last id of a stream"},
    {"xtrim", -4, COMMAND_WRITE | COMMAND_REMOVES, ONE_KEY(DELETE), run_xtrim,
        "key (MAXLEN|MINID) [=|~] bound [LIMIT count] [KEEPREF|DELREF|ACKED]", "5.0.0", "O(log N)",
        "Remove the oldest entries of a stream"},
    {.name = NULL},
};

#include "commands/families.h"
#include "commands/stream.h"
#include "exec/call/refuse.h"

/* The pending entries of a group: acknowledged, released, listed, and claimed. The key is argument 1, the group's
 * name 2. */

static struct collection *open_group(struct call *call, struct stream_group *group_out)
{
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL || stream_group_find(stream, call->argv[2], group_out)) return stream;
    answer_error(&call->answer, ANSWER_NO_GROUP, "No such key '%.*s' or consumer group '%.*s'",
        NAME_SHOWN(call->argv[1]), NAME_SHOWN(call->argv[2]));
    return NULL;
}

static void run_xack(struct call *call)
{
    int64_t acknowledged = 0;
    struct collection *stream = call_open(call, call->argv[1], TYPE_STREAM);
    if (stream == NULL) return;
    uint64_t group = stream_group_number(stream, call->argv[2]);
    if (group != 0) {
        const struct stream_id *ids = id_arguments(call, 3, call->argc - 3);
        if (ids == NULL) return;
        for (uint32_t i = 0; i < call->argc - 3; i++)
            acknowledged += stream_pending_remove(stream, group, ids[i]);
    }
    answer_integer(&call->answer, acknowledged);
}

/* ---- XNACK ---- */

struct nack {
    uint32_t first, count; /* the ids among the arguments */
    int64_t deliveries; /* that the entries get; negative: they keep theirs, */
    bool silent; /* or one less */
    bool force;
};

static bool parse_nack(struct call *call, struct nack *nack)
{
    enum { SILENT, FAIL, FATAL };
    int mode =
        argument_index(call->argv[3], (const char *const[]){"silent", "fail", "fatal", NULL});
    if (mode < 0) return refuse(call, "mode must be SILENT, FAIL, or FATAL");
    *nack = (struct nack){.deliveries = mode == FATAL ? INT64_MAX : -1, .silent = mode == SILENT};
    for (uint32_t i = 4; i < call->argc; i++) {
        struct bytes option = call->argv[i];
        bool more = i + 1 < call->argc;
        int64_t count;
        if (more && argument_is(option, "ids")) {
            if (!bounded_argument(call, call->argv[++i], 1, INT32_MAX,
                    "numids must be a positive integer", &count))
                return false;
            if (count >= call->argc - i) return refuse(call, "number of IDs doesn't match numids");
            nack->first = i + 1;
            nack->count = (uint32_t)count;
            i += nack->count;
        } else if (more && argument_is(option, "retrycount")) {
            if (!integer_argument(call, call->argv[++i], &nack->deliveries)) return false;
            if (nack->deliveries < 0) return refuse(call, "Invalid RETRYCOUNT value, must be >= 0");
        } else if (argument_is(option, "force")) {
            nack->force = true;
        } else {
            return reply_error(call, "Unrecognized XNACK option '%.*s'", NAME_SHOWN(option));
        }
    }
    return nack->count > 0 || refuse(call, "syntax error, expected IDS keyword");
}

static void run_xnack(struct call *call)
{
    struct stream_group group;
    struct nack nack;
    int64_t released = 0;
    if (!stream_level_allows(call, "XNACK")) return;
    struct collection *stream = open_group(call, &group);
    if (stream == NULL || !parse_nack(call, &nack)) return;
    const struct stream_id *ids = id_arguments(call, nack.first, nack.count);
    if (ids == NULL) return;
    for (uint32_t i = 0; i < nack.count; i++) {
        struct stream_pending pending = pending_new(&group);
        pending.id = ids[i];
        if (!stream_pending_find(stream, group.number, ids[i], &pending) &&
            !(nack.force && stream_find(stream, ids[i], NULL)))
            continue;
        if (nack.silent && pending.deliveries > 0) pending.deliveries--;
        if (nack.deliveries >= 0) pending.deliveries = (uint64_t)nack.deliveries;
        stream_pending_release(stream, group.number, &pending);
        released++;
    }
    answer_integer(&call->answer, released);
}

/* ---- XPENDING ---- */

static void reply_end(struct call *call, struct collection *stream, uint64_t group, uint32_t flags)
{
    struct stream_span all = STREAM_ALL;
    struct stream_pending pending;
    if (stream_pending_take(stream, group, STREAM_ANY_CONSUMER, &all, flags, &pending)) {
        reply_id(call, pending.id);
    } else {
        answer_null(&call->answer);
    }
}

static void reply_summary(struct call *call, struct collection *stream, uint64_t group)
{
    struct answer *answer = &call->answer;
    struct stream_consumer consumer = {0};
    size_t mark = answer_size(answer);
    uint64_t count = stream_pending_count(stream, group, STREAM_ANY_CONSUMER), owners = 0;
    answer_array(answer, 4);
    answer_integer(answer, (int64_t)count);
    reply_end(call, stream, group, 0);
    reply_end(call, stream, group, WALK_BACK);
    if (count == 0) {
        answer_null_array(answer);
        return;
    }
    size_t array = answer_array_begin(answer);
    while (!call_too_long(call, mark) && stream_consumer_next(stream, group, &consumer)) {
        count = stream_pending_count(stream, group, consumer.number);
        if (count == 0) continue;
        answer_array(answer, 2);
        answer_bytes(answer, consumer.name);
        answer_decimal(answer, count);
        owners++;
    }
    answer_array_end(answer, array, owners);
}

struct listing {
    struct stream_span span;
    int64_t most, idle_min_ms;
    const struct bytes *consumer; /* NULL: all */
};

static bool parse_listing(struct call *call, struct listing *listing)
{
    bool idle = call->argc >= 6 && call->argc <= 9 && argument_is(call->argv[3], "idle");
    uint32_t at = idle ? 5 : 3;
    if (idle && !integer_argument(call, call->argv[4], &listing->idle_min_ms)) return false;
    if (call->argc < at + 3 || call->argc > 9) return refuse_syntax(call);
    if (at + 3 < call->argc) listing->consumer = &call->argv[at + 3];
    return integer_argument(call, call->argv[at + 2], &listing->most) &&
        span_first_argument(call, call->argv[at], &listing->span.first) &&
        span_last_argument(call, call->argv[at + 1], &listing->span.last);
}

static void reply_listing(
    struct call *call, struct collection *stream, uint64_t group, struct listing *listing)
{
    struct answer *answer = &call->answer;
    struct stream_consumer owner = {.number = STREAM_ANY_CONSUMER};
    struct stream_pending pending;
    if (listing->consumer != NULL &&
        !stream_consumer_find(stream, group, *listing->consumer, &owner))
        listing->most = 0;
    uint64_t whose = owner.number;
    size_t mark = answer_size(answer), array = answer_array_begin(answer);
    int64_t count = 0;
    while (count < listing->most && !call_too_long(call, mark) &&
        stream_pending_take(stream, group, whose, &listing->span, 0, &pending)) {
        bool released = pending.consumer == STREAM_NO_CONSUMER;
        int64_t idle_ms = released ? -1 : ms_since(call, pending.delivered_ms);
        if (!released && idle_ms < listing->idle_min_ms) continue;
        if (!released && pending.consumer != owner.number &&
            !stream_consumer_of(stream, group, pending.consumer, &owner))
            break;
        answer_array(answer, 4);
        reply_id(call, pending.id);
        answer_bytes(answer, released ? bytes_of("", 0) : owner.name);
        answer_integer(answer, idle_ms);
        answer_integer(answer, (int64_t)pending.deliveries);
        count++;
    }
    answer_array_end(answer, array, (uint64_t)count);
}

static void run_xpending(struct call *call)
{
    struct listing listing = {0};
    struct stream_group group;
    if (call->argc > 3 && !parse_listing(call, &listing)) return;
    struct collection *stream = open_group(call, &group);
    if (stream == NULL) return;
    if (call->argc == 3) {
        reply_summary(call, stream, group.number);
    } else {
        reply_listing(call, stream, group.number, &listing);
    }
}

/* ---- claiming ---- */

struct claim {
    struct collection *stream;
    struct stream_group group;
    struct stream_consumer consumer;
    int64_t idle_min_ms;
    int64_t delivered_ms; /* that those get which are claimed */
    int64_t deliveries; /* likewise; negative: one more, unless only their ids are answered */
    bool just_ids, force;
    uint64_t count; /* of those that were claimed */
};

enum claim_outcome { CLAIM_LEFT, CLAIM_TAKEN, CLAIM_DELETED };

static bool number_argument(
    struct call *call, struct bytes argument, const char *what, int64_t *number_out)
{
    if (bytes_integer(argument, number_out)) return true;
    return reply_error(call, "Invalid %s argument for %s", what,
        argument_is(call->argv[0], "xclaim") ? "XCLAIM" : "XAUTOCLAIM");
}

/* One that is taken is answered. One that the stream has no more is pending no more. */
static enum claim_outcome claim_entry(
    struct call *call, struct claim *claim, struct stream_pending *pending)
{
    bool owned = pending->consumer != STREAM_ANY_CONSUMER;
    bool early = owned && ms_since(call, pending->delivered_ms) < claim->idle_min_ms;
    struct stream_entry entry;
    if (!stream_find(claim->stream, pending->id, early || claim->just_ids ? NULL : &entry)) {
        (void)stream_pending_remove(claim->stream, claim->group.number, pending->id);
        return CLAIM_DELETED;
    }
    if (early) return CLAIM_LEFT;
    pending->consumer = claim->consumer.number;
    pending->delivered_ms = claim->delivered_ms;
    if (!claim->just_ids) count_delivery(pending);
    if (claim->deliveries >= 0) pending->deliveries = (uint64_t)claim->deliveries;
    stream_pending_put(claim->stream, claim->group.number, pending);
    if (claim->just_ids) {
        reply_id(call, pending->id);
    } else {
        reply_entry(call, &entry, 0);
    }
    claim->count++;
    return CLAIM_TAKEN;
}

static void begin_claim(struct call *call, struct claim *claim)
{
    claim->consumer =
        consumer_arrives(call, call->argv[1], claim->stream, claim->group.number, call->argv[3]);
}

static void end_claim(struct call *call, struct claim *claim)
{
    consumer_leaves(call, claim->stream, claim->group.number, &claim->consumer, claim->count > 0);
}

static bool parse_claim(
    struct call *call, uint32_t from, struct claim *claim, struct stream_id *last)
{
    int64_t now_ms = node_now_ms(call->node), idle_ms = 0;
    bool sound = true;
    claim->delivered_ms = now_ms;
    for (uint32_t i = from; i < call->argc && sound; i++) {
        struct bytes option = call->argv[i];
        bool more = i + 1 < call->argc;
        if (argument_is(option, "force")) {
            claim->force = true;
        } else if (argument_is(option, "justid")) {
            claim->just_ids = true;
        } else if (more && argument_is(option, "idle")) {
            sound = number_argument(call, call->argv[++i], "IDLE option", &idle_ms);
            claim->delivered_ms = idle_ms < 0 ? now_ms : now_ms - idle_ms;
        } else if (more && argument_is(option, "time")) {
            sound = number_argument(call, call->argv[++i], "TIME option", &claim->delivered_ms);
        } else if (more && argument_is(option, "retrycount")) {
            sound = number_argument(call, call->argv[++i], "RETRYCOUNT option", &claim->deliveries);
        } else if (more && argument_is(option, "lastid")) {
            sound = id_argument(call, call->argv[++i], last);
        } else {
            reply_error(call, "Unrecognized XCLAIM option '%.*s'", NAME_SHOWN(option));
            sound = false;
        }
    }
    if (claim->delivered_ms < 0 || claim->delivered_ms > now_ms) claim->delivered_ms = now_ms;
    return sound;
}

static void run_xclaim(struct call *call)
{
    struct claim claim = {.deliveries = -1};
    struct stream_id id, last = STREAM_ID_MIN;
    claim.stream = open_group(call, &claim.group);
    if (claim.stream == NULL) return;
    if (!number_argument(call, call->argv[4], "min-idle-time", &claim.idle_min_ms)) return;
    uint32_t end = 5;
    while (end < call->argc && id_of(call->argv[end], 0, &id))
        end++;
    if (!parse_claim(call, end, &claim, &last)) return;
    if (stream_id_compare(last, claim.group.last) > 0) {
        stream_group_advance(claim.stream, &claim.group, last);
        stream_group_put(claim.stream, &claim.group);
    }
    begin_claim(call, &claim);
    size_t mark = answer_size(&call->answer), array = answer_array_begin(&call->answer);
    for (uint32_t i = 5; i < end && !call_too_long(call, mark); i++) {
        struct stream_pending pending = pending_new(&claim.group);
        pending.deliveries = 1;
        (void)id_of(call->argv[i], 0, &pending.id);
        if (stream_pending_find(claim.stream, claim.group.number, pending.id, &pending) ||
            claim.force)
            (void)claim_entry(call, &claim, &pending);
    }
    answer_array_end(&call->answer, array, claim.count);
    end_claim(call, &claim);
}

static bool parse_autoclaim(
    struct call *call, struct claim *claim, struct stream_id *first_out, int64_t *most_out)
{
    if (!number_argument(call, call->argv[4], "min-idle-time", &claim->idle_min_ms)) return false;
    if (!span_first_argument(call, call->argv[5], first_out)) return false;
    for (uint32_t i = 6; i < call->argc; i++) {
        if (argument_is(call->argv[i], "count") && i + 1 < call->argc) {
            if (!bounded_argument(
                    call, call->argv[++i], 1, INT64_MAX / 16, "COUNT must be > 0", most_out))
                return false;
        } else if (argument_is(call->argv[i], "justid")) {
            claim->just_ids = true;
        } else {
            return refuse_syntax(call);
        }
    }
    return true;
}

/* It has a cursor, so it may do less than it is asked to, and does not come near the limit of steps that way. */
static void run_xautoclaim(struct call *call)
{
    enum { COUNT_USUAL = 100, COUNT_MAX = 10000, LOOKS_FOR_EACH = 10 };
    struct claim claim = {.deliveries = -1, .delivered_ms = node_now_ms(call->node)};
    struct stream_span span = STREAM_ALL;
    struct stream_pending pending;
    int64_t count = COUNT_USUAL;
    if (!parse_autoclaim(call, &claim, &span.first, &count)) return;
    claim.stream = open_group(call, &claim.group);
    if (claim.stream == NULL) return;
    uint64_t most = count < COUNT_MAX ? (uint64_t)count : COUNT_MAX, deleted_count = 0;
    struct stream_id *deleted = work_take(call_work(call), most * sizeof *deleted);
    if (deleted == NULL) return;
    begin_claim(call, &claim);
    size_t mark = answer_size(&call->answer), array = answer_array_begin(&call->answer);
    bool more;
    for (uint64_t looks = 0; (more = stream_pending_take(claim.stream, claim.group.number,
                                  STREAM_ANY_CONSUMER, &span, 0, &pending));
        looks++) {
        if (looks == most * LOOKS_FOR_EACH || claim.count + deleted_count == most) break;
        if (call_too_long(call, mark)) break;
        if (claim_entry(call, &claim, &pending) == CLAIM_DELETED)
            deleted[deleted_count++] = pending.id;
    }
    answer_array_end(&call->answer, array, claim.count);
    answer_array(&call->answer, deleted_count);
    for (uint64_t i = 0; i < deleted_count; i++)
        reply_id(call, deleted[i]);
    size_t end = answer_size(&call->answer);
    answer_array(&call->answer, 3);
    reply_id(call, more ? pending.id : STREAM_ID_MIN);
    reply_to_front(call, mark, end);
    end_claim(call, &claim);
}

const struct command commands_stream_pending[] = {
    {"xack", -4, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY | COMMAND_REMOVES, ONE_KEY(WRITE),
        run_xack, "key group id...", "5.0.0", "O(log N) for each id",
        "Acknowledge entries, so that they are no longer pending", .kind = KIND_EDIT},
    {"xautoclaim", -6, COMMAND_WRITE | COMMAND_FAST, ONE_KEY(READ_WRITE), run_xautoclaim,
        "key group consumer idle-ms first-id [COUNT count] [JUSTID]", "6.2.0",
        "O(log N) for each entry",
        "Transfer entries that have been pending for long to a consumer"},
    {"xclaim", -6, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(READ_WRITE), run_xclaim,
        "key group consumer idle-ms id... [IDLE ms] [TIME time-ms] [RETRYCOUNT count] [FORCE] "
        "[JUSTID] [LASTID last-id]",
        "5.0.0", "O(log N) for each id", "Transfer pending entries to another consumer"},
    {"xnack", -7, COMMAND_WRITE | COMMAND_FAST | COMMAND_MANY, ONE_KEY(WRITE), run_xnack,
        "key group (SILENT|FAIL|FATAL) IDS count id... [RETRYCOUNT count] [FORCE]", "8.8.0",
        "O(log N) for each id", "Release pending entries, so that any consumer can claim them"},
    {"xpending", -3, COMMAND_READ, ONE_KEY(READ), run_xpending,
        "key group [[IDLE ms] first-id last-id count [consumer]]", "5.0.0",
        "O(log N) for each entry or consumer", "Get the pending entries of a group"},
    {.name = NULL},
};

#include "cluster/node/level.h"
#include "exec/call/mode.h"
#include "exec/call/refuse.h"
#include "exec/call/waiter.h"
#include "modules/changefeed/tail.h"
#include "server/redis/command.h"
#include "server/redis/tracking.h"

/* CLIENT TRACKING and its neighbours: what a client says of the keys that it keeps. */

enum {
    PREFIXES_MAX = 256, /* of one client */
    CHOSEN = TRACKER_BCAST | TRACKER_OPTIN | TRACKER_OPTOUT | TRACKER_NOLOOP,
};

struct options {
    uint32_t flags;
    struct session *target;
    struct bytes prefixes[COMMAND_OPTIONS_MAX];
    uint32_t count;
};

static bool read_target(struct call *call, struct bytes argument, struct options *options)
{
    int64_t id;
    if (options->target != NULL)
        return refuse(call, "A client can only redirect to a single other client");
    if (!integer_argument(call, argument, &id)) return false;
    options->target = session_find(call_server(call), (uint64_t)id);
    return options->target != NULL ||
        refuse(call, "The client ID you want redirect to does not exist");
}

static bool read_options(struct call *call, struct options *options)
{
    ASSERT(call->argc <= COMMAND_OPTIONS_MAX);
    for (uint32_t i = 3; i < call->argc; i++) {
        struct bytes option = call->argv[i];
        bool more = i + 1 < call->argc;
        if (more && argument_is(option, "redirect")) {
            if (!read_target(call, call->argv[++i], options)) return false;
        } else if (more && argument_is(option, "prefix")) {
            options->prefixes[options->count++] = call->argv[++i];
        } else if (argument_is(option, "bcast")) {
            options->flags |= TRACKER_BCAST;
        } else if (argument_is(option, "optin")) {
            options->flags |= TRACKER_OPTIN;
        } else if (argument_is(option, "optout")) {
            options->flags |= TRACKER_OPTOUT;
        } else if (argument_is(option, "noloop")) {
            options->flags |= TRACKER_NOLOOP;
        } else {
            return refuse_syntax(call);
        }
    }
    return true;
}

static bool modes_fit(struct call *call, const struct options *options)
{
    enum { OPT = TRACKER_OPTIN | TRACKER_OPTOUT };
    const struct tracker *tracker = call_session(call)->tracker;
    uint32_t flags = options->flags, before = tracker != NULL ? tracker->flags : flags;
    if ((flags & TRACKER_BCAST) == 0 && options->count > 0)
        return refuse(call, "PREFIX option requires BCAST mode to be enabled");
    if (((flags ^ before) & TRACKER_BCAST) != 0) {
        return refuse(call,
            "You can't switch BCAST mode on/off before disabling tracking for this client, and "
            "then re-enabling it with a different mode.");
    }
    if ((flags & TRACKER_BCAST) != 0 && (flags & OPT) != 0)
        return refuse(call, "OPTIN and OPTOUT are not compatible with BCAST");
    if ((flags & OPT) == OPT)
        return refuse(call, "You can't specify both OPTIN mode and OPTOUT mode");
    if (((flags | before) & OPT) == OPT) {
        return refuse(call,
            "You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and "
            "then re-enabling it with a different mode.");
    }
    return true;
}

static bool overlap(struct call *call, struct bytes prefix, struct bytes other, const char *which)
{
    if (!bytes_have_prefix(prefix, other) && !bytes_have_prefix(other, prefix)) return false;
    reply_error(call,
        "Prefix '%.*s' overlaps with %s prefix '%.*s'. Prefixes for a single client must not "
        "overlap.",
        QUOTED(prefix), which, QUOTED(other));
    return true;
}

static bool prefixes_fit(struct call *call, const struct options *options)
{
    const struct tracker *tracker = call_session(call)->tracker;
    size_t had = tracker != NULL ? tracker->prefixes.count : 0;
    if (had + options->count > PREFIXES_MAX)
        return refuse(call, "a client tracks up to 256 prefixes");
    for (uint32_t i = 0; i < options->count; i++) {
        struct bytes prefix = options->prefixes[i];
        if (prefix.size > KEY_SIZE_MAX) return refuse(call, "prefix is longer than 4096 bytes");
        for (size_t k = 0; k < had; k++) {
            if (overlap(call, prefix, buffer_view(&tracker->prefixes.at[k].prefix), "an existing"))
                return false;
        }
        for (uint32_t k = i + 1; k < options->count; k++) {
            if (overlap(call, prefix, options->prefixes[k], "another provided")) return false;
        }
    }
    return true;
}

static bool is_possible(struct call *call)
{
    if (!node_knows_level(call->node)) {
        answer_error(&call->answer, ANSWER_AGAIN, JUST_STARTED_TEXT);
    } else if (node_level(call->node) < LEVEL_PROGRAMS) {
        (void)refuse(call, "keys cannot be tracked until all nodes run the new version");
    } else if (!bucket_has(call->node, call->client->bucket, MODE_LEADERS)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "a bucket without leaders has no log of its changes, so its keys cannot be tracked");
    }
    return call->answer.error == ANSWER_SOUND;
}

/* The reply waits a moment for the node to follow all ranges: what is read before is invalid when it does. */
struct start {
    struct waiter waiter;
    uint64_t until_ns;
};

static void on_start_wake(struct waiter *waiter)
{
    struct session *session = session_of_client(waiter->client);
    if (!tail_is_complete(waiter->host) &&
        session->server->now_ns < ((struct start *)waiter)->until_ns) {
        waiter_sleep(waiter, 0, AWAITS_NOTHING);
        return;
    }
    session->tracker->flags &= ~(uint32_t)TRACKER_STARTS;
    struct call call = waiter_call(waiter);
    reply_ok(&call);
    waiter_finish(waiter);
}

static void answer_on(struct call *call, struct tracker *tracker)
{
    static const struct waiter_kind starts = {.wake = on_start_wake};
    bool waits = !call->in_exec && tracker->taken == 1 && !tail_is_complete(call->host);
    struct start *start =
        waits ? waiter_new(&starts, sizeof *start, call->host, call->client) : NULL;
    if (start == NULL) {
        reply_ok(call);
        return;
    }
    tracker->flags |= TRACKER_STARTS;
    start->until_ns = call_server(call)->now_ns + call->host->deadline_ns;
    waiter_sleep(&start->waiter, 0, AWAITS_NOTHING);
    waiter_block(call, start, true);
}

/* False: no memory. */
static bool add_prefixes(struct tracker *tracker, const struct options *options)
{
    for (uint32_t i = 0; i < options->count; i++) {
        if (!tracking_add_prefix(tracker, options->prefixes[i])) return false;
    }
    if ((options->flags & TRACKER_BCAST) == 0 || options->count > 0) return true;
    for (size_t i = 0; i < tracker->prefixes.count; i++) {
        if (tracker->prefixes.at[i].prefix.size == 0) return true;
    }
    return tracking_add_prefix(tracker, bytes_of("", 0));
}

static void run_tracking(struct call *call)
{
    struct options options = {0};
    if (!read_options(call, &options)) return;
    if (argument_is(call->argv[2], "off")) {
        tracking_stop(call_session(call));
        reply_ok(call);
        return;
    }
    if (!argument_is(call->argv[2], "on")) {
        reply_syntax_error(call);
        return;
    }
    if (!modes_fit(call, &options) || !prefixes_fit(call, &options) || !is_possible(call)) return;
    struct tracker *tracker = tracking_start(call_session(call), call->in_exec);
    if (tracker == NULL || !add_prefixes(tracker, &options)) {
        reply_no_memory(call);
        return;
    }
    tracker->flags = (tracker->flags & ~(uint32_t)(CHOSEN | TRACKER_BROKEN)) | options.flags;
    tracking_set_target(tracker, options.target);
    tracker->redirect = options.target != NULL ? options.target->client.id : 0;
    answer_on(call, tracker);
}

static void run_caching(struct call *call)
{
    struct tracker *tracker = call_session(call)->tracker;
    bool yes = argument_is(call->argv[2], "yes");
    if (tracker == NULL) {
        (void)refuse(call,
            "CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or "
            "OPTOUT mode enabled");
    } else if (!yes && !argument_is(call->argv[2], "no")) {
        reply_syntax_error(call);
    } else if ((tracker->flags & (yes ? TRACKER_OPTIN : TRACKER_OPTOUT)) == 0) {
        reply_error(call, "CLIENT CACHING %s is only valid when tracking is enabled in %s mode.",
            yes ? "YES" : "NO", yes ? "OPTIN" : "OPTOUT");
    } else {
        tracker->flags |= TRACKER_CACHING;
        reply_ok(call);
    }
}

static int64_t redirect_of(const struct tracker *tracker)
{
    return tracker != NULL ? (int64_t)tracker->redirect : -1;
}

static void run_getredir(struct call *call)
{
    answer_integer(&call->answer, redirect_of(call_session(call)->tracker));
}

static void run_trackinginfo(struct call *call)
{
    static const struct {
        uint32_t flags;
        const char *word;
    } words[] = {{TRACKER_BCAST, "bcast"}, {TRACKER_OPTIN, "optin"},
        {TRACKER_OPTIN | TRACKER_CACHING, "caching-yes"}, {TRACKER_OPTOUT, "optout"},
        {TRACKER_OPTOUT | TRACKER_CACHING, "caching-no"}, {TRACKER_NOLOOP, "noloop"},
        {TRACKER_BROKEN, "broken_redirect"}};
    enum { WORDS = sizeof words / sizeof *words };
    const struct tracker *tracker = call_session(call)->tracker;
    struct answer *answer = &call->answer;
    const char *said[1 + WORDS] = {tracker != NULL ? "on" : "off"};
    size_t count = 1, prefixes = tracker != NULL ? tracker->prefixes.count : 0;
    for (size_t i = 0; i < WORDS && tracker != NULL; i++) {
        if ((tracker->flags & words[i].flags) == words[i].flags) said[count++] = words[i].word;
    }
    answer_map(answer, 3);
    answer_text(answer, "flags");
    answer_set(answer, count);
    for (size_t i = 0; i < count; i++)
        answer_text(answer, said[i]);
    reply_integer_field(call, "redirect", redirect_of(tracker));
    answer_text(answer, "prefixes");
    answer_array(answer, prefixes);
    for (size_t i = 0; i < prefixes; i++)
        answer_bytes(answer, buffer_view(&tracker->prefixes.at[i].prefix));
}

const struct command commands_tracking[] = {
    {"client|caching", 3, COMMAND_LOADING | COMMAND_SETS_STATE, NO_KEYS, run_caching, "YES|NO",
        "6.0.0", "O(1)", "Choose whether the keys of the next command are tracked",
        .kind = KIND_CLIENT_CACHING},
    {"client|getredir", 2, COMMAND_LOADING, NO_KEYS, run_getredir, "", "6.0.0", "O(1)",
        "Get the id of the connection that receives this one's invalidations"},
    {"client|tracking", -3, COMMAND_LOADING, NO_KEYS, run_tracking,
        "(ON|OFF) [REDIRECT client-id] [BCAST] [PREFIX prefix]... [OPTIN|OPTOUT] [NOLOOP]", "6.0.0",
        "O(N) where N is the number of prefixes",
        "Turn invalidation messages for client-side caching on or off"},
    {"client|trackinginfo", 2, COMMAND_LOADING, NO_KEYS, run_trackinginfo, "", "6.2.0", "O(1)",
        "Get the tracking settings of this connection"},
    {.name = NULL},
};

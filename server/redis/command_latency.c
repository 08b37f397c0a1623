#include "exec/call/module.h"
#include "server/redis/command.h"

/* LATENCY: the commands of this node's clients that have run for latency-monitor-threshold or longer, and how long all
 * of them took. As in the slow log, the time that a reply waits for the disk and the network is no part of it; DOCTOR
 * tells of the disk. */

enum { GRAPH_ROWS = 4, GRAPH_COLUMNS = 80 };

/* The worst of each second in which something was over the threshold, and of all. */
enum { LATENCY_EVENTS = 2, LATENCY_SAMPLES = 160 };
struct latency_sample {
    int64_t wall_s, ms;
};
struct latency_event {
    struct latency_sample samples[LATENCY_SAMPLES]; /* the oldest first */
    uint32_t count;
    int64_t highest_ms;
};

struct latency_events {
    struct latency_event of[LATENCY_EVENTS];
};

struct module latency_module = {.state_size = sizeof(struct latency_events)};

static struct latency_event *events_of(const struct server *server)
{
    return MODULE_STATE(&server->op, latency_module, struct latency_events).of;
}

static const char *const event_names[LATENCY_EVENTS] = {"command", "fast-command"};

void latency_record(struct server *server, const struct command *command, uint64_t duration_ms)
{
    struct latency_event *event = &events_of(server)[command_has(command, COMMAND_FAST)];
    int64_t wall_s = node_now_ms(server->node) / 1000, ms = (int64_t)duration_ms;
    if (ms > event->highest_ms) event->highest_ms = ms;
    if (event->count == 0 || event->samples[event->count - 1].wall_s != wall_s) {
        if (event->count == LATENCY_SAMPLES)
            memmove(event->samples, event->samples + 1, --event->count * sizeof *event->samples);
        event->samples[event->count++] = (struct latency_sample){.wall_s = wall_s};
    }
    struct latency_sample *newest = &event->samples[event->count - 1];
    if (ms > newest->ms) newest->ms = ms;
}

/* NULL: there is none of this name that has samples. */
static struct latency_event *find_event(struct call *call, struct bytes name)
{
    for (size_t i = 0; i < LATENCY_EVENTS; i++) {
        struct latency_event *event = &events_of(call_server(call))[i];
        if (event->count > 0 && bytes_equal(name, bytes_of_text(event_names[i]))) return event;
    }
    return NULL;
}

static void run_latest(struct call *call)
{
    size_t mark = answer_array_begin(&call->answer);
    uint64_t count = 0;
    for (size_t i = 0; i < LATENCY_EVENTS; i++) {
        const struct latency_event *event = &events_of(call_server(call))[i];
        if (event->count == 0) continue;
        const struct latency_sample *newest = &event->samples[event->count - 1];
        answer_array(&call->answer, 4);
        answer_text(&call->answer, event_names[i]);
        answer_integer(&call->answer, newest->wall_s);
        answer_integer(&call->answer, newest->ms);
        answer_integer(&call->answer, event->highest_ms);
        count++;
    }
    answer_array_end(&call->answer, mark, count);
}

static void run_history(struct call *call)
{
    const struct latency_event *event = find_event(call, call->argv[2]);
    uint32_t count = event == NULL ? 0 : event->count;
    answer_array(&call->answer, count);
    for (uint32_t i = 0; i < count; i++) {
        answer_array(&call->answer, 2);
        answer_integer(&call->answer, event->samples[i].wall_s);
        answer_integer(&call->answer, event->samples[i].ms);
    }
}

static void run_reset(struct call *call)
{
    int64_t count = 0;
    for (size_t i = 0; i < LATENCY_EVENTS; i++) {
        struct latency_event *event = &events_of(call_server(call))[i];
        bool named = call->argc == 2;
        for (uint32_t k = 2; k < call->argc; k++)
            named = named || bytes_equal(call->argv[k], bytes_of_text(event_names[i]));
        if (!named) continue;
        count += event->count > 0;
        *event = (struct latency_event){0};
    }
    answer_integer(&call->answer, count);
}

/* A column for each of the newest samples. */
static void run_graph(struct call *call)
{
    const struct latency_event *event = find_event(call, call->argv[2]);
    if (event == NULL) {
        reply_error(call, "No samples available for event '%.*s'", QUOTED(call->argv[2]));
        return;
    }
    uint32_t first = event->count > GRAPH_COLUMNS ? event->count - GRAPH_COLUMNS : 0;
    int64_t high = 0, low = INT64_MAX;
    for (uint32_t i = first; i < event->count; i++) {
        int64_t ms = event->samples[i].ms;
        if (ms > high) high = ms;
        if (ms < low) low = ms;
    }
    struct buffer text = {0};
    buffer_printf(&text, "%.*s - high %lld ms, low %lld ms (all time high %lld ms)\n",
        QUOTED(call->argv[2]), (long long)high, (long long)low, (long long)event->highest_ms);
    for (int64_t row = GRAPH_ROWS - 1; row >= 0; row--) {
        for (uint32_t i = first; i < event->count; i++)
            buffer_printf(&text, event->samples[i].ms * GRAPH_ROWS > row * high ? "#" : " ");
        buffer_printf(&text, "\n");
    }
    int64_t now_s = node_now_ms(call->node) / 1000;
    buffer_printf(&text, "from %lld to %lld seconds ago\n",
        (long long)(now_s - event->samples[first].wall_s),
        (long long)(now_s - event->samples[event->count - 1].wall_s));
    reply_verbatim_and_free(call, &text);
}

static void describe_events(const struct server *server, struct buffer *text)
{
    if (server->latency_threshold_ms == 0) {
        buffer_printf(text,
            "Latency monitoring is disabled. Switch it on with CONFIG SET "
            "latency-monitor-threshold <milliseconds>.\n");
    }
    for (size_t i = 0; i < LATENCY_EVENTS; i++) {
        const struct latency_event *event = &events_of(server)[i];
        if (event->count > 0) {
            buffer_printf(text,
                "%s: %u latency spikes. Worst all time event %lldms. SLOWLOG GET names the "
                "commands.\n",
                event_names[i], event->count, (long long)event->highest_ms);
        } else if (server->latency_threshold_ms != 0) {
            buffer_printf(text, "%s: no latency spike was observed.\n", event_names[i]);
        }
    }
}

static void run_doctor(struct call *call)
{
    struct buffer text = {0};
    struct engine_stats stats;
    describe_events(call_server(call), &text);
    engine_stats(node_engine(call->node), &stats);
    const struct histogram *sync_ns = stats.wal.sync_ns;
    if (sync_ns != NULL && sync_ns->count > 0) {
        buffer_printf(&text,
            "Each write waits for the WAL: its syncs took %.2f ms at the median, %.2f ms at the "
            "99th percentile, and %.2f ms at most.\n",
            (double)histogram_quantile(sync_ns, 0.5) / 1e6,
            (double)histogram_quantile(sync_ns, 0.99) / 1e6, (double)sync_ns->max / 1e6);
    }
    if (call->host->throttled > 0) {
        buffer_printf(&text,
            "Commands that had to wait for space in the WAL or the memtable: %llu.\n",
            (unsigned long long)call->host->throttled);
    }
    reply_verbatim_and_free(call, &text);
}

/* How many calls took up to 1, 2, 4 ... microseconds; a bound that adds none is left out. */
static void reply_histogram(struct call *call, const struct histogram *latency_ns)
{
    enum { BOUNDS = 40 };
    uint64_t below[BOUNDS + 1] = {0}, steps = 0;
    for (uint32_t i = 0; i < BOUNDS && below[i] < latency_ns->count; i++) {
        below[i + 1] = histogram_count_below(latency_ns, UINT64_C(1000) << i);
        steps += below[i + 1] > below[i];
    }
    answer_map(&call->answer, 2);
    reply_integer_field(call, "calls", (int64_t)latency_ns->count);
    reply_map_field(call, "histogram_usec", steps);
    for (uint32_t i = 0; i < BOUNDS; i++) {
        if (below[i + 1] <= below[i]) continue;
        answer_integer(&call->answer, INT64_C(1) << i);
        answer_integer(&call->answer, (int64_t)below[i + 1]);
    }
}

/* The command's times, if it has run and the call asks for them; else NULL. */
static const struct histogram *wanted_times(
    struct call *call, const struct command *table, uint32_t index)
{
    const struct command_stats *stats = call_server(call)->command_stats;
    const struct histogram *latency_ns = stats == NULL ? NULL : stats[index].latency_ns;
    if (latency_ns == NULL || latency_ns->count == 0) return NULL;
    for (uint32_t i = 2; i < call->argc; i++) {
        const struct command *named = command_find(call->argv[i]);
        if (named != NULL &&
            (named == &table[index] || command_is_subcommand_of(&table[index], named)))
            return latency_ns;
    }
    return call->argc == 2 ? latency_ns : NULL;
}

static void run_histogram(struct call *call)
{
    uint32_t count;
    uint64_t found = 0;
    const struct command *table = command_table(&count);
    for (uint32_t i = 0; i < count; i++)
        found += wanted_times(call, table, i) != NULL;
    answer_map(&call->answer, found);
    for (uint32_t i = 0; i < count; i++) {
        const struct histogram *latency_ns = wanted_times(call, table, i);
        if (latency_ns == NULL) continue;
        answer_text(&call->answer, table[i].name);
        reply_histogram(call, latency_ns);
    }
}

const struct command commands_latency[] = {
    {CONTAINER_ROW("latency", "2.8.13", "Commands that report slow events")},
    {"latency|doctor", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_doctor, "", "2.8.13",
        "O(1)", "Return a human readable latency analysis report"},
    {"latency|graph", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_graph, "event", "2.8.13",
        "O(1)", "Return a latency graph for the event"},
    {HELP_ROW("latency|help", "2.8.13")},
    {"latency|histogram", -2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_histogram,
        "[command]...", "7.0.0", "O(N) where N is the number of commands",
        "Return the cumulative distribution of latencies of some commands or all"},
    {"latency|history", 3, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_history, "event", "2.8.13",
        "O(1)", "Return timestamp-latency samples for the event"},
    {"latency|latest", 2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_latest, "", "2.8.13",
        "O(1)", "Return the latest latency samples for all events"},
    {"latency|reset", -2, COMMAND_ADMIN | COMMAND_LOADING, NO_KEYS, run_reset, "[event]...",
        "2.8.13", "O(1)", "Reset latency data for one or more events"},
    {.name = NULL},
};

#include <malloc.h>
#include <stdio.h>

#include "exec/call/collections.h"
#include "modules/acl/sight.h"
#include "server/redis/command.h"

/* MEMORY: what a key takes, and this node. The figures are those of INFO under the names that Redis has here. */

static void run_memory_usage(struct call *call)
{
    enum { OVERHEAD = 48 }; /* of an entry beside its bytes */
    struct value value;
    int64_t samples = 5; /* as in Redis */
    for (uint32_t i = 3; i < call->argc; i++) {
        if (!argument_is(call->argv[i], "samples") || i + 1 >= call->argc) {
            reply_syntax_error(call);
            return;
        }
        if (!integer_argument(call, call->argv[++i], &samples)) return;
        if (samples < 0) {
            reply_syntax_error(call);
            return;
        }
    }
    enum err found = call_get_header(call, call->argv[2], &value);
    if (found == ERR_REPLIED) return;
    if (found == ERR_NOT_FOUND) {
        answer_null(&call->answer);
        return;
    }
    uint64_t size = OVERHEAD + round_up(call->argv[2].size, 8) + round_up(value.bytes.size, 8);
    if ((value.flags & VALUE_LARGE) != 0) {
        struct collection *collection = call_open_value(call, call->argv[2], &value);
        if (collection == NULL) return;
        size += collection_parts_size(collection, samples == 0 ? UINT64_MAX : (uint64_t)samples);
    }
    answer_integer(&call->answer, (int64_t)size);
}

static void reply_ratio_field(struct call *call, const char *name, uint64_t part, uint64_t whole)
{
    char text[32];
    snprintf(text, sizeof text, "%.2f", whole == 0 ? 0 : (double)part / (double)whole);
    answer_text(&call->answer, name);
    answer_real(&call->answer, bytes_of_text(text));
}

static void run_memory_stats(struct call *call)
{
    struct memory_report memory = report_memory(call_server(call));
    uint64_t dataset = memory.used - memory.clients;
    if (!client_may_use_all(call->client, ACL_READ)) memory.keys = 0; /* as INFO tells none */
    answer_map(&call->answer, 14);
    reply_integer_field(call, "peak.allocated", (int64_t)memory.peak);
    reply_integer_field(call, "total.allocated", (int64_t)memory.used);
    reply_integer_field(call, "startup.allocated", 0);
    reply_integer_field(call, "replication.backlog", 0);
    reply_integer_field(call, "clients.slaves", 0);
    reply_integer_field(call, "clients.normal", (int64_t)memory.clients);
    reply_integer_field(call, "overhead.total", (int64_t)memory.clients);
    reply_integer_field(call, "keys.count", (int64_t)memory.keys);
    reply_integer_field(
        call, "keys.bytes-per-key", memory.keys == 0 ? 0 : (int64_t)(dataset / memory.keys));
    reply_integer_field(call, "dataset.bytes", (int64_t)dataset);
    reply_ratio_field(call, "dataset.percentage", 100 * dataset, memory.used);
    reply_ratio_field(call, "peak.percentage", 100 * memory.used, memory.peak);
    reply_ratio_field(call, "fragmentation", memory.resident, memory.used);
    reply_integer_field(
        call, "fragmentation.bytes", (int64_t)memory.resident - (int64_t)memory.used);
}

static void run_memory_doctor(struct call *call)
{
    struct server *server = call_server(call);
    struct memory_report memory = report_memory(server);
    struct buffer text = {0};
    const double mib = 1 << 20;
    buffer_printf(&text,
        "Memtables use %.1f of %.1f MiB (--memory), connections %.1f of %.1f MiB "
        "(--client-memory).\n"
        "%.1f MiB are resident, with pages of the store that the system takes back when it needs "
        "them.\n",
        (double)(memory.used - memory.clients) / mib, (double)server->config.memory / mib,
        (double)memory.clients / mib, (double)server->config.client_memory / mib,
        (double)memory.resident / mib);
    buffer_printf(&text, "%s\n",
        clients_over_budget(server)
            ? "Connections are over their budget: CLIENT LIST shows each client's use as tot-mem."
            : "No memory issue was found: data does not have to fit into memory.");
    reply_verbatim_and_free(call, &text);
}

static void run_memory_purge(struct call *call)
{
    (void)malloc_trim(0);
    reply_ok(call);
}

/* As a Redis that is built with the system's allocator. */
static void run_memory_malloc_stats(struct call *call)
{
    answer_verbatim(&call->answer, bytes_of_text("Stats not supported for the current allocator"));
}

const struct command commands_memory[] = {
    {CONTAINER_ROW("memory", "4.0.0", "Commands that report the use of memory")},
    {"memory|help", 2, 0, NO_KEYS, reply_help, "", "4.0.0", "O(1)",
        "Show helpful text about the different subcommands"},
    {"memory|usage", -3, COMMAND_READ, SPECS(KEY_AT(2, METADATA)), run_memory_usage,
        "key [SAMPLES count]", "4.0.0", "O(1)", "Estimate the memory usage of a key"},
    {"memory|doctor", 2, 0, NO_KEYS, run_memory_doctor, "", "4.0.0", "O(1)",
        "Report problems with memory"},
    {"memory|malloc-stats", 2, 0, NO_KEYS, run_memory_malloc_stats, "", "4.0.0", "O(1)",
        "Get the allocator's statistics"},
    {"memory|purge", 2, 0, NO_KEYS, run_memory_purge, "", "4.0.0",
        "Depends on how much memory is free", "Ask the allocator to release memory"},
    {"memory|stats", 2, COMMAND_COUNTS | COMMAND_FOLLOWS, NO_KEYS, run_memory_stats, "", "4.0.0",
        "O(1)", "Show memory usage details"},
    {.name = NULL},
};

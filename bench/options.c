#include <string.h>
#include <strings.h>

#include "bench/bench_internal.h"
#include "storage/effect.h"

/* The command line of the bench. */

#define FIELD(member) OPTION_FIELD(struct bench_options, member)
#define MODES "leader|directory|quorum|gossip"
#define COMMANDS                                                                                   \
    "hset, hincrby, hget, hgetall, lpush, rpush, lpop, lrange, sadd, sismember, zadd, zpopmin, "   \
    "zremrangebyrank, zscore or zrange"

static const struct {
    const char *name;
    enum distribution distribution;
    uint32_t parts[OPERATION_COUNT];
    const char *commands[2]; /* about collections */
} workloads[] = {
    [WORKLOAD_SET] = {"set", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_SET] = 1}},
    [WORKLOAD_GET] = {"get", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_GET] = 1}},
    [WORKLOAD_MIXED] = {"mixed", DISTRIBUTION_UNIFORM, .parts = {0}}, /* as --ratio says */
    [WORKLOAD_A] = {"a", DISTRIBUTION_ZIPFIAN, .parts = {[OPERATION_GET] = 1, [OPERATION_SET] = 1}},
    [WORKLOAD_B] = {"b", DISTRIBUTION_ZIPFIAN,
        .parts = {[OPERATION_GET] = 19, [OPERATION_SET] = 1}},
    [WORKLOAD_C] = {"c", DISTRIBUTION_ZIPFIAN, .parts = {[OPERATION_GET] = 1}},
    [WORKLOAD_D] = {"d", DISTRIBUTION_LATEST,
        .parts = {[OPERATION_GET] = 19, [OPERATION_INSERT] = 1}},
    [WORKLOAD_E] = {"e", DISTRIBUTION_ZIPFIAN,
        .parts = {[OPERATION_SCAN] = 19, [OPERATION_INSERT] = 1}},
    [WORKLOAD_F] = {"f", DISTRIBUTION_ZIPFIAN, .parts = {[OPERATION_GET] = 1, [OPERATION_RMW] = 1}},
    [WORKLOAD_WATCH] = {"watch", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_WATCH] = 1}},
    [WORKLOAD_OWN] = {"own", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_OWN] = 1}},
    [WORKLOAD_OWN_INCR] = {"own-incr", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_INCR] = 1}},
    [WORKLOAD_JOBS] = {"jobs", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_JOB] = 1}},
    [WORKLOAD_TRIPS] = {"trips", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_TRIPS] = 1}},
    [WORKLOAD_HASH] = {"hash", .commands = {"hset", "hget"}},
    [WORKLOAD_LIST] = {"list", .commands = {"rpush", "lrange"}},
    [WORKLOAD_SETS] = {"sets", .commands = {"sadd", "sismember"}},
    [WORKLOAD_ZSET] = {"zset", .commands = {"zadd", "zscore"}},
    [WORKLOAD_QUEUE] = {"queue", .commands = {"zpopmin"}},
    [WORKLOAD_SCAN] = {"scan", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_SCAN] = 1}},
    [WORKLOAD_APPLY] = {"apply", DISTRIBUTION_UNIFORM, .parts = {[OPERATION_SET] = 1}},
};

static const char *take_workload(void *values, const char *text)
{
    struct bench_options *options = values;
    for (size_t i = 0; i < sizeof workloads / sizeof *workloads; i++) {
        options->workload = (enum workload_kind)i;
        if (strcasecmp(text, workloads[i].name) == 0) return NULL;
    }
    return "write set, get, mixed, a to f, own, own-incr, watch, jobs, trips, hash, list, sets, "
           "zset, queue, scan or apply";
}

static const char *take_command(void *values, const char *text)
{
    struct bench_options *options = values;
    options->command = collection_command_named(text);
    return options->command != NULL ? NULL : "write " COMMANDS;
}

/* Sets the parts of the mixed workload; those of any other replace them. */
static const char *take_ratio(void *values, const char *text)
{
    uint32_t *parts = ((struct bench_options *)values)->mix.parts;
    uint32_t *set = &parts[OPERATION_SET], *get = &parts[OPERATION_GET];
    char rest;
    bool valid = sscanf(text, "%u:%u%c", set, get, &rest) == 2 && *set + *get > 0 &&
        *set <= 1000000 && *get <= 1000000;
    return valid ? NULL : "write SET:GET, as in 1:10";
}

static const char *take_nodes(void *values, const char *text)
{
    struct bench_options *options = values;
    for (size_t size;; text += size + 1) {
        size = strcspn(text, ",");
        if (options->node_count == NODES_MAX) return "write up to 64 addresses";
        const char *advice = remote_address(bytes_of(text, size), REMOTE_RESP_PORT,
            options->nodes[options->node_count++], &options->access.tls_url);
        if (advice != NULL) return advice;
        if (text[size] == '\0') return NULL;
    }
}

const struct option_spec bench_flags[] = {
    {.help = "Target"},
    {"node", "HOST:PORT[,...]", .fallback = "127.0.0.1:7379",
        "RESP server to load, or a node's HTTP address (default 127.0.0.1:7379; also "
        "DURAMEN_NODE). "
        "Several, here or by repeating the flag, are nodes of one cluster: connections are spread "
        "over those that answer",
        .variable = "DURAMEN_NODE", .take = take_nodes},
    {"password", "TEXT", OPTION_SECRET, FIELD(password), "",
        "AUTH with it (or set DURAMEN_PASSWORD)", .variable = "DURAMEN_PASSWORD"},
    REMOTE_OPTIONS(struct bench_options, access),
    {"users", "N", OPTION_AMOUNT, FIELD(users), "",
        "Spread the connections over N users: the name of --user followed by 0 to N-1", .least = 1,
        .most = 1000000},
    {"resp3", NULL, OPTION_SWITCH, FIELD(resp3), "", "Open connections with HELLO 3"},
    {"wait", "N", OPTION_AMOUNT, FIELD(wait), "",
        "Send WAIT N after every SET; both are one operation (Redis with replicas)", .least = 1,
        .most = 9},
    {"engine", "NAME[,NAME...]", OPTION_TEXT, FIELD(engines), "",
        "Instead of a server, engines in this process: duramen, lmdb, rocksdb, log, disk. Several "
        "are measured in turn, round by round. NAME:IO chooses the WAL's back end, as in "
        "log:dsync,log:ring-dsync"},
    {.help = "Load"},
    {"workload", "NAME", .fallback = "",
        "set (default), get, mixed, the YCSB mixes a to f; own (read, then write, under the lease "
        "on the key), own-incr, watch (the same as a transaction); jobs (a program reads ten keys "
        "and writes two), trips (a client does); hash, list, sets, zset (writes and reads of one "
        "type), queue (ZADD and ZPOPMIN in turn on one key); for engines also scan and apply",
        .take = take_workload},
    {"command", "NAME", .fallback = "",
        "Only this command about collections, or the one that takes from the queue: " COMMANDS,
        .take = take_command},
    {"locality", "PERCENT", OPTION_AMOUNT, FIELD(mix.locality), "100",
        "Give each node a share of the keys; this percentage of its clients' requests goes to that "
        "share, the rest to other nodes' keys (default: all use all keys; own and own-incr: 100)",
        .most = 100},
    {"ratio", "SET:GET", .fallback = "1:10", "Ratio of writes to reads in the mixed workload",
        .take = take_ratio},
    {"clients", "N", OPTION_AMOUNT, FIELD(clients), "50", "Connections", .least = 1,
        .most = 100000},
    {"pipeline", "N", OPTION_AMOUNT, FIELD(pipeline), "1", "Requests in flight on each connection",
        .least = 1, .most = 100000},
    {"rate", "N", OPTION_AMOUNT, FIELD(rate), "",
        "Open loop: N arrivals a second whatever the answers do; latency counts from the arrival",
        .least = 1, .most = 1000000000},
    {"seconds", "S", OPTION_REAL, FIELD(seconds), "10", "Measured time", .up_to = 1e6},
    {"warmup", "S", OPTION_REAL, FIELD(warmup), "0", "Warm-up time, which is not measured",
        .above = -1e-9, .up_to = 1e6},
    {"requests", "N", OPTION_AMOUNT, FIELD(requests), "", "Stop after N requests instead",
        .least = 1, .most = UINT64_MAX / 2},
    {"threads", "N", OPTION_AMOUNT, FIELD(threads), "1",
        "RESP: generator threads (default 1). Engines: threads that block in put or get",
        .least = 1, .most = 4096},
    {"in-flight", "N", OPTION_AMOUNT, FIELD(in_flight), "",
        "Engines: one thread keeps N writes in flight; engines without that use N threads",
        .least = 1, .most = 1u << 20},
    {"rounds", "N", OPTION_AMOUNT, FIELD(rounds), "1", "Repeat, and report the median", .least = 1,
        .most = ROUNDS_MAX},
    {"busy", "N", OPTION_AMOUNT, FIELD(busy), "", "N threads that do nothing but occupy the CPUs",
        .most = 1024},
    {.help = "Data"},
    {"keys", "N", OPTION_AMOUNT, FIELD(keys), "1M",
        "Keys \"key:000000000000\" up to N (default 1,000,000) or, of collections, 100,000",
        .least = 1, .most = 100000000000},
    {"elements", "N", OPTION_AMOUNT, FIELD(elements), "",
        "Elements of each collection (default 10; lrange and zrange: 100; queue: 10,000)",
        .least = 1, .most = 100000000},
    {"value-size", "BYTES", OPTION_AMOUNT, FIELD(value_size), "100",
        "Size of values (default 100) or, in collections, 16", .most = VALUE_SIZE_MAX},
    {"random-values", NULL, OPTION_SWITCH, FIELD(random_values), "",
        "Other bytes in every value; else one block that no compressor can shrink"},
    {"distribution", "NAME", OPTION_CHOICE, FIELD(mix.distribution), "",
        "uniform, zipfian, latest, sweep: all in turn (default: as the workload says)",
        .words = "uniform|zipfian|latest|sweep"},
    {"theta", "X", OPTION_REAL, FIELD(mix.theta), "0.99", "Skew of zipfian, above 0 and below 1",
        .up_to = 0.9999},
    {"bucket", "NAME", OPTION_TEXT, 'b', FIELD(bucket), "",
        "Bucket of the keys; made if there is none, in mode directory or with --mode (own and "
        "own-incr: bench)"},
    {"mode", "MODE", OPTION_WORD, FIELD(mode), "",
        "Mode of that bucket: leader, directory, quorum or gossip (its name by default: "
        "bench-MODE)",
        .words = MODES},
    {"load", NULL, OPTION_SWITCH, FIELD(load), "", "Write all keys first (engines always do)"},
    {"load-only", NULL, OPTION_SWITCH, FIELD(load_only), "", "Write all keys and stop"},
    {"seed", "N", OPTION_AMOUNT, FIELD(mix.seed), "1", "Seed of all random choices",
        .most = UINT64_MAX},
    {.help = "Engines"},
    {"dir", "DIR", OPTION_TEXT, FIELD(dir), "",
        "Where engines keep their data (default: a temporary directory)"},
    {"memory", "BYTES", OPTION_AMOUNT, FIELD(memory), "",
        "Memtables or block cache (default 512MiB)", .least = 1u << 20, .most = 1ull << 44},
    {"log-bytes", "BYTES", OPTION_AMOUNT, FIELD(log_bytes), "",
        "Disk space for the WAL (default: the engine's)", .least = 1u << 20, .most = 1ull << 44},
    {"ranges", "N", OPTION_AMOUNT, FIELD(ranges), "",
        "Ranges of a new store (default: the engine's)", .least = 1, .most = 16384},
    {"log-io", "NAME", OPTION_CHOICE, FIELD(log_io), "",
        "auto, dsync, ring-dsync, ring-link, posix",
        .words = "auto|dsync|ring-dsync|ring-link|posix"},
    {"checkpoint", "on|off", OPTION_CHOICE, FIELD(checkpoint), "on", "Checkpoints while measuring",
        .words = "off|on"},
    {"dirty", "PERCENT", OPTION_AMOUNT, FIELD(dirty), "",
        "Rewrite that share of the keys after the load, so that it is still in the memtable",
        .most = 100},
    {"read", NULL, .fallback = "", "Same as --workload get", .take = take_workload,
        .implied = "get"},
    {"scan", NULL, .fallback = "", "Same as --workload scan", .take = take_workload,
        .implied = "scan"},
    {.help = "Output"},
    {"json", "FILE", OPTION_TEXT, FIELD(json), "",
        "Everything as one JSON object; with - or without a FILE on standard output"},
    {"plot", "FILE.svg", OPTION_TEXT, FIELD(plot), "", "Latency and throughput as a picture"},
    {"emit", "FILE", OPTION_TEXT, FIELD(emit), "",
        "Write the load as RESP commands into FILE ('-': standard output) and stop"},
    {"no-progress", NULL, OPTION_SWITCH, FIELD(quiet), "", "No progress line"},
    {0},
};

static void use_command(struct bench_options *options, const struct collection_command *command)
{
    bool queue = options->workload == WORKLOAD_QUEUE;
    options->commands[command->operation] = command;
    options->mix.parts[queue ? OPERATION_QUEUE : command->operation] = 1;
    options->loader = command->loader;
}

/* Which commands are sent to collections, if any are. */
static void finish_commands(const struct command_line *line, struct bench_options *options)
{
    const struct collection_command *command = options->command;
    const char *const *names = workloads[options->workload].commands;
    bool queue = options->workload == WORKLOAD_QUEUE;
    if (command == NULL) {
        for (size_t i = 0; i < 2 && names[i] != NULL; i++)
            use_command(options, collection_command_named(names[i]));
        return;
    }
    if (names[0] == NULL && options->workload != WORKLOAD_SET)
        subcommand_refuse(
            line, "workload %s takes no --command; leave one of them out", options->workload_name);
    if (queue && (command->operation != OPERATION_POP || command->loader != queue_adder.loader))
        subcommand_refuse(
            line, "a queue cannot use this --command; write zpopmin or zremrangebyrank");
    if (!queue) options->workload_name = command->name;
    memset(options->mix.parts, 0, sizeof options->mix.parts);
    use_command(options, command);
}

/* Collections have defaults of their own, and what takes elements away finds some. */
static void finish_collections(const struct command_line *line, struct bench_options *options)
{
    const struct collection_command *command = options->command;
    bool queue = options->workload == WORKLOAD_QUEUE;
    if (command == NULL && workloads[options->workload].commands[0] == NULL) {
        if (options->elements > 0)
            subcommand_refuse(line,
                "--elements is for collections; add --workload hash, list, sets, zset or queue");
        return;
    }
    finish_commands(line, options);
    if (options->engines != NULL || options->emit != NULL || options->wait > 0)
        subcommand_refuse(line,
            "--engine, --emit and --wait are for strings, not for collections; leave them out");
    if (options->load && options->loader == NULL)
        subcommand_refuse(line, "%s starts with no data; leave --load out", options->workload_name);
    if (!subcommand_given(line, "keys")) options->keys = queue ? 1 : 100000;
    if (!subcommand_given(line, "value-size")) options->value_size = 16;
    if (options->elements == 0) {
        bool span = command != NULL && command->expected == EXPECT_SPAN;
        options->elements = queue ? 10000 : span ? ELEMENTS_AT_ONCE : 10;
    }
    if (options->value_size > 64 << 10)
        subcommand_refuse(line, "--value-size is too large for collections; write at most 64KiB");
    if (options->commands[OPERATION_POP] != NULL) options->load = true;
    if (options->mix.parts[OPERATION_POP] == 0) return;
    if (!subcommand_given(line, "distribution")) options->mix.distribution = DISTRIBUTION_SWEEP;
    if (options->requests == 0 && !subcommand_given(line, "seconds"))
        options->requests = options->keys * options->elements;
}

/* The workload is one that buckets of the mode can run. */
static void finish_mode(const struct command_line *line, struct bench_options *options)
{
    enum {
        RMW = 1 << OPERATION_RMW,
        WATCH = 1 << OPERATION_WATCH | 1 << OPERATION_TRIPS,
        OWN = 1 << OPERATION_OWN,
        JOB = 1 << OPERATION_JOB,
    };
    static const struct {
        const char *bucket;
        uint32_t lacks; /* operations */
        const char *reason;
    } modes[] = {
        {"bench-leader", OWN, "only directory buckets have leases on keys"},
        {"bench-directory", WATCH, "the holder of a key's lease needs no WATCH"},
        {"bench-quorum", RMW | WATCH | OWN | JOB | 1 << OPERATION_INCR,
            "a write that depends on what was read needs a leader"},
        {"bench-gossip", WATCH | OWN | JOB, "transactions need a leader"},
    };
    uint32_t *parts = options->mix.parts;
    int i = option_word(MODES, options->mode);
    if (options->bucket == NULL) options->bucket = modes[i].bucket;
    if (strcmp(options->mode, "gossip") == 0) { /* there, such a value is a counter */
        parts[OPERATION_INCR] += parts[OPERATION_RMW];
        parts[OPERATION_RMW] = 0;
    }
    for (int operation = 0; operation < OPERATION_COUNT; operation++) {
        if (parts[operation] > 0 && (modes[i].lacks >> operation & 1) != 0)
            subcommand_refuse(line,
                "workload %s does not run in a bucket of mode %s: %s; choose another --mode",
                options->workload_name, options->mode, modes[i].reason);
    }
}

/* Whose keys clients use, and in which bucket. */
static void finish_shares(const struct command_line *line, struct bench_options *options)
{
    bool local = subcommand_given(line, "locality");
    enum workload_kind workload = options->workload;
    bool own = workload == WORKLOAD_OWN || workload == WORKLOAD_OWN_INCR;
    bool jobs = workload == WORKLOAD_JOBS || workload == WORKLOAD_TRIPS;
    if (own && options->bucket == NULL) options->bucket = "bench";
    if (own || local) options->mix.shares = options->node_count;
    if (options->keys < options->mix.shares)
        subcommand_refuse(line, "--keys is below the number of nodes, which share them; raise it");
    if (options->engines != NULL &&
        (options->bucket != NULL || local || workload == WORKLOAD_WATCH || jobs)) {
        subcommand_refuse(line,
            "--bucket, --mode, --locality and workloads own, own-incr, watch, jobs and trips are "
            "for RESP; leave them or --engine out");
    }
    if (workload == WORKLOAD_OWN_INCR && options->load)
        subcommand_refuse(
            line, "--load writes values, and own-incr starts with no data; leave it out");
    if (jobs && options->load)
        subcommand_refuse(line, "jobs write the keys that they miss; leave --load out");
    if ((workload != WORKLOAD_OWN && workload != WORKLOAD_WATCH && workload != WORKLOAD_TRIPS) ||
        options->load_only)
        return;
    /* who waits for one right while it has another may wait for one who waits for that */
    if (options->pipeline > 1 || options->wait > 0) {
        subcommand_refuse(line,
            "workload %s sends one request at a time; leave --pipeline and --wait out",
            options->workload_name);
    }
}

void options_finish(const struct command_line *line)
{
    struct bench_options *options = line->values;
    struct workload_config *mix = &options->mix;
    options->workload_name = workloads[options->workload].name;
    mix->scan_max = 100;
    if (options->workload != WORKLOAD_MIXED)
        memcpy(mix->parts, workloads[options->workload].parts, sizeof mix->parts);
    if (!subcommand_given(line, "distribution"))
        mix->distribution = workloads[options->workload].distribution;
    if (options->users > 0 && options->access.user == NULL)
        subcommand_refuse(line, "--users needs --user, with which their names begin; add it");
    if (options->access.key != NULL && options->access.cert == NULL)
        subcommand_refuse(line, "--key is that of the certificate in --cert; did you mean --keys?");
    if (options->load_only) options->load = true;
    finish_collections(line, options);
    if (options->mode != NULL) finish_mode(line, options);
    finish_shares(line, options);
    if (options->engines == NULL) {
        if (options->workload == WORKLOAD_SCAN || options->workload == WORKLOAD_APPLY) {
            subcommand_refuse(
                line, "workload %s measures an engine; add --engine", options->workload_name);
        }
        if (options->in_flight > 0) {
            subcommand_refuse(
                line, "--in-flight is for engines; over RESP use --clients and --pipeline");
        }
    } else if (options->rate > 0) {
        subcommand_refuse(
            line, "--rate is for RESP, as engines run in a closed loop; leave it out");
    }
    if (options->mix.distribution == DISTRIBUTION_LATEST && options->keys < 2) {
        subcommand_refuse(line, "--distribution latest needs --keys of at least 2");
    }
    if ((uint64_t)options->pipeline * options->value_size > (256u << 20)) {
        subcommand_refuse(
            line, "--pipeline times --value-size is above 256 MiB; lower one of them");
    }
}

void options_describe(const struct bench_options *options, char *at, size_t size)
{
    static const char *const distributions[] = {"uniform", "zipfian", "latest", "sweep"};
    char keys[32];
    char value[32];
    char load[160];
    report_count(options->keys, keys, sizeof keys);
    report_bytes(options->value_size, value, sizeof value);
    if (options->engines != NULL && options->in_flight > 0) {
        snprintf(load, sizeof load, "%u in flight", options->in_flight);
    } else if (options->engines != NULL) {
        snprintf(
            load, sizeof load, "%u thread%s", options->threads, options->threads == 1 ? "" : "s");
    } else if (options->rate > 0) {
        char rate[32];
        report_count(options->rate, rate, sizeof rate);
        snprintf(load, sizeof load, "open loop %s/s over %u connections, window %u", rate,
            options->clients, options->pipeline);
    } else {
        snprintf(
            load, sizeof load, "closed loop %u clients x %u", options->clients, options->pipeline);
    }
    if (options->engines == NULL && options->node_count > 1) {
        size_t used = strlen(load);
        snprintf(load + used, sizeof load - used, " over %u nodes", options->node_count);
    }
    snprintf(at, size, "%s, %s, %s keys %s, values %s%s, seed %llu%s", options->workload_name, load,
        keys, distributions[options->mix.distribution], value,
        options->random_values ? " random" : "", (unsigned long long)options->mix.seed,
        options->busy > 0 ? ", busy cores" : "");
    if (options->engines == NULL && remote_encrypts(&options->access)) {
        size_t used = strlen(at);
        snprintf(at + used, size - used, ", TLS");
    }
    if (options->elements > 0) {
        size_t used = strlen(at);
        report_count(options->elements, keys, sizeof keys);
        snprintf(at + used, size - used, ", %s elements each", keys);
    }
    if (options->bucket != NULL) {
        size_t used = strlen(at);
        snprintf(at + used, size - used, ", bucket %s", options->bucket);
        used = strlen(at);
        if (options->mode != NULL) snprintf(at + used, size - used, " of mode %s", options->mode);
    }
    if (options->mix.shares > 1) {
        size_t used = strlen(at);
        snprintf(at + used, size - used, ", %u %% local", options->mix.locality);
    }
    if (options->wait > 0) {
        size_t used = strlen(at);
        snprintf(at + used, size - used, ", WAIT %u after each SET", options->wait);
    }
}

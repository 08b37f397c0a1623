#define _GNU_SOURCE
#include "server/server.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/check.h"
#include "base/cpus.h"
#include "base/hash.h"
#include "base/json_writer.h"
#include "base/logger.h"
#include "base/output.h"
#include "base/progress.h"
#include "base/signals.h"
#include "cluster/node/level.h"
#include "cluster/node/membership/join.h"
#include "exec/call/module.h"
#include "exec/dispatch/execute.h"
#include "modules/acl/users_news.h"
#include "modules/jobs/errand.h"
#include "modules/pubsub/messages.h"
#include "modules/restore/structure.h"
#include "server/address.h"
#include "server/busy.h"
#include "server/core/drain.h"
#include "server/http/http.h"
#include "server/observe/activity.h"
#include "server/observe/settings.h"
#include "server/observe/shared.h"
#include "server/observe/slowlog.h"
#include "server/observe/timeline.h"
#include "server/observe/verdict.h"
#include "server/opening.h"
#include "server/peer.h"
#include "server/redis/command.h"
#include "server/redis/sentinel.h"
#include "server/rejoin.h"
#include "server/reload.h"
#include "server/security/audit.h"
#include "server/security/login.h"
#include "server/security/secret.h"
#include "server/shutdown.h"
#include "server/starting.h"
#include "server/tls_ports.h"
#include "server/turn.h"
#include "server/unix_socket.h"
#include "server/wal_ends.h"

/* A node's life: opens everything in order, runs the loop, closes in reverse. */

enum {
    EXIT_AGAIN = 1000, /* no exit: the folder was renewed, start again */
    EXIT_DROPPED = 1002, /* likewise, and ask for a new number */
    FEW_PROCESSORS = 2, /* up to here the log's thread shares the loop's */
    LEAD_WITHIN_MS = 5000, /* a node alone elects itself */
    LISTEN_BACKLOG = 4096,
};

/* ---- addresses ---- */

static int bind_all(struct server *server)
{
    const struct server_config *config = &server->config;
    struct sockaddr_storage bound;
    int code = tls_ports_open(server);
    const struct server_tls *tls = server->tls;
    if (code == 0 && (tls == NULL || !tls->resp.shared))
        code = address_bind(server, "listen", config->listen, true, &server->listen_fd, &bound,
            server->resp_text, sizeof server->resp_text);
    if (code == 0 && (tls == NULL || !tls->http.shared))
        code = address_bind(server, "http", config->http, true, &server->http_fd, &bound,
            server->http_text, sizeof server->http_text);
    if (code == 0 && (tls == NULL || tls->sentinel_fd < 0))
        code = address_bind(server, "sentinel-listen", config->sentinel_listen, true,
            &server->sentinel_fd, &bound, server->sentinel_text, sizeof server->sentinel_text);
    if (code == 0) code = peer_open(server);
    if (code == 0) peer_name_addresses(server);
    return code == 0 ? address_refuse_same(server) : code;
}

static int listen_for_resp(
    struct server *server, int fd, loop_accept_fn *take, const char *flag, const char *address)
{
    if (fd < 0 ||
        (listen(fd, LISTEN_BACKLOG) == 0 && loop_listen(server->loop, fd, take, server) == OK))
        return 0;
    return SERVER_FAIL(
        EXIT_FAILED, "--%s %s cannot be listened on: %m; choose another port", flag, address);
}

static int start_listening(struct server *server)
{
    const struct server_config *config = &server->config;
    int code = listen_for_resp(server, server->listen_fd, session_take, "listen", config->listen);
    if (code == 0)
        code = listen_for_resp(server, server->sentinel_fd, session_take_for_sentinel,
            "sentinel-listen", config->sentinel_listen);
    if (code == 0) code = unix_socket_bind(server);
    if (code == 0)
        code = listen_for_resp(
            server, server->unix_fd, session_take, "unixsocket", config->unixsocket);
    if (code != 0) return code;
    if (server->http_fd >= 0 &&
        (listen(server->http_fd, LISTEN_BACKLOG) != 0 || http_open(server, server->http_fd) != OK))
        return SERVER_FAIL(EXIT_FAILED, "--http %s cannot be served: %m; choose another port",
            server->config.http);
    return tls_ports_listen(server);
}

/* ---- the process ---- */

/* `auto` leaves half of the CPUs to the main thread, the WAL and checkpoints. */
static uint32_t io_threads_wanted(const struct server_config *config)
{
    enum { AUTO_MAX = 8 }; /* with more, the main thread is the limit */
    if (config->io_threads != UINT64_MAX) return (uint32_t)config->io_threads;
    uint32_t count = (config->cpus - 1) / 2;
    return count < AUTO_MAX ? count : AUTO_MAX;
}

static uint32_t io_threads_allowed(const struct server_config *config, uint64_t files)
{
    enum { FILES_A_THREAD = 16 };
    uint32_t count = io_threads_wanted(config);
    if (count <= files / FILES_A_THREAD) return count;
    count = (uint32_t)(files / FILES_A_THREAD);
    log_warn("fewer I/O threads than configured: raise the limit of open files (ulimit -n)",
        "io_threads=%u", count);
    return count;
}

/* Shares the descriptors out, so that the node's own work (log, store, peers) and the operator's door (health,
 * metrics) have some left when clients have taken all of theirs. Exit code. */
static int share_descriptors(struct server *server)
{
    enum { LEAST = 64, OWN = 96, HTTP_LEAST = 4, HTTP_PART = 32 };
    struct rlimit files;
    if (getrlimit(RLIMIT_NOFILE, &files) == 0 && files.rlim_cur < files.rlim_max) {
        files.rlim_cur = files.rlim_max;
        (void)!setrlimit(RLIMIT_NOFILE, &files);
    }
    if (getrlimit(RLIMIT_NOFILE, &files) != 0)
        return SERVER_FAIL(EXIT_FAILED, "the limit of open files cannot be read: %m");
    if (files.rlim_cur < LEAST)
        return SERVER_FAIL(EXIT_FAILED,
            "the limit of open files is %llu; a node needs %d at least (ulimit -n, or LimitNOFILE "
            "in systemd)",
            (unsigned long long)files.rlim_cur, LEAST);
    server->io_threads = io_threads_allowed(&server->config, files.rlim_cur);
    if (server->config.io_threads != UINT64_MAX) server->config.io_threads = server->io_threads;
    uint64_t left = files.rlim_cur - (files.rlim_cur / 2 < OWN ? files.rlim_cur / 2 : OWN) -
        server->io_threads * IO_THREAD_DESCRIPTORS;
    server->handshakes_max = tls_ports_visitors(&server->config, left);
    left -= server->handshakes_max;
    uint64_t wanted = server->config.connections_max;
    uint64_t http = left > wanted ? left - wanted : 0;
    if (http < left / HTTP_PART) http = left / HTTP_PART;
    if (http < HTTP_LEAST) http = HTTP_LEAST;
    if (http > HTTP_CONNECTIONS_MAX) http = HTTP_CONNECTIONS_MAX;
    server->http_connections_max = (uint32_t)http;
    uint32_t most = left - http < UINT32_MAX ? (uint32_t)(left - http) : UINT32_MAX;
    server->config.settings->connections_most = most;
    settings_limit_connections(server, wanted < most ? (uint32_t)wanted : most);
    if (wanted > most) {
        log_warn("fewer connections than configured: the limit of open files is too low; raise it "
                 "(ulimit -n, or LimitNOFILE in systemd)",
            "connections=%u http_connections=%u files=%llu", most, server->http_connections_max,
            (unsigned long long)files.rlim_cur);
    }
    return 0;
}

/* The node ignores the signals after SIGHUP: a script that was written for another program must not stop a store. */
static sigset_t handled_signals(void)
{
    return SIGNAL_SET(SIGTERM, SIGINT, SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGIO,
        SIGXCPU, SIGPWR, SIGSTKFLT);
}

static int prepare_process(struct server *server)
{
    heap_configure(server->config.machine_memory);
    umask(077);
    int code = share_descriptors(server);
    if (code != 0) return code;

    /* The mask is set before any thread is made, so that all threads inherit it. Whatever comes through signal_fd
     * ends a start, so the other signals stay pending until the node serves. */
    sigset_t signals = handled_signals(), stops = SIGNAL_SET(SIGTERM, SIGINT);
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    server->signal_fd = signalfd(-1, &stops, SFD_CLOEXEC | SFD_NONBLOCK);
    if (server->signal_fd < 0 ||
        getrandom(server->run_id, sizeof server->run_id, 0) != (ssize_t)sizeof server->run_id ||
        getrandom(&server->io.seed, sizeof server->io.seed, 0) != (ssize_t)sizeof server->io.seed)
        return SERVER_FAIL(EXIT_FAILED, "the process cannot be set up: %m");
    return 0;
}

/* Tells systemd (Type=notify) how we are; nothing happens elsewhere. */
static void notify(const char *state)
{
    const char *path = getenv("NOTIFY_SOCKET");
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path == NULL || (path[0] != '/' && path[0] != '@')) return;
    size_t length = strlen(path);
    if (length >= sizeof address.sun_path) return;
    memcpy(address.sun_path, path, length);
    if (path[0] == '@') address.sun_path[0] = '\0'; /* the abstract name space */
    int fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0) return;
    socklen_t size = (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length);
    (void)!sendto(fd, state, strlen(state), MSG_NOSIGNAL, (struct sockaddr *)&address, size);
    close(fd);
}

static int exit_code_of(enum err err)
{
    if (err == ERR_CORRUPT || err == ERR_GAP || err == ERR_UNREADABLE) return EXIT_DAMAGED;
    if (err == ERR_POISONED) return EXIT_DURABILITY;
    return EXIT_FAILED;
}

/* A node alone leads every range as soon as it has voted for itself, which is written down, and goes on to the newest
 * level then. */
static int lead_alone(struct server *server)
{
    uint64_t until_ns = server_clock_ns(server) + LEAD_WITHIN_MS * 1000000ull;
    struct node *node = server->node;
    uint32_t range = 0;
    while (node_alone(node)) {
        while (range <= node_ranges(node) && node_serves(node, (uint16_t)range))
            range++;
        bool leads = range > node_ranges(node);
        bool late = server_clock_ns(server) >= until_ns;
        if (leads && (late || node_level(node) == release_own.highest)) return 0;
        if (late)
            return SERVER_FAIL(EXIT_FAILED,
                "%s: this node did not become ready in time; check that the disk works, and start "
                "it again",
                server->config.data);
        node_turn_begin(node);
        enum err err = node_poll(node);
        if (err != OK) return exit_code_of(err);
        node_tick(node);
        node_turn_end(node, false);
        usleep(500);
    }
    return 0;
}

static bool on_execute(void *ctx, struct node_execution *execution)
{
    struct server *server = CONTAINER_OF(ctx, struct server, op);
    return server->op.node != NULL && op_execute(&server->op, execution);
}

/* Each level has the folder format of the same number, which older programs refuse. Levels 2 and 3 share format 3. */
static bool prepare_folder(void *ctx, uint16_t level)
{
    struct server *server = CONTAINER_OF(ctx, struct server, op);
    uint32_t format = level < FOLDER_FORMAT ? level : FOLDER_FORMAT;
    if (format < FOLDER_FORMAT_STRINGS) format = FOLDER_FORMAT_STRINGS;
    enum err err = folder_raise_format(server->folder, format);
    /* it is asked again and again */
    if (err != OK && !server->format_waits)
        log_warn("the identity file in the data directory cannot be written, which holds up the "
                 "cluster's upgrade; check the disk and its free space",
            "error=%s", err_name(err));
    server->format_waits = err != OK;
    return err == OK;
}

/* What the operator and the folder say; who else there is comes later. */
static struct node_config node_config_of(
    struct server *server, const struct folder *folder, const struct start_history *starts)
{
    const struct server_config *config = &server->config;
    struct node_config node_config = {
        .io = &server->io,
        .kv = &kv_lmdb,
        .kv_folder = folder->db,
        .name = folder->identity.name,
        .ranges = folder->identity.ranges,
        .memory = config->memory,
        .machine_memory = config->machine_memory,
        .pool = &server->pool,
        .log_bytes_max = config->log_bytes,
        .accept_loss = config->accept_loss,
        .number = folder->identity.node_number,
        .starts = *starts,
        .peer = peer_addresses(server)->peer,
        .resp = peer_addresses(server)->resp,
        .http = peer_addresses(server)->http,
        .tls_resp = peer_addresses(server)->tls_resp,
        .tls_http = peer_addresses(server)->tls_http,
        .sentinel = peer_addresses(server)->sentinel,
        .peer_ip = peer_addresses(server)->peer_ip,
        .zone = config->zone,
        .weight = (uint16_t)config->weight,
        .replace_after_s = config->replace_after_s,
        .replicas = config->replicas,
        .databases = config->databases,
        .begins_gathered = !config->begins_spread,
        .follows_clients = config->follow_clients,
        .leases = config->leases,
        .chord = strcmp(config->routing, "chord") == 0,
        .deadline_ms = config->deadline_ms,
        .create = folder->new,
        .joined = folder->identity.node_number != 1,
        .has_moved = wal_ends_has_moved(server),
        .background = true,
        .scrub = config->scrub,
        .compression = config->compression,
        .checker = &structure_checker,
        .on_tickets = turn_on_tickets,
        .execute = on_execute,
        .prepare = prepare_folder,
        .wake = turn_wake_loop,
    };
    op_configure_node(&server->op, &node_config);
    memcpy(node_config.cluster_id, folder->identity.cluster_id, sizeof node_config.cluster_id);
    memcpy(node_config.store_id, folder->identity.node_id, sizeof node_config.store_id);
    return node_config;
}

static bool repair(struct server *server, struct folder *folder, const char *why, bool patient)
{
    progress_phase("asking the other members to rebuild damaged data", 0, 0);
    return rejoin_folder(server, folder, why, patient);
}

static int open_node(struct server *server, struct folder *folder)
{
    const struct server_config *config = &server->config;
    struct start_history starts;
    enum err counted = folder_count_start(folder, &starts);
    if (counted != OK)
        return SERVER_FAIL(exit_code_of(counted),
            "%s: the file incarnation, which counts the node's starts, cannot be updated: %s",
            folder->path,
            counted == ERR_MISMATCH
                ? "its file incarnation was written by a newer version of Duramen; "
                  "start that version"
                : err_text(counted));
    struct node_config node_config = node_config_of(server, folder, &starts);
    peer_known(server, &node_config);
    struct join_peer known[JOIN_PEERS_MAX];
    if (node_config.peer_count == 0) {
        node_config.peer_count = rejoin_known_peers(folder, known, JOIN_PEERS_MAX);
        node_config.peers = known;
    }
    struct engine_report report = {0};
    struct opening opening;
    bool unfinished = rejoin_unfinished(folder);
    bool crashed = opening_begins(&opening, folder, server->signal_fd);
    /* if the others cannot do without this copy, it is tried once more */
    if (crashed && !unfinished &&
        repair(server, folder, "two starts in a row crashed while they opened it", false)) {
        opening_ends(&opening);
        return EXIT_AGAIN;
    }
    progress_phase("checking the store", 0, 0);
    enum err err = unfinished ? ERR_CORRUPT : node_open(&node_config, &report, &server->node);
    const char *detail = report.detail[0] != '\0' ? report.detail : report.log.detail;
    if (unfinished) detail = "a repair was interrupted";
    bool damaged = exit_code_of(err) == EXIT_DAMAGED || err == ERR_TRUNCATED;
    bool renewed = damaged && repair(server, folder, detail, true);
    opening_ends(&opening);
    if (renewed) return EXIT_AGAIN;
    if (err == ERR_UNSUPPORTED && report.detail[0] != '\0')
        return SERVER_FAIL(EXIT_USAGE, "%s: %s", config->data, detail);
    if (err == ERR_FULL) {
        output_complain(NULL, "full",
            "%s: the data cannot be opened: %s; free some space on its disk, or move the data "
            "directory to a larger one",
            config->data, err_text(err));
        return exit_code_of(err);
    }
    if (err != OK) {
        const char *way = damaged && rejoin_known_peers(folder, known, JOIN_PEERS_MAX) > 1
            ? "; or, as a member of a cluster: run `duramen member replace NAME` at another member "
              "and start here with an empty data directory and --join"
            : "";
        return SERVER_FAIL(exit_code_of(err), "%s: the data cannot be opened: %s%s%s%s",
            config->data, err_text(err), detail[0] != '\0' ? ": " : "", detail, way);
    }
    wal_ends_restore(server, report.log.recovered);
    server->now_ns = server_clock_ns(server);
    secret_tick(server);
    operations_open(server);
    struct executable_config executables = {.folder = config->jobs_dir,
        .timeout_s = &server->config.jobs_timeout_s,
        .address = server->resp_text,
        .last_client_id = &server->next_session_id,
        .loop = server->loop,
        .watch = loop_watch,
        .unwatch = loop_unwatch};
    err = errands_open(&server->op, &executables);
    module_register(&secret_module);
    if (err != OK || server->op.users == NULL || op_messages(&server->op) == NULL)
        return SERVER_FAIL(EXIT_FAILED, "out of memory");
    uint32_t classes;
    if (config->notify_events != NULL &&
        classes_parse(bytes_of_text(config->notify_events), &classes))
        messages_take_classes(&server->op, classes);
    bool is_new = folder->new;
    err = is_new ? folder_set_new(folder, false) : OK;
    if (err != OK)
        return SERVER_FAIL(exit_code_of(err),
            "%s cannot be written to: %s; check its disk and permissions", folder->path,
            err_text(err));
    log_info(is_new ? "created a new store" : "recovered",
        "data=%s checkpointed=%llu replayed=%llu replayed_bytes=%llu last=%llu torn_tail=%d "
        "took_ms=%llu log_io=%s io=%s",
        config->data, (unsigned long long)report.checkpointed,
        (unsigned long long)report.log.records, (unsigned long long)report.log.bytes,
        (unsigned long long)report.log.last, report.log.torn_tail,
        (unsigned long long)(report.replay_ns / 1000000), log_io_name(server->wal_mode),
        loop_name(server->loop));
    return lead_alone(server);
}

static void set_limits(struct server *server)
{
    clients_share_memory(server);
    server->limits[1] = (struct resp_limits){.inline_max = RESP_INLINE_MAX};
    server->limits[0] = (struct resp_limits){.arguments_max = 10,
        .bulk_max = 16 << 10,
        .inline_max = 16 << 10,
        .command_max = 16 << 10,
        .unauthenticated = true};
}

static void print_ready(const struct server *server)
{
    const struct server_tls *tls = server->tls;
    const char *const addresses[][3] = {{"resp", "resp", server->resp_text},
        {"http", "http", server->http_text}, {"peer", "peer", server->peer_text},
        {"tls-resp", "tls_resp", tls != NULL ? tls->resp.text : "off"},
        {"tls-http", "tls_http", tls != NULL ? tls->http.text : "off"},
        {"sentinel", "sentinel", server->sentinel_text}};
    struct buffer line = {0};
    output_begin_stream();
    if (output_json()) {
        struct json_writer json = json_begin_document(&line);
        json_put_bool(&json, "ready", true);
        for (size_t i = 0; i < sizeof addresses / sizeof *addresses; i++) {
            const char *address = addresses[i][2];
            json_put_text(&json, addresses[i][1], strcmp(address, "off") == 0 ? NULL : address);
        }
        json_end_document(&json);
    } else {
        buffer_printf(&line, "ready");
        for (size_t i = 0; i < (tls != NULL ? 5u : 3u); i++)
            buffer_printf(&line, " %s=%s", addresses[i][0], addresses[i][2]);
        if (!address_is_off(server->sentinel_text))
            buffer_printf(&line, " sentinel=%s", server->sentinel_text);
        buffer_printf(&line, "\n");
    }
    output_save("-", &line);
}

static int serve(struct server *server, struct starting **starting)
{
    uint32_t count;
    command_table(&count);
    server->command_stats = calloc(count, sizeof *server->command_stats);
    if (server->command_stats == NULL || auth_open(server) != OK || login_open(server) != OK)
        return SERVER_FAIL(EXIT_FAILED, "out of memory");
    bool has_users = node_knows_level(server->node) && server->op.users->whole;
    if (server->exposed != NULL && has_users && login_is_open(server))
        return address_refuse_exposed(server, server->exposed, server->exposed_address);
    settings_limit_sizes(server);
    login_tick(server);
    if (audit_open(server) != OK)
        return SERVER_FAIL(EXIT_USAGE,
            "--audit-log %s cannot be opened (%m); name a file that the node's user may write",
            server->config.audit_log);
    sigset_t signals = handled_signals();
    if (signalfd(server->signal_fd, &signals, 0) < 0)
        return SERVER_FAIL(EXIT_FAILED, "the process cannot be set up: %m");
    starting_stop(*starting);
    int code = turn_watch_node(server);
    if (code == 0) code = start_listening(server);
    if (code != 0) return code;
    const struct settings *settings = server->config.settings;
    settings->served(settings->ctx, server);
    server->started_ns = server_clock_ns(server);
    server->started_wall_ms = server->io.clock.wall_ms(server->io.clock.ctx);
    server->now_ns = server->started_ns;
    starting_hand_over(*starting);
    starting_close(*starting);
    *starting = NULL;
    peer_log_advertised(server);
    print_ready(server);
    notify("READY=1\n");
    busy_run_loop(server);
    if (server->shutdown.joins_again) return EXIT_DROPPED;
    notify("STOPPING=1\n");
    if (!server->shutdown.leaving || server->shutdown.deletes_data) return 0;
    return SERVER_FAIL(EXIT_USAGE,
        "this node was removed from the cluster, and its data has moved to other nodes; start with "
        "an empty data directory and --join to come back");
}

/* Closes whatever the start has opened, however far it got. */
static void close_all(struct server *server, bool checkpoint)
{
    /* after a failed start there may be connections already */
    if (server->loop != NULL && server->sessions.count == 0) shutdown_stop_listening(server);
    tls_ports_close(server);
    if (server->http != NULL) http_close(server);
    if (server->auth != NULL) auth_close(server);
    login_close(server);
    audit_close(server);
    errands_close(&server->op);
    wal_ends_close(server);
    /* first: its threads wake the node */
    peer_close(server);
    op_close(&server->op); /* what it asks of other nodes ends before the node */
    if (server->node != NULL) node_close(server->node, checkpoint);
    verdict_close(server);
    timeline_close(server->timeline);
    slowlog_trim(server, 0);
    activity_close(server);
    sentinel_close(server);
    drain_close(server);
    shared_close(server);
    if (server->command_stats != NULL) {
        uint32_t count;
        command_table(&count);
        for (uint32_t i = 0; i < count; i++)
            free(server->command_stats[i].latency_ns);
        free(server->command_stats);
    }
    if (server->listen_fd >= 0) close(server->listen_fd);
    if (server->sentinel_fd >= 0) close(server->sentinel_fd);
    unix_socket_close(server);
    if (server->http_fd >= 0) close(server->http_fd);
    if (server->signal_fd >= 0) close(server->signal_fd);
    disk_close(&server->io.disk);
    disk_close(&server->io.home);
    /* after the disks: their threads may wake the loop until they have ended */
    if (server->loop != NULL) loop_close(server->loop);
    if (server->folder != NULL) folder_close(server->folder);
}

static int open_folder(struct server *server, struct folder *folder)
{
    const struct server_config *config = &server->config;
    struct folder_identity wanted = {.ranges = config->ranges};
    char detail[512] = "";
    if (config->name != NULL) snprintf(wanted.name, sizeof wanted.name, "%s", config->name);
    enum err err = folder_open(config->data, false, &wanted, folder, detail, sizeof detail);
    if (err != OK)
        return SERVER_FAIL(exit_code_of(err), "%s", detail[0] != '\0' ? detail : err_text(err));
    server->folder = folder;
    return 0;
}

static int open_disks(struct server *server, const struct folder *folder)
{
    struct disk disk = {0};
    /* --io posix is often given because a sandbox kills a process that asks for io_uring */
    bool avoids_ring = server->config.log_io == LOG_IO_AUTO && strcmp(server->config.io, "posix") == 0;
    enum log_io wanted = avoids_ring ? LOG_IO_DSYNC : server->config.log_io;
    enum err err = disk_folder_open(folder->path, &server->io.home);
    if (err == OK) err = disk_open(folder->wal, wanted, &disk, &server->wal_mode);
    if (err != OK)
        return SERVER_FAIL(EXIT_FAILED,
            "%s: the WAL directory cannot be used with --log-io %s: %s; try --log-io posix",
            folder->wal, log_io_name(server->config.log_io), err_text(err));
    if (cpus_assumed((uint32_t)sysconf(_SC_NPROCESSORS_ONLN)) <= FEW_PROCESSORS) disk_follow(&disk);
    server->io.disk = disk;
    return 0;
}

static int run_once(
    struct server_config *config, struct process *process, uint64_t began_ns, bool is_dropped)
{
    struct folder folder = {0};
    struct starting *starting = NULL;
    struct server *server = calloc(1, sizeof *server);
    if (server == NULL) return SERVER_FAIL(EXIT_FAILED, "out of memory");
    server->config = *config;
    server->io.clock = clock_real();
    server->heap = huge_heap_begin();
    server->listen_fd = server->http_fd = server->signal_fd = -1;
    server->sentinel_fd = server->unix_fd = -1;
    server->reload = server_reload;
    set_limits(server);

    int code = prepare_process(server);
    if (code == 0) code = bind_all(server);
    if (code == 0) code = process_settle(process, config);
    if (code == 0 && config->seccomp == SECCOMP_KILL && strncmp(process->filter, "on", 2) != 0)
        server->config.seccomp = SECCOMP_NO;
    if (code == 0 && starting_open(server, began_ns, &starting) != OK)
        code = SERVER_FAIL(EXIT_FAILED, "out of memory");
    if (code == 0) code = open_folder(server, &folder);
    if (code == 0) code = wal_ends_open(server);
    if (code == 0 && config->join != NULL) progress_phase(STARTING_JOINS, 0, 0);
    if (code == 0) code = is_dropped ? peer_join(server, &folder) : peer_settle(server, &folder);
    if (code == 0) code = open_disks(server, &folder);
    if (code == 0) code = turn_open_loop(server);
    if (code == 0) server->io.disk.set_wake(server->io.disk.ctx, turn_wake_loop, &server->op);
    if (code == 0) code = open_node(server, &folder);
    if (code == 0) process_log(process); /* not before: a refusal is to stand alone */
    if (code == 0) code = serve(server, &starting);
    starting_close(starting);
    close_all(server, code == 0 && !server->shutdown.leaving);
    if (server->shutdown.deletes_data) shutdown_delete_data(server);
    free(server);
    return code;
}

void server_know_commands(void)
{
    operations_register();
}

int server_run(struct server_config *config, struct process *process)
{
    uint64_t began_ns = clock_now_ns();
    int code = 0;
    operations_register(); /* a start that fails closes the modules, too */
    do {
        code = run_once(config, process, began_ns, code == EXIT_DROPPED);
    } while (code == EXIT_AGAIN || code == EXIT_DROPPED);
    return code == PEER_STOPPED ? 0 : code;
}

#define _GNU_SOURCE
#include "bench/target.h"

#include <errno.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/buffer.h"
#include "base/output.h"
#include "resp/reply.h"

static bool ask_once(
    struct remote *remote, struct bytes command, struct buffer *into, struct reply *reply_out)
{
    struct reply_parser parser = {0};
    size_t parsed = 0;
    bool answered = false;
    buffer_reset(into, 0);
    /* also if it cannot be sent: the reason may have come */
    (void)!remote_send_all(remote, command);
    while (!answered) {
        uint8_t *room = buffer_reserve(into, 16384);
        if (room == NULL) break;
        ssize_t got = remote_receive(remote, room, 16384);
        if (got < 0 && errno == EINTR) continue;
        if (got <= 0) break;
        buffer_wrote(into, (size_t)got);
        struct bytes view = buffer_view(into);
        size_t consumed;
        enum reply_result result = reply_parse(
            &parser, bytes_of(view.at + parsed, view.size - parsed), &consumed, reply_out);
        parsed += consumed;
        if (result == REPLY_BROKEN) break;
        answered = result == REPLY_DONE;
    }
    return answered;
}

/* Sends one command, again after -BUSY, and waits for its reply, whose raw bytes go into *raw (if it is not NULL). */
static bool ask(
    struct remote *remote, struct bytes command, struct buffer *raw, struct reply *reply_out)
{
    enum { PAUSE_US = 100000 };
    struct buffer own = {0};
    bool answered;
    while ((answered = ask_once(remote, command, raw == NULL ? &own : raw, reply_out)) &&
        reply_is_busy(reply_out))
        usleep(PAUSE_US);
    if (raw == NULL) {
        reply_out->text = bytes_of(NULL, 0); /* it borrowed from what is freed now */
        buffer_deinit(&own);
    }
    return answered;
}

/* The error of a command that was not answered well; empty text: the connection was lost. */
static bool is_refused(struct remote *remote, const struct buffer *command, char *text, size_t size)
{
    struct buffer raw = {0};
    struct reply reply;
    bool answered = ask(remote, buffer_view(command), &raw, &reply);
    bool refused = !answered || reply.type == '-';
    text[0] = 0;
    if (answered && refused)
        snprintf(text, size, "%.*s", (int)reply.text.size, (const char *)reply.text.at);
    buffer_deinit(&raw);
    return refused;
}

static bool select_bucket(struct remote *remote, const char *bucket)
{
    struct buffer command = {0};
    char text[160];
    buffer_printf(&command, "*2\r\n$6\r\nSELECT\r\n$%zu\r\n%s\r\n", strlen(bucket), bucket);
    bool refused = is_refused(remote, &command, text, sizeof text);
    if (refused)
        output_complain(
            "bench", NULL, "bucket %s cannot be selected: %s; check --bucket", bucket, text);
    buffer_deinit(&command);
    return !refused;
}

static void add_word(struct buffer *command, const char *word)
{
    buffer_printf(command, "$%zu\r\n%s\r\n", strlen(word), word);
}

/* PING if there is nothing to say: a server that refuses TLS, or wants it, shows that only then. */
static void write_greeting(
    struct buffer *command, const struct bench_options *options, uint32_t number)
{
    char numbered[256];
    const char *user = options->access.user, *password = options->password;
    if (options->users > 0) {
        uint64_t step = options->users > options->clients ? options->users / options->clients : 1;
        snprintf(
            numbered, sizeof numbered, "%s%u", user, (uint32_t)(number * step % options->users));
        user = numbered;
    }
    bool auth = user != NULL || password != NULL;
    if (options->resp3) {
        buffer_printf(command, "*%d\r\n$5\r\nHELLO\r\n$1\r\n3\r\n", auth ? 5 : 2);
        if (user == NULL) user = "default";
    } else {
        buffer_printf(command, "*%d\r\n", 1 + auth + (user != NULL));
        if (!auth) add_word(command, "PING");
    }
    if (!auth) return;
    add_word(command, "AUTH");
    if (user != NULL) add_word(command, user);
    add_word(command, password != NULL ? password : "");
}

static bool say_hello(
    struct remote *remote, const struct bench_options *options, const char *node, uint32_t number)
{
    struct buffer command = {0};
    char text[160], sentence[REMOTE_SENTENCE_SIZE];
    bool needless = !options->resp3 && options->access.user == NULL && options->password == NULL;
    if (needless && number > 0) return true;
    write_greeting(&command, options, number);
    bool refused = is_refused(remote, &command, text, sizeof text);
    buffer_deinit(&command);
    if (!refused) return true;
    bool unclear = text[0] == 0 || strstr(text, "TLS") != NULL;
    if (unclear && remote_refused(remote, node, sentence))
        output_complain("bench", NULL, "%s", sentence);
    else if (needless && text[0] != 0)
        return true;
    else if (text[0] != 0)
        output_complain("bench", NULL,
            "the server refused the connection: %s; check --node, --user and --password", text);
    else
        output_complain("bench", NULL,
            "the server closed the connection at once; check that --node is a port for Redis "
            "clients");
    return false;
}

/* Without the bucket, which may not be there yet. */
static bool log_in(
    const struct bench_options *options, const char *node, uint32_t number, struct remote *remote)
{
    enum { GREETING_S = 30 };
    char sentence[REMOTE_SENTENCE_SIZE];
    enum err err = remote_open(remote, &options->context, node, GREETING_S, sentence);
    if (err == ERR_CLOSED) {
        output_complain("bench", "unreachable",
            "%s; start the server, or name it with --node HOST:PORT", sentence);
    } else if (err != OK) {
        output_complain("bench", NULL, "%s", sentence);
    }
    if (err != OK) return false;
    if (say_hello(remote, options, node, number)) return true;
    remote_close(remote);
    return false;
}

bool target_connect(const struct bench_options *options, const char *node, uint32_t number,
    struct remote *remote_out)
{
    if (!log_in(options, node, number, remote_out)) return false;
    if (options->bucket == NULL || select_bucket(remote_out, options->bucket)) return true;
    remote_close(remote_out);
    return false;
}

static bool has_mode(struct remote *remote, const struct bench_options *options)
{
    struct buffer command = {0}, raw = {0};
    struct reply reply;
    char mode[64];
    buffer_printf(&command, "*3\r\n$6\r\nBUCKET\r\n$4\r\nINFO\r\n$%zu\r\n%s\r\n",
        strlen(options->bucket), options->bucket);
    int size = snprintf(
        mode, sizeof mode, "\r\nmode\r\n$%zu\r\n%s\r\n", strlen(options->mode), options->mode);
    bool fine = ask(remote, buffer_view(&command), &raw, &reply);
    struct bytes told = buffer_view(&raw);
    fine = fine && memmem(told.at, told.size, mode, (size_t)size) != NULL;
    if (!fine)
        output_complain("bench", NULL, "bucket %s is there, and not of mode %s; name another one",
            options->bucket, options->mode);
    buffer_deinit(&command);
    buffer_deinit(&raw);
    return fine;
}

bool target_make_bucket(const struct bench_options *options)
{
    struct buffer command = {0};
    const char *mode = options->mode == NULL ? "directory" : options->mode;
    char text[160];
    struct remote connection, *remote = &connection;
    if (!log_in(options, options->nodes[0], 0, remote)) return false;
    buffer_printf(&command,
        "*5\r\n$6\r\nBUCKET\r\n$6\r\nCREATE\r\n$%zu\r\n%s\r\n$4\r\nMODE\r\n$%zu\r\n%s\r\n",
        strlen(options->bucket), options->bucket, strlen(mode), mode);
    bool fine = true;
    if (is_refused(remote, &command, text, sizeof text)) {
        bool there = strstr(text, "there is a bucket of this name") != NULL;
        fine = there && (options->mode == NULL || has_mode(remote, options));
        if (!there)
            output_complain("bench", NULL, "bucket %s cannot be made: %s", options->bucket, text);
    }
    buffer_deinit(&command);
    remote_close(remote);
    return fine;
}

bool target_define_job(const struct bench_options *options)
{
    static const char program[] = "sum = 0; i = 1\n"
                                  "while i <= KEYS {\n"
                                  "    value = get(KEY[i])\n"
                                  "    if value == null { set KEY[i], ARG[1] }\n"
                                  "    sum = sum + length(text(value))\n"
                                  "    i = i + 1\n"
                                  "}\n"
                                  "set KEY[1], ARG[1]\n"
                                  "set KEY[2], ARG[1]\n"
                                  "return sum\n";
    struct buffer command = {0};
    char text[160];
    struct remote connection, *remote = &connection;
    if (!log_in(options, options->nodes[0], 0, remote)) return false;
    buffer_printf(&command, "*4\r\n$3\r\nJOB\r\n$6\r\nDEFINE\r\n$%zu\r\n%s\r\n$%zu\r\n%s\r\n",
        strlen(TARGET_JOB), TARGET_JOB, strlen(program), program);
    bool fine = true;
    if (is_refused(remote, &command, text, sizeof text)) {
        output_complain("bench", NULL, "the job cannot be defined: %s", text);
        fine = false;
    }
    buffer_deinit(&command);
    remote_close(remote);
    return fine;
}

/* The value of "field:value" in INFO's text; empty if absent. */
static void info_field(struct bytes text, const char *field, char *at, size_t size)
{
    size_t field_size = strlen(field);
    at[0] = 0;
    for (size_t i = 0; i + field_size + 1 < text.size; i++) {
        bool line_start = i == 0 || text.at[i - 1] == '\n';
        if (!line_start || memcmp(text.at + i, field, field_size) != 0) continue;
        if (text.at[i + field_size] != ':') continue;
        size_t from = i + field_size + 1;
        size_t end = from;
        while (end < text.size && text.at[end] != '\r' && text.at[end] != '\n')
            end++;
        snprintf(at, size, "%.*s", (int)(end - from), (const char *)text.at + from);
        return;
    }
}

/* The last string of a CONFIG GET reply, RESP2 or 3; empty if the server has no such setting. */
static void config_value(struct remote *remote, const char *name, char *at, size_t size)
{
    struct buffer command = {0};
    struct buffer raw = {0};
    struct reply reply;
    at[0] = 0;
    buffer_printf(
        &command, "*3\r\n$6\r\nCONFIG\r\n$3\r\nGET\r\n$%zu\r\n%s\r\n", strlen(name), name);
    if (ask(remote, buffer_view(&command), &raw, &reply) && reply.strings == 2) {
        struct bytes view = buffer_view(&raw);
        size_t end = view.size - 2;
        size_t from = end;
        while (from > 0 && view.at[from - 1] != '\n')
            from--;
        snprintf(at, size, "%.*s", (int)(end - from), (const char *)view.at + from);
    }
    buffer_deinit(&command);
    buffer_deinit(&raw);
}

static void append_field(char *at, size_t size, const char *name, const char *value)
{
    if (value[0] == 0) return;
    size_t used = strlen(at);
    snprintf(at + used, size - used, "%s%s %s", used == 0 ? "" : ", ", name, value);
}

/* The peer of this connection has the address that we have: its process can be found here. */
static bool is_local(int fd)
{
    struct sockaddr_storage here;
    struct sockaddr_storage there;
    socklen_t here_size = sizeof here;
    socklen_t there_size = sizeof there;
    memset(&here, 0, sizeof here);
    memset(&there, 0, sizeof there);
    if (getsockname(fd, (struct sockaddr *)&here, &here_size) != 0 ||
        getpeername(fd, (struct sockaddr *)&there, &there_size) != 0)
        return false;
    if (here.ss_family == AF_INET) {
        const struct sockaddr_in *one = (const struct sockaddr_in *)&here;
        const struct sockaddr_in *two = (const struct sockaddr_in *)&there;
        return one->sin_addr.s_addr == two->sin_addr.s_addr;
    }
    const struct sockaddr_in6 *one = (const struct sockaddr_in6 *)&here;
    const struct sockaddr_in6 *two = (const struct sockaddr_in6 *)&there;
    return memcmp(&one->sin6_addr, &two->sin6_addr, sizeof one->sin6_addr) == 0;
}

/* Who answers there: versions and how it syncs, for the header (detail NULL: not wanted); its process, if it is on
 * this machine. */
static bool describe_node(const struct bench_options *options, const char *node, char *detail,
    size_t detail_size, struct servers *servers)
{
    /* the whole INFO would have the server count its keys during the run */
    const struct bytes info = bytes_of_text("*2\r\n$4\r\nINFO\r\n$6\r\nserver\r\n");
    static const char *const versions[] = {"duramen_version", "valkey_version", "redis_version"};
    static const char *const settings[] = {"appendonly", "appendfsync", "log-io", "replicas"};
    struct remote connection, *remote = &connection;
    if (!target_connect(options, node, 0, remote)) return false;
    struct buffer raw = {0};
    struct reply reply;
    char value[128];
    if (ask(remote, info, &raw, &reply)) {
        struct bytes text = buffer_view(&raw);
        for (size_t i = 0; detail != NULL && i < sizeof versions / sizeof versions[0]; i++) {
            info_field(text, versions[i], value, sizeof value);
            append_field(detail, detail_size, versions[i], value);
        }
        info_field(text, "process_id", value, sizeof value);
        long pid = strtol(value, NULL, 10);
        if (is_local(remote->fd) && pid > 0) {
            servers->pids[servers->count++] = pid;
        }
        for (size_t i = 0; detail != NULL && i < sizeof settings / sizeof settings[0]; i++) {
            config_value(remote, settings[i], value, sizeof value);
            append_field(detail, detail_size, settings[i], value);
        }
    }
    buffer_deinit(&raw);
    remote_close(remote);
    return true;
}

bool target_describe(
    const struct bench_options *options, struct run_result *result, struct servers *servers_out)
{
    servers_out->count = 0;
    for (uint32_t i = 0; i < options->node_count; i++) {
        char *detail = i == 0 ? result->detail : NULL;
        if (!describe_node(options, options->nodes[i], detail, sizeof result->detail, servers_out))
            return false;
    }
    if (result->detail[0] == 0) {
        snprintf(result->detail, sizeof result->detail, "version unknown");
    }
    if (options->node_count == 1) {
        snprintf(result->name, sizeof result->name, "%.63s", options->nodes[0]);
        return true;
    }
    snprintf(result->name, sizeof result->name, "%u nodes", options->node_count);
    for (uint32_t i = 0; i < options->node_count; i++)
        append_field(result->detail, sizeof result->detail, "node", options->nodes[i]);
    return true;
}

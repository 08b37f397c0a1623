#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <libgen.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/text.h"
#include "server/cli/operator.h"
#include "server/cli/paths.h"
#include "storage/archive/backup.h"

/* The commands that talk to a running node: status, member, leader, compact and backup. */

bool operator_add_node(struct operator_input *input, struct bytes address)
{
    char node[OPTION_ADDRESS_SIZE];
    if (option_address(address, node, sizeof node) != OK || strcmp(node, "off") == 0) return false;
    for (size_t i = 0; i < input->node_count; i++) {
        if (strcmp(input->nodes[i], node) == 0) return true;
    }
    if (input->node_count < OPERATOR_NODES_MAX)
        memcpy(input->nodes[input->node_count++], node, sizeof node);
    return true;
}

const char *operator_take_nodes(void *values, const char *text)
{
    struct operator_input *input = values;
    input->node_count = 0;
    do {
        size_t size = strcspn(text, ",");
        if (!operator_add_node(input, bytes_of(text, size)))
            return "write HOST:HTTPPORT (for get and set any HOST:PORT), a port alone or "
                   "[::1]:PORT, several separated by commas";
        text += size + (text[size] == ',');
    } while (*text != '\0');
    return NULL;
}

const char *operator_take_password(void *values, const char *text)
{
    cli_password_flag(text, ((struct operator_input *)values)->login.password);
    return NULL;
}

/* Who listens on all addresses is found where its peers find it; if that is its own
 * machine alone, where the node was found that told of it. */
void operator_add_member(struct operator_input *input, const json_t *member)
{
    char address[2 * OPTION_ADDRESS_SIZE];
    const char *door = remote_encrypts(&input->login.access) ? "tls_http" : "http";
    const char *http = text_of(member, door), *peer = text_of(member, "peer");
    if (strncmp(http, "0.0.0.0:", 8) == 0 || strncmp(http, "[::]:", 5) == 0) {
        bool local = strncmp(peer, "127.", 4) == 0 || strncmp(peer, "[::1]:", 6) == 0 ||
            strncmp(peer, "localhost:", 10) == 0 || strrchr(peer, ':') == NULL;
        const char *host = local ? operator_node(input) : peer;
        snprintf(address, sizeof address, "%.*s%s", (int)(strrchr(host, ':') - host), host,
            strrchr(http, ':'));
        http = address;
    }
    (void)operator_add_node(input, bytes_of_text(http));
}

const struct client_login *operator_login(struct operator_input *input)
{
    char *password = input->login.password;
    const char *variable = password[0] == '\0' ? secure_getenv("DURAMEN_PASSWORD") : NULL;
    if (variable != NULL && variable[0] != '\0')
        snprintf(password, CLI_PASSWORD_SIZE, "%.*s", (int)strcspn(variable, "\r\n"), variable);
    return &input->login;
}

static enum err send_in_turn(struct operator_input *input, struct client_request *request)
{
    request->login = operator_login(input);
    for (;; input->current++) {
        request->node = operator_node(input);
        enum err err = client_send(request);
        if (request->sent || input->current + 1 == input->node_count) return err;
    }
}

bool operator_send(struct operator_input *input, struct client_request *request)
{
    if (send_in_turn(input, request) == OK) return true;
    cli_complain("%s", request->detail);
    buffer_deinit(&request->answer);
    return false;
}

json_t *operator_json(struct client_request *request)
{
    json_t *answer = json_loadb((const char *)request->answer.at, request->answer.size, 0, NULL);
    buffer_deinit(&request->answer);
    return answer;
}

json_t *operator_fetch(struct operator_input *input, const char *path)
{
    struct client_request request = {.path = path};
    if (!operator_send(input, &request)) return NULL;
    json_t *answer = operator_json(&request);
    if (answer == NULL) cli_complain("the answer of %s is no JSON", request.node);
    return answer;
}

int operator_show(struct operator_input *input, const char *path,
    void (*print)(const json_t *answer, const char *node))
{
    if (input->json) {
        struct client_request request = {.path = path};
        if (!operator_send(input, &request)) return CLI_FAILED;
        struct bytes text = text_without_end(buffer_view(&request.answer));
        if (text.size > 0) printf("%.*s\n", (int)text.size, (const char *)text.at);
        buffer_deinit(&request.answer);
        return CLI_DONE;
    }
    json_t *answer = operator_fetch(input, path);
    if (answer == NULL) return CLI_FAILED;
    print(answer, operator_node(input));
    json_decref(answer);
    return CLI_DONE;
}

int operator_change(struct operator_input *input, const char *path)
{
    struct client_request request = {.path = path, .post = true};
    if (!operator_send(input, &request)) return CLI_FAILED;
    json_t *answer = operator_json(&request);
    puts(answer == NULL ? "done" : text_of(answer, "done"));
    json_decref(answer);
    return CLI_DONE;
}

/* status */

static const char *version_of(const json_t *member)
{
    const char *version = text_of(member, "version");
    return version[0] == '\0' ? "older" : version;
}

static bool has_tls(const json_t *member)
{
    return text_of(member, "tls_resp")[0] != '\0' || text_of(member, "tls_http")[0] != '\0';
}

static void print_members(const json_t *status, const char *node)
{
    (void)node;
    size_t index;
    const json_t *member, *members = json_object_get(status, "members");
    printf("\n%-20s %-8s %-22s %-22s %-22s %-12s %s\n", "MEMBER", "STATE", "RESP", "HTTP", "PEER",
        "ZONE", "VERSION");
    json_array_foreach(members, index, member)
    {
        printf("%-20s %-8s %-22s %-22s %-22s %-12s %s\n", text_of(member, "name"),
            text_of(member, "state"), text_of(member, "resp"), text_of(member, "http"),
            text_of(member, "peer"), text_of(member, "zone"), version_of(member));
        if (has_tls(member)) {
            printf("%-29s %-22s %s\n", "  with TLS", text_of(member, "tls_resp"),
                text_of(member, "tls_http"));
        }
    }
}

/* Some members could do more than the cluster's level allows. */
static void print_between(const json_t *status)
{
    size_t index;
    const json_t *member;
    json_int_t lowest = INT32_MAX, highest = 0, level = number_of(status, "level");
    const char *oldest = "";
    json_array_foreach(json_object_get(status, "members"), index, member)
    {
        json_int_t protocol = number_of(member, "protocol");
        if (protocol > highest) highest = protocol;
        if (protocol >= lowest) continue;
        lowest = protocol;
        oldest = text_of(member, "name");
    }
    if (highest <= level) return;
    if (lowest <= level)
        printf("\nthe cluster is between versions: what is new waits until all members can do it, "
               "and %s cannot yet\n",
            oldest);
    else
        printf("\nthe cluster is between versions: its members prepare their folders for what is "
               "new\n");
}

/* One line a leader: how many ranges it leads, and how far the slowest voter of any of them is behind. */
static void print_leader(const json_t *ranges, const char *leader)
{
    size_t index, place, led = 0;
    json_int_t lag = 0, unapplied = 0;
    const json_t *range, *replica;
    json_array_foreach(ranges, index, range)
    {
        if (strcmp(text_of(range, "leader"), leader) != 0) continue;
        led++;
        json_int_t committed = number_of(range, "committed");
        if (committed - number_of(range, "applied") > unapplied)
            unapplied = committed - number_of(range, "applied");
        json_array_foreach(json_object_get(range, "replicas"), place, replica)
        {
            json_int_t behind = committed - number_of(replica, "match");
            if (behind > lag) lag = behind;
        }
    }
    printf("%-20s %-8zu %-12" JSON_INTEGER_FORMAT " %" JSON_INTEGER_FORMAT "\n",
        strcmp(leader, "-") == 0 ? "(none)" : leader, led, lag, unapplied);
}

static void print_ranges(const json_t *ranges)
{
    printf("\n%-20s %-8s %-12s %s\n", "LEADER", "RANGES", "LAG", "UNAPPLIED");
    size_t index;
    const json_t *range;
    json_array_foreach(ranges, index, range)
    {
        const char *leader = text_of(range, "leader");
        bool first = true;
        for (size_t i = 0; i < index && first; i++)
            first = strcmp(text_of(json_array_get(ranges, i), "leader"), leader) != 0;
        if (first) print_leader(ranges, leader);
    }
}

/* "12.5 MiB" for what counts bytes, else the value as JSON has it, without quotes. */
static void print_value(const char *name, const json_t *value, bool bytes)
{
    char size[32];
    size_t length = strlen(name);
    bool named = length > 6 && strcmp(name + length - 6, "_bytes") == 0;
    if ((bytes || named) && json_is_integer(value)) {
        fputs(cli_bytes((double)json_integer_value(value), size, sizeof size), stdout);
    } else if (json_is_string(value)) {
        fputs(json_string_value(value), stdout);
    } else {
        char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_REAL_PRECISION(4));
        fputs(text != NULL ? text : "-", stdout);
        free(text);
    }
}

/* Whatever else the node says about itself, in its order: "memory  rss 12.5 MiB, memtable 19 KiB". */
static void print_details(const json_t *status)
{
    static const char *const known[] = {
        "node", "cluster_id", "version", "members", "ranges", "wal", "meta", "io"};
    const char *name, *part;
    const json_t *value, *part_value;
    json_object_foreach((json_t *)status, name, value)
    {
        bool shown = json_is_array(value);
        for (size_t i = 0; i < sizeof known / sizeof *known; i++)
            shown = shown || strcmp(known[i], name) == 0;
        if (shown) continue;
        bool bytes = strcmp(name, "memory") == 0 || strcmp(name, "disk") == 0;
        int width = printf("%s ", name);
        printf("%*s", width < 12 ? 12 - width : 0, "");
        if (!json_is_object(value)) print_value(name, value, bytes);
        const char *separator = "";
        json_object_foreach((json_t *)value, part, part_value)
        {
            printf("%s%s ", separator, part);
            print_value(part, part_value, bytes);
            separator = ", ";
        }
        putchar('\n');
    }
}

/* What is not as it should be: ranges without a leader or with too few voters, learners, replicas under repair. */
static void print_trouble(const json_t *ranges)
{
    size_t index, place, leaderless = 0, learners = 0, faulty = 0, incoming = 0;
    double progress = 0;
    const json_t *range, *replica;
    json_array_foreach(ranges, index, range)
    {
        if (json_is_null(json_object_get(range, "leader"))) leaderless++;
        double done = json_number_value(json_object_get(range, "catching_up"));
        if (done < 1) {
            incoming++;
            progress += done;
        }
        json_array_foreach(json_object_get(range, "replicas"), place, replica)
        {
            if (strcmp(text_of(replica, "role"), "learner") == 0) learners++;
            if (json_is_true(json_object_get(replica, "faulty"))) faulty++;
        }
    }
    if (leaderless > 0) printf("\n%zu ranges have no leader that this node knows of\n", leaderless);
    if (learners > 0) printf("\n%zu replicas are learners: they catch up, then vote\n", learners);
    if (faulty > 0) printf("\n%zu replicas are under repair\n", faulty);
    if (incoming > 0)
        printf("\n%zu ranges are being copied to this node, %.0f%% of them so far\n", incoming,
            100 * progress / (double)incoming);
}

static void print_full(const json_t *members)
{
    size_t index;
    const json_t *member;
    json_array_foreach(members, index, member)
    {
        if (json_is_true(json_object_get(json_object_get(member, "load"), "disk_full")))
            printf("\n%s refuses writes: its disk is full\n", text_of(member, "name"));
    }
}

static void print_status(const json_t *status, const char *node)
{
    printf("node        %s at %s, version %s\n", text_of(status, "node"), node,
        text_of(status, "version"));
    printf("cluster     %s\n", text_of(status, "cluster_id"));
    const json_t *wal = json_object_get(status, "wal");
    char size[32];
    printf("log         last %" JSON_INTEGER_FORMAT ", durable %" JSON_INTEGER_FORMAT
           ", checkpoint %" JSON_INTEGER_FORMAT ", %s on disk, %s\n",
        number_of(wal, "last"), number_of(wal, "durable"), number_of(wal, "checkpoint"),
        cli_bytes((double)number_of(wal, "bytes"), size, sizeof size), text_of(status, "io"));
    print_details(status);
    print_members(status, node);
    print_ranges(json_object_get(status, "ranges"));
    print_trouble(json_object_get(status, "ranges"));
    print_full(json_object_get(status, "members"));
    print_between(status);
}

static int run_status(const struct command_line *line)
{
    return operator_show(line->values, "/status", print_status);
}

static const struct option_spec status_options[] = {
    NODE_OPTIONS, JSON_OPTION("print the node's answer as it is"), {0}};

const struct subcommand cli_status = {"status",
    "show members, ranges, log, memory, disk and health of a node", run_status,
    OPERATOR(status_options),
    .doc = "Shows a node and its cluster: members, leaders, lag, log, memory, disk, health."};

/* member, leader */

/* Sends a change to the member that the second word names, or to its ranges. `more`: further parameters. */
static int change(const struct command_line *line, const char *more)
{
    char path[512];
    const char *action = line->words[0], *name = line->words[1];
    if (name == NULL) subcommand_refuse(line, "%s needs the NAME of a member", action);
    snprintf(path, sizeof path, "/admin/%s/%s?name=", line->command->name, action);
    if (!client_path_add(path, sizeof path - strlen(more), bytes_of_text(name)))
        subcommand_refuse(line, "'%.80s' is no name of a member", name);
    snprintf(path + strlen(path), sizeof path - strlen(path), "%s", more);
    return operator_change(line->values, path);
}

static int run_member(const struct command_line *line)
{
    if (strcmp(line->words[0], "list") != 0) return change(line, "");
    if (line->word_count > 1) subcommand_refuse(line, "'%s' is one word too many", line->words[1]);
    return operator_show(line->values, "/status", print_members);
}

static const struct option_spec node_options[] = {NODE_OPTIONS, {0}};

const struct subcommand cli_member = {"member", "list, remove or replace members of the cluster",
    run_member, OPERATOR(node_options), "list\nremove NAME\nreplace NAME", 1, 2,
    .actions = "list|remove|replace",
    .missing = "write what to do: member list, member remove NAME or member replace NAME",
    .doc = "Lists the members of the cluster, removes one for good, or takes the replicas away "
           "from a dead one so that others carry them.\v"
           "A change is refused if a quorum of some range would be lost by it."};

static int run_leader(const struct command_line *line)
{
    const struct operator_input *input = line->values;
    char range[24];
    snprintf(range, sizeof range, "&range=%u", input->range);
    return change(line, subcommand_given(line, "range") ? range : "");
}

static const struct option_spec leader_options[] = {NODE_OPTIONS,
    {"range", "N", OPTION_NUMBER, INPUT(range), "",
        "only the range with this id (0 is the meta range); else all", .most = 99999},
    {0}};

const struct subcommand cli_leader = {"leader", "move the leadership of ranges to a member",
    run_leader, OPERATOR(leader_options), "transfer NAME", 1, 2, .actions = "transfer",
    .missing = "write what to do: leader transfer NAME",
    .doc = "Moves the leadership of ranges to a member. It stays there for ten minutes, or until "
           "the node that it was taken from starts anew."};

/* compact */

struct store_state {
    double disk;
    bool compacting;
    char error[128];
};

static bool fetch_store(struct operator_input *input, struct store_state *state_out)
{
    json_t *status = operator_fetch(input, "/status");
    if (status == NULL) return false;
    input->node_count = input->current + 1; /* the store is this node's own: no other stands in */
    const json_t *store = json_object_get(status, "store");
    state_out->disk = (double)number_of(store, "disk_bytes");
    state_out->compacting = json_is_true(json_object_get(store, "compacting"));
    snprintf(state_out->error, sizeof state_out->error, "%s", text_of(store, "compaction_error"));
    json_decref(status);
    return true;
}

static int run_compact(const struct command_line *line)
{
    enum { STEP_MS = 200 };
    struct operator_input *input = line->values;
    char sizes[3][32];
    struct store_state before, after;
    struct client_request request = {.path = "/admin/compact", .post = true};
    if (!fetch_store(input, &before) || !operator_send(input, &request)) return CLI_FAILED;
    buffer_deinit(&request.answer);
    do {
        usleep(STEP_MS * 1000);
        if (!fetch_store(input, &after)) return CLI_FAILED;
    } while (after.compacting);
    if (strcmp(after.error, "-") != 0) {
        cli_complain("%s gave nothing back: %s%s", operator_node(input), after.error,
            strcmp(after.error, err_text(ERR_UNSUPPORTED)) == 0
                ? "; the file system of its data folder cannot take space out of a file"
                : "");
        return CLI_FAILED;
    }
    printf("%s: the store takes %s of disk space, before %s; %s given back\n", operator_node(input),
        cli_bytes(after.disk, sizes[0], sizeof sizes[0]),
        cli_bytes(before.disk, sizes[1], sizeof sizes[1]),
        cli_bytes(
            before.disk > after.disk ? before.disk - after.disk : 0, sizes[2], sizeof sizes[2]));
    return CLI_DONE;
}

const struct subcommand cli_compact = {"compact",
    "give a node's unused disk space back to the file system", run_compact, OPERATOR(node_options),
    .doc = "Gives the disk space of what was removed from a node, or left it for others, back "
           "to the file system, while the node goes on. An idle node does this by itself."};

/* backup */

/* A file is written past the system's memory, piece by piece: so it does not push out what the node on this machine has
 * there, nor does its disk have to take the whole file at once in the end, while the node wants to read. */
enum { PIECE = 1 << 20, PIECE_ALIGNED = 4096 };

struct download {
    int fd;
    uint8_t *piece; /* being filled; NULL: the bytes go as they come */
    size_t piece_size;
    int error; /* errno of a failed write */
    enum err wrong; /* what the check says of the bytes */
    struct backup_check check;
    bool terminal;
    double started_s, shown_s;
};

/* True: the file was written past the memory, and is not any more. */
static bool write_through_memory(int fd)
{
    int flags = fcntl(fd, F_GETFL);
    return flags >= 0 && (flags & O_DIRECT) != 0 && fcntl(fd, F_SETFL, flags & ~O_DIRECT) == 0;
}

static bool write_all(struct download *download, struct bytes bytes)
{
    while (bytes.size > 0) {
        ssize_t wrote = write(download->fd, bytes.at, bytes.size);
        if (wrote < 0 && errno == EINTR) continue;
        if (wrote < 0 && errno == EINVAL && write_through_memory(download->fd)) continue;
        if (wrote < 0) {
            download->error = errno;
            return false;
        }
        bytes = bytes_of(bytes.at + wrote, bytes.size - (size_t)wrote);
    }
    return true;
}

static bool write_body(void *ctx, struct bytes bytes)
{
    struct download *download = ctx;
    download->wrong = backup_check_take(&download->check, bytes);
    if (download->wrong != OK) return false;
    if (download->piece == NULL) return write_all(download, bytes);
    while (bytes.size > 0) {
        size_t room = PIECE - download->piece_size, size = bytes.size < room ? bytes.size : room;
        memcpy(download->piece + download->piece_size, bytes.at, size);
        download->piece_size += size;
        bytes = bytes_of(bytes.at + size, bytes.size - size);
        if (download->piece_size < PIECE) continue;
        if (!write_all(download, bytes_of(download->piece, PIECE))) return false;
        download->piece_size = 0;
    }
    return true;
}

/* One line on a terminal, ten times a second at most, removed at the end. */
static void show_download(void *ctx, uint64_t received, uint64_t total)
{
    struct download *download = ctx;
    const struct backup_check *check = &download->check;
    (void)total; /* nobody knows the bytes in advance, but about how many entries there are */
    if (!cli_progress_due(&download->shown_s)) return;
    if (received == 0) {
        fputs("\rlooking for a moment at which all ranges stand still\033[K", stderr);
        download->started_s = download->shown_s;
        return;
    }
    double elapsed = download->shown_s - download->started_s;
    double part = check->expected == 0 ? 0 : (double)check->entries / (double)check->expected;
    if (part > 0.99) part = 0.99; /* it was an estimate */
    cli_bar(part, (double)received, elapsed, part > 0 ? elapsed * (1 - part) / part : -1);
}

static bool complain_of_download(
    const struct operator_input *input, const struct download *download, const char *detail)
{
    const char *why = download->check.detail;
    if (download->error != 0)
        cli_complain("%s cannot be written: %s", input->out, strerror(download->error));
    else if (download->wrong == ERR_CLOSED)
        cli_complain("%s has given the backup up: %s", operator_node(input), why);
    else if (download->wrong != OK)
        cli_complain("the backup came over damaged or incomplete and was thrown away: %s",
            why[0] != '\0' ? why : err_text(download->wrong));
    else
        cli_complain("%s", detail);
    return false;
}

/* False after complaining. */
static bool fetch_backup(struct operator_input *input, struct download *download)
{
    enum { PATIENCE_S = 300 }; /* it begins with a checkpoint */
    download->terminal = isatty(STDERR_FILENO) != 0;
    download->started_s = download->shown_s = cli_now_s();
    download->wrong = OK;
    struct client_request request = {.path = input->local ? "/backup?consistency=local" : "/backup",
        .patience_s = PATIENCE_S,
        .on_body = write_body,
        .on_progress = download->terminal ? show_download : NULL,
        .ctx = download};
    enum err err = send_in_turn(input, &request);
    if (download->terminal) fputs("\r\033[K", stderr);
    if (err == OK && !download->check.complete) {
        download->wrong = ERR_CORRUPT;
        snprintf(download->check.detail, sizeof download->check.detail, "it ends too early");
    }
    return err == OK && download->wrong == OK
        ? true
        : complain_of_download(input, download, request.detail);
}

/* Makes the rename itself durable. */
static bool sync_folder_of(const char *file)
{
    char *copy = strdup(file);
    if (copy == NULL) return false;
    int fd = open(dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    free(copy);
    bool done = fd >= 0 && fsync(fd) == 0;
    if (fd >= 0) close(fd);
    return done;
}

/* Where a backup goes. */
enum target {
    TARGET_NONE, /* nowhere: the complaint is made */
    TARGET_FILE, /* a new file, or one that is replaced when the new one is whole */
    TARGET_STREAM, /* a device, a pipe: it takes the bytes as they come, and stays what it is */
};

/* Only the last rename could tell otherwise, after everything was copied. */
static bool replaceable(const char *path)
{
    struct statx status;
    if (access(path, W_OK) != 0) {
        cli_complain("%s cannot be replaced: %m", path);
        return false;
    }
    if (statx(AT_FDCWD, path, 0, 0, &status) == 0 &&
        (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
        cli_complain("%s is a mount of its own and cannot be replaced; name a file in a folder, or "
                     "write --out - > %s",
            path, path);
        return false;
    }
    return true;
}

/* Looks at what stands there before anything is copied. *path_out: free() it; behind a link the file itself. */
static enum target judge_target(const char *out, char **path_out)
{
    struct stat status;
    *path_out = NULL;
    if (stat(out, &status) != 0) {
        int number = errno;
        if (number == ENOENT && lstat(out, &status) != 0) {
            *path_out = strdup(out);
            return *path_out == NULL ? TARGET_NONE : TARGET_FILE;
        }
        cli_complain(number == ENOENT ? "%s is a symbolic link to a file that does not exist"
                                      : "%s cannot be looked at: %s",
            out, strerror(number));
        return TARGET_NONE;
    }
    if (S_ISDIR(status.st_mode) || S_ISSOCK(status.st_mode)) {
        cli_complain("%s is a %s; name a file for the backup", out,
            S_ISDIR(status.st_mode) ? "folder" : "socket");
        return TARGET_NONE;
    }
    *path_out = realpath(out, NULL);
    if (!S_ISREG(status.st_mode)) return TARGET_STREAM;
    if (*path_out == NULL) cli_complain("%s cannot be resolved: %m", out);
    return *path_out != NULL && replaceable(*path_out) ? TARGET_FILE : TARGET_NONE;
}

/* -1 after complaining. A pipe may get its reader a little later. */
static int open_stream(const char *out)
{
    enum { READER_WITHIN_MS = 5000, STEP_MS = 20 };
    int fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    for (int waited = 0; fd < 0 && errno == ENXIO && waited < READER_WITHIN_MS; waited += STEP_MS) {
        usleep(STEP_MS * 1000);
        fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    }
    if (fd < 0) {
        cli_complain(
            errno == ENXIO ? "%s: nobody reads from this pipe" : "%s cannot be opened: %m", out);
        return -1;
    }
    (void)fcntl(fd, F_SETFL, O_WRONLY); /* cannot fail; writes are to wait for the reader */
    return fd;
}

static int backup_to_stream(struct operator_input *input, int fd)
{
    struct download download = {.fd = fd};
    if (isatty(fd)) {
        cli_complain("a backup is no text for a terminal; redirect it or give --out FILE");
        return CLI_USAGE;
    }
    /* of no bytes: says whether it is open for writing at all, before anything is copied */
    if (write(fd, "", 0) != 0) {
        cli_complain("%s cannot be written: %m", input->out);
        return CLI_FAILED;
    }
    bool fetched = fetch_backup(input, &download);
    backup_check_deinit(&download.check);
    if (!fetched) return CLI_FAILED;
    /* pipes and most devices know no sync */
    if (fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP) return CLI_DONE;
    cli_complain("%s cannot be synced: %m", input->out);
    return CLI_FAILED;
}

/* The file under its temporary name, empty and ours alone; -1 after complaining. */
static int open_partial(const char *partial)
{
    for (;;) {
        struct stat opened, named;
        int fd = open(partial, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0600);
        if (fd < 0) {
            cli_complain("%s cannot be created: %m", partial);
            return -1;
        }
        if (flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK) {
            cli_complain("%s is being written by another backup", partial);
        } else if (fstat(fd, &opened) != 0 || !S_ISREG(opened.st_mode)) {
            cli_complain("%s is no plain file; remove it", partial);
        } else if (stat(partial, &named) != 0 || named.st_ino != opened.st_ino) {
            close(fd); /* the other backup has just put it in its place */
            continue;
        } else if (ftruncate(fd, 0) == 0 && fchmod(fd, 0600) == 0) {
            return fd;
        } else {
            cli_complain("%s cannot be written: %m", partial);
        }
        close(fd);
        return -1;
    }
}

/* A leader that dies while it sends takes its moment with it; the others have another one. */
static bool fetch_whole(struct operator_input *input, struct download *download)
{
    enum { TIMES = 3 };
    for (int time = 1;; time++) {
        if (fetch_backup(input, download)) return true;
        if (download->wrong != ERR_CLOSED || time == TIMES) return false;
        if (ftruncate(download->fd, 0) != 0 || lseek(download->fd, 0, SEEK_SET) != 0) return false;
        cli_complain("it is begun anew");
        backup_check_deinit(&download->check);
        download->check = (struct backup_check){0};
        download->piece_size = 0;
    }
}

/* Fills the file under its temporary name, checking what comes, and puts it in its place. */
static int fill_and_rename(
    struct operator_input *input, const char *partial, const char *path, struct download *download)
{
    char size[32];
    if (!fetch_whole(input, download)) return CLI_FAILED;
    (void)write_through_memory(download->fd); /* the last piece may have any size */
    if (!write_all(download, bytes_of(download->piece, download->piece_size))) {
        cli_complain("%s cannot be written: %s", partial, strerror(download->error));
        return CLI_FAILED;
    }
    if (fsync(download->fd) != 0) {
        cli_complain("%s cannot be synced: %m", partial);
        return CLI_FAILED;
    }
    if (rename(partial, path) != 0) {
        cli_complain("%s cannot be renamed to %s: %m", partial, path);
        return CLI_FAILED;
    }
    if (!sync_folder_of(path)) {
        cli_complain("the folder of %s cannot be synced: %m", path);
        return CLI_FAILED;
    }
    printf("%s: %llu entries as of LSN %llu, %s, checked\n", input->out,
        (unsigned long long)download->check.entries, (unsigned long long)download->check.header.lsn,
        cli_bytes((double)download->check.bytes, size, sizeof size));
    return CLI_DONE;
}

static int backup_to_file(struct operator_input *input, const char *path)
{
    char *partial;
    if (asprintf(&partial, "%s.partial", path) < 0) return CLI_FAILED;
    struct download download = {
        .fd = open_partial(partial), .piece = aligned_alloc(PIECE_ALIGNED, PIECE)};
    int code = CLI_FAILED;
    if (download.fd >= 0) {
        int flags = fcntl(download.fd, F_GETFL);
        if (download.piece != NULL) (void)fcntl(download.fd, F_SETFL, flags | O_DIRECT);
        code = fill_and_rename(input, partial, path, &download);
        if (code != CLI_DONE) unlink(partial);
        close(download.fd); /* last: it holds the lock */
    }
    backup_check_deinit(&download.check);
    free(download.piece);
    free(partial);
    return code;
}

static int run_backup(const struct command_line *line)
{
    struct operator_input *input = line->values;
    if (input->out == NULL || input->out[0] == '\0')
        subcommand_refuse(
            line, "where shall the backup go? give --out FILE (- is standard output)");
    if (path_check("--out", "file", input->out, cli_complain_setting, NULL) != OK) return CLI_USAGE;
    signal(SIGPIPE, SIG_IGN); /* a reader that ends is an error to be told */
    if (strcmp(input->out, "-") == 0) {
        input->out = "standard output";
        return backup_to_stream(input, STDOUT_FILENO);
    }
    char *path;
    int code = CLI_FAILED;
    switch (judge_target(input->out, &path)) {
    case TARGET_NONE:
        break;
    case TARGET_FILE:
        code = backup_to_file(input, path);
        break;
    case TARGET_STREAM: {
        int fd = open_stream(input->out);
        if (fd >= 0) code = backup_to_stream(input, fd);
        if (fd >= 0 && close(fd) != 0 && code == CLI_DONE) {
            cli_complain("%s cannot be written: %m", input->out);
            code = CLI_FAILED;
        }
        break;
    }
    }
    free(path);
    return code;
}

static const struct option_spec backup_options[] = {NODE_OPTIONS,
    {"out", "FILE", OPTION_TEXT, INPUT(out), "", "where the backup goes; - is standard output"},
    {"local", NULL, OPTION_SWITCH, INPUT(local), "",
        "only what this node itself has, perhaps old: when a majority is lost for good"},
    {0}};

const struct subcommand cli_backup = {"backup", "copy a running node's data into one file",
    run_backup, OPERATOR(backup_options),
    .doc = "Copies the data of a running cluster, as of one moment, into one compressed and "
           "checksummed file. Any node can be asked. FILE appears, or is replaced, only when the "
           "whole backup is on disk "
           "and was checked; until then it is called FILE.partial. A device or a named pipe takes "
           "the backup as it comes.\v"
           "Examples:\n"
           "  duramen backup --out monday.backup\n"
           "  duramen backup --node db1:7380 --out - | ssh vault 'cat > db1.backup'"};

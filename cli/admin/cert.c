#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/text.h"
#include "cli/common/cli.h"
#include "cli/common/result.h"
#include "tls/certificate.h"
#include "tls/pem.h"

/* `duramen cert`: a folder with a CA and the certificates that it has signed, each as NAME.crt and NAME.key.
 *
 * The command says what shall be there, so it can be repeated: what is missing is made, what fits is kept, and what
 * does not fit is an error until --force is given. A CA is never replaced: everything that trusts it would stop
 * working. */

enum { CLIENTS_MAX = 64, NAME_SIZE = 64, CA_DAYS = 3650 };

static const char local_hosts[] = "localhost,127.0.0.1,::1";

struct cert_input {
    const char *dir, *name;
    char hosts[4096]; /* each with a comma before it */
    char clients[CLIENTS_MAX][NAME_SIZE];
    size_t client_count;
    uint32_t days;
    bool force;
};

struct folder {
    const struct cert_input *input;
    int fd;
    struct certificate ca;
    int64_t now_s;
    json_t *told; /* the certificates, with --json */
};

static const char *take_hosts(void *values, const char *text)
{
    struct cert_input *input = values;
    for (size_t size;; text += size + 1) {
        size = strcspn(text, ",");
        size_t used = strlen(input->hosts),
               bracket = size > 2 && text[0] == '[' && text[size - 1] == ']';
        struct bytes host = bytes_of(text + bracket, size - 2 * bracket);
        if (!certificate_host_valid(host))
            return "write host names or IP addresses without ports, separated by commas";
        if (used + host.size + 1 >= sizeof input->hosts) return "write fewer hosts";
        text_append(input->hosts, sizeof input->hosts, ",%.*s", (int)host.size, host.at);
        if (text[size] == '\0') return NULL;
    }
}

static const char *take_clients(void *values, const char *text)
{
    static const struct option_spec name = {.kind = OPTION_NAME};
    struct cert_input *input = values;
    for (size_t size;; text += size + 1) {
        struct option_value value;
        size = strcspn(text, ",");
        if (input->client_count == CLIENTS_MAX) return "write at most 64 names";
        char *client = input->clients[input->client_count++];
        snprintf(client, NAME_SIZE, "%.*s", (int)size, text);
        if (size >= NAME_SIZE || !option_parse(&name, client, &value))
            return "write names of up to 63 letters, digits, '_', '.' or '-', separated by commas";
        if (text[size] == '\0') return NULL;
    }
}

/* Sets *found if the file is there, and leaves it alone if not. False after complaining. */
static bool read_file(const struct folder *folder, const char *name, const char *end,
    struct buffer *text, bool *found)
{
    char path[PATH_MAX + NAME_SIZE + 8];
    struct input pem;
    snprintf(path, sizeof path, "%s/%s.%s", folder->input->dir, name, end);
    enum err err = pem_read(path, INPUT_REGULAR, &pem);
    *text = pem.content;
    if (err == ERR_NOT_FOUND) return true;
    *found = true;
    return err == OK || cli_complain("%s %s", path, pem.why);
}

/* Whole or not at all, since a node may read it at any time. False after complaining. */
static bool write_file(const struct folder *folder, const char *name, const char *end,
    const struct buffer *text, mode_t mode)
{
    char file[NAME_SIZE + 8], partial[NAME_SIZE + 16];
    snprintf(file, sizeof file, "%s.%s", name, end);
    snprintf(partial, sizeof partial, "%s.partial", file);
    unlinkat(folder->fd, partial, 0);
    int fd = openat(folder->fd, partial, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode);
    bool done = fd >= 0 && file_write_all(fd, buffer_view(text)) == OK && fsync(fd) == 0 &&
        renameat(folder->fd, partial, folder->fd, file) == 0 && fsync(folder->fd) == 0;
    if (!done) {
        cli_complain(
            "%s/%s cannot be written: %m; %s", folder->input->dir, file, output_advice(errno));
        unlinkat(folder->fd, partial, 0);
    }
    if (fd >= 0) close(fd);
    return done;
}

static bool make(const struct folder *folder, const char *name,
    const struct certificate_order *order, struct certificate *made)
{
    const char *wrong = certificate_make(order, &folder->ca, made);
    if (wrong != NULL)
        cli_complain("%s/%s.crt cannot be made: %s", folder->input->dir, name, wrong);
    return wrong == NULL && write_file(folder, name, "key", &made->key, 0600) &&
        write_file(folder, name, "crt", &made->text, 0644);
}

enum role { ROLE_CA, ROLE_NODE, ROLE_CLIENT };

static void tell(
    const struct folder *folder, bool made, const char *name, enum role role, const char *whom)
{
    static const char *const roles[][2] = {
        {"ca", "the CA; all get ca.crt, nobody needs ca.key but this command"},
        {"node", "a node at "}, {"client", "a client, as the user "}};
    const char *dir = folder->input->dir;
    if (!output_json()) {
        printf("%s %s/%s.crt and %s.key: %s%s\n", made ? "made" : "kept", dir, name, name,
            roles[role][1], whom);
        return;
    }
    char cert[PATH_MAX + NAME_SIZE + 8], key[sizeof cert];
    snprintf(cert, sizeof cert, "%s/%s.crt", dir, name);
    snprintf(key, sizeof key, "%s/%s.key", dir, name);
    json_array_append_new(folder->told,
        json_pack("{ss ss sb so so ss?}", "name", name, "role", roles[role][0], "made", made,
            "cert", result_text(cert), "key", result_text(key), "hosts",
            role == ROLE_NODE ? whom : NULL));
}

static bool provide_ca(struct folder *folder, bool *made_out)
{
    const struct certificate_order order = {CERTIFICATE_CA, "Duramen CA", NULL, folder->now_s,
        folder->input->days > CA_DAYS ? folder->input->days : CA_DAYS};
    bool found = false;
    if (!read_file(folder, "ca", "crt", &folder->ca.text, &found) ||
        !read_file(folder, "ca", "key", &folder->ca.key, &found))
        return false;
    const char *wrong = found ? certificate_check(&order, NULL, &folder->ca) : NULL;
    if (wrong != NULL) {
        return cli_complain(
            "%s/ca.crt %s; a CA is never replaced: fix that, or name a new directory with --dir",
            folder->input->dir, wrong);
    }
    if (!found && !make(folder, "ca", &order, &folder->ca)) return false;
    tell(folder, !found, "ca", ROLE_CA, "");
    *made_out = !found;
    return true;
}

/* `hosts` NULL: for a client. `needed`: those of them that one must have which is there already. */
static bool provide(
    const struct folder *folder, const char *name, const char *hosts, const char *needed)
{
    struct certificate_order order = {hosts != NULL ? CERTIFICATE_SERVER : CERTIFICATE_CLIENT, name,
        needed, folder->now_s, folder->input->days};
    struct certificate old = {0}, made = {0};
    bool found = false;
    bool fine = folder->input->force ||
        (read_file(folder, name, "crt", &old.text, &found) &&
            read_file(folder, name, "key", &old.key, &found));
    const char *wrong = fine && found ? certificate_check(&order, &folder->ca, &old) : NULL;
    if (wrong != NULL)
        cli_complain("%s/%s.crt %s; --force replaces it", folder->input->dir, name, wrong);
    order.hosts = hosts;
    fine = fine && wrong == NULL && (found || make(folder, name, &order, &made));
    if (fine && hosts != NULL) tell(folder, !found, name, ROLE_NODE, found ? needed : hosts);
    if (fine && hosts == NULL) tell(folder, !found, name, ROLE_CLIENT, name);
    certificate_deinit(&old);
    certificate_deinit(&made);
    return fine;
}

static bool provide_server(const struct folder *folder)
{
    const struct cert_input *input = folder->input;
    char own[HOST_NAME_MAX + 1] = "", hosts[sizeof input->hosts + sizeof own + sizeof local_hosts];
    bool named = gethostname(own, sizeof own) == 0 && strcmp(own, "localhost") != 0 &&
        certificate_host_valid(bytes_of_text(own));
    snprintf(hosts, sizeof hosts, "%s%s%s%s", local_hosts, named ? "," : "", named ? own : "",
        input->hosts);
    return provide(
        folder, input->name, hosts, input->hosts[0] != '\0' ? input->hosts + 1 : local_hosts);
}

static void print_next(const struct cert_input *input, const char *dir, bool server)
{
    const char *name = input->name, *client = input->clients[0];
    puts("\nTry:");
    if (server) {
        printf("  duramen serve --tls-listen 127.0.0.1:7479 --tls-http 127.0.0.1:7480 "
               "--tls-cert %s/%s.crt --tls-key %s/%s.key --tls-ca %s/ca.crt\n",
            dir, name, dir, name, dir);
    }
    char shown[2 * (PATH_MAX + NAME_SIZE) + 32] = "";
    if (input->client_count > 0) {
        snprintf(
            shown, sizeof shown, " --cert %s/%s.crt --key %s/%s.key", dir, client, dir, client);
    }
    printf("  duramen status --node 127.0.0.1:7480 --tls --ca %s/ca.crt%s\n", dir, shown);
    printf("  redis-cli -p 7479 --tls --cacert %s/ca.crt%s PING\n", dir, shown);
}

static bool fill_folder(const struct command_line *line, struct folder *folder)
{
    struct cert_input *input = line->values;
    bool server = subcommand_given(line, "host") || subcommand_given(line, "name"), first = false;
    if (!provide_ca(folder, &first)) return false;
    if (first || (!server && input->client_count == 0)) {
        server = true;
        if (input->client_count == 0 && strcmp(input->name, "client") != 0)
            snprintf(input->clients[input->client_count++], NAME_SIZE, "client");
    }
    if (server && !provide_server(folder)) return false;
    for (size_t i = 0; i < input->client_count; i++) {
        if (!provide(folder, input->clients[i], NULL, NULL)) return false;
    }
    if (output_json())
        return result_print(json_pack("{sO}", "certificates", folder->told)) == CLI_DONE;
    struct buffer dir = {0};
    cli_shell_quote(&dir, bytes_of_text(input->dir));
    buffer_printf(&dir, "%c", '\0');
    if (!dir.failed) print_next(input, (const char *)dir.at, server);
    buffer_deinit(&dir);
    return true;
}

static int run_cert(const struct command_line *line)
{
    const struct cert_input *input = line->values;
    bool taken = strcmp(input->name, "ca") == 0;
    for (size_t i = 0; i < input->client_count; i++) {
        const char *client = input->clients[i];
        taken = taken || strcmp(client, "ca") == 0 || strcmp(client, input->name) == 0;
    }
    if (taken) {
        subcommand_refuse(line,
            "the CA (ca), the node and each client need a name of their own; change --name or "
            "--client");
    }
    struct folder folder = {input, -1, .now_s = cli_wall_ms() / 1000};
    if (mkdir(input->dir, 0755) == 0 || errno == EEXIST)
        folder.fd = file_open_folder(AT_FDCWD, input->dir);
    if (folder.fd < 0) {
        return cli_error(CLI_FAILED, "the directory '%s' cannot be made or opened: %m; %s",
            input->dir, output_advice(errno));
    }
    (void)flock(folder.fd, LOCK_EX); /* two at once would make two CAs; not all file systems can */
    folder.told = json_array();
    bool fine = fill_folder(line, &folder);
    json_decref(folder.told);
    certificate_deinit(&folder.ca);
    close(folder.fd);
    return fine ? CLI_DONE : CLI_FAILED;
}

#define FIELD(member) OPTION_FIELD(struct cert_input, member)

static const struct option_spec options[] = {
    {"dir", "DIR", OPTION_PATH, FIELD(dir), "tls", "the directory of the CA and its certificates"},
    {"host", "HOST[,...]", .fallback = "",
        "names and IP addresses under which clients reach the node, besides localhost, 127.0.0.1, "
        "::1 and this machine's name",
        .take = take_hosts},
    {"name", "NAME", OPTION_NAME, FIELD(name), "server",
        "name of the node's certificate and its files"},
    {"client", "USER[,...]", .fallback = "",
        "certificates for clients, which log in as these users", .take = take_clients},
    {"days", "N", OPTION_NUMBER, FIELD(days), "365", "how long the certificates are valid",
        .least = 1, .most = 36500},
    {"force", NULL, OPTION_SWITCH, FIELD(force), "", "replace existing certificates; never the CA"},
    {0}};

const struct subcommand cli_cert = {"cert", "make a CA and certificates for a first try of TLS",
    run_cert, options, sizeof(struct cert_input),
    .doc = "Makes a CA, a certificate for a node and one for a client, each as NAME.crt and "
           "NAME.key. If the directory already has a CA, it signs the new certificates. Existing "
           "certificates are kept.\v"
           "Examples:\n"
           "  duramen cert\n"
           "  duramen cert --name n2 --host db2.example.com,10.0.0.2\n"
           "  duramen cert --client alice,bob"};

#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/input.h"
#include "base/logger.h"
#include "base/text.h"
#include "cli/admin/kubernetes.h"
#include "cli/common/cli.h"
#include "cli/common/result.h"
#include "cli/last_start.h"
#include "cluster/map/members.h"
#include "cluster/map/release.h"
#include "server/config/config.h"
#include "server/config/machine.h"
#include "server/config/paths.h"
#include "server/core/tls.h"
#include "server/observe/settings.h"
#include "server/peer.h"
#include "server/security/secret_file.h"
#include "server/server.h"
#include "storage/folder/folder.h"

/* serve and config: the commands that take all settings. */

extern char **environ;

static enum err settle_paths(struct config *config)
{
    enum err result = OK;
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        if (config_settings[i].kind != OPTION_PATH) continue;
        enum err err = path_settle(config, i);
        if (err != OK) result = err;
    }
    return result;
}

/* The rest is for clients, what waits for the log, and the files that the system keeps in memory. */
static enum err fit_memory(struct config *config)
{
    uint64_t machine = machine_memory(""), most = container_shares_of(machine).memory_max;
    TRY(config_fit_defaults(config, machine));
    if (most > ENGINE_MEMORY_MAX) most = ENGINE_MEMORY_MAX;
    return config_fit_memory(config, most);
}

static enum err read_config_file(struct config *config)
{
    struct input file;
    enum err err = input_read(config->file, CONFIG_FILE_MAX, 0, &file);
    if (err == OK || err == ERR_TOO_LARGE) {
        err = config_read(config, config->file, buffer_view(&file.content));
    } else {
        cli_complain("--config %s %s", config->file, file.why);
        err = ERR_IO;
    }
    input_deinit(&file);
    return err;
}

/* Flags are in `config` already; adds defaults, environment, file and the folder's. Returns an exit code. */
static int complete_config(struct config *config)
{
    if (config_init(config) != OK) return CLI_FAILED;
    enum err err = config_environment(config, (const char *const *)environ);
    if (err == ERR_NOMEM) return CLI_FAILED;
    int code = err == OK ? CLI_DONE : CLI_USAGE;
    if (path_settle(config, config_find("config")) != OK) return CLI_USAGE;
    if (config->file != NULL) {
        err = read_config_file(config);
        if (err == ERR_IO) return CLI_USAGE;
        if (err == ERR_NOMEM) return CLI_FAILED;
        if (err != OK) code = CLI_USAGE;
    }
    if (code == CLI_DONE && settle_paths(config) != OK) code = CLI_USAGE;
    if (code == CLI_DONE) code = last_start_recall(config);
    if (config_finish(config) != OK) code = CLI_USAGE;
    if (code == CLI_DONE && fit_memory(config) != OK) code = CLI_FAILED;
    return code;
}

static void take_setting(const struct command_line *line, int index, char *argument)
{
    const struct option_spec *setting = &config_settings[index];
    const char *text = argument != NULL ? argument : "yes";
    char place[64];
    snprintf(place, sizeof place, "--%s", setting->name);
    if (text[0] == '\0')
        subcommand_refuse(line, "%s needs a value; write %s %s", place, place, setting->argument);
    enum err err = config_set(line->values, index, CONFIG_FLAG, place, text);
    if (err == ERR_NOMEM) cli_complain("%s", err_text(err));
    if (err != OK) exit(err == ERR_NOMEM ? CLI_FAILED : CLI_USAGE);
    /* the process list shows argv to every user of the machine */
    if (setting->kind == OPTION_SECRET && argument != NULL) memset(argument, '*', strlen(argument));
}

/* The ranges of an existing folder are taken. False: a setting says otherwise. */
static bool settle_ranges(struct config *config, const struct folder_identity *identity)
{
    uint32_t wanted = config->server.ranges;
    config->server.ranges = identity->ranges;
    if (!config_given(config, "ranges") || wanted == identity->ranges) return true;
    return cli_complain("%s: ranges is %u, but %s was created with %u, which cannot be changed; "
                        "leave the setting out, or restore a backup into a new data directory",
        config->values[config_find("ranges")].place, wanted, config->server.data, identity->ranges);
}

/* So is the name, but for a folder that is no member yet: one just restored, or cut off while it joined. */
static bool settle_name(const struct config *config, const struct folder_identity *identity)
{
    const char *wanted = config->server.name;
    if (wanted == NULL || identity->node_number == 0 || strcmp(wanted, identity->name) == 0)
        return true;
    cli_complain("%s: name is %s, but %s is the data directory of %s, whose name cannot be "
                 "changed; leave the setting out, or check --data",
        config->values[config_find("name")].place, wanted, config->server.data, identity->name);
    /* 0.2 kept the name that was in the backup, whatever its first start was given */
    return folder_is_restored(identity);
}

static bool is_any_remembered(const struct config *config)
{
    int i = 0;
    while (i < CONFIG_SETTINGS && config->values[i].origin != CONFIG_FOLDER)
        i++;
    return i < CONFIG_SETTINGS;
}

/* What is fixed when a folder is created. What else may be wrong with it, server_run() finds and says. */
static int settle_folder(struct config *config)
{
    struct folder folder;
    struct folder_identity wanted = {0};
    char detail[512];
    enum err err = folder_open(config->server.data, true, &wanted, &folder, detail, sizeof detail);
    /* before the ports that it remembers are found in use, or others are picked */
    if (err == ERR_BUSY && is_any_remembered(config)) return cli_error(CLI_FAILED, "%s", detail);
    if (err != OK) return CLI_DONE;
    folder_close(&folder);
    bool named = settle_name(config, &folder.identity);
    return settle_ranges(config, &folder.identity) && named ? CLI_DONE : CLI_USAGE;
}

/* The process list shows the environment, too. That of the client commands may be there as well. */
static void hide_secret_variables(void)
{
    for (char **variable = environ; *variable != NULL; variable++) {
        struct bytes text = bytes_of_text(*variable);
        if (!bytes_have_prefix(text, bytes_of_text("DURAMEN_REQUIREPASS=")) &&
            !bytes_have_prefix(text, bytes_of_text("DURAMEN_PASSWORD=")))
            continue;
        char *secret = strchr(*variable, '=') + 1;
        memset(secret, '*', strlen(secret));
    }
}

static int run_with_settings(struct config *config, struct process *process)
{
    _Static_assert(
        offsetof(struct config, server) == 0, "the table's fields are the server's, too");
    _Static_assert((int)CONFIG_SETTINGS <= SETTINGS_MAX, "CONFIG has room for all");
    _Static_assert((int)CONFIG_SETTINGS <= SUBCOMMAND_ROWS_MAX, "each can be a flag");
    struct settings settings = {config->rows, CONFIG_SETTINGS, .served = last_start_note, config};
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        const struct config_value *value = &config->values[i];
        if (value->origin != CONFIG_DEFAULT)
            config->rows[i].asked = value->asked != NULL ? value->asked : value->text;
    }
    struct server_config server = config->server;
    server.machine_memory = machine_memory("");
    server.settings = &settings;
    server.cpus = machine_cpus("");
    server.whole_cpus = machine_whole_cpus("");
    return server_run(&server, process);
}

/* A lost zone would move replicas, so the last one stays if Kubernetes does not tell. */
static void learn_zone(struct config *config)
{
    enum { PATIENCE_S = 10, RETRY_MS = 250 }; /* a new pod is listed within a second or two */
    const char *service = config->kubernetes_service, *pod = config->server.name;
    if (service == NULL || pod == NULL || config->server.zone != NULL) return;
    char zone[MEMBERS_ZONE_MAX], why[KUBERNETES_WHY_SIZE];
    double end_s = cli_now_s() + PATIENCE_S;
    enum err err;
    while ((err = kubernetes_zone(service, pod, zone, sizeof zone, why)) == ERR_AGAIN &&
        cli_now_s() < end_s)
        usleep(RETRY_MS * 1000);
    if (err == OK) {
        /* it complains of a name that is not valid, and the node runs without a zone */
        (void)!config_set(config, config_find("zone"), CONFIG_ENVIRONMENT, "Kubernetes", zone);
        return;
    }
    cli_complain(
        "Kubernetes does not tell this pod's zone, so that of the last start stays: %s", why);
    last_start_recall_zone(config);
}

/* Checks the settings, and returns an exit code. Afterwards `config` points into the two hashes. */
static int prepare_start(struct config *config, struct process *process_out,
    char hash[CLI_HASH_SIZE], char older_hash[CLI_HASH_SIZE])
{
    int code = complete_config(config);
    if (code != CLI_DONE) return code;
    if (config_check_tls(config) != OK) return CLI_USAGE;
    if (config->server.data == NULL) {
        return cli_error(CLI_USAGE,
            "the data directory is missing; give --data DIR, which is created if it does not "
            "exist");
    }
    hide_secret_variables();
    learn_zone(config);
    code = process_begin(process_out, &config->server);
    if (code == CLI_DONE) code = cli_hash_password(config, hash);
    if (code == CLI_DONE) code = process_act_as_user(process_out, true);
    if (code == CLI_DONE) code = settle_folder(config);
    if (code == CLI_DONE) code = process_act_as_user(process_out, false);
    if (code != CLI_DONE) return code;
    if (hash[0] != '\0') config->server.password_hash = hash;
    if (cli_hash_older_password(config, older_hash))
        config->server.older_password_hash = older_hash;
    return CLI_DONE;
}

/* The log's format is a setting, so the warnings about settings have waited for it. No log level hides them, because
 * one may say that the node has no password. */
static void start_log(const struct server_config *config, struct bytes warnings)
{
    logger_setup((enum log_level)option_word(LOG_LEVELS, config->log_level), config->log_json);
    logger_announce(release_own.version);
    for (struct bytes line; text_line(&warnings, &line);) {
        logger_line(LOG_WARN, true, "check the settings", "warning=\"%.*s\"", (int)line.size,
            (const char *)line.at);
    }
}

static int run_server(struct config *config)
{
    char hash[CLI_HASH_SIZE], older_hash[CLI_HASH_SIZE];
    struct process process;
    struct buffer complaints = {0};
    output_collect_complaints(&complaints);
    int code = prepare_start(config, &process, hash, older_hash);
    output_collect_complaints(NULL);
    struct bytes lines = buffer_view(&complaints);
    if (code == CLI_DONE) {
        start_log(&config->server, lines);
    } else {
        for (struct bytes line; text_line(&lines, &line);)
            cli_complain("%.*s", (int)line.size, (const char *)line.at);
    }
    buffer_deinit(&complaints);
    if (code != CLI_DONE) return code;
    signal(SIGPIPE, SIG_IGN);
    /* a daemon may have no standard output: nobody waits for its one line then */
    if (write(STDOUT_FILENO, "", 0) != 0 && freopen("/dev/null", "w", stdout) == NULL)
        return CLI_FAILED;
    return run_with_settings(config, &process);
}

static int run_serve(const struct command_line *line)
{
    int code = run_server(line->values);
    config_deinit(line->values);
    return code;
}

const struct subcommand cli_serve = {"serve", "run a node", run_serve, config_settings,
    sizeof(struct config), .take = take_setting,
    .doc =
        "Runs a node. With an empty data directory it starts a new cluster, or with --join becomes "
        "a member of one. A restart needs only --data: the data directory stores the addresses and "
        "settings of the last start, unless --listen, --http and --peer are all given.\v"
        "The node stays in the foreground, and prints `ready resp=... http=... peer=...` when it "
        "serves. At SIGTERM or SIGINT it writes a checkpoint and exits with code 0. SIGHUP does "
        "what `duramen config reload` does.\n\n"
        "Every flag is also an environment variable (--log-bytes: DURAMEN_LOG_BYTES) and a line of "
        "the configuration file (log-bytes = 4GiB); a flag overrides the environment, which "
        "overrides the file.\n\n"
        "Examples:\n"
        "  duramen serve --data /var/lib/duramen\n"
        "  duramen serve --data ./data --listen 7000 --http off\n"
        "  duramen serve --data n2 --listen 7389 --http 7390 --peer 7391 --join 7381\n"
        "  duramen serve --config /etc/duramen/duramen.conf"};

/* What `config show` or `config list` tell of a setting; `value` is NULL for the latter. */
static json_t *setting_json(const struct option_spec *setting, const struct config_value *value)
{
    char variable[64];
    config_variable(setting, variable, sizeof variable);
    if (value == NULL) {
        return json_pack("{ss ss ss? ss? sb ss ss}", "name", setting->name, "argument",
            setting->argument, "variable", setting->only_flag ? NULL : variable, "default",
            setting->fallback[0] != '\0' ? setting->fallback : NULL, "in_file",
            !setting->not_in_file, "changes", setting_changes(setting), "help", setting->help);
    }
    bool hidden = setting->kind == OPTION_SECRET && value->text != NULL;
    return json_pack("{ss so so}", "name", setting->name, "value",
        result_text(hidden ? "(set)" : value->text), "origin",
        result_text(value->origin == CONFIG_DEFAULT ? "default" : value->place));
}

static int print_settings_json(const struct config *config)
{
    json_t *all = json_array();
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        json_array_append_new(
            all, setting_json(&config_settings[i], config != NULL ? &config->values[i] : NULL));
    }
    return result_print(json_pack("{so}", "settings", all));
}

static void show_config(const struct config *config)
{
    const struct option_spec *settings = config_settings;
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        const struct config_value *value = &config->values[i];
        bool hidden = settings[i].kind == OPTION_SECRET && value->text != NULL;
        const char *text = hidden ? "(set)" : value->text != NULL ? value->text : "";
        char quoted[CONFIG_VALUE_MAX + 3];
        if (!bytes_equal(text_value(bytes_of_text(text)), bytes_of_text(text))) {
            const char *quote = strchr(text, '"') == NULL ? "\"" : "'";
            snprintf(quoted, sizeof quoted, "%s%s%s", quote, text, quote);
            text = quoted;
        }
        /* what is printed is a valid file again, so what cannot stand in one is a comment */
        bool comment = hidden || settings[i].not_in_file;
        printf("%s%-20s = %-24s ; %s\n", comment ? "# " : "", settings[i].name, text,
            value->origin == CONFIG_DEFAULT ? "default" : value->place);
    }
}

/* In the form of scdoc: scripts/reference puts it into the man page. */
static void list_settings(void)
{
    const struct option_spec *settings = config_settings;
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        char variable[64];
        config_variable(&settings[i], variable, sizeof variable);
        bool unset = settings[i].fallback[0] == '\0';
        const char *elsewhere = settings[i].not_in_file ? ", not in a file" : "";
        printf("*--%s* %s, %s%s%s%s\n\t%s\n\n", settings[i].name, settings[i].argument,
            settings[i].only_flag ? "on the command line only" : variable,
            settings[i].only_flag ? "" : elsewhere, unset ? "" : ", default ", settings[i].fallback,
            settings[i].help);
    }
}

/* A file that only the node's user may read is no fault of the settings. */
static bool can_check(const char *path)
{
    if (path == NULL) return false;
    if (secret_file_is_pipe(path)) return false; /* it can be read only once */
    if (access(path, R_OK) == 0 || errno != EACCES) return true;
    return cli_complain("%s is not checked: this user may not read it", input_secret_path(path));
}

/* Reads the files that the settings name, as a start does. Returns an exit code. */
static int check_files(const struct config *config)
{
    const struct server_config *server = &config->server;
    char detail[SERVER_TLS_DETAIL_MAX], hash[CLI_HASH_SIZE];
    int code = can_check(config->password_file) ? cli_hash_password(config, hash) : CLI_DONE;
    if (!address_is_off(server->peer) && can_check(server->cluster_secret_file)) {
        struct secrets *secrets = secrets_new();
        if (secrets == NULL) return CLI_FAILED;
        if (!secret_file_read(server->cluster_secret_file, secrets, detail)) {
            cli_complain("cluster-secret-file %s %s",
                input_secret_path(server->cluster_secret_file), detail);
            code = CLI_USAGE;
        }
        secrets_free(secrets);
    }
    if (!server_config_has_tls(server) || !can_check(server->tls_cert) ||
        !can_check(server->tls_key))
        return code;
    struct tls_config files = {server->tls_cert, server->tls_key,
        can_check(server->tls_ca) ? server->tls_ca : NULL, {.clients = TLS_CLIENTS_UNASKED}};
    if (files.ca != NULL) files.rules.clients = TLS_CLIENTS_OPTIONAL;
    struct tls_context *context;
    if (tls_context_open(&files, &context, detail, sizeof detail) != OK)
        return cli_error(CLI_USAGE, "%s", detail);
    /* only a warning: no date stops a start */
    struct clock clock = clock_real();
    if (server_tls_untimely(server, &clock, context, TLS_ALL_PARTS, detail) != 0)
        cli_complain("%s", detail);
    tls_context_close(context);
    return code;
}

/* A peer name that cannot be resolved gives only a warning: the settings may be for another machine. */
static int check_config(struct config *config)
{
    bool has_password =
        config->password_file != NULL || (config->password != NULL && config->password[0] != '\0');
    if (config_check_tls(config) != OK || peer_check(&config->server, has_password) == EXIT_USAGE)
        return CLI_USAGE;
    return check_files(config);
}

static int run_config(const struct command_line *line)
{
    enum { CHECK, SHOW, LIST, RELOAD };
    if (line->action == RELOAD) subcommand_refuse(line, "write reload before its flags");
    int code = line->action == LIST ? CLI_DONE : complete_config(line->values);
    if (code == CLI_DONE && line->action == CHECK) code = check_config(line->values);
    if (code == CLI_DONE && line->action == CHECK) {
        code = result_done("all settings are valid");
    } else if (code == CLI_DONE && output_json()) {
        code = print_settings_json(line->action == SHOW ? line->values : NULL);
    } else if (code == CLI_DONE && line->action == SHOW) {
        show_config(line->values);
    } else if (code == CLI_DONE) {
        list_settings();
    }
    config_deinit(line->values);
    return code;
}

const struct subcommand cli_config = {"config",
    "check, list or show the settings; reload a node's certificate", run_config, config_settings,
    sizeof(struct config), "check|show|list\nreload [--node HOST:PORT]", 1, 1,
    .actions = "check|show|list|reload",
    .missing = "write check, show, list or reload (a running node's settings: CONFIG GET and "
               "CONFIG SET in `duramen cli`)",
    .take = take_setting,
    .doc =
        "Reads flags, environment and configuration file as `duramen serve` does. "
        "check: also reads the password, secret and TLS files, and says what is wrong (exit code "
        "2) or that all settings are valid. "
        "show: prints every setting and where it came from. "
        "list: prints what settings there are, as the manual has them. "
        "reload: makes a running node read its TLS files and cluster secret again; it has flags of "
        "its own."};

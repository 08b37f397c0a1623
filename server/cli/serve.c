#define _GNU_SOURCE
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/logger.h"
#include "base/text.h"
#include "server/cli/cli.h"
#include "server/cli/config.h"
#include "server/cli/machine.h"
#include "server/cli/paths.h"
#include "server/server.h"
#include "storage/folder.h"

/* serve and config: the commands that take all settings. */

extern char **environ;

static enum err settle_paths(struct config *config)
{
    enum err result = OK;
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        if (config_settings()[i].kind != CONFIG_PATH) continue;
        enum err err = path_settle(config, i, cli_complain_setting, NULL);
        if (err != OK) result = err;
    }
    return result;
}

/* The rest is for clients, what waits for the log, and the files that the system keeps in memory. */
static enum err fit_memory(struct config *config)
{
    uint64_t most = machine_memory("") / 4 * 3;
    if (most > ENGINE_MEMORY_MAX) most = ENGINE_MEMORY_MAX;
    return config_fit_memory(config, most, cli_complain_setting, NULL);
}

/* Flags are in `config` already; adds environment and file. Returns an exit code. */
static int complete_config(struct config *config)
{
    enum err err =
        config_environment(config, (const char *const *)environ, cli_complain_setting, NULL);
    if (err == ERR_NOMEM) return CLI_FAILED;
    int code = err == OK ? CLI_DONE : CLI_USAGE;
    if (path_settle(config, config_find("config"), cli_complain_setting, NULL) != OK)
        return CLI_USAGE;
    if (config->file != NULL) {
        struct buffer content = {0};
        if (!cli_read_file(config->file, CONFIG_FILE_MAX, &content)) {
            buffer_deinit(&content);
            return CLI_USAGE;
        }
        err = config_read(config, config->file, buffer_view(&content), cli_complain_setting, NULL);
        if (content.at != NULL) explicit_bzero(content.at, content.size);
        buffer_deinit(&content);
        if (err == ERR_NOMEM) return CLI_FAILED;
        if (err != OK) code = CLI_USAGE;
    }
    if (config_finish(config, cli_complain_setting, NULL) != OK) code = CLI_USAGE;
    if (code == CLI_DONE && settle_paths(config) != OK) code = CLI_USAGE;
    if (code == CLI_DONE && fit_memory(config) != OK) code = CLI_FAILED;
    return code;
}

struct serve_input {
    struct config *config;
    const char *action; /* of `config` */
};

static error_t parse_serve(int key, char *argument, struct argp_state *state)
{
    struct serve_input *input = state->input;
    if (key == ARGP_KEY_ARG) {
        argp_error(state,
            "'%s' is not a flag; flags take their values as --flag=VALUE or --flag VALUE",
            argument);
        return 0;
    }
    return cli_setting_flag(input->config, key, argument, state);
}

/* The ranges of an existing folder are taken. False: a setting says otherwise. */
static bool settle_ranges(struct config *config, const struct folder_identity *identity)
{
    uint32_t wanted = config->server.ranges;
    config->server.ranges = identity->ranges;
    if (!config_given(config, "ranges") || wanted == identity->ranges) return true;
    cli_complain("%s: ranges is %u, but %s was created with %u, which cannot be changed; leave the "
                 "setting out, or restore a backup into a new folder",
        config->values[config_find("ranges")].place, wanted, config->server.data, identity->ranges);
    return false;
}

/* So is the name, but for a folder that is no member yet: one just restored, or cut off while it joined. */
static bool settle_name(const struct config *config, const struct folder_identity *identity)
{
    const char *wanted = config->server.name;
    if (wanted == NULL || identity->node_number == 0 || strcmp(wanted, identity->name) == 0)
        return true;
    cli_complain("%s: name is %s, but %s is the folder of %s, whose name cannot be changed; leave "
                 "the setting out, or look whether data is right",
        config->values[config_find("name")].place, wanted, config->server.data, identity->name);
    /* 0.2 kept the name that was in the backup, whatever its first start was given */
    return folder_is_restored(identity);
}

/* What is fixed when a folder is created. What else may be wrong with it, server_run() finds and says. */
static int settle_folder(struct config *config)
{
    struct folder *folder = malloc(sizeof *folder);
    if (folder == NULL) return CLI_FAILED;
    struct folder_identity wanted = {0};
    char detail[512];
    enum err err = folder_open(config->server.data, true, &wanted, folder, detail, sizeof detail);
    bool settled = true;
    if (err == OK) {
        bool named = settle_name(config, &folder->identity);
        settled = settle_ranges(config, &folder->identity) && named;
        folder_close(folder);
    }
    free(folder);
    return settled ? CLI_DONE : CLI_USAGE;
}

static enum log_level level_of(const char *word)
{
    static const char *const words[] = {"debug", "info", "warn", "error"};
    for (int level = 0; level < 4; level++) {
        if (strcmp(words[level], word) == 0) return (enum log_level)level;
    }
    UNREACHABLE();
}

static int run_server(struct config *config)
{
    int code = complete_config(config);
    if (code != CLI_DONE) return code;
    if (config->server.data == NULL) {
        cli_complain("where is the data? give --data DIR (a folder; made if absent)");
        return CLI_USAGE;
    }
    char hash[CLI_HASH_SIZE], older_hash[CLI_HASH_SIZE];
    code = cli_hash_password(config, hash);
    if (code == CLI_DONE) code = settle_folder(config);
    if (code != CLI_DONE) return code;
    if (hash[0] != '\0') config->server.password_hash = hash;
    if (cli_hash_older_password(config, older_hash))
        config->server.older_password_hash = older_hash;
    logger_setup(level_of(config->server.log_level), config->server.log_json);
    signal(SIGPIPE, SIG_IGN);
    /* a daemon may have no standard output: nobody waits for its one line then */
    if (write(STDOUT_FILENO, "", 0) != 0 && freopen("/dev/null", "w", stdout) == NULL)
        return CLI_FAILED;
    return server_run(&config->server);
}

int cli_serve(int argc, char **argv)
{
    static const struct argp_option no_more[] = {{0}};
    struct config *config = malloc(sizeof *config);
    struct argp_option *options = cli_setting_options(no_more);
    int code = CLI_FAILED;
    if (config != NULL && options != NULL && config_init(config) == OK) {
        struct argp argp = {.options = options,
            .parser = parse_serve,
            .doc =
                "Runs a node. The first start needs --data and makes a cluster of one there; "
                "later ones need no more than --data.\v"
                "Every flag is also an environment variable (--log-bytes: DURAMEN_LOG_BYTES) and a "
                "line of the configuration file (log-bytes = 4GiB); a flag is stronger than the "
                "environment, which is stronger than the file.\n\n"
                "Examples:\n"
                "  duramen serve --data /var/lib/duramen\n"
                "  duramen serve --data ./data --listen 7000 --http off\n"
                "  duramen serve --config /etc/duramen/duramen.conf"};
        struct serve_input input = {.config = config};
        cli_parse(&argp, argc, argv, &input);
        code = run_server(config);
        config_deinit(config);
    } else {
        cli_complain("%s", err_text(ERR_NOMEM));
    }
    free(options);
    free(config);
    return code;
}

const struct argp_option cli_config_options[] = {{0}};

static error_t parse_config(int key, char *argument, struct argp_state *state)
{
    struct serve_input *input = state->input;
    if (key == ARGP_KEY_ARG) {
        if (input->action != NULL) argp_error(state, "'%s' is one word too many", argument);
        if (strcmp(argument, "check") != 0 && strcmp(argument, "show") != 0 &&
            strcmp(argument, "list") != 0)
            argp_error(state, "'%s' is no action; write check, show or list", argument);
        input->action = argument;
        return 0;
    }
    if (key == ARGP_KEY_NO_ARGS) argp_error(state, "write what to do: check, show or list");
    return cli_setting_flag(input->config, key, argument, state);
}

static void show_config(const struct config *config)
{
    const struct config_setting *settings = config_settings();
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        const struct config_value *value = &config->values[i];
        bool hidden = settings[i].kind == CONFIG_SECRET && value->text != NULL;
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

/* In the form of scdoc, the manual's source. */
static void list_settings(void)
{
    const struct config_setting *settings = config_settings();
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

int cli_config(int argc, char **argv)
{
    struct config *config = malloc(sizeof *config);
    struct argp_option *options = cli_setting_options(cli_config_options);
    int code = CLI_FAILED;
    if (config != NULL && options != NULL && config_init(config) == OK) {
        struct argp argp = {.options = options,
            .parser = parse_config,
            .args_doc = "check|show|list",
            .doc = "Reads flags, environment and configuration file as `duramen serve` does. "
                   "check: says what is wrong (exit code 2) or that all is well. "
                   "show: prints every setting and where it came from. "
                   "list: prints what settings there are, as the manual has them."};
        struct serve_input input = {.config = config};
        cli_parse(&argp, argc, argv, &input);
        bool list = strcmp(input.action, "list") == 0;
        code = list ? CLI_DONE : complete_config(config);
        if (list)
            list_settings();
        else if (code == CLI_DONE && strcmp(input.action, "show") == 0)
            show_config(config);
        else if (code == CLI_DONE)
            puts("all settings are valid");
        config_deinit(config);
    } else {
        cli_complain("%s", err_text(ERR_NOMEM));
    }
    free(options);
    free(config);
    return code;
}

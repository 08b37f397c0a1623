#define _GNU_SOURCE
#include "cli/last_start.h"

#include <limits.h>
#include <stdio.h>
#include <unistd.h>

#include "base/logger.h"
#include "cli/common/cli.h"
#include "storage/folder/folder.h"

/* An address is remembered together with all that guarded it, or the start is refused: a password by the path of its
 * file, and otherwise only as the fact that there was one.
 *
 * Two kinds of start are taken at their word, so that leaving a setting out still takes it away. One that gives listen
 * and http, and peer if there is one to remember, takes nothing from the folder; and one with a configuration file
 * takes nothing that came from a file.
 *
 * Root does not open what a lesser user names: from a note that belongs to somebody else no path is taken. */

/* They are of one start only, are in the identity, or loosen what is safe by default. */
static const char never[] =
    "data|config|join|join-timeout|name|ranges|accept-loss|rescue|"
    "accept-older-copy|enable-debug-command|seccomp|core-dumps|kubernetes-service";
static const char of_tls_ports[] = "tls-cert|tls-key|tls-ca|tls-clients";
static const char for_clients[] = "listen|http|tls-listen|tls-http|sentinel-listen";
static const char passwords[] = "requirepass|password-file";

#define AFRESH "give --listen, --http and --peer, and nothing is taken from the last start"

static bool is_among(const char *names, int index)
{
    return option_word(names, config_settings[index].name) >= 0;
}

static bool names_file(int index, const char *text)
{
    return config_settings[index].kind == OPTION_PATH ||
        (is_among("audit-log", index) && strcmp(text, "syslog") != 0);
}

/* ---- reading ---- */

/* One line of the note. */
struct memory {
    int index; /* of the setting */
    bool from_file;
    const char *text; /* NULL: it was given, but is not kept */
    const char *port; /* that the system chose for 0; or NULL */
};

/* Cuts the line into its words. False: it is of no setting that this version remembers. */
static bool parse_line(char *line, struct memory *memory_out)
{
    const char *source = strsep(&line, " "), *name = strsep(&line, " ");
    int index = name == NULL ? -1 : config_find(name);
    if (index < 0 || is_among(never, index)) return false;
    *memory_out = (struct memory){index, strcmp(source, "file") == 0, line, NULL};
    if (config_settings[index].kind != OPTION_ADDRESS) return true;
    memory_out->text = strsep(&line, " ");
    memory_out->port = line;
    return true;
}

/* Of the note's lines, by the index of their setting; `index` is -1 where there is none. False: a line was left out. */
static bool parse_note(char *lines, struct memory memories_out[CONFIG_SETTINGS])
{
    bool whole = true;
    for (int i = 0; i < CONFIG_SETTINGS; i++)
        memories_out[i] = (struct memory){.index = -1};
    for (char *line; (line = strsep(&lines, "\n")) != NULL;) {
        struct memory memory;
        if (parse_line(line, &memory)) {
            memories_out[memory.index] = memory;
        } else if (line[0] != '\0') {
            whole = false;
        }
    }
    return whole;
}

/* Who moves a port to TLS does not mean it to go on taking plain text. */
static bool is_given_to_tls(const struct config *config, const struct memory *memory)
{
    const char *tls = is_among("listen", memory->index) ? config->server.tls_listen
        : is_among("http", memory->index)               ? config->server.tls_http
                                                        : NULL;
    if (tls == NULL || address_is_off(tls) || memory->text == NULL) return false;
    const char *port = strrchr(tls, ':'), *plain = strrchr(memory->text, ':');
    return plain != NULL && strcmp(port, ":0") != 0 && strcmp(port, plain) == 0;
}

static bool is_given_anew(const struct config *config, const char *name)
{
    return config_given(config, name) && config->values[config_find(name)].origin != CONFIG_FOLDER;
}

/* This start says otherwise, or has no use for it. The addresses of TLS stand behind the plain ones, and before its
 * files. */
static bool is_overruled(const struct config *config, const struct memory *memory)
{
    const struct server_config *server = &config->server;
    if (config->values[memory->index].origin != CONFIG_DEFAULT) return true;
    if (memory->from_file && config->file != NULL) return true;
    if (is_given_to_tls(config, memory)) return true;
    /* a node, or a copy of it, at a new address must not claim the old one */
    if (is_among("advertise-peer", memory->index)) return is_given_anew(config, "peer");
    if (is_among("advertise-resp", memory->index)) return is_given_anew(config, "listen");
    if (is_among("advertise-http", memory->index)) return is_given_anew(config, "http");
    if (is_among("advertise-tls-resp", memory->index)) return is_given_anew(config, "tls-listen");
    if (is_among("advertise-tls-http", memory->index)) return is_given_anew(config, "tls-http");
    if (is_among("advertise-sentinel", memory->index))
        return is_given_anew(config, "sentinel-listen");
    if (is_among(passwords, memory->index)) {
        return config->password != NULL || config->password_file != NULL ||
            (server->rescue && memory->text == NULL);
    }
    return is_among(of_tls_ports, memory->index) && !server_config_has_tls(server);
}

/* False after complaining. */
static bool is_usable(const char *data, const struct memory *memory, bool foreign)
{
    const struct option_spec *setting = &config_settings[memory->index];
    if (setting->kind == OPTION_SECRET) {
        cli_complain("%s last served with a password, which a data directory never stores; give it "
                     "again (--password-file FILE is remembered), or to serve without one " AFRESH,
            data);
    } else if (memory->text == NULL ||
        (foreign && (names_file(memory->index, memory->text) || is_among("user", memory->index)))) {
        cli_complain("%s last served with --%s, which %s; give it again, or to serve without "
                     "it " AFRESH,
            data, setting->name,
            memory->text == NULL ? "could not be remembered"
                                 : "is not taken from a data directory that another user owns");
    } else if (setting->kind == OPTION_PATH && !is_among("unixsocket", memory->index) &&
        access(memory->text, F_OK) != 0) {
        cli_complain("%s last served with --%s %s (%m); give the path that it has now, or to serve "
                     "without it " AFRESH,
            data, setting->name, memory->text);
    } else {
        return true;
    }
    return false;
}

static int recall(struct config *config, const struct memory *memory, const char *place)
{
    char address[OPTION_ADDRESS_SIZE + 8];
    const char *text = memory->text, *colon = strrchr(text, ':');
    if (colon != NULL && config_settings[memory->index].kind == OPTION_ADDRESS) {
        bool closed = config->server.rescue && is_among(for_clients, memory->index);
        struct bytes host =
            closed ? bytes_of_text("127.0.0.1") : bytes_of(text, (size_t)(colon - text));
        snprintf(address, sizeof address, "%.*s:%s", (int)host.size, (const char *)host.at,
            memory->port != NULL ? memory->port : colon + 1);
        text = address;
    }
    enum err err = config_set(config, memory->index, CONFIG_FOLDER, place, text);
    if (err != OK) return err == ERR_NOMEM ? CLI_FAILED : CLI_USAGE;
    config->rows[memory->index].remembered = config->values[memory->index].origin == CONFIG_FOLDER;
    config->rows[memory->index].picked = text == address && memory->port != NULL;
    config->values[memory->index].was_in_file = memory->from_file;
    return CLI_DONE;
}

static bool gives_client_addresses(const struct config *config)
{
    return config_given(config, "listen") && config_given(config, "http");
}

static int recall_all(struct config *config, struct folder_note *note, const char *place)
{
    struct memory memories[CONFIG_SETTINGS];
    bool whole = parse_note(note->lines, memories);
    const struct memory *peer = &memories[config_find("peer")];
    if (gives_client_addresses(config) && (peer->index < 0 || is_overruled(config, peer)))
        return CLI_DONE;
    if (!whole)
        cli_complain("%s has a setting that this version does not know; it is left out", place);
    int code = CLI_DONE;
    for (int i = 0; i < CONFIG_SETTINGS && code == CLI_DONE; i++) {
        const struct memory *memory = &memories[i];
        if (memory->index < 0 || is_overruled(config, memory)) continue;
        bool usable = is_usable(config->server.data, memory, note->foreign);
        code = usable ? recall(config, memory, place) : CLI_USAGE;
    }
    return code;
}

static const char *flaw_of(enum err err)
{
    if (err == ERR_CORRUPT) return "is damaged";
    return err == ERR_MISMATCH ? "was written by a newer version" : "cannot be read";
}

int last_start_recall(struct config *config)
{
    const char *data = config->server.data;
    struct folder_identity identity;
    char detail[512], place[sizeof config->values->place];
    /* what is wrong with the folder itself is said when it is opened */
    if (data == NULL || folder_read_identity(data, &identity, detail, sizeof detail) != OK)
        return CLI_DONE;
    struct folder_note note;
    snprintf(place, sizeof place, "%s/" FOLDER_NOTE_NAME, data);
    bool afresh = gives_client_addresses(config) && config_given(config, "peer");
    enum err err = folder_read_note(data, &note);
    if (err == OK) return recall_all(config, &note, place);
    if (err == ERR_NOT_FOUND) return CLI_DONE;
    if (afresh) {
        cli_complain("%s %s; this start ignores it, and rewrites it", place, flaw_of(err));
        return CLI_DONE;
    }
    return cli_error(err == ERR_CORRUPT ? CLI_DAMAGED : CLI_FAILED,
        "%s, which has the node's addresses and settings, %s; start once with --listen, --http, "
        "--peer and the node's other settings, which rewrites it",
        place, flaw_of(err));
}

void last_start_recall_zone(struct config *config)
{
    struct folder_note note;
    struct memory memories[CONFIG_SETTINGS];
    if (folder_read_note(config->server.data, &note) != OK) return;
    (void)parse_note(note.lines, memories);
    const struct memory *zone = &memories[config_find("zone")];
    if (zone->index >= 0 && zone->text != NULL) (void)recall(config, zone, FOLDER_NOTE_NAME);
}

/* ---- writing ---- */

/* The host stays as it was given: a name may have another address next time. */
static void put_address(struct buffer *lines, const char *text, bool picked, const char *served)
{
    const char *colon = strrchr(text, ':'), *port = strrchr(served, ':');
    if (colon == NULL || (!picked && strcmp(colon, ":0") != 0)) {
        buffer_printf(lines, " %s", text);
        return;
    }
    buffer_printf(lines, " %.*s:0", (int)(colon - text), text);
    if (port != NULL) buffer_printf(lines, " %s", port + 1);
}

/* Links stay as they are: who renews a certificate points them elsewhere. What names a descriptor of this process
 * would name something else in the next. */
static void put_path(struct buffer *lines, const char *path)
{
    static const char *const fleeting[] = {"/dev/fd/", "/dev/stdin", "/proc/"};
    char here[PATH_MAX] = "";
    for (size_t i = 0; i < sizeof fleeting / sizeof *fleeting; i++) {
        if (bytes_have_prefix(bytes_of_text(path), bytes_of_text(fleeting[i]))) return;
    }
    if (path[0] != '/' && getcwd(here, sizeof here) == NULL) return;
    if (strpbrk(here, "\r\n") == NULL)
        buffer_printf(lines, " %s%s%s", here, path[0] == '/' ? "" : "/", path);
}

static void put_setting(
    struct buffer *lines, const struct config *config, int index, const struct server *server)
{
    const struct option_spec *setting = &config_settings[index];
    const struct config_value *value = &config->values[index];
    bool from_file = value->origin == CONFIG_FILE || value->was_in_file;
    bool kept = setting->kind != OPTION_SECRET && strpbrk(value->text, "\r\n") == NULL;
    buffer_printf(lines, "%s %s", from_file ? "file" : "given", setting->name);
    if (kept && setting->kind == OPTION_ADDRESS) {
        put_address(lines, value->text, config->rows[index].picked,
            settings_served_at(server, setting->name));
    } else if (kept && names_file(index, value->text)) {
        put_path(lines, value->text);
    } else if (kept) {
        buffer_printf(lines, " %s", value->asked != NULL ? value->asked : value->text);
    }
    buffer_printf(lines, "\n");
}

/* A password or a zone must not go without a word. */
static void log_dropped(const struct config *config)
{
    struct memory memories[CONFIG_SETTINGS];
    struct buffer dropped = {0};
    struct folder_note note;
    if (folder_read_note(config->server.data, &note) != OK) return;
    (void)parse_note(note.lines, memories);
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        if (memories[i].index >= 0 && config->values[i].origin == CONFIG_DEFAULT)
            buffer_printf(&dropped, "%s%s", dropped.size > 0 ? "," : "", config_settings[i].name);
    }
    if (dropped.size > 0) {
        log_info("settings of the last start were not given, and are back at their defaults",
            "settings=%.*s", (int)dropped.size, (const char *)dropped.at);
    }
    buffer_deinit(&dropped);
}

void last_start_note(void *ctx, const struct server *server)
{
    const struct config *config = ctx;
    struct buffer lines = {0}, recalled = {0};
    for (int i = 0; i < CONFIG_SETTINGS; i++) {
        const struct config_value *value = &config->values[i];
        if (value->origin == CONFIG_DEFAULT || value->text == NULL || is_among(never, i)) continue;
        put_setting(&lines, config, i, server);
        if (value->origin == CONFIG_FOLDER)
            buffer_printf(&recalled, "%s%s", recalled.size > 0 ? "," : "", config_settings[i].name);
    }
    if (recalled.size > 0) {
        log_info("settings that were not given are as at the last start", "settings=%.*s",
            (int)recalled.size, (const char *)recalled.at);
    }
    log_dropped(config);
    /* a rescue has other addresses for once */
    enum err err = config->server.rescue ? OK
        : lines.failed                   ? ERR_NOMEM
                                         : folder_write_note(server->folder, buffer_view(&lines));
    if (err != OK) {
        log_warn("the settings of this start cannot be saved in the data directory; give them all "
                 "again at the next start",
            "data=%s error=\"%s\"", config->server.data, err_text(err));
    }
    buffer_deinit(&lines);
    buffer_deinit(&recalled);
}

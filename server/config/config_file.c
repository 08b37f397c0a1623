#include <ctype.h>
#include <stdio.h>

#include "base/suggest.h"
#include "base/text.h"
#include "server/config/config.h"

/* The configuration file: a setting a line, `name = value` or `name: value`. */

struct file_reader {
    struct config *config;
    const char *file_name;
    unsigned line;
    unsigned seen[CONFIG_SETTINGS]; /* line of the first setting; 0: none */
    unsigned settings; /* lines of the whole file that begin with the name of a setting */
    unsigned errors;
    bool no_memory;
};

__attribute__((format(printf, 2, 3))) static void complain_line(
    struct file_reader *reader, const char *format, ...)
{
    char sentence[700];
    TEXT_FORMAT(sentence, sizeof sentence, format);
    config_say(reader->config, "%s:%u: %s", reader->file_name, reader->line, sentence);
    reader->errors++;
}

/* What may have been meant by a name that no setting for files has. The line may be a password with a `=` or `:` in it,
 * so the name is repeated only if it has the form of one. */
static void complain_name(struct file_reader *reader, const char *name, const char *typed)
{
    struct suggest suggest;
    suggest_begin(&suggest, name);
    for (int i = 0; i < CONFIG_SETTINGS && config_find(name) < 0; i++) {
        if (!config_settings[i].not_in_file) suggest_offer(&suggest, config_settings[i].name);
    }
    const char *meant = suggest_best(&suggest);
    bool plain = name[strspn(name, "abcdefghijklmnopqrstuvwxyz-_.")] == '\0';
    bool spaced = typed[0] == ' ' || typed[0] == '\t';
    bool worded = strpbrk(name, " \t") != NULL;
    if (meant != NULL && !worded) {
        complain_line(
            reader, "there is no setting '%.100s' for files; did you mean '%s'?", name, meant);
    } else if (plain && (spaced || reader->settings > 0 || config_find(name) >= 0)) {
        complain_line(reader,
            "there is no setting '%.100s' for files; `duramen config show` lists all", name);
    } else {
        complain_line(reader,
            "is not a setting; write `name = value`, with a name that `duramen config show` lists");
    }
}

static void take_pair(struct file_reader *reader, const char *name, const char *typed)
{
    int index = config_find(name);
    if (index < 0 || config_settings[index].not_in_file) {
        complain_name(reader, name, typed);
        return;
    }
    if (reader->seen[index] != 0) {
        complain_line(reader, "sets '%s' again, after line %u; remove one of them", name,
            reader->seen[index]);
        return;
    }
    reader->seen[index] = reader->line;
    char place[280];
    snprintf(place, sizeof place, "%s:%u", reader->file_name, reader->line);
    enum err err = config_set(reader->config, index, CONFIG_FILE, place, typed);
    if (err == ERR_NOMEM) reader->no_memory = true;
    if (err != OK) reader->errors++;
}

/* The line is `directive value`, with a common directive of redis.conf, sentinel.conf or an ACL file. */
static bool is_of_redis(struct bytes line)
{
    static const char directives[] =
        "bind|port|requirepass|masterauth|masteruser|primaryauth|protected-mode|daemonize|"
        "supervised|"
        "pidfile|loglevel|logfile|databases|save|dir|dbfilename|appendonly|appendfsync|"
        "appendfilename|"
        "maxmemory|maxmemory-policy|maxclients|timeout|tcp-backlog|tcp-keepalive|unixsocket|"
        "include|"
        "replicaof|slaveof|cluster-enabled|tls-port|tls-cert-file|tls-key-file|tls-key-file-pass|"
        "tls-ca-cert-file|aclfile|user|rename-command|loadmodule|sentinel|notify-keyspace-events";
    char word[32];
    size_t size = 0;
    for (; size < line.size && size < sizeof word - 1 && line.at[size] > ' '; size++)
        word[size] = (char)tolower(line.at[size]);
    word[size] = '\0';
    struct bytes value = text_trim(bytes_skip(line, size));
    return option_word(directives, word) >= 0 && value.size > 0 && value.at[0] != '=' &&
        (value.at[0] != ':' || config_find(word) < 0);
}

/* Counts the settings. True: the file has more directives of Redis than that. */
static bool survey(struct file_reader *reader, struct bytes text)
{
    unsigned directives = 0;
    for (struct bytes line; text_line(&text, &line);) {
        char name[32];
        line = text_trim(line);
        snprintf(name, sizeof name, "%.*s", (int)line.size, (const char *)line.at);
        name[strcspn(name, "=: \t")] = '\0';
        bool redis = is_of_redis(line);
        directives += redis;
        reader->settings += !redis && config_find(name) >= 0;
    }
    return directives > reader->settings;
}

static void take_line(struct file_reader *reader, struct bytes line)
{
    char text[2 * CONFIG_VALUE_MAX]; /* blanks and a remark have room, too */
    line = text_trim(line);
    if (line.size == 0 || line.at[0] == '#' || line.at[0] == ';') return;
    if (memchr(line.at, '\0', line.size) != NULL) {
        complain_line(reader, "has a NUL byte; save the file as plain text");
    } else if (line.at[0] == '[') {
        complain_line(reader, "has a section; remove it, and write one `name = value` a line");
    } else if (is_of_redis(line)) {
        complain_line(reader, "is not a setting, but a line for Redis; write `name = value`");
    } else if (line.size >= sizeof text) {
        complain_line(reader, "is longer than %zu bytes; shorten it", sizeof text - 1);
    } else {
        memcpy(text, line.at, line.size);
        text[line.size] = '\0';
        size_t end = strcspn(text, "=:");
        struct bytes name = text_trim(bytes_of(text, end));
        if (text[end] == '\0' || name.size == 0) {
            complain_line(reader, "is not a setting; write `name = value`");
        } else {
            text[name.size] = '\0';
            take_pair(reader, text, text + end + 1);
        }
    }
}

enum err config_read(struct config *config, const char *file_name, struct bytes content)
{
    struct bytes rest, line;
    const char *wrong = content.size > CONFIG_FILE_MAX
        ? "is larger than 1 MiB; name a configuration file with --config"
        : text_open(content, &rest);
    if (wrong != NULL) {
        config_say(config, "%s: %s", file_name, wrong);
        return ERR_INVALID;
    }
    struct file_reader reader = {.config = config, .file_name = file_name};
    if (survey(&reader, rest)) {
        config_say(config,
            "%s: is a configuration file of Redis (redis.conf), which Duramen does not read; write "
            "`name = value` lines into a new file, with the settings that `duramen config list` "
            "shows (docs/FROM-REDIS.md compares them)",
            file_name);
        return ERR_INVALID;
    }
    while (text_line(&rest, &line)) {
        reader.line++;
        take_line(&reader, line);
    }
    if (reader.no_memory) return ERR_NOMEM;
    return reader.errors == 0 ? OK : ERR_INVALID;
}

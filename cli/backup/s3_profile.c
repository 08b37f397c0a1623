#define _GNU_SOURCE
#include "cli/backup/s3_profile.h"

#include <ctype.h>
#include <limits.h>
#include <pwd.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/option.h"
#include "base/text.h"
#include "cli/backup/s3.h"

/* The syntax is that of botocore, the library of the AWS CLI. Like AWS's SDK for Go, the parser also accepts comments
 * after values, and repeated settings. */

enum { FILE_MAX = 1 << 20, NAME_SIZE = 256 };
enum { CONFIG, CREDENTIALS };

const char *s3_setting(const char *variable, const char *fallback)
{
    const char *value = secure_getenv(variable);
    return value != NULL && value[0] != '\0' ? value : fallback;
}

const char *s3_profile_get(const json_t *section, const char *name)
{
    const char *value = json_string_value(json_object_get(section, name));
    return value != NULL ? value : "";
}

/* Returns the object with this name in `parent`, and adds it if there is none. NULL: no memory. */
static json_t *open_object(json_t *parent, const char *name)
{
    if (!json_is_object(json_object_get(parent, name)))
        (void)json_object_set_new_nocheck(parent, name, json_object());
    return json_object_get(parent, name);
}

/* Turns `profile  "a b"` into `profile a b`. */
static void name_section(struct bytes header, char name_out[NAME_SIZE])
{
    name_out[0] = '\0';
    for (struct bytes word; text_next_word(&header, " \t\"'", &word);) {
        text_append(
            name_out, NAME_SIZE, "%s%.*s", name_out[0] != '\0' ? " " : "", (int)word.size, word.at);
    }
}

/* Splits `name = value` or `name: value`. False: the line is neither. */
static bool cut_setting(struct bytes line, char name_out[NAME_SIZE], struct bytes *value_out)
{
    size_t size = 0;
    while (size < line.size && line.at[size] != '=' && line.at[size] != ':')
        size++;
    if (size == line.size) return false;
    text_copy(name_out, NAME_SIZE, text_trim(bytes_take(&line, size)));
    for (char *at = name_out; *at != '\0'; at++)
        *at = (char)tolower((uint8_t)*at);
    line = bytes_skip(line, 1);
    *value_out =
        text_trim(strcmp(name_out, "credential_process") == 0 ? line : text_before(line, "#;"));
    return true;
}

/* A setting without a value begins a group, which has the following lines that are indented further. */
static enum err parse(struct s3_profile *profile, const char *path, struct bytes rest, json_t *file)
{
    json_t *section = NULL, *group = NULL;
    size_t group_indent = 0, number = 1;
    for (struct bytes raw, value; text_line(&rest, &raw); number++) {
        char name[NAME_SIZE];
        struct bytes line = text_trim(raw);
        if (line.size == 0 || line.at[0] == '#' || line.at[0] == ';') continue;
        size_t indent = (size_t)(line.at - raw.at);
        if (line.at[0] == '[') section = NULL;
        if (section == NULL || indent <= group_indent) group = NULL;
        if (text_take_prefix(&line, "[") && text_cut(&line, ']', &value)) {
            name_section(value, name);
            if ((section = open_object(file, name)) == NULL) return ERR_NOMEM;
        } else if (section == NULL || !cut_setting(line, name, &value)) {
            if (section != NULL && group == NULL && indent > 0)
                continue; /* a value of several lines */
            snprintf(profile->flaw, sizeof profile->flaw,
                "line %zu of %.300s is not a [section] or a setting in one", number, path);
        } else if (value.size == 0 && group == NULL) {
            if ((group = open_object(section, name)) == NULL) return ERR_NOMEM;
            group_indent = indent;
        } else if (json_object_set_new_nocheck(group != NULL ? group : section, name,
                       json_stringn_nocheck((const char *)value.at, value.size)) != 0) {
            return ERR_NOMEM;
        }
    }
    return OK;
}

/* No shell has expanded the value of a variable that systemd or Kubernetes has set. */
static void expand_home(const char *typed, char path_out[PATH_MAX])
{
    char room[PATH_MAX];
    struct passwd entry, *user = NULL;
    struct bytes rest = bytes_of_text(typed);
    const char *home = s3_setting("HOME", NULL);
    if (home == NULL) (void)getpwuid_r(getuid(), &entry, room, sizeof room, &user);
    if (home == NULL) home = user != NULL ? user->pw_dir : "";
    bool is_in_home = text_take_prefix(&rest, "~/") || text_take_prefix(&rest, "$HOME/") ||
        text_take_prefix(&rest, "${HOME}/");
    snprintf(path_out, PATH_MAX, "%s%s%s", is_in_home ? home : "", is_in_home ? "/" : "", rest.at);
}

/* A job with keys in its environment often runs with the HOME of another user, so it may skip a forbidden file. */
static enum err read_file(struct s3_profile *profile, int which, const char *typed)
{
    static bool has_warned[2];
    char path[PATH_MAX];
    struct input file;
    expand_home(typed, path);
    enum err err = input_read(path, FILE_MAX, INPUT_TEXT, &file);
    profile->files[which] = json_object();
    if (err == OK) {
        struct bytes text = buffer_view(&file.content);
        profile->may_have_endpoint |= text.size > 0 &&
            memmem(text.at, text.size, "endpoint_url", strlen("endpoint_url")) != NULL;
        err = parse(profile, path, text, profile->files[which]);
    }
    input_deinit(&file);
    if (err == OK || err == ERR_NOT_FOUND) return OK;
    if (err == ERR_NOMEM) return s3_fail(err, "out of memory");
    if (s3_setting("AWS_ACCESS_KEY_ID", NULL) == NULL)
        return s3_fail(ERR_INVALID, "%s %s", path, file.why);
    if (access(path, R_OK) == 0) {
        snprintf(profile->flaw, sizeof profile->flaw, "%.200s %.200s", path, file.why);
        profile->may_have_endpoint = true;
    } else if (access(path, F_OK) == 0 && !has_warned[which]) {
        fprintf(
            stderr, "warning: S3 is used without the settings of %s, which %s\n", path, file.why);
        has_warned[which] = true;
    }
    return OK;
}

/* Returns a section with the settings that it inherits from [DEFAULT], or NULL. */
static json_t *find_section(json_t *file, const char *kind, const char *name)
{
    char header[NAME_SIZE];
    snprintf(header, sizeof header, "%s%s", kind, name);
    json_t *section = json_object_get(file, header);
    (void)json_object_update_missing(section, json_object_get(file, "DEFAULT"));
    return section;
}

enum err s3_profile_read(struct s3_profile *profile_out)
{
    struct s3_profile *self = profile_out;
    const char *chosen = s3_setting("AWS_PROFILE", s3_setting("AWS_DEFAULT_PROFILE", NULL));
    *self = (struct s3_profile){.name = chosen != NULL ? chosen : "default"};
    TRY(read_file(self, CONFIG, s3_setting("AWS_CONFIG_FILE", "~/.aws/config")));
    TRY(read_file(
        self, CREDENTIALS, s3_setting("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials")));
    json_t *config = find_section(self->files[CONFIG], "profile ", self->name);
    json_t *bare = find_section(self->files[CONFIG], "", self->name);
    if (config == NULL && strcmp(self->name, "default") == 0) config = bare;
    self->credentials = find_section(self->files[CREDENTIALS], "", self->name);
    json_t *prefixed = find_section(self->files[CREDENTIALS], "profile ", self->name);

    self->has_endpoint_plugin =
        strstr(s3_profile_get(json_object_get(self->files[CONFIG], "plugins"), "endpoint"),
            "awscli_plugin_endpoint") != NULL;

    /* 0.9.0 took these settings from misnamed sections too. Their endpoint counts only if AWS's tools have no other. */
    static const char older[] =
        "aws_access_key_id|aws_secret_access_key|aws_session_token|region|"
        "credential_process|web_identity_token_file|role_arn|role_session_name";
    const char *name;
    json_t *value;
    bool is_missing = chosen != NULL && config == NULL && self->credentials == NULL;
    self->misnamed = json_object();
    (void)json_object_update(self->misnamed, bare);
    (void)json_object_update(self->misnamed, prefixed);
    self->settings = json_object();
    json_object_foreach(self->misnamed, name, value)
    {
        if (option_word(older, name) >= 0 || (is_missing && strcmp(name, "endpoint_url") == 0))
            (void)json_object_set(self->settings, name, value);
    }
    if (self->settings == NULL ||
        (config != NULL && json_object_update(self->settings, config) != 0) ||
        (self->credentials != NULL && json_object_update(self->settings, self->credentials) != 0))
        return s3_fail(ERR_NOMEM, "out of memory");

    const char *services = s3_profile_get(self->settings, "services");
    self->services = find_section(self->files[CONFIG], "services ", services);
    self->may_have_endpoint |= services[0] != '\0';
    if (is_missing && json_object_size(self->misnamed) == 0) {
        snprintf(self->flaw, sizeof self->flaw, "AWS's shared files have no profile %s", chosen);
    } else if (services[0] != '\0' && json_object_size(self->services) == 0) {
        snprintf(self->flaw, sizeof self->flaw, "AWS's config file has no section [services %s]",
            services);
    }
    return OK;
}

void s3_profile_deinit(struct s3_profile *profile)
{
    json_decref(profile->settings);
    json_decref(profile->misnamed);
    json_decref(profile->files[CONFIG]);
    json_decref(profile->files[CREDENTIALS]);
}

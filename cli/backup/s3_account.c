#define _GNU_SOURCE
#include "cli/backup/s3_account.h"

#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/input.h"
#include "base/text.h"
#include "base/thread.h"
#include "cli/backup/shell.h"
#include "cli/backup/time_text.h"
#include "cli/common/operator.h"

enum { FILE_MAX = 1 << 20, PROCESS_S = 60, REREAD_MS = 300000 };

#define SET(field, text) snprintf(field, sizeof(field), "%s", text)

/* The settings of one profile in the shared files. */
enum { KEY_ID, SECRET, TOKEN, REGION, ENDPOINT, PROCESS, TOKEN_FILE, ROLE, SESSION, SETTINGS };
static const char *const setting_names[SETTINGS] = {"aws_access_key_id", "aws_secret_access_key",
    "aws_session_token", "region", "endpoint_url", "credential_process", "web_identity_token_file",
    "role_arn", "role_session_name"};
struct profile {
    const char *name;
    char of[SETTINGS][sizeof((struct s3_account *)0)->token];
};

const char *s3_setting(const char *name, const char *fallback)
{
    const char *value = secure_getenv(name);
    return value != NULL && value[0] != '\0' ? value : fallback;
}

static void parse_profile(struct profile *profile, struct bytes rest)
{
    bool is_wanted = false;
    for (struct bytes line, name; text_line(&rest, &line);) {
        line = text_trim(line);
        if (text_take_prefix(&line, "[") && text_cut(&line, ']', &name)) {
            (void)text_take_prefix(&name, "profile ");
            is_wanted = bytes_equal(text_trim(name), bytes_of_text(profile->name));
        } else if (is_wanted && text_cut(&line, '=', &name)) {
            for (int i = 0; i < SETTINGS; i++) {
                if (!bytes_is_word(text_trim(name), setting_names[i])) continue;
                text_copy(profile->of[i], sizeof profile->of[i],
                    text_trim(i == PROCESS ? line : text_before(line, "#;")));
            }
        }
    }
}

static enum err read_shared_file(struct profile *profile, const char *variable, const char *name)
{
    char usual[PATH_MAX];
    struct input file;
    snprintf(usual, sizeof usual, "%s/.aws/%s", s3_setting("HOME", ""), name);
    const char *path = s3_setting(variable, usual);
    enum err err = input_read(path, FILE_MAX, INPUT_TEXT, &file);
    if (err == OK) parse_profile(profile, buffer_view(&file.content));
    input_deinit(&file);
    return err == OK || err == ERR_NOT_FOUND ? OK : s3_fail(ERR_INVALID, "%s %s", path, file.why);
}

static enum err set_keys(
    struct s3_account *account, const char *key_id, const char *secret, const char *token)
{
    bool fit = SET(account->key_id, key_id) < (int)sizeof account->key_id &&
        SET(account->secret, secret) < (int)sizeof account->secret &&
        SET(account->token, token) < (int)sizeof account->token;
    return fit ? OK : s3_fail(ERR_INVALID, "the credentials for S3 are too long; check them");
}

static enum err run_process(struct s3_account *account, const char *command)
{
    struct shell shell = {.limit_s = PROCESS_S, .limit_name = "a minute"};
    const char *key_id, *secret;
    /* a file of fixed size bounds the output */
    int fd = memfd_create("credentials", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd >= 0 && ftruncate(fd, FILE_MAX) == 0) (void)fcntl(fd, F_ADD_SEALS, F_SEAL_GROW);
    shell_start(&shell, command, NULL, fd);
    json_t *output = shell_wait(&shell) && lseek(fd, 0, SEEK_SET) == 0
        ? json_loadfd(fd, JSON_DISABLE_EOF_CHECK, NULL)
        : NULL;
    if (fd >= 0) close(fd);
    const char *token = json_string_value(json_object_get(output, "SessionToken"));
    const char *expiration = json_string_value(json_object_get(output, "Expiration"));
    if (expiration != NULL) SET(account->expiration, expiration);
    enum err err =
        json_unpack(output, "{ss ss}", "AccessKeyId", &key_id, "SecretAccessKey", &secret) == 0
        ? set_keys(account, key_id, secret, token != NULL ? token : "")
        : s3_fail(ERR_IO, "the credential_process %s; try it in a shell",
              shell.failure[0] != '\0' ? shell.failure
                                       : "printed no JSON with AccessKeyId and SecretAccessKey");
    json_decref(output);
    return err;
}

/* The token is read each time, because Kubernetes replaces it. */
static enum err use_web_identity(
    struct s3_account *account, const char *path, const char *role, const char *session)
{
    struct input file;
    if (role[0] == '\0')
        return s3_fail(ERR_INVALID, "a web identity needs a role; set AWS_ROLE_ARN");
    enum err err = input_read(path, FILE_MAX, INPUT_TEXT, &file) == OK
        ? s3_assume_role(account, role, session[0] != '\0' ? session : "duramen",
              text_trim(buffer_view(&file.content)))
        : s3_fail(ERR_INVALID, "the web identity token %s %s", input_secret_path(path), file.why);
    input_deinit(&file);
    return err;
}

static enum err load_account(struct s3_account *account)
{
    struct profile profile = {.name = s3_setting("AWS_PROFILE", "default")};
    const char *key_id = s3_setting("AWS_ACCESS_KEY_ID", NULL);
    if (key_id == NULL) {
        TRY(read_shared_file(&profile, "AWS_CONFIG_FILE", "config"));
        TRY(read_shared_file(&profile, "AWS_SHARED_CREDENTIALS_FILE", "credentials"));
    }
    const char *region =
        s3_setting("AWS_REGION", s3_setting("AWS_DEFAULT_REGION", profile.of[REGION]));
    const char *token_file = s3_setting("AWS_WEB_IDENTITY_TOKEN_FILE", profile.of[TOKEN_FILE]);
    text_copy(account->region, sizeof account->region,
        bytes_of_text(region[0] != '\0' ? region : "us-east-1"));
    text_copy(account->endpoint, sizeof account->endpoint,
        bytes_of_text(s3_setting("AWS_ENDPOINT_URL", profile.of[ENDPOINT])));
    if (key_id != NULL) {
        TRY(set_keys(account, key_id, s3_setting("AWS_SECRET_ACCESS_KEY", ""),
            s3_setting("AWS_SESSION_TOKEN", "")));
    } else if (token_file[0] != '\0') {
        TRY(use_web_identity(account, token_file, s3_setting("AWS_ROLE_ARN", profile.of[ROLE]),
            s3_setting("AWS_ROLE_SESSION_NAME", profile.of[SESSION])));
    } else if (profile.of[ROLE][0] != '\0') {
        return s3_fail(ERR_INVALID,
            "the profile %s has a role_arn without a web identity; use a credential_process for "
            "that role",
            profile.name);
    } else if (profile.of[KEY_ID][0] == '\0' && profile.of[PROCESS][0] != '\0') {
        TRY(run_process(account, profile.of[PROCESS]));
    } else {
        TRY(set_keys(account, profile.of[KEY_ID], profile.of[SECRET], profile.of[TOKEN]));
    }
    if (account->key_id[0] != '\0' && account->secret[0] != '\0') return OK;
    return s3_fail(ERR_INVALID,
        "S3 needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "
        "AWS_WEB_IDENTITY_TOKEN_FILE, or give the profile %s keys or a credential_process",
        profile.name);
}

/* A renewal is due after half of the time that is left, so one that fails is tried several times before the expiry. */
enum err s3_account_get(struct s3_account *account_out, bool has_refused)
{
    static struct thread guard;
    static struct s3_account current;
    static int64_t renew_ms, expires_ms;
    enum err err = OK;
    thread_lock(&guard);
    /* another thread may have replaced the refused credentials */
    if (cli_wall_ms() >= renew_ms ||
        (has_refused && memcmp(account_out, &current, sizeof current) == 0)) {
        struct s3_account fresh = {0};
        err = load_account(&fresh);
        int64_t now_ms = cli_wall_ms();
        if (err == OK) current = fresh;
        if (err == OK && !time_parse(current.expiration, &expires_ms)) expires_ms = INT64_MAX;
        renew_ms = now_ms + (expires_ms == INT64_MAX ? REREAD_MS : (expires_ms - now_ms) / 2);
        if (now_ms < expires_ms && !has_refused) err = OK;
    }
    *account_out = current;
    thread_unlock(&guard);
    return err;
}

#define _GNU_SOURCE
#include "cli/backup/s3_account.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/input.h"
#include "base/text.h"
#include "base/thread.h"
#include "cli/backup/s3.h"
#include "cli/backup/shell.h"
#include "cli/backup/time_text.h"
#include "cli/common/operator.h"

enum { FILE_MAX = 1 << 20, PROCESS_S = 60, REREAD_MS = 300000 };

#define SET(field, text) snprintf(field, sizeof(field), "%s", text)

static enum err set_keys(
    struct s3_keys *keys, const char *key_id, const char *secret, const char *token)
{
    bool fit = SET(keys->key_id, key_id) < (int)sizeof keys->key_id &&
        SET(keys->secret, secret) < (int)sizeof keys->secret &&
        SET(keys->token, token) < (int)sizeof keys->token;
    return fit ? OK : s3_fail(ERR_INVALID, "the credentials for S3 are too long; check them");
}

static enum err take_stored_keys(struct s3_keys *keys, const json_t *section)
{
    const char *token = s3_profile_get(section, "aws_session_token");
    return set_keys(keys, s3_profile_get(section, "aws_access_key_id"),
        s3_profile_get(section, "aws_secret_access_key"),
        token[0] != '\0' ? token : s3_profile_get(section, "aws_security_token"));
}

/* Frees `json`, which may be NULL. ERR_NOT_FOUND, without a message: it has no keys. */
static enum err take_json_keys(struct s3_keys *keys, json_t *json, const char *token_name)
{
    const char *key_id, *secret;
    SET(keys->expiration, s3_profile_get(json, "Expiration"));
    enum err err =
        json_unpack(json, "{ss ss}", "AccessKeyId", &key_id, "SecretAccessKey", &secret) == 0
        ? set_keys(keys, key_id, secret, s3_profile_get(json, token_name))
        : ERR_NOT_FOUND;
    json_decref(json);
    return err;
}

static enum err run_process(struct s3_keys *keys, const char *command)
{
    struct shell shell = {.limit_s = PROCESS_S, .limit_name = "a minute"};
    /* a file of fixed size bounds the output */
    int fd = memfd_create("credentials", MFD_CLOEXEC | MFD_ALLOW_SEALING);
    if (fd < 0) return s3_fail(ERR_IO, "the credential_process could not be started (%m)");
    if (ftruncate(fd, FILE_MAX) == 0) (void)fcntl(fd, F_ADD_SEALS, F_SEAL_GROW);
    shell_start(&shell, command, NULL, fd);
    json_t *output = shell_wait(&shell) && lseek(fd, 0, SEEK_SET) == 0
        ? json_loadfd(fd, JSON_DISABLE_EOF_CHECK, NULL)
        : NULL;
    close(fd);
    enum err err = take_json_keys(keys, output, "SessionToken");
    if (err != ERR_NOT_FOUND) return err;
    return s3_fail(ERR_IO, "the credential_process %s; try it in a shell",
        shell.failure[0] != '\0' ? shell.failure
                                 : "printed no JSON with AccessKeyId and SecretAccessKey");
}

/* The token is read each time, because Kubernetes replaces it. */
static enum err use_web_identity(
    struct s3_account *account, const struct s3_profile *profile, const char *path, bool is_patient)
{
    struct input file;
    const char *role = s3_setting("AWS_ROLE_ARN", s3_profile_get(profile->settings, "role_arn"));
    const char *session =
        s3_setting("AWS_ROLE_SESSION_NAME", s3_profile_get(profile->settings, "role_session_name"));
    if (role[0] == '\0')
        return s3_fail(ERR_INVALID, "a web identity needs a role; set AWS_ROLE_ARN");
    if (account->sts.url[0] == '\0')
        TRY(s3_endpoint_resolve(profile, S3_SERVICE_STS, &account->sts));
    enum err err = input_read(path, FILE_MAX, INPUT_TEXT, &file) == OK
        ? s3_assume_role(account, role, session[0] != '\0' ? session : "duramen",
              text_trim(buffer_view(&file.content)), is_patient)
        : s3_fail(ERR_INVALID, "the web identity token %s %s", input_secret_path(path), file.why);
    input_deinit(&file);
    return err;
}

/* Like that of a web identity, the token is read each time. */
static enum err use_container(struct s3_account *account, const char *url, bool is_patient)
{
    char token[sizeof account->keys.token];
    struct input file = {0};
    struct buffer answer = {0};
    const char *path = s3_setting("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", NULL);
    enum err err = path != NULL ? input_read(path, FILE_MAX, INPUT_TEXT, &file) : OK;
    struct bytes given = text_trim(path != NULL
            ? buffer_view(&file.content)
            : bytes_of_text(s3_setting("AWS_CONTAINER_AUTHORIZATION_TOKEN", "")));
    text_copy(token, sizeof token, given);
    input_deinit(&file);
    if (err != OK) {
        return s3_fail(
            ERR_INVALID, "the container's token %s %s", input_secret_path(path), file.why);
    }
    if (strcspn(token, "\r\n") != given.size) {
        return s3_fail(ERR_INVALID,
            "the container's token must be one line of less than 8 KiB; check "
            "AWS_CONTAINER_AUTHORIZATION_TOKEN%s",
            path != NULL ? "_FILE" : "");
    }
    err = s3_ask_agent(account, url, token, is_patient, &answer);
    if (err == OK) {
        err = take_json_keys(
            &account->keys, json_loadb((const char *)answer.at, answer.size, 0, NULL), "Token");
    }
    buffer_deinit(&answer);
    if (err != ERR_NOT_FOUND) return err;
    return s3_fail(
        ERR_IO, "the container's agent sent no JSON with AccessKeyId and SecretAccessKey");
}

static bool has(const json_t *section, const char *name)
{
    return s3_profile_get(section, name)[0] != '\0';
}

static enum err refuse_source(const struct s3_profile *profile, const char *setting)
{
    return s3_fail(ERR_INVALID,
        "the profile %s has a %s, which is not supported; use a profile whose "
        "credential_process is `aws configure export-credentials --profile %s`",
        profile->name, setting, profile->name);
}

/* Uses the first source that is set. If that fails, no other identity takes its place. Unlike in botocore, keys and a
 * credential_process come before SSO, because the tools that provide them leave the settings of SSO beside them. */
static enum err find_keys(
    struct s3_account *account, const struct s3_profile *profile, bool is_patient)
{
    static const char *const logins[] = {"sso_account_id", "sso_role_name", "login_session"};
    char agent[S3_URL_SIZE];
    struct s3_keys *keys = &account->keys;
    const json_t *settings = profile->settings;
    const char *key_id = s3_setting("AWS_ACCESS_KEY_ID", NULL);
    const char *token_file = s3_setting(
        "AWS_WEB_IDENTITY_TOKEN_FILE", s3_profile_get(settings, "web_identity_token_file"));
    if (key_id != NULL) {
        return set_keys(keys, key_id, s3_setting("AWS_SECRET_ACCESS_KEY", ""),
            s3_setting("AWS_SESSION_TOKEN", s3_setting("AWS_SECURITY_TOKEN", "")));
    }
    if (token_file[0] != '\0') return use_web_identity(account, profile, token_file, is_patient);
    if (has(settings, "role_arn")) {
        return refuse_source(profile,
            has(settings, "source_profile")          ? "source_profile"
                : has(settings, "credential_source") ? "credential_source"
                                                     : "role_arn without a web identity");
    }
    if (has(profile->credentials, "aws_access_key_id"))
        return take_stored_keys(keys, profile->credentials);
    if (has(settings, "aws_access_key_id")) return take_stored_keys(keys, settings);
    if (has(settings, "credential_process"))
        return run_process(keys, s3_profile_get(settings, "credential_process"));
    for (size_t i = 0; i < sizeof logins / sizeof *logins; i++) {
        if (has(settings, logins[i])) return refuse_source(profile, logins[i]);
    }
    /* the keys may be in the part of the files that is missing or malformed */
    if (profile->flaw[0] != '\0')
        return s3_fail(ERR_INVALID, "S3 needs credentials, but %s; correct that", profile->flaw);
    TRY(s3_endpoint_of_container(agent));
    return agent[0] != '\0' ? use_container(account, agent, is_patient) : OK;
}

static enum err load_account(struct s3_account *account, bool is_patient)
{
    struct s3_profile profile;
    enum err err = s3_profile_read(&profile);
    if (err == OK && account->s3.url[0] == '\0') {
        const char *bundle =
            s3_setting("AWS_CA_BUNDLE", s3_profile_get(profile.settings, "ca_bundle"));
        SET(account->ca_bundle, bundle[0] != '\0' ? bundle : s3_setting("SSL_CERT_FILE", ""));
        err = s3_endpoint_resolve(&profile, S3_SERVICE_S3, &account->s3);
    }
    account->keys = (struct s3_keys){0};
    if (err == OK) err = find_keys(account, &profile, is_patient);
    if (err == OK && (account->keys.key_id[0] == '\0' || account->keys.secret[0] == '\0')) {
        err = s3_fail(ERR_INVALID,
            "S3 needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or "
            "AWS_WEB_IDENTITY_TOKEN_FILE, or give the profile %s keys or a credential_process",
            profile.name);
    }
    s3_profile_deinit(&profile);
    return err;
}

/* A renewal is due after half of the time that is left, so one that fails is tried several times before the expiry.
 * All threads wait for a renewal. It is therefore patient only if there are no usable keys, and once in an outage. */
enum err s3_account_get(struct s3_account *account_out, bool has_refused)
{
    static struct thread guard;
    static struct s3_account current;
    static int64_t renew_ms, expires_ms;
    static bool has_waited;
    enum err err = OK;
    thread_lock(&guard);
    /* another thread may have replaced the refused credentials */
    if (cli_wall_ms() >= renew_ms ||
        (has_refused && memcmp(&account_out->keys, &current.keys, sizeof current.keys) == 0)) {
        struct s3_account fresh = current;
        bool is_patient = !has_waited && (has_refused || cli_wall_ms() >= expires_ms);
        err = load_account(&fresh, is_patient);
        has_waited = err != OK && (has_waited || is_patient);
        int64_t now_ms = cli_wall_ms();
        if (err != OK) fresh.keys = current.keys;
        current = fresh;
        if (err == OK && !time_parse(current.keys.expiration, &expires_ms)) expires_ms = INT64_MAX;
        renew_ms = now_ms + (expires_ms == INT64_MAX ? REREAD_MS : (expires_ms - now_ms) / 2);
        if (now_ms < expires_ms && !has_refused) err = OK;
    }
    *account_out = current;
    thread_unlock(&guard);
    return err;
}

#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <termios.h>
#include <unistd.h>

#include "base/input.h"
#include "base/text.h"
#include "cli/common/cli.h"
#include "cli/common/result.h"
#include "server/config/config.h"

/* Passwords, which nodes and commands read from the same files, and `duramen passwd`. */

static const char hashed_prefix[] = "$argon2id$";

static bool is_hashed(const char *secret)
{
    return strncmp(secret, hashed_prefix, sizeof hashed_prefix - 1) == 0;
}

/* Takes the password out of the text of a file. NULL, or why there is none. */
static const char *take_password(struct bytes file, char target[CLI_PASSWORD_SIZE])
{
    struct bytes password;
    const char *wrong = text_password(file, &password);
    if (wrong != NULL) return wrong;
    if (password.size >= CLI_PASSWORD_SIZE) return "has a password of more than 1023 bytes";
    memcpy(target, password.at, password.size);
    target[password.size] = '\0';
    return NULL;
}

/* Reads the first line of the file, or of standard input if `path` is NULL. Returns false after complaining. With
 * `optional` an empty line means no password, "". */
static bool read_password(const char *path, bool optional, char target[CLI_PASSWORD_SIZE])
{
    struct input file;
    size_t most = 2 * CLI_PASSWORD_SIZE - 1;
    enum err err = path != NULL ? input_read(path, most, INPUT_FIRST_LINE, &file)
                                : input_read_fd(STDIN_FILENO, most, INPUT_FIRST_LINE, &file);
    bool read = err == OK || err == ERR_TOO_LARGE; /* lines may end in CR */
    const char *wrong = file.why;
    target[0] = '\0';
    if (read) {
        struct bytes line = buffer_view(&file.content);
        bool none = optional && line.size > 0 && text_without_end(line).size == 0;
        wrong = none ? NULL : take_password(line, target);
    }
    input_deinit(&file);
    if (wrong == NULL) return true;
    if (path == NULL) {
        cli_complain("standard input %s; type a password, or pipe one in", wrong);
    } else if (read) {
        cli_complain("%s %s; name a file whose first line is the password", path, wrong);
    } else {
        cli_complain("the password file %s %s%s", input_secret_path(path), wrong,
            optional ? ", or put the password itself into DURAMEN_PASSWORD" : "");
    }
    return false;
}

void cli_password_flag(const char *path, char target[CLI_PASSWORD_SIZE])
{
    if (!read_password(path, true, target)) exit(CLI_FAILED);
    if (!is_hashed(target)) return;
    exit(cli_error(CLI_FAILED,
        "%s has the hash of a password, which is for nodes; give commands a file with the "
        "password itself",
        path));
}

/* The password that a node was given; "" for none. False after complaining. */
static bool find_password(const struct config *config, char target[CLI_PASSWORD_SIZE])
{
    target[0] = '\0';
    if (config->password_file != NULL) return read_password(config->password_file, false, target);
    if (config->password == NULL) return true;
    if (strlen(config->password) >= CLI_PASSWORD_SIZE)
        return cli_complain("requirepass is too long; use less than %d bytes", CLI_PASSWORD_SIZE);
    memcpy(target, config->password, strlen(config->password) + 1);
    return true;
}

int cli_hash_password(const struct config *config, char target[CLI_HASH_SIZE])
{
    char secret[CLI_PASSWORD_SIZE];
    const char *origin = config->password_file != NULL ? config->password_file : "requirepass";
    target[0] = '\0';
    if (!find_password(config, secret)) return CLI_USAGE;
    if (is_hashed(secret) && strlen(secret) >= CLI_HASH_SIZE) {
        return cli_error(
            CLI_USAGE, "%s is not a valid password hash; make one with `duramen passwd`", origin);
    }
    if (!text_is_utf8(bytes_of_text(secret))) {
        cli_complain(
            "%s: the password is not UTF-8, so typing it will not log in; save it as UTF-8",
            origin);
    }
    enum err err = OK;
    if (is_hashed(secret)) {
        memcpy(target, secret, strlen(secret) + 1);
    } else if (secret[0] != '\0') {
        err = auth_hash(secret, target, CLI_HASH_SIZE);
    }
    explicit_bzero(secret, sizeof secret);
    if (err == OK) return CLI_DONE;
    return cli_error(CLI_FAILED, "the password cannot be hashed: %s", err_text(err));
}

bool cli_hash_older_password(const struct config *config, char target[CLI_HASH_SIZE])
{
    const char *older = config->values[config_find("requirepass")].older;
    /* who has read a hash in the file must not get in by sending that */
    return older != NULL && older[0] != '\0' && !is_hashed(config->password) &&
        auth_hash(older, target, CLI_HASH_SIZE) == OK;
}

/* ---- passwd ---- */

/* One line from a terminal, with a prompt and without echo: all that was typed. */
static const char *ask_password(const char *prompt, char target[CLI_PASSWORD_SIZE])
{
    struct termios shown, hidden;
    bool silent = tcgetattr(STDIN_FILENO, &shown) == 0;
    fprintf(stderr, "%s: ", prompt);
    hidden = shown;
    hidden.c_lflag &= ~(tcflag_t)ECHO;
    if (silent) tcsetattr(STDIN_FILENO, TCSAFLUSH, &hidden);
    char *line = fgets(target, CLI_PASSWORD_SIZE, stdin);
    if (silent) tcsetattr(STDIN_FILENO, TCSAFLUSH, &shown);
    fputc('\n', stderr);
    size_t size = line == NULL ? 0 : strcspn(target, "\r\n");
    if (size == 0 || target[size] == '\0') return "must have a password of 1 to 1022 bytes";
    target[size] = '\0';
    return NULL;
}

static int run_passwd(const struct command_line *line)
{
    /* the common message would repeat the argument */
    if (line->word_count > 0)
        subcommand_refuse(line, "unexpected argument; type the password when asked, or pipe it in");
    char secret[CLI_PASSWORD_SIZE] = "", again[CLI_PASSWORD_SIZE] = "", hash[CLI_HASH_SIZE];
    bool terminal = isatty(STDIN_FILENO) != 0;
    int code = CLI_FAILED;
    if (!terminal && !read_password(NULL, false, secret)) return CLI_FAILED;
    const char *wrong = terminal ? ask_password("Password", secret) : NULL;
    if (wrong != NULL) {
        cli_complain("standard input %s; type a password, or pipe one in", wrong);
    } else if (terminal && (ask_password("Again", again) != NULL || strcmp(secret, again) != 0)) {
        cli_complain("the two passwords are not the same; try again");
    } else {
        enum err err = auth_hash(secret, hash, sizeof hash);
        if (err == OK) {
            code = output_json() ? result_print(json_pack("{ss}", "hash", hash)) : CLI_DONE;
            if (!output_json()) puts(hash);
        } else {
            cli_complain("the password cannot be hashed: %s", err_text(err));
        }
    }
    explicit_bzero(secret, sizeof secret);
    explicit_bzero(again, sizeof again);
    return code;
}

const struct subcommand cli_passwd = {"passwd", "hash a password for a configuration file",
    run_passwd, .words_most = SIZE_MAX,
    .doc = "Reads a password from the terminal or from standard input and prints its argon2id "
           "hash, for requirepass or a password-file."};

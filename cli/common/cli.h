#ifndef CLI_COMMON_CLI_H
#define CLI_COMMON_CLI_H

#include "base/buffer.h"
#include "base/subcommand.h"

struct config;
struct operator_input;
struct encryption_key;

/* The program's subcommands, and what they share. */

/* Exit codes, as README and manual list them. */
enum cli_exit { CLI_DONE, CLI_FAILED, CLI_USAGE, CLI_DAMAGED, CLI_DURABILITY, CLI_ABSENT };

extern const struct subcommand cli_serve, cli_get, cli_set, cli_put, cli_del, cli_scan, cli_watch,
    cli_prompt, cli_status, cli_top, cli_member, cli_leader, cli_move, cli_route, cli_bucket,
    cli_own, cli_directory, cli_backup, cli_compact, cli_drain, cli_restore, cli_verify, cli_passwd,
    cli_secret, cli_cert, cli_config, cli_config_reload, cli_completion, cli_import, cli_follow,
    cli_export;
/* All subcommands, for main, help, suggestions and the shells' completions. Ends with NULL. */
extern const struct subcommand *const cli_commands[];

/* One sentence to stderr, with the program's name before it. If the command then fails, it is the message of --json's
 * error (base/output.h), whose code is the name of the exit code. Returns false. */
bool cli_complain(const char *format, ...) __attribute__((format(printf, 1, 2)));
/* Likewise, and returns `exit_code`. */
int cli_error(int exit_code, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Likewise, with a code that says more: "unreachable", or the one that a node has given. Returns CLI_FAILED. */
int cli_fail(const char *code, const char *format, ...) __attribute__((format(printf, 2, 3)));

/* `--password-file`: its first line. Ends the process if there is none. cli/common/password.c. */
enum { CLI_PASSWORD_SIZE = 1024, CLI_HASH_SIZE = 128 };
void cli_password_flag(const char *path, char target[CLI_PASSWORD_SIZE]);
/* Hashes a node's password, unless it is hashed already; "" for none. Complains; returns an exit code. */
int cli_hash_password(const struct config *config, char target[CLI_HASH_SIZE]);
/* Hashes what 0.2 took for the password in requirepass. False: that is the same, or was none. */
bool cli_hash_older_password(const struct config *config, char target[CLI_HASH_SIZE]);

/* A short formatted number, returned by value: printf("%s", cli_bytes(size).text). */
struct figure {
    char text[32];
};
/* Formats a byte count for people: "1.5 GiB". */
struct figure cli_bytes(double bytes);
/* Appends the word, in single quotes if a shell would interpret any of its characters. */
void cli_shell_quote(struct buffer *out, struct bytes word);
/* Seconds of the monotonic clock. */
double cli_now_s(void);
/* Milliseconds since 1970. */
int64_t cli_wall_ms(void);
/* Returns whether progress is to be shown again, ten times a second, and notes the time if so. */
bool cli_progress_due(double *shown_s);
/* Shows on standard error's last line how far something is: `part`, from 0 to 1, and `bytes` in so many seconds.
 * `left`: seconds, below 0 if nobody knows. */
void cli_bar(double part, double bytes, double seconds, double left);

/* TMPDIR, or a folder that is usually on a disk. */
const char *cli_temporary_folder(void);

/* Runs bench_command with the nodes that can be found. cli/bench_nodes.c. */
int cli_run_bench(const struct command_line *line);

#endif

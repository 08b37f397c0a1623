#define _GNU_SOURCE
#include "cli/backup/backup.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "cli/backup/salvage.h"
#include "server/config/paths.h"

/* duramen backup: its flags, and a backup to the one place that --out names. */

/* Only the last rename could tell otherwise, after everything was copied. */
static bool replaceable(const char *path)
{
    struct statx status;
    if (access(path, W_OK) != 0) return cli_complain("%s cannot be replaced: %m", path);
    if (statx(AT_FDCWD, path, 0, 0, &status) == 0 &&
        (status.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) {
        return cli_complain("%s is a mount of its own and cannot be replaced; name a file in a "
                            "directory, or write --out - > %s",
            path, path);
    }
    return true;
}

enum backup_place backup_judge_place(const char *out, char **path_out)
{
    struct stat status;
    *path_out = NULL;
    if (stat(out, &status) != 0) {
        int number = errno;
        if (number == ENOENT && lstat(out, &status) != 0) {
            *path_out = strdup(out);
            return *path_out == NULL ? PLACE_NONE : PLACE_FILE;
        }
        cli_complain(number == ENOENT ? "%s is a symbolic link to a file that does not exist"
                                      : "%s cannot be accessed: %s",
            out, strerror(number));
        return PLACE_NONE;
    }
    if (S_ISDIR(status.st_mode) || S_ISSOCK(status.st_mode)) {
        cli_complain("%s is a %s; name a file for the backup%s", out,
            S_ISDIR(status.st_mode) ? "directory" : "socket",
            S_ISDIR(status.st_mode) ? ", or write --dir in place of --out" : "");
        return PLACE_NONE;
    }
    *path_out = realpath(out, NULL);
    if (!S_ISREG(status.st_mode)) return PLACE_STREAM;
    if (*path_out == NULL) cli_complain("%s cannot be resolved: %m", out);
    return *path_out != NULL && replaceable(*path_out) ? PLACE_FILE : PLACE_NONE;
}

int backup_open_stream(const char *out)
{
    enum { READER_WITHIN_MS = 5000, STEP_MS = 20 };
    int fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    for (int waited = 0; fd < 0 && errno == ENXIO && waited < READER_WITHIN_MS; waited += STEP_MS) {
        usleep(STEP_MS * 1000);
        fd = open(out, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    }
    if (fd < 0) {
        cli_complain(
            errno == ENXIO ? "%s: no process reads from this pipe" : "%s cannot be opened: %m",
            out);
        return -1;
    }
    (void)fcntl(fd, F_SETFL, O_WRONLY); /* cannot fail; writes are to wait for the reader */
    return fd;
}

/* What becomes of the bytes is not known here: so nothing is verified, and the cluster records no success. */
static int backup_to_stream(struct backup_input *input, int fd, const char *name)
{
    if (isatty(fd)) {
        return cli_error(CLI_USAGE,
            "a backup is binary and would garble the terminal; redirect it or give --out FILE");
    }
    /* of no bytes: says whether it is open for writing at all, before anything is copied */
    if (write(fd, "", 0) != 0) return cli_error(CLI_FAILED, "%s cannot be written: %m", name);
    struct backup_losses losses;
    if (backup_fetch_stream(&input->operator, input->key, fd, name, &losses) != FETCHED)
        return CLI_FAILED;
    /* pipes and most devices know no sync */
    if (fsync(fd) == 0 || errno == EINVAL || errno == ENOTSUP)
        return salvage_conclude(&losses, name);
    return cli_error(CLI_FAILED, "%s cannot be synced: %m", name);
}

static int backup_to_device(struct backup_input *input, const char *out)
{
    int fd = backup_open_stream(out);
    if (fd < 0) return CLI_FAILED;
    int code = backup_to_stream(input, fd, out);
    if (close(fd) != 0 && code == CLI_DONE)
        return cli_error(CLI_FAILED, "%s cannot be written: %m", out);
    if (code == CLI_DONE && output_json())
        return result_print(json_pack("{s:o}", "stream", result_text(out)));
    return code;
}

static int backup_to_file(struct backup_input *input, const char *path)
{
    char *temporary;
    struct partial partial;
    struct backup_info info;
    if (asprintf(&temporary, "%s.partial", path) < 0) return CLI_FAILED;
    bool made = partial_open(&partial, temporary);
    if (made) {
        made = partial_fill(&partial, &input->operator, input->key, &info) == FETCHED &&
            partial_rename(&partial, path);
        partial_close(&partial);
    }
    free(temporary);
    if (!made) return CLI_FAILED;
    char *absolute = realpath(path, NULL);
    int code = backup_finish(
        input, absolute != NULL ? absolute : path, input->operator.out, &info, NULL, NULL, 0);
    free(absolute);
    return code;
}

static bool is_same_file(const char *one, const char *other)
{
    struct stat first, second;
    return stat(one, &first) == 0 && stat(other, &second) == 0 && first.st_dev == second.st_dev &&
        first.st_ino == second.st_ino;
}

static int backup_to_out(const struct command_line *line)
{
    struct backup_input *input = line->values;
    const char *out = input->operator.out;
    bool standard = strcmp(out, "-") == 0;
    char *path = NULL;
    if (standard && output_json())
        subcommand_refuse(line, "--out - and --json both want standard output; leave one out");
    if (input->operator.key_file != NULL && is_same_file(out, input->operator.key_file))
        subcommand_refuse(line, "--out names the key file; give the backup another name");
    enum backup_place target = standard ? PLACE_STREAM : backup_judge_place(out, &path);
    int code = CLI_FAILED;
    if (target == PLACE_FILE) {
        code = backup_to_file(input, path);
    } else if (target == PLACE_STREAM && input->after != NULL) {
        cli_complain("--after needs a file to work on; give --out FILE or --dir DIR");
        code = CLI_USAGE;
    } else if (target == PLACE_STREAM) {
        code = standard ? backup_to_stream(input, STDOUT_FILENO, "standard output")
                        : backup_to_device(input, out);
    }
    free(path);
    return code;
}

static int make_key(const struct command_line *line)
{
    const struct backup_input *input = line->values;
    const char *path = input->make_key;
    if (input->operator.out != NULL || input->dir != NULL)
        subcommand_refuse(line, "--make-key only makes a key; back up with --key-file after that");
    if (path[0] == '\0' || strcmp(path, "-") == 0)
        subcommand_refuse(line, "--make-key needs the name of a new file");
    if (path_check("--make-key", "file", path) != OK) return CLI_USAGE;
    if (!backup_key_make(path)) return CLI_FAILED;
    if (output_json()) return result_print(json_pack("{s:o}", "key_file", result_text(path)));
    printf("%s: a new key; keep a copy elsewhere, for without it no backup can be read\n", path);
    return CLI_DONE;
}

static int retire(const struct command_line *line)
{
    struct backup_input *input = line->values;
    if (input->operator.out != NULL || input->dir != NULL || input->make_key != NULL) {
        subcommand_refuse(
            line, "--retire touches no files; give it without --out, --dir and --make-key");
    }
    return operator_change(&input->operator, "/backup/verified?log_age_ms=retired");
}

static void check_flags(const struct command_line *line)
{
    const struct backup_input *input = line->values;
    const char *out = input->operator.out, *place = out != NULL ? out : input->dir;
    if (input->dir == NULL &&
        (input->continuous || input->every_ms > 0 || input->keep > 0 ||
            subcommand_given(line, "retain"))) {
        subcommand_refuse(line, "--%s needs a directory for the backups; give --dir DIR%s",
            input->continuous         ? "continuous"
                : input->every_ms > 0 ? "every"
                : input->keep > 0     ? "keep"
                                      : "retain",
            out != NULL ? " in place of --out" : "");
    }
    if (place == NULL || place[0] == '\0') {
        subcommand_refuse(line,
            "the backup needs a destination; give --out FILE (- is standard output) or --dir DIR");
    }
    if (out != NULL && s3_is_url(out))
        subcommand_refuse(line, "--out names a file; give --dir s3://BUCKET/PREFIX");
    if (out != NULL && input->dir != NULL)
        subcommand_refuse(line, "--out and --dir exclude each other; give one of them");
    if (input->operator.local && input->operator.salvage)
        subcommand_refuse(line, "--local and --salvage exclude each other; give one of them");
    if (input->dir != NULL && (input->operator.local || input->operator.salvage)) {
        subcommand_refuse(line,
            "a --%s backup may be old, and must not replace those in --dir; give --out FILE",
            input->operator.local ? "local" : "salvage");
    }
    if (input->after != NULL && input->after[0] == '\0')
        subcommand_refuse(line, "--after is empty; give a command, or leave the flag out");
}

static int run_backup(const struct command_line *line)
{
    struct backup_input *input = line->values;
    struct encryption_key key;
    if (input->retire) return retire(line);
    if (input->make_key != NULL) return make_key(line);
    check_flags(line);
    bool folder = input->dir != NULL;
    /* The variable is for a schedule. A manual run in the same environment removes nothing. */
    if (!subcommand_given(line, "retain") && input->keep == 0 && input->every_ms == 0 &&
        !input->continuous)
        input->retain_ms = 0;
    if (input->continuous && input->every_ms == 0) input->every_ms = UINT64_C(6) * 3600 * 1000;
    if (path_check(folder ? "--dir" : "--out", folder ? "directory" : "file",
            folder ? input->dir : input->operator.out) != OK)
        return CLI_USAGE;
    input->key = backup_key_read(input->operator.key_file, &key);
    signal(SIGPIPE, SIG_IGN); /* a reader that ends is an error to be told */
    backup_stop_catch(input->every_ms > 0);
    int code = folder ? backup_series(input) : backup_to_out(line);
    input->key = NULL;
    return code;
}

#define BACKUP(member) OPTION_FIELD(struct backup_input, member)

static const struct option_spec backup_options[] = {NODE_OPTIONS,
    {"out", "FILE", OPTION_TEXT, INPUT(out), "", "where the backup goes; - is standard output"},
    {"dir", "DIR", OPTION_TEXT, BACKUP(dir), "",
        "instead of --out: a new file in this directory or s3://BUCKET/PREFIX, named by the time"},
    {"continuous", NULL, OPTION_SWITCH, BACKUP(continuous), "",
        "until stopped, also store the log in --dir every second; --every is then 6h by default"},
    {"retire", NULL, OPTION_SWITCH, BACKUP(retire), "",
        "tell the cluster that its continuous backup was stopped for good, and make no backup"},
    {"keep", "N", OPTION_NUMBER, BACKUP(keep), "",
        "keep the newest N good, scheduled backups of this cluster in --dir, all later files, and "
        "the last backup from before a sharp drop in size; remove older ones",
        .least = 1, .most = 1000000},
    {"retain", "TIME", OPTION_MILLIS, BACKUP(retain_ms), "",
        "keep what is needed to restore any time within this span, such as 7d; without this and "
        "--keep, nothing is removed; also DURAMEN_BACKUP_RETAIN",
        .variable = "DURAMEN_BACKUP_RETAIN", .least = 1, .most = UINT64_C(1) << 42},
    {"every", "TIME", OPTION_MILLIS, BACKUP(every_ms), "",
        "back up now, and then at this interval until stopped: 15m, 1h, 1d", .least = 100,
        .most = UINT64_C(1) << 40},
    {"after", "COMMAND", OPTION_TEXT, BACKUP(after), "",
        "shell command to run after each verified backup and each log segment, with the file as $1 "
        "and DURAMEN_BACKUP_FILE; also DURAMEN_BACKUP_AFTER",
        .variable = "DURAMEN_BACKUP_AFTER"},
    {"after-timeout", "TIME", OPTION_MILLIS, BACKUP(after_ms), "6h",
        "stop that command if it takes longer", .least = 1, .most = UINT64_C(1) << 40},
    BACKUP_KEY_OPTION("encrypt with the key in this file"),
    {"make-key", "FILE", OPTION_TEXT, BACKUP(make_key), "",
        "write a new key for --key-file, and make no backup"},
    {"local", NULL, OPTION_SWITCH, INPUT(local), "",
        "back up only this node's replicas, which may be stale; it must have every range"},
    {"salvage", NULL, OPTION_SWITCH, INPUT(salvage), "",
        "when a majority is lost for good: the newest replica of each range from the nodes that "
        "answer"},
    {0}};

const struct subcommand cli_backup = {"backup", "back up a running cluster, once or regularly",
    run_backup, backup_options, sizeof(struct backup_input),
    .doc = "Copies the data of a running cluster, as of one moment, into one compressed and "
           "checksummed file. Any node can be asked. The file gets its name only when it is on "
           "disk, and was read back and verified. To a device or a pipe, the backup is streamed "
           "without that check.\v"
           "Examples:\n"
           "  duramen backup --out monday.backup\n"
           "  duramen backup --every 1h --keep 24 --dir /backup\n"
           "  duramen backup --continuous --retain 7d --dir s3://backups/prod\n"
           "  duramen backup --make-key backup.key\n"
           "  duramen backup --dir /backup --key-file backup.key --after 'scp \"$1\" vault:'\n"
           "  duramen backup --node db1:7380 --out - | ssh vault 'cat > db1.backup'"};

#define _GNU_SOURCE
#include "cli/backup/backup_key.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/file.h"
#include "base/input.h"
#include "cli/common/cli.h"

/* More is no key, but a backup or a device that was named by mistake. */
enum { KEY_FILE_MAX = 64 << 10 };

#define MAKE_ONE "`duramen backup --make-key FILE` makes one"

const struct encryption_key *backup_key_read(const char *path, struct encryption_key *room)
{
    if (path == NULL) return NULL;
    struct input file;
    enum err err = input_read(path, KEY_FILE_MAX, 0, &file);
    if (err != OK && err != ERR_TOO_LARGE)
        exit(cli_error(CLI_FAILED, "--key-file %s %s", input_secret_path(path), file.why));
    if (err == OK) err = encryption_key_of(buffer_view(&file.content), room);
    input_deinit(&file);
    if (err == OK) return room;
    if (err == ERR_TOO_LARGE || err == ERR_INVALID) {
        cli_complain("%s is too %s for a key, which has %d bytes to %d KiB; " MAKE_ONE, path,
            err == ERR_INVALID ? "short" : "long", ENCRYPTION_SECRET_MIN, KEY_FILE_MAX >> 10);
    } else {
        cli_complain("the key in %s cannot be used: %s", path, err_text(err));
    }
    exit(CLI_FAILED);
}

bool backup_key_make(const char *path)
{
    uint8_t secret[ENCRYPTION_NEW_SECRET_SIZE];
    char line[2 * sizeof secret + 1];
    int fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return cli_complain(errno == EEXIST
                ? "%s exists, and backups may need the key in it; name a new file"
                : "%s cannot be created (%m); name a file in a directory that you can write to",
            path);
    }
    bool done = encryption_new_secret(secret) == OK;
    if (done) {
        bytes_hex(bytes_of(secret, sizeof secret), line);
        line[sizeof line - 1] = '\n';
        done = file_write_all(fd, bytes_of(line, sizeof line)) == OK && fsync(fd) == 0 &&
            file_sync_folder_of(path) == OK;
    }
    if (!done) {
        cli_complain("%s cannot be written: %m", path);
        unlink(path);
    }
    close(fd);
    explicit_bzero(secret, sizeof secret);
    explicit_bzero(line, sizeof line);
    return done;
}

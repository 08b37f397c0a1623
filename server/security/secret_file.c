#define _GNU_SOURCE
#include "server/security/secret_file.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/file.h"
#include "base/input.h"
#include "base/output.h"
#include "base/text.h"

bool secret_file_read(const char *path, struct secrets *out, char why[SECRET_WHY_SIZE])
{
    struct input file;
    enum err err = input_read(path, SECRETS_TEXT_MAX - 1, INPUT_PRIVATE, &file);
    /* of a long file of random bytes, the start is the secret */
    const char *wrong = err == OK || err == ERR_TOO_LARGE
        ? secrets_parse(buffer_view(&file.content), out)
        : file.why;
    snprintf(why, SECRET_WHY_SIZE, "%.*s", SECRET_WHY_SIZE - 1, wrong != NULL ? wrong : "");
    input_deinit(&file);
    return wrong == NULL;
}

static bool fill(int fd, const char *replaced, const struct secrets *secrets)
{
    uint8_t text[SECRETS_TEXT_MAX];
    struct stat status;
    /* root writes it, and the node's user must still be able to read it */
    if (stat(replaced, &status) == 0 && fchown(fd, status.st_uid, status.st_gid) == 0 &&
        file_is_private(&status) && fchmod(fd, status.st_mode & 0777) != 0)
        return false;
    enum err err = file_write_all(fd, bytes_of(text, secrets_format(secrets, text)));
    explicit_bzero(text, sizeof text);
    return err == OK && fsync(fd) == 0;
}

bool secret_file_write(
    const char *path, const struct secrets *secrets, bool replace, char why[SECRET_WHY_SIZE])
{
    char real[PATH_MAX], draft[PATH_MAX + 8];
    if (realpath(path, real) == NULL) snprintf(real, sizeof real, "%s", path);
    /* a name of its own: nodes on one machine may share the file */
    snprintf(draft, sizeof draft, "%s.XXXXXX", real);
    int fd = mkostemp(draft, O_CLOEXEC);
    bool done = fd >= 0 && fill(fd, real, secrets) &&
        (replace ? rename(draft, real) : link(draft, real)) == 0;
    int error = errno;
    if (fd >= 0) close(fd);
    if (fd >= 0 && !(done && replace)) unlink(draft);
    errno = error;
    if (done && file_sync_folder(AT_FDCWD, dirname(real)) == OK) return true;
    return text_refuse(why, SECRET_WHY_SIZE, "cannot be written: %m; %s", output_advice(errno));
}

bool secret_file_is_writable(const char *path)
{
    char real[PATH_MAX];
    struct stat status;
    return realpath(path, real) != NULL && stat(real, &status) == 0 && S_ISREG(status.st_mode) &&
        (status.st_mode & S_IWUSR) != 0 && access(real, W_OK) == 0 &&
        access(dirname(real), W_OK | X_OK) == 0;
}

bool secret_file_is_pipe(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 && S_ISFIFO(status.st_mode);
}

#define _GNU_SOURCE
#include "server/unix_socket.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "server/peer.h"

static int open_socket(void)
{
    return socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

/* A killed process leaves its socket file behind. Any other file, or a socket that accepts, belongs to somebody. */
static bool is_left_over(const struct sockaddr_un *address)
{
    struct stat status;
    if (lstat(address->sun_path, &status) != 0 || !S_ISSOCK(status.st_mode)) return false;
    int fd = open_socket();
    if (fd < 0) return false;
    bool is_dead = connect(fd, (const struct sockaddr *)address, sizeof *address) != 0 &&
        errno == ECONNREFUSED;
    close(fd);
    return is_dead;
}

int unix_socket_bind(struct server *server)
{
    const char *path = server->config.unixsocket;
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    if (path == NULL) return 0;
    if (strlen(path) >= sizeof address.sun_path) {
        return SERVER_FAIL(EXIT_USAGE,
            "--unixsocket %s is too long; give a path of up to %zu bytes", path,
            sizeof address.sun_path - 1);
    }
    memcpy(address.sun_path, path, strlen(path));
    if (is_left_over(&address)) (void)unlink(path); /* else bind() reports the file */
    int fd = open_socket();
    if (fd < 0 || bind(fd, (const struct sockaddr *)&address, sizeof address) != 0) {
        int code = errno == EADDRINUSE ? SERVER_FAIL(EXIT_FAILED,
                                             "--unixsocket %s is another process's socket, or "
                                             "another kind of file; give another path",
                                             path)
                                       : SERVER_FAIL(EXIT_FAILED,
                                             "--unixsocket %s cannot be created: %m; give a path "
                                             "in a directory that the node's user may write",
                                             path);
        if (fd >= 0) close(fd);
        return code;
    }
    server->unix_fd = fd;
    /* as in Redis, 0 leaves the mode to the umask, which admits only the node's user */
    mode_t mode = (mode_t)strtoul(server->config.unixsocketperm, NULL, 8);
    if (mode == 0 || chmod(path, mode) == 0) return 0;
    return SERVER_FAIL(EXIT_FAILED, "--unixsocketperm cannot be applied to %s: %m", path);
}

void unix_socket_close(struct server *server)
{
    if (server->unix_fd < 0) return;
    (void)unlink(server->config.unixsocket); /* the next start removes a file that stays */
    close(server->unix_fd);
    server->unix_fd = -1;
}

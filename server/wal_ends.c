#define _GNU_SOURCE
#include "server/wal_ends.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/codec.h"
#include "base/crc32c.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/thread.h"
#include "cluster/map/members.h"
#include "cluster/node/membership/moved.h"
#include "server/peer.h"
#include "storage/folder/folder.h"

/* u32 size | u32 CRC-32C | address | for each member: u16 number, u64 start, u64 LSN.
 *
 * The file is overwritten in place and not synced. While the node asks, it has the old address and the node's own end:
 * each start appends to the WAL, so a copy that starts again and again would otherwise catch up with the original. */

enum {
    HEAD = 8,
    END_SIZE = 18,
    FILE_MAX = HEAD + MEMBERS_ADDRESS_MAX + 4 * MEMBERS_MAX * END_SIZE
};

struct wal_ends {
    char path[PATH_MAX + 16];
    char address[MEMBERS_ADDRESS_MAX]; /* as the file had it; empty: there was none */
    char current[MEMBERS_ADDRESS_MAX]; /* that of this start */
    struct bytes read; /* the ends in `content`, until wal_ends_restore() */
    struct wal_end own;
    struct thread thread;
    bool is_writing; /* under the lock: `content` belongs to the thread */
    uint8_t content[FILE_MAX];
};

/* A copy on another machine can bind 0.0.0.0 and advertise the same address, so the host's name counts then. */
static void describe_place(const struct server *server, char out[MEMBERS_ADDRESS_MAX])
{
    char host[HOST_NAME_MAX + 1] = "";
    const char *advertised = server->config.advertise_peer;
    (void)snprintf(out, MEMBERS_ADDRESS_MAX, "%s", server->peer_text);
    if (advertised == NULL) return;
    (void)gethostname(host, sizeof host - 1);
    uint64_t hash = hash64(hash64(0, bytes_of_text(advertised)), bytes_of_text(host));
    (void)snprintf(out, MEMBERS_ADDRESS_MAX, "%016llx",
        (unsigned long long)hash64(hash, bytes_of_text(server->peer_text)));
}

int wal_ends_open(struct server *server)
{
    struct wal_ends *ends = server->wal_ends = calloc(1, sizeof *ends);
    if (ends == NULL) return SERVER_FAIL(EXIT_FAILED, "out of memory");
    snprintf(ends->path, sizeof ends->path, "%s/wal-ends", server->folder->path);
    describe_place(server, ends->current);
    size_t size = 0;
    int fd = open(ends->path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
    bool is_read =
        fd >= 0 ? file_read_all(fd, ends->content, FILE_MAX, &size) == OK : errno == ENOENT;
    int code = is_read ? 0
                       : SERVER_FAIL(EXIT_FAILED,
                             "%s cannot be read: %m; check its disk and permissions", ends->path);
    if (fd >= 0) close(fd);
    struct codec_reader in = {.rest = bytes_of(ends->content, size)};
    uint32_t body_size = codec_get_u32(&in), checksum = codec_get_u32(&in);
    in.rest = codec_get_bytes(&in, body_size);
    if (!in.failed && crc32c(0, in.rest.at, in.rest.size) == checksum) {
        codec_get_string(&in, sizeof ends->address, ends->address);
        ends->read = in.rest;
    }
    memset(ends->content, 0, HEAD); /* so the first save writes */
    return code;
}

bool wal_ends_has_moved(const struct server *server)
{
    const char *address = server->wal_ends->address;
    return address[0] != '\0' && server->io.net.ctx != NULL && !server->config.accept_older_copy &&
        strcmp(address, server->wal_ends->current) != 0;
}

/* Returns whether `content` has changed. */
static bool encode(struct wal_ends *ends, const struct server *server)
{
    const struct node *node = server->node;
    bool is_asking = node_is_checking_move(node);
    struct buffer out = buffer_fixed(ends->content + HEAD, FILE_MAX - HEAD);
    codec_put_string(&out, is_asking ? ends->address : ends->current, MEMBERS_ADDRESS_MAX);
    struct wal_end end = is_asking ? ends->own : node_next_wal_end(node, 0);
    while (end.member != 0 && HEAD + out.size + END_SIZE <= FILE_MAX) {
        codec_put_u16(&out, end.member);
        codec_put_u64(&out, end.start);
        codec_put_u64(&out, end.lsn);
        end = node_next_wal_end(node, end.member == ends->own.member ? 0 : end.member);
    }
    uint64_t head = out.size | (uint64_t)crc32c(0, out.at, out.size) << 32;
    bool has_changed = head != load_u64(ends->content);
    store_u64(ends->content, head);
    return has_changed;
}

static void write_file(struct wal_ends *ends)
{
    int fd = open(ends->path, O_WRONLY | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (fd < 0 || file_write_all(fd, bytes_of(ends->content, HEAD + load_u32(ends->content))) != OK)
        memset(ends->content, 0, HEAD); /* the next save tries again */
    if (fd >= 0) close(fd);
}

static bool write_step(void *ctx)
{
    struct wal_ends *ends = ctx;
    if (!ends->is_writing) return false;
    thread_unlock(&ends->thread);
    write_file(ends);
    thread_lock(&ends->thread);
    ends->is_writing = false;
    return true;
}

static bool is_needed(const struct server *server)
{
    return server->wal_ends->own.member != 0 && server->io.net.ctx != NULL &&
        (!node_alone(server->node) || server->wal_ends->address[0] != '\0');
}

void wal_ends_restore(struct server *server, lsn_t last)
{
    struct wal_ends *ends = server->wal_ends;
    struct node *node = server->node;
    ends->own = (struct wal_end){server->folder->identity.node_number, node_starts(node) - 1, last};
    for (struct codec_reader in = {.rest = ends->read}; in.rest.size >= END_SIZE;) {
        struct wal_end end = {.member = codec_get_u16(&in)};
        end.start = codec_get_u64(&in);
        end.lsn = codec_get_u64(&in);
        if (end.member == ends->own.member) ends->own = end;
        node_set_wal_end(node, end);
    }
    node_set_wal_end(node, ends->own);
    if (is_needed(server) && encode(ends, server)) write_file(ends);
}

void wal_ends_save(struct server *server)
{
    struct wal_ends *ends = server->wal_ends;
    struct thread_config writer = {.name = "wal-ends", .step = write_step, .ctx = ends};
    if (!is_needed(server) || (!ends->thread.started && thread_start(&ends->thread, writer) != OK))
        return;
    thread_lock(&ends->thread);
    if (!ends->is_writing && encode(ends, server)) {
        ends->is_writing = true;
        thread_wake(&ends->thread);
    }
    thread_unlock(&ends->thread);
}

void wal_ends_close(struct server *server)
{
    struct wal_ends *ends = server->wal_ends;
    if (ends == NULL) return;
    thread_stop(&ends->thread);
    if (is_needed(server) && (encode(ends, server) || ends->is_writing)) write_file(ends);
    free(ends);
}

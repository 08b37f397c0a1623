#ifndef CLI_MIGRATION_LINK_H
#define CLI_MIGRATION_LINK_H

#include "base/thread.h"
#include "cli/migration/source.h"

/* The replication link to one shard of the source. A thread speaks PSYNC, and reconnects by itself. It appends all that
 * it receives to a temporary file, the *spool*: a source drops a replica that reads slowly, or not at all while our
 * cluster elects a leader. */

enum { REPLICATION_ID_SIZE = 40 };

/* Where a shard's stream is, as the migration's record stores it. */
struct shard_position {
    uint64_t slots; /* as in struct shard */
    struct stream_mark mark;
    char id[REPLICATION_ID_SIZE]; /* zeros: there is no complete copy */
};

struct link_state {
    uint32_t copies; /* full copies that have begun */
    /* Offsets in the spool: the last full copy; the commands after it (UINT64_MAX until it has ended); the end. */
    uint64_t copy_at, stream_at, end;
    uint64_t stream_offset; /* the source's offset at `stream_at` */
    char id[REPLICATION_ID_SIZE];
    bool connected;
    bool is_down; /* the last connection is lost, and the source has accepted no other */
    bool failed; /* the thread has ended, and resp.detail says why */
};

struct source_link {
    const struct source_server *server;
    struct address address; /* under the thread's lock, once that runs */
    struct client_resp resp; /* owned by the thread; may be connected before the start */
    int spool, event;
    struct thread thread;
    struct link_state state; /* the thread changes it under its lock */
    _Atomic uint32_t copies_wanted; /* with fewer, the thread asks for a full copy */
    _Atomic uint64_t committed; /* the offset to acknowledge */
    /* `committed` counts only if this matches the current stream. */
    _Atomic uint32_t committed_copies;
    /* Owned by the reader: */
    uint32_t copies;
    bool in_copy;
    uint64_t at, freed;
};

/* Starts the thread of a link that has its server and address. It signals new data through the eventfd. Prints any
 * error. */
bool source_link_start(struct source_link *link, const struct shard_position *position, int event);
void source_link_stop(struct source_link *link);
struct link_state source_link_state(struct source_link *link);
struct address source_link_address(struct source_link *link);
/* Makes the link resume at another node. Any thread may call it. */
void source_link_move(struct source_link *link, const char *address);
/* Moves the reader to the newest full copy. False: the reader has already entered that copy. */
bool source_link_enter_copy(struct source_link *link);
/* As rdb_input.read(). After the end of a copy it reads the commands. ERR_AGAIN: nothing has come. ERR_GAP: a newer
 * copy has begun. ERR_CLOSED: an error was printed. */
enum err source_link_read(
    struct source_link *link, void *at, size_t capacity, size_t *size_out) MUST_CHECK;

#endif

#ifndef TESTS_STORAGE_HARNESS_H
#define TESTS_STORAGE_HARNESS_H

#include "base/buffer.h"
#include "storage/engine/engine.h"
#include "storage/folder/folder.h"
#include "tests/storage/appended.h"

/* A small store for tests: folder, log and engine in one thread, every step asked for. Each call
 * checks its own success and ends the test otherwise. Every range is a group of one in place of Raft, as in
 * replicated.h: what is durable is committed. */

enum { HARNESS_RANGES_MAX = 64 };

struct harness {
    char root[64];
    size_t memory; /* 0: 64 MiB */
    uint64_t slot_size; /* 0: 64 MiB */
    uint64_t log_bytes; /* budget of the log; 0: 1 GiB */
    const struct kv_ops *kv; /* NULL: kv_lmdb */
    uint64_t machine_memory;
    bool tiny_runs; /* as in struct engine_config */
    bool background; /* the engine runs its own threads; not for harness_checkpoint() */
    struct folder folder;
    struct io io;
    struct engine *engine;
    lsn_t applied;
    struct appended appended;
    struct range_meta metas[HARNESS_RANGES_MAX + 1];
};

/* A new temporary folder with a store of `ranges` ranges in root/data. */
void harness_create(struct harness *harness, uint32_t ranges);
/* The same in a folder that is there, with the sizes that are set in `harness`. */
void harness_create_in(struct harness *harness, const char *root, uint32_t ranges);
/* Opens a store that exists at `path`; `harness` is zeroed or closed. */
void harness_open(struct harness *harness, const char *path);
/* As the former, but failing is the caller's business. */
enum err harness_try_open(struct harness *harness, const char *path, struct engine_report *report);
void harness_close(struct harness *harness, bool checkpoint);
/* Closes and removes everything below root. */
void harness_destroy(struct harness *harness);

/* Durable and applied on return. The range follows from the key. */
void harness_put(struct harness *harness, uint16_t bucket, const char *key, struct bytes value,
    int64_t expires_ms);
void harness_delete(struct harness *harness, uint16_t bucket, const char *key);
void harness_clear(struct harness *harness, uint16_t bucket);
void harness_checkpoint(struct harness *harness);
/* Writes any effect, in the range it names; `removes`: it makes nothing greater. OK, or why it was refused;
 * ERR_AGAIN: a checkpoint comes first. */
enum err harness_write(struct harness *harness, const struct effect *effect, bool removes);

/* Everything in the store as text, one line a key, sorted by range and key. */
void harness_dump(struct harness *harness, struct buffer *text);
/* Reads a whole file, or writes one. */
void harness_read_file(const char *path, struct buffer *content);
void harness_write_file(const char *path, struct bytes content);
/* Number of entries of a folder. */
int harness_entries(const char *path);

#endif

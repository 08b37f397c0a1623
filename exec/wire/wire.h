#ifndef EXEC_WIRE_WIRE_H
#define EXEC_WIRE_WIRE_H

#include "base/codec.h"
#include "base/registry.h"
#include "resp/answer.h"

/* The bytes of a request that another node evaluates, and of its reply. Pure; base only.
 *
 * A body is: u8 version of this format, u8 kind, then what the kind has. Scalars are little-endian, texts a u32 size
 * and the bytes. Bodies come from the network: every read is checked against what is there, and what is read borrows
 * from the body.
 *
 *   COMMAND  u8 resp, u16 bucket, arguments                     -> RESP
 *   NEW_KEY  as COMMAND, in a directory bucket, if nobody has had the right to the key; else -> nothing
 *   WAIT     u8 resp, u16 bucket, u64 arrival, u64 time-out in ms (both 0 until it has waited), u64 author, arguments
 *                                                               -> RESP
 *   EXEC     u8 resp, u32 n, n * {u16 bucket, u64 version, u64 token, key}, u32 n, n * {u16 bucket, arguments}
 *                                                               -> u8 result, then RESP (an error) or n * text (RESP);
 *                                                                  behind FORWARD_CHANGED, u8 1 for WATCH_LOST
 *   WATCH    u16 bucket, arguments (keys only)                  -> u8 result, n * {u64 version, u64 token};
 *                                                                  u32 switched, n * u64 index (struct watch_point)
 *   KEY      exec/wire/versioned_v1.h
 *   COUNT    u16 bucket [u8 1: with pending writes]             -> u8 result, u64
 *            0xffff, from level 6 on: the numbered buckets      -> u8 result, u8 final, 16 * {u64 keys, u64 expiring};
 *                                                                  as many more as further ids exist
 *   KEYS     u16 bucket, u32 limit, pattern, u8 resume, after;   -> u8 result, u8 done, after, u32 visited, u32 n,
 *            u8 type (storage/effect.h) if not all are wanted      n * text
 *   RANDOM   u16 bucket                                         -> u8 result, u8 found, text
 *   CLEAR    u16 bucket (0xffff: all), u64 id, u64 made;        -> u8 result; u8 enum forward_clear: ask again
 *            u8 1 once the range has said FORWARD_CLEAR_BEGUN
 *   PAGE     u16 bucket, u32 limit, u32 bytes, prefix, after;   -> u8 result, u8 more, u32 n, n * struct forward_entry;
 *            u8 after is a key, u8 objects, u8 keys only           n * u8 type, unless all are strings
 *   BUCKET   u8 make, name                                      -> u8 result, u16 bucket (0xffff: there is none),
 *                                                                  u64 as of which version of the table, u64 made,
 *                                                                  u8 together, u64 version of the users
 *   BATCH    u8 resp, u8 flags, u32 most, u32 n, n * {u16 bucket, arguments}
 *                                                               -> u8 result, u32 answered, answered * text (RESP)
 *   FILL     u8 step, id, u64 done; of a begin u64 time, u64 epoch; with entries u32 n, n * {u16 bucket, struct
 *            forward_entry, with the flags as its version}      -> u8 result; of a look u8 keys, u8 own, u8 ended, u64;
 *                                                                  with entries u32 n, n * {u32 which, u8 fate}
 *   TOGETHER u8 step (modules/buckets/together.h), u16 bucket, u32 generation, u32 closing
 *                                                               -> u8 result, u32 closing
 *
 * `made` is buckets_made() of who sends it: a leader clears all buckets only when it has heard of as many.
 *
 * A BATCH is commands of one client, run in their order up to one that finds no room or whose reply makes all replies
 * together longer than `most`, or until they have kept the loop for long enough: that one and those behind it have not
 * been run.
 *
 * A result that is not FORWARD_DONE is followed by a text, the error as RESP has it without the '-'. */

enum { FORWARD_VERSION = 1, FORWARD_ARGUMENTS_MAX = 16 << 20 };
enum { FORWARD_ARGUMENTS_SHORT = 1 << 20 }; /* that a node takes before LEVEL_LARGE */

/* Keys without a leader are still to be deleted; BEGUN: by the node that says so, and by no other. */
enum forward_clear { FORWARD_CLEAR_GOES_ON = 1, FORWARD_CLEAR_BEGUN };

enum forward_batch_flags {
    FORWARD_BATCH_WRITES = 1, /* some of the commands write */
    FORWARD_BATCH_PENDING = 2, /* they are to see what is proposed and not yet committed */
};

/* From LEVEL_REGROUP on, the bucket in front of a command of COMMAND, EXEC or BATCH may have these bits. */
enum forward_command_flags {
    FORWARD_OLD_FIELDS = 0x800, /* op_client.refuses_new_fields. Needs LEVEL_ONE_REDIS. */
    FORWARD_LOWEST_FLAG = FORWARD_OLD_FIELDS,
    FORWARD_NO_TOUCH = 0x1000, /* CLIENT NO-TOUCH is on. Needs LEVEL_ONE_REDIS. */
    /* A range's part of an MGET or the like, which the client's node counts as a whole. Needs LEVEL_ONE_REDIS. */
    FORWARD_PART = 0x2000,
    FORWARD_DIRECT = 0x4000, /* the client speaks Redis Cluster, so the command gathers no bucket */
    FORWARD_OVERTAKEN = 0x8000, /* later commands of the client may have run in other ranges */
};

enum forward_result {
    FORWARD_FAILED,
    FORWARD_DONE,
    FORWARD_CHANGED, /* EXEC: a watched key is not what it was */
};

/* ---- writing: a failed append is remembered by the buffer ---- */

/* Each appends one of what the forms above are made of. */
void forward_put_head(struct buffer *out, enum forward_kind kind);
/* The head of a body of a client's, signed unless `author` is 0. */
void forward_put_signed(struct buffer *out, uint64_t author, enum forward_kind kind);
void forward_put_arguments(struct buffer *out, uint32_t argc, const struct bytes *argv);
/* The same with "FENCE epoch" in front of them. */
void forward_put_fenced(
    struct buffer *out, uint64_t epoch, uint32_t argc, const struct bytes *argv);

enum { BUCKET_ABSENT = 0xffff };
/* Makes the whole reply an error. */
void forward_put_failure(struct buffer *reply, enum answer_error error, const char *text);

/* ---- reading ---- */

/* 0: not a body of this format. */
enum forward_kind forward_get_head(struct codec_reader *reader);
/* The error behind a result that is not FORWARD_DONE; false: it has no words. */
bool forward_get_failure(struct codec_reader *reader, struct answer_failure *failure_out);

/* The arguments of one command; zero-initialised is valid; reused from one to the next. */
struct forward_arguments {
    struct bytes *argv;
    uint32_t argc, capacity;
};
void forward_arguments_deinit(struct forward_arguments *arguments);
/* At least one. False, and the reader has failed: not there, too many, or no memory. */
bool forward_get_arguments(struct codec_reader *reader, struct forward_arguments *arguments);

struct forward_entry {
    struct bytes key, value;
    uint64_t version;
    int64_t expires_ms;
};
void forward_put_entry(struct buffer *out, const struct forward_entry *entry);
void forward_get_entry(struct codec_reader *reader, struct forward_entry *entry_out);

/* ---- exactly once: what a range remembers of a client ---- */

/* The last writes of one client in one range and their replies, as stored:
 *   u8 1 | u64 last sequence | u32 n | n * {u64 sequence, u8 kept, reply} */
enum { ONCE_WINDOW = 16, ONCE_REPLY_MAX = 4096, ONCE_EXPIRY_MS = 3600 * 1000 };

enum once_verdict {
    ONCE_NEW, /* run it */
    ONCE_REPEATED, /* here is the reply */
    ONCE_OLD, /* was run or refused long ago; the reply is not kept */
    ONCE_EXPIRED, /* nothing is known of this client although this is not its first write */
};

/* `record`: as stored; at NULL: there is none. */
enum once_verdict once_judge(struct bytes record, uint64_t sequence, struct bytes *reply_out);
/* The newest number in it; 0: there is none. */
uint64_t once_newest(struct bytes record);
/* Appends the record that follows when `sequence` was answered by `reply`. */
void once_remember(struct buffer *out, struct bytes record, uint64_t sequence, struct bytes reply);

#endif

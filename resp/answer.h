#ifndef RESP_ANSWER_H
#define RESP_ANSWER_H

#include "base/buffer.h"
#include "resp/resp.h"

/* What an operation answers: a value (nothing, a status, a number, bytes; an array, set or map of values) or an error.
 *
 * It is written piece by piece, in the form of whoever asked; the operation does not know which. Nothing is kept in
 * between, so a long value is copied once, to where it leaves from. */

/* What an error means, whatever its words. */
enum answer_error {
    ANSWER_SOUND, /* no error */
    ANSWER_WRONG, /* the request makes no sense, or not for these keys; nothing was changed */
    ANSWER_DAMAGED, /* what is stored cannot be read */
    ANSWER_FAILED, /* this node cannot do it: memory is used up */
    ANSWER_NO_ROOM, /* no memory or disk space; nothing was changed */
    ANSWER_AGAIN, /* not now; nothing was changed */
    ANSWER_DISCARDED, /* a transaction was not run */
    ANSWER_SEVERAL_RANGES, /* the keys must be in one range */
    ANSWER_UNAVAILABLE, /* no majority; nothing was changed */
    ANSWER_UNKNOWN, /* it may or may not have been applied */
    ANSWER_NUMBER_OLD, /* exactly once: the number was used before, and its answer is not kept */
    ANSWER_CLIENT_EXPIRED, /* exactly once: nothing is known of this client */
    ANSWER_MOVED, /* not run: another node is to be asked, and the text says which */
    ANSWER_OWNED, /* somebody else has the right to the keys; nothing was changed */
    ANSWER_FENCED, /* the right to the keys is not, or no longer, with this epoch; nothing was changed */
    ANSWER_WRONG_TYPE, /* the key is of another nature */
    ANSWER_BAD_OBJECT, /* its string only begins as one of that nature */
    ANSWER_KEY_EXISTS, /* and is not to be replaced */
    ANSWER_NO_GROUP, /* the key is no stream with this group */
    ANSWER_GROUP_EXISTS,
    ANSWER_JOB_FAILED, /* a job has ended itself with these words; nothing was changed */
    ANSWER_NO_SCRIPT, /* there is none with this SHA-1 */
    ANSWER_NOT_BUSY, /* no script is running */
    ANSWER_NOT_KNOWN, /* who asks has not said who it is */
    ANSWER_FORBIDDEN, /* its user lacks a right; nothing was changed */
    ANSWER_UNBLOCKED, /* its wait for keys was ended; nothing was changed */
    ANSWER_NOT_IN_MODE, /* the command is not for buckets of this mode */
    ANSWER_OVER_RATE, /* its user has asked too often, or has too many connections; not run */
    ANSWER_READ_ONLY, /* the bucket follows a Redis; nothing was changed */
    ANSWER_LOADING, /* the bucket is being copied from a Redis; not run */
    ANSWER_BUSY, /* the node runs a long command; not run */
    /* Finer kinds of ANSWER_WRONG and ANSWER_NO_ROOM, which only answer_own_word() tells apart. */
    ANSWER_TOO_LARGE,
    ANSWER_TOO_MANY_KEYS, /* with one hash tag, in a directory bucket */
    ANSWER_TOO_MANY_BUCKETS,
    ANSWER_OVER_QUOTA, /* of a bucket */
    ANSWER_BAD_KEY,
    ANSWER_BAD_CONDITION,
    ANSWER_BUCKET_GONE,
    ANSWER_ERROR_LAST = ANSWER_BUCKET_GONE,
};

/* The word that names it to clients of RESP; nodes tell each other "WORD text". Some share ERR. */
const char *answer_word(enum answer_error error);
/* The same for doors that read answers: only the finer kinds share a word; and with none shared. */
const char *answer_exact_word(enum answer_error error);
const char *answer_own_word(enum answer_error error);
/* The other way: what "WORD text" means, and where its text begins. An unknown word: ANSWER_WRONG, and all of it. */
enum answer_error answer_error_of(struct bytes text, struct bytes *rest_out);

/* A text of ANSWER_DISCARDED begins so if the reason behind it is an error too, as "WORD text". */
#define DISCARDED_BECAUSE "Transaction discarded because of: "
/* Returns that inner error of a whole "WORD text"; ANSWER_SOUND: there is none. */
enum answer_error answer_discard_cause(struct bytes text);

/* The lower of the two settings limits a reply. */
#define RAISE_REPLY_LIMIT "raise client-memory and output-limit"

/* An error to be answered later. */
struct answer_failure {
    enum answer_error error;
    char text[200];
};
struct answer_failure answer_failure_of(enum answer_error error, const char *text);

/* The first piece of an answer that is there as bytes. */
enum answer_type {
    ANSWER_NOTHING,
    ANSWER_STATUS,
    ANSWER_INTEGER,
    ANSWER_BYTES,
    ANSWER_REAL,
    ANSWER_ARRAY,
    ANSWER_SET,
    ANSWER_MAP,
    ANSWER_ERROR
};
struct answer_piece {
    enum answer_type type;
    int64_t number; /* the integer; of an array or a set: so many values follow; of a map: pairs */
    struct bytes text; /* of the others; that of an error begins with its word */
};

/* A dialect of RESP: how replies are written for a client. The buffer remembers a failed append. */
struct answer_format {
    int version; /* of RESP: 2 or 3 */
    const char *(*word)(enum answer_error error); /* that begins the error's text */
};

/* The dialects are RESP's versions, 2 and 3, and two for front ends that parse the replies, as HTTP does. Both are
 * version 3, with answer_exact_word() for any command, and with answer_own_word() for the versioned commands
 * (exec/wire/versioned.h). */
enum { RESP_EXACT = 4, RESP_VERSIONED = 5 };
/* Returns the format of a dialect; that of version 2 if the dialect is unknown. */
const struct answer_format *resp_format(int dialect);

/* Returns the error that a written answer is, and its text; ANSWER_SOUND: it is none. */
enum answer_error answer_error_in(struct bytes answer, struct bytes *text_out);

struct answer {
    const struct answer_format *format;
    struct buffer *out;
    enum answer_error error; /* of the last answer_error() */
    bool
        script_error; /* it is an error whose text a script chose, so its first word means nothing */
    bool is_cut; /* the reply that begins at `cut_from` was too long, so its end may be missing */
    size_t cut_from;
};

static inline void answer_null(struct answer *answer)
{
    resp_null(answer->out, answer->format->version);
}

static inline void answer_null_array(struct answer *answer)
{
    resp_null_array(answer->out, answer->format->version);
}

/* A short word, as OK. */
static inline void answer_status(struct answer *answer, const char *text)
{
    resp_simple(answer->out, text);
}

static inline void answer_integer(struct answer *answer, int64_t value)
{
    resp_integer(answer->out, value);
}

/* RESP 2 has 1 and 0 instead. */
void answer_boolean(struct answer *answer, bool value);

static inline void answer_bytes(struct answer *answer, struct bytes value)
{
    resp_bulk(answer->out, value);
}

static inline void answer_text(struct answer *answer, const char *text)
{
    answer_bytes(answer, bytes_of_text(text));
}

static inline void answer_array(struct answer *answer, uint64_t count)
{
    resp_array(answer->out, count);
}

/* So many names follow, each with its value. */
static inline void answer_map(struct answer *answer, uint64_t pairs)
{
    bool native = answer->format->version >= 3;
    resp_aggregate(answer->out, native ? '%' : '*', native ? pairs : 2 * pairs);
}

static inline void answer_set(struct answer *answer, uint64_t count)
{
    resp_aggregate(answer->out, answer->format->version >= 3 ? '~' : '*', count);
}

/* Begins a message for client_push(). */
static inline void answer_push(struct answer *answer, uint64_t count)
{
    resp_aggregate(answer->out, answer->format->version >= 3 ? '>' : '*', count);
}

/* A number as a bulk string, such as a cursor. */
void answer_decimal(struct answer *answer, uint64_t number);
/* A number that need not be whole. */
void answer_real(struct answer *answer, struct bytes text);

/* A report for people, as of INFO. */
static inline void answer_verbatim(struct answer *answer, struct bytes text)
{
    resp_verbatim(answer->out, answer->format->version, text);
}

/* An array of pairs, as of members and scores; each is answer_pair() and two values. RESP 2 has them in one row. */
static inline void answer_pairs(struct answer *answer, uint64_t count)
{
    answer_array(answer, answer->format->version >= 3 ? count : 2 * count);
}

static inline void answer_pair(struct answer *answer)
{
    if (answer->format->version >= 3) answer_array(answer, 2);
}

/* An array whose count is known only at the end: answer_array_begin() returns the place for answer_array_end(). */
size_t answer_array_begin(struct answer *answer);
void answer_array_end(struct answer *answer, size_t place, uint64_t count);
void answer_map_end(struct answer *answer, size_t place, uint64_t pairs);

/* The text is for people: a sentence without a full stop. Returns false, for a caller that fails with it. */
bool answer_error(struct answer *answer, enum answer_error error, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Answers ANSWER_WRONG under a word of Redis that only RESP clients tell apart, such as WRONGPASS. */
void answer_error_as(struct answer *answer, const char *word, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* How long the answer is so far. */
static inline size_t answer_size(const struct answer *answer)
{
    return answer->out->size - answer->out->head;
}

/* Repeats what was written for a like answer, or a piece of one. */
static inline void answer_again(struct answer *answer, struct bytes written)
{
    if (buffer_append(answer->out, written.at, written.size) != OK) answer->out->failed = true;
}

/* Repeats a whole answer that may have been written in another dialect of the same format: what this one does not have
 * becomes the nearest that it has. */
void answer_in_dialect(struct answer *answer, struct bytes written);

/* Puts what was written for a like answer at `place`, before all that follows. False: no memory, and everything from
 * `place` on is taken back. */
bool answer_insert(struct answer *answer, size_t place, struct bytes front);

/* Takes back all but the first `size` bytes, and an error or a cut reply that was among them. */
void answer_back(struct answer *answer, size_t size);

#endif

#ifndef EXEC_WIRE_VERSIONED_H
#define EXEC_WIRE_VERSIONED_H

#include "resp/answer.h"

/* Get, put and delete of one key with its version: the commands that a front end submits (commands/versioned.c), and
 * their replies. Pure.
 *
 *   [FENCE epoch] [DURAMEN.ONCE client sequence] kv|get|put|delete key if-match if-none-match value ttl-ms new-bucket
 *   -> [result, version, value or its size]
 *   -> [result, version, type, elements]   a get has found a collection; no elements if it is unchanged */

enum versioned_method { VERSIONED_GET, VERSIONED_PUT, VERSIONED_DELETE };

/* Borrows its bytes. A field that is empty or 0 is not used. */
struct versioned_request {
    enum versioned_method method;
    struct bytes key, value;
    struct bytes if_match, if_none_match; /* lists of versions_match() */
    uint64_t ttl_ms;
    struct bytes new_bucket; /* on a single node, a put creates this bucket in its transaction */
    uint64_t fence; /* the epoch of the key's lease */
    struct bytes client; /* for exactly-once: the client's id, with `sequence` */
    uint64_t sequence;
};

enum { VERSIONED_ARITY = 7, VERSIONED_WRAPPERS = 5 };

struct versioned_arguments {
    uint32_t argc;
    struct bytes argv[VERSIONED_WRAPPERS + VERSIONED_ARITY];
    char numbers[3][24];
};

void versioned_put_request(
    const struct versioned_request *request, struct versioned_arguments *out);
/* Parses what versioned_put_request() has written. False: a number is invalid. */
bool versioned_get_request(
    uint32_t argc, const struct bytes *argv, struct versioned_request *request_out);

/* Returns a condition as a request has it: one that is given, but empty, is a list without a version. */
static inline struct bytes versioned_condition(bool given, struct bytes list)
{
    if (!given) return (struct bytes){0};
    return list.size > 0 ? list : bytes_of_text(",");
}
/* A list is "*", or comma-separated versions in quotes, weak ones as W/"version". Sets *match_out if the list has this
 * version (0: the key is absent). `weak`: weak versions count. ERR_INVALID: the list is malformed. */
enum err versions_match(struct bytes list, uint64_t version, bool weak, bool *match_out) MUST_CHECK;

/* None of these is an error, so DURAMEN.ONCE stores them all. The numbers are sent between nodes. */
enum versioned_result {
    VERSIONED_FOUND,
    VERSIONED_UNCHANGED, /* a get: if-none-match has the version */
    VERSIONED_CREATED,
    VERSIONED_DONE, /* replaced or deleted */
    VERSIONED_ABSENT,
    VERSIONED_OTHER_VERSION, /* if-match does not hold */
    VERSIONED_EXISTS, /* a write: if-none-match does not hold */
    VERSIONED_UNMET, /* one of the two above: a stored reply does not say which */
};

struct versioned_answer {
    enum answer_error error;
    enum versioned_result result; /* if there is no error */
    uint64_t version; /* 0: none */
    uint8_t type; /* of the collection that was found, or is unchanged; 0: there is none */
    /* The string that was found, or the encoded elements; else a message for people, if nothing was done. */
    struct bytes text;
    uint64_t size; /* of the string that is unchanged */
};

/* If a collection was found, the caller must write its elements next, as one value. */
void versioned_put_answer(struct answer *answer, const struct versioned_answer *value);
/* Parses a reply in the dialect RESP_VERSIONED, and borrows from it. A malformed one becomes ANSWER_UNKNOWN. */
struct versioned_answer versioned_get_answer(struct bytes written);

#endif

#ifndef SIM_SIM_COMMAND_H
#define SIM_SIM_COMMAND_H

#include "base/buffer.h"
#include "resp/answer.h"
#include "sim/history.h"

/* What simulated clients ask for, as commands in RESP, and what the answers say. */

enum {
    KEY_BYTES = 24,
    VALUE_BYTES = 5000,
    OPERATION_KEYS = 4,
};

/* Forms of HISTORY_INCR: the command; a program that does the same, now or later; a script in Lua, by its text, by its
 * SHA-1, and by that without declaring its key. */
enum { INCR_COMMAND, INCR_RUN, INCR_SUBMIT, INCR_EVAL, INCR_EVALSHA, INCR_UNDECLARED };
#define INCR_LUA                                                                                   \
    "local key = KEYS[1] or ARGV[1]\n"                                                             \
    "redis.call('incrby', key, ARGV[#ARGV] + 1000)\n"                                              \
    "redis.pcall('lpush', key, 'x')\n"                                                             \
    "return redis.call('decrby', key, 1000)"
/* And one that fails in the middle. */
#define HALF_LUA "redis.call('incrby', KEYS[1], 1000) redis.call('lpush', KEYS[1], 'x')"
#define INCR_PROGRAM                                                                               \
    "sum = number(get(KEY[1])) + ARG[1]\n"                                                         \
    "set KEY[1], sum\n"                                                                            \
    "return sum"

/* Kinds of operations: those of enum history_kind, and these. */
enum {
    NOISE = HISTORY_KINDS, /* a write that nobody reads */
    EXPIRING_SET, /* of a key that sim_expiry.c judges */
    EXPIRING_GET,
    PRESENT, /* how many of the keys there are */
    REMOVE, /* DEL by quorum: what it says was so a moment before */
};

struct operation {
    uint8_t kind;
    uint8_t form; /* some kinds have several commands that do the same */
    uint8_t key_count;
    bool together; /* these keys are always written together, with the same value */
    bool own; /* nobody else uses the key, so the order of its commands is known */
    char keys[OPERATION_KEYS][KEY_BYTES];
    history_value arguments[OPERATION_KEYS]; /* what is written; CAS: the new value */
    bool unchanged; /* it must find what is `expected` */
    history_value expected; /* CAS: what the client has seen before */
    uint64_t version; /* and its version, if it is asked for by that */
    uint64_t sequence; /* exactly once: a number of this client's; 0: not asked for */
    char client[KEY_BYTES];
    int64_t delta, expires_ms;
    uint32_t expiring; /* the key's number in sim_expiry.c */
};

struct operation_result {
    int64_t answer; /* as in struct history_op; DEL, PRESENT: so many keys */
    history_value results[OPERATION_KEYS];
};

/* It is to change something. */
bool operation_writes(const struct operation *operation);

/* Appends the operation's command. That of a CAS is a SET: the client sees to its condition. */
void command_write(
    struct buffer *out, const struct history *history, const struct operation *operation);
/* Appends a command without a value: its words, with NULL at the end. */
void command_write_words(struct buffer *out, const char *const *words);
/* Takes the answer to that command off the front. False: no such command gives it. */
bool command_read(struct history *history, const struct operation *operation, struct bytes *answer,
    struct operation_result *result_out);

/* The error that an answer is; ANSWER_SOUND: it is none. Takes it off the front. */
enum answer_error command_take_error(struct bytes *answer, struct bytes *text_out);
/* Takes a piece off the front, if it is of this type. */
bool command_take(struct bytes *answer, enum answer_type type, struct answer_piece *piece_out);

#endif

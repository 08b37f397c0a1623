#ifndef COMMANDS_ELEMENTS_H
#define COMMANDS_ELEMENTS_H

#include "exec/call/collections.h"

/* Helpers for the commands of several collection types. False: an error reply was or will be written. */

/* Which fields of an element go into the reply. */
enum shown {
    SHOW_MEMBER = 1,
    SHOW_VALUE = 2,
    SHOW_PAIR = 4, /* the two are an answer_pair() */
    SHOW_SCORE = 8,
};

/* The variant of SUNION, ZINTER and the other commands that combine sets. */
enum set_operation { UNION, INTERSECTION, DIFFERENCE };

/* Begins an array of `count` elements. */
void reply_elements(struct call *call, uint64_t count, uint32_t shown);
/* False: the reply, which begins at `mark`, is too long. The dispatcher writes the error. */
bool reply_element(struct call *call, size_t mark, const struct element *element, uint32_t shown);
/* Replies with up to `most` elements of the current walk. Stops when the reply is too long. */
void reply_walk(struct call *call, struct collection *collection, uint64_t most, uint32_t shown);
/* Replies with the value of a hash's field, or null. True: the field exists. */
bool reply_field(
    struct call *call, struct collection *hash, struct bytes name, struct element *field_out);

/* ---- whole commands; the row's variant is the type of the key ---- */

/* HLEN, LLEN, SCARD, ZCARD and XLEN. */
void run_length(struct call *call);
/* HRANDFIELD, SRANDMEMBER and ZRANDMEMBER. */
void run_random_members(struct call *call);
/* HDEL, SREM and ZREM. */
void run_remove_members(struct call *call);

/* ---- sorting ---- */

/* qsort(), paid for in steps. `bytes` is the size of all strings that `compare` may look at. False: the work has
 * ended. */
bool sort_within(struct work *work, void *items, size_t count, size_t size, size_t bytes,
    int (*compare)(const void *, const void *));
/* The find_keys() of SORT and GEORADIUS: their second key follows the last STORE or STOREDIST. */
bool find_store_key(const struct command *command, struct key_list *keys);

/* ---- pops, which may block ---- */

/* The keys of a pop command. It pops from the first one that has elements. */
struct pop_keys {
    uint8_t type;
    uint32_t first, end; /* among the arguments */
    uint32_t timeout; /* the index of the timeout argument, if the command has COMMAND_BLOCKS */
};

/* The arguments of LMPOP, ZMPOP and their blocking forms: numkeys key... END [COUNT count]. */
struct multi_pop {
    struct pop_keys keys;
    bool last; /* END is the second of `ends` */
    uint64_t count;
};

/* Parses these arguments, which follow the timeout if there is one. */
bool multi_pop_arguments(
    struct call *call, uint8_t type, const char *const ends[2], struct multi_pop *pop_out);
/* Opens the first key that is not empty, and sets *found_out to its position among the arguments. NULL: the command
 * has failed or blocks, or (*none_out) all keys are empty and the caller must reply. */
struct collection *seek_first_filled(
    struct call *call, const struct pop_keys *keys, uint32_t *found_out, bool *none_out);
/* As seek_first_filled(), and begins the reply: an array of `length` values, the first of which is the key. If all keys
 * are empty, the reply is a null array. NULL: the command returns. */
struct collection *begin_pop(struct call *call, const struct pop_keys *keys, uint64_t length);

/* A set of distinct members, in the memory of the call's work. Their bytes are borrowed. */
struct distinct {
    struct bytes *members; /* in the order of their arrival */
    uint32_t count;
    uint32_t *slots; /* an index of `members` + 1 */
    uint32_t mask;
    uint64_t seed;
};

/* Spends the steps for adding `most` members. */
bool distinct_init(struct distinct *distinct, struct call *call, uint64_t most);
/* Adds the member if it is new, and returns its index in `members`. */
uint32_t distinct_index(struct distinct *distinct, struct bytes member);
/* Returns its index in `members`, or `count` if it is not there. */
uint32_t distinct_find(const struct distinct *distinct, struct bytes member);
/* True: the member is new. */
bool distinct_add(struct distinct *distinct, struct bytes member);

#endif

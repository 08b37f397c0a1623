#ifndef COMMANDS_ELEMENTS_H
#define COMMANDS_ELEMENTS_H

#include "exec/call/collections.h"

/* What the commands of several types of collections do alike. False: an error is answered, or will be. */

/* What is answered of an element. */
enum shown {
    SHOW_MEMBER = 1,
    SHOW_VALUE = 2,
    SHOW_PAIR = 4, /* the two are an answer_pair() */
    SHOW_SCORE = 8,
};

/* Begins an array of `count` elements. */
void reply_elements(struct call *call, uint64_t count, uint32_t shown);
/* False: the answer, which begins at `mark`, is too long. The dispatcher says so. */
bool reply_element(struct call *call, size_t mark, const struct element *element, uint32_t shown);
/* Answers up to `most` elements of the walk that was begun. It stops when the answer is too long. */
void reply_walk(struct call *call, struct collection *collection, uint64_t most, uint32_t shown);
/* Answers the value of a hash's field, or null. True: it is there. */
bool reply_field(
    struct call *call, struct collection *hash, struct bytes name, struct element *field_out);
/* The count of a command that picks at random. */
bool random_count_argument(struct call *call, struct bytes argument, int64_t *count_out);
/* Answers an array of `count` different elements, or of all; if it is negative, of as many that may repeat. */
void reply_random(struct call *call, struct collection *collection, int64_t count, uint32_t shown);

/* Whole commands, on the key in argument 1: its count; one member at random; removes the members that follow it. */
void reply_count(struct call *call, uint8_t type);
void reply_random_member(struct call *call, uint8_t type);
void remove_members(struct call *call, uint8_t type, enum notify_class class);

/* ---- pops, which may wait ---- */

/* The keys of a pop: the first that has elements gives them. */
struct pop_keys {
    uint8_t type;
    uint32_t first, end; /* among the arguments */
    uint32_t timeout; /* the argument that has it; 0: the command never waits */
};

/* What LMPOP, ZMPOP and their forms that wait are given: numkeys key... END [COUNT count]. */
struct multi_pop {
    struct pop_keys keys;
    bool last; /* END is the second of `ends` */
    uint64_t count;
};

/* Reads these, which follow the time-out if there is one. */
bool multi_pop_arguments(struct call *call, uint8_t type, uint32_t timeout,
    const char *const ends[2], struct multi_pop *pop_out);
/* Opens the first of them that is not empty, and says which argument that is. NULL: the command returns, for it is
 * answered, with a null array if need be, or it waits. */
struct collection *open_first_filled(
    struct call *call, const struct pop_keys *keys, uint32_t *found_out);
/* The same, but *none_out says that there is nothing, and that the answer to this is left to the command. */
struct collection *seek_first_filled(
    struct call *call, const struct pop_keys *keys, uint32_t *found_out, bool *none_out);

/* Members, each once, in the memory of the call's work. Their bytes are borrowed. */
struct distinct {
    struct bytes *members; /* in the order of their arrival */
    uint32_t count;
    uint32_t *slots; /* an index of `members` + 1 */
    uint32_t mask;
    uint64_t seed;
};

/* Spends the steps for adding `most` of them. */
bool distinct_init(struct distinct *distinct, struct call *call, uint64_t most);
/* Adds it if it is new, and returns its index among `members`. */
uint32_t distinct_index(struct distinct *distinct, struct bytes member);
/* True: it is new. */
bool distinct_add(struct distinct *distinct, struct bytes member);

#endif

#ifndef SIM_SHELF_H
#define SIM_SHELF_H

#include "base/array.h"
#include "base/buffer.h"
#include "base/prng.h"
#include "storage/effect.h"

/* A model of some keys of any type that only one client uses. It generates random commands on them, and knows their
 * replies in RESP2. A command is applied to the model when it is generated, so the client must run each exactly once.
 *
 * The model has no clock. What expires soon is *doomed*: it may or may not exist until a read has missed it, and never
 * exists after that. Only commands that leave the same state in both cases are generated. Pure. */

enum { SHELF_KEYS = 4, SHELF_KEY_BYTES = 24 };

struct shelf_element {
    uint16_t member; /* numbers stand for texts, in their order */
    uint16_t value; /* of a field, or in a list; a score */
    bool doomed;
};

struct shelf_key {
    char name[SHELF_KEY_BYTES];
    uint8_t
        type; /* a string has an element for each write, with `member` as its position; an absent key has none */
    bool doomed;
    uint8_t id
        [VALUE_ID_SIZE]; /* set by the client; it moves with the collection, and is zeroed when that is deleted */
    ARRAY(struct shelf_element) elements; /* in the order of the type; else by member */
};

struct shelf {
    uint32_t batch_max; /* elements that a command adds */
    bool
        is_bulky; /* the nodes are at LEVEL_BULK, so commands may remove or copy any number of elements */
    bool edits_strings;
    struct shelf_key keys[SHELF_KEYS]; /* the client names them, in one range */
};

/* A command in RESP, without its array header. */
struct shelf_command {
    struct buffer words, answer;
    uint32_t word_count;
    bool writes;
    bool unsure; /* the reply depends on what has expired */
};

void shelf_deinit(struct shelf *shelf);
void shelf_command_deinit(struct shelf_command *command);
/* Generates a random command, and applies it to the model. */
void shelf_draw(struct shelf *shelf, struct prng *prng, struct shelf_command *command_out);
/* Makes all keys absent. */
void shelf_clear(struct shelf *shelf);
/* Returns whether the key or one of its fields is doomed. */
bool shelf_is_doomed(const struct shelf_key *key);
/* Generates the command that reads all of a key. */
void shelf_read(const struct shelf_key *key, struct shelf_command *command_out);
/* Checks the reply to that command, and forgets what has expired. Returns NULL, or what is wrong. */
const char *shelf_judge(struct shelf_key *key, struct bytes answer);

#endif

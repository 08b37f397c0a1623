#ifndef SIM_SHELF_H
#define SIM_SHELF_H

#include "base/array.h"
#include "base/buffer.h"
#include "base/prng.h"
#include "storage/effect.h"

/* A model of some keys of any type that only one client uses: it draws commands about them, and knows their answers in
 * RESP2. A command is applied to the model when it is drawn, so the client sees to it that each is run exactly once.
 *
 * The model has no clock. What is to expire soon is *doomed*: it may be there or not until a read has missed it, and
 * never again from then on. Only such commands are drawn as leave the same state in both cases. Pure. */

enum { SHELF_KEYS = 4, SHELF_KEY_BYTES = 24 };

struct shelf_element {
    uint16_t member; /* numbers stand for texts, in their order */
    uint16_t value; /* of a field, or in a list; a score */
    bool doomed;
};

struct shelf_key {
    char name[SHELF_KEY_BYTES];
    uint8_t
        type; /* a string has an element for each write, with `member` as its place; an absent key none */
    bool doomed;
    uint8_t id
        [VALUE_ID_SIZE]; /* the client's to set; it moves with the collection, and is zeroed at its end */
    ARRAY(struct shelf_element) elements; /* in the order of the type; else by member */
};

struct shelf {
    uint32_t batch_max; /* elements that a command adds */
    bool
        is_bulky; /* the nodes are at LEVEL_BULK, so commands may remove or copy any number of elements */
    bool edits_strings;
    struct shelf_key keys[SHELF_KEYS]; /* the client names them, in one range */
};

/* A command without the number of its words in front. */
struct shelf_command {
    struct buffer words, answer;
    uint32_t word_count;
    bool writes;
    bool unsure; /* the answer depends on what has expired */
};

void shelf_deinit(struct shelf *shelf);
void shelf_command_deinit(struct shelf_command *command);
/* Draws a command, and applies it. */
void shelf_draw(struct shelf *shelf, struct prng *prng, struct shelf_command *command_out);
/* All keys are absent. */
void shelf_clear(struct shelf *shelf);
/* The key or some field of it is doomed. */
bool shelf_is_doomed(const struct shelf_key *key);
/* The command that reads all of a key. */
void shelf_read(const struct shelf_key *key, struct shelf_command *command_out);
/* Judges the answer to that, and forgets what has expired. NULL: it is right; else what is wrong. */
const char *shelf_judge(struct shelf_key *key, struct bytes answer);

#endif

#ifndef SIM_STREAM_MODEL_H
#define SIM_STREAM_MODEL_H

#include "sim/shelf.h"

/* A model of one stream with its groups, used as sim/shelf.h is: it draws a command, applies it, and writes the reply
 * that the documentation of the command calls for. Pure.
 *
 * Where several integers are right, such as an idle time, the expected reply has a line "?LOW HIGH" instead, or
 * "?LOW HIGH null" if null is right too. */

struct stream_model;

/* Never NULL; free() frees it. The key is borrowed. */
struct stream_model *stream_model_new(const char *key);
/* Makes the key absent. */
void stream_model_clear(struct stream_model *model);
void stream_model_draw(
    struct stream_model *model, struct prng *prng, struct shelf_command *command_out);
/* A command that reads: by `which`, all entries, all groups, or the pending entries of a group. */
enum { STREAM_MODEL_READS = 4 };
void stream_model_read(
    struct stream_model *model, uint32_t which, struct shelf_command *command_out);
bool stream_model_matches(struct bytes expected, struct bytes reply);

#endif

#ifndef SIM_SEARCH_DRAW_H
#define SIM_SEARCH_DRAW_H

#include "base/prng.h"
#include "sim/search_model.h"

/* Random schemas, writes and queries for sim/search_model.h, and their commands. A command is appended to a buffer as
 * words that each end with a NUL, and a newline as its last word. No vector has a NUL. */

/* What one run's documents are like. */
struct corpus {
    uint32_t keys; /* of each prefix */
    uint32_t dimensions;
    uint32_t json_share; /* in quarters */
};

struct corpus corpus_draw(struct prng *prng);

/* Appends one word, or with "\n" ends the command. */
void words_add(struct buffer *out, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* Appends a whole command, whose words are separated by blanks. */
void words_add_command(struct buffer *out, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Appends a command that writes one or two keys. */
void write_draw(struct prng *prng, const struct corpus *corpus, struct buffer *out);

struct model_schema schema_draw(struct prng *prng, const struct corpus *corpus);
/* Appends FT.CREATE with this set of the schema's fields, or FT.ALTER. */
void schema_print(const struct model_schema *schema, const char *index, uint32_t fields,
    bool alters, struct buffer *out);

/* The query uses only the set `fields`. */
void query_draw(struct prng *prng, const struct model_schema *schema, uint32_t fields,
    struct model_query *query_out);
void query_print(const struct model_query *query, const struct model_schema *schema,
    const char *index, struct buffer *out);

#endif

#ifndef CLI_CLIENT_PROMPT_HELP_H
#define CLI_CLIENT_PROMPT_HELP_H

#include "base/array.h"
#include "base/buffer.h"

/* What `duramen cli` knows of commands, for `help` and Tab. Pure. */

/* Zero-initialised is empty. */
struct catalog {
    ARRAY(struct catalog_entry) entries;
};

/* Fills it from a node's reply to COMMAND DOCS; if that is not valid, from this program's own table. Of the node's
 * texts only printable ASCII is kept. */
void catalog_fill(struct catalog *catalog, struct bytes docs);
void catalog_deinit(struct catalog *catalog);
/* As editor_complete. */
void catalog_complete(
    const struct catalog *catalog, struct bytes before, struct bytes word, struct buffer *out);
/* Appends the help for the words after `help`: none, a command, a subcommand, or @group. False: it is unknown. */
bool catalog_help(
    const struct catalog *catalog, const struct bytes *words, size_t count, struct buffer *out);

#endif

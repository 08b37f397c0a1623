#ifndef CLI_CLIENT_PROMPT_EDITOR_H
#define CLI_CLIENT_PROMPT_EDITOR_H

#include "base/buffer.h"

/* Lines from the terminal of standard input, with editing, history and Tab. The one source that sees libedit.
 *
 * The terminal is changed only while editor_read() runs, and is put back before a signal ends or stops the process. */

/* Appends the words that may replace `word`, the unfinished one after `before`, each with a line end. */
typedef void (*editor_complete)(
    void *ctx, struct bytes before, struct bytes word, struct buffer *out);

struct editor;

/* `history_path`: NULL for none. A file that cannot be used is reported once. NULL: no memory. */
struct editor *editor_open(const char *history_path, editor_complete complete, void *ctx);
void editor_close(struct editor *editor);
/* False: Ctrl-D, or the terminal is gone. Ctrl-C gives an empty line. The line is valid until the next call. */
bool editor_read(struct editor *editor, const char *prompt, struct bytes *line_out);
/* Adds the line to the history; with `stored` also to the history file. */
void editor_remember(struct editor *editor, struct bytes line, bool stored);

#endif

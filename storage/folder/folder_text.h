#ifndef STORAGE_FOLDER_FOLDER_TEXT_H
#define STORAGE_FOLDER_FOLDER_TEXT_H

#include "base/buffer.h"
#include "storage/folder/folder.h"

/* The formats of the text files in a data directory (docs/formats/folder.md). Pure. The identity file is in
 * folder.h. */

/* one block: it can be written in place when the disk is full */
enum { INCARNATION_MAX = 4096 };

/* Returns the size. */
size_t incarnation_encode(char at[INCARNATION_MAX], const struct start_history *history);
/* ERR_CORRUPT, or ERR_MISMATCH: the text is undamaged, but of a newer version. */
enum err incarnation_decode(struct bytes text, struct start_history *history_out) MUST_CHECK;

/* Fills an empty buffer with the lines of the note in their frame. */
void note_encode(struct buffer *text, struct bytes lines);
/* Errors as above. The lines borrow from the text. */
enum err note_decode(struct bytes text, struct bytes *lines_out) MUST_CHECK;

#endif

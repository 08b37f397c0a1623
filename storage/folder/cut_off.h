#ifndef STORAGE_FOLDER_CUT_OFF_H
#define STORAGE_FOLDER_CUT_OFF_H

/* Cleanup after an interrupted restore. A restore works in a temporary directory, which it locks with flock(). That is
 * beside the target or, if the target exists, inside it. From there the restore moves db/, wal/ and finally the
 * identity file. An interrupted restore leaves the temporary directory behind. */

#define CUT_OFF_TEMPLATE "restore-XXXXXX" /* the directory's name, for mkdtemp() */

/* Returns whether `name` is such a temporary directory, with the prefix `front`, that no restore has locked.
 * *moving_out: it still has the identity file, so data beside it without an identity was moved out of it. */
bool cut_off_is_one(int folder_fd, const char *name, const char *front, bool *moving_out);
/* Removes all such directories, and with `moved` also what was moved out of them. What cannot be removed stays. */
void cut_off_remove(int folder_fd, const char *front, bool moved);
/* Removes the directory `name`, and its subdirectories down to this depth. */
void cut_off_remove_folder(int parent_fd, const char *name, int depth);

#endif

#ifndef STORAGE_FOLDER_IN_PLACE_H
#define STORAGE_FOLDER_IN_PLACE_H

/* A node survives a full disk because it overwrites blocks that it already has. Btrfs needs new blocks for that, unless
 * the file has the attribute NOCOW. Only an empty file can get it, and a new file inherits it from its directory. */

/* Returns whether a hole that is punched into the file frees blocks at once. Btrfs frees only whole extents, later. */
bool in_place_frees_holes(int fd);
/* On btrfs, gives the directory that attribute. Does nothing on other file systems. */
void in_place_mark(int folder_fd);
/* Btrfs never overwrites a tiny file in place, whatever its attributes are, and needs a free block for a moment. So a
 * data directory there has a file that holds some. These release its blocks, and take them again. */
#define IN_PLACE_SPARE "spare-blocks"
void in_place_release_spare(int folder_fd);
void in_place_take_spare(int folder_fd);
/* Marks a locked data directory with its wal/ and db/, and replaces the files there that lack the attribute by copies.
 * Logs a warning if a full disk can still stop the node. A crash leaves each file or its complete copy. */
void in_place_prepare(int folder_fd, const char *path);

#endif

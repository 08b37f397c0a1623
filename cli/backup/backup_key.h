#ifndef CLI_BACKUP_BACKUP_KEY_H
#define CLI_BACKUP_BACKUP_KEY_H

#include "storage/archive/encryption.h"

/* The key file of encrypted backups, for the commands that write and read them. */

/* The row for a table of struct operator_input. */
#define BACKUP_KEY_OPTION(what)                                                                    \
    {"key-file", "FILE", OPTION_TEXT, INPUT(key_file), "", what "; also DURAMEN_BACKUP_KEY_FILE",  \
        .variable = "DURAMEN_BACKUP_KEY_FILE"}

/* Reads the key into `room`, and returns that; NULL if `path` is NULL. Exits if the file has no key. */
const struct encryption_key *backup_key_read(const char *path, struct encryption_key *room);
/* Writes a new key file, durably, and never over another. False: an error was printed. */
bool backup_key_make(const char *path);

#endif

#ifndef SERVER_SECURITY_SECRET_FILE_H
#define SERVER_SECURITY_SECRET_FILE_H

#include "cluster/net/secrets.h"

/* The file with the secrets of a cluster, for nodes and for `duramen secret`. It blocks. After a failure `why` has
 * words that follow the file's name. */

enum { SECRET_WHY_SIZE = 200 };

/* Others must not be able to read it. After a failure *out is of no use. */
bool secret_file_read(const char *path, struct secrets *out, char why[SECRET_WHY_SIZE]) MUST_CHECK;
/* Durably, and as a whole or not at all. A new file has mode 0600. One that is there is replaced only if that is
 * wanted; it keeps owner and mode as far as this user can, and a link to it stays one. */
bool secret_file_write(const char *path, const struct secrets *secrets, bool replace,
    char why[SECRET_WHY_SIZE]) MUST_CHECK;
/* As far as can be told without trying, this process can replace it, and is meant to. */
bool secret_file_is_writable(const char *path);
/* Then it can be read only once: a second time it is empty, or waits for a writer. */
bool secret_file_is_pipe(const char *path);

#endif

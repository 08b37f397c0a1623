#ifndef SERVER_CONFIG_PATHS_H
#define SERVER_CONFIG_PATHS_H

#include "server/config/config.h"

/* Paths as people give them: none is silently another file or folder than the one they mean. */

/* What is there under that name is meant. Else nothing shall be made under one that nobody types on purpose:
 * ERR_INVALID after complaining. */
enum err path_check(const char *place, const char *name, const char *path) MUST_CHECK;
/* Decides what a path among the settings names. What releases up to 0.2 have made of `data = /d   # remark` is the
 * folder "/d   # remark", and stays it. ERR_INVALID after complaining. */
enum err path_settle(struct config *config, int index) MUST_CHECK;

#endif

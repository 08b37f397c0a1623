#ifndef SERVER_CONFIG_PATHS_H
#define SERVER_CONFIG_PATHS_H

#include "server/config/config.h"

/* Checks the paths in settings, so that none silently names another file or directory than the intended one. */

/* Accepts any path that exists. A new path must not look like a typing mistake: ERR_INVALID, after printing an
 * error. */
enum err path_check(const char *place, const char *name, const char *path) MUST_CHECK;
/* Decides which path a setting names. Releases up to 0.2 read `data = /d   # remark` as the directory "/d   # remark",
 * which stays in use if it exists. ERR_INVALID, after printing an error. */
enum err path_settle(struct config *config, int index) MUST_CHECK;

#endif

#ifndef CLI_BACKUP_TIME_TEXT_H
#define CLI_BACKUP_TIME_TEXT_H

#include "cli/common/cli.h"

/* Times in milliseconds since 1970, as people write them. */

/* Returns RFC 3339, with milliseconds. */
struct figure time_text(int64_t time_ms);
/* Takes RFC 3339, also without seconds or with the zone UTC, and "10min ago". A time without a zone is refused. */
bool time_parse(const char *text, int64_t *time_ms_out);

#endif

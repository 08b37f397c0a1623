#ifndef SERVER_HTTP_NEWS_H
#define SERVER_HTTP_NEWS_H

#include "server/http/changes.h"

/* Chooses the next event for each reader of a report that is rendered again and again. A reader first gets the whole
 * report (event `status`), and then what has changed (event `change`, server/http/changes.h). Only the newest change is
 * kept, so a reader that has missed one gets the whole report again. Pure. */

/* Zero-initialised is valid: there is no report yet. */
struct news {
    struct changes changes;
    uint64_t serial; /* of the newest report, from 1 */
    struct buffer report;
    struct buffer change; /* since the report before; empty: every reader needs the whole report */
};

/* Frees the memory. */
void news_deinit(struct news *news);

/* Makes `report`, a JSON object without line breaks, the newest one. Takes its memory. */
void news_tell(struct news *news, struct buffer report);

/* Returns the name of a reader's next event, or NULL if the reader is up to date. *seen is the serial of the last
 * report that the reader got, 0 at first; the call advances it. *data_out is valid until news_tell(). */
const char *news_next(const struct news *news, uint64_t *seen, struct bytes *data_out);

#endif

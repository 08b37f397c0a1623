#ifndef SERVER_OBSERVE_REPORT_TIMELINE_H
#define SERVER_OBSERVE_REPORT_TIMELINE_H

#include "server/core/server.h"
#include "server/observe/timeline.h"

/* /history: gives this node's view of the cluster to server/observe/timeline.h. */

/* Once a second. */
void report_note_timeline(struct server *server);
enum err report_timeline(struct server *server, int64_t since_ms, struct buffer *out) MUST_CHECK;

#endif

#ifndef SERVER_OBSERVE_IGNORED_H
#define SERVER_OBSERVE_IGNORED_H

#include "cluster/node/placement/survey.h"
#include "server/core/server.h"
#include "server/observe/diagnosis.h"

/* Names each setting that is not in force, or that must be equal on all members and is not. */

/* Call once a second. Logs new differences, and returns what the other members need to know. */
struct node_settings ignored_check(struct server *server);
/* Adds a note for each such setting of any member. */
void ignored_add_notes(const struct server *server, const struct survey_member *members,
    uint32_t count, struct verdict *verdict);

#endif

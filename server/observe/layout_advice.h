#ifndef SERVER_OBSERVE_LAYOUT_ADVICE_H
#define SERVER_OBSERVE_LAYOUT_ADVICE_H

#include "cluster/node/placement/survey.h"
#include "server/core/server.h"
#include "server/observe/diagnosis.h"

/* Tells the operator when a bucket should be spread or gathered. Only the operator spreads a bucket. */

/* Once a second: puts this node's largest gathered bucket into its load. */
void layout_measure(struct server *server, struct node_load *load);
/* Adds up to five notes. */
void layout_add_notes(const struct server *server, const struct survey_member *members,
    uint32_t count, struct verdict *verdict);
/* Logs a warning when the cluster has grown by a member that its gathered buckets cannot use. */
void layout_log_advice(struct server *server, const struct survey_member *members, uint32_t count);

#endif

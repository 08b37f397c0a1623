#ifndef MODULES_CHANGEFEED_CHANGES_H
#define MODULES_CHANGEFEED_CHANGES_H

#include "cluster/node/rpc/request.h"
#include "exec/call/host.h"
#include "modules/changefeed/change.h"

/* The changes of one range, read at a replica: its committed entries, without what is hidden from clients. */

/* Writes the reply to a request into an empty buffer. It has about so many bytes of changes, and at least one change if
 * any is available. */
enum { CHANGES_REPLY_BYTES = 256 << 10 };
struct changes_reply changes_collect(struct op_host *host, uint16_t range,
    const struct changes_request *request, struct buffer *out);
/* Adds or renews the marks of a request, at the leader. Returns whether all are committed. */
bool changes_mark(struct node *node, uint16_t range, struct bytes marks);
/* As op_execute(), for FORWARD_CHANGES. */
bool changes_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution);
/* As module.flushing(). A range that has no keys logs the flush too, so that a changefeed can wait for all ranges. */
bool changes_note_flush(struct op_host *host, uint16_t range, uint16_t bucket);

#endif

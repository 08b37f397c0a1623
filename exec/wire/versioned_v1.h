#ifndef EXEC_WIRE_VERSIONED_V1_H
#define EXEC_WIRE_VERSIONED_V1_H

#include "exec/wire/versioned.h"
#include "exec/wire/wire.h"

/* The first format of versioned requests and replies. Nodes speak it (FORWARD_KEY) below LEVEL_VERSIONED, and
 * DURAMEN.ONCE stores its replies in it. Pure.
 *
 *   request  u8 method, u16 bucket, key, u8 conditions given, if-match, if-none-match, u64 ttl-ms, client,
 *            u64 sequence, u64 fence, value
 *   reply    u16 number, u64 version, word, text, value; if it is unchanged, u64 size, unless that is 0 */

void versioned_v1_put_request(
    struct buffer *out, uint16_t bucket, const struct versioned_request *request);
/* Returns the bucket. */
uint16_t versioned_v1_get_request(
    struct codec_reader *reader, struct versioned_request *request_out);
void versioned_v1_put_answer(struct buffer *out, const struct versioned_answer *answer);
/* Borrows from the input. A malformed reply becomes ANSWER_DAMAGED. */
struct versioned_answer versioned_v1_get_answer(struct bytes written);

#endif

#ifndef CLUSTER_MAP_USER_RECORD_H
#define CLUSTER_MAP_USER_RECORD_H

#include "base/buffer.h"

/* What range 0 stores of a user, under "user/" and its name:
 *
 *   u8 1 | u8 1 if it takes the node's password, else 0 | u64 born | the rules, as ACL LIST shows them */

struct user_record {
    uint64_t born; /* the version of the users at which it was made */
    bool takes_node_password;
    struct bytes rules;
};
/* Appends; a failure is remembered by the buffer. */
void user_record_encode(const struct user_record *record, struct buffer *out);
/* The result borrows. False: it is no record that this program knows. */
bool user_record_decode(struct bytes bytes, struct user_record *record_out);

#endif

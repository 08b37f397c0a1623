#ifndef MODULES_ACL_USER_RECORD_H
#define MODULES_ACL_USER_RECORD_H

#include "base/buffer.h"

/* What range 0 stores of a user, under "user/" and its name:
 *
 *   u8 format | u8 1 if it takes the node's password, else 0 | u64 born | in format 2: u64 id | the rules
 *
 * The rules are as ACL LIST shows them. A user without an id has format 1. */

struct user_record {
    uint64_t born; /* the version of the users at which it was made */
    uint64_t id; /* differs between users of one name; unlike `born`, a restore keeps it. 0: none */
    bool takes_node_password;
    struct bytes rules;
};
/* Appends the record. Out of memory sets out->failed. */
void user_record_encode(const struct user_record *record, struct buffer *out);
/* The result borrows from `bytes`. False: this program cannot decode the record. */
bool user_record_decode(struct bytes bytes, struct user_record *record_out);

#endif

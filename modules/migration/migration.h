#ifndef MODULES_MIGRATION_MIGRATION_H
#define MODULES_MIGRATION_MIGRATION_H

#include "exec/call/call.h"
#include "exec/call/module.h"
#include "modules/migration/record.h"

/* The nodes' side of `duramen import` and `duramen follow`: the subcommands of MIGRATION. */

/* MIGRATION APPLY stamp record [bucket count argument...]...
 *
 * If the stored record has this stamp, stores the new one and runs the commands, all or nothing. If the new one is
 * stored already, replies OK. Else replies FENCED. */
void migration_run_apply(struct call *call);
/* Returns the row with which MIGRATION APPLY runs a command of a replication stream; NULL: it does not run it. */
const struct command *migration_resolve(uint32_t argc, const struct bytes *argv);
/* Returns whether the error of a command on a search index only says that there is nothing to do: the change was made
 * before, or its index was dropped or left out. */
bool migration_is_in_effect(struct bytes command, struct bytes error);

/* MIGRATION PIECE key token number piece [expires-ms]
 *
 * Adds a piece of rdb_read_file() to the hidden collection that the token names. The last piece comes with the expiry,
 * and makes the collection the key's value. A repeated piece does nothing. */
void migration_run_piece(struct call *call);

/* Writes a record of MIGRATION_BUCKET and frees its buffer. False: an error reply was written. */
bool migration_put(
    struct call *call, uint16_t range, struct bytes key, struct buffer *record, int64_t expires_ms);

extern struct module migration_module;

#endif

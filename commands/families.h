#ifndef COMMANDS_FAMILIES_H
#define COMMANDS_FAMILIES_H

#include "exec/call/call.h"

/* The families of commands, a file each: docs/ADDING-A-COMMAND.md. */

extern const struct command commands_bitmap[];
extern const struct command commands_bloom[];
extern const struct command commands_bucket[];
extern const struct command commands_collection_scan[];
extern const struct command commands_database[];
extern const struct command commands_migration[];
extern const struct command commands_dump[];
extern const struct command commands_expire[];
extern const struct command commands_field_expiry[];
extern const struct command commands_geo[];
extern const struct command commands_hash[];
extern const struct command commands_hyperloglog[];
extern const struct command commands_increx[];
extern const struct command commands_job[];
extern const struct command commands_json_read[];
extern const struct command commands_json_write[];
extern const struct command commands_key[];
extern const struct command commands_keyspace[];
extern const struct command commands_lcs[];
extern const struct command commands_list[];
extern const struct command commands_own[];
extern const struct command commands_pubsub[];
extern const struct command commands_set[];
extern const struct command commands_sort[];
extern const struct command commands_script[];
extern const struct command commands_function[];
extern const struct command commands_stream[];
extern const struct command commands_stream_group[];
extern const struct command commands_stream_info[];
extern const struct command commands_stream_pending[];
extern const struct command commands_stream_read[];
extern const struct command commands_stream_write[];
extern const struct command commands_string[];
extern const struct command commands_versioned[];
extern const struct command commands_zset[];
extern const struct command commands_zset_combine[];
extern const struct command commands_zset_range[];

extern struct module hyperloglog_module;

/* Adds these to the command table, with the transaction and exactly-once commands. A second call does nothing. */
void commands_register(void);
/* Fills the table of modules; commands_register() calls this. */
void modules_register(void);

#endif

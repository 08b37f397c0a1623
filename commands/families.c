#include "commands/families.h"

#include "exec/dispatch/once.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/users.h"
#include "modules/directory/own.h"
#include "modules/leaderless/leaderless.h"

void commands_register(void)
{
    static const struct command *const families[] = {commands_string, commands_key,
        commands_keyspace, commands_expire, commands_transaction, commands_once, commands_own,
        commands_bitmap, commands_hyperloglog, commands_lcs, commands_dump, commands_bucket,
        commands_hash, commands_field_expiry, commands_collection_scan, commands_list, commands_set,
        commands_job, commands_script, commands_function, commands_versioned, commands_zset,
        commands_zset_range, commands_zset_combine, commands_stream, commands_stream_write,
        commands_stream_read, commands_stream_group, commands_stream_pending, commands_stream_info,
        commands_geo, commands_pubsub, commands_sort};
    modules_register();
    if (command_find(bytes_of_text(families[0]->name)) != NULL) return;
    mode_register(&mode_directory);
    mode_register(&mode_quorum);
    mode_register(&mode_gossip);
    for (size_t i = 0; i < sizeof families / sizeof *families; i++) {
        command_table_add(families[i]);
    }
    users_index_commands();
}

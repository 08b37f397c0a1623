#include "commands/families.h"

#include "exec/dispatch/once.h"
#include "exec/dispatch/transaction.h"
#include "modules/acl/users.h"
#include "modules/directory/own.h"
#include "modules/leaderless/leaderless.h"
#include "modules/search/search.h"

void commands_register(void)
{
    static const struct {
        const struct command *rows;
        const char *group;
    } families[] = {{commands_string, "string"}, {commands_key, "generic"},
        {commands_keyspace, "generic"}, {commands_expire, "generic"},
        {commands_transaction, "transactions"}, {commands_once, "generic"},
        {commands_own, "generic"}, {commands_bitmap, "bitmap"},
        {commands_hyperloglog, "hyperloglog"}, {commands_lcs, "string"}, {commands_dump, "generic"},
        {commands_bucket, "server"}, {commands_hash, "hash"}, {commands_field_expiry, "hash"},
        {commands_collection_scan, NULL}, {commands_list, "list"}, {commands_set, "set"},
        {commands_job, "generic"}, {commands_script, "scripting"}, {commands_function, "scripting"},
        {commands_versioned, "string"}, {commands_zset, "sorted-set"},
        {commands_zset_range, "sorted-set"}, {commands_zset_combine, "sorted-set"},
        {commands_stream, "stream"}, {commands_stream_write, "stream"},
        {commands_stream_read, "stream"}, {commands_stream_group, "stream"},
        {commands_stream_pending, "stream"}, {commands_stream_info, "stream"},
        {commands_geo, "geo"}, {commands_pubsub, "pubsub"}, {commands_sort, "generic"},
        {commands_database, "generic"}, {commands_migration, "server"}, {commands_increx, "string"},
        {commands_json_read, "json"}, {commands_json_write, "json"}, {commands_bloom, "bloom"},
        {commands_search, "search"}};
    modules_register();
    if (command_find(bytes_of_text(families[0].rows->name)) != NULL) return;
    mode_register(&mode_directory);
    mode_register(&mode_quorum);
    mode_register(&mode_gossip);
    for (size_t i = 0; i < sizeof families / sizeof *families; i++) {
        command_table_add(families[i].rows, families[i].group);
    }
    users_index_commands();
}

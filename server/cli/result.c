#include "server/cli/result.h"

#include <stdarg.h>

#include "cluster/codec/json_quote.h"
#include "server/cli/cli.h"
#include "storage/archive/backup.h"

json_t *result_text(const char *text)
{
    if (text == NULL) return json_null();
    struct buffer quoted = {0};
    json_t *string = json_quote(&quoted, bytes_of_text(text)) == OK
        ? json_loadb((const char *)quoted.at, quoted.size, JSON_DECODE_ANY, NULL)
        : NULL;
    buffer_deinit(&quoted);
    return string;
}

int result_print(json_t *value)
{
    if (value == NULL) {
        cli_fail("no_memory", "the command is done, but there is no memory to print its result");
        return CLI_FAILED;
    }
    FILE *out = output_results();
    /* main() tells of a failed write */
    (void)json_dumpf(value, out, JSON_COMPACT);
    fputc('\n', out);
    json_decref(value);
    return CLI_DONE;
}

int result_done(const char *format, ...)
{
    char sentence[1024];
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(sentence, sizeof sentence, format, arguments);
    va_end(arguments);
    if (output_json()) return result_print(json_pack("{so}", "done", result_text(sentence)));
    puts(sentence);
    return CLI_DONE;
}

json_t *result_backup(const char *place, const struct backup_info *info, const char *what)
{
    return json_pack("{ss so s{ss so sI sI sI sI sI sI sI sI}}", "result", what, "place",
        result_text(place), "backup", "cluster_id", info->cluster_id, "node",
        result_text(info->name), "time_ms", (json_int_t)info->time_ms, "ranges",
        (json_int_t)info->ranges, "nodes", (json_int_t)info->nodes, "entries",
        (json_int_t)info->entries, "lsn", (json_int_t)info->end_lsn, "bytes",
        (json_int_t)info->bytes, "users", (json_int_t)info->users, "keys", (json_int_t)info->keys);
}

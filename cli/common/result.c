#include "cli/common/result.h"

#include "base/escape.h"
#include "base/text.h"
#include "cli/common/cli.h"
#include "storage/archive/backup.h"

json_t *result_text(const char *text)
{
    if (text == NULL) return json_null();
    struct buffer quoted = {0};
    escape_quoted(&quoted, bytes_of_text(text));
    json_t *string = !quoted.failed
        ? json_loadb((const char *)quoted.at, quoted.size, JSON_DECODE_ANY, NULL)
        : NULL;
    buffer_deinit(&quoted);
    return string;
}

/* Jansson leaves DEL and C1 control characters as they are. It hands over whole characters, and only strings have any
 * beyond ASCII. */
static int write_part(const char *at, size_t size, void *out)
{
    char part[256];
    for (size_t start = 0, end = 0; start < size; start = end) {
        bool ascii = (uint8_t)at[start] <= '~';
        while (end < size && ((uint8_t)at[end] <= '~') == ascii)
            end++;
        struct bytes run = bytes_of(at + start, end - start);
        if (ascii) fwrite(run.at, 1, run.size, out);
        while (!ascii && run.size > 0)
            fwrite(part, 1, escape_json(&run, part, sizeof part), out);
    }
    return 0;
}

void result_dump(const json_t *value, int digits, FILE *out)
{
    (void)json_dump_callback(
        value, write_part, out, JSON_COMPACT | JSON_REAL_PRECISION((size_t)digits));
    fputc('\n', out);
}

int result_print(json_t *value)
{
    if (value == NULL) {
        return cli_fail(
            "no_memory", "the command is done, but there is no memory to print its result");
    }
    result_dump(value, 0, output_results()); /* main() tells of a failed write */
    json_decref(value);
    return CLI_DONE;
}

int result_done(const char *format, ...)
{
    char sentence[1024];
    TEXT_FORMAT(sentence, sizeof sentence, format);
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

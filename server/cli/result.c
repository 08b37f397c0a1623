#include "server/cli/result.h"

#include <stdarg.h>

#include "cluster/codec/json_quote.h"
#include "server/cli/cli.h"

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

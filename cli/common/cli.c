#define _GNU_SOURCE
#include "cli/common/cli.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/io.h"

/* Complaints, sizes and progress, as all subcommands show them. */

bool cli_complain(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    output_vcomplain(NULL, NULL, format, arguments);
    va_end(arguments);
    return false;
}

int cli_error(int exit_code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    output_vcomplain(NULL, NULL, format, arguments);
    va_end(arguments);
    return exit_code;
}

int cli_fail(const char *code, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    output_vcomplain(NULL, code, format, arguments);
    va_end(arguments);
    return CLI_FAILED;
}

struct figure cli_bytes(double bytes)
{
    static const char *const units[] = {"B", "KiB", "MiB", "GiB", "TiB", "PiB"};
    struct figure figure;
    size_t unit = 0;
    while (bytes >= 1024 && unit + 1 < sizeof units / sizeof *units) {
        bytes /= 1024;
        unit++;
    }
    snprintf(figure.text, sizeof figure.text, unit == 0 || bytes >= 100 ? "%.0f %s" : "%.1f %s",
        bytes, units[unit]);
    return figure;
}

double cli_now_s(void)
{
    return (double)clock_now_ns() / 1e9;
}

int64_t cli_wall_ms(void)
{
    struct clock clock = clock_real();
    return clock.wall_ms(clock.ctx);
}

bool cli_progress_due(double *shown_s)
{
    bool due = cli_now_s() - *shown_s >= 0.1;
    if (due) *shown_s = cli_now_s();
    return due;
}

void cli_bar(double part, double bytes, double seconds, double left)
{
    enum { WIDTH = 24 };
    char bar[WIDTH + 1];
    memset(bar, '-', WIDTH);
    memset(bar, '#', (size_t)(part * WIDTH));
    bar[WIDTH] = '\0';
    fprintf(stderr, "\r[%s] %3.0f%% %s %s/s", bar, 100 * part, cli_bytes(bytes).text,
        cli_bytes(seconds > 0 ? bytes / seconds : 0).text);
    if (left >= 0) fprintf(stderr, " ETA %.0fs", left);
    fputs("\033[K", stderr);
}

const char *cli_temporary_folder(void)
{
    const char *folder = secure_getenv("TMPDIR");
    if (folder != NULL && folder[0] != '\0') return folder;
    return access("/var/tmp", W_OK) == 0 ? "/var/tmp" : "/tmp";
}

void cli_shell_quote(struct buffer *out, struct bytes word)
{
    const char *quote = "";
    for (size_t i = 0; i < word.size; i++) {
        if (strchr(" \t\n!\"#$&'()*;<>?[\\]^`{|}~", word.at[i]) != NULL) quote = "'";
    }
    buffer_puts(out, quote);
    for (size_t i = 0; i < word.size; i++)
        buffer_printf(out, word.at[i] == '\'' ? "'\\%c'" : "%c", word.at[i]);
    buffer_puts(out, quote);
}

#define _GNU_SOURCE
#include "cli/backup/time_text.h"

#include <time.h>

#include "base/text.h"

struct figure time_text(int64_t time_ms)
{
    struct figure figure = {"?"};
    struct tm parts;
    time_t seconds = time_ms / 1000;
    if (gmtime_r(&seconds, &parts) != NULL)
        strftime(figure.text, sizeof figure.text, "%Y-%m-%dT%H:%M:%S", &parts);
    text_append(figure.text, sizeof figure.text, ".%03dZ", (int)(time_ms % 1000));
    return figure;
}

/* Takes "90s ago", "10 minutes ago" and "1h30m ago". */
static bool parse_ago(const char *rest, int64_t *time_ms_out)
{
    static const struct {
        const char *words;
        int64_t ms;
    } units[] = {{"ms", 1}, {"s|sec|secs|second|seconds", 1000},
        {"m|min|mins|minute|minutes", 60000}, {"h|hour|hours", 3600000}, {"d|day|days", 86400000},
        {NULL, 0}};
    *time_ms_out = cli_wall_ms();
    do {
        char digits[10], word[10];
        uint64_t count;
        int size = 0, i = 0;
        if (sscanf(rest, "%9[0-9] %9[a-z] %n", digits, word, &size) != 2 ||
            !bytes_decimal(bytes_of_text(digits), UINT32_MAX, &count))
            return false;
        while (units[i].words != NULL && option_word(units[i].words, word) < 0)
            i++;
        *time_ms_out -= (int64_t)count * units[i].ms;
        if (units[i].words == NULL || *time_ms_out < 0) return false;
        rest += size;
    } while (strcmp(rest, "ago") != 0);
    return true;
}

bool time_parse(const char *text, int64_t *time_ms_out)
{
    struct tm parts = {0}, zone = {0};
    int millis = 0;
    const char *rest = strptime(text, "%Y-%m-%d", &parts);
    if (rest == NULL) return parse_ago(text, time_ms_out);
    if (strspn(rest, "Tt ") != 1 || (rest = strptime(rest + 1, "%H:%M", &parts)) == NULL)
        return false;
    bool has_seconds = *rest == ':';
    if (has_seconds && (rest = strptime(rest, ":%S", &parts)) == NULL) return false;
    if (has_seconds && (*rest == '.' || *rest == ',')) {
        for (int unit = 100; *++rest >= '0' && *rest <= '9'; unit /= 10)
            millis += (*rest - '0') * unit;
    }
    rest += strspn(rest, " ");
    rest = strcasecmp(rest, "z") == 0 || strcasecmp(rest, "UTC") == 0 ? ""
                                                                      : strptime(rest, "%z", &zone);
    int month = parts.tm_mon;
    *time_ms_out = (timegm(&parts) - zone.tm_gmtoff) * 1000 + millis;
    return rest != NULL && *rest == '\0' && parts.tm_mon == month && *time_ms_out >= 0;
}

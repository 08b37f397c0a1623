#define _GNU_SOURCE
#include "base/logger.h"

#include <pthread.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/escape.h"

enum { PLACES = 64, PER_SECOND = 10 };
/* JSON at most doubles details that are escaped already, so a line is never cut, and a pipe takes it in one piece. */
enum { LINE_MAX_BYTES = 4096, MESSAGE_MAX = 640, DETAILS_MAX = 1536, FORMAT_MAX = 512 };

static atomic_int least_level = LOG_INFO;
static atomic_bool as_json;
static atomic_bool journal;
static const char *_Atomic unannounced;

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct place {
    const char *message;
    time_t second;
    unsigned count;
} places[PLACES];

static const char *const level_names[] = {"debug", "info", "warn", "error"};
static const int journal_priority[] = {7, 6, 4, 3};

void logger_setup(enum log_level least, bool json)
{
    atomic_store(&least_level, (int)least);
    atomic_store(&as_json, json);
    const char *stream = getenv("JOURNAL_STREAM");
    unsigned long device = 0, inode = 0;
    struct stat status;
    journal = stream != NULL && sscanf(stream, "%lu:%lu", &device, &inode) == 2 &&
        fstat(STDERR_FILENO, &status) == 0 && status.st_dev == device && status.st_ino == inode;
}

void logger_announce(const char *version)
{
    atomic_store(&unannounced, version);
}

/* true if this message was written more than PER_SECOND times in this second */
static bool too_often(const char *message, time_t second)
{
    struct place *place = &places[((uintptr_t)message >> 3) % PLACES];
    pthread_mutex_lock(&lock);
    if (place->message != message || place->second != second) {
        place->message = message;
        place->second = second;
        place->count = 0;
    }
    bool often = ++place->count > PER_SECOND;
    pthread_mutex_unlock(&lock);
    return often;
}

/* Returns `target`, with as much of the text as fits, escaped. */
static const char *escaped(char *target, size_t capacity, struct bytes text)
{
    target[escape_json(&text, target, capacity - 1)] = '\0';
    return target;
}

/* The details of a line as printf makes them, and what they were made from. */
struct details {
    const char *format;
    va_list arguments;
    char text[DETAILS_MAX];
};

/* Where the output of the format's bytes before `place` ends. Formatting that prefix again finds this without knowing
 * the types of the arguments. */
static size_t offset_of(struct details *details, const char *place)
{
    char prefix[FORMAT_MAX];
    va_list arguments;
    snprintf(prefix, sizeof prefix, "%.*s", (int)(place - details->format), details->format);
    va_copy(arguments, details->arguments);
#pragma GCC diagnostic push
#pragma GCC diagnostic ignored "-Wformat-nonliteral"
    int size = vsnprintf(NULL, 0, prefix, arguments);
#pragma GCC diagnostic pop
    va_end(arguments);
    return size < 0 ? 0 : strnlen(details->text, (size_t)size);
}

/* What the format's bytes from `start` to `end` have become. */
static struct bytes output_of(struct details *details, const char *start, const char *end)
{
    size_t from = offset_of(details, start), to = offset_of(details, end);
    return bytes_of(details->text + from, to > from ? to - from : 0);
}

static const char *field_end(const char *field)
{
    for (bool quoted = false; *field != '\0' && (quoted || *field != ' '); field++)
        quoted ^= *field == '"';
    return field;
}

/* The format says where each field begins and ends, so nothing in an argument can end a value or add a field. Text
 * without a key is escaped, but not quoted. */
static void write_fields(struct details *details, char target[DETAILS_MAX])
{
    enum { MARKS = sizeof " \"\"" };
    size_t used = 0;
    for (const char *field = details->format, *end; *field != '\0'; field = end + (*end == ' ')) {
        end = field_end(field);
        const char *equals = memchr(field, '=', (size_t)(end - field));
        const char *start = equals != NULL ? equals + 1 : field;
        bool has_quotes = end - start >= 2 && *start == '"';
        struct bytes key = output_of(details, field, start);
        struct bytes value = output_of(details, start + has_quotes, end - has_quotes);
        if (key.size + value.size == 0) continue;
        if (used + key.size + MARKS + ESCAPE_JSON_MAX > DETAILS_MAX) break;
        bool quotes = equals != NULL && (has_quotes || escape_needs_quotes(value));
        if (used > 0) target[used++] = ' ';
        used += escape_json(&key, target + used, DETAILS_MAX - MARKS + 1 - used);
        if (quotes) target[used++] = '"';
        used += escape_json(&value, target + used, DETAILS_MAX - sizeof "\"" - used);
        if (quotes) target[used++] = '"';
    }
    target[used] = '\0';
}

void logger_line(enum log_level level, bool always, const char *message, const char *format, ...)
{
    if (!always && (int)level < atomic_load_explicit(&least_level, memory_order_relaxed)) return;
    const char *version = atomic_exchange(&unannounced, NULL);
    if (version != NULL)
        log_info("Duramen is starting", "version=%s pid=%ld", version, (long)getpid());
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    if (!always && too_often(message, now.tv_sec)) return;

    bool json = atomic_load(&as_json);
    struct details details = {.format = format};
    char fields[DETAILS_MAX], as_string[2 * DETAILS_MAX + ESCAPE_JSON_MAX], sentence[MESSAGE_MAX];
    va_start(details.arguments, format);
    va_list arguments;
    va_copy(arguments, details.arguments);
    vsnprintf(details.text, sizeof details.text, format, arguments);
    va_end(arguments);
    write_fields(&details, fields);
    va_end(details.arguments);

    struct tm tm;
    gmtime_r(&now.tv_sec, &tm);
    char stamp[32];
    strftime(stamp, sizeof stamp, "%Y-%m-%dT%H:%M:%S", &tm);
    char line[LINE_MAX_BYTES];
    int used = journal ? snprintf(line, sizeof line, "<%d>", journal_priority[level]) : 0;
    int more = snprintf(line + used, sizeof line - (size_t)used,
        json ? "{\"time\":\"%s.%03ldZ\",\"level\":\"%s\",\"msg\":\"%s\",\"details\":\"%s\"}\n"
             : "time=%s.%03ldZ level=%s msg=\"%s\" %s\n",
        stamp, now.tv_nsec / 1000000, level_names[level],
        escaped(sentence, sizeof sentence, bytes_of_text(message)),
        json ? escaped(as_string, sizeof as_string, bytes_of_text(fields)) : fields);
    size_t size = (size_t)(used + more);
    /* nothing can be done about a stderr that does not take the line */
    ssize_t ignored = write(STDERR_FILENO, line, size);
    (void)ignored;
}

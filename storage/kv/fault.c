#define _GNU_SOURCE
#include "storage/kv/fault.h"

#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <unistd.h>

#include "base/bytes.h"

/* Signal handlers and what a thread is guarded by belong to the process, so this is one of the few places with
 * variables of its own.
 *
 * Why any fault inside a section counts, and not only one in the map: a damaged page has offsets of up to 64 KiB and
 * lengths of up to 4 GiB, which lead out of the map as well as to its missing pages. */

enum { EXIT_DAMAGED = 3, SIGNALS = 2 };

static const int signals[SIGNALS] = {SIGSEGV, SIGBUS};
static struct sigaction before[SIGNALS];
static pthread_once_t once = PTHREAD_ONCE_INIT;
_Thread_local struct fault_guard *fault_innermost;

/* ---- what the handler may call: nothing that allocates or locks */

static void put(char **at, const char *end, const char *text)
{
    while (*text != '\0' && *at < end)
        *(*at)++ = *text++;
}

static void put_number(char **at, const char *end, uint64_t number)
{
    char digits[21] = "";
    put(at, end, decimal_before(digits + 20, number));
}

static uint64_t hex(const char **at)
{
    uint64_t number = 0;
    for (int digit; (digit = bytes_hex_digit((uint8_t)(**at))) >= 0; (*at)++)
        number = number * 16 + (uint64_t)digit;
    return number;
}

/* A line of /proc/self/maps: "from-to rwxp offset device inode path". Is the address in it, and the file ours? */
static bool line_has(const char *line, uintptr_t address, const char **path_out, uint64_t *page_out)
{
    const char *at = line;
    uint64_t from = hex(&at);
    if (*at++ != '-') return false;
    uint64_t to = hex(&at);
    if (address < from || address >= to) return false;
    at += strcspn(at + 1, " ") + 2; /* rights */
    uint64_t offset = hex(&at);
    const char *path = strchr(at, '/');
    size_t size = path == NULL ? 0 : strlen(path), wanted = strlen(FAULT_FILE);
    if (size <= wanted || strcmp(path + size - wanted, FAULT_FILE) != 0) return false;
    *path_out = path;
    *page_out = (offset + (address - from)) / 4096;
    return true;
}

/* A fault in a map of the store that no section covers, such as a value that went bad between its check and its way
 * to the client: says so and ends. */
static void end_if_in_map(uintptr_t address)
{
    int maps = open("/proc/self/maps", O_RDONLY | O_CLOEXEC);
    if (maps < 0) return;
    char line[4300], sentence[4500], *out = sentence;
    size_t size = 0;
    char c;
    while (read(maps, &c, 1) == 1) {
        if (c != '\n') {
            if (size < sizeof line - 1) line[size++] = c;
            continue;
        }
        line[size] = '\0';
        size = 0;
        const char *path;
        uint64_t page;
        if (!line_has(line, address, &path, &page)) continue;
        const char *end = sentence + sizeof sentence;
        put(&out, end, "duramen: ");
        put(&out, end, path);
        put(&out, end, ": page ");
        put_number(&out, end, page);
        put(&out, end, " cannot be read: the data or the disk is damaged; run duramen verify\n");
        (void)!write(STDERR_FILENO, sentence, (size_t)(out - sentence));
        _exit(EXIT_DAMAGED);
    }
    close(maps);
}

static void on_fault(int signal, siginfo_t *info, void *context)
{
    (void)context;
    bool by_kernel = info->si_code > 0; /* else somebody's kill() */
    struct fault_guard *guard = fault_innermost;
    if (guard != NULL && by_kernel) {
        fault_innermost = guard->outer;
        FAULT_LONGJMP(guard->place, 1);
    }
    if (by_kernel) end_if_in_map((uintptr_t)info->si_addr);
    /* A bug of ours: the fault is repeated on return, and meets what was there before. */
    for (int i = 0; i < SIGNALS; i++) {
        if (signals[i] == signal) sigaction(signal, &before[i], NULL);
    }
    if (!by_kernel) (void)!raise(signal);
}

/* ---- outside of it */

static void install(void)
{
    /* SA_NODEFER: who jumps out of the handler leaves the signal as it was, unblocked */
    struct sigaction action = {.sa_sigaction = on_fault, .sa_flags = SA_SIGINFO | SA_NODEFER};
    sigemptyset(&action.sa_mask);
    for (int i = 0; i < SIGNALS; i++)
        sigaction(signals[i], &action, &before[i]);
}

void fault_setup(void)
{
    pthread_once(&once, install);
}

void fault_raise(const char *why)
{
    struct fault_guard *guard = fault_innermost;
    if (guard == NULL) check_failed(why, __FILE__, __LINE__);
    fault_innermost = guard->outer;
    FAULT_LONGJMP(guard->place, 1);
}

#define _GNU_SOURCE
#include "cli/common/client_busy.h"

#include <stdatomic.h>
#include <unistd.h>

#include "cli/common/cli.h"

static atomic_bool has_stopped;
static _Atomic int64_t busy_ms; /* in all; threads that wait together count once */
static _Atomic int64_t noted_until_ms;

double client_busy_s(void)
{
    return (double)busy_ms / 1000;
}

double client_running_s(void)
{
    return cli_now_s() - client_busy_s();
}

bool client_note_busy(double since_s)
{
    if (has_stopped) return false;
    int64_t now_ms = (int64_t)(cli_now_s() * 1000), since_ms = (int64_t)(since_s * 1000);
    int64_t noted_ms = atomic_exchange(&noted_until_ms, now_ms);
    busy_ms += now_ms - (noted_ms > since_ms ? noted_ms : since_ms);
    return true;
}

bool client_wait_busy(double since_s)
{
    enum { PAUSE_US = 100000 };
    if (!has_stopped) usleep(PAUSE_US);
    return client_note_busy(since_s);
}

void client_stop_waiting(void)
{
    has_stopped = true;
}

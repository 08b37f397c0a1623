#define _GNU_SOURCE
#include "cli/common/screen.h"

#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include "base/signals.h"
#include "base/text.h"

/* The alternate screen; no cursor; and no wrapping, for the moment between a new size and the lines that fit it. */
#define ENTER "\033[?1049h\033[?25l\033[?7l"
#define LEAVE "\033[?7h\033[?25h\033[?1049l"

bool screen_is_there(void)
{
    const char *kind = secure_getenv("TERM");
    return isatty(STDOUT_FILENO) && (kind == NULL || strcmp(kind, "dumb") != 0);
}

bool screen_has_colours(void)
{
    const char *none = secure_getenv("NO_COLOR");
    return screen_is_there() && (none == NULL || none[0] == '\0');
}

bool screen_size(unsigned *columns_out, unsigned *rows_out)
{
    struct winsize size;
    if (ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0 || size.ws_col == 0 || size.ws_row == 0)
        return false;
    *columns_out = size.ws_col;
    *rows_out = size.ws_row;
    return true;
}

/* In the background the process stops at the first call, before it has changed anything. */
static void enter(struct screen *screen)
{
    (void)tcdrain(STDOUT_FILENO);
    screen->has_keys = tcgetattr(STDIN_FILENO, &screen->found) == 0;
    if (screen->has_keys) {
        struct termios keys = screen->found;
        keys.c_lflag &= ~(tcflag_t)(ICANON | ECHO);
        keys.c_cc[VMIN] = 1;
        keys.c_cc[VTIME] = 0;
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &keys);
    }
    if (!screen->plain) fputs(ENTER, stdout);
    screen->entered = true;
}

static void leave(struct screen *screen)
{
    if (!screen->entered) return;
    if (!screen->plain) fputs(LEAVE, stdout);
    fflush(stdout);
    if (screen->has_keys) (void)tcsetattr(STDIN_FILENO, TCSAFLUSH, &screen->found);
    screen->entered = screen->has_keys = false;
}

bool screen_open(struct screen *screen)
{
    sigset_t signals = SIGNAL_SET(SIGINT, SIGTERM, SIGHUP, SIGQUIT, SIGTSTP, SIGCONT, SIGWINCH);
    *screen = (struct screen){.signal_fd = signalfd(-1, &signals, SFD_CLOEXEC | SFD_NONBLOCK),
        .plain = !screen_is_there()};
    if (screen->signal_fd < 0) return false;
    pthread_sigmask(SIG_BLOCK, &signals, NULL);
    /* one write for a whole screen, which does not flicker then */
    setvbuf(stdout, NULL, _IOFBF, 1 << 16);
    return true;
}

void screen_close(struct screen *screen)
{
    leave(screen);
    close(screen->signal_fd);
}

/* A line is erased before it is written: behind one that is full, that would take its last character. */
void screen_show(struct screen *screen, struct bytes lines)
{
    unsigned row = 1, columns, rows = 0;
    if (!screen->entered) enter(screen);
    if (screen->plain) {
        if (lines.size > 0) fwrite(lines.at, 1, lines.size, stdout);
        return;
    }
    for (struct bytes line; text_line(&lines, &line); row++)
        printf("\033[%u;1H\033[K%.*s", row, (int)line.size, (const char *)line.at);
    if (!screen_size(&columns, &rows) || row <= rows) printf("\033[%u;1H\033[J", row);
    fflush(stdout);
}

/* SIGCONT is the next event. The screen is entered only to show something, so a stopped job can be ended. */
static void suspend(struct screen *screen)
{
    sigset_t stop = SIGNAL_SET(SIGTSTP);
    leave(screen);
    raise(SIGTSTP);
    pthread_sigmask(SIG_UNBLOCK, &stop, NULL);
    pthread_sigmask(SIG_BLOCK, &stop, NULL);
}

static enum screen_event take_signal(struct screen *screen)
{
    struct signalfd_siginfo info;
    if (read(screen->signal_fd, &info, sizeof info) != (ssize_t)sizeof info) return SCREEN_NOTHING;
    if (info.ssi_signo == SIGWINCH) return SCREEN_RESIZED;
    if (info.ssi_signo == SIGTSTP) suspend(screen);
    return info.ssi_signo == SIGTSTP || info.ssi_signo == SIGCONT ? SCREEN_RESUMED : SCREEN_QUIT;
}

static enum screen_event take_keys(void)
{
    enum { CONTROL_D = 4, CONTROL_L = 12 };
    char keys[64];
    ssize_t got = read(STDIN_FILENO, keys, sizeof keys);
    if (got <= 0)
        return got < 0 && (errno == EINTR || errno == EAGAIN) ? SCREEN_NOTHING : SCREEN_QUIT;
    if (memchr(keys, 'q', (size_t)got) != NULL || keys[0] == 'Q' || keys[0] == CONTROL_D)
        return SCREEN_QUIT;
    return keys[0] == CONTROL_L ? SCREEN_RESIZED : SCREEN_NOTHING;
}

enum screen_event screen_wait(struct screen *screen, int fd, int timeout_ms)
{
    struct pollfd waits[] = {{.fd = screen->signal_fd, .events = POLLIN},
        {.fd = screen->has_keys ? STDIN_FILENO : -1, .events = POLLIN},
        {.fd = fd, .events = POLLIN}};
    if (poll(waits, sizeof waits / sizeof *waits, timeout_ms) <= 0) return SCREEN_NOTHING;
    if (waits[0].revents != 0) return take_signal(screen);
    return waits[1].revents != 0 ? take_keys() : SCREEN_NOTHING;
}

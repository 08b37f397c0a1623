#ifndef CLI_COMMON_SCREEN_H
#define CLI_COMMON_SCREEN_H

#include <termios.h>

#include "base/bytes.h"

/* Full-screen mode: the terminal's alternate screen, without echo. Between open and close, the signals that would end
 * or stop the process become events, so that the terminal is always restored. */

struct screen {
    int signal_fd;
    bool has_keys; /* standard input is a terminal */
    bool entered;
    bool plain; /* no cursor movement: keys are read, and output is appended */
    struct termios found;
};

enum screen_event {
    SCREEN_NOTHING,
    SCREEN_QUIT, /* q, a signal, or the terminal is gone */
    SCREEN_RESIZED,
    SCREEN_RESUMED, /* the process was stopped, for any time */
};

/* Returns whether standard output is a terminal that can move its cursor. */
bool screen_is_there(void);
/* Like screen_is_there(), but also false if NO_COLOR forbids colours. */
bool screen_has_colours(void);
/* False: standard output has no size; then both stay as they are. */
bool screen_size(unsigned *columns_out, unsigned *rows_out);

bool screen_open(struct screen *screen);
void screen_close(struct screen *screen);
/* Replaces what is shown by these lines, which fit. */
void screen_show(struct screen *screen, struct bytes lines);
/* Waits for an event, for at most `timeout_ms`, or until `fd` is readable. */
enum screen_event screen_wait(struct screen *screen, int fd, int timeout_ms);

#endif

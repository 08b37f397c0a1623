#ifndef CLI_COMMON_SCREEN_H
#define CLI_COMMON_SCREEN_H

#include <termios.h>

#include "base/bytes.h"

/* The terminal as a whole screen: its alternate one, with keys that are not echoed. Between open and close the signals
 * that would end or stop the process are events, so that the terminal is left as it was found. */

struct screen {
    int signal_fd;
    bool has_keys; /* standard input is a terminal */
    bool entered;
    bool
        plain; /* it cannot move its cursor: only its keys are taken, and what is shown is appended */
    struct termios found;
};

enum screen_event {
    SCREEN_NOTHING,
    SCREEN_QUIT, /* q, a signal, or the terminal is gone */
    SCREEN_RESIZED,
    SCREEN_RESUMED, /* the process was stopped, for any time */
};

/* Standard output is a terminal that can move its cursor. */
bool screen_is_there(void);
/* The same, and NO_COLOR does not forbid colours. */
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

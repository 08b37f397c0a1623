#ifndef BASE_SIGNALS_H
#define BASE_SIGNALS_H

#include <signal.h>

/* Sets of signals, for signal masks and signalfd. */

/* Returns the set of these signals. The list ends with 0. */
static inline sigset_t signal_set(const int *numbers)
{
    sigset_t set;
    sigemptyset(&set);
    for (; *numbers != 0; numbers++)
        sigaddset(&set, *numbers);
    return set;
}

#define SIGNAL_SET(...) signal_set((const int[]){__VA_ARGS__, 0})

#endif

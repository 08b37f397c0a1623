#ifndef CLI_BACKUP_SHELL_H
#define CLI_BACKUP_SHELL_H

#include <sys/types.h>

/* An operator's shell command. It has its own process group, no input, and a time limit. */

enum { SHELL_POLL_US = 10000 };

/* Zeroed, except for the limit. */
struct shell {
    double limit_s;
    const char *limit_name; /* for `failure` */
    pid_t pid; /* 0: not running */
    double began_s;
    bool is_late;
    char failure
        [128]; /* after the end: words that follow "the command"; empty if it has succeeded */
};

/* The command gets `path` as $1 and DURAMEN_BACKUP_FILE, unless that is NULL. Its output goes to `out_fd`. */
void shell_start(struct shell *shell, const char *command, const char *path, int out_fd);
/* Does not block. Stops a command that is over its limit. */
bool shell_has_ended(struct shell *shell);
/* Returns whether the command has succeeded. */
bool shell_wait(struct shell *shell);

#endif

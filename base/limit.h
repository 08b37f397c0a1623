#ifndef BASE_LIMIT_H
#define BASE_LIMIT_H

/* The setting that lifts a limit. A refusal carries it beside its text. Nodes send each other these numbers. */
enum __attribute__((packed)) limit {
    LIMIT_NONE, /* or no setting lifts it */
    LIMIT_SCRIPT_TIMEOUT,
    LIMIT_SCRIPT_MEMORY,
    LIMIT_REPLY, /* the lower of client-memory's pool and output-limit */
    LIMIT_CLIENT_MEMORY,
    LIMIT_LOG_BYTES,
    LIMITS
};

static inline const char *limit_setting(enum limit limit)
{
    static const char *const names[LIMITS] = {[LIMIT_SCRIPT_TIMEOUT] = "script-timeout",
        [LIMIT_SCRIPT_MEMORY] = "script-memory",
        [LIMIT_REPLY] = "client-memory and output-limit",
        [LIMIT_CLIENT_MEMORY] = "client-memory",
        [LIMIT_LOG_BYTES] = "log-bytes"};
    return names[limit];
}

#endif

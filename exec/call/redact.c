#include "exec/call/redact.h"

#include "exec/call/command.h"

/* DURAMEN.ONCE and FENCE refuse the commands that take passwords, but are logged all the same. */
static bool is_wrapped_secret(const char *name, const struct bytes *argv, uint32_t position)
{
    const struct command *command = command_find(bytes_of_text(name));
    uint32_t at = 0;
    while (command != NULL && command->inner_at > 0 && at + command->inner_at < position) {
        at += command->inner_at;
        command = command_find(argv[at]);
    }
    return at > 0 &&
        (bytes_is_word(argv[at], "auth") || bytes_is_word(argv[at], "hello") ||
            bytes_is_word(argv[at], "acl") || bytes_is_word(argv[at], "config"));
}

bool redact_is_secret(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted)
{
    struct bytes argument = argv[position];
    if (strcmp(command, "auth") == 0) return position >= 1;
    if (strcmp(command, "acl|setuser") == 0) {
        bool marked = argument.size > 0 && strchr("><#!", argument.at[0]) != NULL;
        return position >= 3 && (marked || !accepted);
    }
    if (strcmp(command, "acl|dryrun") == 0) return position >= 4; /* it may be of AUTH */
    if (strcmp(command, "config|set") == 0)
        return position > 2 && bytes_is_word(argv[position - 1], "requirepass");
    if (strcmp(command, "hello") != 0) return is_wrapped_secret(command, argv, position);
    /* the two behind any AUTH, however wrong the rest is */
    return (position > 1 && bytes_is_word(argv[position - 1], "auth")) ||
        (position > 2 && bytes_is_word(argv[position - 2], "auth"));
}

struct bytes redact_argument(
    const char *command, const struct bytes *argv, uint32_t position, bool accepted)
{
    bool secret = redact_is_secret(command, argv, position, accepted);
    return secret ? bytes_of_text("(redacted)") : argv[position];
}

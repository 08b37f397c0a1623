#include "server/core/redact.h"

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
    if (strcmp(command, "hello") != 0) return false;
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

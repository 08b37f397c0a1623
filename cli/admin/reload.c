#include "cli/common/operator.h"

/* `duramen config reload`. It asks a running node, so it has the flags of a client, not the settings. */

static int run_reload(const struct command_line *line)
{
    return operator_change(line->values, "/admin/reload");
}

const struct subcommand cli_config_reload = {"config reload",
    "make a node read its certificate again", run_reload, OPERATOR(operator_options),
    .doc = "Makes one node read its certificate, key, CA file and cluster secret again, as SIGHUP "
           "does. No connection ends. If a file is wrong, the node keeps what it has, and the exit "
           "code is 1. Settings are not read again."};

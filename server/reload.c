#include "server/reload.h"

#include "base/logger.h"
#include "server/security/audit.h"
#include "server/security/secret.h"
#include "server/tls_ports.h"

/* Each appends one sentence without its full stop, or nothing if this node has no such file; false: the operator
 * has to act. One that fails does not keep the others from their work. */
typedef bool reload_step(struct server *server, struct buffer *said);

/* `steps` ends with NULL. */
static bool run_steps(struct server *server, reload_step *const *steps, struct buffer *said)
{
    bool good = true;
    for (size_t i = 0; steps[i] != NULL; i++) {
        struct buffer sentence = {0};
        bool done = steps[i](server, &sentence);
        if (sentence.size > 0) {
            int size = (int)sentence.size;
            const char *text = (const char *)sentence.at;
            logger_line(done ? LOG_INFO : LOG_ERROR, false, done ? "reloaded" : "a reload failed",
                "what=\"%.*s\"", size, text);
            buffer_printf(said, "%s%.*s", said->size > 0 ? "; " : "", size, text);
        }
        buffer_deinit(&sentence);
        good &= done;
    }
    if (said->size == 0) buffer_printf(said, "this node has no files to reload");
    server->counters.reloads++;
    server->counters.reloads_failed += !good;
    return good;
}

bool server_reload(struct server *server, struct buffer *said)
{
    static reload_step *const steps[] = {tls_ports_reload, audit_reload, secret_reload, NULL};
    return run_steps(server, steps, said);
}

void server_reload_changed(struct server *server)
{
    static reload_step *const steps[] = {tls_ports_reload, NULL};
    struct buffer said = {0};
    if (tls_ports_need_reload(server)) (void)run_steps(server, steps, &said); /* it logs */
    buffer_deinit(&said);
}

#ifndef SERVER_OPS_SETTINGS_H
#define SERVER_OPS_SETTINGS_H

#include "base/option.h"

/* The table of settings as a running node sees it. Whoever starts the node (server/cli/serve.c) owns it. */

struct server;

struct setting {
    /* Its field is one of struct server_config, if the offset is within that. */
    const struct option_spec *spec;
    const char *text; /* in force, as it would be typed; NULL: unset, or a secret */
    char *changed; /* what `text` points to after CONFIG SET; the table's owner frees it */
    bool remembered; /* nobody gave it: the folder had it from the last start */
    bool picked; /* a remembered address whose port the system chose: another one will do */
};

struct settings {
    struct setting *rows;
    uint32_t count;
    /* The node has all its addresses, and is about to say that it is ready. */
    void (*served)(void *ctx, const struct server *server);
    void *ctx;
};

/* NULL: there is none of that name. */
static inline struct setting *settings_find(const struct settings *settings, const char *name)
{
    for (uint32_t i = 0; settings != NULL && i < settings->count; i++) {
        if (strcmp(settings->rows[i].spec->name, name) == 0) return &settings->rows[i];
    }
    return NULL;
}

#endif

#ifndef SERVER_OBSERVE_SETTINGS_H
#define SERVER_OBSERVE_SETTINGS_H

#include "base/option.h"

/* A running node's table of settings, and their changes by CONFIG SET. A change applies to this node, until it stops;
 * shared.h has the exceptions. The rows belong to the struct config of cli/serve.c. */

struct server;

struct setting {
    /* Its field is one of struct server_config, if the offset is within that. */
    const struct option_spec *spec;
    char *room; /* buffer for the text of a change; the table's owner frees it */
    const char *
        asked; /* what the operator gave at the start; NULL: nothing, or CONFIG SET has replaced it */
    bool remembered; /* not given: taken from the data directory's last start */
    bool picked; /* a remembered address whose port the system chose: another one will do */
};

enum { SETTINGS_MAX = 80, SETTING_ROOM = 192 };

struct settings {
    struct setting *rows;
    uint32_t count;
    uint32_t connections_most; /* the most that the limit of open files allows */
    /* Called when the node has all its addresses, just before it reports that it is ready. */
    void (*served)(void *ctx, const struct server *server);
    void *ctx;
};

/* NULL: there is none of that name. */
struct setting *settings_find(const struct settings *settings, const char *name);
/* Where the node serves for listen, http, peer, tls-listen or tls-http: "host:port" or "off". */
const char *settings_served_at(const struct server *server, const char *name);
/* Updates every copy that a subsystem keeps of a setting. All other live settings are read from server->config. */
void settings_update_copies(struct server *server);
/* Derives the limits of values, commands and transactions from client-memory. */
void settings_limit_sizes(struct server *server);
/* Sets the limit of connections, which is not above connections_most, and how many of the rest are spare. */
void settings_limit_connections(struct server *server, uint32_t wanted);

/* Returns how it changes: by CONFIG SET on one "node" or the whole "cluster", by a "restart", or "never". */
const char *setting_changes(const struct option_spec *spec);
/* Returns the value as a flag would take it, in its smallest unit; "" for none. NULL: it is not shown. */
const char *setting_text(
    const struct server *server, const struct setting *setting, char room[SETTING_ROOM]);
/* Returns whether the operator gave the setting, but another value is in force. */
bool setting_is_ignored(const struct server *server, const struct setting *setting);
/* Returns why the setting cannot become `value` now; NULL if it can, or has that value already. Changes no setting. */
const char *setting_refusal(
    struct server *server, struct setting *setting, struct bytes value, char room[SETTING_ROOM]);
/* Applies a value that setting_refusal() has accepted. Cannot fail. */
void setting_change(struct server *server, struct setting *setting, struct bytes value);

#endif

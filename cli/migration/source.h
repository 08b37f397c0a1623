#ifndef CLI_MIGRATION_SOURCE_H
#define CLI_MIGRATION_SOURCE_H

#include "cli/migration/target.h"

/* Connections to the Redis or Valkey that is followed, and the shards of its cluster. Nothing here complains: after a
 * failure resp->detail says why. */

enum { SOURCE_TIMEOUT_MS = 10000, SHARD_NODES_MAX = 8 };

struct source_server {
    char address[OPTION_ADDRESS_SIZE];
    char url[OPTION_ADDRESS_SIZE + 16]; /* without credentials */
    char user[256];
    struct client_login login;
};

/* A master and its replicas. A server that is no cluster is one shard. */
struct shard {
    uint64_t slots; /* a hash of them; 0: it is no cluster */
    char nodes[SHARD_NODES_MAX][OPTION_ADDRESS_SIZE]; /* the master first */
    size_t node_count;
};

struct topology {
    ARRAY(struct shard) shards; /* by `slots`; the owner frees them */
    bool migrates; /* the node that was asked sends or receives a slot */
};

/* Takes redis[s]://[USER:PASSWORD@]HOST[:PORT]. server->login.access has the flags of TLS already. */
bool source_parse(struct source_server *server, struct bytes url);
/* Connects to the server, or to another node of its cluster, and logs in. CLIENT_REFUSED will happen again. */
enum client_outcome source_connect(
    const struct source_server *server, const char *address, struct client_resp *resp);
/* An error is CLIENT_REFUSED, unless it may pass. */
enum client_outcome source_judge(struct client_resp *resp, struct bytes reply);
/* Sends the words of both texts as one command. */
bool source_send(struct client_resp *resp, const char *before, const char *after);
/* Waits for a reply, and judges it. */
enum client_outcome source_await(struct client_resp *resp);
/* Sends these words, and does that. */
enum client_outcome source_ask(struct client_resp *resp, const char *words);
/* The number at the start of a field in the reply to INFO, behind `prefix`; 0 if there is none. */
uint64_t source_number(const struct client_resp *resp, const char *field, const char *prefix);
uint64_t source_keys(const struct client_resp *resp, uint64_t database);
bool source_discover(struct client_resp *resp, struct topology *topology);

#endif

#ifndef CLI_MIGRATION_SOURCE_H
#define CLI_MIGRATION_SOURCE_H

#include "cli/migration/key_set.h"
#include "cli/migration/target.h"

/* Connections to the Redis or Valkey that is followed, and the shards of its cluster. Nothing here prints errors: after
 * a failure resp->detail says why. */

enum { SHARD_NODES_MAX = 32 };

struct address {
    char text[OPTION_ADDRESS_SIZE];
};

struct source_server {
    char address[OPTION_ADDRESS_SIZE];
    char url[OPTION_ADDRESS_SIZE + 16]; /* without credentials */
    char user[256];
    struct client_login login;
    bool is_hurried; /* its connections wait 2 s for a reply, not 10 s */
};

/* A master and its replicas. A server that is not a cluster is one shard. */
struct shard {
    uint64_t slots; /* a hash of its slots; 0: not a cluster */
    uint64_t master, epoch; /* a hash of its id, and its config epoch */
    struct address nodes[SHARD_NODES_MAX]; /* the master first */
    size_t node_count;
};

struct topology {
    ARRAY(struct shard) shards; /* by `slots`; the owner frees them */
    bool migrates; /* the node that was asked sends or receives a slot */
};

/* Takes redis[s]://[USER:PASSWORD@]HOST[:PORT]. server->login.access has the flags of TLS already. */
bool source_parse(struct source_server *server, struct bytes url);
/* Connects to the server, or to another node of its cluster, and logs in. CLIENT_REFUSED is permanent. */
enum client_outcome source_connect(
    const struct source_server *server, const char *address, struct client_resp *resp);
/* Classifies a reply. An error is CLIENT_REFUSED, or CLIENT_UNAVAILABLE if it is temporary. */
enum client_outcome source_judge(struct client_resp *resp, struct bytes reply);
/* Sends the words of both texts as one command. */
bool source_send(struct client_resp *resp, const char *before, const char *after);
/* Waits for a reply, and calls source_judge(). */
enum client_outcome source_await(struct client_resp *resp);
/* Sends these words, and calls source_await(). */
enum client_outcome source_ask(struct client_resp *resp, const char *words);
/* Returns the number at the start of a field in the reply to INFO, after `prefix`; 0 if there is none. */
uint64_t source_number(const struct client_resp *resp, const char *field, const char *prefix);
uint64_t source_keys(const struct client_resp *resp, uint64_t database);
/* These read the reply to INFO, too. An orphan is a replica whose link to its master is down. */
bool source_is_replica(const struct client_resp *resp);
bool source_is_orphan(const struct client_resp *resp);
struct address source_master(const struct client_resp *resp);
/* Finds the next replica that listens on a port. *index begins with 0. */
bool source_next_replica(
    const struct client_resp *resp, size_t *index, struct address *address_out);
/* Adds all such replicas. False: as for key_set_add(). */
bool source_list_replicas(const struct client_resp *resp, struct key_set *replicas);
/* Asks whether a Sentinel is connected to the server. */
bool source_has_sentinel(struct client_resp *resp);
/* Parses the lines of CLUSTER NODES, which are empty if the server is not a cluster. False: no memory. */
bool source_parse_nodes(
    const struct client_resp *resp, struct bytes all, struct topology *topology);
/* Sends CLUSTER NODES, and calls source_parse_nodes(). */
bool source_discover(struct client_resp *resp, struct topology *topology);

#endif

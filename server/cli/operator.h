#ifndef SERVER_CLI_OPERATOR_H
#define SERVER_CLI_OPERATOR_H

#include <jansson.h>

#include "server/cli/cli.h"
#include "server/cli/client_http.h"
#include "storage/effect.h"

/* What the commands that talk to nodes share: their flags, and requests to the first node that can be reached. */

enum { OPERATOR_NODES_MAX = 64 };
enum { BUCKET_ROOM = 3 * 64, KEY_ROOM = 3 * KEY_SIZE_MAX }; /* of a name and a key in a path */

struct operator_input {
    char nodes[OPERATOR_NODES_MAX][OPTION_ADDRESS_SIZE];
    size_t node_count;
    size_t current; /* the node that is asked now */
    struct client_login login; /* to be had by operator_login() */
    /* each command's table names the ones that it has: */
    bool json, local, all, dry_run, together;
    const char *in, *out, *data, *bucket;
    const char *mode, *protocol, *policy, *tree, *replicas, *max_keys, *max_bytes, *eviction;
    char directory[65]; /* the bucket that was found for lack of --bucket */
    uint32_t range, at_once;
    uint64_t ttl_ms, wait_ms;
};

/* For tables of options, and for the subcommand that has one. */
#define INPUT(member) OPTION_FIELD(struct operator_input, member)
#define OPERATOR(options) options, sizeof(struct operator_input)
#define LOGIN_OPTIONS                                                                              \
    {"password-file", "FILE", .fallback = "",                                                      \
        "file whose first line is the password, if the node wants one; else DURAMEN_PASSWORD",     \
        .take = operator_take_password},                                                           \
        REMOTE_OPTIONS(struct operator_input, login.access)
#define NODE_OPTIONS                                                                               \
    {"node", "HOST:HTTPPORT[,...]", .fallback = "127.0.0.1:7380",                                  \
        "any node of the cluster; of several, the first that can be reached",                      \
        .take = operator_take_nodes},                                                              \
        LOGIN_OPTIONS
#define JSON_OPTION(what)                                                                          \
    {                                                                                              \
        "json", NULL, OPTION_SWITCH, INPUT(json), "", what                                         \
    }
#define BUCKET_OPTION                                                                              \
    {                                                                                              \
        "bucket", "NAME", OPTION_TEXT, INPUT(bucket), "",                                          \
            "the key's bucket; not needed if there is only one directory"                          \
    }

const char *operator_take_nodes(void *values, const char *text);
const char *operator_take_password(void *values, const char *text);
/* Appends a node, unless it is there or the list is full. False: that is no address. */
bool operator_add_node(struct operator_input *input, struct bytes address);
/* Appends where a member of /status takes HTTP, with TLS if that is used, if it has such an address. */
void operator_add_member(struct operator_input *input, const json_t *member);
/* What the flags say, with the environment's password if they have none. */
const struct client_login *operator_login(struct operator_input *input);

static inline const char *operator_node(const struct operator_input *input)
{
    return input->nodes[input->current];
}

/* Sends the request to the current node, and to the next ones while none has seen it. */
enum err operator_try(struct operator_input *input, struct client_request *request);
/* The same, and complains if it fails. */
bool operator_send(struct operator_input *input, struct client_request *request);
/* Returns the request's answer as JSON, or NULL, and releases its text. */
json_t *operator_json(struct client_request *request);
/* Returns the JSON at the path; NULL after complaining. */
json_t *operator_fetch(struct operator_input *input, const char *path);
/* Shows what is at the path: with --json as it is, else by print(). Returns the exit code. */
int operator_show(struct operator_input *input, const char *path,
    void (*print)(const json_t *answer, const char *node));
/* Sends a change to the node, says what came of it, and returns the exit code. */
int operator_change(struct operator_input *input, const char *path);

/* Settles input->bucket, if --bucket is absent, as the only directory there is; then appends the bucket, `between` and
 * the key to the path. Returns an exit code, after complaining. server/cli/bucket.c. */
int operator_directory_path(
    struct operator_input *input, const char *between, const char *key, char *path, size_t size);

/* Of an answer: a text, "-" if it has none; a number, 0 if it has none. */
static inline const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "-";
}

static inline json_int_t number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

#endif

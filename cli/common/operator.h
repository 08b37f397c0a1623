#ifndef CLI_COMMON_OPERATOR_H
#define CLI_COMMON_OPERATOR_H

#include <jansson.h>

#include "cli/common/client_resp.h"
#include "storage/effect.h"

/* What the commands that talk to nodes share: their flags, and requests to the first node that can be reached. */

enum { OPERATOR_NODES_MAX = 64 };
enum { BUCKET_ROOM = 3 * 64, KEY_ROOM = 3 * KEY_SIZE_MAX }; /* of a name and a key in a path */

struct operator_input {
    char nodes[OPERATOR_NODES_MAX][OPTION_ADDRESS_SIZE];
    size_t node_count;
    size_t current; /* the node that is asked now */
    bool last_chance; /* no other is left to be asked after it */
    struct client_login login; /* to be had by operator_login() */
    /* each command's table names the ones that it has: */
    bool json, local, salvage, all, dry_run, together;
    const char *in, *out, *data, *bucket, *key_file, *layout;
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
#define OPERATOR_NODE_ADVICE "name a running node with --node HOST:PORT or DURAMEN_NODE"
#define NODE_HELP                                                                                  \
    "RESP or HTTP addresses of nodes, or ports of this machine, tried in turn; also DURAMEN_NODE"
/* Of commands that speak HTTP, and of those that prefer RESP. */
#define NODE_OPTIONS                                                                               \
    {"node", "HOST:PORT[,...]", .fallback = "127.0.0.1:7380", NODE_HELP,                           \
        .variable = "DURAMEN_NODE", .take = operator_take_nodes},                                  \
        LOGIN_OPTIONS
/* clang-format off */
#define CLIENT_OPTIONS                                                                              \
    {"node", "HOST:PORT[,...]", .fallback = "127.0.0.1:7379", NODE_HELP,                            \
        .variable = "DURAMEN_NODE", .take = operator_take_resp_nodes},                              \
    LOGIN_OPTIONS,                                                                                  \
    {"bucket", "NAME", .letter = 'b', .fallback = "", "the bucket, by name or number (default 0)",  \
        .take = operator_take_bucket}
/* clang-format on */
#define BUCKET_OPTION                                                                              \
    {"bucket", "NAME", OPTION_TEXT, 'b', INPUT(bucket), "",                                        \
        "the key's bucket; not needed if there is only one directory bucket"}

/* The table of a command that has no other flags. */
extern const struct option_spec operator_options[];

/* A host without a port gets the default one of HTTP, or of RESP. */
const char *operator_take_nodes(void *values, const char *text);
const char *operator_take_resp_nodes(void *values, const char *text);
const char *operator_take_bucket(void *values, const char *text);
const char *operator_take_password(void *values, const char *text);
/* The address means the machine that it is used on. */
bool operator_is_loopback(const char *address);
/* Appends a node, unless it is there or the list is full. False: that is no address. */
bool operator_add_node(struct operator_input *input, struct bytes address);
/* Returns the RESP or HTTP address of a member of /status, with TLS if that is used. */
const char *operator_member_address(
    const struct operator_input *input, const json_t *member, enum client_door door);
/* Appends that address, if the member has one. An address that is only for the member's own machine does not count from
 * another: a different process would get the password. */
void operator_add_member(struct operator_input *input, const json_t *member, enum client_door door);
/* Appends the HTTP addresses of all members of that status. */
void operator_add_members(struct operator_input *input, const json_t *status);
/* What the flags say, with the environment's password if they have none. */
const struct client_login *operator_login(struct operator_input *input);

static inline const char *operator_node(const struct operator_input *input)
{
    return input->nodes[input->current];
}

/* cli/common/nodes.c: */

/* Tries something with the current node. Unless it is done, resp->detail says why. */
typedef enum client_outcome (*operator_attempt)(
    struct operator_input *input, struct client_resp *resp, void *ctx);
/* Tries each node once, beginning with the current one, while the outcome is CLIENT_UNAVAILABLE; if it stays so,
 * resp->detail tells of them all. */
enum client_outcome operator_in_turn(
    struct operator_input *input, struct client_resp *resp, operator_attempt attempt, void *ctx);
/* For attempts: client_resp_open() with the current node, and a request to what that has found to be HTTP. A request
 * that only reads is never CLIENT_UNKNOWN. */
enum client_door operator_knock(struct operator_input *input, struct client_resp *resp);
enum client_outcome operator_http(
    struct operator_input *input, struct client_resp *resp, struct client_request *request);
/* Connects to the RESP door of the first node that answers, whichever of its addresses was given, logs in, and enters
 * input->bucket, which must exist. False: resp->detail says why not, and what to do. */
bool operator_connect(struct operator_input *input, struct client_resp *resp);
/* The next request goes first to the node after the current one. */
void operator_next_node(struct operator_input *input);
/* Appends the addresses of the other members at the same kind of `door`, as the node that `resp` has knocked at names
 * them, unless it shows that they would mean something else from here. False: ask again at another time. */
bool operator_learn(struct operator_input *input, struct client_resp *resp, enum client_door door);
/* The same for HTTP addresses, from the /status that the current node has given through either door. */
void operator_learn_from(struct operator_input *input, const json_t *status);
/* From now on no other node stands in for the current one. */
void operator_pin(struct operator_input *input);
/* Sends the request to the HTTP door of the current node, and of the others in turn while none has seen it, or, if it
 * only reads, while none has answered it. ERR_CLOSED: no node was there, or it was lost. */
enum err operator_try(struct operator_input *input, struct client_request *request);
/* The same, and complains if it fails. */
bool operator_send(struct operator_input *input, struct client_request *request);
/* Returns the request's answer as JSON, or NULL, and releases its text. */
json_t *operator_json(struct client_request *request);
/* Returns the JSON at the path; NULL after complaining. */
json_t *operator_fetch(struct operator_input *input, const char *path);
/* Shows what is at the path: with --json as it is, else by print(). Returns the exit code. */
int operator_show(
    struct operator_input *input, const char *path, void (*print)(const json_t *answer));
/* Sends a change to the node, says what came of it, and returns the exit code. */
int operator_change(struct operator_input *input, const char *path);

/* Settles input->bucket, if --bucket is absent, as the only directory there is; then appends the bucket, `between` and
 * the key to the path. Returns an exit code, after complaining. cli/admin/bucket.c. */
int operator_directory_path(
    struct operator_input *input, const char *between, const char *key, char *path, size_t size);

/* Declares `item` and iterates over a JSON array; any other value, or NULL, counts as empty. The outer loop runs once
 * and only declares the index, so break and continue work as usual. */
#define JSON_EACH(array, item)                                                                     \
    for (size_t item##_index = 0, item##_done = 0; !item##_done; item##_done = 1)                  \
        for (json_t *item = NULL; (item = json_array_get(array, item##_index)) != NULL;            \
             item##_index++)

/* Of an answer: a text, "-" if it has none; a number, 0 if it has none. */
static inline const char *text_of(const json_t *object, const char *name)
{
    const char *text = json_string_value(json_object_get(object, name));
    return text != NULL ? text : "-";
}

/* For a cell of a table: "-" also if the text is empty. */
static inline const char *cell_of(const json_t *object, const char *name)
{
    const char *text = text_of(object, name);
    return text[0] != '\0' ? text : "-";
}

static inline json_int_t number_of(const json_t *object, const char *name)
{
    return json_integer_value(json_object_get(object, name));
}

static inline double real_of(const json_t *object, const char *name)
{
    return json_number_value(json_object_get(object, name));
}

/* Whether the member is true; whether it is this text. */
static inline bool is_true(const json_t *object, const char *name)
{
    return json_is_true(json_object_get(object, name));
}

static inline bool text_is(const json_t *object, const char *name, const char *text)
{
    return strcmp(text_of(object, name), text) == 0;
}

#endif

#ifndef CLI_CLIENT_KEYS_H
#define CLI_CLIENT_KEYS_H

#include "base/json_writer.h"
#include "cli/common/key_text.h"
#include "cli/common/operator.h"

/* What the commands on keys share: get, set, del, scan and watch.
 *
 * An address may be a node's RESP or its HTTP port, and the node may have only that one. So each command can work in
 * both protocols, and can continue in one where it has stopped in the other. */

struct keys_input {
    struct operator_input nodes;
    bool raw, hex, hex_key;
    /* each command's table names the ones that it has: */
    bool values, positions;
    const char *file, *from;
    uint64_t limit; /* 0: none */
};

/* For tables of options, and for the subcommand that has one. */
#define KEYS_INPUT(member) OPTION_FIELD(struct keys_input, member)
#define KEYS(options) options, sizeof(struct keys_input)
/* clang-format off */
#define HEX_KEY_OPTION(what)                                                                        \
    {"hex-key", NULL, OPTION_SWITCH, KEYS_INPUT(hex_key), "", what " is written in hex digits"}
#define FORM_OPTIONS(raw_help, hex_help)                                                            \
    {"raw", NULL, OPTION_SWITCH, KEYS_INPUT(raw), "", raw_help},                                    \
    {"hex", NULL, OPTION_SWITCH, KEYS_INPUT(hex), "", hex_help}
/* clang-format on */

/* The first member of a command's own struct. */
struct keys_job {
    /* Run the command on the current node. Over RESP the user is logged in, and the bucket is selected. */
    enum client_outcome (*over_resp)(struct keys_job *job);
    enum client_outcome (*over_http)(struct keys_job *job);
    bool writes; /* false: after an unknown outcome the next node is tried */
    bool makes_bucket, made_bucket;
    bool over; /* do not try another node */
    uint64_t done; /* keys that are deleted or printed so far */
    struct keys_input *input;
    struct client_resp resp; /* has the `detail` of either protocol */
    struct buffer key; /* or prefix */
    struct buffer out; /* for standard output */
    int out_error; /* errno of writing there */
};

/* Checks the flags and takes the first word as the key. Ends the process on wrong usage. */
void keys_begin(struct keys_job *job, const struct command_line *line);
/* Appends the key that a word stands for. Exits on wrong usage. */
void keys_take_key(const struct command_line *line, const char *word, struct buffer *out);
/* Tries the nodes in turn, and again as long as a round advances `done`: each key may have another leader. */
enum client_outcome keys_try(struct keys_job *job);
/* Writes what is left, prints an error unless the outcome is CLIENT_DONE, releases the job, and returns the exit
 * code. */
int keys_end(struct keys_job *job, enum client_outcome outcome);

/* For over_http(): sends the request to a path of the bucket, which is `start`, the key and `end`. */
enum client_outcome keys_http(struct keys_job *job, struct client_request *request,
    const char *start, struct bytes key, const char *end);
/* For over_resp(): consumes an element of that type from a reply. */
bool keys_take(struct bytes *rest, enum answer_type type, struct answer_piece *piece_out);
/* Records the error that a reply is not one that a node would give. */
enum client_outcome keys_strange(struct keys_job *job);

/* Returns the output format that the flags select for a key or a value. */
enum key_form keys_form(const struct keys_job *job);
/* Returns the type for keys_put_value(). A node may leave out the value of a large string. */
struct bytes keys_type(struct bytes type, bool has_value);
/* Writes a key's type and value: as members of `json`, or as a tab and a field if that is NULL. Only a "string" has a
 * `value`. */
void keys_put_value(
    struct keys_job *job, struct json_writer *json, struct bytes type, struct bytes value);
/* Writes `out`. False: the write has failed, perhaps only because the reader has closed the pipe. */
bool keys_flush(struct keys_job *job);

#endif

#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/input.h"
#include "cli/client/keys.h"

/* `duramen set` and `duramen put`. The write goes to another node only if it is certain that the first has not applied
 * it. */

struct set {
    struct keys_job job;
    struct buffer value;
    char ttl[24]; /* milliseconds; "": none */
};

static enum client_outcome over_resp(struct keys_job *job)
{
    struct set *set = (struct set *)job;
    struct answer_piece piece;
    struct bytes words[] = {bytes_of_text("SET"), buffer_view(&job->key), buffer_view(&set->value),
        bytes_of_text("PX"), bytes_of_text(set->ttl)};
    enum client_outcome outcome = client_resp_call(&job->resp, words, set->ttl[0] != '\0' ? 5 : 3);
    struct bytes rest = job->resp.reply;
    return outcome != CLIENT_DONE || keys_take(&rest, ANSWER_STATUS, &piece) ? outcome
                                                                             : keys_strange(job);
}

static enum client_outcome over_http(struct keys_job *job)
{
    struct set *set = (struct set *)job;
    struct client_request request = {0};
    char query[40];
    bool lacks = false;
    if (job->input->nodes.bucket != NULL) {
        /* only to be able to say that it was made; not every user may ask */
        (void)keys_http(job, &request, "", (struct bytes){0}, "");
        lacks = request.status == 404;
    }
    snprintf(query, sizeof query, "%s%s", set->ttl[0] != '\0' ? "?ttl_ms=" : "", set->ttl);
    request.put = buffer_view(&set->value);
    enum client_outcome outcome = keys_http(job, &request, "/kv/", buffer_view(&job->key), query);
    if (lacks && outcome == CLIENT_DONE) job->made_bucket = true;
    buffer_deinit(&request.answer);
    return outcome;
}

/* Reads the bytes of the file as they are, or of standard input if `path` is NULL: all, or one more than `most`. */
static void read_value(
    const struct command_line *line, const char *path, size_t most, struct buffer *out)
{
    struct input file;
    enum err err = path != NULL ? input_read(path, most, 0, &file)
                                : input_read_fd(STDIN_FILENO, most, 0, &file);
    *out = file.content;
    if (err == OK || err == ERR_TOO_LARGE) return;
    if (path != NULL) subcommand_refuse(line, "--file %.200s %s", path, file.why);
    subcommand_refuse(line, "standard input %s, or give the value another way", file.why);
}

/* An empty value is stored only if it is plainly meant: not if `set KEY` has nothing in its pipe, as when the value was
 * forgotten or the program before it has failed, nor if a job without any input says `-`. */
static void read_standard_input(
    const struct command_line *line, bool named, size_t most, struct buffer *out)
{
    struct stat status;
    const char *name = line->command->name;
    bool open = fstat(STDIN_FILENO, &status) == 0, terminal = isatty(STDIN_FILENO) != 0;
    if (open && (named || !terminal)) read_value(line, NULL, most, out);
    if (out->size > 0 || (open && S_ISREG(status.st_mode))) return;
    if (!named) {
        subcommand_refuse(line,
            "which value? write: %s KEY VALUE, or give it on standard input or with --file", name);
    }
    if (!open || (S_ISCHR(status.st_mode) && !terminal)) {
        subcommand_refuse(line,
            "- stands for standard input, and there is none; to store a dash, write: %s KEY -- -",
            name);
    }
}

/* Ends the process if there is none. */
static void take_value(const struct command_line *line, struct buffer *value)
{
    const struct keys_input *input = line->values;
    const char *word = line->words[1];
    struct buffer text = {0};
    size_t most = (size_t)(input->hex ? 4 : 1) * STRING_SIZE_MAX; /* digits, and blanks between */
    if (word != NULL && input->file != NULL)
        subcommand_refuse(line, "give either VALUE or --file, not both");
    const char *file = input->file;
    if (word != NULL && strcmp(word, "-") == 0 && !input->raw && line->quoted_count == 0)
        file = word;
    if (file != NULL && strcmp(file, "-") != 0) {
        read_value(line, file, most, &text);
    } else if (file != NULL || word == NULL) {
        read_standard_input(line, file != NULL, most, &text);
    } else {
        key_text_put(&text, bytes_of_text(word), FORM_BYTES);
    }
    bool large = text.size > most;
    if (!input->hex) {
        *value = text;
    } else if (large || key_text_from_hex(value, buffer_view(&text))) {
        buffer_deinit(&text);
    } else {
        subcommand_refuse(line, "the value is not hex; with --hex write two digits a byte");
    }
    if (large || value->size > STRING_SIZE_MAX) {
        subcommand_refuse(line, "the value is over the limit of %d MiB; store it in pieces",
            STRING_SIZE_MAX >> 20);
    }
    /* an empty one has an address, too */
    if (value->failed || buffer_reserve(value, 1) == NULL)
        exit(cli_error(CLI_FAILED, "%s", err_text(ERR_NOMEM)));
}

static int run_set(const struct command_line *line)
{
    struct set set = {
        .job = {
            .over_resp = over_resp, .over_http = over_http, .writes = true, .makes_bucket = true}};
    struct keys_job *job = &set.job;
    keys_begin(job, line);
    take_value(line, &set.value);
    const struct operator_input *nodes = &job->input->nodes;
    if (nodes->ttl_ms > 0)
        snprintf(set.ttl, sizeof set.ttl, "%llu", (unsigned long long)nodes->ttl_ms);
    enum client_outcome outcome = keys_try(job);
    if (job->made_bucket) {
        cli_complain("there was no bucket '%s', so it was made; if that is a typo, `duramen bucket "
                     "drop %s` removes it",
            nodes->bucket, nodes->bucket);
    }
    if (outcome == CLIENT_DONE && output_json()) {
        struct json_writer json = json_begin_document(&job->out);
        json_put_bytes(&json, "key", buffer_view(&job->key));
        json_put_uint(&json, "bytes", set.value.size);
        json_end_document(&json);
    } else if (outcome == CLIENT_DONE) {
        buffer_printf(&job->out, "OK\n");
    }
    buffer_deinit(&set.value);
    return keys_end(job, outcome);
}

static const struct option_spec options[] = {CLIENT_OPTIONS,
    {"ttl", "TIME", OPTION_MILLIS, KEYS_INPUT(nodes.ttl_ms), "",
        "the key expires after so long, like 60s", .least = 1,
        .most = UINT64_C(100) * 365 * 86400 * 1000},
    {"file", "FILE", OPTION_TEXT, 'f', KEYS_INPUT(file), "", "read the value from this file"},
    FORM_OPTIONS("store VALUE as it is, even if it is -", "the value is written in hex digits"),
    HEX_KEY_OPTION("KEY"), {0}};

#define DOC(name)                                                                                  \
    "Stores a value under a key, and prints OK once it is durable. Without VALUE, or if that is "  \
    "-, it stores all of standard input. The limit is 512 MiB, if client-memory allows that.\v"    \
    "A write whose outcome is not known is not sent to another node: the exit code is 1, and the " \
    "message says so. After --, keys and values are taken as they are, even if they begin with "   \
    "-.\n\n"                                                                                       \
    "Examples:\n"                                                                                  \
    "  duramen " name " greeting hello --ttl 60s\n"                                                \
    "  duramen " name " -b photos cat < cat.jpg"

static const char *const habits[][2] = {{"ex|px|lease", "write --ttl TIME, like --ttl 60s"},
    {"nx|xx|get|keepttl|exat|pxat",
        "for the options of Redis, write `duramen cli SET KEY VALUE ...`"},
    {NULL}};

const struct subcommand cli_set = {"set", "store a value under a key", run_set, KEYS(options),
    "KEY [VALUE]", 1, 2, .missing = "which key, and which value? write: set KEY VALUE",
    .habits = habits, .doc = DOC("set")};

const struct subcommand cli_put = {"put", "the same as set", run_set, KEYS(options), "KEY [VALUE]",
    1, 2, .missing = "which key, and which value? write: put KEY VALUE", .habits = habits,
    .doc = DOC("put")};

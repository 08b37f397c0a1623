#define _GNU_SOURCE
#include "cli/client/keys.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/text.h"
#include "modules/changefeed/change.h"
#include "resp/reply.h"

void keys_take_key(const struct command_line *line, const char *word, struct buffer *out)
{
    const struct keys_input *input = line->values;
    size_t before = out->size;
    if (buffer_reserve(out, strlen(word) + 1) == NULL)
        exit(cli_error(CLI_FAILED, "%s", err_text(ERR_NOMEM)));
    if (!input->hex_key) {
        key_text_put(out, bytes_of_text(word), FORM_BYTES);
    } else if (!key_text_from_hex(out, bytes_of_text(word))) {
        subcommand_refuse(line, "'%.80s' is not hex; with --hex-key write two digits a byte", word);
    }
    if (out->size - before > KEY_SIZE_MAX)
        subcommand_refuse(line, "the key is over the limit of %d bytes; shorten it", KEY_SIZE_MAX);
}

void keys_begin(struct keys_job *job, const struct command_line *line)
{
    struct keys_input *input = job->input = line->values;
    if (input->raw + input->hex + (output_json() && !job->writes) > 1)
        subcommand_refuse(line, "give only one of --raw, --hex and --json");
    keys_take_key(line, line->word_count > 0 ? line->words[0] : "", &job->key);
    signal(SIGPIPE, SIG_IGN);
}

/* A node with --redis-cluster yes names the key's leader instead of forwarding. */
static void note_leader(struct operator_input *input, const struct client_resp *resp)
{
    if (!client_resp_said(resp, "MOVED ")) return;
    struct bytes line = text_without_end(resp->reply);
    const uint8_t *blank = memrchr(line.at, ' ', line.size);
    (void)operator_add_node(input, bytes_skip(line, (size_t)(blank - line.at)));
}

static enum client_outcome attempt(
    struct operator_input *input, struct client_resp *resp, void *ctx)
{
    struct keys_job *job = ctx;
    if (job->over) return CLIENT_DONE;
    enum client_door door = operator_knock(input, resp);
    enum client_outcome outcome = CLIENT_UNAVAILABLE;
    if (door == DOOR_HTTP) outcome = job->over_http(job);
    if (door == DOOR_RESP) {
        bool *made = job->makes_bucket ? &job->made_bucket : NULL;
        outcome = client_resp_login(resp);
        if (outcome == CLIENT_DONE) outcome = client_resp_select(resp, input->bucket, made);
        if (outcome == CLIENT_DONE) outcome = job->over_resp(job);
        note_leader(input, resp);
    }
    if (outcome != CLIENT_UNKNOWN || job->writes) return outcome;
    snprintf(resp->code, sizeof resp->code, "unreachable");
    return CLIENT_UNAVAILABLE;
}

enum client_outcome keys_try(struct keys_job *job)
{
    for (;;) {
        uint64_t before = job->done;
        enum client_outcome outcome =
            operator_in_turn(&job->input->nodes, &job->resp, attempt, job);
        if (outcome != CLIENT_UNAVAILABLE || job->done == before) return outcome;
    }
}

int keys_end(struct keys_job *job, enum client_outcome outcome)
{
    bool written = keys_flush(job) || job->out_error == EPIPE;
    if (outcome == CLIENT_UNKNOWN) {
        cli_fail("unknown",
            "it is not known whether the write was applied (%s); read the key to find out",
            job->resp.detail);
    } else if (outcome != CLIENT_DONE) {
        cli_fail(job->resp.code, "%s", job->resp.detail);
    } else if (!written) {
        cli_complain("standard output cannot be written: %s", strerror(job->out_error));
    }
    client_resp_close(&job->resp);
    buffer_deinit(&job->key);
    buffer_deinit(&job->out);
    return outcome == CLIENT_DONE && written ? CLI_DONE : CLI_FAILED;
}

enum client_outcome keys_http(struct keys_job *job, struct client_request *request,
    const char *start, struct bytes key, const char *end)
{
    const char *bucket = job->input->nodes.bucket;
    char path[BUCKET_ROOM + KEY_ROOM + 2 * KEY_SIZE_MAX];
    snprintf(path, sizeof path, "%s%s%s", bucket != NULL ? "/buckets/" : "",
        bucket != NULL ? bucket : "", start);
    if (!client_path_add(path, sizeof path - strlen(end), key)) return keys_strange(job);
    text_append(path, sizeof path, "%s", end);
    request->path = path;
    request->what = start;
    enum client_outcome outcome = operator_http(&job->input->nodes, &job->resp, request);
    request->path = NULL;
    bool lacks = outcome == CLIENT_REFUSED && strcmp(request->code, "bucket_not_found") == 0;
    return lacks && bucket != NULL ? client_resp_lacks(&job->resp, bucket) : outcome;
}

bool keys_take(struct bytes *rest, enum answer_type type, struct answer_piece *piece_out)
{
    struct bytes behind = *rest;
    if (!reply_take(&behind, piece_out) || piece_out->type != type) return false;
    *rest = behind;
    return true;
}

enum client_outcome keys_strange(struct keys_job *job)
{
    return client_resp_fail(&job->resp, CLIENT_UNKNOWN, "sent an unexpected reply");
}

enum key_form keys_form(const struct keys_job *job)
{
    return job->input->raw ? FORM_BYTES : job->input->hex ? FORM_HEX : FORM_FIELD;
}

struct bytes keys_type(struct bytes type, bool has_value)
{
    return !has_value && bytes_is_word(type, "string") ? bytes_of_text(LARGE_STRING_TYPE) : type;
}

void keys_put_value(
    struct keys_job *job, struct json_writer *json, struct bytes type, struct bytes value)
{
    struct buffer *out = &job->out;
    bool string = bytes_is_word(type, "string");
    if (bytes_is_word(type, LARGE_STRING_TYPE)) type = bytes_of_text("string");
    if (json != NULL) {
        json_put_string(json, "type", type);
        if (string) json_put_bytes(json, "value", value);
    } else {
        buffer_printf(out, string ? "\t" : "\t(");
        key_text_put(out, string ? value : type, string ? keys_form(job) : FORM_FIELD);
        if (!string) buffer_printf(out, ")");
    }
}

bool keys_flush(struct keys_job *job)
{
    enum { KEEP = 1 << 20 };
    struct bytes text = buffer_view(&job->out);
    if (job->out.failed) job->out_error = ENOMEM;
    if (job->out_error == 0 && text.size > 0 &&
        (fwrite(text.at, text.size, 1, stdout) != 1 || fflush(stdout) != 0)) {
        job->out_error = errno;
        clearerr(stdout); /* keys_end() says it */
    }
    buffer_reset(&job->out, KEEP);
    return job->out_error == 0;
}

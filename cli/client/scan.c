#include <stdio.h>

#include "base/base64.h"
#include "base/text.h"
#include "cli/client/keys.h"
#include "resp/reply.h"

/* `duramen scan`: a page at a time, each behind the last key that was printed; so any node can go on, through either
 * door. Where DURAMEN.PAGE is not known or not allowed there is only SCAN, whose order is another one, and whose place
 * only its own node knows. */

enum { PAGE_KEYS = 1000 };

struct scan {
    struct keys_job job;
    struct buffer last; /* key that was printed */
    struct buffer key, value; /* room for those of an entry */
};

static uint64_t page_keys(const struct scan *scan)
{
    uint64_t limit = scan->job.input->limit;
    return limit == 0 || limit - scan->job.done > PAGE_KEYS ? PAGE_KEYS : limit - scan->job.done;
}

static void show(struct scan *scan, struct bytes key, struct bytes type, struct bytes value)
{
    struct keys_job *job = &scan->job;
    if (page_keys(scan) == 0) return;
    struct json_writer json = {.out = &job->out};
    if (output_json()) {
        json_begin_object(&json, NULL);
        json_put_bytes(&json, "key", key);
        if (job->input->values) keys_put_value(job, &json, type, value);
        json_end(&json);
    } else {
        key_text_put(&job->out, key, keys_form(job));
        if (job->input->values) keys_put_value(job, NULL, type, value);
    }
    buffer_printf(&job->out, "\n");
    scan->job.done++;
    buffer_reset(&scan->last, KEY_SIZE_MAX);
    key_text_put(&scan->last, key, FORM_BYTES);
    if (scan->last.failed) job->out.failed = true;
}

/* Prints the page. */
static bool wants_more(struct scan *scan)
{
    return keys_flush(&scan->job) && page_keys(scan) > 0;
}

/* ---- SCAN ---- */

static enum client_outcome show_with_value(struct scan *scan, struct bytes key)
{
    struct client_resp *resp = &scan->job.resp;
    struct answer_piece piece;
    enum client_outcome outcome =
        client_resp_call(resp, (struct bytes[]){bytes_of_text("GET"), key}, 2);
    if (client_resp_said(resp, "WRONGTYPE "))
        outcome = client_resp_call(resp, (struct bytes[]){bytes_of_text("TYPE"), key}, 2);
    struct bytes rest = resp->reply;
    if (keys_take(&rest, ANSWER_BYTES, &piece)) {
        show(scan, key, bytes_of_text("string"), piece.text);
    } else if (keys_take(&rest, ANSWER_STATUS, &piece) && !bytes_is_word(piece.text, "none") &&
        !bytes_is_word(piece.text, "string")) {
        show(scan, key, piece.text, (struct bytes){0});
    }
    (void)keys_flush(&scan->job); /* wants_more() tells */
    return outcome;
}

/* *cursor: in `scan->value`, which keeps the reply while values are asked for. */
static enum client_outcome scan_once(struct scan *scan, struct bytes *cursor)
{
    struct keys_job *job = &scan->job;
    struct answer_piece piece, keys;
    struct bytes words[] = {bytes_of_text("SCAN"), *cursor, bytes_of_text("MATCH"),
        buffer_view(&scan->key), bytes_of_text("COUNT"), bytes_of_text("1000")};
    enum client_outcome outcome = client_resp_call(&job->resp, words, 6);
    if (outcome != CLIENT_DONE) return outcome;
    buffer_reset(&scan->value, SIZE_MAX);
    key_text_put(&scan->value, job->resp.reply, FORM_BYTES);
    struct bytes rest = buffer_view(&scan->value);
    if (!keys_take(&rest, ANSWER_ARRAY, &piece) || !keys_take(&rest, ANSWER_BYTES, &piece) ||
        !keys_take(&rest, ANSWER_ARRAY, &keys))
        return keys_strange(job);
    *cursor = piece.text;
    for (int64_t i = 0; i < keys.number && outcome == CLIENT_DONE && page_keys(scan) > 0; i++) {
        if (!keys_take(&rest, ANSWER_BYTES, &piece)) return keys_strange(job);
        if (job->input->values) outcome = show_with_value(scan, piece.text);
        if (!job->input->values) show(scan, piece.text, (struct bytes){0}, (struct bytes){0});
    }
    return outcome;
}

static enum client_outcome scan_unordered(struct scan *scan)
{
    struct bytes prefix = buffer_view(&scan->job.key), cursor = bytes_of_text("0");
    buffer_reset(&scan->key, 0);
    for (size_t i = 0; i < prefix.size; i++) {
        bool special = prefix.at[i] != '\0' && strchr("*?[]\\", prefix.at[i]) != NULL;
        if (special) buffer_printf(&scan->key, "\\");
        key_text_put(&scan->key, bytes_of(prefix.at + i, 1), FORM_BYTES);
    }
    if (buffer_printf(&scan->key, "*") != OK || scan->key.failed) return keys_strange(&scan->job);
    enum client_outcome outcome;
    do {
        outcome = scan_once(scan, &cursor);
    } while (outcome == CLIENT_DONE && wants_more(scan) && !bytes_is_word(cursor, "0"));
    return outcome == CLIENT_DONE || scan->job.done == 0 ? outcome : CLIENT_REFUSED;
}

/* ---- pages ---- */

/* *cursor_out: -1 behind the last page, 0 if the next one begins behind the last key. */
static bool show_reply(struct scan *scan, struct bytes rest, int64_t *cursor_out)
{
    struct answer_piece piece, entries, key, type, value;
    if (!keys_take(&rest, ANSWER_ARRAY, &piece) || !keys_take(&rest, ANSWER_ARRAY, &entries))
        return false;
    for (int64_t i = 0; i < entries.number; i++) {
        if (!keys_take(&rest, ANSWER_ARRAY, &piece) || !keys_take(&rest, ANSWER_BYTES, &key) ||
            !keys_take(&rest, ANSWER_BYTES, &type) || !reply_take(&rest, &value) ||
            key.text.size > KEY_SIZE_MAX)
            return false;
        show(scan, key.text, keys_type(type.text, value.type == ANSWER_BYTES), value.text);
    }
    bool more = keys_take(&rest, ANSWER_INTEGER, &piece);
    *cursor_out = more ? piece.number : -1;
    return more ? piece.number > 0 || entries.number > 0 : keys_take(&rest, ANSWER_NOTHING, &piece);
}

static enum client_outcome over_resp(struct keys_job *job)
{
    struct scan *scan = (struct scan *)job;
    struct client_resp *resp = &job->resp;
    for (int64_t cursor = 0; cursor >= 0 && wants_more(scan);) {
        char keys[24], place[24];
        snprintf(keys, sizeof keys, "%llu", (unsigned long long)page_keys(scan));
        snprintf(place, sizeof place, "%lld", (long long)cursor);
        struct bytes words[7] = {bytes_of_text("DURAMEN.PAGE"), buffer_view(&job->key),
            bytes_of_text("COUNT"), bytes_of_text(keys)};
        size_t count = 4;
        if (!job->input->values) words[count++] = bytes_of_text("NOVALUES");
        if (cursor > 0 || scan->job.done > 0) {
            words[count++] = bytes_of_text(cursor > 0 ? "CURSOR" : "AFTER");
            words[count++] = cursor > 0 ? bytes_of_text(place) : buffer_view(&scan->last);
        }
        enum client_outcome outcome = client_resp_call(resp, words, count);
        if (client_resp_said(resp, "ERR unknown command") || client_resp_said(resp, "NOPERM "))
            return scan->job.done == 0 ? scan_unordered(scan) : CLIENT_UNAVAILABLE;
        if (outcome != CLIENT_DONE) return outcome;
        if (!show_reply(scan, resp->reply, &cursor)) return keys_strange(job);
    }
    return CLIENT_DONE;
}

static bool show_json(struct scan *scan, const json_t *entries)
{
    JSON_EACH (entries, entry) {
        const char *type = json_string_value(json_object_get(entry, "type"));
        if (!key_text_get_member(entry, "key", &scan->key) || scan->key.size > KEY_SIZE_MAX ||
            (type == NULL && !key_text_get_member(entry, "value", &scan->value)))
            return false;
        show(scan, buffer_view(&scan->key),
            keys_type(bytes_of_text(type != NULL ? type : "string"), type == NULL),
            buffer_view(&scan->value));
    }
    return json_is_array(entries);
}

/* The node's own cursor serves only behind a page without keys; it is a dot and a number then. */
static enum client_outcome over_http(struct keys_job *job)
{
    struct scan *scan = (struct scan *)job;
    char passed[32] = "";
    enum client_outcome outcome = CLIENT_DONE;
    for (bool more = true; more && outcome == CLIENT_DONE && wants_more(scan);) {
        struct buffer query = {0};
        struct client_request request = {0};
        buffer_printf(&query, "&limit=%llu", (unsigned long long)page_keys(scan));
        if (passed[0] != '\0' || scan->job.done > 0) {
            buffer_printf(
                &query, "&cursor=%s", passed[0] == '\0' && scan->last.size == 0 ? "." : passed);
            if (passed[0] == '\0') (void)!base64_append(&query, buffer_view(&scan->last), true);
        }
        bool made = buffer_append(&query, "", 1) == OK && !query.failed;
        outcome = made ? keys_http(job, &request, "/kv?prefix=", buffer_view(&job->key),
                             (const char *)query.at)
                       : keys_strange(job);
        json_t *page =
            json_loadb((const char *)request.answer.at, request.answer.size, JSON_ALLOW_NUL, NULL);
        const json_t *entries = json_object_get(page, "entries");
        const char *cursor = json_string_value(json_object_get(page, "cursor"));
        if (outcome == CLIENT_DONE && !show_json(scan, entries)) outcome = keys_strange(job);
        more = cursor != NULL;
        snprintf(passed, sizeof passed, "%s", more && json_array_size(entries) == 0 ? cursor : "");
        json_decref(page);
        buffer_deinit(&request.answer);
        buffer_deinit(&query);
    }
    return outcome;
}

static int run_scan(const struct command_line *line)
{
    struct scan scan = {.job = {.over_resp = over_resp, .over_http = over_http}};
    struct keys_job *job = &scan.job;
    keys_begin(job, line);
    output_begin_stream();
    enum client_outcome outcome = keys_try(job);
    if (outcome != CLIENT_DONE && job->done > 0)
        text_append(job->resp.detail, sizeof job->resp.detail, "; the list is not complete");
    struct bytes prefix = buffer_view(&job->key);
    bool starred = !job->input->hex_key && prefix.size > 0 && prefix.at[prefix.size - 1] == '*';
    if (outcome == CLIENT_DONE && job->done == 0 && starred)
        cli_complain("no key has this prefix; a prefix is not a pattern, so leave the * out");
    buffer_deinit(&scan.last);
    buffer_deinit(&scan.key);
    buffer_deinit(&scan.value);
    return keys_end(job, outcome);
}

static const struct option_spec options[] = {CLIENT_OPTIONS,
    {"values", NULL, OPTION_SWITCH, KEYS_INPUT(values), "", "print each key's value after a tab"},
    {"limit", "N", OPTION_NUMBER, KEYS_INPUT(limit), "", "stop after this many keys", .least = 1,
        .most = INT64_MAX},
    FORM_OPTIONS(
        "print keys and values without quotes and escapes", "print keys and values in hex digits"),
    HEX_KEY_OPTION("PREFIX"), {0}};

static const char *const habits[][2] = {{"prefix", "write `duramen scan PREFIX`"},
    {"match|pattern", "write `duramen scan PREFIX`, or for a pattern `duramen cli KEYS PATTERN`"},
    {NULL}};

const struct subcommand cli_scan = {"scan", "list the keys that begin with a prefix", run_scan,
    KEYS(options), "[PREFIX]", 0, 1, .habits = habits,
    .doc =
        "Prints the keys of the whole cluster that begin with PREFIX, or all, one a line and in "
        "the order of their bytes.\vPREFIX is not a pattern: a * in it is a star. A key or value "
        "that is not one line of text is shown in quotes, with escapes. Finding no key is no "
        "failure.\n\n"
        "Examples:\n"
        "  duramen scan user: --values --limit 10\n"
        "  duramen scan -b sessions | wc -l"};

#include <stdlib.h>

#include "base/text.h"
#include "cli/client/keys.h"

/* `duramen del`: one DEL over RESP; key by key over HTTP, and where a node takes only keys of one slot. */

struct del {
    struct keys_job job;
    struct bytes *words; /* a place for "DEL", then the keys */
    size_t count; /* of keys */
    uint64_t deleted;
    bool singly;
};

static enum client_outcome over_resp(struct keys_job *job)
{
    struct del *del = (struct del *)job;
    while (job->done < del->count) {
        struct answer_piece piece;
        size_t count = del->singly ? 1 : del->count - job->done;
        del->words[job->done] = bytes_of_text("DEL"); /* over a key that is done with */
        enum client_outcome outcome =
            client_resp_call(&job->resp, del->words + job->done, 1 + count);
        if (count > 1 && client_resp_said(&job->resp, "CROSSSLOT ")) {
            del->singly = true;
            continue;
        }
        if (outcome != CLIENT_DONE) return outcome;
        struct bytes rest = job->resp.reply;
        if (!keys_take(&rest, ANSWER_INTEGER, &piece) || piece.number < 0) return keys_strange(job);
        del->deleted += (uint64_t)piece.number;
        job->done += count;
    }
    return CLIENT_DONE;
}

static enum client_outcome over_http(struct keys_job *job)
{
    struct del *del = (struct del *)job;
    for (; job->done < del->count; job->done++) {
        struct client_request request = {.remove = true};
        enum client_outcome outcome =
            keys_http(job, &request, "/kv/", del->words[1 + job->done], "");
        buffer_deinit(&request.answer);
        if (outcome == CLIENT_DONE) del->deleted++;
        if (outcome != CLIENT_DONE && strcmp(request.code, "not_found") != 0) return outcome;
    }
    return CLIENT_DONE;
}

/* The job's `key` gets all of them, one behind the other. */
static void take_keys(struct del *del, const struct command_line *line)
{
    struct buffer *all = &del->job.key;
    del->words[1].size = all->size;
    for (size_t i = 1; i < del->count; i++) {
        size_t before = all->size;
        keys_take_key(line, line->words[i], all);
        del->words[1 + i].size = all->size - before;
    }
    for (size_t i = 1, at = 0; i <= del->count; at += del->words[i++].size)
        del->words[i].at = all->at + at;
}

static int run_del(const struct command_line *line)
{
    struct del del = {.job = {.over_resp = over_resp, .over_http = over_http, .writes = true},
        .count = line->word_count};
    struct keys_job *job = &del.job;
    keys_begin(job, line);
    del.words = calloc(1 + del.count, sizeof *del.words);
    if (del.words == NULL) {
        job->out.failed = true;
        return keys_end(job, CLIENT_DONE);
    }
    take_keys(&del, line);
    enum client_outcome outcome = keys_try(job);
    free(del.words);
    bool absent = outcome == CLIENT_DONE && del.deleted == 0;
    if (outcome == CLIENT_DONE && !output_json()) {
        buffer_printf(&job->out, "%llu\n", (unsigned long long)del.deleted);
    } else if (outcome == CLIENT_DONE && !absent) {
        struct json_writer json = json_begin_document(&job->out);
        json_put_uint(&json, "deleted", del.deleted);
        json_end_document(&json);
    } else if (outcome != CLIENT_DONE && job->done > 0) {
        text_append(job->resp.detail, sizeof job->resp.detail,
            "; the first %zu of the %zu keys are gone", (size_t)job->done, del.count);
    }
    int code = keys_end(job, outcome);
    if (!absent || code != CLI_DONE) return code;
    return cli_error(
        CLI_ABSENT, del.count == 1 ? "there is no such key" : "none of these keys exists");
}

static const struct option_spec options[] = {CLIENT_OPTIONS, HEX_KEY_OPTION("each KEY"), {0}};

static const char by_prefix[] =
    "write `duramen scan PREFIX --hex | xargs -r duramen del --hex-key`, with your flags on both";
static const char *const habits[][2] = {{"prefix", by_prefix}, {NULL}};

const struct subcommand cli_del = {"del", "delete keys", run_del, KEYS(options), "KEY...", 1,
    SIZE_MAX, .missing = "which keys? write: del KEY...", .habits = habits,
    .doc = "Deletes keys, and prints how many of them existed.\v"
           "Exit code 5: none of them existed. The keys are not deleted in one transaction. A key "
           "that begins with - must follow --.\n\n"
           "Examples:\n"
           "  duramen del greeting user:1\n"
           "  duramen scan session: --hex | xargs -r duramen del --hex-key"};

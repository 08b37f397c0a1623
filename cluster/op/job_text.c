#include <stdlib.h>

#include "base/check.h"
#include "cluster/call/waiter.h"
#include "cluster/op/execute.h"
#include "cluster/op/job.h"
#include "cluster/op/pipeline.h"
#include "cluster/op/rights.h"

/* From a job's name to its text.
 *
 * The text is asked for anew each time, where its range is led: so whoever was told that a job is defined runs that
 * text, through whatever node. The client's door keeps the command meanwhile, as it does when there is no room, and
 * gives it once more when the text is here. The question does not go the way of the client's commands, so it waits
 * until none is in flight that may define the job. */

struct job_found {
    struct waiter waiter;
    struct rpc rpc;
    bool known;
    struct answer_failure failure; /* if there is one */
    struct buffer text; /* with its name; empty: there is no such job */
    struct bytes *argv; /* of the command, with the text in its place */
};

/* ---- as an argument ---- */

bool job_name_is_legal(struct bytes name)
{
    for (size_t i = 0; i < name.size; i++) {
        uint8_t byte = name.at[i], small = byte | 0x20;
        bool letter = small >= 'a' && small <= 'z';
        bool other = (byte >= '0' && byte <= '9') || byte == '_' || byte == '.' || byte == '-';
        if (!letter && !(other && i > 0)) return false;
    }
    return name.size > 0 && name.size <= JOB_NAME_MAX;
}

/* No name begins like that. */
enum { TEXT_FOLLOWS = 0 };

void job_put_text(struct buffer *out, struct bytes name, struct bytes text)
{
    codec_put_u8(out, TEXT_FOLLOWS);
    codec_put_text(out, name);
    codec_put_text(out, text);
}

bool job_get_text(struct bytes argument, struct bytes *name_out, struct bytes *text_out)
{
    struct codec_reader reader = {.rest = argument};
    if (codec_get_u8(&reader) != TEXT_FOLLOWS) return false;
    *name_out = codec_get_text(&reader);
    *text_out = codec_get_text(&reader);
    return codec_at_end(&reader);
}

/* ---- asking ---- */

static void on_text(void *ctx, struct rpc_reply *reply)
{
    struct job_found *found = ctx;
    const struct answer_failure *failure = rpc_failure(reply);
    ASSERT(!found->known);
    found->known = true;
    if (failure != NULL) {
        found->failure = *failure;
    } else {
        struct bytes with_name = codec_get_text(&reply->reader);
        if (buffer_append(&found->text, with_name.at, with_name.size) != OK)
            found->failure = answer_failure_of(ANSWER_FAILED, "out of memory");
    }
    client_unblock(found->waiter.client);
}

void job_put_ask(struct buffer *body, enum job_ask what, struct bytes name)
{
    forward_put_head(body, FORWARD_JOB);
    codec_put_u8(body, (uint8_t)what);
    codec_put_text(body, name);
}

static bool ask(struct job_found *found, struct bytes name)
{
    struct node *node = found->waiter.client->host->node;
    struct buffer body = {0};
    ASSERT(!pipeline_defines(found->waiter.client));
    job_put_ask(&body, JOB_ASK_TEXT, name);
    struct rpc_options options = {
        .range = node_range_of(node, JOB_TEXT_BUCKET, name), .done = on_text};
    return waiter_rpc(&found->waiter, &found->rpc, options, &body) == OK;
}

/* Appends name and text, if there is such a job. */
static enum err read_text(
    struct node *node, enum node_view view, struct bytes name, struct buffer *out)
{
    struct value value;
    enum err err = node_get(node, view, JOB_TEXT_BUCKET, name, &value);
    if (err == OK) job_put_text(out, name, value.bytes);
    return err == ERR_NOT_FOUND ? OK : err;
}

static const char damaged[] = "the text of the job cannot be read: it is damaged";

bool job_answer_text(struct op_host *host, struct bytes name, struct node_execution *execution)
{
    struct node *node = host->node;
    struct buffer found = {0};
    /* also what is about to be committed: who asks may have defined it just now */
    enum err err = read_text(node, NODE_PENDING, name, &found);
    execution->ticket = node_read_ticket(node, execution->range, NODE_PENDING);
    codec_put_u8(execution->reply, FORWARD_DONE);
    codec_put_text(execution->reply, buffer_view(&found));
    if (found.failed) execution->reply->failed = true;
    buffer_deinit(&found);
    return err == OK || execution_fail(execution, ANSWER_DAMAGED, damaged);
}

/* ---- for a client ---- */

/* Which argument names a job that the command runs; 0: none. */
static uint32_t place_of_name(const struct call *call)
{
    uint32_t skipped;
    const struct command *command = command_inner(call->command, call->argc, call->argv, &skipped);
    return command != NULL && command_has(command, COMMAND_JOB) ? skipped + JOB_NAME : 0;
}

/* Looks for the text here, or asks. False: no memory. */
static bool search(struct job_found *found, struct bytes name)
{
    struct op_client *client = found->waiter.client;
    struct node *node = client->host->node;
    ASSERT(!found->waiter.client->blocked && found->text.size == 0);
    if (!node_alone(node)) {
        client->blocked = ask(found, name);
        return client->blocked;
    }
    /* what the client has defined, and was not yet told of, is told before the answer to this */
    enum node_view view = client->awaits_own ? NODE_PENDING : NODE_COMMITTED;
    if (read_text(node, view, name, &found->text) != OK)
        found->failure = answer_failure_of(ANSWER_DAMAGED, damaged);
    found->known = true;
    return !found->text.failed;
}

/* Puts the text in the place of the name. */
static bool substitute(struct job_found *found, struct call *call, uint32_t place)
{
    ASSERT(found->known && place < call->argc);
    if (found->text.size == 0) return true;
    free(found->argv);
    found->argv = malloc(call->argc * sizeof *found->argv);
    if (found->argv == NULL) return false;
    memcpy(found->argv, call->argv, call->argc * sizeof *found->argv);
    found->argv[place] = buffer_view(&found->text);
    call->argv = found->argv;
    call->size += found->text.size;
    return true;
}

/* A client that takes what may be old does so for programs that only read. */
static void look_whether_it_reads(struct job_found *found, struct call *call)
{
    struct bytes name, text;
    struct job_program *program;
    struct job_fault fault;
    if (!call->client->takes_stale || call->command->kind != KIND_JOB_RUN ||
        !job_get_text(buffer_view(&found->text), &name, &text) ||
        job_compile(text, &program, &fault) != OK)
        return;
    if (!job_writes(program)) {
        call->command = command_find(bytes_of_text("job|read"));
        found->argv[JOB_NAME - 1] = bytes_of_text("read");
    }
    job_program_free(program);
}

static void found_end(struct waiter *waiter)
{
    struct job_found *found = (struct job_found *)waiter;
    buffer_deinit(&found->text);
    free(found->argv);
}

static size_t found_bytes(const struct waiter *waiter)
{
    return sizeof(struct job_found) + ((const struct job_found *)waiter)->text.capacity;
}

static const struct waiter_kind waits = {.end = found_end, .bytes = found_bytes};

void job_search_end(struct op_client *client)
{
    struct job_found *found = waiter_find(client, &waits);
    if (found == NULL) return;
    waiter_end(&found->waiter);
}

enum job_search job_search(struct call *call, struct answer_failure *failure_out)
{
    struct op_client *client = call->client;
    uint32_t place = place_of_name(call);
    struct bytes name, text;
    if (place == 0) return JOB_SEARCH_DONE;
    /* who brings a text in the place of a name would not need the right to define a job */
    if (!client_may_all(client) && job_get_text(call->argv[place], &name, &text)) {
        *failure_out = answer_failure_of(ANSWER_WRONG, JOB_NAME_RULE);
        return JOB_SEARCH_FAILED;
    }
    if (!job_name_is_legal(call->argv[place])) return JOB_SEARCH_DONE;
    *failure_out = answer_failure_of(ANSWER_FAILED, "out of memory");
    struct job_found *found = waiter_find(client, &waits);
    if (found == NULL) found = waiter_new(&waits, sizeof *found, call->host, client);
    if (found == NULL) return JOB_SEARCH_FAILED;
    ASSERT(!found->rpc.active);
    if (!found->known && pipeline_defines(client)) {
        pipeline_await(client);
        return JOB_SEARCH_ASKED;
    }
    if (!found->known && !search(found, call->argv[place])) return JOB_SEARCH_FAILED;
    if (!found->known) return JOB_SEARCH_ASKED;
    if (found->failure.error != ANSWER_SOUND) *failure_out = found->failure;
    bool ready = found->failure.error == ANSWER_SOUND && substitute(found, call, place);
    if (ready) look_whether_it_reads(found, call);
    return ready ? JOB_SEARCH_DONE : JOB_SEARCH_FAILED;
}

#include <ctype.h>
#include <stdlib.h>

#include "base/check.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/pipeline.h"
#include "modules/acl/rights.h"
#include "modules/jobs/errand.h"
#include "modules/jobs/job.h"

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
    for (size_t i = 1; i < name.size; i++) {
        uint8_t byte = name.at[i];
        if (!isalnum(byte) && byte != '_' && byte != '.' && byte != '-') return false;
    }
    return name.size > 0 && name.size <= JOB_NAME_MAX && isalpha(name.at[0]);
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

/* Looks for the text here, or asks. False: no memory. */
static bool search(struct job_found *found, struct bytes name)
{
    struct op_client *client = found->waiter.client;
    struct node *node = client->host->node;
    ASSERT(!client->blocked && found->text.size == 0 && !pipeline_defines(client));
    if (!node_alone(node)) {
        if (job_start_ask(&found->waiter, &found->rpc, JOB_ASK_TEXT, name, on_text))
            client_block(client);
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
    const char *form = call->command->read_only_form;
    struct bytes name, text;
    struct job_program *program;
    struct job_fault fault;
    if (!call->client->takes_stale || form == NULL ||
        !job_get_text(buffer_view(&found->text), &name, &text) ||
        job_compile(text, &program, &fault) != OK)
        return;
    if (!job_writes(program)) {
        call->command = command_find(bytes_of_text(form));
        found->argv[JOB_NAME - 1] = bytes_of_text(strchr(form, '|') + 1);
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

static const struct waiter_kind waits = {
    .end = found_end, .bytes = found_bytes, .per_command = true};

/* Puts the job's text in the place of its name. If there is no such job, job_work_of() says so later. */
static struct plan job_receive(struct call *call)
{
    struct op_client *client = call->client;
    struct plan no_memory = plan_refuse(ANSWER_FAILED, "out of memory");
    uint32_t place;
    struct bytes name, text;
    (void)command_inner(call->command, call->argc, call->argv, &place);
    place += JOB_NAME;
    /* who brings a text in the place of a name would not need the right to define a job */
    if (!client_may_all(client) && job_get_text(call->argv[place], &name, &text))
        return plan_refuse(ANSWER_WRONG, JOB_NAME_RULE);
    if (!job_name_is_legal(call->argv[place])) return plan_of(PLAN_PASS);
    struct job_found *found = waiter_find(client, &waits);
    if (found == NULL) found = waiter_new(&waits, sizeof *found, call->host, client);
    if (found == NULL) return no_memory;
    ASSERT(!found->rpc.active);
    if (!found->known && pipeline_defines(client)) return plan_wait(RETRY_ORDER);
    if (!found->known && !search(found, call->argv[place])) return no_memory;
    if (!found->known) return plan_wait(RETRY_METADATA);
    if (found->failure.error != ANSWER_SOUND)
        return plan_refuse(found->failure.error, found->failure.text);
    if (!substitute(found, call, place)) return no_memory;
    look_whether_it_reads(found, call);
    return plan_of(PLAN_PASS);
}

/* An executable reads as a client of its own, so it starts when this client's writes are committed. */
static struct plan job_route(struct call *call)
{
    /* the argument is still a name if no program has that name */
    bool executable = errands_enabled(call->host) && call->command->kind == KIND_JOB_RUN &&
        job_name_is_legal(call->argv[JOB_NAME]);
    if (!executable) return plan_of(job_is_keyless(call) ? PLAN_RUN : PLAN_PASS);
    if (call->client->awaits_own) return plan_wait(RETRY_ORDER);
    return (struct plan){PLAN_DELEGATE, .start = errand_start};
}

const struct command_hooks job_hooks = {
    .receive = job_receive, .route = job_route, .prefers_replica = job_prefers_copy};

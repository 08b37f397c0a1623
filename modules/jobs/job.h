#ifndef MODULES_JOBS_JOB_H
#define MODULES_JOBS_JOB_H

#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/module.h"
#include "exec/call/score.h"
#include "exec/call/waiter.h"
#include "modules/acl/rules/acl.h"
#include "modules/jobs/language/program.h"

/* Jobs: programs (modules/jobs/language/program.h) that run where their keys are.
 *
 * A job's text is a record in the range of its name. Whoever takes a command that runs a job from its client puts the
 * text there in the place of the name. With that the command goes its way like any other that has keys: queued, sent
 * on, or run here. */

enum { JOB_NAME = 2, JOB_NAME_MAX = 64 }; /* which argument of a command the name is; bytes of it */

/* A letter, then letters, digits, '_', '.', '-'. */
bool job_name_is_legal(struct bytes name);
#define JOB_NAME_RULE "a job's name is a letter and up to 63 letters, digits, '_', '.' or '-'"

/* ---- from the name to the text (modules/jobs/job_text.c) ---- */

/* For the rows of the commands that run or submit a job. */
extern const struct command_hooks job_hooks;

/* A name with its text, as one argument. */
void job_put_text(struct buffer *out, struct bytes name, struct bytes text);
/* False: it is only a name. */
bool job_get_text(struct bytes argument, struct bytes *name_out, struct bytes *text_out);

/* For who asks for it: JOB_ASK_TEXT. */
bool job_answer_text(struct op_host *host, struct bytes name, struct node_execution *execution);

/* ---- running (modules/jobs/job_run.c) ---- */

/* What a command says is to run; borrows its arguments. */
struct job_work {
    struct bytes name, text;
    struct job_input input;
};
/* Only the keys and arguments; likewise. */
bool job_input_of(struct call *call, struct job_input *input_out);
/* False: an error is answered. */
bool job_work_of(struct call *call, struct job_work *work_out);
/* The command runs a job that has no keys (KEYS 0): any node can, in a bucket of any mode. */
bool job_is_keyless(const struct call *call);
/* Runs it in the open transaction and appends what it returns to *result. False: an error is answered, and the
 * transaction is as before, unless call->abort. */
bool job_perform(struct call *call, const struct job_work *work, struct buffer *result);
/* The client takes what may be old, and the call is a job that only reads: whether this node's copy is to be used, or
 * the leader's data. */
bool job_prefers_copy(const struct call *call);
/* Answers what job_compile() has found, or (ERR_NOMEM) has not. Returns false. */
bool job_refuse_fault(struct answer *answer, enum err err, const struct job_fault *fault);
/* Answers what a job has returned: a value, several as a list, none as OK. */
void job_answer(struct answer *answer, struct bytes result);

/* ---- the functions of collections (modules/jobs/job_use.c) ---- */

/* The type that a function is for; TYPE_STRING: several. */
uint8_t job_use_type(enum job_use use);
/* As job_store.use, but for type() and expire(). What it gives may be in `room`. The caller looks at work_error(). */
enum err job_use_collection(struct collection *collection, const struct job_request *request,
    char room[SCORE_TEXT_MAX], struct job_reply *reply_out) MUST_CHECK;

/* ---- later (modules/jobs/job_later.c) ---- */

enum { JOB_WAITING_MAX = 10000, JOB_KEPT_MS = 3600 * 1000 }; /* of a range; the result */
enum { JOB_ID_MAX = 40 }; /* bytes */
/* Returns the factor of a range's limits. Gathered databases have as much room as they would if they were spread. */
uint32_t job_limit_factor(const struct node *node, uint16_t range);

enum job_state { JOB_STATE_WAITING, JOB_STATE_FINISHED, JOB_STATE_FAILED, JOB_STATE_CANCELLED };
const char *job_state_name(enum job_state state);
struct job_record {
    enum job_state state;
    struct bytes
        name; /* with a space and rights_owner() of who submitted it, unless that is empty */
    struct bytes result; /* finished: as of job_run(); failed: the error */
};
/* Reads a record of JOB_WAITING_BUCKET or JOB_ENDED_BUCKET; false: it is none. */
bool job_read(uint16_t bucket, struct bytes record, struct job_record *job_out);
/* Takes the owner off the name in a record. False: the job is another user's, and the client may not use all keys of
 * all buckets in this way. To such a client there is no such job. */
bool job_is_open_to(const struct op_client *client, enum acl_access access, struct bytes *name);
/* What is known of a job: ERR_NOT_FOUND, or its record in JOB_ENDED_BUCKET, empty while it waits. */
enum err job_look(
    struct node *node, enum node_view view, struct bytes id, struct bytes *record_out) MUST_CHECK;
#define JOB_UNKNOWN "there is no job with this id; results are kept for an hour"
/* Answers state and result, by what job_look() has found; JOB_UNKNOWN if the job has ended and is another user's. */
void job_answer_end(struct call *call, struct bytes record);

/* Runs a job of a range that this node leads, if it still waits. False: not now. */
bool job_run_waiting(struct op_host *host, uint16_t range, struct bytes id);
/* As module.may_regroup(): a job runs in the range that its id names, so those of the bucket must have run. */
bool job_may_regroup(struct op_host *host, uint16_t range, uint16_t bucket);
/* Where the record of a job that waits has the u16 of its bucket. */
enum { JOB_BUCKET_AT = 1 };
/* Takes the generation of that number off the record; false: it is no record of a job that waits. */
bool job_take_generation(struct bytes *record, uint32_t *generation_out);
/* Appends what is left of a record then, with this generation. ERR_NOMEM. */
enum err job_put_record(struct buffer *out, struct bytes record, uint32_t generation) MUST_CHECK;
/* The id that a job of another cluster has here, by its record: another one if its keys are in another range. */
struct bytes job_id_here(
    struct op_host *host, struct bytes id, struct bytes record, uint8_t at[KEY_SIZE_MAX]);
/* What those await who want to know how it ended: node_wake(). */
uint64_t job_awaits(struct bytes id);
/* JOB SUBMIT, RESULT and CANCEL. */
void job_run_submit(struct call *call);
void job_run_result(struct call *call);
void job_run_cancel(struct call *call);

/* ---- those that wait, in the order of their submission (modules/jobs/job_queue.c) ---- */

/* For a job that is submitted in the open transaction: an id that no other has had, and that says where the job is, as
 * its key hashes to the range. The job will run behind all others of the range. Empty: no memory. */
struct bytes job_new_id(struct op_host *host, uint16_t range, uint8_t at[KEY_SIZE_MAX]);
/* Jobs may wait in a range that this node leads: they run in the next turns. */
void job_ready(struct op_host *host, uint16_t range);
/* How many there are. */
uint32_t job_queue_length(const struct op_host *host);
extern struct module job_module;

/* What the module keeps in a host. */
struct job_host {
    struct job_queue *queue; /* NULL: no job has waited yet */
    struct errands *errands; /* NULL before errands_open(), and in the simulator */
    uint64_t runs, runs_on_copies; /* where the keys are led, and elsewhere */
};
static inline struct job_host *job_host(const struct op_host *host)
{
    return &MODULE_STATE(host, job_module, struct job_host);
}

/* ---- what others ask (modules/jobs/job_ask.c) ---- */

/* What FORWARD_JOB asks a range: u8, and a name or id. */
enum job_ask {
    JOB_ASK_TEXT, /* -> u8 result, the text of a job with its name, or nothing */
    JOB_ASK_STATE, /* -> u8 result, the record of job_look() */
    JOB_ASK_END, /* the same, and it waits a while for the end */
    JOB_ASK_LIST, /* of jobs that were submitted -> u8 result, {id, u8 state, name} ... */
    JOB_ASK_NAMES, /* of jobs that are defined, in the same form */
};
void job_put_ask(struct buffer *body, enum job_ask what, struct bytes name);
/* Starts the waiter's RPC to the range of a name or id. False: no memory. */
bool job_start_ask(
    struct waiter *waiter, struct rpc *rpc, enum job_ask what, struct bytes name, rpc_done *done);
bool job_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution);

#endif

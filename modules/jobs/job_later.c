
#include "base/check.h"
#include "base/hash.h"
#include "base/text.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/buckets/usage.h"
#include "exec/call/mode.h"
#include "exec/dispatch/once.h"
#include "modules/acl/rights.h"
#include "modules/jobs/job.h"
#include "modules/quota/quota.h"
#include "resp/reply.h"

/* Jobs that run after their client was answered.
 *
 * A job that waits is a record in the range of its keys, with its text as it was when it was submitted. Whoever leads
 * the range runs it. One transaction writes what the program does, removes the record, and keeps the result: so the
 * effects are there exactly once, whatever dies when, and there is no lock that could outlive its holder.
 *
 * That some may wait is told by whoever submits, by those who ask for a result, and, since the records have a time at
 * which they are due, by the node itself: so jobs of a leader that is gone are found, too. */

enum {
    RECORD_VERSION = 1,
    RECORD_LATER = 2, /* waits in a later generation of numbers of buckets than the first */
    DUE_MS = 1000, /* until the node tells of a record, if it still is there */
};

/* ---- records ---- */

/* As it waits: u8 version | u16 bucket | u64 submitted | the arguments of its command, with the text; and with
 * RECORD_LATER | u32 generation that there was (node_bucket_state()). */
struct waiting {
    uint16_t bucket;
    uint32_t generation;
    struct forward_arguments arguments;
};

static bool read_waiting(struct bytes record, struct waiting *waiting_out)
{
    struct codec_reader reader = {.rest = record};
    uint8_t version = codec_get_u8(&reader);
    waiting_out->bucket = codec_get_u16(&reader);
    (void)codec_get_u64(&reader); /* submitted */
    bool sound = (version == RECORD_VERSION || version == RECORD_LATER) &&
        forward_get_arguments(&reader, &waiting_out->arguments);
    if (version == RECORD_LATER) waiting_out->generation = codec_get_u32(&reader);
    return sound && codec_at_end(&reader);
}

bool job_read(uint16_t bucket, struct bytes record, struct job_record *job_out)
{
    struct codec_reader reader = {.rest = record};
    struct job_record job = {.state = JOB_STATE_WAITING};
    struct bytes text;
    uint8_t version = codec_get_u8(&reader);
    bool known = version == RECORD_VERSION;
    if (bucket == JOB_WAITING_BUCKET) {
        known = known || version == RECORD_LATER;
        (void)codec_get_u16(&reader);
        (void)codec_get_u64(&reader);
        (void)codec_get_u32(&reader);
        for (uint32_t i = 0; i < JOB_NAME; i++)
            (void)codec_get_text(&reader);
        known = known && job_get_text(codec_get_text(&reader), &job.name, &text);
    } else {
        job.state = (enum job_state)codec_get_u8(&reader);
        job.name = codec_get_text(&reader);
        job.result = codec_get_text(&reader);
    }
    if (known && !reader.failed) *job_out = job;
    return known && !reader.failed;
}

bool job_is_open_to(const struct op_client *client, enum acl_access access, struct bytes *name)
{
    struct bytes owner = *name;
    (void)text_cut(&owner, ' ', name);
    return bytes_equal(owner, rights_owner(client)) || client_may_use_all(client, access);
}

const char *job_state_name(enum job_state state)
{
    static const char *const names[] = {"waiting", "finished", "failed", "cancelled"};
    return (size_t)state < sizeof names / sizeof *names ? names[state] : "unknown";
}

uint64_t job_awaits(struct bytes id)
{
    return hash64(JOB_WAITING_BUCKET, id);
}

/* The bucket of a job that waits; NODE_SPREAD: it was dropped, or the record cannot be read. */
static uint16_t bucket_of(struct node *node, struct bytes id)
{
    struct waiting waiting = {0};
    struct value value;
    bool there = node_get(node, NODE_PENDING, JOB_WAITING_BUCKET, id, &value) == OK &&
        read_waiting(value.bytes, &waiting) &&
        node_bucket_state(node, waiting.bucket, waiting.generation) == NODE_BUCKET_THERE;
    forward_arguments_deinit(&waiting.arguments);
    return there ? waiting.bucket : NODE_SPREAD;
}

/* Counts the job's record for the quota of its bucket, in the place of an earlier one. False: no room, which is
 * answered. */
static bool charge(struct call *call, uint16_t bucket, struct bytes id, size_t size)
{
    struct node *node = call->node;
    uint16_t range = node_range_of(node, JOB_WAITING_BUCKET, id);
    if (node_charge(node, range, bucket, id, size, node_now_ms(node) + JOB_KEPT_MS)) return true;
    call_refuse_no_room(call, ERR_TOO_LARGE);
    return false;
}

/* In the open transaction: the job does not wait any more. False: no room, which is answered. */
static bool put_end(struct call *call, struct bytes id, const struct job_record *ended)
{
    struct buffer record = {0};
    ASSERT(ended->state != JOB_STATE_WAITING && call->view == NODE_PENDING);
    codec_put_u8(&record, RECORD_VERSION);
    codec_put_u8(&record, (uint8_t)ended->state);
    codec_put_text(&record, ended->name);
    codec_put_text(&record, ended->result);
    bool done = !record.failed && charge(call, bucket_of(call->node, id), id, record.size) &&
        call_put_hidden(call, JOB_ENDED_BUCKET, id, buffer_view(&record),
            node_now_ms(call->node) + JOB_KEPT_MS) &&
        call_delete_hidden(call, JOB_WAITING_BUCKET, id);
    if (record.failed) reply_no_memory(call);
    buffer_deinit(&record);
    if (done) node_wake(call->node, job_awaits(id));
    return done;
}

/* ---- running one ---- */

/* The words of the error that the answer is. */
static struct bytes error_text(const struct answer *answer)
{
    struct bytes rest = buffer_view(answer->out);
    struct answer_piece piece = {0};
    (void)reply_take(&rest, &piece);
    return piece.text;
}

/* The quota applies to what the job writes and to its result, together. */
static bool finish(struct call *call, struct bytes id, const struct job_work *work)
{
    struct quota_mark mark;
    struct buffer result = {0};
    bool limited = call->host->quotas != NULL;
    if (limited) quota_before(call, &mark);
    bool done = job_perform(call, work, &result);
    struct job_record ended = {
        .state = JOB_STATE_FINISHED, .name = work->name, .result = buffer_view(&result)};
    if (done && put_end(call, id, &ended) && limited) quota_after(call, &mark);
    buffer_deinit(&result);
    return done && call->answer.error == ANSWER_SOUND;
}

/* Runs the job and records its end, in the open transaction. The call has no command if the job's record cannot be
 * read. False: try again later. */
static bool perform(struct call *call, struct bytes id, enum node_bucket_state state)
{
    struct job_work work = {0};
    uint16_t range;
    /* the record of a job that fails before it runs needs its owner, too */
    if (call->command != NULL && call->argc > JOB_NAME)
        (void)job_get_text(call->argv[JOB_NAME], &work.name, &work.text);
    if (call->command == NULL) {
        answer_error(&call->answer, ANSWER_DAMAGED, "the stored record of this job cannot be read");
    } else if (state == NODE_BUCKET_GONE) {
        reply_error(call, "its bucket was dropped");
    } else if (!command_range(
                   call->node, call->bucket, call->command, call->argc, call->argv, &range) ||
        range != call->range) {
        /* it is from a cluster with fewer ranges, or the keys are together now */
        answer_error(&call->answer, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
    } else if (job_work_of(call, &work) && finish(call, id, &work)) {
        return true;
    }
    ASSERT(call->answer.error != ANSWER_SOUND);
    if (call->retry != RETRY_NONE) return false;
    /* only why it has failed is kept: also if there can be no room for what it writes */
    node_txn_abort(call->node);
    node_txn_begin(call->node);
    struct job_record ended = {
        .state = JOB_STATE_FAILED, .name = work.name, .result = error_text(&call->answer)};
    return put_end(call, id, &ended);
}

bool job_run_waiting(struct op_host *host, uint16_t range, struct bytes id)
{
    struct node *node = host->node;
    struct value value;
    ASSERT(node_serves(node, range));
    if (node_get(node, NODE_PENDING, JOB_WAITING_BUCKET, id, &value) != OK) return true;
    if (node_admit(node, value.bytes.size) != OK) return false;
    struct waiting waiting = {0};
    bool sound = read_waiting(value.bytes, &waiting);
    struct buffer answer = {0};
    struct op_client client = {.host = host, .address = "a job", .name = ""};
    struct call call = {.host = host,
        .client = &client,
        .node = node,
        .argc = waiting.arguments.argc,
        .argv = waiting.arguments.argv,
        .answer = {.format = resp_format(client.dialect), .out = &answer},
        .bucket = waiting.bucket,
        .range = range,
        .view = NODE_PENDING};
    if (sound) call.command = command_resolve(call.argc, call.argv, NULL);
    enum node_bucket_state state = node_bucket_state(node, waiting.bucket, waiting.generation);
    bool known = !sound ||
        (state != NODE_BUCKET_UNHEARD && !node_bucket_is_frozen(node, range, waiting.bucket));
    if (known) node_txn_begin(node);
    bool done = known && perform(&call, id, state);
    /* if it comes to nothing, the record is still there */
    if (done || known) (void)node_txn_end(node, done);
    buffer_deinit(&answer);
    forward_arguments_deinit(&waiting.arguments);
    return done;
}

struct search {
    uint16_t bucket;
    bool found;
};

static bool is_of_other_bucket(void *ctx, struct bytes id, const struct value *record)
{
    struct search *search = ctx;
    (void)id;
    search->found = record->bytes.size >= JOB_BUCKET_AT + sizeof(uint16_t) &&
        load_u16(record->bytes.at + JOB_BUCKET_AT) == search->bucket;
    return !search->found;
}

bool job_may_regroup(struct op_host *host, uint16_t range, uint16_t bucket)
{
    enum { FEW = 256 }; /* these can run while the bucket is closed, when no more are submitted */
    if (node_bucket_closing(host->node, bucket) == 0 &&
        node_count(host->node, NODE_PENDING, range, JOB_WAITING_BUCKET) < FEW)
        return true;
    struct search search = {.bucket = bucket};
    struct node_position position = {.only_range = range};
    bool done;
    (void)!node_walk(host->node, NODE_PENDING, JOB_WAITING_BUCKET, &position, UINT64_MAX, &done,
        is_of_other_bucket, &search); /* damaged ones are no jobs any more */
    return !search.found;
}

/* ---- commands in the range of the job ---- */

uint32_t job_limit_factor(const struct node *node, uint16_t range)
{
    enum { FACTOR_MAX = 64 };
    uint32_t ranges = node_ranges(node);
    if (range != SHARED_RANGE) return 1;
    return ranges < FACTOR_MAX ? ranges : FACTOR_MAX;
}

/* There may be no more of them; false: an error is answered. */
static bool has_room(struct call *call, uint16_t range)
{
    struct node *node = call->node;
    uint32_t limit = JOB_WAITING_MAX * job_limit_factor(node, range);
    if (node_count(node, NODE_PENDING, range, JOB_WAITING_BUCKET) < limit) return true;
    if (!node_counted(node)) {
        /* there may be fewer */
        call->abort = true;
        call->retry = RETRY_TIME;
        return answer_error(
            &call->answer, ANSWER_AGAIN, "jobs are being counted; nothing was changed");
    }
    return answer_error(&call->answer, ANSWER_NO_ROOM,
        "%u jobs wait already in this range of keys; nothing was changed", limit);
}

/* Appends the arguments of the call, with its owner behind the job's name. */
static void put_arguments(
    struct buffer *record, const struct call *call, const struct job_work *work)
{
    struct bytes owner = rights_owner(call->client);
    struct buffer name = {0}, text = {0};
    (void)!buffer_append(&name, work->name.at, work->name.size); /* name.failed */
    if (owner.size > 0) buffer_printf(&name, " %.*s", (int)owner.size, (const char *)owner.at);
    job_put_text(&text, buffer_view(&name), work->text);
    codec_put_u32(record, call->argc);
    for (uint32_t i = 0; i < call->argc; i++)
        codec_put_text(record, i == JOB_NAME ? buffer_view(&text) : call->argv[i]);
    if (name.failed || text.failed) record->failed = true;
    buffer_deinit(&name);
    buffer_deinit(&text);
}

void job_run_submit(struct call *call)
{
    struct job_work work;
    uint16_t range;
    if (!call_has(call, MODE_JOBS)) {
        answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "jobs cannot be submitted in a directory bucket; use JOB RUN");
        return;
    }
    if (!job_work_of(call, &work)) return;
    if (work.input.key_count == 0) {
        reply_error(
            call, "a submitted job needs at least one key; run one without keys with JOB RUN");
        return;
    }
    if (!command_range(call->node, call->bucket, call->command, call->argc, call->argv, &range)) {
        answer_error(&call->answer, ANSWER_SEVERAL_RANGES, SEVERAL_RANGES_TEXT);
        return;
    }
    if (!has_room(call, range)) return;
    uint8_t at[KEY_SIZE_MAX];
    struct bytes id = job_new_id(call->host, range, at);
    ASSERT_IF(id.size > 0, node_range_of(call->node, JOB_WAITING_BUCKET, id) == range);
    struct buffer record = {0};
    int64_t now_ms = node_now_ms(call->node);
    uint32_t generation = node_bucket_generation(call->node);
    codec_put_u8(&record, generation == 0 ? RECORD_VERSION : RECORD_LATER);
    codec_put_u16(&record, call->bucket);
    codec_put_u64(&record, (uint64_t)now_ms);
    put_arguments(&record, call, &work);
    if (generation != 0) codec_put_u32(&record, generation);
    if (record.failed || id.size == 0) {
        reply_no_memory(call);
    } else if (call_put_hidden(
                   call, JOB_WAITING_BUCKET, id, buffer_view(&record), now_ms + DUE_MS) &&
        charge(call, call->bucket, id, record.size)) {
        answer_bytes(&call->answer, id);
    }
    buffer_deinit(&record);
}

enum err job_look(struct node *node, enum node_view view, struct bytes id, struct bytes *record_out)
{
    struct value value = {0};
    *record_out = value.bytes;
    enum err err = node_get(node, view, JOB_WAITING_BUCKET, id, &value);
    if (err != ERR_NOT_FOUND) return err;
    TRY(node_get(node, view, JOB_ENDED_BUCKET, id, &value));
    *record_out = value.bytes;
    return OK;
}

/* The record of the job that is named, empty while it waits, and what follows the name there. False: an error is
 * answered. */
static bool find(struct call *call, struct bytes *record_out, struct bytes *owner_out)
{
    struct bytes id = call->argv[JOB_NAME];
    struct job_record job = {.name = bytes_of_text("")};
    struct value waiting;
    enum err err = job_look(call->node, call->view, id, record_out);
    if (err == OK && record_out->size > 0) {
        (void)job_read(JOB_ENDED_BUCKET, *record_out, &job);
    } else if (err == OK) {
        err = node_get(call->node, call->view, JOB_WAITING_BUCKET, id, &waiting);
        if (err == OK) (void)job_read(JOB_WAITING_BUCKET, waiting.bytes, &job);
    }
    struct bytes name = job.name;
    bool writes = command_has(call->command, COMMAND_WRITE);
    if (err == OK && !job_is_open_to(call->client, writes ? ACL_WRITE : ACL_READ, &name))
        err = ERR_NOT_FOUND;
    *owner_out = bytes_skip(job.name, name.size);
    if (err == ERR_NOT_FOUND)
        reply_error(call, JOB_UNKNOWN);
    else if (err != OK)
        answer_error(&call->answer, ANSWER_DAMAGED, "the job cannot be read: %s", err_text(err));
    return err == OK;
}

void job_answer_end(struct call *call, struct bytes record)
{
    struct answer *answer = &call->answer;
    struct job_record ended = {.state = JOB_STATE_WAITING};
    bool readable = record.size == 0 || job_read(JOB_ENDED_BUCKET, record, &ended);
    /* a record that cannot be read belongs to the user `default` */
    if (record.size > 0 && !job_is_open_to(call->client, ACL_READ, &ended.name)) {
        answer_error(answer, ANSWER_WRONG, JOB_UNKNOWN);
        return;
    }
    if (!readable) {
        answer_error(answer, ANSWER_DAMAGED, "the stored record of this job cannot be read");
        return;
    }
    answer_array(answer, 2);
    answer_text(answer, job_state_name(ended.state));
    if (ended.state == JOB_STATE_FINISHED)
        job_answer(answer, ended.result);
    else if (ended.state == JOB_STATE_FAILED)
        answer_bytes(answer, ended.result);
    else
        answer_null(answer);
}

void job_run_result(struct call *call)
{
    struct bytes record, owner;
    if (find(call, &record, &owner)) job_answer_end(call, record);
}

void job_run_cancel(struct call *call)
{
    struct bytes record, id = call->argv[JOB_NAME];
    struct job_record ended = {.state = JOB_STATE_CANCELLED};
    if (!find(call, &record, &ended.name)) return;
    if (record.size > 0 || put_end(call, id, &ended))
        answer_integer(&call->answer, record.size == 0);
}

/* ---- jobs of another cluster ---- */

bool job_take_generation(struct bytes *record, uint32_t *generation_out)
{
    enum { HEAD = 11, END = sizeof *generation_out };
    *generation_out = 0;
    if (record->size < HEAD) return false;
    if (record->at[0] != RECORD_LATER) return record->at[0] == RECORD_VERSION;
    if (record->size < HEAD + END) return false;
    record->size -= END;
    *generation_out = load_u32(record->at + record->size);
    return true;
}

enum err job_put_record(struct buffer *out, struct bytes record, uint32_t generation)
{
    ASSERT(record.size > 0);
    codec_put_u8(out, generation == 0 ? RECORD_VERSION : RECORD_LATER);
    TRY(buffer_append(out, record.at + 1, record.size - 1));
    if (generation != 0) codec_put_u32(out, generation);
    return out->failed ? ERR_NOMEM : OK;
}

struct bytes job_id_here(
    struct op_host *host, struct bytes id, struct bytes record, uint8_t at[KEY_SIZE_MAX])
{
    struct waiting waiting = {0};
    uint16_t range = node_range_of(host->node, JOB_WAITING_BUCKET, id);
    bool sound = read_waiting(record, &waiting);
    const struct command *command =
        sound ? command_resolve(waiting.arguments.argc, waiting.arguments.argv, NULL) : NULL;
    uint16_t wanted = range;
    if (command != NULL)
        (void)command_range(host->node, waiting.bucket, command, waiting.arguments.argc,
            waiting.arguments.argv, &wanted);
    forward_arguments_deinit(&waiting.arguments);
    const uint8_t *close = id.size == 0 ? NULL : memchr(id.at, '}', id.size);
    if (wanted == 0 || wanted == range || id.size > JOB_ID_MAX || close == NULL ||
        close + 2 > id.at + id.size)
        return id;
    struct bytes number = bytes_of(close + 2, id.size - (size_t)(close + 2 - id.at));
    return bytes_of(at, once_key(host, wanted, 'j', number, at));
}

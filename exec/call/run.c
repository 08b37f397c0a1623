#include "base/check.h"
#include "base/units.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/level.h"
#include "cluster/node/txn/marks.h"
#include "exec/call/backpressure.h"
#include "exec/call/busy.h"
#include "exec/call/collections.h"
#include "exec/call/hooks.h"
#include "exec/call/wait.h"
#include "exec/wire/wire.h"

/* From a command to its answer and what that waits for.
 *
 * A write is evaluated at once over the pending view and proposed as one entry; its answer leaves when that entry is
 * committed. A read sees committed state and waits until a majority has confirmed that this node still leads; on a
 * single node, for nothing. Who may have written what it now reads takes the pending view, and its answer waits for the
 * newest entry that is pending: what it has shown must not be lost again. The same goes for a write that came to no
 * effect (SET NX of a key that is there).
 *
 * An error means that nothing was changed: the transaction is dropped. */

struct exec_hooks exec_hooks;

struct answer client_answer(const struct op_client *client)
{
    return (struct answer){.format = resp_format(client->dialect), .out = client->out};
}

struct call client_call(struct op_client *client, const struct command *command, uint32_t argc,
    const struct bytes *argv)
{
    struct op_host *host = client->host;
    return (struct call){
        .host = host,
        .client = client,
        .node = host->node,
        .command = command,
        .argc = argc,
        .argv = argv,
        .answer = client_answer(client),
        .bucket = client->bucket,
    };
}

const struct command *call_fenced(const struct call *call)
{
    uint32_t skipped;
    if (call->command->kind != KIND_FENCE) return call->command;
    const struct command *inner = command_inner(call->command, call->argc, call->argv, &skipped);
    return inner != NULL ? inner : call->command;
}

/* Names of undeclared keys that a tracked client's command reads; beyond this, all its keys are invalidated. */
enum { DERIVED_BYTES_MAX = 1 << 20 };

static void put_note(struct call *call, size_t before, struct bytes note)
{
    if (!answer_insert(&call->answer, before, note)) call->answer.out->failed = true;
}

static void put_text_note(struct call *call, size_t before, uint8_t note, struct bytes text)
{
    uint8_t head[1 + sizeof(uint32_t)] = {note};
    store_u32(head + 1, (uint32_t)text.size);
    put_note(call, before, text);
    put_note(call, before, bytes_of(head, sizeof head));
}

static bool take_note(struct codec_reader *reader, uint8_t note)
{
    if (reader->rest.size == 0 || reader->rest.at[0] != note) return false;
    (void)codec_get_u8(reader);
    return true;
}

/* A client with an author is tracked: it wants to know which changes are its own, and what its commands have read. */
static void sign(struct call *call, struct buffer *derived)
{
    struct op_client *client = call->client;
    node_txn_sign(call->node, client->author);
    if (call->host->depth == 0) {
        client->read_nothing = command_has(call->command, COMMAND_SCRIPT);
        *derived = (struct buffer){0};
        client->derived = derived;
    }
    if (call->in_script && command_has(call->command, COMMAND_READ)) client->read_nothing = false;
}

void call_note_derived(const struct call *call, struct bytes key)
{
    struct buffer *derived = call->client->derived;
    if (derived == NULL || derived->failed) return;
    codec_put_text(derived, key);
    if (derived->size > DERIVED_BYTES_MAX) derived->failed = true;
}

static void give_derived(struct op_client *client, struct bytes keys)
{
    if (client->door->derived != NULL) client->door->derived(client, keys);
}

static void tell_derived(struct call *call, size_t before)
{
    const struct buffer *derived = call->client->derived;
    struct bytes keys = derived->failed ? bytes_of("", 0) : buffer_view(derived);
    if (keys.size == 0 && !derived->failed) return;
    if (call->client->door != NULL) {
        give_derived(call->client, keys);
    } else if (node_level(call->node) >= LEVEL_REPLY_NOTES) {
        put_text_note(call, before, NOTE_DERIVED, keys);
    }
}

/* Ends what sign() has begun for the outermost call. `answered`: the call does not run again. */
static void tell_reads(struct call *call, size_t before, bool answered)
{
    struct op_client *client = call->client;
    if (answered) tell_derived(call, before);
    if (answered && client->read_nothing && client->door == NULL &&
        call->answer.error == ANSWER_SOUND)
        put_note(call, before, bytes_of(&(uint8_t){NOTE_READ_NOTHING}, 1));
    buffer_deinit(client->derived);
    client->derived = NULL;
}

static void tell_script_error(struct call *call, size_t before)
{
    if (call->client->door != NULL) {
        call->client->script_error = true;
    } else if (node_level(call->node) >= LEVEL_REPLY_NOTES) {
        put_note(call, before, bytes_of(&(uint8_t){NOTE_SCRIPT_ERROR}, 1));
    }
}

static void send_denials(struct call *call, size_t before, bool answered)
{
    struct buffer *denials = &call->host->denials;
    if (answered) put_text_note(call, before, NOTE_DENIALS, buffer_view(denials));
    buffer_deinit(denials);
}

static void put_time_note(struct call *call, size_t before, uint64_t spent_ns)
{
    uint8_t note[1 + sizeof spent_ns] = {NOTE_TIME};
    store_u64(note + 1, spent_ns);
    put_note(call, before, bytes_of(note, sizeof note));
}

struct bytes client_unwrap(struct op_client *client, struct bytes written)
{
    struct codec_reader reader = {.rest = written};
    client->script_error = take_note(&reader, NOTE_SCRIPT_ERROR);
    client->read_nothing = take_note(&reader, NOTE_READ_NOTHING);
    if (take_note(&reader, NOTE_DERIVED)) give_derived(client, codec_get_text(&reader));
    if (take_note(&reader, NOTE_DENIALS)) {
        const struct op_host *host = client->host;
        struct bytes denials = codec_get_text(&reader);
        if (host->denied != NULL) host->denied(host->ctx, client, denials);
    }
    return exec_hooks.take_messages(client, reader.rest);
}

/* The lock is in the range's data, so it is checked where the command runs. Scripts and wrappers pass, and their
 * commands are checked. */
static inline bool passes_lock(struct call *call)
{
    const struct command *command = call->command;
    uint16_t bucket = command_has(command, COMMAND_ALL_BUCKETS) ? NODE_ALL_BUCKETS : call->bucket;
    if ((call->replays || node_bucket_lock(call->node, bucket) == NODE_UNLOCKED) &&
        !call_is_restoring(call))
        return true;
    if (!command_is_of_keys(command) ||
        command_has(command, COMMAND_SCRIPT | COMMAND_WRAPS | COMMAND_NAMES))
        return true;
    if (!call_passes(call, plan_for_lock(call->node, bucket, command_has(command, COMMAND_WRITE))))
        return false;
    /* a blocked client stays blocked during a restore, and the dispatcher checks directory buckets */
    if (call_has_waited(call) || call->place != 0) return true;
    bool flushes = command_has(command, COMMAND_KEYSPACE) &&
        command_has(command, COMMAND_REMOVES) && !call->in_exec && !call->in_script;
    return call_passes(call, plan_for_restore(call->host, call->range, bucket, flushes));
}

static inline void run_function(struct call *call)
{
    const struct phase_reply *reply = call->phase_reply;
    if (reply == NULL) {
        call->command->run(call);
        return;
    }
    answer_again(&call->answer, reply->bytes);
    call->host->keys_found += reply->keys_found;
    call->host->keys_missed += reply->keys_missed;
}

void call_run_in_phase(struct call *call)
{
    struct value_arena *values = node_values(call->node);
    size_t before = answer_size(&call->answer), mark = values->used;
    ASSERT(in_read_phase() && command_reads_keys(call->command));
    call->command->run(call);
    if (call->collections != NULL) call_close_collections(call, before);
    value_arena_release(values, mark);
}

/* The leader's copy of the data may be sound where a follower's is not. */
static void end_tentative(struct call *call, size_t before)
{
    if (call->answer.error == ANSWER_DAMAGED) (void)tentative_read_gives_up();
    /* a script or an EXEC has already stopped at the command that gave up */
    if (!tentative_read.has_given_up || call->retry == RETRY_RELOCATE) return;
    answer_back(&call->answer, before);
    call_retry(call, RETRY_RELOCATE);
}

/* Raises op_host.depth; call_run() lowers it again. */
static inline void run_body(struct call *call)
{
    struct value_arena *values = node_values(call->node);
    size_t before = answer_size(&call->answer), mark = values->used;
    call->host->depth++;
    if (call->wait != NULL && call->wait->is_over && command_has(call->command, COMMAND_BLOCKS)) {
        answer_null_array(&call->answer);
    } else if (passes_lock(call)) {
        run_function(call);
    }
    if (call->collections != NULL) call_close_collections(call, before);
    if (node_txn_has_marks(call->node)) exec_hooks.index_command(call, before);
    if (tentative_read.is_running) end_tentative(call, before);
    value_arena_release(values, mark); /* or a script would hold all that it has read */
}

void call_count(const struct call *call, size_t before, uint64_t spent_ns)
{
    if (command_has(call->command, COMMAND_KEYS) && !call->in_script) {
        node_count_command(
            call->node, call->bucket, call->execution != NULL ? call->execution->origin : 0);
    }
    call->host->ran(call->host->ctx, call, before, spent_ns);
}

/* A transaction or a batch decides for all its commands. Commands without keys cannot be taken back. */
static void await_memory(struct call *call, size_t before)
{
    if (call->in_exec || call->in_series || call->staged != NULL || call->retry != RETRY_NONE ||
        !command_is_of_keys(call->command))
        return;
    (void)call_too_long(call, before); /* notes the size */
    if (!call_awaits_memory(call, answer_size(&call->answer) - before)) return;
    answer_back(&call->answer, before);
    call_retry(call, RETRY_MEMORY);
}

void call_run(struct call *call)
{
    struct op_host *host = call->host;
    ASSERT(call->command->run != NULL && !call->abort && call->retry == RETRY_NONE);
    ASSERT(!in_read_phase());
    size_t before = answer_size(&call->answer);
    bool laps = host->lap_ns != 0 && host->depth == 0;
    uint64_t start_ns = laps ? host->lap_ns : op_clock_ns(host);
    uint64_t sliced_ns = host->sliced_ns;
    call->sliced_ns = 0;
    call->answer.error = ANSWER_SOUND;
    call->answer.is_cut = false;
    call->effects_before = node_txn_effects(call->node);
    call->outbox_before = host->outbox.size;
    bool signs = call->client->author != 0;
    struct buffer derived;
    if (signs) sign(call, &derived);
    if (host->quotas != NULL) {
        exec_hooks.run_within_quota(call, run_body);
    } else {
        run_body(call);
    }
    host->depth--;
    size_t size = answer_size(&call->answer) - before;
    if ((size > CLIENT_LITTLE || call->client->limit == LIMIT_REPLY) && host->depth == 0)
        await_memory(call, before);
    if (host->outbox.size != call->outbox_before) exec_hooks.published(call, before);
    uint64_t spent_ns = op_clock_ns(host) - start_ns;
    if (laps) host->lap_ns = start_ns + spent_ns;
    /* a command is long even if it has never said so */
    if (spent_ns >= NODE_KEEPALIVE_MS * MILLISECOND && host->depth == 0) (void)call_goes_on(call);
    bool answered = call->retry == RETRY_NONE && !call_waits(call);
    if (answered) {
        if (call->phase_reply != NULL) spent_ns += call->phase_reply->spent_ns;
        call->client->ran_ns += spent_ns;
        spent_ns += host->sliced_ns - sliced_ns;
        if (!call->is_counted) call_count(call, before, spent_ns);
    }
    if (host->denials.size > 0 && host->depth == 0) send_denials(call, before, answered);
    if (signs && host->depth == 0) tell_reads(call, before, answered);
    if (call->answer.script_error && answered && host->depth == 0) tell_script_error(call, before);
    if (call->is_part && answered) put_time_note(call, before, spent_ns);
}

void call_run_limited(struct call *call)
{
    size_t before = answer_size(&call->answer);
    call_run(call);
    if (!call_too_long(call, before)) return;
    call_refuse_long(call, before);
    call->host->refused(call->host->ctx, call->client, NULL, call->answer.out, before);
}

void call_run_inner(struct call *call, const struct command *inner)
{
    uint32_t skipped = call->command->inner_at;
    ASSERT(command_has(call->command, COMMAND_WRAPS) && skipped < call->argc);
    struct call one = *call;
    one.command = inner;
    one.argc -= skipped;
    one.argv += skipped;
    one.first_range = 0;
    call_run(&one);
    call->abort = one.abort;
    call->retry = one.retry;
    call->answer.script_error = one.answer.script_error;
    call->answer.is_cut = one.answer.is_cut;
    call->answer.cut_from = one.answer.cut_from;
    /* the transaction is dropped, as of any command that failed */
    call->answer.error = one.answer.error;
}

struct call_savepoint call_savepoint(const struct call *call)
{
    return (struct call_savepoint){
        .node = node_txn_savepoint(call->node), .outbox = call->host->outbox.size};
}

void call_rollback(const struct call *call, const struct call_savepoint *savepoint)
{
    node_txn_rollback(call->node, &savepoint->node);
    call->host->outbox.size = savepoint->outbox;
}

ticket_t call_read_ticket(const struct call *call, enum node_view view)
{
    return node_read_ticket(call->node, call->range != 0 ? call->range : NODE_ALL_RANGES, view);
}

bool call_transact(struct call *call, ticket_t *ticket_out)
{
    struct node *node = call->node;
    ASSERT(command_has(call->command, COMMAND_WRITE) && call->staged == NULL);
    size_t before = answer_size(&call->answer);
    call->view = NODE_PENDING;
    node_txn_begin(node);
    node_txn_share(node);
    if (call->place == 0) node_txn_allow_large(node);
    call_run_limited(call);
    ASSERT_IF(call->retry != RETRY_NONE, call->abort);
    if (call->retry != RETRY_NONE) {
        node_txn_abort(node);
        answer_back(&call->answer, before);
        call->host->throttled +=
            !command_has(call->command, COMMAND_SCRIPT) && call->retry != RETRY_DISK;
        host_end_transaction(call->host);
        return false;
    }
    ticket_t ticket = 0;
    bool waits = call_waits(call);
    if (call->abort || call->answer.out->failed || call->answer.error != ANSWER_SOUND ||
        (waits && call->wait->has_waited)) {
        node_txn_abort(node);
    } else {
        if (call->execution != NULL && !waits) node_remember(node, call->execution);
        ticket = node_txn_commit(node);
    }
    *ticket_out = ticket;
    if (ticket == 0) *ticket_out = call_read_ticket(call, NODE_PENDING);
    host_end_transaction(call->host);
    return true;
}

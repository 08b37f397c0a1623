#include "exec/dispatch/scatter.h"
#include "modules/jobs/job.h"

/* JOB and its kin. */

/* ---- names ---- */

/* The text of the job that is named; false: an error is answered. */
static bool find_text(struct call *call, struct bytes *text_out)
{
    struct bytes name = call->argv[JOB_NAME];
    struct value value = {0};
    enum err err = node_get(call->node, call->view, JOB_TEXT_BUCKET, name, &value);
    if (err == ERR_NOT_FOUND) {
        reply_error(call, "there is no job '%.*s'",
            (int)(name.size < JOB_NAME_MAX ? name.size : JOB_NAME_MAX), (const char *)name.at);
    } else if (err != OK) {
        answer_error(&call->answer, ANSWER_DAMAGED, "the job cannot be read: %s", err_text(err));
    }
    *text_out = value.bytes;
    return err == OK;
}

static void run_define(struct call *call)
{
    struct bytes name = call->argv[JOB_NAME];
    struct buffer text = {0};
    struct job_program *program;
    struct job_fault fault;
    if (!job_name_is_legal(name)) {
        reply_error(call, JOB_NAME_RULE);
        return;
    }
    enum err err = job_plain(call->argv[JOB_NAME + 1], &text, &fault);
    if (err == OK) err = job_compile(buffer_view(&text), &program, &fault);
    if (err == OK) {
        /* any node may come to run it */
        bool known = !job_uses_collections(program) || call_allows_collections(call);
        job_program_free(program);
        if (known && call_put_hidden(call, JOB_TEXT_BUCKET, name, buffer_view(&text), 0))
            reply_ok(call);
    } else {
        (void)job_refuse_fault(&call->answer, err, &fault);
    }
    buffer_deinit(&text);
}

static void run_show(struct call *call)
{
    struct bytes text;
    if (find_text(call, &text)) answer_bytes(&call->answer, text);
}

static void run_drop(struct call *call)
{
    struct bytes text;
    if (!find_text(call, &text)) return;
    if (call_delete_hidden(call, JOB_TEXT_BUCKET, call->argv[JOB_NAME])) reply_ok(call);
}

/* ---- running ---- */

static void run_run(struct call *call)
{
    struct job_work work;
    struct buffer result = {0};
    if (job_work_of(call, &work) && job_perform(call, &work, &result))
        job_answer(&call->answer, buffer_view(&result));
    buffer_deinit(&result);
}

/* ---- JOB WAIT ---- */

/* The range that has the job is asked. It answers when the job has ended or, a while later, that it has not; then it is
 * asked again. */
struct job_wait {
    struct waiter waiter;
    struct rpc rpc;
    bool heard; /* that the job still waits */
};

static void on_deadline(struct waiter *waiter)
{
    if (!((struct job_wait *)waiter)->heard) return;
    struct answer answer = waiter_call(waiter).answer;
    answer_null(&answer);
    waiter_finish(waiter);
}

static void on_end(void *ctx, struct rpc_reply *reply)
{
    struct job_wait *wait = ctx;
    struct bytes id = wait->waiter.command->argv[JOB_NAME];
    struct op_host *host = wait->waiter.host;
    const struct answer_failure *failure = rpc_failure(reply);
    if (failure != NULL && reply->outcome == NODE_REPLIED) {
        waiter_fail(&wait->waiter, failure);
        return;
    }
    struct bytes record = codec_get_text(&reply->reader);
    wait->heard = true; /* or there is no leader, and may be one again before the wait is over */
    if (failure == NULL && record.size > 0) {
        struct call call = waiter_call(&wait->waiter);
        job_answer_end(&call, record);
        waiter_finish(&wait->waiter);
    } else if (op_turn_ns(host) >= wait->waiter.deadline_ns) {
        on_deadline(&wait->waiter);
    } else if (!job_start_ask(&wait->waiter, &wait->rpc, JOB_ASK_END, id, on_end)) {
        waiter_fail(&wait->waiter, NULL);
    }
}

static void run_wait(struct call *call)
{
    enum { WAIT_MAX_MS = 24 * 3600 * 1000 };
    static const struct waiter_kind waits = {
        .wake = on_deadline, .unblock = waiter_unblock_with_null, .is_long = true};
    struct bytes id = call->argv[JOB_NAME];
    int64_t ms;
    if (!bytes_integer(call->argv[JOB_NAME + 1], &ms) || ms < 0 || ms > WAIT_MAX_MS) {
        reply_error(call, "the time to wait is in milliseconds, up to one day");
        return;
    }
    if (id.size > KEY_SIZE_SHORT) {
        reply_error(call, JOB_UNKNOWN);
        return;
    }
    struct job_wait *wait = waiter_new(&waits, sizeof *wait, call->host, call->client);
    uint64_t deadline_ns = op_turn_ns(call->host) + (uint64_t)ms * 1000000;
    if (wait != NULL) waiter_sleep(&wait->waiter, deadline_ns, AWAITS_NOTHING);
    /* the first RPC is answered at once, so the client learns the state however short its timeout is */
    waiter_block(call, wait,
        wait != NULL && job_start_ask(&wait->waiter, &wait->rpc, JOB_ASK_STATE, id, on_end));
}

/* ---- JOB LIST and JOB NAMES ---- */

struct job_list {
    struct waiter waiter;
    struct scatter scatter;
    enum job_ask what; /* JOB_ASK_LIST or JOB_ASK_NAMES */
    struct buffer found; /* as it will be answered */
    uint64_t count;
};

static void ask_list(struct scatter_slot *slot, struct buffer *body)
{
    job_put_ask(
        body, CONTAINER_OF(slot->scatter, struct job_list, scatter)->what, bytes_of_text(""));
}

static bool take_list(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct job_list *list = CONTAINER_OF(slot->scatter, struct job_list, scatter);
    struct answer found = client_answer(list->waiter.client);
    found.out = &list->found;
    while (reader->rest.size > 0 && !reader->failed) {
        struct bytes id = codec_get_text(reader);
        enum job_state state = (enum job_state)codec_get_u8(reader);
        struct bytes name = codec_get_text(reader);
        if (list->what == JOB_ASK_LIST && !job_is_open_to(list->waiter.client, ACL_READ, &name))
            continue;
        list->count++;
        if (list->what == JOB_ASK_LIST) answer_array(&found, 3);
        if (list->what == JOB_ASK_LIST) answer_bytes(&found, id);
        answer_bytes(&found, name);
        if (list->what == JOB_ASK_LIST) answer_text(&found, job_state_name(state));
    }
    if (list->found.failed) reader->failed = true;
    return true;
}

static void on_listed(struct scatter *scatter, const struct answer_failure *failure)
{
    struct job_list *list = CONTAINER_OF(scatter, struct job_list, scatter);
    if (waiter_fail_if(&list->waiter, failure)) return;
    struct call call = waiter_call(&list->waiter);
    size_t before = answer_size(&call.answer);
    answer_array(&call.answer, list->count);
    answer_again(&call.answer, buffer_view(&list->found));
    if (call_too_long(&call, before)) call_refuse_long(&call, before);
    waiter_finish(&list->waiter);
}

static void list_end(struct waiter *waiter)
{
    struct job_list *list = (struct job_list *)waiter;
    scatter_cancel(&list->scatter);
    buffer_deinit(&list->found);
}

static void run_list(struct call *call)
{
    static const struct waiter_kind waits = {.end = list_end};
    struct job_list *list = waiter_new(&waits, sizeof *list, call->host, call->client);
    if (list != NULL) {
        list->what = (enum job_ask)call->command->variant;
        list->scatter = (struct scatter){.host = call->host,
            .first = 1,
            .last = (uint16_t)node_ranges(call->node),
            .ask = ask_list,
            .take = take_list,
            .done = on_listed};
    }
    waiter_block(call, list, list != NULL && scatter_start(&list->scatter) == OK);
}

/* Only ARGS and the job's arguments may follow the keys. */
static bool find_job_keys(const struct command *command, struct key_list *keys)
{
    (void)command;
    uint32_t end = keys->runs[0].first + keys->runs[0].count;
    return end == keys->argc || argument_is(keys->argv[end], "args");
}

const struct command commands_job[] = {
    {"job", -2, 0, NO_KEYS, NULL, "", "1.0.0", "Depends on subcommand", "Commands for jobs"},
    {"job|cancel", 3, COMMAND_WRITE | COMMAND_NAMES | COMMAND_NO_MULTI,
        SPECS(KEY_AT(JOB_NAME, READ_WRITE)), job_run_cancel, "id", "1.0.0", "O(1)",
        "Cancel a job that has not run yet", .categories = "@write @slow @scripting"},
    {"job|define", 4, COMMAND_WRITE | COMMAND_NAMES | COMMAND_NO_MULTI,
        SPECS(KEY_AT(JOB_NAME, READ_WRITE)), run_define, "name program", "1.0.0",
        "O(size of the program)", "Store a program under a name",
        .categories = "@write @slow @scripting"},
    {"job|drop", 3, COMMAND_WRITE | COMMAND_NAMES | COMMAND_REMOVES | COMMAND_NO_MULTI,
        SPECS(KEY_AT(JOB_NAME, READ_WRITE)), run_drop, "name", "1.0.0", "O(1)", "Delete a program",
        .categories = "@write @slow @scripting"},
    {"job|help", 2, 0, NO_KEYS, reply_help, "", "1.0.0", "O(1)",
        "Show helpful text about the different subcommands", .categories = "@slow @scripting"},
    {"job|list", 2, COMMAND_NAMES | COMMAND_FOLLOWS | COMMAND_NO_MULTI, NO_KEYS, run_list, "",
        "1.0.0", "O(N) for N jobs", "List all submitted jobs with their states",
        .variant = JOB_ASK_LIST, .categories = "@read @slow @scripting"},
    {"job|names", 2, COMMAND_NAMES | COMMAND_FOLLOWS | COMMAND_NO_MULTI, NO_KEYS, run_list, "",
        "1.0.0", "O(N) for N programs", "List all programs", .variant = JOB_ASK_NAMES,
        .categories = "@read @slow @scripting"},
    {"job|read", -5, COMMAND_READ | COMMAND_JOB, SPECS(KEYS_COUNTED(JOB_NAME + 2, READ)), run_run,
        "name KEYS key-count key... [ARGS argument...]", "1.0.0", "That of the program",
        "Run a program that only reads", .find_keys = find_job_keys,
        .categories = "@read @slow @scripting", .hooks = &job_hooks},
    {"job|result", 3, COMMAND_READ | COMMAND_NAMES | COMMAND_NO_MULTI,
        SPECS(KEY_AT(JOB_NAME, READ)), job_run_result, "id", "1.0.0", "O(1)",
        "Get the state of a submitted job", .categories = "@read @slow @scripting"},
    {"job|run", -5, COMMAND_WRITE | COMMAND_JOB, SPECS(KEYS_COUNTED(JOB_NAME + 2, READ_WRITE)),
        run_run, "name KEYS key-count key... [ARGS argument...]", "1.0.0", "That of the program",
        "Run a program on the leader of its keys", .kind = KIND_JOB_RUN,
        .read_only_form = "job|read", .find_keys = find_job_keys,
        .categories = "@write @slow @scripting", .hooks = &job_hooks},
    {"job|show", 3, COMMAND_READ | COMMAND_NAMES | COMMAND_NO_MULTI, SPECS(KEY_AT(JOB_NAME, READ)),
        run_show, "name", "1.0.0", "O(1)", "Get the text of a program",
        .categories = "@read @slow @scripting"},
    {"job|submit", -5, COMMAND_WRITE | COMMAND_JOB, SPECS(KEYS_COUNTED(JOB_NAME + 2, READ_WRITE)),
        job_run_submit, "name KEYS key-count key... [ARGS argument...]", "1.0.0", "O(1)",
        "Submit a program to run once in the background", .find_keys = find_job_keys,
        .categories = "@write @slow @scripting", .hooks = &job_hooks},
    {"job|wait", 4, COMMAND_NAMES | COMMAND_FOLLOWS | COMMAND_NO_MULTI, NO_KEYS, run_wait, "id ms",
        "1.0.0", "O(1)", "Wait until a submitted job has ended",
        .categories = "@read @slow @blocking @scripting"},
    {.name = NULL},
};

#include "modules/jobs/executable.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/text.h"
#include "exec/dispatch/op.h"
#include "modules/jobs/child.h"
#include "modules/jobs/job.h"
#include "resp/reply.h"

enum stage {
    STAGE_NEW,
    STAGE_WATCH,
    STAGE_CHILD,
    STAGE_MULTI,
    STAGE_PROGRAM,
    STAGE_EXEC,
    STAGE_ENDED
};

/* What is to become of a key. */
struct change {
    enum { CHANGE_NONE, CHANGE_SET, CHANGE_DELETE } kind;
    int64_t ttl_ms; /* 0: it does not expire */
    size_t at, size; /* of the value, in run.values */
};

struct run {
    const struct executable_config *config;
    enum stage stage;
    struct buffer order; /* the texts borrow from it */
    struct bytes name;
    struct bytes keys[JOB_KEYS_MAX], args[JOB_ARGS_MAX];
    uint32_t key_count, arg_count;
    struct child child;
    bool has_child, child_ended;
    struct change changes[JOB_KEYS_MAX];
    struct buffer values;
    /* whose transaction it is */
    struct op_client client;
    struct buffer out; /* the answer to the command that was submitted last */
    bool submitted, confirmed;
    ticket_t ticket; /* that the reply to that command waits for; 0: none */
    enum run_end end;
    struct buffer text;
};

/* ---- what is to run ---- */

static uint32_t get_texts(struct codec_reader *reader, uint32_t most, struct bytes *texts)
{
    uint32_t count = codec_get_u32(reader);
    if (count > most) reader->failed = true;
    for (uint32_t i = 0; i < count && !reader->failed; i++)
        texts[i] = codec_get_text(reader);
    return reader->failed ? 0 : count;
}

void run_put_order(struct buffer *out, struct bytes name, const struct op_client *client,
    const struct job_input *input)
{
    codec_put_u16(out, client->bucket);
    codec_put_text(out, name);
    forward_put_arguments(out, input->key_count, input->keys);
    forward_put_arguments(out, input->arg_count, input->args);
    if (client->generation != 0) codec_put_u32(out, client->generation);
}

/* ---- the end ---- */

static void end(struct run *run, enum run_end how, struct bytes text)
{
    run->stage = STAGE_ENDED;
    run->end = how;
    (void)!buffer_append(&run->text, text.at, text.size); /* the result stays empty */
}

__attribute__((format(printf, 3, 4))) static void fail(
    struct run *run, enum answer_error error, const char *format, ...)
{
    char text[CHILD_REASON_SIZE + 80];
    int size = snprintf(text, sizeof text, "%s ", answer_word(error));
    TEXT_FORMAT(text + size, sizeof text - (size_t)size, format);
    end(run, RUN_FAILED, bytes_of_text(text));
}

enum run_end run_end(const struct run *run, struct bytes *text_out)
{
    ASSERT(run->stage == STAGE_ENDED);
    *text_out = buffer_view(&run->text);
    return run->end;
}

/* ---- the client of the transaction ---- */

static struct run *run_of(const struct op_client *client)
{
    return CONTAINER_OF(client, struct run, client);
}

static void wake(const struct run *run)
{
    run->client.host->wake(run->client.host->ctx);
}

void run_check_ticket(struct run *run)
{
    if (run->ticket == 0) return;
    enum ticket_state state = node_ticket(run->client.host->node, run->ticket);
    if (state == TICKET_WAITING) return;
    run->ticket = 0;
    run->confirmed = true;
    if (state == TICKET_UNKNOWN && run->stage == STAGE_EXEC)
        fail(run, ANSWER_UNKNOWN, "what the job writes may or may not have been applied");
    else if (state != TICKET_DONE)
        fail(run, ANSWER_UNAVAILABLE,
            "no majority of the replicas of the job's keys can be reached; nothing was changed");
    wake(run);
}

static void on_answered(struct op_client *client, size_t before, ticket_t ticket)
{
    struct run *run = run_of(client);
    (void)before;
    run->ticket = ticket;
    run->confirmed = ticket == 0;
    if (run->confirmed) wake(run);
    run_check_ticket(run);
}

static void on_resume(struct op_client *client)
{
    wake(run_of(client));
}

static void on_give_up(struct op_client *client)
{
    fail(run_of(client), ANSWER_UNKNOWN,
        "out of memory: what the job writes may or may not have been applied");
    wake(run_of(client));
}

static const struct op_door door = {
    .answered = on_answered, .resume = on_resume, .give_up = on_give_up};

struct run *run_new(
    struct op_host *host, const struct executable_config *config, struct bytes order)
{
    struct run *run = calloc(1, sizeof *run);
    if (run == NULL) return NULL;
    run->config = config;
    run->client = (struct op_client){.host = host,
        .door = &door,
        .out = &run->out,
        .dialect = RESP_EXACT,
        .id = ++*config->last_client_id,
        .address = "job",
        .name = "",
        .is_internal = true,
        .known = true};
    if (buffer_append(&run->order, order.at, order.size) == OK) {
        struct codec_reader reader = {.rest = buffer_view(&run->order)};
        run->client.bucket = codec_get_u16(&reader);
        run->name = codec_get_text(&reader);
        run->key_count = get_texts(&reader, JOB_KEYS_MAX, run->keys);
        run->arg_count = get_texts(&reader, JOB_ARGS_MAX, run->args);
        if (!codec_at_end(&reader)) run->client.generation = codec_get_u32(&reader);
        if (codec_at_end(&reader) && job_name_is_legal(run->name)) return run;
    }
    run_free(run);
    return NULL;
}

void run_free(struct run *run)
{
    if (run->has_child && !run->child_ended)
        run->config->unwatch(run->config->loop, run->child.ready_fd);
    if (run->has_child) child_close(&run->child);
    op_client_close(&run->client);
    buffer_deinit(&run->order);
    buffer_deinit(&run->values);
    buffer_deinit(&run->out);
    buffer_deinit(&run->text);
    free(run);
}

bool run_owns(const struct run *run, pid_t process)
{
    return run->has_child && run->child.pid == process;
}

bool run_is_new(const struct run *run)
{
    return run->stage == STAGE_NEW;
}

/* ---- the process ---- */

/* Texts that end with a NUL, one behind the other, and where they are. */
struct texts {
    struct buffer bytes;
    const char *at[JOB_KEYS_MAX + JOB_ARGS_MAX + 16];
    uint32_t count;
    bool broken; /* one of them has a NUL in it */
};

static void add_text(struct texts *texts, const char *name, struct bytes value)
{
    texts->broken |= value.size > 0 && memchr(value.at, 0, value.size) != NULL;
    buffer_printf(&texts->bytes, "%s%.*s%c", name, (int)value.size, (const char *)value.at, 0);
    texts->count++;
}

/* Now that all are there. */
static const char *const *end_texts(struct texts *texts)
{
    const char *at = (const char *)buffer_view(&texts->bytes).at;
    for (uint32_t i = 0; i < texts->count; i++, at += strlen(at) + 1)
        texts->at[i] = at;
    texts->at[texts->count] = NULL;
    return texts->at;
}

/* Where this node takes clients, as a process on the same machine reaches it. */
static void add_address(struct texts *texts, const char *address)
{
    const char *colon = strrchr(address, ':');
    if (colon == NULL) return; /* off */
    struct bytes host = bytes_of(address, (size_t)(colon - address));
    if (host.size > 2 && host.at[0] == '[') host = bytes_of(host.at + 1, host.size - 2);
    if (bytes_equal(host, bytes_of_text("0.0.0.0"))) host = bytes_of_text("127.0.0.1");
    if (bytes_equal(host, bytes_of_text("::"))) host = bytes_of_text("::1");
    add_text(texts, "DURAMEN_HOST=", host);
    add_text(texts, "DURAMEN_PORT=", bytes_of_text(colon + 1));
}

static void add_environment(struct texts *texts, const struct run *run)
{
    char text[32];
    const char *bucket = node_bucket_name(run->client.host->node, run->client.bucket);
    add_text(texts, "PATH=", bytes_of_text("/usr/local/bin:/usr/bin:/bin"));
    add_address(texts, run->config->address);
    add_text(texts, "DURAMEN_BUCKET=", bytes_of_text(bucket == NULL ? "" : bucket));
    snprintf(text, sizeof text, "%u", run->key_count);
    add_text(texts, "DURAMEN_KEYS=", bytes_of_text(text));
    for (uint32_t i = 0; i < run->key_count; i++) {
        snprintf(text, sizeof text, "DURAMEN_KEY_%u=", i + 1);
        add_text(texts, text, run->keys[i]);
    }
}

static void on_child(void *ctx)
{
    struct run *run = ctx;
    run->child_ended = child_step(&run->child);
    if (!run->child_ended) return;
    run->config->unwatch(run->config->loop, run->child.ready_fd);
    wake(run);
}

static void start_child(struct run *run)
{
    const struct executable_config *config = run->config;
    struct texts arguments = {0}, environment = {0};
    char reason[CHILD_REASON_SIZE] = "out of memory";
    add_text(&arguments, "", run->name);
    for (uint32_t i = 0; i < run->arg_count; i++)
        add_text(&arguments, "", run->args[i]);
    add_environment(&environment, run);
    bool whole = !arguments.bytes.failed && !environment.bytes.failed;
    if (whole && (arguments.broken || environment.broken)) {
        fail(run, ANSWER_WRONG,
            "an executable cannot be given a key or an argument with a zero byte");
    } else {
        struct child_command command = {.folder = config->folder,
            .arguments = whole ? end_texts(&arguments) : NULL,
            .environment = whole ? end_texts(&environment) : NULL,
            .time_ms = *config->timeout_s * 1000,
            .memory_max = RUN_MEMORY_MAX,
            .output_max = RUN_OUTPUT_MAX,
            .changes_max = RUN_CHANGES_MAX};
        enum err err = whole ? child_start(&run->child, &command, reason) : ERR_NOMEM;
        run->has_child = err == OK;
        if (err == OK) err = config->watch(config->loop, run->child.ready_fd, on_child, run);
        if (err == ERR_NOT_FOUND)
            end(run, RUN_ABSENT, (struct bytes){0});
        else if (err != OK)
            fail(run, ANSWER_FAILED, "the job was not started: %s", reason);
        else
            run->stage = STAGE_CHILD;
    }
    buffer_deinit(&arguments.bytes);
    buffer_deinit(&environment.bytes);
}

/* ---- what it writes ---- */

/* NULL: it was not given this key. */
static struct change *change_of(struct run *run, struct bytes key)
{
    for (uint32_t i = 0; i < run->key_count; i++) {
        if (bytes_equal(run->keys[i], key)) return &run->changes[i];
    }
    return NULL;
}

/* Takes SET key value [PX ms], or DEL key; anything else fails the run. */
static void take_change(struct run *run, uint32_t argc, const struct bytes *argv)
{
    int64_t ttl_ms = 0;
    bool deletes = argc == 2 && argument_is(argv[0], "del");
    bool expires =
        argc == 5 && argument_is(argv[3], "px") && bytes_integer(argv[4], &ttl_ms) && ttl_ms > 0;
    if (!deletes && !(argument_is(argv[0], "set") && (argc == 3 || expires))) {
        fail(run, ANSWER_JOB_FAILED,
            "on descriptor 3 a job says SET key value, SET key value PX milliseconds, or DEL key");
        return;
    }
    struct change *change = change_of(run, argv[1]);
    if (change == NULL) {
        fail(run, ANSWER_JOB_FAILED, "the job writes a key that it was not given");
    } else if (deletes) {
        change->kind = CHANGE_DELETE;
    } else {
        *change = (struct change){
            .kind = CHANGE_SET, .ttl_ms = ttl_ms, .at = run->values.size, .size = argv[2].size};
        if (buffer_append(&run->values, argv[2].at, argv[2].size) != OK)
            fail(run, ANSWER_FAILED, "out of memory");
    }
}

/* False: the run has failed. */
static bool take_changes(struct run *run)
{
    const struct resp_limits limits = {.arguments_max = 8,
        .bulk_max = RUN_CHANGES_MAX,
        .inline_max = RESP_INLINE_MAX,
        .command_max = RUN_CHANGES_MAX};
    struct bytes rest = buffer_view(&run->child.changes);
    struct resp_parser parser;
    resp_parser_init(&parser);
    while (run->stage != STAGE_ENDED && rest.size > 0) {
        size_t consumed;
        uint32_t argc;
        const struct bytes *argv;
        const char *error;
        if (resp_parse(&parser, &limits, rest, &consumed, &argc, &argv, &error) != RESP_COMMAND) {
            fail(run, ANSWER_JOB_FAILED,
                "what the job wrote to descriptor 3 is not a complete command");
            break;
        }
        if (argc > 0) take_change(run, argc, argv);
        rest = bytes_of(rest.at + consumed, rest.size - consumed);
    }
    resp_parser_deinit(&parser);
    return run->stage != STAGE_ENDED;
}

static bool has_changes(const struct run *run)
{
    for (uint32_t i = 0; i < run->key_count; i++) {
        if (run->changes[i].kind != CHANGE_NONE) return true;
    }
    return false;
}

/* Of what it wrote to its standard error: the last line. */
static struct bytes last_words(const struct child *child)
{
    struct bytes text = buffer_view(&child->errors);
    while (text.size > 0 && text.at[text.size - 1] <= ' ')
        text.size--;
    size_t from = text.size;
    while (from > 0 && text.at[from - 1] != '\n')
        from--;
    return bytes_of(text.at + from, text.size - from);
}

static void fail_by_code(struct run *run)
{
    struct bytes words = last_words(&run->child);
    char name[JOB_NAME_MAX + 1];
    snprintf(name, sizeof name, "%.*s", (int)run->name.size, (const char *)run->name.at);
    const char *flaw = child_flaw(run->config->folder, name);
    fail(run, ANSWER_JOB_FAILED, "exit code %d%s%.*s%s%s", run->child.code,
        words.size > 0 ? ": " : "", (int)(words.size < 200 ? words.size : 200),
        (const char *)words.at, flaw != NULL ? " - the file " : "", flaw != NULL ? flaw : "");
}

static void judge_child(struct run *run)
{
    const struct child *child = &run->child;
    switch (child->end) {
    case CHILD_EXITED:
        if (child->code != 0)
            fail_by_code(run);
        else if (take_changes(run) && has_changes(run))
            run->stage = STAGE_MULTI;
        else if (run->stage != STAGE_ENDED)
            end(run, RUN_DONE, buffer_view(&child->output));
        break;
    case CHILD_SIGNALED:
        fail(run, ANSWER_JOB_FAILED, "the job was ended by signal %d", child->code);
        break;
    case CHILD_LATE:
        fail(run, ANSWER_JOB_FAILED, "the job was ended: it ran for more than %u s",
            *run->config->timeout_s);
        break;
    case CHILD_TALKATIVE:
        fail(run, ANSWER_JOB_FAILED,
            "the job was ended: it wrote more than %d KiB, or %d to descriptor 3",
            RUN_OUTPUT_MAX >> 10, RUN_CHANGES_MAX >> 10);
        break;
    case CHILD_RUNS:
        UNREACHABLE();
    }
}

/* ---- the transaction ---- */

/* The changes as a program over all keys: whatever is wrong with one of them, none is made. */
static bool submit_program(struct run *run)
{
    struct buffer program = {0}, text = {0};
    char keys[16];
    snprintf(keys, sizeof keys, "%u", run->key_count);
    /* the program takes the place of the name when it is written */
    struct bytes argv[JOB_KEYS_MAX * 2 + 8] = {bytes_of_text("job"), bytes_of_text("run"),
        run->name, bytes_of_text("keys"), bytes_of_text(keys)};
    uint32_t argc = JOB_NAME + 3, values = 0;
    for (uint32_t i = 0; i < run->key_count; i++)
        argv[argc++] = run->keys[i];
    argv[argc++] = bytes_of_text("args");
    for (uint32_t i = 0; i < run->key_count; i++) {
        const struct change *change = &run->changes[i];
        if (change->kind == CHANGE_NONE) continue;
        if (change->kind == CHANGE_DELETE) {
            buffer_printf(&program, "delete KEY[%u]\n", i + 1);
            continue;
        }
        buffer_printf(&program, "set KEY[%u], ARG[%u]", i + 1, ++values);
        if (change->ttl_ms > 0) buffer_printf(&program, ", %lld", (long long)change->ttl_ms);
        buffer_printf(&program, "\n");
        argv[argc++] = bytes_of(buffer_view(&run->values).at + change->at, change->size);
    }
    job_put_text(&text, run->name, buffer_view(&program));
    argv[JOB_NAME] = buffer_view(&text);
    bool taken = op_submit(&run->client, argc, argv, program.size + run->values.size);
    buffer_deinit(&program);
    buffer_deinit(&text);
    return taken;
}

static bool submit(struct run *run)
{
    struct bytes argv[JOB_KEYS_MAX + 1] = {bytes_of_text("watch")};
    switch (run->stage) {
    case STAGE_WATCH:
        memcpy(argv + 1, run->keys, run->key_count * sizeof *argv);
        return op_submit(&run->client, run->key_count + 1, argv, run->order.size);
    case STAGE_PROGRAM:
        return submit_program(run);
    default:
        argv[0] = bytes_of_text(run->stage == STAGE_MULTI ? "multi" : "exec");
        return op_submit(&run->client, 1, argv, argv[0].size);
    }
}

/* What the command that was submitted last has come to. */
static void take_answer(struct run *run)
{
    struct bytes rest = buffer_view(&run->out);
    struct answer_piece piece = {.type = ANSWER_ERROR, .text = bytes_of_text("ERR out of memory")};
    bool taken = !run->out.failed && reply_take(&rest, &piece);
    bool executed = run->stage == STAGE_EXEC;
    if (taken && executed && piece.type == ANSWER_ARRAY)
        taken = reply_take(&rest, &piece); /* the program's own answer */
    else if (taken && executed && piece.type == ANSWER_NOTHING) {
        fail(run, ANSWER_JOB_FAILED,
            "another client has changed a key of the job while it ran; nothing was changed by it");
        return;
    }
    if (!taken || piece.type == ANSWER_ERROR)
        end(run, RUN_FAILED, piece.text);
    else if (executed)
        end(run, RUN_DONE, buffer_view(&run->child.output));
    else if (run->stage == STAGE_WATCH)
        start_child(run);
    else
        run->stage++;
    buffer_reset(&run->out, 0);
}

static bool step_client(struct run *run)
{
    if (!run->submitted) {
        run->confirmed = false;
        run->submitted = submit(run);
    }
    if (!run->submitted || !run->confirmed || run->stage == STAGE_ENDED) return false;
    run->submitted = false;
    take_answer(run);
    return true;
}

bool run_step(struct run *run)
{
    if (run->stage == STAGE_NEW && run->key_count > 0)
        run->stage = STAGE_WATCH;
    else if (run->stage == STAGE_NEW)
        start_child(run);
    while (run->stage != STAGE_ENDED) {
        if (run->stage != STAGE_CHILD && !step_client(run)) break;
        if (run->stage == STAGE_CHILD && !run->child_ended) break;
        if (run->stage == STAGE_CHILD) judge_child(run);
    }
    return run->stage == STAGE_ENDED;
}

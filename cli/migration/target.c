#define _GNU_SOURCE
#include "cli/migration/target.h"

#include <signal.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/decimal.h"
#include "base/escape.h"
#include "base/text.h"

enum {
    /* A batch of MIGRATION APPLY holds up the leader's other clients. */
    BATCH_UNITS = 1024,
    BATCH_BYTES = 256 << 10,
    BUFFER_KEEP = 4 * BATCH_BYTES,
    RETRY_US = 20000,
    PATIENCE_S = 120,
    PATIENCE_AFTER_SIGNAL_S = 1,
    CLAIM_TRIES = 8,
    QUIET_S = 3, /* of trouble, before the user is told */
};

atomic_bool migration_interrupted;

struct figure figure_of(uint64_t number)
{
    struct figure figure;
    figure.text[decimal_unsigned(number, figure.text)] = '\0';
    return figure;
}

struct key_name key_name_of(struct bytes key)
{
    enum { SHOWN = 48 };
    struct key_name name;
    struct buffer text = {0};
    buffer_puts(&text, "'");
    escape_bytes(&text, bytes_of(key.at, key.size < SHOWN ? key.size : SHOWN));
    buffer_puts(&text, key.size > SHOWN ? "...'" : "'");
    text_copy(name.text, sizeof name.text, buffer_view(&text));
    buffer_deinit(&text);
    return name;
}

/* Returns how many words there are; `request` may be NULL. */
static size_t put_words(struct buffer *request, const char *words)
{
    size_t count = 0;
    for (struct bytes rest = bytes_of_text(words), word; text_next_word(&rest, " ", &word);
        count++) {
        if (request != NULL) resp_bulk(request, word);
    }
    return count;
}

void request_add(
    struct buffer *request, const char *before, const struct bytes *key, const char *after)
{
    resp_array(request, put_words(NULL, before) + (key != NULL) + put_words(NULL, after));
    (void)put_words(request, before);
    if (key != NULL) resp_bulk(request, *key);
    (void)put_words(request, after);
}

struct answer_piece reply_skip(struct bytes *rest)
{
    struct answer_piece first = {0};
    if (!reply_take(rest, &first)) rest->size = 0;
    if (first.type == ANSWER_ARRAY) (void)reply_skip_elements(rest, (uint64_t)first.number);
    return first;
}

/* ---- requests ---- */

static bool may_pass(enum client_outcome outcome)
{
    return outcome == CLIENT_UNAVAILABLE || outcome == CLIENT_UNKNOWN;
}

/* After a MIGRATION command, the node forwards commands even if it is set up for clients of Redis Cluster. */
static enum client_outcome reconnect(struct target *target)
{
    if (operator_connect(target->input, &target->resp))
        return client_resp_ask(&target->resp, "MIGRATION", "GET", NULL);
    return strcmp(target->resp.code, "unauthorized") == 0 ? CLIENT_REFUSED : CLIENT_UNAVAILABLE;
}

static enum client_outcome exchange(struct target *target, const struct buffer *request,
    enum client_outcome (*take)(struct client_resp *resp, void *ctx), void *ctx)
{
    struct client_resp *resp = &target->resp;
    double began_s = client_running_s();
    for (bool told = false;; usleep(RETRY_US)) {
        double sent_s = cli_now_s();
        enum client_outcome outcome = resp->open ? CLIENT_DONE : reconnect(target);
        if (outcome == CLIENT_DONE)
            outcome = client_resp_write(resp, request) ? take(resp, ctx) : CLIENT_UNAVAILABLE;
        if (outcome != CLIENT_DONE && resp->is_busy) (void)client_wait_busy(sent_s);
        target->fenced = client_resp_said(resp, "FENCED ");
        if (outcome != CLIENT_DONE)
            client_resp_close(resp); /* further replies may be on their way */
        double waited_s = client_running_s() - began_s;
        if (!may_pass(outcome) || request->failed ||
            waited_s > (migration_interrupted ? PATIENCE_AFTER_SIGNAL_S : target->patience_s))
            return outcome;
        if (!told && waited_s > QUIET_S)
            fprintf(stderr, "waiting for the cluster: %s\n", resp->detail);
        told = waited_s > QUIET_S;
        operator_next_node(target->input);
    }
}

/* Complains unless the request is done. Returns whether it is. */
static bool judge(struct target *target, enum client_outcome outcome)
{
    const struct client_resp *resp = &target->resp;
    target->is_lost = may_pass(outcome);
    if (outcome == CLIENT_DONE || (may_pass(outcome) && migration_interrupted))
        return outcome == CLIENT_DONE;
    if (target->fenced) {
        return cli_complain(
            "another `duramen follow` or `duramen import` works on this cluster; run only one");
    }
    bool advises = resp->code[0] == '\0' && target->advice != NULL;
    cli_fail(
        resp->code, "%s%s%s", resp->detail, advises ? "; " : "", advises ? target->advice : "");
    return false;
}

bool target_exchange(struct target *target, const struct buffer *request,
    enum client_outcome (*take)(struct client_resp *resp, void *ctx), void *ctx)
{
    return judge(target, exchange(target, request, take, ctx));
}

static enum client_outcome take_replies(struct client_resp *resp, void *count)
{
    enum client_outcome outcome = CLIENT_DONE;
    for (size_t i = 0; i < *(size_t *)count && outcome == CLIENT_DONE; i++)
        outcome = client_resp_await(resp);
    return outcome;
}

/* ---- batches without locks ---- */

/* Adds the key of the refused command to the complaint. */
static void name_refused(struct client_resp *resp, struct bytes rest, size_t index)
{
    struct answer_piece head = {0}, words[3] = {0}, word;
    for (size_t i = 0; i <= index && reply_take(&rest, &head); i++) {
        for (int64_t k = 0; k < head.number; k++)
            (void)reply_take(&rest, k < 3 ? &words[k] : &word);
    }
    bool is_piece = bytes_is_word(words[0].text, "migration");
    if (is_piece || bytes_is_word(words[0].text, "set")) {
        text_append(resp->detail, sizeof resp->detail, " for key %s",
            key_name_of(words[1 + is_piece].text).text);
    }
}

static enum client_outcome take_sent(struct client_resp *resp, void *ctx)
{
    const struct sent_batch *sent = ctx;
    enum client_outcome outcome = CLIENT_DONE;
    for (size_t i = 0; i < sent->replies && outcome == CLIENT_DONE; i++) {
        outcome = client_resp_await(resp);
        if (outcome == CLIENT_REFUSED) name_refused(resp, buffer_view(&sent->bytes), i);
    }
    return outcome;
}

/* Waits until at most `left` batches are uncommitted. After an error that may pass, all of them are sent again. */
static bool settle(struct target *target, uint64_t left)
{
    enum client_outcome outcome = CLIENT_DONE;
    for (bool resends = false; target->sent_count - target->settled_count > left;) {
        struct sent_batch *sent = &target->sent[target->settled_count++ % SENT_MAX];
        if (outcome == CLIENT_DONE && !resends &&
            (outcome = take_sent(&target->resp, sent)) != CLIENT_DONE) {
            client_resp_close(&target->resp);
            resends = may_pass(outcome);
            left = 0;
        }
        if (resends)
            resends = (outcome = exchange(target, &sent->bytes, take_sent, sent)) == CLIENT_DONE;
        buffer_reset(&sent->bytes, BUFFER_KEEP);
    }
    return judge(target, outcome);
}

static void drop_batch(struct target *target)
{
    buffer_reset(&target->batch.bytes, BUFFER_KEEP);
    target->batch.words = target->units.count = 0;
}

/* The cluster works on some batches while the caller fills the next. Only one of them may have a large value. */
static bool send_batch(struct target *target)
{
    ASSERT(!target->locks); /* these batches may run twice */
    bool settled = settle(target, target->batch.bytes.size > BUFFER_KEEP ? 0 : SENT_MAX - 1);
    if (settled && target->units.count > 0) {
        ASSERT(target->sent_count - target->settled_count < SENT_MAX);
        struct sent_batch *sent = &target->sent[target->sent_count++ % SENT_MAX];
        struct buffer spare = sent->bytes;
        *sent = (struct sent_batch){target->batch.bytes, target->units.count};
        target->batch.bytes = spare;
        if (!client_resp_write(&target->resp, &sent->bytes)) client_resp_close(&target->resp);
    }
    drop_batch(target);
    return settled;
}

/* ---- batches with locks ---- */

/* Applies the units from `first` up to `end`, with the record. */
static enum client_outcome apply(struct target *target, size_t first, size_t end)
{
    ASSERT(first <= end && end <= target->units.count);
    ASSERT_IF(end > 0, target->locks);
    struct unit from = first > 0 ? target->units.at[first - 1] : (struct unit){0};
    struct unit to = end > 0 ? target->units.at[end - 1] : from;
    ASSERT(from.end <= to.end && to.end <= target->batch.bytes.size);
    struct stream_mark unused = {0},
                       *mark = target->mark != NULL && end > 0 ? target->mark : &unused,
                       old = *mark;
    struct buffer record = {0}, request = {0};
    struct migration next = target->state;
    next.stamp = ++target->next_stamp;
    *mark = to.mark;
    migration_encode(&next, &record);
    resp_array(&request, 4 + to.words - from.words);
    (void)put_words(&request, "MIGRATION APPLY");
    (void)put_words(&request, figure_of(target->state.stamp).text);
    resp_bulk(&request, buffer_view(&record));
    if (to.end > from.end)
        codec_put_bytes(&request, bytes_of(target->batch.bytes.at + from.end, to.end - from.end));
    request.failed = request.failed || record.failed || target->batch.bytes.failed;
    enum client_outcome outcome = exchange(target, &request, take_replies, &(size_t){1});
    if (outcome == CLIENT_DONE) target->state.stamp = next.stamp;
    if (outcome != CLIENT_DONE) *mark = old;
    target->stored_s = cli_now_s();
    buffer_deinit(&record);
    buffer_deinit(&request);
    return outcome;
}

static bool end_unit(struct target *target, struct stream_mark mark)
{
    struct unit *unit = ARRAY_ADD(&target->units);
    if (unit == NULL) return cli_complain("out of memory");
    *unit = (struct unit){target->batch.bytes.size, target->batch.words, mark};
    return true;
}

/* Returns the error if the command itself is at fault. A full disk or quota is no reason to skip a key. */
static const char *command_error(const struct target *target)
{
    bool is_too_large = strstr(target->resp.detail, "the write is larger than") != NULL;
    return strstr(target->resp.detail, is_too_large ? "OOM in " : "ERR in ");
}

bool target_try(struct target *target, const char **error_out)
{
    ASSERT(target->units.count == 0 && target->mark == NULL);
    if (target->batch.words == 0) return true;
    if (!end_unit(target, (struct stream_mark){0})) return false;
    enum client_outcome outcome = apply(target, 0, 1);
    drop_batch(target);
    if (outcome == CLIENT_REFUSED && error_out != NULL) *error_out = command_error(target);
    return (error_out != NULL && *error_out != NULL) || judge(target, outcome);
}

/* The mark cannot advance within a unit. So the record forbids resuming until all commands have run. */
static bool recover(struct target *target, size_t first)
{
    struct buffer batch = target->batch.bytes;
    struct stream_mark *mark = target->mark, end = target->units.at[target->units.count - 1].mark;
    struct bytes rest =
        bytes_skip(buffer_view(&batch), first > 0 ? target->units.at[first - 1].end : 0);
    target->batch = (struct commands){0};
    target->units.count = 0;
    target->mark = NULL;
    target->state.has_skipped = true;
    bool done = target->recover(target->ctx, rest);
    drop_batch(target);
    buffer_deinit(&batch);
    target->mark = mark;
    if (done && mark != NULL) *mark = end;
    return done;
}

/* A batch may be refused only for its size, so it is halved until a single unit fails. */
bool target_commit(struct target *target)
{
    if (!target->locks && !(send_batch(target) && settle(target, 0))) return false;
    if (target->inspect != NULL &&
        !target->inspect(target->ctx, buffer_view(&target->batch.bytes))) {
        drop_batch(target);
        return false;
    }
    enum client_outcome outcome;
    size_t first = 0, count = target->units.count, step = count;
    do {
        if (step > count - first) step = count - first;
        outcome = apply(target, first, first + step);
        first += outcome == CLIENT_DONE ? step : 0;
        step = outcome == CLIENT_DONE ? 2 * step : step / 2;
    } while (first < count && step > 0 && !may_pass(outcome) && !target->fenced);
    if (outcome == CLIENT_REFUSED && first < count && !target->fenced && target->recover != NULL)
        return recover(target, first);
    drop_batch(target);
    return judge(target, outcome);
}

void commands_add(struct commands *commands, uint64_t bucket, size_t argc, const struct bytes *argv)
{
    resp_bulk(&commands->bytes, bytes_of_text(figure_of(bucket).text));
    resp_bulk(&commands->bytes, bytes_of_text(figure_of(argc).text));
    for (size_t i = 0; i < argc; i++)
        resp_bulk(&commands->bytes, argv[i]);
    commands->words += 2 + argc;
}

bool commands_next(struct command_reader *reader)
{
    struct bytes rest = reader->rest;
    uint64_t count;
    if (rest.size == 0 || !bytes_decimal(reply_skip(&rest).text, UINT32_MAX, &reader->database) ||
        !bytes_decimal(reply_skip(&rest).text, UINT32_MAX, &count))
        return false;
    reader->argv.count = 0;
    if (!ARRAY_ROOM(&reader->argv, count)) return cli_complain("out of memory");
    while (reader->argv.count < count)
        reader->argv.at[reader->argv.count++] = reply_skip(&rest).text;
    reader->rest = rest;
    return true;
}

void commands_add_flushes(struct commands *commands, const struct target *target)
{
    struct bytes flush = bytes_of_text("FLUSHDB");
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        if (target_has_locked(target, bucket)) commands_add(commands, bucket, 1, &flush);
    }
}

static bool send_if_full(struct target *target)
{
    if (target->units.count < BATCH_UNITS && target->batch.bytes.size < BATCH_BYTES) return true;
    return target->locks ? target_commit(target) : send_batch(target);
}

bool target_add_unit(struct target *target, struct commands *commands, struct stream_mark mark)
{
    ASSERT(target->locks);
    if (commands->bytes.failed) return cli_complain("out of memory");
    if (commands->words > 0) codec_put_bytes(&target->batch.bytes, buffer_view(&commands->bytes));
    target->batch.words += commands->words;
    commands->words = 0;
    buffer_reset(&commands->bytes, BATCH_BYTES);
    return end_unit(target, mark) && send_if_full(target);
}

bool target_add(struct target *target, uint64_t bucket, size_t argc, const struct bytes *argv)
{
    struct buffer *batch = &target->batch.bytes;
    if (target->locks) {
        commands_add(&target->batch, bucket, argc, argv);
    } else {
        if (batch->size == 0 || bucket != target->database) {
            request_add(batch, "SELECT", NULL, figure_of(bucket).text);
            if (!end_unit(target, (struct stream_mark){0})) return false;
        }
        target->database = bucket;
        resp_array(batch, argc);
        for (size_t i = 0; i < argc; i++)
            resp_bulk(batch, argv[i]);
    }
    return end_unit(target, (struct stream_mark){0}) && send_if_full(target);
}

/* ---- buckets and the record ---- */

static bool ask(struct target *target, struct buffer *request, size_t replies)
{
    bool done = settle(target, 0) && target_exchange(target, request, take_replies, &replies);
    buffer_deinit(request);
    return done;
}

bool target_ask(struct target *target, const char *command, const char *argument)
{
    struct buffer request = {0};
    struct bytes word = bytes_of_text(argument != NULL ? argument : "");
    request_add(&request, command, argument != NULL ? &word : NULL, "");
    return ask(target, &request, 1);
}

bool target_read(struct target *target, bool with_state)
{
    struct answer_piece head, record, request;
    if (!target_ask(target, "MIGRATION GET", NULL)) return false;
    struct bytes rest = target->resp.reply;
    bool sound =
        reply_take(&rest, &head) && reply_take(&rest, &record) && reply_take(&rest, &request);
    if (sound) text_copy(target->request, sizeof target->request, request.text);
    if (sound && with_state) {
        target->state = (struct migration){0};
        target->stored.size = 0;
        codec_put_bytes(&target->stored, record.text);
        sound =
            record.text.size == 0 || migration_decode(buffer_view(&target->stored), &target->state);
    }
    return sound ||
        cli_complain("the record of the migration cannot be read; use the version of duramen that "
                     "the nodes run");
}

/* The last batch of a killed process may commit between the read and the write. */
bool target_claim(struct target *target, bool (*adopt)(void *ctx), void *ctx)
{
    for (unsigned tries = 1; target_read(target, true) && adopt(ctx); tries++) {
        enum client_outcome outcome = apply(target, 0, 0);
        if (!target->fenced || tries == CLAIM_TRIES) return judge(target, outcome);
    }
    return false;
}

bool target_count_keys(struct target *target, uint64_t bucket, uint64_t *keys_out)
{
    struct buffer request = {0};
    struct answer_piece count = {0};
    bool locked = target_has_locked(target, bucket);
    request_add(&request, locked ? "MIGRATION COUNT" : "SELECT", NULL, figure_of(bucket).text);
    if (!locked) request_add(&request, "DBSIZE", NULL, "");
    bool done = ask(target, &request, locked ? 1 : 2);
    struct bytes reply = target->resp.reply;
    *keys_out = done && reply_take(&reply, &count) ? (uint64_t)count.number : 0;
    return done;
}

bool target_check_empty(struct target *target, uint64_t bucket, const char *advice)
{
    uint64_t keys = 0;
    if (!target_has_locked(target, bucket) && !target_count_keys(target, bucket, &keys))
        return false;
    return keys == 0 ||
        cli_complain(
            "bucket %llu is not empty, and the source uses that database; empty it with FLUSHDB%s",
            (unsigned long long)bucket, advice);
}

/* As target_ask(), but a refusal, as for lack of permission, only leaves the reply empty. */
static bool ask_if_allowed(struct target *target, const char *command, const char *argument)
{
    struct buffer request = {0};
    if (!settle(target, 0)) return false;
    request_add(&request, command, NULL, argument);
    enum client_outcome outcome = exchange(target, &request, take_replies, &(size_t){1});
    buffer_deinit(&request);
    return outcome == CLIENT_REFUSED || judge(target, outcome);
}

bool target_attempt(struct target *target, const struct buffer *request)
{
    return exchange(target, request, take_replies, &(size_t){1}) == CLIENT_DONE;
}

void target_ask_each(const struct target *target, const struct buffer *request,
    void (*take)(const struct client_resp *resp, bool is_done, void *ctx), void *ctx)
{
    for (size_t i = 0; i < target->input->node_count; i++) {
        struct operator_input one = *target->input;
        struct target node = {.input = &one};
        one.current = i;
        operator_pin(&one);
        take(&node.resp, target_attempt(&node, request), ctx);
        client_resp_close(&node.resp);
    }
}

struct answer_piece reply_value_of(struct bytes rest, const char *field)
{
    struct answer_piece name, value;
    (void)reply_take(&rest, &name);
    while (reply_take(&rest, &name) && reply_take(&rest, &value)) {
        if (bytes_is_word(name.text, field)) return value;
    }
    return (struct answer_piece){0};
}

static struct answer_piece field_of(const struct target *target, const char *field)
{
    return reply_value_of(target->resp.reply, field);
}

static struct bytes setting_of(struct target *target, const char *name)
{
    return ask_if_allowed(target, "CONFIG GET", name) ? field_of(target, name).text
                                                      : bytes_of("", 0);
}

bool target_usage(struct target *target, uint64_t bucket, struct bucket_usage *usage_out)
{
    if (!ask_if_allowed(target, "BUCKET INFO", figure_of(bucket).text)) return false;
    struct bytes policy = field_of(target, "eviction").text;
    *usage_out = (struct bucket_usage){.keys = (uint64_t)field_of(target, "keys").number,
        .bytes = (uint64_t)field_of(target, "bytes").number,
        .keys_max = (uint64_t)field_of(target, "max_keys").number,
        .bytes_max = (uint64_t)field_of(target, "max_bytes").number,
        .evicts = policy.size > 0 && !bytes_is_word(policy, "noeviction")};
    return true;
}

bool target_gather(struct target *target, uint64_t bucket)
{
    struct figure name = figure_of(bucket);
    if (!ask_if_allowed(target, "BUCKET INFO", name.text)) return false;
    bool stays = field_of(target, "together").number != 0 ||
        !bytes_is_word(field_of(target, "layout").text, "auto") ||
        bytes_is_word(setting_of(target, "cluster-enabled"), "yes") ||
        bytes_is_word(setting_of(target, "gather-limit"), "0");
    return stays || target_ask(target, "MIGRATION GATHER", name.text);
}

bool target_lock(struct target *target, uint64_t bucket)
{
    if (target_has_locked(target, bucket)) return true;
    if (!target_commit(target) ||
        !target_check_empty(target, bucket, ", and run this command again") ||
        !target_ask(target, "MIGRATION GATHER", figure_of(bucket).text))
        return false;
    struct bucket_set before = target->state.locked;
    bucket_set_add(&target->state.locked, (uint16_t)bucket);
    if (target_commit(target)) return true;
    target->state.locked = before;
    return false;
}

bool target_clear(struct target *target)
{
    drop_batch(target);
    target->locks = true;
    target->mark = NULL;
    commands_add_flushes(&target->batch, target);
    if (target->state.owns_functions) {
        commands_add(&target->batch, 0, 2,
            (struct bytes[]){bytes_of_text("FUNCTION"), bytes_of_text("FLUSH")});
    }
    return end_unit(target, (struct stream_mark){0}) && target_commit(target);
}

bool target_finish(struct target *target)
{
    if (target->units.count > 0 && !target_commit(target)) return false;
    struct migration before = target->state;
    target->state = (struct migration){
        .stamp = before.stamp, .answered = before.answered, .answer = before.answer};
    if (!target_commit(target)) {
        target->state = before;
        return false;
    }
    /* Raft's followers learn that an entry is committed from the next one, and then unlock their replicas. */
    return target_ask(target, "MIGRATION REQUEST", "");
}

/* ---- beginning and end ---- */

static void on_signal(int number)
{
    (void)number;
    migration_interrupted = true;
    client_stop_waiting();
}

bool target_open(struct target *target, struct operator_input *input)
{
    struct client_resp *resp = &target->resp;
    *target = (struct target){.input = input, .patience_s = PATIENCE_S};
    if (getrandom(&target->next_stamp, sizeof target->next_stamp, 0) < 0)
        return cli_complain("no random numbers: %m");
    target->next_stamp /= 2;
    if (!operator_connect(input, resp)) return judge(target, CLIENT_UNAVAILABLE);
    /* the other members stand in if this node dies */
    enum client_door door = operator_knock(input, resp);
    if (door == DOOR_HTTP || (door == DOOR_RESP && client_resp_login(resp) == CLIENT_DONE))
        (void)operator_learn(input, resp, door);
    client_resp_close(resp);
    struct sigaction action = {.sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND};
    sigaction(SIGINT, &action, NULL);
    sigaction(SIGTERM, &action, NULL);
    target->advice = "all nodes must run this version of Duramen";
    if (!target_read(target, true)) return false;
    if (!bytes_decimal(setting_of(target, "databases"), DATABASES_MAX, &target->databases))
        target->databases = DATABASES_MAX; /* SELECT will say */
    if (!bytes_decimal(
            setting_of(target, "proto-max-bulk-len"), STRING_SIZE_MAX, &target->value_max))
        target->value_max = STRING_SIZE_MAX; /* the write will say */
    return true;
}

void target_close(struct target *target)
{
    client_resp_close(&target->resp);
    buffer_deinit(&target->stored);
    buffer_deinit(&target->batch.bytes);
    for (size_t i = 0; i < SENT_MAX; i++)
        buffer_deinit(&target->sent[i].bytes);
    free(target->units.at);
    *target = (struct target){0};
}

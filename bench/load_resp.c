#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/epoll.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>

#include "base/buffer.h"
#include "base/check.h"
#include "base/output.h"
#include "bench/ask.h"
#include "bench/target.h"
#include "resp/reply.h"

/* The load generator over RESP.
 *
 * It shares the processors with the server it measures, so its first aim is to be cheap: one epoll loop a
 * thread; per wake-up of a connection one recv and one send, and nothing else in the kernel. Requests are
 * built in one scratch buffer that all connections of a thread share and that therefore stays in the
 * first-level cache; when every request has the same operation the buffer keeps its templates and only the
 * digits of the keys are patched. Received bytes land in one shared buffer too; a reply that has exactly
 * the expected bytes is matched without the parser.
 *
 * Closed loop: a connection sends `pipeline` requests, waits for all the replies, and sends the next
 * ones; latency is from the send to the reply. Open loop: arrivals come from a schedule and are handed to
 * connections with room in their window, in turn; latency is from the scheduled arrival to the reply. */

enum {
    RECEIVE_SIZE = 256 * 1024,
    EVENTS = 256,
    DRAIN_NS = 2000000000,
    SPIN_NS = 30000, /* sleeping and waking for less than this costs more than it saves */
};

struct connection {
    struct remote remote; /* closed: lost */
    bool blocked; /* waits for EPOLLOUT */
    bool queued; /* open loop: is in the queue of those with room */
    uint32_t in_flight;
    uint32_t oldest; /* in slots, a ring of `pipeline` */
    uint32_t chained_count;
    struct reply_parser parser;
    struct buffer unread;
    struct buffer unsent;
    uint32_t node;
    struct slot *slots;
    struct slot *chained; /* operations that have a next step */
};

struct generator {
    struct worker *worker;
    const struct bench_options *options;
    struct clock clock;
    int epoll;
    uint32_t count;
    uint32_t alive;
    uint32_t in_flight;
    uint64_t left; /* requests that may still be issued */
    struct connection *connections;
    struct slot *slots;
    struct slot *chained;
    uint32_t *queue; /* open loop: ring of connections with room */
    uint32_t queue_head;
    uint32_t queue_count;
    struct schedule schedule;
    struct asker asker;
    uint8_t *received;
};

/* --- sending ---------------------------------------------------------------------------------- */

static void watch_output(struct generator *generator, struct connection *connection, bool wanted)
{
    if (connection->blocked == wanted) return;
    connection->blocked = wanted;
    struct epoll_event event = {.events = EPOLLIN | (wanted ? (uint32_t)EPOLLOUT : 0),
        .data.u32 = (uint32_t)(connection - generator->connections)};
    epoll_ctl(generator->epoll, EPOLL_CTL_MOD, connection->remote.fd, &event);
}

static void lose(struct generator *generator, struct connection *connection, const char *reason)
{
    struct recorder *recorder = generator->worker->recorder;
    for (uint32_t i = 0; i < connection->in_flight; i++)
        recorder_error(recorder, "connection lost", reason);
    if (connection->in_flight == 0) {
        recorder_error(recorder, "connection lost", reason);
    }
    generator->in_flight -= connection->in_flight;
    connection->in_flight = 0;
    remote_close(&connection->remote); /* leaves the epoll set by itself */
    generator->alive--;
}

static void send_bytes(
    struct generator *generator, struct connection *connection, const uint8_t *at, size_t size)
{
    size_t sent = 0;
    if (connection->unsent.size == 0) {
        ssize_t count = remote_send(&connection->remote, at, size);
        if (count < 0 && errno != EAGAIN && errno != EINTR) {
            lose(generator, connection, strerror(errno));
            return;
        }
        sent = count < 0 ? 0 : (size_t)count;
    }
    if (sent == size) return;
    if (buffer_append(&connection->unsent, at + sent, size - sent) != OK) {
        lose(generator, connection, "out of memory in the load generator");
        return;
    }
    watch_output(generator, connection, true);
}

static void send_rest(struct generator *generator, struct connection *connection)
{
    struct bytes rest = buffer_view(&connection->unsent);
    ssize_t count = remote_send(&connection->remote, rest.at, rest.size);
    if (count < 0) {
        if (errno != EAGAIN && errno != EINTR) {
            lose(generator, connection, strerror(errno));
        }
        return;
    }
    buffer_consume(&connection->unsent, (size_t)count);
    if (buffer_view(&connection->unsent).size == 0) {
        buffer_reset(&connection->unsent, RECEIVE_SIZE);
        watch_output(generator, connection, false);
    }
}

static struct slot *push_slot(struct generator *generator, struct connection *connection)
{
    uint32_t pipeline = generator->options->pipeline;
    ASSERT(connection->in_flight < pipeline);
    uint32_t at = connection->oldest + connection->in_flight;
    if (at >= pipeline) {
        at -= pipeline;
    }
    connection->in_flight++;
    generator->in_flight++;
    return &connection->slots[at];
}

/* Sends up to `fresh` new requests, behind the next steps of those under way. Open loop: the
 * arrival times are the schedule's; closed loop: `now`. */
static void issue(
    struct generator *generator, struct connection *connection, uint32_t fresh, uint64_t now)
{
    struct worker *worker = generator->worker;
    bool open_loop = generator->options->rate > 0;
    uint8_t *at = generator->asker.scratch;
    for (uint32_t i = 0; i < connection->chained_count; i++) {
        struct slot *slot = push_slot(generator, connection);
        *slot = connection->chained[i];
        at = asker_build(&generator->asker, at, slot);
    }
    connection->chained_count = 0;
    uint32_t room = generator->options->pipeline - connection->in_flight;
    if (fresh > room) {
        fresh = room;
    }
    if (fresh > generator->left) {
        fresh = (uint32_t)generator->left;
    }
    generator->left -= fresh;
    for (uint32_t i = 0; i < fresh; i++) {
        struct request request = workload_next(&worker->workload);
        struct slot *slot = push_slot(generator, connection);
        *slot = (struct slot){.start_ns = now,
            .key = request.key,
            .span = request.span,
            .operation = (uint8_t)request.operation};
        if (request.operation != OPERATION_INSERT) {
            slot->key = workload_place(&worker->workload, request.key, connection->node);
        }
        if (open_loop) {
            slot->start_ns = schedule_take(&generator->schedule);
            if (worker->recorder->started) {
                histogram_record(
                    &worker->recorder->lag, now > slot->start_ns ? now - slot->start_ns : 0);
            }
        }
        at = asker_build(&generator->asker, at, slot);
    }
    if (at > generator->asker.scratch) {
        send_bytes(generator, connection, generator->asker.scratch,
            (size_t)(at - generator->asker.scratch));
    }
}

/* --- receiving -------------------------------------------------------------------------------- */

static void count_error_reply(struct recorder *recorder, struct bytes text)
{
    char kind[40];
    char example[120];
    size_t word = 0;
    while (word < text.size && text.at[word] != ' ')
        word++;
    snprintf(kind, sizeof kind, "-%.*s", (int)(word > 30 ? 30 : word), (const char *)text.at);
    snprintf(example, sizeof example, "%.*s", (int)(text.size > 110 ? 110 : text.size),
        (const char *)text.at);
    recorder_error(recorder, kind, example);
}

/* How many replies a step has. */
static uint8_t replies_to(const struct generator *generator, enum ask ask)
{
    if (ask == ASK_COMMIT) return 3;
    if (ask == ASK_COMMIT_TWO) return 4;
    return ask == ASK_SET && generator->options->wait > 0 ? 2 : 1;
}

static bool is_get(enum ask ask)
{
    return ask == ASK_GET || ask == ASK_FENCED_GET || ask == ASK_MEMBER;
}

static bool is_commit(enum ask ask)
{
    return ask == ASK_COMMIT || ask == ASK_COMMIT_TWO;
}

/* The reply to the WAIT behind a SET: how many replicas have it. */
static bool check_wait(struct generator *generator, const struct reply *reply)
{
    if (reply->type == ':' && reply->number >= (int64_t)generator->options->wait) return true;
    recorder_error(
        generator->worker->recorder, "too few replicas", "WAIT counted less than was asked for");
    return false;
}

static bool is_element(
    struct generator *generator, const struct slot *slot, const struct reply *reply)
{
    const struct bench_options *options = generator->options;
    bool missed;
    if (!collection_reply_fits(ask_command(options, slot), options_shape(options), reply, &missed))
        return false;
    generator->worker->recorder->misses += missed;
    return true;
}

static bool is_expected(
    struct generator *generator, const struct slot *slot, const struct reply *reply)
{
    struct recorder *recorder = generator->worker->recorder;
    int64_t value_size = generator->options->value_size;
    enum ask ask = ask_of(slot);
    switch (ask) {
    case ASK_SCAN:
        recorder->misses += reply->nulls;
        return reply->type == '*' && reply->number == (int64_t)slot->span &&
            reply->bytes == (uint64_t)value_size * reply->strings;
    case ASK_GET:
    case ASK_FENCED_GET:
    case ASK_MEMBER:
        recorder->misses += reply->type == '_';
        return reply->type == '_' || (reply->type == '$' && reply->number == value_size);
    case ASK_OWN:
    case ASK_INCR:
    case ASK_JOB:
        return reply->type == ':';
    case ASK_COMMIT:
    case ASK_COMMIT_TWO:
        if (slot->replies + 1 == replies_to(generator, ask))
            return reply->type == '_' || reply->type == '*';
        return reply->type == '+';
    case ASK_ELEMENT:
        return is_element(generator, slot, reply);
    default:
        return reply->type == '+' && bytes_equal(reply->text, bytes_of_text("OK"));
    }
}

/* True if the reply is what the request asked for (an absent key is fine, and counted). */
static bool check_reply(
    struct generator *generator, const struct slot *slot, const struct reply *reply)
{
    struct recorder *recorder = generator->worker->recorder;
    char example[120];
    if (reply->type == '-' || reply->type == '!') {
        count_error_reply(recorder, reply->text);
        return false;
    }
    if (ask_of(slot) == ASK_SET && slot->replies > 0) return check_wait(generator, reply);
    if (is_expected(generator, slot, reply)) return true;
    snprintf(example, sizeof example, "%s answered by '%c' with %lld",
        operation_name((enum operation)slot->operation), reply->type, (long long)reply->number);
    recorder_error(recorder, "wrong reply", example);
    return false;
}

/* The step is answered: the next one follows, or the operation is over. */
static void finish_step(struct generator *generator, struct connection *connection,
    const struct slot *slot, bool again, uint64_t now)
{
    struct slot next = *slot;
    next.step = again ? 0 : (uint8_t)(slot->step + 1);
    next.replies = 0;
    if (ask_of(&next) != ASK_NOTHING) {
        connection->chained[connection->chained_count++] = next;
        return;
    }
    recorder_add(generator->worker->recorder, (enum operation)slot->operation,
        now > slot->start_ns ? now - slot->start_ns : 0);
    if (slot->operation == OPERATION_INSERT) {
        workload_confirm(&generator->worker->workload);
    }
}

/* `reply` NULL: it is the one expected. */
static void finish_oldest(struct generator *generator, struct connection *connection,
    const struct reply *reply, uint64_t now)
{
    struct slot *slot = &connection->slots[connection->oldest];
    enum ask ask = ask_of(slot);
    if (reply != NULL && reply_is_busy(reply)) slot->met_busy = true;
    if (reply != NULL && !slot->met_busy && !check_reply(generator, slot, reply)) {
        slot->failed = true;
    }
    if (ask == ASK_OWN && reply != NULL && !slot->met_busy) {
        slot->epoch = (uint64_t)reply->number;
    }
    if (++slot->replies < replies_to(generator, ask)) return;
    if (slot->met_busy && !slot->failed) {
        struct slot *again = &connection->chained[connection->chained_count++];
        *again = *slot;
        again->step = is_commit(ask) ? 0 : slot->step;
        again->replies = 0;
        again->met_busy = false;
    } else if (!slot->failed) {
        /* somebody else has written the key: the transaction did nothing */
        bool again = is_commit(ask) && reply != NULL && reply->type == '_';
        finish_step(generator, connection, slot, again, now);
    }
    connection->oldest++;
    if (connection->oldest == generator->options->pipeline) {
        connection->oldest = 0;
    }
    connection->in_flight--;
    generator->in_flight--;
}

/* Size of the reply at the front if it is byte for byte the one expected; 0: let the parser look. */
static size_t match_expected(
    const struct generator *generator, const struct slot *slot, struct bytes input)
{
    enum ask ask = ask_of(slot);
    if (slot->replies > 0) return 0;
    if (is_get(ask)) {
        size_t size = generator->asker.expected_head + generator->options->value_size + 2;
        if (input.size < size ||
            memcmp(input.at, generator->asker.expected, generator->asker.expected_head) != 0 ||
            input.at[size - 2] != '\r' || input.at[size - 1] != '\n')
            return 0;
        return size;
    }
    if (ask == ASK_SET || ask == ASK_FENCED_SET)
        return input.size >= 5 && memcmp(input.at, "+OK\r\n", 5) == 0 ? 5 : 0;
    return 0;
}

/* Takes whole replies off `input`; false: the connection was lost. */
static bool take_replies(struct generator *generator, struct connection *connection,
    struct bytes input, uint64_t now, size_t *consumed_out)
{
    size_t at = 0;
    while (at < input.size) {
        struct bytes rest = bytes_of(input.at + at, input.size - at);
        if (connection->in_flight > 0 && reply_idle(&connection->parser)) {
            size_t size = match_expected(generator, &connection->slots[connection->oldest], rest);
            if (size > 0) {
                finish_oldest(generator, connection, NULL, now);
                at += size;
                continue;
            }
        }
        struct reply reply;
        size_t consumed;
        enum reply_result result = reply_parse(&connection->parser, rest, &consumed, &reply);
        at += consumed;
        if (result == REPLY_MORE) break;
        if (result == REPLY_BROKEN || connection->in_flight == 0) {
            recorder_error(generator->worker->recorder, "not RESP",
                result == REPLY_BROKEN ? "bytes that are no reply" : "an unexpected reply");
            lose(generator, connection, "closed after bytes that are no RESP reply");
            return false;
        }
        finish_oldest(generator, connection, &reply, now);
    }
    *consumed_out = at;
    return true;
}

static void receive(struct generator *generator, struct connection *connection, uint64_t *now_out)
{
    struct bytes kept = buffer_view(&connection->unread);
    ASSERT(kept.size <= REPLY_LINE_MAX + RECEIVE_SIZE);
    memcpy(generator->received, kept.at == NULL ? generator->received : kept.at, kept.size);
    ssize_t got =
        remote_receive(&connection->remote, generator->received + kept.size, RECEIVE_SIZE);
    if (got < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (got <= 0) {
        lose(generator, connection, got == 0 ? "closed by the server" : strerror(errno));
        return;
    }
    uint64_t now = generator->clock.monotonic_ns(generator->clock.ctx);
    *now_out = now;
    worker_clock(generator->worker, now);
    struct bytes input = bytes_of(generator->received, kept.size + (size_t)got);
    size_t consumed = 0;
    if (!take_replies(generator, connection, input, now, &consumed)) return;
    if (kept.size > 0) {
        buffer_reset(&connection->unread, RECEIVE_SIZE);
    }
    if (consumed < input.size &&
        buffer_append(&connection->unread, input.at + consumed, input.size - consumed) != OK) {
        lose(generator, connection, "out of memory in the load generator");
    }
}

/* --- the loop --------------------------------------------------------------------------------- */

static void enqueue(struct generator *generator, struct connection *connection)
{
    if (connection->queued || connection->remote.fd < 0) return;
    if (connection->in_flight + connection->chained_count >= generator->options->pipeline) return;
    uint32_t at = (generator->queue_head + generator->queue_count) % generator->count;
    generator->queue[at] = (uint32_t)(connection - generator->connections);
    generator->queue_count++;
    connection->queued = true;
}

/* Hands arrivals that are due to connections with room, spread evenly. */
static void issue_due(struct generator *generator, uint64_t now, uint64_t end_ns)
{
    uint64_t due = schedule_due(&generator->schedule, now < end_ns ? now : end_ns);
    while (due > 0 && generator->queue_count > 0 && generator->left > 0) {
        struct connection *connection =
            &generator->connections[generator->queue[generator->queue_head]];
        generator->queue_head = (generator->queue_head + 1) % generator->count;
        uint64_t part = (due + generator->queue_count - 1) / generator->queue_count;
        generator->queue_count--;
        connection->queued = false;
        if (connection->remote.fd < 0) continue;
        uint64_t before = generator->schedule.taken;
        issue(generator, connection, part > UINT32_MAX ? UINT32_MAX : (uint32_t)part, now);
        uint64_t taken = generator->schedule.taken - before;
        due -= taken < due ? taken : due;
        enqueue(generator, connection);
    }
}

static void wait_events(struct generator *generator, struct epoll_event *events, int *count_out,
    uint64_t now, bool issuing, uint64_t limit_ns)
{
    uint64_t wait = limit_ns > now ? limit_ns - now : 0;
    if (issuing && generator->options->rate > 0 && generator->queue_count > 0) {
        uint64_t next = schedule_next_ns(&generator->schedule);
        uint64_t until = next > now ? next - now : 0;
        if (until < SPIN_NS) {
            until = 0;
        }
        wait = until < wait ? until : wait;
    }
    if (wait > 100000000) {
        wait = 100000000; /* looks at crew->stop now and then */
    }
    struct timespec time = {.tv_nsec = (long)wait};
    *count_out = epoll_pwait2(generator->epoll, events, EVENTS, &time, NULL);
}

static void answer_events(
    struct generator *generator, const struct epoll_event *events, int count, bool issuing)
{
    uint64_t now = 0;
    for (int i = 0; i < count; i++) {
        struct connection *connection = &generator->connections[events[i].data.u32];
        if (connection->remote.fd < 0) continue;
        if (events[i].events & (EPOLLIN | EPOLLHUP | EPOLLERR)) {
            do {
                receive(generator, connection, &now);
            } while (connection->remote.buffered);
        }
        if (connection->remote.fd >= 0 && (events[i].events & EPOLLOUT)) {
            send_rest(generator, connection);
        }
        if (connection->remote.fd < 0) continue;
        if (generator->options->rate > 0) {
            if (connection->chained_count > 0) {
                issue(generator, connection, 0, now);
            }
            enqueue(generator, connection);
        } else if (connection->in_flight == 0) {
            issue(generator, connection, issuing ? generator->options->pipeline : 0, now);
        }
    }
    if (now > 0) {
        recorder_turn(generator->worker->recorder, now);
    }
}

static void run_loop(struct generator *generator)
{
    struct crew *crew = generator->worker->crew;
    const struct bench_options *options = generator->options;
    struct epoll_event events[EVENTS];
    uint64_t now = generator->clock.monotonic_ns(generator->clock.ctx);
    uint64_t drain_ns = 0; /* the end of the run, or when a long command last delayed replies */
    bool issuing = true;
    worker_clock(generator->worker, now);
    if (options->rate > 0) {
        schedule_init(&generator->schedule, now, (double)options->rate / crew->count);
    }
    for (uint32_t i = 0; i < generator->count; i++) {
        if (options->rate > 0) {
            enqueue(generator, &generator->connections[i]);
        } else {
            now = generator->clock.monotonic_ns(generator->clock.ctx);
            issue(generator, &generator->connections[i], options->pipeline, now);
        }
    }
    for (;;) {
        now = generator->clock.monotonic_ns(generator->clock.ctx);
        if (issuing && (now >= crew->end_ns || generator->left == 0 || atomic_load(&crew->stop))) {
            if (options->rate > 0 && generator->left > 0 && now >= crew->end_ns) {
                generator->worker->unsent = schedule_due(&generator->schedule, crew->end_ns);
            }
            issuing = false;
        }
        if (now >= crew->end_ns) {
            recorder_close(generator->worker->recorder, now);
        }
        if (!issuing && generator->in_flight == 0) return;
        if (now >= crew->end_ns && drain_ns < crew->end_ns) drain_ns = crew->end_ns;
        if (now >= crew->end_ns && now - drain_ns > DRAIN_NS / 2 && options->is_busy != NULL &&
            options->is_busy(&options->access, options->nodes[0]))
            drain_ns = now;
        if (now >= crew->end_ns && now - drain_ns > DRAIN_NS) {
            for (uint32_t i = 0; i < generator->in_flight; i++) {
                recorder_error(generator->worker->recorder, "no answer",
                    "not answered within 2 s after the end of the run");
            }
            return;
        }
        if (generator->alive == 0) {
            generator->worker->failed = true;
            output_complain("bench", NULL, "all connections were lost; see the server's log");
            return;
        }
        if (options->rate > 0 && issuing) {
            issue_due(generator, now, crew->end_ns);
        }
        int count;
        wait_events(generator, events, &count, now, issuing,
            now < crew->end_ns ? crew->end_ns : drain_ns + DRAIN_NS);
        answer_events(generator, events, count, issuing);
    }
}

/* --- set-up ----------------------------------------------------------------------------------- */

static bool open_connections(struct generator *generator)
{
    const struct bench_options *options = generator->options;
    for (uint32_t i = 0; i < generator->count; i++)
        generator->connections[i].remote.fd = -1;
    generator->epoll = epoll_create1(EPOLL_CLOEXEC);
    if (generator->epoll < 0) return false;
    for (uint32_t i = 0; i < generator->count; i++) {
        struct connection *connection = &generator->connections[i];
        connection->slots = generator->slots + (size_t)i * options->pipeline;
        connection->chained = generator->chained + (size_t)i * options->pipeline;
        uint32_t number = i * generator->worker->crew->count + generator->worker->index;
        connection->node = number % options->node_count;
        if (!target_connect(
                options, options->nodes[connection->node], number, &connection->remote) ||
            fcntl(connection->remote.fd, F_SETFL, O_NONBLOCK) != 0)
            return false;
        struct epoll_event event = {.events = EPOLLIN, .data.u32 = i};
        if (epoll_ctl(generator->epoll, EPOLL_CTL_ADD, connection->remote.fd, &event) != 0)
            return false;
        generator->alive++;
    }
    return true;
}

static bool generator_init(struct generator *generator, struct worker *worker)
{
    const struct bench_options *options = worker->crew->options;
    uint32_t threads = worker->crew->count;
    memset(generator, 0, sizeof *generator);
    generator->worker = worker;
    generator->options = options;
    generator->clock = worker->crew->clock;
    generator->epoll = -1;
    generator->left = worker->requests;
    generator->count =
        options->clients / threads + (worker->index < options->clients % threads ? 1 : 0);
    size_t slots = (size_t)generator->count * options->pipeline;
    generator->connections = calloc(generator->count, sizeof *generator->connections);
    generator->slots = calloc(slots, sizeof *generator->slots);
    generator->chained = calloc(slots, sizeof *generator->chained);
    generator->queue = calloc(generator->count, sizeof *generator->queue);
    generator->received = malloc(2 * RECEIVE_SIZE + REPLY_LINE_MAX);
    if (generator->connections == NULL || generator->slots == NULL || generator->chained == NULL ||
        generator->queue == NULL || generator->received == NULL ||
        !asker_init(&generator->asker, worker)) {
        output_complain("bench", NULL, "out of memory; use fewer clients or a shorter pipeline");
        return false;
    }
    return open_connections(generator);
}

static void generator_deinit(struct generator *generator)
{
    for (uint32_t i = 0; generator->connections != NULL && i < generator->count; i++) {
        struct connection *connection = &generator->connections[i];
        if (generator->epoll >= 0) remote_close(&connection->remote);
        buffer_deinit(&connection->unread);
        buffer_deinit(&connection->unsent);
    }
    if (generator->epoll >= 0) {
        close(generator->epoll);
    }
    free(generator->connections);
    free(generator->slots);
    free(generator->chained);
    free(generator->queue);
    asker_deinit(&generator->asker);
    free(generator->received);
}

static void resp_work(struct worker *worker)
{
    struct generator generator;
    /* the kernel may otherwise let a timed wait oversleep by 50 µs */
    prctl(PR_SET_TIMERSLACK, 1UL);
    bool connected = generator_init(&generator, worker);
    crew_ready(worker->crew);
    if (connected) {
        run_loop(&generator);
    } else {
        worker->failed = true;
    }
    generator_deinit(&generator);
}

/* Keys of one share, each once, in order, deeply pipelined; *seconds_out: how long it took. */
static bool load_share(const struct bench_options *loading, uint64_t first, uint64_t end,
    const struct servers *servers, double *seconds_out)
{
    struct keyspace before = {.loaded = first};
    if (loading->loader != NULL) { /* a sweep over the batches of these keys */
        first *= collection_batches(options_shape(loading));
        end *= collection_batches(options_shape(loading));
        before = (struct keyspace){.loaded = end, .swept = first};
    }
    struct run_result loaded = {0};
    struct crew crew = {.options = loading,
        .count = 1,
        .work = resp_work,
        .connects = true,
        .keyspace = &before,
        .mix = &loading->mix,
        .servers = *servers,
        .label = "loading",
        .requests = end - first};
    bool fine = crew_run(&crew, 0, 0, &loaded) == OK;
    if (fine) {
        result_finish(&loaded);
        *seconds_out = loaded.shown->seconds;
        const struct recorder *recorder = loaded.shown->recorder;
        if (recorder_error_count(recorder) > 0) {
            output_complain("bench", NULL, "loading failed: %s (%s); see the server's log",
                recorder->errors[0].name, recorder->errors[0].example);
            fine = false;
        }
    }
    result_deinit(&loaded);
    return fine;
}

/* Every key once; if nodes have shares, each key at its node. */
static bool load_keys(
    const struct bench_options *options, struct run_result *result, const struct servers *servers)
{
    struct bench_options loading = *options;
    uint32_t shares = options->mix.shares == 0 ? 1 : options->mix.shares;
    double seconds = 0;
    loading.rate = 0;
    loading.clients = 16;
    loading.pipeline = 64;
    loading.wait = 0;
    loading.mix = (struct workload_config){.seed = options->mix.seed};
    loading.mix.parts[options->loader == NULL ? OPERATION_INSERT : OPERATION_ADD] = 1;
    if (options->loader != NULL) {
        loading.commands[OPERATION_ADD] = options->loader;
        loading.mix.distribution = DISTRIBUTION_SWEEP;
        loading.pipeline = 8;
    }
    for (uint32_t i = 0; i < shares; i++) {
        double took;
        if (shares > 1) {
            memcpy(loading.nodes[0], options->nodes[i], sizeof loading.nodes[0]);
            loading.node_count = 1;
        }
        if (!load_share(&loading, share_begin(options->keys, shares, i),
                share_begin(options->keys, shares, i + 1), servers, &took))
            return false;
        seconds += took;
    }
    result->load_rate = seconds > 0 ? (double)options->keys / seconds : 0;
    return true;
}

static bool run_rounds(const struct bench_options *options, struct run_result *result)
{
    struct servers servers;
    if (options->bucket != NULL && !target_make_bucket(options)) return false;
    if (!target_describe(options, result, &servers)) return false;
    if (options->load && !load_keys(options, result, &servers)) return false;
    if (options->load_only) return true;
    if (options->workload == WORKLOAD_JOBS && !target_define_job(options)) return false;
    for (uint32_t i = 0; i < options->rounds; i++) {
        bool emptied = i > 0 && options->mix.parts[OPERATION_POP] > 0;
        if (emptied && !load_keys(options, result, &servers)) return false;
        struct keyspace keyspace = {.loaded = options->keys};
        struct crew crew = {.options = options,
            .count = options->threads < options->clients ? options->threads : options->clients,
            .work = resp_work,
            .connects = true,
            .keyspace = &keyspace,
            .mix = &options->mix,
            .servers = servers,
            .label = options->workload_name,
            .requests = options->requests};
        if (crew_run(&crew, options->warmup, options->seconds, result) != OK) return false;
    }
    result_finish(result);
    return true;
}

bool load_resp(const struct bench_options *options, struct run_result *result)
{
    struct bench_options reaching = *options;
    char sentence[REMOTE_SENTENCE_SIZE];
    if (!remote_context_init(&reaching.context, &options->access, sentence)) {
        output_complain("bench", NULL, "%s", sentence);
        return false;
    }
    bool fine = run_rounds(&reaching, result);
    remote_context_deinit(&reaching.context);
    return fine;
}

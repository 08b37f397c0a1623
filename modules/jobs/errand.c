#define _GNU_SOURCE
#include "modules/jobs/errand.h"

#include <stdlib.h>
#include <sys/wait.h>

#include "base/check.h"
#include "base/units.h"
#include "cluster/node/keepalive.h"
#include "cluster/node/membership/membership.h"
#include "exec/call/mode.h"
#include "exec/call/module.h"
#include "exec/call/waiter.h"
#include "modules/jobs/job.h"
#include "modules/jobs/language/schedule.h"

enum {
    RUNS_MAX = 16, /* processes at the same time */
    FULL_WAIT_MS = 50, /* a run waits so long for one of them to end, before ERRAND_FULL */
    ASK_EVERY_MS = 500,
    SILENCE_MS = 5000, /* then nobody is there */
};

/* What nodes tell each other begins with one of these, and u64 id; smaller words are those of
 * modules/leaderless/replica. */
enum errand_word {
    ERRAND_RUN = ERRAND_WORDS, /* the order of run_put_order() */
    ERRAND_ASK, /* how does it go? */
    ERRAND_DROP, /* nobody waits for it any more */
    /* the answers */
    ERRAND_RUNS,
    ERRAND_FULL, /* not run: too many do */
    ERRAND_ABSENT, /* not run: no such executable */
    ERRAND_LOST, /* nothing is known of it */
    ERRAND_DONE, /* the output */
    ERRAND_FAILED, /* the error, with its word */
};

/* For a client of this node. */
struct errand {
    struct waiter waiter;
    struct list_link link;
    uint64_t id;
    struct buffer order;
    uint32_t node; /* that was told, by its place in: */
    uint32_t count;
    struct schedule_node *nodes;
    uint64_t heard_ns;
    bool was_full;
};

/* For a client of some node. */
struct guest {
    struct list_link link;
    struct run *run;
    uint16_t from;
    uint64_t id;
    uint64_t since_ns, heard_ns;
    bool ended; /* what has become of it is told until it is dropped */
};

struct errands {
    struct executable_config config;
    struct list errands;
    struct list guests; /* newest first */
    uint32_t running;
    struct buffer own; /* what this node tells itself: {text}... */
};

static struct errands *errands_of(const struct op_host *host)
{
    return job_host(host)->errands;
}

bool errands_enabled(const struct op_host *host)
{
    const struct errands *errands = errands_of(host);
    return errands != NULL && errands->config.folder != NULL && errands->config.folder[0] != '\0';
}

/* It may get lost, as between nodes. */
static void tell(
    struct op_host *host, uint16_t to, enum errand_word word, uint64_t id, struct bytes rest)
{
    struct errands *errands = errands_of(host);
    struct buffer head = {0};
    codec_put_u8(&head, (uint8_t)word);
    codec_put_u64(&head, id);
    if (!head.failed && to != node_number(host->node)) {
        node_tell(host->node, to, buffer_view(&head), rest);
    } else if (!head.failed && buffer_append(&head, rest.at, rest.size) == OK) {
        codec_put_text(&errands->own, buffer_view(&head));
        host->wake(host->ctx);
    }
    buffer_deinit(&head);
}

/* ---- for a client ---- */

static uint16_t runner_of(const struct errand *errand)
{
    return errand->nodes[errand->node].member;
}

static void errand_end(struct waiter *waiter)
{
    struct errand *errand = (struct errand *)waiter;
    if (errand->node != SCHEDULE_NOBODY)
        tell(waiter->host, runner_of(errand), ERRAND_DROP, errand->id, (struct bytes){0});
    list_remove(&errand->link);
    buffer_deinit(&errand->order);
    free(errand->nodes);
}

static void finish(struct errand *errand, enum answer_error error, struct bytes text)
{
    struct answer answer = waiter_call(&errand->waiter).answer;
    if (error == ANSWER_SOUND)
        answer_bytes(&answer, text);
    else
        answer_error(&answer, error, "%.*s", (int)text.size, (const char *)text.at);
    waiter_finish(&errand->waiter);
}

/* Tells the best node that is left to run it. */
static void choose(struct op_host *host, struct errand *errand)
{
    errand->node = schedule_choose(errand->nodes, errand->count);
    errand->heard_ns = op_turn_ns(host);
    waiter_sleep(&errand->waiter, op_turn_ns(host) + ASK_EVERY_MS * MILLISECOND, AWAITS_NOTHING);
    if (errand->node != SCHEDULE_NOBODY)
        tell(host, runner_of(errand), ERRAND_RUN, errand->id, buffer_view(&errand->order));
    else if (errand->was_full)
        finish(errand, ANSWER_AGAIN,
            bytes_of_text("too many jobs are running; this one was not started, try again later"));
    else
        finish(errand, ANSWER_WRONG,
            bytes_of_text(
                "there is no job of this name; JOB DEFINE makes one, and no node that can "
                "be reached has such an executable"));
}

static void on_news(
    struct op_host *host, struct errand *errand, enum errand_word word, struct bytes text)
{
    struct bytes rest;
    errand->heard_ns = op_turn_ns(host);
    switch (word) {
    case ERRAND_FULL:
        errand->nodes[errand->node].full = errand->was_full = true;
        choose(host, errand);
        break;
    case ERRAND_ABSENT:
        errand->nodes[errand->node].has_data = false;
        choose(host, errand);
        break;
    case ERRAND_DONE:
        finish(errand, ANSWER_SOUND, text);
        break;
    case ERRAND_FAILED: {
        enum answer_error error = answer_error_of(text, &rest);
        finish(errand, error, rest);
        break;
    }
    case ERRAND_LOST:
        finish(errand, ANSWER_UNKNOWN,
            bytes_of_text("the node that ran the job was restarted: it may or may not have ended"));
        break;
    default:
        break;
    }
}

/* Who may run it: this node first, which is chosen if no other one is better. */
static bool find_nodes(struct op_host *host, struct errand *errand)
{
    struct node *node = host->node;
    uint32_t room = node_members(node, NULL, 0) + 1; /* its own record may not be counted yet */
    struct node_member *members = malloc(room * sizeof *members);
    errand->nodes = calloc(room, sizeof *errand->nodes);
    if (members == NULL || errand->nodes == NULL) {
        free(members);
        return false;
    }
    uint32_t count = node_members(node, members, room);
    /* also one without data can run it: what it reads comes from others */
    errand->nodes[errand->count++] =
        (struct schedule_node){.member = node_number(node), .has_data = true};
    for (uint32_t i = 0; i < count && i < room; i++) {
        uint16_t number = members[i].number;
        if (number == node_number(node) || !node_reaches(node, number)) continue;
        errand->nodes[errand->count++] = (struct schedule_node){.member = number,
            .has_data = true,
            .queue = members[i].load.jobs,
            .suspect = members[i].state != NODE_STATE_ALIVE};
    }
    free(members);
    return true;
}

static uint32_t place_of(const struct errand *errand, uint16_t number)
{
    uint32_t i = 0;
    while (i < errand->count && errand->nodes[i].member != number)
        i++;
    return i < errand->count ? i : SCHEDULE_NOBODY;
}

/* A key of the range with this id. */
static void add_key(struct op_host *host, struct errand *errand, uint16_t id, bool stale)
{
    struct node_range range;
    uint32_t replicas[sizeof range.replicas / sizeof range.replicas[0] + 1], count = 0;
    node_range_status(host->node, id, &range);
    uint32_t leader = place_of(errand, node_range_leader(host->node, id));
    if (leader != SCHEDULE_NOBODY) replicas[count++] = leader;
    for (uint32_t i = 0; i < range.replica_count; i++) {
        uint32_t place = place_of(errand, range.replicas[i].number);
        if (place != SCHEDULE_NOBODY && place != leader) replicas[count++] = place;
    }
    schedule_add_key(errand->nodes, replicas, count, leader, stale);
}

static void on_time(struct waiter *waiter)
{
    struct errand *errand = (struct errand *)waiter;
    struct op_host *host = waiter->host;
    if (node_is_delayed_by(host->node, runner_of(errand))) errand->heard_ns = op_turn_ns(host);
    if (op_turn_ns(host) - errand->heard_ns >= SILENCE_MS * MILLISECOND) {
        finish(errand, ANSWER_UNKNOWN,
            bytes_of_text("the node that runs the job cannot be reached: it may or may not end"));
        return;
    }
    tell(host, runner_of(errand), ERRAND_ASK, errand->id, (struct bytes){0});
    waiter_sleep(waiter, op_turn_ns(host) + ASK_EVERY_MS * MILLISECOND, AWAITS_NOTHING);
}

bool errand_start(struct call *call)
{
    static const struct waiter_kind waits = {
        .end = errand_end, .wake = on_time, .is_long = true, .may_have_written = true};
    struct op_host *host = call->host;
    struct op_client *client = call->client;
    struct job_input input;
    ASSERT(!client->awaits_own && !client->in_flight);
    if (!job_input_of(call, &input)) return false;
    if (!bucket_has(host->node, call->bucket, MODE_JOBS)) {
        return answer_error(&call->answer, ANSWER_NOT_IN_MODE,
            "an executable can run only in a bucket of mode leader");
    }
    struct errand *errand = waiter_new(&waits, sizeof *errand, host, client);
    if (errand != NULL) {
        errand->id = 1 + op_random(host, UINT64_MAX >> 1);
        errand->node = SCHEDULE_NOBODY;
        list_append(&errands_of(host)->errands, &errand->link);
        run_put_order(&errand->order, call->argv[JOB_NAME], client, &input);
    }
    if (errand == NULL || errand->order.failed || !find_nodes(host, errand)) {
        waiter_block(call, errand, false);
        return false;
    }
    if (errand->order.size > RUN_ORDER_MAX) {
        waiter_end(&errand->waiter);
        return reply_error(call, "keys and arguments of an executable have up to 1 MiB together");
    }
    for (uint32_t i = 0; i < input.key_count; i++)
        add_key(host, errand, node_range_of(host->node, call->bucket, input.keys[i]),
            client->takes_stale);
    waiter_block(call, errand, true);
    if (!client->blocked) return false;
    choose(host, errand); /* there is this node at least */
    return true;
}

/* ---- for any node ---- */

static void guest_free(struct errands *errands, struct guest *guest)
{
    list_remove(&guest->link);
    if (!guest->ended && !run_is_new(guest->run)) errands->running--;
    run_free(guest->run);
    free(guest);
}

static void tell_state(struct op_host *host, const struct guest *guest)
{
    static const enum errand_word words[] = {
        [RUN_DONE] = ERRAND_DONE, [RUN_ABSENT] = ERRAND_ABSENT, [RUN_FAILED] = ERRAND_FAILED};
    struct bytes text = {0};
    enum errand_word word = guest->ended ? words[run_end(guest->run, &text)] : ERRAND_RUNS;
    tell(host, guest->from, word, guest->id, text);
}

static void take_guest(struct op_host *host, uint16_t from, uint64_t id, struct bytes order)
{
    struct errands *errands = errands_of(host);
    if (!errands_enabled(host)) {
        tell(host, from, ERRAND_ABSENT, id, (struct bytes){0});
        return;
    }
    struct run *run = run_new(host, &errands->config, order);
    struct guest *guest = run != NULL ? malloc(sizeof *guest) : NULL;
    if (guest == NULL) {
        if (run != NULL) run_free(run);
        tell(host, from, ERRAND_FULL, id, (struct bytes){0});
        return;
    }
    *guest = (struct guest){.run = run,
        .from = from,
        .id = id,
        .since_ns = op_turn_ns(host),
        .heard_ns = op_turn_ns(host)};
    list_prepend(&errands->guests, &guest->link);
}

static void guest_turn(struct op_host *host, struct guest *guest)
{
    struct errands *errands = errands_of(host);
    if (node_is_delayed_by(host->node, guest->from)) guest->heard_ns = op_turn_ns(host);
    if (op_turn_ns(host) - guest->heard_ns >= SILENCE_MS * MILLISECOND) {
        guest_free(errands, guest);
        return;
    }
    if (guest->ended) return;
    if (run_is_new(guest->run)) {
        if (errands->running >= RUNS_MAX) {
            if (op_turn_ns(host) - guest->since_ns < FULL_WAIT_MS * MILLISECOND) return;
            tell(host, guest->from, ERRAND_FULL, guest->id, (struct bytes){0});
            guest_free(errands, guest);
            return;
        }
        errands->running++;
    }
    if (!run_step(guest->run)) return;
    guest->ended = true;
    errands->running--;
    tell_state(host, guest);
}

static void on_asked(struct op_host *host, uint16_t from, enum errand_word word, uint64_t id)
{
    LIST_EACH (&errands_of(host)->guests, struct guest, link, guest) {
        if (guest->id != id || guest->from != from) continue;
        if (word == ERRAND_DROP) {
            guest_free(errands_of(host), guest);
        } else {
            guest->heard_ns = op_turn_ns(host);
            tell_state(host, guest);
        }
        return;
    }
    if (word == ERRAND_ASK) tell(host, from, ERRAND_LOST, id, (struct bytes){0});
}

/* ---- */

static void errands_told(struct op_host *host, uint16_t from, struct bytes message)
{
    struct codec_reader reader = {.rest = message};
    enum errand_word word = (enum errand_word)codec_get_u8(&reader);
    uint64_t id = codec_get_u64(&reader);
    if (reader.failed || errands_of(host) == NULL) return;
    switch (word) {
    case ERRAND_RUN:
        take_guest(host, from, id, reader.rest);
        host->wake(host->ctx);
        break;
    case ERRAND_ASK:
    case ERRAND_DROP:
        on_asked(host, from, word, id);
        break;
    default:
        LIST_EACH (&errands_of(host)->errands, struct errand, link, errand) {
            if (errand->id != id) continue;
            /* what a node says that was given up is of no interest */
            if (runner_of(errand) == from) on_news(host, errand, word, reader.rest);
            break;
        }
    }
}

static void errands_turn(struct op_host *host)
{
    struct errands *errands = errands_of(host);
    if (errands == NULL) return;
    struct buffer own = errands->own;
    struct codec_reader reader = {.rest = buffer_view(&own)};
    errands->own = (struct buffer){0};
    while (reader.rest.size > 0 && !reader.failed)
        errands_told(host, node_number(host->node), codec_get_text(&reader));
    buffer_deinit(&own);
    LIST_EACH (&errands->guests, struct guest, link, guest)
        guest_turn(host, guest);
}

static void errands_check_tickets(struct op_host *host)
{
    if (errands_of(host) == NULL) return;
    LIST_EACH (&errands_of(host)->guests, struct guest, link, guest)
        run_check_ticket(guest->run);
}

enum err errands_open(struct op_host *host, const struct executable_config *config)
{
    static struct module module = {.turn = errands_turn,
        .tickets = errands_check_tickets,
        .message = errands_told,
        .message_first = ERRAND_RUN,
        .message_last = UINT8_MAX};
    struct errands *errands = job_host(host)->errands = calloc(1, sizeof *errands);
    if (errands == NULL) return ERR_NOMEM;
    errands->config = *config;
    module_register(&module);
    return OK;
}

static bool is_ours(const struct errands *errands, pid_t process)
{
    if (errands == NULL) return false;
    LIST_EACH (&errands->guests, struct guest, link, guest) {
        if (run_owns(guest->run, process)) return true;
    }
    return false;
}

void errands_collect_others(const struct op_host *host)
{
    /* one of ours that is first in line is collected soon, and then the next ones are seen */
    siginfo_t ended = {0};
    while (waitid(P_ALL, 0, &ended, WEXITED | WNOHANG | WNOWAIT) == 0 && ended.si_pid != 0 &&
        !is_ours(errands_of(host), ended.si_pid)) {
        waitpid(ended.si_pid, NULL, 0);
        ended.si_pid = 0;
    }
}

void errands_close(struct op_host *host)
{
    struct errands *errands = errands_of(host);
    if (errands == NULL) return;
    LIST_EACH (&errands->errands, struct errand, link, errand) {
        errand->node = SCHEDULE_NOBODY;
        client_end_waiters(errand->waiter.client);
    }
    LIST_EACH (&errands->guests, struct guest, link, guest)
        guest_free(errands, guest);
    buffer_deinit(&errands->own);
    free(errands);
    job_host(host)->errands = NULL;
}

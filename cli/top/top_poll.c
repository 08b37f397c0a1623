#define _GNU_SOURCE
#include "cli/top/top_poll.h"

#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

/* While the probe is `running` this is its thread's. */
struct question {
    struct top_line line;
    bool in_turn; /* all nodes of the line are tried */
    bool wants_activity, wants_status;
    json_t *activity, *status;
    double asked_s, done_s;
};

struct probe {
    struct list_link link;
    struct top_poll *poll;
    char name[80];
    char doors[4 * OPTION_ADDRESS_SIZE]; /* its addresses, as they were when it was aimed at */
    struct thread thread;
    struct question question;
    bool running;
    atomic_bool done; /* set by the thread */
    bool late; /* it has missed a round, and is not waited for until it is in time again */
    bool living; /* by the last /status */
    bool has_answered;
    uint64_t answered_round;
    json_t *activity; /* of answered_round */
    const char *missing;
};

#define SILENT "does not answer"

/* In the probe's thread. */
static void ask(void *ctx)
{
    struct probe *probe = ctx;
    struct question *question = &probe->question;
    if (question->wants_status) {
        question->status =
            question->in_turn ? top_find_status(&question->line) : top_ask_status(&question->line);
    }
    if (question->wants_activity) question->activity = top_ask_activity(&question->line);
    question->done_s = cli_now_s();
    probe->done = true;
    (void)eventfd_write(probe->poll->fd, 1);
}

/* ---- members ---- */

static struct probe *seed_of(const struct top_poll *poll)
{
    return CONTAINER_OF(poll->probes.first, struct probe, link);
}

static struct probe *find_probe(const struct top_poll *poll, const char *name)
{
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (probe != seed_of(poll) && strcmp(probe->name, name) == 0) return probe;
    }
    return NULL;
}

static struct probe *add_probe(struct top_poll *poll, const char *name)
{
    struct probe *probe = calloc(1, sizeof *probe);
    if (probe == NULL) return NULL;
    probe->poll = poll;
    probe->question.line.input = poll->first->input;
    snprintf(probe->name, sizeof probe->name, "%s", name);
    list_append(&poll->probes, &probe->link);
    return probe;
}

/* An address is kept, also while nothing answers there, until the member has moved or was found at another. */
static void aim(
    struct probe *probe, const struct top_line *teller, const json_t *status, const json_t *member)
{
    char doors[sizeof probe->doors];
    snprintf(doors, sizeof doors, "%s %s %s %s", text_of(member, "http"), text_of(member, "resp"),
        text_of(member, "tls_http"), text_of(member, "tls_resp"));
    if (strcmp(doors, probe->doors) == 0 && strcmp(probe->name, text_of(status, "node")) != 0)
        return;
    memcpy(probe->doors, doors, sizeof doors);
    if (!top_line_to_member(&probe->question.line, teller, status, member))
        probe->missing = "has no address that can be used from here";
}

static void take_status(struct top_poll *poll, json_t *status, const struct top_line *teller)
{
    json_decref(poll->status);
    poll->status = status;
    poll->status_round = poll->round;
    poll->status_s = cli_now_s();
    LIST_EACH (&poll->probes, struct probe, link, probe)
        probe->living = false;
    JSON_EACH (json_object_get(status, "members"), member) {
        const char *name = text_of(member, "name"), *state = text_of(member, "state");
        if (strcmp(state, "alive") != 0 && strcmp(state, "suspect") != 0) continue;
        struct probe *probe = find_probe(poll, name);
        if (probe == NULL) probe = add_probe(poll, name);
        if (probe == NULL) continue;
        probe->living = true;
        if (!probe->running && probe->activity == NULL) aim(probe, teller, status, member);
    }
    poll->source = find_probe(poll, text_of(status, "node"));
}

bool top_poll_open(struct top_poll *poll, const struct top_line *first, json_t *status)
{
    *poll = (struct top_poll){
        .first = first, .fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK), .status = status};
    struct probe *seed = poll->fd >= 0 ? add_probe(poll, "") : NULL;
    if (seed == NULL) return false;
    seed->question.in_turn = true;
    take_status(poll, json_incref(status), first);
    return true;
}

bool top_poll_close(struct top_poll *poll)
{
    (void)top_poll_take(poll);
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (probe->running) return false;
    }
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        list_remove(&probe->link);
        json_decref(probe->activity);
        client_resp_close(&probe->question.line.resp);
        free(probe);
    }
    json_decref(poll->status);
    if (poll->fd >= 0) close(poll->fd);
    *poll = (struct top_poll){0};
    return true;
}

/* ---- rounds ---- */

static void start(struct probe *probe, bool activity, bool status)
{
    struct question *question = &probe->question;
    if (probe->running || question->line.input.node_count == 0) return;
    question->wants_activity = activity;
    question->wants_status = status;
    question->activity = question->status = NULL;
    question->asked_s = cli_now_s();
    probe->done = false;
    probe->running = thread_start(&probe->thread,
                         (struct thread_config){
                             .name = "top", .run = ask, .ctx = probe, .no_signals = true}) == OK;
}

void top_poll_begin_round(struct top_poll *poll)
{
    poll->round++;
    (void)top_poll_take(poll);
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (probe->running) probe->late = true;
        if (probe->living) start(probe, true, probe == poll->source);
    }
}

void top_poll_ask_others(struct top_poll *poll)
{
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (probe->running) probe->late = true;
        start(probe, false, true);
    }
}

/* Whoever has the address now may be another node. */
static void take_activity(struct probe *probe)
{
    struct question *question = &probe->question;
    bool own = text_is(question->activity, "node", probe->name);
    json_decref(probe->activity);
    probe->activity = own ? question->activity : NULL;
    if (!own) json_decref(question->activity);
    probe->answered_round = probe->poll->round;
    probe->has_answered |= own;
    static const char *const reasons[] = {
        [TOP_ANSWERED] = "is not the node that answers at its address",
        [TOP_SILENT] = SILENT,
        [TOP_OLDER] = "runs an older version",
        [TOP_REFUSED] = "refuses to report"};
    probe->missing = reasons[question->line.outcome];
}

/* An answer that was too late for its round counts in this one, if it is still new. */
static void finish(struct top_poll *poll, struct probe *probe)
{
    struct question *question = &probe->question;
    thread_join(&probe->thread);
    probe->running = false;
    probe->late = question->done_s - question->asked_s > TOP_ROUND_S;
    if (question->in_turn) {
        snprintf(poll->failure, sizeof poll->failure, "%s",
            question->status == NULL ? question->line.resp.detail : "");
    }
    if (cli_now_s() - question->done_s > 2 * TOP_ROUND_S) {
        json_decref(question->activity);
        json_decref(question->status);
        return;
    }
    if (question->wants_activity) take_activity(probe);
    bool wanted = top_poll_status(poll) == NULL || probe == poll->source;
    bool ours = text_is(question->status, "cluster_id", text_of(poll->status, "cluster_id"));
    if (question->status != NULL && (ours || question->in_turn) && wanted) {
        take_status(poll, question->status, &question->line);
    } else {
        json_decref(question->status);
    }
}

bool top_poll_take(struct top_poll *poll)
{
    eventfd_t count;
    bool complete = true;
    (void)eventfd_read(poll->fd, &count);
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (probe->running && probe->done) finish(poll, probe);
    }
    LIST_EACH (&poll->probes, struct probe, link, probe) {
        if (!probe->running || probe->late) continue;
        if (probe->question.wants_activity || top_poll_status(poll) == NULL) complete = false;
    }
    return complete;
}

struct top_member top_poll_member(const struct top_poll *poll, const char *name)
{
    const struct probe *probe = find_probe(poll, name);
    if (probe == NULL || !probe->living) return (struct top_member){.missing = "is down"};
    bool answered = probe->answered_round == poll->round;
    if (answered && probe->activity != NULL)
        return (struct top_member){.activity = probe->activity};
    const char *missing = probe->running ? SILENT : probe->missing;
    if (missing == NULL || (!probe->running && !answered && probe->activity != NULL))
        missing = "has not been asked yet";
    return (struct top_member){
        .missing = missing, .fell_silent = probe->has_answered && strcmp(missing, SILENT) == 0};
}

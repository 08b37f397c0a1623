#define _GNU_SOURCE /* memmem */
#include <stdio.h>
#include <string.h>

#include "cluster/map/map.h"
#include "sim/sim_caller.h"

/* What simulated clients are told, and what that says about the keys: sim/history.h has the words for it. */

/* ---- the history ---- */

static void add_op(struct caller *caller, const struct operation *operation, uint32_t key,
    enum history_outcome outcome, struct history_op op)
{
    struct workload *workload = caller->workload;
    op.client = caller->number;
    op.key = history_key(&workload->history, bytes_of_text(operation->keys[key]));
    op.outcome = outcome;
    op.invoke = caller->asked_ns + 1;
    op.ret = workload->cluster->now_ns + 1;
    if (operation->own) {
        /* nobody else sees the key before all is answered: so the order of the commands is that of their effects */
        op.invoke += 2 * (uint64_t)(operation - caller->operations);
        op.ret = op.invoke + 1;
    }
    if (history_add(&workload->history, &op) != OK)
        sim_cluster_violation(workload->cluster, "no memory for the history");
}

static struct history_op op_of(const struct operation *operation, uint32_t key)
{
    if (operation->kind == REMOVE) return (struct history_op){.kind = HISTORY_SET};
    return (struct history_op){.kind = (enum history_kind)operation->kind,
        .argument = operation->arguments[key],
        .expected = operation->expected,
        .delta = operation->delta};
}

/* It had no effect, or nobody knows. */
static void note_without_answer(
    struct caller *caller, const struct operation *operation, enum history_outcome outcome)
{
    bool judged = operation->kind < HISTORY_KINDS || operation->kind == REMOVE;
    if (!operation_writes(operation) || !judged) return;
    for (uint32_t i = 0; i < operation->key_count; i++)
        add_op(caller, operation, i, outcome, op_of(operation, i));
}

/* So many of the keys were there. If that was all or none, it is known of each. */
static void note_count(struct caller *caller, const struct operation *operation, int64_t count)
{
    bool all = count == operation->key_count;
    if (!all && count != 0) {
        note_without_answer(caller, operation, HISTORY_UNKNOWN);
        return;
    }
    for (uint32_t i = 0; i < operation->key_count; i++) {
        struct history_op op = op_of(operation, i);
        op.answer = all;
        if (operation->kind == REMOVE && all) add_op(caller, operation, i, HISTORY_OK, op);
        if (operation->kind == PRESENT || operation->kind == REMOVE) {
            /* a SETNX that finds a value says the same as that there is one */
            op = (struct history_op){.kind = all ? HISTORY_SETNX : HISTORY_GET};
        }
        add_op(caller, operation, i, HISTORY_OK, op);
    }
}

static void note_answer(
    struct caller *caller, const struct operation *operation, const struct operation_result *result)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    switch (operation->kind) {
    case NOISE:
        return;
    case EXPIRING_SET:
        expiry_written(cluster->expiry, operation->expiring);
        return;
    case EXPIRING_GET:
        expiry_read(cluster->expiry, operation->expiring, result->results[0] != HISTORY_NONE,
            caller->invoked_ns, caller->expiry_acknowledged);
        return;
    case HISTORY_DEL:
    case PRESENT:
    case REMOVE:
        note_count(caller, operation, result->answer);
        return;
    default:
        break;
    }
    for (uint32_t i = 0; i < operation->key_count; i++) {
        struct history_op op = op_of(operation, i);
        op.answer = result->answer;
        op.result = result->results[i];
        add_op(caller, operation, i, HISTORY_OK, op);
    }
}

/* ---- outcomes ---- */

static void ends(
    struct caller *caller, const struct operation *operation, enum history_outcome outcome)
{
    struct workload *workload = caller->workload;
    struct sim_cluster *cluster = workload->cluster;
    cluster->result->seen[outcome == HISTORY_OK ? SIM_SEEN_ACKNOWLEDGED
            : outcome == HISTORY_FAILED         ? SIM_SEEN_REFUSED
                                                : SIM_SEEN_UNKNOWN]++;
    sim_cluster_trace(cluster, 400 + caller->number % 100, (uint64_t)outcome);
    if (outcome > caller->outcome) caller->outcome = outcome;
    if (outcome != HISTORY_OK) {
        note_without_answer(caller, operation, outcome);
    } else if (operation_writes(operation) && caller->bucket != MADE_BUCKET) {
        for (uint32_t i = 0; i < operation->key_count; i++) {
            uint16_t range = map_range(bytes_of_text(operation->keys[i]), cluster->ranges);
            workload->wrote_ns[range] = cluster->now_ns;
        }
    }
}

static bool contains(struct bytes text, const char *words)
{
    return memmem(text.at, text.size, words, strlen(words)) != NULL;
}

/* Where all is done on purpose, or one process is killed, the clients of those that live notice nothing. */
static void check_plan(struct caller *caller, struct bytes text)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    if (cluster->nemesis.scenario.planned)
        sim_cluster_violation(cluster, "m%u fails although nothing was wrong: %.*s",
            caller->machine, (int)text.size, (const char *)text.at);
}

/* A majority is enough, and needs no leader; in a bucket of mode gossip the machine itself is. */
static void check_reason(struct caller *caller, struct bytes text)
{
    enum { SETTLES_MS = 3000 }; /* connections come back, and replicas hear of their range */
    struct sim_cluster *cluster = caller->workload->cluster;
    check_plan(caller, text);
    bool gossip = cluster->nemesis.scenario.gossip;
    if (gossip && merges_may_refuse(caller)) return;
    uint64_t calm_ns =
        gossip ? cluster->monitor.unwell_ns[caller->machine] : monitor_calm_ns(cluster);
    if ((cluster->nemesis.scenario.quorum || gossip) && caller->bucket == MADE_BUCKET &&
        caller->invoked_ns > calm_ns + (uint64_t)SETTLES_MS * MILLISECOND)
        sim_cluster_violation(cluster, "m%u fails although %s was well: %.*s", caller->machine,
            gossip ? "it" : "a majority", (int)text.size, (const char *)text.at);
}

/* The reply to an RPC may have arrived during a pause of its origin, so that pause must not use up the deadline.
 * Only the last command of a pipeline is checked. An earlier read fails at once if a write behind it has an unknown
 * outcome. */
static void check_timeout(struct caller *caller, struct bytes text)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    const struct machine *machine = &cluster->machines[caller->machine];
    uint64_t pause_ns = machine->woke_ns - machine->paused_ns;
    if (machine->paused_ns < caller->invoked_ns || machine->woke_ns > cluster->now_ns ||
        caller->answered < caller->part_count || !contains(text, "no majority of this range"))
        return;
    if (cluster->now_ns - caller->invoked_ns - pause_ns < NODE_DEADLINE_MS / 2 * MILLISECOND)
        sim_cluster_violation(cluster, "m%u counts its own pause against a deadline: %.*s",
            caller->machine, (int)text.size, (const char *)text.at);
}

/* What an error says about the command. None of them may come without a reason. */
static enum history_outcome outcome_of(
    struct caller *caller, enum answer_error error, struct bytes text)
{
    struct sim_cluster *cluster = caller->workload->cluster;
    if (caller->for_good || caller->reading_all)
        sim_cluster_note(cluster, "m%u answers: %s %.*s", caller->machine, answer_word(error),
            (int)text.size, (const char *)text.at);
    switch (error) {
    case ANSWER_UNKNOWN:
        check_reason(caller, text);
        return HISTORY_UNKNOWN;
    case ANSWER_UNAVAILABLE:
        check_reason(caller, text);
        check_timeout(caller, text);
        return HISTORY_FAILED;
    case ANSWER_NO_ROOM:
        cluster->result->seen[SIM_SEEN_NO_ROOM]++;
        if (cluster->nemesis.scenario.gossip) check_reason(caller, text);
        return HISTORY_FAILED;
    case ANSWER_AGAIN:
    case ANSWER_DISCARDED:
    case ANSWER_NO_SCRIPT:
        return HISTORY_FAILED;
    case ANSWER_OWNED:
    case ANSWER_FENCED:
        cluster->result->seen[error == ANSWER_OWNED ? SIM_SEEN_OWNED : SIM_SEEN_FENCED]++;
        if (caller->bucket == MADE_BUCKET) return HISTORY_FAILED;
        break;
    default:
        break;
    }
    /* it could not have been selected there yet */
    if (caller->bucket == MADE_BUCKET && contains(text, "the selected bucket was dropped") &&
        node_bucket_settings(cluster->machines[caller->machine].node, MADE_BUCKET) == NULL)
        return HISTORY_FAILED;
    /* a new cluster has yet to raise its level */
    if (cluster->nemesis.scenario.lua && contains(text, "until all members")) return HISTORY_FAILED;
    /* the word is the same for what is wrong with a command and what is wrong here */
    if (!contains(text, "damaged") && !contains(text, "cannot be read") &&
        !contains(text, "the WAL failed"))
        sim_cluster_violation(cluster, "m%u refuses a sound command: %s %.*s", caller->machine,
            answer_word(error), (int)text.size, (const char *)text.at);
    return HISTORY_FAILED;
}

/* ---- answers ---- */

static void nonsense(struct caller *caller, struct bytes answer)
{
    sim_cluster_violation(caller->workload->cluster,
        "m%u gives an answer that is none to the command: %.*s", caller->machine,
        (int)(answer.size < 60 ? answer.size : 60), (const char *)answer.at);
}

static void check_together(const struct caller *caller, const char *first, const char *second,
    history_value one, history_value other)
{
    if (one == other) return;
    sim_cluster_violation(caller->workload->cluster,
        "%s and %s are always written together but were read with different values", first, second);
}

void caller_note(struct caller *caller, const struct operation *operation,
    enum history_outcome outcome, const struct operation_result *result)
{
    if (outcome == HISTORY_OK) note_answer(caller, operation, result);
    ends(caller, operation, outcome);
    if (outcome == HISTORY_OK && operation->key_count > 1 && !operation->together)
        caller->workload->cluster->result->seen[SIM_SEEN_SPREAD]++;
    if (outcome == HISTORY_OK && operation->together && operation->key_count == 2 &&
        operation->kind == HISTORY_GET)
        check_together(
            caller, operation->keys[0], operation->keys[1], result->results[0], result->results[1]);
}

void caller_note_once(
    struct caller *caller, enum history_outcome outcome, const struct operation_result *result)
{
    caller->repeats = outcome != HISTORY_OK;
    if (outcome == HISTORY_OK && caller->tries > 0)
        caller->workload->cluster->result->seen[SIM_SEEN_AGAIN]++;
    if (outcome == HISTORY_UNKNOWN) caller->may_be_done = true;
    if (outcome > caller->outcome) caller->outcome = outcome;
    if (outcome == HISTORY_OK) caller_note(caller, &caller->operations[0], outcome, result);
}

static uint16_t range_of(const struct caller *caller, const struct operation *operation)
{
    return map_range(bytes_of_text(operation->keys[0]), caller->workload->cluster->ranges);
}

void caller_give_up(struct caller *caller)
{
    if (!caller->repeats) return;
    const struct operation *operation = &caller->operations[0];
    int way = caller->parts[0].kind == PART_ENTRY;
    caller->repeats = false;
    caller->once[way][range_of(caller, operation)].sequence = 0;
    caller_note(caller, operation, caller->may_be_done ? HISTORY_UNKNOWN : HISTORY_FAILED, NULL);
}

/* Takes the answer to an operation off the front. */
static enum history_outcome read_one(struct caller *caller, const struct operation *operation,
    struct bytes *answer, struct operation_result *result)
{
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    *result = (struct operation_result){0};
    if (error != ANSWER_SOUND) return outcome_of(caller, error, text);
    if (command_read(&caller->workload->history, operation, answer, result)) return HISTORY_OK;
    nonsense(caller, whole);
    return HISTORY_FAILED;
}

static void take_one(struct caller *caller, const struct operation *operation, struct bytes *answer,
    struct operation_result *result)
{
    enum history_outcome outcome = read_one(caller, operation, answer, result);
    caller_note(caller, operation, outcome, result);
}

/* ---- exactly once ---- */

static char *answer_kept(struct caller *caller, const struct operation *operation)
{
    return caller->once[0][range_of(caller, operation)].answers[operation->sequence % 2];
}

/* It is repeated in the dialect of the connection that asks again; of these answers only null has two forms. */
static struct bytes in_one_dialect(struct bytes answer)
{
    return bytes_equal(answer, bytes_of_text("_\r\n")) ? bytes_of_text("$-1\r\n") : answer;
}

static void take_once(struct caller *caller, struct bytes *answer)
{
    struct operation *operation = &caller->operations[0];
    struct operation_result result;
    struct bytes whole = in_one_dialect(*answer);
    enum history_outcome outcome = read_one(caller, operation, answer, &result);
    caller_note_once(caller, outcome, &result);
    if (outcome != HISTORY_OK) return;
    char *kept = answer_kept(caller, operation);
    size_t size = sizeof caller->once[0][0].answers[0];
    snprintf(kept, size, "%.*s", (int)whole.size, (const char *)whole.at);
    caller->echoes = true;
}

static void take_echo(struct caller *caller, struct bytes *answer)
{
    struct operation *operation = &caller->operations[0];
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        caller->outcome = outcome_of(caller, error, text);
        return;
    }
    *answer = bytes_of(NULL, 0);
    caller->workload->cluster->result->seen[SIM_SEEN_ECHOES]++;
    if (!bytes_equal(in_one_dialect(whole), bytes_of_text(answer_kept(caller, operation))))
        sim_cluster_violation(caller->workload->cluster,
            "m%u answers number %llu of %s for the second time, and otherwise than the first",
            caller->machine, (unsigned long long)operation->sequence, operation->client);
}

/* ---- jobs ---- */

/* The id of one that was submitted: from now on it is known that it will run. */
static void take_id(struct caller *caller, struct bytes *answer)
{
    const struct operation *operation = &caller->operations[0];
    struct answer_piece piece;
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        caller_note(caller, operation, outcome_of(caller, error, text), NULL);
    } else if (command_take(answer, ANSWER_BYTES, &piece) && piece.text.size < KEY_BYTES) {
        snprintf(caller->job, KEY_BYTES, "%.*s", (int)piece.text.size, (const char *)piece.text.at);
        caller->repeats = caller->may_be_done = true;
    } else {
        nonsense(caller, whole);
    }
}

/* What became of it, or nothing yet. */
static void take_end(struct caller *caller, struct bytes *answer)
{
    struct answer_piece piece;
    struct operation_result result = {0};
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        caller->outcome = outcome_of(caller, error, text);
    } else if (command_take(answer, ANSWER_NOTHING, &piece)) {
        caller->outcome = HISTORY_FAILED; /* it asks elsewhere */
    } else if (command_take(answer, ANSWER_ARRAY, &piece) && piece.number == 2 &&
        command_take(answer, ANSWER_BYTES, &piece) &&
        bytes_equal(piece.text, bytes_of_text("finished")) &&
        command_take(answer, ANSWER_INTEGER, &piece)) {
        result.answer = piece.number;
        caller->repeats = false;
        caller->workload->cluster->result->seen[SIM_SEEN_JOBS]++;
        caller_note(caller, &caller->operations[0], HISTORY_OK, &result);
    } else {
        nonsense(caller, whole);
    }
}

/* ---- transactions ---- */

/* A transaction was not run, or nobody knows. */
static void all_end(struct caller *caller, uint32_t first, enum history_outcome outcome)
{
    for (uint32_t i = first; i < caller->operation_count; i++)
        ends(caller, &caller->operations[i], outcome);
}

static void take_exec(struct caller *caller, uint32_t first, struct bytes *answer)
{
    struct answer_piece piece;
    struct bytes text, whole = *answer;
    struct operation_result results[OPERATIONS_MAX];
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        all_end(caller, first, outcome_of(caller, error, text));
        return;
    }
    bool watched = caller->operations[caller->operation_count - 1].kind == HISTORY_CAS;
    uint64_t *seen = caller->workload->cluster->result->seen;
    if (watched && command_take(answer, ANSWER_NOTHING, &piece)) {
        seen[SIM_SEEN_CHANGED]++;
        all_end(caller, first, HISTORY_FAILED);
        return;
    }
    if (!command_take(answer, ANSWER_ARRAY, &piece) ||
        piece.number != caller->operation_count - first) {
        nonsense(caller, whole);
        return;
    }
    seen[SIM_SEEN_TRANSACTIONS]++;
    for (uint32_t i = first; i < caller->operation_count; i++)
        take_one(caller, &caller->operations[i], answer, &results[i]);
    const struct operation *one = &caller->operations[first];
    if (one->unchanged && caller->outcome == HISTORY_OK &&
        results[first].results[0] != one->expected)
        sim_cluster_violation(caller->workload->cluster,
            "m%u ran a transaction although %s had changed since it was watched", caller->machine,
            one->keys[0]);
    if (one->together && one->kind == HISTORY_GET && caller->outcome == HISTORY_OK)
        check_together(caller, one->keys[0], one[1].keys[0], results[first].results[0],
            results[first + 1].results[0]);
}

static void take_status(struct caller *caller, struct bytes *answer)
{
    struct answer_piece piece;
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        /* of WATCH: what follows is worth nothing then */
        enum history_outcome outcome = outcome_of(caller, error, text);
        if (outcome > caller->outcome) caller->outcome = outcome;
    } else if (!command_take(answer, ANSWER_STATUS, &piece)) {
        nonsense(caller, whole);
    }
}

static void take_walk(struct caller *caller, enum part_kind kind, struct bytes *answer)
{
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND)
        caller->outcome = outcome_of(caller, error, text);
    else if (!walk_take(caller, kind, answer))
        nonsense(caller, whole);
}

static void take_merge(struct caller *caller, struct bytes *answer)
{
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND)
        caller->outcome = outcome_of(caller, error, text);
    else if (!merges_take(caller, answer))
        nonsense(caller, whole);
    merges_end(caller, caller->outcome);
}

static void take_order(struct caller *caller, uint32_t detail, struct bytes *answer)
{
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error == ANSWER_WRONG && order_may_lack(caller, detail)) return;
    if (error != ANSWER_SOUND) {
        enum history_outcome outcome = outcome_of(caller, error, text);
        if (outcome == HISTORY_UNKNOWN) order_lose(caller, detail);
        if (outcome > caller->outcome) caller->outcome = outcome;
    } else if (order_take(caller, detail, answer)) {
        caller->workload->cluster->result->seen[SIM_SEEN_ORDERED]++;
    } else {
        nonsense(caller, whole);
    }
}

/* Of a series of jobs. */
static void take_series(struct caller *caller, const struct part *part, struct bytes *answer)
{
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        enum history_outcome outcome = outcome_of(caller, error, text);
        if (outcome > caller->outcome) caller->outcome = outcome;
        series_lose(caller, part, outcome);
        return;
    }
    bool sound = part->kind == PART_SUBMITTED ? series_take_id(caller, part->first, answer)
        : part->kind == PART_SUBMITTED_ALL    ? series_take_ids(caller, part->first, answer)
                                              : series_take_end(caller, answer);
    if (!sound) nonsense(caller, whole);
}

/* The epoch of a right; or it was not given, or not in time. */
static void take_right(struct caller *caller, struct bytes *answer)
{
    struct workload *workload = caller->workload;
    struct answer_piece piece;
    struct bytes text, whole = *answer;
    enum answer_error error = command_take_error(answer, &text);
    if (error != ANSWER_SOUND) {
        (void)outcome_of(caller, error, text);
    } else if (command_take(answer, ANSWER_INTEGER, &piece)) {
        workload->cluster->result->seen[SIM_SEEN_RIGHTS]++;
        return;
    } else if (!command_take(answer, ANSWER_NOTHING, &piece)) {
        nonsense(caller, whole);
    }
    caller->holds = false;
}

void caller_take(struct caller *caller, struct bytes answer)
{
    struct operation_result result;
    if (!caller->busy || caller->answered == caller->part_count) {
        nonsense(caller, answer);
        return;
    }
    const struct part *part = &caller->parts[caller->answered++];
    switch ((enum part_kind)part->kind) {
    case PART_OPERATION:
        take_one(caller, &caller->operations[part->first], &answer, &result);
        if (caller->watches || caller->holds) caller->watched[part->first] = result.results[0];
        break;
    case PART_STATUS:
        take_status(caller, &answer);
        break;
    case PART_RIGHT:
        take_right(caller, &answer);
        break;
    case PART_DEFINED:
        take_status(caller, &answer);
        if (caller->outcome == HISTORY_OK)
            *(part->first == 0 ? &caller->workload->has_program : &caller->workload->has_series) =
                true;
        break;
    case PART_ORDER:
        take_order(caller, part->first, &answer);
        break;
    case PART_SUBMITTED:
    case PART_SUBMITTED_ALL:
    case PART_SERIES:
        take_series(caller, part, &answer);
        break;
    case PART_JOB:
        if (caller->job[0] == '\0')
            take_id(caller, &answer);
        else
            take_end(caller, &answer);
        break;
    case PART_MERGE:
        take_merge(caller, &answer);
        break;
    case PART_ANY:
        answer.size = 0;
        break;
    case PART_ONCE:
        take_once(caller, &answer);
        break;
    case PART_ECHO:
        take_echo(caller, &answer);
        break;
    case PART_KEYS:
    case PART_SCAN:
    case PART_RANDOM:
        take_walk(caller, (enum part_kind)part->kind, &answer);
        break;
    case PART_ENTRY:
    case PART_PAGE:
        UNREACHABLE();
    case PART_EXEC:
        take_exec(caller, part->first, &answer);
        break;
    }
    if (answer.size > 0) nonsense(caller, answer);
}

static bool is_numbered(const struct caller *caller, const struct part *part)
{
    return part->kind == PART_ONCE ||
        (part->kind == PART_ENTRY && caller->operations[part->first].sequence > 0);
}

/* A member that was removed while it was down is refused at its next start. It exits before it has served a command. */
static bool start_is_refused(const struct node *node)
{
    return node != NULL && node_refusal(node)[0] != '\0' && !node_is_announced(node);
}

void caller_lose(struct caller *caller)
{
    const struct sim_cluster *cluster = caller->workload->cluster;
    bool kills = cluster->nemesis.scenario.rates[SIM_FAULT_KILL] > 0;
    if (caller->answered < caller->part_count && !kills &&
        !start_is_refused(cluster->machines[caller->machine].node))
        check_plan(caller, bytes_of_text("the connection broke"));
    for (; caller->answered < caller->part_count; caller->answered++) {
        const struct part *part = &caller->parts[caller->answered];
        if (is_numbered(caller, part))
            caller_note_once(caller, HISTORY_UNKNOWN, NULL);
        else if (part->kind == PART_OPERATION || part->kind == PART_ENTRY ||
            (part->kind == PART_JOB && caller->job[0] == '\0'))
            ends(caller, &caller->operations[part->first], HISTORY_UNKNOWN);
        if (part->kind == PART_MERGE) merges_end(caller, HISTORY_UNKNOWN);
        if (part->kind == PART_ORDER) order_lose(caller, part->first);
        series_lose(caller, part, HISTORY_UNKNOWN);
        if (part->kind == PART_EXEC) all_end(caller, part->first, HISTORY_UNKNOWN);
    }
    caller->outcome = HISTORY_UNKNOWN;
}

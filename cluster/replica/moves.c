#include "cluster/replica/moves.h"

#include <stdlib.h>

#include "cluster/replica/catchup_internal.h"

/* A move begins with a learner, or when anybody needs a snapshot, and ends when that replica has everything up to the
 * entry that was the last one then. What comes later is what every follower gets, and is not held back: else a replica
 * of a busy range would never be ready. */

enum {
    LOOK_MS = 100,
    MEASURE_MS = 1000,
    KEY_MS = 10000, /* how long the mean size of a key is taken for true */
    THIN_MS = 3000, /* a voter that is restarted is not lost */
    SHELVE_MS = 60000, /* a stopped snapshot keeps its place, and the log that continues it */
    HELD_PERCENT = 60, /* of the time held back: the limit is the rate */
    SENDING_MS =
        2000, /* a move that has sent nothing for so long, and is not held back, stands still */
    SAMPLES = 256, /* entries whose sizes are looked at for an estimate */
};

struct move {
    struct list_link link;
    uint16_t to;
    uint64_t goal; /* the last entry when it began */
    uint64_t asked; /* the first question was about this entry; 0: that was answered */
    uint64_t begun_ns, measured_ns, sent_ns;
    uint64_t done, left; /* bytes; `left` is an estimate, as of measured_ns */
    uint64_t done_before, next; /* at measured_ns; and the entry that was to be sent next */
    uint64_t entries, chunk; /* how many entries were sent; the last chunk that was */
    uint64_t stopped_ns; /* by the operator, since; 0: not */
    bool held; /* something is to be sent when it may */
    bool ended; /* kept as long as it is a learner: its lag is no other move */
};

static struct moves *moves_of(const struct group *group)
{
    return &group->host->catchup.moves;
}

static bool is_voter(const struct group *group, uint16_t number)
{
    return raft_config_is_voter(&group->raft.config, number);
}

/* ---- which there are ---- */

static struct move *find(const struct moves *moves, uint16_t range, uint16_t to)
{
    if (moves->ranges == NULL) return NULL;
    LIST_EACH (&moves->ranges[range].all, struct move, link, move) {
        if (move->to == to) return move;
    }
    return NULL;
}

static void restart(struct group *group, struct move *move)
{
    const struct raft_progress *progress = raft_progress_of(&group->raft, move->to);
    *move = (struct move){.link = move->link,
        .to = move->to,
        .goal = group->raft.last,
        .asked = progress != NULL && progress->next > 1 ? progress->next : 0,
        .begun_ns = group->host->now_ns};
}

/* NULL: no memory, or the node has hardly started; then nothing is held back. */
static struct move *begin(struct group *group, uint16_t to)
{
    struct moves *moves = moves_of(group);
    ASSERT(group->raft.role == RAFT_LEADER && to != group->host->config.number);
    struct move *move = find(moves, group->id, to);
    if (move != NULL && !move->ended) return move;
    if (moves->ranges == NULL) return NULL;
    if (move == NULL) {
        move = calloc(1, sizeof *move);
        if (move == NULL) return NULL;
        move->to = to;
        list_prepend(&moves->ranges[group->id].all, &move->link);
    }
    restart(group, move);
    return move;
}

/* A learner's move; NULL: no memory. */
static struct move *move_of(struct group *group, const struct raft_progress *progress)
{
    struct move *move = find(moves_of(group), group->id, progress->node);
    bool emptied = progress->next == 1 || progress->state == RAFT_SNAPSHOT;
    if (move == NULL || (move->ended && emptied)) move = begin(group, progress->node);
    return move;
}

/* It is known which entries the replica lacks. A leader that does not know yet asks with its newest one. */
static bool is_known(struct move *move, const struct raft_progress *progress)
{
    bool answered = progress->match > 0 || progress->state != RAFT_PROBE;
    if (move->asked != 0 && (answered || progress->next != move->asked)) move->asked = 0;
    return move->asked == 0;
}

/* ---- what may go on ---- */

static uint32_t voters_that_answer(const struct group *group)
{
    const struct raft *raft = &group->raft;
    uint32_t count = is_voter(group, raft->self) ? 1 : 0;
    for (uint32_t i = 0; i < raft->progress_count; i++) {
        const struct raft_progress *progress = &raft->progress[i];
        count += is_voter(group, progress->node) && progress->heard_ms != 0 &&
            raft->now_ms - progress->heard_ms < 2 * raft->settings.election_ms;
    }
    return count;
}

/* Only where it matters: of an idle node with thousands of ranges nobody wants to know it ten times a second. */
static void look_for_losses(struct group *group, struct range_moves *range)
{
    const struct replica_host *host = group->host;
    uint32_t wanted = host->config.hooks->voters_wanted(group);
    bool matters = range->all.count > 0 || moves_of(group)->settings.paused;
    if (!matters || voters_that_answer(group) >= wanted) {
        range->thin_ns = 0;
    } else if (range->thin_ns == 0) {
        range->thin_ns = host->now_ns;
    }
}

/* Fewer live voters than there should be: a copy more is not just tidier, it is needed. */
static bool lacks_copies(const struct group *group)
{
    const struct moves *moves = moves_of(group);
    const struct replica_host *host = group->host;
    if (group->raft.config.voter_count < host->config.hooks->voters_wanted(group)) return true;
    uint64_t since_ns = moves->ranges == NULL ? 0 : moves->ranges[group->id].thin_ns;
    return since_ns != 0 && host->now_ns - since_ns >= (uint64_t)THIN_MS * 1000000;
}

static bool is_urgent(const struct group *group, uint16_t to)
{
    return group->id == META_RANGE || is_voter(group, to) || lacks_copies(group);
}

bool moves_is_paused(const struct group *group, uint16_t to)
{
    const struct move_settings *settings = &moves_of(group)->settings;
    if (!settings->paused || group->id == META_RANGE) return false;
    return settings->paused_all || !is_urgent(group, to);
}

/* The default limit is there for clients, and those of a range that lacks copies are served best by another copy. */
static bool is_paced(const struct group *group, uint16_t to)
{
    return group->id != META_RANGE && (moves_of(group)->settings.chosen || !is_urgent(group, to));
}

static bool note_stopped(const struct group *group, struct move *move)
{
    bool stopped = moves_is_paused(group, move->to);
    if (!stopped) move->stopped_ns = 0;
    if (stopped && move->stopped_ns == 0) move->stopped_ns = group->host->now_ns;
    return stopped;
}

static bool may_go(struct group *group, struct move *move)
{
    struct moves *moves = moves_of(group);
    move->held = note_stopped(group, move) ||
        (is_paced(group, move->to) && !pace_may_send(&moves->pace, group->host->now_ns));
    moves->held = moves->held || move->held;
    return !move->held;
}

bool moves_may_add(const struct group *group)
{
    const struct move_settings *settings = &moves_of(group)->settings;
    if (!settings->paused || group->id == META_RANGE) return true;
    return !settings->paused_all && lacks_copies(group);
}

bool moves_may_begin(struct group *group, uint16_t to)
{
    if (group->id == META_RANGE) return true;
    struct move *move = begin(group, to);
    if (moves_is_paused(group, to)) return move != NULL && may_go(group, move);
    return is_urgent(group, to) ||
        group->host->catchup.outgoing_count < moves_of(group)->settings.at_once;
}

bool moves_may_send(struct group *group, uint16_t to)
{
    const struct raft *raft = &group->raft;
    if (raft->config.learner_count == 0 || group->id == META_RANGE || is_voter(group, to))
        return true;
    const struct raft_progress *progress = raft_progress_of(&group->raft, to);
    struct move *move = progress == NULL ? NULL : move_of(group, progress);
    if (move == NULL || move->ended || !is_known(move, progress) || progress->next > move->goal)
        return true;
    return may_go(group, move);
}

bool moves_may_stream(struct group *group, uint16_t to)
{
    if (group->id == META_RANGE || group->raft.role != RAFT_LEADER) return true;
    struct move *move = begin(group, to);
    return move == NULL || may_go(group, move);
}

bool moves_is_filling(const struct group *group, const struct raft_progress *progress)
{
    const struct move *move = find(moves_of(group), group->id, progress->node);
    return move != NULL && !move->ended && progress->match < move->goal &&
        !is_voter(group, progress->node);
}

bool moves_is_paced_now(const struct group *group, uint16_t to)
{
    const struct move *move = find(moves_of(group), group->id, to);
    return move != NULL && !move->ended && move->held && move->stopped_ns == 0;
}

bool moves_are_shelved(const struct group *group, uint16_t to)
{
    const struct move *move = find(moves_of(group), group->id, to);
    return move != NULL && move->stopped_ns != 0 &&
        group->host->now_ns - move->stopped_ns > (uint64_t)SHELVE_MS * 1000000;
}

/* ---- what was sent ---- */

static void note_sent(struct group *group, struct move *move, size_t bytes)
{
    struct moves *moves = moves_of(group);
    move->done += bytes;
    move->sent_ns = group->host->now_ns;
    moves->bytes += bytes;
    if (is_paced(group, move->to)) pace_sent(&moves->pace, bytes, group->host->now_ns);
}

void moves_sent_entries(
    struct group *group, const struct raft_append *append, uint32_t count, size_t bytes)
{
    if (group->raft.config.learner_count == 0 || count == 0) return;
    struct move *move = find(moves_of(group), group->id, append->to);
    if (move == NULL || move->ended || append->first > move->goal) return;
    move->entries += count;
    note_sent(group, move, bytes);
}

void moves_sent_chunk(struct group *group, uint16_t to, uint64_t number, size_t bytes)
{
    struct move *move = find(moves_of(group), group->id, to);
    if (move == NULL) return;
    if (number == 1) move->done = move->done_before = move->chunk = 0; /* from the start */
    if (number > move->chunk) {
        move->chunk = number;
        note_sent(group, move, bytes);
    } else if (is_paced(group, to)) {
        pace_sent(&moves_of(group)->pace, bytes, group->host->now_ns);
    }
}

/* ---- how far they are ---- */

/* What a key takes here, with its value: for moves that have sent nothing yet. The store's pages are partly empty, so
 * what snapshots have shown is better. */
static uint64_t bytes_of_a_key(struct replica_host *host)
{
    struct moves *moves = &host->catchup.moves;
    if (moves->sent_key_bytes != 0) return moves->sent_key_bytes;
    if (moves->key_ns != 0 && host->now_ns - moves->key_ns < (uint64_t)KEY_MS * 1000000)
        return moves->key_bytes;
    struct engine_stats stats;
    engine_stats(host->engine, &stats);
    uint64_t keys = stats.kv.entries + stats.memtable_entries + stats.sealed_entries;
    uint64_t bytes = stats.kv.used_bytes + stats.memtable_bytes + stats.sealed_bytes;
    if (!host->config.hooks->may_send_stored(host)) bytes += stats.kv.saved_bytes;
    moves->key_ns = host->now_ns;
    moves->key_bytes = keys == 0 ? 0 : bytes / keys;
    return moves->key_bytes;
}

/* Of the entries that the replica lacks, by those that are in memory; 0: none is. */
static uint64_t size_of_entries(const struct group *group, uint64_t first, uint64_t last)
{
    uint64_t step = (last - first) / SAMPLES + 1, seen = 0, bytes = 0;
    for (uint64_t index = first; index <= last; index += step) {
        const struct entry *entry = entries_get(&group->entries, index);
        if (entry == NULL) continue;
        bytes += entry->size;
        seen++;
    }
    return seen == 0 ? 0 : bytes / seen * (last - first + 1);
}

/* As last estimated, but for what was sent since. */
static uint64_t left_now(const struct move *move)
{
    uint64_t since = move->done - move->done_before;
    return move->left > since ? move->left - since : 0;
}

static uint64_t estimate_left(
    struct group *group, const struct raft_progress *progress, const struct move *move)
{
    struct replica_host *host = group->host;
    uint64_t keys = host->config.hooks->count_keys(group);
    struct outgoing_state copy;
    if (outgoing_state(host, group->id, move->to, &copy) && copy.reading) {
        uint64_t unsent = copy.read_bytes > move->done ? copy.read_bytes - move->done : 0;
        uint64_t each =
            copy.read_keys > 0 ? copy.read_bytes / copy.read_keys : bytes_of_a_key(host);
        uint64_t *shown = &moves_of(group)->sent_key_bytes;
        if (copy.read_keys > 0) *shown = *shown == 0 ? each : (*shown * 3 + each) / 4;
        return unsent + (keys > copy.read_keys ? keys - copy.read_keys : 0) * each;
    }
    uint64_t stored = keys * bytes_of_a_key(host);
    /* of a snapshot that is not read any more */
    if (progress->state == RAFT_SNAPSHOT && move->chunk > 0) return left_now(move);
    if (progress->state == RAFT_SNAPSHOT || progress->next < group->raft.first) return stored;
    if (progress->next > move->goal) return 0;
    uint64_t size = size_of_entries(group, progress->next, move->goal);
    /* the newest entries, which are in memory, say little of a replica that lacks all */
    if (progress->match == 0 && move->entries == 0 && size < stored &&
        entries_get(&group->entries, progress->next) == NULL)
        return stored;
    if (size > 0) return size;
    return move->entries == 0 ? stored
                              : (move->goal + 1 - progress->next) * (move->done / move->entries);
}

/* At once if it has come further: what it has sent may have been more than was thought to be left. */
static void measure(struct group *group, const struct raft_progress *progress, struct move *move)
{
    uint64_t now_ns = group->host->now_ns;
    bool due =
        move->measured_ns == 0 || now_ns - move->measured_ns >= (uint64_t)MEASURE_MS * 1000000;
    if (!due && move->done == move->done_before && progress->next == move->next) return;
    move->next = progress->next;
    move->measured_ns = now_ns;
    move->left = estimate_left(group, progress, move);
    move->done_before = move->done;
}

/* What the moves from this node are doing at the moment. */
struct traffic {
    uint32_t moves;
    bool held, unpaced; /* the limit holds one back; one is sending that it does not hold for */
};

static bool is_sending(const struct replica_host *host, const struct move *move)
{
    return move->stopped_ns == 0 && move->done > 0 &&
        (move->held || host->now_ns - move->sent_ns < (uint64_t)SENDING_MS * 1000000);
}

/* The rate is that of the node: its moves take turns, in pieces that may each be many seconds' worth of the limit. */
static void measure_rate(struct replica_host *host, const struct traffic *traffic)
{
    struct moves *moves = &host->catchup.moves;
    uint32_t held_percent = traffic->held && !traffic->unpaced ? 100 : 0;
    uint64_t passed_ms = (host->now_ns - moves->rated_ns) / 1000000;
    moves->held_percent = (moves->held_percent * 3 + held_percent) / 4;
    if (traffic->moves > 0 && passed_ms < MEASURE_MS) return;
    if (traffic->moves == 0) {
        moves->rate = moves->sent_key_bytes = 0;
    } else {
        uint64_t rate = (moves->bytes - moves->rated_bytes) * 1000 / passed_ms;
        moves->rate = moves->rate == 0 ? rate : (moves->rate + rate) / 2;
        if (moves->rate < MOVE_RATE_MIN / 2) moves->rate = 0;
    }
    moves->rated_ns = host->now_ns;
    moves->rated_bytes = moves->bytes;
}

/* False: it is over, or nobody's any more. */
static bool is_move(const struct group *group, const struct raft_progress *progress)
{
    if (progress == NULL) return false;
    return progress->state == RAFT_SNAPSHOT || !is_voter(group, progress->node);
}

static void look_at(struct group *group, struct range_moves *range, struct traffic *traffic)
{
    struct moves *moves = moves_of(group);
    bool leads = group->raft.role == RAFT_LEADER;
    if (leads) look_for_losses(group, range);
    LIST_EACH (&range->all, struct move, link, move) {
        const struct raft_progress *progress =
            leads ? raft_progress_of(&group->raft, move->to) : NULL;
        bool there =
            progress != NULL && progress->state != RAFT_SNAPSHOT && progress->match >= move->goal;
        if (there && !move->ended) {
            move->ended = true;
            throttle_follow(group, move->to);
            moves->finished += move->done > 0;
        }
        if (!is_move(group, progress)) {
            list_remove(&move->link);
            free(move);
            continue;
        }
        if (!move->ended && is_known(move, progress)) {
            /* what comes while it is stopped is then a part of what is missing */
            if (note_stopped(group, move)) move->goal = group->raft.last;
            measure(group, progress, move);
            traffic->moves++;
            traffic->held |= move->held && move->stopped_ns == 0;
            traffic->unpaced |= is_sending(group->host, move) && !is_paced(group, move->to);
        }
    }
}

static void look(struct replica_host *host)
{
    struct moves *moves = &host->catchup.moves;
    if (host->now_ns - moves->looked_ns < (uint64_t)LOOK_MS * 1000000) return;
    moves->looked_ns = host->now_ns;
    struct traffic traffic = {0};
    for (uint32_t i = META_RANGE + 1; i < host->group_slots; i++) {
        if (host->groups[i] != NULL) look_at(host->groups[i], &moves->ranges[i], &traffic);
    }
    measure_rate(host, &traffic);
}

/* What was held back and may go on is sent at the end of this turn. */
static void let_go(struct replica_host *host)
{
    struct moves *moves = &host->catchup.moves;
    if (!moves->held) return;
    moves->held = false;
    for (uint32_t i = META_RANGE + 1; i < host->group_slots; i++) {
        struct group *group = host->groups[i];
        if (group == NULL || group->raft.role != RAFT_LEADER) continue;
        LIST_EACH (&moves->ranges[i].all, struct move, link, move) {
            if (move->held && may_go(group, move)) group_mark_dirty(group);
        }
    }
}

void moves_tick(struct replica_host *host)
{
    struct moves *moves = &host->catchup.moves;
    if (moves->ranges == NULL) moves->ranges = calloc(host->group_slots, sizeof *moves->ranges);
    if (moves->ranges == NULL) return;
    look(host);
    let_go(host);
}

void moves_set(struct replica_host *host, const struct move_settings *settings)
{
    struct moves *moves = &host->catchup.moves;
    moves->settings = *settings;
    pace_set(&moves->pace, settings->rate, host->now_ns);
}

void moves_free(struct replica_host *host)
{
    struct moves *moves = &host->catchup.moves;
    for (uint32_t i = 0; moves->ranges != NULL && i < host->group_slots; i++) {
        LIST_EACH (&moves->ranges[i].all, struct move, link, move)
            free(move);
    }
    free(moves->ranges);
    moves->ranges = NULL;
}

static struct node_move describe(
    const struct replica_host *host, uint16_t range, const struct move *move)
{
    return (struct node_move){
        .range = range,
        .from = host->config.number,
        .to = move->to,
        .paused = move->stopped_ns != 0,
        .repair = is_urgent(host->groups[range], move->to),
        .bytes_done = move->done,
        .bytes_left = left_now(move),
        .rate =
            is_sending(host, move) && left_now(move) >= MOVE_RATE_MIN, /* a mark for share_rate() */
        .seconds = (uint32_t)((host->now_ns - move->begun_ns) / 1000000000),
    };
}

static uint64_t rate_of(const struct moves *moves)
{
    bool limited = moves->held_percent >= HELD_PERCENT && moves->pace.rate != 0;
    return limited ? moves->pace.rate : moves->rate;
}

uint64_t moves_speed(const struct replica_host *host)
{
    const struct moves *moves = &host->catchup.moves;
    return rate_of(moves) != 0 ? rate_of(moves) : moves->pace.rate;
}

/* Among those that are marked; between two moves, the next one has it. */
static void share_rate(const struct moves *moves, struct node_move *list, uint32_t count)
{
    uint64_t rate = rate_of(moves);
    uint32_t marked = 0;
    for (uint32_t i = 0; i < count; i++)
        marked += list[i].rate != 0;
    for (uint32_t i = 0; i < count && marked == 0; i++) {
        if (!list[i].paused && list[i].bytes_left > 0) list[i].rate = marked = 1;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (list[i].rate != 0) list[i].rate = rate / marked;
    }
}

uint32_t moves_list(const struct replica_host *host, struct node_move *out, uint32_t max)
{
    const struct moves *moves = &host->catchup.moves;
    uint32_t count = 0;
    for (int pass = 0; moves->ranges != NULL && pass < 2; pass++) {
        for (uint32_t i = META_RANGE + 1; i < host->group_slots; i++) {
            if (host->groups[i] == NULL) continue;
            LIST_EACH (&moves->ranges[i].all, struct move, link, move) {
                bool known = move->asked == 0 && move->measured_ns != 0;
                if (move->ended || !known || (move->done > 0) != (pass == 0)) continue;
                if (count < max) out[count] = describe(host, (uint16_t)i, move);
                count++;
            }
        }
    }
    share_rate(moves, out, count < max ? count : max);
    return count;
}

#include "sim/sim_log_backup.h"

#include <stdlib.h>

#include "cluster/node/backup/backup.h"
#include "modules/restore/log_fetch.h"
#include "storage/archive/backup.h"

enum { GAPS_MAX = 20 }; /* in a row, through random machines; then the log begins anew */

struct full {
    struct backup_point point; /* without ranges: there is none */
    struct buffer entries;
};

struct log_backup {
    struct sim_cluster *cluster;
    struct log_backup_checker checker;
    struct prng prng;
    struct full base, next;
    struct buffer log, answer;
    struct backup_point reached, cut;
    bool has_cut;
    unsigned gaps;
    /* At most one of these runs, on this machine: */
    struct node_backup *cutting;
    struct log_fetch *fetch;
    unsigned machine;
};

struct log_backup *log_backup_new(struct sim_cluster *cluster, struct log_backup_checker checker)
{
    struct log_backup *self = calloc(1, sizeof *self);
    ASSERT(self != NULL);
    self->cluster = cluster;
    self->checker = checker;
    prng_init(&self->prng, cluster->options->seed + 2);
    return self;
}

static void drop_full(struct full *full)
{
    free(full->point.ranges);
    buffer_deinit(&full->entries);
    *full = (struct full){0};
}

void log_backup_free(struct log_backup *self)
{
    if (self == NULL) return;
    drop_full(&self->base);
    drop_full(&self->next);
    buffer_deinit(&self->log);
    buffer_deinit(&self->answer);
    free(self->reached.ranges);
    free(self->cut.ranges);
    free(self);
}

static bool expect(const struct log_backup *self, enum err err, const char *what)
{
    if (err != OK) {
        sim_cluster_violation(
            self->cluster, "a continuous backup cannot %s: %s", what, err_name(err));
    }
    return err == OK;
}

/* ---- restoring ---- */

static enum err collect(void *ctx, struct bytes raw)
{
    return buffer_append(ctx, raw.at, raw.size);
}

static enum err replay_to(const struct log_backup *self, const struct backup_point *goal,
    struct backup_point *point, struct log_replay *replay, struct buffer *out)
{
    struct log_entry entry;
    TRY(point_set(point, &self->base.point.header, self->base.point.ranges));
    for (struct bytes rest = buffer_view(&self->log); log_entry_next(&rest, &entry) == OK;) {
        enum err err = entry.index <= goal->ranges[entry.range].index ? point_advance(point, &entry)
                                                                      : ERR_EXISTS;
        if (err != ERR_EXISTS) TRY(err == OK ? log_replay_add(replay, &entry) : err);
    }
    TRY(point_arrive(point, goal));
    TRY(log_replay_begin(replay, collect, out));
    TRY(log_replay_merge(replay, buffer_view(&self->base.entries)));
    return log_replay_end(replay);
}

/* With little memory, the log is sorted in many runs. */
static bool restore(struct log_backup *self, const struct backup_point *goal, struct buffer *out)
{
    struct backup_point point = {0};
    struct log_replay *replay =
        log_replay_new(goal->header.ranges, (size_t)32 << (10 + prng_below(&self->prng, 8)), NULL);
    enum err err = replay != NULL ? replay_to(self, goal, &point, replay, out) : ERR_NOMEM;
    log_replay_free(replay);
    free(point.ranges);
    self->cluster->result->seen[SIM_SEEN_LOG_RESTORES]++;
    return expect(self, err, "be restored");
}

/* Ranges come in any order. A full backup may state a lower level than the cluster has. */
static uint64_t digest_of(struct bytes rest)
{
    struct backup_entry entry;
    uint64_t sum = 0;
    for (const uint8_t *at = rest.at; backup_entry_next(&rest, UINT16_MAX, &entry) == OK;
        at = rest.at) {
        if (stored_decode_meta(entry.key).kind != IS_META_LEVEL_KEY)
            sum += hash64(0, bytes_of(at, (size_t)(rest.at - at)));
    }
    return sum;
}

/* As after --keep, the log then begins a little before the full backup. */
static void drop_old_log(struct log_backup *self)
{
    enum { OVERLAP_MAX = 20 }; /* entries of a range */
    uint64_t overlap = prng_below(&self->prng, OVERLAP_MAX);
    struct buffer kept = {0};
    struct log_entry entry;
    for (struct bytes rest = buffer_view(&self->log); log_entry_next(&rest, &entry) == OK;) {
        if (entry.index + overlap > self->base.point.ranges[entry.range].index)
            log_entry_put(&kept, &entry);
    }
    buffer_deinit(&self->log);
    self->log = kept;
}

static void check_cut(struct log_backup *self)
{
    struct buffer entries = {0};
    if (restore(self, &self->cut, &entries))
        self->checker.restored(self->checker.ctx, buffer_view(&entries));
    entries.size = 0;
    if (self->next.point.ranges != NULL &&
        point_position(&self->next.point) <= point_position(&self->cut)) {
        if (restore(self, &self->next.point, &entries) &&
            digest_of(buffer_view(&entries)) != digest_of(buffer_view(&self->next.entries))) {
            sim_cluster_violation(self->cluster,
                "a backup and its log differ from the full backup of the same moment");
        }
        if (prng_chance(&self->prng, 1, 3)) {
            drop_full(&self->base);
            self->base = self->next;
            self->next = (struct full){0};
            drop_old_log(self);
        }
        drop_full(&self->next);
    }
    buffer_deinit(&entries);
}

void log_backup_take_full(struct log_backup *self, struct bytes file, struct bytes entries)
{
    if (self == NULL || self->next.point.ranges != NULL) return;
    struct full *full = self->base.point.ranges == NULL ? &self->base : &self->next;
    codec_put_bytes(&full->entries, entries);
    if (expect(self, point_parse(&full->point, file), "read a full one") && full == &self->base) {
        (void)expect(
            self, point_set(&self->reached, &full->point.header, full->point.ranges), "begin");
    }
}

/* ---- shipping ---- */

static void end_requests(struct log_backup *self)
{
    if (self->cutting != NULL) node_backup_close(self->cutting);
    log_fetch_free(self->fetch);
    self->cutting = NULL;
    self->fetch = NULL;
    self->answer.size = 0;
}

static void on_fetched(void *ctx, enum err err)
{
    struct log_backup *self = ctx;
    struct bytes rest = buffer_view(&self->answer);
    if (err == OK) codec_put_bytes(&self->log, rest);
    self->gaps = rest.size > 0 ? 0 : self->gaps + (err == ERR_GAP);
    for (struct log_entry entry; err == OK && log_entry_next(&rest, &entry) == OK;)
        (void)expect(self, err = point_advance(&self->reached, &entry), "take an entry");
    if (self->gaps == GAPS_MAX) {
        sim_cluster_note(self->cluster, "the log of a continuous backup begins anew");
        drop_full(&self->base);
        drop_full(&self->next);
        self->log.size = self->gaps = 0;
        self->has_cut = false;
    }
    end_requests(self);
}

static void fetch(struct log_backup *self, struct machine *machine)
{
    struct buffer wanted = {0};
    self->has_cut = point_put_wanted(&self->reached, &self->cut, &wanted);
    if (self->has_cut) {
        enum err err = log_fetch_start(&machine->op, buffer_view(&wanted),
            LOG_FETCH_MAX >> prng_below(&self->prng, 12), &self->answer, on_fetched, self,
            &self->fetch);
        if (err != ERR_AGAIN) on_fetched(self, err);
    } else if (expect(self, point_arrive(&self->reached, &self->cut), "reach its cut")) {
        check_cut(self);
    }
    buffer_deinit(&wanted);
}

static void read_cut(struct log_backup *self)
{
    enum err err = node_backup_read_all(self->cutting, &self->answer);
    if (err == ERR_AGAIN) return;
    self->has_cut = err == OK &&
        expect(self, point_parse(&self->cut, buffer_view(&self->answer)), "read a cut");
    end_requests(self);
}

void log_backup_turn(struct log_backup *self, struct machine *machine, bool begins)
{
    if (self == NULL || self->base.point.ranges == NULL || self->fetch != NULL) return;
    if (self->cutting != NULL) {
        if (self->machine == machine->index) read_cut(self);
    } else if (begins && prng_chance(&self->prng, 1, self->has_cut ? 3 : 100)) {
        self->machine = machine->index;
        if (self->has_cut) {
            fetch(self, machine);
        } else if (node_backup_open(machine->node, BACKUP_CUT, &self->cutting) == OK) {
            self->checker.cutting(self->checker.ctx);
        }
    }
}

void log_backup_process_ends(struct log_backup *self, const struct machine *machine)
{
    if (self != NULL && self->machine == machine->index) end_requests(self);
}

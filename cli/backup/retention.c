#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>

#include "cli/backup/backup.h"
#include "cli/backup/chain.h"

/* Removes old backups (docs/decisions/0076-backups-are-removed-only-on-proof.md). A full backup is due only if it and
 * enough newer ones for --keep and --retain were read whole in this very run, and are of one cluster. The last one
 * before a sharp drop in size stays (backup_drop.h), and so does one that a restore holds (hold.h).
 *
 * `verify` tells a removal from a loss by the order of the steps: the `removing` marker; the backups, oldest first and
 * each after its .keep file; an `end` marker wherever log stays before log that goes; the log; the other markers. */

struct fate {
    uint64_t position; /* 0: the backup could not be read */
    struct backup_moment
        next; /* if the backup stays although it is old, so does its log up to this one */
    bool is_due, is_removed;
};

struct retention {
    const struct series *series;
    struct chain chain;
    struct backup_drops *drops;
    struct fate *fates; /* for each of chain.own.names */
    size_t oldest; /* all stays from this one on */
    bool has_enough; /* these satisfy --keep and --retain */
    /* The log segments that are due but not yet removed. This list reuses the array of chain.own.pieces. */
    backup_names due_log;
    backup_names due_markers; /* likewise */
};

static bool is_good(struct retention *self, const char *path, struct fate *fate)
{
    struct backup_info info;
    char detail[512] = "";
    enum err err =
        backup_read_back(path, self->series->input->key, self->drops, &info, detail, sizeof detail);
    if (err != OK && err != ERR_NOT_FOUND) {
        cli_complain("a file does not count as a backup, and stays until you remove it: %s",
            detail[0] != '\0' ? detail : err_text(err));
    }
    if (err == OK) fate->position = info.position;
    if (err == OK && self->drops->now_ms == 0) self->drops->now_ms = info.time_ms;
    return err == OK && strcmp(info.cluster_id, self->series->cluster_id) == 0;
}

static bool is_planned(struct retention *self, const struct backup_name *name, bool is_fresh)
{
    const struct series *series = self->series;
    if (backup_folder_has_marker(&self->chain.own, name, MARKER_EXTRA, 0)) return false;
    if (is_fresh) return !series->is_extra;
    if (series->own_ms == 0 || name->time_ms <= series->own_ms) return true;
    /* without the marker, only this run knows */
    (void)!place_mark(self->chain.place, backup_marker(*name, MARKER_EXTRA, 0), NULL);
    return false;
}

/* A restore to this time, or a later one, needs no older backup. */
static bool reaches_back(struct chain *chain, const struct backup_name *name, int64_t time_ms)
{
    struct chain_base base;
    return name->time_ms <= time_ms && chain_read_base(chain, name, &base) == OK &&
        base.time_ms <= time_ms && !point_is_converted(&chain->point);
}

/* False: the fresh backup cannot be read. */
static bool find_due(struct retention *self, const struct backup_name *fresh, json_t *kept)
{
    const struct backup_input *input = self->series->input;
    bool has_span = input->retain_ms == 0;
    int64_t now_ms = cli_wall_ms();
    struct backup_moment next = {0};
    for (size_t i = 0, planned = 0; i < self->chain.own.names.count; i++) {
        const struct backup_name *name = &self->chain.own.names.at[i];
        const char *path = chain_path(&self->chain, name);
        bool is_fresh = fresh != NULL && name->time_ms == fresh->time_ms;
        if (!is_good(self, path, &self->fates[i])) {
            if (is_fresh) return false;
            continue;
        }
        /* this machine's clock may have jumped ahead of the cluster's */
        if (is_fresh && self->drops->now_ms < now_ms) now_ms = self->drops->now_ms;
        self->fates[i].next = next;
        next = (struct backup_moment){name->time_ms, self->fates[i].position};
        if (backup_drops_judge(self->drops, path, self->has_enough, &self->fates[i].next)) {
            json_array_append_new(kept, result_text(path));
        } else {
            self->fates[i].is_due = self->has_enough;
        }
        if (self->has_enough) continue;
        self->oldest = i;
        planned += is_planned(self, name, is_fresh);
        has_span = has_span || reaches_back(&self->chain, name, now_ms - (int64_t)input->retain_ms);
        self->has_enough = planned >= input->keep && has_span &&
            (fresh == NULL || name->time_ms <= fresh->time_ms);
    }
    return true;
}

/* Says why a file stays. False: that is a failure, and not a hold or a lock that will end. */
static bool explain_stay(const char *path, enum err err)
{
    if (err != ERR_EXISTS && err != ERR_UNSUPPORTED)
        return cli_complain("%s cannot be removed: %s", path, place_reason(path));
    fprintf(stderr, "%s stays for now: %s\n", path,
        err == ERR_EXISTS ? "a restore is reading it" : place_reason(path));
    return true;
}

/* Tells `verify` that the files from `first` up to the oldest kept backup are being removed, so that it does not take
 * the removed ones for lost. A store that refuses the marker may be full, so retention goes on without it. */
static void mark_removal(struct retention *self, const struct backup_name *first)
{
    struct backup_folder *own = &self->chain.own;
    if (own->pieces.count == 0 || backup_folder_is_removing(own, first)) return;
    int64_t end_ms = own->names.at[self->oldest].time_ms;
    struct backup_name marker = backup_marker(*first, MARKER_REMOVING, (uint64_t)end_ms);
    if (ARRAY_ROOM(&own->removals, 1) && place_mark(self->chain.place, marker, NULL) == OK)
        own->removals.at[own->removals.count++] = marker;
}

/* Whether the marker is obsolete: retention has removed all due files in its span, or has removed none of them. */
static bool is_settled(const struct retention *self, const struct backup_name *marker)
{
    const backup_names *backups = &self->chain.own.names;
    int64_t oldest_ms = backups->at[self->oldest].time_ms, end_ms = (int64_t)marker->to;
    if (marker->time_ms >= oldest_ms)
        return backup_names_have_time(backups, marker->time_ms, marker->time_ms);
    return self->has_enough && end_ms <= oldest_ms &&
        !backup_names_have_time(&self->due_log, marker->time_ms, end_ms - 1) &&
        !backup_names_have_time(&self->due_markers, marker->time_ms, end_ms - 1);
}

/* A marker's object lock may outlast the log; a later round then removes the marker. */
static void unmark_removals(struct retention *self)
{
    for (size_t i = 0; i < self->chain.own.removals.count; i++) {
        const struct backup_name *marker = &self->chain.own.removals.at[i];
        if (is_settled(self, marker)) (void)!place_remove(chain_path(&self->chain, marker));
    }
}

/* A .keep file without its backup would show a loss, so it goes first. Meanwhile an `unkept` marker explains why later
 * backups may be gone before this one. A full store may refuse that marker; a later round removes a leftover. */
static enum err remove_backup(const struct chain *chain, const struct backup_name *name)
{
    struct backup_name keep = backup_marker(*name, MARKER_KEEP, 0);
    struct backup_name unkept = backup_marker(*name, MARKER_UNKEPT, 0);
    bool was_kept = backup_folder_has_marker(&chain->own, name, MARKER_KEEP, 0);
    TRY(hold_check(chain->place, name));
    if (was_kept) {
        (void)!place_mark(chain->place, unkept, NULL);
        TRY(place_remove(backup_path(chain->place, &keep).text));
    }
    TRY(place_remove(backup_path(chain->place, name).text));
    if (was_kept) (void)!place_remove(backup_path(chain->place, &unkept).text);
    return OK;
}

/* The oldest go first, and the first that must stay keeps all later ones. */
static bool remove_backups(struct retention *self, json_t *removed)
{
    for (size_t i = self->chain.own.names.count; i-- > 0;) {
        const struct backup_name *name = &self->chain.own.names.at[i];
        const char *path = chain_path(&self->chain, name);
        if (!self->fates[i].is_due) continue;
        mark_removal(self, name);
        enum err err = remove_backup(&self->chain, name);
        if (err != OK) {
            self->oldest = i;
            return explain_stay(path, err);
        }
        self->fates[i].is_removed = true;
        json_array_insert_new(removed, 0, result_text(path));
    }
    return true;
}

/* Whether one request has removed all these files. */
static bool remove_batch(const struct chain *chain, const struct backup_name *names, size_t count)
{
    const char *batch[S3_BATCH_MAX];
    ASSERT(count <= S3_BATCH_MAX);
    for (size_t i = 0; i < count; i++)
        batch[i] = names[i].text;
    return count > 1 && s3_is_url(chain->place) &&
        s3_remove_batch(chain->place, batch, count) == OK;
}

/* Removes the files, oldest first, because their object locks end first. After each refusal in a row, the loop skips
 * twice as many files. So a day of locked log costs few requests, and a legal hold on one file keeps no other file.
 * On return, `due` lists the files that remain. */
static bool remove_files(struct chain *chain, backup_names *due)
{
    enum { FAILURES_MAX = 3 }; /* after that many, the store is probably down */
    size_t left = 0, skip = 1, batch_end = 0, failures = 0;
    for (size_t next = 0; next < due->count;) {
        if (next >= batch_end) {
            batch_end = due->count - next < S3_BATCH_MAX ? due->count : next + S3_BATCH_MAX;
            if (remove_batch(chain, &due->at[next], batch_end - next)) {
                next = batch_end;
                continue;
            }
        }
        enum err err = place_remove(chain_path(chain, &due->at[next]));
        if (err == OK) {
            next++;
            skip = 1;
            continue;
        }
        bool is_explained = left > 0 && err == ERR_UNSUPPORTED;
        if (!is_explained && !explain_stay(chain->path, err)) failures++;
        if (failures == FAILURES_MAX) skip = due->count;
        for (size_t i = 0; i < skip && next < due->count; i++)
            due->at[left++] = due->at[next++];
        skip *= 2;
    }
    due->count = left;
    return failures == 0;
}

/* Whether the piece was cut before backup `index`, which has all its entries. No restore from that backup reads it. */
static bool precedes(const struct retention *self, const struct backup_name *piece, size_t index)
{
    return piece->time_ms < self->chain.own.names.at[index].time_ms &&
        piece->to <= self->fates[index].position;
}

/* Returns the newest backup, of the removed ones or of the others, whose moment is in the piece. NULL: none. */
static const struct fate *find_moment(const struct retention *self, const struct backup_name *piece,
    int64_t after_ms, bool of_removed)
{
    for (size_t i = 0; i < self->chain.own.names.count; i++) {
        const struct fate *fate = &self->fates[i];
        struct backup_moment moment = {self->chain.own.names.at[i].time_ms, fate->position};
        if (fate->is_removed != of_removed) continue;
        if (fate->position != 0 ? backup_piece_has(piece, moment)
                                : after_ms < moment.time_ms && moment.time_ms <= piece->time_ms)
            return fate;
    }
    return NULL;
}

/* What stays of the log, as far as remove_log() has come. */
struct kept_log {
    const struct fate *keeper; /* the backup that needs the next piece */
    struct backup_name last; /* the last piece that stays */
    int64_t end_ms; /* of the last `end` marker that stays */
};

/* An `end` marker stays if it is the first one after a file that stays. If the keeper's log is lost, its `idle` markers
 * are the evidence. */
static bool needs_marker(
    const struct retention *self, const struct backup_name *marker, const struct kept_log *log)
{
    struct backup_moment kept = {log->last.time_ms, log->last.to};
    for (size_t i = 0; i < self->chain.own.names.count; i++) {
        int64_t time_ms = self->chain.own.names.at[i].time_ms;
        if (self->fates[i].is_removed || time_ms > marker->time_ms) continue;
        if (marker->marker != MARKER_IDLE && time_ms == marker->time_ms) return true;
        if (time_ms > kept.time_ms) kept.time_ms = time_ms;
        if (self->fates[i].position > kept.position) kept.position = self->fates[i].position;
    }
    if (marker->marker == MARKER_IDLE) return log->keeper != NULL || marker->to <= kept.position;
    if (marker->marker == MARKER_END) return kept.time_ms > log->end_ms;
    return marker->marker == MARKER_SENT || marker->marker == MARKER_KEEP;
}

/* Moves on from the piece `before` to the next one, and returns whether that stays. */
static bool keeps_piece(const struct retention *self, struct kept_log *log,
    const struct backup_name *before, const struct backup_name *piece)
{
    const struct fate *begun = find_moment(self, piece, before->time_ms, false);
    bool continues = piece->from <= before->to;
    if (begun != NULL || !continues) log->keeper = begun;
    if (log->keeper == NULL) {
        /* the marker may exist already, and the .keep file says where the log ends, too */
        struct backup_name end = backup_marker(*before, MARKER_END, (uint64_t)before->time_ms);
        if (continues && before->time_ms == log->last.time_ms)
            (void)!place_mark(self->chain.place, end, NULL);
        return false;
    }
    log->last = *piece;
    if (backup_piece_has(piece, log->keeper->next) ||
        (begun == NULL && find_moment(self, piece, before->time_ms, true) != NULL))
        log->keeper = NULL;
    return true;
}

/* An older backup that stays for another reason keeps its log up to the next one. The names that are due are moved to
 * the front of their lists. */
static bool remove_log(struct retention *self)
{
    backup_names *pieces = &self->chain.own.pieces, *markers = &self->chain.own.markers;
    int64_t oldest_ms = self->chain.own.names.at[self->oldest].time_ms;
    struct kept_log log = {0};
    struct backup_name before = {0};
    size_t due = 0, markers_due = 0, k = 0;
    for (size_t i = 0;; i++) {
        bool is_old = i < pieces->count && precedes(self, &pieces->at[i], self->oldest);
        for (; k < markers->count &&
            markers->at[k].time_ms < (is_old ? pieces->at[i].time_ms : oldest_ms);
            k++) {
            if (!needs_marker(self, &markers->at[k], &log)) {
                markers->at[markers_due++] = markers->at[k];
            } else if (markers->at[k].marker == MARKER_END) {
                log.end_ms = markers->at[k].time_ms;
            }
        }
        if (!is_old) break;
        bool stays = keeps_piece(self, &log, &before, &pieces->at[i]);
        before = pieces->at[i];
        if (!stays) pieces->at[due++] = before;
    }
    /* a directory without log has only its backups, because scripts count the files */
    for (; k < markers->count && due == pieces->count && !self->series->input->continuous; k++) {
        if (markers->at[k].marker == MARKER_MADE) markers->at[markers_due++] = markers->at[k];
    }
    self->due_log = (backup_names){.at = pieces->at, .count = due};
    self->due_markers = (backup_names){.at = markers->at, .count = markers_due};
    size_t unmarked = 0;
    while (unmarked < due && backup_folder_is_removing(&self->chain.own, &pieces->at[unmarked]))
        unmarked++;
    if (unmarked < due) mark_removal(self, &pieces->at[unmarked]);
    bool log_done = remove_files(&self->chain, &self->due_log);
    return remove_files(&self->chain, &self->due_markers) && log_done;
}

bool backup_remove_old(const struct series *series, const char *dir,
    const struct backup_name *fresh, json_t *removed, json_t *kept, int64_t *oldest_ms_out)
{
    if (series->input->keep == 0 && series->input->retain_ms == 0) return true;
    struct retention self = {.series = series};
    struct chain *chain = &self.chain;
    bool done = (chain_open(chain, dir, series->input->key) == OK &&
                    chain_select(chain, series->cluster_id) == OK) ||
        cli_complain("%s", chain->detail);
    if (done && chain->own.names.count > 0) {
        self.drops = backup_drops_new();
        self.fates = calloc(chain->own.names.count, sizeof *self.fates);
        done = self.drops != NULL && self.fates != NULL ? find_due(&self, fresh, kept)
                                                        : cli_complain("out of memory");
    }
    if (done && self.fates != NULL) *oldest_ms_out = chain->own.names.at[self.oldest].time_ms;
    bool log_done = true;
    if (done && self.has_enough) {
        ASSERT(self.fates != NULL);
        done = remove_backups(&self, removed);
        log_done = remove_log(&self);
    }
    /* a DELETE that failed may still have removed the backup, so the marker must stay */
    if (done && self.fates != NULL) unmark_removals(&self);
    chain_close(chain);
    free(self.drops);
    free(self.fates);
    return done && log_done;
}

#define _GNU_SOURCE
#include <stdlib.h>

#include "base/text.h"
#include "cli/backup/backup_drop.h"
#include "cli/backup/chain.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "cluster/map/map.h"

/* `restore --list` and `verify` make the same walk through a chain, in the order of time. It yields the spans that can
 * be restored, and the files that are lost. `--list` reads only the heads of full backups, and the pieces that follow a
 * gap or have a flush or drop; `verify` reads everything.
 *
 * A file is lost if another file or a marker names it, it would add to the spans, and retention cannot have removed it.
 * Retention removes full backups oldest first, except kept ones (backup_drop.h), and a backup's log only after that
 * backup. So the log behind a backup is whole, whatever a `removing` marker says, up to an `end` marker or to the
 * backup that a .keep file names. */

enum { RECENT_EVENTS = 64, EVENT_SPAN_MS = 10000 };

/* A flush is an entry in each of several ranges. */
struct event {
    char what[128];
    int64_t time_ms;
    uint8_t ranges[MAP_RANGES_MAX / 8 + 1];
};

struct base {
    struct chain_base head;
    bool is_made, is_kept, is_unkept; /* it has these markers */
    struct backup_moment next; /* as its .keep file says; zero: unknown */
};

struct span {
    int64_t from_ms, to_ms;
    uint64_t position; /* at its end */
};

/* One walk through each cluster of a listing. */
struct pass {
    backup_verifier *verify; /* NULL: --list */
    int64_t
        verified_ms; /* an earlier pass has verified the full backups up to this time; 0: there was none */
    json_t *chains;
    json_t *losses; /* a message for each lost file, by a key that is the same in every pass */
};

struct survey {
    struct chain *chain;
    const struct pass *pass;
    int code; /* apart from the losses */
    bool has_skipped; /* some files are archived, or need another key */
    ARRAY(struct base) bases; /* the oldest first */
    ARRAY(struct span) spans;
    const struct backup_name *piece; /* that is being read */
    unsigned piece_events;
    bool is_anchored; /* the log up to `reached` continues a full backup */
    uint64_t reached;
    int64_t last_ms; /* the newest point so far; 0: none */
    const struct base *anchor; /* the newest full backup that the log has passed */
    int64_t
        end_ms; /* the log has ended on purpose at this time, and has not gone on since; 0: no */
    int64_t idle_ms; /* of the last idle marker that a point has reached */
    int64_t logged_ms; /* of the last piece or idle marker so far, restorable or not */
    size_t next_idle, next_checked; /* indexes of markers */
    /* The first of the pieces so far whose full backup is missing, and that backup: */
    const struct backup_name *orphan;
    struct backup_name lost;
    bool is_lost_needed; /* no older one leads to these pieces */
    json_t *events;
    struct event recent[RECENT_EVENTS]; /* a ring */
};

/* The message is in chain->detail. */
static void add_last_good_time(struct survey *survey)
{
    if (survey->last_ms == 0) return;
    text_append(survey->chain->detail, sizeof survey->chain->detail,
        " (the last good time before it is %s)", time_text(survey->last_ms).text);
}

__attribute__((format(printf, 3, 4))) static void add_loss(
    struct survey *survey, const char *key, const char *format, ...)
{
    char message[sizeof survey->chain->detail];
    TEXT_FORMAT(message, sizeof message, format);
    json_object_set_new(survey->pass->losses, key, result_text(message));
}

static void report(struct survey *survey, enum err err)
{
    bool is_damage = err == ERR_CORRUPT || err == ERR_GAP;
    if (err == ERR_NOT_FOUND) {
        add_loss(survey, basename(survey->chain->path),
            "%s is listed but gone, as if --keep has just removed it", survey->chain->path);
        return;
    }
    if (err == ERR_PERMISSION || err == ERR_UNSUPPORTED) {
        /* the other files can still be read */
        if (!survey->has_skipped || (err == ERR_UNSUPPORTED && survey->piece == NULL))
            fprintf(stderr, "%s\n", survey->chain->detail);
        survey->has_skipped = true;
        return;
    }
    if (is_damage) add_last_good_time(survey);
    fprintf(stderr, "%s\n", survey->chain->detail);
    if (survey->code != CLI_DAMAGED) survey->code = is_damage ? CLI_DAMAGED : CLI_FAILED;
}

/* `with_idle` adds the idle time after the point, too. */
static void add_point(struct survey *survey, int64_t time_ms, uint64_t position, bool with_idle)
{
    const backup_names *markers = &survey->chain->own.markers;
    if (survey->spans.count == 0 || time_ms - survey->last_ms > CHAIN_GAP_MS) {
        if (!ARRAY_ROOM(&survey->spans, 1)) exit(cli_error(CLI_FAILED, "out of memory"));
        survey->spans.at[survey->spans.count++] = (struct span){.from_ms = time_ms};
    }
    for (; with_idle && survey->next_idle < markers->count; survey->next_idle++) {
        const struct backup_name *idle = &markers->at[survey->next_idle];
        if (idle->marker != MARKER_IDLE) continue;
        if (idle->to > position) break;
        survey->idle_ms = idle->time_ms;
    }
    if (survey->idle_ms > time_ms) time_ms = survey->idle_ms;
    if (time_ms > survey->last_ms) survey->last_ms = time_ms;
    struct span *span = &survey->spans.at[survey->spans.count - 1];
    span->to_ms = survey->last_ms;
    if (position > span->position) span->position = position;
}

/* ---- flushes and drops: the id of one is the time of its first piece, and its number there ---- */

static struct event *event_of(
    struct survey *survey, struct bytes what, const struct log_entry *entry)
{
    size_t count = json_array_size(survey->events);
    for (size_t i = count > RECENT_EVENTS ? count - RECENT_EVENTS : 0; i < count; i++) {
        struct event *event = &survey->recent[i % RECENT_EVENTS];
        if (bytes_is_word(what, event->what) &&
            llabs(entry->time_ms - event->time_ms) < EVENT_SPAN_MS &&
            (event->ranges[entry->range / 8] >> entry->range % 8 & 1) == 0)
            return event;
    }
    struct event *event = &survey->recent[count % RECENT_EVENTS];
    int64_t piece_ms = survey->piece->time_ms;
    *event = (struct event){.time_ms = entry->time_ms};
    text_copy(event->what, sizeof event->what, what);
    json_array_append_new(survey->events,
        json_pack("{so ss so}", "id",
            json_sprintf("%lld-%u", (long long)piece_ms, ++survey->piece_events), "time",
            time_text(entry->time_ms < piece_ms ? entry->time_ms : piece_ms).text, "what",
            result_text(event->what)));
    return event;
}

static enum err on_events(void *ctx, const struct log_entry *entry)
{
    struct survey *survey = ctx;
    if (entry->range > MAP_RANGES_MAX || entry->time_ms <= 0) return ERR_CORRUPT;
    for (struct bytes rest = entry->events, what; survey->is_anchored && text_line(&rest, &what);)
        event_of(survey, what, entry)->ranges[entry->range / 8] |= (uint8_t)(1 << entry->range % 8);
    return OK;
}

const struct backup_name *chain_find_event(
    const struct chain *chain, const char *id, const char *cluster_id)
{
    struct bytes rest = bytes_of_text(id), digits;
    uint64_t time_ms, number;
    if (!text_cut(&rest, '-', &digits) || !bytes_decimal(digits, INT64_MAX, &time_ms) ||
        !bytes_decimal(rest, UINT32_MAX, &number))
        return NULL;
    for (size_t i = 0; i < chain->all.pieces.count; i++) {
        const struct backup_name *piece = &chain->all.pieces.at[i];
        if (cluster_id != NULL && !backup_name_is_of(piece, cluster_id)) continue;
        if (piece->has_events && piece->time_ms == (int64_t)time_ms) return piece;
    }
    return NULL;
}

/* ---- full backups ---- */

/* Returns the backup that a .keep file names as the next one. */
static struct backup_moment read_keep(struct survey *survey, struct backup_name keep)
{
    struct chain *chain = survey->chain;
    struct backup_moment next = {0};
    enum err err = backup_drops_read_next(chain_path(chain, &keep), &next);
    if (err != OK) {
        report(survey,
            err_explain(err, chain->detail, sizeof chain->detail, "%s cannot be read: %s",
                chain->path, place_reason(chain->path)));
    }
    return next;
}

static bool verify_base(struct survey *survey, const struct backup_name *name)
{
    struct chain *chain = survey->chain;
    if (survey->pass->verify == NULL || name->time_ms <= survey->pass->verified_ms) return true;
    int code = survey->pass->verify(chain->path, chain->key, &(struct backup_info){0});
    if (code != CLI_DONE && place_get(chain->path, &(char){0}, 1, &(size_t){0}) == ERR_NOT_FOUND) {
        report(survey, ERR_NOT_FOUND);
    } else if (code > survey->code) {
        survey->code = code;
    }
    return code == CLI_DONE;
}

static void read_bases(struct survey *survey)
{
    struct chain *chain = survey->chain;
    int64_t older_ms = 0; /* by the cluster's clock, which never goes back */
    for (size_t i = chain->own.names.count; i-- > 0;) {
        const struct backup_name *name = &chain->own.names.at[i];
        struct base base = {0};
        enum err err = chain_read_base(chain, name, &base.head);
        if (err == OK && survey->bases.count > 0 &&
            chain->point.header.wall_ms < older_ms - CHAIN_GAP_MS) {
            err = err_explain(ERR_CORRUPT, chain->detail, sizeof chain->detail,
                "%s has an older state than %s, so their names are swapped", chain->path,
                survey->bases.at[survey->bases.count - 1].head.name->text);
        }
        if (err == OK) older_ms = chain->point.header.wall_ms;
        if (err != OK) report(survey, err);
        if (err != OK || !verify_base(survey, name)) continue;
        base.is_made = backup_folder_has_marker(&chain->own, name, MARKER_MADE, base.head.position);
        base.is_kept = backup_folder_has_marker(&chain->own, name, MARKER_KEEP, 0);
        base.is_unkept = backup_folder_has_marker(&chain->own, name, MARKER_UNKEPT, 0);
        if (base.is_kept) base.next = read_keep(survey, backup_marker(*name, MARKER_KEEP, 0));
        survey->bases.at[survey->bases.count++] = base;
    }
}

/* Whether retention may have come as far as this time: it would have removed each older backup that is not kept. */
static bool retention_has_reached(const struct survey *survey, int64_t time_ms)
{
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct base *base = &survey->bases.at[i];
        if (base->head.name->time_ms < time_ms && !base->is_kept && !base->is_unkept) return false;
    }
    return backup_names_have_time(&survey->chain->own.names, time_ms, INT64_MAX);
}

static bool is_being_removed(const struct survey *survey, const struct backup_name *piece)
{
    return backup_folder_is_removing(&survey->chain->own, piece) &&
        retention_has_reached(survey, survey->chain->link.base.time_ms);
}

/* Retention removes a full backup only when a later one had begun before the pieces that stay. */
static bool has_lost_base(const struct survey *survey)
{
    const struct chain *chain = survey->chain;
    const struct backup_name *piece = survey->piece, *base = &chain->link.base;
    if (!chain->link.had_base || is_being_removed(survey, piece)) return false;
    if (base->text[0] == '\0') {
        for (size_t i = 0; i < survey->bases.count; i++) {
            const struct chain_base *each = &survey->bases.at[i].head;
            if (each->name->time_ms <= piece->time_ms && each->position >= piece->from)
                return false;
        }
        return !survey->is_anchored && !survey->has_skipped && survey->code == CLI_DONE;
    }
    int64_t until_ms = piece->time_ms > base->time_ms ? piece->time_ms : base->time_ms;
    return !backup_names_have_time(&chain->own.names, base->time_ms, until_ms);
}

static void report_lost_base(struct survey *survey)
{
    const struct backup_name *lost = &survey->lost, *orphan = survey->orphan;
    if (orphan == NULL) return;
    const char *path = lost->text[0] != '\0' ? chain_path(survey->chain, lost) : "of a log";
    if (survey->is_lost_needed) {
        add_loss(survey, lost->text,
            "the full backup %s is missing, so no restore can use the log from %s on", path,
            orphan->text);
    } else if (survey->pass->verified_ms == 0 && !retention_has_reached(survey, lost->time_ms)) {
        fprintf(stderr,
            "the full backup %s is missing, but an older one leads to the log from %s on\n", path,
            orphan->text);
    }
    survey->orphan = NULL;
}

/* Retention has cut the log off here. The pieces before that need no full backup, unless it has a .keep file: a user
 * may have deleted both, and 0.8.0 writes no marker, and removes the newest piece first. */
static void excuse_lost_base(struct survey *survey)
{
    if (!backup_folder_has_marker(&survey->chain->own, &survey->lost, MARKER_KEEP, 0))
        survey->orphan = NULL;
}

static void check_base(struct survey *survey, bool is_behind_gap)
{
    const struct chain_link *link = &survey->chain->link;
    bool is_lost = has_lost_base(survey);
    if (is_behind_gap && link->previous.text[0] != '\0') excuse_lost_base(survey);
    if (!is_lost || link->base.time_ms != survey->lost.time_ms) report_lost_base(survey);
    if (!is_lost || survey->orphan != NULL) return;
    survey->orphan = survey->piece;
    survey->lost = link->base;
    survey->is_lost_needed = !survey->is_anchored;
}

/* Whether retention has written this `end` marker, behind the log of a kept backup. */
static bool is_cut(const struct backup_name *end)
{
    return end->time_ms == (int64_t)end->to;
}

/* Whether the backup of this time was a kept one. The user deletes such a backup. */
static bool was_kept(const struct backup_folder *own, int64_t time_ms)
{
    for (size_t i = 0; i < own->markers.count; i++) {
        const struct backup_name *end = &own->markers.at[i];
        if (end->marker == MARKER_END && end->time_ms > time_ms)
            return is_cut(end) && !backup_names_have_time(&own->names, time_ms, end->time_ms);
    }
    return false;
}

/* Whether the backup of this `made` marker would add to the spans, and retention has not removed it. The retention of
 * 0.9.0 leaves the marker behind, and shows itself by a newer backup without one. */
static bool is_needed(const struct survey *survey, const struct backup_name *made)
{
    const struct backup_folder *own = &survey->chain->own;
    bool may_be_removed = backup_folder_is_removing(own, made) || was_kept(own, made->time_ms);
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct base *base = &survey->bases.at[i];
        if (base->is_made) continue;
        if (base->head.position == made->to) return false; /* it has another name now */
        if (base->head.name->time_ms > made->time_ms) may_be_removed = true;
    }
    for (size_t i = 0; i < survey->spans.count; i++) {
        const struct span *span = &survey->spans.at[i];
        if (span->from_ms <= made->time_ms && made->time_ms <= span->to_ms &&
            made->to <= span->position)
            return false;
    }
    return !may_be_removed || !retention_has_reached(survey, made->time_ms);
}

/* A marker may name a backup that no piece names. A .keep file of 0.9.0 proves nothing, since that release removes it
 * after its backup. */
static void check_marked_backups(struct survey *survey)
{
    struct chain *chain = survey->chain;
    for (size_t i = 0; i < chain->own.markers.count; i++) {
        const struct backup_name *marker = &chain->own.markers.at[i];
        if ((marker->marker != MARKER_MADE && marker->marker != MARKER_KEEP) ||
            backup_names_have_time(&chain->own.names, marker->time_ms, marker->time_ms))
            continue;
        struct backup_name lost = backup_marker(*marker, MARKER_NONE, 0);
        if (json_object_get(survey->pass->losses, lost.text) == NULL &&
            (marker->marker == MARKER_KEEP ? read_keep(survey, *marker).time_ms != 0
                                           : is_needed(survey, marker))) {
            add_loss(survey, lost.text,
                "the full backup %s is missing; if you have removed it, remove %s too",
                chain_path(chain, &lost), marker->text);
        }
    }
}

/* ---- the log ---- */

/* Nothing says where the log behind a backup ends if 0.9.0 or an older release has made it, or has written its .keep
 * file. */
static bool has_open_end(const struct survey *survey, const struct base *base)
{
    return base->is_kept
        ? !base->is_made || base->next.time_ms == 0
        : !base->is_made && backup_folder_is_removing(&survey->chain->own, base->head.name);
}

/* Whether a restore from the backup needs the log up to this piece, or up to this `idle` or `end` marker. */
static bool leads_to(const struct base *base, const struct backup_name *name)
{
    const struct chain_base *head = &base->head;
    if (name->marker == MARKER_END) return head->name->time_ms < (int64_t)name->to;
    if (name->marker == MARKER_IDLE && head->name->time_ms > name->time_ms &&
        head->time_ms > name->time_ms)
        return false;
    return head->position < name->to ||
        (name->is_piece && base->is_made && head->position == name->to &&
            head->name->time_ms <= name->time_ms);
}

/* Returns the newest full backup that leads to the file. NULL: there is none, or its log has ended. */
static const struct base *find_older(const struct survey *survey, const struct backup_name *name)
{
    for (size_t i = survey->bases.count; i-- > 0;) {
        const struct base *base = &survey->bases.at[i];
        struct backup_moment moment = {base->head.name->time_ms, base->head.position};
        if (!leads_to(base, name)) continue;
        /* a backup that was begun just before an end may be in the next log */
        if (name->is_piece && backup_piece_has(name, moment)) return base;
        return survey->end_ms > moment.time_ms ? NULL : base;
    }
    return NULL;
}

/* Whether the piece before the one at `index` is lost. */
static bool has_lost_previous(const struct survey *survey, size_t index)
{
    const struct backup_folder *own = &survey->chain->own;
    const struct backup_name *piece = survey->piece, *previous = &survey->chain->link.previous;
    if (previous->text[0] == '\0') return false;
    for (size_t i = index; i-- > 0 && own->pieces.at[i].time_ms >= previous->time_ms;) {
        if (strcmp(own->pieces.at[i].text, previous->text) == 0) return false;
    }
    const struct base *older = find_older(survey, previous);
    if (older == NULL || !has_open_end(survey, older)) return older != NULL;
    /* retention's gap is still growing, or ends at a later backup */
    for (const struct base *later = older + 1; later < survey->bases.at + survey->bases.count;
        later++) {
        if (later->head.name->time_ms <= piece->time_ms || later->head.position <= piece->to)
            return false;
    }
    return !older->is_kept || !backup_folder_is_removing(own, piece);
}

/* Checks the markers before this time. An `idle` one names the position of the piece before it, and an `end` the time
 * of the piece or `idle` marker before it. */
static void check_markers(struct survey *survey, int64_t time_ms)
{
    struct chain *chain = survey->chain;
    for (; survey->next_checked < chain->own.markers.count; survey->next_checked++) {
        const struct backup_name *marker = &chain->own.markers.at[survey->next_checked];
        bool is_end = marker->marker == MARKER_END;
        if (marker->time_ms >= time_ms) break;
        if (marker->marker != MARKER_IDLE && !is_end) continue;
        bool is_missed = marker->to > (is_end ? (uint64_t)survey->logged_ms : survey->reached);
        const struct base *older = is_missed ? find_older(survey, marker) : NULL;
        if (older != NULL && !has_open_end(survey, older)) {
            /* a running backup renames its idle marker, so the key is the part after the time */
            add_loss(survey, strchr(marker->text, 'Z'),
                "the last log segment%s before %s is missing", is_end ? " or idle marker" : "",
                chain_path(chain, marker));
        }
        if (is_end && is_cut(marker)) excuse_lost_base(survey);
        if (is_end) survey->end_ms = marker->time_ms;
        if (!is_end) survey->logged_ms = marker->time_ms;
    }
}

/* Checks the files that the piece names. `continues`: the piece before it can be restored. */
static void check_link(struct survey *survey, size_t index, bool continues, const struct base *base)
{
    struct chain *chain = survey->chain;
    const struct chain_link *link = &chain->link;
    if (has_lost_previous(survey, index)) {
        (void)chain_explain_missing(chain, &link->previous, survey->reached);
        add_last_good_time(survey);
        add_loss(survey, link->previous.text, "%s", chain->detail);
    }
    if (link->idle_ms > survey->idle_ms && link->idle_ms <= survey->piece->time_ms &&
        (continues ||
            (base != NULL && base->head.time_ms < link->idle_ms && !has_open_end(survey, base)))) {
        struct backup_name idle = *survey->piece;
        idle.time_ms = link->idle_ms;
        idle = backup_marker(idle, MARKER_IDLE, idle.from);
        add_loss(survey, idle.text,
            "%s is missing, so a restore takes the idle time before it for a gap",
            chain_path(chain, &idle));
    }
}

/* ---- the walk ---- */

/* No file names an idle marker behind the place where retention has cut the log, so the spans do not count on it. */
static void add_piece(struct survey *survey, const struct backup_name *piece)
{
    const struct backup_folder *own = &survey->chain->own;
    struct backup_moment next = survey->anchor->next;
    struct backup_name removed = *piece;
    removed.time_ms = next.time_ms;
    bool ends = backup_piece_has(piece, next) && retention_has_reached(survey, next.time_ms) &&
        !backup_names_have_time(&own->names, next.time_ms, next.time_ms);
    bool is_last = backup_folder_has_marker(own, piece, MARKER_END, (uint64_t)piece->time_ms) ||
        (ends &&
            (backup_folder_is_removing(own, &removed) ||
                !backup_folder_has_marker(own, &removed, MARKER_MADE, next.position)));
    add_point(survey, piece->time_ms, piece->to, !is_last);
    survey->end_ms = ends ? piece->time_ms : 0;
}

static void take_piece(struct survey *survey, size_t index)
{
    struct chain *chain = survey->chain;
    const struct backup_name *piece = survey->piece = &chain->own.pieces.at[index];
    const struct base *base = NULL;
    bool reads_all = survey->pass->verify != NULL, is_behind_gap = piece->from > survey->reached;
    check_markers(survey, piece->time_ms);
    survey->logged_ms = piece->time_ms;
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct base *each = &survey->bases.at[i];
        if (each->head.first_piece == index && each->head.position >= piece->from) base = each;
    }
    if (piece->to < survey->reached && base == NULL) return; /* another piece has had its entries */
    /* retention may remove the log behind an end in any order, so the spans do not count on it */
    bool continues = survey->is_anchored && !is_behind_gap && piece->to >= survey->reached &&
        !(survey->end_ms != 0 && backup_folder_is_removing(&chain->own, piece));
    if (continues) add_point(survey, survey->last_ms, survey->reached, true); /* it was not cut */
    enum err err = reads_all && base != NULL
        ? chain_read_base(chain, base->head.name, &(struct chain_base){0})
        : OK;
    survey->is_anchored = continues || base != NULL;
    survey->piece_events = 0;
    chain->link = (struct chain_link){0};
    if (err == OK && (reads_all || piece->has_events || is_behind_gap))
        err = chain_read_piece(chain, piece, reads_all && survey->is_anchored);
    if (err == OK && reads_all) check_base(survey, is_behind_gap);
    if (err == OK) {
        check_link(survey, index, continues, base);
    } else {
        report(survey, err);
        survey->is_anchored = false;
    }
    survey->reached = piece->to;
    if (base != NULL) survey->anchor = base;
    if (survey->is_anchored) add_piece(survey, piece);
}

/* Whether retention explains why no full backup precedes this segment: retention is still removing the segment, or a
 * backup that began before the segment was cut has all its entries. That backup must also be recent, because positions
 * go back when the nodes' disks are rolled back. A segment may be cut up to CHAIN_GAP_MS after its last entry. */
static bool is_leftover(const struct survey *survey, const struct backup_name *piece)
{
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct chain_base *base = &survey->bases.at[i].head;
        if (base->position >= piece->to && base->name->time_ms <= piece->time_ms &&
            piece->time_ms <= base->time_ms + CHAIN_GAP_MS)
            return true;
    }
    return backup_folder_is_removing(&survey->chain->own, piece);
}

/* A log that begins anew is stored before its full backup. */
static void check_last_piece(struct survey *survey, const struct backup_name *piece)
{
    struct chain *chain = survey->chain;
    if (survey->is_anchored || survey->end_ms >= piece->time_ms || is_leftover(survey, piece))
        return;
    if (chain->link.had_base || survey->bases.count == 0) {
        add_loss(survey, piece->text,
            "%s continues no full backup of its cluster: that is missing, or is still being made",
            chain_path(chain, piece));
    } else {
        fprintf(stderr, "warning: %s cannot be restored, because no full backup leads to it yet\n",
            chain_path(chain, piece));
    }
}

static void walk(struct survey *survey)
{
    struct chain *chain = survey->chain;
    const backup_names *pieces = &chain->own.pieces;
    size_t losses = json_object_size(survey->pass->losses);
    read_bases(survey);
    chain->prefetch =
        prefetch_start(chain->place, pieces->at, pieces->count, survey->pass->verify == NULL);
    if (survey->has_skipped && survey->bases.count == 0 && survey->code == CLI_DONE)
        survey->code = CLI_FAILED;
    for (size_t piece = 0, base = 0; piece < pieces->count || base < survey->bases.count;) {
        const struct chain_base *head =
            base < survey->bases.count ? &survey->bases.at[base].head : NULL;
        if (head != NULL &&
            (piece == pieces->count || head->time_ms <= pieces->at[piece].time_ms)) {
            add_point(survey, head->time_ms, head->position, true);
            base++;
        } else if (survey->code == CLI_FAILED) {
            return; /* without the key or the network, every piece would fail */
        } else {
            take_piece(survey, piece++);
        }
    }
    check_markers(survey, INT64_MAX);
    report_lost_base(survey);
    check_marked_backups(survey);
    if (survey->has_skipped && survey->pass->verify != NULL && survey->code == CLI_DONE)
        survey->code = CLI_FAILED;
    if (!survey->has_skipped && survey->code == CLI_DONE && pieces->count > 0 &&
        json_object_size(survey->pass->losses) == losses)
        check_last_piece(survey, &pieces->at[pieces->count - 1]);
}

/* Returns the exit code. */
static int survey_cluster(struct chain *chain, const char *cluster, const struct pass *pass)
{
    JSON_EACH (pass->chains, known) {
        if (text_is(known, "cluster", cluster)) return CLI_DONE;
    }
    struct survey *survey = calloc(1, sizeof *survey);
    if (survey == NULL || chain_select(chain, cluster) != OK ||
        !ARRAY_ROOM(&survey->bases, chain->own.names.count))
        exit(cli_error(CLI_FAILED, "out of memory"));
    survey->chain = chain;
    survey->pass = pass;
    survey->events = json_array();
    chain->on_events = on_events;
    chain->ctx = survey;
    walk(survey);
    prefetch_stop(chain->prefetch);
    chain->prefetch = NULL;
    json_t *spans = json_array();
    for (size_t i = 0; i < survey->spans.count; i++) {
        json_array_append_new(spans,
            json_pack("{ss ss}", "from", time_text(survey->spans.at[i].from_ms).text, "to",
                time_text(survey->spans.at[i].to_ms).text));
    }
    json_array_append_new(pass->chains,
        json_pack("{ss sI sI so so}", "cluster", cluster, "backups",
            (json_int_t)survey->bases.count, "pieces", (json_int_t)chain->own.pieces.count, "spans",
            spans, "events", survey->events));
    int code = survey->code;
    free(survey->spans.at);
    free(survey->bases.at);
    free(survey);
    return code;
}

/* Returns the exit code, apart from the losses. */
static int run_pass(struct chain *chain, const char *cluster_id, struct pass *pass)
{
    const backup_names *names = &chain->all.names, *pieces = &chain->all.pieces;
    int worst = CLI_DONE;
    pass->chains = json_array();
    pass->losses = json_object();
    for (size_t i = 0; i < names->count + pieces->count; i++) {
        const struct backup_name *name =
            i < names->count ? &names->at[names->count - 1 - i] : &pieces->at[i - names->count];
        int code = cluster_id == NULL || backup_name_is_of(name, cluster_id)
            ? survey_cluster(chain, name->cluster, pass)
            : CLI_DONE;
        if (code > worst) worst = code;
    }
    return worst;
}

/* A listing is no snapshot, and retention may remove files while they are read. So a file counts as lost only if a
 * second pass, through a new listing, misses it too. Returns the exit code, apart from the losses. */
static int confirm_losses(struct chain *chain, const char *cluster_id, struct pass *pass)
{
    pass->verified_ms = chain->all.names.at[0].time_ms;
    if (chain_list(chain) != OK) {
        fprintf(stderr, "%s\n", chain->detail);
        json_object_clear(pass->losses);
        return CLI_FAILED;
    }
    json_t *first = pass->losses;
    json_decref(pass->chains);
    int code = run_pass(chain, cluster_id, pass);
    const char *key;
    json_t *message;
    void *next;
    json_object_foreach_safe(pass->losses, next, key, message)
    {
        if (json_object_get(first, key) == NULL) json_object_del(pass->losses, key);
    }
    json_decref(first);
    return code;
}

static void print_chain(const json_t *each)
{
    const char *last = NULL;
    printf("cluster %s: %lld full backups, %lld log segments\n", text_of(each, "cluster"),
        number_of(each, "backups"), number_of(each, "pieces"));
    JSON_EACH (json_object_get(each, "spans"), span) {
        if (last != NULL) printf("  gap        from %s to %s\n", last, text_of(span, "from"));
        printf("  restorable from %s to %s\n", text_of(span, "from"), last = text_of(span, "to"));
    }
    JSON_EACH (json_object_get(each, "events"), event) {
        printf("  id %s  %s  %s\n", text_of(event, "id"), text_of(event, "time"),
            text_of(event, "what"));
    }
}

int chain_survey(struct chain *chain, const char *cluster_id, backup_verifier *verify)
{
    struct pass pass = {.verify = verify};
    int worst = run_pass(chain, cluster_id, &pass);
    if (verify != NULL && worst != CLI_DAMAGED && json_object_size(pass.losses) > 0) {
        int code = confirm_losses(chain, cluster_id, &pass);
        if (code > worst) worst = code;
    }
    json_t *chains = pass.chains, *message;
    const char *key;
    json_object_foreach(pass.losses, key, message)
    {
        fprintf(stderr, "%s\n", json_string_value(message));
        if (verify != NULL) worst = CLI_DAMAGED;
    }
    json_decref(pass.losses);
    if (json_array_size(chains) == 0) {
        json_decref(chains);
        return cli_error(CLI_FAILED,
            "%s has nothing of that cluster; give --cluster all 8 digits that --list shows",
            chain->place);
    }
    if (verify == NULL && worst == CLI_DAMAGED) worst = CLI_DONE; /* the list shows the gap */
    if (output_json() && worst == CLI_DONE) {
        return result_print(json_pack("{ss so so}", "result", verify != NULL ? "sound" : "listed",
            "place", result_text(chain->place), "chains", chains));
    }
    JSON_EACH (output_json() ? NULL : chains, each) {
        print_chain(each);
    }
    json_decref(chains);
    if (worst == CLI_DONE && verify != NULL) printf("%s: sound\n", chain->place);
    if (worst == CLI_DONE) return CLI_DONE;
    return cli_error(worst,
        worst == CLI_DAMAGED ? "%s is damaged; put the files named above back, or make a new full "
                               "backup there and remove the older files"
                             : "%s cannot be read completely; fix the errors above",
        chain->place);
}

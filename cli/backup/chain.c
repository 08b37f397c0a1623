#define _GNU_SOURCE
#include "cli/backup/chain.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/text.h"
#include "modules/restore/fill.h"
#include "modules/restore/log_fetch.h"

/* Pieces are taken in the order of their times. They may overlap, if two commands have run at once: an entry that the
 * point has passed is skipped. The ranges' rolling hashes prove that a piece continues what was read before. */

enum { REPLAY_MEMORY = 128 << 20 };

#define EXPLAIN(chain, err, ...)                                                                   \
    err_explain(err, (chain)->detail, sizeof(chain)->detail, __VA_ARGS__)

/* ---- the files ---- */

enum err chain_open(struct chain *chain, const char *place, const struct encryption_key *key)
{
    snprintf(chain->place, sizeof chain->place, "%.*s", backup_folder_length(place), place);
    if (key != NULL) {
        chain->own_key = *key;
        chain->own_key.memo = &chain->memo;
        chain->key = &chain->own_key;
    }
    return chain_list(chain);
}

enum err chain_list(struct chain *chain)
{
    const char *place = chain->place;
    backup_folder_deinit(&chain->all);
    chain->all = (struct backup_folder){0};
    enum err err = backup_folder_init(&chain->all, place);
    return err == OK ? OK
                     : EXPLAIN(chain, err, "%s cannot be listed: %s", place, place_reason(place));
}

void chain_close(struct chain *chain)
{
    hold_release(chain->hold);
    backup_folder_deinit(&chain->all);
    backup_folder_deinit(&chain->own);
    log_replay_free(chain->replay);
    free(chain->point.ranges);
    explicit_bzero(chain, sizeof *chain);
}

static bool select_names(const backup_names *all, const char *cluster_id, backup_names *own)
{
    own->count = 0;
    if (!ARRAY_ROOM(own, all->count)) return false;
    for (size_t i = 0; i < all->count; i++) {
        if (backup_name_is_of(&all->at[i], cluster_id)) own->at[own->count++] = all->at[i];
    }
    return true;
}

enum err chain_select(struct chain *chain, const char *cluster_id)
{
    return select_names(&chain->all.names, cluster_id, &chain->own.names) &&
            select_names(&chain->all.markers, cluster_id, &chain->own.markers) &&
            select_names(&chain->all.removals, cluster_id, &chain->own.removals) &&
            select_names(&chain->all.pieces, cluster_id, &chain->own.pieces)
        ? OK
        : EXPLAIN(chain, ERR_NOMEM, "out of memory");
}

const char *chain_path(struct chain *chain, const struct backup_name *name)
{
    return memcpy(chain->path, backup_path(chain->place, name).text, sizeof chain->path);
}

static enum err read_file(
    struct chain *chain, const struct backup_name *name, struct backup_observer observer)
{
    struct backup_info info;
    struct place_cache cache = {.first = prefetch_take(chain->prefetch, name)};
    observer.source = &cache;
    TRY(place_read(chain_path(chain, name), chain->key, NULL, observer, &info, chain->detail,
        sizeof chain->detail));
    if (backup_name_is_of(name, info.cluster_id)) return OK;
    return EXPLAIN(
        chain, ERR_CORRUPT, "%s is of another cluster, %s", chain->path, info.cluster_id);
}

/* Whether the log segment ends after `chain->point`. A higher position alone does not prove that, because positions
 * go back if the nodes' disks are rolled back. An unreadable segment counts as later, so a restore reports it.
 * read_file() would take from the prefetch queue and change `chain->path`. */
static bool ends_after_point(const struct chain *chain, const struct backup_name *piece)
{
    if (piece->to <= point_position(&chain->point)) return false;
    struct backup_point end = {0};
    struct backup_info info;
    char detail[sizeof chain->detail];
    enum err err = place_read(backup_path(chain->place, piece).text, chain->key, NULL,
        (struct backup_observer){.point = &end, .only_point = true, .is_piece = true}, &info,
        detail, sizeof detail);
    bool is_later =
        err != OK || end.ranges[META_RANGE].wall_ms >= chain->point.ranges[META_RANGE].wall_ms;
    free(end.ranges);
    return is_later;
}

/* Whether the log segment before the one at `index` has entries that `chain->point` lacks. */
static bool needs_previous(const struct chain *chain, size_t index)
{
    const struct backup_name *at = chain->own.pieces.at;
    if (index == 0 || point_is_converted(&chain->point)) return false;
    if (index < chain->own.pieces.count) {
        if (at[index].from <= point_position(&chain->point)) return false;
        if (at[index].from == at[index - 1].to) return true;
    }
    return ends_after_point(chain, &at[index - 1]);
}

/* The file has the cluster's time, which may be far ahead. Names have that of the command. */
enum err chain_read_base(
    struct chain *chain, const struct backup_name *name, struct chain_base *base_out)
{
    ASSERT(!name->is_piece);
    const backup_names *pieces = &chain->own.pieces;
    TRY(read_file(
        chain, name, (struct backup_observer){.point = &chain->point, .only_point = true}));
    uint64_t position = point_position(&chain->point);
    int64_t time_ms = chain->point.header.wall_ms;
    size_t first = point_is_converted(&chain->point) ? pieces->count : 0;
    while (first < pieces->count &&
        (pieces->at[first].time_ms < name->time_ms || pieces->at[first].to < position))
        first++;
    if (first < pieces->count && pieces->at[first].time_ms < time_ms)
        time_ms = pieces->at[first].time_ms;
    if (time_ms < name->time_ms) time_ms = name->time_ms;
    /* Another machine may have made the backup, with a clock that is ahead. The backup's time is then just before
     * that of the next segment, since the check for skipped log sees only later names. */
    while (needs_previous(chain, first)) {
        const struct backup_name *next = &pieces->at[--first];
        time_ms = next->time_ms - 1;
        /* after a gap in the log, the next segment may be days later */
        if (next->from > position && chain->point.header.wall_ms < time_ms)
            time_ms = chain->point.header.wall_ms;
    }
    chain->time_ms = chain->base_ms = time_ms;
    *base_out = (struct chain_base){name, position, chain->time_ms, first};
    return OK;
}

/* ---- pieces ---- */

struct piece_reading {
    struct chain *chain;
    const struct backup_name *name;
    struct backup_point end;
    bool follows, has_link, states_base, fits_name;
};

void chain_put_link(struct buffer *out, const struct backup_name *name,
    const struct backup_name *previous, const struct backup_name *base, int64_t idle_ms)
{
    codec_put_u64(out, (uint64_t)name->time_ms);
    codec_put_u64(out, name->from);
    codec_put_bytes(out, bytes_of_text(previous->text));
    codec_put_u8(out, 0);
    codec_put_bytes(out, bytes_of_text(base->text));
    if (base->text[0] == '\0') return; /* 0.9.0 would take any further byte for a name */
    codec_put_u8(out, 0);
    codec_put_u64(out, (uint64_t)idle_ms);
}

static bool take_name(struct bytes bytes, struct backup_name *name_out)
{
    char text[BACKUP_NAME_SIZE];
    text_copy(text, sizeof text, bytes);
    return bytes.size == 0 || backup_name_parse(text, name_out);
}

static void take_link(struct piece_reading *reading, struct codec_reader in)
{
    const struct backup_name *name = reading->name;
    struct chain_link *link = &reading->chain->link;
    struct bytes previous, base;
    bool fits = codec_get_u64(&in) == (uint64_t)name->time_ms && codec_get_u64(&in) == name->from &&
        point_position(&reading->end) == name->to;
    reading->states_base = text_cut(&in.rest, 0, &previous);
    if (text_cut(&in.rest, 0, &base)) link->idle_ms = (int64_t)codec_get_u64(&in);
    reading->fits_name =
        fits && take_name(previous, &link->previous) && take_name(base, &link->base);
    link->had_base = base.size > 0;
    reading->has_link = true;
}

static void note_created(struct chain *chain, struct bytes effects)
{
    for (struct effect effect; effect_next(&effects, &effect) == OK;) {
        struct bucket_record record;
        uint64_t id;
        if (effect.kind != EFFECT_PUT) continue;
        if (text_take_prefix(&effect.key, META_DROPPED_PREFIX) &&
            bytes_decimal(effect.key, NODE_BUCKETS_MAX - 1, &id))
            chain->created[id][0] = '\0';
        if (text_take_prefix(&effect.key, META_BUCKET_PREFIX) &&
            !text_take_prefix(&effect.key, FILL_SPARE_PREFIX) &&
            bucket_record_decode(effect.value, &record) && record.id < NODE_BUCKETS_MAX &&
            bucket_mode_is_leaderless(record.settings.mode))
            text_copy(chain->created[record.id], sizeof *chain->created, effect.key);
    }
}

static void note_in_link(struct piece_reading *reading, const struct log_entry *entry)
{
    struct chain_link *link = &reading->chain->link;
    if (entry->events.size > 0) {
        if (link->first_event_ms == 0 || entry->time_ms < link->first_event_ms)
            link->first_event_ms = entry->time_ms;
        if (entry->time_ms > link->last_event_ms) link->last_event_ms = entry->time_ms;
    }
    /* 0.8.0 did not name its full backup, but recorded its progress only when it had one */
    if (!reading->states_base && entry->range == META_RANGE && entry->effects.size > 0 &&
        log_is_idle(entry->effects))
        link->had_base = true;
}

static enum err take_block(void *ctx, struct bytes raw)
{
    struct piece_reading *reading = ctx;
    struct chain *chain = reading->chain;
    if (!reading->has_link) {
        take_link(reading, (struct codec_reader){.rest = raw});
        return OK;
    }
    for (struct log_entry entry; reading->fits_name && raw.size > 0;) {
        TRY(log_entry_next(&raw, &entry));
        note_in_link(reading, &entry);
        if (entry.events.size > 0 && chain->on_events != NULL)
            TRY(chain->on_events(chain->ctx, &entry));
        enum err err = reading->follows ? point_advance(&chain->point, &entry) : ERR_EXISTS;
        if (err == OK && entry.range == META_RANGE) note_created(chain, entry.effects);
        if (err == OK && chain->replay != NULL) err = log_replay_add(chain->replay, &entry);
        if (err == OK || err == ERR_EXISTS) continue;
        if (err == ERR_GAP || err == ERR_CORRUPT) return err;
        return EXPLAIN(chain, ERR_IO,
            "the log cannot be sorted in %s: %s; set TMPDIR to a directory that has free space",
            cli_temporary_folder(), err_text(err));
    }
    return OK;
}

enum err chain_read_piece(struct chain *chain, const struct backup_name *name, bool follows)
{
    ASSERT(name->is_piece);
    ASSERT_IF(follows, chain->point.ranges != NULL);
    struct piece_reading reading = {chain, name, .follows = follows};
    struct backup_point *end = &reading.end;
    chain->link = (struct chain_link){0};
    enum err err = read_file(chain, name,
        (struct backup_observer){
            .ctx = &reading, .entries = take_block, .point = end, .is_piece = true});
    if (err == OK && !reading.fits_name)
        err = EXPLAIN(chain, ERR_CORRUPT, "%s has the content of another log segment", chain->path);
    if (err == OK) {
        err = follows ? point_arrive(&chain->point, end)
                      : point_set(&chain->point, &end->header, end->ranges);
    }
    if (err == OK) chain->time_ms = name->time_ms;
    ASSERT_IF(err == OK, point_position(&chain->point) == name->to);
    free(end->ranges);
    return err == ERR_GAP
        ? EXPLAIN(chain, err, "%s does not continue the log before it", chain->path)
        : err;
}

enum err chain_explain_missing(
    struct chain *chain, const struct backup_name *name, uint64_t reached)
{
    return EXPLAIN(chain, ERR_GAP, "%s is missing%s", chain_path(chain, name),
        name->from > reached ? ", and so are log segments before it" : "");
}

/* ---- finding a point ---- */

static enum err hold_base(
    struct chain *chain, const struct backup_name *name, struct chain_base *base_out)
{
    hold_release(chain->hold);
    chain->hold = hold_take(chain_path(chain, name));
    memset(chain->created, 0, sizeof chain->created);
    return chain_read_base(chain, name, base_out);
}

/* Moves the point's time on towards `time_ms`, for as long as nothing was written. */
static void pass_idle_time(struct chain *chain, int64_t time_ms)
{
    uint64_t position = point_position(&chain->point);
    for (size_t i = 0; i < chain->own.markers.count && !point_is_converted(&chain->point); i++) {
        const struct backup_name *idle = &chain->own.markers.at[i];
        int64_t until_ms = idle->time_ms < time_ms ? idle->time_ms : time_ms;
        if (idle->marker == MARKER_IDLE && idle->to <= position && until_ms > chain->time_ms)
            chain->time_ms = until_ms;
    }
}

/* Returns the time that the log reaches from this backup without a gap, within the two limits. */
static int64_t log_end_ms(
    const struct chain *chain, const struct chain_base *base, int64_t time_ms, uint64_t position)
{
    int64_t end_ms = base->time_ms;
    uint64_t reached = base->position;
    for (size_t i = base->first_piece; i < chain->own.pieces.count; i++) {
        const struct backup_name *piece = &chain->own.pieces.at[i];
        if (piece->from > reached || piece->time_ms > time_ms || piece->to > position) break;
        if (piece->to < reached) continue;
        reached = piece->to;
        end_ms = piece->time_ms;
    }
    return end_ms;
}

/* Returns how many of the newest full backups a restore to `time_ms` skips, and moves the point. After a clock was
 * ahead, names are too late but still in order. So a backup with a later name is used if both the log and the cluster's
 * clock date it early enough. If its header is unreadable, the restore needs an older backup and its log. */
static size_t count_later_backups(struct chain *chain, int64_t time_ms)
{
    const backup_names *names = &chain->own.names;
    struct chain_base base;
    size_t count = 0;
    while (count < names->count && names->at[count].time_ms > time_ms)
        count++;
    while (count > 0 && chain_read_base(chain, &names->at[count - 1], &base) == OK &&
        base.time_ms <= time_ms && chain->point.header.wall_ms <= time_ms)
        count--;
    return count;
}

/* No log continues a converted backup, so an older backup is better if its log leads past that one. */
static enum err find_base(
    struct chain *chain, int64_t time_ms, uint64_t position, struct chain_base *base)
{
    const backup_names *names = &chain->own.names;
    if (names->count == 0) {
        return EXPLAIN(chain, ERR_NOT_FOUND, "%s has no full backup of that cluster; see --list",
            chain->place);
    }
    struct chain_base converted = {0};
    size_t later = count_later_backups(chain, time_ms);
    /* the oldest backup is always read, since the error names its time */
    for (size_t i = later < names->count ? later : later - 1; i < names->count; i++) {
        TRY(hold_base(chain, &names->at[i], base));
        if (base->time_ms > time_ms || base->position > position) continue;
        if (!point_is_converted(&chain->point)) {
            if (converted.name == NULL ||
                log_end_ms(chain, base, time_ms, position) > converted.time_ms)
                return OK;
            break;
        }
        if (converted.name == NULL) converted = *base;
        if (!backup_names_have_time(&chain->own.pieces, converted.time_ms, time_ms)) return OK;
    }
    if (converted.name != NULL) return hold_base(chain, converted.name, base);
    return EXPLAIN(chain, ERR_NOT_FOUND,
        "%s has nothing as old as that; restore the oldest state with --at %s", chain->place,
        time_text(base->time_ms).text);
}

/* The log goes on only at `next`. That is no damage if it began anew there, or if what is missing is not wanted. */
static enum err judge_gap(struct chain *chain, const struct backup_name *next, int64_t time_ms)
{
    ASSERT(next->from > point_position(&chain->point));
    pass_idle_time(chain, time_ms);
    struct backup_point point = chain->point;
    int64_t reached_ms = chain->time_ms;
    if (reached_ms >= time_ms) return OK;
    chain->point.ranges = NULL;
    enum err err = chain_read_piece(chain, next, false);
    struct backup_name missing = chain->link.previous;
    free(chain->point.ranges);
    chain->point = point;
    chain->time_ms = reached_ms;
    TRY(err);
    bool is_wanted = missing.time_ms <= time_ms || missing.from > point_position(&point);
    return missing.text[0] != '\0' && is_wanted
        ? chain_explain_missing(chain, &missing, point_position(&point))
        : OK;
}

static enum err follow_log(struct chain *chain, size_t first, int64_t time_ms, uint64_t position)
{
    bool shows = isatty(STDERR_FILENO) != 0;
    double shown_s = cli_now_s();
    for (size_t i = first; i < chain->own.pieces.count; i++) {
        const struct backup_name *piece = &chain->own.pieces.at[i];
        uint64_t reached = point_position(&chain->point);
        if (piece->from > reached) return judge_gap(chain, piece, time_ms);
        if (piece->time_ms > time_ms || piece->to > position) break;
        if (piece->to < reached) continue;
        if (chain->replay == NULL) {
            chain->replay =
                log_replay_new(chain->point.header.ranges, REPLAY_MEMORY, cli_temporary_folder());
        }
        if (chain->replay == NULL) return EXPLAIN(chain, ERR_NOMEM, "out of memory");
        TRY(chain_read_piece(chain, piece, true));
        if (shows && cli_progress_due(&shown_s))
            fprintf(stderr, "log read up to %s\033[K\r", time_text(chain->time_ms).text);
    }
    return OK;
}

enum err chain_seek(struct chain *chain, int64_t time_ms, uint64_t position)
{
    ASSERT(chain->replay == NULL); /* a replay belongs to one full backup */
    struct chain_base base = {0};
    TRY(find_base(chain, time_ms, position, &base));
    const backup_names *pieces = &chain->own.pieces;
    size_t end = base.first_piece;
    while (end < pieces->count && pieces->at[end].time_ms <= time_ms)
        end++;
    if (end > base.first_piece) {
        chain->prefetch = prefetch_start(
            chain->place, pieces->at + base.first_piece, end - base.first_piece, false);
    }
    enum err err = follow_log(chain, base.first_piece, time_ms, position);
    prefetch_stop(chain->prefetch);
    chain->prefetch = NULL;
    if (err == OK) pass_idle_time(chain, time_ms);
    ASSERT_IF(err == OK, chain->time_ms <= time_ms && point_position(&chain->point) <= position);
    ASSERT_IF(err == OK, point_position(&chain->point) >= base.position);
    if (err == ERR_CORRUPT || err == ERR_GAP || err == ERR_NOT_FOUND) {
        char *advice = strstr(chain->detail, "; ");
        if (advice != NULL) *advice = '\0';
        text_append(chain->detail, sizeof chain->detail,
            "; nothing was restored: put that file back, or restore the last good time with --at "
            "%s",
            time_text(chain->time_ms).text);
    }
    (void)chain_path(chain, base.name);
    return err;
}

struct event_check {
    const struct backup_point *point;
    bool is_before;
};

static enum err check_event(void *ctx, const struct log_entry *entry)
{
    struct event_check *check = ctx;
    if (entry->range > check->point->header.ranges) return ERR_CORRUPT;
    if (entry->index <= check->point->ranges[entry->range].index) check->is_before = false;
    return OK;
}

/* Whether the chain's point precedes every flush and drop in the piece. The point moves to the piece's end. */
static enum err precedes_events(struct chain *chain, const struct backup_name *piece, bool *yes_out)
{
    struct event_check check = {&chain->point, true};
    chain->on_events = check_event;
    chain->ctx = &check;
    enum err err = chain_read_piece(chain, piece, false);
    chain->on_events = NULL;
    chain->ctx = NULL;
    *yes_out = check.is_before;
    return err;
}

enum err chain_seek_within(struct chain *chain, const struct backup_name *piece)
{
    log_replay_free(chain->replay);
    chain->replay = NULL;
    for (size_t i = count_later_backups(chain, piece->time_ms); i < chain->own.names.count; i++) {
        const struct backup_name *name = &chain->own.names.at[i];
        struct chain_base base;
        bool is_before = false;
        TRY(chain_read_base(chain, name, &base));
        if (base.position <= piece->from) break;
        if (base.position < piece->to) TRY(precedes_events(chain, piece, &is_before));
        if (!is_before) continue;
        TRY(hold_base(chain, name, &base));
        pass_idle_time(chain, piece->time_ms);
        return OK;
    }
    return ERR_NOT_FOUND;
}

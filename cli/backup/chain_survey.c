#define _GNU_SOURCE
#include <stdlib.h>

#include "base/text.h"
#include "cli/backup/backup_drop.h"
#include "cli/backup/chain.h"
#include "cli/common/operator.h"
#include "cli/common/result.h"
#include "cluster/map/map.h"

/* `restore --list` and `verify` go through a chain in the order of time. The first reads only the heads of full
 * backups, and the pieces whose names say that they have a flush or drop. */

enum { RECENT_EVENTS = 64, EVENT_SPAN_MS = 10000 };

/* A flush is an entry in each of several ranges. */
struct event {
    char what[128];
    int64_t time_ms;
    uint8_t ranges[MAP_RANGES_MAX / 8 + 1];
};

struct survey {
    struct chain *chain;
    backup_verifier *verify;
    int code;
    bool has_skipped; /* some files are archived, or need another key */
    bool has_changed; /* retention has removed a listed file */
    ARRAY(struct chain_base) bases; /* the oldest first */
    const struct backup_name *piece; /* that is being read */
    unsigned piece_events;
    bool is_anchored; /* the log up to `reached` continues a full backup */
    uint64_t reached;
    int64_t last_ms; /* the newest point so far; 0: none */
    size_t next_marker;
    /* The first of the pieces so far whose full backup is missing, and that backup: */
    const struct backup_name *orphan;
    struct backup_name lost;
    bool is_lost_needed; /* no older one leads to these pieces */
    json_t *spans, *events;
    struct event recent[RECENT_EVENTS]; /* a ring */
};

static void report(struct survey *survey, enum err err)
{
    bool is_damage = err == ERR_CORRUPT || err == ERR_GAP;
    if (err == ERR_NOT_FOUND) {
        survey->has_changed = true;
        fprintf(stderr, "%s is listed but gone, as if --keep has just removed it\n",
            survey->chain->path);
        return;
    }
    if (err == ERR_PERMISSION || err == ERR_UNSUPPORTED) {
        /* the other files can still be read */
        if (!survey->has_skipped || (err == ERR_UNSUPPORTED && survey->piece == NULL))
            fprintf(stderr, "%s\n", survey->chain->detail);
        survey->has_skipped = true;
        return;
    }
    fprintf(stderr, "%s", survey->chain->detail);
    if (is_damage && survey->last_ms != 0) {
        fprintf(stderr, " (the last good time before it is %s)", time_text(survey->last_ms).text);
    }
    fputc('\n', stderr);
    if (survey->code != CLI_DAMAGED) survey->code = is_damage ? CLI_DAMAGED : CLI_FAILED;
}

static void extend_span(struct survey *survey, int64_t time_ms)
{
    if (time_ms <= survey->last_ms) return;
    json_object_set_new(json_array_get(survey->spans, json_array_size(survey->spans) - 1), "to",
        json_string(time_text(time_ms).text));
    survey->last_ms = time_ms;
}

/* Adds the idle time after the point, too. */
static void add_point(struct survey *survey, int64_t time_ms, uint64_t position)
{
    const backup_names *markers = &survey->chain->own.markers;
    if (time_ms - survey->last_ms > CHAIN_GAP_MS)
        json_array_append_new(survey->spans, json_pack("{ss}", "from", time_text(time_ms).text));
    extend_span(survey, time_ms);
    for (; survey->next_marker < markers->count; survey->next_marker++) {
        const struct backup_name *idle = &markers->at[survey->next_marker];
        if (idle->marker != MARKER_IDLE) continue;
        if (idle->to > position) break;
        extend_span(survey, idle->time_ms);
    }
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

/* ---- the walk ---- */

static void read_bases(struct survey *survey)
{
    struct chain *chain = survey->chain;
    int64_t older_ms = 0; /* by the cluster's clock, which never goes back */
    for (size_t i = chain->own.names.count; i-- > 0;) {
        enum err err =
            chain_read_base(chain, &chain->own.names.at[i], &survey->bases.at[survey->bases.count]);
        if (err == OK && survey->bases.count > 0 &&
            chain->point.header.wall_ms < older_ms - CHAIN_GAP_MS) {
            err = err_explain(ERR_CORRUPT, chain->detail, sizeof chain->detail,
                "%s has an older state than %s, so their names are swapped", chain->path,
                survey->bases.at[survey->bases.count - 1].name->text);
        }
        if (err == OK) older_ms = chain->point.header.wall_ms;
        if (err != OK) report(survey, err);
        int code = err == OK && survey->verify != NULL
            ? survey->verify(chain->path, chain->key, &(struct backup_info){0})
            : CLI_DONE;
        if (code > survey->code) survey->code = code;
        survey->bases.count += err == OK && code == CLI_DONE;
    }
}

/* --keep removes the log before the oldest backup, and behind one that stays only for a drop in size. */
static bool is_missed(struct survey *survey, size_t index, const struct backup_name *previous)
{
    struct chain *chain = survey->chain;
    const struct chain_base *older = NULL;
    bool has_base = false; /* that had begun by then */
    for (size_t i = index; i-- > 0 && chain->own.pieces.at[i].time_ms >= previous->time_ms;) {
        if (previous->text[0] == '\0' || strcmp(chain->own.pieces.at[i].text, previous->text) == 0)
            return false;
    }
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct chain_base *base = &survey->bases.at[i];
        if (base->position < previous->to) older = base;
        if (older != base &&
            (base->name->time_ms <= survey->piece->time_ms || base->position <= survey->piece->to))
            has_base = true;
    }
    return older != NULL && !(has_base && backup_drops_has_mark(chain_path(chain, older->name)));
}

/* Retention removes a full backup only when a later one had begun before the pieces that stay. */
static bool has_lost_base(const struct survey *survey)
{
    const struct chain *chain = survey->chain;
    const struct backup_name *piece = survey->piece, *base = &chain->link.base;
    if (!chain->link.had_base || survey->has_changed ||
        backup_folder_is_removing(&chain->own, piece))
        return false;
    if (base->text[0] == '\0') {
        for (size_t i = 0; i < survey->bases.count; i++) {
            const struct chain_base *each = &survey->bases.at[i];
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
    struct chain *chain = survey->chain;
    if (survey->orphan == NULL) return;
    /* a backup that stays for a drop in size may keep its log past some that were removed */
    for (size_t i = survey->bases.count; i-- > 0 && !survey->is_lost_needed;) {
        const struct backup_name *older = survey->bases.at[i].name;
        if (older->time_ms > survey->lost.time_ms) continue;
        if (!backup_drops_has_mark(chain_path(chain, older))) break;
        survey->orphan = NULL;
        return;
    }
    fprintf(stderr, "the full backup %s is missing, %s the log from %s on\n",
        survey->lost.text[0] != '\0' ? chain_path(chain, &survey->lost) : "of a log",
        survey->is_lost_needed ? "so no restore can use" : "but an older one leads to",
        survey->orphan->text);
    if (survey->is_lost_needed) survey->code = CLI_DAMAGED;
    survey->orphan = NULL;
}

/* Segments before a gap need no full backup: 0.8.0 writes no marker, and removes the newest segment first. */
static void check_base(struct survey *survey, bool is_behind_gap)
{
    const struct chain_link *link = &survey->chain->link;
    bool is_lost = has_lost_base(survey);
    if (is_behind_gap && link->previous.text[0] != '\0') survey->orphan = NULL;
    if (!is_lost || link->base.time_ms != survey->lost.time_ms) report_lost_base(survey);
    if (!is_lost || survey->orphan != NULL) return;
    survey->orphan = survey->piece;
    survey->lost = link->base;
    survey->is_lost_needed = !survey->is_anchored;
}

static void take_piece(struct survey *survey, size_t index)
{
    struct chain *chain = survey->chain;
    const struct backup_name *piece = survey->piece = &chain->own.pieces.at[index];
    const struct backup_name *previous = &chain->link.previous;
    struct chain_base base = {0};
    bool reads_all = survey->verify != NULL, is_behind_gap = piece->from > survey->reached;
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct chain_base *each = &survey->bases.at[i];
        if (each->first_piece == index && each->position >= piece->from) base = *each;
    }
    if (piece->to < survey->reached && base.name == NULL)
        return; /* another piece has had its entries */
    bool continues = survey->is_anchored && !is_behind_gap && piece->to >= survey->reached;
    enum err err = reads_all && base.name != NULL ? chain_read_base(chain, base.name, &base) : OK;
    survey->is_anchored = continues || base.name != NULL;
    survey->piece_events = 0;
    chain->link = (struct chain_link){0};
    if (err == OK && (reads_all || piece->has_events || is_behind_gap))
        err = chain_read_piece(chain, piece, reads_all && survey->is_anchored);
    if (err == OK && reads_all) check_base(survey, is_behind_gap);
    if (err != OK) {
        report(survey, err);
        survey->is_anchored = false;
    } else if (is_missed(survey, index, previous) &&
        !backup_folder_is_removing(&chain->own, piece)) {
        report(survey, chain_explain_missing(chain, previous, survey->reached));
    }
    survey->reached = piece->to;
    if (survey->is_anchored) add_point(survey, piece->time_ms, piece->to);
}

/* Whether retention explains why no full backup precedes this segment: retention is still removing the segment, or a
 * backup that began before the segment was cut has all its entries. That backup must also be recent, because positions
 * go back when the nodes' disks are rolled back. A segment may be cut up to CHAIN_GAP_MS after its last entry. */
static bool is_leftover(const struct survey *survey, const struct backup_name *piece)
{
    for (size_t i = 0; i < survey->bases.count; i++) {
        const struct chain_base *base = &survey->bases.at[i];
        if (base->position >= piece->to && base->name->time_ms <= piece->time_ms &&
            piece->time_ms <= base->time_ms + CHAIN_GAP_MS)
            return true;
    }
    return backup_folder_is_removing(&survey->chain->own, piece);
}

static void walk(struct survey *survey)
{
    struct chain *chain = survey->chain;
    const backup_names *pieces = &chain->own.pieces;
    read_bases(survey);
    chain->prefetch =
        prefetch_start(chain->place, pieces->at, pieces->count, survey->verify == NULL);
    if (survey->has_skipped && survey->bases.count == 0 && survey->code == CLI_DONE)
        survey->code = CLI_FAILED;
    for (size_t piece = 0, base = 0; piece < pieces->count || base < survey->bases.count;) {
        if (base < survey->bases.count &&
            (piece == pieces->count ||
                survey->bases.at[base].time_ms <= pieces->at[piece].time_ms)) {
            add_point(survey, survey->bases.at[base].time_ms, survey->bases.at[base].position);
            base++;
        } else if (survey->code == CLI_FAILED) {
            return; /* without the key or the network, every piece would fail */
        } else {
            take_piece(survey, piece++);
        }
    }
    report_lost_base(survey);
    if (survey->has_skipped && survey->verify != NULL && survey->code == CLI_DONE)
        survey->code = CLI_FAILED;
    if (survey->has_skipped || survey->code != CLI_DONE) return;
    if (pieces->count > 0 && !survey->is_anchored &&
        !is_leftover(survey, &pieces->at[pieces->count - 1])) {
        report(survey,
            err_explain(ERR_GAP, chain->detail, sizeof chain->detail,
                "%s continues no full backup of its cluster: that is missing, or is still being "
                "made",
                chain_path(chain, &pieces->at[pieces->count - 1])));
    } else if (survey->next_marker < chain->own.markers.count) {
        report(survey,
            err_explain(ERR_GAP, chain->detail, sizeof chain->detail,
                "the last log segment before %s is missing",
                chain_path(chain, &chain->own.markers.at[survey->next_marker])));
    }
}

/* Returns the exit code. */
static int survey_cluster(
    struct chain *chain, const char *cluster, json_t *chains, backup_verifier *verify)
{
    JSON_EACH (chains, known) {
        if (text_is(known, "cluster", cluster)) return CLI_DONE;
    }
    struct survey *survey = calloc(1, sizeof *survey);
    if (survey == NULL || chain_select(chain, cluster) != OK ||
        !ARRAY_ROOM(&survey->bases, chain->own.names.count))
        exit(cli_error(CLI_FAILED, "out of memory"));
    survey->chain = chain;
    survey->verify = verify;
    survey->spans = json_array();
    survey->events = json_array();
    chain->on_events = on_events;
    chain->ctx = survey;
    walk(survey);
    prefetch_stop(chain->prefetch);
    chain->prefetch = NULL;
    json_array_append_new(chains,
        json_pack("{ss sI sI so so}", "cluster", cluster, "backups",
            (json_int_t)survey->bases.count, "pieces", (json_int_t)chain->own.pieces.count, "spans",
            survey->spans, "events", survey->events));
    int code = survey->code;
    free(survey->bases.at);
    free(survey);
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
    const backup_names *names = &chain->all.names, *pieces = &chain->all.pieces;
    json_t *chains = json_array();
    int worst = CLI_DONE;
    for (size_t i = 0; i < names->count + pieces->count; i++) {
        const struct backup_name *name =
            i < names->count ? &names->at[names->count - 1 - i] : &pieces->at[i - names->count];
        int code = cluster_id == NULL || backup_name_is_of(name, cluster_id)
            ? survey_cluster(chain, name->cluster, chains, verify)
            : CLI_DONE;
        if (code > worst) worst = code;
    }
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

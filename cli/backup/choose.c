#define _GNU_SOURCE
#include "base/output.h"
#include "base/text.h"
#include "cli/backup/restore.h"

/* Which state of a folder or prefix a restore gets. Each refusal comes before the target is touched, and names what the
 * backups can offer instead. */

#define REFUSE(chain, ...)                                                                         \
    err_explain(ERR_INVALID, (chain)->detail, sizeof(chain)->detail, __VA_ARGS__)

enum { CLUSTERS_SHOWN = 8 };

struct clusters {
    struct cluster_span {
        const char *id;
        int64_t from_ms, to_ms;
    } at[CLUSTERS_SHOWN];
    size_t count;
};

static void add_clusters(struct clusters *clusters, const backup_names *names)
{
    for (size_t i = 0; i < names->count; i++) {
        const struct backup_name *name = &names->at[i];
        size_t k = 0;
        while (k < clusters->count && !backup_name_is_of(name, clusters->at[k].id))
            k++;
        if (k == CLUSTERS_SHOWN || (k == clusters->count && name->marker != MARKER_NONE)) continue;
        if (k == clusters->count)
            clusters->at[clusters->count++] = (struct cluster_span){name->cluster, INT64_MAX, 0};
        if (name->time_ms < clusters->at[k].from_ms) clusters->at[k].from_ms = name->time_ms;
        if (name->time_ms > clusters->at[k].to_ms) clusters->at[k].to_ms = name->time_ms;
    }
}

/* The newest cluster may be a node that has lost its disk, and one with older files may be a test system. Only a time
 * before the second cluster's first file decides, and not if live keys are at stake. */
static enum err select_cluster(struct restore_input *input, int64_t time_ms)
{
    struct chain *chain = &input->chain;
    struct clusters clusters = {0};
    size_t begun = 0, chosen = 0;
    char spans[sizeof chain->detail] = "";
    add_clusters(&clusters, &chain->all.names);
    add_clusters(&clusters, &chain->all.pieces);
    add_clusters(&clusters, &chain->all.markers);
    for (size_t i = 0; i < clusters.count; i++) {
        const struct cluster_span *span = &clusters.at[i];
        if (span->from_ms <= time_ms) begun++, chosen = i;
        text_append(spans, sizeof spans, "%s%s from %s to %s", i > 0 ? ", " : "", span->id,
            time_text(span->from_ms).text, time_text(span->to_ms).text);
    }
    if (clusters.count == 1 || (begun == 1 && !input->replace && clusters.count < CLUSTERS_SHOWN))
        return chain_select(chain, clusters.at[chosen].id);
    return REFUSE(chain,
        "%s has backups of several clusters, so nothing was restored; choose one with --cluster "
        "ID: %s",
        chain->place, spans);
}

/* Returns the time of the newest file within the two limits that has writes which the chain's point lacks; 0: none. */
static int64_t newer_log_ms(
    const struct chain *chain, const backup_names *names, int64_t time_ms, uint64_t position)
{
    uint64_t reached = point_is_converted(&chain->point) ? 0 : point_position(&chain->point);
    for (size_t i = names->count; i-- > 0 && names->at[i].time_ms > chain->time_ms;) {
        const struct backup_name *name = &names->at[i];
        if ((name->is_piece || name->marker == MARKER_IDLE) && name->time_ms <= time_ms &&
            name->to <= position && name->to > reached)
            return name->time_ms;
    }
    return 0;
}

static enum err check_time(struct restore_input *input, int64_t time_ms, uint64_t position)
{
    struct chain *chain = &input->chain;
    char why[256];
    int64_t missed_ms = time_ms != INT64_MAX ? time_ms - chain->time_ms : 0;
    int64_t newer_ms = newer_log_ms(chain, &chain->own.pieces, time_ms, position);
    if (newer_ms == 0) newer_ms = newer_log_ms(chain, &chain->own.markers, time_ms, position);
    if (newer_ms != 0) {
        snprintf(why, sizeof why,
            "the log continues to %s, but a full backup or log segment that leads there is "
            "missing, or is still being made",
            time_text(newer_ms).text);
    } else if (missed_ms > CHAIN_GAP_MS) {
        snprintf(why, sizeof why, "the backup has a gap or ends %.0f s before %s",
            (double)missed_ms / 1000, time_text(time_ms).text);
    } else {
        return OK;
    }
    if (!input->allow_older && (newer_ms != 0 || missed_ms > CHAIN_MISS_MS)) {
        return REFUSE(chain, "%s; nothing was restored: accept the state of %s with --allow-older",
            why, time_text(chain->time_ms).text);
    }
    fprintf(stderr, "warning: %s\n", why);
    return OK;
}

static enum err check_created(struct restore_input *input)
{
    struct chain *chain = &input->chain;
    const char *only = input->operator.bucket;
    char names[400] = "";
    for (size_t id = 0; id < NODE_BUCKETS_MAX; id++) {
        const char *name = chain->created[id];
        if (name[0] != '\0' && (only == NULL || strcmp(name, only) == 0))
            text_append(names, sizeof names, "%s%s", names[0] != '\0' ? ", " : "", name);
    }
    if (names[0] == '\0' || input->allow_empty) return OK;
    return REFUSE(chain,
        "quorum and gossip keys are not in the log, and the full backup of %s is older than these "
        "buckets: %s; nothing was restored: accept them without keys with --allow-empty",
        time_text(chain->base_ms).text, names);
}

/* No full backup leads to the start of the piece, as `failure` says: --keep may have left only one from within it.
 * That is the last resort, because a flush deletes quorum and gossip keys before its entry is in the log. */
static enum err fall_back_within(
    struct chain *chain, const struct backup_name *piece, enum err failure)
{
    char why[sizeof chain->detail];
    memcpy(why, chain->detail, sizeof why);
    enum err err = chain_seek_within(chain, piece);
    if (err == ERR_NOT_FOUND) {
        memcpy(chain->detail, why, sizeof why);
        return failure;
    }
    if (err != OK || !chain->link.previous.has_events) return err;
    return REFUSE(chain,
        "the flush may have begun in a log segment that is gone, so %s may lack keys; nothing was "
        "restored: accept that backup with --at %s",
        chain->path, time_text(chain->base_ms).text);
}

/* Returns the latest time that the flush or drop with this id can have. After a gap, one piece may span hours. The
 * state before a piece does not need that piece to be readable. */
static int64_t latest_event_ms(struct chain *chain, const struct backup_name *piece, const char *id)
{
    if (chain_read_piece(chain, piece, false) != OK) return piece->time_ms;
    bool is_first = strcmp(strchrnul(id, '-'), "-1") == 0;
    int64_t time_ms = is_first ? chain->link.first_event_ms : chain->link.last_event_ms;
    return time_ms != 0 && time_ms < piece->time_ms ? time_ms : piece->time_ms;
}

static enum err seek_before(struct restore_input *input)
{
    struct chain *chain = &input->chain;
    const struct backup_name *piece = chain_find_event(chain, input->before, input->cluster);
    if (piece == NULL) {
        return REFUSE(chain, "%s has no flush or drop with the id '%s'%s; --list shows the ids",
            chain->place, input->before, input->cluster != NULL ? " in that cluster" : "");
    }
    TRY(chain_select(chain, piece->cluster));
    int64_t event_ms = latest_event_ms(chain, piece, input->before);
    enum err err = chain_seek(chain, piece->time_ms, piece->from);
    if (err == ERR_NOT_FOUND || err == ERR_GAP) err = fall_back_within(chain, piece, err);
    return err == OK ? check_time(input, event_ms, piece->from) : err;
}

enum err restore_choose(struct restore_input *input, int64_t time_ms)
{
    struct chain *chain = &input->chain;
    if (input->before != NULL) {
        TRY(seek_before(input));
    } else {
        TRY(input->cluster != NULL ? chain_select(chain, input->cluster)
                                   : select_cluster(input, time_ms));
        TRY(chain_seek(chain, time_ms, UINT64_MAX));
        TRY(check_time(input, time_ms, UINT64_MAX));
    }
    TRY(check_created(input));
    input->file = chain->path;
    if (!output_json()) {
        printf("the state of cluster %s as of %s\n", chain->own.names.at->cluster,
            time_text(chain->time_ms).text);
    }
    fflush(stdout); /* a restore that is killed resumes with this time */
    return OK;
}

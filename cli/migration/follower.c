#include "cli/migration/follower.h"
#include "base/check.h"

#include <math.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/text.h"

enum { WAIT_MS = 20, POLL_MS = 50, LOG_EVERY_S = 10, STEP_COMMANDS = 8192 };

/* The phases of a follower:
 *
 *   COPYING --> FOLLOWING --> NONE     after the full copy; after the switch
 *   FOLLOWING --> COPYING              the source cannot resume, and its new copy has arrived
 *   COPYING --> NONE                   the first copy has failed */

#define RESTART_ADVICE "add --restart to empty the followed buckets and copy them again"

/* ---- lag and requests ---- */

static enum err measure_lag(struct follower *self)
{
    struct migration *state = &self->target.state;
    double now_s = cli_now_s();
    state->lag_bytes = state->lag_ms = 0;
    state->is_cut_off = false;
    if (!self->awaits_copy) state->has_skipped = self->loader.skipped.table.count > 0;
    self->master = source_link_address(&self->feeds[0].link);
    state->master = bytes_of_text(self->master.text);
    for (size_t i = 0; i < self->count; i++) {
        struct feed *feed = &self->feeds[i];
        struct link_state link = source_link_state(&feed->link);
        if (link.failed) cli_complain("%s", feed->link.resp.detail);
        if (link.failed) return ERR_CLOSED;
        uint64_t committed = self->positions[i].mark.offset, behind = link.end - feed->link.at;
        link.connected = link.connected && !feed->monitor.is_cut_off;
        state->is_cut_off = state->is_cut_off || link.is_down || feed->monitor.is_cut_off;
        if (state->phase == MIGRATION_FOLLOWING && !self->awaits_copy &&
            link.copies == feed->link.copies) {
            behind = link.stream_offset + link.end - link.stream_at - committed;
            memcpy(self->positions[i].id, link.id, sizeof link.id); /* it changes at a failover */
            feed->link.committed = committed;
            feed->link.committed_copies = link.copies;
            if (committed >= feed->sampled)
                feed->current_s = behind == 0 && link.connected ? now_s : feed->sampled_s;
            if (committed >= feed->sampled && link.connected) {
                feed->sampled = committed + behind;
                feed->sampled_s = now_s;
            }
        }
        uint64_t lag_ms = (uint64_t)((now_s - feed->current_s) * 1000);
        state->lag_bytes += behind;
        if (lag_ms > state->lag_ms) state->lag_ms = lag_ms;
    }
    return OK;
}

static void show_lag(struct follower *self)
{
    const struct migration *state = &self->target.state;
    bool is_terminal = isatty(STDERR_FILENO) != 0;
    if (self->own_request != 0 || (!is_terminal && cli_now_s() - self->shown_s < LOG_EVERY_S) ||
        !cli_progress_due(&self->shown_s))
        return;
    fprintf(stderr, "%s %s: lag %.2f s and %s; %s keys copied, %s commands%s",
        state->is_cut_off ? "stalled, no link to a master of"
            : state->phase == MIGRATION_FOLLOWING && !self->awaits_copy ? "following"
                                                                        : "copying",
        self->count > 1 ? self->server.address : self->master.text, (double)state->lag_ms / 1000,
        cli_bytes((double)state->lag_bytes).text, figure_of(count_all(&self->loader)).text,
        figure_of(self->loader.commands).text, is_terminal ? "\033[K\r" : "\n");
}

enum err follower_tick(struct follower *self, bool waits)
{
    struct target *target = &self->target;
    eventfd_t news;
    if (waits && poll(&(struct pollfd){.fd = self->event, .events = POLLIN}, 1, WAIT_MS) > 0)
        (void)eventfd_read(self->event, &news);
    TRY(migration_interrupted ? ERR_CLOSED : measure_lag(self));
    show_lag(self);
    if (cli_now_s() - target->stored_s >= 1 && !target_commit(target)) return ERR_CLOSED;
    if (cli_now_s() - self->polled_s < POLL_MS / 1000.0 || self->own_request != 0) return OK;
    self->polled_s = cli_now_s();
    if (!target_read(target, false)) return ERR_CLOSED;
    self->has_yielded = target->request[0] == REQUEST_EXIT;
    return self->has_yielded ? ERR_CLOSED : OK;
}

/* ---- the full copy ---- */

static enum err read_feed(void *ctx, void *at, size_t capacity, size_t *size_out)
{
    struct feed *feed = ctx;
    if (!feed->link.in_copy) return source_link_read(&feed->link, at, capacity, size_out);
    enum err err = OK;
    do {
        TRY(follower_tick(feed->follower, err == ERR_AGAIN));
    } while ((err = source_link_read(&feed->link, at, capacity, size_out)) == ERR_AGAIN);
    return err;
}

static bool prepare(struct loader *loader, uint64_t bucket)
{
    return bucket == DATABASES_MAX || target_lock(loader->target, bucket);
}

static enum err copy_shard(struct follower *self, size_t index)
{
    /* a copy must not advance the position in the stream */
    ASSERT(self->target.state.phase == MIGRATION_COPYING && self->target.mark == NULL);
    struct feed *feed = &self->feeds[index];
    struct shard_position *position = &self->positions[index];
    while (!source_link_enter_copy(&feed->link))
        TRY(follower_tick(self, true));
    buffer_reset(&feed->replay.input.buffer, 0);
    TRY(load_rdb(&self->loader, &feed->replay.input));
    enum err err = rdb_input_need(&feed->replay.input, 1);
    if (err != ERR_TRUNCATED)
        return err == OK ? load_damaged(&self->loader, "other bytes follow its RDB file") : err;
    struct link_state link = source_link_state(&feed->link);
    if (link.copies != feed->link.copies) return ERR_GAP;
    position->mark = (struct stream_mark){link.stream_offset, self->loader.stream_database};
    memcpy(position->id, link.id, sizeof link.id);
    replay_begin(&feed->replay, position->mark);
    feed->sampled = 0;
    return OK;
}

/* If the source is lost during the transfer, the old copy may be all that is left. */
static enum err await_copies(struct follower *self)
{
    fprintf(stderr, "%s is copied again; its buckets are emptied when the copy has arrived\n",
        self->server.address);
    self->awaits_copy = true;
    for (size_t i = 0; i < self->count;) {
        struct link_state link = source_link_state(&self->feeds[i].link);
        bool has_arrived =
            link.copies != self->feeds[i].link.copies && link.stream_at != UINT64_MAX;
        TRY(follower_tick(self, !has_arrived));
        i += has_arrived;
    }
    self->awaits_copy = false;
    return OK;
}

/* The shards of a cluster share their buckets, so all are copied if one cannot resume. */
static enum err copy_all(struct follower *self)
{
    struct target *target = &self->target;
    if (self->own_request != 0) {
        cli_complain(
            "%s needs a full copy; run `duramen follow %s`, and promote when it has caught up",
            self->server.address, self->server.url);
        return ERR_CLOSED;
    }
    for (size_t i = 0; i < self->count; i++)
        self->feeds[i].link.copies_wanted = self->feeds[i].link.copies + 1;
    if (target->state.phase == MIGRATION_FOLLOWING) TRY(await_copies(self));
    /* the first copy replaces each library by its name, so that a failure loses none */
    if (!self->is_first_copy) target->state.owns_functions = true;
    load_deinit(&self->loader);
    ASSERT(target->state.phase == MIGRATION_COPYING || target->state.phase == MIGRATION_FOLLOWING);
    target->state.phase = MIGRATION_COPYING;
    if (!target_clear(target)) return ERR_CLOSED;
    for (size_t i = 0; i < self->count; i++)
        TRY(copy_shard(self, i));
    if (!target_commit(target) || !count_verify(&self->loader, NULL)) return ERR_CLOSED;
    /* an empty source will most likely use database 0 */
    if (bucket_set_is_empty(&target->state.locked) && !target_lock(target, 0)) return ERR_CLOSED;
    /* clients may read from now on, so the whole copy must be committed */
    ASSERT(target->state.phase == MIGRATION_COPYING && target->units.count == 0);
    target->state.phase = MIGRATION_FOLLOWING;
    self->shown_s = 0;
    self->is_first_copy = false;
    TRY(target_commit(target) ? OK : ERR_CLOSED);
    target->stored_s = 0; /* the next tick reports the new lag */
    return OK;
}

/* ---- the stream ---- */

enum err follower_apply(struct follower *self, size_t index, uint64_t limit)
{
    ASSERT(self->target.state.phase == MIGRATION_FOLLOWING);
    ASSERT(self->target.units.count == 0); /* a batch has the commands of only one shard */
    struct replay *replay = &self->feeds[index].replay;
    enum err err = OK;
    self->target.mark = &self->positions[index].mark;
    for (int i = 0; i < STEP_COMMANDS && err == OK && replay->input.offset < limit; i++)
        err = replay_next(replay);
    if (err == OK) (void)eventfd_write(self->event, 1); /* there may be more */
    if (self->target.units.count > 0 && !target_commit(&self->target)) return ERR_CLOSED;
    self->feeds[index].link.committed = self->positions[index].mark.offset;
    return err == ERR_AGAIN ? OK : err;
}

enum err follower_step(struct follower *self, bool waits)
{
    TRY(follower_tick(self, waits));
    for (size_t i = 0; i < self->count; i++)
        TRY(follower_apply(self, i, UINT64_MAX));
    return OK;
}

static bool complain_of_slots(const struct follower *self)
{
    return cli_complain("the cluster of %s migrates slots, or has done so; when that has "
                        "ended, " RESTART_ADVICE,
        self->server.address);
}

static bool check_topology(const struct follower *self)
{
    bool same = self->topology.shards.count == self->count && !self->topology.migrates;
    for (size_t i = 0; i < self->count && same; i++)
        same = self->topology.shards.at[i].slots == self->positions[i].slots;
    return same || complain_of_slots(self);
}

enum err follower_check_slots(struct follower *self, struct feed *feed)
{
    if ((!feed->control.open &&
            source_connect(&self->server, source_link_address(&feed->link).text, &feed->control) !=
                CLIENT_DONE) ||
        !source_discover(&feed->control, &self->topology))
        return ERR_AGAIN;
    return check_topology(self) ? OK : ERR_CLOSED;
}

/* Keys that move to a new master leave only a DEL in the streams. */
static enum err watch_slots(struct follower *self)
{
    for (size_t i = 0; i < self->count; i++) {
        if (self->feeds[i].monitor.is_resharded && !complain_of_slots(self)) return ERR_CLOSED;
    }
    return OK;
}

/* OK: a switch has ended it, or has been refused to this very process. */
static enum err stream(struct follower *self)
{
    struct target *target = &self->target;
    if (self->own_request != 0)
        return follower_promote(self, self->own_request == REQUEST_PAUSE_AND_SWITCH, 0);
    if (!self->feeds[0].monitor.thread.started)
        fputs("note: without INFO at the source, the follower cannot find a new master\n", stderr);
    while (target->state.phase == MIGRATION_FOLLOWING) {
        TRY(follower_step(self, true));
        TRY(watch_slots(self));
        uint64_t id = request_id(target);
        if (id == 0) target->state.answer.size = 0;
        if (id != 0 && id != target->state.answered)
            TRY(follower_promote(self, target->request[0] == REQUEST_PAUSE_AND_SWITCH, id));
    }
    return OK;
}

/* ---- beginning and end ---- */

/* The same command resumes after a failover, at the master that the record names. */
static bool connect_first(struct follower *self, struct client_resp *resp)
{
    const struct migration *state = &self->target.state;
    text_copy(self->master.text, sizeof self->master.text, state->master);
    bool has_moved = state->master.size > 0 &&
        strcmp(self->master.text, self->server.address) != 0 && !self->restarts &&
        bytes_equal(state->source, bytes_of_text(self->server.url));
    return (has_moved && source_connect(&self->server, self->master.text, resp) == CLIENT_DONE) ||
        source_connect(&self->server, self->server.address, resp) == CLIENT_DONE;
}

/* The source's libraries replace all others, so the cluster must have none of its own. */
static bool check_libraries(struct follower *self, struct client_resp *resp)
{
    struct key_set here = {0}, there = {0};
    const struct migration *state = &self->target.state;
    /* an earlier run has passed this check, unless it was of 0.8.0, which stores no master */
    bool has_passed = state->phase == MIGRATION_FOLLOWING && state->master.size > 0;
    if (self->drops_functions || state->owns_functions || has_passed || self->own_request != 0)
        return true;
    bool sound = target_ask(&self->target, "FUNCTION LIST", NULL) &&
        libraries_parse(self->target.resp.reply, &here);
    self->drops_functions = here.table.count == 0;
    if (sound && here.table.count > 0 && source_ask(resp, "FUNCTION LIST") == CLIENT_DONE)
        sound = libraries_parse(resp->reply, &there);
    const struct key_entry *own = sound ? libraries_extra(&here, &there) : NULL;
    if (own != NULL) {
        sound = cli_complain("the cluster has library %s, which %s does not list, and a full copy "
                             "replaces all functions; "
                             "load it there, or accept its loss with --drop-functions",
            key_name_of(own->name).text, resp->node);
    }
    key_set_clear(&here);
    key_set_clear(&there);
    return sound;
}

/* Finds what would stop the copy, before the source forks. The user need not be allowed to run INFO. */
static bool inspect(struct follower *self, struct client_resp *resp)
{
    bool answers = connect_first(self, resp) && source_discover(resp, &self->topology);
    if (answers && !check_libraries(self, resp)) return false;
    if (!answers || source_ask(resp, "INFO") == CLIENT_UNAVAILABLE) {
        return cli_complain("%s%s", resp->detail,
            self->own_request == 0 ? "" : "; if the source is gone for good, add --force");
    }
    if (client_resp_field(resp, "sentinel_masters").size > 0) {
        return cli_complain(
            "%s is a Sentinel; name the current master, and the follower will find its successors",
            resp->node);
    }
    if (source_number(resp, "cluster_enabled", "") != 0 && self->topology.shards.at[0].slots == 0) {
        return cli_complain(
            "%s is in a cluster, but names no master with slots; give the user +cluster|nodes",
            resp->node);
    }
    for (uint64_t bucket = 0; bucket < self->target.databases; bucket++) {
        if (source_keys(resp, bucket) > 0 &&
            !target_check_empty(&self->target, bucket, ", and run this command again"))
            return false;
    }
    return true;
}

/* A server at another address may be a replica of the old source, or its successor. */
static bool knows_history(const struct follower *self)
{
    for (size_t i = 0; i < self->count; i++) {
        struct bytes id = bytes_of(self->positions[i].id, REPLICATION_ID_SIZE);
        if (bytes_equal(client_resp_field(&self->first, "master_replid"), id) ||
            bytes_equal(client_resp_field(&self->first, "master_replid2"), id))
            return true;
    }
    return false;
}

/* Decides whether to resume, or to copy from the start. */
static bool adopt_record(void *ctx)
{
    struct follower *self = ctx;
    struct target *target = &self->target;
    struct migration *state = &target->state;
    struct bytes url = bytes_of_text(self->server.url),
                 position = bytes_of(self->positions, self->count * sizeof *self->positions);
    memset(self->positions, 0, position.size);
    bool resumes = state->phase == MIGRATION_FOLLOWING && !self->restarts;
    if (resumes && state->position.size == position.size)
        memcpy(self->positions, state->position.at, position.size);
    for (size_t i = 0; i < self->count && !resumes; i++)
        self->positions[i].slots = self->topology.shards.at[i].slots;
    if (resumes && !bytes_equal(state->source, url) && !knows_history(self)) {
        return cli_complain(
            "the cluster follows %.*s, which has other data; name that source, or " RESTART_ADVICE,
            (int)state->source.size, state->source.at);
    }
    if (!check_topology(self)) return false;
    /* without the names of the skipped keys, later commands would give them wrong values */
    for (size_t i = 0; i < self->count && state->has_skipped; i++)
        memset(self->positions[i].id, 0, REPLICATION_ID_SIZE);
    self->is_first_copy = state->phase <= MIGRATION_IMPORTING;
    *state = (struct migration){.locked = state->locked,
        .phase = state->phase == MIGRATION_FOLLOWING ? MIGRATION_FOLLOWING : MIGRATION_COPYING,
        .running = true,
        .stamp = state->stamp,
        .source = url,
        .position = position,
        .owns_functions = state->owns_functions || self->drops_functions};
    target->locks = true;
    target->recover = self->loader.skips ? skip_refused : NULL;
    target->ctx = self;
    target->advice = "to get past that command, " RESTART_ADVICE;
    return true;
}

static enum err follow(struct follower *self)
{
    bool knows_roles =
        self->positions[0].slots != 0 || client_resp_field(&self->first, "role").size > 0;
    if (self->own_request == 0) self->target.patience_s = INFINITY;
    for (size_t i = 0; i < self->count; i++) {
        struct feed *feed = &self->feeds[i];
        feed->follower = self;
        feed->link.server = &self->server;
        feed->link.address = self->topology.shards.at[i].nodes[0];
        feed->replay = (struct replay){.loader = &self->loader,
            .input = {.read = read_feed, .ctx = feed},
            .is_shard = self->count > 1};
        feed->current_s = feed->sampled_s = self->shown_s = cli_now_s();
        replay_begin(&feed->replay, self->positions[i].mark);
        if (strcmp(feed->link.address.text, self->first.node) == 0) {
            feed->link.resp = self->first;
            self->first = (struct client_resp){0};
        }
        if (!source_link_start(&feed->link, &self->positions[i], self->event) ||
            (knows_roles && !monitor_start(&feed->monitor, &feed->link, &self->topology, i)))
            return ERR_CLOSED;
    }
    enum err err = self->positions[0].id[0] != '\0' ? stream(self) : ERR_GAP;
    while (err == ERR_GAP) {
        err = copy_all(self);
        if (err == OK) err = stream(self);
    }
    return err;
}

/* A first copy that has failed leaves nothing. In all other cases the buckets stay locked, for the next run. */
static bool leave(struct follower *self, enum err err)
{
    struct target *target = &self->target;
    bool is_orderly = err == OK || migration_interrupted || self->has_yielded;
    if (err != OK && err != ERR_CLOSED) cli_complain("%s", err_text(err));
    if (isatty(STDERR_FILENO)) fputs("\033[K", stderr);
    target->state.running = false;
    if (!target->fenced && !target->is_lost && target->state.phase != MIGRATION_NONE) {
        (void)(self->is_first_copy && !is_orderly ? target_clear(target) && target_finish(target)
                                                  : target_commit(target));
    }
    return is_orderly;
}

bool follower_run(struct follower *self)
{
    self->loader.target = &self->target;
    self->loader.name = self->server.url;
    self->loader.keeps_expired = self->loader.follows = true;
    self->loader.databases = self->target.databases;
    self->loader.prepare = prepare;
    self->event = eventfd(0, EFD_CLOEXEC);
    bool sound = inspect(self, &self->first);
    if (sound) {
        self->feeds = calloc(self->topology.shards.count, sizeof *self->feeds);
        self->positions = calloc(self->topology.shards.count, sizeof *self->positions);
        sound = self->feeds != NULL && self->positions != NULL && self->event >= 0;
        if (!sound) cli_complain("out of memory");
    }
    if (sound) self->count = self->topology.shards.count;
    sound = sound && target_claim(&self->target, adopt_record, self) && leave(self, follow(self));
    for (size_t i = 0; i < self->count; i++) {
        monitor_stop(&self->feeds[i].monitor);
        source_link_stop(&self->feeds[i].link);
        replay_deinit(&self->feeds[i].replay);
        client_resp_close(&self->feeds[i].control);
    }
    client_resp_close(&self->first);
    load_deinit(&self->loader);
    free(self->feeds);
    free(self->positions);
    free(self->topology.shards.at);
    close(self->event);
    return sound;
}

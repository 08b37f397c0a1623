#define _GNU_SOURCE
#include <stdlib.h>

#include "base/check.h"
#include "base/codec.h"
#include "base/text.h"
#include "cli/migration/follower.h"

/* The switch. All keys are compared while the source still takes writes. One that differs is only a *suspect*: a write
 * may have been on its way. So the pause has to cover only the suspects and the numbers of keys.
 *
 * ERR_AGAIN here means that the switch is refused, the answer says why, and the follower goes on. */

enum { QUIET_S = 10, CATCH_UP_S = 10, MONITOR_S = 2, ROUNDS = 3, SUSPECT_BYTES_MAX = 16 << 20 };

/* The source at a moment up to which the target has committed its streams. */
struct barrier {
    uint64_t keys[DATABASES_MAX];
    uint64_t writes; /* count_writes() */
    uint64_t evictions; /* which are among those, but not of clients */
};

struct promotion {
    struct follower *follower;
    uint64_t id;
    bool pauses;
    struct barrier barrier; /* the last one */
    bool is_quiet; /* no client has written since the barrier, and none may */
    struct buffer *suspects; /* for each shard and database: keys, as texts */
    struct buffer settings;
};

enum err follower_refuse(struct follower *self, const char *format, ...)
{
    char text[1024];
    TEXT_FORMAT(text, sizeof text, format);
    self->answer.size = 0;
    buffer_puts(&self->answer, text);
    return ERR_AGAIN;
}

static enum err refuse_for(struct promotion *self, const struct client_resp *source)
{
    return follower_refuse(self->follower,
        "the two sides cannot be compared: %s; fix that, or open the buckets unchecked with "
        "--force",
        source->detail);
}

static enum err ask_all(struct promotion *self, const char *words)
{
    enum err err = OK;
    for (struct feed *feed = self->follower->feeds;
        feed < self->follower->feeds + self->follower->count; feed++) {
        if (source_ask(&feed->control, words) != CLIENT_DONE)
            err = refuse_for(self, &feed->control);
    }
    return err;
}

/* Connects to the current masters. A link may have moved to a replica. */
static enum err connect_all(struct promotion *self)
{
    struct follower *follower = self->follower;
    for (size_t i = 0; i < follower->count; i++) {
        struct client_resp *control = &follower->feeds[i].control;
        /* the link may have recovered since the monitor has last asked */
        for (double until_s = cli_now_s() + MONITOR_S;
            follower->feeds[i].monitor.is_cut_off && cli_now_s() < until_s;)
            TRY(follower_step(follower, true));
        /* while this process waited for that node, `follow --promote` would take it for dead */
        if (follower->feeds[i].monitor.is_cut_off) {
            return follower_refuse(follower,
                "%s does not answer, or is a replica that has lost its master; wait for a master, "
                "or open the buckets unchecked with --force",
                source_link_address(&follower->feeds[i].link).text);
        }
        client_resp_close(control);
        enum err err = follower_check_slots(follower, &follower->feeds[i]);
        if (err == ERR_CLOSED) return err;
        if (err != OK ||
            source_connect(&follower->server, follower->topology.shards.at[i].nodes[0].text,
                control) != CLIENT_DONE)
            return refuse_for(self, control);
        (void)source_ask(
            control, "CLIENT NO-TOUCH ON"); /* from Redis 7.2 on: keeps the order of eviction */
    }
    return OK;
}

/* The user may have ended `duramen follow --promote` meanwhile. */
static enum err check_wanted(struct promotion *self)
{
    return self->id == 0 || request_id(&self->follower->target) == self->id
        ? OK
        : follower_refuse(self->follower, "the request was withdrawn; try again");
}

static enum err catch_up(struct promotion *self, size_t index, uint64_t offset)
{
    struct follower *follower = self->follower;
    const uint64_t *committed = &follower->positions[index].mark.offset;
    struct feed *feed = &follower->feeds[index];
    for (double until_s = client_running_s() + CATCH_UP_S; client_running_s() < until_s;) {
        uint64_t before = *committed;
        TRY(follower_apply(follower, index, offset));
        struct link_state link = source_link_state(&feed->link);
        if (link.copies != feed->link.copies) return ERR_GAP;
        if (*committed == offset &&
            bytes_equal(client_resp_field(&feed->control, "master_replid"),
                bytes_of(link.id, sizeof link.id)))
            return OK;
        if (*committed > before) until_s = client_running_s() + CATCH_UP_S;
        TRY(follower_tick(follower, true));
    }
    return follower_refuse(self->follower,
        "the link to %s does not catch up with its offset; look at the output of `duramen follow`",
        feed->control.node);
}

/* Counts the writes in the streams so far, without those of expiry. */
static uint64_t count_writes(const struct follower *follower)
{
    uint64_t writes = 0;
    for (size_t i = 0; i < follower->count; i++)
        writes += follower->feeds[i].replay.writes;
    return writes - follower->expiries;
}

static uint64_t room_of(const struct client_resp *info)
{
    uint64_t most = source_number(info, "maxmemory", ""),
             used = source_number(info, "used_memory", "");
    return most == 0 ? UINT64_MAX : most > used ? most - used : 0;
}

/* Moves the barrier to the present. */
static enum err reach_barrier(struct promotion *self)
{
    struct follower *follower = self->follower;
    struct barrier *barrier = &self->barrier;
    uint64_t writes = barrier->writes, evictions = barrier->evictions;
    *barrier = (struct barrier){0};
    TRY(ask_all(self, "INFO"));
    int64_t time_ms =
        (int64_t)(source_number(&follower->feeds[0].control, "server_time_usec", "") / 1000);
    if (time_ms != 0) follower->clock_ahead_ms = time_ms - cli_wall_ms();
    for (size_t i = 0; i < follower->count; i++) {
        const struct client_resp *info = &follower->feeds[i].control;
        if (self->pauses ? source_is_replica(info) : source_is_orphan(info)) {
            return follower_refuse(self->follower,
                "%s is a replica, and cannot stop writes at its master; stop them there, and "
                "promote without --pause while its link is up",
                info->node);
        }
        for (uint64_t database = 0; database < follower->target.databases; database++)
            barrier->keys[database] += source_keys(info, database);
        barrier->evictions += source_number(info, "evicted_keys", "");
        follower->feeds[i].room = room_of(info);
        TRY(catch_up(self, i, source_number(info, "master_repl_offset", "")));
    }
    barrier->writes = count_writes(follower);
    if (!self->is_quiet ||
        barrier->writes - writes <=
            (barrier->evictions > evictions ? barrier->evictions - evictions : 0))
        return OK;
    return follower_refuse(self->follower, "writes still arrive at %s; %s",
        follower->server.address,
        self->pauses ? "its pause has ended early, so try again"
                     : "stop the writers for 10 s, or have them paused with --pause");
}

static enum err step(struct promotion *self, bool waits)
{
    TRY(follower_step(self->follower, waits));
    if (self->is_quiet && count_writes(self->follower) != self->barrier.writes)
        TRY(reach_barrier(self));
    return check_wanted(self);
}

/* ---- comparing ---- */

static enum err refuse_key(struct promotion *self, size_t list)
{
    struct codec_reader in = {.rest = buffer_view(&self->suspects[list])};
    return follower_refuse(self->follower,
        "key %s of database %zu differs between the two sides; copy again with `duramen follow URL "
        "--restart`, or accept that with --force",
        key_name_of(codec_get_text(&in)).text, list % DATABASES_MAX);
}

/* Compares and frees these keys, and adds those that differ to their list of suspects. */
static enum err examine(struct promotion *self, size_t list, struct buffer *texts)
{
    struct feed *feed = &self->follower->feeds[list / DATABASES_MAX];
    struct buffer *suspects = &self->suspects[list];
    struct codec_reader in = {.rest = buffer_view(texts)};
    enum err err = texts->failed ? ERR_NOMEM : OK;
    while (in.rest.size > 0 && err == OK) {
        struct bytes keys[COMPARED_MAX];
        bool differ[COMPARED_MAX];
        size_t count = 0;
        while (count < COMPARED_MAX && in.rest.size > 0)
            keys[count++] = codec_get_text(&in);
        err = compare_keys(feed, list % DATABASES_MAX, keys, count, differ);
        for (size_t i = 0; i < count && err == OK; i++) {
            if (differ[i]) codec_put_text(suspects, keys[i]);
        }
        if (err == ERR_AGAIN) err = refuse_for(self, &feed->control);
        if (err == OK) {
            err = suspects->failed                   ? ERR_NOMEM
                : suspects->size > SUSPECT_BYTES_MAX ? refuse_key(self, list)
                                                     : step(self, false);
        }
    }
    buffer_deinit(texts);
    return err;
}

static enum err scan(struct promotion *self, size_t list)
{
    struct feed *feed = &self->follower->feeds[list / DATABASES_MAX];
    struct client_resp *source = &feed->control;
    int count = 7; /* doubles up to a little less than COMPARED_MAX, as SCAN may give more */
    char command[64];
    uint64_t cursor = 0;
    snprintf(command, sizeof command, "SELECT %zu", list % DATABASES_MAX);
    if (source_ask(source, command) != CLIENT_DONE) return refuse_for(self, source);
    do {
        struct answer_piece piece = {0};
        struct buffer keys = {0};
        snprintf(command, sizeof command, "SCAN %s COUNT %d", figure_of(cursor).text, count);
        if (source_ask(source, command) != CLIENT_DONE) return refuse_for(self, source);
        struct bytes reply = source->reply;
        if (reply.size > compare_window(feed) && count > 7) count /= 2;
        if (2 * reply.size < compare_window(feed) && 2 * count < COMPARED_MAX) count *= 2;
        for (int i = 0; reply_take(&reply, &piece); i++) {
            if (i == 1) (void)bytes_decimal(piece.text, UINT64_MAX, &cursor);
            if (i > 2) codec_put_text(&keys, piece.text);
        }
        TRY(examine(self, list, &keys));
    } while (cursor != 0);
    return OK;
}

/* Compares the suspects again, up to ROUNDS times. `is_final`: one that is left refuses the switch. */
static enum err clear_suspects(struct promotion *self, bool is_final)
{
    for (size_t list = 0; list < self->follower->count * DATABASES_MAX; list++) {
        for (int round = 0; round < ROUNDS && self->suspects[list].size > 0; round++) {
            TRY(reach_barrier(self));
            struct buffer keys = self->suspects[list];
            self->suspects[list] = (struct buffer){0};
            TRY(examine(self, list, &keys));
        }
        if (is_final && self->suspects[list].size > 0) return refuse_key(self, list);
    }
    return OK;
}

static enum err compare_counts(struct promotion *self, uint64_t *total_out)
{
    const struct barrier *barrier = &self->barrier;
    struct target *target = &self->follower->target;
    *total_out = 0;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        uint64_t keys = 0;
        if (target_has_locked(target, bucket) && !target_count_keys(target, bucket, &keys))
            return ERR_CLOSED;
        *total_out += keys;
        if (keys == barrier->keys[bucket]) continue;
        return follower_refuse(self->follower,
            "the two sides differ: database %s has %s keys at the source and %s here; copy again "
            "with `duramen follow URL --restart`, or accept that with --force",
            figure_of(bucket).text, figure_of(barrier->keys[bucket]).text, figure_of(keys).text);
    }
    return OK;
}

/* Finds what the buckets lack, or would lose once they are unlocked. */
static enum err check_fit(struct promotion *self)
{
    struct target *target = &self->follower->target;
    const struct key_set *skipped = &self->follower->loader.skipped;
    if (skipped->table.count > 0) {
        return follower_refuse(self->follower,
            "the two sides differ by %zu skipped keys, such as %s; delete them at the source, "
            "copy again with `duramen follow URL --restart` if they fit by now, or accept that "
            "with --force",
            skipped->table.count,
            key_name_of(LIST_HEAD_OF(&skipped->all, struct key_entry, link)->name).text);
    }
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        struct bucket_usage usage = {0};
        if (target_has_locked(target, bucket) && !target_usage(target, bucket, &usage))
            return ERR_CLOSED;
        if (!usage.evicts || !usage_exceeds(&usage, 100)) continue;
        return follower_refuse(self->follower,
            "bucket %s is over its quota, which would evict keys after the switch; raise the "
            "quota, or accept that with --force",
            figure_of(bucket).text);
    }
    return OK;
}

static enum err compare_totals(struct promotion *self, uint64_t *keys_out)
{
    TRY(check_fit(self));
    return compare_counts(self, keys_out);
}

/* The masters of a Redis Cluster have their own libraries, and the target has them all. */
static enum err diff_libraries(struct promotion *self, struct key_set *here, struct key_set *there)
{
    struct follower *follower = self->follower;
    if (!target_ask(&follower->target, "FUNCTION LIST WITHCODE", NULL) ||
        !libraries_parse(follower->target.resp.reply, here))
        return ERR_CLOSED;
    for (size_t i = 0; i < follower->count; i++) {
        struct client_resp *source = &follower->feeds[i].control;
        enum client_outcome outcome = source_ask(source, "FUNCTION LIST WITHCODE");
        if (outcome == CLIENT_UNAVAILABLE) return refuse_for(self, source);
        if (outcome == CLIENT_REFUSED) { /* before Redis 7.0, or without the permission */
            if (here->table.count > 0) {
                buffer_printf(
                    &follower->answer, "\nthe functions were not compared: %s", source->detail);
            }
            return OK;
        }
        if (!libraries_parse(source->reply, there)) return ERR_CLOSED;
    }
    const struct key_entry *extra = libraries_extra(here, there);
    if (extra == NULL && (extra = libraries_extra(there, here)) == NULL) return OK;
    return follower_refuse(self->follower,
        "library %s of the functions differs between the two sides; load or delete it on all "
        "masters, copy again "
        "with `duramen follow URL --restart`, or accept that with --force",
        key_name_of(extra->name).text);
}

static enum err compare_libraries(struct promotion *self)
{
    struct key_set here = {0}, there = {0};
    enum err err = diff_libraries(self, &here, &there);
    key_set_clear(&here);
    key_set_clear(&there);
    return err;
}

/* ---- users ---- */

/* Takes a line of ACL LIST. Returns why the user was not created, or NULL. */
static const char *copy_user(struct target *target, struct bytes line)
{
    struct bytes rest = line, name = {0};
    struct buffer request = {0};
    (void)text_next_word(&rest, " ", &name);
    struct bytes get[] = {bytes_of_text("ACL"), bytes_of_text("GETUSER"), name};
    if (client_resp_call(&target->resp, get, 3) != CLIENT_DONE) return target->resp.detail;
    if (!bytes_have_prefix(bytes_skip(target->resp.reply, 1), bytes_of_text("-1")))
        return "it exists here";
    char *words = strndup((const char *)line.at, line.size);
    if (words == NULL) return "out of memory";
    request_add(&request, "ACL SETUSER", NULL, words);
    bool done;
    do {
        done = client_resp_write(&target->resp, &request) &&
            client_resp_await(&target->resp) == CLIENT_DONE;
    } while (!done && client_resp_said(&target->resp, "BUSY ") && client_wait_busy(cli_now_s()));
    free(words);
    buffer_deinit(&request);
    return done ? NULL : target->resp.detail;
}

/* Quotes each word. A shell would take a password's #hash for a comment, and the rest would lock the user out. */
static void add_quoted(struct buffer *out, struct bytes words)
{
    for (struct bytes word; text_next_word(&words, " ", &word);) {
        buffer_puts(out, " ");
        cli_shell_quote(out, word);
    }
}

static void copy_users(struct follower *follower)
{
    struct client_resp *source = &follower->feeds[0].control;
    struct buffer *answer = &follower->answer;
    if (source_ask(source, "ACL LIST") != CLIENT_DONE) {
        buffer_printf(answer, "\nno users were copied: %s", source->detail);
        return;
    }
    struct bytes reply = source->reply, name;
    for (struct answer_piece piece; reply_take(&reply, &piece);) {
        if (piece.type != ANSWER_BYTES || !text_take_prefix(&piece.text, "user ")) continue;
        struct bytes rest = piece.text;
        const char *why = copy_user(&follower->target, piece.text);
        (void)text_cut(&rest, ' ', &name);
        buffer_printf(
            answer, "\nuser %s was %scopied", key_name_of(name).text, why != NULL ? "not " : "");
        if (why != NULL) {
            buffer_printf(
                answer, " (%s); this would give it the source's rules:\n  ACL SETUSER", why);
            add_quoted(answer, name);
            buffer_printf(answer, " reset");
            add_quoted(answer, rest);
        }
    }
}

/* ---- the steps ---- */

static enum err pause_masters(struct follower *follower, bool for_a_day)
{
    for (size_t i = 0; i < follower->count; i++)
        TRY(pause_node(follower, &follower->feeds[i].control, for_a_day));
    return OK;
}

static enum err pause_all(struct promotion *self)
{
    TRY(pause_masters(self->follower, true));
    TRY(pause_replicas(self->follower, false));
    return reach_barrier(self);
}

/* Redis cannot shorten a pause. So those that the switch has found are lengthened only after every step has worked. */
static enum err pause_for_a_day(struct promotion *self)
{
    TRY(pause_all(self));
    LIST_EACH (&self->follower->paused.all, struct key_entry, link, node) {
        if (node->number == PAUSED_BEFORE) self->follower->lengthens_pauses = true;
    }
    return self->follower->lengthens_pauses ? pause_all(self) : OK;
}

/* To count its keys, a node must look up every key that was written since the last count or checkpoint, which can take
 * seconds. Counting several times before the pause leaves only the newest keys for the count in the pause. */
static enum err count_before_pause(struct promotion *self)
{
    enum { COUNTS = 3 };
    uint64_t keys;
    for (int i = 0; i < COUNTS; i++) {
        TRY(reach_barrier(self));
        TRY(compare_totals(self, &keys));
        TRY(step(self, false));
    }
    return OK;
}

static enum err stop_writes(struct promotion *self, double began_s)
{
    if (self->pauses) {
        TRY(clear_suspects(self, false));
        TRY(count_before_pause(self));
        TRY(reach_barrier(self));
        TRY(pause_masters(self->follower, false));
    }
    while (!self->pauses && cli_now_s() - began_s < QUIET_S)
        TRY(step(self, true));
    TRY(reach_barrier(self));
    self->is_quiet = true;
    return OK;
}

static enum err promote(struct promotion *self)
{
    struct follower *follower = self->follower;
    uint64_t keys = 0;
    TRY(connect_all(self));
    TRY(reach_barrier(self));
    double began_s = cli_now_s();
    uint64_t evictions = self->barrier.evictions;
    self->is_quiet = !self->pauses;
    if (!self->pauses) follower->target.inspect = compare_count_expiries;
    TRY(compare_totals(self, &keys));
    if (self->pauses) TRY(pause_replicas(follower, true));
    for (size_t list = 0; list < follower->count * DATABASES_MAX; list++) {
        if (self->barrier.keys[list % DATABASES_MAX] > 0) TRY(scan(self, list));
    }
    TRY(stop_writes(self, began_s));
    TRY(compare_totals(self, &keys));
    TRY(clear_suspects(self, true));
    for (struct feed *feed = follower->feeds; feed < follower->feeds + follower->count; feed++) {
        enum err err = follower_check_slots(follower, feed);
        TRY(err == ERR_AGAIN ? refuse_for(self, &feed->control) : err);
    }
    TRY(check_wanted(self));
    buffer_printf(&follower->answer,
        "promoted: both sides have the same %s keys, and the buckets are open for writes",
        figure_of(keys).text);
    TRY(compare_libraries(self));
    TRY(self->pauses ? pause_for_a_day(self) : reach_barrier(self));
    if (self->barrier.evictions > evictions) {
        buffer_printf(&follower->answer,
            "\nthe source is at its maxmemory, and has evicted %s keys meanwhile",
            figure_of(self->barrier.evictions - evictions).text);
    }
    if (follower->has_spared_source) {
        buffer_puts(&follower->answer,
            "\nsome large elements were not compared, because the source lacks the memory to send "
            "them");
    }
    copy_users(follower);
    settings_fetch(follower, &self->settings);
    return OK;
}

enum err follower_promote(struct follower *self, bool pauses, uint64_t id)
{
    ASSERT(self->target.state.phase == MIGRATION_FOLLOWING);
    size_t lists = self->count * DATABASES_MAX;
    struct promotion promotion = {.follower = self,
        .id = id,
        .pauses = pauses,
        .suspects = calloc(lists, sizeof(struct buffer))};
    if (promotion.suspects == NULL) return ERR_NOMEM;
    self->target.state.answer.size = self->answer.size = 0;
    self->has_spared_source = self->lengthens_pauses = false;
    enum err err = promote(&promotion);
    ASSERT_IF(err == OK, self->target.units.count == 0 && (self->paused.table.count > 0) == pauses);
    self->target.inspect = NULL;
    if (err != OK) pause_undo(self);
    size_t pauses_at = self->answer.size;
    LIST_EACH (&self->paused.all, struct key_entry, link, node) {
        buffer_printf(&self->answer, "\nwrites at %.*s %s paused for %s, or until CLIENT UNPAUSE",
            (int)node->name.size, node->name.at,
            err == OK                           ? "stay"
                : node->number == PAUSED_BEFORE ? "were paused before the switch, and may stay"
                                                : "may stay",
            node->number == PAUSED_BEFORE && !self->lengthens_pauses
                ? "the rest of that pause, at least 30 s"
                : "a day");
    }
    key_set_clear(&self->paused);
    int pauses_size = (int)(self->answer.size - pauses_at);
    if (err == OK && !promotion.settings.failed) {
        codec_put_u8(&self->answer, 0);
        codec_put_bytes(&self->answer, buffer_view(&promotion.settings));
    }
    buffer_deinit(&promotion.settings);
    for (size_t i = 0; i < lists; i++) {
        buffer_deinit(&promotion.suspects[i]);
        client_resp_close(&self->feeds[i / DATABASES_MAX].control);
    }
    free(promotion.suspects);
    if (err == OK || err == ERR_AGAIN) {
        self->target.state.answered = id;
        self->target.state.answer = buffer_view(&self->answer);
        err = (err == OK ? target_finish : target_commit)(&self->target) ? OK : ERR_CLOSED;
    }
    if (err != OK && pauses_size > 0) {
        fprintf(
            stderr, "the switch has not finished%.*s\n", pauses_size, self->answer.at + pauses_at);
    }
    return err;
}

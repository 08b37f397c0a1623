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

enum { QUIET_MS = 500, CATCH_UP_S = 10, ROUNDS = 3, SUSPECT_BYTES_MAX = 16 << 20 };

/* The first pause ends by itself if this process dies. The second keeps clients from writing where nobody reads. */
#define PAUSE_BRIEFLY "CLIENT PAUSE 30000 WRITE"
#define PAUSE_FOR_A_DAY "CLIENT PAUSE 86400000 WRITE"

/* The source at a moment up to which the target has committed its streams. */
struct barrier {
    uint64_t keys[DATABASES_MAX];
    uint64_t writes; /* in the streams so far */
    uint64_t removals; /* by expiry or eviction, which are among those but not of clients */
};

struct promotion {
    struct follower *follower;
    uint64_t id;
    bool pauses, has_paused;
    struct buffer *suspects; /* for each shard and database: keys, as texts */
};

__attribute__((format(printf, 2, 3))) static enum err refuse(
    struct promotion *self, const char *format, ...)
{
    char text[1024];
    TEXT_FORMAT(text, sizeof text, format);
    self->follower->answer.size = 0;
    buffer_puts(&self->follower->answer, text);
    return ERR_AGAIN;
}

static enum err refuse_for(struct promotion *self, const struct client_resp *source)
{
    return refuse(self,
        "the two sides cannot be compared: %s; mend that, or open the buckets unchecked with "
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
        client_resp_close(control);
        enum err err = follower_check_slots(follower, &follower->feeds[i]);
        if (err == ERR_CLOSED) return err;
        if (err != OK ||
            source_connect(&follower->server, follower->topology.shards.at[i].nodes[0], control) !=
                CLIENT_DONE)
            return refuse_for(self, control);
    }
    return OK;
}

/* The user may have ended `duramen follow --promote` meanwhile. */
static enum err check_wanted(struct promotion *self)
{
    return self->id == 0 || request_id(&self->follower->target) == self->id
        ? OK
        : refuse(self, "the request was withdrawn; try again");
}

static enum err step(struct promotion *self, bool waits)
{
    TRY(follower_step(self->follower, waits));
    return check_wanted(self);
}

static enum err catch_up(struct promotion *self, size_t index, uint64_t offset)
{
    struct follower *follower = self->follower;
    const uint64_t *committed = &follower->positions[index].mark.offset;
    struct feed *feed = &follower->feeds[index];
    for (double until_s = cli_now_s() + CATCH_UP_S; cli_now_s() < until_s;) {
        uint64_t before = *committed;
        TRY(follower_apply(follower, index, offset));
        struct link_state link = source_link_state(&feed->link);
        if (link.copies != feed->link.copies) return ERR_GAP;
        if (*committed == offset &&
            bytes_equal(client_resp_field(&feed->control, "master_replid"),
                bytes_of(link.id, sizeof link.id)))
            return OK;
        if (*committed > before) until_s = cli_now_s() + CATCH_UP_S;
        TRY(follower_tick(follower, true));
    }
    return refuse(self,
        "the link to %s does not catch up with its offset; look at the output of `duramen follow`",
        feed->control.node);
}

static enum err reach_barrier(struct promotion *self, struct barrier *barrier)
{
    static const char *const removals[] = {
        "expired_keys", "evicted_keys", "expired_subkeys", "expired_fields"};
    *barrier = (struct barrier){0};
    TRY(ask_all(self, "INFO"));
    for (size_t i = 0; i < self->follower->count; i++) {
        const struct client_resp *info = &self->follower->feeds[i].control;
        bool is_replica = bytes_is_word(client_resp_field(info, "role"), "slave");
        if (is_replica &&
            (self->pauses || !bytes_is_word(client_resp_field(info, "master_link_status"), "up"))) {
            return refuse(self,
                "%s is a replica, and cannot stop writes at its master; stop them there, and "
                "promote without --pause while its link is up",
                info->node);
        }
        for (uint64_t database = 0; database < self->follower->target.databases; database++)
            barrier->keys[database] += source_keys(info, database);
        for (size_t k = 0; k < sizeof removals / sizeof *removals; k++)
            barrier->removals += source_number(info, removals[k], "");
        TRY(catch_up(self, i, source_number(info, "master_repl_offset", "")));
        barrier->writes += self->follower->feeds[i].replay.writes;
    }
    return OK;
}

/* Moves the barrier to the present, and refuses if clients have written in between. */
static enum err check_quiet(struct promotion *self, struct barrier *barrier)
{
    struct barrier before = *barrier;
    TRY(reach_barrier(self, barrier));
    uint64_t removals =
        barrier->removals > before.removals ? barrier->removals - before.removals : 0;
    if (barrier->writes - before.writes <= removals) return OK;
    return refuse(self,
        "writes still arrive at %s; stop the writers, or have them paused with --pause",
        self->follower->server.address);
}

/* ---- comparing ---- */

static enum err refuse_key(struct promotion *self, size_t list)
{
    struct codec_reader in = {.rest = buffer_view(&self->suspects[list])};
    return refuse(self,
        "key %s of database %zu differs between the two sides; copy again with `duramen follow URL "
        "--restart`, or accept that with --force",
        key_name_of(codec_get_text(&in)).text, list % DATABASES_MAX);
}

/* Compares and frees these keys, and adds those that differ to their list of suspects. */
static enum err examine(struct promotion *self, size_t list, struct buffer *texts)
{
    struct client_resp *source = &self->follower->feeds[list / DATABASES_MAX].control;
    struct buffer *suspects = &self->suspects[list];
    struct codec_reader in = {.rest = buffer_view(texts)};
    enum err err = texts->failed ? ERR_NOMEM : OK;
    while (in.rest.size > 0 && err == OK) {
        struct bytes keys[COMPARED_MAX];
        bool differ[COMPARED_MAX];
        size_t count = 0;
        while (count < COMPARED_MAX && in.rest.size > 0)
            keys[count++] = codec_get_text(&in);
        err = compare_keys(
            source, &self->follower->target, list % DATABASES_MAX, keys, count, differ);
        for (size_t i = 0; i < count && err == OK; i++) {
            if (differ[i]) codec_put_text(suspects, keys[i]);
        }
        if (err == ERR_AGAIN) err = refuse_for(self, source);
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
    struct client_resp *source = &self->follower->feeds[list / DATABASES_MAX].control;
    char command[64];
    uint64_t cursor = 0;
    snprintf(command, sizeof command, "SELECT %zu", list % DATABASES_MAX);
    if (source_ask(source, command) != CLIENT_DONE) return refuse_for(self, source);
    do {
        struct answer_piece piece = {0};
        struct buffer keys = {0};
        snprintf(command, sizeof command, "SCAN %s COUNT %d", figure_of(cursor).text,
            COMPARED_MAX * 7 / 8);
        if (source_ask(source, command) != CLIENT_DONE) return refuse_for(self, source);
        struct bytes reply = source->reply;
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
    struct barrier barrier;
    for (size_t list = 0; list < self->follower->count * DATABASES_MAX; list++) {
        for (int round = 0; round < ROUNDS && self->suspects[list].size > 0; round++) {
            TRY(reach_barrier(self, &barrier));
            struct buffer keys = self->suspects[list];
            self->suspects[list] = (struct buffer){0};
            TRY(examine(self, list, &keys));
        }
        if (is_final && self->suspects[list].size > 0) return refuse_key(self, list);
    }
    return OK;
}

static enum err compare_counts(
    struct promotion *self, const struct barrier *barrier, uint64_t *total_out)
{
    struct target *target = &self->follower->target;
    *total_out = 0;
    for (uint64_t bucket = 0; bucket < DATABASES_MAX; bucket++) {
        uint64_t keys = 0;
        if (target_has_locked(target, bucket) && !target_count_keys(target, bucket, &keys))
            return ERR_CLOSED;
        *total_out += keys;
        if (keys == barrier->keys[bucket]) continue;
        return refuse(self,
            "the two sides differ: database %s has %s keys at the source and %s here; copy again "
            "with `duramen follow URL --restart`, or accept that with --force",
            figure_of(bucket).text, figure_of(barrier->keys[bucket]).text, figure_of(keys).text);
    }
    return OK;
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
    bool done = client_resp_write(&target->resp, &request) &&
        client_resp_await(&target->resp) == CLIENT_DONE;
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

static enum err stop_writes(struct promotion *self, struct barrier *barrier, double began_s)
{
    if (self->pauses) {
        TRY(clear_suspects(self, false));
        TRY(reach_barrier(self, barrier));
        self->has_paused = true;
        TRY(ask_all(self, PAUSE_BRIEFLY));
        return reach_barrier(self, barrier);
    }
    while (cli_now_s() - began_s < QUIET_MS / 1000.0)
        TRY(step(self, true));
    return check_quiet(self, barrier);
}

static enum err promote(struct promotion *self)
{
    struct follower *follower = self->follower;
    struct barrier barrier;
    uint64_t keys = 0;
    TRY(connect_all(self));
    TRY(reach_barrier(self, &barrier));
    double began_s = cli_now_s();
    TRY(compare_counts(self, &barrier, &keys));
    if (!self->pauses) TRY(check_quiet(self, &barrier));
    for (size_t list = 0; list < follower->count * DATABASES_MAX; list++) {
        if (barrier.keys[list % DATABASES_MAX] > 0) TRY(scan(self, list));
    }
    TRY(stop_writes(self, &barrier, began_s));
    TRY(compare_counts(self, &barrier, &keys));
    TRY(clear_suspects(self, true));
    for (struct feed *feed = follower->feeds; feed < follower->feeds + follower->count; feed++) {
        enum err err = follower_check_slots(follower, feed);
        TRY(err == ERR_AGAIN ? refuse_for(self, &feed->control) : err);
    }
    TRY(check_wanted(self));
    buffer_printf(&follower->answer,
        "promoted: both sides have the same %s keys, and the buckets are open for writes",
        figure_of(keys).text);
    if (self->pauses) {
        buffer_printf(&follower->answer,
            "\nwrites at %s stay paused for a day, or until CLIENT UNPAUSE",
            follower->server.address);
    }
    copy_users(follower);
    if (self->pauses) TRY(ask_all(self, PAUSE_FOR_A_DAY));
    return check_quiet(self, &barrier);
}

/* Over new connections, since replies may be outstanding. */
static void unpause(struct follower *follower)
{
    bool interrupted = atomic_exchange(&migration_interrupted, false);
    for (struct feed *feed = follower->feeds; feed < follower->feeds + follower->count; feed++) {
        struct client_resp resp = {0};
        if (source_connect(&follower->server, feed->control.node, &resp) == CLIENT_DONE)
            (void)source_ask(&resp, "CLIENT UNPAUSE");
        client_resp_close(&resp);
    }
    if (interrupted) migration_interrupted = true;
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
    enum err err = promote(&promotion);
    ASSERT_IF(err == OK, self->target.units.count == 0 && promotion.has_paused == pauses);
    if (err != OK && promotion.has_paused) unpause(self);
    for (size_t i = 0; i < lists; i++) {
        buffer_deinit(&promotion.suspects[i]);
        client_resp_close(&self->feeds[i / DATABASES_MAX].control);
    }
    free(promotion.suspects);
    if (err != OK && err != ERR_AGAIN) return err;
    self->target.state.answered = id;
    self->target.state.answer = buffer_view(&self->answer);
    return (err == OK ? target_finish : target_commit)(&self->target) ? OK : ERR_CLOSED;
}

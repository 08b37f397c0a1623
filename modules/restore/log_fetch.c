#include "modules/restore/log_fetch.h"

#include <stdlib.h>

#include "base/text.h"
#include "cluster/node/backup/past.h"
#include "cluster/node/buckets/regroup.h"
#include "cluster/node/level.h"
#include "exec/dispatch/execute.h"
#include "exec/dispatch/scatter.h"
#include "modules/restore/fill.h"
#include "storage/archive/piece.h"

/*   FORWARD_LOG  u64 the index before the first entry | u64 the last index
 *     reply  entries | u8 1 if the first one is gone
 *
 * A committed entry is the same on every replica, so nobody has to confirm that it leads. Each range gives what is on
 * one page of the WAL. The ranges thus advance together, and share the pages that are read. */

enum { RANGE_BYTES = 256 << 10, BYTES_MAX = 16 << 20 };

struct span {
    uint64_t after, last;
};

struct log_fetch {
    struct scatter scatter;
    struct buffer *out;
    size_t bytes;
    void (*done)(void *ctx, enum err err);
    void *ctx;
    bool has_gap, goes_on; /* each is about some range */
    struct span spans[]; /* by range; empty ones need no RPC */
};

/* ---- one range ---- */

struct reading {
    const struct node *node;
    uint16_t range;
    uint64_t last;
    struct buffer *out, events;
    size_t stop_at;
};

/* Appends a line for each flush and drop. The garbage collection of a dropped bucket is neither. */
static void describe(struct reading *reading, struct bytes effects)
{
    struct effect effect;
    if (effects_are_staged(effects)) return;
    while (effect_next(&effects, &effect) == OK) {
        if (effect.bucket == FLUSH_ALL_BUCKET) {
            buffer_puts(&reading->events, "flush of all buckets (FLUSHALL)\n");
            return;
        }
        const char *name = effect.kind == EFFECT_CLEAR_BUCKET
            ? node_bucket_name(reading->node, stored_plain(effect.bucket))
            : NULL;
        if (name != NULL)
            buffer_printf(&reading->events, "flush of bucket %s (FLUSHDB or FLUSHALL)\n", name);
        if (effect.range == META_RANGE && effect.kind == EFFECT_DELETE &&
            text_take_prefix(&effect.key, META_BUCKET_PREFIX) &&
            /* a database is dropped only when it is empty */
            bucket_shown_name(effect.key).size == effect.key.size) {
            const char *what = text_take_prefix(&effect.key, FILL_SPARE_PREFIX)
                ? "end of a restore over"
                : "drop of";
            buffer_printf(
                &reading->events, "%s bucket %.*s\n", what, (int)effect.key.size, effect.key.at);
        }
    }
}

bool log_replaces_leaderless(struct bytes effects)
{
    bool ends_spare = false, names_leaderless = false;
    for (struct effect effect; effect_next(&effects, &effect) == OK;) {
        struct bucket_record record;
        if (!text_take_prefix(&effect.key, META_BUCKET_PREFIX)) continue;
        if (text_take_prefix(&effect.key, FILL_SPARE_PREFIX)) {
            ends_spare |= effect.kind == EFFECT_DELETE;
        } else if (effect.kind == EFFECT_PUT && bucket_record_decode(effect.value, &record)) {
            names_leaderless |= bucket_mode_is_leaderless(record.settings.mode);
        }
    }
    return ends_spare && names_leaderless;
}

bool log_suits_older(struct bytes entries, bool reads_pages)
{
    for (struct log_entry entry; log_entry_next(&entries, &entry) == OK;) {
        for (struct effect effect; effect_next(&entry.effects, &effect) == OK;) {
            struct value value = {.bytes = effect.value, .flags = effect.flags};
            bool is_large = effect.kind == EFFECT_PUT && node_needs_large(effect.bucket, &value);
            if (effect.kind == EFFECT_PATCH_KEY || (is_large && !reads_pages)) return false;
            if (effect.kind == EFFECT_PUT && value_type_row(effect.flags)->level > LEVEL_LARGE)
                return false;
        }
    }
    return true;
}

bool log_is_idle(struct bytes effects)
{
    for (struct effect effect; effects.size > 0;) {
        if (effect_next(&effects, &effect) != OK) return false;
        if (stored_rules(effect.bucket)->backup == ON_BACKUP_SKIP &&
            effect.kind != EFFECT_CLEAR_BUCKET)
            continue;
        if (effect.range != META_RANGE ||
            !bytes_equal(effect.key, bytes_of_text(META_RESTORABLE_KEY)))
            return false;
    }
    return true;
}

static bool take_entry(void *ctx, const struct past_entry *past)
{
    struct reading *reading = ctx;
    reading->events.size = 0;
    describe(reading, past->effects);
    log_entry_put(reading->out,
        &(struct log_entry){reading->range, past->index, past->time_ms,
            buffer_view(&reading->events), past->effects});
    return past->index < reading->last && reading->out->size < reading->stop_at;
}

/* False: this replica does not have the first entry. */
static bool read_span(struct op_host *host, uint16_t range, struct span span, struct buffer *out)
{
    struct reading reading = {.node = host->node,
        .range = range,
        .last = span.last,
        .out = out,
        .stop_at = out->size + RANGE_BYTES};
    if (span.after >= node_applied(host->node, range)) return false;
    enum err err =
        node_past(host->node, range, span.after + 1, op_in_time(host), take_entry, &reading);
    if (err == ERR_NOMEM || reading.events.failed) out->failed = true;
    buffer_deinit(&reading.events);
    return err != ERR_GAP;
}

static bool log_execute(
    struct op_host *host, struct codec_reader *reader, struct node_execution *execution)
{
    struct span span = {.after = codec_get_u64(reader)};
    span.last = codec_get_u64(reader);
    if (reader->failed || span.after >= span.last) return execution_malformed(execution);
    if (span.after >= node_applied(host->node, execution->range))
        return execution_fail(execution, ANSWER_AGAIN, "the range has a newer leader");
    codec_put_u8(execution->reply, FORWARD_DONE);
    bool has_entries = read_span(host, execution->range, span, execution->reply);
    codec_put_u8(execution->reply, !has_entries);
    return true;
}

struct module log_fetch_module = {.requests = {[FORWARD_LOG] = log_execute}};

/* ---- all ranges ---- */

static bool is_wanted(const struct scatter *scatter, uint16_t range)
{
    const struct log_fetch *fetch = (const struct log_fetch *)scatter;
    return fetch->spans[range].after < fetch->spans[range].last && fetch->out->size < fetch->bytes;
}

static void ask(struct scatter_slot *slot, struct buffer *body)
{
    struct span span = ((struct log_fetch *)slot->scatter)->spans[slot->range];
    forward_put_head(body, FORWARD_LOG);
    codec_put_u64(body, span.after);
    codec_put_u64(body, span.last);
}

static bool take_reply(struct scatter_slot *slot, struct codec_reader *reader)
{
    struct log_fetch *fetch = (struct log_fetch *)slot->scatter;
    struct bytes entries = codec_get_bytes(reader, reader->rest.size - 1);
    /* all of it must fit into one block of a piece */
    if (fetch->out->size < BYTES_MAX) codec_put_bytes(fetch->out, entries);
    *(codec_get_u8(reader) != 0 ? &fetch->has_gap : &fetch->goes_on) = true;
    return true;
}

static enum err result_of(const struct log_fetch *fetch)
{
    if (fetch->out->failed) return ERR_NOMEM;
    return fetch->goes_on ? OK : fetch->scatter.failed ? ERR_CLOSED : fetch->has_gap ? ERR_GAP : OK;
}

static void on_done(struct scatter *scatter, const struct answer_failure *failure)
{
    struct log_fetch *fetch = (struct log_fetch *)scatter;
    (void)failure;
    fetch->done(fetch->ctx, result_of(fetch));
}

enum err log_fetch_start(struct op_host *host, struct bytes wanted, size_t bytes,
    struct buffer *out, void (*done)(void *ctx, enum err err), void *ctx,
    struct log_fetch **fetch_out)
{
    uint16_t last = (uint16_t)node_ranges(host->node);
    struct codec_reader in = {.rest = wanted};
    struct log_fetch *fetch = *fetch_out =
        calloc(1, sizeof *fetch + (last + 1) * sizeof(struct span));
    if (fetch == NULL) return ERR_NOMEM;
    if (wanted.size != (last + 1) * sizeof(struct span)) return ERR_INVALID;
    fetch->scatter = (struct scatter){.host = host,
        .last = last,
        .wanted = is_wanted,
        .ask = ask,
        .take = take_reply,
        .done = on_done};
    fetch->out = out;
    fetch->bytes = bytes;
    fetch->done = done;
    fetch->ctx = ctx;
    bool asks = false;
    for (uint16_t range = 0; range <= last; range++) {
        struct span *span = &fetch->spans[range];
        span->after = codec_get_u64(&in);
        span->last = codec_get_u64(&in);
        if (!is_wanted(&fetch->scatter, range)) continue;
        if (read_span(host, range, *span, out)) {
            span->last = 0;
            fetch->goes_on = true;
        } else {
            asks = true;
        }
    }
    if (!asks || out->size >= fetch->bytes) return result_of(fetch);
    TRY(scatter_start(&fetch->scatter));
    return ERR_AGAIN;
}

void log_fetch_free(struct log_fetch *fetch)
{
    if (fetch != NULL) scatter_cancel(&fetch->scatter);
    free(fetch);
}

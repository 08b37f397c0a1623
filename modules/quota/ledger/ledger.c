#include "modules/quota/ledger/ledger.h"

#include <stdlib.h>

#include "base/check.h"

/* A message is:
 *
 *   u8 asks | u64 round | u64 serial | u64 coldest | amount to evict | u32 n |
 *   n * {u16 range, u8 counted, u64 term, amount}
 *
 * and an amount is u64 keys, u64 bytes. Messages may be lost, doubled or late: figures are absolute, and those of an
 * older term or message are dropped. */

enum { SHARE = 100 }; /* all allowances together are this part of the quota */

static const struct quota_amount nothing, endless = {{INT64_MAX / 2, INT64_MAX / 2}};

static int64_t least(int64_t a, int64_t b)
{
    return a < b ? a : b;
}

static int64_t most(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

static const struct ledger_range *end_of(const struct ledger *ledger)
{
    return ledger_range(ledger, ledger->last) + 1;
}

enum err ledger_init(struct ledger *ledger, uint16_t first, uint16_t last, uint64_t seed)
{
    ASSERT(first <= last);
    struct ledger_range *ranges = calloc(last - first + 1u, sizeof *ranges);
    if (ranges == NULL) return ERR_NOMEM;
    *ledger = (struct ledger){.first = first,
        .last = last,
        .ranges = ranges,
        .ceiling = endless,
        .leaders = 1,
        .round = seed};
    return OK;
}

void ledger_deinit(struct ledger *ledger)
{
    free(ledger->ranges);
    ledger->ranges = NULL;
}

void ledger_set_quota(struct ledger *ledger, const struct bucket_quota *quota)
{
    if (quota->serial == ledger->quota.serial) return;
    ledger->quota = *quota;
    ledger->ceiling = endless;
    /* others may have grown by what an allowance was before, and have not said which keys they would evict */
    ledger->introduced = ledger->asking = false;
}

/* ---- figures ---- */

void ledger_lead(
    struct ledger *ledger, uint16_t range, uint64_t term, struct quota_amount use, bool counted)
{
    struct ledger_range *known = ledger_range(ledger, range);
    if (term == 0 ? known->own : !known->own || known->term != term)
        ledger->introduced = ledger->asking = false;
    known->own = term != 0;
    if (term == 0) return;
    *known = (struct ledger_range){.use = use,
        .term = term,
        .own = true,
        .since_ns = known->since_ns,
        .counted = counted,
        .awaited = known->awaited && !counted,
        .silent = known->silent && !counted};
}

void ledger_add_up(struct ledger *ledger)
{
    ledger->own = ledger->others = nothing;
    ledger->own_count = ledger->uncounted = 0;
    for (struct ledger_range *range = ledger->ranges; range < end_of(ledger); range++) {
        quota_add(range->own ? &ledger->own : &ledger->others, range->use, 1);
        ledger->own_count += range->own;
        ledger->uncounted += !range->counted && (range->own || !range->silent || range->term != 0);
    }
}

struct quota_amount ledger_total(const struct ledger *ledger)
{
    struct quota_amount total = ledger->own;
    quota_add(&total, ledger->others, 1);
    return total;
}

struct quota_amount ledger_excess(const struct ledger *ledger)
{
    struct quota_amount excess = ledger_total(ledger);
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t limit = ledger->quota.most.of[i];
        excess.of[i] = limit == 0 ? 0 : most(excess.of[i] - limit, 0);
    }
    return excess;
}

static bool leads_all(const struct ledger *ledger)
{
    return ledger->own_count == ledger->last - ledger->first + 1u;
}

/* Where the quota refuses, it shrinks with the room that is left: so the last keys are counted one by one, and a
 * deletion from a full bucket is told at once. */
static int64_t allowance(const struct ledger *ledger, int measure)
{
    int64_t limit = ledger->quota.most.of[measure], all = limit / SHARE;
    int64_t room = limit - ledger_total(ledger).of[measure];
    if (!quota_evicts(&ledger->quota)) all = least(all, most(room, 0) / 2);
    return all / ledger->leaders;
}

bool ledger_is_open(const struct ledger *ledger, struct quota_amount growth)
{
    if (leads_all(ledger)) return ledger->introduced || ledger->uncounted == 0;
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t unheard = ledger->own.of[i] - growth.of[i] - ledger->low.of[i];
        if (ledger->quota.most.of[i] != 0 && unheard > allowance(ledger, i)) return false;
    }
    return ledger->introduced;
}

bool ledger_keeps_up(const struct ledger *ledger, struct quota_amount growth)
{
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t above = ledger_total(ledger).of[i] - growth.of[i] - ledger->ceiling.of[i];
        if (ledger->quota.most.of[i] != 0 && above > allowance(ledger, i)) return false;
    }
    return true;
}

/* ---- rounds ---- */

/* At half of the allowance, so that writers seldom have to wait. */
bool ledger_wants_round(const struct ledger *ledger)
{
    if (ledger->asking) return false;
    if (!ledger->introduced || leads_all(ledger)) return !ledger->introduced;
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t own = ledger->own.of[i];
        int64_t unheard = most(own - ledger->low.of[i], ledger->high.of[i] - own);
        if (ledger->quota.most.of[i] != 0 && unheard > allowance(ledger, i) / 2) return true;
    }
    return false;
}

void ledger_begin_round(struct ledger *ledger, uint32_t asked, uint64_t now_ns)
{
    ledger->asking = true;
    ledger->round++;
    ledger->began_ns = now_ns;
    ledger->leaders = asked + 1;
    ledger->next_low = ledger->next_high = ledger->own;
    for (struct ledger_range *range = ledger->ranges; range < end_of(ledger); range++)
        range->awaited = !range->silent && !(range->own && range->counted);
}

static void end_round(struct ledger *ledger, uint64_t now_ns)
{
    bool late = now_ns - ledger->began_ns >= LEDGER_PATIENCE_NS;
    for (struct ledger_range *range = ledger->ranges; range < end_of(ledger); range++) {
        if (range->awaited && !late) return;
        range->silent = range->silent || range->awaited;
    }
    ledger->asking = false;
    ledger->introduced = true;
    ledger->ended_ns = now_ns;
    ledger->low = ledger->next_low;
    ledger->high = ledger->next_high;
}

/* A bucket whose quota was lowered takes writes while it shrinks, as long as it does shrink. */
void ledger_settle(struct ledger *ledger, uint64_t now_ns)
{
    if (ledger->asking) end_round(ledger, now_ns);
    if (ledger->uncounted > 0) ledger->ceiling = endless;
    if (!ledger->introduced || ledger->uncounted > 0) return;
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t reached = most(ledger_total(ledger).of[i], ledger->quota.most.of[i]);
        ledger->ceiling.of[i] = least(ledger->ceiling.of[i], reached);
    }
}

static void put_amount(struct buffer *out, struct quota_amount amount)
{
    for (int i = 0; i < QUOTA_MEASURES; i++)
        codec_put_u64(out, (uint64_t)amount.of[i]);
}

static struct quota_amount get_amount(struct codec_reader *reader)
{
    struct quota_amount amount;
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        uint64_t number = codec_get_u64(reader);
        amount.of[i] = number > QUOTA_MAX ? QUOTA_MAX : (int64_t)number;
    }
    return amount;
}

void ledger_write(struct ledger *ledger, const struct ledger_note *note, struct buffer *out)
{
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t own = ledger->own.of[i];
        ledger->low.of[i] = least(ledger->low.of[i], own);
        ledger->high.of[i] = most(ledger->high.of[i], own);
        ledger->next_low.of[i] = least(ledger->next_low.of[i], own);
        ledger->next_high.of[i] = most(ledger->next_high.of[i], own);
    }
    codec_put_u8(out, note->asks);
    codec_put_u64(out, note->round);
    codec_put_u64(out, ++ledger->serial);
    codec_put_u64(out, note->coldest);
    put_amount(out, note->evict);
    codec_put_u32(out, ledger->own_count);
    for (struct ledger_range *range = ledger->ranges; range < end_of(ledger); range++) {
        if (!range->own) continue;
        codec_put_u16(out, (uint16_t)(ledger->first + (range - ledger->ranges)));
        codec_put_u8(out, range->counted);
        codec_put_u64(out, range->term);
        put_amount(out, range->use);
    }
}

static void take_range(struct ledger *ledger, struct codec_reader *reader,
    const struct ledger_note *note, struct ledger_range said)
{
    uint16_t id = codec_get_u16(reader);
    said.counted = codec_get_u8(reader) != 0;
    said.term = codec_get_u64(reader);
    said.use = get_amount(reader);
    if (id < ledger->first || id > ledger->last) return; /* one has not heard that it is together */
    struct ledger_range *known = ledger_range(ledger, id);
    if (known->own || said.term < known->term) return;
    if (said.counted && !note->asks && note->round == ledger->round) known->awaited = false;
    if (said.term == known->term && said.serial < known->serial) return;
    said.awaited = known->awaited;
    said.silent = known->silent && !said.counted;
    quota_add(&ledger->others, known->use, -1);
    quota_add(&ledger->others, said.use, 1);
    *known = said;
}

bool ledger_read(
    struct ledger *ledger, uint16_t from, struct codec_reader *reader, struct ledger_note *note_out)
{
    enum { RANGE_SIZE = 2 + 1 + 8 + 8 * QUOTA_MEASURES };
    struct ledger_note note = {.asks = codec_get_u8(reader) != 0};
    struct ledger_range said = {.speaker = from};
    note.round = codec_get_u64(reader);
    said.serial = codec_get_u64(reader);
    said.coldest = note.coldest = codec_get_u64(reader);
    note.evict = get_amount(reader);
    uint32_t count = codec_get_u32(reader);
    if (reader->failed || reader->rest.size / RANGE_SIZE < count) return false;
    for (; count > 0; count--)
        take_range(ledger, reader, &note, said);
    *note_out = note;
    return true;
}

/* ---- evicting ---- */

uint16_t ledger_coldest(const struct ledger *ledger, uint64_t *rank_out)
{
    uint16_t who = 0;
    *rank_out = 0;
    for (struct ledger_range *range = ledger->ranges; range < end_of(ledger); range++) {
        if (range->own || range->silent || range->coldest <= *rank_out) continue;
        *rank_out = range->coldest;
        who = range->speaker;
    }
    return who;
}

/* Each leader may evict so much, and ask another for as much. */
static int64_t part_of(const struct ledger *ledger, int measure, int64_t excess)
{
    return most(allowance(ledger, measure), excess / 2 / ledger->leaders);
}

bool ledger_may_evict(const struct ledger *ledger)
{
    struct quota_amount excess = ledger_excess(ledger);
    for (int i = 0; i < QUOTA_MEASURES; i++) {
        int64_t unheard = ledger->high.of[i] - ledger->own.of[i];
        if (excess.of[i] == 0) continue;
        if (leads_all(ledger) ||
            (ledger->introduced && unheard <= part_of(ledger, i, excess.of[i])))
            return true;
    }
    return false;
}

struct quota_amount ledger_portion(const struct ledger *ledger)
{
    struct quota_amount portion = ledger_excess(ledger);
    for (int i = 0; i < QUOTA_MEASURES; i++)
        portion.of[i] = least(portion.of[i], most(part_of(ledger, i, portion.of[i]), 1));
    return portion;
}
